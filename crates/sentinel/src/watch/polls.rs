//! The monitoring half: keeping links up, PING, INFO and hello at their periods, and judging who is down.
//!
//! | what | how often | tighter |
//! |---|---|---|
//! | PING | a tenth of `down-after-milliseconds`, 100 ms at least and 1 s at most, so that silence is found a tenth of it late; while one has no answer: 500 ms | |
//! | INFO | 10 s | 1 s: a primary without replicas, replicas of a primary that is down or failed over, replicas without link, old primaries; 100 ms: the replica being promoted, replicas being pointed at it, a primary that restarted and loads or awaits us; 20 ms: both sides of a hand-over; at once: after connecting, when the primary goes down |
//! | hello | 2 s | 1 s during a fail-over; at once: after connecting and with each new configuration |
//! | asking others about a primary that is down | 1 s | at once when it goes down, then 200 ms for five seconds |
//!
//! In a commit quorum (`quorum.rs`) INFO is asked for each second, each 100 ms while the primary does not commit or answer, and each 20 ms
//! of a candidate that we have just proposed. `NOQUORUM` is no good answer to PING, and a primary without its group's data is down at once.
//!
//! An instance is *subjectively down* (sdown) when it has not answered PING well for `down-after-milliseconds`, when a primary
//! says that it is a replica for that long and two INFO periods more (at once where it follows itself, or a replica of its
//! that says it is the primary: it has handed over by itself; without the two periods where that one has failed, `stranded.rs`),
//! when it restarted and loads for longer than
//! `master-reboot-down-after-period`, or at once when it came back with less than a replica has (`data_loss.rs`). A primary is *objectively down*
//! (odown) when `quorum` sentinels say that it is. After a stall of its own, a sentinel reads its input before it judges (`stall.rs`).

use crate::api::{LogLevel, Reply};
use crate::failover::leader::FailoverStep;
use crate::formats::info::Role;
use crate::links::{Asked, ChannelState, LinkKey};
use crate::sentinel::{NEVER, Sentinel};
use crate::view::instance::{InstanceId, Kind, Replica};
use alloc::format;

/// The shortest period of PING, but for a `down-after-milliseconds` that is shorter itself.
pub(crate) const PING_MS_MIN: u64 = 100;
/// How often in `down-after-milliseconds` an instance is pinged.
const PINGS_UNTIL_DOWN: u64 = 10;
/// INFO while something about an instance is not as it should be.
const INFO_ATTENTIVE_MS: u64 = 1000;
/// INFO while a fail-over waits for what it says.
const INFO_WAITING_MS: u64 = 100;
/// INFO while clients wait for what it says.
const INFO_PAUSED_MS: u64 = 20;
/// For how long a candidate of a commit quorum is asked that often. One that takes longer is fetching data.
const CANDIDACY_MS: u64 = 2000;
/// An INFO without reply for this long is asked for again.
const INFO_PATIENCE_MS: u64 = 5000;

impl Sentinel {
    /// Does all that is due for an instance. Returns when to do so again.
    pub(crate) fn process_instance(&mut self, id: InstanceId) -> u64 {
        // Always:
        let mut next = self.reconnect(id);
        next = next.min(self.send_periodic(id));
        // Only while we trust the clock:
        if self.in_tilt() {
            return next.min(self.shorten_tilt(id));
        }
        // Nor while we have not read what came while we stood still.
        if let Some(until) = self.stall.reads_until(self.now) {
            return next.min(until);
        }
        if matches!(self.at(id).kind, Kind::Sentinel(_)) {
            match self.expire_unverified(id) {
                Some(later) => next = next.min(later),
                None => return NEVER,
            }
        }
        next = next.min(self.check_link(id));
        next = next.min(self.check_subjectively_down(id));
        if self.at(id).is_primary() {
            next = next.min(self.drive_failover(id));
        }
        next
    }

    /// PING, INFO and hello.
    fn send_periodic(&mut self, id: InstanceId) -> u64 {
        if !self.may_send(id) {
            return NEVER;
        }
        let mut next = self.ask_info(id);
        let (period, again) = (self.ping_period(id), self.periods.ping.min(self.owner(id).down_after_ms) / 2);
        let link = self.link(id);
        // One PING without an answer tells as much as many.
        // A new primary answers NOQUORUM until its first commit, which must be seen before it counts as down.
        let is_refused = self.at(id).reports().is_some_and(|reports| reports.cannot_commit);
        let pause = if link.ping_pending_since.is_some() && !is_refused { again } else { period / 2 };
        let due = (link.last_pong + period).max(link.last_ping.map_or(0, |at| at + pause));
        if self.now > due {
            self.send_ping(id);
            next = next.min(self.now + again + 1);
        } else {
            next = next.min(due + 1);
        }
        next.min(self.publish_hello(id))
    }

    /// How often an instance that answers is pinged.
    pub(crate) fn ping_period(&self, id: InstanceId) -> u64 {
        let down_after = self.owner(id).down_after_ms;
        self.periods.ping.min((down_after / PINGS_UNTIL_DOWN).max(PING_MS_MIN)).min(down_after)
    }

