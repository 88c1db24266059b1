//! The socket and the threads behind the link to our primary. When it is tried and what is said over it is decided by [`repl::Node`].
//!
//! ```text
//!   find (a thread looks the name up) ─► connect ─► handshake ─┬─► the stream, run like a client's requests
//!                                                              └─► a thread receives and builds the data ─► the stream
//! ```

use crate::EventLoop;
use crate::drivers::replication::candidates::Candidates;
use crate::drivers::replication::receive::{Arrival, Failure, Reception};
use crate::io::conn::Peer;
use crate::notes::{Note, Received};
use crate::os::freer::Size;
use crate::os::log::log;
use crate::os::worker::{self, Teller};
use datafiles::disk::RealDisk;
use engine::client::{ClientFlags, ClientKey};
use engine::engine::Engine;
use net::{ConnId, DataSlot};
use persist::disk::{Disk, Mode};
use repl::{Event, Identity, LinkState, Node, OldData};
use std::io;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// What belongs to the present attempt to follow the primary.
#[derive(Debug, Default)]
pub struct Wire {
    /// The attempt's number.
    attempt: u64,
    conn: Option<ConnId>,
    /// The primary's addresses, while the attempt is connecting.
    candidates: Candidates,
    /// Whether the attempt's connection is encrypted.
    is_encrypted: bool,
    /// The client as which the stream's commands are run.
    client: Option<ClientKey>,
    /// The primary is about to send everything: that begins when this round's events are taken, since some of them may hold its first
    /// bytes.
    announced: bool,
    /// The thread that receives the data.
    reception: Option<Incoming>,
    /// The database that the stream had selected when the link was last up.
    pub db: usize,
    /// The last full sync that was received whole.
    pub last_sync: Option<LastSync>,
    /// All full syncs that were received whole, by [`SyncReason`].
    pub sync_totals: [SyncTotal; SyncReason::ALL.len()],
}

/// Why a replica needed a full sync.
#[derive(Clone, Copy, Debug)]
pub enum SyncReason {
    /// It had no position to continue from.
    NoData,
    /// The primary refused a partial resync.
    Refused,
}

impl SyncReason {
    /// All reasons, in their order.
    pub const ALL: [Self; 2] = [Self::NoData, Self::Refused];

    /// Its name in INFO and in labels.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoData => "nodata",
            Self::Refused => "refused",
        }
    }
}

/// A sum of full syncs.
#[derive(Debug, Default)]
pub struct SyncTotal {
    /// How many there were.
    pub count: u64,
    /// How long they took together, milliseconds.
    pub took_ms: i64,
}

/// A full sync that was received whole.
#[derive(Debug)]
pub struct LastSync {
    /// Why it was needed.
    pub reason: SyncReason,
    /// Where the data went on its way: `disk` or `memory`.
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
}

impl Wire {
    /// Whether this is the link's connection.
    #[inline]
    pub fn has_conn(&self, id: ConnId) -> bool {
        self.conn == Some(id)
    }

    /// The primary is about to send everything.
    pub fn announce(&mut self, attempt: u64) {
        self.announced = attempt == self.attempt;
    }

    /// How far the full sync is that is being received.
    pub fn arrival(&self) -> Option<&Arrival> {
        self.reception.as_ref().map(|incoming| &*incoming.arrival)
    }

    /// The database that the stream has selected as far as it is applied.
    pub fn stream_db(&self, engine: &Engine) -> usize {
        self.client.and_then(|key| engine.clients.get(key)).map_or(self.db, |client| client.db)
    }

    /// Bytes of the stream that have come and are not applied yet.
    pub fn unapplied_bytes(&self, engine: &Engine) -> u64 {
        self.client.and_then(|key| engine.clients.get(key)).map_or(0, |client| client.traffic.query_bytes as u64)
    }

    /// Where the node has given the attempt up, nothing more of its stream is run: it is asked for again.
    pub fn leave_old_stream(&mut self, node: &mut Node, engine: &mut Engine) {
        if self.attempt == node.attempt() {
            return;
        }
        if let Some(key) = self.client.take()
            && let Some(client) = engine.clients.get(key)
        {
            self.db = client.db;
            if engine.client_of_script() == Some(key) {
                // What its transaction has still to do may lead to another database.
                node.data_differs(engine.steady_ms);
            }
            engine.close(key);
        }
    }
}

