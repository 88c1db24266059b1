//! The picture of `top`, drawn from the state alone: the verdict, the table of `up` with the replicas indented, the findings, notes on the
//! nodes, and events.
//!
//! The whole picture is drawn off the screen, and the screen shows a part of it.

use super::state::State;
use crate::findings;
use crate::table::{Row, Table};
use base::text::as_line;
use client::group::ShardMap;
use client::health::{Level, Severity};
use client::server::{FullSync, QuorumState};
use client::tool::size;
use client::topology::{LinkState, Node, Role};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style};

/// Deeper replicas are not indented further.
const DEPTH_MAX: usize = 6;
/// Longer addresses are cut.
const ADDRESS_WIDTH_MAX: usize = 48;
/// `doctor` shows the further findings.
const FINDINGS_MAX: usize = 10;
/// A finding may quote a long text of another machine, so it is cut after this many words.
const WORDS_MAX: usize = 200;
/// Findings are wrapped at the screen's width, but never at fewer columns than this.
const WRAP_WIDTH_MIN: usize = 40;

/// Draws the picture from its line `scrolled` on. Returns that number, lowered if the picture ends too early for it.
pub fn draw(state: &State, scrolled: u16, screen: &mut Buffer) -> u16 {
    let Rect { width, height, .. } = screen.area;
    let (whole, room) = (picture(state, width), height.saturating_sub(1));
    let scrolled = scrolled.min(whole.area.height.saturating_sub(room));
    let shown = whole.content.into_iter().skip(usize::from(scrolled) * usize::from(width));
    screen
        .content
        .iter_mut()
        .zip(shown)
        .take(usize::from(room) * usize::from(width))
        .for_each(|(cell, own)| *cell = own);
    if width > 0 && height > 0 {
        screen.set_string(0, room, "↑↓ PgUp PgDn scroll  q quit", Style::new().fg(Color::Cyan));
    }
    scrolled
}

/// The whole picture as text.
pub fn plain(state: &State, width: u16) -> String {
    let line = |cells: &[ratatui::buffer::Cell]| {
        cells.iter().map(|cell| cell.symbol()).collect::<String>().trim_end().to_owned() + "\n"
    };
    picture(state, width).content.chunks(usize::from(width)).map(line).collect()
}

fn picture(state: &State, width: u16) -> Buffer {
    let (table, mut notes) = (table(state), finding_lines(state, width));
    notes.extend(self::notes(state));
    notes.extend(state.events.iter().map(|event| (event.clone(), Color::Reset)));
    let table_height = 1 + table.rows.len() as u16;
    let mut buffer = Buffer::empty(Rect::new(0, 0, width, 3 + table_height + notes.len() as u16));
    if width == 0 {
        return buffer;
    }
    let count = |role| state.topology.nodes.iter().filter(|node| node.role == role && !node.is_starting()).count();
    let (primaries, replicas, sentinels) = (count(Role::Primary), count(Role::Replica), count(Role::Sentinel));
    let color = match state.health.level {
        Level::Healthy => Color::Green,
        Level::PartlyKnown => Color::Reset,
        Level::Degraded => Color::Yellow,
        Level::Critical => Color::Red,
    };
    buffer.set_string(0, 0, as_line(&state.health.headline()), Style::new().bold().fg(color));
    buffer.set_string(
        0,
        1,
        format!("primaries {primaries} · replicas {replicas} · sentinels {sentinels}"),
        Style::new(),
    );
    table.draw(Rect::new(0, 2, width, table_height), &mut buffer);
    for (line, (text, color)) in (3 + table_height..).zip(notes) {
        buffer.set_string(0, line, as_line(&text), Style::new().fg(color));
    }
    buffer
}

