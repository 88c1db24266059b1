//! Which function runs each command, and how much of the engine it sees.

use super::host::Host;
use super::{Engine, commands as admin};
use crate::commands::{self, Handler};
use crate::engine::Core;
use crate::engine::core::ReadHandler;
use crate::error::Result;
use crate::table::CommandTable;
use resp::Args;
use spec::SPECS;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// How a command is carried out.
#[derive(Clone, Copy)]
pub(super) enum Run {
    /// By a data command's handler, which sees the store, the reply and its client.
    Data(Handler),
    /// By a handler that sees the core.
    Core(fn(&mut Core, &Args) -> Result),
    /// By a handler that sees the whole engine.
    Admin(fn(&mut Engine, &Args) -> Result),
    /// The same for a command that may change a shared entry. In a cluster its reply then waits for the other shards.
    Sharing(fn(&mut Engine, &Args) -> Result),
    /// By a handler that also needs the server: its files, sockets or replication log.
    Host(fn(&mut Engine, &mut dyn Host, &Args) -> Result),
    /// By one of its subcommands.
    Container,
}

/// The implemented commands, with their handlers.
pub(super) struct Handlers {
    pub table: CommandTable,
    /// By [`Command::index`](crate::table::Command::index).
    pub runs: Vec<Run>,
    /// Those of `runs` that only read.
    pub reads: Vec<Option<ReadHandler>>,
}

impl Handlers {
    pub fn of_server() -> &'static Self {
        static HANDLERS: LazyLock<Handlers> = LazyLock::new(|| Handlers::build(false));
        &HANDLERS
    }

    /// A sentinel has its own commands, and those of a server that make sense without data.
    pub fn of_sentinel() -> &'static Self {
        static HANDLERS: LazyLock<Handlers> = LazyLock::new(|| Handlers::build(true));
        &HANDLERS
    }

    fn build(sentinel: bool) -> Self {
        let data = commands::FAMILIES.iter().copied().flatten().map(|&(name, handler)| (name, Run::Data(handler)));
        let mut by_name = BTreeMap::new();
        for (name, run) in data.chain(admin::FAMILIES.iter().copied().flatten().copied()) {
            assert!(by_name.insert(name, run).is_none(), "command {name} is listed twice");
        }
        if sentinel {
            by_name.extend(admin::SENTINEL.iter().copied());
        }
        let known: BTreeSet<&str> = SPECS.iter().map(|spec| spec.name).collect();
        for name in by_name.keys() {
            assert!(known.contains(name), "the handler of {name} has no facts");
        }
        let table = CommandTable::build(|name| by_name.contains_key(name), sentinel);
        let mut runs = vec![Run::Container; table.indices];
        for command in table.iter_all() {
            if let Some(run) = by_name.get(command.spec.name) {
                runs[usize::from(command.index)] = *run;
            }
        }
        let read_of = |run: &Run| if let Run::Data(Handler::Read(handler)) = run { Some(*handler) } else { None };
        Self { table, reads: runs.iter().map(read_of).collect(), runs }
    }
}

/// The commands of a server.
pub fn server_commands() -> &'static CommandTable {
    &Handlers::of_server().table
}

/// The commands of a sentinel.
pub fn sentinel_commands() -> &'static CommandTable {
    &Handlers::of_sentinel().table
}

#[cfg(test)]
mod tests {
    use super::*;
    use spec::Flags;

    #[test]
    fn a_command_that_only_reads_has_a_handler_that_cannot_write() {
        let Handlers { table, runs, .. } = Handlers::of_server();
        let mut others = Vec::new();
        for command in table.iter_all().filter(|command| command.program.is_none()) {
            let only_reads =
                matches!(runs[usize::from(command.index)], Run::Data(Handler::Read(_) | Handler::ReadOrWait(_)));
            let is_plain_read = matches!(runs[usize::from(command.index)], Run::Data(Handler::Read(_)));
            assert!(is_plain_read || !command.flags.has(Flags::BIG_READ), "{command:?} cannot run on a worker");
            assert!(!only_reads || !command.flags.has(Flags::WRITE), "{command:?} writes");
            if command.flags.has(Flags::READONLY) && !command.flags.has(Flags::MAY_REPLICATE) && !only_reads {
                others.push(command.spec.name);
            }
        }
        // `CLUSTERSCAN` and `SORT_RO` get a `ReadCall` after a look at the routes or the rights. `LOLWUT` has nothing to do with the data.
        others.sort_unstable();
        assert_eq!(others, ["clusterscan", "lolwut", "sort_ro"]);
    }
}
