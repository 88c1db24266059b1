//! In debug builds, a second look at each command: who changes data says so, and who says so has changed data.
//!
//! A handler that forgets `store.changed` answers rightly and is never noticed, except that replicas and data files
//! lack the change. So the data is compared before and after, as long as there is little of it:
//!
//! ```text
//! data differs, nothing propagated     the handler forgot to say what it changed
//! something propagated, no access      the handler says that it changed what it has not touched
//! ```
//!
//! The same value set again is propagated, as in Redis, so equal data alone proves nothing of the second kind: there the
//! question is whether any database was lent to be changed. Release builds have none of this.
//!
//! The audit also tells the store [which keys the ACL has checked](crate::store::checked_keys).

use crate::engine::handlers::Run;
use crate::engine::{Core, Engine};
use crate::store::checked_keys::CheckedKeys;
use crate::store::effects::Propagated;
use crate::table::Command;
use crate::table::request::Request;
use keyspace::{EntryRef, Keyspace, StrRef, hash};
use spec::request_keys::KeyUse;
use spec::{Flags, KeyParser};

/// Keys and elements up to which data is compared.
const ELEMENTS_MAX: usize = 256;
/// Bytes of strings up to which data is compared.
const BYTES_MAX: usize = 64 << 10;

/// How things were before a command.
pub(crate) struct Audit(Option<Before>);

struct Before {
    data: Option<u64>,
    lent: u64,
}

impl Audit {
    /// A command begins.
    pub(crate) fn begin(e: &mut Engine, command: &Command) -> Self {
        // What the server does for a command (loading a file, taking a role) and what EXEC runs is looked at elsewhere.
        // Names without a change to data: SWAPDB of a database with itself counts as one, as in Redis. Libraries of functions are
        // data, too, and in no database.
        let is_plain = matches!(
            e.handlers[usize::from(command.index)],
            Run::Data(_) | Run::Core(_) | Run::Admin(_) | Run::Sharing(_)
        ) && !command.flags.has(Flags::ALWAYS_DIRTY)
            && command.spec.shares.is_none()
            && command.spec.group != "scripting";
        if !is_plain || !e.core.store.fx.is_nothing() {
            return Self(None);
        }
        e.core.store.audited = Propagated::default();
        Self(Some(Before { data: fingerprint(&e.core.store.keyspace), lent: e.core.store.keyspace.lent() }))
    }

    /// It has ended, and its effects are written.
    pub(crate) fn end(self, e: &Engine, command: &Command) {
        let Some(before) = self.0 else { return };
        let name = command.spec.name;
        let lent = e.core.store.keyspace.lent() > before.lent;
        assert!(lent || !e.core.store.audited.change, "{name} propagates a change of data that it has not touched");
        if !lent || before.data.is_none() {
            return;
        }
        let after = fingerprint(&e.core.store.keyspace);
        assert!(
            after.is_none() || after == before.data || e.core.store.audited.anything,
            "{name} changed data without saying so: no replica and no data file would know"
        );
        let may_write = command.flags.any(Flags::WRITE | Flags::MAY_REPLICATE);
        assert!(may_write || !e.core.store.audited.own_change, "{name} writes, and its facts do not say so");
    }
}

/// The handler of a request is about to run. From now on it may touch only the keys that the search for keys has found.
pub(crate) fn restrict_keys(core: &mut Core, request: &Request) {
    let spec = request.command.spec;
    // The commands that a script calls are audited one by one.
    if !spec.has_keys() || spec.program.is_some() {
        return;
    }
    let is_allowed = core.clients.caller().is_none() || core.check_rights(core.clients.current, request).is_ok();
    assert!(is_allowed, "{} runs although its user has no right to it", spec.name);
    let Ok(keys) = request.try_keys() else { return };

    // As in Redis, the right to read is enough for `XREADGROUP` to move its group on, and for `PFCOUNT` to store its count.
    let writes_as_reader = matches!(spec.key_parser, Some(KeyParser::Xreadgroup))
        || spec.flags.has(Flags::READONLY | Flags::MAY_REPLICATE);
    let checked = |key: &KeyUse| (&request.args[key.at], key.writes() || writes_as_reader);
    let sorts = matches!(spec.key_parser, Some(KeyParser::Sort | KeyParser::SortRo));
    let may_read_all = sorts && core.may_read_all_keys(request);
    let databases =
        request.for_acl(core.store.db, core.store.keyspace.databases()).databases().map(|(_, db)| db).collect();
    core.store.checked_keys = Some(CheckedKeys::new(spec.name, keys.iter().map(checked), databases, may_read_all));
}

/// The handler has returned. A request whose keys are unknown must have failed, since limited users are refused it.
pub(crate) fn release_keys(core: &mut Core, request: &Request, has_failed: bool) {
    core.store.checked_keys = None;
    let name = request.command.spec.name;
    assert!(has_failed || request.try_keys().is_ok(), "{name} accepts a request whose keys cannot be found");
}

