//! Matching what arrives on a link with what was asked.
//!
//! A reply belongs to the oldest command without one. If it cannot answer that command, the two sides count
//! differently, perhaps because of a proxy. Each later reply would be misread too, so the connection is made anew.

use crate::api::{LinkId, Reply};
use crate::context::Context;
use crate::links::asked::Asked;
use crate::links::complaints::{self, CONNECTING};
use crate::links::link::Lane;
use crate::links::{Links, group_name, logins};
use crate::view::instance::InstanceId;
use alloc::format;
use alloc::vec::Vec;

/// What has arrived for the other parts.
pub(crate) enum Arrival {
    /// A reply on the command connection of this instance.
    Reply(InstanceId, Asked, Reply),
    /// A message on the channel of hellos.
    Message(Vec<u8>),
    /// The first message of a subscription. If it is a hello, this sentinel has missed the name that precedes it.
    FirstMessage(Vec<u8>),
}

impl Links {
    /// Takes a value from a connection, and acts on what concerns the link itself.
    pub fn receive(&mut self, cx: &mut Context, connection: LinkId, reply: Reply) -> Option<Arrival> {
        let (user, lane) = self.find(connection)?;
        match lane {
            Lane::Command => self.receive_reply(cx, user, reply),
            Lane::PubSub => self.receive_on_pubsub(cx, user, reply),
        }
    }

    fn receive_reply(&mut self, cx: &mut Context, user: InstanceId, reply: Reply) -> Option<Arrival> {
        let link = self.of_mut(user);
        let asked = link.command.pop_asked()?;
        let is_first = link.command.note_received();
        if is_first {
            link.complaints.forget(CONNECTING);
        }

        if !asked.accepts(&reply) {
            let name = &cx.view[user].name;
            cx.log_refusal(format!("a reply of {name} that cannot answer {}: connecting anew", asked.command()));
            self.close(cx, user, Lane::Command);
            cx.touch(user);
            return None;
        }

        match asked {
            // Older sentinels do not know MYID, and a handover logs its own errors.
            Asked::Nothing | Asked::Identity | Asked::Pause(_) | Asked::HandOver(_) => {}
            Asked::RoleChange(command) => complaints::log_errors(cx, user, command, &reply),
            Asked::Group => group_name::check(cx, self, user, Lane::Command, &reply),
            Asked::Auth | Asked::NewLogin => {
                link.complaints.check_reply(cx, user, asked.command(), &reply);
                logins::handle_reply(cx, self, user, asked, &reply);
            }
            Asked::Ping => {
                link.complaints.check_reply(cx, user, asked.command(), &reply);
                if let Reply::Status(text) | Reply::Error(text) = &reply {
                    link.pings.answered(text, cx.now);
                }
            }
            Asked::Subscribe | Asked::Info(_) | Asked::Publish(_) | Asked::PrimaryDown(..) => {
                link.complaints.check_reply(cx, user, asked.command(), &reply);
            }
        }
        Some(Arrival::Reply(user, asked, reply))
    }

    fn receive_on_pubsub(&mut self, cx: &mut Context, user: InstanceId, reply: Reply) -> Option<Arrival> {
        let link = self.of_mut(user);
        link.pubsub_activity = cx.now;

        let Reply::Array(mut items) = reply else {
            // This answers AUTH, INFO or CLIENT SETNAME, or refuses the subscription.
            let asked = link.pubsub.pop_asked();
            if asked == Some(Asked::Group) {
                group_name::check(cx, self, user, Lane::PubSub, &reply);
            } else if asked == Some(Asked::Subscribe) {
                link.complaints.check_reply(cx, user, "SUBSCRIBE", &reply);
                self.close(cx, user, Lane::PubSub);
            }
            return None;
        };

        match items.as_mut_slice() {
            [Reply::Bulk(kind), _, _] if kind == b"subscribe" => {
                link.complaints.forget("SUBSCRIBE");
                link.pubsub.subscribed(cx.now);
                self.touch_users(cx, user);
                None
            }
            [Reply::Bulk(kind), _, Reply::Bulk(message)] if kind == b"message" => {
                let message = core::mem::take(message);
                let is_first = link.pubsub.note_received();
                Some(if is_first { Arrival::FirstMessage(message) } else { Arrival::Message(message) })
            }
            _ => None,
        }
    }
}
