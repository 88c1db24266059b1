//! Dashboards and alert rules against a real Prometheus that scrapes a real group.
//!
//! Besides ours it evaluates the exporter's dashboard (Grafana 763), which Debian installs, and the files in `FOREIGN_QUERIES`, separated
//! by colons: dashboards, rules in YAML, or those of a mixin.

use super::busy_group;
use crate::support::monitoring::get;
use crate::support::{Folder, Killed, PATIENCE, free_port, have, holds_within, wait_until};
use serde_json::Value;
use std::fs::read_to_string;
use std::process::{Command, Stdio};

pub(super) const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/deploy");
const DASHBOARDS: [&str; 3] = ["replication.json", "sentinel.json", "server.json"];
const DASHBOARD_763: &str = "/usr/share/doc/prometheus-redis-exporter/examples/grafana_prometheus_redis_dashboard.json";

/// The queries of a dashboard or a file of rules, with their variables filled in.
pub(super) fn queries(file: &str) -> Vec<String> {
    let variables = [
        ("$instance", ".+"),
        ("$namespace", ".*"),
        ("$__rate_interval", "1m"),
        ("$__interval", "1m"),
        ("%(redisExporterSelector)s", ""),
        ("%(redisConnectionsThreshold)s", "100"),
        // A recording rule of the mixin.
        ("redis_memory_fragmentation_ratio", "redis_memory_used_rss_bytes / redis_memory_used_bytes"),
    ];
    let text =
        variables.iter().fold(read_to_string(file).expect(file), |text, (name, value)| text.replace(name, value));
    let query = |line: &str| match line.trim().split_once(": ")? {
        ("\"expr\"", json) => Some(serde_json::from_str(json.trim_end_matches(',')).unwrap()),
        ("expr", yaml) => Some(yaml.split('\'').nth(1).unwrap_or(yaml).to_owned()),
        _ => None,
    };
    let queries: Vec<String> = text.lines().filter_map(query).collect();
    assert!(!queries.is_empty(), "{file}");
    queries
}

/// Whether a query has a result; panics if it is invalid.
pub(super) fn has_result(port: u16, query: &str) -> bool {
    let encoded: String = query.bytes().map(|byte| format!("%{byte:02x}")).collect();
    let (status, body) = get(port, &format!("/api/v1/query?query={encoded}"));
    assert_eq!(status, 200, "{query}: {body}");
    !serde_json::from_str::<Value>(&body).unwrap()["data"]["result"].as_array().unwrap().is_empty()
}

