//! The folders that `rekindle init` of a release wrote still make a group.

use super::{copy_folder, fixtures};
use crate::support::admission::admit;
use crate::support::groups::deployment::PATIENT_TIMERS;
use crate::support::groups::shop::Running;
use crate::support::session::replay;
use crate::support::shell::Shell;
use crate::support::{Folder, PATIENCE, free_range, have, program, wait_until};
use client::admin_folder::{Durability, GroupFile};
use std::fs;
use std::path::Path;
use std::process::Command;

#[test]
fn the_folders_of_init_found_a_group_and_renew_its_certificates() {
    admit(3);
    for fixture in fixtures("init") {
        let (folder, port) = (Folder::new(), free_range(3));
        fs::create_dir(folder.file("data")).unwrap();
        let hosts = [1, 2, 3].map(|n| format!("127.0.0.{n}"));
        // The machines move to a port of this test.
        let with_port = |line: &str| match line.starts_with("group") {
            true => hosts.iter().fold(line.to_owned(), |line, host| line.replace(host, &format!("{host}:{port}"))),
            false => {
                line.replace("/var/lib/rekindle", &folder.file("data")).replace("/backups", &folder.file("backups"))
            }
        };
        let machines = hosts.iter().map(|host| (host.as_str(), format!("{host}-{port}"), "rekindle.conf"));
        for (name, copy, file) in
            machines.chain(["admin", "archiver"].map(|name| (name, name.to_owned(), "group.conf")))
        {
            copy_folder(&fixture.join(name), &folder.path().join(&copy));
            let text = fs::read_to_string(fixture.join(name).join(file)).unwrap();
            fs::write(
                folder.path().join(copy).join(file),
                text.lines().map(|line| with_port(line) + "\n").collect::<String>(),
            )
            .unwrap();
        }
        let start = |group: &str, args: &[&str]| {
            let mut command = Command::new(program());
            Running::start(
                command.args(args).current_dir(folder.path()).env("REKINDLE_GROUP", folder.file(group)),
                &folder,
            )
        };
        let servers = hosts.each_ref().map(|host| {
            let line = format!("server {host}-{port}/rekindle.conf {PATIENT_TIMERS}");
            start("admin", &line.split(' ').collect::<Vec<_>>())
        });
        servers.iter().for_each(|server| server.wait_for("Ready to accept"));
        start("admin", &["group", "found"]).finish().expect(0, &["Founded shop"]);
        let password = fs::read_to_string(fixture.join("admin/app.password")).unwrap();
        let url = format!("rediss://app:{}@localhost:{}", password.trim(), port + 1);
        assert_eq!(fs::read_to_string(folder.file("admin/app.url")).unwrap().trim(), url);
        let _archiver = start("archiver", &["archive", "run", "--spool", "spool"]);
        wait_until(PATIENCE, || {
            fs::read_dir(folder.file("backups/shop")).is_ok_and(|mut entries| entries.next().is_some())
        });
        let renewal = start("admin", &["init", "--renew"]).finish().expect(0, &["valid for 365 days"]);
        assert!(!renewal.printed.contains("The key of"), "{}", renewal.printed);
    }
}

#[test]
fn the_former_addresses_of_a_folder_stay_in_its_certificates() {
    for (former, init) in fixtures("former-addresses").into_iter().zip(fixtures("init")) {
        let folder = Folder::new();
        for name in ["admin", "archiver", "127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            copy_folder(&init.join(name), &folder.path().join(name));
        }
        fs::copy(former, folder.file("admin/former-addresses")).unwrap();
        let mut command = Command::new(program());
        command.args(["init", "--renew"]).env("REKINDLE_GROUP", folder.file("admin"));
        Running::start(&mut command, &folder).finish().expect(0, &["still name old.example.com"]);
    }
}

#[test]
fn a_new_key_has_the_type_that_the_folder_records() {
    for file in fixtures("key-type") {
        let folder = Folder::new();
        for name in ["admin", "127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            copy_folder(&fixtures("init")[0].join(name), &folder.path().join(name));
        }
        fs::copy(file, folder.file("admin/key-type")).unwrap();
        let key = folder.file("127.0.0.1/server.key");
        fs::remove_file(&key).unwrap();

        let mut command = Command::new(program());
        command.args(["init", "--renew"]).env("REKINDLE_GROUP", folder.file("admin"));
        Running::start(&mut command, &folder).finish().expect(0, &["The key of 127.0.0.1"]);
        if have("openssl") {
            let mut openssl = Command::new("openssl");
            openssl.args(["pkey", "-noout", "-text_pub", "-in", &key]);
            Running::start(&mut openssl, &folder).finish().expect(0, &["P-384"]);
        }
    }
}

#[test]
fn a_new_application_s_folder_has_the_port_that_the_admin_folder_records() {
    for file in fixtures("proxy-port") {
        let folder = Folder::new();
        for name in ["admin", "127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            copy_folder(&fixtures("init")[0].join(name), &folder.path().join(name));
        }
        fs::copy(file, folder.file("admin/proxy-port")).unwrap();

        let mut command = Command::new(program());
        command.args(["init", "--renew"]).env("REKINDLE_GROUP", folder.file("admin"));
        Running::start(&mut command, &folder).finish().expect(0, &[]);
        assert!(fs::read_to_string(folder.file("app/url")).unwrap().ends_with("@127.0.0.1:6376\n"));
    }
}

