//! The HAProxy configuration in the admin folder. The operator may edit it, so an update changes single lines.

use super::Error;
use super::files::{self, Entry};
use base::config_file::Text;
use base::machine::Machine;
use base::machine::files::AUTHORITY;
use client::admin_folder::GroupFile;
use client::listing::Address;
use std::net::IpAddr;
use std::path::Path;

/// The file's name.
pub const FILE: &str = "haproxy.cfg";

/// What all groups have in common.
const SETTINGS: &str = "\
# HAProxy looks host names up when it starts. Reload it when a machine gets its address, or another one.

global
    log stderr format short local0 notice
    user haproxy
    group haproxy
    default-path config
    fd-hard-limit 100000

defaults
    # TLS passes through, so applications check the machines' own certificates.
    mode tcp
    log global
    timeout connect 1s
    retries 3
    option redispatch 1
    # Subscribers and blocking commands are silent for a long time. Keepalives find the clients that are gone.
    timeout client 24d
    timeout server 24d
    timeout client-fin 10s
    timeout server-fin 10s
    option tcpka
    clitcpka-idle 30s
    clitcpka-intvl 10s
    clitcpka-cnt 3
    # A slow command delays the answer to a check. A machine that is gone fails sooner, by the timeout for connecting.
    timeout check 6s
";

/// The lines that close the connections to a dead machine where no check does.
const KEEPALIVES: &str = "\
    # After a reload the old worker checks nothing, so only the kernel finds that a machine is gone.
    srvtcpka-idle 5s
    srvtcpka-intvl 2s
    srvtcpka-cnt 3";

/// The `tcp-ut` of each server, which does the same while bytes are unacknowledged. It also ends a connection whose
/// server reads nothing, so it is as long as the checks wait for a busy server. HAProxy 2.6 accepts the option in
/// `default-server`, but ignores it there.
const USER_TIMEOUT: &str = "20s";

/// The section through which the twins find their addresses. A *twin* is a second line `server` for a machine with a
/// host name. HAProxy's own DNS client knows neither `/etc/hosts` nor search domains, and takes a server out of
/// service when `hold` has passed without an answer. So the first line must not depend on it.
const RESOLVERS: &str = "rekindle-dns";
const RESOLVERS_SETTINGS: &str = "\
    # The servers NAME:dns stand in if no name resolved at the start. They know no /etc/hosts and no search domain.
    parse-resolv-conf
    timeout resolve 5s
    # An outage of DNS must not close clients.
    hold nx 24d
    hold refused 24d
    hold timeout 24d
    hold other 24d
";
/// Ends the name of a twin. No machine's name has a colon.
const TWIN: &str = ":dns";

/// The file of a group whose applications connect to `address`.
pub fn file(group: &GroupFile, address: &Address) -> Entry {
    let (beside, tls) = if group.has_tls {
        (format!(" It needs {AUTHORITY} beside this file."), format!(" check-ssl verify required ca-file {AUTHORITY}"))
    } else {
        Default::default()
    };
    let mut lines =
        vec![format!("# The load balancer of {}, for HAProxy 2.6 or later.{beside}", group.name), SETTINGS.into()];
    if group.servers().iter().any(|server| server.host().parse::<IpAddr>().is_err()) {
        lines.push(format!("resolvers {RESOLVERS}\n    {RESOLVERS_SETTINGS}"));
    }
    lines.extend([
        "listen rekindle".into(),
        bind_line(address),
        "    balance leastconn".into(),
        "    option allbackups".into(),
    ]);
    if group.has_shards() {
        lines.extend([
            "    # A cluster client only learns the servers' addresses here. Other shards stand in for shard 1.".into(),
            "    option httpchk GET /primary".into(),
            format!("    default-server check inter 1s fastinter 100ms downinter 500ms fall 3 rise 1{tls}"),
        ]);
    } else {
        lines.extend([
            "    option httpchk GET /readyz?for=clients&restarting=404".into(),
            "    # A machine that stops closes its own clients, each between two requests.".into(),
            "    http-check disable-on-404".into(),
            "    http-check expect status 200".into(),
            format!("    default-server check inter 1s fastinter 250ms fall 3 rise 1{tls}"),
        ]);
    }
    lines.push("    # A machine that is gone cannot close its clients, so HAProxy does.".into());
    lines.push("    default-server on-marked-down shutdown-sessions init-addr libc,none".into());
    lines.push(format!("    {KEEPALIVES}"));

    let mut lines: Vec<Vec<u8>> = lines.join("\n").lines().map(Vec::from).collect();
    change_servers(&mut lines, &[], group, &[]);
    Entry::public(FILE, Text::new(b"").with_lines(lines))
}

