//! How a primary outside any group founds one (rule 13).

use super::voters::Voters;
use crate::api::Now;
use crate::context::Context;
use crate::quorum::commit::leader::Origin;
use crate::quorum::formats::record::Record;
use crate::quorum::role::{Intent, RoleState};

/// Rule 13: founds a group if enough replicas have caught up and answer.
pub fn found(now: Now, role_state: &mut RoleState, replicas: &Voters, cx: &mut Context) {
    let now_ms = now.fresh();
    let Ok(voters) = replicas.first_list(now, role_state.size, &role_state.local, cx) else {
        return;
    };
    let record = Record::new(role_state.local.random_id(), 1, role_state.size, voters);
    cx.notice(format!("Commit quorum: founding a group, since enough replicas have caught up: {record}"));
    role_state.local.identity.forget_epochs();
    role_state.lead(now_ms, Origin::Founded { was_serving: role_state.intent != Intent::AwaitGroup }, record, cx);
}
