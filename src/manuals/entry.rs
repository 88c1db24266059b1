//! One option as the manuals describe it, whichever table it comes from. The reference page, the man pages and `--help OPTION` only lay
//! these out.

use options::values::unit_text;
use options::{Config, Form, Mark, OPTIONS, OptionSpec, Support};
use sentinel::{Changed, DIRECTIVES, Directive};

/// Whose options are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// `rekindle server`.
    Server,
    /// `rekindle sentinel`.
    Sentinel,
}

impl Role {
    /// Its subcommand.
    pub fn command(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Sentinel => "sentinel",
        }
    }

    /// The rows of the option table that its manuals list, sorted by name.
    pub fn options(self) -> Vec<&'static OptionSpec> {
        let mut options: Vec<_> =
            OPTIONS.iter().filter(|option| self == Self::Server || option.is(Mark::Sentinel)).collect();
        options.sort_by_key(|option| option.name);
        options
    }

    /// Its lines of a configuration file that are not in the option table.
    pub fn directives(self) -> Vec<Entry> {
        let other = OTHER_LINES.iter().filter(|line| self == Self::Server || line.0 != "rename-command");
        let other = other.map(|&(name, arguments, description)| Entry {
            name,
            aliases: &[],
            usage: format!("{name} {arguments}"),
            description,
            default: None,
            values: None,
            change: None,
            notes: Vec::new(),
        });
        let own = DIRECTIVES.iter().filter(|_| self == Self::Sentinel);
        own.map(Entry::of_directive).chain(other).collect()
    }

    /// All that its manuals describe.
    pub fn entries(self) -> Vec<Entry> {
        let mut entries = self.directives();
        entries.extend(self.options().into_iter().map(|option| Entry::of_option(option, self)));
        entries
    }
}

/// Lines that have no value for `CONFIG GET`: name, arguments, description.
const OTHER_LINES: [(&str, &str, &str); 3] = [
    ("include", "PATH", "Reads other files as if their lines stood here. PATH may have wildcards."),
    (
        "user",
        "NAME RULE ...",
        "Defines an ACL user, with the rules of `ACL SETUSER`. It cannot be combined with `aclfile`.",
    ),
    ("rename-command", "COMMAND NEW", "Gives a command another name for clients. An empty name removes it."),
];

/// What the manuals say about an option. Names and values in the texts stand in backticks.
pub struct Entry {
    pub name: &'static str,
    pub aliases: &'static [&'static str],
    /// Its name, or its whole line with placeholders.
    pub usage: String,
    pub description: &'static str,
    /// As a file has it, without quotes.
    pub default: Option<String>,
    /// The unit and the range.
    pub values: Option<String>,
    /// What changes it at run time; `None` where only a restart does.
    pub change: Option<&'static str>,
    /// Whole sentences.
    pub notes: Vec<String>,
}

impl Entry {
    pub fn of_option(option: &OptionSpec, role: Role) -> Self {
        let (defaults, change) = match role {
            Role::Server if option.is(Mark::Protected) => {
                (Config::default(), Some("`CONFIG SET`, if `enable-protected-configs` allows it"))
            }
            Role::Server => {
                (Config::default(), (option.mutability.is_live() && option.lacks().is_none()).then_some("`CONFIG SET`"))
            }
            // A sentinel has no `CONFIG` command.
            Role::Sentinel => (Config::of_sentinel(), (option.name == "loglevel").then_some("`SENTINEL CONFIG SET`")),
        };
        let mut notes = Vec::from_iter(option.is(Mark::Own).then(|| "Only in Rekindle.".to_owned()));
        if role == Role::Server && option.is(Mark::Shared) {
            notes.push("Shared by the group under `replicate-config`.".to_owned());
        }
        match option.support {
            Support::Works(_) => {}
            Support::NoEffect(why) => notes.push(format!("No effect in Rekindle: {}.", why.text())),
            Support::Lacks(missing) => notes.push(format!("Only the default is accepted: {}.", missing.reason())),
        }
        if option.mutability.is_hidden() && role == Role::Server {
            notes.push("`CONFIG GET` shows it only by its exact name.".into());
        }
        let lines = option.lines(&defaults, "");
        let default = lines.iter().map(|line| line.trim().trim_matches('"')).collect::<Vec<_>>().join(" ");
        Self {
            name: option.name,
            aliases: option.aliases,
            usage: option.name.into(),
            description: option.description,
            default: Some(default),
            values: Some(values(option)),
            change,
            notes,
        }
    }

    pub fn of_directive(directive: &Directive) -> Self {
        Self {
            name: directive.name,
            aliases: directive.aliases,
            usage: format!("sentinel {} {}", directive.name, directive.arguments),
            description: directive.description,
            default: directive.default.map(str::to_owned),
            values: directive.values.map(str::to_owned),
            change: match directive.changed {
                Changed::Monitor => Some("`SENTINEL MONITOR`, `SENTINEL REMOVE`, `SENTINEL SET NAME quorum`"),
                Changed::Set => Some("`SENTINEL SET`"),
                Changed::SetIfAllowed => Some("`SENTINEL SET`, with `deny-scripts-reconfig no`"),
                Changed::ConfigSet => Some("`SENTINEL CONFIG SET`"),
                Changed::AtStart => None,
                Changed::BySentinel => Some("the sentinel, which writes this line itself"),
            },
            notes: Vec::new(),
        }
    }

    /// All its names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> + use<> {
        std::iter::once(self.name).chain(self.aliases.iter().copied())
    }

    /// The description and the notes as one paragraph.
    pub fn text(&self) -> String {
        self.notes.iter().fold(self.description.to_owned(), |text, note| format!("{text} {note}"))
    }

    /// The short facts, each with its label.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let facts = [
            ("Default", self.default.as_ref().map(|default| format!("\"{default}\""))),
            ("Values", self.values.clone()),
            ("Changed by", Some(self.change.unwrap_or("a restart").to_owned())),
            ("Also called", (!self.aliases.is_empty()).then(|| self.aliases.join(", "))),
        ];
        facts.into_iter().filter_map(|(label, fact)| Some((label, fact?))).collect()
    }
}

/// An option's unit and range, or its choices.
fn values(option: &OptionSpec) -> String {
    let range = |min: i64, max: i64, text: fn(i64) -> String| match (min, max) {
        (i64::MIN, i64::MAX) => "any integer".to_owned(),
        (_, i64::MAX) => format!("{} or more", text(min)),
        _ => format!("{} to {}", text(min), text(max)),
    };
    let values = match option.form {
        Form::Choice => option.choices().iter().map(|word| format!("`{word}`")).collect::<Vec<_>>().join(", "),
        Form::Number(min, max) => range(min, max, number),
        Form::Bytes(min, max) => format!("bytes, {}", range(min, max, unit_text)),
        Form::Other(text) => text.to_owned(),
    };
    option.unit.map_or_else(|| values.clone(), |unit| format!("{unit}, {values}"))
}

/// The bounds of 32-bit integers are easier to recognize as powers.
fn number(n: i64) -> String {
    match n {
        -0x8000_0000 => "-2^31".into(),
        0x7fff_ffff => "2^31-1".into(),
        0xffff_ffff => "2^32-1".into(),
        _ => n.to_string(),
    }
}
