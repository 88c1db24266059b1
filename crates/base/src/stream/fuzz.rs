//! The fuzzer's way into nodes of streams. Each byte of the input is one element, so that mutations keep the listpack itself valid.

use alloc::vec::Vec;

use super::{NewEntry, Node, StreamId};
use crate::listpack::{Elem, Listpack};

/// Panics if a node that was accepted cannot be read, changed and written.
pub(crate) fn fuzz_node(data: &[u8]) {
    let elem = |byte: &u8| match byte {
        100 => Elem::Bytes(b"text"),
        101 => Elem::Bytes(&[b'x'; 200]),
        102 => Elem::Int(i64::MAX),
        103 => Elem::Int(i64::MIN),
        _ => Elem::Int(byte.cast_signed().into()),
    };
    let listpack: Listpack = data.iter().take(256).map(elem).collect();
    let base = StreamId { ms: 5, seq: 5 };
    let Ok(mut node) = Node::from_listpack(base, &listpack) else { return };
    assert_eq!(node.to_listpack(), listpack.as_bytes());
    if let Some(id) = node.last_added_id().successor() {
        node.push(id, &NewEntry::new([(&b"text"[..], &b"1"[..])].into_iter()).expect("it is small"));
    }
    let mut ids: Vec<_> = node.entries().map(|entry| entry.id).collect();
    while let Some(&id) = ids.get(ids.len() / 2) {
        assert!(node.entries().rev().map(|entry| entry.id).eq(ids.iter().rev().copied()));
        assert!(node.entries().all(|entry| entry.fields().last().is_some()));
        assert_eq!(node.entries().starting_at(id).count(), node.entries().starting_near_end_at(id).count());
        assert!(node.delete(id) && !node.delete(id));
        ids.remove(ids.len() / 2);
        let written = Listpack::validate(node.to_listpack()).expect("a node is a listpack");
        assert_eq!(Node::from_listpack(base, &written).map(|again| again.live()), Ok(ids.len()));
    }
}
