//! The tables of the decisions that deal and move slots, and that place the shards' primaries.

use super::commands::DB3_DOWN;
use super::shop::{Shop, address, shown, table};
use crate::group::cluster::bus;
use crate::group::cluster::primaries::Primaries;
use crate::group::decisions::decision::Decision;
use crate::group::decisions::shard_error::with_commas;
use crate::group::decisions::words::name;
use crate::group::founding::dealing;
use crate::group::moves::balance::{Goal, Transfer};
use crate::group::moves::moving::Move;
use crate::group::moves::room;
use crate::group::moves::weights::Weights;
use crate::group::primary::spread;
use crate::group::resharding::removal_steps;
use crate::group::servers::parts;
use base::shard::ShardNumber;
use client::admin_folder::GroupFile;

/// The primary has all slots, and each holds one key of 1,000 bytes.
const FULL: &str = "db1 slots:0-16383; all db0:keys=16384 used_memory_dataset:16384000";

fn shard(number: u16) -> ShardNumber {
    ShardNumber::new(number).unwrap()
}

fn empty_shards(shop: &Shop, file: &GroupFile, lost: &[ShardNumber]) -> Decision<String> {
    let empty = shop.decide(&[], |group, replies| dealing::choose_empty(group, replies, file, lost))?;
    Ok(with_commas(&empty))
}

#[test]
fn all_shards_begin_empty_only_while_no_application_can_have_written() {
    let rows = [
        ("all empty || all empty", "done 1,2"),
        ("all users:admin || all empty", "done 1,2"),
        // The admin folder is a copy from before the founding.
        ("all users:admin,app || all empty", "refuse Shards(Lost([…2"),
        ("all users:admin db0:keys=1 || all empty", "refuse Shards(Lost([…2"),
    ];
    table(&rows, |shop| empty_shards(shop, &GroupFile { founded: None, ..shop.file.clone() }, &[]));
}

#[test]
fn a_founded_group_calls_a_shard_lost_only_when_all_its_servers_answer() {
    let rows = [
        (" || ", "refuse Shards(FoundedAlready"),
        (" || all empty", "refuse Shards(Lost([…2"),
        (" || all empty; db3 hidden", "wait it is unknown whether shard 2 still has its data"),
        (" || all empty; db3 starting", "wait it is unknown whether shard 2…db3:6389 is loading"),
    ];
    table(&rows, |shop| empty_shards(shop, &shop.file, &[]));
}

#[test]
fn the_operator_can_empty_only_a_shard_that_no_server_has() {
    let rows = [
        (" || all empty", "done 2"),
        (" || db1 empty; db2 empty", "refuse Shards(NotLost"),
        ("all empty || all empty", "refuse Shards(Lost([…1…2"),
        ("db1 job:copying || all empty", "wait shard 1 is in a move of slots"),
    ];
    table(&rows, |shop| empty_shards(shop, &shop.file, &[shard(2)]));
}

#[test]
fn a_new_server_follows_its_primary_only_once_it_knows_it_by_name() {
    let rows = [
        (" || db3 empty", "send db3:6389: cluster replicate db1:6389"),
        (" || db3 empty just-met", "wait db3:6389 has not learned the name of db1:6389"),
        (" || db3 just-met", "done"),
    ];
    table(&rows, |shop| {
        shop.decide(&[], |group, replies| bus::join(group, replies, group.listed(), group.primary().unwrap().node))?;
        Ok(String::new())
    });
}

fn deal(shop: &Shop, empty: &[ShardNumber]) -> Decision<String> {
    let all = parts::numbers(&shop.file);
    shop.decide(&[], |group, replies| dealing::deal_slots(&mut Default::default(), group, replies, &all, empty))?;
    Ok(String::new())
}

#[test]
fn new_shards_take_equal_shares_of_the_slots_once_all_have_met() {
    let rows = [
        (" || ", "send db1: cluster addslotsrange 0 8191"),
        (" || || ", "send db1: cluster addslotsrange 0 5461"),
        ("db1 slots:0-5461 || || ", "send db1:6389: cluster addslotsrange 5462 10922"),
        ("db1 slots:0-8191 || ", "send db1:6389: cluster addslotsrange 8192 16383"),
        ("db1 slots:0-8191 || db1 slots:8192-16383", "done"),
        ("db1 slots:0-8191 || db1 slots:8000-16383", "wait some slots have no owner, or two"),
        (" || all deposed", "wait"),
        // A meeting needs an address, and these hosts have none.
        (" || all apart", "wait the host of"),
    ];
    table(&rows, |shop| deal(shop, &parts::numbers(&shop.file)));
}

#[test]
fn a_shard_that_was_lost_gets_exactly_the_slots_that_nobody_has() {
    let rows =
        [("db1 slots:0-99,200-299 || || db1 slots:400-16383", "send db1:6389: cluster addslotsrange 100 199 300 399")];
    table(&rows, |shop| deal(shop, &[shard(2)]));
}

