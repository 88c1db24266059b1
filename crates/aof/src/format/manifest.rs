//! The manifest: which files make up the append-only file, in which order.
//!
//! ```text
//! file appendonly.aof.7.base.rdb seq 7 type b repl-id 5f0c… repl-offset 9120
//! file appendonly.aof.6.incr.aof seq 6 type h           history: replaced, waiting for removal
//! file appendonly.aof.7.incr.aof seq 7 type i repl-id 5f0c… repl-offset 9120
//! ```
//! The format and the error texts are those of Redis 7.2, which skips unknown pairs and lines that start with `#`.

use crate::format::error::{AofError, ManifestFault, Operation};
use crate::format::record::{Position, number};
use persist::Disk;
use repl::ReplicationId;
use std::collections::BTreeSet;
use std::path::Path;

/// The longest line in bytes.
const LINE_BYTES_MAX: usize = 1024;
/// The comment that sets [`Manifest::is_outdated`].
const OUTDATED: &str = "# outdated: appendonly was off, and the new base is not finished\n";

/// One file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its name inside the directory.
    pub name: String,
    /// Its sequence number, from 1. Base files and incremental files count separately.
    pub seq: u64,
    /// The position of the data in a base file, or of the start of an incremental file.
    pub position: Option<Position>,
}

impl Entry {
    /// In the history only the name tells an incremental file from a base.
    pub(crate) fn is_increment(&self) -> bool {
        self.name.ends_with(".incr.aof")
    }
}

/// A parsed manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Manifest {
    /// The snapshot that loading starts with.
    pub base: Option<Entry>,
    /// The files of commands that follow the base, oldest first.
    pub increments: Vec<Entry>,
    /// The files that a rewrite replaced, newest first.
    pub history: Vec<Entry>,
    /// The server took writes without appending them, so the RDB file may be newer.
    pub is_outdated: bool,
}

impl Manifest {
    /// The replication offset of the data in the base, or 0 if it had none.
    pub fn base_offset(&self) -> u64 {
        self.base.as_ref().and_then(|base| base.position).map_or(0, |at| at.offset)
    }

    /// Reads and parses a manifest file.
    ///
    /// # Errors
    /// If the file is missing, unreadable or invalid.
    pub fn read(disk: &dyn Disk, path: &Path) -> Result<Self, AofError> {
        let text = disk.read(path).map_err(Operation::Read.on(path))?;
        Self::parse(&text).map_err(|(line, fault)| AofError::Manifest { path: path.to_owned(), line, fault })
    }

    pub(crate) fn parse(text: &[u8]) -> Result<Self, (usize, ManifestFault)> {
        let (mut manifest, mut names) = (Self::default(), BTreeSet::new());
        for (index, line) in text.split_inclusive(|byte| *byte == b'\n').enumerate() {
            manifest.is_outdated |= line == OUTDATED.as_bytes();
            if !line.starts_with(b"#") {
                manifest.add_line(line, &mut names).map_err(|fault| (index + 1, fault))?;
            }
        }
        if manifest.is_empty() { Err((1, ManifestFault::Empty)) } else { Ok(manifest) }
    }

    fn add_line(&mut self, line: &[u8], names: &mut BTreeSet<String>) -> Result<(), ManifestFault> {
        if line.len() > LINE_BYTES_MAX || !line.ends_with(b"\n") {
            return Err(ManifestFault::LongLine);
        }
        let (entry, role) = parse_line(line).ok_or_else(|| ManifestFault::Format(line.trim_ascii().to_vec()))?;
        if entry.name.contains(['/', '\\', '\0']) || ["", ".", ".."].contains(&entry.name.as_str()) {
            return Err(ManifestFault::Escapes(entry.name));
        }
        if !names.insert(entry.name.clone()) {
            return Err(ManifestFault::Doubled(entry.name));
        }
        match role {
            b'b' if self.base.is_some() => return Err(ManifestFault::SecondBase(entry.name)),
            b'b' => self.base = Some(entry),
            b'i' if self.increments.last().is_some_and(|last| last.seq >= entry.seq) => {
                return Err(ManifestFault::OutOfOrder(entry.name));
            }
            b'i' => self.increments.push(entry),
            b'h' => self.history.push(entry),
            _ => return Err(ManifestFault::UnknownType(entry.name)),
        }
        Ok(())
    }

    /// The files to load, in order.
    pub fn files(&self) -> impl Iterator<Item = &Entry> {
        self.base.iter().chain(&self.increments)
    }

