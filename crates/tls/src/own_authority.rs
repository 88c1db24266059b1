//! Tells an authority that `rekindle init` has made for one group from a company's, which also signs for strangers.

use openssl::nid::Nid;
use openssl::x509::X509Ref;

/// The organization in the name of a group's own authority.
pub const ORGANIZATION: &str = "Rekindle authority";

/// Whether this is the certificate of a group's own authority.
pub fn is_own(certificate: &X509Ref) -> bool {
    let mut organizations = certificate.issuer_name().entries_by_nid(Nid::ORGANIZATIONNAME);
    organizations.any(|entry| entry.data().as_slice() == ORGANIZATION.as_bytes())
}

/// Whether a file in PEM has only such authorities.
pub fn are_all_own(pem: &[u8]) -> bool {
    crate::settings::parse_certificates(pem).is_ok_and(|all| all.iter().all(|certificate| is_own(certificate)))
}
