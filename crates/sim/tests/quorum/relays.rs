//! Groups whose servers relay clients.

use super::stage::{ALWAYS, Stage, Verdict};
use relay::Closure;
use relay::mutants::{Mutant, with};
use sim::Violation;
use sim::explore::Outcome;
use sim::kinds;
use sim::quorum::{ANSWERS_LOST_WRITE, CALL_IS_OUT_OF_ORDER, CALLER_IS_OUT_OF_STEP, TRANSACTION_IS_LOST};
use sim::quorum::{BACKLOG_SUFFICES, HANDSHAKE_HANGS, JOB_GOES_TO_DEAD_SESSION, LATE_WRITE_RUNS, SUBSCRIBER_IS_LOST};
use sim::quorum::{Clocks, Fault, FaultKind, Moment, Point, ProxyFault, Target, Way};
use sim::quorum::{
    Counts, DEAD_RELAY_IS_SERVED, DEAD_TRUNK_IS_SERVED, Loss, OLD_WRITE_RUNS, Plan, RELAY_HANGS, Relaying,
    SLOW_WORK_LAPSES, WRITE_RUNS_TWICE, run,
};

const SEEDS: u64 = 20;
/// How far the search for a fault goes.
const SEEDS_MAX: u64 = 3000;

#[test]
fn links_end_with_the_contact_of_their_servers() {
    kinds::must_hold("contacts", 1..=SEEDS);
}

/// A relay that served nobody would pass too.
#[test]
#[ignore = "runs in .ci/nightly"]
fn relays_serve_lapse_and_bring_idle_clients_back() {
    let mut all = Counts::default();
    for seed in 1..=50 {
        all += run(&Plan::for_contacts(seed), false).expect("it holds").1;
    }
    assert!(all.relayed_replies >= 1000 && all.lapses >= 10 && all.returned_sessions >= 2, "{all:?}");
    assert!(all.relay_channels >= 30 && all.repeated_reads >= 10, "{all:?}");
    assert!(all.relayed_calls >= 5000 && all.proxied_calls >= 1000, "{all:?}");
    assert!(all.resolutions >= 200 && all.restored_writes >= 50 && all.reads_again >= 1, "{all:?}");
    assert!(all.relayed_elements >= 1000 && all.silent_proxies >= 10 && all.fenced_links >= 10, "{all:?}");
    assert!(all.heard_messages >= 500 && all.resumed_subscribers >= 20 && all.replays >= 5, "{all:?}");
    assert!(all.flushed_caches >= 20, "{all:?}");
}

/// Few sessions watch a key just when their primary is lost, so this takes more worlds.
#[test]
#[ignore = "runs in .ci/nightly"]
fn relays_resume_stream_readers_and_keep_watches() {
    let mut all = Counts::default();
    for seed in 1..=200 {
        all += run(&plan_with_waits_and_watches(seed), false).expect("it holds").1;
    }
    assert!(all.resumed_stream_readers >= 10 && all.kept_watches >= 5 && all.failed_watches >= 5, "{all:?}");
}

/// Some seed must give the finding when it is `spoiled`, and hold otherwise. The search begins with the seed that found it last.
#[track_caller]
fn assert_found(finding: &str, first: u64, spoiled: impl Fn(Plan) -> Result<(Outcome, Counts), Violation>) {
    assert_found_in(|seed| Plan::without_procedures(seed).with_relays(), finding, first, spoiled);
}

#[track_caller]
fn assert_found_in(
    plan: fn(u64) -> Plan,
    finding: &str,
    first: u64,
    spoiled: impl Fn(Plan) -> Result<(Outcome, Counts), Violation>,
) {
    let shows = |seed: &u64| spoiled(plan(*seed)).is_err_and(|found| found.what.contains(finding));
    let seed = (first..first + SEEDS_MAX).find(shows).unwrap_or_else(|| panic!("no seed finds that {finding}"));
    eprintln!("{finding}: seed {seed}");
    if let Err(found) = run(&plan(seed), Stage::is_verbose()) {
        panic!("seed {seed} fails anyway: {found:?}");
    }
}

