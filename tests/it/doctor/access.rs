//! Logins, permissions and TLS, and nodes that misbehave.

use super::groups::{sentinels, watched_pair};
use super::{PASSWORD, at, expect, expect_while, nodes, printed, run, send, start};
use crate::support::certificates::Certificates;
use crate::support::session::document;
use crate::support::{Client, Product, free_port, ours, products};
use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

/// A node that answers each request, given as its words with spaces, with the bytes that a function chooses.
struct Mock {
    port: u16,
    requests: Arc<Mutex<Vec<String>>>,
    is_over: Arc<AtomicBool>,
}

impl Mock {
    fn start(answer: impl Fn(&str, &mut TcpStream) -> std::io::Result<()> + Send + Sync + 'static) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mock =
            Self { port: listener.local_addr().unwrap().port(), requests: Arc::default(), is_over: Arc::default() };
        let (requests, is_over, answer) = (mock.requests.clone(), mock.is_over.clone(), Arc::new(answer));
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| !is_over.load(Ordering::Relaxed)) {
                let (mut client, requests, answer) = (Client::over(stream), requests.clone(), answer.clone());
                std::thread::spawn(move || {
                    while let Ok(request) = client.try_reply() {
                        let request = crate::support::client::texts(&request).join(" ");
                        requests.lock().unwrap().push(request.clone());
                        let _ = answer(&request, &mut client.writer());
                    }
                });
            }
        });
        mock
    }

    fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    fn requests(&self) -> String {
        self.requests.lock().unwrap().join("\n")
    }
}

impl Drop for Mock {
    fn drop(&mut self) {
        self.is_over.store(true, Ordering::Relaxed);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
    }
}

fn bulk(text: &str) -> String {
    format!("${}\r\n{text}\r\n", text.len())
}

#[test]
fn the_documented_permissions_are_enough_and_a_missing_one_is_named() {
    let page = document("docs/monitoring.md");
    let rules: Vec<&str> = page.lines().filter(|line| line.starts_with("ACL SETUSER doctor")).collect();
    let servers = watched_pair(Product::Ours);
    let sentinels = sentinels(Product::Ours, &servers[0], &[3, 4, 5]);
    let on_servers = format!("ACL SETUSER doctor on >doctor-password {}", base::rights::Role::Monitor.rules());
    servers.iter().for_each(|server| send(server, &on_servers));
    sentinels.iter().for_each(|sentinel| send(sentinel, rules[0]));
    let uri = format!("redis://doctor:doctor-password@{}", at(1, &servers[0]));
    let args = [&uri, "--sentinel-user", "doctor", "--sentinel-pass", "doctor-password"];
    assert_eq!(nodes(&expect(&args, &[])).len(), 5);

    servers.iter().for_each(|server| send(server, "ACL SETUSER doctor -config|get -acl|list resetchannels"));
    let json = expect(&args, &["warning permission-missing"]).to_string();
    for rule in ["+config|get", "+acl|list", "&__sentinel__:hello"] {
        assert!(json.contains(&format!("lacks the permission {rule}")), "{json}");
    }
}

