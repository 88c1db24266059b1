//! Random pipelines whose replies are known before they are sent. Each conversation has keys of its own.

use crate::support::client::{bulk, encoded, is_closing};
use crate::support::waiting::StopAtEnd;
use crate::support::{Client, Product, Server, peer_products};
use base::rng::Rng;
use resp::Value;
use std::io;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// More than the default of `big-read-threshold`.
const BIG_LEN: i64 = 21_000;
/// A receipt has only the hash of a reply of this length.
const LONG_BYTES: usize = 3000;
/// A value of this length is received apart from its request, and shared with its reply.
const HUGE_BYTES: usize = 200_000;
const STEPS_MAX: u64 = 300;

const COUNT: &str = "return {redis.call('INCR', KEYS[1]), ARGV[1]}";
/// It outlasts its first slice of time, so it is suspended.
const COUNT_SLOWLY: &str = "local n = redis.call('INCR', KEYS[1]) for i = 1, 1000000 do end return {n, ARGV[1]}";
const FILL: &str = "for i = 1, tonumber(ARGV[1]) do
    redis.call('SADD', 'set', 'm' .. i) redis.call('RPUSH', 'list', 'x') redis.call('SET', 'key' .. i, i)
end return 1";
const FEED: &str = "for i = redis.call('LLEN', 'jobs'), 3 do redis.call('RPUSH', 'jobs', 'job') end return 1";

/// Writes the data that all conversations read.
pub fn fill(client: &mut Client) {
    assert_eq!(client.call(&["EVAL", FILL, "0", &BIG_LEN.to_string()]), Value::Int(1));
    client.ok(&["SET", "long", &"l".repeat(LONG_BYTES)]);
}

/// Serves the conversations that wait for a job.
pub fn feed(client: &mut Client) -> io::Result<Value> {
    client.try_call(&["EVAL", FEED, "0"])
}

/// Why a conversation has ended.
#[derive(Debug)]
pub enum End {
    Closed(io::Error),
    /// The request, its reply, and what came in place of that.
    Wrong(String, Rc<Value>, Value),
}

pub struct Conversation {
    client: Client,
    rng: Rng,
    name: String,
    is_resp3: bool,
    /// Makes each reply differ from its neighbours.
    steps: u64,
    counter: i64,
    score: i64,
    whole_list: Rc<Value>,
    requests: Vec<u8>,
    /// The name of each request that gets a reply, and that reply.
    replies: Vec<(&'static str, Rc<Value>)>,
}

impl Conversation {
    /// No other conversation on the same data may have this seed.
    pub fn begin(mut client: Client, seed: u64) -> io::Result<Self> {
        let is_resp3 = seed % 2 == 1;
        if is_resp3 && !matches!(client.try_call(&["HELLO", "3"])?, Value::Map(_)) {
            return Err(io::Error::other("HELLO is refused"));
        }

        Ok(Self {
            client,
            rng: Rng::new(seed),
            name: format!("c{seed}"),
            is_resp3,
            steps: 0,
            counter: 0,
            score: 0,
            whole_list: Rc::new(Value::Array(vec![bulk("x"); BIG_LEN as usize])),
            requests: Vec::new(),
            replies: Vec::new(),
        })
    }

    /// Sends one pipeline, cut at random bytes, and checks its replies. Returns their number.
    pub fn exchange(&mut self) -> Result<u64, End> {
        for _ in 0..=self.rng.below(STEPS_MAX) {
            self.add_step();
        }

        let requests = std::mem::take(&mut self.requests);
        let mut rest = &requests[..];
        while !rest.is_empty() {
            let most = [10, requests.len(), requests.len()][self.rng.below(3) as usize];
            let (piece, later) = rest.split_at(rest.len().min(1 + self.rng.below(most as u64) as usize));
            self.client.raw(piece).map_err(End::Closed)?;
            rest = later;
        }

        let replies = std::mem::take(&mut self.replies);
        for (request, expected) in &replies {
            let name = |error: io::Error| io::Error::new(error.kind(), format!("{request} of {}: {error}", self.name));
            let reply = self.client.try_reply().map_err(name).map_err(End::Closed)?;
            if reply != **expected {
                return Err(End::Wrong(format!("{request} of {}", self.name), expected.clone(), reply));
            }
        }
        Ok(replies.len() as u64)
    }

    /// Whether the connection ends without a further reply.
    pub fn is_over(&mut self) -> bool {
        self.client.try_reply().is_err_and(|error| is_closing(error.kind()))
    }

