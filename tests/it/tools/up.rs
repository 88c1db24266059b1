//! `rekindle up`: a primary, its replicas and sentinels with one command.

use crate::support::admission::admit;
use crate::support::client::{bulk, text, texts};
use crate::support::session::{Terminal, expect};
use crate::support::shell::Shell;
use crate::support::up::{Running, in_terminal, up};
use crate::support::waiting::Ending;
use crate::support::{Client, Folder, PATIENCE, free_range, have, holds_within, program, signals, wait_until};
use resp::Value;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

fn process_id(port: u16) -> String {
    let info = Client::tcp(port).unwrap().text(&["INFO", "server"]);
    info.lines().find_map(|l| l.strip_prefix("process_id:")).unwrap().trim().to_owned()
}

#[test]
fn one_command_starts_a_primary_its_replicas_and_sentinels() {
    let (folder, port) = (Folder::new(), free_range(6));
    let mut command = up(port, &["--plain", "--down-after", "300", "--seconds", "60", "--dir"]);
    let child = command.arg(folder.path()).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut running = Running(child.spawn().unwrap());
    let mut pids = Vec::new();
    for port in port..port + 6 {
        wait_until(PATIENCE, || Client::tcp(port).is_ok_and(|mut c| c.answers()));
        pids.push(process_id(port));
    }
    for other in port..port + 6 {
        let info = Client::tcp(other).unwrap().text(&["INFO", "server"]);
        assert!(info.contains(&format!("group_name:up-{port}\r")), "{info}");
    }
    Client::tcp(port).unwrap().ok(&["SET", "greeting", "hello"]);
    wait_until(PATIENCE, || Client::tcp(port + 2).unwrap().call(&["GET", "greeting"]) == bulk("hello"));
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut out = String::new();
    // When all have been shown to be well, the primary dies.
    let shown = |out: &str, needles: &[&str]| out.lines().any(|line| needles.iter().all(|n| line.contains(n)));
    let well = |out: &str| {
        let primary = format!("primary=127.0.0.1:{port} ");
        let replica =
            |port: u16| shown(out, &[&format!("port={port} "), "role=replica", "link=up", "bytes_behind=0", "keys=1"]);
        let sentinel = |port: u16| {
            shown(out, &[&format!("sentinel port={port} "), "sees=ok", &primary, "replicas=2", "sentinels=3"])
        };
        shown(out, &[&format!("port={port} "), "role=primary_of_2", "keys=1"])
            && (port + 1..port + 3).all(replica)
            && (port + 3..port + 6).all(sentinel)
    };
    for line in lines.by_ref() {
        out += &format!("{line}\n");
        if well(&out) {
            break;
        }
    }
    assert!(well(&out), "{out}");
    Command::new("kill").args(["-9", &pids[0]]).status().unwrap();
    for line in lines.by_ref() {
        out += &format!("{line}\n");
        if line.starts_with("event ") && line.contains(" sees the primary move from ") {
            break;
        }
    }
    Command::new("kill").arg(running.0.id().to_string()).status().unwrap();
    lines.for_each(|line| out += &format!("{line}\n"));
    assert!(running.0.wait_for_end().success(), "{out}");
    assert!(shown(&out, &["event ", &format!(" sees the primary move from 127.0.0.1:{port} to ")]), "{out}");
    for pid in pids {
        let command = std::fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        assert!(!command.contains("rekindle"), "process {pid} is still there");
    }
    // A folder may be named from the working folder on.
    let mut command = up(port, &["--plain", "--seconds", "1", "--dir", "data"]);
    let output = command.current_dir(folder.path()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(folder.path().join("data").is_dir());
    // A port in use is named, and what to do.
    let _taken = TcpListener::bind(("127.0.0.1", port + 1)).unwrap();
    let output = up(port, &["--plain", "--seconds", "1"]).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success());
    assert!(error.contains(&format!("port {} is in use", port + 1)) && error.contains("--port"), "{error}");
}

