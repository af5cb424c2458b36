//! Remembers answers for as long as their requests may be retried.
//!
//! Answers are stored per sender, not per session: a request names its sender, a sequence number, and the number
//! below which the sender retries nothing. So memory use depends on the requests in flight and not on the write rate,
//! and a busy session cannot displace an answer that is still needed.

use super::{Footprint, Receipt, SlotAnswer, slot_numbers::SlotNumbers};
use crate::{
    command::{Outcome, Refusal, Request},
    ids::{Key, Slot, Stamp},
    query::View,
    session::Fields,
};
use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    sync::OnceLock,
};

/// How long an answer is remembered if its sender settles nothing, in ms.
pub const ANSWER_MS_MAX: u64 = 5 * 60_000;

/// How long a sender may send a request again, in ms, time in suspend included. Up to four senders pass a request on:
/// a client, a node, and the leaders of its shard in two regions. The answer has to be remembered until the last copy
/// has arrived, although the clock of answers may run faster than theirs.
pub const REPEATED_MS_MAX: u64 = 50_000;
const _: () = assert!(4 * (REPEATED_MS_MAX + ON_THE_WAY_MS_MAX) / 10 * 11 + 3 * ANSWER_LEAP_MS_MAX <= ANSWER_MS_MAX);

/// How long a request may be on its way from one node to the next, in ms. One that arrives later, because it lay in a
/// queue while a machine was suspended, is not carried out.
pub const ON_THE_WAY_MS_MAX: u64 = 10_000;

/// The maximum time by which one entry can age an answer, in ms. A leader whose clock is an hour ahead stamps its
/// first entry an hour after the last one. A request from a second ago may still be retried then, and must not be
/// applied twice.
pub const ANSWER_LEAP_MS_MAX: u64 = 10_000;

/// The maximum size of a shard's remembered answers, in bytes. Above it the sender that takes the most room loses its
/// own. Only senders of large answers, and those that settle nothing, come near this limit.
pub const ANSWERS_BYTES_MAX: u64 = 64 << 20;

/// How much is freed at a time, in bytes, since finding the sender takes a look at every answer.
const ROOM_BYTES: u64 = 4 << 20;

/// The size from which an answer is remembered without its contents when there is no room, in bytes.
const LARGE_ANSWER_BYTES: u64 = 1 << 10;

/// The number of origins that each command checks for outdated answers.
const ORIGINS_SWEPT_PER_APPLY: usize = 2;

/// The maximum number of answers of one origin that are dropped at a time.
const ANSWERS_SWEPT_PER_ORIGIN: usize = 16;

/// The estimated overhead of a stored answer, in bytes.
const ANSWER_OVERHEAD_BYTES: u64 = 96;

/// For how long an answer that could travel keeps its keys from moving, in ms. So a key that is being written stays where it is.
const BUSY_MS: u64 = 750;

/// A remembered answer.
#[derive(Clone, Debug, PartialEq)]
pub struct Remembered {
    /// The slot of the session; the answer moves with this slot.
    pub slot: Slot,
    /// The time of the answer by [`Answers::clock_ms`].
    pub given_ms: u64,
    /// The answer.
    pub outcome: Outcome,
    /// The keys that have to stay in this region, so that a retry finds the answer.
    pub holds: HeldKeys,
    /// Present if the answer travels with these keys, as a [`Receipt`].
    pub footprint: Option<Footprint>,
}

/// See `Remembered::holds`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum HeldKeys {
    /// All of the answer's slot.
    #[default]
    Slot,
    /// Those of the slot with this [hash](Key::hash).
    Hash(u64),
    /// None: the request has ended, but cannot be settled before an earlier one of its sender.
    None,
}

impl Remembered {
    fn holds(&self, key: &Key) -> bool {
        self.slot == key.slot() && (self.holds == HeldKeys::Slot || self.holds == HeldKeys::Hash(key.hash()))
    }
}

/// The remembered answers of one sender.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SenderAnswers {
    /// The sender retries no request below this sequence.
    pub settled: u64,
    /// The time of the sender's last request by [`Answers::clock_ms`].
    pub heard_ms: u64,
    /// The answers, by sequence.
    pub answers: BTreeMap<u64, Remembered>,
}

