//! Compares what a group should be with what it is: its archiver, and the operator's admin folder, which may be an old copy.

use super::Severity::{Critical, Note, Warning};
use super::server::ARCHIVER_RETURNS_MS;
use super::{Cure, Findings, machine_in, name_of};
use crate::admin_folder::GroupFile;
use crate::group::{Named, Picture, Tracker, with_running_shards};
use crate::listing::Address;
use crate::topology::{Product, Seen, Topology};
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
    partial_archive(topology, found);
    for group in groups {
        archiver(group, has_archive, found);
    }
    migration_lock(topology, found);
    restore_lock(topology, found);
    if let Some(file) = &set_up.folder {
        folder(topology, file, found);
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
    for role in &set_up.with_more_passwords {
        let user = role.user();
        let reason = format!("The user {user} also accepts another password than the one in this admin directory.");
        let cure = if matches!(role, Role::App | Role::Proxy) {
            format!("Once no client needs the other: rekindle app rotate {user} --finish")
        } else {
            format!(
                "Once no client needs the other: rekindle cli acl setuser {user} resetpass \">$(cat $REKINDLE_GROUP/{user}.password)\""
            )
        };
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
    if (folder_has_archive || leader.server.expects_archive) && !is_known && !found.has(&["archive-partial"], leader.at)
    {
        let reason = "The group should have an archive, but no archiver is connected, so no write is backed up.";
        let cure = "Start rekindle archive run from the archiver's directory. If it is running, read its log: after the loss of all disks it \
            needs --accept-new-history. To do without a backup, delete the line archive from group.conf, and run \
            rekindle cli config set archive-expected no";
        found.add(Warning, "archiver-missing", &[leader.at], reason, cure).summarize("There is no backup");
    }
}

fn migration_lock(topology: &Topology, found: &mut Findings) {
    let is_locked = |seen: &Seen| seen.server.has_migration_lock == Some(true) && seen.node.link.is_none();
    let locked: Vec<usize> = topology.servers().filter(is_locked).map(|seen| seen.at).collect();
    if locked.is_empty() {
        return;
    }

    let reason = "The data is an unfinished copy by rekindle migrate, so the writes of other clients are refused.";
    let cure = Cure::from("Let rekindle migrate finish, or repeat it. To give the move up, run ")
        .then(Cure::OnPrimary("config set migration-lock no".into()))
        .then(", and empty the group.");
    found.add(Warning, "migration-locked", &locked, reason, cure).summarize("A move into the group is unfinished");
}

fn restore_lock(topology: &Topology, found: &mut Findings) {
    let is_locked = |seen: &Seen| seen.server.has_restore_lock && seen.node.link.is_none();
    let locked: Vec<usize> = topology.servers().filter(is_locked).map(|seen| seen.at).collect();
    if locked.is_empty() {
        return;
    }

    let reason = "rekindle restore has not finished, so the data is incomplete, and all reads and writes are refused.";
    let cure = Cure::from(
        "Let rekindle restore finish. If it has stopped, run the same command again. To give it up and serve the \
         incomplete data, run ",
    )
    .then(Cure::OnPrimary("config set migration-lock no".into()));
    found.add(Critical, "restore-unfinished", &locked, reason, cure).summarize("A restore is unfinished");
}

/// A cluster's moment can be restored only if all shards are archived.
fn partial_archive(topology: &Topology, found: &mut Findings) {
    let is_archived = |seen: &Seen| seen.server.archive.is_some_and(|lag| lag.has_archiver && lag.bytes.is_some());
    let is_awaited =
        |seen: &Seen| seen.server.archive.is_some_and(|lag| lag.bytes.is_none() && lag.ms < ARCHIVER_RETURNS_MS);
    // Only Rekindle reports its archiver.
    let owners = topology.slot_owners().filter(|seen| seen.server.product == Product::Rekindle);
    let lacking: Vec<usize> =
        owners.filter(|seen| !is_archived(seen) && !is_awaited(seen)).map(|seen| seen.at).collect();
    if lacking.is_empty() || !topology.servers().any(|seen| is_archived(&seen)) {
        return;
    }

    let reason = "The archiver stores other shards but not this one, so the present data cannot be restored.";
    let cure = "Read the archiver's log: it must reach every server, and store a base of each shard.";
    found.add(Warning, "archive-partial", &lacking, reason, cure).summarize("The archive lacks a shard");
}

/// Compares the shards and the machines of the admin folder with those that run.
fn folder(topology: &Topology, file: &GroupFile, found: &mut Findings) {
    let cure = "Replace its group.conf by that of the admin directory with which the group was changed.";
    if !file.has_shards() && topology.has_shards() {
        found.add(Note, "folder-outdated", &[], "The group has shards, but this admin directory lists none.", cure);
        return;
    }

    for quorum in with_running_shards(file, topology).quorums() {
        if let Some(shard) = quorum.shard
            && file.shard(shard).is_none()
        {
            let reason = format!("The group has a shard {shard}, but this admin directory does not list it.");
            found.add(Note, "folder-outdated", &[], &reason, cure);
        } else if let Ok(group) = Tracker::new(Named::Listed(quorum)).picture(topology.clone()) {
            machines(&group, found);
        }
    }
}

fn machines(group: &Picture, found: &mut Findings) {
    if group.primary().is_none() {
        return;
    }
    let nodes = |address: &Address| Vec::from_iter(group.topology().find(address));
    let is_inside = |address: &Address| !nodes(address).iter().any(|at| group.topology().is_outside(*at));
    let shard = group.shard().map_or(String::new(), |shard| format!(" --shard {shard}"));
    for address in group.unlisted().iter().filter(|address| group.is_running(address) && is_inside(address)) {
        let reason = "The machine is in the group, but this admin directory does not list it.";
        let cure = format!("To update the directory, run rekindle group add {}{shard}", machine_in(group, address));
        found.add(Note, "folder-outdated", &nodes(address), reason, &cure);
    }
    for address in group.listed().iter().filter(|address| group.is_removed(address) && !group.is_running(address)) {
        let reason = "The machine has been removed from the group, but this admin directory still lists it.";
        let cure = format!("To update the directory, run rekindle group remove {}", name_of(address));
        found.add(Note, "folder-outdated", &nodes(address), reason, &cure);
    }
}
