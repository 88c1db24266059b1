//! Finding the end of a packet, and reading one. Only bytes that have arrived are ever allocated for.

use super::{Body, Extension, Flags, Gossip, Header, NodeId, Packet, Rumors, extension, is_hostname, is_label, kind};
use super::{FORCES_VOTE, GOSSIP_LEN, HEADER_LEN, IP_LEN, IS_PAUSED, KNOWS_EXTENSIONS, LIGHT_HEADER_LEN};
use super::{MAX_EPOCH, MAX_PUBLISHED, Origin, SIGNATURE, VERSION};
use alloc::string::String;
use alloc::vec::Vec;
use base::host::Host;
use base::slots::SlotSet;
use core::fmt;
use core::net::IpAddr;
use core::str::FromStr;

/// The longest packet that carries no message of a client or a module. It has room for all that a header can count.
const MAX_CONTROL_LEN: usize = 16 << 20;

/// Why the bytes on a link cannot be cut into packets. The link is of no further use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameError {
    /// The first four bytes are not `RCmb`.
    Signature,
    /// The packet's length is less than its header's, or more than its type allows.
    Length(u32),
}

impl fmt::Display for FrameError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Signature => f.write_str("the packet does not begin with the signature RCmb"),
            Self::Length(len) => write!(f, "a packet of this type cannot be {len} bytes long"),
        }
    }
}

/// Why a packet is dropped. The next packet on its link can still be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PacketError {
    /// The bytes are no packet at all.
    Frame(FrameError),
    /// The packet has this unknown version of the protocol.
    Version(u16),
    /// The packet has this unknown type.
    UnknownKind(u16),
    /// A packet of this type must have a full header.
    LightHeader(u16),
    /// The packet ends within the part with this name.
    EndsWithin(&'static str),
    /// This many bytes follow the packet's content.
    Surplus(usize),
    /// The field with this name holds no node id.
    Id(&'static str),
    /// This epoch is greater than [`MAX_EPOCH`].
    Epoch(u64),
    /// An extension has this length, which is not a positive multiple of 8.
    ExtensionLength(u32),
}

impl fmt::Display for PacketError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Frame(error) => error.fmt(f),
            Self::Version(version) => write!(f, "the packet has version {version} of the protocol, not {VERSION}"),
            Self::UnknownKind(kind) => write!(f, "the packet has the unknown type {kind}"),
            Self::LightHeader(kind) => write!(f, "a packet of type {kind} cannot have a light header"),
            Self::EndsWithin(part) => write!(f, "the packet ends within its {part}"),
            Self::Surplus(bytes) => write!(f, "the packet is {bytes} bytes longer than its content"),
            Self::Id(field) => write!(f, "the id of the {field} is not 40 characters of [0-9a-z]"),
            Self::Epoch(epoch) => write!(f, "the epoch {epoch} is greater than {MAX_EPOCH}"),
            Self::ExtensionLength(len) => write!(f, "an extension's length is {len}, not a positive multiple of 8"),
        }
    }
}

/// The type of the packet at the beginning of `buffer`, without the mark of a light header, once it has arrived.
pub fn kind_of(buffer: &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes([*buffer.get(12)?, *buffer.get(13)?]) & !kind::LIGHT)
}

/// The length of the packet at the beginning of `buffer`, once its type has arrived. The rest may still be missing.
pub fn frame(buffer: &[u8]) -> Result<Option<usize>, FrameError> {
    if buffer.iter().zip(SIGNATURE).any(|(byte, expected)| byte != expected) {
        return Err(FrameError::Signature);
    }
    let Some(head) = buffer.first_chunk::<14>() else { return Ok(None) };
    let len = u32::from_be_bytes([head[4], head[5], head[6], head[7]]);
    let marked = u16::from_be_bytes([head[12], head[13]]);
    let least = if marked & kind::LIGHT == 0 { HEADER_LEN } else { LIGHT_HEADER_LEN };
    let most = match marked & !kind::LIGHT {
        kind::PUBLISH | kind::PUBLISH_SHARD | kind::MODULE => least + 8 + MAX_PUBLISHED,
        _ => MAX_CONTROL_LEN,
    };
    if (least..=most).contains(&(len as usize)) { Ok(Some(len as usize)) } else { Err(FrameError::Length(len)) }
}