#[test]
fn a_node_is_forgotten_only_by_a_look_that_is_newer_than_its_listing() {
    let shop = Shop::new("db1 slots:0-16383 || ");
    let mut forgetting = bus::Forgetting::default();
    let mut look = |gone: &str| {
        let decision = shop.decide(&[], |group, replies| {
            let teller = group.node(&address("db1")).unwrap();
            forgetting.advance(group, replies, teller, |line| line.id == gone)
        });
        shown(decision.map(|()| String::new()))
    };

    for gone in ["db2:6389", "db3:6389"] {
        assert!(look(gone).starts_with("wait"));
        assert!(look(gone).starts_with(&format!("send db1: cluster forget {gone}")));
    }
}

fn filling() -> Move {
    Move { goal: Goal::Fill(shard(2)), has_archive: false }
}

/// Checks rows whose first shard is [`FULL`], apart from what the row says before `||`.
#[track_caller]
fn with_full_shard(rows: &[(&str, &str)], decide: impl Fn(&Shop) -> Decision<String>) {
    for (description, expected) in rows {
        table(&[(&format!("{FULL}; {description}"), expected)], &decide);
    }
}

#[test]
fn a_move_begins_once_the_target_is_as_safe_as_the_source_and_serves_the_same_users() {
    let archived = "db1 connected_archivers:1 archive_lag_ms:5 archive_lag_bytes:0";
    let rows = [
        (" || ", "done"),
        (&format!(" || {DB3_DOWN}"), "wait shard 2 needs three voters"),
        (" || db1 quorum_settled:0", "wait"),
        (" || all users:admin", "wait shard 2 does not have the user app"),
        (" || all apart", "wait db1:6389 does not know the owners of all slots"),
        ("db1 job:copying || ", "wait shard 1 is in a move of slots"),
        ("db1 job:success || ", "done"),
        (&format!("{archived} || "), "wait shard 2 has no archiver"),
        (&format!("{archived} || db1 connected_archivers:1"), "wait the archiver has not stored shard 2"),
        (&format!("{archived} || {archived}"), "done"),
    ];
    with_full_shard(&rows, |shop| {
        shop.decide(&[], |group, replies| filling().can_begin(group, replies))?;
        Ok(String::new())
    });
}

#[test]
fn each_job_is_bounded_by_slots_and_by_bytes() {
    let rows = [
        (" || ", "done 0-1023 of 8192"),
        // Each slot has 1 MiB.
        ("all used_memory_dataset:17179869184 || ", "done 0-127 of 8192"),
        ("db1 large:7=200000000 || ", "done 0-6 of 8192"),
        ("db1 slots:8000-16383 || db1 slots:0-7999", "done 8000-8191 of 192"),
        ("db1 slots:8192-16383 || db1 slots:0-8191", "done nothing"),
        (&format!(" || {DB3_DOWN}"), "done 0-1023"),
        (" || db2 maxmemory:1000", "wait the data would not fit on db2:6389"),
    ];
    with_full_shard(&rows, |shop| {
        let step = shop.decide(&[], |group, replies| filling().next(group, replies, &mut Weights::default()))?;
        Ok(step.map_or("nothing".into(), |step| format!("{} of {}", step.job.slots.to_argument(), step.slots_left)))
    });
}

/// The move of the first 100 slots, which hold 100,000 bytes.
fn first_hundred() -> Transfer {
    Transfer { from: shard(1), to: shard(2), slots: (0..100).collect() }
}

#[test]
fn a_job_is_ordered_until_its_slots_have_left_or_the_target_has_no_room() {
    let no_room =
        format!("db1 job:failed|closed || db1 job:failed|{}", spec::error::IMPORT_OUT_OF_MEMORY.replace(' ', "_"));
    let rows = [
        (" || ", "send db1: cluster migrateslots SLOTSRANGE 0 99 NODE db1:6389"),
        ("db1 job:copying || ", "wait shard 1 is in a move of slots"),
        ("db1 job:failed|closed || ", "send db1: cluster migrateslots"),
        (&no_room, "refuse Shards(NoRoom"),
        ("db1 slots:100-16383 || db1 slots:0-99", "done"),
    ];
    with_full_shard(&rows, |shop| {
        shop.decide(&["cluster|migrateslots"], |group, replies| filling().carry_out(group, replies, &first_hundred()))?;
        Ok(String::new())
    });
}

