//! Groups with a standby site.

use super::stage::{ALWAYS, FOR_EVER, Stage, Verdict};
use member::quorum::{CallOff, State};
use repl::mutants::{self, Mutant};
use sim::kinds;
use sim::quorum::{
    Command, Cost, Counts, FaultKind, Loss, Order, PROXY_RETURNS, Persistence, Plan, SiteTrial, Way, World, run,
};

const SEEDS: u64 = 15;

#[test]
fn random_groups_with_a_standby_site_hold() {
    kinds::must_hold("sites", 1..=SEEDS);
}

/// The group has five voters, the standby site has three servers, and the trial begins during an election.
#[test]
fn a_trial_begins_only_once_the_standby_site_has_enough_voters() {
    kinds::must_hold("sites", 78_000_056..=78_000_056);
}

#[test]
#[ignore = "runs in .ci/nightly"]
fn the_worlds_switch_promote_and_resume() {
    let mut all = Counts::default();
    for seed in 1..=40 {
        all += run(&Plan::for_sites(seed), false).expect("it holds").1;
    }
    assert!(all.switches >= 3 && all.disasters >= 2 && all.resumed_sites >= 1 && all.standby_claims >= 1000, "{all:?}");
    assert!(all.second_disasters >= 1 && all.tempted_proxies >= 1, "{all:?}");
}

#[test]
fn the_worlds_find_a_site_that_stays_outside() {
    let returns_empty =
        |plan: &Plan| plan.has_seeds && matches!(plan.site_trial, Some(SiteTrial::Disaster(_, Some(Loss::Disk))));
    let finding = |plan: Plan| mutants::with(Mutant::QuorumLeavesEmptySite, || run(&plan, false).err());
    let plans = (1..5000).map(Plan::for_sites).filter(returns_empty);
    assert!(plans.filter_map(finding).any(|violation| violation.what.contains("stays outside")));
}

/// A redirect leads sessions to the forced primary, which ends before the proxy has asked it. Then the replaced site
/// answers again.
#[test]
fn a_proxy_remembers_the_epoch_that_a_redirect_has_led_it_to() {
    use relay::mutants::{Mutant, with};

    let plan = Plan::for_sites(73_000_251);
    let found = with(Mutant::ForgetsEpochOfRedirect, || run(&plan, false)).expect_err("the proxy returns");
    assert!(found.what.contains(PROXY_RETURNS), "{found:?}");
    run(&plan, false).expect("it holds otherwise");
}

#[test]
fn the_worlds_find_a_proxy_that_returns_to_a_replaced_site() {
    use relay::mutants::{Mutant, with};

    let tempts = |plan: &Plan| plan.relaying.is_some() && matches!(plan.site_trial, Some(SiteTrial::Disaster(..)));
    let returns = |plan: &Plan| {
        with(Mutant::ForgetsEpochs, || run(plan, false)).is_err_and(|found| found.what.contains(PROXY_RETURNS))
    };

    let plan = (1..500).map(Plan::for_sites).filter(tempts).find(returns).expect("a seed finds it");
    assert_eq!(run(&plan, false).expect("it holds otherwise").1.tempted_proxies, 1);
}

const HOME: [usize; 3] = [0, 1, 2];
const FAR: [usize; 3] = [3, 4, 5];

/// So many voters at home, and as many servers 30 ms away.
fn plan(voters: u8, persistence: Persistence) -> Plan {
    let mut plan = Plan::quiet(voters, 2 * usize::from(voters), persistence);
    plan.servers[voters.into()..].iter_mut().for_each(|server| server.site = 1);
    Plan { failover_after_ms: 600, ..plan }
}

/// A group whose standby site keeps up, and the member that holds the link.
fn settled(plan: Plan) -> Verdict<(Stage, usize)> {
    let mut stage = Stage::new(plan)?;
    let holder = await_holder(&mut stage)?;
    stage.run_for(1200);
    Ok((stage, holder))
}

