//! Options whose value is a set of words.

use super::Form;
use super::values::OptionValue;

/// The error text for an unknown shutdown word.
pub const SHUTDOWN_WORDS: &str =
    "argument(s) must be one of the following: default, save, nosave, now, force, failover";

/// How the server stops on a signal, in the words of SHUTDOWN.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct ShutdownMode {
    /// Do not save.
    pub nosave: bool,
    /// Save even without save points.
    pub save: bool,
    /// Do not wait for replicas.
    pub now: bool,
    /// Stop even if saving fails.
    pub force: bool,
    /// Hand the role of primary to a replica first.
    pub failover: bool,
    /// Valkey's word that keeps a voting primary of a cluster running. It has no effect outside a cluster.
    pub safe: bool,
}

impl OptionValue for ShutdownMode {
    const FORM: Form = Form::Other("`default`, or any of `save`, `nosave`, `now`, `force`, `failover`, `safe`");

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let mut mode = Self::default();
        let words: Vec<&[u8]> = words.iter().flat_map(|w| w.split(|b| *b == b' ')).filter(|w| !w.is_empty()).collect();
        if words.is_empty() {
            return Err(SHUTDOWN_WORDS.into());
        }
        for word in words {
            match word.to_ascii_lowercase().as_slice() {
                b"default" => {}
                b"nosave" => mode.nosave = true,
                b"save" => mode.save = true,
                b"now" => mode.now = true,
                b"force" => mode.force = true,
                b"safe" => mode.safe = true,
                b"failover" => mode.failover = true,
                _ => return Err(SHUTDOWN_WORDS.into()),
            }
        }
        if mode.save && mode.nosave {
            return Err("save and nosave cannot be combined".into());
        }
        if mode.now && mode.failover {
            return Err("now and failover cannot be combined: handing over takes until a replica has everything".into());
        }
        *self = mode;
        Ok(())
    }

    fn show(&self) -> String {
        let words = [
            (self.save, "save"),
            (self.nosave, "nosave"),
            (self.now, "now"),
            (self.force, "force"),
            (self.safe, "safe"),
            (self.failover, "failover"),
        ];
        let words: Vec<&str> = words.iter().filter(|(on, _)| *on).map(|(_, w)| *w).collect();
        if words.is_empty() { "default".into() } else { words.join(" ") }
    }

    fn lines(&self, name: &str) -> Vec<String> {
        vec![format!("{name} {}", self.show())]
    }

    fn takes_many(&self) -> bool {
        true
    }
}

/// Which statistics a cluster keeps for each slot: CPU time, network bytes, memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct SlotStats([bool; 3]);

impl SlotStats {
    const KINDS: [&str; 3] = ["cpu", "net", "mem"];

    /// Whether CPU time is reported.
    pub fn has_cpu(self) -> bool {
        self.0[0]
    }

    /// Whether network bytes are reported.
    pub fn has_network(self) -> bool {
        self.0[1]
    }
}

impl OptionValue for SlotStats {
    const FORM: Form = Form::Choice;

    fn parse(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let has = |name: &str| words.iter().any(|word| word.eq_ignore_ascii_case(name.as_bytes()));
        let is_known = |word: &&[u8]| Self::choices().iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()));
        if words.is_empty() || !words.iter().all(is_known) {
            return Err(format!("argument(s) must be one of the following: {}", Self::choices().join(", ")));
        }
        self.0 = Self::KINDS.map(|kind| has(kind) || has("yes"));
        Ok(())
    }

    fn show(&self) -> String {
        let kinds: Vec<&str> =
            Self::KINDS.into_iter().zip(self.0).filter(|(_, on)| *on).map(|(kind, _)| kind).collect();
        match kinds.len() {
            0 => "no".into(),
            3 => "yes".into(),
            _ => kinds.join(" "),
        }
    }

    fn takes_many(&self) -> bool {
        true
    }

    fn choices() -> Vec<&'static str> {
        ["no", "yes"].into_iter().chain(Self::KINDS).collect()
    }
}
