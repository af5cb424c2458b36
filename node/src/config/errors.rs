//! What can be wrong with a configuration, where, and what to do about it.

use std::fmt;

/// Something that is wrong with a configuration, with what to do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// A line of the file, a variable or a flag: `node.toml:7`, `SOJOURN_JOIN` or `--join`.
    pub(super) place: Option<String>,
    /// The key whose value is wrong, by which the place is found.
    pub(super) key: Option<&'static str>,
    said: String,
}

impl Fault {
    /// Of the file itself, at a line if there is one.
    pub(super) fn of_file(place: Option<String>, said: String) -> Self {
        Self { place, key: None, said }
    }

    pub(super) fn of_key(key: &'static str, said: String) -> Self {
        Self { place: None, key: Some(key), said }
    }

    pub(super) fn bad_value(key: &'static str, value: &str, mend: &str) -> Self {
        Self::of_key(key, format!("`{key}` is {value:?}; {mend}"))
    }

    /// Of a value that others need.
    pub(super) fn missing(key: &'static str, mend: &str) -> Self {
        Self::of_key(key, format!("`{key}` is missing; {mend}"))
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(place) = &self.place {
            write!(f, "{place}: ")?;
        }
        f.write_str(&self.said)
    }
}

/// Everything that was found wrong with a configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults(pub Vec<Fault>);

impl Faults {
    /// Takes a result apart: what is missing for an error is a default, with which the search for others goes on.
    pub(super) fn take<T: Default>(&mut self, result: Result<T, Fault>) -> T {
        result.unwrap_or_else(|fault| {
            self.0.push(fault);
            T::default()
        })
    }

    /// The value, if nothing is wrong.
    ///
    /// # Errors
    /// These.
    pub(super) fn or<T>(self, value: T) -> Result<T, Self> {
        if self.0.is_empty() { Ok(value) } else { Err(self) }
    }
}

impl From<Fault> for Faults {
    fn from(fault: Fault) -> Self {
        Self(vec![fault])
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let [one] = &self.0[..] {
            return write!(f, "{one}");
        }
        write!(f, "the configuration has {} errors:", self.0.len())?;
        self.0.iter().try_for_each(|fault| write!(f, "\n  {fault}"))
    }
}

impl std::error::Error for Faults {}
