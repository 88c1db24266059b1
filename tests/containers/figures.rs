//! How soon a container serves.

use crate::support::docker::{Engine, LIMIT, release_program};
use crate::support::{Client, wait_until};
use std::time::{Duration, Instant};

/// Prints a time. Only a release build, which is tested with nothing beside it, must keep the limit.
#[track_caller]
pub fn report(what: &str, took: Duration, limit: Duration) {
    println!("{what}: {} ms (limit: {} ms)", took.as_millis(), limit.as_millis());
    assert!(took <= limit || release_program().is_none(), "{what} took {took:?}");
}

/// The time from the exec of the entrypoint until the server is ready, without the time that Docker takes to make the container.
fn time_start(engine: &Engine, name: &str, options: &str, is_ready: fn(&mut Client) -> bool) -> Duration {
    let start = format!("read line </gate; exec docker-entrypoint.sh {options}");
    engine.run(&format!("mkfifo {name}; docker run -d --name {name} --network net -v $PWD/{name}:/gate --entrypoint sh rekindle -c '{start}'"));
    let address = engine.run(&format!("docker inspect -f '{{{{.NetworkSettings.Networks.net.IPAddress}}}}' {name}"));
    let gate = engine.run(&format!("realpath {name}"));
    let began = Instant::now();
    std::fs::write(gate, "\n").unwrap();
    wait_until(LIMIT, || Client::host(&address, 6379).is_ok_and(|mut client| is_ready(&mut client)));
    began.elapsed()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_server_and_a_fresh_replica_are_up_at_once() {
    let Some(engine) = Engine::start() else { return };
    engine.run("docker network create net");
    let took = time_start(&engine, "primary", "redis-server", |client| client.text(&["PING"]) == "PONG");
    report("from exec to the first PONG", took, Duration::from_millis(100));
    engine.run(r#"docker exec primary redis-cli -e eval 'for i = 1, 10000 do redis.call("set", i, i) end' 0"#);
    let took = time_start(&engine, "replica", "--replicaof primary 6379", |client| {
        let info = client.text(&["INFO"]);
        info.contains("master_link_status:up") && info.contains("db0:keys=10000,")
    });
    report("from exec to a replica with 10,000 keys", took, Duration::from_secs(1));
}
