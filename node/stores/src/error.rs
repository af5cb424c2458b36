//! Why a store could not do what it was asked. No text contains a password or any part of a session.

/// The error of a store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// It does not answer in time, or cannot do its work at present. Worth trying again.
    #[error("the old store is not available: {0}")]
    Away(String),
    /// It refuses this user or password.
    #[error("the old store rejected the credentials: {0}")]
    Credentials(String),
    /// A table, a column, an index or a right is missing. The text names it and what to do.
    #[error("the old store is not set up as expected: {0}")]
    Layout(String),
    /// A setting is missing, unknown or not understood.
    #[error("{setting}: {reason}")]
    Setting {
        /// Its name.
        setting: String,
        /// What is wrong, and what would be right.
        reason: String,
    },
    /// The store cannot hold such a session: it is too large, or its id is too long.
    #[error("the old store cannot hold the session: {0}")]
    Unfit(String),
    /// Anything else that it said.
    #[error("the old store failed: {0}")]
    Failed(String),
}

impl StoreError {
    /// Wrong or missing settings.
    pub(crate) fn setting(setting: &str, reason: impl Into<String>) -> Self {
        Self::Setting { setting: setting.to_owned(), reason: reason.into() }
    }

    /// A failure in this node, not in the store.
    pub(crate) fn internal(error: impl std::fmt::Display) -> Self {
        Self::Failed(format!("internal error: {error}"))
    }

    /// Sessions are sealed, and the settings do not name the secret.
    pub(crate) fn no_secret() -> Self {
        Self::setting(
            "secret_file",
            "the sessions are encrypted: provide the secret with --secret-file or --secret-env",
        )
    }

    /// A session could not be sealed.
    pub(crate) fn no_random() -> Self {
        Self::Failed("cannot encrypt the session: this node's random number generator failed".to_owned())
    }

    /// Whether the same call may succeed later without anybody changing anything.
    pub fn is_passing(&self) -> bool {
        matches!(self, Self::Away(_))
    }
}
