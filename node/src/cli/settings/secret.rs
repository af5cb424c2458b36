//! Passwords in the settings file: references to an environment variable or a file.

use crate::{config::decode_text, small_file};
use std::path::{Path, PathBuf};

/// Where a password is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Source {
    Env(String),
    /// Relative to the directory of the settings file.
    File(PathBuf),
}

/// A reference, and the password once it has been read. It has no `Debug`, so that it cannot end up in a message.
#[derive(Clone)]
pub struct Secret {
    pub line: usize,
    pub source: Source,
    pub value: Option<String>,
}

impl Source {
    /// The password, or why there is none.
    pub fn read(&self, directory: &Path) -> Result<String, String> {
        let (what, password) = match self {
            Self::Env(name) => {
                (format!("the environment variable {name}"), std::env::var(name).map_err(|_| "is not set".to_owned()))
            }
            Self::File(path) => {
                let path = directory.join(path);
                let text = small_file::read(&path).map_err(|error| error.to_string()).and_then(|it| decode_text(&it));
                // Editors and `echo` end the line.
                let password = text.map(|text| text.trim_end_matches('\n').to_owned());
                (format!("the file {}", path.display()), password.map_err(|why| format!("cannot be read ({why})")))
            }
        };
        let password = password.and_then(|it| if it.is_empty() { Err("is empty".to_owned()) } else { Ok(it) });
        password.map_err(|why| format!("{what} {why}; provide the password, remove the line, or pass --skip-passwords"))
    }
}
