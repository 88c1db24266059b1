//! Answers `PSYNC` and `SYNC`, by which a client becomes a reader of the stream.

use crate::api::ReplicaId;
use crate::context::Context;
use crate::primary::PrimarySide;
use crate::primary::contact::Contact;
use crate::primary::progress::Progress;
use crate::primary::refusal::PsyncError;
use crate::primary::release::Committed;
use crate::stream::history::{PsyncDecision, PsyncRefusal};
use alloc::format;
use alloc::string::String;
use base::kind::Feature;

/// How `PSYNC` is answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PsyncAnswer {
    /// The client is a replica now. The driver sends it this line, and then the stream.
    Continue(String),
    /// The client is a replica now, and gets a full sync, which begins with a line of its own.
    FullSync {
        /// The client had asked for a partial resync.
        refused: bool,
    },
}

impl PrimarySide {
    pub fn check_format(
        &mut self,
        cx: &mut Context,
        now_ms: i64,
        client: ReplicaId,
        feature: Feature,
        is_deferred: bool,
    ) -> Result<(), PsyncError> {
        self.unconfirmed.check(cx, &self.replicas, now_ms, client, feature, is_deferred)
    }

    /// Grants a partial resync, or has the client wait for a full sync. The client must have a contact.
    pub fn psync(
        &mut self,
        cx: &mut Context,
        now_ms: i64,
        client: ReplicaId,
        id: &[u8],
        offset: i64,
    ) -> Result<PsyncAnswer, PsyncError> {
        self.can_serve_committed(client)?;
        let name = self.replicas.name(client);
        cx.notice(format!("Replica {name} asks for synchronization"));

        match cx.stream.decide(id, offset) {
            PsyncDecision::Continue { position } => {
                let history = cx.stream.lineage().history().id;
                let psync2 = self.asking_contact(client).capabilities.psync2;
                cx.notice(format!(
                    "Partial resynchronization request from {name} accepted. Sending {} bytes of backlog starting from offset {offset}.",
                    cx.stream.offset() - position
                ));

                let mut replica = Progress::streaming(position, now_ms, cx.settings.tcp_merges);
                replica.count_lag_from(cx.stream.log().first());
                cx.stream.share();
                self.add_reader(now_ms, client, replica);
                Ok(PsyncAnswer::Continue(if psync2 { format!("CONTINUE {history}") } else { "CONTINUE".into() }))
            }
            PsyncDecision::FullResync(why) => {
                log_refusal(cx, why, &name, id, offset);
                self.attach_for_full_sync(cx, now_ms, client, false);
                Ok(PsyncAnswer::FullSync { refused: why != PsyncRefusal::NotAsked })
            }
        }
    }

    /// Has a client of the old `SYNC` wait for a full sync. The client must have a contact.
    pub fn sync(&mut self, cx: &mut Context, now_ms: i64, client: ReplicaId) -> Result<(), PsyncError> {
        self.can_serve_committed(client)?;
        self.attach_for_full_sync(cx, now_ms, client, true);
        Ok(())
    }

    fn asking_contact(&self, client: ReplicaId) -> &Contact {
        self.replicas.contact(client).expect("a client that asks for the stream has a contact")
    }

    fn can_serve_committed(&self, client: ReplicaId) -> Result<(), PsyncError> {
        let contact = self.asking_contact(client);
        match self.release.committed() {
            Committed::Unknown if contact.capabilities.archiver => Err(PsyncError::NothingCommitted),
            Committed::Unknown if contact.is_standby => Err(PsyncError::NothingForStandby),
            Committed::Unknown | Committed::UpTo(_) | Committed::All => Ok(()),
        }
    }

    fn attach_for_full_sync(&mut self, cx: &mut Context, now_ms: i64, client: ReplicaId, old_sync: bool) {
        cx.stream.begin_recording();
        cx.stream.share();
        let name = self.replicas.name(client);
        cx.notice(format!("Full resync requested by replica {name}"));

        let replica = Progress::waiting(old_sync, cx.stream.offset(), now_ms, cx.settings.tcp_merges);
        self.add_reader(now_ms, client, replica);
        self.schedule_full_syncs(cx, now_ms);
    }

    fn add_reader(&mut self, now_ms: i64, client: ReplicaId, mut reader: Progress) {
        let contact = self.asking_contact(client);
        reader.set_standby(contact.is_standby);
        if contact.data_only && reader.is_waiting() {
            reader.lose_log();
        }
        if contact.capabilities.archiver {
            reader = reader.into_archiver();
            self.archivers.note_attached(now_ms);
        }
        self.replicas.insert(client, reader);
    }
}

fn log_refusal(cx: &mut Context, why: PsyncRefusal, name: &str, id: &[u8], offset: i64) {
    let history = *cx.stream.lineage().history();
    match why {
        PsyncRefusal::NotAsked => {}
        PsyncRefusal::UnknownId => cx.notice(format!(
            "Partial resynchronization not accepted: Replication ID mismatch (Replica asked for '{}', my replication IDs are '{}' and '{}')",
            String::from_utf8_lossy(id),
            history.id,
            history.second_id
        )),
        PsyncRefusal::BeyondSecondId => cx.notice(format!(
            "Partial resynchronization not accepted: Requested offset for second ID was {offset}, but I can reply up to {}",
            history.second_offset
        )),
        PsyncRefusal::NoBacklog | PsyncRefusal::OutsideBacklog => cx.notice(format!(
            "Unable to partial resync with replica {name} for lack of backlog (Replica request was: {offset})."
        )),
    }
}
