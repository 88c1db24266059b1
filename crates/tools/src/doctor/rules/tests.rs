//! The rules on groups that are slow or impossible to set up on one machine. `tests/it/doctor` has those with real servers.

use super::*;
use crate::doctor::fuzz::facts;

const PRIMARY: &str = "role:master slave0:ip=b,port=1,state=online,offset=0,lag=0";
const REPLICA: &str = "role:slave master_host:a master_port:1 master_link_status:up";

/// The findings about nodes that answer in the order of their addresses, from `a:1` on. A space separates fields of `INFO`, and `|`
/// stands for a space within one.
fn found(nodes: &[&str]) -> Vec<String> {
    let text = nodes.join("\n==\n").replace(' ', "\n").replace('|', " ");
    let facts = facts(text.as_bytes());
    examine(&facts, &health(&facts, &SetUp::default()))
        .iter()
        .map(|finding| format!("{} {}", finding.severity.name(), finding.check))
        .collect()
}

#[test]
fn only_recent_refusals_are_noted_and_guessed_names_crowd_out_no_command() {
    let entry = |number, reason, user: &str, age_s| {
        format!(" log{number}:count,:1,reason,{reason},object,config,username,{user},age-seconds,{age_s}")
    };
    assert_eq!(found(&[&format!("role:master{}", entry(0, "auth", "app", 86_401))]), [""; 0]);

    let guesses: String = (1..100).map(|number| entry(number, "auth", &format!("u{number}"), 1)).collect();
    let findings = found(&[&format!("role:master{}{guesses}", entry(0, "command", "app", 86_399))]);
    assert_eq!(findings, [&["note logins-failing"; 9][..], &["note commands-refused"]].concat());
}

#[test]
fn only_the_right_to_an_administrators_command_comes_with_a_caution() {
    for (command, is_cautioned) in [("debug", true), ("config|set", true), ("function|list", false), ("get", false)] {
        let text = format!("role:master\nlog0:count,:1,reason,command,object,{command},username,app,age-seconds,1");
        let facts = facts(text.as_bytes());
        let findings = examine(&facts, &health(&facts, &SetUp::default()));

        assert!(findings[0].cure.contains(&format!("'+{command}'")), "{}", findings[0].cure);
        assert_eq!(findings[0].cure.contains("for administrators"), is_cautioned, "{command}");
    }
}

#[test]
fn a_commit_quorum_that_could_elect_no_successor_is_reported() {
    let leader = "role:master quorum_state:leading quorum_group:g quorum_voters:3 quorum-failover-after:1000";
    for (fields, want) in [
        ("quorum_voters_up:3 quorum_survives_primary_loss:1", &[][..]),
        ("quorum_voters_up:3 quorum_survives_primary_loss:0", &["critical no-election-possible"]),
        ("quorum_voters_up:2 quorum_survives_primary_loss:0", &["warning quorum-degraded"]),
        ("quorum_voters_up:1 quorum_can_store:0 quorum_duplicate_voter:-", &["critical quorum-cannot-store"]),
        (
            "quorum_voters_up:3 quorum_survives_primary_loss:1 quorum_duplicate_voter:10.0.0.9:6379",
            &["critical duplicate-voter"],
        ),
    ] {
        assert_eq!(found(&[&format!("{leader} {fields}")]), want, "{fields}");
    }
}

