//! The configuration file: TOML as people write it.
//!
//! All that is wrong with it is told at once, each with its line. The lines themselves are not: they may hold secrets.

use super::{
    Texts,
    errors::{Fault, Faults},
    keys, saved_text, tables,
};
use crate::small_file;
use std::{
    collections::BTreeMap,
    io::{self, ErrorKind},
    path::Path,
};
use toml::de::{DeTable, DeValue};

/// How many lines are told of that are not in TOML. After the first ones, others may only follow from them.
const SYNTAX_FAULTS_MAX: usize = 5;

/// How many wrong keys and values are told of. Each takes a search for its line, and for what was meant.
const FAULTS_MAX: usize = 50;

/// A file that was read.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConfigFile {
    /// Its values by key, as texts.
    pub texts: Texts,
    /// What is wrong with keys and tables.
    pub(super) faults: Vec<Fault>,
    /// Where each value is: `node.toml:7`.
    places: BTreeMap<String, String>,
}

impl ConfigFile {
    /// Reads a file. Nested tables become dotted keys.
    ///
    /// # Errors
    /// The file cannot be read, or it is not in TOML.
    pub fn read(path: &Path) -> Result<Self, Faults> {
        let file = path.display().to_string();
        let bytes = small_file::read(path).map_err(|error| unreadable(&file, &reason(&file, &error)))?;
        Self::parse(&file, &bytes)
    }

    /// Reads what a file of this name holds.
    ///
    /// # Errors
    /// It is not in TOML.
    pub fn parse(file: &str, bytes: &[u8]) -> Result<Self, Faults> {
        let text = saved_text::decode(bytes).map_err(|reason| unreadable(file, &reason))?;
        let (table, errors) = DeTable::parse_recoverable(&text);
        if !errors.is_empty() {
            return Err(syntax_faults(file, &text, &errors));
        }
        let mut read = Self::default();
        read.take("", table.get_ref(), &|at| format!("{file}:{}", saved_text::line_at(text.as_bytes(), at)));
        if read.faults.len() >= FAULTS_MAX {
            read.faults.push(Fault::of_file(None, format!("{file}: stopped reading after {FAULTS_MAX} errors")));
        }
        Ok(read)
    }

    /// Where the value of a key is.
    pub(super) fn place(&self, key: &str) -> Option<&String> {
        self.places.get(key)
    }

    /// Takes the values of a table whose keys begin with `within`. `place` names the place of a byte.
    fn take(&mut self, within: &str, table: &DeTable<'_>, place: &dyn Fn(usize) -> String) {
        let misshapen = |key: &str, at, mend: &str| {
            Fault::of_file(Some(place(at)), format!("`{key}` has an invalid value; {mend}"))
        };
        for (name, value) in table {
            if self.faults.len() >= FAULTS_MAX {
                return;
            }
            let mut key = format!("{within}{}", name.get_ref());
            // `node = "na-1"` is its name.
            let named = format!("{key}.name");
            if matches!(value.get_ref(), DeValue::String(_))
                && keys::find(&key).is_none()
                && keys::find(&named).is_some()
            {
                key = named;
            }
            match (keys::find(&key), value.get_ref()) {
                // As if only its heading were there.
                (_, DeValue::Table(table)) if table.is_empty() => {}
                (Some(known), value) => match tables::text_of(known.form, value) {
                    Ok(text) => {
                        self.places.insert(key.clone(), place(name.span().start));
                        self.texts.insert(key, text);
                    }
                    Err(rows) if rows.is_empty() => {
                        self.faults.push(misshapen(&key, name.span().start, &format!("use {}", known.form)));
                    }
                    Err(rows) => self.faults.extend(
                        rows.iter()
                            .take(FAULTS_MAX)
                            .map(|row| misshapen(&format!("{key}.{}", row.name), row.at, &row.mend)),
                    ),
                },
                (None, DeValue::Table(table)) if keys::is_section(&key) => self.take(&format!("{key}."), table, place),
                (None, _) => {
                    let mend = keys::instead_of(&key).map(|mend| format!("; {mend}")).unwrap_or_default();
                    self.faults
                        .push(Fault::of_file(Some(place(name.span().start)), format!("unknown key `{key}`{mend}")));
                }
            }
        }
    }
}

