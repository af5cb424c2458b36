//! Segments coming and going, and disks without room.

use super::*;
use crate::env::Disk;

#[tokio::test]
async fn purged_segments_are_recycled() {
    let machine = Machine::new(1);
    let log = machine.open().await;
    let (busy, idle) = (log.group(1), log.group(2));
    drop(idle.voting(b"vote of the idle"));
    for index in 1..=2_000 {
        busy.appending(vec![entry(index, 1000)]).await.unwrap().unwrap();
        if index % 10 == 0 {
            busy.purge(index - 5, Bytes::from_static(b"id"));
            settle().await;
        }
    }
    let statistics = log.statistics();
    assert!(statistics.segments_recycled_total > 30, "{statistics:?}");
    assert!(statistics.segments <= 2, "{statistics:?}");
    assert!(machine.disk.used_bytes() <= 5 * machine.options.segment_bytes);
    log.close().await;
    let log = machine.open().await;
    assert_eq!(log.group(2).state().vote.as_deref(), Some(&b"vote of the idle"[..]));
    assert_eq!(log.group(1).all(), entries(1996..=2000, 1000));
}

#[tokio::test]
async fn a_group_that_does_not_purge_keeps_its_segments_and_its_removal_frees_them() {
    let machine = Machine::new(1);
    let log = machine.open().await;
    log.group(2).appending(entries(1..=1, 10)).await.unwrap().unwrap();
    for index in 1..=300 {
        log.group(1).appending(vec![entry(index, 1000)]).await.unwrap().unwrap();
        settle().await;
    }
    log.group(1).purge(300, Bytes::new());
    settle().await;
    assert!(log.statistics().segments > 4);
    log.close().await;
    let log = machine.open().await;
    log.group(2).removing().await.unwrap().unwrap();
    settle().await;
    assert_eq!(log.statistics().segments, 1);
}

#[tokio::test]
async fn a_renewal_leaves_no_byte_of_purged_entries_in_any_file() {
    const MARK: &[u8] = b"what must be gone";
    let mut machine = Machine::new(1);
    let has_mark = |disk: &SimulatedDisk| {
        let files = disk.list(DIRECTORY.as_ref()).unwrap().into_iter().filter(|name| name != "LOCK");
        let mut files = files.map(|name| disk.read(&PathBuf::from(DIRECTORY).join(name), u64::MAX).unwrap());
        files.any(|bytes| bytes.windows(MARK.len()).any(|window| window == MARK))
    };
    let log = machine.open().await;
    let group = log.group(1);
    for index in 1..=500 {
        group.appending(vec![LogEntry { index, bytes: MARK.repeat(50).into() }]).await.unwrap().unwrap();
        group.purge(index - 1, Bytes::from_static(b"id"));
        settle().await;
    }
    log.renew();
    settle().await;
    group.appending(entries(501..=501, 10)).await.unwrap().unwrap();
    settle().await;
    assert!(log.is_renewing() && has_mark(&machine.disk), "entry 500 is still needed");
    group.purge(500, Bytes::from_static(b"id"));
    settle().await;
    assert!(!log.is_renewing() && !has_mark(&machine.disk));
    machine.crash();
    assert_eq!(machine.open().await.group(1).all(), entries(501..=501, 10));
    assert!(!has_mark(&machine.disk));
}

#[tokio::test]
async fn entries_that_were_cut_off_keep_no_segment_although_their_group_stays_quiet() {
    for restarts in [false, true] {
        let mut machine = Machine::new(1);
        let mut log = machine.open().await;
        log.group(1).appending(entries(1..=9, 10)).await.unwrap().unwrap();
        for index in 1..=100 {
            log.group(2).appending(entries(index..=index, 1_000)).await.unwrap().unwrap();
            settle().await;
        }
        log.group(1).truncating(Some(3)).await.unwrap().unwrap();
        if restarts {
            machine.crash();
            log = machine.open().await;
        }
        log.group(2).purge(100, Bytes::from_static(b"id"));
        settle().await;
        assert!(log.statistics().segments > 1, "three entries are still needed");
        log.group(1).purge(3, Bytes::from_static(b"id"));
        settle().await;
        assert_eq!(log.statistics().segments, 1);
        machine.crash();
        assert_eq!(machine.open().await.group(1).all(), []);
    }
}

