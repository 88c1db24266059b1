//! Rules 39 to 41: finds the messages that a subscriber has missed in a new primary's backlog.

use crate::mutants::{Mutant, breaks};
use crate::primary::backlog::{Backlog, Cursor};
use crate::wire::subscriptions::{Subscription, SubscriptionKind, is_replayable, may_get_events};
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use base::glob::glob_matches;
use core::cell::Cell;
use resp::{Out, Protocol};

/// The most bytes of messages that one subscriber gets.
pub const REPLAY_OF_MESSAGES_BYTES_MAX: usize = 16 << 20;
/// The most memory that the list of messages takes. No subscriber resumes beyond that.
const INDEX_BYTES_MAX: usize = 128 << 20;
/// The replays of one round look at so many channels at most, since all other clients wait meanwhile. A channel counts
/// once for each pattern that it is compared with, and once if it is skipped.
const COMPARISONS_MAX: usize = 4_000_000;
/// What a message or a channel takes besides its texts, in a replay or in the list.
const OVERHEAD_BYTES: usize = 64;
/// The digits of the time in a heartbeat.
const TIME_DIGITS: usize = 13;
/// How the record of a commit quorum begins, which is the argument of a `PING` too.
const RECORD_PREFIX: &[u8] = b"quorum ";
/// How a change of shared users or options begins, which is the argument of a `PING` too.
const SHARED_PREFIX: &[u8] = b"rekindle-shar";
/// So many bytes of such changes are read for one subscriber. The change that exceeds this counts as one of the subscriber's user.
const SHARED_BYTES_MAX: u64 = 256 << 10;

/// Which messages are recent enough for a replay. Anybody can claim any offset, so this bounds what a user can read.
#[derive(Clone, Copy, Debug)]
pub struct Horizon {
    /// A command begins at this offset. Nothing before it is searched.
    pub first: u64,
    /// The messages after a heartbeat are recent unless that is older than this, in Unix milliseconds.
    pub oldest_unix_ms: i64,
    /// Messages that no heartbeat dates are recent from this offset on, since this server has seen them arrive.
    pub live_from: u64,
    /// The predecessor's history ends here, and all later messages are this server's own.
    pub own_from: u64,
}

/// What a subscriber asks for.
#[derive(Clone, Copy, Debug)]
pub struct Missed<'a> {
    /// See [`Heard::offset`](crate::wire::subscriptions::Heard::offset).
    pub heard: u64,
    /// Its subscriptions.
    pub subscriptions: &'a [Subscription],
    /// Its protocol.
    pub protocol: Protocol,
    /// Keyspace events may have been published in the time that a replay can cover.
    pub had_events: bool,
    /// Its user has had its present rights from this offset on, and may have had no right to an earlier message.
    pub entitled_from: u64,
}

/// Why a subscriber gets no replay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoReplay {
    /// The backlog does not reach back far enough, or the messages there are too old.
    Backlog,
    /// The stream does not have the messages of one of its subscriptions.
    Subscription,
    /// Its user has been changed after a message that it asks for.
    ChangedUser,
    /// It has missed too much.
    Size,
    /// Other replays take the memory, or the time of this round. A later question can succeed.
    NoRoom,
}

/// Where a message, or a change of shared users and options, is in the stream.
#[derive(Clone, Copy, Debug)]
struct Message {
    offset: u64,
    payload_at: u64,
    payload_len: u64,
}

/// A message on its way to a subscriber. `words` are those before the payload.
struct Delivery<'a> {
    words: [Option<&'a [u8]>; 3],
    message: Message,
}

type ByChannel = BTreeMap<Vec<u8>, Vec<Message>>;

/// The recent messages of one backlog, by their channels. The backlog is parsed once for all subscribers.
#[derive(Debug)]
pub struct Messages {
    horizon: Horizon,
    /// All messages from this offset on are listed.
    complete_from: u64,
    /// `None` once the backlog has had a hole, or too many messages.
    parsed_to: Option<u64>,
    /// Whether the last heartbeat was recent. `None` if there was none, or a record has followed an old one.
    is_recent: Option<bool>,
    /// The offset after the last message that was parsed.
    last_end: u64,
    channels: ByChannel,
    shard_channels: ByChannel,
    /// Where the changes of shared users and options are, in the stream's order.
    shared_changes: Vec<Message>,
    bytes: usize,
    /// What the replays of this round have used of [`COMPARISONS_MAX`].
    comparisons: Cell<usize>,
}

impl Messages {
    /// A list that is still empty.
    pub fn new(horizon: Horizon) -> Self {
        Self {
            horizon,
            complete_from: horizon.first,
            parsed_to: Some(horizon.first),
            is_recent: None,
            last_end: horizon.first,
            channels: ByChannel::new(),
            shard_channels: ByChannel::new(),
            shared_changes: Vec::new(),
            bytes: 0,
            comparisons: Cell::new(0),
        }
    }

