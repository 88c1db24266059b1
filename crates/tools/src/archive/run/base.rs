//! Streams a snapshot from a server into the store. It becomes an object only if it is whole, and committed.

use super::clock;
use super::hub::{Hub, say};
use super::link::{Answer, End, Link};
use super::source::{Post, has_history, replication_info};
use crate::access::size;
use archive::name::Base;
use archive::object::{BLOCK_BYTES, Writer};
use archive::{Name, Origin, Position};
use client::Info;
use crc_fast::{CrcAlgorithm, Digest};
use std::time::{Duration, Instant};

/// The length of the mark that ends a snapshot of unknown length.
const MARK_BYTES: usize = 40;
const CHECKSUM_BYTES: usize = 8;
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// How a snapshot ends.
enum Ending {
    /// After so many more bytes.
    Length(u64),
    Mark(Vec<u8>),
}

impl Ending {
    fn parse(line: &str) -> Option<Self> {
        match line.strip_prefix("$EOF:") {
            Some(mark) => (mark.len() == MARK_BYTES).then(|| Self::Mark(mark.into())),
            None => line.strip_prefix('$')?.parse().ok().map(Self::Length),
        }
    }

    /// The length of the snapshot's rest and of its mark, if they end in `held`, whose last `new` bytes have just come.
    fn find(&mut self, held: &[u8], new: usize) -> Option<(usize, usize)> {
        match self {
            Self::Length(left) if *left > new as u64 => {
                *left -= new as u64;
                None
            }
            Self::Length(left) => Some((held.len() - new + *left as usize, 0)),
            Self::Mark(mark) => {
                let from = (held.len() - new).saturating_sub(MARK_BYTES);
                memchr::memmem::find(&held[from..], mark).map(|at| (from + at, MARK_BYTES))
            }
        }
    }
}

/// Returns the size of the object.
fn transfer(link: &mut Link, base: &Base) -> Result<u64, End> {
    let unusable = |why: &str| End::Unusable(why.to_owned());
    let mut ending = Ending::parse(&link.line()?).ok_or_else(|| unusable("it sends no snapshot after FULLRESYNC"))?;
    let name = Name::Base(*base);
    let (mut upload, mut writer) = (link.hub.store.create(&name).map_err(End::Store)?, Writer::default());
    let (mut held, mut buffer, mut checksum) = (Vec::new(), vec![0; 64 << 10], Digest::new(CrcAlgorithm::Crc64Redis));
    let is_rdb = |writer: &Writer, held: &[u8]| {
        writer.written() > 0 || held.starts_with(b"REDIS") || held.starts_with(b"VALKEY")
    };
    let (len, mark_len) = loop {
        let new = link.read(&mut buffer)?;
        held.extend_from_slice(&buffer[..new]);
        if let Some(end) = ending.find(&held, new) {
            break end;
        }
        // The last bytes stay, because they may turn out to be the checksum and the mark.
        if held.len() >= BLOCK_BYTES + CHECKSUM_BYTES + MARK_BYTES {
            if !is_rdb(&writer, &held) {
                return Err(unusable("its snapshot is no RDB file"));
            }
            checksum.update(&held[..BLOCK_BYTES]);
            upload.write(&writer.snapshot(&held[..BLOCK_BYTES])).map_err(End::Store)?;
            held.drain(..BLOCK_BYTES);
        }
    };
    link.put_back(&held[len + mark_len..]);
    let last = held[..len].split_last_chunk::<CHECKSUM_BYTES>().filter(|_| is_rdb(&writer, &held));
    let (data, sent) = last.ok_or_else(|| unusable("its snapshot is no RDB file"))?;
    checksum.update(data);
    // A server with `rdbchecksum no` sends zeros.
    if ![0, checksum.finalize()].contains(&u64::from_le_bytes(*sent)) {
        return Err(unusable("its snapshot does not match its own checksum"));
    }
    held[..len].chunks(BLOCK_BYTES).try_for_each(|chunk| upload.write(&writer.snapshot(chunk))).map_err(End::Store)?;
    let end = writer.finish(&name);
    upload.write(&end).map_err(End::Store)?;
    await_commit(link, base.position)?;
    upload.finish().map_err(End::Store)?;
    Ok(writer.written() + end.len() as u64)
}

fn is_committed(info: &Info, position: Position) -> bool {
    let has_quorum = !info.get("quorum_commit_offset").is_empty();
    has_history(info, position) && (!has_quorum || info.number("quorum_commit_offset") >= position.offset as i64)
}

/// A commit quorum streams only committed writes, but its snapshot may have writes that it later takes back.
fn await_commit(link: &Link, position: Position) -> Result<(), End> {
    if link.info.get("quorum_commit_offset").is_empty() {
        return Ok(());
    }
    let (mut session, deadline) = (link.server.open()?, Instant::now() + COMMIT_TIMEOUT);
    session.set_deadline(deadline + link.server.timeout);
    while !is_committed(&replication_info(&mut session)?, position) {
        if Instant::now() > deadline || !link.hub.has_shard(link.post.shard) {
            return Err(End::Unusable("its snapshot has writes that the commit quorum has not committed".into()));
        }
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Stores the snapshot that follows on the link, and tells the core of the outcome.
pub fn store(link: &mut Link, base: &Base, origin: Origin) -> Result<(), End> {
    let (hub, shard) = (link.hub, link.post.shard);
    let _running = hub.begin_base();
    let outcome = transfer(link, base);
    let told = hub.with_shard(shard, |core, now| match outcome {
        Ok(bytes) => core.handle_base(now, shard, base, bytes, origin),
        Err(_) => core.handle_base_failure(now, shard),
    });
    say(format_args!(
        "Stored a base of {} at offset {} ({})",
        link.server.address.bracketed(),
        base.position,
        size(outcome?)
    ));
    told.ok_or(End::Dismissed)
}

/// Fetches a new base on a connection of its own, while the stream continues.
pub fn renew(hub: &Hub, post: &Post) {
    let server = post.servers().feeder;
    let address = server.address.bracketed();
    let outcome = match hub.store.probe().map_err(End::Store).and_then(|()| Link::open(hub, post, server, None)) {
        Ok((mut link, Answer::FullSync(position))) => {
            link.name_base(clock::now().ms, position).and_then(|base| store(&mut link, &base, Origin::Renewal))
        }
        Ok((_, Answer::Continue(_))) => unreachable!("only a known position is continued"),
        Err(end) => {
            hub.with_shard(post.shard, |core, now| core.handle_base_failure(now, post.shard));
            Err(end)
        }
    };
    if let Some(end) = outcome.err().filter(|end| !matches!(end, End::Dismissed)) {
        say(format_args!("A new base of {address} has to wait: {end}"));
    }
}
