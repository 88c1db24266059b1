//! The connections that a member makes to other members. They use the credentials, the source address and the encryption of the
//! replication link. Every reply is one line.

use crate::config::Login;
use crate::dispatch::Context;
use crate::io::Peer;
use crate::os::dialer::{self, Age};
use crate::os::log::log;
use crate::os::worker::LoopHandle;
use member::HostPort;
use member::quorum::{Event, Miss};
use net::{ConnId, DataSlot, SendFlags};
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;

/// The maximum length of a member's reply. A longer line closes the link. The answer to a large check has 10 kB.
const LINE_BYTES_MAX: usize = 16 << 10;

/// A peer's name has been resolved for this link.
pub struct Resolved(u64, io::Result<Vec<SocketAddr>>);

/// The request that a reply line answers.
#[derive(Debug)]
enum Awaited {
    Login,
    /// The request with the `group-name`.
    Name,
    /// A request of the member.
    Answer,
    /// `AUTH` on a working link, which keeps its old login if this one is refused.
    NewLogin(Login),
}

#[derive(Debug)]
struct Link {
    address: HostPort,
    /// The resolved address that the link connects to.
    dialed: Option<SocketAddr>,
    conn: Option<ConnId>,
    is_open: bool,
    login: Option<Login>,
    /// The refusal of a new login has been logged.
    is_refusal_logged: bool,
    awaited: VecDeque<Awaited>,
    input: Vec<u8>,
    output: Vec<u8>,
}

/// The connections to the other members.
pub struct Links {
    threads: LoopHandle<Resolved>,
    all: BTreeMap<u64, Link>,
}

fn report(cx: &mut Context, event: Event) {
    cx.handle(member::Event::Quorum(event));
}

fn miss_of(error: &io::Error) -> Miss {
    use io::ErrorKind::{HostUnreachable, NetworkUnreachable, TimedOut};
    if [HostUnreachable, NetworkUnreachable, TimedOut].contains(&error.kind()) { Miss::Silent } else { Miss::Refused }
}

/// Whether this is what the kernel answers for a process that is gone.
fn is_hangup(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
    [BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof].contains(&error.kind())
}

impl Links {
    pub(super) fn new(threads: LoopHandle<Resolved>) -> Self {
        Self { threads, all: BTreeMap::new() }
    }

    pub(super) fn open(&mut self, cx: &mut Context, link: u64, address: HostPort) {
        let login = crate::config::login(cx.engine.config());
        let (mut awaited, mut output) = (VecDeque::new(), Vec::new());
        if let Some(login) = &login {
            login.encode(&mut output);
            awaited.push_back(Awaited::Login);
        }
        if let Some(words) = cx.engine.config().group_name.request() {
            resp::encode_command(&mut output, words.into_iter());
            awaited.push_back(Awaited::Name);
        }
        let (input, literal) = (Vec::new(), dialer::literal(&address));
        let new = Link {
            address: address.clone(),
            dialed: None,
            conn: None,
            is_open: false,
            login,
            is_refusal_logged: false,
            awaited,
            input,
            output,
        };
        self.all.insert(link, new);
        match literal {
            Some(literal) => self.resolved(cx, Resolved(link, Ok(vec![literal]))),
            None => dialer::start(&self.threads, address, Age::Any, move |result| Resolved(link, result)),
        }
    }

    /// Connects to the first address that the peer's name has resolved to.
    pub fn resolved(&mut self, cx: &mut Context, Resolved(number, addresses): Resolved) {
        let Some(link) = self.all.get_mut(&number) else { return };
        let (host, config) = (&link.address.0, cx.engine.config());
        let connector = cx.encryption.connector(config).map(|all| all.for_host(host));
        let address = match addresses {
            Ok(addresses) => addresses[0],
            Err(error) => return self.fail(cx, number, Miss::Unresolved, error.to_string()),
        };
        link.dialed = Some(address);
        match cx.connections.connect(Peer::Voter, address, config.bind_source_addr.0, connector.as_ref()) {
            Ok(conn) => link.conn = Some(conn),
            Err(error) => self.lose(cx, number, Some(error)),
        }
    }

    fn number_of(&self, conn: ConnId) -> Option<u64> {
        self.all.iter().find(|(_, link)| link.conn == Some(conn)).map(|(number, _)| *number)
    }

    /// The connection is made, or could not be.
    pub fn connected(&mut self, cx: &mut Context, conn: ConnId, result: io::Result<()>) {
        let Some(number) = self.number_of(conn) else { return };
        if let Err(error) = result {
            return self.lose(cx, number, Some(error));
        }
        if let Err(error) = cx.connections.connected(conn) {
            log!(Verbose, "Can't set TCP_NODELAY on a link to a voter: {error}");
        }
        self.all.get_mut(&number).expect("it was just found").is_open = true;
        self.flush(cx, conn);
    }

