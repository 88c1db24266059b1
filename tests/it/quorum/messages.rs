//! Peer messages that must change nothing, and the rights that peers need.

use crate::support::Server;
use crate::support::groups::voters::{Voters, state};

#[test]
fn a_malformed_foreign_or_unauthorized_message_changes_nothing_and_is_logged_once() {
    let group = Voters::start(&[]);
    let primary = &group.0[0];
    primary.ok(&["ACL", "SETUSER", "app", "on", "nopass", "+@all", "-replicaof", "-slaveof"]);
    let (name, id, other) = (primary.info("quorum_group"), group.0[1].info("quorum_id"), "0123456789abcdef");
    let later = format!("{name} {id} 9 9 0 primary 1 100 0");
    let cases: [(&str, &[&str], &str, &str); 9] = [
        ("default", &["QUORUM", "VOTE\r\nforged"], "ERR expected QUORUM STATUS", r"It was 'QUORUM VOTE\r\nforged'"),
        ("default", &["QUORUM", "ELECT", &name, "9"], "ERR expected QUORUM ELECT <group>", "expected QUORUM ELECT"),
        ("default", &["QUORUM", "ELECT", &name, "18446744073709551615", &id], "ERR expected", "expected QUORUM ELECT"),
        ("default", &["QUORUM", "ELECT", &name, "9223372036854775807", &id], "ERR", "does not accept that epoch"),
        ("default", &["QUORUM", "PROBE", &name, "9", "1", "a b", "1"], "ERR expected", "expected QUORUM PROBE"),
        ("default", &["QUORUM", "PROBE", other, "9", "1", "127.0.0.1", "1"], "REFUSED", "not a member of that group"),
        ("default", &["REPLCONF", "quorum", "9"], "ERR expected <group|->", "It was 'REPLCONF quorum 9'"),
        ("app", &["QUORUM", "ELECT", &name, "9", &id], "NOPERM", "may not run 'replicaof'"),
        ("app", &["REPLCONF", "quorum", &later], &name, "may not run 'replicaof'"),
    ];
    for (user, words, reply, logged) in cases {
        let mut client = primary.client();
        client.ok(&["AUTH", user, ""]);
        client.ok(&["REPLCONF", "capa", "history"]);
        for _ in 0..2 {
            assert!(client.text(words).starts_with(reply), "{words:?}: {}", client.text(words));
        }
        assert_eq!(primary.expect_log(logged).matches(logged).count(), 1, "{words:?}:\n{}", primary.log());
        assert_eq!((state(primary).as_str(), primary.number("quorum_promised_epoch")), ("leading", 1), "{words:?}");
    }
}

#[test]
fn the_latest_epoch_that_a_message_can_name_leaves_room_for_force() {
    let group = Voters::start(&[]);
    let (name, epoch) = (group.0[0].info("quorum_group"), 1i64 << 61);
    group.0[0].ok(&["SET", "k", "v"]);
    assert!(
        group.0[1].text(&["QUORUM", "ELECT", &name, &epoch.to_string(), "0123456789abcdef"]).starts_with("PROMISE")
    );
    // To the members it looks like the epoch of a FORCE, which no election may undo.
    group.wait(|| group.0[0].info("quorum_state") == "no-quorum" && group.0[0].info("quorum_can_stand") == "0");
    group.wait(|| group.0[1].text(&["REPLICAOF", "NO", "ONE", "FORCE"]).starts_with("OK"));
    group.wait(|| group.0[1].number("quorum_epoch") > epoch);
    let primary = group.settle(3);
    assert_eq!(group.0[primary].client().text(&["GET", "k"]), "v");
}

#[test]
fn peers_use_the_credentials_and_the_encryption_of_the_link() {
    let certificates = crate::support::certificates::Certificates::new();
    let start = || {
        let (options, port) = certificates.options();
        let user =
            "--user voter on >secret +ping +replconf +psync +replicaof +quorum --masteruser voter --masterauth secret";
        let more = format!("{user} --tls-replication yes --requirepass other --quorum-timeout 60000");
        let words: Vec<&str> = options.iter().map(String::as_str).chain(more.split(' ')).collect();
        (crate::support::ours(&words), port.to_string())
    };
    let (servers, ports): (Vec<Server>, Vec<String>) = (0..3).map(|_| start()).unzip();
    let mut group = Voters(servers);
    group.0[1..].iter().for_each(|replica| replica.ok(&["REPLICAOF", "127.0.0.1", &ports[0]]));
    group.0[0].ok(&["CONFIG", "SET", "quorum-voters", "3"]);
    group.settle(3);
    group.0[0].ok(&["SET", "k", "v"]);
    group.0[0].kill();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    group.wait_for(1, "leading");
    assert_eq!((group.0[1].text(&["GET", "k"]).as_str(), group.0[2].info("master_port")), ("v", ports[1].clone()));
}
