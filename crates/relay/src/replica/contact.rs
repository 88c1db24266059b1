//! The relay's end of the contact.

use crate::api::{Action, Event, LinkId, Settings};
use crate::links::greeting::{ANSWER_BYTES_MAX, log_in};
use crate::mutants::{Mutant, breaks};
use crate::session::report_wait::ReportWait;
use crate::wire::contact::{BEAT, BEAT_MS, CONTACT_OPTION, LAPSE_MS, LAST_CHANCE_MS, Silence, Tie};
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;

/// The contact is kept for this long without a session's link. Short connections then share one contact link, and after a lapse the
/// primary hears of the new term.
const UNUSED_MS: i64 = 10_000;
/// The last bytes of a dead process can arrive this much later than the end of its replication link.
const LAST_BYTES_MS: i64 = 2 * BEAT_MS;
/// A contact link that has worked is replaced after this many checks without a heartbeat. Other bytes keep the contact
/// up meanwhile, but only the heartbeats show a dead trunk.
const SILENT_CHECKS_MAX: u32 = 16;

/// The contact link.
#[derive(Debug)]
struct Link {
    is_connected: bool,
    /// The replies that are still to come before the beats.
    replies: usize,
    /// The part of a reply that has arrived.
    line: Vec<u8>,
    output: Vec<u8>,
    /// The checks since the link has last brought bytes.
    silent_checks: u32,
}

/// The primary that the relay is in contact with.
#[derive(Debug)]
struct Primary {
    target: HostPort,
    run_id: String,
    silence: Silence,
    /// The primary has tied a link to the present term.
    has_ties: bool,
    /// When the replication link began or ended, unless the primary was heard since. A new link may lead to another
    /// process at the same address.
    stream_change_ms: Option<i64>,
    link: Option<Link>,
    next_check_ms: i64,
    /// When a session last needed the contact.
    used_ms: i64,
}

/// The relay's end of the contact.
#[derive(Debug, Default)]
pub struct Contact {
    term: u64,
    primary: Option<Primary>,
}

