//! Building replies to clients.

use crate::api::Reply;
use alloc::format;
use alloc::string::{String, ToString};

pub(crate) fn ok() -> Reply {
    Reply::Status(b"OK".to_vec())
}

pub(crate) fn bulk(text: &str) -> Reply {
    Reply::Bulk(text.as_bytes().to_vec())
}

pub(crate) fn bulk_number(n: u64) -> Reply {
    Reply::Bulk(n.to_string().into_bytes())
}

pub(crate) fn error(text: impl AsRef<str>) -> Reply {
    Reply::Error(format!("ERR {}", text.as_ref()).into_bytes())
}

pub(crate) fn arity(command: &str) -> Reply {
    error(format!("wrong number of arguments for '{command}' command"))
}

/// The start of an argument, for messages. Bytes that are not UTF-8 become replacement characters.
pub(crate) fn shown(arg: &[u8]) -> String {
    String::from_utf8_lossy(arg).chars().take(128).collect()
}

/// An argument that must be text.
pub(crate) fn text(arg: &[u8]) -> Result<&str, Reply> {
    core::str::from_utf8(arg).map_err(|_| error(format!("Invalid UTF-8 in argument '{}'", shown(arg))))
}

/// An answer that a value is not a number.
pub(crate) fn not_an_integer() -> Reply {
    error("value is not an integer or out of range")
}
