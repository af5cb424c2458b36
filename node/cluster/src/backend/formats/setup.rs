//! Suggests a namespace's settings from some of its keys, for `sojourn namespace check`. These are guesses for a person to confirm,
//! and no request depends on them. Nothing that they return contains a session's id or contents.

use super::{
    Found, find_in, format_name,
    frameworks::{FRAMEWORKS, Framework, KeyShape, suggests_session},
    is_reloaded, owner_of,
};
use sojourn_core::{
    Fields, Kind,
    logins::Unreadable,
    policy::{FieldsFormat, Policy},
    session_keys::SessionKeys,
};
use std::collections::{BTreeMap, BTreeSet};

/// Where applications without a known framework usually keep the user.
const USUAL_PATHS: [&str; 8] = ["user_id", "userId", "user", "uid", "userid", "account_id", "accountId", "username"];

/// Where a user that is stored as an object usually has its id.
const ID_SUFFIXES: [&str; 4] = [".id", "._id", ".username", ".email"];

/// A key of the namespace.
#[derive(Clone, Debug)]
pub struct Sample {
    /// Its id.
    pub id: Box<[u8]>,
    /// Its data type.
    pub kind: Kind,
    /// Its contents, if they were read.
    pub fields: Option<Fields>,
}

/// The settings under which the application's users are found.
#[derive(Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The framework, if it is a known one.
    pub framework: Option<&'static Framework>,
    /// The setting of that name.
    pub user_path: String,
    /// The setting of that name.
    pub session_keys: SessionKeys,
}

/// Keys that look alike.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Group {
    /// Whether they are sessions by the suggestion.
    pub are_sessions: bool,
    /// How many there are.
    pub keys: u64,
    /// How many of them were read.
    pub read: u64,
    /// The formats of those.
    pub formats: BTreeSet<&'static str>,
    /// How many of those have a user at the suggested path.
    pub with_user: u64,
    /// How many of those may have one that is unreadable.
    pub unreadable: u64,
}

/// The settings that fit the most logins; `None` if no key shows one. The present `user_path` stays if it finds their users.
pub fn suggest(present: &Policy, samples: &[Sample]) -> Option<Suggestion> {
    let of_frameworks = FRAMEWORKS.iter().filter_map(|known| logins_by(Some(known), known.user_path, samples));
    let paths = Some(&*present.user_path).filter(|path| !path.is_empty()).into_iter().chain(USUAL_PATHS);
    let (mut suggestion, logins) = of_frameworks
        .max_by_key(|(_, logins)| logins.len())
        .or_else(|| paths.into_iter().find_map(|path| logins_by(None, path, samples)))?;
    if present.reads_users() && logins.iter().all(|login| matches!(at(login, &present.user_path), Some(Found::Text(_))))
    {
        suggestion.user_path.clone_from(&present.user_path);
    }
    Some(suggestion)
}

/// The keys by pattern, as they would be read under the suggestion.
pub fn groups(suggestion: Option<&Suggestion>, samples: &[Sample]) -> BTreeMap<String, Group> {
    let user_path = suggestion.map_or("user", |suggestion| &suggestion.user_path).to_owned();
    let policy = Policy { fields: FieldsFormat::Auto, user_path, ..Policy::default() };
    let mut groups = BTreeMap::<String, Group>::new();
    for Sample { id, kind, fields } in samples {
        let session_keys = suggestion.map(|it| &it.session_keys).filter(|keys| keys.matches(id));
        let group = groups.entry(session_keys.map_or_else(|| key_pattern(id), ToString::to_string)).or_default();
        group.are_sessions |= session_keys.is_some();
        group.keys += 1;
        group.formats.extend(format_of(*kind, fields.as_ref()));
        let Some(owner) = fields.as_ref().and_then(|fields| owner_of(&policy, id, *kind, fields)) else { continue };
        group.read += 1;
        group.with_user += u64::from(suggestion.is_some() && !owner.user.is_empty());
        group.unreadable += u64::from(Unreadable::of(&owner).is_some());
    }
    groups
}

/// What to do besides applying the suggestion.
pub fn advice(
    suggestion: Option<&Suggestion>,
    samples: &[Sample],
    groups: &BTreeMap<String, Group>,
) -> Vec<&'static str> {
    let mut advice = Vec::new();
    if samples.iter().any(|sample| is_reloaded(&sample.id)) {
        advice.push(
            "Django's cached_db engine reloads ended sessions from SQL, so every revocation fails. Set SESSION_ENGINE to \
             django.contrib.sessions.backends.cache, which logs all users out once, and delete the cached_db keys.",
        );
    } else if groups.values().any(|group| group.unreadable > 0 && (group.are_sessions || suggestion.is_none())) {
        advice.push(
            "Some values are unreadable. If they are sessions, revocations fail: turn off their encryption or compression in the \
             application, or name their users with SOJOURN.SETUSER and leave user_path empty.",
        );
    }
    match suggestion {
        Some(suggestion) => advice.extend(suggestion.framework.into_iter().flat_map(|framework| framework.advice)),
        None => advice.push(
            "No logged-in session was recognized. Log in to the application and repeat this check, or set --fields auto, \
             --user-path and --session-keys yourself.",
        ),
    }
    advice
}

