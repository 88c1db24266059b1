//! How the source and the target stand to each other, read from their `INFO`. Nothing here has I/O.

use client::Info;
use client::listing::Address;
use client::topology::Report;

/// A server that has answered, and the address at which it was asked.
#[derive(Clone, Copy)]
pub struct Seen<'a> {
    pub address: &'a Address,
    pub report: &'a Report,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Roles {
    /// The source is a primary, and the target an empty one.
    Apart,
    /// The target follows the source, but no writes flow yet.
    Syncing,
    /// Writes flow to the target.
    Following,
    /// The source holds its writes for a `FAILOVER`.
    Switching { has_target_written: bool },
    /// Both are primaries: the source has given up a `FAILOVER` that the target has carried out.
    Split { has_target_written: bool },
    /// The source follows the target.
    Switched { is_link_up: bool },
    /// The source is a primary, and the target does not answer.
    TargetSilent,
    /// A server that decides it does not answer, or has changed its role during the look.
    Unknown,
    /// No move leads from here.
    Unfit(&'static str),
}

/// Servers may know each other by other addresses than the tool does, so a common history counts too.
fn follows(replica: Seen, primary: Seen) -> bool {
    let (own, Address { host, port }) = (&replica.report.info, primary.address);
    let names_it = own.get("master_host") == host && own.number("master_port") == i64::from(*port);
    !own.is_primary() && (names_it || own.history().id == primary.report.info.history().id)
}

/// Whether a server is carrying out a `FAILOVER`.
pub fn is_switching(info: &Info) -> bool {
    !["", "no-failover"].contains(&info.get("master_failover_state"))
}

/// Whether two looks at a server show the same role.
pub fn is_unchanged(before: &Info, after: &Info) -> bool {
    let role =
        |info: &Info| (info.is_primary(), info.history().id.to_owned(), info.get("master_failover_state").to_owned());
    role(before) == role(after)
}

fn unfit(from: &Report, to: &Report) -> Option<&'static str> {
    let is_in_quorum = |report: &Report| !["", "off"].contains(&report.info.get("quorum_state"));
    let is_starting = |report: &Report| report.info.is_primary() && report.info.get("loading") == "1";
    let obstacles = [
        (from.info.get("run_id") == to.info.get("run_id"), "FROM and TO are the same server"),
        (
            from.is_sentinel(),
            "FROM is a sentinel: give the address of its primary, and the sentinels are found from there",
        ),
        (to.is_sentinel(), "TO is a sentinel: give the address of a server"),
        (
            from.info.is_clustered(),
            "FROM runs in cluster mode: a cluster moves node by node, with CLUSTER REPLICATE and CLUSTER FAILOVER, \
             or key by key, with --by-copy",
        ),
        (
            to.info.is_clustered(),
            "TO runs in cluster mode: add --by-copy, which copies the keys into an empty cluster. \
             For one with data, run rekindle cli --cluster import",
        ),
        (is_in_quorum(from), "FROM is in a commit quorum: switch that off first, with CONFIG SET quorum-voters 0"),
        (is_in_quorum(to), QUORUM_ADVICE),
        (is_starting(from), "FROM is loading its data: try again later"),
        (is_starting(to), "TO is loading data"),
    ];
    obstacles.into_iter().find_map(|(holds, words)| holds.then_some(words))
}

pub const QUORUM_ADVICE: &str = "TO is set up for a commit quorum, whose primary follows no other server. For a group of rekindle \
                                 init, set REKINDLE_GROUP and leave TO out. For any other, add --by-copy. Or have it founded after the move: \
                                 start TO empty and without quorum-voters, move, add two replicas, and then run CONFIG SET \
                                 quorum-voters 3";

