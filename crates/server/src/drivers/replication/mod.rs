//! The driver of replication: the sockets, threads and files behind the member's [`repl::Action`]s.
//!
//! | toward | file | has |
//! |---|---|---|
//! | our primary | `link.rs`, `receive.rs`, `start_file.rs` | the connection, and the thread that receives a full sync |
//! | our primary | `tee.rs`, `new_base.rs` | the file of a full sync as the base of the append-only file |
//! | our primary | `renewal.rs` | a new login for a working link |
//! | our primary | `keeping.rs`, `kept_files.rs` | the copies of data that its full syncs have replaced |
//! | our replicas | `transfers.rs`, `spool.rs` | the threads that send full syncs |
//! | our replicas | `feeding.rs`, `spill.rs` | the stream, and the part of the log that is on the disk |
//! | both | `compressing.rs` | which links are compressed |

mod candidates;
mod compressing;
mod feeding;
mod keeping;
mod kept_files;
pub mod link;
mod new_base;
mod product;
mod receive;
mod renewal;
pub mod spill;
mod spool;
mod start_file;
mod successor;
mod tee;
mod transfers;

use crate::config::handover_file::{HandoverFile, keeps_role_in_configuration};
use crate::config::{Rewrite, rewrite_file, save_handover};
use crate::dispatch::membership::{client_of, replica_id};
use crate::dispatch::{self, Context};
use crate::io::Peer;
use crate::os::file_thread::{self, Latest};
use crate::os::freer::Freer;
use crate::os::log::{self, log};
use crate::os::worker::LoopHandle;
use compression::{Sizes, StreamEncoder};
use datafiles::disk::RealDisk;
use engine::clients::ClientKey;
use engine::engine::Engine;
use kept_files::KeptFiles;
use link::PrimaryLink;
use member::Event;
use net::ConnId;
use persist::disk::{Disk, Mode};
use repl::{Action, ReplicaId, TransferError};
use spill::Spill;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use transfers::Transfers;

/// What this driver's threads report.
pub enum WorkerEvent {
    /// The primary's name has been resolved for this attempt.
    Resolved(u64, io::Result<Vec<SocketAddr>>),
    /// A copy of the data file that the server started with has been kept.
    StartFileKept,
    /// The copies of replaced data have been listed, or could not be.
    CopiesSeen(Option<kept_files::Summary>),
    /// The full sync of this attempt is complete in this file. Its data is being built.
    SyncReceived(u64, PathBuf),
    /// The full sync of this attempt has ended.
    SyncLoaded(u64, Result<Box<receive::Received>, receive::Failure>),
    /// A new login has been tried on the primary.
    LoginTried(renewal::Trial),
    /// The primary has been asked whether it is another product.
    ProductFound(product::Finding),
    /// The replica that was asked to take over has refused or was unreachable, for this reason.
    SuccessorRefused(String),
    /// The file for a replica's full sync is written, and is being sent.
    TransferSending(ReplicaId),
    /// A replica has been sent a compressed snapshot.
    SnapshotCompressed(Sizes),
    /// A full sync to a replica has ended, after this many bytes.
    Transferred(ReplicaId, Result<u64, TransferError>),
}

impl WorkerEvent {
    /// Whether handling this event replaces the data.
    pub fn replaces_data(&self) -> bool {
        matches!(self, Self::SyncReceived(..) | Self::SyncLoaded(..))
    }
}

/// A full sync has replaced the data, so the data file is out of date.
pub enum Received {
    /// This file holds the new data.
    File(PathBuf),
    /// The new data is in no file.
    Memory,
    /// The new data is being loaded from a file that may become the base of the append-only file.
    Pending,
    /// The append-only file has taken the file of the new data.
    Base {
        /// The number of keys in it.
        keys: u64,
    },
}

/// The I/O of replication: the link to the primary, and the transfers to replicas.
pub struct Replication {
    /// The link to our primary.
    pub link: PrimaryLink,
    /// The full syncs to our replicas.
    pub transfers: Transfers,
    /// The copies of data that full syncs have replaced.
    pub kept: KeptFiles,
    /// Keeps the role after a handover, if the configuration file cannot.
    pub handover: HandoverFile,
    spill: Spill,
    threads: LoopHandle<WorkerEvent>,
}

impl Replication {
    /// No link and no replicas yet.
    pub fn new(engine: &Engine, handover: HandoverFile, threads: LoopHandle<WorkerEvent>, freer: Freer) -> Self {
        Self {
            link: PrimaryLink::new(threads.clone(), freer, dispatch::dataset::data_path(engine)),
            kept: KeptFiles::find(engine),
            transfers: Transfers::new(threads.clone()),
            handover,
            spill: Spill::default(),
            threads,
        }
    }

