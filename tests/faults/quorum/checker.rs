//! The checker of histories must find what the other tests rely on it to find.

use crate::support::hosts::history::{Call, History, Step};
use std::time::{Duration, Instant};

#[test]
fn a_history_may_not_show_stale_reads_or_refused_writes_but_may_show_unknown_ones_late() {
    let is_linearizable = |steps: &[Step]| {
        let start = Instant::now();
        let call = |(step, n): (&Step, u64)| {
            let at = |ms| start + Duration::from_millis(10 * n + ms);
            Call { key: 0, step: step.clone(), host: 0, sent: at(0), ended: at(5) }
        };
        History(steps.iter().zip(0..).map(call).collect()).violation().is_none()
    };
    let (written, unknown) = (|| Step::Appended { number: 7, count: 1 }, || Step::Unknown { number: 7 });
    let (seen, unseen) = (|| Step::Read(vec![7]), || Step::Read(Vec::new()));
    assert!(is_linearizable(&[unseen(), written(), seen()]));
    assert!(is_linearizable(&[unknown(), unseen()]));
    assert!(is_linearizable(&[unknown(), unseen(), seen()]));
    assert!(!is_linearizable(&[written(), unseen()]));
    assert!(!is_linearizable(&[unknown(), seen(), unseen()]));
    assert!(!is_linearizable(&[written(), Step::Appended { number: 8, count: 1 }]));
    assert!(!is_linearizable(&[seen()]));
}
