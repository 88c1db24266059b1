//! The one clock of the archiver's threads. It logs when the system's clock jumps.

use super::hub::{lock, say};
use crate::archive::now_ms;
use crate::archive::words::duration;
use archive::{Clock, Now};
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

/// An earlier run was last active at this time.
pub fn resume_from(last_ms: i64) {
    lock(&STATE).clock.resume_from(last_ms);
}

/// The time before which moments have expired.
pub fn horizon_ms(keep_ms: i64) -> i64 {
    now();
    lock(&STATE).clock.horizon_ms(keep_ms)
}
