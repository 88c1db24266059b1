//! Active defragmentation returns the pages that deletions have left sparse, for every type, and changes no data.

use crate::support::{PATIENCE, holds_within, ours, wait_until};

/// For each shape: how many items, the command that adds item `i` with value `v`, and the one that removes it.
const SHAPES: &[(u32, &str, &str)] = &[
    (40_000, "'SET', i, v, 'EX', 9000", "'DEL', i"),
    (5_000, "'SET', i, v:rep(8)", "'DEL', i"),
    (40_000, "'RPUSH', i, v", "'DEL', i"),
    (30_000, "'SADD', i, v", "'DEL', i"),
    (20_000, "'XADD', i, '1-1', 'f', v", "'DEL', i"),
    (40_000, "'HSETEX', 'big', 'EX', 9000, 'FIELDS', 1, i, v", "'HDEL', 'big', i"),
    (40_000, "'SADD', 'big', v", "'SREM', 'big', v"),
    (40_000, "'ZADD', 'big', i % 997, v", "'ZREM', 'big', v"),
];

#[test]
#[ignore = "runs in .ci/nightly"]
fn sparse_pages_are_returned_and_the_data_stays() {
    for (index, (count, add, remove)) in SHAPES.iter().enumerate() {
        let options =
            ["--active-defrag-ignore-bytes", "1mb", "--active-defrag-cycle-min", "25", "--busy-reply-threshold", "0"];
        let mut server = ours(&options);
        let each = |condition: &str, command: &str| {
            format!(
                "for i = 1, {count} do local v = ('x'):rep(200) .. i if {condition} then redis.call({command}) end end return 1"
            )
        };
        server.int(&["EVAL", &each("true", add), "0"]);
        if index % 2 == 0 {
            // Loaded data lives in the arenas of other threads.
            server.shutdown(&["SAVE"]);
            server.restart();
        }
        let dense = server.number("allocator_frag_bytes");
        server.int(&["EVAL", &each("i % 4 > 0", remove), "0"]);
        let waste = || server.number("allocator_frag_bytes") - dense;
        wait_until(PATIENCE, || waste() > 3 << 20);
        let (before, digest) = (waste(), server.text(&["DEBUG", "DIGEST"]));
        server.ok(&["CONFIG", "SET", "activedefrag", "yes"]);
        wait_until(PATIENCE, || server.number("active_defrag_hits") > 0 && server.number("active_defrag_running") == 0);
        assert!(
            holds_within(PATIENCE, || waste() < before / 2),
            "{add}: {before} bytes wasted before, {} after",
            waste()
        );
        assert_eq!(server.text(&["DEBUG", "DIGEST"]), digest, "{add}");
    }
}
