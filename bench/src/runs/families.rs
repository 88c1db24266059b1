//! CPU per request at a pipeline of 16 for bitmaps, HyperLogLog, geo, expiring hash fields and long strings, and memory per expiring
//! field.
//!
//! Each case gets fresh servers with its own data. A product that lacks a command gets a dash.

use super::{Plan, measure, note};
use crate::figure::Figure;
use crate::load::fill;
use crate::server::{Product, Server};
use crate::table::{Table, median, ratio};
use crate::work::Number::{Between, Counted, Random};
use crate::work::{Number, Work};
use anyhow::Result;

const PIPELINE: usize = 16;

/// How many requests, their words with `#` for each number, and the numbers.
type Requests = (u64, &'static str, &'static [Number]);

const ANY: Number = Random(10_000_000_000);
const BITMAPS: Requests = (4, "SET bits:# @1048576", &[Counted(1, 4)]);
const STRINGS: Requests = (100_000, "SET key:# @64", &[Counted(1, 100_000)]);
const DENSE: Requests = (50_000, "PFADD hll:# # # # #", &[Counted(1, 20), ANY, ANY, ANY, ANY]);
const PLACES: Requests = (100_000, "GEOADD geo 13.# 52.# place:#", &[ANY, ANY, Counted(1, 100_000)]);

/// A name, the requests that prepare the data, and those that are measured.
const CASES: &[(&str, Option<Requests>, Requests)] = &[
    ("SETBIT in many keys", None, (800_000, "SETBIT bits:# 4000 1", &[Random(100_000)])),
    (
        "SETBIT anywhere in 1 MB",
        Some((1, "SETBIT bits 1008000000 1", &[])),
        (800_000, "SETBIT bits # 1", &[Between(1_000_000_000, 1_008_000_000)]),
    ),
    ("BITCOUNT of 1 MB", Some(BITMAPS), (6_400, "BITCOUNT bits:#", &[Random(4)])),
    ("BITOP of 2 x 1 MB", Some(BITMAPS), (4_800, "BITOP AND result bits:# bits:#", &[Random(4); 2])),
    ("PFADD sparse", None, (400_000, "PFADD hll:# #", &[Random(2000), ANY])),
    ("PFADD dense", Some(DENSE), (800_000, "PFADD hll:# #", &[Random(20), ANY])),
    ("PFCOUNT cached", Some(DENSE), (800_000, "PFCOUNT hll:#", &[Random(20)])),
    ("PFCOUNT of 2 keys", Some(DENSE), (16_000, "PFCOUNT hll:# hll:#", &[Random(20); 2])),
    ("PFMERGE of 2 keys", Some(DENSE), (24_000, "PFMERGE result hll:# hll:#", &[Random(20); 2])),
    ("GEOADD", Some(PLACES), (200_000, "GEOADD geo 13.# 52.# place:#", &[ANY, ANY, Random(100_000)])),
    (
        "GEOSEARCH of 40 places",
        Some(PLACES),
        (16_000, "GEOSEARCH geo FROMLONLAT 13.# 52.# BYRADIUS 1 km ASC WITHDIST", &[ANY; 2]),
    ),
    ("HSETEX", None, (400_000, "HSETEX hash:# EX 9000 FIELDS 1 field:# @64", &[Random(10_000), Random(10)])),
    ("SET of 64 B", Some(STRINGS), (1_600_000, "SET key:# @64", &[Random(100_000)])),
    ("GET of 64 B", Some(STRINGS), (1_600_000, "GET key:#", &[Random(100_000)])),
    ("SET of 300 kB", None, (4_800, "SET key:# @300000", &[Random(4)])),
    ("GET of 1 MB", Some(BITMAPS), (1_600, "GET bits:#", &[Random(4)])),
];

const FIELDS: u64 = 300_000;
/// Fields per hash.
const HASH_SIZES: [u64; 2] = [FIELDS, 5];
/// Bytes per value. The allocator rounds to 16, so one size alone would favour one product.
const VALUE_SIZES: [usize; 4] = [8, 28, 52, 64];

fn work((_, words, numbers): Requests) -> Work {
    Work::new(&words.replace('#', "##########"), numbers)
}

/// Starts a product, unless it lacks the command that `words` begin with.
fn start(product: &Product, words: &str) -> Result<Option<Server>> {
    let server = product.start(&[])?;
    let answer = server.control()?.ask(words.split(' ').next().unwrap_or_default());
    Ok((!answer.unwrap_or_else(|error| format!("{error:#}")).contains("unknown command")).then_some(server))
}

fn row(name: &str, values: &[Vec<f64>]) -> Vec<String> {
    let cell = |figure: Option<f64>| figure.map_or("–".into(), |figure| format!("{figure:.2}"));
    let medians = values.iter().map(|v| cell((!v.is_empty()).then(|| median(v))));
    let ratios = values[1..].iter().map(|v| cell((!v.is_empty()).then(|| ratio(v, &values[0]))));
    [name.to_owned()].into_iter().chain(medians).chain(ratios).collect()
}

/// Measures and prints the cases whose names start with one of `only`, or all.
pub fn run(plan: &Plan, only: &[String]) -> Result<Vec<Figure>> {
    let mut found = Vec::new();
    let wanted = |name: &str| only.is_empty() || only.iter().any(|start| name.starts_with(start));
    let ratios = plan.ratio_names();
    let mut table = Table::new("CPU of the server, µs per request (pipeline 16)", &plan.columns(&["command"], &ratios));
    for &(name, data, requests) in CASES.iter().filter(|case| wanted(case.0)) {
        note(name);
        let mut cpu = vec![Vec::new(); plan.products.len()];
        for i in (0..plan.rounds).flat_map(|round| plan.order(round)) {
            let Some(server) = start(&plan.products[i], requests.1)? else { continue };
            if let Some(data) = data {
                fill(server.port, data.0, work(data))?;
            }
            cpu[i].push(measure(&server, PIPELINE, plan.scaled(requests.0), work(requests).seeded(2))?.1);
        }
        table.row(row(name, &cpu));
        found.push(Figure::cost(name, "CPU µs", cpu));
    }
    table.print(plan.csv);
    let mut table = Table::new("Resident bytes per field with a TTL", &plan.columns(&["shape"], &ratios));
    for (fields, len) in HASH_SIZES.into_iter().flat_map(|fields| VALUE_SIZES.map(|len| (fields, len))) {
        let name = &format!("fields of {len} B in hashes of {fields}");
        if !wanted(name) {
            continue;
        }
        let words = format!("HSETEX hash:########## EX 9000 FIELDS 1 field:########## @{len}");
        let mut bytes = vec![Vec::new(); plan.products.len()];
        for (product, bytes) in plan.products.iter().zip(&mut bytes) {
            let Some(server) = start(product, &words)? else { continue };
            // The buffers of connections are not part of the data.
            fill(server.port, 100_000, Work::new("ECHO @100", &[]))?;
            let before = server.rss_at_rest()?;
            fill(server.port, FIELDS, Work::new(&words, &[Counted(fields, FIELDS), Counted(1, fields)]))?;
            bytes.push((server.rss_at_rest()? as f64 - before as f64) / FIELDS as f64);
        }
        table.row(row(name, &bytes));
        found.push(Figure::cost(name, "bytes", bytes));
    }
    table.print(plan.csv);
    Ok(found)
}
