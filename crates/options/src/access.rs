//! Users in configuration files: `requirepass`, and lines `user NAME RULE…`.
//!
//! As in Redis, a line `user default …` overrides `requirepass`, in either order. `CONFIG REWRITE` keeps lines that are still
//! accurate, and writes none for a default user that `requirepass` fully describes.

use super::Config;
use super::file::{FileError, Place, Source};
use acl::rules::{RulesError, Terms, is_user_name};
use acl::{DEFAULT_NAME, User, Users};
use base::config_file::{Line, Words, with_comment};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

/// Why a `user` line is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserLineError {
    /// There are spaces in the name, or it is empty.
    Name,
    /// The user of this name has a line already.
    Duplicate(String),
    /// There is an ACL file as well (`aclfile`).
    BesideFile,
    /// A rule is invalid.
    Rule(RulesError),
}

/// Redis's error text.
impl fmt::Display for UserLineError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Name => f.write_str("Spaces not allowed in ACL usernames"),
            Self::Duplicate(name) => write!(
                f,
                "Error in user declaration '{name}': Duplicate user found. A user can only be defined once in config files"
            ),
            Self::BesideFile => f.write_str(
                "Configuring Redis with users defined in redis.conf and at the same setting an ACL file path is invalid. This setup is very likely to lead to configuration errors and security holes, please define either an ACL file or declare users directly in your redis.conf, but not both.",
            ),
            Self::Rule(error) => f.write_str(&error.in_line()),
        }
    }
}

/// A line `user NAME RULE…`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserLine {
    /// The line's location. Its text omits the rules, which may hold passwords.
    place: Place,
    name: Vec<u8>,
    rules: Vec<Vec<u8>>,
    /// The file with the user's password, if `group-secrets` implies the line.
    password_file: Option<String>,
}

