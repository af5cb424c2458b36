//! The client: one method a call.

use crate::{
    Builder, Call, Created, Error, Filter, Listing, Login, MemoryStore, NewSession, Patch, Put, Read, Revoked,
    RevokedEverywhere, Session, SessionId, Total, Written,
    calls::{Ask, plain},
    clock::NodeClock,
    error::Meaning,
    near::{Cache, Near, Writing},
    nodes::Nodes,
    requests::Requests,
    token::{Token, Tokens},
    watch::Changes,
    write::check_size,
};
use bytes::Bytes;
use sojourn_core::{Slot, ids::SLOTS};
use sojourn_proto::sessions::v1;
use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};
use tonic::metadata::AsciiMetadataValue;

/// A connection to a Sojourn cluster. Cloning is cheap, and clones share connections.
///
/// The client discovers all nodes in all regions from any one node. Calls go to the nearest region, fail over to the
/// next while that region is unavailable, and fail back when it recovers.
///
/// Timestamps are milliseconds since the Unix epoch on the nodes' clocks. Sizes are in bytes.
///
/// # Consistency
///
/// A successful write is on disk on a quorum of replicas in one region. A write that fails with [`Error::Unavailable`]
/// may or may not have been applied. Retries are idempotent.
///
/// Reads are linearizable by default. With `bounded` or `local` consistency, those in other regions may be up to a second
/// stale ([`Session::age_ms`]), but each client gets monotonic reads and reads its own writes. If a user's requests can
/// reach several clients, store [`Client::token`] in a cookie and pass it to [`Client::resume`].
///
/// A region failover can lose recent saves, unless the namespace uses `ack = geo`. `docs/guarantees.md` in the Sojourn
/// repository says what each failure can lose.
///
/// # Example
///
/// ```no_run
/// # use sojourn_client::{Client, Error, Filter, NewSession, Patch, Put};
/// # async fn example(client: Client) -> Result<(), Error> {
/// let id = client.create(NewSession::new().user("user-7").field("cart", "3 apples")).await?.id;
/// client.patch(&id, Patch::new().set("theme", "dark")).await?;
/// let cart = client.get_fields(&id, ["cart"]).await?;
/// client.put(&id, Put::new().field("cart", "nothing")).await?;
/// client.touch(&id).await?;
/// let devices = client.list(Filter::all().user("user-7")).collect().await?;
/// let total = client.count(Filter::all()).await?;
/// client.destroy(&id).await?;
/// client.revoke("user-7").await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<Inner>,
    /// The address of the end user that this client acts for. It decides the home region of new sessions.
    pub(crate) end_user: Option<AsciiMetadataValue>,
    /// How old a copy may be that answers a read, if the application allows more than the nodes do.
    pub(crate) stale: Option<Duration>,
    /// Regions that are asked after all others.
    pub(crate) asked_last: Vec<String>,
    pub(crate) near: Option<Arc<Near>>,
}

pub(crate) struct Inner {
    pub nodes: Nodes,
    pub options: Builder,
    pub requests: Requests,
    pub clock: NodeClock,
    pub tokens: Tokens,
}

impl Client {
    /// Connects to the `default` namespace through one or more node addresses (`host:port`). One running node is
    /// enough, because the client discovers the others.
    ///
    /// # Errors
    /// [`Error::Refused`] immediately if an address is invalid. Also fails if no node responds within 10 s.
    pub async fn connect<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Result<Self, Error> {
        Self::builder(addresses).connect().await
    }

    /// Creates a client on a new [`MemoryStore`], for tests without a server.
    #[inline]
    pub fn in_memory() -> Self {
        MemoryStore::new().client()
    }

    /// Returns a [`Builder`] for connecting with non-default options.
    pub fn builder<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Builder {
        Builder::new(addresses.into_iter().map(Into::into).collect())
    }

    /// Returns a client that chooses the home region of new sessions by the end user's IP `address`. It shares this
    /// client's connections.
    #[must_use]
    pub fn on_behalf_of(&self, address: IpAddr) -> Self {
        // Parsing cannot fail: an address is printable ASCII.
        Self { end_user: address.to_string().parse().ok(), ..self.clone() }
    }

