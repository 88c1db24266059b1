//! A primary that refuses `PSYNC`, as some hosted services do, is followed with `SYNC`.

use crate::support::client::bulk;
use crate::support::data::{assert_same, fill};
use crate::support::{PATIENCE, Product, Server, ours, peer_products, wait_until};

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_primary_without_psync_is_followed_with_sync() {
    let renamed = ["--rename-command", "PSYNC", ""];
    let forbidden = ["--user", "default", "on", "nopass", "~*", "&*", "+@all", "-psync"];
    for product in [Product::Ours].into_iter().chain(peer_products()) {
        for (refusal, diskless) in [(&renamed[..], "yes"), (&forbidden[..], "no")] {
            let primary = Server::start(product, &[refusal, &["--repl-diskless-sync", diskless]].concat());
            let replica = ours(&[]);
            fill(&primary, 200, 3);
            replica.follow(&primary);
            for round in ["streamed", "after a lost link"] {
                primary.ok(&["SET", "k", round]);
                wait_until(PATIENCE, || replica.call(&["GET", "k"]) == bulk(round));
                assert_same(&primary, &replica);
                assert!(replica.number("master_repl_offset") <= primary.number("master_repl_offset"), "{product:?}");
                primary.int(&["CLIENT", "KILL", "TYPE", "replica"]);
            }
            replica.expect_log("refuses PSYNC: using SYNC");
        }
    }
}
