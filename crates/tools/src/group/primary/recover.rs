//! `rekindle group recover`: guides the operator through `REPLICAOF NO ONE FORCE` after the loss of a majority, or of
//! the active site.

use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::silence;
use crate::group::decisions::words::{add_command, arguments_in, name, names};
use crate::group::servers::parts::Part;
use crate::group::servers::remote::Remote;
use crate::group::servers::voters;
use crate::init::updates;
use crate::wording::{confirm, count, progress, say, warn};
use base::text::as_line;
use client::group::{Picture, Presence};
use client::health::Release;
use client::listing::Address;
use client::server::{Holding, Quorum, ReportedDoubt, Sighting};
use client::tool::size;
use client::topology::Node;
use std::collections::BTreeSet;

/// What the survivor knows, and how the group would continue.
#[derive(Debug, PartialEq, Eq)]
pub struct Plan {
    /// The members that the survivor does not reach. What only they have is lost.
    silent: Vec<Address>,
    /// A surviving server has data of the group.
    has_data: bool,
    /// Too few servers are running for the list of voters, so the survivor begins as the only voter.
    is_alone: bool,
    /// The number of the survivor's own keys, if no server has the group's data. The survivor keeps these keys.
    own_keys: u64,
    /// The standby sites of which no machine answers. Another operator may have promoted one.
    unseen_sites: Vec<String>,
    /// The survivor's site, if that is a standby which becomes the active site.
    promoted_site: Option<String>,
}

/// What a look at the group shows.
#[derive(Debug)]
pub enum Diagnosis {
    /// The group has this primary.
    Serves(Address),
    /// The majority is lost. The sightings say what each member has.
    Lost(Plan, Vec<Sighting>),
}

const UNCHANGED: &str = "Nothing was changed.";

/// A recovery that has been explained to the operator.
struct Recovery {
    survivor: Address,
    plan: Plan,
    complete_until: String,
}

pub fn run(parts: Vec<Part>, is_confirmed: bool) -> Result<(), Error> {
    let mut due = Vec::new();
    for mut part in parts {
        let host = part.hosts().pop();
        if let Some(recovery) = part.remote.within(|remote| explain(remote, host.as_deref()))? {
            due.push((part.remote, recovery));
        }
    }

    let survivors = names(due.iter().map(|(_, recovery)| &recovery.survivor));
    if !due.is_empty() && !is_confirmed && !confirm(format_args!("continue on {survivors}")) {
        return Err(Error::NotConfirmed);
    }

    for (remote, Recovery { survivor, plan, .. }) in due.iter_mut().skip(1) {
        remote
            .within(|remote| remote.expect(UNCHANGED, |group, replies| still_holds(group, replies, survivor, plan)))?;
    }

    // Force all shards before waiting for any, so that each serves as soon as it can.
    for (at, (remote, Recovery { survivor, plan, .. })) in due.iter_mut().enumerate() {
        let advice = if at == 0 { UNCHANGED } else { "Repeat the command to finish it." };
        remote.within(|remote| remote.expect(advice, |group, replies| force(group, replies, survivor, plan)))?;
        if let Some(shard) = remote.shard() {
            progress(format_args!("Shard {shard} continues on {}.", name(survivor)));
        }
    }
    for (remote, recovery) in &mut due {
        remote.within(|remote| finish(remote, recovery))?;
    }
    Ok(())
}

