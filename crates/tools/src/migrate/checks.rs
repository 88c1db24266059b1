//! Judges whether the target can take the source's place, and the source can follow it. Nothing here has I/O.

use super::behaviour::{self, Behaviour};
use super::roles::QUORUM_ADVICE;
use super::sentinels::HANDICAP;
use super::survey::Scope;
use crate::doctor::users::User;
use client::Admission;
use client::listing::Address;
use client::tool::size;
use client::topology::{Product, Report};
use std::collections::{BTreeMap, BTreeSet};

/// The settings that the checks read.
pub const SETTINGS: [&str; 15] = [
    "appendonly",
    "bind",
    "bitmap-default-roaring",
    "databases",
    "masteruser",
    "maxmemory-policy",
    "min-replicas-to-write",
    "protected-mode",
    "quorum-voters",
    "rdb-dialect",
    "replica-priority",
    "replica-read-only",
    "save",
    "tls-auth-clients-user",
    "tls-replication",
];
pub const KNOWN_TYPES: [&str; 6] = ["string", "list", "set", "zset", "hash", "stream"];
/// How many names a sentence lists.
const NAMES_MAX: usize = 12;

/// What is known of one server.
pub struct Profile {
    address: Address,
    /// The tool reaches it by TLS.
    is_secure: bool,
    pub report: Report,
    pub settings: BTreeMap<&'static str, String>,
    pub behaviour: Behaviour,
    pub users: BTreeMap<String, User>,
    pub modules: Vec<String>,
    /// The commands that the source has served, or that the target has.
    pub commands: BTreeSet<String>,
    /// The number of keys of each type, if they were counted.
    pub types: BTreeMap<String, u64>,
}

#[derive(Debug, Default)]
pub struct Verdict {
    /// Each of these forbids the move.
    pub obstacles: Vec<String>,
    pub notes: Vec<String>,
}

impl Profile {
    pub fn new(address: Address, is_secure: bool, report: Report) -> Self {
        let (settings, behaviour, users, modules, commands, types) = Default::default();
        Self { address, is_secure, report, settings, behaviour, users, modules, commands, types }
    }

    pub fn setting(&self, name: &str) -> &str {
        debug_assert!(SETTINGS.contains(&name), "{name} is not asked for");
        self.settings.get(name).map_or("", String::as_str)
    }

    fn number(&self, name: &str) -> u64 {
        self.setting(name).parse().unwrap_or(0)
    }

    /// The memory that counts against `maxmemory`.
    fn counted_bytes(&self) -> u64 {
        self.report.server.memory.counted_bytes
    }

    fn saves(&self) -> bool {
        self.setting("appendonly") == "yes" || !self.setting("save").is_empty()
    }
}

/// The first two numbers of a server's version.
pub fn version(report: &Report) -> [u32; 2] {
    let mut numbers = report.product().1.split('.').map(|number| number.parse().unwrap_or(0));
    std::array::from_fn(|_| numbers.next().unwrap_or(0))
}

/// A server's product and version.
pub fn release(report: &Report) -> String {
    let (product, version) = report.product();
    format!("{} {version:.40}", product.name())
}

pub fn listed(names: &[String]) -> String {
    let more = names.len().saturating_sub(NAMES_MAX);
    let shown = names[..names.len() - more].join(", ");
    if more > 0 { format!("{shown:.1000} and {more} more") } else { format!("{shown:.1000}") }
}

/// Why the tool does not move between these products, if it does not.
pub fn releases(from: &Report, to: &Report) -> Vec<String> {
    let others: Vec<&Report> =
        [from, to].into_iter().filter(|report| report.product().0 != Product::Rekindle).collect();
    match others[..] {
        [_, _] => vec!["Neither server is Rekindle, and the checks do not know which formats the two share.".into()],
        [other] if version(other) < [7, 0] => {
            vec![format!(
                "{} is older than 7.0, and cannot follow Rekindle. Move by hand, or by files.",
                release(other)
            )]
        }
        [..] => Vec::new(),
    }
}

