//! One node alone: whether it takes and stores writes, its archive, and its certificates.

use super::Severity::{Critical, Warning};
use super::{Cure, Findings, counted};
use crate::server::{Ailment, ArchiveLag, Eviction, Expiry, Memory, QuorumState, ReportedDoubt, Writes};
use crate::tool::size;
use crate::topology::{Role, Seen, Topology};

/// How long a new base may be overdue before that is reported. The alert `RekindleArchiveBaseOverdue` has the same limit.
const BASE_OVERDUE_MS_MAX: u64 = 7_200_000;

/// The share of `maxmemory` from which a server that cannot evict is about to refuse writes.
const FULL_PERCENT: u64 = 90;

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    // A primary's faults come first, because applications notice those.
    let mut servers: Vec<Seen> = topology.servers().collect();
    servers.sort_by_key(|seen| seen.node.role != Role::Primary);

    for seen in servers {
        persistence(seen, found);
        disk(seen, found);
        // A server that is loading has the role of a primary, whatever it is. It keeps clients waiting only if no other serves them.
        let is_served =
            || !topology.is_cluster() && topology.servers().any(|other| other.server.writes == Writes::Accepted);
        // The page of a group's member knows no other server until the files have loaded.
        let may_be_served = || seen.server.settings.is_some() && topology.nodes.len() == 1;
        if !(seen.server.is_starting() && (is_served() || may_be_served())) {
            writes(seen, found);
        }
        fitness(seen, found);
        disputed_clock(topology, seen, found);
        kept_copies(seen, found);
        super::capacity::examine(topology, seen, found);
        maxmemory(seen, found);
        maxclients(seen, found);
        archive(seen, found);
    }
    for at in 0..topology.nodes.len() {
        certificates(topology, at, found);
    }
}

/// The error code that a primary's writes get, or `PAUSED`.
fn obstacle(seen: Seen<'_>) -> Option<&str> {
    seen.server.writes.obstacle().filter(|_| seen.node.role == Role::Primary)
}

/// Whether a member's last save has failed, while its append-only file is sound and no write is refused for that.
fn lacks_only_snapshot(seen: Seen) -> bool {
    let disk = &seen.server.disk;
    let has_sound_file = disk.has_append_only_file && !disk.append_fails && !disk.rewrite_fails;

    disk.save_fails && has_sound_file && seen.server.quorum.is_some() && obstacle(seen) != Some("MISCONF")
}

fn persistence(seen: Seen, found: &mut Findings) {
    if lacks_only_snapshot(seen) {
        let mut reason =
            "The last save has failed, so the snapshot falls behind. The append-only file still has every write."
                .to_owned();
        if seen.server.quorum.as_ref().is_some_and(|quorum| quorum.ailment == Some(Ailment::DiskFails)) {
            reason.push_str(" Until a save succeeds, the server is unfit to be the primary.");
        }
        let cure = "Read the cause in the server's log. Free space on its disk or repair it, and run BGSAVE.";
        return found.add(Warning, "persistence-failing", &[seen.at], &reason, cure).summarize("A snapshot has failed");
    }

    let disk = &seen.server.disk;
    for (has_failed, what, error) in [
        (disk.save_fails, "save", &None),
        (disk.append_fails, "write to the append-only file", &disk.append_error),
        (disk.rewrite_fails, "rewrite of the append-only file", &None),
    ] {
        if has_failed {
            let why = error.as_ref().map_or(String::new(), |error| format!(" ({error:.300})"));
            let reason =
                format!("The last {what} has failed{why}, so the files fall behind, and the server may refuse writes.");
            let cure = if disk.is_full {
                "Free space on its disk."
            } else {
                "Read the cause in the server's log. Check the disk, its free space and the permissions of the directory."
            };
            let summary = if obstacle(seen) == Some("MISCONF") { "Writes fail: MISCONF" } else { "A disk fails" };
            found.add(Critical, "persistence-failing", &[seen.at], &reason, cure).summarize(summary);
        }
    }
}

