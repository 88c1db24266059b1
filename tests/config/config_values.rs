//! The options, values and ACL names of other versions, and the parsing of values compared with Redis 7.0.

use crate::support::client::texts;
use crate::support::impostor::Impostor;
use crate::support::sentinel::Sentinel;
use crate::support::{Folder, PATIENCE, Product, Server, have, newest, newest_peers, ours, peer_products, wait_until};
use base::rng::Rng;
use base::text::quoted;
use options::{Config, OptionSpec, find};
use std::collections::BTreeMap;
use std::fs;
use std::io::Write;

pub fn all_options(server: &Server) -> BTreeMap<String, String> {
    texts(&server.call(&["CONFIG", "GET", "*"]))
        .as_chunks::<2>()
        .0
        .iter()
        .map(|pair| (pair[0].clone(), pair[1].clone()))
        .collect()
}

/// By its exact name, which also finds a hidden option.
fn value_of(server: &Server, name: &str) -> Option<String> {
    texts(&server.call(&["CONFIG", "GET", name])).pop()
}

pub fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> &'a T {
    &items[rng.below(items.len() as u64) as usize]
}

/// A value for an option: its default, one of its words or a number, and often spelled in an odd or a wrong way.
pub fn random_value(rng: &mut Rng, option: &OptionSpec) -> String {
    const NUMBERS: &[&str] = &[
        "0",
        "1",
        "2",
        "7",
        "60",
        "100",
        "101",
        "500",
        "777",
        "1000",
        "2001",
        "16384",
        "65535",
        "65536",
        "2000000",
        "2147483647",
        "2147483648",
        "4294967296",
        "9223372036854775807",
    ];
    const PREFIXES: &[&str] = &["-", "+", "0", "00", "0x", " ", "#"];
    const SUFFIXES: &[&str] =
        &["k", "kb", "KB", "m", "Mb", "g", "gb", "b", "tb", "%", ".0", ".5", "e1", " ", "x", " # x"];
    const TEXTS: &[&str] =
        &["", "yes", "no", "a b", "it's", "\"", "\"\"", "a\\n", "a\r\nb", "\t", "é", "Kx", "a/b", "{port}"];
    let (default, choices) = (option.show(&Config::default()), option.choices());
    let mut words: Vec<String> = match option.takes_many() {
        true => default.split(' ').map(str::to_owned).collect(),
        false => vec![default],
    };
    for _ in 0..=rng.below(2) {
        let at = rng.below(words.len() as u64) as usize;
        words[at] = match rng.below(12) {
            0..=4 if !choices.is_empty() => (*pick(rng, &choices)).to_owned(),
            0..=5 => (*pick(rng, NUMBERS)).to_owned(),
            6 => format!("{}{}", pick(rng, PREFIXES), words[at]),
            7 | 8 => format!("{}{}", words[at], pick(rng, SUFFIXES)),
            9 => words[at].to_uppercase(),
            _ => (*pick(rng, TEXTS)).to_owned(),
        };
    }
    if words.len() > 1 && rng.below(4) == 0 {
        words.truncate(1 + rng.below(words.len() as u64) as usize);
    }
    words.join(" ")
}

fn load(text: &str) -> Result<Config, String> {
    let mut config = Config::default();
    config.load(text.as_bytes(), &mut |_| Err("no files".into())).map_err(|error| error.to_string())?;
    Ok(config)
}

/// Options that decide whether and where a server runs, or that keep a client from asking it. Only the verdict on them is compared.
pub fn is_disruptive(name: &str) -> bool {
    const NAMES: &str = "aclfile appendonly bind cluster-enabled daemonize databases dir io-threads logfile maxclients \
        maxmemory-clients client-output-buffer-limit oom-score-adj pidfile port replicaof requirepass sentinel-hint socket-mark-id \
        supervised syslog-enabled unixsocket activedefrag proc-title-template repl-backlog-size tls-port tls-cluster tls-replication \
        timeout replicate-acl replicate-config";
    NAMES.split_whitespace().any(|known| known == name) || name.ends_with("cpulist")
}

