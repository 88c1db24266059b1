//! Reading `INFO`: the fields that Sentinel needs, from text that may be anything.
//!
//! A field with a senseless value counts as missing. `limits.rs` bounds how much is read.

use crate::formats::addr::{is_host, parse_port};
use crate::formats::quorum::QuorumReport;
use crate::limits::{INFO_BYTES_MAX, OFFSET_MAX, REPLICAS_MAX};
use alloc::borrow::ToOwned;
use alloc::string::String;
use alloc::vec::Vec;

/// The time without a primary of a replica that has not been linked to one since it started.
pub(crate) const NEVER_LINKED: u64 = u64::MAX / 2;

/// What a data server is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// It takes writes.
    Primary,
    /// It follows one.
    Replica,
    /// It does not say.
    Unknown,
}

/// What one `INFO` reply says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InfoReport {
    /// `run_id`: another one means that it was restarted.
    pub run_id: Option<String>,
    /// `role`.
    pub role: Role,
    /// `slaveN`: host and port of each replica.
    pub replicas: Vec<(String, u16)>,
    /// `master_link_down_since_seconds`, in milliseconds: 0 if the link is up, and `NEVER_LINKED` if it never was.
    pub link_down_ms: u64,
    /// `master_host`.
    pub primary_host: Option<String>,
    /// `master_port`.
    pub primary_port: Option<u16>,
    /// `master_sentinel_name`: a failover has demoted it, and sentinels with this name for their primary have named
    /// the server that it follows.
    pub primary_name: Option<String>,
    /// `master_link_status`: whether it is up.
    pub link_up: Option<bool>,
    /// `slave_priority`.
    pub priority: Option<i64>,
    /// `slave_repl_offset`.
    pub replica_offset: Option<u64>,
    /// `replica_announced`.
    pub announced: Option<bool>,
    /// `master_replid`.
    pub replid: Option<String>,
    /// `master_replid2` is all zeros: it has not been a replica since it started.
    pub never_replica: bool,
    /// `master_replid2`, where it is one.
    pub second_replid: Option<String>,
    /// `master_repl_offset`.
    pub offset: Option<u64>,
    /// It is a Rekindle server, which remembers its sentinels: see `watch/hellos.rs`.
    pub remembers: bool,
    /// `awaits_sentinels`: see `repair/confirmation.rs`.
    pub awaits_sentinels: bool,
    /// `loading`.
    pub loading: bool,
    /// `master_failover_state`: it is handing its role over by itself.
    pub hands_over: bool,
    /// `second_repl_offset`: the first byte of its present history that the second id does not cover.
    pub second_offset: Option<u64>,
    /// Its offsets tell how much data it has loaded, since it keeps no AOF, or one with positions. This is false if
    /// the fields that say so are missing.
    pub tells_start: bool,
    /// Its data began with nothing: no keys were loaded at its start, and none expired meanwhile.
    pub loaded_nothing: bool,
    /// Some database has keys.
    pub has_keys: bool,
    /// `started_as_primary_ms_ago`: for how long it has served, if it has been a primary since it started.
    pub served_ms: Option<u64>,
    /// The fields `quorum_…`.
    pub quorum: QuorumReport,
}

/// Fields that have a meaning only together.
#[derive(Default)]
struct Loaded {
    keys: Option<u64>,
    expired: Option<u64>,
    aof: Option<bool>,
    has_aof_position: bool,
}

impl InfoReport {
    /// Reads a reply.
    pub fn parse(text: &[u8]) -> Self {
        let mut report = Self {
            run_id: None,
            role: Role::Unknown,
            replicas: Vec::new(),
            link_down_ms: 0,
            primary_host: None,
            primary_port: None,
            primary_name: None,
            link_up: None,
            priority: None,
            replica_offset: None,
            announced: None,
            replid: None,
            never_replica: false,
            second_replid: None,
            offset: None,
            remembers: false,
            awaits_sentinels: false,
            loading: false,
            hands_over: false,
            second_offset: None,
            tells_start: false,
            loaded_nothing: false,
            has_keys: false,
            served_ms: None,
            quorum: QuorumReport::default(),
        };
        let mut loaded = Loaded::default();
        let text = &text[..text.len().min(INFO_BYTES_MAX)];
        for line in text.split(|b| *b == b'\n') {
            let line = line.strip_suffix(b"\r").unwrap_or(line);
            // All lines that we look for are short; others may be anything.
            let Some((name, value)) = core::str::from_utf8(line).ok().and_then(|l| l.split_once(':')) else { continue };
            match name {
                "rdb_last_load_keys_loaded" => loaded.keys = value.parse().ok(),
                "rdb_last_load_keys_expired" => loaded.expired = value.parse().ok(),
                "aof_loaded_without_position" => loaded.has_aof_position = value == "0",
                "aof_enabled" => loaded.aof = Some(value != "0"),
                _ => report.take(name, value),
            }
        }
        report.tells_start =
            loaded.keys.is_some() && loaded.expired.is_some() && (loaded.aof == Some(false) || loaded.has_aof_position);
        report.loaded_nothing = report.tells_start && (loaded.keys, loaded.expired) == (Some(0), Some(0));
        report
    }

