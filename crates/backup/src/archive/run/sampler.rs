//! Asks a shard's primary for its offset and its slots. The answers show how far the archive is behind, and make a cluster's cuts.

use super::clock;
use super::hub::{Complaint, Hub, lock};
use super::source::{Post, Server, Servers, position_in};
use archive::{Position, ReplicationId, Sample, Scope, Slots, Tenure};
use base::slots::{SLOTS, Slot};
use client::listing::Line;
use client::{Failure, Info, Link, Pipeline, Refusal, Session};
use resp::Value;
use std::sync::Arc;
use std::time::Duration;

const PERIOD: Duration = Duration::from_millis(250);

fn listing(reply: Value) -> Result<Vec<Line>, Failure> {
    let lines = Line::parse_all(&client::reply::text(&Refusal::check("cluster|nodes", reply)?));
    lines.ok_or_else(|| Failure::Unreachable("its CLUSTER NODES cannot be read".into()))
}

/// What was true at both listings was true at the offset between them. A slot that moved at either counts as moving.
fn slots_between(before: &[Line], after: &[Line], server: &Server, post: &Post) -> Option<Slots> {
    let is_own =
        |line: &&Line| line.has_flag("myself") && line.is_primary() && Some(&line.id) == server.node_id.as_ref();
    let (first, second) = (before.iter().find(is_own)?, after.iter().find(is_own)?);
    let shards = lock(&post.shards_by_node);
    let mut slots = Slots { owned: first.slots.clone(), epoch: second.epoch, ..Slots::default() };
    if first.slots != second.slots {
        slots.owned = first.slots.iter().filter(|slot| second.slots.contains(*slot)).collect();
    }
    slots.migrating = first
        .migrating
        .iter()
        .chain(&second.migrating)
        .map(|(slot, target)| (*slot, shards.get(target).copied()))
        .collect();
    slots.importing = first.importing.keys().chain(second.importing.keys()).copied().collect();
    // While a lost shard is being built again, its slots have no owner. A cut without them must not pass for the whole.
    slots.assigned = if server.needs_all_slots {
        (0..SLOTS as Slot).collect()
    } else {
        after.iter().flat_map(|line| line.slots.iter()).collect()
    };
    Some(slots)
}

/// The end of the stream in `INFO position` or `INFO replication`. `None` if the server is a replica.
fn position_of_primary(info: &Info) -> Option<Position> {
    match info.get("stream_end").split_once(' ') {
        Some((id, offset)) => Some(Position { id: ReplicationId::parse(id.as_bytes())?, offset: offset.parse().ok()? }),
        None if info.is_primary() => position_in(info),
        None => None,
    }
}

/// `None` if the server is no primary, or not the expected node.
fn ask(session: &mut Session, server: &Server, scope: Scope, post: &Post) -> Result<Option<Sample>, Failure> {
    let (asked_ms, is_cluster) = (clock::now().ms, scope == Scope::Shard);
    let nodes: &[&str] = &["CLUSTER", "NODES"];
    let info: &[&str] = &["INFO", if server.tells_position { "position" } else { "replication" }];
    let questions: &[&[&str]] = if is_cluster { &[nodes, info, nodes] } else { &[info] };
    let mut replies = session.pipeline(&Pipeline::of(questions))?.into_iter();
    let mut next = || replies.next().expect("each question has a reply");
    let before = if is_cluster { listing(next())? } else { Vec::new() };
    let info = Info::of(&Refusal::check("info", next())?);
    let slots =
        if is_cluster { slots_between(&before, &listing(next())?, server, post) } else { Some(Slots::default()) };
    let (Some(position), Some(slots)) = (position_of_primary(&info), slots) else { return Ok(None) };
    Ok(Some(Sample { asked_ms, answered_ms: clock::now().ms, position, slots }))
}

pub fn sample(hub: &Arc<Hub>, post: &Post) {
    let (mut server, mut tenure) = (post.servers().primary, Tenure::default());
    let (mut link, mut complaint) = (Link::new(server.endpoint.clone()), Complaint::default());
    while hub.has_shard(post.shard) {
        let Servers { primary, chosen_ms, .. } = post.servers();
        if !primary.is(&server) {
            (link, tenure) = (Link::new(primary.endpoint.clone()), Tenure::default());
        }
        // The server's standing, and with it its login, may have changed.
        (link.endpoint, server) = (primary.endpoint.clone(), primary);
        match link.once(server.endpoint.timeout, |session| ask(session, &server, hub.scope(), post)) {
            Ok(sample) => {
                if let Some(sample) = sample.filter(|sample| tenure.record_answer(sample.answered_ms, chosen_ms)) {
                    hub.with_shard(post.shard, |core, now| core.handle_sample(now, post.shard, sample));
                    complaint.clear(&format!("The primary {} answers", server.address.bracketed()));
                }
            }
            Err(failure) => complaint
                .raise(format!("The primary {} does not tell its offset: {failure}", server.address.bracketed())),
        }
        std::thread::sleep(PERIOD);
    }
}
