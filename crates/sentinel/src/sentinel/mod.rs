//! [`Sentinel`]: which part gets an event, and the order in which the parts then act.

mod invariants;
pub mod status;

use crate::api::{Action, Event, LinkId, LogLevel, Millis, Reply, Setup};
use crate::commands::Executor;
use crate::commands::file::loading::Loader;
use crate::commands::file::saving;
use crate::context::Context;
use crate::context::answers::Need;
use crate::failover::leader::Leader;
use crate::failover::{Failovers, inquiry};
use crate::formats::config::{self, ConfigError, File, IncludedLine};
use crate::formats::hello::Origin;
use crate::judgement::down;
use crate::judgement::tilt::Tilt;
use crate::links::asked::Asked;
use crate::links::receiving::Arrival;
use crate::links::{Links, group_name, logins};
use crate::repair::Repairs;
use crate::view::instance::{InstanceId, Kind};
use crate::view::options::Options;
use crate::watch::reports::Intake;
use crate::watch::strangers::Strangers;
use crate::watch::{hellos, peers, polls, reports};
use alloc::format;
use alloc::string::String;
use core::net::IpAddr;

/// A sentinel. See the crate's documentation for the order of calls.
#[derive(Debug)]
pub struct Sentinel {
    cx: Context,
    links: Links,
    tilt: Tilt,
    failovers: Failovers,
    repairs: Repairs,
    strangers: Strangers,
    file: File,
    /// The events since the invariants were last checked.
    unchecked_events: usize,
}

impl Sentinel {
    /// A sentinel with this configuration. It may have actions at once.
    pub fn new(setup: Setup, now: Millis) -> Result<Self, ConfigError> {
        Self::with_included(setup, &[], now)
    }

    /// The same with the sentinel lines of the files that the configuration includes, in their order.
    pub fn with_included(setup: Setup, included: &[IncludedLine], now: Millis) -> Result<Self, ConfigError> {
        let (file, statements) = config::parse(&setup.config_text, included)?;
        let options = Options::new(setup.log_level, setup.port, setup.requirepass, setup.group_name);
        let mut cx = Context::new(options, setup.seed, now);
        let mut links = Links::default();
        Loader { cx: &mut cx, links: &mut links }.load(&statements)?;
        cx.saving.loaded(cx.epochs.current());

        if cx.my_id.is_empty() {
            cx.my_id = (0..40).map(|_| char::from(b"0123456789abcdef"[cx.rng.below(16) as usize])).collect();
            cx.saving.changed();
        }
        cx.out.log(LogLevel::Notice, format!("Sentinel ID is {}", cx.my_id));
        for id in cx.view.primary_ids() {
            let quorum = cx.options_of(id).quorum;
            cx.emit_detail(LogLevel::Warning, "+monitor", id, &format!("quorum {quorum}"));
        }

        let mut sentinel = Self {
            cx,
            links,
            tilt: Tilt::default(),
            failovers: Failovers::default(),
            repairs: Repairs::default(),
            strangers: Strangers::default(),
            file,
            unchecked_events: 0,
        };
        sentinel.run_due();
        Ok(sentinel)
    }

    /// Something has happened. Afterwards [`Self::poll_action`] says what is to be done.
    pub fn handle(&mut self, now: Millis, event: Event) {
        let due = self.next_deadline();
        self.tilt.advance_clock(&mut self.cx, now, due);

        let cx = &mut self.cx;
        match event {
            Event::Tick => {}
            Event::LinkOpened { link, local } => self.links.handle_opened(cx, link, local),
            Event::LinkClosed { link, reason } => self.links.handle_closed(cx, link, &reason),
            Event::Received { link, reply } => self.handle_received(link, reply),
            Event::Command { client, args } => self.executor().handle_command(client, args),
            Event::ClientGone { client } => cx.answers.forget_client(client),
            Event::Saved { save, error } => saving::handle_saved(cx, save, error),
            Event::ScriptStarted { script, pid } => cx.scripts.handle_started(script, pid, &mut cx.out),
            Event::ScriptEnded { script, end } => {
                cx.scripts.handle_ended(script, end, cx.now, &cx.periods, &mut cx.out)
            }
            Event::Resolved { name, addresses } => self.handle_resolved(name, &addresses),
            Event::Executable { path, executable } => self.executor().handle_executable(&path, executable),
            Event::Passwords(passwords) => logins::handle_passwords(cx, &mut self.links, passwords),
        }

        self.run_due();
        if cfg!(debug_assertions) {
            self.check_invariants_after_event();
        }
    }

    /// The next thing to be done, if any.
    pub fn poll_action(&mut self) -> Option<Action> {
        self.cx.out.pop()
    }

