//! The option `--zones` of `rekindle init` and `rekindle group add`.

use super::Error;
use crate::wording::list;
use base::machine::Machine;

/// The zone of each machine that the operator has named. It is empty without `--zones`.
#[derive(Clone, Debug, Default)]
pub struct Zones(Vec<(Machine, String)>);

impl Zones {
    /// Pairs the machines with the zones, in their order.
    pub fn of(machines: &[Machine], names: &[String]) -> Result<Self, Error> {
        if !names.is_empty() && names.len() != machines.len() {
            return Err(Error::ZoneCount { zones: names.len(), hosts: machines.len() });
        }
        if let Some(name) = names.iter().find(|name| name.is_empty() || !base::zone::is_plain(name)) {
            return Err(Error::BadZone(name.clone()));
        }
        Ok(Self(machines.iter().cloned().zip(names.iter().cloned()).collect()))
    }

    pub fn get(&self, machine: &Machine) -> Option<&str> {
        self.0.iter().find(|(own, _)| own == machine).map(|(_, zone)| zone.as_str())
    }

    /// The zones of some of the machines.
    pub fn among(&self, machines: &[Machine]) -> Self {
        Self(self.0.iter().filter(|(machine, _)| machines.contains(machine)).cloned().collect())
    }

    /// A warning if these are all machines of a group, and the loss of one zone would stop it.
    pub fn warning(&self) -> Option<String> {
        let voters = options::voters_for(self.0.len());
        self.0.iter().find_map(|(_, zone)| {
            let inside: Vec<&Machine> = self.0.iter().filter(|(_, own)| own == zone).map(|(at, _)| at).collect();
            (2 * (self.0.len() - inside.len()) < voters).then(|| {
                format!(
                    "the loss of the zone {zone} would stop the group: without {} it has no majority. Use three zones",
                    list(inside)
                )
            })
        })
    }
}
