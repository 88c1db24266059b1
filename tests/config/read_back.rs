//! Whatever a server or a sentinel accepts is read back after a restart: from redis.conf, the ACL file and sentinel.conf.

use super::config_values::{all_options, is_disruptive, pick, random_value};
use crate::support::lookups::users;
use crate::support::sentinel::Sentinel;
use crate::support::{Folder, Product, Server, ours};
use base::rng::Rng;
use options::{Config, OPTIONS, rewrite};
use std::fs;

const SEEDS: u64 = 8;

/// Text of the pieces that mean something in a file.
fn random_text(rng: &mut Rng) -> String {
    const PIECES: &[&str] = &[
        "a", "b", "a", "1", " ", "\t", "\r", "\n", "#", " # ", "\"", "'", "\\", "\\x41", "(", ")", "*", "é", "\u{a0}",
        "\u{feff}", "\0",
    ];
    (0..rng.below(4)).map(|_| *pick(rng, PIECES)).collect()
}

/// Gives random rules to users with random names. Returns how many were accepted.
fn change_users(rng: &mut Rng, server: &Server) -> usize {
    const RULES: &[&str] =
        &["on", "off", "nopass", "+@read", "-get", "+config|get", "-@array", "resetkeys", "allchannels"];
    let mut accepted = 0;
    for _ in 0..100 {
        let name = if rng.below(2) == 0 { random_text(rng) } else { (*pick(rng, &["a", "b"])).to_owned() };
        let rule = match rng.below(4) {
            0 => (*pick(rng, RULES)).to_owned(),
            1 => format!("({}{} +get)", pick(rng, &["~", "&"]), random_text(rng)),
            _ => format!("{}{}", pick(rng, &[">", "~", "%R~", "&", "+select|"]), random_text(rng)),
        };
        accepted += usize::from(server.text(&["ACL", "SETUSER", &name, &rule]) == "OK");
    }
    server.call(&["ACL", "DELUSER", pick::<&str>(rng, &["a", "b"])]);
    accepted
}

/// A main file with lines above and below an `include` that sets the same options.
const INCLUDED: &str = "hz 20\nsave 100 1\nmasterauth inner\nmaxmemory-samples 7\nreplica-priority 5\n";
const MAIN: &str =
    "hz 30 # above\nsave 200 2\nmasterauth outer\nreplica-priority 4\ninclude INCLUDED\nreplica-priority 6 # below\n";

#[test]
fn every_option_is_read_back_from_a_rewritten_file() {
    let read = |text: &[u8]| {
        let mut config = Config::default();
        let loaded = config.load(text, &mut |name| Ok(vec![(name.into(), INCLUDED.into())]));
        loaded.unwrap_or_else(|error| panic!("{error}\n{}", text.escape_ascii()));
        config
    };
    for seed in 0..5 * SEEDS {
        let (rng, mut text) = (&mut Rng::new(seed), MAIN.as_bytes().to_vec());
        for _ in 0..3 {
            let mut config = read(&text);
            // A running server has an absolute `dir`, and a primary that REPLICAOF has accepted.
            config.dir.0 = format!("/{}", random_text(rng));
            let host = random_text(rng);
            config.replicaof.0 = options::values::ReplicaOf::can_hold(&host).then_some((host, 1));
            for option in OPTIONS.iter().filter(|option| option.mutability.is_live() && option.name != "dir") {
                let value = if rng.below(3) == 0 { random_text(rng) } else { random_value(rng, option) };
                // As CONFIG SET splits it.
                let words =
                    if option.takes_many() { resp::split_args(value.as_bytes()) } else { Ok(vec![value.into()]) };
                if let Ok(words) = words {
                    let _refused = option.parse(&mut config, &words.iter().map(Vec::as_slice).collect::<Vec<_>>());
                }
            }
            text = rewrite(&text, &config, &config.users().unwrap(), false);
            let again = read(&text);
            for option in OPTIONS {
                assert_eq!(option.show(&again), option.show(&config), "seed {seed}: {}", option.name);
            }
        }
    }
}

#[test]
fn options_and_users_survive_a_rewrite_and_a_restart() {
    for seed in 0..SEEDS {
        let (rng, folder) = (&mut Rng::new(seed), Folder::new());
        fs::write(folder.file("included.conf"), INCLUDED).unwrap();
        fs::write(folder.file("redis.conf"), MAIN.replace("INCLUDED", &folder.file("included.conf"))).unwrap();
        let mut server = ours(&[&folder.file("redis.conf"), "--bind", "127.0.0.1"]);
        for _ in 0..2 {
            let mut accepted = 0;
            for option in OPTIONS.iter().filter(|option| !is_disruptive(option.name) && !option.mutability.is_hidden())
            {
                let value = if rng.below(3) == 0 { random_text(rng) } else { random_value(rng, option) };
                // That lock is stored with the data, which this server loses. `it::restore::locks` has its tests.
                if option.name == "migration-lock" && value.eq_ignore_ascii_case("restore") {
                    continue;
                }
                accepted += usize::from(server.text(&["CONFIG", "SET", option.name, &value]) == "OK");
            }
            assert!(accepted > 40 && change_users(rng, &server) > 20, "seed {seed}");
            let before = (all_options(&server), users(&server));
            server.ok(&["CONFIG", "REWRITE"]);
            server.kill();
            server.restart();
            assert_eq!((all_options(&server), users(&server)), before, "seed {seed}");
        }
    }
}

