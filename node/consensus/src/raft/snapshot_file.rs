//! The format of snapshot files: the position, then the engine's rows in key order, then a checksum of everything.
//!
//! Files are written and read with buffers of bounded size, however long they are.

use super::{
    position::Position,
    types::{decode, encode, malformed},
};
use bytes::Buf;
use sojourn_storage::{
    engine::{Visit, blocking},
    env::{Disk, DiskFile, Env},
};
use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

/// The size of the buffers for writing and reading.
const GATHER_BYTES: usize = 256 << 10;

/// How many bytes are written between two syncs. Syncing much at once would delay the syncs of the log.
pub(super) const SYNC_BYTES: u64 = 1 << 20;

/// A deleted file is freed in steps of this size, with this pause after each.
const FREE_BYTES: u64 = 4 << 20;
const FREE_PAUSE: Duration = Duration::from_millis(5);

const CHECKSUM_BYTES: u64 = 4;

/// The most bytes of a snapshot's head, which contains a log id and a membership.
const HEAD_BYTES_MAX: usize = 1 << 20;

/// Marks the end of the rows, in place of a key length; no key is this long.
const END: u32 = u32::MAX;

/// A complete snapshot file on this node's disk.
#[derive(Clone)]
pub struct SnapshotFile {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    length: u64,
}

impl SnapshotFile {
    /// Opens the complete snapshot at `path`.
    ///
    /// # Errors
    /// The error of the disk.
    pub fn open(disk: &Arc<dyn Disk>, path: &Path) -> io::Result<Self> {
        let file = disk.open(path, false)?;
        let length = file.length()?;
        Ok(Self { disk: disk.clone(), path: path.to_owned(), file: file.into(), length })
    }

    /// Deletes the file. Readers that have it open can continue.
    ///
    /// # Errors
    /// The error of the disk.
    pub async fn remove(self, env: &Env) -> io::Result<()> {
        remove_if_present(&*self.disk, &self.path)?;
        // A file system that frees a large file at once holds up all syncs meanwhile: 0.2 s for 256 MiB on ext4 with `discard`.
        if Arc::strong_count(&self.file) == 1 {
            for steps in (1..self.length / FREE_BYTES).rev() {
                self.file.set_length(steps * FREE_BYTES)?;
                self.file.sync().await?;
                env.spawn.pause(FREE_PAUSE);
            }
        }
        Ok(())
    }

    /// Verifies the checksum of the whole file.
    pub(super) async fn verify(&self, env: &Env) -> io::Result<()> {
        let file = self.clone();
        blocking(env, "snapshot-verify", async move { SnapshotReader::open(&file).map(drop) }).await
    }

    /// The file's name, which is the same on sender and receiver.
    pub fn name(&self) -> String {
        self.path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default()
    }

    /// Its length in bytes.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Reads up to `bytes_max` bytes at `offset`; fewer only at the end of the file.
    ///
    /// # Errors
    /// The error of the disk.
    pub fn read(&self, offset: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
        let mut buffer = vec![0; bytes_max];
        let read = self.file.read_at(offset, &mut buffer)?;
        buffer.truncate(read);
        Ok(buffer)
    }
}

/// Writes a snapshot: `head length u32 | head | (key length u32 | value length u32 | key | value)* | END | crc u32`.
pub(super) struct SnapshotWriter<'a> {
    file: &'a dyn DiskFile,
    offset: u64,
    unsynced: u64,
    buffer: Vec<u8>,
    crc: u32,
}

impl<'a> SnapshotWriter<'a> {
    pub fn begin(file: &'a dyn DiskFile, meta: &Position) -> io::Result<Self> {
        file.set_length(0)?;
        let mut writer = Self { file, offset: 0, unsynced: 0, buffer: Vec::with_capacity(GATHER_BYTES), crc: 0 };
        let head = encode(meta)?;
        writer.number(head.len())?;
        writer.buffer.extend_from_slice(&head);
        Ok(writer)
    }

