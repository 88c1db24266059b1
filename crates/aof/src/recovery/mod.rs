//! What a start does with the files: it replays them, sets damaged ones aside, and rolls an uncommitted end back.

pub(crate) mod damage;
pub(crate) mod rollback;
pub(crate) mod start;
