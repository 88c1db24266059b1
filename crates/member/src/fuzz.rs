//! What the fuzz target `kept_names` runs.

use crate::kept::{KeptCopy, Suffix, surplus};
use std::time::{Duration, SystemTime};

/// Each line is the end of a file's name in the data folder. The copies among them are half a day apart.
///
/// # Panics
/// If a new copy would take the name of an old one, or be removed at once.
pub fn fuzz_kept_names(data: &[u8]) {
    let mut now = SystemTime::UNIX_EPOCH;
    let mut copies: Vec<KeptCopy> = Vec::new();
    for name in String::from_utf8_lossy(data).split('\n') {
        now += Duration::from_secs(12 * 3600);
        let Some(suffix) = Suffix::parse(name) else { continue };
        assert_eq!(suffix.to_string(), name, "a removal finds the file by its suffix");
        if copies.iter().all(|copy| copy.suffix != suffix) {
            copies.push(KeptCopy { suffix, bytes: name.len() as u64, made: now });
        }
    }
    let Some(suffix) = Suffix::after(&copies, now) else { return };
    assert!(copies.iter().all(|copy| copy.suffix < suffix));
    copies.push(KeptCopy { suffix, bytes: 0, made: now });
    for max in 1..=3 {
        let removed = surplus(copies.clone(), max);
        assert_eq!(removed.len(), copies.len().saturating_sub(max));
        assert!(removed.iter().all(|copy| copy.suffix != suffix));
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/kept_names")).unwrap();
        assert!(files.map(|file| super::fuzz_kept_names(&std::fs::read(file.unwrap().path()).unwrap())).count() > 0);
    }
}
