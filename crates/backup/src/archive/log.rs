//! `rekindle archive log`: the writes of all chains in the order of their times, one a line.

use super::Place;
use super::error::ArchiveError;
use super::rebuild::{Commands, Meaning, meaning};
use super::recover::find_id;
use super::words::{hole, parse_end_time, parse_time, quote_text, time};
use archive::catalog::Catalog;
use archive::error::Fault;
use archive::name::Segment;
use archive::object::{Reader, Record};
use archive::restore::{Piece, Splitter, View};
use archive::store::{self, Body, Entry};
use archive::{Name, Position, ReplicationId, Store};
use base::glob::glob_matches;
use engine::engine::replay::Replayer;
use engine::table::CommandTable;
use resp::Args;
use std::collections::VecDeque;
use std::io::{self, BufWriter, Write};
use std::ops::ControlFlow;

/// Without `--full`, a line shows this many words, and this much of each value.
const WORDS_MAX: usize = 16;
const VALUE_BYTES_MAX: usize = 128;

#[derive(clap::Args, Debug)]
pub struct Options {
    #[command(flatten)]
    pub(super) place: Place,
    /// Begin at this time: '2026-03-01 12:00:03' in local time or with ' UTC', 2026-03-01T12:00:03.250Z, '10 minutes ago', or Unix seconds.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    from: Option<i64>,
    /// End at this time.
    #[arg(long, value_name = "TIME", value_parser = parse_end_time)]
    to: Option<i64>,
    /// Only writes to keys that match this pattern, and those without a key, such as FLUSHALL. May be repeated.
    #[arg(long, value_name = "PATTERN")]
    keys: Vec<String>,
    /// Only these commands, separated by commas.
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    command: Vec<String>,
    /// Only this chain: the beginning of its replication ID.
    #[arg(long, value_name = "ID")]
    chain: Option<String>,
    /// Do not shorten long commands.
    #[arg(long)]
    full: bool,
}

struct Filter<'a> {
    options: &'a Options,
    table: &'static CommandTable,
}

impl Filter<'_> {
    fn has_time(&self, first_ms: i64, last_ms: i64) -> bool {
        self.options.from.is_none_or(|from| from <= last_ms) && self.options.to.is_none_or(|to| first_ms <= to)
    }

    fn wants(&self, args: &Args) -> bool {
        let Options { command, keys, .. } = self.options;
        if !command.is_empty() && !command.iter().any(|name| args[0].eq_ignore_ascii_case(name.as_bytes())) {
            return false;
        }
        if keys.is_empty() {
            return true;
        }
        // A command whose keys are not known may have touched any.
        let found =
            self.table.resolve(args).ok().and_then(|command| command.spec.key_positions(args).ok()).unwrap_or_default();
        found.is_empty()
            || found
                .iter()
                .any(|(at, _)| keys.iter().any(|pattern| glob_matches(pattern.as_bytes(), &args[*at], false)))
    }

    fn line(&self, at_ms: i64, is_late: bool, position: Position, db: Option<usize>, args: &Args) -> Vec<u8> {
        let (words_max, bytes_max) =
            if self.options.full { (usize::MAX, usize::MAX) } else { (WORDS_MAX, VALUE_BYTES_MAX) };
        let mark = if is_late { "~" } else { "" };
        let mut line =
            format!("{mark}{} {position} db{}", time(at_ms), db.map_or("?".into(), |db| db.to_string())).into_bytes();
        for word in args.iter().take(words_max) {
            line.push(b' ');
            quote_text(&word[..word.len().min(bytes_max)], &mut line);
            if word.len() > bytes_max {
                line.extend(format!("...({} bytes)", word.len()).bytes());
            }
        }
        if args.len() > words_max {
            line.extend(format!(" ...({} words)", args.len()).bytes());
        }
        line.push(b'\n');
        line
    }
}

/// How far a history has been read. It outlasts a new listing.
struct Progress {
    id: ReplicationId,
    offset: u64,
    db: Option<usize>,
    /// The beginning of the gap, while a late segment is being read.
    gap_start_ms: Option<i64>,
    /// The lines of the last block, each with its time.
    lines: VecDeque<(i64, Vec<u8>)>,
}

