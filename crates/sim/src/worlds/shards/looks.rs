//! The servers as `rekindle group` sees them: their `INFO`, their lists of nodes, and the commands that they take.
//!
//! Each three servers are a *set* of machines, which runs one shard at a time. All servers of this world have one port,
//! and a tool expects the port of the shard's number, so the texts in both directions are translated.

use super::world::{OPERATOR, World};
use crate::cluster::operator::Site;
use crate::quorum::Order;
use crate::quorum::driver::Process;
use crate::replication::{self, PORT};
use base::machine::Machine;
use base::shard::{BUS_OFFSET, ShardNumber};
use client::admin_folder::{GroupFile, address_of};
use client::listing::Address;
use client::topology::{Answer, Crawl, Question, Standing, Topology};
use client::{Admission, Cause, Failure, Unreached};
use cluster::{Cluster, Reply};
use resp::Value;
use std::fmt::Write;

/// The machines of a shard.
pub const SET: usize = 3;
/// The name of the group.
pub const NAME: &str = "shop";

/// The machines of a set, as the operator names them.
pub fn machines_of(set: usize) -> Vec<Machine> {
    let machine = |s: usize| Machine::new(&replication::address(s), PORT).expect("the address is valid");
    (set * SET..(set + 1) * SET).map(machine).collect()
}

/// The shard whose files each set runs from, if the operator has started it.
#[derive(Debug)]
pub struct Numbers(pub Vec<Option<ShardNumber>>);

/// What one server has answered, or why it has not.
pub type Outcome = Result<Answer, Failure>;

fn closed() -> Failure {
    Failure::Unreachable(Unreached::new(Cause::Closed, "refused"))
}

fn bulk(text: impl Into<String>) -> Value {
    Value::Bulk(text.into().into())
}

fn value_of(reply: Reply) -> Value {
    match reply {
        Reply::Status(text) | Reply::Error(text) | Reply::Bulk(text) | Reply::Text(text) => bulk(text),
        Reply::Int(number) => Value::Int(number),
        Reply::Null => Value::Null,
        Reply::Array(items) => Value::Array(items.into_iter().map(value_of).collect()),
        Reply::Map(fields) => {
            Value::Array(fields.into_iter().flat_map(|(name, reply)| [bulk(name), value_of(reply)]).collect())
        }
    }
}

impl Numbers {
    fn port_of(&self, s: usize) -> Option<u16> {
        Some(self.0[s / SET]?.server_on(&machines_of(s / SET)[s % SET])?.port())
    }

    fn port_at(&self, host: &str) -> u16 {
        replication::server_at(host).and_then(|s| self.port_of(s)).unwrap_or(PORT)
    }

    /// The server that listens at an address.
    pub fn server_at(&self, address: &Address) -> Option<usize> {
        replication::server_at(&address.host).filter(|s| self.port_of(*s) == Some(address.port))
    }

