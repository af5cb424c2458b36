//! Session ids. They are bearer credentials, so they are never printed.

use bytes::Bytes;
use sojourn_core::Slot;
use std::fmt;

/// A session id. It is a bearer credential: put it in the cookie, never in a log. `Debug` hides it, and `Display` shows
/// its [handle](SessionId::handle). Use [`SessionId::expose`] or [`SessionId::expose_text`] to get the id itself.
///
/// ```
/// use sojourn_client::SessionId;
///
/// let id = SessionId::new("from-a-cookie");
/// assert_eq!(id.expose_text(), Some("from-a-cookie"));
/// assert_eq!(id.to_string(), id.handle());
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SessionId(Bytes);

impl SessionId {
    /// Wraps the bytes of an id, for example from a cookie. Validation happens on the server.
    pub fn new(bytes: impl AsRef<[u8]>) -> Self {
        Self(Bytes::copy_from_slice(bytes.as_ref()))
    }

    /// An id that came in a message. It is copied, because it would hold the whole message in memory for as long as it lives.
    pub(crate) fn from_wire(bytes: &Bytes) -> Self {
        Self::new(bytes)
    }

    pub(crate) fn to_wire(&self) -> Bytes {
        self.0.clone()
    }

    pub(crate) fn slot(&self) -> Slot {
        Slot::of(&self.0)
    }

    /// Returns a hash of the id as 32 hex digits. It grants no access, so it is safe in pages, links and logs.
    /// [`Listing::find`](crate::Listing::find) looks a session up by its handle.
    pub fn handle(&self) -> String {
        sojourn_core::logins::handle(&self.0)
    }

    /// Returns the bytes of the id.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }

    /// Returns the id as text for a cookie, or `None` for a client-supplied id that is not UTF-8. Minted
    /// (server-generated) ids consist of `A-Z a-z 0-9 - _`.
    pub fn expose_text(&self) -> Option<&str> {
        std::str::from_utf8(&self.0).ok()
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SessionId(..)")
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.handle())
    }
}

impl From<&str> for SessionId {
    fn from(text: &str) -> Self {
        Self::new(text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_id_is_never_printed() {
        let id = SessionId::from("secret");
        assert!(!format!("{id} {id:?}").contains("secret"));
        assert_eq!(
            id.to_string(),
            "0ccec4c2d004e7f25fd71006f149b4a0",
            "pages of earlier versions have it in their links"
        );
        assert_eq!((id.expose(), id.expose_text()), (b"secret".as_slice(), Some("secret")));
    }

    #[test]
    fn an_id_holds_no_message() {
        let message = Bytes::from(vec![b'a'; 8_192]);
        let id = SessionId::from_wire(&message.slice(..70));
        assert!(message.is_unique() && id.expose().len() == 70);
    }
}