#[test]
fn the_folder_of_an_added_application_is_refreshed_from_the_admin_folder() {
    for fixture in fixtures("applications") {
        let folder = Folder::new();
        for name in ["admin", "127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            copy_folder(&fixtures("init")[0].join(name), &folder.path().join(name));
        }
        for name in ["admin", "orders"] {
            copy_folder(&fixture.join(name), &folder.path().join(name));
        }
        for name in ["url", "app.password", "proxy.password"] {
            fs::remove_file(folder.path().join("orders").join(name)).unwrap();
        }

        let mut command = Command::new(program());
        command.args(["init", "--renew"]).env("REKINDLE_GROUP", folder.file("admin"));
        Running::start(&mut command, &folder).finish().expect(0, &["orders has changed"]);
        for name in ["orders/url", "orders/app.password", "orders/proxy.password"] {
            assert_eq!(fs::read(folder.file(name)).unwrap(), fs::read(fixture.join(name)).unwrap(), "{name}");
        }
    }
}

#[test]
fn the_intermediate_ca_of_a_folder_signs_and_follows_each_certificate() {
    for authority in fixtures("company-ca") {
        let folder = Folder::new();
        for name in ["admin", "127.0.0.1", "127.0.0.2", "127.0.0.3"] {
            copy_folder(&fixtures("init")[0].join(name), &folder.path().join(name));
        }
        copy_folder(&authority, &folder.path().join("admin"));

        let mut command = Command::new(program());
        command.args(["init", "--renew"]).env("REKINDLE_GROUP", folder.file("admin"));
        Running::start(&mut command, &folder).finish().expect(0, &["valid for 365 days", "rekindle-rules.yml"]);

        let chain = fs::read(folder.file("127.0.0.1/server.crt")).unwrap();
        assert!(chain.ends_with(&fs::read(authority.join("intermediates.crt")).unwrap()));
    }
}

#[test]
fn the_folders_of_init_with_shards_found_a_cluster() {
    for fixture in fixtures("init-shards") {
        let Some(shell) = Shell::isolated() else { return };
        let session = format!(
            "\n```console\n$ cp -R {} shop; mount -t tmpfs none /mnt; export REKINDLE_GROUP=shop/admin\n\
             $ for file in shop/127*/*.conf; do rekindle server $file {PATIENT_TIMERS} >$file.log & done\n\
             $ rekindle group found\n...Founded shop with 2 shards...\n```",
            fixture.display()
        );
        replay(&shell, &session);
    }
}

#[test]
fn a_proxy_finds_its_group_by_the_application_s_folder_and_by_its_stored_machines() {
    for (app, machines) in fixtures("app").into_iter().zip(fixtures("machines")) {
        let Some(shell) = Shell::isolated() else { return };
        let password = |folder: &Path| fs::read(folder.join("app.password")).unwrap();
        let init = fixtures("init").into_iter().find(|init| password(&init.join("admin")) == password(&app)).unwrap();

        // The second proxy is told only of a machine that does not exist. Its epochs are of an earlier founding, which
        // it must still remember.
        let session = format!(
            r#"
```console
$ cp -R {init} shop; cp -R {app} app; mkdir state; cp {machines} {epochs} state; export REKINDLE_GROUP=shop/admin
$ for host in shop/127*; do rekindle server $host/rekindle.conf --dir $PWD/$host {PATIENT_TIMERS} >$host.log & done
$ rekindle group found; unset REKINDLE_GROUP
$ rekindle proxy app >first.log &
$ rekindle proxy app --dir state --group shop 127.0.0.9 --port 7378 >second.log &
$ rekindle cli --no-auth-warning -u "$(cat app/url)" set k v
OK
$ rekindle cli --no-auth-warning -u "$(sed s/:6378/:7378/ app/url)" get k
"v"
$ until test $(wc -l <state/epochs) = 2; do sleep 0.1; done; head -1 state/epochs | cmp - {epochs}
```"#,
            epochs = fixtures("epochs")[0].display(),
            init = init.display(),
            app = app.display(),
            machines = machines.display()
        );
        replay(&shell, &session);
    }
}

#[test]
fn the_lines_of_shards_keep_their_meaning() {
    for fixture in fixtures("shards.conf") {
        let file = GroupFile::parse(&fs::read(fixture).unwrap()).unwrap();
        let servers: Vec<String> = file.servers().iter().map(ToString::to_string).collect();

        assert_eq!(servers, ["db1", "db2", "db4", "db5:6399", "db6:6399", "db7:7020"]);
        assert_eq!([&file.shards[0].id, &file.shards[1].id], [&file.founded, &None]);
        assert_eq!(file.removed, ["db3".parse().unwrap()]);
    }
}

#[test]
fn the_line_commit_messages_of_a_released_group_is_read() {
    let commits_messages = |file| GroupFile::parse(&fs::read(file).unwrap()).unwrap().commits_messages;

    assert!(fixtures("messages.conf").into_iter().all(|file| commits_messages(file) == Some(true)));
    assert_eq!(commits_messages(fixtures("init")[0].join("admin/group.conf")), None);
}

#[test]
fn only_a_group_that_was_written_with_a_limit_and_a_fallback_user_gives_them_to_new_machines() {
    let read = |file| {
        let group = GroupFile::parse(&fs::read(file).unwrap()).unwrap();
        (group.memory_percent, group.fallback_user, group.durability)
    };

    for file in fixtures("defaults.conf") {
        assert_eq!(read(file), (Some(45), Some("app".into()), Durability::Memory));
    }
    for file in fixtures("messages.conf") {
        assert_eq!(read(file), (None, None, Durability::Disk));
    }
}

#[test]
fn the_timer_of_a_released_group_is_read() {
    for (name, expected) in [("timer.conf", Some(700)), ("defaults.conf", None)] {
        for file in fixtures(name) {
            assert_eq!(GroupFile::parse(&fs::read(file).unwrap()).unwrap().failover_after_ms, expected);
        }
    }
}
