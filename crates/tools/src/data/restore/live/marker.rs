//! The key that says that the target's data is an unfinished restore, so that the same command may go on without `--replace`.
//!
//! It is kept with the data and not in a file, so it is gone when that data is. It allows overwriting keys, never deleting others.

use super::batch::Write;
use super::error::LiveError;
use super::target::Target;
use crate::data::restore::Options;
use crate::data::restore::source::Version;
use base::slots::slot_of;
use client::Failure;
use sha2::{Digest, Sha256};

/// A key of database 0, whose name says what was asked for, and whose value says which state of the source was being restored.
pub struct Marker {
    key: Vec<u8>,
}

fn encode(version: Version) -> String {
    match version {
        Version::Bytes(bytes) => format!("bytes {bytes}"),
        Version::Moment(unix_ms) => format!("moment {unix_ms}"),
    }
}

pub fn decode(value: &[u8]) -> Option<Version> {
    match std::str::from_utf8(value).ok()?.split_once(' ')? {
        ("bytes", bytes) => bytes.parse().ok().map(Version::Bytes),
        ("moment", unix_ms) => unix_ms.parse().ok().map(Version::Moment),
        _ => None,
    }
}

impl Marker {
    pub fn of(options: &Options) -> Self {
        let source = std::fs::canonicalize(&options.source).unwrap_or_else(|_| options.source.as_str().into());
        let request = (source, options.to.map(|to| to.unix_ms), &options.choice, &options.keys);
        let digest = Sha256::digest(format!("{request:?}"));
        let hex: String = digest[..8].iter().map(|byte| format!("{byte:02x}")).collect();
        Self { key: format!("rekindle-restore:unfinished:{hex}").into_bytes() }
    }

    /// What an interrupted run of the same command was restoring.
    pub fn read(&self, target: &mut Target) -> Result<Option<Version>, LiveError> {
        let reply = target.retry_unmoved(|target| {
            let owner = target.layout().primaries()[target.layout().owner(slot_of(&self.key))].address.clone();
            target.ask(&owner, |link| {
                link.select(0)?;
                link.call("get", &[&self.key])
            })
        });
        match reply {
            Ok(value) => Ok(value.as_bytes().and_then(decode)),
            // A user whose rights end at the restored keys has placed none.
            Err(LiveError::Refused(_, Failure::Refused(refusal))) if refusal.missing_rule().is_some() => Ok(None),
            Err(error) => Err(error),
        }
    }

    pub fn place(&self, target: &mut Target, version: Version) -> Result<(), LiveError> {
        target.write(0, vec![Write::command("SET", &self.key, &[encode(version).as_bytes()])])
    }

    pub fn remove(&self, target: &mut Target) -> Result<(), LiveError> {
        target.write(0, vec![Write::deletion(&self.key)])
    }
}
