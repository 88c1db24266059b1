//! What the options `tls-*` say, and what OpenSSL makes of it.

use crate::expiry::Chain;
use crate::priority::{Priority, send_hints};
use crate::reason;
use openssl::asn1::{Asn1Time, Asn1TimeRef};
use openssl::dh::Dh;
use openssl::pkey::PKey;
use openssl::ssl::{
    Ssl, SslContext, SslContextBuilder, SslMethod, SslMode, SslOptions, SslSessionCacheMode, SslVerifyMode, SslVersion,
};
use openssl::x509::X509;
use std::fmt;
use std::io;
use std::ops::RangeInclusive;
use std::path::Path;

/// A certificate and its key, as files in PEM.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Identity {
    /// The certificate, followed by those of its chain.
    pub certificate: String,
    /// Its private key.
    pub key: String,
    /// What the key is encrypted with, if it is.
    pub password: String,
}

/// Whose certificates are accepted; empty where nothing is said.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authority {
    /// A file with certificates in PEM.
    pub file: String,
    /// A folder of such files, named by their hashes (`openssl rehash`).
    pub folder: String,
}

impl Authority {
    fn is_given(&self) -> bool {
        !self.file.is_empty() || !self.folder.is_empty()
    }
}

/// Whether clients have to show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Verify {
    /// They must.
    #[default]
    Required,
    /// One that is shown must be good.
    Optional,
    /// They are not asked for one.
    No,
}

/// Whether clients may go on with the keys of an earlier connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resumption {
    /// So many connections are remembered; 0: any number.
    pub sessions: i32,
    /// For so long, seconds.
    pub timeout_s: i64,
}

/// The versions of the protocol that may be spoken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Protocols([bool; 4]);

const VERSIONS: [(&str, SslVersion, SslOptions); 4] = [
    ("TLSv1", SslVersion::TLS1, SslOptions::NO_TLSV1),
    ("TLSv1.1", SslVersion::TLS1_1, SslOptions::NO_TLSV1_1),
    ("TLSv1.2", SslVersion::TLS1_2, SslOptions::NO_TLSV1_2),
    ("TLSv1.3", SslVersion::TLS1_3, SslOptions::NO_TLSV1_3),
];

/// 1.2 and 1.3.
impl Default for Protocols {
    fn default() -> Self {
        Self([false, false, true, true])
    }
}

impl Protocols {
    /// Reads names such as `TLSv1.2 TLSv1.3`, in any case. None at all stands for the default.
    ///
    /// # Errors
    /// A word that is no name of a version.
    pub fn parse(words: &str) -> Result<Self, SettingsError> {
        let mut versions = [false; 4];
        for word in words.split_ascii_whitespace() {
            let Some(at) = VERSIONS.iter().position(|(name, ..)| name.eq_ignore_ascii_case(word)) else {
                return Err(SettingsError::Rejected {
                    option: "tls-protocols",
                    value: words.into(),
                    reason: "use a combination of 'TLSv1', 'TLSv1.1', 'TLSv1.2' and 'TLSv1.3'".into(),
                });
            };
            versions[at] = true;
        }
        Ok(if versions == [false; 4] { Self::default() } else { Self(versions) })
    }

    fn apply(self, context: &mut SslContextBuilder) -> Result<(), openssl::error::ErrorStack> {
        let allowed =
            || VERSIONS.iter().zip(self.0).filter(|(_, allowed)| *allowed).map(|((_, version, _), _)| *version);
        // The system's own settings may be narrower than what is asked for here.
        context.set_min_proto_version(allowed().next())?;
        context.set_max_proto_version(allowed().next_back())?;
        for ((_, _, without), allowed) in VERSIONS.iter().zip(self.0) {
            if !allowed {
                context.set_options(*without);
            }
        }
        Ok(())
    }
}

