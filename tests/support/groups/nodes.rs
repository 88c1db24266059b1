//! The nodes of a test's cluster.

use crate::support::admission::admit;
use crate::support::client::{text, texts};
use crate::support::{BUS_OFFSET, PATIENCE, Product, Server, free_node_port, holds_within, program};
use resp::Value;
use std::collections::BTreeSet;
use std::process::{Command, Stdio};

/// A key of each of the three shards of [`Nodes::form`]. Their slots are 3300, 7365 and 15495.
pub const KEYS: [&str; 3] = ["b", "c", "a"];

/// A node that is not started yet. Its node timeout is so long that no node fails by the load of the machine.
pub fn node(product: Product, options: &[&str]) -> Server {
    let mut all = vec!["--cluster-enabled", "yes", "--bind", "127.0.0.1", "--cluster-node-timeout", "60000"];
    all.extend(["--repl-ping-replica-period", "1", "--enable-debug-command", "yes"]);
    if product != Product::Redis {
        all.extend(["--cluster-ping-interval", "200"]);
    }
    let mut server = Server::prepare(product, &[&all, options].concat());
    server.port = free_node_port();
    server
}

/// A running node that knows no other.
#[track_caller]
pub fn start(product: Product, options: &[&str]) -> Server {
    let mut server = node(product, options);
    server.restart();
    server
}

/// Runs a command whose words are separated by spaces, and returns its reply as text.
#[track_caller]
pub fn run(server: &Server, line: &str) -> String {
    flat(&server.call(&line.split(' ').collect::<Vec<_>>()))
}

/// A reply as one line, with arrays in brackets.
pub fn flat(value: &Value) -> String {
    if let Value::Array(values) = value {
        format!("[{}]", values.iter().map(flat).collect::<Vec<_>>().join(" "))
    } else if let Value::Int(n) = value {
        n.to_string()
    } else if *value == Value::Null {
        "nil".into()
    } else {
        text(value)
    }
}

/// Runs a command that answers OK.
#[track_caller]
pub fn ok(server: &Server, line: &str) {
    assert_eq!(run(server, line), "OK", "{line} on port {}", server.port);
}

/// Repeats a command until its reply has this part.
#[track_caller]
pub fn wait_for(server: &Server, line: &str, part: &str) {
    let has_it = holds_within(PATIENCE, || run(server, line).contains(part));
    assert!(has_it, "{line} on port {} lacks {part:?}: {}", server.port, run(server, line));
}

/// The fields of the line of `CLUSTER NODES` about the node with this id; none if it is unknown.
pub fn view(server: &Server, id: &str) -> Vec<String> {
    let nodes = run(server, "CLUSTER NODES");
    nodes.lines().find(|line| line.starts_with(id)).unwrap_or_default().split_whitespace().map(String::from).collect()
}

/// The nodes, and the id that each had when it was added.
pub struct Nodes {
    pub all: Vec<Server>,
    pub ids: Vec<String>,
    other: Product,
    options: Vec<String>,
}

impl std::ops::Index<usize> for Nodes {
    type Output = Server;

    fn index(&self, at: usize) -> &Server {
        &self.all[at]
    }
}

impl Nodes {
    /// Nodes that do not know each other. Those with an odd number are of the `other` product.
    #[track_caller]
    pub fn apart(count: usize, other: Product, options: &[&str]) -> Self {
        admit(count);
        let options = options.iter().map(|word| (*word).to_owned()).collect();
        let mut nodes = Self { all: Vec::new(), ids: Vec::new(), other, options };
        (0..count).for_each(|_| _ = nodes.add(&[]));
        nodes
    }

    /// Starts one more node, with further options, and returns its number.
    #[track_caller]
    pub fn add(&mut self, more: &[&str]) -> usize {
        let product = if self.all.len() % 2 == 1 { self.other } else { Product::Ours };
        let options: Vec<&str> = self.options.iter().map(String::as_str).chain(more.iter().copied()).collect();
        let server = start(product, &options);
        self.ids.push(run(&server, "CLUSTER MYID"));
        self.all.push(server);
        self.all.len() - 1
    }

    /// A cluster of the primaries 0, 1 and 2, followed by a replica for each entry of `primaries`.
    #[track_caller]
    pub fn form(other: Product, primaries: &[usize], options: &[&str]) -> Self {
        let nodes = Self::apart(3 + primaries.len(), other, options);
        nodes.join(primaries, |server| server.port + BUS_OFFSET);
        nodes
    }

