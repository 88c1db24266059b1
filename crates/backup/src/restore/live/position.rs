//! How a restore knows that a failover has lost none of its writes.
//!
//! Replication is asynchronous, so a new primary may lack writes that the old one acknowledged. After each batch the
//! restore notes where the primary's stream ended. Whoever is the primary later must have that stream up to there.

use client::Info;

/// The end of a primary's replication stream at some moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamEnd {
    run_id: String,
    history: String,
    /// `None` if the server keeps no stream, so that writes do not move its offset.
    offset: Option<u64>,
}

fn offset(replication: &Info) -> Option<u64> {
    replication.get("master_repl_offset").parse().ok().filter(|_| replication.get("repl_backlog_active") == "1")
}

impl StreamEnd {
    /// From the `INFO replication` of the process `run_id`.
    pub fn of(run_id: &str, replication: &Info) -> Self {
        Self { run_id: run_id.into(), history: replication.history().id.into(), offset: offset(replication) }
    }

    /// The same position as that server names it, if it has all that was written up to here.
    pub fn within(&self, run_id: &str, replication: &Info) -> Option<Self> {
        let now = Self::of(run_id, replication);
        let Some(ours) = self.offset else {
            // A first replica makes a server rename its history. A former replica has an ID from before its promotion.
            let is_original = replication.history().fork <= 0;
            return (now.run_id == self.run_id && (now.history == self.history || is_original)).then_some(now);
        };
        let is_short = now.history == self.history && now.offset < Some(ours);
        (replication.history().continues(&self.history, ours) && !is_short)
            .then_some(Self { offset: Some(ours), ..now })
    }

    /// How many of the online replicas in this `INFO replication` have acknowledged the position, and how many there
    /// are.
    pub fn replicated(&self, replication: &Info) -> (usize, usize) {
        let online = || replication.numbered("slave").filter(|(_, field)| replication.part(field, "state") == "online");
        let has_it = |field| replication.part(field, "offset").parse().ok() >= self.offset;
        (online().filter(|(_, field)| has_it(field)).count(), online().count())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn info(history: &str, offset: Option<u64>, second: Option<(&str, u64)>) -> Info {
        let (earlier, fork) = second.map_or(("0", -1), |(id, fork)| (id, fork as i64));
        Info::parse(&format!(
            "master_replid:{history}\nmaster_replid2:{earlier}\nmaster_repl_offset:{}\nsecond_repl_offset:{fork}\nrepl_backlog_active:{}",
            offset.unwrap_or(0),
            u8::from(offset.is_some())
        ))
    }

    #[test]
    fn a_successor_must_have_forked_after_the_last_write() {
        let written = StreamEnd::of("old", &info("a", Some(100), None));
        for (run_id, later, has_it) in [
            ("old", info("a", Some(100), None), true),
            ("new", info("b", Some(500), Some(("a", 101))), true),
            ("new", info("b", Some(500), Some(("a", 100))), false),
            ("new", info("b", Some(500), None), false),
            ("restarted", info("a", Some(99), None), false),
            ("old", info("c", Some(500), Some(("b", 400))), false),
        ] {
            assert_eq!(written.within(run_id, &later).is_some(), has_it, "{later:?}");
        }
        let inherited = written.within("new", &info("b", Some(500), Some(("a", 101)))).unwrap();
        assert!(inherited.within("third", &info("c", Some(600), Some(("b", 200)))).is_some());
    }

    #[test]
    fn without_a_stream_only_the_same_process_has_the_writes() {
        let written = StreamEnd::of("old", &info("a", None, None));
        for (run_id, later, has_it) in [
            ("old", info("a", None, None), true),
            ("old", info("b", Some(14), None), true),
            ("restarted", info("b", Some(0), Some(("a", 1))), false),
            ("old", info("c", Some(900), Some(("b", 800))), false),
        ] {
            assert_eq!(written.within(run_id, &later).is_some(), has_it, "{later:?}");
        }
    }

    #[test]
    fn replicas_that_are_still_loading_are_not_waited_for() {
        let replicas =
            "slave0:state=online,offset=100\nslave1:state=online,offset=99\nslave2:state=wait_bgsave,offset=0";
        assert_eq!(StreamEnd::of("run", &info("a", Some(100), None)).replicated(&Info::parse(replicas)), (1, 2));
    }
}
