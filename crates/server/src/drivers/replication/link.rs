//! The socket and the threads of the link to our primary. The member decides when to connect and what to send.
//!
//! ```text
//!   find (a thread resolves the name) ─► connect ─► handshake ─┬─► the stream, run like a client's requests
//!                                                              └─► a thread receives and builds the data ─► the stream
//! ```

use super::candidates::Candidates;
use super::compressing::Announced;
use super::keeping::Keeping;
use super::kept_files::Place;
use super::new_base::{self, Header};
use super::product::{Finding, Product};
use super::receive::{self, Arrival, Failure, Reception};
use super::renewal::{ReloginMethod, Renewal, Trial};
use super::tee::{self, Folders};
use super::{Received, WorkerEvent, start_file};
use crate::config::Login;
use crate::dispatch::{Context, dataset};
use crate::io::Peer;
use crate::listening::encryption::TLS_HINT;
use crate::os::dialer::{self, Age};
use crate::os::freer::{Freer, Size};
use crate::os::log::log;
use crate::os::process;
use crate::os::worker::{self, LoopHandle};
use datafiles::disk::RealDisk;
use engine::clients::ClientFlags;
use net::{ConnId, DataSlot, SendFlags};
use persist::disk::Disk;
use repl::{Event, Identity, LinkState, OldData};
use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// A TLS handshake that has waited this long suggests a plain port. A younger one may just be cut short by an election.
const STALLED_HANDSHAKE_MS: i64 = 900;

/// The state of the current attempt to follow the primary.
pub struct PrimaryLink {
    threads: LoopHandle<WorkerEvent>,
    freer: Freer,
    /// The data file that the server started with. `CONFIG SET` may name another one later.
    start_file: PathBuf,
    attempt: u64,
    conn: Option<ConnId>,
    /// The primary's addresses, while the attempt is connecting.
    candidates: Candidates,
    /// The primary's name and the address last tried for it. Cleared once that address begins to send the stream.
    unproven: Option<(member::HostPort, SocketAddr)>,
    /// When the attempt began to open its connection, on the steady clock.
    opened_ms: i64,
    /// Whether the attempt's connection is encrypted.
    is_encrypted: bool,
    announced: Announced,
    /// An acknowledgement on this link has named a priority. All later ones do too, or the primary would miss a return to the default.
    has_sent_priority: Cell<bool>,
    /// The primary has been told on this link that nobody here waits for messages.
    has_denied_listeners: Cell<bool>,
    renewal: Renewal,
    product: Product,
    /// The primary is about to send its data. Reception begins after this round's events, because some of them may hold its first bytes.
    is_announced: bool,
    /// The thread that receives the data.
    reception: Option<Incoming>,
    /// [`Incoming::file`] of a full sync that has ended before its data was built.
    unloaded_file: Option<PathBuf>,
    /// The last full sync that was received whole.
    pub last_sync: Option<LastSync>,
    /// All full syncs that were received whole, by [`SyncReason`].
    pub sync_totals: [SyncTotal; SyncReason::ALL.len()],
}

/// Why a replica needed a full sync.
#[derive(Clone, Copy, Debug)]
pub enum SyncReason {
    /// The replica had no replication position to continue from.
    NoData,
    /// The primary refused a partial resync.
    Refused,
}

impl SyncReason {
    /// All reasons, in their order.
    pub const ALL: [Self; 2] = [Self::NoData, Self::Refused];

    /// The reason's name in `INFO` and in metric labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoData => "nodata",
            Self::Refused => "refused",
        }
    }
}

/// The totals of several full syncs.
#[derive(Debug, Default)]
pub struct SyncTotal {
    /// The number of full syncs.
    pub count: u64,
    /// How long they took together, milliseconds.
    pub took_ms: i64,
}

