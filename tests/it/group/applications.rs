//! `rekindle app`, and what the group says about passwords that have been removed.

use crate::support::client::words;
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::{Running, Shop};
use crate::support::{Client, PATIENCE, free_range, program, wait_until};
use serde_json::{Value, json};
use std::fs;

const PLAIN: &[&str] = &["--no-tls"];

fn run(shop: &Shop, line: &str, status: i32, texts: &[&str]) -> String {
    shop.run(&words(line)).expect(status, texts).printed
}

fn read(shop: &Shop, path: &str) -> String {
    fs::read_to_string(shop.folder.file(&format!("shop/{path}"))).unwrap().trim_end().to_owned()
}

/// Runs a proxy from a folder, and returns it with its port.
fn start_proxy(shop: &Shop, folder: &str) -> (Running, u16) {
    let port = free_range(2) + 1;
    let proxy = shop.spawn(&["proxy", folder, "--port", &port.to_string()]);
    proxy.wait_for("Ready to accept");
    (proxy, port)
}

/// Copies an application's folder, as to another machine.
fn copy(shop: &Shop, name: &str, target: &str) {
    fs::create_dir_all(shop.folder.file(target)).unwrap();
    for entry in fs::read_dir(shop.folder.file(&format!("shop/{name}"))).unwrap().map(Result::unwrap) {
        fs::copy(entry.path(), shop.folder.path().join(target).join(entry.file_name())).unwrap();
    }
}

/// Connects to a port with the login and the database of an application's URL.
fn connect(shop: &Shop, name: &str, port: u16) -> Client {
    let url = read(shop, &format!("{name}/url"));
    let (login, place) = url.strip_prefix("redis://").unwrap().split_once('@').unwrap();
    let (user, password) = login.split_once(':').unwrap();

    let mut client = Client::tcp(port).unwrap().logged_in(user, password).unwrap();
    if let Some((_, database)) = place.split_once('/') {
        client.ok(&["SELECT", database]);
    }
    client
}

fn opens_any_machine(shop: &Shop, user: &str, password: &str) -> bool {
    shop.running().into_iter().any(|machine| Client::tcp(shop.port(machine)).unwrap().logged_in(user, password).is_ok())
}

fn listed(shop: &Shop, name: &str) -> Value {
    let list: Value = serde_json::from_str(&run(shop, "app list --json", 0, &[])).unwrap();
    list["applications"].as_array().unwrap().iter().find(|app| app["name"] == name).cloned().unwrap_or_default()
}

#[track_caller]
fn expect_refusals(client: &mut Client, lines: &[&str]) {
    for line in lines {
        let reply = client.text(&words(line));
        assert!(reply.contains("NOPERM") || reply.contains("ACL failure"), "{line}: {reply}");
    }
}

#[test]
fn an_application_reaches_only_its_own_data_also_after_its_session_has_moved() {
    let shop = Shop::founded(3, PLAIN);
    run(&shop, "app add orders", 0, &["Added orders, with database 15", "rekindle proxy shop/orders"]);
    run(&shop, "app add mail --prefix mail:", 0, &["the prefix 'mail:'"]);
    run(&shop, "app add reports --read-only --of orders", 0, &[]);
    let url = read(&shop, "orders/url");
    run(&shop, "app add orders", 0, &["orders exists already"]);
    assert_eq!(read(&shop, "orders/url"), url);

    let password_of_app = shop.read("app.password");
    for file in fs::read_dir(shop.folder.file("shop/orders")).unwrap() {
        assert!(!fs::read_to_string(file.unwrap().path()).unwrap().contains(&password_of_app));
    }

    let (_proxy, port) = start_proxy(&shop, "shop/orders");
    let [mut app, mut orders, mut mail, mut reports] =
        ["app", "orders", "mail", "reports"].map(|name| connect(&shop, name, port));
    app.ok(&["SET", "secret", "1"]);
    orders.ok(&["SET", "order", "paid"]);
    mail.ok(&["SET", "mail:1", "sent"]);

    for round in 0..2 {
        expect_refusals(
            &mut orders,
            &[
                "SELECT 0",
                "MOVE order 0",
                "COPY order x DB 0",
                "SWAPDB 0 15",
                "FLUSHALL",
                "EVAL redis.call('select',0) 0",
            ],
        );
        expect_refusals(&mut mail, &["SELECT 15", "GET secret", "FLUSHDB", "KEYS *"]);
        expect_refusals(&mut reports, &["SET order x", "FLUSHDB", "SELECT 0"]);
        assert_eq!([orders.text(&["GET", "order"]), reports.text(&["GET", "order"])], ["paid"; 2]);
        assert_eq!(mail.call(&["KEYS", "mail:*"]).elements().len(), 1);

        if round == 0 {
            run(&shop, "group failover", 0, &[]);
        }
    }

    orders.ok(&["FLUSHDB"]);
    assert_eq!(app.text(&["GET", "secret"]), "1");
    let row = listed(&shop, "orders");
    assert_eq!([&row["database"], &row["connections"]], [&json!(15), &json!(1)]);
    wait_until(PATIENCE, || {
        let list = run(&shop, "app", 0, &[]);
        list.lines().any(|line| line.split_whitespace().eq(["127.0.0.1", env!("CARGO_PKG_VERSION"), "4", "proxy"]))
    });
}

