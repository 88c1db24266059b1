//! A group's certificate authority, and the certificates of its machines.
//!
//! Unlike the tools, most client libraries check the host name, and Python 3.13 also demands the extensions of RFC 5280. So a certificate
//! names its hosts, and has key identifiers and key usages.

use super::error::{BadAuthority, Error};
use openssl::asn1::Asn1Time;
use openssl::bn::{BigNum, MsbOption};
use openssl::ec::{EcGroup, EcKey};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::nid::Nid;
use openssl::pkey::{PKey, Private};
use openssl::x509::extension::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, SubjectAlternativeName, SubjectKeyIdentifier,
};
use openssl::x509::{X509, X509Builder, X509Name, X509NameRef};
use std::net::IpAddr;
use std::time::SystemTime;

/// The shortest life of an authority. Replacing its certificate means changing every application.
const AUTHORITY_DAYS: u32 = 3650;
/// X.509's limit for a common name.
const COMMON_NAME_BYTES_MAX: usize = 64;

/// A private key.
pub struct Key(PKey<Private>);

/// An authority that signs the certificates of one group.
pub struct Authority {
    certificate: X509,
    key: Key,
}

fn days_from_now(days: i64) -> Result<Asn1Time, ErrorStack> {
    let now_s = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs() as i64);
    Asn1Time::from_unix(now_s + days * 86_400)
}

fn subject(organization: &str, common_name: &str) -> Result<X509Name, ErrorStack> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_text("O", organization)?;
    name.append_entry_by_text("CN", common_name.get(..COMMON_NAME_BYTES_MAX).unwrap_or(common_name))?;
    Ok(name.build())
}

/// The fields that all certificates have.
fn begin(subject: &X509NameRef, issuer: &X509NameRef, key: &Key, days: u32) -> Result<X509Builder, ErrorStack> {
    let mut serial = BigNum::new()?;
    serial.rand(127, MsbOption::ONE, false)?;
    let mut builder = X509::builder()?;
    builder.set_version(2)?;
    builder.set_serial_number(serial.to_asn1_integer()?.as_ref())?;
    builder.set_subject_name(subject)?;
    builder.set_issuer_name(issuer)?;
    // The clocks of the servers may be behind this machine's.
    builder.set_not_before(days_from_now(-1)?.as_ref())?;
    builder.set_not_after(days_from_now(days.into())?.as_ref())?;
    builder.set_pubkey(&key.0)?;
    builder.append_extension(SubjectKeyIdentifier::new().build(&builder.x509v3_context(None, None))?)?;
    Ok(builder)
}

fn self_signed(subject: &X509NameRef, key: &Key, days: u32) -> Result<X509, ErrorStack> {
    // The extra day lets the authority outlast a certificate that it signs a moment later.
    let mut builder = begin(subject, subject, key, AUTHORITY_DAYS.max(days + 1))?;
    builder.append_extension(BasicConstraints::new().critical().ca().pathlen(0).build()?)?;
    builder.append_extension(KeyUsage::new().critical().key_cert_sign().crl_sign().build()?)?;
    builder.sign(&key.0, MessageDigest::sha256())?;
    Ok(builder.build())
}

/// Whether these bytes are a certificate that is valid for at least so many more days.
pub fn lasts(pem: &[u8], days: u32) -> bool {
    matches!((X509::from_pem(pem), days_from_now(days.into())), (Ok(certificate), Ok(end)) if certificate.not_after() >= end)
}

impl Key {
    /// A new key on the curve P-256, which all TLS libraries support.
    pub fn generate() -> Result<Self, Error> {
        let key = EcGroup::from_curve_name(Nid::X9_62_PRIME256V1).and_then(|curve| EcKey::generate(&curve));
        Ok(Self(PKey::from_ec_key(key?)?))
    }

    /// Reads a key that has no passphrase.
    pub fn from_pem(pem: &[u8]) -> Option<Self> {
        PKey::private_key_from_pem_passphrase(pem, b"").ok().map(Self)
    }

    pub fn to_pem(&self) -> Result<Vec<u8>, Error> {
        Ok(self.0.private_key_to_pem_pkcs8()?)
    }
}

impl Authority {
    /// A new authority, which outlasts certificates of so many days.
    pub fn generate(group: &str, days: u32) -> Result<Self, Error> {
        let key = Key::generate()?;
        let certificate = subject("Rekindle authority", group).and_then(|name| self_signed(&name, &key, days));
        Ok(Self { certificate: certificate?, key })
    }

    /// Reads an authority.
    pub fn from_pem(certificate: &[u8], key: &[u8]) -> Result<Self, BadAuthority> {
        let certificate = X509::from_pem(certificate).map_err(|_| BadAuthority::Certificate)?;
        let key = Key::from_pem(key).ok_or(BadAuthority::Key)?;
        if !certificate.public_key().is_ok_and(|public| public.public_eq(&key.0)) {
            return Err(BadAuthority::Mismatch);
        }
        Ok(Self { certificate, key })
    }

    /// Gives the authority a new certificate. Its name and key stay, so the old and the new certificate accept the same machines.
    pub fn extend(&mut self, days: u32) -> Result<(), Error> {
        self.certificate = self_signed(self.certificate.subject_name(), &self.key, days)?;
        Ok(())
    }

    /// When the authority's certificate expires, as OpenSSL words it.
    pub fn expiry(&self) -> String {
        self.certificate.not_after().to_string()
    }

    pub fn certificate_pem(&self) -> Result<Vec<u8>, Error> {
        Ok(self.certificate.to_pem()?)
    }

    pub fn key(&self) -> &Key {
        &self.key
    }

    /// A certificate in PEM for a server that has these names or addresses. The server also shows it when it connects to another.
    pub fn issue(&self, key: &Key, hosts: &[&str], days: u32) -> Result<Vec<u8>, Error> {
        Ok(self.sign(key, hosts, days)?)
    }

    fn sign(&self, key: &Key, hosts: &[&str], days: u32) -> Result<Vec<u8>, ErrorStack> {
        let mut builder = begin(subject("Rekindle", hosts[0])?.as_ref(), self.certificate.subject_name(), key, days)?;
        let mut names = SubjectAlternativeName::new();
        for host in hosts {
            match host.parse::<IpAddr>() {
                Ok(_) => names.ip(host),
                Err(_) => names.dns(host.trim_end_matches('.')),
            };
        }
        let context = builder.x509v3_context(Some(&self.certificate), None);
        for extension in [
            BasicConstraints::new().critical().build()?,
            KeyUsage::new().critical().digital_signature().build()?,
            ExtendedKeyUsage::new().server_auth().client_auth().build()?,
            names.build(&context)?,
            AuthorityKeyIdentifier::new().keyid(true).build(&context)?,
        ] {
            builder.append_extension(extension)?;
        }
        builder.sign(&self.key.0, MessageDigest::sha256())?;
        builder.build().to_pem()
    }
}
