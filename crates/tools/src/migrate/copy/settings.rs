//! Gives a group those options of the source that change what applications see.
//!
//! An option counts as chosen if it differs from its default. The source's choice is carried over, unless the group has made another.

use super::store::Store;
use crate::migrate::{Halt, say};
use client::reply::text;
use options::Config;
use std::collections::BTreeMap;

/// They decide which messages and errors a client gets, when it is closed, and what `XTRIM ~` and `XADD IDMP` keep.
const VISIBLE: [&str; 11] = [
    "notify-keyspace-events",
    "timeout",
    "proto-max-bulk-len",
    "client-query-buffer-limit",
    "tracking-table-max-keys",
    "busy-reply-threshold",
    "stream-node-max-bytes",
    "stream-node-max-entries",
    "stream-idmp-duration",
    "stream-idmp-maxsize",
    OUTPUT_LIMITS,
];
/// They decide what happens at `maxmemory`. A source without that limit never evicts, so the group must not begin to.
const EVICTION: [&str; 4] = ["maxmemory-policy", "maxmemory-samples", "lfu-log-factor", "lfu-decay-time"];
/// It has limits for three classes of clients. Those of replicas are no concern of applications.
const OUTPUT_LIMITS: &str = "client-output-buffer-limit";

type Values = BTreeMap<String, String>;

/// The options that a group lacks.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changes(Vec<(&'static str, String)>);

/// A value as Rekindle prints it, since products order flags differently. `None` if Rekindle does not accept the value.
fn normalized(name: &str, value: Option<&str>) -> Option<String> {
    let option = options::find(name.as_bytes()).expect("Rekindle has each option that is carried over");
    let mut config = Config::default();
    if let Some(value) = value {
        let words: Vec<&[u8]> = value.split(' ').map(str::as_bytes).collect();
        option.parse(&mut config, &words).ok()?;
    }

    let shown = option.show(&config);
    if name != OUTPUT_LIMITS {
        return Some(shown);
    }
    let words: Vec<&str> = shown.split(' ').collect();
    let classes = words.chunks(4).filter(|class| ["normal", "pubsub"].contains(&class[0]));
    Some(classes.collect::<Vec<_>>().concat().join(" "))
}

/// Returns what the group must set, or the sentences about all options that cannot be carried over.
fn compare(from: &Values, to: &Values, is_limited: bool) -> Result<Changes, Vec<String>> {
    let (mut changes, mut conflicts) = (Vec::new(), Vec::new());
    for name in VISIBLE.into_iter().chain(EVICTION.into_iter().filter(|_| is_limited)) {
        let Some(old) = from.get(name) else { continue };
        let Some(old) = normalized(name, Some(old)) else {
            conflicts.push(format!("{name} is \"{old:.100}\" on FROM, which Rekindle does not accept"));
            continue;
        };

        let default = normalized(name, None).unwrap_or_default();
        let new = normalized(name, to.get(name).map(String::as_str)).unwrap_or_default();
        if old == default || old == new {
            continue;
        }
        if new == default {
            changes.push((name, old));
        } else {
            conflicts.push(format!("{name} is \"{old}\" on FROM and \"{new}\" in the group"));
        }
    }
    if conflicts.is_empty() { Ok(Changes(changes)) } else { Err(conflicts) }
}

/// `None` if the server forbids `CONFIG GET`.
fn read(store: &mut Store) -> Result<Option<Values>, Halt> {
    let names: Vec<&[u8]> = VISIBLE.into_iter().chain(EVICTION).map(str::as_bytes).collect();
    let reply = store.shards[0].try_call("config|get", &names)?.ok();
    Ok(reply.map(|reply| reply.pairs().into_iter().map(|(name, value)| (text(name), text(value))).collect()))
}

impl Changes {
    /// Compares both sides, and changes nothing. `None` if one does not tell its options.
    pub fn find(from: &mut Store, to: &mut Store) -> Result<Option<Self>, Halt> {
        let Some((old, new)) = read(from)?.zip(read(to)?) else { return Ok(None) };
        compare(&old, &new, from.report().count("maxmemory") > 0).map(Some).map_err(|conflicts| {
            Halt::Refused(format!(
                "applications would notice other settings: {}. Make both sides alike with CONFIG SET",
                conflicts.join(", and ")
            ))
        })
    }

    pub fn announce(&self) {
        for (name, value) in &self.0 {
            say(&format!("Note: The group gets {name} \"{value}\" from FROM."));
        }
    }
}

/// A target that is no group may be a managed service, whose options the tool cannot keep. So its operator has to set them.
pub fn name_differences(from: &mut Store, to: &mut Store) -> Result<(), Halt> {
    let Some((old, new)) = read(from)?.zip(read(to)?) else { return Ok(()) };
    for name in VISIBLE {
        let Some((old, new)) = old.get(name).zip(new.get(name)) else { continue };
        if normalized(name, Some(old)) != normalized(name, Some(new)) {
            say(&format!(
                "Note: {name} is \"{old:.100}\" on FROM and \"{new:.100}\" on TO. Applications may notice that."
            ));
        }
    }
    Ok(())
}

/// Sets the source's options in the group, which shares them among its servers.
pub fn carry_over(from: &mut Store, to: &mut Store) -> Result<(), Halt> {
    for (name, value) in Changes::find(from, to)?.unwrap_or_default().0 {
        for shard in &mut to.shards {
            shard.call("config|set", &[name.as_bytes(), value.as_bytes()])?;
        }
        say(&format!("Set: {name} is \"{value}\" in the group."));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(name: &str, value: &str) -> Values {
        [(name.to_owned(), value.to_owned())].into()
    }

    #[test]
    fn a_group_shares_each_option_that_is_carried_over() {
        for name in VISIBLE.into_iter().chain(EVICTION) {
            assert!(options::find(name.as_bytes()).unwrap().is(options::Mark::Shared), "{name}");
        }
    }

    #[test]
    fn only_a_choice_of_the_source_is_carried_over_and_never_over_one_of_the_group() {
        const REDIS_LIMITS: &str = "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60";
        for (name, old, new, is_limited, expected) in [
            ("timeout", "300", "0", false, Ok(Some("300"))),
            ("timeout", "0", "60", false, Ok(None)),
            ("timeout", "300", "60", false, Err(())),
            ("notify-keyspace-events", "", "", false, Ok(None)),
            ("notify-keyspace-events", "xE", "Ex", false, Ok(None)),
            ("notify-keyspace-events", "?", "", false, Err(())),
            ("maxmemory-policy", "allkeys-lru", "noeviction", true, Ok(Some("allkeys-lru"))),
            ("maxmemory-policy", "allkeys-lru", "noeviction", false, Ok(None)),
            (OUTPUT_LIMITS, "normal 0 0 0 slave 0 0 0 pubsub 33554432 8388608 60", REDIS_LIMITS, false, Ok(None)),
            (
                OUTPUT_LIMITS,
                "normal 0 0 0 slave 0 0 0 pubsub 0 0 0",
                REDIS_LIMITS,
                false,
                Ok(Some("normal 0 0 0 pubsub 0 0 0")),
            ),
        ] {
            let expected = expected.map(|value| Changes(Vec::from_iter(value.map(|value| (name, value.to_owned())))));
            let changes = compare(&values(name, old), &values(name, new), is_limited);
            assert_eq!(changes.map_err(drop), expected, "{name}: {old} and {new}");
        }
    }
}
