//! Parses requests of the Redis protocol: arrays of bulk strings, and inline commands as people and
//! `redis-cli --pipe` type them.
//!
//! The parser is incremental: it remembers its position in a request that has not fully arrived, so a large request
//! that arrives in small pieces is scanned only once. It copies nothing but inline arguments. Error texts and limits
//! follow `networking.c` of Redis 7. After an error the connection is closed, because it is unclear where the next
//! request begins.
//!
//! A request that is too large is no such error. Applications share one connection among all their users, so only that
//! request is refused: the parser skips it as it arrives, and goes on behind it.

use super::args::{Args, Span};

/// The longest argument in bytes: a session of 1 MiB, and some slack so that slightly larger ones get a more helpful
/// error later.
pub const BULK_BYTES_MAX: usize = (1 << 20) + (64 << 10);

/// A longer argument of up to so many bytes is refused only when it has arrived, so that operators learn what it held.
const KEPT_BULK_BYTES_MAX: usize = 8 << 20;

/// The most arguments of a request, for any command: its name, 65 536 keys and as many values.
pub const ARGS_MAX: usize = 2 * 65_536 + 1;

/// The longest request in bytes, and so the bound of a connection's read buffer.
pub const REQUEST_BYTES_MAX: usize = 64 << 20;

/// The longest argument that is skipped, in bytes: the longest that Redis takes. Whatever claims to be longer is no
/// request.
pub const SKIPPED_BULK_BYTES_MAX: usize = 512 << 20;

/// The most arguments of a request that is skipped.
const SKIPPED_ARGS_MAX: usize = 1 << 20;

/// How many bytes to read at once while a request is skipped.
const SKIPPED_AT_ONCE: usize = 64 << 10;

/// The longest inline request, and the longest line with a count or length, in bytes.
pub const INLINE_BYTES_MAX: usize = 64 << 10;

/// The most arguments in a request of an unauthenticated client.
pub const STRANGER_ARGS_MAX: usize = 10;
/// The longest argument in a request of an unauthenticated client, in bytes.
pub const STRANGER_BULK_BYTES_MAX: usize = 16_384;

/// Why bytes are not a valid request. The client receives the display text after `ERR `.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProtocolError {
    /// An inline request whose line is too long.
    #[error("Protocol error: too big inline request")]
    InlineTooLong,
    /// A quote that is not closed, or that is closed in the middle of a word.
    #[error("Protocol error: unbalanced quotes in request")]
    UnbalancedQuotes,
    /// The line with the number of arguments is too long.
    #[error("Protocol error: too big mbulk count string")]
    CountTooLong,
    /// The number of arguments is not a number, or too high.
    #[error("Protocol error: invalid multibulk length")]
    BadCount,
    /// The number of arguments is too high for an unauthenticated client.
    #[error("Protocol error: unauthenticated multibulk length")]
    StrangerCount,
    /// The line with an argument's length is too long.
    #[error("Protocol error: too big bulk count string")]
    LengthTooLong,
    /// An argument does not start with its length. Contains the byte found instead of `$`.
    #[error("Protocol error: expected '$', got '{}'", char::from(*.0))]
    NotBulk(u8),
    /// An argument's length is not a number, or too high.
    #[error("Protocol error: invalid bulk length")]
    BadLength,
    /// An argument is too long for an unauthenticated client.
    #[error("Protocol error: unauthenticated bulk length")]
    StrangerLength,
}

/// Why a request is skipped. The client receives the display text after `ERR `.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TooLarge {
    /// An argument is longer than [`BULK_BYTES_MAX`]. Contains its length in bytes.
    #[error("argument too large: {0} bytes exceeds the limit of {max}", max = BULK_BYTES_MAX)]
    Argument(usize),
    /// There are more arguments than [`ARGS_MAX`]. Contains their number.
    #[error("too many arguments: {0} exceeds the limit of {max}", max = ARGS_MAX)]
    Arguments(usize),
    /// The request is longer than [`REQUEST_BYTES_MAX`].
    #[error("command too large: it exceeds the limit of {max} bytes", max = REQUEST_BYTES_MAX)]
    Request,
}

