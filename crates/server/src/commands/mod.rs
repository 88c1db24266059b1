//! The commands whose work is outside the engine.

pub mod acl;
pub mod cluster;
pub mod config;
pub mod debug;
pub mod info;
pub mod memory;
pub mod migrate;
pub mod persistence;
pub mod quorum;
mod relay;
pub mod replication;

use crate::services::Services;
use engine::engine::Engine;
use engine::engine::host::{Host, HostCommand};
use engine::error::Result;
use resp::Args;

impl Host for Services {
    fn command(&mut self, command: HostCommand, engine: &mut Engine, args: &Args) -> Result {
        match command {
            HostCommand::AclGenPass => acl::genpass(engine, args),
            HostCommand::AclLoad => acl::load(engine),
            HostCommand::AclSave => acl::save(engine),
            HostCommand::BgRewriteAof => persistence::bgrewriteaof(self, engine),
            HostCommand::BgSave => persistence::bgsave(self, engine, args),
            HostCommand::ClientRelay => relay::serve_proxy(self, engine, args),
            HostCommand::Cluster => cluster::cluster(self, engine, args),
            HostCommand::ConfigGet => config::get(engine, args),
            HostCommand::ConfigHelp => config::help(engine),
            HostCommand::ConfigSet => config::set(self, engine, args),
            HostCommand::ConfigRewrite => config::rewrite(self, engine, false),
            HostCommand::ConfigResetStat => config::reset_stat(self, engine),
            HostCommand::Debug => debug::debug(self, engine, args),
            HostCommand::Failover => replication::failover(self, engine, args),
            HostCommand::Info => info::info(self, engine, args),
            HostCommand::LastSave => persistence::lastsave(self, engine),
            HostCommand::MemoryDoctor => memory::doctor(self, engine),
            HostCommand::MemoryMallocStats => memory::malloc_stats(engine),
            HostCommand::MemoryPurge => memory::purge(engine),
            HostCommand::MemoryStats => memory::stats(self, engine),
            HostCommand::Migrate => migrate::migrate(self, engine, args),
            HostCommand::Psync => replication::psync(self, engine, args),
            HostCommand::Quorum => quorum::quorum(self, engine, args),
            HostCommand::ReplConf => replication::replconf(self, engine, args),
            HostCommand::ReplicaOf => replication::replicaof(self, engine, args),
            HostCommand::Role => replication::role(self, engine),
            HostCommand::Save => persistence::save(self, engine),
            HostCommand::Sentinel => {
                self.mode.sentinel_mut().expect("only a sentinel has this command").command(engine, args)
            }
            HostCommand::Shutdown => persistence::shutdown(self, engine, args),
            HostCommand::Sync => replication::sync(self, engine),
            HostCommand::Wait => replication::wait(self, engine, args),
            HostCommand::WaitAof => replication::waitaof(self, engine, args),
        }
    }
}
