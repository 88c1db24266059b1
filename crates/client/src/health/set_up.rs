//! Compares what a group should be with what it is: its archiver, and the operator's admin folder, which may be an old copy.

use super::Severity::{Note, Warning};
use super::{Findings, name_of};
use crate::admin_folder::GroupFile;
use crate::group::{Named, Picture, Tracker};
use crate::listing::Address;
use crate::topology::Topology;
use base::rights::Role;
use std::time::Duration;

/// What a tool knows of a group beside the answers of its servers. The page of a server knows none of it.
#[derive(Clone, Debug, Default)]
pub struct SetUp {
    /// The file of the group's admin folder.
    pub folder: Option<GroupFile>,
    /// The users that refuse the password which that folder has for them.
    pub locked_out: Vec<Role>,
    /// The users that accept that password, and another too.
    pub with_more_passwords: Vec<Role>,
    /// In a cluster, the users of each shard that has listed them.
    pub shard_users: Vec<super::ShardUsers>,
    /// A name that this machine has been slow to look up, and the time that it took.
    pub slow_name: Option<(String, Duration)>,
}

pub(super) fn examine(topology: &Topology, groups: &[Picture], set_up: &SetUp, found: &mut Findings) {
    let has_archive = set_up.folder.as_ref().is_some_and(|file| file.archive.is_some());
    for group in groups {
        archiver(group, has_archive, found);
    }
    if let Some(file) = &set_up.folder
        && let Ok(group) = Tracker::new(Named::Folder(file.clone())).picture(topology.clone())
    {
        machines(&group, found);
    }
    for role in &set_up.locked_out {
        let user = role.user();
        let reason = format!("The user {user} refuses the password in this admin directory's {user}.password.");
        let cure = if *role == Role::Server {
            "Copy the present one from a machine into the directory.".to_owned()
        } else {
            format!(
                "If the directory is an old copy, put the present password there. \
                 Otherwise: rekindle cli acl setuser {user} on \">$(cat $REKINDLE_GROUP/{user}.password)\""
            )
        };
        if *role == Role::App {
            found.add(Warning, "password-differs", &[], &reason, &cure).summarize("The password of app.url is refused");
        } else {
            found.add(Note, "password-differs", &[], &reason, &cure);
        }
    }
    for user in set_up.with_more_passwords.iter().map(|role| role.user()) {
        let reason = format!("The user {user} also accepts another password than the one in this admin directory.");
        let cure = format!(
            "Once no client needs the other: rekindle cli acl setuser {user} resetpass \">$(cat $REKINDLE_GROUP/{user}.password)\""
        );
        found.add(Note, "password-differs", &[], &reason, &cure);
    }
    if let Some((name, time)) = &set_up.slow_name {
        let reason = format!("This machine has needed {:.1} s to look the name {name} up.", time.as_secs_f64());
        found.add(
            Note,
            "names-slow",
            &[],
            &reason,
            "Check the name servers in its /etc/resolv.conf. The first may be down.",
        );
    }
}

/// A server forgets its archiver when it stops, so only the set-up says that there should be one.
fn archiver(group: &Picture, folder_has_archive: bool, found: &mut Findings) {
    let Some((leader, _)) = group.leader() else { return };
    let is_known = group.members().any(|member| member.server.has_archiver) || leader.server.archive.is_some();
    if (folder_has_archive || leader.server.expects_archive) && !is_known {
        let reason = "The group should have an archive, but no archiver is connected, so no write is backed up.";
        let cure = "Start rekindle archive run from the archiver's directory. If it is running, read its log: after the loss of all disks it \
            needs --accept-new-history. To do without a backup, delete the line archive from group.conf, and run \
            rekindle cli config set archive-expected no";
        found.add(Warning, "archiver-missing", &[leader.at], reason, cure).summarize("There is no backup");
    }
}

fn machines(group: &Picture, found: &mut Findings) {
    if group.primary().is_none() {
        return;
    }
    let nodes = |address: &Address| Vec::from_iter(group.topology().find(address));
    for address in group.unlisted().iter().filter(|address| group.is_running(address)) {
        let reason = "The machine is in the group, but this admin directory does not list it.";
        let cure = format!("To update the directory, run rekindle group add {}", name_of(address));
        found.add(Note, "folder-outdated", &nodes(address), reason, &cure);
    }
    for address in group.listed().iter().filter(|address| group.is_removed(address) && !group.is_running(address)) {
        let reason = "The machine has been removed from the group, but this admin directory still lists it.";
        let cure = format!("To update the directory, run rekindle group remove {}", name_of(address));
        found.add(Note, "folder-outdated", &nodes(address), reason, &cure);
    }
}