/// The remembered answers of a shard.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Answers {
    /// By origin.
    pub origins: BTreeMap<u64, SenderAnswers>,
    /// The origin at which the search for outdated answers continues.
    pub swept: u64,
    /// A clock that advances with the stamps of entries, by at most [`ANSWER_LEAP_MS_MAX`] each.
    pub clock_ms: u64,
}

/// The remembered answers with their size.
#[derive(Debug, Default)]
pub(super) struct AnswerStore {
    known: Answers,
    bytes: u64,
    index: AnswerIndex,
}

#[derive(Debug, Default)]
struct AnswerIndex {
    /// The number of answers of each slot.
    slots: SlotNumbers,
    /// The hash of each key in a footprint, with the origin and the sequence of its request. It is built on first use, because only
    /// a leader that sends records needs it.
    keys: OnceLock<BTreeSet<(u64, u64, u64)>>,
}

pub(super) enum Recall {
    New,
    Known(Outcome),
    Settled,
}

impl AnswerStore {
    pub(super) fn of(known: Answers) -> Self {
        let (mut bytes, mut index) = (0, AnswerIndex::default());
        for (number, origin) in &known.origins {
            origin
                .answers
                .iter()
                .for_each(|(sequence, answer)| enter(&mut bytes, &mut index, (*number, *sequence), answer));
        }
        Self { known, bytes, index }
    }

    /// Whether a key must not move, because it is being written or a retry would not find its answer. No receipt leaves an area.
    pub(super) fn is_busy(&self, key: &Key, leaves_area: bool) -> bool {
        let holds = |answer: &Remembered| match &answer.footprint {
            Some(_) if !leaves_area => answer.holds(key) && self.known.clock_ms < answer.given_ms + BUSY_MS,
            _ => answer.holds(key),
        };
        self.index.slots.get(key.slot()) > 0
            && self.known.origins.values().flat_map(|it| it.answers.values()).any(holds)
    }

    /// The answers whose footprint may have this key.
    pub(super) fn of_key(&self, key: &Key) -> impl Iterator<Item = (Request, &Outcome, &Footprint)> {
        let keys = self.index.keys.get_or_init(|| {
            let mut keys = BTreeSet::new();
            for (origin, sender) in &self.known.origins {
                for (sequence, answer) in &sender.answers {
                    keys.extend(keys_of(answer).map(|key| (key.hash(), *origin, *sequence)));
                }
            }
            keys
        });
        keys.range((key.hash(), 0, 0)..=(key.hash(), u64::MAX, u64::MAX)).filter_map(|&(_, origin, sequence)| {
            let sender = self.known.origins.get(&origin)?;
            let answer = sender.answers.get(&sequence)?;
            Some((Request { origin, sequence, settled: sender.settled }, &answer.outcome, answer.footprint.as_ref()?))
        })
    }

    pub(super) fn footprint(&self, request: Request) -> Option<&Footprint> {
        self.known.origins.get(&request.origin)?.answers.get(&request.sequence)?.footprint.as_ref()
    }

    /// Adds another region's answer. It replaces that of an attempt which a failover has left behind.
    pub(super) fn import(&mut self, slot: Slot, Receipt { request, outcome, footprint }: Receipt) {
        let is_new = match self.recall(request) {
            Recall::New => true,
            Recall::Known(_) => self.footprint(request) != Some(&footprint),
            Recall::Settled => false,
        };
        if is_new {
            let holds = if let [(key, _)] = &footprint.keys[..] { HeldKeys::Hash(key.hash()) } else { HeldKeys::Slot };
            self.remember(request, (slot, holds, Some(footprint)), &outcome);
        }
    }

    /// The origins of the requests that may concern this key, and may be retried.
    pub(super) fn askers(&self, key: &Key) -> impl Iterator<Item = u64> {
        let has = move |origin: &SenderAnswers| origin.answers.values().any(|answer| answer.holds(key));
        self.known.origins.iter().filter(move |(_, origin)| has(origin)).map(|(number, _)| *number)
    }