    fn number(&mut self, number: usize) -> io::Result<()> {
        let number = u32::try_from(number).map_err(io::Error::other)?;
        self.buffer.extend_from_slice(&number.to_le_bytes());
        Ok(())
    }

    pub fn put(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        self.number(key.len())?;
        self.number(value.len())?;
        self.buffer.extend_from_slice(key);
        self.buffer.extend_from_slice(value);
        if self.buffer.len() >= GATHER_BYTES { self.write() } else { Ok(()) }
    }

    fn write(&mut self) -> io::Result<()> {
        self.crc = crc32c::crc32c_append(self.crc, &self.buffer);
        self.file.write_at(self.offset, &self.buffer)?;
        self.offset += self.buffer.len() as u64;
        self.unsynced += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Whether enough was written since the last sync.
    pub fn wants_sync(&self) -> bool {
        self.unsynced >= SYNC_BYTES
    }

    pub async fn sync(&mut self) -> io::Result<()> {
        self.unsynced = 0;
        self.file.sync().await
    }

    pub async fn finish(mut self) -> io::Result<()> {
        self.buffer.extend_from_slice(&END.to_le_bytes());
        self.write()?;
        self.file.write_at(self.offset, &self.crc.to_le_bytes())?;
        self.file.sync().await
    }
}

/// Reads a snapshot whose checksum was verified.
pub struct SnapshotReader<'a> {
    file: &'a SnapshotFile,
    /// The checksum up to the end of each piece of [`GATHER_BYTES`]. Reading the rows can take minutes, so each is verified again.
    checksums: Vec<u32>,
    offset: u64,
    end: u64,
    buffer: Vec<u8>,
    taken: usize,
    meta: Position,
}

impl<'a> SnapshotReader<'a> {
    /// Verifies the checksum of the whole file before anything is used.
    ///
    /// # Errors
    /// The file is damaged, or the disk fails.
    pub fn open(file: &'a SnapshotFile) -> io::Result<Self> {
        let end = file.length().checked_sub(CHECKSUM_BYTES).ok_or_else(|| damaged(file, "truncated"))?;
        let (mut offset, mut crc, mut checksums) = (0, 0, Vec::new());
        while offset < end {
            let bytes = read_piece(file, offset, end)?;
            crc = crc32c::crc32c_append(crc, &bytes);
            checksums.push(crc);
            offset += bytes.len() as u64;
        }
        if file.read(end, CHECKSUM_BYTES as usize)? != crc.to_le_bytes() {
            return Err(damaged(file, "corrupt (checksum mismatch)"));
        }
        let mut reader =
            Self { file, checksums, offset: 0, end, buffer: Vec::new(), taken: 0, meta: Position::default() };
        let length = reader.number()? as usize;
        if length > HEAD_BYTES_MAX {
            return Err(malformed("invalid snapshot header"));
        }
        reader.meta = decode(reader.take(length)?)?;
        Ok(reader)
    }

    /// The snapshot's position: last entry and membership.
    pub fn meta(&self) -> &Position {
        &self.meta
    }

    /// Passes all rows to `visit`, in key order.
    ///
    /// # Errors
    /// The rows are cut, or the error of `visit`.
    pub fn each(&mut self, visit: Visit<'_>) -> io::Result<()> {
        loop {
            let key_length = self.number()?;
            if key_length == END {
                return Ok(());
            }
            let value_length = self.number()? as usize;
            let (key, value) = self.take(key_length as usize + value_length)?.split_at(key_length as usize);
            visit(key, value)?;
        }
    }

    fn number(&mut self) -> io::Result<u32> {
        Ok(self.take(4)?.get_u32_le())
    }

