//! The table of rights: the manual shows it, each row is enough for its job, and no row has more than its job takes.

use crate::support::groups::shop::{Running, Shop};
use crate::support::sentinel::{NAME, Sentinel};
use crate::support::session::document;
use crate::support::{
    Client, Folder, PATIENCE, Product, Server, free_node_port, holds_within, ours, program, wait_until,
};
use base::rights::Role;
use std::collections::BTreeSet;
use std::process::Command;

/// The user and the object of each entry in a server's ACL log.
fn denials(client: &mut Client) -> BTreeSet<(String, String)> {
    let entry = |entry| (client::reply::field(entry, "username"), client::reply::field(entry, "object"));
    client.call(&["ACL", "LOG", "128"]).elements().iter().map(entry).collect()
}

#[test]
fn the_manual_shows_the_table_and_no_page_has_other_rights_for_replication() {
    let line = |role: Role| format!("{0} on >{0}-password {1}", role.user(), role.rules());
    let page = document("docs/users.md");
    let lines: String = Role::ALL.map(|role| format!("ACL SETUSER {}\n", line(role))).concat();
    assert!(page.contains(&format!("```text\n{lines}```")), "docs/users.md must have:\n{lines}");
    for role in Role::ALL {
        assert!(page.contains(&format!("\n| `{}` | {} |", role.user(), role.purpose())), "{role:?}");
    }
    let pages =
        std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/docs")).unwrap().map(|entry| entry.unwrap().path());
    // `migrate` logs in to a server outside the group, with a user that the table does not have.
    for path in pages.filter(|path| path.is_file() && !path.ends_with("moving-from-redis.md")) {
        for own in std::fs::read_to_string(&path).unwrap().lines().filter(|own| own.contains("+psync")) {
            assert!(
                Role::ALL.iter().any(|role| own.ends_with(&line(*role))),
                "link to the table instead, in {path:?}: {own}"
            );
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_users_of_a_group_are_refused_nothing_that_their_jobs_take_and_all_that_endangers_the_group() {
    let shop = Shop::founded(3, &["--archive", "backups"]);
    let _archiver =
        Running::start(shop.command(&["archive", "run"]).env("REKINDLE_GROUP", "shop/archiver"), &shop.folder);
    let mut app = shop.app(1);
    for line in
        ["SET k v", "INFO", "ROLE", "CLIENT SETNAME job", "KEYS *", "SORT list", "EVAL return(1) 0", "PUBLISH news x"]
    {
        assert!(!matches!(app.call(&line.split(' ').collect::<Vec<_>>()), resp::Value::Error(_)), "{line}");
    }
    // BullMQ finds its workers by their names, and the caches of Rails, Django and Laravel are cleared with FLUSHDB.
    assert!(app.text(&["CLIENT", "LIST"]).contains(" name=job "));
    app.ok(&["FLUSHDB"]);
    assert_eq!(app.call(&["DBSIZE"]).as_int(), Some(0));
    shop.run(&["group", "failover"]).expect(0, &[]);
    wait_until(PATIENCE, || shop.info(shop.primary(), "archive_lag_bytes") == "0");
    let (host, authority, password) = (shop.host(0), shop.admin_file("ca.crt"), shop.read("monitor.password"));
    for tool in ["doctor", "group"] {
        let mut command =
            shop.command(&[tool, &host, "--tls", "--cacert", &authority, "--user", "monitor", "--pass", &password]);
        let outcome = Running::start(command.env_remove("REKINDLE_GROUP"), &shop.folder).finish();
        assert!(outcome.status < Some(3) && !outcome.printed.contains("permission"), "{outcome:?}");
    }
    for machine in 0..3 {
        assert_eq!(denials(&mut shop.admin(machine)), BTreeSet::new());
    }

    let dangers = "FLUSHALL,SWAPDB 0 1,CONFIG SET maxmemory 1,ACL SETUSER x on,ACL DELUSER app,SHUTDOWN,FAILOVER,MONITOR,\
                   CLIENT KILL TYPE normal,CLIENT PAUSE 1,CLIENT UNBLOCK 1,SCRIPT FLUSH,FUNCTION FLUSH,SHARED RESET maxmemory";
    let (of_voters, of_copies) = ("REPLICAOF NO ONE,QUORUM STATUS", "PSYNC ? -1,SYNC,REPLCONF ACK 0");
    for (role, refused) in [
        (Role::App, [of_voters, of_copies, "CONFIG GET port,ACL LIST,CLIENT NO-EVICT ON,SCRIPT DEBUG NO"]),
        (Role::Monitor, [of_voters, of_copies, "FLUSHDB,GET k,SET k v,SUBSCRIBE news"]),
        (Role::Archiver, [of_voters, "FLUSHDB,GET k,SET k v", "CONFIG GET port,ACL LIST"]),
        (Role::Server, ["FLUSHDB,GET k,SET k v", "CONFIG GET port", "ACL LIST"]),
    ] {
        let mut client = shop.connect(shop.port(shop.primary()), role.user()).unwrap();
        for line in refused.into_iter().chain([dangers]).flat_map(|lines| lines.split(',')) {
            let reply = client.text(&line.split(' ').collect::<Vec<_>>());
            assert!(reply.starts_with("NOPERM"), "{role:?}, {line}: {reply}");
        }
    }
}

/// Creates one user for each rule of a role, with all the other rules. Returns the users' names, each of which has the rule that it lacks.
fn users_lacking_one_rule(role: Role, servers: &[&Server]) -> Vec<String> {
    let users = role.rules().split(' ').map(|lacking| {
        let name = format!("{}-without-{}", role.user(), lacking.replace([':', '&', '|', '+'], ""));
        let rules = role.rules().split(' ').filter(|rule| *rule != lacking);
        let words: Vec<&str> = ["ACL", "SETUSER", &name, "on", ">password"].into_iter().chain(rules).collect();
        servers.iter().for_each(|server| server.ok(&words));
        name
    });
    users.collect()
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_archiver_and_the_doctor_use_each_of_their_rights() {
    let port = free_node_port().to_string();
    let mut node = Server::prepare(Product::Ours, &["--port", &port, "--cluster-enabled", "yes"]);
    node.port = port.parse().unwrap();
    node.restart();
    node.ok(&["CLUSTER", "ADDSLOTSRANGE", "0", "16383"]);
    let (primary, replica) = (ours(&[]), ours(&[]));
    replica.follow(&primary);
    let _sentinel = Sentinel::start(Product::Ours, &format!("sentinel monitor {NAME} 127.0.0.1 {} 1\n", primary.port));
    wait_until(PATIENCE, || primary.call(&["PUBSUB", "NUMSUB", "__sentinel__:hello"]).elements()[1].as_int() > Some(0));
    let (servers, folder) = ([&node, &primary, &replica], Folder::new());
    let (mut users, mut tools) = (Vec::new(), Vec::new());
    for (role, targets) in [(Role::Monitor, &servers[..2]), (Role::Archiver, &servers[..1])] {
        for user in users_lacking_one_rule(role, &servers) {
            for server in targets {
                let (mut command, address) = (Command::new(program()), format!("127.0.0.1:{}", server.port));
                match role {
                    Role::Monitor => command.args(["doctor", &address]),
                    _ => command.args([
                        "archive",
                        "run",
                        &address,
                        &folder.file(&user),
                        "--spool",
                        &folder.file(&format!("{user}.spool")),
                    ]),
                };
                tools.push(Running::start(command.args(["--user", &user, "--pass", "password"]), &folder));
            }
            users.push(user);
        }
    }
    let is_right_needed = holds_within(PATIENCE, || {
        let denied: Vec<_> = servers.iter().flat_map(|server| denials(&mut server.client())).collect();
        users.retain(|user| !denied.iter().any(|(denied, _)| denied == user));
        users.is_empty()
    });
    assert!(is_right_needed, "these users were refused nothing: {users:?}");
}
