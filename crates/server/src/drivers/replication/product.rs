//! Asks whether the primary is another product, after a partial resync of a replica that has shared users or options.
//!
//! The stream does not show that a Redis or Valkey server has taken over from a primary that shared users or options. The replica would
//! keep refusing changes of users, and refer clients to a primary that does not replicate such changes.

use super::WorkerEvent;
use super::renewal::{ReloginMethod, Renewal, try_login};
use crate::dispatch::Context;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use shared::Kind;

/// The answer to whether the primary is another product. `is_other` is `None` if the primary has not answered.
pub struct Finding {
    link: u64,
    is_other: Option<bool>,
}

/// The state of the product check for the current link.
#[derive(Default)]
pub(super) struct Product {
    /// Counts the links, so that a late answer about an earlier one is ignored.
    link: u64,
    /// The question has yet to be asked, or asked again.
    is_due: bool,
}

impl Product {
    /// A link begins to stream. Only a partial resync needs the check: after a full sync the data shows what the primary shares.
    pub fn reset(&mut self, cx: &mut Context, is_partial: bool) {
        (self.link, self.is_due) = (self.link + 1, is_partial);
        cx.engine.sharing.set_follows_other_product(false);
    }

    /// Asks the primary on a separate connection, if the check is due.
    pub fn ask(&mut self, cx: &Context, threads: &LoopHandle<WorkerEvent>, renewal: &Renewal) {
        let config = cx.engine.config();
        let table = cx.engine.sharing.table();
        let refuses_changes =
            config.replicate_acl && table.shares(&Kind::User) || config.replicate_config && table.shares(&Kind::Option);
        let (Some(address), Some((host, _))) = (renewal.address, cx.membership.primary()) else { return };
        if !self.is_due || !refuses_changes || !cx.membership.is_linked() {
            return;
        }
        self.is_due = false;
        let (link, mut request) = (self.link, Vec::new());
        if let Some(login) = &renewal.login {
            login.encode(&mut request);
        }
        let connector = cx.encryption.connector(config).map(|all| all.for_host(host));
        let work = move |handle: &LoopHandle<_>| {
            let is_other =
                try_login(address, connector, &request).ok().map(|method| matches!(method, ReloginMethod::Reconnect));
            handle.send(WorkerEvent::ProductFound(Finding { link, is_other }))
        };
        worker::start("rk-product", threads.clone(), work, move |_| {
            vec![WorkerEvent::ProductFound(Finding { link, is_other: None })]
        });
    }

    /// Takes the primary's answer.
    pub fn found(&mut self, cx: &mut Context, Finding { link, is_other }: Finding) {
        if link != self.link {
            return;
        }
        self.is_due = is_other.is_none();
        if is_other == Some(true) {
            log!(Notice, "The MASTER shares no users or options, so this replica takes changes of them itself");
            cx.engine.sharing.set_follows_other_product(true);
        }
    }
}
