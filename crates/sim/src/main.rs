//! The program behind `.ci/seeds`: searches the simulated worlds for seeds that fail, and replays and shrinks one.

#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]

use clap::Parser;
use sim::explore::Mode;
use sim::kinds::{KINDS, Kind};
use sim::search::{self, Limit, Schedule, Search};
use std::error::Error;
use std::io::{Write, stdout};
use std::num::{NonZeroU64, NonZeroUsize};
use std::process::{Command, ExitCode};
use std::time::Duration;

const USAGE: &str = "\
.ci/seeds [OPTIONS] SECONDS [FIRST] [KIND]...
       .ci/seeds [OPTIONS] --count N [FIRST] [KIND]...
       .ci/seeds --replay KIND SEED [--no-shrink]
       .ci/seeds --list";

/// Runs simulated worlds, with equal CPU time for each kind, and prints a line for each seed that fails.
///
/// The exit status is 1 after a finding, and 2 after any other error.
#[derive(Parser)]
#[command(name = "seeds", override_usage = USAGE, arg_required_else_help = true)]
struct Arguments {
    /// How long to search, the first seed (else 1), and the kinds (else all). Each kind runs at least one seed
    #[arg(value_name = "SECONDS FIRST KIND")]
    words: Vec<String>,
    /// Runs so many seeds of each kind, in place of SECONDS
    #[arg(long, value_name = "N")]
    count: Option<NonZeroU64>,
    /// How many seeds run at once [default: all cores]
    #[arg(long, value_name = "N")]
    cores: Option<NonZeroUsize>,
    /// A seed that needs more CPU time is reported as endless
    #[arg(long, value_name = "SECONDS", default_value = "120")]
    patience: NonZeroU64,
    /// Prints each seed's trace. With --count and `sort`, the lines of two builds can be compared
    #[arg(long)]
    traces: bool,
    /// Prints a seed's plan and steps. A plan that fails is first shrunk to the smallest one that still does
    #[arg(long, num_args = 2, value_names = ["KIND", "SEED"], action = clap::ArgAction::Set)]
    #[arg(conflicts_with_all = ["words", "count", "cores", "patience", "traces"])]
    replay: Vec<String>,
    /// Replays the whole plan
    #[arg(long, requires = "replay", conflicts_with_all = ["words", "count"])]
    no_shrink: bool,
    /// Prints the names of the kinds
    #[arg(long, exclusive = true)]
    list: bool,
    #[arg(long, exclusive = true, hide = true)]
    worker: bool,
}

type Outcome = Result<ExitCode, Box<dyn Error>>;

fn main() -> ExitCode {
    run(&Arguments::parse()).unwrap_or_else(|error| {
        eprintln!("seeds: {error}");
        ExitCode::from(2)
    })
}

fn run(arguments: &Arguments) -> Outcome {
    if arguments.worker {
        search::serve(KINDS)?;
        return Ok(ExitCode::SUCCESS);
    }
    if arguments.list {
        for kind in KINDS {
            writeln!(stdout(), "{}", kind.name)?;
        }
        return Ok(ExitCode::SUCCESS);
    }
    if let [name, seed] = &arguments.replay[..] {
        let mode = if arguments.no_shrink { Mode::Show } else { Mode::Shrink };
        return replay(Kind::named(name)?, number("SEED", seed)?, mode);
    }

    search(arguments)
}

fn number(name: &str, word: &str) -> Result<u64, String> {
    word.parse().map_err(|error| format!("{name} must be a whole number, not '{word}': {error}"))
}

fn replay(kind: Kind, seed: u64, mode: Mode) -> Outcome {
    // The hook of a panic prints its message, and its backtrace if that is asked for.
    let Ok(result) = std::panic::catch_unwind(|| (kind.run)(seed, mode)) else { return Ok(ExitCode::FAILURE) };

    match result {
        Ok(trace) => {
            writeln!(stdout(), "{} {seed} holds, with the trace {trace:016x}", kind.name)?;
            Ok(ExitCode::SUCCESS)
        }
        Err(violation) => {
            writeln!(stdout(), "FAILED {} {seed}: {violation}", kind.name)?;
            Ok(ExitCode::FAILURE)
        }
    }
}

fn schedule(arguments: &Arguments) -> Result<Schedule, String> {
    let mut words = arguments.words.iter().peekable();
    let limit = match arguments.count {
        Some(count) => Limit::Seeds(count.get()),
        None => {
            let seconds = words.next().ok_or("a search needs SECONDS or --count")?;
            Limit::Time(Duration::from_secs(number("SECONDS", seconds)?))
        }
    };
    let first = match words.next_if(|word| word.starts_with(|c: char| c.is_ascii_digit())) {
        Some(word) => number("FIRST", word)?,
        None => 1,
    };

    let named: Vec<_> = words.map(|name| Kind::named(name)).collect::<Result<_, _>>()?;
    let kinds = if named.is_empty() { KINDS } else { &named };
    Ok(Schedule::new(kinds, first, limit))
}

fn worker() -> Command {
    // This path still leads to the running program after a build has replaced its file.
    let mut command = Command::new("/proc/self/exe");
    command.arg("--worker");
    command
}

fn search(arguments: &Arguments) -> Outcome {
    let mut schedule = schedule(arguments)?;
    let cores = match arguments.cores {
        Some(cores) => cores,
        None => std::thread::available_parallelism()?,
    };

    let patience = Duration::from_secs(arguments.patience.get());
    let search = Search { cores: cores.get(), patience, prints_traces: arguments.traces, worker: &worker };
    search.run(&mut schedule, &mut stdout())?;

    writeln!(stdout(), "{schedule}")?;
    Ok(if schedule.findings() == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}
