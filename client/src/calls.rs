//! How a call is made: it is tried on one node after the other, and in one region after the other, until one answers or
//! the call's deadline passes.

use crate::{
    Call, Client, Error, SessionId,
    client::Inner,
    clock::{boot_time, millis},
    error::{Meaning, Tried},
    link::Link,
    nodes::Nodes,
    requests::Ticket,
    retry::{RetryPolicy, Step, Trouble},
};
use futures_util::future::BoxFuture;
use sojourn_core::Slot;
use sojourn_proto::sessions::{CLIENT_ADDRESS_METADATA, v1, v1::sessions_client::SessionsClient};
use std::time::Duration;
use tonic::{Extensions, Request, Response, Status};
use tracing::{Instrument, field};

/// How much longer the client waits for a try than the timeout it sends to the node, so that the node's answer can
/// arrive.
const ANSWER_MARGIN: Duration = Duration::from_millis(50);

/// How long a call is put off by the nodes of one region before those of the next one are asked. Longer than a region
/// takes to choose new leaders.
const REGION_PATIENCE: Duration = Duration::from_secs(1);

/// How long a call must have waited for a node's answer for it to be strange that none came.
const DOUBT_AFTER: Duration = Duration::from_millis(250);

const NO_NODE: &str = "no node is available";

type Answered<R> = BoxFuture<'static, Result<Response<R>, Status>>;

/// A request, and the gRPC call that it is for.
pub(crate) trait Ask: Clone {
    type Answer;

    /// The call's name, for spans and metrics.
    const NAME: &'static str;

    /// Makes the call on its own.
    fn ask(client: SessionsClient<Link>, request: Request<Self>) -> Answered<Self::Answer>;

    /// The request as one of many on a stream; `None` for what is always asked on its own, because it is rare and may take long.
    fn pipelined(self) -> Option<v1::call::Request> {
        None
    }

    /// The answer in a reply to such a request; `None` if it is one to something else.
    fn answer(_response: v1::reply::Response) -> Option<Self::Answer> {
        None
    }
}

macro_rules! ask {
    ($name:ident, $request:ident => $answer:ident $(, $asked:ident => $told:ident)?) => {
        impl Ask for v1::$request {
            type Answer = v1::$answer;

            const NAME: &'static str = stringify!($name);

            fn ask(mut client: SessionsClient<Link>, request: Request<Self>) -> Answered<v1::$answer> {
                Box::pin(async move { client.$name(request).await })
            }

            $(
                fn pipelined(self) -> Option<v1::call::Request> {
                    Some(v1::call::Request::$asked(Box::new(self)))
                }

                fn answer(response: v1::reply::Response) -> Option<v1::$answer> {
                    if let v1::reply::Response::$told(answer) = response { Some(answer) } else { None }
                }
            )?
        }
    };
}

ask!(create, CreateRequest => CreateResponse, Create => Create);
ask!(get, GetRequest => GetResponse, Get => Get);
ask!(put, PutRequest => WriteResponse, Put => Write);
ask!(patch, PatchRequest => WriteResponse, Patch => Write);
ask!(touch, TouchRequest => WriteResponse, Touch => Write);
ask!(rename, RenameRequest => RenameResponse, Rename => Rename);
ask!(destroy, DestroyRequest => DestroyResponse, Destroy => Destroy);
ask!(read_user, ReadUserRequest => ReadUserResponse, ReadUser => ReadUser);
ask!(move_session, MoveSessionRequest => MoveSessionResponse);
ask!(revoke, RevokeRequest => RevokeResponse);
ask!(list_user_sessions, ListUserSessionsRequest => ListUserSessionsResponse);
ask!(end_user_sessions, EndUserSessionsRequest => EndUserSessionsResponse);
ask!(get_end_cause, GetEndCauseRequest => GetEndCauseResponse);
ask!(count, CountRequest => CountResponse);
ask!(clear, ClearRequest => ClearResponse);
ask!(topology, TopologyRequest => TopologyResponse);

/// Which regions a call has left: it goes on to the next one where it is put off for too long.
#[derive(Default)]
struct Patience {
    left: Vec<String>,
    /// Which region puts the call off, and since when.
    put_off: Option<(String, Duration)>,
}

