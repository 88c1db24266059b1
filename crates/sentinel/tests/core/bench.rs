//! A sentinel on the bench: a clock that stands still, and a disk that works at once unless a test wants otherwise.

use sentinel::{Action, ClientId, Event, LinkId, LogLevel, Millis, Reply, Sentinel, Setup};

pub struct Bench {
    pub sentinel: Sentinel,
    pub now: u64,
    pub wall_offset: i64,
    /// Saves are confirmed by themselves.
    pub saves: bool,
    /// Connections are opened by themselves, and PINGs, INFO and the rest answered as by a healthy primary without replicas.
    pub healthy: bool,
    pub info: String,
    /// The same of 10.0.0.2, 10.0.0.3 and so on, if it is another.
    pub replica_infos: Vec<String>,
    pub pong: Reply,
    /// What 10.0.0.1 answers to PING, if it is another.
    pub primary_pong: Option<Reply>,
    /// `SLAVEOF NO ONE` makes a member of a commit quorum a candidate.
    pub stands: bool,
    /// While this is `Some`, the replies of 10.0.0.1 collect here instead of arriving.
    pub delayed: Option<Vec<Event>>,
    pub actions: Vec<Action>,
    /// The hosts of those who said hello, and their run ids.
    others: Vec<(String, String)>,
    clients: u64,
}

pub const MONITOR: &str = "sentinel monitor mymaster 10.0.0.1 6379 2\n";
pub const OTHER: &str = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa";

impl Bench {
    pub fn new(text: &str) -> Self {
        let setup = Setup {
            config_text: text.into(),
            port: 26379,
            requirepass: None,
            group_name: Default::default(),
            log_level: LogLevel::Notice,
            seed: 7,
        };
        let sentinel = Sentinel::new(setup, Millis { monotonic: 1000, wall: 1_700_000_001_000 }).expect("a good file");
        let info = format!("# Server\r\nrun_id:{}\r\nrole:master\r\n", "1".repeat(40));
        let mut bench = Self {
            sentinel,
            now: 1000,
            wall_offset: 1_700_000_000_000,
            saves: true,
            healthy: false,
            info,
            replica_infos: Vec::new(),
            pong: Reply::Status(b"PONG".to_vec()),
            primary_pong: None,
            stands: false,
            delayed: None,
            actions: Vec::new(),
            others: Vec::new(),
            clients: 0,
        };
        bench.drain();
        bench
    }

