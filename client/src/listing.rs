//! Listings: pages come from any node, and continue from another node if one fails.

use crate::{Client, Error, Session, clock::millis, error::Tried, retry::Trouble};
use bytes::Bytes;
use sojourn_proto::sessions::v1;
use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};
use tonic::Streaming;

/// Selects the sessions to list or count. By default, all sessions of the namespace.
///
/// ```
/// use sojourn_client::Filter;
/// use std::time::Duration;
///
/// let phones = Filter::all().user("user-7").label("device", "phone");
/// let soon_over = Filter::all().expiring_within(Duration::from_secs(3_600));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter {
    user: Option<Bytes>,
    label: Option<(Bytes, Bytes)>,
    expiring_within: Option<Duration>,
    pattern: Option<Bytes>,
}

impl Filter {
    /// Matches all sessions.
    pub fn all() -> Self {
        Self::default()
    }

    /// Matches only this user's sessions.
    #[must_use]
    pub fn user(mut self, user: impl AsRef<[u8]>) -> Self {
        self.user = Some(Bytes::copy_from_slice(user.as_ref()));
        self
    }

    /// Matches only sessions whose label `name` has this value.
    #[must_use]
    pub fn label(mut self, name: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Self {
        self.label = Some((Bytes::copy_from_slice(name.as_ref()), Bytes::copy_from_slice(value.as_ref())));
        self
    }

    /// Matches only sessions that expire within this time.
    #[must_use]
    pub fn expiring_within(mut self, time: Duration) -> Self {
        self.expiring_within = Some(time);
        self
    }

    /// Matches only sessions whose id matches this Redis-style glob pattern.
    #[must_use]
    pub fn pattern(mut self, glob: impl AsRef<[u8]>) -> Self {
        self.pattern = Some(Bytes::copy_from_slice(glob.as_ref()));
        self
    }
}

impl From<Filter> for v1::Filter {
    fn from(Filter { user, label, expiring_within, pattern }: Filter) -> Self {
        let label = label.map(|(name, value)| v1::Label { name, value });
        let expiring_within_ms = expiring_within.map(millis);
        Self { user, label, expiring_within_ms, kind: v1::Kind::Unspecified.into(), pattern }
    }
}

/// A paginated listing. It returns sessions in a stable order, without their fields.
///
/// ```no_run
/// # async fn example(client: sojourn_client::Client) -> Result<(), sojourn_client::Error> {
/// use sojourn_client::Filter;
///
/// let mut sessions = client.list(Filter::all()).page_size(1_000);
/// while let Some(session) = sessions.next().await {
///     println!("{} bytes", session?.bytes);
/// }
/// # Ok(())
/// # }
/// ```
pub struct Listing {
    client: Client,
    filter: Filter,
    page_size: u32,
    page: VecDeque<Session>,
    token: Bytes,
    stream: Option<(String, Streaming<v1::ListResponse>)>,
    ended: bool,
}

impl Listing {
    pub(crate) fn new(client: Client, filter: Filter) -> Self {
        let (page, token) = (VecDeque::new(), Bytes::new());
        Self { client, filter, page_size: 0, page, token, stream: None, ended: false }
    }

    /// Sets how many sessions a page examines, 1 to 1000. The default is 100.
    #[must_use]
    pub fn page_size(mut self, sessions: u32) -> Self {
        self.page_size = sessions;
        self
    }

    /// Continues a listing with the same filter from its [`Listing::token`].
    #[must_use]
    pub fn resume(mut self, token: Bytes) -> Self {
        self.token = token;
        self
    }

    /// Returns the token of the next page, which is empty on the last page.
    pub fn token(&self) -> &Bytes {
        &self.token
    }

    /// Returns the next session, or `None` at the end.
    ///
    /// # Errors
    /// The errors common to all calls, and [`Error::Refused`] for an invalid page token. Calling again continues after
    /// the last page received.
    pub async fn next(&mut self) -> Option<Result<Session, Error>> {
        while self.page.is_empty() && !self.ended {
            if let Err(error) = self.fetch().await {
                return Some(Err(error));
            }
        }
        self.page.pop_front().map(Ok)
    }

    /// Returns all remaining sessions.
    ///
    /// # Errors
    /// As [`Listing::next`].
    pub async fn collect(mut self) -> Result<Vec<Session>, Error> {
        let mut sessions = Vec::new();
        while let Some(session) = self.next().await {
            sessions.push(session?);
        }
        Ok(sessions)
    }

    /// Scans the listing for the session with this [handle](crate::SessionId::handle). Filter by user or label to
    /// shorten the scan.
    ///
    /// # Errors
    /// As [`Listing::next`].
    pub async fn find(mut self, handle: &str) -> Result<Option<Session>, Error> {
        while let Some(session) = self.next().await.transpose()? {
            if session.id.handle() == handle {
                return Ok(Some(session));
            }
        }
        Ok(None)
    }

    async fn fetch(&mut self) -> Result<(), Error> {
        let (began, mut tries) = (Instant::now(), 0);
        while let Err(tried) = self.try_fetch().await {
            tries += 1;
            self.client.pause(tries, tried, self.client.deadline().saturating_sub(began.elapsed())).await?;
        }
        Ok(())
    }

    async fn try_fetch(&mut self) -> Result<(), Tried> {
        let (address, mut stream) = match self.stream.take() {
            Some(open) => open,
            None => self.open().await?,
        };
        let tried = match tokio::time::timeout(self.client.deadline(), stream.message()).await {
            Ok(Ok(Some(v1::ListResponse { sessions, next_page_token }))) => {
                self.page = sessions.into_iter().map(Session::from).collect();
                self.ended = next_page_token.is_empty();
                self.token = next_page_token;
                self.stream = Some((address, stream));
                return Ok(());
            }
            Ok(Ok(None)) => Tried::unreachable("the listing stream closed before the last page"),
            Ok(Err(status)) => status.into(),
            Err(_) => Tried::unreachable("timed out waiting for the next page"),
        };
        Err(self.noted(&address, tried))
    }

    async fn open(&self) -> Result<(String, Streaming<v1::ListResponse>), Tried> {
        let (address, mut node) = self.client.node_for_stream()?;
        let filter = Some(self.filter.clone().into());
        let message = v1::ListRequest { filter, page_size: self.page_size, page_token: self.token.clone() };
        let stream = self.client.begun(&address, node.list(self.client.request(message))).await;
        stream.map_err(|tried| self.noted(&address, tried)).map(|stream| (address, stream))
    }

    /// Notes if a node has not answered.
    fn noted(&self, address: &str, tried: Tried) -> Tried {
        if matches!(tried, Tried::Trouble(Trouble::Unreachable, _)) {
            self.client.nodes().on_silence(address);
        }
        tried
    }
}
