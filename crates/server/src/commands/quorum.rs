//! QUORUM, REPLCONF quorum, FAILOVER SITE and REPLICAOF NO ONE FORCE: passes what other members and operators ask of the commit quorum to the member.

use super::replication::current;
use crate::dispatch::accept::seen_ip;
use crate::os::log::log;
use crate::services::Services;
use engine::clients::ClientFlags;
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use member::HostPort;
use member::quorum::{self, Finding, Force, Introduction, PeerError, PeerRequest, RemovalError, Shortfall, Sighting};
use resp::Args;

/// The most words in a member's request. Further words are ignored.
const WORDS_MAX: usize = 16;

/// Whether the current client may act as a quorum member. Also sets the client's `VOTER` flag to match.
fn check_and_mark_voter(e: &mut Engine) -> bool {
    let has_right = e.core.may_replace_primary();
    e.core.client().flags.set(ClientFlags::VOTER, has_right);
    has_right
}

fn refused(error: quorum::CommandError) -> Error {
    Error::new(format!("ERR {error}"))
}

/// Checks that an operator's subcommand may run: the user has the right, and the server has finished starting.
fn admit_operator(services: &Services, e: &Engine) -> Result {
    if !e.core.may_replace_primary() {
        return Err(Error::new(PeerError::NoRight.to_string()));
    }
    if services.membership.is_starting() { Err(error::LOADING) } else { Ok(()) }
}

/// Replies to a command that was accepted. With a `shortfall`, the reply says what the command still waits for.
fn accept(e: &mut Engine, shortfall: Option<Shortfall>, advice: &str) -> Result {
    match shortfall {
        Some(shortfall) => e.core.out().simple(&format!("OK but {shortfall}{advice}")),
        None => e.core.out().ok(),
    }
    Ok(())
}

const HELP: &[(&str, &str)] = &[
    ("FOUND", "Found a commit quorum on this primary, as soon as enough replicas have caught up."),
    ("REMOVE <host> <port>", "On the primary: take that machine out of the group, and keep it out."),
    ("ADMIT <host> <port>", "On the primary: let a removed machine join again."),
    ("FORGET", "Stop calling the members that REPLICAOF NO ONE FORCE has left behind."),
    ("STATUS", "Show this server's state as the other voters see it. INFO replication is easier to read."),
    (
        "ELECT|PROBE|STAND|PEERS|BUSY|LEAVE|CHECK|HISTORY|STANDBY ...",
        "For the voters among themselves. `rekindle group` has the commands for operators.",
    ),
];

/// QUORUM FOUND | FORGET | REMOVE host port | ADMIT host port | HELP, and the requests of other members.
pub fn quorum(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let is = |name: &str| a[1].eq_ignore_ascii_case(name.as_bytes());
    if a.len() == 2 && is("help") {
        return engine::commands::help(e.core.out(), "QUORUM", HELP);
    }
    if a.len() == 2 && is("found") {
        admit_operator(services, e)?;
        let shortfall = services.membership.change(e, |member, _| member.founder().found()).map_err(refused)?;
        return accept(e, shortfall, "");
    }
    if a.len() == 2 && is("forget") {
        admit_operator(services, e)?;
        let count = services.membership.change(e, |member, _| member.founder().forget_abandoned());
        e.core.out().int(count as i64);
        return Ok(());
    }
    if is("remove") || is("admit") {
        return change_machines(services, e, a, is("remove"));
    }
    answer_member(services, e, a)
}

/// QUORUM REMOVE host port, or QUORUM ADMIT host port.
fn change_machines(services: &mut Services, e: &mut Engine, a: &Args, removes: bool) -> Result {
    admit_operator(services, e)?;
    let failed = |error: RemovalError| Error::new(error.to_string());
    let address = (a.len() == 4).then(|| parse_address(&a[2], &a[3])).flatten().ok_or(failed(RemovalError::Address))?;
    let outcome = services.membership.change(e, |member, now| {
        if removes { member.founder().remove(now, address) } else { member.founder().admit(now, address) }
    });
    outcome.map_err(failed)?;
    e.core.out().ok();
    Ok(())
}

