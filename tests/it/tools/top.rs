//! `rekindle top`, without a terminal and on one.

use crate::support::sentinel::Group;
use crate::support::up::in_terminal;
use crate::support::{Folder, PATIENCE, Product, have, holds_within, products, program};
use std::io::Write;
use std::process::Command;

#[test]
fn without_a_terminal_one_picture_shows_the_tree_and_neither_keys_nor_passwords() {
    for product in products() {
        let group = Group::start(product, 1, &["--requirepass", "s3cret", "--masterauth", "s3cret"]);
        let [primary, replica] = &group.0[..] else { unreachable!() };
        primary.ok(&["SET", "s3cret-key", "1"]);
        let uri = format!("redis://:s3cret@127.0.0.1:{}", replica.port);
        let output = Command::new(program()).args(["top", &uri]).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        let rows: Vec<&str> = text.lines().skip(3).map(str::trim).collect();
        assert!(output.status.success() && !text.contains("s3cret"), "{text}");
        assert!(
            rows[0].starts_with(&format!("127.0.0.1:{} ", primary.port)) && rows[0].contains(" primary "),
            "{text}"
        );
        assert!(
            rows[1].starts_with(&format!("└ 127.0.0.1:{} ", replica.port)) && rows[1].contains(" replica "),
            "{text}"
        );
    }
}

#[test]
fn on_a_terminal_the_picture_outlives_its_first_address_and_q_ends_it() {
    if !have("script") {
        return;
    }
    let (mut group, folder) = (Group::start(Product::Ours, 1, &[]), Folder::new());
    let line = format!("stty rows 24 cols 100; exec {} top 127.0.0.1:{}", program(), group.0[0].port);
    let mut running = in_terminal(&line, &folder);
    // The screen is drawn by differences, so only words that land on empty cells arrive whole.
    let wait_for = |word: &str| {
        let screen = || String::from_utf8_lossy(&std::fs::read(folder.file("screen")).unwrap_or_default()).into_owned();
        assert!(holds_within(PATIENCE, || screen().contains(word)), "{word} is missing:\n{}", screen().escape_debug());
    };
    wait_for("quit");
    group.0[0].kill();
    wait_for("answer");
    let asked = || group.0[1].info("cmdstat_info");
    let calls = |line: String| line.split(['=', ',']).nth(1).unwrap().parse::<u64>().unwrap();
    // Each look of this test is one call, so two more mean that `top` still asks the replica.
    let mut last = calls(asked());
    assert!(holds_within(PATIENCE, || std::mem::replace(&mut last, calls(asked())) + 1 < last));
    running.0.stdin.as_mut().unwrap().write_all(b"q").unwrap();
    assert!(holds_within(PATIENCE, || running.0.try_wait().unwrap().is_some()));
}