impl EventLoop {
    /// Finds the primary's address and connects to it.
    pub fn find_primary(&mut self, attempt: u64) {
        let Some((host, port)) = self.services.node.primary().cloned() else { return };
        self.services.wire.attempt = attempt;
        if let Ok(ip) = host.parse::<IpAddr>() {
            return self.resolved(attempt, Ok(vec![(ip, port).into()]));
        }
        let work = move |teller: &Teller| {
            let result = (host.as_str(), port).to_socket_addrs().map(Iterator::collect);
            teller.tell(Note::Resolved { attempt, result });
        };
        worker::start("rk-resolve", self.teller(), work, move |why| {
            vec![Note::Resolved { attempt, result: Err(io::Error::other(why)) }]
        });
    }

    /// The primary's name has been looked up.
    pub fn resolved(&mut self, attempt: u64, result: io::Result<Vec<SocketAddr>>) {
        if attempt != self.services.node.attempt() {
            return;
        }
        match result {
            Ok(addresses) => {
                self.services.wire.candidates = Candidates::new(addresses);
                self.connect_primary();
            }
            Err(error) => self.primary_unreachable(&error),
        }
    }

    /// Connects to the next address of the primary, in place of the one that was being tried.
    fn connect_primary(&mut self) {
        if let Some(id) = self.services.wire.conn.take() {
            self.close(id);
        }
        let source = self.engine.config.bind_source_addr.0;
        let host = self.services.node.primary().map_or("", |(host, _)| host);
        let connector = self.services.encryption.connector(&self.engine.config).map(|all| all.for_host(host));
        let mut failure = io::Error::other("the name has no address");
        while let Some(addr) = self.services.wire.candidates.advance(self.engine.steady_ms) {
            let connected = match &connector {
                Some(connector) => self.net.connect_secure(addr, source, connector),
                None => self.net.connect(addr, source),
            };
            match connected {
                Ok(id) => {
                    self.conns.add(id, None, Peer::Primary);
                    (self.services.wire.conn, self.services.wire.is_encrypted) = (Some(id), connector.is_some());
                    log!(Notice, "MASTER <-> REPLICA sync started");
                    return;
                }
                Err(error) => failure = error,
            }
        }
        self.primary_unreachable(&failure);
    }

    fn primary_unreachable(&mut self, error: &io::Error) {
        let name = self.services.node.primary().map_or(String::new(), |(host, port)| format!("{host}:{port}"));
        log!(Warning, "Unable to connect to MASTER {name}: {error}");
        self.tell_node(Event::LinkFailed { attempt: self.services.wire.attempt });
    }

    /// Each tick: moves on to the primary's next address if the current one stays silent.
    pub fn skip_silent_address(&mut self) {
        if let Some(addr) = self.services.wire.candidates.take_overdue(self.engine.steady_ms) {
            log!(Notice, "The address {addr} of the MASTER does not answer, trying the next");
            self.connect_primary();
        }
    }

    /// The connection to the primary is made, or could not be.
    pub fn link_connected(&mut self, id: ConnId, result: io::Result<()>) {
        if !self.services.wire.has_conn(id) {
            return;
        }
        let attempt = self.services.wire.attempt;
        if let Err(error) = result {
            if self.services.wire.candidates.has_more() {
                log!(Notice, "One address of the MASTER failed, trying the next: {error}");
                return self.connect_primary();
            }
            log!(Warning, "Error condition on socket for SYNC: {error}");
            return self.tell_node(Event::LinkFailed { attempt });
        }
        self.services.wire.candidates = Candidates::default();
        log!(Notice, "Non blocking connect for SYNC fired the event.");
        let config = &self.engine.config;
        let announced = config.replica_announce_port.get();
        let identity = Identity {
            port: if announced > 0 { announced as u16 } else { config.servers_port() },
            announce_ip: config.replica_announce_ip.get().to_owned(),
            user: config.primaryuser.get().to_owned(),
            password: config.primaryauth.get().to_owned(),
            version: repl::FieldFormat::ANNOUNCED.to_owned(),
        };
        if let Some(fd) = self.net.fd(id)
            && let Err(error) = net::set_nodelay(fd, true)
        {
            log!(Verbose, "Can't set TCP_NODELAY on the link to the primary: {error}");
        }
        self.net.recv(id);
        self.tell_node(Event::LinkOpened { attempt, identity });
    }

