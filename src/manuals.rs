//! `rekindle manuals`: man pages and shell completions, made from the option table and from what `--help` prints, so that they
//! cannot fall behind. `reference.rs` and `help.rs` lay the same entries out for `docs/reference/configuration.md` and `--help OPTION`.
//!
//! The server and the cli read Redis's command lines, which clap cannot parse. They are described to clap only for its generators.

mod entry;
mod help;
mod reference;

pub use entry::Role;
pub use help::explain;

use backup::{archive, check_aof, check_rdb, restore};
use clap::{Arg, ArgAction, Command, CommandFactory, Parser, ValueHint};
use clap_complete::Shell;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, bold, roman};
use entry::Entry;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::{fs, io};
use tools::{benchmark, cli, diff, doctor, group, init, links, migrate, top, up};

/// Writes man pages, and completions for bash, zsh and fish.
#[derive(Parser, Debug)]
#[command(name = "rekindle manuals")]
struct Options {
    /// Where to put them, laid out like /usr/share.
    #[arg(value_name = "DIR", required_unless_present = "update_page")]
    folder: Option<PathBuf>,
    /// Regenerate the reference of options in this page, which is docs/reference/configuration.md in the source tree.
    #[arg(long, value_name = "FILE")]
    update_page: Option<PathBuf>,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    let Options { folder, update_page } = Options::parse_from(["rekindle manuals".to_owned()].iter().chain(args));
    if let Some(page) = update_page
        && let Err(error) = reference::update(&page)
    {
        eprintln!("Can't update the page {}: {error}", page.display());
        return ExitCode::FAILURE;
    }
    if let Some(folder) = folder
        && let Err(error) = write_all(&folder)
    {
        eprintln!("Can't write the manuals into {}: {error}", folder.display());
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}

fn write_all(folder: &Path) -> io::Result<()> {
    // Each with its help text, where that is written by hand.
    let commands = [
        (with_settings(Role::Server).about("Runs a server"), Some(server::USAGE)),
        (with_settings(Role::Sentinel).about("Watches servers and fails over"), Some(server::SENTINEL_USAGE)),
        (
            with_flags_in("proxy", server::PROXY_USAGE).about("Connects an application to a group"),
            Some(server::PROXY_USAGE),
        ),
        (init::Options::command().name("init"), None),
        (group::Options::command().name("group"), None),
        (group::applications::Options::command().name("app"), None),
        (with_flags_in("cli", cli::HELP).about("Sends commands to a server"), Some(cli::HELP)),
        (benchmark::Options::command().name("benchmark"), None),
        (check_rdb::Options::command().name("check-rdb"), None),
        (check_aof::Options::command().name("check-aof"), None),
        (backup::backup::Options::command().name("backup"), None),
        (archive::Options::command().name("archive"), None),
        (restore::Options::command().name("restore"), None),
        (doctor::Options::command().name("doctor"), None),
        (diff::Options::command().name("diff"), None),
        (migrate::Options::command().name("migrate"), None),
        (top::Options::command().name("top"), None),
        (up::Options::command().name("up"), None),
        (links::Options::command().name("links"), None),
        (Options::command().name("manuals"), None),
    ];
    for (command, usage) in &commands {
        let name = command.get_name();
        let role = [Role::Server, Role::Sentinel].into_iter().find(|role| role.command() == name);
        let directives = role.map(Role::directives).unwrap_or_default();
        if links::LINKED.contains(&name) {
            for family in ["redis", "rekindle"] {
                let linked = command.clone().name(format!("{family}-{name}"));
                write_page(folder, &linked, *usage, &directives)?;
                write_completions(folder, linked)?;
            }
        } else {
            let command = command.clone().name(format!("rekindle-{name}")).bin_name(format!("rekindle {name}"));
            write_page(folder, &command, *usage, &directives)?;
            // The page refers to one page for each subcommand.
            for subcommand in command.get_subcommands() {
                let verb = subcommand.get_name();
                let named = subcommand.clone().name(format!("rekindle-{name}-{verb}"));
                write_page(folder, &named.bin_name(format!("rekindle {name} {verb}")), None, &[])?;
            }
        }
    }
    let all = Command::new("rekindle").about(env!("CARGO_PKG_DESCRIPTION"));
    write_page(folder, &all, Some(crate::USAGE), &[])?;
    write_completions(folder, all.subcommands(commands.map(|(command, _)| command)))
}

/// A command that takes a configuration file and the options of its role.
fn with_settings(role: Role) -> Command {
    let options = role.options().into_iter().map(|option| {
        let entry = Entry::of_option(option, role);
        // Shells show a single line beside a completion.
        let summary = entry.description.split(". ").next().unwrap_or_default().replace('`', "");
        let value = if option.takes_many() { "VALUES" } else { "VALUE" };
        let arg = Arg::new(option.name).long(option.name).visible_aliases(option.aliases).value_name(value);
        let arg = arg.help(summary).long_help(paragraph(&entry));
        let choices = option.choices();
        if choices.is_empty() { arg } else { arg.value_parser(choices).hide_possible_values(true) }
    });
    let file =
        Arg::new("FILE").value_hint(ValueHint::FilePath).help("The same options, one on a line, without the dashes.");
    Command::new(role.command()).arg(file).args(options)
}

/// An entry as a man page has it: a line of facts, then the description.
fn paragraph(entry: &Entry) -> String {
    let facts = entry.facts().into_iter().map(|(label, fact)| format!("{label}: {}.", fact.replace('`', "")));
    format!("{}\n\n{}", facts.collect::<Vec<_>>().join(" "), entry.text().replace('`', ""))
}

/// A command that takes the long options which a help text names.
fn with_flags_in(name: &'static str, help: &'static str) -> Command {
    let words = help.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
    let flags: BTreeSet<&str> = words.filter_map(|word| word.strip_prefix("--")).collect();
    let flags = flags.into_iter().map(|flag| Arg::new(flag).long(flag).action(ArgAction::SetTrue));
    Command::new(name).disable_help_flag(true).args(flags)
}

fn write_page(folder: &Path, command: &Command, usage: Option<&str>, directives: &[Entry]) -> io::Result<()> {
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
        if !directives.is_empty() {
            let mut section = Roff::new();
            section.control("SH", ["DIRECTIVES"]);
            for entry in directives {
                section.control("TP", []).text([bold(&entry.usage)]).text([roman(paragraph(entry))]);
            }
            section.to_writer(&mut page)?;
        }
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
