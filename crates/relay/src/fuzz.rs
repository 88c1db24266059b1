//! The fuzz target. It feeds arbitrary bytes in as a primary's output, as a relay's introduction, as requests with
//! local reads, as the answers on the contact link and on a new trunk, as a doubt or a subscriber with a backlog, as what
//! a proxy and its machines tell each other, and as a proxy's file of epochs.

use crate::api::epochs::Epochs;
use crate::proxy::finder::Memory;
use crate::wire::question::Question;
use crate::wire::whereabouts::{MACHINES_MAX, Whereabouts};
use crate::{
    Action, Applied, Arrival, Backlog, Counts, Data, Event, Heard, History, Horizon, Index, Inquiry, Introduction,
    Kind, LinkDoubt, LinkId, Messages, Missed, Origin, Owner, Place, Position, Read, Reason, Relay, RequestKind,
    Resolution, SessionToken, Settings, State, Subscription, UsedKey, View,
};
use alloc::vec::Vec;

/// Runs one input. The first byte sets the size of the chunks in which the rest arrives. If that byte is even, the relay has a
/// `group-name`. With a multiple of three it is in a commit quorum, and with a multiple of five its session has a script.
///
/// # Panics
/// If a state or an introduction does not survive its own encoding, or the relay makes more replies than it was sent bytes.
pub fn fuzz_relay(data: &[u8]) {
    let Some((piece, data)) = data.split_first() else { return };
    if let Some(state) = State::decode(data) {
        let bytes = state.encode();
        assert!(bytes.len() > crate::STATE_BYTES_MAX || State::decode(&bytes) == Some(state));
    }
    // A tie contains spaces.
    for separator in *b" |" {
        if let Ok(introduction) = Introduction::parse(&data.split(|byte| *byte == separator).collect::<Vec<_>>()) {
            let mut request = Vec::new();
            introduction.encode(|_| true, &mut request);
            let (words, _) = resp::parse_value(&request).expect("it is RESP").expect("it is whole");
            let words: Vec<&[u8]> = words.elements().iter().filter_map(resp::Value::as_bytes).collect();
            assert_eq!(Introduction::parse(&words[1..]), Ok(introduction));
        }
    }

    if let Some(question) = Question::parse(data.split(|byte| *byte == b' ')) {
        let mut request = Vec::new();
        question.encode(&mut request);
        let (words, _) = resp::parse_value(&request).expect("it is RESP").expect("it is whole");
        assert_eq!(Question::parse(words.elements()[4..].iter().filter_map(resp::Value::as_bytes)), Some(question));
    }

    if let Ok(epochs) = Epochs::parse(data) {
        assert_eq!(Epochs::parse(epochs.encode().as_bytes()), Ok(epochs));
    }
    let error = crate::session::refusals::Outage::NoPrimary.error(data, crate::Origin::Moved, None);
    assert!(error.is_none_or(|error| error.starts_with("LOADING ") || error.starts_with("MASTERDOWN ")));

    let mut relay = Relay::default();
    relay.configure(Settings {
        timeout_ms: 1000,
        is_repeatable: Some(|args| args[0].starts_with(b"P")),
        group_name: (piece % 2 == 0).then(|| "shop".into()),
        ..Settings::default()
    });
    let group = (piece % 3 == 0).then(|| "ours".into());
    relay.set_view(0, View { place: Place::Via(("primary".into(), 1)), group, ..View::default() });
    let script = crate::Script { sha: [1; 20], is_kept: false, text: Some(b"return 1"[..].into()) };
    let scripts = if piece % 5 == 0 { alloc::vec![script] } else { Vec::new() };
    let token = SessionToken { state: State::default().encode(), scripts, ..SessionToken::default() };
    let (address, requests) = ("192.0.2.1:1".into(), b"PING\r\nPING\r\n".to_vec());
    relay.add(
        0,
        0,
        Arrival {
            address,
            is_local: false,
            connected_ms: 0,
            origin: Origin::New,
            token,
            requests,
            replies: Vec::new(),
        },
    );
    let (mut has_link, mut replies_len) = (false, 0);
    for (now_ms, bytes) in (0..).zip(data.chunks(usize::from(*piece) + 1)) {
        relay.tick(now_ms);
        while let Some(action) = relay.poll() {
            match action {
                Action::Connect(LinkId::Contact, _) => relay.handle_link(now_ms, LinkId::Contact, Event::Connected),
                Action::Disconnect(LinkId::Contact) => {}
                Action::Connect(..) => {
                    has_link = true;
                    relay.handle(now_ms, 0, Event::Connected);
                }
                Action::Disconnect(_) => has_link = false,
                Action::Warn(text) | Action::Note(text) | Action::LeftInDoubt(text) => {
                    assert!(!text.contains(['\r', '\n']), "{text:?}")
                }
                Action::Avoid(_) | Action::Abort(_) | Action::Lapse(..) | Action::Poll(_) | Action::RunHere { .. } => {}
                Action::AskHere(..)
                | Action::Found(..)
                | Action::Learned(_)
                | Action::Served(_)
                | Action::Reach(..) => {}
                Action::Bypass(_) | Action::BeatTrunks | Action::Moving(_) => {}
            }
        }
        if has_link {
            relay.sessions_mut().take_requests(0, &mut Vec::new());
            relay.handle(now_ms, 0, Event::FromPrimary(bytes));
        }
        relay.handle_link(now_ms, LinkId::Contact, Event::FromPrimary(bytes));
        replies_len += relay.sessions_mut().take_replies(0, Vec::new()).len();
    }
    assert!(replies_len <= 3 * data.len() + 200);
    fuzz_local_reads(usize::from(*piece) + 1, data);
    fuzz_index(usize::from(*piece) + 1, data);
    fuzz_replay(usize::from(*piece) + 1, data);
    fuzz_touches(usize::from(*piece) + 1, data);
    fuzz_lost_links(usize::from(*piece) + 1, data);
    fuzz_watches(usize::from(*piece) + 1, data);

    let mut trunks = crate::links::trunks::Trunks::default();
    trunks.add(
        0,
        (),
        (),
        &Settings { password: if piece % 2 == 0 { "secret" } else { "" }.into(), ..Settings::default() },
    );
    let answer = data.chunks(usize::from(*piece) + 1).find_map(|bytes| trunks.receive(0, (), bytes));
    if let Some(crate::links::trunks::opening::TrunkAnswer::Refused(why)) = answer {
        assert!(!why.contains(['\r', '\n']), "{why:?}");
    }
}