    /// A sentinel that has watched 10.0.0.1 and its two replicas for two seconds. They answer `INFO` with these texts.
    pub fn watching(quorum: u32, down_after_ms: u64, primary: String, replicas: [String; 2]) -> Self {
        let mut bench = Self::new(&format!(
            "sentinel monitor mymaster 10.0.0.1 6379 {quorum}\nsentinel down-after-milliseconds mymaster {down_after_ms}\n\
             sentinel failover-timeout mymaster 20000\n\
             sentinel known-replica mymaster 10.0.0.2 6379\nsentinel known-replica mymaster 10.0.0.3 6379\n"
        ));
        bench.info = primary;
        bench.replica_infos = replicas.into();
        bench.healthy = true;
        for (link, _) in bench.connects() {
            bench.give(Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() });
        }
        bench.run_for(2000);
        bench
    }

    pub fn give(&mut self, event: Event) {
        let now = Millis { monotonic: self.now, wall: self.now as i64 + self.wall_offset };
        self.sentinel.handle(now, event);
        self.drain();
    }

    fn drain(&mut self) {
        while let Some(action) = self.sentinel.poll_action() {
            self.actions.push(action.clone());
            let event = match action {
                Action::Save { save, .. } if self.saves => Event::Saved { save, error: None },
                Action::Connect { link, .. } if self.healthy => {
                    Event::LinkOpened { link, local: "10.0.0.9".parse().unwrap() }
                }
                Action::Send { link, args } if self.healthy => {
                    let reply = match args[0].as_slice() {
                        b"PING" if self.primary_pong.is_some() && self.replica_on(link).is_none() => {
                            self.primary_pong.clone().unwrap()
                        }
                        b"SLAVEOF" if self.stands && args[1] == b"NO" => {
                            let n = self.replica_on(link).expect("only replicas are promoted");
                            self.replica_infos[n] += "quorum_state:candidate\r\n";
                            Reply::Status(b"OK".to_vec())
                        }
                        b"PING" => self.pong.clone(),
                        b"INFO" => Reply::Bulk(self.info_on(link).to_owned().into_bytes()),
                        b"SUBSCRIBE" => Reply::Array(vec![
                            Reply::Bulk(b"subscribe".to_vec()),
                            Reply::Bulk(args[1].clone()),
                            Reply::Int(1),
                        ]),
                        b"PUBLISH" => Reply::Int(1),
                        b"SENTINEL" if args[1] == b"MYID" => Reply::Bulk(self.run_id_on(link)),
                        _ => Reply::Status(b"OK".to_vec()),
                    };
                    let is_primary = self.replica_on(link).is_none();
                    if let Some(delayed) = self.delayed.as_mut().filter(|_| is_primary) {
                        delayed.push(Event::Received { link, reply });
                        continue;
                    }
                    Event::Received { link, reply }
                }
                _ => continue,
            };
            let now = Millis { monotonic: self.now, wall: self.now as i64 + self.wall_offset };
            self.sentinel.handle(now, event);
        }
    }

    fn run_id_on(&self, link: LinkId) -> Vec<u8> {
        let connects = self.connects();
        let is_at = |host: &str| connects.iter().any(|(l, to)| *l == link && *to == format!("{host}:26379"));
        self.others.iter().rfind(|(host, _)| is_at(host)).map_or(Vec::new(), |(_, run_id)| run_id.clone().into_bytes())
    }

    fn replica_on(&self, link: LinkId) -> Option<usize> {
        let connects = self.connects();
        let is_of = |n: usize| connects.iter().any(|(l, to)| *l == link && *to == format!("10.0.0.{}:6379", n + 2));
        (0..self.replica_infos.len()).find(|n| is_of(*n))
    }

    fn info_on(&self, link: LinkId) -> &str {
        self.replica_on(link).map_or(&self.info, |n| &self.replica_infos[n])
    }

    /// Lets time pass, with a tick at each deadline.
    pub fn run_for(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let at = self.sentinel.next_deadline().max(self.now + 1);
            if at > end {
                break;
            }
            self.now = at;
            self.give(Event::Tick);
        }
        self.now = end;
    }

    /// A command's number; its answer is among the actions.
    pub fn send(&mut self, line: &str) -> ClientId {
        self.clients += 1;
        let client = ClientId(self.clients);
        self.send_as(client, line);
        client
    }

    pub fn send_as(&mut self, client: ClientId, line: &str) {
        let args = line.split(' ').map(|w| w.trim_matches('"').as_bytes().to_vec()).collect();
        self.give(Event::Command { client, args });
    }

    pub fn answers(&self, client: ClientId) -> Vec<Reply> {
        let of = |a: &Action| match a {
            Action::Answer { client: c, reply } if *c == client => Some(reply.clone()),
            _ => None,
        };
        self.actions.iter().filter_map(of).collect()
    }

    /// The answer to a command, which must come at once.
    pub fn ask(&mut self, line: &str) -> Reply {
        let client = self.send(line);
        let mut answers = self.answers(client);
        assert_eq!(answers.len(), 1, "{line}: {answers:?}");
        answers.remove(0)
    }

    /// The names of a map's or the items of an array's fields, as text.
    pub fn words(reply: &Reply) -> Vec<String> {
        match reply {
            Reply::Map(pairs) => pairs.iter().flat_map(|(k, v)| [Self::word(k), Self::word(v)]).collect(),
            Reply::Array(items) => items.iter().map(Self::word).collect(),
            other => vec![Self::word(other)],
        }
    }

    pub fn word(reply: &Reply) -> String {
        match reply {
            Reply::Status(b) | Reply::Error(b) | Reply::Bulk(b) => String::from_utf8_lossy(b).into_owned(),
            Reply::Int(n) => n.to_string(),
            other => format!("{other:?}"),
        }
    }

    pub fn field(reply: &Reply, name: &str) -> Option<String> {
        let Reply::Map(pairs) = reply else { panic!("{reply:?}") };
        pairs.iter().find(|(k, _)| Self::word(k) == name).map(|(_, v)| Self::word(v))
    }

    /// `name text` of all events so far.
    pub fn events(&self) -> Vec<String> {
        let of = |a: &Action| match a {
            Action::Emit { name, text, .. } => Some(format!("{name} {text}")),
            _ => None,
        };
        self.actions.iter().filter_map(of).collect()
    }

    pub fn sent(&self) -> Vec<(LinkId, String)> {
        let of = |a: &Action| match a {
            Action::Send { link, args } => {
                let words: Vec<_> = args.iter().map(|w| String::from_utf8_lossy(w).into_owned()).collect();
                Some((*link, words.join(" ")))
            }
            _ => None,
        };
        self.actions.iter().filter_map(of).collect()
    }

    pub fn saved(&self) -> String {
        let of = |a: &Action| match a {
            Action::Save { text, .. } => Some(String::from_utf8_lossy(text).into_owned()),
            _ => None,
        };
        self.actions.iter().rev().find_map(of).expect("something was saved")
    }

    pub fn connects(&self) -> Vec<(LinkId, String)> {
        let of = |a: &Action| match a {
            Action::Connect { link, address, port, .. } => Some((*link, format!("{address}:{port}"))),
            _ => None,
        };
        self.actions.iter().filter_map(of).collect()
    }

    /// A hello of another sentinel comes in.
    pub fn hello(&mut self, run_id: &str, host: &str, epoch: u64, primary: &str, config_epoch: u64) -> Reply {
        self.others.push((host.into(), run_id.into()));
        self.ask(&format!("PUBLISH __sentinel__:hello {host},26379,{run_id},{epoch},mymaster,{primary},{config_epoch}"))
    }
}
