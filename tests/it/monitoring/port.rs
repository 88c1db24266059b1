//! Probes, credentials and hostile requests.

use super::{Page, exchange};
use crate::support::certificates::Certificates;
use crate::support::monitoring::{get, get_with, monitored};
use crate::support::{Folder, PATIENCE, Product, Server, free_port, have, ours, wait_until};
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::process::Command;

#[track_caller]
fn becomes_unready(port: u16, reason: &str) {
    wait_until(PATIENCE, || matches!(get(port, "/readyz"), (503, text) if text.contains(reason)));
    assert_eq!(get(port, "/healthz").0, 200);
}

#[test]
fn a_replica_is_ready_only_while_it_is_linked_and_in_sync() {
    let mut primary = ours(&["--enable-debug-command", "yes"]);
    primary.ok(&["DEBUG", "POPULATE", "20"]);
    let (replica, port) = monitored(&["--key-load-delay", "110000"]);
    assert_eq!(get(port, "/readyz").0, 200);
    replica.ok(&["REPLICAOF", "127.0.0.1", &primary.port.to_string()]);
    becomes_unready(port, "full sync");
    wait_until(PATIENCE, || get(port, "/readyz").0 == 200);
    assert!(get(port, "/metrics").1.contains("rekindle_full_syncs_received_total{reason=\"nodata\"} 1\n"));
    assert!((2.0..60.0).contains(&Page::of(port).sum("rekindle_full_syncs_received_seconds_total")));
    primary.kill();
    becomes_unready(port, "link");
    assert_eq!(Page::of(port).sum("rekindle_ready"), 0.0);
    replica.ok(&["REPLICAOF", "NO", "ONE"]);
    assert_eq!((get(port, "/readyz").0, Page::of(port).sum("rekindle_promotions_total")), (200, 1.0));
}

#[test]
fn a_starting_server_is_not_ready_while_it_asks_its_sentinels_or_loads() {
    let (mut server, port) = monitored(&["--enable-debug-command", "yes"]);
    server.ok(&["DEBUG", "POPULATE", "1000"]);
    server.shutdown(&["SAVE"]);
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let hint = format!("mymaster 127.0.0.1:{}", silent.local_addr().unwrap().port());
    server.spawn_with(&["--admin-port", &port.to_string(), "--key-load-delay", "100000", "--sentinel-hint", &hint]);
    becomes_unready(port, "sentinels");
    becomes_unready(port, "loading");
    assert_eq!(Page::of(port).sum("redis_loading_dump_file"), 1.0);
}

#[test]
fn a_stuck_event_loop_is_unhealthy_and_a_long_script_only_unready() {
    let (server, port) = monitored(&["--enable-debug-command", "yes", "--busy-reply-threshold", "10"]);
    let mut client = server.client();
    client.send(&["EVAL", "while true do end", "0"]);
    wait_until(PATIENCE, || server.text(&["PING"]).starts_with("BUSY"));
    assert_eq!([get(port, "/healthz").0, get(port, "/metrics").0], [200, 200]);
    becomes_unready(port, "script");
    server.ok(&["SCRIPT", "KILL"]);
    client.send(&["DEBUG", "SLEEP", "100"]);
    wait_until(PATIENCE, || get(port, "/healthz").0 == 503);
}

#[test]
fn the_port_is_local_by_default_and_must_be_free() {
    let (_local, port) = monitored(&[]);
    assert!(TcpStream::connect(("127.0.0.2", port)).is_err());
    let (_open, other) = monitored(&["--admin-bind", "*"]);
    assert!(TcpStream::connect(("127.0.0.2", other)).is_ok());
    let mut second = Server::prepare(Product::Ours, &["--admin-port", &port.to_string()]);
    assert!(!second.launch());
    second.expect_log(&format!("Can't open the admin port: 127.0.0.1:{port}"));
}

#[test]
fn a_wrong_token_is_refused_and_logged_and_no_token_is_shown() {
    let (server, port) = monitored(&["--admin-token", "first-s3cret", "--slowlog-log-slower-than", "0"]);
    let status = |token: &str| get_with(port, "/metrics", &format!("Authorization: Bearer {token}\r\n")).0;
    assert_eq!([status("wrong-s3cret"), get(port, "/metrics").0, status("first-s3cret")], [401, 401, 200]);
    server.ok(&["CONFIG", "SET", "admin-token", "second-s3cret\n"]);
    assert_eq!([status("first-s3cret"), status("second-s3cret"), get(port, "/readyz").0], [401, 200, 200]);
    server.expect_log("refused 127.0.0.1:");
    let mut client = server.client();
    for words in [["SLOWLOG", "GET", "-1"], ["CONFIG", "GET", "*"]] {
        client.send(&words);
        assert!(!(server.log() + &String::from_utf8_lossy(&client.reply_bytes())).contains("s3cret"));
    }
}

