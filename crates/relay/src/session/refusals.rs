//! Why a session gets no link: the errors for its client, and the reasons for the log.

use crate::api::Origin;
use crate::mutants::{Mutant, breaks};
use crate::session::survey::waits_for_stream;
use crate::wire::parser::{Front, Parser};
use alloc::format;
use alloc::string::String;

pub const FULL: &str = "ERR max number of clients reached";
pub const LOOP: &str = "ERR This is a primary-port. A replica has to follow the ordinary port of its primary";
pub const LOOP_AT_PROXY: &str = "ERR This is a proxy. A replica has to follow the ordinary port of its primary";
pub const PROTECTED: &str =
    "DENIED The primary has no password, so in protected mode only local clients are relayed to it";
pub const CERTIFIED: &str = "DENIED The primary is not Rekindle, and cannot be told the user that a certificate names";

/// The commands with which libraries open a connection, or check one.
const OPENING: [&str; 12] =
    ["auth", "client", "cluster", "command", "config", "echo", "hello", "info", "ping", "readonly", "role", "select"];

/// The commands that log in. Bull 4, ioredis 5 and redis-rb 5 exit on any error for these, and outlast a closed connection.
const LOGINS: [&str; 2] = ["auth", "hello"];

/// The commands whose replies programs often ignore. In Node.js, an error for such a request ends the process.
const MESSAGING: [&str; 8] =
    ["psubscribe", "publish", "punsubscribe", "spublish", "ssubscribe", "subscribe", "sunsubscribe", "unsubscribe"];

/// The commands with which workers wait for a job.
const POPPING: [&str; 10] =
    ["blmove", "blmovem", "blmpop", "blpop", "brpop", "brpoplpush", "bzmove", "bzmpop", "bzpopmax", "bzpopmin"];

/// Why a session has waited in vain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outage {
    NoPrimary,
    RefusedProxy,
}

impl Outage {
    /// The error for the first of these requests, if it gets one. `why` is given in a proxy, whose users may never see its log.
    ///
    /// Libraries take `LOADING` for a reason to connect again. They take any other error for final if it answers one of
    /// their own requests, and workers then exit. So a worker that loses its primary while it waits for a job gets no
    /// error, as with Redis.
    pub fn error(self, requests: &[u8], origin: Origin, why: Option<&str>) -> Option<String> {
        if requests.is_empty() || begins_with(requests, &MESSAGING) {
            return None;
        }

        if origin == Origin::Moved && begins_with_wait(requests) {
            return None;
        }

        // Rule 46. A refusal lasts until an operator acts, so its cause is worth more than the program's patience.
        if self == Self::NoPrimary && begins_with_login(requests) && !breaks(Mutant::AnswersLogin) {
            return None;
        }

        let code = if begins_with_opening(requests) { "LOADING" } else { "MASTERDOWN" };
        let cause = match self {
            Self::NoPrimary if why.is_some() => "No primary was found in time",
            Self::NoPrimary => "No primary was found within primary-port-timeout",
            Self::RefusedProxy => "The group refuses the proxy",
        };

        Some(match why {
            Some(why) => format!("{code} {cause}. The request did not run. {why}"),
            None => format!("{code} {cause}. The request did not run"),
        })
    }
}

/// Whether the first of these requests is one with which libraries open or check a connection.
pub fn begins_with_opening(requests: &[u8]) -> bool {
    begins_with(requests, &OPENING)
}

/// Whether the first of these requests is `AUTH` or `HELLO`.
pub fn begins_with_login(requests: &[u8]) -> bool {
    begins_with(requests, &LOGINS)
}

/// Whether these requests log in, perhaps set the connection up, and then publish or subscribe.
pub fn has_messages_behind_login(mut requests: &[u8]) -> bool {
    if !begins_with_login(requests) {
        return false;
    }

    let mut parser = Parser::default();
    while let Front::Request(args, len) = parser.front(requests) {
        if !is_among(&args[0], &OPENING) {
            return is_among(&args[0], &MESSAGING);
        }
        requests = &requests[len..];
    }
    false
}

fn begins_with_wait(requests: &[u8]) -> bool {
    let mut parser = Parser::default();
    let Front::Request(args, _) = parser.front(requests) else { return false };

    is_among(&args[0], &POPPING) || waits_for_stream(&args)
}

fn begins_with(requests: &[u8], names: &[&str]) -> bool {
    let mut parser = Parser::default();
    let Front::Request(args, _) = parser.front(requests) else { return false };
    is_among(&args[0], names)
}

fn is_among(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_request_chooses_the_code() {
        let cases: [(&[u8], &str); 7] = [
            (b"*2\r\n$6\r\nselect\r\n$1\r\n3\r\n", "LOADING "),
            (b"INFO\r\nAUTH app secret\r\n", "LOADING "),
            (b"PING\r\n", "LOADING "),
            (b"INCR n\r\nPING\r\n", "MASTERDOWN "),
            (b"GET hello\r\n", "MASTERDOWN "),
            (b"*2\r\n$3\r\nGET", "MASTERDOWN "),
            (b"*0\r\n", "MASTERDOWN "),
        ];
        for (requests, code) in cases {
            let error = Outage::NoPrimary.error(requests, Origin::New, None);
            assert!(error.unwrap().starts_with(code), "{}", requests.escape_ascii());
        }
        assert_eq!(Outage::NoPrimary.error(b"PUBLISH news 1\r\nGET k\r\n", Origin::New, None), None);
    }

    #[test]
    fn a_login_gets_an_error_only_from_a_refused_proxy() {
        for requests in [&b"*2\r\n$5\r\nhello\r\n$1\r\n3\r\n"[..], b"AUTH app secret\r\nINCR n\r\n"] {
            assert_eq!(Outage::NoPrimary.error(requests, Origin::New, None), None);
            assert!(Outage::RefusedProxy.error(requests, Origin::New, None).unwrap().starts_with("LOADING "));
        }
    }

    #[test]
    fn a_wait_for_a_job_gets_an_error_only_on_a_new_connection() {
        let cases = [
            ("BLMOVE jobs taken LEFT RIGHT 405\r\n", true),
            ("XREADGROUP GROUP workers one BLOCK 0 STREAMS jobs >\r\n", true),
            ("XREAD STREAMS block 0\r\n", false),
            ("WAIT 1 0\r\n", false),
            ("INCR n\r\nBLPOP jobs 0\r\n", false),
        ];
        for (requests, waits) in cases {
            let error = |origin| Outage::NoPrimary.error(requests.as_bytes(), origin, None);
            assert_eq!(error(Origin::Moved).is_none(), waits, "{requests}");
            assert!(error(Origin::New).is_some(), "{requests}");
        }
    }
}
