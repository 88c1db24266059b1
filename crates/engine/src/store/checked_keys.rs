//! In debug builds, the store asserts that a command touches only the keys and the databases that the ACL has checked.
//!
//! One parser finds the keys of a request, and another one runs the command. Wherever they disagree, a user could reach a
//! key that its rights exclude. The assertion holds for every user, so all tests and fuzz targets look for such requests.

/// The keys that the running command may touch.
#[derive(Debug)]
pub(crate) struct CheckedKeys {
    command: &'static str,
    /// The hash of each key, and whether it was checked for writing. The list is sorted.
    keys: Vec<(u64, bool)>,
    databases: Vec<usize>,
    may_read_all: bool,
}

impl CheckedKeys {
    /// `keys` has each key with whether it was checked for writing. With `may_read_all`, the command may also read others.
    pub fn new<'a>(
        command: &'static str,
        keys: impl Iterator<Item = (&'a [u8], bool)>,
        databases: Vec<usize>,
        may_read_all: bool,
    ) -> Self {
        let mut keys: Vec<(u64, bool)> = keys.map(|(key, is_written)| (keyspace::hash(key), is_written)).collect();
        keys.sort_unstable();
        Self { command, keys, databases, may_read_all }
    }

    /// The command looks a key up, whether to read it or to change it.
    pub fn assert_used(&self, db: usize, key: &[u8]) {
        self.assert_database(db);
        let is_checked = self.keys.binary_search_by_key(&keyspace::hash(key), |(hash, _)| *hash).is_ok();
        let (command, key) = (self.command, key.escape_ascii());
        assert!(is_checked || self.may_read_all, "{command} touches the key '{key}', which the ACL has not checked");
    }

    /// The command has changed a key.
    pub fn assert_written(&self, db: usize, key: &[u8]) {
        self.assert_database(db);
        let is_checked = self.keys.binary_search(&(keyspace::hash(key), true)).is_ok();
        let (command, key) = (self.command, key.escape_ascii());
        assert!(is_checked, "{command} changes the key '{key}', which the ACL has not checked for writing");
    }

    fn assert_database(&self, db: usize) {
        assert!(self.databases.contains(&db), "{} touches database {db}, which the ACL has not checked", self.command);
    }
}
