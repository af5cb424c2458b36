//! What a request knows of its session, and what it has changed. Pure, without IO.

use super::{
    SessionError,
    kept::{Change, Kept, Merged, Winner, mark},
};
use crate::{Error, Expiry, Owner, Patch, Session as Record, SessionId, Version};
use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// How long after its last known use a session is touched, at most.
const TOUCH_AFTER_MAX: Duration = Duration::from_secs(60);

/// How the keys of values and the names of labels begin that are not the application's.
pub(super) const OWN: &str = "sojourn.";

/// For how long the session is kept after its last use, in ms, if its visitor wants to be remembered.
pub(super) const REMEMBERED: &str = "sojourn.remembered";

/// Before a key: the saved value from before a merge, until the application writes the value again. JSON does not tell a list from a
/// tuple, or a map from an enum, so what was united may be of no type that the application knows.
const UNMERGED: &str = "sojourn.unmerged.";

/// Values to set, and with `None` to remove, by key. Values are JSON.
pub(super) type Changes = BTreeMap<String, Option<Bytes>>;

#[derive(Default)]
pub(super) struct State {
    /// Whether the store was asked, or need not be.
    pub is_read: bool,
    /// The session as the store has it, as far as it is known.
    pub live: Option<Live>,
    /// What is to be saved.
    pub changes: Changes,
    /// Whether this request has ended the session that its cookie named.
    pub has_ended: bool,
    /// Whether this request has written.
    pub has_written: bool,
    /// Whether the response is on its way.
    pub is_answered: bool,
    /// Whether the browser has to keep the session's cookie for another time than before.
    pub has_new_lifetime: bool,
    /// Why nothing can be saved, if the request goes on nevertheless: with a copy as `live`, or without.
    pub outage: Option<Error>,
    /// What the browser has brought along from an outage.
    pub brought: Kept,
    /// What of that is not in `changes`, but waits for a handler.
    pub waiting: Kept,
    /// What a visitor without a session is to get for the tokens of forms.
    pub forms_secret: Option<String>,
}

/// A session in the store.
pub(super) struct Live {
    pub id: SessionId,
    /// The version of which all `fields` are known. The store may have a later one.
    pub version: Version,
    pub owner: Option<Owner>,
    pub fields: BTreeMap<Bytes, Bytes>,
    pub needs_touch: bool,
}

impl Live {
    /// A session as it was read. `now_ms` is the nodes' time.
    pub fn read(record: Record, now_ms: u64) -> Self {
        let Record { id, version, owner, fields, idle_timeout_ms, idle_deadline_ms, .. } = record;
        let touch_after_ms = (idle_timeout_ms / 10).min(TOUCH_AFTER_MAX.as_millis() as u64);
        let unused_ms = now_ms.saturating_add(idle_timeout_ms).saturating_sub(idle_deadline_ms);
        let needs_touch = idle_timeout_ms > 0 && unused_ms >= touch_after_ms;
        Self { id, version, owner, fields, needs_touch }
    }
}

impl State {
    /// The value of a key as this request has left it.
    pub fn value(&self, key: &str) -> Option<&Bytes> {
        match self.changes.get(key) {
            Some(change) => change.as_ref(),
            None => self.saved_value(key),
        }
    }

    /// The same as a value of the application.
    pub fn typed<T: DeserializeOwned>(&self, key: &str) -> Result<Option<T>, SessionError> {
        parsed(key, self.value(key)).or_else(|unfit| match self.value(&format!("{UNMERGED}{key}")) {
            Some(unmerged) => parsed(key, Some(unmerged)),
            None => Err(unfit),
        })
    }

    /// The keys of all values as this request has left them, in order.
    pub fn keys(&self) -> Vec<String> {
        let saved = self.live.iter().flat_map(|live| live.fields.keys()).filter_map(|key| str::from_utf8(key).ok());
        let all: BTreeSet<&str> = saved.chain(self.changes.keys().map(String::as_str)).collect();
        all.into_iter().filter(|key| self.value(key).is_some()).map(str::to_owned).collect()
    }