    /// The timers that run once a second.
    pub fn each_second(&mut self, cx: &mut Context) {
        self.transfers.keep_alive(cx);
        self.link.ask_product(cx);
        self.link.drop_if_outdated(cx);
        compressing::reconnect_outdated_replica(cx);
    }

    /// Carries out a replication action of the member.
    pub fn run(&mut self, cx: &mut Context, action: Action) {
        match action {
            Action::Log { level, text } => log::write(level.into(), &text),
            Action::Connect { attempt } => self.link.find_primary(cx, attempt),
            Action::Send { attempt, bytes } => self.link.send(cx, attempt, bytes),
            Action::Receive { attempt } => self.link.announce(attempt),
            Action::Stream { attempt, rest } => self.link.stream_follows(cx, attempt, rest),
            Action::CloseLink => self.link.close(cx),
            Action::Acknowledge => self.link.acknowledge(cx),
            Action::ReportArrival(offset) => self.link.send_acknowledgement(cx, Some(offset)),
            Action::CloseReplica(replica) => {
                if let Some(id) = conn_of(cx, replica) {
                    cx.close(id);
                }
            }
            Action::CutOff(replica) => {
                if let Some(id) = conn_of(cx, replica) {
                    dispatch::close_for_output(cx, id);
                }
            }
            Action::Transfer => self.transfers.begin(cx),
            Action::ReleaseTransfer(replica) => self.transfers.release(replica),
            // The role may have changed since the action was queued.
            Action::Append(signal) if cx.engine.propagation().enabled => {
                cx.engine.core.propagate_raw(&signal.encode(cx.engine.store().now_ms));
                cx.membership.catch_up(cx.engine);
            }
            Action::Append(_) => {}
            Action::SaveRole | Action::SaveHandover if !keeps_role_in_configuration(cx.engine.config()) => {}
            Action::SaveRole => {
                if let Err(error) = rewrite_file(cx.engine, &mut self.handover, Rewrite::Role) {
                    log!(Warning, "The configuration file still has the role from before the fail-over: {error}");
                }
            }
            Action::SaveHandover => save_handover(cx.engine, &mut self.handover),
            Action::AskToTakeOver(host, port) => successor::ask(cx, &self.threads, host, port),
            Action::KeepAlive(replica) => {
                let (Some(key), Some(id)) = (client_of(cx.engine, replica), conn_of(cx, replica)) else { return };
                // The replica's transfer may have begun since the action was queued. The newline would then follow the data, and count as a
                // byte of the stream.
                let is_waiting = cx.membership.replicas().reader(replica).is_some_and(repl::Progress::is_waiting);
                if is_waiting && cx.engine.clients()[key].out.buf.is_empty() {
                    cx.engine.clients_mut()[key].out.raw(b"\n");
                }
                cx.connections.touch(id);
            }
        }
    }

    /// Takes a thread's report.
    pub fn report(&mut self, cx: &mut Context, event: WorkerEvent) -> Option<Received> {
        match event {
            WorkerEvent::Resolved(attempt, result) => self.link.resolved(cx, attempt, result),
            WorkerEvent::LoginTried(trial) => self.link.login_tried(cx, trial),
            WorkerEvent::ProductFound(finding) => self.link.product_found(cx, finding),
            WorkerEvent::SuccessorRefused(why) => cx.handle(Event::Replication(repl::Event::SuccessorRefused(why))),
            WorkerEvent::CopiesSeen(summary) => self.kept.seen(cx.engine.core.steady_ms(), summary),
            WorkerEvent::StartFileKept => cx.handle(Event::StartFileKept),
            WorkerEvent::SyncReceived(attempt, path) => return self.link.sync_received(cx, attempt, path),
            WorkerEvent::SyncLoaded(attempt, result) => return self.link.sync_loaded(cx, attempt, result),
            WorkerEvent::TransferSending(replica) => {
                cx.handle(Event::Replication(repl::Event::TransferSending { replica }))
            }
            WorkerEvent::SnapshotCompressed(sizes) => {
                cx.engine.stats_mut().repl_compressed_out.add(sizes.plain, sizes.compressed);
            }
            WorkerEvent::Transferred(replica, result) => self.transfers.ended(cx, replica, result),
        }
        None
    }

    /// The timers that run on each tick.
    pub fn tick(&mut self, cx: &mut Context) {
        self.link.skip_silent_address(cx);
        self.kept.tick(cx.engine, &self.threads);
        self.spill.close_unused(cx.membership.log());
        cx.membership.feeder().set_can_spill(self.spill.works());
        self.transfers.report_flow(cx);
        report_disk_room(cx);
        reconnect_new_voters(cx);
    }

