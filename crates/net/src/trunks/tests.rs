//! Two multiplexers that are joined by queues of bytes.

use super::frames::{Frame, HEADER_BYTES, Name, PAYLOAD_BYTES_MAX, Violation};
use super::multiplexer::{BATCH_BYTES, CHANNELS_MAX, Multiplexer, OUTPUT_BYTES_MAX, Report, Side};
use super::window::{WINDOW_BYTES_MAX, WINDOW_BYTES_MIN};
use crate::PeerEnd;
use std::collections::{BTreeMap, VecDeque};

/// The byte at an offset of what a channel sends. No two channels send the same.
fn byte_at(name: Name, offset: usize) -> u8 {
    ((offset * 31) ^ (offset >> 8) ^ (usize::from(name.slot) * 7) ^ (name.generation as usize * 59)) as u8
}

#[derive(Default)]
struct Stream {
    sent: usize,
    received: usize,
    is_sending: bool,
    is_shut: bool,
    /// `received` at the time of the pause.
    paused_at: Option<usize>,
    has_peer_ended: bool,
    is_closed: bool,
}

struct End {
    multiplexer: Multiplexer,
    streams: BTreeMap<Name, Stream>,
    /// What is on its way to this end.
    wire: VecDeque<u8>,
}

impl End {
    fn send(&mut self, name: Name, len: usize) {
        let stream = self.streams.get_mut(&name).unwrap();
        let bytes: Vec<u8> = (stream.sent..stream.sent + len).map(|offset| byte_at(name, offset)).collect();
        stream.sent += len;
        stream.is_sending = self.multiplexer.send(name, bytes.into()).is_none();
    }

    fn open(&mut self) -> Name {
        let name = self.multiplexer.open().unwrap();
        assert!(self.streams.insert(name, Stream::default()).is_none(), "no name comes twice");
        name
    }

    fn set_paused(&mut self, name: Name, is_paused: bool) {
        let stream = self.streams.get_mut(&name).unwrap();
        stream.paused_at = is_paused.then(|| stream.paused_at.unwrap_or(stream.received));
        self.multiplexer.set_paused(name, is_paused);
    }

    fn flush(&mut self, peer: &mut End) -> usize {
        let output = self.multiplexer.take_output(Vec::new(), |name, _| {
            assert!(std::mem::take(&mut self.streams.get_mut(&name).unwrap().is_sending));
        });
        peer.wire.extend(&output);
        output.len()
    }

    fn receive(&mut self, len: usize, peer: &End) {
        let (bytes, mut reports) = (self.wire.drain(..len.min(self.wire.len())).collect::<Vec<u8>>(), Vec::new());
        self.multiplexer.receive(&bytes, &mut reports).unwrap();
        for report in reports {
            match report {
                Report::Opened(name) => assert!(self.streams.insert(name, Stream::default()).is_none()),
                Report::Data(name, range) => {
                    let stream = self.streams.get_mut(&name).unwrap();
                    assert!(!stream.is_closed && !stream.has_peer_ended);
                    assert!(
                        bytes[range.clone()].iter().zip(stream.received..).all(|(byte, at)| *byte == byte_at(name, at))
                    );
                    stream.received += range.len();
                    assert!(stream.paused_at.is_none_or(|at| stream.received - at <= WINDOW_BYTES_MAX));
                }
                Report::Ended(name) => {
                    let stream = self.streams.get_mut(&name).unwrap();
                    assert_eq!(stream.received, peer.streams[&name].sent, "an end follows all bytes");
                    stream.has_peer_ended = true;
                }
                Report::Closed(name, _) => {
                    let (stream, other) = (self.streams.get_mut(&name).unwrap(), &peer.streams[&name]);
                    assert!(other.is_closed && (other.is_sending || stream.received == other.sent));
                    stream.is_closed = true;
                }
            }
        }
    }
}

fn pair() -> (End, End) {
    let end =
        |side| End { multiplexer: Multiplexer::new(side, Vec::new()), streams: BTreeMap::new(), wire: VecDeque::new() };
    (end(Side::Opening), end(Side::Accepting))
}

