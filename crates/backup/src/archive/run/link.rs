//! A shard's replication link: the handshake, the stream and the acknowledgements.

use super::base;
use super::hub::{Complaint, Hub, lock, say};
use super::source::{Post, Server, Servers, position_in};
use crate::archive::error::ArchiveError;
use archive::error::StoreError;
use archive::name::Base;
use archive::{Ask, Break, Position, Scope};
use client::feed::{self, Answer};
use client::{Connection, Failure, Info, Refusal};
use std::fmt;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A blocked read looks this often for other things to do.
const POLL: Duration = Duration::from_millis(100);
const ACK_PERIOD: Duration = Duration::from_millis(900);
/// The default `repl-timeout` of servers.
const SILENCE: Duration = Duration::from_secs(60);
const RETRY: Duration = Duration::from_millis(100);
/// The pause after a refusal, which is likely to last.
const RETRY_AFTER_REFUSAL: Duration = Duration::from_secs(1);

/// How long the primary feeds the link in place of a replica whose backlog is too short.
const DETOUR: Duration = Duration::from_secs(2);

/// Why a link or a base has ended.
pub enum End {
    /// The archiver stops, or the shard has another server.
    Dismissed,
    /// The connection has failed, or the server has refused.
    Server(Failure),
    /// The server cannot be used now, or has sent something else than it must.
    Unusable(String),
    /// A base cannot be stored.
    Store(StoreError),
    /// The core cannot take the stream.
    Break(Break),
}

impl<T: Into<Failure>> From<T> for End {
    fn from(failure: T) -> Self {
        Self::Server(failure.into())
    }
}

impl fmt::Display for End {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dismissed => f.write_str("the server is no longer needed"),
            Self::Server(failure) => failure.fmt(f),
            Self::Unusable(why) => f.write_str(why),
            Self::Store(error) => error.fmt(f),
            Self::Break(Break::SpoolFull) => f.write_str(
                "the spool is full (--spool-size). If the server's backlog does not last until the store takes writes, the archive gets a gap",
            ),
            Self::Break(Break::TooLarge) => f.write_str("one transaction fills the spool (--spool-size). A new base takes its place"),
            Self::Break(Break::Malformed) => f.write_str("its stream has bytes that are no command. A new base follows"),
        }
    }
}

/// A connection on which `PSYNC` has been sent.
pub struct Link<'a> {
    pub hub: &'a Hub,
    pub post: &'a Post,
    pub server: Server,
    /// The server's `INFO replication` from before.
    pub info: Info,
    connection: Connection,
    opened_at: Instant,
    heard_at: Instant,
    /// The position of its full sync, until the base is in the store and the log has said so.
    unannounced: Option<Position>,
}

impl<'a> Link<'a> {
    /// Asks the shard's feeder for the stream after a position, or for everything.
    pub fn open(hub: &'a Hub, post: &'a Post, server: Server, after: Option<Position>) -> Result<(Self, Answer), End> {
        let mut session = server.endpoint.open()?;
        let info = session.info(&["replication"])?;
        if !server.has_info(&info) {
            return Err(End::Unusable(
                "its history has changed, so the next survey must show that it is a member".into(),
            ));
        }
        // A server changes its mode only by a restart, so this holds for all that the link brings.
        if hub.scope() == Scope::Server && session.info(&["cluster"])?.is_clustered() {
            return Err(End::Unusable("it runs in cluster mode now, so the next survey must find its slots".into()));
        }
        let history = info.history();
        let is_behind = |after: Position| history.id == after.id.as_str() && (history.offset as u64) < after.offset;
        // Asking now would cost a full sync, or would store data that is not the primary's.
        if !info.is_primary() && (info.get("master_link_status") != "up" || after.is_some_and(is_behind)) {
            return Err(End::Unusable("it is a replica that is not in step with its primary".into()));
        }
        // A detached replica has a history of its own, and a former primary may lack the backlog. The next look at the source decides.
        if info.is_primary() != server.is(&post.servers().primary) {
            return Err(End::Unusable("its role has changed".into()));
        }
        Refusal::check("replconf", session.call(&["REPLCONF", "capa", "eof", "capa", "psync2", "capa", "archiver"])?)?;
        // Valkey sends its newer types only to a version that reads them. Redis refuses the option.
        session.call(&["REPLCONF", "version", repl::FieldFormat::ANNOUNCED])?;
        let (id, next) =
            after.map_or(("?".into(), "-1".into()), |after| (after.id.to_string(), (after.offset + 1).to_string()));
        session.send(&["PSYNC", &id, &next])?;
        let connection = session.into_connection();
        connection.set_read_timeout(Some(POLL))?;
        let mut link = Self {
            hub,
            post,
            server,
            info,
            connection,
            opened_at: Instant::now(),
            heard_at: Instant::now(),
            unannounced: None,
        };
        let line = link.line()?;
        let answer = Answer::parse(&line).filter(|answer| after.is_some() || matches!(answer, Answer::FullSync(..)));
        Ok((link, answer.ok_or_else(|| Refusal::new("psync", line.trim_start_matches('-').as_bytes()))?))
    }

