//! SAVE, BGSAVE, BGREWRITEAOF, LASTSAVE, SHUTDOWN.

use crate::os::log::log;
use crate::os::worker::Reserved;
use crate::services::Services;
use engine::commands::options::is;
use engine::engine::{Action, Engine};
use engine::error::{self, Error, Result};
use member::{Event, StopEvent};
use options::values::ShutdownMode;
use resp::Args;

/// SAVE: blocks the event loop, as the command requires.
pub fn save(services: &mut Services, e: &mut Engine) -> Result {
    if services.persistence.saving.running_since_ms().is_some() {
        return Err(Error::fixed("ERR Background save already in progress"));
    }
    services
        .persistence
        .saving
        .save_now(e, &mut services.membership)
        .map_err(|error| Error::new(format!("ERR {error}")))?;
    e.core.out().ok();
    Ok(())
}

/// `BGSAVE [SCHEDULE]`. The snapshot is taken before the reply, so the next request of a pipeline cannot change what is saved.
pub fn bgsave(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    if a.len() == 2 && is(&a[1], "CANCEL") {
        return cancel_bgsave(services, e);
    }
    // SCHEDULE makes Redis wait for a rewrite of the append-only file. Here both run at once.
    if !(a.len() == 1 || (a.len() == 2 && is(&a[1], "SCHEDULE"))) {
        return Err(error::SYNTAX);
    }
    if services.persistence.saving.running_since_ms().is_some() {
        return Err(Error::fixed("ERR Background save already in progress"));
    }
    // A file must not contain half of a transaction.
    if e.core.is_nested() || e.core.script_suspended() || services.membership.loading().awaits_data() {
        e.core.defer(Action::Save);
        e.core.out().simple("Background saving scheduled");
        return Ok(());
    }
    let thread = Reserved::new("rk-save").map_err(|error| {
        log!(Warning, "Can't save in background: {error}");
        services.persistence.saving.could_not_start(e, &mut services.membership);
        Error::new(format!("ERR Can't save in background: no thread can be started: {error}"))
    })?;
    // A FLUSHALL in this batch must write its empty file before its reply, so it cannot rely on a save that can be
    // cancelled.
    if e.actions().iter().any(|action| matches!(action, Action::Flushed))
        && !e.config().save.0.is_empty()
        && !e.core.has_data()
    {
        // The error is logged.
        let _ = services.persistence.saving.save_now(e, &mut services.membership);
    }
    services.persistence.saving.start(e, &mut services.membership, Some(thread));
    e.core.out().simple("Background saving started");
    Ok(())
}

/// BGSAVE CANCEL, from Valkey 8.1. A save that is already replacing the file counts as finished.
fn cancel_bgsave(services: &mut Services, e: &mut Engine) -> Result {
    if e.actions().iter().any(|action| matches!(action, Action::Save)) {
        e.core.withdraw(&Action::Save);
        e.core.out().simple("Scheduled background saving cancelled");
        return Ok(());
    }
    if services.persistence.saving.running_since_ms().is_none()
        || !services.persistence.saving.cancel_and_log(e, &mut services.membership)
    {
        return Err(Error::fixed("ERR Background saving is currently not in progress or scheduled"));
    }
    e.core.out().simple("Background saving cancelled");
    Ok(())
}

/// BGREWRITEAOF.
pub fn bgrewriteaof(services: &mut Services, e: &mut Engine) -> Result {
    if services.membership.aof().is_rewriting() {
        return Err(Error::fixed("ERR Background append only file rewriting already in progress"));
    }
    services.membership.handle(e, Event::Rewrite);
    let state = if e.core.is_nested() { "scheduled" } else { "started" };
    e.core.out().simple(&format!("Background append only file rewriting {state}"));
    Ok(())
}

/// LASTSAVE.
pub fn lastsave(services: &mut Services, e: &mut Engine) -> Result {
    e.core.out().int(services.persistence.saving.last_save_s);
    Ok(())
}

/// `SHUTDOWN [NOSAVE|SAVE] [NOW] [FORCE] [ABORT]`.
pub fn shutdown(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let (mut mode, mut abort) = (ShutdownMode::default(), false);
    for word in a.iter_from(1) {
        match () {
            () if is(word, "NOSAVE") => mode.nosave = true,
            () if is(word, "SAVE") => mode.save = true,
            () if is(word, "NOW") => mode.now = true,
            () if is(word, "FORCE") => mode.force = true,
            () if is(word, "ABORT") => abort = true,
            () => return Err(error::SYNTAX),
        }
    }
    if (abort && a.len() > 2) || (mode.nosave && mode.save) {
        return Err(error::SYNTAX);
    }
    if abort {
        if services.membership.stop_deadline_ms().is_none() {
            return Err(Error::fixed("ERR No shutdown in progress."));
        }
        log!(Warning, "Shutdown manually aborted.");
        services.membership.handle(e, Event::Stop(StopEvent::Abort));
        fail_shutdown(e);
        e.core.out().ok();
        return Ok(());
    }
    if !mode.nosave
        && let Some(busy) = e.busy()
    {
        return Err(busy);
    }
    if e.core.is_nested() {
        return Err(Error::fixed("ERR Can not execute SHUTDOWN inside a transaction"));
    }
    e.core.block_for_shutdown(a);
    e.core.defer(Action::Stop(mode));
    Ok(())
}

/// The server keeps running, so the clients that wait in `SHUTDOWN` get an error.
pub fn fail_shutdown(e: &mut Engine) {
    let error = Error::fixed("ERR Errors trying to SHUTDOWN. Check logs.");
    for key in e.blocking().clients_in_shutdown() {
        e.core.unblock_with(key, Some(&error));
    }
}