#[test]
fn each_broken_rule_of_the_contact_is_found() {
    let faults = [
        (Mutant::PrimaryKeepsLapsedLinks, DEAD_RELAY_IS_SERVED, 21),
        (Mutant::RelayKeepsLapsedLinks, RELAY_HANGS, 7),
        (Mutant::BusyCountsAsLapse, SLOW_WORK_LAPSES, 6),
        (Mutant::DeadTrunkKeepsContact, DEAD_TRUNK_IS_SERVED, 17),
        (Mutant::RepeatsWrites, WRITE_RUNS_TWICE, 1),
    ];
    for (fault, finding, first) in faults {
        assert_found(finding, first, |plan| with(fault, || run(&plan, false)));
    }
}

#[test]
fn a_cache_that_outlasts_a_move_is_found() {
    assert_found(sim::quorum::CACHE_OUTLASTS_LINK, 1, |plan| with(Mutant::KeepsCache, || run(&plan, false)));
}

#[test]
fn each_broken_rule_of_silent_proxies_is_found() {
    let faults = [
        (Mutant::ServesSilentProxy, JOB_GOES_TO_DEAD_SESSION, 108),
        (Mutant::DropsSilentLinks, SUBSCRIBER_IS_LOST, 8),
        (Mutant::RunsBeforeFence, LATE_WRITE_RUNS, 1290),
    ];
    for (fault, finding, first) in faults {
        assert_found(finding, first, |plan| with(fault, || run(&plan, false)));
    }
}

#[test]
fn a_client_that_resends_doubles_a_write_without_receipts() {
    assert_found(WRITE_RUNS_TWICE, 1, |mut plan| {
        plan.relaying = plan.relaying.map(|usual| Relaying { has_receipts: false, resends: true, ..usual });
        run(&plan, false)
    });
}

#[test]
fn each_broken_rule_of_the_receipts_is_found() {
    let faults = [
        (Mutant::SettlesBeforeReplies, WRITE_RUNS_TWICE, 9),
        (Mutant::SettlesOnlyByBytes, BACKLOG_SUFFICES, 208),
        (Mutant::ResolvesWithoutFence, WRITE_RUNS_TWICE, 889),
        (Mutant::AnswersBeforeCommit, "with data that no majority has", 106),
        (Mutant::TrustsShortBacklog, WRITE_RUNS_TWICE, 1),
        (Mutant::TrustsShortBacklog, CALL_IS_OUT_OF_ORDER, 1),
        (Mutant::CountsCutReceipt, ANSWERS_LOST_WRITE, 77),
        (Mutant::SkipsMissingReplies, CALLER_IS_OUT_OF_STEP, 47),
        (Mutant::ContinuesOutsideRest, TRANSACTION_IS_LOST, 11),
        (Mutant::RefusesInDoubt, sim::quorum::WRITE_IS_DENIED, 4),
    ];
    for (fault, finding, first) in faults {
        assert_found(finding, first, |plan| with(fault, || run(&plan, false)));
    }
}

/// Only the resets of the proxy's trunks befall this group. Its callers are busy throughout.
fn reset_big_reads(seed: u64) -> Verdict<Counts> {
    let busy = Fault { at: 1000, waits_for: None, ms: 20_000, target: Target::Other(1), kind: FaultKind::SlowSyncs(1) };
    let relaying = Some(Relaying { has_big_reads: true, ..Relaying::USUAL });
    let plan = Plan { seed: 4 * seed, relaying, faults: vec![busy], heal_at: 21_000, ..Plan::quiet(3, 3, ALWAYS) };

    let mut stage = Stage::new(plan)?;
    stage.run_for(21_000);
    stage.finish()
}

#[test]
fn no_request_gets_the_reply_that_follows_a_cancelled_read() -> Verdict {
    let is_out_of_step = |seed: &u64| {
        let verdict = with(Mutant::OverlooksLostReply, || reset_big_reads(*seed));
        verdict.is_err_and(|found| found.what.contains(CALLER_IS_OUT_OF_STEP))
    };
    // The search begins with the seed that found it last.
    let seed = (113..SEEDS_MAX).find(is_out_of_step).expect("the planted fault puts a caller out of step");
    eprintln!("{CALLER_IS_OUT_OF_STEP}: seed {seed}");

    let counts = reset_big_reads(seed)?;
    assert!(counts.cancelled_reads > 0 && counts.stopped_links > 0, "{counts:?}");
    Ok(())
}

