//! The rules of the house that a machine can check: see ARCHITECTURE.md.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// The lines of code that a source file may have. Comments and blank lines do not count.
const LINES_MAX: usize = 800;
/// The page with the tables of folders.
const CODE_MAP: &str = "docs/developers/code-map.md";
/// Crates in which `unsafe` is allowed.
const UNSAFE_ALLOWED: &[&str] = &["crates/keyspace/", "crates/net/", "crates/script/", "crates/sys/", "crates/tls/"];

/// The crates whose imports are checked.
const CRATES: [&str; 29] = [
    "archive",
    "compression",
    "backup",
    "shared",
    "acl",
    "options",
    "spec",
    "aof",
    "queues",
    "base",
    "resp",
    "persist",
    "keyspace",
    "script",
    "engine",
    "relay",
    "repl",
    "sentinel",
    "cluster",
    "sim",
    "net",
    "sys",
    "tls",
    "client",
    "member",
    "node",
    "datafiles",
    "server",
    "tools",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sources() -> Vec<(String, String)> {
    let mut found = Vec::new();
    let mut folders: Vec<PathBuf> =
        ["src", "crates", "tests", "bench", "fuzz/fuzz_targets"].iter().map(|f| root().join(f)).collect();
    while let Some(folder) = folders.pop() {
        let Ok(entries) = fs::read_dir(&folder) else { continue };
        for entry in entries.flatten() {
            let path = entry.path();
            if path.is_dir() {
                if path.file_name().is_some_and(|n| n != "target") {
                    folders.push(path);
                }
            } else if path.extension().is_some_and(|e| e == "rs") {
                let name = path.strip_prefix(root()).unwrap().display().to_string();
                found.push((name, fs::read_to_string(&path).unwrap()));
            }
        }
    }
    assert!(found.len() > 50, "the sources were not found");
    found
}

fn complain(rule: &str, places: Vec<String>) {
    assert!(places.is_empty(), "{rule}:\n{}", places.join("\n"));
}

#[test]
fn files_are_short() {
    let mut long = Vec::new();
    for (name, text) in sources() {
        let count = text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//")).count();
        if count > LINES_MAX {
            long.push(format!("{name}: {count} lines"));
        }
    }

    complain("split files of more than 800 lines of code", long);
}

/// Planted faults are compiled only with debug assertions, which Cargo turns off in `release`.
#[test]
fn no_planted_fault_reaches_a_release() {
    let switch = fs::read_to_string(root().join("crates/base/src/mutant_switch.rs")).unwrap();
    let conditions: BTreeSet<_> = switch.lines().map(str::trim).filter(|line| line.starts_with("#[cfg")).collect();
    assert_eq!(conditions, BTreeSet::from(["#[cfg(debug_assertions)]", "#[cfg(not(debug_assertions))]"]));

    for name in ["Cargo.toml", ".cargo/config.toml"] {
        let text = fs::read_to_string(root().join(name)).unwrap();
        assert!(!text.contains("debug-assertions"), "{name} must leave debug assertions at their default");
    }
}

#[test]
fn modules_begin_by_saying_why_they_exist() {
    let bare = sources()
        .into_iter()
        .filter(|(name, text)| !text.starts_with("//!") && !name.ends_with("tests.rs") && !name.contains("/tests/"));
    complain("begin the file with a //! header", bare.map(|(name, _)| name).collect());
}

#[test]
fn nothing_is_left_unfinished() {
    let marks = [
        ["to", "do!"].concat(),
        ["unimplement", "ed!"].concat(),
        ["FIX", "ME"].concat(),
        ["TO", "DO"].concat(),
        ["XX", "X "].concat(),
    ];
    let mut places = Vec::new();
    for (name, text) in sources() {
        for (i, line) in text.lines().enumerate() {
            if marks.iter().any(|m| line.contains(m.as_str())) {
                places.push(format!("{name}:{}: {}", i + 1, line.trim()));
            }
        }
    }
    complain("finish these", places);
}

#[test]
fn doc_lines_stand_alone() {
    let is_doc = |line: &str| line.trim_start().starts_with("///") || line.trim_start().starts_with("//!");
    let leaning = |line: &str| line.to_lowercase().contains(&["like", "wise"].concat());
    let mut places = Vec::new();
    for (name, text) in sources() {
        let lines = text.lines().enumerate().filter(|(_, line)| is_doc(line) && leaning(line));
        places.extend(lines.map(|(i, line)| format!("{name}:{}: {}", i + 1, line.trim())));
    }
    complain("say what it is without the item before it", places);
}

#[test]
fn unsafe_code_is_where_it_is_allowed() {
    let word = ["uns", "afe"].concat();
    let mut places = Vec::new();
    for (name, text) in sources() {
        if UNSAFE_ALLOWED.iter().any(|prefix| name.starts_with(prefix)) {
            continue;
        }
        for (i, line) in text.lines().enumerate() {
            let code = line.split("//").next().unwrap_or("");
            let used = [" {", " fn", " impl"].iter().any(|after| code.contains(&format!("{word}{after}")));
            if used {
                places.push(format!("{name}:{}: {}", i + 1, line.trim()));
            }
        }
    }
    complain("unsafe code belongs into keyspace, net, script or sys", places);
}

#[test]
fn the_server_reaches_files_only_through_the_disk() {
    let is_server =
        |name: &str| ["crates/server/src/", "crates/aof/src/"].iter().any(|prefix| name.starts_with(prefix));
    let mut places = Vec::new();
    for (name, text) in sources().into_iter().filter(|(name, _)| is_server(name)) {
        let code = text.lines().take_while(|line| *line != "#[cfg(test)]").enumerate();
        places.extend(code.filter(|(_, line)| line.contains("std::fs")).map(|(i, _)| format!("{name}:{}", i + 1)));
    }
    complain("use persist::Disk or crates/datafiles/src/disk.rs", places);
}

/// A new variant of an enum must not fall into an arm that was written for the others: clippy refuses `_` where each crate asks it to.
#[test]
fn matches_on_enums_name_every_variant() {
    let attribute = "#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm))]";
    let roots = CRATES.iter().map(|name| format!("crates/{name}/src/lib.rs")).chain(["src/main.rs".to_owned()]);
    let without =
        roots.filter(|name| !fs::read_to_string(root().join(name)).unwrap().lines().any(|line| line == attribute));
    complain(&format!("add {attribute}"), without.collect());
}

/// Names of the workspace's crates in a section of a manifest.
fn imports(manifest: &str) -> Vec<String> {
    let text = fs::read_to_string(root().join(manifest)).unwrap();
    let section = text.split("\n[dependencies]\n").nth(1).unwrap_or("").split("\n[").next().unwrap_or("");
    let ours = CRATES;
    section
        .lines()
        .filter_map(|l| l.split(['.', ' ', '=']).next())
        .filter(|n| ours.contains(n))
        .map(str::to_owned)
        .collect()
}

/// The cells of each row of the table whose header begins with this, in a page or in a module's header.
fn table_in(file: &str, header: &str) -> Vec<Vec<String>> {
    let text = fs::read_to_string(root().join(file)).unwrap();
    let lines = text.lines().map(|line| line.trim_start_matches("//! "));
    let lines = lines.skip_while(|line| !line.starts_with(header)).skip(2).take_while(|line| line.starts_with('|'));
    let rows: Vec<Vec<_>> =
        lines.map(|line| line.split('|').skip(1).map(|cell| cell.trim().to_owned()).collect()).collect();
    assert!(rows.len() >= 5, "the table {header} was not found in {file}");
    rows
}

/// The sources of a crate, named from `src/`.
fn sources_of(krate: &str) -> Vec<(String, String)> {
    let prefix = format!("crates/{krate}/src/");
    let of_crate = |(name, text): (String, String)| Some((name.strip_prefix(&prefix)?.to_owned(), text));
    sources().into_iter().filter_map(of_crate).filter(|(name, _)| name != "lib.rs").collect()
}

/// What a file of a crate imports against the order of `layers`.
fn wrong_imports(layers: &[&str], name: &str, text: &str) -> Vec<String> {
    let module: Vec<_> = name.trim_end_matches(".rs").trim_end_matches("/mod").split('/').collect();
    let rank = |folder: &str| layers.iter().position(|layer| *layer == folder);
    let own = rank(module[0]).unwrap_or_else(|| panic!("the table of folders does not list that of {name}"));
    let is_driver = module[0] == "drivers" && module.len() > 1;
    let mut wrong = Vec::new();
    let mut in_tests = false;
    for line in text.lines() {
        in_tests |= line == "#[cfg(test)]";
        let code = line.split("//").next().unwrap();
        for path in code.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
            let words: Vec<_> = path.trim_start_matches("::").split("::").collect();
            let supers = words.iter().take_while(|word| **word == "super").count();
            // The path from the crate's root. An empty word is a group in braces, which would hide its modules.
            let target = match words[0] {
                "crate" if words.len() > 1 => words[1..].to_vec(),
                "super" if words.len() > 1 && !in_tests => {
                    [&module[..module.len() - supers], &words[supers..]].concat()
                }
                "engine" | "member" if words.len() > 1 && module[0] == "io" => words,
                _ => continue,
            };
            let is_other_driver = is_driver && target[0] == "drivers" && target.get(1) != module.get(1);
            if is_other_driver || rank(target[0]).is_none_or(|rank| rank > own) {
                wrong.push(format!("{name}: {path}"));
            }
        }
    }
    wrong
}