    fn take(&mut self, name: &str, value: &str) {
        match name {
            "run_id" => self.run_id = id(value),
            "role" => {
                self.role = match value {
                    "master" => Role::Primary,
                    "slave" => Role::Replica,
                    _ => Role::Unknown,
                }
            }
            "master_link_down_since_seconds" => {
                self.link_down_ms = match value.parse::<i64>() {
                    Ok(seconds) if seconds >= 0 => seconds.unsigned_abs().saturating_mul(1000),
                    Ok(_) => NEVER_LINKED,
                    Err(_) => 0,
                }
            }
            "master_host" => self.primary_host = Some(value.to_owned()).filter(|h| is_host(h)),
            "master_port" => self.primary_port = parse_port(value),
            "master_sentinel_name" => self.primary_name = Some(value.to_owned()),
            "master_link_status" => self.link_up = Some(value == "up"),
            "slave_priority" => self.priority = value.parse().ok().filter(|p| (0..=i64::from(i32::MAX)).contains(p)),
            "slave_repl_offset" => self.replica_offset = offset(value),
            "replica_announced" => self.announced = Some(value != "0"),
            "master_replid" => self.replid = id(value),
            "master_replid2" => {
                self.never_replica = value.len() == 40 && value.bytes().all(|b| b == b'0');
                self.second_replid = id(value).filter(|_| !self.never_replica);
            }
            "master_repl_offset" => self.offset = offset(value),
            "second_repl_offset" => self.second_offset = offset(value),
            "rekindle_version" => self.remembers = true,
            "started_as_primary_ms_ago" => self.served_ms = value.parse().ok(),
            "awaits_sentinels" => self.awaits_sentinels = value == "1",
            "loading" => self.loading = value != "0",
            "master_failover_state" => self.hands_over = value != "no-failover",
            _ if name.starts_with("quorum_") => self.quorum.take(&name["quorum_".len()..], value),
            _ if is_numbered(name, "db") => self.has_keys |= keys(value) > 0,
            _ => {
                if is_numbered(name, "slave")
                    && let Some(replica) = replica(value)
                    && self.replicas.len() < REPLICAS_MAX
                {
                    self.replicas.push(replica);
                }
            }
        }
    }
}

/// Whether a field is one of several with this name and a number.
fn is_numbered(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|n| !n.is_empty() && n.bytes().all(|b| b.is_ascii_digit()))
}

/// The number of keys in `keys=7,expires=2,avg_ttl=0`.
fn keys(value: &str) -> u64 {
    value.split(',').find_map(|part| part.strip_prefix("keys=")?.parse().ok()).unwrap_or(0)
}

/// A replication offset that a stream can have.
fn offset(value: &str) -> Option<u64> {
    value.parse().ok().filter(|offset| *offset <= OFFSET_MAX)
}

fn id(value: &str) -> Option<String> {
    let fine = value.len() >= 40 && value.bytes().take(40).all(|b| b.is_ascii_alphanumeric());
    fine.then(|| value[..40].to_owned())
}

