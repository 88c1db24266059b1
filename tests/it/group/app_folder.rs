//! The folder from which `rekindle proxy` runs.

use crate::support::groups::deployment::PATIENT_TIMERS;
use crate::support::groups::shards::Shards;
use crate::support::groups::shop::{Running, Shop};
use crate::support::session::replay;
use crate::support::shell::Shell;
use crate::support::{Client, PATIENCE, free_range, wait_until};
use std::fs;

fn read(shop: &Shop, name: &str) -> String {
    fs::read_to_string(shop.folder.file(&format!("shop/app/{name}"))).unwrap()
}

fn names(shop: &Shop) -> Vec<String> {
    let entries = fs::read_dir(shop.folder.file("shop/app")).unwrap();
    let mut names: Vec<String> = entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.sort();
    names
}

/// Starts a proxy from the folder, and writes through it.
fn start_proxy(shop: &Shop) -> Running {
    let port = free_range(2) + 1;
    let proxy = shop.spawn(&["proxy", "shop/app", "--port", &port.to_string()]);
    proxy.wait_for("Ready to accept");

    let mut client = Client::tcp(port).unwrap().logged_in("app", read(shop, "app.password").trim()).unwrap();
    client.ok(&["SET", "k", "v"]);
    proxy
}

#[test]
fn the_commands_that_init_names_connect_an_application() {
    let Some(shell) = Shell::isolated() else { return };
    replay(
        &shell,
        r#"
```console
$ rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3 >init.log; export REKINDLE_GROUP=shop/admin; cat init.log
...rekindle proxy shop/app...
$ ls shop/app | xargs
app.password ca.crt proxy.conf proxy.password url
$ for machine in shop/127*; do rekindle server $machine/rekindle.conf >$machine.log & done
$ rekindle group found >found.log
$ cat found.log
...shop/app/url...rekindle proxy shop/app
$ rekindle proxy shop/app >proxy.log &
$ REKINDLE_GROUP= rekindle cli --no-auth-warning -u "$(cat shop/app/url)" acl whoami
"app"
```"#,
    );
}

#[test]
fn a_renewal_adds_the_folder_and_passes_a_new_password_on() {
    for flags in [&[][..], &["--no-tls"]] {
        let shop = Shop::init(3, flags);
        let contents = || names(&shop).iter().map(|name| (name.clone(), read(&shop, name))).collect::<Vec<_>>();
        let first = contents();

        fs::remove_dir_all(shop.folder.file("shop/app")).unwrap();
        shop.run(&["init", "--renew"]).expect(0, &["rekindle proxy shop/app"]);
        assert_eq!(contents(), first);

        fs::write(shop.folder.file("shop/app/local.conf"), "port 7000\n").unwrap();
        fs::write(shop.admin_file("app.password"), "n@w\n").unwrap();
        shop.run(&["init", "--renew"]).expect(0, &["shop/app has changed"]);
        assert_eq!(
            ["app.password", "url", "local.conf"].map(|name| read(&shop, name)),
            ["n@w\n", "redis://app:n%40w@127.0.0.1:6378\n", "port 7000\n"]
        );
    }
}

#[test]
fn a_new_ca_reaches_the_folder() {
    let shop = Shop::init(3, &[]);
    let other = Shop::init(3, &[]);
    let old = shop.read("ca.crt");

    shop.run(&["init", "--renew", "--ca", &other.admin_file("ca.crt"), "--ca-key", &other.admin_file("ca.key")])
        .expect(0, &["The root CA is new"]);
    let roots = read(&shop, "ca.crt");
    assert!(roots.contains(&old) && roots.contains(&other.read("ca.crt")), "{roots}");
}

#[test]
fn the_folder_follows_the_machines_and_the_status_counts_the_proxies() {
    let mut shop = Shop::founded(3, &["--no-tls"]);
    let (machine, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[machine]);
    adding.finish().expect(0, &["shop/app/proxy.conf"]);
    assert!(read(&shop, "proxy.conf").contains(&host));

    shop.run(&["group", "remove", &host]).expect(0, &["shop/app/proxy.conf"]);
    assert!(!read(&shop, "proxy.conf").contains(&host));
    shop.kill(machine);

    assert!(!shop.run(&["group"]).printed.contains("Proxies"));
    let proxies = [start_proxy(&shop), start_proxy(&shop)];
    shop.run_until(&["group"], 0, &["\nProxies connected: 2\n"]);

    drop(proxies);
    wait_until(PATIENCE, || {
        let report: serde_json::Value = serde_json::from_str(&shop.run(&["group", "--json"]).printed).unwrap();
        report["connected_proxies"] == 0
    });
}

