//! What servers do that sentinels watch: their commands, and the faults that befall them.

use super::faults::FaultKind;
use super::server::{Disk, Server};
use super::world::{Happening, World};
use crate::Violation;
use crate::net::{ConnId, NodeId, Payload};
use crate::replication::{Data, DataFile, PORT, Question, address, server_at};
use member::{Answer, Event, Member, Writes};
use repl::FailoverRequest;
use sentinel::{Hello, Reply};
use std::fmt::Write;

/// What a server has lost counts for so long after its start; then what it has is its data.
pub(super) const LOSS_MS: u64 = 10_000;
/// How soon a starting server asks a silent sentinel again.
const ASK_AGAIN_MS: u64 = 100;

fn ok() -> Reply {
    Reply::Status(b"OK".to_vec())
}

fn error(text: &str) -> Reply {
    Reply::Error(text.as_bytes().to_vec())
}

impl World {
    /// A command arrives at a server that runs.
    pub(crate) fn serve(&mut self, server: usize, conn: ConnId, args: Vec<Vec<u8>>) {
        self.group.wake(server);
        // PUBLISH counts as a write: it and all behind it on its connection wait for the end of a pause.
        let paused = self.holds_writes(server);
        if !self.conns[conn].deferred.is_empty() || (paused && args[0] == b"PUBLISH") {
            self.conns[conn].deferred.push_back(args);
            return;
        }
        let reply = match (args[0].as_slice(), self.conns[conn].multi.is_some()) {
            (b"MULTI", _) => {
                self.conns[conn].multi = Some(Vec::new());
                Some(ok())
            }
            (b"EXEC", true) => {
                let commands = self.conns[conn].multi.take().unwrap_or_default();
                let replies = commands.into_iter().map(|c| self.execute(server, conn, &c).unwrap_or(Reply::Null));
                Some(Reply::Array(replies.collect()))
            }
            (_, true) => {
                self.conns[conn].multi.as_mut().expect("in a transaction").push(args);
                Some(Reply::Status(b"QUEUED".to_vec()))
            }
            (_, false) => self.execute(server, conn, &args),
        };
        self.look_at_servers(Some(conn));
        if let Some(reply) = reply {
            self.send(conn, true, Payload::Reply(reply));
        }
    }

