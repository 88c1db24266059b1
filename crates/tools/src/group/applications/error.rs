//! Why a command of `rekindle app` has not done its job.

use crate::group::decisions::error::Error as GroupError;
use crate::group::decisions::words::{cause, names};
use crate::init;
use base::text::as_line;
use client::Failure;
use client::listing::Address;

/// Why a command has not done its job. A `data` field is a part of the data in words, such as `database 3`.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    // Any command.
    #[error("{0}")]
    Group(#[from] GroupError),
    #[error("{0}")]
    Files(#[from] init::Error),
    #[error("the machines run different versions: {0}. Finish the upgrade first. Nothing was changed")]
    MixedVersions(String),
    #[error("the servers on {} are too old for rekindle app. Upgrade them first. Nothing was changed", names(.0))]
    OldServers(Vec<Address>),
    #[error(
        "a change of the user {0} would stay on one server, because replicate-acl is off or replicate-acl-local names \
         that user. Nothing was changed"
    )]
    NotShared(String),
    #[error("the group has no application '{}'. rekindle app list shows them", as_line(.0))]
    Unknown(String),
    #[error(
        "this admin directory does not have the newest password of {0}, so it may be an old copy. Use the present admin \
         directory, or make a new password: rekindle app rotate {0}"
    )]
    OldCopy(String),
    #[error("the proxies need the user name 'proxy', but the group has another user of that name. Rename that user")]
    ProxyNameTaken,
    #[error("cannot read or delete the keys: {}. Repeat the command", cause(.0, .1))]
    Keys(Address, Failure),

    // `add`
    #[error(
        "'{}' cannot be an application's name. A name has up to 64 lower-case letters, digits, - and _, and begins \
         with a letter or a digit",
        as_line(.0)
    )]
    BadName(String),
    #[error("the name {0} is one of the group's own, or that of a user who is no application. Choose another")]
    NameTaken(String),
    #[error("a prefix is plain text without spaces and without * ? [ ] \\, such as 'orders:'")]
    BadPrefix,
    #[error("the application {name} exists, and has {data}. To change that, remove it first, which keeps its keys")]
    Exists { name: String, data: String },
    #[error("app is the first application, which has all data. Give a confined application another name")]
    FirstIsUnconfined,
    #[error("with shards all keys are in database 0, so an application needs a prefix, such as --prefix '{0}:'")]
    NeedsPrefix(String),
    #[error("there is no database {wanted}. The last one is {last}")]
    NoSuchDatabase { wanted: usize, last: usize },
    #[error("each database belongs to an application, or has keys. Use --prefix '{0}:', or raise the option databases")]
    NoFreeDatabase(String),
    #[error("the application {other} has {data}, which overlaps. Only an application with --read-only may share data")]
    Overlap { other: String, data: String },
    #[error(
        "there are keys in {data} already{origin}. To give them to {name}, repeat the command with --adopt-data{or_else}"
    )]
    HasKeys { name: String, data: String, origin: String, or_else: String },
    #[error(
        "the application {reader} still reads {data}, which belonged to a removed application. Remove {reader} first, and \
         add it again if it should read the new one's data"
    )]
    LeftReader { reader: String, data: String },
    #[error("{0} does not have one database and one prefix. Give --database and --prefix instead of --of")]
    NoSinglePlace(String),

    // `rotate`
    #[error("a rotation of {0} was interrupted. Repeat rekindle app rotate {0} first")]
    Interrupted(String),
    #[error(
        "the old password of {name} is still in use by {users}. Nothing was changed.\n\
         {steps} If the old password has leaked, add --now to cut them off."
    )]
    InUse { name: String, users: String, steps: &'static str },
    #[error("nothing was changed")]
    Declined,

    // `remove`
    #[error("{0} has no data of its own, so --delete-data would delete that of others. Nothing was changed")]
    NoOwnData(String),
    #[error("the application {other} also writes to {data}, so it cannot be deleted. Nothing was changed")]
    SharedData { other: String, data: String },
    #[error("the login is removed, but another client keeps writing to {0}. Stop it, and repeat the command")]
    KeysReturn(String),
}
