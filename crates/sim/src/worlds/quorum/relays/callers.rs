//! The clients of a relay whose calls change data. They are busy around the faults of the plan, and slow otherwise.

use super::calls::Reply;
use super::{CALLER_IS_OUT_OF_STEP, Surroundings, request};
use crate::quorum::plan::pick;
use crate::quorum::store::{Command, KEYS};
use std::collections::VecDeque;

/// The effects of a padded write still fit a narrow link. Sixteen of them fill the smallest backlog.
const PADDING_BYTES: usize = 1000;
/// The pauses between two pipelines: when a fault strikes, while it lasts, and at other times.
const PAUSES_MS: [i64; 3] = [15, 300, 1500];

/// What a caller sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Habit {
    /// Pipelines of reads, writes and messages, two at a time. Some also choose another database.
    Pipelines,
    /// A pop, sometimes after a write. Or a wait for the end of a stream.
    Pops,
    /// Perhaps `WATCH`, then `BEGIN`, some `QUEUE` and `COMMIT`, each after the reply to the one before.
    Transactions,
}

#[derive(Debug)]
pub struct Caller {
    habit: Habit,
    /// The number of its first call.
    client: Option<u32>,
    /// The requests without a reply, each with its call if it is one.
    unanswered: VecDeque<(Option<u32>, Vec<u8>)>,
    input: Vec<u8>,
    /// How many requests its open transaction has queued.
    queued: Option<usize>,
    db: u64,
    acted_ms: i64,
}

impl Caller {
    pub fn new(habit: Habit) -> Self {
        Self {
            habit,
            client: None,
            unanswered: VecDeque::new(),
            input: Vec::new(),
            queued: None,
            db: 0,
            acted_ms: i64::MIN / 2,
        }
    }

    /// The caller connects again. Returns its first requests.
    pub fn connect(&mut self, around: &mut Surroundings) -> Vec<u8> {
        let old = std::mem::replace(self, Self::new(self.habit));
        if around.relaying().resends && self.habit == Habit::Pipelines && !old.unanswered.is_empty() {
            self.client = old.client;
            self.unanswered = old.unanswered;
            return self.unanswered.iter().flat_map(|(_, request)| request.clone()).collect();
        }
        self.act(around)
    }

    /// How long a caller pauses now.
    pub fn pause_ms(around: &Surroundings) -> i64 {
        let now = around.wire.now;
        let faults = || around.plan.faults.iter();
        if faults().any(|fault| (fault.at.saturating_sub(60)..fault.at + 60).contains(&now)) {
            PAUSES_MS[0]
        } else if faults().any(|fault| (fault.at..fault.at + fault.ms).contains(&now)) {
            PAUSES_MS[1]
        } else {
            PAUSES_MS[2]
        }
    }

    /// The requests that it sends now.
    pub fn act(&mut self, around: &mut Surroundings) -> Vec<u8> {
        let has_room = self.unanswered.len() <= if self.habit == Habit::Pipelines { 3 } else { 0 };
        if !has_room || around.now_ms - self.acted_ms < Self::pause_ms(around) {
            return Vec::new();
        }
        self.acted_ms = around.now_ms;

        let first = self.unanswered.len();
        match self.habit {
            Habit::Pipelines => {
                // An unanswered message closes its session unless it is committed, so there are fewer then.
                let publishes = around.relaying().commits_messages || around.wire.rng.below(4) == 0;
                let names: &[&str] =
                    if publishes { &["GET", "PUT", "PUT", "SAY", "SAY"] } else { &["GET", "PUT", "PUT"] };
                for earlier_calls in 0..=around.wire.rng.below(3) {
                    if earlier_calls > 0 && around.relaying().sets_up_between {
                        self.choose_database();
                    }

                    let name = pick(&mut around.wire.rng, names);
                    self.call(around, name);
                }

                // A client that resends would have to choose its database again.
                if around.wire.rng.below(8) == 0 && !around.relaying().resends {
                    self.choose_database();
                }
            }
            Habit::Pops if around.relaying().waits_and_watches && around.wire.rng.below(3) == 0 => {
                let [number, key] = [u64::MAX, KEYS as u64].map(|bound| around.wire.rng.below(bound).to_string());
                self.unanswered.push_back((None, request(&["TAIL", &number, &key, "$"])));
            }
            Habit::Pops => {
                if around.wire.rng.below(3) == 0 {
                    self.call(around, "PUT");
                }
                self.call(around, "POP");
            }
            Habit::Transactions => self.continue_transaction(around),
        }
        self.unanswered.range(first..).flat_map(|(_, request)| request.clone()).collect()
    }

