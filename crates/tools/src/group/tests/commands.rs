//! One table for each decision.

use super::shop::{Shop, address, table};
use crate::group::decisions::choice;
use crate::group::decisions::decision::Decision;
use crate::group::decisions::words::{arguments, name};
use crate::group::founding::{found, interrupted};
use crate::group::machines::add::{self, MachineAddition};
use crate::group::machines::remove;
use crate::group::primary::recover::{self, Diagnosis};
use crate::group::primary::{failover, restart, switch};
use crate::group::servers::voters::{self, Resize};
use crate::init::kit::Place;
use crate::init::renew;
use crate::init::zones::Zones;
use base::rights::Role;
use client::group::Named;
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use std::time::Duration;

pub const DB3_DOWN: &str = "db3 down; db1 quorum_voters_up:2 quorum_survives_primary_loss:0";
pub const MAJORITY_DOWN: &str = "db1 deposed; db2 down; db3 down";
pub const SITES: &str = "all far:db4,db5,db6; db4 standby; db5 standby; db6 standby";

/// The site `far` was promoted and then lost, and `main` has heard of the promotion.
pub const SECOND_DISASTER: &str = "all far:db4 group_sightings:1 group_sighting0:host=db4,port=6379,finding=silent follows:db4 \
    quorum_promised_epoch:2000000 quorum_can_stand:0; db4 down";
pub const UNRESOLVED: &str = "quorum_unreached0:host=db4,port=6379,cause=unresolved";

pub fn unlinked(from: &str, to: &str) -> String {
    format!("quorum_unlinked0:from_host={from},from_port=6379,to_host={to},to_port=6379")
}

fn done<T>(decision: Decision<T>) -> Decision<String> {
    decision.map(|_| String::new())
}

fn addresses(hosts: &str) -> Vec<Address> {
    hosts.split(' ').map(address).collect()
}

#[test]
fn a_leader_is_the_primary_only_while_it_can_commit() {
    let rows = [
        ("", "done db1 db1 Some(1)"),
        ("db1 quorum_voters_up:1", "done db1 - Some(0)"),
        ("db1 quorum_state:closing", "done db1 - "),
        // Voters with full disks still commit records.
        ("db1 quorum_voters_up:1 quorum_can_store:0; db2 full; db3 full", "done db1 db1 None"),
        ("db1 quorum_voters_up:1 quorum_can_store:0; db2 full unlinked; db3 down", "done db1 - None"),
        ("db2 leads quorum_epoch:2; db3 follows:db2", "done db2 db2"),
        ("db3 leads quorum_group:other quorum_epoch:9", "done db1 db1"),
        (MAJORITY_DOWN, "done - - None"),
        // The leader has not noticed the failure yet, or the others could not replace it.
        ("db3 down", "done db1 db1 Some(0)"),
        ("db1 quorum_survives_primary_loss:0", "done db1 db1 Some(0)"),
        ("db3 hidden", "done db1 db1 Some(1)"),
    ];
    table(&rows, |shop| {
        let group = shop.picture();
        let [leader, primary] = [group.leader().map(|(leader, _)| leader), group.primary()]
            .map(|member| member.map_or("-".into(), |member| name(&member.node.address)));
        Ok(format!("{leader} {primary} {:?}", group.survivable_losses()))
    });
}

#[test]
fn a_command_needs_a_server_that_has_the_group() {
    let rows = [
        ("db1 empty; db2 down", "done"),
        ("all down", "wait no server answers"),
        ("all empty", "wait no running server has the group's data"),
        ("all empty; db2 down", "wait no running server…may still have it…db2 refuses"),
        ("all empty; db3 loading:1", "wait no running server…may still have it…db3 is loading"),
        ("db1 cluster_enabled:1", "refuse Cluster"),
    ];
    table(&rows, |shop| done(choice::has_group(&shop.picture(), &Named::Listed(shop.quorum()))));
    table(&[("all empty", "refuse NotFounded")], |shop| {
        done(choice::has_group(&shop.picture(), &Named::Listed(ListedQuorum { id: None, ..shop.quorum() })))
    });
}