/// The address may be a name or belong to a router, so HAProxy listens everywhere. In a trial on one machine the servers have its port too.
fn bind_line(address: &Address) -> String {
    match address.port {
        _ if address.is_loopback() => format!("    bind {}", address.bracketed()),
        port if address.host.contains(':') => format!("    bind [::]:{port} v4v6"),
        port => format!("    bind :{port}"),
    }
}

/// Each request to a standby crosses the link between the sites, so it gets clients only when no other machine can.
fn server_line(group: &GroupFile, server: &Machine, is_standby: bool) -> String {
    let is_further_shard = group.shards.first().is_some_and(|first| !first.servers().contains(server));
    let rest = if is_further_shard {
        " backup inter 2s downinter 2s"
    } else if is_standby {
        " backup"
    } else {
        ""
    };

    let address = super::folders::for_applications(group, server).bracketed();
    let name = super::folders::name_of(server);
    format!("    server {name} {address} port {}{rest} tcp-ut {USER_TIMEOUT}", server.admin_port())
}

/// The words of a line, without its comment.
fn words(line: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(line);
    text.split_whitespace().take_while(|word| !word.starts_with('#')).map(String::from).collect()
}

fn begins_with(line: &[u8], first: &[&str]) -> bool {
    words(line).get(..first.len()).is_some_and(|own| own == first)
}

fn is_line_of(line: &[u8], machine: &Machine) -> bool {
    begins_with(line, &["server", &super::folders::name_of(machine)])
}

fn is_twin_of(line: &[u8], machine: &Machine) -> bool {
    begins_with(line, &["server", &(super::folders::name_of(machine) + TWIN)])
}

/// The twin of a line `server`. An IP address needs none.
fn twin(line: &[u8]) -> Option<Vec<u8>> {
    let mut words = words(line);
    let address: Machine = words.get(2)?.parse().ok()?;
    if address.host().parse::<IpAddr>().is_ok() {
        return None;
    }

    words[1] += TWIN;
    if !words[3..].iter().any(|word| word == "backup") {
        words.push("backup".into());
    }

    let lookup = format!("resolvers {RESOLVERS} init-addr none resolve-prefer ipv4 resolve-opts allow-dup-ip");
    Some(format!("    {} {lookup}", words.join(" ")).into_bytes())
}

fn has_resolvers(lines: &[Vec<u8>]) -> bool {
    lines.iter().any(|line| begins_with(line, &["resolvers", RESOLVERS]))
}

fn add_twin(lines: &mut Vec<Vec<u8>>, server: &Machine) {
    let Some(at) = lines.iter().position(|line| is_line_of(line, server)) else { return };
    if !lines.iter().any(|line| is_twin_of(line, server))
        && let Some(twin) = twin(&lines[at])
    {
        lines.insert(at + 1, twin);
    }
}

