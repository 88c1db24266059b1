//! `bench report`: measures a fixed selection, and renders `bench/RESULTS.md` and its charts from the saved results.
//!
//! ```text
//! parts ── measure ──► bench/results/PART.json ── render ──► bench/RESULTS.md, bench/charts/*.svg,
//!                                                            the table of figures in README.md
//! ```
//!
//! Rendering reads only the files, so a failed part or a change of wording does not need a whole new run.

mod chart;
mod compare;
mod page;
mod parts;
mod saved;
mod sections;
mod setup;

use crate::figure::Figure;
use crate::runs::note;
use crate::server::Product;
use anyhow::{Context, Result, bail, ensure};
use page::Results;
use parts::{PARTS, Part, RECOVERY};
use saved::Saved;
use setup::Setup;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The deadline of a part with its own number of rounds. No part should need half of it.
const PART_LIMIT: Duration = Duration::from_secs(600);
/// The same for the recovery, in which an earlier release makes nine full syncs.
const RECOVERY_LIMIT: Duration = Duration::from_secs(2400);

/// The arguments of `bench report`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The Rekindle to measure: the binary `rekindle`
    #[arg(long, required_unless_present = "render_only")]
    ours: Option<PathBuf>,
    /// A peer, as NAME=PATH; may be given several times
    #[arg(long, value_parser = crate::peer, required_unless_present_any = ["render_only", "recovery", "earlier"])]
    peer: Vec<Product>,
    /// Measure only the recovery
    #[arg(long, conflicts_with_all = ["peer", "only", "render_only"])]
    recovery: bool,
    /// Measure only the recovery, beside this earlier release, as NAME=PATH
    #[arg(long, value_parser = crate::peer, conflicts_with_all = ["peer", "only", "render_only"])]
    earlier: Option<Product>,
    /// With --recovery or --earlier, further arguments of `bench recovery`
    #[arg(last = true, conflicts_with_all = ["peer", "render_only"])]
    recovery_arguments: Vec<String>,
    /// Measure only these parts, and keep the saved results of the others
    #[arg(long, value_delimiter = ',', value_parser = clap::builder::PossibleValuesParser::new(PARTS.iter().map(|part| part.name)))]
    only: Vec<String>,
    /// Skip the parts whose saved results are of the same builds, machine and arguments
    #[arg(long)]
    resume: bool,
    /// Measure this many rounds instead of each part's own number
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=99))]
    rounds: Option<u16>,
    /// Measure nothing; render the saved results
    #[arg(long, conflicts_with_all = ["ours", "peer", "only", "resume", "rounds"])]
    render_only: bool,
    /// The root of the repository
    #[arg(long, default_value = ".")]
    root: PathBuf,
}

impl Options {
    /// What Rekindle is compared with.
    fn rivals(&self) -> &[Product] {
        if self.earlier.is_some() { self.earlier.as_slice() } else { &self.peer }
    }

    fn is_of_recovery(&self) -> bool {
        self.recovery || self.earlier.is_some()
    }

    fn parts(&self) -> &'static [Part] {
        if self.is_of_recovery() { &[RECOVERY] } else { PARTS }
    }

    fn part_limit(&self) -> Duration {
        if self.is_of_recovery() { RECOVERY_LIMIT } else { PART_LIMIT }
    }

    fn read_setup(&self, products: &[Product]) -> Result<Setup> {
        let mut setup = Setup::read(products)?;
        if let Some(earlier) = &self.earlier {
            // Both programs may report the same version.
            setup.products[1].1.clone_from(&earlier.name);
        }
        Ok(setup)
    }
}

