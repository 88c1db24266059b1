//! Libraries of functions: data that is saved, and that replicas get.
//!
//! A library is its source text; running that registers its functions. Whatever is loaded, by a client, a file or a primary, is
//! loaded whole or not at all.

use super::declared::Declared;
use super::{Scripts, Terms};
use crate::error::{Error, Result};
use resp::Out;
use script::{Answer, Function, Job, Kind, Step, Vm};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Milliseconds that a library may take to register its functions.
const LOAD_MS_MAX: u64 = 500;
/// What it may take where another server has loaded it before: in a file, or from the primary. That one may have been quicker.
const OBEYED_LOAD_MAX: Duration = Duration::from_millis(if cfg!(test) { 3_000 } else { 10_000 });

/// The name of a function as it is looked up: whatever its case, it means the same. Names of libraries differ in case.
type Key = Box<[u8]>;

fn key(name: &[u8]) -> Key {
    name.to_ascii_lowercase().into()
}

/// A function of a library.
#[derive(Clone, Debug)]
pub struct LibraryFunction {
    /// Its name.
    pub name: Box<[u8]>,
    /// What it is for.
    pub description: Option<Box<[u8]>>,
    /// What it declares of itself.
    pub declared: Declared,
    pub(crate) function: Function,
}

/// A library.
#[derive(Clone, Debug)]
pub struct Library {
    /// Its name.
    pub name: Box<[u8]>,
    /// Its source text.
    pub code: Box<[u8]>,
    functions: BTreeMap<Key, LibraryFunction>,
}

impl Library {
    /// Its functions, in the order of their names.
    pub fn functions(&self) -> impl ExactSizeIterator<Item = &LibraryFunction> {
        self.functions.values()
    }

    /// The interpreter keeps its functions no longer.
    fn forget(&self, vm: &mut Vm) {
        self.functions().for_each(|function| vm.forget(function.function));
    }
}

/// All libraries, by name.
#[derive(Debug, Default)]
pub struct Functions {
    libraries: BTreeMap<Box<[u8]>, Library>,
    /// The library of each function.
    library_of: BTreeMap<Key, Box<[u8]>>,
}

impl Functions {
    /// All libraries, in the order of their names.
    pub fn libraries(&self) -> impl ExactSizeIterator<Item = &Library> {
        self.libraries.values()
    }

    /// The library with this name.
    pub fn library(&self, name: &[u8]) -> Option<&Library> {
        self.libraries.get(name)
    }

    /// How many functions there are.
    pub fn functions(&self) -> usize {
        self.library_of.len()
    }

    /// The function with this name.
    pub fn function(&self, name: &[u8]) -> Option<&LibraryFunction> {
        let function = key(name);
        self.libraries.get(self.library_of.get(&function)?)?.functions.get(&function)
    }

    /// Bytes that the texts take, and what it takes to find functions.
    pub fn memory(&self) -> usize {
        let texts: usize = self.libraries.values().map(|library| library.code.len() + size_of::<Library>()).sum();
        texts + self.functions() * size_of::<LibraryFunction>()
    }

    /// The source texts, as files hold them.
    pub fn texts(&self) -> Vec<Box<[u8]>> {
        self.libraries.values().map(|library| library.code.clone()).collect()
    }

    /// Adds libraries in the place of those with the same names: all of them or, where a name is taken, none.
    fn add(&mut self, vm: &mut Vm, new: Vec<Library>) -> Result {
        if let Some(error) = self.conflict(&new) {
            new.iter().for_each(|library| library.forget(vm));
            return Err(error);
        }
        for library in new {
            self.remove(vm, &library.name);
            for function in library.functions.keys() {
                self.library_of.insert(function.clone(), library.name.clone());
            }
            self.libraries.insert(library.name.clone(), library);
        }
        Ok(())
    }

    /// Why libraries cannot be added together: a function that another one has, or one of the others.
    fn conflict(&self, new: &[Library]) -> Option<Error> {
        for (i, library) in new.iter().enumerate() {
            let before = &new[..i];
            if before.iter().any(|other| other.name == library.name) {
                return Some(Error::quoting("ERR Library '", &library.name, "' already exists"));
            }
            for (key, function) in &library.functions {
                let owner = self.library_of.get(key);
                let is_kept = owner.is_some_and(|owner| new.iter().all(|library| library.name != *owner));
                if is_kept || before.iter().any(|other| other.functions.contains_key(key)) {
                    return Some(Error::quoting("ERR Function ", &function.name, " already exists"));
                }
            }
        }
        None
    }

    /// Removes a library; false where there is none of this name.
    fn remove(&mut self, vm: &mut Vm, name: &[u8]) -> bool {
        let Some(library) = self.libraries.remove(name) else { return false };
        library.functions.keys().for_each(|function| _ = self.library_of.remove(function));
        library.forget(vm);
        true
    }
}

