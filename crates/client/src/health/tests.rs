//! The verdict on commit quorums in states that a table can describe. The tests of `doctor` run the other rules, and `tests/it/doctor/verdict.rs`
//! has real servers.

use super::*;
use crate::topology::fuzz::discover;
use crate::{Cause, Failure, Unreached};
use tls::Distrust;

const LIST: &str = "group_name:shop quorum_group:g quorum_voters:3 quorum_voters_wanted:3 quorum_is_voter:1 \
    quorum_voter0:id=a,host=a,port=1 quorum_voter1:id=b,host=b,port=1 quorum_voter2:id=c,host=c,port=1";
const LEADING: &str = "role:master quorum_state:leading quorum_voters_up:3 quorum_survives_primary_loss:1";
const FOLLOWING: &str = "role:slave quorum_state:following master_host:a master_port:1 master_link_status:up";
const FOUNDING: &str = "role:master quorum_state:founding quorum_voters_wanted:3 group_writes:MASTERDOWN";
const JOINING: &str = "role:slave quorum_state:joining master_host:a master_port:1 master_link_status:up";
const REPLICAS: &str = "slave0:ip=b,port=1,state=online slave1:ip=c,port=1,state=online";

/// Nodes that answer in the order `a:1`, `b:1`, `c:1`. Spaces separate the fields of `INFO`, and an empty text is a silent node.
fn topology(nodes: &[&str]) -> Topology {
    discover(nodes.join("\n==\n").replace(' ', "\n").as_bytes())
}

/// A group of three whose members have these further fields. `-` is a silent member.
fn group(fields: [&str; 3]) -> Topology {
    let node =
        |id, role, more| if more == "-" { String::new() } else { format!("{LIST} quorum_id:{id} {role} {more}") };
    topology(&[&node("a", LEADING, fields[0]), &node("b", FOLLOWING, fields[1]), &node("c", FOLLOWING, fields[2])])
}

fn checks(health: &Health) -> Vec<&str> {
    health.findings.iter().map(|finding| finding.check).collect()
}

fn cure<'a>(health: &'a Health, check: &str) -> &'a str {
    &health.findings.iter().find(|finding| finding.check == check).expect(check).cure
}

#[test]
fn the_headline_has_the_name_the_worst_fault_and_the_losses_that_the_group_survives() {
    let one_down = "quorum_voters_up:2 quorum_survives_primary_loss:0";
    for (fields, headline) in [
        (["", "", ""], "shop is healthy, and survives the loss of 1 machine."),
        (
            ["connected_archivers:1 archive_lag_ms:600", "", ""],
            "shop is healthy, and survives the loss of 1 machine. The archive is 0.6 s behind.",
        ),
        (
            [
                "site_standby0:name=far,members=3,up=3,is_known=1,lag_ms=400 site_standby1:name=moon,members=3,up=3,is_known=1,lag_ms=2600",
                "",
                "",
            ],
            "shop is healthy, and survives the loss of 1 machine. A disaster would cost 0.4 s of writes.",
        ),
        (
            ["site_standby0:name=far,members=3,up=0,is_known=0,lag_ms=10000", "", ""],
            "shop is degraded: the standby site is behind. It still survives the loss of 1 machine. What a disaster would cost is unknown.",
        ),
        (
            ["site_standby0:name=far,members=2,up=2,is_known=1,lag_ms=9900", "", ""],
            "shop is degraded: the standby site is too small. It still survives the loss of 1 machine. A disaster would cost 9.9 s of writes.",
        ),
        (
            ["site_switching:1", "", ""],
            "shop is degraded: a switch is under way. It still survives the loss of 1 machine.",
        ),
        (["quorum_voters:5 quorum_voters_up:5", "", ""], "shop is healthy, and survives the loss of 2 machines."),
        (
            ["quorum_voters:5 quorum_voters_up:4", "", "-"],
            "shop is degraded: 1 node down. It still survives the loss of 1 machine.",
        ),
        ([one_down, "", "-"], "shop is degraded: 1 node down. The next failure could stop it."),
        (
            ["quorum_survives_primary_loss:0", "", ""],
            "shop is in a critical state: no election is possible. The next failure could stop it.",
        ),
        (
            ["quorum_survives_zone_loss:1", "", ""],
            "shop is healthy, and survives the loss of 1 machine or any one zone.",
        ),
        (
            ["quorum_survives_zone_loss:0", "", ""],
            "shop is degraded: the loss of one zone would stop it. It still survives the loss of 1 machine.",
        ),
        (["quorum_state:no-quorum", "-", "-"], "shop is in a critical state: no commit quorum."),
        (["group_writes:OOM", "", ""], "shop is in a critical state: writes fail: OOM."),
    ] {
        assert_eq!(Health::of(&group(fields)).headline(), headline);
    }
}

