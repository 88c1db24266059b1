//! A restarted primary asks its sentinels for its role before it serves.
//!
//! Why: while it was away its sentinels may have made another the primary. Until they reach it and tell it so, it would take
//! writes that are thrown away when it becomes a replica.
//!
//! | who is asked | whom it follows | waits at most |
//! |---|---|---|
//! | those that `sentinel-hint` names | whom more than half of those that name a primary name | [`LIMIT`] |
//! | without it, those that watched it before (`watchers.rs`) | whom more than half of *all* of them name, if that was its replica | [`LIMIT_REMEMBERED`] |
//!
//! The sentinels are asked at once, each by a thread of its own, while the data is being loaded. Until they have answered the
//! start is not over: the server answers as one that loads, which clients wait out. Where they do not decide, it serves as it was
//! configured, since no sentinel may ever be needed to start a server. A server that was never watched asks nobody.
//!
//! Limits: it does not log in to sentinels with a password; such a one counts as silent, and writes wait for it (`watchers.rs`).

use super::EventLoop;
use super::loading::StartData;
use super::log::log;
use super::notes::Note;
use super::watchers::{self, Place, Watchers};
use super::worker::{self, Teller};
use resp::Value;
use std::io::{Read, Write};
use std::net::{IpAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How long the sentinels have to answer.
const LIMIT: Duration = Duration::from_secs(3);
/// The same for those that nobody has named: when all hosts start at once, nobody is there yet.
const LIMIT_REMEMBERED: Duration = Duration::from_secs(1);
/// How long one that could not be reached is left alone.
const RETRY: Duration = Duration::from_millis(100);
/// An answer longer than this is none.
const ANSWER_BYTES_MAX: usize = 4096;

/// The sentinels of this server, and a start that waits for what they say.
#[derive(Default)]
pub struct Asking {
    /// Who watches it, for the next start.
    pub watchers: Watchers,
    /// What they have said at this start, if they were asked.
    pub verdict: Option<Verdict>,
    /// They are asked.
    waiting: Option<Waiting>,
}

/// What is kept while the sentinels are asked.
#[derive(Default)]
struct Waiting {
    /// The data set of the start, once it is there: `Some(None)` where there is none.
    data: Option<Option<Box<StartData>>>,
}

/// Whom to ask for what, and whom to believe.
#[derive(Clone)]
struct Question {
    /// How the log names those who are asked.
    source: &'static str,
    name: String,
    sentinels: Vec<Place>,
    limit: Duration,
    /// How connections to them are encrypted, if they are.
    connector: Option<tls::Connector>,
    /// Only one of these may be followed, and only if a majority of all names it.
    replicas: Option<Vec<Place>>,
}

impl Question {
    /// Whether a server that the sentinels name may be followed.
    fn allows(&self, host: &str, port: u16) -> bool {
        let is_it = |(known, known_port): &Place| {
            *known_port == port
                && (known.eq_ignore_ascii_case(host) || addresses(known).iter().any(|ip| addresses(host).contains(ip)))
        };
        self.replicas.as_ref().is_none_or(|replicas| replicas.iter().any(is_it))
    }
}

/// What a sentinel has said.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Answer {
    /// This server is the primary.
    Ours,
    /// Another one is.
    Other(String, u16),
    /// It names none, and why.
    Nobody(String),
}

/// What the answers come to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The sentinels have agreed that this server is the primary.
    Primary,
    /// They have not said whom they take for it: this server goes on as one.
    Silent,
    /// They name another one, which this server does not know.
    Stranger,
    /// Follow this one.
    Follow(String, u16),
}

/// By what addresses this server may be known.
#[derive(Debug, Clone)]
struct Own {
    ports: Vec<u16>,
    announced: String,
}

impl Own {
    fn is_named_by(&self, host: &str, port: u16) -> bool {
        let same_name = || !self.announced.is_empty() && self.announced.eq_ignore_ascii_case(host);
        self.ports.contains(&port) && (same_name() || addresses(host).into_iter().any(|ip| self.has(ip)))
    }

    /// Whether it is one of this machine's, or what the announced name stands for.
    fn has(&self, ip: IpAddr) -> bool {
        // The system binds a socket to its own addresses only.
        UdpSocket::bind((ip, 0)).is_ok() || addresses(&self.announced).contains(&ip)
    }
}

fn addresses(host: &str) -> Vec<IpAddr> {
    if host.is_empty() {
        return Vec::new();
    }
    (host, 0).to_socket_addrs().map_or(Vec::new(), |all| all.map(|addr| addr.ip()).collect())
}