/// What the options `tls-*` say.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// `tls-cert-file`, `tls-key-file`, `tls-key-file-pass`.
    pub identity: Identity,
    /// `tls-client-cert-file`, `tls-client-key-file`, `tls-client-key-file-pass`: what we show where we connect to others. Without a
    /// certificate that is the same.
    pub client_identity: Identity,
    /// `tls-ca-cert-file`, `tls-ca-cert-dir`.
    pub authority: Authority,
    /// `tls-auth-clients`.
    pub verify: Verify,
    /// `tls-protocols`.
    pub protocols: Protocols,
    /// `tls-ciphers`: those up to TLS 1.2, in OpenSSL's words. Empty: OpenSSL's choice.
    pub ciphers: String,
    /// `tls-ciphersuites`: those of TLS 1.3.
    pub ciphersuites: String,
    /// `tls-groups`: those of the key exchange. Empty: OpenSSL's choice.
    pub groups: String,
    /// `tls-prefer-server-ciphers`.
    pub prefer_own_ciphers: bool,
    /// `tls-dh-params-file`.
    pub dh_params: String,
    /// `tls-session-caching`, `-cache-size`, `-cache-timeout`; `None`: off.
    pub resumption: Option<Resumption>,
}

/// Why settings cannot be used.
#[derive(Debug)]
pub enum SettingsError {
    /// An option that is needed says nothing.
    Missing(&'static str),
    /// A file cannot be read.
    Unreadable {
        /// The option that names it.
        option: &'static str,
        /// Its path.
        path: String,
        /// Why.
        error: io::Error,
    },
    /// OpenSSL does not take a value, or the content of the file that it names.
    Rejected {
        /// The option.
        option: &'static str,
        /// Its value.
        value: String,
        /// Why.
        reason: String,
    },
}

impl fmt::Display for SettingsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Missing("tls-ca-cert-file") => f.write_str(
                "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, tls-replication or tls-auth-clients are enabled!",
            ),
            Self::Missing(option) => write!(f, "No {option} configured!"),
            Self::Unreadable { option, path, error } => write!(f, "{option}: can't read {path}: {error}"),
            Self::Rejected { option, value, reason } => write!(f, "{option} {value}: {reason}"),
        }
    }
}

impl std::error::Error for SettingsError {}

/// What is told of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    /// Its number, in hexadecimal digits.
    pub serial: String,
    /// Until when it is good, seconds since 1970.
    pub expires_s: i64,
    /// For how many seconds it is good in all.
    pub lifetime_s: u64,
}

impl Certificate {
    fn read(certificate: &X509) -> Option<Self> {
        let serial = certificate.serial_number().to_bn().ok()?.to_hex_str().ok()?.to_string();
        let expires_s = unix_s(certificate.not_after())?;
        let lifetime_s = u64::try_from(expires_s - unix_s(certificate.not_before())?).unwrap_or(0);
        Some(Self { serial, expires_s, lifetime_s })
    }
}

pub(crate) fn unix_s(time: &Asn1TimeRef) -> Option<i64> {
    let since_1970 = Asn1Time::from_unix(0).ok()?.diff(time).ok()?;
    Some(i64::from(since_1970.days) * 86_400 + i64::from(since_1970.secs))
}

/// When peers accept the certificates of one file: any of an authority's, or the first one of a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Validity {
    option: &'static str,
    path: String,
    /// Seconds since 1970.
    periods: Vec<RangeInclusive<i64>>,
}

impl Validity {
    /// The option that names the file.
    pub fn option(&self) -> &'static str {
        self.option
    }

    /// Checks that peers accept the file at this time, in seconds since 1970.
    ///
    /// # Errors
    /// If its certificates have expired, or are not valid yet.
    pub fn check(&self, now_s: i64) -> Result<(), SettingsError> {
        if self.periods.iter().any(|period| period.contains(&now_s)) {
            return Ok(());
        }
        let is_early = self.periods.iter().any(|period| now_s < *period.start());
        let reason = if is_early { "the certificate is not valid yet" } else { "the certificate has expired" };
        Err(SettingsError::Rejected { option: self.option, value: self.path.clone(), reason: reason.into() })
    }
}

/// Takes connections in. Cheap to clone.
#[derive(Clone)]
pub struct Acceptor(pub(crate) SslContext);

impl Acceptor {
    /// Whether clients must show a certificate.
    pub fn requires_certificate(&self) -> bool {
        self.0.verify_mode().contains(SslVerifyMode::FAIL_IF_NO_PEER_CERT)
    }