/// The findings of the verdict, each with its reason and its cure.
fn finding_lines(state: &State, width: u16) -> Vec<(String, Color)> {
    let mut lines = Vec::new();
    for finding in state.health.findings.iter().take(FINDINGS_MAX) {
        let color = match finding.severity {
            Severity::Critical => Color::Red,
            Severity::Warning => Color::Yellow,
            Severity::Note => Color::Reset,
        };
        lines.push((findings::heading(&state.topology, finding, findings::address), color));
        let mut line = String::new();
        for word in as_line(&format!("{} {}", finding.reason, finding.cure)).split_whitespace().take(WORDS_MAX) {
            if !line.is_empty() && line.len() + word.len() + 2 > usize::from(width).max(WRAP_WIDTH_MIN) {
                lines.push((format!(" {}", std::mem::take(&mut line)), Color::Reset));
            }
            line += &format!(" {word}");
        }
        lines.push((format!(" {line}"), Color::Reset));
    }
    lines
}

/// A word for a server's condition, and its colour.
fn word(node: &Node) -> (&'static str, Color) {
    match (node.role, node.link.map(|link| link.state)) {
        _ if node.report.is_err() => ("silent", Color::Red),
        _ if node.is_starting() => ("loading", Color::Yellow),
        (Role::Primary, _) => ("primary", Color::Green),
        (_, Some(LinkState::Up)) => ("replica", Color::Reset),
        (_, Some(LinkState::Syncing)) => ("syncing", Color::Yellow),
        (_, Some(LinkState::Down) | None) => ("no link", Color::Yellow),
    }
}

fn table(state: &State) -> Table<'_> {
    let nodes = &state.topology.nodes;
    // Redis's primaries tell a replica's lag only in bytes.
    let in_ms = nodes.iter().filter_map(|node| node.link).all(|link| link.lag_ms.is_some() || link.lag_bytes.is_none());
    let row = |(at, depth): (usize, usize)| {
        let node = &nodes[at];
        let (samples, (word, color)) = (&state.samples[&node.address], word(node));
        let indent = if depth == 0 { String::new() } else { format!("{}└ ", "  ".repeat(depth.min(DEPTH_MAX) - 1)) };
        let lag = node.link.and_then(|link| match in_ms {
            true => Some((&samples.lag_ms, link.lag_ms?.to_string())),
            false => Some((&samples.lag_bytes, size(link.lag_bytes?))),
        });
        let row = Row { address: indent + &as_line(&node.address.bracketed()), word, color, lag, ..Row::default() };
        let Some(server) = node.server() else { return row };
        let (keys, memory) = (server.keys.to_string(), size(server.memory.used_bytes));
        Row { ops: Some(&samples.ops), keys, memory, memory_samples: Some(&samples.memory_bytes), ..row }
    };
    let rows: Vec<Row> = state.topology.trees().concat().into_iter().map(row).collect();
    let longest = rows.iter().map(|row| row.address.chars().count()).max().unwrap_or(0);
    Table {
        address_width: longest.clamp(7, ADDRESS_WIDTH_MAX) as u16 + 2,
        lag_title: if in_ms { "lag ms" } else { "lag" },
        rows,
    }
}

