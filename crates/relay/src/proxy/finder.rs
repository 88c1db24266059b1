//! Rule 19: how a proxy finds the primary. It asks the primary that it follows twice a second. While that one does not
//! answer as the primary, it asks all machines, and follows the latest epoch. Otherwise it tries them now and then.

use crate::api::epochs::{Epochs, Outdated};
use crate::api::{Action, Event, Place, Settings, View, named};
use crate::mutants::{Mutant, breaks};
use crate::proxy::machines::Machines;
use crate::proxy::news::News;
use crate::proxy::watch::{Watch, Word};
use crate::wire::contact::LAPSE_MS;
use crate::wire::whereabouts::{Part, Whereabouts};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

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
/// A starting proxy waits this long for the other machines after the first primary has answered. That one may have been replaced.
const CHOICE_MS: i64 = 1000;
/// How many machines an explanation names.
const NAMED_MAX: usize = 3;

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
    /// The machines of the active site, and whether the proxy can reach each.
    pub reach: Vec<(HostPort, bool)>,
}

/// What a proxy has stored in its earlier runs.
#[derive(Clone, Debug, Default)]
pub struct Memory {
    /// The machines of [`Action::Learned`].
    pub machines: Vec<HostPort>,
    /// The epochs of [`Action::Served`].
    pub epochs: Epochs,
    /// Where those are stored, for the errors that say how to forget them.
    pub epochs_file: String,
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
    machines: Machines,
    epochs: Epochs,
    epochs_file: String,
    /// When a primary first answered that the proxy might follow.
    first_offer_ms: Option<i64>,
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
    /// The questions for the primary carry them.
    pub news: News,
}

