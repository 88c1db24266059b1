//! `rekindle group recover`: leads through `REPLICAOF NO ONE FORCE` after the loss of a majority, or of the active site.

use super::remote::{Pending, Remote, Step};
use super::state::name;
use super::view::{View, Voter, number};
use crate::wording::{count, list, progress, say};
use base::text::as_line;
use client::listing::Address;
use client::reply::text;
use client::tool::size;
use std::io::{self, BufRead, Read, Write};

/// What `FORCE PREVIEW` says of a member that is down.
const SILENT: &str = "does not answer";

/// What the survivor knows, and how the group would continue.
#[derive(PartialEq, Eq)]
struct Plan {
    /// The members that the survivor does not reach. What only they have is lost.
    silent: Vec<String>,
    /// A surviving server has data of the group.
    has_data: bool,
    /// Too few servers are running for the list of voters, so the survivor begins as the only voter.
    is_alone: bool,
    /// The survivor's site, if that is a standby which becomes the active site.
    promoted_site: Option<String>,
}

/// What a look at the group shows.
enum Diagnosis {
    /// The group has this primary.
    Serves(Address),
    /// The majority is lost. The lines say what each member has.
    Lost(Plan, Vec<String>),
}

pub fn run(remote: &mut Remote, host: Option<&str>, is_confirmed: bool) -> Result<(), String> {
    let view = remote.look()?;
    let survivor = match host {
        Some(host) => view.choose(host, &view.machines())?,
        None => default_survivor(&view)?,
    };
    let unchanged = "Nothing was changed.";
    let (plan, findings) = match remote.expect(unchanged, |remote, view| diagnose(remote, view, &survivor))? {
        Diagnosis::Serves(primary) => {
            let (view, primary) = (remote.look()?, name(&primary));
            if view.is_standby(&survivor) {
                let site = as_line(view.site(&survivor));
                return Err(format!(
                    "{site} was not promoted, because {primary} is the primary and has a majority. To move without a loss: rekindle group switch {site}"
                ));
            }
            say(format_args!("{primary} is the primary and has a majority, so there is nothing to recover."));
            if !view.residents().is_empty() {
                say(format_args!("The active site is {}.", as_line(view.active_site())));
            }
            advise(&view);
            return Ok(());
        }
        Diagnosis::Lost(plan, findings) => (plan, findings),
    };
    let complete_until = completeness(&remote.look()?);
    say(explanation(remote.title(), &survivor, &plan, &findings, &complete_until));
    if !is_confirmed {
        confirm(&survivor)?;
    }
    remote.expect(unchanged, |remote, view| {
        // The operator may have taken a while, and has agreed only to what was shown.
        match diagnose(remote, view, &survivor)? {
            Ok(Diagnosis::Lost(now, _)) if now == plan => {}
            Ok(_) => {
                return Err(format!(
                    "a server has started or stopped meanwhile. {unchanged} Repeat the command to see the new state"
                ));
            }
            Err(pending) => return Ok(Err(pending)),
        }
        let node = view.node(&survivor).expect("the survivor has answered");
        let mode: &[&str] = if plan.is_alone {
            &["ALONE"]
        } else if plan.silent.is_empty() && plan.has_data {
            &[]
        } else {
            &["ANYWAY"]
        };
        remote.send(node, "replicaof", &[&["NO", "ONE", "FORCE"], mode].concat())
    })?;
    let advice = format!("The log of {} says what it waits for. The command can be repeated.", name(&survivor));
    let view = remote.wait(&advice, |_, view| Ok(has_recovered(view, &survivor)))?;
    super::voters::await_reports(remote)?;
    let primary = view.primary().map(|primary| name(&view.announced(&primary.address))).unwrap_or_default();
    say(format_args!("Recovered {}. {primary} is the primary, and accepts writes.", remote.title()));
    if let Some(site) = &plan.promoted_site {
        say(format_args!("{} is the active site now. {complete_until}", as_line(site)));
    }
    advise(&view);
    Ok(())
}

