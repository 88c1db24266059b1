//! A start reads only what it needs, and a running member keeps its files so that this is little.

use super::cut_to_mark::{Data, OPTIONS, Voter, directory};
use aof::{Forks, Fsync, Opened, Position, RecoverOptions, Rollback, Settings};
use base::rng::Rng;
use persist::disk::Disk;
use repl::DiskLimit;

/// What a start reads besides the files' contents, such as their ends.
const SLACK_BYTES: u64 = 60_000;
const ROUND_MS: i64 = 100;

fn member(settings: Settings) -> Voter {
    let mut voter = Voter::new(true);
    voter.node.set_elective(true);
    voter.aof.configure(Settings { enabled: true, fsync: Fsync::Always, ..settings });
    voter
}

fn retaining(limit: DiskLimit) -> Voter {
    member(Settings { retention: Some(limit), ..Settings::default() })
}

/// Appends about so many kilobytes, and lets the periodic jobs run.
fn grow(voter: &mut Voter, kilobytes: usize) {
    for _ in 0..kilobytes {
        voter.write_values(&["v".repeat(1000)]);
        voter.round(false);
    }
    voter.now_ms += 1000;
    voter.sync_all();
}

fn rewrite(voter: &mut Voter) {
    voter.aof.request_rewrite();
    voter.sync_all();
}

/// Starts after a kill, and returns how many bytes that has read.
fn start(voter: &Voter, options: RecoverOptions, forks: Forks) -> (Opened, u64) {
    let disk = voter.disk.image().after_kill();
    let opened = aof::recover(&mut directory(&disk), options, &mut Data(Vec::new(), forks)).unwrap();
    (opened, disk.bytes_read())
}

fn sizes(voter: &Voter) -> (u64, u64) {
    let increment_bytes = voter.disk.stat(&voter.last_file()).unwrap().len;
    (voter.aof.size() - increment_bytes, increment_bytes)
}

fn history_files(voter: &Voter) -> usize {
    voter.directory.manifest().history.len()
}

#[test]
fn a_start_reads_the_base_once_and_the_increments_twice_also_to_cut_them() {
    let mut voter = retaining(DiskLimit::fixed(1 << 30));
    grow(&mut voter, 500);
    rewrite(&mut voter);
    grow(&mut voter, 400);
    let fork = Position { id: voter.node.history().id, offset: voter.node.offset() };
    grow(&mut voter, 1);
    assert_eq!(history_files(&voter), 1);

    let (base_bytes, increment_bytes) = sizes(&voter);
    let options = RecoverOptions { backlog_bytes: 300_000, retention: Some(DiskLimit::fixed(350_000)), ..OPTIONS };
    let elsewhere = Position { offset: 5, ..fork };
    for (forks, is_cut) in [(Forks::Unknown, false), (Forks::OfGroup(vec![elsewhere]), false), (Forks::Own(fork), true)]
    {
        let (opened, bytes_read) = start(&voter, options, forks.clone());
        assert_eq!(matches!(opened.rollback, Rollback::Done { .. }), is_cut);
        assert_eq!(opened.backlog.len(), 300_000);
        assert!(bytes_read <= base_bytes + 2 * increment_bytes + SLACK_BYTES, "{forks:?}: {bytes_read} bytes");
    }
}

#[test]
fn a_backlog_that_reaches_into_the_history_costs_no_further_read() {
    let mut voter = retaining(DiskLimit::fixed(1 << 30));
    grow(&mut voter, 500);
    rewrite(&mut voter);
    grow(&mut voter, 20);

    let with = |backlog_bytes| RecoverOptions { backlog_bytes, retention: Some(DiskLimit::fixed(1 << 30)), ..OPTIONS };
    let (opened, bytes_read) = start(&voter, with(300_000), Forks::Unknown);
    assert_eq!(opened.backlog.len(), 300_000);
    assert_eq!(bytes_read, start(&voter, with(0), Forks::Unknown).1);
}

