//! A proxy's search, among machines that say what the test tells them to.

use crate::api::epochs::{BadLine, Epochs};
use crate::api::{Action, Event, LinkId, Settings};
use crate::proxy::finder::{Finder, Memory, Search};
use crate::wire::contact::LAPSE_MS;
use crate::wire::question::Question;
use crate::wire::whereabouts::{MACHINES_MAX, Part, Whereabouts};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use base::HostPort;
use resp::{Out, Value};

fn address(machine: usize) -> HostPort {
    (format!("db{machine}"), 6379)
}

fn addresses(machines: &[usize]) -> Vec<HostPort> {
    machines.iter().copied().map(address).collect()
}

fn whereabouts(part: Part, epoch: u64) -> Whereabouts {
    Whereabouts {
        group: "ours".into(),
        group_name: "shop".into(),
        epoch,
        part,
        history: format!("history-{epoch}"),
        machines: addresses(&[0, 1, 2]),
        standbys: Vec::new(),
    }
}

fn encoded(whereabouts: &Whereabouts) -> Vec<u8> {
    let mut out = Out::default();
    whereabouts.encode(&mut out);
    out.buf
}

#[derive(Clone)]
enum Machine {
    /// It refuses connections.
    Down,
    /// It takes connections, and answers nothing.
    Silent,
    /// It answers each question with these bytes.
    Says(Vec<u8>),
}

fn says(part: Part, epoch: u64) -> Machine {
    Machine::Says(encoded(&whereabouts(part, epoch)))
}

struct World {
    finder: Finder,
    settings: Settings,
    now_ms: i64,
    machines: Vec<Machine>,
    /// The machine at the end of each watch's link.
    links: BTreeMap<usize, usize>,
    questions: Vec<usize>,
    found: Vec<(HostPort, u64)>,
    learned: Vec<Vec<HostPort>>,
    epochs: Epochs,
    /// Each machine that has gone out of reach or come back, and whether it is out of reach.
    reach: Vec<(HostPort, bool)>,
    /// The closed sessions that the machines have been told of, and the machines of the last question to a primary.
    told: Question,
    warnings: Vec<String>,
}

impl World {
    fn new(seeds: &[usize], learned: &[usize], machines: Vec<Machine>) -> Self {
        let settings = Settings {
            group_name: Some("shop".into()),
            user: "app".into(),
            password: "secret".into(),
            is_proxy: true,
            ..Settings::default()
        };
        Self {
            finder: Finder::new(0, addresses(seeds), Memory { machines: addresses(learned), ..Memory::default() }),
            settings,
            now_ms: 0,
            questions: vec![0; machines.len()],
            machines,
            links: BTreeMap::new(),
            found: Vec::new(),
            learned: Vec::new(),
            epochs: Epochs::default(),
            reach: Vec::new(),
            told: Question::default(),
            warnings: Vec::new(),
        }
    }

    /// A proxy that has followed the first of three machines, in epoch 5, for ten seconds.
    fn calm() -> Self {
        let machines = vec![says(Part::Primary, 5), says(Part::Follower, 5), says(Part::Follower, 5)];
        let mut world = Self::new(&[0, 1, 2], &[], machines);
        world.pass(10_000);
        assert_eq!(world.found, [(address(0), 5)]);
        world
    }

    /// The proxy starts again with the epochs that it has stored.
    fn restart(&mut self) {
        let epochs = Epochs::parse(self.epochs.encode().as_bytes()).unwrap();
        let memory = Memory { epochs, epochs_file: "app/epochs".into(), ..Memory::default() };
        self.finder = Finder::new(self.now_ms, addresses(&[0, 1, 2]), memory);
        self.links.clear();
    }

    fn pass(&mut self, ms: i64) {
        for _ in 0..ms {
            self.now_ms += 1;
            let mut actions = VecDeque::new();
            if self.finder.wake_ms().is_some_and(|at_ms| self.now_ms >= at_ms) {
                self.finder.check(self.now_ms, &self.settings, &mut actions);
            }
            self.act(actions);

            for (index, machine) in self.links.clone() {
                self.serve(index, machine);
            }
        }
    }

