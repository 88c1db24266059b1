//! What operators and clients say to a sentinel: the commands `SENTINEL`, `PUBLISH` and `ROLE`, and the file.

mod change;
pub mod file;
mod set;
mod show;

use crate::api::{ClientId, Reply};
use crate::commands::show::Listing;
use crate::context::Context;
use crate::context::answers::{Need, Outcome};
use crate::failover::Failovers;
use crate::formats::config::File;
use crate::formats::hello::{HELLO_CHANNEL, Origin};
use crate::formats::replies::{arity, bulk, error, ok, shown};
use crate::links::Links;
use crate::view::View;
use crate::view::instance::InstanceId;
use crate::watch::hellos;
use crate::watch::strangers::Strangers;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

/// Subcommands with the least and the most arguments, the two names included.
const SUBCOMMANDS: &[(&str, usize, usize)] = &[
    ("ckquorum", 3, 3),
    ("config", 4, usize::MAX),
    ("debug", 2, usize::MAX),
    ("failover", 3, 4),
    ("flushconfig", 2, 2),
    ("get-master-addr-by-name", 3, 3),
    ("get-primary-addr-by-name", 3, 3),
    ("help", 2, 2),
    ("info-cache", 3, usize::MAX),
    ("is-master-down-by-addr", 6, 6),
    ("is-primary-down-by-addr", 6, 6),
    ("master", 3, 3),
    ("masters", 2, 2),
    ("monitor", 6, 6),
    ("myid", 2, 2),
    ("pending-scripts", 2, 2),
    ("primaries", 2, 2),
    ("primary", 3, 3),
    ("remove", 3, 3),
    ("replicas", 3, 3),
    ("reset", 3, 3),
    ("sentinels", 3, 3),
    ("set", 5, usize::MAX),
    ("simulate-failure", 3, usize::MAX),
    ("slaves", 3, 3),
];

/// The parts that a command can change.
pub(crate) struct Executor<'a> {
    pub cx: &'a mut Context,
    pub links: &'a mut Links,
    pub failovers: &'a mut Failovers,
    pub strangers: &'a mut Strangers,
    pub file: &'a mut File,
    pub in_tilt: bool,
    /// The path that the driver has just looked at, and whether it can be executed.
    pub checked_path: Option<(String, bool)>,
}

/// The primary that a command names.
fn named(view: &View, name: &[u8]) -> Result<InstanceId, Reply> {
    let known = core::str::from_utf8(name).ok().and_then(|name| view.named(name));
    known.ok_or_else(|| error("No such master with that name"))
}

impl Executor<'_> {
    /// Executes a client's command.
    pub fn handle_command(&mut self, client: ClientId, args: Vec<Vec<u8>>) {
        let outcome = self.execute(client, &args);
        self.cx.answers.add(client, outcome, args, &mut self.cx.out);
    }

    /// Executes the commands that have waited for this to be known.
    pub fn run_parked(&mut self, known: &Need) {
        for parked in self.cx.answers.parked_for(known) {
            let outcome = self.execute(parked.client, &parked.args);
            self.cx.answers.settle_parked(parked, outcome);
        }
        self.cx.answers.release(&mut self.cx.out);
    }

    /// The driver has looked at a path. A file may change, so the result serves only the commands that wait for it.
    pub fn handle_executable(mut self, path: &str, is_executable: bool) {
        self.checked_path = Some((path.to_string(), is_executable));
        self.run_parked(&Need::Path(path.to_string()));
    }

    fn listing(&self) -> Listing<'_> {
        Listing { cx: self.cx, links: self.links, failovers: self.failovers }
    }

    fn execute(&mut self, client: ClientId, args: &[Vec<u8>]) -> Outcome {
        let words: Vec<&[u8]> = args.iter().map(Vec::as_slice).collect();
        let result = match words.as_slice() {
            [name] if name.eq_ignore_ascii_case(b"role") => Ok(Outcome::Reply(self.listing().role())),
            [name, ..] if name.eq_ignore_ascii_case(b"role") => Err(arity("role")),
            [name, channel, message] if name.eq_ignore_ascii_case(b"publish") => self.publish(channel, message),
            [name, ..] if name.eq_ignore_ascii_case(b"publish") => Err(arity("publish")),
            [name, subcommand, ..] if name.eq_ignore_ascii_case(b"sentinel") => {
                self.execute_sentinel(client, &subcommand.to_ascii_lowercase(), &words)
            }
            [name, ..] => Err(arity(&shown(name).to_ascii_lowercase())),
            [] => Err(error("unknown command ''")),
        };
        result.unwrap_or_else(Outcome::Reply)
    }

    fn execute_sentinel(&mut self, client: ClientId, subcommand: &[u8], args: &[&[u8]]) -> Result<Outcome, Reply> {
        let Some((name, least, most)) = SUBCOMMANDS.iter().find(|(n, _, _)| n.as_bytes() == subcommand) else {
            return Err(error(format!("unknown subcommand '{}'. Try SENTINEL HELP.", shown(args[1]))));
        };
        if args.len() < *least || args.len() > *most {
            return Err(arity(&format!("sentinel|{name}")));
        }
        let reply = match *name {
            "masters" | "primaries" => self.listing().primaries(),
            "master" | "primary" => self.listing().instance(named(&self.cx.view, args[2])?),
            "slaves" | "replicas" => self.listing().replicas(named(&self.cx.view, args[2])?),
            "sentinels" => self.listing().sentinels(named(&self.cx.view, args[2])?),
            "myid" => bulk(&self.cx.my_id),
            "get-master-addr-by-name" | "get-primary-addr-by-name" => self.listing().address(args[2]),
            "info-cache" => self.listing().info_cache(&args[2..]),
            "pending-scripts" => self.cx.scripts.listing(self.cx.now),
            "ckquorum" => self.listing().quorum(named(&self.cx.view, args[2])?),
            "help" => show::help(),
            "is-master-down-by-addr" | "is-primary-down-by-addr" => return self.answer_primary_down(args),
            "reset" => self.reset(args[2]),
            "failover" => return self.manual_failover(client, args),
            "monitor" => return self.monitor(args),
            "remove" => return self.remove(args[2]),
            "flushconfig" => {
                self.cx.saving.changed();
                return Ok(self.after_save());
            }
            "set" => return self.set(args),
            "config" => return self.config(args),
            "simulate-failure" => self.simulate_failure(&args[2..])?,
            "debug" => self.debug(&args[2..])?,
            _ => unreachable!("every subcommand of the table is here"),
        };
        Ok(Outcome::Reply(reply))
    }

    /// `OK` when all changes so far are saved.
    fn after_save(&self) -> Outcome {
        Outcome::AfterSave {
            change: self.cx.saving.last_change(),
            saved: ok(),
            failed: error("Failed to save config file. Check server logs."),
        }
    }

    /// Other sentinels send their hellos by `PUBLISH`, as to a server.
    fn publish(&mut self, channel: &[u8], message: &[u8]) -> Result<Outcome, Reply> {
        if channel != HELLO_CHANNEL.as_bytes() {
            return Err(error("Only HELLO messages are accepted by Sentinel instances."));
        }
        hellos::handle_message(self.cx, self.links, self.failovers, self.strangers, Origin::Direct, message);
        Ok(Outcome::Reply(Reply::Int(1)))
    }
}