#[test]
fn no_process_outlives_it_however_it_ends() {
    for signal in ["QUIT", "KILL"] {
        let (folder, port) = (Folder::new(), free_range(6));
        let mut command = up(port, &["--plain", "--replicas", "1", "--sentinels", "1", "--seconds", "60", "--dir"]);
        let mut running = Running(command.arg(folder.path()).stdout(Stdio::null()).spawn().unwrap());
        let ports = [port, port + 1, port + 3];
        wait_until(PATIENCE, || ports.iter().all(|port| Client::tcp(*port).is_ok_and(|mut c| c.answers())));
        let pids = ports.map(process_id);
        // The kernel ends a frozen one, too.
        Command::new("kill").args(["-STOP", &pids[1]]).status().unwrap();
        Command::new("kill").args([format!("-{signal}"), running.0.id().to_string()]).status().unwrap();
        assert_eq!(running.0.wait_for_end().success(), signal == "QUIT");
        let is_gone = |pid: &String| process_state(pid).is_none_or(|state| state == 'Z');
        wait_until(PATIENCE, || pids.iter().all(is_gone));
        let scratch = std::env::temp_dir().join(format!("rekindle-up-{}", running.0.id()));
        assert_eq!(std::fs::remove_dir_all(scratch).is_ok(), signal == "KILL", "only who is killed leaves a folder");
    }
}

#[test]
fn a_folder_is_used_again_with_new_times_and_the_same_ports() {
    let (folder, port) = (Folder::new(), free_range(6));
    let run = |first: u16, replicas: &str, down_after: &str| {
        let mut command = up(first, &["--plain", "--sentinels", "1", "--seconds", "1", "--replicas", replicas]);
        let output = command.args(["--down-after", down_after, "--dir"]).arg(folder.path()).output().unwrap();
        (output.status.success(), String::from_utf8(output.stderr).unwrap())
    };
    for down_after in ["5000", "700"] {
        assert_eq!(run(port, "0", down_after), (true, String::new()));
        let file = std::fs::read_to_string(folder.file(&format!("{}/conf", port + 3))).unwrap();
        let lines: Vec<&str> = file.lines().filter(|line| line.contains("down-after")).collect();
        assert_eq!(lines, [format!("sentinel down-after-milliseconds mymaster {down_after}")]);
    }
    for (first, replicas) in [(port, "1"), (port + 1, "0")] {
        let (good, error) = run(first, replicas, "700");
        let said = format!("is of servers on the ports {port} and sentinels on {}:", port + 3);
        assert!(!good && error.contains(&said) && error.contains("--dir"), "{error}");
    }
    assert!(!folder.path().join((port + 1).to_string()).exists(), "nothing has been written for the refused ones");
}

#[test]
fn ports_that_are_too_high_are_told_by_the_option_that_was_given() {
    for (options, advice) in [
        (&["--port", "50000"][..], "choose a lower --port, or give the first one with --sentinel-port"),
        (&["--port", "65535"], "choose a lower --port"),
        (&["--sentinel-port", "65534"], "choose a lower --sentinel-port"),
    ] {
        let output = Command::new(program()).arg("up").args(options).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && error.trim_end().ends_with(advice), "{error}");
    }
}

/// The seconds behind a word of a line.
fn seconds(line: &str, word: &str) -> f64 {
    let after = line.split(word).nth(1).unwrap_or_else(|| panic!("{word:?} is not in {line}"));
    after.split([' ', ',', ';', ':']).next().unwrap().parse().unwrap()
}

