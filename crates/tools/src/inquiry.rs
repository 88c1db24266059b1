//! How `group` and `init --renew` ask servers that may be slow, frozen or off.
//!
//! A tool cannot tell these apart, and a machine that is off must not hold up each look at the group. So one look gives
//! a server a moment, and later looks do not wait for it. One question to that server stays open until `--timeout`, and
//! others are repeated. If any gets an answer, the next look waits long enough for the server. The caller decides whether
//! it can do without a silent server.

use crate::wording::{list, progress};
use client::health::name_of;
use client::listing::Address;
use client::topology::{Answer, Discovery, Node, Question, Standing, Topology};
use client::waiting::holds_within;
use client::{Failure, Pipeline, Session};
use indicatif::ProgressBar;
use resp::Value;
use std::collections::BTreeMap;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use std::{io, thread};

/// The default of `--timeout`.
pub const PATIENCE: Duration = Duration::from_secs(60);
/// How long a look waits for a server that is not known to be slow. A machine that is off costs a command this time once.
pub const ANSWER_TIME: Duration = Duration::from_secs(2);
/// The pause between two looks.
pub const PAUSE: Duration = Duration::from_millis(100);
/// A server may take this many times as long as for its last answer. A new connection alone triples the round trips.
const SLOWDOWN_MAX: u32 = 4;
/// How many servers a look waits for at once. Each takes a thread.
const QUESTIONS_MAX: usize = 64;

/// The parser of `--timeout`.
pub fn seconds() -> clap::builder::RangedU64ValueParser {
    clap::value_parser!(u64).range(1..=1_000_000)
}

/// How quickly one server answers.
#[derive(Debug, Default)]
struct Pace {
    /// The duration of the last answer. Zero once the server has been asked again.
    took: Duration,
    /// When the first question was asked that has had no answer.
    unanswered_since: Option<Instant>,
    /// When the last question was asked.
    asked_at: Option<Instant>,
    /// A question is open that may last until `--timeout`.
    has_patient_question: bool,
    /// The operator has been told that the tool waits for this server.
    is_announced: bool,
}

/// The time limits of one question.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Limits {
    /// How long the look waits for the answer.
    awaited: Duration,
    /// The question stays open until `--timeout`, even after the look has ended.
    is_patient: bool,
}

impl Pace {
    /// Only one question is patient. The others are new attempts, which find a returning machine sooner than TCP's retries do.
    fn begin_question(&mut self, now: Instant, patience: Duration) -> Limits {
        let awaited = if self.is_silent(now) {
            Duration::ZERO
        } else {
            (self.took * SLOWDOWN_MAX).min(patience).max(ANSWER_TIME)
        };
        let is_patient = !self.has_patient_question;

        self.took = Duration::ZERO;
        self.unanswered_since.get_or_insert(now);
        self.asked_at = Some(now);
        self.has_patient_question = true;
        Limits { awaited, is_patient }
    }

    fn is_silent(&self, now: Instant) -> bool {
        self.is_overdue(now, ANSWER_TIME)
    }

    /// Looks follow each other quickly, so a silent server gets a new question only when the last one has had its time.
    fn is_question_due(&self, now: Instant) -> bool {
        !self.is_silent(now) || self.asked_at.is_none_or(|asked_at| now - asked_at >= ANSWER_TIME)
    }

    /// `took` is `None` if the server has stayed silent. A refusal is an answer too.
    fn end_question(&mut self, limits: Limits, took: Option<Duration>) {
        if limits.is_patient {
            self.has_patient_question = false;
        }

        let Some(took) = took else { return };
        self.took = took;
        self.unanswered_since = None;
        if took < ANSWER_TIME {
            self.is_announced = false;
        }
    }

    fn is_overdue(&self, now: Instant, patience: Duration) -> bool {
        self.unanswered_since.is_some_and(|since| now - since >= patience)
    }
}

/// What a command has learned about the speed of each server. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Paces(Arc<Mutex<BTreeMap<Address, Pace>>>);

impl Paces {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Address, Pace>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn of<T>(&self, address: &Address, work: impl FnOnce(&mut Pace) -> T) -> T {
        work(self.lock().entry(address.clone()).or_default())
    }
}

/// A question whose answer comes from another thread.
struct Open {
    awaited: Duration,
    outcome: Receiver<Result<Answer, Failure>>,
}

/// A command's questions to the servers. Clones share the connections and the [`Paces`].
#[derive(Clone)]
pub struct Inquiry {
    /// The logins and the first addresses. Its timeout is not used.
    pub discovery: Discovery,
    /// The time of `--timeout`.
    pub patience: Duration,
    pub paces: Paces,
    /// The bar that the lines about a wait must not overwrite.
    pub bar: ProgressBar,
}

