//! Decides the next step of a move from what the servers and the sentinels say now. Nothing here has I/O.
//!
//! What a run remembers ([`Phase`]) only saves it from repeating steps that do no harm, so a new run may begin in any state.

use super::roles::Roles;

/// How far a run is to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// It changes nothing.
    Check,
    /// It stops before the switch.
    Replicate,
    Switch,
    /// It begins nothing new: it completes a switch that has happened, or undoes what was prepared for one.
    WindDown,
}

/// What a run has done, in this order. One that finds the switch done goes from `Surveyed` to the steps after `Tried`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    Begun,
    Surveyed,
    Checked,
    Verified,
    Confirmed,
    Guarded,
    /// It has asked for the switch. It never asks twice.
    Tried,
    Recorded,
    Disconnected,
    Restored,
}

/// Whom the sentinels name as the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Naming {
    /// All name the source, and a failover would promote the target.
    SourceThenTarget,
    /// Those that answer name the target.
    Target,
    /// They are failing over, disagree, or might promote another replica.
    Unsettled,
}

/// The state of the sentinels, and of the other replicas that they watch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Watched {
    pub naming: Naming,
    /// A replica's priority is as good as the target's, or better.
    pub has_rivals: bool,
    /// A replica's priority is still the one that was set for the switch.
    pub has_handicaps: bool,
}

/// All that the decision depends on.
#[derive(Clone, Copy, Debug)]
pub struct Situation {
    pub goal: Goal,
    pub phase: Phase,
    pub roles: Roles,
    /// `None` without sentinels.
    pub watched: Option<Watched>,
    /// A `FAILOVER` may still be on its way to the source.
    pub is_request_fresh: bool,
    /// The source has held its writes for longer than it may.
    pub is_overdue: bool,
    /// Sentinels may be about to follow the switch by themselves. To be told as well would make them fail over a second time.
    pub may_follow_unasked: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Find the sentinels and the other replicas.
    Survey,
    Check,
    /// Make the target a replica of the source.
    Replicate,
    AwaitSync,
    Verify,
    Confirm,
    StartGuard,
    /// Rank the other replicas behind the target.
    Handicap,
    Switch,
    /// Give the source its role and its writes back.
    Abort,
    /// Make the target a replica again, which was promoted in vain.
    Demote,
    /// Write the new roles into the configuration files.
    Record,
    /// Make the sentinels name the target.
    Announce,
    /// Close the source's clients, so that they ask the sentinels.
    Disconnect,
    /// Undo `Handicap`.
    Restore,
    AwaitServers,
    AwaitSwitch,
    AwaitSentinels,
    AwaitWayBack,
    /// The roles do not allow the goal.
    GiveUp,
    End,
}

pub fn next(now: &Situation) -> Step {
    let (is_check, is_winding_down) = (now.goal == Goal::Check, now.goal == Goal::WindDown);
    match now.roles {
        Roles::Unknown | Roles::Switching { .. } | Roles::Split { .. } if is_check => Step::GiveUp,
        Roles::Unknown if now.phase == Phase::Begun => Step::GiveUp,
        Roles::Unknown => Step::AwaitServers,
        // With writes on the target, an abort would make two primaries that cannot be joined again.
        Roles::Switching { has_target_written: false } if now.is_overdue => Step::Abort,
        Roles::Switching { .. } => Step::AwaitSwitch,
        Roles::Split { has_target_written: false } => Step::Demote,
        Roles::Switched { .. } if now.phase == Phase::Begun => Step::Survey,
        Roles::Switched { .. } if is_check => Step::End,
        Roles::Switched { is_link_up } => after_switch(now, is_link_up),
        Roles::Following | Roles::TargetSilent if now.is_request_fresh => Step::AwaitSwitch,
        Roles::Apart | Roles::Syncing | Roles::Following if !is_winding_down => before_switch(now),
        Roles::Split { .. } | Roles::TargetSilent | Roles::Unfit(_) if !is_winding_down => Step::GiveUp,
        Roles::Apart | Roles::Syncing | Roles::Following => wind_down(now),
        Roles::Split { .. } | Roles::TargetSilent | Roles::Unfit(_) => wind_down(now),
    }
}