/// Reads the packet that is all of `bytes`.
pub fn decode(bytes: &[u8]) -> Result<Packet<'_>, PacketError> {
    let len = frame(bytes).map_err(PacketError::Frame)?.ok_or(PacketError::EndsWithin("header"))?;
    if len != bytes.len() {
        return Err(bytes.len().checked_sub(len).map_or(PacketError::EndsWithin("length"), PacketError::Surplus));
    }
    let mut reader = Reader { rest: &bytes[8..], part: "header" };
    let (version, port, marked, count) = (reader.u16()?, reader.u16()?, reader.u16()?, reader.u16()?);
    if version != VERSION {
        return Err(PacketError::Version(version));
    }
    let kind = marked & !kind::LIGHT;
    let (header, extensions) = if marked == kind {
        reader.header(port).map(|(header, extensions)| (Some(header), extensions))?
    } else if matches!(kind, kind::PUBLISH | kind::PUBLISH_SHARD | kind::MODULE) {
        (None, 0)
    } else {
        return Err(PacketError::LightHeader(kind));
    };
    reader.part = "body";
    let body = match kind {
        kind::PING => Body::Ping(reader.rumors(count, extensions)?),
        kind::PONG => Body::Pong(reader.rumors(count, extensions)?),
        kind::MEET => Body::Meet(reader.rumors(count, extensions)?),
        kind::FAIL => Body::Fail(reader.id("failed node")?),
        kind::PUBLISH | kind::PUBLISH_SHARD => {
            let (channel, message) = (reader.u32()?, reader.u32()?);
            let (channel, message) = (reader.take(channel as usize)?, reader.take(message as usize)?);
            Body::Publish { sharded: kind == kind::PUBLISH_SHARD, channel, message }
        }
        kind::VOTE_REQUEST => Body::VoteRequest,
        kind::VOTE => Body::Vote,
        kind::UPDATE => Body::Update { epoch: reader.epoch()?, id: reader.id("updated node")?, slots: reader.slots()? },
        kind::START_FAILOVER => Body::StartFailover,
        kind::MODULE => return Ok(Packet { header, body: Body::Module }),
        _ => return Err(PacketError::UnknownKind(kind)),
    };
    if reader.rest.is_empty() { Ok(Packet { header, body }) } else { Err(PacketError::Surplus(reader.rest.len())) }
}

/// The unread bytes of a packet, and the name of the part that they begin with.
struct Reader<'a> {
    rest: &'a [u8],
    part: &'static str,
}