#[test]
fn a_rotation_finishes_only_when_the_old_password_is_unused() {
    let shop = Shop::founded(3, PLAIN);
    run(&shop, "app add orders", 0, &[]);
    let (_proxy, port) = start_proxy(&shop, "shop/orders");
    let old_password = read(&shop, "orders/app.password");
    let old_client = connect(&shop, "orders", port);

    run(&shop, "app rotate orders", 0, &["The old one still works"]);
    let new_url = read(&shop, "orders/url");
    assert!(!new_url.contains(&old_password));
    run(&shop, "app rotate orders", 0, &["has a new password already"]);
    assert_eq!(read(&shop, "orders/url"), new_url);

    let mut new_client = connect(&shop, "orders", port);
    let row = listed(&shop, "orders");
    assert_eq!([&row["connections"], &row["old_password_connections"]], [&json!(2), &json!(1)]);
    run(&shop, "app rotate orders --finish", 1, &["The last login", "1 connection from 127.0.0.1"]);

    // A cron job holds no connection.
    drop(old_client);
    wait_until(PATIENCE, || listed(&shop, "orders")["old_password_connections"] == 0);
    let finishing = shop.spawn(&words("app rotate orders --finish"));
    finishing.wait_for("Waiting until it has been unused for 60 s");
    assert!(opens_any_machine(&shop, "orders", &old_password));
    finishing.finish().expect(1, &["still in use"]);

    shop.run_until(&words("app rotate orders --finish --unused-for 0"), 0, &["Removed the old password"]);
    assert!(!opens_any_machine(&shop, "orders", &old_password));
    run(&shop, "app rotate orders --finish", 0, &["has no old password"]);
    run(&shop, "group failover", 0, &[]);
    new_client.ok(&["SET", "k", "v"]);
}

#[test]
fn no_client_that_poses_as_a_proxy_keeps_a_leaked_password_or_a_removed_login() {
    let shop = Shop::founded(3, PLAIN);
    run(&shop, "app add orders", 0, &[]);
    let (_proxy, port) = start_proxy(&shop, "shop/orders");
    let mut bystander = connect(&shop, "app", port);

    for command in ["app rotate orders --now", "app remove orders"] {
        let password = read(&shop, "orders/app.password");
        let mut poser = connect(&shop, "orders", shop.port(shop.primary()));
        assert!(!poser.call(&["CLIENT", "RELAY", "where", "1"]).elements().is_empty());
        let others = [port, shop.port(0), shop.port(1) + 1].map(|port| connect(&shop, "orders", port));

        run(&shop, command, 0, &["closed"]);
        assert!(!opens_any_machine(&shop, "orders", &password));
        for mut client in others.into_iter().chain([poser]) {
            assert!(client.is_closed(), "{command}");
        }
    }

    assert!(!fs::exists(shop.admin_file("orders.password")).unwrap());
    bystander.ok(&["SET", "k", "v"]);
}

