//! Parsers of the replies that several tools read: texts, fields, pages of `SCAN`, and redirections.

use crate::Refusal;
use crate::listing::Address;
use base::slots::Slot;
use resp::Value;

/// The text of a string or an error reply. Other replies give an empty text.
pub fn text(reply: &Value) -> String {
    String::from_utf8_lossy(reply.as_bytes().unwrap_or_default()).into_owned()
}

/// The text of one field in a reply that consists of names and values. A missing field gives an empty text.
pub fn field(reply: &Value, name: &str) -> String {
    let found = reply.pairs().into_iter().find(|(own, _)| own.as_bytes() == Some(name.as_bytes()));
    found.map(|(_, value)| text(value)).unwrap_or_default()
}

/// A page of `SCAN`: some keys, and the cursor of the next page unless this page is the last.
pub type Page = (Vec<Vec<u8>>, Option<Vec<u8>>);

/// Parses a reply to `SCAN`.
pub fn page(reply: &Value) -> Result<Page, Refusal> {
    let malformed = || Refusal::new("scan", b"the reply is no cursor with a list of keys");
    let [cursor, Value::Array(keys)] = reply.elements() else { return Err(malformed()) };
    let keys: Option<_> = keys.iter().map(|key| key.as_bytes().map(<[u8]>::to_vec)).collect();
    let (keys, cursor) = keys.zip(cursor.as_bytes()).ok_or_else(malformed)?;
    Ok((keys, (cursor != b"0").then(|| cursor.to_vec())))
}

/// The error reply `MOVED slot host:port` or `ASK slot host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Redirection {
    /// The reply is `ASK`: the slot is still moving, so each command needs `ASKING` first.
    pub is_asking: bool,
    /// The slot of the command's keys.
    pub slot: Slot,
    /// The node that serves the command.
    pub to: Address,
}

impl Redirection {
    /// Parses an error reply of the node at `sender_host`. An address without a host means that host.
    pub fn parse(error: &[u8], sender_host: &str) -> Option<Self> {
        let mut words = std::str::from_utf8(error).ok()?.split(' ');
        let code = words.next().filter(|code| ["MOVED", "ASK"].contains(code))?;
        let (slot, mut to) = (words.next()?.parse().ok()?, Address::parse(words.next()?)?);
        if to.host.is_empty() {
            to.host = sender_host.to_owned();
        }
        Some(Self { is_asking: code == "ASK", slot, to })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_redirection_names_its_slot_and_its_node() {
        let parse = |text: &str| Redirection::parse(text.as_bytes(), "here");
        let to = |is_asking, slot, to| Some(Redirection { is_asking, slot, to: Address::parse(to)? });
        assert_eq!(parse("MOVED 3999 10.0.0.1:6381"), to(false, 3999, "10.0.0.1:6381"));
        assert_eq!(parse("ASK 12 ::1:7000"), to(true, 12, "[::1]:7000"));
        assert_eq!(parse("MOVED 1 :7000"), to(false, 1, "here:7000"));
        for other in ["ERR MOVED 1 a:1", "MOVED x a:1", "MOVED 1 a", "MOVED 1", "ASK 1 a:99999"] {
            assert_eq!(parse(other), None, "{other}");
        }
    }
}
