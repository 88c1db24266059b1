//! The group is the truth about its machines, and an admin folder is a copy that may be old, lost or leaked.

use crate::support::client::{Client, texts};
use crate::support::groups::shop::{Outcome, Running, Shop};
use crate::support::load::{Failure, Load, Pace, acknowledgement};
use crate::support::{PATIENCE, have, ours, wait_until};
use std::fs;
use std::process::Command;
use std::sync::{Arc, Mutex};

/// Copies the admin folder alone to `NAME/admin`, as a colleague would have it.
fn copy_admin(shop: &Shop, name: &str) {
    fs::create_dir(shop.folder.file(name)).unwrap();
    assert!(
        Command::new("cp")
            .args(["-a", &shop.admin_file(""), &shop.folder.file(&format!("{name}/admin"))])
            .status()
            .unwrap()
            .success()
    );
}

#[track_caller]
fn run_from(shop: &Shop, name: &str, args: &[&str]) -> Outcome {
    Running::start(shop.command(args).env("REKINDLE_GROUP", format!("{name}/admin")), &shop.folder).finish()
}

/// Adds a machine with these flags. `prepare` runs when its folder is ready, and before its server starts.
#[track_caller]
fn add(shop: &mut Shop, machine: usize, flags: &[&str], prepare: impl FnOnce(&Shop)) -> Outcome {
    let adding = shop.spawn(&[&["group", "add", &shop.host(machine)], flags].concat());
    adding.wait_for("Prepared");
    prepare(shop);
    shop.start(&[machine]);
    adding.finish()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn an_old_copy_of_the_admin_folder_finds_renews_and_recovers_the_machines_that_it_does_not_list() {
    let mut shop = Shop::founded(3, &[]);
    ["old", "older", "oldest"].iter().for_each(|name| copy_admin(&shop, name));
    let (far, host) = shop.reserve();
    add(&mut shop, far, &["--site", "far", "--zones", "moon"], |_| {}).expect(0, &["is a standby in far"]);
    let port = shop.port(far).to_string();
    run_from(&shop, "old", &["cli", "-p", &port, "acl", "whoami"]).expect(0, &["admin"]);
    run_from(&shop, "old", &["group"]).expect(1, &[&format!("folder-outdated {host}")]);

    run_from(&shop, "old", &["init", "--renew"]).expect(0, &[&format!("and {host}, valid for")]);
    let written = fs::read_to_string(shop.folder.file(&format!("old/127.0.0.1-{port}/rekindle.conf"))).unwrap();
    assert!(written.contains("\navailability-zone moon\nsite far\n"), "{written}");
    assert!(!run_from(&shop, "old", &["group"]).printed.contains("folder-outdated"));

    shop.app(0).ok(&["SET", "k", "v"]);
    wait_until(PATIENCE, || shop.admin(far).call(&["GET", "k"]).as_bytes() == Some(b"v"));
    (0..3).for_each(|machine| shop.kill(machine));
    // Without an answer, no configuration file is written that would lack a site or a zone.
    run_from(&shop, "older", &["init", "--renew"]).expect(1, &["is unchecked", "no rekindle.conf was written"]);
    assert!(!fs::exists(shop.folder.file(&format!("older/127.0.0.1-{}/rekindle.conf", shop.port(0)))).unwrap());
    run_from(&shop, "older", &["group", "recover", "--yes", "--timeout", "1"])
        .expect(1, &["name a machine that it lacks"]);
    run_from(&shop, "older", &["group", "recover", &host, "--yes"]).expect(0, &["far is the active site now"]);
    run_from(&shop, "older", &["cli", "get", "k"]).expect(0, &["v"]);
    run_from(&shop, "oldest", &["cli", "-p", &port, "get", "k"]).expect(0, &["v"]);
    // A listed machine that returns leads to a primary which the folder does not list.
    shop.start(&[0]);
    wait_until(PATIENCE, || run_from(&shop, "oldest", &["cli", "set", "k", "later"]).printed.contains("OK"));
}

#[test]
fn a_copy_from_before_the_founding_writes_no_file_without_its_zone() {
    let mut shop = Shop::init(3, &["--zones", "a,b,c"]);
    copy_admin(&shop, "backup");
    let file = shop.folder.file(&format!("backup/127.0.0.1-{}/rekindle.conf", shop.port(1)));

    run_from(&shop, "backup", &["init", "--renew"]).expect(1, &["is unchecked", "no rekindle.conf was written"]);
    assert!(!fs::exists(&file).unwrap());

    shop.found();
    run_from(&shop, "backup", &["init", "--renew"]).expect(0, &[]);
    assert!(fs::read_to_string(&file).unwrap().contains("\navailability-zone b\n"));
}

#[test]
fn a_server_outside_a_founded_group_gets_no_password_of_its_folder() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let other = ours(&[]);
    other.ok(&["ACL", "SETUSER", "admin", "on", "nopass", "allcommands"]);
    shop.run(&["cli", "-p", &other.port.to_string(), "acl", "whoami"]).expect(0, &["default"]);
    let host = format!("127.0.0.1:{}", other.port);
    other.ok(&["SET", "k", "v"]);
    shop.run(&["migrate", &host, "--by-copy", "--yes"]).expect(0, &["Point all clients at the URL in shop/app/url"]);
}

