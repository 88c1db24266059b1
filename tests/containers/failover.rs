//! Fail-overs between containers, by each of Docker's ways to take one away.

use super::figures::report;
use crate::support::docker::{Engine, LIMIT, join_network_of};
use crate::support::{Killed, wait_until};
use redis::sentinel::{Sentinel, SentinelNodeConnectionInfo};
use redis::{Commands, RedisConnectionInfo, RedisResult};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The engine's host, as the other machine sees it.
const HOST: &str = "10.77.0.1";
const SERVERS: [&str; 3] = ["redis-master", "redis-replica-1", "redis-replica-2"];

fn cli(container: &str) -> String {
    format!("docker exec -e REDISCLI_AUTH=root {container} redis-cli")
}

/// Waits until each sentinel knows the others, and two replicas whose links are up.
fn wait_until_watched(engine: &Engine, login: &str) {
    for number in 1..=3 {
        let ask = format!("docker exec {login} sentinel-{number} redis-cli -p 26379");
        engine.expect(&format!("{ask} info sentinel"), "...status=ok,...,slaves=2,sentinels=3...");
        engine.expect(&format!("{ask} sentinel replicas mymaster | grep -cx ok"), "2");
    }
}

/// Moves this thread to another machine, which has a route to [`HOST`] but none to the containers.
fn move_outside(engine: &Engine) -> Killed {
    let machine = Killed(Command::new("unshare").args(["--net", "cat"]).stdin(Stdio::piped()).spawn().unwrap());
    let pid = machine.0.id();
    engine.expect(&format!("cat /proc/{pid}/comm"), "cat");
    engine.run(&format!(
        "ip link add lan type veth peer name eth0 netns {pid}; ip address add {HOST}/24 dev lan; ip link set lan up"
    ));
    join_network_of(&machine.0);
    engine.run("ip address add 10.77.0.2/24 dev eth0; ip link set eth0 up");
    machine
}

/// Writes to the primary that the sentinels name, and returns its port.
fn write(sentinels: &mut Sentinel, key: &str) -> RedisResult<usize> {
    let login = RedisConnectionInfo::default().set_password("root");
    let login = SentinelNodeConnectionInfo::default().set_redis_connection_info(login);
    let primary = sentinels.master_for("mymaster", Some(&login))?;
    let () = primary.get_connection_with_timeout(LIMIT)?.set(key, "written")?;
    Ok(primary.get_connection_info().addr().to_string().rsplit(':').next().unwrap().parse().unwrap())
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_client_on_another_machine_follows_a_fail_over_through_mapped_ports() {
    let Some(mut engine) = Engine::start() else { return };
    let _machine = move_outside(&engine);
    engine.enter("compose/addresses");
    engine.run(&format!("HOST_IP={HOST} docker compose up -d"));
    wait_until_watched(&engine, "-e REDISCLI_AUTH=root");
    engine.expect("redis-cli -h 172.28.0.10 ping", "...Network is unreachable...");
    let mut sentinels =
        Sentinel::build((26379..=26381).map(|port| format!("redis://:root@{HOST}:{port}")).collect()).unwrap();
    let old = write(&mut sentinels, "before").unwrap();

    let began = Instant::now();
    engine.run(&format!("docker kill {}", SERVERS[old - 6379]));
    wait_until(LIMIT, || write(&mut sentinels, "after").is_ok_and(|port| port != old));
    report("from `docker kill` to a write on the new primary", began.elapsed(), Duration::from_secs(2));

    engine.run(&format!("docker start {}", SERVERS[old - 6379]));
    for server in SERVERS {
        engine.expect(&format!("{} mget before after", cli(server)), "written\nwritten");
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_paused_or_disconnected_primary_is_replaced_and_roles_outlive_the_containers() {
    let Some(mut engine) = Engine::start() else { return };
    engine.enter("compose/sentinel");
    engine.run("docker compose up -d");
    let primary = || {
        engine.run("docker exec sentinel-1 redis-cli -p 26379 sentinel get-master-addr-by-name mymaster | sed -n 1p")
    };
    for (key, fault, repair) in [
        ("paused", "pause", "unpause"),
        ("disconnected", "network disconnect sentinel_default", "network connect sentinel_default"),
    ] {
        wait_until_watched(&engine, "");
        let old = primary();
        engine.run(&format!("docker {fault} {old}"));
        wait_until(LIMIT, || primary() != old);
        engine.expect(&format!("{} set {key} written", cli(&primary())), "OK");
        engine.run(&format!("docker {repair} {old}"));
        for server in SERVERS {
            engine.expect(&format!("{} get {key}", cli(server)), "written");
        }
    }
    engine.run("docker compose down; docker compose up -d");
    wait_until_watched(&engine, "");
    engine.expect(&format!("{} set recreated written", cli(&primary())), "OK");
    for server in SERVERS {
        engine.expect(&format!("{} exists paused disconnected recreated", cli(server)), "3");
    }
}
