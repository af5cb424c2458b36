//! Sessions in a table, whatever the server.

use super::{
    check,
    connections::{Connections, Row},
    dialect::Dialect,
    library::Names,
    settings,
    statement::{Statement, Statements, Values},
    table::{Column, Table},
    zone,
};
use crate::{
    Found, Health, ScanPage, SessionStore, StoreError, StoredSession,
    clock::{millis, now_ms, within},
};
use async_trait::async_trait;
use parking_lot::Mutex;
use sojourn_core::Stamp;
use std::{collections::HashMap, sync::Arc, time::Duration};

/// A store in a SQL database. It asks the server about its table when it is first used.
pub struct SqlStore {
    pub dialect: Box<dyn Dialect>,
    pub connections: Box<dyn Connections>,
    /// Whether the time zone is the server's own, which has to be found out.
    pub finds_zone: bool,
    pub names: Names,
    pub lifetime: Duration,
    pub timeout: Duration,
    /// What the server said of the table when it was last asked.
    pub table: Mutex<Option<Arc<Table>>>,
}

impl SqlStore {
    /// What the table is.
    pub(super) async fn table(&self) -> Result<Arc<Table>, StoreError> {
        let known = self.table.lock().clone();
        match known {
            Some(table) => Ok(table),
            None => self.look_at_table().await,
        }
    }

    /// Asks the server for the columns of the table.
    pub(super) async fn columns(&self) -> Result<Vec<Column>, StoreError> {
        let mut values = Values::new(&*self.dialect);
        let text = self.dialect.columns(&mut values, self.names.schema.as_deref(), &self.names.table);
        let rows = self.rows(values.statement(text)).await?;
        Ok(rows.into_iter().map(|row| Column::from_row(row, &*self.dialect)).collect())
    }

    /// Asks the server what the table is.
    pub(super) async fn look_at_table(&self) -> Result<Arc<Table>, StoreError> {
        let table = Arc::new(Table::new(&self.names, self.columns().await?, &*self.dialect)?);
        let mut values = Values::new(&*self.dialect);
        if let Some(text) = self.dialect.knows_zone(&mut values)
            && self.rows(values.statement(text)).await?.is_empty()
        {
            return Err(settings::unknown_zone());
        }
        *self.table.lock() = Some(table.clone());
        Ok(table)
    }

    /// The statements for a table.
    pub(super) fn statements<'a>(&'a self, table: &'a Table) -> Statements<'a> {
        Statements { dialect: &*self.dialect, table }
    }

    /// The rows that a statement yields in time.
    pub(super) async fn rows(&self, statement: Statement) -> Result<Vec<Row>, StoreError> {
        Ok(self.watched(self.connections.run(statement)).await?.rows)
    }

    /// The first cell that a statement without values yields.
    pub(super) async fn cell(&self, text: &str) -> Result<Option<String>, StoreError> {
        let rows = self.rows(Statement { text: text.to_owned(), values: Vec::new() }).await?;
        let cell = rows.into_iter().next().and_then(|row| row.into_iter().next()?);
        Ok(cell.map(|cell| String::from_utf8_lossy(&cell).into_owned()))
    }

    /// How many rows a statement met.
    pub(super) async fn run(&self, statement: Statement) -> Result<u64, StoreError> {
        Ok(self.watched(self.connections.run(statement)).await?.met)
    }

    /// A call that ends in time.
    pub(super) async fn watched<T>(&self, call: impl Future<Output = Result<T, StoreError>>) -> Result<T, StoreError> {
        let result = within(self.timeout, call).await?;
        if matches!(result, Err(StoreError::Layout(_))) {
            // The table has changed, so the next call looks at it again.
            *self.table.lock() = None;
        }
        result
    }

    /// When a session ends. The libraries keep no session for ever: one that says nothing of its end gets their default lifetime.
    fn end(&self, deadline: Option<Stamp>) -> Stamp {
        deadline.unwrap_or_else(|| now_ms().saturating_add(millis(self.lifetime)))
    }
}

#[async_trait]
impl SessionStore for SqlStore {
    async fn get(&self, ids: &[Box<[u8]>]) -> Result<Vec<Found>, StoreError> {
        let known: Vec<&str> = ids.iter().filter_map(|id| text(id)).collect();
        if known.is_empty() {
            return Ok(vec![Found::Nothing; ids.len()]);
        }
        let table = self.table().await?;
        let now = now_ms();
        let rows = self.rows(self.statements(&table).get(&known)).await?;
        let found: HashMap<Vec<u8>, Found> = rows.into_iter().filter_map(|row| session(row, now)).collect();
        Ok(ids.iter().map(|id| found.get(&**id).cloned().unwrap_or(Found::Nothing)).collect())
    }

