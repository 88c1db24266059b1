//! Whose command runs, and from where.
//!
//! Commands run inside others: a transaction's inside `EXEC`, a script's inside `EVAL`, a waiting client's command inside the one
//! that served it. The engine keeps what belongs to the innermost one in fields of its own, which handlers use; what belongs to
//! the ones around it is in a [`Frame`] each, taken and given back here and nowhere else.
//!
//! ```text
//! EXEC ─► EVAL ─► SET         engine: client, database, output, origin of SET
//!   │       └ Frame           the output of EXEC, the database of the caller
//! ```

use crate::clients::ClientKey;
use crate::engine::Engine;
use resp::{Out, Protocol};

/// Where a command comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Origin {
    /// A client sent it and waits for its reply.
    #[default]
    Client,
    /// EXEC runs it.
    Transaction,
    /// A script or a function calls it.
    Script,
}

impl Origin {
    /// Whether the command is one step of a larger one: it may not wait, and its reply is part of another.
    #[inline]
    pub fn is_nested(self) -> bool {
        self != Self::Client
    }
}

/// What the engine was in the middle of when it turned to something else.
#[derive(Debug)]
pub(crate) struct Frame {
    client: ClientKey,
    db: usize,
    out: Out,
    deferred: Out,
    origin: Origin,
    from_primary: bool,
    no_touch: bool,
}

impl Frame {
    /// The frame of a command that runs inside this one.
    pub(crate) fn nested(&self, origin: Origin, out: Out) -> Self {
        let deferred = Out::new(self.deferred.protocol);
        let Self { client, db, from_primary, no_touch, .. } = *self;
        Self { client, db, out, deferred, origin, from_primary, no_touch }
    }

    /// Where the command in this frame comes from.
    pub(crate) fn origin(&self) -> Origin {
        self.origin
    }

    /// Takes the output out of the frame; it must be in its place again when the frame is taken up.
    pub(crate) fn take_out(&mut self) -> Out {
        std::mem::take(&mut self.out)
    }
}

impl Engine {
    /// Lays down what runs now. Another frame must be taken up, or a client begun, before a command runs.
    pub(crate) fn lay_down(&mut self) -> Frame {
        self.deferred.protocol = self.client_protocol();
        Frame {
            client: self.current,
            db: self.store.db,
            out: std::mem::take(&mut self.out),
            deferred: std::mem::take(&mut self.deferred),
            origin: std::mem::take(&mut self.origin),
            from_primary: self.store.from_primary,
            no_touch: self.store.no_touch,
        }
    }

    /// Lays down what runs now for a command of another client. Meanwhile this one may be sent messages, which follow its reply.
    pub(crate) fn step_aside(&mut self) -> Frame {
        let mut frame = self.lay_down();
        if let Some(client) = self.clients.get_mut(frame.client) {
            client.out = frame.take_out();
            self.client_memory.note_buffers(frame.client, client);
        }
        frame
    }

    /// Goes on after [`Engine::step_aside`].
    pub(crate) fn step_back(&mut self, mut frame: Frame) {
        if let Some(client) = self.clients.get_mut(frame.client) {
            frame.out = std::mem::take(&mut client.out);
        }
        self.take_up(frame);
    }

    /// What the running client speaks. A script has replies in a protocol of its own.
    pub(crate) fn client_protocol(&self) -> Protocol {
        if self.origin == Origin::Script { self.deferred.protocol } else { self.out.protocol }
    }

    /// Goes on with what was laid down.
    pub(crate) fn take_up(&mut self, frame: Frame) {
        let Frame { client, db, out, deferred, origin, from_primary, no_touch } = frame;
        (self.current, self.origin, self.out, self.deferred) = (client, origin, out, deferred);
        (self.store.db, self.store.from_primary, self.store.no_touch) = (db, from_primary, no_touch);
    }
}
