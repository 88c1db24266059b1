//! What to do about a finding. Some steps depend on where the servers run, so a cure is worded only once that is known.
//!
//! This file has the words for machines, and `pods.rs` those for the Helm chart.

/// A cure, or a part of one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Cure {
    /// Words that hold in each place.
    Text(String),
    /// Two parts, one after the other.
    Joined(Box<Self>, Box<Self>),
    /// The command that restarts all servers, one at a time.
    Restart,
    /// The step that continues on this machine without a majority.
    Recover(String),
    /// The step that adds a machine, with this command.
    AddMachine(String),
    /// The command that sends these words to the primary.
    OnPrimary(String),
    /// The place for the operator's own options.
    LocalFile,
    /// The sentence that says how a server gets a new certificate.
    Renewal,
}

impl Cure {
    /// This cure, followed by another part.
    #[must_use]
    pub fn then(self, next: impl Into<Self>) -> Self {
        Self::Joined(Box::new(self), Box::new(next.into()))
    }

    pub(super) fn adds_machine(&self) -> bool {
        if let Self::Joined(first, second) = self {
            return first.adds_machine() || second.adds_machine();
        }
        matches!(self, Self::AddMachine(_))
    }

    /// The words for servers that run on machines.
    pub(super) fn on_machines(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Joined(first, second) => first.on_machines() + &second.on_machines(),
            Self::Restart => "rekindle group restart".into(),
            Self::Recover(machine) => format!("run rekindle group recover {machine}"),
            Self::AddMachine(command) => format!("run {command}"),
            Self::OnPrimary(words) => format!("rekindle cli {words}"),
            Self::LocalFile => "local.conf".into(),
            Self::Renewal => {
                "In a group from rekindle init, run rekindle init --renew, and copy the new server.crt to the machine."
                    .into()
            }
        }
    }
}

impl<T: AsRef<str>> From<T> for Cure {
    fn from(text: T) -> Self {
        Self::Text(text.as_ref().to_owned())
    }
}
