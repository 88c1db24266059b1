//! The form of `PUBLISH` and `SPUBLISH` in a file. Redis and Valkey run each command that they load, so they would publish old
//! messages again. The file therefore has each message *wrapped* in a command that does nothing:
//!
//! ```text
//!   stream   *3 $7 PUBLISH $4 news $5 hello
//!   file     *2 $4 PING $17 ~~ P CASE LENGTH news hello
//! ```
//! `P` stands for `PUBLISH`, and `S` for `SPUBLISH`. `CASE` is a byte with one bit for each lower-case letter of that name, and
//! `LENGTH` is the channel's length in four little-endian bytes. So the reader can restore the exact bytes of the stream.
//!
//! Both forms have the same size, because a mark's length counts the bytes of the file and of the stream alike. The run of `~` makes
//! up the difference. A few sizes are impossible with `PING`, since its argument's length gains a digit there. Those use `TTL`.

use std::ops::Range;

/// The commands that carry a message, each with its letter in the wrapped form.
const NAMES: [(&[u8], u8); 2] = [(b"PUBLISH", b'P'), (b"SPUBLISH", b'S')];
/// These commands accept any argument, and change nothing.
const WRAPPERS: [&str; 2] = ["PING", "TTL"];
const FILLER: u8 = b'~';
/// The bytes of the letter, `CASE` and `LENGTH`.
const TAG_BYTES: usize = 6;
const LINE_END_BYTES: usize = 2;

/// A message without its text. The text and the line end after it are the same in both forms, and stay where they are.
struct Head<'a> {
    /// The command's name as the client has written it.
    name: &'a [u8],
    channel: &'a [u8],
    text_len: usize,
}

impl Head<'_> {
    fn plain(&self) -> Vec<u8> {
        let mut out = b"*3\r\n".to_vec();
        for argument in [self.name, self.channel] {
            out.extend_from_slice(format!("${}\r\n", argument.len()).as_bytes());
            out.extend_from_slice(argument);
            out.extend_from_slice(b"\r\n");
        }
        out.extend_from_slice(format!("${}\r\n", self.text_len).as_bytes());
        out
    }

    /// The wrapped form of a plain head that has `len` bytes. `None` if the command is no message.
    fn wrapped(&self, len: usize) -> Option<Vec<u8>> {
        let (_, letter) = NAMES.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(self.name))?;
        let case = self.name.iter().rev().fold(0, |bits, letter| bits << 1 | u8::from(letter.is_ascii_lowercase()));
        let channel_len = u32::try_from(self.channel.len()).ok()?;

        let (mut out, argument_len) =
            WRAPPERS.into_iter().find_map(|wrapper| start_of(wrapper, len + self.text_len))?;
        let filler_len = argument_len.checked_sub(TAG_BYTES + self.channel.len() + self.text_len)?;
        out.extend(std::iter::repeat_n(FILLER, filler_len));
        out.extend_from_slice(&[letter, case]);
        out.extend_from_slice(&channel_len.to_le_bytes());
        out.extend_from_slice(self.channel);
        Some(out)
    }
}

/// The bytes before the argument of a command that has `len` bytes up to that argument's end, and the length of the argument.
fn start_of(wrapper: &str, len: usize) -> Option<(Vec<u8>, usize)> {
    let mut start = format!("*2\r\n${}\r\n{wrapper}\r\n$", wrapper.len()).into_bytes();
    let room = len.checked_sub(start.len() + LINE_END_BYTES)?;
    let digits_of = |number: usize| number.checked_ilog10().map_or(1, |log| log as usize + 1);

    let digits = (1..=digits_of(room)).find(|digits| digits_of(room.saturating_sub(*digits)) == *digits)?;
    let argument_len = room.checked_sub(digits)?;
    start.extend_from_slice(format!("{argument_len}\r\n").as_bytes());
    Some((start, argument_len))
}

/// Walks over commands that may lie in several blocks. It reads only the lengths, so a long value costs nothing.
struct Walker<'a, F> {
    /// Returns some bytes from an offset on.
    read: F,
    /// The bytes that are left, and those of them that are at hand.
    rest: Range<u64>,
    block: &'a [u8],
}

