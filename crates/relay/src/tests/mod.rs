//! A relay in random worlds: three servers hand the role over or crash, while links, clients and the relay's view lag at random.
//!
//! A request is a line with its number, and its reply a line with the same number and the session's database. Every seventh request selects
//! another database, and every fifth blocks for a while.

mod doubts;
mod logins;
mod messages;
mod reads;
mod touches;

use crate::api::{Action, Arrival, Event, LinkId, Origin, Place, Settings, View};
use crate::links::api::Carrier;
use crate::links::greeting::GREETING;
use crate::primary::framer::Framer;
use crate::relay::Relay;
use crate::session::requests::KEPT_BYTES_MAX;
use crate::wire::frames::Progress;
use crate::wire::introduction::{Answer, Introduction, Supervision};
use crate::wire::state::State;
use crate::wire::subscriptions::{Heard, Subscription, SubscriptionKind};
use crate::wire::token::SessionToken;
use alloc::collections::VecDeque;
use base::HostPort;
use base::rng::Rng;
use resp::{Out, Value};
use std::string::{String, ToString};
use std::vec::Vec;
use std::{format, vec};

extern crate std;

const SESSIONS: usize = 4;
const REQUESTS: usize = 40;
/// The relay runs on this server. The test stops following a session once it runs there.
const OWN: usize = 0;

fn address(server: usize) -> HostPort {
    (format!("server-{server}"), 1)
}

fn settings() -> Settings {
    Settings {
        timeout_ms: 100_000,
        user: "replicator".into(),
        password: "secret".into(),
        is_protected: true,
        run_id: "relay".into(),
        address: (String::new(), 1),
        ..Settings::default()
    }
}

fn arrival(origin: Origin, requests: &[u8]) -> Arrival {
    let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
    Arrival {
        address: "192.0.2.1:1".into(),
        is_local: false,
        connected_ms: 0,
        origin,
        token,
        requests: requests.into(),
        replies: vec![],
    }
}

fn via(server: usize, epoch: usize) -> View {
    View { place: Place::Via(address(server)), history: epoch.to_string(), is_linked: true, group: None }
}

/// A link, with its server's state for it.
#[derive(Default)]
struct Link {
    server: usize,
    is_connected: bool,
    is_dead: bool,
    up: VecDeque<u8>,
    down: VecDeque<u8>,
    input: Vec<u8>,
    received: u64,
    session: Option<(Framer, State)>,
    blocked: Option<usize>,
    has_reported: bool,
    /// The relay has shut its sending side down.
    is_shut: bool,
}

#[derive(Default)]
struct Client {
    unsent: VecDeque<u8>,
    replies: Vec<u8>,
    executed: Vec<usize>,
    link: Option<Link>,
    is_closed: bool,
    /// The requests that had not run when the session became a client of the relay's own server.
    rest: Option<Vec<u8>>,
}

struct World {
    rng: Rng,
    now_ms: i64,
    relay: Relay,
    clients: Vec<Client>,
    /// `None` during a change of primary.
    primary: Option<usize>,
    epoch: usize,
    follows: [usize; 3],
    /// How often each server has started.
    runs: [usize; 3],
}

fn some_of(rng: &mut Rng, bytes: &mut VecDeque<u8>) -> Vec<u8> {
    let len = if rng.below(2) == 0 { bytes.len() } else { rng.below(30) as usize };
    bytes.drain(..len.min(bytes.len())).collect()
}

impl World {
    fn new(seed: u64) -> Self {
        let (rng, relay, primary) = (Rng::new(seed), Relay::default(), Some(1));
        let mut world =
            Self { rng, now_ms: 0, relay, clients: vec![], primary, epoch: 0, follows: [1; 3], runs: [0; 3] };
        world.relay.configure(settings());
        world.relay.set_view(0, via(1, 0));
        for id in 0..SESSIONS {
            let unsent = (0..REQUESTS).flat_map(|number| format!("{number}\n").into_bytes()).collect();
            world.clients.push(Client { unsent, ..Client::default() });
            world.relay.add(0, id, arrival(Origin::New, b""));
        }
        world
    }

