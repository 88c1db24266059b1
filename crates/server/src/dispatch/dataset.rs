//! Replacing the whole data set: by that of a primary, of a file, or by nothing.

use crate::EventLoop;
use crate::os::log::log;

impl EventLoop {
    /// Empties all databases; what was in them is freed elsewhere.
    pub fn drop_data(&mut self) {
        log!(Notice, "MASTER <-> REPLICA sync: Flushing old data");
        let databases = self.engine.store.keyspace.databases();
        self.engine.store.replace_data(keyspace::Keyspace::new(databases));
        self.engine.flush_functions();
        self.engine.spread_news();
    }

    /// Puts a data set that was loaded from our own files in the place of the present one.
    pub fn take_over(&mut self, loaded: engine::rdb::Loaded) {
        self.take_over_from(loaded, "disk");
    }

    /// Puts a loaded data set in the place of the present one. `source` is where it came from, for the log.
    pub fn take_over_from(&mut self, loaded: engine::rdb::Loaded, source: &str) {
        let took_ms = loaded.took_ms.max(1);
        for name in &loaded.empty_names {
            log!(Notice, "skipping empty key: {}", base::private::Private(String::from_utf8_lossy(name)));
        }
        log!(
            Notice,
            "Done loading RDB, keys loaded: {}, keys expired: {}, empty keys skipped: {}.",
            loaded.keys,
            loaded.expired,
            loaded.empty
        );
        log!(
            Notice,
            "DB loaded from {source}: {}.{:03} seconds, {} keys/s",
            took_ms / 1000,
            took_ms % 1000,
            loaded.keys * 1000 / took_ms
        );
        self.engine.stats.loaded_keys = loaded.keys;
        self.engine.stats.load_expired_keys = loaded.expired;
        self.engine.store.replace_data(loaded.keyspace);
        self.engine.replace_functions(loaded.functions);
        self.engine.spread_news();
    }
}
