//! The client of a relay that only reads. Its requests are `READ` with rising numbers, and each reply is that number.

use super::{READER_IS_OUT_OF_STEP, Surroundings, request};

#[derive(Debug, Default)]
pub struct Reader {
    sent: u64,
    answered: u64,
    /// How many links have taken the first unanswered read.
    tries: u32,
}

impl Reader {
    pub fn next_request(&mut self) -> Vec<u8> {
        self.sent += 1;
        request(&["READ", &self.sent.to_string()])
    }

    pub fn is_waiting(&self) -> bool {
        self.answered < self.sent
    }

    /// Whether the session must outlast the loss of its link.
    pub fn has_another_try(&self) -> bool {
        self.tries < 2
    }

    pub fn note_forwarded(&mut self) {
        self.tries += 1;
    }

    pub fn receive(&mut self, around: &mut Surroundings, replies: &[u8]) {
        // An error is the last reply before the relay closes the session.
        for reply in String::from_utf8_lossy(replies).lines().filter(|reply| !reply.starts_with('-')) {
            self.answered += 1;
            around.check.counts.repeated_reads += u64::from(std::mem::take(&mut self.tries) > 1);
            if reply != self.answered.to_string() {
                around.find(READER_IS_OUT_OF_STEP);
            }
        }
    }
}
