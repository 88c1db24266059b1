//! What the fuzz targets `kept_names` and `sentinels_file` run.

use crate::kept::{KeptCopy, Suffix, surplus};
use crate::sentinels::KnownSentinels;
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

/// Reads any text as the file in which the server `a:1` remembers its sentinels.
///
/// # Panics
/// If what was read cannot be written and read again.
pub fn fuzz_sentinels_file(data: &[u8]) {
    let Some(known) = KnownSentinels::read(&String::from_utf8_lossy(data), "a:1", 0) else { return };
    // No sentinel's name ends like a line.
    if known.name().ends_with('\r') {
        return;
    }

    let text = known.write("a:1");
    let again = KnownSentinels::read(&text, "a:1", 0).expect("the server reads its own file");
    assert_eq!(again.write("a:1"), text);
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/kept_names")).unwrap();
        assert!(files.map(|file| super::fuzz_kept_names(&std::fs::read(file.unwrap().path()).unwrap())).count() > 0);
    }

    #[test]
    fn the_corpus_of_sentinels_files_runs() {
        super::fuzz_sentinels_file(include_bytes!("../../../fuzz/corpus/sentinels_file/all-lines"));
    }
}