    /// The next `length` bytes.
    fn take(&mut self, length: usize) -> io::Result<&[u8]> {
        let left = self.buffer.len() - self.taken;
        if left < length {
            let missing = (length - left) as u64;
            if missing > self.end - self.offset {
                return Err(malformed("truncated snapshot rows"));
            }
            self.buffer.drain(..self.taken);
            self.taken = 0;
            while self.buffer.len() < length {
                self.buffer_piece()?;
            }
        }
        let from = self.taken;
        self.taken += length;
        self.buffer.get(from..self.taken).ok_or_else(|| malformed("truncated snapshot rows"))
    }

    fn buffer_piece(&mut self) -> io::Result<()> {
        let number = usize::try_from(self.offset / GATHER_BYTES as u64).map_err(io::Error::other)?;
        let piece = read_piece(self.file, self.offset, self.end)?;
        let before = number.checked_sub(1).map_or(0, |previous| self.checksums[previous]);
        if crc32c::crc32c_append(before, &piece) != self.checksums[number] {
            return Err(damaged(self.file, "corrupt (checksum mismatch)"));
        }
        self.offset += piece.len() as u64;
        self.buffer.extend_from_slice(&piece);
        Ok(())
    }
}

/// Reads [`GATHER_BYTES`], or what is left before `end`.
fn read_piece(file: &SnapshotFile, offset: u64, end: u64) -> io::Result<Vec<u8>> {
    let wanted = usize::try_from(end - offset).map_or(GATHER_BYTES, |left| left.min(GATHER_BYTES));
    let piece = file.read(offset, wanted)?;
    if piece.len() == wanted { Ok(piece) } else { Err(damaged(file, "truncated")) }
}

/// A snapshot can be made again, so one that has gone missing is no reason to stop the node.
pub(super) fn remove_if_present(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    disk.remove(path).or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

fn damaged(file: &SnapshotFile, what: &str) -> io::Error {
    let text = format!("the snapshot {} is {what}", file.name());
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::RealEnv;

    #[tokio::test]
    async fn damage_after_the_verification_yields_no_wrong_row() {
        let (env, directory) = (RealEnv::current(), tempfile::tempdir().expect("a directory"));
        let path = directory.path().join("snapshot");
        let (outside, value) = (env.disk.open(&path, true).expect("created"), vec![7; 3 * GATHER_BYTES / 2]);
        let mut writer = SnapshotWriter::begin(&*outside, &Position::default()).expect("begun");
        (1..=3).for_each(|key| writer.put(&[key], &value).expect("written"));
        writer.finish().await.expect("written");
        let file = SnapshotFile::open(&env.disk, &path).expect("there");
        let [mut before, mut after] = [(); 2].map(|()| SnapshotReader::open(&file).expect("verified"));
        let read = |reader: &mut SnapshotReader<'_>| {
            let mut intact = Vec::new();
            let ended = reader.each(&mut |_, found| {
                intact.push(found == value);
                Ok(())
            });
            (intact, ended.is_ok())
        };
        assert_eq!(read(&mut before), (vec![true; 3], true));
        outside.write_at(file.length() - 100, &[6]).expect("damaged");
        assert_eq!(read(&mut after), (vec![true; 2], false));
    }

    #[tokio::test]
    async fn a_file_is_freed_in_steps_unless_somebody_still_reads_it() {
        let (env, directory) = (RealEnv::current(), tempfile::tempdir().expect("a directory"));
        let path = directory.path().join("snapshot");
        let create = || {
            let outside = env.disk.open(&path, true).expect("created");
            outside.set_length(5 * FREE_BYTES).expect("room");
            (SnapshotFile::open(&env.disk, &path).expect("there"), outside)
        };
        let (file, outside) = create();
        file.remove(&env).await.expect("removed");
        assert_eq!((path.exists(), outside.length().expect("open")), (false, FREE_BYTES));

        let (file, _) = create();
        file.clone().remove(&env).await.expect("removed");
        assert_eq!((path.exists(), file.read(4 * FREE_BYTES, 10).expect("open").len()), (false, 10));
    }
}
