//! What a new user types first, with the default ports and paths. Each shell has a network and mounts of its own.

use crate::support::session::{Terminal, document, expect};
use crate::support::shell::Shell;
use std::collections::BTreeSet;

#[track_caller]
fn enter(shell: &Shell, lines: &str) {
    let (has_succeeded, printed) = shell.enter_lines(lines);
    assert!(has_succeeded, "$ {lines}\n{printed}");
}

/// The forms of `rekindle up` in the README. A code span with only options extends the form before it in its paragraph.
fn forms_of_up() -> BTreeSet<String> {
    let mut forms = BTreeSet::new();
    for paragraph in document("README.md").split("\n\n") {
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
        "rekindle up --quorum --cut-after 2" => ("cat up.log", "...; 0 acknowledged writes lost..."),
        "rekindle up --archive" => {
            ("for port in 6379 6380 6381; do rekindle cli -p $port info; done", "...archive_lag_bytes...")
        }
        // The rest of this demonstration is too long for each change. `up.rs` has it.
        "rekindle up --sites" => ("cat up.log", "...Founded shop...A disaster would cost..."),
        "rekindle up --cluster" => ("rekindle cli -c set greeting hello", "...OK"),
        _ => panic!("the README has the new form `{form}`: say here what shows that it works"),
    }
}

#[test]
fn each_form_of_up_in_the_readme_works_as_typed() {
    let forms = forms_of_up();
    assert!(forms.contains("rekindle up") && forms.contains("rekindle up --sites"), "{forms:?}");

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