fn disk(seen: Seen, found: &mut Findings) {
    let at = &[seen.at];
    if seen.server.disk.hangs {
        let reason = "The disk has not answered for ten seconds, so the server counts for no write.";
        let cure = "Repair the disk, or replace the machine. If the group has a spare, that takes over the vote.";
        found.add(Warning, "disk-hangs", at, reason, cure).summarize("A disk hangs");
    }
    let Some(quorum) = &seen.server.quorum else { return };
    if quorum.doubt == ReportedDoubt::Files {
        let reason = "The server has set its damaged files aside, and has not copied the data from its group yet.";
        let cure = "Its log names the files. It copies the data by itself from a member that has it.";
        found.add(Warning, "files-damaged", at, reason, cure).summarize("Files were damaged");
    } else if quorum.damages > 0 {
        let reason = "The server has found its files damaged, and has replaced them. Its disk may be failing.";
        let cure = "Check the disk, and delete the files that the log names as set aside, if any. \
            Then run CONFIG RESETSTAT on the server, which ends this warning.";
        found.add(Warning, "files-damaged", at, reason, cure).summarize("Files were damaged");
    }
}

const SET_CLOCKS: &str = "Synchronize the clocks of all machines, for example with timedatectl set-ntp true. \
    The server notices the repair by itself.";

/// Reports two clocks that differ, unless one is known to be the wrong one.
fn disputed_clock(topology: &Topology, seen: Seen, found: &mut Findings) {
    let Some(quorum) = seen.server.quorum.as_ref().filter(|quorum| quorum.clock_disputed_s > 0) else { return };
    let mut members = topology.servers().filter_map(|other| other.server.quorum.as_ref());
    if members.any(|member| member.ailment == Some(Ailment::ClockWrong)) {
        return;
    }

    let reason = format!(
        "The server's clock is {} s ahead of another voter's. Too few voters answer to tell which is right.",
        quorum.clock_disputed_s
    );
    found.add(Warning, "clock-wrong", &[seen.at], &reason, SET_CLOCKS).summarize("A clock is wrong");
}

/// Reports a member that takes itself for unfit to be the primary.
fn fitness(seen: Seen, found: &mut Findings) {
    let Some(quorum) = &seen.server.quorum else { return };
    let Some(ailment) = quorum.ailment else { return };
    let test_link = "Check the MTU of its network, for example with ping -M do -s 1472 to and from another machine. \
        The server notices the repair by itself.";
    let because =
        |cause| format!("{cause}. It should not be the primary, and the next failure may stop or slow all writes.");
    let at = &[seen.at];

    match ailment {
        // The findings `persistence-failing` and `disk-hangs` say more.
        Ailment::DiskFails => {}
        Ailment::DiskSlow => {
            let reason = because("The server's disk is far slower than those of the other voters");
            let cure = "Check the disk, its limits and what else uses it, or replace the machine.";
            found.add(Warning, "disk-slow", at, &reason, cure).summarize("A disk is slow");
        }
        Ailment::LinkDrops => {
            let reason = because("The server exchanges small messages with the other voters, and large ones vanish");
            found.add(Warning, "link-drops", at, &reason, test_link).summarize("A link drops large packets");
        }
        Ailment::StreamStalls => {
            let reason = because("The server hears the other voters, but their data does not arrive");
            found.add(Warning, "stream-stalled", at, &reason, test_link).summarize("A voter gets no data");
        }
        Ailment::ClockWrong => {
            let reason = format!(
                "The server's clock is {} s {} those of most voters. As the primary it would expire keys and locks at \
                 the wrong time, so it is the last choice for that role.",
                quorum.clock_offset_s.unsigned_abs(),
                if quorum.clock_offset_s > 0 { "ahead of" } else { "behind" }
            );
            found.add(Warning, "clock-wrong", at, &reason, SET_CLOCKS).summarize("A clock is wrong");
        }
        Ailment::Unknown => {
            let reason = because("The server reports a fault of its machine");
            found.add(Warning, "unfit", at, &reason, "Its log says more.").summarize("A server is unfit");
        }
    }
}

