//! Finds the ends of commands and transactions in a replication stream, without keeping a command in memory.

use crate::mutants::{Mutant, breaks};
use base::num::parse_i64;

/// How many bytes of a command's first two words are kept. That is enough to recognize the commands that matter here.
const WORD_BYTES_MAX: usize = 24;
/// The longest line with a count or a length.
const LINE_BYTES_MAX: usize = 24;

/// The bytes are not a stream of commands.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

/// What the framer has found in one chunk of bytes.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The offset in the chunk of the last boundary: a point that is outside all commands and transactions.
    pub boundary: Option<usize>,
    /// A command before that boundary changes data.
    pub has_write: bool,
    /// The primary asks for an acknowledgement.
    pub wants_ack: bool,
    /// A command before that boundary has a name that a restore does not know.
    pub has_unknown: bool,
}

#[derive(Clone, Copy, Debug, Default)]
enum State {
    /// In the line `*count`.
    #[default]
    Count,
    /// In the line `$length`.
    Length,
    /// In a word, with this many bytes left, including its line break.
    Word(u64),
}

/// The state between two reads.
#[derive(Debug, Default)]
pub(crate) struct Framer {
    /// Recognizes command names. With `None`, every command counts as known.
    is_command: Option<fn(&[u8]) -> bool>,
    state: State,
    line: Vec<u8>,
    words: [Vec<u8>; 2],
    words_done: u64,
    words_in_all: u64,
    in_transaction: bool,
    /// A command since the last boundary changes data.
    has_write: bool,
    /// A command since the last boundary is unknown.
    has_unknown: bool,
    /// The database that the stream has selected, if it has.
    db: Option<u32>,
    /// The database that was selected at the last boundary.
    db_at_boundary: Option<u32>,
}

impl Framer {
    /// A framer that also reports the commands whose names `is_command` does not know.
    pub(crate) fn checking(is_command: fn(&[u8]) -> bool) -> Self {
        Self { is_command: Some(is_command), ..Self::default() }
    }

    /// The database that is selected at the last boundary, if it is known.
    pub(crate) fn db_at_boundary(&self) -> Option<u32> {
        self.db_at_boundary
    }

    /// Forgets what came after the last boundary.
    pub(crate) fn rewind(&mut self) {
        *self = Self {
            is_command: self.is_command,
            db: self.db_at_boundary,
            db_at_boundary: self.db_at_boundary,
            ..Self::default()
        };
    }

    /// Reads the next bytes. After an error the framer is of no further use.
    pub(crate) fn feed(&mut self, bytes: &[u8]) -> Result<Progress, Malformed> {
        let (mut progress, mut at) = (Progress::default(), 0);
        while at < bytes.len() {
            match self.state {
                State::Count | State::Length => {
                    self.line.push(bytes[at]);
                    at += 1;
                    if self.line.ends_with(b"\n") {
                        self.end_line()?;
                    } else if self.line.len() > LINE_BYTES_MAX {
                        return Err(Malformed);
                    }
                }
                State::Word(left) => {
                    let len = left.min((bytes.len() - at) as u64) as usize;
                    if let Some(word) = self.words.get_mut(self.words_done.min(2) as usize) {
                        let text_len = left.saturating_sub(2).min(len as u64) as usize;
                        word.extend_from_slice(&bytes[at..at + text_len.min(WORD_BYTES_MAX - word.len())]);
                    }
                    at += len;
                    self.state = State::Word(left - len as u64);
                    if left == len as u64 {
                        if bytes[at - 1] != b'\n' {
                            return Err(Malformed);
                        }
                        self.end_word(at, &mut progress);
                    }
                }
            }
        }
        Ok(progress)
    }

