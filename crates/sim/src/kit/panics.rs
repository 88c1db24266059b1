//! A failed assertion is a finding like any other, which needs its seed and its smallest plan.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Once;

thread_local! {
    static IS_CATCHING: Cell<bool> = const { Cell::new(false) };
    /// The file and the line of the panic that is being caught.
    static LOCATION: Cell<Option<String>> = const { Cell::new(None) };
}

/// Calls `run`. A panic is not printed, and becomes an error with its message and its location.
pub fn catch<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let usual = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            if IS_CATCHING.get() {
                LOCATION.set(panic.location().map(ToString::to_string));
            } else {
                usual(panic);
            }
        }));
    });

    let was_catching = IS_CATCHING.replace(true);
    let result = catch_unwind(AssertUnwindSafe(run));
    IS_CATCHING.set(was_catching);

    result.map_err(|panic| {
        let message = match panic.downcast_ref::<String>() {
            Some(message) => message,
            None => panic.downcast_ref::<&str>().copied().unwrap_or_default(),
        };
        let location = LOCATION.take().unwrap_or_else(|| "another thread".into());
        format!("a panic in {location}: {message}")
    })
}
