//! What happens to servers from outside: machines fail, clients write, and an operator changes roles and options or stops them.

use super::conn::ConnId;
use super::data::{Data, EXEC, MULTI, encode_write};
use super::faults::{Disk, FaultKind};
use super::server::{DataFile, Link, PORT, Reader, Spill, Stopping, address, server_at};
use super::world::{Happening, Inside, World};
use crate::Time;
use crate::aof_files::AofFiles;
use crate::sharing::{Edit, TableId};
use member::{Event, KnownSentinels, Loaded, Member, Recalled, Start, StopAction, StopEvent, StopMode};
use node::DataNode;
use repl::{FailoverError, FailoverRequest, Stage};

impl World {
    // Starting and ending.

    /// The options of a server.
    fn settings(&self, s: usize) -> member::Settings {
        let (enabled, fsync) = (self.plan.aof.is_some(), self.plan.aof.unwrap_or_default());
        member::Settings {
            replication: self.servers[s].settings,
            aof: aof::Settings {
                enabled,
                fsync,
                rewrite_percent: 100,
                rewrite_min_bytes: 20_000,
                ..Default::default()
            },
            replica_read_only: true,
            replica_serves_stale_data: true,
            min_replicas: self.plan.min_replicas.0,
            min_replicas_lag_s: self.plan.min_replicas.1,
            ..member::Settings::default()
        }
    }

    pub(crate) fn start(&mut self, s: usize) {
        let entropy = std::array::from_fn(|_| self.rng.below(256) as u8);
        let (now_ms, settings, server) = (self.clock().ms, self.settings(s), &mut self.servers[s]);
        if server.node.is_some() {
            return;
        }
        server.run += 1;
        server.is_gone = false;
        server.node = Some(DataNode::new(Member::new(entropy, settings)));
        let known = server.sentinels_file.as_ref().and_then(|text| KnownSentinels::read(text, &address(s), now_ms));
        let follows = server.follows.map(|primary| (address(primary), PORT));
        let start = Start { follows, recalled: known.map_or(Recalled::Nothing, Recalled::Known), ..Start::default() };
        self.read_files(s);
        let load_ms = if self.servers[s].start_file.is_some() { self.plan.load_ms } else { 0 };
        let first_tick = self.rng.below(100);
        self.plan_inside(s, first_tick, Inside::Tick);
        self.plan_inside(s, load_ms, Inside::Loaded);
        self.start_member(s, start);
    }

    fn read_files(&mut self, s: usize) {
        let (server, mut aof) = (&mut self.servers[s], None);
        server.start_file = server.file;
        if self.plan.aof.is_some() {
            match server.aof.open(&mut self.tree, &mut self.tables, server.file, server.settings.backlog_bytes) {
                Ok((file, opened)) => (server.start_file, aof) = (Some(file), Some(opened)),
                Err(error) => self.checker.fail(self.now, format!("the files of server {s} do not load: {error}")),
            }
        }
        let (data, position) = server.start_file.map_or((Data::EMPTY, None), |file| (file.data, file.position));
        self.checker.has_all(self.now, &self.tree, "appendfsync always", s, (s, data), server.promised);
        self.checker.judged.recoveries += u64::from(server.promised != Data::EMPTY);
        server.loaded = Some(Box::new(Loaded { position, aof, ..Loaded::default() }));
    }

    pub(super) fn install_data(&mut self, s: usize) {
        let server = &mut self.servers[s];
        if let Some(file) = server.start_file {
            server.data = file.data;
            server.table = file.table;
            if let Some((id, offset)) = file.position {
                self.checker.restored(s, id.as_str(), offset, file.data);
            }
        }
        let is_empty = server.data == Data::EMPTY;
        self.report(s, Event::Installed { is_empty });
    }

    /// The server's disk is replaced by an empty one.
    pub(crate) fn lose_disk(&mut self, s: usize) {
        let server = &mut self.servers[s];
        (server.file, server.sentinels_file, server.aof, server.promised) =
            (None, None, AofFiles::default(), Data::EMPTY);
    }

    /// The machine of a server that has ended loses what was not synced.
    pub(crate) fn lose_power(&mut self, s: usize) {
        if self.plan.aof.is_some() {
            self.servers[s].aof.lose_power(&mut self.rng);
        }
    }

