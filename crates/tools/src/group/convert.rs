//! `rekindle group convert`: makes a group shard 1 of a cluster by a rolling restart, or with `--undo` a group again.
//!
//! The servers keep their data and their votes. Once the files are copied, a restart after a crash converts a server
//! too. So each step first sets up any server that has begun to run in cluster mode.

use crate::group::cluster::primaries;
use crate::group::cluster::{bus, unshardable};
use crate::group::decisions::decision::{self, Decision, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::{machine_of, name, names};
use crate::group::primary::{failover, restart, spread};
use crate::group::servers::remote::{self, Remote, Timeout};
use crate::group::servers::voters;
use crate::init::conversion::{
    OPTION, first_shard, has_other_shards, next_shard, next_value, record_conversion, with_first_shard,
};
use crate::init::folders::{self, SERVER_FILE};
use crate::init::shards::{self, OPEN_BUS, USUAL_PRIORITY};
use crate::init::updates;
use crate::wording::{confirm, list, progress, say, warn};
use base::machine::Machine;
use base::shard::{BUS_OFFSET, ShardNumber};
use base::slots::{SLOTS, Slot};
use base::text::as_line;
use client::AdminFolder;
use client::access::Access;
use client::admin_folder::{GroupFile, address_of};
use client::group::Picture;
use client::health::Release;
use client::listed_quorum::ListedQuorum;
use client::listing::Address;

/// The most removed machines that a group's record lists.
const REMOVED_MAX: usize = 256;
const UNCHANGED: &str = "Nothing was changed.";
const REPEAT: &str =
    "When that is fixed, repeat the command soon: a half-converted group may not serve after a failover.";

/// The option `group-shard` that all servers are to have.
type Wanted = Option<ShardNumber>;

/// The options of `rekindle group convert`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// Convert although proxies are connected. Their clients lose all service, since a proxy serves no shards.
    #[arg(long, conflicts_with = "undo")]
    ignore_proxies: bool,
    /// Make the only shard a group without shards again. That is possible only before the first add-shard.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    timeout: Timeout,
}

pub fn run(options: &Options) -> Result<(), Error> {
    let admin = remote::admin_folder(false)?;
    let line = first_shard(admin.file())?;
    let whole = Remote::of_folder(admin.clone(), &Access::default(), options.timeout.for_servers())?;
    let mut remote = whole.of_quorum(&ListedQuorum::of_shard(admin.name(), &line));
    // Any server can tell whether it runs in a pod.
    let topology =
        remote.hear_out(|topology| if topology.servers().next().is_none() { topology.silent() } else { Vec::new() });
    if Release::of(&topology).is_some() {
        return Err(ShardError::InKubernetes.into());
    }
    remote.require_group()?;
    folders::check_writable(&admin)?;

    // An interrupted command may have left a primary that serves nobody.
    let may_claim = admin.file().shards.len() == 1;
    let before = remote.expect(UNCHANGED, |group, replies| {
        keep_serving(group, replies, may_claim)?;
        check(group)?;
        Ok(group.clone())
    })?;

    let file = with_first_shard(admin.file(), &before)?;
    if options.undo {
        undo(&mut remote, &admin, &file, &before, options)
    } else {
        convert(&mut remote, &admin, &file, &before, options)
    }
}