impl Patience {
    fn on_put_off(&mut self, region: Option<String>, now: Duration) {
        let Some(region) = region else { return };
        let since = self.put_off.take().filter(|(by, _)| *by == region).map_or(now, |(_, since)| since);
        if now.saturating_sub(since) < REGION_PATIENCE {
            self.put_off = Some((region, since));
            return;
        }
        if self.left.contains(&region) {
            // No region has done it. They have their turns anew.
            self.left.clear();
        }
        self.left.push(region);
    }
}

/// A node whose answer is waited for. Whoever waits no longer, as for a visitor who has gone, does not learn that it hangs; so that
/// is found out then.
struct Awaited<'a> {
    nodes: &'a Nodes,
    address: &'a str,
    since: Duration,
    is_over: bool,
}

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        if !self.is_over && boot_time().saturating_sub(self.since) >= DOUBT_AFTER {
            self.nodes.on_doubt(self.address);
        }
    }
}

impl Client {
    /// Makes a call for which the [`Meaning`] of an error does not matter.
    pub(crate) async fn call<Q: Ask>(&self, slot: Option<Slot>, message: Q) -> Result<Q::Answer, Error> {
        let deadline = boot_time() + self.deadline();
        self.within(slot, message, (self.retry().try_time, deadline)).await.map_err(plain)
    }

    /// Makes a call that involves every shard. One try may take until the deadline, since a shorter one would only
    /// have to start over.
    pub(crate) async fn call_everywhere<Q: Ask>(&self, message: Q) -> Result<Q::Answer, Error> {
        self.within(None, message, (self.deadline(), boot_time() + self.deadline())).await.map_err(plain)
    }

    /// Writes one session. Ends when the nodes may no longer know whether the write was applied, even if the deadline
    /// of calls is later.
    pub(crate) async fn write<Q: Ask>(
        &self,
        ticket: &Ticket<'_>,
        slot: Slot,
        message: Q,
    ) -> Result<Q::Answer, (Error, Meaning)> {
        let deadline = ticket.repeated_until.min(boot_time() + self.deadline());
        self.within(Some(slot), message, (self.retry().try_time, deadline)).await
    }

    /// Writes a session that exists, with a message that is made for a new request id.
    pub(crate) async fn write_to<Q: Ask>(
        &self,
        id: &SessionId,
        message: impl FnOnce(v1::RequestId) -> Q,
    ) -> Result<Q::Answer, Error> {
        let ticket = self.inner.requests.begin();
        match self.write(&ticket, id.slot(), message(ticket.id)).await {
            Ok(answer) => Ok(answer),
            Err(failed) => Err(self.explained(id, failed).await),
        }
    }

    /// Makes a call in a span of its own, and tells the application of it.
    async fn within<Q: Ask>(
        &self,
        slot: Option<Slot>,
        message: Q,
        times: (Duration, Duration),
    ) -> Result<Q::Answer, (Error, Meaning)> {
        let span = tracing::debug_span!("sojourn", call = Q::NAME, tries = field::Empty, error = field::Empty);
        let (began, mut tries) = (boot_time(), 0);
        let answer = self.ask_in_turn(slot, message, times, &mut tries).instrument(span.clone()).await;
        let error = answer.as_ref().err().map(|(error, _)| error);
        span.record("tries", tries);
        if let Some(error) = error {
            span.record("error", field::display(error));
        }
        let time = boot_time().saturating_sub(began);
        self.observe(&Call { name: Q::NAME, time, tries, error });
        answer
    }

