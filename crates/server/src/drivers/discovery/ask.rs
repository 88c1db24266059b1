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
//! Sentinels that refuse to answer, for want of `sentinel-hint-pass` or a certificate, are there and may have chosen another primary. Then,
//! and whenever the question cannot be asked, writes are refused until the role is confirmed ([`Verdict::Unconfirmed`]).

use crate::EventLoop;
use crate::drivers::discovery::file::{self, Place, Watchers};
use crate::drivers::persistence::loading::StartData;
use crate::notes::Note;
use crate::os::log::log;
use crate::os::worker::{self, Teller};
use resp::Value;
use std::io::{ErrorKind, Read, Write};
use std::net::{IpAddr, Ipv6Addr, SocketAddr, TcpStream, ToSocketAddrs, UdpSocket};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::{Duration, Instant};

/// How long the sentinels have to answer.
const LIMIT: Duration = Duration::from_secs(3);
/// The same for those that nobody has named: when all hosts start at once, nobody is there yet.
const LIMIT_REMEMBERED: Duration = Duration::from_secs(1);
/// How long one that could not be reached is left alone.
const RETRY: Duration = Duration::from_millis(100);
/// How long one attempt to connect may take.
const CONNECT_MAX: Duration = Duration::from_millis(500);
/// The first bytes of a TLS alert.
const TLS_ALERT: &[u8] = b"\x15\x03";
const NEEDS_TLS: &str =
    "it closed the connection without a reply, as a TLS port does for plain text or a missing certificate";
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
    /// The arguments of `AUTH`; none without `sentinel-hint-pass`.
    credentials: Vec<String>,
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
    /// It is running, and refuses the question for this reason.
    Refused(String),
}

impl Answer {
    fn names_primary(&self) -> bool {
        match self {
            Self::Ours | Self::Other(..) => true,
            Self::Nobody(_) | Self::Refused(_) => false,
        }
    }
}

/// Why one attempt brought no answer.
enum Failure {
    /// The sentinel may be down or still starting.
    Unreachable,
    /// It accepted the connection, but not our TLS settings or their absence.
    Handshake(String),
}

impl From<std::io::Error> for Failure {
    fn from(_: std::io::Error) -> Self {
        Self::Unreachable
    }
}

/// What the answers come to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verdict {
    /// The sentinels have agreed that this server is the primary.
    Primary,
    /// They have not said whom they take for it: this server goes on as one.
    Silent,
    /// They could not be asked, although they may be running.
    Unconfirmed,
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
    /// The words of the option `bind`.
    bound: Vec<String>,
}

impl Own {
    fn is_named_by(&self, host: &str, port: u16) -> bool {
        let same_name = || !self.announced.is_empty() && self.announced.eq_ignore_ascii_case(host);
        self.ports.contains(&port) && (same_name() || addresses(host).into_iter().any(|ip| self.has(ip)))
    }

    /// Whether this server listens on it, or the announced name stands for it.
    fn has(&self, ip: IpAddr) -> bool {
        let covers = |word: &String| match word.trim_start_matches('-') {
            "*" | "::*" => true,
            host => addresses(host).iter().any(|bound| *bound == ip || bound.is_unspecified()),
        };
        is_local(ip) && self.bound.iter().any(covers) || addresses(&self.announced).contains(&ip)
    }
}

/// Whether an address belongs to this machine now. Binding to it proves nothing under `ip_nonlocal_bind`, and services may not list the
/// interfaces, so this asks the routes. Connecting a UDP socket sends nothing.
fn is_local(ip: IpAddr) -> bool {
    // IPv4 has no route from a foreign source. IPv6 has, but chooses a destination as the source only if it is local.
    let source = if ip.is_ipv4() { ip } else { Ipv6Addr::UNSPECIFIED.into() };
    let routed =
        UdpSocket::bind((source, 0)).and_then(|socket| socket.connect((ip, 9)).and_then(|()| socket.local_addr()));
    routed.is_ok_and(|source| source.ip() == ip)
}

fn addresses(host: &str) -> Vec<IpAddr> {
    if host.is_empty() {
        return Vec::new();
    }
    (host, 0).to_socket_addrs().map_or(Vec::new(), |all| all.map(|addr| addr.ip().to_canonical()).collect())
}

/// What more than half of `from` sentinels say alike, of those that name anybody.
fn majority(answers: &[Answer], from: usize) -> Option<Answer> {
    let count = |wanted: &Answer| answers.iter().filter(|a| *a == wanted).count();
    answers.iter().filter(|a| a.names_primary()).find(|a| count(a) > from / 2).cloned()
}

trait Stream: Read + Write {}

impl<T: Read + Write> Stream for T {}