    /// Whether nothing is known of the session, not even whether there is one.
    pub fn is_blind(&self) -> bool {
        self.live.is_none() && self.outage.is_some()
    }

    /// Whether the request goes on without the session, or with changes that only the browser has.
    pub fn is_degraded(&self) -> bool {
        self.is_blind() || self.outage.is_some() && !self.changes.is_empty()
    }

    /// Changes a value.
    pub fn change(&mut self, key: &str, value: Option<Bytes>) {
        self.set(key, value);
        let unmerged = format!("{UNMERGED}{key}");
        if self.value(&unmerged).is_some() {
            self.set(&unmerged, None);
        }
    }

    /// What is stored like that already, as far as that is known, is not written again.
    fn set(&mut self, key: &str, value: Option<Bytes>) {
        if !self.is_blind() && self.saved_value(key) == value.as_ref() {
            self.changes.remove(key);
        } else {
            self.changes.insert(key.to_owned(), value);
        }
    }

    fn saved_value(&self, key: &str) -> Option<&Bytes> {
        self.live.as_ref()?.fields.get(key.as_bytes())
    }

    /// Takes what a browser has kept into the changes. What loses, or has lost before, goes on waiting.
    pub fn merge(&mut self, kept: Kept, winner: Winner) {
        for (key, change) in kept {
            if change.has_lost && winner == Winner::Saved {
                self.waiting.insert(key, change);
            } else if self.is_blind() {
                self.changes.insert(key, change.value);
            } else {
                let before = self.value(&key).cloned();
                let Merged { value, is_united, has_lost } = change.merged(before.as_ref(), winner);
                let unmerged = format!("{UNMERGED}{key}");
                if !is_united && value != before {
                    self.change(&key, value);
                } else if value != before {
                    // That of an earlier merge is the last one that is known to fit.
                    self.set(&unmerged, self.value(&unmerged).cloned().or(before));
                    self.set(&key, value);
                }
                if has_lost {
                    self.waiting.insert(key, Change { has_lost, ..change });
                }
            }
        }
    }

    /// Forgets what this request has changed, but not what the browser keeps for earlier ones.
    pub fn drop_changes(&mut self) {
        self.changes.clear();
        if self.outage.is_some() {
            self.merge(self.brought.clone(), Winner::Saved);
        }
    }

    /// What the browser has to keep after this request.
    pub fn to_keep(&self) -> Kept {
        let mut kept = if self.has_ended { Kept::new() } else { self.waiting.clone() };
        let unsaved = self.changes.iter().filter(|(key, _)| self.outage.is_some() && !key.starts_with(UNMERGED));
        kept.extend(unsaved.map(|(key, value)| {
            let brought = self.brought.get(key).filter(|brought| !brought.has_lost);
            let is_only_merged = self.changes.get(&format!("{UNMERGED}{key}")).is_some_and(Option::is_some);
            let over = if self.is_blind() {
                brought.and_then(|brought| brought.over)
            } else {
                self.saved_value(key).map(mark)
            };
            let change = brought.filter(|_| is_only_merged).cloned();
            (key.clone(), change.unwrap_or(Change { value: value.clone(), over, has_lost: false }))
        }));
        kept
    }

    /// The lifetime that the changes give the session, if they do. `usual` is that of the layer.
    fn expiry(&self, usual: Option<Duration>) -> Option<Expiry> {
        let remembered = parsed(REMEMBERED, self.changes.get(REMEMBERED)?.as_ref()).ok()?.map(Duration::from_millis);
        Some(remembered.or(usual).map_or(Expiry::NamespaceDefault, Expiry::After))
    }

    /// The changes as a write to the session, perhaps only `over` a version, or with another owner.
    pub fn patch(&self, lifetime: Option<Duration>, over: Option<Version>, owner: Option<Owner>) -> Patch {
        let patch = Patch { if_version: over, expiry: self.expiry(lifetime), owner, ..Patch::new() };
        self.changes.iter().fold(patch, |patch, (key, value)| match value {
            Some(value) => patch.set(key, value),
            None => patch.remove(key),
        })
    }

