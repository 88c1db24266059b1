//! An interpreter and the runs of its scripts.

use crate::debugger::{self, Debugger, Event, Found, Question};
use crate::library::{self, LibraryError, Registered};
use crate::lua::{Loaded, Lua, callbacks, lua_State};
use crate::memory::{self, Memory};
use crate::sandbox;
use crate::shared::{Destinations, Failure, Owner, Scratch, Shared};
use crate::{api, convert};
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use mlua_sys as ffi;
use resp::{Args, Out, Protocol};
use std::ffi::{CStr, c_int};

/// Instructions after which a script is suspended, so that somebody can look at the clock. One may take a millisecond, where it compares or
/// joins strings of some megabytes.
pub(crate) const INSTRUCTIONS: c_int = 1000;
/// The same for work that no instruction shows, in comparisons of bytes.
const WORK: usize = 1 << 20;
/// The bits of a seed that count.
const SEED: u64 = 0xFFFF_FFFF_FFFF;
/// Room that is kept for the next request, reply or text, bytes.
const KEPT_BYTES: usize = 1 << 20;
/// The stack of a script, bytes; only what is used takes memory. A reply may be nested 8,000 tables deep, a pattern 200 items.
const STACK_BYTES: usize = 32 << 20;

/// What an interpreter runs: the two have other functions and other texts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The scripts of EVAL.
    Scripts,
    /// Functions of libraries.
    Functions,
}

impl Kind {
    /// The name that errors give to the code.
    fn chunk_name(self) -> &'static CStr {
        match self {
            Self::Scripts => c"@user_script",
            Self::Functions => c"@user_function",
        }
    }
}

/// Why a script is suspended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// It calls a command: [`Running::request`] is to be answered in [`Running::reply`].
    Call,
    /// It asks whether its caller may run the request: the answer is `1` or `0`, or empty where there is no such command.
    MayRun,
    /// It wants a text to be logged, which is the request's only word; Redis's number of the level.
    Log(i32),
    /// It has run many instructions, or searched for long.
    Pause,
    /// It tells its debugger this; only where it was begun by [`Vm::start_debugged`].
    Debug(Event),
    /// It has ended.
    Done,
}

/// What a suspended script hears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Go on.
    Go,
    /// End, with this error; it cannot be caught.
    Kill(&'static str),
    /// Answer the question that [`Running::ask`] has put. Heard where a script stands before a line.
    Tell,
}

/// Why code cannot be compiled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CompileError {
    /// There is not enough memory left.
    NoMemory,
    /// It is wrong, in the interpreter's words.
    Wrong(Vec<u8>),
}

/// A compiled function that an interpreter keeps until [`Vm::forget`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Function(pub(crate) i32);

/// What is to run.
#[derive(Clone, Copy, Debug)]
pub enum Job<'a> {
    /// A script or a function.
    Call {
        /// What was compiled.
        function: Function,
        /// `KEYS`.
        keys: &'a [&'a [u8]],
        /// `ARGV`.
        args: &'a [&'a [u8]],
    },
    /// A library, which registers functions.
    Library {
        /// Its source text.
        code: &'a [u8],
    },
}

/// An interpreter that runs nothing at the moment.
pub struct Vm {
    lua: *mut lua_State,
    owner: Box<Owner>,
    shared: *mut Shared,
    stack: Option<DefaultStack>,
    kind: Kind,
}

// SAFETY: an interpreter may be used by any thread, by one at a time, and has no tie to the one that made it.
unsafe impl Send for Vm {}

impl std::fmt::Debug for Vm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Vm").field("kind", &self.kind).field("memory", &self.owner.memory).finish()
    }
}

impl Drop for Vm {
    fn drop(&mut self) {
        // SAFETY: nothing runs, and nobody has these pointers but this value.
        unsafe {
            ffi::lua_close(self.lua);
            drop(Box::from_raw(self.shared));
        }
    }
}

