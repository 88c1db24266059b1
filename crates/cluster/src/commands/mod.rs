//! The subcommands of `CLUSTER`: their arguments, their errors in Redis's words, and their changes to the view.

pub mod describe;
mod intent;
pub mod replicated_setslot;

use crate::api::{Caller, Facts, Reply, bulk};
use crate::bus::failure;
use crate::bus::joining::{self, Address};
use crate::context::group;
use crate::context::pings;
use crate::context::{Context, Unbound};
use crate::failover::election::{Election, Mode};
use crate::failover::quorum;
use crate::formats::file::BUS_PORT_OFFSET;
use crate::formats::sets::{intersection, union};
use crate::formats::wire::{Flags, NodeId};
use crate::formats::words::{parse_slot, shown};
use crate::mutants::{Mutant, breaks};
use crate::ownership::claims;
use crate::ownership::kept;
use crate::ownership::unyielded;
use crate::view::Open;
use crate::view::node::Node;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::host::Host;
use base::num::parse_i64;
use base::slots::SlotSet;
use core::net::IpAddr;

/// Other nodes accept any epoch up to this one, and beyond it only small steps, so that the epochs never run out.
pub const EPOCH_JUMP_MAX: u64 = 1 << 62;

/// The error for a change of slots whose primary was replaced before the commit.
pub const MAY_NOT_LAST: &str = "This node no longer leads the commit quorum of its shard, so the change may not last";

/// An error's text without its code.
type Outcome<T = Reply> = Result<T, String>;

/// `words` begins with the subcommand.
pub fn run(cx: &mut Context, election: &mut Election, caller: Caller, words: &[&[u8]], facts: &dyn Facts) -> Reply {
    dispatch(cx, election, caller, words, facts).unwrap_or_else(|text| error(&text))
}

/// Whether the reply to a change has to wait for the save. `SETSLOT … NODE` for another node does not: if a crash undoes it, that
/// node's claim repeats it, and a reshard sends it to every primary for every slot.
pub fn waits_for_save(cx: &Context, words: &[&[u8]]) -> bool {
    let [name, _, action, id, ..] = words else { return true };
    !name.eq_ignore_ascii_case(b"setslot") || !action.eq_ignore_ascii_case(b"node") || *id == cx.view.me().as_bytes()
}

pub fn error(text: &str) -> Reply {
    Reply::Error(format!("ERR {}", base::text::as_field(text, |_| false)))
}

fn ok() -> Outcome {
    Ok(Reply::Status("OK".into()))
}

fn lowercase(word: &[u8]) -> String {
    shown(word).to_ascii_lowercase()
}

