//! The scripts that a session relies on. A library sends a script once on each connection, and from then on only its SHA-1.

use crate::scripts::{Scripts, Sha};
use relay::{CARRIED_BYTES_MAX, ITEM_BYTES_MAX, SCRIPTS_MAX, Script};
use std::collections::BTreeMap;

/// The scripts that a session has run, loaded or found with `SCRIPT EXISTS`.
#[derive(Debug)]
pub(crate) enum ReliedScripts {
    /// The scripts can move with the session.
    Listed(List),
    /// They cannot, so a failover closes the session.
    Unmovable,
}

#[derive(Debug, Default)]
pub(crate) struct List {
    /// For each script, whether it came with `SCRIPT LOAD`.
    known: BTreeMap<Sha, bool>,
    /// The total length of their texts.
    bytes: usize,
    /// What the session's relay has not been told. `None` for a client of this server's own port.
    untold: Option<News>,
}

/// The changes to a session's scripts since its last frame.
#[derive(Debug, Default)]
pub(crate) struct News {
    /// The scripts that were reported before no longer count.
    pub drops_earlier: bool,
    pub added: Vec<Script>,
}

impl Default for ReliedScripts {
    fn default() -> Self {
        Self::Listed(List::default())
    }
}

fn script_of(sha: &Sha, scripts: &Scripts) -> Option<Script> {
    let cached = scripts.get(sha)?;
    Some(Script { sha: *sha, is_kept: cached.is_kept(), text: Some(cached.body.clone()) })
}

impl ReliedScripts {
    /// The scripts with which a session has arrived. All of them must be cached.
    pub fn restored(arrived: &[Script], scripts: &Scripts) -> Self {
        let known: BTreeMap<Sha, bool> = arrived.iter().map(|script| (script.sha, script.is_kept)).collect();
        let bytes = known.keys().filter_map(|sha| scripts.get(sha)).map(|cached| cached.body.len()).sum();
        Self::Listed(List { known, bytes, untold: None })
    }

    /// From now on a relay is told of each change.
    pub fn begin_reports(&mut self) {
        if let Self::Listed(list) = self {
            list.untold = Some(News::default());
        }
    }

    pub fn can_move(&self) -> bool {
        matches!(self, Self::Listed(_))
    }

    /// The session has used a script. Ignored if the script is not cached.
    #[inline]
    pub fn add(&mut self, sha: &Sha, scripts: &Scripts) {
        let Self::Listed(list) = self else { return };
        let Some(cached) = scripts.get(sha) else { return };
        if list.known.get(sha).is_none_or(|was_kept| cached.is_kept() && !was_kept) && !list.add(sha, scripts) {
            *self = Self::Unmovable;
        }
    }

    /// The script cache was flushed. Returns whether a relay has to be told.
    pub fn clear(&mut self) -> bool {
        let Self::Listed(list) = self else { return false };
        let had_some = !list.known.is_empty();
        if had_some {
            list.clear();
        }
        had_some && list.untold.is_some()
    }

    /// Takes what the relay has not been told.
    #[inline]
    pub fn take_news(&mut self) -> News {
        match self {
            Self::Listed(List { untold: Some(news), .. }) => std::mem::take(news),
            Self::Listed(_) | Self::Unmovable => News::default(),
        }
    }

    /// What a leaving session takes along: the untold scripts if it has a relay, and otherwise all that are still cached.
    pub fn into_news(self, scripts: &Scripts) -> News {
        let Self::Listed(list) = self else { unreachable!("a session with unmovable scripts is closed") };
        let all = || list.known.keys().filter_map(|sha| script_of(sha, scripts)).collect();
        list.untold.unwrap_or_else(|| News { drops_earlier: false, added: all() })
    }
}

impl List {
    /// Returns false if the session has more scripts than can move.
    #[cold]
    fn add(&mut self, sha: &Sha, scripts: &Scripts) -> bool {
        let len = scripts.get(sha).map_or(0, |cached| cached.body.len());
        if len > ITEM_BYTES_MAX {
            return false;
        }
        if !self.known.contains_key(sha) && (self.known.len() >= SCRIPTS_MAX || self.bytes + len > CARRIED_BYTES_MAX) {
            // An application that generates its scripts has long lost most of them to eviction.
            let earlier: Vec<Sha> = self.known.keys().copied().collect();
            self.clear();
            for sha in &earlier {
                self.insert(sha, scripts);
            }
            // Without this margin each further script would make the primary report all of them again.
            if self.known.len() > SCRIPTS_MAX / 4 * 3 || self.bytes + len > CARRIED_BYTES_MAX / 4 * 3 {
                return false;
            }
        }
        self.insert(sha, scripts);
        true
    }

    fn insert(&mut self, sha: &Sha, scripts: &Scripts) {
        let Some(script) = script_of(sha, scripts) else { return };
        if self.known.insert(*sha, script.is_kept).is_none() {
            self.bytes += script.text.as_ref().map_or(0, |text| text.len());
        }
        if let Some(news) = &mut self.untold {
            news.added.push(script);
        }
    }

    fn clear(&mut self) {
        (self.known, self.bytes) = (BTreeMap::new(), 0);
        if let Some(news) = &mut self.untold {
            *news = News { drops_earlier: true, added: Vec::new() };
        }
    }
}
