//! What a script and whoever runs it share: the request that a script makes, the reply to it, the script's own reply.
//!
//! Only one side runs at a time, so there is no lock. The interpreter finds its part through the pointer that it passes to its
//! allocator, which costs one load.

use crate::debugger::Debugger;
use crate::lua::{Lua, lua_State};
use crate::memory::{Memory, UNLIMITED};
use crate::vm::{Answer, Step, charge};
use corosensei::Yielder;
use resp::{Out, Protocol, Span};

/// What the interpreter's allocator is called with.
pub(crate) struct Owner {
    pub memory: Memory,
    /// Apart from the memory's numbers, which change while a function of ours uses the rest.
    pub shared: *mut Shared,
    /// The coroutine that runs, or whose end is being looked at; null while no script runs.
    pub running: *mut lua_State,
}

/// Where the effects of a script's commands go: `redis.set_repl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destinations {
    /// To the append-only file.
    pub aof: bool,
    /// To replicas.
    pub replicas: bool,
}

impl Destinations {
    /// Everywhere, as long as the script does not say otherwise.
    pub const ALL: Self = Self { aof: true, replicas: true };
}

/// Why a script has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The error's text with its code, and without the place.
    pub text: Vec<u8>,
    /// The chunk and the line where it happened, where they are known.
    pub place: Option<(Vec<u8>, i32)>,
    /// Whether the error is one that a command gave and that has been counted.
    pub counted: bool,
}

/// Values that the interpreter keeps for us, by their numbers in its registry.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Kept {
    /// The metatable of the empty table that all code has for its global variables.
    pub environment_meta: i32,
    /// The global variables of scripts, behind it.
    pub globals: i32,
    /// The global variables while a library is loaded.
    pub library_globals: i32,
    /// The function that runs a job.
    pub job: i32,
    /// The function that notes why a job has failed.
    pub explain: i32,
    /// The function that adds the place to an error.
    pub error_handler: i32,
    /// Words that each script needs, which are found faster than made.
    pub words: Words,
}

/// Texts that the interpreter keeps for us.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Words {
    /// `KEYS`.
    pub keys: i32,
    /// `ARGV`.
    pub args: i32,
    /// `err`.
    pub err: i32,
    /// `ok`.
    pub ok: i32,
    /// `OK`.
    pub fine: i32,
}

/// Limits and habits of `cjson`, which scripts may change.
#[derive(Clone, Copy, Debug)]
pub(crate) struct JsonOptions {
    pub sparse_convert: bool,
    pub sparse_ratio: i32,
    pub sparse_safe: i32,
    pub encode_depth_max: i32,
    pub decode_depth_max: i32,
    pub encode_invalid: InvalidNumbers,
    pub decode_invalid: bool,
    pub precision: i32,
    pub keep_buffer: bool,
}

/// What `cjson.encode` does with infinity and what is no number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InvalidNumbers {
    Refused,
    Spelled,
    Null,
}

impl Default for JsonOptions {
    fn default() -> Self {
        Self {
            sparse_convert: false,
            sparse_ratio: 2,
            sparse_safe: 10,
            encode_depth_max: 1000,
            decode_depth_max: 1000,
            encode_invalid: InvalidNumbers::Refused,
            decode_invalid: true,
            precision: 14,
            keep_buffer: true,
        }
    }
}

/// Both sides' common ground.
pub(crate) struct Shared {
    /// The way to whoever runs the script; null while none runs.
    pub yielder: *const Yielder<Answer, Step>,
    /// The request that the script makes, encoded.
    pub request: Out,
    /// The words in it.
    pub spans: Vec<Span>,
    /// The encoded reply to it.
    pub reply: Vec<u8>,
    /// The script replies with it as it is.
    pub reply_is_out: bool,
    /// How that is spelled: `redis.setresp`.
    pub protocol: Protocol,
    /// `redis.set_repl`.
    pub destinations: Destinations,
    /// `redis.set_repl` may not withhold writes.
    pub must_propagate: bool,
    /// The script's reply, behind what its client had to be sent already.
    pub out: Out,
    /// Codes of the errors within the reply that nobody has counted, each followed by a zero byte.
    pub uncounted: Vec<u8>,
    /// Why the script failed, if it did.
    pub failure: Option<Failure>,
    /// There while the script runs with a debugger.
    pub debugger: Option<Box<Debugger>>,
    /// What is said to a script that is to end.
    pub killed: Option<&'static str>,
    /// Bytes that a library function puts together; see [`Scratch`].
    pub scratch: Vec<u8>,
    /// Work since the script last paused that no instruction shows: comparisons, mostly.
    pub work: usize,
    /// Where the script's reply begins in `out`.
    pub reply_start: usize,
    /// The functions that the library that is being loaded has registered.
    pub registered: Option<Vec<crate::Registered>>,
    pub kept: Kept,
    pub json: JsonOptions,
    /// The state of `math.random`: 48 bits.
    pub random: u64,
}