/// Says what a recovery would lose, or that none is needed.
fn explain(remote: &mut Remote, host: Option<&str>) -> Result<Option<Recovery>, Error> {
    let first = remote.expect(UNCHANGED, |group, replies| hear_out(group, replies).map(|()| group.clone()))?;
    let survivor = choose_survivor(&first, host)?;
    let (diagnosis, group) =
        remote.expect(UNCHANGED, |group, replies| Ok((diagnose(group, replies, &survivor)?, group.clone())))?;
    let (plan, sightings) = match diagnosis {
        Diagnosis::Serves(primary) => {
            let place = remote.shard().map_or(String::new(), |shard| format!(" in shard {shard}"));
            say(format_args!(
                "{} is the primary and has a majority, so there is nothing to recover{place}.",
                name(&primary)
            ));
            if !group.residents().is_empty() {
                say(format_args!("The active site is {}.", as_line(group.active_site())));
            }
            advise(&group);
            return Ok(None);
        }
        Diagnosis::Lost(plan, sightings) => (plan, sightings),
    };

    let silent = group.topology().silent_among(&group.machines());
    if !silent.is_empty() {
        warn(format_args!("no answer from {} within --timeout. A silent server may still be running", names(&silent)));
    }

    let complete_until = completeness(&group);
    let findings: Vec<String> = sightings.iter().map(|sighting| finding(&group, sighting)).collect();
    say(explanation(&remote.title(), &survivor, &plan, &findings, &complete_until));
    Ok(Some(Recovery { survivor, plan, complete_until }))
}

fn finish(remote: &mut Remote, Recovery { survivor, plan, complete_until }: &Recovery) -> Result<(), Error> {
    let advice = format!("The log of {} says what it waits for. The command can be repeated.", name(survivor));
    let primary = remote.wait(&advice, |group, _| has_recovered(group, survivor))?;
    let group = voters::await_reports(remote)?;
    say(format_args!("Recovered {}. {} is the primary, and accepts writes.", remote.title(), name(&primary)));
    if let Some(site) = &plan.promoted_site {
        say(format_args!("{} is the active site now. {complete_until}", as_line(site)));
    }
    // The chart writes a pod's list of machines.
    let admin = if Release::of(group.topology()).is_some() { None } else { remote.admin.as_ref() };
    // An old copy of the admin folder may list none of the survivors. The recovery is done, whether the folder can be
    // written or not.
    match admin.map(|admin| updates::record_machines(admin, &group, &[])) {
        Some(Ok(notes)) => notes.iter().for_each(say),
        Some(Err(error)) => warn(format_args!("the admin directory keeps its old list of machines: {error}")),
        None => {}
    }
    advise(&group);
    Ok(())
}

/// Whether the server on a machine has the group's data.
fn has_data(group: &Picture, address: &Address) -> bool {
    group.is_running(address) && group.quorum(address).is_some_and(|quorum| quorum.has_data)
}

/// The machine that the operator has named. The default is the primary if there is one, and otherwise the machine with
/// the best priority in the only standby site that has data.
pub fn choose_survivor(group: &Picture, host: Option<&str>) -> Result<Address, Error> {
    if let Some(host) = host {
        return choice::machine(group, host, &group.machines());
    }
    if let Some(primary) = group.primary() {
        return Ok(group.announced(&primary.node.address));
    }
    let mut standbys = group.machines();
    standbys.retain(|address| group.is_standby(address) && has_data(group, address));
    // The priority 0 is the worst.
    let rank = |address: &&Address| Some(group.server(address)?.replication.priority.unwrap_or(0).wrapping_sub(1));
    match standbys.iter().min_by_key(rank) {
        Some(best) if standbys.iter().all(|other| group.site(other) == group.site(best)) => Ok(best.clone()),
        Some(_) | None => Err(Error::SurvivorNeeded(
            group.machines().into_iter().filter(|address| group.is_running(address)).collect(),
        )),
    }
}

/// A sentence that says up to which time the running standbys have all writes.
fn completeness(group: &Picture) -> String {
    let until_ms = group.members().filter_map(|member| member.quorum.sites.complete_until_ms).max();
    let lacking = group.members().filter_map(|member| member.quorum.sites.missing_bytes).min();
    let Some(time) = until_ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms.try_into().ok()?).ok()) else {
        return "No server that answers knows up to which time it has all writes. A restart, a full sync or a switch erases that time.".into();
    };
    let more = lacking
        .filter(|bytes| *bytes > 0)
        .map_or(String::new(), |bytes| format!(" It lacks at least {} of later writes.", size(bytes)));
    format!("It has all writes that were acknowledged before {time:.3}, by the old primary's clock.{more}")
}

