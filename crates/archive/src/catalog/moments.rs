//! The moments that an archive offers, and the gaps between them.

use crate::SLACK_MS;
use crate::catalog::Catalog;
use crate::format::name::{Name, Period, Position, Scope, Segment};
use crate::mutants::{Mutant, breaks};

/// A stretch of time in which each moment can be restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The span's first moment, Unix milliseconds.
    pub first_ms: i64,
    /// The span's last moment.
    pub last_ms: i64,
    /// The stream's position at the end of the span. `None` for a cluster, which has no single position.
    pub end: Option<Position>,
    /// The size of its objects in the store.
    pub bytes: u64,
}

/// What lies between two spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    /// The archiver was away or behind. The writes are in the archive, with the times at which they arrived.
    Untimed,
    /// The stream does not continue: a new base begins the later span.
    Broken,
    /// Some shard of a cluster was not being archived.
    Incomplete,
    /// A group has become a cluster, or a group again.
    Converted,
}

impl Catalog {
    /// The period of an object whose moments can be restored, and the stream position at the object's end.
    pub(crate) fn offered(&self, name: &Name) -> Option<(Period, Option<Position>)> {
        let period = Some(name.period()).filter(|period| period.is_timely)?;
        match name {
            Name::Base(base) => (base.scope == Scope::Server).then_some((period, Some(base.position))),
            Name::Segment(segment) if segment.scope == Scope::Server => {
                let mut first_ms = period.first_ms.max(self.reachable_from_ms(segment.last())?);
                // A base that leads to the segment's start has none of its writes, whatever time a wrong clock has given that base.
                if first_ms > period.first_ms
                    && self.reaches(segment.first(), i64::MAX)
                    && !breaks(Mutant::FutureBaseHidesMoments)
                {
                    first_ms = period.first_ms;
                }
                (first_ms <= period.last_ms).then_some((Period { first_ms, ..period }, Some(segment.last())))
            }
            Name::Segment(_) => None,
            Name::Cuts(_) => Some((period, None)),
        }
    }

    /// Whether one of two positions leads to the other.
    pub(crate) fn is_one_chain(&self, a: Position, b: Position) -> bool {
        self.leads(a, b) || self.leads(b, a)
    }

    /// The spans, sorted by their first moments. Spans of different chains may overlap.
    ///
    /// The spans of a cluster come from the names of its cuts. They are accurate only if the catalog has no [hole](Self::holes).
    pub fn spans(&self) -> Vec<Span> {
        let mut offers: Vec<_> =
            self.entries().iter().filter_map(|entry| Some((self.offered(&entry.name)?, entry.bytes))).collect();
        offers.sort_by_key(|((period, _), _)| *period);
        let mut spans: Vec<Span> = Vec::new();
        for ((Period { first_ms, last_ms, .. }, end), bytes) in offers {
            let continues = |span: &&mut Span| {
                first_ms <= span.last_ms
                    && match (span.end, end) {
                        (Some(old), Some(new)) => self.is_one_chain(old, new),
                        (old, new) => old == new,
                    }
            };
            match spans.iter_mut().rev().find(continues) {
                Some(span) if last_ms >= span.last_ms => {
                    *span = Span { last_ms, end, bytes: span.bytes + bytes, ..*span }
                }
                Some(span) => span.bytes += bytes,
                None => spans.push(Span { first_ms, last_ms, end, bytes }),
            }
        }
        for span in spans.iter_mut().filter(|span| span.end.is_none()) {
            let is_inside = |name: &Name| {
                !matches!(name, Name::Cuts(_)) && (span.first_ms..=span.last_ms).contains(&name.period().last_ms)
            };
            span.bytes +=
                self.entries().iter().filter(|entry| is_inside(&entry.name)).map(|entry| entry.bytes).sum::<u64>();
        }
        spans
    }

    /// What lies between two spans that do not touch.
    pub fn gap(&self, earlier: &Span, later: &Span) -> Gap {
        match (earlier.end, later.end) {
            (Some(old), Some(new)) if self.leads(old, new) => Gap::Untimed,
            (None, None) => Gap::Incomplete,
            (Some(_), None) | (None, Some(_)) => Gap::Converted,
            (Some(_), Some(_)) => Gap::Broken,
        }
    }

    /// The start of the gap during which the writes of a late segment were made. `None` for a timely segment.
    pub fn gap_start_ms(&self, segment: &Segment) -> Option<i64> {
        if segment.period.is_timely {
            return None;
        }
        let is_before = |name: &Name| match name {
            Name::Base(base) => self.leads(base.position, segment.first()),
            Name::Segment(other) => other.period.is_timely && self.leads(other.last(), segment.first()),
            Name::Cuts(_) => false,
        };
        let names = self.entries().iter().rev().map(|entry| entry.name);
        let last = names.filter(|name| name.period().last_ms <= segment.period.first_ms).find(is_before);
        Some(last.map_or(segment.period.first_ms, |name| name.period().last_ms))
    }

    /// Shows that a clock was wrong around this moment: a segment that has the moment, and one with later writes and an earlier time.
    /// Nothing in the archive tells which of the two has the right time.
    pub fn misdated(&self, at_ms: i64) -> Option<(&Segment, &Segment)> {
        let timely = || self.segments().filter(|segment| segment.period.is_timely);
        timely().filter(|own| own.period.contains(at_ms)).find_map(|own| {
            let is_before = |other: &&Segment| other.period.first_ms + SLACK_MS < own.period.last_ms;
            // To follow the failovers of each shard would take too long in a large cluster.
            let continues = |other: &Segment| {
                other.id == own.id || (own.scope == Scope::Server && self.leads(own.last(), other.first()))
            };
            Some((own, timely().take_while(is_before).find(|other| other.start > own.end && continues(other))?))
        })
    }

    /// Whether the archive has only objects of a cluster's shards, and no cut that joins them.
    pub fn lacks_cuts(&self) -> bool {
        let is_shard = |name: &Name| match name {
            Name::Base(base) => base.scope == Scope::Shard,
            Name::Segment(segment) => segment.scope == Scope::Shard,
            Name::Cuts(_) => false,
        };
        !self.entries().is_empty() && self.entries().iter().all(|entry| is_shard(&entry.name))
    }

    /// The nearest moments that can be restored, before and after this one.
    pub fn neighbours(&self, at_ms: i64) -> (Option<i64>, Option<i64>) {
        let spans = self.spans();
        let before = spans.iter().filter(|span| span.first_ms <= at_ms).map(|span| span.last_ms.min(at_ms)).max();
        (before, spans.iter().map(|span| span.first_ms).filter(|first_ms| *first_ms > at_ms).min())
    }
}
