//! The buffers of all clients stay within one budget, so greedy clients cannot kill a server in a small container.

use crate::support::admission::admit_whole_core;
use crate::support::client::{bulk, encoded, text};
use crate::support::container::Container;
use crate::support::starts::start_after;
use crate::support::{Client, Killed, PATIENCE, Product, Server, wait_until};
use resp::Value;
use std::sync::Barrier;
use std::thread;

const MB: usize = 1 << 20;
/// The budget is an eighth of this.
const CONTAINER_BYTES: usize = 256 * MB;
const FIELDS: usize = 100;

/// A server in a container, with a hash of about 1 MB.
struct Confined {
    _process: Killed,
    server: Server,
    container: Container,
}

impl Confined {
    fn start(options: &[&str]) -> Option<Self> {
        admit_whole_core();
        let container = Container::new(CONTAINER_BYTES as u64)?;
        let server = Server::prepare(Product::Ours, options);
        let [.., processes] = container.launcher();
        let process = start_after(&server, &["sh"], &format!("echo $$ >{processes}"));

        let confined = Self { _process: process, server, container };
        let mut client = confined.client();
        for field in 0..FIELDS {
            client.call(&["HSET", "hash", &field.to_string(), &"v".repeat(MB / FIELDS)]);
        }
        Some(confined)
    }

    fn client(&self) -> Client {
        Client::tcp(self.server.port).unwrap()
    }

    fn count(&self, field: &str) -> usize {
        client::Info::of(&self.client().call(&["INFO"])).count(field) as usize
    }

    /// Clients that each send these bytes, and never read.
    fn stuck_clients(&self, count: usize, bytes: &[u8]) -> Vec<Client> {
        let mut clients: Vec<Client> = (0..count).map(|_| self.client()).collect();
        for client in &mut clients {
            client.raw(bytes).unwrap();
        }
        clients
    }

    fn assert_alive(&self) {
        assert_eq!(self.container.kills(), 0);
        assert_eq!(self.client().text(&["PING"]), "PONG");
    }
}

fn read_hash() -> Vec<u8> {
    encoded(&[b"HGETALL", b"hash"])
}

fn assert_whole_hash(reply: &Value) {
    assert_eq!(reply.elements().len(), 2 * FIELDS);
}

fn assert_stuck_pipelines_are_closed(options: &[&str]) {
    let Some(confined) = Confined::start(options) else { return };
    let mut modest = confined.client();
    let _stuck = confined.stuck_clients(60, &read_hash().repeat(30));

    wait_until(PATIENCE, || {
        assert_whole_hash(&modest.call(&["HGETALL", "hash"]));
        confined.count("evicted_clients") > 0
    });
    for _ in 0..20 {
        assert_whole_hash(&modest.call(&["HGETALL", "hash"]));
    }
    confined.assert_alive();
}

#[test]
fn clients_that_pipeline_long_reads_and_do_not_read_are_closed_and_a_modest_one_is_not() {
    assert_stuck_pipelines_are_closed(&[]);
}

#[test]
fn maxmemory_clients_does_not_let_such_clients_run_further_ahead() {
    assert_stuck_pipelines_are_closed(&["--maxmemory", "45%", "--maxmemory-clients", "45%"]);
}

#[test]
fn stuck_clients_take_no_room_from_the_data() {
    let Some(confined) = Confined::start(&["--maxmemory", "45%"]) else { return };
    let mut modest = confined.client();
    let value = "v".repeat(MB / 2);
    let mut count = 0;
    while modest.text(&["SET", &format!("filler:{count}"), &value]) == "OK" {
        count += 1;
    }
    for number in 0..8 {
        modest.call(&["DEL", &format!("filler:{number}")]);
    }

    // They hold several times the 4 MB that are free, but less than the budget, so they stay.
    let _stuck = confined.stuck_clients(12, &read_hash().repeat(30));
    wait_until(PATIENCE, || {
        modest.ok(&["SET", "modest", "yes"]);
        let clients = modest.text(&["CLIENT", "LIST"]);
        clients
            .lines()
            .filter(|line| !line.contains(" idle=0 ") && !line.contains(" idle=1 ") && !line.contains(" idle=2 "))
            .count()
            >= 12
    });
    modest.ok(&["SET", "modest", "yes"]);
    assert!(confined.count("client_waiting_bytes") > 8 * MB);
}

