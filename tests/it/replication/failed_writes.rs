//! A write that a replica or a start cannot run is never skipped in silence.

use crate::support::client::{bulk, encoded};
use crate::support::impostor::{ID, Impostor};
use crate::support::monitoring::{get, monitored};
use crate::support::{PATIENCE, Product, Server, free_port, ours, program, wait_until};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

/// Writes that fail after `SET text v`, each for another reason, with the command's name.
const FAILING: [(&str, &str); 9] = [
    ("LPUSH text x", "lpush"),
    ("INCR text", "incr"),
    ("RENAME missing other", "rename"),
    ("XADD stream SOMEDAY 4-0 f v", "xadd"),
    ("HSETEX hash FIELDS 1 f v SOMEDAY 5", "hsetex"),
    ("XCLAIM stream group consumer 0 1-1", "xclaim"),
    ("FUNCTION DELETE missing", "function|delete"),
    ("EVALSHA 0123456789012345678901234567890123456789 0", "evalsha"),
    ("MULTI,SET other 1,INCR text,EXEC", "incr"),
];

fn commands(lines: &str) -> Vec<u8> {
    lines.split(',').flat_map(|line| encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>())).collect()
}

/// Makes the server a replica of a primary whose stream the test writes.
fn link(replica: &Server) -> (Impostor, TcpStream) {
    let primary = Impostor::new();
    primary.be_followed_by(replica);
    let mut stream = primary.grant(ID);
    stream.write_all(b"$18\r\nREDIS0010\xff\0\0\0\0\0\0\0\0").unwrap();
    replica.wait_for_link();
    wait_until(PATIENCE, || {
        replica.info("aof_rewrite_in_progress") == "0" && replica.info("aof_rewrite_scheduled") == "0"
    });
    (primary, stream)
}

#[test]
fn a_replica_never_acknowledges_a_write_that_failed() {
    for (lines, name) in FAILING {
        let (replica, admin_port) = monitored(&[]);
        let (_primary, mut stream) = link(&replica);
        let good = commands("SET text v");
        stream.write_all(&[good.clone(), commands(lines), commands("SET after 1,REPLCONF GETACK *")].concat()).unwrap();
        let mut answers = Vec::new();
        stream.read_to_end(&mut answers).unwrap();
        let answers = String::from_utf8(answers).unwrap();
        let offsets =
            answers.split("ACK\r\n").skip(1).map(|rest| rest.lines().nth(1).unwrap().parse::<usize>().unwrap());
        assert!(offsets.max().unwrap_or(0) <= good.len(), "{lines}: {answers:?}");
        assert_eq!((replica.info("master_link_status"), replica.int(&["EXISTS", "after"])), ("down".into(), 0));
        assert!(replica.info("master_stream_error").contains(&format!("'{name}'")), "{lines}");
        let (status, reason) = get(admin_port, "/readyz");
        assert!(status == 503 && reason.contains("could not apply"), "{reason}");
    }
}

#[test]
fn a_full_sync_repairs_a_replica_whose_write_failed() {
    let primary = ours(&["--enable-debug-command", "yes"]);
    let (replica, admin_port) = monitored(&[]);
    replica.follow(&primary);
    primary.ok(&["SET", "text", "v"]);
    primary.ok(&["DEBUG", "REPLICATE", "INCR", "text"]);
    primary.ok(&["SET", "after", "1"]);
    assert_eq!(primary.int(&["WAIT", "1", "0"]), 1);
    assert_eq!((primary.number("sync_full"), replica.call(&["GET", "after"])), (2, bulk("1")));
    assert_eq!((replica.info("master_stream_error"), get(admin_port, "/readyz").0), (String::new(), 200));
    assert_eq!(replica.number("master_stream_errors"), 1);
}

