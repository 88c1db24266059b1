//! What all later parts work on: the time, the options, the view, and the queues of what is to be done.

pub mod agenda;
pub mod answers;
pub mod epochs;
mod events;
pub mod names;
pub mod outbox;
pub mod saving;
pub mod scripts;

use crate::api::Millis;
use crate::context::agenda::Agenda;
use crate::context::answers::Answers;
use crate::context::epochs::Epochs;
use crate::context::outbox::Outbox;
use crate::context::saving::Saving;
use crate::context::scripts::Scripts;
use crate::view::View;
use crate::view::instance::InstanceId;
use crate::view::names::Names;
use crate::view::options::{Options, Periods, PrimaryOptions};
use alloc::string::String;
use base::rng::Rng;

/// No deadline.
pub(crate) const NEVER: u64 = u64::MAX;

#[derive(Debug)]
pub(crate) struct Context {
    pub now: u64,
    pub wall: i64,
    pub rng: Rng,
    pub my_id: String,
    pub options: Options,
    pub periods: Periods,
    pub view: View,
    pub names: Names,
    pub agenda: Agenda,
    pub epochs: Epochs,
    pub saving: Saving,
    pub scripts: Scripts,
    pub answers: Answers,
    pub out: Outbox,
}

impl Context {
    pub fn new(options: Options, seed: u64, now: Millis) -> Self {
        Self {
            now: now.monotonic,
            wall: now.wall,
            rng: Rng::new(seed),
            my_id: String::new(),
            options,
            periods: Periods::default(),
            view: View::default(),
            names: Names::default(),
            agenda: Agenda::default(),
            epochs: Epochs::default(),
            saving: Saving::default(),
            scripts: Scripts::default(),
            answers: Answers::default(),
            out: Outbox::default(),
        }
    }

    /// The options that hold for an instance: those of its primary.
    pub fn options_of(&self, id: InstanceId) -> &PrimaryOptions {
        &self.view.owner(id).options
    }

    /// How often an instance that answers is pinged.
    pub fn ping_period(&self, id: InstanceId) -> u64 {
        self.options_of(id).ping_period(&self.periods)
    }

    /// Has the instance tended before this event is over, unless it is gone.
    pub fn touch(&mut self, id: InstanceId) {
        if let Some(instance) = self.view.get(id) {
            self.agenda.touch(id, instance.is_primary());
        }
    }

    /// Touches the replicas and the other sentinels of a primary.
    pub fn touch_others(&mut self, primary: InstanceId) {
        for other in self.view.others_of(primary) {
            self.touch(other);
        }
    }

    /// Touches each primary with its replicas and its other sentinels.
    pub fn touch_all(&mut self) {
        for primary in self.view.primary_ids() {
            self.touch(primary);
            self.touch_others(primary);
        }
    }

    /// Has a server asked for INFO as soon as possible.
    pub fn want_info(&mut self, id: InstanceId) {
        if let Some(reports) = self.view.get_mut(id).and_then(|instance| instance.reports_mut()) {
            reports.requests.want();
            self.touch(id);
        }
    }

    /// The same for each replica of a primary.
    pub fn want_info_of_replicas(&mut self, primary: InstanceId) {
        for replica in self.view.primary(primary).replicas.clone() {
            self.want_info(replica);
        }
    }

    /// Has this sentinel's configuration of a primary told to everybody at once.
    pub fn want_hellos(&mut self, primary: InstanceId) {
        for id in core::iter::once(primary).chain(self.view.others_of(primary)) {
            self.view[id].hello_at = self.now;
            self.touch(id);
        }
    }
}
