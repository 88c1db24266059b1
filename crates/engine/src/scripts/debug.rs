//! The debugger's side of a dialogue: what its client says, and the lines that it reads.
//!
//! A session knows the script's text and where the script stands, and neither a connection nor the data: `debugging.rs` tells it
//! what happens, asks the interpreter what it wants to know, and sends its lines.
//!
//! ```text
//!             hear("s") ─► GoOn          the script runs; calls, replies, messages are noted on the way
//! client ───► hear("p") ─► Ask(Locals) ─► answered(values) ─► lines
//!             hear("l") ─► Reply ─► lines
//! ```
//!
//! The lines are those of Redis, which its clients colour and compare; only the help has words of ours.
//! Limits: what is said between two stops may take 8 MB; further lines are left out, which the last one says.

use resp::{Args, Out};
use script::{Found, Question};

/// Breakpoints at one time.
const BREAKPOINTS_MAX: usize = 64;
/// Bytes after which a value is cut off, until the client says otherwise; and the least that it can say.
const VALUE_MAX: (usize, usize) = (256, 60);
/// Bytes of lines that wait to be sent.
const LINES_BYTES_MAX: usize = 8 << 20;
/// Bytes after which a reply is cut off in any case.
const REPLY_MAX: usize = 1 << 20;
/// Words of a call that are shown.
const WORDS_MAX: usize = 10;
/// Lines that are listed on each side of the one that is asked for.
const CONTEXT: i64 = 5;

const HELP: &[&str] = &[
    "Commands of the debugger, each also by its first letter:",
    "step, next           Run this line and stop before the next one.",
    "continue             Run until a breakpoint, or to the end.",
    "list [line] [n]      Show the lines around this one, or around [line];",
    "                     [n] of them on each side.",
    "whole                Show the whole script.",
    "print [name]         Show all local variables, or the variable [name];",
    "                     KEYS and ARGV, too.",
    "break [line ...]     Show the breakpoints, or set one before each [line].",
    "                     -[line] removes one, 0 removes all.",
    "trace                Show which functions are being called.",
    "eval <code>          Run this code, which sees global variables only.",
    "redis <command>      Run this command.",
    "maxlen [bytes]       Cut values off after so many bytes; 0: never.",
    "abort                End the script. What it has written stays, unless the",
    "                     session works on a copy of the data.",
    "help                 Show this.",
    "",
    "A script can call redis.breakpoint() to stop before its next line, and",
    "redis.debug(value, ...) to show values here.",
];

/// Why the script is about to stop.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Reason {
    Step,
    /// `redis.breakpoint()`.
    Called,
    /// It has run for long without a stop.
    Time,
}

/// What follows from what the client has said.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reaction {
    /// The lines are the reply.
    Reply,
    /// The script goes on.
    GoOn,
    /// The script is ended.
    Abort,
    /// The script is asked this, with these words.
    Ask(Question, Vec<Vec<u8>>),
}

/// A dialogue about one run of a script.
#[derive(Debug)]
pub(crate) struct Session {
    /// The script's lines.
    source: Vec<Box<[u8]>>,
    /// Where the script stands, or stood last.
    line: i32,
    breakpoints: Vec<i32>,
    /// Why it stops before the next line, whatever that is.
    stop: Option<Reason>,
    /// The client steps: it sees what each line calls.
    steps: bool,
    /// What the script is being asked.
    asked: Option<Question>,
    /// Bytes after which a value is cut off; 0: none.
    value_max: usize,
    /// The client knows that values are cut off.
    knows_value_max: bool,
    lines: Vec<Vec<u8>>,
    lines_bytes: usize,
}

