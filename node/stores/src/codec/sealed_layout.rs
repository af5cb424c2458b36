//! How the parts of a record that kruptein sealed are laid out: as a DER sequence or as a JSON object. Binary strings are in
//! base64, or have one character a byte.

use super::sealed::TAG_BYTES;
use base64::{Engine, engine::general_purpose::STANDARD as BASE64};
use serde::{Deserialize, Serialize};

/// Tags of DER.
const SEQUENCE: u8 = 0x30;
const OCTETS: u8 = 0x04;

/// The parts of a sealed record, as bytes.
#[derive(Debug, PartialEq, Eq)]
pub struct Parts {
    /// What is sealed.
    pub ciphertext: Vec<u8>,
    /// The MAC of the ciphertext.
    pub mac: Vec<u8>,
    /// The nonce of the cipher.
    pub nonce: Vec<u8>,
    /// The salt of the keys.
    pub salt: Vec<u8>,
    /// The tag of the cipher.
    pub tag: Vec<u8>,
    /// The additional data.
    pub aad: Vec<u8>,
}

/// How the parts are laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// A DER sequence in base64, whose ciphertext, MAC and additional data are base64 once more.
    Der,
    /// The same with one character a byte in place of base64.
    BinaryDer,
    /// A JSON object.
    Json,
}

impl Layout {
    /// The layout and the parts of a record; `None` if it is not sealed in this way.
    pub fn parse(record: &str) -> Option<(Self, Parts)> {
        let (layout, parts) = match record.trim_ascii_start().bytes().next()? {
            b'{' => (Self::Json, serde_json::from_str::<JsonParts>(record).ok()?.into_parts()?),
            SEQUENCE => (Self::BinaryDer, Self::BinaryDer.read_der(record)?),
            _ => (Self::Der, Self::Der.read_der(record.trim_ascii())?),
        };
        (parts.tag.len() == TAG_BYTES).then_some((layout, parts))
    }

    /// Writes the parts.
    pub fn write(self, parts: &Parts) -> String {
        if self == Self::Json {
            return serde_json::to_string(&JsonParts::new(parts)).unwrap_or_default();
        }
        let [ciphertext, mac, aad] =
            [&parts.ciphertext, &parts.mac, &parts.aad].map(|bytes| self.encoded(bytes).into_bytes());
        let octets =
            [&ciphertext, &mac, &parts.nonce, &parts.salt, &parts.tag, &aad].map(|bytes| with_header(OCTETS, bytes));
        self.encoded(&with_header(SEQUENCE, &octets.concat()))
    }

    /// Bytes as the layout writes binary strings.
    pub(super) fn encoded(self, bytes: &[u8]) -> String {
        if self == Self::Der { BASE64.encode(bytes) } else { to_latin1(bytes) }
    }

    fn decoded(self, text: &[u8]) -> Option<Vec<u8>> {
        if self == Self::Der { BASE64.decode(text).ok() } else { from_latin1(std::str::from_utf8(text).ok()?) }
    }

    fn read_der(self, record: &str) -> Option<Parts> {
        let der = self.decoded(record.as_bytes())?;
        let (body, b"") = element(&der, SEQUENCE)? else { return None };
        let (ciphertext, rest) = element(body, OCTETS)?;
        let (mac, rest) = element(rest, OCTETS)?;
        let (nonce, rest) = element(rest, OCTETS)?;
        let (salt, rest) = element(rest, OCTETS)?;
        let (tag, rest) = element(rest, OCTETS)?;
        let (aad, b"") = element(rest, OCTETS)? else { return None };
        Some(Parts {
            ciphertext: self.decoded(ciphertext)?,
            mac: self.decoded(mac)?,
            nonce: nonce.to_vec(),
            salt: salt.to_vec(),
            tag: tag.to_vec(),
            aad: self.decoded(aad)?,
        })
    }
}

/// The contents of the element that some DER begins with, and what follows it.
fn element(der: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    let (&[found, first], rest) = der.split_first_chunk()?;
    let (length, rest) = match first {
        0..=0x7f => (usize::from(first), rest),
        0x81..=0x84 => {
            let (length, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
            (length.iter().fold(0, |length, &byte| length << 8 | usize::from(byte)), rest)
        }
        _ => return None,
    };
    if found == tag { rest.split_at_checked(length) } else { None }
}

fn with_header(tag: u8, contents: &[u8]) -> Vec<u8> {
    let length = contents.len().to_be_bytes();
    let digits = &length[length.iter().take_while(|&&byte| byte == 0).count()..];
    let header = match digits {
        [] => vec![tag, 0],
        [short @ 0..=0x7f] => vec![tag, *short],
        _ => [&[tag, 0x80 | digits.len() as u8], digits].concat(),
    };
    [&*header, contents].concat()
}

#[derive(Serialize, Deserialize)]
struct JsonParts {
    hmac: String,
    ct: String,
    iv: Buffer,
    salt: Buffer,
    aad: String,
    at: Buffer,
}

/// A Buffer of Node.js as JSON.
#[derive(Serialize, Deserialize)]
#[serde(tag = "type")]
pub(super) enum Buffer {
    Buffer { data: Vec<u8> },
}

impl JsonParts {
    fn new(parts: &Parts) -> Self {
        let buffer = |data: &Vec<u8>| Buffer::Buffer { data: data.clone() };
        Self {
            hmac: to_latin1(&parts.mac),
            ct: to_latin1(&parts.ciphertext),
            iv: buffer(&parts.nonce),
            salt: buffer(&parts.salt),
            aad: to_latin1(&parts.aad),
            at: buffer(&parts.tag),
        }
    }

    fn into_parts(self) -> Option<Parts> {
        let Self { hmac, ct, iv, salt, aad, at } = self;
        let [nonce, salt, tag] = [iv, salt, at].map(|Buffer::Buffer { data }| data);
        Some(Parts {
            ciphertext: from_latin1(&ct)?,
            mac: from_latin1(&hmac)?,
            nonce,
            salt,
            tag,
            aad: from_latin1(&aad)?,
        })
    }
}

fn to_latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}

fn from_latin1(text: &str) -> Option<Vec<u8>> {
    text.chars().map(|letter| u8::try_from(letter).ok()).collect()
}
