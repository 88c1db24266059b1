//! What a new [`View`] means for each session.

use crate::api::{Place, View};
use crate::replica::contact::Contact;
use crate::session::link::Link;
use crate::session::report_wait::ReportWait;
use crate::session::{Phase, Session};
use base::HostPort;

/// What a session does about the change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Nothing,
    /// The session will run on this server, so it need not wait for its first bytes.
    Begin,
    /// It gives its handshake up, and waits until this time.
    Wait(i64),
    /// Its primary is still the group's, so it forwards requests again.
    Stay,
    /// The group has another primary.
    Leave,
    /// Its primary has no relay support, and may no longer be one.
    Cut,
}

/// The difference between two views.
#[derive(Debug)]
pub struct ViewChange {
    new: View,
    /// The server that this one has followed, and the one that it follows now or has followed last.
    former: Option<HostPort>,
    followed: Option<HostPort>,
    has_new_history: bool,
    has_lost_link: bool,
    is_proxy: bool,
}

impl ViewChange {
    pub fn new(old: &View, new: View, former: Option<HostPort>, is_proxy: bool) -> Self {
        let followed = match &new.place {
            Place::Via(followed) => Some(followed.clone()),
            Place::Here => None,
            Place::Unknown => former.clone(),
        };
        let has_new_history = new.history != old.history;
        let has_lost_link = old.is_linked && !new.is_linked;

        Self { new, former, followed, has_new_history, has_lost_link, is_proxy }
    }

    /// Where the next route begins.
    pub fn followed(&self) -> Option<&HostPort> {
        self.followed.as_ref()
    }

    /// Whether the primary may be another one.
    pub fn ends_route(&self) -> bool {
        self.has_turned() || self.has_new_history
    }

    fn has_turned(&self) -> bool {
        self.followed != self.former
    }

    pub fn reaction(&self, session: &Session, contact: &Contact) -> Reaction {
        let is_here = self.new.place == Place::Here;
        match session.phase() {
            Phase::Fresh if is_here => Reaction::Begin,
            Phase::Opening { is_connected: true, .. } if !is_here && !session.resume().can_repeat_handshake() => {
                Reaction::Nothing
            }
            // The handshake's target may never answer.
            Phase::Opening { deadline_ms, .. } if self.ends_route() => Reaction::Wait(*deadline_ms),
            // The server follows the same primary, perhaps by way of another replica now.
            Phase::Framed(link) if self.new.is_linked && link.history == self.new.history => {
                let may_resume =
                    |wait: ReportWait| !link.is_tied || contact.is_with(&link.run_id) && !wait.is_extended();
                if link.report_wait.is_some_and(may_resume) { Reaction::Stay } else { Reaction::Nothing }
            }
            Phase::Framed(link) if link.report_wait.is_none() && self.is_outdated(link) => Reaction::Leave,
            // A primary without relay support shows a change of its role only by dropping its replicas.
            Phase::Plain if self.has_turned() || self.has_lost_link => Reaction::Cut,
            Phase::Fresh | Phase::Waiting(_) | Phase::Opening { .. } => Reaction::Nothing,
            Phase::Framed(_) | Phase::Plain | Phase::Closing => Reaction::Nothing,
        }
    }

    fn is_outdated(&self, link: &Link) -> bool {
        if Some(&link.target) == self.followed.as_ref() {
            // A proxy has no contact that would end its links to an earlier process at the same address.
            return self.is_proxy && self.has_new_history;
        }

        let is_former = self.has_turned() && Some(&link.target) == self.former.as_ref();
        self.new.place == Place::Here || is_former || self.has_new_history && link.history != self.new.history
    }
}
