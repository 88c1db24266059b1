//! Rules 23, 24 and 26: what a proxy does with a link that falls silent while the group keeps its primary.
//!
//! TCP resumes after a short cut, so the proxy keeps the link. But a NAT that has forgotten the link never lets it
//! resume. So the sessions that lose nothing by a move take a new link as soon as a new connection reaches the primary.
//!
//! | the session | when the primary answers elsewhere | when nobody has answered for 3 s | after 30 s |
//! |---|---|---|---|
//! | gets invalidations | is closed after 3 s | is closed | is closed |
//! | has lost its client | is closed and fenced | is closed and fenced | is closed and fenced |
//! | waits for an element | keeps its link | keeps its link | moves |
//! | is a subscriber, or cannot move | keeps its link | keeps its link | is closed |
//! | has an unanswered write | moves, once its trunk has had the time to resume | keeps its link | moves |
//! | any other | moves | moves with its next request, if it has none open | moves |

use crate::api::{Action, LinkId, SessionId, Settings};
use crate::links::api::Carrier;
use crate::mutants::{Mutant, breaks};
use crate::proxy::fences::Fences;
use crate::proxy::finder::Finder;
use crate::session::client::GIVEN_UP_MS;
use crate::session::hearing::{Hold, MISSED_MS, Silence};
use crate::session::table::SessionTable;
use crate::session::{Loss, Phase, Session};
use crate::wire::contact::{BEAT_MS, LAPSE_MS, SILENT_MS};
use alloc::collections::{BTreeSet, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;

/// A silent link is given up after this time.
const KEEP_MS: i64 = 30_000;
/// A trunk that retransmits each second has resumed so long after the end of a cut, unless it is dead.
const RESUME_MS: i64 = 1000 + BEAT_MS;

/// What the relay does with a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// The session has left its link, and waits for a new one.
    Move,
    /// Close the session, whose client has left.
    End,
    /// Close the session, for this reason.
    Cut(&'static str),
    /// Give the link up. The session moves if it can.
    GiveUp,
    /// Close the session, since no primary has confirmed the fences that its link waits for.
    TimeOut,
}

/// The silent links of a proxy, and its links that wait for fences.
#[derive(Debug, Default)]
pub struct SilentLinks {
    /// The run ID of the primary that has last accepted a session.
    primary: String,
    /// When all links are next checked. `None` while the proxy has no session.
    due_ms: Option<i64>,
    /// The last check was left out, because the proxy had stalled.
    was_excused: bool,
    /// The sessions with a link whose clients send nothing more.
    leavers: BTreeSet<SessionId>,
    /// The sessions whose links are held, each with the time since when.
    held: Vec<(SessionId, i64)>,
}

/// The parts of the relay that these checks work on.
type Parts<'a> = (&'a mut SessionTable, &'a mut Finder, &'a mut VecDeque<Action>);

