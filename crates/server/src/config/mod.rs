//! The options: reading them at the start, writing them back, and translating them for the member and the cluster.

pub mod cluster;
pub mod group;
pub mod handover_file;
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
use handover_file::HandoverFile;
use persist::Disk;

/// Writes the current options into the configuration file, and keeps the handover file consistent with the outcome.
pub fn rewrite_file(engine: &mut Engine, handover: &mut HandoverFile, purpose: Rewrite) -> Result {
    if let Err(error) = replace_file(engine, purpose) {
        handover.remove_if_outdated(&engine.config().replicaof);
        return Err(error);
    }

    handover.note_rewrite(&engine.config().replicaof);
    engine.sharing.note_config_rewritten(&mut engine.core, purpose);
    if purpose != Rewrite::Role {
        saved_users::save(engine).map_err(|why| Error::new(format!("ERR The config file is rewritten. {why}")))?;
    }
    log!(Notice, "CONFIG REWRITE executed with success.");
    Ok(())
}

/// Stores the role that a handover has given this server: in the configuration file, or else in the handover file.
pub fn save_handover(engine: &mut Engine, handover: &mut HandoverFile) {
    if replace_file(engine, Rewrite::Role).is_ok() {
        handover.note_rewrite(&engine.config().replicaof);
        engine.sharing.note_config_rewritten(&mut engine.core, Rewrite::Role);
        log!(Notice, "CONFIG REWRITE executed with success.");
    } else {
        handover.record(&engine.config().replicaof);
    }
}

fn replace_file(engine: &Engine, purpose: Rewrite) -> Result {
    let Some(path) = &engine.config().file else {
        return Err(Error::fixed("ERR The server is running without a config file"));
    };
    let failed = |error: std::io::Error| {
        let advice = if !engine.config().group_secrets.get().is_empty() {
            ". Put the options of this machine into local.conf instead"
        } else if error.kind() == std::io::ErrorKind::ResourceBusy {
            ". The file is mounted by itself. Mount its directory instead"
        } else {
            ""
        };
        Error::new(format!("ERR Rewriting config file: {error}{advice}"))
    };

    let old = persist::disk::found(RealDisk.read(path.as_ref())).map_err(failed)?.unwrap_or_default();
    let new = engine.sharing.rewritten_config(&engine.core, &old, purpose)?;
    datafiles::files::replace_by_rename(path.as_ref(), &new).map_err(failed)
}

/// Lets a primary start or stop sharing users and options, and keeps the file of the saved users consistent with that. The event loop calls
/// this at each tick.
pub fn update_sharing(engine: &mut Engine) {
    engine.sharing.update_sharing(&mut engine.core);
    saved_users::rewrite_if_stale(engine);
}
