//! Debugging a script: `--ldb`, and `SCRIPT DEBUG` in an interactive session.
//!
//! The server answers a debugged EVAL, and every command until the script ends, with human-readable lines. The script's
//! own reply follows the last of these lines, and then the server closes the connection.

use super::format::Style;
use super::options::Options;
use super::repl::{Console, Leave};
use super::session::Session;
use resp::Value;

const INTRODUCTION: &str = "\
Lua debugging session started, please use:
quit    -- End the session.
restart -- Restart the script in debug mode again.
help    -- Show Lua script debugging commands.
";

/// What a script is debugged on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum On {
    /// A copy of the data: `SCRIPT DEBUG YES`.
    Copy,
    /// The data itself: `SCRIPT DEBUG SYNC`.
    Data,
}

impl On {
    /// The argument of `SCRIPT DEBUG`.
    fn word(self) -> &'static [u8] {
        match self {
            Self::Copy => b"YES",
            Self::Data => b"SYNC",
        }
    }

    /// Parses the argument of `SCRIPT DEBUG`. Returns `None` if it ends debugging.
    fn of_word(word: &[u8]) -> Option<Self> {
        [Self::Copy, Self::Data].into_iter().find(|on| on.word().eq_ignore_ascii_case(word))
    }
}

/// The state of the server's debugger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Debugger {
    /// Debugging is off.
    #[default]
    Off,
    /// Debugging starts with the next EVAL.
    Next(On),
    /// A script is being debugged, and all commands go to the debugger.
    Listens(On),
}

impl Debugger {
    /// After a successful `SCRIPT DEBUG` with this word.
    pub fn after(word: &[u8]) -> Self {
        On::of_word(word).map_or(Self::Off, Self::Next)
    }

    /// Whether a command is for the debugger, or begins a session with it.
    pub fn takes(self, command: &[u8]) -> bool {
        match self {
            Self::Off => false,
            Self::Next(_) => command.eq_ignore_ascii_case(b"EVAL"),
            Self::Listens(_) => true,
        }
    }

    /// The arguments of a line that must not be split into words: code is passed on as it was typed.
    pub fn words(self, line: &[u8]) -> Option<Vec<Vec<u8>>> {
        let end = ["e ", "eval "].into_iter().find(|word| line.starts_with(word.as_bytes()))?.len();
        matches!(self, Self::Listens(_)).then(|| vec![line[..end - 1].to_vec(), line[end..].to_vec()])
    }
}

/// Sends a command to the debugger and prints its answer. If the script ends, prints the script's reply too.
///
/// # Errors
/// A message if the connection fails.
pub fn say(session: &mut Session, words: &[Vec<u8>]) -> Result<(), String> {
    let (Debugger::Next(on) | Debugger::Listens(on)) = session.debugger else { return Ok(()) };
    if has_ended(session, words)? {
        session.print_next(false)?;
        let end = match on {
            On::Copy => " -- dataset changes rolled back",
            On::Data => "",
        };
        println!("\n(Lua debugging session ended{end})\n");
    }
    Ok(())
}

/// Sends a command to the debugger and prints its lines. Returns whether the debugging session has ended.
fn has_ended(session: &mut Session, words: &[Vec<u8>]) -> Result<bool, String> {
    let before = std::mem::take(&mut session.debugger);
    let reply = session.call(&words.iter().map(Vec::as_slice).collect::<Vec<_>>())?;
    let Value::Array(lines) = &reply else {
        // The request was not for the debugger after all.
        session.debugger = before;
        session.print(&reply, false);
        return Ok(false);
    };
    let lines: Vec<&[u8]> = lines.iter().map(|line| line.as_bytes().unwrap_or_default()).collect();
    let has_ended = lines.last().is_some_and(|line| *line == b"<endsession>");
    if has_ended {
        // Debugging is interactive, so the output is formatted for people even in a pipe.
        session.options.style = Style::People;
    } else if let Debugger::Next(on) | Debugger::Listens(on) = before {
        session.debugger = Debugger::Listens(on);
    }
    let is_coloured = std::env::var("TERM").is_ok_and(|term| term.contains("xterm"));
    let mut out = Vec::new();
    for (i, line) in lines.into_iter().enumerate() {
        if i > 0 {
            out.push(b'\n');
        }
        match line {
            b"<endsession>" => {}
            line if is_coloured => {
                let (before, after) = (format!("\x1b[{};49m", colour(line)), b"\x1b[0m");
                out.extend_from_slice(&[before.as_bytes(), line, after].concat());
            }
            line => out.extend_from_slice(line),
        }
    }
    out.push(b'\n');
    client::output::write(&out);
    Ok(has_ended)
}

