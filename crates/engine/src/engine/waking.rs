//! Serving the blocked clients whose keys have got something. Their commands run again, so this is a part of the dispatcher.

use crate::clients::{ClientFlags, ClientKey};
use crate::engine::Engine;
use crate::engine::host::Host;
use crate::table::request::Request;

impl Engine {
    /// Ends each wait whose time is up.
    pub fn end_waits(&mut self) {
        self.cluster.end_overdue_succession(&mut self.core);
        self.core.end_timed_out_waits();
    }

    /// Runs the commands of waiting clients whose keys have got something.
    #[cold]
    pub fn serve_blocked(&mut self, host: &mut dyn Host) {
        self.core.catch_up_time();
        // Serving one client may make another key ready (BLMOVE), hence the outer loop.
        while self.core.store.has_ready() {
            for (db, name) in self.core.store.take_ready() {
                let mut last = None;
                while let Some((waiter, key)) = self.core.store.next_to_wake(db, &name, last) {
                    last = Some(waiter);
                    if !self.core.clients[key].flags.any(ClientFlags::UNHEARD)
                        && !self.cluster.passes_over(&self.core, key)
                    {
                        self.retry(host, key);
                    }
                }
            }
        }
    }

    fn retry(&mut self, host: &mut dyn Host, key: ClientKey) {
        let outer = self.core.step_aside();
        let (request, db, outer_retry) = self.core.blocking.begin_retry(key);
        self.core.begin(key);
        self.core.store.db = db;
        let args = request.args();
        // Its user may have lost the right since.
        let request = self.core.resolve(&args).map(|command| Request::new(command, &args));
        if let Ok(request) = request.as_ref()
            && self.refuse_without_right(request).is_none()
        {
            // `MIGRATE` may have taken its keys, which is what wakes a reader of a group.
            match self
                .core
                .is_cluster()
                .then(|| self.cluster.redirect_for(&self.core, request, request.command.flags))
                .flatten()
            {
                Some(error) => _ = self.refuse(Some(request.command), error),
                None => self.call_again(host, request),
            }
        }
        let served = self.core.blocking.end_retry(outer_retry);
        self.core.end();
        if served {
            self.core.clients.note_output(key);
            self.core.end_wait(key);
        }
        self.core.step_back(outer);
    }
}
