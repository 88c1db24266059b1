//! Passwords in files: a rotation under load, a password that is refused, and files that are unusable.

use crate::support::client::text;
use crate::support::groups::replicas::start_following;
use crate::support::groups::voters::Voters;
use crate::support::load::{Load, Pace};
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{Client, Folder, PATIENCE, Product, Server, free_port, holds_within, ours, redis, wait_until};
use std::fs;

const OLD: &str = "first-s3cret";
const NEW: &str = "second-s3cret";

/// A password file as Kubernetes mounts it: behind a link to a folder, which is swapped.
struct Secret {
    folder: Folder,
    path: String,
}

impl Secret {
    fn new(password: &str) -> Self {
        let folder = Folder::new();
        let secret = Self { path: folder.file("password"), folder };
        std::os::unix::fs::symlink("data/password", &secret.path).unwrap();
        secret.swap(password);
        secret
    }

    fn swap(&self, password: &str) {
        fs::create_dir(self.folder.file(password)).unwrap();
        fs::write(self.folder.file(&format!("{password}/password")), format!("{password}\n")).unwrap();
        std::os::unix::fs::symlink(password, self.folder.file("next")).unwrap();
        fs::rename(self.folder.file("next"), self.folder.file("data")).unwrap();
    }
}

/// Clients log in as `default`, and the group's own links as `link`.
fn member(more: &[&str]) -> Server {
    let user = format!("--user link on >{OLD} allkeys allchannels +@all");
    ours(&[&["--requirepass", "admin", "--replicate-acl", "yes", "--masteruser", "link", &user], more].concat())
}

fn group(replicas: usize, options: &[&str]) -> Group {
    Group::start_each(replicas, || member(options))
}

fn add_new(server: &Server) {
    server.ok(&["ACL", "SETUSER", "link", &format!(">{NEW}")]);
}

fn remove_old(server: &Server) -> String {
    server.text(&["ACL", "SETUSER", "link", &format!("<{OLD}")])
}

#[track_caller]
fn wait_to_remove_old(server: &Server) {
    assert!(holds_within(PATIENCE, || remove_old(server) == "OK"), "{}\n{}", remove_old(server), server.log());
}

fn syncs(primary: &Server) -> [i64; 2] {
    ["sync_full", "sync_partial_ok"].map(|field| primary.number(field))
}

fn client(port: u16) -> Client {
    let mut client = Client::tcp(port).unwrap();
    client.ok(&["AUTH", "admin"]);
    client
}

/// Counts up through some ports, on lasting connections and on new ones. Any other reply than the next number ends it.
fn count_up(ports: Vec<u16>) -> Load {
    let mut lasting: Vec<Client> = ports.iter().map(|port| client(*port)).collect();
    let mut count = 0;
    let load = Load::start(Pace::PauseMs(5), move |_| {
        for (old, port) in lasting.iter_mut().zip(&ports) {
            for client in [old, &mut client(*port)] {
                count += 1;
                assert_eq!(client.call(&["INCR", "count"]), resp::Value::Int(count));
                assert_eq!(text(&client.call(&["GET", "count"])), count.to_string());
            }
        }
        Ok(2 * ports.len() as u64)
    });

    load.wait_for_more(20);
    load
}

/// Stops [`count_up`] after some more writes, and returns its last number.
fn last_count(load: Load) -> String {
    load.wait_for_more(20);
    load.stop().writes.to_string()
}

