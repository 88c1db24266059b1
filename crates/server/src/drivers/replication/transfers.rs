//! Full syncs to our replicas: threads that write a snapshot to their sockets.
//!
//! ```text
//!   snapshot ─► thread ─► thread ─┬─► socket of A      by mark: as it is read; the first thread may be far ahead (`spool.rs`)
//!                                 └─► socket of B      by length: into a file first, which is then sent, by one thread
//! ```
//! The member decides which replica gets a full sync, and when. Each socket and each file takes a descriptor. If none
//! is available, the replica waits until another transfer ends.

use super::{WorkerEvent, spool};
use crate::dispatch::membership::client_of;
use crate::dispatch::{Context, dataset};
use crate::os::descriptors::Lease;
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use base::listpack::Backlen;
use compression::SnapshotEncoder;
use datafiles::disk::{BackgroundFile, RealDisk};
use engine::rdb::{Audience, CancelToken, SaveOptions, write_snapshot};
use keyspace::Snapshot;
use net::{BlockingWriter, Stall};
use options::Config;
use options::values::RdbDialect;
use persist::disk::{Appender, Cursor, Disk, Mode};
use repl::{FieldFormat, Parts, ReplicaId, TransferError};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// The most bytes that go to a socket between two counts of its progress.
const PIECE_BYTES: usize = 64 << 10;

/// The full syncs that are under way.
pub struct Transfers {
    threads: LoopHandle<WorkerEvent>,
    running: BTreeMap<ReplicaId, Running>,
    /// How long a replica may stall its transfer: `repl-timeout`.
    stall: Stall,
    /// Replicas are waiting for descriptors, and that has been logged.
    is_short: bool,
}

/// A transfer that is about to begin.
struct Planned {
    group: Arc<Group>,
    targets: Vec<Target>,
    /// The lease for the temporary file.
    lease: Lease,
    /// If set, the thread sends nothing until this channel gets a message.
    release: Option<Receiver<()>>,
}

/// Why a replica's full sync does not begin now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delay {
    /// The replica is gone, or replies to it are still being sent.
    NotReady,
    /// The limit of open files is reached.
    NoDescriptor,
}

/// The thread's work for one replica.
#[derive(Debug)]
struct Running {
    /// The thread has started to send. Until then the event loop sends the replica heartbeats. A heartbeat inside the
    /// data would corrupt it, so the event loop holds the lock while it sends one.
    has_begun: Arc<Mutex<bool>>,
    /// Makes the thread drop this replica from the transfer.
    cancel: Arc<AtomicBool>,
    /// The bytes that the replica's socket has taken since the member was last told.
    sent: Arc<AtomicU64>,
    group: Arc<Group>,
    /// Releases a snapshot that is held until it is committed. Dropping the sender ends the thread instead.
    release: Option<Sender<()>>,
}

/// The format of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    /// The data ends with a mark instead of starting with a length, so no file is needed.
    by_mark: bool,
    /// The data is compressed as it is sent, which only a transfer by mark allows.
    is_compressed: bool,
    /// The replicas have room for strings that are not compressed one by one, which saves time.
    is_hurried: bool,
    parts: Parts,
    audience: Audience,
    /// An archiver, a standby or a backup shares its transfer with nobody, since the slowest reader sets the pace.
    sole_reader: Option<ReplicaId>,
}

/// Which product a replica is, as far as its handshake and `rdb-dialect` tell.
fn audience_of(contact: Option<&repl::Contact>, dialect: RdbDialect) -> Audience {
    // A backup becomes a file, so the option for files decides its format.
    if contact.is_some_and(|contact| contact.data_only) {
        return dialect.into();
    }

    let field_format = contact.map_or(FieldFormat::Unknown, |contact| contact.field_format);
    let is_short = contact.is_some_and(|contact| contact.backlen == Some(Backlen::Short));
    match field_format {
        FieldFormat::Valkey if is_short => Audience::Valkey,
        FieldFormat::Valkey | FieldFormat::Neither => Audience::OlderValkey,
        // Only Redis announces no version.
        FieldFormat::Unknown if is_short || dialect == RdbDialect::NewerRedis => Audience::NewerRedis,
        FieldFormat::Unknown => Audience::Redis,
    }
}

