//! The lock that keeps applications away from a Rekindle target while all its data is restored.
//!
//! The lock is the value `restore` of the option `migration-lock`. A primary passes it to its replicas and stores it with the
//! data, so it outlasts the tool, a failover and a restart.

use super::target::Target;
use crate::restore::arguments::Options;
use crate::restore::error::live::LiveError;
use client::group::Primary;
use client::listing::Address;
use client::topology::Product;
use options::values::MigrationLock;

/// The primaries that have the option.
fn lockable(target: &Target) -> impl Iterator<Item = &Primary> {
    target.layout().primaries().iter().filter(|primary| primary.report.server.product == Product::Rekindle)
}

fn find(target: &Target, is_locked: bool) -> Option<Address> {
    let primary = lockable(target).find(|primary| primary.report.server.has_restore_lock == is_locked)?;
    Some(primary.address.clone())
}

/// Whether any primary is locked by a restore.
pub fn is_found(target: &Target) -> bool {
    find(target, true).is_some()
}

/// Whether all primaries are, so that no application can have written.
pub fn is_held(target: &Target) -> bool {
    target.layout().primaries().iter().all(|primary| primary.report.server.has_restore_lock)
}

/// Whether any primary could be locked and is not.
pub fn is_lacking(target: &Target) -> bool {
    find(target, false).is_some()
}

/// Whether this restore locks the target. It takes over the lock that an earlier one has left.
///
/// # Errors
/// If the target is locked for work that this restore would spoil and cannot finish.
pub fn is_wanted(target: &Target, options: &Options) -> Result<bool, LiveError> {
    if let Some(primary) = lockable(target).find(|primary| primary.report.server.has_migration_lock == Some(true)) {
        return Err(LiveError::Migrating(primary.address.clone()));
    }

    match (find(target, true), options.pattern()) {
        (Some(locked), Some(_)) => Err(LiveError::Restoring(locked)),
        (Some(_), None) => Ok(true),
        (None, Some(_)) => Ok(false),
        (None, None) => Ok(!options.no_lock && is_lacking(target)),
    }
}

fn set(target: &mut Target, value: &str) -> Result<(), LiveError> {
    target.retry(|target| {
        for address in Vec::from_iter(lockable(target).map(|primary| primary.address.clone())) {
            target.change_with(&address, |link| {
                // Without its name, the restore would lock itself out.
                link.session.run("client|setname", &[MigrationLock::RESTORE_CLIENT.as_bytes()])?;
                link.session.run("config|set", &[MigrationLock::OPTION.as_bytes(), value.as_bytes()]).map(drop)
            })?;
        }
        Ok(())
    })
}

/// Locks all primaries, and waits for their replicas, so that no failover opens the target.
pub fn take(target: &mut Target) -> Result<(), LiveError> {
    match set(target, "restore") {
        Err(LiveError::Refused(server, failure)) => Err(LiveError::CannotLock(server, failure)),
        outcome => outcome,
    }?;
    target.await_replicas().map(drop)
}

/// Fails if the lock was lifted by the time of the last look at the target.
pub fn require(target: &Target) -> Result<(), LiveError> {
    find(target, false).map_or(Ok(()), |open| Err(LiveError::Unlocked(open)))
}

pub fn lift(target: &mut Target) -> Result<(), LiveError> {
    set(target, "no")
}