impl Vm {
    /// An interpreter that may use `memory_max` bytes. `seed` is for `math.random`.
    ///
    /// # Panics
    /// Where there is no memory for an empty interpreter, some 100 kB.
    pub fn new(kind: Kind, memory_max: usize, seed: u64) -> Self {
        let shared = Box::into_raw(Box::new(Shared {
            yielder: std::ptr::null(),
            request: Out::default(),
            spans: Vec::new(),
            reply: Vec::new(),
            reply_is_out: false,
            protocol: Protocol::V2,
            destinations: Destinations::ALL,
            must_propagate: false,
            out: Out::default(),
            uncounted: Vec::new(),
            failure: None,
            debugger: None,
            killed: None,
            scratch: Vec::new(),
            work: 0,
            reply_start: 0,
            registered: None,
            kept: Default::default(),
            json: Default::default(),
            random: seed & SEED,
        }));
        let memory = Memory { used: 0, max: memory::UNLIMITED, large: 0, collected: 0, pieces: Default::default() };
        let mut owner = Box::new(Owner { memory, shared, running: std::ptr::null_mut() });
        // SAFETY: the allocator does what Lua wants of one, and its data lives in a box that this value keeps until it has closed
        // the state.
        let lua = unsafe { ffi::lua_newstate(memory::allocate, (&raw mut *owner).cast()) };
        assert!(!lua.is_null(), "there is no memory for an interpreter");
        let mut vm = Self { lua, owner, shared, stack: None, kind };
        let set_up = match kind {
            Kind::Scripts => sandbox::set_up_scripts,
            Kind::Functions => sandbox::set_up_functions,
        };
        // SAFETY: the state lives; the function runs protected.
        let status = unsafe { ffi::lua_cpcall(lua, set_up, std::ptr::null_mut()) };
        assert_eq!(status, ffi::LUA_OK, "the sandbox is set up by code of ours alone");
        vm.set_memory_max(memory_max);
        vm
    }

    /// Changes how much memory there may be, bytes. What is there already stays.
    pub fn set_memory_max(&mut self, max: usize) {
        self.owner.memory.max = max;
    }

    /// Begins another sequence of `math.random`.
    pub fn set_seed(&mut self, seed: u64) {
        // SAFETY: nothing runs, so nobody else uses it.
        unsafe { &mut *self.shared }.random = seed & SEED;
    }

    /// Bytes of memory that the interpreter uses.
    pub fn memory_used(&self) -> usize {
        self.owner.memory.used
    }

    /// Compiles a script and keeps it.
    pub fn compile(&mut self, code: &[u8]) -> Result<Function, CompileError> {
        self.make_room();
        let mut compilation = Compilation { code, name: self.kind.chunk_name(), result: Err(CompileError::NoMemory) };
        // SAFETY: the state lives; the function runs protected, and gets a pointer to what it expects, which outlives the call.
        let status = unsafe { ffi::lua_cpcall(self.lua, compile, (&raw mut compilation).cast()) };
        if status != ffi::LUA_OK {
            // SAFETY: the error is on the stack, and taking it away cannot fail.
            unsafe { Lua::of(self.lua) }.pop(1);
            return Err(CompileError::NoMemory);
        }
        compilation.result
    }

    /// Lets a function go.
    pub fn forget(&mut self, function: Function) {
        self.without_limit(|lua| lua.forget(function.0));
    }

    /// Sees to it that some memory is free. Other garbage is left to scripts, which can pause meanwhile.
    fn make_room(&mut self) {
        let memory = &self.owner.memory;
        if memory.used > memory.max / 8 * 7 && memory.is_full() {
            self.collect();
        }
    }

    /// Collects all garbage.
    pub fn collect(&mut self) {
        self.without_limit(Lua::collect);
    }

    /// Does something that only fails for want of memory, which it may need a little of to free much.
    fn without_limit(&mut self, act: impl FnOnce(Lua)) {
        let max = std::mem::replace(&mut self.owner.memory.max, memory::UNLIMITED);
        // SAFETY: the state lives, and nothing that is done here raises an error.
        act(unsafe { Lua::of(self.lua) });
        self.owner.memory.max = max;
    }

    /// Sets whether `redis.set_repl` fails for anything but `REPL_ALL`, as it must in a commit quorum.
    pub fn set_must_propagate(&mut self, must: bool) {
        // SAFETY: nothing runs, so nobody else uses it.
        unsafe { &mut *self.shared }.must_propagate = must;
    }