/// Why Rekindle reads a value in another way than Redis 7.0 on purpose; COMPAT.md lists these.
fn intended_difference(option: &OptionSpec, value: &str, ours: &Result<Config, String>) -> Option<&'static str> {
    let error = ours.as_ref().err().map_or("", String::as_str);
    let is_newer_word = |word: &str| {
        ["nothing", "resync", "flush-before-load", "flushdb", "allkeys-lrm", "volatile-lrm", "if-empty"]
            .contains(&word.to_lowercase().as_str())
    };
    let has_no_digits = |word: &str| !word.starts_with(|c: char| c.is_ascii_digit());
    let overflows = |word: &str| word.len() >= 10 && word.starts_with(|c: char| c.is_ascii_digit());
    let is_list = option.takes_many() && value.contains(' ');
    let is_memory = error.contains("memory") && error.contains(" value") || error.contains("Error in hard, soft");
    Some(match option.name {
        _ if is_newer_word(value) => "a word of a later version",
        _ if is_memory && value.split(' ').any(|word| has_no_digits(word) || overflows(word)) => "no amount of memory",
        _ if error.contains("\nUnbalanced quotes") && !error.contains("in configuration line") => {
            "Redis drops such a list"
        }
        _ if is_list && value.split(' ').any(|word| word == "\"\"") => "an empty word in a list is no 0",
        "save" | "client-output-buffer-limit" if value.split(' ').any(overflows) => {
            "Redis cuts these numbers to 32 bits"
        }
        "unixsocketperm" if value.starts_with("-0") => "permissions have no sign",
        "dir" | "logfile" | "tls-protocols" | "activedefrag" => "one of the two checks it later",
        "bind-source-addr" if error.contains("IP address") => "only an IP address",
        "databases" if error.contains("65536") => "at most 65536",
        "notify-keyspace-events" if value.contains(['a', 'p', 'o', 'c', 'S', 'T', 'I', 'V']) => {
            "classes of later versions"
        }
        "dbfilename" | "appendfilename" | "appenddirname" if value.contains('\\') => {
            "a backslash is a character of a name"
        }
        _ => return None,
    })
}