/// Waits until `--timeout` for the silent servers that may have the group's data, unless the group serves without them.
fn hear_out(group: &Picture, replies: &Replies) -> Decision<()> {
    let voters = group.voters();
    let running = voters.iter().filter(|voter| voter.is_running()).count();
    if group.primary().is_some() && 2 * running > voters.len() {
        return Ok(());
    }

    let expected = replies.still_expected(&silence::possible_holders(group));
    match Pending::silence(group.topology(), expected) {
        Some(pending) => Err(pending.because("a recovery gives up what only the silent servers have").into()),
        None => Ok(()),
    }
}

/// Decides whether the majority is lost, and what `FORCE` on the survivor would keep and lose.
pub fn diagnose(group: &Picture, replies: &Replies, survivor: &Address) -> Decision<Diagnosis> {
    hear_out(group, replies)?;

    let voters = group.voters();
    let running: Vec<&Address> = voters.iter().filter(|voter| voter.is_running()).map(|voter| &voter.address).collect();
    if let Some(primary) = group.primary().map(|primary| group.announced(&primary.node.address)) {
        // A primary needs a few seconds to notice that its voters are gone.
        if 2 * running.len() <= voters.len() {
            return wait(format!(
                "{} reports a majority, although most voters do not answer here. If that lasts, the group is serving",
                name(&primary)
            ));
        } else if group.is_standby(survivor) {
            return Err(Error::SiteNotLost { site: group.site(survivor).to_owned(), primary }.into());
        }
        return Ok(Diagnosis::Serves(primary));
    }
    if group.can_elect() {
        let unseen = voters.iter().filter(|voter| voter.presence == Presence::Unseen).map(|voter| &voter.address);
        return wait(format!(
            "a majority of the voters is running ({}), and can elect a primary without any loss. \
             If it does not, rekindle doctor says why. To give one of them up, stop it first",
            names(running.into_iter().chain(unseen))
        ));
    }
    let node = group.node(survivor).filter(|_| group.is_running(survivor));
    let node = node.ok_or_else(|| Pending::machine(group, survivor))?;
    let is_loading = |address: &Address| group.server(address).is_some_and(|server| server.loaded_bytes.is_some());
    decision::caught_up(group, &group.machines().into_iter().filter(is_loading).collect::<Vec<_>>())?;
    let holder = group.machines().into_iter().find(|address| has_data(group, address));
    if let Some(better) = holder.clone().filter(|_| !has_data(group, survivor)) {
        return Err(Error::SurvivorLacksData { survivor: survivor.clone(), better }.into());
    }
    let sightings = sightings(group, survivor, node)?;
    let silent = sightings.iter().filter(|sighting| sighting.holding == Holding::Unknown);
    let (site, wanted) = (group.site(survivor), replies.option(node, "quorum-voters")?.parse().unwrap_or(usize::MAX));
    let plan = Plan {
        silent: silent.map(|sighting| sighting.address.clone()).collect(),
        has_data: holder.is_some(),
        own_keys: node.server().filter(|_| holder.is_none()).map_or(0, |server| server.keys),
        unseen_sites: unseen_sites(group),
        is_alone: group.machines_in(site).iter().filter(|address| will_follow(group, address)).count() < wanted,
        promoted_site: group.is_standby(survivor).then(|| site.to_owned()),
    };
    Ok(Diagnosis::Lost(plan, sightings))
}

/// Whether a server will follow the survivor by itself. In a shard, one that has lost its disk must be added first.
fn will_follow(group: &Picture, address: &Address) -> bool {
    group.is_running(address)
        && (group.shard().is_none() || group.node(address).is_some_and(|node| group.contains(node)))
}

fn unseen_sites(group: &Picture) -> Vec<String> {
    let sites: BTreeSet<&str> = group.residents().iter().map(|(site, _)| site.as_str()).collect();
    let is_unseen =
        |site: &&str| *site != group.active_site() && !group.machines_in(site).iter().any(|at| group.is_running(at));
    sites.into_iter().filter(is_unseen).map(String::from).collect()
}

