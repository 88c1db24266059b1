//! The examples of configuration files in the documents, as somebody copies them.

use crate::support::certificates::Certificates;
use crate::support::sentinel::Sentinel;
use crate::support::session::with_own_ports;
use crate::support::{Product, ours};
use std::path::Path;

/// The blocks of a document that are marked as a configuration.
fn examples(document: &str) -> impl Iterator<Item = &str> {
    document.split("\n```conf\n").skip(1).map(|rest| rest.split("```").next().unwrap())
}

/// The page that lists the others.
const INDEX: &str = "docs/README.md";

/// The pages for operators without their index, by their paths from the repository's root.
fn pages() -> Vec<String> {
    let in_folder = |folder: &'static str| {
        let entries = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).unwrap();
        entries.map(move |entry| format!("{folder}/{}", entry.unwrap().file_name().display()))
    };
    ["docs", "docs/reference"]
        .into_iter()
        .flat_map(in_folder)
        .filter(|path| path.ends_with(".md") && path != INDEX)
        .collect()
}

#[test]
fn servers_and_sentinels_start_with_the_examples() {
    let mut certificates = Certificates::new();
    certificates.issue("server", "");
    std::fs::write(certificates.file("users.acl"), "").unwrap();
    let folder = certificates.file("");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let documents = pages().into_iter().map(|page| root.join(page));
    let mut seen = 0;
    for document in documents.chain([root.join("README.md"), root.join("COMPAT.md")]) {
        for example in examples(&std::fs::read_to_string(document).unwrap()) {
            // The files and the ports are those of another machine.
            let example = with_own_ports(example).replace("/etc/rekindle/", &folder);
            if example.starts_with("sentinel ") {
                Sentinel::start(Product::Ours, &format!("sentinel monitor mymaster 127.0.0.1 1 1\n{example}"));
            } else {
                let file = certificates.file("conf");
                std::fs::write(&file, &example).unwrap();
                ours(&[&file]);
            }
            seen += 1;
        }
    }
    assert!(seen >= 5, "the examples were not found");
}

#[test]
fn the_readme_has_the_current_figures_and_the_index_lists_every_page() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |name: &str| std::fs::read_to_string(root.join(name)).unwrap();
    let (readme, performance) = (read("README.md"), read("bench/RESULTS.md"));
    let headlines = performance.split("\n\n").find(|block| block.starts_with('|')).unwrap();
    assert!(readme.contains(headlines), "copy this table to README.md:\n{headlines}");
    assert!(readme.contains(&format!("({INDEX})")), "README.md lacks a link to {INDEX}");
    let index = read(INDEX);
    for page in pages() {
        let link = format!("({})", page.trim_start_matches("docs/"));
        assert!(index.contains(&link), "{INDEX} lacks the link {link}");
    }
}
