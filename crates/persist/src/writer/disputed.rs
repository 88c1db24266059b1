//! Writes values that have an element whose listpack entry servers disagree on: see [`Backlen`].
//!
//! Every type but the stream has an encoding without a listpack, which all servers read. For a stream the caller has to know the reader.

use base::listpack::{Backlen, Elem, Listpack, has_disputed, is_disputed};
use base::num::{I64_TEXT_MAX, parse_f64_saturating};

use super::{Result, Sink, SinkError, Writer};
use crate::visitor::KeyMeta;
use alloc::format;
use alloc::vec::Vec;

fn parsed(listpack: &[u8]) -> Result<Listpack> {
    Listpack::validate(listpack).map_err(|error| SinkError::new(format!("{error}")))
}

fn disputed_text(elem: Elem<'_>) -> Option<&[u8]> {
    match elem {
        Elem::Bytes(text) => is_disputed(text).then_some(text),
        Elem::Int(_) => None,
    }
}

/// The nodes for these elements of a list: each disputed one by itself, and the runs between them.
fn runs<'a>(items: &'a [Elem<'a>]) -> impl Iterator<Item = &'a [Elem<'a>]> {
    items.chunk_by(|left, right| disputed_text(*left).is_none() && disputed_text(*right).is_none())
}

/// How many nodes [`Writer::list_packed_node`] writes for this listpack.
///
/// # Errors
/// The bytes are no listpack.
pub fn list_nodes_of(listpack: &[u8]) -> Result<u64> {
    if !has_disputed(listpack) {
        return Ok(1);
    }
    Ok(runs(&parsed(listpack)?.iter().collect::<Vec<_>>()).count() as u64)
}

impl<K: Sink> Writer<K> {
    /// Chooses the form for the disputed entries of streams. It is the long one otherwise.
    pub fn set_backlen(&mut self, backlen: Backlen) {
        self.backlen = backlen;
    }

    pub(super) fn list_nodes_apart(&mut self, listpack: &[u8]) -> Result {
        for run in runs(&parsed(listpack)?.iter().collect::<Vec<_>>()) {
            match disputed_text(run[0]) {
                Some(text) => self.list_plain_node(text)?,
                None => self.list_packed_node(run.iter().copied().collect::<Listpack>().as_bytes())?,
            }
        }
        Ok(())
    }

    pub(super) fn unpacked_hash(&mut self, meta: &KeyMeta<'_>, listpack: &[u8]) -> Result {
        let pairs = parsed(listpack)?;
        self.hash_begin(meta, pairs.len() as u64 / 2)?;
        let mut elems = pairs.iter();
        while let (Some(field), Some(value)) = (elems.next(), elems.next()) {
            self.hash_field(field.as_bytes(&mut [0; I64_TEXT_MAX]), value.as_bytes(&mut [0; I64_TEXT_MAX]))?;
        }
        Ok(())
    }

    pub(super) fn unpacked_zset(&mut self, meta: &KeyMeta<'_>, listpack: &[u8]) -> Result {
        let pairs = parsed(listpack)?;
        self.zset_begin(meta, pairs.len() as u64 / 2)?;
        let mut elems = pairs.iter();
        while let (Some(score), Some(member)) = (elems.next_back(), elems.next_back()) {
            let score = parse_f64_saturating(score.as_bytes(&mut [0; I64_TEXT_MAX])).filter(|score| !score.is_nan());
            let score = score.ok_or(SinkError::new("a score is not a number"))?;
            self.zset_member(member.as_bytes(&mut [0; I64_TEXT_MAX]), score)?;
        }
        Ok(())
    }
}
