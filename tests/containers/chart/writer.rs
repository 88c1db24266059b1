//! A client of the main Service, which adds numbers to a set and remembers those that were acknowledged.

use crate::containers::engine::LIMIT;
use crate::support::{Client, wait_until};
use resp::Value;
use std::collections::BTreeSet;
use std::net::TcpStream;
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

/// It ends when it is dropped.
pub struct Writer {
    acknowledged: Arc<Mutex<Vec<(usize, Instant)>>>,
}

pub fn connect(address: &str, user: &str, password: &str) -> Option<Client> {
    let mut client = Client::over(TcpStream::connect_timeout(&address.parse().unwrap(), Duration::from_secs(1)).ok()?);
    // A pod that is taken away closes no connection.
    client.set_limit(Duration::from_secs(2));
    client.try_call(&["AUTH", user, password]).ok()?;
    Some(client)
}

impl Writer {
    /// `address` gives the address to connect to for a number, if there is one.
    pub fn start(user: &str, password: &str, address: impl Fn(usize) -> Option<String> + Send + 'static) -> Self {
        let acknowledged = Arc::default();
        let log: Weak<Mutex<Vec<_>>> = Arc::downgrade(&acknowledged);
        let (user, password) = (user.to_owned(), password.to_owned());
        std::thread::spawn(move || {
            let mut client = None;
            for number in 0_usize.. {
                let Some(log) = log.upgrade() else { return };
                client = client.or_else(|| connect(&address(number)?, &user, &password));
                match client.as_mut().map(|client| client.try_call(&["SADD", "numbers", &number.to_string()])) {
                    Some(Ok(Value::Int(1))) => log.lock().unwrap().push((number, Instant::now())),
                    _ => client = None,
                }
                std::thread::sleep(Duration::from_millis(5));
            }
        });
        let writer = Self { acknowledged };
        writer.await_writes();
        writer
    }

    #[track_caller]
    pub fn await_writes(&self) {
        let count = || self.acknowledged.lock().unwrap().len();
        let before = count();
        wait_until(LIMIT, || count() > before + 20);
    }

    /// Waits for more writes, and checks that the lines of `stored` have all numbers that were ever acknowledged. Returns how many those are.
    #[track_caller]
    pub fn check(&self, stored: impl FnOnce() -> String) -> usize {
        self.await_writes();
        let acknowledged: Vec<String> =
            self.acknowledged.lock().unwrap().iter().map(|(number, _)| number.to_string()).collect();
        let stored = stored();
        let stored: BTreeSet<&str> = stored.lines().collect();
        let lost: Vec<&String> = acknowledged.iter().filter(|number| !stored.contains(number.as_str())).collect();
        assert!(lost.is_empty(), "lost: {lost:?}");
        acknowledged.len()
    }

    /// The longest time between two acknowledgements, of which the second came after `since`.
    pub fn longest_pause(&self, since: Instant) -> Duration {
        let acknowledged = self.acknowledged.lock().unwrap();
        let pairs = acknowledged.windows(2).filter(|pair| pair[1].1 > since);
        pairs.map(|pair| pair[1].1 - pair[0].1).max().unwrap_or_default()
    }
}
