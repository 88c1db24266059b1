//! Rule 19: how a proxy finds the primary. It asks the primary that it follows twice a second. While that one does not
//! answer as the primary, it asks all machines, and follows the latest epoch.

use super::fences::Fences;
use super::watch::{Watch, Word};
use super::whereabouts::{Part, Whereabouts};
use crate::api::{Action, Event, HostPort, Place, Settings, View};
use crate::contact::{LAPSE_MS, SILENT_MS};
use crate::tally::named;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// The period of the questions to a primary that answers.
const CALM_MS: i64 = 500;
/// The other machines are asked when the primary owes an answer for this long.
const SUSPECT_MS: i64 = 200;
/// The period of the questions during a search. It adds to the downtime of a failover.
const SEARCH_MS: i64 = 25;
/// A search that has lasted this long continues with [`CALM_MS`].
const HURRY_MS: i64 = 10_000;
/// The links to the other machines stay open for this long after a search.
const LINGER_MS: i64 = 5000;
/// The links to a silent primary of an earlier release are given up after this time even if the other machines hear it. Until then it may be
/// running a slow command.
const VOUCHED_MS: i64 = 30_000;
/// How many machines an explanation names.
const NAMED_MAX: usize = 3;

/// What the relay has to act on.
#[derive(Debug)]
pub enum Finding {
    /// There is a new primary.
    View(View),
    /// The primary has been silent for so long that the links without heartbeats are given up.
    Lapse,
}

/// How a proxy's search stands, for its probes and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Search {
    /// The primary that the proxy has last found, and its epoch.
    pub primary: Option<(HostPort, u64)>,
    /// Why clients would not be served now.
    pub obstacle: Option<String>,
    /// A primary has answered within the time that a failover takes.
    pub is_ready: bool,
    /// The machines that the proxy knows.
    pub machines: usize,
}

#[derive(Debug)]
struct Primary {
    /// The index of its watch.
    index: usize,
    group: String,
    epoch: u64,
    history: String,
    /// When it last answered as the primary, and when another machine last said that it hears it.
    served_ms: i64,
    vouched_ms: i64,
    has_lapsed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Trouble {
    #[default]
    None,
    NoPrimary,
    Refused,
}

/// The machines of a proxy's group, and the primary among them.
#[derive(Debug, Default)]
pub struct Finder {
    /// The machines of the configuration. They are asked in each search, since the learned ones may all be gone.
    seeds: Vec<HostPort>,
    /// The machines that the primary has last listed.
    learned: Vec<HostPort>,
    /// By [`LinkId::Watch`](crate::LinkId::Watch).
    watches: Vec<Option<Watch>>,
    primary: Option<Primary>,
    /// When the running search began, and when the last one was seen to run.
    search_began_ms: Option<i64>,
    searched_ms: i64,
    checked_ms: i64,
    wake_ms: Option<i64>,
    /// What the operator was last warned of.
    trouble: Trouble,
    /// The links that the primary is to close. Its questions carry them.
    pub fences: Fences,
}

impl Finder {
    pub fn new(now_ms: i64, seeds: Vec<HostPort>, learned: Vec<HostPort>) -> Self {
        let mut finder = Self { seeds, learned, checked_ms: now_ms, wake_ms: Some(now_ms), ..Self::default() };
        finder.add_watches(now_ms);
        finder
    }

    /// When [`Finder::check`] is due. It never is in a relay that is no proxy.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.wake_ms
    }

    pub fn watch_mut(&mut self, index: usize) -> Option<&mut Watch> {
        self.watches.get_mut(index)?.as_mut()
    }

    pub fn watch(&self, index: usize) -> Option<&Watch> {
        self.watches.get(index)?.as_ref()
    }

    fn all(&self) -> impl Iterator<Item = &Watch> {
        self.watches.iter().flatten()
    }

    fn watch_of_primary(&self) -> Option<&Watch> {
        self.watch(self.primary.as_ref()?.index)
    }

    /// The address of the primary, if this watch leads to it.
    pub fn primary_at(&self, index: usize) -> Option<&HostPort> {
        if self.primary.as_ref()?.index == index { self.watch(index).map(Watch::address) } else { None }
    }

    /// Whether this machine has not answered for longer than a running primary would take.
    pub fn is_silent(&self, now_ms: i64, address: &HostPort) -> bool {
        self.all().any(|watch| watch.address() == address && now_ms - watch.heard_ms() >= SILENT_MS)
    }

