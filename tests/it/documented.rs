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

#[test]
fn servers_and_sentinels_start_with_the_examples() {
    let mut certificates = Certificates::new();
    certificates.issue("server", "");
    std::fs::write(certificates.file("users.acl"), "").unwrap();
    let folder = certificates.file("");
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let documents = std::fs::read_dir(root.join("docs")).unwrap().map(|file| file.unwrap().path());
    let documents = documents.filter(|path| path.is_file());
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
fn the_readme_has_the_current_figures_and_lists_every_page() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let read = |name: &str| std::fs::read_to_string(root.join(name)).unwrap();
    let (readme, performance) = (read("README.md"), read("docs/performance.md"));
    let headlines = performance.split("\n\n").find(|block| block.starts_with('|')).unwrap();
    assert!(readme.contains(headlines), "copy this table to README.md:\n{headlines}");
    for file in std::fs::read_dir(root.join("docs")).unwrap().flatten().filter(|file| file.path().is_file()) {
        let link = format!("(docs/{})", file.file_name().display());
        assert!(readme.contains(&link), "README.md lacks the link {link}");
    }
}
