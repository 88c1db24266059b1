//! `rekindle manuals`: man pages and shell completions, made from the option table and from what `--help` prints, so that they
//! cannot fall behind.
//!
//! The server and the cli read Redis's command lines, which clap cannot parse. They are described to clap only for its generators.

use crate::{benchmark, cli, server, tools, up};
use clap::{Arg, ArgAction, Command, CommandFactory, Parser, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use engine::config::{Config, OPTIONS};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};

/// The commands that are installed under names of their own, as in Redis.
const LINKED: [&str; 6] = ["server", "sentinel", "cli", "benchmark", "check-rdb", "check-aof"];

/// Writes man pages, and completions for bash, zsh and fish.
#[derive(Parser, Debug)]
#[command(name = "rekindle manuals")]
struct Options {
    /// Where to put them, laid out like /usr/share.
    folder: PathBuf,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    let Options { folder } = Options::parse_from(["rekindle manuals".to_owned()].iter().chain(args));
    match write_all(&folder) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("Can't write the manuals into {}: {error}", folder.display());
            ExitCode::FAILURE
        }
    }
}

fn write_all(folder: &Path) -> io::Result<()> {
    // Each with its help text, where that is written by hand.
    let commands = [
        (with_settings("server", &Config::default()).about("Runs a server"), Some(server::USAGE)),
        (
            with_settings("sentinel", &Config::of_sentinel()).about("Watches servers and fails over"),
            Some(server::SENTINEL_USAGE),
        ),
        (with_flags_in("cli", cli::HELP).about("Sends commands to a server"), Some(cli::HELP)),
        (benchmark::Options::command().name("benchmark"), None),
        (tools::check_rdb::Options::command().name("check-rdb"), None),
        (tools::check_aof::Options::command().name("check-aof"), None),
        (tools::backup::Options::command().name("backup"), None),
        (tools::restore::Options::command().name("restore"), None),
        (up::Options::command().name("up"), None),
        (Options::command().name("manuals"), None),
    ];
    for (command, usage) in &commands {
        let name = command.get_name();
        if LINKED.contains(&name) {
            for family in ["redis", "rekindle"] {
                let linked = command.clone().name(format!("{family}-{name}"));
                write_page(folder, &linked, *usage)?;
                write_completions(folder, linked)?;
            }
        } else {
            let command = command.clone().name(format!("rekindle-{name}")).bin_name(format!("rekindle {name}"));
            write_page(folder, &command, *usage)?;
        }
    }
    let all = Command::new("rekindle").about(env!("CARGO_PKG_DESCRIPTION"));
    write_page(folder, &all, Some(crate::USAGE))?;
    write_completions(folder, all.subcommands(commands.map(|(command, _)| command)))
}

/// A command that takes a configuration file and every option of the table.
fn with_settings(name: &'static str, defaults: &Config) -> Command {
    let options =
        OPTIONS.iter().filter(|option| !option.mutability.is_hidden() || option.mutability.is_secret()).map(|option| {
            let mut help = format!("Default: \"{}\".", option.show(defaults));
            if let Some(missing) = option.lacks {
                help += &format!(" No other value is supported: {}", missing.reason());
            } else if option.mutability.is_live() && !defaults.sentinel {
                help += " CONFIG SET can change it.";
            }
            if !option.aliases.is_empty() {
                help += &format!(" Also called {}.", option.aliases.join(", "));
            }
            let value = if option.takes_many() { "VALUES" } else { "VALUE" };
            let arg =
                Arg::new(option.name).long(option.name).visible_aliases(option.aliases).value_name(value).help(help);
            let choices = option.choices();
            if choices.is_empty() { arg } else { arg.value_parser(choices) }
        });
    let mut options: Vec<Arg> = options.collect();
    options.sort_by(|a, b| a.get_id().cmp(b.get_id()));
    let file =
        Arg::new("FILE").value_hint(ValueHint::FilePath).help("The same options, one on a line, without the dashes.");
    Command::new(name).arg(file).args(options)
}

/// A command that takes the long options which a help text names.
fn with_flags_in(name: &'static str, help: &'static str) -> Command {
    let words = help.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let flags: BTreeSet<&str> = words.filter_map(|word| word.strip_prefix("--")).collect();
    let flags = flags.into_iter().map(|flag| Arg::new(flag).long(flag).action(ArgAction::SetTrue));
    Command::new(name).disable_help_flag(true).args(flags)
}

fn write_page(folder: &Path, command: &Command, usage: Option<&str>) -> io::Result<()> {
    let man = Man::new(command.clone()).source(concat!("Rekindle ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    if let Some(usage) = usage {
        man.render_title(&mut page)?;
        man.render_name_section(&mut page)?;
        // Not filled, since it is laid out in columns.
        Roff::new()
            .control("SH", ["SYNOPSIS"])
            .control("nf", [])
            .text([roman(usage)])
            .control("fi", [])
            .to_writer(&mut page)?;
        if command.get_arguments().any(|arg| arg.get_help().is_some()) {
            man.render_options_section(&mut page)?;
        }
    } else {
        man.render(&mut page)?;
    }
    write(&folder.join(format!("man/man1/{}.1", command.get_name())), &page)
}

fn write_completions(folder: &Path, mut command: Command) -> io::Result<()> {
    let name = command.get_name().to_owned();
    for (shell, file) in [
        (Shell::Bash, format!("bash-completion/completions/{name}")),
        (Shell::Zsh, format!("zsh/vendor-completions/_{name}")),
        (Shell::Fish, format!("fish/vendor_completions.d/{name}.fish")),
    ] {
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut command, &name, &mut script);
        write(&folder.join(file), &script)?;
    }
    Ok(())
}

fn write(path: &Path, bytes: &[u8]) -> io::Result<()> {
    fs::create_dir_all(persist::disk::parent(path))?;
    fs::write(path, bytes)
}