    fn choose_database(&mut self) {
        self.db += 1;
        self.unanswered.push_back((None, request(&["USE", &self.db.to_string()])));
    }

    fn continue_transaction(&mut self, around: &mut Surroundings) {
        match self.queued {
            None if around.relaying().waits_and_watches && around.wire.rng.below(2) == 0 => {
                let key = around.wire.rng.below(KEYS as u64).to_string();
                self.unanswered.push_back((None, request(&["WATCH", &key])));
            }
            None => {
                self.queued = Some(0);
                self.unanswered.push_back((None, request(&["BEGIN", pick(&mut around.wire.rng, &["0", "1", "1"])])));
            }
            Some(queued) if around.wire.rng.below(3) == 0 => {
                self.queued = Some(queued + 1);
                self.unanswered.push_back((None, request(&["QUEUE"])));
            }
            Some(_) => {
                self.call(around, "COMMIT");
                self.queued = None;
            }
        }
    }

    fn call(&mut self, around: &mut Surroundings, name: &str) {
        let key = around.wire.rng.below(KEYS as u64) as usize;
        let command = match (name, around.wire.rng.below(4)) {
            ("GET", _) => Command::Get(key),
            ("SAY", _) => Command::Publish,
            ("PUT", 0) => Command::SetIfAbsent(key),
            ("PUT", 1) => Command::Set(key),
            _ => Command::Increment(key),
        };
        let number = around.begin_call(command, &mut self.client);

        // A slow link would take the padding for a fault of its own.
        let is_padded = around.plan.backlog_bytes < 1 << 20 && around.wire.bandwidths.iter().all(Option::is_none);
        let padding = if is_padded && around.wire.now < around.plan.heal_at { PADDING_BYTES } else { 0 };
        let [call, padding, db, queued] =
            [number.into(), padding as u64, self.db, self.queued.unwrap_or(0) as u64].map(|number| number.to_string());
        self.unanswered.push_back((Some(number), request(&[name, &call, &padding, &db, &queued])));
    }

    pub fn receive(&mut self, around: &mut Surroundings, replies: &[u8]) {
        self.input.extend_from_slice(replies);
        while let Some(end) = self.input.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.input.drain(..=end).collect();

            // An error is the last reply before the relay closes the session.
            if line.starts_with(b"-") {
                for call in self.unanswered.drain(..).filter_map(|(call, _)| call) {
                    around.deny_call(call);
                }
                continue;
            }

            match (self.unanswered.pop_front(), Reply::parse(&line[..end])) {
                (Some((None, _)), None) if line == b"+OK\r\n" => {}
                (Some((Some(call), _)), Some(reply)) if reply.call == call => around.end_call(reply),
                _ => around.find(CALLER_IS_OUT_OF_STEP),
            }
        }
    }

    /// The session continues on its relay's own server, outside this world. These are the requests that it would run.
    pub fn leave_world(&mut self, around: &mut Surroundings, requests: &[u8]) {
        let unanswered = std::mem::take(&mut self.unanswered);
        let own: Vec<u8> = unanswered.iter().flat_map(|(_, request)| request.clone()).collect();
        let queue = request(&["QUEUE"]);
        let are_queued = |front: &[u8]| front.chunks(queue.len()).all(|request| request == queue);
        // The relay may have put an ID in the place of `$`.
        let is_tail = own.strip_suffix(b"1\r\n$\r\n").is_some_and(|front| requests.starts_with(front));
        if !is_tail && !requests.strip_suffix(&own[..]).is_some_and(are_queued) {
            around.find(CALLER_IS_OUT_OF_STEP);
        }
        for call in unanswered.into_iter().filter_map(|(call, _)| call) {
            around.judge_turn(call);
        }
    }
}