#[test]
fn a_new_address_leaves_the_old_one_in_the_certificates_until_the_operator_drops_it() {
    if !have("openssl") {
        return;
    }
    let shop = Shop::init(3, &["--address", "old.example.com"]);
    let names = || {
        let mut openssl = Command::new("openssl");
        let output =
            openssl.args(["x509", "-noout", "-ext", "subjectAltName", "-in", &shop.file(1, "server.crt")]).output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        ["old.example.com", "new.example.com"].map(|name| text.contains(name))
    };
    for flags in [&["--address", "new.example.com"][..], &[]] {
        shop.run(&[&["init", "--renew"], flags].concat())
            .expect(0, &["still name old.example.com", "former-addresses"]);
        assert_eq!(names(), [true, true]);
    }
    fs::write(shop.admin_file("former-addresses"), "").unwrap();
    shop.run(&["init", "--renew"]).expect(0, &[]);
    assert_eq!(names(), [false, true]);
}

#[test]
fn a_machine_under_a_used_name_gets_the_present_secrets_and_its_other_options_are_named() {
    let mut shop = Shop::init(3, &[]);
    (0..3).for_each(|machine| fs::write(shop.file(machine, "local.conf"), "hz 25\n").unwrap());
    shop.found();
    let (machine, host) = shop.reserve();
    let outcome = add(&mut shop, machine, &[], |_| {}).expect(0, &[]);
    let difference = format!("{host} differs from the other machines in hz (\"10\" instead of \"25\"). If");
    assert!(outcome.printed.contains(&difference), "{}", outcome.printed);
    shop.run(&["group", "remove", &host]).expect(0, &[]);
    shop.lose_disk(machine);

    // The machine has left with its key and the servers' password, which is then changed.
    let old_key = fs::read(shop.file(machine, "server.key")).unwrap();
    for other in 0..3 {
        fs::write(shop.file(other, "server.password"), "next\n").unwrap();
        let mut admin = shop.admin(other);
        admin.ok(&["SHARED", "FORCE"]);
        admin.ok(&["ACL", "SETUSER", "server", "resetpass", ">next"]);
    }
    shop.run(&["group", "add", &host]).expect(1, &["refuses the server.password of this admin directory"]);
    copy_admin(&shop, "old");
    run_from(&shop, "old", &["init", "--renew"]).expect(1, &["refuses the server.password of this admin directory"]);
    fs::write(shop.admin_file("server.password"), "next\n").unwrap();
    let own_options = |shop: &Shop| fs::write(shop.file(machine, "local.conf"), "hz 25\n").unwrap();
    assert!(!add(&mut shop, machine, &[], own_options).expect(0, &["has caught up"]).printed.contains("differs"));
    assert_eq!(fs::read_to_string(shop.file(machine, "server.password")).unwrap(), "next\n");
    assert_ne!(fs::read(shop.file(machine, "server.key")).unwrap(), old_key);
    shop.run(&["init", "--renew"]).expect(0, &[]);
    assert!((0..4).all(|machine| fs::read(shop.file(machine, "local.conf")).unwrap() == b"hz 25\n"));
}

