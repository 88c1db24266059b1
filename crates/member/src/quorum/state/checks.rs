//! The checks by which a server learns whether its own disk or link is to blame for slow work (rules 55 and 56).
//!
//! A check asks a voter how long its syncs take. A *large* check and its answer also fill several packets each, so the
//! answer shows that the link carries those both ways. Checks have connections of their own, because a large one that is
//! dropped would block the probes behind it. A server that suspects nothing sends none, but for a primary's *routine*
//! checks.

use super::disk::SyncTimes;
use super::silence::postponed;
use crate::api::{self, HostPort};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::Action;
use crate::quorum::formats::record::{Id, Voter};
use crate::quorum::formats::wire::{Reply, Request};
use crate::quorum::timers::Timer;
use std::collections::BTreeMap;

/// The links of [`Peers`](super::peers::Peers) count from 1, and never reach this number.
const FIRST_LINK: u64 = 1 << 63;

/// What a server wants to ask the voters.
#[derive(Clone, Copy, Debug)]
pub struct Check {
    pub group: Id,
    pub is_large: bool,
    /// This server's own figures, with which the answer is compared.
    pub own: SyncTimes,
}

/// This server's syncs beside those of another voter, at the same moment.
#[derive(Clone, Copy, Debug)]
pub struct Comparison {
    pub own: SyncTimes,
    /// The slowest of the other voter's last syncs.
    pub other_ms: i64,
}

/// What the checks have shown about the path to a voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Path {
    /// No open link has brought an answer. Silence then says nothing about the size of packets.
    Untried,
    /// A new link has stayed silent. Large packets of its TLS handshake may have vanished, or the voter's name may not
    /// resolve, or the voter may have too many handshakes to do.
    Silent,
    /// The open link has brought an answer.
    Open,
    /// A large check has vanished on a link that had brought an answer, and nothing has been answered since.
    Lossy,
}

impl Path {
    fn has_worked(self) -> bool {
        matches!(self, Self::Open | Self::Lossy)
    }
}

#[derive(Debug)]
struct Checked {
    address: HostPort,
    link: Option<u64>,
    path: Path,
    /// The check that waits for its answer.
    open: Option<Check>,
    sent_ms: FreshTime,
    /// When the voter last said that it was busy. It answers no check meanwhile.
    busy_ms: Option<FreshTime>,
    /// The last comparison, and when its check was sent.
    compared: Option<(Comparison, FreshTime)>,
    /// When the last large check was sent that has arrived.
    delivered_ms: Option<FreshTime>,
}

/// The checks of each voter, and their results.
#[derive(Debug, Default)]
pub struct Checks {
    voters: BTreeMap<Id, Checked>,
    links: u64,
}

impl Check {
    pub fn request(self) -> Request {
        Request::Check { group: self.group, is_padded: self.is_large }
    }
}

impl Checked {
    fn close(&mut self, cx: &mut Context) {
        self.open = None;
        self.path = Path::Untried;
        if let Some(link) = self.link.take() {
            cx.push(api::Action::Quorum(Action::Close { link }));
        }
    }

    /// Gives up the open check, which has no answer.
    fn time_out(&mut self, cx: &mut Context) {
        let has_worked = self.path.has_worked();
        let is_large = self.open.is_some_and(|check| check.is_large);
        self.close(cx);

        if !has_worked {
            self.path = Path::Silent;
        } else if is_large {
            self.path = Path::Lossy;
        }
    }
}

impl Checks {
    /// Whether a link with this number carries checks.
    pub fn owns(link: u64) -> bool {
        link >= FIRST_LINK
    }

    /// Sends a check to a voter, unless the last one is open or recent.
    pub fn ask(&mut self, now_ms: FreshTime, voter: Voter, check: Check, cx: &mut Context) {
        let checked = self.voters.entry(voter.id).or_insert_with(|| Checked {
            address: voter.address.clone(),
            link: None,
            path: Path::Untried,
            open: None,
            sent_ms: now_ms + -Timer::Check.ms(),
            busy_ms: None,
            compared: None,
            delivered_ms: None,
        });
        if checked.address != voter.address {
            checked.close(cx);
            checked.address = voter.address.clone();
        }
        if checked.open.is_some() || now_ms - checked.sent_ms < Timer::Check.ms() {
            return;
        }

        let link = *checked.link.get_or_insert_with(|| {
            let link = FIRST_LINK + self.links;
            self.links += 1;
            cx.push(api::Action::Quorum(Action::Open { link, address: voter.address }));
            link
        });
        cx.push(api::Action::Quorum(Action::Send { link, words: check.request().words() }));
        checked.open = Some(check);
        checked.sent_ms = now_ms;
    }

