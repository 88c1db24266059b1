//! The screen and the plain lines of a cluster, from the state alone.
//!
//! ```text
//!  cluster up · epoch 7 · load 1000/s, 52340 written, 0 lost · 42 s
//!      address          role              epoch  slots   keys  packets/s  suspects
//!  ▸ 1 127.0.0.1:6379   primary               1   5461    100         12  6381
//!    2 127.0.0.1:6380   replica of 6379       1      0    100         11
//!  111111111111111111112222222222222222222233333333333333333333     the owners of the slots, from 0 to 16383
//!  6379 moves slots 0-511 to 6381: snapshotting
//!  12:00:01 127.0.0.1:6379 (and 4 more) takes 6381 for failed       the latest events
//! ```

use super::state::{Seen, State, moves, role};
use super::watch::Report;
use crate::up::state::Condition;
use crate::up::view::{draw_feed, wrapped};
use base::slots::{SLOTS, Slot};
use ratatui::Frame;
use ratatui::layout::{Constraint, Layout};
use ratatui::style::{Color, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::Paragraph;
use std::time::Duration;

const KEYS: &str = "↑↓ k kill r restart p cut off m move slots h hand over w load q quit";
/// The colours of the nodes in the map of slots.
const COLORS: [Color; 6] = [Color::Blue, Color::Green, Color::Magenta, Color::Cyan, Color::Yellow, Color::Gray];

/// Draws the whole screen.
pub fn draw(frame: &mut Frame, state: &State, folder: &str, now: Duration) {
    let width = frame.area().width;
    let mut lines = vec![Line::from(format!("{} · {} s", heading(state), now.as_secs())).bold()];
    lines.push(Line::from(row(" ", " ", "address", "role", ["epoch", "slots", "keys", "packets/s"], "suspects")).dim());
    lines.extend(state.nodes.iter().enumerate().map(|(at, seen)| node(at, seen, at == state.chosen)));
    lines.push(slot_map(state, usize::from(width)));
    let jobs = jobs(state);
    lines.push(if jobs.is_empty() {
        format!("logs and data are in {folder}").dim().into()
    } else {
        jobs.join("; ").into()
    });
    let keys = wrapped(state.message.as_deref().unwrap_or(KEYS), width);
    let heights = [Constraint::Length(lines.len() as u16), Constraint::Min(0), Constraint::Length(keys.len() as u16)];
    let [top, feed, bottom] = Layout::vertical(heights).areas(frame.area());
    frame.render_widget(Paragraph::new(lines), top);
    draw_feed(frame, &state.feed, 0, feed);
    frame.render_widget(Paragraph::new(keys).cyan(), bottom);
}

fn heading(state: &State) -> String {
    let cluster = state.best_report().map_or("no node answers".to_owned(), |report| {
        format!(
            "cluster {} · epoch {}",
            if report.is_up() { "up" } else { "down" },
            report.info.get("cluster_current_epoch")
        )
    });
    let load = if state.is_loaded { format!("{}/s", state.rate) } else { "off".into() };
    format!("{cluster} · load {load}, {} written, {} lost", state.written, state.lost)
}

fn row(
    mark: &str,
    number: &str,
    address: &str,
    role: &str,
    [epoch, slots, keys, packets]: [&str; 4],
    suspects: &str,
) -> String {
    format!("{mark} {number} {address:<16} {role:<17}{epoch:>6}{slots:>7}{keys:>7}{packets:>10}  {suspects}")
}

fn keys_of(report: &Report) -> u64 {
    report.info.part("db0", "keys").parse().unwrap_or(0)
}

/// The ports of the nodes that do not answer this one.
fn suspects(report: &Report) -> String {
    let silent = report.others.iter().filter(|line| line.has_flag("fail") || line.has_flag("fail?"));
    silent.map(|line| line.address.port.to_string()).collect::<Vec<_>>().join(",")
}

fn node(at: usize, seen: &Seen, is_chosen: bool) -> Line<'static> {
    let report = seen.report.as_deref().filter(|_| seen.condition != Condition::Ended);
    let (word, color) = match (seen.condition, report) {
        (Condition::Ended, _) => ("dead".into(), Color::Red),
        (Condition::CutOff | Condition::Frozen, _) => ("cut off".into(), Color::Yellow),
        (Condition::Running, None) => ("silent".into(), Color::Red),
        (Condition::Running, Some(report)) => {
            (role(report), if report.own.is_primary() { Color::Green } else { Color::Reset })
        }
    };
    let figures = report.map(|report| [report.own.epoch, report.own.slots.len() as u64, keys_of(report), seen.gossip]);
    let figures = figures.map(|figures| figures.map(|figure| figure.to_string())).unwrap_or_default();
    let (mark, address) = (if is_chosen { "▸" } else { " " }, format!("127.0.0.1:{}", seen.port));
    let suspects = report.map(suspects).unwrap_or_default();
    Line::from(row(mark, &(at + 1).to_string(), &address, &word, figures.each_ref().map(String::as_str), &suspects))
        .fg(color)
}

