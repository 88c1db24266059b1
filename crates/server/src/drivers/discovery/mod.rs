//! The driver of role discovery: `ask.rs` asks sentinels for the primary, and `file.rs` stores which sentinels to ask.
//! The member decides which answer to trust.

mod ask;
mod file;

use crate::dispatch::Context;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use ask::Question;
use engine::engine::Engine;
use file::Files;
use member::{Answer, Event, HostPort, KnownSentinels, Start};
use std::sync::Arc;
use std::time::Duration;

/// The I/O of role discovery. Its threads report straight to the member.
pub struct Discovery {
    threads: LoopHandle<Event>,
}

/// What the options and the last run say about this server's role.
pub fn recall(engine: &Engine) -> Start {
    let config = engine.config();
    if config.has_no_data() || config.is_cluster() {
        return Start::default();
    }
    let files = Files::of(engine);
    Start {
        follows: config.replicaof.0.clone(),
        hint: config.sentinel_hint.0.clone(),
        recalled: files.recall(engine.steady_ms()),
        sentinels_file: files.existing_path().display().to_string(),
        ..Start::default()
    }
}

impl Discovery {
    /// A driver whose threads report through `threads`.
    pub fn new(threads: LoopHandle<Event>) -> Self {
        Self { threads }
    }

    /// Asks all sentinels at once, each on a thread of its own.
    pub fn ask(&self, cx: &Context, name: &str, sentinels: Vec<HostPort>, limit_ms: i64) {
        let (config, limit) = (cx.engine.config(), Duration::from_millis(limit_ms as u64));
        let question = Arc::new(Question::new(config, cx.encryption.connector(config), name, limit));
        for sentinel in sentinels {
            let (question, unasked) = (question.clone(), sentinel.clone());
            let work = move |handle: &LoopHandle<_>| {
                let answer = question.ask(&sentinel);
                handle.send(Event::SentinelAnswered(sentinel, answer));
            };
            let failed = |why: &str| vec![Event::SentinelAnswered(unasked, Answer::Unasked(why.to_owned()))];
            worker::start("rk-hint", self.threads.clone(), work, failed);
        }
        // Each asking thread keeps to the limit by itself, unless it hangs while resolving a name. So it is tolerable if this timer thread
        // fails to start.
        let time_out = move |handle: &LoopHandle<_>| {
            std::thread::sleep(limit);
            handle.send(Event::SentinelsTimedOut);
        };
        worker::start("rk-hint", self.threads.clone(), time_out, |_| Vec::new());
    }

    /// Resolves names to find out whether `primary` is one of the `replicas`.
    pub fn match_primary(&self, primary: HostPort, replicas: Vec<HostPort>) {
        let work = move |handle: &LoopHandle<_>| {
            handle.send(Event::PrimaryMatched { was_replica: ask::is_one_of(&primary, &replicas) });
        };
        worker::start("rk-hint", self.threads.clone(), work, |_| vec![Event::PrimaryMatched { was_replica: false }]);
    }

    /// Stores the known sentinels, at once or on a thread.
    pub fn store(&self, cx: &mut Context, known: KnownSentinels, at_once: bool) {
        let (files, stored) = (Files::of(cx.engine), move |is_stored| Event::SentinelsStored { at_once, is_stored });
        if at_once {
            let result = files.store(&known);
            // Log only during a shutdown. At other times the member retries, and a failure of the retry is logged.
            if let (Err(error), Some(_)) = (&result, cx.membership.stop_deadline_ms()) {
                log!(Warning, "The next start will not know that the data is whole: {error}");
            }
            return cx.handle(stored(result.is_ok()));
        }
        let work = move |handle: &LoopHandle<_>| {
            let result = files.store(&known).inspect_err(|error| {
                log!(
                    Warning,
                    "The sentinels are not remembered for the next start: {}: {error}",
                    files.path().display()
                );
            });
            handle.send(stored(result.is_ok()));
        };
        worker::start("rk-watchers", self.threads.clone(), work, move |why| {
            log!(Warning, "The sentinels are not remembered for the next start, {why}");
            vec![stored(false)]
        });
    }
}
