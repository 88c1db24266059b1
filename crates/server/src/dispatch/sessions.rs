//! Decides whether a session of `primary-port` may continue on this server. The check is the same for relayed and local sessions.
//! The form of its cursors decides whether its scans could continue on the next server.

use super::Membership;
use engine::engine::Engine;
use node::sessions::Receipts;
use relay::{Doubt, Resolution, SessionToken, State, Tag, Unfit, Unproven};

/// Who brings a session.
#[derive(Clone, Copy, Debug)]
pub enum Bringer {
    /// A server.
    Server {
        /// It is believed that a certificate names the user.
        may_vouch: bool,
    },
    /// `rekindle proxy`, with the tag of the session's last link. [`Engine::vet_proxy`] has checked the session.
    Proxy(Option<Tag>),
}

impl Bringer {
    /// Whether it is believed that a certificate names the user.
    pub fn may_vouch(self) -> bool {
        matches!(self, Self::Server { may_vouch: true })
    }
}

/// Resolves the doubt of a session with this state, as whose user the running client is logged in.
///
/// # Errors
/// If the session cannot continue, or not yet.
pub fn resolve(
    engine: &mut Engine,
    membership: &mut Membership,
    receipts: &mut Receipts,
    state: &State,
    doubt: &Doubt,
) -> Result<Resolution, Unproven> {
    let owner = engine.fence(doubt.tag)?;
    // The lost link may have written in this very batch.
    membership.catch_up(engine);
    receipts.resolve(engine.steady_ms(), membership, (doubt, owner), &mut |args| engine.read_again(state, args))
}

/// Makes the running client the session of this state and this token. See [`Engine::restore_session`].
///
/// # Errors
/// If the session does not fit this server.
pub fn resume(
    engine: &mut Engine,
    membership: &Membership,
    (state, token): (State, &SessionToken),
    bringer: Bringer,
) -> Result<(), Unfit> {
    if !token.subscriptions.is_empty() {
        // The engine knows only the messages since its own promotion, so the session must come straight from the primary before it.
        let is_from_predecessor = membership.history().second_id.as_str().as_bytes() == state.history;
        let has_missed_nothing = is_from_predecessor
            && match bringer {
                Bringer::Server { .. } => engine.admit_subscriber(state.id, &token.subscriptions),
                Bringer::Proxy(earlier) => engine.admit_proxy_subscriber(earlier, &token.subscriptions),
            };
        if !has_missed_nothing {
            return Err(Unfit::MissedMessage);
        }
    }
    // Refuse the session if this server lacks its last write. The client would not see that write, although `WAIT` would confirm it.
    if token.written > 0 && !membership.holds(&state.history, token.written) {
        return Err(Unfit::LostWrite);
    }
    let state = State { history: membership.history().id.as_str().into(), ..state };
    engine.restore_session(state, token, bringer.may_vouch())
}

/// Gives the sessions small cursors unless an earlier release could become their primary. Call it with each tick.
///
/// A commit quorum has to see all its members once, and remembers that while some are away. Any other group is judged by
/// the replicas that are connected.
pub fn choose_cursors(engine: &mut Engine, membership: &Membership, has_primary_port: bool) {
    // A server can begin to lead between two ticks, so it counts as a member before the founding too.
    let is_quorum = membership.group().is_some() || engine.config().quorum_voters.get() > 0;
    let replicas = membership.replicas();
    let mut contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    let has_earlier_release = contacts.any(|contact| {
        let may_lead = if is_quorum { contact.is_member || contact.is_standby } else { contact.is_listening() };
        may_lead && !contact.capabilities.small_cursors
    });

    let are_small = !has_earlier_release
        && (!is_quorum || engine.has_noted_small_cursors() || has_primary_port && sees_all_members(engine, membership));
    engine.set_small_cursors(are_small);

    // The note cannot be written while writes are held.
    if is_quorum && !engine.has_noted_small_cursors() {
        engine.set_small_cursors(false);
    }
}

fn sees_all_members(engine: &Engine, membership: &Membership) -> bool {
    let report = membership.quorum_report(super::membership::now(engine));
    let mut sites = report.sites.iter().flat_map(|sites| &sites.standbys);

    report.state == member::quorum::State::Leading
        && report.voters_up == report.voters.len()
        && sites.all(|site| site.members_up == site.members)
}
