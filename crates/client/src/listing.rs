//! The reply of `CLUSTER NODES`.

use base::slots::{SLOTS, Slot, SlotSet};
use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::ops::RangeInclusive;

/// The address at which a node accepts clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// The TCP port.
    pub port: u16,
}

impl Address {
    /// `host:port`, which may be followed by `@` and more. The host may be empty.
    pub fn parse(text: &str) -> Option<Self> {
        let (host, port) = text.split('@').next()?.rsplit_once(':')?;
        Some(Self { host: host.trim_matches(['[', ']']).into(), port: port.parse().ok()? })
    }

    /// `host:port`, with an IPv6 address in brackets, as in the tools' arguments. `Display` omits the brackets, as Redis does.
    pub fn bracketed(&self) -> String {
        if self.host.contains(':') { format!("[{}]:{}", self.host, self.port) } else { self.to_string() }
    }

    /// Whether the host is `localhost`, a loopback address or an unspecified address, and so means the connecting machine itself.
    pub fn is_loopback(&self) -> bool {
        let is_local = |ip: IpAddr| ip.is_loopback() || ip.is_unspecified();
        self.host.eq_ignore_ascii_case("localhost")
            || self.host.parse().is_ok_and(|ip: IpAddr| is_local(ip.to_canonical()))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.port)
    }
}

/// One line of `CLUSTER NODES`: a node, as the answering node sees it.
#[derive(Clone, Debug)]
pub struct Line {
    /// The node ID.
    pub id: String,
    /// The address at which the node accepts clients.
    pub address: Address,
    /// The port of the node's cluster bus.
    pub bus_port: u16,
    /// The node's `cluster-announce-hostname`.
    pub hostname: Option<String>,
    flags: Vec<String>,
    /// The ID of the node's primary, if the node is a replica.
    pub primary: Option<String>,
    /// The node's config epoch.
    pub epoch: u64,
    /// The slots that the node owns.
    pub slots: SlotSet,
    /// The slots that the node is migrating, each with the ID of its target.
    pub migrating: BTreeMap<Slot, String>,
    /// The slots that the node is importing, each with the ID of its source.
    pub importing: BTreeMap<Slot, String>,
}

fn slot(text: &str) -> Option<Slot> {
    text.trim().parse().ok().filter(|slot| usize::from(*slot) < SLOTS)
}

/// Reads `FIRST-LAST`, or a single slot. The range is empty if it begins after its end.
///
/// # Errors
/// The part of the text that is no slot.
pub fn slot_range(text: &str) -> Result<RangeInclusive<Slot>, &str> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Ok(slot(first).ok_or(first)?..=slot(last).ok_or(last)?)
}

impl Line {
    /// Reads one line.
    pub fn parse(text: &str) -> Option<Self> {
        let fields: Vec<&str> = text.split_whitespace().collect();
        let [id, address, flags, primary, _, _, epoch, _, slots @ ..] = &fields[..] else { return None };
        let mut line = Self {
            id: (*id).into(),
            address: Address::parse(address)?,
            bus_port: address.split_once('@')?.1.split(',').next()?.parse().ok()?,
            hostname: address.split(',').nth(1).filter(|name| !name.is_empty()).map(String::from),
            flags: flags.split(',').map(String::from).collect(),
            primary: (*primary != "-").then(|| (*primary).into()),
            epoch: epoch.parse().ok()?,
            slots: SlotSet::default(),
            migrating: BTreeMap::new(),
            importing: BTreeMap::new(),
        };
        // Limit the total number of slots, or a short line with repeated ranges would take long to parse.
        let mut slots_left = SLOTS;
        for field in slots {
            let field = field.trim_matches(['[', ']']);
            if let Some((open, target)) = field.split_once("->-") {
                line.migrating.insert(slot(open)?, target.into());
            } else if let Some((open, source)) = field.split_once("-<-") {
                line.importing.insert(slot(open)?, source.into());
            } else {
                let range = slot_range(field).ok()?;
                slots_left = slots_left.checked_sub(range.len())?;
                line.slots.extend(range);
            }
        }
        Some(line)
    }

    /// The lines of a whole reply.
    pub fn parse_all(text: &str) -> Option<Vec<Self>> {
        text.lines().filter(|line| !line.is_empty()).map(Self::parse).collect()
    }

    /// The answering node's own line, and the other lines of a whole reply.
    pub fn parse_view(text: &str) -> Option<(Self, Vec<Self>)> {
        let mut others = Self::parse_all(text)?;
        Some((others.remove(others.iter().position(|line| line.has_flag("myself"))?), others))
    }

    /// The node's flags, such as `myself` and `fail`.
    pub fn flags(&self) -> impl Iterator<Item = &str> {
        self.flags.iter().map(String::as_str)
    }

    /// Whether the node has this flag.
    pub fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|own| own == flag)
    }

    /// Whether the node is a primary.
    pub fn is_primary(&self) -> bool {
        self.primary.is_none() && !self.has_flag("slave")
    }

    /// Whether the node is importing or migrating this slot.
    pub fn is_open(&self, slot: Slot) -> bool {
        self.migrating.contains_key(&slot) || self.importing.contains_key(&slot)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gives_slots_and_open_slots() {
        let line = Line::parse("a ::1:7000@17000,host myself,master - 0 0 3 connected 0-2 9 [9->-b] [5-<-c]").unwrap();
        assert_eq!((line.address.to_string(), line.bus_port, line.epoch), ("::1:7000".into(), 17000, 3));
        assert_eq!(line.slots.iter().collect::<Vec<_>>(), [0, 1, 2, 9]);
        assert_eq!((&*line.migrating[&9], &*line.importing[&5]), ("b", "c"));
        assert!(line.is_primary() && !Line::parse("b :0@0 slave,noaddr a 0 0 3 disconnected").unwrap().is_primary());
        for bad in
            ["", "a :1@2 master - 0 0 3", "a :1@2 master - 0 0 3 connected 16384", "a x master - 0 0 3 connected"]
        {
            assert!(Line::parse(bad).is_none(), "{bad}");
        }
        assert!(Line::parse("a :1@2 master - 0 0 3 connected 0-16383 0").is_none(), "more slots than there are");
    }
}
