//! What befalls the world: how faults are drawn, and what each does.
//!
//! The deep faults of a consensus protocol need a second blow at the right time, so a fault may wait for a [`Moment`] and strike there.

use super::bad_disks::DamagedFile;
use super::driver::{Input, Order, Point};
use super::plan::{Plan, SERVERS_MAX, Sentinels, between, pick};
use super::relays::Proxy;
use super::slow_work::Cost;
use super::wire::{FIRST_SENTINEL, Happening, NODES, PROXY};
use super::world::World;
use crate::{Time, disk};
use base::rng::Rng;
use member::StopMode;
use member::quorum::Reads;

/// A step of the protocol that a fault can wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moment {
    /// A server has promised an epoch to a candidate.
    Promise,
    /// A server has appended the first record of an epoch.
    Win,
    /// A primary has appended another record.
    Change,
    /// A server has begun to receive a full sync, or to roll back.
    FullSync,
    /// A node of a cluster has begun to save `nodes.conf`.
    Save,
    /// It has sent a vote on the bus.
    Vote,
    /// It has taken over its primary's slots.
    Promotion,
    /// It has paused its writers for a manual failover.
    Pause,
    /// It has taken a step in the move of a slot.
    Move,
}

/// Whom a fault strikes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    /// The primary with the latest epoch, or the last one.
    Primary,
    /// The server so many places after that one.
    Other(usize),
    /// This server.
    Server(usize),
    /// The server that has reached the fault's moment.
    Cause,
}

/// Which messages a cut stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Way {
    /// All.
    Both,
    /// Those from the target.
    Out,
    /// Those to it.
    In,
}

/// What a crash takes away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// The process.
    Process,
    /// Also what was not synced, and the boot id.
    Power,
    /// Also the disk.
    Disk,
    /// The machine never returns, and one with another address takes its place.
    Machine,
}

/// Which clocks run during a freeze.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clocks {
    /// All, as for a stopped process.
    All,
    /// Only `CLOCK_BOOTTIME`, as in a suspended machine.
    Boot,
    /// None, as in a paused virtual machine. Leases are not safe then.
    None,
}

/// What happens to the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// It is cut off, together with the nodes of this mask.
    Isolate(u32, Way),
    /// It is cut off from the server so many places after it.
    Cut(usize, Way),
    /// It can call other servers, and they cannot call it. Their attempts vanish, or else are refused.
    Uncallable {
        /// The attempts vanish.
        is_silent: bool,
    },
    /// A firewall resets the connections of other servers to it, and refuses new ones, as if its process were gone.
    Reject {
        /// Only those of the server so many places after it.
        only: Option<usize>,
        /// Its own connections to these servers too.
        is_mutual: bool,
    },
    /// Its stream stands still, or those of its replicas do, while all else flows.
    Lag,
    /// Each of its connections carries only this many bytes in a millisecond.
    SlowLink(u64),
    /// Its large packets to or from other servers vanish, which blocks their connections.
    NarrowLink(Way),
    /// Its next write has this cost.
    CostlyWrite(Cost),
    /// Its next write is a script that runs until the fault ends, under a time limit of so many milliseconds.
    EndlessScript(u64),
    /// It runs a slow read until the fault ends.
    SlowRead,
    /// A firewall drops its trunks for good. Its other connections work, and so do new trunks.
    DropTrunks,
    /// A firewall drops its next trunk during the first handshake over that.
    DropNextTrunk,
    /// This befalls the proxy, in a world that has one.
    Proxy(ProxyFault),
    /// Its connections are reset.
    Reset,
    /// Its process does not run.
    Freeze(Point, Clocks),
    /// Its disk fails.
    Disk(disk::Fault),
    /// Its last snapshot has failed, which makes it refuse writes.
    FailedSave,
    /// Its time of day is ahead by so many seconds.
    WrongClock(i64),
    /// It cannot save `nodes.conf`, while its other files work.
    UnwritableNodeFile,
    /// Each job of its disk takes this many milliseconds.
    SlowDisk(u64),
    /// Each sync of its disk takes this many milliseconds, also those of its voter file.
    SlowSyncs(u64),
    /// No sync of its disk ends.
    HungDisk,
    /// A bit flips in this file.
    FlippedBit(DamagedFile),
    /// It loses power, and its last file loses up to so many bytes that were synced.
    LostEnd(u64),
    /// It crashes, and starts again when the fault ends.
    Crash(Loss),
    /// The same just before or after it next stores its voter file.
    CrashAtStore(Loss),
    /// It crashes when it has next sent a receipt to its replicas, before the receipt's effects.
    CrashAtReceipt(Loss),
    /// All servers crash.
    Outage(Loss),
    /// All servers of its zone crash, or without a loss are cut off.
    ZoneOutage(Option<Loss>),
    /// The link between the sites stops these messages of its site.
    SiteCut(Way),
    /// All servers of its site crash.
    SiteOutage(Loss),
    /// The operator gives it an order.
    Order(Order),
    /// The operator tells a sentinel to fail over.
    SentinelFailover,
}

