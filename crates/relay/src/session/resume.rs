//! What a session needs in order to continue on another link, which may lead to another primary.

use crate::session::script_texts::ScriptTexts;
use crate::session::unfenced::Unfenced;
use crate::wire::doubt::LinkDoubt;
use crate::wire::scripts::{CARRIED_BYTES_MAX, SCRIPTS_MAX, Script};
use crate::wire::state::{NO_EVICT_SWITCH, State, Transaction};
use crate::wire::stream_ends::StreamEnds;
use crate::wire::tag::Tag;
use crate::wire::token::SessionToken;
use alloc::string::String;
use alloc::vec::Vec;

/// The parts of a session's state that the relay itself acts on.
#[derive(Clone, Copy, Debug)]
pub struct Standing {
    pub is_logged_in: bool,
    pub is_protected: bool,
    pub is_tracking: bool,
    pub is_resp3: bool,
    pub transaction: Transaction,
}

impl Standing {
    fn of(state: Option<&State>) -> Self {
        match state {
            Some(state) => Self {
                is_logged_in: state.is_admitted,
                is_protected: state.switches.contains(&NO_EVICT_SWITCH),
                is_tracking: state.is_tracking,
                is_resp3: state.is_resp3,
                transaction: state.transaction,
            },
            // The state cannot be decoded, because the primary runs a later release. That primary still applies its own limits.
            None => Self {
                is_logged_in: true,
                is_protected: false,
                is_tracking: false,
                is_resp3: false,
                transaction: Transaction::default(),
            },
        }
    }
}

/// The question that the next primary has to answer before any request leaves.
#[derive(Debug)]
pub struct OpenDoubt {
    pub doubt: LinkDoubt,
    /// The session's requests begin with so many bytes that the lost primary had queued.
    pub queued_len: usize,
    /// So many bytes after those may have run.
    pub unanswered_len: usize,
}

/// The part of a session that outlasts its links.
#[derive(Debug)]
pub struct Resume {
    pub token: SessionToken,
    pub(super) standing: Standing,
    /// Rule 43, as the present link has reported them.
    pub(super) stream_ends: Option<StreamEnds>,
    pub(super) doubt: Option<OpenDoubt>,
    /// The first requests were sent to a primary that was lost, and are still unanswered. They get no third try, so that
    /// a request which crashes its server does not take the whole group down.
    pub(super) is_repeating: bool,
    /// The session is a subscriber that has left its primary without a report, so it may have missed any message.
    pub(super) needs_replay: bool,
    /// The tag of the last link.
    pub(super) tag: Option<Tag>,
    /// See [`Introduction::lost`](crate::Introduction::lost).
    pub(super) lost: Option<String>,
    /// Rule 25: the last link, unless its primary is known to have ended it.
    pub(super) unfenced: Option<Unfenced>,
    /// How many handshakes in a row were given up because their trunks were silent.
    pub silent_handshakes: u32,
}

impl Resume {
    pub(super) fn new(token: SessionToken) -> Self {
        Self {
            standing: Standing::of(State::decode(&token.state).as_ref()),
            stream_ends: None,
            token,
            doubt: None,
            is_repeating: false,
            needs_replay: false,
            tag: None,
            lost: None,
            unfenced: None,
            silent_handshakes: 0,
        }
    }

    /// What the next primary has to resolve, if the first requests may have run.
    pub fn doubt(&self) -> Option<&LinkDoubt> {
        self.doubt.as_ref().map(|open| &open.doubt)
    }

    /// A primary has accepted the session, with this tag. `takes_fences` says that it follows rule 25.
    pub(super) fn note_link(&mut self, tag: Option<Tag>, takes_fences: bool) {
        self.tag = tag;
        self.unfenced = if takes_fences { tag.map(Unfenced::new) } else { None };
        self.silent_handshakes = 0;
        self.lost = None;
        self.token.heard = None;
        self.needs_replay = false;

        // Those positions were of the last link.
        self.stream_ends = None;
        self.standing.transaction.queued_from = None;
    }

    /// Rule 13: the next primary may find that a write has not run, while the lost one still has it. `FORCE` can bring
    /// that one back. So from now on the session counts as a writer, which only a successor of each primary takes.
    pub(super) fn open_doubt(&mut self, open: OpenDoubt) {
        if self.token.written == 0 {
            self.name_history(&open.doubt.history);
            self.token.written = 1;
        }
        self.doubt = Some(open);
    }

    /// The primary with this replication ID has taken the session. Until its first frame, the state names an earlier one.
    pub(super) fn name_history(&mut self, history: &str) {
        let Some(state) = State::decode(&self.token.state).filter(|state| state.history != history.as_bytes()) else {
            return;
        };

        // The offset of the watches belongs to the earlier history.
        self.set_state(State { history: history.into(), watches: None, ..state }.encode());
    }

    pub(super) fn set_state(&mut self, state: Vec<u8>) {
        let decoded = State::decode(&state);
        self.standing = Standing::of(decoded.as_ref());
        self.stream_ends = decoded.and_then(|state| state.stream_ends);
        self.token.state = state;
    }

    /// Adds a script, or notes that it is now kept. Returns false if the session has too many.
    pub(super) fn add_script(&mut self, mut script: Script, texts: &mut ScriptTexts) -> bool {
        let scripts = &mut self.token.scripts;
        if let Some(known) = scripts.iter_mut().find(|known| known.sha == script.sha) {
            known.is_kept |= script.is_kept;
            return true;
        }

        let bytes = scripts.iter().map(Script::text_len).sum::<usize>() + script.text_len();
        if scripts.len() == SCRIPTS_MAX || bytes > CARRIED_BYTES_MAX {
            return false;
        }

        texts.share(&mut script);
        scripts.push(script);
        true
    }

    /// Whether the session can continue only on a primary that replays the messages that it has missed.
    pub fn needs_replay(&self) -> bool {
        self.needs_replay
    }

    /// Whether the relay may give a handshake up and begin another. The primary may have accepted a subscriber already,
    /// and sent it messages. Those would be lost, unless the next handshake asks for a replay.
    pub fn can_repeat_handshake(&self) -> bool {
        self.token.subscriptions.is_empty() || self.needs_replay
    }

    /// Whether a primary could replay what the subscriber has missed since its last link.
    pub fn can_ask_for_replay(&self) -> bool {
        self.token.heard.is_some()
    }
}
