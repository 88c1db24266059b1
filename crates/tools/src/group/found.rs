//! `rekindle group found`: makes a commit quorum of servers that have no group, and creates its shared users.
//!
//! The line `founded ID` in the admin folder is written last. Without it a repeated command finishes the job, and with it the command refuses,
//! so that it never brings a deleted user back.

use super::interrupted::{Resumption, is_copy_of};
use super::remote::{self, Pace, Pending, Remote, Step};
use super::state::{State, expired, name};
use super::view::{View, group_id, site_of};
use super::voters;
use crate::init::folders::{self, APP_URL, SHARED_ROLES};
use crate::wording::{list, say, warn};
use base::machine::Machine;
use base::text::as_line;
use client::access::Access;
use client::admin_folder::address_of;
use client::listing::Address;
use client::reply::text;
use client::topology::{Node, Role};
use client::{AdminFolder, Connection, Info, Pipeline, reason};
use resp::Value;
use std::time::Duration;

const REPEAT: &str = "When that is mended, repeat rekindle group found.";

pub fn run(patience: Duration) -> Result<(), String> {
    let admin = remote::admin_folder("")?;
    let users = user_commands(&admin)?;
    folders::check_writable(&admin)?;
    let mut remote = Remote::of_folder(admin.clone(), &Access::default(), patience)?;
    let first =
        remote.require(&format!("Nothing was changed. {REPEAT}"), |remote, view| check(remote, &admin, view))?;
    warn_of_closed_ports(&admin.file().machines);
    let mut pace = Pace::default();
    let mut resumption = Resumption::default();
    let id = remote.wait(REPEAT, |remote, view| match resumption.advance(remote, view)? {
        Ok(()) => advance(remote, view, &first, &mut pace),
        Err(pending) => Ok(Err(pending)),
    })?;
    remote.wait(REPEAT, |remote, view| create_users(remote, view, &users))?;
    folders::record_founding(&admin, &id)?;
    say(format_args!(
        "Founded {} with {}. The application's URL is in {}.",
        admin.name(),
        list(&admin.file().machines),
        admin.path().join(APP_URL).display()
    ));
    Ok(())
}

/// Checks that all machines answer as themselves, and that the group is not founded. Returns the machine that is to be the first primary.
fn check(remote: &Remote, admin: &AdminFolder, view: &View) -> Result<Step<Address>, String> {
    if view.id.is_some() && view.id == admin.file().founded {
        let next = match view.primary() {
            Some(_) => "A machine that has lost its disk joins by itself, and a new one with rekindle group add HOST",
            None => {
                "It has no primary: rekindle group shows why, and rekindle group recover HOST continues without a majority"
            }
        };
        let has_data = |node: &&Node| node.field("quorum_state") != "joining";
        let holders: Vec<String> = view.members().filter(has_data).map(|node| name(&node.address)).collect();
        let data = if holders.is_empty() { String::new() } else { format!(", and has data on {}", list(&holders)) };
        return Err(format!("{} is founded already{data}. Nothing was changed.\n{next}.", admin.name()));
    }
    let mut problems = Vec::new();
    for machine in &admin.file().machines {
        let address = address_of(machine);
        match (view.state(&address), view.node(&address)) {
            (State::Down(_), _) if folders::has_expired(admin, machine) => problems.push(expired(&name(&address))),
            (State::Loading(_), _) => {
                return Ok(Err(Pending::machines(view, &[address]).expect("the machine is loading")));
            }
            (state, Some(node)) if state.is_running() => match misplaced(remote, &address, node)? {
                Ok(problem) => problems.extend(problem),
                Err(pending) => return Ok(Err(pending)),
            },
            (state, _) => problems.push(state.describe(&address)),
        }
    }
    if !problems.is_empty() {
        return Ok(Err(
            Pending::new(problems.join(".\n  ")).because(&format!("{} cannot be founded yet", admin.name()))
        ));
    }
    choose_first(view).map(Ok)
}

