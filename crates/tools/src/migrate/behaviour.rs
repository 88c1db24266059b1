//! Where the target would behave differently from the source: settings, and commands that are renamed. Nothing here has I/O.

use super::checks::{Verdict, listed};
use std::collections::{BTreeMap, BTreeSet};

/// Settings that change what clients get, or which data is kept. Those that belong to a machine, such as addresses and files, are left out.
pub const NOTICED: &str = "\
    maxmemory maxmemory-policy maxmemory-samples maxmemory-clients lfu-log-factor lfu-decay-time replica-ignore-maxmemory \
    appendonly appendfsync no-appendfsync-on-rewrite save stop-writes-on-bgsave-error \
    min-replicas-to-write min-replicas-max-lag replica-serve-stale-data \
    databases maxclients timeout proto-max-bulk-len client-query-buffer-limit client-output-buffer-limit \
    notify-keyspace-events tracking-table-max-keys busy-reply-threshold acl-pubsub-default tls-auth-clients \
    enable-debug-command enable-protected-configs \
    hash-max-listpack-entries hash-max-listpack-value list-max-listpack-size set-max-intset-entries set-max-listpack-entries \
    set-max-listpack-value zset-max-listpack-entries zset-max-listpack-value hll-sparse-max-bytes \
    stream-node-max-bytes stream-node-max-entries stream-idmp-duration stream-idmp-maxsize \
    slowlog-log-slower-than latency-monitor-threshold";

/// What a primary sends its replicas by itself, or in place of a client's command.
const SENT_UNASKED: &str = "ping select multi exec del unlink set pexpireat";
/// The other commands of Redis 7.0 that reach replicas.
const SENT_FOR_CLIENTS: &str = "\
    append bitfield bitop copy decr decrby flushall flushdb function geoadd georadius georadiusbymember geosearchstore hdel hincrby hmset \
    hset hsetnx incr incrby linsert lmove lpop lpush lpushx lrem lset ltrim move mset msetnx persist pfadd pfcount pfmerge publish rename \
    renamenx restore rpop rpoplpush rpush rpushx sadd sdiffstore setbit setnx setrange sinterstore smove sort spublish srem sunionstore \
    swapdb xack xadd xclaim xdel xgroup xsetid xtrim zadd zdiffstore zincrby zinterstore zpopmax zpopmin zrangestore zrem zremrangebylex \
    zremrangebyrank zremrangebyscore zunionstore";

/// The commands that a server must know by name to follow the other.
pub fn replicated_commands() -> Vec<&'static str> {
    SENT_UNASKED.split(' ').chain(SENT_FOR_CLIENTS.split(' ')).collect()
}

/// How one server behaves.
#[derive(Default)]
pub struct Behaviour {
    /// Those of [`NOTICED`] that it has.
    pub settings: BTreeMap<String, String>,
    /// Those of [`replicated_commands`] that it does not know by their names.
    pub renamed: BTreeSet<&'static str>,
    /// Its primary's commands work under their original names, as in Rekindle.
    pub follows_original_names: bool,
}

pub fn compare(from: &Behaviour, to: &Behaviour, verdict: &mut Verdict) {
    for (name, old) in &from.settings {
        // Products print these flags in different orders.
        let flags = |value: &str| value.bytes().collect::<BTreeSet<u8>>();
        if let Some(new) = to.settings.get(name).filter(|new| *new != old)
            && (name != "notify-keyspace-events" || flags(old) != flags(new))
        {
            let words = format!("{name:.40} is \"{old:.100}\" on FROM and \"{new:.100}\" on TO");
            if name == "notify-keyspace-events" && !old.is_empty() && new.is_empty() {
                verdict
                    .obstacles
                    .push(format!("{words}, so subscribers would wait in vain. Make both alike with CONFIG SET."));
            } else {
                verdict.notes.push(format!("{words}."));
            }
        }
    }
    for (name, server, other, when) in
        [("FROM", from, to, "after the switch, which ends the way back"), ("TO", to, from, "before the switch")]
    {
        let (mut needed, mut others) = (Vec::new(), Vec::new());
        for command in &server.renamed {
            if !server.follows_original_names && SENT_UNASKED.split(' ').any(|sent| sent == *command) {
                needed.push((*command).to_owned());
            } else if !other.renamed.contains(command) {
                others.push((*command).to_owned());
            }
        }
        if !needed.is_empty() {
            verdict.obstacles.push(format!(
                "{name} has renamed or disabled {}, so it would drop writes as a replica {when}. Remove those rename-command lines, and deny the commands by ACL.",
                listed(&needed)
            ));
        }
        if !others.is_empty() {
            verdict.notes.push(format!(
                "Only {name} has renamed or disabled {}. A replica drops a write whose name it does not know, so give both servers the same rename-command lines.",
                listed(&others)
            ));
        }
    }
}