impl Session {
    /// A session about this script, which stops before its first line.
    pub(crate) fn new(source: &[u8]) -> Self {
        let end = source.iter().rposition(|b| !matches!(b, b'\r' | b'\n')).map_or(0, |last| last + 1);
        let lines = source[..end].split(|b| *b == b'\n').filter(|_| end > 0);
        Self {
            source: lines.map(Into::into).collect(),
            line: 0,
            breakpoints: Vec::new(),
            stop: Some(Reason::Step),
            steps: true,
            asked: None,
            value_max: VALUE_MAX.0,
            knows_value_max: false,
            lines: Vec::new(),
            lines_bytes: 0,
        }
    }

    fn say(&mut self, line: impl Into<Vec<u8>>) {
        let line = line.into();
        if self.lines_bytes > LINES_BYTES_MAX {
            return;
        }
        self.lines_bytes += line.len();
        self.lines.push(line);
        if self.lines_bytes > LINES_BYTES_MAX {
            self.lines.push(b"<hint> There was more than can be shown; what followed is left out.".to_vec());
        }
    }

    /// Says a value, which may be cut off.
    fn say_value(&mut self, before: &str, name: &[u8], text: &[u8]) {
        let mut line = [before.as_bytes(), name, text].concat();
        let is_long = self.value_max > 0 && line.len() > self.value_max;
        if is_long {
            line.truncate(self.value_max);
            line.extend_from_slice(b" ...");
        }
        self.say(line);
        if is_long && !std::mem::replace(&mut self.knows_value_max, true) {
            self.say("<hint> The above reply was trimmed. Use 'maxlen 0' to disable trimming.");
        }
    }

    fn say_source(&mut self, line: i32) {
        let mark = match (self.line == line, self.breakpoints.contains(&line)) {
            (true, true) => "->#",
            (true, false) => "-> ",
            (false, true) => "  #",
            (false, false) => "   ",
        };
        let source = usize::try_from(line - 1).ok().and_then(|i| self.source.get(i));
        let source = source.map_or(&b"<out of range source code line>"[..], |line| line);
        self.say([format!("{mark}{line:<3} ").as_bytes(), source].concat());
    }

    /// Says the lines of the script around one.
    fn list(&mut self, around: i64, context: i64) {
        for line in 1..=self.source.len() as i32 {
            if (i64::from(line) - around).abs() <= context {
                self.say_source(line);
            }
        }
    }

    /// Writes what has been said as one reply.
    pub(crate) fn write_lines(&mut self, out: &mut Out) {
        out.buf.push(b'*');
        out.raw(self.lines.len().to_string().as_bytes());
        out.raw(b"\r\n");
        for line in self.lines.drain(..) {
            out.buf.push(b'+');
            out.buf.extend(line.iter().map(|b| if matches!(b, b'\r' | b'\n') { b' ' } else { *b }));
            out.raw(b"\r\n");
        }
        self.lines_bytes = 0;
    }

    /// The script stands before a line; whether it stops there.
    pub(crate) fn stops_at(&mut self, line: i32) -> bool {
        self.line = line;
        let reason = match self.stop {
            Some(Reason::Called) => "redis.breakpoint() called",
            _ if self.breakpoints.contains(&line) => "break point",
            Some(Reason::Step) => "step over",
            Some(Reason::Time) => "timeout reached, infinite loop?",
            None => return false,
        };
        (self.stop, self.steps) = (None, false);
        self.say(format!("* Stopped at {line}, stop reason = {reason}"));
        self.say_source(line);
        true
    }

    /// The script has called `redis.breakpoint()`.
    pub(crate) fn breakpoint_called(&mut self) {
        self.stop = Some(Reason::Called);
    }

    /// The script has run for long: it may never end.
    pub(crate) fn time_is_up(&mut self) {
        self.stop = self.stop.or(Some(Reason::Time));
    }

    /// The client is gone: nobody would let the script go on if it stopped.
    pub(crate) fn client_gone(&mut self) {
        (self.stop, self.steps) = (None, false);
        self.breakpoints.clear();
    }

    /// Whether the client sees what the script calls.
    pub(crate) fn shows_calls(&self) -> bool {
        self.steps || self.asked == Some(Question::Command)
    }

