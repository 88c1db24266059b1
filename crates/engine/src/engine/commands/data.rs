//! Data commands that need something from the rest of the engine, before or after their handler runs.

use crate::commands::{Call, dump, keys, sort};
use crate::engine::handlers::Run;
use crate::engine::{Action, Engine};
use crate::error::{Error, Result};
use crate::table::request::Request;
use resp::Args;

/// The handlers of this family.
pub(super) const COMMANDS: super::Family = &[
    ("flushall", Run::Admin(flushall)),
    ("flushdb", Run::Admin(|e, a| flush(e, a, e.store.db..e.store.db + 1))),
    ("restore", Run::Admin(restore)),
    ("restore-asking", Run::Admin(restore_asking)),
    ("sort", Run::Admin(sort)),
    ("sort_ro", Run::Admin(sort_ro)),
];

fn flush(e: &mut Engine, a: &Args, databases: std::ops::Range<usize>) -> Result {
    keys::flush(&mut e.write_call(), a, databases)?;
    e.note_flush();
    Ok(())
}

fn flushall(e: &mut Engine, a: &Args) -> Result {
    flush(e, a, 0..e.store.keyspace.databases())?;
    e.defer(Action::Flushed);
    Ok(())
}

fn restore(e: &mut Engine, a: &Args) -> Result {
    let decoded = e.cluster.holds.decoded_for(e.clients.caller());
    let result =
        dump::restore(&mut Call::new(&mut e.store, &mut e.out, &e.config, &mut e.rng, &mut e.clients), a, decoded);
    e.end_decoding(e.clients.current);
    result
}

fn restore_asking(e: &mut Engine, a: &Args) -> Result {
    if e.has_missed_turn(&a[1]) {
        e.end_decoding(e.clients.current);
        return Err(Error::fixed(
            "TRYAGAIN The key comes too late: its move has gone on, or this node was elected since",
        ));
    }
    restore(e, a)
}

fn may_read_all_keys(e: &Engine, a: &Args) -> bool {
    e.clients.running.is_none_or(|command| e.may_read_all_keys(&Request::new(command, a)))
}

fn sort(e: &mut Engine, a: &Args) -> Result {
    let all_keys = may_read_all_keys(e, a);
    sort::sort(&mut e.write_call(), a, all_keys)
}

fn sort_ro(e: &mut Engine, a: &Args) -> Result {
    let all_keys = may_read_all_keys(e, a);
    sort::sort_ro(&mut e.read_call(), a, all_keys)
}
