//! Users who are confined to some databases. The replies are those of Valkey 9.2, unless a test says otherwise.

use crate::support::{Server, show};
use engine::clients::ClientKey;

const DENIED: &str = "-NOPERM No permissions to access database";

/// A further client that has logged in as a user with all commands and channels, and with these rules.
fn user(s: &mut Server, rules: &str) -> ClientKey {
    s.check(&[(&format!("ACL SETUSER u reset on nopass +@all &* {rules}"), "+OK")]);
    let client = s.client();
    assert_eq!(show(&s.run_as(client, "AUTH u x")), "+OK");
    client
}

#[track_caller]
fn check(s: &mut Server, client: ClientKey, table: &[(&str, &str)]) {
    for (line, expected) in table {
        assert_eq!(show(&s.run_as(client, line)), *expected, "{line}");
    }
}

#[test]
fn no_command_reaches_another_database() {
    let mut s = Server::new();
    let client = user(&mut s, "~* db=1,2");
    for line in ["GET k", "SET k v", "SCAN 0", "DBSIZE", "FLUSHDB", "WATCH k", "MOVE k 1", "COPY k l DB 1", "EVAL 1 0"]
    {
        check(&mut s, client, &[(line, DENIED)]);
    }

    check(&mut s, client, &[("PING", "+PONG"), ("SELECT 1", "+OK"), ("SET k v", "+OK")]);
    for line in ["SELECT 0", "MOVE k 0", "COPY k l DB 0", "COPY k l DB 0 DB 2", "SWAPDB 1 0", "SWAPDB 0 1", "FLUSHALL"]
    {
        check(&mut s, client, &[(line, DENIED)]);
    }
    check(
        &mut s,
        client,
        &[
            ("SELECT 16", "-ERR DB index is out of range"),
            ("COPY k l DB 2", "1"),
            ("MOVE k 2", "1"),
            ("SWAPDB 1 2", "+OK"),
            ("DBSIZE", "2"),
            ("FLUSHDB", "+OK"),
        ],
    );

    let refusal = show(&s.run_as(client, r#"EVAL "redis.call('select', 0)" 0"#));
    assert!(refusal.contains("ACL failure in script: No permissions to access database"), "{refusal}");
    s.check(&[("ACL DRYRUN u SELECT 3", r#""User u has no permissions to access database 3""#)]);
}

/// The store's assertion covers the commands with keys. This also covers those without, such as `SCAN` and `SWAPDB`.
#[test]
fn no_request_of_a_confined_user_shows_or_changes_another_database() {
    const WORDS: [&str; 7] = ["0", "1", "2", "k", "*", "DB", "MATCH"];

    let mut s = Server::new();
    s.check(&[("MSET k secret secret secret", "+OK"), ("ACL SETUSER u on nopass +@all -@admin ~* db=1", "+OK")]);
    let mut rng = base::rng::Rng::new(1);
    for spec in spec::SPECS.iter().filter(|spec| spec.dispatch_flags().has(spec::Flags::USES_DATA)) {
        for _ in 0..20 {
            let mut request: Vec<&str> = spec.name.split('|').collect();
            let len = spec.arity.unsigned_abs() as usize + if spec.arity < 0 { rng.below(3) as usize } else { 0 };
            request.resize_with(len, || WORDS[rng.below(WORDS.len() as u64) as usize]);

            // Nothing blocks in a transaction. Half of the clients stay in the database that they may not use.
            let client = s.client();
            for line in ["AUTH u x", ["PING", "SELECT 1"][rng.below(2) as usize], "MULTI"] {
                s.run_as(client, line);
            }
            s.run_words(client, &request);
            let reply = show(&s.run_as(client, "EXEC"));
            assert!(!reply.contains("secret"), "{request:?} gets {reply}");
            assert_eq!(show(&s.run("MGET k secret")), r#"["secret", "secret"]"#, "after {request:?}");
            assert_eq!(show(&s.run("DBSIZE")), "2", "after {request:?}");
        }
    }
}

#[test]
fn a_queued_command_is_checked_in_the_database_in_which_it_will_run() {
    let mut s = Server::new();
    let client = user(&mut s, "~* db=1");
    check(&mut s, client, &[("MULTI", "+OK"), ("SELECT 1", "+QUEUED"), ("SET k v", "+QUEUED"), ("DISCARD", "+OK")]);
    check(&mut s, client, &[("SET k v", DENIED)]);

    check(&mut s, client, &[("MULTI", "+OK"), ("SELECT 1", "+QUEUED")]);
    assert!(show(&s.run_as(client, "EXEC XX k")).contains(&DENIED[1..]));

    check(&mut s, client, &[("MULTI", "+OK"), ("SELECT 1", "+QUEUED"), ("SET k v", "+QUEUED"), ("EXEC", "[+OK, +OK]")]);
}

#[test]
fn the_rules_are_parsed_and_shown() {
    let mut s = Server::new();
    for (rule, error) in [
        ("db=", "Syntax error"),
        ("db=0,", "Syntax error"),
        ("db=one", "Syntax error"),
        ("db=-1", "The provided database ID is out of range"),
        ("db=12345678987654321", "The provided database ID is out of range"),
    ] {
        let expected = format!("-ERR Error in ACL SETUSER modifier '{rule}': {error}");
        s.check(&[(&format!("ACL SETUSER u {rule}"), &expected)]);
    }

    for (rules, shown) in [("db=2 DB=1,0,1", " db=0,1 "), ("db=1 resetdbs", " resetdbs "), ("db=1 alldbs", " &* +@all")]
    {
        user(&mut s, rules);
        let users = show(&s.run("ACL LIST"));
        assert!(users.split("user u ").nth(1).unwrap().contains(shown), "{rules}: {users}");
    }
}

/// Valkey tells such a user of all keys.
#[test]
fn events_and_broadcasts_name_only_keys_that_the_user_may_access() {
    let mut s = Server::new();
    s.configure(|config| config.load(b"notify-keyspace-events KEA", &mut |_| unreachable!()).unwrap());
    let listener = user(&mut s, "~own:* db=1");
    s.speak_v3(listener);
    s.run_as(listener, "PSUBSCRIBE __key*");
    check(&mut s, listener, &[("CLIENT TRACKING ON BCAST", "+OK")]);

    for (db, key) in [(0, "own:secret"), (1, "secret"), (1, "own:k"), (2, "own:k")] {
        s.check(&[(&format!("SELECT {db}"), "+OK"), (&format!("SET {key} v"), "+OK")]);
    }
    s.engine.core.broadcast_invalidations();

    let heard = s.shown_replies(listener);
    assert_eq!(heard.len(), 3, "{heard:?}");
    assert!(heard.iter().all(|message| message.contains("own:k") && !message.contains("@2")), "{heard:?}");
}

/// Valkey lets such a user list all keys.
#[test]
fn a_user_with_a_prefix_lists_only_its_own_keys() {
    let mut s = Server::new();
    s.check(&[("MSET own:k v secret v", "+OK")]);
    let client = user(&mut s, "~own:* db=0");
    check(&mut s, client, &[("KEYS own:*", r#"["own:k"]"#), ("SCAN 0 COUNT 9 MATCH own:?", r#"["0", ["own:k"]]"#)]);

    for line in ["KEYS *", "KEYS own*", "SCAN 0", "SCAN 0 MATCH own:* MATCH *", "SCAN 0 TYPE match", "RANDOMKEY"] {
        let refusal = show(&s.run_as(client, line));
        assert!(refusal.starts_with("-NOPERM This "), "{line}: {refusal}");
    }
}
