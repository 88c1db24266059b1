//! The start of a run: finds the source, and decides by the notes in the store whether it is the group that owns the archive.

use super::clock;
use super::hub::{Complaint, say};
use super::source::{Source, failures, run_ids};
use super::spool::Spool;
use crate::archive::error::ArchiveError;
use archive::catalog::Catalog;
use archive::claim::{Claim, Evidence, Ruling};
use archive::note::{Note, Notes};
use archive::store::Store;
use client::group::{Identity, Objection, Verdict};
use client::topology::{Discovery, DiscoveryError, Node, Question, Topology};
use client::{Admission, Failure};
use sha2::{Digest, Sha256};
use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(400);

/// What a run begins with.
pub struct Start<'a> {
    pub discovery: Discovery,
    pub dest: &'a str,
    pub catalog: &'a Catalog,
    pub notes: &'a Notes,
    pub store: &'a dyn Store,
    pub spool: &'a Spool,
    pub accepts_new_history: bool,
}

/// The source, once it may be archived.
pub struct Admitted {
    pub source: Source,
    /// The run's note, without the facts that change.
    pub note: Note,
    /// The runs that this one replaces.
    pub predecessors: Vec<u32>,
}

/// A refusal is most likely a mistake in the command, so that ends the start.
fn check_login(topology: &Topology) -> Result<(), ArchiveError> {
    let reports = topology.nodes.iter().filter(|node| node.is_server()).filter_map(|node| node.report.as_ref().ok());
    if let Some(refusal) = reports
        .flat_map(|report| &report.refusals)
        .find(|refusal| refusal.command == "cluster|nodes" && !refusal.is_transient())
    {
        return Err(ArchiveError::Source(refusal.to_string()));
    }
    let refuses_user =
        |node: &&Node| node.report.as_ref().is_ok_and(|report| report.admission == Admission::OpenAfterRefusal);
    match topology.nodes.iter().filter(|node| node.info().is_primary()).find(refuses_user) {
        Some(node) => Err(ArchiveError::Source(format!("{}: {}", node.address.bracketed(), Failure::LoginRefused))),
        None => Ok(()),
    }
}

fn short_hash(bytes: &[u8]) -> u64 {
    Sha256::digest(bytes).iter().take(8).fold(0, |number, byte| number << 8 | u64::from(*byte))
}