/// The data of the survivor, and of each member that it knows. Waits until the survivor reaches all running members
/// that have data.
fn sightings(group: &Picture, survivor: &Address, node: &Node) -> Decision<Vec<Sighting>> {
    let others = node.quorum().and_then(|quorum| quorum.sightings.clone());
    let others = others.ok_or_else(|| Error::Unreadable(survivor.clone(), "what the other members have"))?;
    let (epoch, offset) =
        (node.quorum().map_or(0, |quorum| quorum.epoch), node.server().map_or(0, |server| server.replication.offset));
    let mut all = vec![Sighting { address: survivor.clone(), holding: Holding::Data { epoch, offset } }];
    all.extend(others);
    for Sighting { address, holding } in &mut all {
        // For a few seconds after a failure, the survivor still reports a member's last answer.
        *holding = match (*holding, group.is_running(address), has_data(group, address)) {
            (Holding::Unknown, _, true) => {
                return wait(format!(
                    "{0} is running and has data, but {1} does not reach it. Open the way between them, or stop {0} to give its data up",
                    name(address),
                    name(survivor)
                ));
            }
            (Holding::Unknown, ..) | (_, false, _) => Holding::Unknown,
            (_, true, false) => Holding::Nothing,
            (holding, true, true) => holding,
        };
    }
    Ok(all)
}

/// Refuses a plan that no longer fits the group. The survivor may have forgotten a silent spare, which changes nothing.
fn still_holds(group: &Picture, replies: &Replies, survivor: &Address, plan: &Plan) -> Decision<()> {
    if let Diagnosis::Lost(now, _) = diagnose(group, replies, survivor)?
        && now.silent.iter().all(|address| plan.silent.contains(address))
        && plan.silent.iter().all(|address| now.silent.contains(address) || !group.is_running(address))
        && (Plan { silent: plan.silent.clone(), ..now }) == *plan
    {
        return Ok(());
    }
    Err(Error::ChangedMeanwhile.into())
}

/// Sends `FORCE`, unless the group has changed while the operator was deciding.
pub fn force(group: &Picture, replies: &Replies, survivor: &Address, plan: &Plan) -> Decision<()> {
    if replies.times_accepted("replicaof") > 0 {
        return Ok(());
    }
    still_holds(group, replies, survivor, plan)?;

    let mode: &[&str] = if plan.is_alone {
        &["ALONE"]
    } else if plan.silent.is_empty() && plan.has_data {
        &[]
    } else {
        &["ANYWAY"]
    };
    let node = group.node(survivor).expect("the survivor has answered");
    let request = Request::new(node, "replicaof", &[&["NO", "ONE", "FORCE"], mode].concat());
    Err(Order::new(request, format!("{} has not accepted the recovery", name(survivor))).into())
}

/// One line about a member, for the operator.
fn finding(group: &Picture, Sighting { address, holding }: &Sighting) -> String {
    let has_files = group.quorum(address).is_some_and(|quorum: &Quorum| quorum.doubt == ReportedDoubt::Files);
    let note =
        if has_files { ". Its damaged files stay set aside, and rekindle check-aof may repair them" } else { "" };
    format!("{} {holding}{note}", name(address))
}