/// What happens to the proxy's machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyFault {
    /// It is cut off from all servers.
    CutOff,
    /// It is cut off from the fault's target.
    CutFromTarget,
    /// It loses power. Another proxy runs there, which reaches nobody until the fault ends.
    Dies,
    /// The proxy does not run, while its kernel does.
    Freezes,
    /// A NAT forgets its connections. New ones work.
    LosesFlows,
    /// See [`FaultKind::DropNextTrunk`].
    LosesNextTrunk,
}

/// One fault of a plan.
#[derive(Clone, Copy, Debug)]
pub struct Fault {
    /// When it begins, or begins to wait.
    pub at: Time,
    /// The moment that it waits for, and how many milliseconds later it strikes.
    pub waits_for: Option<(Moment, u64)>,
    /// How long it lasts, milliseconds.
    pub ms: u64,
    /// Whom it strikes.
    pub target: Target,
    /// What it does.
    pub kind: FaultKind,
}

/// The end of a fault.
#[derive(Clone, Copy, Debug)]
pub enum Repair {
    /// Messages flow again from the nodes of one mask to those of the other.
    Cut(u32, u32),
    /// This server's connections have their full bandwidth again.
    Link(usize),
    /// This server's link carries large packets again.
    Packets(usize),
    /// This server saves a snapshot.
    Save(usize),
    /// This server's time of day is right again.
    Clock(usize),
    /// This server's disk works again.
    Disk(usize),
    /// This server starts.
    Start(usize),
    /// A new machine replaces this one.
    Replace(usize),
}

pub fn draw_faults(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    // Most runs let the group form first, or few would have one.
    let begin = if rng.below(6) == 0 { 0 } else { plan.founds_at.unwrap_or(0) + 2 * plan.snapshot_ms + 500 };
    let mut faults: Vec<Fault> = Vec::new();
    let is_manual = plan.sentinels == Sentinels::None && plan.failover_after_ms == 0;
    let promotions = if is_manual { between(rng, 1, 5) } else { pick(rng, &[0, 0, 1, 3]) };
    for index in 0..promotions + between(rng, 1, 7) {
        let kind = if index < promotions { FaultKind::Order(Order::Promote) } else { draw_kind(rng, plan) };
        let at = match faults.last() {
            Some(last) if rng.below(3) == 0 => last.at + pick(rng, &[0, 3, 30, 300]),
            Some(_) | None => between(rng, begin, plan.heal_at - 300),
        };
        let moment = pick(rng, &[Moment::Promise, Moment::Win, Moment::Win, Moment::Change, Moment::FullSync]);
        let waits_for = (rng.below(4) == 0).then(|| (moment, pick(rng, &[0, 0, 2, 20, 200, 600])));
        let other = Target::Other(between(rng, 1, plan.servers.len() as u64 - 1) as usize);
        let target = match () {
            () if kind == FaultKind::Order(Order::Promote) => other,
            () if matches!(kind, FaultKind::Order(Order::Failover(_) | Order::SetVoters(_))) => Target::Primary,
            () if waits_for.is_some() && rng.below(3) > 0 => Target::Cause,
            () => pick(rng, &[Target::Primary, other]),
        };
        let longest = pick(rng, &[50, 1000, 2000, 4000]);
        let at = if waits_for.is_some() { between(rng, begin, at.max(begin)) } else { at };
        faults.push(Fault { at, waits_for, ms: between(rng, longest / 4, longest), target, kind });
        if kind == FaultKind::Order(Order::SetVoters(0)) && rng.below(2) == 0 {
            let (at, kind) = (at + between(rng, 100, 1000), FaultKind::Order(Order::SetVoters(plan.voters)));
            faults.push(Fault { at, waits_for: None, ms: 0, target, kind });
        }
    }
    faults
}