fn dispatch(cx: &mut Context, election: &mut Election, caller: Caller, words: &[&[u8]], facts: &dyn Facts) -> Outcome {
    let (name, arguments) = words.split_first().ok_or("wrong number of arguments for 'cluster' command")?;
    let subcommand = lowercase(name);
    let changes_claim =
        subcommand.contains("slots") && subcommand != "slots" || ["setslot", "bumpepoch"].contains(&&*subcommand);
    if changes_claim && cx.group.is_passive() && cx.view.myself().is_primary() && !caller.is_primary {
        return Err("This node does not lead the commit quorum of its shard.".into());
    }
    match (subcommand.as_str(), arguments) {
        ("myid", []) => Ok(bulk(cx.view.me())),
        ("myshardid", []) => Ok(bulk(cx.view.myself().shard)),
        ("info", []) => Ok(describe::info(cx)),
        ("nodes", []) => Ok(describe::nodes(cx, caller)),
        ("slots", []) => Ok(describe::slots(cx, caller)),
        ("shards", []) => Ok(describe::shards(cx, caller)),
        ("links", []) => Ok(describe::links(cx, facts)),
        ("replicas" | "slaves", [id]) => replicas(cx, caller, id),
        ("count-failure-reports", [id]) => Ok(Reply::Int(failure::count_reports(cx, known(cx, id)?) as i64)),
        ("meet", [ip, port]) => meet(cx, ip, port, None),
        ("meet", [ip, port, bus_port]) => meet(cx, ip, port, Some(bus_port)),
        ("forget", [id]) => forget(cx, id),
        ("replicate", [id]) => replicate(cx, id, facts),
        ("reset", [] | [_]) => reset(cx, arguments.first().copied(), facts),
        ("reset", [mode @ .., word, id]) if mode.len() <= 1 && word.eq_ignore_ascii_case(b"id") => {
            if !breaks(Mutant::ResetsOtherNode) {
                check_own_id(cx, id)?;
            }
            reset(cx, mode.first().copied(), facts)
        }
        ("intent", [id, from, to]) => intent::change(cx, id, from, to),
        (name @ ("addslots" | "delslots"), [_, ..]) => {
            let slots = arguments.iter().map(|word| slot(word)).collect::<Outcome<Vec<_>>>()?;
            change_slots(cx, name == "addslots", slots.into_iter().map(|slot| Ok((slot, slot))), facts)
        }
        (name @ ("addslotsrange" | "delslotsrange"), [_, ..]) => {
            if arguments.len() % 2 == 1 {
                return Err(format!("wrong number of arguments for 'cluster|{name}' command"));
            }
            change_slots(cx, name == "addslotsrange", arguments.chunks(2).map(|pair| range(pair[0], pair[1])), facts)
        }
        ("flushslots", []) if facts.has_keys() => Err("DB must be empty to perform CLUSTER FLUSHSLOTS.".into()),
        ("flushslots", []) => {
            cx.view.assign(&cx.view.myself().slots().clone(), None);
            ok()
        }
        ("setslot", [slot, action, rest @ ..]) => set_slot(cx, caller, slot, action, rest, facts),
        ("bumpepoch", []) => {
            let word = if cx.view.bump_epoch() { "BUMPED" } else { "STILL" };
            Ok(Reply::Status(format!("{word} {}", cx.view.myself().epoch)))
        }
        ("set-config-epoch", [epoch]) => set_config_epoch(cx, epoch),
        ("saveconfig", []) => {
            cx.view.touch();
            ok()
        }
        ("failover", _) => failover(cx, election, caller, arguments),
        _ => Err(format!("unknown subcommand or wrong number of arguments for '{}'. Try CLUSTER HELP.", shown(name))),
    }
}

fn find<'a>(cx: &'a Context, word: &[u8]) -> Option<&'a Node> {
    cx.view.member(NodeId::parse(word)?)
}

fn known<'a>(cx: &'a Context, word: &[u8]) -> Outcome<&'a Node> {
    find(cx, word).ok_or_else(|| format!("Unknown node {}", shown(word)))
}

/// A command that was delayed may reach a later node at the same address.
fn check_own_id(cx: &Context, word: &[u8]) -> Outcome<()> {
    if word == cx.view.me().as_bytes() {
        Ok(())
    } else {
        Err(format!("This node does not have the ID {}", shown(word)))
    }
}

fn slot(word: &[u8]) -> Outcome<u16> {
    Ok(parse_slot(word).ok_or("Invalid or out of range slot")?)
}

fn range(first: &[u8], last: &[u8]) -> Outcome<(u16, u16)> {
    let (first, last) = (slot(first)?, slot(last)?);
    if first > last {
        return Err(format!("start slot number {first} is greater than end slot number {last}"));
    }
    Ok((first, last))
}

fn replicas(cx: &Context, caller: Caller, id: &[u8]) -> Outcome {
    let primary = known(cx, id)?;
    if primary.is_replica() {
        return Err("The specified node is not a master".into());
    }
    Ok(Reply::Array(
        cx.view.replicas_of(primary.id).map(|node| Reply::Bulk(describe::node_line(cx, node, caller))).collect(),
    ))
}

fn meet(cx: &mut Context, ip: &[u8], port: &[u8], bus_port: Option<&[u8]>) -> Outcome {
    let number = parse_i64(port).ok_or_else(|| format!("Invalid base port specified: {}", shown(port)))?;
    let bus_number = match bus_port {
        Some(word) => parse_i64(word).ok_or_else(|| format!("Invalid bus port specified: {}", shown(word)))?,
        None => number.saturating_add(BUS_PORT_OFFSET.into()),
    };
    let valid = |number| u16::try_from(number).ok().filter(|port| *port != 0);
    let (Ok(address), Some(number), Some(bus_number)) = (shown(ip).parse::<IpAddr>(), valid(number), valid(bus_number))
    else {
        return Err(format!("Invalid node address specified: {}:{}", shown(ip), shown(port)));
    };
    let id = joining::start_handshake(cx, Address::new(cx, Host::Ip(address.to_canonical()), (number, 0), bus_number));
    cx.view.contact(id).needs_meet = true;
    ok()
}

