//! One `SHARED MERGE` on another primary, over a blocking connection on a thread of its own.

use crate::config::Login;
use crate::os::dialer::{self, Age};
use crate::os::worker::{self, LoopHandle};
use client::Connection;
use cluster::wire::NodeId;
use engine::engine::sharing::{FORGETS, NOT_SHARING};
use resp::Value;
use shared::Record;
use shared::spread::Trouble;
use std::io;
use std::time::{Duration, Instant};

/// How long one attempt to connect may take.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// How long a primary may take to accept more bytes, or to reply.
const REPLY_MAX: Duration = Duration::from_secs(10);
/// After this time a check makes a new connection, and so notices a login or a certificate that no longer works.
const LINK_AGE_MAX: Duration = Duration::from_secs(60);
/// A longer reply is rejected.
const REPLY_BYTES_MAX: usize = 16 << 10;
/// The most characters of an error that are quoted.
const QUOTED_CHARS_MAX: usize = 300;
/// The codes of transient errors, which clear without an operator.
const PASSING: &[&str] = &["BUSY", "CLUSTERDOWN", "LOADING", "MASTERDOWN", "READONLY", "TRYAGAIN"];

/// The result of an exchange.
pub struct Answered {
    pub(super) from: NodeId,
    pub(super) exchange: u64,
    pub(super) answer: Result<u64, Trouble>,
    pub(super) link: Option<KeptLink>,
}

/// An encrypted connection that the next check of a digest can use. Its handshake costs more than all else that an
/// idle server does.
pub(super) struct KeptLink {
    connection: Connection,
    address: Option<(String, u16)>,
    login: Option<Login>,
    opened: Instant,
}

impl KeptLink {
    pub fn is_old(&self) -> bool {
        self.opened.elapsed() >= LINK_AGE_MAX
    }
}

/// What to send, to whom and how.
pub(super) struct Exchange {
    pub to: NodeId,
    pub address: Option<(String, u16)>,
    pub connector: Option<tls::Connector>,
    pub login: Option<Login>,
    /// The record without entries, which only asks for the digest.
    pub probe: Record,
    pub record: Option<Record>,
    pub link: Option<KeptLink>,
}

fn silent(error: io::Error) -> Trouble {
    let is_timeout = error.kind() == io::ErrorKind::WouldBlock;
    Trouble::Silent(client::reason(&if is_timeout { io::ErrorKind::TimedOut.into() } else { error }))
}

/// An error of another server, without the arguments that it may echo.
fn quoted(error: &[u8]) -> String {
    base::private::reply_of_peer(error).chars().filter(|c| !c.is_control()).take(QUOTED_CHARS_MAX).collect()
}

/// The digest in a reply to `SHARED MERGE`.
fn read_answer(reply: &Value) -> Result<u64, Trouble> {
    let Value::Error(error) = reply else {
        let mut words = reply.as_bytes().and_then(|bytes| str::from_utf8(bytes).ok()).unwrap_or_default().split(' ');
        let digest = words.next().and_then(|word| u64::from_str_radix(word, 16).ok());
        return match digest {
            Some(digest) if words.any(|word| word == FORGETS) => Ok(digest),
            Some(_) => Err(Trouble::Refused(format!("its release is too old. {}", base::UPGRADE_CURE))),
            None => Err(Trouble::Refused("its reply to SHARED MERGE is no digest".into())),
        };
    };
    let text = quoted(error);
    let code = text.split(' ').next().unwrap_or_default();
    Err(if code == NOT_SHARING || text.starts_with("ERR unknown command") {
        Trouble::Unsupported(text)
    } else if PASSING.contains(&code) {
        Trouble::Unready(text)
    } else if code == "NOAUTH" || code == "NOPERM" {
        Trouble::Refused(format!("{text} (check masteruser and masterauth)"))
    } else {
        Trouble::Refused(text)
    })
}

fn call(connection: &mut Connection, words: &[&[u8]]) -> Result<Value, Trouble> {
    let mut request = Vec::new();
    resp::encode_command(&mut request, words.iter().copied());
    connection.write_while_it_moves(&request, REPLY_MAX).map_err(silent)?;
    connection.reply_by(Instant::now() + REPLY_MAX, REPLY_BYTES_MAX).map_err(silent)
}