/// The folders are in one order, so they have no cycle.
#[test]
fn the_servers_folders_import_only_those_before_them() {
    let rows = table_in(CODE_MAP, "| folder | owns");
    let layers: Vec<_> = rows.iter().map(|cells| cells[0].as_str()).collect();
    for (name, code, is_wrong) in [
        ("io/conn.rs", "use crate::os::log;", false),
        ("io/conn.rs", "use crate::dispatch::Context;", true),
        ("io/conn.rs", "use crate::{dispatch, os};", true),
        ("io/conn.rs", "fn f(_: &engine::Engine) {}", true),
        ("io/mod.rs", "use member::Status;", true),
        ("io/mod.rs", "use super::event_loop::EventLoop;", true),
        ("drivers/replication/link.rs", "use super::spool;", false),
        ("drivers/replication/mod.rs", "use super::persistence::saving;", true),
        ("drivers/replication/link.rs", "crate::drivers::sentinel::run();", true),
    ] {
        assert_eq!(!wrong_imports(&layers, name, code).is_empty(), is_wrong, "{name}: {code}");
    }
    let wrong = sources_of("server").into_iter().flat_map(|(name, text)| wrong_imports(&layers, &name, &text));
    complain("these imports go against the order of folders in the code map", wrong.collect());
}

