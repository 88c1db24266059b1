//! `rekindle top`: a live picture of a running group or cluster. It only reads.

mod state;
mod view;

use crate::set_up;
use client::AdminFolder;
use client::access::GroupAccess;
use client::health::SetUp;
use client::topology::{Discovery, Topology};
use ratatui::crossterm::event::{self, Event, KeyCode, KeyModifiers};
use signal_hook::consts::{SIGHUP, SIGINT, SIGQUIT, SIGTERM};
use state::State;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::time::Duration;

/// The time between two rounds of questions.
const PERIOD: Duration = Duration::from_secs(1);
/// How long the screen waits for a key before it looks for a new picture.
const TICK: Duration = Duration::from_millis(100);
/// The width of the picture where there is no terminal.
const PLAIN_WIDTH: u16 = 120;

/// Shows a group or a cluster of Rekindle, Redis or Valkey servers live. Without a terminal it prints one picture.
#[derive(clap::Parser, Debug)]
#[command(name = "rekindle top", version)]
pub struct Options {
    #[command(flatten)]
    group: GroupAccess,
}

/// Runs the command with these arguments.
pub fn main(args: &[String]) -> ExitCode {
    client::tool::run(args, 1, run)
}

fn run(options: &Options) -> Result<u8, String> {
    let discovery = options.group.discovery()?;
    let (admin, topology) = (options.group.folder(), discovery.discover().map_err(|error| error.to_string())?);
    let set_up = set_up::read(admin.as_ref(), &discovery, &topology);
    let state = State::new(topology, &set_up);
    let shown = if io::stdout().is_terminal() {
        show(discovery, admin, state)
    } else {
        io::stdout().write_all(view::plain(&state, PLAIN_WIDTH).as_bytes())
    };
    shown.map(|()| 0).map_err(|error| format!("cannot show the picture: {error}"))
}

/// Asks on a thread, so that keys work while a node does not answer. The thread ends after its receiver.
fn keep_asking(
    discovery: Discovery,
    admin: Option<AdminFolder>,
    mut last: Topology,
) -> io::Result<mpsc::Receiver<(Topology, SetUp)>> {
    let (sender, topologies) = mpsc::sync_channel(1);
    let body = move || {
        loop {
            std::thread::sleep(PERIOD);
            last = discovery.refresh(&last);
            if sender.send((last.clone(), set_up::read(admin.as_ref(), &discovery, &last))).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().name("rk-top".into()).spawn(body).map(|_| topologies)
}

fn show(discovery: Discovery, admin: Option<AdminFolder>, mut state: State) -> io::Result<()> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGQUIT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, stop.clone())?;
    }
    let topologies = keep_asking(discovery, admin, state.topology.clone())?;
    let mut terminal = ratatui::try_init()?;
    let mut watch = || {
        let (mut scrolled, mut has_changed) = (0u16, true);
        while !stop.load(Ordering::Relaxed) {
            if let Ok((topology, set_up)) = topologies.try_recv() {
                state.update(&jiff::Zoned::now().strftime("%H:%M:%S").to_string(), topology, &set_up);
                has_changed = true;
            }
            if has_changed {
                terminal.draw(|frame| scrolled = view::draw(&state, scrolled, frame.buffer_mut()))?;
            }
            has_changed = event::poll(TICK)?;
            if has_changed && let Event::Key(key) = event::read()? {
                let page = terminal.size()?.height.saturating_sub(2);
                if key.code == KeyCode::Char('q')
                    || (key.code, key.modifiers) == (KeyCode::Char('c'), KeyModifiers::CONTROL)
                {
                    break;
                }
                let moves = [
                    (KeyCode::Up, -1),
                    (KeyCode::Down, 1),
                    (KeyCode::PageUp, -(page as i16)),
                    (KeyCode::PageDown, page as i16),
                ];
                scrolled = scrolled
                    .saturating_add_signed(moves.iter().find(|(code, _)| *code == key.code).map_or(0, |(_, by)| *by));
            }
        }
        Ok(())
    };
    let result = watch();
    if ratatui::try_restore().is_err() || result.is_err() {
        // The terminal is gone. Dropping it would print an error to the same terminal, and panic.
        std::mem::forget(terminal);
    }
    result
}
