//! Metrics of the commit quorum, at the end of the section on replication. Outside a group only `quorum_state` appears.

use super::{Labels, RECORD_ID, Snapshot, Source, rows};
use crate::dispatch::membership::now;
use crate::metrics::row::Value;
use member::quorum::{Ailment, Report, SiteReport, State, ZoneLoss};

const STATE: Labels = &[("state", RECORD_ID)];
const SITE: Labels = &[("site", "name")];

pub(super) fn report(Source { services, e, .. }: Source) -> Report {
    services.membership.quorum_report(now(e))
}

pub(super) fn quorum(Source { e, .. }: Source, report: Report, out: &mut Snapshot) {
    rows!(out, "quorum_state" => report.state.name(););
    if report.sites.is_some() || e.config().site.0 != base::site::DEFAULT {
        rows!(out, "site" => e.config().site.0.clone(););
    }
    if report.state == State::Off {
        return;
    }
    for state in State::ALL.into_iter().filter(|state| *state != State::Off) {
        out.record("", state.name(), |out| {
            rows!(out,
                "_" => state == report.state,
                    Gauge "rekindle_quorum_state" by STATE: "1 for the state that this server has in its commit quorum.";
            );
        });
    }
    // `voters_up` alone does not identify a primary, because it is 0 while every voter's disk is full.
    let is_primary = report.voters_up > 0 || report.lacks_storage;
    let doubt = match report.doubt {
        aof::FileDoubt { last_mark: Some(_), .. } => "files",
        aof::FileDoubt { may_lack_end: true, .. } => "end",
        aof::FileDoubt { .. } => "none",
    };
    rows!(out,
        "quorum_group" => report.group;
        "quorum_id" => report.id;
        "quorum_epoch" => report.epoch,
            Gauge "rekindle_quorum_epoch": "The epoch of the last record in this server's data.";
        "quorum_promised_epoch" => report.promised_epoch;
        "quorum_commit_offset" => report.commit_offset,
            Gauge "rekindle_quorum_commit_offset": "The replication offset that is known to be committed.";
        "quorum_voters" => report.voters.len(),
            Gauge "rekindle_quorum_voters": "Voters in the list.";
        "quorum_voters_up" => report.voters_up;
        "quorum_voters_wanted" => e.config().quorum_voters.get(),
            Gauge "rekindle_quorum_voters_wanted": "The option quorum-voters.";
        "quorum_is_voter" => report.is_voter,
            Gauge "rekindle_quorum_is_voter": "1 if the list has this server's id.";
        "quorum_abandoned" => report.abandoned.len(),
            Gauge "rekindle_quorum_abandoned": "Members that FORCE has left behind, which this server keeps calling.";
        "quorum_former_ids" => former_ids(&report.forks);
        "quorum_has_data" => report.has_data;
        "quorum_can_stand" => report.can_stand;
        "quorum_doubt" => doubt;
        "quorum_disk_hangs" => report.disk_hangs,
            Gauge "rekindle_quorum_disk_hangs": "1 while this server's disk has not answered for ten seconds.";
        "quorum_unfit" => report.ailment.map_or("no", Ailment::name);
        "_" => report.ailment.is_some(),
            Gauge "rekindle_quorum_unfit": "1 while this server's disk, link or clock makes it unfit to be the primary.";
        "quorum_clock_offset_seconds" => report.clock_offset_s,
            Gauge "rekindle_quorum_clock_offset_seconds": "How far this server's clock is ahead of a majority of the voters; negative if behind.";
        "quorum_clock_disputed_seconds" => report.clock_disputed_s;
        "quorum_damages" => report.counts.damages,
            Counter "rekindle_quorum_damages_total": "Times that this server has found its files damaged.";
        "quorum_rollbacks" => report.counts.rollbacks,
            Counter "rekindle_quorum_rollbacks_total": "Times that this server has dropped uncommitted writes instead of taking a full sync.";
        "quorum_elections" => report.counts.elections,
            Counter "rekindle_quorum_elections_total": "Epochs that this server has stood for.";
        "quorum_elections_won" => report.counts.elections_won,
            Counter "rekindle_quorum_elections_won_total": "Epochs that this server has won.";
        "quorum_timeouts" => report.counts.timeouts,
            Counter "rekindle_quorum_timeouts_total": "Times that this primary could not commit for quorum-timeout.";
        "quorum_held_bytes" => report.held_bytes,
            Gauge "rekindle_quorum_held_bytes": "Replies that wait for their commit.";
        "_" => &e.stats().commit_waits,
            Histogram "rekindle_quorum_commit_wait_seconds": "For each release of replies that waited for their commit, the longest wait.";
    );
    if is_primary {
        rows!(out,
            "_" => report.voters_up,
                Gauge "rekindle_quorum_voters_up": "On the primary, the voters that store, acknowledge and answer its probes, itself included.";
            "quorum_can_store" => !report.lacks_storage,
                Gauge "rekindle_quorum_can_store": "On the primary, 0 while writes are refused because no majority of the voters can store them.";
            "quorum_settled" => report.is_record_committed;
            "quorum_duplicate_voter" => report.duplicate.as_ref().map_or("-".into(), |(host, port)| format!("{host}:{port}"));
            "quorum_survives_primary_loss" => report.survives_primary_loss,
                Gauge "rekindle_quorum_survives_primary_loss": "On the primary, 1 if the other voters could elect one of themselves now.";
        );
        if report.zone_loss != ZoneLoss::NoZones {
            rows!(out,
                "quorum_survives_zone_loss" => report.zone_loss == ZoneLoss::Survived,
                    Gauge "rekindle_quorum_survives_zone_loss": "On the primary of a group with zones, 1 if the group could lose any one zone now.";
            );
        }
        if let ZoneLoss::Stops(zone) = report.zone_loss {
            rows!(out, "quorum_critical_zone" => zone;);
        }
    }
    let denied = report.denied.into_iter().map(|address| (address, "self"));
    for (i, ((host, port), by)) in
        denied.chain(report.denied_by.into_iter().map(|address| (address, "peer"))).enumerate()
    {
        out.record("quorum_denial", i, |out| {
            rows!(out, "host" => host; "port" => port; "by" => by;);
        });
    }
    for (i, ((host, port), miss)) in report.unreached.into_iter().enumerate() {
        out.record("quorum_unreached", i, |out| {
            rows!(out, "host" => host; "port" => port; "cause" => miss.name(););
        });
    }
    for (i, (from, to)) in report.unlinked.into_iter().enumerate() {
        out.record("quorum_unlinked", i, |out| {
            rows!(out, "from_host" => from.0; "from_port" => from.1; "to_host" => to.0; "to_port" => to.1;);
        });
    }
    for (i, (id, (host, port))) in report.voters.into_iter().enumerate() {
        out.record("quorum_voter", i, |out| {
            rows!(out, "id" => id; "host" => host; "port" => port;);
        });
    }
    for (i, (host, port)) in report.removed.into_iter().enumerate() {
        out.record("quorum_removed", i, |out| {
            rows!(out, "host" => host; "port" => port;);
        });
    }
    if let Some(report) = report.sites {
        sites(report, e.store().now_ms, out);
    }
}

