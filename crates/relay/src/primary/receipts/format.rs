//! A receipt, as the stream has it: the one argument of a `PING`.
//!
//! ```text
//!   "rk-r" │ name │ at rest │ effect bytes │ executed │ replied │ piece …
//!   piece:   2 × length │ the reply                 or      2 × length + 1 │ the request's position │ the reply's hash
//! ```
//! The name and a hash have eight bytes, little-endian, and "at rest" has one. The other numbers are LEB128.

use alloc::vec::Vec;
use resp::Args;

pub const MAGIC: &[u8] = b"rk-r";
/// The most bytes of a number.
const NUMBER_BYTES_MAX: usize = 10;

/// Whether a command of a replication stream is a receipt.
#[inline]
pub fn is_receipt(args: &Args) -> bool {
    args.len() == 2 && &args[0] == b"PING" && args[1].starts_with(MAGIC)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Receipt<'a> {
    pub name: u64,
    /// The session could move after this request.
    pub is_at_rest: bool,
    /// The length of the commands after the receipt that belong to its request.
    pub effect_bytes: u64,
    /// The link's bytes of requests and of replies, with this request's.
    pub executed: u64,
    pub replied: u64,
    /// The last replies before `replied`, encoded.
    pub pieces: &'a [u8],
}

impl<'a> Receipt<'a> {
    /// Appends the whole command.
    #[inline]
    pub fn encode(&self, out: &mut Vec<u8>) {
        let numbers = [self.effect_bytes, self.executed, self.replied];
        let len = MAGIC.len() + 9 + numbers.into_iter().map(number_len).sum::<usize>() + self.pieces.len();

        out.extend_from_slice(b"*2\r\n$4\r\nPING\r\n$");
        push_decimal(out, len);
        out.extend_from_slice(b"\r\n");
        out.extend_from_slice(MAGIC);
        out.extend_from_slice(&self.name.to_le_bytes());
        out.push(self.is_at_rest.into());
        for number in numbers {
            push_number(out, number);
        }
        out.extend_from_slice(self.pieces);
        out.extend_from_slice(b"\r\n");
    }

    /// Parses the argument of the command.
    pub fn parse(argument: &'a [u8]) -> Option<Self> {
        let (name, rest) = argument.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (&flags @ (0 | 1), mut rest) = rest.split_first()? else { return None };

        Some(Self {
            name: u64::from_le_bytes(*name),
            is_at_rest: flags == 1,
            effect_bytes: take_number(&mut rest)?,
            executed: take_number(&mut rest)?,
            replied: take_number(&mut rest)?,
            pieces: rest,
        })
    }
}

/// One reply in a receipt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    Copy(&'a [u8]),
    /// The reply to the read at this position of the link's requests.
    Hash {
        len: u64,
        request: u64,
        hash: u64,
    },
}

impl<'a> Piece<'a> {
    /// The length of the reply.
    pub fn reply_len(self) -> u64 {
        match self {
            Self::Copy(reply) => reply.len() as u64,
            Self::Hash { len, .. } => len,
        }
    }

    /// Begins a copy. The caller appends the reply.
    #[inline]
    pub fn begin_copy(out: &mut Vec<u8>, len: u64) {
        push_number(out, 2 * len);
    }

    pub fn push_hash(out: &mut Vec<u8>, len: u64, request: u64, hash: u64) {
        push_number(out, 2 * len + 1);
        push_number(out, request);
        out.extend_from_slice(&hash.to_le_bytes());
    }

    /// Takes a piece off the front of `bytes`.
    pub fn take(bytes: &mut &'a [u8]) -> Option<Self> {
        let head = take_number(bytes)?;
        let len = head / 2;
        if head % 2 == 0 {
            let (reply, rest) = bytes.split_at_checked(len.try_into().ok()?)?;
            *bytes = rest;
            return Some(Self::Copy(reply));
        }

        let request = take_number(bytes)?;
        let (hash, rest) = bytes.split_first_chunk()?;
        *bytes = rest;
        Some(Self::Hash { len, request, hash: u64::from_le_bytes(*hash) })
    }
}

#[inline]
fn number_len(number: u64) -> usize {
    (number | 1).ilog2() as usize / 7 + 1
}

#[inline]
fn push_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn take_number(bytes: &mut &[u8]) -> Option<u64> {
    let len = bytes.iter().take(NUMBER_BYTES_MAX).position(|byte| *byte < 0x80)? + 1;
    let (digits, rest) = bytes.split_at(len);
    *bytes = rest;

    let number = digits.iter().rev().fold(0, |number: u128, digit| number << 7 | u128::from(digit & 0x7F));
    number.try_into().ok()
}

fn push_decimal(out: &mut Vec<u8>, number: usize) {
    if number >= 10 {
        push_decimal(out, number / 10);
    }
    out.push(b'0' + (number % 10) as u8);
}