impl Inquiry {
    pub fn new(discovery: Discovery, patience: Duration) -> Self {
        Self { discovery, patience, paces: Paces::default(), bar: ProgressBar::hidden() }
    }

    /// Asks these members for their state, and all servers that they name. Each answer is from this look.
    pub fn look<'a>(&self, members: impl IntoIterator<Item = &'a Address>) -> Topology {
        let seed = |address: &Address| Question { address: address.clone(), standing: Standing::Member };
        let seeds: Vec<Question> = members.into_iter().map(seed).collect();

        self.discovery.revisit_by(&seeds, |questions, name| {
            questions.chunks(QUESTIONS_MAX).flat_map(|questions| self.ask_at_once(questions, name)).collect()
        })
    }

    /// Looks until each silent server that `awaited` names has answered, or is [overdue](Self::overdue).
    pub fn hear_out(&self, members: &[Address], awaited: impl Fn(&Topology) -> Vec<Address>) -> Topology {
        let mut last = None;
        // This limit ends the wait only if servers take turns at being silent.
        holds_within(self.patience * 2, PAUSE, || {
            let topology = last.insert(self.look(members));
            let overdue = self.overdue(topology);

            let mut silent = awaited(topology);
            silent.retain(|address| !overdue.contains(address));
            self.announce(&silent);
            silent.is_empty()
        });
        last.expect("a wait tries at least once")
    }

    /// The servers of this look that have been silent for the whole of `--timeout`.
    pub fn overdue(&self, topology: &Topology) -> Vec<Address> {
        let now = Instant::now();
        let is_overdue = |node: &&Node| self.paces.of(&node.asked_at, |pace| pace.is_overdue(now, self.patience));

        let silent = topology.nodes.iter().filter(|node| node.is_silent());
        silent.filter(is_overdue).map(|node| node.address.clone()).collect()
    }

    /// Says that the tool waits for these servers, unless it has said so since their last quick answer.
    pub fn announce<'a>(&self, servers: impl IntoIterator<Item = &'a Address>) {
        let mut new = Vec::new();
        for address in servers {
            let was_announced = self.paces.of(address, |pace| std::mem::replace(&mut pace.is_announced, true));
            if !was_announced {
                new.push(name_of(address));
            }
        }

        if !new.is_empty() {
            self.bar.suspend(|| say_waiting(self.patience, &list(new)));
        }
    }

    /// Sends commands on the connection of the look. That may repeat them, so they must change nothing.
    pub fn ask(&self, node: &Node, commands: &Pipeline) -> Result<Vec<Value>, Failure> {
        self.attend(node, |discovery| discovery.call(node, commands))
    }

    /// Sends commands once, on a new connection.
    pub fn send(&self, node: &Node, commands: &Pipeline) -> Result<Vec<Value>, Failure> {
        self.attend(node, |discovery| discovery.endpoint(&node.asked_at, node.standing).open()?.pipeline(commands))
    }

    /// Opens a new connection, whose deadline is `--timeout` away.
    pub fn connect(&self, node: &Node) -> Result<Session, Failure> {
        self.attend(node, |discovery| discovery.endpoint(&node.asked_at, node.standing).open())
    }

    /// A server that has answered the look gets all of `--timeout`: a command that seems to have failed may still run.
    fn attend<T>(&self, node: &Node, work: impl FnOnce(&Discovery) -> T) -> T {
        if node.is_silent() {
            return work(&self.discovery_within(ANSWER_TIME));
        }
        telling_if_slow(|| self.announce([&node.address]), || work(&self.discovery_within(self.patience)))
    }

    fn discovery_within(&self, limit: Duration) -> Discovery {
        Discovery { timeout: limit.max(ANSWER_TIME), ..self.discovery.clone() }
    }

    /// Returns the outcome of each question. `name` is the group's name among sentinels.
    fn ask_at_once(&self, questions: &[Question], name: Option<&str>) -> Vec<Result<Answer, Failure>> {
        let all: Vec<Open> = questions.iter().map(|question| self.open(question, name)).collect();
        let began = Instant::now();
        let receive =
            |open: &Open, limit: Duration| open.outcome.recv_timeout(limit.saturating_sub(began.elapsed())).ok();

        let mut prompt = Vec::new();
        let mut slow = Vec::new();
        for (question, open) in questions.iter().zip(&all) {
            let outcome = receive(open, open.awaited.min(ANSWER_TIME));
            if outcome.is_none() && open.awaited > ANSWER_TIME {
                slow.push(&question.address);
            }
            prompt.push(outcome);
        }
        self.announce(slow);

        let timed_out = || Err(io::Error::from(io::ErrorKind::TimedOut).into());
        let outcomes = all.iter().zip(prompt).map(|(open, prompt)| prompt.or_else(|| receive(open, open.awaited)));
        outcomes.map(|outcome| outcome.unwrap_or_else(timed_out)).collect()
    }

    fn open(&self, question: &Question, name: Option<&str>) -> Open {
        let began = Instant::now();
        let (sender, outcome) = mpsc::channel();
        let begin = |pace: &mut Pace| pace.is_question_due(began).then(|| pace.begin_question(began, self.patience));
        let Some(limits) = self.paces.of(&question.address, begin) else {
            return Open { awaited: Duration::ZERO, outcome };
        };

        let discovery = self.discovery_within(if limits.is_patient { self.patience } else { limits.awaited });
        let ask = {
            let sender = sender.clone();
            let paces = self.paces.clone();
            let question = question.clone();
            let name = name.map(str::to_owned);
            move || {
                let answer = discovery.examine(&question, name.as_deref());
                let is_silent = answer.as_ref().is_err_and(Failure::is_silence);
                paces.of(&question.address, |pace| pace.end_question(limits, (!is_silent).then(|| began.elapsed())));

                // The look may be over. A late answer is then too old for a decision, and only its duration counts.
                let _ = sender.send(answer);
            }
        };

        if let Err(error) = thread::Builder::new().name("rk-discovery".into()).spawn(ask) {
            self.paces.of(&question.address, |pace| pace.end_question(limits, None));
            let _ = sender.send(Err(error.into()));
        }
        Open { awaited: limits.awaited, outcome }
    }
}