    fn serve(&mut self, index: usize, machine: usize) {
        let answer = match self.machines.get(machine).cloned().unwrap_or(Machine::Down) {
            Machine::Down => return self.handle(index, Event::LinkLost("Connection refused")),
            Machine::Silent => return,
            Machine::Says(answer) => answer,
        };

        let mut requests = Vec::new();
        self.finder.watch_mut(index).unwrap().take_output(&mut requests);
        while let Some((request, len)) = resp::parse_value(&requests).unwrap() {
            requests.drain(..len);
            if request.elements()[0].as_bytes() == Some(b"AUTH") {
                self.handle(index, Event::FromPrimary(b"+OK\r\n"));
                continue;
            }

            self.questions[machine] += 1;
            let question = Question::parse(request.elements()[4..].iter().filter_map(Value::as_bytes)).unwrap();
            self.told.closed = core::array::from_fn(|at| self.told.closed[at] + question.closed[at]);
            if self.search().primary.is_some_and(|(primary, _)| primary == address(machine)) {
                self.told.unreachable = question.unreachable;
            }
            for bytes in answer.chunks(50) {
                self.handle(index, Event::FromPrimary(bytes));
            }
        }
    }

    fn handle(&mut self, index: usize, event: Event) {
        let mut actions = VecDeque::new();
        self.finder.handle(self.now_ms, (index, event), &self.settings, &mut actions);
        self.act(actions);
    }

    fn act(&mut self, actions: VecDeque<Action>) {
        for action in actions {
            match action {
                Action::Connect(LinkId::Watch(index), (host, _)) => {
                    assert_eq!(self.links.insert(index, host[2..].parse().unwrap()), None);
                }
                Action::Disconnect(LinkId::Watch(index)) => assert!(self.links.remove(&index).is_some()),
                Action::Poll(LinkId::Watch(_)) => {}
                Action::Found(address, epoch) => self.found.push((address, epoch)),
                Action::Learned(machines) => self.learned.push(machines),
                Action::Served(epochs) => self.epochs = epochs,
                Action::Reach(address, failure) => self.reach.push((address, failure.is_some())),
                Action::Warn(text) => self.warnings.push(text),
                other => panic!("{other:?}"),
            }
        }
    }

    fn search(&self) -> Search {
        self.finder.search(self.now_ms)
    }
}

#[test]
fn whereabouts_read_back_unless_a_word_could_spoil_a_log_or_a_file() {
    let parse =
        |whereabouts: &Whereabouts| Whereabouts::parse(&resp::parse_value(&encoded(whereabouts)).unwrap().unwrap().0);
    for part in [Part::Primary, Part::Follower, Part::Lost] {
        assert_eq!(parse(&whereabouts(part, u64::MAX)), Some(whereabouts(part, u64::MAX)));
    }

    let with = |machines| parse(&Whereabouts { machines, ..whereabouts(Part::Primary, 1) });
    for host in ["db\n1".into(), "db 1".into(), "d".repeat(256)] {
        assert_eq!(with(vec![(host, 1)]), None);
    }
    assert_eq!(with(addresses(&[1, 0, 1])).unwrap().machines, addresses(&[0, 1]));
    assert_eq!(with((0..100).map(address).collect()).unwrap().machines.len(), MACHINES_MAX);
    let with_sites = Whereabouts { standbys: addresses(&[3, 4]), ..whereabouts(Part::Primary, 1) };
    assert_eq!(parse(&with_sites), Some(with_sites));
    assert_eq!(Whereabouts::parse(&Value::Simple(b"OK".into())), None);
}

#[test]
fn a_calm_proxy_asks_its_primary_twice_a_second_and_the_others_twice_a_minute() {
    let mut world = World::calm();
    world.questions.fill(0);
    world.pass(60_000);

    assert_eq!(world.questions, [120, 2, 2]);
    assert_eq!(world.links.len(), 1);
    let reach = [0, 1, 2].map(|machine| (address(machine), true)).into();
    assert_eq!(
        world.search(),
        Search { primary: Some((address(0), 5)), obstacle: None, is_ready: true, machines: 3, reach }
    );
    assert_eq!((world.found.len(), world.learned.len(), world.warnings.len()), (1, 1, 0));
}

#[test]
fn the_latest_epoch_wins_whichever_machine_answers_first() {
    for epochs in [[4, 5, 6], [6, 5, 4], [5, 6, 4]] {
        let mut world = World::new(&[0, 1, 2], &[], epochs.map(|epoch| says(Part::Primary, epoch)).into());
        world.pass(5000);

        let latest = epochs.iter().position(|epoch| *epoch == 6).unwrap();
        assert_eq!(world.found, [(address(latest), 6)]);
    }
}