impl<'a, F: Fn(u64) -> &'a [u8]> Walker<'a, F> {
    #[inline]
    fn byte(&mut self) -> Option<u8> {
        let at = self.rest.next()?;
        if self.block.is_empty() {
            self.block = (self.read)(at);
        }
        self.block.split_off_first().copied()
    }

    #[inline]
    fn skip(&mut self, len: usize) -> Option<()> {
        self.rest.start = self.rest.start.checked_add(len as u64).filter(|at| *at <= self.rest.end)?;
        self.block = self.block.get(len..).unwrap_or_default();
        Some(())
    }

    /// The number in a line like `$5`.
    #[inline]
    fn number(&mut self, kind: u8) -> Option<usize> {
        self.byte().filter(|first| *first == kind)?;

        let mut number: u32 = 0;
        loop {
            match self.byte()? {
                b'\r' => return self.skip(1).map(|()| number as usize),
                digit => number = number.checked_mul(10)?.checked_add(char::from(digit).to_digit(10)?)?,
            }
        }
    }

    /// Passes one argument, and returns where its bytes are.
    #[inline]
    fn argument(&mut self) -> Option<Range<u64>> {
        let len = self.number(b'$')?;
        let start = self.rest.start;
        self.skip(len + LINE_END_BYTES).map(|()| start..start + len as u64)
    }

    fn copy(&self, part: Range<u64>) -> Vec<u8> {
        part.map(|at| (self.read)(at)[0]).collect()
    }

    /// Passes one command. Returns its first three arguments, and how many it has.
    #[inline]
    fn command(&mut self) -> Option<([Range<u64>; 3], usize)> {
        let count = self.number(b'*')?;
        let mut first = [0..0, 0..0, 0..0];
        for index in 0..count {
            let argument = self.argument()?;
            if let Some(slot) = first.get_mut(index) {
                *slot = argument;
            }
        }
        Some((first, count))
    }

    fn is_message_name(&self, name: &Range<u64>) -> bool {
        let letters = || name.clone().map(|at| (self.read)(at)[0].to_ascii_uppercase());
        NAMES
            .iter()
            .any(|(known, _)| known.len() as u64 == name.end - name.start && letters().eq(known.iter().copied()))
    }

    /// Passes the next message. Returns its offset and its wrapped head.
    fn wrap_next(&mut self) -> Option<(u64, Vec<u8>)> {
        loop {
            let start = self.rest.start;
            let ([name, channel, text], count) = self.command()?;
            if count != 3 || !self.is_message_name(&name) {
                continue;
            }

            let (name, channel) = (self.copy(name), self.copy(channel));
            let head = Head { name: &name, channel: &channel, text_len: (text.end - text.start) as usize };
            if let Some(wrapped) = head.wrapped((text.start - start) as usize) {
                return Some((start, wrapped));
            }
        }
    }
}

/// Finds the messages in these `offsets` of a stream, which begin with a command. Yields the offset of each, and the bytes that take the
/// place of as many bytes there.
pub(crate) fn wrap_all<'a>(
    read: impl Fn(u64) -> &'a [u8],
    offsets: Range<u64>,
) -> impl Iterator<Item = (u64, Vec<u8>)> {
    let mut walker = Walker { read, rest: offsets, block: &[] };
    std::iter::from_fn(move || walker.wrap_next())
}

/// Whether a command with this name and this only argument may be a wrapped message.
#[inline]
pub(crate) fn may_be_wrapped(name: &[u8], argument: &[u8]) -> bool {
    argument.first() == Some(&FILLER) && WRAPPERS.iter().any(|wrapper| wrapper.as_bytes() == name)
}

