//! Bitmaps and bit fields.

use crate::grammars::compare::{Oracle, compare};
use crate::support::Server;

const RULES: &str = r#"
    $key = a | b | c
    $probe = GET @ | PEXPIRETIME @
    $request = SETBIT $key $offset $bit | SETBIT $key 0..70 0..1 | GETBIT $key $offset | $setup
    $request = BITCOUNT $key $range | BITPOS $key $bit $range | BITPOS $key 0..1 $index
    $request = BITOP $operation $key $key $more | BITFIELD $key 3*$step | BITFIELD $key $step $junk | BITFIELD_RO $key $step
    $setup = DEL $key | SET $key $value | SET $key $value | APPEND $key $value | LPUSH $key x | PEXPIREAT $key 9999999999999
    $value = "" | -999..999 | foobar | %FF^%FF^%FF | %00^%00 | ^300*%FF^x | ^1100*$byte
    $byte = %00 | %FF | %10 | %A7
    $offset = 0..70 | 0..70 | 0..70 | 0..70 | 0..9000 | 0..9000 | 0..200000 | $bad
    $bad = -1 | 4294967296 | 9223372036854775807 | x | "" | 1.5 | +1
    $bit = 0 | 1 | 0 | 1 | 0 | 1 | $bad
    $index = -5..5 | -40..40 | -9000..9000 | $extreme
    $extreme = 9223372036854775807 | -9223372036854775808 | -9223372036854775700 | -9000000000000000000..9000000000000000000
    $range = | $index $index | $index $index BIT | $index $index bit | $index $index BYTE
    $operation = AND | or | XOR | NOT | NAND
    $more = | $key | $key $key
    $step = GET $field | OVERFLOW $overflow $write $field $index | $write $field $index |
    $write = SET | INCRBY
    $overflow = WRAP | sat | FAIL
    $field = $type $offset | $type #^0..9
    $type = i^1..64 | u^1..63 | i^1..9 | u^1..9 | i^62..65 | u^61..64
    $junk = GET u8 | OVERFLOW | OVERFLOW x | SET u0 0 0 | GET I8 0 | GET "" 0 | INCRBY u8 0 x | GET u8 #^$bad | x
"#;

#[test]
fn bitmaps_match_redis() {
    compare("bitmaps", &[RULES], Oracle::Redis7, Oracle::Redis7);
}

/// Redis 7.0 looks at the key first, and wants an end wherever there is a start.
#[test]
fn bad_ranges_match_valkey() {
    let bad = "$range = $index | $bad $bad | $bad 1 x | 0 1 BIT x";
    compare("bit-ranges", &[RULES, bad], Oracle::Valkey9, Oracle::Valkey9);
}

#[test]
fn a_failed_write_that_grows_the_string_is_propagated() {
    let mut s = Server::new();
    s.check(&[("BITFIELD k OVERFLOW FAIL SET u2 8 9", "[nil]"), ("STRLEN k", "2"), ("SETBIT k 0 0", "0")]);
    assert_eq!(s.effects(), ["BITFIELD k OVERFLOW FAIL SET u2 8 9"]);
}