/// The result of one attempt to parse a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Parsed {
    /// The request is incomplete. The buffer must keep its bytes.
    Partial,
    /// A complete request of this many bytes; [`Parser::args`] returns its arguments. An empty line has none.
    Request(usize),
    /// A part of a request that is too large. The buffer must drop this many bytes; more of the request follows.
    Skipped(usize),
    /// The end of a request that was too large, for this reason. The buffer must drop this many bytes.
    Refused(usize, TooLarge),
}

/// The state of a connection's parser.
#[derive(Debug, Default)]
pub struct Parser {
    spans: Vec<Span>,
    /// The arguments of an inline request with quotes and escapes resolved; empty otherwise.
    inline: Vec<u8>,
    /// How far the buffer has been parsed.
    at: usize,
    /// The number of arguments that have not been parsed.
    arguments_left: usize,
    /// The length of the next argument, if it has been parsed.
    bulk_bytes: Option<usize>,
    /// Whether the last request was complete, so that the next call starts a new one.
    complete: bool,
    /// Whether the request was inline, so that its arguments are in `inline`.
    is_inline: bool,
    /// Why the request is skipped, if it is.
    too_large: Option<TooLarge>,
    /// The length of an argument that is too long, and kept all the same.
    overlong: Option<usize>,
    /// How many bytes of the present argument are still to be skipped.
    to_skip: usize,
}

impl Parser {
    /// Tries to parse a request at the beginning of `input`. After [`Parsed::Partial`], the next call must pass the
    /// same bytes with more behind them. `known` tells whether the client has authenticated.
    ///
    /// # Errors
    /// The bytes are not a valid request.
    pub fn parse(&mut self, input: &[u8], known: bool) -> Result<Parsed, ProtocolError> {
        if self.complete {
            self.start();
        }
        if let Some(reason) = self.too_large {
            return self.skip(input, reason);
        }
        if self.arguments_left == 0 {
            match input.first() {
                None => return Ok(Parsed::Partial),
                Some(b'*') => {
                    if !self.parse_count(input, known)? {
                        return Ok(Parsed::Partial);
                    }
                }
                Some(_) => return self.parse_inline(input),
            }
        }
        while self.arguments_left > 0 && self.too_large.is_none() {
            if self.parse_bulk(input, known)? {
                continue;
            }
            if self.at > REQUEST_BYTES_MAX {
                self.too_large.get_or_insert(TooLarge::Request);
            }
            if self.too_large.is_none() {
                return Ok(Parsed::Partial);
            }
        }
        if let Some(reason) = self.too_large {
            return self.skip(input, reason);
        }
        self.complete = true;
        Ok(self.overlong.map_or(Parsed::Request(self.at), |bytes| Parsed::Refused(self.at, TooLarge::Argument(bytes))))
    }

    /// Skips what has arrived of a request that is too large. From then on, positions count from the first byte that
    /// is left in the buffer.
    fn skip(&mut self, input: &[u8], reason: TooLarge) -> Result<Parsed, ProtocolError> {
        loop {
            if let Some(length) = self.bulk_bytes.take() {
                self.to_skip = length + 2;
                self.arguments_left -= 1;
            }
            let skipped = self.to_skip.min(input.len() - self.at);
            self.at += skipped;
            self.to_skip -= skipped;
            if self.to_skip == 0 && self.arguments_left == 0 {
                self.complete = true;
                return Ok(Parsed::Refused(self.at, reason));
            }
            if self.to_skip > 0 || self.parse_length(input, true)?.is_none() {
                return Ok(match std::mem::take(&mut self.at) {
                    0 => Parsed::Partial,
                    skipped => Parsed::Skipped(skipped),
                });
            }
        }
    }

    /// The arguments of the request that the last [`Parser::parse`] of `input` found.
    pub fn args<'a>(&'a self, input: &'a [u8]) -> Args<'a> {
        Args::new(if self.is_inline { &self.inline } else { input }, &self.spans)
    }