#[test]
fn the_engines_folders_import_only_those_before_them() {
    let rows = table_in(CODE_MAP, "| part | owns");
    // The crate's root has these two for all.
    let layers: Vec<_> =
        ["error", "REDIS_VERSION"].into_iter().chain(rows.iter().map(|cells| cells[0].as_str())).collect();
    assert!(!wrong_imports(&layers, "commands/lists.rs", "use crate::engine::Engine;").is_empty());
    let wrong = sources_of("engine").into_iter().flat_map(|(name, text)| wrong_imports(&layers, &name, &text));
    complain("these imports go against the order of folders in the code map", wrong.collect());
}

#[test]
fn the_tools_folders_import_only_those_before_them() {
    let rows = table_in(CODE_MAP, "| tool | owns");
    let layers: Vec<_> = rows.iter().flat_map(|cells| cells[0].split(", ")).collect();
    assert!(!wrong_imports(&layers, "diff/side.rs", "use crate::migrate::node::Node;").is_empty());
    let wrong = sources_of("tools").into_iter().flat_map(|(name, text)| wrong_imports(&layers, &name, &text));
    complain("these imports go against the order of folders in the code map", wrong.collect());
}

#[test]
fn the_quorums_folders_import_only_those_before_them() {
    let rows = table_in("crates/member/src/quorum/mod.rs", "| part | owns");
    let layers: Vec<_> = rows.iter().map(|cells| cells[0].trim_matches(['`', '/']).trim_end_matches(".rs")).collect();
    // The folder `quorum` counts as the root. The rest of the crate is no part of the order.
    let wrong_in = |name: &str, text: &str| {
        let rooted = text.replace("crate::", "outside::").replace("outside::quorum::", "crate::");
        wrong_imports(&layers, name, &rooted)
    };
    for (name, code, is_wrong) in [
        ("state/local.rs", "use crate::quorum::formats::record::Id;", false),
        ("state/local.rs", "use crate::commit::Held;", false),
        ("state/local.rs", "use crate::quorum::commit::leader::Leader;", true),
        ("state/local.rs", "use crate::quorum::Report;", true),
        ("election/poll.rs", "use super::super::role::Role;", true),
        ("role.rs", "use super::sites::standby::Standby;", true),
    ] {
        assert_eq!(!wrong_in(name, code).is_empty(), is_wrong, "{name}: {code}");
    }
    let mut wrong = Vec::new();
    for (name, text) in sources_of("member") {
        // The fuzz targets drive a whole member from outside.
        if let Some(name) = name.strip_prefix("quorum/").filter(|name| !["mod.rs", "fuzz.rs"].contains(name)) {
            wrong.extend(wrong_in(name, &text));
        }
    }
    complain("these imports go against the order of folders in crates/member/src/quorum/mod.rs", wrong);
}