#[test]
fn the_data_of_a_removed_application_stays_and_passes_to_no_other_by_accident() {
    let shop = Shop::founded(3, PLAIN);
    let port = shop.port(0) + 1;
    run(&shop, "app add orders", 0, &[]);
    connect(&shop, "orders", port).ok(&["MSET", "a", "1", "b", "2"]);
    shop.app(0).ok(&["SET", "a", "of app"]);

    run(&shop, "app remove orders", 0, &["Its keys stay in database 15"]);
    assert!(!fs::exists(shop.folder.file("shop/orders")).unwrap());
    run(&shop, "app remove orders", 0, &["removed already"]);
    assert_eq!(listed(&shop, "orders")["removed"], true);

    run(&shop, "app add mail", 0, &["database 14"]);
    for line in ["app add other --database 15", "app add orders"] {
        run(&shop, line, 1, &["the removed application orders has left", "--adopt-data"]);
    }
    run(&shop, "app add orders --adopt-data", 0, &[]);
    assert_eq!(connect(&shop, "orders", port).text(&["GET", "b"]), "2");

    run(&shop, "app remove app --delete-data", 1, &["no data of its own"]);
    run(&shop, "app add reports --read-only --of orders", 0, &[]);
    run(&shop, "app remove orders --delete-data", 0, &["Deleted 2 keys in database 15"]);
    run(&shop, "app add other --database 15", 1, &["reports still reads database 15"]);
    run(&shop, "app remove reports", 0, &[]);
    run(&shop, "app add other --database 15", 0, &[]);
    assert_eq!(shop.app(0).text(&["GET", "a"]), "of app");
    run(&shop, "app remove nobody", 1, &["no application 'nobody'"]);
    run(&shop, "app rotate admin", 1, &["no application 'admin'"]);
}

#[test]
fn no_application_is_added_while_a_machine_cannot_show_its_version() {
    let mut shop = Shop::founded(3, PLAIN);
    run(&shop, "app add orders", 0, &[]);
    let absent = (shop.primary() + 1) % 3;
    shop.kill(absent);

    run(&shop, "app add mail --timeout 1", 1, &["Nothing was changed"]);
    assert!(!run(&shop, "app list", 0, &["no answer from", "not counted"]).contains("mail"));

    // A leak cannot wait for the machine.
    let leaked = read(&shop, "orders/app.password");
    run(&shop, "app rotate orders --now", 0, &["no answer from", "until it is back"]);
    shop.start(&[absent]);
    wait_until(PATIENCE, || !opens_any_machine(&shop, "orders", &leaked));
}

#[test]
fn the_verdict_names_clients_and_proxies_whose_password_is_gone() {
    let shop = Shop::founded(3, PLAIN);
    // A proxy from an earlier release's folder logs in as the first application.
    copy(&shop, "app", "earlier");
    fs::remove_file(shop.folder.file("earlier/proxy.password")).unwrap();
    let (proxy, port) = start_proxy(&shop, "earlier");
    let mut client = connect(&shop, "app", port);
    client.ok(&["SET", "k", "v"]);

    let mut admin = shop.admin(shop.primary());
    let change = words("ACL SETUSER app resetpass >other");
    let refusal = admin.text(&change);
    assert!(refusal.contains("would lock out the proxy at 127.0.0.1"), "{refusal}");
    run(&shop, "group", 0, &["healthy"]);

    admin.ok(&["SHARED", "FORCE"]);
    admin.ok(&change);
    shop.run_until(&["group"], 1, &["The user app has", "from 127.0.0.1", "cuts those clients off"]);
    assert_ne!(shop.info(shop.primary(), "revoked_connections").parse::<u32>().unwrap(), 0);

    drop((client, proxy));
    let (proxy, _) = start_proxy(&shop, "earlier");
    shop.run_until(&["group"], 1, &["The group refuses the password of 1 proxy machine (from 127.0.0.1)"]);
    drop(proxy);
}

#[test]
fn a_proxy_takes_the_new_password_of_the_proxies_without_a_restart() {
    let shop = Shop::founded(3, PLAIN);
    copy(&shop, "app", "late");
    let (_proxy, port) = start_proxy(&shop, "late");
    let mut client = connect(&shop, "app", port);
    client.ok(&["SET", "k", "v"]);
    let old_password = shop.read("proxy.password");

    run(&shop, "app rotate proxy", 0, &["It needs no restart"]);
    run(&shop, "app rotate proxy --finish --unused-for 0", 1, &["the proxy at 127.0.0.1", "needs no restart"]);
    copy(&shop, "app", "late");
    shop.run_until(&words("app rotate proxy --finish --unused-for 0"), 0, &["Removed the old password"]);

    assert!(!opens_any_machine(&shop, "proxy", &old_password));
    run(&shop, "group failover", 0, &[]);
    assert_eq!(client.text(&["GET", "k"]), "v");
    expect_refusals(&mut shop.connect(shop.port(0), "proxy").unwrap(), &["GET k", "INFO", "SUBSCRIBE news"]);
}

