//! A server's place in its commit quorum, and its record of that group.

use super::{Sighting, address, address_in};
use crate::Info;
use crate::listing::Address;

/// Only a `FORCE` advances the epoch by more than this (rule 14 of the protocol).
const ELECTIONS_MAX: u64 = 1 << 19;

/// What a server says of its commit quorum.
#[derive(Clone, Debug)]
pub struct Quorum {
    /// The server's state.
    pub state: QuorumState,
    /// The group's ID, once the server has one.
    pub group: Option<String>,
    /// The server's voter ID. A server that has lost its disk has a new one.
    pub id: String,
    /// The epoch of the last record in the server's data.
    pub epoch: u64,
    /// The latest epoch that the server has heard of.
    pub promised_epoch: u64,
    /// The offset that the server knows to be committed.
    pub commit_offset: u64,
    /// The list of voters in that record.
    pub voters: Vec<ListedVoter>,
    /// The length of the list. It counts the voters whose address cannot be read too.
    pub voter_count: u64,
    /// The option `quorum-voters`.
    pub voters_wanted: u64,
    /// The list has this server's ID.
    pub is_voter: bool,
    /// The server has the group's data, and may become its primary.
    pub can_stand: bool,
    /// The server has data of the group. It may be from before a `FORCE`, and then only another `FORCE` continues with it.
    pub has_data: bool,
    /// What the server may have lost of its files.
    pub doubt: ReportedDoubt,
    /// How often the server has found its files damaged.
    pub damages: u64,
    /// Why the server takes itself for unfit to be the primary, if it does.
    pub ailment: Option<Ailment>,
    /// By how many seconds its clock is ahead of a majority of the voters. Negative if it is behind.
    pub clock_offset_s: i64,
    /// By how many seconds it is ahead of another voter's, while too few answer to tell which is right.
    pub clock_disputed_s: i64,
    /// The machines that `QUORUM REMOVE` keeps out.
    pub removed: Vec<Address>,
    /// The servers that refuse this one, or that this one refuses.
    pub denials: Vec<Denial>,
    /// The pairs of members of which the server knows that the first cannot call the second.
    pub unlinked: Vec<(Address, Address)>,
    /// The other members that the server knows of. `None` for a server that knows of no group.
    pub sightings: Option<Vec<Sighting>>,
    /// What the server knows as the leader, if it leads its epoch.
    pub lead: Option<Lead>,
    /// The group's sites. A group in one site has the default.
    pub sites: Sites,
}

/// A server's state in a commit quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumState {
    /// A primary that waits for the group to be founded, or for a group to join.
    Founding,
    /// A replica that does not have the group's data yet.
    Joining,
    /// A member that follows a primary.
    Following,
    /// A member that stands for election.
    Candidate,
    /// A member that neither leads nor follows.
    NoQuorum,
    /// The leader.
    Leading,
    /// The leader, while it dissolves the group.
    Closing,
    /// A state of a later release.
    Unknown,
}

/// An entry in the list of voters.
#[derive(Clone, Debug)]
pub struct ListedVoter {
    /// The voter ID.
    pub id: String,
    /// The address in the list.
    pub address: Address,
}

/// What a voter may have lost of its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReportedDoubt {
    /// Nothing.
    None,
    /// Their end. An election that counts this voter needs one vote more than a majority.
    End,
    /// All: the files were damaged, and are set aside.
    Files,
}

/// Why a member is unfit to be the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ailment {
    /// Its disk fails or hangs. Other fields have the details.
    DiskFails,
    /// Its disk is far slower than those of the other voters.
    DiskSlow,
    /// Large packets vanish between it and the other voters.
    LinkDrops,
    /// The data of the other voters does not reach it.
    StreamStalls,
    /// Its clock is far from those of the other voters.
    ClockWrong,
    /// An ailment of a later release.
    Unknown,
}

impl Ailment {
    fn parse(word: &str) -> Option<Self> {
        match word {
            "" | "no" => None,
            "append-fails" | "save-fails" | "disk-hangs" => Some(Self::DiskFails),
            "disk-slow" => Some(Self::DiskSlow),
            "link-drops" => Some(Self::LinkDrops),
            "stream-stalls" => Some(Self::StreamStalls),
            "clock-wrong" => Some(Self::ClockWrong),
            _ => Some(Self::Unknown),
        }
    }

    /// The cause, for the end of a sentence about the member.
    pub fn words(self) -> &'static str {
        match self {
            Self::DiskFails => "its disk fails or hangs",
            Self::DiskSlow => "its disk is slow",
            Self::LinkDrops => "its link drops large packets",
            Self::StreamStalls => "it gets no data from the other voters",
            Self::ClockWrong => "its clock is wrong",
            Self::Unknown => "it reports a fault of its machine",
        }
    }
}

