//! Configuration and ACL files as people, editors and containers write them.

use crate::support::client::texts;
use crate::support::lookups::option;
use crate::support::sentinel::{Group, NAME, Sentinel};
use crate::support::{
    Client, Folder, Killed, PATIENCE, Product, Server, free_port, ours, products, refused, wait_until,
};
use std::fs;
use std::io::Write;
use std::process::Stdio;

const BOM: &[u8] = "\u{feff}".as_bytes();
/// "# 配置" in GBK, and "# Größe" in Latin-1.
const FOREIGN_COMMENTS: &[u8] = b"# \xc5\xe4\xd6\xc3\n# Gr\xf6\xdfe\n";

fn written(folder: &Folder, name: &str, bytes: impl AsRef<[u8]>) -> String {
    fs::write(folder.file(name), bytes).unwrap();
    folder.file(name)
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// The same lines as other tools save them.
fn forms(text: &str) -> Vec<Vec<u8>> {
    let ended = |end: &str| text.replace('\n', end).into_bytes();
    let utf16 = format!("\u{feff}{text}").replace('\n', "\r\n").encode_utf16().flat_map(u16::to_le_bytes).collect();
    vec![
        ended("\r"),
        [b"# mine\r", &ended("\r")[..], b"\n"].concat(),
        [BOM, &ended("\r\n")].concat(),
        [FOREIGN_COMMENTS, BOM, text.as_bytes()].concat(),
        ended(" # it's a comment\n"),
        ended("\t# comment\r"),
        text.replace(' ', "\t").into_bytes(),
        utf16,
    ]
}

#[test]
fn redis_conf_means_the_same_in_every_form_and_after_a_rewrite() {
    let text = "maxmemory 7mb\nsave 500 5\nbind 127.0.0.1\nrename-command KEYS names\nuser a on >pw ~k* +get\nrequirepass #1\n";
    for form in forms(text) {
        let folder = Folder::new();
        let mut server = ours(&[&written(&folder, "redis.conf", &form)]);
        for _ in 0..2 {
            let mut client = server.client();
            assert!(client.text(&["GET", "k"]).starts_with("NOAUTH"), "{}", form.escape_ascii());
            client.ok(&["AUTH", "#1"]);
            let values =
                ["maxmemory", "save", "bind"].map(|name| texts(&client.call(&["CONFIG", "GET", name])).remove(1));
            assert_eq!(values, ["7340032", "500 5", "127.0.0.1"]);
            assert!(texts(&client.call(&["NAMES", "*"])).is_empty());
            client.ok(&["CONFIG", "REWRITE"]);
            client.ok(&["AUTH", "a", "pw"]);
            server.kill();
            server.restart();
        }
    }
}

#[test]
fn an_acl_file_means_the_same_in_every_form_and_after_a_save() {
    for form in forms("# users\nuser a on >p#w ~k* +get\nuser b off\n".replace("p#w ", "p#w  ").as_str()) {
        // As in Redis, only a space ends a password.
        let form =
            if contains(&form, b"user\ta") { b"user\ta\ton\t>p#w ~k*\t+get\nUSER  b off\n".to_vec() } else { form };
        let folder = Folder::new();
        let server = ours(&["--aclfile", &written(&folder, "users.acl", &form)]);
        for _ in 0..2 {
            assert_eq!(texts(&server.call(&["ACL", "USERS"])), ["a", "b", "default"], "{}", form.escape_ascii());
            server.client().ok(&["AUTH", "a", "p#w"]);
            server.ok(&["ACL", "DRYRUN", "a", "GET", "key"]);
            server.ok(&["ACL", "SAVE"]);
            server.ok(&["ACL", "LOAD"]);
        }
    }
}

#[test]
fn sentinel_conf_means_the_same_in_every_form_and_after_a_save() {
    let primary = ours(&["--requirepass", "#1"]);
    let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} 2", primary.port);
    for n in 0..forms("").len() {
        let mut sentinel = Sentinel::prepare(Product::Ours, "");
        let text = format!("{monitor}\nport {}\nsentinel auth-pass {NAME} #1\n", sentinel.port);
        written(&sentinel.folder, "sentinel.conf", &forms(&text)[n]);
        for _ in 0..2 {
            sentinel.restart();
            assert_eq!(sentinel.primary("quorum"), "2");
            wait_until(PATIENCE, || sentinel.primary("runid") == primary.info("run_id"));
            sentinel.ok(&["SENTINEL", "FLUSHCONFIG"]);
            sentinel.kill();
        }
    }
}

