//! `cjson`: JSON as the library lua-cjson 2.1 writes and reads it (RFC 8259, with `inf`, `nan` and hexadecimal numbers on request).

use crate::lua::{Callback, GLOBALS, Lua, Type, callbacks};
use crate::shared::{InvalidNumbers, JsonOptions, Scratch};
use crate::vm::{charge, charge_elements};
use std::ffi::{CStr, c_int};
use std::io::Write;

pub(super) const FUNCTIONS: &[(&str, Callback)] = &[
    ("new", new),
    ("encode", encode),
    ("decode", decode),
    ("encode_sparse_array", encode_sparse_array),
    ("encode_max_depth", encode_max_depth),
    ("decode_max_depth", decode_max_depth),
    ("encode_number_precision", encode_number_precision),
    ("encode_keep_buffer", encode_keep_buffer),
    ("encode_invalid_numbers", encode_invalid_numbers),
    ("decode_invalid_numbers", decode_invalid_numbers),
];

/// Adds `cjson.null` and the names of the library to the table on top of the stack.
pub(super) fn add_constants(lua: Lua) {
    lua.push_pointer(std::ptr::null_mut());
    lua.set_raw_field(-2, b"null");
    lua.push_bytes(b"cjson");
    lua.set_raw_field(-2, b"_NAME");
    lua.push_bytes(b"2.1.0");
    lua.set_raw_field(-2, b"_VERSION");
}

/// The options of the running function: its upvalue if it comes from `cjson.new`, otherwise those of the global `cjson`.
fn options<'a>(lua: Lua) -> &'a mut JsonOptions {
    // SAFETY: only `new` gives these functions an upvalue. It holds options, lives as long as the function, and scripts cannot replace it.
    unsafe { lua.pointer(GLOBALS - 1).cast::<JsonOptions>().as_mut() }.unwrap_or_else(|| &mut lua.shared().json)
}

/// Reads an argument that is a whole number in a range, if it is there, and gives the setting as it is then.
fn number_option(lua: Lua, n: c_int, (min, max): (i32, i32), setting: fn(&mut JsonOptions) -> &mut i32) {
    if !matches!(lua.kind(n), Type::Absent | Type::Nil) {
        let value = lua.need_int(n);
        if !(i64::from(min)..=i64::from(max)).contains(&value) {
            let mut text = [0; 64];
            let _ = write!(&mut text[..63], "expected integer between {min} and {max}");
            lua.refuse_argument(1, CStr::from_bytes_until_nul(&text).unwrap_or_default());
        }
        *setting(options(lua)) = value as i32;
    }
    lua.push_number(f64::from(*setting(options(lua))));
}

/// Reads an argument that is a boolean, `on` or `off`, if it is there, and gives the setting as it is then.
fn switch_option(lua: Lua, n: c_int, setting: fn(&mut JsonOptions) -> &mut bool) {
    let value = match lua.kind(n) {
        Type::Absent | Type::Nil => None,
        Type::Boolean => Some(lua.boolean(n)),
        Type::Pointer | Type::Number | Type::String | Type::Table | Type::Function | Type::Userdata | Type::Thread => {
            match lua.need_bytes(n) {
                b"on" => Some(true),
                b"off" => Some(false),
                _ => lua.refuse_argument(n, c"invalid option"),
            }
        }
    };
    if let Some(value) = value {
        *setting(options(lua)) = value;
    }
    lua.push_boolean(*setting(options(lua)));
}

fn at_most(lua: Lua, arguments: c_int) {
    if lua.top() > arguments {
        lua.refuse_argument(arguments + 1, c"found too many arguments");
    }
}