    /// Begins to run something. The reply will be put behind what `out` holds, in the protocol of `out`.
    pub fn start(self, job: Job<'_>, out: Out) -> Running {
        self.start_with(job, out, Hook { function: pause, lines: false }, None)
    }

    /// As [`Vm::start`], for a debugger: the script is suspended before each line, with [`Step::Debug`].
    pub fn start_debugged(self, job: Job<'_>, out: Out) -> Running {
        self.start_with(job, out, Hook { function: debugger::watch, lines: true }, Some(Box::default()))
    }

    fn start_with(mut self, job: Job<'_>, out: Out, hook: Hook, debugger: Option<Box<Debugger>>) -> Running {
        self.make_room();
        // SAFETY: nothing runs, so nobody else uses it.
        let shared = unsafe { &mut *self.shared };
        shared.reply_start = out.buf.len();
        shared.out = out;
        shared.protocol = Protocol::V2;
        shared.destinations = Destinations::ALL;
        shared.uncounted.clear();
        shared.failure = None;
        shared.debugger = debugger;
        shared.scratch.clear();
        shared.work = 0;
        shared.reply_is_out = false;
        shared.registered = matches!(job, Job::Library { .. }).then(Vec::new);
        let stack = self
            .stack
            .take()
            .unwrap_or_else(|| DefaultStack::new(STACK_BYTES).expect("a process that cannot map a stack cannot go on"));
        let entry = Entry { lua: self.lua, shared: self.shared, kind: self.kind, hook };
        // The words of the job are copied into the interpreter in the first step, before this function returns.
        let words = Words::of(job);
        let mut coroutine =
            Coroutine::with_stack(stack, move |yielder: &Yielder<Answer, Step>, _| entry.run(yielder, words));
        let first = match coroutine.resume(Answer::Go) {
            CoroutineResult::Yield(step) => step,
            CoroutineResult::Return(()) => Step::Done,
        };
        Running { shared: self.shared, vm: Some(self), coroutine: Some(coroutine), first: Some(first) }
    }

    /// Takes out what a library has registered.
    pub(crate) fn take_registered(&mut self) -> Vec<Registered> {
        // SAFETY: nothing runs, so nobody else uses it.
        unsafe { &mut *self.shared }.registered.take().unwrap_or_default()
    }
}

/// What a job consists of, as plain pointers: the stack of a script cannot borrow.
#[derive(Clone, Copy)]
enum Words {
    Call { function: i32, keys: *const [&'static [u8]], args: *const [&'static [u8]] },
    Library { code: *const [u8] },
}

impl Words {
    fn of(job: Job<'_>) -> Self {
        // Only the lifetime changes.
        let slice = |words: &[&[u8]]| std::ptr::slice_from_raw_parts(words.as_ptr().cast(), words.len());
        match job {
            Job::Call { function, keys, args } => {
                Self::Call { function: function.0, keys: slice(keys), args: slice(args) }
            }
            Job::Library { code } => Self::Library { code },
        }
    }
}

/// What the script's own stack begins with.
struct Entry {
    lua: *mut lua_State,
    shared: *mut Shared,
    kind: Kind,
    hook: Hook,
}

/// What is called while a script runs, so that it can be suspended.
#[derive(Clone, Copy)]
struct Hook {
    function: ffi::lua_Hook,
    /// Before each line, and not only after many instructions.
    lines: bool,
}

/// What `run` gets through the interpreter.
struct Run {
    kind: Kind,
    hook: Hook,
    words: Words,
    /// The way to whoever runs the script.
    yielder: *const Yielder<Answer, Step>,
}