    fn send(&mut self, name: &str, arguments: &[&str]) {
        let words: Vec<&[u8]> = [name].iter().chain(arguments).map(|word| word.as_bytes()).collect();
        self.requests.append(&mut encoded(&words));
    }

    fn ask(&mut self, name: &'static str, arguments: &[&str], reply: impl Into<Rc<Value>>) {
        self.send(name, arguments);
        self.replies.push((name, reply.into()));
    }

    fn count(&mut self) -> Value {
        self.counter += 1;
        Value::Int(self.counter)
    }

    fn shown_counter(&self) -> Value {
        if self.counter == 0 { Value::Null } else { bulk(&self.counter.to_string()) }
    }

    fn add_step(&mut self) {
        self.steps += 1;
        let token = &self.steps.to_string();
        let counter = &format!("{}:n", self.name);
        let status = |text: &str| Value::Simple(text.into());

        match self.rng.below(100) {
            0 => self.add_rare_step(counter, token),
            1..30 => self.ask("ECHO", &[token], bulk(token)),
            30..60 => self.ask("GET", &[counter], self.shown_counter()),
            60..62 => self.ask("GET", &["long"], bulk(&"l".repeat(LONG_BYTES))),
            62..82 => {
                let count = self.count();
                self.ask("INCR", &[counter], count);
            }
            82..86 => {
                self.score += 1;
                let score =
                    if self.is_resp3 { Value::Double(self.score as f64) } else { bulk(&self.score.to_string()) };
                self.ask("ZINCRBY", &[&format!("{}:z", self.name), "1", "member"], score);
            }
            86..92 => {
                let results = vec![self.count(), self.shown_counter()];
                self.ask("MULTI", &[], status("OK"));
                self.ask("INCR", &[counter], status("QUEUED"));
                self.ask("GET", &[counter], status("QUEUED"));
                self.ask("EXEC", &[], Value::Array(results));
            }
            92..95 => {
                let results = vec![self.count(), bulk(token)];
                self.ask("EVAL", &[COUNT, "1", counter, token], Value::Array(results));
            }
            _ => {
                let queue = &format!("{}:q", self.name);
                self.ask("RPUSH", &[queue, token], Value::Int(1));
                self.ask("BLPOP", &[queue, "0"], Value::Array(vec![bulk(queue), bulk(token)]));
            }
        }
    }

    /// Adds requests that wait for something, or that take long.
    fn add_rare_step(&mut self, counter: &str, token: &str) {
        match self.rng.below(100) {
            0..30 => self.ask("SINTERCARD", &["2", "set", "set"], Value::Int(BIG_LEN)),
            30..50 => self.ask("KEYS", &["key1234[5]"], Value::Array(vec![bulk("key12345")])),
            50..55 => self.ask("LRANGE", &["list", "0", "-1"], self.whole_list.clone()),
            55..75 => self.ask("BLPOP", &["jobs", "0"], Value::Array(vec![bulk("jobs"), bulk("job")])),
            75..95 => self.ask("BLPOP", &["nothing", "0.005"], Value::Null),
            95 => {
                let results = vec![self.count(), bulk(token)];
                self.ask("EVAL", &[COUNT_SLOWLY, "1", counter, token], Value::Array(results));
            }
            96 => {
                let key = &format!("{}:huge", self.name);
                let value = &format!("{token}{}", "h".repeat(HUGE_BYTES));
                self.ask("SET", &[key, value], Value::Simple("OK".into()));
                self.ask("GETRANGE", &[key, "0", &(token.len() - 1).to_string()], bulk(token));
            }
            _ => {
                self.count();
                self.send("CLIENT", &["REPLY", "SKIP"]);
                self.send("INCR", &[counter]);
            }
        }
    }
}

/// The expected replies are those of a real Redis.
#[test]
fn redis_gives_the_replies_that_a_conversation_expects() {
    // Valkey 9.1 hangs if a request is completed while an earlier one blocks.
    for product in peer_products().into_iter().filter(|product| *product != Product::Newest("valkey-server")) {
        let server = Server::start(product, &[]);
        let mut feeder = server.client();
        fill(&mut feeder);

        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let _stop = StopAtEnd(&is_over);
            scope.spawn(|| {
                while !is_over.load(Relaxed) {
                    feed(&mut feeder).unwrap();
                    std::thread::sleep(std::time::Duration::from_millis(10));
                }
            });

            for seed in 0..2 {
                let mut conversation = Conversation::begin(server.client(), seed).unwrap();
                for _ in 0..40 {
                    conversation.exchange().unwrap();
                }
            }
        });
    }
}