async fn fill(log: &Log, group: u32, size: usize) -> (u64, io::Error) {
    let mut index = log.group(group).state().last_index.unwrap_or(0);
    loop {
        let room = log.room_bytes();
        index += 1;
        if let Err(error) = log.group(group).appending(vec![entry(index, size)]).await.unwrap() {
            return (index - 1, error);
        }
        assert!(room > 0);
        settle().await;
    }
}

#[tokio::test]
async fn a_full_disk_refuses_whole_appends_and_recovers() {
    let machine = Machine::new(1);
    machine.disk.set_capacity_bytes(4 * machine.options.segment_bytes);
    let log = machine.open().await;
    let (last, error) = fill(&log, 1, 3000).await;
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert!(last > 50, "{last}");
    assert!(log.statistics().space_refused && machine.disk.counts().full > 0);
    assert_eq!(log.group(1).state().last_index, Some(last));
    // Votes and purges are still accepted.
    log.group(1).voting(b"vote").await.unwrap().unwrap();
    // As if the file system had been enlarged.
    machine.disk.set_capacity_bytes(u64::MAX);
    log.retry_space();
    settle().await;
    log.group(1).appending(vec![entry(last + 1, 3000)]).await.unwrap().unwrap();
    assert!(machine.failures.lock().is_empty());
    log.close().await;
    assert_eq!(machine.open().await.group(1).all(), entries(1..=last + 1, 3000));
}

#[tokio::test]
async fn a_purge_makes_room_on_a_full_log() {
    let machine = Machine::new(1);
    let log = machine.open().await;
    let (mut last, error) = fill(&log, 1, 9000).await;
    assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    assert!(machine.disk.used_bytes() <= machine.options.log_bytes_max);
    for _ in 0..20 {
        log.group(1).purge(last - 3, Bytes::from_static(b"id"));
        settle().await;
        let (now, _) = fill(&log, 1, 9000).await;
        assert!(now > last + 20, "from {last} to {now}");
        last = now;
    }
    assert!(machine.disk.used_bytes() <= machine.options.log_bytes_max);
}

