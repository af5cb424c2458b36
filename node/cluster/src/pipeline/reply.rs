//! The reply stage: decodes the values in results, and reports each operation to an [`Observer`].

use super::{
    encode::{Codec, Known},
    store::Store,
};
use crate::backend::{Backend, Few, Read, Results, Unavailable};
use sojourn_core::{
    Answer, Command, Key, NamespaceId, Op, Outcome, Projection, Query, Refusal, policy::Stay, stored_form::is_stored,
};
use std::{
    cell::LazyCell,
    time::{Duration, Instant},
};

/// A request has failed if its client gives up after this time. Before it, the client has probably gone for reasons of its own.
const GIVEN_UP_AFTER: Duration = Duration::from_millis(500);

/// How an operation has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OperationResult {
    /// It was carried out.
    Ok,
    /// A shard refused it.
    Refused,
    /// No shard answered it in time.
    Unavailable,
}

/// Keeps the metrics and health symptoms of client requests. A `kind` is one of a few labels, such as `get`.
pub trait Observer: Send + Sync + 'static {
    /// Counts an operation.
    fn count(&self, kind: &str, result: OperationResult);

    /// Records the latency of a batch, under the kind of its first operation.
    fn time(&self, kind: &str, took: Duration);

    /// Records that a batch has failed; without a reason if its client gave up.
    fn note_failure(&self, why: Option<&Unavailable>);

    /// Whether the next write that is refused for its size should be reported.
    fn wants_refused_save(&self) -> bool;

    /// Records such a write, with its largest fields.
    fn note_refused_save(&self, namespace: NamespaceId, user: &[u8], bytes: u64, largest: &[(Box<[u8]>, u64)]);
}

/// What has to be remembered of a request until its result is there.
struct Asked {
    kind: &'static str,
    key: Option<Key>,
    /// The keys of a transaction's steps, in their order.
    steps: Vec<Key>,
}

/// The state of the reply stage, for one batch. Dropping it unfinished means that the client has given up.
pub(super) struct Reply<'a> {
    asked: Few<Asked>,
    observed: Option<(&'a dyn Observer, Instant)>,
}

impl<'a> Reply<'a> {
    fn new(observer: Option<&'a dyn Observer>, asked: Few<Asked>) -> Self {
        Self { asked, observed: observer.map(|observer| (observer, Instant::now())) }
    }

    pub fn to_writes(observer: Option<&'a dyn Observer>, commands: &[Command]) -> Self {
        let asked = |Command { key, op, .. }: &Command| {
            let steps = if let Op::Exec { steps, .. } = op { &steps[..] } else { &[] };
            Asked {
                kind: kind_of_op(op),
                key: Some(key.clone()),
                steps: steps.iter().map(|(key, _)| key.clone()).collect(),
            }
        };
        Self::new(observer, commands.iter().map(asked).collect())
    }

    pub fn to_reads(observer: Option<&'a dyn Observer>, reads: &[Read]) -> Self {
        let asked = |Read { query, .. }: &Read| Asked {
            kind: kind_of_query(query),
            key: query.key().cloned(),
            steps: Vec::new(),
        };
        Self::new(observer, reads.iter().map(asked).collect())
    }

    pub fn to_bulk(observer: Option<&'a dyn Observer>, op: &Op) -> Self {
        Self::new(observer, Few::from([Asked { kind: kind_of_op(op), key: None, steps: Vec::new() }]))
    }

    /// Decodes the results from position `first` on.
    pub fn decode_outcomes(&self, codec: &Codec, first: usize, outcomes: Results<Outcome>) -> Results<Outcome> {
        let known = LazyCell::new(|| Known::of(codec));
        let decode = |(outcome, asked): (Result<Outcome, Unavailable>, &Asked)| match outcome? {
            outcome if !may_have_contents(&outcome) => Ok(outcome),
            outcome if asked.steps.is_empty() => known.open_outcome(asked.key.as_slice(), outcome),
            outcome => known.open_outcome(&asked.steps, outcome),
        };
        outcomes.into_iter().zip(&self.asked[first..]).map(decode).collect()
    }

    pub fn decode_answers(&self, codec: &Codec, first: usize, answers: &mut [Result<Answer, Unavailable>]) {
        let known = LazyCell::new(|| Known::of(codec));
        for (result, asked) in answers.iter_mut().zip(&self.asked[first..]) {
            if let (Ok(answer), Some(key)) = (&mut *result, &asked.key)
                && has_encoded_values(answer)
                && let Some(forms) = known.forms(key.namespace())
            {
                *result = forms.open_answer(key, std::mem::replace(answer, Answer::Record(None))).map_err(Into::into);
            }
        }
    }

