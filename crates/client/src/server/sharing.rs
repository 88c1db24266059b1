//! What a server reports of the users, options and functions that its group shares.

use crate::Info;

/// The options that make a server apply shared entries, in the order of [`Sharing::options`].
pub const SHARING_OPTIONS: [&str; 3] = ["replicate-acl", "replicate-config", "replicate-functions"];

/// A server's part in what its group shares.
#[derive(Clone, Debug)]
pub struct Sharing {
    /// Whether each of [`SHARING_OPTIONS`] is on. `None` if the server does not have the option.
    pub options: [Option<bool>; 3],
    /// The server's table has users.
    pub has_users: bool,
    /// The server's table has options.
    pub has_options: bool,
    /// The digest of the table. It is empty on a server that has none.
    pub digest: String,
    /// The digest of the entries that all shards of a cluster share.
    pub cluster_digest: String,
    /// How many users, options and libraries the table has.
    pub entries: u64,
    /// How many users the server keeps to itself.
    pub local_users: u64,
    /// The entries that the server cannot apply.
    pub unapplied: u64,
    /// The server's files grant something that the shared users do not have.
    pub files_grant_more: bool,
    /// The server's files lack users or rights that are shared.
    pub files_grant_less: bool,
}

impl Sharing {
    pub(super) fn of(info: &Info) -> Self {
        Self {
            options: ["replicate_acl", "replicate_config", "replicate_functions"].map(|field| info.flag(field)),
            has_users: info.is_on("shared_acl"),
            has_options: info.is_on("shared_config"),
            digest: info.get("shared_digest").into(),
            cluster_digest: info.get("shared_cluster_digest").into(),
            entries: info.count("shared_entries"),
            local_users: info.count("shared_local_users"),
            unapplied: info.count("shared_unapplied"),
            files_grant_more: info.count("shared_files_granting") > 0,
            files_grant_less: info.count("shared_files_lacking") > 0,
        }
    }

    /// The option `replicate-acl`.
    pub fn replicates_users(&self) -> Option<bool> {
        self.options[0]
    }

    /// The option `replicate-config`.
    pub fn replicates_options(&self) -> Option<bool> {
        self.options[1]
    }

    /// The option `replicate-functions`.
    pub fn replicates_functions(&self) -> Option<bool> {
        self.options[2]
    }
}
