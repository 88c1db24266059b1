//! The clients and proxies of a commit quorum's member whose logins no longer work.

use super::{Snapshot, Source, rows};
use std::collections::{BTreeMap, BTreeSet};

/// How many users `INFO` names, and how many addresses for each. `ACL LOGINS` has all.
const NAMED_MAX: usize = 5;

pub(super) fn on_member(Source { e, .. }: Source, out: &mut Snapshot) {
    let mut by_user: BTreeMap<&[u8], Vec<&str>> = BTreeMap::new();
    for client in e.core.revoked_clients() {
        by_user.entry(e.acl().users.name(client.user)).or_default().push(client.ip());
    }
    let refused: Vec<&str> = e.core.refused_proxies().collect();

    rows!(out,
        "revoked_connections" => by_user.values().map(Vec::len).sum::<usize>(),
            Gauge "rekindle_revoked_connections": "Connections whose password has been removed. The next failover cuts them off.";
        "refused_proxies" => refused.len(),
            Gauge "rekindle_refused_proxies": "Machines whose proxy keeps failing to log in to this server.";
        "refused_proxies_from" => first_few(&refused);
    );

    for (index, (user, addresses)) in by_user.iter().take(NAMED_MAX).enumerate() {
        let user = String::from_utf8_lossy(user);
        out.record("revoked_login", index, |out| {
            rows!(out,
                "user" => base::text::as_field(&user, |c| ",=".contains(c)).into_owned();
                "connections" => addresses.len();
                "from" => first_few(addresses);
            );
        });
    }
}

fn first_few(addresses: &[&str]) -> String {
    let distinct: BTreeSet<&str> = addresses.iter().copied().collect();
    distinct.into_iter().take(NAMED_MAX).collect::<Vec<_>>().join("+")
}