    /// When the primary last answered as such.
    pub fn served_ms(&self) -> Option<i64> {
        self.primary.as_ref().map(|primary| primary.served_ms)
    }

    /// Whether the primary has been heard of lately, if only from the other machines. It may be running a slow command.
    pub fn is_vouched(&self, now_ms: i64) -> bool {
        self.primary.as_ref().is_some_and(|primary| now_ms - primary.vouched_ms < LAPSE_MS)
    }

    /// Makes the next [`Finder::check`] due now if a fence cannot wait.
    pub fn review_fences(&mut self, now_ms: i64) {
        let is_free = |watch: &Watch| matches!(watch.word(), Word::Answer(_)) && watch.asking_since_ms().is_none();
        if self.watch_of_primary().is_some_and(is_free) && self.fences.has_urgent(now_ms) {
            self.wake_ms = Some(now_ms);
        }
    }

    fn is_served(&self, now_ms: i64) -> bool {
        self.watch_of_primary().is_some_and(|watch| {
            let is_late = watch.asking_since_ms().is_some_and(|since_ms| now_ms - since_ms >= SUSPECT_MS);
            !is_late && matches!(watch.word(), Word::Answer(Whereabouts { part: Part::Primary, .. }))
        })
    }

    /// Whether some machine refuses the proxy for good, and none that has been asked does better.
    pub fn is_refused(&self) -> bool {
        let may_serve = |watch: &Watch| matches!(watch.word(), Word::Nothing | Word::Answer(_));
        !self.all().any(may_serve) && self.all().any(|watch| matches!(watch.word(), Word::Refusal(_)))
    }

    /// What the machines say, unless a primary answers or the relay is no proxy.
    pub fn obstacle(&self, now_ms: i64) -> Option<String> {
        if self.watches.is_empty() || self.is_served(now_ms) {
            return None;
        }

        let mut watches: Vec<&Watch> = self.all().collect();
        watches.sort_by_key(|watch| !matches!(watch.word(), Word::Refusal(_)));
        let lines: Vec<String> = watches.into_iter().take(NAMED_MAX).map(explain).collect();
        Some(lines.join("; "))
    }

    pub fn search(&self, now_ms: i64) -> Search {
        let address = self.watch_of_primary().map(|watch| watch.address().clone());
        Search {
            primary: address.zip(self.primary.as_ref().map(|primary| primary.epoch)),
            obstacle: self.obstacle(now_ms),
            is_ready: self.primary.as_ref().is_some_and(|primary| now_ms - primary.served_ms < LAPSE_MS),
            machines: if self.learned.is_empty() { self.seeds.len() } else { self.learned.len() },
        }
    }

    /// Handles an event of a watch's link.
    pub fn handle(
        &mut self,
        now_ms: i64,
        (index, event): (usize, Event),
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) -> Option<Finding> {
        let has_answer = self.watch_mut(index)?.handle(now_ms, event, settings, actions);
        self.wake_ms = Some(now_ms);
        if !has_answer {
            return None;
        }

        let fenced = self.watch_mut(index)?.take_fenced();
        self.fences.confirm(&fenced);
        self.take_answer(now_ms, index, actions)
    }

    fn take_answer(&mut self, now_ms: i64, index: usize, actions: &mut VecDeque<Action>) -> Option<Finding> {
        let watch = self.watch(index)?;
        let Word::Answer(answer) = watch.word() else { return None };
        let address = watch.address().clone();
        let answer = answer.clone();

        let is_served = self.is_served(now_ms);
        if let Some(primary) = &mut self.primary {
            let is_of_group = answer.group == primary.group;
            if answer.part == Part::Follower && is_of_group && answer.epoch == primary.epoch {
                primary.vouched_ms = now_ms;
            }

            // A former primary may answer as one for a moment. But a group that was restored may begin with any epoch.
            let is_later = is_of_group && (answer.epoch > primary.epoch || answer.epoch == primary.epoch && !is_served);
            if index != primary.index && !is_later && now_ms - primary.served_ms < LAPSE_MS {
                return None;
            }
        }
        if answer.part != Part::Primary || answer.group.is_empty() {
            return None;
        }

        let Whereabouts { group, epoch, history, machines, .. } = answer;
        if machines != self.learned && !machines.is_empty() {
            self.learned = machines;
            actions.push_back(Action::Learned(self.learned.clone()));
            self.add_watches(now_ms);
        }

        let is_known = self.primary.as_ref().is_some_and(|known| known.index == index && known.history == history);
        let view = View {
            place: Place::Via(address.clone()),
            history: history.clone(),
            is_linked: true,
            group: Some(group.clone()),
        };
        self.primary =
            Some(Primary { index, group, epoch, history, served_ms: now_ms, vouched_ms: now_ms, has_lapsed: false });
        if is_known {
            return None;
        }

        actions.push_back(Action::Found(address, epoch));
        Some(Finding::View(view))
    }

