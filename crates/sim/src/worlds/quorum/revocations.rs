//! An acknowledged deletion of a shared user is never undone: no later call in its group is answered by a server that has the user.
//!
//! A deposed primary or a replica that lags may still have the user. What counts is that no client is served from such data.

use super::history::Call;
use super::store::Command;
use crate::sharing::Edit;

/// What clients have been told about users. A user is named by the number of the call that creates it.
#[derive(Debug, Default)]
pub struct Revocations {
    /// The users whose creation was answered, and whose deletion was not.
    pub users: Vec<u32>,
    /// The acknowledged deletions: the group whose promise covers each, and the user.
    pub deleted: Vec<(usize, u32)>,
    /// The calls that have run on data with a deleted user, each with that user.
    tainted: Vec<(u32, u32)>,
}

impl Revocations {
    /// A call runs under a group's promise, on data with these users.
    pub fn runs(&mut self, number: u32, group: usize, users: &[u32]) {
        if let Some((_, user)) = self.deleted.iter().find(|(own, user)| *own == group && users.contains(user)) {
            self.tainted.push((number, *user));
        }
    }

    /// A call has succeeded. Returns the deleted user that its server had, if there is one.
    pub fn answered(&mut self, number: u32, call: Call) -> Option<u32> {
        if call.command == Command::Share(Edit::AddUser) {
            self.users.push(number);
        } else if let Command::Share(Edit::DeleteUser(user)) = call.command {
            self.users.retain(|other| *other != user);
            self.deleted.extend(call.group.map(|group| (group, user)));
        }
        self.tainted.iter().find(|(call, _)| *call == number).map(|(_, user)| *user)
    }
}