#[test]
fn dashboards_show_data_and_alerts_fire_at_a_failover() {
    if !have("prometheus") {
        return;
    }
    let (mut group, sentinel, ports) = busy_group();
    // Prometheus drops the whole page if one label is not escaped.
    let mut odd = group.0[1].client();
    odd.ok(&["REPLCONF", "ip-address", "a\"b\\c}"]);
    odd.send(&["PSYNC", "?", "-1"]);
    let (folder, port, rules) = (Folder::new(), free_port(), format!("{DEPLOY}/prometheus/rules.yml"));
    let targets: Vec<_> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let config = format!(
        "global: {{scrape_interval: 1s, evaluation_interval: 1s}}\nrule_files: [{rules:?}]\n\
         scrape_configs: [{{job_name: rekindle, static_configs: [{{targets: {targets:?}}}]}}]"
    );
    std::fs::write(folder.file("prometheus.yml"), config).unwrap();
    let mut command = Command::new("prometheus");
    command.args([
        "--config.file=prometheus.yml",
        "--storage.tsdb.path=data",
        &format!("--web.listen-address=127.0.0.1:{port}"),
    ]);
    let _prometheus = Killed(command.current_dir(folder.path()).stderr(Stdio::null()).spawn().unwrap());
    wait_until(PATIENCE, || get(port, "/-/ready").0 == 200);
    let expect = |query: &str| assert!(holds_within(PATIENCE * 2, || has_result(port, query)), "no data for {query}");
    expect("sum(redis_up) == 4");
    expect(r#"rekindle_replica_lag_bytes{slave_ip="a\"b\\c}"}"#);

    let mut files: Vec<_> =
        DASHBOARDS.iter().map(|name| format!("{DEPLOY}/grafana/dashboards/{name}")).chain([rules]).collect();
    files.extend(std::env::var("FOREIGN_QUERIES").unwrap_or_default().split_terminator(':').map(String::from));
    match std::fs::exists(DASHBOARD_763) {
        Ok(true) => files.push(DASHBOARD_763.into()),
        _ => crate::support::missing(DASHBOARD_763),
    }
    for file in files {
        for query in queries(&file) {
            if !has_result(port, &query) && file.ends_with(".json") {
                expect(&query);
            }
            // An alert has no result while all is well, but its series must exist. This group has no Cluster, TLS, commit quorum, sites, archive
            // or relays.
            let words = query.split(|c: char| !c.is_alphanumeric() && c != '_');
            let names = words.filter(|word| word.starts_with("redis_") || word.starts_with("rekindle_"));
            names
                .filter(|name| !["_proxies", "_relay_", "_revoked_"].iter().any(|part| name.contains(part)))
                .filter(|name| {
                    !["_cluster_", "_certificate_", "_tls_", "_quorum_", "_site_", "_group_", "_archive_"]
                        .iter()
                        .any(|part| name.contains(part) && !name.contains("_sentinel_"))
                })
                .for_each(expect);
        }
        println!("{} queries of {file}", queries(&file).len());
    }

    assert!(!has_result(port, r#"ALERTS{alertstate="firing"}"#));
    group.0[2].freeze();
    group.0[0].ok(&["SET", "late", "1"]);
    expect(&format!(r#"rekindle_replica_lag_milliseconds{{slave_port="{}"}} > 500"#, group.0[2].port));
    group.0[2].thaw();
    group.0[0].kill();
    sentinel.use_short_timers();
    sentinel.wait_for_switch_from(group.0[0].port);
    expect(r#"ALERTS{alertname="RekindleFailedOver",alertstate="firing"}"#);
    expect(&format!(r#"ALERTS{{alertname="RekindleDown",instance="{}"}} and on (instance) redis_up == 0"#, targets[0]));
    expect("rekindle_sentinel_failovers_total == 1 and on () sum(rekindle_promotions_total) == 1");
}

#[test]
fn the_dashboards_are_what_their_source_generates() {
    if !have("python3") {
        return;
    }
    let folder = Folder::new();
    assert!(Command::new(format!("{DEPLOY}/grafana/generate")).arg(folder.path()).status().unwrap().success());
    for name in DASHBOARDS {
        let committed = read_to_string(format!("{DEPLOY}/grafana/dashboards/{name}")).unwrap();
        assert!(committed == read_to_string(folder.file(name)).unwrap(), "run deploy/grafana/generate");
    }
}

/// The test of the document runs them.
#[test]
fn every_alert_has_a_unit_test() {
    let [rules, tests] =
        ["rules", "rules.test"].map(|name| read_to_string(format!("{DEPLOY}/prometheus/{name}.yml")).unwrap());
    for alert in rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")) {
        assert!(tests.contains(&format!("alertname=\"{alert}\"")), "{alert}");
    }
}

#[test]
fn each_alert_that_a_group_can_raise_names_a_command_for_groups() {
    let rules = read_to_string(format!("{DEPLOY}/prometheus/rules.yml")).unwrap();
    let of_others = ["Sentinel", "Cluster", "FailedOver", "NoPrimary"];

    for rule in rules.split("- alert: Rekindle").skip(1) {
        let is_for_groups = !of_others.iter().any(|name| rule.starts_with(name));
        let advice = rule.lines().find(|line| line.contains("description:")).unwrap();
        let works = advice.contains("`rekindle ") && !advice.contains("REPLICAOF") && !advice.contains("REWRITE");
        assert!(works || !is_for_groups, "{rule}");
    }
}
