//! What scripts and functions declare of themselves: `#!lua flags=no-writes`.

use crate::error::{Error, Result};
use script::FLAGS;
use spec::Flags;

/// The flags of one script or function: a bit for each of [`FLAGS`], in their order.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Declared(u8);

impl Declared {
    /// It writes nothing.
    pub const NO_WRITES: Self = Self(1);
    /// It runs when memory is short, and may use more.
    pub const ALLOW_OOM: Self = Self(1 << 1);
    /// It runs on a replica that has lost its primary.
    pub const ALLOW_STALE: Self = Self(1 << 2);
    /// It does not run in cluster mode.
    pub const NO_CLUSTER: Self = Self(1 << 3);
    /// In cluster mode it may use keys of several slots of one node.
    pub const ALLOW_CROSS_SLOT_KEYS: Self = Self(1 << 4);

    /// Whether a flag is declared.
    pub fn has(self, flag: Self) -> bool {
        self.0 & flag.0 != 0
    }

    /// The flags with these names.
    pub fn from_names<'a>(names: impl Iterator<Item = &'a [u8]>) -> Option<Self> {
        let flag = |name: &[u8]| FLAGS.iter().position(|known| known.as_bytes() == name);
        names.map(flag).try_fold(0, |all, flag| Some(all | 1 << flag?)).map(Self)
    }

    /// The names of the flags that are declared.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        FLAGS.iter().enumerate().filter(move |(i, _)| self.has(Self(1 << i))).map(|(_, name)| *name)
    }

    /// What a command that runs such code wants to do.
    pub fn flags(self, command: Flags) -> Flags {
        let mut flags = command.0 & !(Flags::STALE | Flags::DENYOOM | Flags::WRITE | Flags::MAY_REPLICATE).0;
        let mut add = |yes: bool, flag: Flags| flags |= if yes { flag.0 } else { 0 };
        add(!self.has(Self::NO_WRITES), Flags::WRITE);
        add(!self.has(Self::NO_WRITES) && !self.has(Self::ALLOW_OOM), Flags::DENYOOM);
        add(self.has(Self::ALLOW_STALE), Flags::STALE);
        Flags(flags)
    }

    /// What the first line of a script declares, and the code from that line's end on, so that lines keep their numbers. A script
    /// without such a line declares nothing.
    pub fn of_script(body: &[u8]) -> Result<(Option<Self>, &[u8])> {
        if !body.starts_with(b"#!") {
            return Ok((None, body));
        }
        let Some(end) = body.iter().position(|b| *b == b'\n') else {
            return Err(Error::fixed("ERR Invalid script shebang"));
        };
        let words = resp::split_args(&body[..end]).unwrap_or_default();
        let Some((engine, options)) = words.split_first() else {
            return Err(Error::fixed("ERR Invalid engine in script shebang"));
        };
        if engine != b"#!lua" {
            return Err(Error::quoting("ERR Unexpected engine in script shebang: ", engine, ""));
        }
        let mut declared = Self::default();
        for option in options {
            let Some(names) = option.strip_prefix(b"flags=") else {
                return Err(Error::quoting("ERR Unknown lua shebang option: ", option, ""));
            };
            for name in names.split(|b| *b == b',').filter(|_| !names.is_empty()) {
                let flag = Self::from_names(std::iter::once(name))
                    .ok_or_else(|| Error::quoting("ERR Unexpected flag in script shebang: ", name, ""))?;
                declared.0 |= flag.0;
            }
        }
        Ok((Some(declared), &body[end..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_declares_flags() {
        let declared = |body: &str| {
            let found = Declared::of_script(body.as_bytes()).map(|(declared, _)| declared);
            found.map_err(|error| error.to_string())
        };
        assert_eq!(declared("return 1"), Ok(None));
        assert_eq!(declared("#!lua\nreturn 1"), Ok(Some(Declared::default())));
        assert_eq!(declared("#!lua flags=\nreturn 1"), Ok(Some(Declared::default())));
        let flags = declared("#!lua flags=no-writes,allow-stale\n").unwrap().unwrap();
        assert_eq!(flags.names().collect::<Vec<_>>(), ["no-writes", "allow-stale"]);
        assert_eq!(declared("#!lua"), Err("ERR Invalid script shebang".into()));
        assert_eq!(declared("#!not-lua\n"), Err("ERR Unexpected engine in script shebang: #!not-lua".into()));
        assert_eq!(declared("#!lua bad=1\n"), Err("ERR Unknown lua shebang option: bad=1".into()));
        assert_eq!(declared("#!lua flags=bad\n"), Err("ERR Unexpected flag in script shebang: bad".into()));
    }
}
