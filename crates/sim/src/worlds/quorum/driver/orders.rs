//! The commands that change a server's role or options, and stopping.

use super::{Driver, Exit, settings};
use crate::quorum::faults::Loss;
use crate::quorum::plan::Persistence;
use crate::quorum::sites::SITES;
use crate::quorum::wire::{NAME_PREFIX, locate};
use crate::replication::{PORT, server_at};
use member::quorum::Force;
use member::{Event, HostPort, StopAction, StopEvent, StopMode};
use node::Host;
use repl::{FailoverRequest, Stage};

/// What an operator or a sentinel tells a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// `REPLICAOF NO ONE`.
    Promote,
    /// `REPLICAOF NO ONE FORCE`.
    Force,
    /// The same with `ANYWAY`.
    ForceAnyway,
    /// The same with `ALONE`.
    ForceAlone,
    /// `QUORUM FOUND`.
    Found,
    /// `QUORUM REMOVE` of this server.
    Remove(usize),
    /// `QUORUM ADMIT` of this server.
    Admit(usize),
    /// `REPLICAOF` this server.
    Follow(usize),
    /// The same with `FORCE`.
    Leave(usize),
    /// `FAILOVER`, perhaps to this server.
    Failover(Option<usize>),
    /// `FAILOVER` to this server, without a `TIMEOUT`.
    FailoverWithoutTimeout(usize),
    /// `FAILOVER SITE` with the site of this number.
    Switch(usize),
    /// `FAILOVER ABORT`.
    AbortFailover,
    /// `SHUTDOWN`.
    Stop(StopMode),
    /// `CONFIG SET quorum-voters`.
    SetVoters(u8),
    /// `CONFIG SET appendfsync`, or `appendonly no`.
    SetFsync(Option<aof::Fsync>),
    /// `SAVE`.
    Save,
    /// `BGREWRITEAOF`.
    Rewrite,
}

