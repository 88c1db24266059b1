//! The live picture in a browser. With `PICTURES=docs/pictures` these tests also take the manual's screenshots.

use super::browser::Browser;
use crate::support::client::Client;
use crate::support::groups::nodes::Nodes;
use crate::support::lookups::address;
use crate::support::monitoring::monitored;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{Killed, PATIENCE, Product, Server, free_port, wait_until};
use serde_json::json;
use std::io::Write;
use std::net::TcpListener;
use std::process::{Command, Stdio};

/// Writes to a server until the result is dropped.
fn writer(server: &Server) -> Killed {
    let mut cli = Command::new(crate::support::program());
    cli.args(["cli", "-p", &server.port.to_string(), "-a", "s3cret", "-r", "-1", "-i", "0.002", "RPUSH", "s3cret-key"]);
    Killed(cli.arg("s3cret".repeat(50)).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap())
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_shows_a_group_before_during_and_after_a_failover() {
    let options = ["--requirepass", "s3cret", "--masterauth", "s3cret", "--admin-token", "s3cret-tökén"];
    let (servers, ports): (Vec<_>, Vec<_>) = (0..4).map(|_| monitored(&options)).unzip();
    let mut group = Group(servers);
    let [old, new, own, chained] = [0, 1, 2, 3].map(|at| address(&group.0[at]));
    group.0[2].ok(&["CONFIG", "SET", "replica-priority", "0"]);
    [(1, 0), (2, 0), (3, 2)].into_iter().for_each(|(replica, primary)| group.0[replica].follow(&group.0[primary]));
    // No sentinel acts before the page has been seen without a primary.
    let lines = group.watched(
        2,
        600_000,
        &format!("sentinel auth-pass {NAME} s3cret\nsentinel failover-timeout {NAME} 5000\n"),
    );
    let sentinels = [(); 3].map(|()| Sentinel::start(Product::Ours, &lines));
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
    let Some(mut page) = Browser::open(ports[2]) else { return };
    let load = writer(&group.0[0]);

    // The token is typed without a pointer.
    for (token, selector, shown) in
        [("wrong", "#problem", "refuses this token"), ("s3cret-tökén", "#verdict", "Healthy")]
    {
        page.wait_for("#login", &["admin-token"]);
        page.call("Input.insertText", json!({"text": token}));
        page.press("Enter");
        page.wait_for(selector, &[shown]);
    }
    page.wait_for("#servers > [aria-level='1']", &[&old, "primary", "1 key"]);
    page.wait_for("#servers > [aria-level='2']", &[&format!("{new} replica"), &format!("follows {old}"), " ms"]);
    page.wait_for("#servers > [aria-level='3']", &[&format!("{chained} replica"), &format!("follows {own}")]);
    page.wait_for("#syncs li", &[&format!("{new} loaded"), "nothing to resume from"]);
    sentinels
        .iter()
        .for_each(|sentinel| page.wait_for("#sentinels li", &[&address(sentinel), &format!("finds {old} up")]));
    page.wait_for("#totals", &["Highest lag"]);
    assert_eq!(page.value("document.querySelectorAll('canvas').length"), 4 * 3);
    page.photograph("before", 15);

    drop(load);
    group.0[0].kill();
    page.wait_for("#verdict", &["No primary"]);
    page.wait_for("#servers li", &[&format!("{old} down")]);
    page.wait_for("#servers li", &[&format!("{new} no link")]);
    page.wait_for("#timeline li", &[&format!("{old} stopped answering")]);
    page.look(390, "light");
    wait_until(PATIENCE, || page.value("document.documentElement.scrollWidth <= innerWidth") == true);
    page.photograph("phone", 1);
    let is_bright = "getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0] > 128";
    assert_eq!(page.value(is_bright), true);
    page.look(1180, "dark");
    wait_until(PATIENCE, || page.value(is_bright) == false);

    sentinels.iter().for_each(|sentinel| sentinel.ok(&["SENTINEL", "SET", NAME, "down-after-milliseconds", "1000"]));
    page.wait_for("#servers > [aria-level='1']", &[&format!("{new} primary")]);
    let _load = writer(&group.0[1]);
    page.wait_for("#servers > [aria-level='2']", &[&format!("{own} replica"), &format!("follows {new}")]);
    page.wait_for("#sentinels li", &[&format!("finds {new} up")]);
    page.wait_for("#verdict", &["1 node down"]);
    group.0[0].restart();
    page.wait_for("#servers > [aria-level='2']", &[&format!("{old} replica"), &format!("follows {new}")]);
    page.wait_for("#verdict", &["Healthy"]);
    page.photograph("after", 12);

    // A page that is opened later has the failover too.
    page.value("document.body.replaceChildren()");
    page.call("Page.reload", json!({}));
    page.wait_for(
        "#timeline li",
        &[&format!("{new} became the primary"), &format!("It followed {old}, whose link had been down")],
    );
    page.wait_for("#syncs li", &[&format!("{own} resumed"), &new]);
    ["Tab", "Tab"].into_iter().for_each(|key| page.press(key));
    page.wait_for(".chart:focus", &["commands/s"]);
    // Once there is an earlier sample, its time of day takes the place of the title.
    wait_until(PATIENCE, || {
        page.press("ArrowLeft");
        page.texts(".chart:focus").concat().contains(':')
    });

    assert_eq!(page.value("document.documentElement.outerHTML.includes('s3cret')"), false);
    let origin = format!("http://127.0.0.1:{}/", ports[2]);
    assert!(
        page.requested().iter().all(|url| url.starts_with(&origin) && !url.contains("s3cret")),
        "{:?}",
        page.requested()
    );
    assert!(page.complaints().is_empty() && !group.0[2].log().contains("s3cret"), "{:#?}", page.complaints());
    group.0[2].kill();
    page.wait_for("#verdict", &["Not connected"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_names_a_missing_right_and_raises_no_false_alarm() {
    let options = "--masteruser copy --masterauth other --user copy on >other +psync +replconf +ping";
    let [(primary, _), (replica, port)] = [(); 2].map(|()| monitored(&options.split(' ').collect::<Vec<_>>()));
    replica.follow(&primary);
    let Some(mut page) = Browser::open(port) else { return };
    page.wait_for("#servers > [aria-level='1']", &[&address(&primary), "lacks the permission +info"]);
    page.wait_for("#servers > [aria-level='2']", &["replica this one", "0 keys"]);
    page.wait_for("#verdict", &["Partly known"]);
}

/// A node that answers `INFO` with this text, and any other command but `PING` with that error.
fn liar(info: String, error: String) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let replies = ["+PONG\r\n".to_owned(), format!("${}\r\n{info}\r\n", info.len()), format!("-{error}\r\n")];
    std::thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (mut client, replies) = (Client::over(socket), replies.clone());
            std::thread::spawn(move || {
                while let Ok(request) = client.try_reply() {
                    let known =
                        [b"PING", b"INFO"].iter().position(|name| request.elements()[0].as_bytes() == Some(*name));
                    let _ = client.writer().write_all(replies[known.unwrap_or(2)].as_bytes());
                }
            });
        }
    });
    port
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_words_of_other_nodes_stay_text() {
    const MARKUP: &str = r#"</p><img/src/onerror=alert(1)><i>"\"#;
    let (server, port) = monitored(&[]);
    let Some(mut page) = Browser::open(port) else { return };
    let events =
        format!("group_event0:at_ms=1,event=<i>a\r\ngroup_event1:at_ms={},event=full-sync,reason=<i>b", u64::MAX);
    let primary =
        liar(format!("role:master\r\nredis_version:{MARKUP}\r\nquorum_state:<i>c\r\n{events}"), "ERR no".into());
    let sentinel = liar("redis_mode:sentinel".into(), format!("ERR {MARKUP}"));
    server.ok(&["REPLICAOF", "127.0.0.1", &primary.to_string()]);
    server.ok(&["CONFIG", "SET", "sentinel-hint", &format!("{NAME} 127.0.0.1:{sentinel}")]);
    page.wait_for("#servers li", &[MARKUP, "<i>c"]);
    page.wait_for("#sentinels li", &[MARKUP]);
    page.wait_for("#timeline", &["<i>a"]);
    page.wait_for("#syncs", &["<i>b"]);
    assert_eq!(page.value("document.querySelectorAll('i, main img').length"), 0);
    assert!(page.complaints().is_empty(), "{:#?}", page.complaints());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_of_a_cluster_shows_its_slots_and_a_shard_without_a_primary() {
    let (mut cluster, port) = (Nodes::apart(4, Product::Ours, &[]), free_port());
    cluster.add(&["--admin-port", &port.to_string()]);
    cluster.join(&[0, 1], |server| server.port + 10_000);
    let Some(mut page) = Browser::open(port) else { return };
    page.wait_for("#verdict", &["Healthy"]);
    page.wait_for("#servers > [aria-level='1']", &[&address(&cluster[0]), "slots: 0–"]);
    assert_eq!(page.value("document.getElementById('slots').ariaLabel"), "16384 of 16384 slots in 3 shards");
    cluster[2].freeze();
    page.wait_for("#verdict", &["1 shard without a primary"]);
    page.photograph("cluster", 3);
    assert!(page.complaints().is_empty(), "{:#?}", page.complaints());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_is_healthy_only_while_writes_succeed() {
    let (server, port) = monitored(&[]);
    let Some(mut page) = Browser::open(port) else { return };
    page.wait_for("#verdict", &["Healthy"]);
    server.ok(&["CONFIG", "SET", "maxmemory", "1"]);
    page.wait_for("#verdict", &["Writes fail: OOM"]);
    page.wait_for("#servers li", &["Writes get OOM", "maxmemory"]);
    server.ok(&["CONFIG", "SET", "maxmemory", "0"]);
    page.wait_for("#verdict", &["Healthy"]);
    server.ok(&["CLIENT", "PAUSE", "600000", "WRITE"]);
    page.wait_for("#verdict", &["Writes wait"]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_shows_shared_entries_and_what_a_replica_does_with_reads() {
    let one_address = free_port();
    let (primary, port) = monitored(&["--replicate-acl", "yes"]);
    let (replica, _) = monitored(&["--primary-port", &one_address.to_string(), "--primary-port-reads", "local"]);
    replica.follow(&primary);
    let Some(mut page) = Browser::open(port) else { return };
    let mut session = Client::tcp(one_address).unwrap();
    session.call(&["GET", "k"]);
    page.wait_for("#servers li", &[&address(&replica), "replicate-acl", "reads: 0 local, 1 relayed (users 1)"]);
    page.photograph("sharing", 1);
    replica.ok(&["CONFIG", "SET", "replicate-acl", "yes"]);
    wait_until(PATIENCE, || {
        session.call(&["GET", "k"]);
        replica.number("local_reads") == 1
    });
    page.wait_for("#servers li", &[&address(&replica), "1 shared entry", "reads: 1 local"]);
    assert_eq!(page.complaints(), [""; 0]);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_page_shows_the_archive_and_the_loss_of_its_archiver() {
    let (server, port) = monitored(&[]);
    let archiver = crate::support::archive::link::Archiver::stored(&server);
    let Some(mut page) = Browser::open(port) else { return };
    server.ok(&["SET", "k", &"v".repeat(5000)]);
    page.wait_for("#servers li", &["archive ", " kB behind"]);
    page.wait_for("#verdict", &["Healthy"]);
    drop(archiver);
    page.wait_for("#verdict", &["The archiver is gone"]);
    page.wait_for("#servers li", &["new writes are not archived"]);
}
