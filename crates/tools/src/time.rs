//! Moments, as operators type and read them.

use jiff::Timestamp;

/// What to say about a time that [looks like milliseconds](Time::looks_like_milliseconds).
pub const USE_SECONDS: &str = "the time looks like Unix milliseconds. Give seconds, such as 1772366403.250";

const EXPECTED: &str = "expected '2026-03-01 12:00:03' in local time, 2026-03-01T12:00:03.250Z, or Unix seconds";

/// A moment, to the millisecond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Time {
    pub unix_ms: i64,
}

impl Time {
    /// Reads Unix seconds, a time with an offset, or a local time. Each may have a fraction of a second.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        if let Some(unix_ms) = parse_unix(text) {
            return Ok(Self { unix_ms });
        }
        let local = |_| {
            Ok::<_, jiff::Error>(
                text.parse::<jiff::civil::DateTime>()?.to_zoned(jiff::tz::TimeZone::system())?.timestamp(),
            )
        };
        let time = text.parse::<Timestamp>().or_else(local).map_err(|_| EXPECTED)?;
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
        ] {
            assert_eq!(Time::parse(text).unwrap(), Time { unix_ms }, "{text}");
        }
        for bad in ["", "yesterday", "1.-5", "1.2.3", ".5"] {
            assert!(Time::parse(bad).is_err(), "{bad}");
        }
    }
}