impl Lua {
    /// What the script shares with whoever runs it. No such reference is held while Lua runs other callbacks.
    pub fn shared<'a>(self) -> &'a mut Shared {
        // SAFETY: the interpreter was made with an `Owner` that outlives it, and whose `shared` is only used by the side that runs.
        unsafe { &mut *(*self.owner().cast::<Owner>()).shared }
    }

    /// How much memory is in use, and how much there may be. No such reference is held while Lua does anything.
    pub fn memory<'a>(self) -> &'a mut Memory {
        // SAFETY: as above.
        unsafe { &mut (*self.owner().cast::<Owner>()).memory }
    }

    /// Notes which coroutine runs. One with a debugger pauses before each line anyway.
    pub fn set_running(self, running: *mut lua_State) {
        let running = if self.shared().debugger.is_none() { running } else { std::ptr::null_mut() };
        // SAFETY: as above; this writes a pointer that only the allocator reads.
        unsafe { (*self.owner().cast::<Owner>()).running = running }
    }

    /// Does something on the stack of a coroutine that does not run. Want of memory would be its error there, which nobody catches: so there
    /// is no limit meanwhile. `act` must raise no other error.
    pub fn without_limit<T>(self, act: impl FnOnce() -> T) -> T {
        let limit = std::mem::replace(&mut self.memory().max, UNLIMITED);
        let done = act();
        self.memory().max = limit;
        done
    }

    /// Hands control to whoever runs the script.
    pub fn suspend(self, step: Step) -> Answer {
        let yielder = self.shared().yielder;
        // SAFETY: it is set for as long as the script's stack is in use.
        unsafe { yielder.as_ref() }.map_or(Answer::Go, |yielder| yielder.suspend(step))
    }
}

/// Bytes that are put together in [`Shared::scratch`], behind those of functions that wait for this one.
///
/// A plain value: an error may jump over it. What a function has left behind that failed is cut off by the next append.
#[derive(Clone, Copy)]
pub(crate) struct Scratch {
    lua: Lua,
    start: usize,
    end: usize,
}

impl Scratch {
    /// Begins with nothing.
    pub fn new(lua: Lua) -> Self {
        let start = lua.shared().scratch.len();
        Self { lua, start, end: start }
    }

    /// Adds bytes. Raises an error where a string of that size would exceed the memory, and where the script is to end.
    pub fn push(&mut self, bytes: &[u8]) {
        /// How many bytes are compared in the time that a call takes.
        const CALL: usize = 16;
        let mut shared = self.lua.shared();
        if shared.works(CALL + bytes.len()) {
            charge(self.lua, 0);
            shared = self.lua.shared();
        }
        let scratch = &mut shared.scratch;
        scratch.truncate(self.end);
        if scratch.len() + bytes.len() > self.lua.memory().max {
            scratch.truncate(self.start);
            scratch.shrink_to(Self::KEPT);
            self.lua.push_bytes(b"not enough memory");
            self.lua.raise();
        }
        scratch.extend_from_slice(bytes);
        self.end = scratch.len();
    }

    /// Has what is there `count` times, which must fit into the memory.
    pub fn repeat(&mut self, count: usize) {
        let scratch = &mut self.lua.shared().scratch;
        let end = self.start + (self.end - self.start) * count;
        scratch.reserve(end - scratch.len());
        while self.lua.shared().scratch.len() < end {
            let scratch = &mut self.lua.shared().scratch;
            let more = (scratch.len() - self.start).min(end - scratch.len()).min(Self::KEPT.max(self.end - self.start));
            scratch.extend_from_within(self.start..self.start + more);
            charge(self.lua, more);
        }
        self.end = end;
    }

    /// Room that is kept for the next time.
    const KEPT: usize = 1 << 20;

    /// Puts the bytes on Lua's stack as a string, and forgets them.
    pub fn finish(self) {
        // The string may be refused for want of memory: the bytes are cut off by the next append or the next run then.
        self.lua.push_bytes(&self.lua.shared().scratch[self.start..self.end]);
        let scratch = &mut self.lua.shared().scratch;
        scratch.truncate(self.start);
        scratch.shrink_to(Self::KEPT);
    }
}
