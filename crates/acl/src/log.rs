//! Recent refusals, for `ACL LOG`, and their totals, for `INFO`.

use super::Denial;
use std::collections::VecDeque;

/// Why something was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// A wrong name or password.
    Auth,
    /// The command.
    Command,
    /// A key.
    Key,
    /// A channel.
    Channel,
    /// A database.
    Database,
}

impl Reason {
    /// As `ACL LOG` shows it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auth => "auth",
            Self::Command => "command",
            Self::Key => "key",
            Self::Channel => "channel",
            Self::Database => "database",
        }
    }
}

impl From<Denial> for Reason {
    fn from(denial: Denial) -> Self {
        match denial {
            Denial::Command | Denial::UnknownKeys | Denial::ForeignKeys | Denial::NoUser => Self::Command,
            Denial::Key(_) => Self::Key,
            Denial::Channel(_) => Self::Channel,
            Denial::Database(_) => Self::Database,
        }
    }
}

/// Where the request came from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// A client, directly.
    TopLevel,
    /// A transaction: while it was queued, or by EXEC.
    Multi,
    /// A script or a function.
    Script,
}

impl Context {
    /// As `ACL LOG` shows it.
    pub fn name(self) -> &'static str {
        match self {
            Self::TopLevel => "toplevel",
            Self::Multi => "multi",
            Self::Script => "lua",
        }
    }
}

/// One refused request or login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The reason for the refusal.
    pub reason: Reason,
    /// Where the request came from.
    pub context: Context,
    /// The command, the key or the channel; the word `AUTH` as it was given.
    pub object: Box<[u8]>,
    /// The user, or the name given in a failed login.
    pub user: Box<[u8]>,
    /// The client, as `CLIENT LIST` shows it.
    pub client: String,
}

/// Identical refusals within a minute, grouped into one entry.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The most recent refusal.
    pub refusal: Refusal,
    /// The number of refusals.
    pub count: u64,
    /// Unique for the life of the process.
    pub id: u64,
    /// When the first happened, Unix milliseconds.
    pub created_ms: i64,
    /// When the last happened, Unix milliseconds.
    pub updated_ms: i64,
}

/// Refusals, the newest first.
#[derive(Clone, Debug, Default)]
pub struct Log {
    entries: VecDeque<Entry>,
    next_id: u64,
    /// The total number of refusals for each reason.
    counts: [u64; 5],
}

/// Identical refusals that are further apart than this get separate entries.
const TOGETHER_MS: i64 = 60_000;

/// How many of the newest entries are searched for an identical refusal.
const COMPARED_MAX: usize = 10;

impl Log {
    /// Records a refusal, and keeps at most `max` entries.
    pub fn add(&mut self, refusal: Refusal, now_ms: i64, max: usize) {
        self.counts[refusal.reason as usize] += 1;
        let is_same = |entry: &Entry| {
            let old = &entry.refusal;
            (old.reason, old.context, &old.object, &old.user)
                == (refusal.reason, refusal.context, &refusal.object, &refusal.user)
                && (now_ms - entry.updated_ms).abs() <= TOGETHER_MS
        };
        let known = self.entries.iter().take(COMPARED_MAX).position(is_same).and_then(|at| self.entries.remove(at));
        if let Some(entry) = known {
            let (count, updated_ms) = (entry.count + 1, now_ms);
            self.entries.push_front(Entry { refusal, count, updated_ms, ..entry });
            return;
        }
        self.entries.push_front(Entry { refusal, count: 1, id: self.next_id, created_ms: now_ms, updated_ms: now_ms });
        self.next_id += 1;
        self.entries.truncate(max);
    }

    /// The entries, the newest first.
    pub fn entries(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Forgets the entries; the counts stay.
    pub fn clear(&mut self) {
        self.entries.clear();
    }

    /// How many refusals there were for this reason.
    pub fn count(&self, reason: Reason) -> u64 {
        self.counts[reason as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(object: &str, user: &str) -> Refusal {
        Refusal {
            reason: Reason::Key,
            context: Context::TopLevel,
            object: object.as_bytes().into(),
            user: user.as_bytes().into(),
            client: String::new(),
        }
    }

    fn shown(log: &Log) -> Vec<(u64, u64, i64, i64)> {
        log.entries().map(|e| (e.id, e.count, e.created_ms, e.updated_ms)).collect()
    }

    #[test]
    fn equal_refusals_within_a_minute_are_one_entry() {
        let mut log = Log::default();
        log.add(refusal("a", "u"), 1000, 10);
        log.add(refusal("b", "u"), 2000, 10);
        log.add(refusal("a", "u"), 61_000, 10);
        assert_eq!(shown(&log), [(0, 2, 1000, 61_000), (1, 1, 2000, 2000)]);
        log.add(refusal("b", "u"), 62_001, 10);
        log.add(refusal("a", "v"), 62_001, 10);
        assert_eq!(log.entries().map(|e| e.id).collect::<Vec<_>>(), [3, 2, 0, 1]);
        assert_eq!((log.count(Reason::Key), log.count(Reason::Command)), (5, 0));
    }

    #[test]
    fn only_so_many_entries_are_kept() {
        let mut log = Log::default();
        for n in 0..20 {
            log.add(refusal(&n.to_string(), "u"), 0, 5);
        }
        assert_eq!(log.entries().len(), 5);
        log.add(refusal("x", "u"), 0, 0);
        assert_eq!((log.entries().len(), log.count(Reason::Key)), (0, 21));
    }
}