#[test]
fn a_fail_over_tells_where_its_time_went_and_how_many_writes_it_lost() {
    let (folder, port) = (Folder::new(), free_range(6));
    let mut command = up(port, &["--plain", "--down-after", "300", "--seconds", "60", "--load", "500", "--dir"]);
    let child = command.arg(folder.path()).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut running = Running(child.spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    // Under load all three have work, and the replicas' lag is known.
    let mut busy = [false; 3];
    for line in lines.by_ref() {
        let at = (0..3).find(|n| line.starts_with(&format!("port={} ", port + n)));
        if let Some(at) = at.filter(|_| line.contains("keys=100") && !line.contains("ops/s=0 ")) {
            busy[usize::from(at)] = at == 0 || !line.contains("lag_ms=- ");
        }
        if busy == [true; 3] {
            break;
        }
    }
    assert_eq!(busy, [true; 3]);
    // It does not answer, so that it has to be found dead.
    let pid = process_id(port);
    Command::new("kill").args(["-STOP", &pid]).status().unwrap();
    let mut events = Vec::new();
    let mut noted = lines.by_ref().inspect(|line| events.extend(line.strip_prefix("event ").map(str::to_owned)));
    let line = noted.find(|line| line.contains("acknowledged write")).expect("the failover is reported");
    Command::new("kill").args(["-CONT", &pid]).status().unwrap();
    assert!(line.starts_with("failover ") && line.contains(&format!(" {port} → ")), "{line}");
    let parts = ["found dead ", "elected ", "promoted "].map(|word| seconds(&line, word));
    assert!((parts.iter().sum::<f64>() - seconds(&line, " in ")).abs() < 0.001, "{line}");
    assert!(parts[0] >= 0.2, "down-after-milliseconds is 300, and the last answer was at most a while before: {line}");
    assert!(seconds(&line, "; ") >= 0.0, "{line}");
    for milestone in [" is down (odown)", " is elected to fail over "] {
        assert!(events.iter().any(|event| event.contains(milestone)), "{milestone}: {events:#?}");
    }
    for detail in ["(sdown)", " epoch ", " chooses ", " finds replica "] {
        assert!(!events.iter().any(|event| event.contains(detail)), "{detail}: {events:#?}");
    }
}

#[test]
fn without_a_load_no_server_shows_any() {
    let (folder, port) = (Folder::new(), free_range(6));
    let mut command = up(port, &["--plain", "--seconds", "4", "--dir"]);
    let output = command.arg(folder.path()).stdin(Stdio::null()).output().unwrap();
    let out = String::from_utf8_lossy(&output.stdout);
    let servers: Vec<&str> = out.lines().filter(|line| line.starts_with("port=")).collect();
    assert!(servers.len() >= 6, "{out}");
    assert!(servers.iter().all(|line| line.contains(" ops/s=0 ")), "{out}");
}

#[test]
fn a_key_kills_the_primary_and_the_sentinels_fail_over() {
    if !have("script") {
        return;
    }
    let (folder, port) = (Folder::new(), free_range(6));
    let line = format!(
        "stty rows 40 cols 120; exec {} up --port {port} --sentinel-port {} --down-after 300 --dir {}",
        program(),
        port + 3,
        folder.path().display()
    );
    let mut terminal = in_terminal(&line, &folder);
    let mut keys = terminal.0.stdin.take().unwrap();
    let role = |port: u16| match Client::tcp(port).ok()?.try_call(&["ROLE"]).ok()? {
        Value::Array(items) => Some(text(&items[0])),
        _ => None,
    };
    let is = |port: u16, expected: &str| role(port).as_deref() == Some(expected);
    let screen = || std::fs::read_to_string(folder.file("screen")).unwrap_or_default();
    let knows_all = |port: u16| {
        let masters = Client::tcp(port).and_then(|mut c| c.try_call(&["INFO", "sentinel"]));
        masters.is_ok_and(|info| text(&info).contains("slaves=2,sentinels=3"))
    };
    wait_until(PATIENCE, || (port + 3..port + 6).all(knows_all) && screen().contains("kill"));
    keys.write_all(b"k").unwrap();
    wait_until(PATIENCE, || is(port + 1, "master") || is(port + 2, "master"));
    assert!(role(port).is_none(), "the old primary is dead");
    keys.write_all(b"r").unwrap();
    wait_until(PATIENCE, || is(port, "slave"));
    keys.write_all(b"q").unwrap();
    assert!(terminal.0.wait_for_end().success());
    assert!((port..port + 6).all(|port| Client::tcp(port).is_err()), "all have been stopped");
}

/// The state of a process as the kernel names it: `S`, `T`, …
fn process_state(pid: &str) -> Option<char> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    stat.rsplit(") ").next()?.chars().next()
}

