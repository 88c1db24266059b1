//! The addresses of a group of three servers, with another group beside it, as a survey finds them.

use crate::source::Source;
use client::listing::Address;
use client::topology::{Answer, Crawl, Question, Topology};
use client::{Admission, Failure};

/// The port of the other group's primary.
const STRANGER: u16 = 9;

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

#[derive(Clone, Copy)]
pub struct Network {
    pub label: Label,
    primary: u16,
    defector: Option<(u16, Defection)>,
}

fn address(port: u16) -> Address {
    Address { host: "host".into(), port }
}

impl Network {
    pub fn new(label: Label) -> Self {
        Self { label, primary: 1, defector: None }
    }

    /// The address that the operator gives.
    pub fn given() -> Address {
        address(1)
    }

    pub fn is_primary(&self, address: &Address) -> bool {
        address.port == self.primary
    }

    fn replicas(&self) -> impl Iterator<Item = u16> {
        let ports = [self.primary % 3 + 1, (self.primary + 1) % 3 + 1].into_iter();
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
        let (primary, epoch, foreign) = (&source.primaries[0], source.former.len(), "f".repeat(40));
        let defection = self.defector.filter(|(defector, _)| *defector == port).map(|(_, defection)| defection);
        let follows = |port, id: &str| format!("role:slave master_host:host master_port:{port} master_replid:{id}");
        let stranger = format!("role:master master_replid:{foreign} {}", self.labels("other", "leading", 1000));
        match defection {
            _ if port == STRANGER => Some(stranger),
            Some(Defection::Retired) => None,
            Some(Defection::AddressTaken) => Some(stranger),
            Some(Defection::FollowsStranger) => Some(follows(STRANGER, &foreign)),
            None if port != self.primary => Some(format!(
                "{} {}",
                follows(self.primary, primary.id.as_str()),
                self.labels("own", "following", epoch)
            )),
            None => {
                let second = primary.second.map_or("0".repeat(40), |second| second.id.to_string());
                let mut info = format!("role:master master_replid:{} master_replid2:{second}", primary.id);
                for (index, port) in self.replicas().enumerate() {
                    info += &format!(" slave{index}:ip=host,port={port},state=online");
                }
                (primary.down_until_ms <= now_ms).then(|| format!("{info} {}", self.labels("own", "leading", epoch)))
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
