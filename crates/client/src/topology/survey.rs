//! A discovery that a server runs repeatedly for its own group. No operator has chosen the addresses, and the survey carries the server's
//! passwords, so it connects only to these nodes:
//!
//! | node | named by | gets |
//! |---|---|---|
//! | a primary, a voter, a node of the cluster | this process or a member, which sends it its password anyway | the servers' login |
//! | a replica | this process or a member, at which it has logged in with the same user and password as the survey | the servers' login |
//! | a sentinel | this process | the sentinels' login |
//! | a former member, for a minute; its words make nobody a member | the last survey | the servers' login |
//!
//! Every other node appears with [`Failure::Stranger`], and with what other nodes report about it.

use super::discovery::{Asker, asking};
use super::report::member_address;
use super::{Answer, Crawl, Discovery, Question, Sessions, Standing, Topology};
use crate::listing::Address;
use crate::{Failure, Login};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// The most connections that a survey has open.
pub const SURVEY_CONNECTIONS_MAX: usize = SESSIONS_MAX + 2 * THREADS_MAX;
const SESSIONS_MAX: usize = 32;
const THREADS_MAX: usize = 8;
/// How long one node may take.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long all members may take.
const TIME_MAX: Duration = Duration::from_secs(3);
/// How long a former member is still asked after any member last named it. A failover splits the group for a while.
const FORMER_FOR: Duration = Duration::from_secs(60);

/// What the process that runs a survey knows without a connection.
pub struct Own {
    /// The answer that this process would give to a discovery.
    pub answer: Answer,
    /// The address that is shown for this process if no other node names it.
    pub address: Address,
    /// Tells whether this process listens at an address.
    pub listens_at: Box<dyn Fn(&Address) -> bool + Send>,
    /// The name under which sentinels watch this process's group.
    pub name: Option<String>,
    /// The sentinels that this process trusts with `sentinel_login`.
    pub sentinels: Vec<Address>,
    /// The login for servers.
    pub login: Option<Login>,
    /// The login for sentinels.
    pub sentinel_login: Option<Login>,
    /// The TLS connector of this process's links, if they are encrypted.
    pub connector: Option<tls::Connector>,
}

/// What is kept from one survey to the next.
#[derive(Debug, Default)]
pub struct Survey {
    sessions: Sessions,
    /// The logins for servers and for sentinels with which `sessions` and `members` were established.
    logins: [Option<Login>; 2],
    /// When each member was last named.
    members: BTreeMap<Address, Instant>,
}

/// Asks nodes, and passes on each outcome with the index of its question.
type Ask<'a> = &'a mut dyn FnMut(&[Question], &mut dyn FnMut(usize, Result<Answer, Failure>));

/// The placeholder for this process as the first address of a survey. No node can name it, because its port is 0. It is a loopback address,
/// so `as_meant` leaves the addresses that this process reports unchanged.
fn here() -> Address {
    Address { host: "localhost".into(), port: 0 }
}

impl Survey {
    /// Asks the group once, within four seconds. The process itself is the node with [`Standing::First`].
    pub fn run(&mut self, own: &Own) -> Topology {
        // Start over when a login changes: trust that a node earned under the old login must not get it the new password.
        let logins = [own.login.clone(), own.sentinel_login.clone()];
        if logins != self.logins {
            *self = Self { logins, ..Self::default() };
        }
        let discovery = Discovery {
            first: here(),
            machines: Vec::new(),
            tls: None,
            login: own.login.clone(),
            sentinel_login: own.sentinel_login.clone(),
            name: own.name.clone(),
            timeout: TIMEOUT,
            sessions: self.sessions.limited(own.connector.clone(), SESSIONS_MAX, THREADS_MAX),
        };
        let began = Instant::now();
        let topology = self.crawl(began, own, &mut |questions, take| {
            let visit = asking(own.name.as_deref(), Asker::Survey);
            discovery.in_parallel(questions, visit, began + TIME_MAX, &mut |at, answer| {
                take(at, answer.map(|(answer, _)| answer));
            });
        });
        self.sessions.keep_only(&topology);
        topology
    }

    pub(super) fn crawl(&mut self, now: Instant, own: &Own, ask: Ask) -> Topology {
        let mut crawl = Crawl::of_own_group(here(), own.name.clone(), own.login.is_some());
        for question in crawl.poll_questions() {
            crawl.handle_answer(&question, Ok(own.answer.clone()));
        }
        for sentinel in &own.sentinels {
            crawl.add(sentinel.clone(), Standing::Sentinel);
        }
        self.members.retain(|_, named| now < *named + FORMER_FOR);
        self.members.extend(own.ask_all(&mut crawl, ask).into_iter().map(|member| (member, now)));
        crawl.close();
        for member in self.members.keys() {
            crawl.add(member.clone(), Standing::Member);
        }
        own.ask_all(&mut crawl, ask);
        crawl.handle_lookups(crate::names::last_found);
        let mut topology = crawl.finish();
        for node in topology.nodes.iter_mut().filter(|node| node.address == here()) {
            node.address = own.address.clone();
        }
        topology
    }
}

impl Own {
    /// Asks until no question is left. Returns the addresses of the members that were asked, without this process.
    fn ask_all(&self, crawl: &mut Crawl, ask: Ask) -> Vec<Address> {
        let myself = self.answer.report.cluster.as_ref().and_then(|view| member_address(&view.myself));
        let announced = myself.or_else(|| self.answer.report.own_voter());
        let mut members = Vec::new();
        while let all @ [_, ..] = &crawl.poll_questions()[..] {
            let mut questions = Vec::new();
            for question @ Question { address, standing } in all {
                let is_trusted = match standing {
                    Standing::First | Standing::Member => true,
                    Standing::Sentinel => self.sentinels.contains(address),
                    Standing::Hearsay => false,
                };
                if announced.as_ref() == Some(address) || (self.listens_at)(address) {
                    crawl.handle_report(address, Ok(self.answer.report.clone()));
                } else if is_trusted {
                    members.extend((*standing == Standing::Member).then(|| address.clone()));
                    crawl.handle_report(address, Err(Failure::NotAsked));
                    questions.push(question.clone());
                } else {
                    crawl.handle_report(address, Err(Failure::Stranger));
                }
            }
            ask(&questions, &mut |at, answer| crawl.handle_answer(&questions[at], answer));
        }
        members
    }
}
