//! The databases that `--db` chooses, and the numbers of keys in each database.

use client::tool::counted;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A choice of databases. `Display` gives the argument that makes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Databases {
    All,
    Only(BTreeSet<usize>),
}

impl Databases {
    /// Reads `all`, or numbers with commas between them.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if text == "all" {
            return Ok(Self::All);
        }

        let numbers: Result<_, _> = text.split(',').map(|number| number.trim().parse()).collect();
        numbers.map(Self::Only).map_err(|_| "expected the numbers of databases, such as 0 or 0,3, or all")
    }

    pub fn contains(&self, db: usize) -> bool {
        match self {
            Self::All => true,
            Self::Only(numbers) => numbers.contains(&db),
        }
    }
}

impl fmt::Display for Databases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::All => f.write_str("all"),
            Self::Only(numbers) => f.write_str(&Vec::from_iter(numbers.iter().map(usize::to_string)).join(",")),
        }
    }
}

/// How many keys each database has. `Display` lists those that have any.
#[derive(Clone, Debug, Default)]
pub struct KeyCounts(BTreeMap<usize, u64>);

impl KeyCounts {
    pub fn add(&mut self, db: usize, keys: u64) {
        if keys > 0 {
            let count = self.0.entry(db).or_default();
            *count = count.saturating_add(keys);
        }
    }

    pub fn total(&self) -> u64 {
        self.0.values().copied().fold(0, u64::saturating_add)
    }

    /// The databases that have keys.
    pub fn databases(&self) -> impl Iterator<Item = usize> {
        self.0.keys().copied()
    }
}

impl Extend<(usize, u64)> for KeyCounts {
    fn extend<T: IntoIterator<Item = (usize, u64)>>(&mut self, counts: T) {
        for (db, keys) in counts {
            self.add(db, keys);
        }
    }
}

impl fmt::Display for KeyCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return f.write_str("no keys");
        }

        let words = |(db, keys): (&usize, &u64)| format!("{} in database {db}", counted(*keys, "key"));
        f.write_str(&Vec::from_iter(self.0.iter().map(words)).join(", "))
    }
}
