//! Reads the settings file, and reports all its mistakes at once, each with its line.
//!
//! The keys of a namespace are those of [`SETTINGS`], from which `sojourn namespace set` takes its flags too.

use super::secret::{Secret, Source};
use crate::{
    cli::namespace::FLAG_NAMES,
    config::{decode_text, line_at, syntax_faults},
    small_file,
};
use anyhow::{Context, anyhow, bail, ensure};
use sojourn_admin::api::{LossPolicy, SetUser};
use sojourn_core::{
    access::{Role, UserRefusal, is_user_name},
    lease::{LEASE_MS_MAX, LEASE_MS_MIN},
    policy::{Policy, is_namespace_name},
    region::RegionRefusal,
};
use sojourn_gateway::notation::{SETTINGS, SettingError, change, parse_duration, printable, show_duration};
use std::{collections::BTreeMap, path::Path};
use toml::de::{DeTable, DeValue};

/// More mistakes than this are only counted.
const MISTAKES_MAX: usize = 20;

/// What is wrong in a line, and the fix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Mistake {
    pub line: usize,
    pub text: String,
}

/// What a file asks for. Whatever it omits is `None` or missing.
#[derive(Default)]
pub struct SettingsFile {
    name: String,
    pub policy: Option<Section<LossPolicy>>,
    pub areas: Option<Section<BTreeMap<String, Vec<String>>>>,
    /// In the file's order, which gives new namespaces their ids. Values are spelled as the cluster shows them.
    pub namespaces: Vec<Section<BTreeMap<String, String>>>,
    pub users: Vec<Section<SetUser>>,
}

/// A table of the file.
#[derive(Default)]
pub struct Section<T> {
    pub name: String,
    pub line: usize,
    /// The lines of its keys; for a user, of its grants.
    pub lines: BTreeMap<String, usize>,
    pub wanted: T,
    pub password: Option<Secret>,
}

impl SettingsFile {
    /// Reads a file, or standard input for `-`.
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let is_stdin = path == Path::new("-");
        let name = if is_stdin { "standard input".to_owned() } else { path.display().to_string() };
        let bytes = small_file::read(if is_stdin { Path::new("/dev/stdin") } else { path });
        Self::parse(&name, &bytes.with_context(|| format!("cannot read {name}"))?)
    }

    pub fn parse(name: &str, bytes: &[u8]) -> anyhow::Result<Self> {
        let text = decode_text(bytes).map_err(|why| anyhow!("cannot read {name}: {why}"))?;
        let (table, errors) = DeTable::parse_recoverable(&text);
        if !errors.is_empty() {
            return Err(syntax_faults(name, &text, &errors).into());
        }
        // A failed `export > FILE` leaves an empty file, with which --prune would remove everything.
        ensure!(!table.get_ref().is_empty(), "{name} has no settings; create it with `sojourn settings export`");
        let mut reader = Reader { text: &text, mistakes: Vec::new() };
        let file = Self { name: name.to_owned(), ..reader.file(table.get_ref()) };
        file.check(reader.mistakes)?;
        Ok(file)
    }

    /// Fails if there are mistakes.
    pub fn check(&self, mut mistakes: Vec<Mistake>) -> anyhow::Result<()> {
        if mistakes.is_empty() {
            return Ok(());
        }
        mistakes.sort();
        let shown = mistakes.iter().take(MISTAKES_MAX).map(|Mistake { line, text }| match line {
            0 => format!("\n  {}", printable(text)),
            _ => format!("\n  {}:{line}: {}", self.name, printable(text)),
        });
        let more = (mistakes.len() > MISTAKES_MAX).then(|| format!("\n  and {} more", mistakes.len() - MISTAKES_MAX));
        bail!("{} cannot be applied, and nothing was changed:{}", self.name, String::from_iter(shown.chain(more)))
    }

    pub fn secrets(&self) -> impl Iterator<Item = &Secret> {
        self.namespaces.iter().flat_map(|it| &it.password).chain(self.users.iter().flat_map(|it| &it.password))
    }

    /// Reads the passwords that the file at `path` refers to, and returns those that cannot be read.
    pub fn read_secrets(&mut self, path: &Path) -> Vec<Mistake> {
        let of_namespaces = self.namespaces.iter_mut().flat_map(|it| &mut it.password);
        let mut unread = Vec::new();
        for secret in of_namespaces.chain(self.users.iter_mut().flat_map(|it| &mut it.password)) {
            match secret.source.read(path.parent().unwrap_or(path)) {
                Ok(password) => secret.value = Some(password),
                Err(text) => unread.push(Mistake { line: secret.line, text }),
            }
        }
        unread
    }
}

/// A setting's value as the cluster shows it: `1h` for `60m`.
pub fn canonical(name: &str, value: &str) -> Result<String, SettingError> {
    let mut policy = Policy::default();
    change(&mut policy, name, value)?;
    Ok(String::from_iter(SETTINGS.iter().find(|setting| setting.name == name).map(|it| (it.show)(&policy))))
}

