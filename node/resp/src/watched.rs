//! Reads the versions that `WATCH` remembers. See [`sojourn_core::watch`] for missing keys.

use crate::{Server, error::Error};
use sojourn_cluster::backend::{Read, Unavailable};
use sojourn_core::{
    Answer, Incarnation, Key, Projection, Query, Version,
    watch::{TOMBSTONES_SINCE, is_as_watched, of_missing},
};

pub async fn versions(server: &Server, keys: &[Key]) -> Result<Vec<Option<Version>>, Error> {
    let region = server.backend.region();
    // An old store has no tombstones.
    let is_migrating =
        |key: &Key| region.namespaces.get(&key.namespace()).is_some_and(|it| it.policy.moving.migration.is_some());
    if server.backend.written_format() < TOMBSTONES_SINCE || keys.iter().any(is_migrating) {
        let views = server.views(keys, &Projection::Summary).await;
        return views.into_iter().map(|view| Ok(view?.map(|view| view.version))).collect();
    }
    let found = read(server, keys.to_vec()).await?;
    Ok(found.into_iter().map(|(live, tombstone)| live.or(Some(of_missing(tombstone)))).collect())
}

pub async fn are_unchanged(server: &Server, watched: &[(Key, Option<Version>)]) -> Result<bool, Error> {
    let found = read(server, watched.iter().map(|(key, _)| key.clone()).collect()).await?;
    Ok(watched.iter().zip(found).all(|((_, watched), (live, tombstone))| is_as_watched(*watched, live, tombstone)))
}

/// The version of each key's session, and the incarnation of its record.
async fn read(server: &Server, keys: Vec<Key>) -> Result<Vec<(Option<Version>, Option<Incarnation>)>, Error> {
    let read = |key| Read { shard: None, query: Query::GetSince { key, projection: Projection::Summary, token: None } };
    let answers = server.backend.read(keys.into_iter().map(read).collect()).await;
    let found = answers.into_iter().map(|answer| match answer? {
        Answer::Seen { view, token, .. } => Ok((view.map(|view| view.version), token.map(|token| token.incarnation))),
        _ => Err(Unavailable::Loading.into()),
    });
    found.collect()
}
