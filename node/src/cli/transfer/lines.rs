//! Reads sessions from lines of JSON, in pages that a node accepts. A line that cannot be read does not end the run.

use sojourn_admin::api::{ImportSessions, PortableSession};
use std::io::{BufRead, Read};

/// The most sessions on a page, and the size from which on it is sent, in bytes.
const PAGE_COUNT: usize = 1_000;
const PAGE_BYTES: u64 = 1 << 20;

/// The longest line, in bytes. Longer ones would not fit into a request.
const LINE_BYTES_MAX: u64 = 100 << 20;

/// The lines that a page was made of.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The numbers of the lines of the page's sessions, from 1.
    pub lines: Vec<u64>,
    /// The lines between them that cannot be read, and why.
    pub unreadable: Vec<(u64, String)>,
    /// How many bytes of the file were read by then.
    pub read_bytes: u64,
}

/// The pages of a file.
#[derive(Debug)]
pub struct Pages<R> {
    input: R,
    namespace: String,
    replace: bool,
    line: u64,
    read_bytes: u64,
    is_over: bool,
}

impl<R: BufRead> Pages<R> {
    /// Reads sessions for a namespace. With `replace`, live ones are overwritten.
    pub fn new(input: R, namespace: &str, replace: bool) -> Self {
        Self { input, namespace: namespace.to_owned(), replace, line: 0, read_bytes: 0, is_over: false }
    }

    fn page(&mut self) -> std::io::Result<(ImportSessions, Origin)> {
        let (mut sessions, mut origin, began) = (Vec::new(), Origin::default(), self.read_bytes);
        while sessions.len() < PAGE_COUNT && self.read_bytes - began < PAGE_BYTES {
            let Some(line) = self.read_line()? else {
                self.is_over = true;
                break;
            };
            match line.and_then(|line| parse(&line)) {
                Ok(Some(session)) => {
                    sessions.push(session);
                    origin.lines.push(self.line);
                }
                Ok(None) => {}
                Err(reason) => origin.unreadable.push((self.line, reason)),
            }
        }
        origin.read_bytes = self.read_bytes;
        let (namespace, replace) = (self.namespace.clone(), self.replace);
        Ok((ImportSessions { namespace, replace, sessions, ..ImportSessions::default() }, origin))
    }

    /// The next line, or why it is not read; `None` at the end.
    fn read_line(&mut self) -> std::io::Result<Option<Result<Vec<u8>, String>>> {
        let mut line = Vec::new();
        let mut bytes = self.input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line)? as u64;
        if bytes == 0 {
            return Ok(None);
        }
        self.line += 1;
        let is_too_long = bytes == LINE_BYTES_MAX && !line.ends_with(b"\n");
        if is_too_long {
            bytes += self.input.skip_until(b'\n')? as u64;
        }
        self.read_bytes += bytes;
        let too_long = || format!("the line is longer than {LINE_BYTES_MAX} bytes");
        Ok(Some(if is_too_long { Err(too_long()) } else { Ok(line) }))
    }
}

impl<R: BufRead> Iterator for Pages<R> {
    type Item = anyhow::Result<(ImportSessions, Origin)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let page = self.page();
        self.is_over |= page.is_err();
        Some(page.map_err(|error| anyhow::Error::new(error).context("cannot read the rest of the file")))
    }
}

/// What a file is instead of lines of JSON, by its first bytes, and the command that reads it.
pub fn other_form(begin: &[u8], file: &str, namespace: &str) -> Option<String> {
    let piped = |program: &str| format!("{program} '{file}' | sojourn import - -n {namespace}");
    let (form, command) = match without_mark(begin).trim_ascii_start() {
        [0x1f, 0x8b, ..] => ("compressed", piped("gunzip -c")),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("compressed", piped("zstdcat")),
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => ("UTF-16", piped("iconv -f UTF-16 -t UTF-8")),
        [b'[', ..] => ("a JSON array, not JSON Lines", piped("jq -c '.[]'")),
        dump if dump.starts_with(b"REDIS0") || dump.starts_with(b"VALKEY0") => {
            let command =
                format!("load it into a server, then run `sojourn migrate start {namespace} --url redis://HOST`");
            ("an RDB file of Redis or Valkey", command)
        }
        backup if backup.starts_with(b"SOJOURN") => ("a backup", format!("sojourn restore '{file}'")),
        _ => return None,
    };
    Some(format!("{file} is {form}: {command}"))
}

/// A reason without its place in the line, so that equal ones are counted together.
pub fn without_column(reason: &str) -> &str {
    let place = reason.strip_prefix("column ").and_then(|place| place.split_once(": "));
    place.map_or(reason, |(_, reason)| reason)
}

/// Some editors begin a file with a byte order mark.
fn without_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix(b"\xef\xbb\xbf").unwrap_or(text)
}