/// What more than half of `from` sentinels say alike, of those that name anybody.
fn majority(answers: &[Answer], from: usize) -> Option<Answer> {
    let count = |wanted: &Answer| answers.iter().filter(|a| *a == wanted).count();
    let named = |a: &&Answer| !matches!(a, Answer::Nobody(_));
    answers.iter().filter(named).find(|a| count(a) > from / 2).cloned()
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Asks one sentinel, again and again until it answers or the time is up.
fn ask(sentinel: &(String, u16), question: &Question, own: &Own, until: Instant) -> Option<Answer> {
    loop {
        match ask_once(sentinel, question, own, until) {
            Ok(answer) => return Some(answer),
            Err(_) if Instant::now() + RETRY < until => thread::sleep(RETRY),
            Err(_) => return None,
        }
    }
}

fn ask_once((host, port): &(String, u16), question: &Question, own: &Own, until: Instant) -> Result<Answer, String> {
    let rest = || until.checked_duration_since(Instant::now()).filter(|d| !d.is_zero()).ok_or("the time is up");
    let addr = (host.as_str(), *port).to_socket_addrs().map_err(|e| e.to_string())?.next().ok_or("no address")?;
    // A packet that is lost is not waited for until the end.
    let patience = rest()?.min(Duration::from_millis(500));
    let timer = TcpStream::connect_timeout(&addr, patience).map_err(|e| e.to_string())?;
    let plain = timer.try_clone().map_err(|e| e.to_string())?;
    let mut socket: Box<dyn Stream> = match &question.connector {
        Some(connector) => {
            timer.set_read_timeout(Some(rest()?)).map_err(|e| e.to_string())?;
            Box::new(connector.open(plain)?)
        }
        None => Box::new(plain),
    };
    let mut request = Vec::new();
    let words = [&b"SENTINEL"[..], b"get-master-addr-by-name", question.name.as_bytes()];
    resp::encode_command(&mut request, words.into_iter());
    socket.write_all(&request).map_err(|e| e.to_string())?;
    let (mut input, mut part) = (Vec::new(), [0; 512]);
    loop {
        match resp::parse_value(&input) {
            Ok(Some((value, _))) => return Ok(read_answer(&value, own)),
            Ok(None) if input.len() <= ANSWER_BYTES_MAX => {}
            Ok(None) => return Ok(Answer::Nobody("its answer does not end".into())),
            Err(error) => return Ok(Answer::Nobody(error.to_string())),
        }
        timer.set_read_timeout(Some(rest()?)).map_err(|e| e.to_string())?;
        match socket.read(&mut part).map_err(|e| e.to_string())? {
            0 => return Err("it closed the connection".into()),
            n => input.extend_from_slice(&part[..n]),
        }
    }
}

fn read_answer(value: &Value, own: &Own) -> Answer {
    let no_address = || Answer::Nobody("its answer is no address".into());
    let text = |value: &Value| value.as_bytes().map(|b| String::from_utf8_lossy(b).into_owned());
    match value {
        Value::Array(parts) => {
            let host = parts.first().and_then(text).filter(|host| !host.is_empty());
            let port = parts.get(1).and_then(text).and_then(|port| port.parse().ok()).filter(|port| *port != 0);
            match (host, port) {
                (Some(host), Some(port)) if own.is_named_by(&host, port) => Answer::Ours,
                (Some(host), Some(port)) => Answer::Other(host, port),
                _ => no_address(),
            }
        }
        Value::Null => Answer::Nobody("it watches no primary of this name".into()),
        Value::Error(error) => Answer::Nobody(String::from_utf8_lossy(error).into_owned()),
        Value::Simple(_) | Value::Bulk(_) | Value::BigNumber(_) | Value::Verbatim(..) | Value::Int(_) => no_address(),
        Value::Double(_) | Value::Bool(_) | Value::Set(_) | Value::Map(_) | Value::Push(_) => no_address(),
    }
}

/// Asks all sentinels and waits until they have decided or the time is up.
fn find_role(question: &Question, own: &Own) -> Verdict {
    let Question { source, name, sentinels, limit, replicas, .. } = question;
    let until = Instant::now() + *limit;
    let (sender, answers) = channel();
    for sentinel in sentinels {
        let (sentinel, question, own, sender) = (sentinel.clone(), question.clone(), own.clone(), sender.clone());
        let body = move || {
            if let Some(answer) = ask(&sentinel, &question, &own, until) {
                // Nobody listens any more once the others have decided.
                let _ = sender.send((sentinel, answer));
            }
        };
        // One that panics gives no answer.
        if let Err(error) = super::worker::run("rk-hint", body, || {}) {
            log!(Warning, "{source}: can't start a thread to ask a sentinel: {error}");
        }
    }
    drop(sender);
    let mut heard = Vec::new();
    let decided = loop {
        let rest = until.saturating_duration_since(Instant::now());
        match answers.recv_timeout(rest) {
            Ok(((host, port), answer)) => {
                if let Answer::Nobody(why) = &answer {
                    log!(Warning, "{source}: the sentinel {host}:{port} names no primary: {why}");
                }
                heard.push(answer);
            }
            Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => break None,
        }
        let decided = majority(&heard, sentinels.len());
        if decided.is_some() {
            break decided;
        }
    };
    let named = heard.iter().filter(|a| !matches!(a, Answer::Nobody(_))).count();
    let of = format!("{named} of {} sentinels have answered", sentinels.len());
    match decided.or_else(|| majority(&heard, named).filter(|_| replicas.is_none())) {
        Some(Answer::Other(host, port)) if !question.allows(&host, port) => {
            log!(
                Warning,
                "{source}: the primary of '{name}' is {host}:{port} now ({of}), which was no replica of this server: serving as a primary, and taking no writes until a sentinel has had the time to say whom to follow"
            );
            Verdict::Stranger
        }
        Some(Answer::Other(host, port)) => {
            log!(Warning, "{source}: the primary of '{name}' is {host}:{port} now ({of}): becoming its replica");
            Verdict::Follow(host, port)
        }
        Some(_) => {
            log!(Notice, "{source}: this server is the primary of '{name}' ({of})");
            Verdict::Primary
        }
        None if named > 0 => {
            log!(Warning, "{source}: the sentinels do not agree on the primary of '{name}' ({of}): serving as one");
            Verdict::Silent
        }
        None => {
            log!(
                Warning,
                "{source}: no sentinel named the primary of '{name}' within {} s: serving as one",
                limit.as_secs()
            );
            Verdict::Silent
        }
    }
}

impl EventLoop {
    /// At the start of a server that is configured as a primary: asks the sentinels, if there are any to ask.
    pub fn ask_for_role(&mut self) {
        let Some(question) = self.question() else { return };
        let config = &self.engine.config;
        let ports = [config.port.get(), config.tls_port.get(), config.replica_announce_port.get()];
        let ports = ports.into_iter().filter(|port| *port > 0).map(|port| port as u16).collect();
        let own = Own { ports, announced: config.replica_announce_ip.get().to_owned() };
        let (source, name) = (question.source, &question.name);
        log!(Notice, "{source}: asking {} sentinels for the primary of '{name}'", question.sentinels.len());
        let work = move |teller: &Teller| {
            teller.tell(Note::Role(find_role(&question, &own)));
        };
        self.services.loading_since_ms = Some(self.engine.store.now_ms);
        self.services.asking.get_or_insert_default().waiting = Some(Waiting::default());
        self.services.set_gates(&mut self.engine);
        worker::start("rk-hint", self.teller(), work, move |why| {
            log!(Warning, "{source}: the sentinels are not asked, {why}: serving as a primary");
            vec![Note::Role(Verdict::Silent)]
        });
    }

    /// Whom a server that is configured as a primary asks for its role, if anybody.
    fn question(&mut self) -> Option<Question> {
        let connector = self.services.encryption.connector(&self.engine.config);
        let memory = watchers::recall(&self.engine);
        if let Some(memory) = &memory {
            self.services.asking.get_or_insert_default().watchers.memory = memory.clone();
        }
        if let Some((name, sentinels)) = self.engine.config.sentinel_hint.0.clone() {
            return Some(Question {
                source: "sentinel-hint",
                name,
                sentinels,
                limit: LIMIT,
                connector,
                replicas: None,
            });
        }
        let memory = memory?;
        let (name, sentinels, replicas) = (memory.name().to_owned(), memory.sentinels(), memory.replicas());
        let source = "remembered sentinels";
        let wanted = !sentinels.is_empty() && !replicas.is_empty();
        let limit = LIMIT_REMEMBERED;
        wanted.then_some(Question { source, name, sentinels, limit, connector, replicas: Some(replicas) })
    }

    /// The sentinels have said whom to follow, if anybody.
    pub fn role_told(&mut self, verdict: Verdict) {
        let Some(asking) = &mut self.services.asking else { return };
        let Some(waiting) = asking.waiting.take() else { return };
        asking.verdict = Some(verdict.clone());
        if let Verdict::Follow(host, port) = verdict {
            self.services.node.follow(self.engine.steady_ms, host, port);
        }
        self.services.reflect(&mut self.engine);
        if let Some(data) = waiting.data {
            self.begin_to_serve(data);
        }
    }

    /// The data set of the start is there, or there is none: it is served as soon as the role is known.
    pub fn start_data(&mut self, data: Option<Box<StartData>>) {
        match self.services.asking.as_mut().and_then(|asking| asking.waiting.as_mut()) {
            Some(waiting) => {
                waiting.data = Some(data);
                self.services.set_gates(&mut self.engine);
            }
            None => self.begin_to_serve(data),
        }
    }
}

impl Asking {
    /// Whether this server may still be told to follow another.
    pub fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Whether nothing but the sentinels' answers is waited for.
    pub fn is_last(&self) -> bool {
        self.waiting.as_ref().is_some_and(|waiting| waiting.data.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(port: u16) -> Answer {
        Answer::Other("192.0.2.1".into(), port)
    }

    #[test]
    fn more_than_half_decide() {
        let nobody = || Answer::Nobody(String::new());
        for (answers, from, expected) in [
            (vec![], 0, None),
            (vec![nobody()], 0, None),
            (vec![other(1)], 1, Some(other(1))),
            (vec![other(1)], 3, None),
            (vec![other(1), other(1)], 3, Some(other(1))),
            (vec![other(1), other(2)], 2, None),
            (vec![other(1), Answer::Ours], 2, None),
            (vec![other(1), Answer::Ours, Answer::Ours], 3, Some(Answer::Ours)),
            (vec![nobody(), nobody(), other(1)], 1, Some(other(1))),
        ] {
            assert_eq!(majority(&answers, from), expected, "{answers:?} of {from}");
        }
    }

    #[test]
    fn only_a_former_replica_is_followed_unless_the_sentinels_were_named_by_hand() {
        let place = |host: &str, port| (host.to_owned(), port);
        let (name, sentinels, limit) = ("m".to_owned(), Vec::new(), LIMIT);
        let by_hand = Question { source: "sentinel-hint", name, sentinels, limit, connector: None, replicas: None };
        let known = vec![place("127.0.0.1", 6380), place("replica.example", 6379)];
        let remembered = Question { replicas: Some(known), ..by_hand.clone() };
        for (host, port, expected) in [
            ("127.0.0.1", 6380, true),
            ("localhost", 6380, true),
            ("127.0.0.1", 6381, false),
            ("192.0.2.1", 6380, false),
            ("Replica.Example", 6379, true),
        ] {
            assert!(by_hand.allows(host, port));
            assert_eq!(remembered.allows(host, port), expected, "{host}:{port}");
        }
    }

    #[test]
    fn a_server_knows_its_own_addresses() {
        let own = Own { ports: vec![6379, 7000], announced: "192.0.2.7".into() };
        for (host, port, expected) in [
            ("127.0.0.1", 6379, true),
            ("127.0.0.1", 6380, false),
            ("localhost", 6379, true),
            ("192.0.2.7", 7000, true),
            ("192.0.2.8", 7000, false),
        ] {
            assert_eq!(own.is_named_by(host, port), expected, "{host}:{port}");
        }
    }

    #[test]
    fn whatever_a_sentinel_says_is_read() {
        let own = Own { ports: vec![6379], announced: "192.0.2.7".into() };
        let bulk = |text: &str| Value::Bulk(text.into());
        let read = |value| read_answer(&value, &own);
        assert_eq!(read(Value::Array(vec![bulk("192.0.2.7"), bulk("6379")])), Answer::Ours);
        assert_eq!(read(Value::Array(vec![bulk("192.0.2.1"), bulk("1")])), other(1));
        for value in [
            Value::Null,
            Value::Int(1),
            Value::Error(b"NOAUTH".to_vec()),
            Value::Array(vec![]),
            Value::Array(vec![bulk("192.0.2.1")]),
            Value::Array(vec![bulk("192.0.2.1"), bulk("70000")]),
            Value::Array(vec![bulk(""), bulk("1")]),
            Value::Array(vec![bulk("192.0.2.1"), Value::Array(vec![])]),
        ] {
            assert!(matches!(read(value.clone()), Answer::Nobody(_)), "{value:?}");
        }
    }
}
