//! The sentinels that watch this server, and its replicas, remembered for the next start.
//!
//! Why: a primary that was away may have been replaced. It asks its sentinels before it takes a write (`hint.rs`), and for that it
//! must know them without an option that names them.
//!
//! ```text
//!   a sentinel of ours ── REPLCONF sentinel-hello ──► Memory ── where it changed, at once ──► dump.rdb.HOST-PORT.sentinels
//! ```
//!
//! The hello is the message that sentinels publish, but anybody may publish. `REPLCONF sentinel-hello` is for users who may also run
//! `REPLICAOF`: they gain nothing here. Sentinels of other makers do not send it, and are not remembered.
//!
//! The file lies beside the data and is named for its server, because several may share a folder. It is text, and safe to delete: then the
//! next start asks nobody. It also says at which offset the server was stopped properly. If the data file is not from there, the replicas
//! may have more ([`repl::Node::doubt_data`]). Earlier releases wrote `dump.rdb.sentinels`, which is read while there is no newer file.

use crate::EventLoop;
use crate::drivers::discovery::ask::Verdict;
use crate::drivers::persistence::saving::data_path;
use crate::os::log::log;
use crate::os::worker;
use ::sentinel::Hello;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use persist::disk::{Disk, found};
use std::collections::BTreeMap;
use std::fmt::Write;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Who has not been heard of for so long is forgotten: it counts for a majority as long as it is known.
const KEPT_MS: i64 = 10 * 60 * 1000;
/// Sentinels of another name are believed when those of the present one have been silent for so long.
const SILENT_MS: i64 = 60 * 1000;
/// Within this time sentinels are back after a start.
const BACK_MS: i64 = 10_000;
/// More are not remembered.
const SENTINELS_MAX: usize = 64;
const REPLICAS_MAX: usize = 256;
/// A longer file is none of ours.
const FILE_BYTES_MAX: u64 = 1 << 16;
/// The longest part of a file's name that names the server.
const TAG_BYTES_MAX: usize = 100;

const FIRST_LINE: &str =
    "# The sentinels that watched this server, and its replicas. Rekindle asks them at its next start. Safe to delete.";

/// The line of a server that was stopped properly.
const STOPPED: &str = "stopped-properly";

/// A host and a port.
pub type Place = (String, u16);

/// Who watches this server, and who has followed it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Memory {
    /// The sentinels' name for the primary.
    name: String,
    /// By run id: where each is, and when it was last heard.
    sentinels: BTreeMap<String, (Place, i64)>,
    /// When each was last there.
    replicas: BTreeMap<Place, i64>,
    /// The server was stopped properly, and saved its data up to this offset. Earlier releases did not record it: 0.
    stopped_at: Option<u64>,
}

impl Memory {
    /// A sentinel has introduced itself, while these replicas were there. Whether that is news.
    pub fn hear(&mut self, hello: &Hello, replicas: Vec<Place>, now_ms: i64) -> bool {
        if self.name != hello.name {
            if self.sentinels.values().any(|(_, heard)| now_ms < heard + SILENT_MS) {
                return false;
            }
            *self = Self { name: hello.name.clone(), ..Self::default() };
        }
        let before = self.places();
        self.sentinels.retain(|_, (_, heard)| now_ms < *heard + KEPT_MS);
        self.replicas.retain(|_, seen| now_ms < *seen + KEPT_MS);
        if self.sentinels.len() < SENTINELS_MAX || self.sentinels.contains_key(&hello.run_id) {
            self.sentinels.insert(hello.run_id.clone(), ((hello.host.clone(), hello.port), now_ms));
        }
        for replica in replicas.into_iter().filter(is_plain).take(REPLICAS_MAX) {
            self.replicas.insert(replica, now_ms);
        }
        before != self.places()
    }

    /// A replica has come. Whether that is news.
    pub fn add_replica(&mut self, replica: Place, now_ms: i64) -> bool {
        let has_room = self.replicas.len() < REPLICAS_MAX || self.replicas.contains_key(&replica);
        has_room && !self.name.is_empty() && is_plain(&replica) && self.replicas.insert(replica, now_ms).is_none()
    }

    fn places(&self) -> (Vec<Place>, Vec<Place>) {
        (self.sentinels(), self.replicas())
    }

    /// The sentinels' name for the primary.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Where the sentinels are.
    pub fn sentinels(&self) -> Vec<Place> {
        self.sentinels.values().map(|(place, _)| place.clone()).collect()
    }

    /// Where the replicas were.
    pub fn replicas(&self) -> Vec<Place> {
        self.replicas.keys().cloned().collect()
    }

