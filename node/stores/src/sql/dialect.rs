//! What differs between SQL servers, as far as sessions are concerned.

use super::{statement::Values, table::Column};

/// The SQL of one kind of server. Names and marks that it is given are quoted already.
pub trait Dialect: Send + Sync + 'static {
    /// A name as an identifier, whatever characters it has.
    fn quote(&self, name: &str) -> String {
        quoted(name, '"')
    }

    /// A table's name with its schema, each as an identifier.
    fn qualify(&self, schema: Option<&str>, table: &str) -> String {
        schema.into_iter().chain([table]).map(|name| self.quote(name)).collect::<Vec<_>>().join(".")
    }

    /// What stands for the value at a position, counted from 1.
    fn mark(&self, _position: usize) -> String {
        "?".to_owned()
    }

    /// The type that anything can be cast to so that it arrives as text.
    fn text_type(&self) -> &'static str;

    /// What a type can hold.
    fn understand(&self, column: Column) -> Column;

    /// The ms since the Unix epoch that a column says; NULL if it never ends.
    fn read_time(&self, column: &str, time: Time) -> String;

    /// The time for a column, of the number that [`Time::number`] answers.
    fn write_time(&self, mark: &str, time: Time) -> String;

    /// The contents for a column of the given type.
    fn write_contents(&self, mark: String, _type_name: &str) -> String {
        mark
    }

    /// What makes an INSERT replace the row with the same id.
    fn or_replace(&self, id: &str, columns: &[&str]) -> String {
        let replaced: Vec<_> = columns.iter().map(|column| format!("{column} = excluded.{column}")).collect();
        format!("ON CONFLICT ({id}) DO UPDATE SET {}", replaced.join(", "))
    }

    /// Asks for the columns of a table, in the order of [`Column::from_row`]; no rows if there is no such table.
    fn columns(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String;

    /// Asks for one row `n`: how many rows the server believes that a table has, without counting them.
    fn estimate(&self, values: &mut Values<'_>, schema: Option<&str>, table: &str) -> String;

    /// Asks whether the server knows the time zone; `None` if there is nothing to ask.
    fn knows_zone(&self, _values: &mut Values<'_>) -> Option<String> {
        None
    }

    /// Asks for [`crate::SessionStore::run_id`]; `None` if the server does not tell.
    fn run_id(&self) -> Option<&'static str> {
        None
    }

    /// Asks for the version.
    fn version(&self) -> &'static str;

    /// The server's name and version, from what it answered.
    fn version_name(&self, answer: &str) -> String;
}

/// How a column keeps a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Time {
    /// Seconds since the Unix epoch, up to what the column can hold.
    Seconds {
        /// The largest number.
        max: i64,
    },
    /// Milliseconds since the Unix epoch.
    Milliseconds,
    /// Date and time of day in the time zone of the connection that wrote them.
    Local,
    /// A point in time.
    Zoned,
    /// Text such as `2036-12-17 14:59:16.672 +00:00`.
    Text,
}

/// The end of the year 9999: no server keeps later dates than this one everywhere.
const LATEST_MS: u64 = 253_402_300_799_000;

impl Time {
    /// The number to bind for a time in ms since the Unix epoch. Seconds are rounded up, so that no session ends early.
    pub fn number(self, at_ms: u64) -> i64 {
        let at_ms = at_ms.min(LATEST_MS);
        let whole = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
        match self {
            Self::Seconds { max } => whole(at_ms.div_ceil(1_000)).min(max),
            Self::Milliseconds | Self::Local | Self::Zoned | Self::Text => whole(at_ms),
        }
    }
}

/// A name between quotation marks, those within it doubled: how all of SQL quotes.
pub fn quoted(name: &str, mark: char) -> String {
    format!("{mark}{}{mark}", name.replace(mark, &format!("{mark}{mark}")))
}