    /// Reports the results.
    pub fn finish<T>(&mut self, results: &[Result<T, Unavailable>], is_refusal: impl Fn(&T) -> bool) {
        let Some((observer, began)) = self.observed.take() else { return };
        if let Some(why) = results.iter().find_map(|result| result.as_ref().err()) {
            observer.note_failure(Some(why));
        }
        let classify = |result: &Result<T, Unavailable>| match result {
            Ok(value) if is_refusal(value) => OperationResult::Refused,
            Ok(_) => OperationResult::Ok,
            Err(_) => OperationResult::Unavailable,
        };
        self.report(observer, began.elapsed(), results.iter().map(classify));
    }

    /// The same for writes. Also reports the sessions that were too large.
    pub async fn finish_writes(mut self, store: &Store, outcomes: &Results<Outcome>) {
        let Some((observer, _)) = self.observed else { return };
        self.finish(outcomes, |outcome| matches!(outcome, Outcome::Refused(refusal) if *refusal != Refusal::Deferred));
        for (asked, outcome) in self.asked.iter().zip(outcomes) {
            if let (Some(key), Ok(Outcome::Refused(Refusal::TooLarge { bytes, largest, .. }))) = (&asked.key, outcome)
                && observer.wants_refused_save()
            {
                let namespace = key.namespace();
                // The session may be at home in another area.
                if store.region().namespaces.get(&namespace).is_some_and(|known| known.policy.stay == Stay::Area) {
                    observer.note_refused_save(namespace, &[], *bytes, &[]);
                } else {
                    let view = store.read_session(key.clone(), Projection::Summary).await.ok().flatten();
                    let user = view.and_then(|view| view.owner).map(|owner| owner.user).unwrap_or_default();
                    observer.note_refused_save(namespace, &user, *bytes, largest);
                }
            }
        }
    }

    fn report(&self, observer: &dyn Observer, took: Duration, results: impl Iterator<Item = OperationResult>) {
        if let Some(first) = self.asked.first() {
            observer.time(first.kind, took);
        }
        self.asked.iter().zip(results).for_each(|(asked, result)| observer.count(asked.kind, result));
    }
}

impl Drop for Reply<'_> {
    fn drop(&mut self) {
        if let Some((observer, began)) = self.observed.filter(|(_, began)| began.elapsed() >= GIVEN_UP_AFTER) {
            observer.note_failure(None);
            self.report(observer, began.elapsed(), std::iter::repeat(OperationResult::Unavailable));
        }
    }
}

/// A quick look, because most outcomes have none.
fn may_have_contents(outcome: &Outcome) -> bool {
    let is_conflict = matches!(outcome, Outcome::Refused(Refusal::Conflict { .. }));
    let may_have =
        matches!(outcome, Outcome::Bytes(_) | Outcome::Members(_) | Outcome::Record(Some(_)) | Outcome::Many(_));
    is_conflict || may_have
}

fn has_encoded_values(answer: &Answer) -> bool {
    let (Answer::Record(Some(view)) | Answer::Seen { view: Some(view), .. }) = answer else { return false };
    view.fields.iter().any(|(_, value)| is_stored(value))
}

fn kind_of_query(query: &Query) -> &'static str {
    match query {
        Query::Get { .. } | Query::GetAtHome { .. } | Query::GetCopy { .. } | Query::GetSince { .. } => "get",
        Query::GetLeased { .. } | Query::RevocationEpoch { .. } => "get",
        Query::Scan { .. } | Query::Random { .. } => "list",
        Query::Count { .. } | Query::CountSlot { .. } => "count",
        Query::Slots { .. } | Query::Revocations { .. } | Query::Recall { .. } => "rights",
    }
}

fn kind_of_op(op: &Op) -> &'static str {
    match op {
        Op::Exec { steps, .. } | Op::Prepared { steps, .. } => kind_of_steps(steps),
        op => op.kind(),
    }
}

/// The kind of a transaction: that of its only write, or `exec` if it has several.
fn kind_of_steps(steps: &[(Key, Op)]) -> &'static str {
    let mut writes = steps.iter().filter(|(_, op)| !matches!(op, Op::Read { .. }));
    match (writes.next(), writes.next()) {
        (Some((_, op)), None) if !matches!(op, Op::Exec { .. } | Op::Prepared { .. }) => kind_of_op(op),
        _several => "exec",
    }
}
