//! The model's data in an append-only file: its bases, and what a start reads.

use super::data::{Data, Tree};
use super::server::DataFile;
use crate::aof_files::{AofFiles, write_base};
use crate::sharing::{self, TableId, Tables};
use aof::{AofError, Opened, Preamble, RecoverOptions, Refusal, Replay};
use member::files::{SnapshotHeader, Source, choose};
use persist::disk::Cursor;
use resp::Args;
use std::convert::Infallible;
use std::time::UNIX_EPOCH;

/// Rebuilds the data. A base is the command `D data`, and the shared table if there is one.
struct Rebuild<'a> {
    tree: &'a mut Tree,
    tables: &'a mut Tables,
    data: Data,
    table: TableId,
}

impl Replay for Rebuild<'_> {
    fn preamble(&mut self, _: Cursor) -> Result<Preamble, Box<persist::RdbError>> {
        panic!("the model's bases are commands")
    }

    fn commands(&mut self, _: usize, commands: &[Args]) -> Result<(), (usize, Refusal)> {
        for (index, args) in commands.iter().enumerate() {
            let number = || <[u8; 4]>::try_from(&args[1]).expect("the model writes four bytes");
            match &args[0] {
                b"D" => self.data = Data::from_bytes(number()),
                b"W" => self.data = self.tree.after(self.data, u32::from_le_bytes(number())),
                _ => {}
            }
            if let Some(number) = sharing::number_in(args) {
                self.data = self.tree.after(self.data, number);
            }
            self.table = self.tables.replay(self.table, args).map_err(|refusal| (index, refusal))?;
        }
        Ok(())
    }
}

/// The base that holds this data.
pub fn base_of(data: Data, table: TableId, tables: &Tables) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode_command(&mut bytes, [&b"D"[..], &data.to_bytes()].into_iter());
    tables.write_base(table, &mut bytes);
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
        tables: &mut Tables,
        snapshot: Option<DataFile>,
        backlog_bytes: u64,
    ) -> Result<(DataFile, Opened), AofError> {
        let directory = self.attach();
        let load = || Ok::<_, Infallible>(snapshot.map(|file| (file, SnapshotHeader::default())));
        let Ok(source) = choose(directory.find()?, snapshot.map(|_| UNIX_EPOCH), load);
        let first = match source {
            Source::Aof => {
                let options = RecoverOptions { cuts_torn_end: true, claim: None, backlog_bytes, retention: None };
                let mut rebuild = Rebuild { tree, tables, data: Data::EMPTY, table: TableId::EMPTY };
                let opened = aof::recover(directory, options, &mut rebuild)?;
                let position = opened.position.map(|(position, _)| (position.id, position.offset));
                return Ok((DataFile { data: rebuild.data, table: rebuild.table, position }, opened));
            }
            Source::Snapshot(file) => file,
            Source::Nothing => DataFile { data: Data::EMPTY, table: TableId::EMPTY, position: None },
        };
        Ok((first, aof::create(directory, false, |file| write_base(&file, &base_of(first.data, first.table, tables)))?))
    }
}