    /// The other clients have had their turn, so replays may search again.
    #[inline]
    pub fn begin_round(&mut self) {
        self.comparisons.set(0);
    }

    /// About how much memory it takes, bytes.
    pub fn memory_bytes(&self) -> usize {
        self.bytes
    }

    /// The output that the subscriber has missed up to the end of the backlog, if that fits into `room_bytes`.
    ///
    /// # Errors
    /// If the subscriber cannot continue, or not yet.
    pub fn replay(&mut self, backlog: &impl Backlog, missed: Missed, room_bytes: usize) -> Result<Vec<u8>, NoReplay> {
        let is_in_stream = |Subscription { kind, name }: &Subscription| {
            is_replayable(*kind, name) && !(missed.had_events && may_get_events(*kind, name))
        };
        if !missed.subscriptions.iter().all(is_in_stream) {
            return Err(NoReplay::Subscription);
        }
        self.update(backlog)?;

        // Rule 39: the subscriber's offset can lie in a part of its history that has not survived.
        let start =
            if breaks(Mutant::ResumesBeyondHistory) { missed.heard } else { missed.heard.min(self.horizon.own_from) };
        if start < self.complete_from {
            return Err(NoReplay::Backlog);
        }

        let (deliveries, bytes) = self.find(start, missed.subscriptions)?;
        if deliveries.first().is_some_and(|first| first.message.offset < missed.entitled_from) {
            return Err(NoReplay::ChangedUser);
        }
        if bytes > room_bytes {
            return Err(NoReplay::NoRoom);
        }
        encode(&deliveries, backlog, missed.protocol).ok_or(NoReplay::Backlog)
    }

    /// The offset of the last change of a shared user, or 0 if the listed part of the stream has none. `changes_user` says whether
    /// a record of shared users and options changes the user in question.
    ///
    /// # Errors
    /// If the backlog cannot be searched.
    pub fn last_change_of_user(
        &mut self,
        backlog: &impl Backlog,
        changes_user: impl Fn(&[u8]) -> bool,
    ) -> Result<u64, NoReplay> {
        self.update(backlog)?;

        let mut read_bytes = 0;
        let mut record = Vec::new();
        for change in self.shared_changes.iter().rev() {
            read_bytes += change.payload_len;
            if read_bytes > SHARED_BYTES_MAX {
                return Ok(change.offset);
            }

            record.clear();
            let is_read = Cursor::new(backlog, change.payload_at).copy(change.payload_len, &mut record).is_some();
            if !is_read || changes_user(&record) {
                return Ok(change.offset);
            }
        }
        Ok(0)
    }

    /// Brings the list up to the end of the backlog, or gives it up for good.
    fn update(&mut self, backlog: &impl Backlog) -> Result<(), NoReplay> {
        if self.extend(backlog).is_none() {
            self.forget_all();
            self.parsed_to = None;
            return Err(NoReplay::Backlog);
        }
        Ok(())
    }