    /// The file of the server with this [`identity`].
    fn write(&self, own: &str) -> String {
        let mut text = format!("{FIRST_LINE}\nserver {own}\nname {}\n", self.name);
        for (run_id, ((host, port), _)) in &self.sentinels {
            let _ = writeln!(text, "sentinel {run_id} {host} {port}");
        }
        for (host, port) in self.replicas.keys() {
            let _ = writeln!(text, "replica {host} {port}");
        }
        if let Some(offset) = self.stopped_at {
            let _ = writeln!(text, "{STOPPED} {offset}");
        }
        text
    }

    /// Reads a file; nothing where it is another server's or is not whole in each line.
    fn read(text: &str, own: &str, now_ms: i64) -> Option<Self> {
        let mut memory = Self::default();
        let mut lines = text.lines().filter(|line| !line.starts_with('#'));
        if lines.next()?.strip_prefix("server ") != Some(own) {
            return None;
        }
        memory.name = lines.next()?.strip_prefix("name ").filter(|name| !name.is_empty())?.to_owned();
        for line in lines {
            let place = |host: &str, port: &str| Some((host.to_owned(), port.parse().ok().filter(|port| *port != 0)?));
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["sentinel", run_id, host, port] => {
                    memory.sentinels.insert((*run_id).to_owned(), (place(host, port)?, now_ms));
                }
                ["replica", host, port] => _ = memory.replicas.insert(place(host, port)?, now_ms),
                [STOPPED] => memory.stopped_at = Some(0),
                [STOPPED, offset] => memory.stopped_at = Some(offset.parse().ok()?),
                _ => return None,
            }
        }
        Some(memory)
    }
}

/// Whether an address is one word, as all are that lead anywhere: a replica may announce anything.
fn is_plain((host, _): &Place) -> bool {
    !host.is_empty() && host.chars().all(|c| c.is_ascii_graphic())
}

/// The host and port by which a server knows its own file. One that was copied with the data to another machine names sentinels that have never
/// watched the server there: it must not join their group.
fn identity(engine: &Engine) -> String {
    let announced = engine.config.replica_announce_ip.get();
    let host = match announced.is_empty() {
        true => rustix::system::uname().nodename().to_string_lossy().into_owned(),
        false => announced.to_owned(),
    };
    format!("{host}:{}", engine.config.any_port())
}

/// The files of one server.
struct Files {
    identity: String,
    own: PathBuf,
    /// The name that earlier releases used for every server of a folder.
    shared: PathBuf,
}

/// The server has a file that cannot be read, so it was watched, and does not know by whom.
pub struct Unreadable;

impl Files {
    fn of(engine: &Engine) -> Self {
        let identity = identity(engine);
        // Servers of one machine may have the same port on different addresses.
        let bound = engine.config.bind.0.first().map(|word| word.trim_start_matches('-'));
        let bound = bound.filter(|word| !["*", "::*", "0.0.0.0", "::", "127.0.0.1", "::1"].contains(word));
        let tag = format!("{identity}{}", bound.map_or(String::new(), |word| format!("-{word}")));
        let tag = tag.replace(|c: char| !c.is_ascii_alphanumeric() && c != '.', "-");
        let tag = &tag[tag.len().saturating_sub(TAG_BYTES_MAX)..];
        let named = |end: &str| {
            let mut path = data_path(engine).into_os_string();
            path.push(end);
            PathBuf::from(path)
        };
        Self { own: named(&format!(".{tag}.sentinels")), shared: named(".sentinels"), identity }
    }

    fn read(&self, path: &Path, now_ms: i64) -> Result<Option<Memory>, Unreadable> {
        let Some(stat) = found(RealDisk.stat(path)).map_err(|_| Unreadable)? else { return Ok(None) };
        let text = (stat.len <= FILE_BYTES_MAX).then(|| datafiles::disk::read_text(path).ok()).flatten();
        text.and_then(|text| Memory::read(&text, &self.identity, now_ms)).map(Some).ok_or(Unreadable)
    }

    /// Stores a memory, or removes the file if there is nothing to remember.
    fn store(&self, memory: &Memory) -> io::Result<()> {
        if memory.name.is_empty() {
            found(RealDisk.remove(&self.own))?;
        } else {
            datafiles::files::replace(&self.own, memory.write(&self.identity).as_bytes())?;
        }
        if matches!(self.read(&self.shared, 0), Ok(Some(_))) {
            found(RealDisk.remove(&self.shared))?;
        }
        Ok(())
    }
}

