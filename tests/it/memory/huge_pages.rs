//! `disable-thp`, as the kernel sees it. Whether a huge page is free at the moment is up to the kernel, so the tests look at what may get one.

use crate::support::system::System;
use crate::support::{PATIENCE, Product, Server, ours, wait_until};
use std::fs;

const DATA_KB: u64 = 32 << 10;

fn may_have_huge_pages(pid: u32) -> bool {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    status.lines().any(|line| line.split_whitespace().eq(["THP_enabled:", "1"]))
}

fn kernel_has_huge_pages() -> bool {
    let setting = fs::read_to_string("/sys/kernel/mm/transparent_hugepage/enabled");
    let has = setting.is_ok_and(|setting| !setting.contains("[never]")) && may_have_huge_pages(std::process::id());
    if !has {
        crate::support::missing("transparent huge pages");
    }
    has
}

/// The resident kilobytes in the mappings for which the server has asked for huge pages.
fn advised_kb(server: &Server) -> u64 {
    let (mut resident, mut sum) = (0, 0);
    for line in fs::read_to_string(format!("/proc/{}/smaps", server.pid())).unwrap().lines() {
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["Rss:", kb, "kB"] => resident = kb.parse().unwrap(),
            ["VmFlags:", ref flags @ ..] if flags.contains(&"hg") => sum += resident,
            _ => {}
        }
    }
    sum
}

fn fill(server: &Server) {
    let script = "for i = 1, ARGV[1] do redis.call('SET', i, string.rep('x', 16384)) end return 1";
    assert_eq!(server.int(&["EVAL", script, "0", &(DATA_KB / 16).to_string()]), 1);
}

#[test]
fn huge_pages_are_off_by_default_whatever_the_kernel_says() {
    if kernel_has_huge_pages() {
        assert!(!may_have_huge_pages(ours(&[]).pid()));
    }
}

#[test]
fn written_and_loaded_data_may_have_huge_pages_on_request() {
    if !kernel_has_huge_pages() {
        return;
    }
    let mut server = ours(&["--disable-thp", "no", "--rdbcompression", "no"]);
    assert!(may_have_huge_pages(server.pid()));
    server.expect_log("The data uses transparent huge pages");
    fill(&server);
    // The first megabytes go into memory that the allocator had before the configuration was read.
    assert!(advised_kb(&server) > DATA_KB / 2, "{} kB", advised_kb(&server));
    server.shutdown(&["SAVE"]);
    server.restart();
    wait_until(PATIENCE, || server.info("loading") == "0");
    assert!(advised_kb(&server) > DATA_KB / 2, "{} kB", advised_kb(&server));
}

#[test]
fn the_log_says_why_there_are_no_huge_pages() {
    if !kernel_has_huge_pages() {
        return;
    }
    let system = System::new();
    let mut server = Server::prepare(Product::Ours, &[]);
    server.env = system.with("NO_HUGE_PAGES", "1");
    server.restart_with(&["--disable-thp", "no"]);
    server.expect_log("no transparent huge pages: the process that started this one");
    server.ok(&["SET", "k", "v"]);
}
