//! A session as exports and backups carry it, and as people write it for an import.

use super::{Lifetime, Pairs, Text, Time, text::whole_number};
use crate::api::session::{field, kind_name};
use serde::{Deserialize, Serialize};
use sojourn_core::{
    Fields, Kind, Owner, Stamp, View,
    expiry::Times,
    ids::NEVER,
    logins,
    policy::Policy,
    state::{encode_score, list_of},
};

/// A session in an export or import. An import needs only `id` and the contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PortableSession {
    /// Its id.
    pub id: Text,
    /// Defaults to `string` with `value`, `list` with `elements`, otherwise `hash`.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "crate::openapi::Kind"))]
    pub kind: Option<String>,
    /// The value of a string.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Text"))]
    pub value: Option<Text>,
    /// Hash fields, set members with empty values, or sorted set members with scores.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Pairs"))]
    pub fields: Option<Pairs>,
    /// The elements of a list.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Vec<Text>"))]
    pub elements: Option<Vec<Text>>,
    /// When it expires unless it is used.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Time"))]
    pub ends_at: Option<Time>,
    /// Overrides `ends_at`, counted from the import.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Lifetime"))]
    pub ttl: Option<Lifetime>,
    /// Its absolute deadline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Time"))]
    pub ends_at_latest: Option<Time>,
    /// Defaults to the time left at import.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64"))]
    pub idle_timeout_ms: Option<u64>,
    /// Its user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "Text"))]
    pub user: Option<Text>,
    /// Its labels.
    #[serde(default, skip_serializing_if = "Pairs::is_empty")]
    pub labels: Pairs,
    /// The user's revocation epoch at login.
    #[serde(default, deserialize_with = "whole_number", skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "u64"))]
    pub revocation_epoch: Option<u64>,
    /// Id of the cluster that issued this epoch, in hexadecimal. Defaults to the importing cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub world: Option<String>,
    /// The area that it is pinned to.
    // Nodes send it once per page instead, because earlier releases do not know this field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "String"))]
    pub area: Option<String>,
}

/// Why a session cannot be understood. Says nothing of its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The type is none of those that there are.
    #[error("`type` must be string, hash, set, sorted_set or list")]
    Type,
    /// Contents that are not of the type: a string without a value, say.
    #[error(
        "the contents do not match `type`: a string needs `value`, a list needs `elements`, and other types need \
         `fields`"
    )]
    Contents,
    /// A score that is not a number.
    #[error("the `fields` of a sorted set must map members to numeric scores, such as {{\"a\": \"1.5\"}}")]
    Score,
    /// The member of a set has a value.
    #[error("the `fields` of a set must map members to empty values, such as {{\"a\": \"\"}}")]
    Member,
}

/// An import finds out for itself what it can read, and makes a session of its own, which earlier logouts do not concern.
fn exported_labels(owner: Option<&Owner>) -> Pairs {
    let (mut owner, mut labels) = (owner.cloned().unwrap_or_default(), Vec::new());
    logins::Unreadable::set(None, &mut owner);
    owner.login.origin = None;
    owner.login.logout_epochs.clear();
    owner.for_each_stored_label(|name, value| labels.push((name.into(), value.into())));
    Pairs(labels)
}

impl PortableSession {
    /// The session with this id in the given world.
    pub fn of(id: &[u8], view: &View, world: u128) -> Self {
        let owner = view.owner.as_deref();
        let user = owner.filter(|owner| !owner.user.is_empty());
        let has_idle_deadline = view.idle_deadline != NEVER && view.idle_timeout_ms > 0;
        let value = if view.kind == Kind::String { view.fields.get(b"") } else { None };
        let fields = || view.fields.iter().map(|(name, value)| (name.into(), written(view.kind, value))).collect();
        let is_list = view.kind == Kind::List;
        Self {
            id: id.into(),
            kind: Some(kind_name(view.kind).to_owned()),
            value: value.map(Text::from),
            fields: (value.is_none() && !is_list).then(|| Pairs(fields())),
            elements: is_list.then(|| view.fields.iter().map(|(_, element)| element.into()).collect()),
            ends_at: has_idle_deadline.then_some(Time(view.idle_deadline)),
            ttl: None,
            ends_at_latest: Some(Time(view.absolute_deadline)),
            idle_timeout_ms: has_idle_deadline.then_some(view.idle_timeout_ms),
            user: user.map(|owner| (&*owner.user).into()),
            labels: exported_labels(owner),
            revocation_epoch: user.map(|owner| owner.revocation_epoch),
            world: user.map(|_| format!("{world:x}")),
            area: None,
        }
    }

