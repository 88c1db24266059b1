//! Servers that are busy with a slow command (rule 32).
//!
//! A server whose event loop runs one command for seconds sends no probe, answer or acknowledgement. Another thread of it sends
//! `QUORUM BUSY` instead. That notice postpones timeouts, by at most [`Timer::Busy`]. It confirms no reply, commits nothing, and changes
//! no epoch, so a false or late notice cannot break safety.

use crate::api::{self, HostPort};
use crate::clocks::FreshTime;
use crate::context::Context;
use crate::quorum::api::{Action, BusyNotice};
use crate::quorum::formats::record::is_address;
use crate::quorum::formats::wire::Request;
use crate::quorum::state::local::LocalVoter;
use crate::quorum::timers::Timer;

/// Keeps the driver supplied with the notice to send, since the member cannot be asked while the server is busy.
#[derive(Debug, Default)]
pub struct Notifier {
    /// The epoch, and whether the server was its primary, at the last update.
    role: (u64, bool),
    /// The notice that the driver has, and when it was given to the driver.
    given: Option<(BusyNotice, FreshTime)>,
}

impl Notifier {
    /// Updates the notice if the role has changed. Called each round, because a slow command may follow a change of role at once.
    #[inline]
    pub fn follow_role(&mut self, now_ms: FreshTime, leads: bool, local: &LocalVoter, cx: &mut Context) {
        if self.role != (local.identity.highest_epoch(), leads) {
            self.update(now_ms, leads, local, cx);
        }
    }

    /// Updates the notice. Called each tick. An unchanged notice is repeated, so that the driver picks up new credentials or certificates.
    pub fn update(&mut self, now_ms: FreshTime, leads: bool, local: &LocalVoter, cx: &mut Context) {
        let epoch = local.identity.highest_epoch();
        self.role = (epoch, leads);
        let notice = local.affiliation.group().filter(|_| leads || local.is_listed()).map(|group| BusyNotice {
            words: Request::Busy { group, epoch, sender: local.id(), leads }.words(),
            voters: if leads { followers(local, cx) } else { receivers(local, cx) },
        });
        let is_current = match (&self.given, &notice) {
            (Some((given, at_ms)), Some(notice)) => given == notice && now_ms - *at_ms < Timer::Survey.ms(),
            (None, None) => true,
            (Some(_), None) | (None, Some(_)) => false,
        };
        if !is_current {
            self.given = notice.clone().map(|notice| (notice, now_ms));
            cx.push(api::Action::Quorum(Action::NotifyWhenBusy(notice)));
        }
    }
}

/// The members that a busy primary notifies. Its spares and standbys could not otherwise tell its silence from a cut.
fn followers(local: &LocalVoter, cx: &Context) -> Vec<HostPort> {
    let (mut addresses, replicas) = (local.voter_addresses(), cx.node.replicas());
    let contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    let members = contacts.filter(|contact| contact.is_member).map(|contact| (contact.ip().to_owned(), contact.port));
    for address in members.chain(local.site_addresses()).filter(is_address) {
        if !addresses.contains(&address) {
            addresses.push(address);
        }
    }
    addresses
}

/// The other voters, and the primary, which need not be one of them.
fn receivers(local: &LocalVoter, cx: &Context) -> Vec<HostPort> {
    let mut addresses = local.voter_addresses();
    if let Some(primary) = cx.node.primary().filter(|primary| !addresses.contains(primary)) {
        addresses.push(primary.clone());
    }
    addresses
}