/// Where a server reads a user at its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UserSource<'a> {
    /// The ACL file with this path.
    AclFile(&'a str),
    /// `group-secrets` implies the user's rights, and the file with this path has its password.
    PasswordFile(&'a str),
    /// A `user` line or `requirepass`. The text is the path of the file, or names another source of options.
    Options(&'a str),
}

impl UserLine {
    fn user(&self, config: &Config) -> Result<User, RulesError> {
        read(&self.rules, config)
    }
}

fn read(rules: &[Vec<u8>], config: &Config) -> Result<User, RulesError> {
    let rules: Vec<&[u8]> = rules.iter().map(|rule| &rule[..]).collect();
    User::new(config.terms()).with(&rules, config.terms())
}

impl Config {
    /// The settings that affect how ACL rules are parsed.
    pub fn terms(&self) -> Terms {
        Terms {
            sentinel: self.sentinel,
            all_channels: self.acl_pubsub_default == crate::values::AclPubsubDefault::AllChannels,
        }
    }

    /// Stores a `user` line. Its rules are validated at once, so that an error can name the line.
    pub(super) fn user_line(&mut self, name: &[u8], rules: &[&[u8]], place: &Place) -> Result<(), UserLineError> {
        let shown = String::from_utf8_lossy(name);
        if !is_user_name(name) {
            return Err(UserLineError::Name);
        }
        if self.user_lines.contains_key(name) {
            return Err(UserLineError::Duplicate(shown.into_owned()));
        }
        let place = Place { text: format!("user {shown} …"), ..place.clone() };
        let rules = rules.iter().map(|rule| rule.to_vec()).collect();
        let line = UserLine { place, name: name.to_vec(), rules, password_file: None };
        line.user(self).map_err(UserLineError::Rule)?;
        Arc::make_mut(&mut self.user_lines).insert(name.to_vec(), line);
        Ok(())
    }

    /// Adds a line that `group-secrets` implies, unless the operator has given one for this user.
    pub(super) fn imply_user(&mut self, name: &str, rules: &[&str], password_file: Option<String>) {
        if self.user_lines.contains_key(name.as_bytes()) {
            return;
        }
        let rules: Vec<&[u8]> = rules.iter().map(|rule| rule.as_bytes()).collect();
        let place = Place { source: Source::GroupSecrets, ..Place::default() };
        self.user_line(name.as_bytes(), &rules, &place).expect("an implied user is valid");
        Arc::make_mut(&mut self.user_lines)[name.as_bytes()].password_file = password_file;
    }

    /// Where the next start would read a user that the files define.
    pub fn source_of_user(&self, name: &[u8]) -> UserSource<'_> {
        let line = self.user_lines.get(name);
        if let Some(path) = line.and_then(|line| line.password_file.as_deref()) {
            return UserSource::PasswordFile(path);
        }
        if !self.aclfile.get().is_empty() {
            return UserSource::AclFile(self.aclfile.get());
        }
        let source = line.and_then(|line| self.other_source(line)).or(self.file.as_deref());
        UserSource::Options(source.unwrap_or("the command line"))
    }

    /// The default user as defined by `requirepass` alone.
    pub fn plain_default_user(&self) -> User {
        let mut user = User::all_powerful();
        user.set_password(self.requirepass.get().as_bytes());
        user
    }

    /// The users that the `user` lines define.
    ///
    /// # Errors
    /// Returns a line that proves invalid once all options are known, because of `acl-pubsub-default` or `aclfile`.
    pub fn users(&self) -> Result<Users, FileError> {
        let mut users = Users::new(self.plain_default_user());
        for line in self.user_lines.values() {
            let fail = |error: UserLineError| FileError { place: line.place.clone(), reason: error.to_string() };
            if !self.aclfile.get().is_empty() {
                return Err(fail(UserLineError::BesideFile));
            }
            let user = line.user(self).map_err(|error| fail(UserLineError::Rule(error)))?;
            users.set(&line.name, user);
        }
        Ok(users)
    }

    /// A changed user, and the source outside the rewritten file whose line would undo that change at the next start.
    pub fn user_overruled(&self, users: &Users) -> Option<(String, &str)> {
        let is_same = |line: &UserLine| {
            users.find(&line.name).is_some_and(|id| line.user(self).is_ok_and(|user| user == *users.get(id)))
        };
        let mut elsewhere = self.user_lines.values().filter_map(|line| Some((line, self.other_source(line)?)));
        let (line, source) = elsewhere.find(|(line, _)| !is_same(line))?;
        Some((String::from_utf8_lossy(&line.name).into_owned(), source))
    }

    /// The source of a line, unless that is the file being rewritten.
    fn other_source<'a>(&self, line: &'a UserLine) -> Option<&'a str> {
        match &line.place.source {
            Source::File(name) if Some(name) != self.file.as_ref() => Some(name),
            Source::File(_) | Source::Unnamed => None,
            Source::StandardInput => Some("the standard input"),
            Source::Environment(name) => Some(*name),
            Source::CommandLine => Some("the command line"),
            Source::GroupSecrets => Some("the folder of group-secrets"),
        }
    }
}

/// The `user` lines of a file that is being rewritten.
pub(super) struct Rewriting<'a> {
    config: &'a Config,
    users: &'a Users,
    done: BTreeSet<Vec<u8>>,
    /// Whether no line is to be written for a user.
    is_left_out: &'a dyn Fn(&[u8]) -> bool,
}

impl<'a> Rewriting<'a> {
    pub fn new(config: &'a Config, users: &'a Users) -> Self {
        Self { config, users, done: BTreeSet::new(), is_left_out: &|_| false }
    }

    pub fn without(self, is_left_out: &'a dyn Fn(&[u8]) -> bool) -> Self {
        Self { is_left_out, ..self }
    }