/// How a line is coloured: bold or not, and the colour's number.
fn colour(line: &[u8]) -> &'static str {
    match line {
        [_, b'>', _, b'0'..=b'9', _, ..] => return "0;33",
        [_, _, b'#', b'0'..=b'9', _, ..] => return "1;37",
        _ => {}
    }
    let tags = [
        ("<redis>", "0;32"),
        ("<reply>", "0;36"),
        ("<error>", "0;31"),
        ("<value>", "0;35"),
        ("<retval>", "0;35"),
        ("<debug>", "1;37"),
        ("<hint>", "1;37"),
    ];
    tags.into_iter().find(|(tag, _)| line.starts_with(tag.as_bytes())).map_or("0;37", |(_, colour)| colour)
}

/// `--ldb`: debugs a script, and starts over on each `restart`. An interactive session follows each run.
///
/// # Errors
/// A message if the script cannot be read or debugged.
pub fn run(options: Options, on: On) -> Result<bool, String> {
    let mut session = Session::new(options);
    session.connect()?;
    let mut console = Console::new(&mut session);
    loop {
        println!("{INTRODUCTION}");
        let words = super::command(&session.options)?;
        if let Value::Error(text) = session.call(&[b"SCRIPT", b"DEBUG", on.word()])? {
            return Err(String::from_utf8_lossy(&text).into_owned());
        }
        session.debugger = Debugger::Next(on);
        if has_ended(&mut session, &words)? {
            println!("Eval debugging session can't start:");
            session.print_next(false)?;
            return Ok(true);
        }
        match console.run(&mut session) {
            Leave::Quit => return Ok(true),
            Leave::Restart => session.connect()?,
        }
        println!();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_is_passed_on_as_it_was_typed() {
        let words = |debugger: Debugger, line: &str| {
            let words = debugger.words(line.as_bytes());
            words.map(|words| words.into_iter().map(|word| String::from_utf8(word).unwrap()).collect::<Vec<_>>())
        };
        let listens = Debugger::Listens(On::Copy);
        assert_eq!(words(listens, "e 'a'  .. \"b"), Some(vec!["e".into(), "'a'  .. \"b".into()]));
        assert_eq!(words(listens, "eval x"), Some(vec!["eval".into(), "x".into()]));
        assert_eq!(words(listens, "echo x"), None);
        assert_eq!(words(Debugger::Next(On::Copy), "eval x"), None);
    }

    #[test]
    fn lines_have_the_colours_of_their_kind() {
        for (line, expected) in [
            ("-> 1   return 1", "0;33"),
            ("->#12  return 1", "0;33"),
            ("  #3   x", "1;37"),
            ("   3   x", "0;37"),
            ("<error> no", "0;31"),
            ("", "0;37"),
        ] {
            assert_eq!(colour(line.as_bytes()), expected, "{line}");
        }
    }

    #[test]
    fn the_debugger_listens_from_the_next_script_on() {
        let next = Debugger::after(b"sync");
        assert_eq!(next, Debugger::Next(On::Data));
        assert!(next.takes(b"eval") && !next.takes(b"get"));
        assert_eq!(Debugger::after(b"no"), Debugger::Off);
    }
}
