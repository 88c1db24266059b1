//! The hello message, by which a sentinel introduces itself and tells its configuration of one primary.
//!
//! ```text
//! ip,port,runid,current_epoch,name,primary_ip,primary_port,primary_config_epoch
//! └── the sender ───────────┘ └── its configuration of one primary ───────────┘
//! ```

use crate::formats::addr::{is_host, parse_port};
use crate::limits::{EPOCH_MAX, HELLO_BYTES_MAX, NAME_BYTES_MAX};
use alloc::borrow::ToOwned;
use alloc::string::String;

/// The channel on which sentinels introduce themselves to each other.
pub(crate) const HELLO_CHANNEL: &str = "__sentinel__:hello";

/// The way on which a message has arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    /// By `PUBLISH` on this sentinel's own port, from a client that has logged in there.
    Direct,
    /// On a server's channel, from any client that may publish there.
    Channel,
}

/// A hello message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's host.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Its run id.
    pub run_id: String,
    /// The greatest epoch that it knows.
    pub current_epoch: u64,
    /// The primary's name.
    pub name: String,
    /// Its host.
    pub primary_host: String,
    /// Its port.
    pub primary_port: u16,
    /// The epoch of this configuration.
    pub config_epoch: u64,
}

/// Why a hello is not believed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HelloError {
    /// The message has another form. It may come from another version.
    Malformed,
    /// A field has an impossible value. The error has the field's name and the value.
    Impossible(&'static str, String),
}

impl Hello {
    /// Reads a message.
    pub fn parse(message: &[u8]) -> Result<Self, HelloError> {
        let text = core::str::from_utf8(message).ok().filter(|m| m.len() <= HELLO_BYTES_MAX);
        let mut parts = text.ok_or(HelloError::Malformed)?.split(',');
        let mut next = || parts.next().ok_or(HelloError::Malformed);
        let [host, port, run_id, current_epoch, name, primary_host, primary_port, config_epoch] =
            [next()?, next()?, next()?, next()?, next()?, next()?, next()?, next()?];
        if parts.next().is_some() {
            return Err(HelloError::Malformed);
        }
        let bad = |what, value: &str| HelloError::Impossible(what, value.to_owned());
        let a_host = |what, h: &str| if is_host(h) { Ok(h.to_owned()) } else { Err(bad(what, h)) };
        let a_port = |what, p: &str| parse_port(p).ok_or_else(|| bad(what, p));
        let an_epoch = |what, e: &str| e.parse().ok().filter(|e| *e <= EPOCH_MAX).ok_or_else(|| bad(what, e));
        if run_id.len() != 40 || !run_id.bytes().all(|b| b.is_ascii_alphanumeric()) {
            return Err(bad("run id", run_id));
        }
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(bad("name", name));
        }
        let hello = Self {
            host: a_host("address", host)?,
            port: a_port("port", port)?,
            run_id: run_id.to_owned(),
            current_epoch: an_epoch("epoch", current_epoch)?,
            name: name.to_owned(),
            primary_host: a_host("address of the primary", primary_host)?,
            primary_port: a_port("port of the primary", primary_port)?,
            config_epoch: an_epoch("configuration epoch", config_epoch)?,
        };
        if hello.config_epoch > hello.current_epoch {
            // A configuration is made in an epoch that its maker knows.
            return Err(bad("configuration epoch", config_epoch));
        }
        Ok(hello)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::format;

    const ID: &str = "0123456789abcdef0123456789abcdef01234567";

    #[test]
    fn a_hello_is_read() {
        let hello = Hello::parse(format!("10.0.0.1,26379,{ID},3,mymaster,10.0.0.2,6379,2").as_bytes()).unwrap();
        assert_eq!(
            (hello.host.as_str(), hello.port, hello.current_epoch, hello.config_epoch),
            ("10.0.0.1", 26379, 3, 2)
        );
        assert_eq!(
            (hello.name.as_str(), hello.primary_host.as_str(), hello.primary_port),
            ("mymaster", "10.0.0.2", 6379)
        );
    }

    #[test]
    fn what_cannot_be_true_is_named() {
        let check = |message: String, what: &str| match Hello::parse(message.as_bytes()) {
            Err(HelloError::Impossible(found, _)) => assert_eq!(found, what, "{message}"),
            other => panic!("{message}: {other:?}"),
        };
        check(format!("a b,1,{ID},1,m,h,1,1"), "address");
        check(format!("h,0,{ID},1,m,h,1,1"), "port");
        check("h,1,short,1,m,h,1,1".into(), "run id");
        check(format!("h,1,{ID},-1,m,h,1,1"), "epoch");
        check(format!("h,1,{ID},18446744073709551615,m,h,1,1"), "epoch");
        check(format!("h,1,{ID},1,,h,1,1"), "name");
        check(format!("h,1,{ID},1,m,,1,1"), "address of the primary");
        check(format!("h,1,{ID},1,m,h,99999,1"), "port of the primary");
        check(format!("h,1,{ID},1,m,h,1,2"), "configuration epoch");
        for malformed in ["", "a,b", "1,2,3,4,5,6,7,8,9"] {
            assert_eq!(Hello::parse(malformed.as_bytes()), Err(HelloError::Malformed));
        }
    }
}