#[test]
fn a_restore_brings_back_no_old_password_and_gives_no_keys_to_another_application() {
    let shop = Shop::founded(3, PLAIN);
    let port = shop.port(0) + 1;
    for name in ["orders", "mail"] {
        run(&shop, &format!("app add {name}"), 0, &[]);
        connect(&shop, name, port).ok(&["SET", "owner", name]);
    }
    let old = ["app", "orders", "mail", "proxy"].map(|user| (user, shop.read(&format!("{user}.password"))));
    run(&shop, "cli --rdb backup.rdb", 0, &[]);

    for line in ["rotate app --now", "rotate orders --now", "rotate proxy --now", "remove mail --delete-data"] {
        run(&shop, &format!("app {line}"), 0, &[]);
    }
    run(
        &shop,
        "restore backup.rdb --into-group --replace --with-shared",
        0,
        &["\"orders\" keeps its present password"],
    );
    for (user, password) in old {
        assert!(!opens_any_machine(&shop, user, &password), "{user}");
    }
    assert_eq!(connect(&shop, "orders", port).text(&["GET", "owner"]), "orders");

    run(&shop, "app remove mail --delete-data", 0, &["Deleted 1 key"]);
    run(&shop, "app add heir --database 14", 0, &[]);
    for choice in ["", " --db 14", " --db 14 --keys own*"] {
        let line = format!("restore backup.rdb --into-group --replace{choice}");
        run(&shop, &line, 1, &["belongs to the application mail", "heir"]);
    }
    run(&shop, "restore backup.rdb --into-group --replace --db 15", 0, &["Restored 1 key"]);
}

#[test]
fn with_shards_an_application_has_a_prefix_on_every_shard() {
    let mut shop = Shards::founded(3, "--no-tls --shards 2");
    shop.run("app add orders").expect(1, &["--prefix 'orders:'"]);
    shop.run("app add orders --prefix orders:").expect(0, &["cluster client"]);

    let call = |shop: &Shards, url: &str, line: &str| {
        let mut command = shop.command(&format!("cli --no-auth-warning -c -u {url} {line}"));
        Running::start(command.env_remove("REKINDLE_GROUP"), &shop.folder).finish().printed
    };
    let url = |shop: &Shards| fs::read_to_string(shop.folder.file("shop/orders/url")).unwrap();
    let old_url = url(&shop);
    // The slots of these tags are 15495 and 3300.
    for key in ["orders:{a}", "orders:{b}"] {
        assert_eq!(call(&shop, &old_url, &format!("set {key} 1")), "OK\n");
    }
    assert!(call(&shop, &old_url, "get other").contains("NOPERM"));

    shop.run("app rotate orders --now").expect(0, &[]);
    assert!(call(&shop, &old_url, "get orders:{a}").contains("WRONGPASS"));
    for key in ["orders:{a}", "orders:{b}"] {
        assert_eq!(call(&shop, &url(&shop), &format!("get {key}")), "1\n");
    }
    shop.run("app remove orders --delete-data").expect(0, &["Deleted 2 keys"]);
}

#[test]
#[ignore = "needs the build of the last release, which .ci/nightly makes"]
fn no_application_is_added_while_a_machine_runs_the_last_release() {
    let released = std::env::var("RELEASED_PROGRAM").expect("RELEASED_PROGRAM");
    let mut shop = Shop::init_with(&released, 3, PLAIN);
    shop.found();
    copy(&shop, "app", "old-copy");
    shop.program = program().into();
    let (_old_proxy, old_port) = start_proxy(&shop, "old-copy");
    let mut app = connect(&shop, "app", old_port);
    app.ok(&["SET", "kept", "1"]);

    for machine in [2, 1, 0] {
        let users = shop.admin(shop.primary()).call(&["ACL", "LIST"]);
        for line in ["app add orders", "app rotate app"] {
            run(&shop, line, 1, &[&shop.host(machine), "Nothing was changed"]);
        }
        assert_eq!(shop.admin(shop.primary()).call(&["ACL", "LIST"]), users);
        assert!(!fs::exists(shop.folder.file("shop/orders")).unwrap());

        shop.terminate(machine);
        wait_until(PATIENCE, || shop.supervise() == [machine]);
        wait_until(PATIENCE, || shop.info(machine, "master_link_status") == "up");
    }

    shop.run_until(&["app", "add", "orders"], 0, &["orders"]);
    let (_proxy, port) = start_proxy(&shop, "shop/orders");
    let mut orders = connect(&shop, "orders", port);
    orders.ok(&["SET", "order", "paid"]);
    run(&shop, "group failover", 0, &[]);

    assert_eq!(orders.text(&["GET", "order"]), "paid");
    expect_refusals(&mut orders, &["SELECT 0"]);
    assert_eq!(connect(&shop, "app", old_port).text(&["GET", "kept"]), "1");
}
