//! One group never purges, while another keeps writing.

use super::*;

/// More than one batch.
fn stuck() -> Vec<LogEntry> {
    entries(3..=12, 2_500)
}

async fn with_stuck_group(machine: &Machine) -> Log {
    let log = machine.open().await;
    log.group(1).purge(2, Bytes::new());
    log.group(1).appending(stuck()).await.unwrap().unwrap();
    log
}

async fn write_and_purge(log: &Log, indexes: std::ops::Range<u64>) {
    for index in indexes {
        settle().await;
        log.group(2).appending(vec![entry(index, 12_000)]).await.unwrap().expect("the log has room");
        log.group(2).purge(index, Bytes::new());
    }
}

#[tokio::test]
async fn the_other_group_writes_more_than_the_log_holds() {
    let mut machine = Machine::new(1);
    let log = with_stuck_group(&machine).await;
    for index in 1..300 {
        write_and_purge(&log, index..index + 1).await;
        if log.is_long() {
            log.relocate(|_| true).unwrap();
        }
        assert_eq!(log.group(1).all(), stuck());
    }
    machine.crash();
    assert_eq!(machine.open().await.group(1).all(), stuck());
}

#[tokio::test]
async fn a_crash_during_a_relocation_loses_no_entry() {
    for seed in 0..48 {
        let mut machine = Machine::new(seed);
        let log = with_stuck_group(&machine).await;
        // Sometimes the frame does not fit into the rest of the segment.
        write_and_purge(&log, 1..12 + seed / 6).await;
        settle().await;
        machine.disk.set_sync_delay(slow_syncs(2));
        log.relocate(|_| true).unwrap();
        assert!(log.statistics().queue_bytes > 25_000, "seed {seed}");
        for _ in 0..seed % 6 {
            tokio::task::yield_now().await;
        }
        machine.crash();
        assert_eq!(machine.open().await.group(1).all(), stuck(), "seed {seed}");
    }
}

#[tokio::test]
async fn a_renewal_copies_nothing_that_it_has_to_erase() {
    let machine = Machine::new(1);
    let log = with_stuck_group(&machine).await;
    log.renew();
    for erases in [true, false] {
        settle().await;
        log.relocate(|_| erases).unwrap();
        settle().await;
        assert_eq!(log.is_renewing(), erases);
    }
}