/// One round trip, in which each end sends all that it may. Returns whether there was anything.
fn exchange(a: &mut End, b: &mut End) -> bool {
    let mut total = a.wire.len() + b.wire.len();
    while a.multiplexer.has_output() {
        total += a.flush(b);
    }
    b.receive(usize::MAX, a);
    while b.multiplexer.has_output() {
        total += b.flush(a);
    }
    a.receive(usize::MAX, b);
    total > 0
}

#[test]
fn each_channel_delivers_its_own_bytes_in_order_under_random_use() {
    for seed in 1..=30_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut random = move |below: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) as usize % below
        };
        let (mut a, mut b) = pair();
        for _ in 0..500 {
            let (end, peer) = if random(2) == 0 { (&mut a, &mut b) } else { (&mut b, &mut a) };
            let open: Vec<Name> = end.multiplexer.names().collect();
            let name = open.get(random(open.len().max(1))).copied();
            let may_send = name.is_some_and(|name| !end.streams[&name].is_sending && !end.streams[&name].is_shut);
            let scale = [10, 1000, 30_000, 400_000][random(4)];
            match (random(20), name) {
                (0..=1, _) if end.multiplexer.has_room() => _ = end.open(),
                (2..=6, Some(name)) if may_send => end.send(name, 1 + random(scale)),
                (7, Some(name)) if may_send && random(4) == 0 => {
                    end.multiplexer.end(name);
                    end.streams.get_mut(&name).unwrap().is_shut = true;
                }
                (8, Some(name)) if random(2) == 0 => {
                    end.multiplexer.close(name, [PeerEnd::Closed, PeerEnd::Reset][random(2)]);
                    end.streams.get_mut(&name).unwrap().is_closed = true;
                }
                (9..=10, Some(name)) => end.set_paused(name, random(2) == 0),
                (11..=14, _) => _ = end.flush(peer),
                _ => end.receive(random(scale), peer),
            }
        }
        while exchange(&mut a, &mut b) {}
        for end in [&mut a, &mut b] {
            end.multiplexer.names().collect::<Vec<_>>().into_iter().for_each(|name| end.set_paused(name, false));
        }
        while exchange(&mut a, &mut b) {}
        assert!(a.multiplexer.names().eq(b.multiplexer.names()), "seed {seed}");
        for name in a.multiplexer.names() {
            let (ours, theirs) = (&a.streams[&name], &b.streams[&name]);
            assert_eq!((ours.sent, ours.received), (theirs.received, theirs.sent), "seed {seed}");
            assert!(!ours.is_sending && !theirs.is_sending, "seed {seed}");
        }
    }
}

#[test]
fn a_paused_channel_gets_its_window_and_holds_no_other_back() {
    let (mut a, mut b) = pair();
    let (stuck, other) = (a.open(), a.open());
    exchange(&mut a, &mut b);
    b.set_paused(stuck, true);
    a.send(stuck, 5 << 20);
    a.send(other, 5 << 20);
    while exchange(&mut a, &mut b) {}
    assert_eq!((b.streams[&stuck].received, b.streams[&other].received), (WINDOW_BYTES_MIN, 5 << 20));
}

#[test]
fn a_short_buffer_overtakes_long_ones() {
    let (mut a, mut b) = pair();
    for _ in 0..50 {
        let name = a.open();
        a.send(name, 200_000);
    }
    assert!(a.flush(&mut b) < BATCH_BYTES + 2 * PAYLOAD_BYTES_MAX);
    let name = a.open();
    a.send(name, 100);
    let before = b.wire.len();
    a.flush(&mut b);
    b.receive(before + 2 * HEADER_BYTES + 100, &a);
    assert_eq!(b.streams[&name].received, 100);
}

#[test]
fn the_window_grows_while_the_distance_holds_a_sender_back() {
    let (mut a, mut b) = pair();
    let name = a.open();
    a.send(name, 10 * WINDOW_BYTES_MAX);
    let round_trips = std::iter::from_fn(|| exchange(&mut a, &mut b).then_some(())).count();
    assert_eq!(b.streams[&name].received, 10 * WINDOW_BYTES_MAX);
    assert!((10..=15).contains(&round_trips), "{round_trips}");
}