    /// The process ends. With `reset` its peers see their connections close.
    pub(crate) fn end(&mut self, s: usize, reset: bool) {
        let server = &mut self.servers[s];
        if server.node.take().is_none() {
            return;
        }
        (server.is_gone, server.told, server.stopping, server.replies_seen) = (!reset, None, None, 0);
        (server.link, server.spill, server.is_forced, server.hung_until) = (None, Spill::default(), false, 0);
        (server.gives, server.took_from) = (false, None);
        server.unloaded = None;
        server.is_ordered = false;
        server.waits.clear();
        server.clients.clear();
        server.replies.clear();
        server.aof.kill();
        let promised = server.promised;
        server.replace_data(Data::EMPTY, TableId::EMPTY);
        server.promised = promised;
        self.checker.no_position(s);
        for conn in 0..self.conns.len() {
            for end in [0, 1] {
                let this = &mut self.conns[conn].ends[end];
                if this.server == s && this.open {
                    if reset {
                        self.close(conn, end);
                    } else {
                        this.open = false;
                        this.inbox.clear();
                    }
                }
            }
        }
    }

    /// The settings file says from now on whom the server follows (`CONFIG REWRITE`).
    pub(crate) fn save_role(&mut self, s: usize) {
        if !self.servers[s].has_read_only_file {
            self.servers[s].follows = self.follows(s);
        }
    }

    /// Points a server at another, for good.
    fn lead(&mut self, s: usize, follows: Option<usize>) {
        if self.repoint(s, follows, false) {
            self.save_role(s);
        }
    }

    pub(super) fn save_later(&mut self, s: usize) {
        let every = self.plan.save_every_ms;
        if every > 0 {
            let after = every / 2 + self.rng.below(every);
            self.plan_inside(s, after, Inside::Save);
        }
    }

    pub(super) fn save(&mut self, s: usize) {
        let server = &self.servers[s];
        if let Some(member) = server.member().filter(|_| server.serves()) {
            let table = self.tables.through_snapshot(server.table);
            let file = DataFile { data: server.data, table, position: member.position() };
            let save_ms = self.plan.save_ms;
            self.plan_inside(s, save_ms, Inside::Saved { file });
        }
    }

    // Clients.

    pub(super) fn client_writes(&mut self) {
        if !self.writes {
            return;
        }
        let every = 1 + self.rng.below(2 * self.plan.write_ms);
        self.plan_at(self.now + every, Happening::Write);
        let s = self.rng.below(self.servers.len() as u64) as usize;
        if !self.accepts_writes(s) || self.servers[s].hung_until > self.now {
            return;
        }
        let writes = if self.rng.below(5) == 0 { 2 + self.rng.below(4) } else { 1 };
        let filler = match self.rng.below(50) {
            0 => self.rng.below(10_000),
            // A long transaction is under way for a while, and may be cut off.
            1..=15 if writes > 1 => self.rng.below(1500),
            _ => self.rng.below(40),
        };
        if self.plan.shares && self.rng.below(8) == 0 {
            self.edit_shared(s);
        } else {
            self.write(s, writes, filler as u16);
        }
        if self.rng.below(4) == 0 {
            let replicas = 1 + self.rng.below(3) as usize;
            self.wait(s, replicas);
        }
        self.end_round(s);
    }

    /// One write, by a client of the world of sentinels; its number.
    pub(crate) fn write_one(&mut self, s: usize) -> u32 {
        let number = self.next_write;
        self.write(s, 1, 0);
        self.end_round(s);
        number
    }

    /// A write, or a transaction of several.
    pub(super) fn write(&mut self, s: usize, writes: u64, filler: u16) {
        let mut bytes = std::mem::take(&mut self.spare);
        let server = &mut self.servers[s];
        if writes > 1 {
            bytes.extend_from_slice(MULTI);
        }
        for _ in 0..writes {
            server.data = self.tree.after(server.data, self.next_write);
            encode_write(&mut bytes, self.next_write, filler);
            self.next_write += 1;
        }
        if writes > 1 {
            bytes.extend_from_slice(EXEC);
        }
        server.replies.push_back((self.next_write - 1, server.data));
        self.record(s, &bytes);
        bytes.clear();
        self.spare = bytes;
        self.judge(s);
    }

