//! `nodes.conf`, and the lines of `CLUSTER NODES`, which are the same but for a few fields.
//!
//! ```text
//! ID IP:PORT@BUS-PORT[,HOSTNAME[,FIELD=VALUE…]] FLAGS PRIMARY|- PING-SENT PONG-RECEIVED EPOCH connected|disconnected [SLOTS…]
//! vars currentEpoch N lastVoteEpoch N [forgotten ID:UNIX-SECONDS,…] [movingSlots FIRST-LAST,…] [forClients ID,FIELD=VALUE…;…]
//! ```
//!
//! The line `vars` comes last, so a file without all of it was cut. The file has no checksum, because deployment scripts
//! replace addresses in it. Redis refuses the fields that only Valkey knows, so zones and the addresses for clients are
//! written to the variable `forClients`, which the peers skip. Without them, a restarted node would send clients to wrong addresses.

use crate::formats::sets;
use crate::formats::syncslots::Ranges;
use crate::formats::wire::{Flags, MAX_EPOCH, NodeId, is_hostname, is_label};
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use base::host::Host;
use base::slots::{SLOTS, SlotSet};
use core::fmt::{self, Write};
use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use core::str::FromStr;

/// How far the bus's port is above the port for clients, unless it is given.
pub const BUS_PORT_OFFSET: u16 = 10_000;

/// Where a node is reached. A port of 0 and an empty text mean that the node has announced none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Endpoint {
    /// The address for other nodes, and for clients unless one of those below is set.
    pub host: Option<Host>,
    /// The port for clients and replicas without TLS.
    pub tcp_port: u16,
    /// The port for clients and replicas with TLS.
    pub tls_port: u16,
    /// The port of the bus.
    pub bus_port: u16,
    /// The port that clients are told in place of `tcp_port`.
    pub client_port: u16,
    /// The port that clients are told in place of `tls_port`.
    pub client_tls_port: u16,
    /// The host name.
    pub hostname: String,
    /// The name for log lines.
    pub human_name: String,
    /// The availability zone.
    pub zone: String,
    /// The address that clients with IPv4 are told.
    pub client_ipv4: Option<Ipv4Addr>,
    /// The address that clients with IPv6 are told.
    pub client_ipv6: Option<Ipv6Addr>,
}

impl Endpoint {
    /// The address for other nodes, unless it is a name.
    pub fn ip(&self) -> Option<IpAddr> {
        if let Some(Host::Ip(ip)) = self.host { Some(ip) } else { None }
    }

    /// The fields that only clients are told, each after a comma.
    fn fields_for_clients(&self) -> String {
        let port = |port: u16| (port != 0).then(|| port.to_string());
        let fields = [
            ("client-tcp-port", port(self.client_port)),
            ("client-tls-port", port(self.client_tls_port)),
            ("client-ipv4", self.client_ipv4.map(|ip| ip.to_string())),
            ("client-ipv6", self.client_ipv6.map(|ip| ip.to_string())),
            ("availability-zone", Some(self.zone.clone()).filter(|zone| !zone.is_empty() && is_label(zone))),
        ];
        fields.into_iter().filter_map(|(name, value)| Some(format!(",{name}={}", value?))).collect()
    }
}

/// The reader of a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// A node at its start: the line has the extra fields after the host name.
    File,
    /// A client. The caller puts the address and ports for that client into the endpoint first.
    Reply,
    /// The same, with the host name in the place of the address.
    ReplyByName,
}

/// All that is kept about one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeLine {
    /// The node.
    pub id: NodeId,
    /// Where it is reached.
    pub endpoint: Endpoint,
    /// Its shard. Redis 7.0 writes none.
    pub shard: Option<NodeId>,
    /// Its flags; only those with a name are written.
    pub flags: Flags,
    /// Its primary, if it is a replica. The file need not have a line for that node.
    pub primary: Option<NodeId>,
    /// When the unanswered ping to it left, in Unix milliseconds, or 0.
    pub ping_sent_ms: i64,
    /// When its last pong arrived, in Unix milliseconds, or 0.
    pub pong_received_ms: i64,
    /// The epoch of its claim or, if it is a replica, of its primary's.
    pub epoch: u64,
    /// Whether the link to it is up.
    pub is_connected: bool,
    /// The slots that it owns.
    pub slots: SlotSet,
    /// The slots that it is giving away, each with the receiver.
    pub migrating: Vec<(u16, NodeId)>,
    /// The slots that it is receiving, each with the giver.
    pub importing: Vec<(u16, NodeId)>,
}

