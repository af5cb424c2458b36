//! Reads JSON values, whatever their structure.

use serde_json::Value;

/// How many top-level keys are named when a value is too large.
pub const LARGEST_COUNT: usize = 5;

/// How many levels of a value are read that the parser refuses.
const DEPTH_MAX: usize = 100;

/// Reads a value; `None` if it is no JSON.
///
/// Applications write more than the parser takes: halves of characters, where JavaScript has cut a text, `NaN`, numbers of any size,
/// texts that are not UTF-8, any depth. Users can bring such things into their sessions, and must not escape a revocation by that.
/// So these are read as something similar.
pub fn read(value: &[u8]) -> Option<Value> {
    let document = serde_json::from_slice(value).ok();
    document.or_else(|| serde_json::from_str(&String::from_utf8_lossy(&tamed(value)?)).ok())
}

/// An object or a list without what the parser refuses.
pub(super) fn tamed(value: &[u8]) -> Option<Vec<u8>> {
    if !matches!(value.trim_ascii_start().first(), Some(b'{' | b'[')) {
        return None;
    }
    let (mut text, mut rest) = (Vec::with_capacity(value.len()), value);
    let (mut depth, mut in_string) = (0_usize, false);
    while let Some(byte) = rest.first() {
        let is_read = depth <= DEPTH_MAX;
        let (instead, length): (&[u8], usize) = match byte {
            b'\\' if in_string => escape(rest),
            b'"' => {
                in_string = !in_string;
                (&rest[..1], 1)
            }
            _ if in_string => (&rest[..1], 1),
            b'{' | b'[' => {
                depth += 1;
                (if depth > DEPTH_MAX { b"null".as_slice() } else { &rest[..1] }, 1)
            }
            b'}' | b']' => {
                depth = depth.saturating_sub(1);
                (&rest[..1], 1)
            }
            b',' | b':' | b' ' | b'\t' | b'\r' | b'\n' => (&rest[..1], 1),
            _ => word(rest),
        };
        if is_read {
            text.extend_from_slice(instead);
        }
        rest = &rest[length..];
    }
    Some(text)
}

/// The escape that a text begins with, and its length. Half a character becomes the sign for an unknown one.
fn escape(text: &[u8]) -> (&[u8], usize) {
    let unit = |at: usize| {
        let digits = text.get(at..at + 6)?.strip_prefix(br"\u")?;
        u16::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
    };
    match (unit(0), unit(6)) {
        (Some(0xD800..0xDC00), Some(0xDC00..0xE000)) => (&text[..12], 12),
        (Some(0xD800..0xE000), _) => (br"\ufffd".as_slice(), 6),
        _ => (&text[..text.len().min(2)], text.len().min(2)),
    }
}

/// The number or name that a text begins with, and its length. Numbers that JSON does not have become `null`.
fn word(text: &[u8]) -> (&[u8], usize) {
    let length = text.iter().position(|byte| b"{}[],:\" \t\r\n".contains(byte)).unwrap_or(text.len());
    let number = std::str::from_utf8(&text[..length]).ok().and_then(|word| word.parse::<f64>().ok());
    let is_odd = number.is_some_and(|number| !number.is_finite());
    (if is_odd { b"null".as_slice() } else { &text[..length] }, length)
}

/// The largest top-level keys, each with the size of key and value together, largest first.
pub fn largest(document: &Value) -> Vec<(Box<[u8]>, u64)> {
    let Some(map) = document.as_object() else { return Vec::new() };
    let size = |(name, value): (&String, &Value)| {
        let bytes = name.len() + serde_json::to_vec(value).map_or(0, |text| text.len());
        (name.as_bytes().into(), bytes as u64)
    };
    top(map.iter().map(size).collect())
}

/// The [`LARGEST_COUNT`] largest, sorted by size.
pub fn top(mut sizes: Vec<(Box<[u8]>, u64)>) -> Vec<(Box<[u8]>, u64)> {
    sizes.sort_by(|(a_name, a), (b_name, b)| b.cmp(a).then_with(|| a_name.cmp(b_name)));
    sizes.truncate(LARGEST_COUNT);
    sizes
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn nobody_hides_behind_what_the_parser_refuses() {
        let deep = format!(r#"{}"]"{}"#, r#"[{"a":"#.repeat(300), "}]".repeat(300));
        for odd in [r#""\ud83d""#, r#""\udc00\\ud800""#, "NaN", "-Infinity", "1e999", &deep] {
            let text = format!(r#"{{"odd": {odd}, "user":7}}"#);
            assert_eq!(read(text.as_bytes()).expect("JSON")["user"], json!(7), "{text}");
        }
        assert_eq!(read(b"{\"odd\":\"\xff\",\"user\":7}").expect("JSON")["user"], json!(7));
        let halves = read(br#"{"a":"\ud83d\ude00\ud83d"}"#).expect("JSON");
        assert_eq!(halves, json!({"a": "\u{1f600}\u{fffd}"}));
        for other in ["a:1:{s:1:\"a\";i:1;}", "", "{", "[}", r#"{"a":1}}"#, r#"{"a":word}"#] {
            assert_eq!(read(other.as_bytes()), None, "{other}");
        }
    }

    #[test]
    fn the_largest_keys_come_first() {
        let document = json!({"a": "1", "cart": "x".repeat(100), "b": [1, 2, 3], "c": 1, "d": 1, "e": 1});
        let names: Vec<_> = largest(&document);
        assert_eq!(names[0], (b"cart".as_slice().into(), 106));
        assert_eq!(names[1], (b"b".as_slice().into(), 8));
        assert_eq!(names.len(), LARGEST_COUNT);
    }
}
