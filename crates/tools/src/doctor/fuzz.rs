//! Fuzzes the discovery of a topology, the rules and their output with replies of any content.

use super::facts::{Details, Facts};
use super::{output, refused, rehearsal, rules};
use client::Info;
use client::topology::{Node, fuzz};
use resp::Value;
use std::time::Duration;

/// The facts that `data` describes, in the form of [`fuzz::discover`]. A server's `INFO` also holds its other replies: `NAME:VALUE` is
/// a setting, `user0:user NAME RULES` a user, and `later_offset:N` its replication offset one second later. Its digests stay the same, unless
/// `later_digest:TEXT` gives both. See also [`rehearsed`].
pub fn facts(data: &[u8]) -> Facts {
    let topology = fuzz::discover(data);
    let bulk = |text: &str| Value::Bulk(text.into());
    let reply = |info: &Info, command: &[&str]| match command {
        ["INFO"] => {
            let later = |field| info.get(if info.get("later_digest").is_empty() { field } else { "later_digest" });
            let (offset, own, spread) =
                (info.get("later_offset"), later("shared_digest"), later("shared_cluster_digest"));
            bulk(&format!("master_repl_offset:{offset}\nshared_digest:{own}\nshared_cluster_digest:{spread}"))
        }
        ["ACL", _] => users(info),
        [.., name] if info.names().any(|own| own == *name) => Value::Array(vec![bulk(name), bulk(info.get(name))]),
        [..] => Value::Array(Vec::new()),
    };
    let details = |node: &Node| {
        let report = node.report.as_ref().ok().filter(|_| node.is_server())?;
        let replies: Vec<Value> = Details::commands().iter().map(|command| reply(&report.info, command)).collect();
        Some(Ok(Details::parse(report, &replies, Duration::from_secs(1))))
    };
    let details = topology.nodes.iter().map(details).collect();
    let mut facts = Facts { rehearsals: Vec::new(), refused: Vec::new(), details, topology, has_certificate: false };

    let ask = |node: &Node, commands: Vec<Vec<String>>| {
        let report = node.report.as_ref().map_err(Clone::clone)?;
        Ok(commands.iter().map(|words| rehearsed(&report.info, words)).collect())
    };
    facts.refused = refused::read(&ask, &facts, "default");
    facts.rehearsals = rehearsal::rehearse(&ask, &facts);
    facts
}

/// A reply in a rehearsal. The field `CLIENT:LINES` answers `CLIENT LIST`, with `;` between lines, and one such as `PSYNC:TEXT` the dry run
/// of that command. A text that begins with `-` is an error. Without its field, a reply is that of a healthy node.
fn rehearsed(info: &Info, words: &[String]) -> Value {
    let (field, healthy) = match words[1].as_str() {
        "DRYRUN" => (words[3].as_str(), "OK"),
        "LOG" => return log(info),
        _ if words[0] == "CLIENT" => ("CLIENT", "name=sentinel-1-pubsub user=default"),
        _ if info.get("ACL").is_empty() => return users(info),
        _ => ("ACL", ""),
    };
    match info.get(field) {
        "" => Value::Bulk(healthy.into()),
        text => match text.strip_prefix('-') {
            Some(error) => Value::Error(error.into()),
            None => Value::Bulk(text.replace(';', "\n").into()),
        },
    }
}

/// Each field such as `log0:reason,auth,count,:2` is an entry of `ACL LOG`.
fn log(info: &Info) -> Value {
    let value = |word: &str| match word.strip_prefix(':').and_then(|digits| digits.parse().ok()) {
        Some(number) => Value::Int(number),
        None => Value::Bulk(word.into()),
    };
    let entry = |field| Value::Array(info.get(field).split(',').map(value).collect());
    Value::Array(info.numbered("log").map(|(_, field)| entry(field)).collect())
}

fn users(info: &Info) -> Value {
    Value::Array(info.numbered("user").map(|(_, field)| Value::Bulk(info.get(field).into())).collect())
}

/// The entry of the fuzz target `doctor`.
///
/// # Panics
/// If the output could command a terminal.
pub fn fuzz_doctor(data: &[u8]) {
    let facts = facts(data);
    let health = rules::health(&facts, &Default::default());
    let findings = rules::examine(&facts, &health);
    let json = String::from_utf8(output::json(&facts, &health, &findings)).expect("JSON is UTF-8");
    for text in [output::text(&facts, &health, &findings), json] {
        assert!(!text.contains(|c: char| c.is_control() && !"\n\t".contains(c)), "{text:?}");
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        client::tool::run_corpus("doctor", super::fuzz_doctor);
    }
}
