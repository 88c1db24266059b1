//! Which of the formats that servers read is written for some data.

use base::listpack::Backlen;
use base::stream::StreamFormat;
use options::values::RdbDialect;

/// The RDB version that every Redis since 7.0 and every Valkey reads.
pub(crate) const VERSION_PLAIN: u32 = 10;

/// The oldest RDB version that can hold the data. Valkey has no format for newer streams, so they overrule the dialect.
pub(crate) fn version_for(streams: StreamFormat, has_expiring_fields: bool, dialect: RdbDialect) -> u32 {
    match (streams, has_expiring_fields, dialect) {
        (StreamFormat::Released, ..) => persist::format::VERSION_RELEASED,
        (StreamFormat::Idempotent, ..) => persist::format::VERSION_IDEMPOTENCE,
        (StreamFormat::Plain, false, _) => VERSION_PLAIN,
        (StreamFormat::Plain, true, RdbDialect::Redis | RdbDialect::NewerRedis) => {
            persist::writer::VERSION_FIELD_EXPIRY
        }
        (StreamFormat::Plain, true, RdbDialect::Valkey) => persist::format::VERSION_VALKEY,
    }
}

/// The form of disputed entries in streams for a reader of this dialect. No Redis before 8.8 reads released entries.
pub fn backlen_for(streams: StreamFormat, dialect: RdbDialect) -> Backlen {
    match (streams, dialect) {
        (StreamFormat::Released, _) | (_, RdbDialect::NewerRedis | RdbDialect::Valkey) => Backlen::Short,
        (StreamFormat::Plain | StreamFormat::Idempotent, RdbDialect::Redis) => Backlen::Long,
    }
}
