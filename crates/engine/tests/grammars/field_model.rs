//! Hash fields under a moving clock, beside a model: on a primary, on a replica whose clock is ahead, and in snapshots.

use crate::grammars::compare::{ask, take_effects};
use crate::support::{START_MS, Server, show};
use engine::clients::ClientFlags;
use engine::store::digest::Digest;
use keyspace::ValueRef;
use proptest::prelude::*;
use std::collections::BTreeMap;

/// Values and expiries by field.
type Fields = BTreeMap<u8, (i64, Option<i64>)>;
const FIELDS: u8 = 4;

fn assert_shows(server: &mut Server, model: &[Fields; 2]) {
    let now = server.engine.store().now_ms;
    for (key, fields) in model.iter().enumerate() {
        let live = |field| fields.get(&field).filter(|(_, at)| at.is_none_or(|at| at > now));
        let values: Vec<_> = (0..FIELDS).map(|f| live(f).map_or("nil".into(), |(n, _)| format!("\"{n}\""))).collect();
        let times: Vec<_> = (0..FIELDS).map(|f| live(f).map_or(-2, |(_, at)| at.map_or(-1, |at| at - now))).collect();
        assert_eq!(show(&server.run(&format!("HMGET {key} 0 1 2 3"))), format!("[{}]", values.join(", ")));
        assert_eq!(show(&server.run(&format!("HPTTL {key} FIELDS 4 0 1 2 3"))), format!("{times:?}"));
        assert_eq!(show(&server.run(&format!("HLEN {key}"))), (0..FIELDS).filter_map(live).count().to_string());
    }
}

/// The earliest expiry of each stored hash that has one.
fn earliest(server: &Server) -> Vec<i64> {
    let of_value = |value: ValueRef<'_>| {
        if let ValueRef::Hash(hash) = value { hash.expiries().map(|(_, at)| at).min() } else { None }
    };
    server.engine.store().current().trie().iter().filter_map(|entry| of_value(entry.value())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]
    #[test]
    fn fields_expire_as_in_the_model(steps in prop::collection::vec((0..18, 0..2usize, 0..FIELDS, 1..30i64), 1..80)) {
        let (mut s, mut replica, mut model) = (Server::new(), Server::new(), <[Fields; 2]>::default());
        let (link, reader) = (replica.client(), replica.first);
        replica.engine.clients_mut()[link].flags.set(ClientFlags::PRIMARY, true);
        replica.change_status(|status| status.is_replica = true);
        let (mut now, mut snapshots) = (START_MS, Vec::new());
        for (step, key, field, ms) in steps {
            let (fields, other) = (&mut model[key], 1 - key);
            match step {
                0..4 => {
                    s.run(&format!("HSETEX {key} PX {ms} FIELDS 1 {field} 1"));
                    fields.insert(field, (1, Some(now + ms)));
                }
                4 => {
                    s.run(&format!("HSET {key} {field} 2"));
                    fields.insert(field, (2, None));
                }
                5 | 6 => {
                    s.run(&format!("HINCRBY{} {key} {field} 1", if step == 5 { "" } else { "FLOAT" }));
                    fields.entry(field).or_default().0 += 1;
                }
                7 => {
                    s.run(&format!("HPEXPIRE {key} {ms} FIELDS 1 {field}"));
                    fields.entry(field).and_modify(|old| old.1 = Some(now + ms));
                }
                8 => {
                    s.run(&format!("HPERSIST {key} FIELDS 1 {field}"));
                    fields.entry(field).and_modify(|old| old.1 = None);
                }
                9 => {
                    s.run(&format!("HDEL {key} {field}"));
                    fields.remove(&field);
                }
                10 if !fields.is_empty() => {
                    s.run(&format!("RENAME {key} {other}"));
                    model[other] = std::mem::take(fields);
                }
                11 if !fields.is_empty() => {
                    s.run(&format!("COPY {key} {other} REPLACE"));
                    model[other] = fields.clone();
                }
                12 => {
                    s.run(&format!("SET {key} x"));
                    s.run(&format!("DEL {key}"));
                    fields.clear();
                }
                13 => {
                    while s.engine.store_mut().expire_some(0, 2) == 2 {}
                    s.engine.core.propagate_apart();
                    prop_assert!(earliest(&s).iter().all(|at| *at > now));
                }
                14 => snapshots.push((s.engine.store().keyspace.copy(), model.clone(), now)),
                15 => assert_shows(&mut s, &model),
                _ => {
                    now += ms;
                    s.pass(ms);
                    model.iter_mut().for_each(|fields| fields.retain(|_, (_, at)| at.is_none_or(|at| at > now)));
                }
            }
            replica.engine.core.set_time(now + 10);
            replica.first = link;
            take_effects(&mut s).iter().for_each(|effect| drop(ask(&mut replica, effect)));
            replica.first = reader;
            assert_shows(&mut replica, &model);
            prop_assert_eq!(s.engine.store().current().expiring_hashes(), earliest(&s).len());
        }
        prop_assert_eq!(Digest::of_data(&s.engine.store().keyspace), Digest::of_data(&replica.engine.store().keyspace));
        for (keyspace, model, then) in snapshots {
            s.engine.store_mut().replace_data(keyspace);
            s.engine.core.set_time(then);
            assert_shows(&mut s, &model);
        }
    }
}