#[test]
fn the_clusters_folders_import_only_those_before_them() {
    let rows = table_in("crates/cluster/src/lib.rs", "| part | owns");
    let layers: Vec<_> = rows.iter().map(|cells| cells[0].trim_matches(['`', '/']).trim_end_matches(".rs")).collect();
    for (name, code, is_wrong) in [
        ("view/node.rs", "use crate::formats::wire::NodeId;", false),
        ("view/node.rs", "use crate::context::Context;", true),
        ("context/mod.rs", "use crate::moves::MoveAction;", true),
        ("bus/gossip.rs", "use crate::Cluster;", true),
    ] {
        assert_eq!(!wrong_imports(&layers, name, code).is_empty(), is_wrong, "{name}: {code}");
    }

    let mut wrong = Vec::new();
    for (name, text) in sources_of("cluster") {
        // This fuzz target drives a whole core from outside.
        if name != "moves/fuzz.rs" {
            wrong.extend(wrong_imports(&layers, &name, &text));
        }
    }
    complain("these imports go against the order of folders in crates/cluster/src/lib.rs", wrong);
}

#[test]
fn the_folders_of_the_append_only_file_and_the_archive_import_only_those_before_them() {
    for (krate, constants) in [("aof", &[][..]), ("archive", &["SLACK_MS", "MISDATED_MS"])] {
        let rows = table_in(&format!("crates/{krate}/src/lib.rs"), "| part | owns");
        let parts = rows.iter().map(|cells| cells[0].trim_matches(['`', '/']).trim_end_matches(".rs"));
        let layers: Vec<_> = constants.iter().copied().chain(parts).collect();
        let upward = format!("use crate::{}::Item;", layers.last().unwrap());
        assert!(!wrong_imports(&layers, "format/error.rs", &upward).is_empty(), "{upward}");

        let wrong = sources_of(krate).into_iter().flat_map(|(name, text)| wrong_imports(&layers, &name, &text));
        complain(
            &format!("these imports go against the order of folders in crates/{krate}/src/lib.rs"),
            wrong.collect(),
        );
    }
}

/// What the files under `folder` of a crate import against the table of parts in the folder's own header.
fn wrong_imports_within(krate: &str, folder: &str, outsiders: &[&str]) -> Vec<String> {
    let header = if folder.is_empty() { "lib.rs".to_owned() } else { format!("{folder}mod.rs") };
    let rows = table_in(&format!("crates/{krate}/src/{header}"), "| part | owns");
    let layers: Vec<_> = rows.iter().map(|cells| cells[0].trim_matches(['`', '/']).trim_end_matches(".rs")).collect();

    // The folder counts as the root. The rest of the crate is no part of the order.
    let own_path = format!("outside::{}", folder.replace('/', "::"));
    let wrong_in = |name: &str, text: &str| {
        wrong_imports(&layers, name, &text.replace("crate::", "outside::").replace(&own_path, "crate::"))
    };
    let upward = format!("use crate::{}{}::Item;", folder.replace('/', "::"), layers.last().unwrap());
    assert!(!wrong_in(&format!("{}.rs", layers[0]), &upward).is_empty(), "{upward}");

    let mut wrong = Vec::new();
    for (name, text) in sources_of(krate) {
        if let Some(name) = name.strip_prefix(folder).filter(|name| *name != "mod.rs" && !outsiders.contains(name)) {
            wrong.extend(wrong_in(name, &text));
        }
    }
    wrong
}