    /// A session for a library that does its own I/O. It verifies a certificate that the client shows, but admits a client that shows
    /// none: the caller decides what such a client may do.
    ///
    /// # Errors
    /// When OpenSSL has no memory.
    pub fn lenient_session(&self) -> io::Result<Ssl> {
        let mut session = Ssl::new(&self.0)?;
        session.set_verify(self.0.verify_mode() - SslVerifyMode::FAIL_IF_NO_PEER_CERT);
        Ok(session)
    }
}

/// Makes connections. Cheap to clone.
#[derive(Clone)]
pub struct Connector {
    pub(crate) context: SslContext,
    /// The name or address that is dialled.
    host: String,
    checks_names: bool,
    priority: Priority,
}

impl Connector {
    pub(crate) fn new(context: SslContext) -> Self {
        Self { context, host: String::new(), checks_names: false, priority: Priority::Group }
    }

    /// The same for connections to `host`. A proxy or a server with several certificates chooses by this name.
    #[must_use]
    pub fn for_host(self, host: &str) -> Self {
        Self { host: host.to_owned(), ..self }
    }

    /// The same, but a server's certificate must be for the host of [`Self::for_host`].
    #[must_use]
    pub fn checking_names(self) -> Self {
        Self { checks_names: true, ..self }
    }

    /// Whether a server's certificate must be for its host.
    pub fn checks_names(&self) -> bool {
        self.checks_names
    }

    /// The same for connections of another class than [`Priority::Group`].
    #[must_use]
    pub fn with_priority(self, priority: Priority) -> Self {
        Self { priority, ..self }
    }

    /// The class of its connections, at both ends.
    pub fn priority(&self) -> Priority {
        self.priority
    }

    pub(crate) fn session(&self) -> Result<Ssl, openssl::error::ErrorStack> {
        let mut ssl = Ssl::new(&self.context)?;
        self.priority.announce(&mut ssl);
        if let Some(name) = server_name(&self.host) {
            ssl.set_hostname(name)?;
        }
        if self.checks_names {
            crate::names::require(ssl.param_mut(), &self.host)?;
        }
        Ok(ssl)
    }
}

/// `host` as SNI carries it: without a final dot, and never an IP address (RFC 6066, section 3).
pub fn server_name(host: &str) -> Option<&str> {
    let name = host.strip_suffix('.').unwrap_or(host);
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    let is_address = name.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    (is_name && !is_address && name.len() <= 255).then_some(name)
}

impl Settings {
    /// Reads all files and makes what takes connections in.
    ///
    /// # Errors
    /// The first option that cannot be used.
    pub fn acceptor(&self) -> Result<Acceptor, SettingsError> {
        self.check_files(self.verify != Verify::No)?;
        let mut context = self.context()?;
        load_identity(&mut context, &self.identity, ["tls-cert-file", "tls-key-file"])?;
        context.set_verify(match self.verify {
            Verify::Required => SslVerifyMode::PEER | SslVerifyMode::FAIL_IF_NO_PEER_CERT,
            Verify::Optional => SslVerifyMode::PEER,
            Verify::No => SslVerifyMode::NONE,
        });
        if self.prefer_own_ciphers {
            context.set_options(SslOptions::CIPHER_SERVER_PREFERENCE);
        }
        if self.dh_params.is_empty() {
            use_builtin_dh_params(&mut context);
        } else {
            let option = "tls-dh-params-file";
            let pem = read(option, &self.dh_params)?;
            let dh = Dh::params_from_pem(&pem).and_then(|dh| context.set_tmp_dh(&dh));
            dh.map_err(|error| rejected(option, &self.dh_params, &error))?;
        }
        match self.resumption {
            Some(Resumption { sessions, timeout_s }) => {
                context.set_session_cache_mode(SslSessionCacheMode::SERVER);
                context.set_session_cache_size(sessions);
                set_session_timeout(&mut context, timeout_s);
                context.set_session_id_context(b"redis").expect("it is short");
            }
            None => {
                context.set_session_cache_mode(SslSessionCacheMode::OFF);
                context.set_options(SslOptions::NO_TICKET);
            }
        }
        Ok(Acceptor(context.build()))
    }

