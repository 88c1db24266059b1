//! What can befall a world of servers: faults of machines, and what people do. They are data, so that shrinking can leave some out.

use super::plan::{Plan, draw_settings};
use crate::Time;
use base::rng::Rng;
use repl::Settings;

/// Something that happens.
#[derive(Clone, Debug)]
pub struct Fault {
    /// When.
    pub at: Time,
    /// For how long; what is over after that is undone.
    pub ms: u64,
    /// What.
    pub kind: FaultKind,
}

/// What the disk of a server has when it starts again.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disk {
    /// What was saved: the writes since then are lost.
    Kept,
    /// Nothing.
    Lost,
    /// A copy of this server's file.
    CopyOf(usize),
}

/// What can happen to a server, or what people do with it.
#[derive(Clone, Debug)]
pub enum FaultKind {
    /// It dies and comes back. Its machine resets its connections, or is gone with them: then nobody is told.
    Crash {
        /// Which.
        server: usize,
        /// Its connections are reset.
        reset: bool,
        /// What it finds when it starts again.
        disk: Disk,
    },
    /// It does not run for a while.
    Hang {
        /// Which.
        server: usize,
    },
    /// It reads little at a time.
    ReadSlowly {
        /// Which.
        server: usize,
    },
    /// Its connections have little bandwidth.
    SlowLink {
        /// Which.
        server: usize,
        /// What each carries in a millisecond.
        bytes_per_ms: u64,
    },
    /// It reports that it cannot move its log to the disk.
    SpillFails {
        /// Which.
        server: usize,
    },
    /// Servers with a bit in the mask cannot reach those without; one way only, or both.
    Partition {
        /// One bit for each server.
        mask: u32,
        /// Only from those in the mask to the others.
        one_way: bool,
    },
    /// Its connections are lost, again and again; sometimes one end does not hear of it.
    LoseConnections {
        /// Which.
        server: usize,
    },
    /// The stream of its primary holds what no primary sends, and what came just before was wrong already.
    BreakStream {
        /// Which replica.
        server: usize,
    },
    /// The next data that it receives cannot be used.
    RefuseData {
        /// Which replica.
        server: usize,
        /// It will not be better the next time.
        lasting: bool,
    },
    /// It saves its data.
    Save {
        /// Which.
        server: usize,
    },
    /// Much is written for a moment.
    Burst {
        /// On which.
        server: usize,
        /// Bytes each millisecond.
        bytes: u16,
    },
    /// `REPLICAOF`, or `REPLICAOF NO ONE`.
    Repoint {
        /// Which.
        server: usize,
        /// Whom it follows from now on.
        follows: Option<usize>,
    },
    /// `FAILOVER`.
    FailOver {
        /// Of which primary.
        server: usize,
        /// `TO`.
        target: Option<usize>,
        /// `TIMEOUT`.
        timeout_ms: Option<u64>,
        /// `FORCE`.
        force: bool,
        /// `FAILOVER ABORT` follows when the fault is over.
        abort: bool,
    },
    /// It is stopped in good order, and started again.
    Stop {
        /// Which.
        server: usize,
        /// A replica is to take over first.
        hand_over: bool,
        /// Replicas get time to catch up.
        wait: bool,
        /// So much at most.
        timeout_ms: u64,
        /// It goes on after all, if it still runs when half the time is over.
        cancel: bool,
    },
    /// `CONFIG SET`.
    Configure {
        /// Which.
        server: usize,
        /// All that is in force from now on.
        settings: Settings,
    },
}

impl Fault {
    /// Whether an attempt to follow fails by it for a reason that most likely stays.
    pub fn is_lasting(&self) -> bool {
        matches!(self.kind, FaultKind::BreakStream { .. } | FaultKind::RefuseData { lasting: true, .. })
    }
}

/// How many kinds `draw` knows.
const KINDS: u64 = 16;