    /// Names the snapshot that the server has just announced.
    pub fn name_base(&self, at_ms: i64, position: Position) -> Result<Base, End> {
        let primary = if self.info.is_primary() {
            // Redis takes a new ID for its first replica, and then makes a new snapshot.
            position_in(&self.info).map(|before| if before.id == position.id { before } else { position })
        } else {
            let info = self.post.servers().primary.replication_info();
            info.ok().as_ref().and_then(position_in)
        };
        self.hub.with(|core, _| core.name_base(at_ms, position, primary)).ok_or(End::Dismissed)
    }

    /// Whether its server is the shard's feeder, or the primary on a detour.
    fn is_wanted(&self) -> bool {
        self.post.is_fed_by(&self.server)
            || (self.opened_at.elapsed() < DETOUR && self.server.is(&self.post.servers().primary))
    }

    /// Reads some bytes, or none if the server is silent for a moment.
    pub fn read(&mut self, buffer: &mut [u8]) -> Result<usize, End> {
        if !self.hub.has_shard(self.post.shard) {
            return Err(End::Dismissed);
        }
        match self.connection.read(buffer) {
            Ok(0) => Err(Failure::Unreachable("the server has closed the connection".into()).into()),
            Ok(len) => {
                self.heard_at = Instant::now();
                Ok(len)
            }
            Err(error) if !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => Err(error.into()),
            Err(_) if !self.is_wanted() => Err(End::Dismissed),
            Err(_) if self.heard_at.elapsed() > SILENCE => Err(io::Error::from(ErrorKind::TimedOut).into()),
            Err(_) => Ok(0),
        }
    }

    /// Bytes that were read too early are read again.
    pub fn put_back(&mut self, bytes: &[u8]) {
        self.connection.put_back(bytes);
    }

    /// The next line that is not empty. A server sends empty ones while it prepares a snapshot.
    pub fn line(&mut self) -> Result<String, End> {
        feed::line(|byte| self.read(byte))?.ok_or_else(|| End::Unusable("its answer to PSYNC is too long".into()))
    }

    fn acknowledge(&mut self, received: u64, stored: Option<u64>, base_age: Option<(i64, i64)>) -> Result<(), End> {
        let mut words = vec!["REPLCONF".to_owned(), "ACK".into(), received.to_string()];
        if let Some(stored) = stored.filter(|_| !self.info.get("connected_archivers").is_empty()) {
            words.extend(["STORED".into(), stored.to_string()]);
            if let Some((age_ms, due_ms)) = base_age {
                words.extend(["BASE-AGE".into(), age_ms.to_string(), "BASE-DUE".into(), due_ms.to_string()]);
            }
        }
        Ok(self.connection.send(&words)?)
    }
}

/// Passes the stream to the core until the link ends.
fn stream(hub: &Arc<Hub>, post: &Arc<Post>, link: &mut Link, has_base_thread: &Arc<AtomicBool>) -> Result<(), End> {
    let (shard, mut buffer) = (post.shard, vec![0; 64 << 10]);
    let (mut acked, mut checked_at, mut wants_ack): (Option<(Instant, Option<u64>)>, _, _) =
        (None, Instant::now(), true);
    loop {
        if wants_ack || checked_at.elapsed() >= POLL / 2 {
            checked_at = Instant::now();
            let state = hub.with_shard(shard, |core, now| {
                Some((core.offsets(shard)?, core.wants_base(now, shard), core.base_age(now, shard)))
            });
            let ((received, stored), wants_base, base_age) =
                state.flatten().filter(|_| link.is_wanted()).ok_or(End::Dismissed)?;
            if let Some(position) = link.unannounced.take_if(|_| base_age.is_some()) {
                say(format_args!("Following {} from offset {position}", link.server.address.bracketed()));
            }
            if wants_ack || acked.is_none_or(|(at, told)| told != stored || at.elapsed() >= ACK_PERIOD) {
                link.acknowledge(received, stored, base_age)?;
                acked = Some((Instant::now(), stored));
            }
            if wants_base && !has_base_thread.swap(true, Ordering::Relaxed) {
                let (post, has_base_thread) = (post.clone(), has_base_thread.clone());
                hub.spawn("rk-base", move |hub| {
                    base::renew(hub, &post);
                    has_base_thread.store(false, Ordering::Relaxed);
                });
            }
        }
        let len = link.read(&mut buffer)?;
        let taken = hub.with_shard(shard, |core, now| core.handle_bytes(now, shard, &buffer[..len]));
        wants_ack = taken.ok_or(End::Dismissed)?.map_err(End::Break)?;
    }
}

