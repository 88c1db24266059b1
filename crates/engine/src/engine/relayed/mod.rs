//! The sessions that a relay or a proxy brings. Most of their state is with their [clients](crate::clients::sessions).

mod local_reads;
mod messages;
mod proxies;
mod sessions;

use crate::clients::ClientKey;
pub use local_reads::*;
pub use messages::*;
pub use proxies::*;
pub use sessions::*;

/// What a primary keeps for all sessions together.
#[derive(Debug, Default)]
pub struct Relayed {
    messages: MessageLog,
    /// The links that are heard again, and whose blocked commands have not been tried since. Some may be gone.
    heard_again: Vec<ClientKey>,
}
