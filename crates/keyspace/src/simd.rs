//! Loops over many bytes, with AVX2 where the processor has it.
//!
//! The binary is built for baseline x86-64, which has neither AVX2 nor a population count, so the choice is made at run time.
//! Most loops are plain Rust compiled twice ([`vectorized`]). Packing six-bit registers needs shuffles that the compiler does not
//! find, so that is written by hand, with the portable loop handling the tail and other processors.

/// Runs `work`, compiled for AVX2 if that is available. The closure must be `#[inline(always)]` to benefit.
#[inline]
pub(crate) fn vectorized<R>(work: impl FnOnce() -> R) -> R {
    #[cfg(target_arch = "x86_64")]
    if avx2::is_available() {
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { avx2::run(work) };
    }
    work()
}

/// Counts the bits that are set.
pub(crate) fn count_ones(bytes: &[u8]) -> u64 {
    let portable = |bytes: &[u8]| {
        let (words, tail) = bytes.as_chunks();
        let in_words: u64 = words.iter().map(|word| u64::from(u64::from_ne_bytes(*word).count_ones())).sum();
        in_words + tail.iter().map(|byte| u64::from(byte.count_ones())).sum::<u64>()
    };
    #[cfg(target_arch = "x86_64")]
    if avx2::is_available() {
        let (blocks, tail) = bytes.as_chunks();
        // SAFETY: the processor has the features that the function is compiled for.
        return unsafe { avx2::count_ones(blocks) } + portable(tail);
    }
    portable(bytes)
}

/// Raises each byte of `values` to the six-bit number at the same index in `packed`.
pub(crate) fn max_with_packed(values: &mut [u8], packed: &[u8]) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: the processor has the features that the function is compiled for.
    let done = if avx2::is_available() { unsafe { avx2::max_with_packed(values, packed) } } else { 0 };
    #[cfg(not(target_arch = "x86_64"))]
    let done = 0;
    for (four, &[a, b, c]) in values[done..].as_chunks_mut::<4>().0.iter_mut().zip(packed[done / 4 * 3..].as_chunks().0)
    {
        for (value, other) in four.iter_mut().zip([a, a >> 6 | b << 2, b >> 4 | c << 4, c >> 2]) {
            *value = (*value).max(other & 63);
        }
    }
}

