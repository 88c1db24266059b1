//! Whether the listed files lead to the data. The diagram in `mod.rs` has the transitions.

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Off,
    /// The listed files do not lead to the current data.
    Starting { was_off: bool },
    /// The listed files hold everything up to `written`.
    On,
}