impl Entry {
    fn run(self, yielder: &Yielder<Answer, Step>, words: Words) {
        let mut run = Run { kind: self.kind, hook: self.hook, words, yielder };
        // SAFETY: the state lives.
        let lua = unsafe { Lua::of(self.lua) };
        lua.set_running(self.lua);
        // SAFETY: the side that waits does not use it.
        let shared = unsafe { &mut *self.shared };
        lua.push_kept(shared.kept.error_handler);
        // The function gets a pointer to what it expects, which outlives the call.
        lua.push_kept(shared.kept.job);
        lua.push_pointer((&raw mut run).cast());
        let succeeded = lua.protected_call(1, 0, 1);
        lua.set_running(std::ptr::null_mut());
        if !succeeded {
            lua.push_kept(shared.kept.explain);
            lua.insert(-2);
            if !lua.protected_call(1, 0, 0) {
                shared.failure = Some(Failure { text: b"ERR not enough memory".to_vec(), place: None, counted: false });
            }
        }
        lua.set_top(0);
        lua.restart_collector();
        shared.yielder = std::ptr::null();
        // What is compiled next is for others.
        shared.killed = None;
    }
}

struct Compilation<'a> {
    code: &'a [u8],
    name: &'static CStr,
    result: Result<Function, CompileError>,
}

