//! What a member of a commit quorum has last found at the addresses of the other members.

use super::address_in;
use crate::Info;
use crate::listing::Address;
use crate::reply::text;
use resp::Value;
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

    /// The sightings of a release whose `INFO` lacks them, from its reply to `REPLICAOF NO ONE FORCE PREVIEW`. The words of those releases
    /// can no longer change. The first line of the reply is about the server itself.
    pub fn all_in_preview(reply: &Value) -> Option<Vec<Self>> {
        let sighting = |line: &Value| {
            let line = text(line);
            let (address, words) = line.split_once(' ')?;
            let holding = match words {
                "does not answer" => Holding::Unknown,
                "is loading its data" => Holding::Loading,
                "has no data of this group" => Holding::Nothing,
                _ => {
                    let (epoch, offset) = words.strip_prefix("has the data up to epoch ")?.split_once(", offset ")?;
                    Holding::Data { epoch: epoch.parse().ok()?, offset: offset.parse().ok()? }
                }
            };
            Some(Self { address: Address::parse(address)?, holding })
        };
        reply.elements().get(1..)?.iter().map(sighting).collect()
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
    fn the_fields_and_the_preview_of_an_earlier_release_give_the_same_sightings() {
        let fields = "group_sightings:4\ngroup_sighting0:host=a,port=1,finding=silent\n\
            group_sighting1:host=b,port=1,finding=loading\ngroup_sighting2:host=c,port=1,finding=no-data\n\
            group_sighting3:host=::1,port=2,finding=data,epoch=3,offset=40";
        let lines = [
            "this server has the data up to epoch 3, offset 41, and is known to lack 9 bytes",
            "a:1 does not answer",
            "b:1 is loading its data",
            "c:1 has no data of this group",
            "::1:2 has the data up to epoch 3, offset 40",
        ];
        let preview = |lines: &[&str]| {
            Sighting::all_in_preview(&Value::Array(lines.iter().map(|line| Value::Bulk((*line).into())).collect()))
        };
        let sightings = Sighting::all_in(&Info::parse(fields)).unwrap();
        let holdings: Vec<Holding> = sightings.iter().map(|sighting| sighting.holding).collect();
        assert_eq!(
            holdings,
            [Holding::Unknown, Holding::Loading, Holding::Nothing, Holding::Data { epoch: 3, offset: 40 }]
        );
        assert_eq!(preview(&lines), Some(sightings));
        assert_eq!((preview(&[]), preview(&[lines[0], "a:1 is on fire"])), (None, None));
        assert_eq!(Sighting::all_in(&Info::parse("role:master")), None);
    }
}
