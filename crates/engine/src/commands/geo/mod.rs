//! Geospatial indexes: sorted sets whose scores encode places (see `grid`).

use super::options::{float, is};
use super::sorted_sets::{AddOptions, add_members};
use crate::commands::Handler::{Read, Write};
use crate::commands::{ReadCall, WriteCall};
use crate::error::{self, Error, Result};
use grid::Point;
use keyspace::ZSet;
use resp::{Args, Out};
use search::{Form, search, search_and_store};

mod grid;
mod search;

/// The handlers of this family.
pub const COMMANDS: super::Family = &[
    ("geoadd", Write(geoadd)),
    ("geodist", Read(geodist)),
    ("geohash", Read(geohash)),
    ("geopos", Read(geopos)),
    ("georadius", Write(|e, a| search_and_store(e, a, Form::Radius))),
    ("georadius_ro", Read(|e, a| search(e, a, Form::Radius))),
    ("georadiusbymember", Write(|e, a| search_and_store(e, a, Form::RadiusByMember))),
    ("georadiusbymember_ro", Read(|e, a| search(e, a, Form::RadiusByMember))),
    ("geosearch", Read(|e, a| search(e, a, Form::Search))),
    ("geosearchstore", Write(|e, a| search_and_store(e, a, Form::Search))),
];

/// Parses the longitude at `at` and the latitude after it.
fn point(a: &Args, at: usize) -> Result<Point> {
    let point = Point { lon: float(&a[at])?, lat: float(&a[at + 1])? };
    if !point.is_valid() {
        return Err(Error::new(format!("ERR invalid longitude,latitude pair {:.6},{:.6}", point.lon, point.lat)));
    }
    Ok(point)
}

/// Parses a unit, and returns its length in meters.
fn unit_m(word: &[u8]) -> Result<f64> {
    let unit = [("M", 1.0), ("KM", 1000.0), ("FT", 0.3048), ("MI", 1609.34)].into_iter().find(|unit| is(word, unit.0));
    unit.map(|(_, meters)| meters).ok_or(Error::fixed("ERR unsupported unit provided. please use M, KM, FT, MI"))
}

fn locate(zset: Option<&ZSet>, member: &[u8]) -> Option<Point> {
    zset?.score(member).map(Point::from_score)
}

/// Formats like `{:.decimals$}` in integer arithmetic, which is several times faster. All digits together must fit a `u64`.
fn fixed(value: f64, decimals: usize, buffer: &mut [u8; 24]) -> &[u8] {
    let bits = value.abs().to_bits();
    let shift = (1075 - (bits >> 52)).min(127);
    let scaled = u128::from(bits & ((1 << 52) - 1) | 1 << 52) * u128::from(10u64.pow(decimals as u32));
    // Ties go to the even digit.
    let mut digits = ((scaled + (1 << (shift - 1)) - 1 + (scaled >> shift & 1)) >> shift) as u64;
    let (mut start, dot) = (buffer.len(), buffer.len() - decimals - 1);
    buffer[dot] = b'.';
    while digits > 0 || start >= dot {
        start -= 1;
        if start != dot {
            buffer[start] = b'0' + (digits % 10) as u8;
            digits /= 10;
        }
    }
    buffer[start - 1] = b'-';
    &buffer[start - usize::from(value < 0.0)..]
}

fn reply_distance(out: &mut Out, distance: f64) {
    out.bulk(fixed(distance, 4, &mut [0; 24]));
}

fn reply_point(out: &mut Out, point: Point) {
    out.array(2);
    for degrees in [point.lon, point.lat] {
        let buffer = &mut [0; 24];
        let mut text = fixed(degrees, 17, buffer);
        while let [rest @ .., b'0'] = text {
            text = rest;
        }
        out.double(text.strip_suffix(b".").unwrap_or(text));
    }
}

