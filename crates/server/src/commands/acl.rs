//! ACL GENPASS, LOAD and SAVE: random bytes, and the ACL file.

use crate::os::fill_random;
use crate::os::log::log;
use acl::Users;
use acl::file::{self, FileErrors};
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use engine::error::{Error, Result};
use persist::Disk;
use resp::Args;
use std::path::Path;
use std::{fmt, io};

/// The maximum number of bits that GENPASS generates.
const BITS_MAX: i64 = 4096;

/// ACL GENPASS.
pub fn genpass(e: &mut Engine, a: &Args) -> Result {
    if a.len() > 3 {
        return Err(Error::subcommand_use("ACL", &a[1]));
    }
    let bits = a.get(2).map_or(Ok(256), engine::commands::options::int)?;
    if !(1..=BITS_MAX).contains(&bits) {
        return Err(Error::new(format!(
            "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to {BITS_MAX}"
        )));
    }
    let mut bytes = vec![0; (bits as usize).div_ceil(8)];
    fill_random(&mut bytes);
    let mut digits: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    digits.truncate((bits as usize).div_ceil(4));
    e.out().bulk(digits.as_bytes());
    Ok(())
}

/// Why the ACL file cannot be loaded.
#[derive(Debug)]
pub enum AclFileError {
    /// This file cannot be read.
    Unreadable(String, io::Error),
    /// Some of its lines are wrong.
    Lines(FileErrors),
}

/// The messages match those of Redis.
impl fmt::Display for AclFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(name, error) => write!(f, "Error loading ACLs, opening file '{name}': {error}"),
            Self::Lines(errors) => errors.fmt(f),
        }
    }
}

/// The users of the ACL file.
///
/// # Errors
/// The file cannot be read, or some of its lines are invalid.
pub fn read(e: &Engine) -> std::result::Result<Users, AclFileError> {
    let name = e.config().aclfile.get();
    let text = RealDisk.read(name.as_ref()).map_err(|error| AclFileError::Unreadable(name.into(), error))?;
    file::parse(name, &text, e.config().plain_default_user(), e.config().terms()).map_err(AclFileError::Lines)
}

fn check_file(e: &Engine) -> Result {
    if e.config().aclfile.get().is_empty() {
        return Err(Error::fixed(
            "ERR This Redis instance is not configured to use an ACL file. You may want to specify users via the ACL SETUSER command and then issue a CONFIG REWRITE (assuming you have a Redis configuration file set) in order to store users in the Redis configuration.",
        ));
    }
    Ok(())
}

/// ACL LOAD.
pub fn load(e: &mut Engine) -> Result {
    check_file(e)?;
    let users = read(e).map_err(|error| Error::new(format!("ERR {error}")))?;
    e.load_users(users)?;
    e.out().ok();
    Ok(())
}

/// ACL SAVE.
pub fn save(e: &mut Engine) -> Result {
    check_file(e)?;
    let name = e.config().aclfile.get();
    // The old file only contributes its comments, so the users are saved even if it cannot be read.
    let old = RealDisk.read(name.as_ref()).unwrap_or_default();
    if let Err(error) = datafiles::files::replace(Path::new(name), &file::rewrite(&old, &e.acl().users)) {
        log!(Warning, "Writing the ACL file {name}: {error}");
        return Err(Error::fixed(
            "ERR There was an error trying to save the ACLs. Please check the server logs for more information",
        ));
    }
    e.out().ok();
    Ok(())
}
