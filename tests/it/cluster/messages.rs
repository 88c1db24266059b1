//! In a shard that is a commit quorum, the bus carries a message only when the earlier writes are committed (rule 65).

use super::quorum::one_shard;
use crate::support::PATIENCE;
use crate::support::client::texts;
use crate::support::groups::nodes::{ok, run, wait_for};
use crate::support::listening::{SUSPENSION, has_heard};

#[test]
fn subscribers_of_other_nodes_hear_of_a_write_only_after_its_commit() {
    let nodes = one_shard(&["--busy-reply-threshold", "20"]);
    wait_for(&nodes[0], "SET k v", "OK");

    for (subscribe, publish) in [("SUBSCRIBE", "PUBLISH"), ("SSUBSCRIBE", "SPUBLISH")] {
        let mut subscriber = nodes[1].client();
        subscriber.call(&[subscribe, "{k}news"]);

        let quick = format!("redis.call('SET', 'k', 1) redis.call('{publish}', '{{k}}news', 'ghost')");
        let slow = format!("{quick} {SUSPENSION}");
        let cases = [
            vec![vec!["SET", "k", "1"], vec![publish, "{k}news", "ghost"]],
            vec![vec!["EVAL", &quick, "1", "k"]],
            vec![vec!["EVAL", &slow, "1", "k"]],
        ];
        for requests in cases {
            ok(&nodes[0], "CONFIG RESETSTAT");
            // The voters stop running the stream, and still serve the bus.
            for voter in [1, 2] {
                ok(&nodes[voter], "CLIENT PAUSE 600000 WRITE");
            }

            let mut caller = nodes[0].client();
            for words in requests.iter() {
                caller.send(words);
            }
            wait_for(&nodes[0], "INFO commandstats", &format!("cmdstat_{}:", publish.to_lowercase()));
            assert!(!run(&nodes[0], "CLUSTER INFO").contains("cluster_stats_messages_publish"), "{requests:?}");
            assert!(!has_heard(&mut subscriber), "{requests:?}");

            for voter in [1, 2] {
                ok(&nodes[voter], "CLIENT UNPAUSE");
            }
            subscriber.set_limit(PATIENCE);
            assert_eq!(texts(&subscriber.reply())[2], "ghost");
        }
    }
}
