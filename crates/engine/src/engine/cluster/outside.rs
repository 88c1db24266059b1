//! What applications get from a server that its group with shards has removed.
//!
//! An idle client still takes the server for an owner of slots, and many libraries learn nothing from `CLUSTERDOWN`. So
//! the server sends each client on, or closes it. The operator's tools and the other servers keep their usual replies.

use super::{Cluster, Detour};
use crate::clients::{Client, ClientFlags};
use crate::engine::core::{Conditions, Core};
use crate::routing::Routing;
use crate::table::request::Request;
use base::rights::Role;
use base::shard::ShardNumber;
use spec::Flags;

/// The last routes in which any slot had an owner. They do not outlast the process.
#[derive(Debug, Default)]
pub(crate) struct LastRoutes(Routing);

impl Cluster {
    /// Follows a change of the routes.
    pub(super) fn check_place_in_group(&mut self, core: &mut Core) {
        if core.config.shard().is_none() {
            return;
        }

        let routes = core.routing.routes();
        if routes.has_owners() {
            self.last_routes.0 = core.routing.clone();
        }
        let is_outside = !routes.has_slots_of_shard() && (routes.is_down() || !routes.has_owners());
        core.conditions.set(Conditions::OUTSIDE, is_outside);

        // No message will come here any more.
        if is_outside {
            let is_stranded = |client: &Client| client.flags.any(ClientFlags::PUBSUB) && is_application(core, client);
            let stranded = core.clients.iter().filter(|(_, client)| is_stranded(client));
            for key in stranded.map(|(key, _)| key).collect::<Vec<_>>() {
                core.close(key);
            }
        }
    }

    /// What becomes of the running client, unless its request only concerns this server or the connection.
    /// `wanted` are the flags of all that the request will run.
    #[cold]
    pub(super) fn detour_from_outside(&self, core: &Core, request: &Request, wanted: Flags) -> Option<Detour> {
        let &Request { command, args, .. } = request;
        let client = core.clients.client();
        // The members of a group that is being converted get their slots in a moment.
        let is_converting = core.config.shard() == Some(ShardNumber::FIRST) && !core.awaits_quorum();
        if is_converting
            || command.flags.has(Flags::ADMIN)
            || client.flags.any(ClientFlags::IMPORT)
            || !is_application(core, client)
        {
            return None;
        }

        if let Some(error) = core.router().moved_by(self.last_routes.0.routes(), command, args) {
            return Some(Detour::Redirect(error));
        }

        // A client that believed this server's view would forget the real cluster.
        wanted
            .any(Flags::USES_DATA | Flags::PUBSUB | Flags::MAY_REPLICATE | Flags::SHOWS_CLUSTER)
            .then_some(Detour::Close)
    }
}

fn is_application(core: &Core, client: &Client) -> bool {
    let user = core.acl.users.name(client.user);
    !Role::ALL.iter().any(|role| *role != Role::App && role.user().as_bytes() == user)
}
