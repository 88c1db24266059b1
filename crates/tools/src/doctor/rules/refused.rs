//! The commands and logins that were refused lately. Any client can cause a refusal, so these findings are only notes.

use super::Findings;
use super::Severity::Note;
use crate::doctor::facts::Facts;
use crate::doctor::refused::{Kind, LATELY_HOURS, Refused};
use base::text::quoted;
use spec::{Flags, SPECS};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// So many findings are made of the refused logins, and as many of the other refusals.
const FINDINGS_MAX: usize = 8;
/// A client's text is cut to so many characters.
const NAME_CHARS_MAX: usize = 64;

pub(super) fn examine(facts: &Facts, found: &mut Findings) {
    let mut alike: BTreeMap<_, Vec<&Refused>> = BTreeMap::new();
    for entry in &facts.refused {
        alike.entry((&entry.kind, &entry.user)).or_default().push(entry);
    }

    // Guessed names must not crowd out the commands.
    let (logins, others): (Vec<_>, Vec<_>) = alike.into_values().partition(|entries| entries[0].kind == Kind::Login);
    for (nodes, reason, cure) in most_frequent(logins) {
        found.add(Note, "logins-failing", &nodes, &reason, cure);
    }
    for (nodes, reason, cure) in most_frequent(others) {
        found.add(Note, "commands-refused", &nodes, &reason, cure);
    }
}

/// The nodes, the reason and the cure of the largest groups of entries, and of all others together.
fn most_frequent(mut groups: Vec<Vec<&Refused>>) -> Vec<(Vec<usize>, String, String)> {
    groups.sort_by_key(|entries| Reverse(total(entries)));
    let rest = groups.split_off(groups.len().min(FINDINGS_MAX)).concat();

    let mut findings = Vec::new();
    for entries in groups {
        let (reason, cure) = describe(&entries);
        findings.push((nodes(&entries), reason, cure));
    }
    if !rest.is_empty() {
        let reason = format!("Further refusals of this kind: {}.", total(&rest));
        findings.push((nodes(&rest), reason, "ACL LOG 128 lists them.".into()));
    }
    findings
}

fn total(entries: &[&Refused]) -> u64 {
    entries.iter().map(|entry| entry.count).fold(0, u64::saturating_add)
}

fn nodes(entries: &[&Refused]) -> Vec<usize> {
    let mut nodes: Vec<usize> = entries.iter().map(|entry| entry.at).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

/// A client's text in quotes, without anything that a terminal would act on.
fn shown(text: &str) -> String {
    quoted(text.chars().take(NAME_CHARS_MAX).collect::<String>().as_bytes())
}

/// The reason and the cure for entries of one kind and one user.
fn describe(entries: &[&Refused]) -> (String, String) {
    let last = entries.iter().min_by(|a, b| a.age_s.total_cmp(&b.age_s)).expect("a group has an entry");
    let user = last.user.as_deref().map_or("a name that is a password".into(), shown);

    let plain_user = last.user.as_deref().and_then(|name| plain(name, b"-_.")).unwrap_or("USER");
    let command = |rule: &str| format!("ACL SETUSER {plain_user} '{rule}'");
    let (what, cure) = match &last.kind {
        Kind::Login => (format!("A login as {user}"), cure_of_login(last.user.as_deref())),
        Kind::Command(name) => (
            format!("The command {} of the user {user}", shown(name)),
            format!(
                "See whether docs/programs.md has that program. Otherwise, if you trust it with the command, run {}.{}",
                command(&format!("+{}", plain(name, b"-_|").unwrap_or("COMMAND"))),
                caution(name)
            ),
        ),
        Kind::Key => (
            format!("Access of the user {user} to a key"),
            format!("ACL LOG names the key. To allow it, run {}.", command("~PATTERN")),
        ),
        Kind::Channel => (
            format!("Access of the user {user} to a channel"),
            format!("ACL LOG names the channel. To allow it, run {}.", command("&PATTERN")),
        ),
        Kind::Unread => {
            let reason = format!("Refusals since the start, which this user may not read: {}.", total(entries));
            return (reason, "Run the doctor as a user with the right +acl|log, such as admin.".into());
        }
    };

    let times = if total(entries) == 1 { "once".into() } else { format!("{} times", total(entries)) };
    let reason = format!(
        "{what} was refused {times} within {LATELY_HOURS} hours, last {:.0} s ago for a client on {}.",
        last.age_s,
        shown(&last.host)
    );
    (reason, cure)
}

/// A sentence for a command that gives more than access to the data.
fn caution(command: &str) -> &'static str {
    if SPECS.iter().any(|spec| spec.name == command && spec.flags.has(Flags::ADMIN)) {
        " Take care: that command is meant for administrators, and can affect the whole server."
    } else {
        ""
    }
}

/// The name, if it has only letters, digits and the `allowed` bytes. A cure may be pasted into a shell.
fn plain<'a>(name: &'a str, allowed: &[u8]) -> Option<&'a str> {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || allowed.contains(&byte);
    ((1..=NAME_CHARS_MAX).contains(&name.len()) && name.bytes().all(is_plain)).then_some(name)
}

fn cure_of_login(user: Option<&str>) -> String {
    let mut cure = "If that continues, correct the user or the password in that program.".to_owned();
    if user == Some("default") {
        cure += " For a program that can send no user, see docs/programs.md.";
    }
    cure
}
