//! What the proxies of a group have told its primary.

use crate::info::Info;

/// The proxies that say that they cannot reach one machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CutOffProxies {
    /// The machine's `HOST:PORT`.
    pub machine: String,
    /// How many proxies say so.
    pub count: u64,
    /// The IP addresses of the first few.
    pub addresses: Vec<String>,
}

impl CutOffProxies {
    pub(super) fn all_in(info: &Info) -> Vec<Self> {
        let read = |(_, field)| Self {
            machine: info.part(field, "machine").to_owned(),
            count: info.part(field, "proxies").parse().unwrap_or(0),
            addresses: info.part(field, "from").split('+').map(String::from).collect(),
        };
        info.numbered("proxies_cut_off").map(read).filter(|proxies| proxies.count > 0).collect()
    }
}