/// The primary if there is one, and otherwise the machine with the best priority in the only standby site that has data.
fn default_survivor(view: &View) -> Result<Address, String> {
    if let Some(primary) = view.primary() {
        return Ok(view.announced(&primary.address));
    }
    let mut standbys = view.machines();
    standbys.retain(|address| view.is_standby(address) && view.field(address, "quorum_can_stand") == "1");
    let rank = |address: &&Address| view.node(address).map(|node| number(node, "slave_priority").wrapping_sub(1));
    let best = standbys
        .iter()
        .min_by_key(rank)
        .filter(|best| standbys.iter().all(|other| view.site(other) == view.site(best)));
    best.cloned().ok_or_else(|| {
        let running = view.machines().into_iter().filter(|address| view.state(address).is_running());
        format!(
            "name the machine to continue on: rekindle group recover HOST. These are running: {}",
            list(running.map(|at| name(&at)))
        )
    })
}

/// A sentence that says up to which time the running standbys have all writes.
fn completeness(view: &View) -> String {
    let until_ms = view.members().filter_map(|node| node.field("site_complete_until_ms").parse::<i64>().ok()).max();
    let lacking = view.members().filter_map(|node| node.field("site_missing_bytes").parse::<u64>().ok()).min();
    let Some(time) = until_ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) else {
        return "No running server knows up to which time it has all writes. A restart, a full sync or a switch erases that time.".into();
    };
    let more = lacking
        .filter(|bytes| *bytes > 0)
        .map_or(String::new(), |bytes| format!(" It lacks at least {} of later writes.", size(bytes)));
    format!("It has all writes that were acknowledged before {time:.3}, by the old primary's clock.{more}")
}

fn diagnose(remote: &Remote, view: &View, survivor: &Address) -> Result<Step<Diagnosis>, String> {
    let voters = view.voters();
    let running: Vec<String> =
        voters.iter().filter(|voter| voter.is_running).map(|voter| name(&voter.address)).collect();
    let has_majority = 2 * running.len() > voters.len();
    if let Some(primary) = view.primary() {
        // A primary needs a few seconds to notice that its voters are gone.
        let primary_name = name(&primary.address);
        return Ok(match has_majority {
            true => Ok(Diagnosis::Serves(view.announced(&primary.address))),
            false => Err(Pending::new(format!(
                "{primary_name} reports a majority, although most voters do not answer here. If that lasts, the group is serving"
            ))),
        });
    }
    // A voter whose files were torn or damaged may be unable to elect, although it runs under its ID.
    let is_sure =
        |voter: &&Voter| voter.is_running && ["", "none"].contains(&view.field(&voter.address, "quorum_doubt"));
    if 2 * voters.iter().filter(is_sure).count() > voters.len() {
        return Ok(Err(Pending::new(format!(
            "a majority of the voters is running ({}), and can elect a primary without any loss. \
             If it does not, rekindle doctor says why. To give one of them up, stop it first",
            list(&running)
        ))));
    }
    let Some(node) = view.node(survivor).filter(|_| view.state(survivor).is_running()) else {
        return Ok(Err(Pending::new(view.state(survivor).describe(survivor))));
    };
    let loading: Vec<Address> =
        view.machines().into_iter().filter(|address| view.field(address, "loading") == "1").collect();
    if let Some(pending) = Pending::machines(view, &loading) {
        return Ok(Err(pending));
    }
    let with_data: Vec<Address> =
        view.machines().into_iter().filter(|address| view.field(address, "quorum_can_stand") == "1").collect();
    if let (Some(better), false) = (with_data.first(), with_data.contains(survivor)) {
        let (survivor, better) = (name(survivor), name(better));
        return Err(format!(
            "{survivor} does not have the group's data, but {better} has. Run: rekindle group recover {better}"
        ));
    }
    let (preview, wanted) = match (
        remote.send(node, "replicaof", &["NO", "ONE", "FORCE", "PREVIEW"])?,
        remote.option(node, "quorum-voters")?,
    ) {
        (Ok(preview), Ok(size)) => (preview, size.parse().unwrap_or(usize::MAX)),
        (Err(pending), _) | (_, Err(pending)) => return Ok(Err(pending)),
    };
    let (mut silent, mut findings) = (Vec::new(), Vec::new());
    for line in preview.elements().iter().map(text) {
        let own = line.strip_prefix("this server ").map(|finding| (survivor.clone(), finding));
        let other = line.split_once(' ').and_then(|(address, finding)| Some((Address::parse(address)?, finding)));
        let (address, finding) =
            own.or(other).ok_or_else(|| format!("cannot read what {} knows: {}", name(survivor), as_line(&line)))?;
        // For a few seconds after a failure, the survivor still reports a member's last answer.
        let finding = match view.state(&address).is_running() {
            false => SILENT,
            true if finding != SILENT && !with_data.contains(&view.announced(&address)) => "has no data of this group",
            true => finding,
        };
        if finding == SILENT {
            if with_data.contains(&view.announced(&address)) {
                return Ok(Err(Pending::new(format!(
                    "{0} is running and has data, but {1} does not reach it. Open the way between them, or stop {0} to give its data up",
                    name(&address),
                    name(survivor)
                ))));
            }
            silent.push(name(&address));
        }
        let has_files = view.field(&address, "quorum_doubt") == "files";
        let note =
            if has_files { ". Its damaged files stay set aside, and rekindle check-aof may repair them" } else { "" };
        findings.push(format!("{} {}{note}", name(&address), as_line(finding)));
    }
    let site = view.site(survivor);
    let servers = view.machines_in(site).iter().filter(|address| view.state(address).is_running()).count();
    let promoted_site = view.is_standby(survivor).then(|| site.to_owned());
    let plan = Plan { silent, has_data: !with_data.is_empty(), is_alone: servers < wanted, promoted_site };
    Ok(Ok(Diagnosis::Lost(plan, findings)))
}

