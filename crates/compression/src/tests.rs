//! Round trips, cuts, damage and limits. The other side of the standard formats is zstd's own reader or writer.

use crate::format::{FRAME_BYTES_MAX, Header, PIECE_BYTES_MAX};
use crate::fuzz::{decode_stream, fuzz_compression};
use crate::*;

const FRAMINGS: [Framing; 2] = [Framing::Frames, Framing::Pieces];

fn command(number: usize) -> Vec<u8> {
    let value = format!(r#"{{"user":{number},"theme":"dark","cart":[],"language":"en-GB","visits":{}}}"#, number % 7);
    format!("*3\r\n$3\r\nSET\r\n$12\r\nuser:{number:07}\r\n${}\r\n{value}\r\n", value.len()).into_bytes()
}

fn random(seed: u64, len: usize) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1;
    let next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        (state >> 32) as u8
    };
    std::iter::repeat_with(next).take(len).collect()
}

fn encode(encoder: &mut StreamEncoder, now_ms: i64, plain: &[u8]) -> Vec<u8> {
    let mut sent = Vec::new();
    encoder.input().extend(plain);
    encoder.encode(now_ms, &mut sent);
    sent
}

/// The plain bytes of some batches, what is sent for them, and both lengths after each batch.
fn stream(framing: Framing, batches: &[Vec<u8>]) -> (Vec<u8>, Vec<u8>, Vec<(usize, usize)>) {
    let (mut encoder, mut plain, mut sent, mut ends) =
        (StreamEncoder::new(framing), Vec::new(), Vec::new(), Vec::new());
    for batch in batches {
        plain.extend(batch);
        sent.extend(encode(&mut encoder, 0, batch));
        ends.push((plain.len(), sent.len()));
    }
    (plain, sent, ends)
}

#[test]
fn a_stream_arrives_whole_in_parts_of_any_size() {
    let big: Vec<u8> = (0..30_000).flat_map(command).collect();
    let batches = [command(1), big, command(2), vec![0; 3 << 20], random(1, 100_000), command(3)];
    for framing in FRAMINGS {
        let (plain, sent, _) = stream(framing, &batches);
        for part_bytes in [13, 4096, usize::MAX] {
            assert!(decode_stream(&sent, part_bytes) == (plain.clone(), None), "{framing:?} in parts of {part_bytes}");
        }
    }
}

#[test]
fn a_cut_at_any_byte_leaves_the_batches_before_it_and_no_damage() {
    for framing in FRAMINGS {
        let (plain, sent, ends) = stream(framing, &(0..6).map(command).collect::<Vec<_>>());
        for cut in 0..=sent.len() {
            let (released, damage) = decode_stream(&sent[..cut], 1);
            let whole = ends.iter().filter(|(_, end)| *end <= cut).map(|(len, _)| *len).max().unwrap_or(0);
            assert!(
                damage.is_none() && plain.starts_with(&released) && released.len() >= whole,
                "{framing:?} at {cut}"
            );
        }
    }
}

#[test]
fn no_changed_bit_of_a_piece_is_released_or_waited_for() {
    let mut encoder = StreamEncoder::new(Framing::Pieces);
    let mut sent: Vec<u8> = (0..3).flat_map(|number| encode(&mut encoder, 0, &command(number))).collect();
    sent.extend(Header::encode(&command(3), true).iter().chain(&command(3)));
    let plain: Vec<u8> = (0..4).flat_map(command).collect();
    assert_eq!(decode_stream(&sent, 50), (plain.clone(), None));
    for bit in 0..8 * sent.len() {
        let mut changed = sent.clone();
        changed[bit / 8] ^= 1 << (bit % 8);
        let (released, damage) = decode_stream(&changed, 50);
        assert!(damage.is_some() && plain.starts_with(&released), "bit {bit}: {damage:?}");
    }
}

#[test]
fn damage_in_a_frame_says_whether_unchecked_bytes_were_released() {
    let mut encoder = zstd::Encoder::new(Vec::new(), 3).unwrap();
    encoder.include_checksum(true).unwrap();
    std::io::Write::write_all(&mut encoder, &command(1)).unwrap();
    let good = encoder.finish().unwrap();
    let mut bad = good.clone();
    *bad.last_mut().unwrap() ^= 1;
    // The checksum has four bytes. If it arrives late, the frame's command has run.
    for (late_bytes, is_unchecked) in [(0, false), (4, true)] {
        let (early, late) = bad.split_at(bad.len() - late_bytes);
        let mut decoder = StreamDecoder::new([b"VCS\x01\x02\x00\x02", &good[..], early].concat());
        let mut released: Vec<u8> = Vec::new();
        decoder.decode(usize::MAX, |bytes| released.extend(bytes)).unwrap();
        decoder.push(late);
        assert!(matches!(decoder.decode(usize::MAX, |bytes| released.extend(bytes)), Err(Damage::Frame(_))));
        assert_eq!(released, command(1).repeat(1 + usize::from(is_unchecked)));
        assert_eq!((decoder.has_released_unchecked(), decoder.has_work()), (is_unchecked, false));
    }
}