/// Packs `values`, each below 64, into six bits each, least significant bit first.
pub(crate) fn pack(values: &[u8], packed: &mut [u8]) {
    #[cfg(target_arch = "x86_64")]
    // SAFETY: the processor has the features that the function is compiled for.
    let done = if avx2::is_available() { unsafe { avx2::pack(values, packed) } } else { 0 };
    #[cfg(not(target_arch = "x86_64"))]
    let done = 0;
    for (&[a, b, c, d], three) in values[done..].as_chunks().0.iter().zip(packed[done / 4 * 3..].as_chunks_mut().0) {
        *three = [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    }
}

#[cfg(target_arch = "x86_64")]
mod avx2 {
    use std::arch::x86_64::*;

    #[inline]
    pub(super) fn is_available() -> bool {
        is_x86_feature_detected!("avx2")
    }

    #[target_feature(enable = "avx2")]
    pub(super) fn run<R>(work: impl FnOnce() -> R) -> R {
        work()
    }

    #[inline]
    fn vector(bytes: [u8; 32]) -> __m256i {
        // SAFETY: both types are 32 bytes for which every bit pattern is valid.
        unsafe { std::mem::transmute(bytes) }
    }

    #[inline]
    fn bytes(vector: __m256i) -> [u8; 32] {
        // SAFETY: both types are 32 bytes for which every bit pattern is valid.
        unsafe { std::mem::transmute(vector) }
    }

    /// Harley-Seal: carry-save adders reduce eight vectors to one whose bits count eightfold, and only that one is counted.
    #[target_feature(enable = "avx2")]
    pub(super) fn count_ones(blocks: &[[u8; 256]]) -> u64 {
        let zero = _mm256_setzero_si256();
        let table = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 1, 2, 2, 3, 1, 2, 2, 3, 2, 3, 3, 4));
        let low_nibbles = |v| _mm256_shuffle_epi8(table, _mm256_and_si256(v, _mm256_set1_epi8(15)));
        let count = |v| _mm256_sad_epu8(_mm256_add_epi8(low_nibbles(v), low_nibbles(_mm256_srli_epi16(v, 4))), zero);
        let add = |sum: &mut __m256i, a, b| {
            let either = _mm256_xor_si256(a, b);
            let carry = _mm256_or_si256(_mm256_and_si256(a, b), _mm256_and_si256(either, *sum));
            *sum = _mm256_xor_si256(either, *sum);
            carry
        };
        let [mut ones, mut twos, mut fours, mut eights] = [zero; 4];
        for block in blocks {
            let v = block.as_chunks().0;
            let mut pair = |i: usize| add(&mut ones, vector(v[i]), vector(v[i + 1]));
            let (low, high) = (add(&mut twos, pair(0), pair(2)), add(&mut twos, pair(4), pair(6)));
            eights = _mm256_add_epi64(eights, count(add(&mut fours, low, high)));
        }
        let total = |v| bytes(v).as_chunks().0.iter().map(|lane| u64::from_ne_bytes(*lane)).sum::<u64>();
        8 * total(eights) + 4 * total(count(fours)) + 2 * total(count(twos)) + total(count(ones))
    }

    /// Returns how many values it has handled. Each step reads 32 bytes and uses 24, so the last ones are left.
    #[target_feature(enable = "avx2")]
    pub(super) fn max_with_packed(values: &mut [u8], packed: &[u8]) -> usize {
        let halves = _mm256_setr_epi32(0, 1, 2, 0, 3, 4, 5, 0);
        let spread = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 1, 2, 3, 4, 4, 5, 6, 7, 7, 8, 9, 10, 10, 11));
        let mut done = 0;
        for (i, target) in values.as_chunks_mut().0.iter_mut().enumerate() {
            let Some(source) = packed[i * 24..].first_chunk() else { break };
            let words = _mm256_shuffle_epi8(_mm256_permutevar8x32_epi32(vector(*source), halves), spread);
            // Every 16-bit word now gets two registers in its upper twelve bits.
            let words = _mm256_mullo_epi16(words, _mm256_set1_epi32(0x0001_0010));
            let low = _mm256_and_si256(_mm256_srli_epi16(words, 4), _mm256_set1_epi16(0x003F));
            let high = _mm256_and_si256(_mm256_srli_epi16(words, 2), _mm256_set1_epi16(0x3F00));
            *target = bytes(_mm256_max_epu8(vector(*target), _mm256_or_si256(low, high)));
            done += 32;
        }
        done
    }

    /// Returns how many values it has handled. Each step writes 32 bytes, of which the next overwrites eight.
    #[target_feature(enable = "avx2")]
    pub(super) fn pack(values: &[u8], packed: &mut [u8]) -> usize {
        let gather = _mm256_broadcastsi128_si256(_mm_setr_epi8(0, 1, 2, 4, 5, 6, 8, 9, 10, 12, 13, 14, -1, -1, -1, -1));
        let join = _mm256_setr_epi32(0, 1, 2, 4, 5, 6, 7, 7);
        let mut done = 0;
        for (i, source) in values.as_chunks().0.iter().enumerate() {
            let Some(target) = packed[i * 24..].first_chunk_mut() else { break };
            let pairs = _mm256_maddubs_epi16(vector(*source), _mm256_set1_epi16(0x4001));
            let fours = _mm256_madd_epi16(pairs, _mm256_set1_epi32(0x1000_0001));
            *target = bytes(_mm256_permutevar8x32_epi32(_mm256_shuffle_epi8(fours, gather), join));
            done += 32;
        }
        done
    }
}