#[test]
fn a_rotation_under_sentinels_gives_no_error_and_a_failover_follows() {
    let secret = Secret::new(OLD);
    let mut group = group(2, &["--masterauth-file", &secret.path]);
    let logins = format!(
        "requirepass admin\nuser link on >{OLD} allchannels +@all\nsentinel failover-timeout {NAME} 3000\n\
         sentinel auth-user {NAME} link\nsentinel auth-pass-file {NAME} {0}\n\
         sentinel sentinel-user link\nsentinel sentinel-pass-file {0}\n",
        secret.path
    );
    let sentinels = [(); 3].map(|()| Sentinel::start(Product::Ours, &group.watched(2, 60_000, &logins)));
    sentinels.iter().for_each(Sentinel::hurry);
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
    let primary = &group.0[0];
    // Now even the shortest loss of a link is an error for the clients.
    primary.ok(&["CONFIG", "SET", "min-replicas-to-write", "2", "min-replicas-max-lag", "60"]);
    let load = count_up(vec![primary.port]);
    let before = syncs(primary);

    add_new(primary);
    sentinels.iter().for_each(|sentinel| add_new(sentinel));
    assert!(remove_old(primary).contains("would lock out"));
    secret.swap(NEW);
    wait_to_remove_old(primary);
    for sentinel in &sentinels {
        sentinel.expect_log("Logged in to sentinel");
        assert_eq!(remove_old(sentinel), "OK");
    }
    let count = last_count(load);
    assert_eq!(syncs(primary), before);

    group.0[1..].iter().for_each(|replica| replica.wait_for_offset_of(primary));
    let old_port = primary.port;
    group.0[0].kill();
    // Every link of the failover has to log in anew.
    for server in group.0[1..].iter().chain(sentinels.iter().map(|sentinel| &**sentinel)) {
        server.call(&["CLIENT", "KILL", "USER", "link"]);
    }
    sentinels.iter().for_each(|sentinel| sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "1000"]));
    let new = group.number_of(sentinels[0].wait_for_switch_from(old_port));
    wait_until(PATIENCE, || group.0[new].info("connected_slaves") == "1");
    assert_eq!(group.0[new].text(&["GET", "count"]), count);
    for sentinel in &sentinels {
        let (file, log) = (sentinel.file(), sentinel.log());
        assert!(
            file.contains(&format!("auth-pass-file {NAME} {}", secret.path)) && file.contains("sentinel-pass-file")
        );
        assert!(!file.contains(NEW) && !log.contains("s3cret"), "{file}\n{log}");
    }
}

#[test]
fn a_rotation_in_a_quorum_gives_no_error_through_primary_port_and_a_failover_follows() {
    let (secret, ports) = (Secret::new(OLD), [(); 3].map(|()| free_port()));
    let options = Voters::options(&["--masterauth-file", &secret.path]);
    let mut voters = Voters(start_following(3, |number, role| {
        member(&[&options[..], &["--primary-port", &ports[number].to_string()], role].concat())
    }));
    voters.found();
    let primary = &voters.0[0];
    let load = count_up(ports.into());
    let before = syncs(primary);

    add_new(primary);
    assert!(remove_old(primary).contains("would lock out"));
    secret.swap(NEW);
    wait_to_remove_old(primary);
    let count = last_count(load);
    assert_eq!(syncs(primary), before);

    voters.0[0].kill();
    for voter in &voters.0[1..] {
        voter.call(&["CLIENT", "KILL", "USER", "link"]);
        voter.ok(&["CONFIG", "SET", "quorum-failover-after", "1000"]);
    }
    for port in &ports[1..] {
        voters.wait(|| {
            let mut session = Client::tcp(*port).unwrap();
            let reply =
                session.try_call(&["AUTH", "admin"]).and_then(|_| session.try_call(&["GETSET", "count", &count]));
            reply.is_ok_and(|reply| text(&reply) == count)
        });
    }
}

#[test]
fn a_link_keeps_its_login_until_the_new_password_works() {
    let secret = Secret::new(OLD);
    let group = group(1, &["--masterauth-file", &secret.path]);
    let logins = format!("sentinel auth-user {NAME} link\nsentinel auth-pass-file {NAME} {}\n", secret.path);
    let sentinel = Sentinel::start(Product::Ours, &group.watched(1, 60_000, &logins));
    sentinel.wait_to_know(1, 0);
    let (primary, replica, before) = (&group.0[0], &group.0[1], syncs(&group.0[0]));

    secret.swap(NEW);
    replica.expect_log("The new login does not work on the MASTER: WRONGPASS");
    sentinel.expect_log("AUTH was refused by master");
    primary.ok(&["SET", "key", "value"]);
    replica.wait_for_offset_of(primary);
    assert_eq!(sentinel.primary("flags"), "master");
    assert!(remove_old(primary).contains("would lock out"));

    add_new(primary);
    wait_to_remove_old(primary);
    assert_eq!(syncs(primary), before);
}

