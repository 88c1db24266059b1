//! The functions of the table `redis`, which is also called `server`.

use crate::debugger::{self, Event};
use crate::lua::{Lua, Type, Use, callbacks};
use crate::shared::{Destinations, Failure};
use crate::vm::{Answer, Kind, Step, charge, end};
use crate::{convert, library};
use resp::{Protocol, Span};
use sha1::{Digest, Sha1};
use std::ffi::c_int;
use std::mem::ManuallyDrop;

/// Redis's numbers for where effects go.
const REPL_AOF: i32 = 1;
const REPL_REPLICA: i32 = 2;

/// The version that scripts are told, as a text and as a number.
const VERSION: (&str, u32) = ("7.4.0", 0x0007_0400);

/// Puts the table `redis` on the stack.
pub(crate) fn push_table(lua: Lua, kind: Kind) {
    lua.new_table(0, 32);
    let functions: &[(&str, crate::lua::Callback)] = &[
        ("call", call),
        ("pcall", pcall),
        ("sha1hex", sha1hex),
        ("error_reply", error_reply),
        ("status_reply", status_reply),
        ("setresp", setresp),
        ("set_repl", set_repl),
        ("acl_check_cmd", acl_check_cmd),
    ];
    let of_scripts: &[(&str, crate::lua::Callback)] =
        &[("breakpoint", breakpoint), ("debug", debug), ("replicate_commands", replicate_commands)];
    set_functions(lua, functions);
    if kind == Kind::Scripts {
        set_functions(lua, of_scripts);
    }
    let destinations = [
        ("REPL_NONE", 0),
        ("REPL_AOF", REPL_AOF),
        ("REPL_SLAVE", REPL_REPLICA),
        ("REPL_REPLICA", REPL_REPLICA),
        ("REPL_ALL", REPL_AOF | REPL_REPLICA),
    ];
    for (name, value) in destinations {
        lua.push_number(f64::from(value));
        lua.set_raw_field(-2, name.as_bytes());
    }
    add_common(lua);
}

/// Puts the table `redis` on the stack that a library sees while it is loaded.
pub(crate) fn push_library_table(lua: Lua) {
    lua.new_table(0, 16);
    set_functions(lua, &[("register_function", library::register_function)]);
    add_common(lua);
}

/// Adds what both tables have: logging and the version.
fn add_common(lua: Lua) {
    set_functions(lua, &[("log", log)]);
    for (level, name) in ["LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"].into_iter().enumerate() {
        lua.push_number(level as f64);
        lua.set_raw_field(-2, name.as_bytes());
    }
    lua.push_bytes(VERSION.0.as_bytes());
    lua.set_raw_field(-2, b"REDIS_VERSION");
    lua.push_number(f64::from(VERSION.1));
    lua.set_raw_field(-2, b"REDIS_VERSION_NUM");
}

/// Adds functions to the table on top of the stack.
pub(crate) fn set_functions(lua: Lua, functions: &[(&str, crate::lua::Callback)]) {
    for (name, function) in functions {
        lua.push_callback(*function, 0);
        lua.set_raw_field(-2, name.as_bytes());
    }
}

/// Puts an array of strings on the stack.
pub(crate) fn push_words(lua: Lua, words: &[&[u8]]) {
    lua.new_table(words.len(), 0);
    for (i, word) in words.iter().enumerate() {
        lua.push_bytes(word);
        lua.raw_set_at(-2, i as c_int + 1);
    }
}

/// Puts an error on the stack in the form in which scripts see errors: a table with a field `err`, which begins with a code.
pub(crate) fn push_error(lua: Lua, text: &[u8]) {
    lua.new_table(0, 4);
    lua.push_bytes(b"ERR ");
    lua.push_bytes(text);
    lua.concat(2);
    lua.set_raw_field(-2, b"err");
}