    fn run_actions(&mut self) {
        while let Some(action) = self.relay.poll() {
            match action {
                Action::Connect(LinkId::Session(id), to) => {
                    let server = (0..3).find(|server| address(*server) == to).unwrap();
                    assert!(self.clients[id].link.replace(Link { server, ..Link::default() }).is_none());
                }
                Action::Connect(link @ (LinkId::Questions | LinkId::Contact | LinkId::Watch(_)), _)
                | Action::Disconnect(link @ (LinkId::Questions | LinkId::Contact | LinkId::Watch(_))) => {
                    unreachable!("no use for {link:?}")
                }
                Action::AskHere(..)
                | Action::Found(..)
                | Action::Learned(_)
                | Action::Served(_)
                | Action::Reach(..) => unreachable!("no use for {action:?}"),
                Action::Bypass(_) | Action::BeatTrunks | Action::Moving(_) => unreachable!("no use for {action:?}"),
                Action::Avoid(_) | Action::Abort(_) | Action::Lapse(..) => {}
                Action::Disconnect(LinkId::Session(id)) => self.clients[id].link = None,
                Action::RunHere { id, requests, replies, .. } => {
                    self.clients[id].replies.extend(replies);
                    self.clients[id].rest = Some(requests);
                }
                Action::Poll(_) | Action::Note(_) | Action::LeftInDoubt(_) => {}
                Action::Warn(why) => panic!("{why}"),
            }
        }
    }

    /// One small thing happens to one session.
    fn step(&mut self) {
        self.now_ms += i64::from(self.rng.below(20) == 0);
        if self.relay.wake_ms().is_some_and(|at_ms| at_ms <= self.now_ms) {
            self.relay.tick(self.now_ms);
            self.run_actions();
        }
        let id = self.rng.below(SESSIONS as u64) as usize;
        if !self.relay.sessions().has(id) {
            return;
        }
        let (now_ms, relay, client) = (self.now_ms, &mut self.relay, &mut self.clients[id]);
        match (self.rng.below(40), &mut client.link) {
            (0, _) => {
                let len = (self.rng.below(6) as usize + 1).min(client.unsent.len());
                relay.handle(now_ms, id, Event::FromClient(&client.unsent.drain(..len).collect::<Vec<_>>()));
            }
            (1..8, _) => {
                client.replies.extend(relay.sessions_mut().take_replies(id, vec![]));
                if relay.sessions().is_closing(id) {
                    client.is_closed = true;
                    relay.handle(now_ms, id, Event::ClientGone);
                }
            }
            (_, None) => {}
            (_, Some(link)) if link.is_dead && link.down.is_empty() => {
                client.link = None;
                relay.handle(now_ms, id, Event::LinkLost("reset"));
            }
            (_, Some(link)) if !link.is_connected => {
                link.is_connected = true;
                relay.handle(now_ms, id, Event::Connected);
            }
            (8..16, Some(link)) => {
                let mut bytes = vec![];
                relay.sessions_mut().take_requests(id, &mut bytes);
                link.up.extend(bytes);
                link.is_shut |= relay.sessions().is_drained(id);
            }
            (16..28, Some(link)) => {
                relay.handle(now_ms, id, Event::FromPrimary(&some_of(&mut self.rng, &mut link.down)))
            }
            (_, Some(_)) => self.serve(id),
        }
        self.run_actions();
    }

