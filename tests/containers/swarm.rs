//! The image under Swarm, which counts a task as started only when its health check has passed.

use crate::support::docker::Engine;

/// Docker's own time for something, in milliseconds.
fn time_of(engine: &Engine, object: &str, field: &str) -> i64 {
    let lines = format!("date +%s%3N -d $(docker inspect -f '{{{{json {field}}}}}' {object} | xargs)");
    engine.run(&lines).parse().unwrap()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn a_task_of_a_swarm_starts_within_seconds() {
    let Some(engine) = Engine::start() else { return };
    engine.run("docker swarm init --advertise-addr 127.0.0.1 --listen-addr 127.0.0.1");
    engine.run("docker service create --detach --no-resolve-image --name cache rekindle");
    engine.expect("docker service ps --format '{{.CurrentState}}' cache", "Running ...");

    // Docker's times leave out how long a busy machine takes to make the container, and to run this test.
    let started = time_of(&engine, "$(docker ps -q)", ".State.StartedAt");
    let running = time_of(&engine, "$(docker service ps -q cache)", ".Status.Timestamp");
    println!("from the start of the container to a running task: {} ms", running - started);

    // Otherwise Swarm would replace the container that the engine removes at its end.
    engine.run("docker swarm leave --force");
    assert!(running - started < 9000);
}
