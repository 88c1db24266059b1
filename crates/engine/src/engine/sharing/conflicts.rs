//! What a change of a user notes for the other shards, and what becomes of two concurrent changes. [`shared`] finds the conflicts.

use super::users::{decode, encode};
use acl::rules::Terms;
use acl::{Right, User};
use shared::{ALL_RIGHTS, Conflict, Key};
use std::sync::Arc;

/// The notes of the rights that an edit takes from a user. `value` is the new entry.
pub(super) fn losses(name: &[u8], old: &User, new: &User, value: &[u8]) -> Vec<Key> {
    let note = |right: Right| match right {
        // Each loss of permissions is another one, and must not pass for one that the other shard knows.
        Right::Permissions => format!("{} {:016x}", right.word(), xxhash_rust::xxh3::xxh3_64(value)),
        Right::Login | Right::AnyPassword | Right::Password(_) => right.word(),
    };
    old.lost_in(new).into_iter().map(|right| Key::loss(name, note(right).as_bytes())).collect()
}

fn rights(notes: &[&[u8]]) -> Vec<Right> {
    let mut rights = Vec::new();
    for note in notes {
        match note.split(|byte| *byte == b' ').next().and_then(Right::parse) {
            Some(right) => rights.push(right),
            None if *note == ALL_RIGHTS => rights.extend([Right::AnyPassword, Right::Permissions]),
            // A right of a later release.
            None => rights.extend([Right::Login, Right::AnyPassword, Right::Permissions]),
        }
    }
    rights
}

/// The user that has lost what either side has lost. It is off if this release cannot read one of them.
pub(super) fn combine(conflict: Conflict) -> Arc<[u8]> {
    let user = match (decode(conflict.name, conflict.base), decode(conflict.name, conflict.other)) {
        (Ok(mut base), Ok(other)) => {
            base.take_losses(&rights(&conflict.base_lost), &other, &rights(&conflict.other_lost));
            base
        }
        (Err(_), _) | (_, Err(_)) => User::new(Terms::default()),
    };
    encode(&user).unwrap_or_default()
}