fn forget(cx: &mut Context, word: &[u8]) -> Outcome {
    let Some(id) = NodeId::parse(word).filter(|&id| cx.view.get(id).is_some()) else {
        let is_forgotten = NodeId::parse(word).is_some_and(|id| cx.blacklist.is_banned(id, cx.now()));
        return if is_forgotten { ok() } else { Err(format!("Unknown node {}", shown(word))) };
    };
    if id == cx.view.me() {
        return Err("I tried hard but I can't forget myself...".into());
    }
    if Some(id) == cx.view.myself().primary() {
        return Err("Can't forget my master!".into());
    }
    cx.notice(format!("Forgetting node {} (user request).", cx.name(id)));
    cx.blacklist.ban(id, cx.settings.blacklist_ttl_s, cx.clock);
    cx.remove_node(id);
    pings::announce(cx, |node| node.contact.abilities.has(Flags::EXTENSIONS));
    ok()
}

fn replicate(cx: &mut Context, id: &[u8], facts: &dyn Facts) -> Outcome {
    let (primary, myself) = (known(cx, id)?, cx.view.myself());
    if primary.id == myself.id {
        return Err("Can't replicate myself".into());
    }
    if primary.is_replica() {
        return Err("I can only replicate a master, not a replica.".into());
    }
    if myself.is_primary() && (myself.is_voter() || facts.has_keys()) {
        return Err("To set a master the node must be empty and without assigned slots.".into());
    }
    if myself.primary() != Some(primary.id) {
        let is_my_shard = cx.group.is_member() && !cx.group.is_serving() && primary.shard == myself.shard;
        claims::follow(cx, primary.id, is_my_shard);
        if !is_my_shard {
            group::leave(cx);
        }
    }
    ok()
}

fn reset(cx: &mut Context, mode: Option<&[u8]>, facts: &dyn Facts) -> Outcome {
    let is_hard = match mode.map(lowercase).as_deref() {
        None | Some("soft") => false,
        Some("hard") => true,
        Some(_) => return Err("syntax error".into()),
    };
    let (me, was_replica) = (cx.view.me(), cx.view.myself().is_replica());
    if !was_replica && facts.has_keys() {
        return Err("CLUSTER RESET can't be called with master nodes containing keys".into());
    }
    cx.view.make_primary(me);
    cx.view.assign(&cx.view.myself().slots().clone(), None);
    cx.view.close_all_slots();
    let others: Vec<_> = cx.view.all().map(Node::id).filter(|&id| id != me).collect();
    for id in others {
        cx.remove_node(id);
    }
    cx.blacklist = Default::default();
    cx.view.touch();
    let was_member = cx.group.is_member();
    group::leave(cx);
    if was_replica || was_member {
        cx.view.set_shard(me, cx.random.id());
        cx.has_foreign_data = true;
    }
    if is_hard {
        cx.view.start_over(cx.random.id(), cx.random.id());
        cx.notice(format!("Node hard reset, now I'm {}", cx.view.me()));
    }
    ok()
}

fn change_slots(
    cx: &mut Context,
    adds: bool,
    ranges: impl Iterator<Item = Outcome<(u16, u16)>>,
    facts: &dyn Facts,
) -> Outcome {
    let assigned = cx.view.voters().fold(SlotSet::default(), |all, node| union(&all, node.slots()));
    let mut slots = SlotSet::default();
    for range in ranges {
        let (first, last) = range?;
        for slot in first..=last {
            if assigned.contains(slot) == adds {
                return Err(format!("Slot {slot} is already {}", if adds { "busy" } else { "unassigned" }));
            }
            if !slots.insert(slot) {
                return Err(format!("Slot {slot} specified multiple times"));
            }
        }
    }
    if adds && cx.view.myself().is_replica() {
        return Err("A replica can't be assigned slots.".into());
    }
    if adds {
        intent::check_takes_slots(cx)?;
    }

    let with_keys = if adds || cx.group.is_member() {
        SlotSet::default()
    } else {
        slots.iter().filter(|slot| facts.has_keys_in(*slot)).collect()
    };
    note_unbound(cx, &with_keys);
    cx.gathered.retain(|slot| !slots.contains(*slot));
    cx.gathered.extend(with_keys.iter());

    // An import that has keys stays open, or a restart would delete them.
    let imported: Vec<_> = cx.view.importing().filter(|(slot, _)| slots.contains(*slot)).collect();
    for (slot, _) in imported.into_iter().filter(|(slot, _)| !with_keys.contains(*slot)) {
        cx.view.set_open(slot, None);
    }
    cx.view.assign(&slots, adds.then_some(cx.view.me()));
    ok()
}

