//! Hashes: fields with values under one key.

use super::options::{int, is, signed_count};
use super::{bulk_elem, hash_expiry, sampling, scan};
use crate::commands::Handler::{Read, Write};
use crate::commands::{ReadCall, WriteCall};
use crate::error::{self, Error, Result};
use base::listpack::Elem;
use base::num::{I64_TEXT_MAX, LongDouble, format_i64};
use keyspace::{Expiry, LiveHash};
use options::notify::Classes;
use resp::{Args, Out, Protocol};

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("hdel", Write(hdel)),
    ("hexists", Read(hexists)),
    ("hget", Read(hget)),
    ("hgetall", Read(hgetall)),
    ("hincrby", Write(hincrby)),
    ("hincrbyfloat", Write(hincrbyfloat)),
    ("hkeys", Read(hkeys)),
    ("hlen", Read(hlen)),
    ("hmget", Read(hmget)),
    ("hmset", Write(hmset)),
    ("hrandfield", Read(hrandfield)),
    ("hscan", Read(hscan)),
    ("hset", Write(hset)),
    ("hsetnx", Write(hsetnx)),
    ("hstrlen", Read(hstrlen)),
    ("hvals", Read(hvals)),
];

fn hset(e: &mut WriteCall, a: &Args) -> Result {
    let added = set_fields(e, a, "hset")?;
    e.out.int(added);
    Ok(())
}

fn hmset(e: &mut WriteCall, a: &Args) -> Result {
    set_fields(e, a, "hmset")?;
    e.out.ok();
    Ok(())
}

/// Sets all fields of a request; how many are new.
fn set_fields(e: &mut WriteCall, a: &Args, command: &str) -> Result<i64> {
    if !a.len().is_multiple_of(2) {
        return Err(Error::arity(command));
    }
    let limits = e.store.limits;
    let n = (a.len() - 2) / 2;
    let added = e.store.change_or_create_hash(&a[1], (1..=n).map(|i| &a[2 * i]), |hash| {
        if n == 1 {
            usize::from(hash.insert(&a[2], &a[3], &limits))
        } else {
            hash.insert_all((1..n + 1).map(|i| (&a[2 * i], &a[2 * i + 1])), &limits)
        }
    })?;
    e.store.changed(Classes::HASH, "hset", &a[1], n as u64);
    Ok(added as i64)
}

fn hsetnx(e: &mut WriteCall, a: &Args) -> Result {
    let limits = e.store.limits;
    let new = e.store.change_or_create_hash(&a[1], [&a[2]], |hash| {
        !hash.as_ref().contains(&a[2]) && hash.insert(&a[2], &a[3], &limits)
    })?;
    if new {
        e.store.changed(Classes::HASH, "hset", &a[1], 1);
    }
    e.out.int(i64::from(new));
    Ok(())
}

fn hincrby(e: &mut WriteCall, a: &Args) -> Result {
    let by = int(&a[3])?;
    let limits = e.store.limits;
    // Nothing below fails where the hash is new: only a value that is there can be no number or too large.
    let sum = e.store.change_or_create_hash(&a[1], [&a[2]], |hash| -> Result<_> {
        let old = match hash.as_ref().get(&a[2]) {
            Some(value) => value.as_int().ok_or(Error::fixed("ERR hash value is not an integer"))?,
            None => 0,
        };
        let sum = old.checked_add(by).ok_or(error::OVERFLOW)?;
        hash.insert_until(&a[2], format_i64(sum, &mut [0; I64_TEXT_MAX]), Expiry::Keep, &limits);
        Ok(sum)
    })??;
    e.store.changed(Classes::HASH, "hincrby", &a[1], 1);
    e.out.int(sum);
    Ok(())
}

