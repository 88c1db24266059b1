//! The link over which a proxy asks one machine for its [`Whereabouts`].

use crate::api::{Action, Event, LinkId, Settings};
use crate::links::greeting::{ANSWER_BYTES_MAX, line_of, log_in, shown};
use crate::proxy::news::News;
use crate::proxy::reach::Reach;
use crate::wire::introduction::OUTDATED_SERVER;
use crate::wire::question::Question;
use crate::wire::whereabouts::{NO_PROXY, Whereabouts};
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use base::HostPort;
use resp::Value;

/// A link that owes an answer for this long is replaced. TCP would wait ever longer between its attempts, and a NAT may
/// have forgotten the link.
const DEAD_MS: i64 = 1000;
/// The same for a new link, which needs several round trips.
const DEAD_AT_FIRST_MS: i64 = 3000;
/// The pause after a refusal, which each server writes to its `ACL LOG`.
const REFUSED_MS: i64 = 1000;

/// What a machine has last said.
#[derive(Debug)]
pub enum Word {
    /// It has not been asked for a while.
    Nothing,
    Answer(Whereabouts),
    /// It is reading its files, so the way to it works.
    Loading,
    /// It could not be asked.
    Failure(String),
    /// It will refuse the proxy until an operator acts.
    Refusal(String),
}

#[derive(Debug, Default)]
struct Link {
    is_connected: bool,
    /// The reply to `AUTH` is still to come.
    logs_in: bool,
    is_asking: bool,
    has_answered: bool,
    input: Vec<u8>,
    output: Vec<u8>,
}

#[derive(Debug)]
pub struct Watch {
    id: LinkId,
    address: HostPort,
    link: Option<Link>,
    asked_ms: Option<i64>,
    heard_ms: i64,
    word: Word,
    /// The last question.
    question: Question,
    reach: Reach,
    /// A question has failed or was answered, and [`Watch::review_reach`] has not seen that.
    has_outcome: bool,
}

impl Watch {
    pub fn new(now_ms: i64, index: usize, address: HostPort) -> Self {
        Self {
            id: LinkId::Watch(index),
            address,
            link: None,
            asked_ms: None,
            heard_ms: now_ms,
            word: Word::Nothing,
            question: Question::default(),
            reach: Reach::Fine,
            has_outcome: false,
        }
    }

    pub fn address(&self) -> &HostPort {
        &self.address
    }

    pub fn word(&self) -> &Word {
        &self.word
    }

    /// When the machine last answered.
    pub fn heard_ms(&self) -> i64 {
        self.heard_ms
    }

    /// When the question left that is still unanswered.
    pub fn asking_since_ms(&self) -> Option<i64> {
        if self.link.as_ref()?.is_asking { self.asked_ms } else { None }
    }

    /// The proxy has stalled, so the machine's answer may be waiting unread.
    pub fn excuse(&mut self, now_ms: i64) {
        self.heard_ms = now_ms;
        if self.asking_since_ms().is_some() {
            self.asked_ms = Some(now_ms);
        }
    }

    /// The question that the machine has just answered.
    pub fn take_question(&mut self) -> Question {
        core::mem::take(&mut self.question)
    }

    /// Whether the operator has been told that the machine is out of reach.
    pub fn is_lost(&self) -> bool {
        self.reach == Reach::Lost
    }

    /// Counts the outcome of the last question, and tells the operator of a change. See [`Reach::after_failure`] for `counts`.
    pub fn review_reach(&mut self, now_ms: i64, counts: bool, actions: &mut VecDeque<Action>) {
        if !core::mem::take(&mut self.has_outcome) {
            return;
        }

        let was_lost = self.is_lost();
        let failure = if let Word::Failure(why) | Word::Refusal(why) = &self.word { Some(why) } else { None };
        self.reach = if failure.is_some() { self.reach.after_failure(now_ms, counts) } else { Reach::Fine };
        if self.is_lost() != was_lost {
            actions.push_back(Action::Reach(self.address.clone(), failure.cloned()));
        }
    }

    /// Rule 29: asks a machine that is not the primary, if its turn has come. In between it has no link, unless that `lingers`.
    pub fn try_now_and_then(
        &mut self,
        now_ms: i64,
        lingers: bool,
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) {
        if let Some(since_ms) = self.asking_since_ms() {
            if now_ms - since_ms >= DEAD_AT_FIRST_MS {
                self.end(silence(), actions);
            }
        } else if self.asked_ms.is_none_or(|asked_ms| now_ms - asked_ms >= self.reach.period_ms()) {
            self.send(now_ms, Question::default(), settings, actions);
        } else if !lingers {
            self.end(Word::Nothing, actions);
        }
    }

    /// Asks if the last question is `period_ms` old, or if a fence of the `news` cannot wait. Returns when the next call is due.
    pub fn ask(
        &mut self,
        (now_ms, period_ms): (i64, i64),
        news: Option<&News>,
        settings: &Settings,
        actions: &mut VecDeque<Action>,
    ) -> i64 {
        let has_answered = self.link.as_ref().is_some_and(|link| link.has_answered);
        let pause_ms = match self.word {
            _ if self.asking_since_ms().is_some() && has_answered => DEAD_MS,
            _ if self.asking_since_ms().is_some() => DEAD_AT_FIRST_MS,
            Word::Answer(_) if news.is_some_and(|news| news.fences.has_urgent(now_ms)) => 0,
            Word::Refusal(_) => REFUSED_MS,
            Word::Nothing | Word::Answer(_) | Word::Loading | Word::Failure(_) => period_ms,
        };
        if let Some(due_ms) = self.asked_ms.map(|asked_ms| asked_ms + pause_ms).filter(|due_ms| now_ms < *due_ms) {
            return due_ms;
        }

        if self.asking_since_ms().is_some() {
            self.end(silence(), actions);
        }
        self.send(now_ms, news.map(|news| news.question(now_ms)).unwrap_or_default(), settings, actions);
        now_ms + period_ms
    }

