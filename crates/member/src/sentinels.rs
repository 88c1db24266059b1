//! The sentinels that watch this server, and its replicas, remembered for role discovery at the next start.
//!
//! ```text
//!   a sentinel of ours ── REPLCONF sentinel-hello ──► KnownSentinels ── after each change ──► Action::StoreSentinels
//! ```
//! The hello is the message that sentinels publish, but any client may publish. `REPLCONF sentinel-hello` is limited to users who may also
//! run `REPLICAOF`, so a forged hello gains them nothing. Other products' sentinels do not send the command, and are not remembered.
//!
//! The file is text, and safe to delete: the next start then asks nobody. It also records the offset of a clean stop.

use crate::api::{Action, HostPort};
use crate::context::Context;
use base::restart_timers::Timer;
use repl::mutants::{Mutant, breaks};
use std::collections::BTreeMap;
use std::fmt::Write;

const KEPT_MS: i64 = Timer::ForgetPeer.ms();
const SILENT_MS: i64 = Timer::SentinelNameChange.ms();
/// The most sentinels that are remembered.
const SENTINELS_MAX: usize = 64;
const REPLICAS_MAX: usize = 256;

const FIRST_LINE: &str =
    "# The sentinels that watched this server, and its replicas. Rekindle asks them at its next start. Safe to delete.";

/// The line of a server that stopped cleanly.
const STOPPED: &str = "stopped-properly";

/// The line that says how many of the listed replicas were connected at once. Earlier releases skip it as a comment.
const AT_ONCE: &str = "# replicas-at-once ";

/// The line with [`KnownSentinels::primary`]. Earlier releases skip it as a comment.
const PRIMARY: &str = "# primary ";

/// What the last run of a server stored.
#[derive(Debug, Default)]
pub enum Recalled {
    /// Nothing: no sentinel watched it.
    #[default]
    Nothing,
    /// The sentinels and replicas that the last run knew.
    Known(KnownSentinels),
    /// A file that cannot be read. So the server was watched, and does not know by whom.
    Unreadable,
}

/// The known sentinels, and whether their file is current.
#[derive(Debug, Default)]
pub(crate) struct Sentinels {
    known: KnownSentinels,
    /// Something changed since the file was last written.
    is_changed: bool,
    /// A thread is writing the file.
    is_storing: bool,
    /// Until this time, a restarted replica assumes that its sentinels still watch it.
    expected_until_ms: i64,
    /// The configuration made the server a primary at its start, and may do so again at the next one.
    started_as_primary: bool,
    /// The server has been its group's primary, and no operator has given it a role since.
    has_led: bool,
    /// In this run, a sentinel has told of a primary that a failover has promoted.
    knows_of_failover: bool,
}

impl Sentinels {
    pub fn known(&self) -> &KnownSentinels {
        &self.known
    }

    /// Continues with what the last run stored. A replica may be promoted before its sentinels have introduced themselves again.
    pub fn recall(&mut self, known: KnownSentinels, is_replica: bool) {
        // A server that has lost its folder can go only by its configuration.
        let was_primary = !is_replica && (known.is_empty() || known.replicas_at_once() > 0);
        self.has_led = was_primary || known.primary.is_some();

        self.known = known;
        self.started_as_primary = !is_replica;
        if is_replica {
            self.known.replicas.clear();
            self.known.at_once = AtOnce::default();
        }
    }

    /// Called when the server begins to serve. Returns the offset of the last run's clean stop, and removes it from the file, where it
    /// would be taken for a clean stop of this run.
    pub fn begin_to_serve(&mut self, now_ms: i64, cx: &mut Context) -> Option<u64> {
        // Assume that the sentinels still watch this replica.
        // They need a moment to reconnect, and the replica's first request to its primary does not wait for them.
        if cx.node.is_replica() && !self.known.sentinels.is_empty() {
            self.expected_until_ms = now_ms + Timer::SentinelsReturn.ms();
            cx.node.watch(true);
        }
        let stopped_at = self.known.stopped_at.take();
        self.is_changed |= stopped_at.is_some();
        stopped_at
    }