impl NodeLine {
    /// Appends the line, without a line break. The address has the TLS port if `tls` is set.
    pub fn write(&self, out: &mut String, form: Form, tls: bool) {
        self.write_in_shard(out, form, tls, self.shard).expect("a string takes any text");
    }

    fn write_in_shard(&self, out: &mut String, form: Form, tls: bool, shard: Option<NodeId>) -> fmt::Result {
        let Endpoint { host, tcp_port, tls_port, bus_port, hostname, human_name, .. } = &self.endpoint;
        let (port, other_name, other_port) =
            if tls { (tls_port, "tcp", tcp_port) } else { (tcp_port, "tls", tls_port) };
        write!(out, "{} ", self.id)?;
        if form == Form::ReplyByName && is_hostname(hostname) {
            out.push_str(hostname);
        } else if let Some(host) = host {
            write!(out, "{host}")?;
        }
        write!(out, ":{port}@{bus_port}")?;
        let hostname = if is_hostname(hostname) { hostname.as_str() } else { "" };
        if form == Form::File || form == Form::Reply && !hostname.is_empty() {
            write!(out, ",{hostname}")?;
        }
        if form == Form::File {
            write!(out, ",{other_name}-port={other_port}")?;
            // Redis takes the last colon of the field for the one before the port.
            if !human_name.is_empty() && is_label(human_name) && !human_name.contains(':') {
                write!(out, ",nodename={human_name}")?;
            }
            if let Some(shard) = shard {
                write!(out, ",shard-id={shard}")?;
            }
        }
        let primary = self.primary.as_ref().map_or("-", NodeId::as_str);
        let link = if self.is_connected { "connected" } else { "disconnected" };
        write!(out, " {} {primary} {} {}", self.flags.text(), self.ping_sent_ms, self.pong_received_ms)?;
        write!(out, " {} {link}", self.epoch)?;
        for range in self.slots.ranges() {
            match range.into_inner() {
                (first, last) if first == last => write!(out, " {first}")?,
                (first, last) => write!(out, " {first}-{last}")?,
            }
        }
        let mut open: Vec<_> = self.migrating.iter().map(|(slot, id)| (slot, '>', id)).collect();
        open.extend(self.importing.iter().map(|(slot, id)| (slot, '<', id)));
        open.sort_by_key(|(slot, ..)| **slot);
        open.into_iter().try_for_each(|(slot, direction, id)| write!(out, " [{slot}-{direction}-{id}]"))
    }

    fn parse(line: &str, tls: bool) -> Result<Self, Fault> {
        let mut words = line.split_ascii_whitespace();
        let mut next = |field| words.next().map(|text| Word { field, text }).ok_or((field, "it is missing".into()));
        let id = next("node id")?.id()?;
        let (endpoint, shard) = next("address")?.endpoint(tls)?;
        let (flags, primary) = (next("flags")?.flags()?, next("primary")?);
        let mut node = Self {
            id,
            endpoint,
            shard,
            flags,
            primary: if primary.text == "-" { None } else { Some(primary.id()?) },
            ping_sent_ms: next("ping sent")?.parsed("a time")?,
            pong_received_ms: next("pong received")?.parsed("a time")?,
            epoch: next("config epoch")?.epoch()?,
            is_connected: next("link state")?.is_connected()?,
            slots: SlotSet::default(),
            migrating: Vec::new(),
            importing: Vec::new(),
        };
        if node.primary == Some(id) {
            return Err(("primary", "the node is its own primary".into()));
        }
        words.try_for_each(|text| node.add_slots(Word { field: "slots", text }))?;
        Ok(node)
    }

    fn add_slots(&mut self, word: Word<'_>) -> Result<(), Fault> {
        if let Some(open) = word.text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')) {
            let (list, (slot, id)) = match (open.split_once("->-"), open.split_once("-<-")) {
                (Some(parts), _) => (&mut self.migrating, parts),
                (None, Some(parts)) => (&mut self.importing, parts),
                (None, None) => return Err(word.is_not("[SLOT->-ID] or [SLOT-<-ID]")),
            };
            list.push((word.part(slot).slot()?, word.part(id).id()?));
            return Ok(());
        }
        let (first, last) = word.text.split_once('-').unwrap_or((word.text, word.text));
        let range = word.part(first).slot()?..=word.part(last).slot()?;
        if range.is_empty() {
            return Err(word.is_not("an ascending range"));
        }
        sets::insert_range(&mut self.slots, range);
        Ok(())
    }
}