#[test]
fn only_a_spare_that_belongs_below_the_primary_is_pointed_at_it() {
    let rows = [
        ("db4 spare follows:db2", "send db4: replicaof db1 6379"),
        ("db4 spare", "done"),
        ("db5 spare follows:db2", "done"),
        ("all far:db4; db4 standby follows:db2", "done"),
    ];
    table(&rows, |shop| done(choice::unchain(&shop.picture(), &addresses("db4").into_iter().collect())));
}

#[test]
fn found_begins_on_the_only_server_with_keys_and_refuses_a_founded_group() {
    let rows = [
        ("all empty", "done db1"),
        ("all empty; db2 db0:keys=5", "done db2"),
        ("all empty; db2 db0:keys=5; db3 db0:keys=5", "refuse SeveralHaveKeys"),
        ("all empty; db2 db0:keys=5 master_replid2:a; db3 db0:keys=5 master_replid2:a", "done db2"),
        ("all empty; db2 loading:1", "wait db2 is loading"),
        (
            "all empty; db2 down; db3 group_machine:db1",
            "wait shop cannot be founded…db2 refuses…db3 runs from the directory of db1",
        ),
        ("all empty; db1 down", "wait …the certificate of db1 has expired"),
        ("all empty; db3 group_name:mail", "wait …db3 belongs to another group"),
        ("db1 empty; db2 empty", "refuse FoundedAlready"),
    ];
    table(&rows, |shop| Ok(name(&found::check(&shop.picture(), &shop.quorum(), &addresses("db1"))?)));
}

#[test]
fn found_gathers_the_servers_and_ends_when_the_group_would_survive_its_primary() {
    let rows = [
        ("all empty", "send db2: replicaof db1 6379; db3: replicaof db1 6379; db1: quorum FOUND"),
        ("all empty; db2 follows:db1; db3 follows:db1", "send db1: quorum FOUND"),
        ("all empty; db3 site:far", "send …db1: config set quorum-voters 3; db1: quorum FOUND"),
        ("db3 lag:5000", "wait db3 is catching up"),
        ("db1 quorum_settled:0", "wait the primary has not confirmed"),
        ("db1 quorum_survives_primary_loss:0", "wait db2 and db3 could not elect"),
        ("", "done g"),
    ];
    table(&rows, |shop| found::advance(&shop.picture(), &address("db1")));
    let users = [(Role::App, "own".to_owned()), (Role::Monitor, "own".to_owned())];
    let rows = [
        ("all users:admin", "send db1: MULTI ACL SETUSER app reset on #own…EXEC"),
        ("all users:admin,monitor", "done"),
        ("all app:#leaked", "refuse OtherPasswords([App])"),
        ("all users:app,monitor monitor:#own,#leaked", "refuse OtherPasswords([Monitor])"),
        ("all app:nopass", "refuse OtherPasswords([App])"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, replies| found::create_users(group, replies, &users))));
    let rows = [
        ("all archive-expected:no", "send db1: config set archive-expected yes"),
        ("all archive-expected:yes archive_expected:1", "done"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, _| found::expect_archive(group))));
}

#[test]
fn a_stuck_founding_is_forced_only_while_no_application_can_have_written() {
    let rows = [
        ("all deposed users:admin; db2 db0:keys=1", "send db2: replicaof NO ONE FORCE ANYWAY"),
        (
            "all deposed users:admin quorum_has_data:0 quorum_can_stand:0; db3 empty db0:keys=1",
            "send db1: replicaof db3 6379 FORCE; db2:",
        ),
        ("all users:admin db0:keys=1; db3 empty", "send db3: replicaof db1 6379"),
        ("all deposed users:admin; db3 users:admin,app", "done"),
        ("all deposed users:admin; db3 quorum_doubt:files", "done"),
        ("all deposed users:admin; db3 down", "done"),
        ("all deposed users:admin; db3 loading:1", "done"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, replies| interrupted::resume(group, replies, true))));
}

