//! Compares the keys of two servers. It prints nothing, so that other tools can verify data with it.
//!
//! For each database it lists the keys of A and reads them on both sides, then lists those of B and asks whether A has them. A key
//! that differs is read once more a moment later, so that a write on its way to a replica is seldom taken for a difference.

use super::keyspace::Keyspace;
use super::reading::{Depth, Fingerprint};
use client::Failure;
use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::ops::ControlFlow;
use std::thread;
use std::time::Duration;

/// Keys that differ wait for their second look until there are this many, or their names have [`SUSPECT_BYTES_MAX`].
const SUSPECTS_MAX: usize = 8192;
const SUSPECT_BYTES_MAX: usize = 4 << 20;
/// The time before the second look.
const SETTLE_TIME: Duration = Duration::from_millis(100);

/// One of the two servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Which {
    /// The first.
    A,
    /// The second.
    B,
}

/// How a key differs. Of several differences, the first in this order counts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Difference {
    /// The other server lacks it.
    OnlyIn(Which),
    /// It has these types on A and on B.
    Type(String, String),
    /// Its value differs.
    Value,
    /// It has this type, which only its `DUMP` shows. The payloads differ, which they may for equal values.
    Unsure(String),
    /// It expires at these times on A and on B, in Unix milliseconds.
    Expiry(Option<i64>, Option<i64>),
    /// Fields of the hash expire at different times.
    FieldExpiry,
}

/// Why a comparison has no result.
#[derive(Debug, thiserror::Error)]
pub enum ComparisonError {
    /// This server has failed or refused.
    #[error("server {0:?}: {1}")]
    Failed(Which, Failure),
    /// This server is a sentinel, loading, or in a cluster whose slots are unsettled.
    #[error("server {0:?} is {1}")]
    Unsuitable(Which, &'static str),
    /// Both addresses lead to one process.
    #[error("both addresses lead to the same server")]
    SameServer,
}

/// What a comparison has counted.
#[derive(Clone, Copy, Debug, Default)]
pub struct Totals {
    /// The keys of A, and those that only B has.
    pub keys: u64,
    /// The keys that differ.
    pub differing: u64,
}

/// Takes a database, a key in it, and how that key differs. It may end the comparison.
pub type Receiver<'a> = &'a mut dyn FnMut(u32, &[u8], Difference) -> ControlFlow<()>;

/// Takes a database and keys in it that have differed once, and looks at them again with [`Comparison::compare`]. It may end the
/// comparison.
pub type Judge<'a> = &'a mut dyn FnMut(&mut Comparison, u32, &[Vec<u8>]) -> Result<ControlFlow<()>, ComparisonError>;

/// A key that differs.
#[derive(Debug)]
pub struct Mismatch {
    /// How it differs.
    pub difference: Difference,
    /// A hash of the key as A has it. It changes when the key is written.
    pub state: u64,
    /// When it expires on A, or else on B, in Unix milliseconds.
    pub expires_ms: Option<i64>,
}

/// A comparison of two servers.
pub struct Comparison {
    a: Keyspace,
    b: Keyspace,
    key: RandomState,
    expiry_tolerance_ms: u64,
    keys: u64,
}

impl Comparison {
    /// Keys whose expiry times are at most `expiry_tolerance_ms` apart count as equal.
    pub fn new(a: Keyspace, b: Keyspace, expiry_tolerance_ms: u64) -> Result<Self, ComparisonError> {
        let of_a = a.shards.iter().map(|(side, _)| (Which::A, &side.report));
        for (which, report) in of_a.chain(b.shards.iter().map(|(side, _)| (Which::B, &side.report))) {
            let obstacles = [
                (report.is_sentinel(), "a sentinel: give the address of its primary"),
                (report.info.get("loading") == "1", "loading its data: try again later"),
            ];
            if let Some((_, what)) = obstacles.into_iter().find(|(holds, _)| *holds) {
                return Err(ComparisonError::Unsuitable(which, what));
            }
        }
        if a.run_ids().any(|id| b.run_ids().any(|other| other == id)) {
            return Err(ComparisonError::SameServer);
        }

        let mut comparison = Self { a, b, key: RandomState::new(), expiry_tolerance_ms, keys: 0 };
        comparison.require_settled()?;
        Ok(comparison)
    }

    /// A key whose slot moves may be listed on no shard.
    fn require_settled(&mut self) -> Result<(), ComparisonError> {
        for (which, keyspace) in [(Which::A, &mut self.a), (Which::B, &mut self.b)] {
            if !keyspace.is_settled().map_err(failed(which))? {
                return Err(ComparisonError::Unsuitable(
                    which,
                    "a node of a cluster whose slots move or lack an owner",
                ));
            }
        }
        Ok(())
    }

