//! Every command that reads or writes a string, on strings that are stored in chunks, around the chunks' boundaries.

use crate::grammars::compare::{Oracle, compare};
use crate::support::{Server, values};
use base::rng::Rng;

const RULES: &str = "
    $key = a | b | c
    $probe = GET @ | PEXPIRETIME @
    $request = SETRANGE $key $byte abcdefgh | GETRANGE $key $byte $byte | APPEND $key tail | STRLEN $key | $other
    $request = SETBIT $key $bit 0..1 | GETBIT $key $bit | BITFIELD $key INCRBY i64 $bit -99..99 GET u63 $bit
    $other = DEL $key | SET $key 12 GET | MGET a b | INCR $key | INCRBYFLOAT $key 1 | PFCOUNT $key | COPY a b | RENAMENX b c
    $other = GETEX $key PXAT 9999999999999 | SORT_RO l BY nosort GET %2A | RPUSH l a | DEL l | TYPE $key | LLEN $key
    $other = BITCOUNT $key $bit $bit BIT | BITPOS $key 0..1 $byte | BITOP $operation 3*$key | BITOP NOT 2*$key
    $operation = AND | OR | XOR
    $byte = 65520..65530 | 262105..262150 | 327635..327645 | 0..400000
    $bit = 524160..524230 | 2097080..2097160 | 2621060..2621130
";

#[test]
fn long_strings_match_redis() {
    compare("long", &[RULES], Oracle::Redis7, Oracle::Redis7);
}

/// The grammar has no `PFADD`, because a HyperLogLog that is padded this far differs from Redis's, as COMPAT.md says.
#[test]
fn pfadd_refuses_a_long_string() {
    Server::new().check(&[
        ("SETRANGE plain 300000 x", "300001"),
        ("PFADD plain x", "-WRONGTYPE Key is not a valid HyperLogLog string value."),
        ("PFADD padded x", "1"),
        ("SETRANGE padded 300000 x", "300001"),
        ("PFADD padded x", "-INVALIDOBJ Corrupted HLL object detected"),
    ]);
}

#[test]
fn payloads_of_long_strings_are_exchanged_with_redis() {
    let Some(mut peer) = Oracle::Redis7.start("long-dump") else { return };
    let (mut s, mut rng) = (Server::new(), Rng::new(1));
    let noise: Vec<u8> = (0..300_000).map(|_| rng.next_u64() as u8).collect();
    for value in [[&noise[..100_000], &[0; 200_000], b"end"].concat(), noise] {
        s.run_words(s.first, &[&b"SET"[..], b"k", &value]);
        peer.run(&[&b"RESTORE"[..], b"k", b"0", s.run("DUMP k").as_bytes().unwrap(), b"REPLACE"]);
        let payload = values(&peer.run(&["DUMP", "k"])).remove(0);
        s.run_words(s.first, &[&b"RESTORE"[..], b"back", b"0", payload.as_bytes().unwrap()]);
        assert_eq!(s.run_words(s.first, &[&b"DELIFEQ"[..], b"back", &value]), resp::Value::Int(1));
    }
}