/// Puts an error reply on the stack, given without its `-`. One without a space has no code, and gets one.
pub(crate) fn push_error_reply(lua: Lua, text: &[u8]) {
    // It ends at a zero byte, and its message has no line ends around it, as in Redis.
    let text = text.split(|b| *b == 0).next().unwrap_or_default();
    match text.iter().position(|b| *b == b' ') {
        None => push_error(lua, trim_line_ends(text)),
        Some(space) => {
            let (code, message) = text.split_at(space + 1);
            lua.new_table(0, 4);
            lua.push_bytes(code);
            lua.push_bytes(trim_line_ends(message));
            lua.concat(2);
            lua.set_raw_field(-2, b"err");
        }
    }
}

fn trim_line_ends(text: &[u8]) -> &[u8] {
    let is_inside = |b: &u8| !matches!(b, b'\r' | b'\n');
    let end = text.iter().rposition(is_inside).map_or(0, |last| last + 1);
    let start = text.iter().position(is_inside).unwrap_or(end);
    &text[start..end]
}

/// Marks the error on the stack as one that has been counted.
fn mark_counted(lua: Lua) {
    lua.push_boolean(true);
    lua.set_raw_field(-2, b"ignore_error_stats_update");
}

/// Raises an error in the form of [`push_error`].
pub(crate) fn refuse(lua: Lua, text: &str) -> ! {
    debugger::tell(lua, Event::Error, text.as_bytes());
    push_error(lua, text.as_bytes());
    lua.raise()
}

/// What the error on top of the stack says.
pub(crate) fn failure(lua: Lua) -> Failure {
    if !lua.is(-1, Type::Table) {
        let text = [b"ERR ", lua.bytes(-1).unwrap_or(b"execution failure")].concat();
        return Failure { text, place: None, counted: false };
    }
    let text = |name: &[u8]| {
        lua.raw_field(-1, name);
        let text = lua.bytes(-1).map(<[u8]>::to_vec);
        lua.pop(1);
        text
    };
    let (message, source, line) = (text(b"err"), text(b"source"), text(b"line"));
    lua.raw_field(-1, b"ignore_error_stats_update");
    let counted = lua.boolean(-1);
    lua.pop(1);
    let line = line.and_then(|line| base::num::parse_i64(&line)).and_then(|line| i32::try_from(line).ok());
    Failure { text: message.unwrap_or_else(|| b"ERR unknown error".to_vec()), place: source.zip(line), counted }
}

/// Writes the arguments on the stack as a request to [`crate::shared::Shared::request`]. Says what is wrong with them.
fn encode_request(lua: Lua) -> Result<(), &'static str> {
    let words = lua.top();
    if words == 0 {
        return Err("Please specify at least one argument for this redis lib call");
    }
    let max = lua.memory().max.min(u32::MAX as usize / 2);
    let shared = lua.shared();
    shared.request.buf.clear();
    shared.spans.clear();
    shared.request.array(words as usize);
    let (mut digits, mut decimals) = ([0; base::num::I64_TEXT_MAX], [0; base::num::F64_TEXT_MAX]);
    for i in 1..=words {
        let word = match lua.kind(i) {
            // Lua's own text of a number has fewer digits than the number.
            Type::Number => match lua.number(i) {
                n if (n as i64 as f64).to_bits() == n.to_bits() && n.abs() < 9e18 => {
                    base::num::format_i64(n as i64, &mut digits)
                }
                n => base::num::format_f64(n, &mut decimals),
            },
            Type::String => lua.bytes(i).unwrap_or_default(),
            Type::Absent
            | Type::Nil
            | Type::Boolean
            | Type::Pointer
            | Type::Table
            | Type::Function
            | Type::Userdata
            | Type::Thread => return Err("Lua redis lib command arguments must be strings or integers"),
        };
        if shared.request.buf.len() + word.len() > max {
            return Err("not enough memory for the arguments of this command");
        }
        shared.request.bulk(word);
        let end = shared.request.buf.len() - b"\r\n".len();
        shared.spans.push(Span { start: (end - word.len()) as u32, len: word.len() as u32 });
    }
    Ok(())
}

