//! Installing with Cargo from a git URL, as the manual says, and the links to the installed program.

use crate::support::waiting::Ending;
use crate::support::{Client, Folder, Killed, PATIENCE, free_port, free_range, missing, program, wait_until};
use std::path::Path;
use std::process::{Command, Stdio};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");

/// The manual's install command for this checkout's last commit, to be run outside the checkout.
fn install_command(folder: &Folder, with_package: bool) -> Option<Command> {
    if !Path::new(ROOT).join(".git").exists() {
        missing("a git checkout to install from");
        return None;
    }
    let page = std::fs::read_to_string(Path::new(ROOT).join("docs/install.md")).unwrap();
    let line = page.lines().find(|line| line.starts_with("cargo install ")).expect("the page has an install line");
    let line = line.split('#').next().unwrap().replace("URL", &format!("file://{ROOT}"));
    let mut words: Vec<&str> = line.split_whitespace().skip(1).collect();
    if !with_package {
        assert_eq!(words.pop(), Some("rekindle"));
    }
    let mut command = Command::new(env!("CARGO"));
    command.args(words).arg("--root").arg(folder.path()).current_dir(folder.path());
    Some(command)
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn cargo_suggests_the_server_when_no_package_is_named() {
    let folder = Folder::new();
    let Some(mut command) = install_command(&folder, false) else { return };
    let output = command.env("CARGO_HOME", folder.file("cargo")).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(error.trim_end().ends_with(" rekindle`."), "{error}");
}

#[test]
#[ignore = "needs a release build; runs in .ci/nightly"]
fn the_installed_program_starts_a_group_and_names_functions_in_a_crash() {
    let folder = Folder::new();
    let Some(mut command) = install_command(&folder, true) else { return };
    assert!(command.status().unwrap().success());
    let installed = folder.file("bin/rekindle");

    let port = free_range(6);
    let options = format!("up --plain --port {port} --sentinel-port {} --dir group", port + 3);
    let mut up = Command::new(&installed);
    let _up = Killed(up.args(options.split(' ')).current_dir(folder.path()).stdout(Stdio::null()).spawn().unwrap());
    wait_until(PATIENCE, || {
        Client::tcp(port + 3).is_ok_and(|mut client| client.text(&["INFO"]).contains("slaves=2,sentinels=3"))
    });

    let port = free_port();
    let options = format!("server --port {port} --enable-debug-command yes --logfile log");
    let mut server =
        Killed(Command::new(&installed).args(options.split(' ')).current_dir(folder.path()).spawn().unwrap());
    wait_until(PATIENCE, || Client::tcp(port).is_ok_and(|mut client| client.answers()));
    Client::tcp(port).unwrap().send(&["DEBUG", "SEGFAULT"]);
    server.0.wait_for_end();
    let log = std::fs::read_to_string(folder.file("log")).unwrap();
    assert!(log.contains("commands::debug::debug"), "{log}");
}

fn links(folder: &Folder, options: &[&str]) -> (bool, String) {
    let output = Command::new(program()).arg("links").arg(folder.file("bin")).args(options).output().unwrap();
    (output.status.success(), String::from_utf8(output.stderr).unwrap())
}

#[test]
fn each_link_acts_as_the_command_in_its_name() {
    let folder = Folder::new();
    // The second run finds its own links.
    for _ in 0..2 {
        assert_eq!(links(&folder, &[]), (true, String::new()));
    }
    for family in ["redis", "valkey"] {
        for command in ["server", "sentinel", "cli", "benchmark", "check-rdb", "check-aof"] {
            let help = Command::new(folder.file(&format!("bin/{family}-{command}"))).arg("--help").output().unwrap();
            let help = String::from_utf8_lossy(&help.stdout);
            assert!(help.contains(&format!("Usage: rekindle {command}")), "{family}-{command}: {help}");
        }
    }
}

#[test]
fn links_never_replace_a_program_and_replace_other_links_only_when_forced() {
    let folder = Folder::new();
    let (file, link) = (folder.file("bin/valkey-server"), folder.file("bin/redis-sentinel"));
    std::fs::create_dir(folder.file("bin")).unwrap();
    std::fs::write(&file, "another program").unwrap();
    let (is_good, error) = links(&folder, &["--force"]);
    assert!(!is_good && error.contains(&format!("{file} exists")), "{error}");
    assert_eq!(std::fs::read_dir(folder.file("bin")).unwrap().count(), 1, "no link was created");
    std::fs::remove_file(&file).unwrap();

    std::os::unix::fs::symlink("elsewhere", &link).unwrap();
    let (is_good, error) = links(&folder, &[]);
    assert!(!is_good && error.contains(&link) && error.contains("--force"), "{error}");
    assert_eq!(links(&folder, &["--force"]), (true, String::new()));
    assert_eq!(std::fs::canonicalize(&link).unwrap(), std::fs::canonicalize(program()).unwrap());
}