    /// Compares all databases that had keys when the sides were opened.
    pub fn run(mut self, receiver: Receiver) -> Result<Totals, ComparisonError> {
        let mut differing = 0;
        let mut judge = |comparison: &mut Self, db, suspects: &[Vec<u8>]| {
            thread::sleep(SETTLE_TIME);
            for (key, mismatch) in suspects.iter().zip(comparison.compare(suspects)?) {
                let Some(mismatch) = mismatch else { continue };
                differing += 1;
                if receiver(db, key, mismatch.difference).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            Ok(ControlFlow::Continue(()))
        };
        let keys = self.run_with(&mut judge, &|_| {})?;
        Ok(Totals { keys, differing })
    }

    /// Compares as [`Self::run`] does, but leaves the second look to `judge`. Returns the count of keys, which `progress` gets meanwhile.
    pub fn run_with(&mut self, judge: Judge, progress: &dyn Fn(u64)) -> Result<u64, ComparisonError> {
        let mut databases = BTreeSet::from([0]);
        databases.extend(self.a.used_databases().map_err(failed(Which::A))?);
        databases.extend(self.b.used_databases().map_err(failed(Which::B))?);
        for db in databases {
            self.a.select(db).map_err(failed(Which::A))?;
            self.b.select(db).map_err(failed(Which::B))?;
            let of_a = (0..self.a.shards.len()).map(|shard| (Which::A, shard));
            for (which, shard) in of_a.chain((0..self.b.shards.len()).map(|shard| (Which::B, shard))) {
                if self.walk(db, which, shard, judge, progress)?.is_break() {
                    return Ok(self.keys);
                }
            }
        }
        self.require_settled()?;
        Ok(self.keys)
    }

    /// Goes through the keys of one shard of one side.
    fn walk(
        &mut self,
        db: u32,
        which: Which,
        shard: usize,
        judge: Judge,
        progress: &dyn Fn(u64),
    ) -> Result<ControlFlow<()>, ComparisonError> {
        let (mut cursor, mut suspects, mut suspect_bytes) = (Some(b"0".to_vec()), Vec::new(), 0);
        while let Some(current) = cursor {
            let keys;
            let side = if which == Which::A { &mut self.a } else { &mut self.b };
            (keys, cursor) = side.shards[shard].0.scan(&current).map_err(failed(which))?;
            let are_suspect: Vec<bool> = match which {
                Which::A => self.compare(&keys)?.iter().map(Option::is_some).collect(),
                Which::B => {
                    let prints = self.a.read(&keys, Depth::Type, &self.key).map_err(failed(Which::A))?;
                    prints.iter().map(|print| print.kind.is_none()).collect()
                }
            };
            for (key, is_suspect) in keys.into_iter().zip(are_suspect) {
                self.keys += u64::from(which == Which::A || is_suspect);
                if is_suspect {
                    suspect_bytes += key.len();
                    suspects.push(key);
                }
            }
            let is_full = suspects.len() >= SUSPECTS_MAX || suspect_bytes >= SUSPECT_BYTES_MAX;
            if is_full || (cursor.is_none() && !suspects.is_empty()) {
                suspect_bytes = 0;
                if judge(self, db, &std::mem::take(&mut suspects))?.is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
            progress(self.keys);
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Reads these keys of the current database on both sides at the same time.
    pub fn compare(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Option<Mismatch>>, ComparisonError> {
        let Self { a, b, key, expiry_tolerance_ms, .. } = self;
        let (a, b) = thread::scope(|scope| {
            let other = scope.spawn(|| b.read(keys, Depth::All, key));
            (a.read(keys, Depth::All, key), other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        });
        let pairs = a.map_err(failed(Which::A))?.into_iter().zip(b.map_err(failed(Which::B))?);
        let mismatch = |(a, b): (Fingerprint, Fingerprint)| {
            let (state, expires_ms) = (key.hash_one(&a), a.expires_ms.or(b.expires_ms));
            Some(Mismatch { difference: difference(a, b, *expiry_tolerance_ms)?, state, expires_ms })
        };
        Ok(pairs.map(mismatch).collect())
    }
}

fn failed(which: Which) -> impl Fn(Failure) -> ComparisonError {
    move |failure| ComparisonError::Failed(which, failure)
}

pub(crate) fn difference(a: Fingerprint, b: Fingerprint, tolerance_ms: u64) -> Option<Difference> {
    let expire_alike = match (a.expires_ms, b.expires_ms) {
        (Some(a), Some(b)) => a.abs_diff(b) <= tolerance_ms,
        (a, b) => a == b,
    };
    match (a.kind, b.kind) {
        (None, None) => None,
        (Some(_), None) => Some(Difference::OnlyIn(Which::A)),
        (None, Some(_)) => Some(Difference::OnlyIn(Which::B)),
        (Some(a), Some(b)) if a != b => Some(Difference::Type(a, b)),
        (Some(kind), Some(_)) if a.is_dumped && a.value != b.value => Some(Difference::Unsure(kind)),
        _ if a.value != b.value || a.is_torn || b.is_torn => Some(Difference::Value),
        _ if !expire_alike => Some(Difference::Expiry(a.expires_ms, b.expires_ms)),
        _ => (a.field_expiries != b.field_expiries).then_some(Difference::FieldExpiry),
    }
}