#[test]
fn the_folders_of_sentinel_replication_relay_group_and_restore_import_only_those_before_them() {
    // The fuzz targets of the sentinel and the relay drive a whole core from outside.
    for (krate, folder, outsiders) in [
        ("sentinel", "", &["fuzz.rs"][..]),
        ("repl", "", &[]),
        ("relay", "", &["fuzz.rs"]),
        ("tools", "group/", &[]),
        ("backup", "restore/", &[]),
        ("backup", "restore/live/", &[]),
    ] {
        let wrong = wrong_imports_within(krate, folder, outsiders);
        complain(&format!("these imports go against the order of parts in crates/{krate}/src/{folder}"), wrong);
    }
}

/// The compiler keeps private fields apart, so it is enough that the parts have no others, and cannot name the `Engine`.
#[test]
fn the_parts_of_the_engine_keep_their_fields_to_themselves() {
    let rows = table_in("crates/engine/src/engine/mod.rs", "| part | owns");
    let parts: Vec<_> = rows.iter().map(|cells| cells[0].trim_matches(['`', '/']).trim_end_matches(".rs")).collect();
    let sources = sources_of("engine");

    let mut wrong = Vec::new();
    for (name, text) in &sources {
        let is_of_part = |name: &&str| parts.contains(&name.split(['/', '.']).next().unwrap());
        if let Some(name) = name.strip_prefix("engine/").filter(is_of_part) {
            let code = text.split("\n#[cfg(test)]\nmod ").next().unwrap();
            let code = code.replace("crate::", "outside::").replace("outside::engine::", "crate::");
            wrong.extend(wrong_imports(&parts, name, &code));
        }
    }
    complain("a part of the engine imports only the parts before it", wrong);

    for part in ["Sharing", "Cluster", "Workers", "Relayed"] {
        let head = format!("pub struct {part} {{\n");
        let of_engine = sources.iter().filter(|(name, _)| name.starts_with("engine/"));
        let (_, rest) = of_engine.filter_map(|(_, text)| text.split_once(&head)).next().expect(part);
        let fields = rest.lines().take_while(|line| *line != "}");
        complain(
            "these fields must be private",
            fields.filter(|line| line.starts_with("    pub")).map(Into::into).collect(),
        );
    }

    let files = sources.iter().filter(|(_, text)| text.contains("impl Engine {")).count();
    assert!((1..=20).contains(&files), "`Engine` has methods in {files} files: give a feature its own part");
}

/// A type whose methods are spread over many files shares its fields with all of them.
#[test]
fn no_type_of_sentinel_or_replication_has_methods_in_more_than_four_files() {
    for krate in ["sentinel", "repl"] {
        let mut files: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for (name, text) in sources_of(krate) {
            for line in text.lines().filter(|line| line.starts_with("impl") && !line.contains(" for ")) {
                let subject = line.trim_end_matches(" {").rsplit(' ').next().unwrap();
                files.entry(subject.split('<').next().unwrap().to_owned()).or_default().insert(name.clone());
            }
        }
        assert!(files.contains_key("Context"), "the types of {krate} were not found");

        let spread = files.iter().filter(|(_, files)| files.len() > 4);
        complain(
            "give these types' parts their own state",
            spread.map(|(name, files)| format!("{name}: {files:?}")).collect(),
        );
    }
}

/// The packages that a package of Cargo.lock depends on, directly or not.
fn all_dependencies(package: &str) -> BTreeSet<String> {
    let lock = fs::read_to_string(root().join("Cargo.lock")).unwrap();
    let (mut found, mut pending) = (BTreeSet::new(), vec![package.to_owned()]);
    while let Some(name) = pending.pop() {
        for entry in lock.split("[[package]]\n").filter(|entry| entry.starts_with(&format!("name = \"{name}\"\n"))) {
            let names = entry.lines().filter_map(|line| line.strip_prefix(" \"")?.split([' ', '"']).next());
            pending.extend(names.map(str::to_owned).filter(|name| found.insert(name.clone())));
        }
    }
    found
}

