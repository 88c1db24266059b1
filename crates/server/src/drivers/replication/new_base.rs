//! Offers the file of a full sync to the member as the base of the append-only file. The file must say what a rewrite
//! would write. This module compares what only the engine knows; the member compares the position and the record.

use super::receive::TemporaryFile;
use crate::dispatch::{Context, dataset};
use aof::{ReceivedFile, Unsuitable};
use engine::rdb::{Loaded, Position};
use options::Config;
use repl::ReplicationId;

/// Whether the options let RDB data be the base.
pub(super) fn is_wanted(config: &Config) -> bool {
    config.appendonly && config.aof_use_rdb_preamble
}

/// What a received file states about its data.
pub(super) struct Header {
    position: Option<Position>,
    /// The record of the shared users and options.
    shared: Option<Vec<u8>>,
}

impl Header {
    /// The header of the file that this data came from, unless the file's form rules it out.
    pub(super) fn of(loaded: &Loaded, config: &Config) -> Result<Self, Unsuitable> {
        if !loaded.is_in_dialect(config.rdb_dialect) || loaded.is_unchecked_base() {
            return Err(Unsuitable::Format);
        }
        if config.rdbchecksum && !loaded.form.has_checksum {
            return Err(Unsuitable::NoChecksum);
        }
        let has_imports = loaded.aux.iter().any(|(name, _)| name == persist::format::AUX_SLOT_IMPORT);
        if has_imports || !loaded.open_slots().is_empty() {
            return Err(Unsuitable::OpenSlots);
        }

        let shared = if loaded.shared.is_empty() { None } else { Some(loaded.shared.whole().encode()) };
        Ok(Self { position: loaded.replication.clone(), shared })
    }
}

/// Call when the data is installed, before the stream runs. After a success the file belongs to the append-only file.
pub(super) fn offer(cx: &mut Context, header: Header, file: &mut TemporaryFile) -> Result<(), Unsuitable> {
    // A server keeps its shared entries if the primary has none.
    if dataset::save_options(cx.engine, cx.membership).shared.as_deref() != header.shared.as_deref() {
        return Err(Unsuitable::Shared);
    }

    let stated = header.position.ok_or(Unsuitable::Position)?;
    let id = ReplicationId::parse(stated.id.as_bytes()).ok_or(Unsuitable::Position)?;
    let position = Some((aof::Position { id, offset: stated.offset }, stated.db));
    let received = ReceivedFile { path: file.path().to_owned(), file: file.handle().clone(), is_rdb: true, position };
    cx.membership.change(cx.engine, |member, now| member.adopt_base(now, received, stated.quorum.as_deref()))?;

    // These have changed the old data.
    cx.engine.core.local_effects().clear();
    file.hand_over();
    Ok(())
}
