//! The model's data in an append-only file: its bases, and what a start reads.

use super::data::{Data, Tree};
use super::server::DataFile;
use crate::aof_files::{AofFiles, write_base};
use aof::{AofError, Opened, Preamble, RecoverOptions, Refusal, Replay};
use member::files::{SnapshotHeader, Source, choose};
use persist::disk::Cursor;
use resp::Args;
use std::convert::Infallible;
use std::time::UNIX_EPOCH;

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

/// The base that holds this data.
pub fn base_of(data: Data) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode_command(&mut bytes, [&b"D"[..], &data.to_bytes()].into_iter());
    bytes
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
        let directory = self.attach();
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
        Ok((first, aof::create(directory, false, |file| write_base(&file, &base_of(first.data)))?))
    }
}