fn before_switch(now: &Situation) -> Step {
    match now.phase {
        Phase::Begun => Step::Survey,
        Phase::Surveyed => Step::Check,
        Phase::Tried | Phase::Recorded | Phase::Disconnected | Phase::Restored => Step::GiveUp,
        Phase::Checked if now.goal == Goal::Check => Step::End,
        Phase::Checked if now.roles == Roles::Apart => Step::Replicate,
        Phase::Checked | Phase::Verified | Phase::Confirmed | Phase::Guarded if now.roles == Roles::Syncing => {
            Step::AwaitSync
        }
        Phase::Verified | Phase::Confirmed | Phase::Guarded if now.roles == Roles::Apart => Step::GiveUp,
        Phase::Checked => Step::Verify,
        Phase::Verified if now.goal == Goal::Replicate => wind_down(now),
        Phase::Verified => Step::Confirm,
        Phase::Confirmed => Step::StartGuard,
        Phase::Guarded => match now.watched {
            Some(Watched { has_rivals: true, .. }) => Step::Handicap,
            Some(Watched { naming: Naming::Target | Naming::Unsettled, .. }) => Step::AwaitSentinels,
            Some(Watched { naming: Naming::SourceThenTarget, .. }) | None => Step::Switch,
        },
    }
}

fn after_switch(now: &Situation, is_link_up: bool) -> Step {
    match now.watched {
        _ if now.phase < Phase::Recorded => Step::Record,
        Some(Watched { naming: Naming::Target, .. }) if now.phase < Phase::Disconnected => Step::Disconnect,
        // An interrupted run may have left a handicap in a file only.
        Some(Watched { naming: Naming::Target, has_handicaps, .. }) if has_handicaps || now.phase < Phase::Restored => {
            Step::Restore
        }
        Some(Watched { naming: Naming::Target, .. }) | None if is_link_up => Step::End,
        Some(Watched { naming: Naming::Target, .. }) | None => Step::AwaitWayBack,
        Some(Watched { has_rivals: true, .. }) if now.phase < Phase::Disconnected => Step::Handicap,
        Some(Watched { naming: Naming::SourceThenTarget, .. }) if !now.may_follow_unasked => Step::Announce,
        Some(Watched { naming: Naming::SourceThenTarget | Naming::Unsettled, .. }) => Step::AwaitSentinels,
    }
}

fn wind_down(now: &Situation) -> Step {
    if now.watched.is_some_and(|watched| watched.has_handicaps) { Step::Restore } else { Step::End }
}

#[cfg(test)]
mod tests {
    use super::Naming::{SourceThenTarget, Target, Unsettled};
    use super::Phase::*;
    use super::Roles::*;
    use super::*;

    const HOLDING: Roles = Switching { has_target_written: false };
    const DONE: Roles = Switched { is_link_up: true };

    /// `facts` has a word for each flag that is set.
    fn step(goal: Goal, phase: Phase, roles: Roles, naming: Option<Naming>, facts: &str) -> Step {
        let has = |word| facts.contains(word);
        let watched =
            naming.map(|naming| Watched { naming, has_rivals: has("rivals"), has_handicaps: has("handicaps") });
        let (is_request_fresh, is_overdue, may_follow_unasked) = (has("fresh"), has("overdue"), has("unasked"));
        next(&Situation { goal, phase, roles, watched, is_request_fresh, is_overdue, may_follow_unasked })
    }

