//! Moves sessions out of this world and into it, page by page: exports, imports, backups and restores.

mod areas;
mod backup_metadata;
mod export;
mod import;
mod import_checks;

pub use areas::of_node as area_of_node;
pub use backup_metadata::{head, revocations};
pub use export::export;
pub use import::{BODY_BYTES_MAX, import};

use crate::Node;
use futures::future::{BoxFuture, join_all};

/// How many sessions one request of a node names if there are other regions. A shard's leader may have to ask them for each
/// session that it does not know, one after the other.
const PIECE_COUNT: usize = 8;

/// Asks the region about many sessions, with as few requests as is quick. Returns one answer each, in order.
async fn in_pieces<T, A>(node: &Node, mut items: Vec<T>, ask: impl Fn(Vec<T>) -> BoxFuture<'static, Vec<A>>) -> Vec<A> {
    if node.backend.other_regions().is_empty() {
        return ask(items).await;
    }
    let mut pieces = Vec::new();
    while !items.is_empty() {
        let rest = items.split_off(PIECE_COUNT.min(items.len()));
        pieces.push(ask(std::mem::replace(&mut items, rest)));
    }
    join_all(pieces).await.into_iter().flatten().collect()
}