impl SilentLinks {
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.due_ms
    }

    /// Whether [`SilentLinks::listen`] has work.
    #[inline]
    pub fn is_due(&self, now_ms: i64) -> bool {
        !self.held.is_empty() || self.due_ms.is_some_and(|due_ms| now_ms >= due_ms)
    }

    /// The primary with this run ID takes a session. Returns whether another one took the last session.
    pub fn note_primary(&mut self, run_id: &str) -> bool {
        let is_other = self.primary != run_id;
        if is_other {
            self.primary = run_id.into();
        }
        is_other
    }

    /// A primary has just taken this session.
    pub fn note_link(&mut self, now_ms: i64, (id, session): (SessionId, &mut Session), fences: &Fences) {
        let has_ended = session.client().has_ended;
        let Some(hearing) = session.hearing() else { return };
        self.due_ms.get_or_insert(now_ms);

        if self.leavers.is_empty() && !fences.has_open_requests() || breaks(Mutant::RunsBeforeFence) {
            hearing.hold = Hold::None;
        } else {
            self.held.push((id, now_ms));
        }
        if has_ended {
            self.leavers.insert(id);
        }
    }

    /// The client of a session with a link sends nothing more.
    pub fn note_end(&mut self, now_ms: i64, (id, session): (SessionId, &mut Session)) {
        // A client that merely half-closes its connection does so right after its last request. One that has waited
        // first has given up.
        let has_given_up = session.client().unanswered_ms(now_ms) >= GIVEN_UP_MS;
        if let Some(hearing) = session.hearing() {
            hearing.is_suspect |= has_given_up;
            self.leavers.insert(id);
        }
    }

    /// A session is about to enter this phase, which has no link.
    pub fn note_phase(
        &mut self,
        now_ms: i64,
        (id, session): (SessionId, &mut Session),
        next: &Phase,
        fences: &mut Fences,
    ) {
        self.leavers.remove(&id);
        if session.hearing().is_some_and(|hearing| hearing.is_held()) {
            self.held.retain(|(other, _)| *other != id);
        }

        // Only a session that ends needs a fence. One that continues names its last link in its next introduction.
        if matches!(next, Phase::Closing) {
            session.note_open_request();
            let may_deliver = session.hearing().is_some_and(|hearing| now_ms - hearing.heard_ms < SILENT_MS);
            if let Some(link) = session.take_unfenced() {
                fences.add(now_ms, link, may_deliver);
            }
        }
    }

    /// Lets an idle session leave a link that is cut off, so that its next request is not lost in that link. Returns
    /// whether the session has left.
    #[inline]
    pub fn leaves_before_request(session: &mut Session, settings: &Settings) -> bool {
        session.hearing().is_some_and(|hearing| hearing.silence == Silence::CutOff)
            && session.is_at_rest()
            && session.detach(settings, Loss::GivenUp).is_ok()
    }

    /// Checks all links if that is due. Then releases the held links that need not wait any longer.
    pub fn listen(
        &mut self,
        now_ms: i64,
        (sessions, finder, actions): Parts,
        settings: &Settings,
        carrier_of: &impl Fn(SessionId) -> Carrier,
    ) -> Vec<(SessionId, Step)> {
        // Each step ends a link, so the relay must take these steps before the holds are reviewed.
        let mut steps = Vec::new();
        if self.due_ms.is_some_and(|due_ms| now_ms >= due_ms) {
            steps = self.check_links(now_ms, (sessions, finder, actions), settings, carrier_of);
        }
        if steps.is_empty() && !self.held.is_empty() {
            steps = self.review_holds(now_ms, (sessions, finder, actions), settings, carrier_of);
        }
        steps
    }

    fn check_links(
        &mut self,
        now_ms: i64,
        (sessions, finder, actions): Parts,
        settings: &Settings,
        carrier_of: &impl Fn(SessionId) -> Carrier,
    ) -> Vec<(SessionId, Step)> {
        // After a stall of the proxy the heartbeats may be waiting unread, so the next check decides.
        let has_stalled = self.due_ms.is_some_and(|due_ms| now_ms - due_ms > BEAT_MS);
        self.was_excused = has_stalled && !self.was_excused;
        self.due_ms = sessions.iter().next().map(|_| now_ms + BEAT_MS);
        actions.push_back(Action::BeatTrunks);

        let mut steps = Vec::new();
        for id in sessions.ids() {
            let Some(session) = sessions.find_mut(id) else { continue };
            let is_heard =
                catch_up(now_ms, session, carrier_of(id)).is_none_or(|heard_ms| now_ms - heard_ms < MISSED_MS);
            if is_heard || self.was_excused {
                continue;
            }

            let step = judge(now_ms, session, finder, settings);
            match step {
                Some(Step::Move) => actions.push_back(Action::Bypass(id)),
                Some(Step::GiveUp) => actions.push_back(Action::Abort(id)),
                Some(Step::End | Step::Cut(_) | Step::TimeOut) | None => {}
            }
            steps.extend(step.map(|step| (id, step)));
        }

        let moving = steps.iter().filter(|(_, step)| *step == Step::Move).count();
        if moving > 0 {
            actions.push_back(Action::Moving(moving));
        }
        steps
    }

    fn review_holds(
        &mut self,
        now_ms: i64,
        (sessions, finder, actions): Parts,
        settings: &Settings,
        carrier_of: &impl Fn(SessionId) -> Carrier,
    ) -> Vec<(SessionId, Step)> {
        // A client that has only half-closed its connection gets its replies, unless its request may be stuck.
        let mut steps = Vec::new();
        let mut leavers_heard_ms = i64::MAX;
        for &id in &self.leavers {
            let session = sessions.get_mut(id);
            let heard_ms = catch_up(now_ms, session, carrier_of(id));
            let Some(heard_ms) = heard_ms.filter(|_| session.has_open_request()) else { continue };

            leavers_heard_ms = leavers_heard_ms.min(heard_ms);
            if session.hearing().is_some_and(|hearing| hearing.may_be_stuck(now_ms)) {
                steps.push((id, Step::End));
            }
        }
        if !steps.is_empty() {
            return steps;
        }

        let confirmed_mark = finder.news.fences.confirmed_mark();
        let mut hurried_mark = None;
        self.held.retain(|&(id, since_ms)| {
            let session = sessions.get_mut(id);
            let is_suspect = session.hearing().is_some_and(|hearing| hearing.is_suspect);
            if session.client().has_ended && (is_suspect || now_ms - since_ms >= GIVEN_UP_MS) {
                steps.push((id, Step::End));
                return true;
            }

            let hearing = session.hearing().expect("a held session has its link");
            if matches!(hearing.hold, Hold::Leavers(began_ms) if leavers_heard_ms >= began_ms) {
                hearing.hold = Hold::Fences(*hurried_mark.get_or_insert_with(|| finder.news.fences.hurry(now_ms)));
            }

            if matches!(hearing.hold, Hold::Fences(mark) if confirmed_mark >= mark) {
                hearing.hold = Hold::None;
                actions.push_back(Action::Poll(LinkId::Session(id)));
            } else if now_ms - since_ms >= settings.timeout_ms {
                steps.push((id, Step::TimeOut));
            }
            hearing.is_held()
        });
        steps
    }
}