    /// Notes that the changes were saved.
    pub fn saved(&mut self) {
        self.has_written = true;
        self.has_new_lifetime |= self.changes.contains_key(REMEMBERED);
        let changes = std::mem::take(&mut self.changes);
        let Some(live) = &mut self.live else { return };
        live.needs_touch = false;
        for (key, value) in changes {
            match value {
                Some(value) => live.fields.insert(key.into(), value),
                None => live.fields.remove(key.as_bytes()),
            };
        }
    }
}

/// A value of the application as JSON.
pub(super) fn json(key: &str, value: &impl Serialize) -> Result<Bytes, SessionError> {
    serde_json::to_vec(value).map(Bytes::from).map_err(|cause| unfit(key, &cause))
}

/// JSON as a value of the application.
pub(super) fn parsed<T: DeserializeOwned>(key: &str, json: Option<&Bytes>) -> Result<Option<T>, SessionError> {
    json.map(|json| serde_json::from_slice(json)).transpose().map_err(|cause| unfit(key, &cause))
}

fn unfit(key: &str, cause: &serde_json::Error) -> SessionError {
    SessionError::Value { key: key.to_owned(), cause: cause.to_string() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(fields: &[(&str, &str)]) -> State {
        let fields = fields.iter().map(|(key, value)| (Bytes::from(key.to_string()), Bytes::from(value.to_string())));
        let (version, fields) = (Version::default(), fields.collect());
        let live = Live { id: "s".into(), version, owner: None, fields, needs_touch: true };
        State { is_read: true, live: Some(live), ..State::default() }
    }

    #[test]
    fn only_what_differs_is_written() {
        let mut state = stored(&[("a", "1"), ("b", "2")]);
        state.change("a", Some("1".into()));
        state.change("c", None);
        assert!(state.changes.is_empty());
        state.change("a", Some("3".into()));
        state.change("b", None);
        assert_eq!((state.typed::<u8>("a"), state.typed::<u8>("b")), (Ok(Some(3)), Ok(None)));
        assert!(matches!(state.typed::<String>("a"), Err(SessionError::Value { .. })));
        state.change("a", Some("1".into()));
        assert_eq!(state.changes.len(), 1, "changed back");
        state.change("a", Some("3".into()));
        state.saved();
        assert!(state.changes.is_empty() && state.has_written);
        assert_eq!((state.typed::<u8>("a"), state.typed::<u8>("b")), (Ok(Some(3)), Ok(None)));
    }

    #[test]
    fn a_value_is_removed_although_nobody_knows_whether_it_is_there() {
        let mut state = State { outage: Some(Error::Gone), ..State::default() };
        state.change("a", None);
        assert_eq!(state.changes.len(), 1);
        state.outage = None;
        state.change("a", None);
        assert!(state.changes.is_empty(), "there is no session");
    }

    #[test]
    fn a_union_that_the_application_cannot_read_does_not_count() {
        let mut state = State { outage: Some(Error::Gone), ..stored(&[("place", "[1,2]")]) };
        state.brought =
            Kept::from([("place".to_owned(), Change { value: Some("[3,4]".into()), over: None, has_lost: false })]);
        state.merge(state.brought.clone(), Winner::Saved);
        assert_eq!(state.to_keep(), state.brought, "it was merged with a copy");
        state.saved();
        assert_eq!((state.typed("place"), state.typed("place")), (Ok(Some(vec![1, 2, 3, 4])), Ok(Some((1, 2)))));
        state.change("place", Some("[5,6]".into()));
        assert_eq!(state.keys(), ["place"]);
    }

    #[test]
    fn a_session_is_touched_once_a_tenth_of_its_time_is_over() {
        let record = |idle_deadline_ms| Record {
            idle_timeout_ms: 100_000,
            idle_deadline_ms,
            ..Record::from(sojourn_proto::sessions::v1::Session::default())
        };
        let needs_touch = |now_ms| Live::read(record(200_000), now_ms).needs_touch;
        assert_eq!([100_000, 109_999, 110_000, 150_000].map(needs_touch), [false, false, true, true]);
        let endless = Record { idle_timeout_ms: 0, ..record(0) };
        assert!(!Live::read(endless, 5).needs_touch);
    }
}
