//! A restore drill: copies of all volumes run in another cluster, under the same names, and reach the same store.

use super::pods::Pods;
use crate::support::Folder;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

const VOLUMES: &str = "-v data-0:/v/0 -v data-1:/v/1 -v data-2:/v/2 -v archive-0:/v/archive";

/// Runs `tar` on the volumes of all pods, with a file in the shared folder.
fn tar(pods: &Pods, shared: &Folder, words: &str) {
    let mount = shared.file("");
    pods.engine.run(&format!(
        "docker run --rm --network none {VOLUMES} -v {mount}:/shared --entrypoint tar rekindle -C /v -f /shared/tar {words}"
    ));
}

fn write(pods: &Pods, value: &str) {
    pods.expect(0, &format!("-p 6380 set whose {value}"), "OK");
}

fn await_archived(pods: &Pods, value: &str) {
    pods.engine.expect("docker exec archiver rekindle archive log /data/archive", &format!("...{value}..."));
}

/// Starts the copies, and checks that their archiver is refused.
fn run_drill(production: &Pods, shared: &Folder, values: &str) {
    let mut drill = Pods::install(values).unwrap();
    for ordinal in 0..3 {
        drill.lose_volume(ordinal);
    }
    tar(&drill, shared, "-x");
    for ordinal in 0..3 {
        drill.start(ordinal);
    }
    drill.wait_until_ready();
    drill.expect(0, "-p 6380 get whose", "both");
    write(&drill, "drill");

    // Production is idle, so no object shows that its archiver runs.
    drill.start_archiver();
    drill.engine.expect("docker logs archiver", "...looks like a copy...");
    assert_eq!(drill.engine.run("docker wait archiver"), "1");

    // The kubelet tries again, also while production's archiver is restarting.
    production.engine.run("docker stop archiver");
    drill.engine.run("docker start archiver");
    drill.engine.expect("docker logs archiver 2>&1 | grep -c 'looks like a copy'", "2");
    production.engine.run("docker start archiver");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_of_a_drill_is_refused_and_that_of_a_crashed_original_is_not() {
    let shared = Folder::new();
    let store = shared.file("store");
    fs::create_dir(&store).unwrap();
    fs::set_permissions(&store, Permissions::from_mode(0o777)).unwrap();
    let values = format!(
        "archive.enabled=true,extraVolumes[0].name=store,extraVolumes[0].hostPath.path={store},\
         extraVolumeMounts[0].name=store,extraVolumeMounts[0].mountPath=/data/archive"
    );

    let Some(mut production) = Pods::install(&values) else { return };
    production.wait_until_ready();
    production.start_archiver();
    production.engine.expect("docker logs archiver", "...Following...");
    write(&production, "both");
    await_archived(&production, "both");

    production.engine.run("docker kill -s STOP server-0 server-1 server-2 archiver");
    tar(&production, &shared, "-c .");
    production.engine.run("docker kill -s CONT server-0 server-1 server-2 archiver");

    // A thread is in the network of one engine.
    std::thread::scope(|scope| scope.spawn(|| run_drill(&production, &shared, &values)).join().unwrap());
    write(&production, "production");
    await_archived(&production, "production");

    // After this, neither a server nor the spool shows that these pods are the original.
    production.engine.run("docker rm -f archiver; docker volume rm archive-0");
    production.crash_all();
    production.start_archiver();
    production.engine.expect("docker logs archiver", "...whether it is still running...Following...");

    production.engine.run("docker exec archiver rekindle restore /data/archive --into /data/restored --without-shared");
    production.engine.expect("docker exec archiver grep -c production /data/restored/dump.rdb", "1");
    assert!(!production.engine.run("docker exec archiver rekindle archive log /data/archive").contains("drill"));
}
