//! What a server tells `rekindle proxy` of its group.

use member::quorum::{Reach, SEEN_HOST};
use member::{Member, Now};
use relay::HostPort;
use relay::proxy::{Part, Whereabouts};

/// The answer to `CLIENT RELAY where`.
pub fn whereabouts(member: &Member, now: Now, group_name: String) -> Whereabouts {
    let report = member.quorum_report(now);
    let part = if member.status(now.ms).takes_sessions() && member.commit_offset().is_some() {
        Part::Primary
    } else if member.is_replica() && report.reach == Reach::Primary {
        Part::Follower
    } else {
        Part::Lost
    };

    // A spare can get a vote and win an election before the proxy has asked again.
    let replicas = member.replicas();
    let contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    let spares = contacts.filter(|contact| contact.is_member).map(|contact| (contact.ip().to_owned(), contact.port));

    let mut near = Vec::from_iter(report.voters.into_iter().map(|(_, address)| address).chain(spares));
    let mut far = Vec::new();
    if let Some(sites) = report.sites {
        for (site, address) in sites.members {
            let list = if site == sites.active { &mut near } else { &mut far };
            list.push(address);
        }
    }

    let machines = distinct(near, &[]);
    let standbys = distinct(far, &machines);
    Whereabouts {
        group: member.group().map(|name| format!("{name:016x}")).unwrap_or_default(),
        group_name,
        epoch: report.epoch,
        part,
        history: member.history().id.to_string(),
        machines,
        standbys,
    }
}

fn distinct(addresses: Vec<HostPort>, listed: &[HostPort]) -> Vec<HostPort> {
    let mut distinct = Vec::new();
    for address in addresses {
        // After `FORCE`, a server that does not know its own host lists itself without one.
        if address.0 != SEEN_HOST && !distinct.contains(&address) && !listed.contains(&address) {
            distinct.push(address);
        }
    }
    distinct
}

/// The voters and spares that replicate from this server now. A proxy that cannot reach one of them has a fault of its own.
pub fn running_members(member: &Member) -> Vec<HostPort> {
    let replicas = member.replicas();
    let online = replicas.iter().filter(|(_, progress)| progress.is_online());
    let members = online.filter_map(|(id, _)| replicas.contact(id)).filter(|contact| contact.is_member);
    distinct(members.map(|contact| (contact.ip().to_owned(), contact.port)).collect(), &[])
}