    fn execute(&mut self, server: usize, conn: ConnId, args: &[Vec<u8>]) -> Option<Reply> {
        let (now, old) = (self.now, self.plan.old_servers);
        let words: Vec<&str> = args.iter().map(|a| std::str::from_utf8(a).unwrap_or("")).collect();
        Some(match words.as_slice() {
            ["PING" | "SLAVEOF" | "FAILOVER", ..] if !self.group.servers[server].serves() => {
                error("LOADING Redis is loading the dataset in memory")
            }
            ["PING"] => Reply::Status(b"PONG".to_vec()),
            ["INFO", "server"] => super::strangers::info(self.plan.named.of_servers()),
            ["INFO"] => Reply::Bulk(self.info(server).into_bytes()),
            ["PUBLISH", channel, message] => {
                let (channel, message) = (channel.as_bytes().to_vec(), message.as_bytes().to_vec());
                return Some(self.publish(server, &channel, &message));
            }
            ["SUBSCRIBE", channel] => {
                self.conns[conn].subscribed = true;
                Reply::Array(vec![
                    Reply::Bulk(b"subscribe".to_vec()),
                    Reply::Bulk(channel.as_bytes().to_vec()),
                    Reply::Int(1),
                ])
            }
            ["SLAVEOF", ..] if self.plan.sabotage == Some(super::plan::Sabotage::DeafServers) => ok(),
            ["SLAVEOF", "NO", "ONE"] => self.repoint(server, None, true),
            ["SLAVEOF", host, _] => match server_at(host) {
                Some(to) if to != server => self.repoint(server, Some(to), true),
                _ => {
                    let what = format!("server {server} is to follow {host}");
                    self.checker.violations.push(Violation { at: now, what });
                    error("ERR no")
                }
            },
            ["REPLCONF", "sentinel-hello", hello] if self.plan.watched => {
                let Hello { name, run_id, host, port, primary_host, primary_port, config_epoch, .. } =
                    Hello::parse(hello.as_bytes()).expect("a sentinel wrote it");
                let primary = (primary_host, primary_port);
                self.group.handle(
                    server,
                    Event::SentinelHello { name, run_id, address: (host, port), primary, config_epoch },
                );
                ok()
            }
            ["REPLCONF", "sentinel-confirms", name] => {
                self.group.handle(server, Event::SentinelConfirms((*name).to_owned()));
                ok()
            }
            ["CONFIG", "REWRITE"] => {
                self.group.save_role(server);
                ok()
            }
            ["CLIENT", "PAUSE", _, "WRITE"] if old => error("ERR syntax error"),
            ["CLIENT", "PAUSE", ms, "WRITE"] => {
                let until = now + ms.parse::<u64>().unwrap_or(0);
                self.servers[server].paused_until = until;
                self.plan_at(until, Happening::Unpause { server });
                ok()
            }
            ["CLIENT", "UNPAUSE"] => {
                self.servers[server].paused_until = 0;
                self.plan_at(now, Happening::Unpause { server });
                ok()
            }
            ["FAILOVER", ..] if old => error("ERR unknown command 'FAILOVER', with args beginning with: "),
            ["FAILOVER", "TO", host, port, "TIMEOUT", ms] => {
                let target = Some(((*host).to_owned(), port.parse().unwrap_or(0)));
                let request = FailoverRequest { target, timeout_ms: ms.parse().ok(), force: false };
                match self.group.fail_over(server, request) {
                    Ok(()) => ok(),
                    Err(why) => error(&format!("ERR {why}")),
                }
            }
            ["FAILOVER", "ABORT"] => {
                self.group.abort_fail_over(server);
                ok()
            }
            ["SENTINEL" | "REPLICAOF", ..] => error("ERR unknown command"),
            _ => ok(),
        })
    }

    fn repoint(&mut self, server: usize, follows: Option<usize>, by_sentinel: bool) -> Reply {
        self.tell(|| format!("server {server} is to follow {follows:?}"));
        if self.group.repoint(server, follows, by_sentinel) {
            ok()
        } else {
            error("ERR REPLICAOF not allowed while failing over.")
        }
    }

    /// An operator calls `FAILOVER TO`.
    pub fn hand_over(&mut self, server: usize, to: usize, timeout_ms: i64) {
        let target = Some((address(to), i64::from(PORT)));
        let request = FailoverRequest { target, timeout_ms: Some(timeout_ms), force: false };
        self.group.fail_over(server, request).expect("it is a primary with that replica");
        self.look_at_servers(None);
    }

