//! A client of the main Service, which adds numbers to a set and remembers those that were acknowledged.

use crate::support::Client;
use crate::support::docker::LIMIT;
use crate::support::load::{Load, Pace, Reconnecting};
use std::net::TcpStream;
use std::time::{Duration, Instant};

/// It ends when it is dropped.
pub struct Writer(Load);

pub fn connect(address: &str, user: &str, password: &str) -> Option<Client> {
    let mut client = Client::over(TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(1)).ok()?);
    // A pod that is taken away closes no connection.
    client.set_limit(Duration::from_secs(2));
    client.try_call(&["AUTH", user, password]).ok()?;
    Some(client)
}

impl Writer {
    /// `address` gives the address to connect to for the number of an attempt, if there is one.
    pub fn start(user: &str, password: &str, address: impl Fn(usize) -> Option<String> + Send + 'static) -> Self {
        let user = user.to_owned();
        let password = password.to_owned();
        let client = Reconnecting::new(move |attempt| connect(&address(attempt)?, &user, &password));

        let writer = Self(Load::of_members(Pace::PauseMs(5), "numbers", client));
        writer.await_writes();
        writer
    }

    #[track_caller]
    pub fn await_writes(&self) {
        self.0.wait_for_more_within(LIMIT, 20);
    }

    /// Waits for more writes, and checks that the lines of `stored` have all numbers that were ever acknowledged. Returns how many those are.
    #[track_caller]
    pub fn check(&self, stored: impl FnOnce() -> String) -> usize {
        self.await_writes();
        let record = self.0.record();
        let lost = record.lost("", stored().lines().map(String::from).collect());
        assert!(lost.is_empty(), "lost: {lost:?}");
        record.acknowledged.len()
    }

    /// The longest time between two acknowledgements, of which the second came after `since`.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        self.0.record().longest_pause_since(since)
    }
}
