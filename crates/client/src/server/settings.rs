//! The options that a server with `group` lists in `INFO group`.

use crate::Info;
use std::collections::BTreeMap;

/// More options than any release has.
const SETTINGS_MAX: usize = 1000;

/// The options of a server with `group`.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The listed options, by name. A compared option that is not listed has its default.
    pub listed: BTreeMap<String, Setting>,
    /// The server reads a `local.conf`.
    pub has_local_file: bool,
    /// Where the next start would fail to read its options.
    pub files_error: Option<String>,
}

/// One option. A placeholder stands for the value of a secret.
#[derive(Clone, Debug)]
pub struct Setting {
    /// The value in force.
    pub value: String,
    /// The value after a restart, if that is another one.
    pub next: Option<String>,
    /// The default, if all machines should have the same value.
    pub compared_default: Option<String>,
    /// How the option is changed.
    pub change: Change,
}

/// How an option is changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// `CONFIG SET` on the primary reaches all machines, and lasts.
    Shared,
    /// `CONFIG SET` changes one server until it restarts.
    Live,
    /// Only a start changes it.
    Restart,
}

impl Settings {
    pub(super) fn of(info: &Info) -> Option<Self> {
        let fields = info.numbered("group_option").take(SETTINGS_MAX);
        Some(Self {
            has_local_file: info.flag("group_has_local_file")?,
            listed: fields.map(|(_, field)| Setting::of(info, field)).collect(),
            files_error: info.text("group_files_error"),
        })
    }
}

impl Setting {
    fn of(info: &Info, field: &str) -> (String, Self) {
        let part = |name| format!("{:.1000}", info.part(field, name));
        let setting = Self {
            value: part("value"),
            next: (part("lasts") == "0").then(|| part("next")),
            compared_default: (part("is_compared") == "1").then(|| part("default")),
            change: match info.part(field, "change") {
                "shared" => Change::Shared,
                "live" => Change::Live,
                _ => Change::Restart,
            },
        };
        (part("name"), setting)
    }
}
