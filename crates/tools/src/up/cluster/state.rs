//! The state of `rekindle up --cluster`: it takes timestamped events and returns actions. The screen is drawn from it alone.

use super::watch::Report;
use crate::up::error::Error;
use crate::up::feed::Feed;
use crate::up::state::Condition;
use crate::up::threads::Notice;
use crate::up::words::Importance;
use client::listing::Line;
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use std::time::Duration;

/// How many slots a key moves.
pub const MOVED_SLOTS: usize = 512;
/// The time over which the packets of the bus are averaged.
const GOSSIP_PERIOD: Duration = Duration::from_secs(2);

/// What the threads report. Nodes are named by their position.
#[derive(Debug)]
pub enum Event {
    /// A node has answered, or did not.
    Report {
        node: usize,
        report: Option<Box<Report>>,
    },
    /// A process has ended.
    Ended(usize),
    /// So many writes of the load were acknowledged, and so many earlier ones were found to be lost.
    Wrote {
        count: u64,
        lost: u64,
    },
    /// A task has ended.
    Finished {
        what: &'static str,
        failure: Option<String>,
    },
    Notice(Notice),
}

impl From<Notice> for Event {
    fn from(notice: Notice) -> Self {
        Self::Notice(notice)
    }
}

/// What is to be done.
#[derive(Debug)]
pub enum Action {
    Create,
    Kill(usize),
    Restart(usize),
    CutOff(usize),
    Reconnect(usize),
    /// This replica takes over.
    HandOver(usize),
    Move {
        from: Box<Line>,
        to: Box<Line>,
    },
    Load(bool),
    Quit,
}

/// One node as it is shown.
#[derive(Debug)]
pub struct Seen {
    pub port: u16,
    pub condition: Condition,
    /// `None` while it does not answer.
    pub report: Option<Box<Report>>,
    /// Packets that it has sent on the bus each second.
    pub gossip: u64,
    /// A time, and how many packets it had sent until then.
    packets: Option<(Duration, u64)>,
    /// What the feed has said of it and still holds.
    facts: Vec<String>,
}

impl Seen {
    /// Its own line, if it answers.
    pub fn own(&self) -> Option<&Line> {
        self.report.as_ref().map(|report| &report.own)
    }
}

/// The node's role in words, with the port of its primary.
pub fn role(report: &Report) -> String {
    let primary = report.others.iter().find(|line| Some(&line.id) == report.own.primary.as_ref());
    primary.map_or("primary".into(), |primary| format!("replica of {}", primary.address.port))
}

/// The moves of slots that a node is the source of, in words.
pub fn moves(report: &Report) -> Vec<String> {
    let port = |id: &str| report.others.iter().find(|line| line.id == id).map_or(0, |line| line.address.port);
    let jobs = report.jobs.iter().filter(|job| job.is_export && job.is_running());
    let jobs = jobs.map(|job| format!("moves slots {} to {}: {}", job.ranges, port(&job.target), job.state));
    let open = report.own.migrating.iter().filter(|_| report.own.is_primary());
    jobs.chain(open.map(|(slot, target)| format!("moves slot {slot} to {} key by key", port(target)))).collect()
}

/// What the feed says of a node when it becomes true.
fn facts(report: &Report) -> Vec<String> {
    let mut facts = Vec::new();
    if !report.own.is_primary() {
        facts.push(format!("is a {}", role(report)));
    } else if !report.own.slots.is_empty() {
        facts.push(format!("is a primary in epoch {}", report.own.epoch));
    }
    let failed = report.others.iter().filter(|line| line.has_flag("fail"));
    facts.extend(failed.map(|line| format!("takes {} for failed", line.address.port)));
    facts.push(format!("says that the cluster is {}", if report.is_up() { "up" } else { "down" }));
    facts
}

/// All that is known of the nodes, and what the user has chosen.
#[derive(Debug)]
pub struct State {
    pub nodes: Vec<Seen>,
    pub feed: Feed,
    /// The node that keys act on.
    pub chosen: usize,
    pub rate: u32,
    pub is_loaded: bool,
    /// Acknowledged writes of the load, and those of them that were lost.
    pub written: u64,
    pub lost: u64,
    /// Why the latest key did nothing.
    pub message: Option<String>,
    has_task: bool,
}

impl State {
    /// The state for nodes on these ports. The load writes `rate` times a second once it is on.
    pub fn new(ports: &[u16], rate: u32) -> Self {
        let seen = |&port| Seen {
            port,
            condition: Condition::Running,
            report: None,
            gossip: 0,
            packets: None,
            facts: Vec::new(),
        };
        let (nodes, feed) = (ports.iter().map(seen).collect(), Feed::default());
        Self { nodes, feed, chosen: 0, rate, is_loaded: false, written: 0, lost: 0, message: None, has_task: false }
    }

    /// The report that the screen believes: of a node that is not cut off, with the greatest epoch.
    pub fn best_report(&self) -> Option<&Report> {
        let reports = self
            .nodes
            .iter()
            .filter(|seen| seen.condition == Condition::Running)
            .filter_map(|seen| seen.report.as_deref());
        reports.max_by_key(|report| report.info.number("cluster_current_epoch"))
    }

