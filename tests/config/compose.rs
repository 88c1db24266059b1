//! The options of the examples in `compose/`, on servers outside containers.

use crate::support::{Client, ours};
use std::fs;

const EXAMPLES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compose");

/// The options of the first server in an example's `compose.yaml`.
fn command_of(example: &str) -> String {
    let text = fs::read_to_string(format!("{EXAMPLES}/{example}/compose.yaml")).unwrap();
    let (_, command) = text.split_once("redis-server ").unwrap();
    command.lines().take_while(|line| line.trim().starts_with("--")).collect()
}

#[test]
fn a_changed_password_replaces_the_published_one_at_a_restart() {
    for example in ["replicas", "archive"] {
        let command = command_of(example);
        let mut server = ours(&command.split_whitespace().collect::<Vec<_>>());
        let port = server.port;
        let log_in = |password| Client::tcp(port).unwrap().logged_in("default", password);
        log_in("root").unwrap().ok(&["SET", "k", "v"]);

        server.kill();
        let changed = command.replace("--requirepass root", "--requirepass new");
        server.restart_with(&changed.split_whitespace().collect::<Vec<_>>());
        assert_eq!(log_in("new").unwrap().text(&["GET", "k"]), "v", "{example}");
        assert!(log_in("root").is_err(), "{example}");
    }
}

#[test]
fn no_example_lets_users_in_a_volume_win_over_its_options() {
    let examples = fs::read_dir(EXAMPLES).unwrap().map(|entry| entry.unwrap().path());
    for file in examples.flat_map(|example| fs::read_dir(example).unwrap().map(|entry| entry.unwrap().path())) {
        assert!(!fs::read_to_string(&file).unwrap_or_default().contains("replicate-acl"), "{}", file.display());
    }
}
