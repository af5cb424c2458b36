//! Lists sessions across shards, page by page. A page token is valid on every node. It also stays valid when slots
//! move, except in listings by deadline.

use super::{Backend, asking};
use sojourn_core::{
    NamespaceId, Query, ShardId,
    query::{Cursor, Filter, Line},
};
use sojourn_proto::{
    sessions::{Failure, answers::Page},
    wire::{decode_all, encode},
};
use std::sync::Arc;

/// The version of page tokens.
const TOKEN_FORMAT: u8 = 1;

/// A listing in progress.
pub struct Pages {
    backend: Arc<dyn Backend>,
    namespace: NamespaceId,
    filter: Filter,
    page_size: u64,
    next: Option<ListingPosition>,
}

/// The position of a listing. In a listing by deadline it is a position in the given shard. In all others it is a
/// position among all slots, whichever shards hold them, and the shard is always 0.
type ListingPosition = (ShardId, Cursor);

impl Pages {
    /// A listing of a namespace, from the beginning or from where a page token says.
    ///
    /// # Errors
    /// The page token is not from a node of this cluster.
    pub fn of(
        backend: Arc<dyn Backend>,
        (namespace, filter): (NamespaceId, Filter),
        page_size: u64,
        page_token: &[u8],
    ) -> Result<Self, Failure> {
        Ok(Self { backend, namespace, filter, page_size, next: Some(decode_token(page_token)?) })
    }

    /// The next page that contains sessions, or the last page; `None` after that.
    ///
    /// # Errors
    /// A shard does not answer. The listing can be resumed with the token of the last page.
    pub async fn next(&mut self) -> Option<Result<Page, Failure>> {
        loop {
            let place = self.next?;
            match self.look(place).await {
                Ok(lines) if lines.is_empty() && self.next.is_some() => {}
                Ok(lines) => return Some(Ok(Page { lines, next: self.next.map_or_else(Box::default, encode_token) })),
                Err(failure) => {
                    self.next = None;
                    return Some(Err(failure));
                }
            }
        }
    }

    /// Reads the next sessions from a position, and advances the listing.
    async fn look(&mut self, (shard, from): ListingPosition) -> Result<Vec<Line>, Failure> {
        let (backend, region) = (&*self.backend, self.backend.region());
        let (namespace, filter, count) = (self.namespace, self.filter.clone(), self.page_size);
        if is_by_deadline(&filter) {
            // Each shard sorts its own sessions by deadline, so the shards are listed one after the other.
            let query = Query::Scan { namespace, filter, from: Some(from), count, until: None };
            let (lines, next) = asking::scan(backend, shard, query).await?.unwrap_or_default();
            let shard_after = region.slots.shards().iter().filter(|other| **other > shard).min();
            self.next = next.map(|next| (shard, next)).or(shard_after.map(|after| (*after, Cursor::default())));
            return Ok(lines);
        }
        let run = region.slots.run_of(from.slot);
        let Some((lines, next)) = asking::scan_run(backend, run, (namespace, filter), from, count).await? else {
            // The slots have moved: the next call reads the slot table again.
            return Ok(Vec::new());
        };
        self.next = next.map(|next| (ShardId(0), next));
        Ok(lines)
    }
}

/// Whether shards list sessions by deadline for this filter.
fn is_by_deadline(filter: &Filter) -> bool {
    filter.expiring_before.is_some() && filter.user.is_none() && filter.label.is_none()
}

fn encode_token(place: ListingPosition) -> Box<[u8]> {
    let mut token = vec![TOKEN_FORMAT];
    token.extend(encode(&place));
    token.into()
}

fn decode_token(token: &[u8]) -> Result<ListingPosition, Failure> {
    match token.split_first() {
        None => Ok((ShardId(0), Cursor::default())),
        Some((&TOKEN_FORMAT, place)) => decode_all(place).map_err(|_| Failure::BadToken("page")),
        Some(_) => Err(Failure::BadToken("page")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_read_back_and_others_are_refused() {
        let place = (ShardId(3), Cursor { deadline: 1 << 40, slot: 16_383, hash: 77 });
        assert_eq!(decode_token(&encode_token(place)), Ok(place));
        assert_eq!(decode_token(b""), Ok((ShardId(0), Cursor::default())));
        let whole = encode_token(place);
        for bad in [&whole[..whole.len() - 1], b"\x02\0\0\0\0", b"\x01\0\0\0\0\0", &[255; 9]] {
            assert_eq!(decode_token(bad), Err(Failure::BadToken("page")), "{bad:?}");
        }
    }
}