/// The name of a field, and what is wrong with it.
type Fault = (&'static str, String);

/// The text of a field, or of a part of one.
#[derive(Clone, Copy)]
struct Word<'a> {
    field: &'static str,
    text: &'a str,
}

impl<'a> Word<'a> {
    fn part(self, text: &'a str) -> Self {
        Self { text, ..self }
    }

    fn is_not(self, expected: &str) -> Fault {
        let shown: String = self.text.chars().take(80).flat_map(char::escape_debug).collect();
        (self.field, format!("'{shown}' is not {expected}"))
    }

    fn parsed<T: FromStr>(self, expected: &str) -> Result<T, Fault> {
        self.text.parse().map_err(|_| self.is_not(expected))
    }

    fn id(self) -> Result<NodeId, Fault> {
        NodeId::parse(self.text.as_bytes()).ok_or_else(|| self.is_not("an id of 40 characters of [0-9a-z]"))
    }

    fn port(self) -> Result<u16, Fault> {
        self.parsed("a port")
    }

    fn slot(self) -> Result<u16, Fault> {
        let slot = self.text.parse().ok().filter(|slot| usize::from(*slot) < SLOTS);
        slot.ok_or_else(|| self.is_not("a slot from 0 to 16383"))
    }

    /// A node can count on from the greatest epoch that the bus takes, and must still read its own file then.
    fn epoch(self) -> Result<u64, Fault> {
        let epoch = self.text.parse().ok().filter(|epoch| *epoch <= MAX_EPOCH + (1 << 32));
        epoch.ok_or_else(|| self.is_not("an epoch from 0 to 2^63"))
    }

    fn flags(self) -> Result<Flags, Fault> {
        let flags = Flags::parse(self.text).ok_or_else(|| self.is_not("a list of known flags"))?;
        if flags.has(Flags::PRIMARY) && flags.has(Flags::REPLICA) { Err(self.is_not("one role")) } else { Ok(flags) }
    }

    fn is_connected(self) -> Result<bool, Fault> {
        match self.text {
            "connected" => Ok(true),
            "disconnected" => Ok(false),
            _ => Err(self.is_not("connected or disconnected")),
        }
    }

    fn label(self) -> String {
        if is_label(self.text) { self.text.into() } else { String::new() }
    }

    fn name_and_value(self) -> Result<(&'a str, Self), Fault> {
        let (name, text) = self.text.split_once('=').ok_or_else(|| self.is_not("FIELD=VALUE"))?;
        Ok((name, self.part(text)))
    }

    /// Takes the value of a field that only clients are told.
    fn put_for_clients(self, name: &str, endpoint: &mut Endpoint) -> Result<(), Fault> {
        match name {
            "client-tcp-port" => endpoint.client_port = self.port()?,
            "client-tls-port" => endpoint.client_tls_port = self.port()?,
            // Valkey takes a secret in the pings of Redis 8 for this address, and saves it.
            "client-ipv4" => endpoint.client_ipv4 = self.text.parse().ok(),
            "client-ipv6" => endpoint.client_ipv6 = self.text.parse().ok(),
            "availability-zone" => endpoint.zone = self.label(),
            // Later versions of the peers add fields, and what a node announces comes again by the bus.
            _ => {}
        }
        Ok(())
    }

