//! Reads. They change nothing, and do not return sessions whose deadline has passed.

use super::{State, Usage, rank_range};
use crate::{
    change_feed::FeedBounds,
    command::Refusal,
    ids::{Key, NamespaceId, Slot, Stamp},
    query::{Answer, Filter, Projection, Query, SlotsFrom, View},
    session::{Body, Fields, Life, Record},
    version_token::Token,
};

/// The maximum number of records and keys in one page of slots, since a page is read at once.
const SLOT_ENTRIES_MAX: usize = 4_096;

/// Their approximate maximum size in bytes; a page always holds at least one record.
const SLOT_PAGE_BYTES: u64 = 256 << 10;

impl View {
    /// The parts of a record that `projection` selects, with the given idle deadline.
    ///
    /// # Errors
    /// [`Refusal::NotHere`] if fields are requested that are not in memory.
    pub fn of(record: &Record, projection: &Projection, idle_deadline: Stamp) -> Result<Self, Refusal> {
        let fields = match (&record.body, projection) {
            (_, Projection::Summary | Projection::LastUse) => Fields::new(),
            (Body::Hot(fields), Projection::Whole | Projection::Inspection) => fields.clone(),
            (Body::Hot(fields), Projection::Fields(names)) => {
                let found = names.iter().filter_map(|name| Some((&**name, fields.get(name)?)));
                Fields::from_slices(found.collect())
            }
            (Body::Hot(fields), Projection::Range { start, stop }) => {
                let places = rank_range(*start, *stop, fields.len());
                Fields::from_slices(fields.iter().skip(places.start).take(places.len()).collect())
            }
            (Body::Hot(fields), Projection::Ranks(ranks)) => Fields::from_slices(ranks.select(fields)),
            (Body::Cold { .. }, _) => return Err(Refusal::NotHere),
        };

        Ok(Self {
            kind: record.kind,
            incarnation: record.incarnation,
            version: record.version,
            home: record.home,
            written: record.written,
            idle_timeout_ms: record.idle_timeout_ms,
            idle_deadline,
            absolute_deadline: record.absolute_deadline,
            owner: record.owner.clone(),
            field_count: record.field_count(),
            bytes: record.body_bytes(),
            fields,
        })
    }
}

/// Returns the idle deadline of a record if the leader has extended it in memory only.
pub type Touched<'a> = &'a dyn Fn(&Key, &Record) -> Option<Stamp>;

impl State {
    /// Answers a query at `now`. `touched` returns idle deadlines that the leader has extended in memory only. Also
    /// returns the key of a session that was hidden because its deadline has passed, if its expiry is not logged yet:
    /// the leader logs it before it answers.
    pub fn query(&self, now: Stamp, touched: Touched<'_>, query: &Query) -> (Answer, Option<Key>) {
        if let Some(moved) = self.moved(query) {
            return (moved, None);
        }
        let answer = match query {
            Query::Get { key, projection } => return self.get(now, touched, key, projection),
            Query::GetAtHome { key, projection } | Query::GetLeased { key, projection, .. } => {
                match self.home_elsewhere(key) {
                    Some(home) => Answer::Elsewhere(home),
                    None => return self.get_since(now, touched, (key, projection), None),
                }
            }
            Query::GetCopy { key, projection } => return self.get_since(now, touched, (key, projection), None),
            Query::GetSince { key, projection, token } => {
                return self.get_since(now, touched, (key, projection), *token);
            }
            Query::Scan { namespace, filter, from, count, until: _ } => {
                self.scan(now, touched, *namespace, filter, *from, *count)
            }
            Query::Count { namespace, filter } => self.count(now, touched, *namespace, filter),
            Query::CountSlot { slot, namespace } => {
                let records = self.of_slot(*slot, *namespace, 0);
                let sessions = records.filter(|(key, record)| self.is_alive(now, touched, key, record));
                Answer::Total { sessions: sessions.count() as u64, bytes: 0, expiring: None }
            }
            Query::Recall { .. } => Answer::Record(None),
            Query::RevocationEpoch { namespace, user } => Answer::Epoch(self.login_epoch(*namespace, user)),
            Query::Revocations { of } => Answer::Revocations(self.revocation_page(now, of)),
            Query::Random { namespace, seed } => self.random(now, touched, *namespace, *seed),
            Query::Slots { slots, copy } => {
                let nothing = SlotsFrom { since: Stamp::MAX, after: None };
                let (SlotsFrom { since, after }, entries_max) = match copy {
                    Some(copy) => (copy, SLOT_ENTRIES_MAX),
                    None => (&nothing, 0),
                };
                let bounds = FeedBounds { entries_max, bytes_max: SLOT_PAGE_BYTES };
                let mut page = self.slot_page(slots, *since, after.as_ref(), bounds);
                page.seed = copy.is_none().then(|| Box::new(self.seed()));
                Answer::Slots(Box::new(page))
            }
        };
        (answer, None)
    }

