//! `rekindle init` and `rekindle group found`.

use crate::support::client::texts;
use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::system::System;
use crate::support::{Folder, PATIENCE, have, program, wait_until};
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A folder in which `init` runs. Names that end in `.group.test` resolve without DNS, and only `db1` to `db3` have an address.
struct Desk {
    folder: Folder,
    hosts: Folder,
    system: System,
}

impl Desk {
    fn new() -> Self {
        let hosts = Folder::new();
        (1..=3).for_each(|n| fs::write(hosts.file(&format!("db{n}.group.test")), format!("192.0.2.{n}")).unwrap());
        Self { folder: Folder::new(), hosts, system: System::new() }
    }

    fn run(&self, line: &str) -> Outcome {
        let mut command = Command::new(program());
        command.args(line.split(' ')).current_dir(self.folder.path()).env("REKINDLE_GROUP", "shop/admin");
        Running::start(command.envs(self.system.with("HOSTS", &self.hosts.file(""))), &self.hosts).finish()
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.folder.file(name)).unwrap()
    }
}

const INIT: &str = "init shop db1.group.test db2.group.test db3.group.test";

/// All files below a folder, by their paths from it.
fn files_in(root: &Path) -> BTreeMap<String, Vec<u8>> {
    let (mut files, mut paths): (_, Vec<PathBuf>) = (BTreeMap::new(), vec![root.into()]);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|entry| entry.unwrap().path()));
        } else {
            files.insert(path.strip_prefix(root).unwrap().display().to_string(), fs::read(path).unwrap());
        }
    }
    files
}

/// The files that are new, gone or different.
fn changes(before: &BTreeMap<String, Vec<u8>>, root: &Path) -> Vec<String> {
    let after = files_in(root);
    let gone = before.keys().filter(|name| !after.contains_key(*name));
    gone.chain(after.keys().filter(|name| before.get(*name) != after.get(*name))).cloned().collect()
}

/// Whether OpenSSL's strict check accepts a certificate for this purpose, with these further options.
fn is_accepted(authority: &str, certificate: &str, options: &str) -> bool {
    let mut verify = Command::new("openssl");
    verify.args(["verify", "-x509_strict", "-CAfile", authority]).args(options.split(' ')).arg(certificate);
    verify.output().unwrap().status.success()
}

#[test]
fn each_folder_has_only_the_secrets_that_its_machine_needs() {
    let desk = Desk::new();
    let outcome = desk.run(&format!("{INIT} --archive s3://backups/shop")).expect(0, &["rekindle group found"]);
    assert!(!outcome.printed.contains("Warning"), "{}", outcome.printed);
    let root = desk.folder.path().join("shop");
    let files = files_in(&root);
    let holders = |secret: &str| -> Vec<&str> {
        let secret = desk.read(&format!("shop/{secret}"));
        assert!(!outcome.printed.contains(secret.trim()));
        let holding = files.iter().filter(|(_, bytes)| String::from_utf8_lossy(bytes).contains(secret.trim()));
        let names: Vec<&str> = holding.map(|(name, _)| name.as_str()).collect();
        for name in &names {
            let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
            assert_eq!((mode(&root.join(name)), mode(root.join(name).parent().unwrap())), (0o600, 0o700), "{name}");
        }
        names
    };
    for secret in ["ca.key", "admin.password", "monitor.password"].map(|name| format!("admin/{name}")) {
        assert_eq!(holders(&secret), [&secret]);
    }
    assert_eq!(holders("admin/app.password"), ["admin/app.password", "app/app.password", "app/url"]);
    assert_eq!(holders("admin/archiver.password"), ["admin/archiver.password", "archiver/archiver.password"]);
    assert_eq!(holders("db1.group.test/server.key"), ["db1.group.test/server.key"]);
    assert_eq!((holders("admin/server.password").len(), holders("admin/admin.token").len()), (4, 4));
    let file = desk.read("shop/db2.group.test/rekindle.conf");
    let lines: Vec<&str> = file.lines().filter(|line| !line.starts_with('#')).collect();
    let group = "group shop db1.group.test db2.group.test db3.group.test";
    let options = ["group-secrets .", "maxmemory 45%", "auth-fallback-user app", "save \"\"", "dir /var/lib/rekindle"];
    assert_eq!(lines, [&[group, "group-machine db2.group.test"][..], &options].concat());
    // This is the longest file that init writes.
    assert!(fs::read_to_string(Shop::init(3, &["--no-tls"]).file(0, "rekindle.conf")).unwrap().lines().count() <= 13);
}

