//! The tables of the decisions about shards that concern no slot. `slots.rs` has the others.

use super::commands::{DB3_DOWN, SITES};
use super::shop::{Shop, table};
use crate::group::convert;
use crate::group::decisions::words::name;
use crate::group::resharding::addition_steps;
use crate::group::servers::parts::{self, HostKind};
use base::machine::Machine;
use base::shard::ShardNumber;
use client::admin_folder::{GroupFile, Problem};

const FILE: &str = "group shop a b c d e f:7000\nfounded 0000000000000001\nshard 1 0000000000000001 a b c\n\
    shard 2 0000000000000002 d e f:7000\nshard 4 0000000000000004 b c a\n";
/// The server's files have the option, which its next start will take.
const COPIED: &str = "group_option0:name=group-shard,value=0,lasts=0,next=1";

#[test]
fn a_command_concerns_the_shards_of_its_machines() {
    let file = GroupFile::parse(FILE.as_bytes()).unwrap();
    let joining = HostKind::Joining { like: None };
    let leaving = HostKind::Leaving { may_be_unknown: false };
    for (kind, hosts, chosen, expected) in [
        (HostKind::Members, "", "", "1; 2; 4"),
        (HostKind::Members, "", "4 2", "2; 4"),
        (HostKind::Members, "A f", "", "1 a:6379; 2 f:7010; 4 a:6409"),
        (HostKind::Members, "a:6409", "", "4 a:6409"),
        (HostKind::Members, "a", "1", "1 a:6379"),
        (HostKind::Members, "a", "1 2", "Shards(NotInShards"),
        (HostKind::Members, "a", "3", "Shards(NoSuchShard"),
        (HostKind::Members, "f:6379", "", "Unknown"),
        (joining, "b", "", "1 b:6379; 4 b:6409"),
        (joining, "new", "", "Shards(ShardsNeeded"),
        (joining, "new a", "2", "2 new:6389 a:6389"),
        (joining, "new:55530", "2", "Init(BadShard"),
        (HostKind::Joining { like: Some("c") }, "new", "", "1 new:6379; 4 new:6409"),
        (HostKind::Joining { like: Some("typo") }, "new", "", "Unknown"),
        (leaving, "gone d", "", "2 d:6389"),
        (leaving, "typo d", "", "Unknown"),
        (HostKind::Leaving { may_be_unknown: true }, "spare", "2", "2 spare:6389"),
    ] {
        let hosts: Vec<String> = hosts.split_whitespace().map(String::from).collect();
        let chosen: Vec<ShardNumber> = chosen.split_whitespace().map(|word| word.parse().unwrap()).collect();
        match parts::split(&file, &hosts, &chosen, kind, |machine| machine.host() == "gone") {
            Ok(parts) => {
                let lines = parts
                    .iter()
                    .map(|(shard, named)| named.values().fold(shard.to_string(), |line, host| line + " " + host));
                assert_eq!(lines.collect::<Vec<_>>().join("; "), expected);
            }
            Err(error) => assert!(format!("{error:?}").starts_with(expected), "{hosts:?}: {error:?}"),
        }
    }
}

#[test]
fn lines_of_shards_that_contradict_each_other_are_refused() {
    for (old, new) in
        [(" 0000000000000002", ""), ("shard 4", "shard 2"), ("shard 4", "shard 33"), ("b c a", "b b"), (" b c a", "")]
    {
        assert!(matches!(GroupFile::parse(FILE.replace(old, new).as_bytes()), Err(Problem::Line(..))), "{old}");
    }
    for (old, new) in [("shop a", "shop x a"), ("b c a", "b c x")] {
        assert_eq!(GroupFile::parse(FILE.replace(old, new).as_bytes()), Err(Problem::Unmatched("x".parse().unwrap())));
    }
    assert_eq!(GroupFile::parse(FILE.replace("shard 1", "shard 3").as_bytes()), Err(Problem::NoFirstShard));
}

#[test]
fn add_shard_continues_an_unfinished_shard_before_it_takes_the_lowest_free_number() {
    let unfinished = FILE.replace("0000000000000004", "-");
    for (file, hosts, expected) in [
        (FILE, "a b x", "shard 3 - a b x"),
        (FILE, "a b", "a new shard needs three machines"),
        (&unfinished, "a b c", "shard 4 - b c a"),
        (&unfinished, "a b x", "shard 4 is being added"),
    ] {
        let machines: Vec<Machine> = hosts.split(' ').map(|host| host.parse().unwrap()).collect();
        let chosen = addition_steps::choose(
            &GroupFile::parse(file.as_bytes()).unwrap(),
            &Shop::new("all down").topology(),
            machines,
        );
        let shown = chosen.map_or_else(|error| error.to_string(), |line| line.to_string());
        assert!(shown.starts_with(expected), "{shown}");
    }
}

#[test]
fn convert_refuses_what_could_not_run_as_a_shard() {
    let down = format!("all group-shard:0; {DB3_DOWN}");
    let rows = [
        ("all group-shard:0", "done"),
        (SITES, "refuse Shards(HasSite"),
        ("all group-shard:0 site:far", "refuse Shards(HasSite"),
        ("all group-shard:0; db4 spare group_machine:", "refuse Shards(NotFromInit"),
        (&down, "wait db3 refuses connections"),
    ];
    table(&rows, |shop| shop.decide(&[], |group, _| convert::check(group)).map(|()| String::new()));
}

#[test]
fn convert_restarts_the_primary_last_and_only_when_all_files_would_work() {
    let rows = [
        ("", "done db2"),
        ("db3 group_option0:", "wait rekindle.conf on db3 lacks the line"),
        ("db3 group_files_error:dir", "wait db3 would not start"),
        ("db2 group_shard:1 lag:5000", "wait db2 is catching up"),
        ("db2 group_shard:1", "done db3"),
        ("db2 group_shard:1; db3 group_shard:1", "done db1"),
        ("all group_shard:1", "done all"),
    ];
    for (description, expected) in rows {
        table(&[(&format!("all {COPIED}; {description}"), expected)], |shop: &Shop| {
            let next = convert::next_to_restart(&shop.picture(), Some(ShardNumber::FIRST))?;
            Ok(next.map_or("all".into(), |(address, _)| name(&address)))
        });
    }
}