/// Names the search indexes of a server, if its `INFO modules` shows any. The words lack their full stop.
pub fn search_indexes(modules: &client::Info) -> Option<String> {
    let count = modules.number("search_number_of_indexes");
    (count > 0).then(|| {
        format!("Search indexes cannot move, and FROM has {count}. FT._LIST names them: run FT.DROPINDEX, or keep them on another Redis")
    })
}

pub fn judge(from: &Profile, to: &Profile, scope: Scope) -> Verdict {
    let mut verdict = Verdict::default();
    data(from, to, &mut verdict);
    super::newer_types::judge(from, to, &mut verdict);
    memory(from, to, scope, &mut verdict);
    users(from, to, &mut verdict);
    switch(from, to, scope, &mut verdict);
    settings(from, to, &mut verdict);
    verdict
}

fn data(from: &Profile, to: &Profile, verdict: &mut Verdict) {
    for (kind, count) in from.types.iter().filter(|(kind, _)| !KNOWN_TYPES.contains(&kind.as_str())).take(NAMES_MAX) {
        verdict.obstacles.push(format!(
            "TO cannot hold keys of the type {kind:.40}, and FROM has {count}. SCAN 0 TYPE {kind:.40} lists them: delete them, or keep them on another Redis."
        ));
    }
    if !from.modules.is_empty() {
        let modules = listed(&from.modules);
        verdict.notes.push(format!("FROM has modules, whose commands do not move: {modules}."));
    }
    let lacking: Vec<String> = from.commands.difference(&to.commands).cloned().collect();
    if !lacking.is_empty() {
        verdict.notes.push(format!("FROM has served commands that TO lacks: {}.", listed(&lacking)));
    }
    let info = &from.report.info;
    if let Some(db) = info.numbered("db").map(|(db, _)| db).max().filter(|db| u64::from(*db) >= to.number("databases"))
    {
        let (have, need) = (to.number("databases"), from.number("databases"));
        verdict.obstacles.push(format!(
            "FROM has keys in database {db}, and TO has {have} databases. Start TO with databases {need}."
        ));
    }
    let has_expiring_fields = info.numbered("db").any(|(_, field)| !["", "0"].contains(&info.part(field, "subexpiry")));
    let oldest = match to.report.product().0 {
        Product::Rekindle => [0, 0],
        Product::Redis => [7, 4],
        Product::Valkey => [9, 0],
    };
    if has_expiring_fields && version(&to.report) < oldest {
        verdict.obstacles.push(format!(
            "FROM has hash fields with an expiry, which {} cannot hold. Move to Redis 7.4 or Valkey 9, or HPERSIST the fields.",
            release(&to.report)
        ));
    }
}

/// Products need different amounts for the same data, so the source's use is only an estimate until the target has loaded it.
fn memory(from: &Profile, to: &Profile, scope: Scope, verdict: &mut Verdict) {
    let limit = to.report.count("maxmemory");
    let need = if scope.is_synced { to.counted_bytes() } else { from.counted_bytes() };
    let is_limit_kept = (1..=limit).contains(&from.report.count("maxmemory"));
    if limit > 0 && need > limit {
        let words = format!("The data takes {}, and the maxmemory of TO is {}", size(need), size(limit));
        if is_limit_kept && to.setting("maxmemory-policy") != "noeviction" {
            verdict.notes.push(format!("{words}, so TO will evict keys after the switch."));
        } else {
            verdict.obstacles.push(format!(
                "{words}. Raise it with CONFIG SET maxmemory SIZE on TO, which would otherwise evict keys or refuse writes."
            ));
        }
    }
    let memory = &to.report.server.memory;
    if memory.ceiling_bytes > 0 && need > memory.ceiling_bytes {
        let (holder, ceiling) = (memory.ceiling_name(), size(memory.ceiling_bytes));
        verdict.obstacles.push(format!("The data takes {}, and the {holder} of TO has {ceiling}.", size(need)));
    }
}

