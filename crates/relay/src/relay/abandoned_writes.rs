//! Clients that leave while their write is in doubt. Their library has most likely timed out, and may send the write
//! again over a new connection, where no receipt can recognize it.

use crate::api::Settings;
use crate::session::Session;
use crate::wire::state::State;
use alloc::format;
use alloc::string::String;
use base::text::as_word;

/// A client that leaves a working link sooner than this never meant to wait. GLIDE's timeout, the shortest, is 250 ms.
const WAITED_MS_MIN: i64 = 200;
/// The least time between two warnings.
const WARN_MS: i64 = 10_000;
/// A longer name is cut in the log.
const NAME_BYTES_MAX: usize = 64;

/// Counts such clients, and words the warnings.
#[derive(Debug, Default)]
pub struct AbandonedWrites {
    count: u64,
    /// When the last warning was given, and the count at that time.
    warned: Option<(i64, u64)>,
}

impl AbandonedWrites {
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The client of this session sends nothing more. Returns the warning, if one is due.
    pub fn note_leaving(&mut self, now_ms: i64, session: &mut Session, settings: &Settings) -> Option<String> {
        let waited_ms = session.client().unanswered_ms(now_ms);
        let has_given_up = waited_ms >= WAITED_MS_MIN || session.resume().doubt().is_some();
        if session.client().has_ended || !has_given_up || !session.has_open_write(settings) {
            return None;
        }

        self.count += 1;
        if self.warned.is_some_and(|(at_ms, _)| now_ms - at_ms < WARN_MS) {
            return None;
        }

        let counted = self.warned.replace((now_ms, self.count)).map_or(0, |(_, count)| count);
        let others = match self.count - counted - 1 {
            0 => String::new(),
            others => format!(", as have {others} more since the last warning"),
        };
        Some(format!(
            "the client {} ({}) has left after waiting {waited_ms} ms for a write that may have run{others}",
            session.client().address,
            library_of(session)
        ))
    }
}

/// What the client has said about itself with `CLIENT SETINFO` and `CLIENT SETNAME`.
fn library_of(session: &Session) -> String {
    let State { lib_name, lib_version, name, .. } = State::decode(&session.resume().token.state).unwrap_or_default();
    let shown =
        |bytes: &[u8]| String::from(as_word(&String::from_utf8_lossy(&bytes[..bytes.len().min(NAME_BYTES_MAX)])));

    let mut text = if lib_name.is_empty() { "no library name".into() } else { format!("library {}", shown(&lib_name)) };
    if !lib_version.is_empty() {
        text += &format!(" {}", shown(&lib_version));
    }
    if !name.is_empty() {
        text += &format!(", name {}", shown(&name));
    }
    text
}
