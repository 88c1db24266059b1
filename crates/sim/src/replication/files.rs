//! A server's append-only file on its simulated disk, and the threads that work on it.

use super::data::{Data, Tree};
use super::server::DataFile;
use crate::disk::SimDisk;
use aof::{AofError, Directory, Job, Location, Opened, Outcome, Preamble, RecoverOptions, Refusal, Replay};
use base::rng::Rng;
use member::files::{SnapshotHeader, Source, choose};
use persist::SinkError;
use persist::disk::{Cursor, Handle};
use resp::Args;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

/// See the module's description.
#[derive(Debug, Default)]
pub struct AofFiles {
    /// The disk. It outlives the process.
    pub disk: SimDisk,
    directory: Option<Directory>,
    /// The job that a thread is about to run.
    pub job: Option<Job>,
    /// The data of the next base.
    pub snapshot: Option<Data>,
    /// The rewrite whose base a thread is about to write, and its file.
    pub base: Option<(u64, Handle)>,
}

/// Rebuilds the data. A base is one command, `D data`.
struct Rebuild<'a>(&'a mut Tree, Data);

impl Replay for Rebuild<'_> {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<persist::RdbError>> {
        panic!("the model's bases are commands")
    }

    fn commands(&mut self, _: usize, commands: &[Args]) -> Result<(), (usize, Refusal)> {
        for args in commands {
            let number = || <[u8; 4]>::try_from(&args[1]).expect("the model writes four bytes");
            match &args[0] {
                b"D" => self.1 = Data::from_bytes(number()),
                b"W" => self.1 = self.0.after(self.1, u32::from_le_bytes(number())),
                _ => {}
            }
        }
        Ok(())
    }
}

fn write_base(file: &Handle, data: Data) -> Result<(), SinkError> {
    let mut bytes = Vec::new();
    resp::encode_command(&mut bytes, [&b"D"[..], &data.to_bytes()].into_iter());
    file.write_at(&bytes, 0).map_err(|error| SinkError::new(error.to_string()))
}

impl AofFiles {
    /// Reads the files of a start. `snapshot` is the RDB file, which the model keeps beside the disk.
    ///
    /// # Errors
    /// If the files do not load.
    pub fn open(
        &mut self,
        tree: &mut Tree,
        snapshot: Option<DataFile>,
        backlog_bytes: u64,
    ) -> Result<(DataFile, Opened), AofError> {
        let location = Location { dir: "aof".into(), stem: "a".into() };
        let directory = self.directory.insert(Directory::new(Arc::new(self.disk.clone()), location));
        let load = || Ok::<_, Infallible>(snapshot.map(|file| (file, SnapshotHeader::default())));
        let Ok(source) = choose(directory.find()?, snapshot.map(|_| UNIX_EPOCH), load);
        let first = match source {
            Source::Aof => {
                let options =
                    RecoverOptions { cuts_torn_end: true, cuts_to_mark: false, backlog_bytes, reads_history: false };
                let mut rebuild = Rebuild(tree, Data::EMPTY);
                let opened = aof::recover(directory, options, &mut rebuild)?;
                let position = opened.position.map(|(position, _)| (position.id, position.offset));
                return Ok((DataFile { data: rebuild.1, position }, opened));
            }
            Source::Snapshot(file) => file,
            Source::Nothing => DataFile { data: Data::EMPTY, position: None },
        };
        Ok((first, aof::create(directory, false, |file| write_base(&file, first.data))?))
    }

    /// Runs the job that is due, and says whether it was a sync.
    pub fn run_job(&mut self) -> Option<(Outcome, bool)> {
        let (job, directory) = (self.job.take()?, self.directory.as_mut()?);
        let is_sync = job.is_sync();
        Some((directory.run(job), is_sync))
    }

    /// Writes the base that is due.
    pub fn write_base(&mut self) -> Option<(u64, Result<(), SinkError>)> {
        let ((rewrite, file), data) = (self.base.take()?, self.snapshot.take()?);
        Some((rewrite, write_base(&file, data)))
    }

    /// The process has ended, and the page cache survives.
    pub fn kill(&mut self) {
        *self = Self { disk: self.disk.image().after_kill(), ..Self::default() };
    }

    /// The machine has lost power, after [`AofFiles::kill`].
    pub fn lose_power(&mut self, rng: &mut Rng) {
        self.disk = self.disk.image().after_power_loss(rng);
    }
}
