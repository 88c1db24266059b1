//! One of the two servers of a comparison: it lists its keys, and reads many of them at once.

use super::reading::{Depth, Fingerprint, Reading};
use super::wire::{ReadError, Wire};
use client::reply::Page;
use client::topology::Report;
use client::{Endpoint, Failure, Patience, Refusal, Session};
use std::collections::BTreeMap;
use std::hash::RandomState;
use std::io::BufReader;

/// How many databases are tried on a server whose `INFO` lists none.
pub(crate) const UNLISTED_DATABASES_MAX: u32 = 256;

/// How many keys are listed and read together.
const BATCH: u64 = 512;
/// The server holds the replies of a round until they are read, so the number of pages in a round is steered towards this size.
const ROUND_BYTES: u64 = 2 << 20;

/// A server that is to be compared.
pub struct Side {
    pub(crate) session: Session,
    pub(crate) report: Report,
    /// Whether the server has the database that was selected last.
    has_database: bool,
    has_field_expiry: bool,
    pages_in_round: u64,
}

fn failure(command: &'static str) -> impl Fn(ReadError) -> Failure {
    move |error| match error {
        ReadError::Broken(error) => error.into(),
        ReadError::Refused(error) => Refusal::new(command, &error).into(),
    }
}

impl Side {
    /// Connects and logs in. The endpoint's timeout bounds each silence of the server.
    pub fn open(endpoint: &Endpoint) -> Result<Self, Failure> {
        let mut session = endpoint.open()?;
        let report = session.report()?;
        // The reads should not count for eviction. Redis 7.0 cannot do that, and answers with an error.
        session.call(&["CLIENT", "NO-TOUCH", "ON"])?;
        session.set_patience(Patience::Silence(endpoint.timeout))?;
        Ok(Self { session, report, has_database: true, has_field_expiry: true, pages_in_round: 8 })
    }

    /// How many keys of each type the server has, in all databases. `progress` gets the count of keys so far.
    pub fn count_types(&mut self, progress: &dyn Fn(u64)) -> Result<BTreeMap<String, u64>, Failure> {
        let (key, mut counts) = (RandomState::new(), BTreeMap::new());
        let databases: Vec<u32> = self.report.info.numbered("db").map(|(db, _)| db).collect();
        for db in databases {
            self.select(db)?;
            let mut cursor = Some(b"0".to_vec());
            while let Some(current) = cursor {
                let keys;
                (keys, cursor) = self.scan(&current)?;
                for kind in self.read(&keys, Depth::Type, &key)?.into_iter().filter_map(|print| print.kind) {
                    *counts.entry(kind).or_default() += 1;
                }
                progress(counts.values().sum());
            }
        }
        Ok(counts)
    }

    /// Whether the server has the database that was selected last.
    pub(crate) fn has_database(&self) -> bool {
        self.has_database
    }

    /// A database that the server lacks counts as empty.
    pub(crate) fn select(&mut self, db: u32) -> Result<(), Failure> {
        self.has_database = match self.session.select(db as usize) {
            Err(Failure::Refused(refusal)) if refusal.text.ends_with("out of range") => false,
            Err(Failure::Refused(refusal)) if refusal.text.ends_with("not allowed in cluster mode") => false,
            outcome => outcome.map(|()| true)?,
        };
        Ok(())
    }

    /// The databases that may have keys. A service whose `INFO` lists none must not pass for empty, so there each one is scanned.
    pub(crate) fn used_databases(&mut self) -> Result<Vec<u32>, Failure> {
        let mut used: Vec<u32> = self.report.info.numbered("db").map(|(db, _)| db).collect();
        if !used.is_empty() {
            return Ok(used);
        }
        for db in 1..UNLISTED_DATABASES_MAX {
            if !self.try_select(db)? {
                break;
            }
            let (keys, cursor) = self.scan(b"0")?;
            if !keys.is_empty() || cursor.is_some() {
                used.push(db);
            }
        }
        Ok(used)
    }

    /// Returns whether the server has this database. A node of a cluster may refuse `SELECT` as such.
    pub(crate) fn try_select(&mut self, db: u32) -> Result<bool, Failure> {
        match self.select(db) {
            Ok(()) => Ok(self.has_database()),
            Err(Failure::Refused(_)) => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    pub(crate) fn scan(&mut self, cursor: &[u8]) -> Result<Page, Failure> {
        if !self.has_database {
            return Ok((Vec::new(), None));
        }
        self.session.scan(cursor, &[b"COUNT", BATCH.to_string().as_bytes()])
    }

    /// Reads the keys in rounds. Each round is one pipeline, with the next request of many keys.
    pub(crate) fn read(
        &mut self,
        keys: &[Vec<u8>],
        depth: Depth,
        key: &RandomState,
    ) -> Result<Vec<Fingerprint>, Failure> {
        if !self.has_database {
            return Ok(vec![Fingerprint::default(); keys.len()]);
        }
        let mut readings: Vec<Reading> = keys.iter().map(|key| Reading::new(key, depth)).collect();
        let mut input = BufReader::with_capacity(64 << 10, self.session.connection());
        while !readings.iter().all(Reading::is_done) {
            let (mut requests, mut asked, mut pages) = (Vec::new(), Vec::new(), 0);
            for reading in readings.iter_mut().filter(|reading| !reading.is_done()) {
                if !reading.reads_value() || pages < self.pages_in_round {
                    pages += u64::from(reading.reads_value());
                    asked.push((reading.request(&mut requests), reading));
                }
            }
            input.get_mut().write_all(&requests)?;
            let mut wire = Wire::new(&mut input, key);
            for (command, reading) in asked {
                reading.take_reply(&mut wire, &mut self.has_field_expiry).map_err(failure(command))?;
            }
            if pages > 0 {
                self.pages_in_round =
                    (pages * ROUND_BYTES / wire.bytes.max(1)).clamp(1, BATCH.min(self.pages_in_round * 2));
            }
        }
        Ok(readings.into_iter().map(Reading::finish).collect())
    }
}
