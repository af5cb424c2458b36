//! Goes through the sessions of a namespace page by page, one shard after the other.

use super::{HttpError, Node, error::other_version};
use crate::api::Place;
use sojourn_core::{
    Answer, NamespaceId, Query, ShardId,
    query::{Cursor, Filter, Line},
};
use std::collections::BTreeSet;

/// The sessions of a namespace that pass a filter.
pub struct Scan<'a> {
    node: &'a Node,
    namespace: NamespaceId,
    filter: Filter,
    /// Those that held slots when the scan began.
    shards: BTreeSet<ShardId>,
}

impl<'a> Scan<'a> {
    pub fn new(node: &'a Node, namespace: NamespaceId, filter: Filter) -> Self {
        Self { node, namespace, filter, shards: node.backend.topology().holding() }
    }

    /// Where the first page begins.
    pub fn first(&self) -> Option<Place> {
        self.shards.first().map(|shard| place(*shard, Cursor::default()))
    }

    /// At most `count` sessions of one shard, without their contents, and where the next page begins.
    pub async fn page(&self, from: Place, count: u64) -> Result<(Vec<Line>, Option<Place>), HttpError> {
        let Place { shard, deadline, slot, hash } = from;
        let (shard, from) = (ShardId(shard), Some(Cursor { deadline, slot, hash }));
        let query = Query::Scan { namespace: self.namespace, filter: self.filter.clone(), from, count, until: None };
        let Answer::Page { lines, next } = self.node.backend.read_one(Some(shard), query).await? else {
            return Err(other_version());
        };
        let after = self.shards.iter().find(|other| **other > shard).map(|shard| place(*shard, Cursor::default()));
        Ok((lines, next.map(|cursor| place(shard, cursor)).or(after)))
    }
}

fn place(shard: ShardId, Cursor { deadline, slot, hash }: Cursor) -> Place {
    Place { shard: shard.0, deadline, slot, hash }
}
