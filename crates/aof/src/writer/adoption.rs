//! The file of a full sync becomes the new base, so that the data is not written a second time.
//!
//! ```text
//!   adopt ─► Received ───────────► Adopting ───────────────► Written ─► Installing, as in a rewrite
//!            an earlier job ends   the file is synced, and
//!                                  moves into the directory
//! ```
//! The stream continues meanwhile, and the log keeps it until the new incremental file exists. The old files stay listed
//! until the last step. If the file cannot be moved, a rewrite writes the base from memory.

use crate::files::directory::ReceivedFile;
use crate::files::increment::OpenIncrement;
use crate::format::error::AofError;
use crate::jobs::Work;
use crate::writer::api::Context;
use crate::writer::rewrite::Stage;
use crate::writer::{Aof, State, UNWRITTEN_BYTES_MAX};
use repl::mutants::{Mutant, breaks};
use repl::{Level, Node};
use std::fmt;

/// Why the file of a full sync cannot be the base: a rewrite would write something else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unsuitable {
    /// `appendonly` is off.
    Off,
    /// The options ask for another format.
    Format,
    /// `rdbchecksum` is on, and the file has no checksum.
    NoChecksum,
    /// It does not state the server's position and the stream's database.
    Position,
    /// Its record of a commit quorum is not the server's.
    Record,
    /// Its shared users and options are not the server's.
    Shared,
    /// It lists the primary's open slots.
    OpenSlots,
}

impl fmt::Display for Unsuitable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Off => "appendonly is off",
            Self::Format => "this server writes its files in another format",
            Self::NoChecksum => "it has no checksum",
            Self::Position => "it does not state the replication position of its data",
            Self::Record => "its record of the commit quorum is not this server's",
            Self::Shared => "its shared users and options differ from this server's",
            Self::OpenSlots => "it lists slots that are moving",
        })
    }
}

/// The received files that no job has taken yet.
#[derive(Debug, Default)]
pub(crate) struct Adoptions {
    /// The file of [`Stage::Received`].
    waiting: Option<ReceivedFile>,
    abandoned: Vec<ReceivedFile>,
}

impl Adoptions {
    pub(crate) fn abandon(&mut self) {
        self.abandoned.extend(self.waiting.take());
    }

    pub(crate) fn next_removal(&mut self) -> Option<Work> {
        self.abandoned.pop().map(Work::Discard)
    }
}

impl Aof {
    /// Takes the file of a full sync as the next base. Call it when the data has been replaced, before any command runs.
    /// Local changes of the old data must not reach [`Aof::observe`] afterwards.
    ///
    /// # Errors
    /// Why a rewrite follows instead. The file then stays the caller's.
    pub fn adopt(&mut self, received: ReceivedFile, node: &mut Node, context: &Context) -> Result<(), Unsuitable> {
        if !self.settings.enabled {
            return Err(Unsuitable::Off);
        }
        if received.is_rdb != self.settings.rdb_base {
            return Err(Unsuitable::Format);
        }
        let own = Self::position(node).zip(context.stream_db);
        if (own.is_none() || received.position != own) && !breaks(Mutant::AofAdoptsAnyPosition) {
            return Err(Unsuitable::Position);
        }

        self.observe(node, &mut Vec::new(), context);
        self.give_up_files_at_gap(node);
        assert!(self.increment.is_none() && !self.rewrites.is_running(), "a full sync leaves a gap");

        self.skip_to_end();
        self.rewrites.begin(Stage::Received, context);
        self.adoptions.waiting = Some(received);
        self.register(node, context);
        Ok(())
    }

    pub(crate) fn adoption_job(&mut self) -> Work {
        let received = self.adoptions.waiting.take().expect("this stage has a file");
        self.rewrites.stage = Some(Stage::Adopting(received.position.map(|(_, db)| db)));
        Work::Adopt { received, was_off: self.state == State::Starting { was_off: true } }
    }

    /// Behind a job that hangs, the log would keep the stream without any limit.
    pub(crate) fn limit_wait_for_adoption(&mut self) {
        if self.adoptions.waiting.is_some() && self.is_busy() && self.unwritten_bytes() > UNWRITTEN_BYTES_MAX {
            self.start_over();
        }
    }

    pub(crate) fn adopted(&mut self, increment: Option<OpenIncrement>) {
        let Some(Stage::Adopting(db)) = self.rewrites.stage.replace(Stage::Written) else {
            panic!("only a received file is adopted")
        };

        self.increment = increment;
        self.select_database(db);
        self.log(Level::Notice, "The file of the full sync becomes the base of the append only file".into());
    }

    /// This is no failed rewrite, for which a voter would give up its durability: the disk may be fine.
    pub(crate) fn adoption_failed(&mut self, error: &AofError) {
        self.rewrites.stage = None;
        self.log(
            Level::Notice,
            format!("The file of the full sync can't be the base of the append only file: {error}"),
        );
        self.start_over();
    }
}
