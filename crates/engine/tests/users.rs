//! What users' rights mean for their clients: when they are looked at, and who is cut off.

use crate::support::{Server, show, words};
use engine::clients::{ClientFlags, ClientKey};
use engine::engine::{Action, Flow};

/// A further client that has logged in as this user, who is made by these rules.
fn user(s: &mut Server, name: &str, rules: &str) -> ClientKey {
    assert_eq!(show(&s.run(&format!("ACL SETUSER {name} on nopass {rules}"))), "+OK");
    let client = s.client();
    assert_eq!(show(&s.run_as(client, &format!("AUTH {name} x"))), "+OK");
    client
}

#[test]
fn only_limited_users_are_looked_at() {
    let mut s = Server::new();
    let special = |s: &Server, client| s.engine.clients()[client].flags.any(ClientFlags::SPECIAL);
    assert!(!special(&s, s.first));
    let all = user(&mut s, "all", "+@all ~* &*");
    let some = user(&mut s, "some", "+@all ~* &* -flushall");
    assert!(!special(&s, all) && special(&s, some));
    s.run("ACL SETUSER all -flushall");
    s.run("ACL SETUSER some (allcommands allkeys allchannels)");
    assert!(special(&s, all) && !special(&s, some));
    assert_eq!(show(&s.run_as(all, "FLUSHALL")), "-NOPERM User all has no permissions to run the 'flushall' command");
    s.run_as(all, "RESET");
    assert_eq!(show(&s.run_as(all, "ACL WHOAMI")), "\"default\"");
}

#[test]
fn queued_commands_are_looked_at_again() {
    let mut s = Server::new();
    let client = user(&mut s, "u", "+@all ~a &c");
    s.run_as(client, "MULTI");
    for line in ["SET a 1", "INCR a", "PUBLISH c m", "PING"] {
        assert_eq!(show(&s.run_as(client, line)), "+QUEUED");
    }
    s.run("ACL SETUSER u -incr resetchannels resetkeys ~b");
    let before = "-NOPERM ACLs rules changed between the moment the transaction was accumulated and the EXEC call. This command is no longer allowed for the following reason: no permission to ";
    let reasons = [
        "touch the specified keys",
        "execute the command or subcommand",
        "access one of the channels used as arguments",
    ];
    let refusals: Vec<String> = reasons.iter().map(|reason| format!("{before}{reason}")).collect();
    assert_eq!(show(&s.run_as(client, "EXEC")), format!("[{}, +PONG]", refusals.join(", ")));
    // What is refused at once spoils the transaction.
    s.run_as(client, "MULTI");
    assert_eq!(show(&s.run_as(client, "GET a")), "-NOPERM No permissions to access a key");
    assert_eq!(show(&s.run_as(client, "EXEC")), "-EXECABORT Transaction discarded because of previous errors.");
    // A transaction may log in as somebody else, whose rights then count.
    s.run("ACL SETUSER v on nopass +get ~a");
    for line in ["MULTI", "AUTH v x", "GET a", "GET b"] {
        s.run_as(client, line);
    }
    assert_eq!(show(&s.run_as(client, "ACL WHOAMI")), "+QUEUED");
}

#[test]
fn who_waits_is_looked_at_when_served() {
    let mut s = Server::new();
    let client = user(&mut s, "u", "+@all ~*");
    s.blocks(client, "BLPOP list 0");
    s.run("ACL SETUSER u resetkeys");
    s.run("LPUSH list x");
    assert_eq!(s.shown_replies(client), ["-NOPERM No permissions to access a key"]);
    assert_eq!(show(&s.run("LLEN list")), "1");
    assert!(!s.engine.clients()[client].flags.any(ClientFlags::BLOCKED));
}

#[test]
fn who_loses_a_channel_or_its_user_is_cut_off() {
    let mut s = Server::new();
    let closed = |s: &mut Server| std::iter::from_fn(|| s.engine.core.next_action()).collect::<Vec<_>>();
    let news = user(&mut s, "u", "+@all &news &sport");
    let sport = user(&mut s, "u", "+@all");
    let idle = user(&mut s, "u", "+@all");
    s.run_as(news, "SUBSCRIBE news");
    s.run_as(sport, "SSUBSCRIBE sport");
    s.run("ACL SETUSER u &weather");
    assert_eq!(closed(&mut s), []);
    s.run("ACL SETUSER u resetchannels &s*");
    assert_eq!(closed(&mut s), [Action::Close(news)]);
    assert_eq!(show(&s.run("ACL DELUSER u nobody")), "1");
    assert_eq!(closed(&mut s), [Action::Close(sport), Action::Close(idle)]);
    // Who deletes itself still hears of it.
    let own = user(&mut s, "own", "+acl");
    assert_eq!(s.send(own, &words("ACL DELUSER own")), Flow::Close);
    assert_eq!(s.shown_replies(own), ["1"]);
    assert_eq!(closed(&mut s), [Action::CloseAfterReply(own)]);
}

