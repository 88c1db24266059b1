//! Writing a packet.

use super::{Body, Extension, Gossip, Header, NodeId, Origin, extension, kind};
use super::{FORCES_VOTE, GOSSIP_LEN, HEADER_LEN, IP_LEN, IS_PAUSED, KNOWS_EXTENSIONS, RESERVED_LEN};
use super::{SIGNATURE, VERSION};
use alloc::string::ToString;
use alloc::vec::Vec;
use base::host::Host;
use core::net::IpAddr;

/// The bytes of a packet, with a light header if `header` is `None`.
///
/// Gossip and extensions beyond the 65,535 that a header can count are left out.
///
/// # Panics
/// If a Pub/Sub message does not fit the packet's length of 32 bits. Peers refuse more than [`super::MAX_PUBLISHED`] bytes.
pub fn encode(header: Option<&Header>, body: &Body<'_>) -> Vec<u8> {
    let (gossip, extensions) =
        body.rumors().map_or((&[][..], &[][..]), |r| (countable(&r.gossip), countable(&r.extensions)));
    let published = if let Body::Publish { channel, message, .. } = body { channel.len() + message.len() } else { 0 };
    let head = if header.is_some() { HEADER_LEN } else { super::LIGHT_HEADER_LEN };
    let mut out = Vec::with_capacity(head + 8 + published + GOSSIP_LEN * gossip.len() + 64 * extensions.len());
    out.extend(SIGNATURE);
    out.extend([0; 4]);
    put_shorts(&mut out, &[VERSION]);
    match header {
        Some(header) => {
            put_shorts(&mut out, &[header.port, body.kind(), gossip.len() as u16]);
            put_header(&mut out, header, extensions.len() as u16);
        }
        None => put_shorts(&mut out, &[0, body.kind() | kind::LIGHT, 0]),
    }
    match body {
        Body::Ping(_) | Body::Pong(_) | Body::Meet(_) => {
            for entry in gossip.iter() {
                put_gossip(&mut out, entry);
            }
            for entry in extensions.iter() {
                put_extension(&mut out, entry);
            }
        }
        Body::Fail(id) => out.extend(id.as_bytes()),
        Body::Publish { channel, message, .. } => {
            out.extend(length(channel.len()));
            out.extend(length(message.len()));
            out.extend_from_slice(channel);
            out.extend_from_slice(message);
        }
        Body::Update { epoch, id, slots } => {
            out.extend(epoch.to_be_bytes());
            out.extend(id.as_bytes());
            out.extend_from_slice(slots.as_bytes());
        }
        Body::Module => out.extend([0; 13]),
        Body::VoteRequest | Body::Vote | Body::StartFailover => {}
    }
    let total = length(out.len());
    out[4..8].copy_from_slice(&total);
    out
}

fn countable<T>(entries: &[T]) -> &[T] {
    &entries[..entries.len().min(usize::from(u16::MAX))]
}

fn length(len: usize) -> [u8; 4] {
    u32::try_from(len).expect("a packet is shorter than 4 GiB").to_be_bytes()
}

fn put_shorts(out: &mut Vec<u8>, values: &[u16]) {
    out.extend(values.iter().flat_map(|value| value.to_be_bytes()));
}

/// An address as text, padded with NULs.
fn host_field(host: Option<Host>) -> [u8; IP_LEN] {
    let mut field = [0; IP_LEN];
    match host {
        // A packet has up to hundreds of addresses, and `to_string` would take most of the time.
        Some(Host::Ip(IpAddr::V4(ip))) => {
            let mut len = 0;
            for octet in ip.octets() {
                let text = u32::from_le_bytes([b'0' + octet / 100, b'0' + octet / 10 % 10, b'0' + octet % 10, b'.']);
                let zeros = usize::from(octet < 100) + usize::from(octet < 10);
                field[len..len + 4].copy_from_slice(&(text >> (8 * zeros)).to_le_bytes());
                len += 4 - zeros;
            }
            field[len - 1] = 0;
        }
        Some(Host::Name(name)) => field[..name.as_str().len()].copy_from_slice(name.as_str().as_bytes()),
        Some(Host::Ip(IpAddr::V6(ip))) => {
            for (place, byte) in field.iter_mut().zip(ip.to_string().bytes()) {
                *place = byte;
            }
        }
        None => {}
    }
    field
}

fn put_header(out: &mut Vec<u8>, header: &Header, extensions: u16) {
    for number in [header.current_epoch, header.config_epoch, header.offset] {
        out.extend(number.to_be_bytes());
    }
    out.extend(header.sender.as_bytes());
    out.extend_from_slice(header.slots.as_bytes());
    out.extend(header.primary.as_ref().map_or(&[0; NodeId::LEN], NodeId::as_bytes));
    out.extend(host_field(header.host));
    put_shorts(out, &[extensions]);
    out.extend(header.origin.map_or([0; RESERVED_LEN], Origin::write));
    put_shorts(out, &[header.other_port, header.bus_port, header.flags.0]);
    let bit = |is_set: bool, bit: u8| if is_set { bit } else { 0 };
    let marks = bit(header.is_paused, IS_PAUSED)
        | bit(header.forces_vote, FORCES_VOTE)
        | bit(header.knows_extensions || extensions > 0, KNOWS_EXTENSIONS);
    out.extend([u8::from(header.is_down), marks, 0, 0]);
}

fn put_gossip(out: &mut Vec<u8>, gossip: &Gossip) {
    let shorts = [gossip.port, gossip.bus_port, gossip.flags.0, gossip.other_port].map(u16::to_be_bytes);
    let mut entry = [0; GOSSIP_LEN];
    entry[..40].copy_from_slice(gossip.id.as_bytes());
    entry[40..44].copy_from_slice(&gossip.ping_sent_s.to_be_bytes());
    entry[44..48].copy_from_slice(&gossip.pong_received_s.to_be_bytes());
    entry[48..94].copy_from_slice(&host_field(gossip.host));
    entry[94..102].copy_from_slice(shorts.as_flattened());
    out.extend_from_slice(&entry);
}

fn put_extension(out: &mut Vec<u8>, entry: &Extension) {
    let mut put = |kind: u16, first: &[u8], second: &[u8]| {
        let len = (8 + first.len() + second.len()).next_multiple_of(8);
        let end = out.len() + len;
        out.extend(length(len));
        put_shorts(out, &[kind, 0]);
        out.extend_from_slice(first);
        out.extend_from_slice(second);
        out.resize(end, 0);
    };
    match entry {
        Extension::Hostname(text) => put(extension::HOSTNAME, text.as_bytes(), &[0]),
        Extension::HumanName(text) => put(extension::HUMAN_NAME, text.as_bytes(), &[0]),
        Extension::Forgotten { id, ttl_s } => put(extension::FORGOTTEN, id.as_bytes(), &ttl_s.to_be_bytes()),
        Extension::Shard(id) => put(extension::SHARD, id.as_bytes(), &[]),
        Extension::ClientIpv4(ip) => put(extension::CLIENT_IPV4, ip.to_string().as_bytes(), &[0]),
        Extension::ClientIpv6(ip) => put(extension::CLIENT_IPV6, ip.to_string().as_bytes(), &[0]),
        Extension::ClientPort(port) => put(extension::CLIENT_PORT, &port.to_be_bytes(), &[]),
        Extension::ClientTlsPort(port) => put(extension::CLIENT_TLS_PORT, &port.to_be_bytes(), &[]),
        Extension::Zone(text) => put(extension::ZONE, text.as_bytes(), &[0]),
    }
}