#[test]
fn a_primary_and_a_replica_have_the_findings_of_the_table() {
    let lag = |parts: &str| format!("slave0:ip=b,port=1,state=online,offset=0,{parts}");
    let cases: [(&str, &str, &[&str]); 27] = [
        ("", "", &[]),
        ("connected_archivers:0", "", &[]),
        ("connected_archivers:1 archive_lag_ms:60000 archive_lag_bytes:9", "", &[]),
        ("connected_archivers:1 archive_lag_ms:60001 archive_lag_bytes:-1", "", &["warning archive-stalled"]),
        ("connected_archivers:1 archive_lag_ms:0 archive_base_age_ms:900000000 archive_base_overdue_ms:0", "", &[]),
        (
            "connected_archivers:1 archive_lag_ms:0 archive_base_overdue_ms:7200001",
            "",
            &["warning archive-base-overdue"],
        ),
        ("connected_archivers:0 archive_lag_ms:0 archive_lag_bytes:0", "", &["warning archiver-gone"]),
        ("connected_archivers:0 archive_lag_ms:6000 archive_lag_bytes:-1", "", &[]),
        ("connected_archivers:0 archive_lag_ms:20000 archive_lag_bytes:-1", "", &["warning archiver-gone"]),
        ("", "kept_copies:0", &[]),
        ("", "kept_copies:1", &["warning replaced-data-kept"]),
        ("", "kept_start_files:dump.rdb.replaced", &["note start-file-kept"]),
        (&lag("lag=9"), "", &[]),
        (&lag("lag=10"), "", &["warning replica-lagging"]),
        (&lag("lag=0,lag_ms=10000"), "", &["warning replica-lagging"]),
        ("master_repl_offset:99000000", "", &["warning replica-lagging"]),
        ("master_repl_offset:99000000 later_offset:199000000", "", &[]),
        ("later_offset:100 repl_backlog_size:6000", "", &[]),
        ("later_offset:100 repl_backlog_size:6000", "repl_backlog_size:5999", &["warning backlog-too-small"]),
        (
            "later_offset:100 repl_backlog_size:1 aof_enabled:1 repl-backlog-disk:yes repl-backlog-disk-size:6000",
            "",
            &[],
        ),
        ("", "master_link_status:down master_sync_in_progress:1", &["warning link-down"]),
        ("", "role:master", &["critical several-primaries"]),
        ("role:slave master_host:b master_port:1 master_link_status:up", "", &["critical no-primary"]),
        ("redis_version:7.2.0", "redis_version:7.0.15", &["warning replica-older", "note versions-differ"]),
        ("redis_version:7.0.15", "redis_version:7.0.2", &["note versions-differ"]),
        ("valkey_version:9.1.0", "rekindle_version:0.12.0", &["note versions-differ"]),
        ("notify-keyspace-events:xE", "notify-keyspace-events:Ex", &[]),
    ];
    for (primary, replica, want) in cases {
        assert_eq!(
            found(&[&format!("{PRIMARY} {primary}"), &format!("{REPLICA} {replica}")]),
            want,
            "{primary} / {replica}"
        );
    }
}

#[test]
fn a_link_that_carries_less_than_is_written_is_reported_while_its_replica_is_behind() {
    for (parts, is_reported) in [
        ("state=wait_bgsave,link_bytes_per_sec=999", true),
        ("state=online,lag_ms=10000,link_bytes_per_sec=999", true),
        ("state=online,lag_ms=10000,link_bytes_per_sec=1000", false),
        ("state=online,lag_ms=5,link_bytes_per_sec=999", false),
        ("state=wait_bgsave,link_bytes_per_sec=0", false),
    ] {
        let primary = format!("role:master repl_write_bytes_per_sec:1000 slave0:ip=b,port=1,{parts}");
        assert_eq!(found(&[&primary, REPLICA]).contains(&"warning link-too-slow".to_owned()), is_reported, "{parts}");
    }
}

/// The fields of a server that shares users and options, at a standstill.
const SHARING: &str = "replicate_acl:1 replicate_config:1 shared_acl:1 shared_config:1 shared_digest:aa shared_cluster_digest:aa \
    master_repl_offset:50 later_offset:50";

#[test]
fn a_replica_of_a_primary_that_shares_has_the_findings_of_the_table() {
    let (user, behind) = ("user0:user|app|on|#1", "master_repl_offset:40 later_offset:40");
    let cases: [(&str, &str, &[&str]); 16] = [
        ("", "", &[]),
        ("", "replicate_acl:0", &["warning sharing-off"]),
        ("replicate_config:0", "", &["warning sharing-off"]),
        ("replicate_functions:0", "replicate_functions:1", &["warning sharing-off"]),
        ("", "replicate_acl: shared_digest:", &["note sharing-off"]),
        ("", "shared_unapplied:2", &["warning shared-unapplied"]),
        ("", "shared_digest:bb", &["warning shared-differs"]),
        // Under load a replica is always a little behind.
        ("later_offset:90", "shared_digest:bb master_repl_offset:40 later_offset:80", &["warning shared-differs"]),
        ("", &format!("shared_digest:bb {behind}"), &["warning shared-lagging"]),
        // A change was under way, and one of the two has answered before it.
        ("", "shared_digest:bb master_repl_offset:40 later_digest:aa", &[]),
        ("later_digest:bb", "shared_digest:bb master_repl_offset:60", &[]),
        ("shared_acl:0 shared_config:0", "shared_digest:bb", &[]),
        ("", user, &[]),
        ("", &format!("{user} replicate_acl:0"), &["warning sharing-off", "warning users-differ"]),
        ("repl-timeout:1", &format!("repl-timeout:2 shared_digest:bb {behind}"), &["warning shared-lagging"]),
        ("repl-timeout:1", "repl-timeout:2", &["warning settings-differ"]),
    ];
    for (primary, replica, want) in cases {
        let nodes = [format!("{PRIMARY} {SHARING} {primary}"), format!("{REPLICA} {SHARING} {replica}")];
        assert_eq!(found(&[&nodes[0], &nodes[1]]), want, "{primary} / {replica}");
    }
}