    /// Its data type and its fields.
    ///
    /// # Errors
    /// The type is unknown, or the contents do not fit it.
    pub fn contents(&self) -> Result<(Kind, Fields), Unreadable> {
        let kind = match (self.kind.as_deref(), &self.value, &self.elements) {
            (Some(name), ..) => {
                let kinds = [Kind::String, Kind::Hash, Kind::Set, Kind::SortedSet, Kind::List];
                kinds.into_iter().find(|kind| kind_name(*kind) == name).ok_or(Unreadable::Type)?
            }
            (None, Some(_), _) => Kind::String,
            (None, None, Some(_)) => Kind::List,
            (None, None, None) => Kind::Hash,
        };
        let pairs = match (kind, &self.value, &self.fields, &self.elements) {
            (Kind::String, Some(value), None, None) => return Ok((kind, Fields::value(value.0.clone()))),
            (Kind::List, None, None, Some(elements)) => {
                return Ok((kind, list_of(elements.iter().map(|element| &*element.0))));
            }
            (Kind::Hash | Kind::Set | Kind::SortedSet, None, Some(Pairs(pairs)), None) => pairs,
            (Kind::String | Kind::Hash | Kind::Set | Kind::SortedSet | Kind::List, ..) => {
                return Err(Unreadable::Contents);
            }
        };
        let pairs = pairs.iter().map(|(name, value)| Ok((name.0.clone(), stored(kind, &value.0)?)));
        Ok((kind, Fields::from_pairs(pairs.collect::<Result<Vec<_>, _>>()?)))
    }

    /// Its times if it is imported at `now`, within what the policy allows.
    pub fn times(&self, now: Stamp, policy: &Policy) -> Times {
        let latest = now.saturating_add(policy.foreign_absolute_ms);
        let absolute_deadline = self.ends_at_latest.map_or(latest, |Time(at)| at.min(latest));
        let ends_at = self.ttl.map(|Lifetime(ms)| now.saturating_add(ms)).or(self.ends_at.map(|Time(at)| at));
        let default_ms = Some(policy.idle_timeout_ms).filter(|ms| *ms > 0 && self.ends_at_latest.is_none());
        let (timeout_ms, ends_at) = match (self.idle_timeout_ms.filter(|ms| *ms > 0), ends_at) {
            (Some(timeout_ms), Some(at)) => (timeout_ms, at),
            (None, Some(at)) => (at.saturating_sub(now).max(1), at),
            (given, None) => match given.or(default_ms) {
                Some(timeout_ms) => (timeout_ms, now.saturating_add(timeout_ms)),
                None => return Times { idle_timeout_ms: 0, idle_deadline: NEVER, absolute_deadline },
            },
        };
        let longest_ms = if policy.idle_timeout_ms_max == 0 { u64::MAX } else { policy.idle_timeout_ms_max };
        let idle_deadline = ends_at.min(now.saturating_add(longest_ms)).min(absolute_deadline);
        Times { idle_timeout_ms: timeout_ms.min(longest_ms), idle_deadline, absolute_deadline }
    }
}

/// A field's value as it is written.
fn written(kind: Kind, value: &[u8]) -> Text {
    if kind == Kind::SortedSet { field(kind, value).as_bytes().into() } else { value.into() }
}

