//! What directed scenarios share. Each step panics if the group does not do what it should, unless an invariant is broken already.

use crate::Violation;
use crate::quorum::{Command, FaultKind, Loss, Order, Persistence, Plan, World};
use member::quorum::State;

/// A fault that lasts until the scenario ends it.
pub const FOR_EVER: u64 = 1_000_000;
/// How many clients a world has.
const CLIENTS: usize = 5;
/// `appendfsync always`.
pub const ALWAYS: Persistence = Persistence::Aof(aof::Fsync::Always);

/// The result of a step, or the first broken invariant.
pub type Verdict<T = ()> = Result<T, Violation>;

/// A world that a scenario drives.
pub struct Stage(pub World);

impl std::ops::Deref for Stage {
    type Target = World;

    fn deref(&self) -> &World {
        &self.0
    }
}

impl std::ops::DerefMut for Stage {
    fn deref_mut(&mut self) -> &mut World {
        &mut self.0
    }
}

impl Stage {
    /// With `QUORUM_VERBOSE` a scenario prints what happens.
    pub fn is_verbose() -> bool {
        std::env::var_os("QUORUM_VERBOSE").is_some()
    }

    /// A group that server 0 leads, and that has acknowledged a write of key 0.
    pub fn new(plan: Plan) -> Verdict<Self> {
        Self::begin(plan, Self::is_verbose())
    }

    pub(super) fn begin(plan: Plan, verbose: bool) -> Verdict<Self> {
        let mut stage = Self(World::new(plan, verbose));
        stage.await_leader(0)?;
        stage.run_for(300);
        stage.write(0, 0)?;
        Ok(stage)
    }

    /// A group of three, beside server 3, which runs empty and without `quorum-voters`.
    pub fn with_stranger(plan: Plan) -> Verdict<Self> {
        Self::begin_with_stranger(plan, Self::is_verbose())
    }

    pub(super) fn begin_with_stranger(mut plan: Plan, verbose: bool) -> Verdict<Self> {
        plan.servers[3].votes = false;
        let mut stage = Self::begin(plan, verbose)?;
        stage.kill(3, Loss::Disk);
        stage.configure(3, None, 0);
        stage.start(3);
        stage.wait(|world| world.is(3, State::Off))?;
        Ok(stage)
    }

    /// Waits for at most ten seconds.
    #[track_caller]
    pub fn wait(&mut self, is_so: impl FnMut(&mut World) -> bool) -> Verdict {
        if !self.run_until(10_000, 1, is_so) {
            self.finish()?;
            panic!("at {} ms the scenario still waits", self.now());
        }
        Ok(())
    }

    /// Waits until this server leads.
    #[track_caller]
    pub fn await_leader(&mut self, s: usize) -> Verdict {
        self.wait(|world| world.is(s, State::Leading))
    }

    /// `REPLICAOF NO ONE`, until the server leads.
    #[track_caller]
    pub fn elect(&mut self, s: usize) -> Verdict {
        self.order(s, Order::Promote);
        self.await_leader(s)
    }

    /// Sends a command over a new connection of this server's client, and gives it time to run. Returns its number.
    #[track_caller]
    pub fn send(&mut self, s: usize, command: Command) -> Verdict<u32> {
        let client = s % CLIENTS;
        self.connect(client, s);
        let mut number = None;
        self.wait(|world| {
            number = world.call(client, command);
            number.is_some()
        })?;
        self.run_for(20);
        Ok(number.expect("it was waited for"))
    }

    /// The same, and returns its answer.
    #[track_caller]
    pub fn ask(&mut self, s: usize, command: Command) -> Verdict<u64> {
        let number = self.send(s, command)?;
        self.wait(|world| world.answer(number).is_some())?;
        Ok(self.answer(number).expect("it was waited for"))
    }

    /// Sets a key, and returns its new value.
    #[track_caller]
    pub fn write(&mut self, s: usize, key: usize) -> Verdict<u64> {
        self.ask(s, Command::Set(key))?;
        Ok(self.value(s, key))
    }

    /// Cuts these servers off from those, both ways.
    pub fn split(&mut self, these: &[usize], those: &[usize]) {
        self.cut_off(these, those);
        self.cut_off(those, these);
    }

    /// Ends a server, until [`World::start`].
    pub fn kill(&mut self, s: usize, loss: Loss) {
        self.strike(s, FaultKind::Crash(loss), FOR_EVER);
    }

    /// Ends a server and starts it again.
    pub fn restart(&mut self, s: usize, loss: Loss) {
        self.kill(s, loss);
        self.start(s);
    }

    /// Fails with these words unless something is so, in the way that a broken invariant does.
    pub fn expect(&self, is_so: bool, otherwise: &str) -> Verdict {
        if is_so { Ok(()) } else { Err(Violation { at: self.now(), what: otherwise.into() }) }
    }

    /// The same, for something that has to come about within ten seconds.
    pub fn expect_soon(&mut self, is_so: impl FnMut(&mut World) -> bool, otherwise: &str) -> Verdict {
        let has_come = self.run_until(10_000, 10, is_so);
        self.finish()?;
        self.expect(has_come, otherwise)
    }

    /// Judges the histories.
    pub fn end(mut self) -> Verdict {
        self.finish().map(drop)
    }
}
