use crate::api::Settings;
use crate::links::trunks::opening::{Opening, TrunkAnswer};
use crate::links::trunks::{Load, Trunks, Way};
use alloc::string::ToString;

type Named = Trunks<&'static str, u8>;

fn load(channels: usize, received_bytes: u64) -> impl Fn(u8) -> Load {
    move |_| Load { channels, has_room: channels < 10, received_bytes, has_heartbeats: false }
}

fn opened() -> Named {
    let mut trunks = Named::default();
    assert_eq!(trunks.choose(0, &"db1", load(0, 0)), Way::NewTrunk);
    trunks.add(0, "db1", 1, &Settings::default());
    assert_eq!(trunks.receive(0, 1, b"$14\r\nrekindle-relay\r\n+OK\r\n"), Some(TrunkAnswer::Accepted));
    trunks
}

#[test]
fn links_share_a_trunk_to_their_own_server_while_it_has_room() {
    let mut trunks = opened();
    assert_eq!(trunks.choose(0, &"db1", load(0, 0)), Way::Channel(1));
    assert_eq!(trunks.choose(5000, &"db1", load(9, 100)), Way::Channel(1));
    assert_eq!(trunks.choose(5000, &"db1", load(10, 100)), Way::NewTrunk);
    assert_eq!(trunks.choose(5000, &"db2", load(0, 100)), Way::NewTrunk);
}

#[test]
fn a_silent_trunk_gets_no_link_until_it_is_heard_again() {
    let mut trunks = opened();
    for (now_ms, received_bytes, way) in [
        (9000, 7, Way::Channel(1)),
        (9999, 7, Way::Channel(1)),
        (10_000, 7, Way::NewTrunk),
        (20_000, 8, Way::Channel(1)),
    ] {
        assert_eq!(trunks.choose(now_ms, &"db1", load(1, received_bytes)), way, "at {now_ms}");
    }
    trunks.suspect(30_000, load(1, 50));
    assert_eq!(trunks.choose(30_000, &"db1", load(1, 50)), Way::NewTrunk);
    assert_eq!(trunks.choose(30_000, &"db1", load(1, 51)), Way::Channel(1));
}

#[test]
fn an_attempt_takes_links_for_a_second_and_ends_with_the_last_of_them() {
    let mut trunks = Named::default();
    trunks.add(0, "db1", 1, &Settings::default());
    let ways = [0, 999, 1000].map(|now_ms| trunks.choose(now_ms, &"db1", load(0, 0)));
    assert_eq!(ways, [Way::Await(1), Way::Await(1), Way::NewTrunk]);
    assert!(trunks.is_connecting(1) && !trunks.take_requests(1).is_empty() && !trunks.is_connecting(1));
    assert_eq!([trunks.stop_waiting(1), trunks.stop_waiting(1)], [false, true]);
}

#[test]
fn a_server_without_trunks_gets_sockets_until_it_may_have_changed() {
    for is_link_lost in [false, true] {
        let mut trunks = Named::default();
        trunks.add(0, "db1", 1, &Settings::default());
        trunks.receive(0, 1, b"+PONG\r\n-ERR Unrecognized REPLCONF option: relay-trunk\r\n");
        trunks.remove(1);
        assert_eq!(trunks.choose(59_999, &"db1", load(0, 0)), Way::Socket);
        assert_eq!(trunks.choose(59_999, &"db2", load(0, 0)), Way::NewTrunk);
        if is_link_lost {
            trunks.suspect(59_999, load(0, 0));
        }
        assert_eq!(trunks.choose(if is_link_lost { 59_999 } else { 60_000 }, &"db1", load(0, 0)), Way::NewTrunk);
    }
}

#[test]
fn a_trunk_is_closed_a_minute_after_its_last_channel() {
    let mut trunks = opened();
    assert!(trunks.unused(100_000, load(1, 0)).is_empty() && trunks.unused(159_999, load(0, 0)).is_empty());
    assert_eq!(trunks.unused(160_000, load(0, 0)), [1]);
}

#[test]
fn each_answer_is_understood_in_any_pieces() {
    let refused = |why: &str| TrunkAnswer::Refused(why.to_string());
    let cases = [
        ("-NOAUTH\r\n+OK\r\n+OK\r\n", TrunkAnswer::Accepted),
        ("+PONG\r\n-ERR no password is set\r\n+OK\r\n", TrunkAnswer::Accepted),
        ("-NOAUTH\r\n+OK\r\n-NOTRUNK no\r\n", TrunkAnswer::Unsupported),
        ("-ERR max number of clients reached\r\n", TrunkAnswer::Full),
        ("-NOAUTH\r\n+OK\r\n-ERR max number of clients reached\r\n", TrunkAnswer::Full),
        ("-DENIED\r\n", refused("the connection gets \"DENIED\"")),
        ("-NOAUTH\r\n-WRONGPASS\r\n", refused("AUTH with masteruser and masterauth gets \"WRONGPASS\"")),
        ("-NOAUTH\r\n+OK\r\n-NOPERM\r\n", refused("the request for a trunk gets \"NOPERM\"")),
        ("HTTP/1.1 400\r\n", refused("its answer is not RESP")),
    ];
    for (replies, answer) in cases {
        for piece_len in [1, 1000] {
            let mut opening = Opening::new(&Settings { password: "secret".into(), ..Settings::default() });
            let found = replies.as_bytes().chunks(piece_len).find_map(|bytes| opening.receive(bytes));
            assert_eq!(found.as_ref(), Some(&answer), "{replies:?}");
        }
    }
}