/// Each column has the number of the node that owns its middle slot.
fn slot_map(state: &State, width: usize) -> Line<'static> {
    let report = state.best_report();
    let cell = |column: usize| {
        let slot = ((2 * column + 1) * SLOTS / (2 * width)) as Slot;
        let owner = report?.others.iter().chain([&report?.own]).find(|line| line.slots.contains(slot))?;
        let at = state.nodes.iter().position(|seen| seen.port == owner.address.port)?;
        let color = if owner.has_flag("fail") { Color::Red } else { COLORS[at % COLORS.len()] };
        Some(Span::from((at + 1).to_string()).black().bg(color))
    };
    (0..width).map(|column| cell(column).unwrap_or("·".into())).collect()
}

fn jobs(state: &State) -> Vec<String> {
    let reports = state.nodes.iter().filter_map(|seen| Some((seen.port, seen.report.as_deref()?)));
    reports.flat_map(|(port, report)| moves(report).into_iter().map(move |text| format!("{port} {text}"))).collect()
}

/// A line of `name=value` pairs for each node, a line for each move, and one for the load.
pub fn plain(state: &State) -> String {
    let line = |seen: &Seen| {
        let Some(report) = &seen.report else { return format!("port={} role=down", seen.port) };
        let (port, role, own) = (seen.port, role(report).replace(' ', "_"), &report.own);
        let (cluster, slots, keys) = (report.info.get("cluster_state"), own.slots.len(), keys_of(report));
        let (epoch, packets, suspects) = (own.epoch, seen.gossip, suspects(report));
        format!(
            "port={port} role={role} cluster={cluster} epoch={epoch} slots={slots} keys={keys} packets/s={packets} suspects={suspects}"
        )
    };
    let mut lines: Vec<String> = state.nodes.iter().map(line).collect();
    lines.extend(jobs(state).iter().map(|job| format!("job {job}")));
    lines.extend(state.is_loaded.then(|| format!("load written={} lost={}", state.written, state.lost)));
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::Job;
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;

    fn screen(state: &State, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, state, "/some/folder", Duration::from_secs(61))).unwrap();
        terminal.backend().to_string().split(' ').filter(|word| !word.is_empty()).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn the_screen_has_roles_epochs_slots_gossip_and_jobs() {
        let mut state = crate::up::cluster::state::tests::state();
        let [name, ranges, target, step, message] = ["n", "0-511", "c", "snapshotting", ""].map(String::from);
        let job = Job { name, is_export: true, ranges, target, state: step, message };
        state.nodes[0].report.as_mut().unwrap().jobs.push(job);
        let text = screen(&state, 80, 24);
        let map = "1".repeat(40) + &"2".repeat(38) + "33";
        for part in [
            "cluster up · epoch 3",
            "▸ 1 127.0.0.1:7001 primary 1 8192 42 7",
            "4 127.0.0.1:7004 replica of 7001 1 0 42 7",
            &map,
            "7001 moves slots 0-511 to 7003: snapshotting",
            KEYS,
        ] {
            assert!(text.contains(part), "{part} is not in\n{text}");
        }
        assert!(screen(&state, 20, 14).contains("cluster up"), "a small screen is cut off");
    }
}