    pub fn are_expected(&self, now_ms: i64) -> bool {
        now_ms < self.expected_until_ms
    }

    pub fn hear(&mut self, now_ms: i64, cx: &Context, name: &str, run_id: &str, address: HostPort) {
        let replicas = connected_replicas(cx);
        self.has_led |= !replicas.is_empty();
        self.is_changed |= self.known.hear(name, run_id, address, replicas, now_ms);

        // The file of a demoted primary may be read-only. Its next start must then ask again, and may follow this server.
        if let Some(primary) = cx.node.primary()
            && self.started_as_primary
            && !breaks(Mutant::ForgetsWhomToFollow)
        {
            self.is_changed |= self.known.add_replica(primary.clone(), now_ms);
        }
    }

    /// A sentinel with this `name` for the primary has said where that is. `config_epoch` is 0 until a failover.
    ///
    /// Sentinels that have lost their files may later name a former primary. What it notes here leads them to its
    /// successor. Any other replica notes nothing: files that name it mean that an operator is about to promote it.
    pub fn note_primary(&mut self, cx: &Context, name: &str, named: HostPort, config_epoch: u64) {
        if self.known.name != name {
            return;
        }

        self.knows_of_failover |= config_epoch > 0;
        let is_successor = |primary: &HostPort| {
            if *primary == named {
                (self.has_led && self.knows_of_failover) || breaks(Mutant::StandbyRedirectsSentinels)
            } else {
                self.known.has_named(primary)
            }
        };
        let confirmed = cx.node.primary().filter(|primary| is_plain(primary) && is_successor(primary));
        if self.known.primary.as_ref() != confirmed {
            self.known.primary = confirmed.cloned();
            self.is_changed = true;
        }
    }

    /// An operator has told the server whom to follow, so it is a replica by choice and not by a failover.
    pub fn note_operators_choice(&mut self) {
        self.has_led = false;
        self.is_changed |= self.known.primary.take().is_some();
    }

    /// A sentinel has shown that it does not know this server. If the server remembers no sentinel either, it is new
    /// to the group, and not a former primary that has lost its folder.
    pub fn note_unlisted(&mut self) {
        self.has_led &= !self.known.is_empty();
    }

    pub fn add_replica(&mut self, now_ms: i64, cx: &Context, replica: HostPort) {
        self.is_changed |= self.known.add_replica(replica, now_ms);
        if !self.known.is_empty() {
            self.is_changed |= self.known.at_once.note(connected_replicas(cx).len(), now_ms);
        }
    }

    /// This server takes over from `old_primary`. The file lists the old primary as a replica before the first write is acknowledged,
    /// because after a crash the server has to ask its sentinels and wait for its replicas.
    pub fn take_over_from(&mut self, now_ms: i64, cx: &mut Context, old_primary: HostPort) {
        self.has_led = true;
        self.add_replica(now_ms, cx, old_primary);
        if self.is_changed && !self.known.is_empty() && !self.is_storing {
            self.store(cx, true);
        }
    }

    /// Forgets all sentinels and replicas. Called when an operator has promoted this server, or removed it from its group.
    pub fn forget(&mut self) {
        self.known = KnownSentinels::default();
        self.has_led = false;
        self.knows_of_failover = false;
        self.is_changed = true;
    }

    /// Records a clean stop in the sentinels' file. The data files hold everything up to `offset`.
    pub fn note_clean_stop(&mut self, cx: &mut Context, offset: u64) {
        if !self.known.sentinels.is_empty() {
            self.known.stopped_at = Some(offset);
            self.store(cx, true);
        }
    }

    /// Has the file written in the background, if it is out of date.
    pub fn store_changes(&mut self, cx: &mut Context) {
        if self.is_changed && !self.is_storing {
            self.is_storing = true;
            self.store(cx, false);
        }
    }

    pub fn stored(&mut self, at_once: bool, is_stored: bool) {
        self.is_storing &= at_once;
        // If a synchronous write has failed, the next tick retries it once, in the background.
        self.is_changed |= at_once && !is_stored;
    }

