//! `--with-shared` for a running target: the users and options of the source as `ACL SETUSER` and `CONFIG SET`.
//!
//! Users that the source lacks stay, since the operator and the replicas may log in as one of them. For the same
//! reason, the users whose passwords an admin folder has keep their present passwords. So do a group's applications, and
//! one that has been removed stays removed.

use super::rights;
use super::target::Target;
use crate::restore::applications;
use crate::restore::arguments::Options;
use crate::restore::databases::KeyCounts;
use crate::restore::error::live::LiveError;
use crate::restore::part::Extras;
use base::rights::Role;
use base::text::{as_line, quoted};
use client::accounts::{Account, Place, WILDCARDS};
use client::listing::Address;
use shared::Kind;

type Words = Vec<Vec<u8>>;

#[derive(Debug, Default)]
pub struct SharedChanges {
    /// The arguments of one `CONFIG SET`.
    options: Words,
    /// The arguments of each `ACL SETUSER`.
    users: Vec<Words>,
    /// The arguments for the restore's own user, which they may deprive of its password or its rights.
    own_user: Option<Words>,
}

/// The value of an option, which is empty if the server has no such option.
fn option(target: &mut Target, address: &Address, name: &str) -> Result<Vec<u8>, LiveError> {
    let reply = target.ask(address, |link| link.session.run("config|get", &[name.as_bytes()]))?;
    Ok(reply.pairs().first().and_then(|(_, value)| value.as_bytes()).unwrap_or_default().to_vec())
}

/// The users of the target's first primary.
fn present_accounts(target: &mut Target) -> Result<Vec<Account>, LiveError> {
    let address = target.layout().primaries()[0].address.clone();
    Ok(Account::all_in(&target.ask(&address, |link| link.session.run("acl|list", &[]))?))
}

/// The rules that replace the passwords of one of a group's users. `None` if the user must stay as it is on the target.
fn rules_for_passwords(former: &Account, present: Option<&Account>) -> Option<Vec<String>> {
    let name = quoted(former.name.as_bytes());
    let is_rotated = applications::is_rotated(former);
    let is_of_admin_folder = Role::ALL.iter().any(|role| role.user() == former.name);
    match present {
        Some(present) if present.is_application() && present.is_removed() => {
            println!("Leaving the application {name} alone: it has been removed");
            None
        }
        Some(present) if present.is_application() && former.is_removed() => {
            println!("Leaving the application {name} alone: it has been added since");
            None
        }
        Some(present) if is_rotated || is_of_admin_folder && !present.hashes().is_empty() => {
            println!("The user {name} keeps its present password");
            let hashes = present.hashes().into_iter().map(|hash| format!("#{hash}"));
            Some(["resetpass".to_owned()].into_iter().chain(hashes).collect())
        }
        None if is_rotated => Some(applications::rules_for_password(&former.name)),
        Some(_) | None => Some(Vec::new()),
    }
}

/// Refuses to put one application's keys where another one writes now. `keys` are those to be restored.
pub fn check_owners(
    extras: &Extras,
    keys: &KeyCounts,
    target: &mut Target,
    options: &Options,
) -> Result<(), LiveError> {
    let former = applications::accounts_in(extras);
    let is_of_group = former.iter().any(Account::is_of_proxies);
    if !is_of_group && former.iter().all(|account| account.places().is_empty()) {
        return Ok(());
    }

    let mut present = present_accounts(target)?;
    if options.with_shared {
        // These get their former rights back.
        present.retain(|account| !former.iter().any(|own| own.name == account.name && !own.is_removed()));
    }

    let prefix = options.keys.as_deref().and_then(|pattern| pattern.split(WILDCARDS).next()).unwrap_or_default();
    let mut restored = keys.databases().map(|database| Place { database, prefix: prefix.to_owned() });
    match restored.find_map(|place| applications::change_of_owner(&former, &present, &place)) {
        Some((place, former, present)) => {
            let [former, present] = [former, present].map(|name| as_line(name).into_owned());
            Err(LiveError::OtherApplication { data: place.to_string(), former, present })
        }
        None => Ok(()),
    }
}

