//! DEBUG, as far as test suites and operators need it.

use crate::dispatch::dataset;
use crate::os::worker::{self, Fault};
use crate::services::Services;
use engine::commands::options::{float, int, is};
use engine::engine::{Action, Engine};
use engine::error::{self, Error, Result};
use engine::rdb::LoadOptions;
use engine::scripts::RestorePolicy;
use engine::store::digest::Digest;
use engine::store::types::encoding_of;
use options::values::Protected;
use resp::Args;

const SESSION_GRACE_MS_MAX: i64 = 3_600_000;

/// DEBUG subcommand ….
pub fn debug(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let allowed = match e.config().enable_debug_command {
        Protected::Yes => true,
        Protected::No => false,
        Protected::Local => base::host::is_local_client(&e.core.client().addr),
    };
    if !allowed {
        return Err(Error::fixed(
            "ERR DEBUG command not allowed. If the enable-debug-command option is set to \"local\", you can run it from a local connection, otherwise you need to set this option in the configuration file, and then restart the server.",
        ));
    }
    let word = &a[1];
    match () {
        () if is(word, "sleep") && a.len() == 3 => {
            // Clients probe for this command with a line break after the number. Anything that is not a number counts
            // as 0.
            let seconds = float(a[2].trim_ascii()).unwrap_or(0.0);
            let time = std::time::Duration::from_secs_f64(seconds.clamp(0.0, 3600.0));
            // Pending closes run before the sleep, so that those clients see their connections close.
            if e.actions().iter().any(|action| matches!(action, Action::Close(_))) {
                e.core.defer(Action::Sleep(time));
            } else {
                crate::os::hangs::excused(|| std::thread::sleep(time));
            }
            e.core.out().ok();
        }
        () if is(word, "jmap") => e.core.out().ok(),
        () if is(word, "error") && a.len() == 3 => {
            // A line break would end the reply.
            let line: Vec<u8> = a[2].iter().map(|byte| if b"\r\n".contains(byte) { b' ' } else { *byte }).collect();
            return Err(Error::new(line));
        }
        () if is(word, "set-active-expire") && a.len() == 3 => {
            e.store_mut().active_expire = int(&a[2])? != 0;
            e.core.out().ok();
        }
        () if is(word, "set-disable-deny-scripts") && a.len() == 3 => {
            e.scripts_mut().may_call_all = int(&a[2])? != 0;
            e.core.out().ok();
        }
        () if is(word, "set-skip-checksum-validation") && a.len() == 3 => {
            e.store_mut().skip_checksums = int(&a[2])? != 0;
            e.core.out().ok();
        }
        () if is(word, "aof-flush-sleep") && a.len() == 3 => {
            services.persistence.appending.write_delay = std::time::Duration::from_micros(int(&a[2])?.max(0) as u64);
            e.core.out().ok();
        }
        () if is(word, "pause-cron") && a.len() == 3 => {
            services.cron_paused = int(&a[2])? != 0;
            e.core.out().ok();
        }
        () if is(word, "session-grace") && a.len() == 3 => {
            e.sessions_mut().grace_ms = int(&a[2])?.clamp(0, SESSION_GRACE_MS_MAX);
            e.core.out().ok();
        }
        () if super::cluster::is_debug(a) => super::cluster::debug(services, e, a)?,
        () if is(word, "fail-thread") && a.len() == 4 => {
            let fault = match () {
                () if is(&a[3], "start") => Fault::Start,
                () if is(&a[3], "panic") => Fault::Panic,
                () => return Err(error::SYNTAX),
            };
            worker::inject(&String::from_utf8_lossy(&a[2]), fault);
            e.core.out().ok();
        }
        () if is(word, "config-rewrite-force-all") && a.len() == 2 => {
            let result = super::config::rewrite(services, e, true);
            result?;
        }
        () if is(word, "digest") && a.len() == 2 => {
            let digest = Digest::of_data(&e.store().keyspace);
            e.core.out().simple(&digest.to_string());
        }
        () if is(word, "digest-value") => {
            e.core.out().array(a.len() - 2);
            for key in a.iter_from(2) {
                let text = e.store().kept(key).map(Digest::of_value).unwrap_or_default().to_string();
                e.core.out().simple(&text);
            }
        }
        () if is(word, "object") && a.len() >= 3 => object(e, &a[2])?,
        () if is(word, "populate") && a.len() >= 3 => populate(e, a)?,
        () if is(word, "loadaof") && e.core.is_nested() => {
            return Err(Error::fixed("ERR DEBUG LOADAOF is not allowed inside a transaction"));
        }
        () if is(word, "loadaof") && services.membership.loading().hides_data() => return Err(error::LOADING),
        () if is(word, "loadaof") => {
            e.core.block_for_answer(a);
            e.core.defer(Action::ReloadAof(e.core.current()));
        }
        () if is(word, "reload") => reload(services, e, a)?,
        () if is(word, "log") && a.len() == 3 => {
            crate::os::log::write(
                crate::os::log::Level::Warning,
                &format!("DEBUG LOG: {}", String::from_utf8_lossy(&a[2])),
            );
            e.core.out().ok();
        }
        () if is(word, "change-repl-id") => {
            services.membership.handle(e, member::Event::RenameHistory);
            e.core.out().ok();
        }
        () if is(word, "stringmatch-len") && a.len() == 4 => {
            e.core.out().int(i64::from(base::glob::glob_matches(&a[3], &a[2], false)));
        }
        () if is(word, "protocol") && a.len() == 3 => protocol(e, &a[2])?,
        () if is(word, "htstats") && a.len() >= 3 => {
            let db = usize::try_from(int(&a[2])?)
                .ok()
                .filter(|db| *db < e.store().keyspace.databases())
                .ok_or(error::DB_OUT_OF_RANGE)?;
            let db = e.store().keyspace.db(db);
            let text = format!(
                "[Dictionary HT]\nHash trie of {} entries, {} bytes\n[Expires HT]\n{} entries expire\n",
                db.len(),
                db.trie().memory_usage(),
                db.expires_len()
            );
            e.core.out().verbatim("txt", text.as_bytes());
        }
        () if is(word, "quicklist-packed-threshold") && a.len() == 3 => {
            let bytes = options::values::parse_bytes(&a[2]).and_then(|n| usize::try_from(n).ok());
            e.store_mut().limits.list_plain_bytes =
                bytes.ok_or(Error::fixed("ERR argument must be a memory value bigger than 1 and smaller than 4gb"))?;
            e.core.out().ok();
        }
        () if is(word, "htstats-key") && a.len() >= 3 => {
            let entry = e.store().kept(&a[2]).ok_or(error::NO_SUCH_KEY)?;
            let len = matches!(encoding_of(entry), "hashtable" | "skiplist").then(|| entry.value().len());
            let len = len.ok_or(Error::fixed(
                "ERR The value stored at the specified key is not represented using an hash table",
            ))?;
            let text = format!(
                "Hash table 0 stats (main hash table):\n table size: {len}\n number of elements: {len}\n different slots: {len}\n max chain length: 1\n avg chain length (counted): 1.00\n avg chain length (computed): 1.00\n Chain length distribution:\n   1: {len} (100.00%)\n"
            );
            e.core.out().verbatim("txt", text.as_bytes());
        }
        () if is(word, "replicate") && a.len() >= 3 => {
            let words: Vec<&[u8]> = a.iter_from(2).collect();
            let db = e.store().db;
            e.store_mut().fx.rewrite(db, &words);
            e.core.out().ok();
        }
        () if is(word, "segfault") => {
            signal_hook::low_level::raise(signal_hook::consts::SIGSEGV).map_err(|e| Error::new(format!("ERR {e}")))?;
        }
        () if is(word, "panic") || is(word, "assert") => {
            panic!("DEBUG {} was asked for", String::from_utf8_lossy(word))
        }
        () if is(word, "help") => e.core.out().array(0),
        () => return Err(Error::subcommand_use("DEBUG", word)),
    }
    Ok(())
}

