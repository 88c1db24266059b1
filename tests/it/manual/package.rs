//! What the Debian package needs of the program and of its own files. `tests/containers` installs the package itself.

use crate::support::groups::shop::{Running, Shop};
use crate::support::session::{document, replay};
use crate::support::shell::Shell;
use crate::support::small_disk::SmallDisk;
use crate::support::{Folder, have};
use std::fs;
use std::process::Command;

/// needrestart evaluates each file of its `conf.d` as Perl, and skips a service whose pattern has the value 0.
#[test]
fn needrestart_is_kept_from_the_server_and_the_proxy_of_a_group_alone() {
    if !have("perl") {
        return;
    }
    assert!(document("Cargo.toml").contains(r#""deploy/debian/needrestart", "etc/needrestart/conf.d/rekindle.conf""#));

    let script = r#"
        use strict;
        my %nrconf = (override_rc => {qr(^dbus) => 0});
        eval shift; die $@ if $@;
        my %rules = %{$nrconf{override_rc}};
        for my $unit (@ARGV) { print "$unit " if grep { $unit =~ /$_/ && !$rules{$_} } keys %rules }"#;
    let units = [
        "dbus.service",
        "rekindle.service",
        "rekindle@2.service",
        "rekindle-group-archive.service",
        "redis-server.service",
        "rekindle-proxy.service",
        "rekindle-proxy@cart.service",
    ];
    let output = Command::new("perl").args(["-e", script, &document("deploy/debian/needrestart")]).args(units).output();
    assert_eq!(
        String::from_utf8(output.unwrap().stdout).unwrap(),
        "dbus.service rekindle.service rekindle@2.service rekindle-proxy.service rekindle-proxy@cart.service "
    );
}

#[test]
fn the_unit_may_write_the_archive_of_the_manual() {
    let unit = document("deploy/systemd/rekindle-group-archive.service");
    let folder = unit.lines().find_map(|line| line.strip_prefix("StateDirectory=")).unwrap();
    assert!(document("docs/production.md").contains(&format!("--archive /var/lib/{folder}/")));
}

#[test]
fn the_unit_of_a_further_proxy_differs_only_in_its_directories() {
    let settings = |unit: &str| -> Vec<String> {
        let text = document(&format!("deploy/systemd/{unit}.service")).replace("-%i", "");
        text.lines()
            .filter(|line| !line.starts_with('#') && !line.starts_with("Description="))
            .map(String::from)
            .collect()
    };
    assert_eq!(settings("rekindle-proxy@"), settings("rekindle-proxy"));
}

/// As under systemd, only the unit's state directory can be written.
#[test]
fn the_command_of_the_proxy_s_unit_serves_from_a_read_only_folder() {
    let Some(shell) = Shell::isolated() else { return };
    let unit = document("deploy/systemd/rekindle-proxy.service");
    let value = |name: &str| unit.lines().find_map(|line| line.strip_prefix(name)).unwrap();
    let command = value("ExecStart=/usr/bin/").replace("/etc/", "/mnt/");
    let state = value("StateDirectory=");

    let session = format!(
        r#"
```console
$ rekindle init shop 127.0.0.1 127.0.0.2 127.0.0.3; export REKINDLE_GROUP=shop/admin
$ for machine in shop/127*; do rekindle server $machine/rekindle.conf >$machine.log & done
$ rekindle group found
$ mount -t tmpfs none /mnt && cp -R shop/app /mnt/rekindle-proxy && mount --bind -o ro /mnt /mnt
$ mount -t tmpfs none /var/lib && mkdir /var/lib/{state}
$ {command} >proxy.log &
$ REKINDLE_GROUP= rekindle cli --no-auth-warning -u "$(cat shop/app/url)" set k v
OK
$ sort /var/lib/{state}/machines | xargs
127.0.0.1 127.0.0.2 127.0.0.3 shop
```"#
    );
    replay(&shell, &session);
}

/// `ProtectSystem=strict` mounts all other folders read-only.
#[test]
fn a_read_only_archive_or_data_folder_is_refused_with_the_line_for_the_unit() {
    let Some(disk) = SmallDisk::of_megabytes(1) else { return };
    assert!(Command::new("mount").args(["-o", "remount,ro"]).arg(disk.0.path()).status().unwrap().success());
    let archive = disk.0.file("backups/shop");
    let shop = Shop::init(3, &["--no-tls", "--archive", &archive, "--data-dir", &disk.0.file("")]);

    let mut archiver = shop.command(&["archive", "run", "--spool", "spool"]);
    let archiver = Running::start(archiver.env("REKINDLE_GROUP", "shop/archiver"), &shop.folder);
    archiver.finish().expect(1, &["install -d", &format!("ReadWritePaths=\"{archive}\"")]);

    shop.run(&["server", &shop.file(0, "rekindle.conf")]).expect(1, &["install -d", "ReadWritePaths="]);
}

/// What `apt-get install redis-server` would do on a system that has our package, with or without our preferences.
fn simulate_installing_redis(has_preferences: bool) -> String {
    let root = Folder::new();
    let manifest = document("Cargo.toml");
    let field = |name: &str| {
        let line = manifest.lines().find_map(|line| line.strip_prefix(&format!("{name} = "))).unwrap();
        line.trim_matches('"').to_owned()
    };
    for folder in
        ["etc/apt/preferences.d", "etc/apt/apt.conf.d", "var/lib/apt/lists/partial", "var/cache/apt", "debian"]
    {
        fs::create_dir_all(root.file(folder)).unwrap();
    }

    let status = format!(
        "Package: rekindle\nStatus: install ok installed\nArchitecture: all\nVersion: 1\nConflicts: {}\nReplaces: {}\nProvides: {}\n",
        field("conflicts"),
        field("replaces"),
        field("provides")
    );
    fs::write(root.file("status"), status).unwrap();
    let redis = "Package: redis-server\nArchitecture: all\nVersion: 5:7.0.15-1\nFilename: redis.deb\nSize: 1\n";
    fs::write(root.file("debian/Packages"), redis).unwrap();
    fs::write(root.file("etc/apt/sources.list"), format!("deb [trusted=yes] copy:{} ./\n", root.file("debian")))
        .unwrap();
    if has_preferences {
        fs::write(root.file("etc/apt/preferences.d/rekindle"), document("deploy/debian/apt-preferences")).unwrap();
    }

    let settings = format!("Dir \"{}\";\nDir::State::Status \"{}\";\n", root.file(""), root.file("status"));
    fs::write(root.file("apt.conf"), settings + "APT::Sandbox::User \"root\";\n").unwrap();
    let apt = |words: &[&str]| {
        let mut command = Command::new("apt-get");
        let output = command.args(words).env("APT_CONFIG", root.file("apt.conf")).env("LC_ALL", "C").output().unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    apt(&["update"]);
    apt(&["--simulate", "install", "redis-server"])
}

#[test]
fn installing_redis_leaves_the_package_in_place() {
    if !have("apt-get") {
        return;
    }

    assert!(simulate_installing_redis(false).contains("Remv rekindle"));
    let plan = simulate_installing_redis(true);
    assert!(plan.contains("0 newly installed, 0 to remove"), "{plan}");
}
