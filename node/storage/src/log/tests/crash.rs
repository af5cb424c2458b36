//! Crashes with many seeds, and checks that planted bugs are found.

use super::{model::Run, *};
use futures::{FutureExt, StreamExt, stream};
use sojourn_core::Bug;

async fn play(seed: u64, plants: PlantedBugs) -> Result<Run, String> {
    let mut run = Run::new(seed, plants);
    run.play(12, 120).await.map_err(|what| format!("seed {seed}: {what}"))?;
    Ok(run)
}

#[tokio::test]
async fn what_was_acknowledged_is_recovered_in_order() {
    let (mut lost, mut kept, mut refused, mut failed) = (0, 0, 0, 0);
    for seed in 0..150 {
        let run = play(seed, PlantedBugs::default()).await.unwrap();
        lost += run.lost_unacknowledged;
        kept += run.recovered_unacknowledged;
        refused += run.refused;
        failed += run.disk().counts().syncs_failed;
    }
    // Proves that the seeds produced the situations that this test is for.
    assert!(lost > 100 && kept > 100 && refused > 100 && failed > 20, "{lost} {kept} {refused} {failed}");
}

#[tokio::test]
async fn planted_bugs_are_noticed() {
    for bug in [Bug::AcknowledgeBeforeSync, Bug::GoOnAfterFailedSync, Bug::KeepTornTail] {
        let is_noticed = stream::iter(0..50).any(|seed| play(seed, PlantedBugs::of([bug])).map(|run| run.is_err()));
        assert!(is_noticed.await, "{bug:?}");
    }
}
