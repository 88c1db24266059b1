//! The defaults of a group: a limit on its memory, logins without a user, and a choice of durability.

use crate::support::client::{text, texts, words};
use crate::support::groups::shop::Shop;
use crate::support::{Client, Folder, PATIENCE, program, wait_until};
use resp::Value;
use std::fs;
use std::process::Command;

/// The lines with this option in the files of a new group's servers.
fn lines_of_init(arguments: &str, files: &[&str], option: &str) -> Vec<String> {
    let folder = Folder::new();
    let mut init = Command::new(program());
    let output = init.args(["init", "s", "--no-tls"]).args(arguments.split(' ')).current_dir(folder.path()).output();
    assert!(output.unwrap().status.success(), "{arguments}");

    let value = |file: &&str| {
        let text = fs::read_to_string(folder.file(&format!("s/{file}.conf"))).unwrap();
        text.lines().find_map(|line| line.strip_prefix(option)).unwrap_or_default().trim().to_owned()
    };
    files.iter().map(value).collect()
}

#[test]
fn the_servers_of_one_host_divide_its_memory() {
    let limits = |arguments, files| lines_of_init(arguments, files, "maxmemory");

    assert_eq!(limits("a b c", &["a/rekindle", "admin/group"]), ["45%", "45%"]);
    assert_eq!(limits("a a:7000 b", &["a/rekindle", "a-7000/rekindle", "b/rekindle"]), ["22%", "22%", "45%"]);
    assert_eq!(limits("127.0.0.1 127.0.0.2 127.0.0.3", &["127.0.0.2/rekindle"]), ["15%"]);
    assert_eq!(limits("a b c d e f --shards 3", &["a/rekindle", "a/shard-3", "d/shard-2"]), ["22%", "22%", "45%"]);
}

#[test]
fn only_durability_in_memory_writes_an_option_and_each_shard_gets_it() {
    let syncs = |arguments, files| lines_of_init(arguments, files, "appendfsync");

    assert_eq!(syncs("a b c", &["a/rekindle"]), [""]);
    assert_eq!(syncs("a b c --durability disk", &["a/rekindle"]), [""]);
    assert_eq!(syncs("a b c --shards 2 --durability memory", &["a/rekindle", "c/shard-2"]), ["everysec"; 2]);
}

fn field(client: &mut Client, name: &str) -> u64 {
    let info = client.text(&["INFO", "memory"]);
    info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).unwrap().parse().unwrap()
}

/// Waits until each server has the limit that follows from its memory.
#[track_caller]
fn expect_limits(shop: &Shop, machines: &[usize], limit_of: impl Fn(u64) -> u64) {
    for machine in machines {
        let mut admin = shop.admin(*machine);
        let limit = limit_of(field(&mut admin, "memory_ceiling")).to_string();
        wait_until(PATIENCE, || texts(&admin.call(&["CONFIG", "GET", "maxmemory"]))[1] == limit);
    }
}