/// A number for all data, whatever the order and the encoding of what has none; nothing where there is too much.
fn fingerprint(keyspace: &Keyspace) -> Option<u64> {
    let (mut elements, mut bytes, mut sum) = (0, 0, 0u64);
    for (number, db) in keyspace.iter().enumerate() {
        if elements + db.len() > ELEMENTS_MAX {
            return None;
        }
        for entry in db.trie().iter() {
            let (len, size) = extent(entry);
            elements += len;
            bytes += size;
            if elements > ELEMENTS_MAX || bytes > BYTES_MAX {
                return None;
            }
            let expiry = entry.expire_at().map_or(u64::MAX, |at| at as u64);
            sum = sum.wrapping_add(mix([number as u64, hash(entry.key()), expiry, content(entry)]));
        }
    }
    Some(sum)
}

/// How many elements an entry has, and how many bytes if it is a string.
fn extent(entry: EntryRef<'_>) -> (usize, usize) {
    (entry.value().len().max(1), entry.string(&mut [0; 20]).map_or(0, StrRef::len))
}

fn content(entry: EntryRef<'_>) -> u64 {
    let (mut sum, mut sequence) = (0u64, 0u64);
    let is_ordered = crate::store::types::describe(entry, |words| {
        let line = mix(words.iter().map(|word| hash(word)));
        sum = sum.wrapping_add(line);
        sequence = sequence.wrapping_mul(31).wrapping_add(line);
    });
    mix([entry.value().kind() as u64, if is_ordered { sequence } else { sum }])
}

/// One number for several, which depends on their order. It runs for each element before each command, so it is cheap.
fn mix(numbers: impl IntoIterator<Item = u64>) -> u64 {
    const ODD: u64 = 0x9e37_79b9_7f4a_7c15;
    numbers.into_iter().fold(ODD, |mixed, number| (mixed ^ number).wrapping_mul(ODD).rotate_left(29))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::options::int;
    use crate::engine::host::{Host, HostCommand};
    use crate::error::Result;

    use crate::table::request::Request;
    use options::Config;
    use options::notify::Classes;
    use resp::Args;

    struct Nowhere;

    impl Host for Nowhere {
        fn command(&mut self, _: HostCommand, _: &mut Engine, _: &Args) -> Result {
            unreachable!("these commands need no server")
        }
    }

    /// Runs a handler in the place of a command's own, on a request of three words.
    fn run(name: &str, handler: fn(&mut Engine, &Args) -> Result) {
        let mut e = Engine::new(Config::default(), 1, || 0);
        let client = e.core.clients.add("a:1".into(), "a:2".into(), -1, 0);
        e.core.begin(client);
        let mut bytes = Vec::new();
        resp::encode_command(&mut bytes, [name.as_bytes(), b"k", b"1"].into_iter());
        let mut spans = Vec::new();
        let limits = resp::Limits::NONE;
        resp::RequestParser::default().parse(&bytes, limits, &mut spans).unwrap();
        e.handlers = vec![Run::Admin(handler); e.handlers.len()].leak();
        e.call(&mut Nowhere, &Request::new(e.core.table.find(name.as_bytes()).unwrap(), &Args::new(&bytes, &spans)));
    }

    #[test]
    fn who_says_what_was_changed_passes() {
        run("set", |e, a| {
            e.core.store.set_string(&a[1], &a[2]);
            e.core.store.changed(Classes::STRING, "set", &a[1], 1);
            Ok(())
        });
        run("get", |e, a| int(&a[2]).map(|n| e.core.out.int(n)));
    }

    #[test]
    #[should_panic(expected = "set changed data without saying so")]
    fn a_change_that_nobody_is_told_of_is_noticed() {
        run("set", |e, a| {
            e.core.store.set_string(&a[1], &a[2]);
            Ok(())
        });
    }

    #[test]
    #[should_panic(expected = "set propagates a change of data that it has not touched")]
    fn a_change_that_was_not_made_is_noticed() {
        run("set", |e, a| {
            e.core.store.changed(Classes::STRING, "set", &a[1], 1);
            Ok(())
        });
    }

    #[test]
    #[should_panic(expected = "echo writes, and its facts do not say so")]
    fn a_reading_command_that_writes_is_noticed() {
        run("echo", |e, a| {
            e.core.store.set_string(&a[1], &a[2]);
            e.core.store.changed(Classes::STRING, "set", &a[1], 1);
            Ok(())
        });
    }

    #[test]
    #[should_panic(expected = "set touches the key '1', which the ACL has not checked")]
    fn a_lookup_of_a_key_that_was_not_checked_is_noticed() {
        run("set", |e, a| {
            e.core.store.exists(&a[2]);
            Ok(())
        });
    }

    #[test]
    #[should_panic(expected = "mget changes the key 'k', which the ACL has not checked for writing")]
    fn a_change_of_a_key_that_was_only_checked_for_reading_is_noticed() {
        run("mget", |e, a| {
            e.core.store.set_string(&a[1], &a[2]);
            e.core.store.changed(Classes::STRING, "set", &a[1], 1);
            Ok(())
        });
    }

    #[test]
    #[should_panic(expected = "zunion accepts a request whose keys cannot be found")]
    fn a_request_that_only_the_handler_understands_is_noticed() {
        run("zunion", |_, _| Ok(()));
    }
}