callbacks! {
    fn new(lua) {
        lua.push_userdata(JsonOptions::default());
        lua.new_table(0, FUNCTIONS.len() + 3);
        for (name, function) in FUNCTIONS {
            lua.push_copy(-2);
            lua.push_callback(*function, 1);
            lua.set_raw_field(-2, name.as_bytes());
        }
        add_constants(lua);
        1
    }
    fn encode_sparse_array(lua) {
        at_most(lua, 3);
        lua.set_top(3);
        switch_option(lua, 1, |o| &mut o.sparse_convert);
        number_option(lua, 2, (0, i32::MAX), |o| &mut o.sparse_ratio);
        number_option(lua, 3, (0, i32::MAX), |o| &mut o.sparse_safe);
        3
    }
    fn encode_max_depth(lua) {
        at_most(lua, 1);
        number_option(lua, 1, (1, i32::MAX), |o| &mut o.encode_depth_max);
        1
    }
    fn decode_max_depth(lua) {
        at_most(lua, 1);
        number_option(lua, 1, (1, i32::MAX), |o| &mut o.decode_depth_max);
        1
    }
    fn encode_number_precision(lua) {
        at_most(lua, 1);
        number_option(lua, 1, (1, 14), |o| &mut o.precision);
        1
    }
    fn encode_keep_buffer(lua) {
        at_most(lua, 1);
        switch_option(lua, 1, |o| &mut o.keep_buffer);
        1
    }
    fn encode_invalid_numbers(lua) {
        at_most(lua, 1);
        let value = match lua.kind(1) {
            Type::Absent | Type::Nil => options(lua).encode_invalid,
            Type::Boolean if lua.boolean(1) => InvalidNumbers::Spelled,
            Type::Boolean => InvalidNumbers::Refused,
            Type::Pointer | Type::Number | Type::String | Type::Table | Type::Function | Type::Userdata | Type::Thread => match lua.need_bytes(1) {
                b"on" => InvalidNumbers::Spelled,
                b"off" => InvalidNumbers::Refused,
                b"null" => InvalidNumbers::Null,
                _ => lua.refuse_argument(1, c"invalid option"),
            },
        };
        options(lua).encode_invalid = value;
        match value {
            InvalidNumbers::Refused => lua.push_boolean(false),
            InvalidNumbers::Spelled => lua.push_boolean(true),
            InvalidNumbers::Null => lua.push_bytes(b"null"),
        }
        1
    }
    fn decode_invalid_numbers(lua) {
        at_most(lua, 1);
        switch_option(lua, 1, |o| &mut o.decode_invalid);
        1
    }

    fn encode(lua) {
        if lua.top() != 1 {
            lua.refuse_argument(1, c"expected 1 argument");
        }
        let mut encoder = Encoder { lua, options: *options(lua), text: Scratch::new(lua) };
        encoder.value(0);
        encoder.text.finish();
        1
    }

    fn decode(lua) {
        if lua.top() != 1 {
            lua.refuse_argument(1, c"expected 1 argument");
        }
        let text = lua.need_bytes(1);
        if text.len() >= 2 && (text[0] == 0 || text[1] == 0) {
            lua.fail(b"JSON parser does not support UTF-16 or UTF-32");
        }
        let mut decoder = Decoder { lua, options: *options(lua), text, at: 0, counted: 0, depth: 0 };
        let token = decoder.token();
        decoder.value(token);
        let token = decoder.token();
        if token.kind != Kind::End {
            decoder.refuse("the end", token);
        }
        1
    }
}

/// Writes what is on top of the stack. A plain value: an error may jump over it.
struct Encoder {
    lua: Lua,
    options: JsonOptions,
    text: Scratch,
}

impl Encoder {
    fn refuse(&self, index: c_int, why: &str) -> ! {
        let lua = self.lua;
        lua.push_bytes(b"Cannot serialise ");
        lua.push_bytes(lua.kind_name(if index < 0 { index - 1 } else { index }).to_bytes());
        lua.push_bytes(b": ");
        lua.push_bytes(why.as_bytes());
        lua.concat(4);
        lua.fail(lua.bytes(-1).unwrap_or_default())
    }

    fn value(&mut self, depth: i32) {
        let lua = self.lua;
        match lua.kind(-1) {
            Type::String => self.string(-1),
            Type::Number => self.number(-1),
            Type::Boolean => self.text.push(if lua.boolean(-1) { b"true" } else { b"false" }),
            Type::Nil => self.text.push(b"null"),
            Type::Pointer if lua.pointer(-1).is_null() => self.text.push(b"null"),
            Type::Table => {
                let depth = depth + 1;
                if depth > self.options.encode_depth_max || !lua.has_room(6) {
                    let mut digits = [0; base::num::I64_TEXT_MAX];
                    lua.push_bytes(b"Cannot serialise, excessive nesting (");
                    lua.push_bytes(base::num::format_i64(i64::from(depth), &mut digits));
                    lua.push_bytes(b")");
                    lua.concat(3);
                    lua.fail(lua.bytes(-1).unwrap_or_default());
                }
                match self.array_len() {
                    Some(len) if len > 0 => self.array(len, depth),
                    _ => self.object(depth),
                }
            }
            Type::Absent | Type::Pointer | Type::Function | Type::Userdata | Type::Thread => {
                self.refuse(-1, "type not supported")
            }
        }
    }

