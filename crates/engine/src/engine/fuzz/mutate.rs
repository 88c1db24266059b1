//! Mutates [programs](mod@super::program) by lines and words, and writes requests from the argument trees in `commands.jsonl`.
//!
//! Random bytes rarely get past a command's syntax. These requests mostly do, and name keys of the right type or keys that the program has
//! used already. A new command is covered as soon as it has a handler. Malformed requests come from mutating well-formed ones.

use super::program::{SAMPLES, SETTINGS, SMALL};
use crate::engine::server_commands;
use base::rng::Rng;
use spec::{Arg, Flags, SPECS, Spec};
use std::sync::LazyLock;

// Each vocabulary is a list of words with spaces between them.
const KEYS: &str = "k0 k1 k2 m0 m1 k^300";
const INTEGERS: &str = "-3 -100 7 8 15 16 40 63 64 65 127 128 129 255 256 1000 1024 4096 -4097 32768 65536 8388608 2147483647 \
    2147483648 -2147483649 4294967296 9223372036854775 4611686018427387904 9223372036854775807 -9223372036854775807 \
    -9223372036854775808 9223372036854775808 18446744073709551615 007 +1 -0 %201 1%20";
const DOUBLES: &str = "0 1 2 5 100 -1 1.5 0.1 0.001 -0.0 inf -inf +inf nan 3.0e3 1e17 1e308 1e400 1e-320 1e4932 1e-4940 0x1.8p3 .5 9^40 85 -180";
const TIMES: &str = "1 1700000000 1700000002 1700000000000 1700000000500 1700000100000";
const ELEMENTS: &str = "m0 m0 m0 m0 m1 m1 m1 m2 m7 m39 a 1 1 0 300 5000 -70000 10000000 5000000000 1.5 ^0 %ff%00 \
    x^63 x^64 x^65 x^130 x^300 x^1025 x^2500 x^4100 y^9000";
const PATTERNS: &str = "* * m* k? *1 [a-m]* [^a]? *:*t* \\m0 m0 # nosort hash*->m0 k*->m1 m*->";
const BOUNDS: &str = "- + - + [a (a [m1 (m1 [m5 (z -inf +inf 0 -1 1 5 100 (1 (5 (100";
const IDS: &str = "* * > > $ - + 0 0-0 1-1 2-0 2 3-0 3-* 5-1 (1-1 18446744073709551615-18446744073709551615";
const RULES: &str = "on off nopass >p <p resetpass reset ~* ~k* %R~m* %W~* allkeys resetkeys &* &m0 resetchannels +@all -@all \
    +@read -@write -get +set +select|0 +client|id -client|kill (~k*%20+get) (+@all ~*) clearselectors #a^64 !a^64 \
    db=0 db=1 db=0,1 alldbs resetdbs allchannels allcommands nocommands sanitize-payload skip-sanitize-payload";
const ALL: &[&str] = &[KEYS, SMALL, INTEGERS, INTEGERS, DOUBLES, TIMES, ELEMENTS, PATTERNS, BOUNDS, IDS, RULES];

/// Vocabularies of string arguments, by the arguments' names.
const NAMED: &[(&str, &str)] = &[
    ("min max start stop", BOUNDS),
    ("username", "default default u"),
    ("password", "p q"),
    ("rule", RULES),
    ("category", "read string admin"),
    ("type", "string list set zset hash stream"),
    ("encoding", "u1 u8 i8 i5 u63 i64 u64"),
    ("group", "g g g h"),
    ("consumer", "c d"),
    ("min-idle-time threshold", SMALL),
    ("addr laddr old-format", "127.0.0.1:1 127.0.0.1:6379"),
    ("channel shardchannel prefix", "m0 m0 m1 m k __redis__:invalidate"),
    ("subcommand", "GETREG DECODE ENCODING TODENSE"),
    ("capability", "redirect"),
    ("event", "command"),
];

/// Lines that change how the following ones are run.
const MODES: &[&str] = &[
    ":other",
    ":other",
    ":limit",
    ":limit",
    ":pass 1",
    ":pass 1500",
    ":pass 200000",
    ":skip 1500",
    ":sync",
    ":evict",
    "HELLO 3",
    "SELECT 1",
    "CLIENT PAUSE 1000 WRITE",
];

