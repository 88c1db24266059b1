//! Any bytes from servers, from other sentinels and from the configuration file: nothing may panic, and what is accepted
//! must make sense.

use crate::api::{Action, ClientId, Event, LogLevel, Millis, Reply, Setup};
use crate::{Hello, IncludedLine, InfoReport, Sentinel, limits};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::group_name::GroupName;
use core::net::{IpAddr, Ipv4Addr};

const BASE: &str =
    "sentinel myid 0123456789abcdef0123456789abcdef01234567\nsentinel monitor mymaster 10.0.0.1 6379 2\n";

fn sentinel(text: impl AsRef<[u8]>) -> Result<Sentinel, crate::ConfigError> {
    with_included(text.as_ref(), &[])
}

fn with_included(text: &[u8], included: &[IncludedLine]) -> Result<Sentinel, crate::ConfigError> {
    // The server reads this option, and the sentinel only keeps its line.
    let name = text.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"group-name "));
    let setup = Setup {
        config_text: text.into(),
        port: 26379,
        requirepass: None,
        group_name: GroupName::parse(name.unwrap_or_default()).unwrap_or_default(),
        log_level: LogLevel::Notice,
        seed: 1,
    };
    Sentinel::with_included(setup, included, Millis { monotonic: 1, wall: 1 })
}

fn named_sentinel() -> Sentinel {
    sentinel(["group-name shop\n", BASE].concat()).expect("our own configuration")
}

fn drain(sentinel: &mut Sentinel) -> Vec<Action> {
    core::iter::from_fn(|| sentinel.poll_action()).collect()
}

/// The entry of the fuzz target `hello`: a message, read alone and taken by a sentinel. A sentinel with a `group-name` also takes
/// each of its lines as a message, since a name precedes its hello.
pub fn fuzz_hello(data: &[u8]) {
    if let Ok(hello) = Hello::parse(data) {
        assert!(hello.config_epoch <= hello.current_epoch && hello.current_epoch <= limits::EPOCH_MAX);
        assert!(hello.port != 0 && hello.primary_port != 0);
    }
    publish(sentinel(BASE).expect("our own configuration"), &[data, data]);
    publish(named_sentinel(), &data.split(|byte| *byte == b'\n').take(8).collect::<Vec<_>>());
}

fn publish(mut sentinel: Sentinel, messages: &[&[u8]]) {
    for (now, &data) in (2..).zip(messages) {
        let args = [&b"PUBLISH"[..], b"__sentinel__:hello", data].map(<[u8]>::to_vec).to_vec();
        sentinel.handle(Millis { monotonic: now, wall: now as i64 }, Event::Command { client: ClientId(1), args });
        let actions = drain(&mut sentinel);
        for action in &actions {
            if let Action::Save { save, .. } = action {
                let now = Millis { monotonic: now, wall: now as i64 };
                sentinel.handle(now, Event::Saved { save: *save, error: None });
            }
        }
        let actions: Vec<Action> = actions.into_iter().chain(drain(&mut sentinel)).collect();
        let answers = actions.iter().filter(|a| matches!(a, Action::Answer { .. })).count();
        assert_eq!(answers, 1, "every command has one answer");
    }
    assert_alive(&mut sentinel);
    let view = &sentinel.views()[0];
    assert!(view.sentinels <= limits::SENTINELS_MAX && view.config_epoch <= sentinel.current_epoch());
    // Whoever it names is not there, and counts no longer.
    for now in (1..15).map(|second| second * 1000) {
        sentinel.handle(Millis { monotonic: now, wall: now as i64 }, Event::Tick);
    }
    assert_eq!(sentinel.views()[0].sentinels, 0, "nobody is taken for a sentinel for good by a message alone");
}

/// The entry of the fuzz target `info`: a reply, read alone and taken by a sentinel from its primary.
pub fn fuzz_info(data: &[u8]) {
    assert!(InfoReport::parse(data).replicas.len() <= limits::REPLICAS_MAX);
    answer_info(sentinel(BASE).expect("our own configuration"), data, 4);
    // The comparison of names takes a round.
    let replicas = answer_info(named_sentinel(), data, 5);
    assert!(replicas == 0 || matches!(base::group_name::in_info(data), b"" | b"shop"), "a stranger is not believed");
}

/// Returns how many replicas the sentinel knows afterwards.
fn answer_info(mut sentinel: Sentinel, data: &[u8], rounds: usize) -> usize {
    let mut now = 1;
    // Whatever it connects to, its INFO says this.
    for _ in 0..rounds {
        for action in drain(&mut sentinel) {
            let event = match action {
                Action::Connect { link, .. } => Event::LinkOpened { link, local: IpAddr::V4(Ipv4Addr::LOCALHOST) },
                Action::Send { link, args } => {
                    let reply = match args[0].as_slice() {
                        b"INFO" => Reply::Bulk(data.to_vec()),
                        b"PUBLISH" => Reply::Int(1),
                        _ => Reply::Status(b"PONG".to_vec()),
                    };
                    Event::Received { link, reply }
                }
                Action::Save { save, .. } => Event::Saved { save, error: None },
                Action::Close { .. }
                | Action::Answer { .. }
                | Action::Emit { .. }
                | Action::Log { .. }
                | Action::SetLogLevel(_)
                | Action::RunScript { .. }
                | Action::KillScript { .. }
                | Action::Resolve { .. }
                | Action::CheckExecutable { .. }
                | Action::Exit { .. } => continue,
            };
            now += 1;
            sentinel.handle(Millis { monotonic: now, wall: now as i64 }, event);
        }
    }
    let replicas = sentinel.views()[0].replicas.len();
    assert!(replicas <= limits::REPLICAS_MAX);
    assert_alive(&mut sentinel);
    replicas
}