#[test]
fn each_broken_rule_of_state_and_transactions_is_found() {
    use sim::quorum::{STATE_IS_WRONG, TRANSACTION_IS_WRONG};

    let faults = [
        (Mutant::StateOvertakesReplies, STATE_IS_WRONG, 855),
        (Mutant::ForgetsQueued, TRANSACTION_IS_WRONG, 4),
        (Mutant::KeepsEndedTransaction, TRANSACTION_IS_WRONG, 4),
    ];
    for (fault, finding, first) in faults {
        assert_found(finding, first, |plan| with(fault, || run(&plan, false)));
    }
}

fn plan_with_waits_and_watches(seed: u64) -> Plan {
    let mut plan = Plan::without_procedures(seed).with_relays();
    plan.relaying = plan.relaying.map(|usual| Relaying { waits_and_watches: true, ..usual });
    plan
}

#[test]
fn each_broken_rule_of_stream_readers_watches_and_logins_is_found() {
    let faults = [
        (Mutant::RepeatsStreamEnd, sim::quorum::STREAM_END_IS_TAKEN_TWICE, 9),
        (Mutant::WatchesSkipOwnWrites, sim::quorum::WATCH_MISSES_CHANGE, 44),
        (Mutant::WatchesTrustShortBacklog, sim::quorum::WATCH_MISSES_CHANGE, 4),
        (Mutant::TouchesGoStale, sim::quorum::WATCH_MISSES_CHANGE, 53),
        (Mutant::AnswersLogin, sim::quorum::LOGIN_GETS_ERROR, 13),
    ];
    for (fault, finding, first) in faults {
        assert_found_in(plan_with_waits_and_watches, finding, first, |plan| with(fault, || run(&plan, false)));
    }
}

/// The proxy's trunks are reset now and then, while the primary runs one long script after another.
fn reset_during_scripts(seed: u64) -> Verdict<Counts> {
    let busy = Fault { at: 1000, waits_for: None, ms: 20_000, target: Target::Other(1), kind: FaultKind::SlowSyncs(1) };
    let relaying = Some(Relaying { waits_and_watches: true, ..Relaying::USUAL });
    let plan = Plan { seed: 4 * seed, relaying, faults: vec![busy], heal_at: 21_000, ..Plan::quiet(3, 3, ALWAYS) };

    let mut stage = Stage::new(plan)?;
    for _ in 0..8 {
        stage.run_for(1000);
        stage.strike(0, FaultKind::EndlessScript(60_000), 1500);
        stage.send(0, sim::quorum::Command::Set(0))?;
        stage.run_for(1500);
    }
    stage.finish()
}

#[test]
fn no_watch_is_kept_while_a_script_hides_its_changes() -> Verdict {
    let misses_change = |seed: &u64| {
        let verdict = with(Mutant::WatchesIgnoreScript, || reset_during_scripts(*seed));
        verdict.is_err_and(|found| found.what.contains(sim::quorum::WATCH_MISSES_CHANGE))
    };
    // The search begins with the seed that found it last.
    let seed = (17..SEEDS_MAX).find(misses_change).expect("the planted fault keeps a watch");
    eprintln!("a script hides a change: seed {seed}");

    reset_during_scripts(seed).map(drop)
}

#[test]
fn each_broken_rule_of_messages_is_found() {
    use sim::quorum::MESSAGE_IS_MISSED;

    for (fault, first) in
        [(Mutant::HeardOvertakesMessages, 108), (Mutant::ResumesBeyondHistory, 412), (Mutant::ReplaysOnlyInherited, 20)]
    {
        assert_found(MESSAGE_IS_MISSED, first, |plan| with(fault, || run(&plan, false)));
    }

    let answers_early = repl::mutants::Mutant::GateLetsPublishersPass;
    assert_found("with data that no majority has", 2, |plan| repl::mutants::with(answers_early, || run(&plan, false)));
}

#[test]
fn a_primary_that_is_cut_off_from_its_voters_confirms_no_change_of_subscriptions() -> Verdict {
    assert_met(Mutant::ConfirmsWithoutProbe, sim::quorum::CONFIRMATION_IS_STALE, 5400, |ms| {
        let cut = |places| FaultKind::Cut(places, Way::Both);
        meet_all(
            [1, 2]
                .map(|places| Fault { at: 3000, waits_for: None, ms, target: Target::Server(0), kind: cut(places) })
                .into(),
        )
    })
}

