//! Watching sessions: the stream of changes continues from another node if one fails, and reports when changes were
//! missed.

use crate::{
    Client, Error, Owner, SessionId, Version,
    error::Tried,
    near::{Cache, SIGN_OF_LIFE_EVERY},
    token::Token,
};
use bytes::Bytes;
use sojourn_proto::sessions::v1;
use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};
use tonic::Streaming;

/// How often nodes send a keep-alive unless something else is asked for, and how long a silent node is waited for.
const KEEP_ALIVE: Duration = Duration::from_secs(2);
const SILENCE_MAX: Duration = Duration::from_secs(6);

/// The pause before watching again after the watch has failed, and after a node has refused it: checking a password takes nodes time.
const WATCH_AGAIN_AFTER: Duration = Duration::from_millis(100);
const REFUSED_PAUSE: Duration = Duration::from_secs(5);

/// An event in a change stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The watch is active and reports every change from now on. Read your initial state now; reading it earlier could
    /// miss changes.
    Started,
    /// A session changed. Changes of one session arrive in order, each exactly once unless the watch lagged.
    Changed(Change),
    /// Changes were missed because the application or the connection was too slow. Read your state again.
    Lagged,
}

/// A change to a session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The session's id.
    pub id: SessionId,
    /// What happened.
    pub kind: ChangeKind,
    /// The session's version after the change.
    pub version: Version,
    /// When the session expires, or when it was deleted or expired, in ms since the Unix epoch.
    pub deadline_ms: u64,
    /// The session's user and labels; `None` after it was deleted.
    pub owner: Option<Owner>,
}

/// What happened to a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ChangeKind {
    /// Created or written.
    Written,
    /// Its expiry time changed.
    Touched,
    /// Deleted or revoked.
    Destroyed,
    /// Expired.
    Expired,
    /// Renamed: the session no longer exists under this id.
    RenamedAway,
    /// Renamed: the session now exists under this id.
    RenamedTo,
    /// A kind of change that this version of the crate does not know.
    Other,
}

/// A stream of changes.
///
/// ```no_run
/// # async fn example(client: sojourn_client::Client) -> Result<(), sojourn_client::Error> {
/// use sojourn_client::Event;
///
/// let mut changes = client.watch();
/// loop {
///     match changes.next().await? {
///         Event::Started | Event::Lagged => println!("read everything anew"),
///         Event::Changed(change) => println!("{:?}", change.kind),
///     }
/// }
/// # }
/// ```
pub struct Changes {
    client: Client,
    ids: Vec<Bytes>,
    token: Bytes,
    /// What has happened, and for a change the least that shows it.
    events: VecDeque<(Event, Option<Token>)>,
    stream: Option<(String, Streaming<v1::WatchResponse>)>,
    started: bool,
    /// How often nodes are to give a sign of life.
    keep_alive: Duration,
    /// The region whose node gave out `token`, as far as it is known. It means nothing in another one.
    region: Option<String>,
    has_moved: bool,
}

impl Changes {
    pub(crate) fn new(client: Client, ids: Vec<Bytes>) -> Self {
        let (token, events, stream) = (Bytes::new(), VecDeque::new(), None);
        let (started, keep_alive, region, has_moved) = (false, KEEP_ALIVE, None, false);
        Self { client, ids, token, events, stream, started, keep_alive, region, has_moved }
    }

    /// Resumes an earlier watch of the same sessions from its [`Changes::token`].
    #[must_use]
    pub fn resume(mut self, token: Bytes) -> Self {
        self.token = token;
        self
    }

    /// Returns the resume token for the position after the current batch of events.
    pub fn token(&self) -> &Bytes {
        &self.token
    }

    /// Waits for the next event. This method is cancel safe.
    ///
    /// # Errors
    /// Fails if no node accepts the watch within the call deadline; call it again to keep trying. Also returns the
    /// errors common to all calls.
    pub async fn next(&mut self) -> Result<Event, Error> {
        loop {
            if let Some((event, _)) = self.events.pop_front() {
                return Ok(event);
            }
            let (silent_since, mut tries) = (Instant::now(), 0);
            while let Err(tried) = self.hear().await {
                tries += 1;
                self.client.pause(tries, tried, self.client.deadline().saturating_sub(silent_since.elapsed())).await?;
            }
        }
    }