/// What is wrong if the server at this address does not run from that machine's folder.
pub fn misplaced(remote: &Remote, address: &Address, node: &Node) -> Result<Step<Option<String>>, String> {
    let machine = name(address);
    Ok(remote.send(node, "info", &["group"])?.map(|reply| match Info::of(&reply).get("group_machine") {
        "" if remote.admin.is_some() && ["", "off"].contains(&node.field("quorum_state")) => Some(format!(
            "the server on {machine} does not run from its folder, or is too old: it has no commit quorum. Start it with that folder's rekindle.conf"
        )),
        "" => None,
        owner if owner == machine => None,
        owner => Some(format!(
            "the server at {machine} runs from the folder of {0}. Copy the folder of {machine} there, or check that {machine} and {0} are different machines",
            as_line(owner)
        )),
    }))
}

/// The other servers lose their keys when they follow the first primary, so only that one may have any.
fn choose_first(view: &View) -> Result<Address, String> {
    let is_alone = |address: &&Address| view.node(address).is_some_and(|node| node.role == Role::Primary);
    let has_keys = |address: &&Address| {
        view.node(address).is_some_and(|node| node.report.as_ref().is_ok_and(|report| report.keys() > 0))
    };
    let mut with_keys: Vec<&Address> = view.listed.iter().filter(is_alone).filter(has_keys).collect();
    // An interrupted founding may have copied the keys already.
    if let Some(&first) = with_keys.first() {
        with_keys.retain(|address| *address == first || !is_copy_of(view, address, first));
    }
    if with_keys.len() > 1 && view.id.is_none() {
        return Err(format!(
            "{} have keys already, and a group can begin with the data of only one. Nothing was changed.\n\
             Stop the others, empty their data folders, and start them again.",
            list(with_keys.into_iter().map(name))
        ));
    }
    Ok(with_keys.first().copied().or(view.listed.iter().find(is_alone)).unwrap_or(&view.listed[0]).clone())
}

/// Applications and Prometheus may be let in where this machine is not, so a closed port is no error.
pub fn warn_of_closed_ports(machines: &[Machine]) {
    let probe = |machine: &Machine, port: u16, purpose: &str| {
        let error = Connection::tcp(machine.host(), port, Duration::from_secs(2)).err()?;
        Some(format!(
            "port {port} of {}, which is for {purpose}, is closed from here: {}",
            machine.host(),
            reason(&error)
        ))
    };
    std::thread::scope(|scope| {
        let ports =
            machines.iter().flat_map(|m| [(m, m.app_port(), "applications"), (m, m.admin_port(), "monitoring")]);
        let probes: Vec<_> =
            ports.map(|(machine, port, purpose)| scope.spawn(move || probe(machine, port, purpose))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).for_each(warn);
    });
}

/// Takes the next step of the founding. Returns the group's ID once the group would survive the loss of its primary.
fn advance(remote: &Remote, view: &View, first: &Address, pace: &mut Pace) -> Result<Step<String>, String> {
    let others: Vec<Address> = view.listed.iter().filter(|address| *address != first).cloned().collect();
    let Some(id) = &view.id else {
        if pace.take_turn() {
            let port = first.port.to_string();
            for node in others.iter().filter_map(|address| view.node(address)).filter(|node| node.report.is_ok()) {
                if group_id(node).is_none()
                    && (node.field("master_host"), node.field("master_port")) != (&first.host, &port)
                {
                    // A failure shows in the next look.
                    _ = remote.send(node, "replicaof", &[&first.host, &port])?;
                }
            }
            if let Err(pending) = choose_size(remote, view, first)? {
                return Ok(Err(pending));
            }
            if let Some(Err(pending)) =
                view.node(first).map(|node| remote.send(node, "quorum", &["FOUND"])).transpose()?
            {
                return Ok(Err(pending));
            }
        }
        return Ok(Err(stragglers(view, first)));
    };
    let Some(primary) = view.primary() else { return Ok(Err(stragglers(view, first))) };
    if let Some(pending) = Pending::machines(view, &view.listed) {
        return Ok(Err(pending));
    }
    if !view.is_settled() || voters::is_unheard(view) {
        return Ok(Err(Pending::voters(view)));
    }
    if primary.field("quorum_survives_primary_loss") != "1" {
        let others = list(view.listed.iter().filter(|address| !view.is_primary(address)).map(name));
        return Ok(Err(Pending::new(format!(
            "{others} could not elect a primary yet. If that lasts, check that each machine may connect to each other one"
        ))));
    }
    Ok(Ok(id.clone()))
}

