//! Questions to the data server at an address, over blocking connections: whether it is this one, and whom it follows.

use crate::config::Login;
use crate::os::dialer::{self, Age};
use client::Connection;
use engine::engine::Engine;
use member::{HostPort, Upstream};
use resp::Value;
use sentinel::{InfoReport, Role};
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// A longer reply is rejected.
const REPLY_BYTES_MAX: usize = 256 << 10;

/// How this server recognizes itself behind an address that it does not know, such as one that Docker publishes.
///
/// It sends `QUIT` with a random word, which every product takes without a login. Only this process has the reply.
#[derive(Clone)]
pub struct SelfTest {
    question: String,
    proof: String,
}

impl SelfTest {
    /// Draws the two words, and gives them to the engine.
    pub fn new(engine: &mut Engine) -> Self {
        let draw = || {
            let mut random = [0; 20];
            crate::os::fill_random(&mut random);
            repl::ReplicationId::from_random(random).to_string()
        };
        let test = Self { question: draw(), proof: draw() };
        engine.set_self_test(&test.question, &test.proof);
        test
    }
}

/// The means to call data servers from another thread.
#[derive(Clone)]
pub struct Caller {
    /// How connections are encrypted, if they are.
    pub connector: Option<tls::Connector>,
    pub self_test: SelfTest,
}

impl Caller {
    fn connect(&self, host: &str, address: SocketAddr, limit: Duration) -> io::Result<Connection> {
        let connection = Connection::to_address(address, Some(limit))?;
        connection.set_timeout(limit)?;
        match &self.connector {
            Some(connector) => connection.secure(&connector.clone().for_host(host)),
            None => Ok(connection),
        }
    }

    /// Returns the first reply that `call` gets from one of a server's addresses. They share the `limit`.
    pub fn call<T>(
        &self,
        server: &HostPort,
        limit: Duration,
        call: impl Fn(&mut Connection, Instant) -> io::Result<T>,
    ) -> Option<T> {
        let addresses = dialer::look_up(server, Age::Fresh).ok()?;
        let share = limit / addresses.len().max(1) as u32;
        addresses.into_iter().find_map(|address| {
            let deadline = Instant::now() + share;
            call(&mut self.connect(&server.0, address, share).ok()?, deadline).ok()
        })
    }

    /// Whether a server is this one. It gets no password, since anybody may have its address.
    pub fn is_itself(&self, server: &HostPort, limit: Duration) -> bool {
        self.run_self_test(server, limit) == Some(true)
    }

    /// Whether a server answers, and is not this one.
    pub fn is_another(&self, server: &HostPort, limit: Duration) -> bool {
        self.run_self_test(server, limit) == Some(false)
    }

    fn run_self_test(&self, server: &HostPort, limit: Duration) -> Option<bool> {
        let reply = self.call(server, limit, |connection, deadline| {
            connection.send(&["QUIT", &self.self_test.question])?;
            connection.reply_by(deadline, REPLY_BYTES_MAX)
        });
        let Some(Value::Simple(text)) = reply else { return None };
        Some(text == self.self_test.proof.as_bytes())
    }

    /// Asks a server that this one follows, directly or through others, for its role.
    pub fn ask_upstream(&self, server: &HostPort, login: Option<&Login>, limit: Duration) -> Upstream {
        if self.is_itself(server, limit) {
            return Upstream::Itself;
        }

        let upstream = self.call(server, limit, |connection, deadline| {
            if let Some(login) = login {
                connection.send(&login.words())?;
                connection.reply_by(deadline, REPLY_BYTES_MAX)?;
            }

            // A replica's user needs no right to INFO, so Rekindle also answers REPLCONF. Other products know only INFO.
            for question in [&["REPLCONF", "role", "?"][..], &["INFO"]] {
                connection.send(question)?;
                if let Value::Bulk(text) = connection.reply_by(deadline, REPLY_BYTES_MAX)? {
                    return Ok(read_upstream(&InfoReport::parse(&text)));
                }
            }
            Ok(Upstream::Other)
        });
        upstream.unwrap_or(Upstream::Other)
    }
}

fn read_upstream(report: &InfoReport) -> Upstream {
    if report.loading || report.hands_over {
        return Upstream::Other;
    }

    match (report.role, report.primary_host.clone().zip(report.primary_port)) {
        (Role::Primary, _) => Upstream::Primary,
        (Role::Replica, Some(follows)) if report.link_up == Some(false) => {
            Upstream::Unlinked { follows, offset: report.offset.unwrap_or(0) }
        }
        (Role::Replica | Role::Unknown, _) => Upstream::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_server_in_a_lasting_state_tells_where_its_chain_leads() {
        let replica =
            "role:slave\r\nmaster_host:a\r\nmaster_port:1\r\nmaster_link_status:down\r\nmaster_repl_offset:7\r\n";
        for (text, expected) in [
            ("role:master\r\n".to_owned(), Upstream::Primary),
            (replica.to_owned(), Upstream::Unlinked { follows: ("a".into(), 1), offset: 7 }),
            (replica.replace("down", "up"), Upstream::Other),
            (format!("{replica}loading:1\r\n"), Upstream::Other),
            (format!("{replica}master_failover_state:failover-in-progress\r\n"), Upstream::Other),
            (replica.replace("master_port:1", "master_port:0"), Upstream::Other),
            (String::new(), Upstream::Other),
        ] {
            assert_eq!(read_upstream(&InfoReport::parse(text.as_bytes())), expected, "{text}");
        }
    }
}