fn draw_kind(rng: &mut Rng, plan: &Plan) -> FaultKind {
    let (way, other) = (pick(rng, &[Way::Both, Way::Both, Way::Out, Way::In]), 1 + rng.below(4) as usize);
    let loss = pick(rng, &[Loss::Process, Loss::Process, Loss::Process, Loss::Power, Loss::Power, Loss::Disk]);
    let servers = (1 << SERVERS_MAX) - 1;
    let nodes = |bits: u32| bits & servers | bits >> SERVERS_MAX << FIRST_SENTINEL;
    match rng.below(100) {
        0..14 => FaultKind::Isolate(nodes(rng.next_u64() as u32 & !servers), way),
        14..20 => FaultKind::Isolate(nodes(rng.next_u64() as u32 & (rng.next_u64() as u32 | !servers)), way),
        20..26 => FaultKind::Cut(other, way),
        26..32 => FaultKind::Lag,
        32..36 => FaultKind::Reset,
        36..47 => {
            let unsafe_for_leases = if plan.reads == Reads::Confirm { Clocks::None } else { Clocks::All };
            let point = pick(rng, &[Point::BetweenRounds, Point::BeforeBatch, Point::BeforeCommit]);
            FaultKind::Freeze(point, pick(rng, &[Clocks::All, Clocks::Boot, unsafe_for_leases]))
        }
        47..52 => {
            let error = disk::Fault::ErrorAfter(rng.below(6));
            FaultKind::Disk(pick(rng, &[disk::Fault::Full, disk::Fault::ReadOnly, error]))
        }
        52..55 => FaultKind::SlowDisk(pick(rng, &[100, 400, 2500])),
        55..69 => FaultKind::Crash(loss),
        69..71 => FaultKind::Crash(Loss::Machine),
        71..74 => FaultKind::CrashAtStore(loss),
        74..76 => FaultKind::Outage(loss),
        76..78 if plan.sentinels != Sentinels::None => FaultKind::SentinelFailover,
        _ => FaultKind::Order(draw_order(rng, plan)),
    }
}

fn draw_order(rng: &mut Rng, plan: &Plan) -> Order {
    let server = rng.below(plan.servers.len() as u64) as usize;
    match rng.below(24) {
        0..4 => Order::Follow(server),
        4..8 => Order::Failover(pick(rng, &[None, Some(server)])),
        8 => Order::AbortFailover,
        9..14 => {
            let (failover, now, nosave) = (rng.below(3) > 0, rng.below(4) == 0, rng.below(6) == 0);
            Order::Stop(StopMode { failover, now, nosave, ..StopMode::default() })
        }
        14..18 => Order::SetVoters(8 - plan.voters),
        18 => Order::SetVoters(plan.voters),
        19 => Order::SetVoters(0),
        20 => Order::Save,
        21 => Order::Rewrite,
        _ => Order::SetFsync(pick(rng, &[None, Some(aof::Fsync::EverySec), Some(aof::Fsync::Always)])),
    }
}

impl World {
    /// A fault of the plan is due, or its moment has come on the server `cause`.
    pub(super) fn fault_is_due(&mut self, index: usize, cause: Option<usize>) {
        let Fault { waits_for, ms, target, kind, .. } = self.plan.faults[index];
        if self.wire.now >= self.plan.heal_at {
            return;
        }
        if waits_for.is_some() && cause.is_none() {
            return self.lurking.push(index);
        }
        let primary = self.check.last_winner;
        let server = match target {
            Target::Primary => primary,
            Target::Other(places) => (primary + places) % self.servers.len(),
            Target::Server(s) => s,
            Target::Cause => cause.unwrap_or(primary),
        };
        self.strike(server, kind, ms.min(self.plan.heal_at - self.wire.now));
    }

    /// The faults that wait for this moment strike.
    pub(super) fn reached(&mut self, moment: Moment, server: usize) {
        self.lurking.retain(|index| match self.plan.faults[*index].waits_for {
            Some((awaited, ms)) if awaited == moment => {
                self.wire.after(ms, Happening::Fault(*index, Some(server)));
                false
            }
            Some(_) | None => true,
        });
    }

