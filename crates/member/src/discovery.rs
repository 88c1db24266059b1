//! Role discovery: a restarted primary asks its sentinels for the primary before it serves.
//!
//! The sentinels may have promoted another server meanwhile. Until they reach the restarted server, it would take writes that are discarded
//! when it becomes a replica.
//!
//! | the server asks | it follows the primary named by | it waits at most |
//! |---|---|---|
//! | the sentinels that `sentinel-hint` names | a majority of the sentinels that answer | [`Timer::AskNamedSentinels`] |
//! | otherwise, its earlier sentinels | a majority of *all* of them, if that primary was its replica | [`Timer::AskKnownSentinels`] |
//!
//! A server follows no earlier sentinels if most of them show that they have forgotten it, and none lists it. An
//! operator has removed it with `SENTINEL RESET`, so no sentinel would demote it.
//!
//! The server asks while it loads its files. A failover can happen during a long load, so a server that was confirmed early asks again.
//!
//! Without a decision the server serves as configured, because a start must never need a sentinel. But a sentinel that refuses to answer
//! is running and may have chosen another primary, so the role is [`Verdict::Unconfirmed`] then.

use crate::api::{Action, HostPort};
use crate::context::Context;
use crate::provisional::Provisional;
use crate::sentinels::KnownSentinels;
use base::restart_timers::Timer;
use repl::mutants::{Mutant, breaks};

/// What came of asking one sentinel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    /// This server is the primary.
    Ours,
    /// Another server is the primary.
    Other(HostPort),
    /// The sentinel names no primary, for this reason.
    Nobody(String),
    /// The sentinel is running, and refuses to answer for this reason.
    Refused(String),
    /// The sentinel could not be reached.
    Silent,
    /// The driver could not try, for this reason.
    Unasked(String),
}

impl Answer {
    fn names_primary(&self) -> bool {
        match self {
            Self::Ours | Self::Other(_) => true,
            Self::Nobody(_) | Self::Refused(_) | Self::Silent | Self::Unasked(_) => false,
        }
    }
}

/// The result of role discovery.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The sentinels agree that this server is the primary.
    Primary,
    /// The sentinels have not named a primary.
    Silent,
    /// The sentinels could not be asked, although they may be running.
    Unconfirmed,
    /// The sentinels name a server that this server does not know.
    Stranger,
    /// The sentinels name another server, and no longer know this one.
    Removed,
    /// The sentinels name this server's successor.
    Follow(HostPort),
}

/// A role discovery in progress.
#[derive(Debug)]
pub(crate) struct Discovery {
    /// The sentinels' name for the primary.
    name: String,
    sentinels: Vec<HostPort>,
    is_timed_out: bool,
    /// When the question was repeated.
    repeated_ms: Option<i64>,
    /// The only servers that may be followed. `None` with `sentinel-hint`, whose sentinels may name any server.
    replicas: Option<Vec<HostPort>>,
    /// The file that names the remembered sentinels.
    file: String,
    answers: Vec<Answer>,
    /// For each sentinel that names another server, whether it may know this one.
    listings: Vec<bool>,
    /// The primary that a majority of the sentinels has named.
    /// It is kept here while the driver resolves host names to compare it with `replicas`.
    matching: Option<HostPort>,
}

/// The primary that more than half of `from` sentinels name.
fn majority(answers: &[Answer], from: usize) -> Option<Answer> {
    let count = |wanted: &Answer| answers.iter().filter(|answer| *answer == wanted).count();
    answers.iter().filter(|answer| answer.names_primary()).find(|answer| count(answer) > from / 2).cloned()
}

impl Discovery {
    /// Asks the sentinels, if there are any to ask.
    pub fn begin(
        cx: &mut Context,
        hint: Option<(String, Vec<HostPort>)>,
        known: &KnownSentinels,
        file: String,
    ) -> Option<Self> {
        let (name, sentinels, replicas) = match hint {
            Some((name, sentinels)) => (name, sentinels, None),
            None if known.was_watched_primary() => (known.name().to_owned(), known.sentinels(), Some(known.replicas())),
            None => return None,
        };
        let this = Self {
            name,
            sentinels,
            is_timed_out: false,
            repeated_ms: None,
            replicas,
            file,
            answers: Vec::new(),
            listings: Vec::new(),
            matching: None,
        };
        this.ask(cx);
        Some(this)
    }