    /// When the oldest answer was given that may have contents of a session.
    pub(super) fn oldest_with_contents(&self) -> Option<u64> {
        let answers = self.known.origins.values().flat_map(|origin| origin.answers.values());
        answers.filter(|answer| weight(&answer.outcome) > 0).map(|answer| answer.given_ms).min()
    }

    pub(super) fn known(&self) -> &Answers {
        &self.known
    }

    pub(super) fn recall(&mut self, request: Request) -> Recall {
        if request.origin == 0 {
            return Recall::New;
        }
        let Some(origin) = self.known.origins.get_mut(&request.origin) else { return Recall::New };
        if request.settled > origin.settled {
            origin.settled = request.settled;
            while let Some(first) = origin.answers.first_entry().filter(|first| *first.key() < request.settled) {
                leave(&mut self.bytes, &mut self.index, (request.origin, *first.key()), &first.remove());
            }
        }
        match origin.answers.get(&request.sequence) {
            Some(known) => Recall::Known(known.outcome.clone()),
            None if request.sequence < origin.settled => Recall::Settled,
            None => Recall::New,
        }
    }

    /// Whether the request was answered here before, or its sender has settled it.
    pub(super) fn knows(&self, request: Request) -> bool {
        let origin = self.known.origins.get(&request.origin);
        origin.is_some_and(|origin| request.sequence < origin.settled || origin.answers.contains_key(&request.sequence))
    }

    /// Remembers an answer, also if it is a refusal: a request that was refused must not succeed later through a
    /// delayed copy. Requests that could not be decided because fields were not in memory, or not readable, are decided
    /// anew.
    pub(super) fn remember(
        &mut self,
        request: Request,
        (slot, holds, footprint): (Slot, HeldKeys, Option<Footprint>),
        outcome: &Outcome,
    ) {
        let is_undecided =
            matches!(outcome, Outcome::Refused(Refusal::NotHere | Refusal::Unprepared | Refusal::UsedBefore { .. }));
        if request.origin == 0 || is_undecided {
            return;
        }
        let given_ms = self.known.clock_ms;
        let origin = self.known.origins.entry(request.origin).or_default();
        origin.settled = origin.settled.max(request.settled);
        origin.heard_ms = given_ms;
        let (id, answer) = (
            (request.origin, request.sequence),
            Remembered { slot, given_ms, outcome: outcome.clone(), holds, footprint },
        );
        let place = origin.answers.entry(request.sequence);
        if let Entry::Occupied(replaced) = &place {
            leave(&mut self.bytes, &mut self.index, id, replaced.get());
        }
        enter(&mut self.bytes, &mut self.index, id, &answer);
        match place {
            Entry::Occupied(place) => *place.into_mut() = answer,
            Entry::Vacant(place) => _ = place.insert(answer),
        }
    }

    /// Removes and returns the answers for sessions in a slot, because the slot moves to another shard.
    pub(super) fn take_slot(&mut self, slot: Slot) -> Vec<SlotAnswer> {
        let mut taken = Vec::new();
        if self.index.slots.get(slot) == 0 {
            return taken;
        }
        for (&number, origin) in &mut self.known.origins {
            for (sequence, answer) in origin.answers.extract_if(.., |_, answer| answer.slot == slot) {
                leave(&mut self.bytes, &mut self.index, (number, sequence), &answer);
                let Remembered { outcome, footprint, .. } = answer;
                taken.push(SlotAnswer { origin: number, settled: origin.settled, sequence, outcome, footprint });
            }
        }
        taken
    }

    /// Adds answers for sessions in a slot that has moved here, as if they had been given now.
    pub(super) fn put_slot(&mut self, slot: Slot, answers: Vec<SlotAnswer>) {
        for SlotAnswer { origin, settled, sequence, outcome, footprint } in answers {
            let request = Request { origin, sequence, settled };
            // Requests that are settled on either shard are not retried.
            if let Recall::New = self.recall(request) {
                self.remember(request, (slot, HeldKeys::Slot, footprint), &outcome);
            }
        }
    }

    /// Each origin with the sequence below which it retries nothing.
    pub(super) fn settled(&self) -> impl Iterator<Item = (u64, u64)> {
        let all = self.known.origins.iter().map(|(number, origin)| (*number, origin.settled));
        all.filter(|(_, settled)| *settled > 0)
    }

