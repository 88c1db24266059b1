//! A thin layer over Lua's C interface, so that the rest of this crate reads like Rust.
//!
//! Errors in Lua are long jumps. A function that may raise one must not have a value with a destructor alive when it does: it would
//! never be dropped. Bytes that are put together go to [`crate::shared::Shared::scratch`], which outlives every jump.

use crate::vm::{Answer, note_work, obey};
use mlua_sys as ffi;
use std::ffi::{CStr, c_int, c_void};
use std::time::{Duration, Instant};

pub(crate) use ffi::{LUA_GLOBALSINDEX as GLOBALS, LUA_REGISTRYINDEX as REGISTRY, lua_State};

/// A function that Lua calls.
pub(crate) type Callback = ffi::lua_CFunction;

/// What a value is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Type {
    Absent,
    Nil,
    Boolean,
    Pointer,
    Number,
    String,
    Table,
    Function,
    Userdata,
    Thread,
}

/// What becomes of what a function returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Use {
    None,
    /// It is what the script returns, and no other code will see it.
    Reply,
    Any,
}

/// What became of a source text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Loaded {
    Function,
    NoMemory,
    Wrong,
}

/// The state of an interpreter, or of one of its coroutines. Indices of the stack count from 1, from the top below 0.
#[derive(Clone, Copy)]
pub(crate) struct Lua(*mut lua_State);

// Functions that `lua.patch` adds.
unsafe extern "C" {
    fn luai_wanted(state: *mut lua_State) -> c_int;
    fn luai_set(state: *mut lua_State, table: c_int);
    fn luai_lock(state: *mut lua_State, table: c_int) -> c_int;
}

/// A function that is being called.
pub(crate) struct Activation(ffi::lua_Debug);

impl Activation {
    /// The name of its chunk, which must have been asked for.
    pub fn source(&self) -> &'static CStr {
        // SAFETY: it belongs to a function that is being called.
        unsafe { CStr::from_ptr(self.0.source) }
    }

    /// Its line, which must have been asked for.
    pub fn line(&self) -> c_int {
        self.0.currentline
    }

    /// How its caller names it, if that is known and was asked for.
    pub fn name(&self) -> Option<&'static CStr> {
        // SAFETY: as above; all was zero before it was asked for.
        (!self.0.name.is_null()).then(|| unsafe { CStr::from_ptr(self.0.name) })
    }
}