#[test]
fn only_the_backup_tools_need_the_engine_and_an_object_store() {
    let (of_backup, of_tools) = (all_dependencies("backup"), all_dependencies("tools"));
    for heavy in ["engine", "object_store"] {
        assert!(of_backup.contains(heavy) && !of_tools.contains(heavy), "{heavy}");
    }
}

/// A private copy of these rules once made the archiver follow a foreign group.
#[test]
fn the_tools_leave_roles_histories_and_redirections_to_the_client() {
    let of_tools = |name: &str| ["diff/", "migrate/", "top/", "up/"].iter().any(|folder| name.starts_with(folder));
    let mut files = sources_of("backup");
    files.extend(sources_of("tools").into_iter().filter(|(name, _)| of_tools(name)));
    let marks = ["(\"role\")", "\"master_replid", "\"second_repl_offset", "\"MOVED", "\"+FULLRESYNC", "\"$EOF"];
    let mut places = Vec::new();
    for (name, text) in files.iter().filter(|(name, _)| !name.ends_with("tests.rs")) {
        let code = text.lines().take_while(|line| !line.ends_with("mod tests {")).enumerate();
        let wrong = code.filter(|(_, line)| marks.iter().any(|mark| line.contains(mark)));
        places.extend(wrong.map(|(i, line)| format!("{name}:{}: {}", i + 1, line.trim())));
    }
    complain("use client::group, client::reply or client::feed", places);
}

/// A rule over raw fields is soon written twice, and the copies then disagree.
#[test]
fn the_verdict_and_its_tools_read_info_only_as_a_typed_server() {
    let is_in = |name: &str, folders: &[&str]| {
        folders.iter().any(|folder| name.starts_with(folder)) && !name.contains("tests") && !name.ends_with("fuzz.rs")
    };
    let mut files = sources_of("client");
    files.retain(|(name, _)| is_in(name, &["health/", "group/picture", "group/tracker", "group/election"]));
    files.extend(
        sources_of("tools").into_iter().filter(|(name, _)| is_in(name, &["doctor/", "group/", "init/", "top/"])),
    );
    let reads_fields = |text: &str| [".info.", ".info()", "report.count("].iter().any(|mark| text.contains(mark));
    let wrong = files.into_iter().filter(|(_, text)| reads_fields(text)).map(|(name, _)| name);
    complain("add the field to client::server::Server", wrong.collect());
}

/// Whether a line of code tells commands apart by name: it compares `spec.name`, or compares anything with a command's name.
fn compares_command_names(line: &str) -> bool {
    let code = line.split("//").next().unwrap();
    let after = [" ==", " !=", ".starts_with(", ".ends_with(", ".contains("];
    let operands = code.replace("request.", "").replace("command.", "");
    let before = ["== ", "!= ", "match ", "matches!(", "contains(&", "contains(&("];
    if after.iter().any(|operator| code.contains(&format!("spec.name{operator}")))
        || before.iter().any(|operator| operands.contains(&format!("{operator}spec.name")))
    {
        return true;
    }
    let is_command = |text: &str| spec::SPECS.iter().any(|spec| spec.name.eq_ignore_ascii_case(text));
    // The pieces alternate between code and the text of a string.
    let pieces: Vec<_> = code.split('"').collect();
    let is_test = ["matches!(", ".contains(", "eq_ignore_ascii_case(", "is("].iter().any(|test| code.contains(test));
    let is_operand = |at: usize| {
        is_test || ["== ", "!= "].iter().any(|op| pieces[at - 1].trim_end_matches(['*', 'b']).ends_with(op))
    };
    let compares_name = (1..pieces.len()).step_by(2).any(|at| is_command(pieces[at]) && is_operand(at));
    // Many options share a command's name (GET, COPY), so the code must also mention a command or a request's first word.
    let mut words = pieces.iter().step_by(2).flat_map(|piece| piece.split(|c: char| !c.is_alphanumeric() && c != '_'));
    compares_name && (code.contains("[0]") || words.any(|word| matches!(word, "name" | "command")))
}

