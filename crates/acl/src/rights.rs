//! What a change takes away from a user, and how the losses of two concurrent changes are combined.
//!
//! Patterns are compared as text, so `~a*` does not count as including `~ab`. An unclear case thus always
//! counts as a loss.

use super::passwords::{Hash, hex, parse_hash};
use super::selector::Selector;
use super::user::User;

/// Something that a change can take away from a user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right {
    /// Being `on`.
    Login,
    /// Logging in with any password.
    AnyPassword,
    /// Logging in with the password that has this hash.
    Password(Hash),
    /// Some commands, databases, keys or channels.
    Permissions,
}

impl Right {
    /// Its name, without spaces.
    pub fn word(&self) -> String {
        match self {
            Self::Login => "login".into(),
            Self::AnyPassword => "nopass".into(),
            Self::Password(hash) => format!("#{}", hex(hash)),
            Self::Permissions => "permissions".into(),
        }
    }

    /// The right with this name.
    pub fn parse(word: &[u8]) -> Option<Self> {
        if let Some(digits) = word.strip_prefix(b"#") {
            return parse_hash(digits).ok().map(Self::Password);
        }
        [Self::Login, Self::AnyPassword, Self::Permissions].into_iter().find(|right| right.word().as_bytes() == word)
    }

    fn is_about_passwords(&self) -> bool {
        matches!(self, Self::AnyPassword | Self::Password(_))
    }
}

impl User {
    /// The rights that this user has and `new` lacks.
    pub fn lost_in(&self, new: &Self) -> Vec<Right> {
        let mut lost = Vec::new();
        if self.enabled && !new.enabled {
            lost.push(Right::Login);
        }
        if self.open && !new.open {
            lost.push(Right::AnyPassword);
        }
        if !new.open {
            lost.extend(self.passwords.iter().filter(|hash| !new.passwords.fit(hash)).copied().map(Right::Password));
        }
        if !self.selectors().all(|old| new.includes(old)) {
            lost.push(Right::Permissions);
        }
        lost
    }

    /// Whether this user has every right of `other`.
    pub fn covers(&self, other: &Self) -> bool {
        other.lost_in(self).is_empty()
    }

    fn includes(&self, selector: &Selector) -> bool {
        self.selectors().any(|own| own.covers(selector))
    }

    /// Takes over the losses of a concurrent change, whose result is `other`. `own_lost` are the losses that `other` has missed.
    ///
    /// Where only `other` has lost something, its passwords or permissions replace this user's, so a rotated password stays usable.
    pub fn take_losses(&mut self, own_lost: &[Right], other: &Self, other_lost: &[Right]) {
        if other_lost.contains(&Right::Login) && !other.enabled {
            self.enabled = false;
        }
        if other_lost.iter().any(Right::is_about_passwords) {
            if own_lost.iter().any(Right::is_about_passwords) {
                self.open &= other.open;
                self.passwords.retain(|hash| !other_lost.contains(&Right::Password(*hash)));
            } else {
                (self.open, self.passwords) = (other.open, other.passwords.clone());
            }
        }
        if other_lost.contains(&Right::Permissions) {
            if own_lost.contains(&Right::Permissions) {
                self.root.intersect(&other.root);
                self.selectors.retain(|selector| other.includes(selector));
            } else {
                (self.root, self.selectors) = (other.root.clone(), other.selectors.clone());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hash_password;
    use crate::rules::Terms;

    fn after(user: &User, rules: &str) -> User {
        user.with(&rules.split(' ').map(str::as_bytes).collect::<Vec<_>>(), Terms::default()).unwrap()
    }

    fn user(rules: &str) -> User {
        after(&User::new(Terms::default()), rules)
    }

    #[test]
    fn a_change_loses_what_it_takes_away() {
        let old = user("on >a ~x ~y &c +@read +select|0 (~z +set)");
        for rules in [">b", "nopass", "~w", "allkeys", "allchannels", "+@all", "+select", "(~v +del)"] {
            assert_eq!(old.lost_in(&after(&old, rules)), [], "{rules}");
        }
        for rules in ["resetkeys ~x", "resetkeys %R~x ~y", "resetchannels", "-get", "-select", "clearselectors", "db=1"]
        {
            assert_eq!(old.lost_in(&after(&old, rules)), [Right::Permissions], "{rules}");
        }
        let lost = old.lost_in(&after(&old, "off resetpass >b"));
        assert_eq!(lost, [Right::Login, Right::Password(hash_password(b"a"))]);
        assert!(lost.iter().all(|right| Right::parse(right.word().as_bytes()) == Some(*right)));
        assert_eq!(user("nopass").lost_in(&user(">a")), [Right::AnyPassword]);
    }

    #[test]
    fn of_two_concurrent_changes_neither_gives_back_what_the_other_took() {
        let edits = [
            "off",
            "<a",
            "<b",
            "resetpass >c",
            "~w",
            "-get",
            "-config|set",
            "-select +select|0",
            "-@dangerous",
            "resetkeys %R~x",
            "resetkeys ~y",
            "resetchannels",
            "db=0,1",
            "db=1,2",
            "resetdbs",
            "clearselectors",
        ];
        let old = user("on >a >b ~x ~y &c +@all (~z +set)");
        for (one, other) in edits.iter().flat_map(|one| edits.map(|other| (one, other))) {
            let (first, second) = (after(&old, one), after(&old, other));
            let mut both = first.clone();
            both.take_losses(&old.lost_in(&first), &second, &old.lost_in(&second));
            for changed in [&first, &second] {
                let regained = both.lost_in(changed);
                assert!(old.lost_in(changed).iter().all(|right| !regained.contains(right)), "{one} and {other}");
            }
            let rules = both.rules();
            let again = user("reset").with(&rules.iter().map(Vec::as_slice).collect::<Vec<_>>(), Terms::default());
            assert!(again.is_ok_and(|again| again.covers(&both) && both.covers(&again)), "{one} and {other}");
        }
    }
}
