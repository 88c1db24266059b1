//! The model of a data set: the list of the writes that made it, and how writes look in the stream.
//!
//! ```text
//!   empty ─► 1 ─► 2 ─► 3 ─► 5          all data sets of a world are one tree: each is a node, and its writes are the way to it.
//!                      └──► 4 ─► 6     Equal data is the same node, a copy costs nothing, "a has all of b" is a question of ancestors.
//!
//!   w number:4 length:2 filler          a write; the filler depends on the number
//!   PING number record                  a write that changes the shared users or options
//!   m … x                               a transaction
//!   *1 PING, *3 REPLCONF GETACK *       what a node appends
//! ```

use std::io::Write;

/// A version of the data: its place in the tree. The default is [`Data::EMPTY`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Data(u32);

impl Data {
    /// The one without a write.
    pub const EMPTY: Self = Self(0);

    /// As it travels in a full sync.
    pub fn to_bytes(self) -> [u8; 4] {
        self.0.to_le_bytes()
    }

    /// From a full sync.
    pub fn from_bytes(bytes: [u8; 4]) -> Self {
        Self(u32::from_le_bytes(bytes))
    }
}

#[derive(Debug)]
struct Node {
    parent: Data,
    /// An ancestor further up: a way to any depth takes a logarithmic number of steps.
    jump: Data,
    depth: u32,
    write: u32,
    /// The newest child, and the child of the same parent before this one; `EMPTY` where there is none.
    child: Data,
    sibling: Data,
}

/// All data sets of a world.
#[derive(Debug)]
pub struct Tree(Vec<Node>);

impl Default for Tree {
    fn default() -> Self {
        let none = Data::EMPTY;
        Self(vec![Node { parent: none, jump: none, depth: 0, write: 0, child: none, sibling: none }])
    }
}

impl Tree {
    fn at(&self, data: Data) -> &Node {
        &self.0[data.0 as usize]
    }

    /// The data after one more write.
    pub fn after(&mut self, data: Data, write: u32) -> Data {
        let mut child = self.at(data).child;
        while child != Data::EMPTY {
            if self.at(child).write == write {
                return child;
            }
            child = self.at(child).sibling;
        }
        // Two jumps of the same length become one of twice that length.
        let parent = self.at(data);
        let near = self.at(parent.jump);
        let even = parent.depth - near.depth == near.depth - self.at(near.jump).depth;
        let jump = if even { near.jump } else { data };
        let new = Data(self.0.len() as u32);
        let node =
            Node { parent: data, jump, depth: parent.depth + 1, write, child: Data::EMPTY, sibling: parent.child };
        self.0.push(node);
        self.0[data.0 as usize].child = new;
        new
    }

    /// Whether `data` begins with all writes of `part`.
    pub fn includes(&self, data: Data, part: Data) -> bool {
        let depth = self.at(part).depth;
        let mut at = data;
        while self.at(at).depth > depth {
            let node = self.at(at);
            at = if self.at(node.jump).depth >= depth { node.jump } else { node.parent };
        }
        at == part
    }

    /// The numbers of its writes, the newest first.
    pub fn writes(&self, mut data: Data) -> impl Iterator<Item = u32> {
        std::iter::from_fn(move || {
            let node = self.at(data);
            let write = (data != Data::EMPTY).then_some(node.write);
            data = node.parent;
            write
        })
    }

    /// How many writes it has.
    pub fn len(&self, data: Data) -> u32 {
        self.at(data).depth
    }
}

/// What stands in the stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Item {
    /// A write with this number.
    Write(u32),
    /// A write with this number, which ends with a record of so many bytes and a line break.
    Shared(u32, usize),
    /// A transaction begins.
    Begin,
    /// It ends, and is executed.
    End,
    /// The primary lives.
    Heartbeat,
    /// An acknowledgement is wanted at once.
    AskAcknowledgement,
}

/// What the beginning of some bytes is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// This, and so many bytes long.
    Item(Item, usize),
    /// It is not all there.
    Partial,
    /// No primary sends that.
    Alien,
}

/// What the clocks of all servers show, in every heartbeat.
pub const UNIX_MS: i64 = 1_700_000_000_000;
const HEARTBEAT: &[u8] = b"*2\r\n$4\r\nPING\r\n$13\r\n1700000000000\r\n";
const ASK: &[u8] = b"*3\r\n$8\r\nREPLCONF\r\n$6\r\nGETACK\r\n$1\r\n*\r\n";