    /// The endpoint and the shard.
    fn endpoint(self, tls: bool) -> Result<(Endpoint, Option<NodeId>), Fault> {
        let mut parts = self.text.split(',');
        let address = self.part(parts.next().unwrap_or(""));
        let (host, ports) = address.text.rsplit_once(':').ok_or_else(|| address.is_not("IP:PORT@BUS-PORT"))?;
        let (port, bus_port) = ports.split_once('@').map_or((ports, None), |(port, bus)| (port, Some(bus)));
        let port = self.part(port).port()?;
        let hostname = self.part(parts.next().unwrap_or(""));
        if !is_hostname(hostname.text) {
            return Err(hostname.is_not("a host name"));
        }
        let mut endpoint = Endpoint {
            host: if host.is_empty() { None } else { Some(self.part(host).parsed("an IP address or a host name")?) },
            bus_port: match bus_port {
                Some(text) => self.part(text).port()?,
                None => port.checked_add(BUS_PORT_OFFSET).ok_or_else(|| address.is_not("IP:PORT@BUS-PORT"))?,
            },
            hostname: hostname.text.into(),
            ..Endpoint::default()
        };
        let (mut shard, mut tcp_port, mut tls_port) = (None, None, None);
        for part in parts {
            let (name, value) = self.part(part).name_and_value()?;
            match name {
                "shard-id" => shard = Some(value.id()?),
                "tcp-port" => tcp_port = Some(value.port()?),
                "tls-port" => tls_port = Some(value.port()?),
                "nodename" => endpoint.human_name = value.label(),
                _ => value.put_for_clients(name, &mut endpoint)?,
            }
        }
        let (tcp_port, tls_port) = match (tcp_port, tls_port) {
            (None, None) if tls => (0, port),
            (None, None) => (port, 0),
            (tcp_port, tls_port) => (tcp_port.unwrap_or(port), tls_port.unwrap_or(port)),
        };
        endpoint.tcp_port = tcp_port;
        endpoint.tls_port = tls_port;
        Ok((endpoint, shard))
    }
}

/// Why a file is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileError {
    /// The line, counted from 1.
    pub line: usize,
    /// The name of the field.
    pub field: &'static str,
    /// What is wrong with the field.
    pub reason: String,
}

impl fmt::Display for FileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}, field '{}': {}", self.line, self.field, self.reason)
    }
}

/// The content of `nodes.conf`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodesFile {
    /// The nodes. In a file that was read, their ids differ, exactly one is `myself`, and no slot has two owners.
    pub nodes: Vec<NodeLine>,
    /// The greatest epoch that this node has seen. In a file that was read, no node has a greater one.
    pub current_epoch: u64,
    /// The epoch in which this node last voted.
    pub last_vote_epoch: u64,
    /// The nodes that were forgotten, each with the end of its ban in Unix seconds. Redis and Valkey skip this variable.
    pub forgotten: Vec<(NodeId, u64)>,
    /// The slots of atomic migrations that have not ended.
    pub moving: SlotSet,
}

impl NodesFile {
    /// Reads a whole file, whose final line break may be missing; an empty or cut one is an error.
    /// `tls_cluster` tells the kind of a port that the file leaves open.
    pub fn parse(bytes: &[u8], tls_cluster: bool) -> Result<Self, FileError> {
        let (mut nodes, mut ids, mut owned) = (Vec::new(), BTreeSet::new(), SlotSet::default());
        let (mut vars, mut has_myself, mut last) = (None, false, 1);
        let mut has_line_break = true;
        for (line, bytes) in (1..).zip(bytes.split_inclusive(|byte| *byte == b'\n')) {
            let error = |(field, reason): Fault| FileError { line, field, reason };
            let refuse = |field, reason: &str| Err(error((field, reason.into())));
            let Ok(text) = core::str::from_utf8(bytes) else { return refuse("line", "it is not UTF-8") };
            let Some(first) = text.split_ascii_whitespace().next() else { continue };
            last = line;
            // Scripts and editors drop the final line break, and the peers take such a file.
            has_line_break = text.ends_with('\n');
            if !has_line_break && first != "vars" && vars.is_none() {
                return refuse("line", "it has no line break, so the file was cut");
            }
            if first == "vars" {
                if vars.replace(parse_vars(text, &mut nodes).map_err(error)?).is_some() {
                    return refuse("vars", "an earlier line has them too");
                }
                continue;
            }
            let node = NodeLine::parse(text, tls_cluster).map_err(error)?;
            if !ids.insert(node.id) {
                return refuse("node id", "an earlier line has the same id");
            }
            if node.flags.has(Flags::MYSELF) && core::mem::replace(&mut has_myself, true) {
                return refuse("flags", "an earlier line is 'myself' too");
            }
            let names_primary = node.primary.is_some_and(|id| id != node.id);
            if node.flags.has(Flags::MYSELF) && node.flags.has(Flags::REPLICA) && !names_primary {
                return refuse("primary", "this node is a replica, but the line names no other node as its primary");
            }
            if !node.slots.is_empty() {
                if let Some(slot) = sets::intersection(&owned, &node.slots).iter().next() {
                    return refuse("slots", &format!("an earlier line has slot {slot} too"));
                }
                owned = sets::union(&owned, &node.slots);
            }
            nodes.push(node);
        }
        let refuse = |field, reason: &str| Err(FileError { line: last, field, reason: reason.into() });
        match vars {
            None if nodes.is_empty() => refuse("node id", "the file is empty"),
            None => refuse("vars", "the last line, 'vars currentEpoch …', is missing, so the file was cut"),
            Some(_) if !has_myself => refuse("flags", "no line has the flag 'myself'"),
            Some(mut vars) => {
                let current_epoch = nodes.iter().map(|node| node.epoch).fold(vars.current_epoch, u64::max);
                if !has_line_break {
                    // The last vote may have lost digits, and a node must never vote twice in an epoch.
                    vars.last_vote_epoch = vars.last_vote_epoch.max(current_epoch);
                }
                vars.forgotten.retain(|(id, _)| !ids.contains(id));
                Ok(Self { nodes, current_epoch, ..vars })
            }
        }
    }

