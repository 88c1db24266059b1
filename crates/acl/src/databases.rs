//! The databases that a selector allows. The rules and their checks are those of Valkey.

use super::rules::RuleError;
use super::{Denial, Request};
use spec::{Categories, Flags, NamedDbs};
use std::collections::BTreeSet;
use std::num::IntErrorKind;

/// Which databases are allowed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Databases {
    /// All of them, which is the default.
    All,
    /// Those with these numbers. The server need not have them all.
    These(BTreeSet<usize>),
}

impl Databases {
    /// No database.
    pub fn none() -> Self {
        Self::These(BTreeSet::new())
    }

    /// Parses the numbers after `db=`, which are separated by commas.
    pub fn parse(list: &[u8]) -> Result<Self, RuleError> {
        let list = str::from_utf8(list).map_err(|_| RuleError::Syntax)?;
        list.split(',').map(parse_number).collect::<Result<_, _>>().map(Self::These)
    }

    /// Whether this database is allowed.
    pub fn allow(&self, db: usize) -> bool {
        match self {
            Self::All => true,
            Self::These(numbers) => numbers.contains(&db),
        }
    }

    /// Whether these include each database of `other`.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        match other {
            Self::All => *self == Self::All,
            Self::These(numbers) => numbers.iter().all(|db| self.allow(*db)),
        }
    }

    /// Keeps what `other` allows too.
    pub(crate) fn intersect(&mut self, other: &Self) {
        match self {
            Self::All => self.clone_from(other),
            Self::These(numbers) => numbers.retain(|db| other.allow(*db)),
        }
    }

    /// Checks each database that a request uses.
    pub(crate) fn check(&self, request: &Request) -> Result<(), Denial> {
        request.databases().find(|(_, db)| !self.allow(*db)).map_or(Ok(()), |(at, _)| Err(Denial::Database(at)))
    }

    /// Appends the rule, as `ACL GETUSER` shows it. Without any database the text is empty.
    pub fn describe(&self, text: &mut Vec<u8>) {
        match self {
            Self::All => text.extend_from_slice(b"alldbs"),
            Self::These(numbers) if numbers.is_empty() => {}
            Self::These(numbers) => {
                let numbers: Vec<String> = numbers.iter().map(usize::to_string).collect();
                text.extend_from_slice(format!("db={}", numbers.join(",")).as_bytes());
            }
        }
    }
}

impl Request<'_> {
    /// The databases that the request uses, each after the index of the argument that names it, or else after 0.
    pub fn databases(&self) -> impl Iterator<Item = (usize, usize)> {
        // The command itself refuses a number that is no database.
        let named = self.spec.database_arguments(self.args).filter_map(|at| {
            let db = usize::try_from(base::num::parse_i64(&self.args[at])?).ok()?;
            (db < self.db_count).then_some((at, db))
        });
        let unnamed = match self.spec.named_dbs {
            Some(NamedDbs::All) => 0..self.db_count,
            Some(NamedDbs::SecondArgument | NamedDbs::DbOption) | None if uses_selected_db(self) => {
                self.db..self.db + 1
            }
            Some(_) | None => 0..0,
        };
        named.chain(unnamed.map(|db| (0, db)))
    }
}

fn parse_number(digits: &str) -> Result<usize, RuleError> {
    match digits.parse::<i32>() {
        Ok(number) => usize::try_from(number).map_err(|_| RuleError::DatabaseOutOfRange),
        Err(error) if matches!(error.kind(), IntErrorKind::PosOverflow | IntErrorKind::NegOverflow) => {
            Err(RuleError::DatabaseOutOfRange)
        }
        Err(_) => Err(RuleError::Syntax),
    }
}

fn uses_selected_db(&Request { spec, args, .. }: &Request) -> bool {
    // The queued commands are checked one by one, so only the conditions of an `EXEC` count here.
    if spec.flags.has(Flags::RUNS_QUEUED) {
        return args.len() > 1;
    }

    spec.dispatch_flags().has(Flags::USES_DATA) || spec.categories.has(Categories::KEYSPACE) || spec.has_keys()
}
