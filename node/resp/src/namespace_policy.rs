//! Takes commands through the pipeline's [admit stage](sojourn_cluster::backend::admit), and puts its verdicts into Redis errors.

use super::{
    args::Args,
    error::{self, Error},
    saves,
    server::Server,
    session::SelectedNamespace,
};
use sojourn_cluster::backend::{
    admit::{
        Exceeds,
        ids::{BadId, check_ids, for_each_created},
        quota::without_room,
    },
    formats, json,
};
use sojourn_core::{Command, Fields, Key, Op, Owner, Projection, Rules};
use sojourn_gateway::notation::show_size;
use std::collections::BTreeSet;

/// The rules for a write to `key`, after checking the ids of all sessions that the write names.
///
/// # Errors
/// An id is forged, or the write would create a session with an id that Sojourn did not mint and the namespace does not
/// allow that. Or [`check_source_is_session`] fails.
pub fn rules(namespace: &SelectedNamespace, key: &Key, op: &Op) -> Result<Rules, Error> {
    if let Op::Rename { to, .. } | Op::Copy { to, .. } = op {
        check_source_is_session(namespace, key, to)?;
    }
    match check_ids(&namespace.region, key, op) {
        Ok(()) => Ok(namespace.rules_for(key, op)),
        Err(BadId::Forged) => Err(FORGED),
        Err(BadId::Foreign) => Err(FOREIGN),
    }
}

/// Checks a rename or copy. It keeps the key's user, which only sessions have.
///
/// # Errors
/// It would create a session that no revocation finds.
pub fn check_source_is_session(namespace: &SelectedNamespace, from: &Key, to: &Key) -> Result<(), Error> {
    let policy = &namespace.policy;
    if policy.reads_users() && policy.is_session(to.id()) && !policy.is_session(from.id()) {
        return Err(BECOMES_SESSION);
    }
    Ok(())
}

const BECOMES_SESSION: Error = Error::new(
    "ERR the destination is a session and the source is not, so its user is unknown: add the source to `session_keys`",
);
const FORGED: Error =
    Error::new("ERR invalid session id: it has the format of a minted id, but was not generated for this namespace");
const FOREIGN: Error =
    Error::new("ERR this namespace does not accept client-supplied session ids (`foreign_ids` is false)");

/// How many sessions these writes may create.
pub fn saves(writes: &[Command]) -> u64 {
    let mut count = 0;
    for_each_created(writes, |_| count += 1);
    count
}

/// Prepares a string for storage. Also returns its user and labels, if the namespace extracts them from values.
///
/// # Errors
/// The value is larger than the namespace allows.
pub fn string_value(
    server: &Server,
    namespace: &SelectedNamespace,
    id: &[u8],
    value: &[u8],
) -> Result<(Box<[u8]>, Option<Box<Owner>>), Error> {
    // What a client was told for merging its saves is never stored, whatever it writes the value with.
    let has_note = namespace.json && std::str::from_utf8(value).is_ok_and(|text| text.contains(saves::NOTE));
    let without_note = if has_note { saves::without_note(value) } else { None };
    let value = without_note.as_deref().unwrap_or(value);
    let reads_owner = namespace.json && namespace.policy.is_session(id);
    let owner = reads_owner.then(|| formats::owner_of_value(&namespace.policy, id, value));
    let user = owner.as_ref().map_or(&[][..], |owner| &owner.user);
    let kept = admit(server, (namespace, user), Fields::value(value.into()))?.into_value();
    let Some(mut owner) = owner else { return Ok((kept, None)) };
    formats::fit_to_format(&mut owner, server.backend.written_format());
    owner.revocation_epoch = server.epochs.get(namespace.id.0, &owner.user);
    Ok((kept, Some(Box::new(owner))))
}

/// Prepares the fields of a hash for storage: leaves out those that the namespace never stores.
pub fn hash_fields<'a>(
    server: &Server,
    namespace: &SelectedNamespace,
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])>,
) -> Result<Fields, Error> {
    admit(server, (namespace, &[]), Fields::from_slices(pairs.collect()))
}

