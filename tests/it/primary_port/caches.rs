//! A tracking client moves to the next primary, and its cache does not outlast the first write there.

use super::assert_cut;
use super::failovers::{hand_over, voters_with};
use super::proxy::{APP, Proxy};
use super::receipts::RECEIPTS;
use crate::support::client::{bulk, words};
use crate::support::groups::voters::Voters;
use crate::support::{Client, PATIENCE, wait_until};
use resp::Value;

const MODES: [&str; 5] = ["", " OPTIN", " OPTOUT NOLOOP", " BCAST", " BCAST PREFIX j PREFIX k"];

/// A group with a proxy, and the ports that lead to its primary: the proxy's, and those of the three servers.
fn start() -> (Voters, Proxy, Vec<u16>) {
    let options = [&APP.split(' ').collect::<Vec<_>>(), &RECEIPTS[..], &["--primary-port-reads", "local"]].concat();
    let (group, ports) = voters_with("lease", &options);
    let proxy = Proxy::before(&group, &[]);
    let ports = [proxy.port].into_iter().chain(ports).collect();
    (group, proxy, ports)
}

/// A client that has cached the key `k`.
fn cache(port: u16, mode: &str) -> Client {
    let mut cache = Client::tcp(port).unwrap();
    cache.call(&["HELLO", "3"]);
    cache.ok(&words(&format!("CLIENT TRACKING ON{mode}")));
    read(&mut cache, mode);
    cache
}

fn read(cache: &mut Client, mode: &str) -> Value {
    if mode == " OPTIN" {
        cache.ok(&["CLIENT", "CACHING", "YES"]);
    }
    cache.call(&["GET", "k"])
}

fn invalidation(keys: Value) -> Value {
    Value::Push(vec![bulk("invalidate"), keys])
}

#[test]
fn a_planned_failover_flushes_each_cache_and_keeps_its_mode() {
    let (group, _proxy, ports) = start();
    let mut caches = Vec::new();
    for (port, mode) in ports.iter().flat_map(|port| MODES.map(|mode| (*port, mode))) {
        let mut cache = cache(port, mode);
        let info = cache.call(&["CLIENT", "TRACKINGINFO"]);
        caches.push((cache, mode, info));
    }

    hand_over(&group, &group.0[1]);
    for (cache, mode, info) in &mut caches {
        assert_eq!(cache.reply(), invalidation(Value::Null), "{mode}");
        assert_eq!(read(cache, mode), Value::Null, "{mode}");
        assert_eq!(cache.call(&["CLIENT", "TRACKINGINFO"]), *info, "{mode}");
    }

    group.0[1].ok(&["SET", "k", "new"]);
    for (cache, mode, _) in &mut caches {
        assert_eq!(cache.reply(), invalidation(Value::Array(vec![bulk("k")])), "{mode}");
    }
}

#[test]
fn a_read_is_tracked_although_the_last_primary_has_answered_its_client_caching() {
    let (group, _proxy, ports) = start();
    let mut caches: Vec<Client> = ports.iter().map(|port| cache(*port, " OPTIN")).collect();
    for cache in &mut caches {
        cache.ok(&["CLIENT", "CACHING", "YES"]);
    }

    hand_over(&group, &group.0[1]);
    for cache in &mut caches {
        assert_eq!(cache.reply(), invalidation(Value::Null));
        assert_eq!(cache.call(&["GET", "k"]), Value::Null);
    }
    group.0[1].ok(&["SET", "k", "new"]);
    for cache in &mut caches {
        assert_eq!(cache.reply(), invalidation(Value::Array(vec![bulk("k")])));
    }
}

#[test]
fn a_cache_is_flushed_before_another_client_of_its_relay_writes_on_the_next_primary() {
    let (group, _proxy, ports) = start();
    let mut pairs = [ports[0], ports[3]].map(|port| (cache(port, " OPTIN"), Client::tcp(port).unwrap()));
    for (_, writer) in &mut pairs {
        assert!(writer.answers());
    }

    group.0[0].freeze();
    group.0[1].ok(&["REPLICAOF", "NO", "ONE"]);
    for (cache, writer) in &mut pairs {
        writer.ok(&["SET", "k", "new"]);
        let socket = cache.writer();
        socket.set_nonblocking(true).unwrap();
        assert!(socket.peek(&mut [0]).is_ok(), "nothing has arrived before the write's reply");
        socket.set_nonblocking(false).unwrap();
        assert_eq!(cache.reply(), invalidation(Value::Null));
    }
    for (cache, _) in &mut pairs {
        assert_eq!(read(cache, " OPTIN"), bulk("new"));
    }
}

#[test]
fn a_session_is_closed_if_its_user_may_not_track_keys_on_the_next_primary() {
    let (group, proxy, _) = start();
    let mut cache = proxy.session();
    cache.call(&["HELLO", "3", "AUTH", "app", "app-secret"]);
    cache.ok(&["CLIENT", "TRACKING", "ON"]);
    group.0[1].ok(&["ACL", "SETUSER", "app", "-client|tracking"]);

    hand_over(&group, &group.0[1]);
    assert_eq!(cache.reply(), invalidation(Value::Null));
    assert_cut(&mut cache);
    wait_until(PATIENCE, || group.0[1].number("tracking_clients") == 0);
}
