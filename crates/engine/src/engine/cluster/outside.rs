//! What applications get from a server that its group with shards has removed.
//!
//! An idle client still takes the server for an owner of slots, and many libraries learn nothing from `CLUSTERDOWN`. So
//! the server sends each client on, or closes it. The operator's tools and the other servers keep their usual replies.

use crate::clients::{Client, ClientFlags};
use crate::engine::{Conditions, Engine, Flow};
use crate::routing::Routing;
use crate::table::request::Request;
use base::rights::Role;
use base::shard::ShardNumber;
use spec::Flags;

/// The last routes in which any slot had an owner. They do not outlast the process.
#[derive(Debug, Default)]
pub(crate) struct LastRoutes(Routing);

impl Engine {
    /// Follows a change of the routes.
    pub(super) fn check_place_in_group(&mut self) {
        if self.config.shard().is_none() {
            return;
        }

        let routes = self.routing.routes();
        if routes.has_owners() {
            self.cluster.last_routes.0 = self.routing.clone();
        }
        let is_outside = !routes.has_slots_of_shard() && (routes.is_down() || !routes.has_owners());
        self.conditions.set(Conditions::OUTSIDE, is_outside);

        // No message will come here any more.
        if is_outside {
            let is_stranded = |client: &Client| client.flags.any(ClientFlags::PUBSUB) && self.is_application(client);
            let stranded = self.clients.iter().filter(|(_, client)| is_stranded(client));
            for key in stranded.map(|(key, _)| key).collect::<Vec<_>>() {
                self.close(key);
            }
        }
    }

    fn is_application(&self, client: &Client) -> bool {
        let user = self.acl.users.name(client.user);
        !Role::ALL.iter().any(|role| *role != Role::App && role.user().as_bytes() == user)
    }

    /// Redirects or closes the running client, unless its request only concerns this server or the connection.
    /// `wanted` are the flags of all that the request will run.
    #[cold]
    pub(super) fn turn_away(&mut self, request: &Request, wanted: Flags) -> Option<Flow> {
        let &Request { command, args, .. } = request;
        let client = self.clients.client();
        // The members of a group that is being converted get their slots in a moment.
        let is_converting = self.config.shard() == Some(ShardNumber::FIRST) && !self.awaits_quorum();
        if is_converting
            || command.flags.has(Flags::ADMIN)
            || client.flags.any(ClientFlags::IMPORT)
            || !self.is_application(client)
        {
            return None;
        }

        if let Some(error) = self.router().moved_by(self.cluster.last_routes.0.routes(), command, args) {
            return Some(self.redirect(command, error));
        }

        // A client that believed this server's view would forget the real cluster.
        if !wanted.any(Flags::USES_DATA | Flags::PUBSUB | Flags::MAY_REPLICATE | Flags::SHOWS_CLUSTER) {
            return None;
        }
        self.clients.close_after_reply(self.clients.current);
        Some(Flow::Close)
    }
}
