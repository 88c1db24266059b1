//! An introduction comes in, and an answer goes out.

#![expect(clippy::result_large_err, reason = "a refusal is an `Answer` too, so boxing it would not shrink the result")]

use super::doubts::{self, Receipts};
use super::liveness::{Liveness, Purpose, usable_tie};
use super::replays::Replays;
use super::server::{Bringer, Engine, LoginFailure};
use super::watches::{MovedWatches, hides_changes};
use relay::mutants::{Mutant, breaks};
use relay::{Answer, Code, Grant, Introduction, LinkDoubt, Resolution, Script, SessionToken, State, Supervision, Tie};
use relay::{Heard, NoReplay, RestoreError, Transaction, Unproven};
use resp::Protocol;

/// The reason with which a primary refuses a session whose link it has closed on purpose.
pub const CLOSED_ON_PURPOSE: &str = "The primary has closed the session";

/// What a primary sends for an introduction.
#[derive(Debug)]
pub struct Response {
    /// The answer.
    pub answer: Answer,
    /// The messages that the session has missed. They are its first output, and wait for their commit like any message.
    pub replay: Vec<u8>,
}

impl From<Answer> for Response {
    fn from(answer: Answer) -> Self {
        Self { answer, replay: Vec::new() }
    }
}

/// One introduction on its way through the primary's checks.
pub struct Admission<'a, E: Engine> {
    pub now_ms: i64,
    pub run_id: &'a str,
    pub liveness: &'a mut Liveness<E::Link, E::Socket>,
    pub receipts: &'a mut Receipts,
    pub replays: &'a mut Replays<E::Link>,
    pub watches: &'a mut MovedWatches,
    pub engine: &'a mut E,
}

