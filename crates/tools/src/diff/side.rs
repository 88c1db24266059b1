//! One of the two servers of a comparison: it lists its keys, and reads many of them at once.

use super::reading::{Depth, Fingerprint, Reading};
use super::wire::{ReadError, Wire};
use client::topology::{Answer, Report};
use client::uri::Target;
use client::{Connection, Failure, Login, Refusal, Session};
use resp::Value;
use std::collections::BTreeMap;
use std::hash::RandomState;
use std::io::{self, BufReader, Read};
use std::time::{Duration, Instant};

/// How many databases are tried on a server whose `INFO` lists none.
pub(crate) const UNLISTED_DATABASES_MAX: u32 = 256;

/// How many keys are listed and read together.
const BATCH: u64 = 512;
/// The server holds the replies of a round until they are read, so the number of pages in a round is steered towards this size.
const ROUND_BYTES: u64 = 2 << 20;

/// Some keys, and the cursor of the next ones unless these are the last.
type Page = (Vec<Vec<u8>>, Option<Vec<u8>>);

struct Input(Connection);

impl Read for Input {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        self.0.read(buf)
    }
}

/// A server that is to be compared.
pub struct Side {
    input: BufReader<Input>,
    pub(crate) report: Report,
    /// The selected database, or `None` if the server has not that many.
    db: Option<u32>,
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
    /// Connects and logs in. `timeout` bounds each silence of the server.
    pub fn open(target: &Target, login: Option<Login>, timeout: Duration) -> Result<Self, Failure> {
        let mut session = Session::open(target, login.as_slice(), Instant::now() + timeout)?;
        let report = Answer::new(&Refusal::check("info", session.call(&["INFO"])?)?, session.admission()).report;
        // The reads should not count for eviction. Redis 7.0 cannot do that, and answers with an error.
        session.call(&["CLIENT", "NO-TOUCH", "ON"])?;
        let connection = session.into_connection();
        connection.set_timeout(timeout)?;
        let input = BufReader::with_capacity(64 << 10, Input(connection));
        Ok(Self { input, report, db: Some(0), has_field_expiry: true, pages_in_round: 8 })
    }

    /// How many keys of each type the server has, in all databases. `progress` gets the count of keys so far.
    pub fn count_types(&mut self, progress: &dyn Fn(u64)) -> Result<BTreeMap<String, u64>, Failure> {
        let (key, mut counts) = (RandomState::new(), BTreeMap::new());
        let databases: Vec<u32> = self.report.info.numbered("db").map(|(db, _)| db).collect();
        for db in databases {
            self.select(db, &key)?;
            let mut cursor = Some(b"0".to_vec());
            while let Some(current) = cursor {
                let keys;
                (keys, cursor) = self.scan(&current, &key)?;
                for kind in self.read(&keys, Depth::Type, &key)?.into_iter().filter_map(|print| print.kind) {
                    *counts.entry(kind).or_default() += 1;
                }
                progress(counts.values().sum());
            }
        }
        Ok(counts)
    }

    fn send(&mut self, words: &[&[u8]]) -> Result<(), Failure> {
        let mut request = Vec::new();
        resp::encode_command(&mut request, words.iter().copied());
        Ok(self.input.get_mut().0.write_all(&request)?)
    }

    /// Sends `count` encoded requests together, and returns their replies, which may be errors.
    pub(crate) fn exchange(&mut self, requests: &[u8], count: usize) -> Result<Vec<Value>, Failure> {
        debug_assert!(self.input.buffer().is_empty(), "all earlier replies have been read");
        let (connection, mut replies) = (&mut self.input.get_mut().0, Vec::new());
        connection.write_all(requests)?;
        for _ in 0..count {
            replies.push(connection.reply()?);
        }
        Ok(replies)
    }

    /// Whether the server has the database that was selected last.
    pub(crate) fn has_database(&self) -> bool {
        self.db.is_some()
    }

    /// A database that the server lacks counts as empty.
    pub(crate) fn select(&mut self, db: u32, key: &RandomState) -> Result<(), Failure> {
        if self.db != Some(db) {
            self.send(&[b"SELECT", db.to_string().as_bytes()])?;
            self.db = match Wire::new(&mut self.input, key).string() {
                Err(ReadError::Refused(error)) if error.ends_with(b"out of range") => None,
                reply => reply.map(|_| Some(db)).map_err(failure("select"))?,
            };
        }
        Ok(())
    }

    /// The databases that may have keys. A service whose `INFO` lists none must not pass for empty, so there each one is scanned.
    pub(crate) fn used_databases(&mut self, key: &RandomState) -> Result<Vec<u32>, Failure> {
        let mut used: Vec<u32> = self.report.info.numbered("db").map(|(db, _)| db).collect();
        if !used.is_empty() {
            return Ok(used);
        }
        for db in 1..UNLISTED_DATABASES_MAX {
            if !self.try_select(db, key)? {
                break;
            }
            let (keys, cursor) = self.scan(b"0", key)?;
            if !keys.is_empty() || cursor.is_some() {
                used.push(db);
            }
        }
        Ok(used)
    }

    /// Returns whether the server has this database. A node of a cluster may refuse `SELECT` as such.
    pub(crate) fn try_select(&mut self, db: u32, key: &RandomState) -> Result<bool, Failure> {
        match self.select(db, key) {
            Ok(()) => Ok(self.has_database()),
            Err(Failure::Refused(_)) => Ok(false),
            Err(failure) => Err(failure),
        }
    }

    pub(crate) fn scan(&mut self, cursor: &[u8], key: &RandomState) -> Result<Page, Failure> {
        if self.db.is_none() {
            return Ok((Vec::new(), None));
        }
        self.send(&[b"SCAN", cursor, b"COUNT", BATCH.to_string().as_bytes()])?;
        Self::read_page(&mut self.input, key)
    }

    /// Reads a reply to `SCAN`.
    pub(crate) fn read_page(input: &mut dyn io::BufRead, key: &RandomState) -> Result<Page, Failure> {
        let mut wire = Wire::new(input, key);
        let mut read = || {
            wire.array_of(2)?;
            let (cursor, mut keys) = (wire.string()?, Vec::new());
            for _ in 0..wire.array()? {
                keys.push(wire.string()?);
            }
            Ok((keys, Some(cursor).filter(|cursor| cursor != b"0")))
        };
        read().map_err(failure("scan"))
    }

    /// Reads the keys in rounds. Each round is one pipeline, with the next request of many keys.
    pub(crate) fn read(
        &mut self,
        keys: &[Vec<u8>],
        depth: Depth,
        key: &RandomState,
    ) -> Result<Vec<Fingerprint>, Failure> {
        if self.db.is_none() {
            return Ok(vec![Fingerprint::default(); keys.len()]);
        }
        let mut readings: Vec<Reading> = keys.iter().map(|key| Reading::new(key, depth)).collect();
        while !readings.iter().all(Reading::is_done) {
            let (mut requests, mut asked, mut pages) = (Vec::new(), Vec::new(), 0);
            for reading in readings.iter_mut().filter(|reading| !reading.is_done()) {
                if !reading.reads_value() || pages < self.pages_in_round {
                    pages += u64::from(reading.reads_value());
                    asked.push((reading.request(&mut requests), reading));
                }
            }
            self.input.get_mut().0.write_all(&requests)?;
            let mut wire = Wire::new(&mut self.input, key);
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
