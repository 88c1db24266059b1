//! `rekindle group found`: makes commit quorums of servers that have no group, deals the slots if they are shards, and
//! creates the shared users.
//!
//! The users come last, so a group without them has had no application's write. Once the users exist, a shard without
//! data counts as lost, even if the admin folder is a copy from before the founding.
//!
//! The line `founded ID` in the admin folder is written last. A repeated command finishes the job while that line is
//! missing. Afterwards it refuses, so that it never brings a deleted user back.

use super::dealing::{self, Founded};
use super::interrupted::{self, Leaderless};
use crate::group::cluster::bus;
use crate::group::decisions::choice::check_folder;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::{self, describe, name, names};
use crate::group::primary::spread;
use crate::group::servers::newcomers::have_files;
use crate::group::servers::parts::{self, Deployment};
use crate::group::servers::remote::Remote;
use crate::group::servers::voters;
use crate::init::folders;
use crate::init::{app_folder, updates};
use crate::set_up::{self, Passwords, SHARED_ROLES};
use crate::wording::{count, list, progress, say, warn};
use base::machine::Machine;
use base::rights;
use base::shard::ShardNumber;
use client::access::Access;
use client::admin_folder::GroupFile;
use client::group::{Picture, Stage};
use client::listed_quorum::ListedQuorum;
use client::listing::Address;
use client::server::{QuorumState, Role};
use client::topology::Node;
use client::{AdminFolder, Connection, reason};
use std::time::{Duration, Instant};

/// `lost` are the shards that the operator allows to begin empty again.
pub fn run(admin: AdminFolder, patience: Duration, lost: &[ShardNumber]) -> Result<(), Error> {
    let users = hashes(&admin)?;
    folders::check_writable(&admin)?;
    let admin = parts::update_old_copy(admin, &Access::default(), patience)?;
    let open = if lost.is_empty() { Deployment::open } else { Deployment::with_shards };
    let deployment = open(admin, &Access::default(), patience)?;
    let Deployment { admin, file, .. } = &deployment;

    let shards = parts::numbers(file);
    let command = if shards.is_empty() { "rekindle group found" } else { "the command" };
    let repeat = format!("When that is fixed, repeat {command}.");
    let unchanged = format!("Nothing was changed. {repeat}");

    let mut whole = deployment.remote(&file.quorums()[0]);
    let mut choose_empty = || {
        if shards.is_empty() {
            return Ok(Vec::new());
        }
        whole.require(&unchanged, |group, replies| dealing::choose_empty(group, replies, file, lost))
    };
    let empty = choose_empty()?;

    let mut checked = Vec::new();
    for quorum in file.quorums().iter().filter(|quorum| quorum.shard.is_none_or(|number| empty.contains(&number))) {
        let mut remote = deployment.remote(quorum);
        let decide = |group: &Picture<'static>, _: &Replies| check(group, quorum, &expired(admin, quorum));
        let first = remote.within(|remote| remote.require(&unchanged, decide))?;
        checked.push((remote, first));
    }

    // A server that has only now answered may show that the group has been in use.
    if choose_empty()? != empty {
        return Err(Error::ChangedMeanwhile);
    }

    warn_of_closed_ports(&file.servers(), file);
    let mut ids = Vec::new();
    for (remote, first) in &mut checked {
        ids.push(remote.within(|remote| found_quorum(remote, first, &repeat))?);
    }
    if !shards.is_empty() {
        let mut forgetting = bus::Forgetting::default();
        whole.wait(&repeat, |group, replies| dealing::deal_slots(&mut forgetting, group, replies, &shards, &empty))?;
    }
    for (remote, _) in &mut checked {
        remote.within(spread::return_role)?;
    }

    // The shards that have kept their data also keep the users, and the operator may have deleted some.
    if file.founded.is_none() || empty == shards {
        whole.wait(&repeat, |group, replies| create_users(group, replies, &users))?;
        if file.archive.is_some() {
            whole.wait(&repeat, |group, _| expect_archive(group))?;
        }
    }

    if shards.is_empty() {
        return record(admin, &ids[0], &list(&file.machines));
    }
    let founded = whole.wait(&repeat, |group, replies| dealing::outcome(group, replies, file, lost))?;
    let id = record_shards(admin, founded)?;
    record(admin, &id, &format!("{} on {}", count(shards.len(), "shard"), list(&file.machines)))
}

