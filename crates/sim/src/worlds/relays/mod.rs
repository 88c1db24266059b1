//! A real relay in a commit quorum whose primary dies at random, while strangers take over free addresses.
//!
//! The servers are a model: each answers the relay's handshake as its product does, and none checks who calls.

use base::rng::Rng;
use relay::{Action, Arrival, Event, LinkId, Origin, Place, Relay, SessionId, SessionToken, Settings, State, View};
use std::collections::BTreeMap;

const ADDRESSES: u16 = 3;
const WRITE: &[u8] = b"SET k v\r\n";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Server {
    Primary,
    OtherQuorum,
    Standalone,
    Redis,
}

impl Server {
    fn answer(self, epoch: u64) -> String {
        let rest = match self {
            Self::Primary => format!("+RELAYING run {epoch} ours carried version 3\r\n"),
            Self::OtherQuorum => format!("+RELAYING run {epoch} theirs carried version 3\r\n"),
            Self::Standalone => "+RELAYING run other - carried version 3\r\n".into(),
            Self::Redis => "-ERR Unrecognized REPLCONF option: relay\r\n+RESET\r\n-NOAUTH\r\n".into(),
        };
        format!("+OK\r\n+OK\r\n*2\r\n+role\r\n+master\r\n{rest}")
    }
}

#[derive(Default)]
struct World {
    relay: Relay,
    now_ms: i64,
    epoch: u64,
    /// The listener of each port.
    servers: BTreeMap<u16, Server>,
    /// The port of each session's link, and whether the handshake has been answered.
    links: BTreeMap<SessionId, (u16, bool)>,
    sessions: usize,
    writes_in_group: usize,
}

impl World {
    fn primary(&self) -> Option<u16> {
        self.servers.iter().find(|(_, server)| **server == Server::Primary).map(|(port, _)| *port)
    }

    fn kill(&mut self, port: u16) {
        self.servers.remove(&port);
        let lost: Vec<SessionId> = self.links.iter().filter(|(_, link)| link.0 == port).map(|(id, _)| *id).collect();
        for id in lost {
            self.lose_link(id);
        }
    }

    fn lose_link(&mut self, id: SessionId) {
        if self.links.remove(&id).is_some() {
            self.relay.handle(self.now_ms, id, Event::LinkLost("refused"));
            self.drain();
        }
    }

    fn elect(&mut self, port: u16) {
        if self.primary().is_none() && !self.servers.contains_key(&port) {
            self.epoch += 1;
            self.servers.insert(port, Server::Primary);
        }
    }

    /// Until this happens, the relay's server believes in the last primary's address.
    fn learn_primary(&mut self) {
        let Some(port) = self.primary() else { return };
        let place = Place::Via(("192.0.2.1".into(), port));
        let view = View { place, history: self.epoch.to_string(), is_linked: true, group: Some("ours".into()) };
        self.relay.set_view(self.now_ms, view);
    }

    fn add_client(&mut self) {
        let arrival = Arrival {
            address: "192.0.2.9:1".into(),
            is_local: true,
            connected_ms: 0,
            origin: Origin::New,
            token: SessionToken { state: State::default().encode(), ..SessionToken::default() },
            requests: WRITE.into(),
            replies: Vec::new(),
        };
        self.relay.add(self.now_ms, self.sessions, arrival);
        self.sessions += 1;
    }

    fn drain(&mut self) {
        while let Some(action) = self.relay.poll() {
            match action {
                Action::Connect(LinkId::Session(id), (_, port)) => _ = self.links.insert(id, (port, false)),
                Action::Disconnect(LinkId::Session(id)) => _ = self.links.remove(&id),
                Action::RunHere { .. } | Action::AskHere(..) => unreachable!("the relay's server never leads"),
                Action::Found(..) | Action::Learned(_) | Action::Served(_) | Action::Reach(..) => {
                    unreachable!("the relay is no proxy")
                }
                Action::Connect(link @ (LinkId::Questions | LinkId::Contact | LinkId::Watch(_)), _)
                | Action::Disconnect(link @ (LinkId::Questions | LinkId::Contact | LinkId::Watch(_))) => {
                    unreachable!("no use for {link:?}")
                }
                Action::Avoid(_)
                | Action::Bypass(_)
                | Action::BeatTrunks
                | Action::Moving(_)
                | Action::LeftInDoubt(_)
                | Action::Abort(_)
                | Action::Lapse(..)
                | Action::Poll(_)
                | Action::Warn(_)
                | Action::Note(_) => {}
            }
        }
    }

    /// Runs one link's handshake, and checks who gets the write.
    fn deliver(&mut self, id: SessionId) -> Result<(), String> {
        let Some(&(port, false)) = self.links.get(&id) else { return Ok(()) };
        let Some(&server) = self.servers.get(&port) else {
            self.lose_link(id);
            return Ok(());
        };
        self.links.insert(id, (port, true));
        let mut sent = Vec::new();
        self.relay.handle(self.now_ms, id, Event::Connected);
        self.relay.sessions_mut().take_requests(id, &mut sent);
        self.relay.handle(self.now_ms, id, Event::FromPrimary(server.answer(self.epoch).as_bytes()));
        self.relay.sessions_mut().take_requests(id, &mut sent);
        self.drain();
        if sent.windows(WRITE.len()).any(|bytes| bytes == WRITE) {
            if server != Server::Primary {
                return Err(format!("a write reaches a stranger: {server:?}"));
            }
            self.writes_in_group += 1;
        }
        Ok(())
    }

    fn pass(&mut self, ms: i64) {
        self.now_ms += ms;
        self.relay.tick(self.now_ms);
        self.drain();
    }
}

/// Runs the world of a seed. Its trace is the number of writes that have reached the group.
pub fn run(seed: u64) -> Result<u64, String> {
    let mut world = World::default();
    let mut rng = Rng::new(seed);
    let user = "replicator".into();
    let password = "secret".into();
    world.relay.configure(Settings { timeout_ms: 100_000, user, password, ..Settings::default() });
    world.elect(0);
    world.learn_primary();
    for _ in 0..200 {
        let port = rng.below(ADDRESSES.into()) as u16;
        let stranger = [Server::OtherQuorum, Server::Standalone, Server::Redis][rng.below(3) as usize];
        match rng.below(10) {
            0 => world.kill(port),
            1 => _ = world.servers.entry(port).or_insert(stranger),
            2 => world.elect(port),
            3 => world.learn_primary(),
            4 => world.add_client(),
            _ => world.deliver(rng.below(world.sessions as u64 + 1) as usize)?,
        }
        world.drain();
        world.pass(rng.below(50) as i64);
    }

    // Once the group has a primary again, a new client's write must reach it.
    for port in 0..ADDRESSES {
        world.kill(port);
    }
    world.elect(0);
    world.learn_primary();
    world.add_client();
    let before = world.writes_in_group;
    for _ in 0..20 {
        world.pass(100);
        for id in 0..world.sessions {
            world.deliver(id)?;
        }
    }
    if world.writes_in_group == before {
        return Err("no write reaches the healed group".into());
    }
    Ok(world.writes_in_group as u64)
}
