//! `INFO group`: what the live picture of another server needs beyond the usual sections.

use super::{Snapshot, Source, group_options, rows};
use crate::dispatch::membership::client_of;
use crate::services::NotReady;
use crate::services::history::Event;
use engine::clients::Client;
use member::quorum::{Finding, Sighting};

pub(super) fn group(source @ Source { services, e, reader, .. }: Source, out: &mut Snapshot) {
    if let Some(shard) = e.config().shard() {
        rows!(out, "group_shard" => shard.get(), Gauge "rekindle_group_shard": "The option group-shard, if it is set.";);
    }
    if out.is_for_prometheus() {
        return group_options::count_unsafe(source, out);
    }
    let is_busy = services.obstacles(e).any(|obstacle| obstacle == NotReady::Busy);
    let obstacle = if is_busy { Some("BUSY".into()) } else { e.core.write_obstacle() };
    rows!(out, "group_writes" => obstacle.unwrap_or_else(|| "ok".into()););
    rows!(out, "group_refuses_clients" => services.sockets.is_full;);
    if let Some(machine) = &e.config().group_machine.0 {
        rows!(out, "group_machine" => machine.to_string(););
    }
    // List only the replicas that have logged in with the reader's user and password. Any user who may replicate can announce any address,
    // but the reader risks nothing by sending its password to a replica that already knows it.
    if let Some((user, password)) = reader {
        let replicas = services.membership.replicas();
        let has_password = !e.acl().users.get(user).needs_no_password();
        let knows_login = |replica: &Client| {
            replica.user == user && (!has_password || password.is_none() || replica.password_hash() == password)
        };
        let is_readers = |id: &_| client_of(e, *id).and_then(|key| e.clients().get(key)).is_some_and(knows_login);
        let contacts = replicas.iter().map(|(id, _)| id).filter(is_readers).filter_map(|id| replicas.contact(id));
        for (i, contact) in contacts.enumerate() {
            out.record("group_peer", i, |out| {
                rows!(out,
                    "host" => contact.ip().to_owned();
                    "port" => contact.port;
                    "has_password" => has_password;
                );
            });
        }
    }
    if let Ok(all) = services.membership.sightings() {
        sightings(all, out);
    }
    group_options::list(source, out);
    for (i, entry) in services.history.entries().enumerate() {
        out.record("group_event", i, |out| {
            rows!(out, "at_ms" => entry.at_ms; "event" => entry.event.name(););
            if let Some((host, port)) = &entry.primary {
                rows!(out, "host" => host.clone(); "port" => *port;);
            }
            match entry.event {
                Event::Promoted { down_ms: Some(ms) } => {
                    rows!(out, "down_ms" => ms;);
                }
                Event::FullSync { reason, bytes, took_ms } => {
                    rows!(out, "reason" => reason.name(); "bytes" => bytes; "took_ms" => took_ms;);
                }
                Event::Promoted { down_ms: None }
                | Event::Started
                | Event::Demoted
                | Event::Repointed
                | Event::PartialSync => {}
            }
        });
    }
}

/// What `REPLICAOF NO ONE FORCE PREVIEW` says in words.
fn sightings(all: Vec<Sighting>, out: &mut Snapshot) {
    rows!(out, "group_sightings" => all.len(););
    for (i, Sighting { address: (host, port), finding }) in all.into_iter().enumerate() {
        let word = match finding {
            Finding::Silent => "silent",
            Finding::Loading => "loading",
            Finding::NoData => "no-data",
            Finding::Data { .. } => "data",
        };
        out.record("group_sighting", i, |out| {
            rows!(out, "host" => host; "port" => port; "finding" => word;);
            if let Finding::Data { epoch, offset } = finding {
                rows!(out, "epoch" => epoch; "offset" => offset;);
            }
        });
    }
}
