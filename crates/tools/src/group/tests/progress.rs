//! What is said of a machine that loads or copies.

use super::shop::{Shop, address};
use crate::group::decisions::pending::Pending;

/// Each row has the fields of db2, those of its source db1, and the progress of db2.
#[track_caller]
fn table(state: &str, rows: &[(&str, &str, &str)]) {
    for (own, source, expected) in rows {
        let group = Shop::new(&format!("db2 {state} {own}; db1 {source}")).picture();
        let pending = Pending::machine(&group, &address("db2"));
        assert!(pending.text().ends_with(&format!("data ({expected})")), "{own}; {source}: {}", pending.text());
    }
}

#[test]
fn a_load_shows_the_server_s_own_estimate_at_a_start_and_at_run_time() {
    for state in ["starting", "unlinked loading:1", "loading:1", "syncing loading:1"] {
        table(
            &format!("{state} loading_total_bytes:1000 loading_loaded_bytes:250"),
            &[
                ("loading_eta_seconds:12", "", "25 % loaded, about 12 s left"),
                ("loading_eta_seconds:0", "", "25 % loaded, about 1 s left"),
                ("loading_eta_seconds:170", "", "25 % loaded, about 3 min left"),
                ("loading_eta_seconds:18000", "", "25 % loaded, about 5 h left"),
                ("loading_loaded_bytes:0 loading_eta_seconds:1", "", "0 % loaded"),
                ("loading_loaded_bytes:49 loading_eta_seconds:36000", "", "4 % loaded"),
                ("loading_loaded_bytes:1000 loading_eta_seconds:0", "", "100 % loaded"),
            ],
        );
    }
    table("starting", &[("loading_loaded_bytes:2048", "", "2.0 kB loaded")]);
}

#[test]
fn a_full_sync_without_a_size_is_measured_in_keys() {
    table(
        "syncing master_sync_read_bytes:500 master_sync_pass:load master_sync_pass_ms:10000 master_sync_read_keys:20 \
         master_sync_announced_keys:100",
        &[
            ("", "db0:keys=100", "20 % loaded, about 40 s left"),
            ("", "hidden", "20 % loaded, about 40 s left"),
            ("", "db0:keys=100 db1:keys=100", "10 % loaded, about 90 s left"),
            ("", "db0:keys=1", "20 % loaded, about 40 s left"),
            ("master_sync_pass:check", "", "20 % checked, about 40 s left"),
            ("master_sync_read_keys:0", "", "0 % loaded"),
            ("master_sync_read_keys:101", "", "100 % loaded"),
            ("master_sync_announced_keys:0", "hidden", "500 B loaded"),
            ("master_sync_announced_keys:18446744073709551615 master_sync_read_keys:1", "", "0 % loaded"),
            ("master_sync_total_bytes:1000", "", "50 % loaded, about 10 s left"),
            ("master_sync_total_bytes:500", "", "20 % loaded, about 40 s left"),
        ],
    );
}

#[test]
fn a_transfer_into_a_file_or_to_an_earlier_release_is_measured_by_its_source() {
    let source = |state: &str, rate: u64| {
        format!("used_memory_dataset:1000 slave9:ip=db2,port=6379,state={state},link_bytes_per_sec={rate}")
    };
    let sending = &source("send_bulk", 10);

    table(
        "syncing master_sync_read_bytes:400",
        &[
            ("master_sync_total_bytes:800", sending, "50 % received, about 40 s left"),
            ("master_sync_total_bytes:800", "hidden", "50 % received"),
            ("master_sync_total_bytes:400", sending, "100 % received"),
            ("", sending, "400 B received, 40 % or more, up to 60 s left"),
            ("", &source("send_bulk", 0), "400 B received, 40 % or more"),
            ("", &source("online", 10), "400 B received"),
            ("", "hidden", "400 B received"),
            ("master_sync_read_bytes:2048", sending, "2.0 kB received"),
            ("master_sync_total_bytes:-1 master_sync_read_bytes:0", sending, "0 B received"),
        ],
    );
}

#[test]
fn loading_a_received_file_is_no_standstill() {
    let after = |keys: u64| {
        let fields = format!("master_sync_read_bytes:500 master_sync_pass:load master_sync_read_keys:{keys}");
        Shop::new(&format!("db2 syncing {fields}")).picture().stage(&address("db2")).progress()
    };
    assert!(after(2) > after(1));
}

#[test]
fn a_listed_machine_is_a_voter_while_it_loads_but_not_once_it_turns_out_empty() {
    for (state, is_voter) in [("starting", true), ("empty", false)] {
        for machine in ["db1", "db3"] {
            let group = Shop::new(&format!("{machine} {state}")).picture();
            let at = group.topology().find(&address(machine)).unwrap();
            assert_eq!(group.topology().nodes[at].is_voter, is_voter, "{machine} {state}");
        }
    }
}