impl Exchange {
    /// Runs the exchange on a thread, which reports [`Answered`] with the number `exchange`.
    pub fn start(mut self, threads: LoopHandle<Answered>, exchange: u64) {
        let from = self.to;
        let work = move |handle: &LoopHandle<_>| {
            let answer = self.check_over_kept_link().map_or_else(|| self.run(), Ok);
            handle.send(Answered { from, exchange, answer, link: self.link });
        };
        let failed =
            move |why: &str| vec![Answered { from, exchange, answer: Err(Trouble::Silent(why.into())), link: None }];
        worker::start("rk-share", threads, work, failed);
    }

    /// Asks only for the digest. After any failure a new connection finds the cause.
    fn check_over_kept_link(&mut self) -> Option<u64> {
        let mut link = self.link.take()?;
        if self.record.is_some() || link.address != self.address || link.login != self.login {
            return None;
        }

        link.connection.send(&[&b"SHARED"[..], b"MERGE", self.to.to_string().as_bytes(), &self.probe.encode()]).ok()?;
        let reply = link.connection.reply_by(Instant::now() + CONNECT_MAX, REPLY_BYTES_MAX).ok()?;
        let answer = read_answer(&reply).ok()?;
        self.link = Some(link);
        Some(answer)
    }

    fn run(&mut self) -> Result<u64, Trouble> {
        let mut connection = self.connect().map_err(silent)?;
        let mut login_error = None;
        if let Some(login) = &self.login {
            // A node without a password refuses `AUTH`, and takes the record all the same.
            if let Value::Error(error) = call(&mut connection, &login.words())? {
                login_error = Some(format!("AUTH gets {} (check masteruser and masterauth)", quoted(&error)));
            }
        }
        let id = self.to.to_string();
        let mut merge = |record: &Record| match read_answer(&call(
            &mut connection,
            &[b"SHARED", b"MERGE", id.as_bytes(), &record.encode()],
        )?) {
            Err(Trouble::Refused(why)) => Err(Trouble::Refused(login_error.take().unwrap_or(why))),
            answer => answer,
        };
        // The empty record goes first, so that password hashes reach only the right node. Also, a server closes a connection that sends a
        // long request without a login, and would not say why.
        let answer = merge(&self.probe)?;
        let answer = self.record.as_ref().map_or(Ok(answer), merge)?;

        if self.connector.is_some() {
            self.link = Some(KeptLink {
                connection,
                address: self.address.clone(),
                login: self.login.clone(),
                opened: Instant::now(),
            });
        }
        Ok(answer)
    }

    fn connect(&self) -> io::Result<Connection> {
        let target = self.address.as_ref().ok_or_else(|| io::Error::other("its address is unknown"))?;
        if target.1 == 0 {
            return Err(io::Error::other("it has no port of the kind that tls-replication asks for"));
        }
        let address = dialer::look_up(target, Age::Fresh)?[0];
        let connection =
            Connection::to_address(address, Some(CONNECT_MAX)).inspect_err(|_| dialer::avoid(target, address))?;
        connection.set_timeout(REPLY_MAX)?;
        match &self.connector {
            Some(connector) => connection.secure(&connector.clone().for_host(&target.0)),
            None => Ok(connection),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_is_sorted_by_its_cause_and_echoes_no_record() {
        let read = |text: &str| read_answer(&Value::Error(text.into()));
        let unknown = "ERR unknown command 'SHARED'";
        let echo = format!("{unknown}, with args beginning with: 'MERGE' 'rekindle-shared some'");
        assert_eq!(read(&echo), Err(Trouble::Unsupported(unknown.into())));
        assert_eq!(read("LOADING now"), Err(Trouble::Unready("LOADING now".into())));
        assert_eq!(read("MISCONF a\rdisk"), Err(Trouble::Refused("MISCONF adisk".into())));
        assert!(matches!(read_answer(&Value::Error(engine::error::NO_QUORUM.text().into())), Err(Trouble::Unready(_))));
    }

    #[test]
    fn only_a_digest_confirms_a_record() {
        assert_eq!(read_answer(&Value::Bulk("00000000000000ff forgets".into())), Ok(255));
        let too_old = read_answer(&Value::Bulk("00000000000000ff".into()));
        assert!(matches!(too_old, Err(Trouble::Refused(text)) if text.contains("install the new version")));
        for reply in [Value::Simple("OK".into()), Value::Null, Value::Int(1), Value::Bulk(vec![b'f'; 17])] {
            assert!(matches!(read_answer(&reply), Err(Trouble::Refused(_))), "{reply:?}");
        }
    }
}