/// Tells the announcer whose slots with keys `DELSLOTS` is about to unbind.
fn note_unbound(cx: &mut Context, slots: &SlotSet) {
    if slots.is_empty() || breaks(Mutant::DropsHalfMovedSlot) {
        return;
    }
    let claimants = cx.view.voters().filter(|node| !intersection(&node.owned.claimed(), slots).is_empty());
    let unbound = claimants.map(|node| if node.id == cx.view.me() { Unbound::Own } else { Unbound::Disputed }).max();
    cx.unbound = cx.unbound.max(unbound);
}

/// The action of `SETSLOT`.
pub enum SlotChange {
    Open(Open),
    Stable,
    Assign(NodeId),
}

fn set_slot(
    cx: &mut Context,
    caller: Caller,
    word: &[u8],
    action: &[u8],
    rest: &[&[u8]],
    facts: &dyn Facts,
) -> Outcome {
    if cx.view.myself().is_replica() && !caller.is_primary {
        return Err("Please use SETSLOT only with masters.".into());
    }
    let parsed = slot(word).and_then(|slot| Ok((slot, parse_slot_change(cx, slot, action, rest, facts)?)));
    if let Ok((slot, _)) = &parsed {
        cx.taken.remove(slot);
    }
    match parsed {
        Ok((slot, SlotChange::Open(open))) => kept::open(cx, slot, open),
        Ok((slot, SlotChange::Stable)) => kept::close(cx, slot),
        Ok((slot, SlotChange::Assign(id))) => assign_slot(cx, slot, id, facts),
        // This node's view may lag behind the primary's, and gossip catches it up.
        Err(text) if caller.is_primary => cx.notice(format!("Skipped CLUSTER SETSLOT from the primary: {text}")),
        Err(text) => return Err(text),
    }
    ok()
}

pub fn parse_slot_change(
    cx: &Context,
    slot: u16,
    action: &[u8],
    rest: &[&[u8]],
    facts: &dyn Facts,
) -> Outcome<SlotChange> {
    const INVALID: &str = "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP";
    let myself = cx.view.myself();
    let is_moving = cx.view.moving().contains(slot).then_some("Slot migration in progress.");
    if let Some(text) = cx.move_in_progress.or(is_moving).filter(|_| myself.is_primary()) {
        return Err(text.into());
    }
    let is_mine = myself.slots().contains(slot);
    let primary = |node: &Node| if node.is_replica() { Err("Target node is not a master") } else { Ok(node.id) };
    let peer =
        |id| Outcome::Ok(primary(find(cx, id).ok_or_else(|| format!("I don't know about node {}", shown(id)))?)?);
    let (change, options) = match (lowercase(action).as_str(), rest) {
        ("migrating", [_, ..]) if myself.is_primary() && !is_mine => {
            return Err(format!("I'm not the owner of hash slot {slot}"));
        }
        ("migrating", [id, options @ ..]) => (SlotChange::Open(Open::MigratingTo(peer(id)?)), options),
        ("importing", [_, ..]) if is_mine => return Err(format!("I'm already the owner of hash slot {slot}")),
        ("importing", [id, options @ ..]) => (SlotChange::Open(Open::ImportingFrom(peer(id)?)), options),
        ("stable", options) => (SlotChange::Stable, options),
        ("node", [id, options @ ..]) => {
            let id = primary(known(cx, id)?)?;
            if is_mine && id != myself.id && facts.has_keys_in(slot) {
                return Err(format!(
                    "Can't assign hashslot {slot} to a different node while I still hold keys for this hash slot."
                ));
            }
            (SlotChange::Assign(id), options)
        }
        _ => return Err(INVALID.into()),
    };

    // An import that is open already may end.
    let begins_gain = match change {
        SlotChange::Open(open) => matches!(open, Open::ImportingFrom(_)),
        SlotChange::Assign(id) => id == myself.id && !is_mine,
        SlotChange::Stable => false,
    };
    if begins_gain && cx.view.open(slot).is_none() {
        intent::check_takes_slots(cx)?;
    }

    // TIMEOUT limits the wait for the replicas (`replicated_setslot.rs`).
    match options {
        [] => Ok(change),
        [name] if lowercase(name) == "timeout" => Err("Missing timeout value".into()),
        [name, value] if lowercase(name) == "timeout" => match parse_i64(value) {
            None => Err("timeout is not an integer or out of range".into()),
            Some(..0) => Err("timeout is negative".into()),
            Some(_) => Ok(change),
        },
        _ => Err(INVALID.into()),
    }
}

