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

use super::Core;
use crate::clients::{ClientKey, Origin};
use resp::Out;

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

impl Core {
    /// Lays down what runs now. Another frame must be taken up, or a client begun, before a command runs.
    pub(crate) fn lay_down(&mut self) -> Frame {
        self.clients.deferred.protocol = self.clients.protocol(&self.out);
        Frame {
            client: self.clients.current,
            db: self.store.db,
            out: std::mem::take(&mut self.out),
            deferred: std::mem::take(&mut self.clients.deferred),
            origin: std::mem::take(&mut self.clients.origin),
            from_primary: self.store.from_primary,
            no_touch: self.store.no_touch,
        }
    }

    /// Lays down what runs now for a command of another client. Meanwhile this one may be sent messages, which follow its reply.
    pub(crate) fn step_aside(&mut self) -> Frame {
        let mut frame = self.lay_down();
        self.clients.return_output(frame.client, &mut frame.out);
        frame
    }

    /// Resumes the request that was interrupted by [`Core::step_aside`].
    pub(crate) fn step_back(&mut self, mut frame: Frame) {
        if self.clients.get(frame.client).is_some() {
            frame.out = self.clients.take_output(frame.client);
        }
        self.take_up(frame);
    }

    /// Goes on with what was laid down.
    pub(crate) fn take_up(&mut self, frame: Frame) {
        self.clients.current = frame.client;
        self.clients.origin = frame.origin;
        self.clients.deferred = frame.deferred;
        self.out = frame.out;
        self.store.db = frame.db;
        self.store.from_primary = frame.from_primary;
        self.store.no_touch = frame.no_touch;
    }
}