    /// Notes what an origin has told another shard: that it retries nothing below `settled`.
    pub(super) fn settle(&mut self, origin: u64, settled: u64) {
        self.known.origins.entry(origin).or_default().heard_ms = self.known.clock_ms;
        self.recall(Request { origin, sequence: 0, settled });
    }

    /// See [`Op::EndRequests`](crate::Op::EndRequests).
    pub(super) fn end_requests(&mut self, origin: u64, open: &[u64]) {
        let Some((sender, last)) = self.known.origins.get_mut(&origin).zip(open.last()) else { return };
        let ended = sender.answers.range_mut(..last).filter(|(sequence, _)| open.binary_search(sequence).is_err());
        ended.for_each(|(_, answer)| answer.holds = HeldKeys::None);
    }

    /// Advances the clock from one stamp to the next.
    pub(super) fn pass(&mut self, from: Stamp, to: Stamp) {
        let passed_ms = to.saturating_sub(from).min(ANSWER_LEAP_MS_MAX);
        self.known.clock_ms = self.known.clock_ms.saturating_add(passed_ms);
    }

    /// Drops answers that are outdated, a few origins at a time, and the same ones on every replica. By the rules of
    /// the first release, also those of whichever sender is looked at while the size limit is exceeded.
    pub(super) fn sweep(&mut self, shares_room: bool) {
        if !shares_room && self.bytes > ANSWERS_BYTES_MAX {
            self.make_room();
        }
        let Self { known: Answers { origins, swept, clock_ms }, bytes, index } = self;
        for _ in 0..ORIGINS_SWEPT_PER_APPLY {
            let Some((&number, origin)) = origins.range_mut(*swept..).next() else {
                *swept = 0;
                return;
            };
            let old = |since_ms: u64| since_ms.saturating_add(ANSWER_MS_MAX) <= *clock_ms;
            for _ in 0..ANSWERS_SWEPT_PER_ORIGIN {
                // Sequences are in the order of the answers, except for requests that overtook each other.
                let Some(first) = origin.answers.first_entry() else { break };
                let is_pushed_out = shares_room && *bytes > ANSWERS_BYTES_MAX;
                if !old(first.get().given_ms) && !is_pushed_out {
                    break;
                }
                leave(bytes, index, (number, *first.key()), &first.remove());
            }
            if origin.answers.is_empty() && old(origin.heard_ms) {
                origins.remove(&number);
            }
            *swept = number.saturating_add(1);
        }
    }

    /// Keeps of the answers that are `chosen` by their footprint only that they were given.
    pub(super) fn forget_contents(&mut self, chosen: impl Fn(Option<&Footprint>) -> bool) {
        let mut known = std::mem::take(&mut self.known);
        let answers = known.origins.values_mut().flat_map(|origin| origin.answers.values_mut());
        answers
            .filter(|answer| chosen(answer.footprint.as_ref()))
            .for_each(|answer| forget_contents(&mut answer.outcome));
        *self = Self::of(known);
    }

    /// Frees room at the expense of the sender that takes the most. Many clients of a node share one sender. So the
    /// contents of large answers go first: that such a request was applied is still known, and it is not applied twice.
    /// Only a sender without large answers loses whole ones.
    fn make_room(&mut self) {
        let size = |origin: &SenderAnswers| origin.answers.values().map(bytes_of).sum::<u64>();
        let Some((&number, origin)) = self.known.origins.iter_mut().max_by_key(|(_, origin)| size(origin)) else {
            return;
        };
        // The sender certainly waits for the lowest request that it has not settled. It may have the other answers.
        let (settled, enough) = (origin.settled, self.bytes.saturating_sub(ROOM_BYTES));
        let mut sequences: Vec<u64> = origin.answers.keys().copied().collect();
        sequences.sort_by_key(|sequence| *sequence <= settled);
        let mut shortened = false;
        for sequence in &sequences {
            let Some(answer) = origin.answers.get_mut(sequence).filter(|_| self.bytes > enough) else { break };
            if weight(&answer.outcome) >= LARGE_ANSWER_BYTES {
                self.bytes = self.bytes.saturating_sub(bytes_of(answer));
                answer.outcome = without_contents(&answer.outcome);
                self.bytes += bytes_of(answer);
                shortened = true;
            }
        }
        for sequence in sequences.iter().filter(|_| !shortened) {
            let Some(answer) = origin.answers.remove(sequence) else { break };
            leave(&mut self.bytes, &mut self.index, (number, *sequence), &answer);
            if self.bytes <= enough {
                break;
            }
        }
    }
}