fn unreadable(file: &str, reason: &str) -> Fault {
    Fault::of_file(None, format!("cannot read the configuration {file}: {reason}"))
}

/// Why a file cannot be read, and what to do about it.
fn reason(file: &str, error: &io::Error) -> String {
    match error.kind() {
        ErrorKind::NotFound => "there is no such file".to_owned(),
        ErrorKind::IsADirectory => format!("it is a directory; pass a file, such as {file}/node.toml"),
        ErrorKind::PermissionDenied => {
            format!("permission denied; to let the service read it, run `chgrp sojourn {file}` and `chmod 640 {file}`")
        }
        _ => error.to_string(),
    }
}

/// What is wrong with a file that is not in TOML, line by line.
pub(crate) fn syntax_faults(file: &str, text: &str, errors: &[toml::de::Error]) -> Faults {
    let mut found = BTreeMap::new();
    for error in errors.iter().take(FAULTS_MAX) {
        let span = error.span().unwrap_or_default();
        let line = saved_text::line_at(text.as_bytes(), span.start);
        let whole = text.lines().nth(line - 1).unwrap_or_default();
        let told = || saved_text::cause(whole).map(str::to_owned);
        let explained = || explain(error.message(), whole, text.get(span).unwrap_or_default());
        found.entry(line).or_insert_with(|| told().unwrap_or_else(explained));
    }
    let fault = |(line, told)| Fault::of_file(Some(format!("{file}:{line}")), told);
    Faults(found.into_iter().take(SYNTAX_FAULTS_MAX).map(fault).collect())
}

/// How the parser's messages begin about a text without quotes. It takes some for numbers: `na` begins as `nan` does.
const UNQUOTED: [&str; 8] = [
    "string values must be quoted",
    "invalid float",
    "invalid boolean",
    "invalid mantissa",
    "invalid fraction",
    "invalid exponent",
    "invalid integer number",
    "invalid date-time",
];