    /// Rule 64: after a batch, passes on whether any replica has somebody who waits for messages.
    #[inline]
    pub fn follow_listeners(&self, cx: &mut Context) {
        if cx.engine.core.status().leads_quorum {
            cx.engine.relayed.allow_deferred_messages(&mut cx.engine.core, !cx.membership.replicas().have_listeners());
        } else {
            self.link.announce_listeners(cx);
        }
    }

    /// Sends each replica what the log holds for it.
    #[inline]
    pub fn feed(&mut self, cx: &mut Context, may_flush: bool) {
        feeding::feed_replicas(cx, &self.spill, may_flush);
    }

    /// Drops what nobody needs from the log, and moves what only slow replicas need to the disk.
    #[inline]
    pub fn trim_log(&mut self, cx: &mut Context) {
        let mut feeder = cx.membership.feeder();
        if let Some(window) = feeder.trim() {
            // Reserve disk space for a save. The memory in use is an upper bound for the size of a data file.
            let reserve = cx.engine.store().meter.used() as u64;
            self.spill.move_out(&mut feeder, window, cx.engine.config().dir.get(), reserve);
        }
    }

    /// The memory, in bytes, of blocks that have left the log and are still to be written to the spill file.
    #[inline]
    pub fn spilling_bytes(&self, log: &repl::Log) -> usize {
        self.spill.lent_bytes(log)
    }
}

/// A client has become a replica: from now on its connection is fed from the log.
pub fn replica_attached(cx: &mut Context, key: ClientKey) {
    let Some(id) = cx.conn_of(key) else { return };
    let replica = replica_id(cx.engine, key);
    let framing = replica.and_then(|replica| compressing::framing_for(cx, replica));
    if let Some(conn) = cx.connections.get_mut(id) {
        conn.peer = Peer::Replica;
        conn.encoder = framing.map(|framing| Box::new(StreamEncoder::new(framing)));
    }
    if let Some(replica) = replica.filter(|_| framing.is_some()) {
        cx.membership.contact_mut(replica, "").is_compressed = true;
    }
    // Take the socket back from its I/O thread, so that the stream is sent before the replies to clients.
    cx.connections.net_mut().recall(id);
    if cx.engine.config().repl_disable_tcp_nodelay
        && let Some(Err(error)) = cx.connections.net().fd(id).map(|fd| net::set_nodelay(fd, false))
    {
        log!(Verbose, "Can't turn TCP_NODELAY off for a replica: {error}");
    }
    cx.connections.touch(id);
}

/// Disconnects the replicas whose user has just been given the right to vote. A replica offers to be a voter only in its handshake, so it
/// must connect again.
fn reconnect_new_voters(cx: &mut Context) {
    let clients = cx.membership.replicas_without_right().filter_map(|replica| client_of(cx.engine, replica));
    let allowed: Vec<ClientKey> = clients.filter(|key| cx.engine.core.client_may_replace_primary(*key)).collect();
    for key in allowed {
        if let Some(id) = cx.conn_of(key) {
            cx.close(id);
        }
    }
}

/// Tells the member the free disk space, so that old append-only files kept for replicas are removed before the disk fills.
fn report_disk_room(cx: &mut Context) {
    static FREE_BYTES: Latest<u64> = Latest::new(&file_thread::DATA);

    if cx.membership.aof().retained_bytes() == 0 {
        return;
    }

    let path = cx.engine.config().appenddirname.0.clone();
    // A disk that cannot be measured counts as full.
    let measure = move || RealDisk.open(path.as_ref(), Mode::Read).and_then(|folder| folder.space()).unwrap_or(0);
    let Some(free_bytes) = FREE_BYTES.refresh(measure) else { return };

    // Reserve disk space for a save. The memory in use is an upper bound for the size of a data file.
    cx.handle(Event::DiskRoom(free_bytes.saturating_sub(cx.engine.store().meter.used() as u64)));
}

/// The free space in the folder that receives a full sync. A disk that cannot be measured counts as full.
fn free_bytes_for_sync(dir: &str) -> u64 {
    static FREE_BYTES: Latest<u64> = Latest::new(&file_thread::DATA);

    let path = PathBuf::from(dir);
    let measure = move || RealDisk.open(&path, Mode::Read).and_then(|folder| folder.space()).unwrap_or(0);
    FREE_BYTES.refresh(measure).unwrap_or(0)
}

fn conn_of(cx: &Context, replica: ReplicaId) -> Option<ConnId> {
    cx.conn_of(client_of(cx.engine, replica)?)
}
