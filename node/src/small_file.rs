//! Reads configuration, certificate, key and secret files. A wrong path must not make the process read gigabytes.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

const BYTES_MAX: u64 = 1 << 20;

/// The contents of a file or pipe.
///
/// # Errors
/// It cannot be read, or is larger than 1 MiB.
pub fn read(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > BYTES_MAX {
        return Err(io::Error::new(
            io::ErrorKind::FileTooLarge,
            "it is larger than the limit of 1 MiB; check the path",
        ));
    }
    Ok(bytes)
}

/// The same as text.
///
/// # Errors
/// Also if it is not UTF-8.
pub fn read_text(path: &Path) -> io::Result<String> {
    String::from_utf8(read(path)?).map_err(|_| io::Error::new(io::ErrorKind::InvalidData, "it is not UTF-8 text"))
}
