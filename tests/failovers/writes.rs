//! The writes that a test has made, to check that none of the acknowledged ones is lost.

use crate::support::client::texts;
use crate::support::groups::shop::Shop;
use crate::support::{Client, PATIENCE, Server, holds_within};
use resp::Value;

/// A way to send a request. It gives `None` if no reply comes.
pub trait Route: Fn(&[&str]) -> Option<Value> {}

impl<F: Fn(&[&str]) -> Option<Value>> Route for F {}

/// Sends each request on a new connection, since a change of role may close any.
pub fn to(server: &Server) -> impl Route {
    move |words: &[&str]| Client::tcp(server.port).ok()?.try_call(words).ok()
}

/// Sends each request as an application does, through a machine of a group.
pub fn through(shop: &Shop, machine: usize) -> impl Route {
    move |words: &[&str]| shop.connect(shop.port(machine) + 1, "app").ok()?.try_call(words).ok()
}

/// Each write appends a new number to one list.
pub struct Writes {
    key: &'static str,
    attempts: u64,
    acknowledged: Vec<String>,
}

impl Writes {
    pub fn to_key(key: &'static str) -> Self {
        Self { key, attempts: 0, acknowledged: Vec::new() }
    }

    /// Makes one attempt, and returns whether it was acknowledged.
    pub fn try_add(&mut self, route: impl Route) -> bool {
        self.attempts += 1;
        let number = self.attempts.to_string();

        let is_acknowledged = matches!(route(&["RPUSH", self.key, &number]), Some(Value::Int(_)));
        if is_acknowledged {
            self.acknowledged.push(number);
        }
        is_acknowledged
    }

    /// Writes until some more writes are acknowledged.
    #[track_caller]
    pub fn add(&mut self, route: impl Route) {
        for _ in 0..5 {
            assert!(holds_within(PATIENCE, || self.try_add(&route)), "no write is acknowledged");
        }
    }

    /// Waits until the list has all acknowledged writes, once each and in their order. It may have others too.
    #[track_caller]
    pub fn expect_kept(&self, route: impl Route) {
        let mut found = Vec::new();
        let has_all = holds_within(PATIENCE, || {
            let Some(list @ Value::Array(_)) = route(&["LRANGE", self.key, "0", "-1"]) else { return false };
            found = texts(&list);
            found.iter().filter(|number| self.acknowledged.contains(number)).eq(&self.acknowledged)
        });
        assert!(has_all, "{:?} were acknowledged, and the list has {found:?}", self.acknowledged);
    }
}