    /// When [`Event::Tick`] is due, in milliseconds of the monotonic clock.
    pub fn next_deadline(&self) -> u64 {
        let cx = &self.cx;
        // Even an idle sentinel must notice when its process has stood still.
        let heartbeat = cx.now + (cx.periods.tilt_trigger / 2).clamp(1, 1000);
        heartbeat
            .min(cx.agenda.next_deadline())
            .min(cx.scripts.deadline(&cx.periods))
            .min(cx.saving.retry_at())
            .min(self.tilt.deadline(cx))
    }

    fn executor(&mut self) -> Executor<'_> {
        Executor {
            cx: &mut self.cx,
            links: &mut self.links,
            failovers: &mut self.failovers,
            strangers: &mut self.strangers,
            file: &mut self.file,
            in_tilt: self.tilt.is_on(),
            checked_path: None,
        }
    }

    fn leader(&mut self, primary: InstanceId) -> Leader<'_> {
        self.failovers.leader(&mut self.cx, &mut self.links, primary)
    }

    fn handle_received(&mut self, connection: LinkId, reply: Reply) {
        let Some(arrival) = self.links.receive(&mut self.cx, connection, reply) else { return };
        match arrival {
            Arrival::Reply(from, asked, reply) => {
                self.handle_reply(from, asked, reply);
                self.cx.touch(from);
            }
            // A hello does not count without the name that precedes it.
            Arrival::FirstMessage(message) if group_name::checks_names(&self.cx.options) => {
                self.strangers.handle_name(&mut self.cx, Origin::Channel, &message);
            }
            Arrival::FirstMessage(message) | Arrival::Message(message) => {
                let Self { cx, links, failovers, strangers, .. } = self;
                hellos::handle_message(cx, links, failovers, strangers, Origin::Channel, &message);
            }
        }
    }

    fn handle_reply(&mut self, from: InstanceId, asked: Asked, reply: Reply) {
        let Self { cx, links, failovers, repairs, tilt, .. } = self;
        match asked {
            // These concern only the link.
            Asked::Nothing | Asked::Auth | Asked::NewLogin | Asked::Group | Asked::Subscribe => {}
            Asked::RoleChange(_) => reports::handle_role_change(cx, from, &reply),
            Asked::Ping => polls::handle_pong(cx, links, from, &reply),
            Asked::Info(id) => Intake { cx, links, failovers, repairs, id }.take(reply, !tilt.is_on()),
            Asked::Publish(id) => hellos::handle_published(cx, id, &reply),
            Asked::PrimaryDown(peer, epoch) => inquiry::handle_answer(cx, peer, epoch, &reply),
            Asked::Identity => peers::handle_identity(cx, links, from, &reply),
            Asked::Pause(primary) => self.leader(primary).handle_paused(&reply),
            Asked::HandOver(primary) => self.leader(primary).handle_handover_reply(&reply),
        }
    }

    fn handle_resolved(&mut self, name: String, addresses: &[IpAddr]) {
        let was_awaited = self.cx.names.end_lookup(&name, addresses);
        if !was_awaited {
            return;
        }

        self.links.handle_resolved(&mut self.cx, &name, addresses);
        for primary in self.cx.names.take_waiting() {
            self.cx.want_info(primary);
        }
        self.executor().run_parked(&Need::Name(name));
    }

    /// Tends each instance that was touched or whose deadline has come, and then starts scripts and a save.
    fn run_due(&mut self) {
        self.tilt.leave_if_over(&mut self.cx);
        while let Some(id) = self.cx.agenda.pop_due(self.cx.now) {
            self.cx.touch(id);
        }

        while let Some(id) = self.cx.agenda.pop_touched() {
            if self.cx.view.get(id).is_some()
                && let Some(deadline) = self.tend(id)
            {
                self.cx.agenda.schedule(id, deadline, self.cx.now);
            }
        }

        self.cx.scripts.run(self.cx.now, &self.cx.periods, &mut self.cx.out);
        saving::save_if_needed(&mut self.cx, &mut self.file);
    }

    /// Does all that is due for an instance. Returns when to do so again, or nothing if the instance is now forgotten.
    fn tend(&mut self, id: InstanceId) -> Option<u64> {
        let Self { cx, links, failovers, tilt, .. } = self;
        let mut next = links.reconnect(cx, id);
        next = next.min(polls::poll(cx, links, failovers, id));

        // The rest depends on timeouts, which mean nothing after this sentinel's own standstill.
        if let Some(later) = tilt.postpone(cx, links, id) {
            return Some(next.min(later));
        }

        if matches!(cx.view[id].kind, Kind::Sentinel(_)) {
            next = next.min(peers::expire_unverified(cx, links, id)?);
        }
        next = next.min(links.close_if_silent(cx, id));
        next = next.min(down::judge_subjectively(cx, links, id));
        if cx.view[id].is_primary() {
            next = next.min(self.leader(id).drive());
        }
        Some(next)
    }
}