impl<'a> Reader<'a> {
    fn take(&mut self, len: usize) -> Result<&'a [u8], PacketError> {
        self.rest.split_off(..len).ok_or(PacketError::EndsWithin(self.part))
    }

    fn array<const N: usize>(&mut self) -> Result<&'a [u8; N], PacketError> {
        let (array, rest) = self.rest.split_first_chunk().ok_or(PacketError::EndsWithin(self.part))?;
        self.rest = rest;
        Ok(array)
    }

    fn u16(&mut self) -> Result<u16, PacketError> {
        Ok(u16::from_be_bytes(*self.array()?))
    }

    fn u32(&mut self) -> Result<u32, PacketError> {
        Ok(u32::from_be_bytes(*self.array()?))
    }

    fn u64(&mut self) -> Result<u64, PacketError> {
        Ok(u64::from_be_bytes(*self.array()?))
    }

    fn epoch(&mut self) -> Result<u64, PacketError> {
        let epoch = self.u64()?;
        if epoch > MAX_EPOCH { Err(PacketError::Epoch(epoch)) } else { Ok(epoch) }
    }

    fn id(&mut self, field: &'static str) -> Result<NodeId, PacketError> {
        NodeId::parse(self.take(NodeId::LEN)?).ok_or(PacketError::Id(field))
    }

    fn host(&mut self) -> Result<Option<Host>, PacketError> {
        let field = self.take(IP_LEN)?;
        Ok(ipv4(field).map(Host::Ip).or_else(|| parsed(field)))
    }

    fn slots(&mut self) -> Result<SlotSet, PacketError> {
        Ok(SlotSet::from_bytes(self.array()?))
    }

    /// The header from its epochs on, and the number of extensions.
    fn header(&mut self, port: u16) -> Result<(Header, u16), PacketError> {
        let (current_epoch, config_epoch, offset) = (self.epoch()?, self.epoch()?, self.u64()?);
        let (sender, slots) = (self.id("sender")?, self.slots()?);
        let primary = match self.take(NodeId::LEN)? {
            id if id == [0; NodeId::LEN] => None,
            id => Some(NodeId::parse(id).ok_or(PacketError::Id("sender's primary"))?),
        };
        let (host, extensions) = (self.host()?, self.u16()?);
        let origin = Origin::read(self.array()?);
        let (other_port, bus_port, flags) = (self.u16()?, self.u16()?, Flags(self.u16()?));
        let &[state, marks, _, _] = self.array()?;
        let header = Header {
            port,
            other_port,
            bus_port,
            current_epoch,
            config_epoch,
            offset,
            sender,
            slots,
            primary,
            host,
            flags,
            is_down: state != 0,
            is_paused: marks & IS_PAUSED != 0,
            forces_vote: marks & FORCES_VOTE != 0,
            knows_extensions: marks & KNOWS_EXTENSIONS != 0,
            origin,
        };
        Ok((header, if marks & KNOWS_EXTENSIONS == 0 { 0 } else { extensions }))
    }

    fn rumors(&mut self, count: u16, extensions: u16) -> Result<Rumors, PacketError> {
        self.part = "gossip";
        let mut entries = Reader { rest: self.take(usize::from(count) * GOSSIP_LEN)?, part: self.part };
        let mut rumors = Rumors { gossip: Vec::with_capacity(count.into()), extensions: Vec::new() };
        for _ in 0..count {
            rumors.gossip.push(entries.gossip()?);
        }
        self.part = "extensions";
        for _ in 0..extensions {
            let (len, kind, _unused) = (self.u32()?, self.u16()?, self.u16()?);
            if len == 0 || len % 8 != 0 {
                return Err(PacketError::ExtensionLength(len));
            }
            let mut data = Reader { rest: self.take(len as usize - 8)?, part: self.part };
            rumors.extensions.extend(data.extension(kind));
        }
        Ok(rumors)
    }

    fn gossip(&mut self) -> Result<Gossip, PacketError> {
        let (id, ping_sent_s, pong_received_s) = (self.id("node in the gossip")?, self.u32()?, self.u32()?);
        let (host, port, bus_port) = (self.host()?, self.u16()?, self.u16()?);
        let (flags, other_port, _unused) = (Flags(self.u16()?), self.u16()?, self.u16()?);
        Ok(Gossip { id, ping_sent_s, pong_received_s, host, port, other_port, bus_port, flags })
    }

    /// Redis and Valkey give different meanings to the same numbers, so unusable content must not cost the packet.
    fn extension(&mut self, kind: u16) -> Option<Extension> {
        let text = |is_valid: fn(&str) -> bool| text(self.rest).filter(|text| is_valid(text)).map(String::from);
        match kind {
            extension::HOSTNAME => text(is_hostname).map(Extension::Hostname),
            extension::HUMAN_NAME => text(is_label).map(Extension::HumanName),
            extension::ZONE => text(is_label).map(Extension::Zone),
            extension::FORGOTTEN => Some(Extension::Forgotten { id: self.id("node").ok()?, ttl_s: self.u64().ok()? }),
            extension::SHARD => self.id("shard").ok().map(Extension::Shard),
            extension::CLIENT_IPV4 => parsed(self.rest).map(Extension::ClientIpv4),
            extension::CLIENT_IPV6 => parsed(self.rest).map(Extension::ClientIpv6),
            extension::CLIENT_PORT if self.rest.len() == 8 => self.u16().ok().map(Extension::ClientPort),
            extension::CLIENT_TLS_PORT if self.rest.len() == 8 => self.u16().ok().map(Extension::ClientTlsPort),
            _ => None,
        }
    }
}

/// The text before the first NUL of `field`, which must have one.
fn text(field: &[u8]) -> Option<&str> {
    core::str::from_utf8(&field[..field.iter().position(|byte| *byte == 0)?]).ok()
}

/// What [`parsed`] gives for an IPv4 address, in a fraction of the time.
fn ipv4(mut field: &[u8]) -> Option<IpAddr> {
    let mut octets = [0; 4];
    for (octet, end) in octets.iter_mut().zip(*b"...\0") {
        let digit = |byte: u8| u16::from(byte - b'0');
        let (value, len) = match *field {
            [a @ b'1'..=b'9', b @ b'0'..=b'9', c @ b'0'..=b'9', ..] => (100 * digit(a) + 10 * digit(b) + digit(c), 3),
            [a @ b'1'..=b'9', b @ b'0'..=b'9', ..] => (10 * digit(a) + digit(b), 2),
            [a @ b'0'..=b'9', ..] => (digit(a), 1),
            _ => return None,
        };
        *octet = value.try_into().ok()?;
        field = field[len..].strip_prefix(&[end])?;
    }
    Some(octets.into())
}

fn parsed<T: FromStr>(field: &[u8]) -> Option<T> {
    text(field)?.parse().ok()
}
