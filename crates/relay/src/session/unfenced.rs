//! Rule 25: a session's last link, which the primary may still have.

use crate::wire::tag::Tag;

/// A session's last link, as long as the primary may have it.
#[derive(Clone, Copy, Debug)]
pub struct Unfenced {
    pub tag: Tag,
    /// The link has taken a request that may still run.
    pub has_open_request: bool,
}

impl Unfenced {
    pub fn new(tag: Tag) -> Self {
        Self { tag, has_open_request: false }
    }
}
