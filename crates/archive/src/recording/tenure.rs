//! Decides whether a server's answers can still be trusted to be the primary's.
//!
//! A primary that was frozen or cut off may have been replaced, and still calls itself the primary until it learns of the failover. Its
//! offset would then prove moments that lack its successor's writes.

use crate::SLACK_MS;

/// What is known about the answers of one server.
#[derive(Debug, Default)]
pub struct Tenure {
    answered_ms: Option<i64>,
    /// When the server answered again after its last silence.
    returned_ms: Option<i64>,
}

impl Tenure {
    /// Takes the time of an answer, and returns whether the answer can be trusted. `chosen_ms` is the start of the survey of the group that
    /// found this server to be the primary.
    ///
    /// After a silence longer than `SLACK_MS`, answers are trusted again only once a later survey has confirmed the primary. A shorter
    /// silence needs no such survey: a successor's writes are still within the slack when the next regular survey has ended.
    pub fn record_answer(&mut self, answered_ms: i64, chosen_ms: i64) -> bool {
        if self.answered_ms.replace(answered_ms).is_some_and(|last_ms| answered_ms - last_ms > SLACK_MS) {
            self.returned_ms = Some(answered_ms);
        }
        self.returned_ms.take_if(|returned_ms| chosen_ms >= *returned_ms);
        self.returned_ms.is_none()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn after_a_silence_answers_count_only_from_a_survey_that_began_later() {
        let mut tenure = Tenure::default();
        for (answered_ms, chosen_ms, counts) in [
            (1000, 0, true),
            (3000, 0, true),
            (9000, 3100, false),
            (9250, 8900, false),
            (9500, 9100, true),
            (11_400, 9100, true),
            (14_000, 13_900, false),
        ] {
            assert_eq!(tenure.record_answer(answered_ms, chosen_ms), counts, "{answered_ms}");
        }
    }
}