pub fn addition(hosts: &str, zones: &[String]) -> MachineAddition {
    let machines: Vec<_> = hosts.split(' ').map(|host| host.parse().unwrap()).collect();
    MachineAddition { zones: Zones::of(&machines, zones).unwrap(), machines, has_admin_folder: true }
}

#[test]
fn add_refuses_a_server_that_would_lose_data_or_is_in_another_place() {
    let rows = [
        ("db4 down", "done main"),
        ("db4 empty availability_zone:east", "done main"),
        ("db4 empty", "refuse InOtherZone"),
        ("db4 empty db0:keys=1", "refuse HasKeys"),
        ("db4 spare quorum_group:other", "refuse Stranger"),
        ("db4 empty quorum_state: rekindle_version:", "refuse CannotVote"),
        ("db4 empty group_machine:db1", "refuse OtherFolder"),
        ("db4 empty availability_zone:east site:far", "refuse InOtherSite"),
        ("all far:db5; db5 standby; db4 down", "refuse SiteNeeded"),
        ("all far:db4; db4 standby availability_zone:east", "done far"),
    ];
    table(&rows, |shop| Ok(addition("db4", &["east".into()]).check(&shop.picture(), None)?.name));
}

#[test]
fn add_admits_a_machine_and_waits_until_it_has_caught_up() {
    let rows = [
        ("db4 down", "wait db4 refuses connections"),
        ("all quorum_removed0:host=db4,port=6379; db4 down", "send db1: quorum ADMIT db4 6379"),
        ("db4 empty", "wait db4 has not found the primary"),
        ("db4 empty group_machine:", "send db4: replicaof db1 6379"),
        ("db4 deposed group_machine:", "wait db4 has not found the primary"),
        ("db4 spare unlinked master_sync_in_progress:1", "wait db4 is copying"),
        ("db4 spare full", "wait db4 replicates, but cannot vote"),
        ("db4 spare", "done"),
        (&format!("{MAJORITY_DOWN}; db4 empty"), "wait the group has no primary"),
    ];
    table(&rows, |shop| done(addition("db4", &[]).join(&shop.picture(), "main")));
    let rows = [("db4 standby", "wait the primary has not listed db4"), (SITES, "done")];
    table(&rows, |shop| done(addition("db4", &[]).join(&shop.picture(), "far")));
}

#[test]
fn add_ends_only_when_the_voters_can_call_the_new_machine() {
    let sighted = "all group_sightings:1 group_sighting0:host=db4,port=6379,finding=data; db4 spare";
    let rows = [
        (sighted, "done"),
        ("db4 spare", "wait the voters have not all called db4"),
        (
            &format!("{sighted}; db3 group_sighting0:host=db4,port=6379,finding=silent"),
            "wait the voters have not all called db4",
        ),
        (&format!("{sighted}; db1 {UNRESOLVED}"), "wait …db1 cannot call db4: that name does not resolve on db1"),
        (&format!("{sighted}; db2 {}", unlinked("db2", "db4")), "wait …db2 cannot call db4"),
        (&format!("{sighted}; db4 {}", unlinked("db4", "db3")), "wait …db4 cannot call db3"),
        (&format!("{sighted}; db4 {}; db3 down", unlinked("db4", "db3")), "done"),
        (&format!("{sighted}; db1 {}", unlinked("db2", "db3")), "done"),
        (&format!("{sighted}; db1 quorum_unreached0:host=db4,port=6379,cause=other-id"), "done"),
    ];
    table(&rows, |shop| done(addition("db4", &[]).is_callable(&shop.picture(), Duration::ZERO)));
    table(&[(rows[2].0, "done"), rows[3]], |shop| {
        done(addition("db4", &[]).is_callable(&shop.picture(), Duration::MAX))
    });
    let rows = [
        (&*format!("db4 spare; db1 {UNRESOLVED}"), "wait …db1 cannot call db4"),
        (&format!("db4 spare; db2 {}", unlinked("db2", "db4")), "wait …db2 cannot call db4"),
        (&format!("db4 spare; db3 {}", unlinked("db3", "db4")), "done db3"),
        (&format!("{DB3_DOWN}; db4 spare; db1 {UNRESOLVED}"), "done db3"),
    ];
    table(&rows, |shop| Ok(arguments(&remove::plan(&shop.picture(), &addresses("db3"))?)));
}

