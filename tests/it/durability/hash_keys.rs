//! A server keeps the key of its hash function, so that its next load finds the keys in their order.

use crate::support::client::{text, texts};
use crate::support::data::fill;
use crate::support::{PATIENCE, Server, ours, wait_until};
use resp::Value;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

const SET_UPS: [[&str; 4]; 2] = [["--appendonly", "yes", "--save", ""], ["--appendonly", "no", "--save", "3600 1"]];

fn key_file(server: &Server) -> PathBuf {
    server.folder.path().join(".hash-key")
}

/// The order of a scan shows whether the hash key is the same.
fn order(server: &Server) -> Vec<String> {
    let Value::Array(reply) = server.call(&["SCAN", "0", "COUNT", "100000"]) else { panic!("SCAN has failed") };
    texts(&reply[1])
}

fn filled(options: &[&str]) -> Server {
    let mut server = ours(options);
    fill(&server, 200, 1);
    server.shutdown(&[]);
    server.restart();
    server
}

fn files_in(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_in(&path) } else { vec![path] }).collect()
}

#[test]
fn the_order_survives_a_restart_and_the_data_survives_any_file_of_the_key() {
    let foreign = fs::read(key_file(&filled(&SET_UPS[0]))).unwrap();

    for options in SET_UPS {
        let mut server = filled(&options);
        let file = key_file(&server);
        let digest = server.text(&["DEBUG", "DIGEST"]);
        let changes: [(&str, &dyn Fn()); 6] = [
            ("none", &|| {}),
            ("deleted", &|| fs::remove_file(&file).unwrap()),
            ("zeros", &|| fs::write(&file, vec![0; foreign.len()]).unwrap()),
            ("foreign", &|| fs::write(&file, &foreign).unwrap()),
            ("public", &|| fs::set_permissions(&file, fs::Permissions::from_mode(0o644)).unwrap()),
            ("folder", &|| fs::remove_file(&file).and_then(|()| fs::create_dir(&file)).unwrap()),
        ];

        for (name, change) in changes {
            let before = order(&server);
            change();
            server.shutdown(&[]);
            server.restart();
            assert_eq!(server.text(&["DEBUG", "DIGEST"]), digest, "{name}");
            assert_eq!(order(&server) == before, name == "none", "{name}");
            assert!(name != "public" || server.log().contains(".hash-key is open to another user"));

            let renewed = order(&server);
            server.shutdown(&[]);
            server.restart();
            assert_eq!(order(&server) == renewed, name != "folder", "{name}");
            assert!(file.is_dir() || fs::metadata(&file).unwrap().permissions().mode() & 0o777 == 0o600, "{name}");
        }
    }
}

#[test]
fn a_server_without_data_files_stores_no_key() {
    let mut server = ours(&["--save", "3600 1"]);
    fill(&server, 10, 1);
    server.shutdown(&["NOSAVE"]);
    assert!(!key_file(&server).exists());
}

#[test]
fn no_other_file_and_no_report_has_the_key() {
    let server = filled(&["--appendonly", "yes", "--loglevel", "debug"]);
    server.ok(&["SAVE"]);
    server.text(&["BGREWRITEAOF"]);
    wait_until(PATIENCE, || server.info("aof_rewrite_in_progress") == "0");

    let mut outputs = vec![server.log().into_bytes(), server.text(&["INFO", "everything"]).into_bytes()];
    outputs.push(texts(&server.call(&["CONFIG", "GET", "*"])).concat().into_bytes());
    let others = files_in(server.folder.path()).into_iter().filter(|path| *path != key_file(&server));
    outputs.extend(others.filter_map(|path| fs::read(path).ok()));
    assert!(outputs.iter().filter(|output| output.starts_with(b"REDIS")).count() >= 2);

    let stored = fs::read(key_file(&server)).unwrap();
    for word in stored[stored.len() - 64..].chunks(8) {
        let number = u64::from_le_bytes(word.try_into().unwrap());
        let digits: String = word.iter().map(|byte| format!("{byte:02x}")).collect();
        for form in [word.to_vec(), number.to_string().into(), format!("{number:x}").into(), digits.into()] {
            assert!(outputs.iter().all(|output| output.windows(form.len()).all(|bytes| bytes != form)));
        }
    }
}

#[test]
fn a_cursor_works_on_another_server_with_the_same_hash_seed() {
    let servers = ["secret", "secret", "other"].map(|seed| ours(&["--hash-seed", seed]));
    for server in &servers {
        server.ok(&["EVAL", "for n = 1, 500 do redis.call('set', n, n) end return redis.status_reply('OK')", "0"]);
    }

    let scan_in_turn = |pair: [&Server; 2]| {
        let mut keys = std::collections::BTreeSet::new();
        let mut cursor = "0".to_owned();
        for server in pair.iter().cycle() {
            let page = server.call(&["SCAN", &cursor]);
            cursor = text(&page.elements()[0]);
            keys.extend(texts(&page.elements()[1]));
            if cursor == "0" {
                break;
            }
        }
        keys.len()
    };
    assert_eq!(scan_in_turn([&servers[0], &servers[1]]), 500);
    assert!(scan_in_turn([&servers[0], &servers[2]]) < 500);
}
