//! Commands that change what is watched, or act: `MONITOR`, `REMOVE`, `RESET`, `FAILOVER`, votes, simulated failures.

use crate::api::{ClientId, LogLevel, Reply};
use crate::commands::{Executor, named};
use crate::context::answers::{Need, Outcome};
use crate::context::names::Lookup;
use crate::failover::selection::select_replica;
use crate::failover::state::{Manual, SimulatedCrashes};
use crate::formats::addr::is_host;
use crate::formats::config::is_name;
use crate::formats::replies::{bulk, error, not_an_integer, ok, shown, text};
use crate::links::roster;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;
use crate::view::peer::Vote;
use alloc::format;
use alloc::vec;
use alloc::vec::Vec;
use base::glob::glob_matches;
use base::num::parse_i64;
use core::net::IpAddr;

/// The answer to `IS-MASTER-DOWN-BY-ADDR`.
fn vote_reply(is_down: bool, vote: Vote) -> Reply {
    let leader = vote.leader.as_deref().unwrap_or("*");
    Reply::Array(vec![Reply::Int(i64::from(is_down)), bulk(leader), Reply::Int(vote.epoch as i64)])
}

/// The same without a vote.
fn no_vote(is_down: bool) -> Reply {
    vote_reply(is_down, Vote::default())
}

