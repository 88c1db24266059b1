//! `rekindle archive list`: the moments that can be restored, from the names of the objects.

use super::Place;
use super::error::{ArchiveError, Loss};
use super::recover::overlap;
use super::words::{count, duration, hole, time, unknown_command};
use archive::catalog::Catalog;
use archive::error::Fault;
use archive::moments::{Gap, Span};
use archive::name::short;
use archive::note::{Notes, Unknown};
use archive::restore::{Goal, Refusal, View};
use archive::{Name, Position};
use client::tool::size;
use std::collections::BTreeSet;
use std::io::{self, Write};

fn gap_line(catalog: &Catalog, earlier: &Span, later: &Span) -> String {
    let why = match catalog.gap(earlier, later) {
        Gap::Untimed => "the archiver was away or behind. It has the writes, but not their times: use --before",
        Gap::Broken => "a new base follows. Writes in between may be lost",
        Gap::Converted => "the source has changed between a group and a cluster",
        Gap::Incomplete => "the archiver was away or behind, or did not reach every shard",
    };
    format!("  gap of {}: {why}", duration(later.first_ms - earlier.last_ms))
}

fn totals(catalog: &Catalog) -> String {
    let mut kinds = [("base", 0, 0), ("segment", 0, 0), ("cut file", 0, 0)];
    for entry in catalog.entries() {
        let (_, objects, bytes) = &mut kinds[match entry.name {
            Name::Base(_) => 0,
            Name::Segment(_) => 1,
            Name::Cuts(_) => 2,
        }];
        (*objects, *bytes) = (*objects + 1, *bytes + entry.bytes);
    }
    let words = |(noun, objects, bytes): &(&str, usize, u64)| format!("{} ({})", count(*objects, noun), size(*bytes));
    let parts: Vec<String> = kinds.iter().filter(|(_, objects, _)| *objects > 0).map(words).collect();
    format!("{} in all: {}", size(kinds.iter().map(|(.., bytes)| bytes).sum()), parts.join(", "))
}

pub fn list(place: &Place) -> Result<(), ArchiveError> {
    let store = place.store.open(&place.dest, false)?;
    let catalog = Catalog::load(&*store)?;
    if catalog.entries().is_empty() {
        return Err(ArchiveError::Empty(place.dest.clone()));
    }
    let mut lines = vec![format!("{:<26}{:<26}{:<14}{:<10}SIZE", "FROM", "TO", "LENGTH", "CHAIN")];
    let mut last: Option<Span> = None;
    for span in catalog.spans() {
        lines.extend(last.filter(|last| last.last_ms <= span.first_ms).map(|last| gap_line(&catalog, &last, &span)));
        let (from, to, length) = (time(span.first_ms), time(span.last_ms), duration(span.last_ms - span.first_ms));
        let chain = span.end.as_ref().map_or("cluster", |end| short(&end.id));
        lines.push(format!("{from:<26}{to:<26}{length:<14}{chain:<10}{}", size(span.bytes)));
        last = last.filter(|last| last.last_ms > span.last_ms).or(Some(span));
    }
    let mut problems: Vec<String> = catalog.holes().iter().map(hole).collect();
    problems.extend(catalog.lacks_cuts().then(|| ArchiveError::NoCuts.to_string()));
    let mut footer = vec![totals(&catalog)];
    let notes = Notes::load(&*store)?;
    let has_segment = |at: &&Unknown| {
        let Position { id, offset } = at.position;
        catalog.segments().any(|segment| segment.id == id && segment.start < offset && offset <= segment.end)
    };
    let unknown = notes.intact.iter().flat_map(|note| &note.unknown).filter(has_segment);
    let warnings: BTreeSet<String> = unknown.map(|unknown| format!("Warning: {}", unknown_command(unknown))).collect();
    let mut view = View::new(&*store, catalog);
    match view.plan(Goal::Latest, None) {
        Ok(plan) => {
            if let Some(last) = last.filter(|last| last.last_ms < plan.at_ms) {
                let end = plan.parts.iter().find(|part| part.slots.is_none()).map(|part| part.route.end());
                let latest = Span { first_ms: plan.at_ms, last_ms: plan.at_ms, end, bytes: 0 };
                lines.push(gap_line(view.catalog(), &last, &latest));
            }
            footer.push(format!("The latest data is from {}", time(plan.at_ms)));
            footer.extend(overlap(view.catalog(), &notes, &plan, Goal::Latest).map(|text| format!("Warning: {text}")));
        }
        Err(Refusal::Ambiguous(ends)) => footer.push(format!("The latest data: {}", ArchiveError::Ambiguous(ends))),
        Err(Refusal::Fault(Fault::Store(error))) => return Err(error.into()),
        Err(Refusal::Fault(fault)) => problems.push(fault.to_string()),
        Err(Refusal::Unreachable(position)) => problems.push(Loss::Before(position).to_string()),
        Err(Refusal::Empty | Refusal::NotOffered(_) | Refusal::Hole(_) | Refusal::NoWrite(_)) => {}
    }
    lines.extend(footer);
    lines.extend(warnings);
    lines.extend(problems.iter().map(|problem| format!("Damaged: {problem}")));
    match writeln!(io::stdout(), "{}", lines.join("\n")) {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(ArchiveError::System(error)),
        Ok(()) | Err(_) if problems.is_empty() => Ok(()),
        Ok(()) | Err(_) => Err(ArchiveError::Problems(problems.len())),
    }
}
