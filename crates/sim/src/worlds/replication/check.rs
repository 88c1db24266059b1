//! Who judges: what each history is, told by those who write it, and whether everybody else's data is a part of it.
//!
//! ```text
//!   history A   ●──●──●──●──●──●          the primary tells each position and the data there
//!                        └─► B ●──●──●    a promoted replica begins a new one; what lies before is that of the old
//!   replica says "B, offset n"            its data must be the data of B at n: its own, or that of A where n lies before
//! ```
//! It sees positions, roles and data sets, and shares no code with `repl`.

use super::data::{Data, Tree};
use crate::{Time, Violation};
use std::collections::HashMap;

/// A history as its primary has written it.
#[derive(Debug)]
struct Story {
    /// The server that writes it, and which run of it.
    author: (usize, u32),
    /// Ends of items and the data there, in order.
    points: Vec<(u64, Data)>,
    /// What it goes on from.
    before: Option<usize>,
    /// The author has loaded a snapshot since, which names no earlier history.
    is_reloaded: bool,
}

/// Records each history as its primary writes it, and checks all servers' data against it.
#[derive(Debug, Default)]
pub struct Checker {
    /// Their numbers by their names.
    names: HashMap<String, usize>,
    stories: Vec<Story>,
    /// What each server has said last, so that the same is not judged twice.
    last: HashMap<usize, (usize, u64, Data)>,
    /// What was found.
    pub violations: Vec<Violation>,
    /// How often each property was put to the test: a check that is never made proves nothing.
    pub judged: Judged,
}

/// Counts of what was judged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Judged {
    /// Positions of replicas.
    pub positions: u64,
    /// Partial resyncs that were granted.
    pub partial_syncs: u64,
    /// Full syncs that were received.
    pub full_syncs: u64,
    /// Replicas that `WAIT` counted.
    pub waits: u64,
    /// Replicas that a fail-over made primaries.
    pub failovers: u64,
    /// Stops that waited for replicas.
    pub stops: u64,
    /// Restarts that had to keep acknowledged writes.
    pub recoveries: u64,
    /// Full syncs that a primary has begun.
    pub transfers: u64,
    /// Catch-ups over a slow link that had to succeed.
    pub trials: u64,
}

/// What a server says of itself.
#[derive(Clone, Copy, Debug)]
pub struct Position<'a> {
    /// Which one.
    pub server: usize,
    /// Which run of it.
    pub run: u32,
    /// Whether it is a primary.
    pub is_primary: bool,
    /// The name of its history.
    pub id: &'a str,
    /// How far it is.
    pub offset: u64,
    /// What it has.
    pub data: Data,
}

impl Checker {
    /// Something is wrong.
    pub fn fail(&mut self, at: Time, what: String) {
        self.violations.push(Violation { at, what });
    }

    /// A server that says that its data has a position.
    pub fn position(&mut self, at: Time, said: Position) {
        let known = self.names.get(said.id).copied();
        let Some(story) = known else {
            if !said.is_primary {
                return self.fail(at, format!("a replica is in a history that nobody has begun: {said:?}"));
            }
            let before = self.last.get(&said.server).filter(|last| last.1 == said.offset && last.2 == said.data);
            let (story, before) = (self.stories.len(), before.map(|last| last.0));
            self.names.insert(said.id.to_owned(), story);
            let points = vec![(said.offset, said.data)];
            self.stories.push(Story { author: (said.server, said.run), points, before, is_reloaded: false });
            self.last.insert(said.server, (story, said.offset, said.data));
            return;
        };
        let now = (story, said.offset, said.data);
        if self.last.insert(said.server, now) == Some(now) {
            return;
        }
        if said.is_primary {
            let story = &mut self.stories[story];
            if story.author != (said.server, said.run) {
                let author = story.author;
                return self.fail(at, format!("two primaries write one history: {author:?} and {said:?}"));
            }
            if story.points.last().is_some_and(|(end, _)| *end < said.offset) {
                story.points.push((said.offset, said.data));
                return;
            }
        }
        self.judged.positions += 1;
        let truth = self.data_at(story, said.offset);
        if truth != Some(said.data) {
            self.fail(at, format!("the data is not what its position says, which is {truth:?}: {said:?}"));
        }
    }

    /// A server has replaced its data by a full sync.
    pub fn loaded_snapshot(&mut self, server: usize) {
        self.judged.full_syncs += 1;
        for story in self.stories.iter_mut().filter(|story| story.author.0 == server) {
            story.is_reloaded = true;
        }
    }

    /// A server has no position, or no process.
    pub fn no_position(&mut self, server: usize) {
        self.last.remove(&server);
    }

    /// A server has found its data in a file that says where it stands.
    pub fn restored(&mut self, server: usize, id: &str, offset: u64, data: Data) {
        if let Some(story) = self.names.get(id) {
            self.last.insert(server, (*story, offset, data));
        }
    }

    /// Whether a server that keeps its stream from `kept_from` on has what follows the first `offset` bytes of the history `id`: its own
    /// history, or, if it has begun that itself, the one that it goes on from.
    pub fn could_go_on(&self, server: usize, id: &str, offset: i64, kept_from: u64) -> bool {
        let (Some((own, end, _)), Some(asked), Ok(offset)) =
            (self.last.get(&server), self.names.get(id), u64::try_from(offset))
        else {
            return false;
        };
        let story = &self.stories[*own];
        let knows_origin = story.author.0 == server && !story.is_reloaded;
        let goes_on = knows_origin && story.before == Some(*asked) && offset <= story.points[0].0;
        (own == asked || goes_on) && (kept_from..=*end).contains(&offset)
    }

    fn data_at(&self, mut story: usize, offset: u64) -> Option<Data> {
        loop {
            let Story { points, before, .. } = &self.stories[story];
            if offset >= points[0].0 {
                return points.binary_search_by_key(&offset, |point| point.0).ok().map(|i| points[i].1);
            }
            story = (*before)?;
        }
    }

    /// `server` counts on `other` to have all of `part`.
    pub fn has_all(&mut self, at: Time, tree: &Tree, why: &str, server: usize, other: (usize, Data), part: Data) {
        if !tree.includes(other.1, part) {
            let (has, needs) = (tree.len(other.1), tree.len(part));
            let what = format!("{why}: server {server} counts on {} to have its {needs} writes; it has {has}", other.0);
            self.fail(at, what);
        }
    }
}