    /// What `INFO` says.
    fn info(&self, server: usize) -> String {
        let (now_ms, group, process) = (self.now as i64, &self.group.servers[server], &self.servers[server]);
        let member = group.member().expect("it answers");
        let mut text = String::with_capacity(900);
        let role = if member.is_replica() { "slave" } else { "master" };
        let _ = write!(
            text,
            "# Server\r\nredis_version:7.2.4\r\nrun_id:{}\r\n\r\n# Replication\r\nrole:{role}\r\n",
            process.run_id
        );
        if self.plan.watched {
            text.push_str("rekindle_version:0.1.0\r\n");
        }
        if member.replication_report(now_ms).awaits_sentinels {
            text.push_str("awaits_sentinels:1\r\n");
        }
        if let Some(name) = member.sentinels_name_of_primary() {
            let _ = write!(text, "master_sentinel_name:{name}\r\n");
        }
        if let Some(link) = member.link() {
            let ((host, port), status) = (link.primary(), if link.is_up() { "up" } else { "down" });
            let _ = write!(
                text,
                "master_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{status}\r\nslave_repl_offset:{}\r\n",
                member.offset()
            );
            if !link.is_up() {
                let seconds = link.down_s(now_ms, member.replication_report(now_ms).is_watched);
                let _ = write!(text, "master_link_down_since_seconds:{seconds}\r\n");
            }
            let priority = if member.replication_report(now_ms).has_lost_data_to_sync { 0 } else { process.priority };
            let _ = write!(text, "slave_priority:{priority}\r\nreplica_announced:1\r\n");
        }
        let replicas = member.replicas();
        for (n, (id, replica)) in replicas.iter().enumerate() {
            let (ip, port) = replicas.contact(id).map_or(("", 0), |contact| (contact.ip(), contact.port));
            let (state, offset) = (replica.state_name(), replica.acknowledged());
            let _ = write!(text, "slave{n}:ip={ip},port={port},state={state},offset={offset},lag=0\r\n");
        }
        let history = member.history();
        let _ = write!(
            text,
            "master_replid:{}\r\nmaster_replid2:{}\r\nmaster_repl_offset:{}\r\nsecond_repl_offset:{}\r\n",
            history.id,
            history.second_id,
            member.offset(),
            history.second_offset
        );
        if !self.plan.old_servers {
            let _ = write!(
                text,
                "loading:{}\r\nrdb_last_load_keys_expired:0\r\nrdb_last_load_keys_loaded:{}\r\naof_enabled:0\r\n",
                u8::from(!group.serves()),
                self.group.tree.len(process.loaded)
            );
        }
        if let Some(ms) = member.replication_report(now_ms).started_as_primary_ms_ago.filter(|_| !self.plan.old_servers)
        {
            let _ = write!(text, "started_as_primary_ms_ago:{ms}\r\n");
        }
        let keys = self.group.tree.len(group.data);
        if keys > 0 {
            let _ = write!(text, "db0:keys={keys},expires=0,avg_ttl=0\r\n");
        }
        text
    }

    /// Passes a hello on to all that listen.
    pub(crate) fn publish(&mut self, server: usize, channel: &[u8], message: &[u8]) -> Reply {
        let (to, run) = (self.nodes.len() + server, self.group.servers[server].run);
        let mut listeners = 0;
        for conn in 0..self.conns.len() {
            let c = &self.conns[conn];
            if c.to == to && c.subscribed && c.alive && c.to_run == Some(run) {
                listeners += 1;
                let message = [&b"message"[..], channel, message].map(|b| Reply::Bulk(b.to_vec())).to_vec();
                self.send(conn, true, Payload::Reply(Reply::Array(message)));
            }
        }
        Reply::Int(listeners)
    }

    /// A pause may be over: what waited is executed.
    pub(crate) fn unpause(&mut self, server: usize) {
        if self.holds_writes(server) || !self.server_runs(server) {
            return;
        }
        let (to, run) = (self.nodes.len() + server, self.group.servers[server].run);
        for conn in 0..self.conns.len() {
            if self.conns[conn].to == to && self.conns[conn].to_run == Some(run) {
                let waiting = std::mem::take(&mut self.conns[conn].deferred);
                for args in waiting {
                    self.serve(server, conn, args);
                }
            }
        }
    }

    /// What sentinels notice of a server without asking it: a server whose role changes ends their connections, so that they come and ask
    /// anew. `knows` is the connection whose command has just been executed.
    pub(crate) fn look_at_servers(&mut self, knows: Option<ConnId>) {
        for server in 0..self.servers.len() {
            self.note_following(server);
            self.check_redirection(server);
            let holds = self.member_holds_writes(server);
            let Some(member) = self.group.servers[server].member() else { continue };
            let (is_replica, is_linked) = (member.is_replica(), member.is_linked());
            let process = &mut self.servers[server];
            if is_linked && std::mem::take(&mut process.has_lost) {
                process.regained_at = Some(self.now);
            }
            if std::mem::replace(&mut process.was_replica, is_replica) != is_replica && !self.plan.old_servers {
                self.drop_sentinels(server, knows);
            }
            if std::mem::replace(&mut self.servers[server].held, holds) && !holds {
                self.unpause(server);
            }
        }
        self.checker.violations.append(&mut self.group.checker.violations);
        self.acknowledged.extend(self.group.acknowledged.drain(..).map(|number| (number, self.now)));
        for question in std::mem::take(&mut self.group.questions) {
            let at = self.now + 2 * self.net.delay(&mut self.rng);
            self.plan_at(at, Happening::Ask(question));
        }
    }