fn parse_address(host: &[u8], port: &[u8]) -> Option<HostPort> {
    Some((str::from_utf8(host).ok()?.to_owned(), u16::try_from(base::num::parse_i64(port)?).ok()?))
}

/// QUORUM STATUS | ELECT … | PROBE … | STAND … | PEERS … | BUSY … | LEAVE … | CHECK … | HISTORY … | STANDBY …
fn answer_member(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let (words, seen_ip) = (a.iter_from(1).take(WORDS_MAX).collect::<Vec<_>>(), seen_ip(e));
    let request = PeerRequest { words: &words, seen_ip: &seen_ip, has_right: check_and_mark_voter(e) };
    let client = current(e);
    match services.quorum.answer(e, &mut services.membership, client, request) {
        Some(line) => e.core.out().simple(&line?),
        None => e.core.block_for_answer(a),
    }
    Ok(())
}

/// `FAILOVER SITE name`.
pub fn switch(services: &mut Services, e: &mut Engine, site: &[u8]) -> Result {
    let site = String::from_utf8_lossy(site);
    let outcome = services.membership.change(e, |member, now| member.founder().switch(now, &site));
    outcome.map_err(|error| Error::new(error.to_string()))?;
    e.core.out().ok();
    Ok(())
}

/// REPLCONF quorum state.
pub fn introduce(services: &mut Services, e: &mut Engine, state: &[u8]) -> Result {
    let client = current(e);
    let seen_ip = seen_ip(e);
    let own_ip = base::host::ip_of(&e.core.client().laddr).to_owned();
    let from = Introduction { state, seen_ip: &seen_ip, own_ip: &own_ip, has_right: check_and_mark_voter(e) };
    let answer = services.membership.change(e, |member, now| member.introduce(now, client, from));
    e.core.out().simple(&answer.map_err(|error| Error::new(error.to_string()))?);
    Ok(())
}

/// `REPLICAOF NO ONE FORCE [PREVIEW | ANYWAY | ALONE]`. `word` is the optional last argument.
pub fn force(services: &mut Services, e: &mut Engine, word: Option<&[u8]>) -> Result {
    if word.is_some_and(|word| word.eq_ignore_ascii_case(b"preview")) {
        let sightings = services.membership.sightings().map_err(refused)?;
        let report = services.membership.quorum_report(crate::dispatch::membership::now(e));
        let data = Finding::Data { epoch: report.epoch, offset: services.membership.offset() };
        e.core.out().array(1 + sightings.len());
        let mut own = format!("this server {}", if report.has_data { data } else { Finding::NoData });
        if let Some(sites) = &report.sites {
            if let Some(time) = sites.complete_until_ms.and_then(|ms| jiff::Timestamp::from_millisecond(ms).ok()) {
                own += &format!(", with all writes from before {time:.3}");
            }
            if let Some(bytes @ 1..) = sites.missing_bytes {
                own += &format!(", and is known to lack {bytes} bytes");
            }
        }
        e.core.out().bulk(own.as_bytes());
        for Sighting { address: (host, port), finding } in sightings {
            e.core.out().bulk(format!("{host}:{port} {finding}").as_bytes());
        }
        return Ok(());
    }
    let (force, suffix) = match word {
        Some(word) if word.eq_ignore_ascii_case(b"alone") => (Force::Alone, " ALONE"),
        Some(_) => (Force::Anyway, " ANYWAY"),
        None => (Force::IfAllAnswer, ""),
    };
    let shortfall = services.membership.change(e, |member, now| member.founder().force(now, force)).map_err(refused)?;
    log!(Warning, "REPLICAOF NO ONE FORCE{suffix} (user request from '{}')", e.core.client().addr);
    accept(
        e,
        shortfall,
        ". Start them as replicas of this one, or serve from one copy with REPLICAOF NO ONE FORCE ALONE",
    )
}
