//! A server: a real member, and what its driver has: connections, files, the data.

use super::conn::ConnId;
use super::data::Data;
use crate::Time;
use crate::aof_files::AofFiles;
use crate::replication::erasure::Replaced;
use crate::sharing::TableId;
use member::{Loaded, Member};
use node::DataNode;
use repl::{OldData, ReplicationId, Settings};
use std::collections::{BTreeMap, VecDeque};

/// The port of every server.
pub const PORT: u16 = 6379;

/// The address of a server.
pub fn address(server: usize) -> String {
    format!("10.0.0.{}", server + 1)
}

/// The server with this address, if it is one of [`address`].
pub fn server_at(host: &str) -> Option<usize> {
    host.strip_prefix("10.0.0.")?.parse::<usize>().ok()?.checked_sub(1)
}

/// What a data file holds.
#[derive(Clone, Copy, Debug)]
pub struct DataFile {
    /// The data.
    pub data: Data,
    /// Its shared users and options.
    pub table: TableId,
    /// The data's history and offset, if they were known.
    pub position: Option<(ReplicationId, u64)>,
}

/// The connection to the primary.
#[derive(Debug)]
pub struct Link {
    /// The connection.
    pub conn: ConnId,
    /// The attempt that it was made for.
    pub attempt: u64,
    /// Who reads it.
    pub reader: Reader,
}

/// Who reads what comes from the primary.
#[derive(Debug)]
pub enum Reader {
    /// The member, during the handshake.
    Node,
    /// The thread that receives a full sync.
    Reception(Reception),
    /// The code that runs the stream's commands.
    Stream(Stream),
}

/// A full sync that is being received.
#[derive(Debug)]
pub struct Reception {
    /// The bytes received so far.
    pub input: Vec<u8>,
    /// What becomes of the old data.
    pub old_data: OldData,
    /// What it replaces.
    pub replaced: Replaced,
    /// The data, once it is whole.
    pub whole: Option<(Data, TableId)>,
    /// A mark has told the end.
    pub by_mark: bool,
    /// When the last bytes arrived.
    pub heard: Time,
}

/// The part of the stream that has not run yet.
#[derive(Debug, Default)]
pub struct Stream {
    /// Received bytes that form no whole command yet.
    pub input: Vec<u8>,
    /// The writes of a transaction that has not ended.
    pub transaction: Option<Vec<u32>>,
}

/// An inbound connection.
#[derive(Debug, Default)]
pub struct Client {
    /// Received bytes that form no whole command yet.
    pub input: Vec<u8>,
    /// The full sync that this client is being sent.
    pub transfer: Option<Transfer>,
}

/// A full sync that is being sent.
#[derive(Debug)]
pub struct Transfer {
    /// What is still to be sent.
    pub pieces: VecDeque<Vec<u8>>,
    /// When its file is complete, if it is sent from one.
    pub ready_at: Time,
    /// It is sent from a file, and the member has not heard that the file is complete.
    pub by_file: bool,
    /// Bytes sent.
    pub sent: u64,
    /// When the replica last took something.
    pub taken: Time,
}

/// The part of the log that is on the disk.
#[derive(Debug, Default)]
pub struct Spill {
    /// The log's position at the file's start.
    pub base: u64,
    /// The file.
    pub bytes: Vec<u8>,
    /// How often the log had been restarted when the file was made.
    pub restarts: u64,
}

/// A client that waits for replicas.
#[derive(Clone, Copy, Debug)]
pub struct Wait {
    /// The offset that they must acknowledge.
    pub offset: u64,
    /// The data there.
    pub data: Data,
    /// How many of them.
    pub replicas: usize,
}

/// A stop that was asked for.
#[derive(Clone, Copy, Debug)]
pub struct Stopping {
    /// Replicas get time to catch up.
    pub wait: bool,
    /// The end of that time.
    pub deadline: Time,
    /// A replica has taken over.
    pub has_successor: bool,
    /// The process exits at the end of this round.
    pub exits: bool,
    /// How long it stays down, unless a test starts it.
    pub down_ms: Option<u64>,
}

