//! Who signs a group's certificates: its own CA, a company's CA whose key the operator has, or somebody else.
//!
//! ```text
//!   admin/ca.crt              the roots
//!   admin/intermediates.crt   the CAs between a root and the machines, if there are any
//!   admin/ca.key              the key of one of those CAs. Without it, the tools write requests
//! ```

use super::certificates::{Authority, Key, days_left};
use super::chains::{self, Client, Objection};
use super::error::{BadCertificate, Error};
use super::files::{self, Entry};
use super::key_type::KeyType;
use crate::wording::warn;
use base::machine::files::AUTHORITY;
use openssl::x509::X509;
use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

pub const AUTHORITY_KEY: &str = "ca.key";
const INTERMEDIATES: &str = "intermediates.crt";
/// The environment variable with the passphrase of an encrypted `ca.key`.
pub const PASSPHRASE: &str = "REKINDLE_CA_PASSPHRASE";

/// An authority whose key the operator has.
struct Signer {
    authority: Authority,
    key_path: PathBuf,
    /// The key as it was given, so that an encrypted one stays encrypted.
    key_file: Vec<u8>,
}

/// The CAs of a group.
pub struct Issuer {
    /// There is at least one.
    roots: Vec<X509>,
    intermediates: Vec<X509>,
    signer: Option<Signer>,
    /// The warnings that were printed. All machines have the same CAs, and each flaw is named once.
    warnings: RefCell<BTreeSet<String>>,
}

fn read_existing(path: &Path) -> Result<Vec<u8>, Error> {
    files::read(path)?.ok_or_else(|| Error::Missing(path.to_owned()))
}

impl Signer {
    fn read(path: &Path, certificates: &[X509]) -> Result<Self, Error> {
        let key_file = read_existing(path)?;
        let passphrase = std::env::var_os(PASSPHRASE).unwrap_or_default();
        let parse = |pem: &[u8]| Key::from_pem(pem, passphrase.as_encoded_bytes());

        let key = parse(&key_file).or_else(|| parse(&chains::tidy(&key_file)));
        let key = key.ok_or_else(|| Error::BadAuthorityKey(path.to_owned()))?;
        let authority = Authority::among(certificates, key).ok_or_else(|| Error::ForeignKey(path.to_owned()))?;
        Ok(Self { authority, key_path: path.to_owned(), key_file })
    }
}

impl Issuer {
    /// A new CA for this group alone.
    pub fn generate(group: &str, days: u32, key_type: KeyType) -> Result<Self, Error> {
        let authority = Authority::generate(group, days, key_type)?;
        let roots = vec![authority.certificate().clone()];
        let signer = Signer { key_path: AUTHORITY_KEY.into(), key_file: authority.key().to_pem()?, authority };
        Ok(Self { roots, intermediates: Vec::new(), signer: Some(signer), warnings: RefCell::default() })
    }

    /// Reads one or more files with certificates in any order, and perhaps the key of one certificate.
    pub fn read(paths: &[PathBuf], key: Option<&Path>) -> Result<Self, Error> {
        let mut all = Vec::new();
        for path in paths {
            all.extend(chains::parse(path, &read_existing(path)?)?);
        }

        let signer = key.map(|path| Signer::read(path, &all)).transpose()?;
        if let Some(signer) = &signer {
            // During a change of the CA the old root is here too, and the machines' directories must not keep it.
            all = chains::upwards(signer.authority.certificate(), &all);
        }

        let (roots, intermediates): (Vec<_>, Vec<_>) = all.into_iter().partition(chains::is_root);
        if roots.is_empty() {
            return Err(Error::BadCertificate(paths[0].clone(), BadCertificate::NoRoot));
        }
        Ok(Self { roots, intermediates, signer, warnings: RefCell::default() })
    }

    /// Reads the CAs of an admin folder.
    pub fn of_folder(admin: &Path) -> Result<Self, Error> {
        // A link that leads nowhere counts, so that a key on an unmounted disk is an error.
        let present = |name| Some(admin.join(name)).filter(|path| path.symlink_metadata().is_ok());
        let paths = Vec::from_iter([admin.join(AUTHORITY)].into_iter().chain(present(INTERMEDIATES)));
        Self::read(&paths, present(AUTHORITY_KEY).as_deref())
    }

    pub fn has_key(&self) -> bool {
        self.signer.is_some()
    }

    /// The file that servers and clients trust.
    pub fn roots_file(&self) -> Result<Entry, Error> {
        Ok(Entry::public(AUTHORITY, chains::to_pem(&self.roots)?))
    }

    /// The files that only the admin folder has.
    pub fn signing_files(&self) -> Result<Vec<Entry>, Error> {
        let mut entries = Vec::new();
        if !self.intermediates.is_empty() {
            entries.push(Entry::public(INTERMEDIATES, chains::to_pem(&self.intermediates)?));
        }
        if let Some(signer) = &self.signer {
            entries.push(Entry::secret(AUTHORITY_KEY, signer.key_file.clone()));
        }
        Ok(entries)
    }