    /// Returns a client with the given read consistency. Stale reads keep working while a session's home region is
    /// failing over. The new client shares everything else with this one.
    ///
    /// ```no_run
    /// # async fn example(client: sojourn_client::Client) {
    /// use sojourn_client::Read;
    /// use std::time::Duration;
    ///
    /// let client = client.reads(Read::Stale { max_age: Duration::from_secs(60) });
    /// # }
    /// ```
    #[must_use]
    pub fn reads(&self, read: Read) -> Self {
        let stale = match read {
            Read::Fresh => None,
            Read::Stale { max_age } => Some(max_age),
        };
        Self { stale, ..self.clone() }
    }

    /// Returns the region that currently receives calls, or `None` until a node has reported its region.
    pub fn region(&self) -> Option<String> {
        self.nodes().region()
    }

    /// Creates a session. If the region fails during the call, the retry in the next region may leave a duplicate.
    /// Nobody learns the duplicate's id, and it expires.
    ///
    /// # Errors
    /// [`Error::Exists`] if a client-supplied id is in use, [`Error::TooLarge`], [`Error::Revoked`].
    pub async fn create(&self, mut session: NewSession) -> Result<Created, Error> {
        self.prepare(&mut session.fields)?;
        let ticket = self.inner.requests.begin();
        let slot = match &session.id {
            Some(id) => id.slot(),
            None => Slot::new(rand::random_range(0..SLOTS)).unwrap_or_default(),
        };
        let message = |now_ms| session.clone().into_wire(ticket.id, now_ms, slot.number());
        let mut answer = self.write(&ticket, slot, message(self.now_ms())).await;
        if let Err((_, Meaning::ClockIs(now_ms))) = answer {
            // This client's estimate of the node's clock is off, because the machine slept or a clock was set.
            // Nothing was created, so the call is repeated with the node's time.
            self.inner.clock.set(now_ms);
            answer = self.write(&ticket, slot, message(now_ms)).await;
        }
        let answer = answer.map_err(plain)?;
        self.inner.tokens.hear(&SessionId::from_wire(&answer.id), &answer.token);
        Ok(answer.into())
    }

    /// Returns the consistency token for the latest state of the session that this client has seen, to store in a
    /// cookie. Returns `None` if the client has not seen the session recently.
    pub fn token(&self, id: &SessionId) -> Option<Token> {
        self.inner.tokens.get(id)
    }

    /// Adopts a consistency token from another client, so that later reads of the session return nothing older.
    pub fn resume(&self, id: &SessionId, seen: Token) {
        self.inner.tokens.see(id, seen);
    }

    /// Reads a session with all its fields. Returns `None` if it does not exist or has expired.
    ///
    /// # Errors
    /// [`Error::ForgedId`] if the id looks minted (server-generated) but was not issued for this namespace.
    pub async fn get(&self, id: &SessionId) -> Result<Option<Session>, Error> {
        let Some(cache) = self.near_cache() else { return Ok(self.read(id, None).await?.0) };
        if let Some(session) = cache.get(id, self.token(id), self.now_ms()) {
            self.observe(&Call { name: "get", time: Duration::ZERO, tries: 0, error: None });
            return Ok(Some(session));
        }
        let reading = cache.reading(id);
        let (session, shows) = self.read(id, None).await?;
        if let (Some(session), Some(shows)) = (&session, shows) {
            reading.keep(session, shows);
        }
        Ok(session)
    }

    /// Reads only the named fields of a session.
    ///
    /// # Errors
    /// As [`Client::get`].
    pub async fn get_fields<N: AsRef<[u8]>>(
        &self,
        id: &SessionId,
        names: impl IntoIterator<Item = N>,
    ) -> Result<Option<Session>, Error> {
        let names = names.into_iter().map(|name| Bytes::copy_from_slice(name.as_ref())).collect();
        Ok(self.read(id, Some(names)).await?.0)
    }

    /// Replaces all fields of a session. Never creates a session.
    ///
    /// # Errors
    /// [`Error::Gone`], [`Error::Conflict`], [`Error::TooLarge`].
    pub async fn put(&self, id: &SessionId, mut fields: Put) -> Result<Written, Error> {
        self.prepare(&mut fields.0.set)?;
        let _writing = self.writing(id);
        let answer = self.write_to(id, |request| fields.into_wire(request, id)).await?;
        Ok(self.written(id, answer))
    }

