//! GEOSEARCH, GEORADIUS and their variants: each is parsed into one query, whose result is sent or stored.

use super::grid::{Area, Point, Shape};
use super::{locate, point, propagate_scores, reply_distance, reply_point, unit_m};
use crate::commands::bulk_elem;
use crate::commands::options::{int_in, is};
use crate::commands::sorted_sets::store_result;
use crate::commands::{ReadCall, WriteCall};
use crate::error::{self, Error, Result};
use base::listpack::Elem;
use base::num::{is_hexadecimal, parse_f64};
use keyspace::ZSet;
use keyspace::zset::ScoreBound;
use resp::{Args, Out};

/// Members in one ZADD that is propagated for a stored result.
const PROPAGATED_AT_ONCE: usize = 1024;

/// The syntax of a search.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Form {
    Radius,
    RadiusByMember,
    Search,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    NearestFirst,
    FarthestFirst,
}

#[derive(Default)]
struct Query<'a> {
    center: Point,
    /// Missing only if the key is.
    shape: Option<Shape>,
    unit_m: f64,
    order: Option<Order>,
    count: Option<usize>,
    /// Stop at the first `count` matches instead of finding the nearest.
    any: bool,
    with_distance: bool,
    with_hash: bool,
    with_point: bool,
    destination: Option<&'a [u8]>,
    store_distance: bool,
}

struct Match<'a> {
    member: Elem<'a>,
    score: f64,
    distance_m: f64,
    /// The position in the search, which breaks ties.
    sequence: usize,
}

impl<'a> Query<'a> {
    fn parse(a: &'a Args, form: Form, writes: bool, zset: Option<&ZSet>) -> Result<Self> {
        let mut query = Self::default();
        let mut i = match form {
            Form::Radius => {
                query.center = point(a, 2)?;
                query.set_circle(a, 4)?;
                6
            }
            Form::RadiusByMember if zset.is_none() => 5,
            Form::RadiusByMember => {
                query.set_member(zset, &a[2])?;
                query.set_circle(a, 3)?;
                5
            }
            Form::Search => {
                query.destination = writes.then(|| &a[1]);
                2 + usize::from(writes)
            }
        };
        let is_search = form == Form::Search;
        let (mut from_member, mut from_point) = (false, false);
        while let Some(word) = a.get(i) {
            i += 1;
            let at = i;
            // Matches an option, and skips its arguments.
            let mut option = |name, arguments| {
                let matches = is(word, name) && at + arguments <= a.len();
                i += if matches { arguments } else { 0 };
                matches
            };
            match () {
                () if option("WITHDIST", 0) => query.with_distance = true,
                () if option("WITHHASH", 0) => query.with_hash = true,
                () if option("WITHCOORD", 0) => query.with_point = true,
                () if option("ANY", 0) => query.any = true,
                () if option("ASC", 0) => query.order = Some(Order::NearestFirst),
                () if option("DESC", 0) => query.order = Some(Order::FarthestFirst),
                () if option("COUNT", 1) => {
                    query.count = Some(int_in(&a[at], 1..=i64::MAX, Error::fixed("ERR COUNT must be > 0"))? as usize);
                }
                () if !is_search && writes && (option("STORE", 1) || option("STOREDIST", 1)) => {
                    (query.destination, query.store_distance) = (Some(&a[at]), is(word, "STOREDIST"));
                }
                () if !is_search => return Err(error::SYNTAX),
                () if writes && option("STOREDIST", 0) => query.store_distance = true,
                () if !from_point && option("FROMMEMBER", 1) => {
                    query.set_member(zset, &a[at])?;
                    from_member = true;
                }
                () if !from_member && option("FROMLONLAT", 2) => (query.center, from_point) = (point(a, at)?, true),
                () if !matches!(query.shape, Some(Shape::Box { .. })) && option("BYRADIUS", 2) => {
                    query.set_circle(a, at)?
                }
                () if !matches!(query.shape, Some(Shape::Circle { .. })) && option("BYBOX", 3) => {
                    query.set_box(a, at)?
                }
                () => return Err(error::SYNTAX),
            }
        }
        if query.destination.is_some() && query.details() > 0 {
            let what = if is_search { "GEOSEARCHSTORE" } else { "STORE option in GEORADIUS" };
            return Err(Error::new(format!(
                "ERR {what} is not compatible with WITHDIST, WITHHASH and WITHCOORD options"
            )));
        }
        if is_search && !from_member && !from_point {
            return Err(Error::quoting("ERR exactly one of FROMMEMBER or FROMLONLAT can be specified for ", &a[0], ""));
        }
        if is_search && query.shape.is_none() {
            return Err(Error::quoting("ERR exactly one of BYRADIUS and BYBOX can be specified for ", &a[0], ""));
        }
        if query.any && query.count.is_none() {
            return Err(Error::fixed("ERR the ANY argument requires COUNT argument"));
        }
        if query.count.is_some() && !query.any {
            query.order.get_or_insert(Order::NearestFirst);
        }
        Ok(query)
    }

    fn set_member(&mut self, zset: Option<&ZSet>, member: &[u8]) -> Result {
        if zset.is_some() {
            self.center = locate(zset, member).ok_or(Error::fixed("ERR could not decode requested zset member"))?;
        }
        Ok(())
    }

