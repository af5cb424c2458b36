//! The format of backup files.
//!
//! A file is [`MAGIC`] and then blocks. Each is a header of three little-endian numbers of 32 bits (the stored length, the
//! length of the contents, and the CRC-32C of both and of what is stored), followed by the contents: JSON, compressed by zstd.
//! The first block is the head and the last one counts the others, so a file that was cut off anywhere is noticed.

use anyhow::{Context, bail, ensure};
use serde::{Deserialize, Serialize};
use sojourn_admin::api::{BackupHead, Create, PortableSession, Revoked};
use std::{
    io::{Read, Write},
    path::Path,
};

/// The first bytes of a backup; the last one is the version of the format.
const MAGIC: &[u8; 8] = b"SOJOURN\x01";

/// The version of backups with encrypted sessions, which earlier programs would restore as they are.
const SEALED_VERSION: u8 = 2;

/// The version of backups with sessions that stay in their area, which earlier programs would restore anywhere.
const STAYING_VERSION: u8 = 3;

const HEADER_BYTES: usize = 12;

/// The longest contents of a block, in bytes. A page of an export is shorter.
const CONTENTS_BYTES_MAX: u32 = 1 << 30;

/// The level of compression: higher ones take longer than the nodes do.
const LEVEL: i32 = 1;

/// A file does not begin like a backup of any version.
#[derive(Debug, thiserror::Error)]
#[error("it is not a Sojourn backup")]
pub struct NotABackup;

/// A part of a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Block {
    /// Where and when the backup was begun, and the namespaces.
    Head(BackupHead),
    /// Some sessions of a namespace.
    Sessions {
        /// Its name.
        namespace: String,
        /// Whether values are as they were stored, so that encrypted ones need their keys.
        #[serde(default)]
        sealed: bool,
        /// The sessions.
        sessions: Vec<PortableSession>,
        /// The home region of each. Earlier releases recorded none.
        #[serde(default)]
        homes: Vec<String>,
    },
    /// Some of the revocations that were known when all sessions had been read.
    Revocations(Vec<Revoked>),
    /// The end.
    End(Totals),
}

/// What a backup holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Totals {
    /// How many blocks come before the last one.
    pub blocks: u64,
    /// How many sessions.
    pub sessions: u64,
    /// How many revoked users.
    pub revocations: u64,
}

impl Totals {
    fn add(&mut self, block: &Block) {
        self.blocks += 1;
        match block {
            Block::Sessions { sessions, .. } => self.sessions += sessions.len() as u64,
            Block::Revocations(revocations) => self.revocations += revocations.len() as u64,
            Block::Head(_) | Block::End(_) => {}
        }
    }
}

/// Whether the values of a namespace are encrypted.
pub fn is_sealed(namespace: &Create) -> bool {
    namespace.settings.get("seal").is_some_and(|seal| seal == "true")
}

/// Whether the sessions of a namespace stay in their area.
pub fn stays(namespace: &Create) -> bool {
    namespace.settings.get("stay").is_some_and(|stay| stay == "area")
}

/// Writes a backup.
#[derive(Debug)]
pub struct Writer<W> {
    out: W,
    totals: Totals,
}

