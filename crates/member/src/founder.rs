//! An operator's commands that found a commit quorum, found it again, or change its machines or its site.

use crate::api::{HostPort, Now};
use crate::context::Context;
use crate::quorum::{CommandError, Force, Quorum, RemovalError, Shortfall, SwitchError};

/// The parts of a [`Member`](crate::Member) that these commands change. A [`Shortfall`] says what the accepted command still waits for.
#[derive(Debug)]
pub struct Founder<'a> {
    pub(crate) quorum: &'a mut Quorum,
    pub(crate) cx: &'a mut Context,
}

impl Founder<'_> {
    /// `QUORUM FOUND`.
    ///
    /// # Errors
    /// If the server has a group, is a replica, or lacks `quorum-voters`.
    pub fn found(self) -> Result<Option<Shortfall>, CommandError> {
        self.quorum.order_founding(self.cx)
    }

    /// `REPLICAOF NO ONE FORCE`: the server founds its group again, with the most recent data that it can reach.
    ///
    /// # Errors
    /// If it knows of no group, has dropped its data, might overlook a member's data, or the group has a primary.
    pub fn force(self, now: Now, force: Force) -> Result<Option<Shortfall>, CommandError> {
        self.quorum.force(now, force, self.cx)
    }

    /// `QUORUM REMOVE`: the group keeps the machine at this address out from now on.
    ///
    /// # Errors
    /// If the server is not the primary, the group needs that machine, or another change is under way.
    pub fn remove(self, now: Now, address: HostPort) -> Result<(), RemovalError> {
        self.quorum.remove(now, address, self.cx)
    }

    /// `QUORUM ADMIT`: a removed machine may join again.
    ///
    /// # Errors
    /// If the server is not the primary, or another change is under way.
    pub fn admit(self, now: Now, address: HostPort) -> Result<(), RemovalError> {
        self.quorum.admit(now, address, self.cx)
    }

    /// `FAILOVER SITE`: the group begins to move to this site.
    ///
    /// # Errors
    /// If the server is not the primary, the site cannot take over, or another change is under way.
    pub fn switch(self, now: Now, site: &str) -> Result<(), SwitchError> {
        self.quorum.switch(now, site, self.cx)
    }

    /// `QUORUM FORGET`: the server stops contacting the members that `FORCE` has left behind. Returns their number.
    pub fn forget_abandoned(self) -> usize {
        self.quorum.forget_abandoned()
    }
}
