//! Collects the names of the source's keys that change: from its replication stream (`stream.rs`), or from keyspace notifications.
//! Notifications only save work, so none of their failures ends a copy.

use super::marker::is_marker;
use super::store::{Keys, Store};
use crate::migrate::node::Node;
use crate::migrate::say;
use client::{Connection, Failure, Refusal};
use resp::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Names beyond this size are left to the last pass.
const BYTES_MAX: usize = 64 << 20;
/// About what a name takes beside its bytes.
const NAME_OVERHEAD: usize = 64;

#[derive(Default)]
struct Changed {
    keys: BTreeMap<u32, BTreeSet<Vec<u8>>>,
    bytes: usize,
    has_heard: bool,
    /// Keys have changed whose names are missing here.
    has_unknown_change: bool,
}

#[derive(Clone, Default)]
pub struct Events(Arc<Mutex<Changed>>);

/// The database and the key of a notification of either kind.
fn named_key(message: &Value) -> Option<(u32, &[u8])> {
    let [_, _, Value::Bulk(channel), Value::Bulk(payload)] = message.elements() else { return None };
    let (kind, rest) = channel.split_at_checked("__keyspace@".len())?;
    let digits = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
    let (db, name) = (base::num::parse_i64(&rest[..digits])?.try_into().ok()?, rest[digits..].strip_prefix(b"__:")?);
    match kind {
        b"__keyspace@" => Some((db, name)),
        b"__keyevent@" => Some((db, payload)),
        _ => None,
    }
}

fn listen(node: &Node) -> Result<Connection, Failure> {
    let mut session = node.endpoint().open()?;
    // Without CONFIG nobody can ask which of the two kinds is on.
    Refusal::check("psubscribe", session.call(&["PSUBSCRIBE", "__key*@*__:*"])?)?;
    let connection = session.into_connection();
    connection.set_read_timeout(None)?;
    Ok(connection)
}

impl Events {
    /// The threads end with their connections, or with the process.
    pub fn subscribe(from: &Store) -> Self {
        let events = Self::default();
        for shard in &from.shards {
            let name = shard.node.to_string();
            let give_up = move |why: &str| {
                say(&format!(
                    "Note: The notifications of {name} are not followed ({why}), so the last pass has more to repair."
                ))
            };
            match listen(&shard.node) {
                Ok(connection) => {
                    let events = events.clone();
                    std::thread::spawn(move || give_up(&client::reason(&events.collect(connection))));
                }
                Err(Failure::Refused(refusal)) => give_up(&refusal.text),
                Err(failure) => give_up(&failure.to_string()),
            }
        }
        events
    }

    fn changed(&self) -> MutexGuard<'_, Changed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn collect(&self, mut connection: Connection) -> std::io::Error {
        loop {
            match connection.reply() {
                Ok(message) => self.handle(&message),
                Err(error) => return error,
            }
        }
    }

    /// Notes the key that a message of the subscription names, if it names one.
    pub fn handle(&self, message: &Value) {
        if let Some((db, key)) = named_key(message) {
            self.note(db, key);
        }
    }

    /// Notes that a key has changed.
    pub fn note(&self, db: u32, key: &[u8]) {
        if is_marker(db, key) {
            return;
        }
        let mut changed = self.changed();
        changed.has_heard = true;
        if changed.bytes >= BYTES_MAX {
            changed.has_unknown_change = true;
        } else if changed.keys.entry(db).or_default().insert(key.to_vec()) {
            changed.bytes += key.len() + NAME_OVERHEAD;
        }
    }

    /// Notes that any key may have changed.
    pub fn note_unknown_change(&self) {
        self.changed().has_unknown_change = true;
    }

    /// Whether the noted keys must be copied now, so that no name is dropped. Once one is missing, all keys are compared anyway.
    pub fn is_crowded(&self) -> bool {
        let changed = self.changed();
        changed.bytes >= BYTES_MAX / 2 && !changed.has_unknown_change
    }

    /// Whether keys have changed since the last call whose names were not noted. Only a comparison of all keys finds those.
    pub fn take_unknown_change(&self) -> bool {
        std::mem::take(&mut self.changed().has_unknown_change)
    }

    pub fn has_heard(&self) -> bool {
        self.changed().has_heard
    }

    /// The keys that were named since the last call, by database.
    pub fn take(&self) -> Vec<(u32, Keys)> {
        let mut changed = self.changed();
        changed.bytes = 0;
        std::mem::take(&mut changed.keys).into_iter().map(|(db, keys)| (db, keys.into_iter().collect())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_kinds_of_notification_name_their_key() {
        for (channel, payload, expected) in [
            ("__keyspace@12__:a__:b", "set", Some((12, "a__:b"))),
            ("__keyevent@0__:del", "k", Some((0, "k"))),
            ("__keyspace@__:k", "set", None),
            ("__keyspace@99999999999__:k", "set", None),
            ("__keyother@0__:k", "set", None),
            ("__key@0__:", "set", None),
        ] {
            let message = Value::Array(["pmessage", "*", channel, payload].map(|word| Value::Bulk(word.into())).into());
            assert_eq!(named_key(&message), expected.map(|(db, key)| (db, key.as_bytes())), "{channel}");
        }
    }
}
