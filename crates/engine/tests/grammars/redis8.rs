//! The commands and options of Redis 8.2 to 8.8, among older ones, beside Redis 8.8.
//!
//! `GRAMMAR_STEPS=100000` makes a million requests: five tests, in two protocols each.

use crate::grammars::compare::{Oracle, compare};
use crate::grammars::field_expiry;
use crate::support::Server;

/// The digests are those of `v`, `12` and the empty string.
const STRINGS: &str = r#"
    $key = a | b | c
    $probe = GET @ | PEXPIRETIME @
    $request = SET $key $value $option $if $get | SET $key $value $option $newer $after | DELEX $key $if | DIGEST $key | $increx | $increx | $old
    $request = SET $key $value $time | MSETEX 2 $key $value $key $value $after-all | $rare
    $old = GET $key | INCR $key | APPEND $key 1 | PEXPIRETIME $key | GETEX $key PERSIST | DELEX $key
    $rare = RPUSH $key x | DELEX $key $junk | DELEX $key $junk $junk | SET $key v $newer $newer | SET $key v $digest-if x | DELEX $key $digest-if x
    $if = IFEQ $value | $newer | $newer
    $newer = IFNE $value | $digest-if $digest
    $digest-if = IFDEQ | ifdne
    $digest = f7042be43fb80714 | 7ECD2E572C949F74 | 2d06800538d394c2 | zzzzzzzzzzzzzzzz
    $value = v | 12 | "" | -3..3 | 1.5 | $extreme
    $extreme = 9223372036854775807 | -9223372036854775808 | 9223372036854775800 | inf | 1e30
    $option = | | GET | KEEPTTL | $time | NX | XX
    $after = | | | NX | XX | GET
    $after-all = | NX | XX | KEEPTTL
    $get = | GET
    $time = | EXAT 9000000000..9000000009 | PXAT 9000000000123
    $increx = INCREX $key $by $bounds $saturate $expiry | INCREX $key $expiry $saturate $bounds $by | INCREX $key 3*$junk
    $by = | BYINT $number | BYINT -9..9 | BYFLOAT $float
    $bounds = | LBOUND $number | UBOUND $number | LBOUND -9..0 UBOUND $number | UBOUND $float
    $number = -9..20 | -9..20 | $extreme
    $float = 0.1 | -2.25 | 7 | -5~5 | $extreme
    $saturate = | SATURATE
    $expiry = | | $time | $time ENX | PERSIST | PXAT 1 | EXAT 1 ENX
    $junk = x | SATURATE | ENX | PERSIST | BYINT | BYINT 1 | BYFLOAT x | LBOUND x | UBOUND 5 | EX 0 | PX x | IFEQ | EX 9223372036854775807
"#;

#[test]
fn strings_match_and_an_old_redis_can_follow() {
    compare("strings", &[STRINGS], Oracle::Redis8, Oracle::Redis7);
}

const COMBINATIONS: &str = "
    $key = a | b | c | d
    $request = $bitop | $bitop | $bitop | SET $key $bytes | SETBIT $key $offset 1 | BITCOUNT $key | $other
    $other = DEL $key | LPUSH $key x | PEXPIREAT $key 9999999999999 | APPEND $key $bytes
    $bitop = BITOP $operation $key $key $more
    $operation = DIFF | diff1 | ANDOR | ONE | DIFF1 | andor | XOR | NOT
    $more = | $key | $key $key | 4*$key
    $bytes = -999..999 | foobar | ^3*$byte | ^70*$byte
    $byte = %00 | %FF | %10 | %A7
    $offset = 0..70 | 0..70 | 0..900 | 0..70000
    $probe = GET @ | PEXPIRETIME @ | ZRANGE z^@ 0 -1 WITHSCORES
    $request = ZADD $z $score $member | ZREM $z $member | SADD set $member | $combine WITHSCORES | $store
    $combine = $reply 1 $input $aggregate | $reply 2 2*$input WEIGHTS 2*$score $aggregate | $reply 3 3*$input $aggregate
    $store = $into $z 2 2*$input $aggregate | $into $z 2 2*$input $aggregate WEIGHTS 2*$score
    $reply = ZUNION | ZINTER
    $into = ZUNIONSTORE | ZINTERSTORE
    $aggregate = AGGREGATE COUNT | AGGREGATE count | AGGREGATE COUNT AGGREGATE MAX | AGGREGATE MIN AGGREGATE COUNT |
    $z = za | zb | zc
    $input = $z | $z | set
    $member = m^0..4
    $score = 1..9 | 0.5 | -2 | inf
";

#[test]
fn bit_operations_and_counted_unions_match_and_an_old_redis_can_follow() {
    compare("combinations", &[COMBINATIONS], Oracle::Redis8, Oracle::Redis7);
}

#[test]
fn hash_options_match_and_redis_can_follow() {
    compare("hashes", &[field_expiry::COMMON, field_expiry::REDIS], Oracle::Redis8, Oracle::Redis8);
}

