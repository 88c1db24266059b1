//! A selector: commands, databases, keys and channels that are allowed together.

use super::Denial;
use super::Request;
use super::channels::Channels;
use super::commands::CommandSet;
use super::databases::Databases;
use super::keys::Keys;
use super::rules::{RuleError, Terms, keyword};
use spec::error::up_to_zero;
use spec::{ChannelArgs, Flags};

/// Commands, databases, keys and channels that are allowed together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector {
    /// The commands.
    pub commands: CommandSet,
    /// The keys.
    pub keys: Keys,
    /// The channels.
    pub channels: Channels,
    /// The databases.
    pub databases: Databases,
}

impl Selector {
    /// A selector that allows nothing, except all channels if `acl-pubsub-default` says so.
    pub fn new(terms: Terms) -> Self {
        Self {
            commands: CommandSet::default(),
            keys: Keys::none(),
            channels: Channels::by_default(terms.all_channels),
            databases: Databases::All,
        }
    }

    /// Parses a parenthesized selector from a user's rules.
    pub fn parse(rule: &[u8], terms: Terms) -> Result<Self, RuleError> {
        let inner = rule.strip_prefix(b"(").and_then(|rule| rule.strip_suffix(b")")).ok_or(RuleError::Syntax)?;
        let mut selector = Self::new(terms);
        for word in resp::split_args(inner).map_err(|_| RuleError::Syntax)? {
            selector.apply(&word, terms)?;
        }
        Ok(selector)
    }

    /// Applies a rule.
    pub fn apply(&mut self, rule: &[u8], terms: Terms) -> Result<(), RuleError> {
        let word = up_to_zero(rule);
        match keyword(word, &mut Default::default()) {
            b"allkeys" | b"~*" => self.keys = Keys::All,
            b"resetkeys" => self.keys = Keys::none(),
            b"allchannels" | b"&*" => self.channels = Channels::All,
            b"resetchannels" => self.channels = Channels::by_default(false),
            b"alldbs" => self.databases = Databases::All,
            b"resetdbs" => self.databases = Databases::none(),
            b"allcommands" | b"+@all" => self.commands.set_all(true),
            b"nocommands" | b"-@all" => self.commands.set_all(false),
            _ => match word.first() {
                Some(b'~' | b'%') => self.keys.add(rule)?,
                Some(b'&') => self.channels.add(&rule[1..])?,
                Some(b'+' | b'-') => self.commands.apply(word, terms)?,
                _ => match word.split_at_checked(3) {
                    Some((name, list)) if name.eq_ignore_ascii_case(b"db=") => self.databases = Databases::parse(list)?,
                    Some(_) | None => return Err(RuleError::Syntax),
                },
            },
        }
        Ok(())
    }

    /// Whether it allows everything.
    pub fn is_unlimited(&self) -> bool {
        self.commands.is_all() && self.keys == Keys::All && self.channels == Channels::All && !self.is_confined()
    }

    /// Whether it has a rule that limits its databases.
    pub(crate) fn is_confined(&self) -> bool {
        !matches!(self.databases, Databases::All)
    }

    /// Whether it allows all that `other` allows.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        other.commands.is_empty()
            || self.commands.covers(&other.commands)
                && self.keys.covers(&other.keys)
                && self.channels.covers(&other.channels)
                && self.databases.covers(&other.databases)
    }

    /// Denies what `other` does not allow.
    pub(crate) fn intersect(&mut self, other: &Self) {
        self.commands.intersect(&other.commands);
        self.keys.intersect(&other.keys);
        self.channels.intersect(&other.channels);
        self.databases.intersect(&other.databases);
    }

    /// Checks a request, and returns the first thing that the selector denies.
    pub fn check(&self, request: &Request) -> Result<(), Denial> {
        let &Request { spec, args, keys, .. } = request;
        if self.is_confined() {
            self.databases.check(request)?;
        }
        if !spec.flags.has(Flags::NO_AUTH) && !self.commands.allow(spec, args) {
            return Err(Denial::Command);
        }
        if self.keys != Keys::All {
            let keys = keys.get(spec, args).map_err(|_| Denial::UnknownKeys)?;
            if let Some(key) = keys.iter().find(|key| !self.keys.allow(&args[key.at], **key)) {
                return Err(Denial::Key(key.at));
            }
            // Redis lets a user list keys that it may not access. That stays so for the rules that Redis has.
            if let Some(listing) = spec.lists_keys
                && self.is_confined()
                && !self.keys.include_matches_of(listing.pattern(args))
            {
                return Err(Denial::ForeignKeys);
            }
        }
        if self.channels != Channels::All
            && let Some(kind) = spec.channels
        {
            let (most, is_pattern) = match kind {
                ChannelArgs::First => (1, false),
                ChannelArgs::All => (usize::MAX, false),
                ChannelArgs::Patterns => (usize::MAX, true),
            };
            let mut channels = args.iter_from(1).take(most).enumerate();
            if let Some((i, _)) = channels.find(|(_, name)| !self.channels.allow(name, is_pattern)) {
                return Err(Denial::Channel(i + 1));
            }
        }
        Ok(())
    }

    /// Appends the rules that recreate this selector.
    pub fn describe(&self, text: &mut Vec<u8>) {
        if !self.keys.is_none() {
            self.keys.describe(text);
            text.push(b' ');
        }
        if self.channels != Channels::All {
            text.extend_from_slice(b"resetchannels ");
        }
        if self.channels != Channels::by_default(false) {
            self.channels.describe(text);
            text.push(b' ');
        }
        // Without a rule all databases are allowed, and Redis can read the text.
        if self.databases == Databases::none() {
            text.extend_from_slice(b"resetdbs ");
        } else if self.is_confined() {
            self.databases.describe(text);
            text.push(b' ');
        }
        self.commands.describe(text);
    }
}