    /// The text of the file. The addresses have the TLS ports if `tls_cluster` is set.
    pub fn write(&self, tls_cluster: bool) -> String {
        let by_id: BTreeMap<_, _> = self.nodes.iter().map(|node| (node.id, node)).collect();
        let mut out = String::new();
        for node in &self.nodes {
            // Peers refuse a file in which a replica's shard differs from its primary's, as it can for a moment in a view.
            let chain = core::iter::successors(Some(node), |node| by_id.get(&node.primary?).copied());
            let shard = chain.take(8).last().and_then(|root| root.shard);
            node.write_in_shard(&mut out, Form::File, tls_cluster, shard).expect("a string takes any text");
            out.push('\n');
        }
        out += &format!("vars currentEpoch {} lastVoteEpoch {}", self.current_epoch, self.last_vote_epoch);
        for (at, (id, until_s)) in self.forgotten.iter().enumerate() {
            out += &format!("{}{id}:{until_s}", if at == 0 { " forgotten " } else { "," });
        }
        out.extend(Ranges::of(&self.moving).map(|ranges| format!(" movingSlots {}", ranges.text(","))));
        let fields = self.nodes.iter().map(|node| (node.id, node.endpoint.fields_for_clients()));
        for (at, (id, fields)) in fields.filter(|(_, fields)| !fields.is_empty()).enumerate() {
            out += &format!("{}{id}{fields}", if at == 0 { " forClients " } else { ";" });
        }
        out + "\n"
    }
}

