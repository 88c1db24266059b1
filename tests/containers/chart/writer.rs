//! Clients of the chart's Services.

use crate::support::Client;
use crate::support::docker::LIMIT;
use crate::support::load::{Counter, Reconnecting};
use std::net::TcpStream;
use std::time::Duration;

pub fn connect(address: &str, user: &str, password: &str) -> Option<Client> {
    let mut client = Client::over(TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(1)).ok()?);
    // A pod that is taken away closes no connection.
    client.set_limit(Duration::from_secs(2));
    client.try_call(&["AUTH", user, password]).ok()?;
    Some(client)
}

/// `address` gives the address to connect to for the number of an attempt, if there is one.
pub fn start_counter(
    user: &str,
    password: &str,
    address: impl Fn(usize) -> Option<String> + Send + 'static,
) -> Counter {
    let user = user.to_owned();
    let password = password.to_owned();
    Counter::start(Reconnecting::new(move |attempt| connect(&address(attempt)?, &user, &password)), 5, LIMIT)
}