fn convert(
    remote: &mut Remote,
    admin: &AdminFolder,
    file: &GroupFile,
    before: &Picture,
    options: &Options,
) -> Result<(), Error> {
    shards::check_together(file)?;
    if !admin.file().has_shards() && !before.topology().is_cluster() {
        let proxies = before.primary().and_then(|primary| primary.server.proxies).unwrap_or(0);
        if proxies > 0 && !options.ignore_proxies {
            return Err(ShardError::HasProxies(proxies).into());
        }

        say(explanation(file, before));
        if !file.has_tls {
            warn(OPEN_BUS);
        }
        if !options.yes && !confirm(format_args!("convert {}", file.name)) {
            return Err(Error::NotConfirmed);
        }
    }

    record_conversion(admin, file, before)?;
    if admin.file().address.is_some() && !before.topology().is_cluster() {
        say(
            "Change the load balancer first. Any other than HAProxy must forward to the servers' own port, and check /primary.",
        );
    }

    let preferred = remote.require(REPEAT, successor)?.and_then(|server| machine_of(before, &server));
    updates::record_mode(admin, file.shards[0].machines(), Some(ShardNumber::FIRST), preferred.as_ref())?;
    restart_all(remote, admin, Some(ShardNumber::FIRST), file.shards.len() == 1, &options.timeout)?;
    remote.await_health(before)?;

    say(format_args!("{} is converted, and its servers are shard 1.", file.name));
    if has_way_back(file, before) {
        say("Once each application uses a cluster client: rekindle group add-shard HOST HOST HOST\n\
             Until then there is a way back: rekindle group convert --undo");
    }
    Ok(())
}

/// Whether the group has never had a second shard. The servers record that, so an old admin folder cannot hide it.
fn has_way_back(file: &GroupFile, group: &Picture) -> bool {
    let has_met_other_shard = group.members().any(|member| member.server.has_met_other_shard);
    file.shards.len() == 1 && !has_other_shards(group) && !has_met_other_shard
}

fn undo(
    remote: &mut Remote,
    admin: &AdminFolder,
    file: &GroupFile,
    before: &Picture,
    options: &Options,
) -> Result<(), Error> {
    if !has_way_back(file, before) {
        return Err(ShardError::NoWayBack.into());
    }
    if before.topology().is_cluster() && !options.yes {
        say("The servers leave cluster mode, so cluster clients stop working. Plain clients keep working.");
        if !confirm("undo the conversion") {
            return Err(Error::NotConfirmed);
        }
    }

    updates::record_mode(admin, &file.machines, None, None)?;
    restart_all(remote, admin, None, true, &options.timeout)?;

    // Change the load balancer's file last, since only its version for shards suits both modes.
    let notes = updates::record_shards(admin, |file| {
        file.shards.clear();
        file.removed.clear();
    })?;
    say(format_args!("{} is a group without shards.", file.name));
    for note in notes {
        say(note);
    }
    Ok(())
}

/// Waits for the operator to copy the files, and restarts each server that runs in the other mode, the primary last.
fn restart_all(
    remote: &mut Remote,
    admin: &AdminFolder,
    wanted: Wanted,
    may_claim: bool,
    timeout: &Timeout,
) -> Result<(), Error> {
    let attend = |group: &Picture, replies: &Replies| {
        keep_serving(group, replies, may_claim)?;
        if wanted.is_some() { introduce(group, replies) } else { keep_out(group, &admin.file().removed) }
    };

    if have_files(&remote.look()?, wanted).is_err() {
        let path = folders::root_of(admin).join("HOST").join(SERVER_FILE);
        let edit = if wanted.is_some() { "add" } else { "delete" };
        say(format_args!(
            "Copy {} to each machine, or {edit} the line `{OPTION} 1` there. Restart nothing.",
            path.display()
        ));
        progress("This command waits for that, and then restarts the servers.");
    }
    remote.set_patience(timeout.for_operator());
    remote.wait(REPEAT, |group, replies| {
        attend(group, replies)?;
        have_files(group, wanted)?;
        if wanted.is_some() { list_present_machines(group, replies) } else { Ok(()) }
    })?;
    remote.set_patience(timeout.for_servers());

    loop {
        let due = remote.wait(REPEAT, |group, replies| {
            attend(group, replies)?;
            next_to_restart(group, wanted)
        })?;
        let Some((address, run_id)) = due else { break };

        progress(format_args!("Restarting {}.", name(&address)));
        remote.wait(REPEAT, |group, replies| {
            attend(group, replies)?;
            restart::stop(group, replies, &address, &run_id)
        })?;
    }
    voters::await_reports(remote).map(drop)
}