    fn store(&mut self, cx: &mut Context, at_once: bool) {
        self.is_changed = false;
        cx.push(Action::StoreSentinels { known: self.known.clone(), at_once });
    }
}

/// The addresses of a primary's replicas.
fn connected_replicas(cx: &Context) -> Vec<HostPort> {
    if cx.node.is_replica() {
        return Vec::new();
    }

    let replicas = cx.node.replicas();
    let contacts = replicas.iter().filter_map(|(id, _)| replicas.contact(id));
    contacts.filter(|contact| contact.port != 0).map(|c| (c.ip().to_owned(), c.port)).collect()
}

/// The most replicas that were connected at once lately. One that is back under a new address is listed twice, but counts once here.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
struct AtOnce {
    count: usize,
    seen_ms: i64,
}

impl AtOnce {
    /// So many replicas are connected now. Returns whether the count has changed.
    fn note(&mut self, count: usize, now_ms: i64) -> bool {
        let before = self.count;
        if count >= self.count || now_ms >= self.seen_ms + KEPT_MS {
            *self = Self { count, seen_ms: now_ms };
        }
        self.count != before
    }
}

/// The sentinels that watch a server, and the replicas that have followed it.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct KnownSentinels {
    /// The sentinels' name for the primary.
    name: String,
    /// The address of each sentinel and when it was last heard from, by run ID.
    sentinels: BTreeMap<String, (HostPort, i64)>,
    /// When each replica was last connected. A server that started as a primary also lists the primary that it follows.
    replicas: BTreeMap<HostPort, i64>,
    at_once: AtOnce,
    /// The server that this one follows, if a failover has demoted this one and a sentinel has named that one.
    primary: Option<HostPort>,
    /// The server stopped cleanly, and saved its data up to this offset. The value is 0 in files of earlier releases, which lack the
    /// offset.
    stopped_at: Option<u64>,
}

impl KnownSentinels {
    /// A sentinel has introduced itself while these replicas were connected. Returns whether an address has changed.
    fn hear(&mut self, name: &str, run_id: &str, address: HostPort, replicas: Vec<HostPort>, now_ms: i64) -> bool {
        if self.name != name {
            if self.sentinels.values().any(|(_, heard)| now_ms < heard + SILENT_MS) {
                return false;
            }
            *self = Self { name: name.to_owned(), ..Self::default() };
        }
        let before = self.addresses();
        self.sentinels.retain(|_, (_, heard)| now_ms < *heard + KEPT_MS);
        self.replicas.retain(|_, seen| now_ms < *seen + KEPT_MS);
        if self.sentinels.len() < SENTINELS_MAX || self.sentinels.contains_key(run_id) {
            self.sentinels.insert(run_id.to_owned(), (address, now_ms));
        }
        let has_new_count = self.at_once.note(replicas.len(), now_ms);
        for replica in replicas.into_iter().filter(is_plain).take(REPLICAS_MAX) {
            self.replicas.insert(replica, now_ms);
        }
        has_new_count || before != self.addresses()
    }

    /// A replica has connected. Returns whether it is new.
    fn add_replica(&mut self, replica: HostPort, now_ms: i64) -> bool {
        let has_room = self.replicas.len() < REPLICAS_MAX || self.replicas.contains_key(&replica);
        has_room && !self.name.is_empty() && is_plain(&replica) && self.replicas.insert(replica, now_ms).is_none()
    }

    fn addresses(&self) -> (Vec<HostPort>, Vec<HostPort>) {
        (self.sentinels(), self.replicas())
    }

    /// The sentinels' name for the primary.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Where the sentinels are.
    pub(crate) fn sentinels(&self) -> Vec<HostPort> {
        self.sentinels.values().map(|(address, _)| address.clone()).collect()
    }

    /// Where the replicas were.
    pub(crate) fn replicas(&self) -> Vec<HostPort> {
        self.replicas.keys().cloned().collect()
    }

    /// Whether a sentinel has named this address as the primary while the server, a demoted primary, followed it.
    pub(crate) fn has_named(&self, primary: &HostPort) -> bool {
        self.primary.as_ref() == Some(primary)
    }