    /// A round of the server that has the session's link.
    fn serve(&mut self, id: usize) {
        let Client { link: Some(link), executed, .. } = &mut self.clients[id] else { return };
        if link.is_dead || link.has_reported {
            return;
        }
        let (is_primary, mut out) = (self.primary == Some(link.server), Out::default());
        let arrived = some_of(&mut self.rng, &mut link.up);
        link.received += arrived.len() as u64;
        link.input.extend(arrived);
        while link.session.is_none()
            && let Some((request, len)) = resp::parse_value(&link.input).unwrap()
        {
            link.input.drain(..len);
            let words: Vec<&[u8]> = request.elements().iter().filter_map(Value::as_bytes).collect();
            let Ok(Introduction { token, lost, .. }) = Introduction::parse(&words[1..]) else {
                out.ok();
                continue;
            };
            assert!(link.input.is_empty() && link.up.is_empty(), "a client's bytes follow the handshake unasked");
            let run_id = format!("{}-{}", link.server, self.runs[link.server]);
            match self.follows[link.server] {
                _ if is_primary && lost == Some(run_id.clone()) => Answer::Gone("closed".into()).encode(&mut out),
                _ if is_primary => {
                    Answer::Relaying {
                        run_id,
                        history: self.epoch.to_string(),
                        group: None,
                        supervision: Supervision::None,
                        has_messages: false,
                        has_tracking: false,
                        later_epoch: None,
                        grant: None,
                        resolution: None,
                    }
                    .encode(&mut out);
                    link.session =
                        Some((Framer::new(link.received, out.buf.len()), State::decode(&token.state).unwrap()));
                }
                own if own == link.server => Answer::Later("electing".into()).encode(&mut out),
                other => Answer::Follows(address(other)).encode(&mut out),
            }
        }
        let Some((mut framer, mut state)) = link.session.take() else { return link.down.extend(out.buf) };
        let mut ready = link.blocked.take_if(|_| is_primary && self.rng.below(4) == 0);
        while is_primary && link.blocked.is_none() {
            if let Some(number) = ready.take() {
                executed.push(number);
                state.db += usize::from(number % 7 == 0);
                out.raw(format!("{number}@{}\n", state.db).as_bytes());
            }
            let Some(end) = link.input.iter().position(|byte| *byte == b'\n') else { break };
            let number: usize = String::from_utf8(link.input.drain(..=end).collect()).unwrap().trim().parse().unwrap();
            *(if number % 5 == 4 { &mut link.blocked } else { &mut ready }) = Some(number);
        }
        framer.note_executed(link.received - link.input.len() as u64);
        if is_primary {
            if !out.buf.is_empty() {
                framer.note_state(&state.encode());
                framer.release_all();
                framer.frame(out.parts_mut(), &[], 0, link.blocked.is_none());
            }
            link.session = Some((framer, state));
        } else {
            let replay = link.blocked.map(|number| format!("{number}\n")).unwrap_or_default();
            let token = SessionToken { state: state.encode(), ..SessionToken::default() };
            framer.finish(&mut out, &token, false, replay.as_bytes());
            link.has_reported = true;
        }
        // At the end of its input a server gives a blocked request up, and closes the link after the replies.
        link.is_dead = link.is_shut && link.up.is_empty();
        link.down.extend(out.buf);
    }

    fn steps(&mut self, most: u64) {
        (0..self.rng.below(most)).for_each(|_| self.step());
    }

    /// Moves the primary role to another server. The servers learn of it at different times, the relay perhaps only by a new replication
    /// ID.
    fn change_primary(&mut self, next: usize, crashes: bool) {
        let old = self.primary.take().unwrap();
        self.follows[old] = if crashes { old } else { next };
        if crashes {
            self.runs[old] += 1;
            let links = self.clients.iter_mut().filter_map(|client| client.link.as_mut());
            for link in links.filter(|link| link.server == old) {
                link.is_dead = true;
                link.down.truncate(self.rng.below(100) as usize);
            }
        }
        // A server reports its sessions in the round in which it gives the role away.
        (0..SESSIONS).for_each(|id| self.serve(id));
        self.steps(200);
        (self.primary, self.epoch) = (Some(next), self.epoch + 1);
        // A server knows of its own promotion at once.
        self.steps(if next == OWN { 1 } else { 200 });
        self.follows = [next; 3];
        let view = match self.rng.below(3) {
            _ if next == OWN => {
                View { place: Place::Here, history: self.epoch.to_string(), is_linked: false, group: None }
            }
            0 => via(old, self.epoch),
            _ => via(next, self.epoch),
        };
        self.relay.set_view(self.now_ms, view);
        self.run_actions();
    }

    /// Runs a world to its end, checks it, and returns how many of its clients were closed.
    fn run(seed: u64, crashes: bool) -> usize {
        let mut world = Self::new(seed);
        for _ in 0..4 {
            world.steps(2000);
            let other = 3 - world.primary.unwrap();
            let crashes = crashes && world.rng.below(2) == 0;
            world.change_primary(other, crashes);
        }
        if seed.is_multiple_of(4) {
            world.change_primary(OWN, crashes);
        }
        let all: String = (0..REQUESTS).map(|number| format!("{number}@{}\n", number / 7 + 1)).collect();
        let is_over = |client: &Client| client.is_closed || client.rest.is_some() || client.replies.len() == all.len();
        for _ in 0..100_000 {
            if world.clients.iter().all(is_over) {
                break;
            }
            world.step();
        }
        for client in &world.clients {
            assert!(is_over(client), "seed {seed}: a session is stuck");
            assert!(client.executed.iter().copied().eq(0..client.executed.len()), "seed {seed}: {:?}", client.executed);
            assert!(all.as_bytes().starts_with(&client.replies), "seed {seed}: {:?}", client.replies.escape_ascii());
            if let Some(rest) = &client.rest {
                let wanted: String = (client.executed.len()..REQUESTS).map(|number| format!("{number}\n")).collect();
                assert!(rest.iter().chain(&client.unsent).eq(wanted.as_bytes()), "seed {seed}");
                assert_eq!(client.replies.iter().filter(|byte| **byte == b'\n').count(), client.executed.len());
            }
        }
        world.clients.iter().filter(|client| client.is_closed).count()
    }
}

