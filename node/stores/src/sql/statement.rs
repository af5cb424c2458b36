//! The statements that sessions are read and written with. Names are quoted, everything else is bound.

use super::{
    dialect::{Dialect, Time},
    table::Table,
};
use sojourn_core::Stamp;

/// A value that is bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// An id, contents or a name.
    Text(String),
    /// A time.
    Number(i64),
    /// The absence of a name.
    Nothing,
}

/// The value of a name that may be absent.
impl From<Option<&str>> for Value {
    fn from(name: Option<&str>) -> Self {
        name.map_or(Self::Nothing, |name| Self::Text(name.to_owned()))
    }
}

/// A statement with its values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Statement {
    /// Its text, with a mark for each value.
    pub text: String,
    /// The values in the order of their marks.
    pub values: Vec<Value>,
}

/// The values of a statement that is being written. They are bound in the order in which their marks stand in its text.
pub struct Values<'a> {
    dialect: &'a dyn Dialect,
    values: Vec<Value>,
}

impl<'a> Values<'a> {
    /// None yet.
    pub fn new(dialect: &'a dyn Dialect) -> Self {
        Self { dialect, values: Vec::new() }
    }

    /// Binds a value and answers its mark.
    pub fn bind(&mut self, value: Value) -> String {
        self.values.push(value);
        self.dialect.mark(self.values.len())
    }

    /// Binds a text.
    pub fn text(&mut self, text: &str) -> String {
        self.bind(Value::Text(text.to_owned()))
    }

    /// Binds a time for a column.
    fn time(&mut self, time: Time, at: Stamp) -> String {
        let mark = self.bind(Value::Number(time.number(at)));
        self.dialect.write_time(&mark, time)
    }

    /// The statement with these values.
    pub fn statement(self, text: String) -> Statement {
        Statement { text, values: self.values }
    }
}

/// The statements for one table.
pub struct Statements<'a> {
    /// The server's SQL.
    pub dialect: &'a dyn Dialect,
    /// The table.
    pub table: &'a Table,
}

