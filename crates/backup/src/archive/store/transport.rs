//! Gives `object_store` the HTTP client and the hashes of hyper and OpenSSL, so that the program needs no second TLS stack.

use super::credentials::variable;
use super::failure::element;
use http_body_util::{BodyExt, Limited};
use hyper_openssl::client::legacy::HttpsConnector;
use hyper_util::client::legacy::connect::proxy::Tunnel;
use hyper_util::client::legacy::{Client, connect};
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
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
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Amazon closes a connection that is idle for 20 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);
/// A request must be answered within this time, plus that for its body at the slowest rate.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const BYTES_PER_S_MIN: u64 = 100_000;
/// A store may join the parts of an upload before it answers.
const COMPLETION_TIMEOUT: Duration = Duration::from_secs(280);
/// The time for one page of a listing.
pub const LISTING_TIMEOUT: Duration = Duration::from_secs(600);
/// A long wait ends early if the store's machine misses three probes at this distance.
const KEEPALIVE: Duration = Duration::from_secs(15);
/// The longest page of a listing. A thousand keys of the greatest length take about 1.5 MB.
const PAGE_BYTES_MAX: usize = 32 << 20;

type Https<C> = Client<HttpsConnector<C>, HttpRequestBody>;

/// The HTTP client.
#[derive(Clone)]
pub struct Transport {
    direct: Https<connect::HttpConnector>,
    /// The client for `HTTPS_PROXY`, and the hosts that it is for.
    proxied: Option<(Https<Tunnel<connect::HttpConnector>>, Arc<Matcher>)>,
}

/// The proxy that the environment names, and the hosts that it is for. Plain HTTP never goes through it, so cloud credentials do not.
fn proxy() -> Result<Option<(Intercept, Matcher)>, String> {
    let Some(url) = variable(&["HTTPS_PROXY", "https_proxy"]) else { return Ok(None) };
    let any_host = http::Uri::from_static("https://host");
    let proxy = Matcher::builder().https(url.clone()).build_lossy().intercept(&any_host);
    // The text is not shown, because it may have a password.
    let proxy = proxy.filter(|proxy| proxy.uri().scheme_str() == Some("http"));
    let proxy = proxy.ok_or("HTTPS_PROXY must be http://HOST:PORT, with USER:PASSWORD@ before the host if needed")?;
    let exceptions = variable(&["NO_PROXY", "no_proxy"]).unwrap_or_default();
    Ok(Some((proxy, Matcher::builder().https(url).no(exceptions).build_lossy())))
}

impl Transport {
    /// A client that verifies hosts with the system's certificates, and with those in `authority`.
    pub fn new(authority: Option<&Path>) -> Result<Self, String> {
        let mut tcp = connect::HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_keepalive_retries(Some(3));
        tcp.set_connect_timeout(Some(CONNECT_TIMEOUT));
        let tls = || {
            let mut tls = SslConnector::builder(SslMethod::tls_client())?;
            authority.map_or(Ok(()), |file| tls.set_ca_file(file)).map(|()| tls)
        };
        let unreadable = |error: ErrorStack| format!("--store-cacert cannot be read: {error}");
        let mut builder = Client::builder(TokioExecutor::new());
        builder.pool_timer(TokioTimer::new()).pool_idle_timeout(IDLE_TIMEOUT);
        let mut proxied = None;
        if let Some((proxy, hosts)) = proxy()? {
            let mut tunnel = Tunnel::new(proxy.uri().clone(), tcp.clone());
            if let Some(login) = proxy.basic_auth() {
                tunnel = tunnel.with_auth(login.clone());
            }
            let connector = tls().and_then(|tls| HttpsConnector::with_connector(tunnel, tls)).map_err(unreadable)?;
            proxied = Some((builder.build(connector), Arc::new(hosts)));
        }
        let connector = tls().and_then(|tls| HttpsConnector::with_connector(tcp, tls)).map_err(unreadable)?;
        Ok(Self { direct: builder.build(connector), proxied })
    }

    async fn send(&self, request: HttpRequest, limit: Duration) -> Result<HttpResponse, HttpError> {
        let sending = match self.proxied.as_ref().filter(|(_, hosts)| hosts.intercept(request.uri()).is_some()) {
            Some((proxied, _)) => proxied.request(request),
            None => self.direct.request(request),
        };
        match tokio::time::timeout(limit, sending).await {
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

/// The value of `Content-MD5`. A bucket with Object Lock demands a checksum, and this is the one that all stores know.
async fn content_md5(mut body: HttpRequestBody) -> Option<http::HeaderValue> {
    let mut hasher = openssl::hash::Hasher::new(MessageDigest::md5()).ok()?;
    while let Some(frame) = body.frame().await {
        hasher.update(frame.ok()?.data_ref()?).ok()?;
    }
    openssl::base64::encode_block(&hasher.finish().ok()?).parse().ok()
}

/// Removes the keys that the library cannot parse from a page of a listing. One such key of another program would fail the whole page.
fn without_foreign_keys(page: &str) -> String {
    let is_readable = |key: &str| {
        let has_control = key.replace("&#34;", "").replace("&#39;", "").contains("&#");
        !has_control && !key.ends_with('/') && object_store::path::Path::parse(key).is_ok()
    };
    let mut pieces = page.split("<Contents>");
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_once("</Contents>") {
            Some((object, rest)) if !element(object, "Key").is_some_and(is_readable) => out += rest,
            Some(_) | None => out.extend(["<Contents>", piece]),
        }
    }
    out
}

/// Hides two words from the library, which takes an answer to a `POST` for a failure if it has them anywhere, also in a
/// key. XML reads the same keys afterwards.
fn without_false_alarms(mut body: String) -> String {
    for (word, escaped) in [("InternalError", "Internal&#69;rror"), ("SlowDown", "Slow&#68;own")] {
        body = body.replace(word, escaped).replace(&format!("<Code>{escaped}<"), &format!("<Code>{word}<"));
    }
    body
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
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let has =
            |name: &str| request.uri().query().is_some_and(|query| query.split('&').any(|part| part.starts_with(name)));
        let is_listing = has("list-type=");
        let is_completion = request.method() == http::Method::POST && has("uploadId=");
        let is_deletion = request.method() == http::Method::POST && has("delete");
        if request.method() == http::Method::PUT
            && let Some(checksum) = content_md5(request.body().clone()).await
        {
            request.headers_mut().insert("content-md5", checksum);
        }
        let body_time = Duration::from_secs(request.body().content_length() as u64 / BYTES_PER_S_MIN);
        let limit = if is_listing {
            LISTING_TIMEOUT
        } else if is_completion {
            COMPLETION_TIMEOUT
        } else {
            ANSWER_TIMEOUT + body_time
        };
        let response = self.send(request, limit).await?;
        if !(is_listing || is_completion || is_deletion) || !response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let page = Limited::new(body, PAGE_BYTES_MAX).collect().await;
        let page = page.map_err(|error| HttpError::new(HttpErrorKind::Interrupted, io::Error::other(error)))?;
        let page = String::from_utf8_lossy(&page.to_bytes()).into_owned();
        let page = if is_listing { without_foreign_keys(&page) } else { without_false_alarms(page) };
        Ok(HttpResponse::from_parts(head, page.into()))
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

#[cfg(test)]
mod tests {
    use super::is_url;

    #[test]
    fn an_international_host_is_accepted_in_its_ascii_form() {
        assert!(is_url("https://xn--bcher-kva.example:9000"));
        assert!(is_url("https://S3.Example.com"));
        assert!(!is_url("https://bücher.example"));
    }
}
