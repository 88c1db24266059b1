//! Counts what the applications of a group do that a second shard would break, so that `rekindle group` can warn of it.

use super::Core;
use crate::commands::sort;
use crate::table::Command;
use crate::table::names::{RoutedBy, each_name};
use base::slots::{Slot, slot_of};
use resp::Args;
use spec::{Flags, KeyParser};

/// The slot to which a cluster client would send a script: that of its first declared key, if it has one.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ScriptHome(Option<Slot>);

impl Core {
    /// A replica leaves the counting of its primary's writes to that server.
    fn counts_unshardable(&self) -> bool {
        self.config.group.is_set() && !self.store.from_primary
    }

    /// Looks at a client's request that is about to run. A cluster has refused such a request instead.
    #[inline]
    pub(crate) fn note_unshardable(&mut self, command: &Command, args: &Args) {
        let has_one_slot = matches!(command.routed_by, RoutedBy::Nothing | RoutedBy::OneKey | RoutedBy::Payload);
        if !has_one_slot && !self.is_cluster() && self.counts_unshardable() {
            self.count_request(command, args);
        }
    }

    #[inline(never)]
    fn count_request(&mut self, command: &Command, args: &Args) {
        // `DEL key` and `EXISTS key` are frequent.
        if args.len() <= 2 && command.routed_by != RoutedBy::Transaction {
            return;
        }

        let mut first = None;
        let mut crosses_slots = false;
        let mut has_sort = false;
        self.router().each_request(command, args, |command, args| {
            has_sort |= is_sort_across_slots(command, args);
            each_name(command, args, |name| {
                if !crosses_slots {
                    let slot = slot_of(name);
                    crosses_slots = *first.get_or_insert(slot) != slot;
                }
            });
        });

        self.stats.unshardable_commands += u64::from(crosses_slots);
        self.stats.unshardable_sorts += u64::from(has_sort);
    }

    /// A script begins. Returns `None` if nothing is counted.
    pub(crate) fn home_of_script(&self, first_key: Option<&[u8]>) -> Option<ScriptHome> {
        self.counts_unshardable().then(|| ScriptHome(first_key.map(slot_of)))
    }

    /// Looks at a command that a script is about to run. Returns whether the script is counted, and needs no further look.
    pub(crate) fn note_call_of_script(&mut self, home: ScriptHome, command: &Command, args: &Args) -> bool {
        let mut leaves_home = is_sort_across_slots(command, args);
        if !command.flags.has(Flags::PUBSUB) {
            each_name(command, args, |name| leaves_home = leaves_home || Some(slot_of(name)) != home.0);
        }

        self.stats.unshardable_scripts += u64::from(leaves_home);
        leaves_home
    }
}

fn is_sort_across_slots(command: &Command, args: &Args) -> bool {
    matches!(command.spec.key_parser, Some(KeyParser::Sort | KeyParser::SortRo)) && sort::may_leave_slot(args)
}