#[test]
fn add_refuses_a_withdrawn_password_and_names_the_options_in_which_a_machine_differs() {
    let rows = [
        ("all users:server", "done"),
        ("all users:server server:#own,#next", "done"),
        ("all users:server server:#next", "refuse Init(OldServerPassword)"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, replies| add::accepts_server_password(group, replies, "own"))));
    let rows = [
        ("all hz:10; db4 spare", "done []"),
        ("all hz:50; db4 spare hz:10", "done [\"hz (…10…instead of…50"),
        ("all hz:50; db2 hz:20; db4 spare hz:10", "done []"),
        ("all hz:50; db2 hz:20 down; db4 spare hz:10", "done [\"hz"),
        ("all tls-port:1 dir:/a site:main masterauth:a; db4 spare tls-port:2 dir:/b site:far masterauth:b", "done []"),
    ];
    table(&rows, |shop| {
        let new = addresses("db4");
        shop.decide(&[], |group, replies| Ok(format!("{:?}", add::differing_options(group, replies, &new[0], &new)?)))
    });
}

#[test]
fn renew_takes_the_machines_and_their_places_from_the_group() {
    let rows = [
        ("", "done db1@main db2@main db3@main."),
        ("db4 spare availability_zone:east; db5 spare group_machine:", "done db1@main db2@main db3@main db4@maineast."),
        (
            "all quorum_removed0:host=db2,port=6379 voters:db1,db3,db4; db2 down; db4 down",
            "done db1@main db3@main db4.",
        ),
        (SITES, "done db1@main db2@main db3@main db4@far db5@far db6@far."),
        ("all down", "done db1 db2 db3."),
    ];
    table(&rows, |shop| {
        let group = Some(shop.picture()).filter(|group| group.id().is_some());
        let shown = |(machine, place): (_, Option<Place>)| match place {
            Some(Place { zone, site, .. }) => format!("{machine}@{}{}", site.unwrap().name, zone.unwrap_or_default()),
            None => format!("{machine}"),
        };
        Ok(renew::plan(&shop.file, group.as_slice(), &[]).into_iter().map(shown).collect::<Vec<_>>().join(" ") + ".")
    });
}

#[test]
fn a_standby_site_needs_servers_that_compress() {
    let rows = [
        ("", "send db1: config set repl-compression sites"),
        ("db1 repl-compression:yes", "done"),
        ("all replicate_config:0; db1 repl-compression:sites", "send db2: config set"),
        ("all no-rights", "refuse Denied"),
    ];
    table(&rows, |shop| done(shop.decide(&[], add::compress_between_sites)));
}

#[test]
fn the_number_of_voters_follows_the_machines_that_can_vote() {
    let resize =
        |change| move |shop: &Shop| done(shop.decide(&[], |group, replies| voters::resize(group, replies, change)));
    let rows = [
        ("db4 spare", "done"),
        ("db4 spare; db5 spare", "send db1: config set quorum-voters 5"),
        ("db4 spare; db5 spare replica-votes:no", "done"),
        (SITES, "done"),
        ("all quorum-voters:5; db4 spare; db5 spare", "wait the primary has not confirmed"),
        ("db3 spare quorum_id:new aof_rewrite_in_progress:1", "wait db3 is writing the data"),
    ];
    table(&rows, resize(Resize::Grow));
    table(
        &[("all quorum-voters:5", "send db1: config set quorum-voters 3"), ("db4 spare; db5 spare", "done")],
        resize(Resize::Shrink),
    );
}