/// A machine with its files, and the process that may run on it.
#[derive(Debug, Default)]
pub struct Server {
    /// The process, if it runs.
    pub node: Option<DataNode>,
    /// Counts its runs.
    pub run: u32,
    /// What it has read from its files at its start.
    pub start_file: Option<DataFile>,
    /// The same for the member, until loading ends.
    pub loaded: Option<Box<Loaded>>,
    /// The data.
    pub data: Data,
    /// Its shared users and options.
    pub table: TableId,
    /// How often the data was replaced and not only written to.
    pub replaced: u32,
    /// What a full sync has put into the data file and not yet into memory.
    pub unloaded: Option<Data>,
    /// An operator has named its primary, whose stream has not flowed since.
    pub is_ordered: bool,
    /// How many full syncs it has received.
    pub full_syncs: u32,
    /// Whom it follows by its settings file.
    pub follows: Option<usize>,
    /// That file cannot be rewritten.
    pub has_read_only_file: bool,
    /// The other settings, in the file and in force.
    pub settings: Settings,
    /// Its data file.
    pub file: Option<DataFile>,
    /// Its append-only file.
    pub aof: AofFiles,
    /// The file that names its sentinels.
    pub sentinels_file: Option<String>,
    /// The output of the client that writes, one byte for each reply: the write's number, and the data after it.
    pub replies: VecDeque<(u32, Data)>,
    /// How many of them the commit gate has seen.
    pub replies_seen: usize,
    /// The data that it has promised to keep through a power loss.
    pub promised: Data,
    /// It does not run until then.
    pub hung_until: Time,
    /// It reads little at a time until then.
    pub slow_until: Time,
    /// What each of its connections carries in a millisecond, if that is limited.
    pub bandwidth: Option<u64>,
    /// It reports that it cannot move its log to the disk.
    pub spill_fails: bool,
    /// Its machine is gone, not only the process: nobody is told.
    pub is_gone: bool,
    /// The connection to its primary.
    pub link: Option<Link>,
    /// Connections that others have made.
    pub clients: BTreeMap<ConnId, Client>,
    /// The part of the log that is on the disk.
    pub spill: Spill,
    /// Clients that wait for replicas.
    pub waits: Vec<Wait>,
    /// The failover is forced, so it may lose writes.
    pub is_forced: bool,
    /// When it was last asked to give its role away.
    pub gives_since: Time,
    /// It has given its role away, and waits for the answer.
    pub gives: bool,
    /// Whose role it has taken, which run of that server gave it, and since when.
    pub took_from: Option<(usize, u32, Time)>,
    /// When an operator or a sentinel last changed its primary.
    pub led_at: Time,
    /// It is to stop.
    pub stopping: Option<Stopping>,
    /// The next full sync fails to load. The flag says whether the failure is reported as lasting.
    pub refuses_data: Option<bool>,
    /// The position, data and role that the checker has last seen.
    pub told: Option<(ReplicationId, u64, Data, bool)>,
}

impl Server {
    /// One that was never started.
    pub fn new(follows: Option<usize>, settings: Settings) -> Self {
        Self { follows, settings, ..Self::default() }
    }

    /// Its member, if it runs.
    pub fn member(&self) -> Option<&Member> {
        self.node.as_ref().map(DataNode::member)
    }

    /// The same, for a change.
    pub fn member_mut(&mut self) -> Option<&mut Member> {
        self.node.as_mut().map(DataNode::member_mut)
    }

    /// Whether it runs and its start is over.
    pub fn serves(&self) -> bool {
        self.member().is_some_and(|member| !member.is_starting())
    }

    /// Replaces the data.
    pub fn replace_data(&mut self, data: Data, table: TableId) {
        self.data = data;
        self.table = table;
        self.replaced += 1;
        self.promised = Data::EMPTY;
    }
}
