//! Shared users and options in the worlds of replication and of commit quorum: real tables, changed by real records.
//!
//! ```text
//!   PING number record     a change in the stream; the number is that of the write
//!   PING record            the whole table, in the base of an append-only file
//! ```
//! A world keeps each distinct table once, so a server's data holds only a [`TableId`], and equal tables have the same one.
//!
//! Limits: those worlds have no engine, so no entry is put into force, and data without a table leaves none behind. The world of
//! [`revocations`] runs real engines.

pub mod revocations;
mod server;

use aof::Refusal;
use base::rng::Rng;
use shared::{Key, Kind, MAGIC, Reach, Record, Table};

const OPTIONS: [&str; 2] = ["maxmemory", "timeout"];

/// A fault that is put into a world on purpose, to show that its checkers would find it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Planted {
    /// Snapshots, and the bases of append-only files, lack the table.
    SnapshotWithoutTable,
    /// A replica skips one record in eight.
    ReplicaSkipsRecord,
    /// The commit gate is not told that a reply depends on a change.
    ReplyBeforeCommit,
}

/// What a client changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Creates the user that is named by the number of this write, so no name is ever created again.
    AddUser,
    /// Deletes the user of that number.
    DeleteUser(u32),
    /// Sets an option to the number of this write.
    SetOption(usize),
    /// Stops sharing an option.
    ResetOption(usize),
}

impl Edit {
    /// Any edit. A deletion is that of one of these users.
    pub(crate) fn draw(rng: &mut Rng, users: &[u32]) -> Self {
        let option = rng.below(OPTIONS.len() as u64) as usize;
        match rng.below(10) {
            0..4 if !users.is_empty() => Self::DeleteUser(users[rng.below(users.len() as u64) as usize]),
            0..7 => Self::AddUser,
            7..9 => Self::SetOption(option),
            _ => Self::ResetOption(option),
        }
    }
}

/// A table of a world. The default is [`TableId::EMPTY`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TableId(pub(crate) u32);

impl TableId {
    /// The table without entries.
    pub const EMPTY: Self = Self(0);
}

/// All tables of a world.
#[derive(Debug)]
pub struct Tables {
    all: Vec<Table>,
    pub(crate) planted: Option<Planted>,
}

impl Default for Tables {
    fn default() -> Self {
        Self::new(None)
    }
}

fn user(number: u32) -> Key {
    Key::new(Kind::User, &number.to_le_bytes())
}

impl Tables {
    pub(crate) fn new(planted: Option<Planted>) -> Self {
        Self { all: vec![Table::default()], planted }
    }

    fn get(&self, id: TableId) -> &Table {
        &self.all[id.0 as usize]
    }

    /// The numbers of a table's users.
    pub(crate) fn users(&self, id: TableId) -> Vec<u32> {
        let users = self.get(id).iter().filter(|entry| entry.key.kind == Kind::User);
        users.map(|entry| u32::from_le_bytes(entry.key.name[..].try_into().expect("a name is a number"))).collect()
    }

    fn apply(&mut self, id: TableId, record: &[u8]) -> TableId {
        let mut table = self.get(id).clone();
        table.apply(Record::parse(record).expect("a primary has encoded it"));
        let known = self.all.iter().rposition(|other| other.digest() == table.digest() && *other == table);
        let at = known.unwrap_or(self.all.len());
        if known.is_none() {
            self.all.push(table);
        }
        TableId(at as u32)
    }

    /// A primary runs an edit as the write with this number, and appends its command to `stream`.
    pub(crate) fn edit(&mut self, id: TableId, edit: Edit, number: u32, stream: &mut Vec<u8>) -> TableId {
        let (table, value) = (self.get(id), Some(number.to_string().as_bytes().into()));
        let option = |index: usize| Key::new(Kind::Option, OPTIONS[index].as_bytes());
        let mut changes = vec![match edit {
            Edit::AddUser => (user(number), value),
            Edit::DeleteUser(name) => (user(name), None),
            Edit::SetOption(index) => (option(index), value),
            Edit::ResetOption(index) => (option(index), None),
        }];
        // A primary that begins to share says so, in a whole record.
        if table.is_empty() {
            changes.extend([Kind::User, Kind::Option].map(|kind| (Key::marker(&kind), Some([].into()))));
        }
        let record = table.change(0, Reach::Group, changes).expect("the table is small");
        let record = Record { is_whole: table.is_empty(), ..record }.encode();
        resp::encode_command(stream, [&b"PING"[..], &number.to_le_bytes(), &record].into_iter());
        self.apply(id, &record)
    }

    /// A replica runs the record of the write with this number.
    pub(crate) fn follow(&mut self, id: TableId, number: u32, record: &[u8]) -> TableId {
        let skips = self.planted == Some(Planted::ReplicaSkipsRecord) && number.is_multiple_of(8);
        if skips { id } else { self.apply(id, record) }
    }

    /// The record that a snapshot of this table holds.
    fn saved(&self, id: TableId) -> Option<Vec<u8>> {
        let is_saved = id != TableId::EMPTY && self.planted != Some(Planted::SnapshotWithoutTable);
        is_saved.then(|| self.get(id).whole().encode())
    }

    /// The table that is read from a snapshot of this one.
    pub(crate) fn through_snapshot(&mut self, id: TableId) -> TableId {
        self.saved(id).map_or(TableId::EMPTY, |record| self.apply(TableId::EMPTY, &record))
    }

    /// Appends a table to the base of an append-only file.
    pub(crate) fn write_base(&self, id: TableId, base: &mut Vec<u8>) {
        if let Some(record) = self.saved(id) {
            resp::encode_command(base, [&b"PING"[..], &record].into_iter());
        }
    }

    /// Runs a command of an append-only file, if it has a record.
    /// Like the server, it refuses a malformed one.
    pub(crate) fn replay(&mut self, id: TableId, args: &resp::Args) -> Result<TableId, Refusal> {
        let last = &args[args.len() - 1];
        if &args[0] != b"PING" || !last.starts_with(MAGIC) {
            return Ok(id);
        }

        Record::parse(last).map_err(|malformed| Refusal::Failed(malformed.to_string()))?;
        Ok(self.apply(id, last))
    }
}

/// The number of the write, if this command of the stream is a change.
pub(crate) fn number_in(args: &resp::Args) -> Option<u32> {
    let is_change = args.len() == 3 && &args[0] == b"PING";
    is_change.then(|| u32::from_le_bytes(args[1].try_into().expect("four bytes")))
}