/// The name of a library, from the first line of its source, and the code from that line's end on.
fn header(text: &[u8]) -> Result<(Box<[u8]>, &[u8])> {
    if !text.starts_with(b"#!") {
        return Err(Error::fixed("ERR Missing library metadata"));
    }
    let Some(end) = text.iter().position(|b| *b == b'\n') else {
        return Err(Error::fixed("ERR Invalid library metadata"));
    };
    let words = resp::split_args(&text[..end]).unwrap_or_default();
    let Some((engine, options)) = words.split_first() else {
        return Err(Error::fixed("ERR Invalid library metadata"));
    };
    let mut name = None;
    for option in options {
        let Some((_, value)) = option.split_at_checked(5).filter(|(key, _)| key.eq_ignore_ascii_case(b"name=")) else {
            return Err(Error::quoting("ERR Invalid metadata value given: ", option, ""));
        };
        if name.replace(value).is_some() {
            return Err(Error::fixed("ERR Invalid metadata value, name argument was given multiple times"));
        }
    }
    let name = name.ok_or(Error::fixed("ERR Library name was not given"))?;
    if !script::is_name(name) {
        return Err(Error::fixed(
            "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
        ));
    }
    if !engine[2..].eq_ignore_ascii_case(b"lua") {
        return Err(Error::quoting("ERR Engine '", &engine[2..], "' not found"));
    }
    Ok((name.into(), &text[end..]))
}

/// The name that a library's source gives it.
pub fn library_name(text: &[u8]) -> Result<Box<[u8]>> {
    Ok(header(text)?.0)
}

/// Makes an error name `register_function` as the library does: those written for Valkey call it through `server`.
fn as_spelled_in(code: &[u8], mut error: Vec<u8>) -> Vec<u8> {
    const REDIS: &[u8] = b"redis.register_function";
    const SERVER: &[u8] = b"server.register_function";
    let find = |text: &[u8], name: &[u8]| text.windows(name.len()).position(|window| window == name);
    if let (Some(at), Some(_), None) = (find(&error, REDIS), find(code, SERVER), find(code, REDIS)) {
        error.splice(at..at + REDIS.len(), SERVER.iter().copied());
    }
    error
}

/// Runs a library's code, which registers its functions. `ends` is asked from time to time why it is to end.
fn compile(vm: Vm, text: &[u8], ends: impl Fn() -> Option<&'static str>) -> (Vm, Result<Library>) {
    let (name, code) = match header(text) {
        Ok(header) => header,
        Err(error) => return (vm, Err(error)),
    };
    let mut run = vm.start(Job::Library { code }, Out::default());
    let mut answer = Answer::Go;
    while run.step(answer) != Step::Done {
        answer = ends().map_or(Answer::Go, Answer::Kill);
    }
    let (vm, registered) = run.finish_library();
    let registered = match registered {
        Ok(registered) if registered.is_empty() => return (vm, Err(Error::fixed("ERR No functions registered"))),
        Ok(registered) => registered,
        Err(error) => return (vm, Err(Error::new([b"ERR ", &as_spelled_in(code, error.0)[..]].concat()))),
    };
    let functions = registered.into_iter().map(|function| {
        let declared = Declared::from_names(function.flags.iter().map(|flag| &flag[..]));
        let declared = declared.expect("the interpreter takes no other flags");
        let name: Box<[u8]> = function.name.into();
        let description = function.description.map(Into::into);
        (key(&name), LibraryFunction { name, description, declared, function: function.function })
    });
    (vm, Ok(Library { name, code: text.into(), functions: functions.collect() }))
}

/// Libraries that were read from a file or a primary, with the interpreter that has compiled them. They are taken over as they are, so that
/// nothing can fail any more when the old data is gone.
#[derive(Debug, Default)]
pub struct LoadedLibraries {
    vm: Option<Vm>,
    functions: Functions,
}

impl LoadedLibraries {
    /// Moves the libraries out of the scripts of an engine.
    pub(crate) fn take_from(scripts: &mut Scripts) -> Self {
        scripts.discarded.clear();
        scripts.replace(Kind::Functions, None);
        Self { vm: scripts.discarded.pop(), functions: std::mem::take(&mut scripts.functions) }
    }

    /// Adds one, unless `cancelled` becomes true meanwhile or its code does not come to an end.
    pub fn add(&mut self, text: &[u8], cancelled: &AtomicBool) -> Result {
        let vm = self.vm.take().unwrap_or_else(|| Vm::new(Kind::Functions, super::MEMORY_MAX, 0));
        let began = Instant::now();
        let ends = || match cancelled.load(Ordering::Relaxed) {
            true => Some("loading was cancelled"),
            false => (began.elapsed() > OBEYED_LOAD_MAX).then_some("the library's code does not end"),
        };
        let (mut vm, library) = compile(vm, text, ends);
        let added = library.and_then(|library| {
            if self.functions.libraries.contains_key(&library.name) {
                return Err(Error::quoting("ERR Library '", &library.name, "' is there twice"));
            }
            self.functions.add(&mut vm, vec![library])
        });
        self.vm = Some(vm);
        added
    }