/// The replicas of one transfer.
#[derive(Debug, Default)]
struct Group {
    /// The number of replicas that remain.
    left: AtomicUsize,
    /// Cancels the snapshot when the last replica is gone.
    cancel: Arc<CancelToken>,
    /// The snapshot has been read to its end, so it holds no memory any more.
    is_read: AtomicBool,
}

impl Transfers {
    pub(super) fn new(threads: LoopHandle<WorkerEvent>) -> Self {
        Self { threads, running: BTreeMap::new(), stall: Stall::default(), is_short: false }
    }

    /// Cancels the transfer to this replica.
    pub fn cancel(&mut self, id: ReplicaId) {
        let Some(Running { cancel, group, .. }) = self.running.remove(&id) else { return };
        cancel.store(true, Ordering::Relaxed);
        if group.left.fetch_sub(1, Ordering::Relaxed) == 1 {
            group.cancel.cancel();
        }
    }

    /// Lets the thread send a held snapshot, which is committed now.
    pub(super) fn release(&mut self, id: ReplicaId) {
        if let Some(release) = self.running.get_mut(&id).and_then(|running| running.release.take()) {
            // The send fails only if the thread could not start, which has already been reported.
            let _ = release.send(());
        }
    }

    /// Begins full syncs to the replicas that wait for one.
    pub(super) fn begin(&mut self, cx: &mut Context) {
        if cx.engine.core.script_suspended() {
            // The data is in the middle of a change; the next tick asks again.
            return;
        }
        cx.membership.catch_up(cx.engine);
        cx.engine.core.begin_log_reader();
        let replicas = cx.membership.replicas();
        let waiting: Vec<ReplicaId> = replicas.readers().filter(|(_, r)| r.is_waiting()).map(|(id, _)| id).collect();
        // Wait for a replica whose connection is about to come back from an I/O thread, so that it can share the transfer. The next tick
        // asks again.
        for id in waiting.iter().filter_map(|id| super::conn_of(cx, *id)).collect::<Vec<_>>() {
            if cx.connections.get(id).is_some_and(|conn| !conn.is_sending())
                && cx.connections.net_mut().is_delegated(id)
            {
                return;
            }
        }
        // Replicas that need the same data in the same format share a transfer.
        let mut planned = BTreeMap::new();
        let is_short = waiting.into_iter().any(|id| self.plan(cx, id, &mut planned) == Err(Delay::NoDescriptor));
        if !std::mem::replace(&mut self.is_short, is_short) && is_short {
            log!(
                Warning,
                "Replicas wait for their full sync until others end: the limit of open files has no room for more. Raise it (ulimit -n) or lower maxclients"
            );
        }
        for (kind, transfer) in planned {
            self.spawn(cx, kind, transfer);
        }
    }

    /// Adds a replica to the transfer of its kind. After a delay the next tick tries again.
    fn plan(&mut self, cx: &mut Context, id: ReplicaId, planned: &mut BTreeMap<Kind, Planned>) -> Result<(), Delay> {
        let key = client_of(cx.engine, id).ok_or(Delay::NotReady)?;
        let conn_id = cx.conn_of(key).ok_or(Delay::NotReady)?;
        if cx.connections.get(conn_id).is_none_or(|conn| conn.is_sending())
            || !cx.engine.clients()[key].out.buf.is_empty()
        {
            cx.connections.touch(conn_id);
            return Err(Delay::NotReady);
        }
        let lease = || Lease::take(cx.engine.config()).ok_or(Delay::NoDescriptor);
        let (for_socket, for_file) = (lease()?, lease()?);
        let connection = cx.connections.net_mut().lend(conn_id).ok_or(Delay::NotReady)?;
        let repl::Transfer { line, by_mark, is_held } =
            cx.membership.change(cx.engine, |member, now| member.begin_transfer(now, id)).ok_or(Delay::NotReady)?;
        let cancel = Arc::new(AtomicBool::new(false));
        let parts = cx.membership.replicas().contact(id).map_or(Parts::All, |contact| contact.parts);
        let contact = cx.membership.replicas().contact(id);
        let keyspace = &cx.engine.store().keyspace;
        let audience = audience_of(contact, cx.engine.config().rdb_dialect)
            .widest(keyspace.stream_format(), keyspace.has_expiring_fields());
        let awaits_commit = cx.membership.replicas().reader(id).is_some_and(repl::Progress::awaits_commit);
        let sole_reader = (awaits_commit || contact.is_some_and(|contact| contact.data_only)).then_some(id);
        let used_bytes = cx.engine.store().meter.used() as u64;
        let is_hurried = by_mark && contact.is_some_and(|contact| contact.capabilities.has_ample_room(used_bytes));
        let is_compressed = by_mark && contact.is_some_and(|contact| contact.is_compressed);
        let (release, released) = is_held.then(channel).unzip();
        let first = Planned { group: Arc::default(), targets: Vec::new(), lease: for_file, release: released };
        let Planned { group, targets, .. } =
            planned.entry(Kind { by_mark, is_compressed, is_hurried, parts, audience, sole_reader }).or_insert(first);
        group.left.fetch_add(1, Ordering::Relaxed);
        let has_begun = Arc::new(Mutex::new(by_mark && !is_held));
        let sent = Arc::<AtomicU64>::default();
        let running = Running {
            has_begun: has_begun.clone(),
            cancel: cancel.clone(),
            sent: sent.clone(),
            group: group.clone(),
            release,
        };
        self.running.insert(id, running);
        let writer = BlockingWriter::new(connection, self.stall.clone(), cancel);
        targets.push(Target { id, has_begun, line, sent, socket: Ok((writer, for_socket)) });
        Ok(())
    }