/// Checks that each machine runs, could run in either mode, and can be restarted without stopping the group.
pub fn check(group: &Picture) -> Decision<()> {
    let has_site = group.members().any(|member| member.server.site_or_default() != base::site::DEFAULT);
    if has_site || !group.residents().is_empty() {
        return Err(ShardError::HasSite.into());
    }

    decision::primary(group)?;
    restart::all_run(group, &group.machines())?;
    for address in group.machines() {
        let node = group.node(&address).expect("each machine runs");
        if node.server().is_some_and(|server| server.machine.is_none()) {
            return Err(ShardError::NotFromInit(address).into());
        }
        if !group.topology().is_cluster() {
            restart::keeps_majority(group, &address)?;
        }
    }
    Ok(())
}

/// The replica that should take over and stay the primary, unless the group prefers a machine or has begun to convert.
fn successor(group: &Picture, replies: &Replies) -> Decision<Option<Address>> {
    let has_begun = group.members().any(|member| next_shard(member.server).is_some());
    if has_begun || spread::preferred(group, replies, &[])?.is_some() {
        return Ok(None);
    }

    for address in group.machines().into_iter().filter(|address| group.votes(address) && !group.is_primary(address)) {
        if failover::number(group, replies, &address, "replica-priority")? == USUAL_PRIORITY {
            return Ok(Some(address));
        }
    }
    Ok(None)
}

/// Waits until the next start of each running server would succeed, with the wanted option.
pub fn have_files(group: &Picture, wanted: Wanted) -> Decision<()> {
    let mut lacking = Vec::new();
    for address in group.machines() {
        let Some(server) = group.server(&address) else { continue };
        if let Some(error) = server.settings.as_ref().and_then(|settings| settings.files_error.as_ref()) {
            return wait(format!("{} would not start with its files: {}", name(&address), as_line(error)));
        }
        if next_shard(server) != wanted {
            lacking.push(address);
        }
    }

    if lacking.is_empty() {
        return Ok(());
    }
    let fault = if wanted.is_some() { "lacks" } else { "still has" };
    wait(format!("{SERVER_FILE} on {} {fault} the line `{OPTION} 1`", names(&lacking)))
}

/// Waits until the next start of each unconverted server would list all machines, and none that was removed. In a
/// shard, that list decides which servers without cluster mode get data.
fn list_present_machines(group: &Picture, replies: &Replies) -> Decision<()> {
    for member in
        group.members().filter(|member| member.server.shard.is_none() && !group.is_removed(&member.node.address))
    {
        let line = match next_value(member.server, "group") {
            Some(next) => next.to_owned(),
            None => replies.option(member.node, "group")?,
        };
        let lists = |address: &Address| line.split(' ').skip(1).any(|word| word == name(address));

        if !group.machines().iter().all(lists) || group.removed().iter().any(lists) {
            return wait(format!(
                "the line `group` in {SERVER_FILE} on {} must list {}",
                name(&member.node.address),
                names(&group.machines())
            ));
        }
    }
    Ok(())
}

/// Puts machines back on the group's list of removed ones, as soon as the primary has left cluster mode.
fn keep_out(group: &Picture, removed: &[Machine]) -> Decision<()> {
    let Some(primary) = group.primary().filter(|primary| !primary.server.is_clustered) else { return Ok(()) };
    let newest = &removed[removed.len().saturating_sub(REMOVED_MAX)..];
    let Some(due) = newest.iter().map(address_of).find(|address| !group.is_removed(address)) else { return Ok(()) };

    let request = Request::about(primary.node, "quorum", &["REMOVE"], &due, &[]);
    Err(Order::new(request, format!("the primary does not keep {} out yet", name(&due))).into())
}