    /// Asks one node after the other, each for at most `try_time`, until one answers or the deadline passes, by
    /// [`boot_time`]: a machine that wakes up does not go on with a call from before it slept.
    async fn ask_in_turn<Q: Ask>(
        &self,
        slot: Option<Slot>,
        message: Q,
        (try_time, deadline): (Duration, Duration),
        tries: &mut u32,
    ) -> Result<Q::Answer, (Error, Meaning)> {
        let Inner { nodes, options, .. } = &*self.inner;
        let (mut last, mut patience) = (String::new(), Patience { left: self.asked_last.clone(), put_off: None });
        let mut is_told_to_stay = false;
        loop {
            self.refresh_if_old();
            let left = deadline.saturating_sub(boot_time());
            if left.is_zero() && *tries > 0 {
                return Err((unavailable(options.deadline, *tries, &last), Meaning::Plain));
            }
            let none = || (unavailable(options.deadline, 0, &last), Meaning::Plain);
            let address = &nodes.first(slot, &patience.left).ok_or_else(none)?;
            *tries += 1;
            let (began, was_told_to_stay) = (boot_time(), std::mem::take(&mut is_told_to_stay));
            let trouble = match self.try_at(address, &message, try_time.min(left)).await {
                Ok(answer) => {
                    nodes.on_answer(address);
                    if !patience.left.is_empty() {
                        nodes.did_better(address, &patience.left);
                    }
                    return Ok(answer);
                }
                Err(Tried::Final(error, meaning)) => {
                    nodes.on_word(address);
                    return Err((error, meaning));
                }
                // A node that reconnects is busy. One late answer is no reason to read an older copy in another region.
                Err(Tried::Trouble(Trouble::Unreachable, _)) if was_told_to_stay && boot_time() >= began + try_time => {
                    continue;
                }
                Err(Tried::Trouble(trouble, text)) => {
                    last = format!("{address}: {text}");
                    trouble
                }
                Err(Tried::Reconnecting(trouble, text)) => {
                    nodes.on_told_to_stay(address);
                    (last, patience.put_off, is_told_to_stay) = (format!("{address}: {text}"), None, true);
                    trouble
                }
            };
            match trouble {
                Trouble::Unreachable => nodes.on_silence(address),
                Trouble::Later { .. } => {
                    nodes.on_word(address);
                    nodes.on_new_leader(address);
                    patience.on_put_off(nodes.region_of(address), boot_time());
                }
            }
            let left = deadline.saturating_sub(boot_time());
            let tried = Tried::Trouble(trouble, last.clone());
            self.pause(*tries, tried, left).await.map_err(|error| (error, Meaning::Plain))?;
        }
    }

    /// Waits before the next try. Fails if that would not help, or does not fit into the time that is `left`.
    pub(crate) async fn pause(&self, tries: u32, tried: Tried, left: Duration) -> Result<(), Error> {
        let (trouble, text) = match tried {
            Tried::Trouble(trouble, text) | Tried::Reconnecting(trouble, text) => (trouble, text),
            Tried::Final(error, _) => return Err(error),
        };
        let step = self.retry().step(tries, self.nodes().count(), trouble, left, rand::random());
        let Step::Again { after } = step else { return Err(unavailable(self.deadline(), tries, &text)) };
        tokio::time::sleep(after).await;
        Ok(())
    }

    /// The address of the node to ask for a listing or a watch, and the client for it.
    pub(crate) fn node_for_stream(&self) -> Result<(String, SessionsClient<Link>), Tried> {
        self.refresh_if_old();
        let address = self.nodes().first(None, &[]).ok_or_else(|| Tried::unreachable(NO_NODE))?;
        let client = self.nodes().client(&address)?;
        Ok((address, client))
    }

    /// Waits for as long as a try may take until that node has begun the stream.
    pub(crate) async fn begun<S>(
        &self,
        address: &str,
        call: impl Future<Output = Result<Response<S>, Status>>,
    ) -> Result<S, Tried> {
        let answer = tokio::time::timeout(self.retry().try_time, call).await;
        let response = answer.map_err(|_| Tried::unreachable("request timed out"))??;
        self.nodes().on_answer(address);
        Ok(response.into_inner())
    }

    pub(crate) async fn try_at<Q: Ask>(&self, address: &str, message: &Q, time: Duration) -> Result<Q::Answer, Tried> {
        let mut awaited = Awaited { nodes: self.nodes(), address, since: boot_time(), is_over: false };
        let answer = tokio::time::timeout(time + ANSWER_MARGIN, self.ask_node(address, message, time)).await;
        awaited.is_over = true;
        answer.map_err(|_| Tried::unreachable(format!("request timed out after {} ms", time.as_millis())))?
    }

