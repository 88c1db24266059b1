//! `group-name` on links: a sentinel that has one keeps away from the servers and sentinels that have another.
//!
//! Each connection begins with `INFO server`, which all products answer. It carries nothing else until the reply shows
//! no other name. So a stranger at a known address counts as unreachable: it gets no order and no hello, and its hellos
//! and votes are not heard. `watch/strangers.rs` keeps strangers apart on a shared server's channel.

use crate::api::{LogLevel, Reply};
use crate::context::Context;
use crate::links::Links;
use crate::links::link::Lane;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;
use crate::view::options::Options;
use alloc::format;
use base::group_name;

/// The topic of complaints.
const TOPIC: &str = "group-name";

/// Whether connections begin with a comparison of names.
pub(crate) fn checks_names(options: &Options) -> bool {
    if breaks(Mutant::WatchesAnyGroup) {
        return false;
    }
    options.group_name.is_set()
}

/// Takes the reply to the `INFO` with which a connection begins.
pub(super) fn check(cx: &mut Context, links: &mut Links, user: InstanceId, lane: Lane, reply: &Reply) {
    let link = links.of_mut(user);
    let Reply::Bulk(text) = reply else {
        link.complaints.check_reply(cx, user, "INFO", reply);
        return links.reject(cx, user, lane);
    };

    let objection = cx.options.group_name.objection(group_name::in_info(text));
    link.is_stranger = objection.is_some();
    let Some(why) = objection else {
        link.complaints.forget(TOPIC);
        return links.begin(cx, user, lane);
    };

    let is_new = link.complaints.insert(TOPIC, &why);
    if is_new {
        cx.out.log(LogLevel::Warning, format!("Refusing {}: {why}", cx.describe(user)));
    }
    links.reject(cx, user, lane);
}