    /// Reads all files and makes what connects to others.
    ///
    /// # Errors
    /// The first option that cannot be used.
    pub fn connector(&self) -> Result<Connector, SettingsError> {
        self.check_files(true)?;
        let mut context = self.context()?;
        if self.client_identity.certificate.is_empty() {
            load_identity(&mut context, &self.identity, ["tls-cert-file", "tls-key-file"])?;
        } else {
            load_identity(&mut context, &self.client_identity, ["tls-client-cert-file", "tls-client-key-file"])?;
        }
        context.set_verify(SslVerifyMode::PEER);
        send_hints(&mut context).map_err(|error| rejected("tls-replication", "yes", &error))?;
        Ok(Connector::new(context.build()))
    }

    /// Like [`Settings::connector`], but the connections show a certificate only if one is given.
    ///
    /// # Errors
    /// If a file is missing or unusable.
    pub fn proxy_connector(&self) -> Result<Connector, SettingsError> {
        if !self.identity.certificate.is_empty() {
            return self.connector();
        }
        if !self.authority.is_given() {
            return Err(SettingsError::Missing("tls-ca-cert-file"));
        }

        let mut context = self.context()?;
        context.set_verify(SslVerifyMode::PEER);
        Ok(Connector::new(context.build()))
    }

    /// Whether they trust only authorities that `rekindle init` has made.
    pub fn has_own_authority(&self) -> bool {
        let Authority { file, folder } = &self.authority;
        folder.is_empty() && std::fs::read(file).is_ok_and(|pem| crate::own_authority::are_all_own(&pem))
    }

    /// Whether the server's certificate is for this host.
    pub fn is_certified_for(&self, host: &str) -> bool {
        std::fs::read(&self.identity.certificate).is_ok_and(|pem| crate::names::is_for(&pem, host))
    }

    /// All files that they name.
    pub fn files(&self) -> Vec<&str> {
        let Self { identity, client_identity, authority, dh_params, .. } = self;
        let identities = [identity, client_identity].into_iter().flat_map(|i| [&i.certificate, &i.key]);
        let files = identities.chain([&authority.file, &authority.folder, dh_params]);
        files.map(String::as_str).filter(|path| !path.is_empty()).collect()
    }

    /// The certificates in their files: the server's own, what it shows where it connects to others, and the authority's. Of several in
    /// one file it is the first to expire among those that verify the server's certificates.
    pub fn certificates(&self) -> Vec<(&'static str, Certificate)> {
        let read = |path: &String| std::fs::read(path).ok().and_then(|pem| parse_certificates(&pem).ok());
        let [server, client, authorities] =
            [&self.identity.certificate, &self.client_identity.certificate, &self.authority.file]
                .map(|path| read(path).unwrap_or_default());
        let server = Chain::of(&server, &authorities);
        let client = Chain::of(&client, &authorities);

        let first_to_expire = |all: &[&X509]| {
            all.iter().copied().filter_map(Certificate::read).min_by_key(|certificate| certificate.expires_s)
        };
        // A file that has signed nothing here is for clients, and is of use until its last certificate expires.
        let authority = first_to_expire(&[server.trusted, client.trusted].concat()).or_else(|| {
            authorities.iter().filter_map(Certificate::read).max_by_key(|certificate| certificate.expires_s)
        });

        let all = [
            ("server", first_to_expire(&server.enclosed)),
            ("client", first_to_expire(&client.enclosed)),
            ("ca", authority),
        ];
        all.into_iter().filter_map(|(what, certificate)| Some((what, certificate?))).collect()
    }

    /// The validity of each certificate file that can be read.
    pub fn validities(&self) -> Vec<Validity> {
        // An authority's file often keeps expired certificates beside good ones, and so does a chain.
        let files = [
            ("tls-cert-file", &self.identity.certificate, 1),
            ("tls-client-cert-file", &self.client_identity.certificate, 1),
            ("tls-ca-cert-file", &self.authority.file, usize::MAX),
        ];
        let period = |certificate: &X509| Some(unix_s(certificate.not_before())?..=unix_s(certificate.not_after())?);
        let read = |(option, path, count): (&'static str, &String, usize)| {
            let all = parse_certificates(&std::fs::read(path).ok()?).ok()?;
            Some(Validity { option, path: path.clone(), periods: all.iter().take(count).filter_map(period).collect() })
        };
        files.into_iter().filter_map(read).collect()
    }