/// Has the arguments on the stack run as a command, and puts the reply on the stack. True where it is an error.
fn run_command(lua: Lua) -> bool {
    if let Err(why) = encode_request(lua) {
        debugger::tell(lua, Event::Error, why.as_bytes());
        push_error(lua, why.as_bytes());
        return true;
    }
    // What a reply takes of the stack is unknown; the arguments make room.
    lua.set_top(0);
    if let Answer::Kill(why) = lua.suspend(Step::Call) {
        end(lua, why);
    }
    let reply = &lua.shared().reply;
    if let Some(text) = reply.strip_prefix(b"-") {
        push_error_reply(lua, text);
        mark_counted(lua);
        return true;
    }
    match lua.use_of_result() {
        Use::None => lua.push_nil(),
        Use::Reply if convert::stays_the_same(lua, reply) => {
            lua.shared().reply_is_out = true;
            lua.push_nil();
        }
        Use::Reply | Use::Any => _ = convert::push_reply(lua, reply, 0),
    }
    false
}

/// Puts an error on the stack: what should have been a reply is none.
fn refuse_reply(lua: Lua) {
    let text = b"wrong number or type of arguments";
    debugger::tell(lua, Event::Error, text);
    push_error(lua, text);
}

callbacks! {
    /// `redis.call(command, …)`: the reply; an error is raised.
    pub(crate) fn call(lua) {
        if run_command(lua) {
            lua.raise();
        }
        1
    }

    /// `redis.pcall(command, …)`: the reply, be it an error.
    fn pcall(lua) {
        run_command(lua);
        1
    }

    /// `redis.acl_check_cmd(command, …)`: whether the caller may run it.
    fn acl_check_cmd(lua) {
        if let Err(why) = encode_request(lua) {
            refuse(lua, why);
        }
        lua.suspend(Step::MayRun);
        match &lua.shared().reply[..] {
            b"" => refuse(lua, "Invalid command passed to redis.acl_check_cmd()"),
            answer => lua.push_boolean(answer == b"1"),
        }
        1
    }

    fn sha1hex(lua) {
        if lua.top() != 1 {
            refuse(lua, "wrong number of arguments");
        }
        /// Bytes that are hashed without a look at the clock.
        const PART: usize = 1 << 20;
        // An error may jump over the hasher, so it must have no destructor to run. It owns no memory.
        let mut hash = ManuallyDrop::new(Sha1::new());
        for part in lua.bytes(1).unwrap_or_default().chunks(PART) {
            charge(lua, part.len());
            hash.update(part);
        }
        let sha = ManuallyDrop::into_inner(hash).finalize();
        lua.push_bytes(&hex(&sha));
        1
    }

    /// `redis.error_reply(text)`: a table that is an error when it is returned.
    fn error_reply(lua) {
        if lua.top() != 1 || !lua.is(1, Type::String) {
            refuse_reply(lua);
            return 1;
        }
        let text = lua.bytes(1).unwrap_or_default();
        let text = text.strip_prefix(b"-").unwrap_or(text);
        debugger::tell(lua, Event::ErrorReply, text);
        push_error_reply(lua, text);
        1
    }

    /// `redis.status_reply(text)`: a table that is a status when it is returned.
    fn status_reply(lua) {
        if lua.top() != 1 || !lua.is(1, Type::String) {
            refuse_reply(lua);
            return 1;
        }
        lua.new_table(0, 1);
        lua.push_copy(1);
        lua.set_raw_field(-2, b"ok");
        1
    }

    /// `redis.setresp(version)`: in which protocol commands reply from here on.
    fn setresp(lua) {
        if lua.top() != 1 {
            refuse(lua, "redis.setresp() requires one argument.");
        }
        lua.shared().protocol = match lua.number(1) as i64 {
            2 => Protocol::V2,
            3 => Protocol::V3,
            _ => refuse(lua, "RESP version must be 2 or 3."),
        };
        0
    }

    /// `redis.set_repl(where)`: where the effects of commands go from here on.
    fn set_repl(lua) {
        if lua.top() != 1 {
            refuse(lua, "redis.set_repl() requires one argument.");
        }
        let flags = lua.number(1) as i32;
        if flags & !(REPL_AOF | REPL_REPLICA) != 0 {
            refuse(lua, "Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.");
        }
        if flags != REPL_AOF | REPL_REPLICA && lua.shared().must_propagate {
            refuse(lua, "redis.set_repl() cannot withhold writes in a commit quorum (quorum-voters). Use REPL_ALL.");
        }
        lua.shared().destinations = Destinations { aof: flags & REPL_AOF != 0, replicas: flags & REPL_REPLICA != 0 };
        0
    }

    /// Effects of single commands are always what is replicated.
    fn replicate_commands(lua) {
        lua.push_boolean(true);
        1
    }

    /// `redis.breakpoint()`: whether there is a debugger, which stops before the next line.
    fn breakpoint(lua) {
        lua.push_boolean(debugger::tell(lua, Event::Breakpoint, b""));
        1
    }

    /// `redis.debug(value, …)`: shows the values to the debugger, if there is one.
    fn debug(lua) {
        debugger::show(lua);
        0
    }

    /// `redis.log(level, text, …)`.
    fn log(lua) {
        let words = lua.top();
        if words < 2 {
            refuse(lua, "redis.log() requires two arguments or more.");
        }
        if !matches!(lua.kind(1), Type::Number) && lua.bytes(1).and_then(base::num::parse_f64).is_none() {
            refuse(lua, "First argument must be a number (log level).");
        }
        let level = lua.number(1) as i32;
        if !(0..=3).contains(&level) {
            refuse(lua, "Invalid debug level.");
        }
        let shared = lua.shared();
        let request = &mut shared.request.buf;
        request.clear();
        shared.spans.clear();
        for i in 2..=words {
            let Some(text) = lua.bytes(i) else { continue };
            if i > 2 {
                request.push(b' ');
            }
            // A log line is for people to read.
            request.extend_from_slice(&text[..text.len().min(LOGGED_MAX)]);
        }
        shared.spans.push(Span { start: 0, len: request.len() as u32 });
        lua.suspend(Step::Log(level));
        0
    }

    /// Turns what was raised into a table that tells where.
    pub(crate) fn on_error(lua) {
        let place = lua.place(1).and_then(|place| if place.2 { lua.place(2) } else { Some(place) });
        if !lua.is(1, Type::Table) {
            let text = match lua.kind(1) {
                Type::String | Type::Number => lua.bytes(1).unwrap_or_default(),
                Type::Boolean if lua.boolean(1) => b"true",
                Type::Boolean => b"false",
                Type::Absent | Type::Nil => b"nil",
                Type::Pointer | Type::Table | Type::Function | Type::Userdata | Type::Thread => {
                    lua.kind_name(1).to_bytes()
                }
            };
            push_error(lua, text);
            lua.replace(1);
        }
        if let Some((source, line, _)) = place {
            lua.push_bytes(source.to_bytes());
            lua.set_raw_field(1, b"source");
            lua.push_number(f64::from(line));
            lua.set_raw_field(1, b"line");
        }
        lua.set_top(1);
        1
    }

    /// `pcall(function, …)`. Errors of commands are tables in here, and were strings before Redis 7: scripts get strings.
    pub(crate) fn protected(lua) {
        let arguments = lua.top();
        if arguments == 0 {
            lua.refuse_argument(1, c"value expected");
        }
        lua.push_boolean(true);
        lua.insert(1);
        if lua.protected_call(arguments - 1, -1, 0) {
            return lua.top();
        }
        lua.set_running(lua.state());
        if lua.is(-1, Type::Table) {
            lua.raw_field(-1, b"err");
            if lua.is_text(-1) {
                lua.replace(-2);
            } else {
                lua.pop(1);
            }
        }
        lua.push_boolean(false);
        lua.insert(-2);
        2
    }
}

/// Bytes of one argument of `redis.log` that are logged.
const LOGGED_MAX: usize = 64 << 10;

/// The hexadecimal digits of a SHA-1.
fn hex(sha: &[u8]) -> [u8; 40] {
    let mut text = [0; 40];
    for (i, byte) in sha.iter().enumerate() {
        text[2 * i] = b"0123456789abcdef"[usize::from(byte >> 4)];
        text[2 * i + 1] = b"0123456789abcdef"[usize::from(byte & 15)];
    }
    text
}