/// Whether Redis accepts each line. It stops at the first line that it refuses, and a last line that is no option keeps it from starting.
fn verdicts_of_redis(lines: &[String], folder: &Folder) -> Vec<bool> {
    let mut verdicts = Vec::new();
    while verdicts.len() < lines.len() {
        let rest = &lines[verdicts.len()..];
        fs::write(folder.file("lines.conf"), rest.join("\n") + "\nthe-end\n").unwrap();
        let output = Product::Redis.command().arg("lines.conf").current_dir(folder.path()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        let number = error.split("at line ").nth(1).and_then(|rest| rest.lines().next()?.parse::<usize>().ok());
        let number = number.unwrap_or_else(|| panic!("{error}"));
        verdicts.extend((1..=number.min(rest.len())).map(|line| line < number));
    }
    verdicts
}

#[test]
fn generated_values_are_read_as_redis_reads_them() {
    if !have("redis-server") {
        return;
    }
    let folder = Folder::new();
    let names = all_options(&Server::start(Product::Redis, &[]));
    let options: Vec<(&String, &OptionSpec)> =
        names.keys().map(|name| (name, find(name.as_bytes()).unwrap())).collect();
    let lists: Vec<_> = options.iter().copied().filter(|(_, option)| option.takes_many()).collect();
    let (mut differences, mut compared) = (Vec::new(), 0);
    let seeds = std::env::var("CONFIG_SEEDS").map_or(4, |seeds| seeds.parse().unwrap());
    for seed in 0..seeds {
        let rng = &mut Rng::new(seed);
        let mut cases = Vec::new();
        for n in 0..200 {
            let (name, option) = *pick(rng, if n % 4 == 0 { &lists } else { &options });
            let value = random_value(rng, option);
            let is_bare = !value.contains(['#', '\r', '\n']) && !value.trim().is_empty() && rng.below(2) == 0;
            let line = format!("{name} {}", if is_bare { value.clone() } else { quoted(value.as_bytes()) });
            let ours = load(&line);
            if intended_difference(option, &value, &ours).is_none() {
                cases.push((option, line, ours));
            }
        }
        let lines: Vec<String> = cases.iter().map(|(_, line, _)| line.clone()).collect();
        let mut accepted = BTreeMap::new();
        for ((option, line, ours), theirs) in cases.iter().zip(verdicts_of_redis(&lines, &folder)) {
            compared += 1;
            if ours.is_ok() != theirs {
                differences
                    .push(format!("seed {seed}: {line}: Redis accepts: {theirs}; ours: {:?}", ours.as_ref().err()));
            } else if theirs && !is_disruptive(option.name) {
                accepted.insert(option.name, line.as_str());
            }
        }
        let text = accepted.values().copied().collect::<Vec<_>>().join("\n");
        fs::write(folder.file("accepted.conf"), &text).unwrap();
        let options = [&folder.file("accepted.conf"), "--bind", "127.0.0.1"];
        let [mine, theirs] = [Product::Ours, Product::Redis].map(|product| Server::start(product, &options));
        // The test's command line sets the delay for Redis.
        for (name, line) in accepted.iter().filter(|(name, _)| **name != "repl-diskless-sync-delay") {
            let name = find(name.as_bytes()).unwrap().names().find(|name| names.contains_key(*name)).unwrap();
            let (mine, theirs) = (value_of(&mine, name), value_of(&theirs, name));
            if mine != theirs {
                differences.push(format!("seed {seed}: {line}: Redis has {theirs:?}, ours {mine:?}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
    assert!(compared > 150 * seeds, "{compared}");
}

#[test]
fn every_option_and_value_that_a_peer_shows_starts() {
    for product in peer_products() {
        let peer = Server::start(product, &["--bind", "127.0.0.1", "--enable-protected-configs", "yes"]);
        let mut shown = all_options(&peer);
        // The peers refuse their own way to show that there is no primary.
        shown.retain(|name, _| !["replicaof", "slaveof"].contains(&name.as_str()));
        let text: String = shown.iter().map(|(name, value)| format!("{name} {}\n", quoted(value.as_bytes()))).collect();
        fs::write(peer.folder.file("all.conf"), text).unwrap();
        let mine = ours(&[&peer.folder.file("all.conf")]);
        for (name, value) in shown.iter().filter(|(name, _)| *name != "port") {
            assert_eq!(value_of(&mine, name).as_ref(), Some(value), "{product:?} {name}");
            // The error for a wrong word lists the right ones.
            if find(name.as_bytes()).is_some_and(|option| !option.choices().is_empty())
                || name.starts_with("shutdown-on")
            {
                let error = peer.text(&["CONFIG", "SET", name, "?"]);
                for word in error.split_once("following: ").iter().flat_map(|(_, words)| words.split(", ")) {
                    assert_eq!(load(&format!("{name} {word}")).err(), None, "{product:?}");
                }
            }
        }
        let error = peer.text(&["CONFIG", "SET", "notify-keyspace-events", "?"]);
        let classes = error.rsplit('\'').nth(1).unwrap();
        assert_eq!(load(&format!("notify-keyspace-events {classes}")).err(), None, "{product:?}");
    }
}

#[test]
fn the_stock_files_of_the_newest_redis_start() {
    if newest("redis-server").is_none() {
        return;
    }
    let etc = fs::canonicalize(newest_peers().join("redis-server")).unwrap().parent().unwrap().with_file_name("etc");
    let folder = Folder::new();
    let (dir, pidfile) = (folder.path().display().to_string(), folder.file("pid"));
    let stock = etc.join("redis.conf").display().to_string();
    let server = ours(&[&stock, "--dir", &dir, "--pidfile", &pidfile, "--logfile", "", "--daemonize", "no"]);
    assert_eq!(all_options(&server)["array-slice-size"], "4096");
    // The stock sentinel watches port 6379, which is not ours to connect to.
    let stock = fs::read_to_string(etc.join("redis-sentinel.conf")).unwrap();
    let stock = stock.replace("127.0.0.1 6379", &format!("127.0.0.1 {}", server.port)).replace("\nport 26379", "\n");
    let sentinel = Sentinel::start_with(Product::Ours, &stock, &["--dir", &dir, "--pidfile", &folder.file("pid2")]);
    assert_eq!(sentinel.primary("quorum"), "2");
}

/// The files that `tests/fixtures/peers/record` has made of releases that no registry has yet.
fn recorded(extension: &str) -> Vec<String> {
    let files = fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/peers")).unwrap();
    let paths = files.map(|file| file.unwrap().path()).filter(|path| path.extension() == Some(extension.as_ref()));
    let texts: Vec<String> = paths.map(|path| fs::read_to_string(path).unwrap()).collect();
    assert!(texts.len() >= 2);
    texts
}

#[test]
fn every_option_of_a_recorded_peer_starts_a_server_at_its_default() {
    for defaults in recorded("conf") {
        let folder = Folder::new();
        fs::write(folder.file("all.conf"), defaults).unwrap();
        ours(&[&folder.file("all.conf")]).ok(&["SET", "k", "v"]);
    }
}

#[test]
fn every_command_and_category_of_a_recorded_peer_can_be_granted_and_denied() {
    for name in recorded("acl").iter().flat_map(|names| names.lines()) {
        assert_eq!(load(&format!("user u +{name}\nuser v +@all -{name}")).err(), None);
    }
}

#[test]
fn tuning_of_the_newest_peers_is_accepted_and_a_missing_protection_is_refused_by_name() {
    let tuning = "repl-throttling-enabled yes\ncluster-replica-priority 3\nmaxmemory-scripts 5%\nrepl-compression 3\n\
        priority-subnets \"10.0.0.0/8 ::1\"\nio-threads-client-types normal replica\nnotify-keyspace-events Kp\n\
        cluster-replica-no-failover if-empty\n";
    assert_eq!(load(tuning).unwrap().reject_unsupported(), Ok(()));
    for protection in ["maxclients-reserved 8", "tls-alt-cert-file second.crt"] {
        let refusal = load(protection).unwrap().reject_unsupported().unwrap_err();
        assert!(refusal.to_string().contains(protection), "{refusal}");
    }
}

#[test]
fn a_cluster_node_keeps_the_promise_of_cluster_bus_port_protected_mode() {
    let conflicts = |lines: &str| load(lines).unwrap().cluster_conflicts().map(|c| c.option).collect::<Vec<_>>();
    assert!(conflicts("cluster-enabled yes\ncluster-bus-port-protected-mode no").is_empty());
    assert!(conflicts("cluster-enabled yes\ncluster-bus-port-protected-mode yes\ntls-cluster yes").is_empty());
    assert_eq!(
        conflicts("cluster-enabled yes\ncluster-bus-port-protected-mode yes"),
        ["cluster-bus-port-protected-mode", "tls-cluster"]
    );
}

/// Lines of the stock files from Redis 3.2 on whose names or values later versions have changed or dropped.
#[test]
fn the_options_of_old_stock_files_are_accepted() {
    let lines = [
        "slave-serve-stale-data yes",
        "slave-read-only yes",
        "slave-priority 100",
        "slave-lazy-flush no",
        "slave-announce-ip 5.5.5.5",
        "slave-announce-port 1234",
        "repl-ping-slave-period 10",
        "min-slaves-to-write 3",
        "min-slaves-max-lag 10",
        "cluster-slave-validity-factor 10",
        "cluster-slave-no-failover no",
        "client-output-buffer-limit slave 256mb 64mb 60",
        "hash-max-ziplist-entries 512",
        "hash-max-ziplist-value 64",
        "list-max-ziplist-size -2",
        "list-max-ziplist-entries 512",
        "list-max-ziplist-value 64",
        "zset-max-ziplist-entries 128",
        "zset-max-ziplist-value 64",
        "lua-time-limit 5000",
        "lua-replicate-commands yes",
        "gopher-enabled no",
        "io-threads-do-reads no",
        "events-per-io-thread 2",
        "dynamic-hz yes",
        "server_cpulist 0-7:2",
        "active-defrag-cycle-max 75",
    ];
    assert_eq!(load(&lines.join("\n")).unwrap().reject_unsupported(), Ok(()));
    assert!(load("gopher-enabled yes").unwrap().reject_unsupported().is_err());
}

#[test]
fn every_command_and_category_of_a_peer_can_be_granted_and_denied() {
    for product in peer_products() {
        let peer = Server::start(product, &[]);
        let categories = texts(&peer.call(&["ACL", "CAT"])).into_iter().map(|name| format!("@{name}"));
        let names: Vec<String> = categories.chain(texts(&peer.call(&["COMMAND", "LIST"]))).collect();
        let server = ours(&[]);
        for name in &names {
            server.ok(&["ACL", "SETUSER", "u", &format!("+{name}"), &format!("-{name}")]);
        }
        // What the peer writes for a user is read here.
        peer.ok(&["ACL", "SETUSER", "u", "on", "~*", "+@all", "-flushall"]);
        assert_eq!(load(&texts(&peer.call(&["ACL", "LIST"])).join("\n")).err(), None, "{product:?}");
    }
}

#[test]
fn a_rule_for_a_command_that_is_not_here_is_kept_without_effect() {
    let folder = Folder::new();
    let users =
        "user u on nopass ~* +@all -@array -VADD -json.set -del\nuser v on nopass +commandlog|len +@pathhash +ping\n";
    fs::write(folder.file("users.acl"), users).unwrap();
    let server = ours(&["--aclfile", &folder.file("users.acl")]);
    server.ok(&["ACL", "SAVE"]);
    server.ok(&["ACL", "LOAD"]);
    assert!(texts(&server.call(&["ACL", "LIST"]))[1].ends_with(" +@all -@array -vadd -json.set -del"));
    server.ok(&["ACL", "DRYRUN", "u", "SET", "k", "v"]);
    assert!(server.text(&["ACL", "DRYRUN", "u", "DEL", "k"]).contains("no permissions"));
    assert!(texts(&server.call(&["ACL", "LIST"]))[2].ends_with(" -@all +commandlog|len +@pathhash +ping"));
    assert!(server.text(&["ACL", "DRYRUN", "v", "SLOWLOG", "LEN"]).contains("no permissions"));
    // A typo must not pass for protection.
    for rule in ["-flushal", "-@dangerus", "+commandlog|lem", "db=first", "role=admin"] {
        assert!(server.text(&["ACL", "SETUSER", "u", rule]).starts_with("ERR"), "{rule}");
    }
}

#[test]
fn the_slow_log_cuts_entries_as_its_options_say() {
    let Some(redis) = newest("redis-server") else { return };
    let entries = [Product::Ours, redis].map(|product| {
        let options =
            ["--slowlog-log-slower-than", "0", "--slowlog-entry-max-argc", "3", "--slowlog-entry-max-string-len", "5"];
        let server = Server::start(product, &options);
        server.ok(&["MSET", "a-long-key", "1", "b", "2"]);
        let resp::Value::Array(entries) = server.call(&["SLOWLOG", "GET", "1"]) else { panic!("no array") };
        let resp::Value::Array(fields) = &entries[0] else { panic!("no entry") };
        texts(&fields[3])
    });
    assert_eq!(entries[0], entries[1]);
}

#[test]
fn flushdb_drops_the_old_data_and_loads_from_the_socket() {
    for product in std::iter::once(Product::Ours).chain(newest("redis-server")) {
        let (primary, replica) = (ours(&[]), Server::start(product, &["--repl-diskless-load", "flushdb"]));
        replica.ok(&["SET", "old", "data"]);
        let impostor = Impostor::new();
        impostor.be_followed_by(&replica);
        let mut stream = impostor.grant(&"a".repeat(40));
        stream.write_all(b"$100000\r\nREDIS0010").unwrap();
        replica.expect_log("Flushing old data");
        assert_eq!(fs::read_dir(replica.folder.path()).unwrap().count(), 1, "{product:?}: only the log");
        drop(stream);
        wait_until(PATIENCE, || replica.info("db0").is_empty());
        primary.ok(&["SET", "new", "data"]);
        replica.follow(&primary);
        assert_eq!(texts(&replica.call(&["KEYS", "*"])), ["new"], "{product:?}");
    }
}