/// A field's value as it is stored.
fn stored(kind: Kind, value: &[u8]) -> Result<Box<[u8]>, Unreadable> {
    match kind {
        Kind::SortedSet => {
            let score = std::str::from_utf8(value).ok().and_then(|text| text.parse().ok());
            score.filter(|score: &f64| !score.is_nan()).map(encode_score).ok_or(Unreadable::Score)
        }
        Kind::Set if !value.is_empty() => Err(Unreadable::Member),
        Kind::String | Kind::Hash | Kind::Set | Kind::List => Ok(value.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::Owner;

    const NOW: Stamp = 1_800_000_000_000;

    fn view(kind: Kind, pairs: &[(&[u8], &[u8])]) -> View {
        let fields = Fields::from_slices(pairs.to_vec());
        View {
            kind,
            written: NOW,
            idle_timeout_ms: 1_800_000,
            idle_deadline: NOW + 60_000,
            absolute_deadline: NOW + 86_400_000,
            field_count: fields.len() as u64,
            bytes: fields.bytes(),
            fields,
            ..View::default()
        }
    }

    fn line(json: &str) -> PortableSession {
        serde_json::from_str(json).expect("a session")
    }

    fn and_back(view: &View) -> PortableSession {
        line(&serde_json::to_string(&PortableSession::of(b"id", view, 7)).expect("JSON"))
    }

    #[test]
    fn every_kind_of_session_comes_back() {
        let score = |score: f64| encode_score(score);
        for (kind, pairs) in [
            (Kind::String, vec![(b"".as_slice(), b"\xff\0".as_slice())]),
            (Kind::Hash, vec![(b"", b"v"), (b"\xfe", b"w")]),
            (Kind::Hash, vec![]),
            (Kind::Set, vec![(b"a", b""), (b"\xff", b"")]),
            (Kind::SortedSet, vec![(b"a", &score(0.1)), (b"b", &score(f64::NEG_INFINITY)), (b"c", &score(-0.0))]),
            (Kind::List, vec![(b"\0\0\0\0", b"b"), (b"\0\0\0\x01", b"\xff"), (b"\0\0\0\x02", b"b")]),
        ] {
            let view = view(kind, &pairs);
            let read = and_back(&view);
            assert_eq!(read.contents(), Ok((kind, view.fields.clone())));
            let Times { idle_timeout_ms, idle_deadline, absolute_deadline } = read.times(NOW + 5, &Policy::default());
            assert_eq!((idle_timeout_ms, idle_deadline), (view.idle_timeout_ms, view.idle_deadline));
            assert_eq!(absolute_deadline, view.absolute_deadline);
        }
    }

    #[test]
    fn owners_come_with_the_world_that_counts_their_epochs() {
        let labels = [(b"role".as_slice().into(), b"admin".as_slice().into())].into();
        let owner = Owner { user: b"7".as_slice().into(), revocation_epoch: 3, labels, ..Owner::default() };
        let read = and_back(&View { owner: Some(Box::new(owner)), ..view(Kind::String, &[(b"", b"v")]) });
        assert_eq!(
            (read.user, read.revocation_epoch, read.world.as_deref()),
            (Some(b"7".as_slice().into()), Some(3), Some("7"))
        );
        assert_eq!(read.labels, [(b"role".as_slice(), b"admin".as_slice())].into_iter().collect());
    }

    #[test]
    fn a_session_without_an_idle_deadline_gets_none() {
        let policy = Policy { idle_timeout_ms: 5_000, ..Policy::default() };
        let read = and_back(&View { idle_timeout_ms: 0, idle_deadline: NEVER, ..view(Kind::String, &[(b"", b"v")]) });
        assert_eq!(read.times(NOW, &policy).idle_deadline, NEVER);
        let times = line(r#"{"id":"a","value":"v"}"#).times(NOW, &policy);
        assert_eq!((times.idle_timeout_ms, times.idle_deadline), (5_000, NOW + 5_000), "nothing was said");
    }

    #[test]
    fn lifetimes_stay_within_the_policy() {
        let policy = Policy { idle_timeout_ms_max: 60_000, foreign_absolute_ms: 90_000, ..Policy::default() };
        let times = line(r#"{"id":"a","value":"v","ttl":3600}"#).times(NOW, &policy);
        let expected = Times { idle_timeout_ms: 60_000, idle_deadline: NOW + 60_000, absolute_deadline: NOW + 90_000 };
        assert_eq!(times, expected);
        let over = line(r#"{"id":"a","value":"v","ends_at":"2020-01-01"}"#).times(NOW, &policy);
        assert!(over.deadline() < NOW);
    }

    #[test]
    fn what_does_not_fit_together_is_refused() {
        for (json, error) in [
            (r#"{"id":"a"}"#, Unreadable::Contents),
            (r#"{"id":"a","value":"v","fields":{}}"#, Unreadable::Contents),
            (r#"{"id":"a","type":"hash","value":"v"}"#, Unreadable::Contents),
            (r#"{"id":"a","type":"queue","value":"v"}"#, Unreadable::Type),
            (r#"{"id":"a","type":"list","fields":{"a":"1"}}"#, Unreadable::Contents),
            (r#"{"id":"a","value":"v","elements":["v"]}"#, Unreadable::Contents),
            (r#"{"id":"a","type":"sorted_set","fields":{"m":"NaN"}}"#, Unreadable::Score),
            (r#"{"id":"a","type":"set","fields":{"m":"v"}}"#, Unreadable::Member),
        ] {
            assert_eq!(line(json).contents(), Err(error), "{json}");
        }
    }
}
