//! One user: whether and how it may log in, and its selectors.

use super::Denial;
use super::Request;
use super::channels::Channels;
use super::passwords::{Hash, Passwords, hash_of};
use super::rules::{RuleError, RulesError, Terms, keyword, merge_selectors};
use super::selector::Selector;
use spec::error::up_to_zero;

/// One user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    pub(crate) enabled: bool,
    /// `nopass`: any password is accepted, and none is needed.
    pub(crate) open: bool,
    pub(crate) passwords: Passwords,
    /// `skip-sanitize-payload`. It has no effect: what is restored is always checked.
    unchecked_payloads: bool,
    pub(crate) root: Selector,
    pub(crate) selectors: Vec<Selector>,
}

impl User {
    /// A user who may neither log in nor do anything.
    pub fn new(terms: Terms) -> Self {
        Self {
            enabled: false,
            open: false,
            passwords: Passwords::default(),
            unchecked_payloads: false,
            root: Selector::new(terms),
            selectors: Vec::new(),
        }
    }

    /// The default user of an unconfigured server: all rights, and no password.
    pub fn all_powerful() -> Self {
        let mut user = Self::new(Terms::default());
        for rule in ["on", "nopass", "allkeys", "allchannels", "allcommands"] {
            user.apply(rule.as_bytes(), Terms::default()).expect("these are rules");
        }
        user
    }

    /// The user after these rules. Selectors may be spread over several words.
    ///
    /// # Errors
    /// Returns the first invalid rule.
    pub fn with(&self, rules: &[&[u8]], terms: Terms) -> Result<Self, RulesError> {
        let mut user = self.clone();
        for rule in merge_selectors(rules)? {
            user.apply(&rule, terms).map_err(|error| RulesError::Rule(rule.into_owned(), error))?;
        }
        Ok(user)
    }

    /// Applies a rule.
    pub fn apply(&mut self, rule: &[u8], terms: Terms) -> Result<(), RuleError> {
        if rule.is_empty() {
            return Ok(());
        }
        match keyword(up_to_zero(rule), &mut Default::default()) {
            b"on" => self.enabled = true,
            b"off" => self.enabled = false,
            b"skip-sanitize-payload" => self.unchecked_payloads = true,
            b"sanitize-payload" => self.unchecked_payloads = false,
            b"nopass" => {
                self.open = true;
                self.passwords.clear();
            }
            b"resetpass" => {
                self.open = false;
                self.passwords.clear();
            }
            b"clearselectors" => self.selectors.clear(),
            b"reset" => *self = Self::new(terms),
            _ => match rule[0] {
                b'>' => {
                    self.passwords.add(&rule[1..]);
                    self.open = false;
                }
                b'#' => {
                    self.passwords.add_hex(&rule[1..])?;
                    self.open = false;
                }
                b'<' => self.passwords.remove(&rule[1..])?,
                b'!' => self.passwords.remove_hex(&rule[1..])?,
                b'(' if rule.ends_with(b")") => self.selectors.push(Selector::parse(rule, terms)?),
                _ => self.root.apply(rule, terms)?,
            },
        }
        Ok(())
    }

    /// Replaces all passwords with this one. An empty password means that none is needed.
    pub fn set_password(&mut self, password: &[u8]) {
        self.passwords.clear();
        self.open = password.is_empty();
        if !self.open {
            self.passwords.add(password);
        }
    }

    /// Whether the user is `on`.
    pub fn is_enabled(&self) -> bool {
        self.enabled
    }

    /// Whether the user is `on` and needs no password.
    #[inline]
    pub fn is_open(&self) -> bool {
        self.enabled && self.open
    }

    /// Whether it may log in with any password.
    pub fn needs_no_password(&self) -> bool {
        self.open
    }

    /// Whether the user may log in with this password. The password is always compared, so that timing reveals nothing.
    pub fn may_log_in(&self, password: &[u8]) -> bool {
        self.may_log_in_by_hash(&hash_of(password))
    }

    /// The same for the password with this hash.
    pub fn may_log_in_by_hash(&self, hash: &Hash) -> bool {
        let fits = self.passwords.fit(hash);
        self.enabled && (self.open || fits)
    }

    /// Whether the password with this hash is one of the user's, even if the user is off.
    pub fn has_password(&self, hash: &Hash) -> bool {
        self.passwords.fit(hash)
    }

    /// Whether every request is allowed.
    pub fn is_unlimited(&self) -> bool {
        self.selectors().any(Selector::is_unlimited)
    }

    /// Whether one of its rules limits its databases.
    pub fn is_confined(&self) -> bool {
        self.selectors().any(Selector::is_confined)
    }

