//! MIGRATE: reads the request and finds its values. `drivers/migration/` sends them.

use crate::drivers::migration::{Destination, Exchange};
use crate::services::Services;
use engine::commands::dump::Dump;
use engine::commands::options::{int, is};
use engine::engine::Engine;
use engine::error::{self, Error, Result};
use resp::Args;
use std::sync::Arc;
use std::time::Duration;

/// The timeout to use if the given one is missing or below a millisecond.
const TIMEOUT_MS: i64 = 1000;

/// What the request asks for.
struct Migration<'a> {
    copy: bool,
    replace: bool,
    /// The arguments of AUTH.
    login: Vec<&'a [u8]>,
    keys: Vec<&'a [u8]>,
}

impl<'a> Migration<'a> {
    fn parse(a: &'a Args) -> Result<Self> {
        let mut this = Self { copy: false, replace: false, login: Vec::new(), keys: vec![&a[3]] };
        let mut i = 6;
        while let Some(word) = a.get(i) {
            let login = |n| (i + n < a.len()).then(|| (i + 1..=i + n).map(|at| &a[at]).collect()).ok_or(error::SYNTAX);
            match () {
                () if is(word, "COPY") => this.copy = true,
                () if is(word, "REPLACE") => this.replace = true,
                () if is(word, "AUTH") => {
                    this.login = login(1)?;
                    i += 1;
                }
                () if is(word, "AUTH2") => {
                    this.login = login(2)?;
                    i += 2;
                }
                () if is(word, "KEYS") && !a[3].is_empty() => {
                    return Err(Error::fixed(
                        "ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
                    ));
                }
                () if is(word, "KEYS") => {
                    this.keys = a.iter_from(i + 1).collect();
                    break;
                }
                () => return Err(error::SYNTAX),
            }
            i += 1;
        }
        Ok(this)
    }
}

/// `MIGRATE host port key|"" db timeout [COPY] [REPLACE] [AUTH password | AUTH2 user password] [KEYS key …]`
pub fn migrate(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    let Migration { copy, replace, login, keys } = Migration::parse(a)?;
    let (timeout, db) = (int(&a[5])?, int(&a[4])?);
    let timeout = Duration::from_millis(if timeout > 0 { timeout } else { TIMEOUT_MS } as u64);
    let values: Vec<Dump> = keys.into_iter().filter_map(|key| Dump::of(&mut e.core.read_call(), key)).collect();
    if values.is_empty() {
        e.core.out().simple("NOKEY");
        return Ok(());
    }
    let connector = services.encryption.cluster_connector(e.config());
    let connector = connector.map(|connector| connector.for_host(&String::from_utf8_lossy(&a[1])));
    let destination = Destination {
        host: a[1].into(),
        port: a[2].into(),
        login: login.iter().map(|&word| word.into()).collect(),
        is_encrypted: connector.is_some(),
        takes_turns: !copy && e.core.migrates_in_turns(values[0].key()),
    };
    let is_asking = e.core.is_cluster();
    let changes = Arc::default();
    let exchange = Exchange { destination, connector, timeout, db, is_asking, replace, values, changes };
    services.migration.migrate(e, a, exchange, copy)
}