/// The plain head of a wrapped message. `command` ends with its `argument`, and lacks the last line end.
fn plain_head(command: &[u8], argument: &[u8]) -> Option<Vec<u8>> {
    let tagged = &argument[argument.iter().position(|byte| *byte != FILLER)?..];
    let ([letter, case, channel_len @ ..], rest) = tagged.split_first_chunk::<TAG_BYTES>()?;
    let (channel, text) = rest.split_at_checked(u32::from_le_bytes(*channel_len) as usize)?;

    let mut name = NAMES.into_iter().find(|(_, known)| known == letter)?.0.to_vec();
    for (_, letter) in name.iter_mut().enumerate().filter(|(at, _)| case >> at & 1 == 1) {
        letter.make_ascii_lowercase();
    }

    let head = Head { name: &name, channel, text_len: text.len() };
    let plain = head.plain();
    (head.wrapped(plain.len())? == command[..command.len() - text.len()]).then_some(plain)
}

/// Turns the wrapped messages among these commands back into those of the stream.
pub(crate) fn unwrap_all(commands: &mut [u8]) {
    let bytes = &*commands;
    let part = |part: Range<u64>| &bytes[part.start as usize..part.end as usize];
    let mut walker = Walker { read: |at| &bytes[at as usize..], rest: 0..bytes.len() as u64, block: bytes };

    let mut heads = Vec::new();
    let mut start = 0;
    while let Some(([name, argument, _], count)) = walker.command() {
        if count == 2 && may_be_wrapped(part(name), part(argument.clone())) {
            heads.extend(plain_head(part(start..argument.end), part(argument)).map(|head| (start as usize, head)));
        }
        start = walker.rest.start;
    }

    for (start, head) in heads {
        commands[start..start + head.len()].copy_from_slice(&head);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::record::{self, Record};

    fn encoded(words: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::new();
        resp::encode_command(&mut out, words.iter().copied());
        out
    }

    /// The file's form of a stream that is read in blocks of this size.
    fn wrapped(stream: &[u8], block_bytes: usize) -> Vec<u8> {
        let read = |at: u64| &stream[at as usize..stream.len().min((at as usize + 1).next_multiple_of(block_bytes))];
        let mut file = stream.to_vec();
        for (offset, head) in wrap_all(read, 0..stream.len() as u64) {
            file[offset as usize..][..head.len()].copy_from_slice(&head);
        }
        file
    }

    #[test]
    fn a_message_has_the_documented_form() {
        let file = wrapped(&encoded(&[b"publish", b"news", b"hello"]), 64);
        assert_eq!(file, b"*2\r\n$4\r\nPING\r\n$17\r\n~~P\x7f\x04\0\0\0newshello\r\n");
    }

    #[test]
    fn a_message_of_any_size_and_spelling_is_wrapped_in_one_command_and_comes_back_unchanged() {
        for name in ["PUBLISH", "publish", "SPUBLISH", "sPubLisH"] {
            for channel_len in [0, 1, 9, 10, 100] {
                for text_len in (0..120).chain(860..1010).chain(9860..10_010) {
                    let stream = encoded(&[name.as_bytes(), &vec![FILLER; channel_len], &vec![b'\n'; text_len]]);
                    let mut file = wrapped(&stream, 1 << 20);
                    assert_eq!(record::parse(&file, &mut Vec::new()), Ok(Some((Record::Message, stream.len()))));

                    unwrap_all(&mut file);
                    assert_eq!(file, stream);
                }
            }
        }
    }

    #[test]
    fn only_whole_commands_are_wrapped_or_unwrapped_wherever_the_blocks_end() {
        let message = encoded(&[b"PUBLISH", b"c", b"m"]);
        let hidden = wrapped(&message, 64);
        let others =
            [&[&b"SET"[..], &message, &hidden][..], &[b"PING", b"~~P no message"], &[b"HINCRBY", b"h", b"f", b"1"]];
        let others = others.map(encoded).concat();
        let stream = [&others[..], &message, &message, &others].concat();

        for block_bytes in 1..40 {
            let mut file = wrapped(&stream, block_bytes);
            assert_eq!(file, [&others[..], &hidden, &hidden, &others].concat());

            unwrap_all(&mut file);
            assert_eq!(file, stream);
        }
    }
}