    /// Sends a question of the handshake.
    pub fn link_send(&mut self, attempt: u64, bytes: Vec<u8>) {
        let Some(id) = self.services.wire.conn.filter(|_| attempt == self.services.wire.attempt) else { return };
        let sent = self.net.send(id, bytes).is_some();
        if let Some(conn) = self.conns.get_mut(id) {
            conn.sending = !sent;
        }
        if sent {
            self.tell_node(Event::LinkSent { attempt });
        }
    }

    /// The kernel has taken what was sent to the primary.
    pub fn link_sent(&mut self, id: ConnId) {
        if self.services.wire.has_conn(id) {
            self.tell_node(Event::LinkSent { attempt: self.services.wire.attempt });
        }
    }

    /// The primary has sent something during the handshake.
    pub fn link_received(&mut self, id: ConnId, slot: DataSlot) {
        if self.services.wire.has_conn(id) {
            let bytes = self.net.data(slot).to_vec();
            self.tell_node(Event::LinkData { attempt: self.services.wire.attempt, bytes });
        }
    }

    /// The stream follows the answers of the handshake.
    pub fn stream_follows(&mut self, attempt: u64, rest: Vec<u8>) {
        if let Some(id) = self.services.wire.conn.filter(|_| attempt == self.services.wire.attempt) {
            self.run_stream(id, rest, self.services.wire.db);
        }
    }

    /// What comes over this connection is run from here on. `db` is the database that the stream has selected.
    fn run_stream(&mut self, id: ConnId, rest: Vec<u8>, db: usize) {
        let (addr, laddr) = self.addresses(id);
        let key = self.engine.clients.add(addr, laddr, -1, self.engine.steady_ms);
        let client = &mut self.engine.clients[key];
        client.flags.set(ClientFlags::PRIMARY, true);
        (client.logged_in, client.authenticated) = (true, true);
        client.db = db;
        self.engine.stream.followed_db = db;
        self.conns.bind(id, key);
        if let Some(conn) = self.conns.get_mut(id) {
            conn.input = rest.into();
        }
        self.services.wire.client = Some(key);
        self.resumed.push(id);
    }

    /// Tells the primary how far we are.
    pub fn acknowledge(&mut self) {
        let Some(key) = self.services.wire.client else { return };
        let offset = self.services.node.offset().to_string();
        let priority = self.engine.config.replica_priority.get();
        let shown = priority.to_string();
        let synced = self.services.appending.aof.synced_offset_in(&self.services.node).map(|offset| offset.to_string());
        let mut words = vec![&b"REPLCONF"[..], b"ACK", offset.as_bytes()];
        words.extend(synced.iter().flat_map(|offset| [b"FACK", offset.as_bytes()]));
        // Primaries of other products read no further than this.
        if priority != i64::from(repl::PRIORITY) {
            words.extend([b"PRIORITY", shown.as_bytes()]);
        }
        if let Some(client) = self.engine.clients.get_mut(key) {
            resp::encode_command(&mut client.out.buf, words.into_iter());
        }
        if let Some(id) = self.services.wire.conn {
            self.touch(id);
        }
    }

    /// The link's connection has ended.
    pub fn link_lost(&mut self, id: ConnId, error: Option<io::Error>) {
        if !self.services.wire.has_conn(id) {
            return self.close(id);
        }
        let (attempt, error) = (self.services.wire.attempt, error.map(|error| error.to_string()));
        let is_unanswered = self.services.node.link().is_some_and(
            |link| matches!(link.state(), LinkState::Handshake { exchange, .. } if exchange.awaits_first_reply()),
        );
        if is_unanswered && !self.services.wire.is_encrypted {
            log!(
                Warning,
                "The MASTER closed the connection without a reply. {}",
                crate::listening::encryption::FORGOTTEN
            );
        }
        self.tell_node(Event::LinkClosed { attempt, error });
        if self.services.wire.has_conn(id) {
            self.release_wire();
        }
    }

