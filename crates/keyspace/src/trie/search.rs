//! The search for a byte among tags.

/// A bit for each byte of the word that equals `tag`.
#[inline]
pub(super) fn eight(word: u64, tag: u8) -> u64 {
    const LOW: u64 = 0x0101_0101_0101_0101;
    const LOW7: u64 = 0x7f7f_7f7f_7f7f_7f7f;
    let differs = word ^ (u64::from(tag) * LOW);
    // The top bit of each byte becomes 1 exactly where the byte is zero; no carry crosses bytes.
    let zero = !(((differs & LOW7) + LOW7) | differs | LOW7);
    // Gathers the eight top bits into the lowest byte.
    (zero >> 7).wrapping_mul(0x0102_0408_1020_4080) >> 56
}

/// A bit for each of the sixteen bytes at `tags` that equals `tag`.
///
/// # Safety
/// Sixteen initialised bytes must be readable at `tags`.
#[inline]
#[cfg(target_arch = "x86_64")]
pub(super) unsafe fn sixteen(tags: *const u8, tag: u8) -> u64 {
    use std::arch::x86_64::{__m128i, _mm_cmpeq_epi8, _mm_loadu_si128, _mm_movemask_epi8, _mm_set1_epi8};
    // SAFETY: SSE2 is part of x86_64, and the caller vouches for the bytes.
    unsafe {
        let group = _mm_loadu_si128(tags.cast::<__m128i>());
        u64::from(_mm_movemask_epi8(_mm_cmpeq_epi8(group, _mm_set1_epi8(tag as i8))) as u16)
    }
}

/// A bit for each of the sixteen bytes at `tags` that equals `tag`.
///
/// # Safety
/// Sixteen initialised bytes must be readable at `tags`.
#[inline]
#[cfg(not(target_arch = "x86_64"))]
pub(super) unsafe fn sixteen(tags: *const u8, tag: u8) -> u64 {
    // SAFETY: the caller vouches for the bytes.
    let (low, high) = unsafe { (tags.cast::<u64>().read_unaligned(), tags.add(8).cast::<u64>().read_unaligned()) };
    eight(u64::from_le(low), tag) | eight(u64::from_le(high), tag) << 8
}

#[cfg(test)]
mod tests {
    #[test]
    fn both_searches_find_exactly_the_equal_bytes() {
        let mut bytes = [0u8; 16];
        for round in 0..4096u32 {
            for (at, byte) in bytes.iter_mut().enumerate() {
                *byte = (round.wrapping_mul(2_654_435_761).rotate_left(at as u32 * 3) & 0x83) as u8;
            }
            for tag in [0, 1, 2, 3, 0x80, 0x81, 0x83, 0xff] {
                let want = bytes.iter().rev().fold(0, |bits, byte| bits << 1 | u64::from(*byte == tag));
                let word = u64::from_le_bytes(bytes[..8].try_into().unwrap());
                assert_eq!(super::eight(word, tag), want & 0xff, "{bytes:x?} {tag:x}");
                // SAFETY: the array has sixteen bytes.
                assert_eq!(unsafe { super::sixteen(bytes.as_ptr(), tag) }, want);
            }
        }
    }
}
