//! `rekindle group` without a subcommand: the machines of a group and their roles.

use client::access::GroupAccess;

/// The options of `rekindle group` without a subcommand.
#[derive(clap::Args, Debug)]
#[group(skip)]
pub struct Options {
    #[command(flatten)]
    group: GroupAccess,
}

/// Prints the group, and returns the exit status.
pub fn run(options: &Options) -> Result<u8, String> {
    let topology = options.group.discovery()?.discover().map_err(|error| error.to_string())?;
    for node in &topology.nodes {
        println!("{}  {}", node.address.bracketed(), node.role.name());
    }
    Ok(u8::from(topology.nodes.iter().any(|node| node.report.is_err())))
}
