//! The interactive session: prompt, history, completion and hints on a terminal, plain lines from a pipe.

use super::debugger::{self, Debugger};
use super::format::Style;
use super::hints::Docs;
use super::history::{History, is_secret};
use super::messages::{self, Keys};
use super::preferences::Preferences;
use super::session::{Ended, Session};
use crate::links::Name;
use rustyline::completion::Completer;
use rustyline::error::ReadlineError;
use rustyline::highlight::{CmdKind, Highlighter};
use rustyline::hint::Hinter;
use rustyline::history::MemHistory;
use rustyline::validate::Validator;
use rustyline::{ColorMode, Config, Context, Editor, Helper};
use std::collections::VecDeque;
use std::io::{self, IsTerminal};
use std::rc::Rc;
use std::time::{Duration, Instant};

/// Commands that take longer are shown with their time.
const SLOW: Duration = Duration::from_millis(500);

const HELP: &str = "\
Help about commands:
      \"help COMMAND\" shows the arguments of COMMAND
      \"help @GROUP\" lists the commands of GROUP
      TAB completes a command's name
      \"quit\" leaves

Preferences:
      \":set hints\" shows the arguments of a command while it is typed
      \":set nohints\" does not
They can stand in ~/.redisclirc, too.
";

/// Reads standard input line by line, with a buffer that the caller can inspect.
#[derive(Default)]
struct Lines {
    buffer: Vec<u8>,
    ended: bool,
}

impl Lines {
    fn next(&mut self) -> Option<Vec<u8>> {
        loop {
            if let Some(end) = self.buffer.iter().position(|b| *b == b'\n') {
                let mut line: Vec<u8> = self.buffer.drain(..=end).collect();
                line.pop();
                return Some(line);
            }
            if self.ended {
                let rest = std::mem::take(&mut self.buffer);
                return (!rest.is_empty()).then_some(rest);
            }
            let mut more = [0; 4096];
            match rustix::io::read(io::stdin(), &mut more) {
                Ok(0) => self.ended = true,
                Ok(n) => self.buffer.extend_from_slice(&more[..n]),
                Err(rustix::io::Errno::INTR) => {}
                Err(_) => self.ended = true,
            }
        }
    }

    fn is_ready(&self) -> bool {
        self.buffer.contains(&b'\n')
    }
}

/// Completion and hints.
struct Hints {
    docs: Rc<Docs>,
    preferences: Rc<Preferences>,
}

impl Helper for Hints {}
impl Validator for Hints {}

impl Highlighter for Hints {
    fn highlight_hint<'h>(&self, hint: &'h str) -> std::borrow::Cow<'h, str> {
        format!("\x1b[90m{hint}\x1b[0m").into()
    }
}

/// Shows an asterisk for each character of a password.
struct Masked;

impl Helper for Masked {}
impl Validator for Masked {}
impl Hinter for Masked {
    type Hint = String;
}
impl Completer for Masked {
    type Candidate = String;
}
impl Highlighter for Masked {
    fn highlight<'l>(&self, line: &'l str, _: usize) -> std::borrow::Cow<'l, str> {
        "*".repeat(line.chars().count()).into()
    }

    fn highlight_char(&self, _: &str, _: usize, _: CmdKind) -> bool {
        true
    }
}

/// Asks for the password of the client certificate's key, if the key needs one and none was given.
///
/// # Errors
/// As [`ask_password`].
pub fn unlock(settings: &mut tls::ClientSettings) -> rustyline::Result<()> {
    if settings.lacks_password() {
        settings.identity.password = ask_password("Enter PEM pass phrase: ")?;
    }
    Ok(())
}

/// Asks for a password, which is not shown.
///
/// # Errors
/// If no password can be read, or the user cancels.
pub fn ask_password(prompt: &str) -> rustyline::Result<String> {
    let config = Config::builder().color_mode(ColorMode::Forced).auto_add_history(false).build();
    let mut editor = Editor::<Masked, MemHistory>::with_history(config, MemHistory::new())?;
    editor.set_helper(Some(Masked));
    editor.readline(prompt)
}

impl Completer for Hints {
    type Candidate = String;

    fn complete(&self, line: &str, pos: usize, _: &Context<'_>) -> rustyline::Result<(usize, Vec<String>)> {
        Ok((0, self.docs.completions(&line[..pos])))
    }
}

impl Hinter for Hints {
    type Hint = String;