#[test]
fn remove_keeps_a_majority_after_each_step() {
    for (hosts, rows) in [
        (
            "db3",
            &[
                (DB3_DOWN, "done db3"),
                ("", "wait without db3"),
                ("db4 spare", "done db3"),
                (MAJORITY_DOWN, "wait the group has no"),
            ][..],
        ),
        ("db2", &[(DB3_DOWN, "wait removing db2 would end the majority")]),
        (
            "db2 db3",
            &[
                ("", "wait removing db2 and db3 would leave only db1"),
                (&format!("{DB3_DOWN}; db4 spare; db5 spare"), "done db3 db2"),
            ],
        ),
    ] {
        table(rows, |shop| Ok(arguments(&remove::plan(&shop.picture(), &addresses(hosts))?)));
    }
    for (host, rows) in [
        (
            "db1",
            [
                ("db4 spare", "send db1: failover TO db2 6379"),
                ("db4 spare; db1 quorum_voters_up:2", "wait the primary"),
            ],
        ),
        (
            "db4",
            [("db4 spare", "send db1: quorum REMOVE db4 6379"), ("all quorum_removed0:host=db4,port=6379", "done")],
        ),
    ] {
        table(&rows, |shop| {
            done(shop.decide(&[], |group, replies| {
                remove::advance(&mut Default::default(), group, group, replies, &addresses(host))
            }))
        });
    }
    let rows = [("", "refuse MaybeForgotten"), ("db9 spare", "done db9")];
    table(&rows, |shop| Ok(arguments(&remove::choose(&shop.picture(), &["db9".into(), "DB9".into()], false)?)));
}

#[test]
fn a_handover_goes_to_the_best_voter_and_is_tried_three_times() {
    let hand_over = |accepted| {
        move |shop: &Shop| shop.decide(accepted, |group, replies| failover::hand_over(group, replies, |_| true))
    };
    let rows = [
        ("", "send db1: failover TO db2 6379 TIMEOUT"),
        ("db3 slave_priority:5", "send db1: failover TO db3"),
        ("db2 lag:5000; db4 spare slave_priority:1", "send db1: failover TO db3"),
        ("db2 slave_priority:0; db3 slave_priority:0; db4 spare", "send db1: failover TO db4"),
        ("db2 slave_priority:0; db3 slave_priority:0", "wait no machine can take over…replica-priority"),
        ("db1 master_failover_state:waiting-for-sync", "wait db1 is handing over"),
    ];
    table(&rows, hand_over(&["failover"; 2][..]));
    table(&[("", "refuse HandoverFails"), rows[5]], hand_over(&["failover"; 3][..]));
    let rows = [
        ("db4 spare", "done db4"),
        (SITES, "refuse IsStandby"),
        ("all quorum_removed0:host=db4,port=6379", "refuse Removed"),
    ];
    table(&rows, |shop| Ok(name(&failover::choose(&shop.picture(), "db4")?)));
    let rows = [
        ("all quorum-return-after:9; db3 replica-priority:1", "done Some(9)"),
        ("all quorum-return-after:9; db3 replica-priority:0", "done None"),
        ("all quorum-return-after:9 no-rights; db3 replica-priority:1", "done None"),
    ];
    table(&rows, |shop| {
        shop.decide(&[], |group, replies| {
            Ok(format!("{:?}", failover::return_delay_ms(group, replies, &address("db1"))?))
        })
    });
}

#[test]
fn failover_refuses_a_machine_that_would_give_way_at_once() {
    let rows = [
        ("all quorum-failover-after:1000", "done db2"),
        ("all quorum-failover-after:1000; db2 quorum_unfit:disk-slow", "refuse Unfit…DiskSlow"),
        ("all quorum-failover-after:1000; db2 quorum_unfit:save-fails", "refuse Unfit…DiskFails"),
        ("all quorum-failover-after:1000 quorum_unfit:save-fails", "done db2"),
        ("all quorum-failover-after:0; db2 quorum_unfit:disk-slow", "done db2"),
    ];
    table(&rows, |shop| {
        shop.decide(&[], |group, replies| {
            Ok(name(&failover::lasting_successor(group, replies, |machine| *machine == address("db2"))?))
        })
    });
}