#[test]
fn shards_are_compared_by_their_digests_and_by_the_users_that_they_began_with() {
    let user = "user0:user|app|on|#1";
    for (second, want) in [
        ("shared_digest:bb", &[][..]),
        (&format!("shared_cluster_digest:bb {user}"), &["warning shared-shards-differ"]),
        ("shared_cluster_digest:bb later_digest:aa", &[]),
        (user, &["warning users-differ"]),
        (&format!("{user} replicate-acl-local:admin|app"), &[]),
    ] {
        let node = |fields: &str, a: &str, b: &str| {
            format!(
                "role:master cluster_enabled:1 {SHARING} {fields} -- \
                 a|a:1@2|{a}|-|0|0|1|connected|0-99 b|b:1@2|{b}|-|0|0|2|connected|100-16383"
            )
        };
        let first = node("master_replid:1", "myself,master", "master");
        let mut all = found(&[&first, &node(&format!("master_replid:2 {second}"), "master", "myself,master")]);
        all.retain(|finding| !["warning no-failover", "warning primaries-too-few"].contains(&finding.as_str()));
        assert_eq!(all, want, "{second}");
    }
}

#[test]
fn save_points_are_needless_only_beside_the_append_only_file_of_a_group() {
    for (fields, is_reported) in [
        ("group_machine:a:1 appendonly:yes save:60|10000", true),
        ("group_machine:a:1 appendonly:yes save:", false),
        ("group_machine:a:1 appendonly:no save:60|10000", false),
        ("appendonly:yes save:60|10000", false),
    ] {
        let findings = found(&[&format!("role:master {fields}")]);
        assert_eq!(findings.contains(&"note needless-snapshots".to_owned()), is_reported, "{fields}");
    }
}

#[test]
fn a_single_server_has_the_findings_of_the_table() {
    let open = "user0:user|default|on|nopass|~*|+@all";
    let cases: [(&str, &[&str]); 23] = [
        ("tls_ca_cert_serial:1 tls_ca_cert_expires_in_seconds:21600 tls_ca_cert_lifetime_seconds:86400", &[]),
        (
            "tls_ca_cert_serial:1 tls_ca_cert_expires_in_seconds:21599 tls_ca_cert_lifetime_seconds:86400",
            &["warning certificate-expiring"],
        ),
        ("tls_ca_cert_serial:1 tls_ca_cert_expires_in_seconds:1209600 tls_ca_cert_lifetime_seconds:31536000", &[]),
        (
            "tls_ca_cert_serial:1 tls_ca_cert_expires_in_seconds:1209599 tls_ca_cert_lifetime_seconds:31536000",
            &["warning certificate-expiring"],
        ),
        ("tls_server_cert_serial:02 tls_server_cert_expires_in_seconds:0", &["critical certificate-expiring"]),
        ("tls_ca_cert_serial:01 tls_ca_cert_expires_in_seconds:1209599", &["warning certificate-expiring"]),
        ("tls_client_cert_serial:03 tls_client_cert_expires_in_seconds:1209600", &[]),
        ("tls_client_cert_serial:none tls_client_cert_expires_in_seconds:0", &[]),
        ("appendonly:no save: maxmemory:9 maxmemory_policy:allkeys-lru", &["note no-persistence"]),
        ("aof_last_write_status:err", &["critical persistence-failing"]),
        ("used_memory:900 maxmemory:1000 maxmemory_policy:volatile-lru db0:keys=1,expires=0", &["warning memory-full"]),
        ("used_memory:900 maxmemory:1000 maxmemory_policy:volatile-lru db0:keys=1,expires=1", &[]),
        ("maxmemory:8000000 repl_backlog_size:4000000", &["warning backlog-too-large"]),
        ("maxmemory:8000000 repl_backlog_size:3999999", &[]),
        ("maxmemory:2000000 repl_backlog_size:1048576", &[]),
        ("used_memory:899 maxmemory:1000 maxmemory_policy:noeviction", &[]),
        ("maxmemory:500 total_system_memory:1000", &["warning memory-headroom"]),
        ("maxmemory:500 total_system_memory:1000 rekindle_version:0.12.0", &["warning memory-headroom"]),
        ("maxmemory:450 total_system_memory:1000 rekindle_version:0.12.0", &[]),
        (&format!("{open} bind:127.0.0.1|0.0.0.0 protected-mode:no"), &["critical open-access"]),
        (&format!("{open} bind:127.0.0.1|-::1 protected-mode:no"), &["note open-access"]),
        (&format!("{open} bind:* protected-mode:yes"), &["note open-access"]),
        (&format!("{open} bind:* protected-mode:no port:0 tls-auth-clients:yes"), &[]),
    ];
    for (info, want) in cases {
        assert_eq!(found(&[&format!("role:master {info}")]), want, "{info}");
    }
}