impl Progress {
    fn take(&mut self, piece: &Piece, filter: &Filter, commands: &mut Commands) -> ControlFlow<Position> {
        if (1..piece.start.offset).contains(&self.offset) {
            eprintln!("Gap: the archive lacks the writes from offset {} to {}", self.offset, piece.start);
        }
        if piece.start.offset >= self.offset {
            let kept = self.db.filter(|_| piece.start.offset == self.offset);
            self.db = piece.db.map(|db| db as usize).or(kept);
        }
        let (mut transaction, is_wanted) =
            (None, filter.has_time(self.gap_start_ms.unwrap_or(piece.at_ms), piece.at_ms));
        let commands = match commands.parse(piece) {
            Ok(commands) => commands,
            Err(position) => return ControlFlow::Break(position),
        };
        // Two archivers store the same bytes.
        for (position, args) in commands.filter(|(position, _)| position.offset >= self.offset) {
            match meaning(&args) {
                Meaning::Select(db) => self.db = Some(db),
                Meaning::Multi => transaction = Some(position),
                Meaning::Exec => transaction = None,
                // The writes of a transaction have its offset, because a restore cannot stop between them.
                Meaning::Write if is_wanted && filter.wants(&args) => {
                    self.lines.push_back((
                        piece.at_ms,
                        filter.line(
                            piece.at_ms,
                            self.gap_start_ms.is_some(),
                            transaction.unwrap_or(position),
                            self.db,
                            &args,
                        ),
                    ));
                }
                Meaning::Write | Meaning::Message | Meaning::Ping => {}
            }
        }
        self.offset = self.offset.max(piece.start.offset + piece.bytes.len() as u64);
        ControlFlow::Continue(())
    }
}

/// Reads one history, a block at a time.
struct Cursor<'a> {
    progress: &'a mut Progress,
    catalog: &'a Catalog,
    segments: &'a [Entry],
    readers: Box<dyn Iterator<Item = Result<Reader<Body<'a>>, Fault>> + 'a>,
    open: Option<(Reader<Body<'a>>, Splitter)>,
    /// No unread write is earlier.
    read_ms: i64,
}

enum Stop {
    Fault(Fault),
    Other(ArchiveError),
}

impl Cursor<'_> {
    fn next_ms(&self) -> Option<i64> {
        let unread = if self.open.is_some() {
            Some(self.read_ms)
        } else {
            self.segments.first().map(|entry| entry.name.period().first_ms)
        };
        self.progress.lines.front().map(|(at_ms, _)| *at_ms).or(unread)
    }

    fn read(&mut self, filter: &Filter, commands: &mut Commands) -> Result<(), Stop> {
        let Some((reader, splitter)) = &mut self.open else {
            if let (Some(Entry { name: Name::Segment(segment), .. }), Some(reader)) =
                (self.segments.split_off_first(), self.readers.next())
            {
                self.progress.gap_start_ms = self.catalog.gap_start_ms(segment);
                (self.open, self.read_ms) =
                    (Some((reader.map_err(Stop::Fault)?, Splitter::new(segment))), segment.period.first_ms);
            }
            return Ok(());
        };
        let Some(Record::Stream(block)) = reader.next_record().map_err(Stop::Fault)? else {
            reader.finish().map_err(Stop::Fault)?;
            self.open = None;
            return Ok(());
        };
        self.read_ms = block.marks.last().map_or(self.read_ms, |mark| mark.at_ms);
        let flow = splitter.split(&block, &mut |piece| self.progress.take(&piece, filter, commands));
        flow.break_value()
            .map_or(Ok(()), |at| Err(Stop::Other(ArchiveError::Replay(at, "the bytes are no command".into()))))
    }
}

