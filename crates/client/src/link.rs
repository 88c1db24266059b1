//! How to reach a server, and a [`Session`] with it that is opened again after a failure.

use crate::listing::Address;
use crate::uri::Target;
use crate::{Failure, Login, Session};
use std::time::{Duration, Instant};

/// A server, and how to log in there.
#[derive(Clone, Debug)]
pub struct Endpoint {
    /// The address and the TLS settings. The credentials in it are not used.
    pub target: Target,
    /// The login, if the server may get one.
    pub login: Option<Login>,
    /// How long the server may take for a login, or for a question.
    pub timeout: Duration,
}

impl Endpoint {
    /// Opens a session whose deadline is one timeout away.
    pub fn open(&self) -> Result<Session, Failure> {
        Session::open(&self.target, self.login.as_slice(), Instant::now() + self.timeout)
    }

    /// Another server, which is reached with the same login and TLS settings.
    pub fn at(&self, address: &Address) -> Self {
        Self { target: self.target.at(address), ..self.clone() }
    }
}

/// Keeps a session with an endpoint between uses.
#[derive(Debug)]
pub struct Link {
    /// The server.
    pub endpoint: Endpoint,
    session: Option<Session>,
}

impl Link {
    /// A link that connects when it is first used.
    pub fn new(endpoint: Endpoint) -> Self {
        Self { endpoint, session: None }
    }

    /// Runs `work` at most once, within `limit`. A failure closes the session.
    pub fn once<T>(
        &mut self,
        limit: Duration,
        work: impl FnOnce(&mut Session) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (Endpoint { target, login, .. }, deadline) = (&self.endpoint, Instant::now() + limit);
        let mut session = self.session.take().map_or_else(|| Session::open(target, login.as_slice(), deadline), Ok)?;
        session.set_deadline(deadline);
        let outcome = work(&mut session)?;
        self.session = Some(session);
        Ok(outcome)
    }

    /// Runs `work` within `limit`, and a second time if the kept session was lost: a failover closes the connections of clients.
    pub fn retry<T>(
        &mut self,
        limit: Duration,
        work: impl Fn(&mut Session) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (was_open, began) = (self.session.is_some(), Instant::now());
        match self.once(limit, &work) {
            Err(Failure::Unreachable(_)) if was_open => self.once(limit.saturating_sub(began.elapsed()), work),
            outcome => outcome,
        }
    }
}