impl Roles {
    /// `to` is `None` if the target at `to_address` does not answer. `is_own` says that a `FAILOVER` of the source is this run's.
    pub fn of(from: Seen, to: Option<&Report>, to_address: &Address, is_own: bool) -> Self {
        let (source, to) = (&from.report.info, to.map(|report| Seen { address: to_address, report }));
        if let Some(words) = to.and_then(|to| unfit(from.report, to.report)) {
            return Self::Unfit(words);
        }
        if is_switching(source) {
            let target = to.map(|to| &to.report.info);
            let promoted = target.filter(|to| to.is_primary() && to.history().previous_id == source.history().id);
            let is_named = source.number("master_port") == i64::from(to_address.port);
            return if is_own || promoted.is_some() || to.map_or(is_named, |to| follows(to, from)) {
                Self::Switching { has_target_written: promoted.is_some_and(|to| to.history().has_grown()) }
            } else {
                Self::Unfit("FROM is failing over to another server")
            };
        }
        let Some(to) = to else { return if source.is_primary() { Self::TargetSilent } else { Self::Unknown } };
        let target = &to.report.info;
        let (old, new) = (source.history(), target.history());
        let have_parted = old.fork > 0 && (old.previous_id, old.fork) == (new.previous_id, new.fork);
        // A source that has given up a `FAILOVER` has a new history, which the target learns only when it connects again.
        let is_follower = follows(to, from) || new.id == old.previous_id;
        match (source.is_primary(), target.is_primary()) {
            (false, true) if follows(from, to) => Self::Switched { is_link_up: old.is_fed_by(new) },
            (false, _) => Self::Unfit("FROM is a replica: give the address of its primary"),
            (true, false) if !is_follower => Self::Unfit("TO is a replica of another server"),
            (true, false) if new.is_fed_by(old) => Self::Following,
            (true, false) => Self::Syncing,
            (true, true) if have_parted => Self::Split { has_target_written: new.has_grown() },
            (true, true) if to.report.keys() == 0 && to.report.count("number_of_libraries") == 0 => Self::Apart,
            (true, true) if new.previous_id == old.id => Self::Unfit(
                "TO holds data: it was a replica of FROM, and now both are primaries. Find out which one the clients write to, \
                 and make the other its replica with REPLICAOF",
            ),
            (true, true) if from.report.keys() == 0 => Self::Unfit(
                "TO holds data, and FROM has no keys. Are the two swapped? The first argument is the server that has the data",
            ),
            (true, true) => Self::Unfit(
                "TO holds data, which the move would delete. If nobody needs it, run FLUSHALL and FUNCTION FLUSH there",
            ),
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use client::Admission;
    use client::topology::Answer;

    /// The report of a server with these fields, which spaces separate. A later field replaces an earlier one.
    pub fn report(fields: &str) -> Report {
        Answer::new(&resp::Value::Bulk(fields.replace(' ', "\n").into()), Admission::Open).report
    }

    fn roles(from: &str, to: Option<&str>) -> Roles {
        let [a, b] = ["a:1", "b:2"].map(|address| Address::parse(address).unwrap());
        let from = report(&format!("run_id:a role:master master_replid:A {from}"));
        let to = to.map(|to| report(&format!("run_id:b role:master master_replid:B {to}")));
        Roles::of(Seen { address: &a, report: &from }, to.as_ref(), &b, false)
    }

    const ASKING: &str = "role:slave master_port:2 master_failover_state:failover-in-progress";

    #[test]
    fn each_stage_of_a_move_is_recognized() {
        let (unwritten, written) = (
            "master_replid2:A second_repl_offset:8 master_repl_offset:7 db0:keys=1",
            "master_replid2:A second_repl_offset:8 master_repl_offset:8 db0:keys=1",
        );
        let aborted = "master_replid:C master_replid2:A second_repl_offset:8";
        for (from, to, want) in [
            ("db0:keys=1", Some(""), Roles::Apart),
            ("", Some("role:slave master_host:a master_port:1 loading:1"), Roles::Syncing),
            ("", Some("role:slave master_host:a master_port:1 master_link_status:up"), Roles::Syncing),
            ("", Some("role:slave master_host:alias master_replid:A master_link_status:up"), Roles::Following),
            (ASKING, Some("role:slave master_replid:A"), Roles::Switching { has_target_written: false }),
            (ASKING, None, Roles::Switching { has_target_written: false }),
            (ASKING, Some(unwritten), Roles::Switching { has_target_written: false }),
            (ASKING, Some(written), Roles::Switching { has_target_written: true }),
            (aborted, Some("role:slave master_host:alias master_replid:A"), Roles::Syncing),
            (aborted, Some(unwritten), Roles::Split { has_target_written: false }),
            (aborted, Some(written), Roles::Split { has_target_written: true }),
            ("role:slave master_host:b master_port:2", Some(""), Roles::Switched { is_link_up: false }),
            ("role:slave master_replid:B master_link_status:up", Some(""), Roles::Switched { is_link_up: true }),
            ("", None, Roles::TargetSilent),
            ("role:slave", None, Roles::Unknown),
        ] {
            assert_eq!(roles(from, to), want, "{from} / {to:?}");
        }
    }

    #[test]
    fn servers_that_no_move_leads_from_are_unfit() {
        for (from, to, words) in [
            ("db0:keys=1", "db9:keys=1", "FLUSHALL"),
            ("", "db9:keys=1", "swapped"),
            ("", "number_of_libraries:1", "holds data"),
            ("", "loading:1", "loading"),
            ("", "master_replid2:A second_repl_offset:8 master_repl_offset:7 db0:keys=1", "both are primaries"),
            ("", "role:slave master_host:a master_port:3", "another server"),
            ("role:slave", "role:slave master_replid:A", "FROM is a replica"),
            (ASKING, "", "failing over to another"),
            ("", "run_id:a", "same server"),
            ("", "quorum_state:leading", "after the move"),
            ("quorum_state:leading", "", "quorum-voters 0"),
            ("cluster_enabled:1", "", "node by node"),
        ] {
            assert!(matches!(roles(from, Some(to)), Roles::Unfit(why) if why.contains(words)), "{from} / {to}");
        }
    }
}