/// How many replicas the sentinel on this port reaches, and has seen with a link to their primary.
fn sees_linked_replicas(port: u16) -> usize {
    let replicas = Client::tcp(port).unwrap().call(&["SENTINEL", "REPLICAS", "mymaster"]);
    let is_linked = |replica: &&Value| {
        let words = texts(replica);
        let has = |name: &str, value: &str| words.chunks(2).any(|field| field == [name, value]);
        has("flags", "slave") && has("master-link-status", "ok")
    };
    replicas.elements().iter().filter(is_linked).count()
}

#[test]
fn keys_freeze_cut_off_hand_over_kill_restart_and_load() {
    if !have("script") {
        return;
    }
    let (folder, port) = (Folder::new(), free_range(6));
    let (dir, sentinels) = (folder.path().display(), port + 3);
    let line = format!(
        "stty rows 20 cols 60; exec {} up --port {port} --sentinel-port {sentinels} --down-after 300 --dir {dir}",
        program()
    );
    let mut terminal = in_terminal(&line, &folder);
    let mut keys = terminal.0.stdin.take().unwrap();
    let mut press = |text: &str| keys.write_all(text.as_bytes()).unwrap();
    let role = |port: u16| match Client::tcp(port).ok()?.try_call(&["ROLE"]).ok()? {
        Value::Array(items) => Some(text(&items[0])),
        _ => None,
    };
    let is = |port: u16, expected: &str| role(port).as_deref() == Some(expected);
    let follows = |port: u16| {
        let info = Client::tcp(port).and_then(|mut c| c.try_call(&["INFO", "replication"]));
        info.is_ok_and(|info| text(&info).contains("master_link_status:up"))
    };
    let screen = || std::fs::read_to_string(folder.file("screen")).unwrap_or_default();
    let all_agree = || {
        (sentinels..sentinels + 3).all(|port| {
            let info = Client::tcp(port).and_then(|mut c| c.try_call(&["INFO", "sentinel"]));
            info.is_ok_and(|info| text(&info).contains("status=ok") && text(&info).contains("slaves=2,sentinels=3"))
        })
    };
    wait_until(PATIENCE, || all_agree() && screen().contains("kill"));
    // The first server stays the chosen one, whoever is the primary.
    press("\x1b[B\x1b[A");
    let pid = process_id(port);
    press("f");
    wait_until(PATIENCE, || process_state(&pid) == Some('T'));
    wait_until(PATIENCE, || is(port + 1, "master") || is(port + 2, "master"));
    press("f");
    wait_until(PATIENCE, || process_state(&pid) != Some('T') && follows(port) && all_agree());

    press("c");
    wait_until(PATIENCE, || Client::tcp(port).is_err());
    assert!(process_state(&pid).is_some_and(|state| "RSD".contains(state)), "it runs on");
    press("c");
    wait_until(PATIENCE, || follows(port) && all_agree());

    let primary = || (port..port + 3).find(|port| is(*port, "master"));
    let before = primary();
    // The first sentinel gets the request, and refuses it until it has seen a replica with a working link.
    wait_until(PATIENCE, || sees_linked_replicas(sentinels) == 2);
    press("h");
    let handed_over = holds_within(PATIENCE, || primary().is_some_and(|now| Some(now) != before));
    assert!(handed_over, "{}", screen());
    wait_until(PATIENCE, || (port..port + 3).filter(|port| follows(*port)).count() == 2 && all_agree());

    press("w");
    let count = |port: u16| Client::tcp(port).and_then(|mut c| c.try_call(&["DBSIZE"])).ok();
    wait_until(PATIENCE, || (port..port + 3).all(|port| count(port) == Some(Value::Int(100))));
    press("w");

    press("k");
    wait_until(PATIENCE, || Client::tcp(port).is_err() && process_state(&pid).is_none());
    press("r");
    wait_until(PATIENCE, || follows(port) || is(port, "master"));
    press("q");
    assert!(terminal.0.wait_for_end().success());
    assert!((port..port + 6).all(|port| Client::tcp(port).is_err()), "all have been stopped");
}