    /// Sends a request. The output needs no limit, because the member has few requests outstanding on a link.
    pub(super) fn send(&mut self, cx: &mut Context, number: u64, words: &[String]) {
        let Some(link) = self.all.get_mut(&number) else { return };
        resp::encode_command(&mut link.output, words.iter().map(String::as_bytes));
        link.awaited.push_back(Awaited::Answer);
        if let Some(conn) = link.conn {
            self.flush(cx, conn);
        }
    }

    /// Logs in again on each open link that has another login.
    pub fn renew_login(&mut self, cx: &mut Context, login: &Login) {
        let mut renewed = Vec::new();
        for link in self.all.values_mut().filter(|link| link.is_open && link.login.as_ref() != Some(login)) {
            if link.awaited.iter().all(|awaited| matches!(awaited, Awaited::Answer)) {
                link.output.extend(login.in_place_of(&link.login));
                link.awaited.push_back(Awaited::NewLogin(login.clone()));
                renewed.extend(link.conn);
            }
        }
        for conn in renewed {
            self.flush(cx, conn);
        }
    }

    /// Sends what is queued, unless a send is under way.
    pub fn flush(&mut self, cx: &mut Context, id: ConnId) {
        let link = self.all.values_mut().find(|link| link.conn == Some(id) && link.is_open && !link.output.is_empty());
        let Some(link) = link else { return };

        match cx.connections.get_mut(id).filter(|conn| !conn.is_sending()) {
            Some(conn) => {
                let output = std::mem::replace(&mut link.output, conn.take_spare());
                cx.connections.send(id, output, SendFlags { quiet: true, more: false });
            }
            None => cx.connections.net_mut().want_completions(),
        }
    }

    /// Reports each line that has arrived.
    pub fn received(&mut self, cx: &mut Context, conn: ConnId, slot: DataSlot) {
        let Some(number) = self.number_of(conn) else { return };
        let link = self.all.get_mut(&number).expect("it was just found");
        link.input.extend_from_slice(cx.connections.net().data(slot));
        let mut at = 0;
        while let Some(len) = link.input[at..].iter().position(|byte| *byte == b'\n') {
            let line = link.input[at..at + len].trim_ascii_end().to_vec();
            at += len + 1;
            let shown = || base::private::reply_of_peer(&line[..line.len().min(200)]).escape_debug().to_string();
            let error = line.strip_prefix(b"-");
            match link.awaited.pop_front() {
                Some(Awaited::Login) if error.is_some() => {
                    return self.fail(
                        cx,
                        number,
                        Miss::Refused,
                        format!("AUTH gets {} (check masterauth and masteruser)", shown()),
                    );
                }
                Some(Awaited::Name) if !error.is_none_or(base::group_name::is_unknown_request) => {
                    self.avoid(number);
                    return self.fail(cx, number, Miss::OtherId, format!("REPLCONF group-name gets {}", shown()));
                }
                Some(Awaited::Login | Awaited::Name) => {}
                Some(Awaited::NewLogin(login)) if error.is_none() => {
                    (link.login, link.is_refusal_logged) = (Some(login), false);
                }
                Some(Awaited::NewLogin(_)) => {
                    if !std::mem::replace(&mut link.is_refusal_logged, true) {
                        let (host, port) = &link.address;
                        log!(
                            Warning,
                            "Commit quorum: {host}:{port} refuses the new login, so the link keeps the old one: {}",
                            shown()
                        );
                    }
                }
                Some(Awaited::Answer) | None => report(cx, Event::Answered { link: number, line }),
            }
        }
        link.input.drain(..at);
        if link.input.len() > LINE_BYTES_MAX {
            self.fail(cx, number, Miss::Refused, "its reply does not end".into());
        }
    }

    /// The peer has closed a connection, or it broke.
    pub fn lost(&mut self, cx: &mut Context, conn: ConnId, error: Option<io::Error>) {
        match self.number_of(conn) {
            Some(number) => self.lose(cx, number, error),
            None => cx.discard(conn),
        }
    }

    /// Makes the next link to the same host name prefer another address.
    pub(super) fn avoid(&self, number: u64) {
        if let Some(Link { address, dialed: Some(dialed), .. }) = self.all.get(&number) {
            dialer::avoid(address, *dialed);
        }
    }

    pub(super) fn close(&mut self, cx: &mut Context, number: u64) {
        if self.all.get(&number).is_some_and(|link| !link.is_open) {
            self.avoid(number);
        }
        if let Some(conn) = self.all.remove(&number).and_then(|link| link.conn) {
            cx.discard(conn);
        }
    }

    /// This server gives a link up.
    fn fail(&mut self, cx: &mut Context, link: u64, miss: Miss, why: String) {
        self.close(cx, link);
        report(cx, Event::Closed { link, miss, is_hangup: false, why });
    }

    /// The connection has failed, or without an error the peer has closed it.
    fn lose(&mut self, cx: &mut Context, link: u64, error: Option<io::Error>) {
        let miss = error.as_ref().map_or(Miss::Refused, miss_of);
        let is_hangup = error.as_ref().is_none_or(is_hangup);
        let why = error.map_or("Connection closed".into(), |error| error.to_string());

        self.close(cx, link);
        report(cx, Event::Closed { link, miss, is_hangup, why });
    }
}
