//! What several sets have in common, have together, or one has more than others.
//!
//! Members are given one after another as they are found; only a stored result is built. A member is looked for in as
//! few sets as possible:
//!
//! ```text
//! intersection   each member of the smallest set, in the others from the next smallest on
//! union          all of the largest set, then of the next largest what is in none before it, …
//! difference     each member of the first set, in the others from the largest on;
//!                or, where that would be more work than reading all sets once, in one set made of all the others
//! ```

use super::bulk_elem;
use super::options::{is, numbered_keys, within};
use crate::clients::big_reads::Cancel;
use crate::commands::Handler::{Read, Write};
use crate::commands::{ReadCall, WriteCall};
use crate::error::{self, Result};
use crate::store::Reader;
use base::listpack::Elem;
use base::num::I64_TEXT_MAX;
use keyspace::{Limits, Set, Value};
use options::notify::Classes;
use resp::Args;
use std::ops::ControlFlow;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("sdiff", Read(|e, a| reply(e, a, Operation::Difference))),
    ("sdiffstore", Write(|e, a| store(e, a, Operation::Difference))),
    ("sinter", Read(|e, a| reply(e, a, Operation::Intersection))),
    ("sintercard", Read(sintercard)),
    ("sinterstore", Write(|e, a| store(e, a, Operation::Intersection))),
    ("sunion", Read(|e, a| reply(e, a, Operation::Union))),
    ("sunionstore", Write(|e, a| store(e, a, Operation::Union))),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    Intersection,
    Union,
    Difference,
}

impl Operation {
    /// Returns about how many members the operation visits. For an intersection it moves the smallest set to the front.
    fn prepare(self, sets: &mut [Option<&Set>]) -> usize {
        let mut lens = sets.iter().map(|set| set.map_or(0, Set::len));
        match self {
            Self::Intersection => {
                let (at, len) = lens.enumerate().min_by_key(|(_, len)| *len).expect("there is at least one key");
                sets.swap(0, at);
                len
            }
            Self::Union => lens.sum(),
            Self::Difference => lens.next().unwrap_or(0),
        }
    }
}

/// From so many sets on a union is built as one set rather than found by looking into all that came before.
const UNION_SETS_MAX: usize = 4;

/// Looks at every key once, as a read; an error where one holds no set.
fn check<'a>(store: &mut Reader, keys: impl Iterator<Item = &'a [u8]>) -> Result {
    for key in keys {
        store.set(key)?;
    }
    Ok(())
}

/// Whether `member`, whose text is `text`, is in a set.
fn holds(set: &Set, member: Elem<'_>, text: &[u8]) -> bool {
    match (set.as_intset(), member) {
        (Some(ints), Elem::Int(n)) => ints.contains(n),
        _ => set.contains(text),
    }
}

fn in_any(sets: &[&Set], member: Elem<'_>) -> bool {
    let buffer = &mut [0; I64_TEXT_MAX];
    let text = member.as_bytes(buffer);
    sets.iter().any(|set| holds(set, member, text))
}