/// Restores service if the primary runs in cluster mode without slots.
fn keep_serving(group: &Picture, replies: &Replies, is_only_shard: bool) -> Decision<()> {
    let Some(primary) = group.primary() else { return Ok(()) };
    let Some(view) = primary.node.cluster() else { return Ok(()) };
    if !view.myself.slots.is_empty() || !is_only_shard || has_other_shards(group) {
        return Ok(());
    }
    if !view.is_alone {
        return Err(primaries::claim(primary.node, &(0..SLOTS as Slot).collect()).into());
    }

    // A node takes no slot until it has met another. While only one is in cluster mode, an unconverted server must
    // lead.
    if bus::running(group, &group.machines()).len() > 1 {
        return introduce(group, replies);
    }
    failover::hand_over(group, replies, |address| group.server(address).is_some_and(|server| !server.is_clustered))
}

/// Has the servers that run in cluster mode meet each other.
fn introduce(group: &Picture, replies: &Replies) -> Decision<()> {
    let machines = group.machines();
    match group.primary() {
        Some(primary) if primary.server.is_clustered => bus::join(group, replies, &machines, primary.node),
        Some(_) | None => bus::introduce(group, replies, &bus::running(group, &machines), &[]),
    }
}

/// The next server that runs in the other mode, with the ID of its process, once all have caught up.
pub fn next_to_restart(group: &Picture, wanted: Wanted) -> Decision<Option<(Address, String)>> {
    let primary = decision::primary(group)?;
    decision::caught_up(group, &group.machines())?;
    voters::confirmed(group)?;
    restart::all_run(group, &group.machines())?;
    have_files(group, wanted)?;

    let due = group.members().filter(|member| member.server.shard != wanted && !group.is_removed(&member.node.address));
    if let Some(member) = due.min_by_key(|member| member.at == primary.at) {
        return Ok(Some((group.announced(&member.node.address), member.server.run_id.clone())));
    }

    if primary.node.cluster().is_some_and(|view| view.is_down || view.myself.slots.is_empty()) {
        return wait(format!("{} does not serve its slots yet", name(&primary.node.address)));
    }
    Ok(None)
}

/// What the conversion changes for applications.
fn explanation(file: &GroupFile, group: &Picture) -> String {
    let first = &file.machines[0];
    let mut text = format!(
        "{} becomes shard 1 of a cluster. No data is copied: each server restarts once, and writers pause for about a second.\n\
         This changes for applications:\n\
         - A command or transaction whose keys are in several slots fails with CROSSSLOT, already with one shard.\n  \
         So does a script whose declared keys are. SORT fails if BY or GET can name a key of another slot.\n  \
         Keys share a slot if they have the same text in braces, as in {{cart:7}}:items. BullMQ needs that in its queue names.\n\
         - A script that uses undeclared keys of other slots can keep working until the first add-shard.\n  \
         It then fails at such a key, and its earlier writes stay.\n  \
         {}\n  \
         The restarts reset these counts, so add-shard will not warn of them again.\n\
         - rekindle proxy stops working.\n\
         - Port {} of the machines closes. ",
        file.name,
        unshardable::report(group.topology()),
        first.app_port()
    );
    text += &match &file.address {
        Some(address) => format!(
            "Plain clients keep working through a load balancer at {address}, until the first add-shard.\n  \
             If that is only a DNS name, applications must change to a cluster client and port {} at once.\n",
            first.port()
        ),
        None => format!(
            "There is no load balancer, so applications must change to a cluster client and port {} at once.\n",
            first.port()
        ),
    };

    let mut databases = group.primary().map_or(Vec::new(), |primary| primary.server.databases.clone());
    databases.retain(|number| *number != 0);
    if !databases.is_empty() {
        text += &format!(
            "- Most cluster clients use only database 0, and there are keys in database {}.\n",
            list(databases)
        );
    }

    text + &format!(
        "Before you continue, open port {} to applications and the load balancer, and port {} between the machines.",
        first.port(),
        first.port() + BUS_OFFSET
    )
}
