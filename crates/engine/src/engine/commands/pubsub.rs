//! SUBSCRIBE and its like, PUBLISH, PUBSUB.

use crate::clients::pubsub::Kind;
use crate::engine::handlers::Run;
use crate::engine::{Action, Engine};
use crate::error::{Error, Result};
use crate::store::footprints::Footprint;
use base::glob::glob_matches;
use relay::HELLO_CHANNEL;
use resp::Args;

/// The handlers of this family.
pub(in crate::engine) const COMMANDS: super::Family = &[
    ("psubscribe", Run::Admin(psubscribe)),
    ("publish", Run::Admin(publish)),
    ("pubsub|channels", Run::Admin(channels)),
    ("pubsub|help", Run::Admin(help)),
    ("pubsub|numpat", Run::Admin(numpat)),
    ("pubsub|numsub", Run::Admin(numsub)),
    ("pubsub|shardchannels", Run::Admin(shardchannels)),
    ("pubsub|shardnumsub", Run::Admin(shardnumsub)),
    ("punsubscribe", Run::Admin(punsubscribe)),
    ("spublish", Run::Admin(spublish)),
    ("ssubscribe", Run::Admin(ssubscribe)),
    ("subscribe", Run::Admin(subscribe)),
    ("sunsubscribe", Run::Admin(sunsubscribe)),
    ("unsubscribe", Run::Admin(unsubscribe)),
];

fn begin(e: &mut Engine, a: &Args, kind: Kind) -> Result {
    for name in a.iter_from(1) {
        e.pubsub.subscribe(&mut e.clients, &mut e.out, kind, name);
    }
    Ok(())
}

fn end(e: &mut Engine, a: &Args, kind: Kind) -> Result {
    if a.len() == 1 {
        e.pubsub.unsubscribe_all(&mut e.clients, &mut e.out, kind);
    }
    for name in a.iter_from(1) {
        e.pubsub.unsubscribe(&mut e.clients, &mut e.out, kind, name);
    }
    Ok(())
}

fn subscribe(e: &mut Engine, a: &Args) -> Result {
    begin(e, a, Kind::Channel)
}

fn psubscribe(e: &mut Engine, a: &Args) -> Result {
    begin(e, a, Kind::Pattern)
}

fn ssubscribe(e: &mut Engine, a: &Args) -> Result {
    if e.clients.origin.is_nested() {
        return Err(Error::fixed("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    begin(e, a, Kind::Shard)
}

fn unsubscribe(e: &mut Engine, a: &Args) -> Result {
    end(e, a, Kind::Channel)
}

fn punsubscribe(e: &mut Engine, a: &Args) -> Result {
    end(e, a, Kind::Pattern)
}

fn sunsubscribe(e: &mut Engine, a: &Args) -> Result {
    end(e, a, Kind::Shard)
}

/// Subscribers of replicas get the message too. Outside a cluster a replica's own messages go nowhere.
fn propagate_message(e: &mut Engine, a: &Args, sharded: bool) {
    if e.is_cluster() {
        if !e.store.from_primary {
            e.clients.actions.push_back(Action::Publish { sharded, channel: a[1].into(), message: a[2].into() });
        }
        return;
    }
    if e.commits_message_on(&a[1]) {
        e.store.footprints.note(Footprint::Message);
        return e.store.fx.always();
    }

    if !e.store.is_replica && &a[1] != HELLO_CHANNEL {
        e.message_log.note_uncommitted();
    }
    if e.store.propagation.enabled && !e.store.propagation.drops_messages {
        let is_deferred = e.store.propagation.defer_message(a.raw());
        if !is_deferred {
            e.store.fx.always();
        }
    }
}

fn publish(e: &mut Engine, a: &Args) -> Result {
    let receivers = e.publish(&a[1], &a[2]);
    propagate_message(e, a, false);
    e.out.int(receivers as i64);
    Ok(())
}

fn spublish(e: &mut Engine, a: &Args) -> Result {
    let receivers = e.publish_sharded(&a[1], &a[2]);
    propagate_message(e, a, true);
    e.out.int(receivers as i64);
    Ok(())
}

fn list(e: &mut Engine, a: &Args, shard: bool) -> Result {
    if a.len() > 3 {
        return Err(Error::subcommand_use("PUBSUB", &a[1]));
    }
    let table = if shard { &e.pubsub.shard } else { &e.pubsub.channels };
    let wanted: Vec<&[u8]> = table
        .keys()
        .map(|name| &**name)
        .filter(|name| a.get(2).is_none_or(|pattern| glob_matches(pattern, name, false)))
        .collect();
    e.out.array(wanted.len());
    for name in wanted {
        e.out.bulk(name);
    }
    Ok(())
}

fn count(e: &mut Engine, a: &Args, shard: bool) {
    let table = if shard { &e.pubsub.shard } else { &e.pubsub.channels };
    // Names and numbers in turn in both protocols: clients pair them themselves.
    e.out.array(2 * (a.len() - 2));
    for name in a.iter_from(2) {
        e.out.bulk(name);
        e.out.int(table.get(name).map_or(0, |subscribers| subscribers.len()) as i64);
    }
}

fn channels(e: &mut Engine, a: &Args) -> Result {
    list(e, a, false)
}

fn shardchannels(e: &mut Engine, a: &Args) -> Result {
    list(e, a, true)
}

fn numsub(e: &mut Engine, a: &Args) -> Result {
    count(e, a, false);
    Ok(())
}

fn shardnumsub(e: &mut Engine, a: &Args) -> Result {
    count(e, a, true);
    Ok(())
}

fn numpat(e: &mut Engine, _: &Args) -> Result {
    e.out.int(e.pubsub.patterns.len() as i64);
    Ok(())
}

fn help(e: &mut Engine, _: &Args) -> Result {
    crate::commands::help(
        &mut e.out,
        "PUBSUB",
        &[
            ("CHANNELS [<pattern>]", "The channels that have subscribers; those matching <pattern> if given."),
            ("NUMPAT", "The number of patterns that have subscribers."),
            ("NUMSUB [<channel> ...]", "The number of subscribers of each channel, patterns apart."),
            (
                "SHARDCHANNELS [<pattern>]",
                "The shard channels that have subscribers; those matching <pattern> if given.",
            ),
            ("SHARDNUMSUB [<shardchannel> ...]", "The number of subscribers of each shard channel."),
        ],
    )
}