/// The commands that have a handler.
static COMMANDS: LazyLock<Vec<&Spec>> = LazyLock::new(|| {
    let has_handler = |spec: &&Spec| server_commands().find_full(spec.name.as_bytes()).is_some();
    SPECS.iter().filter(has_handler).filter(|spec| spec.group != "scripting").collect()
});

type Line = Vec<Vec<u8>>;

fn split(line: &[u8]) -> Line {
    line.split(|byte| *byte == b' ').map(Vec::from).collect()
}

/// The words that begin these arguments and those within them, such as `STORE`.
fn tokens_of(args: &[Arg]) -> Vec<&'static str> {
    let of_one = |arg: &Arg| [arg.token].into_iter().chain(tokens_of(arg.args));
    args.iter().flat_map(of_one).filter(|token| !token.is_empty()).collect()
}

struct Mutator {
    rng: Rng,
    lines: Vec<Line>,
}

impl Mutator {
    fn below(&mut self, n: usize) -> usize {
        self.rng.below(n as u64) as usize
    }

    fn one_in(&mut self, n: usize) -> bool {
        self.below(n) == 0
    }

    fn pick<'a, T>(&mut self, all: &'a [T]) -> &'a T {
        &all[self.below(all.len())]
    }

    fn word_of(&mut self, vocabulary: &str) -> Vec<u8> {
        (*self.pick(&vocabulary.split(' ').collect::<Vec<_>>())).into()
    }

    /// The word at `position` of a random line.
    fn used_word(&mut self, position: usize) -> Option<Vec<u8>> {
        let line = self.below(self.lines.len().max(1));
        self.lines.get(line)?.get(position).cloned()
    }

    fn any_word(&mut self) -> Vec<u8> {
        match self.below(8) {
            0 | 1 => self.key(""),
            2 => {
                let position = 1 + self.below(5);
                self.used_word(position).unwrap_or_default()
            }
            3 => (self.below(300) as i64 - 100).to_string().into(),
            _ => {
                let vocabulary = self.pick(ALL);
                self.word_of(vocabulary)
            }
        }
    }

    fn key(&mut self, group: &str) -> Vec<u8> {
        if let Some(key) = self.used_word(1).filter(|_| self.one_in(2)) {
            return key;
        }
        if self.one_in(5) {
            return self.word_of(KEYS);
        }
        let fitting: Vec<_> = SAMPLES.iter().copied().filter(|sample| sample.0 == group).collect();
        let samples = if fitting.is_empty() || self.one_in(8) { SAMPLES } else { &fitting };
        self.pick(samples).1.into()
    }

    fn value(&mut self, spec: &Spec, arg: &Arg) -> Vec<u8> {
        let name = arg.name.to_ascii_lowercase();
        let named = || NAMED.iter().find(|(names, _)| names.split(' ').any(|known| known == name));
        let vocabulary = match (arg.kind, name.as_str()) {
            ("key", _) => return self.key(spec.group),
            (_, "serialized-value") => return [b"@".to_vec(), self.key("")].concat(),
            (_, "command" | "command-name") => return self.pick(&COMMANDS).name.into(),
            _ if self.one_in(10) => INTEGERS,
            ("integer", _) => SMALL,
            ("unix-time", _) => TIMES,
            ("pattern", _) => PATTERNS,
            ("double", "min" | "max") => BOUNDS,
            ("double", _) => DOUBLES,
            (_, name) if spec.group == "stream" && (name.ends_with("id") || matches!(name, "start" | "end")) => IDS,
            _ => named().map_or(ELEMENTS, |(_, vocabulary)| vocabulary),
        };
        self.word_of(vocabulary)
    }

    /// Writes an argument. All lists of a request have `count` items, so that keys, weights and `numkeys` agree.
    fn argument(&mut self, spec: &Spec, arg: &Arg, count: usize, line: &mut Line) {
        if arg.optional && self.one_in(2) {
            return;
        }
        for round in 0..if arg.multiple { count } else { 1 } {
            if !arg.token.is_empty() && (round == 0 || arg.multiple_token) {
                line.push(arg.token.into());
            }
            match (arg.kind, arg.name) {
                ("pure-token", _) => {}
                ("block", _) => arg.args.iter().for_each(|inner| self.argument(spec, inner, count, line)),
                ("oneof", _) => {
                    let choice = self.pick(arg.args);
                    self.argument(spec, choice, count, line);
                }
                (_, "numkeys" | "numfields" | "numids") => line.push(count.to_string().into()),
                _ => line.push(self.value(spec, arg)),
            }
        }
    }

    fn request(&mut self, spec: &Spec) -> Line {
        let mut line: Line = spec.name.split('|').map(Vec::from).collect();
        let count = *self.pick(&[1, 1, 2, 2, 3, 5]);
        // COMMAND GETKEYS and ACL DRYRUN end with another request.
        let inner = spec.args.iter().position(|arg| arg.name == "command" && !arg.multiple);
        for arg in &spec.args[..inner.unwrap_or(spec.args.len())] {
            self.argument(spec, arg, count, &mut line);
        }
        if inner.is_some() {
            let inner = self.pick(SPECS);
            line.extend(self.request(inner));
        }
        line
    }

    /// A request that repeats options, or gives them values that are named like options, as in `STORE GET STORE k0`. On such
    /// requests the search for keys and the command can disagree.
    fn confusing_request(&mut self, spec: &Spec) -> Line {
        let mut line = self.request(spec);
        let tokens = tokens_of(spec.args);
        if self.one_in(2) {
            line.truncate(spec.arity.unsigned_abs() as usize);
        }
        if tokens.is_empty() {
            return line;
        }

        for _ in 0..self.below(4) {
            line.push((*self.pick(&tokens)).into());
            line.push(if self.one_in(2) { (*self.pick(&tokens)).into() } else { self.key(spec.group) });
        }
        if self.one_in(4) && line.len() > 1 {
            let at = 1 + self.below(line.len() - 1);
            line[at] = (*self.pick(&tokens)).into();
        }
        line
    }

    /// A request for a command that `wanted` accepts, or for any command if there is no such one.
    fn request_where(&mut self, wanted: impl Fn(&Spec) -> bool) -> Line {
        let fitting: Vec<&Spec> = COMMANDS.iter().copied().filter(|spec| wanted(spec)).collect();
        let spec = *self.pick(if fitting.is_empty() { &COMMANDS } else { &fitting });
        if self.one_in(8) { self.confusing_request(spec) } else { self.request(spec) }
    }

    fn new_line(&mut self) -> Line {
        let used = self.used_word(0).and_then(|name| server_commands().find(&name));
        match (self.below(12), used) {
            (0, _) => split(self.pick(MODES).as_bytes()),
            (1, _) => {
                let (name, values) = *self.pick(SETTINGS);
                vec![":set".into(), name.into(), self.word_of(values)]
            }
            (2, _) => self.request_where(|spec| spec.group == "generic" && spec.flags.has(Flags::WRITE)),
            (3..9, Some(used)) => self.request_where(|spec| spec.group == used.spec.group),
            _ => self.request_where(|_| true),
        }
    }

    fn change_words(&mut self, line: &mut Line, mutate_bytes: &mut dyn FnMut(&mut Vec<u8>)) {
        // The command's name is left alone, unless it is the only word.
        let at = (1 + self.below(line.len().max(2) - 1)).min(line.len() - 1);
        match self.below(12) {
            0..4 => line[at] = self.any_word(),
            4 | 5 => mutate_bytes(&mut line[at]),
            6 => line.insert(at + 1, self.any_word()),
            7 if at > 0 => drop(line.remove(at)),
            8 => line.truncate(at.max(1)),
            9 if self.one_in(2) => {
                line.truncate(at + 1);
                line.push(format!("...{}", self.pick(&[3, 10, 20, 40, 70, 130])).into());
                line.extend(split(self.pick(&["m$", "$", "$ m$", "m$ $", "0 m$", "$x^40"]).as_bytes()));
            }
            _ => {
                // Another request of the same command supplies the end, or more options.
                let name = line[0].to_ascii_lowercase();
                let other = self.request_where(|spec| spec.name.as_bytes().starts_with(&name));
                let from = if self.one_in(3) { self.below(other.len()) } else { at };
                if from == at {
                    line.truncate(at);
                }
                line.extend(other.into_iter().skip(from));
            }
        }
    }

    /// Replaces a sample that this line names, in all lines, with one of the same group: the same requests meet another encoding.
    /// False if the line names none.
    fn swap_sample(&mut self, at: usize) -> bool {
        let sample = |word: &Vec<u8>| SAMPLES.iter().find(|(_, key, _)| key.as_bytes() == word);
        let Some((group, old, _)) = self.lines[at].iter().find_map(sample) else { return false };
        let others: Vec<_> = SAMPLES.iter().filter(|(other, ..)| other == group).collect();
        let (_, new, _) = self.pick(&others);
        self.lines.iter_mut().flatten().filter(|word| *word == old.as_bytes()).for_each(|word| *word = (*new).into());
        true
    }

    fn mutate(&mut self, mutate_bytes: &mut dyn FnMut(&mut Vec<u8>)) {
        let len = self.lines.len();
        let at = self.below(len.max(1));
        match if len == 0 { 0 } else { self.below(20) } {
            0..7 => {
                let (line, at) = (self.new_line(), if self.one_in(3) { at } else { len });
                self.lines.insert(at, line);
            }
            7..10 if len > 1 => drop(self.lines.remove(at)),
            10 => self.lines.push(self.lines[at].clone()),
            11 if self.one_in(3) => {
                self.lines.insert(at, split(b"MULTI"));
                self.lines.push(split(b"EXEC"));
            }
            12 => self.lines[at] = self.new_line(),
            14 if self.swap_sample(at) => {}
            // A sample is filled where it is first named, so the snapshot has it only if an earlier line names it.
            13 if self.one_in(3) => {
                let key = self.lines[at].get(1).cloned().unwrap_or_default();
                self.lines.splice(at..at, [vec![b"TYPE".into(), key], split(b":sync")]);
            }
            _ => {
                let mut line = self.lines[at].clone();
                self.change_words(&mut line, mutate_bytes);
                self.lines[at] = line;
            }
        }
    }
}

