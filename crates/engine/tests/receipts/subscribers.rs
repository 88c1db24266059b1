//! Each message once: a real relay loses an engine while its subscriber changes its subscriptions, and others publish.
//!
//! The subscriber must get the bytes of one uninterrupted run: what has survived of the first primary's messages, then
//! the second primary's, with its own unanswered requests after the replay.

use super::link::{Primary, encode, new_server};
use super::{connect, new_relay, pick, seeds, take_requests, unit_ends, view};
use crate::support::Server;
use base::rng::Rng;
use relay::{Closure, Event, Place, View};

/// No two patterns match one channel, since their messages come in no particular order.
const REQUESTS: &[&str] = &[
    "SUBSCRIBE news",
    "SUBSCRIBE news night",
    "PSUBSCRIBE n*",
    "PSUBSCRIBE o?her",
    "SSUBSCRIBE news",
    "UNSUBSCRIBE news",
    "UNSUBSCRIBE night other",
    "PUNSUBSCRIBE n*",
    "SUNSUBSCRIBE news",
    "PING",
];

/// Each of these is one unit of the stream. `#` stands for the number of its step.
const PUBLISHERS: &[&str] = &[
    "PUBLISH news #",
    "publish night #",
    "PUBLISH other #",
    "SPUBLISH news #",
    "SET key #",
    "MULTI;INCR n;PUBLISH news #;PUBLISH night #;EXEC",
    r#"EVAL "redis.call('PUBLISH', 'night', #) return redis.call('INCR', 'n')" 0"#,
];

#[derive(Clone, Debug)]
enum Step {
    Request(String),
    /// Another client sends this.
    Other(String),
    /// The first primary begins to publish keyspace events.
    EventsOn,
}

fn turn_events_on(server: &mut Server) {
    server.configure(|config| options::find(b"notify-keyspace-events").unwrap().parse(config, &[b"KEA"]).unwrap());
}

fn run_other(server: &mut Server, lines: &str) {
    for line in lines.split(';') {
        server.run(line);
    }
}

fn uninterrupted(steps: &[Step]) -> Vec<u8> {
    let mut server = new_server();
    let client = server.client();
    for step in steps {
        match step {
            Step::Request(line) => _ = server.send(client, &crate::support::words(line)),
            Step::Other(lines) => run_other(&mut server, lines),
            Step::EventsOn => turn_events_on(&mut server),
        }
    }
    server.take_output(client)
}

/// `HELLO` shows the client's ID.
fn after_first_reply(output: &[u8]) -> String {
    let (_, len) = resp::parse_value(output).unwrap().unwrap();
    output[len..].escape_ascii().to_string()
}

/// Steps that have run on the first primary.
struct Run {
    steps: Vec<Step>,
    first: Primary,
    /// For each step, where the stream has ended after it.
    stream_ends: Vec<usize>,
}

impl Run {
    /// The first step is answered before any other.
    fn new(steps: Vec<Step>, rng: &mut Rng) -> Self {
        let mut first = Primary::after(&[]);
        first.admit(&new_relay().1, 1);
        first.holds_replies = rng.below(2) == 0;

        let mut stream_ends = Vec::new();
        for step in &steps {
            match step {
                Step::Request(line) => first.run_in_round(&encode(line), || false),
                Step::Other(lines) => run_other(&mut first.server, lines),
                Step::EventsOn => turn_events_on(&mut first.server),
            }
            first.stream.extend(first.server.take_stream());
            stream_ends.push(first.stream.len());

            match rng.below(4) {
                _ if stream_ends.len() == 1 => first.finish(),
                0 | 1 => first.send_or_hold(),
                2 if !first.holds_replies => {
                    first.send_or_hold();
                    first.settle();
                }
                _ => {}
            }
        }
        first.finish();
        Self { steps, first, stream_ends }
    }

    /// Loses the first primary, and checks the subscriber's output. The error is the reason for which it was closed.
    fn cut(&self, stream_end: usize, wire_end: usize, commits_messages: bool) -> Result<(), Closure> {
        let case = format!("stream {stream_end}, wire {wire_end}, {:?}", self.steps);
        let requests =
            self.steps.iter().filter_map(|step| if let Step::Request(line) = step { Some(line) } else { None });
        let handshake_end = self.first.sends[0].0;

        let (mut relay, _) = new_relay();
        relay.handle(0, 0, Event::FromPrimary(&self.first.wire[..handshake_end]));
        relay.handle(0, 0, Event::FromClient(&requests.flat_map(|line| encode(line)).collect::<Vec<u8>>()));
        take_requests(&mut relay);
        relay.handle(0, 0, Event::FromPrimary(&self.first.wire[handshake_end..wire_end]));
        relay.set_view(0, View { place: Place::Unknown, is_linked: false, ..view(1) });
        relay.handle(0, 0, Event::LinkLost("reset"));

        let early = "MULTI;PUBLISH news early;PUBLISH night early;SPUBLISH news early;EXEC";
        let late = early.replace("early", "late");
        let mut second = Primary::after(&self.first.stream[..stream_end]);
        if !commits_messages {
            second.server.configure(|config| config.quorum_commit_messages = false);
        }
        run_other(&mut second.server, early);
        if !relay.sessions().is_closing(0) {
            second.admit(&connect(&mut relay, 2), 2);
            relay.handle(0, 0, Event::FromPrimary(&std::mem::take(&mut second.wire)));
        }
        if relay.sessions().is_closing(0) {
            return Err(Closure::ALL[relay.counts().closed.iter().position(|count| *count == 1).unwrap()]);
        }

        let unanswered = take_requests(&mut relay);
        second.run(&unanswered, || false);
        run_other(&mut second.server, &late);
        second.finish();
        relay.handle(0, 0, Event::FromPrimary(&second.wire));

        let mut expected = self.survivors(stream_end, crate::support::values(&unanswered).len(), early);
        expected.push(Step::Other(late));
        let output = relay.sessions_mut().take_replies(0, Vec::new());
        assert_eq!(after_first_reply(&output), after_first_reply(&uninterrupted(&expected)), "{case}");
        Ok(())
    }