callbacks! {
    /// Compiles what the [`Compilation`] holds that is passed.
    fn compile(lua) {
        // SAFETY: `Vm::compile` passes it.
        let compilation = unsafe { &mut *lua.pointer(1).cast::<Compilation<'_>>() };
        compilation.result = match lua.load(compilation.code, compilation.name) {
            Loaded::Function => Ok(Function(lua.keep())),
            Loaded::NoMemory => Err(CompileError::NoMemory),
            Loaded::Wrong => Err(CompileError::Wrong(lua.bytes(-1).unwrap_or_default().to_vec())),
        };
        0
    }

    /// Notes why a run has failed: the error that is passed.
    pub(crate) fn explain(lua) {
        lua.shared().failure = Some(api::failure(lua));
        0
    }

    /// Runs the [`Run`] that is passed, and turns what comes of it into a reply.
    pub(crate) fn run_job(lua) {
        // SAFETY: `Entry::run` passes it.
        let run = unsafe { &*lua.pointer(1).cast::<Run>() };
        let kept = lua.shared().kept;
        lua.set_hook(run.hook.function, INSTRUCTIONS, run.hook.lines);
        match run.words {
            Words::Call { function, keys, args } => {
                // SAFETY: `Vm::start`, which has the words, waits for the first suspension, and there is none before `yielder` is set.
                let (keys, args) = unsafe { (&*keys, &*args) };
                let passed = match run.kind {
                    Kind::Functions => {
                        lua.push_kept(function);
                        api::push_words(lua, keys);
                        api::push_words(lua, args);
                        2
                    }
                    Kind::Scripts => {
                        lua.push_kept(kept.globals);
                        for (name, words) in [(kept.words.keys, keys), (kept.words.args, args)] {
                            lua.push_kept(name);
                            api::push_words(lua, words);
                            lua.set_in_locked(-3);
                        }
                        lua.pop(1);
                        lua.push_kept(function);
                        0
                    }
                };
                lua.shared().yielder = run.yielder;
                lua.call(passed, 1);
                let shared = lua.shared();
                if shared.reply_is_out {
                    shared.out.raw(&shared.reply);
                } else {
                    convert::write_reply(lua);
                }
            }
            Words::Library { code } => {
                // SAFETY: as above.
                lua.push_bytes(unsafe { &*code });
                // The interpreter's own copy outlives pauses, so compiling can be interrupted too.
                let code = lua.bytes(-1).unwrap_or_default();
                lua.shared().yielder = run.yielder;
                sandbox::show_library_globals(lua);
                let compiled = lua.load(code, run.kind.chunk_name()) == Loaded::Function;
                let succeeded = compiled && lua.protected_call(0, 1, 0);
                sandbox::show_globals(lua);
                if !compiled && lua.shared().killed.is_none() {
                    library::note_compile_error(lua);
                } else if !succeeded {
                    lua.shared().failure = Some(api::failure(lua));
                }
            }
        }
        0
    }
}

/// After many instructions: somebody may look at the clock, and end the script.
pub(crate) unsafe extern "C-unwind" fn pause(state: *mut lua_State, _: *mut ffi::lua_Debug) {
    // SAFETY: Lua calls it with the state that runs, in protected code.
    let lua = unsafe { Lua::of(state) };
    // It may have come early.
    lua.set_hook(pause, INSTRUCTIONS, false);
    breathe(lua);
}

/// Makes a coroutine pause after the instruction that it executes, if there is one.
pub(crate) fn pause_at_once(running: *mut lua_State) {
    if !running.is_null() {
        // SAFETY: `Owner::running` is null or lives. Lua allows this call at any time, even from a signal's handler.
        unsafe { Lua::of(running) }.set_hook(pause, 1, false);
    }
}

/// Lets whoever runs the script look at the clock; raises an error if the script is to end.
pub(crate) fn breathe(lua: Lua) {
    lua.restart_collector();
    pause_within(lua);
}

/// As [`breathe`], in the middle of a long call.
#[cold]
fn pause_within(lua: Lua) {
    if lua.memory().is_full() {
        lua.collect();
    }
    lua.shared().work = 0;
    let answer = if lua.shared().killed.is_none() { lua.suspend(Step::Pause) } else { Answer::Go };
    obey(lua, answer);
}

/// Raises an error if the script is to end, or was to end before.
pub(crate) fn obey(lua: Lua, answer: Answer) {
    if let Answer::Kill(why) = answer {
        end(lua, why);
    }
    if let Some(why) = lua.shared().killed {
        end(lua, why);
    }
}

/// Raises an error that ends the script: whatever it does to catch it, the next line raises it again.
pub(crate) fn end(lua: Lua, why: &'static str) -> ! {
    lua.shared().killed = Some(why);
    lua.set_hook(pause, 1, true);
    api::push_error(lua, why.as_bytes());
    lua.raise()
}

/// Counts work that no instruction shows. After much of it somebody may look at the clock.
pub(crate) fn charge(lua: Lua, comparisons: usize) {
    if lua.shared().works(comparisons) {
        pause_within(lua);
    }
}

/// Counts the work for every so many elements that have been looked at; to do so for each would take longer than some of them.
#[inline]
pub(crate) fn charge_elements(lua: Lua, done: usize) {
    const TOGETHER: usize = 1 << 10;
    /// How many bytes are compared in the time that an element takes.
    const ELEMENT: usize = 64;
    if done.is_multiple_of(TOGETHER) {
        charge(lua, TOGETHER * ELEMENT);
    }
}

impl Shared {
    /// Counts work, and says whether it is time to pause.
    #[inline]
    pub fn works(&mut self, comparisons: usize) -> bool {
        self.work = self.work.saturating_add(comparisons);
        self.work >= WORK
    }
}

/// Counts work where no error may be raised, and the collector may not run. A script that is to end does so at the next instruction.
///
/// # Safety
/// `owner` is that of an interpreter.
pub(crate) unsafe fn note_work(owner: *mut Owner, work: usize) {
    // SAFETY: the caller promises it. Only fields are touched: somebody may refer to others.
    unsafe {
        let Owner { shared, running, .. } = *owner;
        (*shared).work = (*shared).work.saturating_add(work);
        if (*shared).work < WORK {
            return;
        }
        (*shared).work = 0;
        // It is set for as long as the script's stack is in use.
        let answer = (*shared).yielder.as_ref().map(|yielder| yielder.suspend(Step::Pause));
        if let Some(Answer::Kill(why)) = answer {
            (*shared).killed = Some(why);
            pause_at_once(running);
        }
    }
}

/// A script that has begun.
pub struct Running {
    /// There until the script has ended and [`Running::finish`] has given it back.
    vm: Option<Vm>,
    shared: *mut Shared,
    coroutine: Option<Coroutine<Answer, Step, (), DefaultStack>>,
    /// The step that was reached when it began, until somebody asks.
    first: Option<Step>,
}

impl std::fmt::Debug for Running {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Running").field("vm", &self.vm).finish()
    }
}

impl Running {
    fn shared(&self) -> &Shared {
        // SAFETY: the script is suspended, so nobody else uses it.
        unsafe { &*self.shared }
    }

