//! `group-name`: the name that an operator gives to the servers and sentinels that belong together. An address proves no identity,
//! because containers inherit each other's addresses, so processes compare their names before they trust each other.

use alloc::format;
use alloc::string::String;
use core::fmt;
use core::num::NonZeroU64;

/// The longest name.
pub const BYTES_MAX: usize = 64;

/// The code of the error with which a server refuses [`GroupName::request`].
pub const REFUSAL: &str = "WRONGGROUP";

/// The name that a reply to `INFO` tells. It is empty if there is none.
pub fn in_info(text: &[u8]) -> &[u8] {
    let name = text.split(|byte| *byte == b'\n').find_map(|line| line.strip_prefix(b"group_name:"));
    name.unwrap_or_default().trim_ascii_end()
}

/// Whether a link may continue after this error in reply to [`GroupName::request`]. A server that does not know the request has no name.
/// Any other error leaves the name unchecked.
pub fn is_unknown_request(error: &[u8]) -> bool {
    error.starts_with(b"ERR Unrecognized REPLCONF option") || error.starts_with(b"ERR unknown command")
}

/// The name of a group, or none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct GroupName {
    len: u8,
    bytes: [u8; BYTES_MAX],
}

/// The text is too long for a name, or has a character that no name has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidName;

impl fmt::Display for InvalidName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a group name has at most {BYTES_MAX} characters, which are letters, digits, '.', '_' or '-'")
    }
}

impl core::error::Error for InvalidName {}

impl GroupName {
    /// No name.
    pub const NONE: Self = Self { len: 0, bytes: [0; BYTES_MAX] };

    /// Reads a name. The empty text is no name.
    ///
    /// # Errors
    /// The text is not a name.
    pub fn parse(text: &[u8]) -> Result<Self, InvalidName> {
        if text.len() > BYTES_MAX || !text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"._-".contains(byte)) {
            return Err(InvalidName);
        }
        let mut name = Self { len: text.len() as u8, ..Self::NONE };
        name.bytes[..text.len()].copy_from_slice(text);
        Ok(name)
    }

    /// The name as text, which is empty for no name.
    pub fn get(&self) -> &str {
        core::str::from_utf8(&self.bytes[..self.len.into()]).expect("a name is ASCII")
    }

    /// Whether there is a name.
    pub fn is_set(&self) -> bool {
        self.len > 0
    }

    /// A hash of the name, if there is one, for packets that have no room for the name. All releases must agree on it: it is FNV-1a.
    pub fn digest(&self) -> Option<NonZeroU64> {
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        for byte in self.get().bytes() {
            hash = (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3);
        }
        self.is_set().then(|| NonZeroU64::new(hash).unwrap_or(NonZeroU64::MIN))
    }

    /// The request with which a link tells a server this name, if there is one. A server with another name refuses it and closes the
    /// connection, so the requests behind it do not run.
    pub fn request(&self) -> Option<[&[u8]; 3]> {
        self.is_set().then(|| [b"REPLCONF", &b"group-name"[..], self.get().as_bytes()])
    }

    /// Why a peer that tells the name `other` is refused, for the log. `None` if it is not.
    pub fn objection(&self, other: &[u8]) -> Option<String> {
        let shown = other[..other.len().min(BYTES_MAX)].escape_ascii();
        self.excludes(other).then(|| format!("its group-name is '{shown}', not '{self}'"))
    }

    /// Whether a process with this name must refuse a peer that tells the name `other`. A process without a name refuses nobody and
    /// is refused by nobody, so a group can get its name one process at a time, and can include Redis and Valkey.
    pub fn excludes(&self, other: &[u8]) -> bool {
        self.is_set() && !other.is_empty() && self.get().as_bytes() != other
    }
}

impl Default for GroupName {
    fn default() -> Self {
        Self::NONE
    }
}

impl fmt::Display for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.get())
    }
}

impl fmt::Debug for GroupName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.get().fmt(f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_few_and_plain_characters() {
        for good in ["", "shop", "Shop_2.eu-west", &"n".repeat(64)] {
            assert_eq!(GroupName::parse(good.as_bytes()).unwrap().get(), good);
        }
        for bad in ["a b", "a,b", "a:b", "a\r\n", "caf\u{e9}", &"n".repeat(65)] {
            assert_eq!(GroupName::parse(bad.as_bytes()), Err(InvalidName), "{bad}");
        }
    }

    #[test]
    fn the_digest_matches_the_published_vector_of_fnv_1a() {
        assert_eq!(GroupName::parse(b"foobar").unwrap().digest(), NonZeroU64::new(0x8594_4171_f739_67e8));
        assert_eq!(GroupName::NONE.digest(), None);
    }

    #[test]
    fn only_two_different_names_exclude_each_other() {
        let shop = GroupName::parse(b"shop").unwrap();
        assert!(shop.excludes(b"mail") && shop.excludes(b"Shop") && shop.excludes(b"not a name"));
        assert!(!shop.excludes(b"shop") && !shop.excludes(b"") && !GroupName::NONE.excludes(b"mail"));
    }
}
