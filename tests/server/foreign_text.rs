//! Text from clients and peers adds no line and no field to INFO, CLIENT LIST or the log.

use crate::support::client::text;
use crate::support::sentinel::Sentinel;
use crate::support::{Client, Folder, PATIENCE, Product, Server, free_port, ours, wait_until};
use base::rng::Rng;

/// What a reader may take for the end of a line.
const BREAKS: [char; 10] = ['\n', '\r', '\x0b', '\x0c', '\x1c', '\x1d', '\x1e', '\u{85}', '\u{2028}', '\u{2029}'];
const SEPARATORS: [&str; 12] =
    ["\r\n", "\n", "\r", "\x0b", "\x1e", "\u{85}", "\u{2028}", " ", "\t", ",", ":", "\u{a0}"];

/// Text that tries to begin a line or a field named `forged`.
fn forgery(rng: &mut Rng) -> String {
    let mut text = format!("x{}", rng.below(1000));
    for _ in 0..=rng.below(2) {
        text.push_str(SEPARATORS[rng.below(SEPARATORS.len() as u64) as usize]);
        text.push_str(["forged:1", "forged=1"][rng.below(2) as usize]);
    }
    text
}

/// Sends commands on a new connection, with `@` replaced. Errors are as good as any reply.
fn send(server: &Server, commands: &[&str], forgery: &str) -> Client {
    let mut client = server.client();
    for command in commands {
        let words: Vec<String> =
            command.split(' ').map(|word| word.replace('@', forgery).replace("%all", "@all")).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        if words[0] == "PSYNC" {
            // The newlines that keep a waiting replica alive may come first. Either shows that the command has run.
            let _ = client.try_call(&words);
        } else {
            client.call(&words);
        }
    }
    client
}