    fn end_line(&mut self) -> Result<(), Malformed> {
        let (kind, digits) = self.line.strip_suffix(b"\r\n").and_then(<[u8]>::split_first).ok_or(Malformed)?;
        let number = parse_i64(digits).and_then(|number| u64::try_from(number).ok()).ok_or(Malformed)?;
        match (self.state, kind) {
            (State::Count, b'*') if number > 0 => {
                (self.state, self.words_in_all, self.words_done) = (State::Length, number, 0);
                self.words.iter_mut().for_each(Vec::clear);
            }
            (State::Length, b'$') => self.state = State::Word(number + 2),
            (State::Count | State::Length | State::Word(_), _) => return Err(Malformed),
        }
        self.line.clear();
        Ok(())
    }

    fn end_word(&mut self, at: usize, progress: &mut Progress) {
        self.words_done += 1;
        if self.words_done < self.words_in_all {
            self.state = State::Length;
            return;
        }
        self.state = State::Count;
        let [name, argument] = &self.words;
        let is = |wanted: &str| name.eq_ignore_ascii_case(wanted.as_bytes());
        if is("multi") || is("exec") {
            self.in_transaction = is("multi");
        } else if is("select") {
            self.db = parse_i64(argument).and_then(|db| u32::try_from(db).ok());
        } else if is("replconf") {
            progress.wants_ack |= argument.eq_ignore_ascii_case(b"getack");
        } else if is("ping") {
            // The users and options that a group shares travel in a PING.
            self.has_write |= argument.starts_with(shared::MAGIC);
        } else {
            // Sentinels publish every two seconds, which must not cost an object each time.
            self.has_write |= !is("publish") && !is("spublish");
            self.has_unknown |= self.is_command.is_some_and(|is_command| !is_command(name));
        }
        if !self.in_transaction || breaks(Mutant::MarkInTransaction) {
            progress.boundary = Some(at);
            progress.has_write |= std::mem::take(&mut self.has_write);
            progress.has_unknown |= std::mem::take(&mut self.has_unknown);
            self.db_at_boundary = self.db;
        }
    }
}

/// Whether the bytes are whole commands and transactions.
pub(crate) fn is_whole(bytes: &[u8]) -> bool {
    Framer::default().feed(bytes).is_ok_and(|progress| progress.boundary.unwrap_or(0) == bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stream(commands: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        for command in commands {
            let words: Vec<&[u8]> = command.split('|').map(str::as_bytes).collect();
            resp::encode_command(&mut out, words.into_iter());
        }
        out
    }

    #[test]
    fn boundaries_are_outside_transactions_however_the_bytes_arrive() {
        let units = [stream(&["SELECT|3"]), stream(&["multi", "SET|exec|", "SELECT|4", "EXEC"]), stream(&["DEL|k"])];
        let (bytes, mut framer) = (units.concat(), Framer::default());
        let mut found = Vec::new();
        for at in 0..bytes.len() {
            let progress = framer.feed(&bytes[at..=at]).unwrap();
            found.extend(progress.boundary.map(|len| (at + len, progress.has_write, framer.db_at_boundary())));
        }
        let second = units[0].len() + units[1].len();
        assert_eq!(found, [(units[0].len(), false, Some(3)), (second, true, Some(4)), (bytes.len(), true, Some(4))]);
    }

    #[test]
    fn pings_and_messages_are_no_writes_but_shared_users_are() {
        let idle = stream(&["PING", "PING|1700000000000", "PUBLISH|__sentinel__:hello|x", "REPLCONF|GETACK|*"]);
        let wanted = Progress { boundary: Some(idle.len()), has_write: false, wants_ack: true, has_unknown: false };
        assert_eq!(Framer::default().feed(&idle), Ok(wanted));
        assert!(Framer::default().feed(&stream(&["PING|rekindle-shared all\n"])).unwrap().has_write);
    }

    #[test]
    fn other_bytes_are_refused() {
        for bytes in ["+OK\r\n", "*0\r\n", "*1\r\n$-1\r\n", "*1\r\n$1\r\nabc", "*1111111111111111111111111111"] {
            assert_eq!(Framer::default().feed(bytes.as_bytes()), Err(Malformed), "{bytes:?}");
        }
    }
}
