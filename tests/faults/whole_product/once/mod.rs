//! Published libraries write through the faults of a group from `rekindle init`, and each write runs once.
//!
//! `ONCE_FAULTS` says how many faults each test causes. With `--nocapture` the tests print their figures.

mod crew;
mod primary_port;
mod proxy;
mod report;

use crate::support::hosts::site::{Site, wait_for};
use crew::Crew;

fn fault_count() -> usize {
    std::env::var("ONCE_FAULTS").map_or(6, |count| count.parse().expect("ONCE_FAULTS"))
}

/// What befalls one machine.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Freeze,
    CutOff,
    PowerCut,
}

impl Fault {
    /// Those that need no special disk.
    const ALL: [Self; 3] = [Self::Kill, Self::Freeze, Self::CutOff];

    /// Begins and ends with a whole group. The machine returns only when the crews work without it.
    fn strike(self, site: &Site, host: usize, crews: &[&Crew]) {
        match self {
            Self::Kill => site.switch_off(host),
            Self::Freeze => site.signal(host, "STOP"),
            Self::CutOff => site.isolate(host),
            Self::PowerCut => site.cut_power(host),
        }

        let others: Vec<usize> = site.machines().into_iter().filter(|other| *other != host).collect();
        let leads_two = |other: &&usize| site.has(**other, &[("quorum_state", "leading"), ("quorum_voters_up", "2")]);
        wait_for("a primary that misses the machine", || others.iter().find(leads_two));
        for crew in crews {
            crew.await_work();
        }

        match self {
            Self::Kill => site.switch_on(host),
            Self::Freeze => site.signal(host, "CONT"),
            Self::CutOff => site.net.heal(),
            Self::PowerCut => {
                site.net.heal();
                site.switch_on(host);
            }
        }
        site.settle();
        for crew in crews {
            crew.await_work();
        }
    }
}