    /// The source texts.
    pub fn texts(&self) -> Vec<Box<[u8]>> {
        self.functions.texts()
    }
}

impl Scripts {
    /// Compiles libraries in an interpreter: all of them or none.
    fn compile_libraries(&self, terms: Terms, mut vm: Vm, texts: &[impl AsRef<[u8]>]) -> (Vm, Result<Vec<Library>>) {
        let mut libraries: Vec<Library> = Vec::with_capacity(texts.len());
        for text in texts {
            let began_ns = (terms.monotonic_ns)();
            let took_ms = || (terms.monotonic_ns)().saturating_sub(began_ns) / 1_000_000;
            let ms_max = if terms.from_primary { OBEYED_LOAD_MAX.as_millis() as u64 } else { LOAD_MS_MAX };
            let ends = || (took_ms() > ms_max).then_some("FUNCTION LOAD timeout");
            let (back, library) = compile(vm, text.as_ref(), ends);
            vm = back;
            match library {
                Ok(library) => libraries.push(library),
                Err(error) => {
                    libraries.iter().for_each(|library| library.forget(&mut vm));
                    return (vm, Err(error));
                }
            }
        }
        (vm, Ok(libraries))
    }

    /// Loads a library; gives its name.
    pub fn load_library(&mut self, terms: Terms, text: &[u8], replace: bool) -> Result<Box<[u8]>> {
        let (name, _) = header(text)?;
        if !replace && self.functions.libraries.contains_key(&name) {
            return Err(Error::quoting("ERR Library '", &name, "' already exists"));
        }
        self.add_libraries(terms, &[text])?;
        Ok(name)
    }

    /// Adds libraries in the place of those with the same names: all of them or none.
    fn add_libraries(&mut self, terms: Terms, texts: &[impl AsRef<[u8]>]) -> Result {
        let vm = self.take_vm(terms, Kind::Functions);
        let (mut vm, libraries) = self.compile_libraries(terms, vm, texts);
        let added = libraries.and_then(|libraries| self.functions.add(&mut vm, libraries));
        self.give_vm(Kind::Functions, vm);
        added
    }

    /// Removes a library; false where there is none of this name.
    pub fn delete_library(&mut self, terms: Terms, name: &[u8]) -> bool {
        let mut vm = self.take_vm(terms, Kind::Functions);
        let removed = self.functions.remove(&mut vm, name);
        self.give_vm(Kind::Functions, vm);
        removed
    }

    /// Removes all libraries, with their interpreter.
    pub fn flush_functions(&mut self) {
        self.replace_functions(LoadedLibraries::default());
    }

    /// Puts libraries in the place of those that are there, or adds them: all of them or, where one fails, none.
    pub fn restore_libraries(&mut self, terms: Terms, texts: &[impl AsRef<[u8]>], policy: RestorePolicy) -> Result {
        match policy {
            RestorePolicy::Flush => {
                let seed = self.rng.next_u64();
                let (mut vm, libraries) =
                    self.compile_libraries(terms, Vm::new(Kind::Functions, super::MEMORY_MAX, seed), texts);
                let mut functions = Functions::default();
                functions.add(&mut vm, libraries?)?;
                self.replace_functions(LoadedLibraries { vm: Some(vm), functions });
                Ok(())
            }
            RestorePolicy::Append => {
                for text in texts {
                    let (name, _) = header(text.as_ref())?;
                    if self.functions.libraries.contains_key(&name) {
                        return Err(Error::quoting("ERR Library ", &name, " already exists"));
                    }
                }
                self.add_libraries(terms, texts)
            }
            RestorePolicy::Replace => self.add_libraries(terms, texts),
        }
    }

    /// Puts the libraries of a loaded data set in the place of those that are there.
    pub fn replace_functions(&mut self, loaded: LoadedLibraries) {
        let LoadedLibraries { vm, functions } = loaded;
        let vm = vm.map(|mut vm| {
            vm.set_seed(self.rng.next_u64());
            vm
        });
        self.replace(Kind::Functions, vm);
        self.functions = functions;
    }
}

/// What becomes of the libraries that are there when others are restored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestorePolicy {
    /// They go.
    Flush,
    /// They stay; a name that is there twice is an error.
    Append,
    /// They stay, unless another one has the same name.
    Replace,
}

#[cfg(test)]
mod tests {
    use super::*;
    use options::Config;
    use std::sync::atomic::AtomicU64;