#[test]
fn restart_stops_a_server_only_while_the_others_are_a_majority() {
    let rows = [
        ("", "send db2: shutdown"),
        ("db2 shutdown_in_milliseconds:5", "wait db2 is stopping"),
        ("db2 down", "wait db2 has not come back"),
        ("db2 run_id:later", "done"),
        (DB3_DOWN, "wait a restart of db2 would end the majority"),
        ("db1 quorum_settled:0", "wait the primary has not confirmed"),
        ("all follows:db2; db2 leads", "send db2: failover TO db1"),
        ("all voters:db1,db2; db3 down", "refuse TooFewVoters"),
        ("db2 tls_files_error:garbled", "refuse WouldNotStart"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, replies| restart::stop(group, replies, &address("db2"), "db2"))));
    let rows =
        [("", "done 1.0"), ("db2 loading:1", "wait db2 is loading"), ("db2 spare quorum_id:new", "wait the primary")];
    table(&rows, |shop| restart::is_back(&shop.picture(), &address("db2")));
}

#[test]
fn switch_orders_once_and_waits_for_all_voters() {
    let moved = "all site_active:far voters:db4,db5,db6 follows:db4; db4 leads";
    let rows = [
        ("", "refuse NoSuchSite"),
        (SITES, "send db1: failover SITE far"),
        (&format!("{SITES}; db1 site_switch_called_off:slow"), "refuse CalledOff"),
        (&format!("{SITES}; db1 site_switch_called_off:slow quorum_settled:0"), "wait the primary is calling"),
        (&format!("{SITES}; all site_active:far"), "wait far does not have all voters"),
        (&format!("{SITES}; {moved} quorum_settled:0"), "wait the primary has not confirmed"),
        (&format!("{SITES}; {moved}"), "done db4"),
    ];
    table(&rows, |shop| {
        switch::check_site(&shop.picture(), "far")?;
        Ok(name(&switch::advance(&shop.picture(), "far")?))
    });
}

/// Takes `recover` up to its command, with the operator's consent.
pub fn recovery(shop: &Shop, host: Option<&str>) -> Decision<String> {
    let survivor = recover::choose_survivor(&shop.picture(), host)?;
    shop.decide(&[], |group, replies| match recover::diagnose(group, replies, &survivor)? {
        Diagnosis::Serves(primary) => Ok(name(&primary)),
        Diagnosis::Lost(plan, _) => done(recover::force(group, replies, &survivor, &plan)),
    })
}

/// What db1 has found at db2 and db3.
pub fn sightings(db2: &str, db3: &str) -> String {
    format!(
        "db1 group_sightings:2 group_sighting0:host=db2,port=6379,finding={db2} group_sighting1:host=db3,port=6379,finding={db3}"
    )
}