#[test]
fn new_clients_are_the_default_user() {
    let mut s = Server::new();
    s.run("ACL SETUSER default >pw -del");
    let client = s.client();
    s.engine.core.become_default_user(client);
    assert_eq!(show(&s.run_as(client, "PING")), "-NOAUTH Authentication required.");
    assert_eq!(show(&s.run_as(client, "AUTH x")), "-WRONGPASS invalid username-password pair or user is disabled.");
    assert_eq!(show(&s.run_as(client, "AUTH pw")), "+OK");
    assert_eq!(show(&s.run_as(client, "DEL a")), "-NOPERM User default has no permissions to run the 'del' command");
    assert_eq!(show(&s.run("PING")), "+PONG");
    s.configure(|c| c.requirepass.0 = "new".into());
    assert_eq!(show(&s.run_as(client, "AUTH pw")), "-WRONGPASS invalid username-password pair or user is disabled.");
    // Where no password is needed any more nobody is kept out.
    let other = s.client();
    s.engine.core.become_default_user(other);
    s.configure(|c| c.requirepass.0 = String::new());
    assert_eq!(show(&s.run_as(other, "PING")), "+PONG");
}

#[test]
fn a_wrong_password_is_answered_when_its_time_has_come() {
    let mut s = Server::new();
    s.configure(|c| {
        c.requirepass.0 = "right".into();
        c.auth_failure_delay.0 = 100;
    });
    s.blocks(s.first, "AUTH wrong");
    s.pass(99);
    assert_eq!(s.shown_replies(s.first), [""; 0]);
    s.pass(1);
    assert_eq!(s.shown_replies(s.first), ["-WRONGPASS invalid username-password pair or user is disabled."]);
    assert_eq!(show(&s.run("AUTH right")), "+OK");
}

#[test]
fn sort_reads_other_keys_only_with_the_right_to_all() {
    let mut s = Server::new();
    s.run("RPUSH list 1 2");
    let client = user(&mut s, "u", "+sort ~list ~w*");
    let check =
        |s: &mut Server, line: &str, expected: &str| assert_eq!(show(&s.run_as(client, line)), expected, "{line}");
    check(&mut s, "SORT list BY x", "[\"1\", \"2\"]");
    check(&mut s, "SORT list BY w*", "-ERR BY option of SORT denied due to insufficient ACL permissions.");
    check(&mut s, "SORT list GET #", "-ERR GET option of SORT denied due to insufficient ACL permissions.");
    s.run("ACL SETUSER u %R~*");
    check(&mut s, "SORT list BY w* GET #", "[\"1\", \"2\"]");
}

#[test]
fn a_moment_without_a_password_lets_nobody_in_for_good() {
    let mut s = Server::new();
    s.run("ACL SETUSER default resetpass >foo");
    let client = s.client();
    s.engine.core.become_default_user(client);
    assert!(show(&s.run_as(client, "PING")).starts_with("-NOAUTH"));
    s.run("ACL SETUSER default nopass");
    assert_eq!(show(&s.run_as(client, "PING")), "+PONG");
    s.run("ACL SETUSER default resetpass >bar");
    assert!(show(&s.run_as(client, "PING")).starts_with("-NOAUTH"));
    assert_eq!(show(&s.run_as(s.first, "PING")), "+PONG", "who was let in stays");
}

#[test]
fn the_log_of_refusals_keeps_the_beginnings_of_long_words() {
    let mut s = Server::new();
    s.run("ACL SETUSER default >right");
    let long = "x".repeat(100_000);
    s.run(&format!("CLIENT SETNAME {long}"));
    s.run(&format!("AUTH {long} wrong"));
    let log = show(&s.run("ACL LOG"));
    // The client's name is one field of a line, so it has no spaces.
    assert!(log.len() < 2000 && log.replace('_', " ").matches("... (99872 more bytes)").count() == 2, "{log}");
}
