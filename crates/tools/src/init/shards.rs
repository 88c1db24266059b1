//! `--shards`: deals the shards over the machines, and checks that their servers can run side by side.

use super::{Error, machines};
use base::machine::Machine;
use base::shard::{BUS_OFFSET, ShardNumber};
use client::admin_folder::GroupFile;
use client::shard_line::ShardLine;

/// How many machines a new shard has.
pub const SET: usize = 3;
/// The `replica-priority` of the server that should be its shard's primary. The others have the default.
pub const PREFERRED_PRIORITY: u64 = 10;
/// The default of `replica-priority`.
pub const USUAL_PRIORITY: u64 = 100;
/// The warning for a cluster without TLS.
pub const OPEN_BUS: &str = "without TLS the cluster bus has no login, so whoever reaches its ports (16379 and up) can \
    join the cluster and get the servers' password. Open them only to the group's machines";

/// Deals the shards up to `last` over the sets of three machines. The first machine of a shard is its preferred one.
pub(super) fn deal(machines: &[Machine], last: ShardNumber) -> Result<Vec<ShardLine>, Error> {
    let sets: Vec<&[Machine]> = machines.chunks(SET).collect();
    if !machines.len().is_multiple_of(SET) {
        return Err(Error::NoWholeSets(machines.to_vec()));
    }
    if sets.len() > usize::from(last.get()) {
        return Err(Error::IdleMachines { shards: last, machines: machines.len() });
    }

    let mut lines = Vec::new();
    for (at, number) in ShardNumber::all().take_while(|number| *number <= last).enumerate() {
        let mut set = sets[at % sets.len()].to_vec();
        set.rotate_left(at / sets.len() % SET);
        lines.push(ShardLine::new(number, set)?);
    }
    Ok(lines)
}

/// The shards of a new group that prefer this machine.
pub(super) fn preferring(group: &GroupFile, machine: &Machine) -> Vec<ShardNumber> {
    group.shards.iter().filter(|line| line.machines()[0] == *machine).map(ShardLine::number).collect()
}

/// Checks that the machines can be in one group, and that no two servers need the same port.
pub fn check_together(group: &GroupFile) -> Result<(), Error> {
    machines::check_together(&group.machines)?;

    let mut taken: Vec<(u16, &Machine)> = Vec::new();
    for line in &group.shards {
        for (machine, server) in line.machines().iter().zip(line.servers()) {
            if base::host::is_long(machine.host()) && machine.host().contains('_') {
                let why = "with shards, a name of more than 45 characters must have no underscore".into();
                return Err(Error::BadHost { host: machine.to_string(), why });
            }

            for port in [server.port(), server.admin_port(), server.port() + BUS_OFFSET] {
                let is_rival = |(own, other): &&(u16, &Machine)| {
                    *own == port && machines::bound_host(other) == machines::bound_host(machine)
                };
                if let Some((_, other)) = taken.iter().find(is_rival) {
                    return Err(Error::ShardsCollide { one: (*other).clone(), other: machine.clone(), port });
                }
                taken.push((port, machine));
            }
        }
    }
    Ok(())
}

/// Says what the shards gain, if each machine still holds all data.
pub fn memory_note(group: &GroupFile) -> Option<&'static str> {
    let has_all = |machine: &Machine| group.shards_on(machine).len() == group.shards.len();
    (group.shards.len() > 1 && group.machines.iter().all(has_all)).then_some(
        "Each machine has every shard, so the group gets more cores but no more memory. For that it needs further machines.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_shard_has_three_machines_and_no_machine_is_preferred_much_more_than_another() {
        for sets in 1..=10 {
            let machines: Vec<Machine> = (0..sets * SET).map(|at| format!("db{at}").parse().unwrap()).collect();
            for last in ShardNumber::all().skip(sets - 1) {
                let shards = deal(&machines, last).unwrap();
                let group = GroupFile { shards, ..GroupFile::new("shop".into(), machines.clone()) };

                assert_eq!(group.servers().len(), SET * usize::from(last.get()));
                assert_eq!(GroupFile::parse(group.to_string().as_bytes()).as_ref(), Ok(&group));
                check_together(&group).unwrap();

                let loads = || machines.iter().map(|machine| preferring(&group, machine).len());
                assert!(loads().max().unwrap() - loads().min().unwrap() <= 1, "{group}");
            }
        }
    }
}
