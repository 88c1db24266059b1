//! `entries-read` and `lag` of consumer groups after deletions and trimming, which Redis 7.0 gets wrong.

use crate::grammars::compare::{Oracle, compare, replay};

const RULES: &str = r#"
    $key = s
    $probe = XINFO GROUPS @
    $request = XADD s 1-^%2A f v | XADD s 1-^%2A f v | XINFO GROUPS s | XINFO GROUPS s | $read | $read | $change | $change
    $read = XREADGROUP GROUP $group c COUNT 1..2 NOACK STREAMS s >
    $change = XDEL s $id $id | XDEL s $id | XTRIM s MAXLEN 0..6 | XGROUP CREATE s $group $id MKSTREAM | $rare
    $rare = DEL s | XGROUP SETID s $group $id | XGROUP CREATE s $group 0 MKSTREAM | XGROUP CREATE s $group 0 MKSTREAM
    $group = g | h
    $id = 1-^0..12
"#;

#[test]
fn lag_matches_redis() {
    compare("lag", &[RULES], Oracle::Redis8, Oracle::Redis8);
}

#[test]
fn lag_matches_recorded_replies() {
    replay("lag-redis-8.8", &[RULES], Oracle::Redis8);
}
