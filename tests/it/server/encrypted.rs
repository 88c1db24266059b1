//! Encrypted connections: clients, replicas and sentinels, ours and Redis's at either end.

use crate::support::certificates::Certificates;
use crate::support::client::{bulk, text};
use crate::support::data::{assert_same, fill};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::up::up;
use crate::support::{
    Client, Folder, PATIENCE, Product, Server, free_range, have, holds_within, ours, products, program, refused,
    wait_until,
};
use resp::Value;
use std::process::{Command, Stdio};

fn start(product: Product, options: &[String], more: &[&str]) -> Server {
    let words: Vec<&str> = options.iter().map(String::as_str).chain(more.iter().copied()).collect();
    Server::start(product, &words)
}

fn connect(port: u16, settings: &tls::ClientSettings) -> std::io::Result<Client> {
    Client::secure(port, settings)
}

#[test]
fn clients_say_and_hear_everything_over_tls() {
    let certificates = Certificates::new();
    let (options, port) = certificates.options();
    for backend in ["io_uring", "epoll"] {
        let server = start(Product::Ours, &options, &["--io-backend", backend]);
        let mut client = connect(port, &certificates.client("all")).unwrap();
        client.ok(&["SET", "k", "v"]);
        assert_eq!(server.call(&["GET", "k"]), bulk("v"));
        // Longer than a record, than a piece that is encrypted at once, and than what the kernel takes at once.
        for len in [20_000, 300_000, 8_000_000] {
            let value = "x".repeat(len);
            client.ok(&["SET", "long", &value]);
            assert_eq!(client.call(&["GET", "long"]), bulk(&value));
        }
        let commands: Vec<Vec<Vec<u8>>> = (0..20_000).map(|_| vec![b"INCR".to_vec(), b"n".to_vec()]).collect();
        assert_eq!(client.pipeline(&commands).last(), Some(&Value::Int(20_000)));
        let mut listener = connect(port, &certificates.client("all")).unwrap();
        listener.call(&["SUBSCRIBE", "c"]);
        assert_eq!(client.call(&["PUBLISH", "c", "hello"]), Value::Int(1));
        assert_eq!(listener.reply(), Value::Array(vec![bulk("message"), bulk("c"), bulk("hello")]));
        // Who speaks no TLS is sent away, and nobody else suffers.
        let mut plain = Client::tcp(port).unwrap();
        plain.send(&["PING"]);
        assert!(plain.is_closed());
        client.call(&["QUIT"]);
        assert!(client.is_closed());
        assert_eq!(server.info("listener1").split(',').next(), Some("name=tls"));
        assert!(server.number("tls_server_cert_expires_in_seconds") > 29 * 86_400);
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn tools_of_all_makers_connect() {
    let certificates = Certificates::new();
    let mut tools = vec![vec![program(), "cli"]];
    if have("redis-cli") {
        tools.push(vec!["redis-cli"]);
    }
    for product in products() {
        let (options, port) = certificates.options();
        let _server = start(product, &options, &[]);
        for tool in &tools {
            let run = |more: &[&str], command: &[&str]| {
                let output = Command::new(tool[0])
                    .args(&tool[1..])
                    .args(["-p", &port.to_string()])
                    .args(more)
                    .args(command)
                    .output()
                    .unwrap();
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
            };
            let words = certificates.words();
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            assert_eq!(run(&words, &["PING"]), "PONG\n", "{tool:?} {product:?}");
            // The system's authorities know nothing of ours.
            let error = run(&["--tls"], &["PING"]);
            assert!(error.contains("certificate verify failed") || error.contains("certificate"), "{tool:?}: {error}");
        }
        let mut benchmark = Command::new(program());
        benchmark.args(["benchmark", "-p", &port.to_string(), "-n", "2000", "-q", "-P", "4", "-t", "set,get"]);
        let output = benchmark.args(certificates.words()).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stdout).contains("GET: "), "{output:?}");
    }
}

