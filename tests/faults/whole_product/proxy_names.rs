//! A proxy whose machines have got new addresses, as pods do.

use crate::support::admission::admit;
use crate::support::groups::shop::Running;
use crate::support::hosts::net::{Net, ip};
use crate::support::hosts::site::wait_for;
use crate::support::time_bounds::expect_within;
use crate::support::{Client, Folder, have, missing, program};
use base::machine::PROXY_PORT;
use std::fs;
use std::net::{Ipv4Addr, TcpStream};
use std::process::Command;
use std::time::{Duration, Instant};

const PORTS: [u16; 3] = [7000, 7003, 7006];
/// All servers run on the first host, and the proxy on the second. The third only lends its address.
const SERVERS: usize = 0;
const APPLICATION: usize = 1;
const FORMER: usize = 2;

/// Starts a command on a host, with that host's own file in the place of `/etc/hosts`.
fn start(net: &Net, folder: &Folder, host: usize, words: &str) -> Running {
    let script = r#"mount --bind "$0" /etc/hosts && exec "$@""#;
    let mut command = Command::new("ip");
    command.args(["netns", "exec", &net.namespace(host), "sh", "-c", script, &format!("hosts-{host}"), program()]);
    command.args(words.split(' ')).current_dir(folder.path()).env("REKINDLE_GROUP", "shop/admin");
    Running::start(&mut command, folder)
}

/// Lets the name of all machines lead to this address, on one host.
fn name(folder: &Folder, host: usize, address: Ipv4Addr) {
    fs::write(folder.file(&format!("hosts-{host}")), format!("127.0.0.1 localhost\n{address} db.test\n")).unwrap();
}

fn run_ip(net: &Net, host: usize, words: &str) {
    assert!(Command::new("ip").args(["-n", &net.namespace(host)]).args(words.split(' ')).status().unwrap().success());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_failover_dials_no_address_that_a_machine_has_left() {
    admit(PORTS.len());
    let Some(net) = have("ip").then(|| Net::new(3)) else { return };
    let Ok(net) = net.map_err(|why| missing(&format!("network namespaces ({})", why.trim()))) else { return };
    let folder = Folder::new();
    fs::create_dir(folder.file("data")).unwrap();
    name(&folder, SERVERS, ip(SERVERS));
    name(&folder, APPLICATION, ip(FORMER));

    // At first the application reaches the servers at the former address.
    run_ip(&net, SERVERS, &format!("address add {}/32 dev eth0", ip(FORMER)));
    run_ip(&net, APPLICATION, &format!("route add {}/32 via {}", ip(FORMER), ip(SERVERS)));

    let machines = PORTS.map(|port| format!("db.test:{port}")).join(" ");
    let init = format!("init shop {machines} --data-dir {}", folder.file("data"));
    start(&net, &folder, SERVERS, &init).finish().expect(0, &[]);
    let server = |port| start(&net, &folder, SERVERS, &format!("server shop/db.test-{port}/rekindle.conf"));
    let mut servers = Vec::from(PORTS.map(server));
    servers.iter().for_each(|server| server.wait_for("Ready to accept"));
    start(&net, &folder, SERVERS, "group found").finish().expect(0, &[]);

    let proxy = start(&net, &folder, APPLICATION, "proxy shop/app");
    proxy.wait_for("The primary is");
    let connect = || {
        net.enter(APPLICATION);
        TcpStream::connect((Ipv4Addr::LOCALHOST, PROXY_PORT)).unwrap()
    };
    let socket = std::thread::scope(|scope| scope.spawn(connect).join().unwrap());
    let password = fs::read_to_string(folder.file("shop/app/app.password")).unwrap();
    let mut client = Client::over(socket).logged_in("app", password.trim()).unwrap();

    let ports = || net.flows(APPLICATION, &[FORMER]).into_iter().map(|[_, far]| far.port()).collect::<Vec<_>>();
    let primary = wait_for("the end of the proxy's first search", || {
        let ports = ports();
        ports.first().copied().filter(|first| ports.iter().all(|port| port == first))
    });

    name(&folder, APPLICATION, ip(SERVERS));
    run_ip(&net, SERVERS, &format!("address del {}/32 dev eth0", ip(FORMER)));
    servers.remove(PORTS.iter().position(|port| *port == primary).unwrap());

    let began = Instant::now();
    client.ok(&["SET", "k", "v"]);
    expect_within(Duration::from_secs(2), began.elapsed(), "the failover");

    // An attempt at the former address would hang for three seconds.
    let attempts = Command::new("ss").args(["-N", &net.namespace(APPLICATION), "-Htn4", "state", "syn-sent"]).output();
    let attempts = String::from_utf8(attempts.unwrap().stdout).unwrap();
    assert!(!attempts.contains(&format!("{}:", ip(FORMER))), "{attempts}");
}
