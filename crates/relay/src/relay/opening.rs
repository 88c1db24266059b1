//! What the relay does when a session's handshake ends, or stays unanswered.

use super::{Relay, retries};
use crate::api::{Action, Origin, SessionId, named};
use crate::links::api::Carrier;
use crate::links::handshake::Outcome;
use crate::session::Phase;
use crate::session::link::Accepted;
use crate::session::refusals::{CERTIFIED, FULL, PROTECTED};
use crate::wire::closure::{Closure, Refusal};
use crate::wire::codes::Code;
use crate::wire::doubt::Resolution;
use crate::wire::introduction::{Answer, Supervision};
use alloc::format;
use base::HostPort;

impl Relay {
    pub(super) fn retry_handshakes(&mut self, now_ms: i64, carrier_of: &impl Fn(SessionId) -> Carrier) {
        let mut silent = self.retries.check(now_ms, &mut self.sessions, carrier_of, &mut self.actions);

        // The primary may have tied one of these links already. While there is no contact, only a new term can make it
        // close that link.
        let is_tying = self.view.group.is_some() && !self.settings.is_proxy;
        if !silent.is_empty() && is_tying && self.contact.is_idle() {
            self.contact.end_term(now_ms, &mut self.actions);
            silent = retries::repeatable(&self.sessions).collect();
        }

        for id in silent {
            self.sessions.get_mut(id).insist_on_replay();
            let deadline_ms = self.sessions.get(id).deadline_ms().expect("a handshake has a deadline");
            self.enter(now_ms, id, Phase::Waiting(deadline_ms));
            self.try_link(now_ms, id);
        }
    }

    /// Acts on the end of a handshake.
    pub(super) fn opened(&mut self, now_ms: i64, id: SessionId, mut outcome: Outcome) {
        if outcome.is_stranger(&self.view) {
            outcome = Outcome::Answered(Answer::Later(Code::Stranger.text().into()));
        } else if self.settings.is_proxy && outcome.lacks_heartbeats() {
            // Only the heartbeats would tell the proxy that this link is dead.
            outcome = Outcome::Answered(Answer::Later("it does not lead a commit quorum now".into()));
        }

        let session = self.sessions.get_mut(id);
        let Phase::Opening { deadline_ms, target, .. } = session.phase() else {
            unreachable!("only a handshake has an outcome");
        };
        let deadline_ms = *deadline_ms;
        let target = target.clone();
        let handshake = session.handshake();
        let rest = core::mem::take(&mut handshake.input);
        let is_of_term = handshake.term() == Some(self.contact.term());

        let route = self.route.as_mut().expect("a link is opened along a route");
        let is_primary = !matches!(
            outcome,
            Outcome::Full | Outcome::Answered(Answer::Follows(_) | Answer::Later(_) | Answer::Lapsed)
        );
        let frees_others = is_primary && route.confirm(id, &target);
        if is_primary {
            self.counters.note_success();
        }
        if let Outcome::Answered(Answer::Relaying { group: Some(group), later_epoch: Some(epoch), .. }) = &outcome {
            self.finder.note_later_epoch(group, *epoch, &mut self.actions);
        }

        match outcome {
            // The term has ended since the introduction, so the primary is about to close this link.
            Outcome::Answered(Answer::Relaying { supervision: Supervision::Tied, .. }) if !is_of_term => {
                self.enter(now_ms, id, Phase::Waiting(deadline_ms));
                self.try_link(now_ms, id);
            }
            Outcome::Answered(Answer::Relaying {
                run_id,
                history,
                supervision,
                has_messages,
                has_tracking,
                grant,
                resolution,
                ..
            }) => {
                let accepted = Accepted { target, run_id, history, supervision, has_messages, has_tracking, grant };
                self.accept(now_ms, id, accepted, resolution.map(|resolution| *resolution), &rest);
            }
            Outcome::Answered(Answer::Lapsed) => {
                route.fail(now_ms, id, &target);
                self.enter(now_ms, id, Phase::Waiting(deadline_ms));
                if is_of_term {
                    self.lapse(now_ms);
                }
            }
            Outcome::Answered(Answer::NeedsScripts(_)) => {
                self.cut(now_ms, id, Closure::Refused, "the primary refuses its scripts");
            }
            Outcome::Plain { is_open } => self.relay_plainly(now_ms, id, is_open),
            Outcome::Answered(Answer::Follows(next)) => {
                self.counters.note_failure(&target, &format!("it follows {}", named(&next)));
                route.redirect(now_ms, id, &target, next);
                self.enter(now_ms, id, Phase::Waiting(deadline_ms));
                self.try_link(now_ms, id);
            }
            // Retry: the stale connections from before a failover are about to close and make room.
            Outcome::Full if session.client().origin == Origin::Moved => {
                let answer = Answer::Later("maxclients is reached, here or there".into());
                self.opened(now_ms, id, Outcome::Answered(answer));
            }
            Outcome::Full => self.close(now_ms, id, Some(FULL)),
            Outcome::Answered(Answer::Later(why)) => {
                if matches!(Code::of(&why), Some(Code::Stranger | Code::OtherName)) {
                    self.actions.push_back(Action::Avoid(id));
                }
                self.counters.note_failure(&target, &why);
                route.fail(now_ms, id, &target);
                let phase = if session.client().has_ended { Phase::Closing } else { Phase::Waiting(deadline_ms) };
                self.enter(now_ms, id, phase);
            }
            Outcome::Answered(Answer::Denied(why)) => {
                let error = format!("DENIED {why}");
                self.actions.push_back(Action::Note(format!(
                    "{}: {}",
                    session.client().address,
                    base::text::as_line(&error)
                )));
                self.close(now_ms, id, Some(&error));
            }
            Outcome::Answered(Answer::Gone(why)) => {
                self.cut(now_ms, id, Refusal::parse(&why).closure(), &base::text::as_line(&why));
            }
        }

        if frees_others {
            self.tick(now_ms);
        }
    }