impl Start<'_> {
    /// The source as a note has it.
    fn source_text(&self) -> String {
        let name = self.discovery.name.as_ref().map_or(String::new(), |name| format!(" --name {name}"));
        base::text::as_line(&format!("{}{name}", self.discovery.first.bracketed())).to_string()
    }

    /// The notes that bind this run. An archive without objects has no owner.
    fn owners(&self) -> impl Iterator<Item = &Note> {
        self.notes.of_owner().filter(|_| !self.catalog.entries().is_empty())
    }

    /// What is known of the archive's group, and whether an earlier run had the same source.
    fn identity(&self) -> (Identity, bool) {
        let own = self.owners().find(|note| note.source == self.source_text());
        let note = own.or(self.owners().next());
        let mut identity = note.map(|note| Identity::parse(&note.group)).unwrap_or_default();
        // An old archive may have no note, and a full store may have refused the last one.
        for id in self.catalog.ids_since(note.map_or(0, |note| note.owner_since_ms)) {
            identity.add_history(id.as_str());
        }
        if own.is_none() {
            identity.forget_primary();
        }
        (identity, own.is_some())
    }

    /// Asks the source. The remembered addresses are asked too, but only if the source was one of this group: they get its password.
    fn survey(&self, identity: &Identity, is_same_source: bool) -> Result<Topology, DiscoveryError> {
        let revisit =
            |seeds: &[Question], name: Option<&str>| self.discovery.revisit(seeds, name.or(identity.watched_as()));
        let places = identity.places();
        match self.discovery.discover() {
            Ok(found) if is_same_source && !self.accepts_new_history => {
                if places.iter().all(|place| found.find(&place.address).is_some()) {
                    return Ok(found);
                }
                let known = found.nodes.iter().map(Node::question);
                Ok(revisit(&known.chain(places.iter().cloned()).collect::<Vec<_>>(), found.name.as_deref()))
            }
            Err(error)
                if error.is_unreachable()
                    && (is_same_source || places.iter().any(|place| place.address == self.discovery.first)) =>
            {
                Ok(revisit(places, None))
            }
            outcome => outcome,
        }
    }

    /// Waits until a primary of the archive's group answers. `None` if the archiver is stopped before.
    pub fn admit(self, is_stopped: &dyn Fn() -> bool) -> Result<Option<Admitted>, ArchiveError> {
        let (given, mut complaint) = (self.discovery.first.clone(), Complaint::default());
        let (mut identity, is_same_source) = self.identity();
        let mut owner_since_ms = self.notes.of_owner().next().map_or(0, |note| note.owner_since_ms);
        let mut is_handed_over = self.catalog.entries().is_empty() && !self.notes.intact.is_empty();
        let mut watch = None;
        while !is_stopped() {
            let surveyed_ms = clock::now().ms;
            let mut topology = match self.survey(&identity, is_same_source) {
                Ok(topology) => topology,
                Err(error) if error.is_unreachable() => {
                    complaint.raise(format!("Waiting to start: {error}"));
                    std::thread::sleep(PAUSE);
                    continue;
                }
                Err(error) => return Err(ArchiveError::Source(error.to_string())),
            };
            let answers = |address| topology.find(address).is_some_and(|at| topology.nodes[at].report.is_ok());
            let has_answered = answers(&given) || self.discovery.machines.iter().any(answers);
            check_login(&topology)?;
            let verdict = identity.judge_and_learn(&mut topology, Some(&given));
            if !verdict.primaries.is_empty() {
                if is_handed_over {
                    owner_since_ms = surveyed_ms.max(owner_since_ms + 1);
                } else if !self.accepts_new_history {
                    self.refuse_copy(&topology, &verdict)?;
                    if let Some(why) = self.refuse_namesake(&mut watch, &topology)? {
                        complaint.raise(format!("Waiting to start: {why}"));
                        std::thread::sleep(PAUSE);
                        continue;
                    }
                }
                self.set_refused(false)?;

                let mut note = self.first_note(owner_since_ms)?;
                let predecessors = self.predecessors(&note, &topology, &verdict);
                for earlier in self.notes.intact.iter().filter(|earlier| predecessors.contains(&earlier.run)) {
                    note.inherit(earlier);
                }
                let source = Source::new(self.discovery, identity, topology, verdict, surveyed_ms);
                return Ok(Some(Admitted { source, note, predecessors }));
            }
            match verdict.strangers.first() {
                Some(_) if self.accepts_new_history && has_answered => {
                    say(format_args!(
                        "Warning: the archive now belongs to another group. The earlier data can be restored until --keep expires it"
                    ));
                    (identity, is_handed_over) = (Identity::default(), true);
                    continue;
                }
                Some((address, objection)) if has_answered && !verdict.has_members => {
                    let why = format!("{} is no member: {objection}", address.bracketed());
                    return Err(ArchiveError::Unrelated(self.dest.to_owned(), why));
                }
                Some((address, objection @ (Objection::Abandoned | Objection::Copy))) => complaint.raise(format!(
                    "Waiting to start, and not archiving {}: {objection}. If it has replaced the group, add --accept-new-history",
                    address.bracketed()
                )),
                Some((_, Objection::OtherId(_) | Objection::OtherName(_) | Objection::Unrelated)) | None => {
                    complaint.raise(format!("Waiting to start: no primary answers{}", failures(&topology)))
                }
            }
            std::thread::sleep(PAUSE);
        }
        Ok(None)
    }

    fn first_note(&self, owner_since_ms: i64) -> Result<Note, ArchiveError> {
        let run = getrandom::u32().map_err(|error| ArchiveError::System(std::io::Error::other(error.to_string())))?;
        Ok(Note {
            run,
            place: self.place(),
            lock: self.lock(),
            source: self.source_text(),
            owner_since_ms,
            ..Note::default()
        })
    }

    /// The spool's lock lets only one archiver at a time have this place.
    fn place(&self) -> u64 {
        let spool = self.spool.path().canonicalize().unwrap_or_else(|_| self.spool.path().to_owned());
        short_hash(&[rustix::system::uname().nodename().to_bytes(), spool.as_os_str().as_encoded_bytes()].concat())
    }

    fn lock(&self) -> Option<u64> {
        self.spool.lock_name().map(|name| short_hash(name.as_bytes()))
    }

    /// Whether an archiver has had the same source, or one of these primaries in its group.
    fn knows(&self, note: &Note, topology: &Topology, verdict: &Verdict) -> bool {
        let identity = Identity::parse(&note.group);
        let is_known = |node: &Node| {
            let id = archive::ReplicationId::parse(node.info().history().id.as_bytes());
            identity.remembers(node) || id.is_some_and(|id| note.follows(id))
        };
        note.source == self.source_text() || verdict.primaries.iter().any(|at| is_known(&topology.nodes[*at]))
    }

    /// A copy of a group has its labels and continues its history. It gives itself away by being elsewhere while the original is archived.
    fn refuse_copy(&self, topology: &Topology, verdict: &Verdict) -> Result<(), ArchiveError> {
        let running = self.owners().find(|note| note.until_ms > clock::now().ms && !note.anchors.is_empty());
        match running.filter(|_| !self.owners().any(|note| self.knows(note, topology, verdict))) {
            Some(note) => Err(ArchiveError::Taken { stored: note.source.clone(), until_ms: note.until_ms }),
            None => Ok(()),
        }
    }

    /// Refuses a copy that also has the original's addresses. Returns what the start has to wait for, if anything.
    fn refuse_namesake(
        &self,
        watch: &mut Option<(Claim, Instant)>,
        topology: &Topology,
    ) -> Result<Option<String>, ArchiveError> {
        if self.owners().next().is_none() {
            return Ok(None);
        }

        let asked_at = Instant::now();
        let present = match Notes::load(self.store) {
            Ok(notes) => notes,
            Err(error) => {
                // Nobody can renew a note in a store that is away, so the watch begins again.
                *watch = None;
                return Ok(Some(error.to_string()));
            }
        };
        let (claim, began) =
            watch.get_or_insert_with(|| (Claim::new(present.clone(), clock::now().ms), Instant::now()));
        let watched_ms = asked_at.saturating_duration_since(*began).as_millis() as i64;

        let evidence =
            Evidence { servers: &run_ids(topology), lock: self.lock(), was_refused: self.spool.was_refused() };
        match claim.judge(evidence, &present, watched_ms) {
            Ruling::Granted => Ok(None),
            Ruling::Watch(ms) => Ok(Some(format!(
                "the last archiver had other servers, and it takes {} s to see whether it is still running",
                ms / 1000
            ))),
            Ruling::Refused(source) => {
                self.set_refused(true)?;
                Err(ArchiveError::Namesake(source))
            }
        }
    }

    fn set_refused(&self, is_refused: bool) -> Result<(), ArchiveError> {
        self.spool.set_refused(is_refused).map_err(|error| ArchiveError::Spool(self.spool.path().to_owned(), error))
    }

    /// The pods of two installations can have the same name and spool, so the place alone is not enough.
    fn predecessors(&self, own: &Note, topology: &Topology, verdict: &Verdict) -> Vec<u32> {
        let is_replaced = |note: &&Note| note.place == own.place && self.knows(note, topology, verdict);
        self.notes.intact.iter().filter(is_replaced).map(|note| note.run).collect()
    }
}