    /// The length of the table on top of the stack, if it is an array and not too sparse for one.
    fn array_len(&self) -> Option<i32> {
        let lua = self.lua;
        let (mut max, mut items) = (0.0f64, 0i64);
        lua.push_nil();
        while lua.next(-2) {
            let key = if lua.is(-2, Type::Number) { lua.number(-2) } else { 0.0 };
            if key < 1.0 || key.floor() != key {
                lua.pop(2);
                return None;
            }
            max = max.max(key);
            items += 1;
            charge_elements(lua, items as usize);
            lua.pop(1);
        }
        let JsonOptions { sparse_ratio, sparse_safe, sparse_convert, .. } = self.options;
        let sparse = sparse_ratio > 0 && max > items as f64 * f64::from(sparse_ratio) && max > f64::from(sparse_safe);
        if sparse && !sparse_convert {
            self.refuse(-1, "excessively sparse array");
        }
        // More than this no array can have.
        (!sparse && max <= f64::from(i32::MAX)).then_some(max as i32)
    }

    fn array(&mut self, len: i32, depth: i32) {
        self.text.push(b"[");
        for i in 1..=len {
            if i > 1 {
                self.text.push(b",");
            }
            self.lua.raw_get_at(-1, i);
            self.value(depth);
            self.lua.pop(1);
        }
        self.text.push(b"]");
    }

    fn object(&mut self, depth: i32) {
        let lua = self.lua;
        self.text.push(b"{");
        let mut first = true;
        lua.push_nil();
        while lua.next(-2) {
            if !std::mem::take(&mut first) {
                self.text.push(b",");
            }
            match lua.kind(-2) {
                Type::Number => {
                    self.text.push(b"\"");
                    self.number(-2);
                    self.text.push(b"\":");
                }
                Type::String => {
                    self.string(-2);
                    self.text.push(b":");
                }
                Type::Absent
                | Type::Nil
                | Type::Boolean
                | Type::Pointer
                | Type::Table
                | Type::Function
                | Type::Userdata
                | Type::Thread => self.refuse(-2, "table key must be a number or string"),
            }
            self.value(depth);
            lua.pop(1);
        }
        self.text.push(b"}");
    }

    fn string(&mut self, index: c_int) {
        let bytes = self.lua.bytes(index).unwrap_or_default();
        self.text.push(b"\"");
        let mut plain = 0;
        for (i, byte) in bytes.iter().enumerate() {
            let mut code = *b"\\u0000";
            let escaped: &[u8] = match byte {
                b'"' => b"\\\"",
                b'\\' => b"\\\\",
                b'/' => b"\\/",
                0x08 => b"\\b",
                b'\t' => b"\\t",
                b'\n' => b"\\n",
                0x0C => b"\\f",
                b'\r' => b"\\r",
                0..0x20 | 0x7F => {
                    code[4] = b'0' + (byte >> 4);
                    code[5] = b"0123456789abcdef"[usize::from(byte & 15)];
                    &code
                }
                _ => continue,
            };
            self.text.push(&bytes[plain..i]);
            self.text.push(escaped);
            plain = i + 1;
        }
        self.text.push(&bytes[plain..]);
        self.text.push(b"\"");
    }

    fn number(&mut self, index: c_int) {
        let value = self.lua.number(index);
        if !value.is_finite() {
            match self.options.encode_invalid {
                InvalidNumbers::Refused => self.refuse(index, "must not be NaN or Inf"),
                InvalidNumbers::Null => return self.text.push(b"null"),
                InvalidNumbers::Spelled if value.is_nan() => return self.text.push(b"nan"),
                InvalidNumbers::Spelled => return self.text.push(if value > 0.0 { b"inf" } else { b"-inf" }),
            }
        }
        let mut buffer = [0; 40];
        self.text.push(general(value, self.options.precision as usize, &mut buffer));
    }
}