/// A full sync that was received whole.
#[derive(Debug)]
pub struct LastSync {
    /// Why it was needed.
    pub reason: SyncReason,
    /// How the data was received: through the `disk`, or straight into `memory`.
    pub way: &'static str,
    /// How long it took, from the announcement to the first byte of the stream, milliseconds.
    pub took_ms: i64,
    /// Bytes received.
    pub bytes: u64,
    /// Keys loaded.
    pub keys: u64,
}

/// A full sync that is being received.
#[derive(Debug)]
struct Incoming {
    cancel: Arc<AtomicBool>,
    arrival: Arc<Arrival>,
    since_ms: i64,
    was_refused: bool,
    to_disk: bool,
    /// The complete file that is being loaded, if it may become the base of the append-only file.
    file: Option<PathBuf>,
}

fn report(cx: &mut Context, event: Event) {
    cx.handle(member::Event::Replication(event));
}

impl PrimaryLink {
    pub(super) fn new(threads: LoopHandle<WorkerEvent>, freer: Freer, start_file: PathBuf) -> Self {
        Self {
            threads,
            freer,
            start_file,
            attempt: 0,
            conn: None,
            candidates: Candidates::default(),
            unproven: None,
            opened_ms: 0,
            is_encrypted: false,
            announced: Announced::default(),
            has_sent_priority: Cell::new(false),
            has_denied_listeners: Cell::new(false),
            renewal: Renewal::default(),
            product: Product::default(),
            is_announced: false,
            reception: None,
            unloaded_file: None,
            last_sync: None,
            sync_totals: Default::default(),
        }
    }

    /// The progress of the full sync that is being received.
    pub fn arrival(&self) -> Option<&Arrival> {
        self.reception.as_ref().map(|incoming| &*incoming.arrival)
    }

    // Connecting.

    /// Finds the primary's address and connects to it.
    pub(super) fn find_primary(&mut self, cx: &mut Context, attempt: u64) {
        let Some(primary) = cx.membership.primary().cloned() else { return };
        self.attempt = attempt;
        if let Some((name, address)) = &self.unproven {
            dialer::avoid(name, *address);
        }

        if let Some(address) = dialer::literal(&primary) {
            return self.resolved(cx, attempt, Ok(vec![address]));
        }

        // A cached address may be stale. Only a member of a commit quorum verifies whose data it takes, so any other replica needs a fresh
        // lookup.
        let age = if cx.membership.group().is_some() { Age::Any } else { Age::Fresh };
        dialer::start(&self.threads, primary, age, move |result| WorkerEvent::Resolved(attempt, result));
    }

    pub(super) fn resolved(&mut self, cx: &mut Context, attempt: u64, result: io::Result<Vec<SocketAddr>>) {
        if attempt != cx.membership.attempt() {
            return;
        }
        match result {
            Ok(addresses) => {
                self.candidates = self.choose_candidates(cx, addresses);
                self.connect(cx);
            }
            Err(error) => self.unreachable(cx, &error),
        }
    }

    /// Chooses the addresses to try. If an address of the primary's name has just failed, a voter also tries the name's former addresses.
    /// Otherwise a wrong DNS record would stop the group: the primary's outgoing links still work, so it would win each election and never
    /// commit. This is safe because a voter takes no data from a server outside its group.
    fn choose_candidates(&mut self, cx: &Context, addresses: Vec<SocketAddr>) -> Candidates {
        let Some((name, failed)) = self.unproven.take() else { return Candidates::new(addresses) };
        let has_name_failed = cx.membership.primary() == Some(&name) && addresses.contains(&failed);
        if has_name_failed && cx.membership.is_voter() {
            return Candidates::with_former(dialer::former(&name), addresses);
        }
        Candidates::new(addresses)
    }