/// A key with its value.
#[derive(Clone, Copy)]
struct Entry<'a> {
    key: &'a str,
    line: usize,
    value: &'a DeValue<'a>,
}

struct Reader<'a> {
    text: &'a str,
    mistakes: Vec<Mistake>,
}

impl<'a> Reader<'a> {
    fn file(&mut self, table: &'a DeTable<'a>) -> SettingsFile {
        let mut file = SettingsFile::default();
        for entry in self.entries(table) {
            match entry.key {
                "policy" => file.policy = Some(self.section(entry, Self::policy_key)),
                "areas" => file.areas = Some(self.section(entry, Self::area)).filter(|it| !it.wanted.is_empty()),
                "namespaces" => {
                    for entry in self.children(entry, "[namespaces.shop]") {
                        if !is_namespace_name(entry.key) {
                            self.note(entry, Err(RegionRefusal::BadNamespaceName(entry.key.to_owned()).to_string()));
                        }
                        file.namespaces.push(self.section(entry, Self::namespace_key));
                    }
                }
                "users" => {
                    for entry in self.children(entry, "[users.ada]") {
                        if !is_user_name(entry.key) {
                            self.note(entry, Err(UserRefusal::BadName(entry.key.to_owned()).to_string()));
                        }
                        file.users.push(self.section(entry, Self::user_key));
                    }
                }
                key => self.note(entry, Err(unknown(key, "[policy], [areas], [namespaces.NAME] or [users.NAME]"))),
            }
        }
        file
    }

