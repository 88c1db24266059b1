//! Opening and closing the connections of a link.

use crate::api::{Action, LinkId, LogLevel};
use crate::context::{Context, NEVER};
use crate::formats::hello::HELLO_CHANNEL;
use crate::links::asked::Asked;
use crate::links::channel::ChannelState;
use crate::links::link::Lane;
use crate::links::{Links, group_name, logins, requests};
use crate::view::instance::{InstanceId, Kind};
use crate::view::options::PING_MS_MIN;
use alloc::format;
use alloc::vec::Vec;
use core::net::IpAddr;

impl Links {
    /// Connects what is not connected. Returns when to look again.
    pub fn reconnect(&mut self, cx: &mut Context, id: InstanceId) -> u64 {
        self.close_if_slow_to_open(cx, id, Lane::Command);
        self.close_if_slow_to_open(cx, id, Lane::PubSub);
        if cx.view[id].addr.port == 0 || !self.of(id).disconnected() {
            return NEVER;
        }

        // An instance that is not down yet may be back at once, and this sentinel must soon hear with what data.
        let period = if cx.view.is_down(id) { cx.periods.ping } else { cx.ping_period(id).min(PING_MS_MIN) };
        self.connect_if_due(cx, id, period);
        self.of(id).connect_deadline(cx.now, period)
    }

    /// Closes a connection that has not become usable within its time limit, and doubles the limit.
    fn close_if_slow_to_open(&mut self, cx: &mut Context, id: InstanceId, lane: Lane) {
        let link = self.of_mut(id);
        if link.channel(lane).times_out_at().is_none_or(|at| cx.now < at) {
            return;
        }

        link.channel_mut(lane).double_limit();
        link.note_failure(lane);
        self.close(cx, id, lane);
        if lane == Lane::Command {
            let cause = "timed out (with `tls-replication yes`, the port must speak TLS)";
            self.of_mut(id).complaints.of_connection(cx, id, cause);
        }
    }

    /// Opens the closed connections of an instance, at most once in each `period`.
    fn connect_if_due(&mut self, cx: &mut Context, id: InstanceId, period: u64) {
        let link = self.of_mut(id);
        let is_closed = link.lanes().any(|lane| link.channel(lane).state() == ChannelState::Closed);
        if !is_closed || link.awaits_name || link.attempt_at.is_some_and(|at| cx.now < at + period) {
            return;
        }

        link.attempt_at = Some(cx.now);
        let host = cx.view[id].addr.host.clone();
        if host.parse::<IpAddr>().is_err() && cx.options.resolve_hostnames {
            // The host may have moved, so its name is resolved for each attempt.
            link.awaits_name = true;
            cx.ask_resolver(&host);
        } else {
            self.connect(cx, id);
        }
    }

    /// The resolver has answered for a name. The instances of that name get an address, and connect if they waited.
    pub fn handle_resolved(&mut self, cx: &mut Context, name: &str, addresses: &[IpAddr]) {
        let named = cx.view.instances().filter(|instance| instance.addr.host == name);
        let named: Vec<InstanceId> = named.map(|instance| instance.id).collect();
        for id in named {
            let addr = &mut cx.view[id].addr;
            if let Some(first) = addresses.first()
                && addr.ip.is_none_or(|ip| !addresses.contains(&ip))
            {
                addr.ip = Some(*first);
            }

            let has_waited = core::mem::take(&mut self.of_mut(id).awaits_name);
            if has_waited {
                self.connect(cx, id);
            }
            cx.touch(id);
        }
    }

    fn connect(&mut self, cx: &mut Context, id: InstanceId) {
        let addr = cx.view[id].addr.clone();
        let Some(first) = addr.ip.or_else(|| cx.look_up(&addr.host).address()) else {
            return self.of_mut(id).complaints.of_connection(cx, id, "its name has no address");
        };

        let address = cx.names.candidate(&addr.host, first, self.of(id).failures());
        for lane in self.of(id).lanes() {
            if self.of(id).channel(lane).state() != ChannelState::Closed {
                continue;
            }

            let connection = LinkId(self.next_connection);
            self.next_connection += 1;
            self.of_mut(id).channel_mut(lane).connect(connection, address, cx.now);
            self.by_connection.insert(connection, (self.by_user[&id], lane));
            cx.out.push(Action::Connect { link: connection, host: addr.host.clone(), address, port: addr.port });
        }
    }

    /// A connection has opened. This sentinel logs in, and finds out whom the connection leads to.
    pub fn handle_opened(&mut self, cx: &mut Context, connection: LinkId, local: IpAddr) {
        let Some((user, lane)) = self.find(connection) else { return };
        let link = self.of_mut(user);
        link.channel_mut(lane).enter(ChannelState::Checking, cx.now);
        if lane == Lane::Command {
            link.local = Some(local);
        }

        logins::log_in(cx, self, user, lane);
        if group_name::checks_names(&cx.options) {
            self.send_on(cx, user, lane, Asked::Group, &["INFO", "server"]);
            cx.touch(user);
        } else {
            self.begin(cx, user, lane);
        }
    }