    /// Connects to the next address of the primary, in place of the one that was being tried.
    fn connect(&mut self, cx: &mut Context) {
        if let Some(id) = self.conn.take() {
            cx.discard(id);
        }

        let host = cx.membership.primary().map_or("", |(host, _)| host);
        let connector = cx.encryption.connector(cx.engine.config()).map(|all| all.for_host(host));

        let mut failure = io::Error::other("the name has no address");
        while let Some(addr) = self.candidates.advance(cx.engine.core.steady_ms()) {
            match cx.connections.connect(Peer::Primary, addr, cx.engine.config().bind_source_addr.0, connector.as_ref())
            {
                Ok(id) => {
                    self.conn = Some(id);
                    self.is_encrypted = connector.is_some();
                    self.unproven = cx.membership.primary().map(|primary| (primary.clone(), addr));
                    self.renewal.address = Some(addr);
                    self.opened_ms = cx.engine.core.steady_ms();
                    return log!(Notice, "MASTER <-> REPLICA sync started");
                }
                Err(error) => failure = error,
            }
        }
        self.unreachable(cx, &failure);
    }

    fn unreachable(&self, cx: &mut Context, error: &io::Error) {
        let name = cx.membership.primary().map_or(String::new(), |(host, port)| format!("{host}:{port}"));
        log!(Warning, "Unable to connect to MASTER {name}: {error}");
        report(cx, Event::LinkFailed { attempt: self.attempt });
    }

    /// Tries the primary's next address if the current one stays silent.
    pub(super) fn skip_silent_address(&mut self, cx: &mut Context) {
        if let Some(addr) = self.candidates.take_overdue(cx.engine.core.steady_ms()) {
            log!(Notice, "The address {addr} of the MASTER does not answer, trying the next");
            self.connect(cx);
        }
    }

    /// The connection to the primary is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, id: ConnId, result: io::Result<()>) {
        if self.conn != Some(id) {
            return;
        }
        if let Err(error) = result {
            if self.candidates.has_more() {
                log!(Notice, "One address of the MASTER failed, trying the next: {error}");
                return self.connect(cx);
            }
            log!(Warning, "Error condition on socket for SYNC: {error}");
            return report(cx, Event::LinkFailed { attempt: self.attempt });
        }

        self.candidates = Candidates::default();
        log!(Notice, "Non blocking connect for SYNC fired the event.");

        let config = cx.engine.config();
        self.renewal.login = crate::config::login(config);
        let login = self.renewal.login.clone().unwrap_or_default();
        self.announced = Announced::of(config);
        self.has_sent_priority.set(false);
        self.has_denied_listeners.set(false);

        let identity = Identity {
            zone: self.announced.zone.clone(),
            site: config.site.0.clone(),
            reads_zstd: self.announced.reads_zstd,
            port: crate::config::member::announced_port(config),
            announce_ip: config.replica_announce_ip.get().to_owned(),
            user: login.user,
            password: login.password,
            version: repl::FieldFormat::ANNOUNCED.to_owned(),
            group_name: config.group_name,
            room_mb: super::free_bytes_for_sync(config.dir.get()) >> 20,
            ..Identity::default()
        };