    /// A fault strikes a server, for `ms` milliseconds.
    pub fn strike(&mut self, s: usize, kind: FaultKind, ms: u64) {
        self.wire.tell(|| format!("FAULT on server {s} for {ms} ms: {kind:?}"));
        let count = self.servers.len();
        let server = &mut self.servers[s];
        match kind {
            FaultKind::Isolate(with, way) => self.cut(with | 1 << s, !(with | 1 << s), way, ms),
            FaultKind::Cut(places, way) => self.cut(1 << s, 1 << ((s + places) % count) & !(1 << s), way, ms),
            FaultKind::Uncallable { is_silent } => {
                self.wire.uncallable[s] = (self.wire.now + ms, is_silent);
                for socket in self.wire.sockets(s) {
                    if self.wire.is_called_by_server(socket) {
                        self.wire.break_connection(socket);
                    }
                }
            }
            FaultKind::Reject { only, is_mutual } => {
                let is_hit = |other: &usize| *other != s && only.is_none_or(|places| *other == (s + places) % count);
                for other in (0..count).filter(is_hit) {
                    self.wire.reject(other, s, ms);
                    if is_mutual {
                        self.wire.reject(s, other, ms);
                    }
                }
            }
            FaultKind::Lag => {
                let links = self.servers.iter().filter_map(|server| server.process.as_ref()?.link_socket());
                for socket in links {
                    if [socket, socket.peer()].iter().any(|end| self.wire.node(*end) == s) {
                        self.wire.delay(socket, ms);
                    }
                }
            }
            FaultKind::SlowLink(bytes_per_ms) => {
                self.wire.bandwidths[s] = Some(bytes_per_ms);
                self.wire.after(ms, Happening::Repair(Repair::Link(s)));
            }
            FaultKind::NarrowLink(way) => {
                self.wire.narrow[s] = Some(way);
                self.wire.after(ms, Happening::Repair(Repair::Packets(s)));
            }
            FaultKind::FailedSave => {
                self.give(s, Input::Saved { has_failed: true });
                self.wire.after(ms, Happening::Repair(Repair::Save(s)));
            }
            FaultKind::WrongClock(error_s) => {
                server.machine.clock_error_s = error_s;
                self.wire.after(ms, Happening::Repair(Repair::Clock(s)));
            }
            FaultKind::CostlyWrite(cost) => {
                if let Some(process) = &mut server.process {
                    process.next_write_cost = Some(cost);
                }
            }
            FaultKind::EndlessScript(limit_ms) => {
                if let Some(process) = &mut server.process {
                    process.slow_next_write_beyond(limit_ms, self.wire.now + ms);
                }
            }
            FaultKind::SlowRead => {
                if let Some(process) = &mut server.process {
                    process.compute_for(ms);
                }
            }
            FaultKind::DropTrunks => self.wire.drop_trunks(s),
            FaultKind::DropNextTrunk => self.wire.doomed_trunks[s] = true,
            FaultKind::Proxy(fault) => self.strike_proxy(s, fault, ms),
            FaultKind::Reset => self.wire.sockets(s).into_iter().for_each(|socket| self.wire.break_connection(socket)),
            FaultKind::Freeze(point, clocks) => {
                if let Some(process) = &mut server.process {
                    process.freeze(point, clocks, self.wire.now + ms);
                }
            }
            FaultKind::Disk(fault) => {
                server.machine.set_disk_fault(fault);
                let appends = server.process.as_ref().is_some_and(|process| process.member().aof().is_healthy());
                self.check.full_disks.remove(&s);
                if appends && fault == disk::Fault::Full {
                    self.check.full_disks.insert(s, self.check.history.calls.len() as u32);
                }
                self.wire.after(ms, Happening::Repair(Repair::Disk(s)));
            }
            FaultKind::UnwritableNodeFile => {
                server.machine.refuses_node_file = true;
                self.wire.after(ms, Happening::Repair(Repair::Disk(s)));
            }
            FaultKind::SlowDisk(job_ms) => {
                server.machine.slow_job_ms = Some(job_ms);
                self.wire.after(ms, Happening::Repair(Repair::Disk(s)));
            }
            FaultKind::SlowSyncs(sync_ms) => {
                server.machine.slow_sync_ms = Some(sync_ms);
                self.wire.after(ms, Happening::Repair(Repair::Disk(s)));
            }
            FaultKind::HungDisk => server.machine.hangs_until = self.wire.now + ms,
            FaultKind::FlippedBit(file) => self.flip_bit(s, file),
            FaultKind::LostEnd(bytes) => {
                self.crash(s, Loss::Power, ms);
                self.lose_end(s, bytes);
            }
            FaultKind::Crash(loss) => self.crash(s, loss, ms),
            FaultKind::CrashAtStore(loss) => {
                if let Some(process) = &mut server.process {
                    process.crashes_at_store = Some((loss, ms));
                }
            }
            FaultKind::CrashAtReceipt(loss) => {
                if let Some(process) = &mut server.process {
                    process.crashes_at_receipt = Some((loss, ms));
                }
            }
            FaultKind::Outage(loss) => {
                for s in 0..count {
                    let ms = between(&mut self.wire.rng, ms / 2, ms);
                    self.crash(s, loss, ms);
                }
            }
            FaultKind::ZoneOutage(Some(loss)) => self.neighbours(s).into_iter().for_each(|s| self.crash(s, loss, ms)),
            FaultKind::ZoneOutage(None) => {
                let zone: u32 = self.neighbours(s).into_iter().map(|s| 1 << s).sum();
                self.cut(zone, !zone, Way::Both, ms);
            }
            FaultKind::SiteCut(way) => {
                let site: u32 = self.site_mates(s).into_iter().map(|s| 1 << s).sum();
                self.cut(site, !site & ((1 << FIRST_SENTINEL) - 1), way, ms);
            }
            FaultKind::SiteOutage(loss) => {
                for mate in self.site_mates(s) {
                    self.crash(mate, loss, ms);
                }
            }
            FaultKind::Order(order) => {
                server.machine.down_ms = ms;
                self.give(s, Input::Order(order));
            }
            FaultKind::SentinelFailover => {
                if let Some(sentinel) = self.sentinels.get_mut(s % 3) {
                    sentinel.command(&mut self.wire, &["SENTINEL", "FAILOVER", "mymaster"]);
                }
            }
        }
    }

