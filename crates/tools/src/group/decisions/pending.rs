//! What a wait is waiting for, and whether it makes progress. No I/O.

use super::words::{cause, describe, name};
use client::group::{Picture, Stage};
use client::listing::Address;
use client::topology::Topology;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The delay before a wait, or a new stage of it, is reported.
const MOMENT: Duration = Duration::from_secs(1);
/// The shortest time between two lines about the same stage of a wait.
const REPORT_PERIOD: Duration = Duration::from_secs(5);
/// The first words of a hint. The hint extends to the end of its line.
const HINT: &str = ". If that lasts";

/// What a wait is waiting for.
#[derive(Clone, Debug)]
pub struct Pending {
    /// A sentence without a full stop.
    text: String,
    /// The wait has made progress if this is higher than ever before.
    stage: u64,
    /// The wait has also made progress if this has grown within a stage.
    amount: u64,
    /// The silent servers whose answer could end the wait.
    awaited: Vec<Address>,
}

impl Pending {
    /// A wait that has no measure of progress.
    pub fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), stage: 0, amount: 0, awaited: Vec::new() }
    }

    /// The wait for an answer from these silent servers, if there are any.
    pub fn silence(topology: &Topology, silent: Vec<Address>) -> Option<Self> {
        let failure =
            |address: &Address| Some(cause(address, topology.nodes[topology.find(address)?].report.as_ref().err()?));
        let causes: Vec<String> = silent.iter().filter_map(failure).collect();
        (!causes.is_empty()).then(|| Self::new(causes.join(".\n  ")).awaiting(silent))
    }

    /// The wait for one machine, which has no measure of progress.
    pub fn machine(group: &Picture, address: &Address) -> Self {
        let silent = group.topology().silent_among(std::slice::from_ref(address));
        Self::new(describe(address, &group.stage(address))).awaiting(silent)
    }

    /// The wait for these machines to catch up. `None` if all have.
    pub fn machines(group: &Picture, machines: &[Address]) -> Option<Self> {
        let (mut texts, mut stage, mut amount) = (Vec::new(), 0, 0u64);
        for address in machines {
            let own = group.stage(address);
            let progress = own.progress();
            (stage, amount) = (stage + progress.0, amount.saturating_add(progress.1));
            texts.extend((own != Stage::Ready).then(|| describe(address, &own)));
        }

        let awaited = group.topology().silent_among(machines);
        (!texts.is_empty()).then(|| Self { text: texts.join(".\n  "), stage, amount, awaited })
    }

    /// The wait that `text` describes. It names each of these machines that has not caught up as a cause.
    pub fn with_machines(text: &str, group: &Picture, machines: &[Address]) -> Self {
        Self::machines(group, machines).map_or_else(|| Self::new(text), |pending| pending.because(text))
    }

    /// The wait for the primary to count a voter, or to change the list of voters. After a full sync, the replica must
    /// first write its append-only file. The duration of that write is the only measure of its progress.
    pub fn voters(group: &Picture) -> Self {
        let replicas = group.members().filter(|member| !group.is_primary(&member.node.address));
        let writing: Vec<(&Address, u64)> =
            replicas.filter_map(|member| Some((&member.node.address, member.server.disk.rewriting_s?))).collect();
        let amount = writing.iter().map(|(_, seconds)| *seconds).fold(0, u64::saturating_add);
        match writing.first() {
            Some((address, _)) => {
                Self { amount, ..Self::new(format!("{} is writing the data to its disk", name(address))) }
            }
            None => Self::new("the primary has not confirmed all voters"),
        }
    }

    /// The wait of a group that has no primary.
    pub fn primary(group: &Picture) -> Self {
        if let Some(hidden) = group.hidden_leader() {
            let text = format!("the group follows {}, which this command cannot reach", name(&hidden.address));
            return Self::machine(group, &hidden.address).because(&text);
        }
        let mut voters: Vec<Address> = group.voters().into_iter().map(|voter| voter.address).collect();
        if voters.is_empty() {
            // No server with a list of voters has answered this look.
            voters = super::silence::possible_holders(group);
        }
        voters.retain(|voter| matches!(group.stage(voter), Stage::Down(_) | Stage::Loading(_) | Stage::Stranger));
        let whole = group.shard().map_or("the group".into(), |shard| format!("shard {shard}"));
        Self::with_machines(&format!("{whole} has no primary"), group, &voters)
    }

    /// The sentence, without a full stop.
    pub fn text(&self) -> &str {
        &self.text
    }

    /// The silent servers whose answer could end the wait.
    pub fn awaited(&self) -> &[Address] {
        &self.awaited
    }

    /// The same wait, which an answer from one of these silent servers could end.
    pub fn awaiting(self, awaited: Vec<Address>) -> Self {
        Self { awaited, ..self }
    }

    /// Whether bytes or seconds of work are being counted.
    pub fn is_measured(&self) -> bool {
        self.amount > 0
    }

    /// The same wait, with a sentence before its own.
    pub fn because(self, text: &str) -> Self {
        Self { text: format!("{text}:\n  {}", self.text), ..self }
    }

    /// The same wait, without the advice for the case that it lasts.
    pub fn without_hints(self) -> Self {
        let lines: Vec<&str> =
            self.text.split(".\n").map(|line| line.split_once(HINT).map_or(line, |(fact, _)| fact)).collect();
        Self { text: lines.join(".\n"), ..self }
    }

    /// The same wait, in which a higher `count` is progress. Another command may be raising the count.
    pub fn while_counting(self, count: usize) -> Self {
        Self { stage: self.stage.saturating_add(count as u64), ..self }
    }

    /// The same wait, as the last part of a longer one. Reaching it is progress.
    pub fn into_last_stage(self) -> Self {
        Self { stage: u64::MAX, ..self }
    }
}

