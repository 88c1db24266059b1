//! How a primary writes and uses the [notes](crate::notes): its script cache belongs to the group.

use super::{Conditions, Core};
use crate::error::Result;
use crate::notes::{GroupScript, Note, Notes};
use crate::scripts::declared::Declared;
use crate::scripts::{Sha, Terms};
use crate::table::Command;
use resp::Args;
use spec::{Flags, NamedBy};

impl Core {
    /// The notes have come with a data set.
    pub fn replace_notes(&mut self, notes: Notes) {
        self.notes = notes;
    }

    /// The primary's stream has brought a note.
    pub(crate) fn receive_note(&mut self, note: Note) {
        if note == Note::Flush {
            self.scripts.flush_scripts();
        }
        self.notes.apply(note);
    }

    fn write_note(&mut self, note: Note) {
        self.notes.apply(note);
        self.tell_replicas(&[b"PING", &note.encode()]);
    }

    /// The clients of a cluster load their scripts on each node.
    #[inline]
    fn shares_scripts(&self) -> bool {
        self.status.leads_quorum && !self.is_cluster()
    }

    fn may_write_notes(&self) -> bool {
        let obstacles = Conditions::NO_QUORUM | Conditions::FEW_REPLICAS | Conditions::MISCONF | Conditions::SCRIPT;
        self.shares_scripts() && !self.conditions.any(obstacles) && !self.pause.holds_writes(self.clock.steady_ms)
    }

    /// The flags that a command gains because it can write a note, or depends on one. A flush must not succeed on one
    /// server alone. One that finds no script may owe that to an uncommitted flush, so it counts as a read.
    #[inline]
    pub fn flags_for_notes(&self, command: &Command) -> Option<Flags> {
        if !command.flags.any(Flags::LOADS_SCRIPT | Flags::FLUSHES_SCRIPTS | Flags::SHOWS_SCRIPTS) {
            None
        } else if command.flags.has(Flags::LOADS_SCRIPT) {
            self.shares_scripts().then_some(Flags::MAY_REPLICATE)
        } else if command.flags.has(Flags::FLUSHES_SCRIPTS) && self.has_group_scripts() {
            Some(Flags::WRITE | Flags::USES_DATA)
        } else {
            self.shares_scripts().then_some(Flags::USES_DATA)
        }
    }

    #[inline]
    fn has_group_scripts(&self) -> bool {
        self.notes.has_scripts() && !self.store.is_replica
    }

    /// The script of the group that has this SHA-1. As in Redis, a replica's clients see only the scripts that they load.
    pub(crate) fn group_script(&self, sha: &Sha) -> Option<&GroupScript> {
        if self.store.is_replica { None } else { self.notes.script(sha) }
    }

    /// The running client relies on this script from now on. Whichever of the cache and the group has the script gives it
    /// to the other.
    ///
    /// # Errors
    /// If the group's script cannot be compiled for lack of memory.
    #[inline]
    pub(crate) fn rely_on_script(&mut self, sha: &Sha) -> Result {
        if (self.shares_scripts() || self.has_group_scripts()) && !self.scripts.is_offered(sha) {
            self.exchange_script(sha)?;
        }
        self.clients.note_script(sha, &self.scripts);
        Ok(())
    }

    #[cold]
    fn exchange_script(&mut self, sha: &Sha) -> Result {
        let known = self.group_script(sha).cloned();
        if let Some(known) = &known {
            self.scripts.cache_script(self.script_terms(), sha, &known.text, known.is_kept)?;
        }

        if !self.may_write_notes() {
            return Ok(());
        }
        let Some(cached) = self.scripts.get(sha) else { return Ok(()) };
        let script = GroupScript { text: cached.body.clone(), is_kept: cached.is_kept() };
        self.scripts.mark_offered(sha);

        let victims = match known {
            Some(known) if known.is_kept == script.is_kept => None,
            Some(_) => Some(Vec::new()),
            None => self.notes.victims_for(&script, |sha| self.scripts.last_use(sha)),
        };
        if let Some(victims) = victims {
            for victim in victims {
                self.write_note(Note::Forget(victim));
            }
            self.write_note(Note::Script { text: &script.text, is_kept: script.is_kept });
        }
        Ok(())
    }

    /// `SCRIPT FLUSH`.
    pub(crate) fn flush_scripts(&mut self) {
        self.scripts.flush_scripts();
        self.clients.forget_scripts();
        if self.has_group_scripts() {
            self.write_note(Note::Flush);
        }
    }

    /// What a command that runs a script or a function wants to do, as far as that declares it.
    pub(crate) fn flags_of_program(&self, command: &Command, args: &Args) -> Flags {
        let of_text = |text: &[u8]| Declared::of_script(text).ok().map(|(declared, _)| declared);
        let of_sha = |sha| match self.scripts.get(&sha) {
            Some(cached) => Some(cached.declared),
            None => of_text(&self.group_script(&sha)?.text),
        };
        let program: Option<Option<Declared>> = match command.program {
            Some(NamedBy::Text) => of_text(&args[1]),
            Some(NamedBy::Sha) => crate::scripts::parse_sha(&args[1]).and_then(of_sha),
            Some(NamedBy::Name) => self.scripts.functions.function(&args[1]).map(|function| Some(function.declared)),
            None => None,
        };
        match program {
            Some(Some(declared)) => declared.flags(command.flags),
            // It may read anything, so old data is kept from it.
            Some(None) => command.flags.without(Flags::STALE),
            // It will be told that there is no such program.
            None => command.flags,
        }
    }

    /// The limits of the running client's scripts.
    #[inline]
    pub fn script_terms(&self) -> Terms {
        Terms::new(&self.config, self.store.from_primary, self.clock.monotonic_ns)
    }
}