    /// A server asks a sentinel for the primary, until it gets an answer or the time is up.
    pub(crate) fn ask_sentinel(&mut self, question: Question) {
        let (server, at) = (question.server, self.nodes.len() + question.server);
        if self.group.servers[server].node.is_none() || self.group.servers[server].run != question.run {
            return;
        }
        if self.now >= question.until && self.server_runs(server) {
            let event =
                if question.is_recheck { Event::SentinelRechecked(Answer::Silent) } else { Event::SentinelsTimedOut };
            self.group.handle(server, event);
            return self.look_at_servers(None);
        }
        let node = question.sentinel.0.parse().ok().and_then(|ip| self.node_at(ip)).expect("it has said hello");
        let is_reached = self.nodes[node].runs(self.now) && self.net.reaches(at, node) && self.net.reaches(node, at);
        let command = (is_reached && self.server_runs(server))
            .then(|| self.command(node, &["SENTINEL", "get-master-addr-by-name", &question.name]));
        let Some(Reply::Array(parts)) = command.and_then(|command| self.answer(command)) else {
            return self.plan_at(self.now + ASK_AGAIN_MS, Happening::Ask(question));
        };
        let Reply::Bulk(host) = &parts[0] else { unreachable!("a sentinel names a host") };
        let host = String::from_utf8_lossy(host).into_owned();
        let answer = if self.plan.has_sentinel_password {
            Answer::Refused("NOAUTH".into())
        } else if host == address(server) {
            Answer::Ours
        } else {
            Answer::Other((host, PORT))
        };
        let tells_listing = !question.is_recheck && matches!(answer, Answer::Other(_));
        let event = if question.is_recheck {
            Event::SentinelRechecked(answer)
        } else {
            Event::SentinelAnswered(question.sentinel, answer)
        };
        self.group.handle(server, event);
        if tells_listing {
            self.group.handle(server, Event::SentinelListed { is_listed: self.may_list(node, server) });
        }
        self.look_at_servers(None);
    }

    /// Whether a sentinel is failing over, or lists an address that does not answer as another server.
    fn may_list(&self, node: NodeId, server: usize) -> bool {
        let view = self.view(node).expect("it has just answered");
        let is_another = |name: &str| {
            let listed = name.split(':').next().and_then(server_at);
            listed.is_some_and(|other| {
                other != server && self.server_runs(other) && self.group.net.reaches(server, other)
            })
        };
        view.failover_epoch.is_some() || !view.replicas.iter().all(|(name, _)| is_another(name))
    }

    fn drop_sentinels(&mut self, server: usize, knows: Option<ConnId>) {
        let to = self.nodes.len() + server;
        for conn in 0..self.conns.len() {
            let c = &self.conns[conn];
            if c.to == to && c.alive && !c.subscribed && Some(conn) != knows {
                self.send(conn, true, Payload::Fin("its role has changed"));
            }
        }
    }

    /// Whether a server does anything now.
    pub fn server_runs(&self, server: usize) -> bool {
        let server = &self.group.servers[server];
        server.node.is_some() && self.now >= server.hung_until
    }

    /// Whether the stream of its primary reaches a server.
    pub fn is_linked(&self, server: usize) -> bool {
        self.group.servers[server].member().is_some_and(Member::is_linked)
    }

    /// Whether clients that write to a server have to wait.
    fn holds_writes(&self, server: usize) -> bool {
        self.now < self.servers[server].paused_until || self.member_holds_writes(server)
    }

    fn member_holds_writes(&self, server: usize) -> bool {
        self.group.status(server).is_some_and(|status| status.hold().is_some())
    }

