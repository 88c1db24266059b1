//! A scan whose calls each take a new connection, as from a pool.

use crate::support::client::{text, texts};
use crate::support::groups::shop::Shop;
use std::collections::BTreeSet;

fn scan(shop: &Shop, cursor: u64) -> (u64, Vec<String>) {
    let reply = shop.app(0).call(&["SCAN", &cursor.to_string(), "COUNT", "500"]);
    (text(&reply.elements()[0]).parse().unwrap(), texts(&reply.elements()[1]))
}

#[test]
fn the_primaries_of_a_quorum_tag_their_cursors_in_turn_so_a_pool_misses_no_key() {
    let shop = Shop::founded(3, &["--no-tls"]);
    shop.app(0).call(&["EVAL", "for i = 1, 1000 do redis.call('SET', i, '') end", "0"]);
    assert!(scan(&shop, 0).0 < 1 << 31);

    for _ in 0..2 {
        let (mut cursor, keys) = scan(&shop, 0);
        let epoch: u64 = shop.info(shop.primary(), "quorum_epoch").parse().unwrap();
        assert_eq!(cursor % 128, epoch % 127 + 1, "a random tag can be that of the last primary");

        shop.run(&["group", "failover"]).expect(0, &[]);
        let mut seen = BTreeSet::from_iter(keys);
        while cursor != 0 {
            let (next, keys) = scan(&shop, cursor);
            seen.extend(keys);
            cursor = next;
        }
        assert_eq!(seen.len(), 1000);
    }
}