    /// The script calls a command.
    pub(crate) fn called(&mut self, args: &Args) {
        let mut line = b"<redis>".to_vec();
        for word in args.iter().take(WORDS_MAX) {
            line.push(b' ');
            line.extend_from_slice(&word[..word.len().min(REPLY_MAX)]);
        }
        if args.len() > WORDS_MAX {
            line.extend_from_slice(format!(" ... ({} more)", args.len() - WORDS_MAX - 1).as_bytes());
        }
        self.say(line);
    }

    /// The command that was called may not run.
    pub(crate) fn refused(&mut self, reply: &[u8]) {
        let text = reply.strip_suffix(b"\r\n").unwrap_or(reply);
        self.say([b"<error> ", text.strip_prefix(b"-ERR ").unwrap_or(text)].concat());
    }

    /// The command that was called has replied this.
    pub(crate) fn replied(&mut self, reply: &[u8]) {
        if reply.first() == Some(&b'-') {
            self.say([b"<error> ", reply.strip_suffix(b"\r\n").unwrap_or(reply)].concat());
        }
        let mut text = Vec::new();
        show_reply(reply, &mut text);
        self.say_value("<reply> ", b"", &text);
    }

    /// An error was made for the script.
    pub(crate) fn error_made(&mut self, before: &str, text: &[u8]) {
        if self.shows_calls() {
            self.say([b"<error> ", before.as_bytes(), text].concat());
        }
    }

    /// The script has called `redis.debug()`.
    pub(crate) fn message(&mut self, text: &[u8]) {
        self.say([format!("<debug> line {}: ", self.line).as_bytes(), text].concat());
    }

    /// The script has ended.
    pub(crate) fn end(&mut self) {
        self.say("<endsession>");
    }

    /// The client says something while the script stands still.
    pub(crate) fn hear(&mut self, args: &Args) -> Reaction {
        let word = args[0].to_ascii_lowercase();
        let rest = || args.iter_from(1).map(<[u8]>::to_vec).collect();
        match &word[..] {
            b"h" | b"help" => HELP.iter().for_each(|line| self.say(*line)),
            b"s" | b"step" | b"n" | b"next" => {
                (self.stop, self.steps) = (Some(Reason::Step), true);
                return Reaction::GoOn;
            }
            b"c" | b"continue" => return Reaction::GoOn,
            b"a" | b"abort" => return Reaction::Abort,
            b"t" | b"trace" => return self.ask(Question::Calls, Vec::new()),
            b"e" | b"eval" => {
                let code: Vec<&[u8]> = args.iter_from(1).collect();
                return self.ask(Question::Code, vec![code.join(&b' ')]);
            }
            b"r" | b"redis" | b"server" if args.len() > 1 => return self.ask(Question::Command, rest()),
            b"p" | b"print" if args.len() == 2 => return self.ask(Question::Variable, rest()),
            b"p" | b"print" => return self.ask(Question::Locals, Vec::new()),
            b"m" | b"maxlen" => self.set_value_max(args),
            b"b" | b"break" => self.set_breakpoints(args),
            b"l" | b"list" => {
                let around = args.get(1).map_or(0, leading_number);
                let around = if around > 0 { around } else { i64::from(self.line) };
                self.list(around, args.get(2).map_or(CONTEXT, leading_number));
            }
            b"w" | b"whole" => self.list(1, i64::MAX),
            _ => self.say("<error> Unknown Redis Lua debugger command or wrong number of arguments."),
        }
        Reaction::Reply
    }

    fn ask(&mut self, question: Question, words: Vec<Vec<u8>>) -> Reaction {
        self.asked = Some(question);
        Reaction::Ask(question, words)
    }

    /// Whether the script is being asked something.
    pub(crate) fn is_asking(&self) -> bool {
        self.asked.is_some()
    }

