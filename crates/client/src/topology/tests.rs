use super::*;
use crate::Admission;
use resp::Value;
use std::time::{Duration, Instant};

fn address(text: &str) -> Address {
    Address::parse(text).unwrap()
}

fn server(info: &str) -> Answer {
    Answer::new(&Value::Bulk(info.replace(' ', "\r\n").into()), Admission::ByPassword)
}

fn sentinel(primary: &str, replicas: &[&str], sentinels: &[&str]) -> Answer {
    let peer = |text: &&str| Peer { address: address(text), is_down: false };
    let mut answer = server("redis_mode:sentinel");
    answer.report.watch = Some(Watch {
        name: "shop".into(),
        primary: peer(&primary),
        quorum: 2,
        down_after_ms: 1,
        failover_timeout_ms: 1,
        replicas: replicas.iter().map(peer).collect(),
        sentinels: sentinels.iter().map(peer).collect(),
    });
    answer
}

/// Answers all questions of the crawl from `nodes`. An address that is not in `nodes` is silent. Returns the questions.
fn run(crawl: &mut Crawl, nodes: &[(&str, Answer)]) -> Vec<(String, Standing)> {
    let mut asked = Vec::new();
    while let questions @ [_, ..] = &crawl.poll_questions()[..] {
        for question in questions {
            let answer =
                nodes.iter().find(|(own, _)| address(own) == question.address).map(|(_, answer)| answer.clone());
            crawl.handle_answer(question, answer.ok_or(Failure::Unreachable("silent".into())));
            asked.push((question.address.to_string(), question.standing));
        }
    }
    asked
}

fn discover(first: &str, nodes: &[(&str, Answer)]) -> Topology {
    let mut crawl = Crawl::new(address(first), None);
    run(&mut crawl, nodes);
    crawl.finish()
}

/// The trees, with a dot for each level.
fn drawn(topology: &Topology) -> Vec<String> {
    let line = |(at, depth): (usize, usize)| {
        format!("{}{} {}", ".".repeat(depth), topology.nodes[at].address, topology.nodes[at].role.name())
    };
    topology.trees().concat().into_iter().map(line).collect()
}

#[test]
fn a_chain_is_the_same_from_each_of_its_nodes() {
    let nodes = [
        (
            "c:1",
            server(
                "role:master master_repl_offset:90 slave0:ip=b,port=1,state=online,offset=70,lag=1,lag_ms=4 slave1:ip=d,port=1,state=wait_bgsave,offset=0,lag=0",
            ),
        ),
        ("b:1", server("role:slave master_host:c master_port:1 master_link_status:up slave0:ip=a,port=1,state=online")),
        ("a:1", server("role:slave master_host:b master_port:1 master_link_status:down")),
    ];
    for first in ["a:1", "b:1", "c:1"] {
        let topology = discover(first, &nodes);
        assert_eq!(drawn(&topology), ["c:1 primary", ".b:1 replica", "..a:1 replica", ".d:1 replica"]);
        let [a, b, d] = [0, 1, 3].map(|at| topology.nodes[at].link.unwrap());
        assert_eq!([a.state, b.state, d.state], [LinkState::Down, LinkState::Up, LinkState::Syncing]);
        assert_eq!((b.lag_bytes, b.lag_ms, b.silent_s, d.lag_bytes), (Some(20), Some(4), Some(1), None));
    }
}

#[test]
fn two_addresses_of_one_process_are_one_node_under_the_name_that_the_group_uses() {
    let primary = server("run_id:p role:master slave0:ip=r,port=1,state=online");
    let replica = server("run_id:r role:slave master_host:m master_port:1");
    for first in ["a:1", "z:1"] {
        let topology = discover(first, &[(first, primary.clone()), ("m:1", primary.clone()), ("r:1", replica.clone())]);
        assert_eq!(drawn(&topology), ["m:1 primary", ".r:1 replica"]);
        assert_eq!((topology.find(&address(first)), &topology.nodes[0].asked_at), (Some(0), &address(first)));
    }
}

#[test]
fn replicas_that_follow_each_other_are_listed_once() {
    let follows = |host| server(&format!("role:slave master_host:{host} master_port:1"));
    assert_eq!(
        drawn(&discover("a:1", &[("a:1", follows("b")), ("b:1", follows("a"))])),
        ["a:1 replica", ".b:1 replica"]
    );
}

