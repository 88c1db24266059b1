//! Unusual ways to start a server.

use crate::support::{Client, Killed, PATIENCE, Server, wait_until};
use std::process::Command;

pub fn start_earlier_release(server: &mut Server) {
    // The program acts by the name that it is called by.
    let link = server.folder.path().join("redis-server");
    let released = std::fs::canonicalize(std::env::var_os("RELEASED_PROGRAM").expect("RELEASED_PROGRAM")).unwrap();
    std::os::unix::fs::symlink(&released, &link).unwrap();
    server.program = Some(link);
    server.restart();
    assert_eq!(server.info("executable"), released.to_str().unwrap(), "it runs the earlier release");
}

/// Starts a prepared server after a shell command, which `before` runs.
pub fn start_after(server: &Server, before: &[&str], setup: &str) -> Killed {
    let (command, log) = (server.command(), std::fs::File::create(server.folder.file("log")).unwrap());
    let mut shell = Command::new(before[0]);
    shell.args(&before[1..]).args(["-c", &format!("{setup} && exec \"$@\""), "sh"]);
    shell.arg(command.get_program()).args(command.get_args()).current_dir(server.folder.path());
    let child = Killed(shell.stdout(log).spawn().unwrap());
    wait_until(PATIENCE, || Client::tcp(server.port).is_ok_and(|mut client| client.answers()));
    child
}