/// Records the IDs of the shards, and returns that of the first.
fn record_shards(admin: &AdminFolder, Founded { lines, emptied }: Founded) -> Result<String, Error> {
    if !emptied.is_empty() {
        say(format_args!(
            "The lost slots are served again, without their keys. To see the moment that brings those back:\n  \
             rekindle restore --slots {} --into-group --replace --dry-run",
            emptied.to_argument()
        ));
    }

    let first_id = lines[0].id.clone().expect("a shard with a primary has an ID");
    updates::record_shards(admin, |file| {
        for line in lines {
            file.set_shard(line);
        }
    })?;
    Ok(first_id)
}

/// Records the end of the founding. `parts` says what the group consists of.
fn record(admin: &AdminFolder, id: &str, parts: &str) -> Result<(), Error> {
    updates::record_founding(admin, id)?;

    let url = app_folder::url_file(admin);
    say(format_args!("Founded {} with {parts}. The application's URL is in {}.", admin.name(), url.display()));

    if let Some(folder) = app_folder::find_if_used(admin) {
        say(format_args!(
            "It leads to the proxy, so run this beside each application:\n     rekindle proxy {}",
            folder.display()
        ));
    }
    Ok(())
}

/// Makes a commit quorum of the listed servers, unless they are one. Returns its ID.
fn found_quorum(remote: &mut Remote, first: &Address, advice: &str) -> Result<String, Error> {
    let mut leaderless = Leaderless::default();
    let id = remote.wait(advice, |group, replies| {
        let is_stuck = leaderless.is_stuck(Instant::now(), group);
        form_quorum(group, replies, first, is_stuck)
    })?;

    if remote.shard().is_some() {
        progress(format_args!("The voters of {} are ready.", remote.title()));
    }
    Ok(id)
}

/// Takes the next step of [`found_quorum`], also after an interruption.
pub fn form_quorum(group: &Picture, replies: &Replies, first: &Address, is_stuck: bool) -> Decision<String> {
    interrupted::resume(group, replies, is_stuck)?;

    let founder = match group.id() {
        Some(_) => interrupted::founder(group).map(|member| member.node),
        None => group.node(first),
    };
    if let Some(founder) = founder {
        bus::join(group, replies, group.listed(), founder)?;
    }
    advance(group, first)
}

/// The servers whose certificates have expired, by the copies that are kept beside the admin folder.
pub fn expired(admin: &AdminFolder, quorum: &ListedQuorum) -> Vec<Address> {
    let servers = quorum.machines.iter().zip(quorum.addresses());
    servers.filter(|(machine, _)| folders::has_expired(admin, machine)).map(|(_, server)| server).collect()
}

/// Checks that all machines answer as themselves, and that the group is not founded. Returns the machine that is to be
/// the first primary. `outdated` are the machines whose certificates have expired.
pub fn check(group: &Picture, quorum: &ListedQuorum, outdated: &[Address]) -> Decision<Address> {
    // For a shard, `dealing::choose_empty` decides whether it is founded already.
    if quorum.shard.is_none() && group.id().is_some() && group.id() == quorum.id.as_deref() {
        let holders = group.members().filter(|member| member.quorum.state != QuorumState::Joining);
        let holders = holders.map(|member| member.node.address.clone()).collect();
        let has_primary = group.primary().is_some();
        return Err(Error::FoundedAlready { name: quorum.group_name.clone(), holders, has_primary }.into());
    }

    let mut problems = Vec::new();
    for address in group.listed() {
        match (group.stage(address), group.server(address)) {
            (Stage::Down(failure), _) if outdated.contains(address) && !failure.is_silence() => {
                problems.push(words::expired(&name(address)));
            }
            (Stage::Loading(_), _) => decision::caught_up(group, std::slice::from_ref(address))?,
            (stage, Some(server)) if stage.is_running() => {
                problems.extend(check_folder(address, server, true).err().map(|error| error.to_string()));
            }
            (stage, _) => problems.push(describe(address, &stage)),
        }
    }
    if !problems.is_empty() {
        let text =
            format!("{} cannot be founded yet", if quorum.shard.is_some() { "the shard" } else { &quorum.group_name });
        let silent = group.topology().silent_among(group.listed());
        return Err(Pending::new(problems.join(".\n  ")).awaiting(silent).because(&text).into());
    }

    let first = choose_first(group)?;
    if quorum.shard.is_some() {
        check_new_shard(group)?;
    }
    Ok(first)
}