    /// A primary has taken the session. `frames` have come with its answer.
    fn accept(&mut self, now_ms: i64, id: SessionId, accepted: Accepted, found: Option<Resolution>, frames: &[u8]) {
        if self.sessions.get(id).resume().needs_replay() && !accepted.has_messages {
            let why = "the new primary does not replay the messages that it has missed";
            return self.cut(now_ms, id, Closure::State, why);
        }
        if self.sessions.get(id).is_tracking() && !accepted.has_tracking {
            return self.cut(now_ms, id, Closure::State, "the new primary has not confirmed its mode of tracking");
        }
        if !self.resolve(now_ms, id, found) {
            return;
        }

        if accepted.supervision == Supervision::Tied {
            self.note_tie(now_ms, &accepted.target, &accepted.run_id);
        }
        if self.settings.is_proxy && self.silent_links.note_primary(&accepted.run_id) {
            self.leave_former_primaries(now_ms, &accepted.run_id);
        }

        let session = self.sessions.get_mut(id);
        self.counters.counts.moved += u64::from(session.client().origin == Origin::Moved);
        session.deduct_move(now_ms, &self.settings);
        session.accept(now_ms, accepted);
        self.silent_links.note_link(now_ms, (id, session), &self.finder.news.fences);
        self.sessions.note_deadline(id);
        self.read(now_ms, id, frames);
    }

    /// The primary has no relay support, so it can take only a new client.
    fn relay_plainly(&mut self, now_ms: i64, id: SessionId, is_open: bool) {
        let session = self.sessions.get_mut(id);
        match session.client().origin {
            Origin::Moved => self.cut(now_ms, id, Closure::Refused, "the new primary cannot continue a session"),
            Origin::Certified => self.close(now_ms, id, Some(CERTIFIED)),
            Origin::New if is_open && self.settings.is_protected && !session.client().is_local => {
                self.close(now_ms, id, Some(PROTECTED));
            }
            Origin::New => {
                session.become_plain();
                self.sessions.note_deadline(id);
            }
        }
    }

    /// A primary has tied a link, so the contact passes to it. The links that are tied to an earlier primary must
    /// leave. They do so first, while the contact still knows how long their primary has been silent.
    pub(super) fn note_tie(&mut self, now_ms: i64, target: &HostPort, run_id: &str) {
        if !self.contact.is_with(run_id) {
            for id in self.sessions.ids() {
                if let Some(Phase::Framed(link)) = self.sessions.find_mut(id).map(|session| session.phase())
                    && link.is_tied
                    && link.report_wait.is_none()
                    && link.run_id != run_id
                {
                    self.leave_soon(now_ms, id);
                }
            }
        }

        self.contact.note_tie(now_ms, (target, run_id), &self.settings, &mut self.actions);
    }

    /// Rule 27: another primary has accepted a session of the proxy, perhaps by a redirect that the finder does not
    /// know yet. The silent links and the tracking sessions of former primaries leave now, before the new session can
    /// write.
    fn leave_former_primaries(&mut self, now_ms: i64, run_id: &str) {
        for id in self.sessions.ids() {
            let Some(session) = self.sessions.find_mut(id) else { continue };
            let stays =
                matches!(session.phase(), Phase::Framed(link) if link.report_wait.is_none() && link.run_id != run_id);
            let is_silent = session.hearing().is_some_and(|hearing| hearing.has_missed_beats(now_ms));
            if stays && (is_silent || session.is_tracking()) {
                self.leave_soon(now_ms, id);
            }
        }
    }
}
