//! Reads RESP2 replies piece by piece, so that a value of any size can be hashed without being held.

use std::hash::{BuildHasher, Hasher, RandomState};
use std::io::{self, BufRead, Read};

/// The longest status line or error.
const LINE_BYTES_MAX: u64 = 64 << 10;
/// Strings are hashed in pieces of this size. A hash may depend on the pieces, so they must not depend on how the bytes arrive.
const PIECE_BYTES: u64 = 64 << 10;

/// Why a reply is not what was asked for.
#[derive(Debug)]
pub enum ReadError {
    /// The connection has failed, or the bytes are not the reply that the command has.
    Broken(io::Error),
    /// The server has answered with this error. The next reply can be read.
    Refused(Vec<u8>),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        Self::Broken(error)
    }
}

pub fn unexpected(what: &str) -> ReadError {
    io::Error::new(io::ErrorKind::InvalidData, format!("bad reply from the server: expected {what}")).into()
}

/// The first line of a value.
enum Head {
    Array(u64),
    Bulk(u64),
    Int(i64),
    Status(Vec<u8>),
    Null,
}

/// The replies of one connection.
pub struct Wire<'a> {
    input: &'a mut dyn BufRead,
    /// The key of all hashes. It is random, so no data can be made to collide.
    pub key: &'a RandomState,
    /// How much has been read.
    pub bytes: u64,
}

impl<'a> Wire<'a> {
    pub fn new(input: &'a mut dyn BufRead, key: &'a RandomState) -> Self {
        Self { input, key, bytes: 0 }
    }

    fn head(&mut self) -> Result<Head, ReadError> {
        let mut line = Vec::new();
        self.bytes += self.input.take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? as u64;
        if line.is_empty() {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "Server closed the connection").into());
        }
        let [kind, text @ .., b'\r', b'\n'] = &line[..] else { return Err(unexpected("a line")) };
        Ok(match (kind, base::num::parse_i64(text)) {
            (b'+', _) => Head::Status(text.to_vec()),
            (b'-', _) => return Err(ReadError::Refused(text.to_vec())),
            (b':', Some(number)) => Head::Int(number),
            (b'*', Some(len @ 0..)) => Head::Array(len as u64),
            (b'$', Some(len @ 0..)) => Head::Bulk(len as u64),
            (b'*' | b'$', Some(-1)) => Head::Null,
            _ => return Err(unexpected("RESP2")),
        })
    }

    /// Passes on the pieces of a string whose head has been read.
    fn pieces(&mut self, mut left: u64, take: &mut dyn FnMut(&[u8])) -> Result<(), ReadError> {
        let mut piece = vec![0; left.min(PIECE_BYTES) as usize];
        while left > 0 {
            piece.truncate(left.min(PIECE_BYTES) as usize);
            self.input.read_exact(&mut piece)?;
            take(&piece);
            left -= piece.len() as u64;
            self.bytes += piece.len() as u64;
        }
        let mut end = [0; 2];
        self.input.read_exact(&mut end)?;
        if end == *b"\r\n" { Ok(()) } else { Err(unexpected("the end of a string")) }
    }

    /// The length of an array, whose elements come next.
    pub fn array(&mut self) -> Result<u64, ReadError> {
        if let Head::Array(len) = self.head()? { Ok(len) } else { Err(unexpected("an array")) }
    }

    /// The beginning of an array of this length.
    pub fn array_of(&mut self, len: u64) -> Result<(), ReadError> {
        if self.array()? == len { Ok(()) } else { Err(unexpected("an array of another length")) }
    }

    /// How many pairs an array has, whose elements come next.
    pub fn pairs(&mut self) -> Result<u64, ReadError> {
        let len = self.array()?;
        if len % 2 == 0 { Ok(len / 2) } else { Err(unexpected("pairs")) }
    }

    pub fn int(&mut self) -> Result<i64, ReadError> {
        if let Head::Int(number) = self.head()? { Ok(number) } else { Err(unexpected("an integer")) }
    }

    /// A whole string: a name, or a part of a value that was asked for by its length.
    pub fn string(&mut self) -> Result<Vec<u8>, ReadError> {
        match self.head()? {
            Head::Status(text) => Ok(text),
            Head::Bulk(len) => {
                let mut all = Vec::new();
                self.pieces(len, &mut |piece| all.extend_from_slice(piece))?;
                Ok(all)
            }
            Head::Array(_) | Head::Int(_) | Head::Null => Err(unexpected("a string")),
        }
    }

    /// The hash of the next value, with all that is nested in it.
    pub fn hash(&mut self) -> Result<u64, ReadError> {
        let mut hasher = self.key.build_hasher();
        let mut values_left: u64 = 1;
        while values_left > 0 {
            values_left -= 1;
            let (kind, number) = match self.head()? {
                Head::Array(len) => {
                    values_left = values_left.saturating_add(len);
                    (b'*', len)
                }
                Head::Bulk(len) => {
                    self.pieces(len, &mut |piece| hasher.write(piece))?;
                    (b'$', len)
                }
                Head::Status(text) => (b'+', self.key.hash_one(text)),
                Head::Int(number) => (b':', number as u64),
                Head::Null => (b'_', 0),
            };
            // The length follows the bytes, which is as unambiguous as the other way round.
            hasher.write_u64(number);
            hasher.write_u8(kind);
        }
        Ok(hasher.finish())
    }
}
