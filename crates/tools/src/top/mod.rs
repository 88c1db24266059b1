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
/// How long the screen waits for news before it looks for a signal.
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

/// What the threads send to the screen.
enum News {
    Picture(Box<(Topology, SetUp)>),
    Input(io::Result<Event>),
}

/// Asks on a thread, so that keys work while a node does not answer. The thread ends after its receiver.
fn keep_asking(
    discovery: Discovery,
    admin: Option<AdminFolder>,
    mut last: Topology,
    sender: mpsc::SyncSender<News>,
) -> io::Result<()> {
    let body = move || {
        loop {
            std::thread::sleep(PERIOD);
            last = discovery.refresh(&last);
            let set_up = set_up::read(admin.as_ref(), &discovery, &last);
            if sender.send(News::Picture(Box::new((last.clone(), set_up)))).is_err() {
                return;
            }
        }
    };
    std::thread::Builder::new().name("rk-top".into()).spawn(body).map(drop)
}

/// Reads the keys on a thread, because `crossterm` retries a closed terminal for ever, even in a call with a timeout.
/// The screen notices that terminal by its signal, or when it draws the next picture.
fn keep_reading(sender: mpsc::SyncSender<News>) -> io::Result<()> {
    let body = move || while sender.send(News::Input(event::read())).is_ok() {};
    std::thread::Builder::new().name("rk-keys".into()).spawn(body).map(drop)
}

fn show(discovery: Discovery, admin: Option<AdminFolder>, mut state: State) -> io::Result<()> {
    let stop = Arc::new(AtomicBool::new(false));
    for signal in [SIGINT, SIGQUIT, SIGTERM, SIGHUP] {
        signal_hook::flag::register(signal, stop.clone())?;
    }

    let (sender, news) = mpsc::sync_channel(1);
    keep_asking(discovery, admin, state.topology.clone(), sender.clone())?;
    let mut terminal = ratatui::try_init()?;
    let result = keep_reading(sender).and_then(|()| watch(&mut terminal, &mut state, &news, &stop));
    if ratatui::try_restore().is_err() || result.is_err() {
        // The terminal is gone. Dropping it would print an error to the same terminal, and panic.
        std::mem::forget(terminal);
    }
    result
}

/// Draws the state after each change, until a key or a signal ends the program.
fn watch(
    terminal: &mut ratatui::DefaultTerminal,
    state: &mut State,
    news: &mpsc::Receiver<News>,
    stop: &AtomicBool,
) -> io::Result<()> {
    let mut scrolled = 0u16;
    let mut has_changed = true;
    while !stop.load(Ordering::Relaxed) {
        if has_changed {
            terminal.draw(|frame| scrolled = view::draw(state, scrolled, frame.buffer_mut()))?;
        }

        let next = news.recv_timeout(TICK);
        has_changed = next.is_ok();
        match next {
            Ok(News::Picture(picture)) => {
                let (topology, set_up) = *picture;
                state.update(&jiff::ZonedDateTime::now().strftime("%H:%M:%S").to_string(), topology, &set_up);
            }
            Ok(News::Input(event)) => {
                let Event::Key(key) = event? else { continue };
                let is_interrupt = (key.code, key.modifiers) == (KeyCode::Char('c'), KeyModifiers::CONTROL);
                if key.code == KeyCode::Char('q') || is_interrupt {
                    break;
                }
                scrolled = scrolled.saturating_add_signed(rows_moved(key.code, terminal.size()?.height));
            }
            Err(mpsc::RecvTimeoutError::Timeout) => {}
            Err(mpsc::RecvTimeoutError::Disconnected) => return Err(io::Error::other("its threads have failed")),
        }
    }
    Ok(())
}

/// How far a key scrolls a screen of this height.
fn rows_moved(key: KeyCode, height: u16) -> i16 {
    let page = height.saturating_sub(2) as i16;
    let moves = [(KeyCode::Up, -1), (KeyCode::Down, 1), (KeyCode::PageUp, -page), (KeyCode::PageDown, page)];
    moves.iter().find(|(code, _)| *code == key).map_or(0, |(_, by)| *by)
}