#[test]
fn a_server_with_tls_serves_https_and_wants_a_certificate_for_metrics() {
    if !have("curl") {
        return;
    }
    let (certificates, foreign) = (Certificates::new(), Certificates::new());
    let (server, port) = monitored(&certificates.options().0.iter().map(String::as_str).collect::<Vec<_>>());
    let status = |path: &str, shown: Option<&Certificates>| {
        let mut curl = Command::new("curl");
        curl.args(["-sk", "-m20", "-o/dev/null", "-w%{http_code}", &format!("https://127.0.0.1:{port}{path}")]);
        String::from_utf8(curl.args(shown.iter().flat_map(|c| c.words().split_off(3))).output().unwrap().stdout)
            .unwrap()
    };
    assert_eq!(get(port, "/metrics").0, 0);
    server.expect_log("Admin port: refused");
    assert_eq!([None, Some(&certificates), Some(&foreign)].map(|c| status("/metrics", c)), ["403", "200", "000"]);
    assert_eq!(status("/readyz", None), "200");
    server.ok(&["CONFIG", "SET", "tls-ca-cert-file", &foreign.file("ca.crt"), "tls-auth-clients", "optional"]);
    assert_eq!([None, Some(&certificates), Some(&foreign)].map(|c| status("/metrics", c)), ["200", "000", "200"]);
    server.ok(&["CONFIG", "SET", "tls-port", "0"]);
    assert!(Page::of(port).sum("rekindle_certificate_expiry_timestamp_seconds") > 0.0);
    assert!(Page::of(port).sum("rekindle_certificate_lifetime_seconds") > 0.0);
    server.ok(&["CONFIG", "SET", "tls-port", &free_port().to_string()]);
    assert_eq!(get(port, "/metrics").0, 0);
}

#[test]
fn requests_run_no_command_and_change_no_counter() {
    let (server, port) = monitored(&[]);
    let counters = || {
        let page = Page::of(port);
        ["commands_processed", "connections_received", "net_input_bytes"]
            .map(|name| page.sum(&format!("redis_{name}_total")))
    };
    let before = counters();
    for (request, status) in [
        ("SET k v\r\n\r\n", "400"),
        ("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$1\r\nv\r\n", "400"),
        ("\u{16}\u{3}\u{1}\0\0", "400"),
        ("POST /metrics HTTP/1.1\r\nContent-Length: 9000000000000\r\n\r\nSET k v\r\n", "405"),
        ("CONNECT 127.0.0.1:6379 HTTP/1.1\r\n\r\n", "405"),
        ("GET /metrics/../../etc/passwd HTTP/1.1\r\n\r\n", "404"),
        ("GET /SET/k/v HTTP/1.1\r\n\r\n", "404"),
        ("GET /healthz?x=%00 HTTP/1.1\r\n\r\nSET k v\r\n", "200"),
        (&format!("GET /metrics HTTP/1.1\r\n{}\r\n", "A: b\r\n".repeat(500)), "431"),
        (&format!("GET /metrics HTTP/1.1\r\nA: {}", "b".repeat(20_000)), "431"),
    ] {
        assert_eq!(exchange(port, request.as_bytes()).get(9..12), Some(status), "{request:.60}");
    }
    assert!(exchange(port, b"HEAD /metrics HTTP/1.1\r\n\r\n").ends_with("\r\n\r\n"));
    assert_eq!((counters(), server.int(&["DBSIZE"])), (before, 0));
}

#[test]
fn thousands_of_idle_and_slow_connections_lock_nobody_out() {
    let (server, port) = monitored(&["--tcp-backlog", "4096"]);
    let descriptors = || std::fs::read_dir(format!("/proc/{}/fd", server.pid())).unwrap().count();
    let (memory, files) = (Page::of(port), descriptors());
    let count = (net::raise_nofile(8000) / 2).min(3000) as usize;
    let requests = ["GET /metrics HTTP/1.1\r\n\r\n", "", "GET /metrics HTTP/1.1\r\nSlow: "];
    let connect = |request: &str| {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        let _ = socket.write_all(request.as_bytes());
        socket
    };
    let _hostile: Vec<_> = requests.into_iter().cycle().take(count).map(connect).collect();
    // What counts against `maxmemory` does not grow at all.
    for (name, limit) in [("redis_memory_used_bytes", 2e4), ("redis_allocator_allocated_bytes", 2e7)] {
        assert!((Page::of(port).sum(name) - memory.sum(name)).abs() < limit, "{name}");
    }
    assert!(descriptors() <= files + 130);
    let mut slow = connect(requests[2]);
    slow.set_read_timeout(Some(PATIENCE)).unwrap();
    assert_eq!(slow.read(&mut [0]).unwrap(), 0);
    wait_until(PATIENCE, || descriptors() <= files);
}