    /// The same of a request that was refused, unless they were skipped.
    pub fn kept<'a>(&'a self, input: &'a [u8]) -> Option<Args<'a>> {
        self.too_large.is_none().then(|| self.args(input))
    }

    /// How many bytes the buffer must have before parsing again can succeed, as far as known.
    pub fn bytes_wanted(&self) -> usize {
        match self.bulk_bytes {
            _ if self.too_large.is_some() => self.to_skip.min(SKIPPED_AT_ONCE),
            Some(length) if !self.complete => self.at + length + 2,
            Some(_) | None => 0,
        }
    }

    /// Frees memory that a large request needed.
    pub fn shrink(&mut self) {
        const SPANS_KEPT: usize = 64;
        const INLINE_BYTES_KEPT: usize = 256;
        if self.complete {
            self.start();
        }
        if self.arguments_left == 0 {
            self.spans.shrink_to(SPANS_KEPT);
            self.inline.clear();
            self.inline.shrink_to(INLINE_BYTES_KEPT);
        }
    }

    fn start(&mut self) {
        self.spans.clear();
        self.at = 0;
        self.arguments_left = 0;
        self.bulk_bytes = None;
        self.complete = false;
        self.is_inline = false;
        self.too_large = None;
        self.overlong = None;
        self.to_skip = 0;
    }

    fn parse_count(&mut self, input: &[u8], known: bool) -> Result<bool, ProtocolError> {
        let Some((line, next)) = line(input, 1) else {
            let too_long = input.len() > INLINE_BYTES_MAX;
            return if too_long { Err(ProtocolError::CountTooLong) } else { Ok(false) };
        };
        let count = integer(line).filter(|&count| count <= SKIPPED_ARGS_MAX as i64).ok_or(ProtocolError::BadCount)?;
        // A count of zero or less is an empty request, as in Redis.
        let count = usize::try_from(count).unwrap_or(0);
        if count > STRANGER_ARGS_MAX && !known {
            return Err(ProtocolError::StrangerCount);
        }
        self.too_large = (count > ARGS_MAX).then_some(TooLarge::Arguments(count));
        self.at = next;
        self.arguments_left = count;
        Ok(true)
    }

    fn parse_bulk(&mut self, input: &[u8], known: bool) -> Result<bool, ProtocolError> {
        let length = match self.bulk_bytes {
            Some(length) => length,
            None => match self.parse_length(input, known)? {
                Some(length) => length,
                None => return Ok(false),
            },
        };
        let end = self.at + length;
        if input.len() < end + 2 {
            return Ok(false);
        }
        self.spans.push(Span::new(self.at, end));
        // Like Redis, this skips the two bytes after an argument without checking that they are CRLF.
        self.at = end + 2;
        self.bulk_bytes = None;
        self.arguments_left -= 1;
        Ok(true)
    }

    fn parse_length(&mut self, input: &[u8], known: bool) -> Result<Option<usize>, ProtocolError> {
        match input.get(self.at) {
            None => return Ok(None),
            Some(b'$') => {}
            Some(&other) => return Err(ProtocolError::NotBulk(other)),
        }
        let Some((line, next)) = line(input, self.at + 1) else {
            let too_long = input.len() - self.at > INLINE_BYTES_MAX;
            return if too_long { Err(ProtocolError::LengthTooLong) } else { Ok(None) };
        };
        let length = integer(line).and_then(|length| usize::try_from(length).ok());
        let length = length.filter(|&length| length <= SKIPPED_BULK_BYTES_MAX).ok_or(ProtocolError::BadLength)?;
        if length > STRANGER_BULK_BYTES_MAX && !known {
            return Err(ProtocolError::StrangerLength);
        }
        if length > KEPT_BULK_BYTES_MAX {
            self.too_large.get_or_insert(TooLarge::Argument(length));
        } else if length > BULK_BYTES_MAX {
            self.overlong.get_or_insert(length);
        }
        self.at = next;
        self.bulk_bytes = Some(length);
        Ok(Some(length))
    }