#[test]
fn a_loopback_address_from_another_machine_means_that_machine() {
    let nodes = [(
        "far:2",
        server("role:slave master_host:127.0.0.1 master_port:1 slave0:ip=::1,port=3 slave1:ip=0.0.0.0,port=4"),
    )];
    let asked = run(&mut Crawl::new(address("far:2"), None), &nodes);
    assert_eq!(asked.iter().map(|(address, _)| address).collect::<Vec<_>>(), ["far:2", "far:1", "far:3", "far:4"]);
}

#[test]
fn what_is_no_address_is_not_asked() {
    let info =
        "role:slave master_host:? master_port:1 slave0:ip=a,port=0 slave1:ip=\x1b[2J,port=1 slave2:ip=a,port=65536";
    assert_eq!(discover("a:1", &[("a:1", server(info))]).nodes.len(), 1);
}

#[test]
fn the_servers_password_follows_no_hello() {
    let nodes = [
        ("p:1", server("role:master")),
        ("s:1", sentinel("p:1", &["x:1"], &["t:1"])),
        ("x:1", server("role:master slave0:ip=y,port=1")),
        ("t:1", server("role:master slave0:ip=z,port=1")),
    ];
    let mut crawl = Crawl::new(address("p:1"), None);
    run(&mut crawl, &nodes);
    assert_eq!(crawl.places_to_listen().len(), 1);
    let hello = |name: &str, sentinel| Hello { name: name.into(), sentinel: address(sentinel) };
    crawl.handle_hellos(&address("p:1"), Ok(vec![hello("shop", "s:1"), hello("toys", "other:1")]));
    let (sentinel, hearsay) = (Standing::Sentinel, Standing::Hearsay);
    let want = [("s:1", sentinel), ("t:1", sentinel), ("x:1", hearsay), ("y:1", hearsay), ("z:1", hearsay)];
    assert_eq!(run(&mut crawl, &nodes), want.map(|(address, standing)| (address.to_owned(), standing)));
}

#[test]
fn the_first_sentinel_vouches_for_servers_and_knows_the_roles_of_silent_ones() {
    let nodes = [("s:1", sentinel("p:1", &["r:1"], &["t:1", "u:1"])), ("t:1", sentinel("p:1", &["x:1"], &[]))];
    let topology = discover("s:1", &nodes);
    assert_eq!(drawn(&topology), ["p:1 primary", ".r:1 replica", ".x:1 replica"]);
    let standing = |text| topology.nodes[topology.find(&address(text)).unwrap()].standing;
    assert_eq!(["p:1", "r:1", "x:1"].map(standing), [Standing::Member, Standing::Member, Standing::Hearsay]);
    assert_eq!((topology.with_role(Role::Sentinel).len(), topology.name.as_deref()), (3, Some("shop")));
}

#[test]
fn a_server_is_asked_again_once_a_member_names_it() {
    let nodes = [
        ("s:1", sentinel("p:1", &[], &["t:1"])),
        ("t:1", sentinel("p:1", &["c:1"], &[])),
        ("p:1", server("role:master slave0:ip=r,port=1")),
        ("r:1", server("role:slave slave0:ip=c,port=1")),
    ];
    let mut asked = run(&mut Crawl::new(address("s:1"), None), &nodes);
    asked.retain(|(address, _)| address == "c:1");
    assert_eq!(asked, [("c:1".into(), Standing::Hearsay), ("c:1".into(), Standing::Member)]);
}

#[test]
fn a_group_outlives_its_first_address_and_forgets_a_silent_node_that_nobody_names() {
    let follower = server("role:slave master_host:a master_port:1");
    let nodes = [("a:1", server("role:master slave0:ip=b,port=1 slave1:ip=c,port=1")), ("b:1", follower)];
    let mut crawl = Crawl::new(address("a:1"), None);
    for seed in discover("a:1", &nodes).seeds() {
        crawl.add_seed(seed);
    }
    let asked = run(&mut crawl, &[("b:1", server("role:master"))]);
    assert_eq!(asked, [("a:1".into(), Standing::First), ("b:1".into(), Standing::Member)]);
    assert_eq!(drawn(&crawl.finish()), ["a:1 unknown", "b:1 primary"]);
}