#[test]
fn a_successor_is_found_within_a_second_however_the_primary_goes() {
    for former in [Machine::Down, Machine::Silent, says(Part::Follower, 6), says(Part::Lost, 5)] {
        let mut world = World::calm();
        world.machines = vec![former, says(Part::Follower, 6), says(Part::Primary, 6)];
        world.pass(1000);
        assert_eq!(world.found[1..], [(address(2), 6)]);

        world.pass(10_000);
        assert_eq!((world.found.len(), world.warnings.len()), (2, 0));
    }
}

fn founded_anew(epoch: u64) -> Machine {
    Machine::Says(encoded(&Whereabouts { group: "anew".into(), ..whereabouts(Part::Primary, epoch) }))
}

#[test]
fn a_group_that_was_founded_anew_is_followed_when_the_primary_stays_away() {
    for epoch in [1, 9] {
        let mut world = World::calm();
        world.machines = vec![Machine::Down, founded_anew(epoch), Machine::Down];
        world.pass(LAPSE_MS - 600);
        assert_eq!(world.found.len(), 1);

        world.pass(700);
        assert_eq!(world.found[1..], [(address(1), epoch)]);
    }
}

#[test]
fn a_replaced_primary_is_never_followed_at_any_address_and_the_error_says_how_to_forget() {
    for (successor, why) in [(says(Part::Primary, 6), "in epoch 5 after epoch 6"), (founded_anew(1), "founded anew")] {
        for (machine, restarts) in [(0, false), (1, false), (0, true), (1, true)] {
            let mut world = World::calm();
            world.restart();
            world.machines = vec![Machine::Down, successor.clone(), Machine::Down];
            world.pass(5000);
            assert_eq!(world.found.len(), 2);

            world.machines = vec![Machine::Silent; 3];
            world.machines[machine] = says(Part::Primary, 5);
            if restarts {
                world.restart();
            }
            world.pass(60_000);
            let obstacle = world.search().obstacle.unwrap();
            assert_eq!((world.found.len(), world.search().is_ready), (2, false));
            assert!(obstacle.starts_with(&format!("db{machine}:6379: it is a replaced primary")), "{obstacle}");
            assert!(obstacle.contains(why) && obstacle.contains("delete app/epochs"), "{obstacle}");

            world.epochs = Epochs::default();
            world.restart();
            world.pass(2000);
            assert_eq!(world.found[2..], [(address(machine), 5)]);
        }
    }
}

#[test]
fn an_epoch_that_only_a_session_has_met_is_never_left_for_an_earlier_one() {
    for restarts in [false, true] {
        let mut world = World::calm();
        let mut actions = VecDeque::new();
        world.finder.note_later_epoch("theirs", 20, &mut actions);
        world.finder.note_later_epoch("ours", 9, &mut actions);
        world.act(actions);
        assert_eq!(world.finder.epoch(), Some(9));

        world.machines = vec![Machine::Down, says(Part::Primary, 6), Machine::Down];
        if restarts {
            world.restart();
        }
        world.pass(10_000);
        assert_eq!(world.found.len(), 1);

        world.machines[2] = says(Part::Primary, 9);
        world.pass(2000);
        assert_eq!(world.found[1..], [(address(2), 9)]);
    }
}

#[test]
fn a_starting_proxy_waits_a_second_for_slow_machines_and_believes_the_epoch_of_a_replica() {
    for (late, found) in [(says(Part::Primary, 9), vec![(address(2), 9)]), (says(Part::Lost, 9), vec![])] {
        // The configuration lacks the late machine.
        let mut world = World::new(&[0], &[], vec![says(Part::Primary, 5), says(Part::Follower, 5), Machine::Silent]);
        world.pass(900);
        world.machines[2] = late;
        world.pass(10_000);
        assert_eq!(world.found, found);
    }

    let mut world = World::new(&[0], &[], vec![says(Part::Primary, 5), Machine::Down, Machine::Silent]);
    world.pass(1100);
    assert_eq!(world.found, [(address(0), 5)]);
}

#[test]
fn a_replica_leads_to_a_primary_that_the_proxy_does_not_know() {
    let mut world = World::new(&[0], &[], vec![says(Part::Follower, 5), Machine::Down, says(Part::Primary, 5)]);
    world.pass(100);
    assert_eq!(world.found, [(address(2), 5)]);
}