#[test]
fn only_the_loss_of_a_majority_leads_to_the_last_resort() {
    let lost = Health::of(&group(["quorum_state:no-quorum", "-", "-"]));
    assert_eq!(
        cure(&lost, "quorum-lost"),
        "Start b:1, c:1. Only if a majority is lost for good, run rekindle group recover a:1"
    );
    let emptied = "role:master quorum_state:founding quorum_is_voter:0 quorum_id:new quorum_group:-";
    let lost = Health::of(&group(["quorum_state:no-quorum", emptied, emptied]));
    assert_eq!(cure(&lost, "quorum-lost"), "Only if a majority is lost for good, run rekindle group recover a:1");

    let denied = "quorum_denial0:host=b,port=1,by=peer quorum_denial1:host=c,port=1,by=peer";
    for nodes in [
        group(["quorum_state:no-quorum", "", "-"]),
        group([&format!("quorum_state:no-quorum {denied}"), "", ""]),
        group(["quorum_voters_up:2", "", ""]),
        topology(&[&format!("{FOUNDING} {REPLICAS}"), JOINING, JOINING]),
        topology(&[&format!("{FOUNDING} {REPLICAS} {denied}"), JOINING, JOINING]),
    ] {
        let health = Health::of(&nodes);
        assert_ne!(health.level, Level::Healthy);
        for finding in health.findings.iter().filter(|finding| finding.check != "unreachable") {
            assert!(!["FORCE", "recover", "Start"].iter().any(|word| finding.cure.contains(word)), "{finding:?}");
        }
    }
}

#[test]
fn a_group_that_is_not_founded_gets_the_command_that_founds_it() {
    let health = Health::of(&topology(&[&format!("{FOUNDING} {REPLICAS}"), JOINING, JOINING]));
    assert_eq!((health.level, checks(&health)), (Level::Critical, vec!["quorum-not-founded"]));
    assert!(cure(&health, "quorum-not-founded").contains("run QUORUM FOUND on a:1"));
    assert!(cure(&Health::of(&topology(&[FOUNDING])), "quorum-not-founded").contains("2 more replicas"));

    // The servers of `rekindle init` all begin as primaries.
    let managed = |host: &str| format!("{FOUNDING} group_machine:{host}:1 {REPLICAS}");
    let health = Health::of(&topology(&[&managed("a"), &managed("b"), &managed("c")]));
    assert_eq!(checks(&health), ["quorum-not-founded"]);
    assert!(cure(&health, "quorum-not-founded").contains("rekindle group found"));

    let serving = Health::of(&topology(&[&format!("{FOUNDING} group_writes:ok")]));
    assert_eq!(serving.level, Level::Degraded);
}

#[test]
fn a_missing_right_is_reported_on_the_server_that_refuses() {
    for (by, refusing) in [("peer", 1), ("self", 0)] {
        let health = Health::of(&group([&format!("quorum_denial0:host=b,port=1,by={by}"), "", ""]));
        assert_eq!((checks(&health), &health.findings[0].nodes[..]), (vec!["rights-missing"], &[refusing][..]));
    }
}

#[test]
fn a_folder_on_the_wrong_machine_is_told_from_another_name_of_the_right_one() {
    let health = Health::of(&group(["group_machine:a:1", "group_machine:b:1", "group_machine:b:1"]));
    assert_eq!(checks(&health), ["wrong-machine"]);
    assert_eq!(health.findings[0].reason, "The server on c:1 runs from the directory that was written for b:1.");
    assert_eq!(Health::of(&topology(&["role:master group_machine:db1"])).level, Level::Healthy);
}

#[test]
fn a_machine_that_does_not_answer_is_named_with_the_cause() {
    for (cause, reason, command) in [
        (Cause::Closed, "its port is closed", "open port 1"),
        (Cause::Silent, "does not answer", "rekindle group remove c:1"),
        (Cause::Unresolved, "The name c does not resolve", "DNS"),
        (Cause::Distrusted(Distrust::Expired), "its certificate has expired", "rekindle init --renew"),
        (Cause::Distrusted(Distrust::Other), "is not trusted", "ca.crt"),
    ] {
        let mut nodes = group(["", "", "-"]);
        nodes.nodes[2].report = Err(Failure::Unreachable(Unreached::new(cause, "its words")));
        let finding = &Health::of(&nodes).findings[0];
        assert!(
            finding.nodes == [2] && finding.reason.contains(reason) && finding.cure.contains(command),
            "{finding:?}"
        );
    }
}

