use crate::primary::backlog::Backlog;
use crate::primary::replay::{Horizon, Messages, Missed, NoReplay, REPLAY_OF_MESSAGES_BYTES_MAX};
use crate::primary::reporter::Reporter;
use crate::session::listening::{Listening, TooMany};
use crate::wire::scripts::CARRIED_BYTES_MAX;
use crate::wire::subscriptions::{Subscription, SubscriptionKind, is_replayable, may_get_events};
use SubscriptionKind::{Channel, Pattern, Shard};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use resp::Protocol;

const NOW_MS: i64 = 1_800_000_000_000;

#[derive(Default)]
struct Stream(Vec<u8>);

impl Stream {
    /// Appends a command, and returns its offset.
    fn push(&mut self, line: &str) -> u64 {
        let offset = self.end();
        resp::encode_command(&mut self.0, line.split(' ').map(str::as_bytes).collect::<Vec<_>>().into_iter());
        offset
    }

    fn beat(&mut self, age_s: i64) -> u64 {
        self.push(&format!("PING {}", NOW_MS - 1000 * age_s))
    }

    /// The list of a primary that is promoted now.
    fn promote(&self, live_from: u64) -> Messages {
        Messages::new(Horizon { first: 0, oldest_unix_ms: NOW_MS - 60_000, live_from, own_from: self.end() })
    }

    fn replay(&self, messages: &mut Messages, heard: u64, to: &[Subscription]) -> Result<Vec<String>, NoReplay> {
        let bytes = messages.replay(
            self,
            Missed { heard, subscriptions: to, protocol: Protocol::V2, had_events: true, entitled_from: 0 },
            usize::MAX,
        )?;

        let mut lines = Vec::new();
        let mut rest = &bytes[..];
        while let Some((message, len)) = resp::parse_value(rest).unwrap() {
            let words = message.elements().iter().map(|word| str::from_utf8(word.as_bytes().unwrap()).unwrap());
            lines.push(words.collect::<Vec<_>>().join(" "));
            rest = &rest[len..];
        }
        Ok(lines)
    }
}

impl Backlog for Stream {
    fn end(&self) -> u64 {
        self.0.len() as u64
    }

    fn boundary_before(&self, _: u64) -> Option<u64> {
        Some(0)
    }

    fn read(&self, offset: u64) -> &[u8] {
        let rest = self.0.get(offset as usize..).unwrap_or_default();
        &rest[..rest.len().min(7)]
    }
}

fn to(kind: SubscriptionKind, name: &str) -> Subscription {
    Subscription { kind, name: name.into() }
}

#[test]
fn a_replay_has_the_matching_messages_of_both_primaries_in_the_order_of_the_stream() {
    let mut stream = Stream::default();
    stream.push("PUBLISH news heard");
    let heard = stream.push("publish news 1");
    for line in ["SET news PUBLISH", "SPUBLISH news 2", "PUBLISH other 3", "MULTI", "PUBLISH night 4", "EXEC"] {
        stream.push(line);
    }
    let mut messages = stream.promote(0);
    let all = [to(Pattern, "n*"), to(Shard, "news"), to(Channel, "news")];
    let inherited = ["message news 1", "pmessage n* news 1", "smessage news 2", "pmessage n* night 4"];
    assert_eq!(stream.replay(&mut messages, heard, &all).unwrap(), inherited);

    stream.push("PUBLISH news 5");
    assert_eq!(stream.replay(&mut messages, heard, &all[2..]).unwrap(), ["message news 1", "message news 5"]);
    assert_eq!(stream.replay(&mut messages, u64::MAX, &all[2..]).unwrap(), ["message news 5"]);
}

#[test]
fn a_value_that_imitates_a_message_is_not_replayed() {
    let mut stream = Stream::default();
    stream.push("SET key *3\r\n$7\r\nPUBLISH\r\n$4\r\nnews\r\n$1\r\nx\r\n");
    let mut messages = stream.promote(0);

    for heard in 0..stream.end() {
        assert_eq!(stream.replay(&mut messages, heard, &[to(Channel, "news")]), Ok(Vec::new()));
    }
}

#[test]
fn no_replay_reaches_a_message_from_more_than_a_minute_before_the_promotion() {
    let news = [to(Channel, "news")];
    let mut stream = Stream::default();
    let before_old_beat = stream.push("PUBLISH news 1");
    stream.beat(61);
    let after_old_beat = stream.push("PUBLISH news 2");
    let recent_beat = stream.beat(51);
    stream.push("PUBLISH news 3");

    let mut messages = stream.promote(0);
    for heard in [before_old_beat, after_old_beat] {
        assert_eq!(stream.replay(&mut messages, heard, &news), Err(NoReplay::Backlog));
    }
    assert_eq!(stream.replay(&mut messages, recent_beat, &news).unwrap(), ["message news 3"]);
}