/// The session of a line; `None` if the line is blank.
fn parse(line: &[u8]) -> Result<Option<PortableSession>, String> {
    let line = without_mark(line).trim_ascii();
    if line.is_empty() {
        return Ok(None);
    }
    if !line.starts_with(b"{") {
        return Err(r#"not a JSON object such as {"id":"sess:1","value":"text"}"#.to_owned());
    }
    serde_json::from_slice(line).map(Some).map_err(|error| {
        let text = error.to_string();
        // What the parser calls line 1 is the only one that it has seen.
        let what = text.split(" at line ").next().unwrap_or_default();
        let field = invalid_field(line).filter(|field| error.is_data() && !what.contains(&format!("`{field}`")));
        format!(
            "column {}: {what}{}",
            error.column(),
            field.map(|field| format!(" (in `{field}`)")).unwrap_or_default()
        )
    })
}

/// The outermost field in which a line is not valid. Names inside it may be a session's contents.
fn invalid_field(line: &[u8]) -> Option<String> {
    let mut json = serde_json::Deserializer::from_slice(line);
    let error = serde_path_to_error::deserialize::<_, PortableSession>(&mut json).err()?;
    error.path().iter().next().map(ToString::to_string)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pages(text: &str) -> Vec<(ImportSessions, Origin)> {
        Pages::new(text.as_bytes(), "shop", false).collect::<anyhow::Result<_>>().expect("read")
    }

    #[test]
    fn bad_lines_are_told_with_their_numbers() {
        let text = "\u{feff}{\"id\":\"a\",\"value\":\"1\"}\r\n\n{\"id\":\"b\"\n{\"id\":\"c\",\"vlaue\":\"1\"}\n{\"id\":\"d\",\"value\":\"1\"}";
        let pages = pages(text);
        let [(request, origin)] = &pages[..] else { panic!("{pages:?}") };
        assert_eq!((request.sessions.len(), &origin.lines[..]), (2, &[1, 5][..]));
        assert_eq!(origin.read_bytes, text.len() as u64);
        let [(3, cut), (4, misspelt)] = &origin.unreadable[..] else { panic!("{origin:?}") };
        assert!(cut.starts_with("column 9: EOF while parsing"), "{cut}");
        assert!(misspelt.contains("unknown field `vlaue`"), "{misspelt}");
    }

    #[test]
    fn files_of_another_form_are_told_by_their_beginning() {
        let form = |begin: &[u8]| other_form(begin, "a b", "shop");
        let compressed = "a b is compressed: gunzip -c 'a b' | sojourn import - -n shop";
        assert_eq!(form(b"\x1f\x8b\x08\x00").as_deref(), Some(compressed));
        assert!(form(b"\xff\xfe{\0").is_some_and(|text| text.contains("is UTF-16")));
        assert!(form(b"\xef\xbb\xbf\r\n [\n {\"id\"").is_some_and(|text| text.contains("jq")));
        assert!(form(b"SOJOURN\x01").is_some_and(|text| text.ends_with("sojourn restore 'a b'")));
        for dump in [b"REDIS0011", b"VALKEY080"] {
            assert!(form(dump).is_some_and(|text| text.contains("sojourn migrate start shop")));
        }
        assert_eq!((form(b"{\"id\""), form(b"id,value"), form(b"")), (None, None, None));
    }

    #[test]
    fn lines_of_a_table_are_told_what_is_wanted() {
        let pages = pages("id,value\n\"sess:1\",\"v\"\n{\"id\":\"a\",\"ttl\":\"x\"}");
        let reasons: Vec<&str> = pages[0].1.unreadable.iter().map(|(_, reason)| without_column(reason)).collect();
        assert!(reasons[0].contains("not a JSON object") && reasons[0] == reasons[1], "{reasons:?}");
        assert!(reasons[2].starts_with("invalid TTL"), "{reasons:?}");
    }

    #[test]
    fn numbers_are_read_as_other_programs_write_them_and_errors_name_the_field() {
        let read = |fields: &str| parse(format!(r#"{{"id":"a",{fields}}}"#).as_bytes());
        let usual = read(r#""user":"7","idle_timeout_ms":18000000000,"fields":{"a":"1.5"}"#);
        assert_eq!(read(r#""user":7,"idle_timeout_ms":18000000000.0,"fields":{"a":1.5}"#), usual);
        assert_eq!(read(r#""user":7.0,"idle_timeout_ms":"18000000000","fields":{"a":1.5}"#), usual);
        for (fields, field) in [
            (r#""user":true"#, "user"),
            (r#""user":123456789012345678901234567890"#, "user"),
            (r#""idle_timeout_ms":1.5"#, "idle_timeout_ms"),
            (r#""revocation_epoch":-1"#, "revocation_epoch"),
            (r#""fields":{"secret":[]}"#, "fields"),
        ] {
            let reason = read(fields).expect_err(fields);
            assert!(reason.ends_with(&format!("(in `{field}`)")) && !reason.contains("secret"), "{reason}");
        }
    }

    #[test]
    fn pages_are_bounded_in_count_and_bytes() {
        let small = "{\"id\":\"a\",\"value\":\"1\"}\n".repeat(PAGE_COUNT + 1);
        let lengths = |text: &str| pages(text).iter().map(|(request, _)| request.sessions.len()).collect::<Vec<_>>();
        assert_eq!(lengths(&small), [PAGE_COUNT, 1]);
        let large = format!("{{\"id\":\"a\",\"value\":\"{}\"}}\n", "x".repeat(600 << 10)).repeat(3);
        assert_eq!(lengths(&large), [2, 1]);
        assert_eq!(lengths(""), [0]);
    }
}
