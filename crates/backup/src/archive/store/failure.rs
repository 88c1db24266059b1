//! Tells from an error of `object_store` what the store has answered.
//!
//! The library keeps the status in a private type, so it is read from the fixed beginning of the innermost error's text.
//! The outer errors quote the URL and the key, which the operator has chosen. They decide nothing.

use super::credentials::{SECRETS, variable};
use super::patience::Setback;
use archive::error::StoreError;

/// The codes by which a store asks for a later attempt, whatever their status.
const PASSING_CODES: [&str; 6] = [
    "ConditionalRequestConflict",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "ServiceUnavailable",
    "SlowDown",
];

/// The status with which R2 refuses to replace or delete a locked object. Google answers 403.
const LOCKED: u16 = 409;

/// The innermost cause of an error.
#[derive(Clone, Copy)]
enum Cause<'a> {
    /// The store has answered with this status and body.
    Answer(u16, &'a str),
    /// A bulk deletion has left one of its objects, with this code and message.
    Undeleted(&'a str, &'a str),
    /// The store points elsewhere without a location. Amazon does so for a bucket in another region.
    WrongRegion,
    /// No answer has come, or it cannot be understood.
    Other,
}

impl<'a> Cause<'a> {
    fn parse(text: &'a str) -> Self {
        if let Some(rest) = text.strip_prefix("Server returned non-2xx status code: ")
            && let Some(status) = rest.get(..3).and_then(|digits| digits.parse().ok())
        {
            Self::Answer(status, rest)
        } else if let Some(body) = text.strip_prefix("Server returned error response: ") {
            // The status was 200, and the body reports the failure.
            Self::Answer(500, body)
        } else if let Some(rest) = text.strip_prefix("DeleteObjects request failed for key ")
            && let Some((key_and_message, code)) = rest.strip_suffix(')').and_then(|rest| rest.rsplit_once(" (code: "))
        {
            Self::Undeleted(code, key_and_message.split_once(": ").map_or("", |(_, message)| message))
        } else if text.starts_with("Received redirect without LOCATION") {
            Self::WrongRegion
        } else {
            Self::Other
        }
    }

    /// S3's code for the error, and its message.
    fn code_and_message(self) -> Option<(&'a str, &'a str)> {
        match self {
            Self::Answer(_, body) => Some((element(body, "Code")?, element(body, "Message").unwrap_or_default())),
            Self::Undeleted(code, message) => Some((code, message)),
            Self::WrongRegion | Self::Other => None,
        }
    }
}

/// The text between `<tag>` and its end.
pub fn element<'a>(text: &'a str, tag: &str) -> Option<&'a str> {
    Some(text.split_once(&format!("<{tag}>"))?.1.split_once('<')?.0)
}

fn innermost(error: &object_store::Error) -> String {
    let causes = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    causes.last().map(ToString::to_string).unwrap_or_default()
}

/// The cause in a few words.
pub fn explain(error: object_store::Error) -> StoreError {
    setback(error).into()
}

pub fn setback(error: object_store::Error) -> Setback {
    classify(&innermost(&error), &SECRETS.map(|name| variable(&[name])))
}

/// Whether the store has carried out a bulk deletion, and left this object.
pub fn is_undeleted(error: &object_store::Error) -> bool {
    matches!(Cause::parse(&innermost(error)), Cause::Undeleted(..))
}

/// Only the code and the message of an answer are kept, because some stores quote the signed request with its token.
fn classify(innermost: &str, secrets: &[Option<String>]) -> Setback {
    let cause = Cause::parse(innermost);
    let mut text = match cause.code_and_message() {
        Some((code, message)) => format!("{code}: {message}"),
        None => innermost.split('<').next().unwrap_or_default().trim_end_matches([':', ' ']).to_owned(),
    };
    for secret in secrets.iter().flatten() {
        text = text.replace(secret, "(secret)");
    }
    let text: String = text.chars().take(300).collect();

    let code = cause.code_and_message().map_or("", |(code, _)| code);
    let status = match cause {
        Cause::Answer(status, _) => status,
        Cause::Undeleted(..) => 403,
        Cause::WrongRegion => return Setback::Lasting(StoreError::Absent(text)),
        Cause::Other => return Setback::Silent(StoreError::Failed(text)),
    };

    if status == 507 || code.contains("Quota") || code.contains("StorageFull") {
        Setback::Lasting(StoreError::Full(text))
    } else if code == "NoSuchBucket" {
        Setback::Lasting(StoreError::Absent(text))
    } else if matches!(status, 408 | 429 | 500 | 502..) || PASSING_CODES.contains(&code) {
        Setback::Busy(StoreError::Failed(text))
    } else if matches!(status, 401 | 403 | LOCKED) || code.contains("Token") || code.contains("Authorization") {
        Setback::Lasting(StoreError::Denied(text))
    } else {
        Setback::Lasting(StoreError::Failed(text))
    }
}

/// `None` for an object that does not exist in a bucket that does.
pub fn found<T>(result: object_store::Result<T>) -> Result<Option<T>, StoreError> {
    let is_not_found = matches!(result, Err(object_store::Error::NotFound { .. }));
    match result.map_err(explain) {
        Err(StoreError::Failed(_)) if is_not_found => Ok(None),
        result => result.map(Some),
    }
}

/// Reads any text as an error of the library, and as the body of a store's answer.
///
/// # Panics
/// If the cause for the operator has the secret, or control characters other than tabs.
#[cfg(any(test, feature = "fuzz"))]
pub fn fuzz_failure(text: &str) {
    let secret = "t0ken";
    for innermost in [text.to_owned(), format!("Server returned non-2xx status code: {text}")] {
        let error = StoreError::from(classify(&innermost, &[Some(secret.to_owned())]));
        let shown = error.to_string();
        assert!(!shown.contains(secret), "{shown}");
        assert!(!shown.contains(|c: char| c.is_control() && c != '\t'), "{shown}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(status: &str, body: &str) -> String {
        format!("Server returned non-2xx status code: {status}: {body}")
    }

    #[test]
    fn an_error_keeps_its_cause_and_loses_the_quoted_request() {
        let body = "<Error><Code>SignatureDoesNotMatch</Code><Message>No match for t0ken</Message>\
            <CanonicalRequest>x-amz-security-token:t0ken</CanonicalRequest></Error>";
        let error: StoreError = classify(&answer("403 Forbidden", body), &[None, Some("t0ken".into())]).into();
        assert_eq!(error, StoreError::Denied("SignatureDoesNotMatch: No match for (secret)".into()));

        let full = answer("507 Insufficient Storage", "<Code>XMinioStorageFull</Code><Message>Full</Message>");
        assert_eq!(StoreError::from(classify(&full, &[])), StoreError::Full("XMinioStorageFull: Full".into()));
    }

    #[test]
    fn words_in_a_page_or_a_key_do_not_change_the_kind_of_an_error() {
        for words in ["redirect", "status code: 403", "status code: 507", "Received redirect without LOCATION"] {
            let page = answer("502 Bad Gateway", &format!("<html>{words}</html>"));
            assert!(matches!(classify(&page, &[]), Setback::Busy(StoreError::Failed(_))), "{words}");

            let left =
                format!("DeleteObjects request failed for key {words} (code: SlowDown): No (code: AccessDenied)");
            assert!(matches!(classify(&left, &[]), Setback::Lasting(StoreError::Denied(_))), "{words}");

            let silence = format!("cannot resolve {words}");
            assert!(matches!(classify(&silence, &[]), Setback::Silent(StoreError::Failed(_))), "{words}");
        }
    }
}
