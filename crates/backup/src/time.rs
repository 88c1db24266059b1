//! Moments, as operators type and read them.

use jiff::Timestamp;
use jiff::civil::{self, DateTime};
use jiff::fmt::temporal::{Pieces, PiecesOffset};
use jiff::tz::TimeZone;

/// The least Unix seconds with thirteen digits, as the milliseconds of our days have.
const MILLISECONDS_MIN: i64 = 1_000_000_000_000;

/// Why a text names no moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTime {
    #[error(
        "expected '2026-03-01 12:00:03' in local time or with ' UTC', 2026-03-01T12:00:03.250Z, '10 minutes ago', or Unix seconds"
    )]
    Unreadable,
    #[error(
        "the time zone in TZ is unknown, perhaps because this system has no zone files. Add ' UTC' or an offset such as +01:00 to the time"
    )]
    UnknownLocalZone,
    #[error(
        "the time zone in brackets is unknown, perhaps because this system has no zone files. Give an offset such as +01:00 instead"
    )]
    UnknownZone,
    /// Two of the offset, the zone in brackets and ` UTC` are given, and may mean different moments.
    #[error("the time has two zones or offsets that may disagree. Leave one of them out")]
    TwoZones,
    #[error(
        "the clocks were changed then, so this local time occurs twice or never. Add ' UTC' or an offset such as +01:00"
    )]
    Ambiguous,
    /// See [`Time::looks_like_milliseconds`].
    #[error("the time looks like Unix milliseconds. Give seconds, such as 1772366403.250")]
    Milliseconds,
    #[error("the number is too large for Unix seconds. Give seconds, such as 1772366403.250")]
    TooManyDigits,
    #[error("the number looks like a date, but would count as Unix seconds. Write it as '2026-03-01 12:00:03'")]
    DateAsNumber,
    #[error("Unix seconds have no sign. To count back from now, write '10 minutes ago'")]
    Signed,
}

/// A moment, to the millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    pub unix_ms: i64,
    /// How long ago the moment is, if the text says that. The same text then names a later moment in each run.
    pub ago_ms: Option<i64>,
}

impl Time {
    /// A moment that does not depend on the present.
    pub fn at(unix_ms: i64) -> Self {
        Self { unix_ms, ago_ms: None }
    }

    /// Reads Unix seconds, a time with an offset or a zone, a local time, or a duration and `ago`. Each may have a fraction of a second.
    pub fn parse(text: &str) -> Result<Self, BadTime> {
        let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
        let unsigned = seconds.strip_prefix(['+', '-']).unwrap_or(seconds);
        if !unsigned.is_empty() && is_digits(unsigned) && is_digits(fraction) {
            return if unsigned == seconds { parse_unix(seconds, fraction) } else { Err(BadTime::Signed) };
        }
        if !text.ends_with(" ago") {
            return Ok(Self::at(parse_date(text)?.as_millisecond()));
        }

        let now = Timestamp::now();
        let time = parse_ago(text, now).ok_or(BadTime::Unreadable)?;
        Ok(Self { unix_ms: time.as_millisecond(), ago_ms: Some(now.duration_since(time).as_millis() as i64) })
    }

    /// The Unix second that it lies in.
    pub fn second(self) -> i64 {
        self.unix_ms.div_euclid(1000)
    }

    /// Whether its Unix seconds have thirteen digits, as the milliseconds of our days do.
    pub fn looks_like_milliseconds(self) -> bool {
        self.second() >= MILLISECONDS_MIN
    }
}

fn parse_ago(text: &str, now: Timestamp) -> Option<Timestamp> {
    let span = text.parse::<jiff::Span>().ok()?;
    now.checked_add(span.to_duration(jiff::SpanRelativeTo::days_are_24_hours()).ok()?).ok()
}

/// Reads the pieces one by one, because each of the library's types silently drops the pieces that it has no use for.
fn parse_date(text: &str) -> Result<Timestamp, BadTime> {
    let in_utc = text.strip_suffix(" UTC");
    let pieces = Pieces::parse(in_utc.unwrap_or(text)).map_err(|_| BadTime::Unreadable)?;
    let time = pieces.date().to_datetime(pieces.time().unwrap_or(civil::Time::midnight()));
    let zone = pieces.to_time_zone().map_err(|_| BadTime::UnknownZone);
    match (pieces.offset(), in_utc) {
        (None, None) => in_zone(time, &zone?.map_or_else(local_zone, Ok)?),
        (None, Some(_)) if pieces.time_zone_annotation().is_none() => in_zone(time, &TimeZone::UTC),
        (_, Some(_)) => Err(BadTime::TwoZones),
        (Some(offset), None) => {
            let moment = offset.to_numeric_offset().to_timestamp(time).map_err(|_| BadTime::Unreadable)?;
            // By RFC 9557, `Z` says nothing of the zone's offset. A zone that this system lacks cannot be checked, and the offset is enough.
            let differs = |zone: TimeZone| zone.to_offset(moment) != offset.to_numeric_offset();
            let is_contradicted = offset != PiecesOffset::Zulu && zone.ok().flatten().is_some_and(differs);
            if is_contradicted { Err(BadTime::TwoZones) } else { Ok(moment) }
        }
    }
}

