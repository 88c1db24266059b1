//! `rekindle group tend`: runs beside a server, and takes the steps of `found`, `add` and `remove` that need no person.
//!
//! Each round reads the admin folder again and begins from nothing, so the command can be killed at any moment. Every
//! machine runs it, and their folders may differ for a while. No step undoes another machine's step:
//!
//! | step | is taken by | if |
//! |---|---|---|
//! | found the group | the first machine | all listed machines answer, and none has a group |
//! | follow a single server | each other machine | the first machine is a primary without the option `group` |
//! | five voters | each member | five machines are running |
//! | three voters | each member | fewer than five are listed, and all others are down |
//! | expect the archive | each member | the folder has one |
//!
//! It never sends `FORCE`. Unlike `found`, it cannot tell from the users that no application has written yet.

use crate::group::decisions::choice;
use crate::group::decisions::decision::{self, Decision, Next, Order, Replies, Request, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::pending::Pending;
use crate::group::decisions::shard_error::ShardError;
use crate::group::decisions::words::name;
use crate::group::founding::found;
use crate::group::servers::remote::{self, Remote};
use crate::group::servers::voters::{self, Resize};
use crate::init::machines;
use crate::inquiry::{PATIENCE, Paces};
use crate::wording::progress;
use client::Login;
use client::access::Access;
use client::admin_folder::{GroupFile, address_of};
use client::group::{Named, Picture, Stage};
use client::listing::Address;
use client::server::{ReportedDoubt, Role};
use client::topology::Seen;
use options::voters_for;
use std::path::PathBuf;
use std::time::Duration;

/// The pause after a round that has left something to do.
const BUSY_PAUSE: Duration = Duration::from_secs(1);
/// The pause after any other round.
const IDLE_PAUSE: Duration = Duration::from_secs(3);

/// The options of `rekindle group tend`.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    /// The machine that this command runs on, as the admin directory lists it.
    host: String,
    /// A file with the user's password. It is read again for each look at the group.
    #[arg(long, value_name = "FILE", conflicts_with = "pass", requires = "user")]
    pass_file: Option<PathBuf>,
    #[command(flatten)]
    access: Access,
}

/// What the command knows beside the answers of the servers.
pub struct Tender<'a> {
    /// The machine that the command runs on.
    pub own: &'a Address,
    /// The admin folder's file.
    pub file: &'a GroupFile,
    /// The command's login.
    pub login: Option<&'a Login>,
}

/// Runs until it is killed. Only wrong input at the start ends it: later on, a file may be in the middle of a change.
pub fn run(options: &Options) -> Result<(), Error> {
    // Huge pages would round each thread's small buffers up to megabytes, which count against the server's limit.
    let _ = sys::huge_pages::forbid();

    let machine = machines::parse_one(&options.host)?;
    let own = address_of(&machine);
    let (_, file) = open(options)?;
    if !file.machines.contains(&machine) {
        return Err(Error::Unknown { machine, known: file.machines.iter().map(address_of).collect() });
    }

    let paces = Paces::default();
    let mut last_line = String::new();
    loop {
        let (line, pause) = match round(options, &own, &paces) {
            Ok(()) => ("The group is founded, and has the right number of voters.".to_owned(), IDLE_PAUSE),
            Err(Next::Wait(pending)) => (format!("Waiting: {}.", pending.text()), BUSY_PAUSE),
            Err(Next::Refuse(error)) => (format!("Waiting for an operator: {error}"), IDLE_PAUSE),
            Err(Next::Ask(_) | Next::Send(_)) => unreachable!("questions and orders have been carried out"),
        };

        if line != last_line {
            progress(format_args!("rekindle group tend: {line}"));
            last_line = line;
        }
        std::thread::sleep(pause);
    }
}

/// Reads the admin folder and the password as they are now.
fn open(options: &Options) -> Result<(Remote, GroupFile), Error> {
    let admin = remote::admin_folder(false)?;
    let file = admin.file().clone();
    if file.has_shards() {
        return Err(ShardError::NotTended.into());
    }

    let mut access = options.access.clone();
    if let Some(path) = &options.pass_file {
        let text = std::fs::read_to_string(path).map_err(|error| Error::PasswordFile(path.clone(), error))?;
        access.set_password(text.strip_suffix('\n').unwrap_or(&text));
    }
    Ok((Remote::of_folder(admin, &access, PATIENCE)?, file))
}

fn round(options: &Options, own: &Address, paces: &Paces) -> Decision<()> {
    let (mut remote, file) = open(options)?;
    remote.share_paces(paces);
    let login = remote.login().cloned();

    let tender = Tender { own, file: &file, login: login.as_ref() };
    remote.step(|group, replies| tender.decide(group, replies))
}

