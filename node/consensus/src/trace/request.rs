//! What a request takes along while it is served: for what it has waited, and its part of a trace.
//!
//! It belongs to the task that serves the request. So whoever makes the request wait needs no further argument, and nothing happens
//! where nobody follows requests, as in simulations.

use super::{
    context::{TraceContext, TraceParent},
    tracer::{Span, SpanKind, Traces},
    waits::{Reason, Wait, Waits},
};
use crate::peers::RemoteRoster;
use futures::future::Either;
use parking_lot::Mutex;
use sojourn_core::{Key, NodeId};
use std::{future::poll_fn, mem, pin::pin, sync::Arc, time::Duration};
use tokio::time::Instant;

tokio::task_local! {
    static PRESENT: Arc<Request>;
}

/// A request, or those of one connection, of which one is served at a time.
pub(super) struct Request {
    traces: Arc<Traces>,
    /// What it is called if nobody says it at its end.
    name: &'static str,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    waits: Waits,
    place: Place,
    session: Option<Key>,
    is_held_up: bool,
}

/// Whether the request is traced.
#[derive(Default)]
enum Place {
    /// That is decided when it first waits.
    #[default]
    Open,
    No,
    Yes(Box<Part>),
}

/// A request's own part of a trace.
struct Part {
    context: TraceContext,
    parent: Option<u64>,
    began: Instant,
}

impl Request {
    pub fn of_client(traces: Arc<Traces>, parent: Option<TraceParent>) -> Self {
        let place = match parent {
            None => Place::Open,
            Some(parent) => Place::of(traces.begin(Some(parent)), Some(parent.context.span)),
        };
        Self { traces, name: "given up", progress: Mutex::new(Progress { place, ..Progress::default() }) }
    }

    pub fn of_node(traces: Arc<Traces>, name: &'static str, asked: Option<TraceContext>) -> Self {
        let place = Place::of(asked.map(|asked| traces.within(asked)), asked.map(|asked| asked.span));
        Self { traces, name, progress: Mutex::new(Progress { place, ..Progress::default() }) }
    }

    fn note(
        &self,
        wait: Wait,
        before: Duration,
        (began, ended): (Instant, Instant),
        span: Option<(TraceContext, u64)>,
    ) {
        self.progress.lock().waits.add(wait, before);
        let Some((context, parent)) = span else { return };
        let kind = if wait.node.is_some() { SpanKind::Client } else { SpanKind::Internal };
        let facts = wait.node.map(|node| ("node", RemoteRoster::node_of(node).0.to_string()));
        let region = wait.node.and_then(RemoteRoster::region_of).map(|region| ("region", region.0.to_string()));
        let (name, facts) = (wait.reason.name().into(), facts.into_iter().chain(region).collect());
        self.traces.tell(Span { context, parent: Some(parent), name, kind, began, ended, facts });
    }
}

impl Drop for Request {
    /// What another node has asked for ends here, and so does what a client has given up.
    fn drop(&mut self) {
        if let Place::Yes(part) = mem::take(&mut self.progress.get_mut().place) {
            let began = part.began;
            self.traces.tell(part.ended(self.name.to_owned(), (began, Instant::now()), Vec::new()));
        }
    }
}

impl Place {
    fn of(context: Option<TraceContext>, parent: Option<u64>) -> Self {
        context.map_or(Self::No, |context| Self::Yes(Box::new(Part { context, parent, began: Instant::now() })))
    }
}

impl Part {
    fn ended(self, name: String, (began, ended): (Instant, Instant), facts: Vec<(&'static str, String)>) -> Span {
        let Self { context, parent, began: _ } = self;
        Span { context, parent, name: name.into(), kind: SpanKind::Server, began, ended, facts }
    }
}

impl Progress {
    /// The request's part of a trace, if it is traced.
    fn part(&mut self, traces: &Traces) -> Option<TraceContext> {
        if let Place::Open = self.place {
            self.place = Place::of(traces.begin(None), None);
        }
        match &self.place {
            Place::Yes(part) => Some(part.context),
            Place::Open | Place::No => None,
        }
    }
}

/// Serves a request, or the requests of a connection: see [`super::Tracer`]. The default follows none.
#[derive(Default)]
pub struct Served(Option<Arc<Request>>);

impl Served {
    pub(super) fn new(request: Option<Request>) -> Self {
        Self(request.map(Arc::new))
    }

    /// Runs `work`, which serves it.
    pub fn run<F: Future>(self, work: F) -> impl Future<Output = F::Output> {
        match self.0 {
            Some(request) => Either::Left(PRESENT.scope(request, work)),
            None => Either::Right(work),
        }
    }
}

/// What is known of a request at its end.
pub struct Story {
    /// Whether it took long, and not on purpose.
    pub is_slow: bool,
    /// For what it has waited, the longest first.
    pub waits: Vec<Wait>,
    /// The session that it was about, if [`name_session`] was told.
    pub session: Option<Key>,
    part: Option<(Arc<Traces>, Box<Part>)>,
}

impl Story {
    /// The trace that it belongs to, if it is traced.
    pub fn trace(&self) -> Option<u128> {
        self.part.as_ref().map(|(_, part)| part.context.trace)
    }