/// After a recovery, a kept copy may be the only place that has some acknowledged writes. `doctor` reports the copies of other groups.
fn kept_copies(seen: Seen, found: &mut Findings) {
    let was_forced = seen.server.quorum.as_ref().is_some_and(|quorum| quorum.was_forced());
    let Some(copies) = seen.server.disk.kept_copies.as_ref().filter(|_| was_forced) else { return };
    let reason = format!(
        "A full sync has replaced this server's data. If a recovery was the cause, the group may lack writes that were acknowledged. \
         Its data directory has {} of that data, {} in all, and the newest is {:.200}.",
        counted(copies.count, "copy", "copies"),
        size(copies.bytes),
        copies.newest
    );
    let cure = "rekindle restore FILE --keys PATTERN --into-group brings keys back, and rekindle restore FILE --into DIR --without-shared \
        opens a copy for a separate server. Fetch what you need, and delete the copy: docs/replication.md has the steps under \
        Get the data back.";
    found
        .add(Warning, "replaced-data-kept", &[seen.at], &reason, cure)
        .summarize("Replaced writes may be only in a kept copy");
}

fn maxmemory(seen: Seen, found: &mut Findings) {
    let Memory { counted_bytes, limit, eviction, .. } = seen.server.memory;
    let at = &[seen.at];
    let Some(limit @ 1..) = limit.filter(|_| eviction == Eviction::Nothing) else { return };
    if counted_bytes >= limit / 100 * FULL_PERCENT && !found.has(&["memory-full"], seen.at) {
        let (used, limit) = (size(counted_bytes), size(limit));
        let reason = format!(
            "The server uses {used} of its maxmemory of {limit} and can evict nothing. At the limit a primary refuses writes."
        );
        let cure = "Raise the limit with CONFIG SET maxmemory, delete data, or choose a maxmemory-policy that evicts.";
        found.add(Warning, "memory-full", at, &reason, cure).summarize("Memory is nearly used up");
    }
}

fn maxclients(seen: Seen, found: &mut Findings) {
    if !seen.server.refuses_clients {
        return;
    }

    let severity = if seen.node.role == Role::Primary { Critical } else { Warning };
    let reason = "The server has reached maxclients, so it refuses new clients.";
    let cure = "Look for an application that leaks connections with CLIENT LIST, or raise maxclients and ulimit -n.";
    found.add(severity, "clients-refused", &[seen.at], reason, cure).summarize("New clients are refused");
}

fn writes(seen: Seen, found: &mut Findings) {
    let Some(code) = obstacle(seen) else { return };
    let (at, summary) = (&[seen.at], format!("Writes fail: {code:.30}"));
    let explanations = [
        "quorum-lost",
        "quorum-not-founded",
        "quorum-not-joined",
        "quorum-cannot-store",
        "cluster-down",
        "cluster-not-joined",
        "script-running",
    ];
    let cure = match code {
        "PAUSED" => {
            let reason = "Writes wait, because of CLIENT PAUSE or a handover.";
            let cure = "Unless a handover is running, run CLIENT UNPAUSE.";
            return found.add(Warning, "writes-paused", at, reason, cure).summarize("Writes wait");
        }
        "OOM" => {
            let limit = size(seen.server.memory.limit.unwrap_or(0));
            let reason = format!(
                "The primary has reached its maxmemory of {limit} and can evict nothing, so it refuses writes."
            );
            let cure =
                "Raise the limit with CONFIG SET maxmemory, delete data, or choose a maxmemory-policy that evicts.";
            return found.add(Critical, "memory-full", at, &reason, cure).summarize(summary);
        }
        _ if found.has(&explanations, seen.at) => return,
        _ if found.has(&["persistence-failing"], seen.at) && !lacks_only_snapshot(seen) => return,
        // A deposed primary follows its successor in a moment. A group without a successor has the finding `quorum-lost`.
        _ if seen.server.quorum_state() == Some(QuorumState::NoQuorum) => {
            let reason = "The server is a former primary of the commit quorum, and does not follow its successor yet.";
            let cure = "If that lasts, let it connect to the other voters: its log names those that it cannot reach.";
            return found.add(Warning, "quorum-not-joined", at, reason, cure).summarize("A former primary is cut off");
        }
        "NOREPLICAS" => {
            "Start the replicas that min-replicas-to-write demands. After a restart or a stall, wait for a moment."
        }
        "LOADING" if seen.server.intake.files.is_some() => {
            let reason = "The server is loading its data, and refuses writes with LOADING.";
            return found.add(Critical, "writes-refused", at, reason, "Wait until it has loaded.").summarize(summary);
        }
        "LOADING" => "Wait: the server is loading its data, or asking its sentinels.",
        _ => "Send the server a write, and read the cause in the error.",
    };
    let reason = format!("The primary refuses writes with {code:.30}.");
    found.add(Critical, "writes-refused", at, &reason, cure).summarize(summary);
}