    fn ask(&self, cx: &mut Context) {
        let Self { name, sentinels, .. } = self;
        cx.notice(format!("{}: asking {} sentinels for the primary of '{name}'", self.source(), sentinels.len()));
        cx.push(Action::AskSentinels { name: name.clone(), sentinels: sentinels.clone(), limit_ms: self.timer().ms() });
    }

    /// Asks the same sentinels again, and forgets their earlier answers.
    pub fn repeat(&mut self, now_ms: i64, cx: &mut Context) {
        self.answers.clear();
        self.listings.clear();
        self.is_timed_out = false;
        self.repeated_ms = Some(now_ms);
        self.ask(cx);
    }

    /// No further answer counts, unless the timer is that of the first question.
    pub fn time_out(&mut self, now_ms: i64) {
        let is_early = |repeated_ms| now_ms + Timer::Tick.ms() < repeated_ms + self.timer().ms();
        self.is_timed_out |= !self.repeated_ms.is_some_and(is_early);
    }

    pub fn hear(&mut self, cx: &mut Context, (host, port): &HostPort, answer: Answer) {
        let source = self.source();
        match &answer {
            Answer::Nobody(why) => cx.warn(format!("{source}: the sentinel {host}:{port} names no primary: {why}")),
            Answer::Refused(why) => cx.warn(format!("{source}: the sentinel {host}:{port} refuses to answer: {why}")),
            Answer::Unasked(why) => cx.warn(format!("{source}: the sentinel {host}:{port} is not asked: {why}")),
            Answer::Ours | Answer::Other(_) | Answer::Silent => {}
        }
        self.answers.push(answer);
    }

    pub fn hear_listing(&mut self, is_listed: bool) {
        self.listings.push(is_listed);
    }

    /// Whether the remembered sentinels have forgotten this server, or `None` while one may yet list it.
    fn is_removed(&self) -> Option<bool> {
        let is_known = self.listings.contains(&true) || self.answers.contains(&Answer::Ours);
        let is_hint = self.replicas.is_none();
        if is_hint || (is_known && !breaks(Mutant::LeavesDespiteListing)) || breaks(Mutant::RejoinsAfterRemoval) {
            return Some(false);
        }

        let expected = self.answers.iter().filter(|answer| matches!(answer, Answer::Other(_))).count();
        let is_complete = self.answers.len() >= self.sentinels.len() && self.listings.len() >= expected;
        let unlisted = self.listings.iter().filter(|is_listed| !**is_listed).count();
        (is_complete || self.is_timed_out).then_some(unlisted > self.sentinels.len() / 2)
    }