fn encoded(frames: &[(u16, u32, Frame)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for &(slot, generation, frame) in frames {
        frame.encode(Name { slot, generation }, &mut bytes);
        if let Frame::Data(len) = frame {
            bytes.resize(bytes.len() + len, 0);
        }
    }
    bytes
}

#[test]
fn a_payload_that_looks_like_frames_stays_with_its_channel() {
    let (mut a, mut b) = pair();
    let (victim, sender) = (a.open(), a.open());
    let forged = encoded(&[(victim.slot, 1, Frame::Data(3)), (victim.slot, 1, Frame::Reset)]);
    a.multiplexer.send(sender, forged.clone().into()).unwrap();
    let (bytes, mut reports) = (a.multiplexer.take_output(Vec::new(), |_, _| {}), Vec::new());
    b.multiplexer.receive(&bytes, &mut reports).unwrap();
    let payload = bytes.len() - forged.len()..bytes.len();
    assert_eq!(reports, [Report::Opened(victim), Report::Opened(sender), Report::Data(sender, payload)]);
}

#[test]
fn a_late_frame_of_a_closed_channel_does_not_reach_the_next_one_in_its_slot() {
    let (mut a, mut b) = pair();
    let first = a.open();
    exchange(&mut a, &mut b);
    b.send(first, 1000);
    b.flush(&mut a);
    a.receive(500, &b);
    a.multiplexer.close(first, PeerEnd::Closed);
    a.streams.get_mut(&first).unwrap().is_closed = true;
    let second = a.open();
    assert_eq!(second.slot, first.slot);
    while exchange(&mut a, &mut b) {}
    assert_eq!(a.streams[&second].received, 0);
}

#[test]
fn a_peer_that_breaks_a_rule_loses_its_trunk() {
    let (open, full) = ((0, 1, Frame::Open), (0, 1, Frame::Data(PAYLOAD_BYTES_MAX)));
    let window = [full; WINDOW_BYTES_MIN / PAYLOAD_BYTES_MAX];
    let cases = [
        (vec![open, open], Violation::BadOpening),
        (vec![open, (0, 2, Frame::Open)], Violation::BadOpening),
        (vec![open, (0, 1, Frame::Close), open], Violation::BadOpening),
        (vec![(CHANNELS_MAX as u16, 1, Frame::Open)], Violation::BadOpening),
        (vec![open, (0, 2, Frame::End)], Violation::UnknownChannel),
        (vec![open, (0, 1, Frame::Data(0))], Violation::NoFrame),
        (vec![open, (0, 1, Frame::Data(PAYLOAD_BYTES_MAX + 1))], Violation::NoFrame),
        (vec![open, (0, 1, Frame::End), full], Violation::DataAfterEnd),
        (vec![open, (0, 1, Frame::Credit(WINDOW_BYTES_MAX))], Violation::TooMuchCredit),
        ([&[open], &window[..], &[(0, 1, Frame::Data(1))]].concat(), Violation::BeyondCredit),
    ];
    for (frames, violation) in cases {
        let receive = |frames| Multiplexer::new(Side::Accepting, Vec::new()).receive(&encoded(frames), &mut Vec::new());
        assert_eq!((receive(&frames[..frames.len() - 1]), receive(&frames)), (Ok(()), Err(violation)), "{frames:?}");
    }
    assert_eq!(pair().0.multiplexer.receive(&encoded(&[open]), &mut Vec::new()), Err(Violation::BadOpening));
}

#[test]
fn a_peer_that_opens_channels_and_reads_no_refusal_loses_its_trunk() {
    let mut end = Multiplexer::new(Side::Accepting, Vec::new());
    let refused = (1..).take_while(|generation| {
        let is_open = end.receive(&encoded(&[(0, *generation, Frame::Open)]), &mut Vec::new()).is_ok();
        end.close(Name { slot: 0, generation: *generation }, PeerEnd::Closed);
        is_open
    });
    // The first heartbeat takes the place of one refusal.
    assert_eq!(refused.count(), OUTPUT_BYTES_MAX / HEADER_BYTES);
}

#[test]
fn a_full_trunk_has_room_again_when_a_channel_has_closed() {
    let mut end = Multiplexer::new(Side::Opening, Vec::new());
    let names: Vec<Name> = std::iter::from_fn(|| end.open()).collect();
    assert_eq!(names.len(), CHANNELS_MAX);
    end.close(names[7], PeerEnd::Closed);
    assert_eq!((end.open(), end.open()), (Some(Name { slot: 7, generation: 2 }), None));
}
