//! The reply encoder: one vector of bytes and the protocol version its reader speaks.
//!
//! A handler says what a reply *means* (a map, a double, a null); this module decides how
//! the client's protocol version spells it. RESP2 has no maps, sets, doubles, booleans or
//! pushes and gets arrays and strings instead.

use crate::Inserts;
use alloc::vec::Vec;
use bytes::Bytes;

/// [`Out::take_front`] shrinks the front if it has moved more bytes than this out of it.
const MOVED_BYTES_KEPT: usize = 16 << 10;

/// The protocol version of a connection, chosen by `HELLO`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Protocol {
    /// RESP2, what a connection begins with.
    #[default]
    V2,
    /// RESP3.
    V3,
}

/// Replies that are waiting to be sent, encoded.
#[derive(Debug)]
pub struct Out {
    /// The encoded bytes, but for the strings of [`Out::bulk_shared`]. An output that may have such strings is shortened or emptied only
    /// by its methods.
    pub buf: Vec<u8>,
    inserts: Inserts,
    /// How to spell them.
    pub protocol: Protocol,
    /// Bytes to which `buf` may grow.
    max: usize,
    /// Below this length `buf` takes a further piece, however long that is.
    uncut: usize,
    /// Something has been left out for want of room.
    is_cut: bool,
}

impl Default for Out {
    fn default() -> Self {
        Self::new(Protocol::V2)
    }
}

impl Out {
    /// An empty output for a reader of `protocol`.
    pub fn new(protocol: Protocol) -> Self {
        Self::with_max(protocol, usize::MAX)
    }

    /// An empty output that grows to `max` bytes. What would go beyond is left out, and [`Out::take_cut`] tells of it.
    pub fn with_max(protocol: Protocol, max: usize) -> Self {
        Self { buf: Vec::new(), inserts: Inserts::default(), protocol, max, uncut: 0, is_cut: false }
    }

    /// Lets the output grow by about `bytes` more, or without a limit for `usize::MAX`. Nothing is left out before it has grown by half of
    /// that, so a reply that was cut is always a long one.
    #[inline]
    pub fn limit_growth(&mut self, bytes: usize) {
        self.max = self.buf.len().saturating_add(bytes);
        self.uncut = self.buf.len() + bytes / 2;
    }

    /// An output with one encoded reply, of at least four bytes. All but its ends are shared instead of being copied.
    pub fn of_shared(protocol: Protocol, reply: Bytes) -> Self {
        let (mut out, middle) = (Self::new(protocol), 2..reply.len() - 2);
        out.raw(&reply[..middle.start]);
        out.raw(&reply[middle.end..]);
        out.inserts.push(middle.start, reply.slice(middle));
        out
    }

    /// The length of the replies, shared strings included.
    #[inline]
    pub fn len(&self) -> usize {
        self.buf.len() + self.inserts.len()
    }

