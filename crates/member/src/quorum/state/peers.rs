//! A member's own connections to other members: which are open, and which requests wait for an answer.

use super::patience::Patience;
use crate::api::{self, HostPort};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::{Action, Miss};
use crate::quorum::formats::record::{Id, Voter, is_address};
use crate::quorum::formats::wire::{PeerState, Reply, Request};
use crate::quorum::timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::collections::{BTreeMap, VecDeque};

const OPEN_REQUESTS_MAX: usize = 16;

/// The result of the last contact with an address.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Contact {
    /// No state so far, or the last request has failed.
    #[default]
    Silent,
    /// The server is reading its files.
    Loading,
    Answers(PeerState),
}

/// What the calls to one server have shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Call {
    /// Nothing so far.
    Open,
    /// The server answers with its ID.
    Reached,
    Missed(Miss),
}

#[derive(Debug, Default)]
struct Peer {
    link: Option<u64>,
    /// The unanswered requests, each with the time at which it was sent.
    open: VecDeque<(Request, FreshTime)>,
    opened_ms: Option<FreshTime>,
    /// The present link has brought an answer.
    has_answered: bool,
    /// When the last request was sent that found nobody listening or the server loading, unless it has answered since.
    turned_away_ms: Option<FreshTime>,
    used_ms: FreshTime,
    /// The voter ID that last answered at this address.
    id: Option<Id>,
    contact: Contact,
    /// When the request was sent that returned the peer's last state.
    asked_ms: FreshTime,
    /// The peer has refused this server's credentials or permissions, and has not answered since.
    denies_right: bool,
    /// How the last request has failed, and when it was sent, unless the peer has answered since.
    failure: Option<(Miss, FreshTime)>,
}

/// A request, together with its reply.
#[derive(Debug)]
pub struct Exchange {
    pub address: HostPort,
    pub request: Request,
    pub sent_ms: FreshTime,
    pub reply: Reply,
}

/// The links to other members, by address, with their open requests.
#[derive(Debug, Default)]
pub struct Peers {
    all: BTreeMap<HostPort, Peer>,
    links: u64,
}

fn push(cx: &mut Context, action: Action) {
    cx.push(api::Action::Quorum(action));
}

impl Peer {
    fn report(&mut self, cx: &mut Context, (host, port): &HostPort, failure: (Miss, FreshTime), what: &str) {
        self.contact = Contact::Silent;
        if self.failure.replace(failure).is_none() {
            cx.warn(format!("Commit quorum: {host}:{port} {what}"));
        }
    }

    fn close(&mut self, cx: &mut Context) {
        self.open.clear();
        if let Some(link) = self.link.take() {
            push(cx, Action::Close { link });
        }
    }
}

impl Peers {
    /// Sends a request, and returns whether it could.
    pub fn ask(&mut self, now_ms: FreshTime, cx: &mut Context, address: &HostPort, request: Request) -> bool {
        if !self.all.contains_key(address) {
            self.all.insert(address.clone(), Peer::default());
        }
        let peer = self.all.get_mut(address).expect("it was just added");
        let rests = peer.link.is_none() && peer.opened_ms.is_some_and(|at_ms| now_ms - at_ms < Timer::Reopen.ms());
        if rests || peer.open.len() >= OPEN_REQUESTS_MAX {
            return false;
        }
        let link = *peer.link.get_or_insert_with(|| {
            self.links += 1;
            peer.opened_ms = Some(now_ms);
            peer.has_answered = false;
            push(cx, Action::Open { link: self.links, address: address.clone() });
            self.links
        });
        push(cx, Action::Send { link, words: request.words() });
        peer.open.push_back((request, now_ms));
        peer.used_ms = now_ms;
        true
    }

    /// Whether this peer has an unanswered request for which `is` returns true.
    pub fn awaits(&self, address: &HostPort, is: impl Fn(&Request) -> bool) -> bool {
        self.all.get(address).is_some_and(|peer| peer.open.iter().any(|(request, _)| is(request)))
    }

    /// Whether the last request to this peer has failed.
    pub fn is_failing(&self, address: &HostPort) -> bool {
        self.all.get(address).is_some_and(|peer| peer.failure.is_some())
    }

    /// The voter ID that last answered at this address.
    pub fn id_at(&self, address: &HostPort) -> Option<Id> {
        self.all.get(address)?.id
    }

    pub fn contact(&self, address: &HostPort) -> Contact {
        self.all.get(address).map_or(Contact::Silent, |peer| peer.contact)
    }

