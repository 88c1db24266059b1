//! Memory per key or element, resident and by `used_memory`: the growth of a fresh server that is filled with one shape of data.
//!
//! Memory is read when it has come to rest, since tables that are being resized and pages that the allocator has not
//! given back yet belong to the filling and not to the data.

use super::{Plan, note};
use crate::figure::Figure;
use crate::load::{Load, fill};
use crate::server::{Product, Server};
use crate::table::Table;
use crate::work::{Number, Work};
use anyhow::{Result, ensure};
use std::sync::atomic::AtomicBool;

/// Which shapes are measured, and how large.
#[derive(Debug, Default, clap::Args)]
pub struct Selection {
    /// Measure the shapes that have a target for `used_memory`, in place of the usual twelve
    #[arg(long)]
    targets: bool,
    /// Only the shapes whose names contain one of these, for example "of ten,big hash"
    #[arg(long, value_delimiter = ',')]
    only: Vec<String>,
    /// Numbers of keys or elements [default: 1000000, and with --targets also 4000000]
    #[arg(long, value_delimiter = ',', value_parser = clap::value_parser!(u64).range(100..1_000_000_000))]
    counts: Vec<u64>,
}

/// Data of one shape.
struct Shape {
    name: &'static str,
    work: Work,
    /// Whether the requests make one key, which must then have as many elements.
    one_key: bool,
    /// The most bytes of `used_memory` that Rekindle should need for each request.
    target: Option<u32>,
}

fn shapes(n: u64) -> Vec<Shape> {
    use Number::Counted;
    let key = Counted(1, n);
    let (owner, member) = (Counted(5, n), Counted(1, 5));
    let shape = |name, words: &str, numbers: &[Number], one_key| Shape {
        name,
        work: Work::new(words, numbers),
        one_key,
        target: None,
    };
    vec![
        shape("strings, 16 B key, 64 B value", "SET key:00########## @64", &[key], false),
        shape(
            "strings, integers",
            "SET key:00########## ##########",
            &[key, Number::Between(1_000_000_000, 2_000_000_000)],
            false,
        ),
        shape("strings, 64 B, with TTL", "SET key:00########## @64 EX 1000000", &[key], false),
        shape("hashes of 5 fields, per field", "HSET hash:########## field:########## @64", &[owner, member], false),
        shape("one hash, per field", "HSET hash field:########## @64", &[key], true),
        shape("sets of 5 members, per member", "SADD set:########## member:##########", &[owner, member], false),
        shape("one set, per member", "SADD set member:##########", &[key], true),
        shape(
            "zsets of 5 members, per member",
            "ZADD zset:########## ########## member:##########",
            &[owner, key, member],
            false,
        ),
        shape("one zset, per member", "ZADD zset ########## member:##########", &[key, key], true),
        shape("lists of 5 elements, per element", "RPUSH list:########## @64", &[owner], false),
        shape("one list, per element", "RPUSH list @64", &[], true),
        shape("one list from the front, per element", "LPUSH list @64", &[], true),
    ]
}

/// Each request makes one key or, in a big container, one element.
fn shapes_with_targets(n: u64) -> Vec<Shape> {
    // A hole is padded with zeros, and no product takes a number with a leading zero for an integer.
    let (each, integer) = (Number::Counted(1, n), Number::Between(1_000_000_000, 2_000_000_000));
    let shape = |name, target, words: &str, numbers: &[Number], one_key| Shape {
        name,
        work: Work::new(words, numbers),
        one_key,
        target: Some(target),
    };
    let of_ten = |name, target, command: &str, element: fn(u32) -> String| {
        let elements: Vec<String> = (0..10).map(element).collect();
        shape(name, target, &format!("{command} key:00########## {}", elements.join(" ")), &[each], false)
    };
    vec![
        shape("16 B key and integer", 40, "SET key:00########## ##########", &[each, integer], false),
        shape("20 B key and 3 B value", 42, "SET key:000000########## @3", &[each], false),
        shape("20 B key and 64 B value", 112, "SET key:000000########## @64", &[each], false),
        of_ten("set of ten integers", 100, "SADD", |i| format!("100000000{i}")),
        of_ten("set of ten strings", 180, "SADD", |i| format!("member:00{i}")),
        of_ten("list of ten", 245, "RPUSH", |_| "@16".to_owned()),
        of_ten("sorted set of ten", 210, "ZADD", |i| format!("{i} member:00{i}")),
        shape("member of one big set", 25, "SADD set mem:##########", &[each], true),
        shape("field of one big hash", 44, "HSET hash fld:########## @16", &[each], true),
        shape("member of one big sorted set", 64, "ZADD zset ########## mem:##########", &[each, each], true),
    ]
}

