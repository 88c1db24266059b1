//! What a new user types first, with the default ports and paths. Each shell has a network and mounts of its own.

use crate::support::admission::admit;
use crate::support::session::{Terminal, document, expect, replay};
use crate::support::shell::Shell;
use crate::support::{have, missing, program};
use std::collections::BTreeSet;

#[track_caller]
fn enter(shell: &Shell, lines: &str) {
    let (has_succeeded, printed) = shell.enter_lines(lines);
    assert!(has_succeeded, "$ {lines}\n{printed}");
}

/// The further demos of "Getting started". A code span with only options extends the form before it in its paragraph.
fn forms_of_up() -> BTreeSet<String> {
    let mut forms = BTreeSet::new();
    for paragraph in document("docs/getting-started.md").split_once("## More demos").unwrap().1.split("\n\n") {
        let mut last_form = None;
        for code in paragraph.split('`').skip(1).step_by(2).flat_map(str::lines) {
            let code = code.split('#').next().unwrap().trim();
            if code.starts_with("rekindle up") {
                last_form = Some(code);
                forms.insert(code.to_owned());
            } else if let Some(form) = last_form
                && code.starts_with("--")
            {
                forms.insert(format!("{form} {code}"));
            }
        }
    }
    forms
}

/// A command that shows that a form works, and the output to wait for. The form's own output is in `up.log`.
fn proof_of(form: &str) -> (&'static str, &'static str) {
    match form {
        "rekindle up" => ("cat up.log", "...port=26379 sees=ok primary=127.0.0.1:6379 replicas=2 sentinels=3..."),
        "rekindle up --page" => (
            r"(exec 3<>/dev/tcp/127.0.0.1/9122; printf 'GET / HTTP/1.1\r\nHost: 127.0.0.1:9122\r\n\r\n' >&3; head -1 <&3)",
            "HTTP/1.1 200 OK",
        ),
        "rekindle up --quorum" => ("cat up.log", "...quorum_voters_up=3..."),
        "rekindle up --quorum --cut-after 2" => ("cat up.log", "...; 0 acknowledged writes lost, 0 doubled..."),
        "rekindle up --archive" => {
            ("for port in 6379 6380 6381; do rekindle cli -p $port info; done", "...archive_lag_bytes...")
        }
        // The rest of this demonstration is too long for each change. `up.rs` has it.
        "rekindle up --sites" => ("cat up.log", "...Founded shop...A disaster would cost..."),
        "rekindle up --cluster" => ("rekindle cli -c set greeting hello", "...OK"),
        _ => panic!("the page has the new form `{form}`: say here what shows that it works"),
    }
}

#[test]
fn each_demo_of_up_works_as_typed() {
    let forms = forms_of_up();
    assert!(forms.contains("rekindle up") && forms.contains("rekindle up --sites"), "{forms:?}");

    admit(6 * forms.len());
    std::thread::scope(|scope| {
        for form in &forms {
            let Some(shell) = Shell::isolated() else { return };
            let (command, output) = proof_of(form);
            scope.spawn(move || {
                enter(&shell, &format!("{form} >up.log 2>&1 &"));
                expect(&shell, command, output);
                enter(&shell, "kill -INT $! && wait $!");
            });
        }
    });
}

/// The next test runs that page.
#[test]
fn the_readme_has_the_demo_of_getting_started() {
    let readme = document("README.md").replace("cargo run --", "rekindle").replace("target/debug/rekindle", "rekindle");
    let page = document("docs/getting-started.md");
    let block = |text: &str, tag: &str| text.split_once(tag).unwrap().1.split_once("\n```").unwrap().0.to_owned();

    assert_eq!(block(&readme, "\n```sh\n").split(" #").next().unwrap().trim(), block(&page, "\n```sh\n"));
    assert_eq!(block(&readme, "\n```console\n"), block(&page, "\n```console\n"));
    assert!(readme.split_whitespace().count() <= 700, "move the details into the manual");
}

