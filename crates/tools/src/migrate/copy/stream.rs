//! Follows the source's replication stream, only to learn which keys change. Unlike keyspace notifications, the stream misses no write.

use super::events::Events;
use crate::migrate::node::Node;
use client::feed::{self, Answer, Snapshot};
use client::waiting::poll_within;
use client::{Connection, Failure, Refusal};
use resp::{Args, Limits, RequestParser, Status};
use spec::request_keys::KeyCache;
use spec::{SPECS, Spec};
use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The source drops a replica that is silent, and after a diskless sync it starts the stream only upon an acknowledgement.
const ACK_PERIOD: Duration = Duration::from_millis(200);
/// The commands of a stream that change no key. Functions are copied as a whole at the end.
const KEYLESS: [&str; 8] = ["exec", "function", "multi", "ping", "publish", "replconf", "script", "spublish"];

static SPECS_BY_NAME: LazyLock<HashMap<&str, &Spec>> =
    LazyLock::new(|| SPECS.iter().map(|spec| (spec.name, spec)).collect());

fn number(word: &[u8]) -> Option<u32> {
    base::num::parse_i64(word)?.try_into().ok()
}

/// Turns the bytes of a replication stream into the names of changed keys. It has no I/O.
#[derive(Default)]
pub struct Reader {
    parser: RequestParser,
    spans: Vec<resp::Span>,
    /// The start of a command that has not arrived completely.
    pending: Vec<u8>,
    db: u32,
}

impl Reader {
    /// Notes the keys of all complete commands, and returns the length of those commands.
    pub fn take(&mut self, bytes: &[u8], events: &Events) -> Result<u64, String> {
        self.pending.extend_from_slice(bytes);
        let mut done = 0;
        loop {
            match self.parser.parse(&self.pending[done..], Limits::NONE, &mut self.spans) {
                Ok(Status::Complete { len }) => {
                    if note(&Args::new(&self.pending[done..done + len], &self.spans), &mut self.db, events).is_none() {
                        events.note_unknown_change();
                    }
                    self.spans.clear();
                    done += len;
                }
                Ok(Status::Incomplete) => break,
                Ok(Status::Inline { .. } | Status::Empty { .. }) | Err(_) => {
                    return Err("it has bytes that are no command".into());
                }
            }
        }
        self.pending.drain(..done);
        Ok(done as u64)
    }
}

/// Notes the keys that a command changes. `None` if they are unknown, as for `FLUSHALL`, `SWAPDB` and the commands of modules.
fn note(args: &Args, db: &mut u32, events: &Events) -> Option<()> {
    let word = |at| Some(String::from_utf8_lossy(args.get(at)?).to_ascii_lowercase());
    let name = word(0)?;
    if name == "select" {
        *db = number(args.get(1)?)?;
        return Some(());
    } else if KEYLESS.contains(&name.as_str()) {
        return Some(());
    }
    let mut spec = *SPECS_BY_NAME.get(name.as_str())?;
    if spec.keys.is_empty() {
        spec = SPECS_BY_NAME.get(format!("{name}|{}", word(1)?).as_str())?;
    }
    if !spec.arity_fits(args.len()) {
        return None;
    }
    let other_db = spec.target_database(args);
    let (cache, databases) = (KeyCache::default(), [Some(*db), other_db.and_then(number)]);
    let keys = cache.get(spec, args).ok()?;
    for key in keys {
        for db in databases.into_iter().flatten() {
            events.note(db, &args[key.at]);
        }
    }
    (!keys.is_empty()).then_some(())
}

/// The offset up to which all changes have been noted, or why the stream has ended.
type Progress = Mutex<Result<u64, String>>;

/// The stream is followed on a thread, which ends when this value is dropped.
pub struct Stream(Arc<Progress>);