    /// A write that changes the shared users or options.
    fn edit_shared(&mut self, s: usize) {
        let (server, number, mut bytes) = (&mut self.servers[s], self.next_write, Vec::new());
        let edit = Edit::draw(&mut self.rng, &self.tables.users(server.table));
        server.table = self.tables.edit(server.table, edit, number, &mut bytes);
        server.data = self.tree.after(server.data, number);
        server.replies.push_back((number, server.data));
        self.next_write += 1;
        self.record(s, &bytes);
        self.judge(s);
    }

    pub(super) fn burst(&mut self, s: usize, bytes: u16, until: Time) {
        for _ in 0..3 {
            if self.accepts_writes(s) {
                self.write(s, 1, bytes / 3);
                self.end_round(s);
            }
        }
        if self.now < until {
            self.plan_inside(s, 1, Inside::Burst { bytes, until });
        }
    }

    // Faults.

    pub(super) fn fault(&mut self, index: usize, ends: bool) {
        let fault = self.plan.faults[index].clone();
        let until = self.now + fault.ms;
        self.tell(|| format!("{} {:?}", if ends { "over:" } else { "now:" }, fault.kind));
        if !ends && self.now == fault.at {
            self.plan_at(until, Happening::Fault { index, ends: true });
        }
        match fault.kind {
            FaultKind::Partition { mask, one_way } => {
                self.net.partition(mask, one_way, ends);
                if ends {
                    self.flush();
                }
            }
            FaultKind::FailOver { server, abort, .. } if ends => {
                if abort {
                    self.abort_fail_over(server);
                }
            }
            FaultKind::FailOver { server, target, timeout_ms, force, abort: _ } if self.servers[server].serves() => {
                let target = target.map(|target| (address(target), i64::from(PORT)));
                // It may be in no state to do so.
                let request = FailoverRequest { target, timeout_ms: timeout_ms.map(|ms| ms as i64), force };
                let _ = self.fail_over(server, request);
            }
            FaultKind::FailOver { .. } => {}
            FaultKind::Stop { server, cancel, .. } if ends => {
                if cancel {
                    self.cancel_stop(server);
                }
            }
            FaultKind::SlowLink { server, bytes_per_ms } => {
                self.servers[server].bandwidth = (!ends).then_some(bytes_per_ms);
            }
            FaultKind::SpillFails { server } => self.servers[server].spill_fails = !ends,
            FaultKind::Crash { server, .. } if ends => self.start(server),
            _ if ends => {}
            FaultKind::Crash { server, reset, disk } => {
                self.end(server, reset);
                match disk {
                    Disk::Kept if reset => {}
                    Disk::Kept => self.lose_power(server),
                    Disk::Lost => self.lose_disk(server),
                    Disk::CopyOf(other) => {
                        let file = self.servers[other].file;
                        self.lose_disk(server);
                        self.servers[server].file = file;
                    }
                }
            }
            FaultKind::Hang { server } => self.servers[server].hung_until = until.min(self.plan.heal_at),
            FaultKind::ReadSlowly { server } => self.servers[server].slow_until = until,
            FaultKind::LoseConnections { server } => {
                for conn in 0..self.conns.len() {
                    if self.conns[conn].ends.iter().any(|end| end.server == server && end.open) {
                        self.lose(conn);
                    }
                }
                let next = self.now + 10 + self.rng.below(150);
                if next < self.plan.heal_at.min(fault.at + fault.ms) {
                    self.plan_at(next, Happening::Fault { index, ends: false });
                }
            }
            FaultKind::BreakStream { server } => self.break_stream(server),
            FaultKind::RefuseData { server, lasting } => self.servers[server].refuses_data = Some(lasting),
            FaultKind::Save { server } => self.save(server),
            FaultKind::Burst { server, bytes } => {
                let until = until.min(self.now + 30);
                if self.servers[server].node.is_some() {
                    self.burst(server, bytes, until);
                }
            }
            FaultKind::Repoint { server, follows } => self.lead(server, follows),
            FaultKind::Stop { server, hand_over, wait, timeout_ms, cancel: _ } => {
                let mode = StopMode { save: true, now: !wait, failover: hand_over, ..StopMode::default() };
                self.stop(server, mode, timeout_ms, Some(fault.ms));
            }
            FaultKind::Configure { server, settings } => self.configure(server, settings),
        }
    }