#[test]
fn under_shared_users_a_link_follows_masteruser_and_masterauth() {
    let group = group(1, &["--masterauth", OLD]);
    let (primary, before) = (&group.0[0], syncs(&group.0[0]));
    primary.ok(&["ACL", "SETUSER", "other", "on", &format!(">{NEW}"), "+psync", "+replconf", "+ping"]);
    group.0[1].ok(&["CONFIG", "SET", "masteruser", "other", "masterauth", NEW]);
    wait_until(PATIENCE, || primary.text(&["CLIENT", "LIST", "TYPE", "replica"]).contains("user=other"));
    assert_eq!(primary.int(&["ACL", "DELUSER", "link"]), 1);
    group.0[1].wait_for_offset_of(primary);
    assert_eq!(syncs(primary), before);
}

#[test]
fn an_open_group_gets_its_first_password_without_losing_a_link() {
    let group = Group::start(Product::Ours, 1, &["--replicate-acl", "yes"]);
    let (primary, before) = (&group.0[0], syncs(&group.0[0]));
    assert!(primary.text(&["CONFIG", "SET", "requirepass", NEW]).contains("would lock out"));
    group.0[1].ok(&["CONFIG", "SET", "masterauth", NEW]);
    wait_until(PATIENCE, || primary.text(&["CONFIG", "SET", "requirepass", NEW]) == "OK");
    assert_eq!(syncs(primary), before);
}

#[test]
fn a_replica_of_redis_logs_in_again_with_a_partial_resync() {
    let Some(primary) = redis(&["--requirepass", OLD]) else { return };
    let secret = Secret::new(OLD);
    let replica = ours(&["--masterauth-file", &secret.path]);
    replica.follow(&primary);
    replica.wait_for_link();
    primary.ok(&["ACL", "SETUSER", "default", &format!(">{NEW}")]);
    secret.swap(NEW);
    wait_until(PATIENCE, || syncs(&primary) == [1, 1]);
    replica.wait_for_link();
}

#[test]
fn an_unusable_file_is_logged_with_its_cause_and_the_last_password_stays() {
    let (primary, folder) = (ours(&["--requirepass", OLD]), Folder::new());
    let (path, next) = (folder.file("password"), folder.file("next"));
    let replica = ours(&["--masterauth-file", &path, "--replicaof", "127.0.0.1", &primary.port.to_string()]);
    let expect = |cause: &str| replica.expect_log(&format!("Can't use the password file {path}: {cause}"));
    let put = |bytes: &[u8]| {
        fs::write(&next, bytes).unwrap();
        fs::rename(&next, &path).unwrap();
    };
    expect("No such file");
    put(OLD.as_bytes());
    replica.wait_for_link();

    for (bytes, cause) in [(&b"\n"[..], "it is empty"), (b"s3cret\xff", "it is not UTF-8")] {
        put(bytes);
        expect(cause);
    }
    put("s3cret".repeat(1000).as_bytes());
    expect("it has more than 4096 bytes");
    // Unlike a mode, a loop of links makes the file unreadable for root too.
    std::os::unix::fs::symlink(&path, &next).unwrap();
    fs::rename(&next, &path).unwrap();
    expect("Too many levels");
    rustix::fs::mkfifoat(rustix::fs::CWD, &next, rustix::fs::Mode::RWXU).unwrap();
    fs::rename(&next, &path).unwrap();
    expect("it is not a regular file. Its last password stays in use");

    assert_eq!(primary.int(&["CLIENT", "KILL", "TYPE", "replica"]), 1);
    wait_until(PATIENCE, || primary.number("sync_partial_ok") == 1);
    let log = replica.expect_log("not a regular file");
    assert!(!log.contains("s3cret") && log.matches("not a regular file").count() == 1, "{log}");
}