    pub(crate) fn send_ping(&mut self, id: InstanceId) {
        self.send(id, false, Asked::Ping, &["PING"]);
        let now = self.now;
        let link = self.link_mut(id);
        link.last_ping = Some(now);
        link.ping_pending_since.get_or_insert(now);
    }

    /// Asks for INFO as soon as possible.
    pub(crate) fn want_info(&mut self, id: InstanceId) {
        if let Some(reports) = self.instances.get_mut(&id).and_then(|i| i.reports_mut()) {
            reports.wanted = true;
            self.touch(id);
        }
    }

    /// Sends INFO if it is due.
    pub(crate) fn ask_info(&mut self, id: InstanceId) -> u64 {
        let Some(reports) = self.at(id).reports() else { return NEVER };
        if let Some(at) = reports.asked_at
            && self.now < at + INFO_PATIENCE_MS
        {
            return at + INFO_PATIENCE_MS;
        }
        let due = match reports.at {
            Some(at) if !reports.wanted => at + self.info_period(id),
            Some(_) | None => self.now,
        }
        .max(reports.not_before);
        if self.now < due {
            return due;
        }
        self.send(id, false, Asked::Info(id), &["INFO"]);
        let now = self.now;
        let reports = self.at_mut(id).reports_mut().expect("checked above");
        reports.asked_at = Some(now);
        reports.wanted = false;
        now + INFO_PATIENCE_MS
    }

    fn info_period(&self, id: InstanceId) -> u64 {
        let tight = match &self.at(id).kind {
            Kind::Primary(_) if self.is_paused(id) => INFO_PAUSED_MS,
            Kind::Primary(p) if p.data_loss.is_open() || p.reports.awaits_sentinels => INFO_WAITING_MS,
            Kind::Primary(p) if p.failover.as_ref().is_some_and(|failover| failover.awaits_load) => INFO_WAITING_MS,
            Kind::Primary(p) if p.reports.role != Role::Primary || p.replicas.is_empty() => INFO_ATTENTIVE_MS,
            Kind::Primary(_) | Kind::Sentinel(_) => NEVER,
            Kind::Replica(replica) => self.info_period_of_replica(id, replica),
        };
        self.periods.info.min(tight).min(self.info_period_in_group(id))
    }

    fn info_period_of_replica(&self, id: InstanceId, replica: &Replica) -> u64 {
        let owner = self.owner(id);
        let promotion_step = owner.failover.as_ref().filter(|f| f.promoted == Some(id)).map(|f| f.step);
        if matches!(promotion_step, Some(FailoverStep::HandOver(_))) {
            return INFO_PAUSED_MS;
        }
        if promotion_step == Some(FailoverStep::WaitPromotion) || replica.reconf.is_under_way() {
            return INFO_WAITING_MS;
        }
        let is_primary_suspect = owner.o_down || owner.failover.is_some() || self.at(self.at(id).owner).s_down;
        let may_need_repair = replica.link_down_ms != 0
            || replica.deposed.is_some()
            || replica.missed_failover
            || replica.reports.role != Role::Replica;
        if is_primary_suspect || may_need_repair { INFO_ATTENTIVE_MS } else { NEVER }
    }

    fn info_period_in_group(&self, id: InstanceId) -> u64 {
        let owner = self.at(id).owner;
        let is_proposed = self.owner(id).failover.as_ref().is_some_and(|f| {
            f.promoted == Some(id) && f.step == FailoverStep::WaitPromotion && self.now < f.step_since + CANDIDACY_MS
        });
        if !self.is_in_group(owner) {
            NEVER
        } else if is_proposed {
            INFO_PAUSED_MS
        } else if self.may_be_electing(owner) {
            INFO_WAITING_MS
        } else {
            INFO_ATTENTIVE_MS
        }
    }

    /// An answer to PING.
    pub(crate) fn handle_pong(&mut self, key: LinkKey, reply: &Reply) {
        let now = self.now;
        let Some(link) = self.links.get_mut(&key) else { return };
        let (Reply::Status(text) | Reply::Error(text)) = reply else { return };
        link.last_pong = now;
        let good = [&b"PONG"[..], b"LOADING", b"MASTERDOWN"].iter().any(|good| text.starts_with(good));
        if good {
            link.last_available = now;
            link.alive_at = link.ping_pending_since.take().unwrap_or(link.alive_at);
        }
        let users = link.users.clone();
        for id in users {
            let Some(instance) = self.instances.get_mut(&id) else { continue };
            if let Kind::Primary(primary) = &mut instance.kind
                && text.starts_with(b"PONG")
            {
                primary.rebooted_at = None;
            }
            if let Some(reports) = instance.reports_mut() {
                reports.cannot_commit = text.starts_with(b"NOQUORUM");
            }
            // A script that never ends makes a server as good as dead; the best that we can do is to end it.
            if text.starts_with(b"BUSY") && instance.s_down && !instance.script_kill_sent {
                instance.script_kill_sent = true;
                self.send(id, false, Asked::Nothing, &["SCRIPT", "KILL"]);
            }
            self.touch(id);
        }
    }

