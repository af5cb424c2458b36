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

/// A connection to Sojourn. Cheap to clone; all clones share connections.
///
/// The client learns all nodes of all regions from any one. Calls go to the nearest region. While that one does not answer, or
/// cannot do what is asked, they go to the next one, and back as soon as it is well.
///
/// Timestamps are in ms since the Unix epoch by the nodes' clocks, sizes in bytes. A write that succeeded is on the
/// disks of a quorum. A write that ended in [`Error::Unavailable`] may have been applied, but never twice.
///
/// Reads are linearizable in the session's home region. Elsewhere they may be up to a second old
/// ([`Session::age_ms`]), but a client never sees an older state of a session than it has seen before, and always
/// sees its own writes. If a user's requests may reach several clients, put [`Client::token`] into the cookie and
/// pass it to [`Client::resume`].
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
    /// Connects through the addresses (`host:port`) of some nodes, in the default namespace. One is enough, as long as that
    /// node runs when the application starts: the client learns all others from it.
    ///
    /// # Errors
    /// [`Error::Refused`] at once if an address is none. No node answers within 10 s.
    pub async fn connect<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Result<Self, Error> {
        Self::builder(addresses).connect().await
    }

    /// A client of a new [`MemoryStore`], for tests without a server.
    #[inline]
    pub fn in_memory() -> Self {
        MemoryStore::new().client()
    }

    /// Starts a [`Builder`], to connect with other options than the defaults.
    pub fn builder<A: Into<String>>(addresses: impl IntoIterator<Item = A>) -> Builder {
        Builder::new(addresses.into_iter().map(Into::into).collect())
    }

    /// Returns a client that acts for an end user at `address`: sessions that it creates get the home region that
    /// suits that address. Connections are shared with this client.
    #[must_use]
    pub fn on_behalf_of(&self, address: IpAddr) -> Self {
        // Parsing cannot fail: an address is printable ASCII.
        Self { end_user: address.to_string().parse().ok(), ..self.clone() }
    }

    /// Returns a client whose reads may be answered with older states than usual, so that they go on while a session's home
    /// region is being replaced. Everything else is shared with this client.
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

    /// The name of the region to which calls go at present. `None` until a node has said which region it belongs to.
    pub fn region(&self) -> Option<String> {
        self.nodes().region()
    }

    /// Creates a session. If its region goes away meanwhile and the next one creates it, the first may have done so, too, under an id
    /// that nobody learns: that session expires.
    ///
    /// # Errors
    /// [`Error::Exists`] if the application chose the id and it is in use, [`Error::TooLarge`], [`Error::Revoked`].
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

    /// The latest state of a session that this client has seen, for the cookie. `None` if it has seen none, or too
    /// long ago.
    pub fn token(&self, id: &SessionId) -> Option<Token> {
        self.inner.tokens.get(id)
    }

    /// Takes over what another client has seen of a session: reads do not return an older state from now on.
    pub fn resume(&self, id: &SessionId, seen: Token) {
        self.inner.tokens.see(id, seen);
    }

    /// Reads a session with all its fields. Returns `None` if there is no live session under this id.
    ///
    /// # Errors
    /// [`Error::ForgedId`] for ids that look minted but were not minted for this namespace.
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

    /// Reads only these fields of a session.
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

    /// Restarts a session's idle timeout. The absolute deadline stays.
    ///
    /// # Errors
    /// [`Error::Gone`].
    pub async fn touch(&self, id: &SessionId) -> Result<Written, Error> {
        let _writing = self.writing(id);
        let answer = self.write_to(id, |request| v1::TouchRequest { request: Some(request), id: id.to_wire() }).await?;
        Ok(self.written(id, answer))
    }

    /// Gives a session a new minted id; the old id stops working at once. Do this at every login: an id that an
    /// attacker planted before the login is then worthless. [`Client::log_in`] does it together with all else.
    ///
    /// # Errors
    /// [`Error::Gone`].
    pub async fn rename(&self, id: &SessionId) -> Result<Created, Error> {
        self.renamed(id, Bytes::new()).await
    }

    /// Gives a session a new id that the application chose. It must hash to the slot of the old one, for example by
    /// the same `{tag}`.
    ///
    /// # Errors
    /// [`Error::Gone`], [`Error::Exists`], and [`crate::Reason::CrossSlot`].
    pub async fn rename_to(&self, id: &SessionId, new_id: &SessionId) -> Result<Created, Error> {
        self.renamed(id, new_id.to_wire()).await
    }

    /// Begins a login; call it before checking the password. A session that is created or logged into with the returned
    /// [`Login`] is refused if the user's sessions are revoked in between.
    ///
    /// # Errors
    /// Only those that every call can return.
    pub async fn begin_login(&self, user: impl AsRef<[u8]>) -> Result<Login, Error> {
        let user = Bytes::copy_from_slice(user.as_ref());
        Ok(Login { revocation_epoch: self.read_user(&user).await?.revocation_epoch, user })
    }

    /// Logs a user into a visitor's session: gives it a new minted id and applies `changes`, which name the user, in one step. If
    /// anything is refused, nothing changes.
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
    /// Regions that still write for nodes of an earlier version need two steps. If the second one fails there, the visitor has
    /// to begin a new session, and [`Patch::if_version`] is about changes between the steps only.
    ///
    /// # Errors
    /// [`Error::Gone`], [`Error::Revoked`], and those of [`Client::patch`].
    pub async fn log_in(&self, id: &SessionId, changes: Patch) -> Result<Created, Error> {
        let (created, changed) = self.renamed_with(id, changes.clone()).await?;
        if !changed {
            let Written { version, deadline_ms } = self.patch(&created.id, changes.after(created.version)).await?;
            return Ok(Created { version, deadline_ms, ..created });
        }
        Ok(created)
    }

    /// Destroys a session for good. Returns whether it was live.
    ///
    /// # Errors
    /// Only those that every call can return.
    pub async fn destroy(&self, id: &SessionId) -> Result<bool, Error> {
        let _writing = self.writing(id);
        let message = |request| v1::DestroyRequest { request: Some(request), id: id.to_wire() };
        let answer = self.write_to(id, message).await?;
        self.inner.tokens.hear(id, &answer.token);
        self.inner.tokens.end(id);
        Ok(answer.destroyed)
    }

    /// Ends all sessions of a user in all regions that answer, and refuses those of logins that began earlier. Regions
    /// that do not answer do the same as soon as they can be reached: [`Client::revoke_everywhere`] says which those are.
    ///
    /// # Errors
    /// [`Error::Unavailable`] if not every shard of the region has acknowledged before the deadline: call it again.
    pub async fn revoke(&self, user: impl AsRef<[u8]>) -> Result<Revoked, Error> {
        Ok(self.revoke_everywhere(user, Duration::from_secs(2)).await?.revoked)
    }

    /// The same, and waits up to `wait` for regions that do not answer, at most a minute and within the client's deadline.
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

    /// Lists the sessions that pass a filter, without their fields, page by page.
    pub fn list(&self, filter: Filter) -> Listing {
        Listing::new(self.clone(), filter)
    }

    /// Counts the sessions that pass a filter.
    ///
    /// # Errors
    /// Only those that every call can return.
    pub async fn count(&self, filter: Filter) -> Result<Total, Error> {
        Ok(self.call_everywhere(v1::CountRequest { filter: Some(filter.into()) }).await?.into())
    }

    /// Destroys all sessions of the namespace. Returns how many there were.
    ///
    /// # Errors
    /// Only those that every call can return; some sessions may have been destroyed by then.
    pub async fn clear(&self) -> Result<u64, Error> {
        Ok(self.end_many(v1::ClearRequest {}).await?.destroyed)
    }

    /// Makes a call that ends sessions under ids that it does not tell.
    async fn end_many<Q: Ask>(&self, message: Q) -> Result<Q::Answer, Error> {
        let ended = self.call_everywhere(message).await;
        if let Some(cache) = self.near_cache() {
            cache.forget_all();
        }
        ended
    }

    /// Watches all sessions of the namespace from now on.
    pub fn watch(&self) -> Changes {
        Changes::new(self.clone(), Vec::new())
    }

    /// Watches these sessions, at most 1000.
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
