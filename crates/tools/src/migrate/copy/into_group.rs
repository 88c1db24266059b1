//! Moves a running primary into the group of `REKINDLE_GROUP`, while its clients write.
//!
//! ```text
//!   follow the stream ─► copy all keys ─► compare and repair ─► fence the source ─► copy what the stream has named ─► remove the marker ─► close the source
//! ```
//! The primary of a commit quorum follows no other server, so the data arrives as ordinary writes, and each is committed by a majority.
//!
//! No acknowledged write is lost. The comparison reads each key after the stream was opened, and the stream names each later change.
//! Behind the fence the source acknowledges no write, so the last copy leaves both sides equal.

use super::events::Events;
use super::keys::Pair;
use super::marker::Marker;
use super::store::Store;
use super::stream::Stream;
use super::{PASSES_MAX, await_yes, check_all, copy_all, copy_changed, other_writers, retirement, settings, verify};
use crate::init::app_folder::url_file;
use crate::migrate::checks::release;
use crate::migrate::node::Node;
use crate::migrate::survey::with_other_way;
use crate::migrate::{Halt, Options, say, sentinels};
use client::AdminFolder;
use client::tool::counted;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The options with which the source refuses every write and stays as it is otherwise. No server has so many replicas.
const FENCE: [(&str, &str); 2] = [("min-replicas-to-write", "1000000"), ("min-replicas-max-lag", "10")];

/// If the changes of one round are copied in this time, the next round is short enough to run behind the fence.
const SHORT_ROUND: Duration = Duration::from_millis(200);

struct Move<'a> {
    from: &'a mut Node,
    to: &'a Node,
    patience: Duration,
    pair: Pair,
    marker: Marker,
    events: Events,
    stream: Stream,
    /// The count of evicted keys of each of the target's primaries when the copy began, by run ID.
    target_state: BTreeMap<String, u64>,
}

fn state_of(store: &Store) -> BTreeMap<String, u64> {
    store.shards.iter().map(|shard| (shard.run_id().to_owned(), shard.report().count("evicted_keys"))).collect()
}

/// Names both sides, and says what shards change for applications.
fn introduce(pair: &Pair, from: &Node, to: &Node, group: &str) {
    let old = release(pair.from.report());
    if !pair.to.report().info.is_clustered() {
        return say(&format!("From {from} ({old}) to the group {group}, whose primary is {to}."));
    }

    say(&format!("From {from} ({old}) to the group {group}, which has {}.", counted(pair.to.shards.len(), "shard")));
    say("Note: Applications need a cluster client, and a command with keys of several slots gets CROSSSLOT.");
    if pair.from.databases().len() > 1 {
        say("Note: All databases are moved, but most cluster clients can select only database 0.");
    }
}

/// Copies changed keys during a pass, but only if too many wait. Busy writers would otherwise keep the pass from ever ending.
fn make_room(pair: &mut Pair, stream: &Stream, events: &Events) -> Result<(), Halt> {
    stream.offset()?;
    if events.is_crowded() { copy_changed(pair, events) } else { Ok(()) }
}

/// Refuses a source that the fence would not hold, because another server could take its place.
fn check_source(from: &mut Node) -> Result<(), Halt> {
    let info = from.report()?.info;
    let obstacle = if info.is_clustered() {
        "runs in cluster mode"
    } else if !["", "off"].contains(&info.get("quorum_state")) {
        "is in a commit quorum"
    } else if sentinels::subscribers(from).map_err(with_other_way)? > 0 {
        "is watched by sentinels"
    } else {
        let commands = [&["psync ? -1", "replconf", "config|get n", "config|set n v"][..], &retirement::COMMANDS];
        let lack = from.lack(&commands.concat()).map_err(with_other_way)?;
        return lack.map_or(Ok(()), |lack| Err(Halt::Refused(with_other_way(lack))));
    };
    Err(Halt::Refused(format!(
        "FROM {obstacle}, so another server could accept writes after the switch. Move with --by-copy, for which you stop the writers"
    )))
}

pub fn run(options: &Options, from: &mut Node, to: &Node, folder: &AdminFolder) -> Result<(), Halt> {
    let patience = Duration::from_secs(options.timeout);
    let mut pair = Pair::open(from, to, patience)?;
    introduce(&pair, from, to, folder.name());
    check_source(from)?;
    let mut marker = check_all(&mut pair, from, options, true)?;
    if options.check {
        return Ok(());
    }
    let events = Events::default();
    let stream = Stream::open(from, &events, patience).map_err(|failure| with_other_way(from.blame(&failure)))?;
    // The source may have got keys in another database since the check.
    let mut pair = other_writers::begin(&mut marker, from, to, patience)?;
    settings::carry_over(&mut pair.from, &mut pair.to)?;
    let mut work = Move { target_state: state_of(&pair.to), from, to, patience, pair, marker, events, stream };
    work.pair.copy_functions()?;
    copy_all(&mut work.pair, &work.marker, &|pair| make_room(pair, &work.stream, &work.events))?;
    if options.no_switch {
        work.announce_pause()?;
        say(&format!("To do: Run the tool again with --yes to switch. Keep clients off {} until then.", folder.name()));
        return Ok(());
    }
    // The stream has not named the keys that have changed since an earlier run.
    if work.marker.is_resumed || !options.no_verify {
        work.compare_all()?;
    }
    work.announce_pause()?;
    if !options.yes {
        say(&format!(
            "After the switch {} refuses all reads and writes, and clients must use the group. Type yes to switch.",
            work.from
        ));
        await_yes(&mut work.pair, &work.events)?;
        work.approach()?;
    }
    let unfence = work.switch()?;
    let from = work.from;
    let closed = retirement::close(from, &unfence);
    let error = if closed.is_ok() { "get NOPERM" } else { "may get old data, so stop that server" };
    say(&format!(
        "To do: Point all clients at the URL in {}. Those that use {from} {error}.",
        url_file(folder).display()
    ));
    closed
}

