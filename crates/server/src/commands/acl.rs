//! ACL GENPASS, LOAD and SAVE: random bytes, and the ACL file.

use crate::os::fill_random;
use crate::os::log::log;
use acl::file;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use engine::error::{Error, Result};
use persist::Disk;
use resp::Args;
use std::path::Path;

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
    e.core.out().bulk(digits.as_bytes());
    Ok(())
}

/// The text of the ACL file. The error matches that of Redis.
fn read(e: &Engine) -> std::result::Result<Vec<u8>, String> {
    let name = e.config().aclfile.get();
    RealDisk.read(name.as_ref()).map_err(|error| format!("Error loading ACLs, opening file '{name}': {error}"))
}

/// Gives the engine the users of the ACL file at the start.
///
/// # Errors
/// A message for the operator: the file cannot be read, or some of its lines are invalid.
pub fn start(e: &mut Engine) -> std::result::Result<(), String> {
    let text = read(e)?;
    e.sharing.start_with_acl_file(&mut e.core, &text).map_err(|errors| errors.to_string())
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
    let text = read(e).map_err(|error| Error::new(format!("ERR {error}")))?;
    e.sharing.load_acl_file(&mut e.core, &text)?;
    // Update the saved users now: the ACL file already has the change, so the operator has no reason to run `ACL SAVE`.
    crate::config::saved_users::save(e).map_err(|why| Error::new(format!("ERR The ACL file is loaded. {why}")))?;
    e.core.out().ok();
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
    e.sharing.note_acl_file_saved(&mut e.core);
    crate::config::saved_users::save(e).map_err(|why| Error::new(format!("ERR The ACL file is saved. {why}")))?;
    e.core.out().ok();
    Ok(())
}
