//! A relay's link on an engine, with what a server does around it.

use crate::support::{Nowhere, Server, values, words};
use engine::clients::sessions::LinkTerms;
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::{Engine, Flow};
use relay::Transaction;
use relay::{Answer, Backlog, Doubt, Grant, Index, Inquiry, Introduction, Resolution, State, Support, Tag, Unproven};
use resp::{Args, Limits, RequestParser, Status, Value};

/// The list on which requests block. It is empty until one does.
pub const JOBS: &str = "jobs";

/// Ends the wait of a blocked client, as a producer would.
pub fn push_job(server: &mut Server, blocked: ClientKey) {
    let db = server.engine.clients()[blocked].db;
    server.run(&format!("SELECT {db}"));
    server.run(&format!("RPUSH {JOBS} job"));
    assert!(!server.engine.clients()[blocked].flags.any(ClientFlags::BLOCKED));
}

/// A server with a second user.
pub fn new_server() -> Server {
    let mut server = Server::new();
    server.run("ACL SETUSER other on >secret ~* &* +@all");
    server
}

pub fn encode(line: &str) -> Vec<u8> {
    let mut request = Vec::new();
    resp::encode_command(&mut request, words(line).iter().map(Vec::as_slice));
    request
}

struct Stream<'a>(&'a [u8]);

impl Backlog for Stream<'_> {
    fn end(&self) -> u64 {
        self.0.len() as u64
    }

    fn boundary_before(&self, _: u64) -> Option<u64> {
        Some(0)
    }

    fn read(&self, offset: u64) -> &[u8] {
        self.0.get(offset as usize..).unwrap_or_default()
    }
}

/// A primary with one link.
pub struct Primary {
    pub server: Server,
    pub stream: Vec<u8>,
    /// All that it has sent over the link.
    pub wire: Vec<u8>,
    /// For each send, the length of `wire` after it, and the length of the stream that had to be committed before.
    pub sends: Vec<(usize, usize)>,
    /// The replies of a pipeline wait until all its requests have run, as for a commit.
    pub holds_replies: bool,
    /// For each part of the replies that waits, its length, and the length of the stream that it waits for.
    held: Vec<(usize, usize)>,
    link: ClientKey,
    executed: u64,
}

impl Primary {
    /// A server that has followed this stream, and has then been elected.
    pub fn after(stream: &[u8]) -> Self {
        let mut server = new_server();
        server.change_status(|status| status.is_replica = true);
        let source = server.client();
        server.engine.clients_mut()[source].flags.set(ClientFlags::PRIMARY, true);
        for command in values(stream) {
            let words: Vec<&[u8]> = command.elements().iter().filter_map(Value::as_bytes).collect();
            assert_eq!(server.send(source, &words), Flow::Done);
        }

        server.change_status(|status| status.is_replica = false);
        server.change_status(|status| status.leads_quorum = true);
        server.engine.set_log_end(stream.len() as u64);
        let link = server.client();
        Self {
            server,
            stream: stream.into(),
            wire: Vec::new(),
            sends: Vec::new(),
            holds_replies: false,
            held: Vec::new(),
            link,
            executed: 0,
        }
    }