/// Asks one sentinel at each of its addresses, again and again until it answers or the time is up.
fn ask((host, port): &Place, question: &Question, own: &Own, until: Instant) -> Option<Answer> {
    let mut refusal = None;
    loop {
        let all: Vec<_> = (host.as_str(), *port).to_socket_addrs().into_iter().flatten().collect();
        // A lost packet, or an address that drops them, must leave time for the others.
        let patience = (question.limit / (2 * all.len().max(1) as u32)).min(CONNECT_MAX);
        for address in all {
            match ask_once(host, address, patience, question, until) {
                Ok(Ok(reply)) => return Some(read_answer(&reply, own)),
                Ok(Err(answer)) => return Some(answer),
                Err(Failure::Handshake(why)) => refusal = Some(Answer::Refused(why)),
                Err(Failure::Unreachable) => {}
            }
        }
        if Instant::now() + 2 * RETRY >= until {
            return refusal;
        }
        thread::sleep(RETRY);
    }
}

/// The reply to the question, or what stands in its place.
fn ask_once(
    host: &str,
    address: SocketAddr,
    patience: Duration,
    question: &Question,
    until: Instant,
) -> Result<Result<Value, Answer>, Failure> {
    let rest = || until.checked_duration_since(Instant::now()).filter(|d| !d.is_zero()).ok_or(Failure::Unreachable);
    let timer = TcpStream::connect_timeout(&address, rest()?.min(patience))?;
    timer.set_read_timeout(Some(rest()?))?;
    let mut socket: Box<dyn Stream> = match &question.connector {
        Some(connector) => {
            Box::new(connector.clone().for_host(host).open(timer.try_clone()?).map_err(Failure::Handshake)?)
        }
        None => Box::new(timer.try_clone()?),
    };
    let mut request = Vec::new();
    let mut logs_in = !question.credentials.is_empty();
    if logs_in {
        let words: Vec<_> = ["AUTH"].into_iter().chain(question.credentials.iter().map(String::as_str)).collect();
        resp::encode_command(&mut request, words.into_iter().map(str::as_bytes));
    }
    let words = [&b"SENTINEL"[..], b"get-master-addr-by-name", question.name.as_bytes()];
    resp::encode_command(&mut request, words.into_iter());
    socket.write_all(&request)?;
    let (mut input, mut part, mut login_error) = (Vec::new(), [0; 512], None);
    loop {
        match resp::parse_value(&input) {
            Ok(Some((value, len))) if std::mem::take(&mut logs_in) => {
                // A sentinel without a password refuses `AUTH`, and answers the question all the same.
                login_error = matches!(value, Value::Error(_)).then_some(value);
                input.drain(..len);
                continue;
            }
            Ok(Some((value @ Value::Error(_), _))) => return Ok(Ok(login_error.unwrap_or(value))),
            Ok(Some((value, _))) => return Ok(Ok(value)),
            Ok(None) if input.len() <= ANSWER_BYTES_MAX => {}
            Ok(None) => return Ok(Err(Answer::Nobody("its answer does not end".into()))),
            Err(_) if input.starts_with(TLS_ALERT) => return Err(Failure::Handshake(NEEDS_TLS.into())),
            Err(error) => return Ok(Err(Answer::Nobody(error.to_string()))),
        }
        timer.set_read_timeout(Some(rest()?))?;
        match socket.read(&mut part) {
            Ok(len @ 1..) => input.extend_from_slice(&part[..len]),
            Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                return Err(error.into());
            }
            // It speaks our protocol, and went down in the middle of its reply.
            Ok(_) | Err(_) if !input.is_empty() => return Err(Failure::Unreachable),
            Ok(_) | Err(_) => {
                return login_error.map(Ok).ok_or_else(|| Failure::Handshake(NEEDS_TLS.into()));
            }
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
        Value::Error(error) => Answer::Refused(base::private::reply_of_peer(error)),
        Value::Simple(_) | Value::Bulk(_) | Value::BigNumber(_) | Value::Verbatim(..) | Value::Int(_) => no_address(),
        Value::Double(_) | Value::Bool(_) | Value::Set(_) | Value::Map(_) | Value::Push(_) => no_address(),
    }
}