fn object(e: &mut Engine, key: &[u8]) -> Result {
    let idle = |e: &Engine, access| e.store().idle_seconds(access);
    // An expired key that waits for the primary's DEL is shown too.
    let entry = e.store().current().get(key).ok_or(error::NO_SUCH_KEY)?;
    let (at, access, bytes) = (entry.key().as_ptr() as usize, entry.access(), entry.memory_usage());
    let encoding = encoding_of(entry);
    let text = format!(
        "Value at:0x{at:x} refcount:1 encoding:{encoding} serializedlength:{bytes} lru:{access} lru_seconds_idle:{}",
        idle(e, access)
    );
    e.core.out().simple(&text);
    Ok(())
}

fn populate(e: &mut Engine, a: &Args) -> Result {
    let count = int(&a[2])?;
    let prefix = a.get(3).unwrap_or(b"key");
    let size = a.get(4).map(int).transpose()?.map(|size| size.max(0) as usize);
    engine::commands::strings::check_length(&e.core.read_call(), Some(size.unwrap_or(0)))?;
    for i in 0..count {
        let mut key = prefix.to_vec();
        key.extend_from_slice(format!(":{i}").as_bytes());
        if e.store_mut().exists(&key) {
            continue;
        }
        let mut value = format!("value:{i}").into_bytes();
        if let Some(size) = size {
            value.resize(size, 0);
        }
        e.store_mut().deviate();
        e.store_mut().set_string(&key, &value);
    }
    e.core.out().ok();
    Ok(())
}

