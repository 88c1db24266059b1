//! A trunk breaks while a session's big read waits for its worker, with a write behind it.

use super::{Guarded, TRUNK, linked};
use crate::support::big_reads::{BusyWorkers, LOW_THRESHOLD, fill_list};
use crate::support::client::{bulk, encoded};
use crate::support::{Client, PATIENCE, Server, wait_until};
use resp::Value;

const LIST_LEN: usize = 200;

fn start() -> Guarded {
    let guarded =
        Guarded::start(&[&LOW_THRESHOLD[..], &["--primary-port-timeout", "60000", "--loglevel", "verbose"]].concat());
    fill_list(guarded.primary(), LIST_LEN, 1);
    guarded
}

/// Sends a pipeline whose read waits for the busy workers.
fn begin_pipeline(primary: &Server, port: u16) -> (Client, BusyWorkers) {
    let mut session = linked(port);
    let busy = BusyWorkers::of(primary);
    let readers = primary.number("big_read_clients");

    let pipeline: [&[&[u8]]; 3] = [&[b"LRANGE", b"list", b"0", b"-1"], &[b"INCR", b"n"], &[b"ECHO", b"a"]];
    session.raw(&pipeline.map(encoded).concat()).unwrap();
    wait_until(PATIENCE, || primary.number("big_read_clients") > readers);
    (session, busy)
}

/// Breaks the trunk during that read. No new trunk gets through until the flows are restored.
fn interrupt(guarded: &Guarded, port: u16) -> Client {
    let primary = guarded.primary();
    let (session, _busy) = begin_pipeline(primary, port);

    guarded.firewall.break_flows(TRUNK);
    wait_until(PATIENCE, || primary.number("big_reads_cancelled") == 1);
    // The link's later requests have had their chance when the link is gone.
    wait_until(PATIENCE, || !primary.text(&["CLIENT", "LIST"]).contains(" cmd=lrange "));
    session
}

#[track_caller]
fn assert_continues(mut session: Client) {
    assert_eq!(session.reply(), Value::Array(vec![bulk("x"); LIST_LEN]));
    assert_eq!([session.reply(), session.reply()], [Value::Int(1), bulk("a")]);
    assert_eq!(session.call(&["GET", "n"]), bulk("1"));
}

#[test]
fn a_session_of_the_proxy_runs_its_interrupted_read_again() {
    let guarded = start();
    let proxy = guarded.patient_proxy();
    let session = interrupt(&guarded, proxy.port);

    guarded.firewall.restore_flows(TRUNK);
    assert_continues(session);
}

#[test]
fn a_session_of_a_replica_runs_its_interrupted_read_again() {
    let guarded = start();
    let session = interrupt(&guarded, guarded.ports[1]);

    guarded.firewall.restore_flows(TRUNK);
    assert_continues(session);
}

#[test]
fn a_successor_runs_an_interrupted_read_again() {
    let mut guarded = start();
    let proxy = guarded.patient_proxy();
    let session = interrupt(&guarded, proxy.port);

    let servers = &mut guarded.group.0;
    servers[1].wait_for_offset_of(&servers[0]);
    servers[0].kill();
    servers[1].ok(&["REPLICAOF", "NO", "ONE"]);
    assert_continues(session);
}

#[test]
fn the_write_of_a_client_that_has_left_runs_after_its_cancelled_read() {
    let guarded = start();
    let primary = guarded.primary();
    let (session, _busy) = begin_pipeline(primary, guarded.ports[1]);

    rustix::net::sockopt::set_socket_linger(session.writer(), Some(std::time::Duration::ZERO)).unwrap();
    drop(session);
    wait_until(PATIENCE, || primary.call(&["GET", "n"]) == bulk("1"));
    assert_eq!(primary.number("big_reads_cancelled"), 1);
}
