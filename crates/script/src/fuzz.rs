//! What the fuzzer calls: any bytes as what scripts unpack, search and are answered with.
//!
//! ```text
//!   byte 0   what the others are:  JSON, MessagePack, a format and data for `struct`, a pattern and a text, a reply in RESP2 or RESP3
//! ```

use crate::{Answer, Job, Kind, Step, Vm};
use resp::{Out, Value};
use std::cell::RefCell;

/// Memory of the interpreter, bytes.
const MEMORY_MAX: usize = 32 << 20;
/// A script that has paused so often is killed. Patterns that backtrack without end would otherwise take most of the fuzzer's time.
const PAUSES_MAX: usize = 2;

/// What is read is written and read again, and must be as long then: the order of a table's fields may be another one.
const SCRIPTS: [&str; 6] = [
    "local ok, value = pcall(cjson.decode, ARGV[1]) if not ok then return 0 end
     local ok, text = pcall(cjson.encode, value) if not ok then return 0 end
     local again = cjson.encode(cjson.decode(text))
     assert(#again == #text, text .. ' became ' .. again) return 1",
    "local ok, value = pcall(cmsgpack.unpack, ARGV[1]) if not ok or value == nil then return 0 end
     local ok, bytes = pcall(cmsgpack.pack, value) if not ok then return 0 end
     -- What lies too deep is packed as nil, which no table holds.
     ok, value = pcall(cmsgpack.unpack, bytes) if not ok or value == nil then return 0 end
     bytes = cmsgpack.pack(value)
     ok, value = pcall(cmsgpack.unpack, bytes) if not ok then return 0 end
     assert(#cmsgpack.pack(value) == #bytes, 'it has another length') return 1",
    "local form, data = ARGV[1]:match('^([^\\n]*)\\n(.*)$') if not form then return 0 end
     pcall(struct.size, form) pcall(struct.pack, form, 1, 2, 'three', 4.5)
     return pcall(struct.unpack, form, data) and 1 or 0",
    "local pattern, text = ARGV[1]:match('^([^\\n]*)\\n(.*)$') if not pattern then return 0 end
     pcall(string.find, text, pattern) pcall(string.gsub, text, pattern, '%0%1')
     pcall(string.format, pattern, text, 1, 2.5) return 1",
    "local reply = redis.pcall('REPLY') return reply",
    "redis.setresp(3) local reply = redis.pcall('REPLY') return reply",
];

thread_local! {
    static IDLE: RefCell<Option<Vm>> = const { RefCell::new(None) };
}

/// The entry of the fuzz target `script`.
pub fn fuzz_script(data: &[u8]) {
    let Some((which, data)) = data.split_first() else { return };
    let which = usize::from(*which) % SCRIPTS.len();
    let mut reply = b"+OK\r\n".to_vec();
    if which >= 4 {
        // Whatever a command answers, it is well-formed.
        let Ok(Some((value, _))) = resp::parse_value(data) else { return };
        reply.clear();
        encode(&value, &mut reply);
    }
    let idle = IDLE.with_borrow_mut(Option::take);
    let mut vm = idle.unwrap_or_else(|| Vm::new(Kind::Scripts, MEMORY_MAX, 1));
    let function = vm.compile(SCRIPTS[which].as_bytes()).expect("it is a script");
    let mut run = vm.start(Job::Call { function, keys: &[], args: &[data] }, Out::default());
    let (mut answer, mut pauses) = (Answer::Go, 0);
    loop {
        match run.step(answer) {
            Step::Call => run.reply().clone_from(&reply),
            Step::MayRun => *run.reply() = b"1".to_vec(),
            Step::Log(_) | Step::Debug(_) => {}
            Step::Pause => {
                pauses += 1;
                if pauses > PAUSES_MAX {
                    answer = Answer::Kill("killed");
                }
            }
            Step::Done => break,
        }
    }
    if let Some(failure) = run.take_failure() {
        let text = String::from_utf8_lossy(&failure.text).into_owned();
        let is_limit = ["killed", "not enough memory", "stack overflow"].iter().any(|limit| text.contains(limit));
        assert!(is_limit || which >= 4, "{text}: {}", data.escape_ascii());
    } else {
        let reply = &run.out().buf;
        let whole = resp::parse_value(reply).is_ok_and(|parsed| parsed.is_some_and(|(_, len)| len == reply.len()));
        assert!(whole, "no reply: {}", reply.escape_ascii());
    }
    let mut vm = run.finish();
    vm.forget(function);
    IDLE.with_borrow_mut(|idle| *idle = Some(vm));
}

/// A reply as the engine writes it. Keys of maps and sets are never null.
fn encode(value: &Value, out: &mut Vec<u8>) {
    // No line of a reply has a line break.
    let line = |out: &mut Vec<u8>, kind: u8, text: &[u8]| {
        out.push(kind);
        out.extend(text.iter().map(|b| if matches!(b, b'\r' | b'\n') { b' ' } else { *b }));
        out.extend_from_slice(b"\r\n");
    };
    let count = |out: &mut Vec<u8>, kind: u8, n: usize| line(out, kind, n.to_string().as_bytes());
    let key = |key: &Value, out: &mut Vec<u8>| {
        let fits = !matches!(key, Value::Null | Value::Double(_));
        encode(if fits { key } else { &Value::Bool(true) }, out);
    };
    match value {
        Value::Null => line(out, b'_', b""),
        Value::Simple(text) => line(out, b'+', text),
        Value::Error(text) => line(out, b'-', text),
        Value::Int(n) => line(out, b':', n.to_string().as_bytes()),
        Value::Double(x) => line(out, b',', x.to_string().as_bytes()),
        Value::Bool(is_true) => line(out, b'#', if *is_true { b"t" } else { b"f" }),
        Value::BigNumber(digits) => line(out, b'(', digits),
        Value::Bulk(bytes) => {
            count(out, b'$', bytes.len());
            out.extend_from_slice(bytes);
            out.extend_from_slice(b"\r\n");
        }
        Value::Verbatim(_, text) => {
            count(out, b'=', text.len() + 4);
            out.extend_from_slice(&[b"txt:", &text[..], b"\r\n"].concat());
        }
        Value::Array(items) | Value::Push(items) => {
            count(out, b'*', items.len());
            items.iter().for_each(|item| encode(item, out));
        }
        Value::Set(items) => {
            count(out, b'~', items.len());
            items.iter().for_each(|item| key(item, out));
        }
        Value::Map(pairs) => {
            count(out, b'%', pairs.len());
            for (name, value) in pairs {
                key(name, out);
                encode(value, out);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_corpus_runs() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/script");
        let files: Vec<_> = std::fs::read_dir(folder).unwrap().map(|file| file.unwrap().path()).collect();
        assert!(files.len() >= SCRIPTS.len(), "{folder} has a file for each script");
        files.iter().for_each(|file| fuzz_script(&std::fs::read(file).unwrap()));
    }
}
