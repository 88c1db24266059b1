//! Data commands that need something from the rest of the engine, before or after their handler runs.

use crate::commands::{Call, dump, keys, sort};
use crate::engine::handlers::Run;
use crate::engine::{Action, Core, Engine};
use crate::error::{Error, Result};
use crate::table::request::Request;
use resp::Args;

/// The handlers of this family.
pub(super) const COMMANDS: super::Family = &[
    ("flushall", Run::Admin(flushall)),
    ("flushdb", Run::Admin(|e, a| flush(e, a, e.core.store.db..e.core.store.db + 1))),
    ("restore", Run::Admin(restore)),
    ("restore-asking", Run::Admin(restore_asking)),
    ("sort", Run::Core(sort)),
    ("sort_ro", Run::Core(sort_ro)),
];

fn flush(e: &mut Engine, a: &Args, databases: std::ops::Range<usize>) -> Result {
    keys::flush(&mut e.core.write_call(), a, databases)?;
    e.cluster.note_flush(&e.core);
    Ok(())
}

fn flushall(e: &mut Engine, a: &Args) -> Result {
    flush(e, a, 0..e.core.store.keyspace.databases())?;
    e.core.defer(Action::Flushed);
    Ok(())
}

fn restore(e: &mut Engine, a: &Args) -> Result {
    let decoded = e.cluster.decoded_for(e.core.clients.caller());
    let result = dump::restore(
        &mut Call::new(&mut e.core.store, &mut e.core.out, &e.core.config, &mut e.core.rng, &mut e.core.clients),
        a,
        decoded,
    );
    e.cluster.end_own_decoding(&mut e.core);
    result
}

fn restore_asking(e: &mut Engine, a: &Args) -> Result {
    if e.cluster.has_missed_turn(&e.core, &a[1]) {
        e.cluster.end_own_decoding(&mut e.core);
        return Err(Error::fixed(
            "TRYAGAIN The key comes too late: its move has gone on, or this node was elected since",
        ));
    }
    restore(e, a)
}

fn may_read_all_keys(core: &Core, a: &Args) -> bool {
    core.clients.running.is_none_or(|command| core.may_read_all_keys(&Request::new(command, a)))
}

fn sort(core: &mut Core, a: &Args) -> Result {
    let all_keys = may_read_all_keys(core, a);
    sort::sort(&mut core.write_call(), a, all_keys)
}

fn sort_ro(core: &mut Core, a: &Args) -> Result {
    let all_keys = may_read_all_keys(core, a);
    sort::sort_ro(&mut core.read_call(), a, all_keys)
}