/// Defines functions that Lua can call; each gives the number of its results, which are on top of the stack.
macro_rules! callbacks {
    ($($(#[$doc:meta])* $visible:vis fn $name:ident($lua:ident) $body:block)*) => {$(
        $(#[$doc])*
        $visible unsafe extern "C-unwind" fn $name(state: *mut $crate::lua::lua_State) -> std::ffi::c_int {
            // SAFETY: Lua calls it with the state that runs it, in protected code.
            let $lua = unsafe { $crate::lua::Lua::of(state) };
            $body
        }
    )*};
}
pub(crate) use callbacks;

/// Calls a function of Lua's C interface on the state.
macro_rules! call {
    ($lua:ident, $name:ident $(, $arg:expr)* $(,)?) => {
        // SAFETY: whoever made this `Lua` has promised that the state lives and runs protected code. Indices and room on the
        // stack are the caller's to know, as in any program that uses this interface.
        unsafe { ffi::$name($lua.0 $(, $arg)*) }
    };
}

impl Lua {
    /// # Safety
    /// The state lives for as long as this value is used, and an error that is raised is caught by protected code.
    pub unsafe fn of(state: *mut lua_State) -> Self {
        Self(state)
    }

    pub fn state(self) -> *mut lua_State {
        self.0
    }

    /// What becomes of what the running function returns.
    pub fn use_of_result(self) -> Use {
        // SAFETY: the state lives.
        match unsafe { luai_wanted(self.0) } {
            0 => Use::None,
            2 => Use::Reply,
            _ => Use::Any,
        }
    }

    /// Ends all changes of a table; false where that has been done before.
    pub fn lock(self, table: c_int) -> bool {
        // SAFETY: the state lives, and the caller knows that it is a table.
        unsafe { luai_lock(self.0, table) != 0 }
    }

    /// Takes a key and a value from the stack into a table that nobody else can change. The key is there already: so this cannot fail.
    pub fn set_in_locked(self, table: c_int) {
        // SAFETY: the state lives, and the caller knows that it is a table.
        unsafe { luai_set(self.0, table) }
    }

    pub fn top(self) -> c_int {
        call!(self, lua_gettop)
    }

    pub fn set_top(self, index: c_int) {
        call!(self, lua_settop, index);
    }

    pub fn pop(self, n: c_int) {
        self.set_top(-n - 1);
    }

    /// Whether there is room for `n` more values.
    pub fn has_room(self, n: c_int) -> bool {
        call!(self, lua_checkstack, n) != 0
    }

    /// Raises an error where there is no room for `n` more values.
    pub fn need_room(self, n: c_int, what: &CStr) {
        call!(self, luaL_checkstack_, n, what.as_ptr());
    }

    pub fn kind(self, index: c_int) -> Type {
        match call!(self, lua_type, index) {
            ffi::LUA_TNIL => Type::Nil,
            ffi::LUA_TBOOLEAN => Type::Boolean,
            ffi::LUA_TLIGHTUSERDATA => Type::Pointer,
            ffi::LUA_TNUMBER => Type::Number,
            ffi::LUA_TSTRING => Type::String,
            ffi::LUA_TTABLE => Type::Table,
            ffi::LUA_TFUNCTION => Type::Function,
            ffi::LUA_TUSERDATA => Type::Userdata,
            ffi::LUA_TTHREAD => Type::Thread,
            _ => Type::Absent,
        }
    }

    /// The name of a value's type.
    pub fn kind_name(self, index: c_int) -> &'static CStr {
        let kind = call!(self, lua_type, index);
        // SAFETY: the names are constants of the interpreter.
        unsafe { CStr::from_ptr(ffi::lua_typename(self.0, kind)) }
    }

    pub fn is(self, index: c_int, kind: Type) -> bool {
        self.kind(index) == kind
    }

    /// Whether a value is a string, or a number, which can stand for one.
    pub fn is_text(self, index: c_int) -> bool {
        matches!(self.kind(index), Type::String | Type::Number)
    }

    pub fn number(self, index: c_int) -> f64 {
        call!(self, lua_tonumber, index)
    }

    pub fn boolean(self, index: c_int) -> bool {
        call!(self, lua_toboolean, index) != 0
    }

    /// The bytes of a string, or of a number's text, which takes the number's place. They live while the value is on the stack.
    pub fn bytes<'a>(self, index: c_int) -> Option<&'a [u8]> {
        let mut len = 0;
        let start = call!(self, lua_tolstring, index, &raw mut len);
        // SAFETY: Lua gives the start and the length of a string that it keeps while it is on the stack.
        (!start.is_null()).then(|| unsafe { std::slice::from_raw_parts(start.cast(), len) })
    }

    pub fn pointer(self, index: c_int) -> *mut c_void {
        call!(self, lua_touserdata, index)
    }

    /// The coroutine at `index`.
    pub fn thread(self, index: c_int) -> Option<Self> {
        let thread = call!(self, lua_tothread, index);
        (!thread.is_null()).then_some(Self(thread))
    }

    /// The address of a table or function, to tell one from another.
    pub fn address(self, index: c_int) -> *const c_void {
        call!(self, lua_topointer, index)
    }

    pub fn callback(self, index: c_int) -> Option<Callback> {
        call!(self, lua_tocfunction, index)
    }

    /// The length of a table by its border, or of a string.
    pub fn len(self, index: c_int) -> usize {
        call!(self, lua_objlen, index)
    }

    pub fn push_nil(self) {
        call!(self, lua_pushnil);
    }

    pub fn push_boolean(self, value: bool) {
        call!(self, lua_pushboolean, c_int::from(value));
    }

    pub fn push_number(self, value: f64) {
        call!(self, lua_pushnumber, value);
    }

    pub fn push_bytes(self, bytes: &[u8]) {
        call!(self, lua_pushlstring_, bytes.as_ptr().cast(), bytes.len());
    }

    pub fn push_pointer(self, pointer: *mut c_void) {
        call!(self, lua_pushlightuserdata, pointer);
    }

    /// A function with so many values from the top of the stack as its upvalues.
    pub fn push_callback(self, callback: Callback, upvalues: c_int) {
        call!(self, lua_pushcclosure, callback, upvalues);
    }

    /// Pushes a userdata that holds a plain value. [`Lua::pointer`] gives its address.
    pub fn push_userdata<T: Copy>(self, value: T) {
        const { assert!(align_of::<T>() <= 8) };
        let place = call!(self, lua_newuserdata, size_of::<T>());
        // SAFETY: the block has this size, and Lua aligns it for any number.
        unsafe { place.cast::<T>().write(value) };
    }

    pub fn push_copy(self, index: c_int) {
        call!(self, lua_pushvalue, index);
    }

    pub fn insert(self, index: c_int) {
        call!(self, lua_insert, index);
    }

    pub fn remove(self, index: c_int) {
        call!(self, lua_remove, index);
    }

    pub fn replace(self, index: c_int) {
        call!(self, lua_replace, index);
    }

    pub fn new_table(self, elements: usize, fields: usize) {
        /// Room that is made before anything is there to put into it.
        const ROOM_MAX: usize = 1 << 20;
        call!(self, lua_createtable, elements.min(ROOM_MAX) as c_int, fields.min(ROOM_MAX) as c_int);
    }

    /// Takes a key from the stack and puts the table's value there; no metatable is asked.
    pub fn raw_get(self, table: c_int) {
        call!(self, lua_rawget_, table);
    }

    /// Takes a key from the stack and puts the table's value there, as a script would read it.
    pub fn get(self, table: c_int) {
        call!(self, lua_gettable_, table);
    }

    pub fn raw_get_at(self, table: c_int, n: c_int) {
        call!(self, lua_rawgeti_, table, n);
    }

    /// Takes a key and a value from the stack into the table, as a script would set it.
    pub fn set(self, table: c_int) {
        call!(self, lua_settable, table);
    }

    /// Takes a key and a value from the stack into the table; no metatable is asked.
    pub fn raw_set(self, table: c_int) {
        call!(self, lua_rawset, table);
    }

    pub fn raw_set_at(self, table: c_int, n: c_int) {
        call!(self, lua_rawseti_, table, n);
    }

    /// Puts a named field of a table on the stack; no metatable is asked.
    pub fn raw_field(self, table: c_int, name: &[u8]) {
        let table = self.absolute(table);
        self.push_bytes(name);
        self.raw_get(table);
    }

    /// Takes a value from the stack into a named field; no metatable is asked.
    pub fn set_raw_field(self, table: c_int, name: &[u8]) {
        let table = self.absolute(table);
        self.push_bytes(name);
        self.insert(-2);
        self.raw_set(table);
    }

    fn absolute(self, index: c_int) -> c_int {
        if index < 0 && index > REGISTRY { self.top() + index + 1 } else { index }
    }

    /// Takes a key and puts the next key and value there; false, and nothing on the stack, at the end.
    pub fn next(self, table: c_int) -> bool {
        call!(self, lua_next, table) != 0
    }

    pub fn metatable(self, index: c_int) -> bool {
        call!(self, lua_getmetatable, index) != 0
    }

    pub fn set_metatable(self, index: c_int) {
        call!(self, lua_setmetatable, index);
    }

    /// Calls a function with the arguments above it; an error goes through.
    pub fn call(self, arguments: c_int, results: c_int) {
        call!(self, lua_call, arguments, results);
    }

    /// Calls a function with the arguments above it; false where it failed, with the error on the stack.
    pub fn protected_call(self, arguments: c_int, results: c_int, handler: c_int) -> bool {
        call!(self, lua_pcall, arguments, results, handler) == ffi::LUA_OK
    }

    pub fn concat(self, n: c_int) {
        call!(self, lua_concat, n);
    }

    /// Keeps the value on top of the stack in the registry, under the number that it gives.
    pub fn keep(self) -> c_int {
        call!(self, luaL_ref, REGISTRY)
    }

    pub fn forget(self, kept: c_int) {
        call!(self, luaL_unref, REGISTRY, kept);
    }

    pub fn push_kept(self, kept: c_int) {
        self.raw_get_at(REGISTRY, kept);
    }

    /// Compiles source text. The function, or the error, is on the stack. Compiled code is taken for text, and is wrong.
    pub fn load(self, source: &[u8], name: &CStr) -> Loaded {
        // The interpreter reads compiled code wherever the first byte says so.
        let is_compiled = source.first() == ffi::LUA_SIGNATURE.first();
        let mut parts = Parts {
            lua: self,
            prefix: if is_compiled { b" " } else { b"" },
            rest: source,
            last_part: None,
            spent: Duration::ZERO,
        };
        // While it compiles, the interpreter holds the chunk's name by nothing that the collector sees: it is kept on the stack.
        self.push_bytes(name.to_bytes());
        let status = call!(self, lua_load, read_part, (&raw mut parts).cast(), name.as_ptr());
        self.remove(-2);
        match status {
            ffi::LUA_OK => Loaded::Function,
            ffi::LUA_ERRMEM => Loaded::NoMemory,
            _ => Loaded::Wrong,
        }
    }

    /// Raises the value on top of the stack as an error.
    pub fn raise(self) -> ! {
        call!(self, lua_error)
    }

    /// Raises an error whose text begins with the place in the script, as the interpreter's own errors do.
    pub fn fail(self, text: &[u8]) -> ! {
        call!(self, luaL_where, 1);
        self.push_bytes(text);
        self.concat(2);
        self.raise()
    }

    /// An argument is wrong.
    pub fn refuse_argument(self, n: c_int, why: &CStr) -> ! {
        call!(self, luaL_argerror, n, why.as_ptr());
        unreachable!("luaL_argerror does not return")
    }

    /// An argument is of the wrong type.
    pub fn refuse_type(self, n: c_int, wanted: &CStr) -> ! {
        call!(self, luaL_typerror, n, wanted.as_ptr());
        unreachable!("luaL_typerror does not return")
    }

    pub fn need_bytes<'a>(self, n: c_int) -> &'a [u8] {
        let mut len = 0;
        let start = call!(self, luaL_checklstring, n, &raw mut len);
        // SAFETY: as in `bytes`.
        unsafe { std::slice::from_raw_parts(start.cast(), len) }
    }

    pub fn need_number(self, n: c_int) -> f64 {
        call!(self, luaL_checknumber, n)
    }

    pub fn need_int(self, n: c_int) -> i64 {
        call!(self, luaL_checkinteger, n) as i64
    }

    pub fn int_or(self, n: c_int, default: i64) -> i64 {
        if matches!(self.kind(n), Type::Absent | Type::Nil) { default } else { self.need_int(n) }
    }

    /// The pointer that was given to [`crate::memory::allocate`].
    pub fn owner(self) -> *mut c_void {
        let mut owner = std::ptr::null_mut();
        call!(self, lua_getallocf, &raw mut owner);
        owner
    }

    /// Calls `hook` after so many instructions, again and again; before each line, too, where `lines` is set.
    pub fn set_hook(self, hook: ffi::lua_Hook, instructions: c_int, lines: bool) {
        let mask = ffi::LUA_MASKCOUNT | if lines { ffi::LUA_MASKLINE } else { 0 };
        call!(self, lua_sethook, Some(hook), mask, instructions);
    }

    /// Where the function stands that runs `level` calls below: its chunk and line. Nothing where there is no such function; the
    /// second value tells whether it is written in C.
    pub fn place(self, level: c_int) -> Option<(&'static CStr, c_int, bool)> {
        let activation = self.activation(level, c"Sl")?;
        // SAFETY: it was asked for, and belongs to a function that is being called.
        let is_native = unsafe { CStr::from_ptr(activation.0.what) } == c"C";
        Some((activation.source(), activation.line(), is_native))
    }

    /// The function that runs `level` calls below, with what `wanted` names: `S` its source, `l` its line, `n` its name.
    pub fn activation(self, level: c_int, wanted: &CStr) -> Option<Activation> {
        let mut debug = std::mem::MaybeUninit::<ffi::lua_Debug>::zeroed();
        if call!(self, lua_getstack, level, debug.as_mut_ptr()) == 0 {
            return None;
        }
        call!(self, lua_getinfo, wanted.as_ptr(), debug.as_mut_ptr());
        // SAFETY: all zeros is a valid value of it.
        Some(Activation(unsafe { debug.assume_init() }))
    }

    /// Puts the local variable with this number on the stack, and gives its name; nothing after the last one.
    pub fn local(self, of: &Activation, n: c_int) -> Option<&'static CStr> {
        let name = call!(self, lua_getlocal, &raw const of.0, n);
        // SAFETY: Lua gives a name that belongs to a function that is being called, or null.
        (!name.is_null()).then(|| unsafe { CStr::from_ptr(name) })
    }

    /// Puts a new coroutine on the stack, which lives as long as it is there. It has the hook of this one.
    pub fn new_thread(self) -> Self {
        Self(call!(self, lua_newthread))
    }

    /// Lets the collector run, whatever the script has told it. Short scripts leave little behind, so it begins seldom; where much memory is
    /// in use, it begins at once.
    pub fn restart_collector(self) {
        /// How fast it works, per cent: the interpreter's own setting.
        const SPEED: c_int = 200;
        /// Memory that is much, bytes.
        const MUCH: usize = 8 << 20;
        let is_much = self.memory().used > MUCH;
        // To how many per cent memory grows before it begins anew.
        let pause = if is_much || self.memory().max < 16 * MUCH { 200 } else { 500 };
        call!(self, lua_gc, ffi::LUA_GCSETPAUSE, pause);
        call!(self, lua_gc, ffi::LUA_GCSETSTEPMUL, SPEED);
        if is_much {
            call!(self, lua_gc, ffi::LUA_GCRESTART, 0);
        }
    }

    /// Collects all garbage at once.
    pub fn collect(self) {
        call!(self, lua_gc, ffi::LUA_GCCOLLECT, 0);
        self.memory().collected = self.memory().used;
    }
}

