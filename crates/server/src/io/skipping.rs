//! Drops the bytes of a refused request as they arrive.

use super::Connections;
use net::{ConnId, DataSlot};
use resp::ProtocolError;

impl Connections {
    /// Begins to drop the unfinished request, with which the connection's input must start.
    pub fn begin_skipping(&mut self, id: ConnId) {
        let Some(conn) = self.table.get_mut(id) else { return };
        conn.reset_parser();
        conn.skipper = Some(Box::default());
        self.hold(id, false);
    }

    /// Drops the part of the kept input and of this buffer that belongs to the request. Returns whether the request has ended.
    ///
    /// # Errors
    /// If the request is malformed.
    pub fn skip(&mut self, id: ConnId, slot: Option<DataSlot>) -> Result<bool, ProtocolError> {
        let Some(conn) = self.table.get_mut(id) else { return Ok(false) };
        let Some(skipper) = &mut conn.skipper else { return Ok(false) };
        if let Some(slot) = slot {
            conn.input.extend_from_slice(self.net.data(slot));
        }

        let len = skipper.skip(&conn.input)?;
        conn.input.consume(len);
        if skipper.is_done() {
            conn.skipper = None;
            conn.skipped_bytes = 0;
            self.continue_input(id);
            return Ok(true);
        }

        conn.skipped_bytes += len;
        self.set_reading(id, true);
        Ok(false)
    }
}