impl Contact {
    #[inline]
    pub fn is_idle(&self) -> bool {
        self.primary.is_none()
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    /// The tie for a link that is opened now.
    pub fn tie(&self, settings: &Settings) -> Tie {
        Tie { relay: settings.run_id.clone(), term: self.term, address: settings.address.clone() }
    }

    /// The primary's address and run ID.
    pub fn primary(&self) -> Option<(&HostPort, &str)> {
        self.primary.as_ref().map(|primary| (&primary.target, primary.run_id.as_str()))
    }

    /// Whether the contact is with the process that has this run ID.
    pub fn is_with(&self, run_id: &str) -> bool {
        self.primary().is_some_and(|(_, primary)| primary == run_id)
    }

    /// When this process was last heard, if the contact is with it.
    pub fn heard_ms(&self, run_id: &str) -> Option<i64> {
        self.primary.as_ref().filter(|_| self.is_with(run_id)).map(|primary| primary.silence.heard_ms)
    }

    /// Begins the wait for the report of the process with this run ID.
    pub fn leave(&self, now_ms: i64, run_id: &str) -> ReportWait {
        let is_near_lapse = |primary: &Primary| primary.silence.length_ms(now_ms) >= LAPSE_MS - LAST_CHANCE_MS;
        ReportWait::new(now_ms, self.is_with(run_id) && self.primary.as_ref().is_some_and(is_near_lapse))
    }

    /// When [`Contact::check`] is due.
    #[inline]
    pub fn wake_ms(&self) -> Option<i64> {
        self.primary.as_ref().map(|primary| primary.next_check_ms)
    }

    /// A primary has tied a link to the present term.
    pub fn note_tie(
        &mut self,
        now_ms: i64,
        (target, run_id): (&HostPort, &str),
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) {
        if let Some(primary) = self.primary.as_mut().filter(|primary| primary.run_id == run_id) {
            (primary.has_ties, primary.used_ms) = (true, now_ms);
            primary.target.clone_from(target);
            return self.hear(now_ms);
        }
        self.close_link(actions);
        self.primary = Some(Primary {
            target: target.clone(),
            run_id: run_id.into(),
            silence: Silence::new(now_ms),
            has_ties: true,
            stream_change_ms: None,
            link: None,
            next_check_ms: now_ms + BEAT_MS,
            used_ms: now_ms,
        });
        self.open_link(settings, actions);
    }

    /// The primary has sent bytes of a session, or a busy notice.
    #[inline]
    pub fn hear(&mut self, now_ms: i64) {
        if let Some(primary) = &mut self.primary {
            primary.silence.hear(now_ms);
            primary.stream_change_ms.take_if(|change_ms| now_ms - *change_ms >= LAST_BYTES_MS);
        }
    }

    /// This server's replication link has begun or ended.
    pub fn note_stream_change(&mut self, now_ms: i64) {
        if let Some(primary) = &mut self.primary {
            primary.stream_change_ms = if breaks(Mutant::NewStreamKeepsContact) { None } else { Some(now_ms) };
        }
    }

    /// The replication stream has brought bytes from this server.
    pub fn hear_replication(&mut self, now_ms: i64, source: &HostPort) {
        if let Some(primary) =
            self.primary.as_mut().filter(|primary| primary.target == *source && primary.stream_change_ms.is_none())
        {
            primary.silence.hear_replication(now_ms);
        }
    }

    /// Sends a beat. Returns true if the contact has lapsed, and the caller must then call [`Contact::end_term`]. `is_used` says whether a
    /// session needs the contact.
    pub fn check(&mut self, now_ms: i64, is_used: bool, settings: &Settings, actions: &mut VecDeque<Action>) -> bool {
        let Some(primary) = &mut self.primary else { return false };
        primary.next_check_ms = now_ms + BEAT_MS;
        if is_used {
            primary.used_ms = now_ms;
        } else if now_ms - primary.used_ms >= UNUSED_MS {
            self.end_term(now_ms, actions);
            self.primary = None;
            return false;
        }
        if primary.silence.check(now_ms) {
            if primary.has_ties {
                return true;
            }
            // TCP would wait ever longer between its attempts, so the next check begins a new one.
            primary.silence = Silence::new(now_ms);
            self.close_link(actions);
        } else if primary.link.as_ref().is_some_and(Link::is_dead) {
            self.close_link(actions);
        } else if let Some(link) = &mut primary.link {
            link.silent_checks = link.silent_checks.saturating_add(1);
            if link.output.is_empty() {
                link.output.extend_from_slice(BEAT);
            }
            actions.push_back(Action::Poll(LinkId::Contact));
        } else {
            self.open_link(settings, actions);
        }
        false
    }

    /// Begins the next term. The caller drops the links of this one.
    pub fn end_term(&mut self, now_ms: i64, actions: &mut VecDeque<Action>) {
        self.term += 1;
        self.close_link(actions);
        if let Some(primary) = &mut self.primary {
            (primary.has_ties, primary.silence) = (false, Silence::new(now_ms));
        }
    }

    fn open_link(&mut self, settings: &Settings, actions: &mut VecDeque<Action>) {
        let tie = self.tie(settings).encode();
        let primary = self.primary.as_mut().expect("a link leads to a primary");
        // The link does not begin with `PING`, which would wait for a long script.
        let mut output = Vec::new();
        let replies = 1 + usize::from(log_in(settings, &mut output));
        let words = ["REPLCONF", CONTACT_OPTION, &tie, "primary", &primary.run_id];
        resp::encode_command(&mut output, words.into_iter().map(str::as_bytes));
        primary.link = Some(Link { is_connected: false, replies, line: Vec::new(), output, silent_checks: 0 });
        actions.push_back(Action::Connect(LinkId::Contact, primary.target.clone()));
    }

    fn close_link(&mut self, actions: &mut VecDeque<Action>) {
        if self.primary.as_mut().is_some_and(|primary| primary.link.take().is_some()) {
            actions.push_back(Action::Disconnect(LinkId::Contact));
        }
    }

    fn link(&mut self) -> Option<&mut Link> {
        self.primary.as_mut()?.link.as_mut()
    }

    /// Whether there is something to send over the contact link.
    pub fn has_output(&self) -> bool {
        let link = self.primary.as_ref().and_then(|primary| primary.link.as_ref());
        link.is_some_and(|link| link.is_connected && !link.output.is_empty())
    }

    pub fn take_output(&mut self, out: &mut Vec<u8>) {
        if let Some(link) = self.link() {
            out.append(&mut link.output);
        }
    }

    /// Handles an event of the contact link. Returns true if the primary says that the contact has lapsed.
    pub fn handle(&mut self, now_ms: i64, event: Event, actions: &mut VecDeque<Action>) -> bool {
        let Some(link) = self.link() else { return false };
        match event {
            Event::Connected => link.is_connected = true,
            Event::FromPrimary(bytes) => match link.receive(bytes) {
                Reading::Incomplete => {}
                Reading::Accepted => self.hear(now_ms),
                Reading::Lapsed => return true,
                Reading::Refused => self.close_link(actions),
            },
            Event::NoRoom | Event::LinkLost(_) | Event::TrunkLost(_) => self.close_link(actions),
            Event::FromClient(_) | Event::ClientEnded | Event::ClientGone => unreachable!("this link has no client"),
        }
        false
    }
}

/// What the primary has said over the contact link so far.
enum Reading {
    Incomplete,
    Accepted,
    Lapsed,
    Refused,
}

impl Link {
    fn is_dead(&self) -> bool {
        self.replies == 0 && self.silent_checks >= SILENT_CHECKS_MAX
    }

    /// Only the last reply counts: if the login has failed, that reply is an error too.
    fn receive(&mut self, bytes: &[u8]) -> Reading {
        self.silent_checks = 0;
        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            if self.replies == 0 {
                break;
            }
            if self.line.len() + part.len() > ANSWER_BYTES_MAX {
                return Reading::Refused;
            }
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                let line = core::mem::take(&mut self.line);
                self.replies -= 1;
                if self.replies == 0 && line != b"+OK\r\n" {
                    return if line.starts_with(b"-LAPSED ") { Reading::Lapsed } else { Reading::Refused };
                }
            }
        }
        if self.replies == 0 { Reading::Accepted } else { Reading::Incomplete }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replication link ends at the time 0, and bytes of a session arrive at `bytes_ms`. From then on only a new
    /// replication link to the same address brings data. Returns whether the contact lapses.
    fn lapses_after_bytes_at(bytes_ms: i64) -> bool {
        let settings = Settings::default();
        let target = (String::from("db1"), 6379);
        let mut actions = VecDeque::new();
        let mut contact = Contact::default();

        contact.note_tie(0, (&target, "first process"), &settings, &mut actions);
        contact.note_stream_change(0);
        contact.hear(bytes_ms);

        (1..=40).any(|beat| {
            let now_ms = bytes_ms + beat * BEAT_MS;
            contact.hear_replication(now_ms, &target);
            contact.check(now_ms, true, &settings, &mut actions)
        })
    }

    #[test]
    fn the_last_bytes_of_a_dead_primary_do_not_let_a_new_stream_keep_its_contact() {
        assert!(lapses_after_bytes_at(1));
        assert!(lapses_after_bytes_at(LAST_BYTES_MS - 1));

        // Later bytes come from a process that has outlived the link, so the new stream is its own.
        assert!(!lapses_after_bytes_at(LAST_BYTES_MS));
    }
}
