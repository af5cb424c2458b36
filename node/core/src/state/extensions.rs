//! Operations that only change when a session ends: touches and `EXPIRE`. Most page views are one of them.
//!
//! They work on the header of a packed record where it is stored, unless its owner has a bearing on the result.

use super::{
    Edited, Edition, Effect, Event, State, apply_context::ApplyContext, dirty_records::Part, edits, sessions::written,
};
use crate::{
    Bug,
    command::{ExpireCondition, Expiry, Op, Outcome, Refusal},
    expiry::Times,
    ids::{Key, NEVER, Stamp},
    session::{Life, Record, Version},
};
use std::{ops::Deref, sync::Arc};

/// The session that such an operation is about.
enum Session {
    /// A live packed record without its owner and fields, and the end of its login's lifetime.
    Header(Record, Stamp),
    Whole(Arc<Record>),
}

impl Deref for Session {
    type Target = Record;

    fn deref(&self) -> &Record {
        match self {
            Self::Header(header, _) => header,
            Self::Whole(record) => record,
        }
    }
}

impl Op {
    /// Whether it is one of these.
    pub(super) fn is_extension(&self) -> bool {
        matches!(self, Self::Touch | Self::LateTouch { .. } | Self::Extend { .. } | Self::SetExpiry { .. })
    }
}