/// Checks that the servers of a new shard run in cluster mode, and are empty.
fn check_new_shard(shard: &Picture) -> Decision<()> {
    bus::check_converted(shard, shard.listed())?;
    have_files(shard, shard.listed())?;

    let has_own_keys =
        |address: &&Address| shard.server(address).is_some_and(|server| server.group_id().is_none() && server.keys > 0);
    match shard.listed().iter().find(has_own_keys) {
        Some(address) => Err(ShardError::HasKeys(address.clone()).into()),
        None => Ok(()),
    }
}

/// The other servers lose their keys when they follow the first primary, so only that one may have any.
fn choose_first(group: &Picture) -> Result<Address, Error> {
    let is_alone = |address: &&Address| group.node(address).is_some_and(|node| node.role == Role::Primary);
    let has_keys = |address: &&Address| group.server(address).is_some_and(|server| server.keys > 0);
    let mut with_keys: Vec<&Address> = group.listed().iter().filter(is_alone).filter(has_keys).collect();
    // An interrupted founding may have copied the keys already.
    if let Some(&first) = with_keys.first() {
        with_keys.retain(|address| *address == first || !interrupted::is_copy_of(group, address, first));
    }
    if with_keys.len() > 1 && group.id().is_none() {
        return Err(Error::SeveralHaveKeys(with_keys.into_iter().cloned().collect()));
    }
    Ok(with_keys.first().copied().or(group.listed().iter().find(is_alone)).unwrap_or(&group.listed()[0]).clone())
}

/// Only warns, since a firewall may close a port to this machine and open it to applications and Prometheus.
pub fn warn_of_closed_ports(machines: &[Machine], file: &GroupFile) {
    let probe = |machine: &Machine, port: u16, purpose: &str| {
        let error = Connection::tcp(machine.host(), port, Duration::from_secs(2)).err()?;
        Some(format!(
            "port {port} of {}, which is for {purpose}, is closed from here: {}",
            machine.host(),
            reason(&error)
        ))
    };
    std::thread::scope(|scope| {
        let app_port = |machine: &Machine| folders::for_applications(file, machine).port;
        let ports = machines.iter().flat_map(|m| [(m, app_port(m), "applications"), (m, m.admin_port(), "monitoring")]);
        let probes: Vec<_> =
            ports.map(|(machine, port, purpose)| scope.spawn(move || probe(machine, port, purpose))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).for_each(warn);
    });
}

/// Takes the next step of the founding. Returns the group's ID once the group would survive the loss of its primary.
pub fn advance(group: &Picture, first: &Address) -> Decision<String> {
    let Some(id) = group.id() else { return Err(gather(group, first).into()) };
    let Some((_, lead)) = group.primary().and(group.leader()) else {
        return Err(stragglers(group, first).unwrap_or_else(|| lacks_majority(first)).into());
    };
    decision::caught_up(group, group.listed())?;
    voters::confirmed(group)?;
    if !lead.has_successor {
        let others = names(group.listed().iter().filter(|address| !group.is_primary(address)));
        return wait(format!(
            "{others} could not elect a primary yet. If that lasts, check that each machine may connect to each other one"
        ));
    }
    Ok(id.to_owned())
}

