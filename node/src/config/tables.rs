//! Values of the file as the texts that variables and flags give as well: a table of members becomes `na-1=10.0.0.1,na-2=10.0.0.2`.

use super::{forms::Form, places};
use toml::{
    Table, Value,
    de::{DeArray, DeTable, DeValue},
};

/// A row of a table that does not fit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct BadRow {
    /// Its name.
    pub name: String,
    /// Where it begins in the file, in bytes.
    pub at: usize,
    /// What to use instead.
    pub mend: String,
}

/// The text that stands for a value.
///
/// # Errors
/// The rows that do not fit the form; none if the whole value does not.
pub(super) fn text_of(form: Form, value: &DeValue<'_>) -> Result<String, Vec<BadRow>> {
    let text = match (form, value) {
        (Form::World, DeValue::Integer(digits)) => Some(digits.as_str().to_owned()),
        (Form::Members | Form::Regions | Form::Areas | Form::Countries, DeValue::Table(table)) => {
            return text_of_rows(form, table);
        }
        (_, DeValue::Array(items)) => joined(items, ","),
        (_, value) => plain(value),
    };
    text.ok_or_else(Vec::new)
}

fn text_of_rows(form: Form, table: &DeTable<'_>) -> Result<String, Vec<BadRow>> {
    let (mut rows, mut bad) = (Vec::new(), Vec::new());
    for (name, value) in table {
        match row(form, name.get_ref(), value.get_ref()) {
            Ok(text) => rows.push(text),
            Err(mend) => bad.push(BadRow { name: name.get_ref().to_string(), at: name.span().start, mend }),
        }
    }
    if bad.is_empty() { Ok(rows.join(",")) } else { Err(bad) }
}

/// A row as text, such as `na-1=10.0.0.1`.
fn row(form: Form, name: &str, value: &DeValue<'_>) -> Result<String, String> {
    let text = match (form, value) {
        (Form::Members, DeValue::Table(parts)) => member(name, parts),
        (Form::Regions, DeValue::Table(parts)) => region(name, parts),
        (Form::Regions | Form::Areas, DeValue::Array(items)) => {
            joined(items, "/").map(|items| format!("{name}={items}"))
        }
        (_, value) => plain(value).map(|value| format!("{name}={value}")),
    };
    let text = text.ok_or_else(|| match form {
        Form::Members => "use an address, or a table such as `{ host = \"10.0.0.1\", peers = 7503 }`".to_owned(),
        Form::Regions => "use addresses, or a table such as `{ id = 3, nodes = [\"10.3.0.1\"] }`".to_owned(),
        _ => format!("use {form}"),
    })?;
    form.check(&text).map(|()| text)
}

/// `{ host = "10.0.0.1", peers = 7503 }`: a host, and the ports that are not the usual ones, or are elsewhere.
fn member(name: &str, parts: &DeTable<'_>) -> Option<String> {
    only(parts, &["id", "host", "peers", "resp", "grpc", "http"])?;
    let host = plain(parts.get("host")?.get_ref())?;
    let at = |what: &str| {
        let Some(place) = parts.get(what) else { return Some(host.clone()) };
        let place = plain(place.get_ref())?;
        let is_port = place.bytes().all(|byte| byte.is_ascii_digit());
        Some(if is_port { places::join(&host, &place) } else { place })
    };
    let all = [at("peers")?, at("resp")?, at("grpc")?, at("http")?];
    let places = if all.iter().all(|place| *place == host) { host } else { all.join("/") };
    Some(format!("{}={places}", numbered(name, parts)?))
}

/// `{ id = 3, nodes = ["10.3.0.1"] }`: the number of a region, and some of its nodes.
fn region(name: &str, parts: &DeTable<'_>) -> Option<String> {
    only(parts, &["id", "nodes"])?;
    let nodes = match parts.get("nodes")?.get_ref() {
        DeValue::Array(nodes) => joined(nodes, "/")?,
        one => plain(one)?,
    };
    Some(format!("{}={nodes}", numbered(name, parts)?))
}

/// `3:apac` if a number is said, else `apac`.
fn numbered(name: &str, parts: &DeTable<'_>) -> Option<String> {
    match parts.get("id") {
        Some(id) => Some(format!("{}:{name}", plain(id.get_ref())?)),
        None => Some(name.to_owned()),
    }
}

/// `None` if a table has other keys than these.
fn only(parts: &DeTable<'_>, known: &[&str]) -> Option<()> {
    parts.keys().all(|part| known.contains(&&**part.get_ref())).then_some(())
}

fn joined(items: &DeArray<'_>, separator: &str) -> Option<String> {
    let items: Option<Vec<String>> = items.iter().map(|item| plain(item.get_ref())).collect();
    items.map(|items| items.join(separator))
}

/// The text of a value that is neither a list nor a table.
fn plain(value: &DeValue<'_>) -> Option<String> {
    match value {
        DeValue::String(text) => Some(text.to_string()),
        DeValue::Integer(number) if number.radix() == 10 => Some(number.as_str().to_owned()),
        DeValue::Integer(number) => {
            u128::from_str_radix(number.as_str(), number.radix()).ok().map(|number| number.to_string())
        }
        DeValue::Float(number) => Some(number.as_str().to_owned()),
        DeValue::Boolean(is_on) => Some(is_on.to_string()),
        DeValue::Datetime(time) => Some(time.to_string()),
        DeValue::Array(_) | DeValue::Table(_) => None,
    }
}

/// A text as a table, if it consists of names and values. Numbers before the names have no place in one.
pub(super) fn rows(text: &str) -> Option<Value> {
    let row = |row: &str| {
        let (name, value) = row.split_once('=').filter(|(name, _)| !name.contains(':'))?;
        Some((name.to_owned(), Value::String(value.to_owned())))
    };
    text.split(',').map(row).collect::<Option<Table>>().map(Value::Table)
}

/// A text as a list, if there are several items.
pub(super) fn items(text: &str) -> Option<Value> {
    let items = || text.split(',').map(|item| Value::String(item.to_owned())).collect();
    text.contains(',').then(|| Value::Array(items()))
}