/// A glob for a key and those like it.
pub fn key_pattern(id: &[u8]) -> String {
    match id.iter().rposition(|byte| *byte == b':') {
        Some(colon) => format!("{}*", prefix_pattern(&id[..=colon])),
        None => format!("?{{{}}}", id.len()),
    }
}

/// The keys that have a user at `path`, and the settings for them.
fn logins_by<'a>(
    framework: Option<&'static Framework>,
    path: &str,
    samples: &'a [Sample],
) -> Option<(Suggestion, Vec<&'a Sample>)> {
    let shape = framework.map_or(&KeyShape::LastSegment, |framework| &framework.key_shape);
    let candidates = samples.iter().filter(|sample| framework.is_some() || suggests_session(&sample.id, path));
    let found = candidates.filter_map(|sample| {
        let found = at(sample, path).filter(|found| matches!(found, Found::Text(_) | Found::Object))?;
        Some((sample, session_pattern(shape, &sample.id)?, found))
    });
    let found = Vec::from_iter(found);
    let (first, ..) = found.first()?;
    let has_id = |path: &String| matches!(at(first, path), Some(Found::Text(_)));
    let longer = || ID_SUFFIXES.iter().map(|suffix| format!("{path}{suffix}")).find(has_id);
    let are_objects = found.iter().all(|(.., found)| *found == Found::Object);
    let user_path = are_objects.then(longer).flatten().unwrap_or_else(|| path.to_owned());

    let patterns = Vec::from_iter(BTreeSet::from_iter(found.iter().map(|(_, pattern, _)| pattern.as_str())));
    let patterns = patterns.join(",") + framework.map_or("", |framework| framework.excluded_keys);
    let suggestion = Suggestion { framework, user_path, session_keys: SessionKeys::parse(&patterns)? };
    Some((suggestion, found.into_iter().map(|(sample, ..)| sample).collect()))
}

fn at(sample: &Sample, path: &str) -> Option<Found> {
    find_in(sample.kind, sample.fields.as_ref()?, path)
}

/// A glob for all sessions that have the prefix of this one; `None` if the framework has no such keys.
fn session_pattern(shape: &KeyShape, id: &[u8]) -> Option<String> {
    let after = |marker: &str| {
        let at = id.windows(marker.len()).position(|part| part == marker.as_bytes())?;
        Some(format!("{}{marker}*", prefix_pattern(&id[..at])))
    };
    match shape {
        KeyShape::OnlyAfter(marker) => after(marker),
        KeyShape::After(markers) => markers.iter().find_map(|marker| after(marker)).or_else(|| Some(key_pattern(id))),
        KeyShape::Last(length) if id.len() >= *length => {
            Some(format!("{}?{{{length}}}", literal_pattern(&id[..id.len() - length])))
        }
        KeyShape::Last(_) | KeyShape::LastSegment => Some(key_pattern(id)),
    }
}

/// A glob for a prefix, without those of its segments that look like an id.
fn prefix_pattern(prefix: &[u8]) -> String {
    let segments = prefix.split(|byte| *byte == b':').map(|segment| {
        let has = |test: fn(&u8) -> bool| segment.iter().any(test);
        let is_number = !segment.is_empty() && segment.iter().all(u8::is_ascii_digit);
        let is_random = has(u8::is_ascii_digit) || has(u8::is_ascii_uppercase) && has(u8::is_ascii_lowercase);
        let is_id = is_number || is_random && segment.len() >= 16 || has(|byte| matches!(byte, b'@' | b'|'));
        if is_id { "*".to_owned() } else { literal_pattern(segment) }
    });
    Vec::from_iter(segments).join(":")
}

/// A glob for a text, with `?` for whatever a glob, the setting or a terminal might interpret.
fn literal_pattern(text: &[u8]) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"._-/:".contains(&byte);
    text.iter().map(|byte| if is_plain(*byte) { char::from(*byte) } else { '?' }).collect()
}

fn format_of(kind: Kind, fields: Option<&Fields>) -> Option<&'static str> {
    Some(match kind {
        Kind::String => match fields?.get(b"")? {
            b"" => "empty",
            number if number.iter().all(u8::is_ascii_digit) => "number",
            value => format_name(value).unwrap_or("unknown"),
        },
        Kind::Hash => "hash",
        Kind::Set => "set",
        Kind::SortedSet => "sorted set",
        Kind::List => "list",
    })
}