fn assign_slot(cx: &mut Context, slot: u16, owner: NodeId, facts: &dyn Facts) {
    let head = cx.view.head_of(cx.view.myself()).id;
    let was_ours = cx.view.owner(slot).is_some_and(|node| node.id == head);
    cx.view.assign(&SlotSet::from_iter([slot]), Some(owner));
    if owner == head {
        cx.gathered.remove(&slot);
    }
    match cx.view.open(slot) {
        Some(Open::MigratingTo(_)) if !facts.has_keys_in(slot) => cx.view.set_open(slot, None),
        Some(Open::ImportingFrom(source)) if owner == head => {
            cx.view.set_open(slot, None);
            unyielded::add(cx, slot, source);
            if owner == cx.view.me() && cx.view.bump_epoch() {
                cx.notice(format!("ConfigEpoch updated after importing slot {slot}"));
            }
        }
        Some(Open::MigratingTo(_) | Open::ImportingFrom(_)) | None => {}
    }
    if was_ours && owner != head && !cx.group.is_member() {
        cx.handed_over.insert(slot);
    }
    if was_ours && !cx.view.node(head).is_voter() && !kept::has_open_keys(cx, facts) {
        claims::lose_last_slot(cx, owner, false);
    }
}

fn set_config_epoch(cx: &mut Context, word: &[u8]) -> Outcome {
    let number = parse_i64(word).ok_or("value is not an integer or out of range")?;
    let epoch = u64::try_from(number).ok().filter(|epoch| *epoch <= EPOCH_JUMP_MAX);
    let epoch = epoch.ok_or_else(|| format!("Invalid config epoch specified: {number}"))?;
    if cx.view.all().len() > 1 {
        return Err("The user can assign a config epoch only when the node does not know any other node.".into());
    }
    if cx.view.myself().epoch != 0 {
        return Err("Node config epoch is already non-zero".into());
    }
    cx.view.raise_epoch(cx.view.me(), epoch);
    cx.notice(format!("configEpoch set to {epoch} via CLUSTER SET-CONFIG-EPOCH"));
    ok()
}

fn failover(cx: &mut Context, election: &mut Election, caller: Caller, arguments: &[&[u8]]) -> Outcome {
    let words: Vec<_> = arguments.iter().map(|word| lowercase(word)).collect();
    let mode = match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => Mode::Plain,
        ["force"] => Mode::Force,
        ["takeover"] => Mode::Takeover,
        // A Valkey primary that shuts down names its successor in the replication stream.
        ["force", "replicaid", id] if caller.is_primary && id == cx.view.me().as_str() => Mode::Force,
        ["force", "replicaid", _] if caller.is_primary => return ok(),
        _ => return Err("syntax error".into()),
    };
    if cx.view.myself().is_primary() {
        return Err("You should send CLUSTER FAILOVER to a replica".into());
    }
    let primary = cx.view.my_primary().ok_or("I'm a replica but my master is unknown to me")?;
    if mode == Mode::Plain && (primary.is_failed() || cx.link_to(primary).is_none()) {
        return Err("Master is down or failed, please use CLUSTER FAILOVER FORCE".into());
    }
    if cx.group.is_member() {
        quorum::start_failover(cx, mode)
    } else {
        election.start_manual(cx, mode)
    }
    ok()
}

/// `DEBUG CLUSTERLINK KILL`.
pub fn kill_links(cx: &mut Context, direction: &[u8], id: &[u8]) -> Reply {
    let links = known(cx, id).and_then(|node| match lowercase(direction).as_str() {
        _ if node.id == cx.view.me() => Err("Cannot free cluster link(s) to myself".into()),
        "to" => Ok([node.contact.outbound, None]),
        "from" => Ok([node.contact.inbound, None]),
        "all" => Ok([node.contact.outbound, node.contact.inbound]),
        _ => Err(format!("Unknown direction {}", shown(direction))),
    });
    let outcome = links.and_then(|links| {
        for link in links.into_iter().flatten() {
            cx.close(link);
        }
        ok()
    });
    outcome.unwrap_or_else(|text| error(&text))
}