    /// Whether there is no reply.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.buf.is_empty()
    }

    /// The length of the shared strings.
    #[inline]
    pub fn shared_len(&self) -> usize {
        self.inserts.len()
    }

    /// The length of those that follow this offset of the buffer.
    #[inline]
    pub fn shared_len_from(&self, offset: usize) -> usize {
        self.inserts.len_from(offset)
    }

    /// Passes the last `len` bytes of the replies to `take`, shared strings included.
    #[inline]
    pub fn read_last(&self, len: usize, mut take: impl FnMut(&[u8])) {
        if self.inserts.is_empty() {
            return take(&self.buf[self.buf.len() - len..]);
        }

        let mut skipped = self.len() - len;
        self.inserts.read(&self.buf, |bytes| {
            take(&bytes[skipped.min(bytes.len())..]);
            skipped = skipped.saturating_sub(bytes.len());
        });
    }

    /// Drops the replies that were written since `buf` was `len` bytes long.
    pub fn truncate(&mut self, len: usize) {
        self.buf.truncate(len);
        self.inserts.split_off(len);
    }

    /// Appends the replies of another output.
    pub fn append(&mut self, other: Out) {
        self.inserts.append(self.buf.len(), other.inserts);
        self.buf.extend_from_slice(&other.buf);
    }

    /// Takes the replies out, or with `len` those in the first so many bytes of `buf`. `spare` is an empty buffer for the others.
    #[inline]
    pub fn take_front(&mut self, len: Option<usize>, spare: Vec<u8>) -> (Vec<u8>, Inserts) {
        let (mut buf, mut inserts) = (core::mem::replace(&mut self.buf, spare), core::mem::take(&mut self.inserts));
        if let Some(len) = len {
            self.buf.extend_from_slice(&buf[len..]);
            buf.truncate(len);
            // A slow reader may keep the front for long. The memory of the bytes that have moved must not stay with it.
            if self.buf.len() > MOVED_BYTES_KEPT {
                buf.shrink_to_fit();
            }
            self.inserts = inserts.split_off(len);
        }
        (buf, inserts)
    }

    /// The buffer and the shared strings, for a caller that inserts bytes and moves the strings along.
    pub fn parts_mut(&mut self) -> (&mut Vec<u8>, &mut Inserts) {
        (&mut self.buf, &mut self.inserts)
    }

    /// Takes all replies out, in one buffer.
    pub fn take_flat(&mut self) -> Vec<u8> {
        let (buf, inserts) = self.take_front(None, Vec::new());
        if inserts.is_empty() { buf } else { inserts.to_flat(&buf) }
    }

    /// Whether something has been left out since this was last asked: what is there is no whole reply then.
    #[inline]
    pub fn take_cut(&mut self) -> bool {
        core::mem::take(&mut self.is_cut)
    }

    /// What [`Out::take_cut`] would return.
    #[inline]
    pub fn is_cut(&self) -> bool {
        self.is_cut
    }

    /// Whether there may be so many bytes more.
    #[inline]
    fn has_room(&mut self, more: usize) -> bool {
        if self.buf.len() + more > self.max && self.buf.len() >= self.uncut {
            self.is_cut = true;
            return false;
        }
        true
    }

    #[inline]
    fn v3(&self) -> bool {
        self.protocol == Protocol::V3
    }

    /// Bytes that are encoded already (a shared fragment).
    #[inline(always)]
    pub fn raw(&mut self, bytes: &[u8]) {
        if self.has_room(bytes.len()) {
            self.buf.extend_from_slice(bytes);
        }
    }

    /// `+OK`.
    #[inline]
    pub fn ok(&mut self) {
        self.raw(b"+OK\r\n");
    }

    /// A status line; `text` holds no line break.
    pub fn simple(&mut self, text: &str) {
        if self.has_room(text.len() + 3) {
            self.buf.push(b'+');
            self.buf.extend_from_slice(text.as_bytes());
            self.buf.extend_from_slice(b"\r\n");
        }
    }

    /// An error line: the code and the text, without the `-`. Line breaks become spaces.
    pub fn error(&mut self, text: &[u8]) {
        self.buf.push(b'-');
        self.buf.extend(text.iter().map(|&b| if b == b'\r' || b == b'\n' { b' ' } else { b }));
        self.raw(b"\r\n");
    }

    /// A type byte, a number and the line's end.
    #[inline]
    fn header(&mut self, kind: u8, n: i64) {
        // Most numbers have one digit. Longer ones are written out of line, which keeps this function small.
        if (0..10).contains(&n) {
            return self.raw(&[kind, b'0' + n as u8, b'\r', b'\n']);
        }
        self.long_header(kind, n);
    }

    /// A header whose number is negative or has several digits.
    #[inline(never)]
    fn long_header(&mut self, kind: u8, n: i64) {
        // Short numbers need no loop.
        let digit = |n: u32| b'0' + (n % 10) as u8;
        let small = n as u32;
        match n {
            10..100 => return self.raw(&[kind, digit(small / 10), digit(small), b'\r', b'\n']),
            100..1000 => {
                return self.raw(&[kind, digit(small / 100), digit(small / 10), digit(small), b'\r', b'\n']);
            }
            1000..10_000 => {
                let (high, low) = (small / 100, small % 100);
                return self.raw(&[kind, digit(high / 10), digit(high), digit(low / 10), digit(low), b'\r', b'\n']);
            }
            _ => {}
        }
        // The line is written from its end, and copied once.
        let mut line = *b"+-00000000000000000000\r\n";
        let mut at = line.len() - 2;
        let mut rest = n.unsigned_abs();
        while rest > 0 {
            at -= 1;
            line[at] = b'0' + (rest % 10) as u8;
            rest /= 10;
        }
        if n < 0 {
            at -= 1;
            line[at] = b'-';
        }
        line[at - 1] = kind;
        self.raw(&line[at - 1..]);
    }

    /// An integer.
    #[inline]
    pub fn int(&mut self, n: i64) {
        self.header(b':', n);
    }

    /// A string of bytes.
    #[inline]
    pub fn bulk(&mut self, bytes: &[u8]) {
        // With headers, which are shorter than this.
        let len = bytes.len() + 32;
        if !self.has_room(len) {
            return;
        }
        self.buf.reserve(len);
        // Replies of many elements spend their time here, so short strings need no further check or call.
        let short = bytes.len() as u8;
        match bytes.len() {
            0..10 => self.buf.extend_from_slice(&[b'$', b'0' + short, b'\r', b'\n']),
            10..100 => self.buf.extend_from_slice(&[b'$', b'0' + short / 10, b'0' + short % 10, b'\r', b'\n']),
            _ => self.long_header(b'$', bytes.len() as i64),
        }
        self.buf.extend_from_slice(bytes);
        self.buf.extend_from_slice(b"\r\n");
    }

    /// A string of bytes that is given in pieces.
    pub fn bulk_pieces<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]> + Clone) {
        let len: usize = pieces.clone().map(<[u8]>::len).sum();
        if self.has_room(len + 32) {
            self.buf.reserve(len + 32);
            self.header(b'$', len as i64);
            pieces.for_each(|piece| self.raw(piece));
            self.raw(b"\r\n");
        }
    }

    /// A string of `len` bytes whose pieces are shared instead of being copied. They do not count towards [`Out::with_max`].
    pub fn bulk_shared(&mut self, len: usize, pieces: impl Iterator<Item = Bytes>) {
        self.header(b'$', len as i64);
        pieces.for_each(|piece| self.inserts.push(self.buf.len(), piece));
        self.raw(b"\r\n");
    }

    /// The decimal digits of `n` as a string.
    pub fn bulk_int(&mut self, n: i64) {
        self.bulk(itoa::Buffer::new().format(n).as_bytes());
    }

    /// No value: the null of RESP3, the null string of RESP2.
    // In a large caller the two arms would become one call of `memcpy`.
    #[inline(never)]
    pub fn null(&mut self) {
        if self.v3() { self.raw(b"_\r\n") } else { self.raw(b"$-1\r\n") }
    }

    /// No value where an array would be.
    pub fn null_array(&mut self) {
        if self.v3() { self.raw(b"_\r\n") } else { self.raw(b"*-1\r\n") }
    }

    /// The header of an array of `n` elements.
    #[inline]
    pub fn array(&mut self, n: usize) {
        self.header(b'*', n as i64);
    }

    /// The header of a map of `n` pairs (RESP2: an array of twice as many).
    #[inline]
    pub fn map(&mut self, n: usize) {
        if self.v3() { self.header(b'%', n as i64) } else { self.header(b'*', 2 * n as i64) }
    }

    /// The header of a set of `n` members.
    pub fn set(&mut self, n: usize) {
        self.header(if self.v3() { b'~' } else { b'*' }, n as i64);
    }

    /// The header of an out-of-band message of `n` elements.
    pub fn push(&mut self, n: usize) {
        self.header(if self.v3() { b'>' } else { b'*' }, n as i64);
    }

    /// The header of an attribute of `n` pairs; RESP3 only.
    pub fn attribute(&mut self, n: usize) {
        debug_assert!(self.v3());
        self.header(b'|', n as i64);
    }

    /// A double, given with its decimal spelling.
    pub fn double(&mut self, spelling: &[u8]) {
        if self.v3() {
            self.raw(b",");
            self.raw(spelling);
            self.raw(b"\r\n");
        } else {
            self.bulk(spelling);
        }
    }

    /// A boolean (RESP2: 1 or 0).
    pub fn boolean(&mut self, value: bool) {
        match (self.v3(), value) {
            (true, true) => self.raw(b"#t\r\n"),
            (true, false) => self.raw(b"#f\r\n"),
            (false, value) => self.int(i64::from(value)),
        }
    }

    /// An integer of any size, in digits.
    pub fn big_number(&mut self, digits: &[u8]) {
        if self.v3() {
            self.raw(b"(");
            self.raw(digits);
            self.raw(b"\r\n");
        } else {
            self.bulk(digits);
        }
    }

    /// Text with a three-letter format such as `txt`.
    pub fn verbatim(&mut self, format: &str, text: &[u8]) {
        if self.v3() {
            self.header(b'=', text.len() as i64 + 4);
            self.raw(format.as_bytes());
            self.raw(b":");
            self.raw(text);
            self.raw(b"\r\n");
        } else {
            self.bulk(text);
        }
    }

    /// Writes elements whose number is not known beforehand, then puts the header before
    /// them: `fill` gives the number, `header` writes it.
    pub fn counted(&mut self, header: impl FnOnce(&mut Self, usize), fill: impl FnOnce(&mut Self) -> usize) {
        let start = self.buf.len();
        let n = fill(self);
        self.insert_at(start, |out| header(out, n));
    }

    /// Puts what `header` writes before the bytes that have been written since the buffer was `start` bytes long. No shared
    /// string may be among them.
    pub fn insert_at(&mut self, start: usize, header: impl FnOnce(&mut Self)) {
        debug_assert!(self.inserts.split_off(start).is_empty(), "shared strings would not move along");
        let end = self.buf.len();
        header(self);
        let header_len = self.buf.len() - end;
        self.buf[start..].rotate_right(header_len);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(write: impl Fn(&mut Out), v2: &str, v3: &str) {
        for (protocol, expected) in [(Protocol::V2, v2), (Protocol::V3, v3)] {
            let mut out = Out::new(protocol);
            write(&mut out);
            assert_eq!(core::str::from_utf8(&out.buf).unwrap(), expected);
        }
    }

    #[test]
    fn each_kind_in_both_protocols() {
        check(|o| o.int(-12), ":-12\r\n", ":-12\r\n");
        check(|o| o.bulk(b"hello world"), "$11\r\nhello world\r\n", "$11\r\nhello world\r\n");
        check(|o| o.null(), "$-1\r\n", "_\r\n");
        check(|o| o.null_array(), "*-1\r\n", "_\r\n");
        check(|o| o.map(2), "*4\r\n", "%2\r\n");
        check(|o| o.set(12), "*12\r\n", "~12\r\n");
        check(|o| o.push(3), "*3\r\n", ">3\r\n");
        check(|o| o.double(b"1.5"), "$3\r\n1.5\r\n", ",1.5\r\n");
        check(|o| o.boolean(true), ":1\r\n", "#t\r\n");
        check(|o| o.big_number(b"123"), "$3\r\n123\r\n", "(123\r\n");
        check(|o| o.verbatim("txt", b"abc"), "$3\r\nabc\r\n", "=7\r\ntxt:abc\r\n");
        check(|o| o.error(b"ERR a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n");
    }

    #[test]
    fn integers_of_any_length_are_spelled_in_full() {
        let powers = (0..19).map(|exponent| 10i64.pow(exponent));
        let near = powers.flat_map(|power| [power - 1, power, power + 1, power * 7 / 3, -power, 1 - power]);
        for n in near.chain([i64::MIN, i64::MAX]) {
            let text = alloc::format!(":{n}\r\n");
            check(|o| o.int(n), &text, &text);
        }
    }

    #[test]
    fn strings_of_any_length_announce_it() {
        for len in (0..=300).chain([999, 1000, 9999, 10_000]) {
            let string = "x".repeat(len);
            let text = alloc::format!("${len}\r\n{string}\r\n");
            check(|o| o.bulk(string.as_bytes()), &text, &text);
        }
    }

    #[test]
    fn an_output_with_an_end_does_not_grow_beyond_it() {
        let mut out = Out::with_max(Protocol::V2, 1000);
        (0..9).for_each(|_| out.bulk(&[b'x'; 90]));
        assert!(!out.take_cut());
        let start = out.buf.len();
        out.counted(Out::array, |out| {
            (0..1000).for_each(|i| out.int(i));
            out.bulk(&[b'x'; 500]);
            1001
        });
        assert!((start..=1000).contains(&out.buf.len()));
        assert!(out.take_cut() && !out.take_cut());
    }

    #[test]
    fn a_header_is_put_before_elements_counted_later() {
        let write = |o: &mut Out| {
            o.int(7);
            o.counted(Out::array, |o| {
                (0..12).for_each(|i| o.int(i));
                12
            });
        };
        let mut expected = alloc::string::String::from(":7\r\n*12\r\n");
        (0..12).for_each(|i| expected.push_str(&alloc::format!(":{i}\r\n")));
        check(write, &expected, &expected);
    }

    #[test]
    fn a_short_front_does_not_keep_the_memory_of_a_long_rest() {
        let mut out = Out::default();
        out.buf.resize(1 << 20, b'x');
        let (front, _) = out.take_front(Some(100), Vec::new());
        assert_eq!([front.len(), out.buf.len()], [100, (1 << 20) - 100]);
        assert!(front.capacity() < 1000);
    }
}
