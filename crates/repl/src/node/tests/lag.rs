//! When a lagging replica is cut off.

use crate::api::settings::{LagLimit, Settings};
use crate::api::{Action, Event, ReplicaId};
use crate::node::Node;
use crate::primary::lag::OVERFLOW_MS;
use crate::primary::psync::PsyncAnswer;
use crate::primary::read_activity::IDLE_MS;
use alloc::vec;

const REPLICA: ReplicaId = ReplicaId { number: 1, slot: 0 };
const MB: usize = 1 << 20;

/// A primary with a limit of 2 MB and 50 MB on the disk, whose replica has resumed.
fn primary() -> Node {
    let lag_limit = LagLimit { hard_bytes: 2 * MB as i64, ..LagLimit::default() };
    let mut node = Node::new(
        [1; 20],
        Settings {
            lag_limit,
            disk_limit: crate::api::settings::DiskLimit::fixed(50 * MB as u64),
            ..Settings::default()
        },
    );
    node.restore(crate::stream::history::ReplicationId::from_random([2; 20]), 0);
    node.begin_to_serve(0);
    let id = node.history().id;
    assert!(matches!(node.psync(0, REPLICA, "::1", id.as_str().as_bytes(), 1), Ok(PsyncAnswer::Continue(_))));
    node
}

/// Writes 100 kB each tick. Returns when the replica is cut off, in ticks.
fn ticks_until_cut_off(can_spill: bool, disk_keeps_up: bool, reads: bool) -> i64 {
    let mut node = primary();
    node.set_can_spill(can_spill);
    for tick in 1.. {
        node.record(&vec![0; 100_000]);
        if disk_keeps_up {
            node.stored(node.offset());
        }
        if reads {
            node.fed(REPLICA, 1);
        }
        node.handle(100 * tick, Event::Tick);
        node.begin_feeding(100 * tick, 0);
        if node.cx.actions.contains(&Action::CutOff(REPLICA)) {
            return tick;
        }
    }
    unreachable!("the size on disk is a limit too")
}

#[test]
fn only_a_replica_that_reads_from_a_log_on_the_disk_may_pass_the_output_limit() {
    let ticks_for = |bytes: usize| bytes.div_ceil(100_000) as i64;
    assert_eq!(ticks_until_cut_off(true, true, true), ticks_for(50 * MB));
    assert_eq!(ticks_until_cut_off(true, true, false), IDLE_MS / 100, "it reads nothing");
    assert_eq!(ticks_until_cut_off(false, false, true), ticks_for(2 * MB), "the disk is full");
    // The backlog, the slack and the limit fill up, and then the disk gets its time.
    assert_eq!(ticks_until_cut_off(true, false, true), ticks_for(4 * MB) + OVERFLOW_MS / 100 - 1, "the disk hangs");
}

#[test]
fn a_stalled_backup_is_cut_off_for_what_its_snapshot_holds_and_never_for_the_stream() {
    const BACKUP: ReplicaId = ReplicaId { number: 2, slot: 1 };
    let cut_off_ms = |held_bytes: usize, reads: bool| {
        let mut node = primary();
        node.contact_mut(BACKUP, "::1").data_only = true;
        node.contact_mut(BACKUP, "::1").capabilities.eof = true;
        node.sync(0, BACKUP, "::1").unwrap();
        node.begin_transfer(0, BACKUP).unwrap();

        (100..20_000).step_by(100).find(|&now_ms| {
            node.record(&vec![0; 100_000]);
            if reads {
                node.handle(now_ms, Event::TransferFlows { replica: BACKUP, bytes: 1 });
            }
            node.handle(now_ms, Event::Tick);
            node.handle(now_ms, Event::SnapshotHolds { replica: BACKUP, bytes: held_bytes as u64 });
            node.begin_feeding(now_ms, 0);
            node.cx.actions.contains(&Action::CutOff(BACKUP))
        })
    };
    assert_eq!(cut_off_ms(2 * MB - 1, false), None);
    assert_eq!(cut_off_ms(2 * MB, true), None);
    assert_eq!(cut_off_ms(2 * MB, false), Some(IDLE_MS));
}