/// A server chooses the number of voters by the length of its `group` line. That line also has the standbys, which cannot vote.
fn choose_size(remote: &Remote, view: &View, first: &Address) -> Result<Step<()>, String> {
    let Some(founder) = view.node(first) else { return Ok(Ok(())) };
    let is_mate = |address: &&Address| view.node(address).is_none_or(|node| site_of(node) == site_of(founder));
    let mates = view.listed.iter().filter(is_mate).count();
    if mates == view.listed.len() {
        return Ok(Ok(()));
    }
    Ok(remote.send(founder, "config|set", &["quorum-voters", &options::voters_for(mates).to_string()])?.map(drop))
}

/// Why the first primary does not lead yet.
fn stragglers(view: &View, first: &Address) -> Pending {
    let is_late = |address: &&Address| match view.state(address) {
        State::Unlinked(_) => *address != first,
        State::Down(_) | State::Stranger | State::Stopping | State::Loading(_) | State::Syncing(_) => true,
        State::Unfit | State::Behind(_) | State::Ready => false,
    };
    let late: Vec<Address> = view.listed.iter().filter(is_late).cloned().collect();
    Pending::machines(view, &late).unwrap_or_else(|| {
        Pending::new(format!(
            "{} has no majority yet. If that lasts, check that it may connect to the other machines; its log has the reason",
            name(first)
        ))
    })
}

/// One transaction that creates all shared users. The servers get only the hashes of the passwords.
fn user_commands(admin: &AdminFolder) -> Result<Pipeline, String> {
    let mut commands = vec!["MULTI".to_owned()];
    for role in SHARED_ROLES {
        let password = admin.login(role).map_err(|error| error.to_string())?.password;
        commands.push(format!("ACL SETUSER {} reset on #{} {}", role.user(), folders::hash(&password), role.rules()));
    }
    commands.push("EXEC".into());
    Ok(Pipeline::of(commands.iter().map(|command| command.split(' ').collect::<Vec<_>>())))
}

/// Creates the users unless one of them exists. An earlier run has then created all, and the operator has deleted the missing ones.
fn create_users(remote: &Remote, view: &View, users: &Pipeline) -> Result<Step<()>, String> {
    let Some(primary) = view.primary() else { return Ok(Err(Pending::primary(view))) };
    // This reply waits until all changes of users are committed.
    let present = match remote.send(primary, "acl|users", &[])? {
        Ok(reply) => reply.elements().iter().map(text).collect::<Vec<_>>(),
        Err(pending) => return Ok(Err(pending)),
    };
    if SHARED_ROLES.iter().any(|role| present.iter().any(|user| user == role.user())) {
        return Ok(Ok(()));
    }
    let replies = remote.session(primary).and_then(|mut session| session.pipeline(users)).unwrap_or_default();
    let refusal = replies
        .iter()
        .chain(replies.last().map_or(&[][..], Value::elements))
        .find(|reply| matches!(reply, Value::Error(_)));
    let why = refusal.map_or(String::new(), |error| format!(": {}", as_line(&text(error))));
    Ok(Err(Pending::new(format!("{} has not created the users{why}", name(&primary.address)))))
}
