//! The name of an `availability-zone`, as servers tell it to each other and show it in `INFO`.

use alloc::format;
use alloc::string::String;

/// The longest name, which is also the limit in a cluster.
pub const BYTES_MAX: usize = 255;

/// Whether a name needs no escaping, and so is valid in a cluster too.
pub fn is_plain(name: &str) -> bool {
    name.len() <= BYTES_MAX && name.bytes().all(is_plain_byte)
}

fn is_plain_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-._:/".contains(&byte)
}

/// A name as one word that breaks no line or field. Outside a cluster the option takes any text, so other bytes become `%XX`.
/// The label of a label is that label, so a server may apply this to a peer's word again. The empty label means no zone.
pub fn label(name: &[u8]) -> String {
    let mut label = String::new();
    for &byte in name.iter().take(BYTES_MAX) {
        if is_plain_byte(byte) || byte == b'%' {
            label.push(byte.into());
        } else {
            label += &format!("%{byte:02X}");
        }
    }
    label.truncate(BYTES_MAX);
    label
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_name_becomes_one_word_that_stays_the_same() {
        let long = "\n".repeat(1000);
        for (name, expected) in [
            ("", ""),
            ("eu-west-1a", "eu-west-1a"),
            ("a b,c=d\r\n", "a%20b%2Cc%3Dd%0D%0A"),
            ("Zürich", "Z%C3%BCrich"),
            (&long, &"%0A".repeat(85)),
        ] {
            assert_eq!(label(name.as_bytes()), expected);
            assert_eq!(label(expected.as_bytes()), expected);
        }
    }
}