#[test]
fn git_stages_no_file_that_init_has_written_inside_a_checkout() {
    if !have("git") {
        return;
    }
    let desk = Desk::new();
    let git = |words: &[&str]| {
        let mut command = Command::new("git");
        command.env_clear().env("PATH", std::env::var_os("PATH").unwrap()).current_dir(desk.folder.path());
        let output = command.args(words).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    git(&["init"]);
    desk.run(&format!("{INIT} --archive s3://backups/shop")).expect(0, &[]);

    // A folder that is written later, and one that the operator has moved.
    fs::remove_dir_all(desk.folder.file("shop/app")).unwrap();
    desk.run("init --renew").expect(0, &["shop/app"]);
    fs::rename(desk.folder.file("shop/admin"), desk.folder.file("operator")).unwrap();
    fs::write(desk.folder.file("shop/notes.txt"), "the operator's own file").unwrap();

    git(&["add", "."]);
    assert_eq!(git(&["ls-files"]), "shop/notes.txt\n");
}

#[test]
fn certificates_pass_strict_checks_for_their_own_names_only() {
    if !have("openssl") {
        return;
    }
    let desk = Desk::new();
    desk.run("init shop db1.group.test 192.0.2.7 [2001:db8::1]:7000 --address db.group.test:443").expect(0, &[]);
    let authority = desk.folder.file("shop/admin/ca.crt");
    for (folder, options, is_valid) in [
        ("db1.group.test", "-purpose sslserver -verify_hostname db1.group.test", true),
        ("db1.group.test", "-purpose sslserver -verify_hostname db.group.test", true),
        ("db1.group.test", "-purpose sslclient", true),
        ("db1.group.test", "-verify_hostname db2.group.test", false),
        ("192.0.2.7", "-verify_ip 192.0.2.7", true),
        ("192.0.2.7", "-verify_ip 192.0.2.8", false),
        ("2001_db8__1-7000", "-verify_ip 2001:db8::1", true),
    ] {
        let certificate = desk.folder.file(&format!("shop/{folder}/server.crt"));
        assert_eq!(is_accepted(&authority, &certificate, options), is_valid, "{folder}: {options}");
    }
}

#[test]
fn prometheus_accepts_the_scrape_configuration() {
    if !have("promtool") {
        return;
    }
    for flags in [&[][..], &["--no-tls"]] {
        let shop = Shop::init(3, flags);
        let mut check = Command::new("promtool");
        Running::start(check.args(["check", "config", &shop.admin_file("prometheus.yml")]), &shop.folder)
            .finish()
            .expect(0, &["1 rule files found", "rekindle-rules.yml"]);
        let text = shop.read("prometheus.yml");
        assert!((0..3).all(|machine| text.contains(&format!("\"127.0.0.1:{}\"", shop.port(machine) + 2))), "{text}");
        assert_eq!(text.contains("scheme: https"), flags.is_empty());
    }
}

#[test]
fn bad_input_is_named_and_nothing_is_written() {
    let desk = Desk::new();
    for (words, cause) in [
        ("shop db1,db2,db3", "'db1,db2,db3' is no machine"),
        ("shop 192.0.2.1 192.0.2 192.0.2.3", "'192.0.2' is no machine"),
        ("shop db1 db2:65535 db3", "'db2:65535' is no machine: its port"),
        ("shop db1 db2 DB1:6379", "db1 is named twice"),
        ("db1 db2 db3", "db1 has only db2 and db3. The first word is the group's name"),
        ("shop db1 db2 db3 db4", "db1, db2, db3 and db4 are 4 machines, and an even number"),
        ("shop db1 db2 db1:6381", "db1 and db1:6381 are on one host and need the same port"),
        ("shop localhost 127.0.0.1 127.0.0.2", "localhost and 127.0.0.1 are on one host"),
        ("shop db1 db2 127.0.0.1", "db1 could not reach 127.0.0.1"),
        ("shop db1 db2 admin", "the machine admin would share its directory"),
        ("shop db1 db2:7000 db2-7000", "would share the directory db2-7000"),
        ("../shop db1 db2 db3", "'../shop' cannot be the group's name"),
        (".. db1 db2 db3", "'..' cannot be the group's name"),
        ("192.0.2.1 db1 db2 db3", "it is an address"),
        ("shop db1 db2 db3 --address https://db", "--address takes one NAME"),
        ("shop db1 db2 db3 --archive gs://bucket", "--archive takes a directory or s3://"),
        ("shop db1 db2 db3 --data-dir data", "--data-dir needs an absolute path"),
        ("shop --renew", "shop/admin is no admin directory"),
    ] {
        desk.run(&format!("init {words}")).expect(1, &[cause]);
        assert_eq!(fs::read_dir(desk.folder.path()).unwrap().count(), 0, "{words}");
    }
}

#[test]
fn a_name_that_does_not_resolve_is_a_warning_of_init_and_an_error_of_found() {
    let desk = Desk::new();
    let unknown = "the name bd3.group.test does not resolve here";
    desk.run("init shop bd1.group.test bd2.group.test bd3.group.test").expect(0, &[&format!("Warning: {unknown}")]);
    desk.run("group found --timeout 1").expect(1, &[unknown, "Nothing was changed"]);
}

#[test]
fn no_secret_is_overwritten_and_a_renewal_changes_only_the_certificates() {
    let desk = Desk::new();
    desk.run(&format!("{INIT} --days 1")).expect(0, &[]);
    let (root, before) = (desk.folder.path(), files_in(desk.folder.path()));
    desk.run(INIT).expect(1, &["never overwrites", "--renew"]);
    assert_eq!(changes(&before, root), [""; 0]);

    desk.run("init shop --renew").expect(0, &["valid for 365 days"]);
    assert_eq!(changes(&before, root), [1, 2, 3].map(|n| format!("shop/db{n}.group.test/server.crt")));

    // The authority would end before these certificates. Applications that still have its old certificate must accept them.
    fs::copy(desk.folder.file("shop/admin/ca.crt"), desk.hosts.file("old.crt")).unwrap();
    fs::remove_dir_all(desk.folder.file("shop/db3.group.test")).unwrap();
    desk.run("init --renew --days 5000 --address db.group.test")
        .expect(0, &["renewed too", "The key of db3.group.test"]);
    let keys: Vec<String> = changes(&before, root).into_iter().filter(|name| !name.ends_with(".crt")).collect();
    assert_eq!(keys, ["shop/admin/group.conf", "shop/admin/haproxy.cfg", "shop/db3.group.test/server.key"]);
    if have("openssl") {
        let certificate = desk.folder.file("shop/db3.group.test/server.crt");
        assert!(is_accepted(&desk.hosts.file("old.crt"), &certificate, "-verify_hostname db.group.test"));
        let later = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() + 4999 * 86_400;
        assert!(is_accepted(&desk.folder.file("shop/admin/ca.crt"), &certificate, &format!("-attime {later}")));
    }
}

#[test]
fn the_founded_group_serves_the_application_through_each_machine_and_nobody_else() {
    let mut shop = Shop::init(3, &[]);
    let configuration = fs::read(shop.file(1, "rekindle.conf")).unwrap();
    shop.start(&[0, 1, 2]);
    let [one, two, three] = [0, 1, 2].map(|machine| shop.host(machine));
    let line = format!("Founded shop with {one}, {two} and {three}. The application's URL is in shop/app/url.\n");
    shop.run(&["group", "found"]).expect(0, &[&line]);
    assert_eq!(
        shop.read("app.url"),
        format!("rediss://app:{}@127.0.0.1:{}", shop.read("app.password"), shop.port(0) + 1)
    );
    for machine in 0..3 {
        wait_until(PATIENCE, || {
            shop.connect(shop.port(machine) + 1, "app").is_ok_and(|mut app| app.text(&["SET", "k", "v"]) == "OK")
        });
    }
    let mut client = shop.admin(0);
    client.call(&["RESET"]);
    assert!(client.text(&["GET", "k"]).starts_with("NOAUTH"));
    assert_eq!(fs::read(shop.file(1, "rekindle.conf")).unwrap(), configuration);
}

#[test]
fn found_names_each_machine_that_is_not_right_and_changes_nothing() {
    let mut shop = Shop::init(5, &[]);
    shop.start(&[0]);
    // Machine 1 is down. Machine 2 has the folder of machine 1, and machine 3 has a certificate of another group.
    let text = fs::read_to_string(shop.file(1, "rekindle.conf")).unwrap();
    fs::write(shop.file(2, "rekindle.conf"), format!("{text}tls-port {}\n", shop.port(2))).unwrap();
    shop.start(&[2]);
    let other = Shop::init(3, &[]);
    for name in ["server.crt", "server.key"] {
        fs::copy(other.file(0, name), shop.file(3, name)).unwrap();
    }
    shop.launch(3);
    shop.expect_log(3, "Ready to accept");
    // The certificate of machine 4 was made two days ago, for one day.
    let (system, clock) = (System::new(), shop.folder.file("clock"));
    fs::write(&clock, "-172800").unwrap();
    let certificates = [0, 1, 2, 3]
        .map(|machine| (shop.file(machine, "server.crt"), fs::read(shop.file(machine, "server.crt")).unwrap()));
    let mut renew = shop.command(&["init", "--renew", "--days", "1"]);
    Running::start(renew.envs(system.with("CLOCK_ERROR", &clock)), &shop.folder).finish().expect(0, &[]);
    certificates.iter().for_each(|(path, bytes)| fs::write(path, bytes).unwrap());

    let causes = [
        format!("{} refuses connections on port {}", shop.host(1), shop.port(1)),
        format!("the server at {} runs from the directory of {}", shop.host(2), shop.host(1)),
        format!("the certificate of {} is from another CA", shop.host(3)),
        format!("the certificate of {} has expired", shop.host(4)),
    ];
    shop.run(&["group", "found", "--timeout", "1"]).expect(1, &causes.each_ref().map(String::as_str));
    assert_eq!([0, 2].map(|machine| shop.info(machine, "role")), ["master", "master"]);
    assert!(!fs::exists(shop.admin_file("app.url")).unwrap());
}

#[test]
fn found_finishes_an_interrupted_founding_and_never_brings_a_deleted_user_back() {
    let mut shop = Shop::init(3, &["--no-tls", "--address", "db.group.test:7000"]);
    shop.options = ["--admin-port", "0"].map(String::from).into();
    let unfounded = shop.read("group.conf");
    shop.start(&[0, 1, 2]);
    shop.run(&["group", "failover"]).expect(1, &["shop is not founded yet. Run rekindle group found"]);
    // The first run was killed after its first command.
    shop.admin(1).ok(&["REPLICAOF", "127.0.0.1", &shop.port(0).to_string()]);
    let closed = format!("port {} of 127.0.0.1, which is for monitoring, is closed", shop.port(2) + 2);
    shop.run(&["group", "found"]).expect(0, &[&closed]);
    assert_eq!(shop.read("app.url"), format!("redis://app:{}@db.group.test:7000", shop.read("app.password")));
    let users = |shop: &Shop| {
        let mut users = texts(&shop.admin(shop.primary()).call(&["ACL", "USERS"]));
        users.sort();
        users.join(" ")
    };
    assert_eq!(users(&shop), "admin app archiver default monitor proxy server");

    shop.admin(shop.primary()).call(&["ACL", "DELUSER", "monitor"]);
    shop.run(&["group", "found"]).expect(1, &["shop is founded already"]);
    // This run was killed before its last step.
    fs::write(shop.admin_file("group.conf"), &unfounded).unwrap();
    shop.run(&["group", "found"]).expect(0, &["Founded shop"]);
    assert_eq!(users(&shop), "admin app archiver default proxy server");
    shop.admin(shop.primary()).call(&["ACL", "DELUSER", "app", "archiver"]);
    shop.run(&["group", "found"]).expect(1, &["shop is founded already"]);
    assert_eq!(users(&shop), "admin default proxy server");

    // One machine with data is enough to refuse, although the others are empty.
    (1..3).for_each(|machine| shop.lose_disk(machine));
    shop.start(&[1, 2]);
    shop.run(&["group", "found"]).expect(1, &["shop is founded already"]);
    // After the loss of all disks, the group is a new one.
    (0..3).for_each(|machine| shop.lose_disk(machine));
    shop.found();
    assert_eq!(users(&shop), "admin app archiver default monitor proxy server");
}

#[test]
fn zones_go_into_the_machines_files_and_are_checked_first() {
    let desk = Desk::new();
    for (zones, cause) in [("a,b", "2 zones for 3 hosts"), ("a,,c", "cannot be a zone"), ("a,b,c#", "'c#' cannot be")] {
        desk.run(&format!("{INIT} --zones {zones}")).expect(1, &[cause]);
        assert!(files_in(desk.folder.path()).is_empty());
    }
    desk.run(&format!("{INIT} --zones east,west,east")).expect(0, &["the loss of the zone east would stop the group"]);
    for (machine, zone) in [(1, "east"), (2, "west"), (3, "east")] {
        let text = desk.read(&format!("shop/db{machine}.group.test/rekindle.conf"));
        assert!(text.contains(&format!("\navailability-zone {zone}\n")), "{text}");
    }
}