    fn reach<'a>(&self, world: &'a World, address: &Address) -> Result<(usize, &'a Process, &'a Cluster), Failure> {
        let s = self.server_at(address).ok_or_else(closed)?;
        let is_frozen = world.process(s).is_some_and(|process| process.thaws_at() > world.time());
        if is_frozen || !world.stage.wire.net.connected(OPERATOR, s) {
            return Err(Failure::Unreachable("timed out".into()));
        }

        let process = world.process(s).ok_or_else(closed)?;
        Ok((s, process, process.node.cluster().expect("the server is in a cluster")))
    }

    fn listing(&self, core: &Cluster) -> Value {
        let mut text = core.listing(false);
        for s in 0..self.0.len() * SET {
            let with_port = |port: u16| format!(" {}:{port}@{}", replication::address(s), port + BUS_OFFSET);
            text = text.replace(&with_port(PORT), &with_port(self.port_of(s).unwrap_or(PORT)));
        }
        bulk(text)
    }

    /// The address of a server, if the operator has started it.
    pub fn address(&self, s: usize) -> Option<Address> {
        Some(Address { host: replication::address(s), port: self.port_of(s)? })
    }

    /// What a server answers to a look.
    pub fn examine(&self, world: &World, address: &Address) -> Outcome {
        let (s, process, core) = self.reach(world, address)?;
        let mut answer = Answer::new(&bulk(self.info(world, s, process, core)), Admission::ByPassword);

        let state = if core.is_down() { "fail" } else { "ok" };
        answer.add_cluster(&self.listing(core), &bulk(format!("cluster_state:{state}")));
        Ok(answer)
    }

    fn info(&self, world: &World, s: usize, process: &Process, core: &Cluster) -> String {
        let member = process.member();
        let report = process.report();
        let number = self.0[s / SET].expect("the server has answered");
        let server = number.server_on(&machines_of(s / SET)[s % SET]).expect("the port is low");

        let mut text = String::new();
        let mut field = |name: &str, value: &dyn std::fmt::Display| _ = writeln!(text, "{name}:{value}");
        field("rekindle_version", &1);
        field("run_id", &format_args!("{s}-{}", world.stage.servers[s].machine.runs));
        field("cluster_enabled", &1);
        field("cluster_slots_stranded", &core.stranded_slots());
        field("group_name", &NAME);
        field("group_machine", &server);
        field("group_shard", &number);
        field("group_shard_intent", &core.shard_intent().name());
        field("loading", &u8::from(member.is_starting()));

        let keys = process.store.values.iter().filter(|value| **value != 0).count();
        if keys > 0 {
            field("db0", &format_args!("keys={keys}"));
        }

        field("role", &if member.is_replica() { "slave" } else { "master" });
        field("master_replid", &member.history().id);
        field("master_repl_offset", &member.offset());
        if let Some((host, _)) = member.primary() {
            field("master_host", host);
            field("master_port", &self.port_at(host));
            field("master_link_status", &if member.is_linked() { "up" } else { "down" });
            field("slave_repl_offset", &member.offset());
        }
        for (at, (id, replica)) in member.replicas().iter().enumerate() {
            let Some(ip) = member.replicas().contact(id).map(|contact| contact.ip()) else { continue };
            let value = format!("ip={ip},port={},state={},lag_ms=0", self.port_at(ip), replica.state_name());
            field(&format!("slave{at}"), &value);
        }

        field("quorum_state", &report.state.name());
        field("quorum_group", &report.group);
        field("quorum_id", &report.id);
        field("quorum_epoch", &report.epoch);
        field("quorum_promised_epoch", &report.promised_epoch);
        field("quorum_commit_offset", &report.commit_offset);
        field("quorum_voters", &report.voters.len());
        field("quorum_voters_up", &report.voters_up);
        field("quorum_is_voter", &u8::from(report.is_voter));
        field("quorum_has_data", &u8::from(report.has_data));
        field("quorum_can_stand", &u8::from(report.can_stand));
        field("quorum_settled", &u8::from(report.is_record_committed));
        field("quorum_survives_primary_loss", &u8::from(report.survives_primary_loss));
        for (at, (id, (host, _))) in report.voters.iter().enumerate() {
            field(&format!("quorum_voter{at}"), &format_args!("id={id},host={host},port={}", self.port_at(host)));
        }
        text
    }

    /// Answers a question of a decision.
    pub fn ask(&self, world: &World, address: &Address, words: &[String]) -> Result<Value, Failure> {
        let (_, process, core) = self.reach(world, address)?;
        let words = Vec::from_iter(words.iter().map(String::as_str));

        Ok(match words[..] {
            ["cluster", "nodes"] => self.listing(core),
            ["cluster", "getslotmigrations"] => value_of(core.migrations()),
            ["cluster", "slot-stats", "MEMORY", ..] => {
                let present = world.slots.iter().zip(process.store.values).filter(|(_, value)| *value != 0);
                let sizes = present.flat_map(|(slot, _)| [Value::Int((*slot).into()), Value::Int(100)]);
                Value::Array(vec![bulk("0"), Value::Array(sizes.collect())])
            }
            // A shard gets the shared users from the others, before it gets slots.
            ["acl", "users"] if core.nodes().count() > SET => Value::Array(vec![bulk("app")]),
            ["acl", "users" | "list"] | ["function", "list", ..] => Value::Array(Vec::new()),
            // These servers have no `replica-priority`, so no shard prefers a machine.
            ["config", "get", "replica-priority"] => Value::Array(Vec::new()),
            _ => unreachable!("no decision asks {words:?}"),
        })
    }

    /// Sends a command that changes something. The next look shows what has become of it.
    pub fn send(&self, world: &mut World, address: &Address, words: &[String]) {
        let Ok((s, ..)) = self.reach(world, address) else { return };
        let words = Vec::from_iter(words.iter().map(String::as_str));

        match words[..] {
            ["cluster", "meet", ip, ..] => _ = world.request(s, &format!("MEET {ip} {PORT}")),
            ["cluster", name, ref rest @ ..] => {
                world.request(s, format!("{} {}", name.to_uppercase(), rest.join(" ")).trim_end());
            }
            ["quorum", "FOUND"] => world.stage.order(s, Order::Found),
            ["replicaof", "NO", "ONE", "FORCE", "ANYWAY"] => world.stage.order(s, Order::ForceAnyway),
            // A server in cluster mode refuses to follow an address.
            ["replicaof", ..] => {}
            _ => unreachable!("no decision orders {words:?}"),
        }
    }
}

/// The topology that a tool finds from the servers of its admin folder, and from these `further` ones.
pub fn topology(file: &GroupFile, further: &[Address], mut answer: impl FnMut(&Address) -> Outcome) -> Topology {
    let seeds = Vec::from_iter(file.servers().iter().map(address_of).chain(further.iter().cloned()));
    let mut crawl = Crawl::new(seeds[0].clone(), None);
    for address in seeds {
        crawl.add_seed(Question { address, standing: Standing::Member });
    }

    while let questions @ [_, ..] = &crawl.poll_questions()[..] {
        for question in questions {
            crawl.handle_answer(question, answer(&question.address));
        }
    }
    crawl.finish()
}