#[tokio::test]
async fn votes_and_purges_survive_long_after_appends_are_refused() {
    let machine = Machine::new(1);
    let log = machine.open().await;
    let (last, _) = fill(&log, 1, 20_000).await;
    let mut votes = 0;
    while log.group(1).voting(b"vote").await.unwrap().is_ok() {
        votes += 1;
    }
    assert!(votes >= 1, "{votes}");
    log.group(1).purge(last, Bytes::from_static(b"id"));
    settle().await;
    log.group(1).voting(b"vote").await.unwrap().unwrap();
    log.group(1).appending(vec![entry(last + 1, 20_000)]).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_full_queue_refuses_and_recovers() {
    let machine = Machine::new(1);
    machine.disk.set_sync_delay(slow_syncs(5));
    let log = machine.open().await;
    settle().await;
    let refused: Vec<_> = (1..=20).map(|index| log.group(1).appending(vec![entry(index, 9000)])).collect();
    let mut kinds = Vec::new();
    for answer in refused {
        kinds.push(answer.await.unwrap().map_err(|error| error.kind()));
    }
    assert_eq!(kinds[0], Ok(()));
    assert!(kinds.iter().any(|kind| kind.is_err()));
    let last = log.group(1).state().last_index.unwrap();
    log.group(1).appending(vec![entry(last + 1, 9000)]).await.unwrap().unwrap();
}

#[tokio::test]
async fn what_was_promised_room_is_taken_however_much_comes_at_once() {
    // Most of the free space is in the next segment, which large entries cannot fill completely.
    for (before, bytes) in [(0, 3_000), (28, 3_000), (28, 12_000)] {
        let mut machine = Machine::new(1);
        machine.options.log_bytes_max = 2 * machine.options.segment_bytes;
        machine.options.queue_bytes_max = 1 << 20;
        let log = machine.open().await;
        settle().await;
        for index in 1..=before {
            log.group(1).appending(vec![entry(index, 3_000)]).await.unwrap().unwrap();
        }
        let reserve = || log.reserve(&[bytes as u64], 0);
        let rooms: Vec<_> = std::iter::from_fn(reserve).collect();
        assert!(rooms.len() > 1, "{}", rooms.len());
        let indexes = before + 1..=before + rooms.len() as u64;
        let taken: Vec<_> = indexes.map(|index| log.group(1).appending(vec![entry(index, bytes)])).collect();
        assert!(reserve().is_none(), "what is on its way and what has come both count");
        for written in taken {
            written.await.unwrap().unwrap();
        }
    }
}

#[tokio::test]
async fn a_large_entry_takes_its_size_of_the_queue_and_one_that_fits_no_segment_gets_no_room() {
    let mut machine = Machine::new(1);
    (machine.options.segments_ahead, machine.options.queue_bytes_max) = (2, 100 << 10);
    let log = machine.open().await;
    settle().await;
    assert!(log.reserve(&[65 << 10], 0).is_none());
    let _large = log.reserve(&[48 << 10], 0).expect("room");
    assert!(log.reserve(&[1_000], 0).is_some(), "others go on meanwhile");
    log.group(1).appending(vec![entry(1, 48 << 10)]).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_full_disk_at_first_start_is_a_clear_error() {
    let machine = Machine::new(1);
    machine.disk.set_capacity_bytes(1000);
    let error = machine.try_open().await.err().unwrap();
    assert!(error.to_string().contains("cannot allocate"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn new_segments_leave_the_disk_to_others_until_the_writer_needs_them() {
    let mut machine = Machine::new(1);
    machine.options.segment_bytes = 8 << 20;
    machine.options.log_bytes_max = 64 << 20;
    machine.clock_step = Duration::from_millis(1);
    let log = machine.open().await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(log.statistics().segments_ahead, 0);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(log.statistics().segments_ahead, 1);
    // 36 kB per millisecond, several times as fast as a new file grows while the writer is idle.
    for index in 1..=2_000 {
        log.group(1).appending(vec![entry(index, 9000)]).await.unwrap().unwrap();
        if index % 4 == 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
    assert!(log.statistics().segments > 2, "{:?}", log.statistics());
}

#[tokio::test(start_paused = true)]
async fn with_one_segment_ready_the_next_grows_as_the_writer_goes_on() {
    let mut machine = Machine::new(1);
    let segment_bytes = 8 << 20;
    machine.options.segment_bytes = segment_bytes;
    machine.options.segments_ahead = 2;
    machine.options.log_bytes_max = 64 << 20;
    let log = machine.open().await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(machine.disk.used_bytes(), 2 * segment_bytes, "an idle log has one in use and one ready");
    let mut written = 0;
    for index in 1..=600 {
        log.group(1).appending(vec![entry(index, 9000)]).await.unwrap().unwrap();
        settle().await;
        written += 12 << 10;
        let grown = machine.disk.used_bytes() - 2 * segment_bytes;
        assert!(
            grown <= written && written < grown + segment_bytes / 3,
            "{grown} bytes were added while {written} were written"
        );
    }
}

#[tokio::test]
async fn a_new_segment_that_finds_no_room_gives_back_what_it_took() {
    let mut machine = Machine::new(1);
    let segment_bytes = 1 << 20;
    machine.options.segment_bytes = segment_bytes;
    machine.disk.set_capacity_bytes(segment_bytes + segment_bytes * 3 / 4);
    let log = machine.open().await;
    settle().await;
    assert!(log.is_out_of_space());
    assert_eq!(machine.disk.used_bytes(), segment_bytes);
    machine.disk.set_capacity_bytes(u64::MAX);
    log.retry_space();
    settle().await;
    assert_eq!(log.statistics().segments_ahead, 1);
}
