//! Metrics of `rekindle proxy`, besides those of any relay, and what proxies tell their primary.

use super::{Labels, RECORD_ID, Snapshot, Source, rows};
use client::listing::Address;
use relay::{Closure, HostPort};

const MACHINE: Labels = &[("machine", "machine")];
const REASON: Labels = &[("reason", RECORD_ID)];
/// How many proxies `INFO` names for each machine.
const NAMED_MAX: usize = 3;

pub(super) fn proxy(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let search = services.relay.core().search(e.core.steady_ms());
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

    for (index, (machine, is_reachable)) in search.reach.into_iter().enumerate() {
        out.record("proxy_reach", index, |out| {
            rows!(out,
                "machine" => name_of(machine);
                "reachable" => is_reachable,
                    Gauge "rekindle_proxy_machine_reachable" by MACHINE: "0 while the proxy cannot reach this machine of the active site.";
            );
        });
    }
}

/// What a member of a commit quorum knows of proxies.
pub(super) fn on_member(Source { services, e, .. }: Source, out: &mut Snapshot) {
    let proxies = &services.relay.proxies;
    rows!(out,
        "connected_proxies" => proxies.count(e),
            Gauge "rekindle_connected_proxies": "Processes of rekindle proxy that watch this server. Each watches the primary.";
        "proxies_left_in_doubt_clients" => proxies.left_in_doubt(),
            Counter "rekindle_proxies_left_in_doubt_clients_total": "Clients of proxies that have stopped waiting for a write that may have run, as told to this server.";
    );

    for closure in Closure::ALL {
        out.record("proxies_closed_", closure.word(), |out| {
            rows!(out,
                "clients" => proxies.closed(closure),
                    Counter "rekindle_proxies_closed_clients_total" by REASON: "Clients that proxies have closed after they lost their primary, as told to this server.";
            );
        });
    }

    // Only this server's own names for its machines are shown, and never a proxy's text.
    for (index, machine) in node::proxies::running_members(&services.membership).into_iter().enumerate() {
        let mut addresses = proxies.cut_off_from(&machine, e);
        let count = addresses.len();
        addresses.sort();
        addresses.dedup();
        addresses.truncate(NAMED_MAX);

        out.record("proxies_cut_off", index, |out| {
            rows!(out,
                "machine" => name_of(machine);
                "proxies" => count,
                    Gauge "rekindle_proxies_cut_off" by MACHINE: "Proxies that say that they cannot reach this running machine.";
                "from" => addresses.join("+");
            );
        });
    }
}

fn name_of((host, port): HostPort) -> String {
    Address { host, port }.bracketed()
}
