//! `SHARED`: the users and options that a group shares.

use crate::engine::handlers::Run;
use crate::engine::sharing::{EntryState, FORGETS, Use};
use crate::engine::{Core, Engine, sharing};
use crate::error::Result;
use ::shared::{Kind, Record};
use resp::{Args, Out};
use std::collections::BTreeSet;

/// The handlers of this family.
pub(super) const COMMANDS: super::Family = &[
    ("shared|force", Run::Core(force)),
    ("shared|help", Run::Core(help)),
    ("shared|list", Run::Admin(list)),
    ("shared|merge", Run::Admin(merge)),
    ("shared|reset", Run::Sharing(reset)),
];

fn force(core: &mut Core, _: &Args) -> Result {
    core.client().forces_change = true;
    core.out.ok();
    Ok(())
}

/// The values are left out, since those of users hold hashes.
fn list(e: &mut Engine, _: &Args) -> Result {
    let listed = e.sharing.table().iter().filter(|entry| entry.value.is_some() && entry.key.kind != Kind::Sharing);
    for kind in listed.map(|entry| &entry.key.kind).collect::<BTreeSet<_>>() {
        sharing::check_use(&e.core, Use::List, kind, &Record::default())?;
    }
    let Engine { sharing, core: Core { out, .. }, .. } = e;
    out.counted(Out::array, |out| {
        let mut count = 0;
        for entry in sharing.table().iter().filter(|entry| entry.value.is_some() && entry.key.kind != Kind::Sharing) {
            out.array(3);
            out.bulk(entry.key.kind.word().as_bytes());
            out.bulk(&entry.key.name);
            match sharing.state_of(&entry.key) {
                EntryState::Applied => out.bulk(b"applied"),
                EntryState::Ignored => out.bulk(b"ignored"),
                EntryState::Failed(why) => out.bulk(format!("failed: {why}").as_bytes()),
            }
            count += 1;
        }
        count
    });
    Ok(())
}

fn merge(e: &mut Engine, a: &Args) -> Result {
    let digest = e.sharing.merge_entries(&mut e.core, &a[2], &a[3])?;
    e.core.out.bulk(format!("{digest:016x} {FORGETS}").as_bytes());
    Ok(())
}

fn reset(e: &mut Engine, a: &Args) -> Result {
    let count = e.sharing.reset_shared_options(&mut e.core, a.iter_from(2))?;
    e.core.out.int(count as i64);
    Ok(())
}

fn help(core: &mut Core, _: &Args) -> Result {
    crate::commands::help(
        &mut core.out,
        "SHARED",
        &[
            ("FORCE", "Let this connection's next change of users lock out replicas, sentinels and proxies."),
            ("LIST", "The kind and name of each shared entry, and whether this server has applied it."),
            (
                "MERGE <node-id> <record>",
                "Take the newer entries of another shard. The primaries of a cluster send this.",
            ),
            ("RESET <option> [<option> ...]", "Stop sharing options: each server uses its own value again."),
        ],
    )
}
