//! Closes the source to applications once the group has taken over. They would otherwise read old values, and wait for jobs and
//! messages that never come.
//!
//! Each user loses its keys and channels, and keeps its passwords and commands. So whoever could administer the server still can.

use crate::migrate::node::Node;
use crate::migrate::{Halt, say};
use base::text::quoted;
use client::reply::text;

/// The commands that this needs, with sample arguments.
pub const COMMANDS: [&str; 3] = ["acl|list", "acl|setuser name", "client|kill type normal"];

/// The rules that close the server to one user, and those that open it again.
#[derive(Debug, PartialEq, Eq)]
pub struct Closure {
    user: Vec<u8>,
    closing: Vec<Vec<u8>>,
    opening: Vec<Vec<u8>>,
}

fn is_pattern(rule: &[u8]) -> bool {
    matches!(rule, [b'~' | b'%' | b'&', ..])
}

impl Closure {
    /// Reads a line of `ACL LIST`. `None` if its user has no keys and no channels.
    pub fn parse(line: &[u8]) -> Option<Self> {
        let words: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
        let [_, user, rules @ ..] = &words[..] else { return None };

        // Only the first rule of a selector begins with a parenthesis, and selectors come last.
        let (own, selectors) = rules.split_at(rules.iter().take_while(|rule| !rule.starts_with(b"(")).count());
        let mut closing = vec![b"resetkeys".to_vec(), b"resetchannels".to_vec()];
        let mut opening: Vec<Vec<u8>> = own.iter().filter(|rule| is_pattern(rule)).map(|rule| rule.to_vec()).collect();
        if !selectors.is_empty() {
            closing.push(b"clearselectors".to_vec());
            opening.push(b"clearselectors".to_vec());
        }

        for selector in selectors.chunk_by(|_, next| !next.starts_with(b"(")) {
            let whole = selector.join(&b' ');
            let inside = whole.strip_prefix(b"(")?.strip_suffix(b")")?;
            let kept: Vec<&[u8]> = inside.split(|byte| *byte == b' ').filter(|rule| !is_pattern(rule)).collect();
            closing.push([b"(resetchannels ", &kept.join(&b' ')[..], b")"].concat());
            opening.push(whole);
        }
        (!opening.is_empty()).then(|| Self { user: user.to_vec(), closing, opening })
    }

    /// The command that undoes it, as `redis-cli` reads a line.
    fn reversal(&self) -> String {
        let is_plain = |word: &[u8]| word.iter().all(|byte| byte.is_ascii_graphic() && !b"\"'\\".contains(byte));
        let shown = |word: &Vec<u8>| if is_plain(word) { String::from_utf8_lossy(word).into() } else { quoted(word) };
        let words: Vec<String> = [&self.user].into_iter().chain(&self.opening).map(shown).collect();
        format!("ACL SETUSER {}", words.join(" "))
    }
}

/// Prints how to reverse this and the fence, which `unfence` lifts. Then it closes the server, also for the time after a restart.
pub fn close(from: &mut Node, unfence: &str) -> Result<(), Halt> {
    let users = from.ask("acl|list", &[])?;
    let closures: Vec<Closure> = users.elements().iter().filter_map(|line| Closure::parse(line.as_bytes()?)).collect();
    let has_acl_file = !from.setting("aclfile")?.is_empty();

    say(&format!(
        "Closing: the users of {from} lose their keys and channels. No data is deleted. To reverse the switch there, type this into redis-cli:"
    ));
    let saving = has_acl_file.then_some("ACL SAVE").into_iter().chain(["CONFIG REWRITE"]);
    for command in closures.iter().map(Closure::reversal).chain([unfence].into_iter().chain(saving).map(String::from)) {
        say(&format!("  {command}"));
    }

    let mut side = from.side(from.timeout())?;
    let mut run = |command, args: &[&[u8]]| side.session.run(command, args).map_err(|failure| from.blame(&failure));
    for Closure { user, closing, .. } in &closures {
        run("acl|setuser", &[user].into_iter().chain(closing).map(Vec::as_slice).collect::<Vec<_>>())?;
    }
    // Workers that wait, subscribers, and clients with a cache of their own send nothing that could be refused.
    for kind in ["normal", "pubsub"] {
        run("client|kill", &[b"type", kind.as_bytes()])?;
    }

    let unsaved = if has_acl_file { from.ask("acl|save", &[]).err() } else { None };
    if let Some(why) = from.record().unwrap_or_else(Some).or(unsaved) {
        say(&format!("To do: Stop {from}, since it would serve clients again after a restart: {why}."));
    }
    name_replicas(from)
}

/// Users are not replicated, so a replica stays open.
fn name_replicas(from: &mut Node) -> Result<(), Halt> {
    let info = client::Info::parse(&text(&from.ask("info", &["replication"])?));
    for (_, field) in info.numbered("slave") {
        // The tool's own stream has no port.
        if let (host, port) = (info.part(field, "ip"), info.part(field, "port"))
            && port != "0"
        {
            say(&format!("To do: Stop the replica {host:.200}:{port:.5}, which still serves the old data."));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_keeps_its_commands_and_the_reversal_names_no_password() {
        let line =
            b"user ops on #5e88 ~a\"b %R~c resetchannels &news -@all +get (~d) resetchannels -@all +set) (&* +@admin)";
        let closure = Closure::parse(line).unwrap();
        assert_eq!(
            String::from_utf8(closure.closing.join(&b',')).unwrap(),
            "resetkeys,resetchannels,clearselectors,(resetchannels resetchannels -@all +set),(resetchannels +@admin)"
        );
        assert_eq!(
            closure.reversal(),
            r#"ACL SETUSER ops "~a\"b" %R~c &news clearselectors "(~d) resetchannels -@all +set)" "(&* +@admin)""#
        );
        assert_eq!(Closure::parse(b"user replica on nopass resetchannels -@all +psync"), None);
    }
}
