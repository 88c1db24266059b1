//! The man pages and the shell completions that `rekindle manuals` writes.

use crate::support::client::texts;
use crate::support::{Folder, ours, program};
use std::process::Command;

fn manuals() -> Folder {
    let folder = Folder::new();
    assert!(Command::new(program()).arg("manuals").arg(folder.path()).status().unwrap().success());
    folder
}

#[test]
fn every_command_has_a_page_and_the_server_s_names_every_option() {
    let folder = manuals();
    let page = |name: &str| {
        std::fs::read_to_string(folder.file(&format!("man/man1/{name}.1"))).expect(name).replace("\\-", "-")
    };
    let overview = page("rekindle");
    let commands: Vec<_> = overview.lines().filter_map(|line| line.strip_prefix("  ")?.split(' ').next()).collect();
    assert!(commands.len() >= 10, "{overview}");
    for command in commands {
        assert!(page(&format!("rekindle-{command}")).contains(".SH SYNOPSIS"), "{command}");
    }
    let page = page("redis-server");
    for option in texts(&ours(&[]).call(&["CONFIG", "GET", "*"])).iter().step_by(2) {
        assert!(page.contains(option), "{option}");
    }
    assert!(page.contains("Default: \"everysec\""), "{page}");
}

#[test]
fn bash_completes_commands_options_and_their_values() {
    let folder = manuals();
    let press_tab = r#"source "./$1"; COMP_WORDS=("$@"); COMP_CWORD=$(($# - 1))
        $(complete -p "$1" | grep -o ' _[^ ]*') "$1" "${@: -1}" "${@: -2:1}"; echo "${COMPREPLY[*]}""#;
    for (typed, offered) in [
        ("rekindle sen", "sentinel"),
        ("rekindle server --appendfs", "--appendfsync"),
        ("rekindle check-aof --fi", "--fix"),
        ("redis-server --slaveo", "--slaveof"),
        ("redis-server --appendfsync e", "everysec"),
        ("redis-server --appendonly ", "yes no"),
        ("redis-cli --cac", "--cacert --cacertdir"),
    ] {
        let mut bash = Command::new("bash");
        bash.args(["-c", press_tab, "bash"]).args(typed.split(' '));
        let output = bash.current_dir(folder.file("bash-completion/completions")).output().unwrap();
        assert_eq!(String::from_utf8_lossy(&output.stdout).trim(), offered, "{typed}: {output:?}");
    }
}
