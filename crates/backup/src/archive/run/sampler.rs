//! Asks a shard's primary for its offset and its slots. The answers show how far the archive is behind, and make a cluster's cuts.

use super::clock;
use super::hub::{Complaint, Hub, lock};
use super::source::{Post, Server, Servers, position_in, read_info};
use archive::{Sample, Scope, Slots, Tenure};
use client::listing::Line;
use client::{Failure, Refusal, Session};
use std::sync::Arc;
use std::time::{Duration, Instant};

const PERIOD: Duration = Duration::from_millis(250);

fn read_listing(session: &mut Session) -> Result<Vec<Line>, Failure> {
    let reply = Refusal::check("cluster|nodes", session.reply()?)?;
    let lines = Line::parse_all(&String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()));
    lines.ok_or_else(|| Failure::Unreachable("its CLUSTER NODES cannot be read".into()))
}

/// What was true at both listings was true at the offset between them. A slot that moved at either counts as moving.
fn slots_between(before: &[Line], after: &[Line], server: &Server, post: &Post) -> Option<Slots> {
    let is_own =
        |line: &&Line| line.has_flag("myself") && line.is_primary() && Some(&line.id) == server.node_id.as_ref();
    let (first, second) = (before.iter().find(is_own)?, after.iter().find(is_own)?);
    let shards = lock(&post.shards_by_node);
    let mut slots = Slots { owned: first.slots.clone(), ..Slots::default() };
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
    slots.assigned = after.iter().flat_map(|line| line.slots.iter()).collect();
    Some(slots)
}

/// `None` if the server is no primary, or not the expected node.
fn ask(session: &mut Session, server: &Server, scope: Scope, post: &Post) -> Result<Option<Sample>, Failure> {
    let (asked_ms, is_cluster) = (clock::now().ms, scope == Scope::Shard);
    session.set_deadline(Instant::now() + server.timeout);
    let (nodes, info): (&[&str], &[&str]) = (&["CLUSTER", "NODES"], &["INFO", "replication"]);
    let questions: &[&[&str]] = if is_cluster { &[nodes, info, nodes] } else { &[info] };
    questions.iter().try_for_each(|words| session.send(words))?;
    let before = if is_cluster { read_listing(session)? } else { Vec::new() };
    let info = read_info(session)?;
    let slots =
        if is_cluster { slots_between(&before, &read_listing(session)?, server, post) } else { Some(Slots::default()) };
    let (Some(position), Some(slots), "master") = (position_in(&info), slots, info.get("role")) else {
        return Ok(None);
    };
    Ok(Some(Sample { asked_ms, answered_ms: clock::now().ms, position, slots }))
}

pub fn sample(hub: &Arc<Hub>, post: &Post) {
    let (mut kept, mut complaint): (Option<(Server, Session)>, _) = (None, Complaint::default());
    let (mut server, mut tenure) = (post.servers().primary, Tenure::default());
    while hub.has_shard(post.shard) {
        let Servers { primary, chosen_ms, .. } = post.servers();
        if !primary.is(&server) {
            tenure = Tenure::default();
        }
        server = primary;
        let session =
            kept.take().filter(|(own, _)| own.is(&server)).map_or_else(|| server.open(), |(_, session)| Ok(session));
        match session.and_then(|mut session| Ok((ask(&mut session, &server, hub.scope, post)?, session))) {
            Ok((sample, session)) => {
                if let Some(sample) = sample.filter(|sample| tenure.admits(sample.answered_ms, chosen_ms)) {
                    hub.with_shard(post.shard, |core, now| core.handle_sample(now, post.shard, sample));
                    complaint.clear(&format!("The primary {} answers", server.address.bracketed()));
                }
                kept = Some((server.clone(), session));
            }
            Err(failure) => complaint
                .raise(format!("The primary {} does not tell its offset: {failure}", server.address.bracketed())),
        }
        std::thread::sleep(PERIOD);
    }
}