/// Returns `program` with one random change that depends on `seed`. `mutate_bytes` is the fuzzer's own mutation, which is applied to single words.
pub fn mutate_commands(program: &[u8], seed: u64, mutate_bytes: &mut dyn FnMut(&mut Vec<u8>)) -> Vec<u8> {
    let lines = program.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()).map(split).collect();
    let mut mutator = Mutator { rng: Rng::new(seed), lines };
    mutator.mutate(mutate_bytes);
    mutator.lines.iter().map(|line| line.join(&b' ')).collect::<Vec<_>>().join(&b'\n')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::fuzz::Side;

    /// The store makes the assertion.
    #[test]
    fn no_confusing_request_touches_a_key_that_was_not_checked() {
        let mut mutator = Mutator { rng: Rng::new(1), lines: Vec::new() };
        for spec in COMMANDS.iter().filter(|spec| spec.has_keys()) {
            let mut side = Side::new();
            let requests = if spec.key_parser.is_some() { 1500 } else { 40 };
            for number in 0..requests {
                let login: &[u8] = if number % 2 == 0 { b":limit\n" } else { b"" };
                side.run(&[b"FLUSHALL\n", login, &mutator.confusing_request(spec).join(&b' ')].concat());
                // The client may be blocked, or logged in.
                side.replace(0);
            }
        }
    }

    #[test]
    fn generated_requests_succeed_for_every_command_that_takes_keys() {
        let mut mutator = Mutator { rng: Rng::new(1), lines: Vec::new() };
        // MIGRATE needs a server, CLUSTERSCAN a cluster, and OBJECT FREQ another eviction policy. Only a primary may BLESS.
        let runs_here = |spec: &&&Spec| {
            !spec.keys.is_empty() && !matches!(spec.name, "migrate" | "clusterscan" | "object|freq" | "bless")
        };
        for spec in COMMANDS.iter().filter(runs_here) {
            let index = server_commands().find_full(spec.name.as_bytes()).unwrap().index;
            let succeeds = (0..2000).any(|_| {
                let mut side = Side::new();
                side.run(&mutator.request(spec).join(&b' '));
                let stats = &side.engine.core.stats.commands[usize::from(index)];
                stats.calls > stats.failed
            });
            assert!(succeeds, "{} needs a sample key or a vocabulary", spec.name);
        }
    }
}
