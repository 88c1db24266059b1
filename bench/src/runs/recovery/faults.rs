//! The faults from which a group recovers.

use super::machines::Machines;
use crate::runs::init::MACHINES;
use crate::runs::sync::until;
use anyhow::{Result, ensure};
use rustix::process::Signal;
use std::time::Duration;

const FREEZE: Duration = Duration::from_secs(3);
/// The key of the write that only the primary has when it is cut off.
const LONE_KEY: &str = "lone";

#[derive(Clone, Copy)]
pub enum Fault {
    Freeze,
    CutOff,
    Kill,
    LostDisk,
}

impl Fault {
    pub fn name(self) -> &'static str {
        match self {
            Self::Freeze => "the primary freezes for 3 s",
            Self::CutOff => "the primary is cut off, and rolls back",
            Self::Kill => "the primary is cut off and killed",
            Self::LostDisk => "a replica loses its disk",
        }
    }

    /// Returns when the process of the struck server runs again.
    pub fn inflict(self, machines: &mut Machines, primary: usize) -> Result<()> {
        let replicas = [1, 2].map(|step| (primary + step) % MACHINES);
        match self {
            Self::Freeze => {
                machines.signal(&[primary], Signal::STOP)?;
                std::thread::sleep(FREEZE);
                machines.signal(&[primary], Signal::CONT)
            }
            Self::CutOff => {
                store_lone_write(machines, primary, &replicas)?;
                machines.signal(&[primary], Signal::STOP)?;
                elect(machines, replicas)?;
                machines.signal(&[primary], Signal::CONT)
            }
            Self::Kill => {
                store_lone_write(machines, primary, &replicas)?;
                machines.kill(primary);
                elect(machines, replicas)?;
                machines.start(primary)
            }
            Self::LostDisk => {
                machines.kill(replicas[0]);
                std::fs::remove_dir_all(machines.folders.data_of(replicas[0]))?;
                machines.start(replicas[0])
            }
        }
    }
}

/// Wakes the replicas, and waits until one leads. If the old primary were back in time, its lone write would survive.
fn elect(machines: &mut Machines, replicas: [usize; 2]) -> Result<()> {
    machines.signal(&replicas, Signal::CONT)?;
    machines
        .wait("an election", |machines| Ok(machines.info(replicas[0])?.leads() || machines.info(replicas[1])?.leads()))
}

/// Leaves the replicas frozen.
///
/// The cut needs neither root nor a proxy, which would slow the full syncs down: the primary closes its replicas'
/// links, and they are frozen for those few milliseconds, so that they cannot connect again.
fn store_lone_write(machines: &mut Machines, primary: usize, replicas: &[usize]) -> Result<()> {
    let mut client = machines.connect(primary)?;

    machines.signal(replicas, Signal::STOP)?;
    client.send(&["CLIENT", "KILL", "TYPE", "replica"], 1)?;
    // No reply will come. No other write sets an expiry, so INFO shows when this one has run.
    client.send(&["SET", LONE_KEY, "1", "EX", "86400"], 1)?;

    let mut end = 0;
    until("the lone write", || {
        let info = machines.info(primary)?;
        let has_run = info.get("db0").contains(",expires=1,");
        ensure!(has_run || info.leads(), "the primary has stepped down before the lone write");
        end = info.number("master_repl_offset");
        Ok(has_run)
    })?;
    until("the sync of the lone write", || Ok(machines.info(primary)?.number("aof_fsynced_offset") >= end))
}

/// Fails if a server has the write that the group has never committed.
pub fn check_lone_write_is_gone(machines: &mut Machines) -> Result<()> {
    for machine in 0..MACHINES {
        let count = machines.ask(machine, &format!("EXISTS {LONE_KEY}"))?;
        ensure!(count == "0", "machine {machine} has the write that only the old primary had");
    }
    Ok(())
}
