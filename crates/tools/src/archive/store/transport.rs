//! Gives `object_store` the HTTP client and the hashes of hyper and OpenSSL, so that the program needs no second TLS stack.

use http_body_util::BodyExt;
use hyper_openssl::client::legacy::HttpsConnector;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use object_store::ClientOptions;
use object_store::client::{
    CryptoProvider, DigestAlgorithm, DigestContext, HmacContext, HttpClient, HttpConnector, HttpError, HttpErrorKind,
    HttpRequest, HttpRequestBody, HttpResponse, HttpResponseBody, HttpService, Signer, SigningAlgorithm,
};
use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{PKey, Private};
use openssl::sha::Sha256;
use openssl::ssl::{SslConnector, SslMethod};
use std::path::Path;
use std::time::Duration;
use std::{fmt, io};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Amazon closes a connection that is idle for 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// A request must be answered within this time, plus that for its body at the slowest rate.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_PER_S_MIN: u64 = 100_000;

/// The HTTP client.
#[derive(Clone)]
pub struct Transport(Client<HttpsConnector<connect::HttpConnector>, HttpRequestBody>);

impl Transport {
    /// A client that verifies hosts with the system's certificates, and with those in `authority`.
    pub fn new(authority: Option<&Path>) -> Result<Self, ErrorStack> {
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let mut tls = SslConnector::builder(SslMethod::tls_client())?;
        if let Some(file) = authority {
            tls.set_ca_file(file)?;
        }
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        Ok(Self(builder.build(HttpsConnector::with_connector(tcp, tls)?)))
    }
}

impl fmt::Debug for Transport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transport")
    }
}

impl HttpConnector for Transport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let limit = ANSWER_TIMEOUT + Duration::from_secs(request.body().content_length() as u64 / BYTES_PER_S_MIN);
        match tokio::time::timeout(limit, self.0.request(request)).await {
            Ok(Ok(response)) => Ok(response.map(|body| {
                HttpResponseBody::new(body.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, error)))
            })),
            Ok(Err(error)) if error.is_connect() => Err(HttpError::new(HttpErrorKind::Connect, error)),
            // Every request of the archive may be repeated.
            Ok(Err(error)) => Err(HttpError::new(HttpErrorKind::Request, error)),
            Err(_) => {
                let text = format!("no answer within {} seconds", limit.as_secs());
                Err(HttpError::new(HttpErrorKind::Timeout, io::Error::new(io::ErrorKind::TimedOut, text)))
            }
        }
    }
}

/// SHA-256 and its HMAC, which sign S3's requests.
#[derive(Debug)]
pub struct Hashes;

struct Digest(Sha256, [u8; 32]);

struct Hmac {
    key: PKey<Private>,
    /// The message, and at the end its code.
    bytes: Vec<u8>,
}

fn failed(error: ErrorStack) -> object_store::Error {
    object_store::Error::Generic { store: "OpenSSL", source: Box::new(error) }
}

fn only_sha256(is_sha256: bool) -> object_store::Result<()> {
    if is_sha256 { Ok(()) } else { Err(object_store::Error::NotSupported { source: "S3 needs only SHA-256".into() }) }
}

impl CryptoProvider for Hashes {
    fn digest(&self, algorithm: DigestAlgorithm) -> object_store::Result<Box<dyn DigestContext>> {
        only_sha256(algorithm == DigestAlgorithm::Sha256)?;
        Ok(Box::new(Digest(Sha256::new(), [0; 32])))
    }

    fn hmac(&self, algorithm: DigestAlgorithm, secret: &[u8]) -> object_store::Result<Box<dyn HmacContext>> {
        only_sha256(algorithm == DigestAlgorithm::Sha256)?;
        Ok(Box::new(Hmac { key: PKey::hmac(secret).map_err(failed)?, bytes: Vec::new() }))
    }

    fn sign(&self, _: SigningAlgorithm, _: &[u8]) -> object_store::Result<Box<dyn Signer>> {
        Err(object_store::Error::NotSupported { source: "S3 needs no RSA signature".into() })
    }
}

impl DigestContext for Digest {
    fn update(&mut self, data: &[u8]) {
        self.0.update(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        self.1 = self.0.clone().finish();
        Ok(&self.1)
    }
}

impl HmacContext for Hmac {
    fn update(&mut self, data: &[u8]) {
        self.bytes.extend_from_slice(data);
    }

    fn finish(&mut self) -> object_store::Result<&[u8]> {
        let mut signer = openssl::sign::Signer::new(MessageDigest::sha256(), &self.key).map_err(failed)?;
        self.bytes = signer.sign_oneshot_to_vec(&self.bytes).map_err(failed)?;
        Ok(&self.bytes)
    }
}

/// Whether requests can go to this URL. The library panics on one that it cannot parse.
pub fn is_url(text: &str) -> bool {
    url::Url::parse(text).is_ok() && text.parse::<http::Uri>().is_ok()
}
