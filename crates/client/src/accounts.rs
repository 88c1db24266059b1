//! The group's users as `ACL LIST` shows them, and which data each may reach.

use crate::reply::text;
use base::rights::Role;
use base::text::as_line;
use resp::Value;
use std::fmt;

/// The characters that have a meaning in a pattern of keys.
pub const WILDCARDS: [char; 5] = ['*', '?', '[', ']', '\\'];

/// The keys with one prefix in one database. With the empty prefix that is the whole database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Place {
    /// The number of the database.
    pub database: usize,
    /// What the keys begin with. It has no wildcard.
    pub prefix: String,
}

impl Place {
    /// All keys of a database.
    pub fn whole(database: usize) -> Self {
        Self { database, prefix: String::new() }
    }

    /// Whether each key of the other place is also in this one.
    pub fn contains(&self, other: &Self) -> bool {
        self.database == other.database && other.prefix.starts_with(&self.prefix)
    }

    /// Whether some key could be in both.
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other) || other.contains(self)
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.database, as_line(&self.prefix)) {
            (database, prefix) if prefix.is_empty() => write!(f, "database {database}"),
            (0, prefix) => write!(f, "the prefix '{prefix}'"),
            (database, prefix) => write!(f, "the prefix '{prefix}' in database {database}"),
        }
    }
}

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Account {
    /// Its name.
    pub name: String,
    /// Its rules, as words.
    rules: Vec<String>,
}

impl Account {
    /// The users in a reply to `ACL LIST`.
    pub fn all_in(reply: &Value) -> Vec<Self> {
        reply.elements().iter().filter_map(|line| Self::parse(&text(line))).collect()
    }

    /// The user in one line of that reply.
    pub fn parse(line: &str) -> Option<Self> {
        let (name, rules) = line.strip_prefix("user ")?.split_once(' ')?;
        Some(Self { name: name.to_owned(), rules: rules.split(' ').map(String::from).collect() })
    }

    /// The rules outside parentheses.
    fn own_rules(&self) -> impl Iterator<Item = &str> {
        self.rules.iter().map(String::as_str).take_while(|rule| !rule.starts_with('('))
    }

    /// Whether this is the first application, or a user with a rule for databases.
    pub fn is_application(&self) -> bool {
        let is_of_group = self.name == "default" || Role::ALL.iter().any(|role| role.user() == self.name);
        self.is_first() || !is_of_group && self.own_rules().any(|rule| rule.starts_with("db=") || rule == "resetdbs")
    }

    /// Whether this is the application that `rekindle init` sets up, which has all data.
    pub fn is_first(&self) -> bool {
        self.name == Role::App.user()
    }

    /// Whether this is the user that the tools have made for the proxies.
    pub fn is_of_proxies(&self) -> bool {
        self.name == Role::Proxy.user() && self.own_rules().any(|rule| rule == Role::Proxy.rules())
    }

    /// Whether the user has neither a login nor a command, as after `rekindle app remove`.
    pub fn is_removed(&self) -> bool {
        !self.rules.iter().any(|rule| rule == "on" || rule == "nopass" || rule.starts_with(['#', '+']))
    }

    /// The hashes of its passwords, the oldest first.
    pub fn hashes(&self) -> Vec<&str> {
        self.own_rules().filter_map(|rule| rule.strip_prefix('#')).collect()
    }

    /// The hashes of all its passwords but the newest.
    pub fn old_hashes(&self) -> Vec<&str> {
        let mut hashes = self.hashes();
        hashes.pop();
        hashes
    }

    fn key_rules(&self) -> impl Iterator<Item = &str> {
        self.own_rules().filter(|rule| rule.starts_with(['~', '%']))
    }

    /// Whether it has keys, and may only read them.
    pub fn is_read_only(&self) -> bool {
        self.key_rules().next().is_some() && self.key_rules().all(|rule| rule.starts_with("%R~"))
    }