impl<E: Engine> Admission<'_, E> {
    /// Makes the caller the introduced session, unless the answer is a refusal.
    pub fn answer(mut self, introduction: Introduction) -> Result<Response, LoginFailure> {
        self.engine.catch_up();

        let Some(state) = State::decode(&introduction.token.state) else {
            return Ok(refusal_of(RestoreError::Malformed).into());
        };
        if let Some(refusal) = self.refuse_elsewhere(&introduction) {
            return Ok(refusal.into());
        }
        if introduction.is_of_proxy() {
            self.engine.log_in_proxied(&state)?;
        }

        Ok(self.admit(introduction, state).unwrap_or_else(Response::from))
    }

    /// The answer, if this server is not the primary that the relay is looking for.
    fn refuse_elsewhere(&self, introduction: &Introduction) -> Option<Answer> {
        let member = self.engine.member();
        let is_stranger = match &introduction.group {
            Some(group) => member.group().is_none_or(|own| format!("{own:016x}") != *group),
            None => introduction.is_of_proxy(),
        };

        if let Some(name) = self.engine.name_that_excludes(introduction.group_name.as_deref().unwrap_or_default()) {
            Some(Answer::Later(format!("{} '{name}'", Code::OtherName.text())))
        } else if is_stranger {
            Some(Answer::Later(Code::Stranger.text().into()))
        } else if !member.status(self.now_ms).takes_sessions() {
            let later = || Answer::Later("it does not serve as a primary now".into());
            Some(member.primary().cloned().map_or_else(later, Answer::Follows))
        } else if member.quorum_epoch() < introduction.epoch {
            Some(Answer::Later("it is a replaced primary, since a later epoch has served".into()))
        } else {
            None
        }
    }

    /// The error is the refusal.
    fn admit(&mut self, introduction: Introduction, mut state: State) -> Result<Response, Answer> {
        // A lapse explains a lost link, so look at the tie first.
        let tie = self.admit_tie(&introduction)?;
        let has_messages = self.grants_messages(&introduction);
        let is_later = |own: &u64| introduction.epoch.is_some_and(|named| *own > named);
        let later_epoch = self.engine.member().quorum_epoch().filter(is_later);

        let Introduction { address, mut token, lost, group, wants_receipts, doubt, earlier, .. } = introduction;
        let history = self.engine.member().history().id.to_string();

        // A primary that steps down closes links too, and may win the next election.
        let last_history =
            doubt.as_ref().map(|doubt| &doubt.history).or(token.heard.as_ref().map(|heard| &heard.history));
        if lost.as_deref() == Some(self.run_id) && last_history.is_none_or(|last| *last == history) {
            return Err(Answer::Gone(CLOSED_ON_PURPOSE.into()));
        }

        let bringer = match &address {
            Some(address) => {
                self.check_for_server(address, &token.scripts)?;
                // A user who may change users could become any of them, so such a relay may vouch for its client.
                Bringer::Server { may_vouch: self.engine.may_change_users() }
            }
            None => {
                self.engine.check_rights(&state, &token).map_err(refusal_of)?;
                if let Some(tag) = earlier {
                    doubts::fence(tag, self.engine);
                }
                self.engine.strip_claims(&mut state, &mut token);
                Bringer::Proxy(earlier)
            }
        };

        let mut resolution = None;
        if let Some(doubt) = &doubt {
            let found = self.resolve(&state, doubt, bringer)?;
            // Rule 12: the receipt has proven that this server has all of the session's answered writes.
            if found.written > 0 {
                // Rule 38: a receipt does not tell which messages have come before its reply.
                if token.heard.is_some() {
                    return Err(Answer::Gone(Unproven::State.to_string()));
                }

                token.written = found.written;
                state.history = history.clone().into();
                // Rule 34: a receipt at rest has no transaction.
                if !breaks(Mutant::KeepsEndedTransaction) {
                    state.transaction = Transaction::default();
                }
            }
            resolution = Some(Box::new(found));
        }

        // Rule 32: after the script the stream will tell, while the session's `EXEC` would have to fail now.
        if state.transaction.has_watched && state.watches.is_some() && hides_changes(self.engine) {
            return Err(Answer::Later("it is running a long script, and cannot check watched keys".into()));
        }
        self.watches.judge(self.now_ms, &mut state, self.receipts, self.engine);

        // The engine restores the whole mode, or refuses the session.
        let has_tracking = state.tracking_mode.is_some();
        let mut replay = Vec::new();
        match &token.heard {
            Some(heard) if has_messages && address.is_none() => {
                replay = self.replay(heard, &state, &token)?;
                // A planned failover may have announced this subscriber, and publishers wait for it.
                self.engine.admit_subscriber(state.id, &token.subscriptions, bringer);
                restore((state, &token), address, bringer, self.engine).map_err(refusal_of)?;
            }
            Some(_) | None => resume((state, &token), address, bringer, self.engine).map_err(refusal_of)?,
        }

        let grant = if wants_receipts { self.grant() } else { None };
        let supervision = match (&tie, bringer, grant) {
            (Some(tie), ..) => {
                self.liveness.tie_caller(tie, Purpose::Session, self.engine);
                Supervision::Tied
            }
            (None, Bringer::Proxy(_), Some(grant)) => {
                self.liveness.watch(grant.tag);
                Supervision::Heard
            }
            (None, ..) => Supervision::None,
        };

        let run_id = self.run_id.into();
        let resolution = grant.and(resolution);
        let answer = Answer::Relaying {
            run_id,
            history,
            group,
            supervision,
            has_messages,
            has_tracking,
            later_epoch,
            resolution,
            grant,
        };
        Ok(Response { answer, replay })
    }

    /// Rule 35: whether the link's messages get receipts, and a proxy's subscriber can resume.
    fn grants_messages(&self, introduction: &Introduction) -> bool {
        let gets_receipts = introduction.wants_receipts
            && self.engine.options().writes_receipts
            && self.engine.member().commit_offset().is_some();
        gets_receipts && self.engine.commits_messages()
    }

    /// Rule 40: the messages that a proxy's subscriber has missed.
    fn replay(&mut self, heard: &Heard, state: &State, token: &SessionToken) -> Result<Vec<u8>, Answer> {
        // The script's messages have been delivered to the others, and are not in the stream yet.
        if self.engine.is_script_suspended() {
            return Err(Answer::Later("it is running a long script, and cannot replay messages".into()));
        }

        self.engine.catch_up();
        self.receipts.observe(self.now_ms, self.engine.member(), self.engine.options().timeout_ms);
        self.replays.observe(self.now_ms, self.receipts.inherited(), self.engine);

        let protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
        match self.replays.replay(
            self.now_ms,
            (heard, &token.subscriptions, protocol),
            self.receipts.inherited(),
            self.engine,
        ) {
            Some(Ok(replay)) => Ok(replay),
            Some(Err(NoReplay::NoRoom)) => Err(Answer::Later("other subscribers are catching up".into())),
            Some(Err(NoReplay::Backlog)) => Err(Answer::Gone(Code::OldMessages.text().into())),
            Some(Err(NoReplay::ChangedUser)) => {
                Err(Answer::Gone("The session's user may have been changed since a message that it has missed".into()))
            }
            Some(Err(NoReplay::Size)) => Err(Answer::Gone(Code::ManyMessages.text().into())),
            Some(Err(NoReplay::Subscription)) | None => Err(refusal_of(RestoreError::MissedMessage)),
        }
    }

    /// The tie of the link, if it gets one. A primary logs in at a tie's address, so a proxy gets none.
    fn admit_tie(&mut self, introduction: &Introduction) -> Result<Option<Tie>, Answer> {
        if introduction.is_of_proxy() {
            return Ok(None);
        }

        let tie = introduction.tie.clone().and_then(|tie| usable_tie(tie, self.engine));
        if let Some(tie) = &tie {
            self.liveness.admit(self.now_ms, tie, self.engine).map_err(|_| Answer::Lapsed)?;
        }
        Ok(tie)
    }

    /// Whether a client at this address may connect, and whether its scripts are at hand.
    fn check_for_server(&self, address: &str, scripts: &[Script]) -> Result<(), Answer> {
        let is_missing = |script: &Script| !self.engine.has_script(&script.sha);

        if self.engine.is_protected_from(address) {
            Err(Answer::Denied("The primary runs in protected mode, and has no password for the default user".into()))
        } else if scripts.iter().any(|script| is_missing(script) && script.text.is_none()) {
            Err(Answer::NeedsScripts(scripts.iter().map(is_missing).collect()))
        } else if self.engine.is_script_suspended() && scripts.iter().any(is_missing) {
            Err(Answer::Later("it is running a long script, and cannot load another".into()))
        } else {
            Ok(())
        }
    }

    fn resolve(&mut self, state: &State, doubt: &LinkDoubt, bringer: Bringer) -> Result<Resolution, Answer> {
        self.engine.log_in(state, bringer).map_err(refusal_of)?;

        self.receipts.resolve(self.now_ms, state, doubt, self.engine).map_err(|unproven| match unproven {
            Unproven::NotYet => Answer::Later(unproven.to_string()),
            Unproven::Backlog | Unproven::Reply | Unproven::State => Answer::Gone(unproven.to_string()),
        })
    }

    /// Rule 1: the tag of a new link. Outside a commit quorum no receipt would prove anything.
    fn grant(&mut self) -> Option<Grant> {
        self.engine.member().commit_offset()?;

        let settled = self.engine.options().writes_receipts.then(|| self.engine.member().offset());
        Some(Grant { tag: self.engine.new_tag(), settled })
    }
}

