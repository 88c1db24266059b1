//! The corpus has pongs of real servers, each with the id `aaaa…`, the slots 0-99 and 200, and the epochs 7 and 5.

use super::fuzz::fuzz_packet;
use super::*;
use alloc::string::ToString;
use alloc::{format, vec};
use base::host::Host;
use core::net::IpAddr;
use proptest::collection::vec as many;
use proptest::option::of as maybe;
use proptest::prelude::*;
use proptest::sample::Index;

const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/cluster_bus");

fn pong_of(server: &str) -> Vec<u8> {
    std::fs::read(format!("{CORPUS}/pong-{server}")).unwrap()
}

fn id(letter: u8) -> NodeId {
    NodeId::parse(&[letter; 40]).unwrap()
}

fn extensions_of(server: &str) -> Vec<Extension> {
    let all = decode(&pong_of(server)).unwrap().body.rumors().unwrap().extensions.clone();
    all.into_iter().filter(|extension| !matches!(extension, Extension::Shard(_))).collect()
}

#[test]
fn the_corpus_runs() {
    let files = std::fs::read_dir(CORPUS).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
    assert!(files.map(|bytes| fuzz_packet(&bytes)).count() > 0);
}

#[test]
fn the_headers_of_real_servers_are_read() {
    for server in ["redis-7.0", "redis-8.8", "valkey-9.1"] {
        let header = decode(&pong_of(server)).unwrap().header.unwrap();
        assert_eq!((header.sender, header.primary, header.current_epoch, header.config_epoch), (id(b'a'), None, 7, 5));
        assert_eq!((header.host, header.port, header.bus_port), (Some(Host::Ip([127, 0, 0, 1].into())), 28711, 38711));
        assert_eq!(header.slots.ranges().collect::<Vec<_>>(), [0..=99, 200..=200]);
        assert_eq!(header.flags.text(), "myself,master");
    }
}

#[test]
fn a_pong_of_valkey_is_written_back_byte_for_byte() {
    let bytes = pong_of("valkey-9.1");
    let packet = decode(&bytes).unwrap();
    assert_eq!(encode(packet.header.as_ref(), &packet.body), bytes);
}

#[test]
fn extensions_are_read_and_the_secret_of_redis_8_is_no_address() {
    let names = [Extension::Hostname("one.example".into()), Extension::HumanName("one".into())];
    assert_eq!(extensions_of("redis-7.0"), names[..1]);
    assert_eq!(extensions_of("redis-8.8"), names);
    let own = [
        Extension::ClientIpv4([192, 0, 2, 4].into()),
        Extension::ClientIpv6("2001:db8::4".parse().unwrap()),
        Extension::ClientPort(77),
        Extension::ClientTlsPort(78),
        Extension::Zone("z1".into()),
    ];
    assert_eq!(extensions_of("valkey-9.1"), [&names[..], &own].concat());
}

#[test]
fn a_text_that_would_break_a_line_is_skipped() {
    let header = decode(&pong_of("redis-7.0")).unwrap().header;
    for text in ["a b", "a\nb", "a,b", "a=b", "a\"b", &"a".repeat(256)] {
        let extensions = [Extension::Hostname, Extension::HumanName, Extension::Zone].map(|make| make(text.into()));
        let bytes = encode(header.as_ref(), &Body::Ping(Rumors { gossip: vec![], extensions: extensions.into() }));
        assert_eq!(decode(&bytes).unwrap().body, Body::Ping(Rumors::default()), "{text:?}");
    }
}

#[test]
fn a_light_packet_has_a_header_of_sixteen_bytes() {
    let body = Body::Publish { sharded: true, channel: b"ch", message: b"hey" };
    let bytes = b"RCmb\0\0\0\x1d\0\x01\0\0\x80\x0a\0\0\0\0\0\x02\0\0\0\x03chhey";
    assert_eq!(encode(None, &body), bytes);
    assert_eq!(decode(bytes), Ok(Packet { header: None, body }));
    assert_eq!((frame(&bytes[..13]), frame(&bytes[..14])), (Ok(None), Ok(Some(29))));
}

#[test]
fn each_kind_of_damage_is_named() {
    let pong = pong_of("redis-7.0");
    let extension = HEADER_LEN + GOSSIP_LEN * usize::from(pong[15]);
    let cases: [(usize, &[u8], &str); 15] = [
        (0, b"*1\r\n", "the packet does not begin with the signature RCmb"),
        (4, &2255u32.to_be_bytes(), "a packet of this type cannot be 2255 bytes long"),
        (4, &[255; 4], "a packet of this type cannot be 4294967295 bytes long"),
        (8, &[0, 2], "the packet has version 2 of the protocol, not 1"),
        (12, &[0, 11], "the packet has the unknown type 11"),
        (12, &[128, 0], "a packet of type 0 cannot have a light header"),
        (12, &[0, 4], "the packet ends within its body"),
        (14, &[255, 255], "the packet ends within its gossip"),
        (16, &[255; 8], "the epoch 18446744073709551615 is greater than 9223372036854775807"),
        (24, &[128, 0, 0, 0, 0, 0, 0, 0], "the epoch 9223372036854775808 is greater than 9223372036854775807"),
        (40, b"A", "the id of the sender is not 40 characters of [0-9a-z]"),
        (2128, b"a", "the id of the sender's primary is not 40 characters of [0-9a-z]"),
        (2214, &[0, 0], "the packet is 24 bytes longer than its content"),
        (extension, &[0, 0, 0, 12], "an extension's length is 12, not a positive multiple of 8"),
        (extension, &[255, 255, 255, 248], "the packet ends within its extensions"),
    ];
    for (at, damage, expected) in cases {
        let mut bytes = pong.clone();
        bytes[at..at + damage.len()].copy_from_slice(damage);
        assert_eq!(decode(&bytes).unwrap_err().to_string(), expected);
    }
}

