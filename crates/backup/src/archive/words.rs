//! Times, durations and holes, as operators type and read them.

use crate::time::{BadTime, Time};
use archive::Name;
use archive::catalog::Hole;
use archive::name::short;
use archive::note::Unknown;

pub use crate::time::shown as time;
pub use client::tool::counted as count;

/// A duration in its two largest units.
pub fn duration(ms: i64) -> String {
    match ms / 1000 {
        ..60 => format!("{:.1} s", ms as f64 / 1000.0),
        s @ ..3600 => format!("{} min {} s", s / 60, s % 60),
        s @ ..86_400 => format!("{} h {} min", s / 3600, s / 60 % 60),
        s => format!("{} d {} h", s / 86_400, s / 3600 % 24),
    }
}

/// A duration with the whole names of its units, because `6m` could be taken for months.
pub fn spelled(ms: i64) -> String {
    let (mut seconds, mut parts) = (ms as usize / 1000, Vec::new());
    for (unit, noun) in [(86_400, "day"), (3600, "hour"), (60, "minute"), (1, "second")] {
        if seconds >= unit {
            parts.push(count(seconds / unit, noun));
        }
        seconds %= unit;
    }
    parts.join(" ")
}

/// Names a missing object by its neighbours, because nothing else records its name.
pub fn hole(hole: &Hole) -> String {
    let (before, id) = (Name::Segment(hole.before), short(&hole.before.id));
    match hole.after {
        Some(after) => format!(
            "the segment with bytes {} to {} of chain {id} is missing, between {} and {before}",
            after.end,
            hole.before.start,
            Name::Segment(after)
        ),
        None => format!(
            "the base or segment of chain {id} that leads to offset {} is missing, before {before}",
            hole.before.start
        ),
    }
}

/// What a command means for a restore that does not know it.
pub fn unknown_command(unknown: &Unknown) -> String {
    format!(
        "at {} the chain {} has a command that Rekindle does not know. If the server has renamed it, the moments until the next base need --rename-command COMMAND NEW",
        time(unknown.at_ms),
        short(&unknown.position.id)
    )
}

/// Bytes in double quotes. Printable UTF-8 stays text, and all else is escaped, also marks that change the direction of writing.
pub fn quote_text(bytes: &[u8], out: &mut Vec<u8>) {
    let escape = |bytes: &[u8], out: &mut Vec<u8>| {
        let start = out.len();
        base::text::quote(bytes, out);
        out.pop();
        out.remove(start);
    };
    if bytes.is_ascii() {
        return base::text::quote(bytes, out);
    }
    out.push(b'"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            let mut buffer = [0; 4];
            let encoded = c.encode_utf8(&mut buffer).as_bytes();
            // The standard library knows what is printable, and accepts a combining mark only after a letter.
            if !c.is_ascii() && format!("a{c}").escape_debug().count() == 2 {
                out.extend_from_slice(encoded);
            } else {
                escape(encoded, out);
            }
        }
        escape(chunk.invalid(), out);
    }
    out.push(b'"');
}

/// Unix milliseconds of a time with a zone, a local time, or Unix seconds.
pub fn parse_time(text: &str) -> Result<i64, BadTime> {
    let time = Time::parse(text)?;
    if time.looks_like_milliseconds() { Err(BadTime::Milliseconds) } else { Ok(time.unix_ms) }
}

/// As [`parse_time`], but a time without a fraction means the end of its second.
pub fn parse_end_time(text: &str) -> Result<i64, BadTime> {
    Ok(parse_time(text)?.saturating_add(if text.contains(['.', ',']) { 0 } else { 999 }))
}

/// Milliseconds of a duration of at least a second, such as `7d`.
pub fn parse_duration(text: &str) -> Result<i64, &'static str> {
    let span = text.parse::<jiff::Span>().ok();
    let duration = span.and_then(|span| span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok());
    let ms = duration.and_then(|duration| i64::try_from(duration.as_millis()).ok());
    ms.filter(|ms| *ms >= 1000).ok_or("expected a second or more, with a unit: 30s, 15m, 12h, 7d or 4w")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_need_a_unit_and_a_day_has_24_hours() {
        for (text, ms) in
            [("30s", 30_000), ("15m", 900_000), ("1h 30m", 5_400_000), ("7d", 604_800_000), ("1w", 604_800_000)]
        {
            assert_eq!(parse_duration(text), Ok(ms), "{text}");
        }
        for text in ["", "7", "0s", "-1d", "1 month", "10ms"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_printed_time_is_read_back_and_a_whole_second_ends_with_its_last_millisecond() {
        assert_eq!(time(1_000_000_000_050), "2001-09-09T01:46:40.050Z");
        assert_eq!(parse_end_time("2001-09-09T01:46:40.050Z").unwrap(), 1_000_000_000_050);
        assert_eq!(parse_end_time("1000000000").unwrap(), 1_000_000_000_999);
        assert_eq!(parse_end_time("1000000000.25").unwrap(), 1_000_000_000_250);
    }
}
