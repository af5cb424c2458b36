//! Segments of the log that a node finds on its disk when it starts.
//!
//! A log recognises damage by its checksums. So half of the inputs get right ones after they were broken: then what is read next has to
//! bear them, too. An input leaves out the zeroes between frames, which would be most of it:
//! `1 if it gets checksums | (length u16 | header or frame)*`.

use super::{Corpus, Target};
use bytes::Bytes;
use futures::FutureExt;
use sojourn_storage::{
    env::{
        Disk, Env, Random, Spawn, Work,
        simulated::{ManualClock, SimulatedDisk, VirtualEnv},
    },
    log::{Log, LogEntry, LogOptions},
};
use std::{io, mem, path::PathBuf, sync::Arc, time::Duration};
use tokio::{runtime, time::sleep};

/// An input stands for a segment that may be much longer, and the simulated disk holds that in memory.
pub const TARGETS: &[Target] = &[Target::new("log", "a segment of the log", corpus, read).taking(64 << 20)];

/// The header and each frame begin at a multiple of this. See `log::format` of `sojourn_storage` for this and all positions below.
const PAGE_BYTES: usize = 4096;
const HEADER_BYTES: usize = 64;
const FRAME_HEADER_BYTES: usize = 32;
const RECORD_HEADER_BYTES: usize = 24;

/// The largest segment that is kept in memory here.
const CAPACITY_BYTES_MAX: u64 = 256 << 10;

/// How many frames an input has at most.
const FRAMES_MAX: usize = 6;

const SEALED: u8 = 1;

/// A machine without randomness. Outside of a runtime, the log's tasks do not run.
struct Machine;

impl Random for Machine {
    fn next_u64(&self) -> u64 {
        7
    }
}

impl Spawn for Machine {
    fn spawn(&self, _name: &'static str, work: Work) {
        if let Ok(runtime) = runtime::Handle::try_current() {
            drop(runtime.spawn(work));
        }
    }

    fn spawn_blocking(&self, name: &'static str, work: Work) {
        self.spawn(name, work);
    }
}

async fn open(disk: &SimulatedDisk) -> io::Result<Log> {
    let (clock, machine) = (Arc::new(ManualClock::default()), Arc::new(Machine));
    let env = Env { clock, spawn: machine.clone(), random: machine, ..VirtualEnv::on(disk) };
    let options = LogOptions { segment_bytes: 128 << 10, log_bytes_max: 1 << 20, ..LogOptions::new("/log") };
    Log::open(&env, options, Arc::new(|_failure| {})).await.map_err(io::Error::other)
}

fn segment(sequence: u64) -> PathBuf {
    format!("/log/{sequence:016x}.segment").into()
}

fn corpus() -> Corpus {
    let runtime = runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    let segments = runtime.and_then(|runtime| runtime.block_on(write())).unwrap_or_default();
    let inputs = segments.iter().flat_map(|segment| {
        let pages = segment.chunks(PAGE_BYTES).map(|page| {
            let length = page.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
            [&(length as u16).to_le_bytes(), &page[..length]].concat()
        });
        let pages: Vec<Vec<u8>> = pages.collect();
        let some = (1..=FRAMES_MAX).map(move |frames| pages[..=frames.min(pages.len() - 1)].concat());
        some.flat_map(|pages| [0, SEALED].map(|mode| [&[mode], &pages[..]].concat()))
    });
    Corpus { inputs: inputs.collect(), words: &[] }
}

/// The first two segments of a log in which everything happens. The second begins with what is known from the first.
async fn write() -> io::Result<Vec<Vec<u8>>> {
    let disk = SimulatedDisk::new(1);
    let log = open(&disk).await?;
    let (one, two) = (log.group(1), log.group(2));
    let entry = |index| LogEntry { index, bytes: Bytes::from(vec![b'x'; 10 + index as usize]) };
    let mut segments = Vec::new();
    for index in 1..=ROUNDS {
        match index % 8 {
            1 => one.save_vote(Bytes::from_static(b"vote"), Box::new(drop)),
            3 => two.append(vec![entry(index), entry(index + 1)], Box::new(drop))?,
            4 => two.truncate_after(Some(index - 1), Box::new(drop)),
            5 => two.purge(index - 2, Bytes::from_static(b"id")),
            6 => two.remove(Box::new(drop)),
            _ => {}
        }
        if index == FULL_AFTER {
            segments.push(disk.content(&segment(1))?);
            // Then the second segment can do without the first.
            one.purge(index - 1, Bytes::from_static(b"id"));
        }
        one.append(vec![entry(index)], Box::new(drop))?;
        one.save_committed(Bytes::from_static(b"committed"));
        // Time passes once everything is on the disk, so each round has a frame.
        sleep(Duration::from_millis(1)).await;
    }
    segments.push(disk.content(&segment(2))?);
    Ok(segments)
}