/// A full sync, the stream, a partial resync and the acknowledgements, between servers of any two makers.
#[test]
#[ignore = "runs in .ci/nightly"]
fn replication_is_encrypted_between_all_makers() {
    let certificates = Certificates::new();
    for (primary, replica) in
        [(Product::Ours, Product::Ours), (Product::Ours, Product::Redis), (Product::Redis, Product::Ours)]
    {
        if primary != replica && !have("redis-server") {
            continue;
        }
        for diskless in ["yes", "no"] {
            let (options, port) = certificates.options();
            let a = start(primary, &options, &["--repl-diskless-sync", diskless]);
            // A replica without any other port.
            let (options, replica_port) = certificates.options();
            let b = start(replica, &options, &[]);
            fill(&a, 3000, 7);
            a.ok(&["SET", "long", &"x".repeat(3_000_000)]);
            b.ok(&["REPLICAOF", "127.0.0.1", &port.to_string()]);
            b.wait_for_link();
            a.ok(&["SET", "k", "v"]);
            b.wait_for_offset_of(&a);
            assert_same(&a, &b);
            wait_until(PATIENCE, || a.info("slave0").contains("state=online"));
            assert!(a.info("slave0").contains(&format!("port={replica_port},")), "{}", a.info("slave0"));
            assert_eq!(a.call(&["WAIT", "1", "20000"]), Value::Int(1));
            let fulls = a.number("sync_full");
            a.ok(&["CONFIG", "SET", "repl-backlog-size", "10mb"]);
            assert_eq!(a.call(&["CLIENT", "KILL", "TYPE", "replica"]), Value::Int(1));
            a.ok(&["SET", "k", "w"]);
            b.wait_for_offset_of(&a);
            assert_eq!(a.number("sync_full"), fulls, "{}", b.log());
            assert_same(&a, &b);
        }
    }
}