    /// A client writes: `None` while it has to wait, otherwise the number of the write, if it ran. The commit gate decides when it
    /// appears in [`World::acknowledged`].
    pub fn write(&mut self, server: usize) -> Option<Option<u32>> {
        self.group.wake(server);
        let written = match self.group.status(server).filter(|_| self.server_runs(server)).map(|status| status.writes())
        {
            None | Some(Writes::Refuse(_)) => Some(None),
            Some(Writes::Hold(_)) => None,
            Some(Writes::Accept) if self.holds_writes(server) => None,
            Some(Writes::Accept) => Some(Some(self.group.write_one(server))),
        };
        self.look_at_servers(None);
        written
    }

    // Faults.

    /// The server that takes writes, by the view of most: the one that sentinels believe in.
    pub fn believed_primary(&self) -> usize {
        let views = (0..self.nodes.len()).filter_map(|n| self.view(n));
        let newest = views.max_by_key(|v| v.config_epoch);
        newest.and_then(|v| server_at(&v.host)).unwrap_or(0)
    }

    /// Notes what a server has before it ends, to tell whether its next start has lost any of it.
    pub fn remember_data(&mut self, server: usize) {
        let group = &self.group.servers[server];
        let Some(member) = group.member() else { return };
        let process = &mut self.servers[server];
        if group.serves() {
            // Old servers forget whose history their own began with.
            let forgets = self.plan.old_servers && !member.is_replica();
            process.had =
                DataFile { data: group.data, table: group.table, position: member.position().filter(|_| !forgets) };
            // What it had when it had run for long enough is its data, however much was lost before.
            let is_recent = self.now < process.started_at + LOSS_MS;
            process.has_lost &= is_recent;
            process.was_found_behind &= is_recent;
        }
    }

    /// Kills a server.
    pub fn crash_server(&mut self, server: usize, reset: bool) {
        if self.group.servers[server].node.is_none() {
            return;
        }
        self.tell(|| format!("server {server} crashes"));
        self.remember_data(server);
        self.group.end(server, reset);
        for conn in 0..self.conns.len() {
            let c = &self.conns[conn];
            if c.to == self.nodes.len() + server && c.alive && reset {
                self.send(conn, true, Payload::Fin("connection reset by a crash"));
            }
        }
    }

    /// Starts it again.
    pub fn start_server(&mut self, server: usize, disk: Disk) {
        if self.group.servers[server].node.is_some() || self.servers[server].dead_for_good {
            return;
        }
        self.group.strangers.remove(&server);
        match disk {
            Disk::Whole => self.group.servers[server].file = Some(self.servers[server].had),
            Disk::Old => self.group.lose_power(server),
            Disk::Lost => self.group.lose_disk(server),
        }
        self.tell(|| format!("server {server} starts"));
        self.check_file_at_start(server);
        self.group.start(server);
        let (group, process) = (&self.group.servers[server], &mut self.servers[server]);
        process.loaded = group.start_file.map_or(Data::EMPTY, |file| file.data);
        // It lacks still what it lacked when it crashed. What the stream had besides writes counts: nobody else can tell the difference.
        // So does a promotion that never reached the disk: the file then holds a prefix of the former primary's history.
        let end = |file: DataFile| file.position.map_or(0, |(_, offset)| offset);
        let id = |file: DataFile| file.position.map(|(id, _)| id);
        process.has_lost |= self.plan.aof.is_some() && group.start_file.and_then(id) != id(process.had);
        process.has_lost |= !self.group.tree.includes(process.loaded, process.had.data)
            || group.start_file.map_or(0, end) < end(process.had);
        (process.run_id, process.started_at) = (Server::fresh_id(&mut self.rng), self.now);
        (process.paused_until, process.held, process.was_replica) = (0, false, group.follows.is_some());
        self.look_at_servers(None);
    }

