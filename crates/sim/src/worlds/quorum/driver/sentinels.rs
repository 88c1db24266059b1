//! The commands of sentinels.

use super::{Driver, Order};
use crate::quorum::plan::Sentinels;
use crate::quorum::wire::Parcel;
use crate::replication::server_at;
use member::Event;
use member::quorum::State;
use node::Host;
use sentinel::{Hello, Reply};
use std::fmt::Write;

fn status(text: &str) -> Reply {
    Reply::Status(text.into())
}

fn error(text: &str) -> Reply {
    Reply::Error(text.into())
}

impl Driver<'_> {
    pub(super) fn serve_sentinel(&mut self, slot: usize, args: Vec<Vec<u8>>) {
        let session = self.session(slot);
        // The client that changes the role knows of it, and stays.
        session.is_sentinel = false;
        let socket = session.socket;
        let reply = match (args[0].as_slice(), &mut session.queued) {
            (b"MULTI", queued) => {
                *queued = Some(Vec::new());
                status("OK")
            }
            (b"EXEC", queued) => {
                let commands = queued.take().unwrap_or_default();
                Reply::Array(commands.iter().map(|args| self.run_for_sentinel(slot, args)).collect())
            }
            (_, Some(queued)) => {
                queued.push(args);
                status("QUEUED")
            }
            (_, None) => self.run_for_sentinel(slot, &args),
        };
        self.session(slot).is_sentinel = true;
        self.p.outbox.push((socket, Parcel::Reply(reply)));
    }

    /// The role has changed: sentinels are made to connect and ask again.
    pub(super) fn dismiss_sentinels(&mut self) {
        for slot in 0..self.p.sessions.len() {
            if self.p.sessions[slot].as_ref().is_some_and(|session| session.is_sentinel && !session.hears_hellos) {
                self.close_session(slot);
            }
        }
    }

    fn run_for_sentinel(&mut self, slot: usize, args: &[Vec<u8>]) -> Reply {
        let words: Vec<&str> = args.iter().map(|word| str::from_utf8(word).expect("plain text")).collect();
        let bulk = |word: &str| Reply::Bulk(word.into());
        let server = |host| server_at(host).expect("a server of this world");
        let order = match words[..] {
            ["PING"] if self.p.member().loading().hides_data() => return error("LOADING the data is not there"),
            ["PING"] if self.status().fails_sentinel_pings => return error("NOQUORUM this server cannot commit"),
            ["PING"] => return status("PONG"),
            ["INFO"] => return Reply::Bulk(self.info().into_bytes()),
            ["SUBSCRIBE", channel] => {
                self.session(slot).hears_hellos = true;
                return Reply::Array(vec![bulk("subscribe"), bulk(channel), Reply::Int(1)]);
            }
            ["PUBLISH", channel, hello] => {
                for session in self.p.sessions.iter().flatten().filter(|session| session.hears_hellos) {
                    let message = Reply::Array(["message", channel, hello].map(bulk).into());
                    self.p.outbox.push((session.socket, Parcel::Reply(message)));
                }
                return Reply::Int(1);
            }
            ["REPLCONF", "sentinel-hello", hello] => {
                let Hello { name, run_id, host, port, primary_host, primary_port, config_epoch, .. } =
                    Hello::parse(hello.as_bytes()).expect("a sentinel's hello");
                let primary = (primary_host, primary_port);
                self.handle(Event::SentinelHello { name, run_id, address: (host, port), primary, config_epoch });
                return status("OK");
            }
            ["CLIENT", "PAUSE", ms, "WRITE"] => {
                self.p.paused_until_ms = self.p.now_ms + ms.parse::<i64>().expect("milliseconds");
                return status("OK");
            }
            ["CLIENT", "UNPAUSE"] => {
                self.p.paused_until_ms = 0;
                return status("OK");
            }
            ["CONFIG", "REWRITE"] => {
                self.rewrite_configuration();
                return status("OK");
            }
            ["SLAVEOF", "NO", "ONE"] => Order::Promote,
            ["SLAVEOF", host, _] => Order::Follow(server(host)),
            ["FAILOVER", "TO", host, ..] => Order::Failover(Some(server(host))),
            ["FAILOVER", "ABORT"] => Order::AbortFailover,
            _ => return status("OK"),
        };
        if self.run_order(order, true) { status("OK") } else { error("ERR refused") }
    }

    fn info(&self) -> String {
        let (member, report, now_ms) = (self.p.member(), self.p.report(), self.p.now_ms);
        let is_aware = self.plan.sentinels == Sentinels::Ours;
        let role = if member.is_replica() { "slave" } else { "master" };
        let mut text = String::with_capacity(1000);
        let _ =
            write!(text, "redis_version:7.2.4\r\nrun_id:{:020}{:020}\r\nrole:{role}\r\n", self.s, self.machine.runs);
        if let Some(link) = member.link() {
            let ((host, port), status) = (link.primary(), if link.is_up() { "up" } else { "down" });
            let priority =
                if report.state == State::Off || report.can_stand { self.machine.options.priority } else { 0 };
            let _ = write!(text, "master_host:{host}\r\nmaster_port:{port}\r\nmaster_link_status:{status}\r\n");
            let _ = write!(text, "slave_repl_offset:{}\r\nslave_priority:{priority}\r\n", member.offset());
            if !link.is_up() {
                let seconds = link.down_s(now_ms, member.replication_report(now_ms).is_watched);
                let _ = write!(text, "master_link_down_since_seconds:{seconds}\r\n");
            }
        }
        for (n, (id, replica)) in member.replicas().iter().enumerate() {
            let (ip, port) = member.replicas().contact(id).map_or(("", 0), |contact| (contact.ip(), contact.port));
            let (state, offset) = (replica.state_name(), replica.acknowledged());
            let _ = write!(text, "slave{n}:ip={ip},port={port},state={state},offset={offset},lag=0\r\n");
        }
        let history = member.history();
        let _ = write!(text, "master_replid:{}\r\nmaster_replid2:{}\r\n", history.id, history.second_id);
        let _ =
            write!(text, "master_repl_offset:{}\r\nsecond_repl_offset:{}\r\n", member.offset(), history.second_offset);
        let _ = write!(text, "loading:{}\r\n", u8::from(self.p.member().loading().hides_data()));
        if is_aware {
            let _ = write!(text, "rekindle_version:0.1.0\r\nquorum_state:{}\r\n", report.state.name());
        }
        if is_aware && report.state != State::Off {
            let _ = write!(
                text,
                "quorum_group:{}\r\nquorum_id:{}\r\nquorum_epoch:{}\r\nquorum_promised_epoch:{}\r\nquorum_commit_offset:{}\r\n\
                 quorum_voters:{}\r\nquorum_voters_up:{}\r\nquorum_is_voter:{}\r\nquorum_can_stand:{}\r\n",
                report.group,
                report.id,
                report.epoch,
                report.promised_epoch,
                report.commit_offset,
                report.voters.len(),
                report.voters_up,
                u8::from(report.is_voter),
                u8::from(report.can_stand)
            );
        }
        text
    }
}