fn await_holder(stage: &mut Stage) -> Verdict<usize> {
    stage.expect_soon(|world| world.holder().is_some(), "not exactly one copy crosses the link")?;
    Ok(stage.holder().unwrap())
}

fn leader_in(world: &World, site: usize) -> Option<usize> {
    world.running_in(site).into_iter().find(|s| world.is(*s, State::Leading))
}

fn promote(stage: &mut Stage, s: usize) -> Verdict {
    stage.run_for(2500);
    stage.order(s, Order::ForceAnyway);
    stage.await_leader(s)
}

#[test]
pub fn one_copy_crosses_the_link_also_after_its_holder_has_lost_its_disk() -> Verdict {
    for seed in 1..=6 {
        let (mut stage, holder) = settled(Plan { seed, ..plan(3, ALWAYS).with_seeds() })?;
        stage.expect(stage.crossed().1 == 1, "not one full sync sets the site up")?;
        // The empty server is the first to reach the primary when the link returns.
        stage.split(&HOME, &FAR);
        stage.restart(holder, Loss::Disk);
        stage.run_for(4000);
        stage.repair_between(&HOME, &[holder]);
        stage.run_for(900);
        let others: Vec<usize> = FAR.into_iter().filter(|s| *s != holder).collect();
        stage.repair_between(&HOME, &others);
        await_holder(&mut stage)?;
        stage.expect(stage.crossed().1 == 1, "a second full sync crosses the link")?;
        assert!(stage.listed_servers() == HOME && FAR.iter().all(|s| stage.value(*s, 0) == stage.value(0, 0)));
        stage.end()?;
    }
    Ok(())
}

#[test]
pub fn a_standby_never_gets_a_write_that_an_election_undoes() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS))?;
    stage.split(&[0], &[1, 2]);
    stage.send(0, Command::Set(1))?;
    stage.wait(|world| world.is(1, State::Leading) || world.is(2, State::Leading))?;
    stage.finish()?;
    assert!(stage.value(0, 1) != 0 && stage.value(holder, 1) == 0);
    stage.end()
}

#[test]
pub fn elections_during_a_break_cost_the_standby_no_full_sync() -> Verdict {
    let (mut stage, _) = settled(plan(3, ALWAYS))?;
    stage.try_sites(SiteTrial::Elections);
    let counts = stage.finish()?;
    assert!(counts.resumed_sites == 1 && counts.elections == 3, "{counts:?}");
    Ok(())
}

#[test]
fn a_link_that_fails_in_any_way_delays_no_write_at_home() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS))?;
    let faults = [Way::Both, Way::In, Way::Out].map(FaultKind::SiteCut);
    for fault in
        faults.into_iter().chain([FaultKind::SlowLink(1), FaultKind::Reset, FaultKind::SiteOutage(Loss::Power)])
    {
        stage.strike(holder, fault, 3000);
        for _ in 0..200 {
            let began = stage.now();
            stage.write(0, 1)?;
            assert!(stage.now() - began < 30, "{fault:?}");
        }
    }
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

#[test]
pub fn a_standby_behind_a_slow_link_names_the_time_that_its_data_has() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS))?;
    stage.strike(holder, FaultKind::SlowLink(1), FOR_EVER);
    let named_ms = stage.complete_until_ms(holder);
    for _ in 0..400 {
        stage.write(0, 1)?;
    }
    assert!(stage.complete_until_ms(holder) > named_ms && stage.value(holder, 1) != stage.value(0, 1));
    stage.end()
}

