//! The cluster tests that redis-py and redis-rs publish with their packages. What passes with Redis has to pass with Rekindle.
//!
//! `compare.py` fetches and runs them. `local_reads.py` runs others of redis-py's through `primary-port`, and `through_proxy.py`
//! through `rekindle proxy`. Each suite takes minutes.

use crate::support::languages::JOBS;
use crate::support::{have, program};
use std::path::Path;
use std::process::Command;

fn passes_as_with_redis(suite: &str) {
    run("compare.py", &[suite], suite);
}

fn run(script: &str, arguments: &[&str], suite: &str) {
    if !["python3", "redis-server", "redis-cli", "unshare", "ip"].into_iter().all(have) {
        return;
    }
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("suite-{suite}"));
    let mut command = Command::new("timeout");
    command
        .args(["3600", "python3", "-B", &format!("{JOBS}/suites/{script}")])
        .args(arguments)
        .arg(folder)
        .arg(program());
    assert!(command.status().unwrap().success());
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_cluster_tests_of_redis_py_pass() {
    passes_as_with_redis("redis-py");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_cluster_tests_of_redis_rs_pass() {
    passes_as_with_redis("redis-rs");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_tests_of_redis_py_end_the_same_with_local_reads() {
    run("local_reads.py", &[], "local-reads");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_tests_of_redis_py_end_the_same_through_the_proxy() {
    run("through_proxy.py", &[], "proxy");
}