/// How far an archive is behind, such as `0.6 s and 1.2 kB behind`.
pub fn archive_lag_in_words(lag: ArchiveLag) -> String {
    let rest = match lag.bytes {
        Some(bytes) => format!("and {} behind", size(bytes)),
        None if lag.has_archiver => "behind, without a snapshot".into(),
        None => "behind".into(),
    };
    format!("{:.1} s {rest}", lag.ms as f64 / 1000.0)
}

/// The lag up to which a new primary's archiver may still be on its way. The lag begins at up to five seconds.
pub(super) const ARCHIVER_RETURNS_MS: u64 = 12_000;

fn archive(seen: Seen, found: &mut Findings) {
    // The archiver follows the primary that has replaced an abandoned one.
    let Some(lag) = seen.server.archive.filter(|_| !found.has(&["abandoned-primary"], seen.at)) else { return };
    let at = &[seen.at];
    let reason = format!("The archive is {}, and later writes cannot be restored.", archive_lag_in_words(lag));
    if !lag.has_archiver {
        // A new primary knows no stored offset until the archiver has followed the failover.
        if lag.bytes.is_none() && lag.ms < ARCHIVER_RETURNS_MS {
            return;
        }
        let reason = format!("No archiver is connected. {reason}");
        let cure = if seen.server.machine.is_some() {
            "Start rekindle archive run from the archiver's directory, or read its log."
        } else {
            "Start rekindle archive run, or read its log. If it is gone for good, CONFIG RESETSTAT makes the server forget it."
        };
        found.add(Warning, "archiver-gone", at, &reason, cure).summarize("The archiver is gone");
    } else if lag.is_stalled() {
        let cure = "Read the archiver's log: its store may be slow, full or away, or refuse the login.";
        found.add(Warning, "archive-stalled", at, &reason, cure).summarize("The archive stalls");
    } else if lag.base_overdue_ms > BASE_OVERDUE_MS_MAX {
        let hours = lag.base_age_ms / 3_600_000;
        let reason = format!("The archive's newest base is {hours} hours old, and the archiver fails to renew it.");
        let cure =
            "Read the archiver's log. A busy server with a slow store needs a --spool-size of three times the base.";
        found.add(Warning, "archive-base-overdue", at, &reason, cure).summarize("The archive's base is overdue");
    }
}

fn certificates(topology: &Topology, at: usize, found: &mut Findings) {
    let Some(all) = topology.nodes[at].server().map(|server| &server.certificates) else { return };
    if let Some(error) = &all.files_error {
        let reason = format!(
            "The server still uses the certificates that it has read, but after a restart it would fail or be refused: {error:.600}."
        );
        let cure = "Copy the right files there, and let the server's user read them. Do not restart it before.";
        found.add(Warning, "certificate-unusable", &[at], &reason, cure).summarize("A certificate file is unusable");
    }
    for (what, expiry) in [("server", all.server), ("client", all.client), ("ca", all.ca)] {
        let Some(Expiry { left_s, lifetime_s }) = expiry else { continue };
        let (severity, state) = match left_s {
            0 => (Critical, "has expired"),
            _ if left_s < tls::expiry::warning_s(lifetime_s) => (Warning, "expires soon"),
            _ => continue,
        };
        let reason = format!(
            "The {what} certificate {state}. Open links outlast it, but a failover or a restart needs new ones."
        );
        let mut cure = Cure::from("Renew the certificate, and have the node read it again.");
        if what != "ca" {
            cure = cure.then(" ").then(Cure::Renewal);
        }
        let summary = format!("A certificate {state}");
        found.add(severity, "certificate-expiring", &[at], &reason, cure).summarize(summary);
    }
}
