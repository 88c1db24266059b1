//! "Run it in production" and "A standby site" are replayed on this machine, with a loopback address for each host of the pages.

use crate::support::session::{document, replay};
use crate::support::shell::Shell;
use crate::support::{free_port, free_range, have};

/// What stands in for the work on the machines: a supervisor for each server, and switching a machine off.
const MACHINES: &str = r#"
```console
$ supervise() { until [ -e $1 ]; do sleep 0.1; done; while [ ! -e $1/off ]; do rekindle server $1/rekindle.conf --pidfile $PWD/$1/pid $STEADY; done; }
$ start() { for folder; do supervise $folder >${folder#*/}.log 2>&1 & done; }
$ off() { for folder; do touch $folder/off; kill -KILL $(cat $folder/pid); done; }
$ STEADY='--quorum-failover-after 20000 --quorum-timeout 20000'
```
"#;

/// The steps that the page describes in words, each with the command before which the reader takes it.
const BY_HAND: [(&str, &str); 8] = [
    ("export REKINDLE_GROUP", "start shop/db1 shop/db2 shop/db3"),
    (
        "rekindle migrate",
        "redis-server --port OLD_PORT --bind 127.0.0.1 --save '' --requirepass PASSWORD --logfile old.log &\n\
         $ REDISCLI_AUTH=PASSWORD redis-cli -p OLD_PORT set old data\nOK",
    ),
    ("rekindle cli set greeting", "rekindle cli get old\n\"data\""),
    ("rekindle group add db4", "off shop/db3; start shop/db4"),
    ("rekindle group add db5", "start shop/db5 shop/db6"),
    ("rekindle group restart\n", "off shop/db5 shop/db6"),
    ("rekindle group recover", "off shop/db2 shop/db4"),
    ("rekindle group add db7", "start shop/db7 shop/db8"),
];

#[test]
fn a_group_is_set_up_and_operated_as_documented() {
    if !have("redis-server") {
        return;
    }
    let mut page = document("docs/production.md");
    let (before_migration, _) = page.split_once("\n$ rekindle migrate").unwrap();
    assert!(before_migration.contains(" rekindle archive run "), "the backup must begin before the data moves in");

    for (command, step) in BY_HAND {
        assert_eq!(page.matches(&format!("\n$ {command}")).count(), 1, "{command}");
        page = page.replace(&format!("\n$ {command}"), &format!("\n$ {step}\n$ {command}"));
    }
    let (port, old_port) = (free_range(3), free_port());
    for n in 1..=8 {
        page = page.replace(&format!("shop/db{n}"), &format!("shop/127.0.0.{n}-{port}"));
        page = page.replace(&format!("db{n}"), &format!("127.0.0.{n}:{port}"));
    }
    let page = page.replace("/var/lib/rekindle-archive/shop", "backups");
    let page = page.replace("old-redis:6379", "127.0.0.1:OLD_PORT").replace("OLD_PORT", &old_port.to_string());
    replay(&Shell::start(), &format!("{MACHINES}{page}"));
}

#[test]
fn an_application_is_added_rotated_and_removed_as_documented() {
    let port = free_range(3);
    let founding = format!(
        "\n```console\n$ rekindle init shop 127.0.0.1:{port} 127.0.0.2:{port} 127.0.0.3:{port}\n$ start shop/127*\n\
         $ export REKINDLE_GROUP=$PWD/shop/admin; rekindle group found\n```\n"
    );
    replay(&Shell::start(), &format!("{MACHINES}{founding}{}", document("docs/applications.md")));
}

#[test]
fn a_standby_site_is_set_up_and_used_as_documented() {
    let mut page = document("docs/zones.md");
    let words = page.split_once("\n## A standby site\n").unwrap().1.split_whitespace().count();
    assert!(words <= 1200, "{words}");
    let first = "rekindle init shop db1 db2 db3 --no-tls\n$ start shop/db1 shop/db2 shop/db3\n\
        $ export REKINDLE_GROUP=$PWD/shop/admin; rekindle group found\n$ start shop/db4 shop/db5 shop/db6";
    for (command, step) in [
        ("rekindle group add --site", first),
        ("rekindle group recover", "off shop/db1 shop/db2 shop/db3"),
        ("rekindle group  ", "rm shop/*/off; start shop/db1 shop/db2 shop/db3"),
    ] {
        assert_eq!(page.matches(&format!("\n$ {command}")).count(), 1, "{command}");
        page = page.replace(&format!("\n$ {command}"), &format!("\n$ {step}\n$ {command}"));
    }
    let port = free_range(3);
    for n in 1..=6 {
        page = page.replace(&format!("shop/db{n}"), &format!("shop/127.0.0.{n}-{port}"));
        page = page.replace(&format!("db{n}"), &format!("127.0.0.{n}:{port}"));
    }
    replay(&Shell::start(), &format!("{MACHINES}{page}"));
}

#[test]
fn the_tasks_of_day_two_take_at_most_1200_words() {
    let words = document("docs/production.md").split_once("\n## Day two\n").unwrap().1.split_whitespace().count();
    assert!(words <= 1200, "{words}");
}