#[test]
fn handovers_close_nobody_and_run_each_request_once() {
    (0..200).for_each(|seed| assert_eq!(World::run(seed, false), 0, "seed {seed}"));
}

#[test]
fn crashes_close_some_sessions_and_run_no_request_twice() {
    let closed: usize = (0..200).map(|seed| World::run(seed, true)).sum();
    assert!((1..200 * SESSIONS).contains(&closed), "{closed}");
}

#[test]
fn a_relay_that_stops_delivers_the_reply_to_each_request_that_has_run() {
    for seed in 0..300 {
        let mut world = World::new(seed);
        world.steps(3000);
        if seed % 2 == 0 {
            world.change_primary(2, false);
            world.steps(500);
        }
        world.now_ms += crate::session::drain::SHORT_CONNECTION_MS;
        let deadline_ms = world.now_ms + 2000;
        while world.relay.has_sessions() {
            world.now_ms += i64::from(seed % 3 == 0);
            world.relay.drain(world.now_ms);
            world.run_actions();
            assert!(world.now_ms < deadline_ms, "seed {seed}: a session is stuck");
            world.step();
        }
        for client in &world.clients {
            let replies = client.replies.iter().filter(|byte| **byte == b'\n').count();
            assert_eq!(replies, client.executed.len(), "seed {seed}");
        }
    }
}

/// A frame with one reply, after so many bytes of requests have run.
fn reply_frame(executed: u64, is_at_rest: bool) -> Vec<u8> {
    let mut out = Out::default();
    out.ok();

    let mut framer = Framer::new(0, 0);
    framer.note_executed(executed);
    framer.frame(out.parts_mut(), &[], 0, is_at_rest);
    out.buf
}

#[test]
fn a_stop_ends_a_session_with_its_reply_unless_it_is_new_or_in_a_transaction() {
    for (now_ms, is_at_rest, ends) in [(5000, true, true), (500, true, false), (5000, false, false)] {
        let mut relay = answered(Origin::New, ACCEPTED);
        relay.drain(now_ms);
        assert_eq!(forwarded(&mut relay), b"GET k\r\n");

        relay.handle(now_ms + 1, 0, Event::FromPrimary(&reply_frame(7, is_at_rest)));
        assert!(relay.sessions().has_replies(0));
        assert_eq!(relay.sessions().is_closing(0), ends);

        relay.drain(now_ms + 800);
        assert!(relay.sessions().is_closing(0) || relay.sessions().is_drained(0));
    }
}

#[test]
fn a_cancelled_stop_ends_no_further_session() {
    let mut relay = answered(Origin::New, ACCEPTED);
    forwarded(&mut relay);
    relay.drain(5000);
    relay.cancel_drain();

    relay.handle(5001, 0, Event::FromPrimary(&reply_frame(7, true)));
    assert!(!relay.sessions().is_closing(0) && !relay.sessions().is_drained(0));
}

/// A relay with one session, whose link to server 1 is open and has got these answers.
fn answered(origin: Origin, answers: &[u8]) -> Relay {
    let mut relay = Relay::default();
    relay.configure(settings());
    relay.set_view(0, via(1, 0));
    relay.add(0, 0, arrival(origin, b"GET k\r\n"));
    relay.handle(0, 0, Event::Connected);
    assert!(forwarded(&mut relay).starts_with(GREETING));
    relay.handle(0, 0, Event::FromPrimary(answers));
    relay
}

fn forwarded(relay: &mut Relay) -> Vec<u8> {
    let mut bytes = vec![];
    relay.sessions_mut().take_requests(0, &mut bytes);
    bytes
}