fn ids() -> impl Strategy<Value = NodeId> {
    any::<[u8; 20]>().prop_map(NodeId::from_random)
}

fn slots() -> impl Strategy<Value = SlotSet> {
    many(0..16384u16, 0..8).prop_map(|slots| {
        let mut set = SlotSet::default();
        for slot in slots {
            set.insert(slot);
        }
        set
    })
}

fn hosts() -> impl Strategy<Value = Host> {
    prop_oneof![any::<IpAddr>().prop_map(Host::Ip), "[a-z][a-z0-9._-]{0,44}".prop_map(|name| name.parse().unwrap())]
}

prop_compose! {
    fn headers()(
        [port, other_port, bus_port, flags] in any::<[u16; 4]>(),
        (current_epoch, config_epoch, offset) in (0..=MAX_EPOCH, 0..=MAX_EPOCH, any::<u64>()),
        (sender, primary, slots, host) in (ids(), maybe(ids()), slots(), maybe(hosts())),
        [is_down, is_paused, forces_vote] in any::<[bool; 3]>(),
        origin in any::<Option<(u64, Option<core::num::NonZeroU64>, [bool; 2])>>(),
    ) -> Header {
        let origin = origin.map(|(run, group, [refuses_copy, may_forget])| {
            Origin { run: RunId(run), group, refuses_copy, may_forget }
        });
        Header {
            port, other_port, bus_port, current_epoch, config_epoch, offset, sender, slots, primary, host, is_down, is_paused,
            forces_vote, flags: Flags(flags), knows_extensions: true, origin,
        }
    }
}

prop_compose! {
    fn gossip()(
        (id, host) in (ids(), maybe(hosts())),
        [ping_sent_s, pong_received_s] in any::<[u32; 2]>(),
        [port, other_port, bus_port, flags] in any::<[u16; 4]>(),
    ) -> Gossip {
        Gossip { id, ping_sent_s, pong_received_s, host, port, other_port, bus_port, flags: Flags(flags) }
    }
}

fn bodies() -> impl Strategy<Value = Body<'static>> {
    let extension = prop_oneof![
        "[a-z.-]{0,20}".prop_map(Extension::Hostname),
        "[a-zä_:]{0,20}".prop_map(Extension::HumanName),
        (ids(), any::<u64>()).prop_map(|(id, ttl_s)| Extension::Forgotten { id, ttl_s }),
        ids().prop_map(Extension::Shard),
        any::<Ipv6Addr>().prop_map(Extension::ClientIpv6),
    ];
    prop_oneof![
        4 => (many(gossip(), 0..4), many(extension, 0..4))
            .prop_map(|(gossip, extensions)| Body::Meet(Rumors { gossip, extensions })),
        1 => ids().prop_map(Body::Fail),
        1 => (0..=MAX_EPOCH, ids(), slots()).prop_map(|(epoch, id, slots)| Body::Update { epoch, id, slots }),
        1 => any::<bool>().prop_map(|sharded| Body::Publish { sharded, channel: b"", message: b"\0\r\n" }),
        1 => proptest::sample::select(vec![Body::VoteRequest, Body::Vote, Body::StartFailover, Body::Module]),
    ]
}

proptest! {
    #[test]
    fn what_is_written_is_read_and_damage_never_panics(
        header in headers(),
        body in bodies(),
        damage in many(any::<(Index, u8)>(), 1..4),
    ) {
        let mut bytes = encode(Some(&header), &body);
        prop_assert_eq!(decode(&bytes), Ok(Packet { header: Some(header), body }));
        for (index, byte) in damage {
            // Any bytes are a valid set of slots, so those are left alone.
            let at = index.index(bytes.len() - 2048);
            bytes[if at < 80 { at } else { at + 2048 }] = byte;
        }
        fuzz_packet(&bytes);
    }
}

#[test]
fn addresses_are_written_and_read_as_the_standard_library_does() {
    let mut bytes = pong_of("valkey-9.1");
    let at = bytes.windows(9).position(|text| text == b"127.0.0.1").unwrap();
    let valid = ["0.9.10.99", "100.199.200.255", "255.255.255.255", "0.0.0.0", "::1", "::ffff:1.2.3.4"];
    let invalid = ["", "1.2.3", "1.2.3.", "1.2.3.4.", "1.2.3.4/", "01.2.3.4", "1.2.3.256", "1.2.3.1000", "1..3.4"];
    for text in valid.into_iter().chain(invalid) {
        bytes[at..at + IP_LEN].fill(0);
        bytes[at..at + text.len()].copy_from_slice(text.as_bytes());
        let Packet { header, body } = decode(&bytes).unwrap();
        assert_eq!(header.as_ref().unwrap().host, text.parse().ok().map(Host::Ip), "{text}");
        assert_eq!(encode(header.as_ref(), &body) == bytes, valid.contains(&text) || text.is_empty(), "{text}");
    }
}
