//! One core alone: the texts of its commands, and bad input from the bus. The simulator tests cores together.

use super::Cluster;
use crate::api::{Action, Answer, Caller, ClientId, Event, Facts, LinkId, LogLevel, Millis, Reply, Settings};
use crate::formats::file::{Endpoint, NodesFile};
use crate::formats::wire::{self, Body, Extension, Flags, Gossip, Header, NodeId, Rumors};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use base::host::Host;
use base::rng::Rng;
use base::slots::SlotSet;
use core::net::{IpAddr, Ipv4Addr};

const PEER_IP: IpAddr = IpAddr::V4(Ipv4Addr::new(192, 0, 2, 2));

/// This node is `a`, `b` is the other primary, and `c` is the replica of `b`.
const FILE: &str = "<a> 192.0.2.1:7000@17000 myself,master - 0 0 1 connected 0-99\n\
                    <b> 192.0.2.2:7000@17000 master - 0 0 2 connected 100-199\n\
                    <c> 192.0.2.3:7000@17000 slave <b> 0 0 2 connected\n\
                    vars currentEpoch 2 lastVoteEpoch 0\n";

fn id(letter: char) -> NodeId {
    NodeId::parse(&[letter as u8; 40]).unwrap()
}

fn with_ids(text: &str) -> String {
    "abcd".chars().fold(text.into(), |text, letter| text.replace(&format!("<{letter}>"), id(letter).as_str()))
}

/// Slot 7 has keys.
struct Keys;

impl Facts for Keys {
    fn has_keys(&self) -> bool {
        true
    }

    fn has_keys_in(&self, slot: u16) -> bool {
        slot == 7
    }

    fn send_buffer(&self, _: LinkId) -> (usize, usize) {
        (0, 0)
    }
}

struct Bench {
    core: Cluster,
    now: Millis,
}

impl Bench {
    fn new(file: &str) -> Self {
        let now = Millis { monotonic: 1000, wall: 1_800_000_000_000 };
        let endpoint = Endpoint { tcp_port: 7000, bus_port: 17_000, ..Endpoint::default() };
        let file = NodesFile::parse(with_ids(file).as_bytes(), false).unwrap();
        let core = Cluster::new(now, Settings { endpoint, ..Settings::default() }, Some(file), [7; 32]);
        let mut bench = Self { core, now };
        bench.handle(Event::Loaded { slots_with_keys: &SlotSet::default(), offset: 1 });
        bench
    }

    /// The pending actions. Every save succeeds at once.
    fn drain(&mut self) -> Vec<Action> {
        let mut actions = Vec::new();
        while let Some(action) = self.core.poll() {
            if let Action::Save { id, text } = &action {
                NodesFile::parse(text.as_bytes(), false).unwrap();
                self.core.handle(self.now, Event::Saved(*id, Ok(())));
            }
            actions.push(action);
        }
        actions
    }

    fn handle(&mut self, event: Event<'_>) -> Vec<Action> {
        self.core.handle(self.now, event);
        self.drain()
    }

    fn accept(&mut self) -> LinkId {
        self.core.accept(self.now, IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), PEER_IP)
    }

    fn receive(&mut self, link: LinkId, header: &Header, body: &Body<'_>) -> Vec<Action> {
        self.handle(Event::Packet { link, bytes: &wire::encode(Some(header), body) })
    }

    fn send(&mut self, caller: Caller, words: &str) -> Answer {
        let words = with_ids(words);
        self.core.command(self.now, caller, &words.split(' ').map(str::as_bytes).collect::<Vec<_>>(), &Keys)
    }

    fn command(&mut self, words: &str) -> Reply {
        let Answer::Now(reply) = self.send(Caller::default(), words) else { panic!("this caller cannot wait") };
        reply
    }
}

fn header(sender: char) -> Header {
    Header {
        port: 7000,
        other_port: 0,
        bus_port: 17_000,
        current_epoch: 2,
        config_epoch: 2,
        offset: 1,
        sender: id(sender),
        slots: (100..200).collect(),
        primary: None,
        host: None,
        flags: Flags::PRIMARY,
        is_down: false,
        is_paused: false,
        forces_vote: false,
        knows_extensions: false,
        origin: None,
    }
}

fn warnings(actions: &[Action]) -> usize {
    actions.iter().filter(|action| matches!(action, Action::Log { level: LogLevel::Warning, .. })).count()
}

fn ok() -> Reply {
    Reply::Status("OK".into())
}

