//! The commit that `--version` shows. `main` supplies it at run time, so that a new commit rebuilds no library.

use std::sync::OnceLock;

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Records the program's commit. An empty text means that the build did not know it.
pub fn set_commit(commit: &'static str) {
    if !commit.is_empty() {
        COMMIT.get_or_init(|| commit);
    }
}

/// The first eight digits of the commit, if it is known.
pub fn commit() -> Option<&'static str> {
    COMMIT.get().copied()
}

/// Prints a line of `--version`. The commit comes last, as in `redis-cli`, so the other words keep their places.
pub fn print(line: &str) {
    match commit() {
        Some(commit) => crate::println!("{line} (git:{commit})"),
        None => crate::println!("{line}"),
    }
}