/// Lines on shards, sentinels, voters, the last full syncs, and nodes that do not answer.
fn notes(state: &State) -> Vec<(String, Color)> {
    let nodes = &state.topology.nodes;
    let color = |is_well| if is_well { Color::Reset } else { Color::Yellow };
    let mut notes = Vec::new();
    let places = ShardMap::of(&state.topology, None);
    for shard in &state.topology.shards {
        let mut owner = shard.primary.map_or("?".to_owned(), |at| nodes[at].address.bracketed());
        if let Some(number) = places.as_ref().and_then(|places| places.shard(shard.primary?)) {
            owner = format!("{number} on {owner}");
        }

        let ranges: Vec<String> =
            shard.slots.ranges().take(20).map(|range| format!("{}-{}", range.start(), range.end())).collect();
        let failed = if shard.is_failed { " has failed" } else { "" };
        notes.push((
            format!("shard {owner}{failed}: {} slots, {}", shard.slots.len(), ranges.join(" ")),
            color(!shard.is_failed),
        ));
    }
    let mut syncs = Vec::new();
    for (at, node) in nodes.iter().enumerate() {
        let address = node.address.bracketed();
        let kind = if node.is_voter {
            "voter"
        } else if node.is_server() {
            "server"
        } else {
            "sentinel"
        };
        let report = match &node.report {
            Ok(report) => report,
            Err(failure) => {
                notes.push((format!("{kind} {address}: {failure}"), Color::Red));
                continue;
            }
        };
        notes.extend(report.refusals.iter().map(|refusal| (format!("{kind} {address}: {refusal}"), Color::Yellow)));
        if !node.is_server() {
            let is_well = report.watch.as_ref().is_some_and(|watch| !watch.primary.is_down);
            notes.push((format!("sentinel {address} {}", state.condition(at)), color(is_well)));
        } else if let Some(quorum) = node.quorum().filter(|quorum| quorum.is_voter) {
            let is_well = matches!(quorum.state, QuorumState::Leading | QuorumState::Following);
            notes.push((format!("voter {address}: {}, epoch {}", quorum.state.name(), quorum.epoch), color(is_well)));
        }
        if let Some(FullSync { reason, bytes, took_ms: ms }) = &report.server.replication.last_full_sync {
            let bytes = size(*bytes);
            let why = match reason.as_bytes() {
                b"nodata" => "it had nothing to resume from".to_owned(),
                b"refused" => "a partial resync was refused".to_owned(),
                other => format!("reason {}", other.escape_ascii()),
            };
            syncs.push((format!("last full sync of {address}: {bytes} in {ms} ms, {why}"), Color::Reset));
        }
    }
    notes.append(&mut syncs);
    notes
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::topology::Topology;

    /// Nodes that answer in the order of their addresses, from `a:1` on. A space separates fields of `INFO`.
    fn topology(nodes: &[&str]) -> Topology {
        client::topology::fuzz::discover(nodes.join("\n==\n").replace(' ', "\n").as_bytes())
    }

    fn lines(state: &State) -> Vec<String> {
        let words =
            |line: &str| line.split_whitespace().filter(|word| !word.contains('█')).collect::<Vec<_>>().join(" ");
        plain(state, 120).lines().map(words).collect()
    }

    const CHAIN: [&str; 2] = [
        "role:master master_repl_offset:2048 slave0:ip=b,port=1,state=online,offset=0 instantaneous_ops_per_sec:7 used_memory:1024 db0:keys=2 db3:keys=1",
        "role:slave master_host:a master_port:1 master_link_status:up slave0:ip=c,port=1 master_sync_last_reason:\x1b[2J",
    ];

    #[test]
    fn a_chain_is_a_tree_with_its_lag_and_its_silent_node() {
        let lines = lines(&State::new(topology(&CHAIN), &Default::default()));
        assert_eq!(lines[0], "The group is degraded: 1 node down.");
        assert_eq!(lines[7], "warning: unreachable c:1");
        assert_eq!(lines[3..6], ["a:1 primary 7 3 1.0 kB", "└ b:1 replica 0 2.0 kB 0 0 B", "└ c:1 silent"]);
        assert_eq!(
            lines[lines.len() - 2..],
            ["server c:1: silent", r"last full sync of b:1: 0 B in 0 ms, reason \x1b[2J"]
        );
    }

    #[test]
    fn a_failover_becomes_events_and_a_quiet_round_none() {
        let mut state = State::new(topology(&CHAIN), &Default::default());
        state.update("1", topology(&CHAIN), &Default::default());
        state.update("2", topology(&["role:slave master_host:b master_port:1", "role:master"]), &Default::default());
        assert_eq!(
            state.events,
            ["2 c:1 is gone, and no node names it", "2 b:1 is a primary", "2 a:1 has no link to b:1"]
        );
    }

    #[test]
    fn any_screen_and_any_number_can_be_drawn_and_scrolling_stops_at_the_end() {
        let state =
            State::new(topology(&[&format!("{} used_memory:{}", CHAIN[0], u64::MAX), CHAIN[1]]), &Default::default());
        for (width, height) in [(0, 0), (1, 1), (0, 3), (3, 0), (30, 4), (79, 9), (80, 5), (300, 90)] {
            let scrolled = draw(&state, u16::MAX, &mut Buffer::empty(Rect::new(0, 0, width, height)));
            assert_eq!(
                scrolled,
                picture(&state, width).area.height.saturating_sub(height.saturating_sub(1)),
                "{width}x{height}"
            );
        }
    }
}
