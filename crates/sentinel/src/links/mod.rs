//! Links: the connections to each instance, and what was asked on them.
//!
//! A link has up to two connections, its *lanes*. A data server has one for commands and one for Pub/Sub. Another
//! sentinel has only the first, and all primaries that it watches with this sentinel share that link. The link also
//! knows whether its instance answers, so one PING serves all of those primaries.

pub mod asked;
mod channel;
mod complaints;
mod connecting;
pub mod group_name;
pub mod link;
pub mod logins;
pub mod pings;
pub mod receiving;
pub mod requests;
pub mod roster;

use crate::api::{Action, LinkId};
use crate::context::Context;
use crate::links::asked::Asked;
use crate::links::link::{Lane, Link};
use crate::links::logins::Passwords;
use crate::view::View;
use crate::view::instance::InstanceId;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

/// A link in the table of links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LinkKey(u32);

#[derive(Debug, Default)]
pub(crate) struct Links {
    table: BTreeMap<LinkKey, Link>,
    /// The link that each instance uses.
    by_user: BTreeMap<InstanceId, LinkKey>,
    /// The link and the lane of each connection that is not closed.
    by_connection: BTreeMap<LinkId, (LinkKey, Lane)>,
    next_key: u32,
    next_connection: u64,
    passwords: Passwords,
}

impl Links {
    /// The link of an instance.
    pub fn of(&self, id: InstanceId) -> &Link {
        &self.table[&self.by_user[&id]]
    }

    pub fn of_mut(&mut self, id: InstanceId) -> &mut Link {
        self.table.get_mut(&self.by_user[&id]).expect("every instance has a link")
    }

    pub fn passwords(&self) -> &Passwords {
        &self.passwords
    }

    /// The first user of a connection's link, and the connection's lane. A closed connection has neither.
    fn find(&self, connection: LinkId) -> Option<(InstanceId, Lane)> {
        let (key, lane) = self.by_connection.get(&connection)?;
        Some((self.table[key].users[0], *lane))
    }

    /// Gives a new instance a link of its own, which is not connected yet.
    fn add(&mut self, user: InstanceId, has_pubsub: bool, now: u64) {
        let key = LinkKey(self.next_key);
        self.next_key += 1;
        self.table.insert(key, Link::new(user, has_pubsub, now));
        self.by_user.insert(user, key);
    }

    /// Lets a new instance use the link of another instance of the same sentinel.
    fn share(&mut self, user: InstanceId, other: InstanceId) {
        self.by_user.insert(user, self.by_user[&other]);
        self.of_mut(user).users.push(user);
    }

    /// Takes an instance off its link. The link closes with its last user.
    fn release(&mut self, cx: &mut Context, user: InstanceId) {
        if self.of(user).users == [user] {
            self.close(cx, user, Lane::Command);
            self.close(cx, user, Lane::PubSub);
            self.table.remove(&self.by_user[&user]);
        } else {
            self.of_mut(user).users.retain(|other| *other != user);
        }
        self.by_user.remove(&user);
    }

    /// Sends a command on the open command connection.
    pub fn send(&mut self, cx: &mut Context, id: InstanceId, asked: Asked, command: &[&str]) {
        self.send_on(cx, id, Lane::Command, asked, command);
    }

    fn send_on(&mut self, cx: &mut Context, id: InstanceId, lane: Lane, asked: Asked, command: &[&str]) {
        let mut args: Vec<Vec<u8>> = Vec::with_capacity(command.len());
        args.push(cx.options_of(id).name_of(command[0]).as_bytes().to_vec());
        args.extend(command[1..].iter().map(|word| word.as_bytes().to_vec()));

        let link = self.of_mut(id).channel_mut(lane).ask(asked);
        cx.out.push(Action::Send { link, args });
    }

    fn touch_users(&self, cx: &mut Context, id: InstanceId) {
        for user in &self.of(id).users {
            cx.touch(*user);
        }
    }

    pub fn check_invariants(&self, view: &View) {
        let mut users = 0;
        for (key, link) in &self.table {
            assert!(!link.users.is_empty(), "a link goes with its last user");
            for user in &link.users {
                let uses_link = view.get(*user).is_some() && self.by_user.get(user) == Some(key);
                assert!(uses_link, "a link lists only instances that use it");
            }
            users += link.users.len();
        }
        assert!(users == view.instances().len() && users == self.by_user.len(), "each instance is a user of one link");

        for (key, _) in self.by_connection.values() {
            assert!(self.table.contains_key(key), "each connection belongs to a link");
        }
    }
}