/// Whatever it was told, a sentinel can start again from its file, know as much as before, and have a part in elections: another one
/// with the same file votes in the next epoch, and in the one after.
fn assert_alive(first: &mut Sentinel) {
    let text = saved(first);
    let mut second = sentinel(&text).expect("a sentinel starts again with what it has saved");
    assert_eq!(second.current_epoch(), first.current_epoch());
    drain(&mut second);
    let view = &second.views()[0];
    let (host, port) = (view.host.clone(), view.port.to_string());
    for _ in 0..2 {
        let epoch = second.current_epoch() + 1;
        let candidate = "cccccccccccccccccccccccccccccccccccccccc";
        let words = ["SENTINEL", "is-master-down-by-addr", &host, &port, &epoch.to_string(), candidate];
        let args = words.map(|word| word.as_bytes().to_vec()).to_vec();
        second.handle(Millis { monotonic: 3, wall: 3 }, Event::Command { client: ClientId(2), args });
        assert_eq!(second.current_epoch(), epoch, "there is always a next epoch");
        assert_eq!(second.views()[0].vote_epoch, epoch, "and a vote in it");
    }
}

/// Beginnings of lines that a sentinel's file has, and values, right and wrong ones.
const WORDS: &[&str] = &[
    "sentinel monitor m 10.0.0.1 6379 2\n",
    "sentinel monitor n ::1 6380 1\n",
    "sentinel monitor",
    "sentinel down-after-milliseconds m",
    "sentinel failover-timeout m",
    "sentinel parallel-syncs m",
    "sentinel notification-script m",
    "sentinel client-reconfig-script m",
    "sentinel auth-pass m",
    "sentinel auth-pass-file m",
    "sentinel auth-user m",
    "sentinel leader-epoch m",
    "sentinel config-epoch m",
    "sentinel known-replica m",
    "sentinel known-slave n",
    "sentinel known-sentinel m",
    "sentinel known-sentinel n",
    "sentinel rename-command m",
    "sentinel master-reboot-down-after-period m",
    "sentinel primary-reboot-down-after-period n",
    "sentinel myid",
    "sentinel current-epoch",
    "sentinel announce-ip",
    "sentinel announce-port",
    "sentinel resolve-hostnames",
    "sentinel announce-hostnames",
    "sentinel deny-scripts-reconfig",
    "sentinel sentinel-user",
    "sentinel sentinel-pass",
    "sentinel sentinel-pass-file",
    "sentinel",
    "port",
    "dir",
    "user",
    "#",
    "# it's a comment",
    "\r",
    "\u{feff}",
    "m",
    "n",
    "10.0.0.2",
    "10.0.0.3",
    "2001:db8::1",
    "host.example",
    "-",
    "0",
    "1",
    "2",
    "6379",
    "26379",
    "65536",
    "5000",
    "281474976710656",
    "99999999999999999999",
    "yes",
    "no",
    "GET",
    "CONFIG",
    "/bin/true",
    "\"\"",
    "\"a \\x00 b\"",
    "'a",
    "aaaaaaaaaabbbbbbbbbbccccccccccdddddddddd",
    "0123456789012345678901234567890123456789",
    "x",
];

/// The entry of the fuzz target `sentinel_config`: a file, or words for one ([`base::fuzz::spelled`]). What is accepted can be written and read
/// again, with the same meaning. It can still be read after all its names have resolved to one address.
pub fn fuzz_config(data: &[u8]) {
    let data = base::fuzz::spelled(data, WORDS);
    fuzz_as_included(&data);
    let Ok(mut first) = sentinel(&data) else { return };
    let (written, names) = saved_with_lookups(&mut first);
    let mut second = sentinel(&written).expect("what we write we can read");
    assert_eq!(first.views(), second.views());
    assert_eq!(saved(&mut second), written, "writing again changes nothing");
    if !names.is_empty() {
        for name in names {
            let addresses = alloc::vec![Ipv4Addr::new(10, 0, 0, 2).into()];
            first.handle(Millis { monotonic: 2, wall: 2 }, Event::Resolved { name, addresses });
        }
        sentinel(saved(&mut first)).expect("a sentinel starts again whatever its names resolve to");
    }
}

