//! The archive of a group with shards.