    fn spawn(&mut self, cx: &mut Context, kind: Kind, Planned { group, targets, lease, release }: Planned) {
        let Kind { by_mark, is_compressed, is_hurried, parts, audience, .. } = kind;
        let replicas = cx.membership.replicas();
        let names: Vec<String> =
            targets.iter().filter_map(|t| replicas.contact(t.id)).map(|contact| contact.to_string()).collect();
        log!(
            Notice,
            "Starting BGSAVE for SYNC with target: {} ({})",
            if by_mark { "replicas sockets" } else { "disk" },
            names.join(", ")
        );
        let begun_ns = crate::os::clock::monotonic_ns();
        let mut options = dataset::save_options(cx.engine, cx.membership);
        options.cancel = Some(group.cancel.clone());
        options.add_open_slots(cx.engine.core.open_slots());
        options.audience = audience;
        // zstd finds less in values that LZF has compressed one by one. But the replica stores what zstd gives back.
        options.compress &= !(is_compressed && is_hurried);
        if parts == Parts::Nothing {
            options.leave_functions_out();
        }
        let keyspace = &cx.engine.store().keyspace;
        let snapshot = match parts {
            Parts::All => keyspace.snapshot(),
            Parts::Functions | Parts::Nothing => keyspace::Keyspace::new(keyspace.databases()).snapshot(),
        };
        self.set_timeout(cx.engine.config());
        let waiting: Vec<ReplicaId> = targets.iter().map(|target| target.id).collect();
        let dir = cx.engine.config().dir.get().to_owned();
        // Reserve disk space for a save. The memory in use is an upper bound for the size of a data file.
        let reserve = cx.engine.store().meter.used() as u64;
        let nice = cx.engine.config().background_nice.get();
        log!(Notice, "Background RDB transfer started by thread rk-sync");
        let work = move |handle: &LoopHandle<_>| {
            let (_registered, _lease) = (keyspace::memory::register_snapshot_reader(), lease);
            crate::os::process::lower_priority(nice);
            let ids: Vec<_> = targets.iter().map(|target| (target.id, target.has_begun.clone())).collect();
            let mut outputs = Outputs { targets, bytes: 0 };
            let mut encoder = is_compressed.then(SnapshotEncoder::default);
            let result = if release.is_some_and(|release| release.recv().is_err()) {
                Err(TransferError::Failed("the snapshot was never committed".into()))
            } else if by_mark {
                for (_, has_begun) in &ids {
                    *has_begun.lock().unwrap_or_else(PoisonError::into_inner) = true;
                }
                let (mut writer, data) = spool::channel(Path::new(&dir), reserve);
                if is_hurried {
                    writer.hurry();
                }
                read_ahead(snapshot, options, writer, group, nice)
                    .and_then(|()| transfer_by_mark(&mut outputs, data, encoder.as_mut()))
            } else {
                let sending = || {
                    group.is_read.store(true, Ordering::Relaxed);
                    for (replica, has_begun) in &ids {
                        *has_begun.lock().unwrap_or_else(PoisonError::into_inner) = true;
                        handle.send(WorkerEvent::TransferSending(*replica));
                    }
                };
                transfer_by_length(&mut outputs, snapshot, &options, &dir, &sending)
            };
            let Outputs { targets, bytes } = outputs;
            let left = targets.iter().filter(|target| target.socket.is_ok()).count();
            match if result.is_ok() { left } else { 0 } {
                _ if !by_mark => {}
                0 => log!(Notice, "Diskless rdb transfer ended early, no replica received all data"),
                _ => log!(Notice, "Diskless rdb transfer, all data sent, {left} replicas still up"),
            }
            for target in targets {
                let error = target.socket.err().or_else(|| result.as_ref().err().cloned());
                if let Some(encoder) = encoder.as_ref().filter(|_| error.is_none()) {
                    handle.send(WorkerEvent::SnapshotCompressed(encoder.sizes()));
                }
                handle.send(WorkerEvent::Transferred(target.id, error.map_or(Ok(bytes), Err)));
            }
        };
        crate::os::worker::start("rk-sync", self.threads.clone(), work, |why| {
            let ended = |replica| WorkerEvent::Transferred(replica, Err(TransferError::Failed(why.to_owned())));
            waiting.into_iter().map(ended).collect()
        });
        dataset::note_snapshot_pause(cx.engine, begun_ns);
    }

