//! Gives a working link to the primary a new login, so that the primary may drop the old password.
//!
//! A thread tries the login on a separate connection first, because a refusal on the link would end the link. Then `AUTH` goes over the
//! link, and the stream never stops. A primary that would reply to `AUTH` in the stream gets a new link instead, with a partial resync.

use super::WorkerEvent;
use crate::config::Login;
use crate::dispatch::Context;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use client::Connection;
use resp::Value;
use std::io;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

/// The limit for each step of a trial: connecting, sending, and each reply.
const STEP: Duration = Duration::from_secs(2);
const REPLY_BYTES_MAX: usize = 4096;

/// How a link can switch to a login that has passed its trial.
#[derive(Clone, Copy, Debug)]
pub enum ReloginMethod {
    /// The primary takes `AUTH` from a replica, and does not reply.
    OnLink,
    /// The link must reconnect, because the primary is another product.
    Reconnect,
}

/// The result of trying a login on a separate connection.
pub struct Trial {
    attempt: u64,
    login: Login,
    outcome: io::Result<ReloginMethod>,
}

/// The login of the link, and the trials of the next one.
#[derive(Default)]
pub(super) struct Renewal {
    /// The address that the link is connected to. A trial uses it because the host name could resolve to another server.
    pub address: Option<SocketAddr>,
    /// The link's current login.
    pub login: Option<Login>,
    is_trying: bool,
    /// The last failure that was logged.
    failure: Option<String>,
}

impl Renewal {
    /// Begins a trial of `login`, unless the link already uses it.
    pub fn begin(&mut self, cx: &Context, threads: &LoopHandle<WorkerEvent>, login: &Login) {
        let (Some(address), Some((host, _))) = (self.address, cx.membership.primary()) else { return };
        if self.is_trying || !cx.membership.is_linked() || self.login.as_ref() == Some(login) {
            return;
        }
        self.is_trying = true;
        let connector = cx.encryption.connector(cx.engine.config()).map(|all| all.for_host(host));
        let (attempt, login, request) = (cx.membership.attempt(), login.clone(), login.in_place_of(&self.login));
        let ended = move |outcome| WorkerEvent::LoginTried(Trial { attempt, login: login.clone(), outcome });
        let failed = ended.clone();
        let work = move |handle: &LoopHandle<_>| handle.send(ended(try_login(address, connector, &request)));
        worker::start("rk-login", threads.clone(), work, move |why| {
            vec![failed(Err(io::Error::other(why.to_owned())))]
        });
    }

    /// Takes the result of a trial. If the link must change its login now, returns the way to do so and the login request.
    pub fn end(&mut self, cx: &Context, Trial { attempt, login, outcome }: Trial) -> Option<(ReloginMethod, Vec<u8>)> {
        self.is_trying = false;
        if attempt != cx.membership.attempt() || !cx.membership.is_linked() {
            return None;
        }
        match outcome {
            Ok(way) => {
                let request = login.in_place_of(&self.login);
                (self.login, self.failure) = (Some(login), None);
                Some((way, request))
            }
            Err(error) => {
                let failure = client::reason(&error);
                if self.failure.as_ref() != Some(&failure) {
                    log!(
                        Warning,
                        "The new login does not work on the MASTER: {failure}. The link keeps its old login, and the new one is tried each second"
                    );
                    self.failure = Some(failure);
                }
                None
            }
        }
    }
}

/// Logs in on a new connection with the request `login`, which may be empty, and asks whether the primary accepts `AUTH` on a replication
/// link.
pub(super) fn try_login(
    address: SocketAddr,
    connector: Option<tls::Connector>,
    login: &[u8],
) -> io::Result<ReloginMethod> {
    let mut primary = Connection::to_address(address, Some(STEP))?;
    primary.set_timeout(STEP)?;
    if let Some(connector) = &connector {
        primary = primary.secure(connector)?;
    }
    let mut requests = login.to_vec();
    resp::encode_command(&mut requests, ["REPLCONF", "auth-on-link", "yes"].into_iter().map(str::as_bytes));
    primary.write_all(&requests)?;
    let refusal = |text: &[u8]| {
        io::Error::other(base::private::reply_of_peer(&text[..text.len().min(200)]).escape_debug().to_string())
    };
    if !login.is_empty()
        && let Value::Error(text) = primary.reply_by(Instant::now() + STEP, REPLY_BYTES_MAX)?
    {
        return Err(refusal(&text));
    }
    let Value::Error(text) = primary.reply_by(Instant::now() + STEP, REPLY_BYTES_MAX)? else {
        return Ok(ReloginMethod::OnLink);
    };
    if text.starts_with(b"ERR") { Ok(ReloginMethod::Reconnect) } else { Err(refusal(&text)) }
}
