//! Programs that nobody here wrote, as they are published: queues, locks, limiters, caches.
//!
//! Each job (`js/`, `python/jobs/`, `ruby/`, `php/`) runs against a server of ours and against Redis, and prints what must be the same. The packages of
//! Node and Python are installed from their registries, once for each list of versions; where a registry cannot be reached, the tests say so and are
//! skipped. Those of Ruby and PHP are Debian's `ruby-sidekiq` and `php-redis`.

mod app_user;
mod applications;
mod cluster;
mod haproxy;
mod primary_port;
mod suites;

use crate::support::languages::{JOBS, Language};
use crate::support::{Product, Server, have, missing};
use std::path::Path;
use std::process::Command;

/// How long a job may take, seconds.
const LIMIT: &str = "300";

/// What a job prints with a server of this maker.
fn run(language: Language, packages: &Path, job: &str, product: Product) -> String {
    let server = Server::start(product, &[]);
    printed(product, &mut language.job(packages, job, server.port, LIMIT))
}

/// Runs a program that has to end well, and gives what it prints.
fn printed(product: Product, command: &mut Command) -> String {
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{product:?}: {printed}{}", String::from_utf8_lossy(&output.stderr));
    printed
}

/// Runs a job with both servers.
#[track_caller]
fn works_as_with_redis(language: Language, job: &str) {
    let Some(packages) = language.packages() else { return };
    compare(|product| run(language, packages, job, product));
}

#[track_caller]
fn compare(run: impl Fn(Product) -> String) {
    if !have("redis-server") {
        return;
    }
    let theirs = run(Product::Redis);
    assert!(theirs.lines().count() > 1, "the job says nothing: {theirs}");
    assert_eq!(run(Product::Ours), theirs);
}

/// Runs a job that needs a package of Debian's; `probe` are the arguments with which the program fails where that is missing.
#[track_caller]
fn packaged_works_as_with_redis(program: &str, probe: &[&str], package: &str, job: &str) {
    if !have(program) {
        return;
    }
    if !Command::new(program).args(probe).output().unwrap().status.success() {
        return missing(package);
    }
    compare(|product| {
        let server = Server::start(product, &[]);
        let mut command = Command::new("timeout");
        command.args([LIMIT, program]).arg(format!("{JOBS}/{job}")).arg(server.port.to_string());
        printed(product, &mut command)
    });
}

#[test]
fn sidekiq() {
    packaged_works_as_with_redis("ruby", &["-rsidekiq", "-e", ""], "ruby-sidekiq", "ruby/sidekiq.rb");
}

#[test]
fn phpredis_and_its_session_locks() {
    let probe = ["-r", "exit(extension_loaded('redis') ? 0 : 1);"];
    packaged_works_as_with_redis("php", &probe, "php-redis", "php/sessions.php");
}

macro_rules! jobs {
    ($($language:ident: $($test:ident = $job:literal),*;)*) => {
        $($(
            #[test]
            fn $test() {
                works_as_with_redis(Language::$language, $job);
            }
        )*)*
    };
}

jobs! {
    Js: bull = "bull", redlock = "redlock", limiters_of_node = "limiters", bee_queue = "bee-queue", node_resque = "node-resque",
        scripts_of_clients = "clients", bullmq = "bullmq", socket_io = "socket-io", redis_om = "redis-om";
    Python: celery = "celery_tasks", huey = "huey_tasks", dramatiq = "dramatiq_tasks", saq = "saq_tasks", limiters_of_python = "limiters",
        locks_and_layers = "locks", rq = "rq_tasks", walrus = "walrus_containers", pottery = "pottery_containers";
}