/// `ip=127.0.0.1,port=6380,state=online,…`, or of old servers `127.0.0.1,6380,online`.
fn replica(value: &str) -> Option<(String, u16)> {
    let (host, port) = if value.contains("ip=") {
        let field = |name: &str| value.split(',').find_map(|part| part.strip_prefix(name));
        (field("ip=")?, field("port=")?)
    } else {
        let mut parts = value.split(',');
        let (host, port, _state) = (parts.next()?, parts.next()?, parts.next()?);
        (host, port)
    };
    is_host(host).then_some(())?;
    Some((host.to_owned(), parse_port(port)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_primary_are_read() {
        let text = b"# Server\r\nredis_version:7.2.4\r\nrun_id:0123456789abcdef0123456789abcdef01234567\r\n\r\n# Replication\r\n\
            role:master\r\nconnected_slaves:3\r\nslave0:ip=10.0.0.2,port=6380,state=online,offset=14,lag=0\r\n\
            slave1:10.0.0.3,6381,online\r\nslave2:ip=h y,port=1,state=online\r\nslave3:ip=a,port=70000\r\n\
            master_replid:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa\r\n\
            master_replid2:0000000000000000000000000000000000000000\r\nmaster_repl_offset:14\r\n\
            second_repl_offset:-1\r\n";
        let report = InfoReport::parse(text);
        assert_eq!(report.second_offset, None);
        assert_eq!(report.run_id.as_deref(), Some("0123456789abcdef0123456789abcdef01234567"));
        assert_eq!(report.role, Role::Primary);
        assert_eq!(report.replicas, [("10.0.0.2".into(), 6380), ("10.0.0.3".into(), 6381)]);
        assert!(report.never_replica && report.offset == Some(14));
    }

    #[test]
    fn the_fields_of_a_replica_are_read() {
        let text = b"role:slave\r\nmaster_host:10.0.0.1\r\nmaster_port:6379\r\nmaster_link_status:down\r\n\
            slave_repl_offset:77\r\nmaster_link_down_since_seconds:5\r\nslave_priority:25\r\nreplica_announced:0\r\n\
            master_replid2:1111111111111111111111111111111111111111\r\n";
        let report = InfoReport::parse(text);
        assert_eq!(
            (report.role, report.primary_host.as_deref(), report.primary_port),
            (Role::Replica, Some("10.0.0.1"), Some(6379))
        );
        assert_eq!((report.link_up, report.link_down_ms, report.replica_offset), (Some(false), 5000, Some(77)));
        assert_eq!((report.priority, report.announced, report.never_replica), (Some(25), Some(false), false));
    }

    #[test]
    fn a_start_without_data_is_seen_only_where_the_server_tells_all_of_it() {
        let all = "loading:0\r\nrdb_last_load_keys_expired:0\r\nrdb_last_load_keys_loaded:0\r\naof_enabled:0\r\n";
        assert!(InfoReport::parse(all.as_bytes()).loaded_nothing);
        for line in all.lines().filter(|line| !line.starts_with("loading")) {
            let name = line.split_once(':').expect("a field").0;
            for changed in [alloc::format!("{name}:1"), alloc::format!("{name}:x"), String::new()] {
                let text = all.replace(line, &changed);
                assert!(!InfoReport::parse(text.as_bytes()).loaded_nothing, "{text}");
            }
        }
        for (line, expected) in [
            ("db0:keys=2,expires=1,avg_ttl=5", true),
            ("db15:keys=1,expires=0,avg_ttl=0,subexpiry=0", true),
            ("db0:keys=1,expires=0,avg_ttl=0,subexpiry=1", true),
            ("db0:keys=2,expires=2,avg_ttl=5", true),
            ("db0:keys=0", false),
            ("db0:", false),
            ("dbx:keys=2,expires=1", false),
        ] {
            assert_eq!(InfoReport::parse(line.as_bytes()).has_keys, expected, "{line}");
        }
    }

    #[test]
    fn nonsense_is_as_if_it_were_not_there() {
        let text = b"role:king\r\nslave_priority:-3\r\nmaster_port:0\r\nmaster_host:a,b\r\nrun_id:short\r\n\
            slave_repl_offset:9223372036854775807\r\nmaster_repl_offset:18446744073709551615\r\n\xff\xfe:\r\nslave:x\r\n";
        assert_eq!(InfoReport::parse(text), InfoReport::parse(b""));
        assert_eq!(InfoReport::parse(b"master_link_down_since_seconds:-1").link_down_ms, NEVER_LINKED);
    }

    #[test]
    fn a_flood_of_replicas_is_cut() {
        let mut text = Vec::new();
        for i in 0..REPLICAS_MAX * 2 {
            text.extend_from_slice(alloc::format!("slave{i}:ip=h{i},port=1,state=online\r\n").as_bytes());
        }
        assert_eq!(InfoReport::parse(&text).replicas.len(), REPLICAS_MAX);
    }
}