#[test]
fn a_switch_there_and_back_loses_nothing_and_needs_no_full_sync() -> Verdict {
    for voters in [3, 5] {
        let (mut stage, _) = settled(plan(voters, ALWAYS).with_seeds())?;
        let syncs = stage.finish()?.full_syncs;
        for site in [1, 0] {
            let primary = leader_in(&stage, 1 - site).unwrap();
            let value = stage.write(primary, 1)?;
            stage.order(primary, Order::Switch(site));
            stage.wait(|world| leader_in(world, site).is_some() && world.holder().is_some())?;
            assert_eq!(
                (stage.listed_servers(), stage.value(leader_in(&stage, site).unwrap(), 1)),
                (stage.running_in(site), value)
            );
            stage.run_for(1200);
        }
        assert_eq!(stage.finish()?.full_syncs, syncs);
    }
    Ok(())
}

#[test]
pub fn any_later_primary_finishes_a_switch() -> Verdict {
    for after_ms in (20..1500).step_by(120) {
        let (mut stage, _) = settled(plan(3, ALWAYS).with_seeds())?;
        stage.order(0, Order::Switch(1));
        stage.run_for(after_ms);
        stage.kill(0, Loss::Power);
        stage.run_for(1500);
        stage.start(0);
        stage.expect_soon(
            |world| world.listed_servers() == FAR && leader_in(world, 1).is_some(),
            "the switch is not finished",
        )?;
        stage.end()?;
    }
    Ok(())
}

#[test]
pub fn a_switch_over_a_very_long_link_survives_a_lost_disk() -> Verdict {
    for after_ms in (100..3000).step_by(130) {
        let mut plan = Plan { site_link: (110, 5000), ..plan(3, ALWAYS).with_seeds() };
        // The candidates are then at home, where the empty server refuses them at once.
        plan.servers[..3].iter_mut().for_each(|server| server.priority = 50);
        let (mut stage, _) = settled(plan)?;
        stage.order(0, Order::Switch(1));
        stage.run_for(after_ms);
        stage.restart(0, Loss::Disk);
        stage.run_for(10_000);
        stage.expect_soon(
            |world| world.listed_servers() == FAR && leader_in(world, 1).is_some(),
            "the switch is not finished",
        )?;
        stage.end()?;
    }
    Ok(())
}

#[test]
pub fn a_new_site_gets_its_first_copy_after_an_election_and_a_break() -> Verdict {
    for after_ms in (1000..3000).step_by(250) {
        let (mut stage, _) = settled(plan(3, ALWAYS).with_seeds())?;
        FAR.into_iter().for_each(|s| stage.restart(s, Loss::Disk));
        stage.run_for(after_ms);
        stage.kill(0, Loss::Process);
        stage.run_for(800);
        stage.start(0);
        stage.run_for(1200);
        stage.split(&HOME, &FAR);
        stage.run_for(4000);
        stage.heal_network();

        // No probe reminds the standbys of the primary.
        for s in FAR {
            stage.strike(s, FaultKind::Uncallable { is_silent: true }, FOR_EVER);
        }
        let has_data = |world: &mut World| FAR.iter().any(|s| world.report(*s).is_some_and(|report| report.has_data));
        stage.expect_soon(has_data, "not one copy crosses the link")?;
        stage.heal_network();
        await_holder(&mut stage)?;
        stage.end()?;
    }
    Ok(())
}

