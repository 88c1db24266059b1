//! Threads that are not started, or panic: who waits for their work hears of it, and tries again.

use crate::support::client::bulk;
use crate::support::data::assert_same;
use crate::support::{PATIENCE, Server, ours, wait_until};

const FAULTS: [&str; 2] = ["start", "panic"];

fn server() -> Server {
    ours(&["--enable-debug-command", "yes", "--crash-log-enabled", "no"])
}

#[test]
fn a_save_whose_thread_fails_has_failed_and_the_next_one_runs() {
    let server = server();
    server.ok(&["SET", "k", "v"]);
    for fault in FAULTS {
        server.ok(&["DEBUG", "FAIL-THREAD", "rk-save", fault]);
        let reply = server.text(&["BGSAVE"]);
        let expected = if fault == "start" { "ERR Can't save in background" } else { "Background saving started" };
        assert!(reply.starts_with(expected), "{reply}");
        wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 0);
        assert_eq!(server.info("rdb_last_bgsave_status"), "err", "{fault}");
        server.text(&["BGSAVE"]);
        wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 0);
        assert_eq!(server.info("rdb_last_bgsave_status"), "ok", "{fault}");
    }
    let left: Vec<_> =
        std::fs::read_dir(server.folder.path()).unwrap().flatten().map(|file| file.file_name()).collect();
    assert!(!left.iter().any(|name| name.to_string_lossy().starts_with("temp-")), "{left:?}");
}

#[test]
fn a_full_sync_whose_thread_fails_on_either_side_is_made_anew() {
    for diskless in ["yes", "no"] {
        for fault in FAULTS {
            let (primary, replica) = (server(), server());
            primary.ok(&["CONFIG", "SET", "repl-diskless-sync-delay", "0"]);
            primary.ok(&["CONFIG", "SET", "repl-diskless-sync", diskless]);
            primary.ok(&["SET", "k", "v"]);
            primary.ok(&["DEBUG", "FAIL-THREAD", "rk-sync", fault]);
            replica.ok(&["DEBUG", "FAIL-THREAD", "rk-load", fault]);
            replica.follow(&primary);
            assert_eq!(replica.call(&["GET", "k"]), bulk("v"), "{diskless} {fault}");
            assert_same(&primary, &replica);
            primary.expect_log("Background RDB transfer error");
        }
    }
}

#[test]
fn a_name_whose_look_up_fails_is_looked_up_again() {
    for fault in FAULTS {
        let (primary, replica) = (server(), server());
        replica.ok(&["DEBUG", "FAIL-THREAD", "rk-resolve", fault]);
        replica.ok(&["REPLICAOF", "localhost", &primary.port.to_string()]);
        replica.wait_for_link();
    }
}

/// The number of `SCHED_BATCH`, from sched(7).
const BATCH: i32 = 3;

/// The names, nice values and scheduling policies of a server's threads, from the kernel.
fn scheduling(server: &Server) -> Vec<(String, i32, i32)> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap().flatten();
    tasks
        .filter_map(|task| std::fs::read_to_string(task.path().join("stat")).ok())
        .filter_map(|stat| {
            // The name stands in parentheses; the nice value is the 17th field after it, the policy the 39th.
            let (head, fields) = stat.rsplit_once(") ")?;
            let field = |number| fields.split(' ').nth(number)?.parse().ok();
            Some((head.split_once('(')?.1.to_owned(), field(16)?, field(38)?))
        })
        .collect()
}

#[test]
fn background_threads_yield_to_the_event_loop() {
    let server = server();
    server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    server.ok(&["MSET", "a", "1", "b", "1", "c", "1"]);
    for nice in [7, 0] {
        server.ok(&["CONFIG", "SET", "background-nice", &nice.to_string()]);
        server.text(&["BGSAVE"]);
        let expected = ("rk-save".to_owned(), nice, BATCH);
        wait_until(PATIENCE, || scheduling(&server).contains(&expected));
        let others = scheduling(&server).into_iter().filter(|(name, ..)| name != "rk-save");
        assert!(others.map(|(_, nice, policy)| (nice, policy)).all(|how| how == (0, 0)));
        server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "0"]);
        wait_until(PATIENCE, || server.number("rdb_bgsave_in_progress") == 0);
        server.ok(&["CONFIG", "SET", "rdb-key-save-delay", "1000000"]);
    }
}