/// A system that names no zone is in UTC. One that names an unknown zone is not.
fn local_zone() -> Result<TimeZone, BadTime> {
    match TimeZone::try_system() {
        Ok(zone) => Ok(zone),
        Err(_) if std::env::var_os("TZ").is_some_and(|name| name != "UTC" && name != "Etc/UTC") => {
            Err(BadTime::UnknownLocalZone)
        }
        Err(_) => Ok(TimeZone::UTC),
    }
}

fn in_zone(time: DateTime, zone: &TimeZone) -> Result<Timestamp, BadTime> {
    let time = zone.to_ambiguous_timestamp(time);
    if time.is_ambiguous() { Err(BadTime::Ambiguous) } else { time.unambiguous().map_err(|_| BadTime::Unreadable) }
}

/// Both arguments are digits.
fn parse_unix(seconds: &str, fraction: &str) -> Result<Time, BadTime> {
    if is_date(seconds) {
        return Err(BadTime::DateAsNumber);
    }
    let unix_ms = format!("{seconds}{fraction:0<3.3}").parse().map_err(|_| BadTime::TooManyDigits)?;
    Some(Time::at(unix_ms)).filter(|time| time.second() < 10 * MILLISECONDS_MIN).ok_or(BadTime::TooManyDigits)
}

/// Whether digits spell a day of this century, perhaps with minutes or seconds. As Unix seconds they would be in 1970 or after 8000.
fn is_date(digits: &str) -> bool {
    matches!(digits.len(), 8 | 12 | 14) && digits.starts_with("20") && digits[..8].parse::<civil::Date>().is_ok()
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
            assert_eq!(Time::parse(text).unwrap(), Time::at(unix_ms), "{text}");
        }
        for bad in ["", "yesterday", "1.-5", "1.2.3", ".5", "long ago", "1970-01-02 01:00:00+01:00 UTC"] {
            assert!(Time::parse(bad).is_err(), "{bad}");
        }
    }

    /// 2026-03-01T12:00:03Z is 20,513 days and 43,203 seconds after 1970.
    const NOON_MS: i64 = (20_513 * 86_400 + 43_203) * 1000;

    #[test]
    fn each_offset_and_zone_counts_or_is_refused() {
        let hours = |hours: i64| Ok(Time::at(NOON_MS - hours * 3_600_000));
        let mut table = vec![
            ("[+09:00]", hours(9)),
            ("[!-03:00]", hours(-3)),
            ("[UTC]", hours(0)),
            ("[+09:00][u-ca=iso8601]", hours(9)),
            ("+09:00[+09:00]", hours(9)),
            ("+09:00[Nowhere/Tokyo]", hours(9)),
            ("Z[+09:00]", hours(0)),
            ("[Nowhere/Tokyo]", Err(BadTime::UnknownZone)),
            ("+01:00[+09:00]", Err(BadTime::TwoZones)),
            ("[+09:00] UTC", Err(BadTime::TwoZones)),
            ("[Nowhere/Tokyo] UTC", Err(BadTime::TwoZones)),
            ("+09:00 UTC", Err(BadTime::TwoZones)),
            ("[+09:00][+01:00]", Err(BadTime::Unreadable)),
            (" JST", Err(BadTime::Unreadable)),
            (" PM", Err(BadTime::Unreadable)),
        ];
        if TimeZone::get("Asia/Tokyo").is_ok() {
            table.extend([("[Asia/Tokyo]", hours(9)), ("+01:00[Asia/Tokyo]", Err(BadTime::TwoZones))]);
            assert_eq!(Time::parse("2026-10-25T02:30[Europe/Berlin]"), Err(BadTime::Ambiguous));
        }
        for time in ["2026-03-01T12:00:03", "2026-03-01 12:00:03.000", "20260301T120003"] {
            for (suffix, expected) in &table {
                assert_eq!(Time::parse(&format!("{time}{suffix}")), *expected, "{time}{suffix}");
            }
        }
        assert_eq!(Time::parse("2026-03-01[+09:00]"), Ok(Time::at(NOON_MS - (43_203 + 9 * 3600) * 1000)));
    }

    #[test]
    fn a_number_that_is_not_meant_as_unix_seconds_is_refused() {
        for (text, cause) in [
            ("20260301", BadTime::DateAsNumber),
            ("202603011200", BadTime::DateAsNumber),
            ("20260301120003.250", BadTime::DateAsNumber),
            ("1772366403250000", BadTime::TooManyDigits),
            ("1772366403250000000", BadTime::TooManyDigits),
            ("99999999999999999999999", BadTime::TooManyDigits),
            ("-600", BadTime::Signed),
            ("+0.5", BadTime::Signed),
        ] {
            assert_eq!(Time::parse(text), Err(cause), "{text}");
        }
        assert_eq!(Time::parse("2026030112"), Ok(Time::at(2_026_030_112_000)), "that is a second of 2034");
        assert!(Time::parse("1772366403250").unwrap().looks_like_milliseconds());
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
        assert_eq!(in_zone("2026-10-25 02:30".parse().unwrap(), &berlin), Err(BadTime::Ambiguous));
        assert_eq!(in_zone("2026-10-25 03:30".parse().unwrap(), &berlin).ok(), "2026-10-25T02:30Z".parse().ok());
    }
}
