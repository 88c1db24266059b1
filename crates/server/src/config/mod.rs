//! The options: reading them at the start, writing them back, and translating them for the member and the cluster.

pub mod cluster;
mod logins;
pub mod member;
pub mod read;

pub use logins::{Login, login, login_to_renew, password_in, sentinel_login};

use crate::os::log::log;
use datafiles::disk::RealDisk;
use engine::engine::Engine;
use engine::error::{Error, Result};
use persist::Disk;

/// What a rewrite of the configuration file is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewrite {
    /// A failover saves the role. The file keeps its own values of shared options, so that `SHARED RESET` can return to them.
    Role,
    /// An operator saves the options in force.
    Options,
    /// The same, with those that have their defaults.
    AllOptions,
}

/// Writes the current options into the configuration file.
pub fn rewrite_file(engine: &mut Engine, purpose: Rewrite) -> Result {
    let Some(path) = engine.config().file.clone() else {
        return Err(Error::fixed("ERR The server is running without a config file"));
    };
    if let Some((user, other)) = engine.config().user_overruled(&engine.acl().users) {
        return Err(Error::new(format!(
            "ERR Rewriting config file: the line `user {user}` in {other} no longer says what is so, and would count at the next start. Take it out first"
        )));
    }
    let failed = |error: std::io::Error| Error::new(format!("ERR Rewriting config file: {error}"));
    let old = persist::disk::found(RealDisk.read(path.as_ref())).map_err(failed)?.unwrap_or_default();
    let mut config = if purpose == Rewrite::Role { engine.own_config() } else { engine.config().clone() };
    if config.is_cluster() {
        // A node's primary is in nodes.conf, and the line would stop its next start.
        config.replicaof.0 = None;
    }
    let new = options::rewrite(&old, &config, &engine.acl().users, purpose == Rewrite::AllOptions);
    datafiles::files::replace(path.as_ref(), &new).map_err(failed)?;
    if purpose != Rewrite::Role {
        engine.sharing_mut().forget_own_values();
    }
    log!(Notice, "CONFIG REWRITE executed with success.");
    Ok(())
}