    /// All selectors, the root selector first.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.selectors)
    }

    /// The root selector: the rules outside parentheses.
    pub fn root(&self) -> &Selector {
        &self.root
    }

    /// The selectors in parentheses.
    pub fn further_selectors(&self) -> &[Selector] {
        &self.selectors
    }

    /// Whether one selector allows a request. If none does, the denial is chosen as in Redis: a channel rather than a
    /// key, a key rather than the command, the command rather than a database, and among several the last argument.
    pub fn check(&self, request: &Request) -> Result<(), Denial> {
        let mut worst = Denial::Database(0);
        let weight = |denial: Denial| match denial {
            Denial::Database(at) => (0, at),
            Denial::Command | Denial::NoUser => (1, 0),
            Denial::UnknownKeys | Denial::ForeignKeys => (2, 0),
            Denial::Key(at) => (2, at),
            Denial::Channel(at) => (3, at),
        };
        for selector in self.selectors() {
            match selector.check(request) {
                Ok(()) => return Ok(()),
                Err(denial) if weight(denial) > weight(worst) => worst = denial,
                Err(_) => {}
            }
        }
        Err(worst)
    }

    /// Whether one selector allows a request and also reading every key: for keys that a request derives while it runs.
    pub fn may_read_all_keys(&self, request: &Request) -> bool {
        self.selectors().any(|selector| selector.check(request).is_ok() && selector.keys.allow_reading_all())
    }

    /// Whether the user may be told that this key has changed, by a keyspace event or by a broadcast invalidation.
    ///
    /// In Redis only the rights to channels and commands decide that. A user with a rule for databases must also have
    /// access to the key, since channels belong to no database.
    pub fn may_hear_of(&self, db: usize, key: &[u8]) -> bool {
        !self.is_confined()
            || self.selectors().any(|selector| selector.databases.allow(db) && selector.keys.include(key))
    }

    /// Whether one selector allows a channel, or a pattern of channels.
    pub fn may_subscribe(&self, name: &[u8], is_pattern: bool) -> bool {
        self.selectors().any(|selector| selector.channels.allow(name, is_pattern))
    }

    /// Whether every pattern of channels that `old` had is still there, or all channels are allowed.
    pub fn keeps_channels_of(&self, old: &Self) -> bool {
        let is_all = |user: &Self| user.selectors().any(|s| s.channels == Channels::All);
        let kept = |pattern: &[u8]| self.selectors().any(|s| s.channels.has(pattern));
        is_all(self) || (!is_all(old) && old.selectors().flat_map(|s| s.channels.patterns()).all(kept))
    }

    /// What `ACL GETUSER` calls flags.
    pub fn flags(&self) -> Vec<&'static str> {
        let mut flags = vec![if self.enabled { "on" } else { "off" }];
        flags.extend(self.open.then_some("nopass"));
        flags.push(if self.unchecked_payloads { "skip-sanitize-payload" } else { "sanitize-payload" });
        flags
    }

    /// The hashes of its passwords.
    pub fn password_hashes(&self) -> impl ExactSizeIterator<Item = String> {
        self.passwords.hashes()
    }

    /// The rules that recreate this user. Each selector is one rule.
    pub fn rules(&self) -> Vec<Vec<u8>> {
        let mut rules: Vec<Vec<u8>> = self.flags().into_iter().map(|flag| flag.as_bytes().to_vec()).collect();
        rules.extend(self.password_hashes().map(|hash| format!("#{hash}").into_bytes()));
        let describe = |selector: &Selector| {
            let mut text = Vec::new();
            selector.describe(&mut text);
            text
        };
        rules.extend(describe(&self.root).split(|b| *b == b' ').map(<[u8]>::to_vec));
        let selectors = self.selectors.iter().map(|s| [b"(", &quoted_where_needed(&describe(s))[..], b")"].concat());
        rules.extend(selectors);
        rules
    }

    /// These rules, separated by spaces.
    pub fn describe(&self) -> Vec<u8> {
        self.rules().join(&b' ')
    }
}

/// Quotes the words of a selector that a quote or a parenthesis would otherwise break when they are parsed again.
fn quoted_where_needed(selector: &[u8]) -> Vec<u8> {
    let mut text = Vec::with_capacity(selector.len());
    for (i, word) in selector.split(|b| *b == b' ').enumerate() {
        if i > 0 {
            text.push(b' ');
        }
        if word.ends_with(b")") || word.iter().any(|b| matches!(b, b'"' | b'\'')) {
            base::text::quote(word, &mut text);
        } else {
            text.extend_from_slice(word);
        }
    }
    text
}