#[track_caller]
fn assert_nothing_forged(server: &Server, forgery: &str) {
    let info = server.text(&["INFO", "everything"]);
    for line in info.split("\r\n").filter(|line| !line.is_empty() && !line.starts_with("# ")) {
        let (name, value) = line.split_once(':').unwrap_or_else(|| panic!("{forgery:?}: {line:?}"));
        assert!(!line.contains(BREAKS) && !name.starts_with("forged"), "{forgery:?}: {line:?}");
        let is_record = ["errorstat_", "listener"].iter().any(|prefix| name.starts_with(prefix))
            || ["slave", "master"]
                .iter()
                .any(|prefix| name.strip_prefix(prefix).is_some_and(|n| n.parse::<u32>().is_ok()));
        let is_field = |field: &str| field.matches('=').count() == 1 && !field.starts_with("forged");
        assert!(!is_record || value.split(',').all(is_field), "{forgery:?}: {line:?}");
    }
    let list = server.text(&["CLIENT", "LIST"]);
    let names = |line: &str| {
        line.split(char::is_whitespace).map(|field| field.split('=').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    let expected = names(text(&server.client().call(&["CLIENT", "INFO"])).trim_end());
    for line in list.trim_end().split(BREAKS) {
        assert_eq!(names(line), expected, "{forgery:?}: {line:?}");
    }
}

#[track_caller]
fn assert_log_is_ours(server: &Server) {
    let (log, prefix) = (server.log(), format!("{}:", server.pid()));
    assert!(log.contains("forged"), "the text has reached the log");
    for line in log.trim_end().split(BREAKS) {
        assert!(line.starts_with(&prefix), "{line:?}");
    }
}

#[test]
fn no_input_adds_a_line_or_a_field_to_what_a_server_reports() {
    let folder = Folder::new();
    let socket = folder.file("a forged=1,forged=1\nforged:1");
    let server = ours(&["--loglevel", "debug", "--enable-debug-command", "yes", "--unixsocket", &socket]);
    let mut local = Client::unix(&socket).unwrap();
    assert!(local.answers());
    let (mut rng, dead) = (Rng::new(20), free_port());
    // MIGRATE checks the port before it looks the name up.
    let sessions: [&[&str]; 9] = [
        &["REPLCONF ip-address @", "REPLCONF version @", "REPLCONF listening-port 1", "PSYNC @ 0"],
        &["CLIENT SETNAME @", "CLIENT SETINFO lib-name @", "CLIENT SETINFO lib-ver @", "HELLO 2 SETNAME @"],
        &["ACL SETUSER @ on nopass +%all", "AUTH @ any", "AUTH @@ wrong"],
        &["EVAL return{err=ARGV[1]} 0 @", "EVAL redis.log(3,ARGV[1]) 0 @", "EVAL error(ARGV[1]) 0 @"],
        &["@ @", "CLIENT @", "DEBUG LOG @", "DEBUG ERROR @"],
        &["SET k v", "MIGRATE @ no-port k 0 10"],
        &["PSYNC @ 1 FAILOVER"],
        &["CONFIG SET replica-announce-ip @", "CONFIG SET masteruser @", "CONFIG SET masteruser "],
        &[&format!("REPLICAOF @\0 {dead}")],
    ];
    for _ in 0..25 {
        let forgery = forgery(&mut rng);
        let _clients = sessions[..8].iter().map(|commands| send(&server, commands, &forgery)).collect::<Vec<_>>();
        assert_nothing_forged(&server, &forgery);
        // No resolver is asked for a name with a zero byte in it.
        send(&server, sessions[8], &forgery);
        assert_nothing_forged(&server, &forgery);
        server.ok(&["REPLICAOF", "NO", "ONE"]);
    }
    assert_log_is_ours(&server);
}

#[test]
fn a_replica_cannot_announce_an_address_that_is_none() {
    let server = ours(&[]);
    for address in ["10.0.0.1\r\nrole:slave", "a,port=1", "a b"] {
        assert!(server.text(&["REPLCONF", "ip-address", address]).ends_with("neither an address nor a host name"));
    }
    for address in ["10.0.0.1", "fe80::1%eth0", "redis-0.redis_headless.svc."] {
        server.ok(&["REPLCONF", "ip-address", address]);
    }
}

#[test]
fn no_input_adds_a_line_or_a_field_to_what_a_sentinel_reports() {
    let primary = ours(&[]);
    let sentinel =
        Sentinel::start(Product::Ours, &format!("loglevel debug\nsentinel monitor m 127.0.0.1 {} 1\n", primary.port));
    wait_until(PATIENCE, || primary.int(&["PUBLISH", "__sentinel__:hello", "x"]) == 1);
    let (mut rng, port, id) = (Rng::new(21), primary.port, "a".repeat(40));
    let hellos = [
        format!("@,1,{id},0,m,127.0.0.1,{port},0"),
        format!("127.0.0.1,1,@,0,m,127.0.0.1,{port},0"),
        format!("127.0.0.1,1,{id},0,@,@,1,0"),
    ];
    let hellos = hellos.map(|hello| format!("PUBLISH __sentinel__:hello {hello}"));
    let commands = [
        &format!("SENTINEL MONITOR @ 127.0.0.1 {port} 1"),
        "SENTINEL MONITOR n @ 1 1",
        "SENTINEL SET @ auth-user @",
        "SENTINEL SET m auth-user @",
        "SENTINEL SET m rename-command @ @",
        "SENTINEL SET m @ @",
        &format!("SENTINEL IS-MASTER-DOWN-BY-ADDR 127.0.0.1 {port} 1 @"),
        "CLIENT SETNAME @",
        "CLIENT SETINFO lib-name @",
        "ACL SETUSER @ on nopass +%all",
        "AUTH @ any",
        &hellos[0],
        &hellos[1],
        &hellos[2],
    ];
    for _ in 0..25 {
        let forgery = forgery(&mut rng);
        let _client = send(&sentinel, &commands, &forgery);
        send(&primary, &commands[11..], &forgery);
        assert_nothing_forged(&sentinel, &forgery);
        sentinel.call(&["SENTINEL", "REMOVE", &forgery]);
    }
    assert_log_is_ours(&sentinel);
}