/// The segments of a history that are left to read, without those whose bytes others have.
fn segments_left(catalog: &Catalog, progress: &Progress, filter: &Filter) -> Vec<Entry> {
    let own = |entry: &Entry| match entry.name {
        Name::Segment(segment) if segment.id == progress.id && segment.start < segment.end => Some((segment, *entry)),
        Name::Segment(_) | Name::Base(_) | Name::Cuts(_) => None,
    };
    let mut segments: Vec<(Segment, Entry)> = catalog.entries().iter().filter_map(own).collect();
    segments.retain(|(segment, _)| {
        filter.has_time(catalog.gap_start_ms(segment).unwrap_or(segment.period.first_ms), segment.period.last_ms)
    });
    segments.sort_by_key(|(segment, _)| (segment.start, u64::MAX - segment.end));
    let mut end = progress.offset;
    segments.retain(|(segment, _)| {
        let is_new = segment.end > end;
        end = end.max(segment.end);
        is_new
    });
    segments.into_iter().map(|(_, entry)| entry).collect()
}

/// Prints the rest, until an object cannot be read.
fn print(
    store: &dyn Store,
    catalog: &Catalog,
    histories: &mut [Progress],
    filter: &Filter,
    out: &mut impl Write,
) -> Result<(), Stop> {
    let lists: Vec<Vec<Entry>> = histories.iter().map(|progress| segments_left(catalog, progress, filter)).collect();
    let (mut cursors, mut commands) = (Vec::new(), Commands::default());
    for (progress, segments) in histories.iter_mut().zip(&lists) {
        cursors.push(Cursor {
            progress,
            catalog,
            segments,
            readers: Box::new(store::open_all(store, segments)),
            open: None,
            read_ms: 0,
        });
    }
    loop {
        cursors.retain(|cursor| cursor.next_ms().is_some());
        let Some(cursor) = cursors.iter_mut().min_by_key(|cursor| cursor.next_ms()) else { return Ok(()) };
        match cursor.progress.lines.pop_front() {
            Some((_, line)) => out.write_all(&line).map_err(|error| Stop::Other(ArchiveError::System(error)))?,
            None => cursor.read(filter, &mut commands)?,
        }
    }
}

pub fn log(options: &Options) -> Result<(), ArchiveError> {
    match write_log(options) {
        // As with `| head`.
        Err(ArchiveError::System(error)) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        outcome => outcome,
    }
}

fn write_log(options: &Options) -> Result<(), ArchiveError> {
    if let (Some(from), Some(to)) = (options.from, options.to)
        && from > to
    {
        return Err(ArchiveError::Usage(format!("--from {} is later than --to {}", time(from), time(to))));
    }
    let filter = Filter { options, table: Replayer::new(&options::Config::default(), 0).engine().core.table() };
    for name in options.command.iter().filter(|name| filter.table.find(name.as_bytes()).is_none()) {
        eprintln!("Warning: Rekindle has no command {}", base::text::quoted(name.as_bytes()));
    }
    let store = options.place.store.open(&options.place.dest, false)?;
    let catalog = Catalog::load(&*store)?;
    if catalog.entries().is_empty() {
        return Err(ArchiveError::Empty(options.place.dest.clone()));
    }
    let chain = options.chain.as_ref().map(|prefix| find_id(catalog.ids(), prefix)).transpose()?;
    let ids = catalog.ids().filter(|id| chain.is_none_or(|chain| chain == *id));
    let mut histories: Vec<Progress> =
        ids.map(|id| Progress { id, offset: 0, db: None, gap_start_ms: None, lines: VecDeque::new() }).collect();
    let mut holes = catalog.holes();
    holes.retain(|hole| {
        filter.has_time(hole.after.map_or(i64::MIN, |after| after.period.last_ms), hole.before.period.first_ms)
    });
    let (mut view, mut out) = (View::new(&*store, catalog), BufWriter::new(io::stdout().lock()));
    while let Err(stop) = print(&*store, view.catalog(), &mut histories, &filter, &mut out) {
        match stop {
            Stop::Other(error) => return Err(error),
            Stop::Fault(fault) => {
                if let Err(Fault::Store(error)) = view.exclude(fault) {
                    return Err(error.into());
                }
            }
        }
    }
    out.flush().map_err(ArchiveError::System)?;
    let problems: Vec<String> = holes.iter().map(hole).chain(view.faults().iter().map(ToString::to_string)).collect();
    problems.iter().for_each(|problem| eprintln!("Writes may be left out: {problem}"));
    if problems.is_empty() { Ok(()) } else { Err(ArchiveError::Problems(problems.len())) }
}
