//! The replica as local reads see it.

use crate::dispatch::Membership;
use engine::engine::Engine;
use relay::{Applied, Data, History, Kind, Position, Read, Reason, UsedKey};
use resp::Args;

/// The engine's data, and the member, which knows the data's position in the replication stream.
pub struct ReplicaData<'a> {
    pub engine: &'a mut Engine,
    pub membership: &'a Membership,
}

/// The position up to which the server has applied the replication stream, if its data has a position.
pub fn position(membership: &Membership) -> Option<Position> {
    let (id, offset) = membership.position()?;
    Some(Position { history: History::parse(id.as_str().as_bytes())?, offset })
}

impl Data for ReplicaData<'_> {
    #[inline]
    fn kind_of(&self, args: &Args) -> Kind {
        self.engine.kind_of_request(args)
    }

    fn applied(&self) -> Result<Applied, Reason> {
        let position = position(self.membership).filter(|_| self.membership.is_linked()).ok_or(Reason::Replica)?;
        self.engine.may_read_locally()?;
        Ok(Applied {
            position,
            deviation: self.engine.store().deviation.number(),
            is_in_group: self.membership.group().is_some(),
        })
    }

    #[inline]
    fn user_removals(&self) -> u64 {
        self.engine.user_removals()
    }

    fn read(&mut self, read: Read, replies: &mut Vec<u8>, used: &mut dyn FnMut(UsedKey)) -> Result<(), Reason> {
        self.engine.read_locally(read, replies, used)
    }
}
