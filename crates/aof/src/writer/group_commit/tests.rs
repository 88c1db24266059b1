//! A disk, a commit quorum and writers, in steps of ten microseconds.

use super::*;
use base::rng::Rng;
use std::collections::VecDeque;

const STEP_NS: u64 = 10_000;
const MS: u64 = 1_000_000;

#[derive(Clone, Copy, Debug)]
enum Writers {
    /// So many clients write again after their replies, each within so many nanoseconds.
    Looping(usize, u64),
    /// So many writes a second, at random times. Each takes the pool's connection that came back last, or else first.
    Rated { per_s: u64, takes_last: bool },
}

#[derive(Clone, Copy, Debug)]
struct World {
    writers: Writers,
    sync_ns: u64,
    /// From the end of a sync to its commit.
    commit_ns: u64,
    gathers: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Client {
    Idle { writes_ns: u64 },
    Unsynced,
    Syncing,
    Committing { until_ns: u64 },
}

#[derive(Debug)]
struct Figures {
    writes: usize,
    writes_per_sync: f64,
    median_ns: u64,
    p95_ns: u64,
}

impl World {
    fn play(self) -> Figures {
        let (mut group_commit, mut rng) = (GroupCommit::default(), Rng::new(1));
        let mut clients = match self.writers {
            Writers::Looping(count, _) => {
                (0..count as u64).map(|at| Client::Idle { writes_ns: at * STEP_NS }).collect()
            }
            Writers::Rated { .. } => vec![Client::Idle { writes_ns: u64::MAX }; 100],
        };
        let mut pool: VecDeque<usize> = (0..clients.len()).collect();
        let (mut began, mut times, mut syncs, mut sync_ends_ns) = (vec![0; clients.len()], Vec::new(), 0, None);
        for now_ns in (0..1000 * MS).step_by(STEP_NS as usize) {
            if let Writers::Rated { per_s, takes_last } = self.writers
                && (rng.below(1000 * MS / STEP_NS) < per_s)
                && let Some(at) = if takes_last { pool.pop_back() } else { pool.pop_front() }
            {
                clients[at] = Client::Idle { writes_ns: now_ns };
            }
            if sync_ends_ns.take_if(|at_ns| now_ns >= *at_ns).is_some() {
                let covered = (0..clients.len() as u32).filter(|at| clients[*at as usize] == Client::Syncing);
                let later = clients.iter().filter(|client| **client == Client::Unsynced).count();
                group_commit.synced(now_ns, self.sync_ns, covered, later);
                for client in clients.iter_mut().filter(|client| **client == Client::Syncing) {
                    *client = Client::Committing { until_ns: now_ns + self.commit_ns };
                }
            }
            for (at, client) in clients.iter_mut().enumerate() {
                match (*client, self.writers) {
                    (Client::Idle { writes_ns }, _) if now_ns >= writes_ns => {
                        (*client, began[at]) = (Client::Unsynced, now_ns)
                    }
                    (Client::Committing { until_ns }, writers) if now_ns >= until_ns => {
                        times.push(now_ns - began[at]);
                        *client = if let Writers::Looping(_, think_ns) = writers {
                            Client::Idle { writes_ns: now_ns + 1 + rng.below(think_ns) }
                        } else {
                            pool.push_back(at);
                            Client::Idle { writes_ns: u64::MAX }
                        };
                    }
                    _ => {}
                }
            }
            let waits = group_commit.expects_more(now_ns, |at| match clients[at as usize] {
                Client::Committing { .. } => Writer::Uncommitted,
                Client::Idle { .. } => Writer::Answered,
                Client::Unsynced | Client::Syncing => Writer::Back,
            });
            assert_eq!(group_commit.deadline_ns().is_some_and(|at_ns| at_ns > now_ns), waits);
            if sync_ends_ns.is_none() && !(waits && self.gathers) && clients.contains(&Client::Unsynced) {
                clients
                    .iter_mut()
                    .filter(|client| **client == Client::Unsynced)
                    .for_each(|client| *client = Client::Syncing);
                (sync_ends_ns, syncs) = (Some(now_ns + self.sync_ns), syncs + 1);
            }
        }
        times.sort_unstable();
        let (writes, writes_per_sync) = (times.len(), times.len() as f64 / f64::from(syncs));
        Figures { writes, writes_per_sync, median_ns: times[writes / 2], p95_ns: times[writes * 95 / 100] }
    }

    /// The figures with the wait, and without it.
    fn compare(writers: Writers, sync_ns: u64, commit_ns: u64) -> [Figures; 2] {
        [true, false].map(|gathers| World { writers, sync_ns, commit_ns, gathers }.play())
    }
}

#[test]
fn writers_that_write_again_at_once_share_one_sync_with_and_without_a_quorum() {
    for (clients, sync_ns) in [(3, MS / 4), (3, MS), (48, MS / 4), (48, 5 * MS), (300, 5 * MS)] {
        for commit_ns in [0, MS / 5] {
            let figures =
                World { writers: Writers::Looping(clients, MS / 2), sync_ns, commit_ns, gathers: true }.play();
            assert!(figures.writes_per_sync > clients as f64 * 0.9, "{clients}, {sync_ns}, {commit_ns}: {figures:?}");
        }
    }
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn writers_with_a_rate_of_their_own_are_not_slowed() {
    for (per_s, takes_last) in [500, 2000, 6000].into_iter().flat_map(|per_s| [(per_s, false), (per_s, true)]) {
        for (sync_ns, commit_ns) in [(MS / 4, 0), (MS / 4, MS / 5), (MS, MS / 5)] {
            let [with, without] = World::compare(Writers::Rated { per_s, takes_last }, sync_ns, commit_ns);
            let is_level = with.median_ns <= without.median_ns * 11 / 10 && with.p95_ns <= without.p95_ns * 5 / 4;
            assert!(is_level, "{per_s}, {takes_last}, {sync_ns}, {commit_ns}: {with:?} {without:?}");
        }
    }
}

#[test]
fn one_writer_slow_writers_and_a_distant_voter_lose_next_to_nothing() {
    for (writers, commit_ns) in [
        (Writers::Looping(1, MS / 2), MS / 5),
        (Writers::Looping(20, 30 * MS), MS / 5),
        (Writers::Looping(48, 9 * MS), 20 * MS),
    ] {
        let [with, without] = World::compare(writers, MS, commit_ns);
        assert!(with.writes >= without.writes * 97 / 100, "{writers:?}: {with:?} {without:?}");
    }
}

#[test]
fn the_wait_has_a_limit_when_no_voter_answers_and_when_writers_keep_trickling_in() {
    let mut group_commit = GroupCommit::default();
    group_commit.synced(0, 2 * MS, 0..50, 1);
    assert!(group_commit.expects_more(2 * MS - 1, |_| Writer::Uncommitted));
    assert!(!group_commit.expects_more(2 * MS, |_| Writer::Uncommitted));

    group_commit.synced(100 * MS, 2 * MS, 0..50, 1);
    let waits = |ms: &u32| {
        let state_of = |client| if client < *ms { Writer::Back } else { Writer::Answered };
        group_commit.expects_more(u64::from(100 + ms) * MS, state_of)
    };
    assert_eq!((0..).take_while(waits).count() as u64, WAIT_NS_MAX / MS);
}
