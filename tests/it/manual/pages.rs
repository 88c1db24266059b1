//! The pages of the manual against the product: their commands are replayed, and what they quote is looked up in the code.

use crate::support::session::{document, replay, with_own_ports};
use crate::support::shell::Shell;
use crate::support::{have, newest, newest_peers};
use std::collections::BTreeSet;
use std::path::Path;

#[track_caller]
fn follow(shell: &Shell, page: &str) {
    replay(shell, &with_own_ports(&document(page)));
}

#[test]
fn replicas_and_sentinels_fail_over_and_replaced_data_is_recovered_as_documented() {
    follow(&Shell::start(), "docs/replication.md");
}

#[test]
fn a_commit_quorum_is_set_up_and_fails_over_as_documented() {
    follow(&Shell::start(), "docs/commit-quorum.md");
}

#[test]
fn one_address_reaches_the_primary_and_replicas_answer_reads_as_documented() {
    follow(&Shell::start(), "docs/one-address.md");
}

/// The part on users and the part on TLS. The example of each begins in an empty directory.
fn users_and_tls() -> (String, String) {
    let page = document("docs/users.md");
    let (users, tls) = page.split_once("\n## TLS\n").unwrap();
    (users.to_owned(), tls.to_owned())
}

#[test]
fn users_are_shared_and_a_password_is_rotated_as_documented() {
    let (users, _) = users_and_tls();
    replay(&Shell::start(), &with_own_ports(&users));
}

#[test]
fn a_group_gets_tls_users_the_aof_and_three_sentinels_as_documented() {
    if have("openssl") {
        let (_, tls) = users_and_tls();
        replay(&Shell::start(), &with_own_ports(&tls));
    }
}

#[test]
fn the_servers_with_tls_have_the_users_of_the_part_on_users() {
    let (users, tls) = users_and_tls();
    // The sentinels' own users stand only in the example.
    let (servers, _) = tls.split_once("\n**Sentinels.**").unwrap();
    let rules: Vec<&str> = servers.lines().filter_map(|line| line.strip_prefix("> user ")).collect();
    assert!(rules.len() >= 5, "the users were not found");
    for rule in rules {
        assert!(users.contains(&format!("\nACL SETUSER {rule}\n")), "docs/users.md lacks ACL SETUSER {rule}");
    }
}

fn move_in_and_back(newest_server: &'static str) {
    if newest(newest_server).is_some() {
        let shell = Shell::start();
        shell.install("redis-server", &newest_peers().join(newest_server));
        follow(&shell, "docs/moving-from-redis.md");
    }
}

#[test]
fn data_moves_in_from_the_newest_redis_and_back_as_documented() {
    move_in_and_back("redis-server");
}

#[test]
fn data_moves_in_from_the_newest_valkey_and_back_as_documented() {
    move_in_and_back("valkey-server");
}

#[test]
fn data_moves_in_from_the_installed_redis_and_back_as_documented() {
    if have("redis-server") {
        follow(&Shell::start(), "docs/moving-from-redis.md");
    }
}

#[test]
fn a_group_is_upgraded_as_documented() {
    follow(&Shell::start(), "docs/upgrading.md");
}

#[test]
fn big_keys_hot_keys_and_slow_commands_are_found_as_documented() {
    follow(&Shell::start(), "docs/performance.md");
}

#[test]
fn limits_have_the_documented_defaults() {
    follow(&Shell::start(), "docs/reference/limits.md");
}

#[test]
fn a_replica_without_a_link_is_examined_and_cured_as_documented() {
    follow(&Shell::start(), "docs/troubleshooting.md");
}

/// All Rust code below a folder of the repository, without folders of tests.
fn code(folder: impl AsRef<Path>) -> String {
    let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
    let paths = entries.map(|entry| entry.unwrap().path());
    paths
        .map(|path| match path.extension() {
            Some(extension) if extension == "rs" => std::fs::read_to_string(path).unwrap(),
            _ if path.is_dir() && !path.ends_with("tests") => code(path),
            _ => String::new(),
        })
        .collect()
}

/// What stands in backticks in the first column of a page's tables.
fn quoted_in_first_column(page: &str) -> impl Iterator<Item = &str> {
    let cells = page.lines().filter_map(|line| line.strip_prefix("| ")?.split(" | ").next());
    cells.flat_map(|cell| cell.split('`').skip(1).step_by(2))
}

#[test]
fn the_sentinel_page_explains_exactly_the_events_that_the_code_emits() {
    let is_event = |text: &&str| {
        let name = text.strip_prefix(['+', '-']).unwrap_or_default();
        name.starts_with(|c: char| c.is_ascii_lowercase()) && name.chars().all(|c| c.is_ascii_lowercase() || c == '-')
    };
    let (code, page) = (code("crates/sentinel/src"), document("docs/reference/sentinel.md"));
    let emitted: BTreeSet<&str> = code.split('"').filter(is_event).collect();
    let explained: BTreeSet<&str> = quoted_in_first_column(&page).filter(is_event).collect();
    assert!(emitted.contains("+switch-master"), "the events were not found");
    let differing: Vec<_> = emitted.symmetric_difference(&explained).collect();
    assert!(differing.is_empty(), "only in the code, or only in docs/reference/sentinel.md: {differing:?}");
}

#[test]
fn the_symptoms_in_troubleshooting_are_texts_of_the_product() {
    let code = code("src") + &code("crates");
    // A backslash at the end of a line continues a string.
    let code: String = code.split("\\\n").map(str::trim_start).collect();
    let page = document("docs/troubleshooting.md");
    let parts: Vec<&str> = quoted_in_first_column(&page).flat_map(|text| text.split('…')).map(str::trim).collect();
    assert!(parts.len() >= 20, "the symptoms were not found");
    let unknown: Vec<_> = parts.iter().filter(|part| !code.contains(**part)).collect();
    assert!(unknown.is_empty(), "docs/troubleshooting.md quotes what the code does not say: {unknown:?}");
}
