//! An archiver's surveys of its source with the real rule of `client::group`, and its note in the store.

use super::network::Network;
use super::source::Source;
use super::store::Memory;
use archive::catalog::Catalog;
use archive::note::{Note, Notes};
use archive::upkeep::{NoteWriter, Policy};
use archive::{Archiver, Now, ReplicationId};
use base::slots::{SLOTS, Slot};
use client::group::Identity;
use client::listing::Address;
use client::topology::{Node, Question, Standing};

pub const SURVEY_MS: i64 = 400;

pub struct Watch {
    identity: Identity,
    /// The nodes that the next survey begins with.
    seeds: Vec<Question>,
    /// The server that the archiver takes for the primary, and the history that it had.
    pub chosen: Option<(Address, Option<ReplicationId>)>,
    survey_ms: i64,
    /// The last survey has chosen the old site, although the promoted one has answered.
    pub follows_abandoned_site: bool,
    pub note: Note,
    stored: Option<Note>,
    writer: NoteWriter,
    /// The runs that this one replaces, and then this one.
    pub own_runs: Vec<u32>,
}

impl Watch {
    /// `None` until the archive's group is found. `place` tells the archivers apart.
    pub fn start(now_ms: i64, place: u64, source: &Source, catalog: &Catalog, notes: &Notes) -> Option<Self> {
        let mut identity = Identity::default();
        // Without a note the operator accepts the history that there is.
        if let Some(note) = notes.of_owner().find(|note| note.group.contains("history")) {
            identity = Identity::parse(&note.group);
            for id in catalog.ids() {
                identity.add_history(id.as_str());
            }
        }
        let run = (now_ms as u32) << 4 | place as u32;
        let predecessors = notes.intact.iter().filter(|note| note.place == place).map(|note| note.run);
        let mut note = Note { run, place, keyless: (0..SLOTS as Slot).collect(), ..Note::default() };
        for earlier in notes.intact.iter().filter(|note| note.place == place) {
            note.inherit(earlier);
        }

        let mut seeds = identity.places().to_vec();
        let given = match source.network {
            Some(network) if identity.is_blank() => network.given_at_first(),
            Some(_) | None => Network::given(),
        };
        if given != Network::given() {
            seeds.push(Question { address: given.clone(), standing: Standing::Member });
        }

        let mut watch = Self {
            seeds,
            identity,
            chosen: None,
            survey_ms: now_ms,
            follows_abandoned_site: false,
            writer: NoteWriter::new(&note, notes),
            note,
            stored: None,
            own_runs: predecessors.chain([run]).collect(),
        };
        watch.survey(now_ms, source, Some(&given));
        (source.network.is_none() || watch.chosen.is_some()).then_some(watch)
    }

    fn survey(&mut self, now_ms: i64, source: &Source, given: Option<&Address>) {
        self.survey_ms = now_ms + SURVEY_MS;
        source.tell_keyless(now_ms, &mut self.note.keyless);
        let Some(network) = &source.network else { return };
        let mut topology = network.survey(now_ms, source, &self.seeds);
        let verdict = self.identity.judge_and_learn(&mut topology, given);
        if let Some(at) = verdict.primaries.first() {
            let node = &topology.nodes[*at];
            let is_promoted = |other: &Node| other.quorum().is_some() && Network::is_far(&other.asked_at);
            self.follows_abandoned_site =
                network.is_abandoned(&node.asked_at) && topology.nodes.iter().any(is_promoted);
            self.chosen =
                Some((node.asked_at.clone(), ReplicationId::parse(node.info().get("master_replid").as_bytes())));
        }
        self.seeds = self.identity.seeds(&topology, &verdict);
        self.note.group = self.identity.to_string();
    }

    /// Whether a link would reach the source's primary.
    pub fn has_found(&self, source: &Source) -> bool {
        let is_primary = |network: &Network| {
            self.chosen.as_ref().is_some_and(|(at, id)| network.is_primary(at) && *id == Some(source.primaries[0].id))
        };
        source.network.as_ref().is_none_or(is_primary)
    }

    /// Whether it has chosen a server that has never had the source's data.
    pub fn has_strayed(&self, source: &Source) -> bool {
        self.chosen.as_ref().is_some_and(|(_, id)| id.is_none_or(|id| source.history(id).is_none()))
    }

    pub fn has_stored_note(&self) -> bool {
        self.stored.is_some()
    }

    /// Whether readers find the last note that was stored, and none of the runs that this one replaces.
    pub fn is_known_by(&self, notes: &Notes) -> bool {
        let Some(stored) = &self.stored else { return true };
        let own = notes.intact.iter().filter(|note| self.own_runs.contains(&note.run));
        own.map(|note| (note.run, note.written_ms)).eq([(stored.run, stored.written_ms)])
    }

    /// How long ago the last note was stored.
    pub fn note_age_ms(&self, now: Now) -> Option<i64> {
        self.stored.as_ref().map(|stored| now.ms - stored.written_ms)
    }

    pub fn step(&mut self, now: Now, source: &Source, core: &Archiver, policy: Policy, store: &Memory) {
        if now.steady_ms < self.survey_ms {
            return;
        }
        self.survey(now.steady_ms, source, None);
        self.note.renew(now.ms, policy, core.anchors());
        let is_due = |stored: &Note| self.note.has_news_for(stored) || now.ms - stored.written_ms >= policy.merge_ms;
        if self.stored.as_ref().is_none_or(is_due) && self.writer.write(store, &self.note).is_ok() {
            self.stored = Some(self.note.clone());
        }
    }
}
