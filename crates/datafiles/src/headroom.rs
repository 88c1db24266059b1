//! Keeps a snapshot from filling the disk. Even a disk that is full for a moment fails the appends of that moment.

use persist::disk::Handle;
use persist::{Sink, SinkError};

/// A snapshot leaves a quarter of the room that it has found, or this much if that is less.
const RESERVE_BYTES_MAX: u64 = 64 << 20;

/// A sink that fails before its file takes the last room on the disk.
pub struct Headroom<S> {
    sink: S,
    file: Handle,
    reserve_bytes: u64,
}

impl<S> Headroom<S> {
    /// `sink` writes to `file`.
    pub fn new(sink: S, file: Handle) -> Self {
        let reserve_bytes = RESERVE_BYTES_MAX.min(file.space().unwrap_or(0) / 4);
        Self { sink, file, reserve_bytes }
    }
}

impl<S: Sink> Sink for Headroom<S> {
    fn write(&mut self, bytes: &[u8]) -> Result<(), SinkError> {
        // On a disk that cannot be measured, only the write shows whether it fits.
        if self.file.space().is_ok_and(|free_bytes| free_bytes < self.reserve_bytes + bytes.len() as u64) {
            return Err(SinkError::new(format!(
                "No space left on device, except {} bytes that stay free for the append-only file",
                self.reserve_bytes
            )));
        }
        self.sink.write(bytes)
    }
}