fn users(from: &Profile, to: &Profile, verdict: &mut Verdict) {
    let (mut missing, mut differing) = (Vec::new(), Vec::new());
    for (name, user) in from.users.iter().filter(|(_, user)| user.is_on) {
        match to.users.get(name) {
            Some(other) => differing.extend(user.difference(other, false).map(|how| format!("{name} {how}"))),
            None => missing.push(name.clone()),
        }
    }
    if !missing.is_empty() {
        verdict.obstacles.push(format!(
            "TO lacks users of FROM: {}. Users are not replicated: copy the ACL file, or run ACL SETUSER NAME off on TO for those that are to go.",
            listed(&missing)
        ));
    }
    if !differing.is_empty() {
        verdict.notes.push(format!("Users differ on TO: {}.", listed(&differing)));
    }
}

fn switch(from: &Profile, to: &Profile, scope: Scope, verdict: &mut Verdict) {
    let is_local = |host: &str| {
        let host = host.trim_start_matches('-');
        !["0.0.0.0", "::"].contains(&host) && Address { host: host.to_owned(), port: 0 }.is_loopback()
    };
    let is_remote = !from.address.is_loopback();
    let is_protected = to.setting("protected-mode") == "yes" && to.report.admission != Admission::ByPassword;
    let differs_in_tls = |profile: &Profile| (profile.setting("tls-replication") == "yes") != from.is_secure;
    // The source becomes a replica of the target, and sentinels add the source's other replicas.
    let moving = if scope.is_watched { from.report.count("connected_slaves") } else { 0 };
    let replicas =
        to.report.count("connected_slaves").saturating_add(moving.saturating_add(u64::from(!scope.is_synced)).max(1));
    let obstacles = [
        (to.number("quorum-voters") > 0, QUORUM_ADVICE),
        (
            from.setting("replica-read-only") == "no",
            "FROM would accept writes as a replica, and they would be lost. Run CONFIG SET replica-read-only yes there",
        ),
        (
            to.setting("replica-read-only") == "no",
            "TO would accept writes as a replica, and differ from FROM. Run CONFIG SET replica-read-only yes there",
        ),
        (
            differs_in_tls(from) || differs_in_tls(to),
            "Each server follows the other, so both need tls-replication yes if FROM is given by its TLS port, and no otherwise",
        ),
        (
            is_remote && to.setting("bind").split(' ').all(is_local),
            "TO listens only on its own machine, so FROM could not follow it. Change its bind",
        ),
        (is_remote && is_protected, "TO is in protected mode, so FROM could not follow it. Give it a password"),
        (
            to.number("min-replicas-to-write") > replicas,
            "TO would have fewer replicas than its min-replicas-to-write, and refuse writes. Lower that, or add replicas to TO",
        ),
    ];
    verdict.obstacles.extend(obstacles.into_iter().filter(|(holds, _)| *holds).map(|(_, words)| format!("{words}.")));
    if scope.is_watched && !(1..HANDICAP).contains(&to.number("replica-priority")) {
        verdict.obstacles.push("The sentinels would not promote TO. Run CONFIG SET replica-priority 100 there.".into());
    }
}

