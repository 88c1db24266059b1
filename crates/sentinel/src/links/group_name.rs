//! `group-name`: a sentinel that has one keeps away from the servers and sentinels that have another.
//!
//! Every connection begins with `INFO server`, which all products answer, and carries nothing else until the reply shows no other name.
//! So a stranger at a known address counts as unreachable: it gets no order and no hello, and its hellos and votes are not heard.
//!
//! A server without a name lets the sentinels of two groups meet on its channel, and Redis ignores a hello with a ninth field. So each
//! hello follows a message of its own, which Redis, Valkey and earlier releases ignore:
//!
//! ```text
//! group-name,runid,name
//! ```

use crate::api::{LogLevel, Reply};
use crate::limits::SENTINELS_MAX;
use crate::links::{Asked, HELLO_CHANNEL, LinkKey};
use crate::mutants::{Mutant, breaks};
use crate::sentinel::Sentinel;
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::string::String;
use base::group_name;

/// The first field of the message that precedes a hello, and the topic of complaints.
const TAG: &str = "group-name";
/// For how many hello periods that message holds.
const TAG_PERIODS: u64 = 5;

impl Sentinel {
    /// Whether connections begin with a comparison of names.
    pub(crate) fn checks_names(&self) -> bool {
        if breaks(Mutant::WatchesAnyGroup) {
            return false;
        }
        self.options.group_name.is_set()
    }

    /// The reply to the `INFO` with which a connection begins.
    pub(crate) fn handle_group(&mut self, key: LinkKey, pubsub: bool, user: InstanceId, reply: &Reply) {
        let Reply::Bulk(text) = reply else {
            self.check_reply(user, "INFO", reply);
            return self.reject_channel(key, pubsub);
        };
        let objection = self.options.group_name.objection(group_name::in_info(text));
        let link = self.link_mut(user);
        link.is_stranger = objection.is_some();
        let Some(why) = objection else {
            link.complaints.forget(TAG);
            return self.begin_channel(key, pubsub);
        };
        if link.complaints.insert(TAG, &why) {
            self.log(LogLevel::Warning, format!("Refusing {}: {why}", self.describe(user)));
        }
        self.reject_channel(key, pubsub);
    }

    /// Publishes this sentinel's name, if it has one. The hello must follow.
    pub(crate) fn publish_name(&mut self, id: InstanceId) {
        if self.options.group_name.is_set() {
            let message = format!("{TAG},{},{}", self.my_id, self.options.group_name);
            self.send(id, false, Asked::Nothing, &["PUBLISH", HELLO_CHANNEL, &message]);
        }
    }

    /// Takes a message that is no hello, and may tell a sentinel's name.
    pub(crate) fn handle_name(&mut self, message: &[u8]) {
        let mut parts = message.splitn(3, |byte| *byte == b',');
        let (Some(tag), Some(run_id), Some(name)) = (parts.next(), parts.next(), parts.next()) else { return };
        if tag != TAG.as_bytes() || run_id.len() != 40 || !run_id.iter().all(u8::is_ascii_alphanumeric) {
            return;
        }
        let (run_id, now) = (String::from_utf8_lossy(run_id).into_owned(), self.now);
        let Some(why) = self.objection_to_hellos(name) else {
            self.strangers.remove(&run_id);
            return;
        };
        self.strangers.retain(|_, until| now < *until);
        if !self.strangers.contains_key(&run_id) {
            if self.strangers.len() >= SENTINELS_MAX {
                self.strangers.pop_first();
            }
            self.log_refusal(format!("the hellos of sentinel {run_id}: {why}"));
        }
        self.strangers.insert(run_id, now + self.periods.publish * TAG_PERIODS);
    }

    /// Why the hellos of a sentinel with this `group-name` are ignored, if they are.
    fn objection_to_hellos(&self, name: &[u8]) -> Option<String> {
        if breaks(Mutant::HearsAnyGroup) {
            return None;
        }
        self.options.group_name.objection(name)
    }

    /// Whether the sentinel with this run ID has lately told another name.
    pub(crate) fn is_stranger(&self, run_id: &str) -> bool {
        self.strangers.get(run_id).is_some_and(|until| self.now < *until)
    }
}
