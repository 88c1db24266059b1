//! The engine's part in `primary-port-reads local`. A replica runs a read for a session that is no client of its own, and the primary
//! states its terms. The rules for when that may happen are in the crate `relay`.

use crate::clients::OUTPUT_LIMIT_BYTES_MIN;
use crate::clients::pause::Holder;
use crate::clients::sessions::NO_TOUCH_SWITCH;
use crate::commands::Call;
use crate::engine::core::{Conditions, Core};
use crate::engine::sharing::Sharing;
use crate::store::{Lookup, Reader};
use crate::table::request::Request;
use crate::table::{Command, CommandTable};
use acl::rules::is_user_name;
use acl::{User, UserId};
use keyspace::ValueRef;
use options::values::MaxMemoryPolicy;
use relay::{Kind, Login, Read, Reason, Terms, Trust, UsedKey};
use resp::{Args, Out, Protocol};
use spec::{Flags, SPECS};
use std::sync::OnceLock;

/// A key that expires within this time by either clock is left to the primary, milliseconds. The time covers a slow round and small steps
/// of a clock.
const EXPIRY_MARGIN_MS: i64 = 100;
/// The longest local reply. A longer one comes from the primary, which applies its limits, and passes through the relay in pieces.
const REPLY_BYTES_MAX: usize = 1 << 20;

/// The reads whose replies follow from the values of the keys that they name. Any other is relayed, so a new command is safe by default.
const READS_OF_VALUES: &str = "bitcount bitfield_ro bitpos digest geodist geohash geopos georadius_ro georadiusbymember_ro geosearch get \
    getbit getrange hexists hexpiretime hget hgetall hlen hmget hpexpiretime hstrlen lindex llen lpos lrange mget scard sdiff sinter \
    sintercard sismember smembers smismember strlen substr sunion xlen xrange xrevrange zcard zcount zdiff zinter zintercard zlexcount \
    zmscore zrange zrangebylex zrangebyscore zrank zrevrange zrevrangebylex zrevrangebyscore zrevrank zscore zunion";
/// The same for the reads that do not count as an access to their keys.
const READS_ABOUT_KEYS: &str = "exists expiretime pexpiretime type";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Local {
    Never,
    Value,
    AboutKey,
}

fn local(table: &CommandTable, command: &Command) -> Local {
    static BY_INDEX: OnceLock<Vec<Local>> = OnceLock::new();
    let by_index = BY_INDEX.get_or_init(|| {
        let mut all = vec![Local::Never; SPECS.len()];
        for (names, local) in [(READS_OF_VALUES, Local::Value), (READS_ABOUT_KEYS, Local::AboutKey)] {
            for name in names.split(' ') {
                let spec = table.find_full(name.as_bytes()).expect("a local read is in the table").spec;
                all[usize::from(spec.index)] = local;
            }
        }
        all
    });
    by_index[usize::from(command.spec.index)]
}

// On a replica.

/// Whether a session's request is a read, and whether a replica can answer it.
pub fn kind_of_request(core: &Core, args: &Args) -> Kind {
    match core.table.resolve_plain(args).or_else(|| core.table.resolve(args).ok()) {
        Some(command) if local(core.table, command) != Local::Never => Kind::LocalRead,
        Some(command) if command.flags.has(Flags::READONLY) => Kind::RelayedRead,
        Some(_) | None => Kind::Other,
    }
}

/// Whether the data is at rest, and the users are those of the primary as of the stream's offset.
///
/// # Errors
/// Why not.
pub fn may_read_locally(core: &Core, sharing: &Sharing) -> Result<(), Reason> {
    let is_changing = Conditions::LOADING | Conditions::ASYNC_LOADING | Conditions::RECEIVING | Conditions::SCRIPT;
    if core.conditions.any(is_changing | Conditions::NO_QUORUM) {
        return Err(Reason::Replica);
    }
    has_group_rights(core, sharing)
}

fn has_group_rights(core: &Core, sharing: &Sharing) -> Result<(), Reason> {
    if sharing.has_group_users() && core.renamed.is_empty() { Ok(()) } else { Err(Reason::Users) }
}

