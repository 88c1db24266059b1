//! The HAProxy configuration in the admin folder. The operator may edit it, so an update changes single lines.

use super::Error;
use super::files::{self, Entry};
use base::config_file::Text;
use base::machine::Machine;
use base::machine::files::AUTHORITY;
use client::admin_folder::GroupFile;
use client::listing::Address;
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

/// The file of a group whose applications connect to `address`.
pub fn file(group: &GroupFile, address: &Address) -> Entry {
    let (beside, tls) = if group.has_tls {
        (format!(" It needs {AUTHORITY} beside this file."), format!(" check-ssl verify required ca-file {AUTHORITY}"))
    } else {
        Default::default()
    };
    let mut lines = vec![
        format!("# The load balancer of {}, for HAProxy 2.6 or later.{beside}", group.name),
        SETTINGS.into(),
        "listen rekindle".into(),
        bind_line(address),
        "    balance leastconn".into(),
        "    option allbackups".into(),
    ];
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
    lines.extend(group.servers().iter().map(|server| server_line(group, server, false)));
    Entry::public(FILE, lines.join("\n") + "\n")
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
    format!("    server {} {address} port {}{rest}", super::folders::name_of(server), server.admin_port())
}

/// The name in a line `server NAME …`.
fn server_name(line: &[u8]) -> Option<&[u8]> {
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    words.next().filter(|keyword| *keyword == b"server").and(words.next())
}

/// Lets `change` edit the file's lines. Returns whether the file exists.
fn edit(folder: &Path, change: impl FnOnce(&mut Vec<Vec<u8>>)) -> Result<bool, Error> {
    let Some(bytes) = files::read(&folder.join(FILE))? else { return Ok(false) };
    let text = Text::new(&bytes);
    let mut lines = text.lines().map(|line| line.bytes.to_vec()).collect();
    change(&mut lines);
    let changed = text.with_lines(lines);
    if changed != bytes {
        Entry::public(FILE, changed).write_into(folder)?;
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
    let names = |line: &[u8], machine: &Machine| server_name(line) == Some(super::folders::name_of(machine).as_bytes());
    for added in new.iter().filter(|machine| !old.contains(machine)) {
        // An interrupted command may have added the line already.
        if !lines.iter().any(|line| names(line, added)) {
            let last = lines.iter().rposition(|line| old.iter().chain(new).any(|machine| names(line, machine)));
            let line = server_line(group, added, standbys.contains(added));
            lines.insert(last.map_or(lines.len(), |at| at + 1), line.into_bytes());
        }
    }
    lines.retain(|line| !old.iter().any(|machine| !new.contains(machine) && names(line, machine)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_of_machines_keeps_the_operators_lines_and_can_be_repeated() {
        let machines = |hosts: &str| hosts.split(' ').map(|host| host.parse().unwrap()).collect::<Vec<Machine>>();
        let before = "listen rekindle\n\tserver db1 db1:6380 port 6381 backup\n    server db2 db2:6380 port 6381\n\
                      backend web\n    server db22 db22:80";
        let after = "listen rekindle\n\tserver db1 db1:6380 port 6381 backup\n    server db4-7000 db4:7001 port 7002\n\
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