impl<W: Write> Writer<W> {
    /// Begins a backup.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn new(mut out: W, head: BackupHead) -> anyhow::Result<Self> {
        let mut magic = *MAGIC;
        if head.namespaces.iter().any(stays) {
            magic[MAGIC.len() - 1] = STAYING_VERSION;
        } else if head.namespaces.iter().any(is_sealed) {
            magic[MAGIC.len() - 1] = SEALED_VERSION;
        }
        out.write_all(&magic)?;
        let mut writer = Self { out, totals: Totals::default() };
        writer.write(&Block::Head(head))?;
        Ok(writer)
    }

    /// Adds a block.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn write(&mut self, block: &Block) -> anyhow::Result<()> {
        let contents = serde_json::to_vec(block)?;
        let length = u32::try_from(contents.len()).ok().filter(|length| *length <= CONTENTS_BYTES_MAX);
        let length = length.context("a session is too large for a backup")?;
        let stored = zstd::bulk::compress(&contents, LEVEL)?;
        let mut header = [u32::try_from(stored.len())?.to_le_bytes(), length.to_le_bytes()].concat();
        header.extend(checksum(&header, &stored).to_le_bytes());
        self.out.write_all(&header)?;
        self.out.write_all(&stored)?;
        self.totals.add(block);
        Ok(())
    }

    /// Ends the backup. Returns what it was written to, and what it holds.
    ///
    /// # Errors
    /// It cannot be written.
    pub fn end(mut self) -> anyhow::Result<(W, Totals)> {
        let totals = self.totals;
        self.write(&Block::End(totals))?;
        Ok((self.out, totals))
    }
}

/// Reads the blocks of a backup but the last one. Ends with an error if the file is damaged or incomplete.
#[derive(Debug)]
pub struct Reader<R> {
    input: R,
    totals: Totals,
    is_over: bool,
}

impl Reader<Box<dyn Read>> {
    /// Opens a backup, and reads its head.
    ///
    /// # Errors
    /// There is no such file, or it is no backup.
    pub fn open(path: &Path) -> anyhow::Result<(BackupHead, Self)> {
        Self::new(super::location::open(path)?).with_context(|| format!("{} cannot be used", path.display()))
    }
}

impl<R: Read> Reader<R> {
    /// As [`Reader::open`].
    ///
    /// # Errors
    /// It is no backup.
    pub fn new(mut input: R) -> anyhow::Result<(BackupHead, Self)> {
        let mut magic = [0; MAGIC.len()];
        let read = input.read_exact(&mut magic);
        if let Some(failure) = read.as_ref().err().filter(|error| error.kind() != std::io::ErrorKind::UnexpectedEof) {
            bail!("{failure}");
        }
        if magic.starts_with(b"REDIS") || magic.starts_with(b"VALKEY") {
            let advice = "this is a Redis dump (load it into a Redis server, then use `sojourn migrate start`)";
            return Err(anyhow::Error::new(NotABackup).context(advice));
        }
        if magic.starts_with(b"{") {
            return Err(anyhow::Error::new(NotABackup).context("this is JSON (use `sojourn import` for an export)"));
        }
        ensure!(read.is_ok() && magic[..7] == MAGIC[..7], NotABackup);
        ensure!(
            [MAGIC[7], SEALED_VERSION, STAYING_VERSION].contains(&magic[7]),
            "its format version is not supported: use the `sojourn` version that wrote it"
        );
        let mut reader = Self { input, totals: Totals::default(), is_over: false };
        match reader.block()? {
            Some(Block::Head(head)) => Ok((head, reader)),
            _other => bail!("it is corrupt: it does not begin with a header block"),
        }
    }

    /// The next block; `None` at the end.
    fn block(&mut self) -> anyhow::Result<Option<Block>> {
        let number = self.totals.blocks + 1;
        let mut header = [0; HEADER_BYTES];
        self.input.read_exact(&mut header).map_err(|error| match error.kind() {
            std::io::ErrorKind::UnexpectedEof => cut(number),
            _ => error.into(),
        })?;
        let word = |at: usize| u32::from_le_bytes([header[at], header[at + 1], header[at + 2], header[at + 3]]);
        // Nothing is allocated for a length that the file only claims.
        let mut stored = Vec::new();
        let read = self.input.by_ref().take(word(0).into()).read_to_end(&mut stored)?;
        ensure!(read == word(0) as usize, cut(number));
        let is_sound = checksum(&header[..8], &stored) == word(8) && word(4) <= CONTENTS_BYTES_MAX;
        ensure!(is_sound, "it is corrupt: the checksum of block {number} does not match");
        let contents = zstd::bulk::decompress(&stored, word(4) as usize)?;
        let block = serde_json::from_slice(&contents).context("it was written by a later version of `sojourn`")?;
        if let Block::End(totals) = block {
            ensure!(totals == self.totals, "it is corrupt: blocks are missing");
            ensure!(self.input.read(&mut [0])? == 0, "it is corrupt: there is data after the last block");
            return Ok(None);
        }
        self.totals.add(&block);
        Ok(Some(block))
    }

