//! A rolling upgrade from the last release, whose build `RELEASED_PROGRAM` names.

use super::failovers::{count_through, hand_over};
use super::messages::{COMMITS, assert_hears, crash_behind, publish, session_after};
use super::proxy::{APP, Proxy};
use super::receipts::RECEIPTS;
use super::stream_readers::{add, await_frames, block, ids};
use super::watches::commits;
use crate::support::client::{text, texts, words};
use crate::support::data::assert_same;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::{Client, Product, Server, free_port, program};
use std::collections::BTreeSet;

/// Three voters of this program that take proxies, with these `primary-port`s.
fn start_group(program: &str, primary_ports: [u16; 3]) -> Voters {
    let group = Voters(start_following(3, |number, role| {
        let own = format!("{APP} --appendonly yes --primary-port {}", primary_ports[number]);
        let options = [&words(&own), &RECEIPTS[..], &COMMITS, role].concat();
        let mut server = Server::prepare(Product::Ours, &Voters::options(&options));

        // The program acts by the name that it is called by.
        let link = server.folder.path().join("redis-server");
        std::os::unix::fs::symlink(program, &link).unwrap();
        server.program = Some(link);
        server.restart();
        server
    }));
    assert_eq!(group.settle(3), 0);
    group.0[0].call(&["EVAL", "for i = 1, 3000 do redis.call('SADD', 'set', 'm' .. i) end", "0"]);
    group
}

fn start_proxy(program: &str, group: &Voters) -> Proxy {
    let ports: Vec<u16> = group.0.iter().map(|server| server.port).collect();
    Proxy::start_program(program, &ports, &["--primary-port-timeout", "120000"])
}

/// Sessions of a proxy that are in the middle of something when the primary changes.
struct OpenSessions {
    subscriber: Client,
    calm_watcher: Client,
    busy_watcher: Client,
    stream_reader: Client,
    scanner: Client,
    cursor: String,
    scanned: BTreeSet<String>,
}

impl OpenSessions {
    fn begin(proxy: &Proxy, primary: &Server) -> Self {
        let mut sessions = Self {
            subscriber: session_after(proxy, "SUBSCRIBE news"),
            calm_watcher: session_after(proxy, "WATCH calm"),
            busy_watcher: session_after(proxy, "WATCH busy"),
            stream_reader: block(session_after(proxy, "PING"), primary, "XREAD BLOCK 0 STREAMS log $"),
            scanner: proxy.session(),
            cursor: "0".into(),
            scanned: BTreeSet::new(),
        };
        sessions.scan();
        await_frames(proxy.session());
        sessions
    }

    fn scan(&mut self) {
        let reply = self.scanner.call(&["SSCAN", "set", &self.cursor, "COUNT", "1000"]);
        self.cursor = text(&reply.elements()[0]);
        self.scanned.extend(texts(&reply.elements()[1]));
    }

    /// Asserts that each session continues on this new primary.
    fn finish(mut self, primary: &Server) {
        let entry = format!("{}-1", primary.number("quorum_epoch"));
        add(primary, "log", &[&entry]);
        primary.call(&["INCR", "busy"]);
        publish(&mut primary.client(), 0..1);

        assert_hears(&mut self.subscriber, 0..1);
        assert_eq!(ids(&self.stream_reader.reply()), [entry]);
        assert!(commits(&mut self.calm_watcher));
        assert!(!commits(&mut self.busy_watcher));
        while self.cursor != "0" {
            self.scan();
        }
        assert_eq!(self.scanned.len(), 3000);
    }
}

#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn the_last_release_is_upgraded_with_its_proxies_first_or_last() {
    let released = std::env::var("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    for proxy_program in [program(), &released] {
        let primary_ports = [(); 3].map(|()| free_port());
        let mut group = start_group(&released, primary_ports);
        let proxy = start_proxy(proxy_program, &group);

        // Each step upgrades a replica, and then hands the role over twice. So each release follows the other as the
        // primary, and relays clients to it.
        for (number, successors) in [(2, [1, 2]), (1, [0, 1]), (0, [2, 0])] {
            let mut ports = primary_ports.to_vec();
            ports[number] = proxy.port;
            group.0[group.settle(3)].call(&["EVAL", "redis.call('SELECT', 3) redis.call('FLUSHDB')", "0"]);

            count_through(&ports, 3, |round| {
                if round == 0 {
                    let server = &mut group.0[number];
                    server.shutdown(&[]);
                    server.program = None;
                    return server.restart();
                }

                let sessions = OpenSessions::begin(&proxy, &group.0[group.settle(3)]);
                let successor = &group.0[successors[round - 1]];
                hand_over(&group, successor);
                sessions.finish(successor);
            });
        }
        for replica in &group.0[1..] {
            assert_same(&group.0[0], replica);
        }

        let sessions = OpenSessions::begin(&proxy, &group.0[0]);
        crash_behind(&proxy, &mut group, |_| {});
        sessions.finish(&group.0[1]);
    }
}