    /// Asks a node, on the stream of calls to it if it takes one.
    async fn ask_node<Q: Ask>(&self, address: &str, message: &Q, time: Duration) -> Result<Q::Answer, Tried> {
        if let Some(request) = message.clone().pipelined() {
            let pipeline = self.nodes().pipeline(address, || self.request(()))?;
            if let Some(response) = pipeline.ask(request, time, self.end_user.as_ref()).await {
                let stray = || Status::internal("the node's response does not match the request type");
                return Ok(Q::answer(response?).ok_or_else(stray)?);
            }
        }
        let mut request = self.request(message.clone());
        if let Some(end_user) = &self.end_user {
            request.metadata_mut().insert(CLIENT_ADDRESS_METADATA, end_user.clone());
        }
        request.set_timeout(time);
        Ok(Q::ask(self.nodes().client(address)?, request).await?.into_inner())
    }

    /// Wraps a message in a request with the metadata that says who asks.
    pub(crate) fn request<Q>(&self, message: Q) -> Request<Q> {
        Request::from_parts(self.inner.options.metadata.clone(), Extensions::new(), message)
    }

    /// Tells the application of a call that has ended.
    pub(crate) fn observe(&self, call: &Call<'_>) {
        if let Some(observe) = &self.inner.options.observer {
            observe(call);
        }
    }

    pub(crate) fn retry(&self) -> &RetryPolicy {
        &self.inner.options.retry
    }

    pub(crate) fn deadline(&self) -> Duration {
        self.inner.options.deadline
    }

    /// Asks for the first topology, then for those of the regions of all other configured addresses.
    pub(crate) async fn meet(&self) -> Result<(), Error> {
        let answer = self.call(None, v1::TopologyRequest {}).await?;
        self.learn(&answer, None);
        self.nodes().on_connected();
        self.refresh_if_old();
        Ok(())
    }

    /// Refreshes in the background what is known of the regions, where that is old.
    pub(crate) fn refresh_if_old(&self) {
        for inquiry in self.nodes().due() {
            let client = self.clone();
            tokio::spawn(async move {
                for address in &inquiry.addresses {
                    let (began, time) = (boot_time(), inquiry.time(client.retry().try_time));
                    match client.try_at(address, &v1::TopologyRequest {}, time).await {
                        Ok(answer) => {
                            client.learn(&answer, Some((address.as_str(), boot_time().saturating_sub(began))));
                            client.nodes().on_answer(address);
                            break;
                        }
                        Err(Tried::Trouble(Trouble::Unreachable, _)) => client.nodes().on_silence(address),
                        Err(_) => client.nodes().on_word(address),
                    }
                }
                client.nodes().asked(&inquiry);
            });
        }
    }

    pub(crate) fn learn(&self, topology: &v1::TopologyResponse, from: Option<(&str, Duration)>) {
        self.inner.clock.set(topology.now_ms);
        self.nodes().learn(topology, from);
    }
}

/// The error of a call for which its [`Meaning`] does not matter.
pub(crate) fn plain((error, _): (Error, Meaning)) -> Error {
    error
}

pub(crate) fn unavailable(deadline: Duration, tries: u32, last: &str) -> Error {
    let last = if last.is_empty() { NO_NODE } else { last }.to_owned();
    Error::Unavailable { deadline_ms: millis(deadline), tries, last }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_call_leaves_a_region_that_puts_it_off_for_a_second() {
        let mut patience = Patience::default();
        let mut put_off = |region: &str, now_ms| {
            patience.on_put_off(Some(region.to_owned()), Duration::from_millis(now_ms));
            patience.left.join(" ")
        };
        assert_eq!([put_off("na", 0), put_off("na", 999), put_off("na", 1_000)], ["", "", "na"]);
        assert_eq!([put_off("eu", 1_500), put_off("eu", 2_499), put_off("eu", 2_500)], ["na", "na", "na eu"]);
        assert_eq!([put_off("na", 2_600), put_off("na", 3_600)], ["na eu", "na"], "the first one again");
    }
}
