//! Writes the keys of the source to the target, in batches.

use super::batch::Write;
use super::marker::MarkerRenewal;
use super::needs::DataNeeds;
use super::target::Target;
use crate::restore::arguments::Options;
use crate::restore::databases::KeyCounts;
use crate::restore::error::live::LiveError;
use crate::restore::part::{LoadedPart, end_of};
use crate::tool::now_ms;
use base::slots::{SlotSet, slot_of};
use indicatif::ProgressBar;
use keyspace::Entry;

/// A batch ends with this many keys or bytes. After a failover it is sent again.
const BATCH_KEYS: usize = 4096;
const BATCH_BYTES: usize = 4 << 20;

/// Writes the keys of one shard after the other.
pub struct Loader<'a> {
    target: &'a mut Target,
    bar: ProgressBar,
    resumes_ttl: bool,
    /// Keys that the target has stay as they are.
    only_adds: bool,
    stream_bytes_max: usize,
    /// `None` if the target has no marker.
    renewal: Option<MarkerRenewal<'a>>,
    /// The slots of the shards so far.
    slots: SlotSet,
    written: KeyCounts,
    expired: u64,
}

impl<'a> Loader<'a> {
    pub fn new(
        target: &'a mut Target,
        needs: &DataNeeds,
        options: &Options,
        renewal: Option<MarkerRenewal<'a>>,
    ) -> Self {
        let bar = client::tool::progress_bar("{wide_bar} {human_pos}/{human_len} keys {eta}", needs.keys.total());
        let stream_bytes_max = needs.stream_bytes_max;
        Self {
            target,
            bar,
            resumes_ttl: options.resume_ttl,
            only_adds: options.only_missing,
            stream_bytes_max,
            renewal,
            slots: SlotSet::EMPTY,
            written: KeyCounts::default(),
            expired: 0,
        }
    }

    /// How many keys it has written, and how many it has left out because they have expired since their moment.
    pub fn finish(self) -> (KeyCounts, u64) {
        (self.written, self.expired)
    }

    pub fn load(&mut self, part: &mut LoadedPart) -> Result<(), LiveError> {
        if self.resumes_ttl {
            part.resume_expiries(now_ms());
        }
        for (number, db) in part.keyspace.iter().enumerate().filter(|(_, db)| !db.is_empty()) {
            let (mut cursor, mut page) = (0, Vec::new());
            loop {
                cursor = db.scan(cursor, BATCH_KEYS, |entry| page.push(entry.to_entry()));
                self.write_page(part, number, &page)?;
                page.clear();
                if cursor == 0 {
                    break;
                }
            }
        }
        self.slots.extend(part.slots.iter());
        Ok(())
    }

    fn write_page(&mut self, part: &LoadedPart, db: usize, page: &[Entry]) -> Result<(), LiveError> {
        let (mut batch, mut bytes, now_ms) = (Vec::new(), 0, now_ms());
        for entry in page.iter().map(Entry::view) {
            let slot = slot_of(entry.key());
            if end_of(entry).is_none_or(|at_ms| at_ms > now_ms) {
                let dialect = self.target.dialect(slot);
                let write = if self.only_adds {
                    Write::addition(entry, dialect).ok_or_else(|| LiveError::NoPayload(entry.key().into()))?
                } else {
                    Write::of(entry, dialect, self.stream_bytes_max)
                };
                bytes += write.bytes();
                batch.push(write);
                self.written.add(db, 1);
            } else {
                self.expired += u64::from(part.has_expired_since(entry, now_ms));
                // The key may have been moving, and then an earlier shard has written an older value.
                batch.extend((self.slots.contains(slot) && !self.only_adds).then(|| Write::deletion(entry.key())));
            }
            if bytes >= BATCH_BYTES {
                self.write(db, std::mem::take(&mut batch))?;
                bytes = 0;
            }
        }
        self.write(db, batch)?;
        self.bar.inc(page.len() as u64);
        Ok(())
    }

    fn write(&mut self, db: usize, batch: Vec<Write>) -> Result<(), LiveError> {
        self.target.write(db, batch)?;
        self.renewal.as_mut().map_or(Ok(()), |renewal| renewal.renew_if_due(self.target))
    }
}