    /// The state of the peer at this address, if the request for that state was sent at `time_ms` or later.
    pub fn state_since(&self, time_ms: FreshTime, address: &HostPort) -> Option<PeerState> {
        let peer = self.all.get(address).filter(|peer| peer.asked_ms >= time_ms)?;
        if let Contact::Answers(state) = peer.contact { Some(state) } else { None }
    }

    /// The states of all peers whose last request for one was sent at `time_ms` or later.
    pub fn states_since(&self, time_ms: FreshTime) -> impl Iterator<Item = PeerState> {
        self.all.keys().filter_map(move |address| self.state_since(time_ms, address))
    }

    /// Like `state_since`, but `None` if the link has closed since. A link closes at once when the peer's process ends.
    pub fn live_state_since(&self, time_ms: FreshTime, address: &HostPort) -> Option<PeerState> {
        self.state_since(time_ms, address).filter(|_| self.all[address].link.is_some())
    }

    /// Whether the server at this address has refused this server's login or rights.
    pub fn denies_right(&self, address: &HostPort) -> bool {
        self.all.get(address).is_some_and(|peer| peer.denies_right)
    }

    /// The addresses of all servers that have refused this server's login or rights.
    pub fn denying_addresses(&self) -> Vec<HostPort> {
        let denying = self.all.iter().filter(|(_, peer)| peer.denies_right);
        denying.map(|(address, _)| address.clone()).filter(is_address).collect()
    }

    /// Whether a request that was sent at `time_ms` or later has found nobody listening, or the server loading.
    pub fn has_turned_away_since(&self, time_ms: FreshTime, address: &HostPort) -> bool {
        self.all.get(address).is_some_and(|peer| peer.turned_away_ms >= Some(time_ms))
    }

    /// Whether this id answers at this address.
    pub fn is_at(&self, id: Id, address: &HostPort) -> bool {
        self.id_at(address) == Some(id) && !self.is_failing(address)
    }

    /// An address at which this id answers.
    pub fn address_of(&self, id: Id) -> Option<&HostPort> {
        self.all.iter().find(|(_, peer)| peer.id == Some(id) && peer.failure.is_none()).map(|(address, _)| address)
    }

    /// Where to reach a voter (rule 25): at its address in the record, unless it answers elsewhere and not there.
    pub fn locate<'a>(&'a self, voter: &'a Voter) -> &'a HostPort {
        if breaks(Mutant::QuorumTrustsAddress) {
            return &voter.address;
        }
        if self.is_at(voter.id, &voter.address) {
            return &voter.address;
        }
        self.address_of(voter.id).unwrap_or(&voter.address)
    }

    /// Whether the last request to a voter has failed, or has reached another server.
    pub fn has_lost(&self, voter: &Voter) -> bool {
        let address = self.locate(voter);
        self.is_failing(address) || self.id_at(address).is_some_and(|id| id != voter.id)
    }

    /// What the requests that were sent at `since_ms` or later have shown of a server. It may answer at any address (rule 25).
    pub fn call_to(&self, server: &Voter, since_ms: FreshTime, now_ms: FreshTime) -> Call {
        let recent_ms = since_ms.max(now_ms + -Timer::Hint.ms());
        let answers = |address| self.live_state_since(recent_ms, address).is_some_and(|state| state.id == server.id);
        if self.all.keys().any(|address| self.is_at(server.id, address) && answers(address)) {
            return Call::Reached;
        }
        match self.all.get(&server.address).and_then(|peer| peer.failure) {
            Some((miss, sent_ms)) if sent_ms >= since_ms => Call::Missed(miss),
            None if self.state_since(since_ms, &server.address).is_some()
                && !self.is_at(server.id, &server.address) =>
            {
                Call::Missed(Miss::OtherId)
            }
            Some(_) | None => Call::Open,
        }
    }

    /// When the last request was sent that has failed, or has returned a state.
    pub fn last_call_ms(&self, address: &HostPort) -> Option<FreshTime> {
        self.all.get(address).map(|peer| peer.failure.map_or(peer.asked_ms, |(_, sent_ms)| sent_ms))
    }

    /// Whether a link to a voter is open, and has not failed. It closes at once when the voter's process ends.
    pub fn is_linked_to(&self, voter: &Voter) -> bool {
        !self.has_lost(voter) && self.all.get(self.locate(voter)).is_some_and(|peer| peer.link.is_some())
    }

