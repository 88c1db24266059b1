//! The refusals that a relay tells apart by their texts.
//!
//! These texts follow `-GONE` and `-TRYAGAIN`. They read like prose, but they are the wire's codes: every released
//! relay compares them, so none may be reworded.

/// A refusal that a relay recognizes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Code {
    /// Rule 10: the backlog does not reach back far enough.
    Backlog,
    /// Rule 12: a reply cannot be restored.
    Reply,
    /// Rule 13: the session was not at rest.
    State,
    /// Rule 39: the backlog does not reach back to a subscriber's offset.
    OldMessages,
    /// Rule 40: a subscriber has missed more than a replay holds.
    ManyMessages,
    /// Rule 39: this primary cannot replay a subscriber's messages at all.
    MissedMessage,
    /// The server at the primary's address is outside the relay's commit quorum.
    Stranger,
    /// The server has another `group-name`, which follows this text.
    OtherName,
}

const CODES: [(Code, &str); 8] = [
    (Code::Backlog, "The primary's backlog does not show whether the session's last writes have run"),
    (Code::Reply, "The session's last writes have run, and one of its replies is lost"),
    (Code::State, "The session has a transaction or other state that was lost with its primary"),
    (Code::OldMessages, "The primary's backlog lacks the messages that the session has missed, or they are too old"),
    (Code::ManyMessages, "The session has missed more messages than the primary replays"),
    (Code::MissedMessage, "The session may have missed a message"),
    (Code::Stranger, "it is not a member of the relay's commit quorum"),
    (Code::OtherName, "it belongs to another group, whose group-name is"),
];

impl Code {
    /// The text on the wire.
    pub fn text(self) -> &'static str {
        let (_, text) = CODES.into_iter().find(|(code, _)| *code == self).expect("each code has a text");
        text
    }

    /// The code with which a refusal's text begins.
    pub(crate) fn of(refusal: &str) -> Option<Self> {
        CODES.into_iter().find(|(_, text)| refusal.starts_with(text)).map(|(code, _)| code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_released_refusals_keep_their_codes() {
        let released = [
            ("The primary's backlog does not show whether the session's last writes have run", Some(Code::Backlog)),
            ("The session's last writes have run, and one of its replies is lost", Some(Code::Reply)),
            ("The session has a transaction or other state that was lost with its primary", Some(Code::State)),
            ("it is not a member of the relay's commit quorum", Some(Code::Stranger)),
            ("it belongs to another group, whose group-name is 'cart'", Some(Code::OtherName)),
            ("The session may have missed a message", Some(Code::MissedMessage)),
            ("The primary has closed the session", None),
        ];

        for (refusal, code) in released {
            assert_eq!(Code::of(refusal), code, "{refusal}");
            if let Some(code) = code {
                assert_eq!(code.text(), refusal.trim_end_matches(" 'cart'"));
            }
        }
    }
}
