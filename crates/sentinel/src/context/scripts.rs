//! The queue of scripts: `notification-script` for each warning, and `client-reconfig-script` for a new primary.
//!
//! Each script is one process. At most 16 run at a time, the oldest first, and one that runs for over a minute is
//! killed. After the exit status 1 or a signal, a script runs again: after 30 s, then after twice as long each time,
//! and ten times in all. Any other status is final.

use crate::api::{Action, LogLevel, Reply, ScriptEnd, ScriptId};
use crate::context::NEVER;
use crate::context::outbox::Outbox;
use crate::formats::replies::{bulk, bulk_number};
use crate::limits::{SCRIPT_QUEUE_MAX, SCRIPT_TRIES_MAX, SCRIPTS_RUNNING_MAX};
use crate::view::options::Periods;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec;
use alloc::vec::Vec;

#[derive(Debug, PartialEq, Eq)]
enum State {
    /// It does not start before this moment.
    Waiting(u64),
    Running {
        script: ScriptId,
        since: u64,
        killed: bool,
    },
}

#[derive(Debug)]
struct Job {
    argv: Vec<String>,
    state: State,
    tries: u32,
    pid: i64,
}

/// Scripts that run or wait.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    queue: VecDeque<Job>,
    next: u64,
}

impl Scripts {
    /// How many run, and how many there are.
    pub fn counts(&self) -> (usize, usize) {
        (self.queue.iter().filter(|j| matches!(j.state, State::Running { .. })).count(), self.queue.len())
    }

    /// Puts a script into the queue. In a full queue it replaces the oldest one that waits.
    pub fn schedule(&mut self, argv: Vec<String>, now: u64) {
        if self.queue.len() >= SCRIPT_QUEUE_MAX
            && let Some(oldest) = self.queue.iter().position(|job| matches!(job.state, State::Waiting(_)))
        {
            self.queue.remove(oldest);
        }
        self.queue.push_back(Job { argv, state: State::Waiting(now), tries: 0, pid: 0 });
    }

    /// Starts what is due and kills what takes too long.
    pub fn run(&mut self, now: u64, periods: &Periods, out: &mut Outbox) {
        let limit = periods.script_max_runtime;
        let mut room = SCRIPTS_RUNNING_MAX - self.counts().0.min(SCRIPTS_RUNNING_MAX);
        let mut actions = Vec::new();
        let mut timed_out = Vec::new();
        for job in &mut self.queue {
            match &mut job.state {
                State::Waiting(at) if *at <= now && room > 0 => {
                    room -= 1;
                    let script = ScriptId(self.next);
                    self.next += 1;
                    job.tries += 1;
                    job.state = State::Running { script, since: now, killed: false };
                    actions.push(Action::RunScript { script, argv: job.argv.clone() });
                }
                State::Running { script, since, killed } if now > *since + limit && !*killed => {
                    *killed = true;
                    timed_out.push(format!("{} {}", job.argv[0], job.pid));
                    actions.push(Action::KillScript { script: *script });
                }
                State::Waiting(_) | State::Running { .. } => {}
            }
        }
        for text in timed_out {
            out.emit(LogLevel::Warning, "-script-timeout", text);
        }
        for action in actions {
            out.push(action);
        }
    }

    /// When [`Self::run`] has something to do.
    pub fn deadline(&self, periods: &Periods) -> u64 {
        let limit = periods.script_max_runtime;
        let full = self.counts().0 >= SCRIPTS_RUNNING_MAX;
        let due = self.queue.iter().map(|job| match job.state {
            State::Waiting(at) if !full => at,
            State::Running { since, killed: false, .. } => since + limit + 1,
            State::Waiting(_) | State::Running { .. } => NEVER,
        });
        due.min().unwrap_or(NEVER)
    }

    fn job(&self, script: ScriptId) -> Option<usize> {
        self.queue.iter().position(|j| matches!(j.state, State::Running { script: s, .. } if s == script))
    }

    pub fn handle_started(&mut self, script: ScriptId, pid: i64, out: &mut Outbox) {
        if let Some(i) = self.job(script) {
            self.queue[i].pid = pid;
            out.emit(LogLevel::Debug, "+script-child", pid.to_string());
        }
    }

    pub fn handle_ended(&mut self, script: ScriptId, end: ScriptEnd, now: u64, periods: &Periods, out: &mut Outbox) {
        let Some(i) = self.job(script) else { return };
        let (status, signal) = match end {
            ScriptEnd::Exited(status) => (status, 0),
            ScriptEnd::Signalled(signal) => (0, signal),
            // As Redis reports a failed fork: signal 99.
            ScriptEnd::NotStarted => (0, 99),
        };

        let job = &mut self.queue[i];
        let pid = core::mem::take(&mut job.pid);
        let path = job.argv[0].clone();
        let retry = (signal != 0 || status == 1) && job.tries < SCRIPT_TRIES_MAX;
        if retry {
            job.state = State::Waiting(now + (periods.script_retry_delay << (job.tries - 1).min(16)));
        } else {
            self.queue.remove(i);
        }
        if end != ScriptEnd::NotStarted {
            out.emit(LogLevel::Debug, "-script-child", format!("{pid} {status} {signal}"));
        }
        if end == ScriptEnd::NotStarted || (!retry && (signal != 0 || status != 0)) {
            out.emit(LogLevel::Warning, "-script-error", format!("{path} {signal} {status}"));
        }
    }

    /// `SENTINEL PENDING-SCRIPTS`.
    pub fn listing(&self, now: u64) -> Reply {
        let jobs = self.queue.iter().map(|job| {
            let (flags, time) = match job.state {
                State::Running { since, .. } => ("running", ("run-time", now - since)),
                State::Waiting(at) => ("scheduled", ("run-delay", at.saturating_sub(now))),
            };
            Reply::Map(vec![
                (bulk("argv"), Reply::Array(job.argv.iter().map(|a| bulk(a)).collect())),
                (bulk("flags"), bulk(flags)),
                (bulk("pid"), Reply::Bulk(job.pid.to_string().into_bytes())),
                (bulk(time.0), bulk_number(time.1)),
                (bulk("retry-num"), bulk_number(u64::from(job.tries))),
            ])
        });
        Reply::Array(jobs.collect())
    }
}