    /// Drops a link in plain text once `tls-replication` is on, so that the option holds from now on. The next attempt is encrypted.
    pub fn drop_unencrypted_link(&mut self) {
        let wire = &self.services.wire;
        let is_open = wire.conn.is_some() || wire.reception.is_some();
        if self.engine.config.tls_replication && is_open && !wire.is_encrypted {
            let error = Some("it is not encrypted, and tls-replication is on now".to_owned());
            self.tell_node(Event::LinkClosed { attempt: wire.attempt, error });
        }
    }

    /// Closes the link's connection and stops the thread that receives data.
    pub fn release_wire(&mut self) {
        let wire = &mut self.services.wire;
        wire.announced = false;
        if let Some(incoming) = wire.reception.take() {
            incoming.cancel.store(true, Ordering::Relaxed);
        }
        wire.candidates = Candidates::default();
        if let Some(id) = wire.conn.take() {
            if self.net.awaits_handshake(id) {
                log!(Warning, "The MASTER did not finish the TLS handshake: `tls-replication yes` needs its tls-port");
            }
            self.close(id);
        }
    }

    /// The primary's stream is not one.
    pub fn stream_broken(&mut self, id: ConnId, what: &str) {
        if self.services.wire.has_conn(id) {
            self.tell_node(Event::StreamBroken { what: what.to_owned() });
        }
    }

    /// The primary sends everything, if it has said so in this round: a thread takes the socket over and builds the data.
    pub fn begin_loading(&mut self) {
        if !self.services.wire.announced {
            return;
        }
        if self.engine.has_script_aside() {
            // It may be working on the old data. The new data waits where it is.
            if let Some(id) = self.services.wire.conn {
                self.net.pause(id);
            }
            return;
        }
        self.services.wire.announced = false;
        let Some(id) = self.services.wire.conn.take() else { return };
        let attempt = self.services.wire.attempt;
        self.conns.remove(id);
        let Some(detached) = self.net.detach(id) else {
            return self.tell_node(Event::LinkFailed { attempt });
        };
        let is_empty = !self.engine.has_data();
        let now_ms = self.engine.steady_ms;
        let Some(reception) = self.services.node.receive_data(now_ms, attempt, is_empty) else { return };
        let mut input = reception.input;
        input.extend_from_slice(&detached.received);
        let folder = (reception.old_data == OldData::Kept).then(|| self.engine.config.dir.get().into());
        let target = if folder.is_some() { "disk" } else { "parser" };
        log!(Notice, "MASTER <-> REPLICA sync: receiving the data set to {target}");
        let incoming = Incoming {
            cancel: Arc::default(),
            arrival: Arc::new(Arrival::new(now_ms)),
            since_ms: now_ms,
            was_refused: reception.was_refused,
            to_disk: folder.is_some(),
        };
        let (cancelled, arrival) = (incoming.cancel.clone(), incoming.arrival.clone());
        self.services.wire.reception = Some(incoming);
        self.services.reflect(&mut self.engine);
        self.drive_replication();
        if reception.old_data == OldData::Dropped {
            self.drop_data();
        }
        if folder.is_none() {
            log!(Notice, "MASTER <-> REPLICA sync: Loading DB in memory");
        }
        let mut options = engine::rdb::LoadOptions::from_config(&self.engine.config, self.engine.store.now_ms);
        // The primary decides what has expired.
        options.keep_expired = true;
        options.cancelled = cancelled;
        let nice = self.engine.config.background_nice.get();
        let stall = Duration::from_secs(self.engine.config.repl_timeout.get().max(1) as u64);
        let start_file = self.services.start_file.clone().filter(|file| file.is_due(now_ms));
        let work = move |teller: &Teller| {
            let _registered = keyspace::memory::register_thread();
            crate::os::process::give_way(nice);
            if let Some(Err(error)) = start_file.map(|file| file.keep()) {
                let why =
                    format!("no copy can be kept of the data file, which may be a restored one: {error}. Move it away");
                teller.tell(Note::SyncLoaded { attempt, result: Err(Failure::Lasting(why)) });
                return;
            }
            let reception =
                Reception { connection: detached.connection, input, stall, arrival, options, folder, attempt };
            let result = reception.run(&|note| teller.tell(note)).map(Box::new);
            teller.tell(Note::SyncLoaded { attempt, result });
        };
        worker::start("rk-load", self.teller(), work, move |why| {
            vec![Note::SyncLoaded { attempt, result: Err(Failure::Broken(why.to_owned())) }]
        });
    }