fn actions(relay: &mut Relay) -> Vec<Action> {
    core::iter::from_fn(|| relay.poll()).collect()
}

const ACCEPTED: &[u8] = b"+OK\r\n+OK\r\n*0\r\n+RELAYING run 0 - carried version 3\r\n";

#[test]
fn in_a_commit_quorum_no_request_reaches_a_server_outside_it() {
    let plain = "-ERR Unrecognized REPLCONF option: relay\r\n+RESET\r\n-NOAUTH\r\n";
    for (answer, passes) in [
        ("+RELAYING run 9 ours carried version 3\r\n", true),
        ("+RELAYING run 0 theirs carried version 3\r\n", false),
        ("+RELAYING run 0 - carried version 3\r\n", false),
        (plain, false),
    ] {
        let mut relay = Relay::default();
        relay.configure(settings());
        relay.set_view(0, View { group: Some("ours".into()), ..via(1, 0) });
        relay.add(0, 0, arrival(Origin::New, b"GET k\r\n"));
        relay.handle(0, 0, Event::Connected);
        assert!(forwarded(&mut relay).escape_ascii().to_string().contains(r"$5\r\ngroup\r\n$4\r\nours\r\n"));
        relay.handle(0, 0, Event::FromPrimary(format!("+OK\r\n+OK\r\n*0\r\n{answer}").as_bytes()));
        assert_eq!(forwarded(&mut relay).ends_with(b"GET k\r\n"), passes, "{answer}");
        assert!(!relay.sessions().is_closing(0), "the session waits for the real primary");
    }
}

#[test]
fn a_proxy_forwards_no_request_over_a_link_without_heartbeats() {
    let with_heartbeats = format!("carried once {} 10 version 3 heard", "01".repeat(16));
    for (terms, passes) in [(with_heartbeats.as_str(), true), ("carried version 3", false)] {
        let mut relay = Relay::default();
        relay.configure(Settings { is_proxy: true, ..settings() });
        relay.set_view(0, via(1, 0));
        relay.add(0, 0, arrival(Origin::New, b"GET k\r\n"));
        relay.handle(0, 0, Event::Connected);
        forwarded(&mut relay);

        let answers = format!("+OK\r\n+OK\r\n*0\r\n+RELAYING run 0 - {terms}\r\n");
        relay.handle(0, 0, Event::FromPrimary(answers.as_bytes()));
        assert_eq!(forwarded(&mut relay).ends_with(b"GET k\r\n"), passes, "{terms}");
        assert!(!relay.sessions().is_closing(0), "the session waits for the next primary");
    }
}

#[test]
fn a_client_reaches_a_plain_primary_only_without_the_rights_of_the_relay() {
    let unknown = "-ERR Unrecognized REPLCONF option: relay\r\n";
    let (master, replica) = ("*2\r\n+role\r\n+master\r\n", "*2\r\n+role\r\n+replica\r\n");
    for (origin, role, rest, passes) in [
        (Origin::New, master, "+RESET\r\n-NOAUTH\r\n", true),
        (Origin::New, master, "", false),
        (Origin::New, master, "-ERR unknown command 'RESET'\r\n-NOAUTH\r\n", false),
        // Protected mode.
        (Origin::New, master, "+RESET\r\n+PONG\r\n", false),
        (Origin::New, replica, "+RESET\r\n-NOAUTH\r\n", false),
        (Origin::Certified, master, "+RESET\r\n-NOAUTH\r\n", false),
        (Origin::Moved, master, "+RESET\r\n-NOAUTH\r\n", false),
    ] {
        let mut relay = answered(origin, format!("+OK\r\n+OK\r\n{role}{unknown}{rest}").as_bytes());
        assert_eq!(forwarded(&mut relay).ends_with(b"GET k\r\n"), passes, "{origin:?} {role} {rest}");
    }
}

#[test]
fn another_relay_is_never_relayed_however_its_greeting_arrives() {
    for cut in 0..=GREETING.len() {
        let mut relay = Relay::default();
        relay.configure(settings());
        relay.set_view(0, via(1, 0));
        relay.add(0, 0, arrival(Origin::New, &GREETING[..cut]));
        relay.handle(0, 0, Event::FromClient(&GREETING[cut..]));
        assert!(
            relay.sessions().is_closing(0)
                && !actions(&mut relay).iter().any(|action| matches!(action, Action::Connect(..)))
        );
    }
}

