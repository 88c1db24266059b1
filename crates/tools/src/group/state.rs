//! How far a machine is from serving its group, and the sentence that says so.

use base::machine::Machine;
use base::text::as_line;
use client::listing::Address;
use client::tool::size;
use client::{Cause, Failure};
use tls::Distrust;

/// A machine as the operator writes it: without the default port.
pub fn name(address: &Address) -> String {
    Machine::new(&address.host, address.port)
        .map_or_else(|_| as_line(&address.bracketed()).into_owned(), |machine| machine.to_string())
}

/// The state of a machine, in the order in which a new server passes through them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    /// The server does not answer.
    Down(Failure),
    /// The server belongs to another group.
    Stranger,
    /// The server has been told to stop.
    Stopping,
    /// The server has read so many bytes of its files.
    Loading(u64),
    /// The server has no working link to the primary. It tries this address, if any.
    Unlinked(Option<Address>),
    /// The server has received or loaded so many bytes of a full sync.
    Syncing(u64),
    /// The server follows the primary, but has not joined the group, or cannot write its append-only file.
    Unfit,
    /// The server follows the primary, and has reached this offset.
    Behind(u64),
    /// The server is the primary, or has caught up with the primary.
    Ready,
}

impl State {
    /// Whether the group's server answers on the machine.
    pub fn is_running(&self) -> bool {
        !matches!(self, Self::Down(_) | Self::Stranger)
    }

    /// The position of the state in the order, and a number that grows while the machine makes progress within that state.
    pub fn progress(&self) -> (u64, u64) {
        match self {
            Self::Down(_) | Self::Stranger | Self::Stopping => (0, 0),
            Self::Loading(bytes) => (1, *bytes),
            Self::Unlinked(_) => (2, 0),
            Self::Syncing(bytes) => (3, *bytes),
            Self::Unfit => (4, 0),
            Self::Behind(offset) => (5, *offset),
            Self::Ready => (6, 0),
        }
    }

    /// A sentence about the machine at this address, without a full stop.
    pub fn describe(&self, address: &Address) -> String {
        let machine = name(address);
        match self {
            Self::Down(failure) => cause(address, failure),
            Self::Stranger => {
                format!("the server on {machine} belongs to another group. Stop it, or check the host and the port")
            }
            Self::Stopping => format!("{machine} is stopping"),
            Self::Loading(bytes) => format!("{machine} is loading its data ({} so far)", size(*bytes)),
            Self::Unlinked(None) => {
                format!("{machine} has not found the primary. If that lasts, its log has the reason")
            }
            Self::Unlinked(Some(primary)) => format!(
                "{machine} has no link to {}. If that lasts, check that it resolves that name and may connect to port {}; its log has the reason",
                name(primary),
                primary.port
            ),
            Self::Syncing(bytes) => format!("{machine} is copying the primary's data ({} so far)", size(*bytes)),
            Self::Unfit => format!(
                "{machine} replicates, but cannot vote yet. If that lasts, check its log and the room on its disk"
            ),
            Self::Behind(_) => format!("{machine} is catching up"),
            Self::Ready => format!("{machine} has caught up"),
        }
    }
}

/// Why a machine does not answer, and what to do about it.
pub fn cause(address: &Address, failure: &Failure) -> String {
    let (machine, Address { host, port }) = (name(address), address);
    let other_init = "Is its folder from another run of rekindle init?";
    let why = match failure {
        Failure::Unreachable(why) => why,
        Failure::LoginRefused => return format!("{machine} refuses the user or the password. {other_init}"),
        Failure::NeedsLogin => return format!("{machine} demands a password. Give --user and --pass"),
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
        Cause::Distrusted(Distrust::Other) => {
            format!("the certificate of {machine} is from another authority. {other_init}")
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
