//! The server as the steps of `node::clustered` see it: the engine's data, and the queues of the cluster's driver.

use super::links::Links;
use super::{Driver, moves, names, replies, routes, sharing, write_log};
use crate::dispatch::Membership;
use base::slots::SlotSet;
use cluster::moves::{MoveAction, MoveEvent};
use cluster::{Action, ClientId, Cluster, LinkId, LogLevel, Millis, Reply};
use engine::engine::Engine;
use engine::error::Error;
use member::{Member, Now};
use node::DataNode;
use node::clustered::{ClusterHost, StreamCommand};

/// The parts of the server that a cluster step borrows. They include no socket, so a command can run a step too.
pub struct Host<'a> {
    pub(super) driver: &'a mut Driver,
    pub(super) engine: &'a mut Engine,
    pub(super) membership: &'a mut Membership,
}

impl Host<'_> {
    pub(super) fn core(&mut self) -> &mut Cluster {
        self.membership.data_node_mut().cluster_mut()
    }

    /// Gives the engine the core's view of who serves which slot.
    pub fn update_routes(&mut self) {
        let core = super::core(self.membership);
        self.engine.cluster.set_routes(&mut self.engine.core, routes::routes(core));
        self.engine.sharing.set_place(core.myself().id().to_string(), sharing::place(core, self.engine.config()));
    }
}

impl node::Host for Host<'_> {
    #[inline]
    fn node(&self) -> &DataNode {
        self.membership.data_node()
    }

    #[inline]
    fn node_mut(&mut self) -> &mut DataNode {
        self.membership.data_node_mut()
    }

    fn change<T>(&mut self, call: impl FnOnce(&mut Member, Now) -> T) -> T {
        self.membership.change(self.engine, call)
    }
}

impl ClusterHost for Host<'_> {
    fn clock(&self) -> Millis {
        super::now()
    }

    fn round_ms(&self) -> i64 {
        self.engine.core.steady_ms()
    }

    fn node_with_facts(&mut self) -> (&mut DataNode, impl cluster::Facts) {
        (self.membership.data_node_mut(), Facts { engine: self.engine, links: &self.driver.links })
    }

    fn has_data(&self) -> bool {
        self.engine.core.has_data()
    }

    fn is_script_suspended(&self) -> bool {
        self.engine.core.script_suspended()
    }

    fn close_script_client(&mut self) {
        if let Some(client) = self.engine.client_of_script() {
            self.engine.core.close(client);
        }
    }

    fn are_writes_paused(&self) -> bool {
        self.engine.pause().holds_writes(self.engine.core.steady_ms())
    }

    fn may_remove_keys(&self) -> bool {
        self.engine.core.may_remove_keys()
    }

    fn has_migrating_keys(&self) -> bool {
        self.engine.cluster.has_migrating_keys()
    }

    fn is_dropping(&self, slots: &SlotSet) -> bool {
        self.engine.cluster.is_dropping(slots)
    }

    fn take_synced_slots(&mut self) -> Option<String> {
        self.engine.cluster.take_synced_slots()
    }

    fn next_move_event(&mut self) -> Option<MoveEvent> {
        self.driver.moves.next_event(self.engine)
    }

    fn queue_move_event(&mut self, event: MoveEvent) {
        self.driver.moves.queue(event);
    }

    fn replicate(&mut self, command: StreamCommand) {
        let words = match command {
            StreamCommand::SetSlot(words) => {
                let words: Vec<_> = ["CLUSTER"].into_iter().chain(words.iter().map(String::as_str)).collect();
                let mut bytes = Vec::new();
                resp::encode_command(&mut bytes, words.into_iter().map(str::as_bytes));
                return self.engine.core.propagate_raw(&bytes);
            }
            StreamCommand::Imports(list) => engine::engine::cluster::words_for_imports(&list),
            StreamCommand::SyncSlots(words) => moves::syncslots(words),
        };
        self.engine.core.tell_replicas(&words.iter().map(String::as_bytes).collect::<Vec<_>>());
    }

    fn ask_replicas(&mut self) {
        self.engine.core.defer(engine::engine::Action::AskReplicas);
    }

    fn answer_setslot(&mut self, client: ClientId, reply: Reply) {
        let Some(key) = self.driver.waiting.remove(&client) else { return };
        if let Reply::Error(text) = reply {
            self.engine.core.unblock_with(key, Some(&Error::new(text)));
        } else {
            self.engine.core.answer(key, |out| replies::write(out, &reply));
        }
    }

    fn carry_out_for_cluster(&mut self, action: Action) {
        let Self { driver, engine, .. } = self;
        match action {
            Action::Connect { link, ip, port } => driver.links.open(link, (ip, port).into()),
            Action::Resolve { id, name } => names::resolve(driver.resolver.clone(), id, name),
            Action::Send { link, bytes, class } => {
                driver.links.send(link, bytes, class, engine.config().cluster_link_sendbuf_limit.get() as usize);
            }
            Action::Close(link) => driver.links.close(link),
            Action::Save { id, text } => driver.file.save(id, text),
            Action::Changed => self.update_routes(),
            Action::Flush => engine.empty_all(),
            Action::DropSlots(lost) => {
                log_deletion(engine, &lost.all);
                driver.lost_keys.drop_slots(engine, &lost);
            }
            Action::Move(MoveAction::Empty(_, lost)) => driver.lost_keys.drop_slots(engine, &lost),
            Action::Move(action) => driver.moves.carry_out(engine, action),
            Action::Deliver { sharded, channel, message } => engine.core.deliver_from_bus(sharded, &channel, &message),
            Action::Reply { client, reply } => {
                if let Some(key) = driver.waiting.remove(&client) {
                    engine.core.answer(key, |out| replies::write(out, &reply));
                }
            }
            Action::Exit => std::process::exit(1),
            Action::Log { level, text } => write_log(level, &text),
            // These concern only the member.
            Action::Follow { .. } | Action::Promote | Action::PauseWrites | Action::ResumeWrites | Action::Group(_) => {
            }
        }
    }
}

fn log_deletion(engine: &Engine, slots: &SlotSet) {
    let keys: usize = slots.iter().map(|slot| engine.core.keys_in_slot(slot)).sum();
    if keys > 0 {
        write_log(LogLevel::Notice, &format!("Deleting {keys} keys of slots that now belong to other shards."));
    }
}

/// The facts about the data and the links that a `CLUSTER` command may need.
struct Facts<'a> {
    engine: &'a Engine,
    links: &'a Links,
}

impl cluster::Facts for Facts<'_> {
    fn has_keys(&self) -> bool {
        !self.engine.store().keyspace.iter().all(keyspace::Db::is_empty)
    }

    fn has_keys_in(&self, slot: u16) -> bool {
        self.engine.core.keys_in_slot(slot) > 0
    }

    fn send_buffer(&self, link: LinkId) -> (usize, usize) {
        let bytes = self.links.output_bytes(link);
        (bytes, bytes)
    }
}
