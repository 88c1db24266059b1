//! The words that commands, lists and records have in common.

use alloc::string::String;
use base::num::parse_i64;
use base::slots::SLOTS;

/// An argument as part of an error.
pub fn shown(word: &[u8]) -> String {
    String::from_utf8_lossy(&word[..word.len().min(128)]).into_owned()
}

pub fn parse_slot(word: &[u8]) -> Option<u16> {
    let slot = parse_i64(word)?;
    (0..SLOTS as i64).contains(&slot).then_some(slot as u16)
}
