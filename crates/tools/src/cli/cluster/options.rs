//! The options that begin with `--cluster`.

/// How `reshard` and `rebalance` move slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// Atomically where that works, and else key by key.
    Either,
    Atomic,
    KeyByKey,
}

/// The options that begin with `--cluster`. The arguments of the subcommand are the command of [`crate::cli::options::Options`].
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// The word after `--cluster`.
    pub subcommand: Option<String>,
    pub(super) has_agreed: bool,
    pub(super) replicas: usize,
    pub(super) as_replica: bool,
    pub(super) primary_id: Option<String>,
    pub(super) from: Option<String>,
    /// The login at the source of an import.
    pub(super) from_user: Option<String>,
    pub(super) from_password: Option<String>,
    pub(super) asks_from_password: bool,
    pub(super) copies: bool,
    pub(super) method: Method,
    pub(super) to: Option<String>,
    pub(super) slots: usize,
    pub(super) timeout_ms: u64,
    /// Keys in one `MIGRATE`.
    pub(super) pipeline: usize,
    pub(super) replaces: bool,
    /// Beginnings of node ids, with their weights.
    pub(super) weights: Vec<(String, f64)>,
    pub(super) threshold_percent: f64,
    pub(super) uses_empty_primaries: bool,
    pub(super) simulates: bool,
    pub(super) searches_owners: bool,
    pub(super) fixes_without_all: bool,
    pub(super) only_primaries: bool,
    pub(super) only_replicas: bool,
}

impl ClusterOptions {
    /// The defaults of `redis-cli`.
    pub fn new() -> Self {
        Self {
            subcommand: None,
            has_agreed: std::env::var_os("REDISCLI_CLUSTER_YES").is_some_and(|value| value == "1"),
            replicas: 0,
            as_replica: false,
            primary_id: None,
            from: None,
            from_user: None,
            from_password: None,
            asks_from_password: false,
            copies: false,
            method: Method::Either,
            to: None,
            slots: 0,
            timeout_ms: 60_000,
            pipeline: 10,
            replaces: false,
            weights: Vec::new(),
            threshold_percent: 2.0,
            uses_empty_primaries: false,
            simulates: false,
            searches_owners: false,
            fixes_without_all: false,
            only_primaries: false,
            only_replicas: false,
        }
    }

    /// Takes an option with its values from the beginning of `rest`. Returns how many values it had, or nothing if the option is unknown
    /// or a value is missing or wrong.
    pub fn take(&mut self, option: &str, rest: &[String]) -> Option<usize> {
        let switch = match option {
            "--cluster-yes" => &mut self.has_agreed,
            "--cluster-slave" | "--cluster-replica" => &mut self.as_replica,
            "--cluster-replace" => &mut self.replaces,
            "--cluster-use-empty-masters" | "--cluster-use-empty-primaries" => &mut self.uses_empty_primaries,
            "--cluster-simulate" => &mut self.simulates,
            "--cluster-search-multiple-owners" => &mut self.searches_owners,
            "--cluster-fix-with-unreachable-masters" | "--cluster-fix-with-unreachable-primaries" => {
                &mut self.fixes_without_all
            }
            "--cluster-only-masters" | "--cluster-only-primaries" => &mut self.only_primaries,
            "--cluster-only-replicas" => &mut self.only_replicas,
            "--cluster-copy" => &mut self.copies,
            "--cluster-from-askpass" => &mut self.asks_from_password,
            "--cluster-use-atomic-slot-migration" => return self.take_method(Method::Atomic),
            "--cluster-use-classic-slot-migration" => return self.take_method(Method::KeyByKey),
            "--cluster-weight" => return self.take_weights(rest),
            _ => return self.take_value(option, rest.first()?).map(|()| 1),
        };
        *switch = true;
        Some(0)
    }

    fn take_value(&mut self, option: &str, value: &str) -> Option<()> {
        match option {
            "--cluster" if self.subcommand.is_none() => self.subcommand = Some(value.into()),
            "--cluster-replicas" => self.replicas = value.parse::<u16>().ok()?.into(),
            "--cluster-master-id" | "--cluster-primary-id" => self.primary_id = Some(value.into()),
            "--cluster-from" => self.from = Some(value.into()),
            "--cluster-from-user" => self.from_user = Some(value.into()),
            "--cluster-from-pass" => self.from_password = Some(value.into()),
            "--cluster-to" => self.to = Some(value.into()),
            "--cluster-slots" => self.slots = value.parse().ok()?,
            "--cluster-timeout" => self.timeout_ms = value.parse().ok()?,
            "--cluster-pipeline" => self.pipeline = value.parse().ok().filter(|keys| *keys > 0)?,
            "--cluster-threshold" => self.threshold_percent = amount(value)?,
            _ => return None,
        }
        Some(())
    }

    /// The two methods exclude each other.
    fn take_method(&mut self, method: Method) -> Option<usize> {
        [Method::Either, method].contains(&std::mem::replace(&mut self.method, method)).then_some(0)
    }

    fn take_weights(&mut self, rest: &[String]) -> Option<usize> {
        let pairs: Vec<_> = rest.iter().map_while(|word| word.split_once('=')).collect();
        for (id, weight) in &pairs {
            self.weights.push(((*id).into(), amount(weight)?));
        }
        Some(pairs.len()).filter(|count| *count > 0)
    }
}

fn amount(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| (0.0..1e15).contains(number))
}