fn explanation(title: &str, survivor: &Address, plan: &Plan, findings: &[String], complete_until: &str) -> String {
    let (survivor, silent) = (name(survivor), list(&plan.silent));
    let mut text = format!("A majority of the voters of {title} is lost:\n  {}\n", findings.join("\n  "));
    text += &match (plan.has_data, plan.silent.is_empty()) {
        (false, _) => "No running server has any data, so ALL DATA IS LOST and the group begins empty.\n".to_owned(),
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
    if !plan.silent.is_empty() {
        text += &format!(
            "If you can start enough of {silent} for a majority, with the data intact, do that instead: it loses nothing. \
             Of three voters, two are a majority.\n\
             Otherwise make sure that no application reaches {silent}: a machine that is only cut off may still be serving.\n"
        );
    }
    if plan.is_alone {
        text += "Until more machines have joined, a write may have only one copy.\n";
    }
    text + "This cannot be undone."
}

fn confirm(survivor: &Address) -> Result<(), String> {
    let _ = write!(io::stderr(), "Type yes to continue on {}: ", name(survivor));
    let mut answer = String::new();
    let length = io::stdin().lock().take(100).read_line(&mut answer).unwrap_or(0);
    if answer.trim().eq_ignore_ascii_case("yes") {
        return Ok(());
    }
    if length == 0 {
        progress("");
    }
    Err("not confirmed, so nothing was changed. In a script, add --yes".into())
}

/// Whether there is a primary, and all running members in the survivor's site have caught up with it.
fn has_recovered(view: &View, survivor: &Address) -> Step<View> {
    let mut members = view.machines_in(view.site(survivor));
    members.retain(|address| view.members().any(|node| view.announced(&node.address) == *address));
    match Pending::machines(view, &members) {
        Some(pending) => Err(pending),
        None if view.is_settled() => Ok(view.clone()),
        None => Err(Pending::primary(view)),
    }
}

/// Says how to get back to three machines, if fewer are running.
fn advise(view: &View) {
    let (running, lost): (Vec<Address>, Vec<Address>) =
        view.machines_in(view.active_site()).into_iter().partition(|address| view.state(address).is_running());
    let (missing, lost): (_, Vec<String>) = (3usize.saturating_sub(running.len()), lost.iter().map(name).collect());
    let remove = if lost.is_empty() { String::new() } else { format!("\n  rekindle group remove {}", lost.join(" ")) };
    if missing > 0 {
        let restart = if lost.is_empty() {
            String::new()
        } else {
            format!("start {} again, with or without data, or ", list(&lost))
        };
        say(format_args!(
            "The group has only {}, and stops if one more fails. To get back to three, {restart}run:\n  {}{remove}",
            count(running.len(), "running machine"),
            super::add::command_for(view, view.active_site(), missing)
        ));
    } else if !lost.is_empty() {
        say(format_args!("Start {} again, with or without data, or run:{remove}", list(&lost)));
    }
    let is_away = |address: &Address| view.is_standby(address) && !view.state(address).is_running();
    let away: Vec<Address> = view.machines().into_iter().filter(is_away).collect();
    if let Some(first) = away.first() {
        say(format_args!(
            "When {} can reach this site again, each becomes a standby by itself, and keeps a copy of what only it had. \
             To move the group there then:\n  rekindle group switch {}",
            list(away.iter().map(name)),
            as_line(view.site(first))
        ));
    }
}