/// A replica on which each request whose name begins with `G` is a read, whose reply is one byte.
struct Mirror;

const HISTORY: &str = "0000000000000000000000000000000000000000";

impl Data for Mirror {
    fn kind_of(&self, args: &resp::Args) -> Kind {
        if args[0].starts_with(b"G") { Kind::LocalRead } else { Kind::Other }
    }

    fn applied(&self) -> Result<Applied, Reason> {
        let history = History::parse(HISTORY.as_bytes()).expect("it is an ID");
        Ok(Applied { position: Position { history, offset: 5 }, deviation: 0, is_in_group: false })
    }

    fn user_removals(&self) -> u64 {
        0
    }

    fn read(&mut self, read: Read, replies: &mut Vec<u8>, used: &mut dyn FnMut(UsedKey)) -> Result<(), Reason> {
        let name = read.args.get(1).ok_or(Reason::Command)?;
        used(UsedKey { name, hash: name.len() as u64, is_access: true });
        replies.push(b'r');
        Ok(())
    }
}

/// The bytes before the first `|` are a client's requests, and the rest arrives over the question link. The relayed bytes must be a suffix
/// of the requests, since the session's own link stays silent.
fn fuzz_local_reads(piece: usize, data: &[u8]) {
    let (requests, answers) = data.split_at(data.iter().position(|byte| *byte == b'|').unwrap_or(data.len()));
    let (mut pieces, mut answers) = (requests.chunks(piece), answers.get(1..).unwrap_or_default().chunks(piece));
    let mut relay = Relay::default();
    let is_repeatable = Some::<fn(&resp::Args) -> bool>(|args| args[0].starts_with(b"G"));
    relay.configure(Settings { timeout_ms: 1000, reads_locally: true, is_repeatable, ..Settings::default() });
    relay.set_view(0, View { place: Place::Via(("primary".into(), 1)), history: HISTORY.into(), ..View::default() });
    let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
    let (address, origin) = ("192.0.2.1:1".into(), Origin::Moved);
    relay.add(
        0,
        0,
        Arrival { address, is_local: false, connected_ms: 0, origin, token, requests: Vec::new(), replies: Vec::new() },
    );
    relay.handle(
        0,
        0,
        Event::FromPrimary(alloc::format!("+PONG\r\n*0\r\n+RELAYING run {HISTORY} - carried version 3\r\n").as_bytes()),
    );
    let (mut forwarded, mut now_ms) = (Vec::new(), 0);
    loop {
        let (request, answer) = (pieces.next(), answers.next());
        relay.handle(now_ms, 0, Event::FromClient(request.unwrap_or_default()));
        relay.classify_requests(now_ms, 0, &Mirror);
        relay.advance_reads(now_ms, &mut Mirror);
        relay.handle_link(now_ms, LinkId::Questions, Event::FromPrimary(answer.unwrap_or_default()));
        relay.sessions_mut().take_requests(0, &mut forwarded);
        while relay.poll().is_some() {}
        if request.is_none() && answer.is_none() {
            let Some(wake_ms) = relay.reads_wake_ms() else { break };
            now_ms = now_ms.max(wake_ms);
        }
        now_ms += 1;
    }
    let replies = relay.sessions_mut().take_replies(0, Vec::new());
    assert!(requests.ends_with(&forwarded) && replies.is_empty() == (forwarded.len() == requests.len()));
    assert_eq!(relay.read_counts().local, replies.len() as u64);

    relay.handle(now_ms, 0, Event::LinkLost("reset"));
    assert!(!forwarded.is_empty() || !relay.sessions().is_closing(0));
}

