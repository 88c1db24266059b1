//! The names that a running build offers to programs, one on a line with its kind.

use crate::support::client::texts;
use crate::support::monitoring::{busy_group, get};
use crate::support::sentinel::{Group, Sentinel};
use crate::support::{Server, program};
use std::collections::BTreeSet;
use std::process::Command;

const TOOLS: [&str; 14] = [
    "server",
    "sentinel",
    "cli",
    "benchmark",
    "check-rdb",
    "check-aof",
    "backup",
    "restore",
    "doctor",
    "diff",
    "migrate",
    "top",
    "up",
    "manuals",
];

/// A primary, its replicas and a sentinel.
pub struct Offered {
    group: Group,
    sentinel: Sentinel,
    admin_ports: Vec<u16>,
}

impl Offered {
    pub fn start() -> Self {
        let (group, sentinel, admin_ports) = busy_group();
        Self { group, sentinel, admin_ports }
    }

    pub fn names(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        let mut add = |kind: &str, found: Vec<String>| names.extend(found.iter().map(|name| format!("{kind} {name}")));
        let (primary, replica) = (&self.group.0[0], &self.group.0[1]);
        add("command", texts(&primary.call(&["COMMAND", "LIST"])));
        add("sentinel-command", texts(&self.sentinel.call(&["COMMAND", "LIST"])));
        add("option", options(primary));
        for (role, server, port) in [("primary", primary, 0), ("replica", replica, 1), ("sentinel", &self.sentinel, 3)]
        {
            let port = self.admin_ports[port];
            add(&format!("{role}-info"), info_fields(server));
            add(&format!("{role}-metric"), metrics(port));
            let routes = ["/", "/metrics", "/healthz", "/readyz", "/primary", "/replica"].map(String::from);
            add(&format!("{role}-route"), routes.into_iter().filter(|route| get(port, route).0 == 200).collect());
        }
        TOOLS.iter().for_each(|tool| add(&format!("{tool}-flag"), flags(tool)));
        names
    }
}

/// `CONFIG GET *` leaves out the hidden ones, so each name is asked for.
fn options(server: &Server) -> Vec<String> {
    let names = options::OPTIONS.iter().flat_map(|option| option.names());
    names.filter(|name| !texts(&server.call(&["CONFIG", "GET", name])).is_empty()).map(String::from).collect()
}

/// Fields, and the parts of those like `slave0:ip=…,port=…`. Of the lines that depend on the traffic, one stands for all.
fn info_fields(server: &Server) -> Vec<String> {
    let mut fields = Vec::new();
    for (name, value) in server.info_lines("everything") {
        let varies = ["cmdstat_", "errorstat_", "latency_percentiles_usec_"].iter().any(|kind| name.starts_with(kind));
        if !varies || name.ends_with("_ping") {
            let parts = value.split(',').filter_map(|part| part.split_once('='));
            fields.extend(parts.map(|(part, _)| format!("{name}.{part}")));
            fields.push(name);
        }
    }
    fields
}

fn metrics(port: u16) -> Vec<String> {
    get(port, "/metrics").1.lines().filter_map(|line| line.strip_prefix("# TYPE ")).map(String::from).collect()
}

fn flags(tool: &str) -> Vec<String> {
    let help = Command::new(program()).args(["help", tool]).output().unwrap();
    let help = String::from_utf8([help.stdout, help.stderr].concat()).unwrap();
    let words = help.split(|c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c));
    words.filter(|word| word.starts_with('-') && !word.ends_with('-')).map(String::from).collect()
}