#[test]
fn a_sentinel_on_the_network_has_the_findings_of_the_table() {
    let sentinel = |info: &str, flags: &str| {
        format!("redis_mode:sentinel {info} --  -- name|n|ip|b|port|1|quorum|1|flags|{flags}")
    };
    let always = ["warning open-access", "warning sentinels-too-few", "warning no-failover"];
    for (info, flags, want) in
        [("sentinel_tilt:1", "master", "warning sentinel-tilt"), ("", "s_down,master", "critical sentinel-cut-off")]
    {
        let mut all = found(&[&sentinel(info, flags), "role:master"]);
        assert!(always.iter().all(|finding| all.iter().any(|own| own == finding)), "{all:?}");
        all.retain(|finding| !always.contains(&finding.as_str()));
        assert_eq!(all, [want]);
    }
    let follower = "role:slave master_host:c master_port:1 master_link_status:up";
    assert!(
        found(&[&sentinel("", "master"), follower, "role:master"])
            .contains(&"critical sentinel-wrong-primary".to_owned())
    );
}

#[test]
fn a_cluster_with_a_failed_primary_and_two_views_has_these_findings() {
    let node = |own: &str, other: &str| format!("role:master cluster_enabled:1 -- {own} {other}");
    let first = node("a|a:1@2|myself,master|-|0|0|1|connected|0-99", "b|b:1@2|master,fail|-|0|0|2|connected|100-16383");
    let second = node("a|a:1@2|master|-|0|0|1|connected|0-98", "b|b:1@2|myself,master|-|0|0|2|connected|99-16383");
    let want =
        ["critical slots-uncovered", "warning slots-disagree", "warning no-failover", "warning primaries-too-few"];
    assert_eq!(found(&[&first, &second]), want);
}

#[test]
fn the_manual_explains_exactly_the_checks_that_the_rules_have() {
    let read = |path: std::path::PathBuf| std::fs::read_to_string(path).unwrap();
    let root = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let folders = ["src/doctor/rules", "../client/src/health"].map(|folder| std::fs::read_dir(root.join(folder)));
    let files = folders.into_iter().flat_map(Result::unwrap).map(|file| file.unwrap().path());
    let files = files.chain([root.join("src/group/status.rs")]);
    let code: String = files.filter(|path| !path.ends_with("tests.rs")).map(read).collect();
    let checks: std::collections::BTreeSet<_> =
        code.split(".add(").skip(1).filter_map(|call| call.split('"').nth(1)).collect();
    let page = read(root.join("../../docs/reference/monitoring.md"));
    let table = page.lines().skip_while(|line| !line.starts_with("| Check")).take_while(|line| line.starts_with('|'));
    let explained = table.flat_map(|row| row.split('|').nth(1).unwrap().split('`').skip(1).step_by(2)).collect();
    assert_eq!(checks, explained);
}
