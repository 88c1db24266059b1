//! `maxmemory`: bytes, or a percentage of the memory that the machine or the container has.

use super::facts::Form;
use super::values::{Bytes, MaxMemoryPolicy, OptionValue, one, unit_text};
use super::{Config, OptionSpec};
use std::sync::OnceLock;

pub(super) const OPTION: &str = "maxmemory";
/// The percentage of a machine that a server's data may take if the server has that machine to itself.
pub(super) const DATA_PERCENT: u8 = 45;
/// An implied limit that the data exceeds leaves at most the machine's free memory, divided by this, for growth.
const GROWTH_DIVISOR: i64 = 4;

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
    /// No operator has chosen the limit, so it evicts no key, and gives way to existing data.
    is_implied: bool,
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

    /// Whether `group` has implied the limit.
    pub fn is_implied(self) -> bool {
        self.is_implied
    }

    /// Becomes the limit that `group` implies.
    pub fn imply(&mut self) {
        self.percent = Some(DATA_PERCENT);
        self.is_implied = true;
        self.apply_percent();
    }

    /// Raises an implied limit above data that has grown without it. The room for growth shrinks with the excess, so a
    /// group that is merely full gains none by a failover.
    pub fn make_room_for(&mut self, data_bytes: i64) {
        if !self.is_implied {
            return;
        }

        self.apply_percent();
        if self.bytes > 0 && data_bytes > self.bytes {
            let free_bytes = (self.ceiling_bytes - data_bytes).max(0);
            self.bytes = data_bytes + (data_bytes - self.bytes).min(free_bytes / GROWTH_DIVISOR);
        }
    }

    /// Why the limit would not hold, if it is a percentage of an unknown size.
    pub fn objection(self) -> Option<&'static str> {
        let is_void = self.percent.is_some() && self.bytes == 0 && !self.is_implied;
        is_void.then_some("maxmemory is a percentage, but /proc/meminfo does not tell the machine's memory. Give bytes")
    }

    /// The limit in bytes, without the room that it has made for existing data.
    pub(super) fn nominal_bytes(self) -> i64 {
        self.percent.map_or(self.bytes, |percent| self.ceiling_bytes / 100 * i64::from(percent))
    }

    fn apply_percent(&mut self) {
        self.bytes = self.nominal_bytes();
    }
}

impl Config {
    /// The policy that applies at the limit.
    #[inline]
    pub fn eviction_policy(&self) -> MaxMemoryPolicy {
        if self.maxmemory.is_implied { MaxMemoryPolicy::NoEviction } else { self.maxmemory_policy }
    }

    /// Whether this option is `maxmemory`, and `group` has implied its value.
    pub fn is_implied_limit(&self, option: &OptionSpec) -> bool {
        self.maxmemory.is_implied && option.name == OPTION
    }
}

impl OptionValue for MemoryLimit {
    const FORM: Form = Form::Other("bytes, or 1% to 100%");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        if let Some(digits) = one(words)?.strip_suffix(b"%") {
            // 0% is refused, since it could mean no memory as well as no limit.
            let percent = base::num::parse_i64(digits).filter(|percent| (1..=100).contains(percent));
            self.percent = Some(percent.ok_or("a percentage must be a whole number from 1% to 100%")? as u8);
            self.is_implied = false;
            self.set_ceiling(MEASURE.get().map_or(self.ceiling_bytes(), |measure| measure()));
            return Ok(());
        }

        let mut bytes = Bytes::<0, { i64::MAX }>(0);
        bytes.parse(words)?;
        self.bytes = bytes.get();
        self.percent = None;
        self.is_implied = false;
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
    fn only_an_implied_limit_gives_way_to_existing_data() {
        let mut limit = MemoryLimit::default();
        limit.set_ceiling(1000);
        limit.imply();
        for (data_bytes, expected) in [(100, 450), (450, 450), (460, 470), (600, 700), (1200, 1200), (0, 450)] {
            limit.make_room_for(data_bytes);
            assert_eq!(limit.get(), expected, "{data_bytes}");
        }

        limit.parse(&[b"45%"]).unwrap();
        limit.make_room_for(600);
        assert!(limit.get() == 450 && !limit.is_implied());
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
