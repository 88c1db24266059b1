//! A trunk that dies without a word during a relay's first handshake delays the client only for a moment.

use super::Guarded;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, PATIENCE, holds_within};
use resp::Value;
use std::time::{Duration, Instant};

/// Texts of the handshake, in their order: the request for a trunk, the session's introduction, and the answer to that.
const OPENING: &str = super::TRUNK;
const INTRODUCTION: &str = "\r\nstate\r\n";
const ANSWER: &str = "+RELAYING";

/// Connects the first client of a relay, whose trunk dies when it would carry this text.
#[track_caller]
fn serve_first_client(guarded: &Guarded, port: u16, text: &'static str) -> Client {
    guarded.firewall.drop_next_flow_at(text);
    let began = Instant::now();
    let mut session = Client::tcp(port).unwrap();

    let reply = session.call(&["INCR", &port.to_string()]);
    assert!(reply == Value::Int(1), "{}", String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()));
    assert!(!guarded.firewall.awaits_text(), "no trunk has died");
    expect_within(Duration::from_secs(4), began.elapsed(), "serving the client");
    session
}

fn assert_a_server_serves(text: &'static str) {
    let guarded = Guarded::start(&[]);
    let session = serve_first_client(&guarded, guarded.ports[1], text);

    let address = format!(" addr={} ", session.writer().local_addr().unwrap());
    let list = || guarded.primary().text(&["CLIENT", "LIST"]);
    assert!(holds_within(PATIENCE, || list().matches(&address).count() == 1), "a stale link stays:\n{}", list());
}

fn assert_a_proxy_serves(text: &'static str) {
    let guarded = Guarded::start(&[]);
    serve_first_client(&guarded, guarded.proxy().port, text);
}

#[test]
fn a_server_serves_its_first_client_and_leaves_no_stale_link_if_the_answer_is_lost() {
    assert_a_server_serves(ANSWER);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_server_serves_its_first_client_if_the_introduction_is_lost() {
    assert_a_server_serves(INTRODUCTION);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_server_serves_its_first_client_if_the_request_for_a_trunk_is_lost() {
    assert_a_server_serves(OPENING);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_proxy_serves_its_first_client_if_the_answer_is_lost() {
    assert_a_proxy_serves(ANSWER);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_proxy_serves_its_first_client_if_the_introduction_is_lost() {
    assert_a_proxy_serves(INTRODUCTION);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_proxy_serves_its_first_client_if_the_request_for_a_trunk_is_lost() {
    assert_a_proxy_serves(OPENING);
}