#[test]
fn a_message_without_an_earlier_heartbeat_is_replayed_only_if_the_server_has_seen_it_arrive() {
    let news = [to(Channel, "news")];
    let mut stream = Stream::default();
    stream.push("PUBLISH news loaded");
    let live = stream.push("PUBLISH news live");

    let mut messages = stream.promote(live);
    assert_eq!(stream.replay(&mut messages, 0, &news), Err(NoReplay::Backlog));
    assert_eq!(stream.replay(&mut messages, live, &news).unwrap(), ["message news live"]);
}

#[test]
fn a_minute_of_elections_without_a_heartbeat_keeps_no_subscriber_from_the_messages_that_the_server_has_seen_arrive() {
    let news = [to(Channel, "news")];
    let record = [&b"PING"[..], b"quorum 0123456789abcdef 2 3"];
    for (age_s, reaches_loaded) in [(70, false), (50, true)] {
        let mut stream = Stream::default();
        stream.beat(age_s);
        resp::encode_command(&mut stream.0, record.into_iter());
        let loaded = stream.push("PUBLISH news loaded");
        let live = stream.push("PUBLISH news live");

        let mut messages = stream.promote(live);
        assert_eq!(stream.replay(&mut messages, live, &news).unwrap(), ["message news live"]);
        assert_eq!(stream.replay(&mut messages, loaded, &news).is_ok(), reaches_loaded);
    }
}

#[test]
fn after_a_long_outage_a_subscriber_that_has_missed_no_old_message_gets_the_new_ones() {
    let mut stream = Stream::default();
    stream.beat(3600);
    let mut messages = stream.promote(stream.end());
    stream.push("PUBLISH news 1");

    assert_eq!(stream.replay(&mut messages, 0, &[to(Channel, "news")]).unwrap(), ["message news 1"]);
}

#[test]
fn a_replay_is_refused_beyond_its_limit_and_put_off_without_room() {
    let mut stream = Stream::default();
    let large = format!("PUBLISH news {}", "x".repeat(REPLAY_OF_MESSAGES_BYTES_MAX / 2));
    stream.push(&large);
    let second = stream.push(&large);
    let mut messages = stream.promote(0);

    let subscriptions = &[to(Channel, "news")];
    let from = |heard| Missed { heard, subscriptions, protocol: Protocol::V3, had_events: true, entitled_from: 0 };
    assert_eq!(messages.replay(&stream, from(0), usize::MAX), Err(NoReplay::Size));
    assert_eq!(messages.replay(&stream, from(second), 1 << 20), Err(NoReplay::NoRoom));
}

#[test]
fn the_replays_of_a_round_share_a_budget_in_which_skipped_channels_count() {
    const CHANNELS: usize = 100_000;
    let mut stream = Stream::default();
    for number in 0..CHANNELS {
        stream.push(&format!("PUBLISH {number} old"));
    }
    let mut messages = stream.promote(0);

    let missed = Missed {
        heard: stream.end(),
        subscriptions: &[to(Pattern, "n*")],
        protocol: Protocol::V2,
        had_events: true,
        entitled_from: 0,
    };
    let served = (0..100).take_while(|_| messages.replay(&stream, missed, usize::MAX).is_ok()).count();
    assert_eq!(served * CHANNELS, 4_000_000);
    assert_eq!(messages.replay(&stream, missed, usize::MAX), Err(NoReplay::NoRoom));

    messages.begin_round();
    assert_eq!(messages.replay(&stream, missed, usize::MAX), Ok(Vec::new()));
}

#[test]
fn only_a_subscription_whose_messages_are_all_in_the_stream_is_replayable() {
    let cases = [
        (Channel, "news", true),
        (Channel, "__Booksleeve_MasterChanged", true),
        (Channel, "__keyspace@0__:k", false),
        (Channel, "__redis__:invalidate", false),
        (Channel, "__sentinel__:hello", false),
        (Shard, "__keyspace@0__:k", true),
        (Pattern, "socket.io#/#*", true),
        (Pattern, "__ke", true),
        (Pattern, "_?kex*", true),
        (Pattern, "*", false),
        (Pattern, "*:expired", false),
        (Pattern, "_?k\\ey*", false),
        (Pattern, "[_]_keyevent@0__:del", false),
        (Pattern, "__sentinel*", true),
    ];
    for (kind, name, expected) in cases {
        let is_whole = is_replayable(kind, name.as_bytes()) && !may_get_events(kind, name.as_bytes());
        assert_eq!(is_whole, expected, "{kind:?} {name}");
    }
}