/// Measures how long a wait has made no progress, and decides when the wait is reported.
pub struct ProgressWatch {
    /// The time of the last progress, or else of the first step.
    moved: Option<Instant>,
    best_stage: u64,
    /// The stage and the amount of the last step.
    last: (u64, u64),
    /// The servers that have answered a look of this wait.
    heard: BTreeSet<Address>,
    /// When the wait began or was last reported, and the stage and the text of that report.
    reported: (Instant, Option<(u64, String)>),
}

impl ProgressWatch {
    pub fn new(now: Instant) -> Self {
        Self { moved: None, best_stage: 0, last: (0, 0), heard: BTreeSet::new(), reported: (now, None) }
    }

    /// Takes the outcome of a step, and returns the time since the last progress. A server that keeps falling back and
    /// reaching the same stage again makes no progress.
    pub fn note(&mut self, now: Instant, pending: &Pending) -> Duration {
        if pending.stage > self.best_stage || pending.stage == self.last.0 && pending.amount > self.last.1 {
            self.note_progress(now);
        }
        self.best_stage = self.best_stage.max(pending.stage);
        self.last = (pending.stage, pending.amount);
        now - *self.moved.get_or_insert(now)
    }

    /// Notes progress that the outcome of a step does not show.
    pub fn note_progress(&mut self, now: Instant) {
        self.moved = self.moved.max(Some(now));
    }

    /// Notes the servers that have answered a look. A server's first answer counts as progress, since that answer may
    /// have taken most of `--timeout`.
    pub fn note_answers<'a>(&mut self, now: Instant, servers: impl IntoIterator<Item = &'a Address>) {
        let known = self.heard.len();
        self.heard.extend(servers.into_iter().cloned());
        if self.heard.len() > known {
            self.note_progress(now);
        }
    }

    /// Whether to report this step. If so, it counts as reported.
    pub fn take_report(&mut self, now: Instant, pending: &Pending) -> bool {
        let pause = match &self.reported.1 {
            Some((_, text)) if *text == pending.text => return false,
            Some((stage, _)) if *stage == pending.stage => REPORT_PERIOD,
            Some(_) | None => MOMENT,
        };
        let is_due = now - self.reported.0 >= pause;
        if is_due {
            self.reported = (now, Some((pending.stage, pending.text.clone())));
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds without progress after steps that are a minute apart.
    fn standstill(steps: &[(u64, u64)]) -> u64 {
        let began = Instant::now();
        let mut watch = ProgressWatch::new(began);
        let times = steps.iter().zip(0..).map(|(&(stage, amount), minute)| {
            watch.note(began + Duration::from_secs(60 * minute), &Pending { stage, amount, ..Pending::new("") })
        });
        times.collect::<Vec<_>>().pop().unwrap().as_secs()
    }

    #[test]
    fn a_slow_copy_is_progress_and_a_server_that_keeps_crashing_is_none() {
        assert_eq!(standstill(&[(0, 0), (3, 1), (3, 2), (3, 3)]), 0);
        assert_eq!(standstill(&[(3, 900), (0, 0), (3, 1), (3, 2)]), 0, "a second copy begins at zero");
        assert_eq!(standstill(&[(3, 1), (3, 2), (3, 2), (3, 2)]), 120);
        assert_eq!(standstill(&[(2, 0), (0, 0), (2, 0), (0, 0), (2, 0)]), 240);
    }

    #[test]
    fn only_the_first_answer_of_a_server_is_progress() {
        let began = Instant::now();
        let servers = [1, 2].map(|port| Address { host: "db".into(), port });
        let mut watch = ProgressWatch::new(began);

        for (minute, answering, standstill) in [(0, 0, 0), (1, 1, 0), (2, 1, 60), (3, 2, 0), (4, 0, 60), (5, 2, 120)] {
            let now = began + Duration::from_secs(60 * minute);
            watch.note_answers(now, &servers[..answering]);
            assert_eq!(watch.note(now, &Pending::new("")).as_secs(), standstill, "minute {minute}");
        }
    }
}