/// Saves and reloads on this thread. The data must be the same afterwards.
fn reload(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let (mut save, mut flush, mut merge) = (true, true, false);
    for word in a.iter_from(2) {
        match () {
            () if is(word, "nosave") => save = false,
            () if is(word, "noflush") => flush = false,
            () if is(word, "merge") => merge = true,
            () => return Err(Error::fixed("ERR DEBUG RELOAD only supports the MERGE, NOFLUSH and NOSAVE options.")),
        }
    }
    if save {
        services
            .persistence
            .saving
            .save_now(e, &mut services.membership)
            .map_err(|error| Error::new(format!("ERR {error}")))?;
    }
    let mut options = LoadOptions::from_config(e.config(), e.store().now_ms);
    // Replicas and the append-only file must get a DEL for each key that expires, and a replica waits for its primary's
    // DEL.
    options.keep_expired = !flush || e.propagation().is_read() || e.store().is_replica;
    options.checksum &= !e.store().skip_checksums;
    let policy = match (flush, merge) {
        (true, _) => RestorePolicy::Flush,
        (false, true) => RestorePolicy::Replace,
        (false, false) => RestorePolicy::Append,
    };
    let loaded = crate::drivers::persistence::loading::load_file(
        &dataset::data_path(e),
        &options,
        &services.persistence.loading.progress,
    );
    let loaded = loaded.map_err(|error| error.to_string()).and_then(|loaded| {
        let terms = e.core.script_terms();
        let restored = e
            .scripts_mut()
            .restore_libraries(terms, &loaded.functions.texts(), policy)
            .map_err(|error| error.to_string());
        restored.map(|()| loaded)
    });
    match loaded {
        Ok(loaded) => {
            if !save {
                e.store_mut().deviate();
            }
            e.store_mut().replace_data(loaded.keyspace);
            e.stats_mut().loaded_keys = loaded.keys;
            e.stats_mut().load_expired_keys = loaded.expired;
            crate::os::log::write(crate::os::log::Level::Warning, "DB reloaded by DEBUG RELOAD");
            e.core.out().ok();
            Ok(())
        }
        Err(error) => Err(Error::new(format!("ERR Error trying to load the RDB dump, check server logs: {error}"))),
    }
}

fn protocol(e: &mut Engine, kind: &[u8]) -> Result {
    match kind.to_ascii_lowercase().as_slice() {
        b"string" => e.core.out().bulk(b"Hello World"),
        b"integer" => e.core.out().int(12345),
        b"double" => e.core.out().double(b"3.141"),
        b"null" => e.core.out().null(),
        b"array" => {
            e.core.out().array(3);
            (0..3).for_each(|i| e.core.out().int(i));
        }
        b"set" => {
            e.core.out().set(3);
            (0..3).for_each(|i| e.core.out().int(i));
        }
        b"map" => {
            e.core.out().map(3);
            for i in 0..3 {
                e.core.out().int(i);
                e.core.out().boolean(i == 1);
            }
        }
        b"attrib" => {
            if e.core.out().protocol == resp::Protocol::V3 {
                e.core.out().attribute(1);
                e.core.out().bulk(b"key-popularity");
                e.core.out().array(2);
                e.core.out().bulk(b"key:123");
                e.core.out().int(90);
            }
            e.core.out().bulk(b"Some real reply following the attribute");
        }
        b"push" => {
            e.core.out().push(2);
            e.core.out().bulk(b"server-cpu-usage");
            e.core.out().int(42);
        }
        b"bignum" => e.core.out().big_number(b"1234567999999999999999999999999999999"),
        b"true" => e.core.out().boolean(true),
        b"false" => e.core.out().boolean(false),
        b"verbatim" => e.core.out().verbatim("txt", b"This is a verbatim\nstring"),
        _ => {
            return Err(Error::fixed(
                "ERR Wrong protocol type name. Please use one of the following: string|integer|double|null|array|set|map|attrib|push|verbatim|true|false",
            ));
        }
    }
    Ok(())
}
