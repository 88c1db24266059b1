//! Scripts and functions: what is kept of them, and who runs.
//!
//! ```text
//! EVAL, EVALSHA ─► cache: SHA-1 → compiled script ─┐
//!                                                  ├─► run.rs: one run at a time, put aside while it takes long
//! FCALL ─────────► libraries: name → function ─────┘
//! ```
//!
//! `SCRIPT DEBUG` has a client speak with its script while that stands still: debug.rs is the dialogue, debugging.rs lets the script run
//! and stop, debug_copy.rs does so beside the real data.
//!
//! Each kind has an interpreter of its own, made when it is first needed, so that scripts cannot touch what functions keep.

pub(crate) mod debug;
pub mod declared;
mod functions;

pub use functions::{Functions, Library, LoadedLibraries, RestorePolicy, library_name};
pub use script::Kind;

use crate::error::{Error, Result};
use base::rng::Rng;
use declared::Declared;
use options::Config;
use script::{CompileError, Function, Vm};
use sha1::{Digest, Sha1};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The SHA-1 of a script's text.
pub type Sha = relay::Sha;

/// Scripts that came with EVAL and are kept; the one that was used longest ago goes first. Those of SCRIPT LOAD stay.
pub(crate) const EVALS_MAX: usize = 500;
/// Sessions that arrive from another primary may bring the number of such scripts up to this.
const ARRIVED_EVALS_MAX: usize = 4 * EVALS_MAX;
/// So many of them go when memory is short.
const EVICTED_TOGETHER: usize = 16;
/// Bytes of memory that an interpreter may use at least for what our primary has room for.
const MEMORY_MAX: usize = 512 << 20;

/// A compiled script.
#[derive(Debug)]
pub struct Cached {
    /// Its text.
    pub body: Arc<[u8]>,
    /// What it declares of itself.
    pub declared: Option<Declared>,
    function: Function,
    /// When it was used last, if it may be evicted.
    used: Option<u64>,
    /// This primary has given it to its group, or has found no room there. It tries once, so that scripts which do not all
    /// fit cannot replace each other in the stream forever.
    is_offered: bool,
}

impl Cached {
    /// Whether it came with `SCRIPT LOAD`, and so is never evicted.
    #[inline]
    pub fn is_kept(&self) -> bool {
        self.used.is_none()
    }
}

/// The limits under which code is compiled and run.
#[derive(Clone, Copy, Debug)]
pub struct Terms {
    /// The memory that an interpreter may use, in bytes.
    pub memory_max: usize,
    /// The code comes from the primary, which has accepted it already.
    from_primary: bool,
    monotonic_ns: fn() -> u64,
}

impl Terms {
    /// The limits that the options give.
    #[inline]
    pub fn new(config: &Config, from_primary: bool, monotonic_ns: fn() -> u64) -> Self {
        let max = config.lua_bytes_max();
        Self { memory_max: if from_primary { max.max(MEMORY_MAX) } else { max }, from_primary, monotonic_ns }
    }
}

/// All that the engine keeps for scripts and functions.
#[derive(Debug)]
pub struct Scripts {
    evals: Option<Vm>,
    calls: Option<Vm>,
    cache: BTreeMap<Sha, Cached>,
    /// Scripts that may be evicted, by the time of their last use.
    by_use: BTreeMap<u64, Sha>,
    uses: u64,
    /// Scripts evicted from the cache.
    pub evicted: u64,
    /// Scripts may call commands that are not for scripts: a help for tests (`DEBUG SET-DISABLE-DENY-SCRIPTS`).
    pub may_call_all: bool,
    /// The libraries of functions.
    pub functions: Functions,
    /// Bytes that the interpreters used when nothing ran in them.
    pub(crate) bytes: usize,
    /// Interpreters that nobody needs any more: freeing them takes as long as they have values.
    pub discarded: Vec<Vm>,
    /// Seeds the interpreters.
    rng: Rng,
}

/// The SHA-1 of a script's text.
pub fn sha_of(body: &[u8]) -> Sha {
    Sha1::digest(body).into()
}

