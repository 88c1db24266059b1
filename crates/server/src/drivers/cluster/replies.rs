//! Encodes the core's replies, and caches those of `CLUSTER SLOTS` and `CLUSTER SHARDS`, which every client requests repeatedly.

use cluster::{Caller, Cluster, Reply};
use engine::commands::options::is;
use resp::{Out, Protocol};

/// Appends a reply.
pub fn write(out: &mut Out, reply: &Reply) {
    match reply {
        Reply::Status(text) => out.simple(text),
        Reply::Error(text) => out.error(text.as_bytes()),
        Reply::Int(n) => out.int(*n),
        Reply::Bulk(text) => out.bulk(text.as_bytes()),
        Reply::Text(text) => out.verbatim("txt", text.as_bytes()),
        Reply::Null => out.null(),
        Reply::Array(values) => {
            out.array(values.len());
            values.iter().for_each(|value| write(out, value));
        }
        Reply::Map(pairs) => {
            out.map(pairs.len());
            for (name, value) in pairs {
                out.bulk(name.as_bytes());
                write(out, value);
            }
        }
    }
}

/// The cache key of a reply: the subcommand, the client's TLS, IP version and protocol, and the version of the topology.
#[derive(Clone, Copy)]
pub struct Form {
    index: usize,
    version: u64,
    protocol: Protocol,
}

impl Form {
    /// The cache key for this request, if its reply is cached.
    pub fn of(core: &Cluster, words: &[&[u8]], caller: Caller, protocol: Protocol) -> Option<Self> {
        let (is_shards, version) = match words {
            [word] if is(word, "slots") => (false, core.slots_version()),
            [word] if is(word, "shards") => (true, core.shards_version()),
            _ => return None,
        };
        let traits = [is_shards, caller.is_tls, caller.is_ipv6, protocol == Protocol::V3];
        Some(Self { index: traits.iter().fold(0, |index, bit| 2 * index + usize::from(*bit)), version, protocol })
    }
}

/// The last encoded reply of each form, with its version.
#[derive(Debug, Default)]
pub struct Cache([Option<(u64, Vec<u8>)>; 16]);

impl Cache {
    /// The encoded reply, if it is up to date.
    pub fn get(&self, form: Form) -> Option<&[u8]> {
        self.0[form.index].as_ref().filter(|(version, _)| *version == form.version).map(|(_, bytes)| &bytes[..])
    }

    /// Encodes and keeps a reply.
    pub fn put(&mut self, form: Form, reply: &Reply) -> &[u8] {
        let mut out = Out::default();
        out.protocol = form.protocol;
        write(&mut out, reply);
        &self.0[form.index].insert((form.version, out.buf)).1
    }
}
