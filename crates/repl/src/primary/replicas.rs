//! All replicas as their primary sees them, and what clients have announced with `REPLCONF` before they became
//! replicas.

use crate::api::{Action, ReplicaId};
use crate::context::Context;
use crate::mutants::{Mutant, breaks};
use crate::primary::backpressure::Backpressure;
use crate::primary::contact::Contact;
use crate::primary::progress::{ACK_PERIOD_MS, DiskAllowance, Progress};
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::ops::Bound::{Excluded, Unbounded};

/// A primary's replicas, and what clients have announced before they became replicas.
///
/// The *readers* of the stream are the replicas and the archivers. A method ignores archivers unless its name or its
/// comment mentions archivers or readers.
#[derive(Debug, Default)]
pub struct Replicas {
    table: BTreeMap<ReplicaId, Progress>,
    contacts: BTreeMap<ReplicaId, Contact>,
    backpressure: Backpressure,
}

impl Replicas {
    /// Whether there are no replicas.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Whether anybody reads the stream.
    #[inline]
    pub fn has_readers(&self) -> bool {
        !self.table.is_empty()
    }

    /// The number of replicas.
    pub fn len(&self) -> usize {
        self.iter().count()
    }

    /// How long writes have waited for slow replicas in total, milliseconds.
    pub fn backpressure_ms(&self) -> i64 {
        self.backpressure.total_ms()
    }

    /// The replica with this ID.
    pub fn get(&self, id: ReplicaId) -> Option<&Progress> {
        self.reader(id).filter(|reader| !reader.is_archiver())
    }

    /// A replica or an archiver.
    pub fn reader(&self, id: ReplicaId) -> Option<&Progress> {
        self.table.get(&id)
    }