#[test]
pub fn a_switch_ends_if_only_one_member_may_become_the_primary() -> Verdict {
    for fit in FAR {
        let mut plan = plan(3, ALWAYS).with_seeds();
        FAR.into_iter().filter(|s| *s != fit).for_each(|s| plan.servers[s].priority = 0);
        let (mut stage, _) = settled(plan)?;
        stage.order(0, Order::Switch(1));
        // The others are ready first.
        stage.kill(fit, Loss::Process);
        stage.run_for(2000);
        stage.start(fit);
        stage.expect_soon(
            |world| world.listed_servers() == FAR && leader_in(world, 1) == Some(fit),
            "the switch is not finished",
        )?;
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_switch_to_a_site_that_lags_or_lacks_a_member_is_refused_and_one_that_is_stuck_is_called_off() -> Verdict {
    let active = |stage: &Stage| stage.report(0).unwrap().sites.unwrap().active;
    for fault in [FaultKind::Crash(Loss::Power), FaultKind::Lag] {
        let (mut stage, holder) = settled(plan(3, ALWAYS))?;
        stage.strike(holder, fault, 2400);
        stage.run_for(2300);
        stage.order(0, Order::Switch(1));
        stage.run_for(5000);
        assert_eq!(active(&stage), "main", "{fault:?}");
    }
    let (mut stage, _) = settled(plan(3, ALWAYS))?;
    stage.split(&HOME, &FAR);
    stage.order(0, Order::Switch(1));
    stage.run_for(5000);
    stage.write(0, 1)?;
    assert_eq!(active(&stage), "far");
    stage.order(0, Order::Switch(0));
    stage.run_for(100);
    stage.heal_network();
    await_holder(&mut stage)?;
    assert_eq!((active(&stage), stage.listed_servers()), ("main".into(), HOME.into()));
    stage.end()
}

#[test]
pub fn a_promoted_standby_takes_the_data_of_the_furthest_member() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS))?;
    let behind = FAR.into_iter().find(|s| *s != holder).unwrap();
    stage.kill(behind, Loss::Process);
    let value = stage.write(0, 1)?;
    stage.run_for(100);
    stage.strike(0, FaultKind::SiteOutage(Loss::Power), FOR_EVER);
    stage.restart(holder, Loss::Process);
    stage.strike(holder, FaultKind::Reset, 0);
    stage.start(behind);
    promote(&mut stage, behind).or_else(|_| stage.expect(false, "it lacks a write"))?;
    stage.expect(stage.value(behind, 1) == value, "the promoted server lacks a write that another member has")?;
    assert_eq!(stage.listed_servers(), FAR);
    stage.end()
}

#[test]
pub fn a_site_that_restarts_after_a_promotion_elects_nobody() -> Verdict {
    let clients = Plan::without_procedures(1).clients;
    let mut world = World::new(Plan { site_link: (150, 5000), clients, ..plan(3, ALWAYS) }, Stage::is_verbose());
    world.run_for(3000);
    let mut stage = Stage(world);
    stage.try_sites(SiteTrial::Disaster(0, Some(Loss::Power)));
    assert_eq!(stage.finish()?.disasters, 1);
    Ok(())
}

#[test]
pub fn a_returning_site_resumes_only_if_it_has_nothing_beyond_the_fork() -> Verdict {
    for (persistence, has_own_write) in [(ALWAYS, false), (ALWAYS, true), (Persistence::None, true)] {
        let (mut stage, holder) = settled(plan(3, persistence))?;
        let named_ms = stage.complete_until_ms(holder);
        stage.wait(|world| world.complete_until_ms(holder) > named_ms)?;
        if has_own_write {
            stage.split(&HOME, &FAR);
            stage.write(0, 1)?;
        } else {
            stage.strike(0, FaultKind::SiteOutage(Loss::Power), FOR_EVER);
        }
        promote(&mut stage, holder)?;
        // The stream of the promoted site must be the longer one, or no replica could ask for a part of it.
        for _ in 0..100 {
            stage.write(holder, 2)?;
        }
        let snapshots = stage.crossed().1;
        stage.heal_network();
        HOME.into_iter().for_each(|s| stage.start(s));
        stage.run_until(10_000, 10, |world| world.holder().is_some() || world.crossed().1 > snapshots);
        stage.finish()?;
        stage.expect(
            (stage.crossed().1 > snapshots) == has_own_write,
            "the old site keeps its own writes, or cannot resume",
        )?;
        await_holder(&mut stage)?;
        assert_eq!(stage.crossed().1 - snapshots, u64::from(has_own_write));
        assert!(HOME.iter().all(|s| (stage.value(*s, 1), stage.value(*s, 2)) == (0, stage.value(holder, 2))));
        stage.end()?;
    }
    Ok(())
}