/// The first terminal of the page is one of `script`. What is written to descriptor 3 is typed in it, and `screen` has what it shows.
#[test]
fn getting_started_works_as_typed_and_its_application_loses_no_write() {
    if !have("script") {
        return;
    }
    let Some(shell) = Shell::isolated() else { return };
    let (has_redis_py, _) = shell.enter_lines("python3 -c 'import redis'");
    if !has_redis_py {
        return missing("redis-py");
    }

    let page = document("docs/getting-started.md");
    let block = |tag: &str| page.split_once(tag).unwrap().1.split_once("\n```").unwrap().0.to_owned();
    let up = block("\n```sh\n");
    let application = block("\n```python\n");
    let press = |key: &str| {
        assert!(page.to_lowercase().contains(&format!("press `{key}`")), "the page does not name the key {key}");
        enter(&shell, &format!("printf {key} >&3"));
    };

    enter(&shell, "mkdir tmp && mkfifo keys && exec 3<>keys");
    let in_terminal = format!("script -qefc 'stty rows 40 cols 120; exec {up}' screen <keys >/dev/null");
    enter(&shell, &format!("TMPDIR=$PWD/tmp TERM=xterm {in_terminal} & terminal=$!"));
    expect(&shell, "cat screen", "...voters...");
    replay(&shell, &page);
    expect(&shell, "ls tmp", "rekindle-up-...");

    enter(&shell, &format!("cat >app.py <<'END'\n{application}\nEND"));
    enter(&shell, "python3 -u app.py >app.log 2>&1 & application=$!");
    expect(&shell, "cat app.log", "...3 acknowledged, 0 lost...");

    press("k");
    expect(&shell, "rekindle cli -p 6379 ping", "...Connection refused...");
    expect(&shell, "for port in 6380 6381; do rekindle cli -p $port info replication; done", "...role:master...");
    expect(&shell, "cat screen", "...elected in epoch ...");
    expect(&shell, "rekindle cli -p 6378 get greeting", "\"hello\"");
    enter(&shell, "before=$(grep -c acknowledged, app.log)");
    expect(&shell, "grep acknowledged, app.log | tail -n +$((before + 3))", "... acknowledged, 0 lost, 0 doubled");

    press("r");
    expect(&shell, "rekindle cli -p 6379 info replication", "...role:slave...master_link_status:up...");

    // A background job ignores the signal of Ctrl-C, so the application gets another one.
    enter(&shell, r"kill $application && printf '\003' >&3 && wait $terminal");
    expect(&shell, "grep -v ', 0 lost, 0 doubled$' app.log", "");
    expect(&shell, "ls tmp", "");
}

/// A shell with a running group on the default ports of three addresses, and with `REKINDLE_GROUP`.
fn shell_with_group() -> Option<Shell> {
    let shell = Shell::isolated()?;
    enter(&shell, "rekindle init shop 127.0.0.2 127.0.0.3 127.0.0.4");
    // With these timers a busy machine causes no failover.
    enter(
        &shell,
        "for machine in shop/127.*; do
           rekindle server $machine/rekindle.conf --quorum-failover-after 20000 --quorum-timeout 20000 >$machine.log &
         done",
    );
    expect(&shell, "grep -l 'Ready to accept' shop/127.*.log | wc -l", "3");
    enter(&shell, "export REKINDLE_GROUP=$PWD/shop/admin; rekindle group found");
    Some(shell)
}