#[test]
fn recover_forces_only_when_no_election_is_possible() {
    let (silent, empty) = (sightings("silent", "silent"), sightings("no-data", "no-data"));
    let rows = [
        ("", "done db1"),
        ("db2 down; db3 down", "wait db1 reports a majority"),
        ("all deposed", "wait a majority of the voters is running"),
        ("all deposed; db3 down", "wait a majority of the voters is running (db1 and db2)"),
        ("all deposed quorum_doubt:end", "wait a majority of the voters is running"),
        ("all deposed; db2 locked; db3 down", "wait a majority of the voters is running"),
        (&format!("{MAJORITY_DOWN}; {silent}"), "send db1: replicaof NO ONE FORCE ALONE"),
        (MAJORITY_DOWN, "refuse Unreadable"),
        (&format!("db1 deposed; db2 empty; db3 empty; {empty}"), "send db1: replicaof NO ONE FORCE"),
        (&format!("all deposed; db2 quorum_doubt:end; db3 down; {}", sightings("data", "silent")), "send db1: …ALONE"),
        (
            &format!("all deposed; db2 quorum_doubt:end; db3 down; {silent}"),
            "wait db2 is running and has data, but db1 does not",
        ),
        ("db1 deposed; db2 empty loading:1; db3 down", "wait db2 is loading"),
        (SECOND_DISASTER, "send db1: replicaof NO ONE FORCE ANYWAY"),
        ("db1 empty; db2 deposed; db3 down", "refuse SurvivorLacksData"),
        ("db1 down; db2 deposed; db3 down", "wait db1 refuses connections"),
    ];
    table(&rows, |shop| recovery(shop, Some("db1")));
    let disaster =
        format!("{SITES}; all unlinked group_sightings:0; db1 down; db2 down; db3 down; db5 slave_priority:1");
    table(&[(&disaster, "send db5: replicaof NO ONE FORCE"), (MAJORITY_DOWN, "refuse SurvivorNeeded")], |shop| {
        recovery(shop, None)
    });
    table(&[(SITES, "refuse SiteNotLost")], |shop| recovery(shop, Some("db4")));
}

#[test]
fn recover_announces_no_loss_of_what_it_keeps_and_warns_of_a_site_that_it_cannot_see() {
    let (lost, unseen) = ("ALL DATA IS LOST", "no machine of the site far answers");
    let alone = format!("{MAJORITY_DOWN}; {}", sightings("silent", "silent"));
    for (description, says, omits) in [
        (SECOND_DISASTER.to_owned(), unseen, lost),
        (format!("{SECOND_DISASTER}; all quorum_has_data:0"), lost, "continues with"),
        (format!("{alone}; db1 quorum_has_data:0 quorum_can_stand:0 db0:keys=2"), "continues with the 2 keys", lost),
        (format!("all far:db4; {alone}; db4 down"), unseen, lost),
        (format!("all far:db4; {alone}; db4 standby unlinked"), "continues with the newest", unseen),
    ] {
        let survivor = address("db1");
        let diagnosis =
            Shop::new(&description).decide(&[], |group, replies| recover::diagnose(group, replies, &survivor));
        let Ok(Diagnosis::Lost(plan, _)) = diagnosis else { panic!("{description}: {diagnosis:?}") };
        let text = recover::explanation("shop", &survivor, &plan, &[], "");
        assert!(text.contains(says) && !text.contains(omits), "{description}: {text}");
    }
}

#[test]
fn recover_does_only_what_the_operator_has_confirmed() {
    let (survivor, silent) = (address("db1"), sightings("silent", "silent"));
    let before = Shop::new(&format!("{MAJORITY_DOWN}; {silent}"));
    let diagnosis = before.decide(&[], |group, replies| recover::diagnose(group, replies, &survivor));
    let Ok(Diagnosis::Lost(plan, _)) = diagnosis else { panic!("{diagnosis:?}") };
    let db3_forgotten = "db1 group_sightings:1 group_sighting0:host=db2,port=6379,finding=silent";
    let rows = [
        ("", "refuse ChangedMeanwhile"),
        (&format!("{MAJORITY_DOWN}; {db3_forgotten}"), "send db1: replicaof NO ONE FORCE ALONE"),
        (&format!("db1 deposed; db2 empty; db3 down; {}", sightings("no-data", "silent")), "refuse ChangedMeanwhile"),
    ];
    table(&rows, |shop| done(shop.decide(&[], |group, replies| recover::force(group, replies, &survivor, &plan))));
    let rows = [("db2 lag:5000", "wait db2 is catching up"), (DB3_DOWN, "done db1"), ("db1 quorum_settled:0", "wait")];
    table(&rows, |shop| Ok(name(&recover::has_recovered(&shop.picture(), &survivor)?)));
}