    fn add_watches(&mut self, now_ms: i64) {
        for address in [self.learned.clone(), self.seeds.clone()].concat() {
            if self.all().any(|watch| *watch.address() == address) {
                continue;
            }

            let index = self.watches.iter().position(Option::is_none).unwrap_or(self.watches.len());
            self.watches.resize_with(self.watches.len().max(index + 1), || None);
            self.watches[index] = Some(Watch::new(now_ms, index, address));
        }
    }

    /// Asks the machines that are due.
    pub fn check(&mut self, now_ms: i64, settings: &Settings, actions: &mut VecDeque<Action>) -> Option<Finding> {
        if now_ms - core::mem::replace(&mut self.checked_ms, now_ms) > 2 * CALM_MS {
            for watch in self.watches.iter_mut().flatten() {
                watch.excuse(now_ms);
            }
        }

        let is_searching = !self.is_served(now_ms);
        let mut period_ms = CALM_MS;
        if is_searching {
            self.searched_ms = now_ms;
            if now_ms - *self.search_began_ms.get_or_insert(now_ms) < HURRY_MS {
                period_ms = SEARCH_MS;
            }
        } else {
            self.search_began_ms = None;
        }

        let followed = self.primary.as_ref().map(|primary| primary.index);
        let mut wake_ms = now_ms + period_ms;
        for (index, slot) in self.watches.iter_mut().enumerate() {
            let Some(watch) = slot else { continue };
            let is_listed = self.learned.contains(watch.address()) || self.seeds.contains(watch.address());
            if Some(index) == followed || is_searching && is_listed {
                let fences = (Some(index) == followed).then_some(&self.fences);
                wake_ms = wake_ms.min(watch.ask((now_ms, period_ms), fences, settings, actions));
            } else if !is_listed || now_ms - self.searched_ms >= LINGER_MS {
                watch.end(Word::Nothing, actions);
                slot.take_if(|_| !is_listed);
            }
        }

        let asking_since_ms = self.watch_of_primary().and_then(Watch::asking_since_ms);
        if let Some(since_ms) = asking_since_ms
            && !is_searching
        {
            wake_ms = wake_ms.min(since_ms + SUSPECT_MS);
        }
        self.wake_ms = Some(wake_ms);

        self.judge(now_ms, actions)
    }

    fn judge(&mut self, now_ms: i64, actions: &mut VecDeque<Action>) -> Option<Finding> {
        // The operator hears of a refusal at once, and of anything else when a failover cannot explain it any more.
        let trouble = if self.is_refused() {
            Trouble::Refused
        } else if self.search_began_ms.is_some_and(|began_ms| now_ms - began_ms >= LAPSE_MS) {
            Trouble::NoPrimary
        } else {
            Trouble::None
        };
        if core::mem::replace(&mut self.trouble, trouble) != trouble && trouble != Trouble::None {
            actions.extend(self.obstacle(now_ms).map(Action::Warn));
        }

        // Sessions have logins of their own, so a primary that refuses only the proxy's may still serve them.
        let watch = self.watch_of_primary().filter(|watch| !matches!(watch.word(), Word::Refusal(_)))?;
        let silent_ms = now_ms - watch.heard_ms();
        let limit_ms = if self.is_vouched(now_ms) { VOUCHED_MS } else { LAPSE_MS };
        let primary = self.primary.as_mut()?;
        if silent_ms < limit_ms || core::mem::replace(&mut primary.has_lapsed, true) {
            return None;
        }
        Some(Finding::Lapse)
    }
}

fn explain(watch: &Watch) -> String {
    let why = match watch.word() {
        Word::Failure(why) | Word::Refusal(why) => why,
        Word::Answer(answer) if answer.group.is_empty() => "it is in no commit quorum yet",
        Word::Answer(Whereabouts { part: Part::Follower, .. }) => "it is a replica",
        Word::Answer(Whereabouts { part: Part::Lost, .. }) => "it knows of no primary",
        Word::Nothing | Word::Answer(Whereabouts { part: Part::Primary, .. }) => "it does not answer",
    };
    format!("{}: {why}", named(watch.address()))
}
