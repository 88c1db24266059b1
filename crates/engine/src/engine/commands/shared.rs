//! `SHARED`: the users and options that a group shares.

use crate::engine::Engine;
use crate::engine::handlers::Run;
use crate::engine::sharing::{EntryState, FORGETS, Use};
use crate::error::Result;
use ::shared::spread::Answer;
use ::shared::{Kind, Record};
use resp::{Args, Out};
use std::collections::BTreeSet;

/// The handlers of this family.
pub(super) const COMMANDS: super::Family = &[
    ("shared|force", Run::Admin(force)),
    ("shared|help", Run::Admin(help)),
    ("shared|list", Run::Admin(list)),
    ("shared|merge", Run::Admin(merge)),
    ("shared|reset", Run::Sharing(reset)),
];

fn force(e: &mut Engine, _: &Args) -> Result {
    e.client().forces_change = true;
    e.out.ok();
    Ok(())
}

/// The values are left out, since those of users hold hashes.
fn list(e: &mut Engine, _: &Args) -> Result {
    let listed = e.sharing.table().iter().filter(|entry| entry.value.is_some() && entry.key.kind != Kind::Sharing);
    for kind in listed.map(|entry| &entry.key.kind).collect::<BTreeSet<_>>() {
        e.check_use(Use::List, kind, &Record::default())?;
    }
    let Engine { sharing, out, .. } = e;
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
    let Answer { digest, forgets } = e.merge_entries(&a[2], &a[3])?;
    e.out.bulk(if forgets { format!("{digest:016x} {FORGETS}") } else { format!("{digest:016x}") }.as_bytes());
    Ok(())
}

fn reset(e: &mut Engine, a: &Args) -> Result {
    let count = e.reset_shared_options(a.iter_from(2))?;
    e.out.int(count as i64);
    Ok(())
}

fn help(e: &mut Engine, _: &Args) -> Result {
    crate::commands::help(
        &mut e.out,
        "SHARED",
        &[
            ("FORCE", "Let this connection's next change of users lock out replicas and sentinels."),
            ("LIST", "The kind and name of each shared entry, and whether this server has applied it."),
            (
                "MERGE <node-id> <record>",
                "Take the newer entries of another shard. The primaries of a cluster send this.",
            ),
            ("RESET <option> [<option> ...]", "Stop sharing options: each server uses its own value again."),
        ],
    )
}
