//! Processes of a second group, with the same primary's name and password, that turn up at this group's addresses.
//!
//! They are scripts, and report what would cost the other group its data or merge the two: an order or a hello that reaches its server,
//! and a configuration of its sentinels that one of ours takes over. `replication/stranger.rs` is the same server as replicas see it.

use super::faults::{Fault, FaultKind};
use super::plan::Plan;
use super::server::Disk;
use super::world::{BEGIN_MS, Happening, World};
use crate::Violation;
use crate::net::{ConnId, Payload};
use base::group_name::GroupName;
use base::rng::Rng;
use sentinel::Reply;

/// The run of the connections that a stranger has accepted.
const RUN: u32 = u32::MAX;
/// The second group's primary, as its sentinels name it.
pub(crate) const PRIMARY: &str = "10.0.9.1";
/// One of the second group's sentinels.
pub(crate) const SENTINEL: &str = "10.0.9.9";

/// Who in a world has a `group-name`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named {
    /// No process has one.
    Nobody,
    /// The sentinels have one, and the servers are Redis's.
    Sentinels,
    /// All processes have one.
    All,
}

impl Named {
    pub(crate) fn of_sentinels(self) -> GroupName {
        if self == Self::Nobody { GroupName::NONE } else { GroupName::parse(b"ours").expect("it is a name") }
    }

    pub(crate) fn of_servers(self) -> GroupName {
        if self == Self::All { self.of_sentinels() } else { GroupName::NONE }
    }
}

/// The reply to `INFO server`.
pub(crate) fn info(name: GroupName) -> Reply {
    let line = if name.is_set() { format!("group_name:{name}\r\n") } else { String::new() };
    Reply::Bulk(format!("# Server\r\n{line}").into_bytes())
}

impl Plan {
    /// The world of a seed, with names and with a second group.
    pub fn with_strangers(seed: u64) -> Self {
        let (mut plan, mut rng) = (Self::from_seed(seed), Rng::new(seed ^ 0x57A4_6E25));
        plan.named = if plan.old_servers || rng.below(4) == 0 { Named::Sentinels } else { Named::All };
        let begin = BEGIN_MS + 6000;
        for _ in 0..=rng.below(3) {
            let server = rng.below(plan.servers as u64) as usize;
            let kind = match plan.named {
                Named::All => FaultKind::ReuseAddress { server: (rng.below(2) == 0).then_some(server) },
                Named::Sentinels | Named::Nobody => FaultKind::StrangeHello { server },
            };
            plan.faults.push(Fault { at: begin + rng.below(plan.heal_at - begin), ms: 100 + rng.below(8000), kind });
        }
        plan.faults.sort_by_key(|fault| fault.at);
        plan
    }
}

impl World {
    /// A server dies, and the second group's primary has its address until it is back.
    pub(crate) fn reuse_address(&mut self, server: usize, until: crate::Time) {
        self.crash_server(server, true);
        self.group.strangers.insert(server, Vec::new());
        self.plan_at(until, Happening::StartServer { server, disk: Disk::Whole });
    }

    /// A sentinel of the second group, which has had many failovers, says hello through one of our servers.
    pub(crate) fn strange_hello(&mut self, server: usize) {
        let run_id = "f".repeat(40);
        let hello = format!("{SENTINEL},26379,{run_id},50,mymaster,{PRIMARY},6379,50");
        if self.server_runs(server) {
            for message in [format!("group-name,{run_id},theirs"), hello] {
                self.publish(server, b"__sentinel__:hello", message.as_bytes());
            }
        }
    }

    /// Answers a sentinel, if a stranger has this server's address and the connection is its own. Returns whether it has.
    pub(crate) fn serve_as_stranger(&mut self, server: usize, conn: ConnId, payload: &Payload) -> bool {
        if !self.group.strangers.contains_key(&server) {
            return false;
        }
        let answer = match payload {
            Payload::Syn => {
                self.conns[conn].to_run = Some(RUN);
                Payload::SynAck
            }
            Payload::Command(args) if self.conns[conn].to_run == Some(RUN) => {
                Payload::Reply(match args[0].as_slice() {
                    b"INFO" => info(GroupName::parse(b"theirs").expect("it is a name")),
                    b"PING" => Reply::Status(b"PONG".to_vec()),
                    name @ (b"SLAVEOF" | b"FAILOVER" | b"PUBLISH") => {
                        let what = format!("another group's server gets {} from a sentinel", name.escape_ascii());
                        self.checker.violations.push(Violation { at: self.now, what });
                        return true;
                    }
                    _ => Reply::Status(b"OK".to_vec()),
                })
            }
            Payload::Command(_) | Payload::SynAck | Payload::Reply(_) | Payload::Fin(_) => return false,
        };
        self.send(conn, true, answer);
        true
    }
}