    /// Once a second: replicas whose data file is being made get an empty line each, to show that this server is alive.
    pub fn keep_alive(&self, cx: &mut Context) {
        for (id, running) in &self.running {
            let has_begun = running.has_begun.lock().unwrap_or_else(PoisonError::into_inner);
            let conn = client_of(cx.engine, *id).and_then(|key| cx.conn_of(key));
            if !*has_begun && let Some(conn) = conn {
                // If the send buffer is full, the replica still has earlier heartbeats to read.
                cx.connections.net_mut().send_if_room(conn, b"\n");
            }
        }
    }

    /// Each tick: tells the member how many bytes each replica's transfer has sent since the last tick, and what its
    /// snapshot holds.
    pub(super) fn report_flow(&self, cx: &mut Context) {
        for (&replica, running) in &self.running {
            let bytes = running.sent.swap(0, Ordering::Relaxed);
            if bytes > 0 {
                cx.handle(member::Event::Replication(repl::Event::TransferFlows { replica, bytes }));
            } else if !running.group.is_read.load(Ordering::Relaxed) {
                let bytes = cx.engine.store().keyspace.kept() as u64;
                cx.handle(member::Event::Replication(repl::Event::SnapshotHolds { replica, bytes }));
            }
        }
    }

    /// Applies `repl-timeout`, also to running transfers.
    pub fn set_timeout(&self, config: &Config) {
        let seconds = config.repl_timeout.get().max(1) as u64;
        self.stall.set(Duration::from_secs(seconds));
    }

    /// A transfer thread has ended.
    pub(super) fn ended(&mut self, cx: &mut Context, replica: ReplicaId, result: Result<u64, TransferError>) {
        self.running.remove(&replica);
        cx.handle(member::Event::Replication(repl::Event::TransferEnded { replica, result }));
    }
}

fn failure(error: &std::io::Error) -> TransferError {
    let text = error.to_string();
    if error.kind() == std::io::ErrorKind::TimedOut {
        TransferError::Stalled(text)
    } else {
        TransferError::Failed(text)
    }
}

/// One replica of a transfer.
struct Target {
    id: ReplicaId,
    has_begun: Arc<Mutex<bool>>,
    line: String,
    sent: Arc<AtomicU64>,
    /// The replica's socket, or why the replica was dropped. Dropping the socket frees its descriptor at once, however long the other
    /// replicas take.
    socket: Result<(BlockingWriter, Lease), TransferError>,
}

impl Target {
    fn write_all(&mut self, bytes: &[u8]) {
        // A big value takes long on a slow link, so progress is counted within it.
        for piece in bytes.chunks(PIECE_BYTES) {
            let Ok((writer, _)) = &mut self.socket else { return };
            match writer.write_all(piece) {
                Ok(()) => _ = self.sent.fetch_add(piece.len() as u64, Ordering::Relaxed),
                Err(error) => self.socket = Err(failure(&error)),
            }
        }
    }
}

