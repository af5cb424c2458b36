//! Nodes lose all their data and are rebuilt under load, while others crash. `REBUILD_SEEDS` sets the number of runs.

use super::*;
use crate::membership::rebuild::{NotRebuilt, ask_for_marks};
use sojourn_storage::engine::FileEngine;
use tokio::time::sleep;

async fn rebuild(world: &mut World, number: u64) {
    let identity =
        world.running[&number]._directory.read(&Expected::default()).expect("readable").expect("an identity");
    world.crash(number).await;
    let (enquiry, peer, began) = (world.network.node(NodeId(number)), (number % 3 + 1).to_string(), Instant::now());
    let marks = loop {
        match ask_for_marks(&enquiry, &peer, &identity).await {
            Err(NotRebuilt::Later(_)) if began.elapsed().as_secs() < 30 => sleep(Duration::from_millis(250)).await,
            answer => break answer.expect("marks").0,
        }
    };
    world.lose_disk(number);
    let disk = Arc::new(world.disks[&number].reopen());
    let directory = DataDirectory::open(disk.clone(), Path::new("/data")).expect("a directory");
    directory.write(&NodeIdentity { founder: false, ..identity }).await.expect("written");
    let engine = FileEngine::open(disk.clone(), Path::new("/data/engine")).expect("an engine");
    for mark in marks {
        mark.store(&engine).await.expect("stored");
    }
    open_log(&VirtualEnv::on(&disk)).await.close().await;
    drop(directory);
    world.restart(number).await;
}

#[tokio::test(start_paused = true)]
async fn rebuilding_every_node_in_turn_loses_no_write() {
    for seed in 1..=std::env::var("REBUILD_SEEDS").map_or(1, |count| count.parse().expect("a number")) {
        let mut world = World::founded(seed, 3).await;
        // Unlike the keys of the load, these are never written again.
        for number in 100..120 {
            assert_eq!(world.any().store.write_one(set(number, number)).await, Ok(Outcome::Done));
        }
        let load = Load::start(&world);
        for number in 1..=3 {
            rebuild(&mut world, number).await;
            sleep(Duration::from_millis(simulated_u64().expect("simulated") % 500)).await;
            let crashed = simulated_u64().expect("simulated") % 3 + 1;
            world.crash(crashed).await;
            world.restart(crashed).await;
            world.until("caught up", |world| world.all_ready() && world.settled()).await;
            sleep(Duration::from_secs(1)).await;
        }
        load.check(&world).await;
        for number in 100..120 {
            assert_eq!(stored(read_again(world.any(), key(number)).await), number, "seed {seed}");
        }
        for number in 1..=3 {
            world.crash(number).await;
        }
    }
}