    #[test]
    fn the_next_step_follows_from_the_situation() {
        let (switch, wind_down) = (Goal::Switch, Goal::WindDown);
        for (goal, phase, roles, naming, facts, want) in [
            // From the start to the end.
            (switch, Begun, Apart, None, "", Step::Survey),
            (switch, Surveyed, Apart, None, "", Step::Check),
            (switch, Checked, Apart, None, "", Step::Replicate),
            (switch, Checked, Syncing, None, "", Step::AwaitSync),
            (switch, Checked, Following, None, "", Step::Verify),
            (switch, Verified, Following, None, "", Step::Confirm),
            (switch, Confirmed, Following, None, "", Step::StartGuard),
            (switch, Guarded, Following, None, "", Step::Switch),
            (switch, Tried, HOLDING, None, "", Step::AwaitSwitch),
            (switch, Tried, DONE, None, "fresh", Step::Record),
            (switch, Recorded, Switched { is_link_up: false }, None, "", Step::AwaitWayBack),
            (switch, Recorded, DONE, None, "", Step::End),
            // Under sentinels.
            (switch, Guarded, Following, Some(Unsettled), "rivals", Step::Handicap),
            (switch, Guarded, Following, Some(Unsettled), "handicaps", Step::AwaitSentinels),
            (switch, Guarded, Following, Some(SourceThenTarget), "handicaps", Step::Switch),
            (switch, Recorded, DONE, Some(SourceThenTarget), "handicaps", Step::Announce),
            (switch, Recorded, DONE, Some(SourceThenTarget), "handicaps unasked", Step::AwaitSentinels),
            (switch, Recorded, DONE, Some(SourceThenTarget), "rivals", Step::Handicap),
            (switch, Recorded, DONE, Some(Unsettled), "handicaps", Step::AwaitSentinels),
            (switch, Recorded, DONE, Some(Target), "handicaps", Step::Disconnect),
            (switch, Disconnected, DONE, Some(Target), "handicaps", Step::Restore),
            (switch, Disconnected, DONE, Some(Unsettled), "rivals", Step::AwaitSentinels),
            (switch, Disconnected, DONE, Some(Target), "rivals", Step::Restore),
            (switch, Restored, DONE, Some(Target), "rivals", Step::End),
            // A switch that fails.
            (switch, Tried, Following, None, "fresh", Step::AwaitSwitch),
            (switch, Tried, Following, None, "", Step::GiveUp),
            (switch, Tried, HOLDING, None, "overdue", Step::Abort),
            (switch, Tried, Switching { has_target_written: true }, None, "overdue", Step::AwaitSwitch),
            (switch, Tried, Split { has_target_written: false }, None, "fresh", Step::Demote),
            (switch, Tried, Split { has_target_written: true }, None, "", Step::GiveUp),
            (switch, Tried, Unknown, Some(Unsettled), "handicaps", Step::AwaitServers),
            (switch, Guarded, Apart, None, "", Step::GiveUp),
            // A second run.
            (switch, Begun, HOLDING, None, "overdue", Step::Abort),
            (switch, Begun, DONE, None, "", Step::Survey),
            (switch, Surveyed, DONE, None, "", Step::Record),
            (switch, Surveyed, Following, None, "", Step::Check),
            (switch, Begun, Unfit(""), None, "", Step::GiveUp),
            // Other goals.
            (Goal::Check, Checked, Apart, None, "", Step::End),
            (Goal::Replicate, Verified, Following, None, "", Step::End),
            (Goal::Replicate, Verified, Following, Some(SourceThenTarget), "handicaps", Step::Restore),
            (wind_down, Tried, Following, Some(SourceThenTarget), "handicaps fresh", Step::AwaitSwitch),
            (wind_down, Tried, TargetSilent, Some(Unsettled), "handicaps", Step::Restore),
            (wind_down, Tried, Following, Some(Unsettled), "rivals", Step::End),
            (wind_down, Recorded, DONE, Some(SourceThenTarget), "handicaps", Step::Announce),
        ] {
            let got = step(goal, phase, roles, naming, facts);
            assert_eq!(got, want, "{goal:?} {phase:?} {roles:?} {naming:?} {facts}");
        }
    }

    #[test]
    fn no_situation_leads_to_a_step_that_its_goal_or_its_roles_forbid() {
        let mut all_roles = vec![Apart, Syncing, Following, TargetSilent, Unknown, Unfit("")];
        for flag in [false, true] {
            all_roles.extend([Switching { has_target_written: flag }, Split { has_target_written: flag }]);
            all_roles.push(Switched { is_link_up: flag });
        }
        let words = ["rivals", "handicaps", "fresh", "overdue", "unasked"];
        for (roles, flags) in all_roles.into_iter().flat_map(|roles| (0..32).map(move |flags| (roles, flags))) {
            let facts: String = (0..5).filter(|bit| flags >> bit & 1 == 1).map(|bit| words[bit]).collect();
            for naming in [None, Some(SourceThenTarget), Some(Target), Some(Unsettled)] {
                for phase in [Begun, Surveyed, Checked] {
                    let got = step(Goal::Check, phase, roles, naming, &facts);
                    assert!(
                        matches!(got, Step::Survey | Step::Check | Step::AwaitSwitch | Step::GiveUp | Step::End),
                        "{got:?}"
                    );
                }
                for goal in [Goal::Replicate, Goal::Switch, Goal::WindDown] {
                    for phase in [
                        Begun,
                        Surveyed,
                        Checked,
                        Verified,
                        Confirmed,
                        Guarded,
                        Tried,
                        Recorded,
                        Disconnected,
                        Restored,
                    ] {
                        let is_switched = matches!(roles, Switched { .. });
                        let is_allowed = match step(goal, phase, roles, naming, &facts) {
                            Step::Replicate => roles == Apart && phase == Checked && goal != Goal::WindDown,
                            Step::Confirm => goal == Goal::Switch,
                            Step::Switch => roles == Following && phase == Guarded && goal != Goal::WindDown,
                            Step::Announce => is_switched && naming == Some(SourceThenTarget),
                            Step::Restore => !is_switched || naming == Some(Target),
                            _ => true,
                        };
                        assert!(is_allowed, "{goal:?} {phase:?} {roles:?} {naming:?} {facts}");
                    }
                }
            }
        }
    }
}
