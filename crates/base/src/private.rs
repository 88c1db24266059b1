//! User data in texts for the operator: key names, values, arguments and the names of clients (`hide-user-data-from-log`).
//!
//! Errors become text on many threads and in many crates, long before they reach the log. So the choice is one switch for the whole
//! process, and whoever puts user data into such a text wraps it in [`Private`]. Only a server turns the switch on: the tools show all.
//! Replies that echo a client's own input do not go through here.

use alloc::borrow::ToOwned;
use alloc::string::String;
use core::fmt;
use core::sync::atomic::{AtomicBool, Ordering};

/// What stands in the place of hidden data.
pub const REDACTED: &str = "*redacted*";

static IS_HIDDEN: AtomicBool = AtomicBool::new(false);

/// Hides or shows user data from now on, in the whole process.
pub fn hide(is_hidden: bool) {
    IS_HIDDEN.store(is_hidden, Ordering::Relaxed);
}

/// Whether user data is hidden.
pub fn is_hidden() -> bool {
    IS_HIDDEN.load(Ordering::Relaxed)
}

/// User data: it is displayed as it is, or as [`REDACTED`].
#[derive(Clone, Copy)]
pub struct Private<T>(pub T);

impl<T: fmt::Display> fmt::Display for Private<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if is_hidden() { f.write_str(REDACTED) } else { self.0.fmt(f) }
    }
}

/// Another server's reply, without the arguments that it echoes for an unknown command: those of `AUTH` are a password, which no
/// setting shows.
pub fn reply_of_peer(reply: &[u8]) -> String {
    let text = String::from_utf8_lossy(reply);
    match text.split_once(", with args beginning with") {
        Some((before, _)) => before.to_owned(),
        None => text.into_owned(),
    }
}