    /// The verdict, once a majority agrees or no further answer can come.
    pub fn decide(&mut self, cx: &mut Context) -> Option<Verdict> {
        let agreed = majority(&self.answers, self.sentinels.len());
        if self.matching.is_some()
            || agreed.is_none() && self.answers.len() < self.sentinels.len() && !self.is_timed_out
        {
            return None;
        }
        let (source, name, of, named) = (self.source(), &self.name, self.turnout(), self.named());
        let is_unasked = self.answers.iter().any(|answer| matches!(answer, Answer::Refused(_) | Answer::Unasked(_)));
        Some(match agreed.or_else(|| majority(&self.answers, named).filter(|_| self.replicas.is_none())) {
            Some(Answer::Other((host, port))) if self.is_removed()? => {
                cx.warn(format!(
                    "{source}: the primary of '{name}' is {host}:{port} now ({of}), and no sentinel lists this server: serving as a primary outside that group. To rejoin, run REPLICAOF {host} {port}"
                ));
                Verdict::Removed
            }
            Some(Answer::Other(primary)) => match self.replicas.clone().filter(|known| !known.contains(&primary)) {
                Some(replicas) => {
                    self.matching = Some(primary.clone());
                    cx.push(Action::MatchPrimary { primary, replicas });
                    return None;
                }
                None => self.other_primary(cx, primary, true),
            },
            Some(_) => {
                cx.notice(format!("{source}: this server is the primary of '{name}' ({of})"));
                Verdict::Primary
            }
            None if is_unasked => {
                cx.warn(format!(
                    "{source}: the primary of '{name}' is unknown ({of}). Check sentinel-hint-user, sentinel-hint-pass and tls-replication"
                ));
                Verdict::Unconfirmed
            }
            None if named > 0 => {
                cx.warn(format!(
                    "{source}: the sentinels do not agree on the primary of '{name}' ({of}): serving as one"
                ));
                Verdict::Silent
            }
            None => {
                let seconds = self.timer().ms() / 1000;
                cx.warn(format!(
                    "{source}: no sentinel named the primary of '{name}' within {seconds} s: serving as one"
                ));
                // The server cannot tell retired sentinels from those behind a partition, so it never forgets all of them.
                if self.replicas.is_some() {
                    cx.warn(format!(
                        "{source}: if they are retired, stop this server and delete {}, so that no start waits for them",
                        self.file
                    ));
                }
                Verdict::Silent
            }
        })
    }

    /// Finishes the discovery, once the driver has resolved the address of the primary that most sentinels name.
    /// `was_replica` says whether that server was one of this server's replicas before this server restarted.
    pub fn matched(&mut self, cx: &mut Context, was_replica: bool) -> Option<Verdict> {
        let primary = self.matching.take()?;
        Some(self.other_primary(cx, primary, was_replica))
    }

    /// The state of a server that follows the verdict of these sentinels.
    pub fn provisional(&self) -> Provisional {
        Provisional::new(self.name.clone(), self.sentinels.clone(), self.replicas.is_none())
    }

    fn other_primary(&self, cx: &mut Context, (host, port): HostPort, may_follow: bool) -> Verdict {
        let news =
            format!("{}: the primary of '{}' is {host}:{port} now ({})", self.source(), self.name, self.turnout());
        if may_follow {
            cx.warn(format!("{news}: becoming its replica"));
            return Verdict::Follow((host, port));
        }
        cx.warn(format!(
            "{news}, which was no replica of this server: serving as a primary, and taking no writes until a sentinel has had the time to say whom to follow"
        ));
        Verdict::Stranger
    }

    fn timer(&self) -> Timer {
        if self.replicas.is_some() { Timer::AskKnownSentinels } else { Timer::AskNamedSentinels }
    }

    /// How the log names the sentinels that are asked.
    fn source(&self) -> &'static str {
        if self.replicas.is_some() { "remembered sentinels" } else { "sentinel-hint" }
    }

    fn named(&self) -> usize {
        self.answers.iter().filter(|answer| answer.names_primary()).count()
    }

    fn turnout(&self) -> String {
        format!("{} of {} sentinels have answered", self.named(), self.sentinels.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_than_half_decide() {
        let (nobody, other) = (|| Answer::Nobody(String::new()), |port| Answer::Other(("192.0.2.1".into(), port)));
        for (answers, from, expected) in [
            (vec![], 0, None),
            (vec![nobody()], 0, None),
            (vec![other(1)], 1, Some(other(1))),
            (vec![other(1)], 3, None),
            (vec![other(1), other(1)], 3, Some(other(1))),
            (vec![other(1), other(2)], 2, None),
            (vec![other(1), Answer::Ours], 2, None),
            (vec![other(1), Answer::Ours, Answer::Ours], 3, Some(Answer::Ours)),
            (vec![nobody(), nobody(), other(1)], 1, Some(other(1))),
        ] {
            assert_eq!(majority(&answers, from), expected, "{answers:?} of {from}");
        }
    }
}
