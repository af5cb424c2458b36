//! Encodes replies in the protocol version that the client chose.
//!
//! Only this module knows the differences between RESP2 and RESP3: if a handler writes a map of 3, a RESP2 client
//! receives an array of 6. The encodings are those of Redis 7 (`networking.c`). Scores have the fewest digits that
//! read back as the same number, as in Redis 7.2 and newer.

/// The largest reply in bytes. A client that requests more is disconnected.
pub const REPLY_BYTES_MAX: usize = 64 << 20;

/// The protocol version of a connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    /// The version that every connection starts with.
    #[default]
    Resp2,
    /// The version after `HELLO 3`.
    Resp3,
}

impl Protocol {
    /// 2 or 3.
    pub fn number(self) -> i64 {
        match self {
            Self::Resp2 => 2,
            Self::Resp3 => 3,
        }
    }
}

/// A buffer of encoded replies for one client.
#[derive(Debug, Default)]
pub struct Reply {
    bytes: Vec<u8>,
    protocol: Protocol,
}

impl Reply {
    /// An empty buffer.
    pub fn new(protocol: Protocol) -> Self {
        Self { bytes: Vec::new(), protocol }
    }

    /// Sets the protocol version for the following replies.
    pub fn set_protocol(&mut self, protocol: Protocol) {
        self.protocol = protocol;
    }

    /// The current protocol version.
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// The encoded replies.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// Their length in bytes.
    pub fn len(&self) -> usize {
        self.bytes.len()
    }

    /// Whether the buffer is empty.
    pub fn is_empty(&self) -> bool {
        self.bytes.is_empty()
    }

    /// Drops everything after the first `length` bytes.
    pub fn truncate(&mut self, length: usize) {
        self.bytes.truncate(length);
    }

    /// Empties the buffer and keeps at most `bytes_kept` of its memory.
    pub fn clear(&mut self, bytes_kept: usize) {
        self.bytes.clear();
        self.bytes.shrink_to(bytes_kept);
    }

    /// Appends replies that are encoded already.
    pub fn append(&mut self, encoded: &[u8]) {
        self.bytes.extend_from_slice(encoded);
    }

    /// `+OK`.
    pub fn ok(&mut self) {
        self.bytes.extend_from_slice(b"+OK\r\n");
    }

    /// A simple string; `text` has no line breaks.
    pub fn simple(&mut self, text: &str) {
        self.line(b'+', text.as_bytes());
    }

    /// An error: a code in capitals, a space, the message. Line breaks become spaces.
    pub fn error(&mut self, text: &str) {
        self.bytes.push(b'-');
        self.bytes.extend(text.bytes().map(|byte| if byte == b'\r' || byte == b'\n' { b' ' } else { byte }));
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// An integer.
    pub fn integer(&mut self, value: i64) {
        self.number_line(b':', value);
    }

    /// An unsigned integer, limited to the largest signed one.
    pub fn count(&mut self, value: u64) {
        self.integer(i64::try_from(value).unwrap_or(i64::MAX));
    }

    /// 1 or 0. For commands that replied with integers before RESP3, Redis 7 sends integers instead of booleans to
    /// RESP3 clients too.
    pub fn flag(&mut self, value: bool) {
        self.integer(i64::from(value));
    }

    /// A string of any bytes.
    pub fn bulk(&mut self, value: &[u8]) {
        self.number_line(b'$', value.len());
        self.bytes.extend_from_slice(value);
        self.bytes.extend_from_slice(b"\r\n");
    }

    /// An array of strings.
    pub fn bulks(&mut self, values: impl ExactSizeIterator<Item = impl AsRef<[u8]>>) {
        self.array(values.len());
        values.for_each(|value| self.bulk(value.as_ref()));
    }

    /// The name in a pair of a map. Its value is written to what this returns.
    pub fn named(&mut self, name: impl AsRef<[u8]>) -> &mut Self {
        self.bulk(name.as_ref());
        self
    }

    /// Text for people. RESP3 clients receive a verbatim string.
    pub fn verbatim(&mut self, text: &str) {
        self.verbatim_of(b"txt", text.as_bytes());
    }

    /// A string in a format with a name of three letters.
    pub fn verbatim_of(&mut self, format: &[u8], text: &[u8]) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(text),
            Protocol::Resp3 => {
                self.number_line(b'=', format.len() + 1 + text.len());
                self.bytes.extend_from_slice(format);
                self.bytes.push(b':');
                self.bytes.extend_from_slice(text);
                self.bytes.extend_from_slice(b"\r\n");
            }
        }
    }

    /// A boolean, which only scripts reply with.
    pub fn boolean(&mut self, value: bool) {
        match self.protocol {
            Protocol::Resp2 => self.integer(i64::from(value)),
            Protocol::Resp3 => self.line(b'#', if value { b"t" } else { b"f" }),
        }
    }

    /// An integer of any size, as its digits.
    pub fn big_number(&mut self, digits: &str) {
        match self.protocol {
            Protocol::Resp2 => self.bulk(digits.as_bytes()),
            Protocol::Resp3 => self.line(b'(', digits.replace(['\r', '\n'], " ").as_bytes()),
        }
    }

    /// The null reply.
    pub fn null(&mut self) {
        self.bytes.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"$-1\r\n",
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// The null array, which is the reply to an `EXEC` that was cancelled.
    pub fn null_array(&mut self) {
        self.bytes.extend_from_slice(match self.protocol {
            Protocol::Resp2 => b"*-1\r\n".as_slice(),
            Protocol::Resp3 => b"_\r\n",
        });
    }

    /// A string, or null.
    pub fn bulk_or_null(&mut self, value: Option<&[u8]>) {
        match value {
            Some(value) => self.bulk(value),
            None => self.null(),
        }
    }

    /// The header of an array with `length` elements.
    pub fn array(&mut self, length: usize) {
        self.number_line(b'*', length);
    }

    /// The head of a map of `length` pairs.
    pub fn map(&mut self, length: usize) {
        match self.protocol {
            Protocol::Resp2 => self.number_line(b'*', length * 2),
            Protocol::Resp3 => self.number_line(b'%', length),
        }
    }

    /// The header of a set with `length` members.
    pub fn set(&mut self, length: usize) {
        match self.protocol {
            Protocol::Resp2 => self.number_line(b'*', length),
            Protocol::Resp3 => self.number_line(b'~', length),
        }
    }

    /// The header of a push message with `length` elements, which is not the reply to a request.
    pub fn push(&mut self, length: usize) {
        match self.protocol {
            Protocol::Resp2 => self.number_line(b'*', length),
            Protocol::Resp3 => self.number_line(b'>', length),
        }
    }

    /// A floating-point number, such as a score.
    pub fn double(&mut self, value: f64) {
        let text = double_text(value);
        match self.protocol {
            Protocol::Resp2 => self.bulk(text.as_bytes()),
            Protocol::Resp3 => self.line(b',', text.as_bytes()),
        }
    }

    fn line(&mut self, kind: u8, text: &[u8]) {
        self.bytes.push(kind);
        self.bytes.extend_from_slice(text);
        self.bytes.extend_from_slice(b"\r\n");
    }

    fn number_line(&mut self, kind: u8, value: impl itoa::Integer) {
        self.line(kind, itoa::Buffer::new().format(value).as_bytes());
    }
}