/// Writes the same bytes to all replicas of a transfer. A replica that fails is dropped, and the transfer ends when all
/// have failed.
struct Outputs {
    targets: Vec<Target>,
    bytes: u64,
}

impl Outputs {
    fn write_all(&mut self, bytes: &[u8]) -> Result<(), TransferError> {
        for target in &mut self.targets {
            sys::scheduling::preemption_point();
            target.write_all(bytes);
        }
        self.bytes += bytes.len() as u64;
        let any = self.targets.iter().any(|target| target.socket.is_ok());
        if any { Ok(()) } else { Err(TransferError::Failed("no replica is left to send to".into())) }
    }

    fn write_lines(&mut self, after: &str) {
        for target in &mut self.targets {
            let text = format!("{}{after}", target.line);
            target.write_all(text.as_bytes());
        }
    }
}

/// Reads a snapshot into the spool on another thread.
fn read_ahead(
    snapshot: Snapshot,
    options: SaveOptions,
    mut writer: spool::Writer,
    group: Arc<Group>,
    nice: i64,
) -> Result<(), TransferError> {
    let read = move || {
        let _registered = keyspace::memory::register_snapshot_reader();
        crate::os::process::lower_priority(nice);
        let result = write_snapshot(snapshot, &mut writer, &options);
        group.is_read.store(true, Ordering::Relaxed);
        writer.end(result.map_err(TransferError::Failed));
    };
    // A panic drops the writer, which is how the reader learns of it.
    let started = crate::os::worker::run("rk-read", read, || {});
    started.map_err(|error| TransferError::Failed(format!("no thread can read the data: {error}")))?;
    Ok(())
}

fn transfer_by_mark(
    outputs: &mut Outputs,
    mut data: spool::Reader,
    mut encoder: Option<&mut SnapshotEncoder>,
) -> Result<(), TransferError> {
    let mut mark = [0; 20];
    crate::os::fill_random(&mut mark);
    let mark = repl::ReplicationId::from_random(mark);
    outputs.write_lines(&format!("$EOF:{mark}\r\n"));
    let mut buf = Vec::new();
    while data.next(&mut buf)? {
        outputs.write_all(encoder.as_mut().map_or(&buf, |encoder| encoder.encode(&buf)))?;
    }
    if let Some(encoder) = encoder {
        outputs.write_all(encoder.finish())?;
    }
    outputs.write_all(mark.as_str().as_bytes())
}

fn transfer_by_length(
    outputs: &mut Outputs,
    snapshot: Snapshot,
    options: &SaveOptions,
    dir: &str,
    sending: &dyn Fn(),
) -> Result<(), TransferError> {
    let path = Path::new(dir).join(format!("temp-sync-{}-{:?}.rdb", std::process::id(), std::thread::current().id()));
    let result = send_file(outputs, snapshot, options, &path, sending);
    let _ = RealDisk.remove(&path);
    result
}

fn send_file(
    outputs: &mut Outputs,
    snapshot: Snapshot,
    options: &SaveOptions,
    path: &Path,
    sending: &dyn Fn(),
) -> Result<(), TransferError> {
    let text = |error: std::io::Error| TransferError::Failed(format!("temporary file {}: {error}", path.display()));
    let file = write_file(snapshot, options, path).map_err(TransferError::NoFile)?;
    let len = file.stat().map_err(text)?.len;
    let mut file = Cursor::new(file);
    sending();
    outputs.write_lines(&format!("${len}\r\n"));
    let mut buf = vec![0; 64 << 10];
    loop {
        let n = file.read(&mut buf).map_err(text)?;
        if n == 0 {
            return Ok(());
        }
        outputs.write_all(&buf[..n])?;
    }
}

/// Writes a snapshot to a new file that only its owner may read, and returns the file.
fn write_file(snapshot: Snapshot, options: &SaveOptions, path: &Path) -> Result<persist::disk::Handle, String> {
    let file = RealDisk.open(path, Mode::CreatePrivate).map_err(|e| format!("{}: {e}", path.display()))?;
    write_snapshot(snapshot, &mut BackgroundFile(Appender::new(file.clone(), options.syncs_incrementally)), options)?;
    Ok(file)
}
