//! An answer to INFO.

use std::collections::BTreeMap;

/// The fields of an INFO reply.
#[derive(Debug, Clone, Default)]
pub struct Info(BTreeMap<String, String>);

impl Info {
    pub(crate) const EMPTY: Self = Self(BTreeMap::new());

    /// Reads `name:value` lines.
    pub fn parse(text: &str) -> Self {
        Self(text.lines().filter_map(|l| l.split_once(':')).map(|(k, v)| (k.to_owned(), v.to_owned())).collect())
    }

    /// Reads the lines of a reply.
    pub fn of(reply: &resp::Value) -> Self {
        Self::parse(&crate::reply::text(reply))
    }

    /// A field's value, or an empty string if it is missing.
    pub fn get(&self, field: &str) -> &str {
        self.0.get(field).map_or("", String::as_str)
    }

    /// Sets a field that was learned in another way.
    pub(crate) fn insert(&mut self, field: String, value: String) {
        self.0.insert(field, value);
    }

    /// A numeric field's value, or 0 if it is missing.
    pub fn number(&self, field: &str) -> i64 {
        self.get(field).parse().unwrap_or(0)
    }

    /// The longest request that the server takes, if it has a `proto-max-request-len`. The section `clients` has this.
    pub fn request_bytes_max(&self) -> Option<u64> {
        Some(self.count("request_bytes_max")).filter(|bytes| *bytes > 0)
    }

    /// A field that counts something, or 0.
    pub fn count(&self, field: &str) -> u64 {
        self.get(field).parse().unwrap_or(0)
    }

    /// A field's value, unless it is missing or empty.
    pub(crate) fn text(&self, field: &str) -> Option<String> {
        self.0.get(field).filter(|value| !value.is_empty()).cloned()
    }

    /// A field that is 0 or 1, unless it is missing.
    pub(crate) fn flag(&self, field: &str) -> Option<bool> {
        ["0", "1"].contains(&self.get(field)).then(|| self.is_on(field))
    }

    pub(crate) fn is_on(&self, field: &str) -> bool {
        self.get(field) == "1"
    }

    /// The sum of one part, such as `keys`, over all databases.
    pub(crate) fn sum_of_databases(&self, part: &str) -> u64 {
        let counts = self.numbered("db").map(|(_, field)| self.part(field, part).parse().unwrap_or(0));
        counts.fold(0, u64::saturating_add)
    }

    /// One of the values in a field of the form `name=value,name=value`.
    pub fn part(&self, field: &str, name: &str) -> &str {
        part(self.get(field), name)
    }

    /// Lists the fields whose name is this prefix and a number, such as `slave0` and `db15`. Each item is the number and the field's name.
    pub fn numbered<'a>(&'a self, prefix: &'a str) -> impl Iterator<Item = (u32, &'a str)> {
        self.names().filter_map(move |name| Some((name.strip_prefix(prefix)?.parse().ok()?, name)))
    }

    /// The names of all fields.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }
}

fn part<'a>(text: &'a str, name: &str) -> &'a str {
    text.split(',').filter_map(|p| p.split_once('=')).find_map(|(n, v)| (n == name).then_some(v)).unwrap_or("")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_and_their_parts_are_found() {
        let info = Info::parse("# Server\r\nrole:master\r\ndb0:keys=3,expires=1\r\nmaster_repl_offset:42\r\n");
        assert_eq!((info.get("role"), info.get("none"), info.part("db0", "keys")), ("master", "", "3"));
        assert_eq!((info.number("master_repl_offset"), info.number("role")), (42, 0));
    }
}
