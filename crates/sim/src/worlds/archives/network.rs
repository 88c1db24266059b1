//! The addresses of a group of three servers, with another group beside it and perhaps a standby site, as a survey finds them.

use super::source::Source;
use archive::ReplicationId;
use client::listing::Address;
use client::topology::{Answer, Crawl, Question, Topology};
use client::{Admission, Failure};

/// The port of the other group's primary.
const STRANGER: u16 = 9;
/// The port of a replica that the group's record does not list.
const SPARE: u16 = 7;
/// The first ports of the two sites, which have three servers each.
const MAIN: u16 = 1;
const FAR: u16 = 4;
/// What a `FORCE` adds to the epoch.
const FORCED: usize = 1 << 40;

/// What tells the two groups apart, besides their histories.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Label {
    None,
    Name,
    QuorumId,
}

/// What has become of one of the group's replicas.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Defection {
    Retired,
    /// It was sent `REPLICAOF` with the other group's primary.
    FollowsStranger,
    /// It is dead, and a primary of the other group has its address.
    AddressTaken,
}

/// The stages of a disaster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Sites {
    Linked,
    Cut,
    /// The far site is promoted, and the old primary still leads its epoch.
    Split {
        port: u16,
        id: ReplicationId,
        epoch: usize,
    },
    Reunited,
}

/// What has become of the spare.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Spare {
    Following,
    /// It was forced to lead a copy of this history.
    Forced(ReplicationId),
}

#[derive(Clone, Copy)]
pub struct Network {
    pub sites: Option<Sites>,
    pub spare: Option<Spare>,
    pub label: Label,
    primary: u16,
    defector: Option<(u16, Defection)>,
}

fn address(port: u16) -> Address {
    Address { host: "host".into(), port }
}

impl Network {
    pub fn new(label: Label) -> Self {
        Self { label, primary: MAIN, defector: None, sites: None, spare: None }
    }

    /// The address that the operator gives.
    pub fn given() -> Address {
        address(1)
    }

    /// The address that the operator gives for a new archive. Only that address tells which group is meant.
    pub fn given_at_first(&self) -> Address {
        let has_left = self.defector.is_some_and(|(port, _)| port == MAIN);
        if has_left { address(self.primary) } else { Self::given() }
    }

    pub fn is_primary(&self, address: &Address) -> bool {
        address.port == self.primary
    }

    /// The first port of the site that has the primary.
    fn active(&self) -> u16 {
        if self.primary < FAR { MAIN } else { FAR }
    }

    /// Promotes the far site. The old primary stays with its history `id` and its epoch.
    pub fn promote(&mut self, id: ReplicationId, epoch: usize) {
        (self.sites, self.primary) = (Some(Sites::Split { port: self.primary, id, epoch }), FAR);
    }

    pub fn is_far(address: &Address) -> bool {
        (FAR..SPARE).contains(&address.port)
    }

    /// Whether the address is in a site that a promotion has replaced.
    pub fn is_abandoned(&self, address: &Address) -> bool {
        self.active() == FAR && address.port < FAR
    }

    /// The fields of a record whose voters are the site that begins with this port.
    fn record(&self, active: u16) -> String {
        let voters = (0..3).map(|index| format!(" quorum_voter{index}:host=host,port={}", active + index));
        let members = (0..6).map(|index| format!(" site_member{index}:host=host,port={}", MAIN + index));
        if self.sites.is_some() { voters.chain(members).collect() } else { String::new() }
    }