    /// `CONFIG SET`.
    pub(super) fn configure(&mut self, server: usize, settings: repl::Settings) {
        self.servers[server].settings = settings;
        self.report(server, Event::Configure(Box::new(self.settings(server))));
        self.give(server, repl::Event::LinkSettingsChanged);
    }

    /// `FAILOVER`.
    pub(crate) fn fail_over(&mut self, s: usize, request: FailoverRequest) -> Result<(), FailoverError> {
        self.wake(s);
        let (now, server) = (self.clock(), &mut self.servers[s]);
        let (Some(member), force) = (server.member_mut(), request.force) else { return Ok(()) };
        member.failover(now, Some(request))?;
        (server.is_forced, server.gives_since) = (force, self.now);
        self.end_round(s);
        Ok(())
    }

    /// `FAILOVER ABORT`. Two primaries may come of that.
    pub(crate) fn abort_fail_over(&mut self, s: usize) {
        self.wake(s);
        let (now, server) = (self.clock(), &mut self.servers[s]);
        if let Some(member) = server.member_mut() {
            let _ = member.failover(now, None);
            server.gives = false;
            self.end_round(s);
        }
    }

    // Stopping.

    /// `SHUTDOWN`, with this `shutdown-timeout`. The server starts again after `down_ms`, if that is given.
    pub fn stop(&mut self, s: usize, mode: StopMode, timeout_ms: u64, down_ms: Option<u64>) {
        let (now, server) = (self.now, &mut self.servers[s]);
        let Some(member) = server.member().filter(|_| server.serves() && server.stopping.is_none()) else { return };
        if mode.failover && member.failover_stage() == Stage::None {
            (server.is_forced, server.gives_since) = (false, now);
        }
        let deadline = now + timeout_ms;
        server.stopping = Some(Stopping { wait: !mode.now, deadline, has_successor: false, exits: false, down_ms });
        let settings = member::Settings { shutdown_timeout_ms: timeout_ms as i64, ..self.settings(s) };
        self.report(s, Event::Configure(Box::new(settings)));
        self.handle(s, Event::Stop(StopEvent::Command(mode)));
    }

    pub(super) fn continue_stop(&mut self, s: usize, action: StopAction) {
        let server = &mut self.servers[s];
        let Some(stopping) = server.stopping else { return };
        match action {
            StopAction::Begun => {}
            StopAction::HandedOver => {
                server.stopping = Some(Stopping { has_successor: true, ..stopping });
                self.judge_successor(s);
            }
            StopAction::CancelSave => {
                if stopping.wait && !stopping.has_successor && self.now < stopping.deadline {
                    self.judge_stop(s);
                }
                self.report(s, Event::Stop(StopEvent::SaveCancelled));
            }
            StopAction::FlushAof => {
                self.flush_aof(s);
                self.report(s, Event::Stop(StopEvent::AofFlushed));
            }
            StopAction::Save => {
                let position = server.member().and_then(Member::position);
                let table = self.tables.through_snapshot(server.table);
                server.file = Some(DataFile { data: server.data, table, position });
                self.report(s, Event::Stop(StopEvent::Saved { is_saved: true }));
            }
            StopAction::Failed => (server.stopping, server.gives) = (None, false),
            StopAction::AbandonScript | StopAction::Restart => unreachable!("no script of this world has a time limit"),
            StopAction::Exit { .. } => server.stopping = Some(Stopping { exits: true, ..stopping }),
        }
    }

    /// A replica has taken over from a server that stops: it must have everything.
    fn judge_successor(&mut self, s: usize) {
        let server = &self.servers[s];
        let is_known = server.member().is_some_and(|member| member.position().is_some());
        let is_free = server.is_forced || server.led_at >= server.gives_since;
        let Some(link) = server.link.as_ref().filter(|_| is_known && !is_free) else { return };
        let end = &self.conns[link.conn].ends[1];
        let successor = &self.servers[end.server];
        if successor.run == end.run && successor.node.is_some() {
            let (has, data) = ((end.server, successor.data), server.data);
            self.checker.has_all(self.now, &self.tree, "a stop that hands over", s, has, data);
        }
    }