#[test]
fn a_rewrite_keeps_the_byte_order_mark_and_all_comments() {
    let folder = Folder::new();
    let file = |lines: &[&[u8]]| [BOM, lines[0], FOREIGN_COMMENTS, lines[1]].concat();
    let acl = written(&folder, "users.acl", file(&[b"user z on # \xc5\xe4\n", b"user gone on\n"]));
    let old = file(&[b"maxmemory 1mb # \xc5\xe4\n", b"save 9 9 # slow\nsave 8 8 # fast\nsave 7 7 # old\n"]);
    let conf = written(&folder, "redis.conf", old);
    let server = ours(&[&conf, "--aclfile", &acl]);
    server.ok(&["CONFIG", "SET", "maxmemory", "2gb", "save", "8 8 9 9"]);
    server.ok(&["CONFIG", "REWRITE"]);
    let expected = file(&[b"maxmemory 2gb # \xc5\xe4\n", b"save 8 8 # fast\nsave 9 9 # slow\n# old\n"]);
    assert!(fs::read(&conf).unwrap().starts_with(&expected), "{}", fs::read(&conf).unwrap().escape_ascii());
    server.ok(&["ACL", "SETUSER", "z", "off"]);
    server.call(&["ACL", "DELUSER", "gone"]);
    server.ok(&["ACL", "SAVE"]);
    let expected = file(&[b"user z off sanitize-payload resetchannels -@all # \xc5\xe4\n", b"user default "]);
    assert!(fs::read(&acl).unwrap().starts_with(&expected), "{}", fs::read(&acl).unwrap().escape_ascii());

    let mut sentinel = Sentinel::prepare(Product::Ours, "");
    let lines = |quorum: u32| {
        let monitor = format!("sentinel monitor {NAME} 127.0.0.1 {} {quorum} # ", server.port);
        file(&[&[monitor.as_bytes(), b"\xc5\xe4\n"].concat(), format!("port {}\n", sentinel.port).as_bytes()])
    };
    let (conf, expected) = (written(&sentinel.folder, "sentinel.conf", lines(2)), lines(3));
    sentinel.restart();
    sentinel.ok(&["SENTINEL", "SET", NAME, "quorum", "3"]);
    assert!(fs::read(&conf).unwrap().starts_with(&expected), "{}", fs::read(&conf).unwrap().escape_ascii());
}

#[test]
fn a_comment_that_may_be_part_of_the_value_is_refused_with_its_cause() {
    let folder = Folder::new();
    let comment = "A comment must follow the whole value, with a space on each side of its #";
    for (role, line, cause) in [
        ("server", "requirepass # set a password", comment),
        ("server", "requirepass \"secret\"# mine", comment),
        ("server", "port 6379#mine", comment),
        ("server", "save # never", comment),
        ("server", "user a on #not-a-hash -flushall", comment),
        ("server", "port\u{a0}6379", "non-breaking space"),
        ("server", "\x1b[32mport\x1b[0m 6379", "colour codes"),
        ("server", "port 1\r  hz 5", "carriage return"),
        ("sentinel", "sentinel announce-ip # my address", comment),
    ] {
        let error = refused(role, &[&written(&folder, "a.conf", format!("{line}\n"))]);
        assert!(error.contains("at line 1") && error.contains(cause), "{line}: {error}");
    }
    let acl = written(&folder, "users.acl", "");
    let server = ours(&["--aclfile", &acl]);
    written(&folder, "users.acl", "user a on +@all #admin -flushall\n");
    assert!(server.text(&["ACL", "LOAD"]).contains(comment));
}

