//! Checks of both encodings against plain registers: for `PFSELFTEST` and for the fuzzer.

use super::{DenseMut, EMPTY, Hll, REGISTERS, Registers, Sample};
use base::rng::Rng;

/// What a self-test found to be broken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// Registers do not read back as they were written.
    Registers,
    /// An estimate is off by more than six standard errors.
    Estimate,
}

/// Tests packing, both encodings and the estimator, with the vector code that this processor uses.
pub fn self_test() -> Result<(), Failure> {
    let mut rng = Rng::new(1);
    let noise = Registers(std::array::from_fn(|_| rng.below(64) as u8));
    added(EMPTY, &noise.samples().collect::<Vec<_>>(), 0)?;
    for count in [1, 10, 100, 1000, 10_000, 100_000, 1_000_000] {
        let samples: Vec<_> = (0..count).map(|_| Sample::of(&rng.next_u64().to_le_bytes())).collect();
        let tolerance = 6.0 * 1.04 / (REGISTERS as f64).sqrt() * count as f64;
        if added(EMPTY, &samples, 3000)?.abs_diff(count) as f64 > tolerance.ceil() {
            return Err(Failure::Estimate);
        }
    }
    Ok(())
}

/// Adds samples to a valid HyperLogLog and to plain registers, compares the two, and returns the count.
fn added(hll: Hll<'_>, samples: &[Sample], sparse_max: usize) -> Result<i64, Failure> {
    let compare = || {
        let mut model = hll.registers().ok()?;
        let mut model_raised = 0;
        for &Sample { index, rank } in samples {
            model_raised += u64::from(rank > model.0[index]);
            model.0[index] = rank.max(model.0[index]);
        }
        let (bytes, raised) = hll.with(samples.iter().copied(), sparse_max).ok()?;
        let (result, count) = (Hll::parse(&bytes).ok()?, model.count());
        let mut dense = EMPTY.to_dense().ok()?;
        DenseMut::new(&mut dense)?.set_all(&model);
        let same = raised == model_raised
            && (raised == 0 || result.cached_count().is_none())
            && result.registers().ok()? == model
            && Hll(&dense).registers().ok()? == model
            && result.count().ok()? == count;
        same.then_some(count)
    };
    compare().ok_or(Failure::Registers)
}

/// The fuzz target. Input: a mode, a size limit, a number of samples, three bytes for each, and a string or its body.
///
/// # Panics
/// If any operation panics, or a valid HyperLogLog disagrees with plain registers.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz(input: &[u8]) {
    use super::{DENSE, DENSE_LEN, ENCODING_AT, HEADER_LEN};

    let &[mode, limit, count, ref rest @ ..] = input else { return };
    let (samples, body) = rest.split_at(rest.len().min(usize::from(count) * 3));
    let sample = |&[high, low, rank]: &[u8; 3]| Sample {
        index: usize::from(u16::from_be_bytes([high, low])) % REGISTERS,
        rank: rank % 51 + 1,
    };
    let samples: Vec<Sample> = samples.as_chunks().0.iter().map(sample).collect();
    let mut bytes = EMPTY.0[..HEADER_LEN].to_vec();
    match mode % 3 {
        0 => bytes = body.to_vec(),
        1 => bytes.extend(body),
        _ => {
            bytes[ENCODING_AT] = DENSE;
            bytes.extend(body.iter().cycle().take(DENSE_LEN - HEADER_LEN));
        }
    }
    let Ok(hll) = Hll::parse(&bytes) else { return };
    assert_eq!(hll.describe().is_none(), hll.is_dense());
    let sparse_max = usize::from(limit) * 4;
    if hll.count().is_ok() {
        added(hll, &samples, sparse_max).expect("a valid HyperLogLog agrees with plain registers");
    } else if let Ok((bytes, _)) = hll.with(samples.into_iter(), sparse_max) {
        assert!(Hll(&bytes).to_dense().is_err(), "adding does not hide corruption");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    #[test]
    fn the_self_test_passes() {
        assert_eq!(self_test(), Ok(()));
    }

    #[test]
    fn the_fuzz_corpus_passes() {
        let corpus = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/hyperloglog")).unwrap();
        let inputs: Vec<_> = corpus.map(|file| std::fs::read(file.unwrap().path()).unwrap()).collect();
        assert!(!inputs.is_empty());
        inputs.iter().for_each(|input| fuzz(input));
    }

    proptest! {
        #[test]
        fn crowded_runs_agree_with_plain_registers(samples in vec((0..40usize, 1..4u8), 0..100), limit in 0..80usize) {
            let around_the_ends = |(index, rank)| Sample { index: (index + REGISTERS - 20) % REGISTERS, rank };
            let samples: Vec<_> = samples.into_iter().map(around_the_ends).collect();
            prop_assert!(added(EMPTY, &samples, limit).is_ok());
            // A cursor that is carried over gives the same bytes as a search from the start.
            let one_by_one = samples.iter().fold(EMPTY.0.to_vec(), |bytes, sample| {
                Hll(&bytes).with([*sample].into_iter(), limit).unwrap().0.into_owned()
            });
            prop_assert_eq!(EMPTY.with(samples.into_iter(), limit).unwrap().0, one_by_one);
        }
    }
}
