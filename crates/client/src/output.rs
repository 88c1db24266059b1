//! The standard output and error of the tools, which a closed terminal or `| head` can take away at any time.
//!
//! The macros here replace those of the standard library, which panic then: that would stop a restore or a move of
//! slots halfway. So work that has an end continues without its output, and a loop without an end calls [`check`].

use std::fmt::Arguments;
use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::OnceLock;

/// The first failure of the standard output.
static FAILURE: OnceLock<io::Error> = OnceLock::new();

/// Writes to the standard output at once.
pub fn write(bytes: &[u8]) {
    let mut stdout = io::stdout().lock();
    if let Err(error) = stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        FAILURE.get_or_init(|| error);
    }
}

/// Writes to the standard error. A failure has no reader.
pub fn write_error(text: Arguments) {
    let _ = io::stderr().write_fmt(text);
}

/// A write to the standard output has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutputLost;

impl From<OutputLost> for String {
    /// The message is empty, because [`finish`] reports the cause.
    fn from(_: OutputLost) -> Self {
        Self::new()
    }
}

/// Ends a loop whose output is lost.
pub fn check() -> Result<(), OutputLost> {
    if FAILURE.get().is_some() { Err(OutputLost) } else { Ok(()) }
}

/// The exit status of a tool that has returned `status`. A reader may leave early, but any other loss of output, as on
/// a full disk, is a failure.
pub fn finish(status: ExitCode) -> ExitCode {
    let Some(error) = FAILURE.get().filter(|error| error.kind() != io::ErrorKind::BrokenPipe) else { return status };

    write_error(format_args!("rekindle: cannot write to the standard output: {error}\n"));
    if status == ExitCode::SUCCESS { ExitCode::FAILURE } else { status }
}

/// [`std::print`] without its panic.
#[macro_export]
macro_rules! print {
    ($($text:tt)*) => { $crate::output::write(format!($($text)*).as_bytes()) };
}

/// [`std::println`] without its panic.
#[macro_export]
macro_rules! println {
    () => { $crate::output::write(b"\n") };
    ($($text:tt)*) => { $crate::output::write(format!("{}\n", format_args!($($text)*)).as_bytes()) };
}

/// [`std::eprint`] without its panic.
#[macro_export]
macro_rules! eprint {
    ($($text:tt)*) => { $crate::output::write_error(format_args!($($text)*)) };
}

/// [`std::eprintln`] without its panic.
#[macro_export]
macro_rules! eprintln {
    () => { $crate::output::write_error(format_args!("\n")) };
    ($($text:tt)*) => { $crate::output::write_error(format_args!("{}\n", format_args!($($text)*))) };
}