/// `GEOADD key [NX | XX] [CH] longitude latitude member [longitude latitude member …]`
fn geoadd(e: &mut WriteCall, a: &Args) -> Result {
    let (mut conditions, mut count_updates, mut first) = (AddOptions::default(), false, 2);
    for word in a.iter_from(2) {
        match word {
            _ if is(word, "NX") => conditions.only_new = true,
            _ if is(word, "XX") => conditions.only_old = true,
            _ if is(word, "CH") => count_updates = true,
            _ => break,
        }
        first += 1;
    }
    if first == a.len() || !(a.len() - first).is_multiple_of(3) || (conditions.only_new && conditions.only_old) {
        return Err(error::SYNTAX);
    }
    let score = |at| point(a, at).map(|point| point.score() as f64);
    let scores: &[f64] = match a.len() - first {
        3 => &[score(first)?],
        _ => &(first..a.len()).step_by(3).map(score).collect::<Result<Vec<_>>>()?,
    };
    let members = || a.iter_from(first + 2).step_by(3);
    let outcome = add_members(e, &a[1], scores, members, conditions)?;
    if outcome.added + outcome.updated > 0 && e.store.propagation.is_read() {
        let head: Vec<&[u8]> = [&b"ZADD"[..]].into_iter().chain(a.iter().take(first).skip(1)).collect();
        propagate_scores(e, &head, scores.iter().copied().zip(members()));
    }
    e.out.int((outcome.added + if count_updates { outcome.updated } else { 0 }) as i64);
    Ok(())
}

/// Propagates `head` followed by scores and members, in place of the request.
fn propagate_scores<'a>(e: &mut WriteCall, head: &[&[u8]], pairs: impl ExactSizeIterator<Item = (f64, &'a [u8])>) {
    let mut buffers = vec![[0; base::num::F64_TEXT_MAX]; pairs.len()];
    let mut words = Vec::with_capacity(head.len() + 2 * pairs.len());
    words.extend(head);
    for ((score, member), buffer) in pairs.zip(&mut buffers) {
        words.extend([base::num::format_f64(score, buffer), member]);
    }
    e.store.fx.rewrite(e.store.db, &words);
}

fn geodist(e: &mut ReadCall, a: &Args) -> Result {
    if a.len() > 5 {
        return Err(error::SYNTAX);
    }
    let unit = a.get(4).map_or(Ok(1.0), unit_m)?;
    let zset = e.store.zset(&a[1])?;
    match locate(zset, &a[2]).zip(locate(zset, &a[3])) {
        Some((from, to)) => reply_distance(e.out, from.distance_m(to) / unit),
        None => e.out.null(),
    }
    Ok(())
}

/// Replies with one element for each member of the request.
fn reply_each(e: &mut ReadCall, a: &Args, found: fn(&mut Out, Point), missing: fn(&mut Out)) -> Result {
    let zset = e.store.zset(&a[1])?;
    e.out.array(a.len() - 2);
    for member in a.iter_from(2) {
        match locate(zset, member) {
            Some(point) => found(e.out, point),
            None => missing(e.out),
        }
    }
    Ok(())
}

fn geohash(e: &mut ReadCall, a: &Args) -> Result {
    reply_each(e, a, |out, point| out.bulk(&point.geohash()), Out::null)
}

fn geopos(e: &mut ReadCall, a: &Args) -> Result {
    reply_each(e, a, reply_point, Out::null_array)
}

#[cfg(test)]
mod tests {
    proptest::proptest! {
        #[test]
        fn fixed_prints_what_the_standard_library_does(degrees in -180.0..=180.0f64, scale in 0..40, n in 0..1u32 << 31) {
            for (value, decimals) in [(degrees / 2f64.powi(scale), 17), (f64::from(n) / 32.0, 4), (0.0, 4), (-180.0, 17)] {
                assert_eq!(super::fixed(value, decimals, &mut [0; 24]), format!("{value:.decimals$}").as_bytes());
            }
        }
    }
}
