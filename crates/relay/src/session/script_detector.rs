//! Whether a client may have scripts on a primary of an earlier release, which does not report them.
//!
//! The relay does not parse what it forwards. It looks for a line that begins like the name of a scripting command, so a value with such
//! a line counts too. That only closes a session which could have moved.

/// The beginnings of the lines, each shorter than the window of [`ScriptDetector`].
const BEGINNINGS: [&[u8]; 2] = [b"\neval", b"\nscript"];

/// Reads the requests of one link.
#[derive(Debug)]
pub struct ScriptDetector {
    /// The latest bytes, in lower case.
    window: [u8; 8],
    has_found: bool,
}

impl ScriptDetector {
    pub fn new() -> Self {
        Self { window: [b'\n'; 8], has_found: false }
    }

    pub fn read(&mut self, requests: &[u8]) {
        for byte in requests {
            if self.has_found {
                return;
            }
            self.window.copy_within(1.., 0);
            self.window[7] = byte.to_ascii_lowercase();
            self.has_found = BEGINNINGS.iter().any(|beginning| self.window.ends_with(beginning));
        }
    }

    pub fn has_found(&self) -> bool {
        self.has_found
    }
}