/// The commands that point the other servers at `first`, and then have `first` found the group.
fn gather(group: &Picture, first: &Address) -> Order {
    let is_apart = |node: &&Node| {
        node.server().is_some_and(|server| {
            !server.is_clustered && server.group_id().is_none() && server.replication.source.as_ref() != Some(first)
        })
    };
    let others = group.listed().iter().filter(|address| *address != first).filter_map(|address| group.node(address));
    let mut requests: Vec<Request> =
        others.filter(is_apart).map(|node| Request::about(node, "replicaof", &[], first, &[])).collect();
    if let Some(founder) = group.node(first) {
        // A server chooses the number of voters by the length of its `group` line. That line also has the standbys,
        // which cannot vote.
        let mates = group.listed().iter().filter(|address| group.site(address) == group.site(first)).count();
        if mates < group.listed().len() {
            let size = options::voters_for(mates).to_string();
            requests.push(Request::new(founder, "config|set", &["quorum-voters", &size]));
        }
        requests.push(Request::new(founder, "quorum", &["FOUND"]));
    }
    match stragglers(group, first) {
        Some(pending) => Order { reports_failure: false, ..Order::all(requests, pending) },
        None => Order::all(requests, lacks_majority(first)),
    }
}

/// The machines that keep the first primary from leading.
fn stragglers(group: &Picture, first: &Address) -> Option<Pending> {
    let is_late = |address: &&Address| match group.stage(address) {
        Stage::Unlinked(_) => *address != first,
        Stage::Down(_) | Stage::Stranger | Stage::Stopping | Stage::Loading(_) | Stage::Syncing(..) => true,
        Stage::Unfit | Stage::Behind(_) | Stage::Ready => false,
    };
    Pending::machines(group, &group.listed().iter().filter(is_late).cloned().collect::<Vec<_>>())
}

fn lacks_majority(first: &Address) -> Pending {
    Pending::new(format!(
        "{} has no majority yet. If that lasts, check that it may connect to the other machines; its log has the reason",
        name(first)
    ))
}

/// The shared users, each with the hash of its password. The servers get only the hashes.
pub fn hashes(admin: &AdminFolder) -> Result<Vec<(rights::Role, String)>, Error> {
    // An admin folder from an earlier release has no password for the proxies, which then log in as the application.
    let roles = SHARED_ROLES.into_iter().filter(|role| *role != rights::Role::Proxy || admin.has_login(*role));
    roles.map(|role| Ok((role, set_up::hash(&admin.login(role)?.password)))).collect()
}

/// Creates the users in one transaction. If one user exists, an earlier run has created all and the operator has
/// deleted the others, so this creates none. Users with other passwords are from another run of `init`, whose secrets
/// may have leaked.
pub fn create_users(group: &Picture, replies: &Replies, users: &[(rights::Role, String)]) -> Decision<()> {
    let primary = decision::primary(group)?.node;
    // This reply waits until all changes of users are committed.
    let present = replies.to(Request::new(primary, "acl|list", &[]))?;
    let with = |wanted: &[Passwords]| -> Vec<rights::Role> {
        let matching = users.iter().filter(|(role, hash)| wanted.contains(&set_up::compare(present, *role, hash)));
        matching.map(|(role, _)| *role).collect()
    };
    if let foreign @ [_, ..] = &with(&[Passwords::More, Passwords::Other])[..] {
        return Err(Error::OtherPasswords(foreign.to_vec()).into());
    } else if !with(&[Passwords::Same]).is_empty() {
        return Ok(());
    }
    let lines =
        users.iter().map(|(role, hash)| format!("ACL SETUSER {} reset on #{hash} {}", role.user(), role.rules()));
    let lines = ["MULTI".to_owned()].into_iter().chain(lines).chain(["EXEC".to_owned()]);
    let commands = lines.map(|line| line.split(' ').map(String::from).collect()).collect();
    let request = Request { to: primary.address.clone(), name: "acl|setuser", commands };
    Err(Order::new(request, format!("{} has not created the users", name(&primary.address))).into())
}

/// Tells the group that it should have an archiver.
pub fn expect_archive(group: &Picture) -> Decision<()> {
    let primary = decision::primary(group)?;
    if primary.server.expects_archive {
        return Ok(());
    }

    let request = Request::new(primary.node, "config|set", &["archive-expected", "yes"]);
    Err(Order::new(request, "the primary has not recorded that the group has an archive").into())
}