/// What the last run of this server has remembered, if it was watched.
pub fn recall(engine: &Engine) -> Result<Option<Memory>, Unreadable> {
    let files = Files::of(engine);
    let own = files.read(&files.own, engine.steady_ms).inspect_err(|Unreadable| {
        log!(Warning, "{} is unreadable or damaged: the sentinels of this server cannot be asked", files.own.display());
    })?;
    Ok(own.or_else(|| {
        files.read(&files.shared, engine.steady_ms).unwrap_or_else(|Unreadable| {
            log!(Notice, "{} is not of this server: its sentinels are not asked", files.shared.display());
            None
        })
    }))
}

/// What is remembered, and what of it is on the disk.
#[derive(Debug, Default)]
pub struct Watchers {
    /// Who they are.
    pub memory: Memory,
    /// Something changed since the file was last written.
    pub changed: bool,
    /// A thread writes it.
    writing: Arc<AtomicBool>,
    /// Until then sentinels are taken to watch this server though none has come back yet after its start.
    pub expected_until_ms: i64,
}

impl Watchers {
    /// This server takes over from `old_primary`. The file says so before the first write is accepted: after a crash the server has to ask its
    /// sentinels and wait for its replicas.
    pub fn take_over_from(&mut self, old_primary: Place, engine: &Engine) {
        self.changed |= self.memory.add_replica(old_primary, engine.steady_ms);
        if self.changed && !self.memory.name.is_empty() && !self.writing.load(Ordering::Relaxed) {
            // After a failure the next tick tries again, and logs it.
            self.changed = Files::of(engine).store(&self.memory).is_err();
        }
    }
}

impl EventLoop {
    /// A replica begins to serve: its sentinels need a moment to come back, and its first question to the primary does not wait for them.
    pub fn expect_watchers(&mut self) {
        if self.services.node.is_replica()
            && let Some(memory) = recall(&self.engine).ok().flatten().filter(|memory| !memory.sentinels.is_empty())
        {
            let watchers = &mut self.services.asking.get_or_insert_default().watchers;
            // It may be promoted before they have introduced themselves again.
            if watchers.memory.sentinels.is_empty() {
                watchers.memory = Memory { replicas: BTreeMap::new(), ..memory };
            }
            watchers.expected_until_ms = self.engine.steady_ms + BACK_MS;
            self.services.node.watch(true);
        }
    }

    /// The server stops, and its data file has everything.
    pub fn remember_proper_stop(&mut self) {
        let offset = self.services.position(&self.engine).map_or(0, |position| position.offset);
        let Some(asking) = self.services.asking.as_mut().filter(|asking| !asking.watchers.memory.sentinels.is_empty())
        else {
            return;
        };
        asking.watchers.memory.stopped_at = Some(offset);
        if let Err(error) = Files::of(&self.engine).store(&asking.watchers.memory) {
            log!(Warning, "The next start will not know that the data is whole: {error}");
        }
    }

    /// The server begins to serve: its data may be older than what its replicas have, unless it was stopped properly; and another one may have
    /// its role, unless the sentinels have said that it is the primary.
    pub fn doubt_data(&mut self) {
        let Some(asking) = &mut self.services.asking else { return };
        let (watchers, verdict) = (&mut asking.watchers, asking.verdict.take());
        let (sentinels, replicas) = watchers.memory.places();
        let stopped_at = watchers.memory.stopped_at.take();
        // Another server of this folder, or an operator, may have replaced the data file since the stop.
        let is_whole = stopped_at.is_some_and(|offset| self.services.node.offset() >= offset);
        self.services.start_file.take_if(|file| stopped_at.is_some_and(|offset| file.is_from_stop_at(offset)));
        let (now_ms, is_primary) = (self.engine.steady_ms, !self.services.node.is_replica());
        if is_primary && verdict == Some(Verdict::Unconfirmed) {
            self.services.node.await_confirmation(now_ms, replicas.len().max(1));
        } else if is_primary && !sentinels.is_empty() && !replicas.is_empty() {
            match verdict {
                Some(Verdict::Stranger) => self.services.node.doubt_role(now_ms, replicas.len()),
                Some(Verdict::Silent) if is_whole => {
                    log!(
                        Notice,
                        "No sentinel has named the primary: writes wait for the replicas, for a second at most"
                    );
                    self.services.node.doubt_data(now_ms, replicas.len());
                }
                Some(Verdict::Primary | Verdict::Silent | Verdict::Unconfirmed | Verdict::Follow(..)) | None
                    if !is_whole =>
                {
                    log!(
                        Notice,
                        "The server was not stopped properly: writes wait for its replicas, for a second at most"
                    );
                    self.services.node.doubt_data(now_ms, replicas.len());
                }
                Some(Verdict::Primary | Verdict::Silent | Verdict::Unconfirmed | Verdict::Follow(..)) | None => {}
            }
        }
        if stopped_at.is_some() {
            self.services.asking.get_or_insert_default().watchers.changed = true;
            self.remember_watchers();
        }
    }

