//! A real Prometheus with the files of `rekindle init`, beside that group.

use super::prometheus::{DEPLOY, has_result, queries};
use crate::support::groups::shop::{Running, Shop};
use crate::support::monitoring::get;
use crate::support::system::System;
use crate::support::{PATIENCE, free_port, have, holds_within, wait_until};
use serde_json::Value;
use std::fs;
use std::process::Command;
use std::time::Duration;

const SECONDS_PER_MINUTE: u32 = 5;
/// With the delay for each key, a load takes 12 s. That is more than two minutes to the rules.
const KEYS: &str = "120";
const SLOW_LOAD: &str = "key-load-delay 100000\n";

struct Prometheus {
    process: Running,
    port: u16,
}

impl Prometheus {
    /// A minute of its rules takes five seconds.
    fn hurried(shop: &Shop) -> Self {
        let mut rules = shop.read("rekindle-rules.yml");
        for minutes in 1..=30 {
            let seconds = minutes * SECONDS_PER_MINUTE;
            rules = rules.replace(&format!("for: {minutes}m"), &format!("for: {seconds}s"));
            rules = rules.replace(&format!("[{minutes}m]"), &format!("[{seconds}s]"));
        }
        fs::write(shop.admin_file("rekindle-rules.yml"), rules).unwrap();

        let job = shop.read("prometheus.yml").replace("scrape_interval: 15s", "scrape_interval: 1s");
        fs::write(shop.admin_file("prometheus.yml"), format!("global: {{evaluation_interval: 1s}}\n{job}\n")).unwrap();

        Self::start(shop, &[&format!("--query.lookback-delta={}s", 5 * SECONDS_PER_MINUTE)])
    }

    fn start(shop: &Shop, flags: &[&str]) -> Self {
        let file = shop.admin_file("prometheus.yml");
        let port = free_port();
        let mut command = Command::new("prometheus");
        command.args(["--config.file", &file, "--storage.tsdb.path", &shop.folder.file("series")]);
        command.args(["--web.listen-address", &format!("127.0.0.1:{port}")]);
        let process = Running::start(command.args(flags), &shop.folder);

        wait_until(PATIENCE, || get(port, "/-/ready").0 == 200);
        Self { process, port }
    }

    fn alerts(&self) -> Vec<Value> {
        let reply: Value = serde_json::from_str(&get(self.port, "/api/v1/alerts").1).unwrap();
        reply["data"]["alerts"].as_array().unwrap().clone()
    }

    #[track_caller]
    fn wait_for(&self, query: &str) {
        assert!(holds_within(PATIENCE * 5, || has_result(self.port, query)), "{query}: {:#?}", self.alerts());
    }

