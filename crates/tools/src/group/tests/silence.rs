//! Which silent servers each decision waits for.

use super::commands::{recovery, sightings};
use super::shop::{Shop, address, table};
use crate::group::cluster::primaries::Primaries;
use crate::group::decisions::decision::{self, Decision, Next};
use crate::group::decisions::words::arguments;
use crate::group::decisions::{choice, silence};
use crate::group::founding::found;
use crate::group::machines::remove;
use crate::group::primary::{failover, restart};
use crate::init::renew;
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;
use client::group::{Named, Tracker};
use client::listing::Address;

const FIRST_SHARD: &str = "group shop db1 db2 db3\nfounded 0000000000000001\nshard 1 0000000000000001 db1 db2 db3\n";
const ALL_EMPTY: &str = "db1 empty; db2 empty; db3 empty";
/// Shard 2 runs on db4 and db5, and its third voter is silent.
const SECOND_SHARD: &str = "db4 leads quorum_group:h group_shard:2 voters:db4,db5,db6; \
    db5 follows:db4 quorum_group:h group_shard:2 voters:db4,db5,db6; db6 hidden unlinked";

/// Shows a wait as `[SERVERS] TEXT`, with the servers that make it last until `--timeout`.
fn awaiting<T>(decision: Decision<T>) -> Decision<String> {
    match decision {
        Err(Next::Wait(pending)) => decision::wait(format!("[{}] {}", arguments(pending.awaited()), pending.text())),
        decision => decision.map(|_| String::new()),
    }
}

#[test]
fn no_data_is_called_lost_while_a_server_is_silent() {
    let rows = [
        ("db3 hidden", "done"),
        ("all hidden", "wait [db1 db2 db3] no server answers"),
        ("all down", "wait [] no server answers"),
        ("all empty; db3 hidden", "wait [db3] it is unknown whether the group still has its data…db3 does not answer"),
        ("all empty; db2 down; db3 hidden", "wait [db3] it is unknown"),
        ("all empty; db3 down", "wait [] no running server has"),
    ];
    table(&rows, |shop| awaiting(choice::has_group(&shop.picture(), &Named::Listed(shop.quorum()))));

    let file = GroupFile::parse(FIRST_SHARD.as_bytes()).unwrap();
    let named = Named::Listed(file.quorums().remove(0));
    let rows = [
        (&format!("{ALL_EMPTY} hidden; {SECOND_SHARD}")[..], "wait [db3] it is unknown whether shard 1 still has"),
        (&format!("{ALL_EMPTY}; {SECOND_SHARD}"), "wait [] no running server has the shard's data"),
    ];
    table(&rows, |shop| {
        let shard = Tracker::new(named.clone()).picture(shop.topology()).unwrap();
        awaiting(choice::has_group(&shard, &named))
    });

    let rows = [
        (&format!("{ALL_EMPTY} hidden; {SECOND_SHARD}")[..], "wait [db3] it is unknown whether shard 1 is running"),
        (&format!("{ALL_EMPTY}; {SECOND_SHARD}"), "wait [] no running server has shard 1"),
    ];
    table(&rows, |shop| awaiting(Primaries::of(&shop.topology(), &[ShardNumber::FIRST])));
}

#[test]
fn a_command_with_shards_begins_when_a_server_of_each_shard_has_answered() {
    let file = GroupFile::parse(FIRST_SHARD.as_bytes()).unwrap();
    let rows = [
        ("db3 hidden", "done []"),
        ("all empty; db3 hidden", "done []"),
        (SECOND_SHARD, "done []"),
        ("db1 down; db2 hidden; db3 hidden", "done [db2 db3]"),
        // This may be the only server of a shard that the admin folder lacks.
        ("db4 hidden unlinked", "done [db4]"),
    ];
    table(&rows, |shop| Ok(format!("[{}]", arguments(&silence::of_unseen_shards(&file, &shop.topology())))));
}

#[test]
fn a_refusal_waits_only_for_the_silent_servers_that_could_lift_it() {
    let rows = [
        ("all empty; db3 hidden", "wait [db3] shop cannot be founded yet…db3 does not answer"),
        ("all empty; db3 down", "wait [] shop cannot be founded yet"),
    ];
    table(&rows, |shop| awaiting(found::check(&shop.picture(), &shop.quorum(), &[])));

    let rows = [
        ("db3 hidden", "done"),
        ("db1 hidden", "wait [db1] the group follows db1"),
        ("db1 deposed; db2 down; db3 hidden", "wait [db3] the group has no primary"),
        ("db1 deposed; db2 down; db3 down", "wait [] the group has no primary"),
    ];
    table(&rows, |shop| awaiting(decision::primary(&shop.picture())));

    let rows = [("db3 hidden", "wait [db3] db3 does not answer"), ("db3 down", "wait [] db3 refuses")];
    table(&rows, |shop| awaiting(restart::all_run(&shop.picture(), &shop.picture().machines())));

    let rows = [("db3 hidden", "done"), ("db2 hidden", "wait [db2] no machine can take over")];
    table(&rows, |shop| {
        let is_eligible = |machine: &Address| *machine == address("db2");
        awaiting(shop.decide(&[], |group, replies| failover::lasting_successor(group, replies, is_eligible)))
    });

    let rows = [
        ("db3 hidden", "done"),
        ("db2 hidden", "wait [db2] removing db3 would end the majority"),
        ("db4 standby hidden", "wait [] without db3"),
    ];
    table(&rows, |shop| awaiting(remove::plan(&shop.picture(), &[address("db3")])));
}

#[test]
fn recover_gives_a_silent_server_up_only_after_the_timeout() {
    let lost = format!("db1 deposed; db2 unlinked; db3 unlinked; {}", sightings("silent", "silent"));
    let rows = [
        ("db3 hidden", "done"),
        ("db2 hidden; db3 hidden", "wait [db2 db3] a recovery gives up…db2 does not answer"),
        (&format!("{lost}; db2 down; db3 hidden"), "wait [db3] a recovery gives up"),
        (&format!("{lost}; db2 overdue; db3 hidden"), "wait [db3] a recovery gives up"),
        (&format!("{lost}; db2 overdue; db3 overdue"), "send db1: replicaof NO ONE FORCE ALONE"),
        (&format!("{lost}; db2 down; db3 down"), "send db1: replicaof NO ONE FORCE ALONE"),
    ];
    table(&rows, |shop| awaiting(recovery(shop, Some("db1"))));
}

#[test]
fn renew_waits_only_for_an_answer_that_could_change_a_file() {
    let lacking_folder = |host: &'static str| {
        move |shop: &Shop| {
            let awaited = renew::awaited(&shop.file, &shop.topology(), &[], |machine| machine.host() == host);
            Ok(format!("[{}]", arguments(&awaited)))
        }
    };

    let rows = [
        ("db3 hidden", "done []"),
        ("db1 hidden", "done []"),
        ("db2 hidden; db3 hidden", "done []"),
        ("db1 deposed; db2 down; db3 hidden", "done [db3]"),
        ("all hidden", "done [db1 db2 db3]"),
        ("all down", "done []"),
        // A spare that the admin folder lacks needs a certificate too.
        ("db4 spare hidden", "done [db4]"),
        ("all quorum_removed0:host=db4,port=6379; db4 hidden", "done []"),
    ];
    table(&rows, lacking_folder("none"));

    let rows = [
        ("db3 hidden", "done [db3]"),
        ("db3 down", "done []"),
        ("db2 hidden", "done []"),
        ("db1 hidden", "done [db1]"),
    ];
    table(&rows, lacking_folder("db3"));
}