fn hincrbyfloat(e: &mut WriteCall, a: &Args) -> Result {
    let by = LongDouble::parse(&a[3]).ok_or(error::NOT_FLOAT)?;
    let zero = LongDouble::from_i64(0);
    // Only what is infinite stays so when nothing is added to it.
    by.checked_add(zero).ok_or(Error::fixed("ERR value is NaN or Infinity"))?;
    let limits = e.store.limits;
    // As above: where the hash is new the sum is `by`, which is finite.
    let (sum, expire_at) = e.store.change_or_create_hash(&a[1], [&a[2]], |hash| -> Result<_> {
        let not_float = Error::fixed("ERR hash value is not a float");
        let old = match hash.as_ref().get(&a[2]) {
            Some(Elem::Bytes(bytes)) => LongDouble::parse(bytes).ok_or(not_float)?,
            Some(Elem::Int(n)) => LongDouble::from_i64(n),
            None => zero,
        };
        let sum = old.checked_add(by).ok_or(error::NAN_OR_INFINITY)?.text();
        hash.insert_until(&a[2], &sum, Expiry::Keep, &limits);
        Ok((sum, hash.as_ref().expire_at(&a[2])))
    })??;
    e.store.changed(Classes::HASH, "hincrbyfloat", &a[1], 1);
    // Another machine's floating point may differ, so the result is what is replayed.
    let db = e.store.db;
    e.store.fx.rewrite(db, &[b"HSET", &a[1], &a[2], &sum]);
    if let Some(at) = expire_at {
        hash_expiry::propagate(e, &a[1], hash_expiry::Change::ExpireAt(at), &[&a[2]]);
    }
    e.out.bulk(&sum);
    Ok(())
}

pub(super) fn reply_value(out: &mut Out, value: Option<Elem<'_>>) {
    match value {
        Some(value) => bulk_elem(out, value),
        None => out.null(),
    }
}

fn hget(e: &mut ReadCall, a: &Args) -> Result {
    let value = e.store.hash_value(&a[1])?.and_then(|hash| hash.get(&a[2]));
    reply_value(e.out, value);
    Ok(())
}

fn hmget(e: &mut ReadCall, a: &Args) -> Result {
    let hash = e.store.hash_value(&a[1])?;
    e.out.array(a.len() - 2);
    for field in a.iter_from(2) {
        reply_value(e.out, hash.and_then(|hash| hash.get(field)));
    }
    Ok(())
}

fn hdel(e: &mut WriteCall, a: &Args) -> Result {
    let outcome = e.store.change_hash(&a[1], a.iter_from(2), |hash| {
        (a.iter_from(2).filter(|field| hash.remove(field)).count(), hash.as_ref().is_empty())
    })?;
    let (removed, emptied) = outcome.unwrap_or_default();
    if removed > 0 {
        e.store.changed(Classes::HASH, "hdel", &a[1], removed as u64);
    }
    if emptied {
        e.store.delete_if_empty(&a[1]);
    }
    e.out.int(removed as i64);
    Ok(())
}

fn hlen(e: &mut ReadCall, a: &Args) -> Result {
    let len = e.store.whole_hash(&a[1])?.map_or(0, LiveHash::len);
    e.out.int(len as i64);
    Ok(())
}

fn hstrlen(e: &mut ReadCall, a: &Args) -> Result {
    let value = e.store.hash_value(&a[1])?.and_then(|hash| hash.get(&a[2]));
    e.out.int(value.map_or(0, Elem::text_len) as i64);
    Ok(())
}

fn hexists(e: &mut ReadCall, a: &Args) -> Result {
    let there = e.store.hash_value(&a[1])?.is_some_and(|hash| hash.contains(&a[2]));
    e.out.int(i64::from(there));
    Ok(())
}

/// Replies with something of every field. `header` gets the number of fields.
#[inline(always)]
fn reply_all(
    e: &mut ReadCall,
    key: &[u8],
    header: fn(&mut Out, usize),
    write: impl Fn(&mut Out, Elem<'_>, Elem<'_>),
) -> Result {
    let Some(hash) = e.store.whole_hash(key)? else {
        header(e.out, 0);
        return Ok(());
    };
    let len = hash.len();
    if !e.caller.hands_over(len) {
        header(e.out, len);
        e.caller.reply_each(e.out, len, hash.iter(), |out, (field, value)| write(out, field, value));
    }
    Ok(())
}