/// A segment has room for 31 rounds.
const FULL_AFTER: u64 = 33;
const ROUNDS: u64 = 38;

fn read(input: &[u8]) -> bool {
    let Some((sequence, bytes)) = lay_out(input) else { return false };
    let disk = SimulatedDisk::new(1);
    let written =
        disk.create_directory("/log".as_ref()).and_then(|()| disk.open(&segment(sequence), true)?.write_at(0, &bytes));
    // Nothing is waited for on a disk in memory.
    let Some(Ok(log)) = written.ok().and_then(|()| open(&disk).now_or_never()) else { return false };
    for group in log.groups() {
        let group = log.group(group);
        if let Some(first) = group.state().first_index {
            assert!(group.read(first, u64::MAX, 1 << 20).is_ok(), "an entry of an accepted log cannot be read");
        }
    }
    true
}

/// The segment that an input stands for, with its sequence number.
fn lay_out(input: &[u8]) -> Option<(u64, Vec<u8>)> {
    let (mode, mut rest) = input.split_first()?;
    let mut segment = Vec::new();
    while let Some((length, after)) = rest.split_first_chunk() {
        let (piece, after) = after.split_at(usize::from(u16::from_le_bytes(*length)).min(after.len()));
        let start = segment.len();
        segment.extend_from_slice(piece);
        if start == 0 {
            segment.resize(piece.len().max(HEADER_BYTES), 0);
        }
        match start {
            _ if mode & SEALED == 0 => {}
            0 => seal_header(&mut segment),
            _frame => {
                let salt = segment[24..32].to_vec();
                seal_frame(&mut segment[start..], &salt);
            }
        }
        segment.resize(segment.len().next_multiple_of(PAGE_BYTES), 0);
        rest = after;
    }
    // A segment that is shorter than its header says is rejected before any frame is read.
    let capacity = u64::from_le_bytes(*segment.get(32..)?.first_chunk()?).min(CAPACITY_BYTES_MAX);
    segment.resize(segment.len().max(capacity as usize), 0);
    Some((u64::from_le_bytes(*segment.get(16..)?.first_chunk()?), segment))
}

fn seal_header(header: &mut [u8]) {
    let capacity = header[32..40].iter().rev().fold(0, |number, byte| number << 8 | u64::from(*byte));
    // A real disk could have so much, this one is memory.
    if (CAPACITY_BYTES_MAX..1 << 32).contains(&capacity) {
        header[32..40].copy_from_slice(&CAPACITY_BYTES_MAX.to_le_bytes());
    }
    let crc = crc32c::crc32c(&header[..60]);
    header[60..64].copy_from_slice(&crc.to_le_bytes());
}

/// Corrects the checksums of a frame and of its records, as far as their lengths lead to them.
fn seal_frame(frame: &mut [u8], salt: &[u8]) {
    let Some(body_bytes) = number(frame, 8) else { return };
    let Some(mut records) = frame.get_mut(FRAME_HEADER_BYTES..).and_then(|body| body.get_mut(..body_bytes)) else {
        return;
    };
    while let Some(payload) = number(records, 0) {
        let whole = mem::take(&mut records).split_at_mut_checked(RECORD_HEADER_BYTES + payload);
        let Some((record, rest)) = whole else { break };
        let crc = crc32c::crc32c(&record[8..]);
        record[4..8].copy_from_slice(&crc.to_le_bytes());
        records = rest;
    }
    let crc = crc32c::crc32c_append(crc32c::crc32c(salt), &frame[8..FRAME_HEADER_BYTES + body_bytes]);
    frame[4..8].copy_from_slice(&crc.to_le_bytes());
}

fn number(bytes: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*bytes.get(at..)?.first_chunk()?) as usize)
}
