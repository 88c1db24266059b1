//! The format, the journal and the index, without an engine. `crates/engine/tests/receipts` joins them to real
//! commands.

use crate::primary::backlog::Backlog;
use crate::primary::receipts::format::{Piece, Receipt, is_receipt};
use crate::primary::receipts::index::{Index, Inquiry};
use crate::primary::receipts::journal::{Journal, Written};
use crate::wire::doubt::{Items, LinkDoubt, RESOLUTION_BYTES_MAX, RequestKind, Resolution, Unproven};
use crate::wire::parser::{Front, Parser};
use crate::wire::tag::{Grant, Owner, Tag};
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::Range;
use resp::{Args, Out};

const EFFECT: &[u8] = b"*2\r\n$4\r\nINCR\r\n$1\r\nn\r\n";
/// Each request of a [`Link`] is this one, whatever its kind.
const REQUEST: &[u8] = b"GET k\r\n";

fn tag() -> Tag {
    Tag::new([7; 16])
}

fn owner() -> Owner {
    tag().owner(b"app")
}

fn command(words: &[&[u8]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    resp::encode_command(&mut bytes, words.iter().copied());
    bytes
}

fn with_args<T>(bytes: &[u8], read: impl FnOnce(&Args) -> T) -> T {
    let mut parser = Parser::default();
    let Front::Request(args, len) = parser.any_front(bytes) else { panic!("it is no command") };
    assert_eq!(len, bytes.len());
    read(&args)
}

/// The end of a stream, in blocks so small that most words span two.
#[derive(Clone, Default)]
struct Stream {
    bytes: Vec<u8>,
    /// The bytes before this offset have been dropped.
    first: u64,
    boundaries: Vec<u64>,
}

impl Backlog for Stream {
    fn end(&self) -> u64 {
        self.bytes.len() as u64
    }

    fn boundary_before(&self, offset: u64) -> Option<u64> {
        self.boundaries.iter().copied().rfind(|boundary| (self.first..=offset).contains(boundary))
    }

    fn read(&self, offset: u64) -> &[u8] {
        if !(self.first..self.end()).contains(&offset) {
            return &[];
        }
        let block_end = (offset / 7 + 1) * 7;
        &self.bytes[offset as usize..block_end.min(self.end()) as usize]
    }
}

/// A link on its primary.
struct Link {
    journal: Journal,
    out: Out,
    sent: u64,
    executed: u64,
    /// All replies so far.
    replies: Vec<u8>,
    stream: Stream,
}

impl Link {
    fn new() -> Self {
        let stream = Stream { boundaries: vec![0], ..Stream::default() };
        Self { journal: Journal::new(owner()), out: Out::default(), sent: 0, executed: 0, replies: Vec::new(), stream }
    }

    fn replied(&self) -> u64 {
        self.replies.len() as u64
    }

    fn begin(&mut self, kind: RequestKind, reply: &[u8]) {
        self.executed += REQUEST.len() as u64;
        self.journal.begin(self.executed, kind);
        self.out.raw(reply);
        self.replies.extend_from_slice(reply);
    }

    /// Runs a request that changes nothing.
    fn run(&mut self, kind: RequestKind, reply: &[u8]) {
        self.begin(kind, reply);
        self.journal.end(&self.out, self.replied());
    }

    /// Ends the open request as a write. Returns where its receipt is.
    fn end_write(&mut self, is_at_rest: bool) -> Range<u64> {
        let start = self.stream.end();
        let written = Written { effect_bytes: EFFECT.len() as u64, is_at_rest };
        self.journal.end_write(&self.out, self.replied(), written, &mut self.stream.bytes);

        let end = self.stream.end();
        self.stream.bytes.extend_from_slice(EFFECT);
        self.stream.boundaries.push(self.stream.end());
        start..end
    }

    fn write(&mut self, reply: &[u8]) -> Range<u64> {
        self.begin(RequestKind::Data, reply);
        self.end_write(true)
    }

    fn send(&mut self) {
        self.out.take_flat();
        self.journal.note_sent(self.sent, self.replied());
        self.sent = self.replied();
    }

    /// The question of a relay that has got so many bytes of replies, and no count of the requests.
    fn doubt(&self, received: u64) -> LinkDoubt {
        LinkDoubt {
            tag: tag(),
            history: "history".into(),
            settled: 0,
            received,
            executed: 0,
            is_at_rest: received == 0,
            requests: REQUEST.repeat(self.executed as usize / REQUEST.len()),
        }
    }

    /// The answer of a primary that has the whole stream, and on which each read has this reply.
    fn resolve(&self, received: u64, read: &[u8]) -> Result<Resolution, Unproven> {
        ask(&mut Index::default(), &self.stream, &self.doubt(received), read)
    }
}

fn ask(index: &mut Index, stream: &Stream, doubt: &LinkDoubt, read: &[u8]) -> Result<Resolution, Unproven> {
    let holds = |offset| offset <= stream.end();
    let inquiry = Inquiry { doubt, owner: owner(), holds: &holds, committed: stream.end() };
    index.resolve(stream, &inquiry, &mut |_| {
        let mut out = Out::default();
        out.raw(read);
        Some(out)
    })
}

fn nothing_has_run() -> Result<Resolution, Unproven> {
    Ok(Resolution { executed: 0, written: 0, replies: Vec::new() })
}

// The format.

#[test]
fn a_receipt_is_one_ping_that_reads_back_with_numbers_of_any_length() {
    for bits in 0..64 {
        let number = 1 << bits;
        let mut pieces = Vec::new();
        Piece::begin_copy(&mut pieces, 5);
        pieces.extend_from_slice(b"+OK\r\n");
        Piece::push_hash(&mut pieces, number / 2, number, !number);

        let receipt = Receipt {
            name: !number,
            is_at_rest: bits % 2 == 0,
            effect_bytes: number - 1,
            executed: number,
            replied: u64::MAX,
            pieces: &pieces,
        };
        let mut bytes = Vec::new();
        receipt.encode(&mut bytes);
        with_args(&bytes, |args| {
            assert!(is_receipt(args));
            assert_eq!(Receipt::parse(&args[1]), Some(receipt));
        });

        let mut rest = &pieces[..];
        assert_eq!(Piece::take(&mut rest), Some(Piece::Copy(b"+OK\r\n")));
        assert_eq!(Piece::take(&mut rest), Some(Piece::Hash { len: number / 2, request: number, hash: !number }));
        assert!(rest.is_empty());
    }
}

/// The next release must read what this one has written, so these bytes follow the description and not the encoder.
#[test]
fn the_described_bytes_are_a_receipt_and_damaged_ones_are_none() {
    let head = b"rk-r\x01\x02\0\0\0\0\0\0\x01\x15\xAC\x02\x04";
    let expected =
        Receipt { name: 0x201, is_at_rest: true, effect_bytes: 21, executed: 300, replied: 4, pieces: b"\x08:1\r\n" };
    assert_eq!(Receipt::parse(&[&head[..], expected.pieces].concat()), Some(expected));

    for len in 0..head.len() {
        assert_eq!(Receipt::parse(&head[..len]), None);
    }
    let unknown_flags = b"rk-r12345678\x02\0\0\0";
    let number_beyond_64_bits = b"rk-r12345678\x01\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\xFF\x02\0\0";
    assert_eq!(Receipt::parse(unknown_flags), None);
    assert_eq!(Receipt::parse(number_beyond_64_bits), None);
    assert_eq!(Piece::take(&mut &b"\x08:1\r"[..]), None);
}

#[test]
fn a_doubt_reads_back_and_no_debug_output_has_its_tag() {
    let doubt =
        LinkDoubt { settled: 5, executed: 9, requests: b"GET a\r\nGET \xFF \r\n".into(), ..Link::new().doubt(0) };
    assert_eq!(LinkDoubt::parse(&doubt.encode()), Some(doubt.clone()));

    let hex = tag().encode();
    for text in [format!("{hex} h 0 0 0 1"), format!("{hex} h -1 0 0 1 "), format!("+{} h 0 0 0 1 ", &hex[1..])] {
        assert_eq!(LinkDoubt::parse(text.as_bytes()), None, "{text}");
    }

    let shown = format!("{doubt:?} {:?}", Grant { tag: tag(), settled: None });
    assert!(!shown.contains(&hex) && !shown.contains("7, 7"), "{shown}");
}

// The journal.

#[test]
fn the_replies_up_to_the_last_write_are_restored_from_any_byte_on() {
    let long = [b'l'; 2000];
    let mut link = Link::new();
    link.run(RequestKind::Read, b"$1\r\nv\r\n");
    link.write(b":1\r\n");
    link.run(RequestKind::Data, b"-ERR refused\r\n");
    link.run(RequestKind::Read, &long);
    link.write(b":2\r\n");
    let executed = link.executed;
    let replies = link.replies.clone();
    link.run(RequestKind::Read, b"runs again");

    for received in 0..replies.len() {
        let expected = Resolution { executed, written: link.stream.end(), replies: replies[received..].into() };
        assert_eq!(link.resolve(received as u64, &long), Ok(expected), "{received}");
    }
}

#[test]
fn reads_beyond_a_kilobyte_leave_a_hash_and_must_give_the_same_reply_again() {
    let reply = [b'r'; 400];
    let mut link = Link::new();
    for _ in 0..10 {
        link.run(RequestKind::Read, &reply);
    }
    let receipt = link.write(b":1\r\n");
    assert!((800..1024).contains(&(receipt.end - receipt.start)), "{receipt:?}");

    assert_eq!(link.resolve(0, &reply).unwrap().replies, link.replies);
    assert_eq!(link.resolve(0, &[b'x'; 400]), Err(Unproven::Reply));
    assert_eq!(link.resolve(0, &reply[1..]), Err(Unproven::Reply));

    let without_requests = LinkDoubt { requests: Vec::new(), ..link.doubt(0) };
    assert_eq!(ask(&mut Index::default(), &link.stream, &without_requests, &reply), Err(Unproven::Reply));

    // No read runs again whose reply the client has.
    assert_eq!(link.resolve(4000, b"changed").unwrap().replies, b":1\r\n");
}

#[test]
fn a_write_keeps_its_reply_up_to_64_kilobytes_and_its_receipt_in_any_case() {
    let mut link = Link::new();
    link.write(&vec![b'w'; 64 << 10]);
    assert_eq!(link.resolve(0, b"").unwrap().replies, link.replies);

    let mut link = Link::new();
    let receipt = link.write(&vec![b'w'; (64 << 10) + 1]);
    assert!(receipt.end - receipt.start < 64);
    assert_eq!(link.resolve(0, b""), Err(Unproven::Reply));
}

#[test]
fn a_reply_that_no_receipt_may_have_is_a_gap_until_the_client_has_it() {
    let causes: [fn(&mut Link); 4] = [
        |link| link.run(RequestKind::Other, b"+secret\r\n"),
        |link| {
            link.begin(RequestKind::Read, b"+secret\r\n");
            link.journal.hide();
            link.journal.end(&link.out, link.replied());
        },
        |link| {
            link.run(RequestKind::Read, b"+secret\r\n");
            link.send();
        },
        // Together these exceed what a journal keeps.
        |link| {
            for _ in 0..2 {
                link.run(RequestKind::Data, &b"secret".repeat(10_000));
            }
        },
    ];

    for (number, cause) in causes.into_iter().enumerate() {
        let mut link = Link::new();
        cause(&mut link);
        let gap_end = link.replied();
        link.write(b":1\r\n");

        assert!(!link.stream.bytes.windows(6).any(|bytes| bytes == b"secret"), "{number}");
        assert_eq!(link.resolve(gap_end - 1, b""), Err(Unproven::Reply), "{number}");
        assert_eq!(link.resolve(gap_end, b"").unwrap().replies, b":1\r\n", "{number}");
    }
}

#[test]
fn a_long_send_stays_in_the_journal_until_the_next_send() {
    let long = [b'l'; 5000];
    for (sends, expected) in [(1, Ok(5004)), (2, Err(Unproven::Reply))] {
        let mut link = Link::new();
        link.run(RequestKind::Read, &long);
        for _ in 0..sends {
            link.send();
        }
        link.write(b":1\r\n");

        assert_eq!(link.resolve(0, &long).map(|resolution| resolution.replies.len()), expected);
    }
}

#[test]
fn a_blocked_request_is_unanswered_until_it_has_a_reply_which_the_next_receipt_has() {
    let mut link = Link::new();
    link.write(b":1\r\n");
    link.begin(RequestKind::Blocking, b"");
    assert_eq!(link.journal.start_of_unanswered(link.replied()), Some(REQUEST.len() as u64));

    // A timeout answers it without running it again.
    link.out.raw(b"*-1\r\n");
    link.replies.extend_from_slice(b"*-1\r\n");
    assert_eq!(link.journal.start_of_unanswered(link.replied()), None);
    link.journal.end(&link.out, link.replied());

    link.write(b":2\r\n");
    assert_eq!(link.resolve(0, b"").unwrap().replies, b":1\r\n*-1\r\n:2\r\n");
}

#[test]
fn the_next_receipt_has_a_reply_that_has_ended_a_wait_although_it_has_left() {
    for is_awaited in [true, false] {
        let mut link = Link::new();
        link.run(RequestKind::Read, b":25000\r\n");
        if is_awaited {
            link.journal.note_awaited();
        }
        link.send();
        link.write(b":1\r\n");

        let expected = if is_awaited { Ok(link.replies.clone()) } else { Err(Unproven::Reply) };
        assert_eq!(link.resolve(0, b"").map(|found| found.replies), expected);
    }
}

#[test]
fn a_lost_reply_is_a_gap_in_all_later_receipts_whatever_the_client_has_received() {
    let losses: [fn(&mut Link); 6] = [
        |link| link.begin(RequestKind::Read, b""),
        |link| link.begin(RequestKind::Read, b"*"),
        |link| link.begin(RequestKind::Blocking, b""),
        |link| link.begin(RequestKind::Other, b""),
        |link| link.run(RequestKind::Read, b""),
        |link| _ = link.write(b""),
    ];
    for (case, lose) in losses.into_iter().enumerate() {
        let mut link = Link::new();
        link.write(b":1\r\n");
        let answered = link.executed;
        lose(&mut link);
        assert!(link.journal.is_answered_until(answered) && !link.journal.is_answered_until(link.executed), "{case}");

        for _ in 0..2 {
            link.write(b":2\r\n");
            assert!(link.journal.has_lost_reply(), "{case}");
            for received in 0..=link.replied() {
                assert_eq!(link.resolve(received, b""), Err(Unproven::Reply), "{case}, {received} bytes");
            }
        }
    }
}

#[test]
fn a_request_loses_no_reply_if_it_is_tried_again_or_is_to_get_none() {
    let mut link = Link::new();
    link.begin(RequestKind::Read, b"");
    link.journal.hide();
    link.journal.end(&link.out, link.replied());

    link.begin(RequestKind::Data, b"");
    link.executed -= REQUEST.len() as u64;
    link.write(b":1\r\n");

    assert!(!link.journal.has_lost_reply());
    assert_eq!(link.resolve(0, b"").unwrap().replies, b":1\r\n");
}

#[test]
fn a_session_continues_only_where_it_was_at_rest() {
    let mut link = Link::new();
    link.run(RequestKind::Read, b"+OK\r\n");
    assert_eq!(link.resolve(0, b""), nothing_has_run());
    assert_eq!(link.resolve(2, b""), Err(Unproven::State));

    link.begin(RequestKind::Data, b":1\r\n");
    link.end_write(false);
    assert_eq!(link.resolve(0, b""), Err(Unproven::State));

    link.write(b":2\r\n");
    assert_eq!(link.resolve(0, b"").unwrap().replies, link.replies);
}

// The index.

#[test]
fn a_value_that_imitates_a_receipt_counts_for_no_offset_that_a_relay_names() {
    let mut imitated = Link::new();
    imitated.write(b"+forged\r\n");
    let mut link = Link::new();
    link.stream.bytes.extend(command(&[b"SET", b"k", &imitated.stream.bytes]));
    link.stream.bytes.extend(command(&[b"PING", &imitated.stream.bytes]));

    let mut index = Index::default();
    for settled in (0..=link.stream.end() + 1).rev() {
        assert_eq!(ask(&mut index, &link.stream, &LinkDoubt { settled, ..link.doubt(0) }, b""), nothing_has_run());
    }
}

#[test]
fn the_receipts_of_another_link_or_user_are_not_found() {
    for other in [tag().owner(b"other"), Tag::new([8; 16]).owner(b"app")] {
        let mut link = Link::new();
        link.journal.set_owner(other);
        link.write(b":1\r\n");
        assert_eq!(link.resolve(0, b""), nothing_has_run());
    }
}

#[test]
fn a_receipt_counts_only_with_all_its_effects_and_once_they_are_committed() {
    let mut link = Link::new();
    link.write(b":1\r\n");
    let first = link.resolve(0, b"");
    let receipt = link.write(b":2\r\n");
    let doubt = link.doubt(0);

    let resolve = |shared: u64, committed| {
        let inquiry = Inquiry { doubt: &doubt, owner: owner(), holds: &|offset| offset <= shared, committed };
        Index::default().resolve(&link.stream, &inquiry, &mut |_| None)
    };
    let end = link.stream.end();

    // From `shared` on, the next primary has written bytes of its own.
    for shared in receipt.end..end {
        assert_eq!(resolve(shared, end), first, "{shared}");
    }
    assert_eq!(resolve(receipt.start, end), Err(Unproven::Backlog));
    assert_eq!(resolve(end, end - 1), Err(Unproven::NotYet));
    assert_eq!(resolve(end, end).unwrap().replies, b":1\r\n:2\r\n");
}

#[test]
fn a_stream_that_ends_within_a_receipt_proves_nothing_and_one_that_ends_after_it_has_no_write() {
    let mut link = Link::new();
    let receipt = link.write(b":1\r\n");

    for len in 1..=receipt.end {
        let cut = Stream { bytes: link.stream.bytes[..len as usize].into(), first: 0, boundaries: vec![0] };
        let expected = if len == receipt.end { nothing_has_run() } else { Err(Unproven::Backlog) };
        assert_eq!(ask(&mut Index::default(), &cut, &link.doubt(0), b""), expected, "{len}");
    }
}

#[test]
fn a_backlog_must_have_the_history_and_reach_back_to_the_settled_offset() {
    let mut link = Link::new();
    link.write(b":1\r\n");
    let settled = link.stream.end();
    link.write(b":2\r\n");
    let doubt = LinkDoubt { settled, ..link.doubt(4) };

    let inquiry = Inquiry { doubt: &doubt, owner: owner(), holds: &|_| false, committed: u64::MAX };
    assert_eq!(Index::default().resolve(&link.stream, &inquiry, &mut |_| None), Err(Unproven::Backlog));

    // The index has seen the bytes that are then dropped.
    let mut index = Index::default();
    link.stream.first = settled;
    assert_eq!(ask(&mut index, &link.stream, &doubt, b"").unwrap().replies, b":2\r\n");
    link.stream.first += 1;
    assert_eq!(ask(&mut index, &link.stream, &doubt, b""), Err(Unproven::Backlog));
}

#[test]
fn an_index_grows_in_both_directions_and_has_each_receipt_once() {
    let mut link = Link::new();
    link.write(b":1\r\n");
    let settled = link.stream.end();
    link.write(b":2\r\n");

    let mut index = Index::default();
    assert_eq!(ask(&mut index, &link.stream, &LinkDoubt { settled, ..link.doubt(4) }, b"").unwrap().replies, b":2\r\n");
    let of_one_receipt = index.memory_bytes();

    link.write(b":3\r\n");
    for _ in 0..2 {
        assert_eq!(ask(&mut index, &link.stream, &link.doubt(0), b"").unwrap().replies, link.replies);
        assert_eq!(index.memory_bytes(), 3 * of_one_receipt);
    }
}

#[test]
fn a_late_question_makes_an_index_forget_only_what_the_backlog_has_dropped() {
    let mut link = Link::new();
    link.write(b":1\r\n");
    let mut index = Index::default();
    ask(&mut index, &link.stream, &link.doubt(0), b"").unwrap();
    let of_one_receipt = index.memory_bytes();

    for (drops, receipts) in [(false, 3), (true, 1)] {
        link.write(b":2\r\n");
        let doubt = LinkDoubt { settled: link.stream.end(), ..link.doubt(link.replied()) };
        link.write(b":3\r\n");
        if drops {
            link.stream.first = doubt.settled;
        }

        assert_eq!(ask(&mut index, &link.stream, &doubt, b"").unwrap().replies, b":3\r\n");
        assert_eq!(index.memory_bytes(), receipts * of_one_receipt);
    }
}

#[test]
fn an_unordered_reply_may_come_in_another_order_unless_the_client_has_its_beginning() {
    let set =
        |members: [&str; 2]| command(&members.map(|member| member.repeat(1000)).each_ref().map(|word| word.as_bytes()));
    let mut link = Link::new();
    link.run(RequestKind::UnorderedRead(Items::Words), &set(["a", "b"]));
    link.write(b":1\r\n");

    assert_eq!(link.resolve(0, &set(["b", "a"])).unwrap().replies, [&set(["b", "a"])[..], b":1\r\n"].concat());
    assert_eq!(link.resolve(0, &set(["b", "c"])), Err(Unproven::Reply));
    assert_eq!(link.resolve(20, &set(["b", "a"])), Err(Unproven::Reply));

    let mut link = Link::new();
    link.run(RequestKind::Read, &set(["a", "b"]));
    link.write(b":1\r\n");
    assert_eq!(link.resolve(0, &set(["b", "a"])), Err(Unproven::Reply));
}

#[test]
fn a_resolution_has_at_most_its_limit_of_replies() {
    let long = vec![b'l'; RESOLUTION_BYTES_MAX - 3];
    let mut link = Link::new();
    link.run(RequestKind::Read, &long);
    link.write(b":1\r\n");

    assert_eq!(link.resolve(0, &long), Err(Unproven::Reply));
    assert_eq!(link.resolve(1, &long).map(|resolution| resolution.replies.len()), Ok(RESOLUTION_BYTES_MAX));
}