/// Gives each member of the intersection once, until `give` has enough or `visits_max` members have been tried. The members come
/// from the first set, which [`Operation::prepare`] has chosen.
fn intersection(
    sets: &[Option<&Set>],
    visits_max: usize,
    cancel: &Cancel,
    mut give: impl FnMut(Elem<'_>) -> ControlFlow<()>,
) {
    let Some((Some(smallest), rest)) = sets.split_first() else { return };
    let mut others = Vec::with_capacity(rest.len());
    for set in rest {
        match set {
            None => return,
            Some(set) if std::ptr::eq(*set, *smallest) => {}
            Some(set) => others.push(*set),
        }
    }
    others.sort_by_key(|set| set.len());
    others.dedup_by(|a, b| std::ptr::eq(*a, *b));
    for member in cancel.until(smallest.iter().take(visits_max)) {
        let buffer = &mut [0; I64_TEXT_MAX];
        let text = member.as_bytes(buffer);
        if others.iter().all(|set| holds(set, member, text)) && give(member).is_break() {
            return;
        }
    }
}

/// Gives each member of the union once.
fn union(sets: &[Option<&Set>], limits: &Limits, cancel: &Cancel, mut give: impl FnMut(Elem<'_>)) -> Option<Set> {
    let mut sets: Vec<&Set> = sets.iter().flatten().copied().collect();
    sets.sort_by_key(|set| std::cmp::Reverse(set.len()));
    sets.dedup_by(|a, b| std::ptr::eq(*a, *b));
    if sets.len() > UNION_SETS_MAX {
        let all = union_set(&sets, limits, cancel);
        for member in cancel.until(all.iter()) {
            give(member);
        }
        return Some(all);
    }
    for (i, set) in sets.iter().enumerate() {
        for member in cancel.until(set.iter()) {
            if !in_any(&sets[..i], member) {
                give(member);
            }
        }
    }
    None
}

/// The union as a set of its own.
fn union_set(sets: &[&Set], limits: &Limits, cancel: &Cancel) -> Set {
    let mut all = Set::new();
    for member in cancel.until(sets.iter().flat_map(|set| set.iter())) {
        all.insert(member.as_bytes(&mut [0; I64_TEXT_MAX]), limits);
    }
    all
}

/// Gives each member of the first set that is in none of the others.
fn difference(sets: &[Option<&Set>], limits: &Limits, cancel: &Cancel, mut give: impl FnMut(Elem<'_>)) -> Option<Set> {
    let Some((Some(first), others)) = sets.split_first() else { return None };
    let mut others: Vec<&Set> = others.iter().flatten().copied().collect();
    if others.iter().any(|set| std::ptr::eq(*set, *first)) {
        return None;
    }
    others.sort_by_key(|set| std::cmp::Reverse(set.len()));
    let all: usize = first.len() + others.iter().map(|set| set.len()).sum::<usize>();
    // Looking costs less than adding, and often ends with the first set.
    if first.len().saturating_mul(others.len() + 1) / 2 <= all {
        for member in cancel.until(first.iter()) {
            if !in_any(&others, member) {
                give(member);
            }
        }
        return None;
    }
    let others = union_set(&others, limits, cancel);
    for member in cancel.until(first.iter()) {
        if !in_any(&[&others], member) {
            give(member);
        }
    }
    Some(others)
}

/// Gives each member of the result once; a set that was made on the way is returned to be freed.
fn each(
    operation: Operation,
    sets: &[Option<&Set>],
    limits: &Limits,
    cancel: &Cancel,
    mut give: impl FnMut(Elem<'_>),
) -> Option<Set> {
    match operation {
        Operation::Union => union(sets, limits, cancel, give),
        Operation::Difference => difference(sets, limits, cancel, give),
        Operation::Intersection => {
            intersection(sets, usize::MAX, cancel, |member| {
                give(member);
                ControlFlow::Continue(())
            });
            None
        }
    }
}

fn reply(e: &mut ReadCall, a: &Args, operation: Operation) -> Result {
    check(&mut e.store, a.iter_from(1))?;
    let limits = e.store.limits;
    let (store, out) = (&e.store, &mut *e.out);
    let mut sets: Vec<Option<&Set>> = a.iter_from(1).map(|key| store.set_at(key)).collect();
    if e.caller.hands_over(operation.prepare(&mut sets)) {
        return Ok(());
    }
    let (cancel, mut made) = (e.caller.cancel(), None);
    out.counted(resp::Out::set, |out| {
        let mut n = 0;
        made = each(operation, &sets, &limits, cancel, |member| {
            bulk_elem(out, member);
            n += 1;
        });
        n
    });
    if let Some(set) = made {
        e.store.discard_value(Value::Set(set));
    }
    Ok(())
}

/// The set that a *STORE command stores.
fn result(operation: Operation, sets: &[Option<&Set>], limits: &Limits) -> (Set, Option<Set>) {
    let packed = || Set::for_members(b"", b"no integer", 0, limits);
    let mut result = match operation {
        Operation::Union => {
            let sets: Vec<&Set> = sets.iter().flatten().copied().collect();
            return (union_set(&sets, limits, &Cancel::default()), None);
        }
        Operation::Difference => Set::new(),
        Operation::Intersection => {
            if sets[0].is_some_and(|set| set.as_intset().is_some()) {
                Set::new()
            } else {
                packed()
            }
        }
    };
    let made = each(operation, sets, limits, &Cancel::default(), |member| {
        result.insert(member.as_bytes(&mut [0; I64_TEXT_MAX]), limits);
    });
    if operation == Operation::Intersection {
        result.pack_ints(limits);
    }
    (result, made)
}

fn store(e: &mut WriteCall, a: &Args, operation: Operation) -> Result {
    let to = &a[1];
    check(&mut Reader::new(e.store), a.iter_from(2))?;
    let mut sets: Vec<Option<&Set>> = a.iter_from(2).map(|key| e.store.set_at(key)).collect();
    operation.prepare(&mut sets);
    let (set, made) = result(operation, &sets, &e.store.limits);
    if let Some(made) = made {
        e.store.discard_value(Value::Set(made));
    }
    let len = set.len();
    if len > 0 {
        let event = match operation {
            Operation::Intersection => "sinterstore",
            Operation::Union => "sunionstore",
            Operation::Difference => "sdiffstore",
        };
        e.store.expire_if_due(to);
        e.store.insert(to, Value::Set(set), None);
        e.store.changed(Classes::SET, event, to, 1);
    } else if e.store.delete_unread(to) {
        e.store.changed(Classes::GENERIC, "del", to, 1);
    }
    e.out.int(len as i64);
    Ok(())
}

fn sintercard(e: &mut ReadCall, a: &Args) -> Result {
    let keys = numbered_keys(a, 1)?.ok_or(error::NUMKEYS_TOO_LARGE)?;
    let mut limit = 0;
    let mut words = a.iter_from(2 + keys.len());
    while let Some(word) = words.next() {
        let number = words.next().ok_or(error::SYNTAX)?;
        if !is(word, "LIMIT") {
            return Err(error::SYNTAX);
        }
        limit = within(number, 0..=i64::MAX, "ERR LIMIT can't be negative")? as usize;
    }
    check(&mut e.store, keys.iter().copied())?;
    let mut sets: Vec<Option<&Set>> = keys.iter().map(|key| e.store.set_at(key)).collect();
    let elements = Operation::Intersection.prepare(&mut sets);
    let count = |visits_max, cancel: &Cancel| {
        let mut n = 0;
        intersection(&sets, visits_max, cancel, |_| {
            n += 1;
            if n == limit { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        });
        n
    };
    if let Some(n) = e.caller.count_or_hand_over(elements, limit, count) {
        e.out.int(n as i64);
    }
    Ok(())
}
