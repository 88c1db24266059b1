//! The image, the compose files and the Debian package, in real containers.
//!
//! Needs root and Debian's `docker.io`, `docker-compose` and `busybox-static`; without them the tests print
//! `skipped: …` and pass, or fail where the environment has `REQUIRE_PEERS=1`. Each test starts a daemon of its own
//! (`engine.rs`), and none touches one that runs on the machine.
//!
//! The image holds the program that Cargo has built for the tests. Where `IMAGE_PROGRAM` names a release build instead, as in
//! `.ci/packages`, the times that are otherwise only printed must keep their limits.

mod chart;
mod failover;
mod figures;
mod package;
mod session;
mod swarm;
mod walkthroughs;