    /// Waits until an alert fires with these words in its advice. Then follows the advice, which must end the alert.
    #[track_caller]
    fn resolve(&self, name: &str, words: &str, follow_advice: impl FnOnce()) {
        self.wait_for(&format!(r#"ALERTS{{alertname="{name}",alertstate="firing",group="shop"}}"#));
        let alerts = self.alerts();
        let alert = alerts.iter().find(|alert| alert["labels"]["alertname"] == name).unwrap();
        assert!(alert["annotations"]["description"].as_str().unwrap().contains(words), "{alert:#}");
        assert!(alerts.iter().all(|alert| !alert.to_string().contains("REPLICAOF")), "{alerts:#?}");

        follow_advice();
        self.wait_for(&format!(r#"absent(ALERTS{{alertname="{name}"}})"#));
        println!("{name} has fired, and its advice has ended it");
    }
}

fn start_archiver(shop: &Shop) -> Running {
    let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
    Running::start(archiver.env("REKINDLE_GROUP", "shop/archiver"), &shop.folder)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_slow_restart_fires_nothing_critical_and_each_fault_fires_an_alert_whose_advice_works() {
    if !have("prometheus") {
        return;
    }
    let system = System::new();
    let mut shop = Shop::with_default_timers(3, &["--archive", "archive"]);
    let mut archiver = Some(start_archiver(&shop));
    shop.run_until(&["group"], 0, &["The archive is"]);
    let prometheus = Prometheus::hurried(&shop);
    prometheus.wait_for("sum(up) == 3");

    restart_slowly(&mut shop, &prometheus);

    archiver.take();
    prometheus
        .resolve("RekindleArchiverGone", "Start `rekindle archive run`", || archiver = Some(start_archiver(&shop)));
    spoil_a_machine(&mut shop, &system, &prometheus);
    fill_the_memory(&shop, &prometheus);
    drop_the_targets(&shop, &prometheus);

    let survivor = (shop.primary() + 1) % 3;
    (1..3).for_each(|places| shop.kill((survivor + places) % 3));
    prometheus.resolve("RekindleNoCommitQuorum", "`rekindle group recover HOST`", || {
        shop.run(&["group", "recover", &shop.host(survivor), "--yes"]).expect(0, &["Recovered"]);
    });
    shop.run(&["cli", "get", KEYS]).expect(0, &[KEYS]);
}

/// The files are unchanged here, and a rate has the window that Grafana uses by default.
#[test]
#[ignore = "runs in .ci/nightly"]
fn each_panel_shows_data_of_a_group() {
    if !have("prometheus") {
        return;
    }
    let shop = Shop::founded(3, &[]);
    shop.run(&["cli", "config", "set", "maxmemory", "1gb"]).expect(0, &["OK"]);
    let prometheus = Prometheus::start(&shop, &[]);

    let mut app = shop.app(0);
    let mut empty =
        ["replication", "server"].map(|name| queries(&format!("{DEPLOY}/grafana/dashboards/{name}.json"))).concat();
    println!("{} queries", empty.len());
    holds_within(Duration::from_secs(120), || {
        app.ok(&["SET", "key", "value"]);
        // A quantile of nothing is NaN, which Grafana does not draw.
        empty.retain(|query| !has_result(prometheus.port, &format!("({query}) > -Inf")));
        empty.is_empty()
    });
    assert_eq!(empty, [""; 0]);
}

fn restart_slowly(shop: &mut Shop, prometheus: &Prometheus) {
    shop.app(0).call(&["EVAL", "for i = 1, ARGV[1] do redis.call('SET', i, i) end", "0", KEYS]);
    for machine in 0..3 {
        wait_until(PATIENCE, || shop.info(machine, "db0").starts_with(&format!("keys={KEYS},")));
        shop.admin(machine).call(&["BGREWRITEAOF"]);
        wait_until(PATIENCE, || shop.info(machine, "aof_rewrite_in_progress") == "0");
        fs::write(shop.file(machine, "local.conf"), SLOW_LOAD).unwrap();
    }

    let mut restart = shop.spawn(&["group", "restart"]);
    wait_until(PATIENCE * 9, || {
        shop.supervise();
        restart.has_ended()
    });
    restart.finish().expect(0, &["Restarted"]);
    (0..3).for_each(|machine| fs::remove_file(shop.file(machine, "local.conf")).unwrap());

    prometheus.wait_for(&format!("count(sum_over_time(redis_loading_dump_file[1h]) > {SECONDS_PER_MINUTE} + 2) == 3"));
    prometheus.wait_for(r#"absent_over_time(ALERTS{severity="critical",alertstate="firing"}[1h])"#);
    let loading_primaries = r#"redis_instance_info{role="master"} and on (instance) redis_loading_dump_file == 1"#;
    prometheus.wait_for(&format!("absent_over_time(({loading_primaries})[10m:1s])"));
}

/// A replica dies, and comes back with a damaged file, a wrong clock and an unsafe option.
fn spoil_a_machine(shop: &mut Shop, system: &System, prometheus: &Prometheus) {
    let machine = (shop.primary() + 1) % 3;
    shop.kill(machine);
    for entry in fs::read_dir(shop.file(machine, "data/appendonlydir")).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_some_and(|extension| extension == "rdb") {
            let mut bytes = fs::read(&path).unwrap();
            *bytes.last_mut().unwrap() ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }

    let clock = shop.folder.file("clock");
    fs::write(&clock, "7200").unwrap();
    shop.env = system.with("CLOCK_ERROR", &clock);
    prometheus.resolve("RekindleDown", "Start its server", || shop.start(&[machine]));
    prometheus.resolve("RekindleClockWrong", "Synchronize the clocks", || fs::remove_file(&clock).unwrap());

    let port = shop.port(machine).to_string();
    let config = |words: &[&str]| {
        shop.run(&[&["cli", "-h", "127.0.0.1", "-p", &port, "config"], words].concat()).expect(0, &["OK"]);
    };
    prometheus.resolve("RekindleDiskDamaged", "-p PORT config resetstat`", || config(&["resetstat"]));

    config(&["set", "appendonly", "no"]);
    prometheus.resolve("RekindleUnsafeOption", "`rekindle group`", || {
        shop.run_until(&["group"], 1, &["-p PORT config set appendonly yes"]);
        config(&["set", "appendonly", "yes"]);
    });
    shop.run_until(&["group"], 0, &["shop is healthy"]);
}

fn fill_the_memory(shop: &Shop, prometheus: &Prometheus) {
    shop.run(&["cli", "config", "set", "maxmemory", "1"]).expect(0, &["OK"]);
    wait_until(PATIENCE, || {
        assert!(shop.run(&["cli", "set", "k", "v"]).printed.contains("OOM"));
        has_result(prometheus.port, r#"ALERTS{alertname="RekindleOutOfMemory"}"#)
    });

    prometheus.resolve("RekindleOutOfMemory", "`rekindle cli config set maxmemory SIZE`", || {
        shop.run(&["cli", "config", "set", "maxmemory", "1gb"]).expect(0, &["OK"]);
        shop.run(&["cli", "set", "k", "v"]).expect(0, &["OK"]);
    });
}

fn drop_the_targets(shop: &Shop, prometheus: &Prometheus) {
    let whole = shop.read("prometheus.yml");
    let load = |text: &str| {
        fs::write(shop.admin_file("prometheus.yml"), text).unwrap();
        prometheus.process.signal("HUP");
    };

    load(whole.split_once("scrape_configs:").unwrap().0);
    prometheus.resolve("RekindleTargetsGone", "restore the job from prometheus.yml", || load(&whole));
}
