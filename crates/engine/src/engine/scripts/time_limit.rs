//! `script-time-limit`: what becomes of a script that does not end.
//!
//! A script that has not written is killed. The engine cannot undo writes, so any other script runs on until the server
//! abandons it and restarts. An abandoned script stays suspended for good, which keeps its writes out of the replication
//! stream, and keeps readers and snapshots away from the data.

use super::run::Aside;
use crate::clients::{ClientFlags, Origin};
use crate::engine::{Action, Engine};
use crate::error::Error;
use script::Answer;

const KILLED: &str = "Script exceeded script-time-limit and was killed.";
/// Libraries resend a command after some codes, such as `BUSY` and `TRYAGAIN`, but not after `ERR`.
const ABANDONED: Error =
    Error::fixed("ERR Script exceeded script-time-limit. Its writes are dropped, with those of its transaction.");

/// Where a run stands with the time limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Standing {
    InTime,
    /// The script has passed the limit, and cannot be killed because it has written.
    Overdue,
    /// The caller has got an error, so the script must never end.
    Abandoned,
}

/// The state of a client before its running `EXEC`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ExecStart {
    pub output_len: usize,
    pub db: usize,
}

impl Engine {
    /// Kills a suspended script that has passed the limit, or marks it as overdue.
    pub(super) fn apply_time_limit(&mut self, aside: &mut Aside) {
        let limit_ms = self.core.config.script_time_limit.get() as u64;
        let run = &mut aside.run;
        if limit_ms == 0 || run.standing != Standing::InTime || self.ran_ms(run) < limit_ms {
            return;
        }

        // The primary has run its script to the end, so a replica must do the same.
        let is_from_primary = self.core.clients[aside.client].flags.any(ClientFlags::PRIMARY);
        let is_killed = !run.wrote && matches!(run.answer, Answer::Kill(_));
        if is_from_primary || is_killed {
            return;
        }

        let outcome = if run.wrote {
            run.standing = Standing::Overdue;
            "It has written, so it runs on unless the server can restart from its AOF in a commit quorum"
        } else {
            run.answer = Answer::Kill(KILLED);
            "It has not written, and is killed"
        };
        let name = String::from_utf8_lossy(&run.name.text()).into_owned();
        self.core
            .defer(Action::Warn(format!("The script {name} has passed script-time-limit ({limit_ms} ms). {outcome}.")));
    }

    /// Whether a script has passed the limit, and cannot be killed.
    pub fn has_overdue_script(&self) -> bool {
        self.runs.aside.as_ref().is_some_and(|aside| aside.run.standing != Standing::InTime)
    }

    /// Answers the caller of an overdue script with an error. The engine serves no data afterwards.
    pub fn abandon_script(&mut self) {
        let Some(aside) = &mut self.runs.aside else { return };
        if aside.run.standing != Standing::Overdue {
            return;
        }

        aside.run.standing = Standing::Abandoned;
        if aside.gone {
            return;
        }

        // The script has the replies to its caller's earlier requests. Those of its own transaction are no longer true.
        let key = aside.client;
        let mut replies = std::mem::take(aside.run.running.out());
        match aside.run.caller.origin() {
            Origin::Transaction => {
                replies.truncate(self.runs.exec_start.output_len);
                self.core.clients[key].db = self.runs.exec_start.db;
            }
            Origin::Client | Origin::Script => replies.truncate(aside.run.reply_start),
        }
        if aside.unwanted_from.is_none() {
            replies.error(ABANDONED.text());
        }

        self.core.clients[key].flags.set(ClientFlags::REPLY_SKIP, false);
        self.core.clients[key].out.append(replies);
        self.core.clients.note_output(key);
        self.core.end_wait(key);
    }
}
