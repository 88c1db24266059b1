//! Routes a request to the admin port. Routing is pure: hyper has parsed the request, and `pages` answers it.

use super::files::{FILES, File};
#[cfg(any(test, feature = "fuzz"))]
use super::hosts::Hosts;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

/// The hash of `admin-token`. All hashes have the same length, so comparing them does not reveal the token's length.
#[derive(Clone, Copy)]
pub struct Token([u8; 32]);

impl Token {
    /// Returns `None` for an empty token, which turns the check off. The token is trimmed, because no header can carry the line feed that
    /// ends a secret's file.
    pub fn new(text: &str) -> Option<Self> {
        (!text.is_empty()).then(|| Self(Sha256::digest(text.trim_ascii()).into()))
    }

    /// Whether the value of the header `Authorization` has this token (RFC 6750).
    fn is_in(&self, authorization: &[u8]) -> bool {
        let Some((scheme, token)) = authorization.split_at_checked("Bearer ".len()) else { return false };
        let token = token.trim_ascii_start();
        !token.is_empty() && scheme.eq_ignore_ascii_case(b"Bearer ") && Sha256::digest(token).ct_eq(&self.0).into()
    }
}

/// The parts of a request that matter. A missing header is empty.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    /// The method.
    pub method: &'a [u8],
    /// The path without the query.
    pub path: &'a [u8],
    /// What follows the `?`.
    pub query: &'a [u8],
    /// The header `Authorization`.
    pub authorization: &'a [u8],
    /// The header `Accept`.
    pub accept: &'a [u8],
    /// `tls-auth-clients` requires a certificate, and the client presented none.
    pub lacks_certificate: bool,
    /// The header `Host` has a name that is not the port's own, and no certificate has vouched for that name.
    pub has_foreign_host: bool,
    /// The request has a header that browsers send and scrapers do not.
    pub is_from_browser: bool,
}

/// How a request is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Route {
    /// `/metrics`.
    Metrics { wants_open_metrics: bool },
    /// `/healthz`.
    Health,
    /// `/readyz`.
    Readiness,
    /// `/readyz?for=clients`.
    ReadinessForClients,
    /// The same with `restarting=404`. HAProxy takes that status as a request to leave the open connections alone.
    ReadinessOrDrain,
    /// `/primary`.
    Primary,
    /// `/replica`.
    Replica { max_lag_ms: Option<u64> },
    /// A probe with a parameter that it does not understand. If the parameter were ignored, a typo would turn a limit off.
    WrongQuery,
    /// A file of the live picture.
    File(&'static File),
    /// `/topology`, the data of the live picture.
    Topology,
    /// Any other path.
    UnknownPath,
    /// A method other than `GET` and `HEAD`. Probes also accept `OPTIONS`.
    WrongMethod,
    /// `/metrics` or `/topology` without the right token.
    WrongToken,
    /// `/metrics` or `/topology` without a certificate.
    NoCertificate,
    /// A name that a web page may have pointed at this machine.
    ForeignHost,
}

/// Decides how a request is answered. Probes need no credentials: a kubelet cannot present a certificate, and a probe reveals only one
/// line.
pub fn route(request: Request, token: Option<Token>) -> Route {
    match request.path {
        _ if !matches!(request.method, b"GET" | b"HEAD" | b"OPTIONS") => Route::WrongMethod,
        b"/healthz" => Route::Health,
        b"/readyz" => readiness(request.query),
        b"/primary" if request.query.is_empty() => Route::Primary,
        b"/primary" => Route::WrongQuery,
        b"/replica" if request.query.is_empty() => Route::Replica { max_lag_ms: None },
        b"/replica" => {
            max_lag_ms(request.query).map_or(Route::WrongQuery, |ms| Route::Replica { max_lag_ms: Some(ms) })
        }
        // HAProxy probes with OPTIONS by default.
        _ if request.method == b"OPTIONS" => Route::WrongMethod,
        b"/metrics" | b"/topology" if request.lacks_certificate => Route::NoCertificate,
        b"/metrics" | b"/topology" if token.is_some_and(|token| !token.is_in(request.authorization)) => {
            Route::WrongToken
        }
        // A token makes the check of `Host` unnecessary, because a web page does not know it. Scrapers of `/metrics` are exempt, because
        // they use whatever name their service discovery gives them.
        path if request.has_foreign_host && token.is_none() && (path != b"/metrics" || request.is_from_browser) => {
            Route::ForeignHost
        }
        b"/topology" => Route::Topology,
        b"/metrics" => {
            let accept = str::from_utf8(request.accept).unwrap_or_default();
            let open_metrics = quality(accept, "application/openmetrics-text");
            Route::Metrics { wants_open_metrics: open_metrics > 0.0 && open_metrics >= quality(accept, "text/plain") }
        }
        path => FILES.iter().find(|file| file.path.as_bytes() == path).map_or(Route::UnknownPath, Route::File),
    }
}