/// Makes the caller the session of this state and this token. The check is the same for relayed and local sessions.
///
/// # Errors
/// If the session does not fit this server.
pub fn resume(
    (state, token): (State, &SessionToken),
    address: Option<String>,
    bringer: Bringer,
    engine: &mut impl Engine,
) -> Result<(), RestoreError> {
    if !token.subscriptions.is_empty() {
        // The engine knows only the messages since its own promotion, so the session must come from the primary before it.
        let is_from_predecessor = engine.member().history().second_id.as_str().as_bytes() == state.history;
        let has_missed_nothing =
            is_from_predecessor && engine.admit_subscriber(state.id, &token.subscriptions, bringer);
        if !has_missed_nothing {
            return Err(RestoreError::MissedMessage);
        }
    }

    restore((state, token), address, bringer, engine)
}

/// The same for a session that is known to miss no message.
fn restore(
    (state, token): (State, &SessionToken),
    address: Option<String>,
    bringer: Bringer,
    engine: &mut impl Engine,
) -> Result<(), RestoreError> {
    // Without its last write here, the client would not see that write, although `WAIT` would confirm it.
    if token.written > 0 && !engine.member().holds(&state.history, token.written) {
        return Err(RestoreError::LostWrite);
    }

    let state = State { history: engine.member().history().id.as_str().into(), ..state };
    engine.restore((state, token), address, bringer)
}

fn refusal_of(unfit: RestoreError) -> Answer {
    if unfit == RestoreError::Unvouched { Answer::Denied(unfit.to_string()) } else { Answer::Gone(unfit.to_string()) }
}