#[test]
fn a_handover_goes_to_the_chosen_replica_under_sentinels() {
    if !have("script") {
        return;
    }
    let (folder, port) = (Folder::new(), free_range(6));
    let (dir, sentinels) = (folder.path().display(), port + 3);
    let options = format!("--port {port} --sentinel-port {sentinels} --down-after 60000 --dir {dir}");
    let mut terminal = in_terminal(&format!("stty rows 40 cols 120; exec {} up {options}", program()), &folder);
    let mut keys = terminal.0.stdin.take().unwrap();
    let info = |port: u16| Client::tcp(port).and_then(|mut c| c.try_call(&["INFO"])).map(|info| text(&info));
    let has = |port: u16, needle: &str| info(port).is_ok_and(|info| info.contains(needle));
    let leads = |primary: u16| {
        let named = format!("status=ok,address=127.0.0.1:{primary},slaves=2,sentinels=3");
        (sentinels..sentinels + 3).all(|port| has(port, &named))
            && info(primary).is_ok_and(|info| info.matches("state=online").count() == 2)
    };
    let screen = || std::fs::read_to_string(folder.file("screen")).unwrap_or_default();
    wait_until(PATIENCE, || leads(port) && screen().contains("primary"));
    // The sentinels would choose the other replica. The mark moves down twice, then up twice.
    for (target, unwanted, moves) in [(port + 2, port + 1, "\x1b[B\x1b[B"), (port, port + 1, "\x1b[A\x1b[A")] {
        Client::tcp(unwanted).unwrap().ok(&["CONFIG", "SET", "replica-priority", "1"]);
        keys.write_all(format!("{moves}h").as_bytes()).unwrap();
        wait_until(PATIENCE, || leads(target));
    }
}

#[test]
fn closing_the_terminal_stops_all_processes() {
    if !have("script") {
        return;
    }
    let (folder, port) = (Folder::new(), free_range(6));
    let (dir, sentinels) = (folder.path().display(), port + 3);
    let line = format!("exec {} up --port {port} --sentinel-port {sentinels} --dir {dir}", program());
    let mut terminal = in_terminal(&line, &folder);
    wait_until(PATIENCE, || (port..port + 6).all(|port| Client::tcp(port).is_ok_and(|mut c| c.answers())));
    terminal.0.kill().unwrap();
    wait_until(PATIENCE, || (port..port + 6).all(|port| Client::tcp(port).is_err()));
}

/// The end of the line of a failover that no writer has noticed.
const UNHARMED: &str = "; 0 acknowledged writes lost, 0 doubled, 0 errors, 0 messages missed";