impl ApplyContext<'_> {
    pub(super) fn touch(&mut self, key: &Key) -> Result<Outcome, Refusal> {
        let session = self.live_session(key).ok_or(Refusal::Gone)?;
        let times = match self.state.plants.has(Bug::TouchPastAbsolute) {
            false => Times::touched(self.stamp, &self.rules, &session),
            true => Times::rolled(self.stamp, &self.rules, Expiry::Keep, &session),
        };
        Ok(self.move_idle_deadline(key, &session, times))
    }

    /// See [`Op::LateTouch`].
    pub(super) fn touch_late(&mut self, key: &Key, timeout_ms: u64, age_ms: u64) -> Result<Outcome, Refusal> {
        let session = self.live_session(key).ok_or(Refusal::Gone)?;
        if session.idle_timeout_ms != timeout_ms {
            return Ok(written(&session));
        }
        let times = Times::touched(self.stamp.saturating_sub(age_ms), &self.rules, &session);
        Ok(self.move_idle_deadline(key, &session, times))
    }

    /// Extends the idle deadline to what a leader has already confirmed, even if the stamp is past the old deadline:
    /// nobody was told yet that the session has ended, otherwise its end would be in the log.
    pub(super) fn extend(&mut self, key: &Key, version: Option<Version>, deadline: Stamp) -> Outcome {
        let whole = || self.state.records.get(key).map(Session::Whole);
        let Some(old) = self.header(key).or_else(whole) else { return Outcome::Count(0) };
        let bound = if self.state.plants.has(Bug::TouchPastAbsolute) { Stamp::MAX } else { old.absolute_deadline };
        let idle_deadline = deadline.min(bound);
        let same = self.state.orders(key, &old)
            && old.life == Life::Live
            && version.is_none_or(|version| version == old.version);
        let later = same && old.idle_timeout_ms > 0 && idle_deadline > old.idle_deadline;
        if later {
            let Record { idle_timeout_ms, absolute_deadline, .. } = *old;
            self.move_idle_deadline(key, &old, Times { idle_timeout_ms, idle_deadline, absolute_deadline });
        }
        Outcome::Count(i64::from(later))
    }

    pub(super) fn set_expiry(&mut self, key: &Key, expiry: Expiry, condition: ExpireCondition) -> Outcome {
        let Some(session) = self.live_session(key) else {
            if (Op::SetExpiry { expiry, condition }).logs_out(self.stamp) {
                self.delete_missing(key);
            }
            return Outcome::Count(0);
        };
        let is_timed = session.idle_timeout_ms > 0;
        let deadline = Some(session.idle_deadline).filter(|deadline| is_timed && *deadline != NEVER);
        let times = self.times_of(&session, expiry);
        let is_met = if expiry == Expiry::Never { is_timed } else { condition.is_met(deadline, times.idle_deadline) };
        if is_met {
            self.set_times(key, &session, times, expiry);
        }
        Outcome::Count(i64::from(is_met))
    }

    /// Gives a live session the deadline that a client states. One that has passed destroys it.
    pub(super) fn expire_at(&mut self, key: &Key, record: &Arc<Record>, expiry: Expiry) {
        self.set_times(key, &Session::Whole(record.clone()), self.times(expiry, Some(record)), expiry);
    }

    fn set_times(&mut self, key: &Key, session: &Session, times: Times, expiry: Expiry) {
        let event = if expiry == Expiry::Never { Event::Persist } else { Event::Expire };
        match session {
            _ if times.idle_deadline <= self.stamp => self.end(key, false),
            Session::Whole(old) => self.retime(key, old, times, event),
            Session::Header(old, _) => {
                let version = self.next_version(key, old.home, old.version);
                self.place_header(key, old, &self.retimed(old, times, version), event);
            }
        }
    }

    /// Changes the times of a live session. They are part of the body, so this creates a new version.
    pub(super) fn retime(&mut self, key: &Key, old: &Record, times: Times, event: Event) {
        let version = self.next_version(key, old.home, old.version);
        self.place(key, self.with_login(key, Some(old), self.retimed(old, times, version)), event);
    }

    /// This creates no new version.
    fn move_idle_deadline(&mut self, key: &Key, old: &Session, times: Times) -> Outcome {
        let mut touched = self.retimed(old, times, old.version);
        // Replicas keep the later time of one version, and its last write may have been stamped by another region's clock.
        if self.state.edition >= Edition::Format12 {
            touched.written = touched.written.max(old.written);
        }
        let outcome = written(&touched);
        match old {
            Session::Header(old, _) => self.place_header(key, old, &touched, Event::Touched),
            Session::Whole(_) => drop(self.place(key, touched, Event::Touched)),
        }
        outcome
    }

    fn retimed(&self, old: &Record, times: Times, version: Version) -> Record {
        let Times { idle_timeout_ms, idle_deadline, absolute_deadline } = times;
        Record { version, written: self.stamp, idle_timeout_ms, idle_deadline, absolute_deadline, ..old.clone() }
    }

    fn times_of(&self, session: &Session, expiry: Expiry) -> Times {
        let times = self.times(expiry, Some(session));
        if let Session::Header(_, lifetime_end) = session { times.until(*lifetime_end) } else { times }
    }

    /// See [`Self::live`].
    fn live_session(&mut self, key: &Key) -> Option<Session> {
        if let Some(header) = self.header(key).filter(|header| header.is_live(self.stamp)) {
            self.state.records.last_use(key)?.set();
            return Some(header);
        }
        self.state.records.focus(key);
        self.live(key).map(Session::Whole)
    }

    /// `None` unless a [`Session::Header`] gives the same results as the whole record.
    fn header(&self, key: &Key) -> Option<Session> {
        // The fields of a journal entry say where it may be held.
        let (header, owner) = self.state.records.header(key).filter(|_| !key.namespace().is_reserved())?;
        if header.life != Life::Live || header.is_large() {
            return None;
        }
        let Some(owner) = owner else { return Some(Session::Header(header, NEVER)) };
        let (login, rules) = (owner.login()?, self.rules.logins);
        let has_user = !owner.user.is_empty();
        let start = rules.start(&login, has_user, header.incarnation);
        let is_plain = self.keeps_login(&login, has_user) && !self.state.may_be_revoked(key, owner.user, &login);
        is_plain.then(|| Session::Header(header, start.map_or(NEVER, |at| at.saturating_add(rules.lifetime_ms))))
    }

    /// [`Self::place`] for a packed record of which only the header changes.
    fn place_header(&mut self, key: &Key, before: &Record, after: &Record, event: Event) {
        let told = self.state.is_primary_of(key, after);
        let State { records, given, index, unsaved, changed, edition, region, .. } = &mut *self.state;
        given.remove(key);
        let Some(packed) = records.replace_header(key, before, after) else { return };
        index.change(key, before, after);
        unsaved.note_packed(key, packed, Part::Head);
        let edited = Edited::between(*region, before, after, edits::is_unchanged(*edition, before, after));
        let record = changed.copy(packed);
        self.effects.push(Effect { key: key.clone(), event, record, told, created: false, deleted: None, edited });
    }
}
