//! What a server's files make of it at a start: a member under its old ID, a member under a new one, or no member (rules 1 and 3).

use crate::api::{self, Now};
use crate::context::Context;
use crate::quorum::api::Action;
use crate::quorum::election::campaign::Election;
use crate::quorum::election::follower::Follower;
use crate::quorum::formats::record::{Id, Position, Record};
use crate::quorum::role::{Intent, Role, RoleState};
use crate::quorum::state::affiliation::Affiliation;
use crate::quorum::state::identity::Found;
use crate::quorum::state::local::LocalVoter;
use aof::FileDoubt;

/// Rule 1: adopts the record in the loaded data, which ends at `offset`.
pub fn restore_record(record: Record, offset: u64, role_state: &mut RoleState, cx: &Context) {
    let local = &mut role_state.local;
    if local.affiliation.group() != Some(record.group) {
        local.identity.forget_epochs();
        local.addresses.forget_abandoned();
    }
    local.affiliation = if record.is_closing() {
        Affiliation::Closed(record)
    } else if cx.settings.quorum.is_exact {
        local.identity.observe_primary(record.epoch);
        role_state.size = record.size;
        Affiliation::member(record, offset)
    } else {
        Affiliation::Joining { group: record.group, peers: Vec::new() }
    };
}

/// Rule 44: adopts the ancestry in the loaded data. The server must have its record and its ID already.
pub fn restore_ancestry(files: &api::Loaded, local: &mut LocalVoter) {
    if let Some((id, _)) = files.position {
        let is_listed = local.is_listed();
        local.ancestry.recall(files.quorum_ancestry.as_deref(), id, is_listed);
    }
}

/// Rule 3: a member starts as a follower, under its old id if it has lost nothing.
pub fn rejoin(now: Now, group: Id, found: Found, role_state: &mut RoleState, cx: &mut Context) {
    let resumed = role_state.local.identity.resume(found);
    let id = role_state.local.id();
    match resumed {
        Ok(()) => {
            cx.notice(format!("Commit quorum: resuming in the group {group} as {id}"));
            explain_doubt(found.doubt, cx);
        }
        Err(why) => cx.warn(format!("Commit quorum: rejoining the group {group} with the new id {id}, since {why}")),
    }
    cx.node.set_elective(true);
    if !cx.node.is_replica() {
        cx.node.resign(now.ms, None);
        role_state.role = Role::Follower(Follower::deposed(), Election::default());
        // Close the clients, because during loading the server has told them that it is the primary.
        cx.push(api::Action::Quorum(Action::CloseClients));
    }
}

fn explain_doubt(doubt: FileDoubt, cx: &mut Context) {
    if let Some((epoch, offset)) = doubt.last_mark {
        cx.warn(format!(
            "Commit quorum: this server's files were damaged. Until it has copied the data from its group, it votes only for a server that has reached {}",
            Position { epoch, offset }
        ));
    }
    if doubt.may_lack_end {
        cx.warn(
            "Commit quorum: this server's files may lack writes that it has acknowledged. Until it has caught up with a primary, an election that counts it needs one vote more than a majority",
        );
    }
}

/// Logs why a primary outside any group serves no data.
pub fn explain_wait(role_state: &RoleState, cx: &mut Context) {
    if role_state.intent != Intent::AwaitGroup || cx.node.is_replica() {
        return;
    }
    cx.notice(if role_state.size > 0 && role_state.local.addresses.has_seeds() {
        "Commit quorum: this server serves no data until it has found its group on the other machines. For a new group, run `rekindle group found`"
    } else if role_state.size > 0 && !cx.settings.quorum.bootstraps {
        "Commit quorum: this server serves no data until it has joined a group. For a new group, send it QUORUM FOUND"
    } else if role_state.size > 0 {
        "Commit quorum: this server serves no data until it has founded a group or has joined one"
    } else {
        "Commit quorum: the voter file is damaged or another server's, so this server serves no data until it has joined a group. CONFIG SET quorum-voters 0 removes the file"
    });
}