/// Kills the primary of `up --quorum` while writes that it has passed on are unanswered. Returns the failover's line.
fn crash_with_unanswered_writes(has_receipts: bool) -> String {
    admit(4);
    let folder = Folder::new();
    let port = free_range(6);
    let up = |options: &[&str]| {
        let mut command = Command::new(program());
        // The primary must keep its role while both replicas are frozen.
        command.args(["up", "--quorum", "--plain", "--down-after", "2000", "--port", &port.to_string(), "--dir"]);
        command.arg(folder.path()).args(options).stdin(Stdio::null());
        command
    };

    if !has_receipts {
        assert!(up(&["--seconds", "0"]).output().unwrap().status.success());
        for port in port..port + 3 {
            let file = folder.file(&format!("{port}/conf"));
            let text = std::fs::read_to_string(&file).unwrap();
            std::fs::write(file, text.replace("primary-port-receipts yes", "primary-port-receipts no")).unwrap();
        }
    }

    let mut running = Running(up(&["--load", "100", "--seconds", "60"]).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let line = lines.find(|line| line.contains("role=primary_of_2") && line.contains("quorum_voters_up=3")).unwrap();
    let primary = (port..port + 3).find(|port| line.starts_with(&format!("port={port} "))).unwrap();
    let pid = |port: u16| process_id(port).parse::<u32>().unwrap();
    let primary_pid = pid(primary);
    let replicas: Vec<u32> = (port..port + 3).filter(|port| *port != primary).map(pid).collect();

    // A frozen server answers nothing, so the test reads the append-only files.
    let pushes = |port: u16| {
        let files = std::fs::read_dir(folder.file(&format!("{port}/appendonlydir"))).unwrap();
        let texts = files.filter_map(|file| std::fs::read(file.unwrap().path()).ok());
        texts.map(|bytes| String::from_utf8_lossy(&bytes).matches("\r\nRPUSH\r\n").count()).sum::<usize>()
    };
    wait_until(PATIENCE, || pushes(primary) > 20);

    // A write that no replica has stored is unanswered, and waits in their sockets. If the freeze catches the writer
    // emptying its list, no such write follows.
    wait_until(PATIENCE, || {
        for pid in &replicas {
            signals::freeze(*pid);
        }
        let stored = (port..port + 3).filter(|port| *port != primary).map(pushes).max().unwrap();
        let is_unanswered = holds_within(Duration::from_millis(300), || pushes(primary) > stored);
        if is_unanswered {
            signals::send(primary_pid, "KILL");
        }
        replicas.iter().for_each(|pid| signals::thaw(*pid));
        is_unanswered
    });

    lines.find(|line| line.contains(" doubled, ")).expect("the failover is reported")
}

#[test]
fn with_a_quorum_a_crash_doubles_no_write_and_causes_no_error() {
    let report = crash_with_unanswered_writes(true);
    assert!(report.ends_with(UNHARMED), "{report}");
}

#[test]
fn with_tls_the_proxy_reaches_the_voters_too() {
    admit(4);
    let mut command = Command::new(program());
    command.args(["up", "--quorum", "--tls", "--plain", "--cut-after", "1", "--seconds", "60"]);
    command.args(["--port", &free_range(6).to_string()]);
    let mut running = Running(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());

    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.any(|line| line.contains(" writes lost, 0 doubled, ")));
}

#[test]
fn without_receipts_the_same_crash_doubles_writes_and_closes_the_connection() {
    let report = crash_with_unanswered_writes(false);
    assert!(report.contains("; 0 acknowledged writes lost, "), "{report}");
    assert!(seconds(&report, " lost, ") >= 1.0 && seconds(&report, " doubled, ") >= 1.0, "{report}");
}