#[test]
fn replicas_get_the_outcome_of_each_new_write() {
    let mut s = Server::new();
    for line in ["XADD s 1 f v", "XADD s 2 f v", "XADD s 3 f v", "XADD s 4 f v", "XGROUP CREATE s g 0"] {
        s.run(line);
    }
    s.run("XREADGROUP GROUP g c STREAMS s >");
    s.effects();
    for (request, effects) in [
        ("INCREX n BYINT 9 UBOUND 5 SATURATE PX 7", "SET n 5 PXAT 1700000000007"),
        ("INCREX n UBOUND 5", ""),
        ("DELEX n IFNE 4", "DEL n"),
        ("XACKDEL s g IDS 1 4", "MULTI; XACK s g 4-0; XDEL s 4-0; EXEC"),
        ("XDELEX s DELREF IDS 1 1", "MULTI; XACK s g 1-0; XDEL s 1-0; EXEC"),
        ("XTRIM s MINID ~ 3 DELREF", "MULTI; XACK s g 2-0; XTRIM s MAXLEN = 1; EXEC"),
        ("XADD s KEEPREF 5 f v", "XADD s 5-0 f v"),
        ("XCFGSET s IDMP-MAXSIZE 100", ""),
    ] {
        s.run(request);
        assert_eq!(s.effects().join("; "), effects, "{request}");
    }
}

/// Ids lie in the future, so that `*` gives the same on both sides and no token expires.
const STREAMS: &str = r#"
    $key = s | t
    $probe = XRANGE @ - + | XPENDING @ g - + 99 | XPENDING @ h - + 99
    $request = $add | $add | $add | $read | $read | $delete | $delete | $look | $manage
    $add = XADD $key $refs $new f v | XADD $key $new f v | XADD $key $refs $trim $new f v | XADD $key $trim $refs $new f v
    $new = 9000000000000-^%2A
    $refs = | KEEPREF | DELREF | ACKED | acked
    $trim = MAXLEN 0..12 | MAXLEN = 3..20 | MINID $id | MAXLEN ~ 0..12 | MAXLEN ~ 2 LIMIT 0..9
    $read = XREADGROUP GROUP $group $consumer $count $claim $noack STREAMS $key > | XREADGROUP $claim GROUP g c COUNT 1 STREAMS s t > >
    $count = | COUNT 1..3 | COUNT 1..3
    $claim = | CLAIM 0 | CLAIM 3000000
    $noack = | | | NOACK
    $delete = XDELEX $key $refs $ids | XACKDEL $key $group $refs $ids | XACKDEL $key $group $ids $refs | XTRIM $key $trim $refs
    $delete = XACK $key $group 3*$id | XDEL $key $id
    $look = XPENDING $key $group | XPENDING $key $group IDLE 3000000 - + 9 | XINFO GROUPS $key | XINFO STREAM $key | XINFO CONSUMERS $key $group
    $manage = XGROUP CREATE $key $group 0 | XCLAIM $key $group $consumer $idle 2*$id $how | XAUTOCLAIM $key $group $consumer $idle - COUNT 2 | $rare | $wrong
    $idle = 0 | 3000000
    $how = | JUSTID | FORCE | RETRYCOUNT 5
    $rare = DEL $key | DEL $key | COPY s t REPLACE | RENAME t s | XGROUP DELCONSUMER $key $group $consumer | XGROUP SETID $key $group $id | XGROUP DESTROY $key h
    $wrong = XDELEX $key 3*$junk | XACKDEL $key $group 3*$junk | XTRIM $key 2*$refs $trim $junk | XADD $key 2*$refs $new f v | XREADGROUP GROUP g c CLAIM $junk STREAMS s >
    $junk = x | -1 | IDS | IDS 0 | IDS 2 $id | IDS 1 x | $ids | ACKED
    $ids = IDS 1 $id | IDS 2 2*$id | ids 4 4*$id
    $id = 9000000000000-^0..9 | 9000000000000-^0..30
    $group = g | g | h
    $consumer = c | d
"#;

const STREAM_STATE: &str = r#"
    $probe = XINFO STREAM @ FULL COUNT 0
    $request = XNACK $key $group $mode $ids $nack | XNACK $key $group $mode $nack $ids | $idempotent | $idempotent | $settings
    $mode = SILENT | FAIL | fatal
    $nack = | | FORCE | RETRYCOUNT 0..3 | FORCE RETRYCOUNT 2
    $idempotent = XADD $key NOMKSTREAM $producer $refs %2A $fields | XADD $key $trim $producer NOMKSTREAM %2A $fields
    $producer = IDMP $name 0..4 | IDMPAUTO $name
    $name = p | q
    $fields = f 0..1 | f 1 g 2 | g 2 f 1 | f1 ""
    $settings = XCFGSET $key IDMP-MAXSIZE 1..3 | XCFGSET $key IDMP-DURATION 99..100 | XIDMPRECORD $key $name 0..4 $id | XINFO STREAM $key | $wrong
    $wrong = XNACK $key $group $mode 3*$junk | XNACK $key $group x $ids | XNACK $key $group FAIL $ids RETRYCOUNT $junk | XCFGSET $key 2*$setting
    $wrong = XADD $key NOMKSTREAM 2*$producer %2A f v | XADD $key $producer $new f v | XADD $key IDMP $empty $empty $new f v | XIDMPRECORD $key $empty $empty $id
    $setting = | x | IDMP-MAXSIZE | IDMP-MAXSIZE 0..2 | IDMP-MAXSIZE 10001 | IDMP-DURATION 86400..86401 | IDMP-DURATION x
    $empty = "" | p
"#;

#[test]
fn deletions_and_claims_match_and_an_old_redis_can_follow() {
    compare("streams", &[STREAMS], Oracle::Redis8, Oracle::Redis7);
}

#[test]
fn released_entries_and_idempotence_match_and_redis_can_follow() {
    compare("stream-state", &[STREAMS, STREAM_STATE], Oracle::Redis8, Oracle::Redis8);
}