/// A comparison of names is a fact about a command that its line in the table does not show, and that the next command will lack.
#[test]
fn commands_are_told_apart_by_their_facts() {
    for (code, is_wrong) in [
        (r#"if request.command.spec.name == "migrate" {"#, true),
        (r#"command.spec.name.starts_with("function|")"#, true),
        ("match command.spec.name {", true),
        ("TAKERS.contains(&(command.spec.name, index))", true),
        (r#"matches!(command, "eval" | "evalsha")"#, true),
        (r#"["multi", "watch"].contains(&name)"#, true),
        (r#"is(&args[0], "SELECT")"#, true),
        (r#"args[0] == *b"PING""#, true),
        (r#"is(&args[3], "GET")"#, false),
        ("Error::arity(command.spec.name)", false),
    ] {
        assert_eq!(compares_command_names(code), is_wrong, "{code}");
    }
    let is_checked = |name: &str| {
        let crates = ["acl", "datafiles", "engine", "server", "spec"];
        crates.iter().any(|checked| name.starts_with(&format!("crates/{checked}/src/")))
            && !name.contains("/fuzz")
            && !name.ends_with("tests.rs")
    };
    let mut places = Vec::new();
    for (name, text) in sources().into_iter().filter(|(name, _)| is_checked(name)) {
        for (i, line) in text.lines().take_while(|line| *line != "mod tests {").enumerate() {
            // This PING is a record of the append-only file's format, which ends a base of commands.
            let is_file_marker = name == "crates/datafiles/src/replay.rs" && line.contains(r#"b"PING""#);
            if compares_command_names(line) && !is_file_marker {
                places.push(format!("{name}:{}: {}", i + 1, line.trim()));
            }
        }
    }
    complain("declare a flag or fact in crates/spec/src/dispatch.rs and commands.jsonl instead", places);
}

#[test]
fn the_event_loop_is_implemented_in_one_file() {
    let files = sources_of("server").into_iter().filter(|(_, text)| text.contains("impl EventLoop"));
    assert_eq!(files.map(|(name, _)| name).collect::<Vec<_>>(), ["event_loop.rs"]);
}

#[test]
fn the_architecture_is_short_and_names_files_that_exist() {
    let mut text = fs::read_to_string(root().join("ARCHITECTURE.md")).unwrap();
    assert!(text.lines().count() < 175);
    let long = text.lines().filter(|line| line.chars().count() > 140 && !line.starts_with('|'));
    complain("wrap these lines of ARCHITECTURE.md at 140 characters", long.map(str::to_owned).collect());
    text += &fs::read_to_string(root().join(CODE_MAP)).unwrap();
    let names: Vec<_> = sources().into_iter().map(|(name, _)| format!("/{name}")).collect();
    let paths = text.split('`').skip(1).step_by(2).filter(|word| word.ends_with(".rs") || word.ends_with('/'));
    let exists = |path: &str| root().join(path).exists() || names.iter().any(|name| name.contains(&format!("/{path}")));
    complain("these files are gone", paths.filter(|path| !exists(path)).map(str::to_owned).collect());
}

#[test]
fn crates_import_only_what_the_architecture_allows() {
    let rows = table_in("ARCHITECTURE.md", "| crate | may import");
    let allowed: BTreeMap<_, _> =
        rows.iter().map(|cells| (cells[0].as_str(), cells[1].split(", ").collect::<Vec<_>>())).collect();
    let mut crates: Vec<_> =
        fs::read_dir(root().join("crates")).unwrap().flatten().map(|entry| entry.file_name()).collect();
    crates.retain(|name| !CRATES.iter().any(|known| name == known));
    assert!(crates.is_empty(), "add {crates:?} to CRATES");
    let mut wrong = Vec::new();
    for name in CRATES {
        for import in imports(&format!("crates/{name}/Cargo.toml")) {
            if !allowed[name].contains(&import.as_str()) {
                wrong.push(format!("{name} imports {import}"));
            }
        }
    }
    complain("these imports go against the table in ARCHITECTURE.md", wrong);
}

/// The crates of others that a manifest names, each with whether only the tests need it.
fn dependencies(manifest: &Path) -> Vec<(String, bool)> {
    let (text, mut section, mut found) = (fs::read_to_string(manifest).unwrap(), "", Vec::new());
    for line in text.lines() {
        let name = line.split(['.', ' ', '=']).next().unwrap_or("");
        if line.starts_with('[') {
            section = line;
        } else if section.ends_with("dependencies]")
            && section != "[workspace.dependencies]"
            && name.starts_with(|c: char| c.is_ascii_alphabetic())
            && !root().join("crates").join(name).exists()
        {
            found.push((name.to_owned(), section.ends_with("dev-dependencies]")));
        }
    }
    found
}

#[test]
fn the_table_of_dependencies_agrees_with_the_manifests() {
    let page = fs::read_to_string(root().join("DEPENDENCIES.md")).unwrap();
    let mut manifests = vec![("rekindle".to_owned(), root().join("Cargo.toml"))];
    for folder in fs::read_dir(root().join("crates")).unwrap().flatten() {
        manifests.push((folder.file_name().into_string().unwrap(), folder.path().join("Cargo.toml")));
    }
    let (mut users, mut wrong) = (BTreeMap::<String, Vec<&str>>::new(), Vec::new());
    for (user, manifest) in &manifests {
        for (name, is_for_tests) in dependencies(manifest) {
            if !is_for_tests {
                users.entry(name).or_default().push(user);
            } else if !page.contains(&name) {
                wrong.push(format!("{name}, which the tests of {user} use, is not mentioned"));
            }
        }
    }
    for row in page.lines().filter(|line| line.starts_with("| ")).skip(1) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let mut real: Vec<&str> =
            cells[1].split(", ").flat_map(|name| users.remove(name).unwrap_or_default()).collect();
        let mut listed: Vec<&str> = cells[2].split(", ").collect();
        real.sort_unstable();
        real.dedup();
        listed.sort_unstable();
        if real != listed {
            wrong.push(format!("{} is used by: {}", cells[1], real.join(", ")));
        }
    }
    wrong.extend(users.iter().map(|(name, users)| format!("{name} has no row, and is used by: {}", users.join(", "))));
    complain("correct DEPENDENCIES.md", wrong);
}

/// The tests of one folder may share helpers. What two folders need belongs into the harness.
#[test]
fn tests_import_only_from_the_harness_and_their_own_folder() {
    let mut wrong = Vec::new();
    for (name, text) in sources().iter().filter(|(name, _)| name.starts_with("tests/") && name != "tests/tidy.rs") {
        for path in text.split(|c: char| !c.is_alphanumeric() && !"_:".contains(c)) {
            let leaves_harness = path.starts_with("crate::") && !path.starts_with("crate::support");
            if leaves_harness || path.starts_with("super::super") {
                wrong.push(format!("{name}: {path}"));
            }
        }
    }
    complain("move what these tests import into tests/support", wrong);
}

#[test]
fn tests_skip_only_in_the_way_that_ci_can_forbid() {
    let skips = |(path, text): &(String, String)| {
        !["tests/support/skipping.rs", "tests/tidy.rs"].contains(&path.as_str()) && text.contains("println!(\"skipped")
    };
    complain(
        "use `missing` of tests/support/skipping.rs",
        sources().into_iter().filter(skips).map(|(path, _)| path).collect(),
    );
}

#[test]
fn nothing_in_the_tree_tells_of_a_machine() {
    let Ok(listed) = std::process::Command::new("git").arg("ls-files").current_dir(root()).output() else { return };
    // A tree that is no clone, an unpacked archive for example, lists nothing.
    let files = String::from_utf8_lossy(&listed.stdout).into_owned();
    let marks = [["/ro", "ot/"].concat(), ["/ho", "me/"].concat(), [".cargo", "/registry"].concat()];
    let mut places = Vec::new();
    for name in files.lines() {
        let Ok(text) = fs::read_to_string(root().join(name)) else { continue };
        for (i, line) in text.lines().enumerate() {
            if marks.iter().any(|m| line.contains(m.as_str())) {
                places.push(format!("{name}:{}: {}", i + 1, line.trim()));
            }
        }
    }
    complain("take out the paths of a machine", places);
}
