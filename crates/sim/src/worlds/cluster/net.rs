//! TCP between the machines: each direction of a connection keeps its order, and holds its segments while the way is cut.

use super::streams::Item;
use crate::Time;
use cluster::LinkId;
use std::collections::VecDeque;
use std::sync::Arc;

#[derive(Clone, Debug)]
pub enum Segment {
    Connect,
    Accepted,
    Packet(Arc<[u8]>),
    /// A part of the stream of a slot migration.
    Item(Item),
    Closed,
}

/// One end of a connection: the connection's number, and 0 for the end that has opened it or 1 for the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct End(usize, usize);

impl End {
    pub fn other(self) -> Self {
        Self(self.0, 1 - self.1)
    }
}

#[derive(Debug)]
pub struct Socket {
    pub machine: usize,
    /// The link, while a process has this end open.
    pub link: Option<LinkId>,
    /// Whether the connection is the stream of a slot migration, and no link of the bus.
    pub is_stream: bool,
    /// The segments on their way to this end, each with its time of arrival.
    pub incoming: VecDeque<(Time, Segment)>,
}

#[derive(Debug, Default)]
pub struct Net {
    connections: Vec<[Socket; 2]>,
    /// Ways that are cut: from which machines, to which, and until when.
    cuts: Vec<(u16, u16, Time)>,
    pub lossy_until: Time,
}

impl Net {
    /// Returns the end at `from`.
    pub fn connect(&mut self, from: usize, link: LinkId, to: usize) -> End {
        let socket = |machine, link| Socket { machine, link, is_stream: false, incoming: VecDeque::new() };
        self.connections.push([socket(from, Some(link)), socket(to, None)]);
        End(self.connections.len() - 1, 0)
    }

    /// Opens the stream of a slot migration, and returns the end at `from`.
    pub fn open_stream(&mut self, from: usize, to: usize) -> End {
        let socket = |machine| Socket { machine, link: None, is_stream: true, incoming: VecDeque::new() };
        self.connections.push([socket(from), socket(to)]);
        End(self.connections.len() - 1, 0)
    }

    pub fn socket(&mut self, end: End) -> &mut Socket {
        &mut self.connections[end.0][end.1]
    }

    pub fn cut(&mut self, from: u16, to: u16, until: Time) {
        self.cuts.push((from, to, until));
    }

    /// When the way from one machine to another is open again; a moment in the past if it is open.
    pub fn cut_until(&self, from: usize, to: usize) -> Time {
        let applies = |cut: &&(u16, u16, Time)| from != to && cut.0 >> from & 1 == 1 && cut.1 >> to & 1 == 1;
        self.cuts.iter().filter(applies).map(|cut| cut.2).max().unwrap_or(0)
    }
}