    /// A server that waited for its replicas ends: nothing may be lost by that.
    fn judge_stop(&mut self, s: usize) {
        self.checker.judged.stops += 1;
        let data = self.servers[s].data;
        let served = self.servers[s].clients.iter().filter(|(_, client)| client.transfer.is_none());
        let follows = |conn: &ConnId| {
            let ends = &self.conns[*conn].ends;
            let link = self.servers[ends[0].server].link.as_ref().filter(|link| link.conn == *conn);
            ends[1].open && matches!(link, Some(Link { reader: Reader::Stream(_), .. }))
        };
        for conn in served.map(|(conn, _)| *conn).filter(follows).collect::<Vec<_>>() {
            self.must_have(s, conn, "a stop", data);
        }
    }

    fn cancel_stop(&mut self, s: usize) {
        if self.servers[s].stopping.take().is_some() {
            self.servers[s].gives = false;
            self.handle(s, Event::Stop(StopEvent::Abort));
        }
    }

    // Peace.

    /// Everything that is broken is repaired, and there is one primary.
    pub fn heal(&mut self) {
        self.tell(|| "everything is healed".into());
        self.net.heal();
        self.flush();
        for s in 0..self.servers.len() {
            let server = &mut self.servers[s];
            (server.slow_until, server.refuses_data) = (0, None);
            (server.bandwidth, server.spill_fails) = (None, false);
            self.cancel_stop(s);
            if self.servers[s].member().is_some_and(|member| member.failover_stage() == Stage::WaitForSync) {
                self.abort_fail_over(s);
            }
            self.start(s);
        }
    }

    /// The operator makes all servers follow one primary, directly or in a chain. Returns false, and does nothing, while a server
    /// loads or fails over.
    pub fn make_one_primary(&mut self) -> bool {
        let is_busy = |member: &Member| member.failover_stage() != Stage::None;
        if self.servers.iter().any(|server| !server.serves() || server.member().is_some_and(is_busy)) {
            return false;
        }
        let mut all = 0..self.servers.len();
        let first = all.clone().find(|s| self.follows(*s).is_none());
        // One that has dropped its data refuses to be a primary.
        let has_data = |s: &usize| {
            self.servers[*s].member().is_some_and(|member| !member.replication_report(self.now as i64).is_data_missing)
        };
        let primary = first.or_else(|| all.find(has_data)).unwrap_or(0);
        self.lead(primary, None);
        for s in 0..self.servers.len() {
            if s != primary && self.root_of(s) != Some(primary) {
                self.lead(s, Some(primary));
            }
        }
        true
    }

    /// Whom a server follows.
    pub fn follows(&self, s: usize) -> Option<usize> {
        let (host, _) = self.servers[s].member()?.primary()?;
        server_at(host)
    }

    /// The primary at the top of a server's chain, or `None` if the chain is a cycle.
    fn root_of(&self, s: usize) -> Option<usize> {
        let mut at = s;
        for _ in 0..=self.servers.len() {
            match self.follows(at) {
                Some(next) => at = next,
                None => return Some(at),
            }
        }
        None
    }

    /// Whether everybody has the data of the one primary and follows it; else why not.
    ///
    /// # Errors
    /// The first server that differs.
    pub fn agreement(&self) -> Result<(), String> {
        let primary = (0..self.servers.len()).find(|s| self.follows(*s).is_none()).ok_or("there is no primary")?;
        for (s, server) in self.servers.iter().enumerate() {
            let member = server.member().ok_or_else(|| format!("server {s} does not run"))?;
            if s != primary && !member.is_linked() {
                let link = member.link().map(|link| (link.state_name(), link.primary().0.clone()));
                return Err(format!("server {s} is not linked: {link:?}"));
            }
            if server.data != self.servers[primary].data {
                let (has, all) = (self.tree.len(server.data), self.tree.len(self.servers[primary].data));
                return Err(format!("server {s} has {has} writes of its own, the primary {primary} has {all}"));
            }
            if server.table != self.servers[primary].table {
                return Err(format!("server {s} ends with other users or settings"));
            }
        }
        if !self.accepts_writes(primary) {
            return Err(format!("the primary {primary} takes no writes"));
        }
        Ok(())
    }

    /// A server that still lists a replica which has died or left.
    pub(super) fn remembers_the_gone(&self) -> Option<usize> {
        (0..self.servers.len()).find(|s| {
            let followers = (0..self.servers.len()).filter(|other| self.follows(*other) == Some(*s)).count();
            self.servers[*s].member().is_some_and(|member| member.replicas().len() != followers)
        })
    }

    /// The client stops writing.
    pub fn stop_writing(&mut self) {
        self.writes = false;
    }
}