/// The faults of a plan, in the order of time.
pub(super) fn draw_faults(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let count = rng.below(20);
    // Some runs have only a few kinds: then these meet each other more often.
    let kinds = 1 << rng.below(KINDS) | 1 << rng.below(KINDS) | if rng.below(2) == 0 { (1 << KINDS) - 1 } else { 0 };
    let mut faults: Vec<Fault> = Vec::new();
    while (faults.len() as u64) < count {
        let number = rng.below(KINDS);
        if kinds & (1 << number) != 0 {
            // Much only goes wrong where one thing follows another at once.
            let at = match faults.last() {
                Some(last) if yes(rng, 2) => (last.at + rng.below(150)).min(plan.heal_at),
                _ => 800 + rng.below(plan.heal_at - 800),
            };
            faults.push(Fault { at, ms: 30 + rng.below(2) * rng.below(4000), kind: draw(rng, plan, number) });
        }
    }
    // What chance alone hardly ever brings together.
    match rng.below(6) {
        0 | 1 => faults.extend(disturb_fail_over(rng, plan)),
        2 => faults.extend(disturb_reading(rng, plan)),
        _ => {}
    }
    faults.sort_by_key(|fault| fault.at);
    faults
}

/// A fail-over whose target is cut off or dies just then, and is maybe pointed elsewhere before it hears of it.
fn disturb_fail_over(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let servers = plan.follows.len() as u64;
    let (server, other) = (1 + rng.below(servers - 1) as usize, rng.below(servers) as usize);
    let (at, force) = (800 + rng.below(plan.heal_at - 800), yes(rng, 8));
    let cut = at + rng.below(30 + 4 * plan.delay_ms.1);
    let cut_by = match rng.below(4) {
        0 => FaultKind::LoseConnections { server },
        1 => FaultKind::Crash { server, reset: true, disk: Disk::Kept },
        way => FaultKind::Partition { mask: 1, one_way: way == 2 },
    };
    let kind = FaultKind::FailOver { server: 0, target: Some(server), timeout_ms: None, force, abort: false };
    let mut faults =
        vec![Fault { at, ms: 3000, kind }, Fault { at: cut, ms: rng.below(2) * rng.below(1500), kind: cut_by }];
    if yes(rng, 2) {
        let follows = (other != server).then_some(other);
        faults.push(Fault { at: cut + rng.below(60), ms: 1, kind: FaultKind::Repoint { server, follows } });
    }
    faults
}

/// A replica that reads slowly loses its connection again and again, in the middle of whatever it reads.
fn disturb_reading(rng: &mut Rng, plan: &Plan) -> Vec<Fault> {
    let server = 1 + rng.below(plan.follows.len() as u64 - 1) as usize;
    let (at, ms) = (800 + rng.below(plan.heal_at - 800), 500 + rng.below(3000));
    let lost = Fault { at, ms, kind: FaultKind::LoseConnections { server } };
    vec![Fault { at, ms, kind: FaultKind::ReadSlowly { server } }, lost]
}

/// One time in so many.
fn yes(rng: &mut Rng, one_in: u64) -> bool {
    rng.below(one_in) == 0
}

fn draw(rng: &mut Rng, plan: &Plan, number: u64) -> FaultKind {
    let servers = plan.follows.len() as u64;
    let (server, other) = (rng.below(servers) as usize, rng.below(servers) as usize);
    let primary = if rng.below(3) == 0 { server } else { 0 };
    match number {
        0 | 1 => {
            let disk = match () {
                () if yes(rng, 4) => Disk::Lost,
                () if yes(rng, 3) => Disk::CopyOf(other),
                () => Disk::Kept,
            };
            FaultKind::Crash { server: if yes(rng, 2) { primary } else { server }, reset: !yes(rng, 3), disk }
        }
        2 => FaultKind::Hang { server },
        3 => FaultKind::ReadSlowly { server },
        4 | 5 => FaultKind::Partition { mask: rng.below(1 << servers) as u32, one_way: number == 5 },
        6 => FaultKind::LoseConnections { server },
        7 => FaultKind::BreakStream { server },
        8 => FaultKind::RefuseData { server, lasting: yes(rng, 3) },
        9 => FaultKind::Save { server },
        10 => FaultKind::Burst { server: primary, bytes: rng.below(12_000) as u16 },
        11 | 12 => FaultKind::Repoint { server, follows: (other != server && !yes(rng, 3)).then_some(other) },
        13 => FaultKind::FailOver {
            server: primary,
            target: yes(rng, 2).then_some(other),
            timeout_ms: yes(rng, 2).then(|| 1 + rng.below(1500)),
            force: rng.below(3) == 0,
            abort: rng.below(4) == 0,
        },
        14 => FaultKind::Stop {
            server: primary,
            hand_over: yes(rng, 2),
            wait: !yes(rng, 4),
            timeout_ms: rng.below(3000),
            cancel: rng.below(4) == 0,
        },
        _ => FaultKind::Configure { server, settings: draw_settings(rng) },
    }
}
