//! Geospatial commands, to the last digit and in the same order.

use crate::grammars::compare::{Oracle, compare};
use crate::support::Server;

/// Results go to `d`, which is not searched: distances as scores would put many members in one place, and the order of ties is open.
const RULES: &str = r#"
    $key = a | b | d
    $source = a | a | b
    $probe = ZRANGE @ 0 -1 WITHSCORES | OBJECT ENCODING @
    $request = GEOADD $source 2*$flag $place | GEOADD $source 5*$place | $rare | $read | $search | $search | $search | $store
    $rare = DEL b | SET b x | DEL b d | ZADD d $score m1 | GEOADD d $corner m1 | GEOADD $key $bad $bad m^1..2 $junk | $search $junk
    $rare = GEOSEARCH $source 2*$part | GEOSEARCH $source 3*$part | GEOADD a NX CH CH | $store $junk | GEOPOS d m1 | GEOHASH d m1
    $read = GEOPOS $key 3*$member | GEOHASH $key 3*$member | GEODIST $source 2*$member $unit | GEODIST a 2*$member | GEOPOS $key
    $search = GEOSEARCH $source $from $by $options | GEOSEARCH $source $by $options $from
    $search = GEORADIUS^$ro $source $center $size $unit $options | GEORADIUSBYMEMBER^$ro $source $member $size $unit $options
    $store = GEOSEARCHSTORE d $source $from $by $limit | GEOSEARCHSTORE d $source $from $by STOREDIST
    $store = GEORADIUS^$ro $source $center $size $unit $limit $into | GEORADIUSBYMEMBER $source $member $size $unit 2*$into
    $into = STORE d | STOREDIST d
    $ro = | _RO
    $flag = | | | NX | XX | ch
    $member = m^0..20 | m^0..300 | 0..9
    $place = $point $member
    $point = -180~180 -85~85 | 13~14 52~53 | 13.4~13.5 52.4~52.5 | -1~1 -1~1 | 179~180 -70~-65 | -180~-179 -70~-65 | -180~180 80~85.05
    $corner = 180 85.05112878 | -180 -85.05112878 | 0 0 | 180 -67
    $center = $point | $point | $point | $corner
    $from = FROMMEMBER $member | FROMLONLAT $center
    $by = BYRADIUS $size $unit | BYBOX $size $size $unit
    $part = $from | $by | BYRADIUS $bad m | BYBOX $bad $bad yd | FROMLONLAT $bad $bad | WITHDIST ASC
    $size = 0..2 | 0~10 | 0~200 | 0~200 | 0~5000 | 0~5000 | 0~50000
    $unit = m | km | KM | ft | mi
    $options = $limit 2*$with
    $limit = | | ASC | DESC | COUNT 1..9 | COUNT 1..9 DESC | COUNT 1..9 ANY | ANY COUNT 1..9 ASC
    $with = | WITHDIST | WITHHASH | withcoord
    $junk = ANY | COUNT | COUNT -1..0 | COUNT x | STORE | STOREDIST | WITHDIST | 181 0 m | x
    $bad = x | "" | -1 | 181 | 86 | nan | inf | -inf | 1e300
    $score = -1 | 0.5 | 1e17 | 1e19 | 1e300 | inf | -inf
"#;

#[test]
fn geo_matches_redis() {
    compare("geo", &[RULES], Oracle::Redis7, Oracle::Redis7);
}

#[test]
fn results_that_a_replica_might_compute_differently_are_propagated_as_scores() {
    let mut s = Server::new();
    s.run("GEOADD k NX 13.361389 38.115556 Palermo");
    s.run("GEORADIUS k 15 37 200 km COUNT 1 STORE d");
    let stored = "ZADD d 3479099956230698 Palermo";
    assert_eq!(s.effects(), ["ZADD k NX 3479099956230698 Palermo", "MULTI", "UNLINK d", stored, "EXEC"]);
}