#[test]
fn zstd_reads_the_standard_formats() {
    let plain: Vec<u8> = (0..10_000).flat_map(command).chain(std::iter::repeat(0)).take(2 << 20).collect();
    let (_, sent, _) = stream(Framing::Frames, &plain.chunks(1 << 17).map(Vec::from).collect::<Vec<_>>());
    assert!(zstd::decode_all(sent.strip_prefix(b"VCS\x01\x02\x00\x02").unwrap()).unwrap() == plain);

    let (mut encoder, mut sent) = (SnapshotEncoder::default(), Vec::new());
    plain.chunks(70_000).for_each(|part| sent.extend(encoder.encode(part)));
    sent.extend(encoder.finish());
    assert_eq!(encoder.sizes(), Sizes { plain: plain.len() as u64, compressed: sent.len() as u64 });
    assert!(zstd::decode_all(sent.strip_prefix(b"VCS\x01\x02\x00\x01").unwrap()).unwrap() == plain);
}

#[test]
fn a_snapshot_is_read_to_its_end_and_no_further() {
    let plain: Vec<u8> = (0..5000).flat_map(command).collect();
    let sent = [zstd::encode_all(&plain[..], 3).unwrap(), b"the mark".into()].concat();
    let mut decoder = SnapshotDecoder::after(b"VCS\x01\x02\x00\x01").unwrap().unwrap();
    let (mut rest, mut decoded, mut out) = (&sent[..], Vec::<u8>::new(), [0; 1000]);
    while !decoder.is_finished() {
        let (read, written) = decoder.decode(rest, &mut out).unwrap();
        rest = &rest[read..];
        decoded.extend(&out[..written]);
    }
    assert!(decoded == plain && rest == b"the mark");
}

#[test]
fn only_known_envelopes_are_read_and_plain_bytes_pass() {
    assert!(
        SnapshotDecoder::after(b"REDIS00").unwrap().is_none() && SnapshotDecoder::after(b"VALKEY0").unwrap().is_none()
    );
    assert_eq!(decode_stream(&command(1), 3), (command(1), None));
    for envelope in [b"VCS\x02\x02\x00\x02", b"VCS\x01\x01\x00\x02", b"VCS\x01\x02\x01\x02", b"VCS\x01\x02\x00\x03"] {
        assert_eq!(decode_stream(envelope, 1), (Vec::new(), Some(Damage::Envelope(*envelope))));
        assert_eq!(SnapshotDecoder::after(envelope).unwrap_err(), Damage::Envelope(*envelope));
    }
}

#[test]
fn what_expands_too_far_or_asks_for_a_large_window_is_refused() {
    let zeros = |len| zstd::bulk::compress(&vec![0; len], 1).unwrap();
    let piece = |body: &[u8]| [&Framing::Pieces.envelope()[..], &Header::encode(body, false), body].concat();
    let frame = |body: &[u8]| [&Framing::Frames.envelope(), body].concat();
    assert_eq!(decode_stream(&piece(&zeros(PIECE_BYTES_MAX)), 100).1, None);
    assert_eq!(decode_stream(&piece(&zeros(PIECE_BYTES_MAX + 1)), 100), (Vec::new(), Some(Damage::TooLong(16 << 10))));
    assert_eq!(decode_stream(&frame(&zeros(FRAME_BYTES_MAX)), 100).1, None);
    assert_eq!(decode_stream(&frame(&zeros(FRAME_BYTES_MAX + 1)), 100).1, Some(Damage::TooLong(16 << 20)));
    // RFC 8878: the magic number, no content size, and a window of 2 to the power of 10 plus the exponent.
    let header = |exponent: u8| [0x28, 0xB5, 0x2F, 0xFD, 0, exponent << 3];
    for wrap in [&piece as &dyn Fn(&[u8]) -> Vec<u8>, &frame] {
        assert_eq!(decode_stream(&wrap(&header(13)), 100).1, None);
        assert!(matches!(decode_stream(&wrap(&header(14)), 100).1, Some(Damage::Frame(why)) if why.contains("memory")));
    }
}

#[test]
fn single_commands_shrink_and_random_bytes_stop_the_attempts_for_a_second() {
    let mut encoder = StreamEncoder::new(Framing::Pieces);
    let mut sent_for_commands = |now_ms, first: Option<Vec<u8>>| {
        first.inspect(|bytes| drop(encode(&mut encoder, now_ms, bytes)));
        (0..1000).map(|number| encode(&mut encoder, now_ms, &command(number)).len()).sum::<usize>()
    };
    let plain_bytes = (0..1000).flat_map(command).count();
    assert!(sent_for_commands(0, Some(b"*1\r\n$4\r\nPING\r\n".into())) < plain_bytes / 2);
    assert!(sent_for_commands(5000, Some(random(1, 100_000))) > plain_bytes);
    assert!(sent_for_commands(5999, None) > plain_bytes);
    assert!(sent_for_commands(6000, None) < plain_bytes / 2);
}

#[test]
fn the_corpus_runs() {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/compression")).unwrap();
    assert!(files.map(|file| fuzz_compression(&std::fs::read(file.unwrap().path()).unwrap())).count() > 0);
}