/// Runs a [`Kind::LocalRead`] while no client runs, appends its reply, and reports its keys.
///
/// # Errors
/// If the primary has to answer. No reply was appended then.
pub fn read_locally(
    core: &mut Core,
    sharing: &Sharing,
    Read { args, state, is_vouched_for, primary_ms }: Read,
    replies: &mut Vec<u8>,
    used: &mut dyn FnMut(UsedKey),
) -> Result<(), Reason> {
    let command = core.table.resolve(args).map_err(|_| Reason::Command)?;
    let request = Request::new(command, args);
    let for_acl = request.for_acl(state.db, core.store.keyspace.databases());
    let is_allowed = |user: &User| user.is_unlimited() || user.check(&for_acl).is_ok();
    // The primary words the refusal, and notes it in its `ACL LOG`.
    if !is_vouched_for && !shared_user(core, sharing, &state.login).is_some_and(is_allowed) {
        return Err(Reason::Users);
    }
    if state.db >= core.store.keyspace.databases() {
        return Err(Reason::Replica);
    }
    let no_touch = state.switches.contains(&NO_TOUCH_SWITCH);
    let counts_access = local(core.table, command) == Local::Value && !no_touch;
    let horizon_ms = primary_ms.max(core.store.now_ms).saturating_add(EXPIRY_MARGIN_MS);
    let mut look_at = |name: &[u8]| {
        let hash = core.store.keyspace.hash(name);
        let entry = core.store.keyspace.db(state.db).get_hashed(hash, name);
        if entry.and_then(first_expiry_ms).is_some_and(|at_ms| at_ms <= horizon_ms) {
            return Err(Reason::Expiry);
        }
        used(UsedKey { name, hash, is_access: counts_access && entry.is_some() });
        Ok(())
    };
    if command.spec.has_single_key() {
        look_at(&args[usize::from(command.first_key)])?;
    } else if request.keys().is_empty() {
        return Err(Reason::Command);
    } else {
        for key in request.keys() {
            look_at(&args[key.at])?;
        }
    }
    let protocol = if state.is_resp3 { Protocol::V3 } else { Protocol::V2 };
    let start = replies.len();
    let mut out = Out::with_max(protocol, start + local_reply_bytes_max(core));
    out.buf = std::mem::take(replies);
    (core.store.db, core.store.no_touch) = (state.db, no_touch);
    let outcome = run_without_client(core, command, args, &mut out);
    core.store.no_touch = false;
    *replies = out.buf;
    if outcome.is_err() {
        replies.truncate(start);
        replies.shrink_to_fit();
    }
    outcome
}

/// A reply that reaches an output limit is left to the primary, which enforces the limit.
fn local_reply_bytes_max(core: &Core) -> usize {
    let limit = &core.config.client_output_buffer_limit.0[0];
    let mut bytes_max = REPLY_BYTES_MAX;
    for bytes in [limit.hard_bytes, limit.soft_bytes] {
        if bytes > 0 {
            bytes_max = bytes_max.min((bytes as usize - 1).max(OUTPUT_LIMIT_BYTES_MIN));
        }
    }
    bytes_max
}

/// The user of a session, if it is the group's on this server.
fn shared_user<'a>(core: &'a Core, sharing: &Sharing, login: &Login) -> Option<&'a User> {
    let users = &core.acl.users;
    let id = match login {
        // Only the primary knows whether it still admits a session from the time when no password was needed.
        Login::Anonymous => users.default_user().is_open().then_some(UserId::DEFAULT)?,
        Login::Password { user, .. } | Login::Certificate(user) => users.find(user)?,
    };
    (!sharing.is_local(users.name(id))).then(|| users.get(id))
}

fn run_without_client(core: &mut Core, command: &'static Command, args: &Args, out: &mut Out) -> Result<(), Reason> {
    assert!(core.clients.caller().is_none(), "no client runs beside a local read");
    let handler = core.read_handler(command);
    let began_ns = core.clock.now_ns();
    core.clients.running = Some(command);
    let reader = Reader::new(&mut core.store);
    let result = handler(&mut Call::new(reader, out, &core.config, &mut core.rng, &mut core.clients), args);
    core.clients.running = None;
    // A big read would stall this server's clients, and the primary has a worker for it.
    if core.clients.big_reads.take_handover() || out.take_cut() {
        core.propagate_apart();
        return Err(Reason::Size);
    }
    if let Err(error) = &result {
        core.stats.count_error(error.code());
        out.error(error.text());
    }
    core.stats.command_ran(command.index, core.clock.now_ns().saturating_sub(began_ns), result.is_err());
    core.propagate_apart();
    Ok(())
}

