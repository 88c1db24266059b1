//! When the full syncs of waiting replicas begin, and how each one ends.

use crate::api::{Action, ReplicaId, TransferError};
use crate::context::Context;
use crate::primary::progress::ReplicaState;
use crate::primary::release::Release;
use crate::primary::replicas::Replicas;
use crate::stream::history::History;
use alloc::format;
use alloc::string::String;

/// The pause after the file for a full sync could not be written, milliseconds. It doubles with each further failure.
const FILE_RETRY_MS: i64 = 2000;
/// The maximum number of doublings of [`FILE_RETRY_MS`].
const FILE_RETRY_DOUBLINGS: u32 = 4;

/// How the driver sends one replica its full sync.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transfer {
    /// The `+FULLRESYNC` line that precedes the data, with the replication ID and the offset. Empty for `SYNC`.
    pub line: String,
    /// The sync is diskless: the data goes straight to the socket, and ends with an EOF mark. Otherwise a file is
    /// written first. Meanwhile the driver must send the replica an empty line each second, or the replica times out.
    pub by_mark: bool,
    /// The snapshot has uncommitted writes, so the driver sends only empty lines until [`Action::ReleaseTransfer`].
    pub is_held: bool,
}

#[derive(Debug, Default)]
pub struct FullSyncs {
    /// How often in a row the file for a full sync could not be written, and when it is tried again.
    file_retry: Option<(u32, i64)>,
}

impl FullSyncs {
    /// Asks the driver to begin full syncs, if a replica has waited long enough for other replicas to share the sync.
    pub fn schedule(&self, cx: &mut Context, replicas: &Replicas, now_ms: i64, is_paused: impl Fn(ReplicaId) -> bool) {
        if !cx.serves || cx.actions.contains(&Action::Transfer) {
            return;
        }

        let delay_ms = if cx.settings.diskless_sync { cx.settings.sync_delay_ms } else { 0 };
        let mut waiting = 0;
        let mut due = false;
        let mut has_archiver = false;
        let is_backing_off = self.file_retry.is_some_and(|(_, at_ms)| now_ms < at_ms);
        for (id, replica) in replicas.readers() {
            if let ReplicaState::Waiting { since_ms, .. } = replica.state()
                && (!is_backing_off || is_diskless(cx, replicas, id))
                && !is_paused(id)
            {
                if replica.is_archiver() {
                    has_archiver = true;
                } else {
                    waiting += 1;
                    due |= now_ms - since_ms >= delay_ms;
                }
            }
        }

        let enough = cx.settings.sync_replicas_max > 0 && waiting >= cx.settings.sync_replicas_max;
        // An archiver's full sync begins at once, because it shares its transfer with nobody.
        // But it must not end the delay of waiting replicas.
        if due || enough || (has_archiver && waiting == 0) {
            cx.actions.push_back(Action::Transfer);
        }
    }

    pub fn note_sending(&mut self, replicas: &mut Replicas, replica: ReplicaId) {
        self.file_retry = None;
        if let Some(replica) = replicas.reader_mut(replica) {
            replica.transfer_sending();
        }
    }

    pub fn end_transfer(
        &mut self,
        cx: &mut Context,
        replicas: &mut Replicas,
        now_ms: i64,
        id: ReplicaId,
        result: Result<u64, TransferError>,
    ) {
        let name = replicas.name(id);
        let Some(replica) = replicas.reader_mut(id).filter(|replica| replica.is_transferring()) else {
            return;
        };

        let bytes = match result {
            Ok(bytes) => bytes,
            Err(error) => {
                let text = match error {
                    TransferError::Stalled(text) => {
                        cx.warn(format!("Disconnecting timedout replica (full sync): {name}"));
                        text
                    }
                    TransferError::NoFile(text) => {
                        self.back_off(cx, now_ms);
                        text
                    }
                    TransferError::Failed(text) => text,
                };
                cx.warn(format!("Background RDB transfer error with replica {name}: {text}"));
                cx.actions.push_back(Action::CloseReplica(id));
                return;
            }
        };

        let took_ms = replica.end_transfer(now_ms);
        cx.notice(format!("Background RDB transfer terminated with success: {bytes} bytes in {took_ms} ms"));
        cx.notice(format!("Synchronization with replica {name} succeeded"));
        if replicas.contact(id).is_some_and(|contact| contact.data_only) {
            cx.notice(format!("Close the connection with replica {name} as RDB transfer is complete"));
            cx.actions.push_back(Action::CloseReplica(id));
        }
    }

    /// Delays the next disk-based full sync, after its file could not be written.
    /// The delay grows, because each attempt reads all data and fills the disk again.
    fn back_off(&mut self, cx: &mut Context, now_ms: i64) {
        let (failures, at_ms) = self.file_retry.unwrap_or((0, now_ms));
        // Count a failure only once: all replicas that shared the file report it.
        if now_ms >= at_ms {
            let pause_ms = FILE_RETRY_MS << failures.min(FILE_RETRY_DOUBLINGS);
            self.file_retry = Some((failures.saturating_add(1), now_ms + pause_ms));
            cx.warn(format!(
                "The file for a full sync can't be written: retrying in {} s. 'repl-diskless-sync yes' needs no file",
                pause_ms / 1000
            ));
        }
    }
}

/// Begins the full sync of a replica, unless it is not waiting for one.
pub fn begin_transfer(
    cx: &Context,
    replicas: &mut Replicas,
    release: &Release,
    now_ms: i64,
    id: ReplicaId,
) -> Option<Transfer> {
    let end = cx.stream.offset();
    let reads_earlier_ids = replicas.contact(id).is_some_and(|contact| contact.capabilities.replid2);
    let by_mark = is_diskless(cx, replicas, id);
    let progress = replicas.reader_mut(id).filter(|replica| replica.is_waiting())?;

    let old_sync = progress.begin_transfer(end, by_mark, now_ms);
    let is_held = progress.awaits_commit() && !progress.release_snapshot(release.archivable(&cx.stream));
    let history = cx.stream.lineage().history();
    let line = if old_sync { String::new() } else { announcement(history, end, reads_earlier_ids) };
    Some(Transfer { line, by_mark, is_held })
}

fn is_diskless(cx: &Context, replicas: &Replicas, replica: ReplicaId) -> bool {
    cx.settings.diskless_sync && replicas.contact(replica).is_some_and(|contact| contact.capabilities.eof)
}

/// The line that begins a full sync. Each earlier ID comes with the first offset that it does not cover.
fn announcement(history: &History, offset: u64, has_earlier_ids: bool) -> String {
    let mut line = format!("+FULLRESYNC {} {offset}", history.id);
    if has_earlier_ids {
        for (id, end) in history.earlier() {
            line += &format!(" {id} {}", end + 1);
        }
    }
    line + "\r\n"
}
