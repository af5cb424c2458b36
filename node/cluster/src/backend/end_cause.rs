//! Why a session has ended.

/// The causes that can be told apart for certain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndCause {
    /// Its idle or its absolute deadline has passed.
    Expired,
    /// It got another id.
    Renamed,
    /// Its user was revoked. Only the nodes that applied the revocation to it remember that.
    Revoked,
    /// Any other deletion, such as a logout or the session limit.
    Deleted,
}

impl EndCause {
    /// Its name in replies.
    pub fn name(self) -> &'static str {
        match self {
            Self::Expired => "expired",
            Self::Renamed => "renamed",
            Self::Revoked => "revoked",
            Self::Deleted => "deleted",
        }
    }
}
