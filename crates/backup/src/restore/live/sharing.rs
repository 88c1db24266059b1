//! `--with-shared` for a running target: the users and options of the source as `ACL SETUSER` and `CONFIG SET`.
//!
//! Users that the source lacks stay, since the operator and the replicas may log in as one of them. For the same
//! reason, the users whose passwords an admin folder has keep their present passwords.

use super::rights;
use super::target::Target;
use crate::restore::error::live::LiveError;
use crate::restore::part::Extras;
use base::rights::Role;
use client::listing::Address;
use resp::Value;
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

/// Replaces the passwords in the arguments of an `ACL SETUSER` by those that the user has on the target, if it has any.
fn keep_passwords(target: &mut Target, address: &Address, words: &mut Words) -> Result<(), LiveError> {
    let user = target.ask(address, |link| link.session.run("acl|getuser", &[&words[0]]))?;
    let passwords = user.pairs().into_iter().find(|(field, _)| field.as_bytes() == Some(b"passwords"));
    let hashes = passwords.map_or(&[][..], |(_, hashes)| hashes.elements()).iter().filter_map(Value::as_bytes);
    let rules: Words = hashes.map(|hash| [b"#", hash].concat()).collect();
    if !rules.is_empty() {
        println!("The user {} keeps its present password", base::text::quoted(&words[0]));
        words.push(b"resetpass".to_vec());
        words.extend(rules);
    }
    Ok(())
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
        for (name, rules) in extras.shared_values(&Kind::User) {
            let rules = resp::split_args(rules).map_err(|_| LiveError::BadUser(name.into()))?;
            let mut words: Words = [name.to_vec(), b"reset".to_vec()].into_iter().chain(rules).collect();
            if has_admin_folder && Role::ALL.iter().any(|role| role.user().as_bytes() == name) {
                keep_passwords(target, &primaries[0], &mut words)?;
            }
            if local.split(|byte| *byte == b' ').any(|local| local == name) {
                println!("Leaving the user {} alone: it is local to the target", base::text::quoted(name));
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
