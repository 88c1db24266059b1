//! Hash-field expiry beside Redis 8 and Valkey 9, with times in the past or far ahead. Time passes in `field_model`.

use crate::grammars::compare::{Oracle, compare, replay};
use crate::support::{Server, show};
use engine::store::digest::Digest;

pub const COMMON: &str = "
    $key = a | b
    $probe = HGETALL @ | HPEXPIRETIME @ FIELDS 4 f g h 7 | PEXPIRETIME @
    $request = HEXPIREAT $key $s $if $fields | HPEXPIREAT $key $ms $if $fields | HPERSIST $key $fields | $old | $old
    $request = HEXPIRETIME $key $fields | HPEXPIRETIME $key $fields | HGETDEL $key $fields | HGETEX $key $get $fields
    $request = HSETEX $key $only $set $pairs | HSETEX $key $set $only $pairs | HSET $key 3*$pair
    $old = HINCRBY $key $f 1 | HINCRBYFLOAT $key $f 0.5 | HSETNX $key $pair | HDEL $key $f | HLEN $key | HGETALL $key | $rare
    $rare = DEL a b | SET b x | RENAMENX a b | COPY a b | DEL b | PEXPIREAT $key 9999999999999
    $f = f | g | h | 7
    $pair = $f 0..9 | $f 0..9 | $f v | $f ^70*x
    $fields = FIELDS 1 $f | fields 2 2*$f | FIELDS 3 3*$f
    $pairs = FIELDS 1 $pair | FIELDS 2 2*$pair
    $s = 9000000000..9000000003 | 9000000001 | 9000000002
    $ms = 9000000000500..9000000001000 | 9000000002999 | 9000000001000 | 70368744177663
    $if = | | NX | xx | GT | LT
    $only = | | FNX | FXX
    $get = | PERSIST | EXAT $s | PXAT $ms
    $set = | KEEPTTL | EXAT $s | pxat $ms
";

pub const REDIS: &str = "
    $s = 0..1
    $ms = 0..1 | 9000000001001
    $request = $wrong | $wrong | $after
    $after = HEXPIREAT $key $s $fields $if | HGETEX $key $fields $get | HSETEX $key $only $pairs $set | HSETEX $key $pairs $set $only
    $wrong = HGETEX $key $get $fields $get | HSETEX $key $pairs $unit | HSETEX $key $pairs $pairs | HEXPIRE $key 0 NX $fields GT
    $wrong = HEXPIRE $key 0 NX NX NX | HGETEX $key PERSIST $unit 1 | HGETEX $key EXAT $s FIELDS | HSETEX $key FXX EXAT $s FIELDS
    $wrong = $expire $key $bad $if $fields | $expire $key 0 $if $list | $plain $key $list | HGETEX $key $get $list
    $wrong = HGETEX $key $unit $bad $fields | HSETEX $key $unit $bad $pairs | HSETEX $key 2*$only 2*$set $pairs | HSETEX $key $set $list
    $wrong = HEXPIRE $key 0 NX GT $fields | HGETEX $key 2*$get $fields | HSETEX $key FNX 2*$set $unit
    $expire = HEXPIRE | HPEXPIRE | HEXPIREAT | HPEXPIREAT
    $plain = HTTL | HPTTL | HPERSIST | HGETDEL
    $unit = EX | PX | EXAT | PXAT
    $bad = 0 | -1 | x | 70368744177664 | 9223372036854775807
    $list = FIELDS $bad f | FIELDS $bad f g | FIELDS 2 f | FIELDS 1 f g h | FIELD 1 f | FIELDS 1 | FIELDS
";

const VALKEY: &str = "
    $if = XX GT | LT XX | NX NX
    $only = NX | XX | XX FNX | NX XX
";

#[test]
fn field_expiry_matches_redis_and_valkey_can_follow() {
    compare("fields", &[COMMON, REDIS], Oracle::Redis8, Oracle::Valkey9);
}

#[test]
fn field_expiry_matches_valkey_and_redis_can_follow() {
    compare("fields", &[COMMON, VALKEY], Oracle::Valkey9, Oracle::Redis8);
}