    fn send(&mut self, now_ms: i64, question: Question, settings: &Settings, actions: &mut VecDeque<Action>) {
        if self.link.is_none() {
            self.link = Some(Link::default());
            actions.push_back(Action::Connect(self.id, self.address.clone()));
        }

        // No `PING` comes first, since that would wait for a long script. Each question logs in anew, as each new session
        // does, so a password that was withdrawn shows at once.
        let link = self.link.as_mut().expect("it was just opened");
        link.logs_in = log_in(settings, &mut link.output);
        question.encode(&mut link.output);
        self.question = question;
        link.is_asking = true;
        self.asked_ms = Some(now_ms);
        actions.push_back(Action::Poll(self.id));
    }

    /// Closes the link, if there is one.
    pub fn end(&mut self, word: Word, actions: &mut VecDeque<Action>) {
        self.has_outcome = !matches!(word, Word::Nothing);
        self.word = word;
        if self.link.take().is_some() {
            actions.push_back(Action::Disconnect(self.id));
        }
    }

    pub fn has_output(&self) -> bool {
        self.link.as_ref().is_some_and(|link| link.is_connected && !link.output.is_empty())
    }

    pub fn take_output(&mut self, out: &mut Vec<u8>) {
        if let Some(link) = &mut self.link {
            out.append(&mut link.output);
        }
    }

    /// Handles an event of the link. Returns whether a new answer has come.
    pub fn handle(&mut self, now_ms: i64, event: Event, settings: &Settings, actions: &mut VecDeque<Action>) -> bool {
        let Some(link) = &mut self.link else { return false };
        let word = match event {
            Event::Connected => {
                link.is_connected = true;
                None
            }
            Event::FromPrimary(bytes) => link.receive(bytes, settings),
            Event::NoRoom => Some(Word::Failure("the proxy has reached maxclients".into())),
            Event::LinkLost(why) | Event::TrunkLost(why) => Some(Word::Failure(base::text::as_line(why).into())),
            Event::FromClient(_) | Event::ClientEnded | Event::ClientGone => unreachable!("this link has no client"),
        };

        match word {
            Some(word @ Word::Answer(_)) => {
                self.word = word;
                self.heard_ms = now_ms;
                self.has_outcome = true;
                return true;
            }
            Some(word @ (Word::Nothing | Word::Loading | Word::Failure(_) | Word::Refusal(_))) => {
                self.end(word, actions)
            }
            None => {}
        }
        false
    }
}

impl Link {
    fn receive(&mut self, bytes: &[u8], settings: &Settings) -> Option<Word> {
        self.input.extend_from_slice(bytes);
        loop {
            let (reply, len) = match resp::parse_value(&self.input) {
                Ok(Some(whole)) => whole,
                Ok(None) if self.input.len() <= ANSWER_BYTES_MAX => return None,
                Ok(None) | Err(_) => return Some(Word::Failure("its answer is not RESP".into())),
            };
            self.input.drain(..len);

            let is_login = core::mem::take(&mut self.logs_in);
            if let Value::Error(error) = &reply {
                return Some(refusal(error, settings));
            }
            if !is_login {
                self.is_asking = false;
                self.has_answered = true;
                self.input.clear();
                return Some(answer(&reply, settings));
            }
        }
    }
}

fn silence() -> Word {
    Word::Failure("it does not answer".into())
}

fn answer(reply: &Value, settings: &Settings) -> Word {
    match Whereabouts::parse(reply) {
        Some(found) if settings.group_name.as_ref().is_some_and(|name| *name != found.group_name) => {
            Word::Refusal(format!("it belongs to another group, whose name is '{}'", found.group_name))
        }
        Some(found) => Word::Answer(found),
        None => Word::Failure(format!("CLIENT RELAY gets {}", shown(line_of(reply)))),
    }
}

fn refusal(error: &[u8], settings: &Settings) -> Word {
    let user = base::text::as_word(&settings.user);
    if error.starts_with(b"WRONGPASS") || error.starts_with(b"NOAUTH") {
        Word::Refusal(format!(
            "it refuses the password of the user {user}, so run `rekindle group found` if the group is new, or else update the proxy's directory"
        ))
    } else if error.starts_with(b"LOADING") {
        Word::Loading
    } else if error.starts_with(b"NOPERM") {
        Word::Refusal(format!("the user {user} may not run CLIENT RELAY"))
    } else if error.starts_with(b"ERR unknown subcommand") {
        Word::Refusal(OUTDATED_SERVER.into())
    } else if error.starts_with(NO_PROXY.as_bytes()) {
        Word::Refusal("its group has shards, which a proxy cannot serve: use a cluster client".into())
    } else {
        Word::Failure(format!("it answers {}", shown(error)))
    }
}
