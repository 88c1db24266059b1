//! Reads the objects of a route: the snapshot in a base, the pieces of a stream, and cuts.

use crate::catalog::{Route, Step};
use crate::format::cut::Cut;
use crate::format::error::Fault;
use crate::format::name::{Name, Period, Position, Segment};
use crate::format::object::{Block, Reader, Record};
use crate::format::store::{self, Body, Entry, Store};
use std::io::{self, Read};
use std::ops::ControlFlow;

/// Whole commands and transactions that arrived at one time.
#[derive(Clone, Copy, Debug)]
pub struct Piece<'a> {
    /// The position before the piece's first byte.
    pub start: Position,
    /// When the piece had arrived, Unix milliseconds.
    pub at_ms: i64,
    /// The database that is selected before the piece, if the object records it.
    pub db: Option<u32>,
    /// The bytes of the commands.
    pub bytes: &'a [u8],
}

/// Divides the blocks of a segment at their marks.
#[derive(Debug)]
pub struct Splitter {
    start: Position,
    /// The bytes after the last mark.
    half: Vec<u8>,
}

impl Splitter {
    /// A splitter at the beginning of a segment.
    pub fn new(segment: &Segment) -> Self {
        Self { start: segment.first(), half: Vec::new() }
    }

    /// Passes on the pieces that the next block completes.
    pub fn split<B>(&mut self, block: &Block, take: &mut dyn FnMut(Piece) -> ControlFlow<B>) -> ControlFlow<B> {
        let (mut from, mut db) = (0, block.db);
        for mark in &block.marks {
            let mut bytes = &block.bytes[from..mark.end];
            if !self.half.is_empty() {
                self.half.extend_from_slice(bytes);
                bytes = &self.half;
            }
            take(Piece { start: self.start, at_ms: mark.at_ms, db: db.take(), bytes })?;
            self.start.offset += bytes.len() as u64;
            (from, self.half) = (mark.end, Vec::new());
        }
        self.half.extend_from_slice(&block.bytes[from..]);
        ControlFlow::Continue(())
    }
}

/// Passes a segment's pieces to `take`. Verifies the whole segment, even if `take` stops early.
pub(crate) fn read_pieces<B>(
    reader: &mut Reader<Body>,
    segment: &Segment,
    take: &mut dyn FnMut(Piece) -> ControlFlow<B>,
) -> Result<ControlFlow<B>, Fault> {
    let (mut splitter, mut flow) = (Splitter::new(segment), ControlFlow::Continue(()));
    while flow.is_continue()
        && let Some(Record::Stream(block)) = reader.next_record()?
    {
        flow = splitter.split(&block, take);
    }
    reader.finish().map(|()| flow)
}

/// Passes on the stream of a route. `progress` gets the size of each segment that has been read.
pub fn read_steps<B>(
    store: &dyn Store,
    steps: &[Step],
    progress: &dyn Fn(u64),
    take: &mut dyn FnMut(Piece) -> ControlFlow<B>,
) -> Result<ControlFlow<B>, Fault> {
    let entries: Vec<Entry> =
        steps.iter().map(|step| Entry { name: Name::Segment(step.segment), bytes: step.bytes }).collect();
    for (step, reader) in steps.iter().zip(store::open_all(store, &entries)) {
        let flow = read_pieces(&mut reader?, &step.segment, &mut |piece| {
            let inside = |offset: u64| offset.saturating_sub(piece.start.offset).min(piece.bytes.len() as u64) as usize;
            let (from, to) = (inside(step.from), inside(step.to));
            if from >= to {
                return ControlFlow::Continue(());
            }
            let start = Position { offset: piece.start.offset + from as u64, ..piece.start };
            take(Piece { start, db: piece.db.filter(|_| from == 0), bytes: &piece.bytes[from..to], ..piece })
        })?;
        progress(step.bytes);
        if flow.is_break() {
            return Ok(flow);
        }
    }
    Ok(ControlFlow::Continue(()))
}

/// The RDB file in a base.
pub struct Snapshot<'a> {
    reader: Reader<Body<'a>>,
    block: io::Cursor<Vec<u8>>,
    fault: Option<Fault>,
    progress: &'a dyn Fn(u64),
}

impl<'a> Snapshot<'a> {
    /// Opens the base of a route. `progress` gets the number of stored bytes of each read.
    pub fn open(store: &'a dyn Store, route: &Route, progress: &'a dyn Fn(u64)) -> Result<Self, Fault> {
        Ok(Self {
            reader: store::open(store, &Name::Base(route.base))?,
            block: io::Cursor::default(),
            fault: None,
            progress,
        })
    }

    /// Verifies the rest of the base. If a read has failed, returns the cause.
    pub fn finish(mut self) -> Result<(), Fault> {
        let before = self.reader.bytes_read();
        self.fault.take().map_or_else(|| self.reader.finish(), Err)?;
        (self.progress)(self.reader.bytes_read() - before);
        Ok(())
    }
}

impl Read for Snapshot<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.fault.is_none() && self.block.position() == self.block.get_ref().len() as u64 {
            let before = self.reader.bytes_read();
            match self.reader.next_record() {
                Ok(Some(Record::Snapshot(bytes))) => self.block = io::Cursor::new(bytes),
                Ok(Some(Record::Stream(_) | Record::Cut(_)) | None) => return Ok(0),
                Err(fault) => self.fault = Some(fault),
            }
            (self.progress)(self.reader.bytes_read() - before);
        }
        match &self.fault {
            Some(fault) => Err(io::Error::other(fault.to_string())),
            None => self.block.read(buffer),
        }
    }
}

/// Passes on the cuts of an object, in order.
pub fn read_cuts(store: &dyn Store, period: Period, take: &mut dyn FnMut(Cut)) -> Result<(), Fault> {
    let mut reader = store::open(store, &Name::Cuts(period))?;
    while let Some(Record::Cut(cut)) = reader.next_record()? {
        take(cut);
    }
    reader.finish()
}
