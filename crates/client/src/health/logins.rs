//! Clients and proxies that still work, although their password has been removed. The next failover cuts them off.

use super::Findings;
use super::Severity::Warning;
use crate::server::RevokedLogins;
use crate::tool::counted;
use crate::topology::Topology;
use base::text::as_line;

pub(super) fn examine(topology: &Topology, found: &mut Findings) {
    for seen in topology.servers() {
        let logins = &seen.server.failing_logins;
        if logins.refused_proxies > 0 {
            let reason = format!(
                "The group refuses the password of {}. Such a proxy can open no new connection to a server, so \
                 all its clients fail at the next failover, if not before.",
                with_addresses(logins.refused_proxies, "proxy machine", &logins.proxy_addresses)
            );
            let cure = "Give each such proxy a new copy of its application's directory, and restart it.";
            found.add(Warning, "proxy-refused", &[seen.at], &reason, cure).summarize("A proxy is locked out");
        }

        for RevokedLogins { user, count, addresses } in &logins.revoked {
            let user = as_line(user);
            let reason = format!(
                "The user {user} has {} whose login no longer works. The next failover cuts those clients off.",
                with_addresses(*count, "connection", addresses)
            );
            let cure = format!(
                "Give them the present password, and reconnect them. If they should have lost their access, run \
                 CLIENT KILL USER {user} LOGIN REVOKED on this server."
            );
            found.add(Warning, "login-revoked", &[seen.at], &reason, &cure).summarize("Clients use a removed password");
        }
    }
}

fn with_addresses(count: u64, noun: &str, addresses: &[String]) -> String {
    format!("{} (from {})", counted(count, noun), as_line(&addresses.join(", ")))
}