/// Asks all sentinels and waits until they have decided or the time is up.
fn find_role(question: &Question, own: &Own) -> Verdict {
    let Question { source, name, sentinels, limit, replicas, .. } = question;
    let until = Instant::now() + *limit;
    let (sender, answers) = channel();
    let mut is_unasked = false;
    for sentinel in sentinels {
        let (sentinel, question, own, sender) = (sentinel.clone(), question.clone(), own.clone(), sender.clone());
        let body = move || {
            if let Some(answer) = ask(&sentinel, &question, &own, until) {
                // Nobody listens any more once the others have decided.
                let _ = sender.send((sentinel, answer));
            }
        };
        // One that panics gives no answer.
        if let Err(error) = crate::os::worker::run("rk-hint", body, || {}) {
            log!(Warning, "{source}: can't start a thread to ask a sentinel: {error}");
            is_unasked = true;
        }
    }
    drop(sender);
    let mut heard = Vec::new();
    let decided = loop {
        let rest = until.saturating_duration_since(Instant::now());
        match answers.recv_timeout(rest) {
            Ok(((host, port), answer)) => {
                match &answer {
                    Answer::Nobody(why) => {
                        log!(Warning, "{source}: the sentinel {host}:{port} names no primary: {why}")
                    }
                    Answer::Refused(why) => {
                        log!(Warning, "{source}: the sentinel {host}:{port} refuses to answer: {why}")
                    }
                    Answer::Ours | Answer::Other(..) => {}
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
    let named = heard.iter().filter(|a| a.names_primary()).count();
    is_unasked |= heard.iter().any(|a| matches!(a, Answer::Refused(_)));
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
        None if is_unasked => {
            log!(
                Warning,
                "{source}: the primary of '{name}' is unknown ({of}). Check sentinel-hint-user, sentinel-hint-pass and tls-replication"
            );
            Verdict::Unconfirmed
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
        let own = Own { ports, announced: config.replica_announce_ip.get().to_owned(), bound: config.bind.0.clone() };
        let (source, name) = (question.source, &question.name);
        log!(Notice, "{source}: asking {} sentinels for the primary of '{name}'", question.sentinels.len());
        let work = move |teller: &Teller| {
            teller.tell(Note::Role(find_role(&question, &own)));
        };
        self.services.loading_since_ms = Some(self.engine.store.now_ms);
        self.services.asking.get_or_insert_default().waiting = Some(Waiting::default());
        self.services.set_gates(&mut self.engine);
        worker::start("rk-hint", self.teller(), work, move |why| {
            log!(Warning, "{source}: the sentinels are not asked, {why}");
            vec![Note::Role(Verdict::Unconfirmed)]
        });
    }

    /// Whom a server that is configured as a primary asks for its role, if anybody.
    fn question(&mut self) -> Option<Question> {
        let connector = self.services.encryption.connector(&self.engine.config);
        let (user, pass) = (self.engine.config.sentinel_hint_user.get(), self.engine.config.sentinel_hint_pass.get());
        let credentials = [user, pass].into_iter().filter(|word| !word.is_empty() && !pass.is_empty());
        let credentials = credentials.map(str::to_owned).collect();
        let memory = file::recall(&self.engine).unwrap_or_else(|file::Unreadable| {
            self.services.asking.get_or_insert_default().verdict = Some(Verdict::Unconfirmed);
            None
        });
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
                credentials,
                replicas: None,
            });
        }
        let memory = memory?;
        let (name, sentinels, replicas) = (memory.name().to_owned(), memory.sentinels(), memory.replicas());
        let source = "remembered sentinels";
        let wanted = !sentinels.is_empty() && !replicas.is_empty();
        let limit = LIMIT_REMEMBERED;
        wanted.then_some(Question { source, name, sentinels, limit, connector, credentials, replicas: Some(replicas) })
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
        let by_hand = Question {
            source: "sentinel-hint",
            name,
            sentinels,
            limit,
            connector: None,
            credentials: Vec::new(),
            replicas: None,
        };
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
        let own = Own { ports: vec![6379, 7000], announced: "192.0.2.7".into(), bound: vec!["*".into()] };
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
    fn another_address_of_this_machine_belongs_to_another_server() {
        let own = Own { ports: vec![6379], announced: String::new(), bound: vec!["127.0.0.2".into(), "-::1".into()] };
        assert!(own.is_named_by("127.0.0.2", 6379) && !own.is_named_by("127.0.0.3", 6379));
    }

    #[test]
    fn whatever_a_sentinel_says_is_read() {
        let own = Own { ports: vec![6379], announced: "192.0.2.7".into(), bound: vec!["*".into()] };
        let bulk = |text: &str| Value::Bulk(text.into());
        let read = |value| read_answer(&value, &own);
        assert_eq!(read(Value::Array(vec![bulk("192.0.2.7"), bulk("6379")])), Answer::Ours);
        assert_eq!(read(Value::Array(vec![bulk("192.0.2.1"), bulk("1")])), other(1));
        assert_eq!(read(Value::Error(b"NOAUTH".to_vec())), Answer::Refused("NOAUTH".into()));
        for value in [
            Value::Null,
            Value::Int(1),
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