/// A stream in blocks of so many bytes.
struct Blocks<'a>(&'a [u8], usize);

impl Backlog for Blocks<'_> {
    fn end(&self) -> u64 {
        self.0.len() as u64
    }

    fn boundary_before(&self, _: u64) -> Option<u64> {
        Some(0)
    }

    fn read(&self, offset: u64) -> &[u8] {
        let rest = self.0.get(offset as usize..).unwrap_or_default();
        &rest[..rest.len().min(self.1 - offset as usize % self.1)]
    }
}

/// The bytes before the first `|` are a doubt, and the rest is the backlog. The answer must depend neither on the size
/// of the blocks nor on earlier questions.
fn fuzz_index(piece: usize, data: &[u8]) -> Option<Resolution> {
    let (doubt, stream) = data.split_at(data.iter().position(|byte| *byte == b'|')?);
    let stream = &stream[1..];
    let doubt = LinkDoubt::parse(doubt)?;
    assert_eq!(LinkDoubt::parse(&doubt.encode()).as_ref(), Some(&doubt));

    // No fuzzer would find the name that belongs to a tag.
    let owner = Owner { name: u64::from_le_bytes(*b"our-name"), seed: 0 };
    let end = stream.len() as u64;
    let inquiry = Inquiry { doubt: &doubt, owner, holds: &|offset| offset <= end, committed: end };
    let mut echo = |args: &resp::Args| {
        let mut out = resp::Out::default();
        out.raw(args.get(1)?);
        Some(out)
    };

    let mut index = Index::default();
    let answer = index.resolve(&Blocks(stream, piece), &inquiry, &mut echo);
    assert_eq!(index.resolve(&Blocks(stream, piece), &inquiry, &mut echo), answer);
    assert_eq!(Index::default().resolve(&Blocks(stream, usize::MAX), &inquiry, &mut echo), answer);

    let resolution = answer.ok()?;
    assert!(resolution.written <= end && resolution.replies.is_empty() == (resolution.written == 0));
    Some(resolution)
}