    /// Applies an event at `now`, the time since the start. Returns the action that it calls for, if any.
    pub fn apply(&mut self, now: Duration, event: Event) -> Option<Action> {
        match event {
            Event::Report { node, report } => self.informed(now, node, report),
            Event::Ended(node) => {
                self.nodes[node].condition = Condition::Ended;
                self.feed.add(format!("127.0.0.1:{} has ended", self.nodes[node].port));
            }
            Event::Wrote { count, lost } => (self.written, self.lost) = (self.written + count, self.lost + lost),
            Event::Finished { what, failure } => {
                self.has_task = false;
                self.feed
                    .add(failure.map_or(format!("{what} has succeeded"), |why| format!("{what} has failed: {why}")));
            }
            Event::Notice(Notice::Key(key)) => {
                let action = self.press(key);
                self.message = action.as_ref().err().map(|text| (*text).to_owned());
                return action.ok().flatten();
            }
            Event::Notice(Notice::Redraw) => {}
            Event::Notice(Notice::ThreadFailed { what }) => {
                self.feed.add(format!("the thread that {what} has failed: its news is missing"));
            }
        }
        None
    }

    fn informed(&mut self, now: Duration, node: usize, report: Option<Box<Report>>) {
        let seen = &mut self.nodes[node];
        seen.report = report;
        let Some(report) = &seen.report else { return };
        let sent = report.info.number("cluster_stats_messages_sent").unsigned_abs();
        if seen.packets.is_none_or(|(before, _)| now >= before + GOSSIP_PERIOD)
            && let Some((before, old)) = seen.packets.replace((now, sent))
        {
            seen.gossip = (sent.saturating_sub(old) as f64 / (now - before).as_secs_f64()).round() as u64;
        }
        let facts = facts(report);
        for fact in facts.iter().filter(|fact| !seen.facts.contains(fact)) {
            self.feed.hear(now, seen.port, fact.clone(), Importance::Main);
        }
        seen.facts = facts;
    }

    /// Records the result of an action.
    pub fn done(&mut self, action: &Action, result: Result<(), Error>) {
        let port = |node: &usize| self.nodes[*node].port;
        let what = match action {
            Action::Create => "create a cluster".to_owned(),
            Action::Kill(node) => format!("kill {}", port(node)),
            Action::Restart(node) => format!("restart {}", port(node)),
            Action::CutOff(node) => format!("cut {} off from the other nodes, but not from its clients", port(node)),
            Action::Reconnect(node) => format!("reconnect {}", port(node)),
            Action::HandOver(node) => format!("hand over to {}", port(node)),
            Action::Move { from, to } => {
                format!("move {MOVED_SLOTS} slots from {} to {}", from.address.port, to.address.port)
            }
            Action::Load(true) => format!("switch a load of {} writes a second on", self.rate),
            Action::Load(false) => "switch the load off".to_owned(),
            Action::Quit => return,
        };
        if let Err(error) = result {
            return self.feed.add(format!("can't {what}: {error}"));
        }
        match action {
            Action::Create | Action::Move { .. } => self.has_task = true,
            Action::Kill(node) => self.nodes[*node].condition = Condition::Ended,
            Action::CutOff(node) => self.nodes[*node].condition = Condition::CutOff,
            Action::Restart(node) | Action::Reconnect(node) => self.nodes[*node].condition = Condition::Running,
            Action::Load(on) => self.is_loaded = *on,
            Action::HandOver(_) | Action::Quit => {}
        }
        self.feed.add(format!("you {what}"));
    }

