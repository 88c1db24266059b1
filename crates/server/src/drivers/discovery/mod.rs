//! The driver of role discovery: `ask.rs` asks sentinels for the primary, `servers.rs` asks the servers that they name,
//! and `file.rs` stores which sentinels to ask. The member decides which answer to trust.

mod ask;
mod file;
mod servers;

use crate::dispatch::Context;
use crate::os::log::log;
use crate::os::worker::{self, LoopHandle};
use ask::Question;
use base::restart_timers::Timer;
use engine::engine::Engine;
use file::Files;
use member::{Answer, Event, HostPort, KnownSentinels, Start, Upstream};
use servers::{Caller, SelfTest};
use std::sync::Arc;
use std::time::Duration;

/// How long a server may take to answer a question about its role.
const UPSTREAM_LIMIT: Duration = Duration::from_secs(1);

/// The I/O of role discovery. Its threads report straight to the member.
pub struct Discovery {
    threads: LoopHandle<Event>,
    /// Made for the first question, since most servers never ask one.
    self_test: Option<SelfTest>,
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
        recalled: files.recall(engine.core.steady_ms()),
        sentinels_file: files.existing_path().display().to_string(),
        ..Start::default()
    }
}

fn report_recheck(_: &Question, _: HostPort, answer: Answer, handle: &LoopHandle<Event>) {
    handle.send(Event::SentinelRechecked(answer));
}

fn report_with_listing(question: &Question, sentinel: HostPort, answer: Answer, handle: &LoopHandle<Event>) {
    handle.send(Event::SentinelAnswered(sentinel.clone(), answer.clone()));
    if let Answer::Other(primary) = answer {
        handle.send(Event::SentinelListed { is_listed: question.may_be_listed(&sentinel, &primary) });
    }
}

impl Discovery {
    /// A driver whose threads report through `threads`.
    pub fn new(threads: LoopHandle<Event>) -> Self {
        Self { threads, self_test: None }
    }

    fn caller(&mut self, cx: &mut Context) -> Caller {
        let self_test = self.self_test.get_or_insert_with(|| SelfTest::new(cx.engine)).clone();
        Caller { connector: cx.encryption.connector(cx.engine.config()), self_test }
    }

    /// Asks all sentinels at once, each on a thread of its own. `report` passes one answer on.
    fn ask_each(
        &mut self,
        cx: &mut Context,
        name: &str,
        sentinels: Vec<HostPort>,
        limit: Duration,
        report: fn(&Question, HostPort, Answer, &LoopHandle<Event>),
        failure: fn(HostPort, Answer) -> Event,
    ) {
        let caller = self.caller(cx);
        let question = Arc::new(Question::new(cx.engine.config(), caller, name, limit));
        for sentinel in sentinels {
            let question = question.clone();
            let unasked = sentinel.clone();
            let work = move |handle: &LoopHandle<_>| {
                let answer = question.ask(&sentinel);
                report(&question, sentinel, answer, handle);
            };
            let failed = move |why: &str| vec![failure(unasked, Answer::Unasked(why.to_owned()))];
            worker::start("rk-hint", self.threads.clone(), work, failed);
        }
    }

    /// Asks the sentinels again for a provisional replica.
    pub fn recheck(&mut self, cx: &mut Context, name: &str, sentinels: Vec<HostPort>) {
        let limit = Duration::from_millis(Timer::AskKnownSentinels.ms() as u64);
        self.ask_each(cx, name, sentinels, limit, report_recheck, |_, answer| Event::SentinelRechecked(answer));
    }

    /// Asks a server whom it follows, with the login that this server has for its primary.
    pub fn ask_upstream(&mut self, cx: &mut Context, server: HostPort) {
        let caller = self.caller(cx);
        let login = crate::config::login(cx.engine.config());
        let work = move |handle: &LoopHandle<_>| {
            handle.send(Event::UpstreamAnswered(caller.ask_upstream(&server, login.as_ref(), UPSTREAM_LIMIT)));
        };
        worker::start("rk-hint", self.threads.clone(), work, |_| vec![Event::UpstreamAnswered(Upstream::Other)]);
    }

    /// Asks the sentinels at the start.
    pub fn ask(&mut self, cx: &mut Context, name: &str, sentinels: Vec<HostPort>, limit_ms: i64) {
        let limit = Duration::from_millis(limit_ms as u64);
        self.ask_each(cx, name, sentinels, limit, report_with_listing, Event::SentinelAnswered);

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