impl Executor<'_> {
    /// `IS-MASTER-DOWN-BY-ADDR ip port epoch runid`.
    pub(super) fn answer_primary_down(&mut self, args: &[&[u8]]) -> Result<Outcome, Reply> {
        let port = parse_i64(args[3]).ok_or_else(not_an_integer)?;
        let epoch = parse_i64(args[4]).ok_or_else(not_an_integer)?;
        let host = text(args[2])?;
        let candidate = text(args[5])?;
        let Some(id) = self.primary_at(host, port) else {
            return Ok(Outcome::Reply(no_vote(false)));
        };

        let is_down = self.cx.view.is_down(id) && !self.in_tilt;
        if candidate == "*" {
            return Ok(Outcome::Reply(no_vote(is_down)));
        }
        let epoch = u64::try_from(epoch).map_err(|_| error("Invalid epoch"))?;
        if candidate.len() > 64 || !candidate.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(error("Invalid run id"));
        }

        let reply = vote_reply(is_down, self.failovers.vote(self.cx, id, epoch, candidate));
        if self.cx.saving.may_show_epochs() {
            return Ok(Outcome::Reply(reply));
        }

        // The vote waits for the disk, so that a crash cannot erase it. It is also given if the save fails.
        let failed = if breaks(Mutant::VotesNeedDisk) { no_vote(is_down) } else { reply.clone() };
        Ok(Outcome::AfterSave { change: self.cx.saving.last_epoch_change(), saved: reply, failed })
    }

    fn primary_at(&self, host: &str, port: i64) -> Option<InstanceId> {
        let port = u16::try_from(port).ok()?;
        self.cx.view.primaries().find(|id| self.cx.names.is_at(&self.cx.view[*id].addr, host, port))
    }

    /// `RESET pattern`.
    pub(super) fn reset(&mut self, pattern: &[u8]) -> Reply {
        let view = &self.cx.view;
        let matching: Vec<InstanceId> =
            view.primaries().filter(|id| glob_matches(pattern, view[*id].name.as_bytes(), false)).collect();

        for &id in &matching {
            self.failovers.leader(self.cx, self.links, id).reset();
            // Redis connects again only at its next timer. Scripts rely on finding the lists empty right after RESET.
            self.links.of_mut(id).delay_connecting(self.cx.now);
            self.cx.emit(LogLevel::Warning, "+reset-master", id);
            self.cx.saving.changed();
        }
        Reply::Int(matching.len() as i64)
    }

    /// `FAILOVER name [COORDINATED]`.
    pub(super) fn manual_failover(&mut self, client: ClientId, args: &[&[u8]]) -> Result<Outcome, Reply> {
        let id = named(&self.cx.view, args[2])?;
        let (manual, outcome) = match args.get(3) {
            None => (Manual::FORCED, Outcome::Reply(ok())),
            Some(word) if word.eq_ignore_ascii_case(b"coordinated") => {
                (Manual::coordinated(client), Outcome::HandOver(id))
            }
            Some(word) => return Err(error(format!("Unknown failover option specified: {}", shown(word)))),
        };
        if self.failovers.running(id).is_some() {
            return Err(Reply::Error(b"INPROG Failover already in progress".to_vec()));
        }
        if select_replica(self.cx, self.links, id).is_none() {
            return Err(Reply::Error(b"NOGOODSLAVE No suitable replica to promote".to_vec()));
        }

        self.cx.out.log(LogLevel::Notice, format!("Executing user requested FAILOVER of '{}'", self.cx.view[id].name));
        self.failovers.leader(self.cx, self.links, id).start(Some(manual));
        Ok(outcome)
    }

    /// `MONITOR name ip port quorum`.
    pub(super) fn monitor(&mut self, args: &[&[u8]]) -> Result<Outcome, Reply> {
        let quorum = parse_i64(args[5]).ok_or_else(|| error("Invalid quorum"))?;
        let port = parse_i64(args[4]).ok_or_else(|| error("Invalid port"))?;
        let quorum =
            u32::try_from(quorum).ok().filter(|q| *q > 0).ok_or_else(|| error("Quorum must be 1 or greater."))?;
        let name = text(args[2])?;
        let host = text(args[3])?;

        let bad_host = || error("Invalid IP address or hostname specified");
        let by_name = host.parse::<IpAddr>().is_err();
        if by_name && (!self.cx.options.resolve_hostnames || !is_host(host)) {
            return Err(bad_host());
        }
        match self.cx.look_up(host) {
            Lookup::Address(_) => {}
            Lookup::Nothing => {
                // The name may have an address by the next attempt.
                self.cx.names.forget(host);
                return Err(bad_host());
            }
            Lookup::Asked => return Ok(Outcome::Needs(Need::Name(host.into()))),
        }

        let port = u16::try_from(port).ok().filter(|p| *p > 0).ok_or_else(|| error("Invalid port number."))?;
        if !is_name(name) {
            return Err(error("Invalid master name."));
        }
        if self.cx.view.named(name).is_some() {
            return Err(error("Duplicate master name."));
        }

        let addr = self.cx.address(host, port).map_err(|_| bad_host())?;
        let id = roster::add_primary(self.cx, self.links, name, addr, quorum);
        self.cx.view.primary_mut(id).is_named_by_command = true;
        self.cx.saving.changed();
        self.cx.emit_detail(LogLevel::Warning, "+monitor", id, &format!("quorum {quorum}"));
        Ok(self.after_save())
    }

    /// `REMOVE name`.
    pub(super) fn remove(&mut self, name: &[u8]) -> Result<Outcome, Reply> {
        let id = named(&self.cx.view, name)?;
        if let Some(file) = self.file.including(&self.cx.view[id].name) {
            return Err(error(format!(
                "The included file {} has lines about this master, which would count at the next start. Take them out and restart first",
                shown(file.as_bytes())
            )));
        }

        self.cx.emit(LogLevel::Warning, "-monitor", id);
        self.failovers.forget(self.cx, self.links, id);
        roster::remove_primary(self.cx, self.links, id);
        self.cx.saving.changed();
        Ok(self.after_save())
    }

    /// `SIMULATE-FAILURE`.
    pub(super) fn simulate_failure(&mut self, words: &[&[u8]]) -> Result<Reply, Reply> {
        self.failovers.simulated = SimulatedCrashes::default();
        for word in words {
            let text = match word.to_ascii_lowercase().as_slice() {
                b"crash-after-election" => {
                    self.failovers.simulated.after_election = true;
                    "Failure simulation: this Sentinel will crash after being successfully elected as failover leader"
                }
                b"crash-after-promotion" => {
                    self.failovers.simulated.after_promotion = true;
                    "Failure simulation: this Sentinel will crash after promoting the selected replica to master"
                }
                b"help" => {
                    return Ok(Reply::Array(vec![bulk("crash-after-election"), bulk("crash-after-promotion")]));
                }
                _ => return Err(error("Unknown failure simulation specified")),
            };
            self.cx.out.log(LogLevel::Warning, text.into());
        }
        Ok(ok())
    }
}
