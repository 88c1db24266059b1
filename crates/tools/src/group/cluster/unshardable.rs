//! The sentences about the servers' counts of requests that shards would break. No I/O.

use client::health::counted;
use client::server::Unshardable;
use client::topology::Topology;

/// The sum over all running servers, since any may have been a primary.
fn sum(topology: &Topology) -> Unshardable {
    topology.servers().filter_map(|seen| seen.server.unshardable).fold(Unshardable::default(), Unshardable::plus)
}

/// The counts as a sentence, also if they are zero.
pub fn report(topology: &Topology) -> String {
    let counts = sum(topology);
    format!(
        "Since they started, the servers have counted {} with keys of several slots, {} with such a pattern, and {} with a key \
         outside the slot of the first declared one.",
        counted(counts.commands, "command or transaction", "commands or transactions"),
        counted(counts.sorts, "SORT", "SORTs"),
        counted(counts.scripts, "script", "scripts")
    )
}

/// What a further shard would break, if the servers have counted anything.
pub fn warning(topology: &Topology) -> Option<String> {
    if sum(topology) == Unshardable::default() {
        return None;
    }

    Some(format!(
        "a script fails once it uses a key that has moved to another shard, and its earlier writes stay.\n{}\n\
         Once the applications are fixed, CONFIG RESETSTAT on each server clears the counts",
        report(topology)
    ))
}

/// What the operator is told before the second shard, if the servers have counted nothing.
pub const FIRST_SPLIT: &str = "a script that uses undeclared keys of other slots breaks with the second shard. The \
                               servers have counted none, but each restart resets the count, also those of convert";
