//! `LMOVEM` and `BLMOVEM`: moving several elements from one list to another.
//!
//! Older replicas know neither, so they get the pop and the pushes that a move amounts to.

use super::lists::{End, drop_end, popped};
use super::options::{is, timeout_ms, within};
use crate::clients::blocking::{InVain, KeyWait};
use crate::commands::Handler::{Write, WriteOrWait};
use crate::commands::WriteCall;
use crate::error::{self, Result};
use crate::store::{KeyKind, Store, Wake};
use base::listpack::Elem;
use keyspace::Value;
use options::notify::Classes;
use resp::Args;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[("blmovem", WriteOrWait(blmovem)), ("lmovem", Write(lmovem))];

/// The most elements in one push for replicas.
const PUSH_ELEMENTS_MAX: usize = 1024;

/// What a request asks for.
struct Move<'a> {
    from: &'a [u8],
    to: &'a [u8],
    from_end: End,
    to_end: End,
    count: usize,
    /// Nothing moves unless the source has `count` elements.
    is_exact: bool,
    /// The elements keep their order (`BULK`). Otherwise they are pushed in the order in which they were popped (`OBO`).
    keeps_order: bool,
}

impl<'a> Move<'a> {
    /// Reads `source destination end end`, and from `options_at` on `[COUNT|EXACTLY n OBO|BULK]`.
    fn read(a: &Args<'a>, options_at: usize) -> Result<Self> {
        let words: Vec<&[u8]> = a.iter().collect();
        let one = Self {
            from: words[1],
            to: words[2],
            from_end: End::parse(words[3])?,
            to_end: End::parse(words[4])?,
            count: 1,
            is_exact: false,
            keeps_order: false,
        };
        let (selector, count, order) = match words[options_at..] {
            [] => return Ok(one),
            [selector, count, order] => (selector, count, order),
            _ => return Err(error::SYNTAX),
        };

        let is_exact = is(selector, "EXACTLY");
        let keeps_order = is(order, "BULK");
        if !(is_exact || is(selector, "COUNT")) || !(keeps_order || is(order, "OBO")) {
            return Err(error::SYNTAX);
        }
        let count = within(count, 1..=i64::MAX, "ERR count should be greater than 0")? as usize;
        Ok(Self { count, is_exact, keeps_order, ..one })
    }

    /// Moves the elements, and replies with them. Returns false, without a reply, if there are too few.
    ///
    /// All elements are popped before the first is pushed, also within one list.
    fn run(&self, e: &mut WriteCall) -> Result<bool> {
        let Some(len) = e.store.list(self.from)?.map(|list| list.len()) else { return Ok(false) };
        if self.is_exact && len < self.count {
            return Ok(false);
        }
        e.store.holds(self.to, KeyKind::List)?;

        let limits = e.store.limits;
        let count = self.count.min(len);
        let source = e.store.list_mut(self.from)?.expect("it was just seen");
        let mut elements: Vec<Vec<u8>> = match self.from_end {
            End::Left => source.iter().take(count).map(Elem::to_vec).collect(),
            End::Right => source.iter_back_from(len - 1).take(count).map(Elem::to_vec).collect(),
        };
        // Popping and pushing at the same end turns the elements around.
        if self.keeps_order && self.from_end == self.to_end {
            elements.reverse();
        }

        let offcuts = drop_end(source, self.from_end, count, &limits);
        let target = if self.from == self.to { source } else { e.store.list_or_new(self.to)? };
        for element in &elements {
            self.to_end.push(target, element, &limits);
        }
        for list in offcuts.into_heavy() {
            e.store.discard_value(Value::List(list));
        }

        // The change is counted once, as the pop.
        e.store.changed(Classes::LIST, self.to_end.pushed(), self.to, 0);
        popped(e.store, self.from, self.from_end, count, count == len && self.from != self.to);
        self.propagate(e.store, &elements, count == len);

        if self.to_end == End::Left {
            elements.reverse();
        }
        e.out.array(count);
        for element in &elements {
            e.out.bulk(element);
        }
        Ok(true)
    }

    /// `elements` are in the order in which they were pushed.
    fn propagate(&self, store: &mut Store, elements: &[Vec<u8>], takes_all: bool) {
        let count = elements.len().to_string();
        let pop =
            |store: &mut Store, end: End| store.fx.rewrite(store.db, &[end.pop_command(), self.from, count.as_bytes()]);
        let push = |store: &mut Store| {
            for chunk in elements.chunks(PUSH_ELEMENTS_MAX) {
                let mut words = vec![self.to_end.push_command(), self.to];
                words.extend(chunk.iter().map(Vec::as_slice));
                store.fx.rewrite(store.db, &words);
            }
        };

        if takes_all && self.from == self.to {
            // A list that is empty in between would lose its expiry.
            push(store);
            pop(store, self.to_end.opposite());
        } else {
            pop(store, self.from_end);
            push(store);
        }
    }
}

/// `LMOVEM source destination LEFT|RIGHT LEFT|RIGHT [COUNT|EXACTLY n OBO|BULK]`
fn lmovem(e: &mut WriteCall, a: &Args) -> Result {
    if !Move::read(a, 5)?.run(e)? {
        e.out.null();
    }
    Ok(())
}

/// `BLMOVEM source destination LEFT|RIGHT LEFT|RIGHT timeout [COUNT|EXACTLY n OBO|BULK]`
fn blmovem(e: &mut WriteCall, a: &Args) -> Result<Option<KeyWait>> {
    let wanted = Move::read(a, 6)?;
    let timeout = timeout_ms(&a[5])?;
    if wanted.run(e)? {
        return Ok(None);
    }

    // A list that exists, but is too short, is not signalled when it grows.
    let wake = if wanted.is_exact { Wake::Changes } else { Wake::Holds(KeyKind::List) };
    Ok(Some(KeyWait::new(a, &[wanted.from], wake, timeout, InVain::Null)))
}