    /// The script has answered.
    pub(crate) fn answered(&mut self, found: Vec<Found>) {
        let question = self.asked.take();
        let is_empty = found.is_empty();
        for (i, found) in found.into_iter().enumerate() {
            match found {
                Found::Value { text, .. } if question == Some(Question::Code) => {
                    self.say_value("<retval> ", b"", &text);
                }
                Found::Value { name, text } if question == Some(Question::Locals) => {
                    self.say_value("<value> ", &[&name[..], b" = "].concat(), &text);
                }
                Found::Value { text, .. } => self.say_value("<value> ", b"", &text),
                Found::Call { name, line } => {
                    let name = name.unwrap_or_else(|| b"top level".to_vec());
                    self.say([if i == 0 { &b"In "[..] } else { b"From " }, &name, b":"].concat());
                    self.say_source(line);
                }
                Found::Error(text) => self.say([b"<error> ", &text[..]].concat()),
            }
        }
        if is_empty && question == Some(Question::Locals) {
            self.say("No local variables in the current context.");
        } else if is_empty && question == Some(Question::Variable) {
            self.say("No such variable.");
        }
    }

    fn set_value_max(&mut self, args: &Args) {
        if args.len() == 2 {
            self.knows_value_max = true;
            self.value_max = match leading_number(&args[1]) {
                0 => 0,
                n => usize::try_from(n).unwrap_or(0).max(VALUE_MAX.1),
            };
        }
        self.say(match self.value_max {
            0 => "<value> replies are unlimited.".to_owned(),
            max => format!("<value> replies are truncated at {max} bytes."),
        });
    }

    fn set_breakpoints(&mut self, args: &Args) {
        if args.len() == 1 {
            if self.breakpoints.is_empty() {
                return self.say("No breakpoints set. Use 'b <line>' to add one.");
            }
            self.say(format!("{} breakpoints set:", self.breakpoints.len()));
            self.breakpoints.clone().into_iter().for_each(|line| self.say_source(line));
        }
        for word in args.iter_from(1) {
            let Some(number) = base::num::parse_i64(word) else {
                self.say([b"Invalid argument:'", word, b"'"].concat());
                continue;
            };
            let line = i32::try_from(number.unsigned_abs()).unwrap_or(i32::MAX);
            if number == 0 {
                self.breakpoints.clear();
                self.say("All breakpoints removed.");
            } else if number < 0 {
                let before = self.breakpoints.len();
                self.breakpoints.retain(|breakpoint| *breakpoint != line);
                let was_there = self.breakpoints.len() < before;
                self.say(if was_there { "Breakpoint removed." } else { "No breakpoint in the specified line." });
            } else if self.breakpoints.len() == BREAKPOINTS_MAX {
                self.say("Too many breakpoints set.");
            } else if line as usize > self.source.len() || self.breakpoints.contains(&line) {
                self.say("Wrong line number.");
            } else {
                self.breakpoints.push(line);
                self.list(i64::from(line), 1);
            }
        }
    }
}

/// The number that a text begins with, as C reads it: 0 where there is none.
fn leading_number(text: &[u8]) -> i64 {
    let text = text.trim_ascii_start();
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let digits = text[sign..].iter().take_while(|b| b.is_ascii_digit()).count();
    let end = sign + digits.min(9);
    let text = text[..end].strip_prefix(b"+").unwrap_or(&text[..end]);
    std::str::from_utf8(text).ok().and_then(|text| text.parse().ok()).unwrap_or(0)
}

