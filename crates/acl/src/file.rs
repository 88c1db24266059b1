//! The ACL file (`aclfile`): a line `user NAME RULE…` for each user, and comments.
//!
//! Words are literal: the format has no quoting. One bad line rejects the whole file.

use super::rules::{RulesError, Terms, is_user_name};
use super::user::User;
use super::users::Users;
use base::config_file::{Text, Words, with_comment};
use std::collections::{BTreeSet, HashSet};
use std::fmt;

/// An error in one line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LineError {
    /// The line number, from 1.
    pub line: usize,
    /// What is wrong with it.
    pub problem: Problem,
    /// A likely cause that is hard to see.
    pub hint: Option<&'static str>,
}

/// The kinds of error in a line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Problem {
    /// It does not begin with `user NAME`.
    NoUser,
    /// The user's name has characters that it may not have.
    BadName(String),
    /// There is a line for this user already.
    Duplicate(String),
    /// A rule is invalid.
    Rule(RulesError),
}

/// All errors in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileErrors {
    /// The file.
    pub name: String,
    /// The invalid lines; never empty.
    pub lines: Vec<LineError>,
}

/// As Redis reports it, in one line.
impl fmt::Display for FileErrors {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = &self.name;
        for LineError { line, problem, hint } in &self.lines {
            match problem {
                Problem::NoUser => {
                    write!(f, "{name}:{line} should start with user keyword followed by the username. ")?;
                }
                Problem::BadName(user) => {
                    write!(f, "{name}:{line}: username '{user}' contains invalid characters. ")?;
                }
                Problem::Duplicate(user) => write!(f, "WARNING: Duplicate user '{user}' found on line {line}. ")?,
                Problem::Rule(error) => write!(f, "{name}:{line}: {}", error.in_file())?,
            }
            if let Some(hint) = hint {
                write!(f, "{hint}. ")?;
            }
        }
        f.write_str("WARNING: ACL errors detected, no change to the previously active ACL rules was performed")
    }
}

impl std::error::Error for FileErrors {}

/// The users of a file. `default` is the default user where the file has none.
///
/// # Errors
/// Returns all invalid lines.
pub fn parse(name: &str, text: &[u8], default: User, terms: Terms) -> Result<Users, FileErrors> {
    let mut users = Users::new(default);
    let mut seen = HashSet::new();
    let mut errors = Vec::new();
    for line in Text::new(text).lines() {
        let Words { words, comment } = line.unquoted_words();
        if words.is_empty() {
            continue;
        }
        match parse_line(&words, &mut seen, terms) {
            Ok(user) => _ = users.set(&words[1], user),
            Err(problem) => errors.push(LineError { line: line.number, problem, hint: line.hint(comment) }),
        }
    }
    if errors.is_empty() { Ok(users) } else { Err(FileErrors { name: name.into(), lines: errors }) }
}

/// Whether a file has a line for this user.
pub fn defines(text: &[u8], user: &[u8]) -> bool {
    Text::new(text).lines().any(|line| user_words(&line.unquoted_words().words).is_some_and(|(name, _)| name == user))
}

/// The name and the rules in a line's words.
fn user_words(words: &[Vec<u8>]) -> Option<(&[u8], &[Vec<u8>])> {
    let [keyword, name, rules @ ..] = words else { return None };
    keyword.eq_ignore_ascii_case(b"user").then_some((name, rules))
}

fn parse_line(words: &[Vec<u8>], seen: &mut HashSet<Vec<u8>>, terms: Terms) -> Result<User, Problem> {
    let (name, rules) = user_words(words).ok_or(Problem::NoUser)?;
    let shown = || String::from_utf8_lossy(name).into_owned();
    if !is_user_name(name) {
        return Err(Problem::BadName(shown()));
    }
    if !seen.insert(name.to_vec()) {
        return Err(Problem::Duplicate(shown()));
    }
    let rules: Vec<&[u8]> = rules.iter().map(Vec::as_slice).collect();
    User::new(terms).with(&rules, terms).map_err(Problem::Rule)
}

/// A user's line in the file, without the newline.
pub fn line(name: &[u8], user: &User) -> Vec<u8> {
    [b"user ", name, b" ", &user.describe()].concat()
}

/// The file that holds these users, in the order of their names.
pub fn text(users: &Users) -> Vec<u8> {
    rewrite(b"", users)
}

/// The text with which `ACL SAVE` replaces `old`. In a file with comments, the comments and the users keep their positions.
pub fn rewrite(old: &[u8], users: &Users) -> Vec<u8> {
    let old = Text::new(old);
    let has_comments = old.lines().any(|old| !old.unquoted_words().comment.is_empty());
    let (mut lines, mut written) = (Vec::new(), BTreeSet::new());
    for old in old.lines().filter(|_| has_comments) {
        let Words { words, comment } = old.unquoted_words();
        if words.is_empty() {
            lines.push(old.bytes.to_vec());
        } else if let Some(id) = user_words(&words).and_then(|(name, _)| users.find(name))
            && written.insert(users.name(id))
        {
            lines.push(with_comment(line(users.name(id), users.get(id)), comment));
        }
    }
    lines.extend(users.iter().filter(|(name, _)| !written.contains(name)).map(|(name, user)| line(name, user)));
    old.with_lines(lines)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::DEFAULT_NAME;

    fn load(text: &str) -> Result<Users, String> {
        parse("users.acl", text.as_bytes(), User::all_powerful(), Terms::default()).map_err(|e| e.to_string())
    }

    #[test]
    fn what_is_written_is_read_back_the_same() {
        let file = "user a on >x ~a* %R~b* &c -@all +@read -get +select|0 (~d +set) (%W~e +del)\n\r\n\nuser default off\nuser b \n";
        let users = load(file).unwrap();
        let written = text(&users);
        assert_eq!(text(&load(std::str::from_utf8(&written).unwrap()).unwrap()), written);
        assert_eq!(users.iter().map(|(name, _)| name).collect::<Vec<_>>(), [&b"a"[..], b"b", DEFAULT_NAME]);
        assert!(!users.default_user().is_open());
        assert!(load("user a on").unwrap().default_user().is_open());
    }

    /// The texts are Redis 7.0's.
    #[test]
    fn every_wrong_line_is_named() {
        let no_change =
            "WARNING: ACL errors detected, no change to the previously active ACL rules was performed".to_owned();
        for (file, errors) in [
            ("port 1", "users.acl:1 should start with user keyword followed by the username. "),
            (
                "\nuser a\nuser a on\nuser b +nosuch",
                "WARNING: Duplicate user 'a' found on line 3. users.acl:4: Error in applying operation '+nosuch': Unknown command or category name in ACL. ",
            ),
            (
                "user a ~* ~b",
                "users.acl:1: Adding a pattern after the * pattern (or the 'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start with an empty list of patterns. ",
            ),
            ("user a (+get", "users.acl:1: Unmatched parenthesis in selector definition."),
            (
                "user a #12",
                "users.acl:1: The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters. ",
            ),
        ] {
            assert_eq!(load(file).unwrap_err(), errors.to_owned() + &no_change, "{file}");
        }
    }
}