#[test]
fn a_subscriber_resumes_after_each_loss_of_its_primary() -> Verdict {
    let freeze = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);
    for fault in [FaultKind::Crash(Loss::Process), FaultKind::Crash(Loss::Power), freeze] {
        assert_eq!(meet(fault, 4000)?.resumed_subscribers, 1, "{fault:?}");
    }
    Ok(())
}

/// The primary's machine loses its power twice, and runs for `between_ms` in between. That run resets a relay's contact
/// link, whose next attempt vanishes in the second outage. The relay's server then replicates from the third process.
fn lose_power_twice(between_ms: u64) -> Verdict {
    let relaying = Some(Relaying::USUAL);
    let mut stage = Stage::new(Plan { relaying, ..Plan::quiet(3, 3, ALWAYS) })?;
    stage.run_for(1000);

    for running_ms in [between_ms, 6000] {
        stage.kill(0, Loss::Power);
        stage.run_for(700);
        stage.start(0);
        stage.run_for(running_ms);
    }
    stage.end()
}

#[test]
fn the_stream_of_a_later_process_keeps_no_contact_with_the_earlier_one() -> Verdict {
    // The second process must get exactly one beat, so the time depends on when the beats are due.
    let hangs = |between_ms: &u64| {
        let verdict = with(Mutant::NewStreamKeepsContact, || lose_power_twice(*between_ms));
        verdict.is_err_and(|found| found.what.contains(RELAY_HANGS))
    };
    let between_ms = (50..1000).step_by(50).find(hangs).expect("the planted fault makes a relay hang");

    lose_power_twice(between_ms)
}

/// A quiet group with relays, which fails over by itself, meets one fault after 3 s. Its callers are busy then.
fn meet(kind: FaultKind, ms: u64) -> Verdict<Counts> {
    meet_all(vec![Fault { at: 3000, waits_for: None, ms, target: Target::Primary, kind }])
}

fn meet_all(faults: Vec<Fault>) -> Verdict<Counts> {
    let heal_at = faults[0].at + faults[0].ms + 3000;

    // No router resets the proxy's trunks meanwhile.
    let relaying = Some(Relaying { resets_trunks: false, ..Relaying::USUAL });
    let mut plan = Plan { relaying, faults, heal_at, failover_after_ms: 1000, ..Plan::quiet(3, 3, ALWAYS) };
    plan.servers[1].priority = 50;
    // Each length gets other delays and choices. These seeds have trunks.
    plan.seed = 4 * plan.faults[0].ms;

    let mut stage = Stage::new(plan)?;
    stage.run_for(heal_at);
    stage.finish()
}

#[test]
fn sessions_wait_out_a_full_disk_of_the_primary_or_move_to_its_successor() -> Verdict {
    use repl::mutants::{Mutant, with};

    for (ms, elections) in [(300, 0), (5000, 1)] {
        let fill_disk = || meet(FaultKind::Disk(sim::disk::Fault::Full), ms);
        let refused = |counts: Counts| counts.closures[Closure::Refused as usize];

        let counts = fill_disk()?;
        assert_eq!((counts.refused_calls, refused(counts), counts.elections), (0, 0, elections), "{ms} ms");
        assert!(refused(with(Mutant::QuorumClosesAtFailedSync, fill_disk)?) > 0, "{ms} ms");
        assert!(with(Mutant::QuorumRefusesBeforeSuccessor, fill_disk)?.refused_calls > 0, "{ms} ms");
    }
    Ok(())
}

#[test]
fn the_successor_of_a_full_primary_refuses_no_write_while_the_third_voter_connects() -> Verdict {
    use repl::mutants::{Mutant, with};

    let full = FaultKind::Disk(sim::disk::Fault::Full);
    let cut = FaultKind::Cut(1, Way::Both);
    let faults = vec![
        Fault { at: 3000, waits_for: None, ms: 6000, target: Target::Primary, kind: full },
        Fault { at: 3000, waits_for: Some((Moment::Win, 0)), ms: 900, target: Target::Cause, kind: cut },
    ];

    assert_eq!(meet_all(faults.clone())?.refused_calls, 0);
    assert!(with(Mutant::QuorumMissesNewVoters, || meet_all(faults))?.refused_calls > 0);
    Ok(())
}