    /// The databases that any of its rules name.
    pub fn named_databases(&self) -> impl Iterator<Item = usize> {
        let lists = self.rules.iter().filter_map(|rule| rule.trim_start_matches('(').strip_prefix("db="));
        lists.flat_map(|list| list.split(',')).filter_map(|number| number.parse().ok())
    }

    fn patterns(&self) -> impl Iterator<Item = &str> {
        self.key_rules().filter_map(|rule| Some(rule.split_once('~')?.1))
    }

    /// Places that hold all keys which the user may reach. There are none for a user who is not confined to databases.
    pub fn places(&self) -> Vec<Place> {
        let mut places = Vec::new();
        for database in self.named_databases() {
            let prefixes = self.patterns().map(|pattern| pattern.split(WILDCARDS).next().unwrap_or_default());
            places.extend(prefixes.map(|prefix| Place { database, prefix: prefix.to_owned() }));
        }
        places
    }

    /// The user's place, if it may reach exactly the keys of one. That holds for all that `rekindle app add` confines.
    pub fn place(&self) -> Option<Place> {
        let [place] = <[Place; 1]>::try_from(self.places()).ok()?;
        self.patterns().eq([format!("{}*", place.prefix)]).then_some(place)
    }

    /// The rules that keep the user's data from a later application once the user is removed.
    pub fn reserving_rules(&self) -> Vec<String> {
        if self.is_read_only() {
            return vec!["resetdbs".into()];
        }
        let is_about_data =
            |rule: &&str| rule.starts_with(['~', '%']) || rule.starts_with("db=") || *rule == "resetdbs";
        self.own_rules().filter(is_about_data).map(String::from).collect()
    }

    /// Which data it may reach, in words.
    pub fn data_in_words(&self) -> String {
        let data = match (self.place(), self.places()) {
            _ if self.is_first() => "all databases".to_owned(),
            (Some(place), _) => place.to_string(),
            (None, places) if places.is_empty() => "no data".to_owned(),
            (None, places) => {
                format!("keys in {}", places.iter().map(Place::to_string).collect::<Vec<_>>().join(" and "))
            }
        };
        if self.is_read_only() { format!("{data}, read-only") } else { data }
    }
}

/// The application other than `name` that may write to a part of this place, if there is one. The first one does not count.
pub fn other_writer<'a>(accounts: &'a [Account], name: &str, place: &Place) -> Option<&'a Account> {
    let mut writers = accounts.iter().filter(|account| !account.is_removed() && !account.is_read_only());
    writers.find(|account| account.name != name && account.places().iter().any(|own| own.overlaps(place)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn account(rules: &str) -> Account {
        Account::parse(&format!("user orders {rules}")).unwrap()
    }

    #[test]
    fn the_data_of_a_user_follows_from_its_rules() {
        for (rules, data, is_exact) in [
            ("on #a ~* &* db=3 +@all", "database 3", true),
            ("on #a ~{o}:* &* db=0 +@all", "the prefix '{o}:'", true),
            ("on #a %R~o:* db=2 +@all", "the prefix 'o:' in database 2, read-only", true),
            ("on #a ~o:*:x db=0 +@all", "keys in the prefix 'o:'", false),
            ("on #a ~one db=0 +@all", "keys in the prefix 'one'", false),
            ("on #a ~* db=1,2 +@all", "keys in database 1 and database 2", false),
            ("off resetchannels resetdbs -@all", "no data", false),
        ] {
            let account = account(rules);
            assert!(account.is_application(), "{rules}");
            assert_eq!((account.data_in_words().as_str(), account.place().is_some()), (data, is_exact), "{rules}");
        }
    }

    #[test]
    fn a_user_whose_selector_names_a_database_is_no_application_but_reserves_it() {
        let account = account("on #a resetchannels -@all (~* resetchannels db=4,5 +get)");
        assert!(!account.is_application());
        assert_eq!(account.named_databases().collect::<Vec<_>>(), [4, 5]);
    }
}