fn sites(report: SiteReport, unix_ms: i64, out: &mut Snapshot) {
    rows!(out,
        "site_active" => report.active;
        "site_is_standby" => report.is_standby,
            Gauge "rekindle_site_is_standby": "In a group with several sites, 1 if this server is a standby.";
        "site_switching" => report.is_switching,
            Gauge "rekindle_site_switching": "1 while the primary or a voter is outside the active site.";
    );
    if let Some(until_ms) = report.complete_until_ms {
        rows!(out,
            "site_complete_until_ms" => until_ms,
                Gauge "rekindle_site_complete_until_timestamp_seconds" / 1e3: "On a standby, the time up to which it has all acknowledged writes, by the primary's clock.";
        );
    }
    if let Some(bytes) = report.missing_bytes {
        rows!(out, "site_missing_bytes" => bytes;);
    }
    if let Some(why) = report.called_off {
        rows!(out, "site_switch_called_off" => why.to_string(););
    }
    for (i, site) in report.standbys.into_iter().enumerate() {
        let named_ms = site.complete_until_ms.map(|until_ms| unix_ms.saturating_sub(until_ms).max(0));
        let known_ms = named_ms.into_iter().chain(site.direct_lag_ms).min();
        let lag_ms = known_ms.unwrap_or(site.leading_ms);
        // The site may have fallen behind long before this primary's election, which must not silence an alert.
        let bound_s = if known_ms.is_some() { lag_ms as f64 / 1e3 } else { f64::INFINITY };
        out.record("site_standby", i, |out| {
            rows!(out,
                "name" => site.name;
                "members" => site.members;
                "up" => site.members_up,
                    Gauge "rekindle_site_members_up" by SITE: "On the primary, the members of a standby site that report to it.";
                "holder" => site.holder.map_or("-".into(), |(host, port)| format!("{host}:{port}"));
                "is_known" => known_ms.is_some();
                "lag_ms" => lag_ms;
                "_lag_s" => Value::Fixed(bound_s, 3),
                    Gauge "rekindle_site_lag_seconds" by SITE: "On the primary, how many seconds of writes the loss of the active site would cost now, at most.";
            );
        });
    }
    for (i, (site, (host, port))) in report.members.into_iter().enumerate() {
        out.record("site_member", i, |out| {
            rows!(out, "site" => site; "host" => host; "port" => port;);
        });
    }
}

/// `<end>/<replication ID>` for each, or `-`. Client libraries split a value at commas, so `+` separates them.
fn former_ids(forks: &[aof::Position]) -> String {
    if forks.is_empty() {
        return "-".into();
    }

    Vec::from_iter(forks.iter().map(|fork| format!("{}/{}", fork.offset, fork.id))).join("+")
}
