//! Keeping in touch with the other nodes: who they are, where they are, and whether they answer.

pub mod announcer;
pub mod failure;
pub mod gossip;
pub mod held_pongs;
pub mod joining;
pub mod lookup;
pub mod rivals;