#[test]
fn a_primary_that_refuses_the_login_is_not_taken_for_lost() {
    let mut nodes = group(["", "", ""]);
    nodes.nodes[0].report = Err(Failure::LoginRefused);
    let health = Health::of(&nodes);
    assert_eq!((health.level, checks(&health)), (Level::PartlyKnown, vec!["login-refused"]));
}

#[test]
fn a_removed_machine_that_still_runs_is_no_emergency() {
    let health = Health::of(&group(["quorum_removed0:host=c,port=1", "", "master_link_status:down"]));
    assert_eq!((health.level, checks(&health)), (Level::Degraded, vec!["quorum-not-joined"]));
    assert!(cure(&health, "quorum-not-joined").ends_with("rekindle group add c:1"));
}

#[test]
fn the_cure_for_a_critical_zone_fits_its_cause() {
    for (critical, zones, expected) in [
        ("x", ["x", "x", "y"], "rekindle group add NEW-HOST --zones"),
        ("x", ["x", "y", "z"], "replica-priority"),
        ("", ["x", "", ""], "availability-zone"),
    ] {
        let [first, second, third] = zones.map(|zone| format!("availability_zone:{zone}"));
        let first = format!("{first} quorum_survives_zone_loss:0 quorum_critical_zone:{critical}");
        assert!(cure(&Health::of(&group([&first, &second, &third])), "zone-critical").contains(expected), "{zones:?}");
    }
}

#[test]
fn neither_a_risk_nor_the_fault_of_a_replica_hides_that_writes_fail() {
    let refusals = [("MISCONF", "rdb_last_bgsave_status:err"), ("OOM", ""), ("NOREPLICAS", "")];
    let others = [("quorum_survives_primary_loss:0", ""), ("", "aof_last_write_status:err")];

    for (code, cause) in refusals {
        for (of_primary, of_replica) in others {
            let primary = format!("{LIST} quorum_id:b {LEADING} group_writes:{code} {cause} {of_primary}");
            let replica = |id| format!("{LIST} quorum_id:{id} {FOLLOWING} master_host:b {of_replica}");
            let health = Health::of(&topology(&[&replica("a"), &primary, &replica("c")]));

            assert_eq!(health.summary, format!("Writes fail: {code}"), "{:?}", checks(&health));
            assert_eq!(health.findings[1].severity, Severity::Critical, "{:?}", checks(&health));
        }
    }
}

#[test]
fn an_override_is_a_warning_if_it_can_lose_the_data_and_otherwise_a_weaker_promise() {
    for (option, check, status, words) in [
        ("appendonly,value=no", "unsafe-option", 1, "with appendonly no, data can be lost"),
        ("appendonly,value=yes,lasts=0,next=no", "unsafe-option", 1, "a restart would set appendonly no"),
        ("quorum-bootstrap,value=yes", "unsafe-option", 1, "quorum-bootstrap yes"),
        ("appendfsync,value=everysec", "weaker-promise", 0, "last two seconds of writes"),
        ("quorum-failover-after,value=0", "weaker-promise", 0, "not be replaced"),
        ("shutdown-on-sigterm,value=nosave", "weaker-promise", 0, "interrupts writes"),
        ("maxclients,value=500,lasts=0,next=10000", "setting-will-not-last", 0, "is healthy"),
        ("maxclients,value=500,default=10000,is_compared=1", "settings-differ", 0, "is healthy"),
    ] {
        let fields = format!("group_has_local_file:1 group_option0:change=live,name={option}");
        let health = Health::of(&group(["group_has_local_file:1", &fields, ""]));

        assert_eq!((checks(&health), health.level.exit_status()), (vec![check], status), "{option}");
        assert!(health.headline().contains(words), "{}", health.headline());
        assert!(cure(&health, check).contains("local.conf"), "{option}");
    }
}

#[test]
fn a_release_that_is_too_old_is_the_only_finding() {
    for (version, expected) in [("0.9.0", "release-too-old"), ("0.11.3", "release-too-old"), ("0.12.0", "unreachable")]
    {
        let health = Health::of(&group(["", &format!("rekindle_version:{version}"), "-"]));
        assert!(checks(&health).contains(&expected), "{version}");
        assert_eq!(checks(&health) == ["release-too-old"], version != "0.12.0", "{version}");
    }
}