/// Neither servers nor sentinels have a plain port for each other.
#[test]
fn sentinels_fail_over_encrypted_servers() {
    let certificates = Certificates::new();
    let mut servers = Vec::new();
    for _ in 0..3 {
        let (options, port) = certificates.options();
        servers.push((start(Product::Ours, &options, &[]), port));
    }
    let first = servers[0].1;
    for (replica, _) in &servers[1..] {
        replica.ok(&["REPLICAOF", "127.0.0.1", &first.to_string()]);
        replica.wait_for_link();
    }
    let products =
        if have("redis-sentinel") { [Product::Ours, Product::Ours, Product::Redis] } else { [Product::Ours; 3] };
    let sentinels: Vec<Sentinel> = products
        .iter()
        .map(|product| {
            let (options, _) = certificates.options();
            let lines: String = options.chunks(2).map(|pair| format!("{} {}\n", &pair[0][2..], pair[1])).collect();
            let watch = format!(
                "sentinel monitor {NAME} 127.0.0.1 {first} 2\nsentinel down-after-milliseconds {NAME} 2000\nsentinel failover-timeout {NAME} 3000\n"
            );
            Sentinel::start(*product, &(lines + &watch))
        })
        .collect();
    sentinels.iter().for_each(|sentinel| sentinel.wait_to_know(2, 2));
    servers[0].0.kill();
    let elsewhere = || {
        let answer = sentinels[0].call(&["SENTINEL", "GET-MASTER-ADDR-BY-NAME", NAME]);
        matches!(&answer, Value::Array(parts) if text(&parts[1]) != first.to_string())
    };
    assert!(holds_within(PATIENCE, elsewhere), "{}", sentinels[0].log());
    wait_until(PATIENCE, || {
        let roles: Vec<String> = servers[1..].iter().map(|(server, _)| server.info("role")).collect();
        roles.iter().filter(|role| *role == "master").count() == 1
            && servers[1..].iter().all(|(s, _)| s.info("role") == "master" || s.info("master_link_status") == "up")
    });
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn certificates_are_changed_while_the_server_runs() {
    let mut certificates = Certificates::new();
    certificates.issue("new", "");
    certificates.issue("locked", "secret");
    let (options, port) = certificates.options();
    let server = start(Product::Ours, &options, &["--tls-auth-clients", "optional"]);
    let mut old = connect(port, &certificates.client("all")).unwrap();
    let serial = server.info("tls_server_cert_serial");
    let folder = certificates.file("");
    let file = |name: &str| format!("{folder}{name}");
    server.ok(&["CONFIG", "SET", "tls-cert-file", &file("new.crt"), "tls-key-file", &file("new.key")]);
    assert_ne!(server.info("tls_server_cert_serial"), serial);
    old.ok(&["SET", "k", "v"]);
    connect(port, &certificates.client("all")).unwrap().ok(&["SET", "k", "w"]);
    // The same path may hold something else now.
    let serial = server.info("tls_server_cert_serial");
    certificates.issue("new", "");
    server.ok(&["CONFIG", "SET", "tls-cert-file", &file("new.crt")]);
    assert_ne!(server.info("tls_server_cert_serial"), serial);
    // What cannot be used changes nothing, and says why.
    for (options, parts) in [
        (vec!["tls-cert-file", "/nowhere"], ["tls-cert-file", "No such file"]),
        (vec!["tls-key-file", &file("locked.key")], ["tls-key-file", "locked.key"]),
        (vec!["tls-ca-cert-file", ""], ["tls-ca-cert-file", "must be specified"]),
        (vec!["tls-protocols", "SSLv2"], ["tls-protocols", "TLSv1.2"]),
        (vec!["tls-ciphers", "NOSUCH"], ["tls-ciphers", "no cipher match"]),
        (vec!["tls-port", &server.port.to_string()], ["tls-port", "the same"]),
    ] {
        let before = server.call(&["CONFIG", "GET", "tls-*"]);
        let error = server.text(&[&["CONFIG", "SET"][..], &options].concat());
        assert!(error.starts_with("ERR CONFIG SET failed") && parts.iter().all(|p| error.contains(p)), "{error}");
        assert_eq!(server.call(&["CONFIG", "GET", "tls-*"]), before);
        connect(port, &certificates.client("all")).unwrap().ok(&["SET", "k", "x"]);
    }
    let locked = [
        ["tls-cert-file", &file("locked.crt")],
        ["tls-key-file", &file("locked.key")],
        ["tls-key-file-pass", "secret"],
    ];
    server.ok(&[&["CONFIG", "SET"][..], &locked.concat()].concat());
    // Clients without a certificate are let in as long as they need none.
    let nameless = tls::ClientSettings { identity: tls::Identity::default(), ..certificates.client("all") };
    connect(port, &nameless).unwrap().ok(&["SET", "k", "y"]);
    server.ok(&["CONFIG", "SET", "tls-auth-clients", "yes"]);
    let refused = connect(port, &nameless).and_then(|mut client| client.try_call(&["PING"]));
    assert!(refused.is_err(), "{refused:?}");
    // Both kinds of port change places.
    server.ok(&["CONFIG", "SET", "tls-port", "0"]);
    assert!(Client::tcp(port).is_err());
    server.ok(&["CONFIG", "SET", "tls-port", &port.to_string()]);
    connect(port, &certificates.client("all")).unwrap().ok(&["SET", "k", "z"]);
}

#[test]
fn changed_files_are_read_again_where_that_is_asked_for() {
    let mut certificates = Certificates::new();
    let (options, _) = certificates.options();
    let server = start(Product::Ours, &options, &["--tls-auto-reload-interval", "1"]);
    let serial = server.info("tls_server_cert_serial");
    std::fs::write(certificates.file("all.crt"), "half a file").unwrap();
    server.expect_log("the old ones stay");

    // A check may have met the file while it was being written.
    let refused_at = server.number("uptime_in_seconds");
    wait_until(PATIENCE, || server.number("uptime_in_seconds") >= refused_at + 4);
    assert!(server.log().matches("the old ones stay").count() <= 2, "{}", server.log());

    assert_eq!(server.info("tls_server_cert_serial"), serial);
    certificates.issue("all", "");
    wait_until(PATIENCE, || server.info("tls_server_cert_serial") != serial);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_reload_replaces_a_good_certificate_by_one_that_peers_refuse() {
    let mut certificates = Certificates::new();
    certificates.issue("client", "");
    let (options, port) = certificates.options();
    let server = start(Product::Ours, &options, &["--tls-auto-reload-interval", "1"]);
    let serial = server.info("tls_server_cert_serial");
    for (days, cause) in [(-30..-1, "has expired"), (1..30, "is not valid yet")] {
        certificates.issue_for("all", days.clone(), "");
        let warning =
            format!("the old ones stay: tls-cert-file {}: the certificate {cause}", certificates.file("all.crt"));
        server.expect_log(&warning);
        assert!(server.text(&["CONFIG", "SET", "tls-cert-file", &certificates.file("all.crt")]).contains(cause));
        assert_eq!(server.info("tls_server_cert_serial"), serial);
        assert_eq!(connect(port, &certificates.client("client")).unwrap().text(&["PING"]), "PONG");
    }
    certificates.issue("all", "");
    wait_until(PATIENCE, || server.info("tls_server_cert_serial") != serial);

    certificates.issue_for("old", -30..-1, "");
    let (expired, key) = (certificates.file("old.crt"), certificates.file("old.key"));
    for change in
        [&["tls-client-cert-file", &expired, "tls-client-key-file", &key][..], &["tls-ca-cert-file", &expired]]
    {
        assert!(server.text(&[&["CONFIG", "SET"], change].concat()).contains("has expired"), "{change:?}");
    }
    // An authority's file may keep an expired certificate beside a good one.
    let bundle = [expired, certificates.file("ca.crt")].map(|file| std::fs::read(file).unwrap()).concat();
    std::fs::write(certificates.file("bundle.crt"), bundle).unwrap();
    server.ok(&["CONFIG", "SET", "tls-ca-cert-file", &certificates.file("bundle.crt")]);
}

#[test]
fn a_certificate_may_name_the_user() {
    let mut certificates = Certificates::new();
    certificates.issue("alice", "");
    let (options, port) = certificates.options();
    let server = start(Product::Ours, &options, &["--tls-auth-clients-user", "CN", "--requirepass", "pass"]);
    server.ok(&["ACL", "SETUSER", "alice", "on", ">x", "+acl|whoami"]);
    // The handshake is over for the client before the server has looked at its certificate.
    let mut alice = connect(port, &certificates.client("alice")).unwrap();
    assert_eq!(alice.call(&["ACL", "WHOAMI"]), bulk("alice"));
    assert!(alice.text(&["GET", "k"]).starts_with("NOPERM"));
    let mut nobody = connect(port, &certificates.client("all")).unwrap();
    assert!(nobody.text(&["GET", "k"]).starts_with("NOAUTH"));
    server.ok(&["ACL", "SETUSER", "alice", "off"]);
    let mut late = connect(port, &certificates.client("alice")).unwrap();
    assert!(late.text(&["ACL", "WHOAMI"]).starts_with("NOAUTH"));
}

#[test]
fn a_whole_group_is_started_encrypted() {
    let (folder, port) = (Folder::new(), free_range(6));
    let mut command = up(port, &["--plain", "--tls", "--seconds", "3", "--load", "100", "--dir"]);
    let output = command.arg(folder.path()).stdin(Stdio::null()).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success() && text.contains("link=up") && !text.contains("link=down"), "{output:?}");
    assert!(text.lines().any(|line| line.contains("role=primary") && !line.contains(" keys=0")), "{text}");
}

#[test]
fn a_start_with_unusable_certificates_is_refused() {
    let certificates = Certificates::new();
    let (options, _) = certificates.options();
    let without = |name: &str| {
        let pairs = options.chunks(2).filter(|pair| pair[0] != name);
        let words: Vec<&str> = pairs.flatten().map(String::as_str).chain(["--port", "0"]).collect();
        refused("server", &words)
    };
    for (name, part) in [
        ("--tls-cert-file", "No tls-cert-file configured!"),
        ("--tls-key-file", "No tls-key-file configured!"),
        ("--tls-ca-cert-file", "Either tls-ca-cert-file or tls-ca-cert-dir must be specified"),
    ] {
        let error = without(name);
        assert!(error.contains("Failed to configure TLS") && error.contains(part), "{error}");
    }
    let server = ours(&[]);
    assert!(server.text(&["CONFIG", "SET", "tls-port", "7000"]).contains("No tls-cert-file configured!"));
    assert!(server.text(&["CONFIG", "SET", "tls-replication", "yes"]).contains("No tls-cert-file configured!"));
}

#[test]
fn keys_migrate_encrypted_among_servers_of_a_cluster() {
    let certificates = Certificates::new();
    let (options, port) = certificates.options();
    let target = start(Product::Ours, &options, &[]);
    let (options, _) = certificates.options();
    let source = start(Product::Ours, &options, &["--tls-cluster", "yes", "--tls-replication", "no"]);
    source.ok(&["SET", "k", "v"]);
    let migrate = |port: u16| source.text(&["MIGRATE", "127.0.0.1", &port.to_string(), "k", "0", "1000"]);
    assert!(migrate(target.port).starts_with("IOERR"));
    assert_eq!(migrate(port), "OK");
    assert_eq!(target.call(&["GET", "k"]), bulk("v"));
    source.ok(&["CONFIG", "SET", "tls-cluster", "no", "tls-replication", "yes"]);
    source.ok(&["SET", "k2", "v"]);
    let words = ["MIGRATE", "127.0.0.1", &target.port.to_string(), "k2", "0", "1000"];
    assert_eq!(source.text(&words), "OK");
}

#[test]
fn sessions_are_resumed_and_dh_parameters_are_used() {
    if !have("openssl") {
        return;
    }
    let certificates = Certificates::new();
    let ((options, port), dh) = (certificates.options(), certificates.file("dh.pem"));
    let openssl = |line: String| {
        let output = Command::new("openssl").args(line.split(' ')).stdin(Stdio::null()).output().unwrap();
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    openssl(format!("genpkey -genparam -algorithm DH -pkeyopt group:ffdhe3072 -out {dh}"));
    let server = start(Product::Ours, &options, &["--tls-auth-clients", "no", "--tls-dh-params-file", &dh]);
    let connect = |more: &str| openssl(format!("s_client -connect 127.0.0.1:{port} -tls1_2 {more}"));
    assert!(connect("-reconnect").contains("Reused, "));
    server.ok(&["CONFIG", "SET", "tls-session-caching", "no"]);
    assert_eq!(connect("-reconnect").matches("New, TLS").count(), 6);
    // The server uses the default list, from which the system's configuration may exclude ciphers that OpenSSL knows.
    if !openssl("ciphers -s".into()).split(':').any(|cipher| cipher.starts_with("DHE-RSA-")) {
        return crate::support::missing("DHE ciphers");
    }
    // Key exchange by DH needs an RSA certificate.
    let (certificate, key) = (certificates.file("rsa.crt"), certificates.file("rsa.key"));
    openssl(format!("req -x509 -newkey rsa:2048 -nodes -subj /CN=rsa -out {certificate} -keyout {key}"));
    server.ok(&["CONFIG", "SET", "tls-cert-file", &certificate, "tls-key-file", &key]);
    assert!(connect("-cipher DHE").contains("DH, 3072 bits"));
}

#[test]
fn turning_tls_replication_on_ends_a_link_in_plain_text() {
    let certificates = Certificates::new();
    let (options, tls_port) = certificates.options();
    let primary = start(Product::Ours, &options, &[]);
    let replica = start(Product::Ours, &certificates.options().0, &["--tls-replication", "no"]);
    replica.follow(&primary);
    replica.ok(&["CONFIG", "SET", "tls-replication", "yes"]);
    wait_until(PATIENCE, || primary.number("connected_slaves") == 0);
    replica.expect_log("it is not encrypted, and tls-replication is on now");
    primary.ok(&["SET", "k", "v"]);
    replica.ok(&["REPLICAOF", "127.0.0.1", &tls_port.to_string()]);
    wait_until(PATIENCE, || replica.call(&["GET", "k"]) == bulk("v"));
    // Other changes leave an encrypted link alone, and no full sync was needed.
    replica.ok(&["CONFIG", "SET", "tls-session-caching", "no"]);
    assert_eq!(replica.info("master_link_status"), "up");
    assert_eq!((primary.number("sync_full"), primary.number("sync_partial_ok")), (1, 1));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_log_warns_only_in_the_last_quarter_of_a_short_lifetime() {
    let mut certificates = Certificates::new();
    for (days, is_warned) in [(-4..2, false), (-5..1, true)] {
        certificates.issue_for("all", days, "");
        let server = start(Product::Ours, &certificates.options().0, &[]);
        server.expect_log("Ready to accept");
        assert_eq!(server.log().contains("expires in"), is_warned, "{}", server.log());
    }
}
