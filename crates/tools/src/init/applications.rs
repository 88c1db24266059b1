//! What the admin folder keeps of the applications, from which their own folders can be written again.
//!
//! ```text
//!   NAME.password        the newest password of an application, or of the proxies
//!   NAME.next-password   a new one, until the group has it and all folders are written
//!   NAME.database        the database in the URL of each application but the first
//! ```

use super::Error;
use super::files::{self, Entry};
use super::folders::{new_secret, secret_file};
use base::rights::Role;
use client::AdminFolder;
use std::fs;

const DATABASE_SUFFIX: &str = ".database";

/// An application, as its URL names it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Application {
    /// The name of its user and of its folder.
    pub name: String,
    pub database: usize,
}

impl Application {
    /// The application that `rekindle init` sets up.
    pub fn first() -> Self {
        Self { name: Role::App.user().into(), database: 0 }
    }

    pub fn is_first(&self) -> bool {
        self.name == Role::App.user()
    }

    /// The applications that `rekindle app` has added, in the order of their names.
    pub fn added_to(admin: &AdminFolder) -> Result<Vec<Self>, Error> {
        let unreadable = |error| Error::Io { verb: "read", path: admin.path().to_owned(), error };
        let mut added = Vec::new();
        for entry in fs::read_dir(admin.path()).map_err(unreadable)? {
            let file_name = entry.map_err(unreadable)?.file_name().to_string_lossy().into_owned();
            let Some(name) = file_name.strip_suffix(DATABASE_SUFFIX) else { continue };
            let database = admin.secret(&file_name)?.parse();
            let database = database.map_err(|_| Error::BadDatabase(admin.path().join(&file_name)))?;
            added.push(Self { name: name.to_owned(), database });
        }

        added.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(added)
    }

    /// Records the application, whose password the admin folder has already.
    pub fn record(&self, admin: &AdminFolder) -> Result<(), Error> {
        if self.is_first() {
            return Ok(());
        }
        Entry::public(&format!("{}{DATABASE_SUFFIX}", self.name), format!("{}\n", self.database))
            .write_into(admin.path())
    }

    /// Deletes the admin folder's files about the application.
    pub fn forget(&self, admin: &AdminFolder) -> Result<(), Error> {
        let passwords = PasswordFiles::of(admin, &self.name);
        let names = [format!("{}{DATABASE_SUFFIX}", self.name), passwords.next_file(), passwords.present_file()];
        names.iter().try_for_each(|name| files::remove(&admin.path().join(name)))
    }
}

/// The files with one user's passwords.
///
/// A new password is on the disk before the group hears of it, so an interrupted command continues with the same one. And
/// it replaces the present one only when the group has it, so no tool passes on a password that does not work.
pub struct PasswordFiles<'a> {
    admin: &'a AdminFolder,
    user: &'a str,
}

impl<'a> PasswordFiles<'a> {
    pub fn of(admin: &'a AdminFolder, user: &'a str) -> Self {
        Self { admin, user }
    }

    fn present_file(&self) -> String {
        format!("{}.password", self.user)
    }

    fn next_file(&self) -> String {
        format!("{}.next-password", self.user)
    }

    fn read(&self, name: &str) -> Result<Option<String>, Error> {
        if self.admin.path().join(name).exists() { Ok(Some(self.admin.secret(name)?)) } else { Ok(None) }
    }

    /// The password that the folders get.
    pub fn present(&self) -> Result<Option<String>, Error> {
        self.read(&self.present_file())
    }

    /// Like [`Self::present`], where a missing file is an error.
    pub fn required(&self) -> Result<String, Error> {
        Ok(self.admin.secret(&self.present_file())?)
    }

    /// The new password of a command that was interrupted.
    pub fn next(&self) -> Result<Option<String>, Error> {
        self.read(&self.next_file())
    }

    /// Makes and stores a new password, unless an interrupted command has left one.
    pub fn prepare_next(&self) -> Result<String, Error> {
        if let Some(password) = self.next()? {
            return Ok(password);
        }

        let password = new_secret()?;
        secret_file(&self.next_file(), &password).write_into(self.admin.path())?;
        Ok(password)
    }

    /// Makes this the present password, and has `pass_on` write it into the other files.
    pub fn adopt<T>(&self, password: &str, pass_on: impl FnOnce() -> Result<T, Error>) -> Result<T, Error> {
        secret_file(&self.present_file(), password).write_into(self.admin.path())?;
        let passed_on = pass_on()?;
        files::remove(&self.admin.path().join(self.next_file()))?;
        Ok(passed_on)
    }
}
