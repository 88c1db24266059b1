//! The harness of the fuzz target `compression`.

use crate::format::{HEADER_BYTES, Header, SNAPSHOT_ENVELOPE};
use crate::{Damage, Framing, SnapshotDecoder, StreamDecoder, StreamEncoder};

/// How many plain bytes one call may release, beyond its last step.
const CALL_BYTES: usize = 64 << 10;
/// The harness stops after this many plain bytes, so that an input that expands a lot stays fast.
const TOTAL_BYTES_MAX: usize = 20 << 20;

/// Decodes a stream that arrives in parts of `part_bytes`. Returns what was released, and the damage that ended the stream.
pub(crate) fn decode_stream(bytes: &[u8], part_bytes: usize) -> (Vec<u8>, Option<Damage>) {
    let (mut decoder, mut plain) = (StreamDecoder::new(Vec::new()), Vec::new());
    for part in bytes.chunks(part_bytes) {
        decoder.push(part);
        while decoder.has_work() && plain.len() < TOTAL_BYTES_MAX {
            let before = plain.len();
            match decoder.decode(CALL_BYTES, |released| plain.extend_from_slice(released)) {
                Ok(sizes) => assert_eq!(sizes.plain as usize, plain.len() - before),
                Err(damage) => return (plain, Some(damage)),
            }
            assert!(decoder.is_plain() || plain.len() - before <= CALL_BYTES + (256 << 10), "a call is bounded");
        }
    }
    (plain, None)
}

/// Reads any bytes as a stream of each kind and as a snapshot, and sends them through both encoders.
pub fn fuzz_compression(bytes: &[u8]) {
    let Some((&first, bytes)) = bytes.split_first() else { return };
    let part_bytes = 1 + usize::from(first) * usize::from(first);
    decode_stream(bytes, part_bytes);
    for framing in [Framing::Frames, Framing::Pieces] {
        decode_stream(&[&framing.envelope(), bytes].concat(), part_bytes);
        let (mut encoder, mut sent) = (StreamEncoder::new(framing), Vec::new());
        for batch in bytes.chunks(part_bytes.max(bytes.len() / 16)) {
            encoder.input().extend(batch);
            encoder.encode(0, &mut sent);
        }
        assert_eq!(decode_stream(&sent, part_bytes), (bytes.to_vec(), None));
    }

    // Mutation rarely finds a right checksum, so give the bytes right headers too.
    let mut pieces = Framing::Pieces.envelope().to_vec();
    for body in bytes.chunks(part_bytes.min(0x7FFF - HEADER_BYTES)) {
        pieces.extend(Header::encode(body, false).iter().chain(body));
    }
    decode_stream(&pieces, part_bytes);

    let mut decoder = SnapshotDecoder::after(&SNAPSHOT_ENVELOPE).expect("the envelope is right").expect("it is one");
    let (mut rest, mut out) = (bytes, vec![0; CALL_BYTES]);
    while !decoder.is_finished() && decoder.sizes().plain < TOTAL_BYTES_MAX as u64 {
        match decoder.decode(rest, &mut out) {
            Ok((0, 0)) | Err(_) => break,
            Ok((read, _)) => rest = &rest[read..],
        }
    }
}
