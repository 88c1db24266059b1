//! Random requests from a grammar, which has one rule on each line.
//!
//! ```text
//! $name = one alternative | another |      the last one is empty; several lines for a name add up
//! -5..5    an integer          -1~1    a decimal number          ""    the empty word
//! 3*$name  three expansions    a^$b    one word from parts       %7F   a byte
//! ```

use base::rng::Rng;
use std::collections::HashMap;

pub type Words = Vec<Vec<u8>>;

pub struct Grammar(HashMap<&'static str, Vec<&'static str>>);

impl Grammar {
    pub fn parse(texts: &[&'static str]) -> Self {
        let mut rules: HashMap<_, Vec<_>> = HashMap::new();
        for line in texts.iter().flat_map(|text| text.lines()).map(str::trim).filter(|line| !line.is_empty()) {
            let (name, alternatives) = line.split_once(" = ").expect("a rule has a name");
            rules.entry(name).or_default().extend(alternatives.split('|').map(str::trim));
        }
        Self(rules)
    }

    pub fn alternatives(&self, name: &str) -> &[&'static str] {
        self.0.get(name).unwrap_or_else(|| panic!("there is no rule {name}"))
    }

    pub fn expand(&self, text: &str, rng: &mut Rng) -> Words {
        text.split_whitespace().flat_map(|token| self.expand_token(token, rng)).collect()
    }

    fn expand_token(&self, token: &str, rng: &mut Rng) -> Words {
        let word = if token.contains('^') {
            token.split('^').flat_map(|part| self.expand_token(part, rng)).flatten().collect()
        } else if let Some((times, rest)) = token.split_once('*') {
            return (0..times.parse().unwrap()).flat_map(|_: u32| self.expand_token(rest, rng)).collect();
        } else if token.starts_with('$') {
            let alternatives = self.alternatives(token);
            return self.expand(alternatives[rng.below(alternatives.len() as u64) as usize], rng);
        } else if let Some((low, high)) = token.split_once("..") {
            let (low, high): (i64, i64) = (low.parse().unwrap(), high.parse().unwrap());
            low.wrapping_add_unsigned(rng.below(high.abs_diff(low) + 1)).to_string().into_bytes()
        } else if let Some((low, high)) = token.split_once('~').filter(|_| token != "~") {
            let (low, high): (f64, f64) = (low.parse().unwrap(), high.parse().unwrap());
            (low + rng.unit() * (high - low)).to_string().into_bytes()
        } else if let Some(hex) = token.strip_prefix('%') {
            vec![u8::from_str_radix(hex, 16).unwrap()]
        } else {
            token.trim_matches('"').into()
        };
        vec![word]
    }
}