#[test]
fn a_voter_that_was_down_during_a_switch_becomes_a_standby_and_deposes_nobody() -> Verdict {
    for has_seeds in [false, true] {
        let (mut stage, _) = settled(if has_seeds { plan(3, ALWAYS).with_seeds() } else { plan(3, ALWAYS) })?;
        stage.kill(2, Loss::Power);
        stage.order(0, Order::Switch(1));
        stage.wait(|world| world.listed_servers() == FAR && world.holder().is_some())?;
        let elections = stage.finish()?.elections;
        stage.start(2);
        stage.run_for(500);
        await_holder(&mut stage)?;
        assert_eq!(stage.finish()?.elections, elections);
    }
    Ok(())
}

/// The seeds name only the old site.
#[test]
pub fn an_old_site_that_returns_empty_joins_the_promoted_one() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS).with_seeds())?;
    stage.strike(0, FaultKind::SiteOutage(Loss::Disk), FOR_EVER);
    promote(&mut stage, holder)?;
    let (value, snapshots) = (stage.write(holder, 1)?, stage.crossed().1);
    HOME.into_iter().for_each(|s| stage.start(s));
    stage.expect_soon(|world| HOME.iter().all(|s| world.value(*s, 1) == value), "the old site stays outside")?;
    await_holder(&mut stage)?;
    assert_eq!((stage.crossed().1 - snapshots, stage.listed_servers()), (1, FAR.into()));
    stage.end()
}

#[test]
pub fn an_empty_standby_that_knows_only_a_voter_gets_the_data() -> Verdict {
    let (mut stage, holder) = settled(plan(3, ALWAYS))?;
    let empty = FAR.into_iter().find(|s| *s != holder).unwrap();
    let value = stage.write(0, 1)?;

    // The standby learns of the group from the voter, before the primary sees it outside.
    stage.kill(empty, Loss::Disk);
    stage.split(&[0], &[empty]);
    stage.configure(empty, Some(1), 3);
    stage.start(empty);
    stage.expect_soon(|world| world.is(empty, State::Joining), "the standby does not join")?;

    stage.heal_network();
    stage.expect_soon(|world| world.value(empty, 1) == value, "the standby stays empty")?;
    await_holder(&mut stage)?;
    stage.end()
}

#[test]
pub fn a_switch_that_cannot_end_is_called_off_and_the_lag_stays_visible() -> Verdict {
    let slow = (FaultKind::SlowLink(1), CallOff::Lagging("far".into()));
    for (fault, why) in [slow, (FaultKind::Uncallable { is_silent: true }, CallOff::Stalled("far".into()))] {
        let (mut stage, holder) = settled(Plan { replication_timeout_ms: 60_000, ..plan(3, ALWAYS).with_seeds() })?;
        let sites = |world: &World| world.report(0).unwrap().sites.unwrap();
        // The holder takes the seat of a voter at home, and the others never become ready.
        FAR.into_iter().filter(|s| *s != holder).for_each(|s| stage.strike(s, fault, FOR_EVER));
        stage.order(0, Order::Switch(1));
        let (began, mut has_spanned) = (stage.now(), false);
        while sites(&stage).called_off.is_none() {
            stage.expect(stage.now() - began < 15_000, "the switch hangs")?;
            stage.write(0, 1)?;
            has_spanned |= stage.listed_servers().contains(&holder);
            let far = &sites(&stage).standbys[0];
            assert!(
                far.members_up > 0
                    && (stage.now() - began < 2000
                        || far.direct_lag_ms.is_some_and(|ms| ms < 1500)
                        || sites(&stage).called_off.is_some())
            );
        }
        assert_eq!((sites(&stage).called_off, has_spanned), (Some(why), true));
        stage.wait(|world| world.listed_servers() == HOME)?;
        stage.heal_network();
        stage.run_for(10_000);
        await_holder(&mut stage)?;
        assert!(sites(&stage).called_off.is_some());
        stage.order(0, Order::Switch(1));
        stage.run_for(10);
        assert_eq!(sites(&stage).called_off, None);
        stage.wait(|world| world.listed_servers() == FAR)?;
        stage.end()?;
    }
    Ok(())
}

