//! Long values that are received apart from their requests, in the form in which the keyspace stores them.
//!
//! ```text
//!   input    … SET a $70000\r\n ▲ \r\n … SET b $90000\r\n ▲
//!   values                      whole                     arriving
//! ```
//! Only the connection's parser knows that such a request lacks its value. Any code that resets the parser must put the values back first.

use keyspace::{Arriving, LongString};
use std::cell::RefCell;

/// A value that has arrived.
#[derive(Debug)]
pub struct Value {
    /// Where it belongs in the input.
    place: usize,
    pub(super) len: usize,
    /// Which argument of its request it is.
    pub index: usize,
    /// The value's allocated memory in bytes.
    pub allocated: usize,
    /// The value itself. Running the request takes it out.
    pub string: RefCell<Option<LongString>>,
}

/// The values of one connection's input, in order.
#[derive(Debug, Default)]
pub(super) struct Values {
    whole: Vec<Value>,
    /// The incomplete value, with its argument index. It belongs at the end of the input.
    arriving: Option<(usize, Arriving)>,
}

impl Values {
    pub fn is_empty(&self) -> bool {
        self.whole.is_empty() && self.arriving.is_none()
    }

    /// The value that the next bytes belong to.
    pub fn arriving(&mut self) -> Option<&mut Arriving> {
        self.arriving.as_mut().map(|(_, arriving)| arriving)
    }

    pub fn is_arriving(&self) -> bool {
        self.arriving.is_some()
    }

    pub fn begin(&mut self, index: usize, arriving: Arriving) {
        self.arriving = Some((index, arriving));
    }

    /// Gives the arriving value its share of these bytes, and returns the rest. `end` is the length of the input.
    pub fn fill<'a>(&mut self, end: usize, bytes: &'a [u8]) -> &'a [u8] {
        let Some(arriving) = self.arriving() else { return bytes };
        let others = arriving.extend(bytes);
        if arriving.is_whole() {
            self.finish(end);
        }
        others
    }

    /// Ends the arriving value, and records it as whole at `place`.
    pub fn finish(&mut self, place: usize) {
        let Some((index, arriving)) = self.arriving.take() else { return };
        let (len, allocated) = (arriving.received(), arriving.allocated());
        self.whole.push(Value { place, len, index, allocated, string: Some(arriving.finish()).into() });
    }

    /// The value of the request that lies in this range of the input.
    pub fn within(&self, range: std::ops::Range<usize>) -> Option<&Value> {
        self.whole.iter().find(|value| range.contains(&value.place))
    }

    /// The total length of the values that belong after `offset`.
    pub fn len_from(&self, offset: usize) -> usize {
        let whole = self.whole.iter().filter(|value| value.place > offset).map(|value| value.len);
        whole.chain(self.arriving.iter().map(|(_, arriving)| arriving.received())).sum()
    }

    /// The allocated memory of all values in bytes.
    pub fn allocated(&self) -> usize {
        let whole = self.whole.iter().map(|value| value.allocated);
        whole.chain(self.arriving.iter().map(|(_, arriving)| arriving.allocated())).sum()
    }

    /// Accounts for dropping the first `len` bytes of the input, which must be whole requests.
    pub fn consume(&mut self, len: usize) {
        self.whole.retain(|value| value.place > len);
        self.whole.iter_mut().for_each(|value| value.place -= len);
    }

    /// The input as it was sent.
    pub fn put_back(mut self, input: &[u8]) -> Vec<u8> {
        self.finish(input.len());
        let (mut all, mut done) = (Vec::with_capacity(input.len() + self.len_from(0)), 0);
        for value in self.whole {
            all.extend_from_slice(&input[done..value.place]);
            let string = value.string.into_inner().expect("its request has not run");
            string.view().all().for_each(|piece| all.extend_from_slice(piece));
            done = value.place;
        }
        all.extend_from_slice(&input[done..]);
        all
    }
}