#[test]
fn a_machine_named_app_never_shares_its_folder_with_the_applications() {
    let Some(shell) = Shell::isolated() else { return };
    // The names resolve nowhere in this network.
    replay(
        &shell,
        r#"
```console
$ rekindle init cart db1 db2 app >init.log; grep -c 'rekindle proxy cart/app+proxy' init.log; ls cart/app+proxy | xargs
...1
app.password ca.crt proxy.conf proxy.password url
$ rekindle init shop db1 db2 db3; export REKINDLE_GROUP=shop/admin
$ rekindle init shop app --renew; ls shop/app | xargs
...the machine app would share its directory...app.password ca.crt proxy.conf proxy.password url
$ rm -r shop/app; mv shop/db3 shop/app; sed -i s/db3/app/ shop/*/*.conf
$ rekindle init --renew
$ ls shop/app | xargs; ls shop/app+proxy | xargs
admin.sha256 admin.token ca.crt rekindle.conf server.crt server.key server.password
app.password ca.crt proxy.conf proxy.password url
```"#,
    );
}

#[test]
fn a_conversion_is_refused_while_a_proxy_is_connected_unless_its_flag_says_otherwise() {
    let mut shop = Shards::founded(3, "--no-tls");
    let proxy = shop.spawn(&format!("proxy shop/app --port {}", free_range(2) + 1));
    proxy.wait_for("Ready to accept");
    wait_until(PATIENCE, || shop.run("group --json").printed.replace(' ', "").contains(r#""connected_proxies":1"#));
    let group_file = shop.folder.path().join("shop/admin").join(client::admin_folder::GROUP_FILE);
    let before = fs::read(&group_file).unwrap();

    shop.run("group convert --yes").expect(1, &["serves 1 proxy", "Nothing was changed", "--ignore-proxies"]);
    assert_eq!(fs::read(&group_file).unwrap(), before);
    assert!(shop.folder.path().join("shop/app/url").exists());

    shop.run("group convert --yes --ignore-proxies").expect(0, &["shop is converted"]);
}

#[test]
fn the_new_shard_of_a_converted_group_has_the_settings_of_the_first() {
    let mut shop = Shards::founded(3, "--no-tls");
    shop.run("group convert --yes").expect(0, &[]);
    // Six servers now share the 45 % of one host.
    shop.run("group add-shard db1 db2 db3").expect(0, &["All servers now have maxmemory 7%"]);

    let report = shop.run("group").printed;
    assert!(report.contains("shop is healthy") && !report.contains("settings-differ"), "{report}");
}

#[test]
fn a_group_with_shards_has_no_such_folder() {
    let mut shop = Shards::founded(3, "--no-tls");
    let folder = shop.folder.path().join("shop/app");
    let url = fs::read(folder.join("url")).unwrap();

    shop.run("group convert --yes").expect(0, &["rekindle proxy stops working", "Stop the proxies"]);
    assert!(!folder.exists());
    assert!(shop.run("group --json").printed.replace(' ', "").contains(r#""connected_proxies":null"#));

    shop.run("group convert --undo --yes").expect(0, &["rekindle proxy"]);
    assert_eq!(fs::read(folder.join("url")).unwrap(), url);

    let sharded = Shards::new();
    assert!(!sharded.init(3, "--shards 2").printed.contains("proxy shop"));
    assert!(sharded.folder.path().join("shop/admin").exists() && !sharded.folder.path().join("shop/app").exists());
}

#[test]
fn the_proxies_of_two_groups_run_on_one_machine_without_an_edit() {
    let Some(shell) = Shell::isolated() else { return };
    replay(
        &shell,
        r#"
```console
$ rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3
$ rekindle init cart 127.0.0.4 127.0.0.5 127.0.0.6 --proxy-port 6376
$ for machine in */127*; do rekindle server $machine/rekindle.conf >$machine.log & done
$ for group in shop cart; do REKINDLE_GROUP=$group/admin rekindle group found; rekindle proxy $group/app >$group.log & done
$ for group in shop cart; do rekindle cli --no-auth-warning -u "$(cat $group/app/url)" set name $group; done | xargs
OK OK
$ for group in shop cart; do REKINDLE_GROUP=$group/admin rekindle cli get name; done | xargs
shop cart
$ rekindle init shop --renew --proxy-port 7000
$ rekindle proxy shop/app >moved.log &
$ grep -o ':7000$' shop/app/url; rekindle cli --no-auth-warning -u "$(cat shop/app/url)" get name
:7000
"shop"
```"#,
    );
}

#[test]
fn the_proxy_s_port_outlasts_a_new_password_a_new_folder_and_a_new_machine() {
    let mut shop = Shop::founded(3, &["--no-tls", "--proxy-port", "7000"]);
    let has_port = |shop: &Shop| {
        read(shop, "proxy.conf").contains("\nport 7000\n") && read(shop, "url").ends_with("@127.0.0.1:7000\n")
    };
    assert!(has_port(&shop));

    let (machine, host) = shop.reserve();
    let adding = shop.spawn(&["group", "add", &host]);
    adding.wait_for("Prepared");
    shop.start(&[machine]);
    adding.finish().expect(0, &["shop/app/proxy.conf"]);
    assert!(has_port(&shop));

    fs::write(shop.admin_file("app.password"), "new\n").unwrap();
    shop.run(&["init", "--renew"]).expect(0, &["shop/app has changed"]);
    assert!(has_port(&shop) && read(&shop, "url").contains(":new@"));

    fs::remove_dir_all(shop.folder.file("shop/app")).unwrap();
    shop.run(&["init", "--renew"]).expect(0, &["rekindle proxy shop/app"]);
    assert!(has_port(&shop));
}

#[test]
fn a_new_password_keeps_what_the_operator_has_changed_in_the_url() {
    let shop = Shop::init(3, &["--no-tls"]);
    fs::write(shop.folder.file("shop/app/url"), "redis://app:old@proxy:7000/2\n").unwrap();
    fs::write(shop.admin_file("app.password"), "n@w\n").unwrap();

    shop.run(&["init", "--renew"]).expect(0, &["shop/app has changed"]);
    assert_eq!(read(&shop, "url"), "redis://app:n%40w@proxy:7000/2\n");
}

#[test]
fn a_port_that_would_not_serve_is_refused_with_the_cause() {
    let shop = Shop::init(3, &["--no-tls"]);
    let renew = |port: &str| shop.run(&["init", "--renew", "--proxy-port", port]);
    let url = read(&shop, "url");

    for port in ["0", "1", "65536", "many"] {
        renew(port).expect(1, &["from 2 to 65535"]);
    }
    fs::write(shop.folder.file("shop/app/local.conf"), "port 7000\n").unwrap();
    renew("7002").expect(1, &["shop/app/local.conf sets another port"]);
    fs::write(shop.admin_file("proxy-port"), "many\n").unwrap();
    shop.run(&["init", "--renew"]).expect(1, &["shop/admin/proxy-port names no port"]);
    assert_eq!(read(&shop, "url"), url);

    renew("7000").expect(0, &[]);
    assert!(read(&shop, "url").ends_with(":7000\n"));
    fs::remove_file(shop.folder.file("shop/app/local.conf")).unwrap();
    renew("6377").expect(0, &["collides with a proxy at 6378"]);

    let mut sharded = Shards::new();
    sharded.init(3, "--no-tls --shards 2 --proxy-port 7000").expect(1, &["--shards", "--proxy-port"]);
    sharded.init(3, "--no-tls --shards 2").expect(0, &[]);
    sharded.run("init --renew --proxy-port 7000").expect(1, &["has no proxy"]);
}

#[test]
fn init_and_found_name_one_file_as_the_application_s_url() {
    for (flags, named, other) in [("", "app/url", "admin/app.url"), ("--address lb", "admin/app.url", "app/url")] {
        let Some(shell) = Shell::isolated() else { return };
        // The names of the first group resolve nowhere in this network.
        let session = format!(
            r#"
```console
$ rekindle init cart db1 db2 db3 {flags} >cart.log
$ rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3 {flags} >init.log
$ for machine in shop/127*; do rekindle server $machine/rekindle.conf >$machine.log & done
$ REKINDLE_GROUP=shop/admin rekindle group found >found.log
$ test "$(grep -lF {named} cart.log init.log found.log | xargs)" = 'cart.log init.log found.log'
$ ! grep -F {other} cart.log init.log found.log
```"#
        );
        replay(&shell, &session);
    }
}

#[test]
fn the_folder_leads_the_client_tools_to_the_group_as_the_application() {
    for flags in ["", "--no-tls"] {
        let Some(shell) = Shell::isolated() else { return };
        let session = format!(
            r#"
```console
$ rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3 {flags}; export REKINDLE_GROUP=shop/admin
$ for machine in shop/127*; do rekindle server $machine/rekindle.conf {PATIENT_TIMERS} >$machine.log & done
$ rekindle group found && rekindle group failover 127.0.0.2
$ cp -R shop/app copy; export REKINDLE_GROUP=copy
$ rekindle cli set k v; rekindle cli acl whoami
OK
"app"
$ rekindle cli -h 127.0.0.3 role | head -n 1
1) "slave"
$ rekindle benchmark -n 20 -c 2 -q -t get
...GET: ...
$ rekindle group status
shop is healthy...
$ rekindle proxy copy >proxy.log &
$ rekindle cli -p 6378 get k; rekindle cli -h localhost -p 6378 acl whoami
"v"
"app"
$ rekindle server --port 7000 --save '' --user app on '>'$(cat copy/app.password) +@all >other.log &
$ rekindle cli -p 7000 acl whoami
"default"
$ for tool in 'group failover' doctor 'backup saved.rdb'; do rekindle $tool; done 2>&1 | grep -c "only the application's login"
3
```"#
        );
        replay(&shell, &session);
    }
}