    /// The data of a full sync lies in a file and is whole: the old data gives way to it.
    pub fn sync_received(&mut self, attempt: u64, path: &Path) {
        if !self.services.node.data_is_whole(attempt) {
            let _ = RealDisk.remove(path);
            return;
        }
        self.services.reflect(&mut self.engine);
        self.drive_replication();
        self.drop_data();
        log!(Notice, "MASTER <-> REPLICA sync: Loading DB in memory");
        // The file is our newest data file; where none is wanted it goes.
        let config = &self.engine.config;
        let data_path = crate::drivers::persistence::saving::data_path(&self.engine);
        // `--dir /dev --dbfilename null` keeps nothing, and a device is never replaced.
        let unwanted = config.rdb_del_sync_files && !config.appendonly && config.save.0.is_empty()
            || RealDisk.stat(&data_path).is_ok_and(|old| !old.is_file);
        // A save of the old data would take the place of the new; where it is too late to end it, the new data is saved after it.
        let result = if unwanted {
            RealDisk.remove(path)
        } else if self.cancel_save() {
            // Whoever closes a large file that has no name any more waits until it is freed.
            let old = RealDisk.open(&data_path, Mode::Read);
            let result = datafiles::files::put_in_place(path, &data_path);
            self.freer.free(old, Size::default());
            result
        } else {
            self.services.saving.scheduled = true;
            RealDisk.remove(path)
        };
        if let Err(error) = result {
            log!(Warning, "Can't put the received data file {} in its place: {error}", path.display());
            let _ = RealDisk.remove(path);
            self.services.saving.scheduled |= !unwanted;
        }
    }

    /// The data of a full sync has been received and built, or that failed.
    pub fn sync_loaded(&mut self, attempt: u64, result: Result<Box<Received>, Failure>) {
        let received = match result {
            Ok(received) => received,
            Err(error) => {
                let lasting = matches!(error, Failure::Lasting(_));
                return self.tell_node(Event::ReceptionFailed { attempt, error: error.to_string(), lasting });
            }
        };
        let Received { loaded, connection, rest } = *received;
        if !self.services.node.data_is_built(self.engine.steady_ms, attempt) {
            self.freer.free(loaded.keyspace, Size::default());
            return;
        }
        let (db, keys) = (loaded.stream_db, loaded.keys);
        self.take_over_from(loaded, "the primary");
        self.services.reflect(&mut self.engine);
        let id = self.net.adopt(connection);
        self.conns.add(id, None, Peer::Primary);
        if let Some(incoming) = self.services.wire.reception.take() {
            if !incoming.to_disk && !self.engine.config.save.0.is_empty() {
                // What came straight from the socket is in no file yet, and a save of the old data is of no use.
                self.cancel_save();
                self.services.saving.scheduled = true;
            }
            let sync = self.services.wire.last_sync.insert(LastSync {
                reason: if incoming.was_refused { SyncReason::Refused } else { SyncReason::NoData },
                way: if incoming.to_disk { "disk" } else { "memory" },
                took_ms: self.engine.steady_ms - incoming.since_ms,
                bytes: incoming.arrival.bytes(),
                keys,
            });
            let total = &mut self.services.wire.sync_totals[sync.reason as usize];
            total.count += 1;
            total.took_ms += sync.took_ms;
        }
        self.services.wire.conn = Some(id);
        self.net.recv(id);
        self.run_stream(id, rest, db);
        self.drive_replication();
        log!(Notice, "MASTER <-> REPLICA sync: Finished with success");
    }
}