    /// The answer that another shard serves the requested slot, if that is so.
    fn moved(&self, query: &Query) -> Option<Answer> {
        if self.holds().is_empty() {
            return None;
        }
        let slot = match query {
            Query::CountSlot { slot, .. } => *slot,
            Query::Scan { from, until: Some(until), .. } => {
                let first = Slot::new(from.unwrap_or_default().slot)?;
                return (!self.serves_all(first, *until)).then_some(Answer::SlotMoved { to: None });
            }
            other => other.key()?.slot(),
        };
        (!self.serves(slot)).then(|| Answer::SlotMoved { to: self.served_by(slot) })
    }

    /// Whether a read would wait for the disk or for the log, or would return more than `bytes_max`.
    pub fn is_slow(&self, now: Stamp, query: &Query, bytes_max: u64) -> bool {
        let Some((key, projection)) = query.session() else { return false };
        self.records.summary(key).is_some_and(|record| {
            let is_large = projection.needs_fields() && (record.is_cold || record.bytes > bytes_max);
            record.deadline.is_some_and(|deadline| deadline <= now || is_large)
        })
    }

    /// The home region of a session that is frozen for a move.
    pub fn frozen_home(&self, key: &Key) -> Option<crate::RegionId> {
        self.records.frozen(key).map(|record| record.home)
    }

    fn get(&self, now: Stamp, touched: Touched<'_>, key: &Key, projection: &Projection) -> (Answer, Option<Key>) {
        let Some((record, last_use)) = &self.records.look(key).filter(|(record, _)| record.life == Life::Live) else {
            return (Answer::Record(None), None);
        };
        if is_overdue(now, touched, key, record) {
            return (Answer::Record(None), self.orders(key, record).then(|| key.clone()));
        }
        if self.is_revoked(key, record) {
            return (Answer::Record(None), None);
        }
        if projection.needs_fields() && *projection != Projection::Inspection {
            last_use.set_read(now.saturating_sub(record.written));
        } else {
            last_use.set();
        }
        let mut view = View::of(record, projection, idle_deadline(touched, key, record)).ok();
        if let (Projection::LastUse, Some(view)) = (projection, &mut view) {
            view.written = view.written.saturating_add(last_use.read_after_ms());
        }
        (Answer::Record(view.map(Box::new)), None)
    }

    fn get_since(
        &self,
        now: Stamp,
        touched: Touched<'_>,
        (key, projection): (&Key, &Projection),
        token: Option<Token>,
    ) -> (Answer, Option<Key>) {
        let (answer, hidden) = self.get(now, touched, key, projection);
        let Answer::Record(view) = answer else { return (answer, hidden) };
        let known = self.record(key).map(|record| {
            let Record { incarnation, version, .. } = *record;
            Token { incarnation, version, ended: view.is_none() }
        });
        // A session that is no longer known has ended.
        let token = known.or_else(|| token.map(Token::ended));
        (Answer::Seen { view, token, age_ms: 0 }, hidden)
    }

    fn count(&self, now: Stamp, touched: Touched<'_>, namespace: NamespaceId, filter: &Filter) -> Answer {
        if *filter == Filter::default() {
            let Usage { sessions, bytes } = self.usage(namespace);
            return Answer::Total { sessions, bytes, expiring: Some(self.index.expiring(namespace)) };
        }
        let (mut sessions, mut bytes, mut from) = (0, 0, None);
        loop {
            let (counted, next) = self.count_page(now, touched, namespace, filter, from);
            sessions += counted.sessions;
            bytes += counted.bytes;
            if next.is_none() {
                return Answer::Total { sessions, bytes, expiring: None };
            }
            from = next;
        }
    }

    /// Whether a listing at `now` may show the record.
    pub fn is_alive(&self, now: Stamp, touched: Touched<'_>, key: &Key, record: &Record) -> bool {
        let is_over = is_overdue(now, touched, key, record) || self.is_revoked(key, record);
        record.life == Life::Live && !is_over && self.may_hold(key, record)
    }
}

/// The idle deadline, including extensions that only the leader has in memory.
pub(super) fn idle_deadline(touched: Touched<'_>, key: &Key, record: &Record) -> Stamp {
    touched(key, record)
        .map_or(record.idle_deadline, |later| record.idle_deadline.max(later.min(record.absolute_deadline)))
}

fn is_overdue(now: Stamp, touched: Touched<'_>, key: &Key, record: &Record) -> bool {
    now >= idle_deadline(touched, key, record).min(record.absolute_deadline)
}