    fn library(name: &str, functions: &str) -> Vec<u8> {
        let register = |f: &str| format!("redis.register_function('{f}', function() return '{name}' end)\n");
        let functions: String = functions.split_whitespace().map(register).collect();
        format!("#!lua name={name}\n{functions}").into_bytes()
    }

    fn names(scripts: &Scripts) -> Vec<String> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let of = |library: &Library| {
            let functions: Vec<_> = library.functions().map(|function| text(&function.name)).collect();
            format!("{}: {}", text(&library.name), functions.join(" "))
        };
        scripts.functions.libraries().map(of).collect()
    }

    #[test]
    fn a_library_without_an_end_in_a_file_is_refused() {
        let mut loaded = LoadedLibraries::default();
        let error = loaded.add(b"#!lua name=l\nwhile true do end", &AtomicBool::new(false)).unwrap_err();
        assert!(error.text().windows(12).any(|words| words == b"does not end"), "{error:?}");
        loaded.add(&library("a", "f"), &AtomicBool::new(false)).unwrap();
        assert_eq!(loaded.texts().len(), 1);
    }

    #[test]
    fn libraries_are_loaded_whole_or_not_at_all() {
        let (mut scripts, terms) = (Scripts::new(1), Terms::new(&Config::default(), false, || 0));
        scripts.load_library(terms, &library("a", "f g"), false).unwrap();
        let error = |result: Result<Box<[u8]>>| result.unwrap_err().to_string();
        assert_eq!(error(scripts.load_library(terms, &library("a", "h"), false)), "ERR Library 'a' already exists");
        assert_eq!(error(scripts.load_library(terms, &library("b", "h g"), false)), "ERR Function g already exists");
        assert_eq!(error(scripts.load_library(terms, b"#!lua name=b\n", false)), "ERR No functions registered");
        assert_eq!(names(&scripts), ["a: f g"]);
        scripts.load_library(terms, &library("a", "g h"), true).unwrap();
        assert_eq!(names(&scripts), ["a: g h"]);

        let restored = [library("c", "x"), library("b", "h")];
        assert!(scripts.restore_libraries(terms, &restored, RestorePolicy::Append).is_err());
        assert_eq!(names(&scripts), ["a: g h"]);
        scripts.restore_libraries(terms, &[library("a", "y"), library("b", "h")], RestorePolicy::Replace).unwrap();
        assert_eq!(names(&scripts), ["a: y", "b: h"]);
        scripts.restore_libraries(terms, &restored, RestorePolicy::Flush).unwrap();
        assert_eq!(names(&scripts), ["b: h", "c: x"]);
        assert!(scripts.delete_library(terms, b"b") && !scripts.delete_library(terms, b"b"));
        assert_eq!(names(&scripts), ["c: x"]);
    }

    #[test]
    fn names_of_libraries_differ_in_case_and_those_of_functions_do_not() {
        let (mut scripts, terms) = (Scripts::new(1), Terms::new(&Config::default(), false, || 0));
        scripts.load_library(terms, &library("Lib", "f"), false).unwrap();
        scripts.load_library(terms, &library("Lib", "f"), true).unwrap();
        assert!(scripts.load_library(terms, &library("lib", "F"), false).is_err(), "F is taken");
        scripts.load_library(terms, &library("lib", "g"), false).unwrap();
        assert_eq!(names(&scripts), ["Lib: f", "lib: g"]);
        assert!(scripts.functions.function(b"F").is_some() && !scripts.delete_library(terms, b"LIB"));
    }

    #[test]
    fn libraries_of_a_file_need_no_room_but_their_own() {
        let mut loaded = LoadedLibraries::default();
        let large =
            b"#!lua name=large\nlocal t = ('x'):rep(2e7) redis.register_function('f', function() return #t end)";
        loaded.add(large, &AtomicBool::new(false)).unwrap();
        assert!(loaded.add(large, &AtomicBool::new(false)).is_err(), "it is there twice");
        let endless = b"#!lua name=endless\nwhile true do end";
        assert!(loaded.add(endless, &AtomicBool::new(true)).is_err(), "nobody waits for it any more");
        // Each look at the clock finds a millisecond gone.
        static LOOKS: AtomicU64 = AtomicU64::new(0);
        let (mut scripts, terms) =
            (Scripts::new(1), Terms::new(&Config::default(), false, || LOOKS.fetch_add(1_000_000, Ordering::Relaxed)));
        scripts.load_library(terms, &library("old", "f"), false).unwrap();
        scripts.replace_functions(loaded);
        assert_eq!(names(&scripts), ["large: f"]);
        // What cannot be restored changes nothing.
        assert!(scripts.restore_libraries(terms, &[large.to_vec(), endless.to_vec()], RestorePolicy::Flush).is_err());
        assert_eq!(names(&scripts), ["large: f"]);
    }
}