/// A finite number as C's `%.*g` prints it.
pub(crate) fn general(value: f64, precision: usize, buffer: &mut [u8; 40]) -> &[u8] {
    let mut room = &mut buffer[..];
    // Digits and the exponent, after rounding to the precision.
    let mut scientific = [0; 40];
    let _ = write!(&mut scientific[..], "{value:.*e}", precision - 1);
    let text = scientific.split(|b| *b == 0).next().unwrap_or_default();
    let e = text.iter().rposition(|b| *b == b'e').unwrap_or(text.len() - 1);
    let exponent = base::num::parse_i64(&text[e + 1..]).unwrap_or_default() as i32;
    let (negative, mantissa) = text[..e].strip_prefix(b"-").map_or((false, &text[..e]), |rest| (true, rest));
    let mut digits = [0; 20];
    let mut len = 0;
    for digit in mantissa.iter().filter(|b| b.is_ascii_digit()) {
        digits[len] = *digit;
        len += 1;
    }
    while len > 1 && digits[len - 1] == b'0' {
        len -= 1;
    }
    let digits = &digits[..len];
    let mut put = |bytes: &[u8]| {
        let _ = room.write_all(bytes);
    };
    if negative {
        put(b"-");
    }
    if exponent < -4 || exponent >= precision as i32 {
        put(&digits[..1]);
        if len > 1 {
            put(b".");
            put(&digits[1..]);
        }
        put(if exponent < 0 { b"e-" } else { b"e+" });
        let size = exponent.unsigned_abs();
        if size >= 100 {
            put(&[b'0' + (size / 100) as u8]);
        }
        put(&[b'0' + (size / 10 % 10) as u8, b'0' + (size % 10) as u8]);
    } else if exponent < 0 {
        put(b"0.");
        (1..-exponent).for_each(|_| put(b"0"));
        put(digits);
    } else {
        let whole = exponent as usize + 1;
        put(&digits[..whole.min(len)]);
        (len..whole).for_each(|_| put(b"0"));
        if len > whole {
            put(b".");
            put(&digits[whole..]);
        }
    }
    let left = room.len();
    &buffer[..40 - left]
}

/// What a token is; the names are those that errors show.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    ObjectBegin,
    ObjectEnd,
    ArrayBegin,
    ArrayEnd,
    /// The string is on the stack.
    String,
    Number(f64),
    Boolean(bool),
    Null,
    Colon,
    Comma,
    End,
    Wrong(&'static str),
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::ObjectBegin => "T_OBJ_BEGIN",
            Self::ObjectEnd => "T_OBJ_END",
            Self::ArrayBegin => "T_ARR_BEGIN",
            Self::ArrayEnd => "T_ARR_END",
            Self::String => "T_STRING",
            Self::Number(_) => "T_NUMBER",
            Self::Boolean(_) => "T_BOOLEAN",
            Self::Null => "T_NULL",
            Self::Colon => "T_COLON",
            Self::Comma => "T_COMMA",
            Self::End => "T_END",
            Self::Wrong(why) => why,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Token {
    kind: Kind,
    /// Where it begins, or where it is wrong.
    at: usize,
}

/// Reads a text. A plain value: an error may jump over it.
struct Decoder<'a> {
    lua: Lua,
    options: JsonOptions,
    text: &'a [u8],
    at: usize,
    /// The end of what has been counted as work.
    counted: usize,
    depth: i32,
}