/// Bytes in all, or for each key or element.
#[derive(Clone, Copy)]
struct Bytes {
    used: f64,
    resident: f64,
}

fn at_rest(server: &Server) -> Result<Bytes> {
    let resident = server.rss_at_rest()? as f64;
    Ok(Bytes { used: server.control()?.info("memory", "used_memory")?.parse()?, resident })
}

fn one(product: &Product, shape: &Shape, n: u64) -> Result<Bytes> {
    let server = product.start(&[])?;
    // The connections' buffers and the allocator's first blocks are not the data's: they are filled first.
    fill(server.port, 100_000, Work::new("ECHO @100", &[]))?;
    let before = at_rest(&server)?;
    // One connection at a time keeps the requests in order.
    let load = Load { port: server.port, clients: 1, pipeline: 64, rate: None, ops: n, work: shape.work.clone() };
    load.run(&AtomicBool::new(false))?;
    let keys: u64 = server.control()?.ask("DBSIZE")?.parse()?;
    ensure!(shape.one_key == (keys == 1), "{} made {keys} keys of “{}”", product.name, shape.name);
    let after = at_rest(&server)?;
    Ok(Bytes { used: (after.used - before.used) / n as f64, resident: (after.resident - before.resident) / n as f64 })
}

/// Measures and prints. One round is enough: most figures repeat to a few percent.
pub fn run(plan: &Plan, selection: &Selection) -> Result<Vec<Figure>> {
    let Selection { targets, only, counts } = selection;
    let usual: &[u64] = if *targets { &[1_000_000, 4_000_000] } else { &[1_000_000] };
    let counts = if counts.is_empty() { usual } else { counts };
    let mut figures = Vec::new();
    for n in counts.iter().map(|&n| plan.scaled(n)) {
        let mut shapes = if *targets { shapes_with_targets(n) } else { shapes(n) };
        let names: Vec<&str> = shapes.iter().map(|shape| shape.name).collect();
        for part in only {
            ensure!(names.iter().any(|name| name.contains(part)), "no shape has “{part}” in its name: {names:?}");
        }
        shapes.retain(|shape| only.is_empty() || only.iter().any(|part| shape.name.contains(part)));
        let mut table = table(plan, n, *targets);
        for shape in shapes {
            note(&format!("memory, {}", shape.name));
            // Most of the time is spent waiting for memory to settle, so the products are filled at the same time.
            let found = plan.in_parallel(|product| one(product, &shape, n))?;
            let case = if counts.len() == 1 { shape.name.to_owned() } else { format!("{}, {n}", shape.name) };
            figures.push(Figure::cost(&case, "bytes", found.iter().map(|bytes| vec![bytes.resident])));
            table.row(row(&shape, &found));
        }
        table.print(plan.csv);
    }
    Ok(figures)
}

fn table(plan: &Plan, n: u64, with_targets: bool) -> Table {
    let mut columns = vec!["shape".to_owned()];
    columns.extend(with_targets.then(|| "target".to_owned()));
    for what in ["used", "RSS"] {
        columns.extend(plan.products.iter().map(|product| format!("{what}: {}", product.name)));
        columns.extend((plan.products.len() > 1).then(|| format!("{what}: ours / best peer")));
    }
    columns.push("our RSS / used".to_owned());
    let columns: Vec<&str> = columns.iter().map(String::as_str).collect();
    Table::new(&format!("Bytes of used_memory and of RSS for each of {n} keys or elements"), &columns)
}

fn row(shape: &Shape, found: &[Bytes]) -> Vec<String> {
    let mut row = vec![shape.name.to_owned()];
    row.extend(shape.target.map(|target| target.to_string()));
    let (used, resident): (Vec<f64>, Vec<f64>) = found.iter().map(|bytes| (bytes.used, bytes.resident)).unzip();
    for values in [&used, &resident] {
        row.extend(values.iter().map(|bytes| format!("{bytes:.1}")));
        row.extend(values[1..].iter().copied().reduce(f64::min).map(|best| format!("{:.2}", values[0] / best)));
    }
    row.push(format!("{:.2}", resident[0] / used[0]));
    row
}