    /// Writes down who watches this server, where that has changed.
    pub fn remember_watchers(&mut self) {
        let Some(watchers) = self.services.asking.as_mut().map(|asking| &mut asking.watchers) else { return };
        if !watchers.changed || watchers.writing.swap(true, Ordering::Relaxed) {
            return;
        }
        watchers.changed = false;
        let (files, memory) = (Files::of(&self.engine), watchers.memory.clone());
        let (writing, failed) = (watchers.writing.clone(), watchers.writing.clone());
        let work = move |_: &worker::Teller| {
            if let Err(error) = files.store(&memory) {
                log!(Warning, "The sentinels are not remembered for the next start: {}: {error}", files.own.display());
            }
            writing.store(false, Ordering::Relaxed);
        };
        worker::start("rk-watchers", self.teller(), work, move |why| {
            log!(Warning, "The sentinels are not remembered for the next start, {why}");
            failed.store(false, Ordering::Relaxed);
            Vec::new()
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hello(sentinel: u16, name: &str) -> Hello {
        let id = format!("{sentinel:040}");
        let text = format!("10.0.0.{sentinel},26379,{id},3,{name},10.0.0.9,6379,2");
        Hello::parse(text.as_bytes()).unwrap()
    }

    fn replica(n: u16) -> Place {
        ("10.0.1.1".into(), n)
    }

    #[test]
    fn only_what_is_new_is_news() {
        let mut memory = Memory::default();
        assert!(memory.hear(&hello(1, "m"), vec![], 0));
        assert!(!memory.hear(&hello(1, "m"), vec![], 10_000));
        assert!(memory.hear(&hello(2, "m"), vec![], 10_000));
        assert!(memory.hear(&hello(1, "m"), vec![replica(1)], 20_000));
        // A replica that is away for a moment has still been one.
        assert!(!memory.hear(&hello(2, "m"), vec![], 30_000));
        assert!(!memory.add_replica(replica(1), 40_000) && !Memory::default().add_replica(replica(1), 0));
        assert_eq!((memory.sentinels().len(), memory.replicas()), (2, vec![replica(1)]));
    }

    #[test]
    fn who_is_silent_for_long_is_forgotten() {
        let mut memory = Memory::default();
        memory.hear(&hello(1, "m"), vec![replica(1)], 0);
        memory.hear(&hello(2, "m"), vec![replica(2)], KEPT_MS / 2);
        assert!(memory.hear(&hello(2, "m"), vec![replica(2)], KEPT_MS));
        assert_eq!((memory.sentinels(), memory.replicas()), (vec![("10.0.0.2".into(), 26379)], vec![replica(2)]));
    }

    #[test]
    fn another_name_is_believed_when_the_present_one_is_silent() {
        let mut memory = Memory::default();
        memory.hear(&hello(1, "m"), vec![replica(1)], 0);
        assert!(!memory.hear(&hello(2, "other"), vec![], SILENT_MS - 1));
        assert_eq!(memory.name(), "m");
        assert!(memory.hear(&hello(2, "other"), vec![], SILENT_MS));
        assert_eq!((memory.name(), memory.sentinels().len(), memory.replicas().len()), ("other", 1, 0));
    }

    #[test]
    fn a_file_says_the_same_to_the_server_that_wrote_it_alone() {
        let mut memory = Memory::default();
        for n in 1..4 {
            memory.hear(&hello(n, "my master"), vec![replica(n)], 7);
        }
        memory.stopped_at = Some(500);
        let text = memory.write("a:6379");
        assert_eq!(Memory::read(&text, "a:6379", 7), Some(memory));
        assert_eq!((Memory::read(&text, "a:6380", 7), Memory::read(&text, "b:6379", 7)), (None, None));
        for bad in ["", "server a:6379", "name ", "name m\nreplica h", "name m\nreplica h 0"] {
            assert_eq!(Memory::read(&format!("server a:6379\n{bad}"), "a:6379", 7), None, "{bad:?}");
        }
        // Whatever a crash or a hand made of it, it is read or refused.
        for cut in 0..text.len() {
            Memory::read(&text[..cut], "a:6379", 7);
        }
    }
}