    /// Sets and removes some fields of a session. Never creates a session.
    ///
    /// # Errors
    /// As [`Client::put`].
    pub async fn patch(&self, id: &SessionId, mut fields: Patch) -> Result<Written, Error> {
        // Before the values are sealed.
        let patching = self.near_cache().map(|cache| cache.patching(id, &fields));
        self.prepare(&mut fields.set)?;
        let answer = self.write_to(id, |request| fields.into_wire(request, id)).await?;
        if let Some(patching) = patching {
            patching.end(&answer, self.now_ms());
        }
        Ok(self.written(id, answer))
    }

    /// Seals the values of a write, if this client does that, and refuses what no message can carry.
    pub(crate) fn prepare(&self, fields: &mut BTreeMap<Bytes, Bytes>) -> Result<(), Error> {
        if let Some(seal) = &self.inner.options.seal {
            seal.seal(fields)?;
        }
        check_size(fields)
    }

    fn written(&self, id: &SessionId, answer: v1::WriteResponse) -> Written {
        self.inner.tokens.hear(id, &answer.token);
        answer.into()
    }

    /// Resets a session's idle timeout. The absolute deadline does not change.
    ///
    /// # Errors
    /// [`Error::Gone`].
    pub async fn touch(&self, id: &SessionId) -> Result<Written, Error> {
        let _writing = self.writing(id);
        let answer = self.write_to(id, |request| v1::TouchRequest { request: Some(request), id: id.to_wire() }).await?;
        Ok(self.written(id, answer))
    }

    /// Gives a session a new minted id and invalidates the old one. Do this at every login to prevent session fixation.
    /// [`Client::log_in`] does it atomically with the rest of a login.
    ///
    /// # Errors
    /// [`Error::Gone`].
    pub async fn rename(&self, id: &SessionId) -> Result<Created, Error> {
        self.renamed(id, Bytes::new()).await
    }

    /// Gives a session a new client-supplied id. It must hash to the same slot as the old id, for example through a
    /// common `{tag}`.
    ///
    /// # Errors
    /// [`Error::Gone`], [`Error::Exists`], and [`crate::Reason::CrossSlot`].
    pub async fn rename_to(&self, id: &SessionId, new_id: &SessionId) -> Result<Created, Error> {
        self.renamed(id, new_id.to_wire()).await
    }

    /// Begins a login. Call it before checking the password: creating or logging in to a session with the returned
    /// [`Login`] fails if the user is revoked in between.
    ///
    /// # Errors
    /// Only the errors common to all calls.
    pub async fn begin_login(&self, user: impl AsRef<[u8]>) -> Result<Login, Error> {
        let user = Bytes::copy_from_slice(user.as_ref());
        Ok(Login { revocation_epoch: self.read_user(&user).await?.revocation_epoch, user })
    }

    /// Logs a user in to a visitor's session. Atomically assigns a new minted id and applies `changes`, which set the
    /// user.
    ///
    /// ```no_run
    /// # use sojourn_client::{Client, Error, Patch, SessionId};
    /// # async fn example(client: Client, visitor: SessionId) -> Result<(), Error> {
    /// let login = client.begin_login("user-7").await?;
    /// // Check the password here.
    /// let session = client.log_in(&visitor, Patch::new().set("theme", "dark").owner(login.into())).await?;
    /// // `session.id` belongs into the cookie.
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// A region that still uses the data format of an earlier release needs two steps. If the second step fails, the
    /// visitor must start a new session, and [`Patch::if_version`] detects only changes between the two steps.
    ///
    /// # Errors
    /// [`Error::Gone`], [`Error::Revoked`], and the errors of [`Client::patch`].
    pub async fn log_in(&self, id: &SessionId, changes: Patch) -> Result<Created, Error> {
        let (created, changed) = self.renamed_with(id, changes.clone()).await?;
        if !changed {
            let Written { version, deadline_ms } = self.patch(&created.id, changes.after(created.version)).await?;
            return Ok(Created { version, deadline_ms, ..created });
        }
        Ok(created)
    }

    /// Deletes a session. Returns whether it existed.
    ///
    /// # Errors
    /// Only the errors common to all calls.
    pub async fn destroy(&self, id: &SessionId) -> Result<bool, Error> {
        let _writing = self.writing(id);
        let message = |request| v1::DestroyRequest { request: Some(request), id: id.to_wire() };
        let answer = self.write_to(id, message).await?;
        self.inner.tokens.hear(id, &answer.token);
        self.inner.tokens.end(id);
        Ok(answer.destroyed)
    }

