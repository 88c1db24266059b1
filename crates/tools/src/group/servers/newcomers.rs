//! The machines on which the operator has to start new servers, and the writing of their folders.

use crate::group::decisions::decision::{Decision, wait};
use crate::group::decisions::error::Error;
use crate::group::decisions::words::name;
use crate::init::kit::{Place, Site};
use crate::init::{self, Start, folders, machines, renew, shards, updates};
use crate::wording::{list, progress, say, warn};
use base::machine::Machine;
use base::shard::ShardNumber;
use base::text::as_line;
use client::AdminFolder;
use client::admin_folder::{GroupFile, address_of};
use client::group::Picture;
use client::listing::Address;
use client::topology::Topology;

/// The machines, in the order in which the operator has named them.
#[derive(Default)]
pub struct Newcomers(Vec<NewMachine>);

struct NewMachine {
    machine: Machine,
    place: Place,
    /// The shards whose servers are to start.
    shards: Vec<ShardNumber>,
}

/// Whether a server needs files. A running server does if it was removed from a shard, and its file was deleted.
pub fn needs_files(group: &Picture, server: &Address) -> bool {
    !group.is_running(server) || files_error(group, server).is_some()
}

/// Waits until each of these new servers of a shard would survive a restart.
pub fn have_files(group: &Picture, servers: &[Address]) -> Decision<()> {
    for server in servers {
        if let Some(error) = files_error(group, server) {
            return wait(format!("{} would not start again with its files: {}", name(server), as_line(error)));
        }
    }
    Ok(())
}

fn files_error<'a>(group: &'a Picture, address: &Address) -> Option<&'a str> {
    let server = group.server(address).filter(|server| server.shard.is_some() && server.group_id().is_none())?;
    server.settings.as_ref()?.files_error.as_deref()
}

impl Newcomers {
    /// Adds the server of this group or shard on a machine.
    pub fn add(&mut self, machine: &Machine, mut place: Place, group: &Picture) {
        if let Some(known) = self.0.iter_mut().find(|own| own.machine == *machine) {
            known.shards.extend(group.shard());
            return;
        }

        // The machine may have servers of other shards.
        if let Some(running) = renew::place_of(machine, &Picture::all_in(group.topology())) {
            place.zone = place.zone.or(running.zone);
        }
        self.0.push(NewMachine { machine: machine.clone(), place, shards: Vec::from_iter(group.shard()) });
    }

    /// Makes one of these machines the shard's preferred machine: the one that the fewest shards prefer so far.
    pub fn prefer_one_of(&mut self, machines: &[Machine], shard: ShardNumber) {
        let candidates = self.0.iter_mut().filter(|own| machines.contains(&own.machine));
        if let Some(chosen) = candidates.min_by_key(|own| own.place.preferred_by.len()) {
            chosen.place.preferred_by.push(shard);
        }
    }

    fn machines(&self) -> Vec<Machine> {
        self.0.iter().map(|own| own.machine.clone()).collect()
    }

    /// Says what looks wrong with the new machines among `all`.
    pub fn warn(&self, topology: &Topology, all: &[Machine]) {
        if self.0.is_empty() {
            return;
        }

        for warning in machines::warnings(all, &self.machines()) {
            warn(warning);
        }
        if topology.servers().any(|seen| seen.server.zone.is_some())
            && self.0.iter().any(|own| own.place.zone.is_none())
        {
            warn("the group has zones, and none is given here. Repeat this with --zones before you start the servers");
        }
    }

    /// Says how to start the servers of a group that has no admin folder.
    pub fn explain_without_folder(&self, site: &Site) {
        let more = if site.is_standby {
            format!(", `site {}` and `repl-compression sites`", site.name)
        } else {
            String::new()
        };
        if !self.0.is_empty() {
            say(format_args!(
                "Start a server without data on {}, with the options of the other servers{more}.",
                list(self.machines())
            ));
        }
    }

    /// Writes the folders for the group that `file` describes, and says how to start the servers.
    pub fn prepare(&self, admin: &AdminFolder, file: &GroupFile, running: &Picture) -> Result<(), Error> {
        shards::check_together(file)?;
        if self.0.is_empty() {
            return Ok(());
        }
        self.warn(running.topology(), &file.machines);

        let machines = self.machines();
        let was_removed =
            |machine: &&Machine| running.is_removed(&address_of(machine)) || updates::has_left(admin, machine);
        let former: Vec<&Machine> = machines.iter().filter(was_removed).collect();
        let places: Vec<(Machine, Place)> = self.0.iter().map(|own| (own.machine.clone(), own.place.clone())).collect();
        updates::prepare(admin, file, &places, &former)?;

        let root = folders::root_of(admin);
        let paths = machines.iter().map(|machine| root.join(folders::name_of(machine)).display().to_string());
        let starts: Vec<Start> = self.0.iter().map(|own| (own.machine.clone(), own.shards.clone())).collect();
        say(format_args!("Prepared {}.\n   {}", list(paths), init::how_to_start(&root, &starts)));
        progress("This command waits for that. You may also stop it, and repeat it later.");
        Ok(())
    }
}