    fn shared_mut(&mut self) -> &mut Shared {
        // SAFETY: the script is suspended, so nobody else uses it.
        unsafe { &mut *self.shared }
    }

    /// Lets the script run until it needs something or has ended. The first answer is heard by nobody.
    pub fn step(&mut self, answer: Answer) -> Step {
        if let Some(step) = self.first.take() {
            return step;
        }
        match self.coroutine.as_mut().map(|coroutine| coroutine.resume(answer)) {
            Some(CoroutineResult::Yield(step)) => step,
            Some(CoroutineResult::Return(())) | None => Step::Done,
        }
    }

    /// The request that the script makes, encoded as a client would.
    pub fn request(&self) -> Args<'_> {
        Args::new(&self.shared().request.buf, &self.shared().spans)
    }

    /// Where the reply to the request goes, encoded in the protocol of [`Running::protocol`].
    pub fn reply(&mut self) -> &mut Vec<u8> {
        &mut self.shared_mut().reply
    }

    /// The protocol in which the script wants replies.
    pub fn protocol(&self) -> Protocol {
        self.shared().protocol
    }

    /// Where the effects of the script's commands go.
    pub fn destinations(&self) -> Destinations {
        self.shared().destinations
    }

    /// What the script has replied, behind what was there when it began.
    pub fn out(&mut self) -> &mut Out {
        &mut self.shared_mut().out
    }

    /// Codes of errors within the reply that nobody has counted.
    pub fn uncounted(&self) -> impl Iterator<Item = &[u8]> {
        self.shared().uncounted.split(|b| *b == 0).filter(|code| !code.is_empty())
    }

    /// Puts a question to a script that stands before a line, with the words that belong to it. It is answered when the script hears
    /// [`Answer::Tell`]; what runs for the answer may call commands, and pause.
    pub fn ask(&mut self, question: Question, words: Vec<Vec<u8>>) {
        if let Some(debugger) = &mut self.shared_mut().debugger {
            debugger.ask(question, words);
        }
    }

    /// The answer, after [`Event::Answered`].
    pub fn take_found(&mut self) -> Vec<Found> {
        self.shared_mut().debugger.as_mut().map(|debugger| std::mem::take(&mut debugger.found)).unwrap_or_default()
    }

    /// Why the script failed, if it did; asked once, when it is done.
    pub fn take_failure(&mut self) -> Option<Failure> {
        self.shared_mut().failure.take()
    }

    /// Gives the interpreter back.
    ///
    /// # Panics
    /// Where the script has not ended.
    pub fn finish(mut self) -> Vm {
        let shared = self.shared_mut();
        for buffer in [&mut shared.request.buf, &mut shared.reply, &mut shared.scratch] {
            // What is in them is of no use any more.
            buffer.clear();
            buffer.shrink_to(KEPT_BYTES);
        }
        let (vm, coroutine) = (self.vm.take(), self.coroutine.take());
        let (mut vm, coroutine) = vm.zip(coroutine).expect("a run is finished once");
        vm.stack = Some(coroutine.into_stack());
        vm
    }
}

impl Drop for Running {
    /// Gives up a script in the middle of what it does, with its interpreter: closing that would need a state in order.
    fn drop(&mut self) {
        let Some(mut coroutine) = self.coroutine.take().filter(|coroutine| !coroutine.done()) else { return };
        // SAFETY: no value with a destructor lives on that stack (see `lua.rs`), and no one will use it again.
        unsafe { coroutine.force_reset() };
        std::mem::forget(self.vm.take());
    }
}

/// The outcome of loading a library.
impl Running {
    /// What the library has registered, when it is done.
    pub fn finish_library(mut self) -> (Vm, Result<Vec<Registered>, LibraryError>) {
        let failure = self.take_failure();
        let mut vm = self.finish();
        let registered = vm.take_registered();
        match failure {
            None => (vm, Ok(registered)),
            Some(failure) => {
                registered.iter().for_each(|function| vm.forget(function.function));
                (vm, Err(LibraryError::from(failure)))
            }
        }
    }
}

/// Keeps [`Scratch`] a plain value, over which an error may jump.
const _: () = assert!(!std::mem::needs_drop::<Scratch>());