#[test]
fn a_first_address_that_tells_nothing_gives_status_3_and_the_cause() {
    for product in products() {
        let server = start(product, 1, &[]);
        send(&server, "ACL SETUSER blind on >s3cret-1");
        let (address, nobody) = (at(1, &server), format!("127.0.0.1:{}", free_port()));
        for (args, cause) in [
            (&[&address, "--user", "blind", "--pass", "s3cret-1"][..], "lacks the permission +info"),
            (&[&address, "--pass", "s3cret-but-wrong"], "refuses the user or the password"),
            (&[&nobody], "Connection refused"),
            (&["redis://host:1/s3cret"], "HOST:PORT"),
            (&[&address, "--sample", "0"], "--sample"),
        ] {
            let output = run(args, &|| ());
            assert!(output.status.code() == Some(3) && printed(&output).contains(cause), "{}", printed(&output));
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_group_is_examined_over_tls() {
    let certificates = Certificates::new();
    let [(primary, port), (replica, replica_port)] = [1, 2].map(|host| {
        let (options, port) = certificates.options();
        (start(Product::Ours, host, &options.iter().map(String::as_str).collect::<Vec<_>>()), port)
    });
    send(&replica, &format!("REPLICAOF 127.0.0.1 {port}"));
    replica.wait_for_offset_of(&primary);
    let (first, words) = (format!("127.0.0.1:{port}"), certificates.words());
    let args: Vec<&str> = [&first].into_iter().chain(&words).map(String::as_str).collect();
    assert_eq!(
        nodes(&expect(&args, &[])),
        [format!("{first} primary -"), format!("127.0.0.2:{replica_port} replica {first}")]
    );
}

#[test]
fn a_published_hello_leads_the_servers_password_nowhere() {
    let demanding = || Mock::start(|_, out| out.write_all(b"-NOAUTH Authentication required.\r\n"));
    let (stranger, locked) = (demanding(), demanding());
    let entry =
        ["name", "shop", "ip", "127.0.0.1", "port", &stranger.port.to_string(), "quorum", "1"].map(bulk).concat();
    let talker = Mock::start(move |request, out| match request {
        "INFO" => out.write_all(bulk("redis_mode:sentinel").as_bytes()),
        "SENTINEL MASTERS" => write!(out, "*1\r\n*8\r\n{entry}"),
        _ => out.write_all(b"*0\r\n"),
    });
    let server = start(Product::Ours, 1, &[]);
    send(&server, &format!("ACL SETUSER admin on >{PASSWORD} &* +@all"));
    let mut subscribers = [server.client(), server.client()];
    subscribers.iter_mut().for_each(|client| _ = client.call(&["SUBSCRIBE", "__sentinel__:hello"]));
    let publish = || {
        for port in [talker.port, locked.port] {
            send(&server, &format!("PUBLISH __sentinel__:hello 127.0.0.1,{port},id,0,shop,127.0.0.1,1,0"));
        }
    };
    let want = ["warning login-refused", "warning sentinels-too-few", "warning sentinels-on-one-host"];
    expect_while(&[&at(1, &server), "--user", "admin"], &want, &publish);
    for mock in [&talker, &locked, &stranger] {
        assert!(mock.requests().starts_with("PING") && !mock.requests().contains("AUTH"), "{}", mock.requests());
    }
}

#[test]
fn nodes_that_stall_flood_or_send_escapes_are_reported_as_text() {
    let trickling = Mock::start(|_, out| {
        out.write_all(b"+")?;
        loop {
            out.write_all(b"a")?;
            std::thread::sleep(std::time::Duration::from_millis(50));
        }
    });
    let flooding = Mock::start(|_, out| {
        out.write_all(b"$999999999999\r\n")?;
        loop {
            out.write_all(&[b'a'; 1 << 16])?;
        }
    });
    let escaping = Mock::start(|_, out| out.write_all("-ERR \x1b[2J\u{9b}\"\r\n".as_bytes()));
    let quoting = Mock::start(|request, out| match request {
        "PING" => out.write_all(b"-NOAUTH Authentication required.\r\n"),
        _ => write!(out, "-ERR unknown command, with args beginning with: {request}\r\n"),
    });
    let lines = [&trickling, &flooding, &escaping, &quoting].map(|mock| format!("ip=127.0.0.1,port={}", mock.port));
    let info: String = lines.iter().enumerate().map(|(i, line)| format!("slave{i}:{line}\r\n")).collect();
    let first = Mock::start(move |request, out| match request {
        "INFO" => out.write_all(bulk(&format!("role:master\r\n{info}")).as_bytes()),
        _ => out.write_all(b"*0\r\n"),
    });
    let mut text = String::new();
    let causes =
        ["Connection timed out", "a reply is longer than", r"ERR \u{1b}[2J\u{9b}", "refuses the user or the password"];
    let has_all = crate::support::holds_within(crate::support::PATIENCE, || {
        text = printed(&run(&[&first.address(), "--timeout", "2"], &|| ()));
        causes.iter().all(|cause| text.contains(cause))
    });
    assert!(has_all && !text.contains(['\x1b', '\u{9b}']), "{text}");
}

#[test]
fn a_server_without_a_password_is_not_sent_one() {
    let server = ours(&["--bind", "127.0.0.1", "--appendonly", "yes", "--maxmemory", "64mb"]);
    expect(&[&at(1, &server)], &["note open-access"]);
    assert_eq!(server.info("cmdstat_auth"), "");
}

#[test]
fn a_replica_behind_nat_is_counted_once_and_not_called_unreachable() {
    let (primary, inner_port) = (start(Product::Ours, 1, &[]), free_port().to_string());
    let replica = start(Product::Ours, 2, &["--replica-announce-port", &inner_port]);
    replica.follow(&primary);
    let (first, second) = (at(1, &primary), at(2, &replica));
    assert_eq!(nodes(&expect(&[&second], &[])), [format!("{first} primary -"), format!("{second} replica {first}")]);
    assert!(expect(&[&first], &["warning not-examined"]).to_string().contains("replica-announce-port"));
}