#[test]
fn the_backlog_of_a_start_is_the_end_of_the_stream_whatever_its_size() {
    for seed in 0..10 {
        let rng = &mut Rng::new(seed);
        let mut voter = retaining(DiskLimit::fixed(1 << 30));
        let first = voter.node.offset();
        for step in 0..100 {
            match rng.below(30) {
                0 if step < 60 => rewrite(&mut voter),
                1 => voter.write_values(&["v".repeat(rng.below(100_000) as usize)]),
                _ => voter.write_unique(rng),
            }
            voter.round(rng.below(3) == 0);
        }
        voter.sync_all();

        let mut stream = Vec::new();
        while first + (stream.len() as u64) < voter.node.offset() {
            stream.extend_from_slice(voter.node.log().read(first + stream.len() as u64));
        }

        for backlog_bytes in [0, 1, 50, 1000, 20_000, 150_000, 1 << 30] {
            let options = RecoverOptions { backlog_bytes, retention: Some(DiskLimit::fixed(1 << 30)), ..OPTIONS };
            let expected = &stream[stream.len().saturating_sub(backlog_bytes as usize)..];
            assert!(start(&voter, options, Forks::Unknown).0.backlog == expected, "seed {seed}: {backlog_bytes}");
        }
    }
}

#[test]
fn an_old_increment_stays_whole_until_the_current_one_covers_the_retention() {
    let mut voter = retaining(DiskLimit::fixed(100_000));
    let first = voter.node.offset();
    grow(&mut voter, 600);
    rewrite(&mut voter);

    grow(&mut voter, 90);
    assert_eq!(history_files(&voter), 1);
    assert_eq!(voter.node.first_resumable(), first);
    assert_eq!(voter.aof.stream_index().offsets().unwrap().start, first);

    grow(&mut voter, 15);
    assert_eq!(history_files(&voter), 0);
    assert_eq!(
        voter.disk.list("aof".as_ref()).unwrap().iter().filter(|name| name.to_str().unwrap().contains("incr")).count(),
        1
    );
}

#[test]
fn the_default_retention_is_a_tenth_of_a_large_base_and_a_given_one_is_not() {
    for (grows, kept_kilobytes) in [(true, 100), (false, 20)] {
        let mut voter = retaining(DiskLimit { bytes: 20_000, grows });
        grow(&mut voter, 1000);
        rewrite(&mut voter);

        grow(&mut voter, kept_kilobytes - 5);
        assert_eq!(history_files(&voter), 1, "{grows}");
        grow(&mut voter, 10);
        assert_eq!(history_files(&voter), 0, "{grows}");
    }
}

/// Overwrites the same 100 kB for 1000 rounds. Returns the rewrites, their share of the time, and the largest growth.
fn churn(mut voter: Voter, bytes_per_round: usize) -> (u64, f64, u64) {
    grow(&mut voter, 100);
    rewrite(&mut voter);
    voter.aof.reset_stats();

    let len = voter.data.len();
    let mut rewriting_ms = 0;
    let mut growth_percent = 0;
    for _ in 0..1000 {
        voter.write_values(&["v".repeat(bytes_per_round)]);
        voter.data.truncate(len);
        voter.now_ms += ROUND_MS;
        voter.round(false);

        rewriting_ms += if voter.aof.is_rewriting() { ROUND_MS } else { 0 };
        growth_percent = growth_percent.max(100 * voter.aof.size() / voter.aof.stats().base_bytes - 100);
    }
    (voter.aof.stats().rewrites, rewriting_ms as f64 / (1000 * ROUND_MS) as f64, growth_percent)
}

#[test]
fn a_large_member_rewrites_at_a_quarter_of_growth_for_at_most_a_tenth_of_the_time() {
    let large = Settings { rewrite_percent: 100, early_rewrite_bytes: Some(50_000), ..Settings::default() };

    let (rewrites, _, growth_percent) = churn(member(large), 300);
    assert!(rewrites > 5 && (25..30).contains(&growth_percent), "{rewrites} rewrites at {growth_percent} %");

    let (_, share, growth_percent) = churn(member(large), 6000);
    assert!((0.05..=0.1).contains(&share) && (40..100).contains(&growth_percent), "{share} at {growth_percent} %");
}

#[test]
fn a_small_member_a_single_server_and_a_given_percentage_rewrite_as_redis_does() {
    let settings = |early_rewrite_bytes| Settings { rewrite_percent: 100, early_rewrite_bytes, ..Settings::default() };
    let mut single = member(settings(Some(50_000)));
    single.node.set_elective(false);

    for voter in [member(settings(Some(200_000))), member(settings(None)), single] {
        assert!(churn(voter, 300).2 >= 100);
    }
}
