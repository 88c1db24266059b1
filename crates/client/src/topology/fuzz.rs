//! Fuzzes a discovery with replies of any content.

use super::{Answer, Crawl, Hello, NODES_MAX, Peer, Topology, Watch};
use crate::group::Identity;
use crate::listing::Address;
use crate::{Admission, Failure};
use resp::Value;

/// Runs a discovery in which the nodes answer with the parts of `data` in turn. Parts are separated by `\n==\n`. Each has up to
/// five replies, separated by `\n--\n`: `INFO`, `CLUSTER NODES`, and a sentinel's primaries, replicas and sentinels, with one node on
/// each line and its fields separated by spaces. The lines of the last part also serve as hellos, and all lines as a remembered identity.
///
/// # Panics
/// If the topology contradicts itself.
pub fn discover(data: &[u8]) -> Topology {
    let text = String::from_utf8_lossy(data);
    let bulk = |text: &str| Value::Bulk(text.into());
    let table =
        |text: &str| Value::Array(text.lines().map(|line| Value::Array(line.split(' ').map(bulk).collect())).collect());
    let answer = |part: &str| {
        let mut replies = part.split("\n--\n");
        let [info, nodes, masters, replicas, sentinels] = std::array::from_fn(|_| replies.next().unwrap_or(""));
        let mut answer = Answer::new(&bulk(info), Admission::Open);
        if !nodes.is_empty() {
            answer.add_cluster(&bulk(nodes), &bulk(info));
        }
        let (replicas, sentinels) = (Peer::parse_all(&table(replicas)), Peer::parse_all(&table(sentinels)));
        answer.report.watch =
            Watch::parse_all(&table(masters)).pop().map(|watch| Watch { replicas, sentinels, ..watch });
        answer
    };
    let first = Address { host: "a".into(), port: 1 };
    let mut crawl = Crawl::new(first.clone(), None);
    let lines = text.rsplit("\n==\n").next().unwrap_or("").lines();
    let hellos = lines.filter_map(|line| Hello::parse(&Value::Array(vec![Value::Null, Value::Null, bulk(line)])));
    crawl.handle_hellos(&first, Ok(hellos.collect()));
    let mut parts = text.split("\n==\n");
    while let questions @ [_, ..] = &crawl.poll_questions()[..] {
        for question in questions {
            let part = parts.next().filter(|part| !part.is_empty());
            crawl.handle_answer(question, part.map(answer).ok_or(Failure::Unreachable("silent".into())));
        }
    }
    crawl.places_to_listen();
    let topology = crawl.finish();
    assert!(topology.nodes.len() <= NODES_MAX && topology.find(&first).is_some());
    let mut placed: Vec<usize> = topology.trees().concat().into_iter().map(|(node, _)| node).collect();
    placed.sort_unstable();
    let servers: Vec<usize> = (0..topology.nodes.len()).filter(|at| topology.nodes[*at].is_server()).collect();
    assert_eq!(placed, servers, "every server is in one tree");
    for report in topology.nodes.iter().filter_map(|node| node.report.as_ref().ok()) {
        let _ = (report.events(), report.peers(true), report.own_voter());
    }
    let users = [Value::Array(text.lines().map(bulk).collect()), table(&text)];
    _ = crate::health::ShardUsers::parse(first.clone(), &users);
    let mut identity = Identity::parse(&text);
    for _ in 0..2 {
        let verdict = identity.judge_and_learn(&mut topology.clone(), Some(&first));
        assert!(verdict.primaries.iter().all(|at| topology.nodes[*at].report.is_ok()));
        identity = Identity::parse(&identity.to_string());
    }
    topology
}
