//! Gives the program its commit as `REKINDLE_COMMIT`, which is empty without a repository or without `git`.
//!
//! Only this package reads the variable, so a new commit rebuilds no library.

use std::path::{Path, PathBuf};
use std::process::Command;

/// As many digits as `redis-server --version` has.
const DIGITS: usize = 8;

fn main() {
    // Without any such line, Cargo would run this script after a change of any file.
    watch(Path::new("build.rs"));
    watch_head();

    let commit = git(&["rev-parse", "--verify", "HEAD"]).unwrap_or_default();
    println!("cargo::rustc-env=REKINDLE_COMMIT={}", commit.get(..DIGITS).unwrap_or_default());
}

/// Asks this package's own repository. Unpacked sources may lie inside another one, whose commit would be wrong.
fn git(args: &[&str]) -> Option<String> {
    let output = Command::new("git").arg("--git-dir=.git").args(args).output().ok()?;
    if !output.status.success() {
        return None;
    }
    Some(String::from_utf8(output.stdout).ok()?.trim_end().to_owned())
}

/// The path of one of the repository's files. A worktree has them in two directories.
fn git_path(name: &str) -> Option<PathBuf> {
    git(&["rev-parse", "--git-path", name]).map(PathBuf::from)
}

/// Watches the files that a commit or a checkout changes.
fn watch_head() {
    for path in ["HEAD", "reftable"].into_iter().filter_map(git_path) {
        watch(&path);
    }

    // A packed branch has no file until its next commit, so its directory is watched instead.
    if let Some(branch) = git(&["symbolic-ref", "HEAD"]).and_then(|name| git_path(&name))
        && let Some(path) = branch.ancestors().find(|path| path.exists())
    {
        watch(path);
    }
}

/// Skips a missing file, for which Cargo would rebuild the package each time.
fn watch(path: &Path) {
    if path.exists() {
        println!("cargo::rerun-if-changed={}", path.display());
    }
}
