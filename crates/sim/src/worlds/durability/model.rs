//! What the server's data was at each moment and what it has promised, and the check of a recovery against that.

use crate::aof_files::AofFiles;
use crate::disk::SimDisk;
use aof::{AofError, Directory, Opened, Preamble, RecoverOptions, Refusal, Replay};
use member::files::{SnapshotHeader, Source, choose};
use persist::disk::{Cursor, Disk, Mode};
use repl::ReplicationId;
use resp::{Args, Value};

/// One write: its database and its number. Odd numbers are local writes, which are in no stream.
pub(super) type Write = (usize, u64);

/// A broken promise.
#[derive(Debug)]
pub enum Violation {
    /// The files do not load.
    Unloadable(AofError),
    /// The recovered data is older than promised, or never existed.
    WrongData {
        /// The oldest version allowed.
        promised: Vec<Write>,
        /// What was recovered.
        got: Vec<Write>,
    },
    /// The recovered position, database or backlog is not that of the data.
    WrongPosition,
    /// A clean stop of a server with replicas left no position.
    NoPosition,
    /// A replica resumed on another history, or got other bytes than the stream's.
    JoinedHistories,
    /// The disk works again, but the file is still incomplete or replies still wait.
    Stuck,
}

pub(super) fn encode(out: &mut Vec<u8>, name: &str, number: Option<u64>) {
    let words: Vec<_> = [name.to_owned()].into_iter().chain(number.map(|number| number.to_string())).collect();
    resp::encode_command(out, words.iter().map(String::as_bytes));
}

pub(super) fn encode_writes(writes: &[Write]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (db, number) in writes {
        encode(&mut bytes, "SELECT", Some(*db as u64));
        encode(&mut bytes, "W", Some(*number));
    }
    bytes
}

pub(super) fn replicated(data: &[Write]) -> Vec<Write> {
    data.iter().copied().filter(|(_, number)| number.is_multiple_of(2)).collect()
}

fn number(text: &[u8]) -> u64 {
    base::num::parse_i64(text).expect("the model writes numbers") as u64
}

/// One replication id: the data at its first offset, and its stream.
#[derive(Clone, Debug)]
pub(super) struct History {
    pub id: ReplicationId,
    pub first: u64,
    pub initial: Vec<Write>,
    pub stream: Vec<u8>,
}

impl History {
    pub fn end(&self) -> u64 {
        self.first + self.stream.len() as u64
    }

    pub fn stream_until(&self, offset: u64) -> Option<&[u8]> {
        self.stream.get(..offset.checked_sub(self.first)? as usize)
    }

    /// The data at an offset, and the database that the stream has selected there.
    pub fn at(&self, offset: u64) -> Option<(Vec<Write>, usize)> {
        let (mut bytes, mut data, mut db) = (self.stream_until(offset)?, self.initial.clone(), 0);
        while !bytes.is_empty() {
            let (Value::Array(words), len) = resp::parse_value(bytes).ok()?? else { return None };
            match words[0].as_bytes()? {
                b"SELECT" => db = number(words[1].as_bytes()?) as usize,
                b"W" => data.push((db, number(words[1].as_bytes()?))),
                _ => {}
            }
            bytes = &bytes[len..];
        }
        Some((data, db))
    }
}

struct Collect(Vec<Write>);

impl Replay for Collect {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<persist::RdbError>> {
        panic!("the model's bases are commands")
    }

    fn commands(&mut self, db: usize, commands: &[Args]) -> Result<(), (usize, Refusal)> {
        self.0.extend(commands.iter().filter(|args| args[0] == *b"W").map(|args| (db, number(&args[1]))));
        Ok(())
    }
}

/// The RDB file.
pub(super) const SNAPSHOT: &str = "dump.rdb";

/// A snapshot of the data. Its file is a list of numbers.
#[derive(Clone, Debug)]
pub(super) struct Snapshot {
    pub data: Vec<Write>,
    pub header: SnapshotHeader,
}

