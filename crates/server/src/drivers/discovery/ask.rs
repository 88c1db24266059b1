//! Asks one sentinel for the primary, over a blocking connection, and recognizes this server's own addresses in the answer.

use super::servers::Caller;
use crate::config::Login;
use crate::os::dialer::{self, Age, is_local};
use base::group_name::{self, GroupName};
use client::Connection;
use client::topology::Peer;
use member::{Answer, HostPort};
use options::Config;
use resp::Value;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::thread;
use std::time::{Duration, Instant};

/// The pause before an unreachable sentinel is tried again.
const RETRY: Duration = Duration::from_millis(100);
/// How long one attempt to connect may take.
const CONNECT_MAX: Duration = Duration::from_millis(500);
/// How long the server that a sentinel names may take to show that it is this one.
const SELF_TEST_MAX: Duration = Duration::from_millis(300);
/// The first bytes of a TLS alert.
const TLS_ALERT: &[u8] = b"\x15\x03";
const NEEDS_TLS: &str =
    "it closed the connection without a reply, as a TLS port does for plain text or a missing certificate";
/// A longer answer is rejected.
const ANSWER_BYTES_MAX: usize = 16 << 10;
/// The same for a list of replicas, each of which takes about 700 bytes.
const LIST_BYTES_MAX: usize = 1 << 20;

/// What to ask, how, and until when.
pub struct Question {
    /// The sentinels' name for the primary.
    name: String,
    limit: Duration,
    until: Instant,
    caller: Caller,
    login: Option<Login>,
    own: Own,
    group_name: GroupName,
    /// `replica-announced`. Without it, no sentinel shows this server in its list.
    is_announced: bool,
}

/// Whether a server is one of `servers`, under any of its names.
pub fn is_one_of((host, port): &HostPort, servers: &[HostPort]) -> bool {
    servers.iter().any(|(known, known_port)| {
        known_port == port
            && (known.eq_ignore_ascii_case(host) || addresses(known).iter().any(|ip| addresses(host).contains(ip)))
    })
}

/// Why an attempt got no answer.
enum Failure {
    /// The sentinel may be down or still starting.
    Unreachable,
    /// The sentinel accepted the connection, but its TLS settings do not match this server's.
    Handshake(String),
    /// The address leads to a sentinel of another group.
    Stranger(String),
}

impl From<std::io::Error> for Failure {
    fn from(_: std::io::Error) -> Self {
        Self::Unreachable
    }
}

/// The addresses under which this server may be known.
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

    /// Whether this server listens on the address, or its announced name resolves to it.
    fn has(&self, ip: IpAddr) -> bool {
        let covers = |word: &String| match word.trim_start_matches('-') {
            "*" | "::*" => true,
            host => addresses(host).iter().any(|bound| *bound == ip || bound.is_unspecified()),
        };
        is_local(ip) && self.bound.iter().any(covers) || addresses(&self.announced).contains(&ip)
    }
}

fn addresses(host: &str) -> Vec<IpAddr> {
    if host.is_empty() {
        return Vec::new();
    }
    dialer::look_up_host(host).unwrap_or_default().iter().map(IpAddr::to_canonical).collect()
}

impl Question {
    /// A question that times out after `limit`, counted from now.
    pub fn new(config: &Config, caller: Caller, name: &str, limit: Duration) -> Self {
        let ports = [config.port.get(), config.tls_port.get(), config.replica_announce_port.get()];
        let ports = ports.into_iter().filter(|port| *port > 0).map(|port| port as u16).collect();
        let own = Own { ports, announced: config.replica_announce_ip.get().to_owned(), bound: config.bind.0.clone() };
        Self {
            name: name.to_owned(),
            limit,
            until: Instant::now() + limit,
            caller,
            login: crate::config::sentinel_login(config),
            own,
            group_name: config.group_name,
            is_announced: config.replica_announced,
        }
    }

    /// Tries each address of one sentinel, and retries until the sentinel answers or the time is up.
    pub fn ask(&self, sentinel: &HostPort) -> Answer {
        let mut last = Answer::Silent;
        loop {
            let all = dialer::look_up(sentinel, Age::Fresh).unwrap_or_default();
            // A lost packet, or an address that drops packets, must leave time for the other addresses.
            let patience = (self.limit / (2 * all.len().max(1) as u32)).min(CONNECT_MAX);
            for address in all {
                match self.ask_once(&sentinel.0, address, patience) {
                    Ok(Answer::Other(primary)) if self.leads_here(&primary) => return Answer::Ours,
                    Ok(answer) => return answer,
                    Err(Failure::Handshake(why)) => last = Answer::Refused(why),
                    Err(Failure::Stranger(why)) => last = Answer::Nobody(why),
                    Err(Failure::Unreachable) => {}
                }
            }
            if Instant::now() + 2 * RETRY >= self.until {
                return last;
            }
            thread::sleep(RETRY);
        }
    }

    /// Whether a sentinel that has named `primary` may know this server. Any doubt counts as yes.
    pub fn may_be_listed(&self, sentinel: &HostPort, primary: &HostPort) -> bool {
        if !self.is_announced {
            return true;
        }

        let Some(replicas) = self.ask_for_replicas(sentinel, primary) else { return true };
        if replicas.iter().any(|(host, port)| self.own.is_named_by(host, *port)) {
            return true;
        }

        // A silent address may be a former one of this server, or one that only other machines can reach.
        !replicas.iter().all(|replica| self.caller.is_another(replica, self.time_left().min(SELF_TEST_MAX)))
    }