/// Orders a switch, and narrows the link as soon as the far site has so many voters. Three copies of the stream of
/// [`write_steadily`] then need 180 % of it. All other messages of the primary wait behind them for up to `queue_ms`.
fn switch_until_the_link_is_full(far_voters: usize, queue_ms: u64) -> Verdict<Stage> {
    let plan = Plan { replication_timeout_ms: 60_000, failover_after_ms: 1000, queue_ms, ..plan(3, ALWAYS) };
    let (mut stage, _) = settled(plan.with_seeds())?;

    stage.order(0, Order::Switch(1));
    stage.wait(|world| world.listed_servers().iter().filter(|s| FAR.contains(s)).count() == far_voters)?;
    for server in FAR {
        stage.strike(server, FaultKind::SlowLink(10), FOR_EVER);
    }

    // With this backlog the switch cannot end before the link is full.
    send_bytes(&mut stage, 6000);
    Ok(stage)
}

fn send_bytes(stage: &mut Stage, bytes: usize) {
    stage.strike(0, FaultKind::CostlyWrite(Cost { bytes, ms: 0 }), FOR_EVER);
    stage.call(0, Command::Set(1));
    stage.run_for(5);
}

/// Writes 18 bytes a millisecond without waiting for the replies, until something is so or the time is over.
fn write_steadily(stage: &mut Stage, limit_ms: u64, is_so: impl Fn(&World) -> bool) {
    let end = stage.now() + limit_ms;
    while stage.now() < end && !is_so(stage) {
        send_bytes(stage, 1800);
        stage.run_for(95);
    }
}

fn expect_voters_at_home(mut stage: Stage, within_ms: u64) -> Verdict {
    write_steadily(&mut stage, within_ms, |world| world.listed_servers() == HOME);
    stage.expect(stage.is(0, State::Leading), "the primary steps down")?;
    stage.expect(stage.listed_servers() == HOME, "the voters stay spread over both sites")?;

    assert_eq!(stage.report(0).unwrap().sites.unwrap().called_off, Some(CallOff::Lagging("far".into())));
    stage.write(0, 2)?;
    assert_eq!(stage.finish()?.elections, 0);
    Ok(())
}

#[test]
pub fn a_switch_is_called_off_when_the_far_site_gains_no_ground() -> Verdict {
    expect_voters_at_home(switch_until_the_link_is_full(1, 0)?, 4000)
}

#[test]
pub fn the_voters_return_over_a_link_that_the_writers_keep_full() -> Verdict {
    for queue_ms in [1500, 400, 0] {
        expect_voters_at_home(switch_until_the_link_is_full(2, queue_ms)?, 15_000)?;
    }
    Ok(())
}

#[test]
fn a_switch_outlasts_one_burst_of_writes() -> Verdict {
    let mut stage = switch_until_the_link_is_full(2, 0)?;
    send_bytes(&mut stage, 9000);

    stage.expect_soon(|world| world.listed_servers() == FAR, "the switch is not finished")?;
    stage.end()
}

#[test]
fn writers_do_not_wait_for_voters_that_cannot_return() -> Verdict {
    let mut stage = switch_until_the_link_is_full(2, 0)?;
    write_steadily(&mut stage, 10_000, |world| world.report(0).unwrap().sites.unwrap().called_off.is_some());
    for s in [1, 2] {
        stage.strike(s, FaultKind::Uncallable { is_silent: true }, FOR_EVER);
    }

    stage.write(0, 2)?;
    stage.write(0, 2)?;
    assert_ne!(stage.listed_servers(), HOME);
    stage.end()
}