    pub(crate) fn fault(&mut self, kind: FaultKind, ms: u64, ends: bool) {
        let (now, over) = (self.now, self.now + ms);
        let healed = now >= self.plan.heal_at;
        if healed && !ends {
            return;
        }
        self.tell(|| format!("fault {kind:?} for {ms} ms, ends: {ends}"));
        let mut end_later = false;
        match kind.clone() {
            FaultKind::CrashServer { server, reset, disk } => {
                let server = server.unwrap_or_else(|| self.believed_primary());
                self.crash_server(server, reset);
                self.plan_at(over, Happening::StartServer { server, disk });
            }
            FaultKind::ReuseAddress { server } => {
                self.reuse_address(server.unwrap_or_else(|| self.believed_primary()), over);
            }
            FaultKind::ForgeHello { server, sentinel } => self.forge_hello(server, sentinel),
            FaultKind::StrangeHello { server } => self.strange_hello(server),
            FaultKind::HangServer { server } => {
                let server = server.unwrap_or_else(|| self.believed_primary());
                let hung_until = &mut self.group.servers[server].hung_until;
                *hung_until = (*hung_until).max(over);
                self.plan_at(over, Happening::Unpause { server });
            }
            FaultKind::CrashSentinel { sentinel, reset } => {
                self.crash_sentinel(sentinel, reset);
                self.plan_at(over, Happening::StartSentinel { node: sentinel });
            }
            FaultKind::HangSentinel { sentinel } => {
                self.nodes[sentinel].hung_until = self.nodes[sentinel].hung_until.max(over);
            }
            FaultKind::Partition { mask, one_way } => {
                self.partition(mask, one_way, ends);
                end_later = true;
            }
            FaultKind::SlowDisk { sentinel, save_ms } => {
                self.nodes[sentinel].slow_disk_ms = (!ends).then_some(save_ms);
                end_later = true;
            }
            FaultKind::FailingDisk { sentinel } => {
                self.nodes[sentinel].disk_fails = !ends;
                end_later = true;
            }
            FaultKind::ClockJump { sentinel, by_ms } => self.nodes[sentinel].wall_offset += by_ms,
            FaultKind::ClockStop { sentinel } => {
                self.nodes[sentinel].wall_stopped = (!ends).then_some(self.nodes[sentinel].millis(now).wall);
                end_later = true;
            }
            FaultKind::RestoreServer { server, is_clean } => self.restore_server(server, is_clean, ms),
            FaultKind::RestoreSentinel { sentinel } => self.restore_sentinel(sentinel, ms),
            FaultKind::ResetSentinel { sentinel } => self.reset_sentinel(sentinel),
            FaultKind::ResetLinks { sentinel } => self.reset_links(sentinel),
            FaultKind::Failover { sentinel, coordinated } => {
                let words: &[&str] = if coordinated {
                    &["SENTINEL", "FAILOVER", "mymaster", "COORDINATED"]
                } else {
                    &["SENTINEL", "FAILOVER", "mymaster"]
                };
                if self.nodes[sentinel].runs(now) {
                    self.command(sentinel, words);
                }
            }
            FaultKind::Meddle { server, follows } => {
                if self.server_runs(server) {
                    self.repoint(server, follows, false);
                    self.note_meddling(server);
                    self.look_at_servers(None);
                }
            }
        }
        if end_later && !ends {
            self.plan_at(over, Happening::Fault { kind, ms, ends: true });
        }
    }

    fn reset_links(&mut self, node: NodeId) {
        for conn in 0..self.conns.len() {
            if self.conns[conn].from == node && self.conns[conn].alive {
                self.send(conn, true, Payload::Fin("reset"));
            }
        }
    }

    /// Ends all faults. Whoever is down starts again, except `but`; who is stopped goes on when its time has come.
    pub fn heal(&mut self, but: Option<usize>) {
        self.tell(|| "everything is healed".into());
        self.heal_network();
        for node in 0..self.nodes.len() {
            let n = &mut self.nodes[node];
            (n.slow_disk_ms, n.disk_fails, n.wall_stopped) = (None, false, None);
            self.start_sentinel(node);
        }
        if let Some(server) = but {
            self.servers[server].dead_for_good = true;
            self.crash_server(server, true);
        }
        for server in 0..self.servers.len() {
            self.start_server(server, Disk::Whole);
            self.unpause(server);
        }
    }
}