    /// How many replicas a restarted primary can expect back.
    pub(crate) fn replicas_at_once(&self) -> usize {
        self.at_once.count.min(self.replicas.len())
    }

    /// Whether a sentinel with this name for the primary may be one of this server's.
    pub(crate) fn is_for(&self, name: &str) -> bool {
        self.is_empty() || self.name == name
    }

    /// Whether there is nothing to store.
    pub fn is_empty(&self) -> bool {
        self.name.is_empty()
    }

    /// Whether the server had both sentinels and replicas, so that it may have been replaced.
    pub(crate) fn was_watched_primary(&self) -> bool {
        !self.sentinels.is_empty() && !self.replicas.is_empty()
    }

    /// The text of the file. `own` names the server, so that a copy of the file is ignored on another machine.
    pub fn write(&self, own: &str) -> String {
        let mut text = format!("{FIRST_LINE}\nserver {own}\nname {}\n", self.name);
        for (run_id, ((host, port), _)) in &self.sentinels {
            let _ = writeln!(text, "sentinel {run_id} {host} {port}");
        }
        for (host, port) in self.replicas.keys() {
            let _ = writeln!(text, "replica {host} {port}");
        }
        if self.at_once.count < self.replicas.len() {
            let _ = writeln!(text, "{AT_ONCE}{}", self.at_once.count);
        }
        if let Some((host, port)) = &self.primary {
            let _ = writeln!(text, "{PRIMARY}{host} {port}");
        }
        if let Some(offset) = self.stopped_at {
            let _ = writeln!(text, "{STOPPED} {offset}");
        }
        text
    }

    /// Reads the file of the server `own`. Returns `None` if it is another server's, or a line is damaged.
    pub fn read(text: &str, own: &str, now_ms: i64) -> Option<Self> {
        let mut known = Self::default();
        let mut lines = text.lines().filter(|line| !line.starts_with('#'));
        if lines.next()?.strip_prefix("server ") != Some(own) {
            return None;
        }
        known.name = lines.next()?.strip_prefix("name ").filter(|name| !name.is_empty())?.to_owned();
        let address = |host: &str, port: &str| Some((host.to_owned(), port.parse().ok().filter(|port| *port != 0)?));
        for line in lines {
            match line.split(' ').collect::<Vec<_>>().as_slice() {
                ["sentinel", run_id, host, port] => {
                    known.sentinels.insert((*run_id).to_owned(), (address(host, port)?, now_ms));
                }
                ["replica", host, port] => _ = known.replicas.insert(address(host, port)?, now_ms),
                [STOPPED] => known.stopped_at = Some(0),
                [STOPPED, offset] => known.stopped_at = Some(offset.parse().ok()?),
                _ => return None,
            }
        }

        let at_once = text.lines().find_map(|line| line.strip_prefix(AT_ONCE)?.parse().ok());
        known.at_once = AtOnce { count: at_once.unwrap_or(known.replicas.len()), seen_ms: now_ms };

        let primary = text.lines().find_map(|line| line.strip_prefix(PRIMARY)?.split_once(' '));
        known.primary = primary.and_then(|(host, port)| address(host, port));
        Some(known)
    }
}

