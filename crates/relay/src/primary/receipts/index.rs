//! Rules 9 to 12 and 15: finds receipts in a backlog, and resolves a doubt by them.

use crate::mutants::{Mutant, breaks};
use crate::primary::backlog::{Backlog, Cursor};
use crate::primary::receipts::format::{MAGIC, Piece, Receipt};
use crate::primary::receipts::hash;
use crate::wire::doubt::{Items, LinkDoubt, RESOLUTION_BYTES_MAX, Resolution, Unproven};
use crate::wire::tag::Owner;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Range;
use resp::{Args, Out};

/// A doubt, and what the primary knows about it.
pub struct Inquiry<'a> {
    /// The relay's question.
    pub doubt: &'a LinkDoubt,
    /// The lost link, and the user that the session has proven to be.
    pub owner: Owner,
    /// Whether the stream is that of the doubt's history up to this offset.
    pub holds: &'a dyn Fn(u64) -> bool,
    /// The commit offset.
    pub committed: u64,
}

/// Where the receipts in a part of one backlog are. It is parsed once for all sessions.
#[derive(Debug, Default)]
pub struct Index {
    parsed: Range<u64>,
    /// The offsets of the receipts of each name, in no order.
    receipts: BTreeMap<u64, Vec<u64>>,
    count: usize,
}

impl Index {
    /// About how much memory it takes, bytes.
    pub fn memory_bytes(&self) -> usize {
        2 * self.count * size_of::<u64>()
    }

    /// Resolves a doubt. The lost link must run no further request. `read_again` runs a read as the session would.
    ///
    /// # Errors
    /// If the session cannot continue, or not yet.
    pub fn resolve(
        &mut self,
        backlog: &impl Backlog,
        inquiry: &Inquiry,
        read_again: &mut dyn FnMut(&Args) -> Option<Out>,
    ) -> Result<Resolution, Unproven> {
        let &Inquiry { doubt, holds, committed, .. } = inquiry;
        let mut resolution = Resolution { executed: doubt.executed, written: 0, replies: Vec::new() };

        // Rule 10: a missing receipt proves something only if all places were searched where it could be.
        let start = if holds(0) { backlog.boundary_before(doubt.settled.min(backlog.end())) } else { None };
        let Some(start) = start else {
            let is_trusted = breaks(Mutant::TrustsShortBacklog) && doubt.is_at_rest;
            return if is_trusted { Ok(resolution) } else { Err(Unproven::Backlog) };
        };
        self.extend(backlog, start).ok_or(Unproven::Backlog)?;

        let all = self.receipts.get(&inquiry.owner.name).into_iter().flatten();
        let mut offsets: Vec<u64> = all.copied().filter(|offset| *offset >= doubt.settled).collect();
        offsets.sort_unstable();

        let mut is_at_rest = doubt.is_at_rest || breaks(Mutant::ContinuesOutsideRest);
        let mut received = doubt.received;
        let mut argument = Vec::new();
        for offset in offsets {
            let mut cursor = Cursor::new(backlog, offset);
            read_receipt(&mut cursor, &mut argument).ok_or(Unproven::Backlog)?;
            let receipt = Receipt::parse(&argument).ok_or(Unproven::Backlog)?;
            if receipt.replied <= received {
                continue;
            }

            // The replication ID has changed during the link, so the one that the relay knows cannot tell what has run.
            if !holds(cursor.offset()) {
                return Err(Unproven::Backlog);
            }
            // Rule 11: the stream may be cut between a receipt and its effects.
            let written = cursor.offset().saturating_add(receipt.effect_bytes);
            if !holds(written) && !breaks(Mutant::CountsCutReceipt) {
                break;
            }
            if written > committed && !breaks(Mutant::AnswersBeforeCommit) {
                return Err(Unproven::NotYet);
            }

            let restored = restore(&receipt, received, inquiry, read_again, &mut resolution.replies);
            if restored.is_none() && !breaks(Mutant::SkipsMissingReplies) {
                return Err(Unproven::Reply);
            }

            received = receipt.replied;
            is_at_rest = receipt.is_at_rest;
            resolution.executed = receipt.executed;
            resolution.written = written;
        }

        if is_at_rest { Ok(resolution) } else { Err(Unproven::State) }
    }