fn hgetall(e: &mut ReadCall, a: &Args) -> Result {
    reply_all(e, &a[1], Out::map, |out, field, value| {
        bulk_elem(out, field);
        bulk_elem(out, value);
    })
}

fn hkeys(e: &mut ReadCall, a: &Args) -> Result {
    reply_all(e, &a[1], Out::array, |out, field, _| bulk_elem(out, field))
}

fn hvals(e: &mut ReadCall, a: &Args) -> Result {
    reply_all(e, &a[1], Out::array, |out, _, value| bulk_elem(out, value))
}

fn hscan(e: &mut ReadCall, a: &Args) -> Result {
    let cursor = scan::Cursor::read(e, &a[2])?;
    let Some(hash) = e.store.hash_value(&a[1])? else {
        cursor.reply(e.out, |_| (0, 0));
        return Ok(());
    };
    let o = scan::ScanOptions::read(a, 3, scan::Over::Fields)?;
    cursor.reply(e.out, |out| {
        let mut n = 0;
        let next = hash.scan(cursor.position, cursor.portion(&o), |field, value| {
            if o.matches(field.as_bytes(&mut [0; I64_TEXT_MAX])) {
                bulk_elem(out, field);
                n += 1;
                if !o.no_values {
                    bulk_elem(out, value);
                    n += 1;
                }
            }
        });
        (next, n)
    });
    Ok(())
}

fn hrandfield(e: &mut ReadCall, a: &Args) -> Result {
    let Some(count) = a.get(2) else {
        let rng = &mut *e.rng;
        let field = e.store.whole_hash(&a[1])?.and_then(|hash| hash.random(|| rng.next_u64()));
        reply_value(e.out, field.map(|(field, _)| field));
        return Ok(());
    };
    let count = signed_count(count)?;
    if sampling::repeats_too_often(count, e.reply_cap()) {
        return Err(error::OUT_OF_RANGE);
    }
    let with_values = match a.get(3) {
        None => false,
        Some(word) if a.len() == 4 && is(word, "WITHVALUES") => true,
        Some(_) => return Err(error::SYNTAX),
    };
    if with_values && count.unsigned_abs() > i64::MAX as u64 / 2 {
        return Err(error::OUT_OF_RANGE);
    }
    let cap = e.reply_cap();
    let hash = match e.store.whole_hash(&a[1])? {
        Some(hash) if count != 0 && !hash.is_empty() => hash,
        _ => {
            e.out.array(0);
            return Ok(());
        }
    };
    let (out, rng) = (&mut *e.out, &mut *e.rng);
    let nested = with_values && out.protocol == Protocol::V3;
    let n = if count < 0 { count.unsigned_abs() as usize } else { hash.len().min(count as usize) };
    out.array(if with_values && !nested { 2 * n } else { n });
    let mut give = |(field, value): (Elem<'_>, Elem<'_>)| {
        if out.buf.len() > cap {
            return false;
        }
        if nested {
            out.array(2);
        }
        bulk_elem(out, field);
        if with_values {
            bulk_elem(out, value);
        }
        true
    };
    if count < 0 && !hash.draws_quickly() {
        let all: Vec<_> = hash.iter().collect();
        for _ in 0..n {
            if !give(all[rng.below(all.len() as u64) as usize]) {
                break;
            }
        }
    } else if count < 0 {
        for _ in 0..n {
            if !give(hash.random(|| rng.next_u64()).expect("a hash under a key has a field")) {
                break;
            }
        }
    } else if sampling::draws(n, hash.len(), !hash.draws_quickly()) {
        let random = || hash.random(|| rng.next_u64()).expect("a hash under a key has a field");
        sampling::distinct(
            n,
            random,
            |(field, _)| *field,
            |pair| {
                give(pair);
            },
        );
    } else {
        sampling::pick(n, hash.len(), hash.iter(), rng, |pair, picked| {
            if picked {
                give(pair);
            }
        });
    }
    Ok(())
}
