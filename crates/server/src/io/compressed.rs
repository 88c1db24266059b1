//! Reads a link whose primary may compress the stream. The decoder stands between the socket and the connection's input.
//!
//! ```text
//!   socket ─► decoder ─► input ─► parse
//!             waits      at most ROUND_BYTES more in each round
//! ```
//! A few bytes can expand to very many. So a round decodes only a part, and the socket is not read while much waits in the decoder.

use super::{Conn, Connections, INPUT_PAUSE_BYTES};
use compression::{Damage, Sizes, StreamDecoder};
use net::{ConnId, DataSlot};

/// The plain bytes that are decoded in one round. That is more than a round usually receives, so bytes that have not shrunk never wait.
const ROUND_BYTES: usize = 768 << 10;

/// What [`Connections::decode`] has done.
#[derive(Clone, Copy, Debug)]
pub enum Decoded {
    /// The stream is plain. This many bytes have joined the input, and the rest will come straight from the socket.
    Plain(u64),
    /// Plain bytes have joined the input, unless a piece is still incomplete.
    Compressed(Sizes),
    /// The link must end.
    Damaged {
        /// What is wrong.
        damage: Damage,
        /// Bytes that no checksum has covered have joined the input before.
        is_data_suspect: bool,
    },
}

impl Conn {
    /// Whether so much waits in the decoder that the socket must not be read.
    pub(super) fn is_decoder_full(&self) -> bool {
        self.decoder.as_ref().is_some_and(|decoder| decoder.waiting_bytes() > INPUT_PAUSE_BYTES)
    }
}

impl Connections {
    /// Like [`Connections::attach_client`], for a link on which this server has offered to read a compressed stream.
    pub fn attach_compressed(&mut self, id: ConnId, client: u32, input: Vec<u8>) {
        self.table.bind(id, client);
        if let Some(conn) = self.table.get_mut(id) {
            conn.decoder = Some(Box::new(StreamDecoder::new(input)));
            self.compressed_link = Some(id);
        }
    }

    /// Gives a received buffer to the connection's decoder. Returns false if the connection has none.
    #[inline]
    pub fn receive_compressed(&mut self, id: ConnId, slot: DataSlot) -> bool {
        let Some(conn) = self.table.get_mut(id) else { return false };
        let Some(decoder) = &mut conn.decoder else { return false };
        decoder.push(self.net.data(slot));
        if conn.is_decoder_full() {
            self.net.pause(id);
        }
        true
    }

    /// The link that has bytes to decode, unless its input has to run first.
    #[inline]
    pub(super) fn link_to_decode(&self) -> Option<ConnId> {
        let id = self.compressed_link?;
        let conn = self.table.get(id)?;
        (conn.decoder.as_ref()?.has_work() && !conn.is_paused).then_some(id)
    }

    /// Moves the next part of a compressed stream into its link's input. [`Connections::parse`] must follow.
    #[inline]
    pub fn decode(&mut self) -> Option<(ConnId, Decoded)> {
        let id = self.link_to_decode()?;
        let conn = self.table.get_mut(id).filter(|conn| !conn.in_batch)?;
        let (was_full, wanted) = (conn.is_decoder_full(), conn.parser.bytes_wanted());
        let decoder = conn.decoder.as_mut()?;
        let decoded = match decoder.decode(ROUND_BYTES, |plain| conn.input.extend_towards(wanted, plain)) {
            Ok(sizes) if decoder.is_plain() => {
                (conn.decoder, self.compressed_link) = (None, None);
                Decoded::Plain(sizes.plain)
            }
            Ok(sizes) => Decoded::Compressed(sizes),
            Err(damage) => Decoded::Damaged { damage, is_data_suspect: decoder.has_released_unchecked() },
        };
        if was_full && !conn.is_decoder_full() {
            self.net.recv(id);
        }
        Some((id, decoded))
    }
}
