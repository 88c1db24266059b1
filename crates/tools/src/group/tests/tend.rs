//! The steps that `tend` takes by itself, and those that it leaves to a person.

use super::shop::{Shop, address, table};
use crate::group::machines::tend::Tender;
use client::Login;
use client::admin_folder::GroupFile;
use client::group::{Named, Tracker};

const THREE: &str = "group shop db1 db2 db3";
const FIVE: &str = "group shop db1 db2 db3 db4 db5";

/// The decisions of the command on the machine `own`, whose `group.conf` has this text.
#[track_caller]
fn tend(own: &str, file: &str, rows: &[(&str, &str)]) {
    let file = GroupFile::parse(file.as_bytes()).unwrap();
    let login = Login { user: Some("default".into()), password: "secret".into() };
    let tender = Tender { own: &address(own), file: &file, login: Some(&login) };

    table(rows, |shop: &Shop| {
        let group = Tracker::new(Named::Listed(file.quorums().remove(0))).picture(shop.topology()).unwrap();
        shop.decide(&[], |_, replies| tender.decide(&group, replies)).map(|()| String::new())
    });
}

#[test]
fn the_first_machine_founds_the_group_once_all_answer_and_none_has_one() {
    let rows = [
        ("all empty", "send db2: replicaof db1 6379; db3: replicaof db1 6379; db1: quorum FOUND"),
        ("all empty; db1 db0:keys=5", "send …db1: quorum FOUND"),
        ("all empty; db3 db0:keys=5", "send db1: replicaof db3 6379; db2: replicaof db3 6379; db3: quorum FOUND"),
        ("all empty; db2 follows:db1 quorum_state:joining", "send db3: replicaof db1 6379; db1: quorum FOUND"),
        ("all empty quorum_voters_wanted:5", "send db1: config set quorum-voters 3"),
        ("all empty; db1 db0:keys=5; db2 db0:keys=6", "refuse SeveralHaveKeys"),
        ("all empty; db3 down", "wait shop cannot be founded yet"),
        ("all empty; db3 locked", "wait shop cannot be founded yet"),
        ("all empty; db3 starting", "wait db3 is loading"),
        ("all empty; db3 group_machine:db2", "wait …runs from the directory of db2"),
        ("all empty; db3 group_machine:", "wait …db3 lacks the option group"),
        ("all empty; db3 group_name:mail", "wait …belongs to another group"),
        ("all empty; db3 quorum_doubt:files", "wait …db3 has damaged files"),
        ("all empty; db3 quorum_state:off", "wait …db3 has its commit quorum switched off"),
        ("db1 empty; db2 empty; db3 deposed", "wait this server has no group yet"),
        ("all users:admin deposed", "wait the group has no primary"),
    ];
    tend("db1", THREE, &rows);
    tend("db2", THREE, &[("all empty", "wait db1 is founding")]);
    tend(
        "db1",
        &format!("{THREE}\nfounded g"),
        &[("all empty", "wait the group has existed"), ("all empty; db3 hidden", "wait it is unknown whether…db3")],
    );
}

#[test]
fn new_machines_turn_a_single_server_into_a_group() {
    let single = |more: &str| format!("all empty; db1 group_machine: db0:keys=5 {more}");
    let rows: [(&str, &str); 6] = [
        (&single("quorum_state:off"), "send db1: config set quorum-voters 3 masteruser  masterauth secret"),
        (&single(""), "send db2: replicaof db1 6379"),
        (&single("; db2 follows:db1 db0:keys=5"), "wait db1 is turning"),
        (&single("; db2 db0:keys=1"), "refuse SeveralHaveKeys"),
        (&single("follows:old quorum_state:off"), "wait shop cannot be founded yet"),
        (&single("quorum_state:off group_name:"), "wait shop cannot be founded yet"),
    ];
    tend("db2", THREE, &rows);
    tend("db1", THREE, &[(&single("quorum_state:off"), "wait db1 is turning")]);
}

#[test]
fn the_voters_follow_the_machines_and_an_old_list_undoes_nothing() {
    let five = |more: &str| format!("all voters:db1,db2,db3,db4,db5 quorum-voters:5; db4 lag:0; db5 lag:0; {more}");
    let with_either_list: [(&str, &str); 6] = [
        ("db4 spare; db5 spare", "send db1: config set quorum-voters 5"),
        ("db4 spare; db5 spare replica-votes:no", "done"),
        ("db4 spare; db5 down", "done"),
        ("db4 down; db5 down", "done"),
        (&five(""), "done"),
        (&five("db4 hidden; db5 hidden"), "done"),
    ];
    tend("db2", THREE, &with_either_list);
    tend("db2", FIVE, &with_either_list);
    tend("db2", FIVE, &[(&five("db4 down; db5 down"), "done")]);

    let rows: [(&str, &str); 4] = [
        (&five("db4 down; db5 down"), "send db1: config set quorum-voters 3"),
        ("all voters:db1,db2,db3,db4 quorum-voters:5; db4 down", "send db1: config set quorum-voters 3"),
        (&five("db5 down"), "wait the primary is completing"),
        ("db4 spare group_machine:; db5 spare group_machine:", "done"),
    ];
    tend("db2", THREE, &rows);
}

#[test]
fn a_group_with_an_archive_expects_it() {
    let rows = [
        ("all archive-expected:no", "send db1: config set archive-expected yes"),
        ("all archive-expected:yes archive_expected:1", "done"),
    ];
    tend("db2", &format!("{THREE}\narchive /backups"), &rows);
    tend("db2", THREE, &[("all archive-expected:no", "done"), rows[1]]);
}

#[test]
fn a_copy_of_a_group_changes_nothing_on_the_original() {
    let copy = |name: &str| ["db4", "db5", "db6"].map(|host| format!("{host} deposed group_name:{name}")).join(";");

    tend("db4", "group drill db4 db5 db6", &[(&copy("drill"), "wait …db1 belongs to another group")]);
    tend("db4", "group shop db4 db5 db6", &[(&copy("shop"), "wait db4 has not found the primary")]);
}