#[test]
fn only_a_proxy_that_has_never_heard_of_its_group_suspects_its_list() {
    let suspects = |world: &World| world.search().obstacle.unwrap().contains("list of machines may be old");
    for (machine, expected) in [(Machine::Down, true), (says(Part::Lost, 5), true), (says(Part::Follower, 5), false)] {
        let mut world = World::new(&[0], &[], vec![machine, Machine::Down, Machine::Down]);
        world.pass(100);
        assert_eq!(suspects(&world), expected);
    }

    let mut world = World::calm();
    world.machines.fill(Machine::Down);
    world.pass(1000);
    assert!(!suspects(&world));
}

#[test]
fn a_machine_of_the_active_site_that_stays_out_of_reach_is_reported_until_it_answers() {
    let primary = Whereabouts { standbys: addresses(&[3]), ..whereabouts(Part::Primary, 5) };
    for blocked in [Machine::Down, Machine::Silent, Machine::Says(b"-WRONGPASS\r\n".into())] {
        let machines = vec![Machine::Says(encoded(&primary)), says(Part::Follower, 5), blocked.clone(), blocked];
        let mut world = World::new(&[0, 1, 2, 3], &[], machines);
        world.pass(15_000);
        assert_eq!((&world.reach[..], &world.told.unreachable), (&[(address(2), true)][..], &addresses(&[2])));
        assert_eq!(world.search().reach, [(address(0), true), (address(1), true), (address(2), false)]);

        world.machines[2] = says(Part::Follower, 5);
        world.pass(7000);
        assert_eq!((&world.reach[1..], world.told.unreachable.len()), (&[(address(2), false)][..], 0));
    }
}

#[test]
fn neither_a_restart_of_a_machine_nor_a_cut_of_the_proxy_is_reported() {
    for away in [Machine::Down, Machine::Silent] {
        let mut world = World::calm();
        for _ in 0..20 {
            let whole = world.machines.clone();
            world.machines[2] = away.clone();
            world.pass(3000);
            world.machines = whole.clone();
            world.pass(11_300);

            world.machines.fill(away.clone());
            world.pass(20_000);
            world.machines = whole;
            world.pass(28_100);
        }
        assert_eq!(world.reach, []);
    }
}

#[test]
fn a_machine_that_loads_for_long_is_not_out_of_reach() {
    let mut world = World::calm();
    world.machines[2] = Machine::Says(b"-LOADING The group's users are not loaded yet\r\n".into());
    world.pass(100_000);

    assert!(world.questions[2] > 2);
    assert_eq!((&world.reach[..], &world.told.unreachable[..]), (&[][..], &[][..]));
}

#[test]
fn each_closed_session_is_told_to_one_primary() {
    let state = crate::wire::closure::Closure::State as usize;
    let mut world = World::calm();
    world.finder.news.closed[state] = 2;
    world.pass(2000);
    assert_eq!(world.told.closed[state], 2);

    world.machines[0] = Machine::Silent;
    world.finder.news.closed[state] = 5;
    world.pass(2000);
    world.machines[1] = says(Part::Primary, 6);
    world.pass(2000);
    assert_eq!(world.told.closed.iter().sum::<u32>(), 5);
}

#[test]
fn a_file_of_epochs_is_read_whole_or_refused() {
    let text = "\u{FEFF}old 7 \r\n\r\nours\t5";
    assert_eq!(Epochs::parse(text.as_bytes()).unwrap().encode(), "old 7\nours 5\n");
    assert_eq!(Epochs::parse(b""), Ok(Epochs::default()));

    for (bytes, line) in
        [(&b"ours"[..], 1), (b"old 1\nours x", 2), (b"ours 5 6", 1), (b"ours 5\nours 4", 2), (b"\0\0 1", 1)]
    {
        assert_eq!(Epochs::parse(bytes), Err(BadLine(line)), "{}", bytes.escape_ascii());
    }
}

#[test]
fn a_primary_that_restarts_at_its_address_is_found_again() {
    let mut world = World::calm();
    world.machines[0] = says(Part::Primary, 6);
    world.pass(600);
    assert_eq!(world.found[1..], [(address(0), 6)]);
}