/// The parts between the first three `|` are `heard` and two subscriptions, and the rest is the backlog. The replay must
/// be whole messages, and depend neither on the size of the blocks nor on earlier questions.
fn fuzz_replay(piece: usize, data: &[u8]) -> Option<usize> {
    let mut parts = data.splitn(4, |byte| *byte == b'|');
    let heard = Heard::parse(parts.next()?)?;
    assert_eq!(Heard::parse(heard.encode().as_bytes()).as_ref(), Some(&heard));
    let subscriptions = [Subscription::decode(parts.next()?)?, Subscription::decode(parts.next()?)?];
    let stream = parts.next()?;

    let end = stream.len() as u64;
    let horizon = Horizon { first: 0, oldest_unix_ms: 1_000_000_000_000, live_from: end / 8, own_from: end / 2 };
    let last_change =
        |piece| Messages::new(horizon).last_change_of_user(&Blocks(stream, piece), |record| record.ends_with(b"u"));
    assert_eq!(last_change(piece), last_change(usize::MAX));

    let missed = Missed {
        heard: heard.offset,
        subscriptions: &subscriptions,
        protocol: resp::Protocol::V2,
        had_events: piece.is_multiple_of(2),
        entitled_from: last_change(piece).unwrap_or(0),
    };
    let mut messages = Messages::new(horizon);
    let answer = messages.replay(&Blocks(stream, piece), missed, usize::MAX);
    assert_eq!(messages.replay(&Blocks(stream, piece), missed, usize::MAX), answer);
    assert_eq!(Messages::new(horizon).replay(&Blocks(stream, usize::MAX), missed, usize::MAX), answer);

    let replay = answer.ok()?;
    let mut rest = &replay[..];
    let mut count = 0;
    while !rest.is_empty() {
        let (_, len) = resp::parse_value(rest).expect("it is RESP").expect("it is whole");
        rest = &rest[len..];
        count += 1;
    }
    Some(count)
}

/// The bytes before the first `|` are a watched key, and the others a backlog.
fn fuzz_touches(piece: usize, data: &[u8]) -> Option<bool> {
    let mut parts = data.splitn(2, |byte| *byte == b'|');
    let key = parts.next()?;
    let stream = parts.next()?;
    let watches = crate::Watches::new(piece as u64 % 32, [(0, key, false)].into_iter())?;

    let names_keys = |name: &[u8], _: &[u8]| name.starts_with(b"S");
    let mut touches = crate::Touches::default();
    let answer = touches.spare(&watches, &Blocks(stream, piece), names_keys);
    assert_eq!(touches.spare(&watches, &Blocks(stream, piece), names_keys), answer);
    assert_eq!(crate::Touches::default().spare(&watches, &Blocks(stream, usize::MAX), names_keys), answer);
    Some(answer)
}

/// A session with unanswered writes loses its link at each `|`, and the bytes between arrive over one link. With an
/// even size of the pieces, the relay is a proxy.
fn fuzz_lost_links(piece: usize, data: &[u8]) -> Counts {
    let kind_of = |args: &resp::Args| match args[0].first() {
        Some(b'G') => RequestKind::Read,
        Some(b'B') => RequestKind::Blocking,
        Some(b'S') => RequestKind::Data,
        Some(_) | None => RequestKind::Other,
    };
    let mut relay = Relay::default();
    let is_proxy = piece.is_multiple_of(2);
    relay.configure(Settings { timeout_ms: 60_000, kind_of: Some(kind_of), is_proxy, ..Settings::default() });
    relay.set_view(0, View { place: Place::Via(("primary".into(), 1)), ..View::default() });

    let token = SessionToken { state: State::default().encode(), ..SessionToken::default() };
    let requests = b"SET\r\nGET\r\nSET\r\nBPOP\r\n".to_vec();
    let address = "192.0.2.1:1".into();
    let origin = Origin::Moved;
    relay.add(
        0,
        0,
        Arrival { address, is_local: false, connected_ms: 0, origin, token, requests, replies: Vec::new() },
    );

    let mut has_link = false;
    let mut replies_len = 0;
    for (seconds, bytes) in (0..).zip(data.split(|byte| *byte == b'|')) {
        let now_ms = 1000 * seconds;
        relay.tick(now_ms);

        for event in bytes.chunks(piece).map(Event::FromPrimary).chain([Event::LinkLost("reset")]) {
            relay.listen(now_ms, |_| crate::Carrier::Socket);
            while let Some(action) = relay.poll() {
                if matches!(action, Action::Connect(LinkId::Session(_), _) | Action::Disconnect(LinkId::Session(_))) {
                    has_link = matches!(action, Action::Connect(..));
                }
            }
            if has_link {
                relay.sessions_mut().take_requests(0, &mut Vec::new());
                relay.handle(now_ms, 0, event);
            }
            relay.check_invariants();
            replies_len += relay.sessions_mut().take_replies(0, Vec::new()).len();
        }
    }

    assert!(replies_len <= 3 * data.len() + 400);
    relay.counts()
}

