//! The raw configuration: values as text by key, from flags, the environment and a file.

use super::{
    NodeConfig,
    errors::{Fault, Faults},
    file::ConfigFile,
    keys::{KEYS, environment_name, flag_name},
    source::{Source, Texts},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Reads the values of environment variables such as `SOJOURN_LISTEN_RESP`.
pub fn read_environment(variables: impl Iterator<Item = (String, String)>) -> Texts {
    let names: BTreeMap<String, &str> = KEYS.iter().map(|key| (environment_name(key.name), key.name)).collect();
    variables.filter_map(|(name, value)| Some(((*names.get(&name)?).to_owned(), value))).collect()
}

/// All that configures a node, with where each value is from.
#[derive(Clone, Debug, Default)]
pub struct Given {
    flags: Texts,
    environment: Texts,
    file: ConfigFile,
    path: Option<PathBuf>,
}

impl Given {
    /// Adds the environment of this process to the flags, and the file if there is one.
    ///
    /// # Errors
    /// The file cannot be read, or it is not in TOML.
    pub fn read(flags: Texts, file: Option<&Path>) -> Result<Self, Faults> {
        // Variables of others may hold anything.
        let variables = std::env::vars_os();
        let variables =
            variables.filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)));
        let (environment, path) = (read_environment(variables), file.map(Path::to_path_buf));
        Self { flags, environment, path, ..Self::default() }.again()
    }

    /// The same with what the file says now.
    ///
    /// # Errors
    /// As [`Given::read`].
    pub fn again(&self) -> Result<Self, Faults> {
        let file = self.path().map(ConfigFile::read).transpose()?.unwrap_or_default();
        Ok(Self { file, ..self.clone() })
    }

    /// Where the file is, if there is one.
    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// The configuration of the node.
    ///
    /// # Errors
    /// All that is wrong with keys and values by themselves, or else with how they fit together.
    pub fn node(&self) -> Result<NodeConfig, Faults> {
        let sources = self.sources();
        let mut faults = self.file.faults.clone();
        faults.extend(self.placed(Source(&sources).faults()));
        // By their lines: shorter numbers come first.
        faults.sort_by_key(|fault| (fault.place.as_ref().map(String::len), fault.place.clone()));
        Faults(faults).or(())?;
        NodeConfig::from_texts(&sources).map_err(|faults| Faults(self.placed(faults)))
    }

    /// The values of flags, the environment and the file. Earlier ones override later ones.
    pub fn sources(&self) -> [&Texts; 3] {
        [&self.flags, &self.environment, &self.file.texts]
    }

    /// Where the value of a key is from: `--listen-resp`, `SOJOURN_LISTEN_RESP` or `node.toml:7`. `None` if it is not given.
    pub fn place(&self, key: &str) -> Option<String> {
        if self.flags.contains_key(key) {
            return Some(format!("--{}", flag_name(key)));
        }
        if self.environment.contains_key(key) {
            return Some(environment_name(key));
        }
        self.file.place(key).cloned()
    }

    fn placed(&self, Faults(mut faults): Faults) -> Vec<Fault> {
        faults.iter_mut().for_each(|fault| fault.place = fault.key.and_then(|key| self.place(key)));
        faults
    }
}

impl From<Texts> for Given {
    /// Values as if they came from flags.
    fn from(flags: Texts) -> Self {
        Self { flags, ..Self::default() }
    }
}