    #[expect(clippy::wildcard_enum_match_arm, reason = "a keyboard has more keys than mean something here")]
    fn press(&mut self, key: KeyEvent) -> Result<Option<Action>, &'static str> {
        let (node, count) = (self.chosen, self.nodes.len());
        let condition = self.nodes[node].condition;
        let action = match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => Action::Quit,
            KeyCode::Char('q') | KeyCode::Esc => Action::Quit,
            KeyCode::Char('w') => Action::Load(!self.is_loaded),
            KeyCode::Char('k' | 'p' | 'c') if condition == Condition::Ended => {
                return Err("it has ended; r restarts it");
            }
            KeyCode::Char('k') => Action::Kill(node),
            KeyCode::Char('p' | 'c') if condition == Condition::CutOff => Action::Reconnect(node),
            KeyCode::Char('p' | 'c') => Action::CutOff(node),
            KeyCode::Char('r') => {
                let ended = self.chosen_first().find(|at| self.nodes[*at].condition == Condition::Ended);
                Action::Restart(ended.ok_or("all are running; k kills one")?)
            }
            KeyCode::Char('h') => self.handover()?,
            KeyCode::Char('m') => self.next_move()?,
            other => {
                self.chosen = match other {
                    KeyCode::Up | KeyCode::BackTab => (node + count - 1) % count,
                    KeyCode::Down | KeyCode::Tab => (node + 1) % count,
                    _ => node,
                };
                return Ok(None);
            }
        };
        Ok(Some(action))
    }

    /// The positions of all nodes, from the chosen one on.
    fn chosen_first(&self) -> impl Iterator<Item = usize> {
        (self.chosen..self.nodes.len()).chain(0..self.chosen)
    }

    /// The id of the primary of the chosen node's shard.
    fn chosen_shard(&self) -> Result<&String, &'static str> {
        let own = self.nodes[self.chosen].own().ok_or("it does not answer; choose another node")?;
        Ok(own.primary.as_ref().unwrap_or(&own.id))
    }

    fn handover(&self) -> Result<Action, &'static str> {
        let shard = Some(self.chosen_shard()?);
        let replica =
            self.chosen_first().find(|at| self.nodes[*at].own().is_some_and(|own| own.primary.as_ref() == shard));
        replica.map(Action::HandOver).ok_or("its shard has no replica that answers")
    }

    /// The chosen node's shard gives slots to the other primary that has the fewest.
    fn next_move(&self) -> Result<Action, &'static str> {
        if self.has_task {
            return Err("wait until the cluster is created and the last slots have moved");
        }
        let shard = self.chosen_shard()?;
        let owners = || self.nodes.iter().filter_map(Seen::own).filter(|own| !own.slots.is_empty());
        let from = owners().find(|own| own.id == *shard && own.slots.len() > MOVED_SLOTS);
        let to = owners().filter(|own| own.id != *shard).min_by_key(|own| own.slots.len());
        Ok(Action::Move {
            from: Box::new(from.ok_or("its shard has too few slots, or no primary that answers")?.clone()),
            to: Box::new(to.ok_or("no other primary answers")?.clone()),
        })
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    const NODES: &str = "a 127.0.0.1:7001@1 master - 0 0 1 connected 0-8191\n\
                         b 127.0.0.1:7002@1 master - 0 0 2 connected 8192-15999\n\
                         c 127.0.0.1:7003@1 master - 0 0 3 connected 16000-16383\n\
                         d 127.0.0.1:7004@1 slave a 0 0 1 connected\n";

    fn inform(state: &mut State, seconds: u64, node: usize, nodes: &str) {
        let own = format!("{}@1 ", state.nodes[node].port);
        let info = format!(
            "cluster_state:ok\r\ncluster_current_epoch:3\r\ncluster_stats_messages_sent:{}\r\ndb0:keys=42\r\n",
            7 * seconds
        );
        let report = Report::new(&nodes.replace(&own, &format!("{own}myself,")), &info, Vec::new());
        state.apply(Duration::from_secs(seconds), Event::Report { node, report: report.map(Box::new) });
    }

    /// Three primaries and one replica, which have answered twice.
    pub fn state() -> State {
        let mut state = State::new(&[7001, 7002, 7003, 7004], 1000);
        [0, 2].into_iter().for_each(|seconds| (0..4).for_each(|node| inform(&mut state, seconds, node, NODES)));
        state
    }

    fn press(state: &mut State, code: KeyCode) -> Option<Action> {
        let action = state.apply(Duration::ZERO, Notice::Key(code.into()).into());
        action.inspect(|action| state.done(action, Ok(())))
    }

    #[test]
    fn slots_go_from_the_chosen_shard_to_the_smallest_and_one_move_runs_at_a_time() {
        let mut state = state();
        press(&mut state, KeyCode::Up);
        let action = press(&mut state, KeyCode::Char('m'));
        assert!(matches!(action, Some(Action::Move { from, to }) if from.id == "a" && to.id == "c"));
        assert!(press(&mut state, KeyCode::Char('m')).is_none());
        state.apply(Duration::ZERO, Event::Finished { what: "moving slots", failure: None });
        press(&mut state, KeyCode::Up);
        assert!(press(&mut state, KeyCode::Char('m')).is_none());
        assert!(state.message.unwrap().contains("too few slots"));
    }

    #[test]
    fn keys_hand_over_cut_off_kill_and_restart() {
        let mut state = state();
        let mut typed = |key| format!("{:?}", press(&mut state, KeyCode::Char(key)));
        let expected = [
            "Some(HandOver(3))",
            "Some(CutOff(0))",
            "Some(Reconnect(0))",
            "None",
            "Some(Kill(0))",
            "None",
            "Some(Restart(0))",
        ];
        assert_eq!(['h', 'p', 'p', 'r', 'k', 'p', 'r'].map(&mut typed), expected);
    }

    #[test]
    fn what_several_nodes_learn_is_one_line_and_is_said_once() {
        let mut state = state();
        state.feed.take();
        let nodes = NODES.replace("slave a", "slave,fail a");
        [0, 1, 2, 0].into_iter().for_each(|node| inform(&mut state, 9, node, &nodes));
        let lines: Vec<String> = state.feed.take().iter().map(|line| line.shown(false)[9..].to_owned()).collect();
        assert_eq!(lines, ["127.0.0.1:7001 (and 2 more) takes 7004 for failed"]);
    }
}
