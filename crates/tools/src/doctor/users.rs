//! A line of `ACL LIST`, in a form that can be compared between products and cannot print a secret.

use sha2::{Digest as _, Sha256};
use std::hash::{DefaultHasher, Hash, Hasher};

/// Commands that reveal and change no data. A user that has only these is harmless without a password.
const HARMLESS: [&str; 7] = ["+auth", "+echo", "+hello", "+info", "+ping", "+quit", "+role"];

/// An ACL user. Its rules are kept only as hashes.
#[derive(Clone, Debug)]
pub struct User {
    pub is_on: bool,
    /// Anybody can log in as this user and do harm.
    pub is_open: bool,
    passwords: Digest,
    /// Each password by itself, or `None` if the user needs none.
    accepted: Option<Vec<Digest>>,
    /// Keys, channels and databases.
    patterns: Digest,
    /// Commands and selectors.
    commands: Digest,
}

/// A hash that does not print, since one of a password would help to guess it.
#[derive(Clone, Copy, PartialEq)]
struct Digest(u64);

impl std::fmt::Debug for Digest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

fn digest(rules: &[&str]) -> Digest {
    let mut hasher = DefaultHasher::new();
    rules.hash(&mut hasher);
    Digest(hasher.finish())
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Password {
    Missing,
    /// The password is in a file, which cannot be read from outside.
    Hidden,
    Known(Digest),
}

/// The user and the password with which one node logs in at others.
#[derive(Clone, Debug)]
pub struct Credentials {
    pub user: String,
    password: Password,
    /// Whether `AUTH` names the user.
    names_user: bool,
}

impl Credentials {
    /// Without a password a node does not log in, and so is the default user.
    pub fn new(user: &str, password: &[u8]) -> Self {
        let names_user = !user.is_empty() && !password.is_empty();
        let user = if names_user { user } else { "default" };
        let rule = format!("#{}", crate::set_up::hex(&Sha256::digest(password)));
        let password = if password.is_empty() { Password::Missing } else { Password::Known(digest(&[&rule])) };
        Self { user: user.to_owned(), names_user, password }
    }

    /// A login whose password is in a file. Everything but the password itself can be checked.
    pub fn with_hidden_password(user: &str) -> Self {
        let names_user = !user.is_empty();
        Self { user: if names_user { user } else { "default" }.to_owned(), names_user, password: Password::Hidden }
    }

    pub fn has_password(&self) -> bool {
        self.password != Password::Missing
    }

    /// As [`Credentials::refusal`] for a replica. It also gives up at the error for a password that the default user does not need.
    pub fn refusal_of_replica(&self, users: &std::collections::BTreeMap<String, User>) -> Option<&'static str> {
        if self.has_password() && !self.names_user && users.get(&self.user).is_some_and(|user| user.accepted.is_none())
        {
            return Some("has no password, and refuses one");
        }
        self.refusal(users)
    }

    /// Why a node with these users would refuse the login, if it would.
    pub fn refusal(&self, users: &std::collections::BTreeMap<String, User>) -> Option<&'static str> {
        let Some(user) = users.get(&self.user) else { return Some("does not exist") };
        match (&user.accepted, self.password) {
            _ if !user.is_on => Some("is off"),
            (None, _) | (Some(_), Password::Hidden) => None,
            (Some(_), Password::Missing) => Some("needs a password"),
            (Some(accepted), Password::Known(password)) => {
                (!accepted.contains(&password)).then_some("has another password")
            }
        }
    }
}

impl User {
    /// Whether this is one of the user's passwords.
    pub fn has_password(&self, password: &[u8]) -> bool {
        let Password::Known(digest) = Credentials::new("", password).password else { return false };
        self.accepted.as_ref().is_some_and(|accepted| accepted.contains(&digest))
    }

