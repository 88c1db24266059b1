//! The server's log, line for line in the form that operators and tools know from Redis:
//! `PID:ROLE DD Mon YYYY HH:MM:SS.mmm LEVEL text`.
//!
//! Lines go to standard output or to a file. The file is reopened for each line, so that it can be rotated while the
//! server runs. Line breaks and other control characters are escaped, so no client can forge a line. User data goes
//! into a line only as [`base::private::Private`].

use super::file_thread::FileThread;
use options::values::LogLevel;
use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU8, AtomicU64, Ordering};
use std::sync::{Mutex, OnceLock};
use std::time::Duration;

static MINIMUM: AtomicU8 = AtomicU8::new(2);
static ROLE: AtomicU8 = AtomicU8::new(b'M');
static IS_VALKEY: AtomicBool = AtomicBool::new(false);
/// The time zone's offset at the last line, seconds. Looking it up may allocate.
static OFFSET_S: AtomicI32 = AtomicI32::new(0);
static FILE: Mutex<Option<String>> = Mutex::new(None);
static SYSLOG: OnceLock<crate::os::process::Syslog> = OnceLock::new();

static USES_THREAD: AtomicBool = AtomicBool::new(false);
/// Writes the lines of a member of a commit quorum. While the log hangs, it keeps 10,000 lines.
static THREAD: FileThread = FileThread::new("rk-log", Duration::from_millis(500), 10_000);
/// The number of lines that were dropped, and that the log has not mentioned yet.
static DROPPED: AtomicU64 = AtomicU64::new(0);
/// How long the end of the process waits for a log that hangs.
const LAST_WAIT: Duration = Duration::from_secs(2);

/// Phrases of Redis's log, and what Valkey writes instead.
const VALKEY_WORDS: [(&str, &str); 6] = [
    ("MASTER <->", "PRIMARY <->"),
    ("MASTER MODE", "PRIMARY MODE"),
    ("to MASTER", "to PRIMARY"),
    ("from MASTER", "from PRIMARY"),
    ("the MASTER", "the PRIMARY"),
    ("This master", "This primary"),
];

/// The severity of a line.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Level {
    /// For developers.
    Debug,
    /// Details for troubleshooting.
    Verbose,
    /// What an operator wants to know.
    Notice,
    /// What an operator must know.
    Warning,
}

impl From<repl::Level> for Level {
    fn from(level: repl::Level) -> Self {
        match level {
            repl::Level::Notice => Self::Notice,
            repl::Level::Warning => Self::Warning,
        }
    }
}

impl Level {
    /// The level for a script's number: 0 is `Debug`, and 3 or more is `Warning`.
    pub fn from_number(number: u8) -> Self {
        match number {
            0 => Self::Debug,
            1 => Self::Verbose,
            2 => Self::Notice,
            3.. => Self::Warning,
        }
    }
}

/// Sets the lowest level that is logged.
pub fn set_level(level: LogLevel) {
    let minimum = match level {
        LogLevel::Debug => 0,
        LogLevel::Verbose => 1,
        LogLevel::Notice => 2,
        LogLevel::Warning => 3,
        LogLevel::Nothing => 4,
    };
    MINIMUM.store(minimum, Ordering::Relaxed);
}

/// Sets the file; an empty name means standard output.
pub fn set_file(path: &str) {
    let mut file = FILE.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    *file = (!path.is_empty()).then(|| path.to_owned());
}

/// From now on lines go to syslog too.
pub fn set_syslog(syslog: crate::os::process::Syslog) {
    // Syslog is opened only once, at startup.
    let _ = SYSLOG.set(syslog);
}

/// Sets the letter for the process's role: `M` primary, `S` replica, `X` sentinel.
pub fn set_role(role: u8) {
    ROLE.store(role, Ordering::Relaxed);
}

/// Whether lines of this level are written.
pub fn enabled(level: Level) -> bool {
    level as u8 >= MINIMUM.load(Ordering::Relaxed)
}

/// Records the name that the server was started under. Operators who run it as Valkey search the log for Valkey's
/// phrases.
pub fn set_program(path: &str) {
    IS_VALKEY.store(path.rsplit('/').next().is_some_and(|name| name.starts_with("valkey-")), Ordering::Relaxed);
}