impl Snapshot {
    /// Replaces the file atomically.
    pub fn save(&self, disk: &SimDisk) -> std::io::Result<()> {
        let header = (usize::from(self.header.was_appended), self.header.created_s.unwrap_or(0) as u64);
        let text: String = [header].iter().chain(&self.data).map(|(a, b)| format!("{a} {b} ")).collect();
        let (temporary, _) = ("temp.rdb".as_ref(), disk.remove("temp.rdb".as_ref()));
        let file = disk.open(temporary, Mode::Create)?;
        file.write_at(text.as_bytes(), 0).and_then(|()| file.sync())?;
        disk.rename(temporary, SNAPSHOT.as_ref())?;
        disk.sync_dir(".".as_ref())
    }

    fn load(disk: &SimDisk) -> Option<(Vec<Write>, SnapshotHeader)> {
        let bytes = disk.read(SNAPSHOT.as_ref()).ok()?;
        let numbers: Vec<u64> = bytes.trim_ascii().split(|byte| *byte == b' ').map(number).collect();
        let mut pairs = numbers.chunks(2).map(|pair| (pair[0] as usize, pair[1]));
        let (was_appended, created_s) = pairs.next()?;
        Some((pairs.collect(), SnapshotHeader { created_s: Some(created_s as i64), was_appended: was_appended == 1 }))
    }
}

/// What the files hold after a start.
pub(super) struct Recovered {
    pub files: AofFiles,
    pub opened: Opened,
    pub data: Vec<Write>,
}

fn create(directory: &mut Directory, data: &[Write]) -> Result<Opened, AofError> {
    let bytes = [aof::timestamp(0).into_bytes(), encode_writes(data)].concat();
    aof::create(directory, false, |file| {
        file.write_at(&bytes, 0).map_err(|error| persist::SinkError::new(error.to_string()))
    })
}

#[derive(Debug, Default)]
pub(super) struct Model {
    /// Each version of the data since the last start, after every whole transaction.
    pub versions: Vec<Vec<Write>>,
    /// The oldest version allowed after a power loss.
    pub synced: usize,
    /// The oldest version allowed after `kill -9`, if that is newer.
    pub written: usize,
    pub histories: Vec<History>,
}

impl Model {
    pub fn history(&self, id: ReplicationId) -> Option<&History> {
        self.histories.iter().find(|history| history.id == id)
    }

    /// Starts from the disk as the server does, and checks the result against the versions from `oldest` on.
    pub fn recover(&self, disk: &SimDisk, oldest: usize, options: RecoverOptions) -> Result<Recovered, Violation> {
        let (mut files, mut data) = (AofFiles::on(disk.clone()), Collect(Vec::new()));
        let directory = files.attach();
        let found = directory.find().map_err(Violation::Unloadable)?;
        let modified = disk.stat(SNAPSHOT.as_ref()).ok().map(|stat| stat.modified);
        let opened = match choose(found, modified, || Ok(Snapshot::load(disk)))? {
            Source::Aof => aof::recover(directory, options, &mut data),
            Source::Snapshot(saved) => {
                data.0 = saved;
                create(directory, &data.0)
            }
            Source::Nothing => create(directory, &[]),
        };
        let (opened, Collect(data)) = (opened.map_err(Violation::Unloadable)?, data);
        if !self.versions[oldest..].contains(&data) {
            return Err(Violation::WrongData { promised: self.versions[oldest].clone(), got: data });
        }
        if let Some((position, _)) = opened.position {
            let history = self.history(position.id).ok_or(Violation::WrongPosition)?;
            let has_data = history.at(position.offset).is_some_and(|(expected, _)| expected == replicated(&data));
            // No replica of this history can ask for bytes before its first offset.
            let stream = history.stream_until(position.offset).unwrap_or_default();
            if !has_data || !(stream.ends_with(&opened.backlog) || opened.backlog.ends_with(stream)) {
                return Err(Violation::WrongPosition);
            }
        }
        Ok(Recovered { files, opened, data })
    }
}
