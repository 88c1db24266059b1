//! Metrics of `rekindle proxy`, besides those of any relay.

use super::{Snapshot, Source, rows};

pub(super) fn proxy(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let search = services.relay.core().search(e.steady_ms());
    rows!(out,
        "proxy_has_primary" => search.obstacle.is_none(),
            Gauge "rekindle_proxy_has_primary": "1 while the primary answers the proxy.";
        "proxy_epoch" => search.primary.map_or(0, |(_, epoch)| epoch),
            Gauge "rekindle_proxy_epoch": "The epoch of the last primary that the proxy has found.";
        "proxy_machines" => search.machines,
            Gauge "rekindle_proxy_machines": "The machines of the group that the proxy knows.";
        "proxy_buffer_bytes" => services.relay.memory_bytes(),
            Gauge "rekindle_proxy_buffer_bytes": "The memory of the requests and replies that the proxy holds.";
    );
}
