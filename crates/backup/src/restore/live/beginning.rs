//! Decides how a run begins: anew, or where an interrupted run of the same command has stopped.

use super::contents;
use super::lock;
use super::marker::{FoundMarker, Marker, Unfinished};
use super::target::Target;
use crate::archive::recover::Pin;
use crate::restore::arguments::Options;
use crate::restore::error::RestoreError;
use crate::restore::error::live::LiveError;
use crate::restore::source::{Source, Version};
use crate::time::Time;

/// What happens to the data that the target has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// The target has no data that the restore covers.
    Fill,
    /// An interrupted run has written the target's data, which is overwritten.
    Repeat,
    /// The target's data is deleted.
    Replace,
}

pub enum Beginning {
    /// The source is to be written.
    Write(Source, Mode),
    /// An interrupted run has written all data. Applications may have used it since, so it must not be written again.
    Release,
}

/// Reads the marker, and opens the source. If an interrupted run has chosen the moment, the `options` name it afterwards.
pub fn decide(target: &mut Target, marker: &Marker, options: &mut Options) -> Result<Beginning, RestoreError> {
    let Some(found) = marker.read(target)? else { return begin_anew(target, options) };
    let earlier = found.restore;

    // Behind the lock no client has written, however long ago the restore stopped.
    let is_abandoned = found.is_abandoned() && !lock::is_held(target);
    if earlier.is_written && (lock::is_found(target) || !is_abandoned) {
        return Ok(Beginning::Release);
    }
    // Whoever has lifted the lock has let applications write, and the old moment must not undo that unasked.
    let is_given_up = options.pattern().is_none() && !options.no_lock && lock::is_lacking(target);
    if is_abandoned || (is_given_up && options.replace) {
        refuse_abandoned(found, marker, options)?;
    }

    if !options.replace && earlier.replaces {
        return Err(LiveError::ReplaceUnfinished.into());
    }
    if !options.replace && is_given_up {
        return Err(LiveError::Unguarded.into());
    }

    let mode = if options.replace { Mode::Replace } else { Mode::Repeat };
    Ok(Beginning::Write(reopen(earlier, marker, options)?, mode))
}

fn begin_anew(target: &mut Target, options: &Options) -> Result<Beginning, RestoreError> {
    if let Some(to) = options.to.filter(|to| to.ago_ms.is_some() && lock::is_found(target)) {
        return Err(LiveError::UnknownMoment(Pin::Time(to.unix_ms).to_string()).into());
    }

    let source = Source::open(options)?;
    if options.replace {
        return Ok(Beginning::Write(source, Mode::Replace));
    }
    contents::require_none(target, options.pattern())?;
    Ok(Beginning::Write(source, Mode::Fill))
}

/// An old marker must not decide which data replaces what clients have written since.
fn refuse_abandoned(found: FoundMarker, marker: &Marker, options: &Options) -> Result<(), RestoreError> {
    let Unfinished { version, to_ms, .. } = found.restore;
    let pin = match version {
        Version::Moment(pin) => Some(pin),
        Version::Bytes(_) => to_ms.map(Pin::Time),
    };

    // With `--replace` the marker only chooses the moment.
    let has_no_effect =
        options.replace && to_ms.is_none() && (pin.is_none() || Source::open(options)?.version()? == version);
    if has_no_effect { Ok(()) } else { Err(LiveError::Abandoned(marker.name(), pin).into()) }
}

/// Opens the source at the moment of the earlier run.
fn reopen(earlier: Unfinished, marker: &Marker, options: &mut Options) -> Result<Source, RestoreError> {
    let announce =
        |pin: Pin| println!("The target has an unfinished restore, so this one takes the same moment: {pin}");
    if let (Some(to), Some(unix_ms)) = (&mut options.to, earlier.to_ms) {
        *to = Time { unix_ms, ..*to };
    }

    let Version::Moment(pin) = earlier.version else {
        if let Some(to_ms) = earlier.to_ms {
            announce(Pin::Time(to_ms));
        }
        let source = Source::open(options)?;
        let may_continue = options.replace || source.version()? == earlier.version;
        return if may_continue { Ok(source) } else { Err(LiveError::SourceChanged.into()) };
    };

    // The archive has grown since. If it is the target's own, its latest moment has the unfinished restore.
    announce(pin);
    options.latest = true;
    Source::archive_at(pin, options).inspect_err(|_| {
        eprintln!("That moment cannot be restored now. Choose another with --to or --before, and use --replace.");
        eprintln!("The key {} ties this command to that moment.", marker.name());
    })
}