impl Statements<'_> {
    /// Reads sessions: id, contents, end in ms.
    pub fn get(&self, ids: &[&str]) -> Statement {
        let Table { name, id, data, .. } = self.table;
        let mut values = Values::new(self.dialect);
        let marks: Vec<_> = ids.iter().map(|id| values.text(id)).collect();
        let cells = [&id.quoted, &data.quoted, &self.end_ms()].map(|cell| self.as_text(cell)).join(", ");
        values.statement(format!("SELECT {cells} FROM {name} WHERE {} IN ({})", id.quoted, marks.join(", ")))
    }

    /// Any rows, also those that have ended: contents, end in ms.
    pub fn sample(&self, count: usize) -> Statement {
        let cells = [&self.table.data.quoted, &self.end_ms()].map(|cell| self.as_text(cell)).join(", ");
        Statement { text: format!("SELECT {cells} FROM {} LIMIT {count}", self.table.name), values: Vec::new() }
    }

    /// Creates or replaces a session.
    pub fn set(&self, id: &str, contents: &str, end: Stamp, now: Stamp) -> Statement {
        let table = self.table;
        let mut values = Values::new(self.dialect);
        let mut cells = vec![values.text(id)];
        let contents = values.text(contents);
        cells.push(self.dialect.write_contents(contents, &table.data.type_name));
        cells.push(values.time(table.time, end));
        let mut columns = vec![table.id.quoted.as_str(), &table.data.quoted, &table.end.quoted];
        for (column, time) in table.updated.iter().chain(&table.created) {
            columns.push(&column.quoted);
            cells.push(values.time(*time, now));
        }
        // The time of creation, which stands last, stays what it was.
        let replaced = &columns[1..columns.len() - usize::from(table.created.is_some())];
        let replace = self.dialect.or_replace(&table.id.quoted, replaced);
        values.statement(format!(
            "INSERT INTO {} ({}) VALUES ({}) {replace}",
            table.name,
            columns.join(", "),
            cells.join(", ")
        ))
    }

    /// Moves the end of a session that has not ended.
    pub fn touch(&self, id: &str, end: Stamp, now: Stamp) -> Statement {
        let table = self.table;
        let mut values = Values::new(self.dialect);
        let mut changes = vec![format!("{} = {}", table.end.quoted, values.time(table.time, end))];
        if let Some((column, time)) = &table.updated {
            changes.push(format!("{} = {}", column.quoted, values.time(*time, now)));
        }
        let id = values.text(id);
        let live = self.live(&mut values, now);
        let changes = changes.join(", ");
        values.statement(format!("UPDATE {} SET {changes} WHERE {} = {id} AND {live}", table.name, table.id.quoted))
    }

    /// Deletes sessions.
    pub fn destroy(&self, ids: &[&str]) -> Statement {
        let mut values = Values::new(self.dialect);
        let marks: Vec<_> = ids.iter().map(|id| values.text(id)).collect();
        let Table { name, id, .. } = self.table;
        values.statement(format!("DELETE FROM {name} WHERE {} IN ({})", id.quoted, marks.join(", ")))
    }

    /// Ids in the order of the table's key, after one of them.
    pub fn scan(&self, after: Option<&str>, count: usize) -> Statement {
        let Table { name, id, .. } = self.table;
        let mut values = Values::new(self.dialect);
        // Only with the table's name does the order go by the column, and not by the text that is made of it.
        let after = after.map(|after| format!("WHERE {} > {} ", id.quoted, values.text(after))).unwrap_or_default();
        let cell = self.as_text(&id.quoted);
        values.statement(format!("SELECT {cell} FROM {name} {after}ORDER BY {name}.{} LIMIT {count}", id.quoted))
    }

    /// Counts the sessions of a small table, and believes the server about a large one, which it would read whole.
    pub fn count(&self, now: Stamp) -> Statement {
        let Table { name, names, .. } = self.table;
        let mut values = Values::new(self.dialect);
        let live = self.live(&mut values, now);
        let estimate = self.dialect.estimate(&mut values, names.schema.as_deref(), &names.table);
        let counted = format!("(SELECT count(*) FROM {name} WHERE {live})");
        let cell = self.as_text(&format!("CASE WHEN e.n < 100000 THEN {counted} ELSE e.n END"));
        values.statement(format!("SELECT {cell} FROM ({estimate}) e"))
    }

    /// One row if a session is there that ended before a time.
    pub fn ended_before(&self, at: Stamp) -> Statement {
        let Table { name, end, time, .. } = self.table;
        let mut values = Values::new(self.dialect);
        let at = values.time(*time, at);
        values.statement(format!("SELECT 'x' FROM {name} WHERE {} < {at} LIMIT 1", end.quoted))
    }

    /// Statements that need the rights to read, create, change and delete sessions, and touch none.
    pub fn probes(&self) -> [(&'static str, Statement); 4] {
        let Table { name, id, data, end, updated, created, .. } = self.table;
        let times = updated.iter().chain(created).map(|(column, _)| column);
        let columns: Vec<&str> =
            [id, data, end].into_iter().chain(times).map(|column| column.quoted.as_str()).collect();
        let columns = columns.join(", ");
        let probe = |text: String| Statement { text, values: Vec::new() };
        [
            ("SELECT", probe(format!("SELECT 'x' FROM {name} WHERE {} IS NULL AND 1 = 0", id.quoted))),
            ("INSERT", probe(format!("INSERT INTO {name} ({columns}) SELECT {columns} FROM {name} WHERE 1 = 0"))),
            ("UPDATE", probe(format!("UPDATE {name} SET {0} = {0} WHERE 1 = 0", end.quoted))),
            ("DELETE", probe(format!("DELETE FROM {name} WHERE 1 = 0"))),
        ]
    }

    /// Whether a row has not ended.
    fn live(&self, values: &mut Values<'_>, now: Stamp) -> String {
        let now = values.bind(Value::Number(Time::Milliseconds.number(now)));
        format!("({} IS NULL OR {} > {now})", self.table.end.quoted, self.end_ms())
    }

    fn end_ms(&self) -> String {
        self.dialect.read_time(&self.table.end.quoted, self.table.time)
    }

    fn as_text(&self, cell: &str) -> String {
        format!("CAST({cell} AS {})", self.dialect.text_type())
    }
}