    /// What was read so far.
    pub fn totals(&self) -> Totals {
        self.totals
    }
}

fn cut(block: u64) -> anyhow::Error {
    anyhow::anyhow!("it is incomplete: truncated in block {block}")
}

fn checksum(lengths: &[u8], stored: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(lengths), stored)
}

impl<R: Read> Iterator for Reader<R> {
    type Item = anyhow::Result<Block>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.is_over {
            return None;
        }
        let block = self.block().transpose();
        self.is_over = !matches!(block, Some(Ok(_)));
        block
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> BackupHead {
        BackupHead {
            world: "7".to_owned(),
            fingerprints: Vec::new(),
            region: "na".to_owned(),
            at: 5,
            namespaces: Vec::new(),
            area: None,
        }
    }

    fn blocks() -> Vec<Block> {
        let session: PortableSession = serde_json::from_str(r#"{"id":"a","value":"v"}"#).expect("a session");
        let revoked = Revoked { namespace: "shop".to_owned(), user: b"7".as_slice().into(), revocation_epoch: 2 };
        let sessions = vec![session.clone(), session];
        let sessions = Block::Sessions { namespace: "shop".to_owned(), sealed: true, sessions, homes: Vec::new() };
        vec![sessions, Block::Revocations(vec![revoked])]
    }

    fn archive() -> Vec<u8> {
        let mut writer = Writer::new(Vec::new(), head()).expect("begun");
        blocks().iter().for_each(|block| writer.write(block).expect("written"));
        let (bytes, totals) = writer.end().expect("ended");
        assert_eq!(totals, Totals { blocks: 3, sessions: 2, revocations: 1 });
        bytes
    }

    fn read(bytes: &[u8]) -> anyhow::Result<Vec<Block>> {
        Reader::new(bytes)?.1.collect()
    }

    #[test]
    fn what_was_written_is_read() {
        let bytes = archive();
        assert_eq!(Reader::new(&*bytes).expect("a backup").0, head());
        assert_eq!(read(&bytes).expect("sound"), blocks());
    }

    #[test]
    fn earlier_programs_refuse_encrypted_sessions() {
        let settings = [("seal".to_owned(), "true".to_owned())].into();
        let sealed = Create { namespace: "shop".to_owned(), settings, password_hash: None };
        let bytes = Writer::new(Vec::new(), BackupHead { namespaces: vec![sealed], ..head() }).expect("begun").end();
        let bytes = bytes.expect("ended").0;
        assert_eq!((bytes[7], archive()[7]), (2, 1));
        assert!(read(&bytes).is_ok());
    }

    #[test]
    fn a_cut_anywhere_is_noticed() {
        let bytes = archive();
        for length in 0..bytes.len() {
            assert!(read(&bytes[..length]).is_err(), "{length} of {} bytes", bytes.len());
        }
        assert!(read(&[&*bytes, b"x"].concat()).is_err());
    }

    #[test]
    fn a_changed_byte_is_noticed() {
        let bytes = archive();
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x10;
            assert!(read(&damaged).is_err(), "byte {at}");
        }
    }

    #[test]
    fn a_missing_block_is_noticed() {
        let bytes = archive();
        let length = |at: usize| {
            let stored: [u8; 4] = bytes[at..at + 4].try_into().expect("four bytes");
            HEADER_BYTES + u32::from_le_bytes(stored) as usize
        };
        let second = MAGIC.len() + length(MAGIC.len());
        let without = [&bytes[..second], &bytes[second + length(second)..]].concat();
        let error = read(&without).expect_err("noticed").to_string();
        assert!(error.contains("blocks are missing"), "{error}");
    }
}
