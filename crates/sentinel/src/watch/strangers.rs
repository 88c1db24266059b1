//! `group-name` in hellos: a sentinel that has one ignores the hellos of sentinels that have another.
//!
//! The sentinels of two groups can meet on the channel of a server without a name. Redis ignores a hello with a ninth
//! field, so the name is a message of its own before each hello. Redis and Valkey ignore it:
//!
//! ```text
//! group-name,runid,name
//! ```

use crate::context::Context;
use crate::formats::hello::{HELLO_CHANNEL, Origin};
use crate::limits::SENTINELS_MAX;
use crate::links::Links;
use crate::links::asked::Asked;
use crate::mutants::{Mutant, breaks};
use crate::view::instance::InstanceId;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

/// The first field of the message.
const TAG: &str = "group-name";
/// For how many hello periods the message holds.
const TAG_PERIODS: u64 = 5;

/// Publishes this sentinel's name, if it has one. The hello must follow.
pub(super) fn publish_name(cx: &mut Context, links: &mut Links, id: InstanceId) {
    if cx.options.group_name.is_set() {
        let message = format!("{TAG},{},{}", cx.my_id, cx.options.group_name);
        links.send(cx, id, Asked::Nothing, &["PUBLISH", HELLO_CHANNEL, &message]);
    }
}

/// The run IDs of the sentinels with another `group-name`, and until when their hellos are ignored.
#[derive(Debug, Default)]
pub(crate) struct Strangers {
    direct: BTreeMap<String, u64>,
    /// These are kept apart, so that a forged name on a channel does not silence a sentinel's direct hellos.
    on_channels: BTreeMap<String, u64>,
}

impl Strangers {
    /// Whether the sentinel with this run ID has lately told another name.
    pub(super) fn contains(&self, origin: Origin, run_id: &str, now: u64) -> bool {
        let known = match origin {
            Origin::Direct => &self.direct,
            Origin::Channel => &self.on_channels,
        };
        known.get(run_id).is_some_and(|until| now < *until)
    }

    /// Takes a message that is no hello, and may tell a sentinel's name.
    pub fn handle_name(&mut self, cx: &mut Context, origin: Origin, message: &[u8]) {
        let mut parts = message.splitn(3, |byte| *byte == b',');
        let (Some(tag), Some(run_id), Some(name)) = (parts.next(), parts.next(), parts.next()) else { return };
        if tag != TAG.as_bytes() || run_id.len() != 40 || !run_id.iter().all(u8::is_ascii_alphanumeric) {
            return;
        }

        let known = match origin {
            Origin::Direct => &mut self.direct,
            Origin::Channel => &mut self.on_channels,
        };
        let run_id = String::from_utf8_lossy(run_id).into_owned();
        let objection = if breaks(Mutant::HearsAnyGroup) { None } else { cx.options.group_name.objection(name) };
        let Some(why) = objection else {
            known.remove(&run_id);
            return;
        };

        known.retain(|_, until| cx.now < *until);
        if !known.contains_key(&run_id) {
            if known.len() >= SENTINELS_MAX {
                known.pop_first();
            }
            cx.log_refusal(format!("the hellos of sentinel {run_id}: {why}"));
        }
        known.insert(run_id, cx.now + cx.periods.publish * TAG_PERIODS);
    }
}
