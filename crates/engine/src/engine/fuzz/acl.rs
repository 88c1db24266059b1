//! Any bytes as an ACL file, and as a user: its name, then rules, a line each. What is said of the user must make the same user again, wherever it is
//! written, and rights must agree with each other.

use crate::clients::Kept;
use crate::engine::server_commands;
use crate::table::request::Request;
use acl::rules::{Terms, is_user_name};
use acl::{User, Users, file};
use options::{Config, rewrite_users};

/// Requests that are tried with each user.
const REQUESTS: &[&str] = &[
    "GET a",
    "SET a 1 GET",
    "SORT a BY b* STORE c",
    "CONFIG GET x",
    "SELECT 0",
    "COPY a b DB 2",
    "SCAN 0 MATCH a*",
    "PSUBSCRIBE a*",
    "PUBLISH a b",
];

/// The entry of the fuzz target `acl`.
pub fn fuzz_acl(data: &[u8]) {
    if let Ok(users) = file::parse("users.acl", data, User::all_powerful(), Terms::default()) {
        let saved = file::rewrite(data, &users);
        let again = file::parse("users.acl", &saved, User::all_powerful(), Terms::default());
        assert!(again.is_ok_and(|again| again.iter().eq(users.iter())), "{}", saved.escape_ascii());
    }
    let mut lines = data.split(|b| *b == b'\n');
    let name = lines.next().filter(|name| is_user_name(name)).unwrap_or(b"u");
    let terms = Terms::default();
    let mut user = User::new(terms);
    for line in lines {
        // Several words in a line are given together: selectors may be spread over them.
        let words: Vec<&[u8]> = line.split(|b| *b == b'\t').collect();
        if let Ok(next) = user.with(&words, terms) {
            user = next;
        }
    }
    for line in REQUESTS {
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        let request = Kept::of_words(words.into_iter());
        let command = server_commands().resolve(&request.args()).expect("these are requests");
        let args = request.args();
        let request = Request::new(command, &args);
        let result = user.check(&request.for_acl(1, 16));
        assert!(result.is_ok() || !user.is_unlimited(), "{line} is refused to a user who may do everything");
        assert!(result.is_ok() || !user.may_read_all_keys(&request.for_acl(1, 16)), "{line}");
    }
    let mut users = Users::new(User::all_powerful());
    users.set(name, user);
    let text = file::text(&users);
    let shown = text.escape_ascii();
    match file::parse("users.acl", &text, User::all_powerful(), terms) {
        Ok(again) => assert!(again.iter().eq(users.iter()), "{shown}"),
        Err(error) => panic!("{error}: {shown}"),
    }
    let mut config = Config::default();
    let written = rewrite_users(b"", &config, &users);
    config.load(&written, &mut |_| Err("no files here".into())).unwrap_or_else(|error| panic!("{error}"));
    let again = config.users().unwrap_or_else(|error| panic!("{error}"));
    assert!(again.iter().eq(users.iter()), "{}", written.escape_ascii());
}
