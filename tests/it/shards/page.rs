//! "Run it with shards" is replayed with its own host names and ports, in a network of its own.

use super::load;
use crate::support::admission::admit;
use crate::support::have;
use crate::support::languages::Language;
use crate::support::session::{document, replay};
use crate::support::shell::Shell;

const CONVERSION: &str = "\n## Convert a group\n";

/// What stands in for the machines: a loopback address for each, and a supervisor for each server's file that appears.
const MACHINES: &str = r#"
```console
$ { for n in $(seq 30); do echo 127.0.1.$n db$n; done; echo 127.0.0.1 localhost db.example.com old-redis; } >hosts; mount --bind hosts /etc/hosts
$ serve() { host=${1#shop/}; host=${host%/*}; mkdir -p data/$host
>   exec rekindle server $1 --bind 127.0.1.${host#db} --dir $PWD/data/$host/${1##*/} --pidfile $PWD/$1.pid >>$host-${1##*/}.log 2>&1; }
$ (declare -A pids; while sleep 0.2; do for file in shop/db*/*.conf; do
>   if [[ -e $file && ! -e ${file%/*}/off ]] && ! kill -0 ${pids[$file]:-none} 2>/dev/null; then serve $file & pids[$file]=$!; fi
> done; done) &
$ lose() { for host; do touch shop/$host/off; kill -KILL $(cat shop/$host/*.pid); until rm -rf data/$host; do :; done; done; }
```
"#;

/// The steps that the page describes in words, each with the command before which the reader takes it.
const BY_HAND: [(&str, &str); 7] = [
    (
        "rekindle migrate",
        "redis-server --bind 127.0.0.1 --save '' --requirepass PASSWORD --logfile old.log &\n\
         $ REDISCLI_AUTH=PASSWORD redis-cli set old data\nOK",
    ),
    ("rekindle cli set greeting", "rekindle cli get old\n...\"data\""),
    // A namespace of this user has no other user to change to.
    (
        "rekindle group failover",
        "sed -i '/ haproxy$/d' shop/admin/haproxy.cfg; haproxy -db -f shop/admin/haproxy.cfg 2>haproxy.log &\n\
         $ python3 -B app.py\nPython\n$ node app.js >node.log 2>&1 &\n$ sort node.log\nAda\nPython\n$ kill $!",
    ),
    ("rekindle group add db2\n", "lose db2; rm shop/db2/off"),
    ("rekindle group recover", "lose db3 db2 db4"),
    ("rekindle group add db2 db4", "rm shop/db[24]/off"),
    ("rekindle cli get greeting", "rekindle group\nshop is healthy, and survives the loss of 1 machine..."),
];

/// The page's programs, each with the name of its file.
pub fn examples() -> Vec<(&'static str, String)> {
    let page = document("docs/shards.md");
    let code = |name: &str| {
        let block = page.split_once(&format!("`{name}`:\n\n```")).unwrap().1.split_once('\n').unwrap().1;
        block.split_once("```").unwrap().0.to_owned()
    };
    ["app.py", "connect.js", "app.js"].map(|name| (name, code(name))).into()
}

fn set_up_and_operate(hosts: &str) {
    admit(9);
    let Some(shell) = Shell::isolated() else { return };
    if !have("redis-server") || !load::can_run() {
        return;
    }

    let mut page = document("docs/shards.md").split_once(CONVERSION).unwrap().0.to_owned();
    for (command, step) in BY_HAND {
        assert_eq!(page.matches(&format!("\n$ {command}")).count(), 1, "{command}");
        page = page.replace(&format!("\n$ {command}"), &format!("\n$ {step}\n$ {command}"));
    }
    let page = page
        .replace("db1 db2 db3 --shards", &format!("{hosts} --shards"))
        .replace("/var/lib/rekindle-archive/shop", "$PWD/backups");

    let mut files = format!(
        "$ export PYTHONPATH={} NODE_PATH={}/node_modules",
        Language::Python.packages().unwrap().display(),
        Language::Js.packages().unwrap().display()
    );
    for (name, code) in examples() {
        files += &format!("\n$ cat >{name} <<'END'\n> {}END", code.replace('\n', "\n> "));
    }
    replay(&shell, &format!("{MACHINES}\n```console\n{files}\n```\n{page}"));
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn shards_on_three_machines_are_set_up_and_operated_as_documented() {
    set_up_and_operate("db1 db2 db3");
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn shards_on_nine_machines_are_set_up_and_operated_as_documented() {
    set_up_and_operate("db1 db2 db3 db21 db22 db23 db24 db25 db26");
}

#[test]
fn a_group_is_converted_and_goes_back_as_documented() {
    let Some(shell) = Shell::isolated() else { return };
    let group = "```console\n$ rekindle init shop db1 db2 db3; export REKINDLE_GROUP=$PWD/shop/admin\n\
        $ rekindle group found\n...Founded shop...\n$ rekindle cli set greeting hello\nOK\n```\n";

    // The second conversion meets the files that the first has left.
    let page = document("docs/shards.md");
    replay(&shell, &format!("{MACHINES}\n{group}{}", page.split_once(CONVERSION).unwrap().1.repeat(2)));
}
