//! `rekindle diff`: lists the keys that differ between two servers. [`Comparison`] is the part that other tools can use.

mod comparison;
mod keyspace;
mod reading;
mod side;
mod wire;

pub(crate) use comparison::difference;
pub use comparison::{Comparison, ComparisonError, Difference, Judge, Mismatch, Receiver, Totals, Which};
pub use keyspace::Keyspace;
#[cfg(any(test, feature = "fuzz"))]
pub use reading::fuzz_diff;
pub(crate) use reading::{Depth, Fingerprint};
pub use side::Side;

use base::rights::Role;
use base::text::{as_word, quoted};
use client::access::Access;
pub(crate) use side::UNLISTED_DATABASES_MAX;
use std::io::{self, Write};
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::time::Duration;

/// The exit status if there is no result. All three are those of diff(1).
const TROUBLE: u8 = 2;

/// Lists the keys that differ between two Rekindle, Redis or Valkey servers, in all databases.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle diff", version)]
#[command(after_help = "Exit status: 0 no key differs, 1 some do, 2 the comparison failed.")]
pub struct Options {
    /// The first server: HOST:PORT, or a redis:// or rediss:// URI.
    a: String,
    /// The second server. The default is the primary of REKINDLE_GROUP, for which the group's name stands too.
    #[arg(required = !client::has_group())]
    b: Option<String>,
    #[command(flatten)]
    access: Access,
    /// Accept keys whose expiry times are up to this many milliseconds apart.
    #[arg(long, default_value_t = 0, value_name = "MS")]
    expiry_tolerance: u64,
    /// Give up when a server is silent for this many seconds.
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..=86400))]
    timeout: u64,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run(args, TROUBLE, run)
}

fn run(options: &Options) -> Result<u8, String> {
    let (group, timeout) = (client::KnownGroup::from_env(Role::Admin)?, Duration::from_secs(options.timeout));
    let [a, b] = options.access.pair([Some(&options.a), options.b.as_deref()], group.as_ref(), timeout)?;
    if a.target.db >= 0 || b.target.db >= 0 {
        return Err("all databases are compared: take the database number out of the URI".to_owned());
    }
    let open =
        |which, server| Keyspace::open(server).map_err(|failure| ComparisonError::Failed(which, failure).to_string());
    let comparison = Comparison::new(open(Which::A, &a)?, open(Which::B, &b)?, options.expiry_tolerance);
    let mut printed = Ok(());
    let mut print = |db, key: &[u8], difference| {
        printed = io::stdout().write_all(line(db, key, &difference).as_bytes());
        if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    let totals = comparison.and_then(|comparison| comparison.run(&mut print)).map_err(|error| error.to_string())?;
    match printed {
        Ok(()) => eprintln!("Keys compared: {}. Keys that differ: {}.", totals.keys, totals.differing),
        // The reader has seen enough, as `head` does.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => {}
        Err(error) => return Err(format!("cannot print: {error}")),
    }
    Ok(u8::from(totals.differing > 0))
}

/// The line that reports a difference.
pub(crate) fn line(db: u32, key: &[u8], difference: &Difference) -> String {
    let time = |ms: &Option<i64>| ms.map_or("never".to_owned(), |ms| ms.to_string());
    let (word, details) = match difference {
        Difference::OnlyIn(Which::A) => ("only-a", String::new()),
        Difference::OnlyIn(Which::B) => ("only-b", String::new()),
        Difference::Type(a, b) => ("type", format!(" {} {}", as_word(a), as_word(b))),
        Difference::Value => ("value", String::new()),
        Difference::Unsure(kind) => ("unsure", format!(" {}", as_word(kind))),
        Difference::Expiry(a, b) => ("expiry", format!(" {} {}", time(a), time(b))),
        Difference::FieldExpiry => ("field-expiry", String::new()),
    };
    format!("{word} db{db} {}{details}\n", quoted(key))
}
