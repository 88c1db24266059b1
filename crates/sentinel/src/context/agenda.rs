//! Which instance is to be tended next.
//!
//! An event changes an instance and *touches* it. Before the event is over, each touched instance is *tended*: all that
//! is due for it is done, and it gets its one timer for the next deadline. So nothing waits for a periodic tick, and an
//! idle sentinel with a hundred primaries does nothing between its PINGs.

use crate::context::NEVER;
use crate::view::View;
use crate::view::instance::InstanceId;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

#[derive(Debug, Default)]
pub(crate) struct Agenda {
    deadlines: BTreeMap<InstanceId, u64>,
    /// The same deadlines in the order of time.
    timers: BTreeSet<(u64, InstanceId)>,
    /// The instances in the two queues.
    touched: BTreeSet<InstanceId>,
    others: VecDeque<InstanceId>,
    /// Primaries come last, since the decisions about them depend on the state of the others.
    primaries: VecDeque<InstanceId>,
}

impl Agenda {
    pub fn touch(&mut self, id: InstanceId, is_primary: bool) {
        let is_new = self.touched.insert(id);
        if is_new {
            let queue = if is_primary { &mut self.primaries } else { &mut self.others };
            queue.push_back(id);
        }
    }

    /// Takes the next touched instance. It may have been forgotten since it was touched.
    pub fn pop_touched(&mut self) -> Option<InstanceId> {
        let id = self.others.pop_front().or_else(|| self.primaries.pop_front())?;
        self.touched.remove(&id);
        Some(id)
    }

    /// Takes the next instance whose deadline has come.
    pub fn pop_due(&mut self, now: u64) -> Option<InstanceId> {
        let &(at, id) = self.timers.first()?;
        if at > now {
            return None;
        }

        self.cancel(id);
        Some(id)
    }

    pub fn next_deadline(&self) -> u64 {
        self.timers.first().map_or(NEVER, |(at, _)| *at)
    }

    /// Sets an instance's timer. What is overdue and could not be done now is tried again soon, but not in a busy loop.
    pub fn schedule(&mut self, id: InstanceId, deadline: u64, now: u64) {
        let deadline = deadline.max(now + 1);
        if let Some(earlier) = self.deadlines.insert(id, deadline) {
            self.timers.remove(&(earlier, id));
        }
        self.timers.insert((deadline, id));
    }

    pub fn cancel(&mut self, id: InstanceId) {
        if let Some(deadline) = self.deadlines.remove(&id) {
            self.timers.remove(&(deadline, id));
        }
    }

    pub fn check_invariants(&self, view: &View) {
        for (at, id) in &self.timers {
            let is_awaited = view.get(*id).is_some() && self.deadlines.get(id) == Some(at);
            assert!(is_awaited, "each timer is the deadline of an instance");
        }
        assert!(self.timers.len() == self.deadlines.len(), "each deadline has a timer");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "each deadline has a timer")]
    fn a_lost_timer_is_noticed() {
        let mut agenda = Agenda::default();
        agenda.schedule(InstanceId(0), 100, 1);
        agenda.timers.clear();
        agenda.check_invariants(&View::default());
    }
}
