//! SORT and SORT_RO: the elements of a list, set or sorted set in the order of themselves or of
//! what other keys say about them.

use super::options::{c_double, int};
use crate::commands::scan::slot_of_pattern;
use crate::commands::{ReadCall, WriteCall};
use crate::error::{self, Error, Result};
use crate::store::Reader;
use base::listpack::Elem;
use base::num::parse_f64;
use base::slots::slot_of;
use keyspace::{EntryRef, List, Value, ValueRef};
use options::notify::Classes;
use resp::Args;
use spec::sort_options::{SortOption, sort_options};
use std::cmp::Ordering;

/// The options of SORT.
#[derive(Default)]
struct Options<'a> {
    descending: bool,
    alpha: bool,
    limit: Option<(i64, i64)>,
    store: Option<&'a [u8]>,
    /// The pattern of keys to sort by; without a star in it nothing is sorted.
    by: Option<&'a [u8]>,
    /// Patterns of what is given in the place of each element.
    get: Vec<&'a [u8]>,
}

/// Whether a cluster would refuse this valid `SORT` for its `BY` or `GET`.
pub(crate) fn may_leave_slot(a: &Args) -> bool {
    Options::read(a, false, true, true).is_err() && Options::read(a, false, true, false).is_ok()
}

impl<'a> Options<'a> {
    /// `all_keys`: any key may be read. BY and GET make up names of keys, which nobody can look at before.
    fn read(a: &Args<'a>, read_only: bool, all_keys: bool, is_cluster: bool) -> Result<Self> {
        let may_leave_slot = |pattern: &[u8]| is_cluster && slot_of_pattern(pattern) != Some(slot_of(&a[1]));
        let other_slots = |option| {
            Error::new(format!(
                "ERR {option} option of SORT denied in Cluster mode when keys formed by the pattern may be in different slots."
            ))
        };
        let mut o = Self::default();
        for option in sort_options(a) {
            match option {
                SortOption::Ascending => o.descending = false,
                SortOption::Descending => o.descending = true,
                SortOption::Alpha => o.alpha = true,
                SortOption::Limit(at) => o.limit = Some((int(&a[at])?, int(&a[at + 1])?)),
                SortOption::Store(at) if !read_only => o.store = a.get(at),
                SortOption::By(at) if a[at].contains(&b'*') && may_leave_slot(&a[at]) => return Err(other_slots("BY")),
                SortOption::Get(at) if a[at] != *b"#" && may_leave_slot(&a[at]) => return Err(other_slots("GET")),
                SortOption::By(at) if a[at].contains(&b'*') && !all_keys => {
                    return Err(Error::fixed("ERR BY option of SORT denied due to insufficient ACL permissions."));
                }
                SortOption::Get(_) if !all_keys => {
                    return Err(Error::fixed("ERR GET option of SORT denied due to insufficient ACL permissions."));
                }
                SortOption::By(at) => o.by = a.get(at),
                SortOption::Get(at) => o.get.extend(a.get(at)),
                SortOption::Store(_) | SortOption::Invalid => return Err(error::SYNTAX),
            }
        }
        Ok(o)
    }
}

/// An element and what it is sorted by.
struct Item {
    element: Vec<u8>,
    number: f64,
    text: Option<Vec<u8>>,
}

/// What a pattern says about an element: the element itself for `#`, else the string under the
/// key that has the element in the place of the star, or a field of the hash there (`key->field`).
fn resolve(store: &mut Reader, pattern: &[u8], element: &[u8]) -> Option<Vec<u8>> {
    if pattern == b"#" {
        return Some(element.to_vec());
    }
    let star = pattern.iter().position(|b| *b == b'*')?;
    let behind = &pattern[star + 1..];
    let arrow = behind.windows(2).position(|pair| pair == b"->").filter(|at| at + 2 < behind.len());
    let (suffix, field) = match arrow {
        Some(at) => (&behind[..at], Some(&behind[at + 2..])),
        None => (behind, None),
    };
    let key = [&pattern[..star], element, suffix].concat();
    match field {
        Some(field) => store.hash_value(&key).ok()??.get(field).map(Elem::to_vec),
        None => store.string(&key, &mut [0; 20]).ok()?.map(|string| string.to_flat().into_owned()),
    }
}

