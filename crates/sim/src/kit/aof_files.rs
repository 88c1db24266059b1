//! A server's append-only file on its simulated disk, and the threads that work on it.

use crate::disk::SimDisk;
use aof::{Action, Directory, Job, Lane, Location, Manifest, Outcome, Position, ReceivedFile};
use base::rng::Rng;
use persist::SinkError;
use persist::disk::{Disk, Handle, Mode};
use std::path::PathBuf;
use std::sync::Arc;

/// A server's simulated disk, and the pending work on its append-only file.
#[derive(Debug, Default)]
pub struct AofFiles {
    /// The disk. It outlives the process.
    pub disk: SimDisk,
    directory: Option<Directory>,
    /// The job that each lane's thread is about to run.
    jobs: [Option<Job>; Lane::ALL.len()],
    /// The commands of the next base.
    pub snapshot: Option<Vec<u8>>,
    /// The rewrite whose base a thread is about to write, and its file.
    pub base: Option<(u64, Handle)>,
}

fn location() -> Location {
    Location { dir: "aof".into(), stem: "a".into() }
}

/// Fills the file of a base.
pub fn write_base(file: &Handle, commands: &[u8]) -> Result<(), SinkError> {
    file.write_at(commands, 0).map_err(|error| SinkError::new(error.to_string()))
}

impl AofFiles {
    /// The files on this disk, before a process has read them.
    pub fn on(disk: SimDisk) -> Self {
        Self { disk, ..Self::default() }
    }

    /// Notes the work that an action asks for. `base` encodes the present data.
    pub fn accept(&mut self, action: Action, base: impl FnOnce() -> Vec<u8>) {
        match action {
            Action::Run(job) => self.queue(job),
            Action::Snapshot { .. } => self.snapshot = Some(base()),
            Action::WriteBase { rewrite, file } => self.base = Some((rewrite, file)),
            Action::CancelBase => (self.snapshot, self.base) = (None, None),
            Action::Scrub(_) | Action::Close(_) | Action::Log(..) => {}
        }
    }

    /// Hands a job to the thread of its lane.
    pub fn queue(&mut self, job: Job) {
        assert!(self.jobs[job.lane() as usize].replace(job).is_none(), "a lane runs one job at a time");
    }

    /// The directory of a process that starts.
    pub fn attach(&mut self) -> &mut Directory {
        self.directory = None;
        self.directory.insert(Directory::new(Arc::new(self.disk.clone()), location()))
    }

    /// The directory of the running process.
    pub fn directory(&mut self) -> Option<&mut Directory> {
        self.directory.as_mut()
    }

    /// Runs the job that is due in a lane, and says whether it was a sync.
    pub fn run_job(&mut self, lane: Lane) -> Option<(Outcome, bool)> {
        let job = self.jobs[lane as usize].take()?;
        // A process that started without `appendonly` has read no directory.
        let directory = match &mut self.directory {
            Some(directory) => directory,
            None => self.attach(),
        };
        let is_sync = job.is_sync();
        Some((job.run(directory), is_sync))
    }

    /// Writes the base that is due.
    pub fn write_base(&mut self) -> Option<(u64, Result<(), SinkError>)> {
        let ((rewrite, file), commands) = (self.base.take()?, self.snapshot.take()?);
        Some((rewrite, write_base(&file, &commands).and_then(|()| aof::finish_base(&file))))
    }

    /// Writes the data of this attempt's full sync into a temporary file, without a sync. `None` if the disk fails.
    pub fn receive(&self, attempt: u64, commands: &[u8], position: Option<(Position, usize)>) -> Option<ReceivedFile> {
        let path = PathBuf::from(format!("temp-{attempt}.rdb"));
        let file = self.disk.open(&path, Mode::CreatePrivate).ok()?;
        write_base(&file, commands).ok()?;
        Some(ReceivedFile { path, file, is_rdb: false, position })
    }

    /// The manifest, and then the incremental files that it lists.
    pub fn paths(&self) -> Vec<PathBuf> {
        let location = location();
        let Ok(manifest) = Manifest::read(&self.disk, &location.manifest()) else { return Vec::new() };
        let increments = manifest.increments.iter().map(|entry| location.dir.join(&entry.name));
        [location.manifest()].into_iter().chain(increments).collect()
    }

    /// The process has ended, and the page cache survives.
    pub fn kill(&mut self) {
        *self = Self::on(self.disk.image().after_kill());
    }

    /// The machine has lost power, after [`AofFiles::kill`].
    pub fn lose_power(&mut self, rng: &mut Rng) {
        self.disk = self.disk.image().after_power_loss(rng);
    }
}