/// Every other line stands in an included file.
fn fuzz_as_included(data: &[u8]) {
    let text = base::config_file::Text::new(data);
    let main = text.with_lines(text.lines().step_by(2).map(|line| line.bytes));
    let included = text.lines().skip(1).step_by(2);
    let included: Vec<IncludedLine> = included
        .map(|line| IncludedLine {
            file: "i".into(),
            line: line.number,
            bytes: line.bytes.to_vec(),
            included_at: Some(0),
        })
        .collect();
    let Ok(mut first) = with_included(&main, &included) else { return };
    let second =
        with_included(&saved(&mut first), &included).expect("what we write we can read beside the included file");
    assert_eq!(first.views(), second.views());
}

/// The file as a sentinel writes it.
fn saved(sentinel: &mut Sentinel) -> Vec<u8> {
    saved_with_lookups(sentinel).0
}

/// The same, with the names for which the sentinel has asked the resolver since its actions were last fetched.
fn saved_with_lookups(sentinel: &mut Sentinel) -> (Vec<u8>, Vec<String>) {
    let args = [b"SENTINEL".to_vec(), b"FLUSHCONFIG".to_vec()].to_vec();
    sentinel.handle(Millis { monotonic: 2, wall: 2 }, Event::Command { client: ClientId(1), args });

    let mut file = None;
    let mut names = Vec::new();
    while let Some(action) = sentinel.poll_action() {
        if let Action::Save { save, text } = action {
            file = Some(text);
            sentinel.handle(Millis { monotonic: 2, wall: 2 }, Event::Saved { save, error: None });
        } else if let Action::Resolve { name } = action {
            names.push(name);
        }
    }
    (file.expect("FLUSHCONFIG saves"), names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::{fs, path::PathBuf, vec};

    fn corpus(name: &str) -> Vec<Vec<u8>> {
        let folder: PathBuf = [env!("CARGO_MANIFEST_DIR"), "../../fuzz/corpus", name].iter().collect();
        let files = fs::read_dir(&folder).unwrap_or_else(|e| panic!("{}: {e}", folder.display()));
        files.map(|f| fs::read(f.unwrap().path()).unwrap()).collect()
    }

    #[test]
    fn the_corpora_run() {
        for (name, run) in [("hello", fuzz_hello as fn(&[u8])), ("info", fuzz_info), ("sentinel_config", fuzz_config)] {
            let seeds = corpus(name);
            assert!(seeds.len() >= 3, "the corpus of {name} is missing");
            for seed in seeds {
                run(&seed);
                for cut in 0..seed.len().min(200) {
                    run(&seed[..cut]);
                }
            }
        }
    }

    const ID: &str = "aaaaaaaaaabbbbbbbbbbccccccccccdddddddddd";

    proptest! {
        #[test]
        fn hellos_of_any_parts_never_panic(
            parts in prop::collection::vec(prop_oneof![
                Just(String::new()), Just(ID.into()), Just("mymaster".into()), Just("10.0.0.1".into()), Just("::1".into()),
                any::<u64>().prop_map(|n| std::format!("{n}")), (0u32..64, -1i64..2).prop_map(|(bit, more)| std::format!("{}", (1i128 << bit) + i128::from(more))), any::<i16>().prop_map(|n| std::format!("{n}")), "\\PC{0,8}"], 6..10)) {
            fuzz_hello(parts.join(",").as_bytes());
        }

        #[test]
        fn info_of_any_lines_never_panics(
            lines in prop::collection::vec((prop_oneof![Just("role"), Just("slave0"), Just("slave7"), Just("run_id"), Just("master_host"),
                Just("master_port"), Just("master_link_down_since_seconds"), Just("slave_priority"), Just("slave_repl_offset"),
                Just("quorum_state"), Just("quorum_group"), Just("quorum_epoch")],
                prop_oneof![Just("master".to_string()), Just("slave".into()), Just("leading".into()), Just("ip=10.0.0.9,port=1,state=online".into()), Just(ID.into()),
                any::<i64>().prop_map(|n| std::format!("{n}")), "\\PC{0,12}"]), 0..12)) {
            let text: String = lines.iter().map(|(n, v)| std::format!("{n}:{v}\r\n")).collect();
            fuzz_info(text.as_bytes());
        }

        #[test]
        fn files_of_any_lines_are_read_or_refused(
            lines in prop::collection::vec((prop_oneof![Just("monitor"), Just("auth-pass"), Just("quorum"), Just("known-replica"), Just("known-slave"),
                Just("known-sentinel"), Just("rename-command"), Just("announce-ip"), Just("current-epoch"), Just("config-epoch"),
                Just("leader-epoch"), Just("parallel-syncs"), Just("failover-timeout"), Just("notification-script"), Just("resolve-hostnames")],
                prop::collection::vec(prop_oneof![Just("a"), Just("b"), Just("10.0.0.1"), Just("10.0.0.2"), Just("1"), Just("6379"), Just("yes"),
                Just(ID), Just("\"x y\""), Just("'q'"), Just("\"")], 0..5)), 0..10)) {
            let text: String = lines.iter().map(|(o, v)| std::format!("sentinel {o} {}\n", v.join(" "))).collect();
            fuzz_config(text.as_bytes());
        }
    }
}
