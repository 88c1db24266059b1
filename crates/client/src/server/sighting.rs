//! What a member of a commit quorum has last found at the addresses of the other members.

use super::address_in;
use crate::Info;
use crate::listing::Address;
use std::fmt;

/// The address of another member, and what has answered there last.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sighting {
    /// The member's address.
    pub address: Address,
    /// What the member has.
    pub holding: Holding,
}

/// What a member has of its group's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Holding {
    /// The member does not answer, so it may have anything.
    Unknown,
    /// The member is still reading its files.
    Loading,
    /// The server has no data of this group.
    Nothing,
    /// The member's data ends at this position.
    Data {
        /// The epoch of its last record.
        epoch: u64,
        /// Its replication offset.
        offset: u64,
    },
}

impl Sighting {
    /// The sightings in `INFO group`. A finding of a later release counts as no answer, which is the careful reading.
    pub(super) fn all_in(info: &Info) -> Option<Vec<Self>> {
        info.text("group_sightings")?;
        let sighting = |(_, field)| {
            let number = |name| info.part(field, name).parse().unwrap_or(0);
            let holding = match info.part(field, "finding") {
                "loading" => Holding::Loading,
                "no-data" => Holding::Nothing,
                "data" => Holding::Data { epoch: number("epoch"), offset: number("offset") },
                _ => Holding::Unknown,
            };
            Some(Self { address: address_in(info, field)?, holding })
        };
        info.numbered("group_sighting").map(sighting).collect()
    }
}

/// The predicate of a sentence about the member.
impl fmt::Display for Holding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown => f.write_str("does not answer"),
            Self::Loading => f.write_str("is loading its data"),
            Self::Nothing => f.write_str("has no data of this group"),
            Self::Data { epoch, offset } => write!(f, "has the data up to epoch {epoch}, offset {offset}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_gives_a_sighting() {
        let fields = "group_sightings:4\ngroup_sighting0:host=a,port=1,finding=silent\n\
            group_sighting1:host=b,port=1,finding=loading\ngroup_sighting2:host=c,port=1,finding=no-data\n\
            group_sighting3:host=::1,port=2,finding=data,epoch=3,offset=40";
        let sightings = Sighting::all_in(&Info::parse(fields)).unwrap();
        let holdings: Vec<Holding> = sightings.iter().map(|sighting| sighting.holding).collect();
        assert_eq!(
            holdings,
            [Holding::Unknown, Holding::Loading, Holding::Nothing, Holding::Data { epoch: 3, offset: 40 }]
        );
        assert_eq!(Sighting::all_in(&Info::parse("role:master")), None);
    }
}