    /// Whether the files are named that nothing works without, in Redis's order.
    fn check_files(&self, needs_authority: bool) -> Result<(), SettingsError> {
        let Self { identity: Identity { certificate, key, .. }, authority, .. } = self;
        match () {
            () if certificate.is_empty() => Err(SettingsError::Missing("tls-cert-file")),
            () if key.is_empty() => Err(SettingsError::Missing("tls-key-file")),
            () if needs_authority && !authority.is_given() => Err(SettingsError::Missing("tls-ca-cert-file")),
            () => Ok(()),
        }
    }

    fn context(&self) -> Result<SslContextBuilder, SettingsError> {
        let failed = |option, value: &str| {
            let value = value.to_owned();
            move |error: openssl::error::ErrorStack| rejected(option, &value, &error)
        };
        let mut context = new_context().map_err(failed("tls-protocols", ""))?;
        self.protocols.apply(&mut context).map_err(failed("tls-protocols", ""))?;
        load_authority(&mut context, &self.authority, ["tls-ca-cert-file", "tls-ca-cert-dir"])?;
        load_ciphers(&mut context, &self.ciphers, &self.ciphersuites, ["tls-ciphers", "tls-ciphersuites"])?;
        if !self.groups.is_empty() {
            refuse_zero_byte("tls-groups", &self.groups)?;
            context.set_groups_list(&self.groups).map_err(failed("tls-groups", &self.groups))?;
        }
        Ok(context)
    }
}

/// Safe options for both sides.
pub(crate) fn new_context() -> Result<SslContextBuilder, openssl::error::ErrorStack> {
    let mut context = SslContextBuilder::new(SslMethod::tls())?;
    context.set_options(
        SslOptions::NO_SSLV2
            | SslOptions::NO_SSLV3
            | SslOptions::NO_COMPRESSION
            | SslOptions::NO_RENEGOTIATION
            | SslOptions::SINGLE_DH_USE,
    );
    // An idle connection keeps no buffers of 16 KB.
    context.set_mode(SslMode::ENABLE_PARTIAL_WRITE | SslMode::ACCEPT_MOVING_WRITE_BUFFER | SslMode::RELEASE_BUFFERS);
    Ok(context)
}

