//! A hash without the fields that have expired but are still stored.
//!
//! Such fields exist on a replica until its primary deletes them, while writes are paused, and when more expire at once than one
//! command removes. Commands read hashes only through this view. If nothing can be due, it costs one test of a flag.

use super::HashRef;
use crate::Portion;
use base::listpack::Elem;

/// Random draws that may hit expired fields before the live ones are counted instead.
const DRAWS_MAX: usize = 64;

/// The fields of a hash that are alive at one moment.
#[derive(Clone, Copy, Debug)]
pub struct LiveHash<'a> {
    stored: HashRef<'a>,
    /// The moment, if any field may have expired by then.
    cutoff: Option<i64>,
}

impl<'a> HashRef<'a> {
    /// The fields that expire after `now` (Unix milliseconds), or never.
    #[inline]
    pub fn live_at(self, now: i64) -> LiveHash<'a> {
        LiveHash { stored: self, cutoff: self.expiry_bound().is_some_and(|bound| bound <= now).then_some(now) }
    }
}

impl<'a> LiveHash<'a> {
    #[inline]
    fn shows(self, field: Elem<'_>) -> bool {
        self.cutoff.is_none_or(|now| self.stored.expire_at(field.as_bytes(&mut [0; 20])).is_none_or(|at| at > now))
    }

    /// How many fields are alive. Takes time in proportion to the expired ones.
    #[inline]
    pub fn len(self) -> usize {
        self.stored.len() - self.cutoff.zip(self.stored.table()).map_or(0, |(now, table)| table.count_due(now))
    }

    /// Whether no field is alive.
    pub fn is_empty(self) -> bool {
        self.len() == 0
    }

    /// Whether [`LiveHash::random`] takes constant time: the hash is a table, and at least half of its fields are alive.
    pub fn draws_quickly(self) -> bool {
        !self.stored.is_packed() && self.len() * 2 >= self.stored.len()
    }

    /// The value of a field.
    #[inline]
    pub fn get(self, field: &[u8]) -> Option<Elem<'a>> {
        self.stored.get(field).filter(|_| self.shows(Elem::Bytes(field)))
    }

    /// Whether there is such a field.
    #[inline]
    pub fn contains(self, field: &[u8]) -> bool {
        self.stored.contains(field) && self.shows(Elem::Bytes(field))
    }

    /// `None` for a missing field; otherwise its expiry in Unix milliseconds, if it has one.
    pub fn expiry(self, field: &[u8]) -> Option<Option<i64>> {
        self.contains(field).then(|| self.stored.expire_at(field))
    }

    /// All fields with their values, in no promised order.
    #[inline]
    pub fn iter(self) -> impl Iterator<Item = (Elem<'a>, Elem<'a>)> {
        self.stored.iter().filter(move |(field, _)| self.shows(*field))
    }

    /// [`HashRef::scan`] over the live fields.
    pub fn scan(self, cursor: u64, count: impl Into<Portion>, mut give: impl FnMut(Elem<'_>, Elem<'_>)) -> u64 {
        self.stored.scan(cursor, count, |field, value| {
            if self.shows(field) {
                give(field, value);
            }
        })
    }

    /// A random field with its value, each as likely as any other.
    pub fn random(self, mut random: impl FnMut() -> u64) -> Option<(Elem<'a>, Elem<'a>)> {
        let drawn =
            (0..DRAWS_MAX).find_map(|_| self.stored.random(&mut random).filter(|(field, _)| self.shows(*field)));
        drawn.or_else(|| self.iter().nth((random() as usize).checked_rem(self.len())?))
    }
}
