//! The one clock of the archiver's threads. It logs when the system's clock jumps.

use super::hub::{lock, say};
use crate::archive::now_ms;
use crate::archive::words::duration;
use archive::catalog::Catalog;
use archive::note::Notes;
use archive::{Clock, Now, Skips};
use std::sync::{LazyLock, Mutex};
use std::time::Instant;

struct State {
    clock: Clock,
    origin: Instant,
    was_true: bool,
}

static STATE: LazyLock<Mutex<State>> =
    LazyLock::new(|| Mutex::new(State { clock: Clock::new(now_ms(), 0), origin: Instant::now(), was_true: true }));

pub fn now() -> Now {
    let mut state = lock(&STATE);
    let (system_ms, steady_ms) = (now_ms(), state.origin.elapsed().as_millis() as i64);
    let now = state.clock.read(system_ms, steady_ms);
    match (std::mem::replace(&mut state.was_true, now.agrees_with_system), now.agrees_with_system) {
        (true, false) => say(format_args!(
            "Warning: the system's clock has jumped {} by {}. Writes are still stored, but no moment is offered and retention pauses until the archive's time has met that clock",
            if system_ms > now.ms { "ahead" } else { "back" },
            duration((system_ms - now.ms).abs())
        )),
        (false, true) => say(format_args!("The archive's time agrees with the system's clock again")),
        (true, true) | (false, false) => {}
    }
    now
}

/// Continues the time of the earlier runs.
pub fn resume_from(notes: &Notes, catalog: &Catalog) {
    let last_ms = notes.last_active_ms(catalog, now().ms);
    lock(&STATE).clock.resume_from(last_ms, notes.skips());
}

/// The stretches of time that have not aged any moment yet.
pub fn skips() -> Skips {
    lock(&STATE).clock.skips().clone()
}

/// The time before which moments have expired.
pub fn horizon_ms(keep_ms: i64) -> i64 {
    now();
    lock(&STATE).clock.horizon_ms(keep_ms)
}