    /// Closes a link that was opened more than `age_ms` ago, unless a request waits on it.
    pub fn close_if_older(&mut self, now_ms: FreshTime, age_ms: i64, address: &HostPort, cx: &mut Context) {
        if breaks(Mutant::QuorumKeepsWrongLink) {
            return;
        }
        if let Some(peer) = self.all.get_mut(address)
            && peer.open.is_empty()
            && peer.opened_ms.is_some_and(|opened_ms| now_ms - opened_ms > age_ms)
        {
            if let Some(link) = peer.link {
                push(cx, Action::Avoid { link });
            }
            peer.close(cx);
        }
    }

    /// A line has arrived. Returns what it says, unless it is an error or malformed.
    pub fn answered(&mut self, cx: &mut Context, link: u64, line: &[u8]) -> Option<Exchange> {
        let (address, peer) = self.all.iter_mut().find(|(_, peer)| peer.link == Some(link))?;
        let shown = || base::private::reply_of_peer(&line[..line.len().min(200)]).escape_debug().to_string();
        let Some((request, sent_ms)) = peer.open.pop_front() else {
            peer.report(
                cx,
                address,
                (Miss::Refused, peer.used_ms),
                &format!("sends '{}' without being asked", shown()),
            );
            peer.close(cx);
            return None;
        };
        let Some(reply) = request.parse_reply(line) else {
            let lacks_right = line.starts_with(b"-NOAUTH") || line.starts_with(b"-NOPERM");
            if line.starts_with(b"-LOADING") {
                peer.contact = Contact::Loading;
                peer.turned_away_ms = Some(sent_ms);
            } else {
                let hint = if lacks_right {
                    " (check masterauth and masteruser)".to_owned()
                } else if line.starts_with(b"-ERR expected") {
                    format!(", so its release is too old. {}", base::UPGRADE_CURE)
                } else {
                    String::new()
                };
                let what = format!("was to answer QUORUM {}, and said '{}'{hint}", request.words()[1], shown());
                peer.report(cx, address, (Miss::Refused, sent_ms), &what);
            }
            peer.denies_right = lacks_right;
            if lacks_right {
                // Close the link, so that the next link logs in with the credentials that are current then.
                peer.close(cx);
            }
            return None;
        };
        peer.denies_right = false;
        peer.has_answered = true;
        peer.turned_away_ms = None;
        if peer.failure.take().is_some() {
            cx.notice(format!("Commit quorum: {}:{} answers again", address.0, address.1));
        }
        if let Some(state) = reply.state() {
            peer.id = Some(state.id);
            peer.contact = Contact::Answers(*state);
            peer.asked_ms = sent_ms;
        } else if let Reply::Alive(_, id) = reply {
            peer.id = Some(id);
        }
        Some(Exchange { address: address.clone(), request, sent_ms, reply })
    }

    /// A link has ended, or could not be opened. Returns its address if the other side has hung up after an answer.
    pub fn closed(&mut self, cx: &mut Context, link: u64, miss: Miss, is_hangup: bool, why: &str) -> Option<HostPort> {
        let (address, peer) = self.all.iter_mut().find(|(_, peer)| peer.link == Some(link))?;
        peer.link = None;
        if let Some((_, sent_ms)) = std::mem::take(&mut peer.open).pop_back() {
            peer.report(cx, address, (miss, sent_ms), &format!("cannot be reached: {why}"));

            // A forwarder such as Docker's accepts the connection before it finds nobody listening.
            if is_hangup && !peer.has_answered {
                peer.turned_away_ms = Some(sent_ms);
            }
        }

        (is_hangup && peer.has_answered).then(|| address.clone())
    }

    /// Closes the links that are silent or unused.
    pub fn tick(&mut self, now_ms: FreshTime, patience: Patience, cx: &mut Context) {
        self.all.retain(|address, peer| {
            let is_unused = now_ms - peer.used_ms > Timer::UnusedLink.ms();
            let owes_promise = peer.open.iter().any(|(request, _)| matches!(request, Request::Elect { .. }));
            let limit_ms =
                Timer::Answer.ms() + if owes_promise { patience.for_promise_ms() } else { patience.for_answer_ms() };
            if peer.open.front().is_some_and(|&(_, sent_ms)| now_ms - sent_ms > limit_ms) {
                peer.report(cx, address, (Miss::Silent, peer.used_ms), &format!("has not answered for {limit_ms} ms"));
                peer.close(cx);
            } else if is_unused {
                peer.close(cx);
            }
            !is_unused
        });
    }

    pub fn close_all(&mut self, cx: &mut Context) {
        for peer in std::mem::take(&mut self.all).values_mut() {
            peer.close(cx);
        }
    }
}