/// Adds an encoded reply as people read it, and gives the bytes behind it.
fn show_reply<'a>(reply: &'a [u8], text: &mut Vec<u8>) -> &'a [u8] {
    let end = reply.iter().position(|b| *b == b'\r').unwrap_or(reply.len());
    let (head, mut rest) = (&reply[..end], reply.get(end + 2..).unwrap_or_default());
    let Some((kind, value)) = head.split_first() else { return rest };
    let count = base::num::parse_i64(value).and_then(|n| usize::try_from(n).ok());
    let (open, close): (&[u8], &[u8]) = match kind {
        b':' | b'(' => (value, b""),
        b',' => (b"(double) ", value),
        b'_' => (b"(null)", b""),
        b'#' => (if value == b"t" { b"#true" } else { b"#false" }, b""),
        b'$' | b'*' if count.is_none() => (b"NULL", b""),
        b'$' | b'=' => {
            let (bytes, behind) = rest.split_at(count.unwrap_or(0).min(rest.len()));
            base::text::quote(&bytes[..bytes.len().min(REPLY_MAX)], text);
            return behind.get(2..).unwrap_or_default();
        }
        b'~' => (b"~(", b")"),
        b'%' => (b"{", b"}"),
        b'*' | b'>' => (b"[", b"]"),
        _ => {
            base::text::quote(head, text);
            return rest;
        }
    };
    text.extend_from_slice(open);
    if matches!(kind, b'*' | b'>' | b'~' | b'%') {
        for i in 0..count.unwrap_or(0) {
            if text.len() > REPLY_MAX {
                return b"";
            }
            if i > 0 {
                text.push(b',');
            }
            rest = show_reply(rest, text);
            if *kind == b'%' {
                text.extend_from_slice(b" => ");
                rest = show_reply(rest, text);
            }
        }
    }
    text.extend_from_slice(close);
    rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::request::Kept;

    fn say(session: &mut Session, request: &str) -> Reaction {
        session.hear(&Kept::of_words(request.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter()).args())
    }

    fn lines(session: &mut Session) -> Vec<String> {
        let mut out = Out::default();
        session.write_lines(&mut out);
        let text = String::from_utf8(out.buf).unwrap();
        let mut lines = text.split("\r\n").map(str::to_owned);
        let count = lines.next().unwrap();
        let lines: Vec<String> = lines.filter(|line| !line.is_empty()).map(|line| line[1..].to_owned()).collect();
        assert_eq!(count, format!("*{}", lines.len()));
        lines
    }

    #[track_caller]
    fn check(session: &mut Session, request: &str, expected: &[&str]) {
        assert_eq!(say(session, request), Reaction::Reply, "{request}");
        assert_eq!(lines(session), expected, "{request}");
    }

    fn session() -> Session {
        let mut session = Session::new(b"a\nb\nc\nd\n\n");
        assert!(session.stops_at(1));
        assert_eq!(lines(&mut session), ["* Stopped at 1, stop reason = step over", "-> 1   a"]);
        session
    }

    #[test]
    fn breakpoints_are_set_listed_and_removed() {
        let s = &mut session();
        check(s, "b", &["No breakpoints set. Use 'b <line>' to add one."]);
        check(s, "b 3", &["   2   b", "  #3   c", "   4   d"]);
        check(s, "BREAK 1 5 x", &["->#1   a", "   2   b", "Wrong line number.", "Invalid argument:'x'"]);
        check(s, "b", &["2 breakpoints set:", "  #3   c", "->#1   a"]);
        check(s, "b -1 -1", &["Breakpoint removed.", "No breakpoint in the specified line."]);
        assert_eq!(say(s, "c"), Reaction::GoOn);
        assert!(!s.stops_at(2) && s.stops_at(3));
        assert_eq!(lines(s), ["* Stopped at 3, stop reason = break point", "->#3   c"]);
        check(s, "b 0", &["All breakpoints removed."]);
        assert_eq!(say(s, "c"), Reaction::GoOn);
        assert!(!s.stops_at(3));
        s.breakpoint_called();
        assert!(s.stops_at(4));
        assert_eq!(lines(s)[0], "* Stopped at 4, stop reason = redis.breakpoint() called");
        s.time_is_up();
        assert!(s.stops_at(9));
        assert_eq!(
            lines(s),
            ["* Stopped at 9, stop reason = timeout reached, infinite loop?", "-> 9   <out of range source code line>"]
        );
        say(s, "s");
        s.client_gone();
        assert!(!s.stops_at(1));
    }

    #[test]
    fn a_part_of_the_script_is_listed() {
        let s = &mut session();
        check(s, "w", &["-> 1   a", "   2   b", "   3   c", "   4   d"]);
        check(s, "l 3 0", &["   3   c"]);
        check(s, "list 0 1", &["-> 1   a", "   2   b"]);
        check(s, "l 4x 1", &["   3   c", "   4   d"]);
        check(s, "l 99999999999999999999", &[]);
        check(s, "l 1 -1", &[]);
        check(s, "quit", &["<error> Unknown Redis Lua debugger command or wrong number of arguments."]);
        assert!(Session::new(b"").stops_at(1) && Session::new(b"\n").source.is_empty());
    }

    #[test]
    fn calls_are_shown_while_the_client_steps() {
        let s = &mut session();
        assert!(!s.shows_calls());
        say(s, "s");
        assert!(s.shows_calls());
        let words = Kept::of_words((0..13).map(|_| &b"x"[..]).collect::<Vec<_>>().into_iter());
        s.called(&words.args());
        s.replied(b"*3\r\n:1\r\n$-1\r\n*2\r\n+OK\r\n$3\r\na\r\n\r\n");
        s.replied(b"%1\r\n$1\r\na\r\n~2\r\n,1.5\r\n#t\r\n");
        s.replied(b"-WRONGTYPE no\r\n");
        s.refused(b"-ERR may not\r\n");
        s.refused(b"-OOM full\r\n");
        s.error_made("-", b"FOO bar");
        s.message(b"1, 2");
        let expected = [
            "<redis> x x x x x x x x x x ... (2 more)",
            "<reply> [1,NULL,[\"+OK\",\"a\\r\\n\"]]",
            "<reply> {\"a\" => ~((double) 1.5,#true)}",
            "<error> -WRONGTYPE no",
            "<reply> \"-WRONGTYPE no\"",
            "<error> may not",
            "<error> -OOM full",
            "<error> -FOO bar",
            "<debug> line 1: 1, 2",
        ];
        assert_eq!(lines(s), expected);
    }

    #[test]
    fn long_values_are_cut_off() {
        let s = &mut session();
        let found = |text: String| vec![Found::Value { name: b"v".to_vec(), text: text.into_bytes() }];
        assert_eq!(say(s, "p v"), Reaction::Ask(Question::Variable, vec![b"v".to_vec()]));
        s.answered(found("x".repeat(300)));
        let shown = lines(s);
        assert_eq!((shown[0].len(), shown.len()), (256 + 4, 2));
        check(s, "m 10", &["<value> replies are truncated at 60 bytes."]);
        say(s, "p");
        s.answered(found("y".repeat(300)));
        assert_eq!(lines(s), [format!("<value> v = {} ...", "y".repeat(60 - 12))]);
        check(s, "maxlen 0", &["<value> replies are unlimited."]);
        say(s, "e x  y");
        s.answered(found("z".repeat(300)));
        assert_eq!(lines(s), [format!("<retval> {}", "z".repeat(300))]);
        for _ in 0..20 {
            s.message(&vec![b'x'; 1 << 20]);
        }
        let shown = lines(s);
        assert!(shown.len() < 10 && shown.last().unwrap().starts_with("<hint>"));
        s.message(b"again");
        assert_eq!(lines(s), ["<debug> line 1: again"]);
    }

    #[test]
    fn hostile_replies_are_shown_without_harm() {
        for reply in ["", "*", "*5\r\n", "$9\r\nab", "%1\r\n", "$x\r\n", "\r\n", "*99999999999\r\n:1\r\n"] {
            let mut text = Vec::new();
            show_reply(reply.as_bytes(), &mut text);
            assert!(text.len() <= REPLY_MAX + 8, "{reply:?}");
        }
    }
}
