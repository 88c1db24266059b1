//! `CLUSTER SYNCSLOTS`, which two nodes send each other during a move, and the ranges of slots that it shares with `MIGRATESLOTS`.

use crate::formats::sets;
use crate::formats::wire::NodeId;
use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::num::parse_i64;
use base::slots::{SLOTS, SlotSet};
use core::fmt;

/// Why words are no message or no ranges. The texts are Valkey's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageError {
    /// A word is unknown, missing or repeated.
    Syntax,
    /// A number is no slot.
    Slot,
    /// There is no range.
    NoRanges,
    /// The last range has no end.
    NoEnd,
    /// A range ends before it begins.
    Backwards(u16, u16),
    /// A range overlaps an earlier one.
    Overlap((u16, u16), (u16, u16)),
}

impl fmt::Display for MessageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Syntax => f.write_str("syntax error"),
            Self::Slot => f.write_str("Invalid or out of range slot"),
            Self::NoRanges => f.write_str("No slot ranges specified"),
            Self::NoEnd => f.write_str("No end slot for final slot range"),
            Self::Backwards(first, last) => {
                write!(f, "Start slot number {first} is greater than end slot number {last}.")
            }
            Self::Overlap((a, b), (c, d)) => write!(f, "Slot range {a}-{b} overlaps with previous range {c}-{d}."),
        }
    }
}

/// Ranges of slots that do not overlap, in the order in which they were given. There is at least one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ranges {
    list: Vec<(u16, u16)>,
    slots: Box<SlotSet>,
}

impl Ranges {
    /// The ranges of a set, unless it is empty.
    pub fn of(slots: &SlotSet) -> Option<Self> {
        let list: Vec<_> = slots.ranges().map(|range| range.into_inner()).collect();
        (!list.is_empty()).then(|| Self { list, slots: Box::new(slots.clone()) })
    }

    /// Takes pairs of numbers off the front of `words`.
    pub(crate) fn take(words: &mut &[&[u8]]) -> Result<Self, MessageError> {
        let slot = |word| parse_i64(word).filter(|n| (0..SLOTS as i64).contains(n)).ok_or(MessageError::Slot);
        let mut ranges = Self { list: Vec::new(), slots: Box::default() };
        while let Some(first) = words.first().filter(|word| parse_i64(word).is_some()) {
            let (first, last) = (slot(first)? as u16, slot(words.get(1).ok_or(MessageError::NoEnd)?)? as u16);
            if first > last {
                return Err(MessageError::Backwards(first, last));
            }
            if (first..=last).any(|slot| !ranges.slots.insert(slot)) {
                let earlier = ranges.list.iter().find(|(from, to)| *from <= last && first <= *to);
                return Err(MessageError::Overlap((first, last), *earlier.expect("a range has inserted the slot")));
            }
            ranges.list.push((first, last));
            *words = &words[2..];
        }
        if ranges.list.is_empty() { Err(MessageError::NoRanges) } else { Ok(ranges) }
    }

    /// Reads `0-5,7-7`.
    pub(crate) fn parse(text: &str) -> Result<Self, MessageError> {
        let words: Vec<_> = text.split([',', '-']).map(str::as_bytes).collect();
        let mut rest = &words[..];
        Self::take(&mut rest).and_then(|ranges| if rest.is_empty() { Ok(ranges) } else { Err(MessageError::Syntax) })
    }

    /// `0-5`, the separator, `7-7`.
    pub(crate) fn text(&self, separator: &str) -> String {
        self.list.iter().map(|(first, last)| format!("{first}-{last}")).collect::<Vec<_>>().join(separator)
    }

    /// All their slots.
    pub fn slots(&self) -> &SlotSet {
        &self.slots
    }

    pub(crate) fn overlap(&self, slots: &SlotSet) -> bool {
        !sets::intersection(&self.slots, slots).is_empty()
    }
}

/// The words after `CLUSTER SYNCSLOTS`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// The source begins a job. A Valkey primary passes this on to its replicas.
    Establish {
        /// The source.
        source: NodeId,
        /// The job's name, which has the form of a node id.
        name: NodeId,
        /// The slots.
        ranges: Ranges,
        /// The target's shard, if the source is a commit quorum. Valkey refuses this field.
        shard: Option<NodeId>,
    },
    /// A source that is a commit quorum tells the outcome of a job, as the only message of a stream. Valkey does not know it.
    Settle {
        /// The job's name.
        name: NodeId,
        /// The target's shard.
        shard: NodeId,
        /// Whether the target gets the slots.
        is_granted: bool,
    },
    /// The sender is alive.
    Ack,
    /// The sender lists abilities, of which none is defined.
    Capa,
    /// The source has sent the snapshot.
    SnapshotEof,
    /// The target is ready for the last writes.
    RequestPause,
    /// The source has sent the last writes.
    Paused,
    /// The target has the last writes.
    RequestFailover,
    /// The target may claim the slots.
    FailoverGranted,
    /// A Valkey primary tells its replicas that an import has ended.
    Finish {
        /// The job's name.
        name: NodeId,
        /// Why it has failed, if it has.
        failure: Option<String>,
    },
}

const PLAIN: [(&str, Message); 7] = [
    ("ACK", Message::Ack),
    ("CAPA", Message::Capa),
    ("SNAPSHOT-EOF", Message::SnapshotEof),
    ("REQUEST-PAUSE", Message::RequestPause),
    ("PAUSED", Message::Paused),
    ("REQUEST-FAILOVER", Message::RequestFailover),
    ("FAILOVER-GRANTED", Message::FailoverGranted),
];

/// The most of a failure's text that is kept, in characters.
const FAILURE_MAX: usize = 512;