#[test]
fn a_cluster_has_shards_in_the_order_of_their_slots() {
    let listing = "a :1@2 myself,master - 0 0 1 connected 100-199\n\
                   b b:1@2 master,fail - 0 0 2 disconnected 0-99\n\
                   c c:1@2 slave b 0 0 2 connected\n\
                   d :0@0 master,noaddr - 0 0 3 disconnected 200\n\
                   e e:1@2 handshake - 0 0 0 connected\n";
    let mut first = server("role:master cluster_enabled:1");
    first.add_cluster(&Value::Bulk(listing.into()), &Value::Null);
    let topology = discover("a:1", &[("a:1", first)]);
    assert_eq!(drawn(&topology), ["b:1 primary", ".c:1 replica", "a:1 primary"]);
    let shards: Vec<_> =
        topology.shards.iter().map(|shard| (shard.primary, shard.slots.len(), shard.is_failed)).collect();
    assert_eq!(shards, [(Some(1), 100, true), (Some(0), 100, false), (None, 1, false)]);
}

#[test]
fn a_node_that_names_ever_more_nodes_ends_at_the_limit() {
    let mut crawl = Crawl::new(address("a:1"), None);
    while let Some(question) = crawl.poll_questions().pop() {
        let info = format!("role:slave master_host:a master_port:{}", question.address.port + 1);
        crawl.handle_answer(&question, Ok(server(&info)));
    }
    let topology = crawl.finish();
    assert_eq!((topology.nodes.len(), topology.is_truncated), (NODES_MAX, true));
}

/// A server at `me:1` with this `INFO`, a password, and one sentinel that it trusts.
fn own(info: &str) -> Own {
    Own {
        answer: server(&format!("run_id:me {info}")),
        address: address("fallback:1"),
        listens_at: Box::new(|address| address.host == "me"),
        name: Some("shop".into()),
        sentinels: vec![address("s:1")],
        login: Some(crate::Login { user: None, password: "s3cret".into() }),
        sentinel_login: None,
        connector: None,
    }
}

/// Runs one survey, with the answers in `nodes`. An address that is not in `nodes` is silent.
/// Returns the topology, and the addresses that were asked.
fn surveyed(survey: &mut Survey, now: Instant, own: &Own, nodes: &[(&str, Answer)]) -> (Topology, Vec<String>) {
    let mut asked = Vec::new();
    let topology = survey.crawl(now, own, &mut |questions, take| {
        for (at, question) in questions.iter().enumerate() {
            let answer = nodes.iter().find(|(own, _)| address(own) == question.address);
            take(at, answer.map(|(_, answer)| answer.clone()).ok_or(Failure::Unreachable("silent".into())));
            asked.push(format!("{} {:?}", question.address, question.standing));
        }
    });
    asked.sort();
    (topology, asked)
}

#[test]
fn a_survey_connects_to_no_address_that_only_a_client_or_a_sentinel_has_named() {
    let replicas = "slave0:ip=me,port=1 slave1:ip=peer,port=1 slave2:ip=other-user,port=1 slave3:ip=no-password,port=1";
    let peers = "group_peer0:host=peer,port=1,has_password=1 group_peer1:host=no-password,port=1,has_password=0";
    let nodes = [
        ("p:1", server(&format!("role:master {replicas} {peers}"))),
        ("s:1", sentinel("by-hello:1", &["of-hello:1"], &["hello:1"])),
    ];
    let own = own("role:slave master_host:p master_port:1 slave0:ip=announced,port=1");
    let (topology, asked) = surveyed(&mut Survey::default(), Instant::now(), &own, &nodes);
    assert_eq!(asked, ["p:1 Member", "peer:1 Member", "s:1 Sentinel"]);
    let strangers = topology.nodes.iter().filter(|node| matches!(node.report, Err(Failure::Stranger)));
    let strangers: Vec<&str> = strangers.map(|node| node.address.host.as_str()).collect();
    assert_eq!(strangers, ["announced", "by-hello", "hello", "no-password", "of-hello", "other-user"]);
    let first = topology.nodes.iter().find(|node| node.standing == Standing::First).unwrap();
    assert_eq!((&first.address, first.role), (&address("me:1"), Role::Replica));
}

#[test]
fn a_survey_asks_a_former_member_for_a_minute_and_does_not_follow_it_into_another_group() {
    let (mut survey, began) = (Survey::default(), Instant::now());
    let nodes = [("r:1", server("role:slave master_host:elsewhere master_port:1"))];
    surveyed(&mut survey, began, &own("role:master group_peer0:host=r,port=1,has_password=1"), &[]);
    for (seconds, expected) in [(59, &["r:1 Member", "s:1 Sentinel"][..]), (61, &["s:1 Sentinel"])] {
        let (topology, asked) =
            surveyed(&mut survey, began + Duration::from_secs(seconds), &own("role:master"), &nodes);
        assert_eq!(asked, expected);
        assert!(topology.find(&address("fallback:1")).is_some());
    }
}
