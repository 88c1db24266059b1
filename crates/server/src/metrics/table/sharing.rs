//! Metrics of the users and options that a group shares. They are part of the section Replication, so that one reply has both a digest and
//! the offset that it belongs to.

use super::{Snapshot, Source, rows};
use shared::Kind;

pub(super) fn sharing(Source { e, .. }: Source, out: &mut Snapshot) {
    let config = e.config();
    let table = e.sharing.table();
    // Keep only the digest's upper 32 bits, because a Prometheus sample is a double and cannot hold all 64.
    let as_sample = |digest: u64| digest >> 32;
    rows!(out,
        "replicate_acl" => config.replicate_acl,
            Gauge "rekindle_replicate_acl": "1 if replicate-acl is on.";
        "replicate_config" => config.replicate_config,
            Gauge "rekindle_replicate_config": "1 if replicate-config is on.";
        "replicate_functions" => config.replicate_functions,
            Gauge "rekindle_replicate_functions": "1 if replicate-functions is on.";
        "shared_acl" => table.shares(&Kind::User),
            Gauge "rekindle_shared_acl": "1 if the table has the users of this server's primary.";
        "shared_config" => table.shares(&Kind::Option),
            Gauge "rekindle_shared_config": "1 if the table has the shared options of this server's primary.";
        "shared_entries" => table.values(),
            Gauge "rekindle_shared_entries": "Entries that SHARED LIST shows.";
        "shared_bytes" => table.bytes(),
            Gauge "rekindle_shared_bytes": "Size of the table of shared entries.";
        "shared_digest" => format!("{:016x}", table.digest());
        "shared_cluster_digest" => format!("{:016x}", table.cluster_digest());
        "_" => as_sample(table.digest()),
            Gauge "rekindle_shared_digest": "Checksum of the table. The members of a group have the same one at the same offset.";
        "_" => as_sample(table.cluster_digest()),
            Gauge "rekindle_shared_cluster_digest": "Checksum of the entries that all shards of a cluster have in the end.";
        "shared_unapplied" => e.sharing.unapplied(),
            Gauge "rekindle_shared_unapplied": "Shared entries that this server should apply and cannot.";
        "shared_files_granting" => e.sharing.disagreement().granting,
            Gauge "rekindle_shared_files_granting": "Shared users to which this server's files give a password or a right that the group does not.";
        "shared_files_lacking" => e.sharing.disagreement().lacking,
            Gauge "rekindle_shared_files_lacking": "Shared users that this server's files lack, or lack a right of.";
        "shared_local_users" => config.replicate_acl_local.0.len(),
            Gauge "rekindle_shared_local_users": "Names in replicate-acl-local.";
    );
}