    /// The `INFO` of a server that has no part in the active site's history at present.
    fn info_apart(&self, source: &Source, port: u16) -> Option<String> {
        let member = |state, epoch| format!("{}{}", self.labels("own", state, epoch), self.record(MAIN));
        let detached =
            |id: ReplicationId, epoch| format!("role:slave master_replid:{id} {}", member("no-quorum", epoch));
        if let (SPARE, Some(Spare::Forced(id))) = (port, self.spare) {
            let (own, labels) = ("c".repeat(40), self.labels("own", "leading", 2 * FORCED));
            return Some(format!(
                "role:master master_replid:{own} master_replid2:{id} {labels} quorum_voter0:host=host,port={port}"
            ));
        }
        match self.sites? {
            Sites::Cut if (FAR..SPARE).contains(&port) => Some(detached(source.primaries[0].id, source.former.len())),
            Sites::Split { port: old, id, epoch } if port == old => {
                Some(format!("role:master master_replid:{id} {}", member("leading", epoch)))
            }
            Sites::Split { id, epoch, .. } if port < FAR => Some(detached(id, epoch)),
            Sites::Linked | Sites::Cut | Sites::Split { .. } | Sites::Reunited => None,
        }
    }

    fn replicas(&self) -> impl Iterator<Item = u16> {
        let ports = [1, 2].map(|step| self.active() + (self.primary - self.active() + step) % 3).into_iter();
        ports.filter(|port| self.defector.is_none_or(|(defector, _)| defector != *port))
    }

    pub fn fail_over(&mut self) {
        let next = self.replicas().next();
        self.primary = next.unwrap();
    }

    /// The server that was the primary before leaves the group, unless one has left already.
    pub fn defect(&mut self, defection: Defection) {
        let last = self.replicas().last();
        self.defector = self.defector.or(last.zip(Some(defection)));
    }

    fn labels(&self, group: &str, state: &str, epoch: usize) -> String {
        match self.label {
            Label::None => String::new(),
            Label::Name => format!("group_name:{group}"),
            Label::QuorumId => format!("quorum_group:{group} quorum_state:{state} quorum_epoch:{epoch}"),
        }
    }

    /// A server's `INFO`, with spaces for line breaks.
    fn info(&self, now_ms: i64, source: &Source, port: u16) -> Option<String> {
        let epoch = source.former.len() + if self.active() == FAR { FORCED } else { 0 };
        let (primary, foreign, record) = (&source.primaries[0], "f".repeat(40), self.record(self.active()));
        let defection = self.defector.filter(|(defector, _)| *defector == port).map(|(_, defection)| defection);
        let follows = |port, id: &str| format!("role:slave master_host:host master_port:{port} master_replid:{id}");
        let stranger = format!("role:master master_replid:{foreign} {}", self.labels("other", "leading", 1000));
        match defection {
            _ if port == STRANGER => Some(stranger),
            Some(Defection::Retired) => None,
            Some(Defection::AddressTaken) => Some(stranger),
            Some(Defection::FollowsStranger) => Some(follows(STRANGER, &foreign)),
            None if self.info_apart(source, port).is_some() => self.info_apart(source, port),
            None if port != self.primary => Some(format!(
                "{} {}{record}",
                follows(self.primary, primary.id.as_str()),
                self.labels("own", "following", epoch)
            )),
            None => {
                let second = primary.second.map_or("0".repeat(40), |second| second.id.to_string());
                let mut info = format!("role:master master_replid:{} master_replid2:{second}", primary.id);
                let spare = (self.spare == Some(Spare::Following)).then_some(SPARE);
                for (index, port) in self.replicas().chain(spare).enumerate() {
                    info += &format!(" slave{index}:ip=host,port={port},state=online");
                }
                (primary.down_until_ms <= now_ms)
                    .then(|| format!("{info} {}{record}", self.labels("own", "leading", epoch)))
            }
        }
    }

    /// Asks the given address, these further ones, and all that they name.
    pub fn survey(&self, now_ms: i64, source: &Source, seeds: &[Question]) -> Topology {
        let mut crawl = Crawl::new(Self::given(), None);
        for seed in seeds {
            crawl.add_seed(seed.clone());
        }
        while let questions @ [_, ..] = &crawl.poll_questions()[..] {
            for question in questions {
                let info = self.info(now_ms, source, question.address.port);
                let answer =
                    |info: String| Answer::new(&resp::Value::Bulk(info.replace(' ', "\n").into()), Admission::Open);
                crawl.handle_answer(question, info.map(answer).ok_or(Failure::Unreachable("down".into())));
            }
        }
        crawl.finish()
    }
}
