//! Every relative link, image and anchor in the tracked Markdown files leads somewhere, by GitHub's rules.

use pulldown_cmark::{Event, LinkType, Options, Parser, Tag, TagEnd};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

/// The links of a Markdown file, and the anchors that links can name in it.
#[derive(Default)]
struct Page {
    /// Line and destination.
    links: Vec<(usize, String)>,
    anchors: BTreeSet<String>,
}

impl Page {
    fn parse(text: &str) -> Self {
        let mut page = Self::default();
        let mut heading = String::new();
        for (event, range) in Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter() {
            let line = || text[..range.start].matches('\n').count() + 1;
            match event {
                Event::Start(Tag::Link { link_type: LinkType::Email, .. }) => {}
                Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
                    page.links.push((line(), dest_url.into_string()));
                }
                Event::Html(html) | Event::InlineHtml(html) => {
                    page.links.extend(attributes(&html, ["href", "src"]).map(|link| (line(), link)));
                    page.anchors.extend(attributes(&html, ["id", "name"]));
                }
                Event::Start(Tag::Heading { .. }) => heading.clear(),
                Event::Text(words) | Event::Code(words) => heading.push_str(&words),
                Event::End(TagEnd::Heading(_)) => page.add_heading(&heading),
                _ => {}
            }
        }
        page
    }

    /// An anchor is the heading in lower case, without punctuation and with hyphens for spaces. Repeats get `-1`, `-2` and so on.
    fn add_heading(&mut self, heading: &str) {
        let is_kept = |c: char| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_');
        let first = heading.to_lowercase().replace(|c| !is_kept(c), "").replace(' ', "-");
        let mut names = std::iter::once(first.clone()).chain((1..).map(|n| format!("{first}-{n}")));
        self.anchors.insert(names.find(|name| !self.anchors.contains(name)).unwrap());
    }
}

/// The values of these attributes in a piece of HTML.
fn attributes(html: &str, names: [&str; 2]) -> impl Iterator<Item = String> {
    let values = |name| html.split(&format!(" {name}=\"")).skip(1).collect::<Vec<_>>();
    names.into_iter().flat_map(values).filter_map(|rest| Some(rest.split_once('"')?.0.to_owned()))
}

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part[2..].bytes())),
            None => bytes.extend(format!("%{part}").bytes()),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

/// The path from the repository's root that `path` means in the file `from`; none if it leaves the repository.
fn resolve(from: &str, path: &str) -> Option<String> {
    let mut names: Vec<&str> = if path.starts_with('/') { Vec::new() } else { from.split('/').collect() };
    if !path.is_empty() {
        names.pop();
    }
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => _ = names.pop()?,
            name => names.push(name),
        }
    }
    Some(names.join("/"))
}

/// The dead links in a repository with these files, as `file:line: destination`. `read` gives the text of a Markdown file.
fn dead_links(files: &[&str], read: impl Fn(&str) -> String) -> Vec<String> {
    let markdown = files.iter().filter(|name| name.ends_with(".md"));
    let pages: BTreeMap<&str, Page> = markdown.map(|name| (*name, Page::parse(&read(name)))).collect();
    let leads_somewhere = |from: &str, link: &str| {
        let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
        let path = path.split('?').next().unwrap();
        if path.starts_with("//") || path.split('/').next().unwrap().contains(':') {
            return true;
        }
        let Some(target) = resolve(from, &percent_decoded(path)) else { return false };
        // A folder shows its README.
        let readme = Path::new(&target).join("README.md");
        match pages.get(target.as_str()).or_else(|| pages.get(readme.to_str()?)) {
            Some(page) => anchor.is_empty() || page.anchors.contains(&percent_decoded(anchor)),
            None => files.iter().any(|file| Path::new(file).starts_with(&target)),
        }
    };
    let mut dead = Vec::new();
    for (name, page) in &pages {
        let links = page.links.iter().filter(|(_, link)| !leads_somewhere(name, link));
        dead.extend(links.map(|(line, link)| format!("{name}:{line}: {link}")));
    }
    dead
}

#[test]
fn no_tracked_markdown_file_has_a_dead_link() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    if !root.join(".git").exists() {
        return crate::support::missing("a git checkout");
    }
    let listed = Command::new("git").args(["ls-files", "-z"]).current_dir(root).output().unwrap();
    let listed = String::from_utf8(listed.stdout).unwrap();
    let files: Vec<&str> = listed.split_terminator('\0').filter(|name| root.join(name).exists()).collect();
    assert!(files.contains(&"README.md"), "the files were not found");
    let dead = dead_links(&files, |name| std::fs::read_to_string(root.join(name)).unwrap());
    assert!(dead.is_empty(), "these links lead to no tracked file, or to no heading in it:\n{}", dead.join("\n"));
}

#[test]
fn dead_files_images_and_anchors_are_found() {
    let readme = "# Top\n\
        [a](docs/a.md) [b](docs/a.md#the-dir-option-why) [c](docs/a.md#again-1) [d](#top) [e](docs) [f](docs/a.md#own)\n\
        ![g](docs/a%20b.png) [h](https://example.com/gone.md) `[i](code.md)` <j@example.com>\n\
        [file](docs/gone.md) [part of a name](doc)\n\
        [anchor](docs/a.md#again-2) [own anchor](#gone)\n\
        ![image](gone.png) <img src=\"gone.svg\">\n";
    let other = "## The `dir` option: why?\n## Again\n## Again\n\
        [a](../README.md#top) [b](/README.md) <a id=\"own\"></a> [outside](../../README.md)\n";
    let read = |name: &str| if name == "README.md" { readme } else { other }.to_owned();
    let dead = [
        "README.md:4: docs/gone.md",
        "README.md:4: doc",
        "README.md:5: docs/a.md#again-2",
        "README.md:5: #gone",
        "README.md:6: gone.png",
        "README.md:6: gone.svg",
        "docs/a.md:4: ../../README.md",
    ];
    assert_eq!(dead_links(&["README.md", "docs/a.md", "docs/a b.png"], read), dead);
}