/// The bytes that forty hexadecimal digits stand for.
pub fn parse_sha(text: &[u8]) -> Option<Sha> {
    /// The same in each of eight bytes.
    const fn each(byte: u8) -> u64 {
        u64::from_ne_bytes([byte; 8])
    }
    let text: &[u8; 40] = text.try_into().ok()?;
    let (mut sha, mut wrong) = ([0; 20], 0);
    for (bytes, digits) in sha.as_chunks_mut::<4>().0.iter_mut().zip(text.as_chunks::<8>().0) {
        // Eight digits at once: letters have the bit 64, and their lower half begins with 1.
        let digits = u64::from_be_bytes(*digits);
        let letters = digits >> 6 & each(1);
        let values = (digits & each(15)) + letters * 9;
        // Written as digits again, they must be what they were, in small letters.
        let above_nine = (values + each(6)) >> 4 & each(1);
        wrong |= (values + each(b'0') + above_nine * u64::from(b'a' - b'0' - 10)) ^ (digits | letters << 5);
        wrong |= values & each(0xF0);
        let pairs = (values | values >> 4).to_be_bytes();
        *bytes = [pairs[1], pairs[3], pairs[5], pairs[7]];
    }
    (wrong == 0).then_some(sha)
}

/// The digits of a SHA-1.
pub fn sha_text(sha: &Sha) -> String {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    sha.iter().flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]).collect()
}