    fn hint(&self, line: &str, pos: usize, _: &Context<'_>) -> Option<String> {
        if !self.preferences.hints.get() || pos < line.len() || line.trim().is_empty() {
            return None;
        }
        let hint = self.docs.hint(line);
        let gap = if line.ends_with(' ') { "" } else { " " };
        (!hint.is_empty()).then(|| format!("{gap}{hint}"))
    }
}

/// Where lines come from.
enum Input {
    Terminal(Box<Editor<Hints, MemHistory>>),
    Pipe(Lines),
}

/// The state of the input, for use while messages are printed.
fn keys(input: &Input) -> Keys {
    match input {
        Input::Terminal(_) => Keys::Terminal,
        Input::Pipe(lines) => Keys::Pipe { has_line: lines.is_ready() },
    }
}

fn prompt(session: &Session) -> String {
    if matches!(session.debugger, Debugger::Listens(_)) {
        return "lua debugger> ".into();
    }
    if session.connection.is_none() {
        return "not connected> ".into();
    }
    let mut prompt = session.options.target.shown();
    if let Some(group) = &session.group_name
        && session.options.started_as == Name::Own
    {
        prompt = format!("{group} {prompt}");
    }
    if session.db != 0 {
        prompt += &format!("[{}]", session.db);
    }
    if session.in_multi {
        prompt += "(TX)";
    }
    if session.subscribed > 0 {
        prompt += "(subscribed mode)";
    }
    prompt + "> "
}

/// Why a session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leave {
    /// The user quits.
    Quit,
    /// The script is to be debugged again.
    Restart,
}

/// Runs an interactive session to its end.
pub fn run(session: &mut Session) {
    if let Err(error) = session.connect() {
        eprintln!("{error}");
    }
    Console::new(session).run(session);
}

/// The prompt, with its history, hints and completion.
pub struct Console {
    input: Input,
    docs: Rc<Docs>,
    preferences: Rc<Preferences>,
    history: History,
    /// Lines that were pasted together with the last one and have not run yet.
    pasted: VecDeque<String>,
}

impl Console {
    /// Asks the server, if there is a connection, which commands it has.
    pub fn new(session: &mut Session) -> Self {
        let mut docs = Docs::own();
        // Only a terminal shows hints, so only then is the server asked for them.
        if io::stdin().is_terminal()
            && session.connection.is_some()
            && let Ok(reply) = session.call(&[b"COMMAND", b"DOCS"])
        {
            docs.learn(&reply);
        }
        let docs = Rc::new(docs);
        let preferences = Rc::new(Preferences::default());
        let mut history = History::from_environment();
        let editor = || Editor::with_history(Config::default(), MemHistory::new());
        let input = match io::stdin().is_terminal().then(editor) {
            Some(Ok(mut editor)) => {
                preferences.load();
                editor.set_helper(Some(Hints { docs: docs.clone(), preferences: preferences.clone() }));
                for entry in history.load() {
                    let _ = editor.add_history_entry(entry);
                }
                Input::Terminal(Box::new(editor))
            }
            _ => Input::Pipe(Lines::default()),
        };
        Self { input, docs, preferences, history, pasted: VecDeque::new() }
    }

    /// The next line, or `None` at the end of the input.
    fn read(&mut self, session: &mut Session) -> Option<Vec<u8>> {
        loop {
            let editor = match &mut self.input {
                Input::Terminal(editor) => editor,
                Input::Pipe(lines) => return lines.next(),
            };
            if let Some(line) = self.pasted.pop_front() {
                println!("{}{line}", prompt(session));
                return Some(line.into_bytes());
            }
            match editor.readline(&prompt(session)) {
                // Each line is a command, even if many were pasted at once.
                Ok(text) => {
                    let mut lines = text.split('\n');
                    let first = lines.next().unwrap_or_default().as_bytes().to_vec();
                    self.pasted.extend(lines.map(str::to_owned));
                    return Some(first);
                }
                // A subscribed session first leaves its subscriptions, by reconnecting.
                Err(ReadlineError::Interrupted | ReadlineError::Eof) if session.subscribed > 0 => {
                    if let Err(error) = session.connect() {
                        eprintln!("{error}");
                    }
                }
                Err(ReadlineError::Interrupted | ReadlineError::Eof) => return None,
                Err(ReadlineError::Io(error)) if error.kind() == io::ErrorKind::InvalidData => {
                    eprintln!("The line is not UTF-8: write such bytes as \"\\xe9\"");
                }
                Err(error) => {
                    eprintln!("Error: {error}");
                    return None;
                }
            }
        }
    }