pub fn is(word: &[u8], name: &str) -> bool {
    word.eq_ignore_ascii_case(name.as_bytes())
}

impl Message {
    /// Reads the words after `CLUSTER SYNCSLOTS`.
    pub fn parse(words: &[&[u8]]) -> Result<Self, MessageError> {
        let (kind, mut rest) = words.split_first().ok_or(MessageError::Syntax)?;
        if let Some((_, message)) = PLAIN.iter().find(|(name, _)| is(kind, name)) {
            return Ok(message.clone());
        }
        let is_establish = is(kind, "ESTABLISH");
        let (mut source, mut name, mut ranges, mut state, mut text) = (None, None, None, None, None);
        let mut shard = None;
        while let Some((field, values)) = rest.split_first() {
            rest = values;
            let mut value = || rest.split_off_first().copied().ok_or(MessageError::Syntax);
            let id = |word| NodeId::parse(word).ok_or(MessageError::Syntax);
            let is_wrong = match is_establish {
                _ if is(field, "NAME") => name.replace(id(value()?)?).is_some(),
                _ if is(field, "SHARD") => shard.replace(id(value()?)?).is_some(),
                true if is(field, "SOURCE") => source.replace(id(value()?)?).is_some(),
                true if is(field, "SLOTSRANGE") => {
                    ranges.is_some() || ranges.replace(Ranges::take(&mut rest)?).is_some()
                }
                false if is(field, "STATE") => state.replace(value()?).is_some(),
                false if is(field, "MESSAGE") => text.replace(value()?).is_some(),
                true | false => true,
            };
            if is_wrong {
                return Err(MessageError::Syntax);
            }
        }
        if let (true, Some(name), Some(shard), Some(state), None) = (is(kind, "SETTLE"), name, shard, state, text)
            && (is(state, "granted") || is(state, "withdrawn"))
        {
            return Ok(Self::Settle { name, shard, is_granted: is(state, "granted") });
        }
        match (name, source.zip(ranges), state.filter(|_| is(kind, "FINISH") && shard.is_none())) {
            (Some(name), Some((source, ranges)), _) => Ok(Self::Establish { source, name, ranges, shard }),
            (Some(name), _, Some(state)) if is(state, "success") => Ok(Self::Finish { name, failure: None }),
            (Some(name), _, Some(state)) if is(state, "failed") => {
                let text = String::from_utf8_lossy(text.unwrap_or_default()).chars().take(FAILURE_MAX).collect();
                Ok(Self::Finish { name, failure: Some(text) })
            }
            _ => Err(MessageError::Syntax),
        }
    }

    /// The words after `CLUSTER SYNCSLOTS`.
    pub fn words(&self) -> Vec<String> {
        let owned = |words: &[&str]| words.iter().map(|word| String::from(*word)).collect::<Vec<_>>();
        if let Self::Establish { source, name, ranges, shard } = self {
            let mut words = owned(&["ESTABLISH", "SOURCE", source.as_str(), "NAME", name.as_str(), "SLOTSRANGE"]);
            words.extend(ranges.list.iter().flat_map(|(first, last)| [first.to_string(), last.to_string()]));
            words.extend(shard.iter().flat_map(|shard| owned(&["SHARD", shard.as_str()])));
            words
        } else if let Self::Settle { name, shard, is_granted } = self {
            let state = if *is_granted { "granted" } else { "withdrawn" };
            owned(&["SETTLE", "NAME", name.as_str(), "SHARD", shard.as_str(), "STATE", state])
        } else if let Self::Finish { name, failure } = self {
            match failure {
                None => owned(&["FINISH", "STATE", "success", "NAME", name.as_str()]),
                Some(text) => owned(&["FINISH", "STATE", "failed", "NAME", name.as_str(), "MESSAGE", text]),
            }
        } else {
            PLAIN.iter().filter(|(_, message)| message == self).map(|(name, _)| String::from(*name)).collect()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Message, String> {
        let line = line.replace('#', &"a".repeat(40));
        Message::parse(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()).map_err(|error| error.to_string())
    }

    #[test]
    fn the_fields_of_a_message_come_in_any_order_and_case() {
        let message = parse("establish slotsrange 7 7 0 5 Name # source #").unwrap();
        let expected = "ESTABLISH SOURCE # NAME # SLOTSRANGE 7 7 0 5".replace('#', &"a".repeat(40));
        assert_eq!(message.words().join(" "), expected);
    }

    #[test]
    fn a_bad_message_gets_the_error_that_valkey_gives() {
        for (line, error) in [
            ("UNKNOWN", "syntax error"),
            ("ESTABLISH SOURCE # NAME #", "syntax error"),
            ("ESTABLISH SOURCE # NAME short SLOTSRANGE 0 0", "syntax error"),
            ("ESTABLISH SOURCE # NAME # NAME # SLOTSRANGE 0 0", "syntax error"),
            ("ESTABLISH SOURCE # NAME # SLOTSRANGE", "No slot ranges specified"),
            ("ESTABLISH SOURCE # NAME # SLOTSRANGE 0", "No end slot for final slot range"),
            ("ESTABLISH SLOTSRANGE 0 16384", "Invalid or out of range slot"),
            ("ESTABLISH SLOTSRANGE 1 0", "Start slot number 1 is greater than end slot number 0."),
            ("ESTABLISH SLOTSRANGE 0 5 3 6", "Slot range 3-6 overlaps with previous range 0-5."),
            ("FINISH STATE unknown NAME #", "syntax error"),
            ("SETTLE NAME # STATE granted", "syntax error"),
            ("SETTLE NAME # SHARD # STATE success", "syntax error"),
            ("OTHER STATE failed NAME #", "syntax error"),
        ] {
            assert_eq!(parse(line), Err(error.into()), "{line}");
        }
    }
}