    /// Answers a relay's handshake. `number` tells this primary from the others.
    pub fn admit(&mut self, handshake: &[u8], number: u8) {
        let request = values(handshake).pop().expect("a handshake ends with the introduction");
        let words: Vec<&[u8]> = request.elements().iter().filter_map(Value::as_bytes).collect();
        let Introduction { token, doubt, is_exact, .. } = Introduction::parse(&words[1..]).unwrap();
        let mut state = State::decode(&token.state).unwrap();

        let engine = &mut self.server.engine;
        engine.begin(self.link);
        // The replies to `PING` and `HELLO`.
        engine.out().raw(b"+PONG\r\n*0\r\n");
        engine.log_in_session(&state, false).unwrap();

        match doubt.map(|doubt| resolve(engine, &self.stream, &state, &doubt)).transpose() {
            Ok(resolution) => {
                if resolution.as_ref().is_some_and(|found| found.written > 0) {
                    state.transaction = Transaction::default();
                }
                engine.restore_session(state, &token, false).unwrap();
                let grant = Some(Grant { tag: Tag::new([number; 16]), settled: Some(self.stream.len() as u64) });
                let answer = Answer::Relaying {
                    run_id: number.to_string(),
                    history: number.to_string(),
                    group: None,
                    support: Support::Carried,
                    is_exact,
                    grant,
                    resolution: resolution.map(Box::new),
                };
                answer.encode(engine.out());
                engine.begin_frames(LinkTerms { carries: true, is_proxy: true, is_exact, grant });
            }
            Err(unproven) => Answer::Gone(unproven.to_string()).encode(engine.out()),
        }

        engine.end();
        self.send();
    }

    /// Runs requests of the link. Its output is sent at the end, and wherever `sends_now` says so.
    pub fn run(&mut self, mut requests: &[u8], mut sends_now: impl FnMut() -> bool) {
        while !requests.is_empty() {
            let mut spans = Vec::new();
            let limits = Limits { bulk_bytes_max: i64::MAX, authenticated: true };
            let Ok(Status::Complete { len }) = RequestParser::default().parse(requests, limits, &mut spans) else {
                panic!("the relay forwards no whole request: {}", requests.escape_ascii());
            };
            let args = Args::new(&requests[..len], &spans);
            requests = &requests[len..];
            self.executed += len as u64;

            let engine = &mut self.server.engine;
            engine.begin(self.link);
            let plain = engine.find_plain(&args);
            let flow = engine
                .execute_linked((plain, &args), self.executed, |engine| engine.execute(&mut Nowhere, plain, &args));
            engine.end();

            if flow == Flow::Blocked {
                if sends_now() {
                    self.send_or_hold();
                }
                push_job(&mut self.server, self.link);
            }
            if sends_now() {
                self.send_or_hold();
            }
        }

        self.release();
        self.send();
    }

    fn send_or_hold(&mut self) {
        if !self.holds_replies {
            return self.send();
        }

        self.stream.extend(self.server.take_stream());
        let client = &mut self.server.engine.clients_mut()[self.link];
        client.note_waiting_replies(self.executed);

        let len = client.out.buf.len() - self.held.iter().map(|(len, _)| len).sum::<usize>();
        if len > 0 {
            self.held.push((len, self.stream.len()));
        }
    }

    fn release(&mut self) {
        for (len, committed) in std::mem::take(&mut self.held) {
            let client = &mut self.server.engine.clients_mut()[self.link];
            let (mut buf, mut inserts) = client.out.take_front(Some(len), Vec::new());
            client.frame((&mut buf, &mut inserts), Some(self.executed), false);
            self.wire.extend(inserts.to_flat(&buf));
            self.sends.push((self.wire.len(), committed));
        }
    }

    fn send(&mut self) {
        self.stream.extend(self.server.take_stream());
        let client = &mut self.server.engine.clients_mut()[self.link];
        if client.out.is_empty() {
            return;
        }

        let mut out = std::mem::take(&mut client.out);
        client.out.protocol = out.protocol;
        client.frame(out.parts_mut(), Some(self.executed), true);
        self.wire.extend(out.take_flat());
        self.sends.push((self.wire.len(), self.stream.len()));
    }
}

fn resolve(engine: &mut Engine, stream: &[u8], state: &State, doubt: &Doubt) -> Result<Resolution, Unproven> {
    let end = stream.len() as u64;
    let owner = engine.owner_of_receipts(doubt.tag);
    let inquiry = Inquiry { doubt, owner, holds: &|offset| offset <= end, committed: end };
    Index::default().resolve(&Stream(stream), &inquiry, &mut |args| engine.read_again(state, args))
}
