//! HyperLogLog, down to the bytes of the string.

use crate::grammars::compare::{Oracle, compare};
use crate::support::Server;

const COMMON: &str = r#"
    $key = a | b | c | d
    $probe = GET @ | PEXPIRETIME @
    $request = PFADD $key $element | PFADD $key | PFCOUNT $key | PFCOUNT $key $key $key | DEL $key
    $request = PFMERGE $key $sources | PFDEBUG $look $key | $rare
    $sources = | $key | $key $key
    $look = ENCODING | decode | other
    $rare = PFDEBUG TODENSE $key | PEXPIREAT $key 9999999999999 | LPUSH $key x | SET $key $plain | DEL a b c d
    $plain = 12 | "" | HYLL | HYLL^12*%00 | HYLL^%02^20*%00
    $element = 0..50 | 0..999999999 | element:^0..99999999999 | ""
"#;

#[test]
fn hyperloglogs_match_redis() {
    let rules = "
        $request = PFADD $key 20*$element | PFADD $key 100*0..999999 | PFADD $key $many
        $many = 30*0..999999 | 300*0..999999 | 1500*0..999999
        $rare = PFDEBUG GETREG $key";
    compare("hll", &[COMMON, rules], Oracle::Redis7, Oracle::Redis7);
}

#[test]
fn forged_hyperloglogs_match_redis() {
    let rules = "
        $request = SET $key HYLL^%01^10*%00^$stale^$runs | SETRANGE $key 16..20 $opcode
        $rare = SET $key HYLL^11*%00^%80^$dense
        $dense = 12288*%FF | 12288*%55 | 12288*%11
        $stale = %00 | %80
        $runs = %7F %FF | %7F %FF $opcode | %7F %FB $opcode | 3*$opcode | %60 %00 | 4096*%83 | %40 %00 %7F %FE |
        $opcode = %00 | %03 | %80 | %83 | %FF";
    compare("hll-forged", &[COMMON, rules], Oracle::Redis7, Oracle::Redis7);
}

#[test]
fn adding_to_a_corrupt_value_changes_nothing() {
    let mut s = Server::new();
    s.run_words(s.first, &[&b"SET"[..], b"k", b"HYLL\x01\0\0\0\0\0\0\0\0\0\0\0\x78\x00"]);
    let before = s.run("GET k");
    s.check(&[("PFADD k a b c d e f g h i j k l m n", "-INVALIDOBJ Corrupted HLL object detected")]);
    assert_eq!(s.run("GET k"), before);
    s.check(&[("PFADD k a", "1")]);
}

#[test]
fn counting_on_a_replica_leaves_the_string_alone() {
    let mut s = Server::new();
    s.run("PFADD k a b");
    s.change_status(|status| status.is_replica = true);
    let before = s.run("GET k");
    s.check(&[("PFCOUNT k", "2")]);
    assert_eq!(s.run("GET k"), before);
}