#[test]
fn a_relay_adopts_subscriptions_and_their_offset_only_with_a_whole_frame() {
    let mut listening = Listening::default();
    listening.begin(to(Channel, "a")).unwrap();
    listening.hear(10);
    assert!(!listening.is_subscribed());
    listening.end_frame().unwrap();

    listening.settle(20);
    listening.end(Some(to(Channel, "a"))).unwrap();
    listening.begin(to(Channel, "b")).unwrap();
    listening.hear(30);
    assert_eq!(listening.subscriptions(), [to(Channel, "a")]);
    assert_eq!(listening.heard("id").unwrap().offset, 20);

    listening.end_frame().unwrap();
    assert_eq!(listening.subscriptions(), [to(Channel, "b")]);
    assert_eq!(listening.heard("id").unwrap().offset, 30);

    listening.end_frame().unwrap();
    assert_eq!(listening.heard("id"), None);
}

#[test]
fn subscriptions_that_come_and_go_take_no_room_at_the_relay() {
    let name = "n".repeat(CARRIED_BYTES_MAX / 5);
    let mut listening = Listening::default();
    for number in 0..20 {
        let subscription = to(Channel, &format!("{number}{name}"));
        listening.begin(subscription.clone()).unwrap();
        listening.end(Some(subscription)).unwrap();
    }
    assert_eq!(listening.memory_bytes(), 0);

    let outcomes: Vec<_> = (0..5).map(|number| listening.begin(to(Channel, &format!("{number}{name}")))).collect();
    assert_eq!(outcomes[3..], [Ok(()), Err(TooMany)]);
}

#[test]
fn output_of_a_suspended_script_leaves_no_point_to_resume_from() {
    let mut reporter = Reporter::default();
    reporter.add(Channel, b"news");
    reporter.observe(30, Some(100));

    reporter.observe(30, None);
    assert_eq!(reporter.heard_at(30), Some(100));
    reporter.observe(60, None);
    assert_eq!(reporter.heard_at(60), None);
}

#[test]
fn a_subscriber_of_everything_could_resume_only_while_events_are_off() {
    let mut reporter = Reporter::default();
    reporter.add(Channel, b"news");
    assert!(!reporter.note_events(true));
    reporter.add(Pattern, b"*");
    reporter.observe(30, Some(100));
    assert_eq!(reporter.heard_at(30), None);

    assert!(reporter.note_events(false));
    assert_eq!(reporter.heard_at(30), Some(100));

    reporter.note_events(true);
    reporter.remove(Pattern, b"*");
    reporter.observe(60, Some(200));
    assert_eq!(reporter.heard_at(60), Some(200));
}

#[test]
fn no_replay_has_a_message_from_before_the_last_change_of_its_user() {
    let mut stream = Stream::default();
    stream.beat(1);
    let old = stream.push("PUBLISH news old");
    stream.push("PING rekindle-shared,alice");
    let recent = stream.push("PUBLISH news recent");
    stream.push("PING rekindle-shared,bob");
    let mut messages = stream.promote(0);

    let mut replay = |stream: &Stream, user: &str, heard: u64, channel: &str| {
        let entitled_from = messages.last_change_of_user(stream, |record| record.ends_with(user.as_bytes()))?;
        let subscriptions = &[to(Channel, channel)];
        let missed = Missed { heard, subscriptions, protocol: Protocol::V2, had_events: false, entitled_from };
        messages.replay(stream, missed, usize::MAX).map(|bytes| !bytes.is_empty())
    };
    assert_eq!(replay(&stream, "alice", old, "news"), Err(NoReplay::ChangedUser));
    assert_eq!(replay(&stream, "alice", recent, "news"), Ok(true));
    assert_eq!(replay(&stream, "bob", recent, "news"), Err(NoReplay::ChangedUser));
    assert_eq!(replay(&stream, "carol", old, "news"), Ok(true));
    assert_eq!(replay(&stream, "bob", old, "quiet"), Ok(false), "an idle subscriber has missed nothing");

    // A change that is too long to read may be anybody's.
    stream.push(&format!("PING rekindle-shared,{}", "x".repeat(300_000)));
    assert_eq!(replay(&stream, "carol", old, "news"), Err(NoReplay::ChangedUser));
}