/// The part of `len` elements that LIMIT selects.
fn selected(limit: Option<(i64, i64)>, len: usize) -> std::ops::Range<usize> {
    let (offset, count) = limit.unwrap_or((0, -1));
    let start = usize::try_from(offset).unwrap_or(0).min(len);
    let count = usize::try_from(count).unwrap_or(len).min(len - start);
    start..start + count
}

/// `SORT_RO`. With `all_keys` the user may read the keys that `BY` and `GET` name.
pub(crate) fn sort_ro(e: &mut ReadCall, a: &Args, all_keys: bool) -> Result {
    let mut o = Options::read(a, true, all_keys, e.config.is_cluster() && !e.store.from_primary)?;
    let (items, _) = select(e, &a[1], &mut o)?;
    reply(e, &items, &o);
    Ok(())
}

/// `SORT`. See [`sort_ro`].
pub(crate) fn sort(e: &mut WriteCall, a: &Args, all_keys: bool) -> Result {
    let mut o = Options::read(a, false, all_keys, e.config.is_cluster() && !e.store.from_primary)?;
    let (items, is_portable) = select(&mut e.reading(), &a[1], &mut o)?;
    let Some(destination) = o.store else {
        reply(&mut e.reading(), &items, &o);
        return Ok(());
    };
    let (limits, mut list) = (e.store.limits, List::new());
    each_result(&mut Reader::new(e.store), &items, &o, |text| list.push_back(text.unwrap_or_default(), &limits));
    if !is_portable {
        propagate_list(e, destination, &list);
    }
    let n = list.len();
    if n > 0 {
        e.store.expire_if_due(destination);
        e.store.insert(destination, Value::List(list), None);
        e.store.changed(Classes::LIST, "sortstore", destination, n as u64);
    } else if e.store.delete_unread(destination) {
        e.store.changed(Classes::GENERIC, "del", destination, 1);
    }
    e.out.int(n as i64);
    Ok(())
}

fn reply(e: &mut ReadCall, items: &[Item], o: &Options<'_>) {
    e.out.array(items.len() * o.get.len().max(1));
    each_result(&mut e.store, items, o, |text| match text {
        Some(text) => e.out.bulk(text),
        None => e.out.null(),
    });
}

/// Gives each element to `take`, or else what the patterns of `GET` find for it.
fn each_result(store: &mut Reader, items: &[Item], o: &Options<'_>, mut take: impl FnMut(Option<&[u8]>)) {
    for item in items {
        if o.get.is_empty() {
            take(Some(&item.element));
        }
        for pattern in &o.get {
            take(resolve(store, pattern, &item.element).as_deref());
        }
    }
}

