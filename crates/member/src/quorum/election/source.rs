//! Whom a server follows (rule 54). Its *source* is the server from which it replicates.
//!
//! ```text
//!   Situation (the server and its link) ─┐
//!                                        ├─► whom_to_follow ─► Choice
//!   News (probe, poll, advice, promise) ─┘
//! ```
//! [`whom_to_follow`] changes nothing. Its callers have checked the group and the epoch of the news, and carry the choice out. Whether the
//! server may then take the source's data is a separate question (rule 2), so a wrong choice costs time and never data.

use crate::api::HostPort;
use crate::quorum::formats::record::{Id, Voter, is_address};
use crate::quorum::formats::wire::Source;
use std::fmt;

/// After this many consecutive polls that show a later epoch but not its primary, a server takes its data from another member.
const SEARCHES_MAX: usize = 4;

/// Where the replication link leads.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Link {
    /// Nowhere so far, or to a server that says nothing of the group.
    Unknown,
    /// The handshake has just begun. It may be with the primary, under another host name.
    Young,
    /// A full sync has dropped the old data. Building the new data does not need the source to stay reachable.
    Building,
    /// To the primary of this epoch.
    ToPrimary(u64),
    /// To a member that is not the primary, whose stream is arriving.
    ToReplica,
}

/// Whether a server stays behind a replica, where an operator may have put it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chain {
    Leaves,
    /// The server offers to vote, and leaves when the group lacks a voter.
    StaysUntilNeeded,
    Stays,
}

/// All that the choice needs to know about the server.
#[derive(Clone, Debug)]
pub struct Situation {
    /// The node is a replica. A primary that steps down becomes one only when its script has ended.
    pub is_replica: bool,
    /// The server is a voter by its own record.
    pub is_listed: bool,
    pub is_standby: bool,
    /// The server has left its source to campaign.
    pub is_candidate: bool,
    /// If the server has an order to campaign, the latest epoch that had a primary when the order came.
    pub ordered_in: Option<u64>,
    /// The latest epoch whose primary the server has followed, or has been told to leave.
    pub last_followed: Option<u64>,
    /// The address of the present source.
    pub source: Option<HostPort>,
    /// The ID of the member that the link has reached.
    pub source_id: Option<Id>,
    /// The server follows this address because a primary had it, and not because an operator has named it.
    pub has_found_source: bool,
    pub link: Link,
    /// The stream or a full sync is arriving.
    pub gets_data: bool,
    pub chain: Chain,
    /// The server is a voter, and probes have found it behind a replica for `Timer::Chained`.
    pub is_chained_too_long: bool,
}

/// What a poll has shown.
#[derive(Clone, Debug, Default)]
pub struct Findings {
    /// The latest epoch that the server has seen.
    pub epoch: u64,
    /// The primary of that epoch, if it has answered.
    pub primary: Option<HostPort>,
    /// A member that hears that primary, if the server's list may be too old to have the primary itself.
    pub witness: Option<HostPort>,
    /// How many polls in a row have ended in [`Choice::KeepLooking`].
    pub searches: usize,
    /// The member with the most data, if a majority has ended the group.
    pub ended_at: Option<HostPort>,
    /// A voter has been missing for so long that the primary would replace it.
    pub has_vacancy: bool,
}

/// What may give a server another source.
#[derive(Clone, Debug)]
pub enum News {
    /// The primary of the latest epoch has sent a probe.
    Probe { primary: HostPort, epoch: u64 },
    /// A poll has ended.
    Poll(Findings),
    /// The primary of the latest epoch has answered a standby's report.
    Advice { primary: Voter, source: Source },
    /// The server is about to lead, and `furthest` has more data. The server may be `fetching` from some member already.
    Ahead { furthest: HostPort, fetching: Option<HostPort> },
}

/// Why a server takes a new source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reason {
    /// The source leads this epoch.
    Leads(u64),
    /// The source hears a primary that this server's polls do not reach.
    HearsPrimary,
    /// The source has the record that ends the group.
    GroupHasEnded,
    /// The source leads, and says that this server is no standby.
    NoStandby,
    /// The source leads, and lets this server hold its site's link.
    ServerHoldsLink,
    /// The source holds the link of this server's site.
    SourceHoldsLink,
}