/// Lets `change` edit the file's lines. Returns whether the file exists.
fn edit(folder: &Path, change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Result<bool, Error> {
    let Some(bytes) = files::read(&folder.join(FILE))? else { return Ok(false) };
    let text = Text::new(&bytes);
    let mut lines = text.lines().map(|line| line.bytes.to_vec()).collect();
    change(&mut lines);
    let changed = text.with_lines(lines);
    if changed != bytes {
        Entry::public(FILE, changed).write_through_link(folder)?;
    }
    Ok(true)
}

/// Writes the file for a new address. An existing file keeps all but the line `bind` that was written for the `old` one.
pub fn record_address(folder: &Path, group: &GroupFile, old: &Address, new: &Address) -> Result<(), Error> {
    let has_file = edit(folder, |lines| {
        for line in lines.iter_mut().filter(|line| **line == bind_line(old).as_bytes()) {
            *line = bind_line(new).into_bytes();
        }
    })?;
    if has_file { Ok(()) } else { file(group, new).write_into(folder) }
}

/// Adds and removes the lines of the servers by which `group` differs from `old`. Returns whether the file exists.
pub fn record_machines(folder: &Path, old: &[Machine], group: &GroupFile, standbys: &[Machine]) -> Result<bool, Error> {
    edit(folder, |lines| change_servers(lines, old, group, standbys))
}

fn change_servers(lines: &mut Vec<Vec<u8>>, old: &[Machine], group: &GroupFile, standbys: &[Machine]) {
    let new = &group.servers();
    let names = |line: &[u8], machine: &Machine| is_line_of(line, machine) || is_twin_of(line, machine);
    for added in new.iter().filter(|machine| !old.contains(machine)) {
        // An interrupted command may have added the line already.
        if !lines.iter().any(|line| names(line, added)) {
            let last = lines.iter().rposition(|line| old.iter().chain(new).any(|machine| names(line, machine)));
            let line = server_line(group, added, standbys.contains(added));
            lines.insert(last.map_or(lines.len(), |at| at + 1), line.into_bytes());
        }
        if has_resolvers(lines) {
            add_twin(lines, added);
        }
    }
    lines.retain(|line| !old.iter().any(|machine| !new.contains(machine) && names(line, machine)));
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOKUP: &str = "resolvers rekindle-dns init-addr none resolve-prefer ipv4 resolve-opts allow-dup-ip";

    fn machines(hosts: &str) -> Vec<Machine> {
        hosts.split(' ').map(|host| host.parse().unwrap()).collect()
    }

    #[test]
    fn a_twin_follows_its_machine() {
        let file = format!("resolvers {RESOLVERS}\nlisten a\nserver db1 db1:6380\nserver db1:dns db1:6380 {LOOKUP}");
        let mut lines: Vec<Vec<u8>> = file.lines().map(Vec::from).collect();
        change_servers(&mut lines, &machines("db1"), &GroupFile::new("shop".into(), machines("db2")), &machines("db2"));
        lines.retain(|line| begins_with(line, &["server"]));
        let options = "db2:6380 port 6381 backup tcp-ut 20s";
        assert_eq!(
            String::from_utf8(lines.join(&b'\n')).unwrap(),
            format!("    server db2 {options}\n    server db2:dns {options} {LOOKUP}")
        );
    }

    #[test]
    fn a_change_of_machines_keeps_the_operators_lines_and_can_be_repeated() {
        let before = "listen rekindle\n\tserver db1 db1:6380 port 6381 backup\n    server db2 db2:6380 port 6381\n\
                      backend web\n    server db22 db22:80";
        let after = "listen rekindle\n\tserver db1 db1:6380 port 6381 backup\n    server db4-7000 db4:7001 port 7002 tcp-ut 20s\n\
                     backend web\n    server db22 db22:80";
        let mut lines: Vec<Vec<u8>> = before.lines().map(Vec::from).collect();
        for _ in 0..2 {
            change_servers(
                &mut lines,
                &machines("db1 db2 db3"),
                &GroupFile::new("shop".into(), machines("db1 db3 db4:7000")),
                &[],
            );
            assert_eq!(String::from_utf8(lines.join(&b'\n')).unwrap(), after);
        }
    }
}