/// The line `vars`, as a file without nodes. It completes the endpoints of `nodes`. Unknown variables are skipped, as the peers do.
fn parse_vars(line: &str, nodes: &mut [NodeLine]) -> Result<NodesFile, Fault> {
    let words: Vec<_> = line.split_ascii_whitespace().skip(1).collect();
    let find =
        |field| words.as_chunks::<2>().0.iter().find(|pair| pair[0] == field).map(|pair| Word { field, text: pair[1] });
    let epoch = |field| find(field).ok_or((field, "it is missing".into()))?.epoch();
    let ban = |word: Word<'_>| {
        let (id, time) = word.text.split_once(':').ok_or_else(|| word.is_not("ID:UNIX-SECONDS"))?;
        Ok((word.part(id).id()?, word.part(time).parsed("a time")?))
    };
    let bans = find("forgotten").into_iter().flat_map(|word| word.text.split(',').map(move |text| word.part(text)));
    let ranges = |word: Word<'_>| Ranges::parse(word.text).map_err(|_| word.is_not("a list of ranges of slots"));
    for word in find("forClients").into_iter().flat_map(|word| word.text.split(';').map(move |text| word.part(text))) {
        let mut parts = word.text.split(',').map(|text| word.part(text));
        let id = parts.next().unwrap_or(word).id()?;
        // An operator may have deleted the node's line.
        let Some(node) = nodes.iter_mut().find(|node| node.id == id) else { continue };
        for part in parts {
            let (name, value) = part.name_and_value()?;
            value.put_for_clients(name, &mut node.endpoint)?;
        }
    }
    Ok(NodesFile {
        nodes: Vec::new(),
        current_epoch: epoch("currentEpoch")?,
        last_vote_epoch: epoch("lastVoteEpoch")?,
        forgotten: bans.map(ban).collect::<Result<_, Fault>>()?,
        moving: find("movingSlots").map(ranges).transpose()?.map(|ranges| ranges.slots().clone()).unwrap_or_default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::formats::wire::fuzz::fuzz_file;
    use proptest::prelude::*;
    use proptest::sample::Index;

    const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../fuzz/corpus/nodes_conf");
    const FILE: &str = "A ::1:7000@17000,one.example,tls-port=7100,nodename=one,shard-id=S myself,master - 0 0 5 connected 0-99 200 [5->-C] [300-<-C]\n\
        B 192.0.2.2:7001@17001,,tls-port=0,shard-id=S slave,fail A 11 12 5 disconnected\n\
        C :0@0,,tls-port=0 master,noaddr - 0 0 6 disconnected 300\n\
        vars currentEpoch 17 lastVoteEpoch 13\n";

    /// Capitals stand for ids.
    fn spelled(text: &str) -> String {
        let ids = [("A", "a"), ("B", "b"), ("C", "c"), ("S", "5"), ("T", "7")];
        ids.iter().fold(text.into(), |text: String, (capital, letter)| text.replace(capital, &letter.repeat(40)))
    }

    #[test]
    fn forgotten_nodes_are_read_and_written() {
        let (me, gone) = ("a".repeat(40), "b".repeat(40));
        let line = format!(
            "{me} :7000@17000,,tls-port=0 myself,master - 0 0 0 connected\nvars currentEpoch 0 lastVoteEpoch 0"
        );
        let text = format!("{line} forgotten {gone}:5,{}:1800000000\n", "c".repeat(40));
        let file = NodesFile::parse(text.as_bytes(), false).unwrap();
        assert_eq!((file.forgotten[0], file.write(false)), ((NodeId::parse(gone.as_bytes()).unwrap(), 5), text));
        for list in [gone.clone(), format!("{gone}:soon"), "b:5".into(), format!("{gone}:5,")] {
            let error = NodesFile::parse(format!("{line} forgotten {list}\n").as_bytes(), false).unwrap_err();
            assert_eq!((error.line, error.field), (2, "forgotten"), "{list}");
        }
    }

    #[test]
    fn the_files_of_real_servers_are_read() {
        for server in ["redis-7.0", "redis-8.8", "valkey-9.1"] {
            let file = NodesFile::parse(&std::fs::read(format!("{CORPUS}/{server}")).unwrap(), false).unwrap();
            assert_eq!((file.nodes.len(), file.current_epoch, file.last_vote_epoch), (3, 7, 3));
            let mut line = String::new();
            file.nodes.iter().find(|node| node.flags.has(Flags::MYSELF)).unwrap().write(&mut line, Form::Reply, false);
            let expected =
                "A 127.0.0.1:28711@38711,one.example myself,master - 0 0 5 connected 0-99 200 [5->-B] [300-<-B]";
            assert_eq!(line, spelled(expected), "{server}");
        }
    }

    #[test]
    fn the_corpus_runs() {
        let files = std::fs::read_dir(CORPUS).unwrap().map(|file| std::fs::read(file.unwrap().path()).unwrap());
        assert!(files.map(|bytes| fuzz_file(&bytes)).count() > 0);
    }

    #[test]
    fn a_file_is_written_back_as_it_was_read() {
        let file = NodesFile::parse(spelled(FILE).as_bytes(), false).unwrap();
        assert_eq!(file.write(false), spelled(FILE));
        assert!(file.write(true).starts_with(&spelled("A ::1:7100@17000,one.example,tcp-port=7000,")));
    }

    #[test]
    fn the_moving_slots_are_kept() {
        let text = spelled(FILE).replace("Epoch 13", "Epoch 13 movingSlots 0-2,200-200");
        let error = NodesFile::parse(text.replace("0-2,", "2,").as_bytes(), false).unwrap_err();
        assert_eq!(error.to_string(), "line 4, field 'movingSlots': '2,200-200' is not a list of ranges of slots");
        let file = NodesFile::parse(text.as_bytes(), false).unwrap();
        assert_eq!((file.write(false), file.moving), (text, [0, 1, 2, 200].into_iter().collect()));
    }

    #[test]
    fn what_only_clients_are_told_is_kept_in_a_variable() {
        let with = |list: &str| spelled(FILE).replace("Epoch 13", &format!("Epoch 13 forClients {}", spelled(list)));
        let text =
            with("A,client-tcp-port=1,client-tls-port=2;B,client-ipv4=192.0.2.9,client-ipv6=::9,availability-zone=z");
        let file = NodesFile::parse(text.as_bytes(), false).unwrap();
        let (a, b) = (&file.nodes[0].endpoint, &file.nodes[1].endpoint);
        assert_eq!((a.client_port, a.client_tls_port, b.zone.as_str()), (1, 2, "z"));
        assert_eq!((b.client_ipv4, b.client_ipv6), ("192.0.2.9".parse().ok(), "::9".parse().ok()));
        assert_eq!(file.write(false), text);
        assert_eq!(
            NodesFile::parse(with("T,client-tcp-port=1").as_bytes(), false).unwrap().write(false),
            spelled(FILE)
        );
        let error = NodesFile::parse(with("A,client-tcp-port=x").as_bytes(), false).unwrap_err();
        assert_eq!(error.to_string(), "line 4, field 'forClients': 'x' is not a port");
    }

    #[test]
    fn a_replica_is_written_with_the_shard_of_its_primary() {
        let file = NodesFile::parse(spelled(&FILE.replace("S slave", "T slave")).as_bytes(), false).unwrap();
        assert_eq!(file.write(false), spelled(FILE));
    }

    #[test]
    fn a_file_that_is_cut_anywhere_is_refused_or_forgets_no_vote() {
        let text = spelled(FILE);
        let in_last_number = text.len() - "3\n".len();
        for len in 0..text.len() {
            match NodesFile::parse(&text.as_bytes()[..len], false) {
                Ok(file) => assert!(len >= in_last_number && file.last_vote_epoch >= 13, "cut at {len}"),
                Err(_) => assert!(len < in_last_number, "cut at {len}"),
            }
        }
    }

    #[test]
    fn the_files_of_real_servers_are_read_without_their_final_line_break() {
        for server in ["redis-7.0", "redis-8.8", "valkey-9.1"] {
            let bytes = std::fs::read(format!("{CORPUS}/{server}")).unwrap();
            let whole = NodesFile::parse(&bytes, false).unwrap();
            let trimmed = NodesFile::parse(bytes.trim_ascii_end(), false).unwrap();
            assert_eq!(trimmed, NodesFile { last_vote_epoch: whole.current_epoch, ..whole }, "{server}");
        }
    }

    #[test]
    fn an_error_names_line_field_and_reason() {
        for (old, new, expected) in [
            (FILE, "\n\n", "line 1, field 'node id': the file is empty"),
            ("myself,", "", "line 4, field 'flags': no line has the flag 'myself'"),
            ("slave,fail", "myself,slave", "line 2, field 'flags': an earlier line is 'myself' too"),
            ("slave,fail", "slave,gone", "line 2, field 'flags': 'slave,gone' is not a list of known flags"),
            ("C :0", "B :0", "line 3, field 'node id': an earlier line has the same id"),
            ("fail A", "fail B", "line 2, field 'primary': the node is its own primary"),
            ("192.0.2.2", "192.0.2", "line 2, field 'address': '192.0.2' is not an IP address or a host name"),
            ("@17001", "@70000", "line 2, field 'address': '70000' is not a port"),
            (" 5 disconnected", "", "line 2, field 'config epoch': it is missing"),
            ("0-99", "0-16384", "line 1, field 'slots': '16384' is not a slot from 0 to 16383"),
            ("0-99", "99-0", "line 1, field 'slots': '99-0' is not an ascending range"),
            ("ted 300", "ted 200", "line 3, field 'slots': an earlier line has slot 200 too"),
            (" lastVoteEpoch 13", "", "line 4, field 'lastVoteEpoch': it is missing"),
            (
                "Epoch 17",
                "Epoch 18446744073709551615",
                "line 4, field 'currentEpoch': '18446744073709551615' is not an epoch from 0 to 2^63",
            ),
        ] {
            let error = NodesFile::parse(spelled(&FILE.replace(old, new)).as_bytes(), false).unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
    }

    proptest! {
        #[test]
        fn damage_never_panics(damage in proptest::collection::vec((any::<Index>(), "[ \n,:@=0-9a\\[\\]<>-]{0,2}"), 1..4)) {
            let mut text = String::from(FILE);
            for (index, new) in damage {
                let at = index.index(text.len());
                text.replace_range(at..=at, &new);
            }
            fuzz_file(spelled(&text).as_bytes());
        }
    }
}
