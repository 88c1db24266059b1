//! Which formats a server reads, by its product and version.

use client::topology::{Product, Report};
use options::values::RdbDialect;

/// Whether the server is Rekindle, or at least this release of Redis or of Valkey.
pub fn is_at_least(report: &Report, redis: [u32; 2], valkey: Option<[u32; 2]>) -> bool {
    let (product, version) = report.product();
    let numbers = version.split('.').map_while(|number| number.parse::<u32>().ok());
    match product {
        Product::Rekindle => true,
        Product::Redis => numbers.ge(redis),
        Product::Valkey => valkey.is_some_and(|valkey| numbers.ge(valkey)),
    }
}

/// Servers disagree on the bytes of some entries in streams. Rekindle reads both forms.
pub fn dialect_of(report: &Report) -> RdbDialect {
    match (is_at_least(report, [8, 8], Some([9, 1])), report.product().0) {
        (true, Product::Valkey) => RdbDialect::Valkey,
        (true, Product::Redis | Product::Rekindle) => RdbDialect::NewerRedis,
        (false, _) => RdbDialect::Redis,
    }
}