    fn parse_inline(&mut self, input: &[u8]) -> Result<Parsed, ProtocolError> {
        let looked_at = self.at.min(input.len());
        let Some(end) = input[looked_at..].iter().position(|&byte| byte == b'\n').map(|found| looked_at + found) else {
            self.at = input.len();
            let too_long = input.len() > INLINE_BYTES_MAX;
            return if too_long { Err(ProtocolError::InlineTooLong) } else { Ok(Parsed::Partial) };
        };
        let line = &input[..end];
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        self.inline.clear();
        self.is_inline = true;
        split_words(line, &mut self.inline, &mut self.spans)?;
        self.complete = true;
        Ok(Parsed::Request(end + 1))
    }
}

/// The line that begins at `start`, and the position of the next line. `None` if its CRLF has not arrived.
fn line(input: &[u8], start: usize) -> Option<(&[u8], usize)> {
    let rest = input.get(start..)?;
    let length = rest.iter().take(INLINE_BYTES_MAX).position(|&byte| byte == b'\r')?;
    (rest.len() > length + 1).then(|| (&rest[..length], start + length + 2))
}

/// Parses a decimal integer exactly as Redis's `string2ll` does: no plus sign, no leading zeroes, no spaces.
pub fn integer(text: &[u8]) -> Option<i64> {
    let (negative, digits) = match text {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    match digits {
        [b'0'] if !negative => return Some(0),
        [b'1'..=b'9', ..] => {}
        _ => return None,
    }
    let mut value: i64 = 0;
    for &digit in digits {
        if !digit.is_ascii_digit() {
            return None;
        }
        let digit = i64::from(digit - b'0');
        value = value.checked_mul(10)?;
        value = if negative { value.checked_sub(digit)? } else { value.checked_add(digit)? };
    }
    Some(value)
}

/// Splits a line into words as Redis's `sdssplitargs` does: at blanks, with escapes in `"..."` and only `\'` in
/// `'...'`.
fn split_words(line: &[u8], words: &mut Vec<u8>, spans: &mut Vec<Span>) -> Result<(), ProtocolError> {
    let mut at = 0;
    loop {
        while line.get(at).is_some_and(|&byte| is_blank(byte)) {
            at += 1;
        }
        if at == line.len() {
            return Ok(());
        }
        let start = words.len();
        while let Some(&byte) = line.get(at).filter(|&&byte| !is_blank(byte)) {
            at = match byte {
                b'"' | b'\'' => quoted(line, at + 1, byte, words)?,
                plain => {
                    words.push(plain);
                    at + 1
                }
            };
        }
        if spans.len() == ARGS_MAX {
            return Err(ProtocolError::BadCount);
        }
        spans.push(Span::new(start, words.len()));
    }
}

fn is_blank(byte: u8) -> bool {
    // Redis ends the line at a zero byte. Treating it as a blank keeps the text after it out of the word before it.
    matches!(byte, b' ' | b'\t' | b'\r' | 0x0b | 0x0c | 0)
}

/// Adds what stands from `at` up to the closing `quote`, which has to end the word. Returns the position behind it.
fn quoted(line: &[u8], mut at: usize, quote: u8, words: &mut Vec<u8>) -> Result<usize, ProtocolError> {
    loop {
        let (byte, length) = match (quote, &line[at..]) {
            (b'"', [b'\\', b'x', high, low, ..]) if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() => {
                (hex(*high) << 4 | hex(*low), 4)
            }
            (b'"', [b'\\', escaped, ..]) => (unescaped(*escaped), 2),
            (_, [b'\\', b'\'', ..]) => (b'\'', 2),
            (_, [byte, ..]) if *byte != quote => (*byte, 1),
            (_, [_, rest @ ..]) if rest.first().is_none_or(|&next| is_blank(next)) => return Ok(at + 1),
            _ => return Err(ProtocolError::UnbalancedQuotes),
        };
        words.push(byte);
        at += length;
    }
}

fn unescaped(letter: u8) -> u8 {
    match letter {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 8,
        b'a' => 7,
        other => other,
    }
}

fn hex(digit: u8) -> u8 {
    char::from(digit).to_digit(16).unwrap_or_default() as u8
}

#[cfg(test)]
mod tests;
