//! What the table of sessions is: its name, its columns, and what they can hold.

use super::{
    connections::Row,
    dialect::{Dialect, Time},
    library::Names,
};
use crate::StoreError;

/// A column as the server describes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Column {
    /// Its name as the server spells it.
    pub name: String,
    /// The name as an identifier.
    pub quoted: String,
    /// Its type as the server calls it.
    pub type_name: String,
    /// How many characters fit.
    pub characters_max: Option<u64>,
    /// How many bytes fit.
    pub bytes_max: Option<u64>,
    /// Whether a row needs a value for it.
    pub required: bool,
    /// Whether two rows cannot have the same value.
    pub unique: bool,
    /// Whether rows can be found by it without reading all.
    pub indexed: bool,
    /// Whether it holds text.
    pub text: bool,
    /// Whether it holds nothing but JSON.
    pub json: bool,
    /// How it keeps a time, if it can.
    pub time: Option<Time>,
}

impl Column {
    /// Reads name, type, characters, bytes, and `1` for required, unique, indexed.
    pub fn from_row(row: Row, dialect: &dyn Dialect) -> Self {
        let mut cells = row.into_iter().map(|cell| cell.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()));
        let mut next = || cells.next().flatten();
        let name = next().unwrap_or_default();
        dialect.understand(Self {
            quoted: dialect.quote(&name),
            name,
            type_name: next().unwrap_or_default().to_ascii_lowercase(),
            characters_max: next().and_then(|number| number.parse().ok()),
            bytes_max: next().and_then(|number| number.parse().ok()),
            required: next().as_deref() == Some("1"),
            unique: next().as_deref() == Some("1"),
            indexed: next().as_deref() == Some("1"),
            ..Self::default()
        })
    }

    /// Whether a text fits.
    fn check(&self, what: &str, text: &str) -> Result<(), StoreError> {
        let characters = self.characters_max.map_or(0, |_| text.chars().count());
        for (unit, has, max) in [("characters", characters, self.characters_max), ("bytes", text.len(), self.bytes_max)]
        {
            if let Some(max) = max.filter(|max| has as u64 > *max) {
                let reason =
                    format!("{what} has {has} {unit}, but column {} holds at most {max}: widen the column", self.name);
                return Err(StoreError::Unfit(reason));
            }
        }
        Ok(())
    }
}

/// A table that sessions can be kept in.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// What the library and the settings call it.
    pub names: Names,
    /// Schema and name, quoted.
    pub name: String,
    /// The column with the id.
    pub id: Column,
    /// The column with the contents.
    pub data: Column,
    /// The column with the end.
    pub end: Column,
    /// How the end is kept.
    pub time: Time,
    /// The column that says when a row was created.
    pub created: Option<(Column, Time)>,
    /// The column that says when a row was last written.
    pub updated: Option<(Column, Time)>,
}

impl Table {
    /// Finds the columns of the library among those of the server.
    ///
    /// # Errors
    /// All that is missing or has the wrong type, in one text.
    pub fn new(names: &Names, columns: Vec<Column>, dialect: &dyn Dialect) -> Result<Self, StoreError> {
        let shown = names.shown_table();
        if columns.is_empty() {
            return Err(StoreError::Layout(format!(
                "table {shown} does not exist or is not visible to this user: set the table with --table{}",
                if names.schema.is_some() || names.table.contains('.') { " and its schema with --schema" } else { "" }
            )));
        }
        let mut problems = Vec::new();
        let mut column = |name: &str, setting: &str, wanted: &str, fits: fn(&Column) -> bool| {
            let Some(found) = find(&columns, name) else {
                problems.push(format!("it has no column {name}: specify the correct one with the setting {setting}"));
                return Column::default();
            };
            if !fits(found) {
                problems.push(format!("column {} has type {}, but must have {wanted}", found.name, found.type_name));
            }
            found.clone()
        };
        let id = column(&names.id, "id_column", "a text type", |column| column.text);
        let data = column(&names.data, "data_column", "a text or JSON type", |column| column.text || column.json);
        let end =
            column(&names.end, "expires_column", "a type that can hold a timestamp", |column| column.time.is_some());
        let stamp = |spellings: [&str; 2]| {
            let found = spellings.iter().find_map(|name| find(&columns, name)).filter(|_| names.stamps)?;
            found.time.map(|time| (found.clone(), time))
        };
        let (created, updated) = (stamp(["createdAt", "created_at"]), stamp(["updatedAt", "updated_at"]));
        let written =
            [Some(&id), Some(&data), Some(&end), created.as_ref().map(|it| &it.0), updated.as_ref().map(|it| &it.0)];
        let is_named = [&id, &data, &end].iter().all(|column| !column.name.is_empty());
        if !is_named {
            let names: Vec<_> = columns.iter().map(|column| column.name.as_str()).collect();
            problems.push(format!("its columns are {}", names.join(", ")));
        }
        // Until all are named, one that must have a value may be one of them.
        for other in columns.iter().filter(|column| is_named && column.required && !written.contains(&Some(column))) {
            problems.push(format!(
                "column {} is NOT NULL, but {} does not write it: give it a default",
                other.name, names.library
            ));
        }
        if !id.name.is_empty() && !id.unique {
            problems.push(format!(
                "column {} is not a primary key, which is required to replace sessions: make it the primary key",
                id.name
            ));
        }
        if !problems.is_empty() {
            return Err(StoreError::Layout(format!("table {shown} is incompatible: {}", problems.join("; "))));
        }
        let (name, time) = (dialect.qualify(names.schema.as_deref(), &names.table), end.time.unwrap_or(Time::Zoned));
        Ok(Self { names: names.clone(), name, id, data, end, time, created, updated })
    }

    /// Whether a session fits into a row. Servers cut off what is too long if nobody forbids it.
    ///
    /// # Errors
    /// What does not fit, with both sizes.
    pub fn check_session(&self, id: &str, contents: &str) -> Result<(), StoreError> {
        self.id.check("its id", id)?;
        self.data.check("its value", contents)?;
        if self.data.json && serde_json::from_str::<serde::de::IgnoredAny>(contents).is_err() {
            let name = &self.data.name;
            return Err(StoreError::Unfit(format!("its value is not valid JSON, which column {name} requires")));
        }
        Ok(())
    }
}

/// A column by its name. Some servers mind capital letters and some do not, so the exact name comes first.
fn find<'a>(columns: &'a [Column], name: &str) -> Option<&'a Column> {
    let exact = columns.iter().find(|column| column.name == name);
    exact.or_else(|| columns.iter().find(|column| column.name.eq_ignore_ascii_case(name)))
}
