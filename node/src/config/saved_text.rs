//! The text of a file, whichever way an editor has saved it, and what people and programs do to it by mistake.

/// The text of a file in UTF-8 or UTF-16, with the line ends of this system.
///
/// # Errors
/// What is wrong with the file, and what to do about it.
pub(crate) fn decode(bytes: &[u8]) -> Result<String, String> {
    let text = match bytes {
        [0xFF, 0xFE, text @ ..] => utf16(text, u16::from_le_bytes)?,
        [0xFE, 0xFF, text @ ..] => utf16(text, u16::from_be_bytes)?,
        // Without a mark: a file begins with a letter of ASCII.
        [1..=255, 0, ..] => utf16(bytes, u16::from_le_bytes)?,
        [0, 1..=255, ..] => utf16(bytes, u16::from_be_bytes)?,
        [0xEF, 0xBB, 0xBF, text @ ..] => utf8(text)?,
        _ => utf8(bytes)?,
    };
    Ok(text.replace("\r\n", "\n").replace('\r', "\n"))
}

fn utf8(bytes: &[u8]) -> Result<String, String> {
    let text = std::str::from_utf8(bytes).map_err(|error| {
        let line = line_at(bytes, error.valid_up_to());
        format!("line {line} is not valid UTF-8; save the file as UTF-8")
    })?;
    Ok(text.to_owned())
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, String> {
    let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
    String::from_utf16(&units).map_err(|_| "it looks like UTF-16, but is not valid; save the file as UTF-8".to_owned())
}

/// The number of the line in which a byte is.
pub(crate) fn line_at(text: &[u8], at: usize) -> usize {
    text.iter().take(at).filter(|byte| **byte == b'\n').count() + 1
}

/// What is probably wrong with a line that is not in TOML. It is not quoted, since it may hold a secret.
pub(super) fn cause(line: &str) -> Option<&'static str> {
    let line = line.trim_start_matches([' ', '\t']);
    let is_odd_space =
        |letter: char| letter.is_whitespace() && !letter.is_ascii() || "\u{200b}\u{feff}".contains(letter);
    let has_sign = |sign: &str| line.contains(sign);
    if line.contains(['“', '”', '„', '«', '»', '‘', '’']) {
        Some("the line has typographic quotes; use plain ones: \"")
    } else if line.contains(is_odd_space) {
        Some("the line has a non-ASCII space, often copied from a web page; retype it")
    } else if line.starts_with("```") {
        Some("this is a Markdown code fence, probably copied from a web page; remove the line")
    } else if line.starts_with(['{', '}']) || has_sign("\":") {
        Some("this looks like JSON, but the file must be TOML: `node.name = \"na-1\"`")
    } else if line.starts_with("---") || line.starts_with("- ") || (has_sign(":") && !has_sign("=")) {
        Some("this looks like YAML, but the file must be TOML: `node.name = \"na-1\"`")
    } else if line.starts_with([';', '/']) {
        Some("comments begin with #")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn texts_are_read_however_they_are_saved() {
        const TEXT: &str = "name = \"Zürich\"\nid = 1\n";
        let little: Vec<u8> = TEXT.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = TEXT.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for (how, bytes) in [
            ("plain", TEXT.as_bytes().to_vec()),
            ("with a mark", [&b"\xEF\xBB\xBF"[..], TEXT.as_bytes()].concat()),
            ("UTF-16", [&b"\xFF\xFE"[..], &little[..]].concat()),
            ("UTF-16 in the other order", [&b"\xFE\xFF"[..], &big[..]].concat()),
            ("UTF-16 without a mark", little.clone()),
            ("the other one without a mark", big.clone()),
            ("line ends of Windows", TEXT.replace('\n', "\r\n").into_bytes()),
            ("line ends of old Macs", TEXT.replace('\n', "\r").into_bytes()),
        ] {
            assert_eq!(decode(&bytes).as_deref(), Ok(TEXT), "{how}");
        }
        assert_eq!(decode(b""), Ok(String::new()));
        let error = decode(b"id = 1\nname = \"Z\xFCrich\"\n").expect_err("the code page of Windows");
        assert!(error.contains("line 2") && error.contains("save the file as UTF-8"), "{error}");
        assert!(decode(b"\xFF\xFE\x00\xD8").is_err_and(|error| error.contains("UTF-16")));
    }

    #[test]
    fn what_happens_to_texts_is_recognised() {
        for (line, found) in [
            ("name = “na-1”", "typographic quotes"),
            ("name =\u{a0}\"na-1\"", "non-ASCII space"),
            ("```toml", "web page"),
            ("{", "JSON"),
            ("  \"node\": {", "JSON"),
            ("name: na-1", "YAML"),
            ("- na-1", "YAML"),
            ("; a comment", "comments begin with #"),
        ] {
            assert!(cause(line).is_some_and(|cause| cause.contains(found)), "{line}");
        }
        assert_eq!(cause("name = na-1"), None);
    }
}
