//! What the checkers are shown of what sentinels say, hear and choose.

use super::check::Choice;
use super::server::Server;
use super::world::World;
use crate::Time;
use crate::Violation;
use crate::net::{ConnId, NodeId};
use crate::replication::{address, server_at};
use sentinel::Reply;

impl World {
    /// What a sentinel learns from a server, for the checkers.
    pub(crate) fn observe_reply(&mut self, conn: ConnId, reply: &Reply) {
        let (sentinel, server) = (self.conns[conn].from, self.conns[conn].to - self.nodes.len());
        match reply {
            // The reply to `INFO server` tells only the name. A named sentinel uses the connection from then on.
            Reply::Bulk(text) if !text.windows(5).any(|word| word == b"role:") => self.conns[conn].ready = true,
            Reply::Bulk(text) => self.checker.info(self.now, sentinel, server, &String::from_utf8_lossy(text)),
            Reply::Status(text) if text == b"PONG" => {
                self.pongs.insert((sentinel, server), self.now);
            }
            Reply::Array(items) if items.first() == Some(&Reply::Bulk(b"subscribe".to_vec())) => {
                self.conns[conn].listening = true;
            }
            Reply::Status(_) | Reply::Error(_) | Reply::Int(_) | Reply::Null | Reply::NullArray => {}
            Reply::Array(_) | Reply::Map(_) => {}
        }
    }

    /// What a sentinel shows to others, for the checkers.
    pub(crate) fn observe_command(&mut self, node: NodeId, args: &[Vec<u8>]) {
        let text = |i: usize| String::from_utf8_lossy(&args[i]).into_owned();
        match args[0].as_slice() {
            b"PUBLISH" if !args[2].starts_with(b"group-name,") => self.checker.hello(self.now, node, &text(2)),
            b"SENTINEL" if args.len() > 4 => {
                self.checker.shown_epoch(self.now, node, text(4).parse().unwrap_or(u64::MAX))
            }
            _ => {}
        }
    }

    /// A primary is said to have lost its data only if it has. Who has got it back may not have been asked since.
    pub(crate) fn observe_log(&mut self, node: NodeId, text: &str) {
        self.tell(|| format!("sentinel {node}: {text}"));
        if !text.contains("came back with less data") {
            return;
        }

        let primary = self.view(node).and_then(|view| server_at(&view.host));
        if let Some(primary) = primary
            && self.has_loaded_less(node, primary)
        {
            self.servers[primary].was_found_behind = true;
        }

        let asked_since = |at: Time| self.now > at + self.plan.info_ms * 3;
        let has_lost = |server: &Server| server.has_lost || server.regained_at.is_some_and(|at| !asked_since(at));
        let lacks_data =
            |p: usize| has_lost(&self.servers[p]) || self.servers[p].was_found_behind || self.has_copied_less(p);
        if !primary.is_some_and(lacks_data) {
            let what =
                format!("sentinel {node} takes {primary:?} for one that has lost data, which it has not: {text}");
            self.checker.violations.push(Violation { at: self.now, what });
        }
    }

    /// Whether a full sync has replaced what a server had loaded at its start with data that lacks some of it. That
    /// counts as long as any other loss at a start.
    fn has_copied_less(&self, server: usize) -> bool {
        let process = &self.servers[server];
        let is_recent = self.now < process.started_at + super::serve::LOSS_MS;
        is_recent && !self.group.tree.includes(self.group.servers[server].data, process.loaded)
    }

    /// Whether another server is further in the very history of the file that this one has started from. That happens without a loss
    /// when a promotion never reached the disk, and the former primary took more writes. No sentinel can tell the two apart.
    fn has_loaded_less(&self, sentinel: NodeId, server: usize) -> bool {
        let Some((id, end)) = self.group.servers[server].start_file.and_then(|file| file.position) else {
            return false;
        };

        // The other server may have copied this one since it answered the sentinel.
        if self.checker.was_told_of_more(sentinel, server, &id.to_string(), end) {
            return true;
        }

        // A full sync may have replaced the history that the sentinel knows just before the restart. The primary then
        // lacks that history's later writes just as if it had loaded an older file.
        let known = self.checker.history_before_restart(sentinel, server);
        if known.is_some_and(|known| self.checker.was_told_of_more(sentinel, server, known, end)) {
            return true;
        }

        let others = self.group.servers.iter().enumerate().filter(|(at, _)| *at != server);
        others
            .filter_map(|(_, other)| other.member()?.position())
            .any(|(other_id, offset)| other_id == id && offset > end)
    }

    pub(crate) fn observe_choice(&mut self, node: NodeId, chosen: usize) {
        let view = self.view(node).expect("it chose");
        let primary = server_at(&view.host).unwrap_or(0);
        let answered = self.pongs.get(&(node, primary)).copied().unwrap_or(0).max(self.watches_since[node]);
        let down_for_ms = self.down[node].then(|| self.now - answered);
        let as_known = |server: usize| {
            let name = format!("{}:6379", address(server));
            view.replicas.iter().find(|(n, _)| *n == name).map(|(_, down)| *down)
        };
        let up = |server: &usize| {
            let known_up = as_known(*server) == Some(false);
            let to = self.nodes.len() + server;
            let open = |listening: bool| {
                self.conns.iter().any(|c| {
                    c.from == node
                        && c.to == to
                        && c.alive
                        && c.ready
                        && c.listening == listening
                        && c.subscribed == listening
                })
            };
            let answered = self.pongs.get(&(node, *server)).is_some_and(|at| self.now - at < 1500);
            known_up && open(false) && open(true) && answered
        };
        let others: Vec<usize> = (0..self.servers.len()).filter(|s| *s != chosen && up(s)).collect();
        // A former replica that a restored file has made a primary may lack writes that it never had.
        let report = self.group.servers[primary].member().map(|member| member.replication_report(self.now as i64));
        let has_only_led = report.is_some_and(|report| report.started_as_primary_ms_ago.is_some());
        let choice = Choice {
            sentinel: node,
            chosen,
            primary,
            down_after_ms: self.plan.down_after_ms,
            down_for_ms,
            // Somebody may have pointed it elsewhere meanwhile.
            data_lost: self.servers[primary].has_lost || (has_only_led && self.has_loaded_less(node, primary)),
            // A server that it has not heard of may lead others.
            nobody_leads: (0..self.servers.len())
                .filter(|s| *s == primary || as_known(*s).is_some())
                .all(|s| self.group.servers[s].member().is_none_or(|n| n.is_replica() && !n.is_linked())),
            info_age_ms: if down_for_ms.is_some() { 5000 } else { self.plan.info_ms * 3 },
            others: &others,
        };
        self.checker.selected(self.now, &choice);
    }
}