    /// Logs a user out everywhere: deletes the user's sessions in all reachable regions and rejects logins that began
    /// earlier. Unreachable regions apply the revocation when they reconnect; [`Client::revoke_everywhere`] lists them.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if a shard of the region did not acknowledge before the deadline. Call it again.
    pub async fn revoke(&self, user: impl AsRef<[u8]>) -> Result<Revoked, Error> {
        Ok(self.revoke_everywhere(user, Duration::from_secs(2)).await?.revoked)
    }

    /// Like [`Client::revoke`], but waits up to `wait` for unreachable regions and reports the result per region. The
    /// wait is capped at one minute and by the client's deadline.
    ///
    /// # Errors
    /// As [`Client::revoke`].
    pub async fn revoke_everywhere(&self, user: impl AsRef<[u8]>, wait: Duration) -> Result<RevokedEverywhere, Error> {
        let wait_ms = Some(u32::try_from(wait.as_millis()).unwrap_or(u32::MAX).min(60_000));
        let user = Bytes::copy_from_slice(user.as_ref());
        let answer = self.end_many(v1::RevokeRequest { user: user.clone(), wait_ms }).await?;
        #[cfg(feature = "axum")]
        crate::revocations::note(user, answer.revocation_epoch);
        Ok(answer.into())
    }

    /// Lists the sessions that match a filter, page by page and without their fields.
    pub fn list(&self, filter: Filter) -> Listing {
        Listing::new(self.clone(), filter)
    }

    /// Counts the sessions that match a filter.
    ///
    /// # Errors
    /// Only the errors common to all calls.
    pub async fn count(&self, filter: Filter) -> Result<Total, Error> {
        Ok(self.call_everywhere(v1::CountRequest { filter: Some(filter.into()) }).await?.into())
    }

    /// Deletes all sessions of the namespace and returns their number. It can miss the sessions of a region that is
    /// failing over.
    ///
    /// # Errors
    /// Only the errors common to all calls. Some sessions may already have been deleted.
    pub async fn clear(&self) -> Result<u64, Error> {
        Ok(self.end_many(v1::ClearRequest {}).await?.destroyed)
    }

    /// Makes a call that ends sessions under ids that it does not tell.
    pub(crate) async fn end_many<Q: Ask>(&self, message: Q) -> Result<Q::Answer, Error> {
        let ended = self.call_everywhere(message).await;
        if let Some(cache) = self.near_cache() {
            cache.forget_all();
        }
        ended
    }

    /// Subscribes to changes of all sessions in the namespace.
    pub fn watch(&self) -> Changes {
        Changes::new(self.clone(), Vec::new())
    }

    /// Subscribes to changes of up to 1000 specific sessions.
    pub fn watch_only<'a>(&self, ids: impl IntoIterator<Item = &'a SessionId>) -> Changes {
        Changes::new(self.clone(), ids.into_iter().map(SessionId::to_wire).collect())
    }

    pub(crate) fn near_cache(&self) -> Option<&Cache> {
        self.near.as_deref().map(|near| &*near.cache)
    }

    /// Has the near cache forget a session, now and when what is returned is dropped.
    pub(crate) fn writing<'a>(&'a self, id: &'a SessionId) -> Option<Writing<'a>> {
        self.near_cache().map(|cache| cache.writing(id))
    }

    /// The nodes' time as this client knows it, in ms since the Unix epoch.
    pub(crate) fn now_ms(&self) -> u64 {
        self.inner.options.memory.as_ref().map_or_else(|| self.inner.clock.now_ms(), |store| store.now_ms())
    }

    pub(crate) fn nodes(&self) -> &Nodes {
        &self.inner.nodes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::clock::tests::SLEPT;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_machine_that_wakes_up_does_not_send_its_old_writes_again() {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("its address").to_string();
        let client = Client::builder([&address]).deadline(Duration::from_secs(3_600)).client(vec![address]);
        // The node goes away twice; after the second time the machine sleeps, for less than the deadline of calls.
        let node = async {
            for slept in [Duration::ZERO, Duration::from_secs(600)] {
                drop(listener.accept().await.expect("a connection"));
                SLEPT.set(slept);
            }
            std::future::pending::<()>().await;
        };
        let id = SessionId::new(b"s");
        tokio::select! {
            destroyed = client.destroy(&id) => {
                assert!(matches!(destroyed, Err(Error::Unavailable { tries: 2, .. })), "{destroyed:?}");
            }
            () = node => {}
        }
    }
}