    /// Adds the request to its trace, if it is traced. It has just ended, and took this long.
    pub fn tell(self, name: String, took: Duration, facts: Vec<(&'static str, String)>) {
        let Some((traces, part)) = self.part else { return };
        let ended = Instant::now();
        let began = ended.checked_sub(took).unwrap_or(part.began);
        traces.tell(part.ended(name, (began, ended), facts));
    }
}

/// Ends the present request of a client. `None` if there is no more to say of it: it was neither slow nor traced.
pub fn end(is_slow: bool) -> Option<Story> {
    let end = |request: &Arc<Request>| {
        let Progress { waits, place, session, is_held_up } = mem::take(&mut *request.progress.lock());
        let is_slow = is_slow && !is_held_up;
        let part = match place {
            Place::Yes(part) => Some((request.traces.clone(), part)),
            Place::Open | Place::No => None,
        };
        (is_slow || part.is_some()).then(|| Story { is_slow, waits: waits.into_sorted(), session, part })
    };
    PRESENT.try_with(end).ok().flatten()
}

/// Says which session the present request is about.
pub fn name_session(key: &Key) {
    let _nobody_asks = PRESENT.try_with(|request| request.progress.lock().session = Some(key.clone()));
}

/// Says that the present request takes long on purpose, so that it does not count as slow.
pub fn hold_up() {
    let _nobody_asks = PRESENT.try_with(|request| request.progress.lock().is_held_up = true);
}

/// The part of a trace that the present request is, if it is traced.
pub fn context() -> Option<TraceContext> {
    PRESENT.try_with(|request| request.progress.lock().part(&request.traces)).ok().flatten()
}

/// The time, if there is a request whose waits are noted.
pub fn now() -> Option<Instant> {
    PRESENT.try_with(|_| Instant::now()).ok()
}

/// Waits for `work`. If that takes long, the present request has waited for `reason`.
pub async fn waiting<T>(reason: Reason, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    let mut begun = None;
    poll_fn(|cx| {
        let polled = work.as_mut().poll(cx);
        // What is ready at once needs no look at a clock.
        if polled.is_pending() && begun.is_none() {
            begun = Some(Begun::now(reason, None));
        }
        polled
    })
    .await
}

/// Serves work that the present request shares with others. It is not traced, and [`end`] returns its waits.
pub fn for_batch() -> Served {
    Served::new(PRESENT.try_with(|request| Request::of_node(request.traces.clone(), "batch", None)).ok())
}

/// Waits for the result of such work, and takes its waits for those of the present request.
///
/// # Errors
/// That of `work`.
pub async fn sharing<T, E>(work: impl Future<Output = Result<(T, Arc<[Wait]>), E>>) -> Result<T, E> {
    let before = PRESENT.try_with(|request| request.progress.lock().waits.total()).unwrap_or_default();
    let (result, shared) = work.await?;
    let _nobody_asks = PRESENT.try_with(|request| {
        let waits = &mut request.progress.lock().waits;
        let overlap = waits.total().saturating_sub(before);
        shared.iter().for_each(|wait| waits.add(*wait, waits.total() - overlap));
    });
    Ok(result)
}

/// Notes a wait of the present request that is over.
pub fn note(reason: Reason, (began, ended): (Instant, Instant)) {
    let note = |request: &Arc<Request>| {
        let (before, span) = request.next_part();
        let wait = Wait { reason, node: None, took: ended.saturating_duration_since(began) };
        request.note(wait, before, (began, ended), span);
    };
    let _nobody_asks = PRESENT.try_with(note);
}

/// For what the present request has waited so far, in the form that other nodes read with [`Call::hear`].
pub(crate) fn told() -> Option<Vec<u8>> {
    PRESENT.try_with(|request| request.progress.lock().waits.told()).ok().flatten()
}

impl Request {
    /// How long all waits were until now, and a further part of the trace with the one that it belongs to.
    fn next_part(&self) -> (Duration, Option<(TraceContext, u64)>) {
        let mut progress = self.progress.lock();
        let part = progress.part(&self.traces);
        (progress.waits.total(), part.map(|part| (self.traces.within(part), part.span)))
    }
}

/// A wait that has begun. It is noted when this is dropped.
struct Begun {
    request: Arc<Request>,
    reason: Reason,
    node: Option<NodeId>,
    since: Instant,
    before: Duration,
    span: Option<(TraceContext, u64)>,
}

impl Begun {
    fn now(reason: Reason, node: Option<NodeId>) -> Option<Self> {
        let request = PRESENT.try_with(Arc::clone).ok()?;
        let (before, span) = request.next_part();
        Some(Self { request, reason, node, since: Instant::now(), before, span })
    }
}

impl Drop for Begun {
    fn drop(&mut self) {
        let Self { ref request, reason, node, since, before, span } = *self;
        let ended = Instant::now();
        request.note(Wait { reason, node, took: ended - since }, before, (since, ended), span);
    }
}

/// A call to another node, for which the present request waits until this is dropped.
pub(crate) struct Call(Option<Begun>);

impl Call {
    pub fn begin(to: NodeId) -> Self {
        let reason = if RemoteRoster::region_of(to).is_some() { Reason::Region } else { Reason::Node };
        Self(Begun::now(reason, Some(to)))
    }

