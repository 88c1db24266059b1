//! `rekindle init --renew`: new certificates for the machines' existing keys, so that one file changes on each machine.

use super::Error;
use super::certificates;
use super::files::{self, Entry};
use super::folders::{self, ADMIN, APP_URL, ARCHIVER, Kit};
use crate::wording::{count, list, say};
use base::machine::files::{AUTHORITY, CERTIFICATE, KEY};
use client::AdminFolder;
use std::path::Path;

/// The admin folder of the named group: the one below the present folder, or else the one in `REKINDLE_GROUP`.
fn find(name: Option<&str>) -> Result<AdminFolder, Error> {
    let here = name.map(|name| Path::new(name).join(ADMIN));
    if let Some(path) = here.as_ref().filter(|path| path.exists()) {
        return Ok(AdminFolder::open(path)?);
    }
    let admin = AdminFolder::from_env()?.filter(|admin| name.is_none_or(|name| name == admin.name()));
    admin.ok_or(Error::NoGroup(here))
}

pub fn run(name: Option<&str>, address: Option<String>, days: u32) -> Result<(), Error> {
    let admin = find(name)?;
    let _lock = files::lock(admin.path());
    folders::check_writable(&admin)?;
    let (mut kit, root) = (Kit::read(&admin)?, folders::root_of(&admin));
    kit.group.address = address.clone().or(kit.group.address);
    let mut notes = Vec::new();
    if let Some(authority) = &mut kit.authority {
        // A machine's certificate is worthless after the authority's has expired.
        let old_expiry = (!certificates::lasts(&authority.certificate_pem()?, days)).then(|| authority.expiry());
        if old_expiry.is_some() {
            authority.extend(days)?;
        }
        let authority_file = Entry::public(AUTHORITY, authority.certificate_pem()?);
        let machines = &kit.group.machines;
        // No existing certificate lasts longer than the longest that `--days` allows, so all are replaced.
        let rekeyed = kit.write(machines, days, super::DAYS_MAX + 1)?;
        notes.push(format!("Wrote certificates for {}, valid for {}.", list(machines), count(days as usize, "day")));
        notes.push(format!(
            "Copy {} to each machine. The servers load it within a minute, without a restart.",
            root.join("HOST").join(CERTIFICATE).display()
        ));
        if !rekeyed.is_empty() {
            notes.push(format!("The key of {} was not here, so copy the new {KEY} too.", list(&rekeyed)));
        }
        if let Some(expiry) = old_expiry {
            let holders = [root.join(ARCHIVER), admin.path().to_owned()];
            holders.iter().filter(|folder| folder.exists()).try_for_each(|folder| authority_file.write_into(folder))?;
            notes.push(format!(
                "The authority's certificate ends on {expiry}, so it was renewed too. \
                 By then, give the new {AUTHORITY} to the machines, the applications, the archiver and Prometheus."
            ));
        }
    } else if address.is_none() {
        return Err(Error::NothingToRenew(admin.name().to_owned()));
    }
    if let Some(address) = &address {
        folders::record_address(&admin, &kit.group, address)?;
        notes.push(format!(
            "Applications connect through {address}. Their URL is in {} once the group is founded.",
            admin.path().join(APP_URL).display()
        ));
        notes.push(super::how_to_balance(admin.path(), &kit.group));
    }
    notes.iter().for_each(say);
    Ok(())
}
