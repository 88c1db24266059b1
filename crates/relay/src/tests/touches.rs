use crate::primary::backlog::Backlog;
use crate::primary::touches::Touches;
use crate::wire::state::State;
use crate::wire::watches::Watches;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use base::rng::Rng;

/// A stream that knows where each third command begins, and keeps the bytes from `first` on.
#[derive(Default)]
struct Stream {
    bytes: Vec<u8>,
    starts: Vec<u64>,
    first: u64,
}

impl Stream {
    fn push(&mut self, line: &str) {
        self.starts.push(self.end());
        resp::encode_command(&mut self.bytes, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
    }
}

impl Backlog for Stream {
    fn end(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn boundary_before(&self, offset: u64) -> Option<u64> {
        self.starts.iter().step_by(3).copied().rfind(|start| (self.first..=offset).contains(start))
    }

    fn read(&self, offset: u64) -> &[u8] {
        let rest = self.bytes.get(offset as usize..).filter(|_| offset >= self.first).unwrap_or_default();
        &rest[..rest.len().min(1000)]
    }
}

fn watches(since: u64, names: &[&str]) -> Option<Watches> {
    Watches::new(since, names.iter().map(|name| (0, name.as_bytes(), false)))
}

fn is_spared(touches: &mut Touches, stream: &Stream, since: u64, name: &str) -> bool {
    let names_keys = |name: &[u8], first: &[u8]| matches!((name, first), (b"SET" | b"DEL", _) | (b"XGROUP", b"SETID"));
    touches.spare(&watches(since, &["other", name]).unwrap(), stream, names_keys)
}

#[test]
fn one_index_answers_for_any_order_of_sessions_as_a_search_of_their_own_commands_would() {
    // Each command with the keys that it touches.
    let long = format!("SET c {}", "x".repeat(5000));
    let commands = [
        ("SET a 1", "a"),
        ("DEL c b", "bc"),
        ("SET k a", "a"),
        (&long, "c"),
        ("XGROUP SETID b", "b"),
        ("PING a", ""),
        ("publish a b", ""),
        ("SELECT 0", ""),
        ("MULTI", ""),
        ("FLUSHALL", "abc"),
        ("XGROUP UNKNOWN k", "abc"),
    ];

    let mut spared = 0;
    for seed in 0..300 {
        let mut rng = Rng::new(seed);
        let mut stream = Stream::default();
        let mut touches = Touches::default();
        let mut touched = Vec::new();
        for _ in 0..30 {
            let (line, keys) = commands[rng.below(commands.len() as u64) as usize];
            stream.push(line);
            touched.push(keys);
            if rng.below(3) > 0 {
                continue;
            }

            let at = touched.len().saturating_sub(1 + rng.below(6) as usize);
            let name = ["a", "b", "c"][rng.below(3) as usize];
            let expected = !touched[at..].concat().contains(name);
            assert_eq!(is_spared(&mut touches, &stream, stream.starts[at], name), expected, "seed {seed}");
            spared += usize::from(expected);
        }
    }
    assert!(spared > 300, "{spared}");
}

#[test]
fn a_backlog_proves_nothing_before_its_start_or_beyond_its_end() {
    let mut stream = Stream::default();
    for _ in 0..7 {
        stream.push("SET k v");
    }
    stream.first = stream.starts[2];

    let mut touches = Touches::default();
    assert!(!is_spared(&mut touches, &stream, stream.starts[2], "a"));
    assert!(!is_spared(&mut touches, &stream, stream.end() + 1, "a"));
    assert!(is_spared(&mut touches, &stream, stream.starts[3], "a"));
}

#[test]
fn a_state_has_all_watched_keys_or_none() {
    let names: Vec<String> = (0..65).map(|number| format!("{number:064}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    assert_eq!(watches(7, &vec![""; 65]), None);
    assert_eq!(watches(7, &[&"x".repeat(4000), &"y".repeat(97)]), None);

    let state = State { watches: Some(watches(7, &names[..64]).unwrap()), ..State::default() };
    assert_eq!(State::decode(&state.encode()), Some(state));
}