    fn strike_proxy(&mut self, target: usize, fault: ProxyFault, ms: u64) {
        match fault {
            ProxyFault::CutOff => self.cut(1 << PROXY, !(1 << PROXY), Way::Both, ms),
            ProxyFault::CutFromTarget => self.cut(1 << PROXY, 1 << target, Way::Both, ms),
            ProxyFault::Dies => {
                self.cut(1 << PROXY, !(1 << PROXY), Way::Both, ms);
                self.with_proxy(Proxy::lose_power);
            }
            ProxyFault::Freezes => self.with_proxy(|proxy, around| proxy.freeze(around, ms)),
            ProxyFault::LosesFlows => self.wire.forget_flows(PROXY),
            ProxyFault::LosesNextTrunk => self.wire.doomed_trunks[PROXY] = true,
        }
    }

    /// Stops the messages between the nodes of two masks.
    pub(super) fn cut(&mut self, inside: u32, outside: u32, way: Way, ms: u64) {
        for (from, to, other_way) in [(inside, outside, Way::In), (outside, inside, Way::Out)] {
            if way != other_way {
                self.wire.net.cut(from, to, false);
                self.wire.after(ms, Happening::Repair(Repair::Cut(from, to)));
            }
        }
    }

    pub(super) fn repair(&mut self, repair: Repair) {
        match repair {
            Repair::Cut(from, to) => {
                self.wire.tell(|| format!("REPAIRED from {:b} to {:b}", from % (1 << NODES), to % (1 << NODES)));
                self.wire.net.cut(from, to, true);
                self.wire.flush();
            }
            Repair::Link(s) => self.wire.bandwidths[s] = None,
            Repair::Packets(s) => {
                self.wire.narrow[s] = None;
                self.wire.flush();
            }
            Repair::Save(s) => self.give(s, Input::Saved { has_failed: false }),
            Repair::Clock(s) => self.servers[s].machine.clock_error_s = 0,
            Repair::Disk(s) => {
                self.check.full_disks.remove(&s);
                self.servers[s].machine.repair_disk();
            }
            Repair::Start(s) => self.start(s),
            Repair::Replace(s) => self.replace(s),
        }
    }
}