#[test]
fn users_survive_a_save_and_a_restart() {
    for seed in 0..SEEDS {
        let (rng, folder) = (&mut Rng::new(seed), Folder::new());
        fs::write(folder.file("users.acl"), if seed % 2 == 0 { "" } else { "# mine\nuser a on # first\n" }).unwrap();
        let mut server = ours(&["--aclfile", &folder.file("users.acl")]);
        for _ in 0..2 {
            assert!(change_users(rng, &server) > 20, "seed {seed}");
            let before = users(&server);
            server.ok(&["ACL", "SAVE"]);
            server.kill();
            server.restart();
            assert_eq!(users(&server), before, "seed {seed}");
        }
    }
}

#[test]
fn the_settings_of_a_sentinel_survive_a_restart() {
    let (primary, folder) = (ours(&[]), Folder::new());
    let port = primary.port.to_string();
    let included =
        format!("sentinel monitor m 127.0.0.1 {port} 2\nsentinel parallel-syncs m 3\nsentinel sentinel-user inner\n");
    fs::write(folder.file("included.conf"), included).unwrap();
    let lines = format!("sentinel parallel-syncs m 2\nloglevel warning\ninclude {}\n", folder.file("included.conf"));
    // Passwords and renamed commands show in the file only, so a save after the restart must not change it.
    let state = |sentinel: &Sentinel, names: &[String]| {
        sentinel.ok(&["SENTINEL", "FLUSHCONFIG"]);
        let settings = |name: &String| {
            let fields = sentinel.fields(&["SENTINEL", "MASTER", name]);
            ["quorum", "parallel-syncs", "failover-timeout"].map(|field| fields[field].clone())
        };
        let primaries: Vec<_> = names.iter().map(settings).collect();
        (primaries, sentinel.fields(&["SENTINEL", "CONFIG", "GET", "*"]), users(sentinel), sentinel.file())
    };
    for seed in 0..SEEDS / 2 {
        let (rng, mut names) = (&mut Rng::new(seed), vec!["m".to_owned()]);
        let mut sentinel = Sentinel::start(Product::Ours, &lines);
        for _ in 0..2 {
            for _ in 0..25 {
                let (name, text, number) = (pick(rng, &names).clone(), random_text(rng), rng.below(4).to_string());
                let words = match rng.below(6) {
                    0 => vec!["MONITOR", &text, "127.0.0.1", &port, "2"],
                    1 => vec!["SET", &name, pick::<&str>(rng, &["auth-pass", "auth-user"]), &text],
                    2 => vec!["SET", &name, "rename-command", "SLAVEOF", &text],
                    3 => vec![
                        "SET",
                        &name,
                        pick::<&str>(rng, &["quorum", "parallel-syncs", "failover-timeout"]),
                        &number,
                    ],
                    4 => vec!["CONFIG", "SET", "loglevel", pick::<&str>(rng, &["notice", "warning"])],
                    _ => vec!["CONFIG", "SET", pick::<&str>(rng, &["sentinel-user", "sentinel-pass"]), &text],
                };
                if sentinel.text(&[&["SENTINEL"], &words[..]].concat()) == "OK" && words[0] == "MONITOR" {
                    names.push(text);
                }
            }
            sentinel.call(&["ACL", "SETUSER", &random_text(rng), &format!(">{}", random_text(rng))]);
            let before = state(&sentinel, &names);
            sentinel.kill();
            sentinel.restart();
            assert_eq!(state(&sentinel, &names), before, "seed {seed}");
        }
    }
}

#[test]
fn a_primary_with_a_space_in_its_name_is_read_back() {
    let folder = Folder::new();
    fs::write(folder.file("redis.conf"), "").unwrap();
    let mut server = ours(&[&folder.file("redis.conf")]);
    for host in ["", " a", "a "] {
        assert!(server.text(&["REPLICAOF", host, "1"]).starts_with("ERR Invalid master host"), "{host:?}");
    }
    server.ok(&["REPLICAOF", "a b", "1"]);
    server.ok(&["CONFIG", "REWRITE"]);
    server.kill();
    server.restart();
    assert_eq!(all_options(&server)["replicaof"], "a b 1");
}

#[test]
fn ten_thousand_users_are_rewritten_read_and_deleted() {
    let folder = Folder::new();
    let names: Vec<String> = (0..10_000).map(|n| format!("user{n}")).collect();
    let text: String = names.iter().map(|name| format!("user {name} on >{name} ~{name}:* +@read\n")).collect();
    fs::write(folder.file("redis.conf"), &text).unwrap();
    let server = ours(&[&folder.file("redis.conf")]);
    server.ok(&["CONFIG", "REWRITE"]);
    assert!(fs::read_to_string(folder.file("redis.conf")).unwrap().starts_with(&text));
    let mut client = server.client();
    client.ok(&["AUTH", "user77", "user77"]);
    let words: Vec<&str> = ["ACL", "DELUSER"].into_iter().chain(names[1..].iter().map(String::as_str)).collect();
    assert_eq!(server.int(&words), 9999);
    assert!(client.is_closed());
    server.ok(&["CONFIG", "REWRITE"]);
    assert_eq!(fs::read_to_string(folder.file("redis.conf")).unwrap().matches("user user").count(), 1);
}