impl SharedChanges {
    /// # Errors
    /// If a change on one primary would not reach the other servers, which would then differ after a failover.
    pub fn plan(extras: &Extras, target: &mut Target, has_admin_folder: bool) -> Result<Self, LiveError> {
        let primaries: Vec<Address> =
            target.layout().primaries().iter().map(|primary| primary.address.clone()).collect();
        for (kind, switch) in [(Kind::User, "replicate-acl"), (Kind::Option, "replicate-config")] {
            if target.servers() > 1 && extras.shared_values(&kind).next().is_some() {
                for address in &primaries {
                    if option(target, address, switch)? != b"yes" {
                        return Err(LiveError::Lacks(
                            address.clone(),
                            format!("`{switch} yes`, which --with-shared needs"),
                        ));
                    }
                }
            }
        }
        let mut shared = Self::default();
        for (name, value) in extras.shared_values(&Kind::Option) {
            shared.options.extend([name.to_vec(), value.to_vec()]);
        }
        let local = option(target, &primaries[0], "replicate-acl-local")?;
        let former = applications::accounts_in(extras);
        let is_known_group = has_admin_folder || former.iter().any(Account::is_of_proxies);
        let present = match present_accounts(target) {
            // Outside a group, the restore's user need not have the right to list the users.
            Err(_) if !is_known_group || former.is_empty() => Vec::new(),
            listed => listed?,
        };
        let is_group = is_known_group || present.iter().any(Account::is_of_proxies);
        for (name, rules) in extras.shared_values(&Kind::User) {
            let rules = resp::split_args(rules).map_err(|_| LiveError::BadUser(name.into()))?;
            let mut words: Words = [name.to_vec(), b"reset".to_vec()].into_iter().chain(rules).collect();
            let is_meant = |account: &&Account| account.name.as_bytes() == name;
            if is_group && let Some(account) = former.iter().find(is_meant) {
                let Some(rules) = rules_for_passwords(account, present.iter().find(is_meant)) else { continue };
                words.extend(rules.into_iter().map(String::into_bytes));
            }
            if local.split(|byte| *byte == b' ').any(|local| local == name) {
                println!("Leaving the user {} alone: it is local to the target", quoted(name));
            } else if name == target.user().as_bytes() {
                shared.own_user = Some(words);
            } else {
                shared.users.push(words);
            }
        }
        // Neither probe is valid, so they change nothing.
        if !shared.options.is_empty() {
            rights::require(target, "config|set", &[b"no-such-option", b""])?;
        }
        if !shared.users.is_empty() || shared.own_user.is_some() {
            rights::require(target, "acl|setuser", &[b"default", b"no-such-rule"])?;
        }
        Ok(shared)
    }

    /// Sets all but the restore's own user.
    pub fn apply(&self, target: &mut Target) -> Result<(), LiveError> {
        if !self.options.is_empty() {
            send(target, "config|set", &self.options)?;
        }
        self.users.iter().try_for_each(|words| send(target, "acl|setuser", words))
    }

    /// Sets the restore's own user. This comes last, since it may lock the restore out.
    pub fn apply_own_user(&self, target: &mut Target) -> Result<(), LiveError> {
        let Some(words) = &self.own_user else { return Ok(()) };
        let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
        target.retry(|target| {
            let address = target.layout().primaries()[0].address.clone();
            target.ask(&address, |link| link.session.run("acl|setuser", &args).map(drop))
        })
    }
}

/// Any primary passes a change on to all servers.
fn send(target: &mut Target, command: &'static str, words: &Words) -> Result<(), LiveError> {
    let args: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    target.retry(|target| {
        let address = target.layout().primaries()[0].address.clone();
        target.change(&address, command, &args)
    })
}
