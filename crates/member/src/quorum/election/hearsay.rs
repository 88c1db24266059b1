//! A later epoch that only one message from another site has named (rule 49).
//!
//! Without TLS, a damaged digit on the link could otherwise depose the primary, or make the whole active site look abandoned.

use crate::quorum::formats::record::Id;

/// The epoch that waits for a second message, and who has named it.
#[derive(Debug, Default)]
pub struct Hearsay(Option<(Id, u64)>);

impl Hearsay {
    /// Takes the epoch in a message from another site. Returns whether it is news beyond `highest`, and an earlier message has named it too.
    pub fn confirm(&mut self, sender: Id, epoch: u64, highest: u64) -> bool {
        if epoch <= highest {
            self.0.take_if(|(first, _)| *first == sender);
            return false;
        }
        let is_confirmed = self.0.is_some_and(|(_, named)| named == epoch);
        self.0 = (!is_confirmed).then_some((sender, epoch));
        is_confirmed
    }

    /// Whether an epoch beyond `highest` waits for its second message.
    pub fn is_open(&self, highest: u64) -> bool {
        self.0.is_some_and(|(_, epoch)| epoch > highest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_epoch_counts_when_it_is_named_twice_and_not_taken_back() {
        // The messages are a sender and an epoch. The server has seen epoch 1.
        for (messages, expected) in [
            (&[(1, 7)][..], false),
            (&[(1, 7), (1, 7)], true),
            (&[(1, 7), (2, 7)], true),
            (&[(1, 7), (2, 1), (1, 7)], true),
            (&[(1, 7), (1, 1), (1, 7)], false),
            (&[(1, 7), (1, 9)], false),
            (&[(1, 1), (1, 1)], false),
        ] {
            let mut hearsay = Hearsay::default();
            let confirmations = messages.iter().filter(|(sender, epoch)| hearsay.confirm(Id(*sender), *epoch, 1));
            assert_eq!(confirmations.count(), usize::from(expected), "{messages:?}");
        }
    }
}