#[test]
fn an_operators_limit_wins_over_the_percentage_and_a_later_machine_gets_the_defaults() {
    let mut shop = Shop::init(3, &["--no-tls", "--durability", "memory"]);
    fs::write(shop.file(2, "local.conf"), "maxmemory 0\n").unwrap();
    shop.found();
    expect_limits(&shop, &[0, 1], |ceiling| ceiling / 100 * 15);
    expect_limits(&shop, &[2], |_| 0);

    shop.run(&["cli", "config", "set", "maxmemory", "10%"]).expect(0, &["OK"]);
    expect_limits(&shop, &[0, 1, 2], |ceiling| ceiling / 100 * 10);
    shop.run_until(&["group"], 0, &["\nMemory: ", " of the limit of "]);

    shop.run(&["cli", "config", "set", "maxmemory", "0"]).expect(0, &["OK"]);
    shop.run_supervised(&["group", "restart"]).0.expect(0, &[]);
    expect_limits(&shop, &[0, 1, 2], |_| 0);

    shop.run(&["cli", "shared", "reset", "maxmemory"]).expect(0, &[]);
    expect_limits(&shop, &[0, 1], |ceiling| ceiling / 100 * 15);

    let (new, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    wait_until(PATIENCE, || fs::metadata(shop.file(new, "rekindle.conf")).is_ok());
    shop.start(&[new]);
    adding.finish().expect(0, &[]);
    expect_limits(&shop, &[new], |ceiling| ceiling / 100 * 11);
    let options = texts(&shop.admin(new).call(&["CONFIG", "GET", "appendfsync"]));
    assert_eq!(options, ["appendfsync", "everysec"]);
}

/// The user that these words log in as, or the error's code.
fn user_after(port: u16, login: &[&str]) -> String {
    let mut client = Client::tcp(port).unwrap();
    match client.call(login) {
        Value::Error(error) => String::from_utf8_lossy(&error).split(' ').next().unwrap().into(),
        _ => client.text(&["ACL", "WHOAMI"]),
    }
}

#[test]
fn a_password_without_a_user_logs_in_as_app_while_default_is_off() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let password = shop.read("app.password");
    let mut admin = shop.admin(shop.primary());
    let port = shop.port(shop.primary());
    let forms = |password| {
        [vec!["AUTH", password], vec!["AUTH", "default", password], vec!["HELLO", "3", "AUTH", "default", password]]
    };

    let admins = shop.read("admin.password");
    for port in [port, shop.port((shop.primary() + 1) % 3) + 1] {
        assert_eq!(forms(&password).map(|login| user_after(port, &login)), ["app"; 3]);
        assert_eq!(forms(&admins).map(|login| user_after(port, &login)), ["WRONGPASS"; 3]);
        assert_eq!(user_after(port, &["GET", "k"]), "NOAUTH");
    }
    assert_eq!(text(&admin.call(&["ACL", "LOG", "1"]).elements()[0].elements()[9]), "app");

    // The connection is `app` in a failover and in a revocation too.
    let follower = (shop.primary() + 1) % 3;
    let mut session = Client::tcp(shop.port((follower + 1) % 3) + 1).unwrap();
    session.ok(&["AUTH", &password]);
    shop.run(&["group", "failover", &shop.host(follower)]).expect(0, &[]);
    assert_eq!(session.text(&["ACL", "WHOAMI"]), "app");

    let mut admin = shop.admin(follower);
    let port = shop.port(follower);
    assert_eq!(admin.call(&["CLIENT", "KILL", "USER", "app"]), Value::Int(1));
    assert!(session.try_call(&["PING"]).is_err());
    admin.ok(&["ACL", "SETUSER", "app", "resetpass", ">new"]);
    assert_eq!([&password, "new"].map(|password| user_after(port, &["AUTH", password])), ["WRONGPASS", "app"]);

    admin.ok(&["ACL", "SETUSER", "default", "on", ">own", "+acl|whoami"]);
    assert_eq!(forms("new").map(|login| user_after(port, &login)), ["WRONGPASS"; 3]);
    assert_eq!(forms("own").map(|login| user_after(port, &login)), ["default"; 3]);

    admin.ok(&["ACL", "SETUSER", "default", "off"]);
    for rules in [["on", "nopass"], ["off", ">new"]] {
        admin.ok(&[&["ACL", "SETUSER", "app"][..], &rules].concat());
        assert_eq!(forms("new").map(|login| user_after(port, &login)), ["WRONGPASS"; 3], "{rules:?}");
    }
}

#[test]
fn the_doctor_names_refused_commands_and_logins_but_no_password() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let password = shop.read("app.password");
    assert!(!shop.run_until(&["doctor"], 1, &["voters-on-one-host"]).contains("refused"));

    let mut app = shop.app(shop.primary());
    for _ in 0..3 {
        app.call(&["CONFIG", "SET", "maxmemory", "0"]);
    }
    for (machine, user) in [(0, "ap\x1b[2J"), (1, "ap\x1b[2J"), (1, &password)] {
        assert_eq!(user_after(shop.port(machine), &["AUTH", user, "app"]), "WRONGPASS");
    }

    let expected = [
        "note: commands-refused",
        r#"The command "config|set" of the user "app" was refused 3 times"#,
        "ACL SETUSER app '+config|set'",
        "note: logins-failing",
        r#"A login as "ap\x1b[2J" was refused 2 times"#,
        "A login as a name that is a password was refused once ",
    ];
    let output = shop.run_until(&["doctor"], 1, &expected);
    assert!(!output.contains(&password) && !output.contains('\x1b'), "{output}");

    let as_monitor = ["doctor", &shop.host(0), "--user", "monitor", "-a", &shop.read("monitor.password")];
    shop.run_until(&as_monitor, 1, &["which this user may not read: 6."]);
}

