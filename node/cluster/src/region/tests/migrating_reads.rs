//! A client's read that another region forwards while an old store answers.

use super::*;
use crate::{
    region::{backend::only, remote::Asked},
    world::rpc_server::ReadPurpose,
};
use sojourn_core::{
    control::{ControlState, sample_world},
    migration::{Migration, Moving},
    region::RegionCommand,
};
use std::future::ready;

const PRIMARY: RegionId = RegionId(1);

/// A primary whose old store has every session, and whose shards have none.
struct Primary;

impl RemoteRegions for Primary {
    fn read(&self, _: RegionId, _: Key, _: Projection) -> Asked<Answer> {
        Box::pin(ready(Ok(Answer::Record(None))))
    }
    fn read_migrating(&self, _: RegionId, _: Key, _: Projection) -> Asked<Answer> {
        Box::pin(ready(Ok(Answer::Record(Some(Box::default())))))
    }
    fn regions(&self) -> Vec<RegionId> {
        vec![PRIMARY]
    }
}

/// Region 0 in phase 1 of a migration that [`PRIMARY`] carries out.
async fn other_region() -> World {
    let world = World::founded(78, 1).await;
    let moving = Moving { epoch: 1, migration: Some(Migration::new(BTreeMap::new(), PRIMARY, 0, 0)) };
    let start =
        RegionCommand::SetNamespace { name: "default".to_owned(), policy: Policy { moving, ..Policy::default() } };
    world.node(1).change_region(start).await.expect("changed");
    let metadata = sample_world(ControlState::default(), &["r0", "r1", "r2"], None);
    world.node(1).connect_regions(Arc::new(Primary), WatchSender::new(Some(Arc::new(metadata))).subscribe());
    world
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_read_asks_for_the_old_store() {
    let (world, get) = (other_region().await, Query::Get { key: key(7), projection: Projection::Whole });
    assert_eq!(world.node(1).read_one(None, get).await, Ok(Answer::Record(Some(Box::default()))));
}

/// The read was sent to this region, and arrives after a failover has made its sender the primary.
#[tokio::test(start_paused = true)]
async fn a_read_that_a_failover_overtakes_is_sent_back() {
    let world = other_region().await;
    let read = async |purpose| only(world.node(1).read_for(PRIMARY, (key(7), Projection::Whole), purpose).await);
    assert_eq!(read(ReadPurpose::Migrating).await, Ok(Answer::Elsewhere(PRIMARY)));
    let own_record = read(ReadPurpose::Record).await;
    assert!(matches!(own_record, Ok(Answer::Seen { view: None, .. })), "{own_record:?}");
}