/// A login or a command that one server of the group has refused to another.
#[derive(Clone, Debug)]
pub struct Denial {
    /// The other server.
    pub peer: Address,
    /// The server that reports the denial is the one that refuses.
    pub is_own: bool,
}

/// What only the leader knows. To lead does not mean that it can commit: see `Picture::primary`.
#[derive(Clone, Debug)]
pub struct Lead {
    /// The voters that store, acknowledge and answer, the leader included.
    pub voters_up: u64,
    /// A majority of the voters can store writes.
    pub majority_can_store: bool,
    /// The last change of the voters is committed.
    pub is_settled: bool,
    /// The other voters could elect one of themselves.
    pub has_successor: bool,
    /// What the loss of a zone would do.
    pub zone_loss: ZoneLoss,
    /// A server that is refused for having the voter ID of another.
    pub duplicate_voter: Option<String>,
    /// The running replicas that vote or offer to, and that the leader cannot call at the addresses that they announce.
    pub unreached: Vec<(Address, Miss)>,
    /// Why the leader has called the last switch off.
    pub switch_called_off: Option<String>,
}

/// What the leader has met at the address of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Miss {
    /// The host name has no address.
    Unresolved,
    /// The connection or the login is refused.
    Refused,
    /// Another server answers.
    OtherId,
    /// Nothing answers, or the cause is one of a later release.
    Silent,
}

/// What the loss of one zone would do to a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ZoneLoss {
    /// No server has a zone.
    NoZones,
    /// The group would survive the loss of any zone.
    Survived,
    /// The loss of this zone would stop the group. `None` stands for the voters whose zone is unknown.
    Stops(Option<String>),
}

/// A group's sites, as one server knows them.
#[derive(Clone, Debug)]
pub struct Sites {
    /// The site that has the voters, or is about to get them.
    pub active: Option<String>,
    /// This server is in a standby site, and no write or election needs it.
    pub is_standby: bool,
    /// The primary or a voter is outside the active site.
    pub is_switching: bool,
    /// On a standby, the time up to which it has all acknowledged writes, in Unix milliseconds of the primary's clock.
    pub complete_until_ms: Option<u64>,
    /// On a standby, the bytes that it is known to lack.
    pub missing_bytes: Option<u64>,
    /// The members that the record lists, each with its site.
    pub members: Vec<(String, Address)>,
    /// On the leader, the standby sites.
    pub standbys: Vec<StandbySite>,
}

/// A standby site as the leader sees it.
#[derive(Clone, Debug)]
pub struct StandbySite {
    /// The site's name.
    pub name: String,
    /// Its members in the record.
    pub members: u64,
    /// Those of them that report to the leader.
    pub members_up: u64,
    /// How old the writes are that the site may lack.
    pub lag_ms: u64,
    /// The site has told this leader what it has. Otherwise the lag may be longer.
    pub is_lag_known: bool,
}

impl Quorum {
    pub(super) fn of(info: &Info) -> Option<Self> {
        let state = QuorumState::parse(info.get("quorum_state"))?;
        let voter =
            |(_, field)| Some(ListedVoter { id: info.part(field, "id").into(), address: address_in(info, field)? });
        let denial =
            |(_, field)| Some(Denial { peer: address_in(info, field)?, is_own: info.part(field, "by") == "self" });
        let pair = |(_, field)| {
            let end = |host, port| address(info.part(field, host), info.part(field, port));
            end("from_host", "from_port").zip(end("to_host", "to_port"))
        };
        Some(Self {
            state,
            group: info.text("quorum_group").filter(|id| id != "-"),
            id: info.get("quorum_id").into(),
            epoch: info.count("quorum_epoch"),
            promised_epoch: info.count("quorum_promised_epoch"),
            commit_offset: info.count("quorum_commit_offset"),
            voters: info.numbered("quorum_voter").filter_map(voter).collect(),
            voter_count: info.count("quorum_voters"),
            voters_wanted: info.count("quorum_voters_wanted"),
            is_voter: info.is_on("quorum_is_voter"),
            can_stand: info.is_on("quorum_can_stand"),
            has_data: info.is_on("quorum_has_data"),
            doubt: match info.get("quorum_doubt") {
                "" | "none" => ReportedDoubt::None,
                "end" => ReportedDoubt::End,
                _ => ReportedDoubt::Files,
            },
            damages: info.count("quorum_damages"),
            ailment: Ailment::parse(info.get("quorum_unfit")),
            clock_offset_s: info.number("quorum_clock_offset_seconds"),
            clock_disputed_s: info.number("quorum_clock_disputed_seconds"),
            removed: info.numbered("quorum_removed").filter_map(|(_, field)| address_in(info, field)).collect(),
            denials: info.numbered("quorum_denial").filter_map(denial).collect(),
            unlinked: info.numbered("quorum_unlinked").filter_map(pair).collect(),
            sightings: Sighting::all_in(info),
            lead: matches!(state, QuorumState::Leading | QuorumState::Closing).then(|| Lead::of(info)),
            sites: Sites::of(info),
        })
    }