impl Decoder<'_> {
    fn refuse(&self, wanted: &str, found: Token) -> ! {
        let mut text = [0; 160];
        let _ =
            write!(&mut text[..], "Expected {wanted} but found {} at character {}", found.kind.name(), found.at + 1);
        self.lua.fail(text.split(|b| *b == 0).next().unwrap_or_default())
    }

    /// The byte at a place; a zero byte at the end, which ends the text wherever it stands.
    fn byte(&self, at: usize) -> u8 {
        self.text.get(at).copied().unwrap_or(0)
    }

    /// The next token. Raises an error where the script is to end.
    fn token(&mut self) -> Token {
        /// Bytes that are read without a look at the clock.
        const PART: usize = 4 << 10;
        /// How many bytes are compared in the time that it takes to read one.
        const READING: usize = 16;
        let read = self.at - self.counted;
        if read > PART {
            self.counted = self.at;
            charge(self.lua, read * READING);
        }
        while matches!(self.byte(self.at), b' ' | b'\t' | b'\n' | b'\r') {
            self.at += 1;
        }
        let at = self.at;
        let rest = &self.text[at.min(self.text.len())..];
        let (kind, len) = match self.byte(at) {
            0 => (Kind::End, 0),
            b'{' => (Kind::ObjectBegin, 1),
            b'}' => (Kind::ObjectEnd, 1),
            b'[' => (Kind::ArrayBegin, 1),
            b']' => (Kind::ArrayEnd, 1),
            b',' => (Kind::Comma, 1),
            b':' => (Kind::Colon, 1),
            b'"' => return self.string(),
            b'-' | b'0'..=b'9' => {
                if !self.options.decode_invalid && is_invalid(rest) {
                    (Kind::Wrong("invalid number"), 0)
                } else {
                    number(rest)
                }
            }
            _ if rest.starts_with(b"true") => (Kind::Boolean(true), 4),
            _ if rest.starts_with(b"false") => (Kind::Boolean(false), 5),
            _ if rest.starts_with(b"null") => (Kind::Null, 4),
            b'+' | b'i' | b'I' | b'n' | b'N' if self.options.decode_invalid && is_invalid(rest) => number(rest),
            _ => (Kind::Wrong("invalid token"), 0),
        };
        self.at += len;
        Token { kind, at }
    }

    /// Reads a string and puts it on the stack.
    fn string(&mut self) -> Token {
        let begin = self.at;
        let wrong = |at, why| Token { kind: Kind::Wrong(why), at };
        let mut value = Scratch::new(self.lua);
        let mut at = begin + 1;
        let mut plain = at;
        loop {
            let byte = self.byte(at);
            match byte {
                b'"' => break,
                0 => return wrong(at, "unexpected end of string"),
                b'\\' => {}
                _ => {
                    at += 1;
                    continue;
                }
            }
            value.push(&self.text[plain..at]);
            let escaped = match self.byte(at + 1) {
                b'b' => 0x08,
                b't' => b'\t',
                b'n' => b'\n',
                b'f' => 0x0C,
                b'r' => b'\r',
                same @ (b'"' | b'\\' | b'/') => same,
                b'u' => {
                    let Some((character, len)) = self.unicode(at) else {
                        return wrong(at, "invalid unicode escape code");
                    };
                    value.push(character.encode_utf8(&mut [0; 4]).as_bytes());
                    at += len;
                    plain = at;
                    continue;
                }
                _ => return wrong(at, "invalid escape code"),
            };
            value.push(&[escaped]);
            at += 2;
            plain = at;
        }
        value.push(&self.text[plain..at]);
        value.finish();
        self.at = at + 1;
        Token { kind: Kind::String, at: begin }
    }

    /// The character that `\uXXXX`, or a pair of them, stands for, and the length of that.
    fn unicode(&self, at: usize) -> Option<(char, usize)> {
        let code = |at: usize| {
            let digits = self.text.get(at..at + 6).filter(|text| text.starts_with(b"\\u"))?;
            digits[2..].iter().try_fold(0, |code, digit| Some(code << 4 | char::from(*digit).to_digit(16)?))
        };
        match code(at)? {
            high @ 0xD800..0xDC00 => {
                let low = code(at + 6).filter(|low| (0xDC00..0xE000).contains(low))?;
                Some((char::from_u32(0x10000 + ((high & 0x3FF) << 10) + (low & 0x3FF))?, 12))
            }
            code => Some((char::from_u32(code)?, 6)),
        }
    }

    /// Puts the value that begins with a token on the stack.
    fn value(&mut self, token: Token) {
        let lua = self.lua;
        match token.kind {
            Kind::String => {}
            Kind::Number(value) => lua.push_number(value),
            Kind::Boolean(value) => lua.push_boolean(value),
            Kind::Null => lua.push_pointer(std::ptr::null_mut()),
            Kind::ObjectBegin => self.object(),
            Kind::ArrayBegin => self.array(),
            Kind::ObjectEnd | Kind::ArrayEnd | Kind::Colon | Kind::Comma | Kind::End | Kind::Wrong(_) => {
                self.refuse("value", token)
            }
        }
    }

    fn descend(&mut self) {
        self.depth += 1;
        if self.depth > self.options.decode_depth_max || !self.lua.has_room(4) {
            let mut text = [0; 120];
            let (depth, at) = (self.depth, self.at);
            let _ = write!(&mut text[..], "Found too many nested data structures ({depth}) at character {at}");
            self.lua.fail(text.split(|b| *b == 0).next().unwrap_or_default());
        }
    }

    fn object(&mut self) {
        self.descend();
        self.lua.new_table(0, 0);
        let mut token = self.token();
        while token.kind != Kind::ObjectEnd {
            if token.kind != Kind::String {
                self.refuse("object key string", token);
            }
            let colon = self.token();
            if colon.kind != Kind::Colon {
                self.refuse("colon", colon);
            }
            let value = self.token();
            self.value(value);
            self.lua.raw_set(-3);
            token = self.token();
            if token.kind == Kind::Comma {
                token = self.token();
                if token.kind == Kind::ObjectEnd {
                    self.refuse("object key string", token);
                }
            } else if token.kind != Kind::ObjectEnd {
                self.refuse("comma or object end", token);
            }
        }
        self.depth -= 1;
    }

    fn array(&mut self) {
        self.descend();
        self.lua.new_table(0, 0);
        let mut token = self.token();
        let mut i = 1;
        while token.kind != Kind::ArrayEnd {
            self.value(token);
            self.lua.raw_set_at(-2, i);
            i += 1;
            token = self.token();
            if token.kind == Kind::Comma {
                token = self.token();
                if token.kind == Kind::ArrayEnd {
                    self.refuse("value", token);
                }
            } else if token.kind != Kind::ArrayEnd {
                self.refuse("comma or array end", token);
            }
        }
        self.depth -= 1;
    }
}