impl Scripts {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            evals: None,
            calls: None,
            cache: BTreeMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
            evicted: 0,
            may_call_all: false,
            functions: Functions::default(),
            bytes: 0,
            discarded: Vec::new(),
            rng: Rng::new(seed ^ 0x10A),
        }
    }

    /// How many scripts are cached.
    pub fn cached(&self) -> usize {
        self.cache.len()
    }

    /// Bytes of the texts that are cached, and what it takes to find them.
    pub fn cache_memory(&self) -> usize {
        self.cache.values().map(|cached| cached.body.len() + size_of::<Cached>() + size_of::<Sha>()).sum()
    }

    /// The script with this SHA-1.
    pub fn get(&self, sha: &Sha) -> Option<&Cached> {
        self.cache.get(sha)
    }

    /// A number that is higher for a script that was used later. `None` if the script is not cached.
    pub(crate) fn last_use(&self, sha: &Sha) -> Option<u64> {
        Some(self.cache.get(sha)?.used.unwrap_or(u64::MAX))
    }

    /// Whether a script is cached, and this primary has offered it to its group.
    #[inline]
    pub(crate) fn is_offered(&self, sha: &Sha) -> bool {
        self.cache.get(sha).is_some_and(|cached| cached.is_offered)
    }

    pub(crate) fn mark_offered(&mut self, sha: &Sha) {
        self.cache.get_mut(sha).expect("only a cached script is offered").is_offered = true;
    }

    /// The server has become a primary again, and the group may have lost some scripts meanwhile.
    pub(crate) fn forget_offers(&mut self) {
        for cached in self.cache.values_mut() {
            cached.is_offered = false;
        }
    }

    fn slot(&mut self, kind: Kind) -> &mut Option<Vm> {
        match kind {
            Kind::Scripts => &mut self.evals,
            Kind::Functions => &mut self.calls,
        }
    }

    /// Forgets scripts that came with EVAL, those first that were used longest ago; false where there is none.
    fn evict(&mut self, vm: &mut Vm, count: usize) -> bool {
        for i in 0..count {
            let Some((_, oldest)) = self.by_use.pop_first() else { return i > 0 };
            let cached = self.cache.remove(&oldest).expect("what may be evicted is there");
            vm.forget(cached.function);
            self.evicted += 1;
        }
        true
    }

    /// Bytes that an interpreter uses.
    pub fn vm_memory(&self, kind: Kind) -> usize {
        let vm = match kind {
            Kind::Scripts => &self.evals,
            Kind::Functions => &self.calls,
        };
        vm.as_ref().map_or(0, Vm::memory_used)
    }

    /// Puts an interpreter, or none, in the place of the one that is there.
    fn replace(&mut self, kind: Kind, vm: Option<Vm>) {
        let old = std::mem::replace(self.slot(kind), vm);
        self.discarded.extend(old);
        self.bytes = self.vm_memory(Kind::Scripts) + self.vm_memory(Kind::Functions);
    }

    /// Takes the interpreter of a kind, which is made where there is none yet. It comes back by [`Scripts::give_vm`].
    pub(crate) fn take_vm(&mut self, terms: Terms, kind: Kind) -> Vm {
        let memory_max = terms.memory_max;
        let mut vm = match self.slot(kind).take() {
            Some(vm) => vm,
            None => Vm::new(kind, memory_max, self.rng.next_u64()),
        };
        vm.set_memory_max(memory_max);
        vm
    }

    pub(crate) fn give_vm(&mut self, kind: Kind, vm: Vm) {
        self.replace(kind, Some(vm));
    }

    /// Compiles a script if it is not cached. `keep` says that it must not be evicted.
    pub fn cache_script(&mut self, terms: Terms, sha: &Sha, body: &[u8], keep: bool) -> Result {
        self.cache(terms, sha, body, keep, true)
    }

    /// Like [`Scripts::cache_script`], for a session that arrives. It evicts nothing, since the victim could be a script that another
    /// session has just brought. Returns whether the script is cached.
    pub(crate) fn restore_script(&mut self, terms: Terms, sha: &Sha, body: &[u8], keep: bool) -> bool {
        let has_room = keep || self.by_use.len() < ARRIVED_EVALS_MAX || self.cache.contains_key(sha);
        has_room && self.cache(terms, sha, body, keep, false).is_ok()
    }

    fn cache(&mut self, terms: Terms, sha: &Sha, body: &[u8], keep: bool, may_evict: bool) -> Result {
        if let Some(cached) = self.cache.get_mut(sha) {
            if keep && let Some(used) = cached.used.take() {
                self.by_use.remove(&used);
                cached.is_offered = false;
            }
            return Ok(());
        }
        let (declared, code) = Declared::of_script(body)?;
        let mut vm = self.take_vm(terms, Kind::Scripts);
        let mut compiled = vm.compile(code);
        while compiled == Err(CompileError::NoMemory) && may_evict && self.evict(&mut vm, EVICTED_TOGETHER) {
            vm.collect();
            compiled = vm.compile(code);
        }
        if may_evict && !keep && self.by_use.len() >= EVALS_MAX {
            // A cache that sessions have overfilled shrinks by one with each new script.
            self.evict(&mut vm, if self.by_use.len() > EVALS_MAX { 2 } else { 1 });
        }
        self.give_vm(Kind::Scripts, vm);
        let function = compiled.map_err(|error| {
            let why = match &error {
                CompileError::NoMemory => b"not enough memory",
                CompileError::Wrong(why) => &why[..],
            };
            Error::new([b"ERR Error compiling script (new function): ", why].concat())
        })?;
        let used = (!keep).then_some(self.uses);
        if let Some(used) = used {
            self.by_use.insert(used, *sha);
            self.uses += 1;
        }
        self.cache.insert(*sha, Cached { body: body.into(), declared, function, used, is_offered: false });
        Ok(())
    }

    /// Notes that a script is being used, and gives what is needed to run it.
    pub(crate) fn use_script(&mut self, sha: &Sha) -> Option<(Function, Option<Declared>)> {
        let Scripts { cache, by_use, uses, .. } = self;
        let cached = cache.get_mut(sha)?;
        if let Some(used) = &mut cached.used
            && *used + 1 != *uses
        {
            by_use.remove(used);
            *used = *uses;
            by_use.insert(*uses, *sha);
            *uses += 1;
        }
        Some((cached.function, cached.declared))
    }

    /// Forgets all scripts, and the interpreter with them.
    pub fn flush_scripts(&mut self) {
        self.cache.clear();
        self.by_use.clear();
        self.replace(Kind::Scripts, None);
    }
}

#[cfg(test)]
mod tests {
    use super::{parse_sha, sha_text};

    #[test]
    fn a_sha_is_read_from_its_digits_alone() {
        let text = "0123456789abcdef0123456789ABCDEFfedcba98";
        assert_eq!(sha_text(&parse_sha(text.as_bytes()).unwrap()), text.to_lowercase());
        for byte in 0..=255u8 {
            for at in [0, 7, 39] {
                let mut text = *b"0123456789abcdef0123456789abcdef01234567";
                text[at] = byte;
                assert_eq!(parse_sha(&text).is_some(), byte.is_ascii_hexdigit(), "{byte} at {at}");
            }
        }
        assert_eq!(parse_sha(&text.as_bytes()[1..]), None);
    }
}