    fn set_circle(&mut self, a: &Args, at: usize) -> Result {
        let radius = parse_f64(&a[at]).ok_or(Error::fixed("ERR need numeric radius"))?;
        if radius < 0.0 {
            return Err(Error::fixed("ERR radius cannot be negative"));
        }
        self.unit_m = unit_m(&a[at + 1])?;
        self.shape = Some(Shape::Circle { radius: radius * self.unit_m });
        Ok(())
    }

    fn set_box(&mut self, a: &Args, at: usize) -> Result {
        let width = parse_f64(&a[at]).ok_or(Error::fixed("ERR need numeric width"))?;
        let height = parse_f64(&a[at + 1]).ok_or(Error::fixed("ERR need numeric height"))?;
        if width < 0.0 || height < 0.0 {
            return Err(Error::fixed("ERR height or width cannot be negative"));
        }
        self.unit_m = unit_m(&a[at + 2])?;
        self.shape =
            Some(Shape::Box { half_width: width * self.unit_m / 2.0, half_height: height * self.unit_m / 2.0 });
        Ok(())
    }

    /// How many values follow each member in the reply.
    fn details(&self) -> usize {
        usize::from(self.with_distance) + usize::from(self.with_hash) + usize::from(self.with_point)
    }

    fn run<'z>(&self, zset: &'z ZSet, shape: Shape) -> Vec<Match<'z>> {
        let (area, count) = (Area::new(self.center, shape), self.count.unwrap_or(usize::MAX));
        let mut matches = Vec::new();
        'cells: for range in area.score_ranges() {
            let (min, max) = (ScoreBound::Included(range.start as f64), ScoreBound::Excluded(range.end as f64));
            let ranks = zset.ranks_by_score(min, max);
            for (member, score) in zset.iter_from(ranks.start).take(ranks.len()) {
                let Some(distance_m) = area.distance_to(Point::from_score(score)) else { continue };
                matches.push(Match { member, score, distance_m, sequence: matches.len() });
                if self.any && matches.len() == count {
                    break 'cells;
                }
            }
        }
        if let Some(order) = self.order {
            // Doubles that are not negative sort like their bits.
            let flip = if order == Order::FarthestFirst { u64::MAX } else { 0 };
            let key = |found: &Match<'_>| (found.distance_m.to_bits() ^ flip, found.sequence);
            if count < matches.len() {
                matches.select_nth_unstable_by_key(count, key);
                matches.truncate(count);
            }
            matches.sort_unstable_by_key(key);
        }
        matches
    }

    fn matches<'z>(&self, zset: Option<&'z ZSet>) -> Vec<Match<'z>> {
        zset.zip(self.shape).map(|(zset, shape)| self.run(zset, shape)).unwrap_or_default()
    }

    fn reply(&self, out: &mut Out, matches: &[Match<'_>]) {
        out.array(matches.len());
        for found in matches {
            if self.details() > 0 {
                out.array(1 + self.details());
            }
            bulk_elem(out, found.member);
            if self.with_distance {
                reply_distance(out, found.distance_m / self.unit_m);
            }
            if self.with_hash {
                out.int(found.score as i64);
            }
            if self.with_point {
                reply_point(out, Point::from_score(found.score));
            }
        }
    }
}

/// Runs a search; `writes` tells whether the command may store its result.
pub fn search_and_store(e: &mut WriteCall, a: &Args, form: Form) -> Result {
    let is_propagated = e.store.propagation.is_read();
    let limits = e.store.limits;
    let zset = e.store.zset(&a[if form == Form::Search { 2 } else { 1 }])?;
    let query = Query::parse(a, form, true, zset)?;
    let matches = query.matches(zset);
    let Some(destination) = query.destination else {
        query.reply(e.out, &matches);
        return Ok(());
    };
    // A replica might break ties differently, round a sine differently, or refuse a hexadecimal number.
    let replayable = query.count.is_none() && !query.store_distance && !a.iter().any(is_hexadecimal);
    let (mut result, mut propagated) = (ZSet::new(), Vec::new());
    result.reserve(matches.len(), 0, &limits);
    for found in &matches {
        let score = if query.store_distance { found.distance_m / query.unit_m } else { found.score };
        result.insert(found.member.as_bytes(&mut [0; 20]), score, &limits);
        if !replayable && is_propagated {
            propagated.push((score, found.member.to_vec()));
        }
    }
    // Every member counts as a change; storing counts the first.
    let further = matches.len().saturating_sub(1);
    e.store.fx.changed(further as u64);
    let event = if form == Form::Search { "geosearchstore" } else { "georadiusstore" };
    if store_result(e, destination, result, event) && !replayable {
        e.store.fx.rewrite(e.store.db, &[e.store.remove_word, destination]);
        for pairs in propagated.chunks(PROPAGATED_AT_ONCE) {
            propagate_scores(e, &[b"ZADD", destination], pairs.iter().map(|(score, member)| (*score, &member[..])));
        }
    }
    Ok(())
}

/// The forms that cannot store their result.
pub fn search(e: &mut ReadCall, a: &Args, form: Form) -> Result {
    let zset = e.store.zset(&a[1])?;
    let query = Query::parse(a, form, false, zset)?;
    query.reply(e.out, &query.matches(zset));
    Ok(())
}