#[test]
fn a_silent_primary_is_reported_once_whether_or_not_the_others_hear_it() {
    for others in [Part::Lost, Part::Follower] {
        let mut world = World::calm();
        world.machines = vec![Machine::Silent, says(others, 5), says(others, 5)];
        world.pass(15_000);
        assert_eq!(world.finder.is_vouched(world.now_ms), others == Part::Follower);
        assert_eq!((world.warnings.len(), world.search().is_ready), (1, false));
        assert!(world.warnings[0].contains("db0:6379: it does not answer"), "{:?}", world.warnings);

        world.machines[0] = says(Part::Primary, 5);
        world.pass(600);
        assert!(world.search().is_ready && world.search().obstacle.is_none());
    }
}

#[test]
fn a_proxy_that_has_stalled_does_not_blame_its_primary() {
    let mut world = World::calm();
    world.now_ms += 60_000;
    world.pass(1000);
    assert_eq!((world.warnings.len(), world.search().is_ready), (0, true));
}

#[test]
fn learned_machines_lead_to_the_primary_and_removed_ones_are_asked_no_more() {
    let listing = |epoch, machines: &[usize]| {
        Machine::Says(encoded(&Whereabouts { machines: addresses(machines), ..whereabouts(Part::Primary, epoch) }))
    };
    // Only the file of an earlier run knows a machine that is still there.
    let machines = vec![Machine::Down, listing(5, &[1, 3]), says(Part::Lost, 1), says(Part::Follower, 5)];
    let mut world = World::new(&[0], &[1, 2], machines);
    world.pass(1000);
    assert_eq!(world.learned, [addresses(&[1, 3])]);

    world.questions.fill(0);
    world.machines[1] = Machine::Down;
    world.machines[3] = listing(6, &[3]);
    world.pass(1000);
    assert_eq!(world.found, [(address(1), 5), (address(3), 6)]);
    assert_eq!((world.questions[2], world.search().machines), (0, 1));

    // The machines of the options are never forgotten.
    world.machines[3] = Machine::Down;
    world.machines[0] = listing(7, &[0]);
    world.pass(1000);
    assert_eq!(world.search().primary, Some((address(0), 7)));
}

#[test]
fn a_stranger_or_an_outdated_server_is_never_followed_and_the_proxy_says_why() {
    let primary = whereabouts(Part::Primary, 5);
    let cases: [(Vec<u8>, bool, &str); 9] = [
        (encoded(&Whereabouts { group_name: "cart".into(), ..primary.clone() }), true, "whose name is 'cart'"),
        (b"-ERR unknown subcommand 'RELAY'. Try CLIENT HELP.\r\n".into(), true, "Stop the old group and its proxies"),
        (b"-NOPROXY shards\r\n".into(), true, "use a cluster client"),
        (b"-WRONGPASS invalid username-password pair\r\n".into(), true, "refuses the password of the user app"),
        (b"-NOPERM no\r\n".into(), true, "the user app may not run CLIENT RELAY"),
        (encoded(&Whereabouts { group: String::new(), ..primary }), false, "in no commit quorum yet"),
        (b"-LOADING wait\r\n".into(), false, "it is loading its data"),
        (b"HTTP/1.1 400 Bad Request\r\n".into(), false, "its answer is not RESP"),
        ([&b"$99999\r\n"[..], &[b'x'; 20_000]].concat(), false, "its answer is not RESP"),
    ];

    for (answer, is_for_good, why) in cases {
        let mut world = World::new(&[0], &[], vec![Machine::Says(answer)]);
        world.pass(10);
        assert_eq!((world.finder.is_refused(), world.warnings.len()), (is_for_good, is_for_good.into()), "{why}");

        world.pass(LAPSE_MS + 100);
        assert!(world.found.is_empty() && world.learned.is_empty() && !world.search().is_ready, "{why}");
        assert!(world.warnings.len() == 1 && world.warnings[0].contains(why), "{why}: {:?}", world.warnings);
        assert!(!is_for_good || world.questions[0] <= 4, "each refusal is a line of the server's ACL LOG");

        world.machines[0] = says(Part::Primary, 5);
        world.pass(1100);
        assert_eq!(world.found, [(address(0), 5)], "{why}");
    }
}

#[test]
fn one_machine_that_refuses_the_proxy_makes_it_refuse_no_client() {
    let refusing = Machine::Says(b"-NOPERM no\r\n".into());
    let mut world = World::new(&[0, 1], &[], vec![says(Part::Follower, 5), refusing]);
    world.pass(100);

    assert!(!world.finder.is_refused());
    assert!(world.search().obstacle.unwrap().starts_with("db1:6379: the user app may not run"));
}