#[test]
fn a_crowd_of_probes_is_answered_to_the_last() {
    let (_server, port) = monitored(&[]);
    let probe = |_| {
        let mut socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
        socket.set_read_timeout(Some(PATIENCE)).unwrap();
        socket.write_all(b"GET /healthz HTTP/1.1\r\n\r\n").unwrap();
        socket
    };
    for socket in (0..400).map(probe).collect::<Vec<_>>() {
        assert!(std::io::read_to_string(socket).unwrap().ends_with("ok\n"));
    }
}

#[test]
fn of_two_replicas_with_one_address_the_slower_is_shown() {
    let (primary, port) = monitored(&[]);
    let replicas = [(); 2].map(|()| ours(&["--replica-announce-port", "7000"]));
    replicas.iter().for_each(|replica| replica.follow(&primary));
    replicas[1].freeze();
    primary.ok(&["SET", "k", &"v".repeat(5000)]);
    assert_eq!(primary.int(&["WAIT", "1", "0"]), 1);
    assert!(Page::of(port).sum("rekindle_replica_lag_bytes") > 5000.0);
}

#[test]
fn no_name_of_a_key_becomes_a_label() {
    let (server, port) = monitored(&["--slowlog-log-slower-than", "0"]);
    server.ok(&["SET", "private:1", "private"]);
    server.call(&["private:1"]);
    server.call(&["EVAL", "return redis.error_reply(KEYS[1] .. ' is locked')", "1", "PRIVATE"]);
    let page = get(port, "/metrics").1;
    assert!(
        page.contains("redis_errors_total{err=\"other\"} 1\n") && !page.to_lowercase().contains("private"),
        "{page}"
    );
}

/// The blocks marked `sh`, as one script that stops at the first error.
#[test]
fn the_commands_of_the_document_work() {
    if !have("curl") || !have("promtool") {
        return;
    }
    let document = include_str!("../../../docs/monitoring.md");
    let blocks = |tag: &'static str| document.split(tag).skip(1).map(|rest| rest.split("```").next().unwrap());
    let folder = Folder::new();
    std::os::unix::fs::symlink(concat!(env!("CARGO_MANIFEST_DIR"), "/deploy"), folder.file("deploy")).unwrap();
    std::os::unix::fs::symlink(crate::support::program(), folder.file("rekindle")).unwrap();
    std::fs::write(folder.file("prometheus.yml"), blocks("```yaml\n").next().unwrap()).unwrap();
    let script: String = blocks("```sh\n").collect();
    let script = script.replace("9121", "$1").replace("6379", "$2");
    let script = format!("PATH=$PWD:$PATH; trap 'jobs -p | xargs -r kill -9 || true' EXIT\n{script}");
    // The tests of the rules compute for 15 s, and far longer on a shared core, so only the watchdog limits them.
    let mut bash = Command::new("bash");
    bash.args(["-eo", "pipefail", "-c", &script, "bash"]).args([(); 2].map(|()| free_port().to_string()));
    let output = bash.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success() && String::from_utf8_lossy(&output.stdout).contains("SUCCESS"), "{output:?}");
}

#[test]
fn a_foreign_name_shows_a_browser_nothing_and_still_serves_scrapers_and_probes() {
    let (server, port) = monitored(&[]);
    let status = |path: &str, host: &str, more: &str| get_with(port, path, &format!("Host: {host}:9121\r\n{more}")).0;
    let browsers = ["Accept-Language:\r\n", "User-Agent: Mozilla/5.0\r\n", "Referer: /\r\n", "Origin: null\r\n"];
    for browser in browsers {
        for path in ["/", "/page.js", "/topology", "/metrics"] {
            assert_eq!(status(path, "db.example", browser), 403, "{path} {browser}");
        }
        for own in ["127.0.0.1", "[::1]", "localhost"] {
            assert_eq!(["/", "/metrics"].map(|path| status(path, own, browser)), [200; 2], "{own}");
        }
    }
    assert_eq!(status("/topology", "db.example", ""), 403);
    for path in ["/metrics", "/healthz", "/readyz", "/primary"] {
        assert_eq!(status(path, "db.example", "User-Agent: Prometheus/2.42.0\r\n"), 200, "{path}");
    }
    server.expect_log("not in admin-hosts");

    server.ok(&["CONFIG", "SET", "admin-hosts", "db.example"]);
    assert_eq!(["db.example", "other.example"].map(|host| status("/metrics", host, browsers[0])), [200, 403]);
    server.ok(&["CONFIG", "SET", "admin-token", "s3cret"]);
    let with_token = format!("{}Authorization: Bearer s3cret\r\n", browsers[0]);
    assert_eq!([browsers[0], &with_token].map(|more| status("/metrics", "other.example", more)), [401, 200]);
}
