//! Turns the signals that stop the process into events for the member. A proxy first waits for its clients to leave.

use crate::os::log::log;
use crate::os::signals;
use crate::services::Services;
use engine::engine::Engine;
use member::StopEvent;
use options::Kind;
use relay::proxy::Lingering;

/// The signal that a proxy has received and not yet acted on.
#[derive(Debug, Default)]
pub struct StopSignals {
    lingering: Lingering<i32>,
}

impl StopSignals {
    /// A signal has come. Returns the stop if it begins now.
    pub fn receive(&mut self, signal: i32, engine: &Engine, services: &Services) -> Option<StopEvent> {
        let wait_s = engine.config().shutdown_timeout.get();
        let until_ms = engine.core.steady_ms() + wait_s * 1000;
        let has_clients = engine.config().kind() == Kind::Proxy && services.relay.core().has_sessions();
        if !self.lingering.begin(signal, until_ms, has_clients) {
            return Some(stop_for(signal, engine, services));
        }

        let name = signals::name_of_stop(signal);
        log!(
            Warning,
            "Received {name}. The proxy serves until its last client has left, but at most for {wait_s} s \
             (shutdown-timeout). Another signal ends the wait."
        );
        None
    }

    /// Returns the stop once, when the proxy's wait is over.
    pub fn poll(&mut self, engine: &Engine, services: &Services) -> Option<StopEvent> {
        let signal = self.lingering.poll(engine.core.steady_ms(), services.relay.core().has_sessions())?;
        Some(stop_for(signal, engine, services))
    }
}

fn stop_for(signal: i32, engine: &Engine, services: &Services) -> StopEvent {
    let config = engine.config();
    let is_interrupt = signal == signal_hook::consts::SIGINT;
    let mode = if is_interrupt { config.shutdown_on_sigint } else { config.shutdown_on_sigterm };

    StopEvent::Signal {
        name: signals::name_of_stop(signal),
        mode: crate::config::member::stop_mode(config, mode),
        is_interrupt,
        waits_for_tick: services.cron_paused,
    }
}