/// Prints whom the tool waits for.
pub fn say_waiting(patience: Duration, whom: &str) {
    progress(format_args!("Waiting up to {} s for an answer from {whom}.", patience.max(ANSWER_TIME).as_secs()));
}

/// Does some `work`, and calls `tell` as soon as that has taken longer than an answer should.
pub fn telling_if_slow<T>(tell: impl FnOnce() + Send, work: impl FnOnce() -> T) -> T {
    thread::scope(|scope| {
        // The end of the work drops the sender, which wakes the other thread.
        let (_sender, end) = mpsc::channel::<()>();
        // Without a thread, only the line is missing.
        let _ = thread::Builder::new().spawn_scoped(scope, move || {
            if end.recv_timeout(ANSWER_TIME) == Err(RecvTimeoutError::Timeout) {
                tell();
            }
        });
        work()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_look_waits_longer_only_for_a_server_whose_last_answer_was_slow() {
        for (took, patience, awaited) in [
            (None, secs(60), secs(2)),
            (Some(Duration::from_millis(3)), secs(60), secs(2)),
            (Some(secs(12)), secs(60), secs(48)),
            (Some(secs(30)), secs(60), secs(60)),
            (Some(secs(30)), secs(600), secs(120)),
            (Some(secs(1)), secs(1), secs(2)),
        ] {
            let mut pace = Pace::default();
            let first = pace.begin_question(Instant::now(), patience);
            assert_eq!(first.awaited, secs(2));

            pace.end_question(first, took);
            assert_eq!(pace.begin_question(Instant::now(), patience).awaited, awaited, "{took:?}");
            // A slow server that has then gone off holds up only one look.
            assert_eq!(pace.begin_question(Instant::now(), patience).awaited, secs(2), "{took:?}");
        }
    }

    #[test]
    fn a_silent_server_holds_up_only_the_first_look_and_is_asked_every_two_seconds() {
        let began = Instant::now();
        let mut pace = Pace::default();
        assert_eq!(pace.begin_question(began, PATIENCE).awaited, secs(2));

        assert!(pace.is_question_due(began + secs(2)));
        let second = pace.begin_question(began + secs(2), PATIENCE);
        assert_eq!(second.awaited, Duration::ZERO);
        assert_eq!([3, 4].map(|seconds| pace.is_question_due(began + secs(seconds))), [false, true]);

        pace.end_question(second, Some(Duration::from_millis(3)));
        assert!(pace.is_question_due(began + secs(3)));
        assert_eq!(pace.begin_question(began + secs(3), PATIENCE).awaited, secs(2));
    }

    #[test]
    fn a_silent_server_has_one_patient_question_and_is_overdue_until_it_answers() {
        let began = Instant::now();
        let mut pace = Pace::default();

        let first = pace.begin_question(began, PATIENCE);
        let second = pace.begin_question(began + secs(2), PATIENCE);
        pace.end_question(second, None);
        let third = pace.begin_question(began + secs(4), PATIENCE);
        assert_eq!([first, second, third].map(|limits| limits.is_patient), [true, false, false]);
        assert_eq!([59, 60].map(|seconds| pace.is_overdue(began + secs(seconds), PATIENCE)), [false, true]);

        pace.end_question(first, None);
        let fourth = pace.begin_question(began + secs(61), PATIENCE);
        assert!(fourth.is_patient && pace.is_overdue(began + secs(61), PATIENCE));

        pace.end_question(fourth, Some(secs(6)));
        assert!(!pace.is_overdue(began + secs(67), PATIENCE));
    }
}
