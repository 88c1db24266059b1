//! Running a script under the debugger: it stops, and its client says how it goes on.
//!
//! The script is put aside before it begins, and stands still there between two requests of its client. Everybody else finds the
//! server as during any slow script: the data is in the middle of a change, so they wait, and are told `BUSY` after a while.
//!
//! ```text
//! SCRIPT DEBUG SYNC, EVAL ─► put aside ─► runs ─► Event::Line: stops ─► its lines go to the client, which is no longer blocked
//!                                          ▲                              │
//!                                          └── Session::hear ◄── request ◄┘
//! ```
//!
//! At the end the client gets `<endsession>`, the reply of EVAL, and is closed. If it leaves before, the script goes on without stops.

use super::run::{Aside, Program, Run};
use super::time_limit::Standing;
use crate::clients::{ClientFlags, ClientKey};
use crate::engine::host::Host;
use crate::engine::{Engine, Flow};
use crate::error::{Error, Result};
use crate::scripts::debug::{Reaction, Session};
use crate::table::Command;
use resp::Args;
use script::{Answer, Event, Step};
use spec::NamedBy;

/// Nanoseconds after which a script lets the event loop do a round. Others may be served meanwhile, so it is short.
const SLICE_NS: u64 = 1_000_000;
/// Milliseconds without a stop after which a script may never end, where `busy-reply-threshold` names none.
const ENDLESS_MS: i64 = 5000;

/// What a run has that is debugged.
#[derive(Debug)]
pub(super) struct Debugged {
    session: Session,
    /// It stands before a line until its client has said something.
    stands: bool,
    /// What it hears next.
    answer: Answer,
    /// When it last went on.
    resumed_ns: u64,
    /// Nobody will say how it goes on.
    is_alone: bool,
}

impl Run {
    /// Whether the script waits for what its client says.
    pub(super) fn stands_still(&self) -> bool {
        self.debugged.as_ref().is_some_and(|debugged| debugged.stands)
    }

    /// Ends a script that nobody wants any more. What it calls is not run.
    pub(super) fn give_up(mut self) {
        while self.running.step(Answer::Kill("nobody waits for this script")) != Step::Done {}
        drop(self.running.finish());
    }
}

impl Engine {
    /// Whether a script that has been put aside has something to do, and does not wait for its debugger.
    pub fn script_runs(&self) -> bool {
        let has_work = |run: &Run| !run.stands_still() && run.standing != Standing::Abandoned;
        let runs = self.runs.aside.as_ref().is_some_and(|aside| has_work(&aside.run));
        runs || self.runs.copies.values().any(|copy| copy.runs())
    }

    /// What a client that debugs may not do as others do.
    #[cold]
    pub(crate) fn admit_debugging(&mut self, command: &'static Command, args: &Args) -> Option<Flow> {
        if self.core.client().flags.any(ClientFlags::DEBUGGING) {
            return Some(self.tell_debugger(args));
        }
        let by_sha = command.program == Some(NamedBy::Sha) && crate::scripts::parse_sha(&args[1]).is_some();
        let error = Error::fixed("ERR Please use EVAL instead of EVALSHA for debugging");
        by_sha.then(|| self.refuse(Some(command), error))
    }

    /// A request of the running client is for its debugger. It waits for the answer.
    pub(crate) fn tell_debugger(&mut self, args: &Args) -> Flow {
        self.core.block_for_script(args);
        Flow::Blocked
    }

    /// Begins a script of the running client that it debugs on the data itself.
    pub(crate) fn begin_debugging(
        &mut self,
        program: Program<'_>,
        args: &Args,
        keys: (usize, usize),
        read_only: bool,
    ) -> Result {
        let debugged = Debugged {
            session: Session::new(&args[1]),
            stands: false,
            answer: Answer::Go,
            resumed_ns: self.core.clock.now_ns(),
            is_alone: false,
        };
        let run = self.begin_run(program, args, keys, read_only, Some(Box::new(debugged)))?;
        self.put_aside(run, args);
        Ok(())
    }

    /// The script that the running client wanted to debug cannot begin: the session ends before the error is told.
    pub(crate) fn end_session_unbegun(&mut self) {
        if self.core.clients.origin.is_nested() {
            return;
        }
        self.core.out.array(1);
        self.core.out.simple("<endsession>");
        self.core.client().flags.set(ClientFlags::DEBUGS | ClientFlags::DEBUGS_DATA, false);
        self.core.clients.close_after_reply(self.core.clients.current);
    }

    /// Whether a script that was put aside may go on. One that stands still hears what its client has said.
    pub(super) fn may_go_on(&mut self, aside: &mut Aside) -> bool {
        let Aside { run, client, gone, .. } = aside;
        let Some(debugged) = &mut run.debugged else { return true };
        if *gone {
            debugged.go_on_alone();
        }
        let is_killed = matches!(run.answer, Answer::Kill(_));
        if debugged.stands && !is_killed {
            let Some(request) = self.core.blocking.request_of(*client).cloned() else { return false };
            match debugged.session.hear(&request.args()) {
                Reaction::Reply => {
                    self.show_lines(*client, &mut debugged.session);
                    self.hear_client(*client);
                    return false;
                }
                Reaction::GoOn => {}
                Reaction::Abort => run.answer = Answer::Kill("script aborted for user request"),
                Reaction::Ask(question, words) => {
                    run.running.ask(question, words);
                    debugged.answer = Answer::Tell;
                }
            }
            debugged.resumed_ns = self.core.clock.now_ns();
        }
        debugged.stands = false;
        true
    }

