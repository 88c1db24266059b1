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
