//! No cache stays stale: a real relay loses an engine while its tracking client reads and writes, and others change its keys.

use super::link::{Primary, encode};
use super::{connect, new_relay, pick, requests_of, seeds, take_requests, unit_ends, view};
use crate::support::{show, values};
use base::rng::Rng;
use relay::{Closure, Event, Place, Relay, View};
use resp::Value;
use std::collections::BTreeSet;

const KEYS: [&str; 3] = ["a", "b", "long"];
/// Each mode, with the requests before a read that the client caches, and before one that it does not cache.
const MODES: [(&str, &str, &str); 5] = [
    ("", "", ""),
    (" NOLOOP", "", ""),
    (" OPTIN", "CLIENT CACHING YES;", ""),
    (" OPTOUT", "", "CLIENT CACHING NO;"),
    (" BCAST PREFIX a PREFIX b PREFIX lo", "", ""),
];

/// A tracking client's requests, which have run on the first primary.
struct Run {
    /// Each request, with the key that the client caches when it gets the reply.
    requests: Vec<(String, Option<&'static str>)>,
    first: Primary,
    /// The lengths of the wire and of the stream after the client has set itself up.
    start: (usize, usize),
}

impl Run {
    fn new(rng: &mut Rng) -> Self {
        let (mode, before_cached, before_other) = MODES[rng.below(MODES.len() as u64) as usize];
        let mut first = Primary::after(&[]);
        first.admit(&new_relay().1, 1);
        first.server.run("SETRANGE long 2000 end");

        let set_up = ["HELLO 3".to_owned(), format!("CLIENT TRACKING ON{mode}")];
        first.run(&requests_of(&set_up), || false);
        let start = *first.sends.last().unwrap();
        let mut requests = Vec::from(set_up.map(|line| (line, None)));

        first.holds_replies = rng.below(2) == 0;
        for _ in 0..10 {
            let key = pick(rng, &KEYS);
            let (step, cached) = match rng.below(6) {
                0 => (format!("{before_cached}GET {key}"), Some(key)),
                1 => (format!("{before_cached}MULTI;STRLEN {key};GET {key};EXEC"), Some(key)),
                2 => (format!("{before_other}GET other"), None),
                3 => ("INCR n".to_owned(), None),
                4 => ("APPEND a x".to_owned(), None),
                _ => {
                    first.server.run(&format!("APPEND {} y", pick(rng, &KEYS[..2])));
                    first.server.engine.core.broadcast_invalidations();
                    continue;
                }
            };

            for line in step.split(';') {
                first.run_in_round(&encode(line), || rng.below(2) == 0);
                requests.push((line.to_owned(), None));
            }
            requests.last_mut().unwrap().1 = cached;
        }
        first.finish();
        Self { requests, first, start }
    }

    /// A relay whose session has got so much of the wire, and has then lost its link.
    fn relay_after(&self, wire_end: usize) -> Relay {
        let lines: Vec<String> = self.requests.iter().map(|(line, _)| line.clone()).collect();
        let handshake_end = self.first.sends[0].0;

        let (mut relay, _) = new_relay();
        relay.handle(0, 0, Event::FromPrimary(&self.first.wire[..handshake_end]));
        relay.handle(0, 0, Event::FromClient(&requests_of(&lines)));
        take_requests(&mut relay);
        relay.handle(0, 0, Event::FromPrimary(&self.first.wire[handshake_end..wire_end]));
        relay.set_view(0, View { place: Place::Unknown, is_linked: false, ..view(1) });
        relay.handle(0, 0, Event::LinkLost("reset"));
        relay
    }

    /// The keys in the client's cache after this output, and the number of replies in it.
    fn cache_after(&self, output: &[u8]) -> (BTreeSet<String>, usize) {
        let mut cache = BTreeSet::new();
        let mut replies = 0;
        for value in values(output) {
            match &value {
                Value::Push(push) if push[1] == Value::Null => cache.clear(),
                Value::Push(push) => {
                    for key in push[1].elements() {
                        cache.remove(str::from_utf8(key.as_bytes().unwrap()).unwrap());
                    }
                }
                _ => {
                    // With NOLOOP a client drops the keys that it changes by itself.
                    if self.requests[replies].0 == "APPEND a x" && self.requests[1].0.ends_with("NOLOOP") {
                        cache.remove("a");
                    }
                    cache.extend(self.requests[replies].1.map(String::from));
                    replies += 1;
                }
            }
        }
        (cache, replies)
    }