#[test]
fn wrong_commands_get_the_errors_of_redis_and_change_nothing() {
    let mut bench = Bench::new(FILE);
    let before = bench.core.file_text();
    for (words, error) in [
        ("ADDSLOTS 200 16384", "Invalid or out of range slot"),
        ("ADDSLOTS 200 100", "Slot 100 is already busy"),
        ("ADDSLOTS 200 200", "Slot 200 specified multiple times"),
        ("DELSLOTS 1 200", "Slot 200 is already unassigned"),
        ("ADDSLOTSRANGE 300 299", "start slot number 300 is greater than end slot number 299"),
        ("DELSLOTSRANGE 1 2 3", "wrong number of arguments for 'cluster|delslotsrange' command"),
        ("SETSLOT 100 MIGRATING <b>", "I'm not the owner of hash slot 100"),
        ("SETSLOT 1 IMPORTING <b>", "I'm already the owner of hash slot 1"),
        ("SETSLOT 1 MIGRATING <d>", "I don't know about node <d>"),
        ("SETSLOT 1 MIGRATING <c>", "Target node is not a master"),
        (
            "SETSLOT 7 NODE <b>",
            "Can't assign hashslot 7 to a different node while I still hold keys for this hash slot.",
        ),
        ("SETSLOT 1 STABLE TIMEOUT", "Missing timeout value"),
        ("SETSLOT 1 MOVING <b>", "Invalid CLUSTER SETSLOT action or number of arguments. Try CLUSTER HELP"),
        ("MEET example.test 7000", "Invalid node address specified: example.test:7000"),
        ("MEET 192.0.2.9 60000", "Invalid node address specified: 192.0.2.9:60000"),
        ("MEET 192.0.2.9 x\r\ny", "Invalid base port specified: x__y"),
        ("FORGET <a>", "I tried hard but I can't forget myself..."),
        ("FORGET <d>", "Unknown node <d>"),
        ("REPLICATE <a>", "Can't replicate myself"),
        ("REPLICATE <c>", "I can only replicate a master, not a replica."),
        ("REPLICATE <b>", "To set a master the node must be empty and without assigned slots."),
        ("REPLICAS <c>", "The specified node is not a master"),
        ("RESET HARD", "CLUSTER RESET can't be called with master nodes containing keys"),
        ("FLUSHSLOTS", "DB must be empty to perform CLUSTER FLUSHSLOTS."),
        ("FAILOVER", "You should send CLUSTER FAILOVER to a replica"),
        ("SET-CONFIG-EPOCH -1", "Invalid config epoch specified: -1"),
    ] {
        assert_eq!(bench.command(words), Reply::Error(with_ids(&format!("ERR {error}"))), "{words}");
    }
    assert_eq!(bench.core.file_text(), before);
}

#[test]
fn a_change_is_acknowledged_when_it_is_saved_and_a_failed_save_is_an_error() {
    let mut bench = Bench::new(FILE);
    let client = ClientId(1);
    let failure = Reply::Error("ERR error saving the cluster node config: nodes.conf: disk full".into());
    let error = crate::api::SaveError::Disk { path: "nodes.conf".into(), cause: "disk full".into() };
    for (result, reply) in [(Err(error), failure), (Ok(()), ok())] {
        assert_eq!(bench.send(Caller { client: Some(client), ..Caller::default() }, "SAVECONFIG"), Answer::Later);
        let Some(Action::Save { id, .. }) = bench.core.poll() else { panic!("no save") };
        assert_eq!(bench.core.poll(), None);
        assert!(bench.handle(Event::Saved(id, result)).contains(&Action::Reply { client, reply }));
    }
}

#[test]
fn a_slot_is_taken_after_a_save_and_given_away_at_once() {
    let (mut bench, caller) = (Bench::new(FILE), Caller { client: Some(ClientId(1)), ..Caller::default() });
    assert_eq!(bench.send(caller, "SETSLOT 1 NODE <b>"), Answer::Now(ok()));
    assert_eq!(bench.send(caller, "SETSLOT 100 NODE <a>"), Answer::Later);
}

#[test]
fn the_end_of_an_import_takes_the_greatest_epoch() {
    let mut bench = Bench::new(FILE);
    assert_eq!(bench.command("SETSLOT 100 IMPORTING <b> TIMEOUT 100"), ok());
    let Reply::Text(nodes) = bench.command("NODES") else { panic!("no text") };
    assert!(nodes.contains(&with_ids("myself,master - 0 0 1 connected 0-99 [100-<-<b>]\n")), "{nodes}");
    assert_eq!(bench.command("SETSLOT 100 NODE <a>"), ok());
    assert!(bench.core.file_text().contains("myself,master - 0 0 3 connected 0-100\n"));
    assert_eq!(bench.command("BUMPEPOCH"), Reply::Status("STILL 3".into()));
}

