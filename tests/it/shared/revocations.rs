//! Older files, snapshots and replicas give back no right that was taken away.

use super::{SHARING, catch_up, replica_of, sharing, wait_on};
use crate::support::client::Client;
use crate::support::groups::nodes::flat;
use crate::support::groups::voters::Voters;
use crate::support::lookups::{logs_in, option, users};
use crate::support::{Folder, PATIENCE, Product, Server, ours, program};
use std::fs;
use std::time::Duration;

/// A user for the tests and the replicas, so that the default user's password can change.
const ADMIN: &str = "user admin on >admin ~* &* +@all\n";
const APP: &str = "user app on >secret ~* +@all\n";

/// A server with a configuration file, and perhaps an ACL file.
struct Filed {
    server: Server,
    folder: Folder,
}

impl Filed {
    fn start(lines: &str, acl: Option<&str>) -> Self {
        let folder = Folder::new();
        let mut text = format!("replicate-acl yes\nsave \"\"\nmasteruser admin\nmasterauth admin\n{lines}");
        if let Some(acl) = acl {
            fs::write(folder.file("users.acl"), acl).unwrap();
            text += &format!("aclfile {}\n", folder.file("users.acl"));
        }
        fs::write(folder.file("redis.conf"), text).unwrap();
        Self { server: ours(&[&folder.file("redis.conf")]), folder }
    }

    /// A primary and its replica with the same files.
    fn pair(lines: &str, acl: Option<&str>) -> [Self; 2] {
        let primary = Self::start(lines, acl);
        let replica = Self::start(&format!("{lines}replicaof 127.0.0.1 {}\n", primary.server.port), acl);
        replica.wait_for_info("shared_acl:1");
        [primary, replica]
    }

    /// Runs a command as `admin`, and shows its reply.
    fn run(&self, line: &str) -> String {
        let mut client = Client::tcp(self.server.port).unwrap();
        client.ok(&["AUTH", "admin", "admin"]);
        match client.try_call(&line.split(' ').collect::<Vec<_>>()) {
            Ok(reply) => flat(&reply),
            Err(error) => error.to_string(),
        }
    }

    #[track_caller]
    fn ok(&self, line: &str) {
        assert_eq!(self.run(line), "OK", "{line}\n{}", self.server.log());
    }

    #[track_caller]
    fn wait_for_info(&self, part: &str) {
        wait_on(&self.server, || self.run("INFO").contains(part));
    }

    fn accepts(&self, user: &str, password: &str) -> bool {
        logs_in(&self.server, user, password)
    }

    fn text_of(&self, name: &str) -> String {
        fs::read_to_string(self.folder.file(name)).unwrap()
    }

    #[track_caller]
    fn edit(&self, name: &str, old: &str, new: &str) {
        assert!(self.text_of(name).contains(old), "{}", self.text_of(name));
        fs::write(self.folder.file(name), self.text_of(name).replace(old, new)).unwrap();
    }

    #[track_caller]
    fn crash_and_restart(&mut self) {
        self.server.kill();
        self.server.restart();
        self.wait_for_info("\nloading:0");
    }

    #[track_caller]
    fn hand_over_to(&self, replica: &Self) {
        self.wait_for_info("state=online");
        self.ok("FAILOVER");
        replica.wait_for_info("role:master");
        self.wait_for_info("master_link_status:up");
    }