#[test]
fn under_a_name_of_redis_or_valkey_a_tool_without_an_address_leaves_the_group_alone() {
    let Some(shell) = shell_with_group() else { return };
    enter(&shell, "rekindle links links; rekindle server --bind 127.0.0.1 >local.log &");
    expect(&shell, "rekindle cli -h 127.0.0.1 ping", "PONG");
    expect(&shell, "rekindle cli set order paid", "OK");

    for family in ["redis", "valkey"] {
        enter(&shell, &format!("links/{family}-benchmark -n 1 -c 1 set local 1"));
        expect(&shell, "rekindle cli -h 127.0.0.1 keys '*'", "1) \"local\"");

        expect(&shell, &format!("links/{family}-cli flushall"), "OK");
        expect(&shell, "rekindle cli -h 127.0.0.1 dbsize", "(integer) 0");
        expect(&shell, "rekindle cli keys '*'", "1) \"order\"");

        expect(&shell, &format!("links/{family}-cli -h 127.0.0.3 acl whoami"), "\"admin\"");
        expect(&shell, &format!("REKINDLE_GROUP=missing links/{family}-cli ping"), "PONG");
    }

    shell.install("rekindle-cli", program().as_ref());
    expect(&shell, "rekindle-cli get order", "\"paid\"");
}

#[test]
fn the_prompt_names_the_group_only_while_the_server_is_one_of_its_machines() {
    if !have("script") {
        return;
    }
    let Some(shell) = shell_with_group() else { return };
    enter(&shell, "rekindle server --bind 127.0.0.1 >local.log &");

    expect(
        &shell,
        r"printf 'connect 127.0.0.1 6379\nquit\n' | HOME=$PWD TERM=dumb script -qec 'rekindle cli' /dev/null |
            grep -oE '(shop )?127[0-9.:]+>'",
        "shop 127.0.0...:6379>\n127.0.0.1:6379>",
    );
}

/// Replaces `/etc`, for this shell only, with the directory `etc`. Its file `hosts` has all names that resolve.
fn use_own_etc(shell: &Shell) {
    enter(shell, "mkdir etc && echo 'hosts: files' >etc/nsswitch.conf && touch etc/hosts && mount --bind etc /etc");
}

#[test]
fn group_shows_the_verdict_as_status_and_on_the_machine_of_a_server() {
    const HEALTHY: &str = "shop is healthy...\nstatus 0";
    let Some(shell) = shell_with_group() else { return };
    use_own_etc(&shell);
    let shows = |command: &str, output: &str| expect(&shell, &format!("{command}; echo status $?"), output);

    shows("rekindle group status", HEALTHY);
    shows("rekindle group shop", HEALTHY);
    shows("rekindle group status 127.0.0.3 --json", "{...\"healthy\"...status 0");
    shows("rekindle group status --jsno", "error: ...status 3");
    shows("REKINDLE_GROUP=shop/127.0.0.3 rekindle group", HEALTHY);

    enter(&shell, "unset REKINDLE_GROUP");
    shows("rekindle group", "rekindle group: set REKINDLE_GROUP to ...status 3");

    enter(&shell, "cp -R shop/127.0.0.4 etc/rekindle");
    shows("rekindle group", HEALTHY);
    shows("rekindle group status", HEALTHY);
    shows("rekindle group restart", "rekindle group: set REKINDLE_GROUP to ...status 1");
    expect(&shell, "REKINDLE_GROUP=shop/admin rekindle cli acl log", "(empty array)");

    // The last job is this machine's own server.
    enter(&shell, "kill -KILL $!");
    shows("rekindle group", "shop is degraded...unreachable 127.0.0.4...status 1");

    enter(&shell, "rm etc/rekindle/server.password");
    shows("rekindle group", "rekindle group: cannot read /etc/rekindle/server.password...status 3");
}

#[test]
fn group_suggests_a_command_for_a_word_that_is_no_host() {
    let Some(shell) = Shell::isolated() else { return };
    use_own_etc(&shell);

    for (words, output) in [
        ("restrat", "rekindle group: 'restrat' is not a command. Did you mean 'restart'?\n3"),
        ("fail-over db2", "...Did you mean 'failover'?\n3"),
        ("list", "...'list' is neither a command nor a known host...\n3"),
        ("help", "...Usage: rekindle group...\n0"),
    ] {
        expect(&shell, &format!("rekindle group {words}; echo $?"), output);
    }

    enter(&shell, "echo 127.0.0.1 remote >etc/hosts");
    expect(&shell, "rekindle group remote", "...Connection refused...");
}