/// Runs `init` again in the folder `new`.
fn init_again(shop: &Shop, flags: &[&str]) {
    fs::create_dir(shop.folder.file("new")).unwrap();
    let mut init = shop.command(&["init", "shop", &shop.host(0), &shop.host(1), &shop.host(2)]);
    Running::start(init.args(flags).current_dir(shop.folder.file("new")), &shop.folder).finish().expect(0, &[]);
}

/// Copies files from the new folder of a machine to the one from which its server runs.
fn install(shop: &Shop, machine: usize, names: &[&str]) {
    for name in names {
        let from = shop.folder.file(&format!("new/shop/127.0.0.1-{}/{name}", shop.port(machine)));
        fs::copy(from, shop.file(machine, name)).unwrap();
    }
}

/// Makes the new admin folder the one that the tools use, and keeps the old one as `leaked`.
fn use_new_admin_folder(shop: &Shop) {
    fs::rename(shop.admin_file(""), shop.folder.file("leaked")).unwrap();
    fs::rename(shop.folder.file("new/shop/admin"), shop.folder.file("shop/admin")).unwrap();
}

#[test]
fn new_folders_do_not_pass_for_a_change_of_the_passwords() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    init_again(&shop, &["--no-tls"]);
    use_new_admin_folder(&shop);
    for machine in 0..3 {
        shop.kill(machine);
        install(&shop, machine, &["server.password", "admin.sha256", "admin.token"]);
    }
    shop.use_default_timers();
    shop.start(&[0, 1, 2]);
    shop.run_until(&["group"], 1, &["the password of app.url is refused"]);
    shop.run(&["group", "found"]).expect(1, &["still work for app, proxy, archiver and monitor", "groups.md"]);
    assert!(!fs::exists(shop.admin_file("app.url")).unwrap());
}