    /// Makes these the CAs of an existing admin folder. Its roots stay trusted, because the servers still have their
    /// old certificates, and its key is set aside. Returns the new `ca.crt`, if a root is new.
    pub fn replace_in(&self, admin: &Path) -> Result<Option<Entry>, Error> {
        let path = admin.join(AUTHORITY);
        let old = chains::parse(&path, &read_existing(&path)?)?;
        let new = Vec::from_iter(self.roots.iter().filter(|root| !old.contains(root)).cloned());
        let all_roots = Entry::public(AUTHORITY, chains::to_pem(&[&new[..], &old].concat())?);
        all_roots.write_into(admin)?;

        let new_key = self.signer.as_ref().map(|signer| &signer.key_file);
        if files::read(&admin.join(AUTHORITY_KEY))?.is_some_and(|old_key| Some(&old_key) != new_key) {
            files::set_aside(admin, AUTHORITY_KEY)?;
        }
        self.signing_files()?.iter().try_for_each(|entry| entry.write_into(admin))?;

        Ok((!new.is_empty()).then_some(all_roots))
    }

    /// Extends a group's own CA if it would end within so many days. Returns when it would have ended.
    pub fn outlast(&mut self, days: u32) -> Result<Option<String>, Error> {
        let Some(Signer { authority, .. }) = &mut self.signer else { return Ok(None) };
        if !authority.is_own() || days_left(authority.certificate()) >= days {
            return Ok(None);
        }

        let expiry = authority.certificate().not_after().to_string();
        authority.extend(days)?;
        self.roots = vec![authority.certificate().clone()];
        Ok(Some(expiry))
    }

    /// For how many days a new certificate can be valid, if a company's CA ends before the `wanted` ones have passed.
    pub fn days_below(&self, wanted: u32) -> Option<u32> {
        if self.signer.as_ref()?.authority.is_own() {
            return None;
        }
        self.roots.iter().chain(&self.intermediates).map(days_left).min().filter(|days| *days < wanted)
    }

    /// The contents of a new `server.crt`, unless somebody else has to sign it.
    pub fn issue(&self, key: &Key, hosts: &[&str], days: u32) -> Result<Option<Vec<u8>>, Error> {
        let Some(Signer { authority, key_path, .. }) = &self.signer else { return Ok(None) };
        let days = self.days_below(days).unwrap_or(days).max(1);
        let certificate = authority.issue(key, hosts, days)?;
        if authority.is_own() {
            return Ok(Some(certificate.to_pem()?));
        }

        // A company's CA may have expired, be limited to other names, or be no CA at all.
        let refusal = |host, why| Error::CannotSign { key: key_path.clone(), host, why };
        self.complete(&certificate, hosts, &[], refusal).map(Some)
    }

    /// The contents of `server.crt`, from a file that somebody else has signed.
    pub fn accept(&self, path: &Path, key: &Key, hosts: &[&str]) -> Result<Vec<u8>, Error> {
        let bad = |why| Error::BadCertificate(path.to_owned(), why);
        let all = chains::parse(path, &read_existing(path)?)?;
        let own = all.iter().find(|certificate| key.fits(certificate)).ok_or_else(|| bad(BadCertificate::OtherKey))?;

        self.complete(own, hosts, &all, |host, why| bad(BadCertificate::Refused { host, why }))
    }

    /// Checks a certificate for each host, and appends its intermediates.
    fn complete(
        &self,
        certificate: &X509,
        hosts: &[&str],
        enclosed: &[X509],
        refusal: impl Fn(String, &'static str) -> Error,
    ) -> Result<Vec<u8>, Error> {
        let others = [enclosed, &self.intermediates].concat();
        let mut chain = Vec::new();
        for host in hosts {
            let verdict = chains::verify(certificate, host, &others, &self.roots, Client::Usual)?;
            chain = verdict.map_err(|objection| refusal((*host).to_owned(), objection.why))?;
        }

        if let Err(objection) = chains::verify(certificate, hosts[0], &others, &self.roots, Client::Strict)? {
            self.warn_of(&objection);
        }
        chains::to_pem(&chain)
    }

    /// A request for somebody else to sign. A flaw of the CAs is named now, before that work is done.
    pub fn request(&self, key: &Key, hosts: &[&str]) -> Result<Vec<u8>, Error> {
        for authority in self.roots.iter().chain(&self.intermediates) {
            if let Some(why) = chains::missing_extension(authority) {
                self.warn_of(&Objection { why, authority: Some(authority.clone()) });
            }
        }
        key.request(hosts)
    }

    /// Other clients accept the certificates, so this is no error.
    fn warn_of(&self, Objection { why, authority }: &Objection) {
        let flaw = match authority {
            Some(authority) => format!(
                "the CA '{}': {why}. Have its certificate issued again for the same key, with key identifiers, \
                 basicConstraints=critical,CA:TRUE and keyUsage=critical,keyCertSign, and name that one with --ca. \
                 docs/reference/groups.md has the commands",
                chains::name_of(authority)
            ),
            None => {
                format!("a machine's certificate: {why}. Have your CA sign it again with the extensions of RFC 5280")
            }
        };
        if self.warnings.borrow_mut().insert(flaw.clone()) {
            warn(format_args!("Python 3.13 and other strict clients will refuse {flaw}"));
        }
    }
}