    /// Tells a near cache of all that happens, and never ends.
    pub(crate) async fn tell(mut self, cache: Arc<Cache>) {
        self.keep_alive = SIGN_OF_LIFE_EVERY;
        loop {
            if let Err(tried) = self.hear().await {
                let is_refused = matches!(tried, Tried::Final(..));
                tokio::time::sleep(if is_refused { REFUSED_PAUSE } else { WATCH_AGAIN_AFTER }).await;
                continue;
            }
            cache.listen_to(self.region.as_ref());
            for (event, shown_by) in self.events.drain(..) {
                match event {
                    Event::Changed(change) => cache.on_change(&change.id, shown_by),
                    Event::Started | Event::Lagged => cache.forget_all(),
                }
            }
            cache.on_sign_of_life();
            // Reads go to the nearest region that answers. Another one hears of changes later, so its node is left.
            let region = self.client.region();
            drop(self.stream.take_if(|(address, _)| self.client.nodes().region_of(address) != region));
        }
    }

    /// Receives the next message, after connecting if necessary.
    async fn hear(&mut self) -> Result<(), Tried> {
        if self.stream.is_none() {
            self.stream = Some(self.open().await?);
        }
        // The stream stays in `self` while waiting, so that cancelling loses nothing.
        let Some((address, stream)) = &mut self.stream else { return Ok(()) };
        let tried = match tokio::time::timeout(SILENCE_MAX, stream.message()).await {
            Ok(Ok(Some(message))) => {
                self.take(message);
                return Ok(());
            }
            Ok(Ok(None)) => Tried::unreachable("the watch stream closed"),
            Ok(Err(status)) => status.into(),
            Err(_) => Tried::unreachable("timed out waiting for a keep-alive on the watch stream"),
        };
        let address = address.clone();
        self.stream = None;
        Err(self.noted(&address, tried))
    }

    /// Notes that a node cannot be watched for now. One that refuses it for good is well, and may be asked for all else.
    fn noted(&self, address: &str, tried: Tried) -> Tried {
        match tried {
            Tried::Trouble(..) | Tried::Reconnecting(..) => self.client.nodes().on_silence(address),
            Tried::Final(..) => self.client.nodes().on_word(address),
        }
        tried
    }

    fn take(&mut self, message: v1::WatchResponse) {
        let v1::WatchResponse { changes, lagged, resume_token } = message;
        if !std::mem::replace(&mut self.started, true) {
            self.events.push_back((Event::Started, None));
        }
        if std::mem::take(&mut self.has_moved) || lagged {
            self.events.push_back((Event::Lagged, None));
        }
        self.events.extend(changes.into_iter().map(|change| {
            let shown_by = Token::after(&change);
            (Event::Changed(change.into()), shown_by)
        }));
        self.token = resume_token;
    }

    async fn open(&mut self) -> Result<(String, Streaming<v1::WatchResponse>), Tried> {
        let (address, mut node) = self.client.node_for_stream()?;
        let region = self.client.nodes().region_of(&address);
        if self.region.is_some() && self.region != region {
            (self.token, self.has_moved) = (Bytes::new(), true);
        }
        self.region = region;
        let keep_alive_ms = u32::try_from(self.keep_alive.as_millis()).unwrap_or(u32::MAX);
        let message = v1::WatchRequest { ids: self.ids.clone(), resume_token: self.token.clone(), keep_alive_ms };
        let stream = self.client.begun(&address, node.watch(self.client.request(message))).await;
        stream.map_err(|tried| self.noted(&address, tried)).map(|stream| (address, stream))
    }
}

impl From<v1::Change> for Change {
    fn from(change: v1::Change) -> Self {
        let kind = match change.kind() {
            v1::ChangeKind::Written => ChangeKind::Written,
            v1::ChangeKind::Touched => ChangeKind::Touched,
            v1::ChangeKind::Destroyed => ChangeKind::Destroyed,
            v1::ChangeKind::Expired => ChangeKind::Expired,
            v1::ChangeKind::RenamedAway => ChangeKind::RenamedAway,
            v1::ChangeKind::RenamedTo => ChangeKind::RenamedTo,
            v1::ChangeKind::Unspecified => ChangeKind::Other,
        };
        let v1::Change { id, kind: _, version, deadline_ms, owner, incarnation: _ } = change;
        let (version, owner) = (version.unwrap_or_default().into(), owner.map(Owner::from));
        Self { id: SessionId::from_wire(&id), kind, version, deadline_ms, owner }
    }
}
