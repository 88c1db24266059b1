//! `bench report`: measures a fixed selection, and renders `docs/performance.md` and its charts from the saved results.
//!
//! ```text
//! parts ── measure ──► bench/results/PART.json ── render ──► docs/performance.md, docs/pictures/performance-*.svg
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
use anyhow::{Context, Result, ensure};
use parts::PARTS;
use saved::Saved;
use setup::Setup;
use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

/// The arguments of `bench report`.
#[derive(Debug, clap::Args)]
pub struct Options {
    /// The Rekindle to measure: the binary `rekindle`
    #[arg(long, required_unless_present = "render_only")]
    ours: Option<PathBuf>,
    /// A peer, as NAME=PATH; may be given several times
    #[arg(long, value_parser = crate::peer, required_unless_present = "render_only")]
    peer: Vec<Product>,
    /// Measure only these parts, and keep the saved results of the others
    #[arg(long, value_delimiter = ',', value_parser = clap::builder::PossibleValuesParser::new(PARTS.iter().map(|part| part.name)))]
    only: Vec<String>,
    /// Measure this many rounds instead of each part's own number
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=99))]
    rounds: Option<u16>,
    /// Measure nothing; render the saved results
    #[arg(long, conflicts_with_all = ["ours", "peer", "only", "rounds"])]
    render_only: bool,
    /// The root of the repository
    #[arg(long, default_value = ".")]
    root: PathBuf,
}

/// Runs the measurement that a command line of `bench` names.
type Measure = fn(Vec<OsString>) -> Result<Vec<Figure>>;

/// Measures, unless it is only to render, and renders.
pub fn run(options: &Options, measure: Measure) -> Result<()> {
    let root = &options.root;
    ensure!(root.join("docs").is_dir(), "{} has no docs/: name the repository with --root", root.display());
    if let Some(ours) = &options.ours {
        measure_parts(options, ours, measure)?;
    }
    for (path, text) in render(root)? {
        fs::create_dir_all(path.parent().context("a folder")?)?;
        fs::write(&path, text).with_context(|| path.display().to_string())?;
        note(&format!("wrote {}", path.display()));
    }
    Ok(())
}

/// The files that the saved results give, each with its text.
fn render(root: &Path) -> Result<Vec<(PathBuf, String)>> {
    let results = PARTS.iter().map(|part| Ok((part.name, Saved::read(root, part.name)?))).collect::<Result<_>>()?;
    Ok(page::render(&results)?.into_iter().map(|(path, text)| (root.join("docs").join(path), text)).collect())
}

fn measure_parts(options: &Options, ours: &Path, measure: Measure) -> Result<()> {
    let rekindle = Product { name: "rekindle".to_owned(), path: ours.to_owned() };
    let setup = Setup::read(&[&[rekindle], &options.peer[..]].concat())?;
    let mut products: Vec<OsString> = vec!["--ours".into(), ours.into()];
    for peer in &options.peer {
        let mut argument = OsString::from(format!("--peer={}=", peer.name));
        argument.push(&peer.path);
        products.push(argument);
    }
    let wanted = || PARTS.iter().filter(|part| options.only.is_empty() || options.only.iter().any(|o| o == part.name));
    // After a failure or Ctrl-C, the results of another build must not pass for those of this one.
    for path in wanted().map(|part| saved::path(&options.root, part.name)).filter(|path| path.exists()) {
        fs::remove_file(path)?;
    }
    let mut failed = Vec::new();
    for part in wanted() {
        let mut arguments: Vec<String> = part.arguments.iter().map(|&word| word.to_owned()).collect();
        arguments.extend(["--rounds".to_owned(), options.rounds.unwrap_or(part.rounds).to_string()]);
        let began = Instant::now();
        match measure(arguments.iter().map(OsString::from).chain(products.clone()).collect()) {
            Ok(figures) => {
                let seconds = began.elapsed().as_secs();
                Saved { arguments, setup: setup.clone(), seconds, figures }.write(&options.root, part.name)?;
                note(&format!("{} is saved, after {seconds} s", part.name));
            }
            Err(e) => {
                note(&format!("{}: {e:#}", part.name));
                failed.push(part.name);
            }
        }
    }
    ensure!(failed.is_empty(), "some parts failed; repeat them with --only {}", failed.join(","));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    #[test]
    fn every_part_is_a_valid_command() {
        for part in PARTS {
            crate::Cli::try_parse_from([&["bench"], part.arguments, &["--ours", "rekindle"]].concat()).unwrap();
        }
    }

    #[test]
    fn the_committed_page_follows_from_the_committed_results() {
        for (path, text) in render(&Path::new(env!("CARGO_MANIFEST_DIR")).join("..")).unwrap() {
            let same = fs::read_to_string(&path).is_ok_and(|committed| committed == text);
            assert!(same, "{} is stale: run `bench report --render-only`", path.display());
        }
    }
}