/// The parts between `|` are the answers of a proxy's machines, in turn. Returns how often it has found a primary.
fn fuzz_watches(piece: usize, data: &[u8]) -> usize {
    let mut relay = Relay::default();
    relay.configure(Settings { is_proxy: true, group_name: Some("shop".into()), ..Settings::default() });
    relay.find_primary(0, alloc::vec![("db0".into(), 1), ("db1".into(), 1)], Memory::default());

    let mut found = 0;
    for (turn, answer) in data.split(|byte| *byte == b'|').enumerate() {
        if let Ok(Some((reply, _))) = resp::parse_value(answer)
            && let Some(whereabouts) = Whereabouts::parse(&reply)
        {
            let mut out = resp::Out::default();
            whereabouts.encode(&mut out);
            let (reply, _) = resp::parse_value(&out.buf).expect("it is RESP").expect("it is whole");
            assert_eq!(Whereabouts::parse(&reply), Some(whereabouts));
        }

        let now_ms = 300 * turn as i64;
        relay.tick(now_ms);
        for bytes in answer.chunks(piece) {
            relay.handle_link(now_ms, LinkId::Watch(turn % 3), Event::FromPrimary(bytes));
        }

        // The obstacle becomes part of an error reply, and each host a line of a file.
        let obstacle = relay.search(now_ms).obstacle.unwrap_or_default();
        assert!(!obstacle.contains(['\r', '\n']), "{obstacle:?}");
        while let Some(action) = relay.poll() {
            found += usize::from(matches!(action, Action::Found(..)));
            if let Action::Learned(machines) = action {
                assert!((1..=MACHINES_MAX).contains(&machines.len()));
                assert!(machines.iter().all(|(host, _)| !host.is_empty() && !host.contains(char::is_whitespace)));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    extern crate std;

    use std::format;

    #[test]
    fn the_corpus_runs() {
        let folder = format!("{}/../../fuzz/corpus/relay", env!("CARGO_MANIFEST_DIR"));
        let mut files = 0;
        for file in std::fs::read_dir(&folder).unwrap_or_else(|error| panic!("{folder}: {error}")) {
            super::fuzz_relay(&std::fs::read(file.unwrap().path()).unwrap());
            files += 1;
        }
        assert!(files > 0, "{folder} is empty");
    }

    /// A seed that is refused at its first byte would give the fuzzer nothing to begin with.
    #[test]
    fn the_seeds_of_receipts_and_proxies_get_to_their_ends() {
        let seed = |name: &str| {
            let bytes =
                std::fs::read(format!("{}/../../fuzz/corpus/relay/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap();
            (usize::from(bytes[0]) + 1, bytes[1..].to_vec())
        };

        let (piece, data) = seed("receipts");
        assert_eq!(super::fuzz_index(piece, &data).unwrap().replies, b":1\r\n:2\r\n");
        let (piece, data) = seed("messages");
        assert_eq!(super::fuzz_replay(piece, &data), Some(3));
        let (piece, data) = seed("subscriber");
        assert_eq!(super::fuzz_lost_links(piece, &data).moved, 2);
        let (piece, data) = seed("whereabouts");
        // The second primary answers while the starting proxy still waits for the first one's machines.
        assert_eq!(super::fuzz_watches(piece, &data), 1);
        for name in ["resolution", "resolution-of-proxy"] {
            let (piece, data) = seed(name);
            assert_eq!(super::fuzz_lost_links(piece, &data).continued, 1, "{name}");
        }

        let (_, data) = seed("introduction-of-proxy");
        let words: std::vec::Vec<&[u8]> = data.split(|byte| *byte == b'|').collect();
        let introduction = crate::Introduction::parse(&words).unwrap();
        assert!(introduction.address.is_none() && introduction.doubt.is_some() && introduction.earlier.is_some());
    }
}
