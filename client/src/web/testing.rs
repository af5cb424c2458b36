//! Sessions that tests make, to call a handler without a router or to send a router the cookie of a user who is logged in.

use super::{Session, SessionError, SojournLayer, farewell::FORMS, shared::Received};
use crate::{Client, clock::boot_time};

impl Session {
    /// For tests: returns a first-visit session in its own in-memory store, so that you can call a handler directly.
    ///
    /// ```
    /// use sojourn_client::web::{Session, SessionError};
    ///
    /// async fn count(session: Session) -> Result<u32, SessionError> {
    ///     session.update("visits", |visits: &mut u32| { *visits += 1; *visits }).await
    /// }
    ///
    /// # #[tokio::main] async fn main() -> Result<(), SessionError> {
    /// let session = Session::in_memory();
    /// assert_eq!(count(session.clone()).await?, 1);
    /// assert_eq!(count(session.next_request().await?).await?, 2);
    /// # Ok(())
    /// # }
    /// ```
    #[inline]
    pub fn in_memory() -> Self {
        SojournLayer::new(Client::in_memory()).first_visit()
    }

    /// For tests: finishes this request as sending a response would, and returns the session of the browser's next
    /// request.
    ///
    /// # Errors
    /// Fails if the changes cannot be saved.
    pub async fn next_request(&self) -> Result<Self, SessionError> {
        let (shared, request) = (&self.shared, self.saved_for_test().await?);
        Ok(Self::of(shared.client.clone(), shared.options.clone(), request))
    }

    /// For tests: saves pending changes and returns the `Cookie` header of the browser's next request.
    ///
    /// # Errors
    /// Fails if the changes cannot be saved.
    pub async fn cookie(&self) -> Result<String, SessionError> {
        let Received { id, forms_secret, .. } = self.saved_for_test().await?;
        let values = [("", id.as_ref().and_then(|id| id.expose_text())), (FORMS, forms_secret.as_deref())];
        let style = &self.shared.options.cookie;
        let pairs: Vec<_> =
            values.iter().filter_map(|(name, value)| Some(format!("{}={}", style.name(name), (*value)?))).collect();
        Ok(pairs.join("; "))
    }

    /// What the next request says.
    async fn saved_for_test(&self) -> Result<Received, SessionError> {
        self.save().await?;
        let state = self.shared.read().await?;
        let id = state.live.as_ref().map(|live| live.id.clone());
        let forms_secret = state.forms_secret.clone().or_else(|| self.shared.request.forms_secret.clone());
        Ok(Received { at: boot_time(), id, forms_secret, ..Received::default() })
    }
}