impl Tender<'_> {
    /// The next step. `Ok(())` says that the group needs none.
    pub fn decide(&self, group: &Picture, replies: &Replies) -> Decision<()> {
        let own = running(group, self.own)?;
        if group.contains(own.node) {
            return self.maintain(group, replies);
        }

        let first = &group.listed()[0];
        if let Ok(single) = running(group, first)
            && self.is_single_server(single)
        {
            return self.join_single_server(replies, own, single);
        }

        if group.id().is_some() {
            return wait(
                "this server has no group yet, and joins that of the others. If that lasts, run rekindle group",
            );
        }
        self.found(group)
    }

    fn found(&self, group: &Picture) -> Decision<()> {
        let quorum = self.file.quorums().remove(0);
        if quorum.id.is_some() {
            choice::hear_holders(group, &Named::Listed(quorum))?;
            return wait("the group has existed, and no running server has its data. rekindle group shows what to do");
        }

        let founder = found::check(group, &quorum, &[])?;
        for address in group.listed() {
            let server = running(group, address)?.server;
            let obstacle = match &server.quorum {
                Some(quorum) if quorum.doubt != ReportedDoubt::None => {
                    "has damaged files, which may be those of a group"
                }
                Some(_) if server.machine.is_some() => continue,
                Some(_) => "lacks the option group",
                None => "has its commit quorum switched off",
            };
            return wait(format!("no group is founded, because {} {obstacle}", name(address)));
        }

        // Two machines could choose different founders from looks that are a moment apart.
        if *self.own != group.listed()[0] {
            return wait(format!("{} is founding the group", name(&group.listed()[0])));
        }

        // The server has chosen its number of voters by the machines that were listed when it started.
        let wanted = group.quorum(&founder).map_or(0, |quorum| quorum.voters_wanted) as usize;
        if wanted > group.listed().len() {
            voters::set_size(running(group, &founder)?.node, wanted, voters_for(group.listed().len()))?;
        }
        found::advance(group, &founder).map(drop)
    }

    /// Whether this is a plain server that is to become the group. A server that still replicates for a migration is
    /// not.
    fn is_single_server(&self, Seen { server, .. }: Seen) -> bool {
        server.machine.is_none() && server.role == Role::Primary && server.group_name.as_ref() == Some(&self.file.name)
    }

    /// A single server founds the group by itself, while it serves, once it has `quorum-voters` and enough replicas.
    fn join_single_server(&self, replies: &Replies, own: Seen, single: Seen) -> Decision<()> {
        let address = &single.node.address;
        let pending = format!("{} is turning from a single server into a group", name(address));
        if own.at == single.at {
            return wait(pending);
        }

        let is_following = own.server.replication.source.as_ref() == Some(address);
        if !is_following && own.server.keys > 0 {
            return Err(Error::SeveralHaveKeys(vec![address.clone(), self.own.clone()]).into());
        }

        if single.server.quorum.is_none() {
            let size = voters_for(self.file.machines.len()).to_string();
            let mut words = vec!["quorum-voters", &size];

            // A migration may have left the old server's login there.
            if let Some(login) = self.login
                && login.user.as_deref().is_none_or(|user| user == "default")
                && replies.option(single.node, "masterauth-file")?.is_empty()
            {
                words.extend(["masteruser", "", "masterauth", &login.password]);
            }
            return Err(Order::new(Request::new(single.node, "config|set", &words), pending).into());
        }

        if is_following {
            return wait(pending);
        }
        Err(Order::new(Request::about(own.node, "replicaof", &[], address, &[]), pending).into())
    }

    fn maintain(&self, group: &Picture, replies: &Replies) -> Decision<()> {
        // A copied data directory has the original group's ID and voters, so only a replication link proves that this
        // is our primary.
        let primary = decision::primary(group)?;
        running(group, &primary.node.address)?;
        if !matches!(group.stage(self.own), Stage::Ready | Stage::Behind(_)) {
            return Err(Pending::machine(group, self.own).into());
        }

        follow_machines(group, replies)?;

        if self.file.archive.is_some() {
            found::expect_archive(group)?;
        }
        Ok(())
    }
}

/// The server on a machine, once it answers and has read its files.
fn running<'a>(group: &'a Picture, address: &Address) -> Decision<Seen<'a>> {
    let topology = group.topology();
    match topology.find(address).and_then(|at| topology.server(at)) {
        Some(seen) if group.is_running(address) && !seen.server.is_starting() => Ok(seen),
        Some(_) | None => Err(Pending::machine(group, address).into()),
    }
}

/// Sets the number of voters that suits the machines. The primary then changes the list by itself.
fn follow_machines(group: &Picture, replies: &Replies) -> Decision<()> {
    let topology = group.topology();
    let is_down = |address: &Address| topology.find(address).is_some_and(|at| topology.is_down(at));
    let (gone, extra): (Vec<Address>, Vec<Address>) = group.unlisted().into_iter().partition(is_down);

    let mut machines: Vec<Address> = group.listed().iter().map(|address| group.announced(address)).collect();
    machines.extend(extra.iter().cloned());
    machines.retain(|address| !group.is_standby(address) && !group.is_removed(address));
    let machines = voters::willing(group, replies, machines)?;
    let size = voters::choose_size(group, replies, &machines, Resize::Grow)?;

    // While unlisted machines run, a shorter list of voters could keep two of them, and lose its majority when they
    // stop.
    if extra.is_empty() {
        voters::choose_size(group, replies, &machines, Resize::Shrink)?;
    }

    let voters = group.voters();
    if voters.len() != size || voters.iter().any(|voter| gone.contains(&voter.address)) {
        return wait(format!("the primary is completing a list of {size} voters"));
    }
    Ok(())
}
