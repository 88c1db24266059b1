//! What is asked of a server: commands with random or counted keys, written into a buffer at little cost.
//!
//! A [`Work`] is a command's wire form with holes of ten digits each; writing a request is one copy of the form and
//! a few digits in the holes:
//!
//! ```text
//! *3\r\n$3\r\nSET\r\n$16\r\nkey:00##########\r\n$64\r\nxxxx…\r\n
//!                          ^ hole 0, a random number below 1 000 000
//! ```
//!
//! Limits: numbers below ten milliards; a hole is always ten digits wide, so keys are of one length.

use crate::resp;
use std::sync::Arc;

/// A small fast source of random numbers (xorshift64*); the same seed gives the same numbers.
#[derive(Debug, Clone)]
pub struct Rng(u64);

impl Rng {
    /// A source that begins at `seed`.
    pub fn new(seed: u64) -> Rng {
        Rng(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    /// A number below `bound`.
    #[inline]
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 ^= self.0 >> 12;
        self.0 ^= self.0 << 25;
        self.0 ^= self.0 >> 27;
        let wide = u128::from(self.0.wrapping_mul(0x2545_f491_4f6c_dd1d)) * u128::from(bound);
        (wide >> 64) as u64
    }
}

/// Where the number of a hole comes from.
#[derive(Debug, Clone, Copy)]
pub enum Number {
    /// Random, below this bound.
    Random(u64),
    /// Random, from the first number up to below the second.
    Between(u64, u64),
    /// The number of the request, divided by the first and then modulo the second.
    Counted(u64, u64),
}

/// A command to be sent many times.
#[derive(Debug, Clone)]
pub struct Work {
    /// Answers to one request; a transaction has several.
    pub answers: usize,
    form: Vec<u8>,
    holes: Vec<(usize, Number)>,
    rng: Rng,
    count: u64,
    /// One request in so many, at random, is of this other work.
    mixed: Option<(Box<Work>, u64)>,
    /// Whole requests that are sent in turn, in place of the form.
    prepared: Option<Arc<[Vec<u8>]>>,
}

/// The mark of a hole in the words of a command.
const HOLE: &[u8] = b"##########";

impl Work {
    /// A command of words between spaces; each `##########` is a hole, filled from `numbers` in turn,
    /// and the word `@N` is a value of N bytes.
    ///
    /// # Panics
    /// If there are not as many numbers as holes.
    pub fn new(words: &str, numbers: &[Number]) -> Work {
        Work::several(&[words], numbers)
    }

    /// Commands that are always sent together and count as one request.
    ///
    /// # Panics
    /// If there are not as many numbers as holes.
    pub fn several(commands: &[&str], numbers: &[Number]) -> Work {
        let mut form = Vec::new();
        for words in commands {
            let args: Vec<Vec<u8>> = words.split(' ').map(arg).collect();
            let parts: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
            resp::command(&mut form, &parts);
        }
        let mut holes = Vec::new();
        let mut at = 0;
        while let Some(found) = memchr::memmem::find(&form[at..], HOLE) {
            holes.push(at + found);
            at += found + HOLE.len();
        }
        assert_eq!(holes.len(), numbers.len(), "numbers and holes of {commands:?}");
        Work {
            answers: commands.len(),
            form,
            holes: holes.into_iter().zip(numbers.iter().copied()).collect(),
            rng: Rng::new(1),
            count: 0,
            mixed: None,
            prepared: None,
        }
    }

    /// These encoded commands, again and again.
    pub fn cycling(requests: Vec<Vec<u8>>) -> Work {
        Work { answers: 1, prepared: Some(requests.into()), ..Work::several(&[], &[]) }
    }

    /// The same work with other random numbers.
    pub fn seeded(mut self, seed: u64) -> Work {
        self.rng = Rng::new(seed);
        self
    }

    /// The same work, in which `other` takes the place of one request in `one_in`.
    pub fn mixed_with(mut self, other: Work, one_in: u64) -> Work {
        assert_eq!(self.answers, other.answers, "a batch has a known number of answers");
        self.mixed = Some((Box::new(other), one_in));
        self
    }

    /// The length of each of its requests.
    pub fn request_bytes(&self) -> usize {
        self.form.len()
    }

    /// Appends the next request.
    #[inline]
    pub fn write(&mut self, out: &mut Vec<u8>) {
        if let Some((other, one_in)) = &mut self.mixed
            && self.rng.below(*one_in) == 0
        {
            return other.write(out);
        }
        if let Some(requests) = &self.prepared {
            self.count += 1;
            return out.extend_from_slice(&requests[self.count as usize % requests.len()]);
        }
        let base = out.len();
        out.extend_from_slice(&self.form);
        for &(at, number) in &self.holes {
            let mut n = match number {
                Number::Random(bound) => self.rng.below(bound),
                Number::Between(least, bound) => least + self.rng.below(bound - least),
                Number::Counted(each, bound) => (self.count / each) % bound,
            };
            let mut place = base + at + HOLE.len();
            while n > 0 && place > base + at {
                place -= 1;
                out[place] = b'0' + (n % 10) as u8;
                n /= 10;
            }
            out[base + at..place].fill(b'0');
        }
        self.count += 1;
    }
}

fn arg(word: &str) -> Vec<u8> {
    match word.strip_prefix('@').and_then(|n| n.parse().ok()) {
        Some(len) => vec![b'x'; len],
        None => word.as_bytes().to_vec(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_are_filled_in_their_order() {
        let mut work = Work::new("SET key:00########## @4", &[Number::Counted(2, 3)]);
        let mut keys = Vec::new();
        for _ in 0..7 {
            let mut out = Vec::new();
            work.write(&mut out);
            let text = String::from_utf8(out).unwrap();
            assert!(text.ends_with("\r\n$4\r\nxxxx\r\n"), "{text}");
            keys.push(text.lines().nth(4).unwrap().to_owned());
        }
        let digits: Vec<&str> = keys.iter().map(|k| k.strip_prefix("key:00000000000").unwrap()).collect();
        assert_eq!(digits, ["0", "0", "1", "1", "2", "2", "0"]);
    }

    #[test]
    fn random_numbers_reach_all_of_their_range() {
        let mut rng = Rng::new(7);
        let mut seen = [0u32; 10];
        for _ in 0..10_000 {
            seen[rng.below(10) as usize] += 1;
        }
        assert!(seen.iter().all(|n| (800..1200).contains(n)), "{seen:?}");
    }
}
