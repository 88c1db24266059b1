//! How much of the data one server's snapshot has: a node of a cluster has only its shard.

use crate::restore::slots::Slots;
use base::slots::SLOTS;
use client::Connection;
use client::listing::Line;
use client::reply::{field, text};
use std::io;

/// How to save all shards.
const CLUSTER_ADVICE: &str = "To save all shards, run rekindle cli --cluster backup HOST:PORT DIR";

#[derive(Debug)]
pub enum Coverage {
    /// The server is in no cluster, or its shard has all slots.
    Whole,
    /// One shard, with its slots if it has any and the user may ask for them.
    Shard(Option<Box<Slots>>),
}

impl Coverage {
    pub fn ask(connection: &mut Connection) -> io::Result<Self> {
        let mut call = |words: &[&str]| connection.send(words).and_then(|()| connection.reply());

        // Every user may send `HELLO`. A server that lacks that command has `INFO`.
        let is_clustered = match field(&call(&["HELLO", "2"])?, "mode").as_str() {
            "" => client::Info::of(&call(&["INFO", "cluster"])?).is_clustered(),
            mode => mode == "cluster",
        };
        if !is_clustered {
            return Ok(Self::Whole);
        }

        let Some((own, others)) = Line::parse_view(&text(&call(&["CLUSTER", "NODES"])?)) else {
            return Ok(Self::Shard(None));
        };
        let primary = others.iter().find(|line| Some(&line.id) == own.primary.as_ref()).unwrap_or(&own);
        if primary.slots.len() == SLOTS && primary.migrating.is_empty() {
            return Ok(Self::Whole);
        }
        Ok(Self::Shard(Slots::of(primary.slots.clone()).map(Box::new)))
    }

    /// Tells the operator what the snapshot lacks.
    pub fn warn(&self) {
        let Self::Shard(slots) = self else { return };
        let ranges = slots.as_ref().map_or("RANGES".to_owned(), ToString::to_string);

        eprintln!("Warning: the server is a node of a cluster, so this backup has only one shard. {CLUSTER_ADVICE}");
        eprintln!("Restore it with --slots {ranges}.");
    }
}