    /// Closes connections that seem open but carry nothing: the network may have forgotten them.
    fn check_link(&mut self, id: InstanceId) -> u64 {
        let (now, key) = (self.now, self.at(id).link);
        let half = self.owner(id).down_after_ms / 2;
        let silent = self.periods.publish * 3;
        let young = self.periods.min_link_reconnect;
        let link = self.link(id);
        let mut next = NEVER;
        let mut close = [false; 2];
        if let (ChannelState::Open, Some(pending)) = (link.command.state, link.ping_pending_since) {
            let due = (link.command.since + young).max(pending + half).max(link.last_pong + half);
            close[0] = now > due;
            next = next.min(due + 1);
        }
        if link.pubsub.state == ChannelState::Open {
            let due = (link.pubsub.since + young).max(link.pubsub_activity + silent);
            close[1] = now > due;
            next = next.min(due + 1);
        }
        for (pubsub, close) in [(false, close[0]), (true, close[1])] {
            if close {
                self.close_channel(key, pubsub);
                self.touch(id);
            }
        }
        next
    }

    /// Decides whether an instance is subjectively down. Returns when to check again.
    fn check_subjectively_down(&mut self, id: InstanceId) -> u64 {
        let mut down_at = self.silence_deadline(id);
        let mut data_lost_until = None;
        let mut is_joining = false;
        if self.at(id).is_primary() {
            down_at = down_at.min(self.wrong_role_deadline(id)).min(self.reboot_deadline(id));
            data_lost_until = self.check_data_loss(id);
            is_joining = self.is_joining(id);
        }
        let down = data_lost_until.is_some() || is_joining || self.now > down_at;
        if down != self.at(id).s_down {
            self.set_subjectively_down(id, down);
        }
        if down { data_lost_until.unwrap_or(NEVER) } else { down_at.saturating_add(1) }
    }

    /// When an instance that does not answer PING counts as down.
    fn silence_deadline(&self, id: InstanceId) -> u64 {
        let link = self.link(id);
        let silent_since = link.ping_pending_since.or_else(|| link.disconnected().then_some(link.last_available));
        silent_since.map_or(NEVER, |since| since + self.owner(id).down_after_ms)
    }

    /// When a primary that reports the role of a replica counts as down.
    fn wrong_role_deadline(&self, id: InstanceId) -> u64 {
        let primary = self.at(id).primary();
        if primary.reports.role != Role::Replica {
            return NEVER;
        }
        // Waiting gains nothing in these cases: clients get errors until they hear of a new primary.
        let wait = if self.handed_over_to(id).is_some() || self.follows_itself(id) {
            0
        } else if self.is_stranded(id) || self.is_in_group(id) {
            primary.down_after_ms
        } else {
            primary.down_after_ms + self.periods.info * 2
        };
        primary.reports.role_since + wait
    }

    /// When a restarted primary that is still loading counts as down.
    fn reboot_deadline(&self, id: InstanceId) -> u64 {
        let primary = self.at(id).primary();
        primary.rebooted_at.map_or(NEVER, |at| at + primary.reboot_down_after_ms)
    }

    /// Records and announces that an instance has gone down or come back.
    fn set_subjectively_down(&mut self, id: InstanceId, down: bool) {
        let now = self.now;
        let instance = self.at_mut(id);
        instance.s_down = down;
        if down {
            instance.s_down_since = Some(now);
        } else {
            instance.script_kill_sent = false;
        }
        self.emit_for(LogLevel::Warning, if down { "+sdown" } else { "-sdown" }, id, "");
        self.announce_return(id);
        let owner = self.at(id).owner;
        self.touch(owner);
        if !down && matches!(&self.at(id).kind, Kind::Replica(r) if r.reports.role != Role::Replica) {
            // The replica reported the wrong role while it counted as down. Its next INFO can start the repair.
            self.want_info(id);
        }
        if down && owner == id {
            // The choice of a replica needs fresh reports, and the last ones may be ten seconds old.
            for replica in self.at(id).primary().replicas.clone() {
                self.want_info(replica);
            }
        }
    }

    /// Do enough sentinels say that the primary is down?
    pub(crate) fn check_objectively_down(&mut self, id: InstanceId) {
        let instance = self.at(id);
        let primary = instance.primary();
        let others = primary.sentinels.values().filter(|s| self.at(**s).peer().primary_down).count();
        let votes = 1 + others;
        let down = instance.s_down && votes >= primary.quorum as usize;
        if down == primary.o_down {
            return;
        }
        let (quorum, now) = (primary.quorum, self.now);
        let primary = self.at_mut(id).primary_mut();
        primary.o_down = down;
        if down {
            primary.o_down_since = Some(now);
            self.emit_for(LogLevel::Warning, "+odown", id, &format!("#quorum {votes}/{quorum}"));
        } else {
            primary.candidacy_at = None;
            self.emit_for(LogLevel::Warning, "-odown", id, "");
        }
    }
}