    /// The part of the trace that the call is, if it is traced.
    pub fn context(&self) -> Option<TraceContext> {
        self.0.as_ref()?.span.map(|(context, _)| context)
    }

    /// Notes for what the called node says that the request has waited there: its [`told`].
    pub fn hear(&self, told: Option<&[u8]>) {
        if let (Some(Begun { request, node: Some(node), since, before, .. }), Some(told)) = (&self.0, told) {
            request.progress.lock().waits.hear(*node, told, since.elapsed(), *before);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::{
        MILLION, Tracer,
        tracer::{Counted, Spans},
    };
    use tokio::time::sleep;

    const MS: Duration = Duration::from_millis(1);

    fn all_traced() -> (Tracer, Spans) {
        Tracer::tracing(Arc::new(Counted::default()), MILLION)
    }

    #[tokio::test(start_paused = true)]
    async fn waits_are_noted_for_the_request_of_the_task_alone() {
        waiting(Reason::Disk, sleep(MS)).await;
        assert!(end(true).is_none() && now().is_none(), "nobody follows requests");
        let tracer = Tracer::noting(Arc::new(Counted::default()));
        let served = tracer.client(None).run(async {
            waiting(Reason::Room, std::future::ready(())).await;
            waiting(Reason::Leader, async {
                sleep(MS * 10).await;
                waiting(Reason::Disk, sleep(MS * 30)).await;
            })
            .await;
            let first = end(true).expect("a slow one").waits;
            waiting(Reason::Log, sleep(MS)).await;
            assert!(end(false).is_none(), "nobody wants to know of it");
            (first, end(true).expect("the next one").waits)
        });
        let (first, next) = tokio::spawn(served).await.expect("it runs anywhere");
        let told: Vec<_> = first.iter().map(|wait| (wait.reason, wait.took)).collect();
        assert_eq!(told, [(Reason::Disk, MS * 30), (Reason::Leader, MS * 10)]);
        assert_eq!(next, []);
    }

    #[tokio::test]
    async fn who_is_held_up_on_purpose_is_not_slow() {
        let tracer = Tracer::noting(Arc::new(Counted::default()));
        let served = tracer.client(None).run(async {
            hold_up();
            [end(true), end(true)].map(|story| story.is_some())
        });
        assert_eq!(served.await, [false, true], "the next request is another one");
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_carries_the_trace_and_brings_waits_back() {
        let (tracer, mut spans) = all_traced();
        let there = tracer.clone();
        let asked = tracer.client(None).run(async {
            let call = Call::begin(NodeId(2));
            let serving = there.node("write", call.context()).run(async {
                waiting(Reason::Log, sleep(MS * 20)).await;
                told()
            });
            // Another node has tasks of its own.
            let told = tokio::spawn(serving).await.expect("served");
            sleep(MS * 5).await;
            call.hear(told.as_deref());
            drop(call);
            end(false).expect("it is traced")
        });
        let story = asked.await;
        let trace = story.trace();
        assert_eq!(story.waits[0], Wait { reason: Reason::Log, node: Some(NodeId(2)), took: MS * 20 });
        assert_eq!(story.waits[1], Wait { reason: Reason::Node, node: Some(NodeId(2)), took: MS * 5 });
        story.tell("SET".to_owned(), MS * 25, Vec::new());
        let mut told = Vec::new();
        while let Ok(span) = spans.arrived.try_recv() {
            told.push(span);
        }
        let names: Vec<&str> = told.iter().map(|span| &*span.name).collect();
        assert_eq!(names, ["log", "write", "node", "SET"], "as they end");
        for (child, parent) in [(0, 1), (1, 2), (2, 3)] {
            assert_eq!(told[child].parent, Some(told[parent].context.span), "{}", told[child].name);
        }
        assert!(told.iter().all(|span| Some(span.context.trace) == trace) && told[3].parent.is_none());
        assert_eq!(told[3].ended - told[3].began, MS * 25);
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_given_up_is_told_too() {
        let (tracer, mut spans) = all_traced();
        let served = tracer.client(None).run(waiting(Reason::Quorum, std::future::pending::<()>()));
        assert!(tokio::time::timeout(MS * 7, served).await.is_err());
        let told = [(); 2].map(|()| spans.arrived.try_recv().expect("a part"));
        assert_eq!(told.each_ref().map(|span| &*span.name), ["quorum", "given up"]);
        assert_eq!(told[0].ended - told[0].began, MS * 7);
    }
}