    /// Makes the cluster of [`Nodes::form`] of nodes that are apart.
    #[track_caller]
    pub fn join(&self, primaries: &[usize], bus_port: impl Fn(&Server) -> u16) {
        for (at, slots) in ["0 5460", "5461 10922", "10923 16383"].iter().enumerate() {
            ok(&self[at], &format!("CLUSTER ADDSLOTSRANGE {slots}"));
            ok(&self[at], &format!("CLUSTER SET-CONFIG-EPOCH {}", at + 1));
        }
        for server in &self.all[1..] {
            ok(&self[0], &format!("CLUSTER MEET 127.0.0.1 {} {}", server.port, bus_port(server)));
        }
        self.settle();
        for (replica, primary) in (3..).zip(primaries) {
            ok(&self[replica], &format!("CLUSTER REPLICATE {}", self.ids[*primary]));
        }
        (3..).zip(primaries).for_each(|(replica, primary)| self.wait_for_replica(replica, *primary));
        self.settle();
    }

    /// The nodes that have not been stopped.
    pub fn running(&self) -> impl Iterator<Item = &Server> {
        self.all.iter().filter(|server| server.launched())
    }

    /// Sets an option on all running nodes.
    #[track_caller]
    pub fn set(&self, name: &str, value: &str) {
        self.running().for_each(|server| server.ok(&["CONFIG", "SET", name, value]));
    }

    /// Waits until all running nodes are up, and agree on the nodes, their primaries and their slots.
    #[track_caller]
    pub fn settle(&self) {
        let shape = |server: &Server| -> BTreeSet<String> {
            let facts = |line: &str| {
                let words: Vec<&str> = line.split(' ').collect();
                [&words[..1], &words[3..4], &words[8..]].concat().join(" ")
            };
            run(server, "CLUSTER NODES").lines().map(facts).collect()
        };
        let is_up = |server| run(server, "CLUSTER INFO").contains("cluster_state:ok");
        let agree = || self.running().map(shape).collect::<BTreeSet<_>>().len() == 1 && self.running().all(is_up);
        let views = || self.running().map(|server| run(server, "CLUSTER NODES")).collect::<Vec<_>>().join("\n");
        assert!(holds_within(PATIENCE, agree), "the nodes are down or disagree:\n{}", views());
    }

    /// Waits until all running nodes know that one node is the replica of another, and it has all of that one's data.
    #[track_caller]
    pub fn wait_for_replica(&self, replica: usize, primary: usize) {
        for server in self.running() {
            let knows = holds_within(PATIENCE, || view(server, &self.ids[replica]).get(3) == Some(&self.ids[primary]));
            assert!(knows, "{replica} is no replica of {primary}:\n{}", run(server, "CLUSTER NODES"));
        }
        let option =
            if run(&self[replica], "CONFIG GET tls-replication").contains("yes") { "tls-port" } else { "port" };
        let port = texts(&self[primary].call(&["CONFIG", "GET", option])).remove(1);
        wait_for(&self[replica], "ROLE", &format!(" {port} connected "));
        // A replica at offset 0 counts as still loading.
        assert!(holds_within(PATIENCE, || self[replica].number("master_repl_offset") > 0));
    }

    /// Waits until a node is a primary with slots for all running nodes.
    #[track_caller]
    pub fn wait_for_primary(&self, primary: usize) {
        for server in self.running() {
            let knows = holds_within(PATIENCE, || view(server, &self.ids[primary]).len() > 8);
            assert!(knows, "{primary} has no slots:\n{}", run(server, "CLUSTER NODES"));
        }
        wait_for(&self[primary], "ROLE", "[master ");
    }

    /// `ip:port` of a node.
    pub fn address(&self, at: usize) -> String {
        format!("127.0.0.1:{}", self[at].port)
    }
}

/// Whether the program has succeeded, and all that it has printed.
pub fn outcome(command: &mut Command) -> (bool, String) {
    let output = command.env_remove("REDISCLI_AUTH").stdin(Stdio::null()).output().unwrap();
    (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Runs `rekindle` with these words, and expects its success or failure, and a part of its output.
#[track_caller]
pub fn expect(line: &str, succeeds: bool, part: &str) -> String {
    let (has_succeeded, printed) = outcome(Command::new(program()).args(line.split(' ')));
    assert!(has_succeeded == succeeds && printed.contains(part), "{line}: success is {has_succeeded}\n{printed}");
    printed
}

/// The words that move the lowest slots of one node to another.
pub fn reshard(nodes: &Nodes, from: usize, to: usize, count: usize) -> String {
    let route = format!("--cluster-from {} --cluster-to {}", nodes.ids[from], nodes.ids[to]);
    format!("cli --cluster reshard {} {route} --cluster-slots {count} --cluster-yes", nodes.address(from))
}
