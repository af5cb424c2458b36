//! The writer's loop: write a frame, sync it, and only then acknowledge the operations in it.

use super::{
    Done, LogFailure, LogStatistics, Shared, TaskGuard,
    format::{FrameBuilder, Kind, SEGMENT_HEADER_BYTES},
    segment_pool::PIECE_BYTES,
    state::{Batch, Plan},
};
use sojourn_core::Bug;
use std::{
    io,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

pub(super) async fn run(shared: Arc<Shared>) {
    let guard = TaskGuard { shared: &shared, name: "write" };
    let mut builder = FrameBuilder::default();
    loop {
        match next(&shared) {
            Next::Commit(batch) => {
                *shared.writing_since.lock() = Some(shared.env.clock.boot());
                commit(&shared, &mut builder, *batch).await;
                *shared.writing_since.lock() = None;
            }
            Next::Wait => shared.writer_wake.notified().await,
            Next::End => break,
        }
    }
    drop(guard);
}

enum Next {
    Commit(Box<Batch>),
    Wait,
    End,
}

fn next(shared: &Shared) -> Next {
    let mut state = shared.state.lock();
    if state.failure.is_some() {
        return Next::End;
    }
    let promised = shared.options.reserve_bytes() + shared.promised_bytes.load(Ordering::Relaxed);
    match state.plan(shared.options.batch_bytes_max as u64, promised) {
        Plan::Batch(batch) => {
            // The segment pool prepares more space as the writer advances.
            if batch.offset == SEGMENT_HEADER_BYTES || batch.offset / PIECE_BYTES != state.offset / PIECE_BYTES {
                shared.steward_wake.notify_one();
            }
            Next::Commit(batch)
        }
        Plan::Nothing if state.closing => Next::End,
        Plan::Nothing => Next::Wait,
        Plan::Stuck => {
            drop(state);
            let error = io::Error::other("no space for a record that was already accepted; this is a bug in Sojourn");
            shared.poison(LogFailure::new("write", &shared.options.directory, &error));
            Next::End
        }
    }
}

async fn commit(shared: &Shared, builder: &mut FrameBuilder, mut batch: Batch) {
    builder.start();
    batch.states.iter().for_each(|record| builder.push(record));
    batch.items.iter().for_each(|item| builder.push(&item.record));
    let frame = builder.finish(&batch.segment, batch.sequence);
    if let Err(error) = batch.file.write_at(batch.offset, frame) {
        return fail(shared, LogFailure::new("write", &batch.path, &error), batch);
    }
    let bytes = frame.len() as u64;
    if shared.env.planted_bugs.has(Bug::AcknowledgeBeforeSync) {
        tell(batch.items.iter_mut().filter_map(|item| item.done.take()));
    }
    let started = shared.env.clock.boot();
    let synced = batch.file.sync().await;
    if let Err(error) = synced
        && !shared.env.planted_bugs.has(Bug::GoOnAfterFailedSync)
    {
        return fail(shared, LogFailure::new("sync", &batch.path, &error), batch);
    }
    let took = shared.env.clock.boot().saturating_sub(started);
    shared.pacer.note_write(took);
    let failed_meanwhile = {
        let mut state = shared.state.lock();
        count(&mut state.counted, &batch, bytes, took);
        state.failure.clone()
    };
    if let Some(failure) = failed_meanwhile {
        return fail(shared, failure, batch);
    }
    let (waiting, retired) = shared.state.lock().finish(batch, shared.options.cache_bytes_max);
    tell(waiting);
    if retired {
        shared.steward_wake.notify_one();
    }
}

fn tell(waiting: impl IntoIterator<Item = Done>) {
    for done in waiting {
        done(Ok(()));
    }
}

fn fail(shared: &Shared, failure: LogFailure, batch: Batch) {
    shared.poison(failure.clone());
    for done in batch.items.into_iter().filter_map(|item| item.done) {
        done(Err(failure.as_io()));
    }
}

fn count(counted: &mut LogStatistics, batch: &Batch, bytes: u64, took: Duration) {
    let took = Duration::from_micros(took.as_micros() as u64);
    counted.syncs_total += 1;
    counted.records_total += batch.items.len() as u64;
    counted.entries_total += batch.items.iter().filter(|item| item.record.kind == Kind::Entry).count() as u64;
    counted.bytes_total += bytes;
    counted.sync_time_total += took;
    counted.sync_time_max = counted.sync_time_max.max(took);
}