#[test]
fn a_group_whose_primary_refuses_clients_is_not_healthy() {
    let shop = Shop::founded(3, &["--no-tls"]);
    let primary = shop.primary();
    let mut admin = shop.admin(primary);
    let _applications: Vec<Client> = (0..20).map(|_| shop.app(primary)).collect();

    admin.ok(&["CONFIG", "SET", "maxclients", "20"]);
    let printed = shop.run(&["group"]).printed;
    assert!(printed.contains("clients-refused") && printed.contains("has reached maxclients"), "{printed}");
    admin.ok(&["CONFIG", "SET", "maxclients", "10000"]);
    shop.run_until(&["group"], 0, &["shop is healthy"]);
}

#[test]
fn an_application_may_add_keyspace_events_and_has_no_other_part_of_config() {
    const OPTION: &str = "notify-keyspace-events";
    let shop = Shop::founded(3, &["--no-tls"]);
    let mut app = shop.app((shop.primary() + 1) % 3);
    let classes = |client: &mut Client| {
        let mut letters = texts(&client.call(&["CONFIG", "GET", OPTION]))[1].clone().into_bytes();
        letters.sort_unstable();
        String::from_utf8(letters).unwrap()
    };

    // These are the requests of Spring Session, of Traefik, and of a program that takes the option for its own.
    for (value, expected) in [("Egx", "Egx"), ("KEA", "AEK"), ("Ex", "AEK"), ("", "AEK")] {
        app.ok(&["CONFIG", "SET", OPTION, value]);
        assert_eq!(classes(&mut app), expected);
    }
    for machine in 0..3 {
        wait_until(PATIENCE, || classes(&mut shop.admin(machine)) == "AEK");
    }

    assert!(app.text(&["CONFIG", "SET", OPTION, "KEAm"]).contains("can add the class m"));
    for line in [
        "CONFIG SET notify-keyspace-events KEA maxmemory 1",
        "CONFIG SET maxmemory 1",
        "CONFIG GET notify-keyspace-events masterauth",
        "CONFIG GET notify-keyspace-event*",
        "CONFIG REWRITE",
    ] {
        assert!(app.text(&words(line)).starts_with("NOPERM"), "{line}");
    }

    // Events would show these users the names of keys that they may not read.
    let mut admin = shop.admin(shop.primary());
    for rules in ["~own:* &* +@all -@admin", "~* resetchannels +@all -@admin"] {
        admin.ok(&words(&format!("ACL SETUSER other reset on >secret {rules}")));
        let mut other = Client::tcp(shop.port(shop.primary())).unwrap().logged_in("other", "secret").unwrap();
        assert!(other.text(&["CONFIG", "SET", OPTION, "KEA"]).starts_with("NOPERM"), "{rules}");
    }
    admin.ok(&["CONFIG", "SET", OPTION, ""]);
    assert_eq!(classes(&mut app), "");
}

#[test]
fn a_group_without_these_lines_in_its_files_gets_the_safe_defaults() {
    let mut shop = Shop::init(3, &["--no-tls"]);
    for machine in 0..3 {
        let file = shop.file(machine, "rekindle.conf");
        let text = fs::read_to_string(&file).unwrap();
        assert!(!text.contains("script-time-limit") && !text.contains("quorum-commit-messages"));
        fs::write(&file, text.replace("maxmemory 15%\n", "")).unwrap();
    }
    shop.found();

    let mut admin = shop.admin(shop.primary());
    for (option, value) in [("script-time-limit", "30000"), ("quorum-commit-messages", "yes")] {
        assert_eq!(texts(&admin.call(&["CONFIG", "GET", option])), [option, value]);
    }
    expect_limits(&shop, &[0, 1, 2], |ceiling| ceiling / 100 * 45);
    shop.run_until(&["group"], 0, &["shop is healthy"]);

    // The same percentage becomes an operator's choice, and `SHARED RESET` makes it implied again.
    let needs_limit = ["memory-limit-needed", "config set maxmemory SIZE"];
    admin.ok(&["CONFIG", "SET", "maxmemory-policy", "allkeys-lru"]);
    shop.run_until(&["group"], 1, &needs_limit);
    admin.ok(&["CONFIG", "SET", "maxmemory", "45%"]);
    shop.run_until(&["group"], 0, &["shop is healthy"]);
    admin.call(&["SHARED", "RESET", "maxmemory"]);
    shop.run_until(&["group"], 1, &needs_limit);
}