/// The words after "since" in the log.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leads(epoch) => write!(f, "it leads epoch {epoch}"),
            Self::HearsPrimary => f.write_str("it has a primary that is not in this server's list"),
            Self::GroupHasEnded => f.write_str("a majority has ended the group"),
            Self::NoStandby => f.write_str("it leads, and this server is no standby"),
            Self::ServerHoldsLink => f.write_str("it leads, and this server holds the link of its site"),
            Self::SourceHoldsLink => f.write_str("it holds the link of this site"),
        }
    }
}

/// Whom the server follows from now on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Choice {
    /// Nothing changes.
    Stay,
    /// Nothing changes, and the link is known to lead to the probe's sender.
    AlreadyFollows,
    /// Nothing changes until the primary has named this standby's source.
    AskPrimary,
    /// Nothing changes yet, but the poll counts as a failed search for the primary.
    KeepLooking,
    /// This server becomes the source.
    Follow(HostPort, Reason),
    /// This server is the source only until the candidate has its data.
    Fetch(HostPort),
}

/// Rule 54: decides whom a server follows.
pub fn whom_to_follow(server: &Situation, news: News) -> Choice {
    match news {
        News::Probe { primary, epoch } => after_probe(server, primary, epoch),
        News::Poll(findings) => after_poll(server, findings),
        News::Advice { primary, source } => after_advice(server, primary, source),
        News::Ahead { furthest, fetching } if fetching.as_ref() == Some(&furthest) => Choice::Stay,
        News::Ahead { furthest, .. } => Choice::Fetch(furthest),
    }
}

fn after_probe(server: &Situation, primary: HostPort, epoch: u64) -> Choice {
    if server.is_standby && !server.is_candidate {
        // Only the primary knows who holds the link of this server's site (rule 43).
        return Choice::AskPrimary;
    }

    // Probes go to the addresses of voters, so this server is a voter or is about to replace one.
    let is_needed = true;
    // Rule 25: the primary has a new address, or a host name or an operator has pointed this voter at a replica.
    let has_moved = server.has_found_source && server.source.as_ref() != Some(&primary) && !server.gets_data;
    let is_misled = has_moved || server.is_chained_too_long;
    let may_move = server.is_replica && server.ordered_in.is_none() && is_address(&primary);

    if may_move && (leaves_link_for(server, epoch, is_needed) || server.is_candidate || is_misled) {
        Choice::Follow(primary, Reason::Leads(epoch))
    } else if server.link == Link::ToPrimary(epoch) {
        Choice::AlreadyFollows
    } else {
        Choice::Stay
    }
}

fn after_poll(server: &Situation, findings: Findings) -> Choice {
    let Findings { epoch, primary, witness, searches, ended_at, has_vacancy } = findings;
    let is_later = match server.ordered_in {
        Some(ordered_in) => epoch > ordered_in,
        None if server.is_standby => return Choice::Stay,
        None if server.source.is_some() => leaves_link_for(server, epoch, has_vacancy),
        None => epoch > 0,
    };

    if let Some(primary) = primary
        && is_later
    {
        return Choice::Follow(primary, Reason::Leads(epoch));
    }

    // A listed voter that has a source waits for the primary's probe instead.
    let is_lost =
        is_later && server.ordered_in.is_none() && !server.gets_data && (server.source.is_none() || !server.is_listed);
    let witness = if is_lost { witness } else { None };
    let ended_at = if server.source.is_none() { ended_at } else { None };
    match (witness, ended_at) {
        (Some(witness), _) if searches + 1 >= SEARCHES_MAX => Choice::Follow(witness, Reason::HearsPrimary),
        (_, Some(furthest)) => Choice::Follow(furthest, Reason::GroupHasEnded),
        (Some(_), None) => Choice::KeepLooking,
        (None, None) => Choice::Stay,
    }
}

fn after_advice(server: &Situation, primary: Voter, source: Source) -> Choice {
    let (named, reason) = match source {
        Source::Active => (primary, Reason::NoStandby),
        Source::Holder => (primary, Reason::ServerHoldsLink),
        Source::Via(holder) => (holder, Reason::SourceHoldsLink),
        Source::Wait => return Choice::Stay,
    };

    let is_followed = server.source.as_ref() == Some(&named.address) || server.source_id == Some(named.id);
    let is_campaigning = server.is_candidate || server.ordered_in.is_some();
    if is_followed || is_campaigning || server.link == Link::Building {
        Choice::Stay
    } else {
        Choice::Follow(named.address, reason)
    }
}