    fn section<T: Default>(
        &mut self,
        entry: Entry<'a>,
        take: fn(&mut Self, &mut Section<T>, Entry<'a>) -> Result<(), String>,
    ) -> Section<T> {
        let mut section = Section { name: entry.key.to_owned(), line: entry.line, ..Section::default() };
        for child in self.children(entry, "[policy] or [namespaces.shop]") {
            let taken = take(self, &mut section, child);
            self.note(child, taken);
        }
        section
    }

    fn policy_key(&mut self, section: &mut Section<LossPolicy>, entry: Entry<'a>) -> Result<(), String> {
        let LossPolicy { failover, failback, lease_ms, tombstones_max, keep_serving } = &mut section.wanted;
        let mode = || one_of(entry, &["automatic", "operator"]);
        match entry.key.replace('-', "_").as_str() {
            "failover" => *failover = Some(mode()?),
            "failback" => *failback = Some(mode()?),
            "lease" => {
                let form =
                    format!("a duration from {} to {}", show_duration(LEASE_MS_MIN), show_duration(LEASE_MS_MAX));
                let read = |text: &str| parse_duration(text).filter(|ms| (LEASE_MS_MIN..=LEASE_MS_MAX).contains(ms));
                *lease_ms = Some(parsed(entry, &form, read)?);
            }
            "tombstones" => *tombstones_max = Some(parsed(entry, "a number", |text| text.parse().ok())?),
            "keep_serving" => *keep_serving = Some(parsed(entry, "true or false", |text| text.parse().ok())?),
            _ => return Err(unknown(entry.key, "failover, failback, lease, tombstones or keep_serving")),
        }
        Ok(())
    }

    fn area(&mut self, section: &mut Section<BTreeMap<String, Vec<String>>>, entry: Entry<'a>) -> Result<(), String> {
        let listed = list(entry.value).or_else(|| scalar(entry.value)).unwrap_or_default();
        let regions = Vec::from_iter(listed.split(',').map(|region| region.trim().to_owned()));
        if regions.iter().any(String::is_empty) {
            return Err(format!("area `{}` needs its regions, such as [\"eu\", \"uk\"]", entry.key));
        }
        section.lines.insert(entry.key.to_owned(), entry.line);
        section.wanted.insert(entry.key.to_owned(), regions);
        Ok(())
    }

    fn namespace_key(
        &mut self,
        section: &mut Section<BTreeMap<String, String>>,
        entry: Entry<'a>,
    ) -> Result<(), String> {
        if entry.key == "password" {
            return secret(entry).map(|secret| section.password = Some(secret));
        }
        let flag = entry.key.replace('_', "-");
        let name =
            FLAG_NAMES.iter().find(|(_, long)| *long == flag).map_or(entry.key, |(name, _)| name).replace('-', "_");
        // Only a list drops the space after a comma.
        let is_list = canonical(&name, "a=b, c=d").is_ok_and(|shown| shown == "a=b,c=d");
        let Some(text) = scalar(entry.value).or_else(|| list(entry.value).filter(|_| is_list)) else {
            return Err(match canonical(&name, "") {
                Err(error @ SettingError::Unknown { .. }) => error.to_string(),
                _ => invalid(entry, SETTINGS.iter().find(|it| it.name == name).map_or("a string", |it| it.form)),
            });
        };
        section.wanted.insert(name.clone(), canonical(&name, &text).map_err(|error| error.to_string())?);
        match section.lines.insert(name, entry.line) {
            Some(line) => Err(format!("`{}` is the same setting as the one in line {line}; keep one", entry.key)),
            None => Ok(()),
        }
    }

    fn user_key(&mut self, section: &mut Section<SetUser>, entry: Entry<'a>) -> Result<(), String> {
        let limit = || parsed(entry, "a number, or 0 for no limit", |text| text.parse().ok());
        match entry.key.replace('-', "_").as_str() {
            "role" => section.wanted.role = Some(one_of(entry, &Role::ALL.map(|(_, name)| name))?),
            "requests_per_second" => section.wanted.requests_per_s_max = Some(limit()?),
            "connections" => section.wanted.connections_max = Some(limit()?),
            "password" => section.password = Some(secret(entry)?),
            "grants" => {
                for grant in self.children(entry, "grants = { shop = \"write\" }") {
                    section.lines.insert(grant.key.to_owned(), grant.line);
                    let right = one_of(grant, &["read", "write", "none"]);
                    self.note(
                        grant,
                        right.map(|right| drop(section.wanted.grants.insert(grant.key.to_owned(), right))),
                    );
                }
            }
            key => {
                let known = "role, grants, requests_per_second, connections or password";
                let dotted = if entry.value.is_table() { "; quote a name with a dot: [users.\"a.b\"]" } else { "" };
                return Err(unknown(key, known) + dotted);
            }
        }
        Ok(())
    }

    fn children(&mut self, entry: Entry<'a>, example: &str) -> Vec<Entry<'a>> {
        let Some(table) = entry.value.as_table() else {
            self.note(entry, Err(format!("`{}` must be a table, as in {example}", entry.key)));
            return Vec::new();
        };
        self.entries(table)
    }

    /// In the file's order.
    fn entries(&self, table: &'a DeTable<'a>) -> Vec<Entry<'a>> {
        let mut entries = Vec::from_iter(table.iter().map(|(key, value)| Entry {
            key: key.get_ref(),
            line: line_at(self.text.as_bytes(), key.span().start),
            value: value.get_ref(),
        }));
        entries.sort_by_key(|entry| entry.line);
        entries
    }

    fn note(&mut self, entry: Entry<'_>, result: Result<(), String>) {
        self.mistakes.extend(result.err().map(|text| Mistake { line: entry.line, text }));
    }
}

/// The message never shows the value, which may be a password.
fn secret(Entry { line, value, .. }: Entry<'_>) -> Result<Secret, String> {
    let only = value.as_table().filter(|table| table.len() == 1).and_then(|table| table.iter().next());
    let source = match only.map(|(key, value)| (key.get_ref().as_ref(), value.get_ref().as_str())) {
        Some(("env", Some(name))) if !name.is_empty() => Source::Env(name.to_owned()),
        Some(("file", Some(path))) if !path.is_empty() => Source::File(path.into()),
        _ => {
            return Err("a password must be a reference: write password = { env = \"SHOP_PASSWORD\" } or \
                        { file = \"shop.password\" }"
                .to_owned());
        }
    };
    Ok(Secret { line, source, value: None })
}

/// A value as it would be typed after a flag.
fn scalar(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Boolean(value) => Some(value.to_string()),
        DeValue::Integer(number) => i128::from_str_radix(number.as_str(), number.radix()).ok().map(|it| it.to_string()),
        DeValue::Float(_) | DeValue::Datetime(_) | DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// The same for an array, as `a,b`, or a table, as `a=b,c=d`.
fn list(value: &DeValue<'_>) -> Option<String> {
    let items: Option<Vec<String>> = match value {
        DeValue::Array(items) => items.iter().map(|item| scalar(item.get_ref())).collect(),
        DeValue::Table(table) => {
            table.iter().map(|(key, it)| Some(format!("{}={}", key.get_ref(), scalar(it.get_ref())?))).collect()
        }
        _ => None,
    };
    items.map(|items| items.join(","))
}

fn parsed<T>(entry: Entry<'_>, form: &str, read: impl Fn(&str) -> Option<T>) -> Result<T, String> {
    scalar(entry.value).and_then(|text| read(&text)).ok_or_else(|| invalid(entry, form))
}

fn one_of(entry: Entry<'_>, words: &[&str]) -> Result<String, String> {
    parsed(entry, &format!("one of {}", words.join(", ")), |text| words.contains(&text).then(|| text.to_owned()))
}

fn invalid(entry: Entry<'_>, form: &str) -> String {
    let value = scalar(entry.value).map_or_else(|| entry.value.type_str().to_owned(), |text| format!("value {text:?}"));
    format!("invalid {value} for `{}`: expected {form}", entry.key)
}

fn unknown(key: &str, known: &str) -> String {
    format!("unknown key `{key}`; use {known}")
}