#[test]
fn clients_that_read_their_long_replies_are_only_slowed_down() {
    let Some(confined) = Confined::start(&[]) else { return };
    let requests = read_hash().repeat(4);
    let start = Barrier::new(60);
    thread::scope(|scope| {
        for _ in 0..60 {
            scope.spawn(|| {
                // A client that had sent before its thread ran would rightly count as stuck.
                let mut client = confined.client();
                start.wait();
                client.raw(&requests).unwrap();
                for _ in 0..4 {
                    assert_whole_hash(&client.reply());
                }
            });
        }
    });
    assert_eq!(confined.count("evicted_clients"), 0);
    confined.assert_alive();
}

#[test]
fn long_requests_that_do_not_fit_together_are_received_in_turn() {
    let Some(confined) = Confined::start(&[]) else { return };
    let request = encoded(&[b"SET", b"long", &vec![b'v'; 10 * MB]]);
    thread::scope(|scope| {
        for _ in 0..24 {
            scope.spawn(|| {
                let mut client = confined.client();
                client.raw(&request).unwrap();
                assert_eq!(text(&client.reply()), "OK");
            });
        }
    });
    confined.assert_alive();
}

#[test]
fn a_whole_pipeline_can_be_written_before_it_is_read_while_stuck_clients_hold_the_budget() {
    let Some(confined) = Confined::start(&[]) else { return };
    let _stuck = confined.stuck_clients(12, &read_hash().repeat(30));
    wait_until(PATIENCE, || confined.count("client_waiting_bytes") > confined.count("client_budget_bytes") / 3);

    // Both directions are longer than the kernel's buffers.
    let word = "w".repeat(10_000);
    let mut client = confined.client();
    client.raw(&encoded(&[b"ECHO", word.as_bytes()]).repeat(1500)).unwrap();
    for _ in 0..1500 {
        assert!(client.reply() == bulk(&word));
    }
}

fn assert_stuck_subscribers_cost_no_message(message_bytes: usize) {
    let Some(confined) = Confined::start(&[]) else { return };
    let _stuck = confined.stuck_clients(40, &encoded(&[b"SUBSCRIBE", b"news"]));
    let mut reader = confined.client();
    reader.call(&["SUBSCRIBE", "news"]);
    let mut publisher = confined.client();
    wait_until(PATIENCE, || publisher.call(&["PUBSUB", "NUMSUB", "news"]).elements()[1] == Value::Int(41));

    let message = "m".repeat(message_bytes);
    for _ in 0..12 * MB / message_bytes {
        publisher.call(&["PUBLISH", "news", &message]);
        assert!(reader.reply().elements()[2] == bulk(&message));
    }
    confined.assert_alive();
}

#[test]
fn subscribers_that_do_not_read_short_messages_cost_the_others_none() {
    assert_stuck_subscribers_cost_no_message(6000);
}

#[test]
fn subscribers_share_one_copy_of_a_long_message() {
    assert_stuck_subscribers_cost_no_message(6 * MB);
}

#[test]
fn a_script_that_publishes_without_end_closes_subscribers_and_not_the_server() {
    let Some(confined) = Confined::start(&[]) else { return };
    let _stuck = confined.stuck_clients(40, &encoded(&[b"SUBSCRIBE", b"news"]));
    let mut client = confined.client();
    wait_until(PATIENCE, || client.call(&["PUBSUB", "NUMSUB", "news"]).elements()[1] == Value::Int(40));

    let script =
        "local text = string.rep('m', 6000) for _ = 1, 2000 do redis.call('PUBLISH', 'news', text) end return 1";
    assert_eq!(client.call(&["EVAL", script, "0"]), Value::Int(1));
    confined.assert_alive();
}

#[test]
fn a_reply_that_the_server_could_not_hold_closes_its_client_without_a_part_of_it() {
    let Some(confined) = Confined::start(&[]) else { return };
    let mut client = confined.client();
    client.ok(&["MULTI"]);
    for _ in 0..300 {
        assert_eq!(client.text(&["HGETALL", "hash"]), "QUEUED");
    }
    client.send(&["EXEC"]);
    assert_eq!(client.remaining_bytes().len(), 0);
    confined.assert_alive();
}

#[test]
fn a_percentage_that_is_set_after_the_container_has_shrunk_refers_to_the_new_size() {
    let Some(confined) = Confined::start(&["--maxmemory", "45%"]) else { return };
    confined.container.resize(200 * MB as u64);
    confined.client().ok(&["CONFIG", "SET", "maxmemory", "45%"]);
    assert_eq!([confined.count("maxmemory"), confined.count("client_budget_bytes")], [90 * MB, 25 * MB]);
}
