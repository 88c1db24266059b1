//! Random ranks by Zipf's law: the chance of the k-th is proportional to 1 / k^exponent.

use crate::work::Rng;

/// The distribution. It is exact, for eight bytes of memory per rank.
#[derive(Debug)]
pub struct Zipf {
    /// For each rank, the sum of the weights up to and including it.
    sums: Vec<f64>,
}

impl Zipf {
    /// A distribution over at least one rank.
    pub fn new(ranks: u64, exponent: f64) -> Zipf {
        let mut sum = 0.0;
        let add = |rank| {
            sum += (rank as f64).powf(-exponent);
            sum
        };
        Zipf { sums: (1..=ranks).map(add).collect() }
    }

    /// A rank; 0 is the most frequent.
    pub fn draw(&self, rng: &mut Rng) -> u64 {
        const STEPS: u64 = 1 << 53;
        let point = rng.below(STEPS) as f64 / STEPS as f64 * self.sums[self.sums.len() - 1];
        self.sums.partition_point(|&sum| sum < point) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranks_come_as_often_as_the_law_says() {
        // The weights 1, 1/2, 1/3, 1/4 are as 12 : 6 : 4 : 3, and their squares as 144 : 36 : 16 : 9.
        for (exponent, weights) in [(0.0, [1, 1, 1, 1]), (1.0, [12, 6, 4, 3]), (2.0, [144, 36, 16, 9])] {
            let (zipf, mut rng, mut seen) = (Zipf::new(4, exponent), Rng::new(1), [0; 4]);
            let draws = 200_000;
            (0..draws).for_each(|_| seen[zipf.draw(&mut rng) as usize] += 1);
            for (count, weight) in seen.into_iter().zip(weights) {
                let expected = f64::from(draws * weight) / f64::from(weights.iter().sum::<i32>());
                assert!((f64::from(count) - expected).abs() < 4.0 * expected.sqrt(), "{exponent}: {seen:?}");
            }
        }
    }

    #[test]
    fn the_long_tail_gets_its_share() {
        // The n-th harmonic number is close to ln n + γ.
        let harmonic = |n: f64| n.ln() + std::f64::consts::EULER_GAMMA;
        let (zipf, mut rng) = (Zipf::new(100_000, 1.0), Rng::new(2));
        let tail = (0..100_000).filter(|_| zipf.draw(&mut rng) >= 1000).count() as f64 / 1e5;
        assert!((tail - (1.0 - harmonic(1e3) / harmonic(1e5))).abs() < 0.01, "{tail}");
    }
}