/// The stream is RESP, because the append-only file stores it and reads it back.
pub const MULTI: &[u8] = b"*1\r\n$5\r\nMULTI\r\n";
/// The end of a transaction.
pub const EXEC: &[u8] = b"*1\r\n$4\r\nEXEC\r\n";
/// How `W number filler` begins.
const WRITE: &[u8] = b"*3\r\n$1\r\nW\r\n$4\r\n";
/// A write without filler takes so many bytes of the stream.
pub const WRITE_BYTES_MIN: u64 = (WRITE.len() + 4 + "\r\n$0\r\n\r\n".len()) as u64;
/// How `PING number record` begins.
const SHARED: &[u8] = b"*3\r\n$4\r\nPING\r\n$4\r\n";

/// A write as the stream has it.
pub fn encode_write(out: &mut Vec<u8>, number: u32, filler: u16) {
    out.extend_from_slice(WRITE);
    out.extend_from_slice(&number.to_le_bytes());
    let _ = write!(out, "\r\n${filler}\r\n");
    out.resize(out.len() + usize::from(filler), number as u8);
    out.extend_from_slice(b"\r\n");
}

/// Reads the first item.
pub fn parse(bytes: &[u8]) -> Parsed {
    for start in [WRITE, SHARED] {
        if let Some(rest) = bytes.strip_prefix(start) {
            return parse_write(start, rest);
        }
    }
    let fixed =
        [(MULTI, Item::Begin), (EXEC, Item::End), (HEARTBEAT, Item::Heartbeat), (ASK, Item::AskAcknowledgement)];
    match fixed.iter().find(|(words, _)| bytes.starts_with(words)) {
        Some((words, item)) => Parsed::Item(*item, words.len()),
        None if WRITE.starts_with(bytes) || SHARED.starts_with(bytes) => Parsed::Partial,
        None if fixed.iter().any(|(words, _)| words.starts_with(bytes)) => Parsed::Partial,
        None => Parsed::Alien,
    }
}

fn parse_write(start: &[u8], bytes: &[u8]) -> Parsed {
    let [a, b, c, d, _, _, _, rest @ ..] = bytes else { return Parsed::Partial };
    let number = u32::from_le_bytes([*a, *b, *c, *d]);
    let Some(digits) = rest.iter().position(|byte| *byte == b'\r') else { return Parsed::Partial };
    let Some(len) = base::num::parse_i64(&rest[..digits]).and_then(|len| u16::try_from(len).ok()) else {
        return Parsed::Alien;
    };
    let end = digits + 2 + usize::from(len) + 2;
    match rest.get(digits + 2..end) {
        None => Parsed::Partial,
        Some([record @ .., b'\r', b'\n']) if start == SHARED => match shared::Record::parse(record) {
            Ok(_) => Parsed::Item(Item::Shared(number, record.len()), SHARED.len() + 7 + end),
            Err(_) => Parsed::Alien,
        },
        Some([filler @ .., b'\r', b'\n']) if filler.iter().all(|byte| *byte == number as u8) => {
            Parsed::Item(Item::Write(number), WRITE.len() + 7 + end)
        }
        Some(_) => Parsed::Alien,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_is_what_its_writes_are() {
        let mut tree = Tree::default();
        let line: Vec<Data> = (0..500)
            .scan(Data::EMPTY, |data, write| {
                *data = tree.after(*data, write);
                Some(*data)
            })
            .collect();
        let other = tree.after(line[99], 7000);
        assert_eq!(tree.after(line[99], 100), line[100]);
        assert_eq!((tree.after(line[99], 7000), tree.len(other)), (other, 101));
        for (i, a) in line.iter().enumerate() {
            assert!(tree.includes(*a, Data::EMPTY));
            for (j, b) in line.iter().enumerate() {
                assert_eq!(tree.includes(*a, *b), i >= j);
            }
            assert_eq!(tree.includes(other, *a), i <= 99);
            assert!(!tree.includes(*a, other));
        }
    }

    #[test]
    fn items_are_read_only_when_they_are_whole() {
        let mut stream = MULTI.to_vec();
        encode_write(&mut stream, 7, 20);
        stream.extend_from_slice(EXEC);
        stream.extend_from_slice(&repl::Signal::Heartbeat.encode(UNIX_MS));
        stream.extend_from_slice(&repl::Signal::AskAcknowledgement.encode(UNIX_MS));
        let (mut at, mut items) = (0, vec![]);
        for end in 0..=stream.len() {
            while let Parsed::Item(item, len) = parse(&stream[at..end]) {
                items.push(item);
                at += len;
            }
            assert_eq!(parse(&stream[at..end]), Parsed::Partial);
        }
        assert_eq!(items, [Item::Begin, Item::Write(7), Item::End, Item::Heartbeat, Item::AskAcknowledgement]);
        assert_eq!(parse(b"*4"), Parsed::Alien);
        assert_eq!(parse(b"?"), Parsed::Alien);
    }
}