#[test]
fn a_moved_subscriber_leaves_a_silent_handshake_only_for_a_replay() {
    for heard in [None, Some(Heard { history: "0".into(), offset: 10 })] {
        let can_replay = heard.is_some();
        let mut subscriber = arrival(Origin::Moved, b"");
        subscriber.token.subscriptions = vec![Subscription { kind: SubscriptionKind::Channel, name: "news".into() }];
        subscriber.token.heard = heard;

        let mut relay = Relay::default();
        relay.configure(settings());
        relay.set_view(0, via(1, 0));
        relay.add(0, 0, subscriber);
        relay.handle(0, 0, Event::Connected);
        assert!(forwarded(&mut relay).starts_with(GREETING));
        actions(&mut relay);

        for now_ms in (100..2500).step_by(100) {
            relay.tick(now_ms);
            relay.listen(now_ms, |_| Carrier::Trunk(0));
        }
        let tries_again = actions(&mut relay).iter().any(|action| matches!(action, Action::Connect(..)));
        assert_eq!(tries_again, can_replay);

        // This primary replays nothing, so it would not send again what the first handshake has got.
        if tries_again {
            relay.handle(2500, 0, Event::Connected);
        }
        relay.handle(2500, 0, Event::FromPrimary(ACCEPTED));
        assert_eq!(relay.sessions().is_closing(0), can_replay);
    }
}

#[test]
fn one_session_tries_for_all_until_their_time_is_up() {
    let mut relay = Relay::default();
    relay.configure(Settings { timeout_ms: 1000, ..settings() });
    relay.set_view(0, via(1, 0));
    (0..100).for_each(|id| relay.add(0, id, arrival(Origin::New, b"PING\r\n")));
    let (mut now_ms, mut tries) = (0, 0);
    while relay.counts().waiting > 0 {
        for action in actions(&mut relay) {
            if let Action::Connect(LinkId::Session(id), _) = action {
                tries += 1;
                relay.handle(now_ms, id, Event::LinkLost("refused"));
            }
        }
        now_ms = relay.wake_ms().unwrap();
        relay.tick(now_ms);
        relay.listen(now_ms, |_| Carrier::Socket);
    }
    assert_eq!((now_ms, relay.counts().timed_out), (1000, 100));
    assert!((20..40).contains(&tries), "{tries}");
    assert!((0..100).all(|id| relay.sessions_mut().take_replies(id, vec![]).starts_with(b"-LOADING")));
}

#[test]
fn a_silent_former_primary_keeps_a_request_in_flight_for_a_bounded_time() {
    let mut relay = answered(Origin::New, ACCEPTED);
    assert_eq!(forwarded(&mut relay), b"GET k\r\n");
    relay.set_view(5, via(2, 1));
    relay.handle(6, 0, Event::FromClient(b"GET l\r\n"));
    assert!(forwarded(&mut relay).is_empty() && !relay.sessions().is_closing(0));
    relay.tick(1005);
    assert!(relay.sessions().is_closing(0) && !relay.sessions().has_replies(0));
}

#[test]
fn the_wait_for_a_report_lasts_while_replies_arrive_but_not_for_messages() {
    for (executed, lasts) in [(0, true), (7, false)] {
        let mut relay = answered(Origin::New, ACCEPTED);
        forwarded(&mut relay);
        relay.set_view(0, via(2, 1));

        for now_ms in (500..=20_000).step_by(500) {
            relay.handle(now_ms, 0, Event::FromPrimary(&reply_frame(executed, false)));
            relay.tick(now_ms);
        }
        assert_eq!(relay.sessions().is_closing(0), !lasts);

        relay.tick(21_000);
        assert!(relay.sessions().is_closing(0));
    }
}

/// A relay that has forwarded `GET k` and these requests, and that may repeat a `GET`.
fn in_flight(requests: &[u8]) -> Relay {
    let mut relay = answered(Origin::New, ACCEPTED);
    relay.configure(Settings { is_repeatable: Some(|args| &args[0] == b"GET"), ..settings() });
    relay.handle(0, 0, Event::FromClient(requests));
    forwarded(&mut relay);
    relay
}

