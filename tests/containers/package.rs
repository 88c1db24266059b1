//! The Debian package on machines whose administrator has files, tools and services of their own.

use crate::support::docker::Engine;

const BOOT: &str = r#""$REPOSITORY/tests/containers/debian/boot" host redis-sentinel"#;

fn replay(session: &str) {
    let Some(engine) = Engine::start() else { return };
    engine.replay(&format!("tests/containers/sessions/package-{session}.md"));
}

/// Runs lines of `sh` on the machine, with nobody there to answer a question.
#[track_caller]
fn on_host(engine: &Engine, lines: &str) -> String {
    engine.run(&format!("docker exec host sh -ec '{lines}'"))
}

/// The configuration files of Debian's packages, as dpkg lists them.
fn conffiles(engine: &Engine) -> Vec<String> {
    engine.run(BOOT);
    let list = on_host(engine, "cat /var/lib/dpkg/info/redis*.conffiles");
    engine.run("docker rm -f host");

    let files: Vec<String> = list.lines().map(String::from).collect();
    assert_eq!(files.len(), 8, "{list}");
    files
}

/// Boots a machine with Debian's server and sentinel, makes a change, and swaps. Returns what apt has printed.
#[track_caller]
fn swap_after(engine: &Engine, change: &str) -> String {
    engine.run(BOOT);
    on_host(engine, &format!("redis-cli -e set key value; {change}"));
    let printed = on_host(engine, "apt-get install -y /rekindle.deb");

    let state = on_host(engine, "/tests/programs redis-server redis-sentinel; redis-cli get key; dpkg --audit");
    assert_eq!(state, "rekindle rekindle\nvalue", "after `{change}`:\n{printed}");
    on_host(engine, "logrotate --debug /etc/logrotate.conf");
    printed
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_keeps_each_edited_file_of_debian_s_without_a_question() {
    let Some(engine) = Engine::start() else { return };

    for file in conffiles(&engine) {
        swap_after(&engine, &format!(r##"echo "# mine" >>{file}"##));
        assert_eq!(on_host(&engine, &format!(r##"grep -lx "# mine" {file}; ls {file}*"##)), format!("{file}\n{file}"));
        engine.run("docker rm -f host");
    }
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_restores_a_deleted_file_of_debian_s_only_for_a_running_service() {
    let Some(engine) = Engine::start() else { return };

    for file in conffiles(&engine) {
        let printed = swap_after(&engine, &format!("rm {file}"));
        if file.starts_with("/etc/redis/") {
            assert!(printed.contains(&format!("{file} was missing")), "{printed}");
        } else {
            on_host(&engine, &format!("test ! -e {file}"));
        }
        engine.run("docker rm -f host");
    }

    engine.run(BOOT);
    on_host(&engine, "systemctl stop redis-server; rm /etc/redis/redis.conf; apt-get install -y /rekindle.deb");
    assert_eq!(
        on_host(&engine, "/tests/programs redis-sentinel; ls /etc/redis/*.conf"),
        "rekindle\n/etc/redis/sentinel.conf"
    );
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_runs_under_each_unit_and_drop_in_that_debian_s_redis_runs_under() {
    replay("units");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_stays_when_ansible_or_apt_installs_redis() {
    replay("ansible");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_runs_only_the_services_that_the_machine_had() {
    replay("services");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_takes_instances_over_and_gives_them_back() {
    replay("instances");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_upgrades_an_earlier_one_and_cleans_up_after_it() {
    replay("upgrade");
}

/// Ansible's `apt: deb=` runs `dpkg -i`, which removes Redis only after it has unpacked our files.
#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_has_all_its_files_after_a_swap_by_dpkg_or_apt() {
    let Some(engine) = Engine::start() else { return };

    for install in ["dpkg -i", "apt-get install -y"] {
        engine.run(BOOT);
        let printed = on_host(&engine, &format!("redis-cli -e set key value; {install} /rekindle.deb"));

        let state = on_host(&engine, "/tests/programs redis-server redis-sentinel; redis-cli get key");
        assert_eq!(state, "rekindle rekindle\nvalue", "{install}:\n{printed}");
        assert_eq!(on_host(&engine, r#"dpkg --verify rekindle; dpkg-divert --list "*redis*""#), "", "{install}");
        engine.run("docker rm -f host");
    }
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_drops_the_stock_modules_only_if_nothing_needs_them() {
    replay("modules");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_goes_back_with_an_append_only_file_that_publishes_no_message() {
    replay("messages");
}

#[test]
#[ignore = "needs what .ci/packages builds"]
fn the_package_keeps_the_data_when_redis_is_purged() {
    replay("purge");
}
