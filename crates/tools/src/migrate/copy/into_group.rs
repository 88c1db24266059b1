//! Moves a running primary into the group of `REKINDLE_GROUP`, while its clients write.
//!
//! ```text
//!   follow the stream ─► copy all keys ─► compare and repair ─► fence the source ─► copy what the stream has named ─► remove the marker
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
use super::{PASSES_MAX, await_yes, check_all, copy_all, copy_changed, verify};
use crate::migrate::checks::release;
use crate::migrate::node::Node;
use crate::migrate::survey::with_other_way;
use crate::migrate::{Halt, Options, say, sentinels};
use client::AdminFolder;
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
    /// The target's process and its count of evicted keys, when the copy began.
    target_state: (String, u64),
}

fn state_of(store: &Store) -> (String, u64) {
    (store.shards[0].run_id().to_owned(), store.report().count("evicted_keys"))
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
        let lack = from.lack(&["psync ? -1", "replconf", "config|get n", "config|set n v"]).map_err(with_other_way)?;
        return lack.map_or(Ok(()), |lack| Err(Halt::Refused(with_other_way(lack))));
    };
    Err(Halt::Refused(format!(
        "FROM {obstacle}, so another server could accept writes after the switch. Move with --by-copy, for which you stop the writers"
    )))
}

pub fn run(options: &Options, from: &mut Node, to: &Node, folder: &AdminFolder) -> Result<(), Halt> {
    let patience = Duration::from_secs(options.timeout);
    let mut pair = Pair::open(from, to, patience)?;
    say(&format!(
        "From {from} ({}) to the group {}, whose primary is {to}.",
        release(pair.from.report()),
        folder.name()
    ));
    check_source(from)?;
    let marker = check_all(&mut pair, from, options)?;
    if options.check {
        return Ok(());
    }
    let events = Events::default();
    let stream = Stream::open(from, &events, patience).map_err(|failure| with_other_way(from.blame(&failure)))?;
    // The source may have got keys in another database since the check.
    let pair = Pair::open(from, to, patience)?;
    let mut work = Move { target_state: state_of(&pair.to), from, to, patience, pair, marker, events, stream };
    work.marker.place(&work.pair.from, &mut work.pair.to)?;
    work.pair.copy_functions()?;
    copy_all(&mut work.pair, &work.marker, &|pair| make_room(pair, &work.stream, &work.events))?;
    if options.no_switch {
        say(&format!("To do: Run the tool again with --yes to switch. Keep clients off {} until then.", folder.name()));
        return Ok(());
    }
    // The stream has not named the keys that have changed since an earlier run.
    if work.marker.is_resumed || !options.no_verify {
        work.compare_all()?;
    }
    if !options.yes {
        say(&format!(
            "After the switch {} refuses all writes, and clients must use the group. Type yes to switch.",
            work.from
        ));
        await_yes(&mut work.pair, &work.events)?;
    }
    work.switch()?;
    let from = work.from;
    match from.record() {
        Ok(None) => {}
        Ok(Some(why)) | Err(why) => {
            say(&format!("To do: Stop {from}, since it would accept writes again after a restart: {why}."))
        }
    }
    say(&format!(
        "To do: Point all clients at the URL in {}. Those that write to {from} get NOREPLICAS, and those that read there get old data.",
        folder.path().join("app.url").display()
    ));
    Ok(())
}

impl Move<'_> {
    /// Compares all keys, and copies those that differ.
    fn compare_all(&mut self) -> Result<(), Halt> {
        // The comparison finds all that has changed so far.
        self.events.take_unknown_change();
        self.pair = Pair::open(self.from, self.to, self.patience)?;
        self.marker.require_intact(&self.pair.from)?;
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
    fn approach(&mut self) -> Result<(), Halt> {
        for _ in 0..PASSES_MAX {
            let began = Instant::now();
            if self.catch_up()? && began.elapsed() < SHORT_ROUND {
                break;
            }
        }
        Ok(())
    }

    /// Fences the source and copies the rest. After a failure the source takes writes again, unless the move may be complete.
    fn switch(&mut self) -> Result<(), Halt> {
        self.approach()?;
        check_source(self.from)?;
        let before = [self.from.setting(FENCE[0].0)?, self.from.setting(FENCE[1].0)?];
        let set = |from: &mut Node, values: [&str; 2]| {
            from.ask("config|set", &[FENCE[0].0, values[0], FENCE[1].0, values[1]])
        };
        // An interrupted run may have left its fence.
        let unfenced = [if before[0] == FENCE[0].1 { "0" } else { &before[0] }, &before[1]];
        let undo = format!("CONFIG SET {} {}", FENCE[0].0, unfenced[0]);
        say(&format!("Switching: {} refuses writes from now on. To give the move up, send it {undo}", self.from));
        let began = Instant::now();
        let fenced = set(self.from, FENCE.map(|(_, value)| value)).map_err(Halt::from);
        if let Err(halt) = fenced.and_then(|_| self.copy_rest()) {
            match set(self.from, unfenced) {
                Ok(_) => say(&format!("Aborted: {} takes writes again.", self.from)),
                Err(why) => say(&format!("To do: Send {} {undo}, or run the tool again ({why}).", self.from)),
            }
            return Err(halt);
        }
        Marker::remove(&mut self.pair.to).inspect_err(|_| {
            say(&format!(
                "Note: The group has all data, and {} refuses writes. Run the tool again, unless the key {} is gone.",
                self.from,
                super::marker::KEY
            ));
        })?;
        say(&format!("Switched: the group has every write. That took {} ms.", began.elapsed().as_millis()));
        Ok(())
    }

    fn copy_rest(&mut self) -> Result<(), Halt> {
        // After a comparison, the second call copies the keys that have expired meanwhile.
        if !self.catch_up()? && !self.catch_up()? {
            return Err(Halt::Refused(format!("{} keeps changing keys that its stream does not name", self.from)));
        }
        // New sessions have the present counts of functions and evictions.
        let mut now = Pair::open(self.from, self.to, self.patience)?;
        now.copy_functions()?;
        match state_of(&now.to) {
            state if state == self.target_state => self.stream.offset().map(drop).map_err(Halt::from),
            (run_id, _) if run_id != self.target_state.0 => {
                Err(format!("{} has restarted. Run the tool again", self.to).into())
            }
            _ => {
                Err(Halt::Refused(format!("{} has evicted keys. Raise its maxmemory, and run the tool again", self.to)))
            }
        }
    }
}
