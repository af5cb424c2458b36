//! Escapes arbitrary bytes as printable text, and back, since ids and values may be anything.

/// Control characters, line separators, and Unicode's `Bidi_Control` characters, which reorder the text around them.
fn is_unprintable(letter: char) -> bool {
    letter.is_control()
        || matches!(letter, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Makes one line safe for a terminal or spreadsheet. It uses JSON's `\uXXXX`, so a line of JSON keeps its meaning.
pub fn printable(line: &str) -> String {
    let mut out = String::with_capacity(line.len());
    for letter in line.chars() {
        if is_unprintable(letter) {
            out.push_str(&format!("\\u{:04x}", u32::from(letter)));
        } else {
            out.push(letter);
        }
    }
    out
}

/// Escapes bytes: printable text stays, a backslash is doubled, and every other byte becomes `\xNN`.
pub fn escape(bytes: &[u8]) -> String {
    let escaped = |byte: u8| format!("\\x{byte:02x}");
    let mut out = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars() {
            match letter {
                '\\' => out.push_str("\\\\"),
                letter if is_unprintable(letter) => out.extend(letter.to_string().bytes().map(escaped)),
                letter => out.push(letter),
            }
        }
        out.extend(chunk.invalid().iter().copied().map(escaped));
    }
    out
}

/// Reverses [`escape`]. A backslash that does not start an escape sequence stands for itself.
pub fn unescape(text: &str) -> Vec<u8> {
    let (mut out, mut rest) = (Vec::with_capacity(text.len()), text);
    while let Some(at) = rest.find('\\') {
        out.extend_from_slice(&rest.as_bytes()[..at]);
        let after = &rest[at + 1..];
        let byte = after.strip_prefix('x').and_then(|hex| u8::from_str_radix(hex.get(..2)?, 16).ok());
        rest = match byte {
            Some(byte) => {
                out.push(byte);
                &after[3..]
            }
            None => {
                out.push(b'\\');
                after.strip_prefix('\\').unwrap_or(after)
            }
        };
    }
    out.extend_from_slice(rest.as_bytes());
    out
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn text_stays_text() {
        assert_eq!(escape("sess:ü{7}".as_bytes()), "sess:ü{7}");
        assert_eq!(escape(b"a\\b\n\xff"), "a\\\\b\\x0a\\xff");
        assert_eq!(unescape("C:\\new"), b"C:\\new");
    }

    proptest! {
        #[test]
        fn all_bytes_come_back(bytes: Vec<u8>) {
            prop_assert_eq!(unescape(&escape(&bytes)), bytes);
        }
    }
}
