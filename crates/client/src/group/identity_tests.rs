use super::*;
use crate::Admission;
use crate::topology::{Answer, Crawl, Peer, Watch};
use resp::Value;

fn address(port: u16) -> Address {
    Address { host: "host".into(), port }
}

/// Each node is its port and its `INFO`, with spaces for line breaks. `watches:PORT` makes a sentinel, and `node:ID,OWNER` a cluster node.
fn survey(nodes: &[(u16, &str)]) -> Topology {
    let mut crawl = Crawl::new(address(nodes[0].0), None);
    for (port, text) in nodes {
        let bulk = |text: String| Value::Bulk(text.into_bytes());
        let text = text.replace("follows:", "role:slave master_host:host master_port:");
        let text =
            text.replace("is:", "role:master master_replid:").replace("watches:", "redis_mode:sentinel watches:");
        let mut answer = Answer::new(&bulk(text.replace(' ', "\r\n")), Admission::Open);
        if let Ok(port) = answer.report.info.get("watches").parse() {
            answer.report.watch = Some(Watch {
                name: "shop".into(),
                primary: Peer { address: address(port), is_down: false },
                quorum: 1,
                down_after_ms: 1,
                failover_timeout_ms: 1,
                replicas: Vec::new(),
                sentinels: Vec::new(),
            });
        }
        if let Some((id, owner)) = answer.report.info.clone().get("node").split_once(',') {
            let line = |id: &str, flags| format!("{} :0@0 {flags} - 0 0 1 connected", id.repeat(40));
            let own = line(id, "myself,master");
            let lines = if id == owner {
                format!("{own} 0-16383")
            } else {
                format!("{own}\n{} 0-16383", line(owner, "master"))
            };
            answer.report.amend("cluster_enabled".into(), "1".into());
            answer.add_cluster(&bulk(lines), &Value::Null);
        }
        crawl.add_seed(Question { address: address(*port), standing: Standing::Member });
        crawl.handle_answer(&Question { address: address(*port), standing: Standing::Member }, Ok(answer));
    }
    crawl.finish()
}

/// Returns the ports of the primaries that an identity chooses in the survey `after`, once it has learned from the survey `before`.
fn chosen(before: &[(u16, &str)], after: &[(u16, &str)]) -> Vec<u16> {
    let mut identity = Identity::default();
    assert!(!identity.judge_and_learn(&mut survey(before), Some(&address(before[0].0))).primaries.is_empty());
    assert_eq!(Identity::parse(&identity.to_string()), identity);
    let mut topology = survey(after);
    let verdict = identity.judge_and_learn(&mut topology, Some(&address(after[0].0)));
    verdict.primaries.iter().map(|at| topology.nodes[*at].address.port).collect()
}

#[test]
fn another_id_or_name_makes_a_stranger_whatever_its_history_and_address() {
    let quorum = [(1, "is:a quorum_group:g quorum_state:leading quorum_epoch:1"), (2, "follows:1")];
    let other = "is:a quorum_group:h quorum_state:leading quorum_epoch:9";
    assert_eq!(chosen(&quorum, &[quorum[0], (2, "follows:9"), (9, other)]), [1]);
    assert_eq!(chosen(&quorum, &[(1, other)]), []);
    assert_eq!(chosen(&quorum, &[(1, "is:x")]), []);
    assert_eq!(chosen(&quorum, &[(7, "is:x quorum_group:g quorum_state:leading")]), [7]);
    assert_eq!(chosen(&quorum, &[quorum[0], (9, "is:a quorum_group:g quorum_state:leading quorum_epoch:9")]), [1]);
    let named = [(1, "is:a group_name:shop")];
    assert_eq!(chosen(&named, &[(1, "is:a group_name:mail")]), []);
    assert_eq!(chosen(&named, &[(1, "is:x")]), []);
    assert_eq!(chosen(&named, &[(1, "is:a")]), [1]);
    assert_eq!(chosen(&named, &[(7, "is:x group_name:shop")]), [7]);
}

#[test]
fn without_labels_the_history_decides_and_then_the_addresses() {
    let group = [(1, "is:a"), (2, "follows:1")];
    assert_eq!(chosen(&group, &[(1, "is:x"), (2, "is:b master_replid2:a")]), [2]);
    assert_eq!(chosen(&group, &[(1, "is:x")]), [1]);
    assert_eq!(chosen(&group, &[(1, "follows:2"), (2, "is:x")]), [2]);
    assert_eq!(chosen(&group, &[(7, "is:b master_replid2:a")]), [7]);
    assert_eq!(chosen(&group, &[(7, "is:x")]), []);
    let three = [group[0], group[1], (3, "follows:1")];
    assert_eq!(chosen(&three, &[(1, "role:slave"), (2, "is:x"), (3, "follows:2")]), [2]);
    assert_eq!(chosen(&three, &[(1, "role:slave"), (2, "is:x")]), []);
    assert_eq!(chosen(&group, &[(2, "follows:9 master_replid:x"), (9, "is:x")]), []);
    assert_eq!(chosen(&group, &[group[0], (2, "is:x quorum_group:h quorum_state:leading")]), [1]);
}