#[test]
fn a_replica_takes_setslot_only_from_its_primary() {
    let mut bench = Bench::new(&FILE.replace("myself,", "").replace("slave", "myself,slave"));
    assert_eq!(
        bench.command("SETSLOT 100 MIGRATING <a>"),
        Reply::Error("ERR Please use SETSLOT only with masters.".into())
    );
    for words in ["SETSLOT 100 MIGRATING <a>", "SETSLOT 101 MIGRATING <d>"] {
        assert_eq!(bench.send(Caller { is_primary: true, ..Caller::default() }, words), Answer::Now(ok()));
    }
    assert_eq!(bench.core.migrating().collect::<Vec<_>>(), [(100, id('a'))]);
}

#[test]
fn a_full_sync_replaces_the_open_slots_and_a_primary_from_redis_ends_them() {
    let mut bench = Bench::new(&FILE.replace("myself,", "").replace("slave", "myself,slave"));
    bench.send(Caller { is_primary: true, ..Caller::default() }, "SETSLOT 100 MIGRATING <a>");
    bench.handle(Event::Synced(with_ids("5<<a>,6<<d>,101><a>,").as_bytes()));
    assert_eq!(bench.core.open_slots(), with_ids("5<<a>,101><a>,"));
    let link = bench.accept();
    bench.receive(link, &header('b'), &Body::Ping(Rumors::default()));
    assert_eq!(bench.core.open_slots(), "");
}

#[test]
fn the_time_of_a_link_changes_only_when_the_wall_clock_is_set() {
    let mut bench = Bench::new(FILE);
    let link = bench.accept();
    bench.receive(link, &header('b'), &Body::Ping(Rumors::default()));
    let links = bench.command("LINKS");
    bench.now = Millis { monotonic: bench.now.monotonic + 10, wall: bench.now.wall + 11 };
    assert_eq!(bench.command("LINKS"), links);
    bench.now.wall += 5000;
    assert_ne!(bench.command("LINKS"), links);
}

#[test]
fn a_replica_keeps_a_primary_that_has_no_line_in_the_file() {
    let bench =
        Bench::new("<a> 192.0.2.1:7000@17000 myself,slave <d> 0 0 0 connected\nvars currentEpoch 1 lastVoteEpoch 0\n");
    assert_eq!(bench.core.myself().primary(), Some(id('d')));
}

#[test]
fn the_routes_change_before_the_keys_of_a_lost_slot_are_deleted() {
    let mut bench = Bench::new(FILE);
    let link = bench.accept();
    let claim = Header { slots: (99..200).collect(), ..header('b') };
    let mut actions = bench.receive(link, &claim, &Body::Pong(Rumors::default()));
    actions.retain(|action| matches!(action, Action::Changed | Action::DropSlots(_)));
    let lost = crate::api::LostSlots { all: SlotSet::from_iter([99]), unmoved: SlotSet::from_iter([99]) };
    assert_eq!(actions, [Action::Changed, Action::DropSlots(lost.into())]);
}

#[test]
fn bad_input_is_dropped_counted_and_logged_once() {
    let ping = |header: Header| wire::encode(Some(&header), &Body::Ping(Rumors::default()));
    let mut wrong_count = ping(header('b'));
    wrong_count[15] = 9;
    for bytes in [
        wrong_count,
        ping(Header { current_epoch: u64::MAX - 1, ..header('b') }),
        ping(Header { config_epoch: wire::MAX_EPOCH, ..header('b') }),
        ping(Header { config_epoch: 9, ..header('a') }),
    ] {
        let mut bench = Bench::new(FILE);
        let (link, before) = (bench.accept(), bench.core.file_text());
        let actions: Vec<_> = (0..3).flat_map(|_| bench.handle(Event::Packet { link, bytes: &bytes })).collect();
        assert_eq!((bench.core.counters().refused, warnings(&actions)), (3, 1));
        assert_eq!(bench.core.file_text(), before);
    }
}

#[test]
fn a_flood_of_meet_is_bounded_and_passes() {
    let mut bench = Bench::new(FILE);
    let mut logged = 0;
    for bus_port in 1..=300 {
        let link = bench.accept();
        logged += warnings(&bench.receive(link, &Header { bus_port, ..header('d') }, &Body::Meet(Rumors::default())));
    }
    assert_eq!((bench.core.summary().known_nodes, bench.core.counters().refused, logged), (3 + 256, 300 - 256, 1));
    let timeout_at = bench.now.monotonic + Settings::default().node_timeout_ms;
    while let Some(deadline) = bench.core.next_deadline().filter(|&deadline| deadline <= timeout_at) {
        bench.now.monotonic = deadline;
        bench.handle(Event::Tick);
    }
    assert_eq!(bench.core.summary().known_nodes, 3);
}

