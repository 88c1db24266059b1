//! What a server tells `rekindle proxy` of its group.

use member::quorum::{Reach, SEEN_HOST};
use member::{Member, Now};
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

    let voters = report.voters.into_iter().map(|(_, address)| address);
    let standbys = report.sites.into_iter().flat_map(|sites| sites.members).map(|(_, address)| address);
    let mut machines = Vec::new();
    for address in voters.chain(standbys).chain(spares) {
        // After `FORCE`, a server that does not know its own host lists itself without one.
        if address.0 != SEEN_HOST && !machines.contains(&address) {
            machines.push(address);
        }
    }

    Whereabouts {
        group: member.group().map(|name| format!("{name:016x}")).unwrap_or_default(),
        group_name,
        epoch: report.epoch,
        part,
        history: member.history().id.to_string(),
        machines,
    }
}