impl Stream {
    /// Returns once every later write of the source is going to be noted in `events`.
    pub fn open(from: &Node, events: &Events, patience: Duration) -> Result<Self, Failure> {
        let mut session = from.endpoint().open()?;
        session.run("replconf", &[b"capa", b"eof", b"capa", b"psync2"])?;
        // A server that knows this option sends a snapshot without keys.
        _ = session.try_run("replconf", &[b"rdb-filter-only", b""])?;
        session.send(&["PSYNC", "?", "-1"])?;
        let mut connection = session.into_connection();
        connection.set_timeout(patience)?;
        let line = feed::read_line(&mut connection)?.unwrap_or_default();
        let Some(Answer::FullSync(_, offset)) = Answer::parse(&line) else {
            return Err(Refusal::new("psync", line.trim_start_matches('-').as_bytes()).into());
        };
        let snapshot = feed::read_line(&mut connection)?.as_deref().and_then(Snapshot::parse);
        let snapshot = snapshot.ok_or_else(|| Refusal::new("psync", b"no snapshot follows FULLRESYNC"))?;
        snapshot.copy(&mut connection, &mut io::sink()).map_err(|why| Failure::Unreachable(why.as_str().into()))?;
        connection.set_read_timeout(Some(ACK_PERIOD))?;
        let (progress, events) = (Arc::new(Mutex::new(Ok(offset))), events.clone());
        let stream = Self(progress.clone());
        std::thread::Builder::new().name("rk-stream".into()).spawn(move || {
            let outcome = follow(&mut connection, offset, &events, &progress);
            *progress.lock().unwrap_or_else(PoisonError::into_inner) = outcome;
        })?;
        Ok(stream)
    }

    /// The offset up to which all changes have been noted.
    pub fn offset(&self) -> Result<u64, String> {
        let progress = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        progress
            .map_err(|why| format!("the replication stream of FROM has ended ({why}). Run the tool again to resume"))
    }

    /// Waits until all writes that the source has made so far have been noted.
    pub fn catch_up(&self, from: &mut Node, patience: Duration) -> Result<(), String> {
        let end = from.report()?.info.history().offset.unsigned_abs();
        let mut reached = 0;

        let caught_up = poll_within(patience, Duration::from_millis(2), |standstill| {
            let offset = self.offset()?;
            if offset > reached {
                reached = offset;
                standstill.note_progress();
            }
            Ok::<_, String>((offset >= end).then_some(()))
        })?;
        caught_up.ok_or_else(|| format!("the replication stream of {from} stalls"))
    }
}

fn follow(
    connection: &mut Connection,
    mut offset: u64,
    events: &Events,
    progress: &Arc<Progress>,
) -> Result<u64, String> {
    let (mut reader, mut buffer, mut acked_at) = (Reader::default(), vec![0; 64 << 10], None::<Instant>);
    while Arc::strong_count(progress) > 1 {
        if acked_at.is_none_or(|at| at.elapsed() >= ACK_PERIOD) {
            // The tool stores nothing, so it must not count for a client's `WAIT`.
            connection.send(&["REPLCONF", "ACK", "0"]).map_err(|error| client::reason(&error))?;
            acked_at = Some(Instant::now());
        }
        match connection.read(&mut buffer) {
            Ok(0) => return Err("the server has closed the connection".into()),
            Ok(len) => offset += reader.take(&buffer[..len], events)?,
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {}
            Err(error) => return Err(client::reason(&error)),
        }
        *progress.lock().unwrap_or_else(PoisonError::into_inner) = Ok(offset);
    }
    Ok(offset)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_of_a_stream_names_its_keys_or_counts_as_unknown() {
        for (commands, expected, is_unknown) in [
            ("SET a 1,MSET b 1 c 2", "0:a 0:b 0:c", false),
            ("SELECT 3,MULTI,XGROUP CREATE s g 0,EXEC,PING,PUBLISH c m,FUNCTION FLUSH", "3:s", false),
            ("MOVE a 2", "0:a 2:a", false),
            ("COPY a db DB 5 REPLACE", "0:a 0:db 5:a 5:db", false),
            ("SORT a STORE b", "0:a 0:b", false),
            ("FLUSHALL", "", true),
            ("FLUSHDB ASYNC", "", true),
            ("SWAPDB 0 1", "", true),
            ("JSON.SET a $ 1,DEL b", "0:b", true),
        ] {
            let bytes = client::Pipeline::of(commands.split(',').map(|line| line.split(' ').collect::<Vec<_>>())).bytes;
            for piece_len in [1, 7, bytes.len()] {
                let (mut reader, events) = (Reader::default(), Events::default());
                let taken: u64 = bytes.chunks(piece_len).map(|piece| reader.take(piece, &events).unwrap()).sum();
                let mut named = Vec::new();
                for (db, keys) in events.take() {
                    named.extend(keys.iter().map(|key| format!("{db}:{}", key.escape_ascii())));
                }
                assert_eq!(
                    (named.join(" "), events.take_unknown_change()),
                    (expected.into(), is_unknown),
                    "{commands}"
                );
                assert_eq!(taken, bytes.len() as u64);
            }
        }
    }
}