/// Counts the bytes of a link's trunk as the link's own. Returns when the link was last heard, unless it has no
/// heartbeats or waits for a report.
fn catch_up(now_ms: i64, session: &mut Session, carrier: Carrier) -> Option<i64> {
    if session.link()?.report_wait.is_some() {
        return None;
    }

    let is_unread = session.client().is_behind();
    let hearing = session.hearing()?;

    match carrier {
        Carrier::Trunk(heard_ms) => hearing.hear(heard_ms),
        // The proxy does not read the socket of a client that is behind.
        Carrier::Socket if is_unread => hearing.hear(now_ms),
        Carrier::Socket | Carrier::OpeningTrunk => {}
    }
    Some(hearing.heard_ms)
}

/// What becomes of a session whose link has missed its heartbeats.
fn judge(now_ms: i64, session: &mut Session, finder: &Finder, settings: &Settings) -> Option<Step> {
    let before = session.hearing()?.silence;
    if matches!(before, Silence::Overtaken(at_ms) if now_ms - at_ms < RESUME_MS) && awaits_trunk(session, settings) {
        return None;
    }

    let hearing = session.hearing()?;
    let silent_ms = now_ms - hearing.heard_ms;
    let is_passed_over = matches!(before, Silence::Overtaken(_) | Silence::Kept);
    hearing.silence = if is_passed_over {
        Silence::Kept
    } else if finder.served_ms().is_some_and(|served_ms| served_ms - hearing.heard_ms >= MISSED_MS) {
        Silence::Overtaken(now_ms)
    } else if silent_ms >= LAPSE_MS && !finder.is_vouched(now_ms) {
        Silence::CutOff
    } else {
        Silence::Unexplained
    };
    let is_broken = is_passed_over || hearing.silence == Silence::CutOff;

    if silent_ms >= KEEP_MS || is_broken && silent_ms >= LAPSE_MS && breaks(Mutant::DropsSilentLinks) {
        Some(Step::GiveUp)
    } else if is_broken && session.client().has_ended {
        Some(Step::End)
    } else if is_broken && session.is_tracking() && silent_ms >= LAPSE_MS {
        Some(Step::Cut("its link is silent, so its cache may be stale"))
    } else if matches!(before, Silence::Overtaken(_)) && session.can_move(settings) {
        session.detach(settings, Loss::GivenUp).is_ok().then_some(Step::Move)
    } else {
        None
    }
}

/// Rule 24: whether a session waits for its trunk although the primary answers elsewhere. No receipt may hold the reply
/// to its write, such as a long job that `RPOP` has taken.
fn awaits_trunk(session: &mut Session, settings: &Settings) -> bool {
    let can_wait = !session.client().has_ended && !session.is_tracking();
    settings.retransmits_each_second && can_wait && session.has_open_write(settings)
}