    /// The name and the user of a line such as `user app on #5e88… ~app:* &* +@all (~other +get)`.
    pub fn parse(line: &str) -> Option<(String, Self)> {
        let (name, rules) = line.strip_prefix("user ")?.split_once(' ')?;
        let (own, selectors) = rules.split_once(" (").unwrap_or((rules, ""));
        let (mut is_on, mut passwords, mut patterns, mut commands) = (false, Vec::new(), Vec::new(), Vec::new());
        for rule in own.split(' ') {
            match rule {
                "on" => is_on = true,
                // Only some products print these defaults.
                "off" | "sanitize-payload" | "skip-sanitize-payload" | "resetchannels" | "alldbs" => {}
                _ if rule == "nopass" || rule.starts_with('#') => passwords.push(rule),
                _ if rule.starts_with(['+', '-']) => commands.push(rule),
                _ => patterns.push(rule),
            }
        }
        passwords.sort_unstable();
        patterns.sort_unstable();
        // The order of rules matters only between those that allow and those that forbid.
        for run in commands.chunk_by_mut(|a, b| a.starts_with('+') == b.starts_with('+')) {
            run.sort_unstable();
        }
        commands.extend(selectors.split(' '));
        let does_harm = |rule: &&str| rule.starts_with('+') && !HARMLESS.contains(&rule.trim_end_matches(')'));
        let is_open = is_on && passwords.contains(&"nopass") && commands.iter().any(does_harm);
        let accepted = (!passwords.contains(&"nopass")).then(|| passwords.iter().map(|rule| digest(&[rule])).collect());
        let [passwords, patterns, commands] = [passwords, patterns, commands].map(|rules| digest(&rules));
        Some((name.to_owned(), Self { is_on, is_open, passwords, accepted, patterns, commands }))
    }

    /// What differs from another server's user, if anything. Releases describe the same commands by different rules, so commands
    /// are compared only within one release.
    pub fn difference(&self, other: &Self, is_same_release: bool) -> Option<&'static str> {
        let aspects = [
            (self.is_on != other.is_on, "is off on only one of the two"),
            (self.passwords != other.passwords, "has other passwords"),
            (self.patterns != other.patterns, "has other keys, channels or databases"),
            (self.commands != other.commands && is_same_release, "has other commands or selectors"),
        ];
        aspects.into_iter().find_map(|(differs, words)| differs.then_some(words))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(rules: &str) -> User {
        User::parse(&format!("user u {rules}")).unwrap().1
    }

    #[test]
    fn equal_users_are_equal_in_the_words_of_each_product() {
        let old = user("on #1 #2 ~a ~b resetchannels &c -@all +info +ping");
        let new = user("on sanitize-payload #2 #1 ~b ~a resetchannels &c alldbs -@all +ping +info");
        assert_eq!(old.difference(&new, true), None);
    }

    #[test]
    fn each_kind_of_rule_makes_a_difference() {
        let base = user("on #1 ~a &c +@all -get +set");
        for (rules, word) in [
            ("off #1 ~a &c +@all -get +set", "off"),
            ("on #2 ~a &c +@all -get +set", "passwords"),
            ("on #1 %R~a &c +@all -get +set", "keys"),
            ("on #1 ~a &c -get +@all +set", "commands"),
            ("on #1 ~a &c +@all -get +set (~b +get)", "selectors"),
        ] {
            assert!(base.difference(&user(rules), true).is_some_and(|text| text.contains(word)), "{rules}");
        }
        assert_eq!(base.difference(&user("on #1 ~a &c +@all"), false), None);
    }

    #[test]
    fn a_user_without_a_password_is_open_only_if_it_can_do_harm() {
        assert!(user("on nopass ~* +@all").is_open && user("on nopass -@all (~* -@all +get)").is_open);
        for rules in ["off nopass ~* +@all", "on #1 ~* +@all", "on nopass -@all +ping +info"] {
            assert!(!user(rules).is_open, "{rules}");
        }
    }
}
