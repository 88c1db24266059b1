//! Rule 32: whether the stream has spared the keys that an arriving session watches.
//! `relay/src/primary/touches.rs` searches the backlog, and the engine checks the rest when it restores the session.

use super::backlogs::Joined;
use super::doubts::Receipts;
use super::server::Engine;
use member::Member;
use relay::mutants::{Mutant, breaks};
use relay::{State, Touches};
use repl::ReplicationId;

/// The index of the log that has this replication ID.
#[derive(Debug)]
struct Search {
    id: ReplicationId,
    touches: Touches,
    until_ms: i64,
}

/// What a primary keeps for a while after a session has come with watched keys.
#[derive(Debug, Default)]
pub struct MovedWatches {
    search: Option<Search>,
}

impl MovedWatches {
    /// Drops an index that is old, or whose offsets may mean other commands now.
    #[inline]
    pub fn observe(&mut self, now_ms: i64, member: &Member) {
        self.search.take_if(|search| now_ms >= search.until_ms || search.id != member.history().id);
    }

    /// The memory of the index, bytes.
    #[inline]
    pub fn memory_bytes(&self) -> usize {
        self.search.as_ref().map_or(0, |search| search.touches.memory_bytes())
    }

    /// Takes the watched keys out of a state, unless this server's stream proves them unchanged.
    pub fn judge(&mut self, now_ms: i64, state: &mut State, receipts: &mut Receipts, engine: &mut impl Engine) {
        let Some(watches) = state.watches.take().filter(|_| state.transaction.has_watched) else { return };

        engine.catch_up();
        let member = engine.member();
        let keep_ms = engine.options().timeout_ms;
        receipts.observe(now_ms, member, keep_ms);
        self.observe(now_ms, member);

        let leads = !member.is_replica() && member.group().is_some();
        if !leads || hides_changes(engine) || !member.holds(&state.history, watches.since()) {
            return;
        }

        let inherited = receipts.inherited();
        let own = inherited.filter(|_| breaks(Mutant::WatchesSkipOwnWrites)).unwrap_or(member.log());
        let id = member.history().id;
        let search =
            self.search.get_or_insert_with(|| Search { id, touches: Touches::default(), until_ms: now_ms + keep_ms });

        if search.touches.spare(&watches, &Joined { inherited, own }, |name, first| engine.names_keys(name, first)) {
            state.watches = Some(watches);
        }
    }
}

/// Whether the stream may lack changes of the data, as it does those of a suspended script.
pub fn hides_changes(engine: &impl Engine) -> bool {
    engine.is_script_suspended() && !breaks(Mutant::WatchesIgnoreScript)
}