#[test]
fn only_remembered_sentinels_vouch_for_a_new_address() {
    let group = [(5, "watches:1"), (1, "is:a")];
    assert_eq!(chosen(&group, &[(5, "watches:7"), (7, "is:x")]), [7]);
    assert_eq!(chosen(&group, &[(6, "watches:7"), (7, "is:x")]), []);
    assert_eq!(chosen(&group, &[(5, "watches:7"), (7, "is:x"), group[1]]), [1]);
}

#[test]
fn a_cluster_is_known_by_its_nodes_and_by_those_that_agree_with_them() {
    let cluster = [(1, "is:a node:a,a"), (2, "is:b node:b,a")];
    assert_eq!(chosen(&cluster, &[(1, "is:x node:a,a"), (2, "is:y node:d,d"), (3, "is:z node:c,a")]), [1, 3]);
    assert_eq!(chosen(&cluster, &[(1, "is:y node:d,d")]), []);
}

/// An epoch that a `FORCE` has begun.
const FORCED: u64 = 1 << 50;

/// A member of the commit quorum `g` whose record has these voters and standbys. It follows nobody.
fn member(state: &str, epoch: u64, voters: &[u16], standbys: &[u16]) -> String {
    let role = if state == "leading" { format!("is:h{epoch} master_replid2:h1") } else { "role:slave".into() };
    let mut info = format!("{role} quorum_group:g quorum_state:{state} quorum_epoch:{epoch}");
    for (index, port) in voters.iter().enumerate() {
        info += &format!(" quorum_voter{index}:id={port},host=host,port={port}");
    }
    for (index, port) in standbys.iter().enumerate() {
        info += &format!(" site_member{index}:site=far,host=host,port={port}");
    }
    info
}

/// The port that is chosen in each survey, or 0. The identity passes through its text each time, as at a restart.
fn followed(mut identity: Identity, surveys: &[&[(u16, &str)]]) -> Vec<u16> {
    let follow = |nodes: &&[(u16, &str)]| {
        let mut topology = survey(nodes);
        let verdict = identity.judge_and_learn(&mut topology, None);
        identity = Identity::parse(&identity.to_string());
        verdict.primaries.first().map_or(0, |at| topology.nodes[*at].address.port)
    };
    surveys.iter().map(follow).collect()
}

#[test]
fn the_latest_epoch_wins_among_the_listed_servers() {
    let texts = [
        member("leading", 1, &[1, 2], &[4]),
        member("no-quorum", 1, &[1, 2], &[4]),
        member("leading", FORCED, &[4], &[1, 2]),
        member("no-quorum", FORCED, &[4], &[1, 2]),
        member("leading", 2 * FORCED, &[1], &[4]),
        member("leading", 3 * FORCED, &[7], &[1, 4]),
        member("leading", 2, &[1, 2], &[]) + " quorum_removed0:host=host,port=4",
        member("leading", 2, &[1, 2], &[4]),
    ];
    let (main, voter, standby) = ((1, &*texts[0]), (2, &*texts[1]), (4, &*texts[1]));
    let (far, far_electing, recovered) = ((4, &*texts[2]), (4, &*texts[3]), (1, &*texts[4]));
    let (copy, without_far, later) = ((7, &*texts[5]), (1, &*texts[6]), (2, &*texts[7]));
    let spare = (7, "follows:1 quorum_group:g quorum_state:following quorum_epoch:1");
    let check = |what: &str, surveys: &[&[(u16, &str)]], expected: &[u16]| {
        assert_eq!(followed(Identity::default(), surveys), expected, "{what}");
    };
    check("a standby that was cut off", &[&[main, standby], &[main, far]], &[1, 4]);
    check("a standby that never answered", &[&[main], &[main, far]], &[1, 4]);
    check("no way back", &[&[main], &[main, far], &[main, far_electing], &[main], &[far]], &[1, 4, 0, 0, 4]);
    check("a promotion without a leader", &[&[main], &[main, far_electing]], &[1, 0]);
    check("a second promotion", &[&[main], &[far], &[recovered, far]], &[1, 4, 1]);
    check("a copy", &[&[main, spare], &[main, copy], &[voter, copy], &[far, copy]], &[1, 1, 0, 4]);
    check("a spare as the last survivor", &[&[main], &[copy], &[voter, copy], &[main, copy]], &[1, 7, 7, 1]);
    check("a machine that was removed", &[&[main], &[without_far], &[without_far, far]], &[1, 1, 1]);
    check("a restart from older files", &[&[later], &[main]], &[2, 1]);

    let earlier_note = || Identity::parse("id g\nhistory h1\nserver host:1\nserver host:7\nprimary host:1 h1\n");
    assert_eq!(followed(earlier_note(), &[&[main, far, copy]]), [4]);
    assert_eq!(followed(earlier_note(), &[&[main, copy]]), [1]);
    assert_eq!(followed(Identity::of_quorum("g", false), &[&[main, far], &[main, far]]), [4, 4]);
}

#[test]
fn a_standby_without_its_link_stays_among_the_addresses_to_ask() {
    let (main, standby) = (member("leading", 1, &[1], &[4]), member("no-quorum", 1, &[1], &[4]));
    let mut identity = Identity::default();
    identity.judge_and_learn(&mut survey(&[(1, &main), (4, &standby)]), None);
    assert!(identity.places().iter().any(|place| place.address == address(4)));
}