/// Whether a text begins with a number that C reads and JSON does not know.
fn is_invalid(text: &[u8]) -> bool {
    let unsigned = text.strip_prefix(b"-").unwrap_or(text);
    match unsigned {
        [b'+', ..] => true,
        [b'0', next, ..] => next.eq_ignore_ascii_case(&b'x') || next.is_ascii_digit(),
        _ => unsigned.get(..3).is_some_and(|w| w.eq_ignore_ascii_case(b"inf") || w.eq_ignore_ascii_case(b"nan")),
    }
}

/// The number that a text begins with, as C's `strtod` reads it, and its length.
fn number(text: &[u8]) -> (Kind, usize) {
    let sign = usize::from(matches!(text.first(), Some(b'-' | b'+')));
    let rest = &text[sign..];
    let starts = |word: &[u8]| rest.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    let negative = text.first() == Some(&b'-');
    let signed = |value: f64| Kind::Number(if negative { -value } else { value });
    for (word, value) in [(&b"infinity"[..], f64::INFINITY), (b"inf", f64::INFINITY), (b"nan", f64::NAN)] {
        if starts(word) {
            return (signed(value), sign + word.len());
        }
    }
    let run = |from: usize, fits: fn(&u8) -> bool| rest[from..].iter().take_while(|b| fits(b)).count();
    if starts(b"0x") && rest.get(2).is_some_and(u8::is_ascii_hexdigit) {
        let mut len = 2 + run(2, u8::is_ascii_hexdigit);
        if rest.get(len) == Some(&b'.') {
            len += 1 + run(len + 1, u8::is_ascii_hexdigit);
        }
        return (signed(base::num::parse_f64_saturating(&rest[..len]).unwrap_or_default()), sign + len);
    }
    let whole = run(0, u8::is_ascii_digit);
    let mut len = whole;
    if rest.get(len) == Some(&b'.') {
        let decimals = run(len + 1, u8::is_ascii_digit);
        if whole + decimals > 0 {
            len += 1 + decimals;
        }
    }
    if len == 0 {
        return (Kind::Wrong("invalid number"), 0);
    }
    if matches!(rest.get(len), Some(b'e' | b'E')) {
        let sign = usize::from(matches!(rest.get(len + 1), Some(b'-' | b'+')));
        let digits = if len + 1 + sign <= rest.len() { run(len + 1 + sign, u8::is_ascii_digit) } else { 0 };
        if digits > 0 {
            len += 1 + sign + digits;
        }
    }
    (signed(base::num::parse_f64_saturating(&rest[..len]).unwrap_or_default()), sign + len)
}
