//! All users, indexed by name and by the ID that clients hold.

use super::user::User;
use slab::Slab;
use std::collections::btree_map::{BTreeMap, Entry};

/// The ID of a user in [`Users`]. A deleted user's ID may be reused, so no client may keep it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct UserId(u32);

impl UserId {
    /// The default user, which always exists. Clients use it until they log in as another.
    pub const DEFAULT: Self = Self(0);
}

/// The name of the default user.
pub const DEFAULT_NAME: &[u8] = b"default";

/// All users.
#[derive(Clone, Debug)]
pub struct Users {
    slots: Slab<(Box<[u8]>, User)>,
    by_name: BTreeMap<Box<[u8]>, UserId>,
}

impl Users {
    /// A table with only the default user.
    pub fn new(default: User) -> Self {
        let mut users = Self { slots: Slab::new(), by_name: BTreeMap::new() };
        let id = users.set(DEFAULT_NAME, default);
        assert_eq!(id, UserId::DEFAULT, "the first user gets the first number");
        users
    }

    /// The user with this name.
    pub fn find(&self, name: &[u8]) -> Option<UserId> {
        self.by_name.get(name).copied()
    }

    /// The name of a user.
    pub fn name(&self, id: UserId) -> &[u8] {
        &self.slots[id.0 as usize].0
    }

    /// The user with this ID. Panics if the user has been deleted.
    #[inline]
    pub fn get(&self, id: UserId) -> &User {
        &self.slots[id.0 as usize].1
    }

    /// The user with this name and the password with this hash. An unknown name takes as long as a wrong password.
    pub fn log_in(&self, name: &[u8], hash: &super::PasswordHash) -> Option<UserId> {
        let id = self.find(name);
        let may = self.get(id.unwrap_or(UserId::DEFAULT)).may_log_in_by_hash(hash);
        id.filter(|_| may)
    }

    /// The default user.
    #[inline]
    pub fn default_user(&self) -> &User {
        self.get(UserId::DEFAULT)
    }

    /// Inserts or replaces the user with this name.
    pub fn set(&mut self, name: &[u8], user: User) -> UserId {
        match self.by_name.entry(name.into()) {
            Entry::Occupied(known) => {
                self.slots[known.get().0 as usize].1 = user;
                *known.get()
            }
            Entry::Vacant(place) => {
                let id = self.slots.insert((name.into(), user));
                *place.insert(UserId(u32::try_from(id).expect("users take memory: there are far less than 2^32")))
            }
        }
    }

    /// Deletes a user, but never the default one.
    pub fn remove(&mut self, name: &[u8]) -> Option<UserId> {
        if name == DEFAULT_NAME {
            return None;
        }
        let id = self.by_name.remove(name)?;
        self.slots.remove(id.0 as usize);
        Some(id)
    }

    /// All users, in the order of their names.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], &User)> {
        self.by_name.iter().map(|(name, id)| (&**name, self.get(*id)))
    }
}