#[test]
fn slots_must_fit_the_memory_and_the_disk_of_each_server_that_gets_them() {
    let disk = "aof_enabled:1 disk_size_bytes:9000000 disk_free_bytes";
    let rows = [
        (" || all used_memory:50000 maxmemory:150000", "done"),
        (" || db3 used_memory:50001 maxmemory:150000", "wait the data would not fit on db3:6389: …its maxmemory is"),
        ("db1 large:7=1001 || all used_memory:50000 maxmemory:150000", "wait the data would not fit"),
        (" || all maxmemory_policy:allkeys-lru used_memory:90000 maxmemory:200000", "done"),
        (" || all maxmemory_policy:allkeys-lru used_memory:90001 maxmemory:200000", "wait …a move fills 95 %"),
        (" || all used_memory:60000 memory_ceiling:200000", "done"),
        (" || db2 used_memory:60001 memory_ceiling:200000", "wait the data would not fit on db2:6389: …over 80 %"),
        // The machine frees in one shard what the other gets.
        ("all used_memory:900000 || all total_system_memory:1000000", "done"),
        (&format!(" || all {disk}:200000"), "done"),
        (&format!(" || db1 {disk}:199999"), "wait the data would not fit on db1:6389: its disk needs"),
    ];
    with_full_shard(&rows, |shop| {
        shop.decide(&[], |group, replies| {
            let primaries = Primaries::of(group.topology(), &parts::numbers(&shop.file))?;
            let mut weights = Weights::default();
            weights.measure(primaries.get(shard(1)), replies, &first_hundred().slots)?;
            room::check(group.topology(), &primaries, &weights, &[first_hundred()])
        })?;
        Ok(String::new())
    });
}

#[test]
fn a_leaving_shard_sends_a_large_slot_to_a_shard_with_room_or_moves_nothing() {
    let source = "db1 slots:16000-16383 large:16000=20000000; all db0:keys=384 used_memory_dataset:16384";
    let rows = [
        ("", "", "done 16000-16191 to 1"),
        ("all maxmemory:9000000", "", "done 16001-16191 to 1"),
        ("all maxmemory:9000000", "db2 maxmemory:19000000", "wait the data would not fit on db1"),
    ];
    for (first, second, expected) in rows {
        let description = format!("db1 slots:0-7999; {first} || db1 slots:8000-15999; {second} || {source}");
        table(&[(&description, expected)], |shop| {
            let emptying = Move { goal: Goal::Empty(shard(3)), ..filling() };
            let step = shop.decide(&[], |group, replies| {
                let mut weights = emptying.weigh(group, replies)?;
                emptying.fits(group, &weights)?;
                emptying.next(group, replies, &mut weights)
            })?;
            let job = step.unwrap().job;
            Ok(format!("{} to {}", job.slots.to_argument(), job.to))
        });
    }
}

#[test]
fn a_shard_that_has_the_number_of_a_listed_one_is_known_by_its_id() {
    let rows = [
        ("db1 slots:8192-16383", "done the listed one"),
        ("all down", "done the listed one"),
        ("all empty", "done the listed one"),
        ("all quorum_group:later; db1 slots:8192-16383", "done later"),
        ("all quorum_group:later apart", "done later"),
        ("db1 quorum_group:later slots:8192-16383; db2 quorum_group:later; db3 unlinked", "done later"),
    ];
    for (second, expected) in rows {
        table(&[(&format!("db1 slots:0-8191 || {second}"), expected)], |shop| {
            let successor = removal_steps::successor_id(&shop.picture(), &shop.file.shards[1]);
            Ok(successor.unwrap_or("the listed one".into()))
        });
    }
}

#[test]
fn a_shard_prefers_its_running_server_with_the_best_priority() {
    let rows = [
        (" || ", "done nobody"),
        (" || db2 replica-priority:10", "done db2:6389"),
        (" || db2 replica-priority:10; db3 replica-priority:5", "done db3:6389"),
        (" || all replica-priority:10", "done db1:6389"),
        (" || db2 replica-priority:0", "done nobody"),
        (" || db3 replica-priority:10 down", "done nobody"),
    ];
    table(&rows, |shop| {
        let preferred = shop.decide(&[], |group, replies| spread::preferred(group, replies, &[]))?;
        Ok(preferred.map_or("nobody".into(), |server| name(&server)))
    });
}

#[test]
fn the_preference_of_a_leaving_server_passes_to_the_machine_with_the_fewest_primaries() {
    let rows = [
        (" || db3 replica-priority:10", "done db2:6389"),
        ("db2 leads; db1 follows:db2; db3 follows:db2 || db3 replica-priority:10", "done db1:6389"),
        // Any other priority is the operator's choice.
        (" || db3 replica-priority:10; db2 replica-priority:0", "done db1:6389"),
        (" || db3 replica-priority:10; db1 replica-priority:20", "done nobody"),
    ];
    table(&rows, |shop| {
        let heir = shop.decide(&[], |group, replies| spread::heir(group, replies, &[address("db3:6389")]))?;
        Ok(heir.map_or("nobody".into(), |server| name(&server)))
    });
}