pub fn explanation(title: &str, survivor: &Address, plan: &Plan, findings: &[String], complete_until: &str) -> String {
    let (survivor, silent) = (name(survivor), names(&plan.silent));
    let mut text = format!("A majority of the voters of {title} is lost:\n  {}\n", findings.join("\n  "));
    text += &match (plan.has_data, plan.silent.is_empty()) {
        (false, _) if plan.own_keys > 0 => format!(
            "No server that answers has the group's record. {survivor} continues with the {} that it has, and all other writes are lost.\n",
            count(plan.own_keys as usize, "key")
        ),
        (false, _) => {
            "No server that answers has any data, so ALL DATA IS LOST and the group begins empty.\n".to_owned()
        }
        (true, true) => format!(
            "{survivor} continues with the newest of this data. Acknowledged writes that were only on lost disks are lost.\n"
        ),
        (true, false) => format!(
            "{survivor} continues with the newest of this data. Acknowledged writes that only {silent} received are lost.\n"
        ),
    };
    if let Some(site) = &plan.promoted_site {
        text += &format!("The site {} becomes the active one. {complete_until}\n", as_line(site));
    }
    for site in &plan.unseen_sites {
        text += &format!(
            "Warning: no machine of the site {0} answers here. If {0} has been promoted, it is taking writes, and this recovery \
             replaces them when the link returns. Ask before you go on: those writes would then be only in kept copies.\n",
            as_line(site)
        );
    }
    if !plan.silent.is_empty() {
        text += &format!(
            "Nothing is lost if a majority returns with its data. So look at {silent} first: \
             start a server that has stopped, and wait for one that is frozen or cut off. \
             Of three voters, two are a majority.\n\
             Otherwise make sure that no application reaches {silent}: a machine that is only cut off may still be serving.\n"
        );
    }
    if plan.is_alone {
        text += "Until more machines have joined, a write may have only one copy.\n";
    }
    text + "This cannot be undone."
}

/// Returns the primary once there is one, and all running members in the survivor's site have caught up with it.
pub fn has_recovered(group: &Picture, survivor: &Address) -> Decision<Address> {
    let mut members = group.machines_in(group.site(survivor));
    members.retain(|address| group.node(address).is_some_and(|node| group.contains(node)));
    decision::caught_up(group, &members)?;
    let primary = group.primary().filter(|_| group.is_settled()).ok_or_else(|| Pending::primary(group))?;
    Ok(group.announced(&primary.node.address))
}

/// Says how to get back to three machines, if fewer are running.
fn advise(group: &Picture) {
    let (running, lost): (Vec<Address>, Vec<Address>) =
        group.machines_in(group.active_site()).into_iter().partition(|address| group.is_running(address));
    if let Some(release) = Release::of(group.topology()) {
        if !lost.is_empty() {
            let replace = release.replace_volume("POD");
            say(format_args!("Get {} running again. For a pod whose volume is gone, run {replace}", names(&lost)));
        }
        return;
    }

    if let Some(shard) = group.shard() {
        let mut absent = group.machines();
        absent.retain(|address| !will_follow(group, address));
        if !absent.is_empty() {
            let hosts = arguments_in(group, &absent);
            say(format_args!(
                "Shard {shard} lacks {}. With those running, with or without data, run:\n  rekindle group add {hosts}\n\
                 Or replace them:\n  {}\n  rekindle group remove {hosts}",
                names(&absent),
                add_command(group, group.active_site(), absent.len())
            ));
        }
        return;
    }

    let missing = 3usize.saturating_sub(running.len());
    let remove = if lost.is_empty() {
        String::new()
    } else {
        format!("\n  rekindle group remove {}", arguments_in(group, &lost))
    };
    if missing > 0 {
        let restart = if lost.is_empty() {
            String::new()
        } else {
            format!("start {} again, with or without data, or ", names(&lost))
        };
        say(format_args!(
            "The group has only {}, and stops if one more fails. To get back to three, {restart}run:\n  {}{remove}",
            count(running.len(), "running machine"),
            add_command(group, group.active_site(), missing)
        ));
    } else if !lost.is_empty() {
        say(format_args!("Start {} again, with or without data, or run:{remove}", names(&lost)));
    }
    let is_away = |address: &Address| group.is_standby(address) && !group.is_running(address);
    let away: Vec<Address> = group.machines().into_iter().filter(is_away).collect();
    if let Some(first) = away.first() {
        say(format_args!(
            "When {} can reach this site again, each becomes a standby by itself, and keeps a copy of what only it had. \
             To move the group there then:\n  rekindle group switch {}",
            names(&away),
            as_line(group.site(first))
        ));
    }
}