/// `/readyz` ignores all parameters but `for` and `restarting`, since orchestrators add their own, such as `verbose`.
fn readiness(query: &[u8]) -> Route {
    let parameters = || query.split(|byte| *byte == b'&');
    match parameters().find_map(|parameter| parameter.strip_prefix(b"for=")) {
        None => Route::Readiness,
        Some(b"clients") if parameters().any(|parameter| parameter == b"restarting=404") => Route::ReadinessOrDrain,
        Some(b"clients") => Route::ReadinessForClients,
        Some(_) => Route::WrongQuery,
    }
}

fn max_lag_ms(query: &[u8]) -> Option<u64> {
    let digits = query.strip_prefix(b"max_lag_ms=").filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// The highest weight that the header `Accept` gives a media type by name (RFC 9110, 12.4.2).
fn quality(accept: &str, media_type: &str) -> f32 {
    let weight = |range: &str| {
        let mut parts = range.split(';').map(str::trim);
        parts.next().filter(|name| name.eq_ignore_ascii_case(media_type))?;
        parts.find_map(|part| part.strip_prefix("q=")).unwrap_or("1").parse().ok()
    };
    accept.split(',').filter_map(weight).fold(0.0, f32::max)
}

/// The entry of the fuzz target `admin`: method, path with query, `Authorization`, `Accept` and `Host`, one per line.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz_route(data: &[u8]) -> Route {
    let mut lines = data.split(|byte| *byte == b'\n');
    let [method, path, authorization, accept, host] = [(); 5].map(|()| lines.next().unwrap_or_default());
    let mut parts = path.splitn(2, |byte| *byte == b'?');
    let [path, query] = [(); 2].map(|()| parts.next().unwrap_or_default());
    let has_foreign_host = !Hosts(vec!["own".into()]).has(host);
    let request = Request {
        method,
        path,
        query,
        authorization,
        accept,
        lacks_certificate: false,
        has_foreign_host,
        is_from_browser: true,
    };
    assert!(!has_foreign_host || !matches!(route(request, None), Route::Metrics { .. } | Route::Topology));
    let route = route(request, Token::new("secret"));
    assert!(route != Route::Replica { max_lag_ms: None } || query.is_empty());
    assert!(!matches!(route, Route::Metrics { .. } | Route::Topology) || authorization.ends_with(b"secret"));
    route
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_token_opens_the_metrics_and_the_topology() {
        for header in
            ["", "secret", "Bearer", "Bearer ", "Bearer secre", "Bearer secrets", "Bearer SECRET", "Basic  secret"]
        {
            assert_eq!(fuzz_route(format!("GET\n/metrics\n{header}").as_bytes()), Route::WrongToken, "{header}");
            assert_eq!(fuzz_route(format!("GET\n/topology?token=secret\n{header}").as_bytes()), Route::WrongToken);
        }
        assert_eq!(fuzz_route(b"GET\n/readyz"), Route::Readiness);
    }

    #[test]
    fn a_limit_of_the_lag_is_a_whole_number_and_nothing_else_is_ignored() {
        let route = |target: &str| fuzz_route(format!("OPTIONS\n{target}").as_bytes());
        assert_eq!(route("/replica?max_lag_ms=0"), Route::Replica { max_lag_ms: Some(0) });
        assert_eq!(route("/replica?"), Route::Replica { max_lag_ms: None });
        for value in ["", "-1", "+1", "1.5", "1s", "%31", "18446744073709551616", "1&max_lag_ms=2"] {
            assert_eq!(route(&format!("/replica?max_lag_ms={value}")), Route::WrongQuery, "{value}");
        }
        assert_eq!(["/replica?lag=1", "/primary?max_lag_ms=1"].map(route), [Route::WrongQuery; 2]);
        assert_eq!(["/primary", "/metrics"].map(route), [Route::Primary, Route::WrongMethod]);
    }

    #[test]
    fn readiness_ignores_other_parameters_but_not_a_mistyped_purpose() {
        for (query, expected) in [
            ("verbose", Route::Readiness),
            ("for=clients", Route::ReadinessForClients),
            ("verbose&for=clients", Route::ReadinessForClients),
            ("for=clients&restarting=404", Route::ReadinessOrDrain),
            ("for=client", Route::WrongQuery),
            ("for=", Route::WrongQuery),
        ] {
            assert_eq!(fuzz_route(format!("OPTIONS\n/readyz?{query}").as_bytes()), expected, "{query}");
        }
    }

    #[test]
    fn the_format_with_the_higher_weight_is_chosen() {
        for (accept, wants_open_metrics) in [
            ("", false),
            ("*/*", false),
            ("application/openmetrics-text;q=0", false),
            ("application/openmetrics-text;q=0.3, text/plain; version=0.0.4; q=0.5", false),
            ("text/plain;q=0.5, Application/OpenMetrics-Text; version=1.0.0", true),
        ] {
            let route = fuzz_route(format!("HEAD\n/metrics\nbearer secret\n{accept}").as_bytes());
            assert_eq!(route, Route::Metrics { wants_open_metrics }, "{accept}");
        }
    }

    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/admin")).unwrap();
        let routes: Vec<_> = files.map(|file| fuzz_route(&std::fs::read(file.unwrap().path()).unwrap())).collect();
        assert!(routes.contains(&Route::Metrics { wants_open_metrics: true }));
    }
}
