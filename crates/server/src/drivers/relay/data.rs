//! The replica as local reads see it.

use crate::dispatch::Membership;
use engine::engine::Engine;
use engine::engine::relayed;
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
        relayed::kind_of_request(&self.engine.core, args)
    }

    fn applied(&self) -> Result<Applied, Reason> {
        let position = position(self.membership).filter(|_| self.membership.is_linked()).ok_or(Reason::Replica)?;
        relayed::may_read_locally(&self.engine.core, &self.engine.sharing)?;
        Ok(Applied {
            position,
            deviation: self.engine.store().deviation.number(),
            is_in_group: self.membership.group().is_some(),
        })
    }

    #[inline]
    fn user_removals(&self) -> u64 {
        self.engine.core.user_removals()
    }

    fn read(&mut self, read: Read, replies: &mut Vec<u8>, used: &mut dyn FnMut(UsedKey)) -> Result<(), Reason> {
        relayed::read_locally(&mut self.engine.core, &self.engine.sharing, read, replies, used)
    }
}
