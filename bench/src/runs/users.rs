//! How long a primary and its replica stall when one of 10 000 users changes. Rekindle shares its users, and the peers' replicas get nothing.
//!
//! The figure is the CPU time of the command thread around the change, which does not count waits for a core.

use super::{Plan, note};
use crate::process::Folder;
use crate::server::{Product, Server};
use crate::table::Table;
use anyhow::{Result, ensure};
use std::fs;
use std::time::Duration;

const USERS: usize = 10_000;
/// Each is a change of one user. `ACL LOAD` finds it in the file.
const CHANGES: [&str; 3] = ["ACL SETUSER user7 >another", "ACL DELUSER user8", "ACL LOAD"];
/// Lets a server finish its round and sleep, which is when the kernel adds up its time.
const REST: Duration = Duration::from_millis(100);

fn acl_file() -> String {
    let users = (0..USERS).map(|n| format!("user user{n} on >password{n} ~app{n}:* +@all -@admin -@dangerous\n"));
    users.collect()
}

fn rest(servers: &[Server; 2]) -> Result<[f64; 2]> {
    ensure!(servers[0].control()?.ask("WAIT 1 60000")? == "1", "the replica does not answer");
    std::thread::sleep(REST);
    Ok([servers[0].first_thread_cpu()?, servers[1].first_thread_cpu()?])
}

/// For each change, the milliseconds on the primary and on the replica.
fn measure(product: &Product) -> Result<Vec<[f64; 2]>> {
    let folder = Folder::new()?;
    let file = folder.path().join("users.acl");
    fs::write(&file, acl_file())?;
    let sharing: &[&str] = if product.is_ours() { &["--replicate-acl", "yes"] } else { &[] };
    let path = file.to_string_lossy();
    let primary = product.start(&[&["--aclfile", &path, "--repl-diskless-sync-delay", "0"], sharing].concat())?;
    let servers = [primary, product.start(sharing)?];
    servers[1].follow(&servers[0])?;
    let (mut control, mut stalls) = (servers[0].control()?, Vec::new());
    for change in CHANGES {
        if change == "ACL LOAD" {
            control.ask(change)?;
            fs::write(&file, acl_file().replace(">password9 ", ">another "))?;
        }
        control.ask("SET key value")?;
        control.ask("WAIT 1 60000")?;
        let before = rest(&servers)?;
        control.ask(change)?;
        control.ask("WAIT 1 60000")?;
        let after = rest(&servers)?;
        stalls.push([0, 1].map(|server| (after[server] - before[server]) * 1e3));
    }
    if product.is_ours() {
        servers[1].control()?.ask("AUTH user9 another")?;
    }
    Ok(stalls)
}

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<()> {
    let mut stalls = vec![vec![Vec::new(); plan.products.len()]; CHANGES.len() * 2];
    for round in 0..plan.rounds {
        note(&format!("users, round {} of {}", round + 1, plan.rounds));
        for i in plan.order(round) {
            for (row, ms) in measure(&plan.products[i])?.into_iter().flatten().enumerate() {
                stalls[row][i].push(ms);
            }
        }
    }
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    let title = format!("CPU ms of the command thread when one of {USERS} users changes");
    let mut table = Table::new(&title, &plan.columns(&["change", "on"], &ratios));
    for (row, values) in stalls.iter().enumerate() {
        let command: Vec<&str> = CHANGES[row / 2].split(' ').take(2).collect();
        let mut cells = vec![command.join(" "), ["primary", "replica"][row % 2].to_owned()];
        cells.extend(plan.cells(values, 1));
        table.row(cells);
    }
    table.print(plan.csv);
    Ok(())
}
