//! `maxmemory`: bytes, or a percentage of the memory that the machine or the container has.

use super::facts::Form;
use super::values::{Bytes, OptionValue, one, unit_text};
use std::sync::OnceLock;

static MEASURE: OnceLock<fn() -> u64> = OnceLock::new();

/// Sets how the machine's memory is read whenever a percentage is set. A container's size can change while the server runs, and a replica
/// gets a shared percentage from its primary's stream, deep inside the engine.
pub fn measure_memory_with(measure: fn() -> u64) {
    MEASURE.get_or_init(|| measure);
}

/// The value of `maxmemory`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryLimit {
    bytes: i64,
    /// The bytes follow from this, if the limit was given as a percentage.
    percent: Option<u8>,
    /// What a percentage refers to. It is 0 until the server has said.
    ceiling_bytes: i64,
}

impl MemoryLimit {
    /// A limit of so many bytes.
    pub fn of_bytes(bytes: i64) -> Self {
        Self { bytes, ..Self::default() }
    }

    /// The limit in bytes, or 0 for none.
    #[inline]
    pub const fn get(self) -> i64 {
        self.bytes
    }

    /// The memory of the machine or the container, or 0 if that is unknown.
    pub fn ceiling_bytes(self) -> u64 {
        self.ceiling_bytes as u64
    }

    /// The percentage, if the limit was given as one.
    pub fn percent(self) -> Option<u8> {
        self.percent
    }

    /// The machine or the container has so much memory.
    pub fn set_ceiling(&mut self, ceiling_bytes: u64) {
        self.ceiling_bytes = i64::try_from(ceiling_bytes).unwrap_or(i64::MAX);
        self.apply_percent();
    }

    /// Why the limit would not hold, if it is a percentage of an unknown size.
    pub fn objection(self) -> Option<&'static str> {
        let is_void = self.percent.is_some() && self.bytes == 0;
        is_void.then_some("maxmemory is a percentage, but /proc/meminfo does not tell the machine's memory. Give bytes")
    }

    fn apply_percent(&mut self) {
        if let Some(percent) = self.percent {
            self.bytes = self.ceiling_bytes / 100 * i64::from(percent);
        }
    }
}

impl OptionValue for MemoryLimit {
    const FORM: Form = Form::Other("bytes, or 1% to 100%");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        if let Some(digits) = one(words)?.strip_suffix(b"%") {
            // 0% is refused, since it could mean no memory as well as no limit.
            let percent = base::num::parse_i64(digits).filter(|percent| (1..=100).contains(percent));
            self.percent = Some(percent.ok_or("a percentage must be a whole number from 1% to 100%")? as u8);
            self.set_ceiling(MEASURE.get().map_or(self.ceiling_bytes(), |measure| measure()));
            return Ok(());
        }

        let mut bytes = Bytes::<0, { i64::MAX }>(0);
        bytes.parse(words)?;
        self.bytes = bytes.get();
        self.percent = None;
        Ok(())
    }

    fn show(&self) -> String {
        self.bytes.to_string()
    }

    fn as_set(&self) -> String {
        self.percent.map_or_else(|| self.show(), |percent| format!("{percent}%"))
    }

    fn lines(&self, name: &str) -> Vec<String> {
        let value = if self.percent.is_some() { self.as_set() } else { unit_text(self.bytes) };
        vec![format!("{name} {value}")]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_percentage_shows_as_bytes_and_is_passed_on_as_it_was_given() {
        let mut limit = MemoryLimit::default();
        limit.parse(&[b"45%"]).unwrap();
        assert!(limit.objection().is_some());

        limit.set_ceiling(2000);
        assert_eq!([limit.show(), limit.as_set(), limit.lines("m").concat()], ["900", "45%", "m 45%"]);
        assert_eq!(limit.objection(), None);

        limit.parse(&[b"1kb"]).unwrap();
        assert_eq!([limit.show(), limit.as_set(), limit.lines("m").concat()], ["1024", "1024", "m 1kb"]);
        limit.parse(&[b"100%"]).unwrap();
        assert_eq!(limit.get(), 2000);
    }

    #[test]
    fn a_wrong_percentage_changes_nothing() {
        for word in ["0%", "101%", "-5%", "4.5%", "%", "45 %", "45%%", "1gb%"] {
            let mut limit = MemoryLimit::of_bytes(7);
            assert!(limit.parse(&[word.as_bytes()]).unwrap_err().contains("1% to 100%"), "{word}");
            assert_eq!(limit, MemoryLimit::of_bytes(7));
        }
    }
}
