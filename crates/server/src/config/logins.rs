//! The credentials with which this process logs in to other servers. A password comes from its option, or from a file that is read each
//! time.

use crate::os::file_thread;
use crate::os::log::log;
use base::secret_file;
use options::Config;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Mutex, PoisonError};
use std::{fmt, io};

/// What the earlier reads of each password file have found, by its path.
static FILES: Mutex<BTreeMap<String, Findings>> = Mutex::new(BTreeMap::new());

#[derive(Default)]
struct Findings {
    password: Option<String>,
    /// The last failure that was logged. Cleared when a read succeeds.
    failure: Option<String>,
}

/// The arguments of `AUTH`.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Login {
    /// Empty for the default user.
    pub user: String,
    /// The password.
    pub password: String,
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Login").finish_non_exhaustive()
    }
}

impl Login {
    /// The words of the request that logs in.
    pub fn words(&self) -> Vec<&[u8]> {
        let user = (!self.user.is_empty()).then_some(self.user.as_bytes());
        [Some(&b"AUTH"[..]), user, Some(self.password.as_bytes())].into_iter().flatten().collect()
    }

    /// Appends the `AUTH` request to `out`.
    pub fn encode(&self, out: &mut Vec<u8>) {
        resp::encode_command(out, self.words().into_iter());
    }

    /// The `AUTH` request for an open connection that has logged in with `old`. A default user without a password accepts any password, but
    /// only if `AUTH` names the user. Naming it lets a group that has no password yet give its links one first.
    pub fn in_place_of(&self, old: &Option<Self>) -> Vec<u8> {
        let (mut words, mut request) = (self.words(), Vec::new());
        if old.is_none() && self.user.is_empty() {
            words.insert(1, acl::DEFAULT_NAME);
        }
        resp::encode_command(&mut request, words.into_iter());
        request
    }
}

/// How this server logs in to the others of its group: `masteruser`, with `masterauth` or `masterauth-file`.
pub fn login(config: &Config) -> Option<Login> {
    choose(config.primaryuser.get(), config.primaryauth.get(), config.primaryauth_file.get())
}

/// The login that open links must change to. `None` without a password file or shared users: links then keep their login, as in Redis.
pub fn login_to_renew(config: &Config) -> Option<Login> {
    if config.replicate_acl || !config.primaryauth_file.get().is_empty() { login(config) } else { None }
}

/// How this server logs in to sentinels: `sentinel-hint-user`, with `sentinel-hint-pass` or `sentinel-hint-pass-file`.
pub fn sentinel_login(config: &Config) -> Option<Login> {
    choose(config.sentinel_hint_user.get(), config.sentinel_hint_pass.get(), config.sentinel_hint_pass_file.get())
}

fn choose(user: &str, password: &str, path: &str) -> Option<Login> {
    let password = if path.is_empty() { password.to_owned() } else { password_in(path)? };
    (!password.is_empty()).then(|| Login { user: user.to_owned(), password })
}

/// The password in a file. While the file is unusable, as in the middle of an edit or on a hung disk, this returns the
/// last password that was read from it.
pub fn password_in(path: &str) -> Option<String> {
    let files = || FILES.lock().unwrap_or_else(PoisonError::into_inner);
    let was_read = files().contains_key(path);
    if was_read {
        let path = path.to_owned();
        file_thread::SECRETS.run(move || refresh(&path));
    } else {
        refresh(path);
    }

    files().get(path)?.password.clone()
}

fn refresh(path: &str) {
    let outcome = read_secret(path.as_ref());
    let mut files = FILES.lock().unwrap_or_else(PoisonError::into_inner);
    let known = files.entry(path.to_owned()).or_default();
    match outcome {
        Ok(password) => {
            if known.failure.take().is_some() {
                log!(Notice, "The password file {path} is usable again");
            }
            if known.password.as_ref().is_some_and(|old| *old != password) {
                log!(Notice, "The password file {path} has a new password");
            }
            known.password = Some(password);
        }
        Err(error) => {
            let failure = error.to_string();
            if known.failure.as_ref() != Some(&failure) {
                let effect =
                    if known.password.is_some() { "Its last password stays in use" } else { "No password is sent" };
                log!(Warning, "Can't use the password file {path}: {failure}. {effect}");
                known.failure = Some(failure);
            }
        }
    }
}

/// The password, token or hash in a file.
pub(super) fn read_secret(path: &Path) -> io::Result<String> {
    // One more byte shows a file that is too long.
    let bytes = datafiles::disk::read_regular(path, secret_file::BYTES_MAX as u64 + 1)?;
    secret_file::parse(&bytes).map_err(io::Error::other)
}
