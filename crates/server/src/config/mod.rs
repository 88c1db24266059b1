//! The options: reading them at the start, writing them back, and translating them for the member and the cluster.

pub mod cluster;
pub mod first_role;
pub mod group;
mod logins;
pub mod member;
pub mod next_start;
pub mod ports;
pub mod proxy;
pub mod proxy_files;
pub mod read;
pub mod saved_users;

pub use engine::engine::sharing::Rewrite;
pub use logins::{Login, login, login_to_renew, password_in, sentinel_login};

use crate::os::log::log;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use engine::error::{Error, Result};
use persist::Disk;

/// Writes the current options into the configuration file.
pub fn rewrite_file(engine: &mut Engine, purpose: Rewrite) -> Result {
    let Some(path) = engine.config().file.clone() else {
        return Err(Error::fixed("ERR The server is running without a config file"));
    };
    let has_local_file = !engine.config().group_secrets.get().is_empty();
    let advice = if has_local_file { ". Put the options of this machine into local.conf instead" } else { "" };
    let failed = |error: std::io::Error| Error::new(format!("ERR Rewriting config file: {error}{advice}"));
    datafiles::mounted::check_own().map_err(failed)?;
    let old = persist::disk::found(RealDisk.read(path.as_ref())).map_err(failed)?.unwrap_or_default();
    let new = first_role::keep(engine.sharing.rewritten_config(&engine.core, &old, purpose)?, engine.config());
    datafiles::files::replace(path.as_ref(), &new).map_err(failed)?;
    engine.sharing.note_config_rewritten(&mut engine.core, purpose);
    if purpose != Rewrite::Role {
        saved_users::save(engine).map_err(|why| Error::new(format!("ERR The config file is rewritten. {why}")))?;
    }
    log!(Notice, "CONFIG REWRITE executed with success.");
    Ok(())
}

/// Lets a primary start or stop sharing users and options, and keeps the file of the saved users consistent with that. The event loop calls
/// this at each tick.
pub fn update_sharing(engine: &mut Engine) {
    engine.sharing.update_sharing(&mut engine.core);
    saved_users::rewrite_if_stale(engine);
}
