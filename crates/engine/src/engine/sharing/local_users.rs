//! Refuses to take something from a local user that the server's files give it.
//!
//! Each server reads its local users from its own files. Such a change would answer OK, while the old password or right still
//! worked on the other servers, and on this one too after its next start. Where other users are shared, operators expect a change
//! to reach all servers. So there it is also refused to take what only a command has given, such as half of a password's rotation.

use super::Sharing;
use super::users::{Manner, UserChange};
use crate::engine::core::Core;
use crate::error::{Error, Result};
use acl::{Right, User};
use options::UserSource;

const ONLY_HERE: &str = "' is local, so this change would not reach the other servers. Its files do not grant what it would lose, so a restart \
    of all servers removes that. Or send each server SHARED FORCE and then this command, on the same connection";

impl Sharing {
    /// Fails with the first change that the files would undo, unless the client has sent `SHARED FORCE`.
    pub(super) fn check_local_users(&self, core: &Core, changes: &[UserChange], manner: Manner) -> Result {
        if core.clients.caller().is_some_and(|client| client.forces_change) {
            return Ok(());
        }

        for (name, new) in changes.iter().filter(|(name, _)| self.is_local(name)) {
            let (Some(live), Some(written)) = (core.acl.users.find(name), self.files.user(name)) else { continue };
            let live = core.acl.users.get(live);
            let lost = withdrawn(live, written, new.as_ref());
            if !lost.is_empty() {
                return Err(refusal(name, core.config.source_of_user(name), &lost));
            }
            if self.shares_users()
                && manner == Manner::Edit
                && new.as_ref().is_some_and(|new| !live.lost_in(new).is_empty())
            {
                return Err(Error::quoting("ERR The user '", name, ONLY_HERE));
            }
        }
        Ok(())
    }
}

/// The rights that the user has now and in the files, and that `new` lacks. A deletion counts as the loss of the login.
fn withdrawn(live: &User, written: &User, new: Option<&User>) -> Vec<Right> {
    let Some(new) = new else { return vec![Right::Login] };
    let lost_from_files = written.lost_in(new);

    let mut lost = live.lost_in(new);
    lost.retain(|right| lost_from_files.contains(right));
    lost
}

fn refusal(name: &[u8], source: UserSource, lost: &[Right]) -> Error {
    let loses_only_passwords = lost.iter().all(|right| matches!(right, Right::Password(_)));
    let cure = match source {
        UserSource::PasswordFile(path) if loses_only_passwords => {
            format!(
                "First add the new password on each machine, without resetpass. Then change {path} on each machine, and the user's password \
                 file in the admin directory, and run `rekindle group restart`. A .sha256 file takes the output of `printf %s NEW | sha256sum`"
            )
        }
        UserSource::PasswordFile(_) => {
            "Give the user a `user` line in local.conf on each machine, and then run `rekindle group restart`".into()
        }
        UserSource::AclFile(path) => {
            format!(
                "Edit {path} on each server and run ACL LOAD there. If that file is made from a Secret, edit the Secret and restart the servers"
            )
        }
        UserSource::Options(source) => {
            format!("Edit the user in {source} on each server, and then restart the servers")
        }
    };
    let after = format!(
        "' is local, and each server reads it from its own files. So this change would hold neither on the other servers nor after a restart. {cure}. To change only this running server, send SHARED FORCE first, on the same connection"
    );
    Error::quoting("ERR The user '", name, &after)
}