/// Opens a link, and stores a base if the server sends one.
fn connect<'a>(hub: &'a Hub, post: &'a Post, server: Server, after: Option<Position>) -> Result<Link<'a>, End> {
    let (shard, address) = (post.shard, server.address.bracketed());
    if after.is_none() {
        // A full sync is costly for the server, and in vain while the store is away.
        hub.store.probe().map_err(End::Store)?;
        lock(&hub.store_complaint).clear("The store takes writes again");
    }
    let (mut link, answer) = Link::open(hub, post, server, after)?;
    hub.has_followed.store(true, Ordering::Relaxed);
    match answer {
        Answer::Continue(id) => {
            hub.with_shard(shard, |core, now| core.handle_continue(now, shard, id)).ok_or(End::Dismissed)?;
            let position = after.map(|after| Position { id: id.unwrap_or(after.id), ..after });
            say(format_args!(
                "Following {address} from offset {}",
                position.expect("only a known position is continued")
            ));
        }
        Answer::FullSync(id, offset) => {
            if let Some(after) = after {
                say(format_args!(
                    "{address} cannot continue from offset {after}. That chain ends, and a new one begins"
                ));
                if !link.info.history().descends_from(after.id.as_str()) {
                    say(format_args!(
                        "Warning: {address} has a history that is unrelated to the chain {}, and may have lost its data. The end of that chain stays restorable for --keep from now, and while the server has no keys",
                        archive::name::short(&after.id)
                    ));
                }
            }
            let at_ms = hub.with_shard(shard, |core, now| core.handle_full_sync(now, shard)).ok_or(End::Dismissed)?;
            let base = link.name_base(at_ms, Position { id, offset })?;
            base::begin_chain(&mut link, &base)?;
            link.unannounced = Some(base.position);
        }
    }
    if link.info.is_primary() && link.info.get("connected_archivers").is_empty() {
        say(format_args!("{address} counts the archiver as a replica, also for WAIT and min-replicas-to-write"));
    }
    Ok(link)
}

/// Whether a server says that its backlog has the stream after this position.
fn has_backlog(server: &Server, after: Position) -> bool {
    let Ok(info) = server.replication_info() else { return false };
    info.history().continues(after.id.as_str(), after.offset)
        && (1..=after.offset as i64 + 1).contains(&info.number("repl_backlog_first_byte_offset"))
}

/// The feeder, unless only the primary can spare the archive a gap.
fn choose(Servers { primary, feeder, .. }: Servers, after: Option<Position>) -> Server {
    let needs_detour = |after| !feeder.is(&primary) && !has_backlog(&feeder, after) && has_backlog(&primary, after);
    if after.is_some_and(needs_detour) { primary } else { feeder }
}

pub fn follow(hub: &Arc<Hub>, post: &Arc<Post>) {
    let (shard, mut complaint, has_base_thread) = (post.shard, Complaint::default(), Arc::default());
    while let Some(ask) = hub.with_shard(shard, |core, now| core.ask(now, shard)) {
        let after = match ask {
            Ask::Wait => {
                std::thread::sleep(RETRY);
                continue;
            }
            Ask::Resume(position) => Some(position),
            Ask::Everything => None,
        };
        let server = choose(post.servers(), after);
        let address = server.address.bracketed();
        let outcome = connect(hub, post, server, after).and_then(|mut link| {
            complaint = Complaint::default();
            stream(hub, post, &mut link, &has_base_thread)
        });
        hub.with_shard(shard, |core, now| core.handle_link_lost(now, shard));
        match outcome {
            Ok(()) | Err(End::Dismissed) => {}
            // At the start, a missing permission is most likely a mistake in the user's rules.
            Err(End::Server(Failure::Refused(refusal)))
                if refusal.missing_rule().is_some() && !hub.has_followed.load(Ordering::Relaxed) =>
            {
                return hub.fail(ArchiveError::Source(format!("{address}: {refusal}")));
            }
            Err(end) => {
                complaint.raise(format!("Not following {address}: {end}"));
                let is_brief = matches!(end, End::Server(Failure::Unreachable(_)) | End::Unusable(_));
                std::thread::sleep(if is_brief { RETRY } else { RETRY_AFTER_REFUSAL });
            }
        }
    }
}
