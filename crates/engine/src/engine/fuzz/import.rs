//! Any lines as the requests of an import stream, to a cache that has keys of its own.

use super::{STRING_BYTES_MAX, Side};
use crate::clients::ClientFlags;
use crate::routing::{Node, NodeIndex, Routes};
use base::slots::{SlotSet, slot_of};
use options::Config;

const MAXMEMORY: u64 = 1_000_000;
const OWN_KEYS: [&str; 2] = ["{own}a", "{own}b"];

/// The size that a request announces, if it has the form that our sources write.
fn announced(line: &[u8]) -> Option<u64> {
    let digits = str::from_utf8(line.strip_prefix(b"CLUSTER SYNCSLOTS CAPA memory=")?).ok()?;
    let size: i64 = digits.parse().ok()?;
    u64::try_from(size).ok().filter(|size| size.to_string() == digits)
}

/// The entry of the fuzz target `import_stream`.
///
/// # Panics
/// If a size above `maxmemory` is accepted, or the stream changes a key outside its slots.
pub fn fuzz_import(data: &[u8]) {
    let mut config = Config::default();
    let options = format!("cluster-enabled yes\nmaxmemory {MAXMEMORY}\nmaxmemory-policy allkeys-lru\n");
    config.load(options.as_bytes(), &mut |_| Err("no files here".into())).expect("these are options");
    let mut target = Side::with_config(config);
    target.engine.core.config.proto_max_bulk_len.0 = STRING_BYTES_MAX;
    let own_slot = slot_of(OWN_KEYS[0].as_bytes());
    let imported: SlotSet = (0..16384).filter(|slot| *slot != own_slot).collect();
    let mut routes = Routes::new(Node::default());
    let source = routes.add_node(Node::default());
    routes.assign(&[own_slot].into_iter().collect(), NodeIndex::MYSELF);
    routes.assign(&imported, source);
    target.engine.cluster.set_routes(&mut target.engine.core, routes);
    for key in OWN_KEYS {
        target.send(1, &["SET", key, "mine"]);
    }
    target.engine.cluster.import_from(&mut target.engine.core, target.clients[0], imported);
    for line in data.split(|byte| *byte == b'\n').take(64) {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        target.send(0, &words);
        let failures = target.engine.cluster.take_move_news().unwrap_or_default().failed;
        if announced(line).is_some_and(|size| size > MAXMEMORY) {
            assert!(
                failures.iter().any(|(_, why)| why.starts_with(crate::error::IMPORT_OUT_OF_MEMORY)),
                "{failures:?}"
            );
        }
        // The server would close the stream.
        if !failures.is_empty() || !target.engine.core.clients[target.clients[0]].flags.any(ClientFlags::IMPORT) {
            break;
        }
    }
    for key in OWN_KEYS {
        assert!(target.engine.core.store.keyspace.db(0).get(key.as_bytes()).is_some(), "{key} is gone");
    }
}
