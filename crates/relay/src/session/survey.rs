//! Rule 7: what kinds of requests a session has unanswered.

use crate::wire::doubt::RequestKind;
use crate::wire::parser::{Front, Parser};
use crate::wire::scripts::ITEM_BYTES_MAX;
use resp::Args;

/// The kinds of a session's unanswered requests.
#[derive(Clone, Copy, Debug)]
pub struct Survey {
    /// All of them are blocking commands, which crash no server.
    pub only_blocks: bool,
    /// One of them may wait for an element.
    pub has_pop: bool,
    /// One of them publishes.
    pub has_message: bool,
    /// One of them may change data without waiting for anything.
    pub has_write: bool,
    /// Where the last read ends that a [`LinkDoubt`](crate::wire::doubt::LinkDoubt) has room for.
    pub reads_end: usize,
    /// Where the first request begins that sets the session up, if one does.
    pub set_up_at: Option<usize>,
}

impl Survey {
    /// `None` if a request closes its session. An incomplete request cannot have run.
    pub fn of(requests: &[u8], kind_of: fn(&Args) -> RequestKind) -> Option<Self> {
        let mut survey = Self {
            only_blocks: true,
            has_pop: false,
            has_message: false,
            has_write: false,
            reads_end: 0,
            set_up_at: None,
        };
        let mut parser = Parser::default();
        let mut end = 0;
        loop {
            match parser.any_front(&requests[end..]) {
                Front::Request(args, len) => {
                    let kind = kind_of(&args);
                    if kind == RequestKind::SetUp {
                        survey.set_up_at.get_or_insert(end);
                    }

                    end += len;
                    survey.only_blocks &= kind == RequestKind::Blocking;
                    survey.has_pop |= kind == RequestKind::Blocking && !waits_for_replicas(&args);
                    survey.has_message |= kind == RequestKind::Message;
                    survey.has_write |= matches!(kind, RequestKind::Data | RequestKind::Message);
                    if kind == RequestKind::Other {
                        return None;
                    }
                    if kind.is_read() && end <= ITEM_BYTES_MAX {
                        survey.reads_end = end;
                    }
                }
                Front::Empty(len) => end += len,
                Front::Incomplete => return Some(survey),
                Front::Malformed => return None,
            }
        }
    }
}

/// Whether a request is `XREAD` or `XREADGROUP` with the option `BLOCK`.
pub fn waits_for_stream(args: &Args) -> bool {
    let reads_streams = args[0].eq_ignore_ascii_case(b"xread") || args[0].eq_ignore_ascii_case(b"xreadgroup");
    let mut options = args.iter().take_while(|word| !word.eq_ignore_ascii_case(b"streams"));

    reads_streams && options.any(|word| word.eq_ignore_ascii_case(b"block"))
}

/// Rule 14: whether these requests are just one that waits for a stream. That counts as a blocking command.
pub fn is_lone_stream_wait(requests: &[u8]) -> bool {
    let mut parser = Parser::default();
    matches!(parser.any_front(requests), Front::Request(args, len) if len == requests.len() && waits_for_stream(&args))
}

fn waits_for_replicas(args: &Args) -> bool {
    args[0].eq_ignore_ascii_case(b"wait") || args[0].eq_ignore_ascii_case(b"waitaof")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_survey_refuses_other_requests_and_skips_an_incomplete_one() {
        let kind_of = |args: &Args| match &args[0] {
            b"GET" => RequestKind::Read,
            b"POP" => RequestKind::Blocking,
            b"SET" => RequestKind::Data,
            _ => RequestKind::Other,
        };
        let survey =
            |requests: &[u8]| Survey::of(requests, kind_of).map(|survey| (survey.only_blocks, survey.reads_end));

        assert_eq!(survey(b"POP\r\n\r\nPOP\r\n"), Some((true, 0)));
        assert_eq!(survey(b"SET\r\nGET\r\nSET\r\nSELECT"), Some((false, 10)));
        assert_eq!(survey(b"SET\r\nSELECT\r\n"), None);
        assert_eq!(survey(b"SET\r\n*1\r\nx\r\n"), None);
    }
}
