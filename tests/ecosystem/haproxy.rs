//! `deploy/haproxy/haproxy.cfg` in Debian's HAProxy, with this test's addresses: no client stays on a replica.

use crate::support::client::text;
use crate::support::groups::changing::{Change, Group, Layout};
use crate::support::session::document;
use crate::support::{Client, Folder, Killed, PATIENCE, free_port, have, wait_until};
use std::process::Command;
use std::time::Instant;

fn start_haproxy(group: &Group, ports: [u16; 2], folder: &Folder) -> Killed {
    let mut file = document("deploy/haproxy/haproxy.cfg");
    for (number, (server, admin)) in group.servers.iter().zip(group.extra_ports).enumerate() {
        let own = format!("127.0.0.1:{} port {admin}", server.port);
        file = file.replace(&format!("192.0.2.{}:6379 port 9121", number + 1), &own);
    }
    for (shown, own) in [6380, 6381].into_iter().zip(ports) {
        file = file.replace(&format!("bind 127.0.0.1:{shown}\n"), &format!("bind 127.0.0.1:{own}\n"));
    }
    assert!(!file.contains("192.0.2.") && !file.contains(":638"), "an address is left:\n{file}");
    if !rustix::process::geteuid().is_root() {
        file = file.replace("user haproxy", "").replace("group haproxy", "");
    }
    std::fs::write(folder.file("haproxy.cfg"), file).unwrap();
    let check = Command::new("haproxy").args(["-c", "-dW", "-f", &folder.file("haproxy.cfg")]).output().unwrap();
    assert!(check.status.success(), "{}", String::from_utf8_lossy(&check.stderr));
    let log = std::fs::File::create(folder.file("log")).unwrap();
    Killed(Command::new("haproxy").args(["-db", "-f", &folder.file("haproxy.cfg")]).stderr(log).spawn().unwrap())
}

/// Whether the connection is open, and leads to a server with this role.
fn reaches(client: &mut Client, role: &str) -> bool {
    client.try_call(&["INFO", "replication"]).is_ok_and(|info| text(&info).contains(&format!("role:{role}")))
}

/// Connects until a write is taken.
#[track_caller]
fn connect_writer(port: u16) -> Client {
    let writes =
        |client: &mut Client| client.try_call(&["SET", "key", "value"]).is_ok_and(|reply| text(&reply) == "OK");
    connect(port, writes)
}

#[track_caller]
fn connect(port: u16, is_good: impl Fn(&mut Client) -> bool) -> Client {
    let mut found = None;
    wait_until(PATIENCE, || {
        found = Client::tcp(port).ok().and_then(|mut client| is_good(&mut client).then_some(client));
        found.is_some()
    });
    found.unwrap()
}

fn no_client_stays_on_a_replica(layout: Layout) {
    if !have("haproxy") {
        return;
    }
    let mut group =
        Group::start(layout, Change::Kill, "--close-clients-on-demotion yes --repl-ping-replica-period 1 --admin-port");
    let (folder, [primary, replicas]) = (Folder::new(), [free_port(), free_port()]);
    let _haproxy = start_haproxy(&group, [primary, replicas], &folder);
    for change in [Change::Handover, Change::Kill] {
        let (mut idle, mut subscriber) = (connect_writer(primary), connect_writer(primary));
        subscriber.call(&["SUBSCRIBE", "channel"]);
        let began = Instant::now();
        group.change_primary(change);
        // These send nothing, so only a close can move them.
        assert!(idle.is_closed() && subscriber.is_closed());
        connect_writer(primary);
        println!("{layout:?}, {change:?}: a write through HAProxy after {:?}", began.elapsed());

        // Until its next checks HAProxy may choose any server, but it must not leave a client there.
        let mut early: Vec<Client> = (0..6).map(|_| Client::tcp(primary).unwrap()).collect();
        group.settle();
        wait_until(PATIENCE, || !early.iter_mut().any(|client| reaches(client, "slave")));
        for (port, role) in [(primary, "master"), (replicas, "slave")] {
            wait_until(PATIENCE, || (0..6).all(|_| reaches(&mut Client::tcp(port).unwrap(), role)));
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_client_stays_on_a_replica_under_sentinels() {
    no_client_stays_on_a_replica(Layout::Sentinels);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn no_client_stays_on_a_replica_in_a_commit_quorum() {
    no_client_stays_on_a_replica(Layout::Quorum);
}
