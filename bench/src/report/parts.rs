//! The measurements of the report: which they are, with which arguments and how many rounds.

/// One measurement of the report.
#[derive(Debug)]
pub struct Part {
    /// Its name for `--only`, and the name of its file of results.
    pub name: &'static str,
    /// Its subcommand and arguments, without products and rounds.
    pub arguments: &'static [&'static str],
    /// How often it is measured.
    pub rounds: u16,
}

const fn part(name: &'static str, rounds: u16, arguments: &'static [&'static str]) -> Part {
    Part { name, arguments, rounds }
}

const COMMANDS: &str = "SET,GET,LPUSH,HSET,ZADD,MSET (10 keys),EVALSHA of 1 call";
const FAMILIES: &str = "BITCOUNT,PFADD dense,GEOSEARCH,HSETEX";

/// In the order of measuring: those with a headline figure come first.
pub const PARTS: &[Part] = &[
    part("production", 5, &["production", "--quick", "--only", "writes,reads,two-disks"]),
    part("crash", 5, &["crash"]),
    part("everyday", 5, &["everyday", "--quick"]),
    part("shards", 3, &["shards", "--quick"]),
    part("big-reads", 3, &["big-reads"]),
    part("quorum", 3, &["quorum"]),
    part("throughput", 3, &["throughput", "--quick", "--pipelines", "1,16", "--only", COMMANDS]),
    part("memory", 1, &["memory", "--quick"]),
    part("always", 2, &["durability", "--quick", "--only", "always"]),
    part("fullsync", 3, &["fullsync", "--quick", "--tuned-peers"]),
    part("snapshot", 3, &["snapshot", "--quick"]),
    part("failover", 3, &["failover", "--only", "kill"]),
    part("handover", 2, &["failover", "--only", "by-hand,coordinated"]),
    part("floor", 3, &["floor", "--quick"]),
    part("sizes", 3, &["sizes", "--quick", "--sizes", "1K,16K,300K,1M,16M"]),
    part("threads", 2, &["threads", "--quick"]),
    part("cache", 1, &["cache"]),
    part("cluster", 1, &["cluster", "--quick"]),
    part("families", 3, &["families", "--quick", "--only", FAMILIES]),
    part("watching", 1, &["watching", "--quick", "--down-after", "1000"]),
    part("messaging", 2, &["messaging", "--quick", "--only", "XADD,XREAD,PUBLISH"]),
    part("replicas", 2, &["replicas", "--quick", "--full-speed-only"]),
    part("scrapes", 1, &["scrapes"]),
    part("latency", 9, &["latency", "--quick"]),
    part("load", 1, &["durability", "--quick", "--only", "load"]),
];

/// The recovery of a group, alone or beside an earlier release. It is measured on its own, and the page does without it
/// if it is absent.
pub const RECOVERY: Part = part("recovery", 3, &["recovery"]);