#[test]
fn hash_signs_and_carriage_returns_that_redis_reads_as_values_stay_values() {
    let folder = Folder::new();
    let text = "masterauth #a\nmasteruser \"a\rb # c\"\nrename-command KEYS #k\nsave 500\r 5\n";
    for product in products() {
        let server = Server::start(product, &[&written(&folder, "redis.conf", text)]);
        assert_eq!(["masterauth", "masteruser", "save"].map(|name| option(&server, name)), ["#a", "a\rb # c", "500 5"]);
        assert!(texts(&server.call(&["#k", "*"])).is_empty());
    }
}

#[test]
fn a_relative_dir_starts_from_the_dir_before_it() {
    for product in products() {
        let (folder, data) = (Folder::new(), Folder::new());
        fs::create_dir(data.file("sub")).unwrap();
        let stock = written(&folder, "stock.conf", "dir ./\n");
        written(&data, "near.conf", "hz 77\ndir sub\n");
        let dir = data.path().display().to_string();
        for (lines, options, expected) in [
            ("dir ./\n".to_owned(), &[][..], dir.clone()),
            (format!("include {stock}\n"), &[], dir.clone()),
            (String::new(), &["--dir", "sub"], data.file("sub")),
            ("dir sub\ndir ..\ninclude near.conf\n".to_owned(), &[], data.file("sub")),
        ] {
            let file = written(&folder, "redis.conf", format!("dir {dir}\n{lines}"));
            let mut server = Server::start(product, &[&[file.as_str()], options].concat());
            assert_eq!(option(&server, "dir"), expected, "{product:?} {lines}");
            if product == Product::Ours && options.is_empty() {
                server.ok(&["CONFIG", "REWRITE"]);
                server.kill();
                server.restart();
                assert_eq!(option(&server, "dir"), expected, "{lines}");
            }
        }
    }
}

#[test]
fn data_that_an_earlier_version_left_in_the_start_folder_stops_the_start() {
    for persistence in [["--save", "1000 1"], ["--appendonly", "yes"]] {
        let data = Folder::new();
        let mut server = ours(&persistence);
        server.ok(&["SET", "k", "v"]);
        server.shutdown(&[]);
        let (old, new) = (server.folder.path().display().to_string(), data.path().display().to_string());
        server.spawn_with(&[&persistence[..], &["--dir", &new, "--dir", "./"]].concat());
        assert!(!server.wait_for_end().success());
        let log = server.log();
        assert!(log.contains(&format!("the data folder is {new}. Earlier versions of Rekindle used {old},")), "{log}");
        server.restart_with(&[&persistence[..], &["--dir", &new, "--dir", &old]].concat());
        assert_eq!(server.text(&["GET", "k"]), "v");
    }
}

#[test]
fn a_relative_dir_on_the_command_line_still_starts_after_a_rewrite() {
    let folder = Folder::new();
    let mut server = Server::prepare(Product::Ours, &[&written(&folder, "redis.conf", ""), "--dir", "data"]);
    fs::create_dir(server.folder.file("data")).unwrap();
    for _ in 0..2 {
        server.restart();
        assert_eq!(option(&server, "dir"), server.folder.file("data"));
        server.ok(&["CONFIG", "REWRITE"]);
        server.shutdown(&["SAVE"]);
    }
}

#[test]
fn a_sentinel_obeys_included_lines_and_leaves_secrets_in_their_file() {
    let group = Group::start(Product::Ours, 0, &["--requirepass", "first-secret"]);
    let (primary, folder) = (&group.0[0], Folder::new());
    for keyword in ["sentinel ", "SENTINEL ", "sentinel\t", "\u{feff}sentinel "] {
        written(&folder, "a.conf", format!("sentinel parallel-syncs {NAME} 7"));
        let secrets = |password: &str| written(&folder, "b.conf", format!("{keyword}auth-pass {NAME} {password}\n"));
        secrets("outdated-secret");
        let mut sentinel =
            Sentinel::start(Product::Ours, &group.watched(1, 30_000, &format!("include {}\n", folder.file("*.conf"))));
        assert_eq!(sentinel.primary("parallel-syncs"), "7");
        sentinel.ok(&["SENTINEL", "SET", NAME, "parallel-syncs", "1"]);
        assert!(!sentinel.file().contains("secret"), "{}", sentinel.file());
        sentinel.kill();
        secrets("first-secret");
        sentinel.restart();
        wait_until(PATIENCE, || sentinel.primary("runid") == primary.info("run_id"));
        assert_eq!(sentinel.primary("parallel-syncs"), "1");
    }
    let wrong = written(&folder, "wrong", "\nSENTINEL auth-pass nobody x\n");
    let error = refused("sentinel", &[&written(&folder, "main", format!("include {wrong}\n"))]);
    assert!(error.contains(&format!("In {wrong}:\nReading the configuration file, at line 2")), "{error}");
}

