//! Decides which of fjall's errors mean that its files are corrupt.

use crate::env::CorruptionAlarm;
use fjall::{Error, LsmError};
use rustix::io::Errno;
use std::{
    cell::Cell,
    io::{self, ErrorKind},
    panic::{AssertUnwindSafe, catch_unwind},
    thread,
};

/// The name that fjall gives its compaction thread.
const COMPACTION_THREAD: &str = "fjall:worker";

thread_local! {
    static IS_CHECKED: Cell<bool> = const { Cell::new(false) };
}

/// For the panic hook: whether this thread is reading or compacting the engine's files, so that a panic indicates corruption.
pub fn is_reading_files() -> bool {
    IS_CHECKED.get() || thread::current().name() == Some(COMPACTION_THREAD)
}

/// Runs a call that reads fjall's files, and raises the alarm if they are corrupt. fjall panics on some kinds of corruption.
pub(super) fn checked<T>(alarm: &CorruptionAlarm, read: impl FnOnce() -> fjall::Result<T>) -> io::Result<T> {
    let was_checked = IS_CHECKED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(read));
    IS_CHECKED.set(was_checked);
    let what = match result {
        Ok(Ok(value)) => return Ok(value),
        Ok(Err(error)) if !is_corruption(&error) => return Err(io_error(error)),
        Ok(Err(Error::Io(error))) => error.to_string(),
        Ok(Err(error)) => error.to_string(),
        Err(_panic) => "a file cannot be decoded".to_owned(),
    };
    let what = format!("the storage engine's files are corrupt: {what}");
    alarm.raise(&what);
    Err(io::Error::new(ErrorKind::InvalidData, what))
}

/// Whether new files would help. A missing file and an unreadable sector count; an unknown version or a lack of
/// resources or permissions does not.
fn is_corruption(error: &Error) -> bool {
    match error {
        Error::Io(error) if error.kind() == ErrorKind::Unsupported => false,
        Error::InvalidVersion(Some(_)) | Error::Storage(LsmError::InvalidVersion(_)) => false,
        Error::Io(error) | Error::Storage(LsmError::Io(error)) => Errno::from_io_error(error)
            .is_none_or(|errno| [Errno::IO, Errno::NOENT, Errno::EXIST, Errno::INVAL].contains(&errno)),
        Error::Locked | Error::Poisoned | Error::KeyspaceDeleted => false,
        _ => true,
    }
}