#[test]
fn a_node_gets_only_the_extensions_of_its_version() {
    let mut bench = Bench::new(FILE);
    let (hostname, zone, client_ipv4) = ("a.test".into(), "east".into(), Some(Ipv4Addr::new(192, 0, 2, 9)));
    let endpoint = Endpoint { hostname, zone, client_ipv4, ..Endpoint::default() };
    bench.handle(Event::Settings(&Settings { endpoint, ..Settings::default() }));
    let link = bench.accept();
    let mut extensions_for = |header: Header| {
        let actions = bench.receive(link, &header, &Body::Ping(Rumors::default()));
        let sent =
            actions.iter().find_map(|action| if let Action::Send { bytes, .. } = action { Some(bytes) } else { None });
        wire::decode(sent.unwrap()).unwrap().body.rumors().unwrap().extensions.clone()
    };
    assert_eq!(extensions_for(header('b')), [Extension::Hostname("a.test".into())]);
    let mut for_flags = |flags| extensions_for(Header { flags: Flags(flags), knows_extensions: true, ..header('b') });
    assert!(matches!(for_flags(0x11)[..], [Extension::Hostname(_), Extension::Shard(_)]));
    assert!(matches!(for_flags(0x811)[..], [_, _, Extension::ClientIpv4(_)]));
    assert!(matches!(for_flags(0x1c11)[..], [_, _, _, Extension::Zone(_)]));
}

fn any_id(rng: &mut Rng) -> NodeId {
    id(char::from(b'a' + rng.below(6) as u8))
}

fn any_slots(rng: &mut Rng) -> SlotSet {
    let first = 100 * rng.below(3) as u16;
    (first..first + 100 * rng.below(3) as u16).collect()
}

fn any_packet(rng: &mut Rng, sender: NodeId, epoch: u64) -> (Header, Body<'static>) {
    let flags = Flags(rng.next_u64() as u16 & rng.next_u64() as u16);
    let host = Some(if rng.below(2) == 0 { Host::Ip(PEER_IP) } else { "peer.test".parse().unwrap() });
    let entry = Gossip {
        id: any_id(rng),
        ping_sent_s: 0,
        pong_received_s: u32::MAX,
        host,
        port: 1,
        other_port: 0,
        bus_port: 2,
        flags,
    };
    let extension = match rng.below(8) {
        0 => Extension::Forgotten { id: any_id(rng), ttl_s: [0, 1, u64::MAX][rng.below(3) as usize] },
        _ => Extension::Shard(any_id(rng)),
    };
    let rumors = Rumors { gossip: vec![entry], extensions: vec![extension] };
    let body = match rng.below(10) {
        0 => Body::Meet(rumors),
        1 => Body::Fail(any_id(rng)),
        2 => Body::VoteRequest,
        3 => Body::Vote,
        4 => Body::Update { epoch: rng.below(epoch + 3), id: any_id(rng), slots: any_slots(rng) },
        5 => Body::StartFailover,
        6 => Body::Ping(rumors),
        _ => Body::Pong(rumors),
    };
    let header = Header {
        sender,
        current_epoch: epoch + rng.below(3) / 2,
        config_epoch: rng.below(epoch + 3),
        offset: [0, 1, u64::MAX][rng.below(3) as usize],
        slots: any_slots(rng),
        primary: (rng.below(2) == 0).then(|| any_id(rng)),
        is_paused: rng.below(2) == 0,
        forces_vote: rng.below(2) == 0,
        origin: (rng.below(2) == 0).then(|| wire::Origin {
            run: wire::RunId(rng.below(2)),
            group: None,
            refuses_copy: rng.below(9) == 0,
            may_forget: rng.below(9) == 0,
        }),
        ..header('a')
    };
    (header, body)
}

#[test]
fn packets_that_contradict_each_other_leave_a_view_that_can_be_saved() {
    let commands = [
        "FAILOVER FORCE",
        "FAILOVER TAKEOVER",
        "SETSLOT 100 IMPORTING <b>",
        "SETSLOT 1 MIGRATING <b>",
        "SHARDS",
        "RESET",
    ];
    for seed in 0..30 {
        let (rng, mut bench, mut links) = (&mut Rng::new(seed), Bench::new(FILE), Vec::new());
        for _ in 0..200 {
            bench.now.monotonic += rng.below(1000);
            if rng.below(10) == 0 {
                bench.command(commands[rng.below(commands.len() as u64) as usize]);
            }
            let (sender, link) = (any_id(rng), links.pop().unwrap_or_else(|| bench.accept()));
            let (header, body) = any_packet(rng, sender, bench.core.summary().current_epoch);
            for action in bench.receive(link, &header, &body) {
                if let Action::Connect { link, .. } = action {
                    bench.core.handle(bench.now, Event::Connected(link));
                    links.push(link);
                }
            }
            assert!(bench.core.nodes().all(|node| !node.is_replica() || node.slots().is_empty()), "seed {seed}");
            assert!(bench.core.next_deadline().is_none_or(|at| at > bench.now.monotonic), "seed {seed}");
        }
    }
}