    /// The server is to stop: a script that stands still goes on to its end, as if its client had left.
    pub fn hasten_debugged_script(&mut self) {
        if let Some(debugged) = self.runs.aside.as_mut().and_then(|aside| aside.run.debugged.as_mut()) {
            debugged.go_on_alone();
        }
    }

    /// Sends a session's lines to its client.
    fn show_lines(&mut self, key: ClientKey, session: &mut Session) {
        let Some(client) = self.core.clients.get_mut(key) else { return };
        session.write_lines(&mut client.out);
        if !std::mem::replace(&mut client.in_dirty_list, true) {
            self.core.clients.dirty.push(key);
        }
    }

    /// The script stands still: what its client says next is for the debugger.
    fn hear_client(&mut self, key: ClientKey) {
        if let Some(client) = self.core.clients.get_mut(key) {
            client.flags.set(ClientFlags::DEBUGGING, true);
        }
        self.core.end_wait(key);
    }

    /// As [`Engine::drive`], for a script that is debugged: false, too, where it stops.
    pub(super) fn drive_debugged(&mut self, host: &mut dyn Host, run: &mut Run, client: ClientKey) -> bool {
        let Some(mut debugged) = run.debugged.take() else { return true };
        let slice_ends_ns = self.core.clock.now_ns().saturating_add(SLICE_NS);
        let has_ended = loop {
            let answer = std::mem::replace(&mut debugged.answer, Answer::Go);
            let is_killed = matches!(run.answer, Answer::Kill(_));
            let Debugged { session, is_alone, .. } = &mut *debugged;
            match run.running.step(if is_killed { run.answer } else { answer }) {
                Step::Call => {
                    let is_shown = session.shows_calls();
                    if is_shown {
                        session.called(&run.running.request());
                    }
                    match self.call_of_script(host, run) {
                        _ if !is_shown => {}
                        true => session.replied(run.running.reply()),
                        false => session.refused(run.running.reply()),
                    }
                }
                Step::MayRun => self.tell_rights(run),
                Step::Log(level) => self.log_of_script(run, level),
                Step::Pause => {
                    let now_ns = self.core.clock.now_ns();
                    if self.is_endless(now_ns.saturating_sub(debugged.resumed_ns)) {
                        debugged.time_is_up(run);
                    }
                    if now_ns >= slice_ends_ns {
                        break false;
                    }
                }
                Step::Debug(Event::Line(line)) => {
                    debugged.stands = !is_killed && session.stops_at(line);
                }
                Step::Debug(Event::Answered) => {
                    session.answered(run.running.take_found());
                    debugged.stands = !is_killed && !*is_alone;
                }
                Step::Debug(Event::Breakpoint) if *is_alone => {}
                Step::Debug(Event::Breakpoint) => session.breakpoint_called(),
                Step::Debug(Event::Message) => session.message(&run.running.request()[0]),
                Step::Debug(Event::Error) => session.error_made("", &run.running.request()[0]),
                Step::Debug(Event::ErrorReply) => session.error_made("-", &run.running.request()[0]),
                Step::Done => {
                    session.end();
                    break true;
                }
            }
            if debugged.stands {
                break false;
            }
        };
        if debugged.stands || has_ended {
            self.show_lines(client, &mut debugged.session);
        }
        if debugged.stands {
            self.hear_client(client);
        } else if has_ended && let Some(client) = self.core.clients.get_mut(client) {
            let all = ClientFlags::DEBUGS | ClientFlags::DEBUGS_DATA | ClientFlags::DEBUGGING;
            client.flags.set(all, false);
        }
        run.debugged = Some(debugged);
        has_ended
    }

    fn is_endless(&self, ran_ns: u64) -> bool {
        let threshold_ms = match self.core.config.lua_time_limit.get() {
            0 => ENDLESS_MS,
            ms => ms,
        };
        ran_ns / 1_000_000 >= threshold_ms as u64
    }
}

impl Debugged {
    /// The script makes no more stops.
    fn go_on_alone(&mut self) {
        if !std::mem::replace(&mut self.is_alone, true) {
            self.session.client_gone();
            self.stands = false;
        }
    }

    /// The script has run for long: it stops before its next line. Code that was tried is ended, and so is a script without a client.
    fn time_is_up(&mut self, run: &mut Run) {
        if self.is_alone {
            run.answer = Answer::Kill("timeout during Lua debugging with client closing connection");
        } else if self.session.is_asking() {
            self.answer = Answer::Kill("this takes too long");
        } else {
            self.session.time_is_up();
        }
    }
}