    fn doctor(&self) -> String {
        let url = format!("redis://admin:admin@127.0.0.1:{}", self.server.port);
        let output = std::process::Command::new(program()).args(["doctor", &url, "--json", "--sample", "1"]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    }
}

#[test]
fn an_acl_file_without_a_default_line_leaves_the_groups_password_alone() {
    for lines in ["requirepass old\n", ""] {
        let [mut first, mut second] = Filed::pair(lines, Some(ADMIN));
        let has_only_new = |server: &Filed| server.accepts("default", "new") && !server.accepts("default", "old");
        first.ok("CONFIG SET requirepass new");
        wait_on(&second.server, || has_only_new(&second));
        first.ok("CONFIG REWRITE");
        second.ok("CONFIG REWRITE");
        first.hand_over_to(&second);
        second.ok("ACL LOAD");
        assert_eq!(second.run("ACL DELUSER unknown"), "0");
        assert!(has_only_new(&first) && has_only_new(&second), "{lines}");

        // The former replica has never seen the password itself, and now starts without any data.
        first.server.kill();
        fs::remove_file(second.server.folder.file("dump.rdb")).ok();
        second.crash_and_restart();
        second.ok("ACL LOAD");
        assert!(has_only_new(&second), "{lines}");
    }
}

#[test]
fn a_saved_revocation_outlasts_a_restart_from_an_older_snapshot() {
    let all = format!("{ADMIN}{APP}user ops on >old +ping\n");
    for (lines, acl, save) in [("", Some(&*all), "ACL SAVE"), (&*all, None, "CONFIG REWRITE")] {
        let [mut primary, replica] = Filed::pair(lines, acl);
        primary.ok("SAVE");
        assert_eq!(primary.run("ACL DELUSER app"), "1");
        primary.ok("ACL SETUSER ops resetpass >new");
        primary.ok(save);
        primary.crash_and_restart();
        primary.ok("ACL SETUSER later on >later");
        wait_on(&replica.server, || replica.accepts("later", "later"));
        for server in [&primary, &replica] {
            let logins = [("app", "secret"), ("ops", "old"), ("ops", "new")];
            assert_eq!(logins.map(|(user, password)| server.accepts(user, password)), [false, false, true], "{save}");
        }
        primary.server.expect_log("The data is older than the last ACL SAVE");

        // A snapshot that is the newer of the two wins, even where it looks like the old one.
        primary.ok("ACL SETUSER app on >secret ~* +@all");
        primary.ok("SAVE");
        primary.crash_and_restart();
        assert!(primary.accepts("app", "secret") && primary.accepts("later", "later"), "{save}");
    }
}

#[test]
fn a_user_that_acl_load_has_removed_stays_away_after_a_restart_from_an_older_snapshot() {
    let mut server = Filed::start("", Some(&format!("{ADMIN}{APP}")));
    server.wait_for_info("shared_acl:1");
    server.ok("SAVE");
    server.edit("users.acl", APP, "");
    server.ok("ACL LOAD");
    server.crash_and_restart();
    assert!(!server.accepts("app", "secret"));
}

#[test]
fn a_damaged_copy_of_the_saved_users_stops_the_start() {
    let mut server = Filed::start("", Some(ADMIN));
    server.wait_for_info("shared_acl:1");
    server.ok("ACL SAVE");
    server.server.kill();
    let path = server.server.folder.file("dump.rdb.users");
    fs::write(&path, &fs::read(&path).unwrap()[..50]).unwrap();
    assert!(!server.server.launch());
    server.server.expect_log("dump.rdb.users: the record of shared users and settings is malformed");
}

#[test]
fn a_user_that_was_removed_from_the_files_while_sharing_was_off_stays_away() {
    for (lines, by_restart) in [("", false), ("", true), ("appendonly yes\n", false), ("appendonly yes\n", true)] {
        let mut server = Filed::start(lines, Some(&format!("{ADMIN}{APP}user ops on >old\n")));
        server.wait_for_info("shared_acl:1");
        server.ok("SAVE");
        server.edit("redis.conf", "replicate-acl yes", "replicate-acl no");
        server.edit("users.acl", APP, "");
        server.edit("users.acl", ">old", ">new");
        server.crash_and_restart();
        server.wait_for_info("shared_acl:0");
        if by_restart {
            server.edit("redis.conf", "replicate-acl no", "replicate-acl yes");
            server.crash_and_restart();
        } else {
            server.ok("CONFIG SET replicate-acl yes");
        }
        server.ok("ACL SETUSER later");
        let logins = [("app", "secret"), ("ops", "old"), ("ops", "new")];
        assert_eq!(logins.map(|(user, password)| server.accepts(user, password)), [false, false, true], "{lines}");
        server.server.expect_log("disagree with this primary's own");
    }
}

#[test]
fn a_successor_that_has_never_shared_takes_only_restrictions_from_the_entries() {
    let first = sharing(&["--requirepass", "secret", "--user", "app", "on", ">app"]);
    let second = ours(&["--replicaof", "127.0.0.1", &first.port.to_string(), "--masterauth", "secret"]);
    wait_on(&second, || second.info("shared_acl") == "1");
    second.ok(&["REPLICAOF", "NO", "ONE"]);
    second.ok(&["CONFIG", "SET", "replicate-acl", "yes"]);
    let logins = [("default", "secret"), ("default", "other"), ("app", "app")];
    assert_eq!(logins.map(|(user, password)| logs_in(&second, user, password)), [true, false, false]);
}

#[test]
fn a_password_that_only_the_files_have_is_reported_and_not_shown_as_in_force() {
    let mut server = Filed::start(&format!("{ADMIN}requirepass old\nappendonly yes\nappendfsync always\n"), None);
    server.ok("SET key value");
    server.wait_for_info("shared_acl:1");
    assert_eq!(server.run("CONFIG GET requirepass"), "[requirepass old]");
    assert!(!server.server.log().contains("files disagree") && !server.doctor().contains("shared-files-differ"));

    server.edit("redis.conf", "requirepass old", "requirepass new");
    server.crash_and_restart();
    assert!(server.accepts("default", "old") && !server.accepts("default", "new"));
    assert_eq!(server.run("CONFIG GET requirepass"), "[requirepass ]");
    wait_on(&server.server, || server.server.log().contains("The files give the default user (requirepass)"));
    assert!(server.doctor().contains("shared-files-differ"));

    server.ok("CONFIG SET requirepass new");
    assert_eq!(server.run("CONFIG GET requirepass"), "[requirepass new]");
    server.wait_for_info("shared_files_granting:0");

    server.ok("ACL SETUSER unsaved on >unsaved");
    server.wait_for_info("shared_files_lacking:1");
    server.crash_and_restart();
    wait_on(&server.server, || server.server.log().contains("The files lack users or rights"));
    server.ok("CONFIG REWRITE");
    server.wait_for_info("shared_files_lacking:0");
}

#[test]
fn a_failover_writes_no_shared_user_into_the_configuration_file() {
    let lines = format!("{ADMIN}replicate-acl-local rescue\nuser gone on >gone\n");
    let [first, second] = Filed::pair(&lines, None);
    first.ok("ACL SETUSER app on >secret");
    assert_eq!(first.run("ACL DELUSER gone"), "1");
    for server in [&first, &second] {
        server.ok("ACL SETUSER rescue on >rescue");
    }
    first.hand_over_to(&second);
    wait_on(&first.server, || first.text_of("redis.conf").contains("replicaof"));
    wait_on(&second.server, || !second.text_of("redis.conf").contains("replicaof"));
    for text in [first.text_of("redis.conf"), second.text_of("redis.conf")] {
        assert!(text.contains(ADMIN) && text.contains("user rescue on"), "{text}");
        assert!(!text.contains("user app") && !text.contains("user gone"), "{text}");
    }
}

#[test]
fn a_failover_saves_the_role_although_a_user_of_an_included_file_has_changed() {
    let included = Folder::new();
    fs::write(included.file("users.conf"), format!("{ADMIN}{APP}")).unwrap();
    let [first, second] = Filed::pair(&format!("include {}\n", included.file("users.conf")), None);
    first.ok("ACL SETUSER app off");
    first.hand_over_to(&second);
    wait_on(&first.server, || first.text_of("redis.conf").contains(&format!("127.0.0.1 {}", second.server.port)));
    wait_on(&second.server, || !second.text_of("redis.conf").contains(&format!("127.0.0.1 {}", first.server.port)));
    assert!(first.run("CONFIG REWRITE").contains("Take it out first"));
}

/// Fails unless the client is refused all changes that could outlast its login.
#[track_caller]
fn assert_changes_nothing(client: &mut Client, more: &[&str]) {
    let lines = [
        "CONFIG SET replicate-acl-local app",
        "CONFIG SET replicate-acl no",
        "CONFIG SET loglevel nothing",
        "ACL SETUSER rescue >mine",
        "ACL DELUSER rescue",
        "ACL LOG RESET",
    ];
    for line in lines.iter().chain(more) {
        let answer = client.text(&line.split(' ').collect::<Vec<_>>());
        assert!(answer.starts_with("LOADING") && answer.contains("replicate-acl-local"), "{line}: {answer}");
    }
}

const FILE_USERS: [&str; 12] = [
    "--replicate-acl-local",
    "rescue",
    "--user",
    "rescue",
    "on",
    ">rescue",
    "+@all",
    "--user",
    "app",
    "on",
    ">secret",
    "+@all",
];

#[test]
fn while_a_server_loads_only_a_local_user_changes_it() {
    let mut server = sharing(&FILE_USERS);
    assert_eq!(server.int(&["ACL", "DELUSER", "app"]), 1);
    server.ok(&["SET", "key", "value"]);
    server.shutdown(&["SAVE"]);
    server.spawn_with(&[&SHARING[..], &FILE_USERS, &["--key-load-delay", "600000000"]].concat());
    wait_on(&server, || Client::tcp(server.port).is_ok());
    let [mut app, mut rescue] = [(); 2].map(|()| server.client());
    app.ok(&["AUTH", "app", "secret"]);
    assert_changes_nothing(
        &mut app,
        &["CONFIG REWRITE", "CONFIG SET masterauth x", "CLIENT PAUSE 1", "SHUTDOWN NOSAVE"],
    );
    assert!(app.text(&["INFO", "persistence"]).contains("\nloading:1"));
    rescue.ok(&["AUTH", "rescue", "rescue"]);
    rescue.ok(&["ACL", "SETUSER", "rescue", ">another"]);
    rescue.ok(&["CONFIG", "SET", "loglevel", "verbose"]);
}

#[test]
fn during_a_full_sync_a_shared_user_only_steers_the_replica() {
    let primary = sharing(&[]);
    primary.ok(&["SET", "key", "value"]);
    let port = primary.port.to_string();
    // With `--replicaof` the endless load could begin before the server has answered its first `PING`.
    let replica = sharing(&[&FILE_USERS[..], &["--key-load-delay", "600000000"]].concat());
    replica.ok(&["REPLICAOF", "127.0.0.1", &port]);
    wait_on(&replica, || replica.info("master_sync_in_progress") == "1");
    let mut app = replica.client();
    app.ok(&["AUTH", "app", "secret"]);
    assert_changes_nothing(&mut app, &[]);
    app.ok(&["CLIENT", "UNPAUSE"]);
    app.ok(&["CONFIG", "SET", "masteruser", ""]);
    assert!(app.text(&["REPLICAOF", "127.0.0.1", &port]).starts_with("OK"));
}

#[test]
fn a_login_on_a_replica_with_an_old_snapshot_ends_with_the_sync() {
    for is_full in [false, true] {
        let primary = sharing(&[]);
        primary.ok(&["ACL", "SETUSER", "app", "on", ">old", "+ping"]);
        primary.ok(&["ACL", "SETUSER", "kept", "on", ">kept", "+ping"]);
        let mut replica = replica_of(&primary, &[]);
        replica.shutdown(&["SAVE"]);
        primary.ok(&["ACL", "SETUSER", "app", "resetpass", ">new"]);
        if is_full {
            primary.ok(&["CONFIG", "SET", "repl-backlog-size", "1"]);
            for _ in 0..40 {
                primary.ok(&["SET", "key", &"x".repeat(100_000)]);
            }
        }
        // A wrong login keeps the replica behind.
        let port = primary.port.to_string();
        replica.restart_with(&[&SHARING[..], &["--replicaof", "127.0.0.1", &port, "--masterauth", "x"]].concat());
        wait_on(&replica, || replica.info("loading") == "0");
        let [mut app, mut kept] = [(); 2].map(|()| replica.client());
        app.ok(&["AUTH", "app", "old"]);
        kept.ok(&["AUTH", "kept", "kept"]);
        replica.ok(&["CONFIG", "SET", "masterauth", ""]);
        catch_up(&replica, &primary);
        assert_eq!(primary.number("sync_full"), 1 + i64::from(is_full));
        assert!(app.is_closed(), "{is_full}");

        // A login that was valid outlasts its password, as in Redis.
        primary.ok(&["ACL", "SETUSER", "kept", "resetpass"]);
        catch_up(&replica, &primary);
        assert_eq!(kept.text(&["PING"]), "PONG");
    }
}

#[test]
fn in_a_quorum_replies_that_show_users_wait_only_for_uncommitted_changes_of_users() {
    let lines = [
        &["ACL", "GETUSER", "app"][..],
        &["ACL", "LIST"],
        &["ACL", "USERS"],
        &["ACL", "DRYRUN", "app", "PING"],
        &["SHARED", "LIST"],
    ];
    let group = Voters::start(&SHARING);
    let leader = &group.0[0];
    leader.ok(&["ACL", "SETUSER", "app", "on", ">secret"]);
    group.freeze_replicas();
    let (mut writer, mut deleter) = (leader.client(), leader.client());
    writer.send(&["SET", "key", "value"]);
    group.wait(|| leader.number("quorum_held_bytes") > 0);
    assert_eq!(users(leader).len(), 2);

    deleter.send(&["ACL", "DELUSER", "app"]);
    group.wait(|| !logs_in(leader, "app", "secret"));
    let mut readers = lines.map(|line| {
        let (mut reader, held) = (leader.client(), leader.number("quorum_held_bytes"));
        reader.send(line);
        group.wait(|| leader.number("quorum_held_bytes") > held);
        reader.set_limit(Duration::from_millis(20));
        assert!(reader.try_reply().is_err(), "{line:?} did not wait");
        reader
    });
    // What repairs a group needs no majority.
    leader.ok(&["CONFIG", "SET", "replicate-acl-local", "rescue"]);
    leader.ok(&["ACL", "SETUSER", "rescue", "on", ">rescue"]);
    assert!(logs_in(leader, "rescue", "rescue"));
    group.thaw_replicas();
    readers[0].set_limit(PATIENCE);
    assert_eq!(readers[0].reply(), resp::Value::Null);
}

#[test]
fn a_sentinels_name_protects_only_a_user_who_may_fail_over() {
    let server = sharing(&[]);
    for (right, is_protected) in [("+info", false), ("+replicaof", true), ("+slaveof", true)] {
        for change in [&["ACL", "SETUSER", "board", "off"][..], &["ACL", "DELUSER", "board"]] {
            server.ok(&["SHARED", "FORCE"]);
            server.ok(&["ACL", "SETUSER", "board", "reset", "on", ">board", "+client|setname", right]);
            let mut board = server.client();
            board.ok(&["AUTH", "board", "board"]);
            board.ok(&["CLIENT", "SETNAME", "sentinel-dashboard"]);
            let answer = flat(&server.call(change));
            assert_eq!(answer.contains("would lock out"), is_protected, "{right}: {answer}");
            assert_eq!(logs_in(&server, "board", "board"), is_protected);
        }
    }
}

#[test]
fn shared_needs_the_rights_and_the_names_of_the_commands_whose_work_it_does() {
    let server = sharing(&[]);
    server.ok(&["CONFIG", "SET", "timeout", "500"]);
    server.ok(&["ACL", "SETUSER", "narrow", "on", "nopass", "+shared"]);
    let mut narrow = server.client();
    narrow.ok(&["AUTH", "narrow", ""]);
    for line in [&["SHARED", "RESET", "timeout"][..], &["SHARED", "LIST"]] {
        assert!(narrow.text(line).starts_with("NOPERM Only a user who may run CONFIG"), "{line:?}");
    }
    assert_eq!(option(&server, "timeout"), "500");
    for name in ["", "secret-name"] {
        let renamed = sharing(&["--rename-command", "config", name]);
        assert!(renamed.text(&["SHARED", "RESET", "timeout"]).contains("CONFIG is renamed or disabled"));
    }
    let both = sharing(&["--rename-command", "config", "secret-name", "--rename-command", "shared", "other-name"]);
    assert_eq!(both.int(&["other-name", "RESET", "timeout"]), 0);
}

#[test]
fn a_former_primary_that_resumes_from_another_product_takes_changes_itself() {
    for product in crate::support::peer_products().into_iter().chain([Product::Ours]) {
        let first = sharing(&[]);
        first.ok(&["ACL", "SETUSER", "app", "on", ">secret"]);
        let second = Server::start(product, if product == Product::Ours { &SHARING[..] } else { &[] });
        second.follow(&first);
        first.ok(&["SET", "key", "value"]);
        second.wait_for_link();
        first.ok(&["SET", "key", "after"]);
        second.wait_for_offset_of(&first);
        wait_on(&first, || first.text(&["FAILOVER"]) == "OK");
        wait_on(&first, || first.info("role") == "slave" && first.info("master_link_status") == "up");
        assert_eq!([second.number("sync_full"), second.number("sync_partial_ok")], [0, 1]);
        if product == Product::Ours {
            assert!(first.text(&["ACL", "DELUSER", "app"]).starts_with("READONLY"));
            continue;
        }
        wait_on(&first, || first.call(&["ACL", "DELUSER", "app"]) == resp::Value::Int(1));
        first.ok(&["CONFIG", "SET", "timeout", "500"]);
        assert!(!logs_in(&first, "app", "secret") && first.info("shared_acl") == "0");
    }
}
