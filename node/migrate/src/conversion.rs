//! Sessions of other stores in Sojourn's terms, and the reverse.

use sojourn_cluster::backend::formats;
use sojourn_core::{
    Body, Incarnation, Kind, Life, Owner, Record, RegionId, Stamp, Version, View, ids::NEVER, policy::Policy,
};
use sojourn_stores::StoredSession;
use std::hash::{DefaultHasher, Hash, Hasher};

/// Differences between two deadlines up to this are none: some stores keep whole seconds, and clocks differ.
const DEADLINE_MS_MIN: u64 = 2_000;

/// A session of another store as a record. Its version follows from its contents, so it is the same at each reading, and a
/// client that writes only over what it has seen gets along with that. `format` is the region's data format.
pub fn record(id: &[u8], stored: &StoredSession, now: Stamp, policy: &Policy, region: RegionId, format: u8) -> Record {
    let mut owner = owner(id, stored, policy);
    owner.iter_mut().for_each(|owner| formats::fit_to_format(owner, format));
    let idle_deadline = stored.deadline.unwrap_or(NEVER);
    let idle_timeout_ms = match stored.deadline {
        None => 0,
        Some(_) if policy.idle_timeout_ms > 0 && policy.is_session(id) => policy.idle_timeout_ms,
        Some(deadline) => deadline.saturating_sub(now).max(1),
    };
    let latest = if idle_deadline == NEVER { 0 } else { idle_deadline };
    Record {
        incarnation: Incarnation::of_other_store(region),
        version: Version { epoch: 1, home_epoch: 0, sequence: version(stored) },
        home: region,
        kind: stored.kind,
        life: Life::Live.into(),
        written: now,
        idle_timeout_ms,
        idle_deadline,
        absolute_deadline: now.saturating_add(policy.foreign_absolute_ms).max(latest),
        ban: None,
        owner,
        body: Body::Hot(stored.fields.clone()),
    }
}

/// The version of a session by its contents.
pub fn version(stored: &StoredSession) -> u64 {
    let mut hasher = DefaultHasher::new();
    (stored.kind as u8).hash(&mut hasher);
    stored.fields.iter().for_each(|pair| pair.hash(&mut hasher));
    // The next versions have to fit behind it.
    hasher.finish() >> 1
}

/// The user and labels of a session, where the namespace says how to find them.
pub fn owner(id: &[u8], stored: &StoredSession, policy: &Policy) -> Option<Box<Owner>> {
    formats::owner_of(policy, id, stored.kind, &stored.fields).map(Box::new)
}

/// A session of Sojourn as another store keeps it; `None` if its fields are not at hand.
pub fn stored(record: &Record) -> Option<StoredSession> {
    let Body::Hot(fields) = &record.body else { return None };
    let deadline = record.deadline();
    let has_end = record.idle_timeout_ms > 0 && deadline != NEVER;
    Some(StoredSession { kind: record.kind, fields: fields.clone(), deadline: has_end.then_some(deadline) })
}

/// The same for a session as readers see it.
pub fn stored_view(view: &View) -> StoredSession {
    let deadline = view.deadline();
    let has_end = view.idle_timeout_ms > 0 && deadline != NEVER;
    StoredSession { kind: view.kind, fields: view.fields.clone(), deadline: has_end.then_some(deadline) }
}

/// A record as it is written to Sojourn.
pub fn view(record: &Record) -> Option<View> {
    View::of(record, &sojourn_core::Projection::Whole, record.idle_deadline).ok()
}

/// Whether two stores have the same session. Values that are JSON may differ in spaces and in the order of their keys.
pub fn is_same(one: &StoredSession, other: &StoredSession) -> bool {
    let near = match (one.deadline, other.deadline) {
        (Some(one), Some(other)) => one.abs_diff(other) <= DEADLINE_MS_MIN,
        (one, other) => one == other,
    };
    near && has_same_contents(one, other)
}

/// Whether two stores differ by themselves in a session: it ends about now, or one of them has no sessions without an end.
pub fn is_no_sign(one: Option<&StoredSession>, other: Option<&StoredSession>, now: Stamp) -> bool {
    match (one, other) {
        (Some(one), Some(other)) => one.deadline.is_none() != other.deadline.is_none() && has_same_contents(one, other),
        _ => one.or(other).is_none_or(|only| only.deadline.is_some_and(|end| end <= now + DEADLINE_MS_MIN)),
    }
}

/// The same without regard to when the session ends.
pub fn has_same_contents(one: &StoredSession, other: &StoredSession) -> bool {
    if one.kind != other.kind {
        return false;
    }
    let parsed = |session: &StoredSession| serde_json::from_slice::<serde_json::Value>(session.as_value()?).ok();
    one.fields == other.fields
        || one.kind == Kind::String && parsed(one).is_some_and(|json| Some(json) == parsed(other))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::policy::FieldsFormat;

    #[test]
    fn a_session_comes_back_as_it_was() {
        let policy = Policy { fields: FieldsFormat::Json, user_path: "user".to_owned(), ..Policy::default() };
        for deadline in [None, Some(90_000)] {
            let session = StoredSession::value(*br#"{"user":7}"#, deadline);
            let record = record(b"id", &session, 60_000, &policy, RegionId(2), sojourn_proto::wire::FORMAT_VERSION);
            assert!(record.is_live(80_000) && record.owner.as_ref().is_some_and(|owner| &*owner.user == b"7"));
            assert_eq!(stored(&record), Some(session.clone()));
            assert_eq!(view(&record).as_ref().map(stored_view), Some(session));
        }
    }

    #[test]
    fn spaces_and_the_order_of_keys_are_no_difference() {
        let session = |text: &str, deadline| StoredSession::value(text.as_bytes(), deadline);
        assert!(is_same(&session(r#"{"a":1,"b":2}"#, Some(10_000)), &session(r#"{ "b": 2, "a": 1 }"#, Some(10_900))));
        assert!(!is_same(&session("a", Some(10_000)), &session("a", Some(20_000))));
        assert!(
            !is_same(&session("a", None), &session("a", Some(1))) && !is_same(&session("a", None), &session("b", None))
        );
    }
}