#[test]
fn with_a_quorum_a_primary_that_is_cut_off_under_load_loses_no_acknowledged_write() {
    admit(3);
    let port = free_range(6);
    let mut command = Command::new(program());
    command.args(["up", "--quorum", "--plain", "--cut-after", "1", "--seconds", "60", "--port", &port.to_string()]);
    let mut running = Running(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut out = String::new();
    let mut find = |needle: &str| {
        let found = lines.by_ref().inspect(|line| out += &format!("{line}\n")).find(|line| line.contains(needle));
        found.unwrap_or_else(|| panic!("{needle:?} is not in:\n{out}"))
    };
    let cut = find("off from the other voters");
    let old = (port..port + 3).find(|port| cut.contains(&format!("127.0.0.1:{port} "))).unwrap();
    let report = find(" doubled, ");
    assert!(report.contains(&format!(" {old} → ")) && report.ends_with(UNHARMED), "{report}");
    find("quorum_voters_up=2");
    // Clients still reach the old primary, which refuses their writes or closes their connections.
    wait_until(PATIENCE, || Client::tcp(old).is_ok_and(|mut client| client.answers()));
    let reply = Client::tcp(old).unwrap().try_call(&["SET", "k", "v"]);
    assert!(matches!(reply, Ok(Value::Error(_)) | Err(_)), "{reply:?}");
}

#[test]
fn its_replicas_answer_reads_on_request_and_the_picture_counts_them() {
    let (port, page, reads) = (free_range(6), free_range(3), free_range(3));
    let (page_text, reads_text) = (page.to_string(), reads.to_string());
    let mut command = up(port, &["--plain", "--seconds", "60", "--page", &page_text, "--local-reads", &reads_text]);
    let mut running = Running(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines();
    assert!(lines.nth(2).unwrap().unwrap().contains(&format!("127.0.0.1:{reads} ")));
    let mut session = Client::tcp(reads + 2).unwrap();
    session.call(&["SCAN", "0"]);
    wait_until(PATIENCE, || {
        session.call(&["GET", "k"]);
        let picture = crate::support::monitoring::get(page, "/topology").1;
        let mut counts = picture.split(r#""local_reads":"#).skip(1);
        counts.any(|rest| !rest.starts_with('0')) && picture.contains(r#"{"reads":1,"reason":"command"}"#)
    });
    let metrics = crate::support::monitoring::get(page + 2, "/metrics").1;
    assert!(metrics.contains("rekindle_relayed_reads_total{reason=\"command\"} 1\n"), "{metrics}");
}

#[test]
fn it_serves_the_live_picture_on_request_and_names_its_address() {
    let (port, page) = (free_range(6), free_range(3));
    let mut command = up(port, &["--plain", "--seconds", "60", "--page", &page.to_string()]);
    let mut running = Running(command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines();
    assert_eq!(lines.nth(1).unwrap().unwrap(), format!("the dashboard is at http://127.0.0.1:{}/", page + 1));
    let get = crate::support::monitoring::get;
    wait_until(PATIENCE, || get(page + 1, "/topology").1.contains(&format!("127.0.0.1:{port}")));
    assert_eq!([page, page + 2].map(|page| get(page, "/").0), [200; 2]);

    let second = up(free_range(6), &["--plain", "--seconds", "1", "--page", &page.to_string()]).output().unwrap();
    let error = String::from_utf8_lossy(&second.stderr);
    assert!(error.contains(&format!("port {page} is in use")) && error.contains("--page"), "{error}");
}

#[test]
fn a_bad_flushall_is_undone_from_the_archive() {
    let port = free_range(6);
    let options =
        ["--plain", "--replicas", "1", "--sentinels", "1", "--archive", "--flush-after", "0", "--seconds", "60"];
    let mut running = Running(up(port, &options).stdin(Stdio::null()).stdout(Stdio::piped()).spawn().unwrap());
    let mut lines = BufReader::new(running.0.stdout.take().unwrap()).lines().map(Result::unwrap);
    let mut out = String::new();
    for part in ["FLUSHALL has deleted 1000 keys", "rekindle restore ARCHIVE --before ", "s: the primary has 1000 keys"]
    {
        let is_found = lines.by_ref().inspect(|line| out += &format!("{line}\n")).any(|line| line.contains(part));
        assert!(is_found, "{out}");
    }
    let mut replica = Client::tcp(port + 1).unwrap();
    assert_eq!(replica.call(&["GET", "up:order:7"]), bulk("paid 7"));
    assert!(replica.text(&["INFO", "commandstats"]).contains("cmdstat_flushall:calls=2,"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn with_sites_it_shows_a_disaster_and_the_way_back() {
    let Some(shell) = Shell::isolated() else { return };
    shell.enter_lines("rekindle up --sites >up.log 2>&1 &");

    for told in [
        "...A disaster would cost...",
        "...far is the active site now. It has all writes that were acknowledged before...",
        "...main is the active site now...This step has lost 0 of its...",
        "...The group keeps running until Ctrl-C...",
    ] {
        expect(&shell, "cat up.log", told);
    }
    assert!(shell.enter_lines("kill -INT $! && wait $!").0);
}