impl Driver<'_> {
    /// The operator gives an order.
    pub(super) fn obey(&mut self, order: Order) {
        self.run_order(order, false);
    }

    /// Returns whether the command answers `OK`.
    pub(super) fn run_order(&mut self, order: Order, by_sentinel: bool) -> bool {
        let is_done = !self.p.member().is_starting() && self.try_order(order, by_sentinel);
        self.tell(|| format!("ORDER {order:?}: {}", if is_done { "OK" } else { "refused" }));
        is_done
    }

    fn try_order(&mut self, order: Order, by_sentinel: bool) -> bool {
        let member = self.p.member();
        match order {
            Order::Promote
            | Order::Force
            | Order::ForceAnyway
            | Order::ForceAlone
            | Order::Follow(_)
            | Order::Leave(_)
                if member.failover_stage() != Stage::None =>
            {
                return false;
            }
            Order::Promote => return self.change(|member, now| member.promote(now, by_sentinel)).is_ok(),
            Order::Force => return self.force(Force::IfAllAnswer),
            Order::ForceAnyway => return self.force(Force::Anyway),
            Order::ForceAlone => return self.force(Force::Alone),
            Order::Found => return self.change(|member, _| member.founder().found()).is_ok(),
            Order::Remove(server) => {
                let address = self.announced_by(server);
                return self.change(|member, now| member.founder().remove(now, address)).is_ok();
            }
            Order::Admit(server) => {
                let address = self.announced_by(server);
                return self.change(|member, now| member.founder().admit(now, address)).is_ok();
            }
            Order::Follow(primary) if primary == self.s => return false,
            Order::Follow(primary)
                if member.primary() == Some(&(self.wire.host_of(primary), PORT)) && !self.p.member().is_candidate() => {
            }
            Order::Follow(primary) => {
                self.handle(Event::Follow((self.wire.host_of(primary), PORT)));
                self.note_chooser(by_sentinel);
            }
            Order::Leave(primary) => {
                let primary = (self.wire.host_of(primary), PORT);
                self.change(|member, now| member.leave(now, primary));
                self.p.has_left = true;
                self.note_chooser(by_sentinel);
            }
            Order::Failover(target) => {
                let target = target.map(|target| (self.wire.host_of(target), i64::from(PORT)));
                let request = FailoverRequest { target, timeout_ms: Some(1000), force: false };
                return self.change(|member, now| member.failover(now, Some(request))).is_ok();
            }
            Order::FailoverWithoutTimeout(target) => {
                let target = Some((self.wire.host_of(target), i64::from(PORT)));
                let request = FailoverRequest { target, ..FailoverRequest::default() };
                return self.change(|member, now| member.failover(now, Some(request))).is_ok();
            }
            Order::Switch(site) => return self.change(|member, now| member.founder().switch(now, SITES[site])).is_ok(),
            Order::AbortFailover => return self.change(|member, now| member.failover(now, None)).is_ok(),
            Order::Stop(mode) => self.handle(Event::Stop(StopEvent::Command(mode))),
            Order::SetVoters(voters) => {
                if self.p.member().may_set_voters(voters).is_err() {
                    return false;
                }
                if self.p.awaits_group && voters == 0 {
                    self.p.awaits_group = false;
                    self.p.is_told_to_serve_alone = true;
                    self.uncover_sessions();
                }
                self.change(|member, now| member.set_voters(now, voters));
            }
            Order::SetFsync(fsync) => {
                self.check.full_disks.remove(&self.s);
                self.machine.options.persistence = fsync.map_or(Persistence::Snapshots, Persistence::Aof);
                self.handle(Event::Configure(Box::new(settings(self.plan, self.machine))));
            }
            Order::Save => return self.save(),
            Order::Rewrite if self.p.member().aof().is_on() => self.handle(Event::Rewrite),
            Order::Rewrite => return false,
        }
        true
    }

    fn announced_by(&self, server: usize) -> HostPort {
        (if self.plan.announces_names { format!("{NAME_PREFIX}{server}") } else { self.wire.host_of(server) }, PORT)
    }

    fn force(&mut self, force: Force) -> bool {
        self.change(|member, now| member.founder().force(now, force)).is_ok()
    }

    fn note_chooser(&mut self, is_sentinel: bool) {
        self.p.is_ordered = !is_sentinel && self.p.member().group().is_none();
        if !is_sentinel {
            self.handle(Event::OperatorChosePrimary);
        }
    }

    fn save(&mut self) -> bool {
        let may_save = !self.p.member().loading().awaits_data() && !self.has_crashed();
        let snapshot = self.snapshot();
        may_save && self.machine.save(snapshot, self.p.member().aof().is_healthy())
    }

    /// `CONFIG REWRITE`.
    pub(super) fn rewrite_configuration(&mut self) {
        if self.plan.saves_role && !self.has_crashed() {
            self.machine.follows = self.p.member().primary().and_then(|(host, _)| match self.plan.announces_names {
                true => Some(locate(host).0),
                false => server_at(host),
            });
            // A server that has not seen the founding keeps the option that the operator wrote.
            let voters = self.status().quorum_voters;
            if voters > 0 || self.p.store.record.is_some() {
                self.machine.voters = voters;
                self.machine.group = self.p.member().group().map(|name| format!("{name:016x}")).unwrap_or_default();
            }
        }
    }

    pub(super) fn continue_stop(&mut self, action: StopAction) {
        match action {
            StopAction::Begun | StopAction::HandedOver | StopAction::Failed => {}
            StopAction::CancelSave => self.handle(Event::Stop(StopEvent::SaveCancelled)),
            StopAction::FlushAof => {
                node::round::flush_aof(self);
                self.handle(Event::Stop(StopEvent::AofFlushed));
            }
            StopAction::Save => {
                let is_saved = self.save();
                self.handle(Event::Stop(StopEvent::Saved { is_saved }));
            }
            StopAction::AbandonScript => self.give_up_script(),
            StopAction::Restart => {
                self.leave_bus();
                self.p.exit.get_or_insert(Exit { loss: Loss::Process, down_ms: 1, disk: None });
            }
            StopAction::Exit { .. } => {
                self.leave_bus();
                self.p.exit.get_or_insert(Exit { loss: Loss::Process, down_ms: self.machine.down_ms, disk: None });
            }
        }
    }
}