pub(crate) fn load_authority(
    context: &mut SslContextBuilder,
    authority: &Authority,
    [file_option, folder_option]: [&'static str; 2],
) -> Result<(), SettingsError> {
    let Authority { file, folder } = authority;
    if !file.is_empty() {
        let pem = read(file_option, file)?;
        let certificates = parse_certificates(&pem).map_err(|error| rejected(file_option, file, &error))?;
        if certificates.is_empty() {
            return Err(no_certificate(file_option, file));
        }
        let added = if String::from_utf8_lossy(&pem).contains(TRUSTED_LABEL) {
            // Only OpenSSL's own loader keeps what such a certificate is trusted and rejected for.
            context.load_verify_locations(Some(Path::new(file)), None)
        } else {
            certificates.into_iter().try_for_each(|certificate| context.cert_store_mut().add_cert(certificate))
        };
        added.map_err(|error| rejected(file_option, file, &error))?;
    }
    if !folder.is_empty() {
        if let Err(error) = std::fs::read_dir(folder) {
            return Err(SettingsError::Unreadable { option: folder_option, path: folder.clone(), error });
        }
        let loaded = context.load_verify_locations(None, Some(Path::new(folder)));
        loaded.map_err(|error| rejected(folder_option, folder, &error))?;
    }
    Ok(())
}

/// The bindings of OpenSSL panic on a list that has one.
fn refuse_zero_byte(option: &'static str, value: &str) -> Result<(), SettingsError> {
    if value.contains('\0') {
        return Err(SettingsError::Rejected {
            option,
            value: value.replace('\0', "\\0"),
            reason: "a zero byte".into(),
        });
    }
    Ok(())
}

pub(crate) fn load_ciphers(
    context: &mut SslContextBuilder,
    ciphers: &str,
    ciphersuites: &str,
    [ciphers_option, ciphersuites_option]: [&'static str; 2],
) -> Result<(), SettingsError> {
    if !ciphers.is_empty() {
        refuse_zero_byte(ciphers_option, ciphers)?;
        context.set_cipher_list(ciphers).map_err(|error| rejected(ciphers_option, ciphers, &error))?;
    }
    if !ciphersuites.is_empty() {
        refuse_zero_byte(ciphersuites_option, ciphersuites)?;
        context.set_ciphersuites(ciphersuites).map_err(|error| rejected(ciphersuites_option, ciphersuites, &error))?;
    }
    Ok(())
}

pub(crate) fn load_identity(
    context: &mut SslContextBuilder,
    identity: &Identity,
    [certificate_option, key_option]: [&'static str; 2],
) -> Result<(), SettingsError> {
    let Identity { certificate: path, key, password } = identity;
    if path.is_empty() {
        return Err(SettingsError::Missing(certificate_option));
    }
    if key.is_empty() {
        return Err(SettingsError::Missing(key_option));
    }
    let pem = read(certificate_option, path)?;
    let mut chain = parse_certificates(&pem).map_err(|error| rejected(certificate_option, path, &error))?.into_iter();
    let Some(own) = chain.next() else { return Err(no_certificate(certificate_option, path)) };
    context.set_certificate(&own).map_err(|error| rejected(certificate_option, path, &error))?;
    for certificate in chain {
        context.add_extra_chain_cert(certificate).map_err(|error| rejected(certificate_option, path, &error))?;
    }
    // With a password at hand, be it empty, OpenSSL asks nobody for one.
    let private = PKey::private_key_from_pem_passphrase(&read(key_option, key)?, password.as_bytes());
    let used = private.and_then(|private| context.set_private_key(&private)).and_then(|()| context.check_private_key());
    used.map_err(|error| rejected(key_option, key, &error))
}

/// The label that `openssl x509 -trustout` writes: a certificate followed by its trust settings.
const TRUSTED_LABEL: &str = " TRUSTED CERTIFICATE-----";

/// All certificates of a file in PEM, without their trust settings.
pub(crate) fn parse_certificates(pem: &[u8]) -> Result<Vec<X509>, openssl::error::ErrorStack> {
    X509::stack_from_pem(String::from_utf8_lossy(pem).replace(TRUSTED_LABEL, " CERTIFICATE-----").as_bytes())
}

fn read(option: &'static str, path: &str) -> Result<Vec<u8>, SettingsError> {
    std::fs::read(path).map_err(|error| SettingsError::Unreadable { option, path: path.into(), error })
}

fn no_certificate(option: &'static str, path: &str) -> SettingsError {
    SettingsError::Rejected { option, value: path.into(), reason: "there is no certificate in PEM in it".into() }
}

fn rejected(option: &'static str, value: &str, error: &openssl::error::ErrorStack) -> SettingsError {
    SettingsError::Rejected { option, value: value.into(), reason: reason(error) }
}

/// Lets OpenSSL choose DH parameters as strong as the key. Without any, a client that offers only DHE ciphers is refused.
fn use_builtin_dh_params(context: &mut SslContextBuilder) {
    // SAFETY: the pointer is the builder's own and lives as long as it; the function sets a flag in it.
    unsafe { openssl_sys::SSL_CTX_set_dh_auto(context.as_ptr(), 1) };
}

/// Bounds how long the keys of a connection may be used again.
fn set_session_timeout(context: &mut SslContextBuilder, seconds: i64) {
    unsafe extern "C" {
        /// Of libssl; the bindings leave it out.
        fn SSL_CTX_set_timeout(context: *mut openssl_sys::SSL_CTX, seconds: std::ffi::c_long) -> std::ffi::c_long;
    }
    // SAFETY: the pointer is the builder's own and lives as long as it; the function sets a number in it.
    unsafe { SSL_CTX_set_timeout(context.as_ptr(), seconds) };
}