/// The steps are those of "Replace a lost or leaked admin directory" in docs/reference/groups.md. They use nothing of the old one.
#[test]
#[ignore = "runs in .ci/nightly"]
fn a_lost_or_leaked_admin_folder_is_replaced_while_the_group_serves() {
    let mut shop = Shop::with_default_timers(3, &["--archive", "archive"]);
    let start_archiver = |shop: &Shop| {
        let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
        let archiver = Running::start(archiver.env("REKINDLE_GROUP", "shop/archiver"), &shop.folder);
        archiver.wait_for("Following");
        archiver
    };
    let mut archiver = Some(start_archiver(&shop));
    shop.run(&["app", "add", "orders"]).expect(0, &["Added orders"]);
    let old_ca = shop.read("ca.crt");
    let users = ["admin", "app", "server", "archiver", "monitor", "proxy", "orders"];
    let old_logins = users.map(|user| (user, shop.read(&format!("{user}.password"))));
    let (ports, bundle) = ([0, 1, 2].map(|machine| shop.port(machine) + 1), shop.folder.file("bundle.crt"));
    // Step 1.
    init_again(&shop, &["--archive", &shop.folder.file("archive")]);
    use_new_admin_folder(&shop);
    let new_ca = shop.read("ca.crt");
    fs::write(&bundle, format!("{new_ca}\n{old_ca}\n")).unwrap();
    fs::copy(&bundle, shop.admin_file("ca.crt")).unwrap();
    let password = Arc::new(Mutex::new(old_logins[1].1.clone()));
    let current = password.clone();
    let trusted = bundle.clone();
    let load = Load::start(Pace::PauseMs(50), move |number| {
        let authority = tls::Authority { file: trusted.clone(), folder: String::new() };
        let settings = tls::ClientSettings { authority, ..Default::default() };
        let mut client = Client::secure(ports[number as usize % 3], &settings).map_err(|_| Failure::Refused)?;

        let password = current.lock().unwrap().clone();
        client.try_call(&["AUTH", "app", &password]).map_err(|_| Failure::Refused)?;
        acknowledgement(client.try_call(&["SET", &number.to_string(), "v"])).map(|_| 1)
    });
    let record = load.during(|_| {
        // Step 2.
        fs::copy(&bundle, shop.folder.file("shop/archiver/ca.crt")).unwrap();
        for machine in 0..3 {
            fs::copy(&bundle, shop.file(machine, "ca.crt")).unwrap();
            install(&shop, machine, &["admin.sha256"]);
            shop.terminate(machine);
            wait_until(PATIENCE, || shop.supervise() == [machine]);
            wait_until(PATIENCE, || shop.info(machine, "master_link_status") == "up");
        }
        // Step 3.
        for machine in 0..3 {
            shop.admin(machine).ok(&["ACL", "SETUSER", "server", &format!(">{}", shop.read("server.password"))]);
        }
        let set_passwords = |shop: &Shop, rule: &str| {
            for user in ["app", "proxy", "archiver", "monitor"] {
                let password = format!(">{}", shop.read(&format!("{user}.password")));
                shop.run(&["cli", "acl", "setuser", user, rule, &password]).expect(0, &["OK"]);
            }
        };
        set_passwords(&shop, "on");
        shop.run(&["app", "rotate", "orders"]).expect(0, &[]);
        *password.lock().unwrap() = shop.read("app.password");
        wait_until(PATIENCE, || {
            shop.run(&["group"]).printed.contains("The user archiver also accepts another password")
        });
        fs::copy(shop.admin_file("archiver.password"), shop.folder.file("shop/archiver/archiver.password")).unwrap();
        archiver.take();
        archiver = Some(start_archiver(&shop));
        // Step 4.
        (0..3).for_each(|machine| {
            install(&shop, machine, &["server.crt", "server.key", "server.password", "admin.token"])
        });
        shop.run_supervised(&["group", "restart"]).0.expect(0, &["Restarted"]);
        // Step 5.
        set_passwords(&shop, "resetpass");
        (0..3).for_each(|machine| install(&shop, machine, &["ca.crt"]));
        fs::write(shop.admin_file("ca.crt"), &new_ca).unwrap();
        shop.run_supervised(&["group", "restart"]).0.expect(0, &["Restarted"]);
        shop.run(&["group", "found"]).expect(0, &["Founded shop"]);
        shop.run(&["app", "rotate", "orders", "--finish"]).expect(0, &[]);
    });
    shop.connect(shop.port(0) + 1, "orders").unwrap().ok(&["SELECT", "15"]);
    let acknowledged: Vec<u64> = record.acknowledged.iter().map(|step| step.number).collect();
    // Three attempts in a row try each machine. The longest pause is that of a handover on a busy machine.
    let longest_gap = acknowledged.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap();
    assert!(longest_gap <= 40, "{longest_gap} writes in a row have failed");
    let mut app = shop.app(0);
    assert!(acknowledged.iter().all(|number| app.text(&["GET", &number.to_string()]) == "v"));
    for (machine, (user, password)) in (0..3).flat_map(|machine| old_logins.iter().map(move |login| (machine, login))) {
        assert!(shop.admin(machine).text(&["AUTH", user, password]).starts_with("WRONGPASS"), "{user}");
        let trusted = texts(&shop.admin(machine).call(&["CONFIG", "GET", "tls-ca-cert-file"])).remove(1);
        assert_eq!(fs::read_to_string(trusted).unwrap().trim_end(), new_ca);
    }
    shop.run_until(&["group"], 0, &["shop is healthy"]);
}
