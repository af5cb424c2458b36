//! The directory with the files of sessions. All of this blocks.

use crate::{StoreError, limiter::Deadline};
use std::{
    fs::{self, File, Metadata},
    io::{self, ErrorKind, Write},
    os::unix::fs::{MetadataExt, chown},
    path::{Path, PathBuf},
    str,
};

/// Ends the name of a file that is being written. Neither the library nor [`Directory::ids`] sees it.
const UNFINISHED: &str = ".part";

/// A directory of sessions.
pub struct Directory {
    pub path: PathBuf,
    /// What the names of session files end with.
    pub extension: String,
}

impl Directory {
    /// The file of a session; `None` if it would be elsewhere, where no session can be.
    fn file(&self, id: &[u8]) -> Option<PathBuf> {
        let id = str::from_utf8(id).ok().filter(|id| !id.is_empty() && !id.contains(['/', '\0']))?;
        Some(self.path.join(format!("{id}{}", self.extension)))
    }

    /// What is in the file of a session, if there is one.
    ///
    /// # Errors
    /// It cannot be read, or the whole directory is away.
    pub fn read(&self, id: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        let Some(file) = self.file(id) else { return Ok(None) };
        match fs::read(file) {
            Ok(contents) => Ok(Some(contents)),
            // Without the directory nobody can say that a session has ended.
            Err(error) if is_absence(&error) => self.metadata().map(|_| None),
            Err(error) => Err(self.failed(&error)),
        }
    }

    /// Writes the file of a session: whole or not at all, and so that the application may go on reading it.
    ///
    /// # Errors
    /// The id cannot be that of a file, or the file cannot be written.
    pub fn write(&self, id: &[u8], contents: &str, call: &Deadline) -> Result<(), StoreError> {
        let file = self.file(id).ok_or_else(|| StoreError::Unfit("its id is not a valid file name".to_owned()))?;
        let mut unfinished = file.clone().into_os_string();
        unfinished.push(UNFINISHED);
        let unfinished = PathBuf::from(unfinished);
        let owner = fs::metadata(&file).ok();
        call.check()?;
        let written = write_synced(&unfinished, contents).and_then(|()| {
            match &owner {
                Some(old) => adopt(&unfinished, old, Some(old.permissions())),
                None => adopt(&unfinished, &fs::metadata(&self.path)?, None),
            }
            // The sync may have outlasted the call.
            call.check().map_err(|_| ErrorKind::TimedOut)?;
            fs::rename(&unfinished, &file)
        });
        written.map_err(|error| {
            _ = fs::remove_file(&unfinished);
            self.failed(&error)
        })
    }

    /// Removes the file of a session, if there is one.
    ///
    /// # Errors
    /// It cannot be removed.
    pub fn remove(&self, id: &[u8]) -> Result<(), StoreError> {
        self.file(id).map_or(Ok(()), |file| self.remove_file(&file))
    }

    /// The ids of all files, in order.
    ///
    /// # Errors
    /// The directory cannot be read.
    pub fn ids(&self) -> Result<Vec<String>, StoreError> {
        let mut ids = Vec::new();
        for entry in fs::read_dir(&self.path).map_err(|error| self.failed(&error))? {
            let name = entry.map_err(|error| self.failed(&error))?.file_name();
            let id = name.to_str().and_then(|name| name.strip_suffix(&self.extension));
            ids.extend(id.filter(|id| !id.is_empty()).map(str::to_owned));
        }
        ids.sort_unstable();
        Ok(ids)
    }

    /// Checks that files can be written and removed.
    ///
    /// # Errors
    /// They cannot.
    pub fn check(&self) -> Result<(), StoreError> {
        self.metadata()?;
        let probe = self.path.join(format!("sojourn-check{UNFINISHED}"));
        File::create(&probe).map_err(|error| self.failed(&error))?;
        // All nodes check at the same time, so another may have been quicker.
        self.remove_file(&probe)
    }

    /// It is no error if the file is not there.
    fn remove_file(&self, file: &Path) -> Result<(), StoreError> {
        match fs::remove_file(file) {
            Err(error) if !is_absence(&error) => Err(self.failed(&error)),
            _ => Ok(()),
        }
    }

    fn metadata(&self) -> Result<Metadata, StoreError> {
        fs::metadata(&self.path).map_err(|error| self.failed(&error))
    }

    fn failed(&self, error: &io::Error) -> StoreError {
        let path = self.path.display();
        match error.kind() {
            ErrorKind::NotFound | ErrorKind::NotADirectory => StoreError::Layout(format!(
                "directory {path} does not exist on this node: mount it on every node, or correct the URL"
            )),
            ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => StoreError::Layout(format!(
                "this node cannot read and write {path}: give the node's user read and write access"
            )),
            ErrorKind::InvalidFilename | ErrorKind::IsADirectory => {
                StoreError::Unfit("its id is not a valid file name".to_owned())
            }
            ErrorKind::StorageFull
            | ErrorKind::QuotaExceeded
            | ErrorKind::StaleNetworkFileHandle
            | ErrorKind::TimedOut => StoreError::Away(format!("{path}: {}", error.kind())),
            other => StoreError::Failed(format!("{path}: {other}")),
        }
    }
}

/// Whether an error says that there is no such file. A name that is too long has none.
fn is_absence(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename)
}

fn write_synced(path: &Path, contents: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.write_all(contents.as_bytes())?;
    file.sync_all()
}

/// Gives a file to the owner of another. If this process may not do that, the file stays readable for whoever the system's
/// defaults allow, as the library leaves it.
fn adopt(path: &Path, like: &Metadata, permissions: Option<fs::Permissions>) {
    if chown(path, Some(like.uid()), Some(like.gid())).is_ok()
        && let Some(permissions) = permissions
    {
        _ = fs::set_permissions(path, permissions);
    }
}
