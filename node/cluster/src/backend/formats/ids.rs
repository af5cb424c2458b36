//! Large integers and UUIDs, as applications print them.

use super::Found;
use sojourn_proto::sessions::OWNER_TEXT_BYTES_MAX;

/// An integer in decimal, from the bytes of its magnitude, most significant first.
pub(super) fn integer(is_negative: bool, magnitude: impl ExactSizeIterator<Item = u8>) -> Found {
    // The conversion takes quadratic time, and a longer one would be no user anyway.
    if magnitude.len() > OWNER_TEXT_BYTES_MAX / 2 {
        return Found::Object;
    }
    let mut digits = vec![0_u8];
    for byte in magnitude {
        let mut carry = u32::from(byte);
        for digit in &mut digits {
            carry += u32::from(*digit) << 8;
            (*digit, carry) = ((carry % 10) as u8, carry / 10);
        }
        while carry > 0 {
            digits.push((carry % 10) as u8);
            carry /= 10;
        }
    }
    let digits = digits.iter().rev().map(|digit| b'0' + digit);
    Found::Text(is_negative.then_some(b'-').into_iter().chain(digits).collect())
}

/// The same from a little-endian number in two's complement.
pub(super) fn signed_integer(bytes: &[u8]) -> Found {
    if bytes.last().is_none_or(|last| *last < 0x80) {
        return integer(false, bytes.iter().rev().copied());
    }
    let mut carry = true;
    let negated = Vec::from_iter(bytes.iter().map(|byte| {
        let sum;
        (sum, carry) = (!byte).overflowing_add(carry.into());
        sum
    }));
    integer(true, negated.into_iter().rev())
}

/// A UUID in the form of RFC 9562.
pub(super) fn uuid(bits: u128) -> Found {
    let hex = format!("{bits:032x}");
    Found::display([&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-"))
}
