//! The applications among the source's shared users.
//!
//! An application's password may have leaked since the backup, and the operator has then rotated it. So no restore
//! brings back the password of a group's application, or that of its proxies.

use super::part::Extras;
use base::rights::Role;
use client::AdminFolder;
use client::accounts::{self, Account, Place};
use sha2::{Digest, Sha256};
use shared::{Entry, Key, Kind, Record};

/// The source's users, as far as their entries are well-formed.
pub fn accounts_in(extras: &Extras) -> Vec<Account> {
    let account = |(name, rules): (&[u8], &[u8])| {
        let rules = resp::split_args(rules).ok()?.join(&b' ');
        Account::parse(&String::from_utf8_lossy(&[b"user ", name, b" ", &rules].concat()))
    };
    extras.shared_values(&Kind::User).filter_map(account).collect()
}

/// Whether `rekindle app` rotates this user's password.
pub fn is_rotated(account: &Account) -> bool {
    (account.is_application() || account.is_of_proxies()) && !account.is_removed()
}

/// A part of the restored keys that another application would get, with the names of its former and its present owner.
pub fn change_of_owner<'a>(
    former: &'a [Account],
    present: &'a [Account],
    restored: &Place,
) -> Option<(Place, &'a str, &'a str)> {
    let owners = former.iter().filter(|account| account.is_application() && !account.is_read_only());
    let mut places: Vec<(&str, Place)> =
        owners.flat_map(|owner| owner.places().into_iter().map(|place| (owner.name.as_str(), place))).collect();

    if !places.iter().any(|(_, place)| place.database == restored.database) {
        // The keys are those of the first application. It is not known whether any of them has a later one's prefix.
        let whole = Place::whole(restored.database);
        let heir = accounts::other_writer(present, Role::App.user(), &whole)?;
        return heir.places().contains(&whole).then_some((whole, Role::App.user(), &heir.name));
    }

    places.retain(|(_, place)| place.overlaps(restored));
    places.into_iter().find_map(|(owner, place)| {
        let heir = accounts::other_writer(present, owner, &place)?;
        Some((place, owner, heir.name.as_str()))
    })
}

/// The rules that give a user the password which the admin folder of `REKINDLE_GROUP` has for it, or else none. This
/// also tells the operator which of the two it is.
pub fn rules_for_password(name: &str) -> Vec<String> {
    let admin = AdminFolder::from_env().ok().flatten();
    // A user's name may be any text, and must not lead out of the folder.
    let password =
        if name.contains('/') { None } else { admin.and_then(|admin| admin.secret(&format!("{name}.password")).ok()) };

    let shown = base::text::quoted(name.as_bytes());
    let Some(password) = password else {
        println!("The user {shown} comes back without a password. rekindle app rotate gives it a new one");
        return vec!["resetpass".into()];
    };
    println!("The user {shown} gets the password that the admin directory has");
    let digits: String = Sha256::digest(password).iter().map(|byte| format!("{byte:02x}")).collect();
    vec!["resetpass".into(), format!("#{digits}")]
}

/// Replaces the old passwords in data that is going into a folder. Only a group's data has the user of the proxies.
pub fn replace_passwords(extras: &mut Extras) {
    let accounts = accounts_in(extras);
    if !accounts.iter().any(Account::is_of_proxies) {
        return;
    }

    let mut entries = Vec::new();
    for account in accounts.iter().filter(|account| is_rotated(account)) {
        let Some(entry) = extras.shared.get(&Key::new(Kind::User, account.name.as_bytes())) else { continue };
        let old = resp::split_args(entry.value.as_deref().unwrap_or_default()).unwrap_or_default();
        let kept = old.into_iter().filter(|rule| !rule.starts_with(b"#"));
        let rules = kept.chain(rules_for_password(&account.name).into_iter().map(String::into_bytes));
        let words: Vec<String> = rules.map(|rule| base::text::quoted(&rule)).collect();
        entries.push(Entry { value: Some(words.join(" ").as_bytes().into()), ..entry.clone() });
    }
    extras.shared.apply(Record { is_whole: false, entries });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restored_keys_never_pass_to_another_application() {
        let accounts = |users: &[&str]| -> Vec<Account> {
            users.iter().map(|user| Account::parse(&format!("user {user}")).unwrap()).collect()
        };
        let former = accounts(&["hr on #a ~* db=5 +@all", "mail on #a ~mail:* db=0 +@all", "same on #a ~* db=7 +@all"]);
        let present = accounts(&[
            "blog on #a ~* db=5 +@all",
            "post on #a ~mail:* db=0 +@all",
            "same on #a ~* db=7 +@all",
            "later on #a ~* db=6 +@all",
            "part on #a ~p:* db=8 +@all",
        ]);

        for (database, prefix, expected) in [
            (5, "", Some(("hr", "blog"))),
            (5, "salary", Some(("hr", "blog"))),
            (0, "", Some(("mail", "post"))),
            (0, "mail:1", Some(("mail", "post"))),
            (0, "session:", None),
            (6, "", Some(("app", "later"))),
            (7, "", None),
            (8, "", None),
            (9, "", None),
        ] {
            let change = change_of_owner(&former, &present, &Place { database, prefix: prefix.into() });
            assert_eq!(change.map(|(_, former, present)| (former, present)), expected, "{database} {prefix}");
        }
    }
}