/// Formats a floating-point number with the fewest digits that read back as the same number, in the layout of C's
/// `%.17g`.
pub fn double_text(value: f64) -> String {
    if value.is_nan() {
        return "nan".to_owned();
    }
    if value.is_infinite() {
        return if value > 0.0 { "inf" } else { "-inf" }.to_owned();
    }
    const PRECISION: i32 = 17;
    let scientific = format!("{value:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else { return scientific };
    let exponent: i32 = exponent.parse().unwrap_or(0);
    if (-4..PRECISION).contains(&exponent) {
        return format!("{value}");
    }
    format!("{digits}e{}{:02}", if exponent < 0 { '-' } else { '+' }, exponent.unsigned_abs())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn written(protocol: Protocol, write: impl Fn(&mut Reply)) -> String {
        let mut reply = Reply::new(protocol);
        write(&mut reply);
        String::from_utf8(reply.as_bytes().to_vec()).unwrap()
    }

    #[test]
    fn both_versions_have_their_forms() {
        type Case<'a> = (&'a dyn Fn(&mut Reply), &'a str, &'a str);
        let cases: [Case<'_>; 10] = [
            (&|reply| reply.null(), "$-1\r\n", "_\r\n"),
            (&|reply| reply.null_array(), "*-1\r\n", "_\r\n"),
            (&|reply| reply.map(2), "*4\r\n", "%2\r\n"),
            (&|reply| reply.set(2), "*2\r\n", "~2\r\n"),
            (&|reply| reply.push(3), "*3\r\n", ">3\r\n"),
            (&|reply| reply.double(1.5), "$3\r\n1.5\r\n", ",1.5\r\n"),
            (&|reply| reply.verbatim("a"), "$1\r\na\r\n", "=5\r\ntxt:a\r\n"),
            (&|reply| reply.bulk(b"\r\n"), "$2\r\n\r\n\r\n", "$2\r\n\r\n\r\n"),
            (&|reply| reply.error("ERR a\r\nb"), "-ERR a  b\r\n", "-ERR a  b\r\n"),
            (&|reply| reply.count(u64::MAX), ":9223372036854775807\r\n", ":9223372036854775807\r\n"),
        ];
        for (write, second, third) in cases {
            assert_eq!(written(Protocol::Resp2, write), second);
            assert_eq!(written(Protocol::Resp3, write), third);
        }
    }

    #[test]
    fn scores_are_short_and_read_back() {
        for (value, text) in [
            (0.0, "0"),
            (-0.0, "-0"),
            (3.1, "3.1"),
            (1e16, "10000000000000000"),
            (1e17, "1e+17"),
            (1.5e300, "1.5e+300"),
            (0.0001, "0.0001"),
            (0.00001, "1e-05"),
            (f64::INFINITY, "inf"),
            (f64::NEG_INFINITY, "-inf"),
        ] {
            assert_eq!(double_text(value), text);
        }
    }
}