    /// The steps as the subscriber is to see them, if so many of its requests were unanswered.
    fn survivors(&self, stream_end: usize, unanswered: usize, early: &str) -> Vec<Step> {
        let requests = self.steps.iter().filter(|step| matches!(step, Step::Request(_))).count();
        let mut answered = requests - unanswered;
        let mut steps = Vec::new();
        let mut repeated = Vec::new();
        for (step, end) in self.steps.iter().zip(&self.stream_ends) {
            match step {
                Step::Request(_) if answered == 0 => repeated.push(step.clone()),
                Step::Request(_) => {
                    answered -= 1;
                    steps.push(step.clone());
                }
                Step::EventsOn => steps.push(step.clone()),
                Step::Other(_) if *end <= stream_end => steps.push(step.clone()),
                Step::Other(_) => {}
            }
        }

        steps.push(Step::Other(early.into()));
        steps.extend(repeated);
        steps
    }

    /// Each end of the stream, and the longest wire that the relay can have received with it.
    fn cuts(&self) -> Vec<(usize, usize)> {
        let longest_wire = |end: usize| self.first.sends.iter().rfind(|(_, committed)| *committed <= end).unwrap().0;
        let ends = unit_ends(&self.first.stream, 0).into_iter();
        ends.map(|end| (end, longest_wire(end))).collect()
    }
}

#[test]
fn a_subscriber_gets_the_bytes_of_one_uninterrupted_run_wherever_its_link_is_cut() {
    for seed in seeds(40) {
        let mut rng = Rng::new(seed);
        let mut steps =
            vec![Step::Request(format!("HELLO {}", 2 + rng.below(2))), Step::Request("SUBSCRIBE news".into())];
        for number in 0..12 {
            steps.push(match rng.below(3) {
                0 => Step::Request(pick(&mut rng, REQUESTS).into()),
                _ => Step::Other(pick(&mut rng, PUBLISHERS).replace('#', &number.to_string())),
            });
        }

        let run = Run::new(steps, &mut rng);
        let (wire_start, _) = run.first.sends[1];
        for (stream_end, wire_max) in run.cuts() {
            let anywhere = [(); 3].map(|()| wire_start + rng.below((wire_max - wire_start + 1) as u64) as usize);
            for wire_end in [wire_max].into_iter().chain(anywhere) {
                assert_eq!(run.cut(stream_end, wire_end, true), Ok(()), "seed {seed}, {stream_end}, {wire_end}");
            }
        }
    }
}

#[test]
fn a_subscriber_is_closed_unless_both_streams_have_all_its_messages() {
    const EVENTS_ON: &str = "events on";
    let cases: [(&[&str], bool, Result<(), Closure>); 9] = [
        (&["SUBSCRIBE news"], false, Err(Closure::State)),
        (&[EVENTS_ON, "SUBSCRIBE news __keyevent@0__:set"], true, Err(Closure::State)),
        (&[EVENTS_ON, "PSUBSCRIBE *", "SUBSCRIBE news"], true, Err(Closure::State)),
        (&["SUBSCRIBE news __sentinel__:hello"], true, Err(Closure::State)),
        (&["SUBSCRIBE news __keyevent@0__:set"], true, Ok(())),
        (&["PSUBSCRIBE *", "SUBSCRIBE news"], true, Ok(())),
        (&["HELLO 3", "CLIENT TRACKING ON REDIRECT 1", "SUBSCRIBE news"], true, Err(Closure::State)),
        (&["PSUBSCRIBE *", "PUNSUBSCRIBE *", "SUBSCRIBE news"], true, Ok(())),
        (&["SUBSCRIBE night", "RESET", "SUBSCRIBE news"], true, Ok(())),
    ];
    for (lines, commits_messages, outcome) in cases {
        let step = |line: &&str| if *line == EVENTS_ON { Step::EventsOn } else { Step::Request((*line).into()) };
        let run = Run::new(lines.iter().map(step).collect(), &mut Rng::new(0));
        assert_eq!(run.cut(0, run.first.wire.len(), commits_messages), outcome, "{lines:?}");
    }
}