/// How long a compilation may take that nothing can pause or kill. Ordinary code compiles at tens of megabytes a second.
const COMPILE_MAX: Duration = Duration::from_secs(1);

/// A source text that is being compiled.
struct Parts<'a> {
    lua: Lua,
    prefix: &'a [u8],
    rest: &'a [u8],
    /// When the last part was handed out, and how long those before it took. Only kept if nothing can pause the compiler.
    last_part: Option<Instant>,
    spent: Duration,
}

impl<'a> Parts<'a> {
    fn is_overdue(&mut self) -> bool {
        // One part counts for a tenth at most, so that a stall of the process does not refuse a harmless script.
        self.spent +=
            self.last_part.replace(Instant::now()).map_or(Duration::ZERO, |at| at.elapsed().min(COMPILE_MAX / 10));
        self.spent > COMPILE_MAX
    }

    /// The next part; after the last one it is empty. Raises an error where the script is to end.
    fn next(&mut self) -> &'a [u8] {
        /// Bytes that are compiled without a look at the clock.
        const PART: usize = 2 << 10;
        /// How many bytes are compared in the time that it takes to compile one.
        const COMPILING: usize = 32;
        if !self.prefix.is_empty() {
            return std::mem::take(&mut self.prefix);
        }
        // Some texts, such as a long chain of `or`, compile in quadratic time.
        if self.lua.shared().yielder.is_null() && self.rest.len() > PART && self.is_overdue() {
            self.lua.push_bytes(b"compiling takes more than a second");
            self.lua.raise();
        }
        let (part, rest) = self.rest.split_at(self.rest.len().min(PART));
        self.rest = rest;
        // SAFETY: the owner is that of this interpreter.
        unsafe { note_work(self.lua.owner().cast(), part.len() * COMPILING) };
        obey(self.lua, Answer::Go);
        part
    }
}

/// Gives Lua the next part of a source text.
unsafe extern "C-unwind" fn read_part(
    _: *mut lua_State,
    parts: *mut c_void,
    size: *mut usize,
) -> *const std::ffi::c_char {
    // SAFETY: `Lua::load` passes them, and they outlive the call.
    let part = unsafe { &mut *parts.cast::<Parts<'_>>() }.next();
    // SAFETY: Lua passes a place for the size.
    unsafe { *size = part.len() };
    if part.is_empty() { std::ptr::null() } else { part.as_ptr().cast() }
}