    /// Runs commands until the user leaves.
    pub fn run(&mut self, session: &mut Session) -> Leave {
        loop {
            if session.subscribed > 0
                && let Err(error) = messages::follow(session, keys(&self.input))
            {
                eprintln!("{error}");
            }
            // A program's commands all run, as in `redis-cli`, even if nobody reads their replies.
            if keys(&self.input) == Keys::Terminal && client::output::check().is_err() {
                return Leave::Quit;
            }
            let Some(line) = self.read(session) else { return Leave::Quit };
            let words = session.debugger.words(&line).map_or_else(|| resp::split_args(&line), Ok);
            let Ok(mut words) = words else {
                // The user can recall the line and fix it, but it stays out of the file because it may contain a
                // password.
                if let Input::Terminal(editor) = &mut self.input {
                    let _ = editor.add_history_entry(String::from_utf8_lossy(&line).as_ref());
                }
                println!("Invalid argument(s)");
                continue;
            };
            if words.is_empty() {
                continue;
            }
            if let Input::Terminal(editor) = &mut self.input
                && !is_secret(&words)
            {
                let entry = String::from_utf8_lossy(&line);
                let _ = editor.add_history_entry(entry.as_ref());
                self.history.append(&entry);
            }
            if words[0].starts_with(b":") {
                if let Err(error) = self.preferences.run(&words) {
                    println!("{error}");
                }
                continue;
            }
            let mut times = 1;
            if let Some(n) = base::num::parse_i64(&words[0]).filter(|_| words.len() > 1) {
                if n <= 0 {
                    println!("Invalid redis-cli repeat command option value.");
                    continue;
                }
                times = n;
                words.remove(0);
            }
            match words[0].to_ascii_lowercase().as_slice() {
                b"quit" | b"exit" => return Leave::Quit,
                b"restart" if session.options.debug.is_some() => return Leave::Restart,
                b"restart" => println!("Use 'restart' only in Lua debugging mode."),
                b"clear" => print!("\x1b[H\x1b[2J"),
                b"help" | b"?" if !matches!(session.debugger, Debugger::Listens(_)) => help(&self.docs, &words[1..]),
                b"connect" if words.len() == 3 => {
                    session.options.has_address = true;
                    session.options.target.host = String::from_utf8_lossy(&words[1]).into_owned();
                    match base::num::parse_i64(&words[2]).and_then(|p| u16::try_from(p).ok()) {
                        Some(port) => session.options.target.port = port,
                        None => println!("Invalid server port."),
                    }
                    if let Err(error) = session.connect() {
                        eprintln!("{error}");
                    }
                }
                _ => execute(session, &words, times),
            }
        }
    }
}

/// Runs a command `times` times. If the connection was lost, reconnects and retries once.
fn execute(session: &mut Session, words: &[Vec<u8>], times: i64) {
    let started = Instant::now();
    for i in 0..times {
        if i > 0 && !session.options.interval.is_zero() {
            std::thread::sleep(session.options.interval);
        }
        if session.debugger.takes(&words[0]) {
            if let Err(error) = debugger::say(session, words) {
                return eprintln!("{error}");
            }
            continue;
        }
        let had_connection = session.connection.is_some();
        let mut result = session.run(words);
        if result.is_err() && had_connection && session.connection.is_none() {
            result = session.run(words);
        }
        match result {
            Ok(Ended::Reply(_)) => {}
            Ok(Ended::Streaming) if session.subscribed > 0 => {}
            Ok(Ended::Streaming) => while client::output::check().is_ok() && session.print_next(false).is_ok() {},
            Err(error) => {
                eprintln!("{error}");
                return;
            }
        }
    }
    if started.elapsed() > SLOW && session.options.style == Style::People {
        println!("({:.2}s)", started.elapsed().as_secs_f64());
    }
}

/// `help`, `help COMMAND`, `help @GROUP`.
pub fn help(docs: &Docs, words: &[Vec<u8>]) {
    let wanted = words.iter().map(|w| String::from_utf8_lossy(w)).collect::<Vec<_>>().join(" ");
    if wanted.is_empty() {
        print!("{HELP}");
        return;
    }
    println!("{}", docs.help(&wanted));
}