/// A fault of some length must give the finding while the rule is broken, and hold with that length otherwise.
/// The search begins with the length that found it last.
#[track_caller]
fn assert_met(mutant: Mutant, finding: &str, first_ms: u64, meet: impl Fn(u64) -> Verdict<Counts>) -> Verdict {
    let shows = |ms: &u64| with(mutant, || meet(*ms)).is_err_and(|found| found.what.contains(finding));
    let ms = (first_ms..24_000).step_by(70).find(shows).unwrap_or_else(|| panic!("no length finds that {finding}"));
    eprintln!("{finding}: {ms} ms");
    meet(ms).map(drop)
}

#[test]
fn a_primary_that_wakes_runs_no_write_that_its_relays_have_given_up() -> Verdict {
    let freeze = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);
    let cut = FaultKind::Isolate(0, Way::Both);

    // The cut begins when writes wait in the primary's sockets, and keeps the relays' resets away.
    let fault = |at, ms, kind| Fault { at, waits_for: None, ms, target: Target::Server(0), kind };
    let meet_both = |ms| meet_all(vec![fault(3000, ms, freeze), fault(3700, ms, cut)]);
    assert_met(Mutant::FrozenPrimaryRunsOldRequests, OLD_WRITE_RUNS, 8000, meet_both)
}

#[test]
fn the_oldest_bytes_after_a_cut_get_no_job_for_a_worker_that_has_left() -> Verdict {
    assert_met(Mutant::ResumesAtFirstByte, JOB_GOES_TO_DEAD_SESSION, 13_950, |ms| {
        meet(FaultKind::Proxy(ProxyFault::CutOff), ms)
    })
}

#[test]
fn a_session_that_its_proxy_has_closed_ends_at_the_primary_although_its_trunk_is_dead() -> Verdict {
    let lose_flows = || meet(FaultKind::Proxy(ProxyFault::LosesFlows), 8000);

    assert!(lose_flows()?.fenced_links > 0);
    assert_eq!(with(Mutant::ForgetsFences, lose_flows)?.fenced_links, 0);
    Ok(())
}

#[test]
fn a_subscriber_that_checks_its_health_keeps_its_silent_trunk() -> Verdict {
    assert_met(Mutant::MovesOutsideRest, SUBSCRIBER_IS_LOST, 8000, |ms| {
        meet(FaultKind::Proxy(ProxyFault::LosesFlows), ms)
    })
}

#[test]
fn a_trunk_that_dies_in_the_first_handshake_makes_no_client_time_out() -> Verdict {
    let lose_trunk = |kind, ms| meet_all(vec![Fault { at: 0, waits_for: None, ms, target: Target::Server(1), kind }]);

    assert_met(Mutant::AwaitsDeadHandshake, HANDSHAKE_HANGS, 8770, |ms| {
        lose_trunk(FaultKind::DropNextTrunk, ms + 3000)
    })?;
    lose_trunk(FaultKind::Proxy(ProxyFault::LosesNextTrunk), 14_000).map(drop)
}

#[test]
fn a_tracking_client_is_closed_before_any_session_continues_without_its_silent_primary() -> Verdict {
    let freeze = FaultKind::Freeze(Point::BetweenRounds, Clocks::All);
    assert_met(Mutant::AwaitsSilentPrimary, sim::quorum::CACHE_MISSES_WRITES, 8000, |ms| meet(freeze, ms))
}

#[test]
fn neither_end_keeps_a_silent_link_for_good() -> Verdict {
    for fault in [ProxyFault::CutOff, ProxyFault::LosesFlows, ProxyFault::Freezes, ProxyFault::Dies] {
        let counts = meet(FaultKind::Proxy(fault), 65_000)?;
        assert!(counts.silent_proxies > 0, "{fault:?}");
    }

    let spoiled = with(Mutant::ServesSilentProxy, || meet(FaultKind::Proxy(ProxyFault::Dies), 65_000));
    assert!(spoiled.is_err_and(|found| found.what.contains(DEAD_RELAY_IS_SERVED)));
    Ok(())
}
