//! Rebuilds the state in memory from the bytes on disk, or refuses to open the log.
//!
//! A crash can damage only the last frame, because at most one frame is unsynced at any time. So an invalid frame
//! with no valid frame after it is a torn tail and is cut off. An invalid frame with a valid one after it, in this
//! segment or a later one, means that the disk lost acknowledged data. The log then does not open: a node that
//! started without these records could vote against its own earlier votes.

use super::{
    LogOptions, OpenError,
    entry_index::Written,
    format::{
        ALIGNMENT, Frame, HeaderError, SEGMENT_HEADER_BYTES, SegmentHeader, VERSION, decode_record, frame_at,
        frame_unchecked, parse_record,
    },
    replay::Replay,
    segment_pool::{self, SPARE_PREFIX, segment_path, sequence_of},
    segment_reader::SegmentReader,
    state::{Segment, State},
};
use crate::env::{DiskFile, DiskLock, Env};
use sojourn_core::Bug;
use std::{
    collections::VecDeque,
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

/// The result of opening the directory.
pub(super) struct Opened {
    pub state: State,
    pub lock: DiskLock,
    pub created: bool,
}

pub(super) async fn open(env: &Env, options: &LogOptions) -> Result<Opened, OpenError> {
    let lock = lock(env, &options.directory)?;
    let mut segments = find_segments(env, &options.directory)?;
    let created = segments.is_empty();
    if created {
        segments.push(segment_pool::begin(env, options).await?);
    }
    let mut scan = Scan::new(env.planted_bugs.has(Bug::KeepTornTail));
    for segment in &mut segments {
        scan.read(segment)?;
    }
    let first_path = segments.first().map(|segment| segment.path.clone()).unwrap_or_default();
    let replay = scan.replay.finish().map_err(|what| damaged(&first_path, SEGMENT_HEADER_BYTES, what))?;
    for (group, kept, sequence) in &replay.cuts {
        let before = segments.iter_mut().take_while(|segment| segment.header.sequence < *sequence);
        before.for_each(|segment| segment.note_cut(*group, *kept));
    }
    let tail = scan.tail;
    let position = segments.iter().position(|segment| segment.header.sequence == tail.segment).unwrap_or(0);
    let after = segments.split_off(position + 1);
    if let Some(current) = segments.last() {
        settle_tail(current, &tail).await?;
    }
    let ahead = renew(env, options, after).await?;
    let mut state = State::default();
    state.written = replay.groups.iter().map(|(id, group)| (*id, Written::of(group))).collect();
    state.durable_purged = replay.purged();
    state.groups = replay.groups;
    state.segments = segments.into_iter().map(|segment| (segment.header.sequence, segment)).collect();
    (state.current, state.offset, state.ahead) = (tail.segment, tail.offset, ahead);
    state.next_batch = scan.next_batch.unwrap_or(1);
    state.retire();
    Ok(Opened { state, lock, created })
}

fn lock(env: &Env, directory: &Path) -> Result<DiskLock, OpenError> {
    env.disk.create_directory(directory).map_err(OpenError::disk("create", directory))?;
    let path = directory.join("LOCK");
    env.disk.lock(&path).map_err(|source| match source.kind() {
        io::ErrorKind::WouldBlock => OpenError::Locked { directory: directory.to_owned() },
        _ => OpenError::disk("lock", path)(source),
    })
}

/// Opens the segments in order and checks their headers. Removes spare files that were not part of the log yet.
fn find_segments(env: &Env, directory: &Path) -> Result<Vec<Segment>, OpenError> {
    let mut segments: Vec<Segment> = Vec::new();
    for name in env.disk.list(directory).map_err(OpenError::disk("list", directory))? {
        let path = directory.join(&name);
        if name.starts_with(SPARE_PREFIX) {
            env.disk.remove(&path).map_err(OpenError::disk("remove", &path))?;
        } else if let Some(sequence) = sequence_of(&name) {
            let expected = segments.last().map_or(sequence, |last| last.header.sequence + 1);
            if sequence != expected {
                let missing = segment_path(directory, expected);
                return Err(damaged(&missing, 0, "the segment is missing, but a later one exists"));
            }
            segments.push(open_segment(env, &path, sequence)?);
        }
    }
    env.disk.sync_directory(directory).map_err(OpenError::disk("sync", directory))?;
    Ok(segments)
}

fn open_segment(env: &Env, path: &Path, sequence: u64) -> Result<Segment, OpenError> {
    let file: Arc<dyn DiskFile> = env.disk.open(path, false).map_err(OpenError::disk("open", path))?.into();
    let mut bytes = [0; 64];
    file.read_at(0, &mut bytes).map_err(OpenError::disk("read", path))?;
    match SegmentHeader::decode(&bytes) {
        Ok(header) if header.sequence == sequence && header.is_possible() => {
            // A file gets a segment's name only at its full size. What is missing must not be taken for a torn tail.
            let length = file.length().map_err(OpenError::disk("measure", path))?;
            if length < header.capacity_bytes {
                return Err(damaged(path, length, "the file is truncated"));
            }
            Ok(Segment { header, path: path.to_owned(), file, highest: Default::default() })
        }
        Ok(_) => Err(damaged(path, 0, "the header belongs to another segment")),
        Err(HeaderError::Damaged) => Err(damaged(path, 0, "the header's checksum does not match")),
        Err(HeaderError::Version(found)) => {
            Err(OpenError::Version { file: path.to_owned(), found, supported: VERSION })
        }
    }
}

/// Where the log continues, and its last frame.
struct Tail {
    segment: u64,
    offset: u64,
    /// Offset and bytes of the last frame, if the tail's segment has one.
    last_frame: Option<(u64, Vec<u8>)>,
    /// Whether the bytes after the tail have to be zeroed.
    cut: bool,
}

/// Reads the segments in order and checks that batch numbers have no gaps.
struct Scan {
    replay: Replay,
    next_batch: Option<u64>,
    tail: Tail,
    /// Where the first invalid frame is, once a segment without a valid first frame was found.
    ended: Option<(PathBuf, u64)>,
    keep_torn_tail: bool,
}

impl Scan {
    fn new(keep_torn_tail: bool) -> Self {
        let tail = Tail { segment: 0, offset: SEGMENT_HEADER_BYTES, last_frame: None, cut: false };
        Self { replay: Replay::default(), next_batch: None, tail, ended: None, keep_torn_tail }
    }

    fn read(&mut self, segment: &mut Segment) -> Result<(), OpenError> {
        let mut reader = SegmentReader::new(segment)?;
        let lowest = self.tail.segment == 0;
        if lowest {
            self.next_batch = (segment.header.sequence == 1).then_some(1);
            self.tail.segment = segment.header.sequence;
        }
        let mut offset = SEGMENT_HEADER_BYTES;
        let mut last_frame = None;
        while let Some(frame) = frame_at(reader.frame(offset)?, offset, &segment.header) {
            if let Some((file, offset)) = &self.ended {
                return Err(damaged(file, *offset, "a frame fails its checksum, but later frames are valid"));
            }
            if let Some(expected) = self.next_batch.filter(|expected| *expected != frame.batch) {
                let found = frame.batch;
                let what = format!(
                    "expected batch {expected} here or at the end of the previous segment, but found batch {found}"
                );
                return Err(damaged(&segment.path, offset, what));
            }
            self.read_body(segment, &frame, lowest && last_frame.is_none())?;
            self.next_batch = Some(frame.batch.saturating_add(1));
            last_frame = Some((offset, frame.end));
            offset = frame.end;
        }
        if let Some(later) = find_frame(&mut reader, offset, &segment.header)? {
            let what = format!("a frame fails its checksum, but a later frame at byte {later} is valid");
            return Err(damaged(&segment.path, offset, what));
        }
        if lowest && last_frame.is_none() && segment.header.sequence != 1 {
            return Err(damaged(&segment.path, offset, "the oldest segment has no valid frame"));
        }
        match last_frame {
            Some((start, end)) => {
                let frame = reader.bytes(start, end - start)?[..(end - start) as usize].to_vec();
                let cut = reader.has_more(end)?;
                self.tail = Tail { segment: segment.header.sequence, offset, last_frame: Some((start, frame)), cut };
            }
            None if lowest => self.tail.cut = reader.has_more(offset)?,
            None => self.ended = self.ended.take().or(Some((segment.path.clone(), offset))),
        }
        if self.keep_torn_tail {
            self.keep_torn(segment, &mut reader, offset)?;
        }
        Ok(())
    }

    fn read_body(&mut self, segment: &mut Segment, frame: &Frame<'_>, opening: bool) -> Result<(), OpenError> {
        let Frame { body, body_offset, records, .. } = *frame;
        let mut position = 0;
        for _ in 0..records {
            let offset = body_offset + position as u64;
            let record = decode_record(&body[position..])
                .ok_or_else(|| damaged(&segment.path, offset, "a record does not match its checksum"))?;
            let (group, index) = (record.group, record.index);
            self.replay
                .apply(segment, offset, &record, opening)
                .map_err(|what| damaged(&segment.path, offset, format!("group {group}, index {index}: {what}")))?;
            position += record.encoded_bytes() as usize;
        }
        if position != body.len() {
            return Err(damaged(&segment.path, body_offset + position as u64, "a frame is longer than its records"));
        }
        Ok(())
    }

    /// A planted bug: accepts a torn frame as far as its lengths are plausible.
    fn keep_torn(&mut self, segment: &mut Segment, reader: &mut SegmentReader, offset: u64) -> Result<(), OpenError> {
        let length = reader.length;
        let Some(frame) = frame_unchecked(reader.frame(offset)?, offset, &segment.header) else { return Ok(()) };
        if self.next_batch.is_some_and(|expected| expected != frame.batch) || frame.end > length {
            return Ok(());
        }
        let mut position = 0;
        while let Some((record, _)) = parse_record(&frame.body[position..]) {
            let _ = self.replay.apply(segment, frame.body_offset + position as u64, &record, false);
            position += record.encoded_bytes() as usize;
        }
        self.tail = Tail { segment: segment.header.sequence, offset: frame.end, last_frame: None, cut: false };
        self.next_batch = Some(frame.batch + 1);
        Ok(())
    }
}

/// The first offset, from `offset` on, at which a valid frame starts.
fn find_frame(reader: &mut SegmentReader, offset: u64, header: &SegmentHeader) -> Result<Option<u64>, OpenError> {
    for at in (offset..reader.length).step_by(ALIGNMENT as usize) {
        if frame_at(reader.frame(at)?, at, header).is_some() {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

/// Makes sure that the last frame is on the disk and that no frame behind it can reappear.
///
/// The last frame is written again. After a failed sync and a restart of only the process, the system may return the
/// frame from its page cache and consider it clean although it is not on the disk.
async fn settle_tail(current: &Segment, tail: &Tail) -> Result<(), OpenError> {
    const ZEROES: &[u8] = &[0; 1 << 16];
    let file = &current.file;
    if let Some((offset, frame)) = &tail.last_frame {
        file.write_at(*offset, frame).map_err(OpenError::disk("write", &current.path))?;
    }
    let capacity_bytes = current.header.capacity_bytes;
    let mut offset = tail.offset;
    while tail.cut && offset < capacity_bytes {
        let step = (capacity_bytes - offset).min(ZEROES.len() as u64);
        file.write_at(offset, &ZEROES[..step as usize]).map_err(OpenError::disk("write", &current.path))?;
        offset += step;
    }
    file.sync().await.map_err(OpenError::disk("sync", &current.path))
}

/// Gives the empty segments after the current one new salts, so that a torn first frame in them cannot become valid
/// again. From the first segment of a different size on, they are removed, the last one first.
async fn renew(env: &Env, options: &LogOptions, mut after: Vec<Segment>) -> Result<VecDeque<Segment>, OpenError> {
    let mut usable = 0;
    for segment in &after {
        if segment.header.capacity_bytes != options.segment_bytes {
            break;
        }
        usable += 1;
    }
    for segment in after.split_off(usable).into_iter().rev() {
        env.disk.remove(&segment.path).map_err(OpenError::disk("remove", &segment.path))?;
        env.disk.sync_directory(&options.directory).map_err(OpenError::disk("sync", &options.directory))?;
    }
    for segment in &mut after {
        segment.header.salt = env.random.next_u64();
        let header = segment.header.encode();
        segment.file.write_at(0, &header).map_err(OpenError::disk("write", &segment.path))?;
        segment.file.sync().await.map_err(OpenError::disk("sync", &segment.path))?;
    }
    Ok(after.into())
}

fn damaged(file: &Path, offset: u64, what: impl Into<String>) -> OpenError {
    OpenError::Damaged { file: file.to_owned(), offset, what: what.into() }
}