    /// The replicas that a sentinel lists for `primary`.
    fn ask_for_replicas(&self, sentinel: &HostPort, primary: &HostPort) -> Option<Vec<HostPort>> {
        let (watched, replicas) = self.caller.call(sentinel, self.time_left(), |connection, deadline| {
            if let Some(login) = &self.login {
                connection.send(&login.words())?;
                connection.reply_by(deadline, ANSWER_BYTES_MAX)?;
            }

            connection.send(&["SENTINEL", "master", &self.name])?;
            let watched = connection.reply_by(deadline, ANSWER_BYTES_MAX)?;
            connection.send(&["SENTINEL", "replicas", &self.name])?;
            Ok((watched, connection.reply_by(deadline, LIST_BYTES_MAX)?))
        })?;

        // The leader of a failover names the new primary while it still lists the old one's replicas.
        if read_address(&watched)? != *primary {
            return None;
        }
        let Value::Array(replicas) = replicas else { return None };
        replicas.iter().map(read_address).collect()
    }

    fn time_left(&self) -> Duration {
        self.until.saturating_duration_since(Instant::now())
    }

    /// Whether an address that this server does not know leads to it. A silent address must not use up the time limit.
    fn leads_here(&self, primary: &HostPort) -> bool {
        let limit = (self.time_left() / 3).min(SELF_TEST_MAX);
        self.caller.is_itself(primary, limit)
    }

    /// Asks one address. The replies are parsed here, because their length must be bounded and a TLS alert must be recognized.
    fn ask_once(&self, host: &str, address: SocketAddr, patience: Duration) -> Result<Answer, Failure> {
        let rest =
            || self.until.checked_duration_since(Instant::now()).filter(|d| !d.is_zero()).ok_or(Failure::Unreachable);
        let mut connection = Connection::to_address(address, Some(rest()?.min(patience)))?;
        connection.set_read_timeout(Some(rest()?))?;
        if let Some(connector) = &self.caller.connector {
            connection = connection
                .secure(&connector.clone().for_host(host))
                .map_err(|why| Failure::Handshake(why.to_string()))?;
        }
        let mut request = Vec::new();
        let mut logs_in = self.login.is_some();
        if let Some(login) = &self.login {
            login.encode(&mut request);
        }
        let mut asks_name = self.group_name.is_set();
        if asks_name {
            resp::encode_command(&mut request, [&b"INFO"[..], b"server"].into_iter());
        }
        resp::encode_command(
            &mut request,
            [&b"SENTINEL"[..], b"get-master-addr-by-name", self.name.as_bytes()].into_iter(),
        );
        connection.write_all(&request)?;
        let (mut input, mut part, mut login_error) = (Vec::new(), [0; 512], None);
        loop {
            match resp::parse_value(&input) {
                Ok(Some((value, len))) if std::mem::take(&mut logs_in) => {
                    // A sentinel without a password refuses `AUTH`, but still answers the question.
                    login_error = matches!(value, Value::Error(_)).then(|| read_answer(&value, &self.own));
                    input.drain(..len);
                    continue;
                }
                // An error reply to `INFO` becomes the answer, because a sentinel that does not tell its `group-name` is not trusted.
                Ok(Some((value, len))) if std::mem::take(&mut asks_name) && !matches!(value, Value::Error(_)) => {
                    let name = group_name::in_info(value.as_bytes().unwrap_or_default());
                    if let Some(why) = self.group_name.objection(name) {
                        return Err(Failure::Stranger(why));
                    }
                    input.drain(..len);
                    continue;
                }
                Ok(Some((value, _))) => {
                    return Ok(login_error
                        .filter(|_| matches!(value, Value::Error(_)))
                        .unwrap_or_else(|| read_answer(&value, &self.own)));
                }
                Ok(None) if input.len() <= ANSWER_BYTES_MAX => {}
                Ok(None) => return Ok(Answer::Nobody("its answer does not end".into())),
                Err(_) if input.starts_with(TLS_ALERT) => return Err(Failure::Handshake(NEEDS_TLS.into())),
                Err(error) => return Ok(Answer::Nobody(error.to_string())),
            }
            connection.set_read_timeout(Some(rest()?))?;
            match connection.read(&mut part) {
                Ok(len @ 1..) => input.extend_from_slice(&part[..len]),
                Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut) => {
                    return Err(error.into());
                }
                // The peer speaks RESP, and went down in the middle of its reply.
                Ok(_) | Err(_) if !input.is_empty() => return Err(Failure::Unreachable),
                Ok(_) | Err(_) => return login_error.ok_or_else(|| Failure::Handshake(NEEDS_TLS.into())),
            }
        }
    }
}

/// The address in a sentinel's description of a server.
fn read_address(fields: &Value) -> Option<HostPort> {
    let address = Peer::parse(fields)?.address;
    Some((address.host, address.port))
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
                (Some(host), Some(port)) => Answer::Other((host, port)),
                _ => no_address(),
            }
        }
        Value::Null => Answer::Nobody("it watches no primary of this name".into()),
        Value::Error(error) => Answer::Refused(base::private::reply_of_peer(error)),
        Value::Simple(_) | Value::Bulk(_) | Value::BigNumber(_) | Value::Verbatim(..) | Value::Int(_) => no_address(),
        Value::Double(_) | Value::Bool(_) | Value::Set(_) | Value::Map(_) | Value::Push(_) => no_address(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn other(port: u16) -> Answer {
        Answer::Other(("192.0.2.1".into(), port))
    }

    #[test]
    fn a_former_replica_is_recognized_under_any_of_its_names() {
        let known = [("127.0.0.1".into(), 6380), ("replica.example".into(), 6379)];
        for (host, port, expected) in [
            ("127.0.0.1", 6380, true),
            ("localhost", 6380, true),
            ("127.0.0.1", 6381, false),
            ("192.0.2.1", 6380, false),
            ("Replica.Example", 6379, true),
        ] {
            assert_eq!(is_one_of(&(host.into(), port), &known), expected, "{host}:{port}");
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