#[test]
fn a_password_and_its_file_exclude_each_other() {
    let secret = Secret::new(OLD);
    for option in ["masterauth", "sentinel-hint-pass"] {
        let (file, conflict) = (format!("{option}-file"), format!("{option} and {option}-file cannot both be set"));
        let mut server =
            Server::prepare(Product::Ours, &[&format!("--{file}"), &secret.path, &format!("--{option}"), NEW]);
        assert!(
            !server.launch() && server.log().contains(&conflict) && !server.log().contains(NEW),
            "{}",
            server.log()
        );

        let server = ours(&["--enable-protected-configs", "yes", &format!("--{option}"), NEW]);
        assert!(server.text(&["CONFIG", "SET", &file, &secret.path]).contains(&conflict));
        server.ok(&["CONFIG", "SET", &file, &secret.path, option, ""]);
        assert!(server.text(&["CONFIG", "SET", option, NEW]).contains(&conflict));
    }
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", free_port());
    for (option, name) in [("auth-pass", NAME), ("sentinel-pass", "")] {
        let lines = format!("{monitor}sentinel {option}-file {name} {}\nsentinel {option} {name} {NEW}\n", secret.path);
        let mut sentinel = Sentinel::prepare(Product::Ours, &lines);
        assert!(!sentinel.launch());
        let log = sentinel.log();
        assert!(log.contains(&format!("{option} and {option}-file cannot both be set")) && !log.contains(NEW), "{log}");
    }
}

#[test]
fn a_client_names_a_password_file_only_where_that_is_allowed() {
    let (secret, primary) = (Secret::new(OLD), ours(&["--requirepass", OLD]));
    for option in ["masterauth-file", "sentinel-hint-pass-file"] {
        assert!(primary.text(&["CONFIG", "SET", option, &secret.path]).contains("protected config"));
    }
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 1\nsentinel auth-pass {NAME} wrong\n", primary.port);
    let set = ["SENTINEL", "SET", NAME, "auth-pass-file", &secret.path, "auth-pass", ""];
    let config_set = ["SENTINEL", "CONFIG", "SET", "sentinel-pass-file", &secret.path];
    let strict = Sentinel::start(Product::Ours, &monitor);
    assert!(strict.text(&set).contains("denied") && strict.text(&config_set).contains("denied"));

    let lenient = Sentinel::start(Product::Ours, &format!("{monitor}sentinel deny-scripts-reconfig no\n"));
    assert!(lenient.text(&set[..5]).contains("cannot both be set"));
    lenient.ok(&set);
    lenient.ok(&config_set);
    assert!(lenient.text(&["SENTINEL", "CONFIG", "SET", "sentinel-pass", NEW]).contains("cannot both be set"));
    wait_until(PATIENCE, || lenient.primary("runid") == primary.info("run_id"));
    assert!(!lenient.file().contains(OLD) && !lenient.file().contains("wrong"), "{}", lenient.file());
}

#[test]
fn config_rewrite_writes_the_path_and_not_the_password() {
    let secret = Secret::new(OLD);
    let file = secret.folder.file("redis.conf");
    fs::write(&file, "").unwrap();
    let server = ours(&[&file, "--masterauth-file", &secret.path, "--sentinel-hint-pass-file", &secret.path]);
    let primary = ours(&["--requirepass", OLD]);
    server.follow(&primary);
    server.wait_for_link();
    server.ok(&["CONFIG", "REWRITE"]);
    let written = fs::read_to_string(&file).unwrap();
    assert!(written.matches(&secret.path).count() == 2 && !written.contains(OLD), "{written}");
}

#[test]
fn a_password_file_may_end_in_any_line_breaks() {
    let (primary, folder) = (ours(&["--requirepass", "secret"]), Folder::new());
    fs::write(folder.file("password"), "secret\r\n\r\n").unwrap();
    let replica = ours(&["--masterauth-file", &folder.file("password")]);
    replica.follow(&primary);
    replica.wait_for_link();
}
