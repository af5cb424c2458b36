//! Lists what the old store has that cannot move.

use crate::mover::{SessionMover, away};
use serde::{Deserialize, Serialize};
use sojourn_cluster::region::backend::Unavailable;
use sojourn_core::{Key, NamespaceId};
use sojourn_stores::Found;

/// How many entries are looked at for one page.
const PAGE: usize = 2_000;

/// Something in the old store that cannot move.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadableEntry {
    /// Its id there, with U+FFFD for what is not UTF-8.
    pub id: String,
    /// Why it cannot move.
    pub reason: String,
}

/// Some of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnreadablePage {
    /// Those that were found; there may be none although more follow.
    pub entries: Vec<UnreadableEntry>,
    /// Where to go on; `None` at the end.
    pub next: Option<String>,
}

impl SessionMover {
    /// Looks at some entries of the old store.
    pub(crate) async fn unreadable(
        &self,
        namespace: NamespaceId,
        from: Option<String>,
    ) -> Result<UnreadablePage, Unavailable> {
        let Some(served) = self.served(namespace)? else { return Ok(UnreadablePage::default()) };
        let (page, found) = served.store.read_page(from, PAGE).await.map_err(away)?;
        let reason = |id: &[u8], found| match self.taken(&served, found) {
            Found::Unreadable(reason) => Some(reason),
            Found::Nothing => None,
            Found::Session(_) => Key::new(namespace, &served.store.client_id(id)).err().map(|error| error.to_string()),
        };
        let entries = page.ids.iter().zip(found).filter_map(|(id, found)| {
            Some(UnreadableEntry { id: String::from_utf8_lossy(id).into_owned(), reason: reason(id, found)? })
        });
        Ok(UnreadablePage { entries: entries.collect(), next: page.next })
    }
}