#[test]
fn a_sentinel_starts_again_with_the_same_command_line() {
    let group = Group::start(Product::Ours, 0, &[]);
    let options = ["--sentinel", "rename-command", NAME, "CONFIG", "settings"];
    let mut sentinel = Sentinel::prepare(Product::Ours, &group.watched(1, 30_000, ""));
    let file = sentinel.folder.file("sentinel.conf");
    for _ in 0..2 {
        let mut command = std::process::Command::new(crate::support::program());
        let _child = Killed(command.args(["sentinel", &file]).args(options).stdout(Stdio::null()).spawn().unwrap());
        wait_until(PATIENCE, || Client::tcp(sentinel.port).is_ok_and(|mut client| client.answers()));
        sentinel.client().ok(&["SENTINEL", "FLUSHCONFIG"]);
        assert_eq!(sentinel.file().matches(&format!("sentinel rename-command {NAME} CONFIG settings\n")).count(), 1);
        sentinel.kill();
    }
}

#[test]
fn save_with_literal_quotes_turns_saving_off() {
    for product in products() {
        for quotes in ["\"\"", "''"] {
            assert_eq!(option(&Server::start(product, &["--save", quotes]), "save"), "", "{product:?}");
        }
    }
}

#[test]
fn a_dash_as_the_first_argument_reads_the_standard_input() {
    for product in products() {
        let (folder, port) = (Folder::new(), free_port());
        let mut command = product.command();
        command.args(["-", "--port", &port.to_string(), "--hz", "33"]).current_dir(folder.path());
        let mut child = Killed(command.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().unwrap());
        child.0.stdin.take().unwrap().write_all(b"bind 127.0.0.1\nhz 22\nmaxmemory 7mb\n").unwrap();
        wait_until(PATIENCE, || Client::tcp(port).is_ok_and(|mut client| client.answers()));
        let value = |name| texts(&Client::tcp(port).unwrap().call(&["CONFIG", "GET", name])).remove(1);
        assert_eq!([value("hz"), value("maxmemory")], ["33", "7340032"], "{product:?}");
    }
}

#[test]
fn an_empty_dbfilename_means_no_data_file() {
    for product in products() {
        let server = Server::start(product, &["--dbfilename", ""]);
        server.ok(&["SET", "k", "v"]);
        assert!(server.text(&["SAVE"]).starts_with("ERR"), "{product:?}");
        assert_eq!(option(&server, "dbfilename"), "");
    }
    let (primary, mut replica) = (ours(&["--dbfilename", ""]), ours(&["--dbfilename", ""]));
    primary.ok(&["SET", "k", "v"]);
    // With data of its own, the replica receives the full sync in a file.
    replica.ok(&["SET", "old", "v"]);
    replica.follow(&primary);
    assert_eq!(replica.text(&["GET", "k"]), "v");
    replica.call(&["SAVE"]);
    replica.expect_log("dbfilename is empty");
    replica.shutdown(&[]);
    assert_eq!(fs::read_dir(replica.folder.path()).unwrap().count(), 1, "only the log");

    let mut server = ours(&["--dbfilename", "", "--appendonly", "yes"]);
    server.ok(&["SET", "k", "v"]);
    // The folder is not mistaken for a data file that is newer than the append-only file.
    server.ok(&["CONFIG", "SET", "appendonly", "no"]);
    server.shutdown(&[]);
    written(&server.folder, "newer", "");
    server.restart();
    assert_eq!(server.text(&["GET", "k"]), "v");
    ours(&["--dbfilename", "", "--save", "1000 1"]).expect_log("every save will fail");
}
