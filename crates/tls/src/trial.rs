//! Certificates to try things with: for `rekindle up --tls`, and for tests.
//!
//! They are as people have them who followed Redis's documentation: keys of RSA, an authority of one's own, and certificates of X.509
//! version 1 without any name of a host.

use crate::reason;
use openssl::asn1::Asn1Time;
use openssl::bn::BigNum;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::rsa::Rsa;
use openssl::symm::Cipher;
use openssl::x509::extension::{BasicConstraints, KeyUsage};
use openssl::x509::{X509, X509Name};
use std::ops::Range;
use std::time::SystemTime;

/// An authority that signs certificates.
pub struct Trial {
    certificate: X509,
    key: PKey<Private>,
    next_serial: u32,
}

/// A certificate and its key in PEM.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The certificate.
    pub certificate: Vec<u8>,
    /// The key.
    pub key: Vec<u8>,
}

fn name(common: &str) -> Result<X509Name, ErrorStack> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_text("O", "Rekindle trial")?;
    name.append_entry_by_text("CN", common)?;
    Ok(name.build())
}

fn new_key() -> Result<PKey<Private>, ErrorStack> {
    PKey::from_rsa(Rsa::generate(2048)?)
}

fn days_from_now(days: i64) -> Result<Asn1Time, ErrorStack> {
    let now_s = SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs() as i64);
    Asn1Time::from_unix(now_s + days * 86_400)
}

fn certificate(
    subject: &str,
    key: &PKey<Private>,
    serial: u32,
    days: Range<i64>,
    signer: Option<&Trial>,
) -> Result<X509, ErrorStack> {
    let mut certificate = X509::builder()?;
    certificate.set_subject_name(name(subject)?.as_ref())?;
    certificate.set_serial_number(BigNum::from_u32(serial)?.to_asn1_integer()?.as_ref())?;
    certificate.set_not_before(days_from_now(days.start)?.as_ref())?;
    certificate.set_not_after(days_from_now(days.end)?.as_ref())?;
    certificate.set_pubkey(key)?;
    match signer {
        Some(signer) => {
            certificate.set_issuer_name(signer.certificate.subject_name())?;
            certificate.sign(&signer.key, MessageDigest::sha256())?;
        }
        None => {
            certificate.set_version(2)?;
            certificate.set_issuer_name(name(subject)?.as_ref())?;
            certificate.append_extension(BasicConstraints::new().critical().ca().build()?)?;
            certificate.append_extension(KeyUsage::new().critical().key_cert_sign().crl_sign().build()?)?;
            certificate.sign(key, MessageDigest::sha256())?;
        }
    }
    Ok(certificate.build())
}

impl Trial {
    /// A new authority, good for ten years.
    ///
    /// # Errors
    /// OpenSSL has no randomness or memory.
    pub fn new() -> Result<Self, String> {
        Self::named("Certificate Authority")
    }

    /// These certificates have no key identifiers, so two authorities in one file need different names.
    pub(crate) fn named(name: &str) -> Result<Self, String> {
        let make = || {
            let key = new_key()?;
            Ok(Self { certificate: certificate(name, &key, 1, 0..3650, None)?, key, next_serial: 2 })
        };
        make().map_err(|error: ErrorStack| reason(&error))
    }

    /// The authority's own certificate in PEM.
    ///
    /// # Errors
    /// OpenSSL has no memory.
    pub fn authority(&self) -> Result<Vec<u8>, String> {
        self.certificate.to_pem().map_err(|error| reason(&error))
    }

    /// A certificate for this name, good for so many days. With a password the key is encrypted.
    ///
    /// # Errors
    /// OpenSSL has no randomness or memory.
    pub fn issue(&mut self, common_name: &str, days: u32, password: &str) -> Result<Issued, String> {
        self.issue_for(common_name, 0..i64::from(days), password)
    }

    /// The same for a certificate that is good between these days from now, which may be past.
    ///
    /// # Errors
    /// OpenSSL has no randomness or memory.
    pub fn issue_for(&mut self, common_name: &str, days: Range<i64>, password: &str) -> Result<Issued, String> {
        self.sign(common_name, days, password).map_err(|error| reason(&error))
    }

    fn sign(&mut self, common_name: &str, days: Range<i64>, password: &str) -> Result<Issued, ErrorStack> {
        let key = new_key()?;
        let certificate = certificate(common_name, &key, self.next_serial, days, Some(self))?;
        self.next_serial += 1;
        let key = match password {
            "" => key.private_key_to_pem_pkcs8()?,
            _ => key.private_key_to_pem_pkcs8_passphrase(Cipher::aes_128_cbc(), password.as_bytes())?,
        };
        Ok(Issued { certificate: certificate.to_pem()?, key })
    }
}