    /// The deliveries from `start` on in the stream's order, and a bound of their length.
    fn find<'a>(
        &'a self,
        start: u64,
        subscriptions: &'a [Subscription],
    ) -> Result<(Vec<Delivery<'a>>, usize), NoReplay> {
        let mut deliveries = Vec::new();
        let mut bytes = 0;
        let mut add = |words: [Option<&'a [u8]>; 3], messages: &[Message]| {
            let words_len: usize = words.iter().flatten().map(|word| word.len()).sum();
            for &message in &messages[messages.partition_point(|message| message.offset < start)..] {
                bytes += OVERHEAD_BYTES + words_len + message.payload_len as usize;
                if bytes > REPLAY_OF_MESSAGES_BYTES_MAX {
                    return Err(NoReplay::Size);
                }
                deliveries.push(Delivery { words, message });
            }
            Ok(())
        };

        let mut patterns = Vec::new();
        for Subscription { kind, name } in subscriptions {
            let (word, table): (&[u8], _) = match kind {
                SubscriptionKind::Channel => (b"message", &self.channels),
                SubscriptionKind::Shard => (b"smessage", &self.shard_channels),
                SubscriptionKind::Pattern => {
                    patterns.push(&name[..]);
                    continue;
                }
            };
            add([Some(word), None, Some(name)], table.get(name).map_or(&[], Vec::as_slice))?;
        }

        // A message goes to the subscription of its channel before the patterns, so those are added last.
        let is_first_search = self.comparisons.get() == 0;
        let channels = if patterns.is_empty() { None } else { Some(&self.channels) };
        for (channel, messages) in channels.into_iter().flatten() {
            let is_skipped = messages.last().is_none_or(|last| last.offset < start);
            self.comparisons.update(|count| count + if is_skipped { 1 } else { patterns.len() });
            if self.comparisons.get() > COMPARISONS_MAX {
                return Err(if is_first_search { NoReplay::Size } else { NoReplay::NoRoom });
            }
            if is_skipped {
                continue;
            }

            for pattern in patterns.iter().filter(|pattern| glob_matches(pattern, channel, false)) {
                add([Some(b"pmessage"), Some(pattern), Some(channel)], messages)?;
            }
        }

        deliveries.sort_by_key(|delivery| delivery.message.offset);
        Ok((deliveries, bytes))
    }

    /// Parses what is new in the backlog.
    fn extend(&mut self, backlog: &impl Backlog) -> Option<()> {
        let end = if breaks(Mutant::ReplaysOnlyInherited) { self.horizon.own_from } else { backlog.end() };
        let mut cursor = Cursor::new(backlog, self.parsed_to?);
        let mut word = Vec::new();

        while cursor.offset() < end {
            self.parse_command(&mut cursor, &mut word)?;
            if self.bytes > INDEX_BYTES_MAX {
                return None;
            }
        }

        self.parsed_to = Some(cursor.offset());
        (cursor.offset() <= backlog.end()).then_some(())
    }

    /// `word` is a buffer.
    fn parse_command(&mut self, cursor: &mut Cursor<impl Backlog>, word: &mut Vec<u8>) -> Option<()> {
        let offset = cursor.offset();
        let mut left = cursor.header(b'*')?.checked_sub(1)?;
        let (name_len, name_end) = cursor.word()?;

        word.clear();
        if left == 1 && name_len == 4 || left >= 2 && matches!(name_len, 7 | 8) {
            cursor.copy(name_len, word)?;
        }
        cursor.seek(name_end);

        let is_sharded = word.eq_ignore_ascii_case(b"SPUBLISH");
        if is_sharded || word.eq_ignore_ascii_case(b"PUBLISH") {
            let (channel_len, channel_end) = cursor.word()?;
            word.clear();
            cursor.copy(channel_len, word)?;
            cursor.seek(channel_end);

            let (payload_len, end) = cursor.word()?;
            self.note_message(Message { offset, payload_at: cursor.offset(), payload_len }, word, is_sharded);
            cursor.seek(end);
            left -= 2;
        } else if word == b"PING" {
            let (len, end) = cursor.word()?;
            if len >= TIME_DIGITS as u64 {
                let payload_at = cursor.offset();
                let start = cursor.array::<TIME_DIGITS>()?;
                let time = str::from_utf8(&start).ok().and_then(|digits| digits.parse().ok());
                if let Some(unix_ms) = time.filter(|_| len == TIME_DIGITS as u64) {
                    self.note_heartbeat(offset, unix_ms);
                } else if start.starts_with(RECORD_PREFIX) {
                    self.note_record();
                } else if start.starts_with(SHARED_PREFIX) {
                    self.bytes += 2 * size_of::<Message>();
                    self.shared_changes.push(Message { offset, payload_at, payload_len: len });
                }
            }
            cursor.seek(end);
            left -= 1;
        }

        for _ in 0..left {
            let (_, end) = cursor.word()?;
            cursor.seek(end);
        }
        Some(())
    }

    fn note_heartbeat(&mut self, offset: u64, unix_ms: i64) {
        let is_recent = unix_ms >= self.horizon.oldest_unix_ms || offset >= self.horizon.own_from;
        self.is_recent = Some(is_recent);
        if !is_recent {
            self.forget_all();
        }
    }

    /// A primary that lasts only seconds may write no heartbeat. So an old one says nothing of what follows an election.
    fn note_record(&mut self) {
        self.is_recent.take_if(|is_recent| !*is_recent);
    }

    fn note_message(&mut self, message: Message, channel: &[u8], is_sharded: bool) {
        self.last_end = message.offset + 1;
        let is_recent = self.is_recent.unwrap_or(message.offset >= self.horizon.live_from);
        if !is_recent && message.offset < self.horizon.own_from {
            return self.forget_all();
        }

        let table = if is_sharded { &mut self.shard_channels } else { &mut self.channels };
        self.bytes += 2 * size_of::<Message>();
        match table.get_mut(channel) {
            Some(messages) => messages.push(message),
            None => {
                self.bytes += OVERHEAD_BYTES + channel.len();
                table.insert(channel.into(), alloc::vec![message]);
            }
        }
    }

    /// No replay reaches back to the messages so far.
    fn forget_all(&mut self) {
        self.complete_from = self.last_end;
        self.channels.clear();
        self.shard_channels.clear();
        self.shared_changes.clear();
        self.bytes = 0;
    }
}

/// `None` if the backlog has lost a payload.
fn encode(deliveries: &[Delivery], backlog: &impl Backlog, protocol: Protocol) -> Option<Vec<u8>> {
    let mut out = Out::new(protocol);
    let mut payload = Vec::new();

    for Delivery { words, message } in deliveries {
        payload.clear();
        Cursor::new(backlog, message.payload_at).copy(message.payload_len, &mut payload)?;

        out.push(words.iter().flatten().count() + 1);
        for word in words.iter().flatten() {
            out.bulk(word);
        }
        out.bulk(&payload);
    }
    Some(out.buf)
}