    /// Whether the server has been a member of a group that was founded. It has the group's record, and data up to some offset.
    pub fn has_joined(&self) -> bool {
        !matches!(self.state, QuorumState::Founding | QuorumState::Joining)
    }

    /// Whether the server has heard of a `FORCE` that is later than its data. No election of its voters can succeed then.
    pub fn is_abandoned(&self) -> bool {
        self.is_replaced_by(self.promised_epoch)
    }

    /// Whether a `FORCE` lies between this server's data and a later epoch.
    pub fn is_replaced_by(&self, epoch: u64) -> bool {
        epoch > self.epoch.saturating_add(ELECTIONS_MAX)
    }

    /// Whether the group has ever been recovered by `FORCE`, which is the only way in which it can lose acknowledged writes.
    pub fn was_forced(&self) -> bool {
        self.epoch.max(self.promised_epoch) > ELECTIONS_MAX
    }

    /// The number of voters that are a majority of the server's list.
    pub fn majority(&self) -> u64 {
        base::election::majority(self.voter_count)
    }
}

impl QuorumState {
    const KNOWN: [Self; 7] =
        [Self::Founding, Self::Joining, Self::Following, Self::Candidate, Self::NoQuorum, Self::Leading, Self::Closing];

    fn parse(word: &str) -> Option<Self> {
        if ["", "off"].contains(&word) {
            return None;
        }
        Some(Self::KNOWN.into_iter().find(|state| state.name() == word).unwrap_or(Self::Unknown))
    }

    /// The state as `INFO` has it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Founding => "founding",
            Self::Joining => "joining",
            Self::Following => "following",
            Self::Candidate => "candidate",
            Self::NoQuorum => "no-quorum",
            Self::Leading => "leading",
            Self::Closing => "closing",
            Self::Unknown => "unknown",
        }
    }
}

impl Lead {
    fn of(info: &Info) -> Self {
        let unreached = |(_, field)| {
            let miss = match info.part(field, "cause") {
                "unresolved" => Miss::Unresolved,
                "refused" => Miss::Refused,
                "other-id" => Miss::OtherId,
                _ => Miss::Silent,
            };
            Some((address_in(info, field)?, miss))
        };
        Self {
            voters_up: info.count("quorum_voters_up"),
            majority_can_store: info.flag("quorum_can_store") != Some(false),
            is_settled: info.is_on("quorum_settled"),
            has_successor: info.is_on("quorum_survives_primary_loss"),
            zone_loss: match info.flag("quorum_survives_zone_loss") {
                None => ZoneLoss::NoZones,
                Some(true) => ZoneLoss::Survived,
                Some(false) => ZoneLoss::Stops(info.text("quorum_critical_zone")),
            },
            duplicate_voter: info.text("quorum_duplicate_voter").filter(|address| address != "-"),
            unreached: info.numbered("quorum_unreached").filter_map(unreached).collect(),
            switch_called_off: info.text("site_switch_called_off"),
        }
    }
}

impl Sites {
    fn of(info: &Info) -> Self {
        let member = |(_, field)| Some((info.part(field, "site").to_owned(), address_in(info, field)?));
        let standby = |(_, field)| {
            let number = |name| info.part(field, name).parse().unwrap_or(0);
            StandbySite {
                name: info.part(field, "name").into(),
                members: number("members"),
                members_up: number("up"),
                lag_ms: number("lag_ms"),
                is_lag_known: number("is_known") == 1,
            }
        };
        Self {
            active: info.text("site_active"),
            is_standby: info.is_on("site_is_standby"),
            is_switching: info.is_on("site_switching"),
            complete_until_ms: info.get("site_complete_until_ms").parse().ok(),
            missing_bytes: info.get("site_missing_bytes").parse().ok(),
            members: info.numbered("site_member").filter_map(member).collect(),
            standbys: info.numbered("site_standby").map(standby).collect(),
        }
    }
}
