//! Moments, as operators type and read them.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;

/// What to say about a time that [looks like milliseconds](Time::looks_like_milliseconds).
pub const USE_SECONDS: &str = "the time looks like Unix milliseconds. Give seconds, such as 1772366403.250";

const EXPECTED: &str = "expected '2026-03-01 12:00:03' in local time or with ' UTC', 2026-03-01T12:00:03.250Z, '10 minutes ago', or Unix seconds";
const UNKNOWN_ZONE: &str = "the time zone in TZ is unknown, perhaps because this system has no zone files. Add ' UTC' or an offset such as +01:00 to the time";
const AMBIGUOUS: &str =
    "the clocks were changed then, so this local time occurs twice or never. Add ' UTC' or an offset such as +01:00";

/// A moment, to the millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    pub unix_ms: i64,
}

impl Time {
    /// Reads Unix seconds, a time with an offset or in UTC, a local time, or a duration and `ago`. Each may have a fraction of a second.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if let Some(unix_ms) = parse_unix(text) {
            return Ok(Self { unix_ms });
        }
        let time = if text.ends_with(" ago") {
            parse_ago(text, Timestamp::now()).ok_or(EXPECTED)?
        } else if let Some(civil) = text.strip_suffix(" UTC") {
            in_zone(parse_civil(civil)?, &TimeZone::UTC)?
        } else if let Ok(time) = text.parse() {
            time
        } else {
            in_zone(parse_civil(text)?, &local_zone()?)?
        };
        Ok(Self { unix_ms: time.as_millisecond() })
    }

    /// The Unix second that it lies in.
    pub fn second(self) -> i64 {
        self.unix_ms.div_euclid(1000)
    }

    /// Whether its Unix seconds have thirteen digits, as the milliseconds of our days do.
    pub fn looks_like_milliseconds(self) -> bool {
        (1_000_000_000_000..10_000_000_000_000).contains(&self.second())
    }
}

fn parse_ago(text: &str, now: Timestamp) -> Option<Timestamp> {
    let span = text.parse::<jiff::Span>().ok()?;
    now.checked_add(span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?).ok()
}

/// A date and time without an offset. The library would drop an offset without a word.
fn parse_civil(text: &str) -> Result<DateTime, &'static str> {
    text.parse().ok().filter(|_| text.parse::<Timestamp>().is_err()).ok_or(EXPECTED)
}

/// A system that names no zone is in UTC. One that names an unknown zone is not.
fn local_zone() -> Result<TimeZone, &'static str> {
    match TimeZone::try_system() {
        Ok(zone) => Ok(zone),
        Err(_) if std::env::var_os("TZ").is_some_and(|name| name != "UTC" && name != "Etc/UTC") => Err(UNKNOWN_ZONE),
        Err(_) => Ok(TimeZone::UTC),
    }
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<Timestamp, &'static str> {
    let time = zone.to_ambiguous_timestamp(time);
    if time.is_ambiguous() { Err(AMBIGUOUS) } else { time.unambiguous().map_err(|_| EXPECTED) }
}

fn parse_unix(text: &str) -> Option<i64> {
    let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
    if !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let ms: i64 = format!("{fraction:0<3.3}").parse().ok()?;
    Some(seconds.parse::<i64>().ok()?.saturating_mul(1000).saturating_add(ms))
}

/// A Unix time for people, in a form that `--to` takes.
pub fn shown(unix_ms: i64) -> String {
    Timestamp::from_millisecond(unix_ms).map_or_else(|_| "an unknown time".into(), |time| format!("{time:.3}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_may_have_a_fraction_of_a_second() {
        for (text, unix_ms) in [
            ("86400", 86_400_000),
            ("86400.5", 86_400_500),
            ("86400.0129", 86_400_012),
            ("1970-01-02T00:00:00.25Z", 86_400_250),
            ("1970-01-02 01:00:00+01:00", 86_400_000),
            ("1970-01-02 00:00:00.25 UTC", 86_400_250),
        ] {
            assert_eq!(Time::parse(text).unwrap(), Time { unix_ms }, "{text}");
        }
        for bad in ["", "yesterday", "1.-5", "1.2.3", ".5", "long ago", "1970-01-02 01:00:00+01:00 UTC"] {
            assert!(Time::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_duration_counts_back_from_now() {
        let now = Timestamp::from_second(1_000_000).unwrap();
        for (text, seconds) in [("10 minutes ago", 600), ("1h 30m ago", 5400), ("2 days ago", 172_800)] {
            assert_eq!(parse_ago(text, now).unwrap().as_second(), 1_000_000 - seconds, "{text}");
        }
    }

    #[test]
    fn a_local_time_that_occurs_twice_is_refused() {
        let berlin = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        assert_eq!(in_zone("2026-10-25 02:30".parse().unwrap(), &berlin), Err(AMBIGUOUS));
        assert_eq!(in_zone("2026-10-25 03:30".parse().unwrap(), &berlin).ok(), "2026-10-25T02:30Z".parse().ok());
    }
}