// On the primary.

/// What replicas have to observe in their local reads.
///
/// # Errors
/// If they may answer no read now.
pub fn terms_of_local_reads(core: &mut Core, sharing: &Sharing) -> Result<Terms, Reason> {
    // A session's own read would wait here, for the script or for the next primary.
    let is_paused_by = |holder| core.pause.is_held_by(holder, core.clock.steady_ms);
    if core.script_suspended() || is_paused_by(Holder::Failover) || is_paused_by(Holder::Sentinel) {
        return Err(Reason::Primary);
    }
    // A monitor expects to see every read.
    if core.conditions.any(Conditions::MONITORED) {
        return Err(Reason::Primary);
    }
    has_group_rights(core, sharing)?;
    core.clients.timeout_told = Some(core.config.timeout.get());
    let local_users = core.config.replicate_acl_local.0.iter().map(String::as_bytes).filter(|name| is_user_name(name));
    Ok(Terms {
        idle_ms: core.config.timeout.get().saturating_mul(1000),
        wants_accesses: evicts_by_reads(core.config.maxmemory_policy),
        user_removals: core.acl.removals,
        run_id: None,
        local_users: local_users.map(|name| (trust_in(core, name), name.to_vec())).collect(),
    })
}

fn trust_in(core: &Core, name: &[u8]) -> Trust {
    match core.acl.users.find(name).map(|id| core.acl.users.get(id)).filter(|user| user.is_unlimited()) {
        None => Trust::Nobody,
        Some(user) if user.is_open() => Trust::Anybody,
        Some(_) => Trust::LoggedIn,
    }
}

/// A replica has read this key for a session.
pub fn note_local_read(core: &mut Core, db: usize, key: &[u8]) {
    if db >= core.store.keyspace.databases() {
        return;
    }
    let own_db = std::mem::replace(&mut core.store.db, db);
    // A lookup would remove a key that has expired, and this request's reply does not wait for that change.
    if core.store.kept(key).is_some_and(|entry| !core.store.is_expired(entry)) {
        core.store.lookup(key, Lookup::Write);
    }
    core.store.db = own_db;
}

/// When a key or the first of its fields expires, or an earlier time.
fn first_expiry_ms(entry: keyspace::EntryRef) -> Option<i64> {
    let of_fields = if let ValueRef::Hash(hash) = entry.value() { hash.expiry_bound() } else { None };
    entry.expire_at().into_iter().chain(of_fields).min()
}

fn evicts_by_reads(policy: MaxMemoryPolicy) -> bool {
    use MaxMemoryPolicy::*;
    match policy {
        AllKeysLru | VolatileLru | AllKeysLfu | VolatileLfu => true,
        AllKeysLrm | VolatileLrm | AllKeysRandom | VolatileRandom | VolatileTtl | NoEviction => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::Handler;
    use crate::engine::handlers::{Handlers, Run};

    #[test]
    fn every_local_read_has_keys_and_a_handler_that_cannot_write_or_wait() {
        let Handlers { table, runs, .. } = Handlers::of_server();
        let all: Vec<&Command> = table.iter_all().filter(|command| local(table, command) != Local::Never).collect();
        assert!(all.len() > 50);
        for command in all {
            assert!(matches!(runs[usize::from(command.index)], Run::Data(Handler::Read(_))), "{command:?}");
            assert!(!command.spec.keys.is_empty() && !command.flags.has(Flags::MAY_REPLICATE), "{command:?}");
        }
    }

    #[test]
    fn the_manual_names_every_read_that_is_relayed() {
        let page =
            std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/primary-port.md"))
                .unwrap();
        let is_relayed = |command: &&Command| {
            command.flags.has(Flags::READONLY) && local(&Handlers::of_server().table, command) == Local::Never
        };
        let names = Handlers::of_server().table.iter_all().filter(is_relayed).map(|command| command.spec.name);
        let is_named = |name: &&str| page.contains(&format!("`{}", name.split('|').next().unwrap().to_uppercase()));
        assert_eq!(names.filter(|name| !is_named(name)).collect::<Vec<_>>(), [""; 0]);
    }
}