    /// The replacement for a line, or `None` if it is not a `user` line.
    pub fn line(&mut self, line: Line, split: &Words) -> Option<Option<Vec<u8>>> {
        let [word, name, rules @ ..] = &split.words[..] else { return None };
        if !word.eq_ignore_ascii_case(b"user") {
            return None;
        }
        let user = self.users.find(name).map(|id| self.users.get(id));
        let user = user.filter(|_| self.config.aclfile.get().is_empty() && self.done.insert(name.clone()));
        Some(user.and_then(|user| match read(rules, self.config) {
            _ if (self.is_left_out)(name) => Some(line.bytes.to_vec()),
            Ok(said) if said == *user => Some(line.bytes.to_vec()),
            Ok(_) | Err(_) => self.needed(name, user).map(|new| with_comment(new, split.comment)),
        }))
    }

    /// The lines that the file does not have yet.
    pub fn rest(self) -> Vec<String> {
        if !self.config.aclfile.get().is_empty() {
            return Vec::new();
        }
        let elsewhere =
            |name: &[u8]| self.config.user_lines.get(name).is_some_and(|line| self.config.other_source(line).is_some());
        let missing = self.users.iter().filter(|(name, _)| !self.done.contains(*name) && !elsewhere(name));
        missing.filter_map(|(name, user)| self.needed(name, user)).collect()
    }

    /// A user's line, unless `requirepass` fully describes the user.
    fn needed(&self, name: &[u8], user: &User) -> Option<String> {
        let plain = name == DEFAULT_NAME && *user == self.config.plain_default_user();
        (!plain && !(self.is_left_out)(name)).then(|| {
            let words = user.rules();
            let words = words.iter().map(|rule| word(rule));
            ["user".to_owned(), word(name)].into_iter().chain(words).collect::<Vec<_>>().join(" ")
        })
    }
}

