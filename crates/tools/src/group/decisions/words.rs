//! The sentences about one machine: how far it is from serving its group, and why it does not answer.

pub use crate::init::conversion::machine_of;
use base::text::as_line;
use client::admin_folder::address_of;
use client::group::{Picture, Stage};
pub use client::health::name_of as name;
use client::listing::Address;
use client::{Cause, Failure};
use tls::Distrust;

/// The machines as a list in a sentence.
pub fn names<'a>(machines: impl IntoIterator<Item = &'a Address>) -> String {
    crate::wording::list(machines.into_iter().map(name))
}

/// The machines as the arguments of a command.
pub fn arguments(machines: &[Address]) -> String {
    machines.iter().map(name).collect::<Vec<_>>().join(" ")
}

/// The arguments that name exactly these servers, without the other shards' servers on the same machines.
pub fn arguments_in(group: &Picture, servers: &[Address]) -> String {
    let Some(shard) = group.shard() else { return arguments(servers) };
    let machines: Vec<Address> =
        servers.iter().filter_map(|server| Some(address_of(&machine_of(group, server)?))).collect();
    format!("{} --shard {shard}", arguments(&machines))
}

/// The command that adds this number of machines to a site.
pub fn add_command(group: &Picture, site: &str, machines: usize) -> String {
    if let Some(shard) = group.shard() {
        return format!("rekindle group add --shard {shard}{}", " HOST".repeat(machines));
    }

    let has_one_site = group.residents().is_empty();
    let option = if has_one_site { String::new() } else { format!(" --site {}", as_line(site)) };
    format!("rekindle group add{option}{}", " HOST".repeat(machines))
}

/// A sentence about the machine at this address, without a full stop.
pub fn describe(address: &Address, stage: &Stage) -> String {
    let machine = name(address);
    match stage {
        Stage::Down(failure) => cause(address, failure),
        Stage::Stranger => {
            format!("the server on {machine} belongs to another group. Stop it, or check the host and the port")
        }
        Stage::Stopping => format!("{machine} is stopping"),
        Stage::Loading(progress) => format!("{machine} is loading its data ({progress})"),
        Stage::Unlinked(None) => {
            format!("{machine} has not found the primary. If that lasts, its log has the reason")
        }
        Stage::Unlinked(Some(primary)) => format!(
            "{machine} has no link to {}. If that lasts, check that it resolves that name and may connect to port {}; its log has the reason",
            name(primary),
            primary.port
        ),
        Stage::Syncing(progress, _) => format!("{machine} is copying the primary's data ({progress})"),
        Stage::Unfit => {
            format!("{machine} replicates, but cannot vote yet. If that lasts, check its log and the room on its disk")
        }
        Stage::Behind(_) => format!("{machine} is catching up"),
        Stage::Ready => format!("{machine} has caught up"),
    }
}

/// Why a machine does not answer, and what to do about it.
pub fn cause(address: &Address, failure: &Failure) -> String {
    let (machine, Address { host, port }) = (name(address), address);
    let other_init = "Its directory may be from another run of rekindle init";
    let why = match failure {
        Failure::Unreachable(why) => why,
        Failure::LoginRefused => {
            return format!(
                "{machine} refuses the user or the password. {other_init}, or it has not been given a new password yet"
            );
        }
        Failure::NeedsLogin => return format!("{machine} demands a password. Give --user and --pass"),
        Failure::Refused(refusal) if refusal.is_for_script() => {
            return format!("{machine} is running a script. {}", client::health::script_cure(address));
        }
        Failure::Refused(_) | Failure::NotAsked | Failure::Stranger => {
            return format!("{machine} cannot be asked: {failure}");
        }
    };
    match why.cause {
        Cause::Unresolved => {
            format!("the name {} does not resolve here. Check its spelling, and DNS or /etc/hosts", as_line(host))
        }
        Cause::Closed => format!(
            "{machine} refuses connections on port {port}: its server is not running, or a firewall closes the port"
        ),
        Cause::Distrusted(Distrust::Expired) => expired(&machine),
        Cause::Distrusted(Distrust::NotYetValid) => {
            format!("the certificate of {machine} is not valid yet. Check the clock of this machine")
        }
        Cause::Distrusted(Distrust::OtherHost) => format!("the certificate of {machine} is for another host"),
        Cause::Distrusted(Distrust::Other) => {
            format!("the certificate of {machine} is from another CA. {other_init}")
        }
        Cause::Tls => format!("{machine} cannot be asked: {why}"),
        Cause::Silent => format!(
            "{machine} does not answer on port {port} ({why}): it is off or frozen, or a firewall closes the port"
        ),
    }
}

/// What to do about a machine whose certificate has expired.
pub fn expired(machine: &str) -> String {
    format!("the certificate of {machine} has expired. Run rekindle init --renew, and copy the new server.crt there")
}
