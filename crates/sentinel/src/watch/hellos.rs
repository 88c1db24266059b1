//! Hellos: how sentinels find each other, and how a new configuration spreads. `formats/hello.rs` has the message.
//!
//! A sentinel publishes its hello every two seconds on the primary and on each replica, and sends it to each other
//! sentinel. The configuration with the greater epoch wins if a sentinel tells it directly. Any client of a server may
//! be able to publish on the channel, so `watch/hearsay.rs` compares those hellos with what the servers report.
//!
//! After each INFO, a Rekindle server also gets the hello by `REPLCONF sentinel-hello`. The server remembers its
//! sentinels, and asks them for its role after a restart. It could not trust the channel, since anybody may publish.

use crate::api::{LogLevel, Reply};
use crate::context::{Context, NEVER};
use crate::failover::Failovers;
use crate::formats::addr::Addr;
use crate::formats::hello::{HELLO_CHANNEL, Hello, HelloError, Origin};
use crate::links::Links;
use crate::links::asked::Asked;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;
use crate::watch::strangers::{self, Strangers};
use crate::watch::{hearsay, peers};
use alloc::format;
use alloc::string::{String, ToString};
use core::net::IpAddr;

/// A hello that the server has refused is sent again after this long.
const RETRY_MS: u64 = 500;
/// The longest period of hellos during a failover.
const FAILOVER_PERIOD_MS: u64 = 1000;

/// Takes a message, from a server's channel or directly from another sentinel.
pub(crate) fn handle_message(
    cx: &mut Context,
    links: &mut Links,
    failovers: &mut Failovers,
    strangers: &mut Strangers,
    origin: Origin,
    message: &[u8],
) {
    let hello = match Hello::parse(message) {
        Ok(hello) => hello,
        Err(HelloError::Malformed) => return strangers.handle_name(cx, origin, message),
        Err(HelloError::Impossible(what, value)) => {
            let value: String = value.chars().take(64).collect();
            return cx.log_refusal(format!("hello with an impossible {what}: {value:?}"));
        }
    };
    if hello.run_id == cx.my_id || strangers.contains(origin, &hello.run_id, cx.now) {
        return;
    }
    let Some(primary) = cx.view.named(&hello.name) else { return };

    let origin = if breaks(Mutant::TrustsChannel) { Origin::Direct } else { origin };
    let Some(sender) = peers::sender_of(cx, links, primary, origin, &hello) else { return };
    let confirmed = match origin {
        Origin::Direct => None,
        Origin::Channel => match hearsay::confirmed_primary(cx, links, failovers, sender, &hello) {
            Some(server) => Some(cx.view[server].addr.clone()),
            None => return peers::note_hello(cx, links, sender, origin, &hello),
        },
    };

    let is_possible = cx.observe_epoch(primary, hello.current_epoch);
    if !is_possible {
        return cx.log_refusal(format!("hello with an impossible epoch: {:?}", hello.current_epoch.to_string()));
    }

    if cx.view.primary(primary).config_epoch < hello.config_epoch {
        // A host name from the channel could lead elsewhere later, so the server keeps the address that it had.
        match confirmed.or_else(|| cx.address(&hello.primary_host, hello.primary_port).ok()) {
            Some(to) => take_configuration(cx, links, failovers, sender, to, &hello),
            None => {
                cx.log_refusal(format!("hello with an impossible address of the primary: {:?}", hello.primary_host))
            }
        }
    }
    peers::note_hello(cx, links, sender, origin, &hello);
}

/// Another sentinel has a newer configuration of its primary, which holds from now on.
fn take_configuration(
    cx: &mut Context,
    links: &mut Links,
    failovers: &mut Failovers,
    sender: InstanceId,
    to: Addr,
    hello: &Hello,
) {
    let primary = cx.view[sender].owner;
    cx.view.primary_mut(primary).config_epoch = hello.config_epoch;
    cx.saving.epoch_changed();

    let from = cx.view.current_address(primary).clone();
    if from.same(&to) || cx.names.is_at(&from, &hello.primary_host, to.port) {
        return;
    }

    cx.emit(LogLevel::Warning, "+config-update-from", sender);
    failovers.leader(cx, links, primary).switch(&from, to.clone());
    cx.call_reconfig_script(primary, "observer", &from, &to);
    cx.touch_others(primary);
}

/// Publishes this sentinel's hello through an instance if it is time. Returns when to look again.
pub(super) fn publish_if_due(cx: &mut Context, links: &mut Links, failovers: &Failovers, id: InstanceId) -> u64 {
    let at = cx.view[id].hello_at;
    if cx.now < at {
        return at;
    }
    // PUBLISH counts as a write, so a hello to a paused primary would block the link. Its own FAILOVER pauses it too.
    let is_paused = failovers.is_paused(id, cx.now) || cx.view[id].reports().is_some_and(|reports| reports.hands_over);
    if !cx.saving.may_show_epochs() || !links.of(id).may_send() || is_paused {
        return NEVER;
    }
    let Some(local) = links.of(id).local() else { return NEVER };

    let owner = cx.view[id].owner;
    let message = own_hello(cx, owner, local);
    strangers::publish_name(cx, links, id);
    links.send(cx, id, Asked::Publish(id), &["PUBLISH", HELLO_CHANNEL, &message]);
    if let Some(reports) = cx.view[id].reports_mut()
        && reports.introduce
    {
        reports.introduce = false;
        links.send(cx, id, Asked::Nothing, &["REPLCONF", "sentinel-hello", &message]);
    }

    let period = match failovers.running(owner) {
        Some(_) => cx.periods.publish.min(FAILOVER_PERIOD_MS),
        None => cx.periods.publish,
    };
    cx.view[id].hello_at = cx.now + period;
    cx.now + period
}

/// This sentinel's hello about a primary, for a connection on which its own address is `local`.
fn own_hello(cx: &Context, primary: InstanceId, local: IpAddr) -> String {
    let host = cx.options.announce_ip.clone().unwrap_or_else(|| local.to_string());
    let port = if cx.options.announce_port != 0 { cx.options.announce_port } else { cx.options.port };
    let addr = cx.view.current_address(primary);
    format!(
        "{host},{port},{},{},{},{},{},{}",
        cx.my_id,
        cx.epochs.current(),
        cx.view[primary].name,
        cx.announced(addr),
        addr.port,
        cx.view.primary(primary).config_epoch
    )
}

/// Takes the reply to this sentinel's hello.
pub(crate) fn handle_published(cx: &mut Context, id: InstanceId, reply: &Reply) {
    if let Reply::Error(_) = reply
        && let Some(instance) = cx.view.get_mut(id)
    {
        instance.hello_at = instance.hello_at.min(cx.now + RETRY_MS);
        cx.touch(id);
    }
}