/// The elements within `LIMIT`, in their order, and whether every product would sort them alike.
fn select(e: &mut ReadCall, key: &[u8], o: &mut Options<'_>) -> Result<(Vec<Item>, bool)> {
    let mut sorted = o.by.is_none_or(|pattern| pattern.contains(&b'*'));
    let has_effects = o.store.is_some() || e.is_from_script();
    let value = e.store.get(key).map(EntryRef::value);
    let needs_order = matches!(value, Some(ValueRef::Set(_))) && has_effects;
    if needs_order && !sorted {
        // What is stored is replicated by running the command there, and a set has no order of its own. A script may store it.
        sorted = true;
        o.alpha = true;
        o.by = None;
    }
    let item = |element: Elem<'_>| Item { element: element.to_vec(), number: 0.0, text: None };
    let mut part = None;
    let mut items: Vec<Item> = match value {
        None => Vec::new(),
        Some(ValueRef::Set(set)) => set.iter().map(item).collect(),
        Some(ValueRef::List(list)) if sorted => list.iter().map(item).collect(),
        Some(ValueRef::ZSet(zset)) if sorted => zset.iter().map(|(member, _)| item(member)).collect(),
        // In the order of their own, only the elements that are wanted are read.
        Some(ValueRef::List(list)) => {
            let wanted = selected(o.limit, list.len());
            part = Some(0..wanted.len());
            match list.len().checked_sub(wanted.start + 1) {
                Some(from) if o.descending => list.iter_back_from(from).take(wanted.len()).map(item).collect(),
                _ => list.iter_from(wanted.start).take(wanted.len()).map(item).collect(),
            }
        }
        Some(ValueRef::ZSet(zset)) => {
            let wanted = selected(o.limit, zset.len());
            part = Some(0..wanted.len());
            match zset.len().checked_sub(wanted.start + 1) {
                Some(from) if o.descending => {
                    zset.iter_back_from(from).take(wanted.len()).map(|(member, _)| item(member)).collect()
                }
                _ => zset.iter_from(wanted.start).take(wanted.len()).map(|(member, _)| item(member)).collect(),
            }
        }
        Some(_) => return Err(error::WRONG_TYPE),
    };
    if needs_order && o.alpha && o.by.is_some() {
        // Elements with equal weights stay in this order.
        items.sort_by(|x, y| x.element.cmp(&y.element));
    }
    let is_portable = !sorted || rank_and_sort(&mut e.store, &mut items, o)?;
    let part = part.unwrap_or_else(|| selected(o.limit, items.len()));
    items.truncate(part.end);
    items.drain(..part.start);
    Ok((items, is_portable))
}

/// Propagates the stored list in place of the request.
#[cold]
fn propagate_list(e: &mut WriteCall, key: &[u8], list: &List) {
    let elements: Vec<_> = list.iter().map(|element| element.to_vec()).collect();
    e.store.fx.rewrite(e.store.db, &[b"UNLINK", key]);
    for some in elements.chunks(1024) {
        e.store.fx.rewrite(
            e.store.db,
            &[b"RPUSH", key].into_iter().chain(some.iter().map(Vec::as_slice)).collect::<Vec<_>>(),
        );
    }
}

/// Finds what each element is sorted by, and sorts. Returns whether every product reads the weights alike: they are plain decimals.
fn rank_and_sort(store: &mut Reader, items: &mut [Item], o: &Options<'_>) -> Result<bool> {
    let (mut unreadable, mut is_portable) = (false, true);
    for item in items.iter_mut() {
        let by = match o.by {
            Some(pattern) => resolve(store, pattern, &item.element),
            None => None,
        };
        if o.alpha {
            item.text = by;
            continue;
        }
        let text = match (&by, o.by) {
            (Some(text), _) => text,
            (None, None) => &item.element,
            (None, Some(_)) => continue,
        };
        is_portable &= !text.is_empty() && text.iter().all(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-'));
        match c_double(text, parse_f64) {
            Some(number) => item.number = number,
            None => unreadable = true,
        }
    }
    if unreadable {
        return Err(Error::fixed("ERR One or more scores can't be converted into double"));
    }
    let compare = |x: &Item, y: &Item| match (o.alpha, o.by) {
        (false, _) => {
            let numbers = x.number.partial_cmp(&y.number).unwrap_or(Ordering::Equal);
            // Equal weights are told apart by the elements, so that the order is always the same.
            numbers.then_with(|| x.element.cmp(&y.element))
        }
        (true, Some(_)) => x.text.cmp(&y.text),
        (true, None) => x.element.cmp(&y.element),
    };
    items.sort_by(|x, y| if o.descending { compare(y, x) } else { compare(x, y) });
    Ok(is_portable)
}