pub(super) fn io_error(error: Error) -> io::Error {
    match error {
        Error::Io(error) | Error::Storage(LsmError::Io(error)) => error,
        other => {
            io::Error::other(format!("storage engine (fjall) error: {other}; check the disk, then restart the node"))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::{Engine, FjallEngine, KEY_FIRST_BYTE_MAX};
    use futures::executor::block_on;
    use std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
    };

    type Content = BTreeMap<Vec<u8>, Vec<u8>>;

    fn files(directory: &Path) -> Vec<PathBuf> {
        let paths = fs::read_dir(directory).expect("a directory").map(|entry| entry.expect("an entry").path());
        paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
    }

    /// The rows of group 1, each read in both ways.
    fn content(directory: &Path, alarm: &CorruptionAlarm) -> io::Result<Content> {
        let (engine, mut rows) = (FjallEngine::open(directory, alarm.clone())?, Content::new());
        let mut note = |key: &[u8], value: &[u8]| {
            rows.insert(key.to_vec(), value.to_vec());
            Ok(())
        };
        engine.view(1)?.scan(&[], &[KEY_FIRST_BYTE_MAX], &mut note)?;
        let values = engine.read(1, &Vec::from_iter(rows.keys().cloned()))?;
        assert!(values.iter().map(Option::as_ref).eq(rows.values().map(Some)));
        Ok(rows)
    }

    #[test]
    fn corruption_of_any_file_raises_the_alarm_or_changes_no_row() {
        let original = tempfile::tempdir().expect("a directory");
        let engine = FjallEngine::open(original.path(), CorruptionAlarm::default()).expect("an engine");
        for round in 0..2_u8 {
            let row = |key: u8| (vec![key], Some(vec![key ^ round; if key.is_multiple_of(4) { 2_000 } else { 50 }]));
            block_on(engine.write(1, (round * 20..40).map(row).collect())).expect("written");
        }
        engine.close();
        let (right, mut raised) = (content(original.path(), &CorruptionAlarm::default()).expect("readable"), 0);
        let all = Vec::from_iter(files(original.path()).into_iter().map(|file| (fs::read(&file).expect("read"), file)));
        let flips = std::env::var("FLIPS").map_or(3, |flips| flips.parse().expect("a number"));
        for (bytes, victim) in all.iter().filter(|(bytes, _)| !bytes.is_empty()) {
            let used = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
            let flipped = (0..flips).map(|number| {
                let mut bytes = bytes.clone();
                bytes[used * (2 * number + 1) / (2 * flips)] ^= 1 << (number % 8);
                Some(bytes)
            });
            for (number, damaged) in
                [None, Some(Vec::new()), Some(bytes[..used / 2].to_vec())].into_iter().chain(flipped).enumerate()
            {
                let (copy, alarm) = (tempfile::tempdir().expect("a directory"), CorruptionAlarm::default());
                for (bytes, file) in &all {
                    let path = copy.path().join(file.strip_prefix(original.path()).expect("inside"));
                    fs::create_dir_all(path.parent().expect("a parent")).expect("created");
                    let bytes = if file == victim { damaged.as_ref() } else { Some(bytes) };
                    bytes.inspect(|bytes| fs::write(path, bytes).expect("written"));
                }
                match content(copy.path(), &alarm) {
                    Ok(rows) => assert!(rows == right, "{victim:?}, damage {number}"),
                    Err(error) if error.kind() == ErrorKind::Unsupported => {
                        assert!(victim.ends_with("version") && alarm.reason().is_none())
                    }
                    Err(error) => assert!(alarm.reason().is_some(), "{victim:?}, damage {number}: {error}"),
                }
                let has_data =
                    |file: &Path| file.parent().is_some_and(|it| it.ends_with("tables") || it.ends_with("blobs"));
                for (_, file) in
                    all.iter().filter(|(_, file)| alarm.reason().is_some() && file != victim && has_data(file))
                {
                    let kept = copy.path().join(file.strip_prefix(original.path()).expect("inside")).exists();
                    assert!(kept, "{victim:?}, damage {number}: {file:?} was deleted");
                }
                raised += u32::from(alarm.reason().is_some());
            }
        }
        assert!(raised > 20, "{raised}");
    }

    #[test]
    fn a_lack_of_resources_is_no_corruption() {
        let alarm = CorruptionAlarm::default();
        for errno in [Errno::NOSPC, Errno::MFILE, Errno::ACCESS, Errno::ROFS, Errno::NOMEM] {
            assert!(checked::<()>(&alarm, || Err(Error::Io(errno.into()))).is_err());
        }
        assert_eq!(alarm.reason(), None);
    }

    #[test]
    fn a_missing_journal_hides_nothing_and_a_missing_blob_directory_is_refused() {
        let (directory, alarm) = (tempfile::tempdir().expect("a directory"), CorruptionAlarm::default());
        let engine = FjallEngine::open(directory.path(), alarm.clone()).expect("an engine");
        block_on(engine.write(1, vec![(vec![1], Some(vec![2; 1 << 20]))])).expect("written");
        engine.close();
        fs::remove_file(directory.path().join("0.jnl")).expect("removed");
        assert_eq!(content(directory.path(), &alarm).expect("readable").len(), 1);
        fs::remove_dir_all(directory.path().join("keyspaces/1/blobs")).expect("removed");
        assert!(FjallEngine::open(directory.path(), alarm).is_err());
    }

    #[test]
    fn an_interrupted_deletion_and_an_unknown_version_are_no_corruption() {
        let (directory, alarm) = (tempfile::tempdir().expect("a directory"), CorruptionAlarm::default());
        let engine = FjallEngine::open(directory.path(), alarm.clone()).expect("an engine");
        block_on(engine.write(1, vec![(vec![1], Some(vec![2]))])).expect("written");
        engine.close();
        let tables = directory.path().join("keyspaces/9/tables");
        fs::create_dir_all(&tables).and_then(|()| fs::write(tables.join("1"), "rows")).expect("written");
        assert_eq!(content(directory.path(), &alarm).expect("readable").len(), 1);

        fs::write(directory.path().join("version"), b"FJL\x04").expect("written");
        let error = content(directory.path(), &alarm).expect_err("unknown").to_string();
        assert!(error.contains("version 4") && alarm.reason().is_none(), "{error}");
    }
}