    async fn set(&self, id: &[u8], session: &StoredSession) -> Result<(), StoreError> {
        let unfit = |what: &str| StoreError::Unfit(format!("{what}, but SQL stores hold only text"));
        let id = text(id).ok_or_else(|| unfit("its id is not valid text"))?;
        let contents = session.as_value().ok_or_else(|| unfit("it has multiple fields"))?;
        let contents = text(contents).ok_or_else(|| unfit("its value is not valid text"))?;
        let mut table = self.table().await?;
        if table.check_session(id, contents).is_err() {
            // The column may have been made longer since.
            table = self.look_at_table().await?;
            table.check_session(id, contents)?;
        }
        self.run(self.statements(&table).set(id, contents, self.end(session.deadline), now_ms())).await?;
        Ok(())
    }

    async fn touch(&self, id: &[u8], deadline: Option<Stamp>) -> Result<bool, StoreError> {
        let Some(id) = text(id) else { return Ok(false) };
        let table = self.table().await?;
        Ok(self.run(self.statements(&table).touch(id, self.end(deadline), now_ms())).await? > 0)
    }

    async fn destroy(&self, ids: &[Box<[u8]>]) -> Result<(), StoreError> {
        let known: Vec<&str> = ids.iter().filter_map(|id| text(id)).collect();
        if !known.is_empty() {
            let table = self.table().await?;
            self.run(self.statements(&table).destroy(&known)).await?;
        }
        Ok(())
    }

    async fn scan(&self, from: Option<&str>, count: usize) -> Result<ScanPage, StoreError> {
        let (table, count) = (self.table().await?, count.max(1));
        let rows = self.rows(self.statements(&table).scan(from, count)).await?;
        let is_last = rows.len() < count;
        let ids: Vec<Box<[u8]>> =
            rows.into_iter().filter_map(|row| row.into_iter().next()?).map(Vec::into_boxed_slice).collect();
        let no_text = || StoreError::Failed("the table contains an id that is not valid text".to_owned());
        let next = ids.last().filter(|_| !is_last).map(|last| text(last).ok_or_else(no_text));
        let next = next.transpose()?.map(str::to_owned);
        Ok(ScanPage { ids, next })
    }

    async fn count(&self) -> Result<u64, StoreError> {
        let table = self.table().await?;
        let rows = self.rows(self.statements(&table).count(now_ms())).await?;
        number(rows.into_iter().next().and_then(|row| row.into_iter().next()?))
            .ok_or_else(|| StoreError::Failed("the server did not return a session count".to_owned()))
    }

    async fn find_settings(&self) -> Result<Vec<(String, String)>, StoreError> {
        let zone = if self.finds_zone { zone::find(self).await? } else { None };
        Ok(zone.map(|zone| ("time_zone".to_owned(), zone)).into_iter().collect())
    }

    async fn run_id(&self) -> Result<Option<String>, StoreError> {
        let Some(question) = self.dialect.run_id() else { return Ok(None) };
        match self.cell(question).await {
            // Others that speak this SQL have no such function.
            Err(StoreError::Failed(_) | StoreError::Layout(_)) => Ok(None),
            told => told,
        }
    }

    async fn check(&self) -> Result<Health, StoreError> {
        check::check(self).await
    }
}

/// The id and the session of a row: nothing where it has ended or is empty, as the libraries see it.
fn session(row: Row, now: Stamp) -> Option<(Vec<u8>, Found)> {
    let mut cells = row.into_iter();
    let (id, contents, end) = (cells.next()??, cells.next()?, number(cells.next()?));
    let found = match contents {
        Some(contents) if end.is_none_or(|end| end > now) => Found::Session(StoredSession::value(contents, end)),
        _ => Found::Nothing,
    };
    Some((id, found))
}

/// A number that arrived as text; one below zero counts as zero.
pub(super) fn number(cell: Option<Vec<u8>>) -> Option<u64> {
    let number: i64 = std::str::from_utf8(&cell?).ok()?.parse().ok()?;
    Some(number.try_into().unwrap_or(0))
}

/// Bytes as text, if a server takes them for text.
fn text(bytes: &[u8]) -> Option<&str> {
    std::str::from_utf8(bytes).ok().filter(|text| !text.contains('\0'))
}