/// The parser's message, with what to do about the most frequent ones. `at` is what it is about.
fn explain(message: &str, line: &str, at: &str) -> String {
    let is_unquoted = UNQUOTED.iter().any(|beginning| message.starts_with(beginning));
    if message.starts_with("duplicate key") && line.trim_start().starts_with('[') {
        format!("`{at}` is already defined; write its keys in one place, all with `{at}.` or all below `[{at}]`")
    } else if message.starts_with("duplicate key") {
        format!("`{at}` is set twice; keep one")
    } else if message.starts_with("cannot extend value") {
        format!("`{at}` already has a value, so it cannot also have keys; if the value is its name, use `{at}.name`")
    } else if is_unquoted {
        "a string needs quotes, such as \"na-1\"; only numbers, true and false are unquoted".to_owned()
    } else {
        message.to_owned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    fn read(text: &str) -> Result<ConfigFile, String> {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("node.toml");
        fs::write(&path, text).expect("written");
        ConfigFile::read(&path).map_err(|faults| faults.to_string())
    }

    #[test]
    fn values_are_written_as_comes_naturally() {
        let file = read(
            r#"
            node = "na-1"
            region.name = "na"
            insecure = true
            resp.primaries = ["cache", "sessions"]
            region.coordinates = [50.11, 8.68]
            region.world = 0x8f0c6d1e5b7a49c2a3d4e5f60718293a

            [members]
            na-1 = "10.0.0.1"
            na-2 = { host = "10.0.0.2", peers = 7503 }
            na-3 = { host = "fd00::3", resp = 6379, http = "lb" }

            [limits]
            log_bytes_max = 4_000_000_000

            [world.regions]
            na = "10.0.0.1"
            eu = ["10.1.0.1", "10.1.0.2"]
            asia = { id = 3, nodes = ["10.3.0.1"] }
            "#,
        )
        .expect("a good file");
        assert!(file.faults.is_empty(), "{:?}", file.faults);
        for (key, text) in [
            ("node.name", "na-1"),
            ("insecure", "true"),
            ("resp.primaries", "cache,sessions"),
            ("region.coordinates", "50.11,8.68"),
            ("region.world", "8f0c6d1e5b7a49c2a3d4e5f60718293a"),
            (
                "members",
                "na-1=10.0.0.1,na-2=10.0.0.2:7503/10.0.0.2/10.0.0.2/10.0.0.2,na-3=fd00::3/[fd00::3]:6379/fd00::3/lb",
            ),
            ("limits.log_bytes_max", "4000000000"),
            ("world.regions", "3:asia=10.3.0.1,eu=10.1.0.1/10.1.0.2,na=10.0.0.1"),
        ] {
            assert_eq!(file.texts.get(key).map(String::as_str), Some(text), "{key}");
        }
        assert!(file.place("limits.log_bytes_max").is_some_and(|place| place.ends_with("node.toml:15")));
    }

    #[test]
    fn all_that_is_wrong_is_told_with_its_line() {
        let file = read(
            "region.nmae = \"na\"\nlease = \"10s\"\nlisten = 7401\nregion.name = [[1]]\n[members]\nna-1 = \"10.0.0.1\"\nna-2 = \"10.0.0.2:x\"\n\
             na-3 = { hots = \"10.0.0.3\" }\n[log]\ninsecure = true\n[memebers]\na = \"b\"\n",
        );
        let told: Vec<String> = file.expect("it is TOML").faults.iter().map(ToString::to_string).collect();
        for (line, parts) in [
            (1, ["`region.nmae`", "did you mean `region.name`?"]),
            (2, ["`lease`", "did you mean `world.lease`?"]),
            (3, ["`listen`", "listen.resp"]),
            (4, ["`region.name`", "use a string"]),
            (7, ["`members.na-2`", "na-1=10.0.0.1"]),
            (8, ["`members.na-3`", "{ host = \"10.0.0.1\", peers = 7503 }"]),
            (10, ["`log.insecure`", "above the first [section]"]),
            (11, ["`memebers`", "did you mean `members`?"]),
        ] {
            let found = told.iter().find(|fault| fault.contains(&format!("node.toml:{line}: ")));
            assert!(found.is_some_and(|fault| parts.iter().all(|part| fault.contains(part))), "{line}: {told:#?}");
        }
        assert_eq!(told.len(), 8, "{told:#?}");
    }

    #[test]
    fn files_that_are_no_toml_are_told_what_they_look_like() {
        for (text, parts) in [
            ("region.id = 1\nregion.id = 2\n", ["node.toml:2", "`id` is set twice"]),
            ("region.id = 1\n[region]\nname = \"na\"\n", ["node.toml:2", "all below `[region]`"]),
            ("node = \"na-1\"\nnode.threads = 2\n", ["node.toml:2", "use `node.name`"]),
            ("\nregion.name = na\n", ["node.toml:2", "a string needs quotes"]),
            ("listen.resp = 127.0.0.1:7401\n", ["node.toml:1", "a string needs quotes"]),
            ("world.lease = 10s\n", ["node.toml:1", "a string needs quotes"]),
            ("world.secret = “hidden”\n", ["node.toml:1", "typographic quotes"]),
            ("node:\n  name: na-1\n", ["node.toml:1", "YAML"]),
            ("{\n  \"node\": {\"name\": \"na-1\"}\n}\n", ["node.toml:1", "JSON"]),
            ("```toml\nnode.name = \"na-1\"\n```\n", ["node.toml:1", "remove the line"]),
        ] {
            let told = read(text).expect_err(text);
            assert!(parts.iter().all(|part| told.contains(part)) && !told.contains("hidden"), "{text}: {told}");
        }
        assert_eq!(read(""), Ok(ConfigFile::default()));
    }

    #[test]
    fn files_that_cannot_be_read_say_why() {
        let directory = tempfile::tempdir().expect("a directory");
        let told = |path: &Path| ConfigFile::read(path).expect_err("nothing to read").to_string();
        assert!(told(directory.path()).contains("it is a directory; pass a file"));
        assert!(told(&directory.path().join("nothing.toml")).contains("there is no such file"));
        assert!(told(Path::new("/dev/zero")).contains("larger than the limit of 1 MiB"));
    }

    #[test]
    fn a_flood_of_unknown_keys_is_cut_short() {
        let faults = read(&String::from_iter((0..20_000).map(|key| format!("key{key} = 1\n")))).expect("TOML").faults;
        assert_eq!(faults.len(), FAULTS_MAX + 1);
        assert!(faults[FAULTS_MAX].to_string().ends_with("stopped reading after 50 errors"));
    }
}
