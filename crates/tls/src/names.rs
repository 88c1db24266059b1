//! Checks that a server's certificate is for the host that was dialled.
//!
//! A group's own authority signs only for its machines, so the chain is proof enough. A company's authority also signs
//! for other servers, which must not be able to pose as a member.

use crate::settings::{parse_certificates, server_name};
use openssl::error::ErrorStack;
use openssl::stack::Stack;
use openssl::x509::store::X509StoreBuilder;
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam, X509VerifyParamRef};
use openssl::x509::{X509, X509StoreContext};

/// Stands for a host that is empty or malformed, for which OpenSSL would check nothing. RFC 2606 reserves it.
const NO_NAME: &str = "invalid";

/// Makes a verification fail unless the certificate has this name or IP address.
///
/// # Errors
/// When OpenSSL has no memory.
pub fn require(demands: &mut X509VerifyParamRef, host: &str) -> Result<(), ErrorStack> {
    match host.parse() {
        Ok(address) => demands.set_ip(address),
        Err(_) => demands.set_host(server_name(host).unwrap_or(NO_NAME)),
    }
}

/// Whether the first certificate of a file in PEM is for this host, whoever has signed it.
pub fn is_for(pem: &[u8], host: &str) -> bool {
    let all = parse_certificates(pem).unwrap_or_default();
    all.first().is_some_and(|certificate| verify_alone(certificate, host).unwrap_or(false))
}

/// Verifies a certificate against itself, so that the rules for wildcards are those of a handshake.
fn verify_alone(certificate: &X509, host: &str) -> Result<bool, ErrorStack> {
    let mut demands = X509VerifyParam::new()?;
    demands.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::NO_CHECK_TIME)?;
    require(&mut demands, host)?;

    let mut store = X509StoreBuilder::new()?;
    store.set_param(&demands)?;
    store.add_cert(certificate.clone())?;

    let no_chain = Stack::new()?;
    X509StoreContext::new()?.init(&store.build(), certificate, &no_chain, |context| context.verify_cert())
}