/// A rule, quoted as needed for a line. A selector stays several words if the parser can join them again.
fn word(rule: &[u8]) -> String {
    let is_plain = |b: &u8| (b'!'..=b'~').contains(b) && !matches!(b, b'"' | b'\'' | b'\\');
    let is_selector = rule.first() == Some(&b'(');
    if !rule.is_empty() && rule.iter().all(|b| is_plain(b) || (is_selector && *b == b' ')) {
        String::from_utf8_lossy(rule).into_owned()
    } else {
        base::text::quoted(rule)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::rewritten;

    // `printf old | sha256sum`
    const OLD: &str = "#cba06b5736faf67e54b07b561eae94395e774c517a7d910a54369e1263ccfbd4";

    fn load(text: &str) -> Result<Config, String> {
        let mut config = Config::default();
        config.load(text.as_bytes(), &mut |_| Err(String::new())).map_err(|e| e.reason)?;
        config.reject_unsupported().map_err(|e| e.to_string())?;
        config.users().map_err(|e| e.reason)?;
        Ok(config)
    }

    /// Who can log in under each configuration, as checked against Redis 7.0.
    #[test]
    fn passwords_fit_as_in_redis() {
        for (text, open, right, wrong) in [
            ("requirepass new\n".to_owned(), false, &["new"][..], &["old", ""][..]),
            (format!("requirepass new\nuser default on {OLD} ~* &* +@all\n"), false, &["old"], &["new"]),
            (format!("user default on {OLD} ~* &* +@all\nrequirepass new\n"), false, &["old"], &["new"]),
            (format!("user default on sanitize-payload {OLD} ~* &* +@all\n"), false, &["old"], &["new"]),
            (format!("user default on {OLD} >a >b <a ALLKEYS allchannels +@all\n"), false, &["old", "b"], &["a"]),
            ("requirepass new\nuser default on nopass ~* &* +@all\n".into(), true, &["x"], &[]),
            ("user default on nopass sanitize-payload ~* &* +@all\n".into(), true, &["x"], &[]),
            ("user default on ~* &* +@all\n".into(), false, &[], &["", "x"]),
            ("user default off nopass\n".into(), false, &[], &["", "x"]),
            ("acl-pubsub-default allchannels\nuser default on >a ~* +@all\n".into(), false, &["a"], &["b"]),
        ] {
            let config = load(&text).unwrap();
            let users = config.users().unwrap();
            let user = users.default_user();
            assert_eq!(user.is_open(), open, "{text}");
            for (words, fits) in [(right, true), (wrong, false)] {
                assert!(words.iter().all(|word| user.may_log_in(word.as_bytes()) == fits), "{text}");
            }
            // A rewrite keeps the lines, and reading them back gives the same users.
            let written = rewritten(&text, &config, &users);
            assert_eq!(written, text);
        }
    }

    #[test]
    fn wrong_lines_are_refused_and_show_no_password() {
        for (text, reason) in [
            (
                "user a on\nuser a off\n",
                "Error in user declaration 'a': Duplicate user found. A user can only be defined once in config files",
            ),
            (
                "user a on #12\n",
                "Error in user declaration: The password hash must be exactly 64 characters and contain only lowercase hexadecimal characters",
            ),
            ("user a +nosuch\n", "Error in user declaration '+nosuch': Unknown command or category name in ACL"),
            ("user a (+get\n", "Error in user declaration '(+get': Unmatched parenthesis"),
            ("user \"a b\" on\n", "Spaces not allowed in ACL usernames"),
        ] {
            assert_eq!(load(text).unwrap_err(), reason, "{text}");
        }
        assert!(load("user a on\naclfile x\n").unwrap_err().contains("but not both"));
        let mut config = load("user a on >secret &b\n").unwrap();
        config.options.acl_pubsub_default = crate::values::AclPubsubDefault::AllChannels;
        let error = config.users().unwrap_err();
        assert!(error.to_string().contains(">>> 'user a …'") && !error.to_string().contains("secret"), "{error}");
    }

    #[test]
    fn lines_change_where_their_users_have_changed() {
        let text = "user a on nopass +get\nport 1\nuser b off\nuser c off\n";
        let config = load(text).unwrap();
        let mut users = config.users().unwrap();
        let terms = config.terms();
        let set = |users: &mut Users, name: &[u8], rules: &[&[u8]]| {
            let old = users.find(name).map_or(User::new(terms), |id| users.get(id).clone());
            users.set(name, old.with(rules, terms).unwrap());
        };
        assert_eq!(rewritten(text, &config, &users), text);
        set(&mut users, b"a", &[b"~x", b"(+set ~\"y\\x22\")", b"(+del ~z)"]);
        set(&mut users, b"d\"e", &[b"on"]);
        users.remove(b"b");
        let written = rewritten(text, &config, &users);
        let expected = concat!(
            r#"user a on nopass sanitize-payload ~x resetchannels -@all +get "(\"~y\\\"\" resetchannels -@all +set)" (~z resetchannels -@all +del)"#,
            "\nport 1\nuser c off\n# Generated by CONFIG REWRITE\n",
            r#"user "d\"e" on sanitize-payload resetchannels -@all"#,
            "\n"
        );
        assert_eq!(written, expected);
        let again = load(&written).unwrap().users().unwrap();
        assert!(again.iter().eq(users.iter()), "{again:?}");
    }

    #[test]
    fn users_of_other_files_are_left_there_unless_they_have_changed() {
        let mut config = Config { file: Some("main".into()), ..Config::default() };
        config.source = Source::File("main".into());
        let included = b"user a on\n".to_vec();
        config.load(b"include other\nuser b on\n", &mut |name| Ok(vec![(name.into(), included.clone())])).unwrap();
        let mut users = config.users().unwrap();
        assert_eq!(config.user_overruled(&users), None);
        assert_eq!(rewritten("include other\n", &config, &users).lines().filter(|l| l.contains("user a")).count(), 0);
        let changed = users.get(users.find(b"a").unwrap()).with(&[b"off"], config.terms()).unwrap();
        users.set(b"a", changed);
        assert_eq!(config.user_overruled(&users), Some(("a".into(), "other")));
    }
}