#[test]
fn a_replica_that_may_skip_a_command_continues_and_starts_again() {
    for (options, lines) in [
        (&["--propagation-error-behavior", "ignore"][..], "INCR text"),
        (&["--replica-read-only", "no"], "INCR text"),
        (&["--replica-read-only", "no"], "MULTI;SET other 1;INCR text;EXEC"),
        (&["--replica-ignore-maxmemory", "no", "--maxmemory", "100mb"], "RENAME evicted other"),
        (&[], "EVAL return(redis.call('INCR','text')) 0"),
        (&[], "EVAL redis.pcall('SET','a','b','bogus') 0"),
        (&[], "REPLCONF unknown-option 1"),
    ] {
        let common = ["--appendonly", "yes", "--primary-port", &free_port().to_string()];
        let mut replica = ours(&[&common, options].concat());
        let (_primary, mut stream) = link(&replica);
        // The script's own commas do not separate commands.
        let failing =
            lines.split(';').flat_map(|line| encoded(&line.split(' ').map(str::as_bytes).collect::<Vec<_>>()));
        let bytes = [commands("SET text v"), failing.collect(), commands("SET after 1")].concat();
        stream.write_all(&bytes).unwrap();
        wait_until(PATIENCE, || replica.int(&["EXISTS", "after"]) == 1);
        replica.expect_log("== CRITICAL ==");
        let offset = replica.number("master_repl_offset");
        // Only the options allow a write to be skipped, and local reads must know of that.
        let deviation = replica.info("data_deviation");
        assert_eq!(deviation == "0".repeat(16), options.is_empty(), "{lines}");
        replica.kill();
        // The file says what was skipped, so the option is not needed to load it.
        replica.restart_with(&common);
        wait_until(PATIENCE, || replica.call(&["GET", "after"]) == bulk("1"));
        assert_eq!(replica.number("second_repl_offset"), offset + 1, "{lines}");
        assert_eq!(replica.info("data_deviation"), deviation, "{lines}");
    }
}

#[test]
fn a_single_file_that_does_not_load_stays_where_redis_6_looks_for_it() {
    let mut server = Server::prepare(Product::Ours, &["--appendonly", "yes"]);
    let (path, bytes) = (server.folder.file("appendonly.aof"), commands("SET k v,SELECT 20,SET a 1"));
    fs::write(&path, &bytes).unwrap();
    server.spawn_with(&["--appendonly", "yes"]);
    assert!(!server.wait_for_end().success());
    assert_eq!(fs::read(&path).unwrap(), bytes);
    server.expect_log("The file may be intact");
    assert!(!server.log().contains("--fix"), "{}", server.log());
    server.restart_with(&["--appendonly", "yes", "--databases", "32"]);
    wait_until(PATIENCE, || server.call(&["GET", "k"]) == bulk("v"));
}

/// A stopped server whose append-only file ends with these bytes; the file, and where they start in it.
fn with_appended(product: Product, bytes: &[u8]) -> (Server, String, usize) {
    let mut server = Server::start(product, &["--appendonly", "yes"]);
    server.ok(&["SET", "text", "v"]);
    server.shutdown(&[]);
    let path = server.folder.file("appendonlydir/appendonly.aof.1.incr.aof");
    let before = fs::read(&path).unwrap();
    fs::write(&path, [&before, bytes].concat()).unwrap();
    server.product = Product::Ours;
    (server, path, before.len())
}

#[test]
fn a_command_that_fails_in_the_append_only_file_stops_the_start() {
    for product in crate::support::products() {
        for (lines, name) in FAILING {
            let (mut server, path, start) = with_appended(product, &commands(&format!("{lines},SET after 1")));
            let before = fs::read(&path).unwrap();
            server.spawn_with(&["--appendonly", "yes"]);
            assert!(!server.wait_for_end().success(), "{lines}");
            let offset = start + lines.rfind(",INCR").map_or(0, |at| commands(&lines[..at]).len());
            let (log, place) =
                (server.log(), format!("appendonly.aof.1.incr.aof at byte {offset}: the command '{name}'"));
            assert!(log.contains(&place) && log.contains("propagation-error-behavior ignore"), "{place}\n{log}");
            assert_eq!(fs::read(&path).unwrap(), before);
        }
    }
}

#[test]
fn an_operator_can_have_a_failing_command_skipped() {
    let (mut server, ..) = with_appended(Product::Ours, &commands("INCR text,SET after 1"));
    let check = |flags: &[&str]| {
        let mut command = std::process::Command::new(program());
        command.arg("check-aof").args(flags).arg(server.folder.file("appendonlydir")).output().unwrap().status.success()
    };
    assert!(!check(&[]) && check(&["--skip-failures"]));
    server.restart_with(&["--appendonly", "yes", "--propagation-error-behavior", "ignore"]);
    wait_until(PATIENCE, || server.call(&["GET", "after"]) == bulk("1"));
}

#[test]
fn an_append_only_file_with_other_line_ends_stops_the_start_and_stays_whole() {
    let (mut server, path, _) = with_appended(Product::Ours, b"");
    let converted = fs::read_to_string(&path).unwrap().replace("\r\n", "\n");
    fs::write(&path, &converted).unwrap();
    server.spawn_with(&["--appendonly", "yes"]);
    assert!(!server.wait_for_end().success());
    server.expect_log("changed the line ends");
    assert_eq!(fs::read_to_string(&path).unwrap(), converted);
}