/// Measures, unless it is only to render, and renders. `measure` runs a command line of `bench` with a deadline.
pub fn run(
    options: &Options,
    limit: Option<Duration>,
    measure: impl Fn(&[OsString], Duration) -> Result<Vec<Figure>>,
) -> Result<()> {
    let root = &options.root;
    ensure!(root.join("bench").is_dir(), "{} has no bench/: name the repository with --root", root.display());
    if let Some(ours) = &options.ours {
        let path = ours.canonicalize().with_context(|| ours.display().to_string())?;
        let products = [&[Product { name: "rekindle".to_owned(), path }], options.rivals()].concat();
        let setup = options.read_setup(&products)?;
        let failed = measure_parts(options, &setup, |part, arguments| {
            let mut words: Vec<OsString> = arguments.iter().map(OsString::from).collect();
            words.extend(crate::product_arguments(ours, options.rivals()));
            let longer = options.rounds.unwrap_or(part.rounds).div_ceil(part.rounds);
            let figures = measure(&words, limit.unwrap_or(options.part_limit() * u32::from(longer)))?;
            ensure!(options.read_setup(&products)? == setup, "a program has changed since the report began");
            Ok(figures)
        });
        let missing = if options.is_of_recovery() { String::new() } else { missing_parts(root, &setup).join(",") };
        if !missing.is_empty() {
            note(&format!(
                "the page is not rendered, since some parts are of other builds or another machine. \
                 --render-only renders it all the same, and --resume measures them: {missing}"
            ));
        }
        ensure!(failed.is_empty(), "these parts failed, and their saved results are unchanged: {}", failed.join(","));
        if !missing.is_empty() {
            return Ok(());
        }
    }
    for (path, text) in render(root)? {
        saved::replace(&path, &text)?;
        note(&format!("wrote {}", path.display()));
    }
    Ok(())
}

/// Measures and saves the parts that are wanted, and returns those that failed.
fn measure_parts(
    options: &Options,
    setup: &Setup,
    mut measure: impl FnMut(&Part, &[String]) -> Result<Vec<Figure>>,
) -> Vec<&'static str> {
    let mut failed = Vec::new();
    for part in
        options.parts().iter().filter(|part| options.only.is_empty() || options.only.iter().any(|o| o == part.name))
    {
        let mut arguments: Vec<String> = part.arguments.iter().map(|&word| word.to_owned()).collect();
        arguments.extend_from_slice(&options.recovery_arguments);
        arguments.extend(["--rounds".to_owned(), options.rounds.unwrap_or(part.rounds).to_string()]);
        if options.resume
            && let Ok(saved) = Saved::read(&options.root, part.name)
            && saved.setup == *setup
            && saved.arguments == arguments
        {
            note(&format!("{} is measured already", part.name));
            continue;
        }
        let began = Instant::now();
        let outcome = measure(part, &arguments).and_then(|figures| {
            let seconds = began.elapsed().as_secs();
            Saved { arguments, setup: setup.clone(), seconds, figures }.write(&options.root, part.name)
        });
        match outcome {
            Ok(()) => note(&format!("{} is saved, after {} s", part.name, began.elapsed().as_secs())),
            Err(e) => {
                note(&format!("part {}: {e:#}", part.name));
                failed.push(part.name);
            }
        }
    }
    failed
}

/// The parts that have no readable result of these builds and this machine.
fn missing_parts(root: &Path, setup: &Setup) -> Vec<&'static str> {
    let is_there = |part: &str| Saved::read(root, part).is_ok_and(|saved| saved.setup == *setup);
    PARTS.iter().map(|part| part.name).filter(|part| !is_there(part)).collect()
}