/// Counts large values, and refuses those above the namespace's maximum size.
fn admit(server: &Server, (namespace, user): (&SelectedNamespace, &[u8]), fields: Fields) -> Result<Fields, Error> {
    let (fields, exceeds) = server.backend.admission().contents(&namespace.name, &namespace.policy, fields);
    match exceeds {
        None => {}
        Some(Exceeds::Warning) => server.stats.size_warnings.add(1),
        Some(Exceeds::Error) => server.stats.size_errors.add(1),
        Some(Exceeds::Max { bytes, largest }) => {
            server.stats.size_refusals.add(1);
            note_refused(server, (namespace, user), bytes, &largest);
            return Err(error::too_large(bytes, namespace.policy.size_bytes_max, &largest));
        }
    }
    Ok(fields)
}

/// Notes a request with an argument of `bytes`, which is more than any namespace takes. `args` are there if they were kept.
pub fn note_overlong(server: &Server, namespace: &SelectedNamespace, bytes: usize, args: Option<Args<'_>>) {
    if !server.gate.symptoms().wants_refused_save() {
        return;
    }
    let value = args.and_then(|args| args.iter().find(|argument| argument.len() == bytes));
    let document = value.and_then(json::read).unwrap_or_default();
    let user = formats::owner_of_value(&namespace.policy, b"", value.unwrap_or_default()).user;
    note_refused(server, (namespace, &user), bytes as u64, &json::largest(&document));
}

fn note_refused(
    server: &Server,
    (namespace, user): (&SelectedNamespace, &[u8]),
    bytes: u64,
    largest: &[(Box<[u8]>, u64)],
) {
    let (user, largest) = if namespace.stays() { Default::default() } else { (user, largest) };
    server.gate.symptoms().note_refused_save(namespace.id, user, bytes, largest);
}

/// Counts a save with a user that was answered with null, unless a condition or `GET` explains that. Its client sees no error.
pub fn note_unapplied_login(server: &Server, Command { key, op, .. }: &Command) {
    if matches!(op, Op::Set { condition: sojourn_core::Condition::Always, get: false, .. }) {
        server.stats.dropped_logins.add(1);
        server.gate.symptoms().dropped_logins.note(key, std::time::Instant::now());
    }
}

/// The sessions that writes may add although the namespace is full; none if it has room. A full namespace allows
/// writes to existing sessions only.
pub fn excess(server: &Server, namespace: &SelectedNamespace, writes: &[Command]) -> BTreeSet<Key> {
    without_room(&server.backend, namespace.id, &namespace.policy, writes)
}

/// Those of `keys` under which there is no session.
///
/// # Errors
/// The region cannot be asked.
pub async fn missing(server: &Server, keys: BTreeSet<Key>) -> Result<BTreeSet<Key>, Error> {
    if keys.is_empty() {
        return Ok(keys);
    }
    let views: Result<Vec<_>, Error> = server.views(&keys, &Projection::Summary).await.into_iter().collect();
    Ok(keys.into_iter().zip(views?).filter(|(_, view)| view.is_none()).map(|(key, _)| key).collect())
}

/// Checks that all these sessions exist: see [`excess`].
///
/// # Errors
/// One does not, or the region cannot be asked.
pub async fn check_all_exist(server: &Server, namespace: &SelectedNamespace, keys: BTreeSet<Key>) -> Result<(), Error> {
    if missing(server, keys).await?.is_empty() { Ok(()) } else { Err(full(server, namespace)) }
}

/// The error for a write that would add a session to a full namespace.
pub fn full(server: &Server, namespace: &SelectedNamespace) -> Error {
    let (sessions_max, bytes_max) = (namespace.policy.sessions_max, namespace.policy.bytes_max);
    if server.backend.is_memory_full() || (sessions_max, bytes_max) == (0, 0) {
        return format!("OOM {}", sojourn_proto::sessions::Failure::MemoryFull).into();
    }
    let limits = [
        (sessions_max > 0).then(|| format!("max_sessions is {sessions_max}")),
        (bytes_max > 0).then(|| format!("max_bytes is {}", show_size(bytes_max))),
    ];
    let limits: Vec<String> = limits.into_iter().flatten().collect();
    format!("OOM the namespace {} is full: its {}", namespace.name, limits.join(", its ")).into()
}
