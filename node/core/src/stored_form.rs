//! How a value looks that is stored in another form than its client sent it: compressed, encrypted, or both.
//!
//! The encode stage makes such values and opens them. The state machine only recognises them: limits count what
//! clients have sent, and nothing may be computed from what only the encode stage can read.

use crate::session::Fields;

/// The first bytes of every such value. No text begins with them: the first one never occurs in UTF-8.
pub const MARK: [u8; 8] = [0xf5, 0x9c, 0x53, 0x4a, 0x0e, 0xd1, 0x1b, 0xff];

/// The size of what comes before the contents: the mark, a byte for the form, and the length of the value as it was sent.
pub const HEAD_BYTES: usize = MARK.len() + 1 + size_of::<u32>();

/// What comes before the contents of a value in this form that had so many bytes when it was sent.
pub fn head(form: u8, plain_bytes: u32) -> [u8; HEAD_BYTES] {
    let mut head = [form; HEAD_BYTES];
    head[..MARK.len()].copy_from_slice(&MARK);
    head[MARK.len() + 1..].copy_from_slice(&plain_bytes.to_le_bytes());
    head
}

/// Takes a stored value apart: its form, its length when it was sent, and the contents. `None` if it is as it was sent.
pub fn parts(value: &[u8]) -> Option<(u8, u32, &[u8])> {
    let (form, rest) = value.strip_prefix(&MARK)?.split_first()?;
    let (plain_bytes, contents) = rest.split_first_chunk()?;
    Some((*form, u32::from_le_bytes(*plain_bytes), contents))
}

/// Whether a value is stored in another form.
pub fn is_stored(value: &[u8]) -> bool {
    parts(value).is_some()
}

/// The length of a value when it was sent.
pub fn plain_length(value: &[u8]) -> u64 {
    parts(value).map_or(value.len() as u64, |(_, plain_bytes, _)| u64::from(plain_bytes))
}

/// How much longer a value was when it was sent; negative if it was shorter.
pub fn hidden_bytes(value: &[u8]) -> i64 {
    plain_length(value) as i64 - value.len() as i64
}

/// The size of fields when they were sent, as counted by [`Fields::bytes`].
pub fn plain_bytes(fields: &Fields) -> u64 {
    fields.bytes().saturating_add_signed(fields.hidden_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_heads_count() {
        let stored = [&head(3, 1_000)[..], b"abc"].concat();
        assert_eq!(parts(&stored), Some((3, 1_000, b"abc".as_slice())));
        assert_eq!(parts(&stored[..HEAD_BYTES]), Some((3, 1_000, b"".as_slice())));
        for plain in [&stored[..HEAD_BYTES - 1], &stored[1..], b"".as_slice(), b"text".as_slice()] {
            assert_eq!((parts(plain), plain_length(plain)), (None, plain.len() as u64));
        }
    }

    #[test]
    fn sizes_are_those_of_what_was_sent() {
        let small = [&head(1, 5_000)[..], b"packed"].concat();
        let large = [&head(2, 3)[..], &[7; 60]].concat();
        let pairs = [("a", &small[..]), ("b", &large), ("c", b"plain")];
        let fields = Fields::from_slices(pairs.iter().map(|(name, value)| (name.as_bytes(), *value)).collect());
        assert_eq!(plain_bytes(&fields), 3 * (1 + 2) + 5_000 + 3 + 5);
    }
}