/// Whether the server was started under a name such as `valkey-server`.
pub fn is_named_valkey() -> bool {
    IS_VALKEY.load(Ordering::Relaxed)
}

/// Writes a line.
pub fn write(level: Level, text: &str) {
    if !enabled(level) {
        return;
    }
    let reworded =
        is_named_valkey().then(|| VALKEY_WORDS.iter().fold(text.to_owned(), |text, (old, new)| text.replace(old, new)));
    let mut text = base::text::as_line(reworded.as_deref().unwrap_or(text));
    if base::private::is_hidden() && text.contains(base::private::REDACTED) {
        text += " (redacted by hide-user-data-from-log)";
    }
    let text = &*text;
    let mark = [".", "-", "*", "#"][level as usize];
    let now = jiff::ZonedDateTime::now();
    OFFSET_S.store(now.offset().seconds(), Ordering::Relaxed);
    raw(&format!("{} {mark} {text}\n", Prefix(now.datetime())));
    if let Some(syslog) = SYSLOG.get() {
        syslog.send([7, 6, 5, 4][level as usize], text);
    }
}

/// The start of each line: the process ID, the role and the time.
struct Prefix(jiff::civil::DateTime);

impl std::fmt::Display for Prefix {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let role = ROLE.load(Ordering::Relaxed) as char;
        write!(f, "{}:{role} {}", std::process::id(), self.0.strftime("%d %b %Y %H:%M:%S%.3f"))
    }
}

/// Writes a short warning when the system is out of memory. Only syslog allocates, so it comes last.
pub fn warn_without_memory(text: std::fmt::Arguments) {
    let offset = jiff::tz::Offset::from_seconds(OFFSET_S.load(Ordering::Relaxed)).unwrap_or(jiff::tz::Offset::UTC);
    let mut line = std::io::Cursor::new([0; 512]);
    let _ = writeln!(line, "{} # {text}", Prefix(offset.to_datetime(jiff::Timestamp::now())));
    let line = str::from_utf8(&line.get_ref()[..line.position() as usize]).unwrap_or_default();
    // This thread may already hold the lock, so it waits only briefly.
    for _ in 0..100 {
        if let Ok(file) = FILE.try_lock() {
            append(file.as_deref(), line);
            break;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
    if let (Some(syslog), Some((_, text))) = (SYSLOG.get(), line.trim_end().split_once("# ")) {
        syslog.send(4, text);
    }
}

/// Writes text as it is (the banner at the start).
pub fn raw(text: &str) {
    if !USES_THREAD.load(Ordering::Relaxed) {
        return write_now(text);
    }

    let dropped = DROPPED.swap(0, Ordering::Relaxed);
    let text = if dropped == 0 {
        text.to_owned()
    } else {
        format!(
            "{} # The log has hung, and {dropped} lines are lost\n{text}",
            Prefix(jiff::ZonedDateTime::now().datetime())
        )
    };
    if !THREAD.run(move || write_now(&text)) {
        DROPPED.fetch_add(dropped + 1, Ordering::Relaxed);
    }
}

/// Chooses whether a thread writes the lines, so that a log on a hung disk does not stop the server.
pub fn use_thread(is_on: bool) {
    USES_THREAD.store(is_on, Ordering::Relaxed);
}

/// Waits briefly for the lines that are not written yet. Call it before the process ends.
pub fn flush() {
    THREAD.flush(LAST_WAIT);
}

fn write_now(text: &str) {
    append(FILE.lock().unwrap_or_else(std::sync::PoisonError::into_inner).as_deref(), text);
}

fn append(file: Option<&str>, text: &str) {
    // A log that cannot be written must not stop the server.
    let _ = match file {
        None => std::io::stdout().write_all(text.as_bytes()),
        Some(path) => datafiles::disk::append_unsynced(path, text),
    };
}

/// `log!(Level::Notice, "text {}", value)`.
macro_rules! log {
    ($level:ident, $($arg:tt)*) => {
        if $crate::os::log::enabled($crate::os::log::Level::$level) {
            $crate::os::log::write($crate::os::log::Level::$level, &format!($($arg)*));
        }
    };
}
pub(crate) use log;
