//! Reads a snapshot from a server. It becomes an object only if it is whole, and committed.

use super::clock;
use super::hub::{Hub, say};
use super::link::{End, Link};
use super::source::{Post, Server};
use super::staging::Staging;
use archive::name::Base;
use archive::object::{BLOCK_BYTES, Writer};
use archive::{Name, Origin, Position};
use client::feed::{Answer, Snapshot};
use client::listing::Address;
use client::tool::size;
use client::{Failure, Info, waiting};
use crc_fast::{CrcAlgorithm, Digest};
use std::time::{Duration, Instant};

const CHECKSUM_BYTES: usize = 8;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Writes the whole object.
fn transfer(link: &mut Link, base: &Base, staging: &mut Staging) -> Result<(), End> {
    let unusable = |why: &str| End::Unusable(why.to_owned());
    let mut snapshot =
        Snapshot::parse(&link.line()?).ok_or_else(|| unusable("it sends no snapshot after FULLRESYNC"))?;
    let mut writer = Writer::default();
    let (mut held, mut buffer, mut checksum) = (Vec::new(), vec![0; 64 << 10], Digest::new(CrcAlgorithm::Crc64Redis));
    let is_rdb = |writer: &Writer, held: &[u8]| {
        writer.written() > 0 || held.starts_with(b"REDIS") || held.starts_with(b"VALKEY")
    };
    while !snapshot.is_complete() {
        let len = link.read(&mut buffer)?;
        link.put_back(snapshot.take(&buffer[..len], &mut held));
        // The last bytes stay, because they may turn out to be the checksum.
        if held.len() >= BLOCK_BYTES + CHECKSUM_BYTES {
            if !is_rdb(&writer, &held) {
                return Err(unusable("its snapshot is no RDB file"));
            }
            checksum.update(&held[..BLOCK_BYTES]);
            staging.write(&writer.snapshot(&held[..BLOCK_BYTES]))?;
            held.drain(..BLOCK_BYTES);
        }
    }
    let last = held.split_last_chunk::<CHECKSUM_BYTES>().filter(|_| is_rdb(&writer, &held));
    let (data, sent) = last.ok_or_else(|| unusable("its snapshot is no RDB file"))?;
    checksum.update(data);
    // A server with `rdbchecksum no` sends zeros.
    if ![0, checksum.finalize()].contains(&u64::from_le_bytes(*sent)) {
        return Err(unusable("its snapshot does not match its own checksum"));
    }
    held.chunks(BLOCK_BYTES).try_for_each(|chunk| staging.write(&writer.snapshot(chunk)))?;
    staging.write(&writer.finish(&Name::Base(*base)))?;
    await_commit(link, base.position)
}

fn is_committed(info: &Info, position: Position) -> bool {
    let has_quorum = !info.get("quorum_commit_offset").is_empty();
    info.history().continues(position.id.as_str(), position.offset)
        && (!has_quorum || info.number("quorum_commit_offset") >= position.offset as i64)
}

/// A commit quorum streams only committed writes, but its snapshot may have writes that it later takes back.
fn await_commit(link: &Link, position: Position) -> Result<(), End> {
    if link.info.get("quorum_commit_offset").is_empty() {
        return Ok(());
    }
    let (mut session, deadline) = (link.server.endpoint.open()?, Instant::now() + COMMIT_TIMEOUT);
    session.set_deadline(deadline + link.server.endpoint.timeout);
    waiting::poll(Duration::from_millis(20), || {
        if is_committed(&session.info(&["replication"])?, position) {
            return Ok(Some(()));
        }
        if Instant::now() > deadline || !link.hub.has_shard(link.post.shard) {
            return Err(End::Unusable("its snapshot has writes that the commit quorum has not committed".into()));
        }
        Ok(None)
    })
}

/// Takes the snapshot that follows on the link.
fn receive<'a>(link: &mut Link<'a>, base: &Base) -> Result<Staging<'a>, End> {
    let mut staging = Staging::new(link.hub, Name::Base(*base))?;
    match transfer(link, base, &mut staging) {
        Ok(()) => Ok(staging),
        Err(End::Server(Failure::Unreachable(why))) if staging.has_overflowed() => Err(End::Unusable(format!(
            "{why}. The base does not fit into half of the spool, so the server had to wait for the store: raise --spool-size"
        ))),
        Err(end) => Err(end),
    }
}

fn say_stored(address: &Address, base: &Base, bytes: u64) {
    say(format_args!("Stored a base of {} at offset {} ({})", address.bracketed(), base.position, size(bytes)));
}

/// Begins a chain with the snapshot that follows on the link, and tells the core of the outcome.
pub fn begin_chain(link: &mut Link, base: &Base) -> Result<(), End> {
    let (hub, shard) = (link.hub, link.post.shard);
    let _running = hub.begin_base();
    let outcome = receive(link, base).and_then(|mut staging| {
        let origin = if staging.is_whole() { Origin::Spooled(staging.draft) } else { Origin::Link };
        if origin == Origin::Link {
            staging.finish()?;
            say_stored(&link.server.address, base, staging.bytes());
        }
        staging.release();
        hub.with_shard(shard, |core, now| core.handle_base(now, shard, base, staging.bytes(), origin))
            .ok_or(End::Dismissed)
    });
    if outcome.is_err() {
        hub.with_shard(shard, |core, now| core.handle_base_failure(now, shard));
    }
    outcome
}

fn fetch(hub: &Hub, post: &Post, server: Server) -> Result<(), End> {
    hub.store.probe().map_err(End::Store)?;
    let (mut link, Answer::FullSync(id, offset)) = Link::open(hub, post, server.clone(), None)? else {
        unreachable!("only a known position is continued")
    };
    let _running = hub.begin_base();
    let base = link.name_base(clock::now().ms, Position { id, offset })?;
    let mut staging = receive(&mut link, &base)?;
    drop(link);
    staging.finish()?;
    hub.with_shard(post.shard, |core, now| core.handle_base(now, post.shard, &base, staging.bytes(), Origin::Renewal));
    say_stored(&server.address, &base, staging.bytes());
    Ok(())
}

/// Fetches a new base on a connection of its own, while the stream continues.
pub fn renew(hub: &Hub, post: &Post) {
    let server = post.servers().feeder;
    let address = server.address.bracketed();
    let Err(end) = fetch(hub, post, server) else { return };
    hub.with_shard(post.shard, |core, now| core.handle_base_failure(now, post.shard));
    if !matches!(end, End::Dismissed) {
        say(format_args!("A new base of {address} has to wait: {end}"));
    }
}
