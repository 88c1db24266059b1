//! A proxy before two sites.

use super::{FAR, MAIN, Sites};
use crate::support::client::text;
use crate::support::groups::shop::Running;
use crate::support::{Client, PATIENCE, free_range, wait_until};
use std::fs;
use std::sync::atomic::Ordering::Relaxed;

struct Proxy {
    process: Running,
    port: u16,
    password: String,
}

impl Proxy {
    fn start(sites: &Sites) -> Self {
        let port = free_range(2) + 1;
        let options = ["--port", &port.to_string(), "--primary-port-timeout", "5000"];
        let process = sites.shop.spawn(&[&["proxy", "shop/app"], &options[..]].concat());
        process.wait_for("Ready to accept");
        Self { process, port, password: sites.shop.read("app.password") }
    }

    /// The reply to a write of a new client. In an outage the proxy closes a login without a word, so a `PING` asks for the cause.
    fn write(&self, value: &str) -> String {
        let mut client = Client::tcp(self.port).unwrap();
        match client.try_call(&["AUTH", "app", &self.password]) {
            Ok(login) => {
                assert_eq!(text(&login), "OK");
                client.text(&["SET", "k", value])
            }
            Err(_) => Client::tcp(self.port).unwrap().text(&["PING"]),
        }
    }
}

/// The site `far` has replaced `main`, and a proxy has followed. `main` runs again without knowing that.
fn rivals() -> (Sites, Proxy) {
    let mut sites = Sites::with_default_timers();
    sites.await_standbys(FAR);
    let proxy = Proxy::start(&sites);
    assert_eq!(proxy.write("main"), "OK");

    sites.link.state.is_cut.store(true, Relaxed);
    MAIN.into_iter().for_each(|machine| sites.shop.kill(machine));
    sites.shop.run(&["group", "recover", "--yes"]).expect(0, &["far is the active site now"]);
    assert_eq!(proxy.write("far"), "OK");

    sites.start(&MAIN);
    wait_until(PATIENCE, || MAIN.iter().any(|machine| sites.shop.info(*machine, "quorum_state") == "leading"));
    (sites, proxy)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_proxy_refuses_a_replaced_site_also_after_its_restart_until_it_is_reset() {
    let (mut sites, proxy) = rivals();
    let file = sites.shop.folder.file("shop/app/epochs");
    let assert_refuses = |proxy: &Proxy| {
        let error = proxy.write("lost");
        assert!(error.starts_with("LOADING") && error.contains("it is a replaced primary"), "{error}");
        assert!(error.contains(&format!("delete {file}")), "{error}");
    };

    FAR.into_iter().for_each(|machine| sites.shop.kill(machine));
    assert_refuses(&proxy);
    drop(proxy);
    assert_refuses(&Proxy::start(&sites));
    assert_ne!(sites.shop.app(0).text(&["GET", "k"]), "lost");

    fs::remove_file(&file).unwrap();
    assert_eq!(Proxy::start(&sites).write("on purpose"), "OK");
    assert_eq!(sites.shop.app(0).text(&["GET", "k"]), "on purpose");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_new_proxy_chooses_the_promoted_site_and_each_proxy_follows_the_switch_back() {
    let (sites, first) = rivals();
    for name in ["epochs", "machines"] {
        fs::remove_file(sites.shop.folder.file(&format!("shop/app/{name}"))).unwrap();
    }

    let second = Proxy::start(&sites);
    assert_eq!(second.write("new proxy"), "OK");
    assert_eq!(sites.shop.app(3).text(&["GET", "k"]), "new proxy");
    assert_eq!(second.process.printed().matches("The primary is").count(), 1);

    sites.link.state.is_cut.store(false, Relaxed);
    sites.shop.run_until(&["group"], 1, &["only in a kept copy", "A disaster would cost"]);
    sites.shop.run(&["group", "switch", "main"]).expect(0, &["main is the active site now"]);
    for (proxy, value) in [(first, "first"), (second, "second")] {
        assert_eq!(proxy.write(value), "OK");
        assert_eq!(sites.shop.app(0).text(&["GET", "k"]), value);
    }
}