/// What the next primary gets after the last one is lost, unless the session is closed.
fn repeated(relay: &mut Relay) -> Option<Vec<u8>> {
    relay.handle(0, 0, Event::LinkLost("reset"));
    if relay.sessions().is_closing(0) {
        return None;
    }

    relay.handle(0, 0, Event::Connected);
    forwarded(relay);
    relay.handle(0, 0, Event::FromPrimary(ACCEPTED));
    Some(forwarded(relay))
}

#[test]
fn only_reads_without_any_reply_run_again_and_only_once() {
    let whole = reply_frame(7, true);
    let cases: [(&str, &[u8], Option<&str>); 6] = [
        ("GET l\r\n", b"", Some("GET k\r\nGET l\r\n")),
        ("GET l\r\n", &whole, Some("GET l\r\n")),
        ("INCR unfinish", b"", Some("GET k\r\nINCR unfinish")),
        ("INCR n\r\nGET l\r\n", &whole, None),
        ("GET l\r\n", &whole[..whole.len() - 1], None),
        ("GET l\r\n", &reply_frame(7, false), None),
    ];
    for (requests, frames, expected) in cases {
        let mut relay = in_flight(requests.as_bytes());
        relay.handle(0, 0, Event::FromPrimary(frames));
        assert_eq!(repeated(&mut relay), expected.map(Vec::from), "{requests}");
        assert_eq!(repeated(&mut relay), None);
    }
}

#[test]
fn a_read_whose_reply_waits_behind_released_ones_runs_again() {
    for (released, expected) in [(5, Some("GET l\r\nGET m\r\n")), (10, None)] {
        let mut relay = in_flight(b"GET l\r\nGET m\r\n");
        let mut framer = Framer::new(0, 0);
        framer.note_waiting(5, Progress { executed: 7, written: 0, is_at_rest: true });
        framer.note_waiting(15, Progress { executed: 21, written: 0, is_at_rest: true });

        let mut out = Out::default();
        out.raw(&b"+OK\r\n+OK\r\n"[..released]);
        let is_at_rest = framer.release(released).is_some_and(|progress| progress.is_at_rest);
        framer.frame(out.parts_mut(), &[], 0, is_at_rest);

        relay.handle(0, 0, Event::FromPrimary(&out.buf));
        assert_eq!(repeated(&mut relay), expected.map(Vec::from));
    }
}

#[test]
fn a_session_stays_when_the_server_only_follows_another_replica_of_the_same_primary() {
    let mut relay = answered(Origin::New, ACCEPTED);
    forwarded(&mut relay);
    relay.set_view(5, View { is_linked: false, ..via(2, 0) });
    relay.handle(6, 0, Event::FromClient(b"GET l\r\n"));
    relay.set_view(7, via(2, 0));
    relay.tick(5000);
    assert_eq!(forwarded(&mut relay), b"GET l\r\n");
}

#[test]
fn a_session_with_more_waiting_than_is_kept_is_closed_and_not_resumed_in_the_middle() {
    let cases = |is_admitted, kept_max: usize| [(is_admitted, kept_max - 7, true), (is_admitted, kept_max - 6, false)];
    for (is_admitted, len, moves) in
        [cases(true, KEPT_BYTES_MAX), cases(false, crate::session::client::BUFFER_BYTES)].concat()
    {
        let mut relay = answered(Origin::New, ACCEPTED);
        let (mut first, state) = (resp::Out::default(), State { is_admitted, ..State::default() });
        let mut framer = Framer::new(0, 0);
        framer.note_state(&state.encode());
        framer.release_all();
        framer.frame(first.parts_mut(), &[], 0, true);
        relay.handle(0, 0, Event::FromPrimary(&first.buf));
        relay.handle(0, 0, Event::FromClient(&vec![b'x'; len]));
        assert!(!relay.sessions().wants_input(0).0);
        forwarded(&mut relay);
        let mut report = resp::Out::default();
        Framer::new(0, 0).finish(&mut report, &SessionToken::default(), false, b"");
        relay.handle(0, 0, Event::FromPrimary(&report.buf));
        assert_eq!(relay.sessions().is_closing(0), !moves);
    }
}

#[test]
fn a_replica_that_follows_its_own_machine_is_not_taken_to_mean_ours() {
    let mut relay = answered(Origin::New, b"+OK\r\n+OK\r\n*0\r\n-FOLLOWS 127.0.0.1 7\r\n");
    assert!(actions(&mut relay).contains(&Action::Connect(LinkId::Session(0), ("server-1".into(), 7))));
}
