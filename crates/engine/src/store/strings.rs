//! Access to strings for commands that read or write a part of one.

use super::Store;
use crate::error::{Result, WRONG_TYPE};
use keyspace::{Entry, StrRef, ValueRef};

impl Store {
    /// The bytes of a string; digits of an integer go to `digits`.
    #[inline]
    pub fn string<'a>(&'a mut self, key: &[u8], digits: &'a mut [u8; 20]) -> Result<Option<&'a [u8]>> {
        match self.get(key).map(Entry::value) {
            None => Ok(None),
            Some(ValueRef::Bytes(bytes)) => Ok(Some(bytes)),
            Some(ValueRef::Int(n)) => Ok(Some(base::num::format_i64(n, digits))),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    /// As [`Store::string`] for a command that is going to change the key: the look is no read, so nothing is counted.
    pub fn string_to_change<'a>(&'a mut self, key: &[u8], digits: &'a mut [u8; 20]) -> Result<Option<&'a [u8]>> {
        match self.peek(key).map(Entry::value) {
            None => Ok(None),
            Some(ValueRef::Bytes(bytes)) => Ok(Some(bytes)),
            Some(ValueRef::Int(n)) => Ok(Some(base::num::format_i64(n, digits))),
            Some(_) => Err(WRONG_TYPE),
        }
    }

    /// Reads the string under a key; an integer is printed into `digits`.
    #[inline]
    pub fn str_ref<'a>(&'a mut self, key: &[u8], digits: &'a mut [u8; 20]) -> Result<Option<StrRef<'a>>> {
        self.get(key).map(|entry| entry.string(digits).ok_or(WRONG_TYPE)).transpose()
    }

    /// The entry of a key, whatever its type, to be changed. A missing key is created as an empty string.
    #[inline]
    pub fn entry_or_empty_string(&mut self, key: &[u8]) -> &mut Entry {
        self.entry_or_insert(key, || Entry::new_bytes(key, b"", None))
    }

    /// Reports a change for which Redis has no keyspace event. It is propagated, and watchers are told.
    pub fn changed_without_event(&mut self, key: &[u8]) {
        self.fx.changed(1);
        self.touch(key);
    }
}