impl Move<'_> {
    /// Compares all keys, and copies those that differ.
    fn compare_all(&mut self) -> Result<(), Halt> {
        // The comparison finds all that has changed so far.
        self.events.take_unknown_change();
        self.pair = Pair::open(self.from, self.to, self.patience)?;
        self.marker.require_intact(&self.pair.from)?;
        other_writers::refuse(&mut self.pair.to)?;
        let (keys, _) = verify(&mut self.pair, &self.events, &|pair| make_room(pair, &self.stream, &self.events))?;
        say(&format!("Verified: {keys} keys were compared, and those that differed were copied again."));
        Ok(())
    }

    /// Copies all that the source has written so far. Returns false if that took a comparison, during which more may have been written.
    fn catch_up(&mut self) -> Result<bool, Halt> {
        self.stream.catch_up(self.from, self.patience)?;
        if self.events.take_unknown_change() {
            return self.compare_all().map(|()| false);
        }
        copy_changed(&mut self.pair, &self.events)?;
        self.pair.copy_postponed().map(|()| true)
    }

    /// Catches up a few times, until little is left. This only shortens the time behind the fence.
    /// Returns how long the last round has taken.
    fn approach(&mut self) -> Result<Duration, Halt> {
        let mut round = Duration::ZERO;
        for _ in 0..PASSES_MAX {
            let began = Instant::now();
            let is_complete = self.catch_up()?;
            round = began.elapsed();
            if is_complete && round < SHORT_ROUND {
                break;
            }
        }
        Ok(round)
    }

    /// Takes the steps of the switch without the fence, and says how long they took under the present writers.
    fn announce_pause(&mut self) -> Result<(), Halt> {
        let began = Instant::now();
        self.check_target()?;
        let pause = began.elapsed() + self.approach()?;

        say(&format!(
            "Measured: writers must stop for about {} ms, and for as long as you need to point them at the group.",
            pause.as_millis().max(1).next_multiple_of(10)
        ));
        Ok(())
    }

    /// Fences the source and copies the rest. After a failure the source takes writes again, unless the move may be complete.
    /// Returns the command that lifts the fence.
    fn switch(&mut self) -> Result<String, Halt> {
        check_source(self.from)?;
        // The question may have waited for hours.
        settings::carry_over(&mut self.pair.from, &mut self.pair.to)?;
        let before = [self.from.setting(FENCE[0].0)?, self.from.setting(FENCE[1].0)?];
        let set = |from: &mut Node, values: [&str; 2]| {
            from.ask("config|set", &[FENCE[0].0, values[0], FENCE[1].0, values[1]])
        };
        // An interrupted run may have left its fence.
        let unfenced = [if before[0] == FENCE[0].1 { "0" } else { &before[0] }, &before[1]];
        let undo = format!("CONFIG SET {} {}", FENCE[0].0, unfenced[0]);
        say(&format!(
            "Switching: {} refuses writes from now on. To give the move up, send it {undo} and CONFIG REWRITE",
            self.from
        ));
        let began = Instant::now();
        let fenced = set(self.from, FENCE.map(|(_, value)| value)).map_err(Halt::from);
        if let Err(halt) = fenced.and_then(|_| self.copy_rest()) {
            match set(self.from, unfenced) {
                Ok(_) => say(&format!("Aborted: {} takes writes again.", self.from)),
                Err(why) => say(&format!("To do: Send {} {undo}, or run the tool again ({why}).", self.from)),
            }
            return Err(halt);
        }
        other_writers::end(&mut self.pair.to).inspect_err(|_| {
            say(&format!(
                "Note: The group has all data, and {} refuses writes. Run the tool again, unless the key {} is gone.",
                self.from,
                super::marker::KEY
            ));
        })?;
        say(&format!("Switched: the group has every write. That took {} ms.", began.elapsed().as_millis()));
        Ok(format!("{undo} {} {}", FENCE[1].0, unfenced[1]))
    }

    fn copy_rest(&mut self) -> Result<(), Halt> {
        // After a comparison, the second call copies the keys that have expired meanwhile.
        if !self.catch_up()? && !self.catch_up()? {
            return Err(Halt::Refused(format!("{} keeps changing keys that its stream does not name", self.from)));
        }
        self.check_target()
    }

    /// Copies the functions, and makes sure that no primary of the target has dropped a key.
    fn check_target(&mut self) -> Result<(), Halt> {
        // New sessions have the present counts of functions and evictions.
        let mut now = Pair::open(self.from, self.to, self.patience)?;
        other_writers::refuse(&mut now.to)?;
        now.copy_functions()?;

        for shard in &now.to.shards {
            let node = &shard.node;
            let Some(evicted) = self.target_state.get(shard.run_id()) else {
                return Err(format!("{node} has restarted, or is a new primary. Run the tool again").into());
            };
            if shard.report().count("evicted_keys") != *evicted {
                return Err(Halt::Refused(format!(
                    "{node} has evicted keys. Raise its maxmemory with CONFIG SET maxmemory SIZE, and run the tool again"
                )));
            }
        }
        self.stream.offset()?;
        Ok(())
    }
}
