//! TLS among servers that know one password, for a protocol that has no login of its own.
//!
//! A company's CA also signs for strangers, and a node cannot know the names of those that will join it. So all servers
//! derive the same key from the password, and accept only a peer that has this key. Authorities, names, purposes and
//! dates play no part. The derivation is a wire format: all releases must arrive at the same key.

use crate::priority::send_hints;
use crate::settings::{Acceptor, Connector, SettingsError, new_context};
use openssl::asn1::Asn1Time;
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey, Private};
use openssl::ssl::{SslContextBuilder, SslSessionCacheMode, SslVerifyMode, SslVersion};
use openssl::x509::{X509, X509Name};

const SUBJECT: &str = "Rekindle cluster bus";
/// Whoever connects sees the public key, and can test guesses against it. More rounds would stall the event loop.
const ROUNDS: usize = 10_000;

/// Both sides of the links among the servers that know a password.
pub struct Circle {
    /// The side that others connect to.
    pub acceptor: Acceptor,
    /// The side that connects to others.
    pub connector: Connector,
}

impl Circle {
    /// The circle of the group with this name.
    ///
    /// # Errors
    /// If OpenSSL lacks Ed25519 or TLS 1.3.
    pub fn new(group: &str, password: &str) -> Result<Self, SettingsError> {
        derive_key(group, password).and_then(|key| Self::with_key(&key)).map_err(|error| SettingsError::Rejected {
            option: "tls-cluster",
            value: "yes".into(),
            reason: crate::reason(&error),
        })
    }

    fn with_key(key: &PKey<Private>) -> Result<Self, ErrorStack> {
        let mut connecting = context(key)?;
        send_hints(&mut connecting)?;
        Ok(Self { acceptor: Acceptor(context(key)?.build()), connector: Connector::new(connecting.build()) })
    }
}

fn derive_key(group: &str, password: &str) -> Result<PKey<Private>, ErrorStack> {
    let salt = format!("{SUBJECT} {group}");
    let mut seed = [0; 32];
    openssl::pkcs5::pbkdf2_hmac(password.as_bytes(), salt.as_bytes(), ROUNDS, MessageDigest::sha256(), &mut seed)?;
    PKey::private_key_from_raw_bytes(&seed, Id::ED25519)
}

fn certificate(key: &PKey<Private>) -> Result<X509, ErrorStack> {
    let mut name = X509Name::builder()?;
    name.append_entry_by_text("CN", SUBJECT)?;
    let name = name.build();
    let date = Asn1Time::from_unix(0)?;

    let mut certificate = X509::builder()?;
    certificate.set_subject_name(&name)?;
    certificate.set_issuer_name(&name)?;
    certificate.set_not_before(&date)?;
    certificate.set_not_after(&date)?;
    certificate.set_pubkey(key)?;
    certificate.sign(key, MessageDigest::null())?;
    Ok(certificate.build())
}

fn context(key: &PKey<Private>) -> Result<SslContextBuilder, ErrorStack> {
    let certificate = certificate(key)?;
    let mut context = new_context()?;
    context.set_min_proto_version(Some(SslVersion::TLS1_3))?;
    context.set_certificate(&certificate)?;
    context.set_private_key(key)?;
    context.set_session_cache_mode(SslSessionCacheMode::OFF);
    context.set_num_tickets(0)?;

    // The handshake proves only that the peer has the key of the first certificate in its chain.
    let own = certificate.public_key()?.public_key_to_der()?;
    context.set_verify_callback(SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT, move |_, store| {
        let Some(first) = store.chain().and_then(|chain| chain.get(0)) else { return false };
        first.public_key().and_then(|key| key.public_key_to_der()).is_ok_and(|theirs| theirs == own)
    });
    Ok(context)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Ends;

    #[test]
    fn each_side_refuses_a_peer_without_the_password() {
        let own = Circle::new("shop", "secret").unwrap();
        for (group, password, is_member) in [("shop", "secret", true), ("shop", "x", false), ("mail", "secret", false)]
        {
            // The peer accepts anybody, and shows the circle's public certificate behind its own.
            let mut peer = context(&derive_key(group, password).unwrap()).unwrap();
            peer.set_verify_callback(SslVerifyMode::PEER, |_, _| true);
            peer.add_extra_chain_cert(own.acceptor.0.certificate().unwrap().to_owned()).unwrap();
            let peer = peer.build();

            let inbound = Ends { acceptor: &own.acceptor, connector: &Connector::new(peer.clone()) }.check();
            let outbound = Ends { acceptor: &Acceptor(peer), connector: &own.connector }.check();
            assert_eq!([inbound.is_ok(), outbound.is_ok()], [is_member; 2], "{group}, {password}");
        }
    }

    #[test]
    fn the_key_is_the_same_in_all_releases() {
        assert_eq!(derive_key("shop", "secret").unwrap().raw_private_key().unwrap()[..6], [17, 121, 86, 52, 185, 134]);
    }
}
