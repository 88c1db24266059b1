//! Turns the core's view of the cluster into the engine's routes.

use cluster::Cluster;
use cluster::file::Endpoint;
use engine::routing::{Node, NodeIndex, Routes};
use std::collections::BTreeMap;

/// Who serves which slot, as this node sees it now.
pub fn routes(core: &Cluster) -> Routes {
    let myself = core.myself();
    let (mut routes, mut indexes) = (Routes::new(node(myself.endpoint())), BTreeMap::new());
    for known in core.nodes() {
        let index = if known.id() == myself.id() { NodeIndex::MYSELF } else { routes.add_node(node(known.endpoint())) };
        routes.assign(known.slots(), index);
        indexes.insert(known.id(), index);
    }
    for (slot, index) in core.migrating().filter_map(|(slot, id)| Some((slot, *indexes.get(&id)?))) {
        routes.set_migrating(slot, index);
    }
    core.importing().for_each(|(slot, _)| routes.set_importing(slot));
    for slot in core.frozen_slots() {
        routes.set_frozen(slot);
    }
    if let Some(index) = myself.primary().and_then(|id| indexes.get(&id)) {
        routes.set_primary(*index);
    }
    routes.set_open_slots(core.open_slots());
    routes.set_down(core.is_down());
    routes
}

fn node(endpoint: &Endpoint) -> Node {
    let told = |for_clients: u16, for_all: u16| if for_clients > 0 { for_clients } else { for_all };
    Node {
        host: endpoint.host,
        hostname: endpoint.hostname.clone(),
        client_ipv4: endpoint.client_ipv4,
        client_ipv6: endpoint.client_ipv6,
        port: told(endpoint.client_port, endpoint.tcp_port),
        tls_port: told(endpoint.client_tls_port, endpoint.tls_port),
    }
}
