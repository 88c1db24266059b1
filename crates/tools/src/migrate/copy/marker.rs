//! The hash in the target that says that its data is an unfinished copy, of which source, and how far the copy has come.
//!
//! It is kept with the data and not in a file. So it cannot outlive the move, and allow a later run to overwrite what clients have written.

use super::store::{Shard, Store};
use crate::migrate::Halt;
use crate::migrate::node::Node;
use base::slots::Slot;
use client::reply::text;
use std::collections::BTreeMap;

/// Its name in database 0.
pub const KEY: &str = "rekindle-migrate:unfinished";
/// The field with the source's address. A field that is a shard's run ID and a database has the cursor there.
const SOURCE: &str = "from";
const DONE: &str = "done";
/// The field for [`Marker::count_of_writes`].
const WRITES: &str = "own-writes";

pub fn is_marker(db: u32, key: &[u8]) -> bool {
    db == 0 && key == KEY.as_bytes()
}

/// The field for [`Marker::shard`].
fn field_of(first_slot: Slot) -> String {
    format!("shard-{first_slot}")
}

pub struct Marker {
    pub is_resumed: bool,
    source: String,
    fields: BTreeMap<String, String>,
}

fn call(to: &mut Store, command: &'static str, args: &[&[u8]]) -> Result<resp::Value, Halt> {
    to.owner(0, KEY.as_bytes())?.call(command, &[&[KEY.as_bytes()], args].concat())
}

/// Sets fields, which alternate with their values.
fn write(to: &mut Store, fields: &[&[u8]]) -> Result<(), Halt> {
    let count = Marker::count_of_writes(to)?.wrapping_add(1).to_string();
    call(to, "hset", &[fields, &[WRITES.as_bytes(), count.as_bytes()]].concat()).map(drop)
}

impl Marker {
    /// Refuses a target that has other data than a copy of this source.
    pub fn read(to: &mut Store, from: &Node) -> Result<Self, Halt> {
        let reply = call(to, "hgetall", &[])?;
        let has_functions = to.shards.iter().any(|shard| shard.report().count("number_of_libraries") > 0);
        Self::parse(&reply, from.address().to_string(), to.keys() > 0 || has_functions)
    }

    /// Judges the reply to `HGETALL`.
    pub fn parse(reply: &resp::Value, source: String, target_has_data: bool) -> Result<Self, Halt> {
        let fields: BTreeMap<_, _> = reply.pairs().into_iter().map(|(name, value)| (text(name), text(value))).collect();
        match fields.get(SOURCE) {
            Some(other) if *other != source => Err(Halt::Refused(format!(
                "TO holds an unfinished copy of {other:.200}. Name that as FROM, or empty TO"
            ))),
            None if target_has_data => {
                let advice = "If an earlier run has printed \"Switched\" or \"Verified\", the move is finished, and that is your live data: keep it, \
                    and stop FROM. Otherwise name a server without keys and functions";
                Err(Halt::Refused(format!("TO holds data, which the copy would delete. {advice}")))
            }
            known => Ok(Self { is_resumed: known.is_some(), source, fields }),
        }
    }

    /// Writes the marker with one command, so that it never lacks the field `guard`.
    pub fn place(&mut self, from: &Store, to: &mut Store, guard: (&str, &str)) -> Result<(), Halt> {
        let state_of =
            |shard: &Shard| (field_of(shard.first_slot()), format!("{}:{}", shard.run_id(), shard.report().keys()));
        let states: Vec<_> = from.shards.iter().map(state_of).collect();

        let mut fields = vec![SOURCE, &self.source, guard.0, guard.1];
        fields.extend(states.iter().flat_map(|(field, state)| [field.as_str(), state]));
        write(to, &fields.into_iter().map(str::as_bytes).collect::<Vec<_>>())?;
        self.fields.extend(states);
        Ok(())
    }

    /// The run ID of the source's shard that begins with this slot, and its number of keys, when the marker was last placed.
    pub fn shard(&self, first_slot: Slot) -> Option<(&str, u64)> {
        let (run_id, keys) = self.fields.get(&field_of(first_slot))?.rsplit_once(':')?;
        Some((run_id, keys.parse().ok()?))
    }

    /// Refuses a source that has lost most of a shard's keys in a restart or a failover. The last pass would delete them on the target too.
    pub fn require_intact(&self, from: &Store) -> Result<(), Halt> {
        for shard in &from.shards {
            let keys = shard.report().keys();
            if let Some((run_id, earlier)) = self.shard(shard.first_slot())
                && run_id != shard.run_id()
                && keys < earlier.div_ceil(2)
            {
                return Err(Halt::Refused(format!(
                    "{} has restarted or failed over, and has {keys} keys where it had {earlier}. TO may have the only copy of the others. \
                     Restore FROM, or empty TO to copy what FROM has now",
                    shard.node
                )));
            }
        }
        Ok(())
    }

    /// Where the copy of a part resumes, unless it is complete.
    pub fn cursor(&self, part: &str) -> Option<Vec<u8>> {
        let cursor = self.fields.get(part).map_or("0", String::as_str);
        (cursor != DONE).then(|| cursor.into())
    }

    pub fn note(to: &mut Store, part: &str, cursor: Option<&[u8]>) -> Result<(), Halt> {
        write(to, &[part.as_bytes(), cursor.unwrap_or(DONE.as_bytes())])
    }

    /// How often the tool has sent `HSET` for the marker. Any other `HSET` that the server has counted is a client's.
    pub fn count_of_writes(to: &mut Store) -> Result<u64, Halt> {
        Ok(Self::field(to, WRITES)?.parse().unwrap_or(0))
    }

    /// The present value of a field, or the empty text.
    pub fn field(to: &mut Store, name: &str) -> Result<String, Halt> {
        let reply = call(to, "hgetall", &[])?;
        let found = reply.pairs().into_iter().find(|(own, _)| text(own) == name);
        Ok(found.map(|(_, value)| text(value)).unwrap_or_default())
    }

    pub fn remove(to: &mut Store) -> Result<(), Halt> {
        call(to, "unlink", &[]).map(drop)
    }
}
