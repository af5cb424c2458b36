//! Looks up the values of keys, and reads them.

use super::{
    errors::{Fault, Faults},
    forms,
    keys::{self, KEYS},
};
use std::{collections::BTreeMap, fmt::Display, str::FromStr};

/// Raw values by key.
pub type Texts = BTreeMap<String, String>;

/// Looks up values in several sources, the first of which has precedence, and then in the defaults.
pub(super) struct Source<'a>(pub &'a [&'a Texts]);

impl Source<'_> {
    /// What is wrong with the given values by themselves.
    pub(super) fn faults(&self) -> Faults {
        let fault = |key: &keys::Key| {
            let value = self.given(key.name)?;
            let mend = key.form.check(value).err()?;
            let value = if key.is_secret() { format!("{} characters", value.len()) } else { value.clone() };
            Some(Fault::bad_value(key.name, &value, &mend))
        };
        Faults(KEYS.iter().filter_map(fault).collect())
    }

    pub(super) fn given(&self, key: &str) -> Option<&String> {
        self.0.iter().find_map(|texts| texts.get(key))
    }

    pub(super) fn text(&self, key: &'static str) -> Option<String> {
        let default = || keys::find(key).and_then(|known| known.default.map(str::to_owned));
        self.given(key).cloned().or_else(default)
    }

    /// Reads a value that its form has accepted, if there is one.
    pub(super) fn read<T>(&self, key: &'static str, read: impl FnOnce(&str) -> Option<T>) -> Option<T> {
        read(&self.text(key)?)
    }

    /// Parses a value whose error type explains what to use instead.
    pub(super) fn understood<T: FromStr<Err: Display>>(&self, key: &'static str) -> Result<Option<T>, Fault> {
        let Some(value) = self.text(key) else { return Ok(None) };
        value.parse().map(Some).map_err(|error: T::Err| Fault::bad_value(key, &value, &error.to_string()))
    }

    pub(super) fn number<T: FromStr + Default>(&self, key: &'static str) -> T {
        self.read(key, forms::number).unwrap_or_default()
    }

    pub(super) fn flag(&self, key: &'static str) -> bool {
        self.read(key, forms::switch).unwrap_or_default()
    }

    /// In ms.
    pub(super) fn duration(&self, key: &'static str) -> u64 {
        self.read(key, forms::duration).unwrap_or_default()
    }

    pub(super) fn is_given(&self, key: &str) -> bool {
        self.given(key).is_some()
    }
}