/// The files that the saved results give, each with its text.
fn render(root: &Path) -> Result<Vec<(PathBuf, String)>> {
    let (mut results, mut missing) = (Results::new(), Vec::new());
    for part in PARTS {
        if saved::path(root, part.name).exists() {
            results.insert(part.name, Saved::read(root, part.name)?);
        } else {
            missing.push(part.name);
        }
    }
    if !missing.is_empty() {
        bail!("these parts have no saved results, so measure them with `bench report --resume`: {}", missing.join(","));
    }
    let has_recovery = saved::path(root, RECOVERY.name).exists();
    let recovery = if has_recovery { Some(Saved::read(root, RECOVERY.name)?) } else { None };
    let pages = page::render(&results, recovery.as_ref())?.into_iter();
    let mut files: Vec<_> = pages.map(|(path, text)| (root.join("bench").join(path), text)).collect();
    let readme = root.join("README.md");
    let text = fs::read_to_string(&readme).with_context(|| readme.display().to_string())?;
    files.push((readme, page::with_headlines(&text, &results)?));
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn every_part_is_a_valid_command() {
        for part in PARTS.iter().chain([&RECOVERY]) {
            crate::Cli::try_parse_from([&["bench"], part.arguments, &["--ours", "rekindle"]].concat()).unwrap();
        }
    }

    fn options(root: &Path, words: &str) -> Options {
        let first = ["bench", "report", "--ours=rekindle", "--peer=valkey=valkey-server", "--root"];
        let words = first.into_iter().chain(root.to_str()).chain(words.split_whitespace());
        let crate::Run::Report(options) = crate::Cli::parse_from(words).run else { panic!("another subcommand") };
        options
    }

    /// Runs a report in which every part succeeds, and returns the parts that it measured.
    fn measured(root: &Path, words: &str, setup: &Setup) -> Vec<&'static str> {
        let mut measured = Vec::new();
        let failed = measure_parts(&options(root, words), setup, |part, _| {
            measured.push(part.name);
            Ok(Vec::new())
        });
        assert!(failed.is_empty());
        measured
    }

    #[test]
    fn a_failed_part_keeps_its_old_result_and_later_parts_are_saved() {
        let folder = tempfile::tempdir().unwrap();
        let (root, old, new) = (folder.path(), Setup::example(), Setup { cores: 64, ..Setup::example() });
        measured(root, "", &old);
        let failed = measure_parts(&options(root, ""), &new, |part, _| {
            assert_eq!(Saved::read(root, part.name).unwrap().setup, old, "the old result went too early");
            ensure!(part.name != "memory", "no memory");
            Ok(Vec::new())
        });
        assert_eq!(failed, ["memory"]);
        assert_eq!(Saved::read(root, "memory").unwrap().setup, old);
        assert_eq!(missing_parts(root, &new), ["memory"]);
    }

    #[test]
    fn resuming_measures_only_what_is_absent_or_unreadable() {
        let (folder, setup) = (tempfile::tempdir().unwrap(), Setup::example());
        let root = folder.path();
        measured(root, "", &setup);
        assert!(measured(root, "--resume", &setup).is_empty());
        fs::remove_file(saved::path(root, "memory")).unwrap();
        fs::write(saved::path(root, "load"), "{").unwrap();
        assert_eq!(measured(root, "--resume", &setup), ["memory", "load"]);
        assert_eq!(measured(root, "--only load", &setup), ["load"]);
    }

    #[test]
    fn resuming_repeats_a_part_of_another_build_machine_or_arguments() {
        let rebuilt = Setup { builds: vec!["cc".to_owned(), "bb".to_owned()], ..Setup::example() };
        let moved = Setup { processor: "Another CPU".to_owned(), ..Setup::example() };
        for (words, setup) in [("", rebuilt), ("", moved), ("--rounds 7", Setup::example())] {
            let folder = tempfile::tempdir().unwrap();
            measured(folder.path(), "--only load", &Setup::example());
            assert_eq!(measured(folder.path(), &format!("--resume --only load {words}"), &setup), ["load"]);
        }
    }

    #[test]
    fn the_committed_page_and_readme_follow_from_the_committed_results() {
        for (path, text) in render(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap() {
            let same = fs::read_to_string(&path).is_ok_and(|committed| committed == text);
            assert!(same, "{} is stale: run `bench report --render-only`", path.display());
        }
    }
}