    /// A connection may be used. This sentinel introduces itself, and asks what it needs to know.
    pub(super) fn begin(&mut self, cx: &mut Context, user: InstanceId, lane: Lane) {
        match lane {
            Lane::Command => self.begin_commands(cx, user),
            Lane::PubSub => {
                // Only the subscription shows that the server accepts this sentinel, so the time limit still runs.
                self.of_mut(user).pubsub.enter(ChannelState::Subscribing, cx.now);
                self.send_client_name(cx, user, lane, "pubsub");
                self.send_on(cx, user, lane, Asked::Subscribe, &["SUBSCRIBE", HELLO_CHANNEL]);
            }
        }
    }

    fn begin_commands(&mut self, cx: &mut Context, user: InstanceId) {
        let new_address = self.of_mut(user).note_success(cx.now);
        self.send_client_name(cx, user, Lane::Command, "cmd");

        for &id in &self.of(user).users {
            if let Some(address) = new_address {
                cx.adopt_address(id, address);
            }
            cx.view[id].hello_at = cx.now;
            if let Some(reports) = cx.view[id].reports_mut() {
                reports.greeted = false;
            }
            cx.want_info(id);
            cx.touch(id);
        }

        // INFO goes first, so that a server's restart is announced before its return.
        requests::ask_info(cx, self, user, 0);
        requests::ping(cx, self, user);
        if matches!(&cx.view[user].kind, Kind::Sentinel(peer) if !peer.verified) {
            self.send(cx, user, Asked::Identity, &["SENTINEL", "MYID"]);
        }
    }

    fn send_client_name(&mut self, cx: &mut Context, user: InstanceId, lane: Lane, suffix: &str) {
        let name = format!("sentinel-{}-{suffix}", &cx.my_id[..8.min(cx.my_id.len())]);
        self.send_on(cx, user, lane, Asked::Nothing, &["CLIENT", "SETNAME", &name]);
    }

    /// Closes a connection that has not shown that it leads into this sentinel's group.
    pub(super) fn reject(&mut self, cx: &mut Context, user: InstanceId, lane: Lane) {
        self.close(cx, user, lane);
        self.of_mut(user).note_failure(lane);
        self.touch_users(cx, user);
    }

    /// Closes the connections that seem open but carry nothing, since the network may have forgotten them. Returns when
    /// to look again.
    pub fn close_if_silent(&mut self, cx: &mut Context, id: InstanceId) -> u64 {
        let mut next = NEVER;
        for lane in [Lane::Command, Lane::PubSub] {
            let Some(due) = self.silent_after(cx, id, lane) else { continue };
            next = next.min(due + 1);
            if cx.now > due {
                self.close(cx, id, lane);
                cx.touch(id);
            }
        }
        next
    }

    /// After which moment an open connection counts as silent, unless something comes.
    fn silent_after(&self, cx: &Context, id: InstanceId, lane: Lane) -> Option<u64> {
        let link = self.of(id);
        let channel = link.channel(lane);
        if channel.state() != ChannelState::Open {
            return None;
        }

        let silent_at = match lane {
            Lane::Command => {
                let waits_since = link.pings.pending_since()?.max(link.pings.last_reply());
                waits_since + cx.options_of(id).down_after_ms / 2
            }
            Lane::PubSub => link.pubsub_activity + cx.periods.publish * 3,
        };
        Some(silent_at.max(channel.since() + cx.periods.min_link_reconnect))
    }

    /// Closes both connections, and forgets how the instance has answered.
    pub fn reset(&mut self, cx: &mut Context, id: InstanceId) {
        self.disconnect(cx, id);
        self.of_mut(id).forget_past(cx.now);
    }

    /// Closes both connections. They are made anew.
    pub fn disconnect(&mut self, cx: &mut Context, id: InstanceId) {
        self.close(cx, id, Lane::Command);
        self.close(cx, id, Lane::PubSub);
        // The resolver's answer may be for another host than the next one.
        self.of_mut(id).awaits_name = false;
        cx.touch(id);
    }

    /// Closes one connection, unless it is closed.
    pub fn close(&mut self, cx: &mut Context, id: InstanceId, lane: Lane) {
        let channel = self.of(id).channel(lane);
        if channel.state() != ChannelState::Closed {
            cx.out.push(Action::Close { link: channel.id() });
            self.note_closed(cx, id, lane);
        }
    }

    /// A connection has failed, or the other side has closed it.
    pub fn handle_closed(&mut self, cx: &mut Context, connection: LinkId, reason: &str) {
        let Some((user, lane)) = self.find(connection) else { return };
        let channel = self.of(user).channel(lane);
        let has_failed = matches!(channel.state(), ChannelState::Opening | ChannelState::Checking);
        let has_received = channel.has_received();
        self.note_closed(cx, user, lane);

        let link = self.of_mut(user);
        if lane == Lane::Command && !has_received {
            link.complaints.of_connection(cx, user, reason);
        }
        if has_failed {
            link.note_failure(lane);
            let event = match lane {
                Lane::Command => "-cmd-link-reconnection",
                Lane::PubSub => "-pubsub-link-reconnection",
            };
            cx.emit_detail(LogLevel::Debug, event, user, &format!("#{reason}"));
        }
        self.touch_users(cx, user);
    }

    fn note_closed(&mut self, cx: &mut Context, id: InstanceId, lane: Lane) {
        let connection = self.of(id).channel(lane).id();
        self.by_connection.remove(&connection);
        self.of_mut(id).channel_mut(lane).enter(ChannelState::Closed, cx.now);

        if lane == Lane::Command
            && let Some(reports) = cx.view[id].reports_mut()
        {
            reports.requests.lost();
        }
    }
}