    /// The current files, then each base in the history with the incremental files that followed it, newest first.
    pub fn generations(&self) -> Vec<Self> {
        let (mut generations, mut increments) = (vec![self.clone()], Vec::new());
        for entry in self.history.iter().cloned() {
            if entry.is_increment() {
                increments.insert(0, entry);
            } else {
                generations.push(Self {
                    base: Some(entry),
                    increments: std::mem::take(&mut increments),
                    ..Self::default()
                });
            }
        }
        generations
    }

    /// Whether it names no file to load.
    pub fn is_empty(&self) -> bool {
        self.files().next().is_none()
    }

    /// Whether it would replay a file that its base has replaced. The very first increment has no position that could
    /// show this, and one bit turns its `type h` into `type i`.
    pub(crate) fn revives_history(&self) -> bool {
        let Some(base_position) = self.base.as_ref().and_then(|base| base.position) else { return false };
        let [first, later @ ..] = &self.increments[..] else { return false };

        first.position.is_none() && later.iter().any(|entry| entry.position == Some(base_position))
    }

    pub(crate) fn lists(&self, name: &str) -> bool {
        self.files().chain(&self.history).any(|entry| entry.name == name)
    }

    pub(crate) fn text(&self) -> String {
        let mut text = String::new();
        for (entries, role) in [(self.base.as_slice(), 'b'), (&self.history, 'h'), (&self.increments, 'i')] {
            for Entry { name, seq, position } in entries {
                let is_plain = name.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"'".contains(&byte));
                let mut word = Vec::new();
                if is_plain {
                    word.extend(name.bytes())
                } else {
                    base::text::quote(name.as_bytes(), &mut word)
                }
                let position =
                    position.map_or(String::new(), |at| format!(" repl-id {} repl-offset {}", at.id, at.offset));
                text += &format!("file {} seq {seq} type {role}{position}\n", String::from_utf8_lossy(&word));
            }
        }
        if self.is_outdated { text + OUTDATED } else { text }
    }
}

fn parse_line(line: &[u8]) -> Option<(Entry, u8)> {
    let words = resp::split_args(line).ok().filter(|words| words.len().is_multiple_of(2))?;
    let value =
        |key: &str| words.chunks(2).rfind(|pair| pair[0].eq_ignore_ascii_case(key.as_bytes())).map(|pair| &pair[1][..]);
    let position =
        || Some(Position { id: ReplicationId::parse(value("repl-id")?)?, offset: number(value("repl-offset")?)? });
    let name = String::from_utf8(value("file")?.to_vec()).ok()?;
    let seq = number(value("seq")?).filter(|seq| *seq > 0)?;
    Some((Entry { name, seq, position: position() }, *value("type")?.first()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_manifest_is_written_as_it_was_read() {
        let id = "a".repeat(40);
        let text = format!(
            "file \"a b\\n\" seq 2 type b\nfile h seq 1 type h\nfile i seq 3 type i repl-id {id} repl-offset 7\n{OUTDATED}"
        );
        let manifest = Manifest::parse(text.as_bytes()).unwrap();
        assert_eq!(manifest.files().map(|entry| &entry.name).collect::<Vec<_>>(), ["a b\n", "i"]);
        assert_eq!(manifest.text(), text);
    }

    #[test]
    fn a_replaced_increment_without_a_position_is_noticed_among_the_current_ones() {
        let at = |offset| format!("repl-id {} repl-offset {offset}", "a".repeat(40));
        let revives = |role, next| {
            let text =
                format!("file b seq 2 type b {}\nfile 1 seq 1 type {role}\nfile 2 seq 2 type i {}\n", at(50), at(next));
            Manifest::parse(text.as_bytes()).unwrap().revives_history()
        };

        assert!(revives('i', 50));
        // In the last case the first increment has led from the base to the second.
        assert!(!revives('h', 50) && !revives('i', 70));
    }

    #[test]
    fn each_fault_is_reported_with_its_line_and_file() {
        use ManifestFault::*;
        for (line, expected) in [
            ("file ../x seq 9 type h\n", Escapes("../x".into())),
            ("file .. seq 9 type i\n", Escapes("..".into())),
            ("file b seq 9 type h\n", Doubled("b".into())),
            ("file x seq 9 type b\n", SecondBase("x".into())),
            ("file x seq 2 type i\n", OutOfOrder("x".into())),
            ("file x seq 9 type z\n", UnknownType("x".into())),
            ("file x type i\n", Format(b"file x type i".into())),
            ("file x seq 9 type i", LongLine),
        ] {
            let text = format!("file b seq 1 type b\n# note\nfile i seq 2 type i startoffset 5\n{line}");
            assert_eq!(Manifest::parse(text.as_bytes()), Err((4, expected)));
        }
        assert_eq!(Manifest::parse(b"file h seq 1 type h\n"), Err((1, Empty)));
    }
}