/// Whether the primary of `epoch` is a reason to give up the present link. `is_needed` says that the group lacks this server as a voter.
fn leaves_link_for(server: &Situation, epoch: u64, is_needed: bool) -> bool {
    let keeps_link = match server.link {
        Link::Unknown => false,
        // A server that has followed a primary before is probably reconnecting to that one.
        Link::Young => server.last_followed.is_none(),
        Link::Building => true,
        Link::ToPrimary(linked) => linked >= epoch,
        Link::ToReplica => match server.chain {
            Chain::Leaves => false,
            Chain::StaysUntilNeeded => !is_needed,
            Chain::Stays => true,
        },
    };

    !keeps_link && epoch > server.last_followed.unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::Choice::{AlreadyFollows, AskPrimary, Fetch, Follow, KeepLooking, Stay};
    use super::*;

    fn at(host: &str) -> HostPort {
        (host.into(), 6379)
    }

    /// A voter that gets the stream of `old`, the primary of epoch 1.
    fn voter() -> Situation {
        Situation {
            is_replica: true,
            is_listed: true,
            is_standby: false,
            is_candidate: false,
            ordered_in: None,
            last_followed: Some(1),
            source: Some(at("old")),
            source_id: Some(Id(1)),
            has_found_source: true,
            link: Link::ToPrimary(1),
            gets_data: true,
            chain: Chain::Leaves,
            is_chained_too_long: false,
        }
    }

    fn unlinked() -> Situation {
        Situation { source_id: None, link: Link::Unknown, gets_data: false, ..voter() }
    }

    fn deposed() -> Situation {
        Situation { source: None, has_found_source: false, last_followed: None, ..unlinked() }
    }

    fn standby() -> Situation {
        Situation { is_standby: true, is_listed: false, ..voter() }
    }

    fn chained(chain: Chain) -> Situation {
        Situation { link: Link::ToReplica, is_listed: false, has_found_source: false, chain, ..voter() }
    }

    fn building(server: Situation) -> Situation {
        Situation { link: Link::Building, ..server }
    }

    fn candidate(server: Situation) -> Situation {
        Situation { is_candidate: true, ..server }
    }

    fn ordered(server: Situation) -> Situation {
        Situation { ordered_in: Some(1), ..server }
    }

    fn leads(epoch: u64) -> Choice {
        Follow(at("new"), Reason::Leads(epoch))
    }

    fn check<const ROWS: usize>(rows: [(&str, Situation, News, Choice); ROWS]) {
        for (case, server, news, expected) in rows {
            assert_eq!(whom_to_follow(&server, news), expected, "{case}");
        }
    }

    #[test]
    fn a_probe_moves_a_server_to_a_later_primary() {
        let probe = |host, epoch| News::Probe { primary: at(host), epoch };
        let young =
            |last_followed| Situation { link: Link::Young, last_followed, has_found_source: false, ..unlinked() };
        let stuck = Situation { is_chained_too_long: true, ..chained(Chain::Leaves) };
        check([
            ("a later epoch", voter(), probe("new", 2), leads(2)),
            ("the same epoch", voter(), probe("old", 1), AlreadyFollows),
            ("a second address of the primary", voter(), probe("new", 1), AlreadyFollows),
            ("a link that is down", unlinked(), probe("old", 1), Stay),
            ("a primary that has moved", unlinked(), probe("new", 1), leads(1)),
            ("the operator's source", Situation { has_found_source: false, ..unlinked() }, probe("new", 1), Stay),
            ("an unusable address", voter(), probe("a,b", 2), Stay),
            ("a former primary", deposed(), probe("new", 2), leads(2)),
            ("its script still runs", Situation { is_replica: false, ..deposed() }, probe("new", 2), Stay),
            ("a first handshake", young(None), probe("new", 2), Stay),
            ("a later handshake", young(Some(1)), probe("new", 2), leads(2)),
            ("a full sync", building(voter()), probe("new", 2), Stay),
            ("a candidate", candidate(voter()), probe("new", 1), leads(1)),
            ("a candidate's full sync", candidate(building(voter())), probe("new", 2), leads(2)),
            ("an order to campaign", ordered(candidate(unlinked())), probe("new", 2), Stay),
            ("a chained spare", chained(Chain::StaysUntilNeeded), probe("new", 2), leads(2)),
            ("a chained server that never votes", chained(Chain::Stays), probe("new", 2), Stay),
            ("a voter that was just chained", chained(Chain::Leaves), probe("new", 1), Stay),
            ("a voter that stays chained", stuck, probe("new", 1), leads(1)),
            ("a standby", standby(), probe("new", 2), AskPrimary),
            ("a standby that campaigns", candidate(standby()), probe("new", 2), leads(2)),
        ]);
    }

    #[test]
    fn a_poll_finds_a_later_primary_or_a_member_with_its_record() {
        let found = |epoch, has_vacancy| {
            News::Poll(Findings { epoch, primary: Some(at("new")), has_vacancy, ..Findings::default() })
        };
        let witness =
            |searches| News::Poll(Findings { epoch: 2, witness: Some(at("other")), searches, ..Findings::default() });
        let ended = || News::Poll(Findings { epoch: 1, ended_at: Some(at("other")), ..Findings::default() });
        let spare = |server| Situation { is_listed: false, ..server };
        let relay = || Follow(at("other"), Reason::HearsPrimary);
        check([
            ("a later epoch", voter(), found(2, false), leads(2)),
            ("the same epoch", unlinked(), found(1, false), Stay),
            ("no source", Situation { last_followed: Some(1), ..deposed() }, found(1, false), leads(1)),
            ("a full sync", building(voter()), found(2, false), Stay),
            ("an order against this primary", ordered(deposed()), found(1, false), Stay),
            ("an order that is overtaken", ordered(building(voter())), found(2, false), leads(2)),
            ("a chained spare", chained(Chain::StaysUntilNeeded), found(2, false), Stay),
            ("a chained spare and a vacancy", chained(Chain::StaysUntilNeeded), found(2, true), leads(2)),
            ("a chained server that never votes", chained(Chain::Stays), found(2, true), Stay),
            ("a chain that no operator has made", chained(Chain::Leaves), found(2, false), leads(2)),
            ("a standby", standby(), found(2, false), Stay),
            ("a standby with an order", ordered(standby()), found(2, false), leads(2)),
            ("an early search", deposed(), witness(SEARCHES_MAX - 2), KeepLooking),
            ("the last search", deposed(), witness(SEARCHES_MAX - 1), relay()),
            ("a spare's search", spare(unlinked()), witness(SEARCHES_MAX), relay()),
            ("a spare that gets data", spare(voter()), witness(SEARCHES_MAX), Stay),
            ("a voter that awaits a probe", unlinked(), witness(SEARCHES_MAX), Stay),
            ("no search under an order", ordered(deposed()), witness(SEARCHES_MAX), Stay),
            ("an ended group", deposed(), ended(), Follow(at("other"), Reason::GroupHasEnded)),
            ("an ended group and a source", unlinked(), ended(), Stay),
        ]);
    }

    #[test]
    fn a_standby_follows_the_server_that_the_primary_names() {
        let advice = |source| News::Advice { primary: Voter { id: Id(2), address: at("new") }, source };
        let via = |id, host| advice(Source::Via(Voter { id: Id(id), address: at(host) }));
        check([
            ("the holder", standby(), advice(Source::Holder), Follow(at("new"), Reason::ServerHoldsLink)),
            ("no standby", standby(), advice(Source::Active), Follow(at("new"), Reason::NoStandby)),
            ("another holder", standby(), via(3, "other"), Follow(at("other"), Reason::SourceHoldsLink)),
            ("no holder yet", standby(), advice(Source::Wait), Stay),
            ("the source's address", standby(), via(3, "old"), Stay),
            ("the source's ID", standby(), via(1, "other"), Stay),
            ("a full sync", building(standby()), via(3, "other"), Stay),
            ("an order to campaign", ordered(standby()), via(3, "other"), Stay),
            ("a candidate", candidate(standby()), via(3, "other"), Stay),
        ]);
    }

    #[test]
    fn a_candidate_fetches_from_the_furthest_member() {
        let ahead = |fetching: Option<&str>| News::Ahead { furthest: at("old"), fetching: fetching.map(at) };
        check([
            ("its former source", candidate(unlinked()), ahead(None), Fetch(at("old"))),
            ("a further member", candidate(voter()), ahead(Some("other")), Fetch(at("old"))),
            ("the same member", candidate(voter()), ahead(Some("old")), Stay),
        ]);
    }
}