    /// Sends a voter the next routine check, if one is due. It is large once the link has brought an answer.
    pub fn ask_routinely(&mut self, now_ms: FreshTime, voter: Voter, group: Id, own: SyncTimes, cx: &mut Context) {
        let checked = self.voters.get(&voter.id);
        if checked.is_some_and(|checked| now_ms - checked.sent_ms < Timer::RoutineCheck.ms()) {
            return;
        }

        let is_large = checked.is_some_and(|checked| checked.path.has_worked());
        self.ask(now_ms, voter, Check { group, is_large, own }, cx);
    }

    /// A line has arrived on a link.
    pub fn answered(&mut self, link: u64, line: &[u8], cx: &mut Context) {
        let Some((id, checked)) = self.voters.iter_mut().find(|(_, checked)| checked.link == Some(link)) else {
            return;
        };
        let Some(check) = checked.open.take() else { return checked.close(cx) };

        if let Some(Reply::Checked { id: sender, sync_ms, .. }) = check.request().parse_reply(line)
            && sender == *id
        {
            checked.compared = sync_ms.map(|other_ms| (Comparison { own: check.own, other_ms }, checked.sent_ms));
        } else {
            return checked.close(cx);
        }

        checked.path = Path::Open;
        if check.is_large {
            checked.delivered_ms = Some(checked.sent_ms);
        }
    }

    pub fn note_busy_voter(&mut self, now_ms: FreshTime, id: Id) {
        if let Some(checked) = self.voters.get_mut(&id) {
            checked.busy_ms = Some(now_ms);
        }
    }

    pub fn closed(&mut self, link: u64) {
        if let Some(checked) = self.voters.values_mut().find(|checked| checked.link == Some(link)) {
            checked.link = None;
            checked.path = Path::Untried;
            checked.open = None;
        }
    }

    /// Closes the links that are silent or unused, and forgets old answers. Unless the server `is_awake`, it has just
    /// stalled, and a missing answer is no fault of the link.
    pub fn tick(&mut self, now_ms: FreshTime, is_awake: bool, cx: &mut Context) {
        self.voters.retain(|_, checked| {
            checked.compared.take_if(|(_, sent_ms)| now_ms - *sent_ms > Timer::Hint.ms());

            let is_unused = now_ms - checked.sent_ms > Timer::UnusedLink.ms();
            let waited_ms = now_ms - postponed(checked.sent_ms, checked.busy_ms);
            if is_unused {
                checked.close(cx);
            } else if is_awake && checked.open.is_some() && waited_ms > Timer::CheckAnswer.ms() {
                checked.time_out(cx);
            }
            !is_unused
        });
    }

    /// The recent comparisons with these voters.
    pub fn comparisons(&self, voters: &[Voter]) -> Vec<Comparison> {
        let compared = voters.iter().filter_map(|voter| self.voters.get(&voter.id)?.compared);
        compared.map(|(comparison, _)| comparison).collect()
    }

    /// Whether the last large check of a voter has vanished on a link that worked.
    pub fn is_lossy(&self, id: Id) -> bool {
        self.voters.get(&id).is_some_and(|checked| checked.path == Path::Lossy)
    }

    /// Whether the last new link to a voter has stayed silent.
    pub fn is_silent(&self, id: Id) -> bool {
        self.voters.get(&id).is_some_and(|checked| checked.path == Path::Silent)
    }

    /// Returns the voters whose new links have stayed silent, and forgets that until the next link does.
    pub fn take_silent(&mut self) -> Vec<HostPort> {
        let mut addresses = Vec::new();
        for checked in self.voters.values_mut().filter(|checked| checked.path == Path::Silent) {
            checked.path = Path::Untried;
            addresses.push(checked.address.clone());
        }
        addresses
    }

    /// Whether a voter has received a large check that was sent at `since_ms` or later.
    pub fn has_delivered(&self, id: Id, since_ms: FreshTime) -> bool {
        self.voters.get(&id).is_some_and(|checked| checked.delivered_ms >= Some(since_ms))
    }
}
