//! Files that hold credentials: nobody else may read them, and they appear under their name only once they are complete. Pipes and
//! devices get the data as it comes, and a link stays one.

use anyhow::Context;
use std::{
    fs::{self, File, Metadata, OpenOptions},
    io::{self, BufWriter, Write},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::fs::{MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

/// Only its owner may read and write the file.
const MODE: u32 = 0o600;

/// How many links are followed, as by Linux.
const LINKS_MAX: usize = 40;

/// A file that is being written.
#[derive(Debug)]
pub struct PrivateFile {
    file: BufWriter<File>,
    /// Its name until it is complete; none if it is no regular file.
    partial: Option<PathBuf>,
    path: PathBuf,
    bytes: u64,
}

impl PrivateFile {
    /// Begins a file that will have this path, and replace what is there. `-` is the standard output.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        if let Some(stream) = stream(path)? {
            return Ok(Self { file: BufWriter::new(stream), partial: None, path: path.to_owned(), bytes: 0 });
        }
        let path = behind_links(path);
        let mut partial = path.clone().into_os_string();
        // Another run may be writing the same file.
        partial.push(format!(".{:08x}.partial", rand::random::<u32>()));
        let file = BufWriter::new(create_new(partial.as_ref())?);
        Ok(Self { file, partial: Some(partial.into()), path, bytes: 0 })
    }

    /// The path that it will replace; `None` for a pipe or device.
    pub fn replaces(&self) -> Option<&Path> {
        self.partial.as_ref().map(|_| self.path.as_path())
    }

    /// Puts the file on disk under its own name. Returns its length.
    ///
    /// # Errors
    /// It cannot be written completely; then there is none of that name, or the earlier one.
    pub fn finish(mut self) -> anyhow::Result<u64> {
        let directory = self.path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let kept = self.file.flush().and_then(|()| {
            let Some(partial) = &self.partial else { return Ok(()) };
            self.file.get_ref().sync_all()?;
            fs::rename(partial, &self.path)?;
            File::open(directory)?.sync_all()
        });
        kept.map(|()| self.bytes).with_context(|| format!("cannot write {}", self.path.display()))
    }
}

impl Write for PrivateFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Drop for PrivateFile {
    fn drop(&mut self) {
        // Once it is renamed there is nothing to remove.
        let _renamed = self.partial.as_ref().map(fs::remove_file);
    }
}

/// A file that is written as it goes along, and replaces what is there.
///
/// # Errors
/// It cannot be written.
pub fn open(path: &Path) -> anyhow::Result<File> {
    if let Some(stream) = stream(path)? {
        return Ok(stream);
    }
    // An older file keeps its mode, so it is replaced instead of written over.
    let path = behind_links(path);
    let _absent = fs::remove_file(&path);
    create_new(&path)
}

fn create_new(path: &Path) -> anyhow::Result<File> {
    let file = OpenOptions::new().write(true).create_new(true).mode(MODE).open(path);
    file.with_context(|| format!("cannot write {}", path.display()))
}

/// What is at `path`, if it must not be replaced: no regular file, or one that the shell has opened for this process.
fn stream(path: &Path) -> anyhow::Result<Option<File>> {
    let copy = |descriptor: BorrowedFd<'_>| descriptor.try_clone_to_owned().map(File::from);
    if path == Path::new("-") {
        return Ok(Some(copy(io::stdout().as_fd())?));
    }
    let Ok(there) = fs::metadata(path) else { return Ok(None) };
    let is_there = |other: Metadata| (other.dev(), other.ino()) == (there.dev(), there.ino());
    let mut own = [copy(io::stdout().as_fd()), copy(io::stderr().as_fd())].into_iter().flatten();
    match own.find(|own| own.metadata().is_ok_and(is_there)) {
        None if !there.is_file() => OpenOptions::new()
            .write(true)
            .open(path)
            .map(Some)
            .with_context(|| format!("cannot write {}", path.display())),
        own => Ok(own),
    }
}

/// Where links lead, also if nothing is there yet.
fn behind_links(path: &Path) -> PathBuf {
    let next = |link: &PathBuf| Some(link.parent()?.join(fs::read_link(link).ok()?));
    std::iter::successors(Some(path.to_owned()), next).take(LINKS_MAX).last().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;

    #[test]
    fn a_file_appears_when_it_is_complete_and_is_private() {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("backup");
        std::fs::write(&path, "old").expect("written");
        let begin = || {
            let mut file = PrivateFile::create(&path).expect("created");
            file.write_all(b"new").expect("written");
            file
        };
        drop(begin());
        assert_eq!(std::fs::read(&path).expect("read"), b"old", "it was given up");
        begin().finish().expect("finished");
        assert_eq!(std::fs::read(&path).expect("read"), b"new");
        assert_eq!(std::fs::metadata(&path).expect("there").permissions().mode() & 0o777, MODE);
        assert_eq!(std::fs::read_dir(directory.path()).expect("read").count(), 1, "nothing else is left");
    }

    #[test]
    fn links_and_pipes_get_the_data_and_stay_what_they_are() {
        let directory = tempfile::tempdir().expect("a directory");
        let [link, target, pipe] = ["link", "target", "pipe"].map(|name| directory.path().join(name));
        std::os::unix::fs::symlink("target", &link).expect("a link");
        rustix::fs::mkfifoat(rustix::fs::CWD, &pipe, rustix::fs::Mode::RWXU).expect("a pipe");
        let whole = |path: &Path| {
            let mut file = PrivateFile::create(path).expect("created");
            file.write_all(b"whole").expect("written");
            assert_eq!(file.finish().expect("finished"), 5);
        };
        let as_it_comes = |path: &Path| open(path).expect("opened").write_all(b"as it comes").expect("written");
        for (write, text) in [(&whole as &dyn Fn(&Path), "whole"), (&as_it_comes, "as it comes")] {
            write(&link);
            assert!(link.is_symlink() && fs::read_to_string(&target).expect("read") == text);
            std::thread::scope(|scope| {
                let reader = scope.spawn(|| fs::read_to_string(&pipe).expect("read"));
                write(&pipe);
                assert!(!pipe.is_file());
                assert_eq!(reader.join().expect("no panic"), text);
            });
        }
    }
}