#[test]
fn field_expiry_matches_recorded_replies() {
    replay("fields-redis-8.8", &[COMMON, REDIS], Oracle::Redis8);
    replay("fields-valkey-9.1", &[COMMON, VALKEY], Oracle::Valkey9);
}

/// The payloads are from Redis 8.0 and Valkey 9.1, the digest from Redis.
#[test]
fn payloads_of_both_dialects_are_restored_and_propagated_as_commands() {
    let redis = b"\x19\xf4\x91\xcdy/\x08\0\0\x1d\x1d\0\0\0\x06\0\x81a\x02\x01\x01\xf4\xf4\x91\xcdy/\x08\0\0\t\x81b\x02\x02\x01\0\x01\xff\x0c\0mX\xab5~Y\x7fN";
    let valkey =
        b"\x16\x02\x01a\xc0\x01\xf4\x91\xcdy/\x08\0\0\x01b\xc0\x02\xff\xff\xff\xff\xff\xff\xff\xffP\0\xdeB@\xde\xc0m!r";
    for payload in [&redis[..], valkey] {
        let mut s = Server::new();
        assert_eq!(show(&s.run_words(s.first, &[&b"RESTORE"[..], b"h", b"0", payload])), "+OK");
        s.check(&[("HPEXPIRETIME h FIELDS 2 a b", "[9000000000500, -1]")]);
        assert_eq!(s.effects()[4], "HPEXPIREAT h 9000000000500 FIELDS 1 a");
        let digest = Digest::of_value(s.engine.store().kept(b"h").unwrap());
        assert_eq!(digest.to_string(), "c07db73128914a41e685572f9d83e5ec946f598d");
    }
}

#[test]
fn expiry_is_announced_propagated_and_seen_by_watchers() {
    let mut s = Server::new();
    s.check(&[("HSETEX h PX 1500 FIELDS 2 a 1 b 2", "1"), ("HEXPIRE h 5 FIELDS 1 b", "[1]")]);
    s.check(&[("HTTL h FIELDS 2 a b", "[2, 5]"), ("WATCH h", "+OK")]);
    s.events();
    s.effects();
    s.pass(1501);
    s.check(&[("HGET h a", "nil"), ("MULTI", "+OK"), ("EXEC", "nil")]);
    s.pass(5000);
    s.engine.store_mut().expire_some(0, 10);
    s.engine.core.propagate_apart();
    assert_eq!(s.effects(), ["HDEL h a", "HDEL h b"]);
    assert_eq!(s.events(), ["hexpired h", "hexpired h", "del h"]);
}

#[test]
fn a_command_removes_few_of_many_expired_fields_and_sees_none() {
    let mut s = Server::new();
    let pairs: String = (0..3000).map(|i| format!(" f{i} 5")).collect();
    s.run(&format!("HSETEX h PX 10 FIELDS 3000{pairs}"));
    s.run("HSET h live 1");
    s.pass(20);
    s.check(&[
        ("HLEN h", "1"),
        ("HRANDFIELD h", r#""live""#),
        ("HRANDFIELD h -2", r#"["live", "live"]"#),
        ("HSCAN h 0 COUNT 9999", r#"["0", ["live", "1"]]"#),
        ("HINCRBY h f1 1", "1"),
        ("HSET h f2 1 f3 1", "2"),
        ("HDEL h f4 f5", "0"),
        ("HPERSIST h FIELDS 2 f6 f7", "[-2, -2]"),
    ]);
    assert!(s.engine.store().stats.expired_fields < 1500);
}

#[test]
fn repeated_counting_does_not_walk_over_the_same_expired_fields() {
    let mut s = Server::new();
    let pairs: String = (0..20_000).map(|i| format!(" f{i} 5")).collect();
    s.run(&format!("HSETEX h PX 10 FIELDS 20000{pairs}"));
    s.run("HSET h live 1");
    s.pass(20);
    (0..60).for_each(|_| s.check(&[("HLEN h", "1")]));
    assert_eq!(s.engine.store().stats.expired_fields, 20_000);
}