    /// All replicas, the oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.readers().filter(|(_, reader)| !reader.is_archiver())
    }

    /// The archivers, the oldest first.
    pub fn archivers(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.readers().filter(|(_, reader)| reader.is_archiver())
    }

    /// The replicas and the archivers, the oldest first.
    pub fn readers(&self) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.table.iter().map(|(id, progress)| (*id, progress))
    }

    /// Whether any replica may need the Pub/Sub messages in the stream. A replica does unless it has reported that it
    /// has no listeners.
    pub fn have_listeners(&self) -> bool {
        let lacks_them = |id| self.contact(id).is_some_and(|contact| contact.lacks_listeners);
        self.readers().any(|(id, reader)| !reader.is_archiver() && !lacks_them(id))
    }

    /// What a client has announced with `REPLCONF`.
    pub fn contact(&self, id: ReplicaId) -> Option<&Contact> {
        self.contacts.get(&id)
    }

    /// How many replicas have acknowledged within `max_lag_s` seconds. The limit is exact to the millisecond, because
    /// it bounds the writes that a partition can lose. Healthy replicas acknowledge once a second, so the limit is at
    /// least one and a half seconds.
    pub fn good(&self, now_ms: i64, max_lag_s: i64) -> usize {
        let max_lag_ms = (max_lag_s * 1000).max(ACK_PERIOD_MS * 3 / 2);
        self.iter().filter(|(_, r)| r.is_online() && now_ms - r.acknowledged_ms() <= max_lag_ms).count()
    }

    /// The acknowledged offsets of the online replicas. Replicas that have not acknowledged yet are left out.
    pub fn acknowledged(&self) -> impl Iterator<Item = u64> {
        self.iter().filter(|(_, r)| r.has_all(0)).map(|(_, r)| r.acknowledged())
    }

    /// Whether a snapshot is being encoded for a reader, into a file or straight to the reader's socket.
    pub fn is_writing(&self) -> bool {
        self.table.values().any(|r| r.is_transferring() && r.state_name() != "send_bulk")
    }

    /// The number of online replicas that have not acknowledged up to `end`. Nothing waits for a standby, so it does
    /// not count.
    pub(crate) fn lagging(&self, end: u64) -> usize {
        self.iter().filter(|(_, r)| r.is_online() && !r.is_standby() && !r.has_all(end)).count()
    }

    /// The latest link of the replica that is known by this address.
    pub(crate) fn find(&self, ip: &str, port: u16) -> Option<ReplicaId> {
        self.links_at(ip, port).last()
    }

    /// The links with this address that follow the stream and have not been replaced, the oldest first.
    fn links_at(&self, ip: &str, port: u16) -> impl Iterator<Item = ReplicaId> {
        self.iter().map(|(id, _)| id).filter(move |id| {
            let Some(contact) = self.contacts.get(id) else { return false };
            contact.ip() == ip && contact.port == port && !contact.data_only && !contact.is_replaced
        })
    }

    /// A replica's name in log messages.
    pub fn name(&self, id: ReplicaId) -> String {
        self.contacts.get(&id).map_or_else(|| String::from("(unknown)"), |contact| format!("{contact}"))
    }

    /// The readers after `last`, the oldest first.
    #[inline]
    pub(crate) fn readers_after(&self, last: Option<ReplicaId>) -> impl Iterator<Item = (ReplicaId, &Progress)> {
        self.table.range((last.map_or(Unbounded, Excluded), Unbounded)).map(|(id, progress)| (*id, progress))
    }

    #[inline]
    pub(crate) fn readers_mut(&mut self) -> impl Iterator<Item = (ReplicaId, &mut Progress)> {
        self.table.iter_mut().map(|(id, progress)| (*id, progress))
    }

    #[inline]
    pub(crate) fn reader_mut(&mut self, id: ReplicaId) -> Option<&mut Progress> {
        self.table.get_mut(&id)
    }

    pub(crate) fn contact_mut(&mut self, id: ReplicaId) -> Option<&mut Contact> {
        self.contacts.get_mut(&id)
    }

    /// The contact of a client, which is created with `seen_ip` if the client has announced nothing yet.
    pub(crate) fn ensure_contact(&mut self, client: ReplicaId, seen_ip: &str) -> &mut Contact {
        self.contacts.entry(client).or_insert_with(|| Contact { seen_ip: seen_ip.into(), ..Contact::default() })
    }

    pub(crate) fn insert(&mut self, client: ReplicaId, reader: Progress) {
        self.table.insert(client, reader);
        if !breaks(Mutant::TrustsReplacedLink) {
            self.replace_older_links(client);
        }
    }

    /// The older links with this client's address stay marked even if its own link ends first.
    fn replace_older_links(&mut self, client: ReplicaId) {
        let Some(contact) = self.contacts.get(&client) else { return };
        let mut older: Vec<ReplicaId> = self.links_at(contact.ip(), contact.port).collect();
        older.pop();

        for id in older {
            self.contacts.get_mut(&id).expect("the link was found by its contact").is_replaced = true;
        }
    }

    pub(crate) fn forget(&mut self, client: ReplicaId) {
        self.contacts.remove(&client);
        self.table.remove(&client);
    }

    pub(crate) fn set_standby(&mut self, client: ReplicaId, is_standby: bool) {
        if let Some(contact) = self.contacts.get_mut(&client) {
            contact.is_standby = is_standby;
            contact.is_member &= !is_standby;
        }
        if let Some(replica) = self.table.get_mut(&client) {
            replica.set_standby(is_standby);
        }
    }

    /// Whether writes must wait now for the replica that is nearest to its limit.
    #[inline]
    pub(crate) fn apply_backpressure(&mut self, cx: &Context, room: &DiskAllowance, now_ms: i64) -> bool {
        // A replica cannot slow the writers down: they write to its primary.
        if self.is_empty() || cx.stream.is_replica() {
            return false;
        }

        let end = cx.stream.offset();
        let limit = cx.settings.effective_lag_limit();
        let pressure = self.iter().map(|(_, replica)| replica.pressure(&limit, room, end, now_ms)).max().unwrap_or(0);
        self.backpressure.throttle(now_ms, pressure, cx.settings.backpressure_percent)
    }

    pub(crate) fn backpressure_ends_ms(&self) -> i64 {
        self.backpressure.until_ms()
    }

    /// Disconnects all readers.
    pub(crate) fn close_all(&self, cx: &mut Context) {
        cx.actions.extend(self.table.keys().map(|id| Action::CloseReplica(*id)));
    }

    /// Disconnects the replicas whose snapshot has not begun.
    pub(crate) fn close_waiting(&self, cx: &mut Context) {
        let waiting = self.readers().filter(|(_, replica)| replica.is_waiting());
        cx.actions.extend(waiting.map(|(id, _)| Action::CloseReplica(id)));
    }

    /// Disconnects the online replicas that have sent nothing for `repl-timeout`.
    pub(crate) fn close_silent(&self, cx: &mut Context, now_ms: i64) {
        if breaks(Mutant::SilentReplicaStays) {
            return;
        }

        let is_silent =
            |replica: &Progress| replica.is_online() && now_ms - replica.heard_ms() > cx.settings.timeout_ms;
        let silent: Vec<ReplicaId> =
            self.readers().filter(|(_, replica)| is_silent(replica)).map(|(id, _)| id).collect();
        for id in silent {
            let name = self.name(id);
            cx.warn(format!("Disconnecting timedout replica (streaming sync): {name}"));
            cx.actions.push_back(Action::CloseReplica(id));
        }
    }

    /// Sends a keepalive to each replica that waits for its full sync. Such a replica gets no stream, and would
    /// otherwise time out.
    pub(crate) fn keep_waiting_alive(&self, cx: &mut Context) {
        if breaks(Mutant::NoSignsOfLife) {
            return;
        }
        let waiting = self.table.iter().filter(|(_, replica)| replica.is_waiting());
        cx.actions.extend(waiting.map(|(id, _)| Action::KeepAlive(*id)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_counts_as_good_for_as_long_as_it_may_lag() {
        let mut replicas = Replicas::default();
        let id = |number| ReplicaId { number, slot: 0 };
        replicas.table.insert(id(1), Progress::streaming(0, 10_000, false));
        replicas.table.insert(id(2), Progress::waiting(false, 0, 10_000, false));
        for (max_lag_s, after_ms, expected) in [(1, 1500, 1), (1, 1501, 0), (10, 10_000, 1), (10, 10_001, 0)] {
            assert_eq!(replicas.good(10_000 + after_ms, max_lag_s), expected, "{max_lag_s} s, {after_ms} ms");
        }
    }
}