    /// Parses what is new between the boundary `start` and the end of the backlog.
    fn extend(&mut self, backlog: &impl Backlog, start: u64) -> Option<()> {
        // A proxy chooses `start`. Whatever it chooses, the index must not drop entries and then parse the same bytes
        // again.
        let has_hole = start > self.parsed.end && backlog.read(self.parsed.end).is_empty();
        if self.parsed.is_empty() || has_hole {
            *self = Self { parsed: start..start, ..Self::default() };
        }

        let earlier = start..self.parsed.start;
        let later = self.parsed.end..backlog.end();
        self.parsed = start.min(self.parsed.start)..backlog.end();

        let is_parsed = self.parse(backlog, earlier).and_then(|()| self.parse(backlog, later));
        if is_parsed.is_none() {
            *self = Self::default();
        }
        is_parsed
    }

    fn parse(&mut self, backlog: &impl Backlog, range: Range<u64>) -> Option<()> {
        let mut cursor = Cursor::new(backlog, range.start);
        while cursor.offset() < range.end {
            let offset = cursor.offset();
            if let Some(name) = skip_command(&mut cursor)? {
                self.receipts.entry(name).or_default().push(offset);
                self.count += 1;
            }
        }

        (range.is_empty() || cursor.offset() == range.end).then_some(())
    }
}

/// Rule 12: appends a receipt's replies from the position `received` on. `None` if any byte of them is missing.
fn restore(
    receipt: &Receipt,
    received: u64,
    inquiry: &Inquiry,
    read_again: &mut dyn FnMut(&Args) -> Option<Out>,
    replies: &mut Vec<u8>,
) -> Option<()> {
    if receipt.replied - received > (RESOLUTION_BYTES_MAX - replies.len()) as u64 {
        return None;
    }

    let mut pieces = Vec::new();
    let mut position = receipt.replied;
    let mut rest = receipt.pieces;
    while !rest.is_empty() {
        let piece = Piece::take(&mut rest)?;
        position = position.checked_sub(piece.reply_len())?;
        pieces.push(piece);
    }
    if position > received {
        return None;
    }

    for piece in pieces {
        let missing = (position + piece.reply_len()).saturating_sub(received.max(position)) as usize;
        position += piece.reply_len();
        match piece {
            Piece::Copy(_) | Piece::Hash { .. } if missing == 0 => {}
            Piece::Copy(reply) => replies.extend_from_slice(&reply[reply.len() - missing..]),
            // Later writes have run since the first reply. Any other reply than that one would break the order of the
            // pipeline.
            Piece::Hash { len, request, hash } => {
                let out = inquiry.doubt.with_request(request, |args| read_again(args))?;
                if out.len() as u64 != len || !may_complete(&out, missing, inquiry.owner, hash) {
                    return None;
                }
                out.read_last(missing, |bytes| replies.extend_from_slice(bytes));
            }
        }
    }
    Some(())
}

/// Whether the last `missing` bytes of this reply may stand for those of the reply with this hash.
fn may_complete(reply: &Out, missing: usize, owner: Owner, hash: u64) -> bool {
    if hash::of_bytes(reply, reply.len(), owner) == hash {
        return true;
    }

    // The same items in another order will do, unless the client already has the beginning of the first reply.
    let has_items = |items| hash::of_items(reply, reply.len(), owner, items) == hash;
    missing == reply.len() && (has_items(Items::Words) || has_items(Items::Pairs))
}

/// Passes a command, and returns its name if it is a receipt.
fn skip_command(cursor: &mut Cursor<impl Backlog>) -> Option<Option<u64>> {
    let words = cursor.header(b'*')?;
    let mut is_ping = false;
    let mut name = None;

    for index in 0..words {
        let (len, end) = cursor.word()?;
        if words == 2 && index == 0 && len == 4 {
            is_ping = cursor.array()? == *b"PING";
        } else if is_ping && len >= MAGIC.len() as u64 + 8 && cursor.array::<4>()? == MAGIC {
            name = Some(u64::from_le_bytes(cursor.array()?));
        }
        cursor.seek(end);
    }
    Some(name)
}

/// Passes a command that is known to be a receipt, and copies its argument.
fn read_receipt(cursor: &mut Cursor<impl Backlog>, argument: &mut Vec<u8>) -> Option<()> {
    cursor.header(b'*')?;
    let (_, name_end) = cursor.word()?;
    cursor.seek(name_end);

    let (len, end) = cursor.word()?;
    argument.clear();
    cursor.copy(len, argument)?;
    cursor.seek(end);
    Some(())
}