/// Takes values, members and users out of an answer. Numbers stay.
pub(super) fn forget_contents(outcome: &mut Outcome) {
    if has_contents(outcome) {
        *outcome = without_contents(outcome);
    }
}

fn has_contents(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Many(outcomes) => outcomes.iter().any(has_contents),
        Outcome::Refused(refusal) => matches!(refusal, Refusal::Conflict { .. }),
        other => weight(other) > 0,
    }
}

/// What is left of a large answer. A conflict keeps its version, and [`needs_record`] tells that the rest of the record
/// has to be read again.
fn without_contents(outcome: &Outcome) -> Outcome {
    match outcome {
        Outcome::Refused(Refusal::Conflict { current }) => {
            let current = Box::new(View { fields: Fields::new(), owner: None, ..View::clone(current) });
            Outcome::Refused(Refusal::Conflict { current })
        }
        _ => Outcome::Refused(Refusal::AnswerForgotten),
    }
}

/// Whether a remembered answer is a conflict without the fields of the record.
pub(super) fn needs_record(outcome: &Outcome) -> bool {
    match outcome {
        Outcome::Refused(Refusal::Conflict { current }) => current.fields.is_empty() && current.field_count > 0,
        _ => false,
    }
}

/// Updates the counts and the index for a new answer.
fn enter(bytes: &mut u64, index: &mut AnswerIndex, (origin, sequence): (u64, u64), answer: &Remembered) {
    *bytes += bytes_of(answer);
    *index.slots.get_mut(answer.slot) += 1;
    if let Some(keys) = index.keys.get_mut() {
        keys.extend(keys_of(answer).map(|key| (key.hash(), origin, sequence)));
    }
}

/// The same for a removed one.
fn leave(bytes: &mut u64, index: &mut AnswerIndex, (origin, sequence): (u64, u64), answer: &Remembered) {
    *bytes = bytes.saturating_sub(bytes_of(answer));
    let left = index.slots.get_mut(answer.slot);
    *left = left.saturating_sub(1);
    let Some(keys) = index.keys.get_mut() else { return };
    for key in keys_of(answer) {
        keys.remove(&(key.hash(), origin, sequence));
    }
}

fn keys_of(answer: &Remembered) -> impl Iterator<Item = &Key> {
    answer.footprint.iter().flat_map(|footprint| &footprint.keys).map(|(key, _)| key)
}

fn bytes_of(answer: &Remembered) -> u64 {
    ANSWER_OVERHEAD_BYTES * (1 + keys_of(answer).count() as u64) + weight(&answer.outcome)
}

/// The approximate memory that an outcome uses besides its own size.
pub(super) fn weight(outcome: &Outcome) -> u64 {
    const EACH: u64 = 32;
    match outcome {
        Outcome::Done | Outcome::Nothing | Outcome::Count(_) | Outcome::Score(_) => 0,
        Outcome::Written { .. } | Outcome::Settled(_) => 0,
        Outcome::Bytes(bytes) => bytes.len() as u64,
        Outcome::Members(members) => members.iter().map(|member| EACH + member.len() as u64).sum(),
        Outcome::Scored(members) => members.iter().map(|(member, _)| EACH + member.len() as u64).sum(),
        Outcome::Record(view) => view.as_ref().map_or(0, |view| EACH + view.fields.bytes()),
        Outcome::Many(outcomes) => outcomes.iter().map(|outcome| EACH + weight(outcome)).sum(),
        Outcome::Refused(Refusal::Conflict { current }) => EACH + current.fields.bytes(),
        Outcome::Refused(_) => EACH,
    }
}
