//! Options that name this machine to others.

use super::Form;
use super::values::{OptionValue, one, text};
use base::group_name::GroupName;
use std::net::IpAddr;

/// The address that connections to the primary come from; the kernel chooses one if there is none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SourceAddress(pub Option<IpAddr>);

impl OptionValue for SourceAddress {
    const FORM: Form = Form::Other("an IP address");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let word = text(one(words)?)?;
        self.0 = match word.as_str() {
            "" => None,
            word => Some(word.parse().map_err(|_| "it must be an IP address of this machine, or empty")?),
        };
        Ok(())
    }

    fn show(&self) -> String {
        self.0.map_or(String::new(), |address| address.to_string())
    }
}

/// A host name that is announced to other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnnouncedHost(pub String);

impl OptionValue for AnnouncedHost {
    const FORM: Form = Form::Other("a host name");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let name = text(one(words)?)?;
        if name.len() >= 256 {
            return Err("Hostnames must be less than 256 characters".into());
        }
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'.') {
            return Err("Hostnames may only contain alphanumeric characters, hyphens or dots".into());
        }
        self.0 = name;
        Ok(())
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

/// `site`: where a server is, for a group that has a standby site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteName(pub String);

impl OptionValue for SiteName {
    const FORM: Form = Form::Other(base::site::FORM);

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let name = text(one(words)?)?;
        if !base::site::is_name(&name) {
            return Err(format!("a site's name has {}", base::site::FORM));
        }
        self.0 = name;
        Ok(())
    }

    fn show(&self) -> String {
        self.0.clone()
    }
}

impl OptionValue for GroupName {
    const FORM: Form = Form::Other("at most 64 letters, digits, `.`, `_` or `-`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        *self = GroupName::parse(one(words)?).map_err(|error| error.to_string())?;
        Ok(())
    }

    fn show(&self) -> String {
        self.to_string()
    }
}