    /// Loses the first primary, and checks the outcome. The error is the reason for which the session was closed.
    fn cut(&self, stream_end: usize, wire_end: usize) -> Result<(), Closure> {
        let case = format!("stream {stream_end}, wire {wire_end}, {:?}", self.requests);
        let mut relay = self.relay_after(wire_end);
        let mut output = relay.sessions_mut().take_replies(0, Vec::new());

        let mut second = Primary::after(&self.first.stream[..stream_end]);
        if !relay.sessions().is_closing(0) {
            assert!(self.cache_after(&output).0.is_empty(), "a waiting client has a cache: {case}");
            second.admit(&connect(&mut relay, 2), 2);
            relay.handle(0, 0, Event::FromPrimary(&std::mem::take(&mut second.wire)));
        }
        if relay.sessions().is_closing(0) {
            return Err(Closure::ALL[relay.counts().closed.iter().position(|count| *count == 1).unwrap()]);
        }

        second.run(&take_requests(&mut relay), || false);
        second.server.run("MSET a new b new long new");
        second.server.engine.core.broadcast_invalidations();
        second.finish();
        relay.handle(0, 0, Event::FromPrimary(&second.wire));

        output.extend(relay.sessions_mut().take_replies(0, Vec::new()));
        assert_eq!(self.cache_after(&output), (BTreeSet::new(), self.requests.len()), "{case}");
        let increments = self.requests.iter().filter(|(line, _)| line == "INCR n").count();
        assert_eq!(show(&second.server.run("INCRBY n 0")), increments.to_string(), "{case}");
        Ok(())
    }
}

#[test]
fn a_tracking_client_continues_and_hears_of_each_key_that_it_has_cached() {
    let mut continued = 0;
    for seed in seeds(60) {
        let run = Run::new(&mut Rng::new(seed));
        let (wire_start, stream_start) = run.start;
        for stream_end in unit_ends(&run.first.stream, stream_start) {
            let sends =
                run.first.sends.iter().filter(|(end, committed)| *end >= wire_start && *committed <= stream_end);
            let wire_ends: Vec<usize> = sends.map(|(wire_end, _)| *wire_end).collect();
            for wire_end in &wire_ends {
                // No receipt has a reply that was sent before its write, and was lost all the same.
                let has_lost_send = Some(wire_end) != wire_ends.last();
                match run.cut(stream_end, *wire_end) {
                    Ok(()) => continued += 1,
                    Err(Closure::Reply) if has_lost_send => {}
                    Err(closure) => panic!("seed {seed}, stream {stream_end}, wire {wire_end}: {closure:?}"),
                }
            }
        }
    }
    assert!(continued > 0);
}

#[test]
fn a_tracking_client_is_closed_unless_the_next_primary_confirms_its_mode() {
    let run = Run::new(&mut Rng::new(0));
    let mut relay = run.relay_after(run.first.wire.len());
    let mut second = Primary::after(&run.first.stream);
    second.admit(&connect(&mut relay, 2), 2);

    let confirmation = b" tracking";
    let at = second.wire.windows(confirmation.len()).position(|bytes| bytes == confirmation).unwrap();
    second.wire.drain(at..at + confirmation.len());
    relay.handle(0, 0, Event::FromPrimary(&second.wire));
    assert!(relay.sessions().is_closing(0));
}

#[test]
fn a_tracking_client_stays_with_its_primary_if_its_relay_does_not_flush_caches() {
    let mut handshake = new_relay().1;
    let at = handshake.windows(6).position(|bytes| bytes == b"caches").unwrap();
    handshake[at] = b'_';

    let set_up = ["HELLO 3", "CLIENT TRACKING ON"].map(String::from);
    let mut first = Primary::after(&[]);
    first.admit(&handshake, 1);
    first.run(&requests_of(&set_up), || false);

    let run = Run { requests: set_up.map(|line| (line, None)).into(), first, start: (0, 0) };
    assert_eq!(run.cut(run.first.stream.len(), run.first.wire.len()), Err(Closure::State));
}