fn settings(from: &Profile, to: &Profile, verdict: &mut Verdict) {
    behaviour::compare(&from.behaviour, &to.behaviour, verdict);
    for (name, ours, other) in [("FROM", from, to), ("TO", to, from)] {
        // Redis 8.12 reads the default dialect again.
        let needs_dialect =
            other.report.product().0 == Product::Redis && ([8, 8]..[8, 12]).contains(&version(&other.report));
        if needs_dialect && ours.setting("rdb-dialect") != "redis-8.8" {
            verdict.notes.push(format!(
                "{} cannot load a full sync whose streams have a name or value of exactly 16,378 bytes, unless {name} has rdb-dialect redis-8.8.",
                release(&other.report)
            ));
        }
    }
    if from.saves() && !to.saves() {
        verdict.notes.push("TO saves nothing. It is empty after a restart, and FROM would then copy that.".into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::migrate::roles::tests::report;

    /// A server whose settings are among its fields.
    fn profile(address: &str, fields: &str) -> Profile {
        let usual = "databases:16 bind:* replica-priority:100 maxmemory-policy:noeviction used_memory:500";
        let mut profile = Profile::new(Address::parse(address).unwrap(), false, report(&format!("{usual} {fields}")));
        profile.settings = SETTINGS.map(|name| (name, profile.report.info.get(name).to_owned())).into();
        profile
    }

    fn verdict(from: &str, to: &str, is_synced: bool) -> Verdict {
        let scope = Scope { is_watched: true, is_synced, timeout: std::time::Duration::ZERO };
        judge(&profile("a:1", from), &profile("b:2", to), scope)
    }

    #[test]
    fn each_obstacle_is_named_alone() {
        for (from, to, words) in [
            ("db16:keys=1", "", "database 16"),
            ("db0:keys=1,subexpiry=1", "redis_version:7.2.4", "Redis 7.2.4 cannot hold"),
            ("db0:keys=1,subexpiry=1", "redis_version:7.2.4 valkey_version:8.1.0", "Valkey 8.1.0 cannot hold"),
            ("", "maxmemory:400", "maxmemory of TO"),
            ("", "maxmemory:400 maxmemory-policy:allkeys-lru", "maxmemory of TO"),
            ("", "total_system_memory:400", "machine"),
            ("", "total_system_memory:9000 memory_ceiling:400", "container"),
            ("redis_version:8.12.0 bitmap-default-roaring:yes", "", "Roaring bitmaps"),
            ("", "quorum-voters:3", "after the move"),
            ("replica-read-only:no", "", "FROM would accept"),
            ("tls-replication:yes", "", "tls-replication"),
            ("", "bind:127.0.0.1", "bind"),
            ("", "protected-mode:yes", "protected mode"),
            ("connected_slaves:1", "min-replicas-to-write:3", "min-replicas-to-write"),
            ("", "replica-priority:0", "would not promote"),
        ] {
            let obstacles = verdict(from, to, false).obstacles;
            assert!(obstacles.len() == 1 && obstacles[0].contains(words), "{from} / {to}: {obstacles:?}");
        }
    }

    #[test]
    fn what_the_target_can_hold_is_no_obstacle() {
        for (from, to) in [
            ("db15:keys=1,subexpiry=0", "redis_version:7.0.15 bind:0.0.0.0"),
            ("db0:keys=1,subexpiry=1", "redis_version:7.4.0"),
            ("maxmemory:400 maxmemory-policy:allkeys-lru", "maxmemory:400 maxmemory-policy:allkeys-lru"),
            ("connected_slaves:1", "min-replicas-to-write:2"),
        ] {
            assert_eq!(verdict(from, to, false).obstacles, [""; 0], "{from} / {to}");
        }
    }

    #[test]
    fn only_a_defined_search_index_is_an_obstacle() {
        let obstacle = |count| search_indexes(&client::Info::parse(&format!("search_number_of_indexes:{count}")));
        assert!(obstacle(0).is_none() && obstacle(2).is_some_and(|words| words.contains("FROM has 2")));
    }

    #[test]
    fn after_the_sync_the_targets_own_memory_counts() {
        assert!(verdict("", "maxmemory:400 used_memory:300", true).obstacles.is_empty());
        assert!(!verdict("", "maxmemory:600 used_memory:700", true).obstacles.is_empty());
    }

    #[test]
    fn one_server_is_rekindle_and_the_other_can_follow_it() {
        let [ours, old, new] = ["rekindle_version:0.1.0", "redis_version:6.2.14", "redis_version:7.0.0"].map(report);
        let pairs = [(&new, &ours), (&ours, &new), (&ours, &ours), (&old, &ours), (&ours, &old), (&new, &new)];
        assert_eq!(pairs.map(|(from, to)| releases(from, to).is_empty()), [true, true, true, false, false, false]);
    }
}
