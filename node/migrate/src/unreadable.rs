//! Lists what the old store has that cannot move.

use crate::{
    mover::{Served, SessionMover, away},
    store_tasks::StoreTask,
};
use serde::{Deserialize, Serialize};
use sojourn_cluster::backend::Unavailable;
use sojourn_core::{Key, NamespaceId};
use sojourn_proto::wire_struct;
use sojourn_stores::Found;

/// How many entries are looked at for one page.
const PAGE: usize = 2_000;

/// An entry that cannot be migrated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UnreadableEntry {
    /// Its id in the old store, with U+FFFD for invalid UTF-8.
    pub id: String,
    /// Why.
    pub reason: String,
}

/// Entries of the old store that cannot be migrated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct UnreadablePage {
    /// Those that were found; there may be none although more follow.
    pub entries: Vec<UnreadableEntry>,
    /// Null on the last page.
    pub next: Option<String>,
}

wire_struct!(UnreadableEntry { id, reason });
wire_struct!(UnreadablePage { entries, next });

impl SessionMover {
    /// Looks at some entries of the old stores. With several, `from` is a store's index, then a colon and the place in it.
    pub(crate) async fn unreadable(
        &self,
        namespace: NamespaceId,
        from: Option<String>,
    ) -> Result<UnreadablePage, Unavailable> {
        let sources = self.sources(namespace)?;
        if let [only] = &*sources {
            return self.unreadable_in(only, from).await;
        }
        let from = from.as_deref().unwrap_or("0");
        let (index, from) = from.split_once(':').map_or((from, None), |(index, from)| (index, Some(from.to_owned())));
        let Some((index, served)) = index.parse().ok().and_then(|index: usize| Some((index, sources.get(index)?)))
        else {
            return Err(Unavailable::Refused("`from` is not the `next` of an earlier page".to_owned()));
        };
        let page: UnreadablePage = self.at_store(served, StoreTask::Unreadable { from }).await?;
        let next_store = (index + 1 < sources.len()).then(|| (index + 1).to_string());
        Ok(UnreadablePage { next: page.next.map(|next| format!("{index}:{next}")).or(next_store), ..page })
    }

    /// The same for one store.
    pub(crate) async fn unreadable_in(
        &self,
        served: &Served,
        from: Option<String>,
    ) -> Result<UnreadablePage, Unavailable> {
        let namespace = served.namespace;
        let (page, found) = served.store.read_page(from, PAGE).await.map_err(away)?;
        let reason = |id: &[u8], found| match self.taken(served, found) {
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
