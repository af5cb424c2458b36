//! Looks up the values of keys, and reads them.

use super::{
    errors::{ConfigError, Faults},
    forms,
    keys::{self, KEYS},
};
use std::collections::BTreeMap;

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
            let value = if key.is_secret() { format!("{} letters", value.len()) } else { value.clone() };
            Some(ConfigError::BadValue { key: key.name, value, mend })
        };
        KEYS.iter().filter_map(fault).collect()
    }

    pub(super) fn given(&self, key: &str) -> Option<&String> {
        self.0.iter().find_map(|texts| texts.get(key))
    }

    pub(super) fn text(&self, key: &'static str) -> Option<String> {
        let default = || keys::find(key).and_then(|known| known.default.map(str::to_owned));
        self.given(key).cloned().or_else(default)
    }

    /// Reads a value in a way that accepts what the key's form accepts.
    pub(super) fn read<T>(&self, key: &'static str, read: impl FnOnce(&str) -> Option<T>) -> Result<T, ConfigError> {
        let value = self.text(key).unwrap_or_default();
        let mend = || keys::find(key).map(|known| format!("use {}", known.form)).unwrap_or_default();
        read(&value).ok_or_else(|| ConfigError::BadValue { key, value, mend: mend() })
    }

    /// The same for a value that may be missing.
    pub(super) fn optional<T>(
        &self,
        key: &'static str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, ConfigError> {
        self.text(key).map(|_| self.read(key, read)).transpose()
    }

    /// Parses a value whose error type explains what to use instead.
    pub(super) fn understood<T: std::str::FromStr<Err: std::fmt::Display>>(
        &self,
        key: &'static str,
    ) -> Result<Option<T>, ConfigError> {
        let Some(value) = self.text(key) else { return Ok(None) };
        let refused = |error: T::Err| ConfigError::BadValue { key, value: value.clone(), mend: error.to_string() };
        value.parse().map(Some).map_err(refused)
    }

    pub(super) fn number<T: std::str::FromStr>(&self, key: &'static str) -> Result<T, ConfigError> {
        self.read(key, forms::number)
    }

    pub(super) fn flag(&self, key: &'static str) -> Result<bool, ConfigError> {
        self.read(key, forms::switch)
    }

    pub(super) fn is_given(&self, key: &str) -> bool {
        self.given(key).is_some()
    }
}