impl Finder {
    pub fn new(now_ms: i64, seeds: Vec<HostPort>, Memory { machines, epochs, epochs_file }: Memory) -> Self {
        let machines = Machines::new(seeds, machines);
        let mut finder =
            Self { machines, epochs, epochs_file, checked_ms: now_ms, wake_ms: Some(now_ms), ..Self::default() };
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

    /// When this machine last answered, if the proxy watches it.
    pub fn heard_ms(&self, address: &HostPort) -> Option<i64> {
        self.all().find(|watch| watch.address() == address).map(Watch::heard_ms)
    }

    /// The highest epoch that has served. A session must not run in a lower one, whatever answers at the primary's
    /// address.
    pub fn epoch(&self) -> Option<u64> {
        if breaks(Mutant::ForgetsEpochs) {
            return None;
        }
        self.epochs.highest(&self.primary.as_ref()?.group)
    }

    /// A redirect has led a session to a primary of this epoch. That primary may end before any question reaches it.
    pub fn note_later_epoch(&mut self, group: &str, epoch: u64, actions: &mut VecDeque<Action>) {
        let is_later = self.epochs.highest(group).is_some_and(|highest| epoch > highest);
        if is_later && !breaks(Mutant::ForgetsEpochOfRedirect) {
            self.epochs.note(group, epoch);
            actions.push_back(Action::Served(self.epochs.clone()));
        }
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
        if self.watch_of_primary().is_some_and(is_free) && self.news.fences.has_urgent(now_ms) {
            self.wake_ms = Some(now_ms);
        }
    }

    fn is_served(&self, now_ms: i64) -> bool {
        self.watch_of_primary().is_some_and(|watch| {
            let is_late = watch.asking_since_ms().is_some_and(|since_ms| now_ms - since_ms >= SUSPECT_MS);
            !is_late && matches!(watch.word(), Word::Answer(Whereabouts { part: Part::Primary, .. }))
        })
    }

    /// Whether some machine refuses the proxy for good, and no other machine has accepted it.
    pub fn is_refused(&self) -> bool {
        let may_serve = |watch: &Watch| matches!(watch.word(), Word::Nothing | Word::Answer(_));
        !self.all().any(may_serve) && self.all().any(|watch| matches!(watch.word(), Word::Refusal(_)))
    }

    /// What the machines say, unless a primary answers or the relay is no proxy.
    pub fn obstacle(&self, now_ms: i64) -> Option<String> {
        if self.watches.is_empty() || self.is_served(now_ms) {
            return None;
        }

        // What needs the operator comes first, and machines that have left the group come last.
        let mut watches: Vec<&Watch> = self.all().collect();
        watches.sort_by_key(|watch| {
            let needs_operator = matches!(watch.word(), Word::Refusal(_)) || self.objection_to(watch).is_some();
            (!needs_operator, !self.machines.is_member(watch.address()))
        });

        let lines: Vec<String> = watches.iter().take(NAMED_MAX).map(|watch| self.explain(watch)).collect();
        let mut text = lines.join("; ");
        if watches.iter().any(|watch| self.objection_to(watch).is_some()) {
            text += &format!(
                ". If the group has gone back on purpose, as after a restore of old disks, stop the proxy, delete {} and start it again",
                self.epochs_file
            );
        } else if self.may_have_old_list() {
            text += ". The proxy's list of machines may be old: if they have been replaced, copy the application's directory again";
        }
        Some(text)
    }

    /// Whether no machine has shown since the proxy's start that it still belongs to the group.
    fn may_have_old_list(&self) -> bool {
        let is_in_group = |watch: &Watch| match watch.word() {
            Word::Answer(answer) => answer.part != Part::Lost,
            Word::Nothing | Word::Loading | Word::Failure(_) | Word::Refusal(_) => false,
        };
        !self.machines.are_confirmed() && !self.is_refused() && !self.all().any(is_in_group)
    }

    /// Why the machine must not be followed, although it answers as the primary.
    fn objection_to(&self, watch: &Watch) -> Option<Outdated> {
        let Word::Answer(answer @ Whereabouts { part: Part::Primary, .. }) = watch.word() else { return None };
        self.epochs.judge(&answer.group, answer.epoch)
    }

    fn explain(&self, watch: &Watch) -> String {
        let why = match (watch.word(), self.objection_to(watch)) {
            (Word::Answer(answer), Some(Outdated::Epoch(highest))) => {
                &format!("it is a replaced primary, in epoch {} after epoch {highest} has served", answer.epoch)
            }
            (_, Some(_)) => "it is a replaced primary, from before the group was founded anew",
            (Word::Failure(why) | Word::Refusal(why), None) => why,
            (Word::Loading, None) => "it is loading its data",
            (Word::Answer(answer), None) if answer.group.is_empty() => "it is in no commit quorum yet",
            (Word::Answer(Whereabouts { part: Part::Follower, .. }), None) => "it is a replica",
            (Word::Answer(Whereabouts { part: Part::Lost, .. }), None) => "it knows of no primary",
            (Word::Answer(answer), None) if self.is_overtaken(answer) => "it is behind another machine's epoch",
            (Word::Nothing | Word::Answer(Whereabouts { part: Part::Primary, .. }), None) => "it does not answer",
        };
        format!("{}: {why}", named(watch.address()))
    }

    pub fn search(&self, now_ms: i64) -> Search {
        let address = self.watch_of_primary().map(|watch| watch.address().clone());
        Search {
            primary: address.zip(self.primary.as_ref().map(|primary| primary.epoch)),
            obstacle: self.obstacle(now_ms),
            is_ready: self.primary.as_ref().is_some_and(|primary| now_ms - primary.served_ms < LAPSE_MS),
            machines: self.machines.count(),
            reach: self.active().map(|watch| (watch.address().clone(), !watch.is_lost())).collect(),
        }
    }

    fn active(&self) -> impl Iterator<Item = &Watch> {
        self.all().filter(|watch| self.machines.is_active(watch.address()))
    }

    /// Handles an event of a watch's link. Returns the new view if the primary has changed.
    pub fn handle(
        &mut self,
        now_ms: i64,
        (index, event): (usize, Event),
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) -> Option<View> {
        let has_answer = self.watch_mut(index)?.handle(now_ms, event, settings, actions);
        self.wake_ms = Some(now_ms);
        if !has_answer {
            return None;
        }

        let question = self.watch_mut(index)?.take_question();
        self.news.confirm(&question);
        self.take_answer(now_ms, index, actions)
    }

    fn take_answer(&mut self, now_ms: i64, index: usize, actions: &mut VecDeque<Action>) -> Option<View> {
        let watch = self.watch(index)?;
        let Word::Answer(answer) = watch.word() else { return None };
        let is_outdated = self.objection_to(watch).is_some();
        let address = watch.address().clone();
        let answer = answer.clone();

        if let Some(primary) = &mut self.primary
            && (answer.part, &answer.group, answer.epoch) == (Part::Follower, &primary.group, primary.epoch)
        {
            primary.vouched_ms = now_ms;
        }
        if !self.is_served(now_ms) {
            self.machines.hear_of(&answer);
            self.add_watches(now_ms);
        }

        // Old disks can bring an earlier epoch back at the very address.
        if is_outdated {
            let former = self.primary.take_if(|primary| primary.index == index)?;
            return Some(View { group: Some(former.group), ..View::default() });
        }
        if !self.is_to_follow(now_ms, index, &answer) {
            return None;
        }

        if let Some(machines) = self.machines.learn(&answer) {
            actions.push_back(Action::Learned(machines));
            self.add_watches(now_ms);
        }
        if self.epochs.note(&answer.group, answer.epoch) {
            actions.push_back(Action::Served(self.epochs.clone()));
        }

        let Whereabouts { group, epoch, history, .. } = answer;
        let is_known = self.primary.as_ref().is_some_and(|known| known.index == index && known.history == history);
        let view = View {
            place: Place::Via(address.clone()),
            history: history.clone(),
            is_linked: true,
            group: Some(group.clone()),
        };
        self.primary = Some(Primary { index, group, epoch, history, served_ms: now_ms, vouched_ms: now_ms });
        if is_known {
            return None;
        }

        actions.push_back(Action::Found(address, epoch));
        Some(view)
    }

    /// Whether the machine with this answer is the primary from now on.
    fn is_to_follow(&mut self, now_ms: i64, index: usize, answer: &Whereabouts) -> bool {
        if answer.part != Part::Primary || answer.group.is_empty() {
            return false;
        }

        let Some(primary) = &self.primary else {
            let waited_ms = now_ms - *self.first_offer_ms.get_or_insert(now_ms);
            let have_all_answered = self.all().all(|watch| !matches!(watch.word(), Word::Nothing));

            // If one primary answers at two addresses, the configured one is preferred. The other may be a detour.
            let mut earlier = self.watches[..index].iter().flatten();
            let is_alias = earlier.any(|watch| matches!(watch.word(), Word::Answer(other) if other == answer));
            return (have_all_answered || waited_ms >= CHOICE_MS) && !is_alias && !self.is_overtaken(answer);
        };
        if index == primary.index {
            return true;
        }

        // A former primary may answer as one for a moment. But a group that was founded anew begins with any epoch.
        let is_later = answer.epoch > primary.epoch || answer.epoch == primary.epoch && !self.is_served(now_ms);
        let has_stayed_away = now_ms - primary.served_ms >= LAPSE_MS;
        (answer.group == primary.group && is_later || has_stayed_away) && !self.is_overtaken(answer)
    }

    /// Whether some machine has a record of a later epoch, so that this primary has been replaced.
    fn is_overtaken(&self, primary: &Whereabouts) -> bool {
        let is_later = |other: &Whereabouts| other.group == primary.group && other.epoch > primary.epoch;
        self.all().any(|watch| matches!(watch.word(), Word::Answer(other) if is_later(other)))
    }

    fn add_watches(&mut self, now_ms: i64) {
        for address in self.machines.all().cloned().collect::<Vec<_>>() {
            if self.all().any(|watch| *watch.address() == address) {
                continue;
            }

            let index = self.watches.iter().position(Option::is_none).unwrap_or(self.watches.len());
            self.watches.resize_with(self.watches.len().max(index + 1), || None);
            self.watches[index] = Some(Watch::new(now_ms, index, address));
        }
    }

    /// Asks the machines that are due.
    pub fn check(&mut self, now_ms: i64, settings: &Settings, actions: &mut VecDeque<Action>) {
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

        self.review_reach(now_ms, actions);

        let followed = self.primary.as_ref().map(|primary| primary.index);
        let lingers = now_ms - self.searched_ms < LINGER_MS;
        let mut wake_ms = now_ms + period_ms;
        for (index, slot) in self.watches.iter_mut().enumerate() {
            let Some(watch) = slot else { continue };
            let is_listed = self.machines.has(watch.address());
            if Some(index) == followed || is_searching && is_listed {
                let news = (Some(index) == followed).then_some(&self.news);
                wake_ms = wake_ms.min(watch.ask((now_ms, period_ms), news, settings, actions));
            } else if self.machines.is_member(watch.address()) {
                watch.try_now_and_then(now_ms, lingers, settings, actions);
            } else if !is_listed || !lingers {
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

        self.warn_of_trouble(now_ms, actions);
    }

    /// Rule 29: finds the machines that the proxy cannot reach, although it reaches the primary.
    fn review_reach(&mut self, now_ms: i64, actions: &mut VecDeque<Action>) {
        let hears_primary = self.served_ms().is_some_and(|served_ms| now_ms - served_ms < 2 * CALM_MS);
        for watch in self.watches.iter_mut().flatten() {
            watch.review_reach(now_ms, hears_primary && self.machines.is_active(watch.address()), actions);
        }

        let lost = self.active().filter(|watch| watch.is_lost());
        self.news.unreachable = lost.map(|watch| watch.address().clone()).collect();
    }

    fn warn_of_trouble(&mut self, now_ms: i64, actions: &mut VecDeque<Action>) {
        // A refusal is logged at once. Any other failure is logged only when it has lasted longer than a failover.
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
    }
}