        if let Err(error) = cx.connections.connected(id) {
            log!(Verbose, "Can't set TCP_NODELAY on the link to the primary: {error}");
        }
        report(cx, Event::LinkOpened { attempt: self.attempt, identity: Box::new(identity) });
    }

    // The handshake.

    pub(super) fn send(&mut self, cx: &mut Context, attempt: u64, bytes: Vec<u8>) {
        let Some(id) = self.conn else { return };
        if attempt != self.attempt {
            return;
        }

        let is_sent = cx.connections.send(id, bytes, SendFlags::default());
        if is_sent {
            self.sent(cx, id);
        }
    }

    /// The kernel has taken what was sent to the primary.
    pub fn sent(&mut self, cx: &mut Context, id: ConnId) {
        if self.conn == Some(id) {
            report(cx, Event::LinkSent { attempt: self.attempt });
        }
    }

    /// The primary has sent something during the handshake.
    pub fn received(&mut self, cx: &mut Context, id: ConnId, slot: DataSlot) {
        if self.conn == Some(id) {
            let bytes = cx.connections.net().data(slot).to_vec();
            report(cx, Event::LinkData { attempt: self.attempt, bytes });
        }
    }

    // The stream.

    /// The primary has granted a partial resync.
    pub(super) fn stream_follows(&mut self, cx: &mut Context, attempt: u64, rest: Vec<u8>) {
        if let Some(id) = self.conn
            && attempt == self.attempt
        {
            self.run_stream(cx, id, rest, None);
        }
    }

    /// From here on the connection's input is run. After a full sync `db` is the database that the stream has selected.
    fn run_stream(&mut self, cx: &mut Context, id: ConnId, rest: Vec<u8>, db: Option<usize>) {
        self.unproven = None;
        let (addr, laddr) = cx.connections.addresses(id);
        let key = cx.engine.core.add_client(addr, laddr, -1);
        let client = &mut cx.engine.clients_mut()[key];
        client.flags.set(ClientFlags::PRIMARY, true);
        client.logged_in = true;
        client.authenticated = true;

        cx.membership.attach_stream(cx.engine, key, self.attempt, db);
        if self.announced.reads_zstd {
            cx.connections.attach_compressed(id, key.0, rest);
        } else {
            cx.connections.attach_client(id, key.0, rest);
        }

        self.product.reset(cx, db.is_none());
        self.ask_product(cx);
    }

    /// Asks whether the primary is another product, unless that is known or does not matter.
    pub(super) fn ask_product(&mut self, cx: &mut Context) {
        self.product.ask(cx, &self.threads, &self.renewal);
    }

    pub(super) fn product_found(&mut self, cx: &mut Context, finding: Finding) {
        self.product.found(cx, finding);
    }

    /// Reports our offsets to the primary.
    pub fn acknowledge(&self, cx: &mut Context) {
        self.send_acknowledgement(cx, None);
    }

    /// Rule 64: tells the primary at once that somebody here has begun to wait for messages.
    #[inline]
    pub fn announce_listeners(&self, cx: &mut Context) {
        if self.has_denied_listeners.get() && has_listeners(cx) {
            self.acknowledge(cx);
        }
    }

    /// Sends `REPLCONF ACK`. `received` is the offset up to which the stream has arrived, if the primary should be told that.
    pub(super) fn send_acknowledgement(&self, cx: &mut Context, received: Option<u64>) {
        let Some(id) = self.conn else { return };
        let Some(key) = cx.membership.stream_client() else { return };
        let (member::quorum::Holding { offset, is_stored }, epoch) = cx.membership.acknowledgement();
        let priority = crate::config::member::priority(cx.engine.config());
        self.has_sent_priority.set(self.has_sent_priority.get() || priority != repl::PRIORITY);

        let denies_listeners = epoch.is_some() && !has_listeners(cx);
        let is_news = self.has_denied_listeners.replace(denies_listeners) != denies_listeners;

        // Primaries of other products ignore the options after `FACK`.
        let options = [
            ("ACK", Some(offset as i64)),
            ("FACK", cx.membership.synced_offset().map(|offset| offset as i64)),
            ("PRIORITY", self.has_sent_priority.get().then_some(priority.into())),
            ("UNSTORED", (!is_stored).then_some(1)),
            ("EPOCH", epoch.map(|epoch| epoch as i64)),
            ("RECEIVED", received.map(|offset| offset as i64)),
            ("LISTENERS", is_news.then_some(i64::from(!denies_listeners))),
        ];

        // A voter acknowledges each batch, so this allocates nothing.
        let mut digits = [[0; 20]; 7];
        let mut words = [&b"REPLCONF"[..]; 15];
        let mut len = 1;
        for ((name, value), digits) in options.into_iter().zip(&mut digits) {
            if let Some(value) = value {
                words[len] = name.as_bytes();
                words[len + 1] = base::num::format_i64(value, digits);
                len += 2;
            }
        }

        if let Some(client) = cx.engine.clients_mut().get_mut(key) {
            let output = &mut client.out.buf;
            let start = output.len();
            resp::encode_command(output, words[..len].iter().copied());

            // After a sync, the append-only file and the commit quorum each ask for an acknowledgement.
            if epoch.is_some() && output[..start].ends_with(&output[start..]) {
                output.truncate(start);
            }
        }
        cx.connections.touch(id);
    }

    // A new login.

    /// Begins to change the login of a working link, unless the link already uses `login`.
    pub fn renew_login(&mut self, cx: &mut Context, login: &Login) {
        self.renewal.begin(cx, &self.threads, login);
    }

    pub(super) fn login_tried(&mut self, cx: &mut Context, trial: Trial) {
        match self.renewal.end(cx, trial) {
            Some((ReloginMethod::OnLink, request)) => {
                let Some(id) = self.conn else { return };
                let Some(key) = cx.membership.stream_client() else { return };
                if let Some(client) = cx.engine.clients_mut().get_mut(key) {
                    client.out.buf.extend_from_slice(&request);
                }
                cx.connections.touch(id);
                log!(Notice, "The link to the MASTER has changed to the new login");
            }
            Some((ReloginMethod::Reconnect, _)) => {
                let error = Some("it is made anew, with the new login".to_owned());
                report(cx, Event::LinkClosed { attempt: self.attempt, error });
            }
            None => {}
        }
    }

    // Closing.

    /// A connection to the primary has ended, or must end.
    pub fn lost(&mut self, cx: &mut Context, id: ConnId, error: Option<io::Error>) {
        if self.conn != Some(id) {
            return cx.discard(id);
        }

        let is_unanswered = cx.membership.link().is_some_and(
            |link| matches!(link.state(), LinkState::Handshake { exchange, .. } if exchange.awaits_first_reply()),
        );
        if is_unanswered && !self.is_encrypted {
            log!(Warning, "The MASTER closed the connection without a reply. {TLS_HINT}");
        }

        report(cx, Event::LinkClosed { attempt: self.attempt, error: error.map(|error| error.to_string()) });
        self.close(cx);
    }

    /// Drops an unencrypted link once `tls-replication` is on, so that the option takes effect at once. The next attempt is encrypted.
    pub fn drop_if_unencrypted(&self, cx: &mut Context) {
        let is_open = self.conn.is_some() || self.reception.is_some();
        if cx.engine.config().tls_replication && is_open && !self.is_encrypted {
            let error = Some("it is not encrypted, and tls-replication is on now".to_owned());
            report(cx, Event::LinkClosed { attempt: self.attempt, error });
        }
    }

    /// Drops a working link whose handshake no longer describes this server. The next attempt resumes.
    pub(super) fn drop_if_outdated(&self, cx: &mut Context) {
        if cx.membership.stream_client().is_some() && self.announced.is_outdated(cx) {
            let error = Some("it is made anew, with the new repl-compression or zone".to_owned());
            report(cx, Event::LinkClosed { attempt: self.attempt, error });
        }
    }

    /// Closes the connection and stops the thread that receives data.
    pub(super) fn close(&mut self, cx: &mut Context) {
        self.is_announced = false;
        self.candidates = Candidates::default();
        if let Some(incoming) = self.reception.take() {
            incoming.cancel.store(true, Ordering::Relaxed);
            self.unloaded_file = incoming.file;
        }

        if let Some(id) = self.conn.take() {
            let has_waited = cx.engine.core.steady_ms() - self.opened_ms >= STALLED_HANDSHAKE_MS;
            if has_waited && cx.connections.net_mut().awaits_handshake(id) {
                log!(Warning, "The MASTER did not finish the TLS handshake: `tls-replication yes` needs its tls-port");
            }
            cx.discard(id);
        }
    }

    // A full sync.

    /// The primary is about to send its data.
    pub(super) fn announce(&mut self, attempt: u64) {
        self.is_announced = attempt == self.attempt;
    }

    /// If the primary has announced a full sync, hands the socket to a thread that receives and builds the data. Returns whether a full
    /// sync was announced.
    #[inline]
    pub fn begin_reception(&mut self, cx: &mut Context) -> bool {
        if !self.is_announced {
            return false;
        }

        if !cx.engine.core.script_suspended() {
            self.receive(cx);
        } else if let Some(id) = self.conn {
            // Stop reading, and leave the new data in the socket: the suspended script may still be working on the old data.
            cx.connections.net_mut().pause(id);
        }
        true
    }

    fn receive(&mut self, cx: &mut Context) {
        self.is_announced = false;
        let Some(id) = self.conn.take() else { return };
        let attempt = self.attempt;
        let Some(detached) = cx.connections.detach(id) else { return report(cx, Event::LinkFailed { attempt }) };

        let is_empty = !cx.engine.core.has_data();
        let now_ms = cx.engine.core.steady_ms();
        let begun = cx.membership.change(cx.engine, |member, now| member.begin_reception(now, attempt, is_empty));
        let Some(begun) = begun else { return };
        let keeping = Keeping::prepare(cx.engine, &begun, &self.threads);
        let member::Reception { sync, keeps, .. } = begun;

        let input = [sync.input, detached.received].concat();
        let folder = (sync.old_data == OldData::Kept).then(|| cx.engine.config().dir.get().into());
        let target = if folder.is_some() { "disk" } else { "parser" };
        log!(Notice, "MASTER <-> REPLICA sync: receiving the data set to {target}");

        let incoming = self.reception.insert(Incoming {
            cancel: Arc::default(),
            arrival: Arc::new(Arrival::new(now_ms)),
            since_ms: now_ms,
            was_refused: sync.was_refused,
            to_disk: folder.is_some(),
            file: None,
        });

        if sync.old_data == OldData::Dropped {
            dataset::drop_data(cx.engine);
        }
        if folder.is_none() {
            log!(Notice, "MASTER <-> REPLICA sync: Loading DB in memory");
        }

        let config = cx.engine.config();
        let mut options = engine::rdb::LoadOptions::from_config(config, cx.engine.store().now_ms);
        // The primary decides what has expired.
        options.keep_expired = true;
        options.reading = Some(incoming.arrival.reading.clone());
        options.cancelled = incoming.cancel.clone();
        if sync.old_data != OldData::Served {
            options.threads = dataset::builder_threads();
        }

        let stall = Duration::from_secs(config.repl_timeout.get().max(1) as u64);
        let arrival = incoming.arrival.clone();
        let connection = detached.connection;
        let reads_zstd = self.announced.reads_zstd;
        let folders = Folders { data: config.dir.get().into(), aof: config.appenddirname.0.clone().into() };
        let tee = new_base::is_wanted(config).then_some(folders);
        let reception = Reception { connection, input, stall, arrival, options, folder, tee, keeping, reads_zstd };

        let nice = config.background_nice.get();
        let data_path = self.start_file.clone();
        let place = Place::of(cx.engine);
        let work = move |handle: &LoopHandle<_>| {
            let _registered = keyspace::memory::register_thread();
            process::lower_priority(nice);
            let kept = keeps.map_or(Ok(()), |keep| {
                start_file::keep(&data_path, keep)?;
                handle.send(WorkerEvent::StartFileKept);
                handle.send(WorkerEvent::CopiesSeen(place.summarize().ok()));
                Ok(())
            });
            let kept = kept.map_err(|error: std::io::Error| {
                Failure::Lasting(format!(
                    "no copy can be kept of the data file, which may be a restored one: {error}. Move it away"
                ))
            });

            let result =
                kept.and_then(|()| reception.run(&|path| handle.send(WorkerEvent::SyncReceived(attempt, path))));
            handle.send(WorkerEvent::SyncLoaded(attempt, result.map(Box::new)));
        };

        let failed = move |why: &str| vec![WorkerEvent::SyncLoaded(attempt, Err(Failure::Broken(why.to_owned())))];
        worker::start("rk-load", self.threads.clone(), work, failed);
    }

    /// The data of a full sync has been received and built, or that failed.
    pub(super) fn sync_loaded(
        &mut self,
        cx: &mut Context,
        attempt: u64,
        result: Result<Box<receive::Received>, Failure>,
    ) -> Option<Received> {
        let receive::Received { loaded, connection, rest, sizes, mut file } = match result {
            Ok(received) => *received,
            Err(error) => {
                let lasting = matches!(error, Failure::Lasting(_));
                report(cx, Event::ReceptionFailed { attempt, error: error.to_string(), lasting });
                return None;
            }
        };

        cx.engine.stats_mut().repl_compressed_in.add(sizes.plain, sizes.compressed);
        let record = loaded.replication.as_ref().and_then(|position| position.quorum.as_deref());
        let is_accepted = cx.membership.change(cx.engine, |member, now| member.data_is_built(now, attempt, record));
        if !is_accepted {
            self.freer.free((loaded.keyspace, file), Size::default());
            return None;
        }

        let db = loaded.stream_db;
        let keys = loaded.keys;
        cx.engine.cluster.note_synced_slots(loaded.open_slots().into());
        let imports = loaded.aux.iter().filter(|(name, _)| name == persist::format::AUX_SLOT_IMPORT);
        let imports = imports.map(|(_, import)| import.as_str()).collect::<Vec<_>>().join(" ");
        cx.engine.cluster.note_imports(&cx.engine.core, imports);
        if let Some(ancestry) = loaded.replication.as_ref().and_then(|position| position.ancestry.clone()) {
            cx.handle(member::Event::Quorum(member::quorum::Event::Ancestry(ancestry)));
        }

        cx.engine.sharing.expect_primarys_table();
        let header = Header::of(&loaded, cx.engine.config());
        dataset::replace_data(cx.engine, loaded, "the primary");

        let id = cx.connections.adopt(connection, Peer::Primary);
        self.conn = Some(id);
        self.run_stream(cx, id, rest, Some(db));
        log!(Notice, "MASTER <-> REPLICA sync: Finished with success");

        let incoming = self.reception.take()?;
        let sync = self.last_sync.insert(LastSync {
            reason: if incoming.was_refused { SyncReason::Refused } else { SyncReason::NoData },
            way: if incoming.to_disk { "disk" } else { "memory" },
            took_ms: cx.engine.core.steady_ms() - incoming.since_ms,
            bytes: incoming.arrival.bytes(),
            keys,
        });
        let total = &mut self.sync_totals[sync.reason as usize];
        total.count += 1;
        total.took_ms += sync.took_ms;

        let is_data_file = incoming.to_disk && incoming.file.is_none();
        let mut received = incoming.file.map_or(Received::Memory, Received::File);
        if !is_data_file && let Some(file) = &mut file {
            match header.and_then(|header| new_base::offer(cx, header, file)) {
                Ok(()) => received = Received::Base { keys },
                Err(why) => tee::explain(why),
            }
        }
        self.freer.free(file, Size::default());

        if is_data_file { None } else { Some(received) }
    }

    /// The data of a full sync is complete in a file, so the old data is dropped.
    pub(super) fn sync_received(&mut self, cx: &mut Context, attempt: u64, path: PathBuf) -> Option<Received> {
        let is_accepted = cx.membership.change(cx.engine, |member, _| member.data_is_whole(attempt));
        if !is_accepted {
            let _ = RealDisk.remove(&path);
            return None;
        }
        dataset::drop_data(cx.engine);
        log!(Notice, "MASTER <-> REPLICA sync: Loading DB in memory");

        if new_base::is_wanted(cx.engine.config())
            && let Some(incoming) = &mut self.reception
        {
            incoming.file = Some(path);
            return Some(Received::Pending);
        }
        Some(Received::File(path))
    }

    /// The file of a full sync that has replaced the old data and was never loaded. It must become the data file, where the
    /// next full sync looks for data to keep.
    #[inline]
    pub fn take_unloaded_file(&mut self) -> Option<PathBuf> {
        self.unloaded_file.take()
    }
}

fn has_listeners(cx: &Context) -> bool {
    cx.engine.core.has_listeners() || cx.membership.replicas().has_readers()
}