/// Whether a host is one word, as every real one is. A replica may announce anything.
fn is_plain((host, _): &HostPort) -> bool {
    !host.is_empty() && host.chars().all(|c| c.is_ascii_graphic())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hear(known: &mut KnownSentinels, sentinel: u16, name: &str, replicas: Vec<HostPort>, now_ms: i64) -> bool {
        known.hear(name, &format!("{sentinel:040}"), (format!("10.0.0.{sentinel}"), 26379), replicas, now_ms)
    }

    fn replica(n: u16) -> HostPort {
        ("10.0.1.1".into(), n)
    }

    #[test]
    fn only_a_new_address_is_a_change() {
        let mut known = KnownSentinels::default();
        assert!(hear(&mut known, 1, "m", vec![], 0));
        assert!(!hear(&mut known, 1, "m", vec![], 10_000));
        assert!(hear(&mut known, 2, "m", vec![], 10_000));
        assert!(hear(&mut known, 1, "m", vec![replica(1)], 20_000));
        // A replica that is away for a moment has still been one.
        assert!(!hear(&mut known, 2, "m", vec![], 30_000));
        assert!(!known.add_replica(replica(1), 40_000) && !KnownSentinels::default().add_replica(replica(1), 0));
        assert_eq!((known.sentinels().len(), known.replicas()), (2, vec![replica(1)]));
    }

    #[test]
    fn a_replica_that_is_back_under_a_new_address_is_expected_once() {
        let mut known = KnownSentinels::default();
        hear(&mut known, 1, "m", vec![replica(1), replica(2)], 0);
        hear(&mut known, 1, "m", vec![replica(1)], 10_000);
        assert_eq!(known.replicas_at_once(), 2, "one that is away may still be promoted");

        hear(&mut known, 1, "m", vec![replica(1), replica(3)], 20_000);
        let read = KnownSentinels::read(&known.write("a:6379"), "a:6379", 0).unwrap();
        assert_eq!((read.replicas().len(), read.replicas_at_once()), (3, 2));
    }

    #[test]
    fn the_released_file_of_a_primary_whose_one_replica_has_moved_is_read() {
        let text = include_str!("../../../tests/fixtures/released/886f1662/moved.sentinels");
        let known = KnownSentinels::read(text, "127.0.0.1:7801", 0).unwrap();
        assert_eq!((known.replicas().len(), known.replicas_at_once()), (2, 1));
    }

    #[test]
    fn the_released_file_of_a_replica_names_its_primary() {
        let text = include_str!("../../../tests/fixtures/released/361c8574/replica.sentinels");
        let known = KnownSentinels::read(text, "127.0.0.1:7801", 0).unwrap();
        assert!(known.has_named(&("127.0.0.1".into(), 7802)));
    }

    #[test]
    fn silent_sentinels_and_absent_replicas_are_forgotten() {
        let mut known = KnownSentinels::default();
        hear(&mut known, 1, "m", vec![replica(1)], 0);
        hear(&mut known, 2, "m", vec![replica(2)], KEPT_MS / 2);
        assert!(hear(&mut known, 2, "m", vec![replica(2)], KEPT_MS));
        assert_eq!((known.sentinels(), known.replicas()), (vec![("10.0.0.2".into(), 26379)], vec![replica(2)]));
    }

    #[test]
    fn another_name_is_believed_when_the_present_one_is_silent() {
        let mut known = KnownSentinels::default();
        hear(&mut known, 1, "m", vec![replica(1)], 0);
        assert!(!hear(&mut known, 2, "other", vec![], SILENT_MS - 1));
        assert_eq!(known.name(), "m");
        assert!(hear(&mut known, 2, "other", vec![], SILENT_MS));
        assert_eq!((known.name(), known.sentinels().len(), known.replicas().len()), ("other", 1, 0));
    }

    #[test]
    fn only_the_server_that_wrote_a_file_reads_it() {
        let mut known = KnownSentinels::default();
        for n in 1..4 {
            hear(&mut known, n, "my master", vec![replica(n)], 7);
        }
        known.stopped_at = Some(500);
        known.primary = Some(replica(2));
        let text = known.write("a:6379");
        assert_eq!(KnownSentinels::read(&text, "a:6379", 7), Some(known));
        assert_eq!((KnownSentinels::read(&text, "a:6380", 7), KnownSentinels::read(&text, "b:6379", 7)), (None, None));
        for bad in ["", "server a:6379", "name ", "name m\nreplica h", "name m\nreplica h 0"] {
            assert_eq!(KnownSentinels::read(&format!("server a:6379\n{bad}"), "a:6379", 7), None, "{bad:?}");
        }
        // A file that was cut off by a crash or an edit is either read or refused, and never causes a panic.
        for cut in 0..text.len() {
            KnownSentinels::read(&text[..cut], "a:6379", 7);
        }
    }
}
