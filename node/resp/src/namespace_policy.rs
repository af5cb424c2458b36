//! Applies a namespace's policy before a write is sent to the region: checks ids and sizes, extracts users, and
//! removes fields that must not be stored.

use super::{
    args::Args,
    error::{self, Error},
    saves,
    server::Server,
    session::SelectedNamespace,
};
use serde_json::Value;
use sojourn_cluster::api::{json, redaction};
use sojourn_core::{Command, Fields, Key, Op, Owner, Projection, Rules, minted_ids::Provenance};
use sojourn_gateway::notation::show_size;
use std::collections::BTreeSet;

/// The rules for a write to `key`, after checking the ids of all sessions that the write names.
///
/// # Errors
/// An id is forged, or the write would create a session with an id that Sojourn did not mint and the namespace does not
/// allow that.
pub fn rules(namespace: &SelectedNamespace, key: &Key, op: &Op) -> Result<Rules, Error> {
    let mut checked = Ok(namespace.rules);
    for_each_session(key, op, &mut |key, role| match namespace.region.provenance(namespace.id, key.id()) {
        Provenance::Forged => checked = Err(FORGED),
        Provenance::Foreign if !namespace.policy.foreign_ids && role != Role::Known => checked = Err(FOREIGN),
        Provenance::Minted(_) | Provenance::Foreign => {}
    });
    checked
}

const FORGED: Error =
    Error::new("ERR invalid session id: it has the format of a minted id, but was not generated for this namespace");
const FOREIGN: Error =
    Error::new("ERR this namespace does not accept client-supplied session ids (`foreign_ids` is false)");

/// What a write does to a session that it names.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// It changes the session, or does nothing if there is none.
    Known,
    /// It gives the id to a session that has another one.
    Renamed,
    /// It may create the session.
    Created,
}

fn for_each_session<'a>(key: &'a Key, op: &'a Op, visit: &mut impl FnMut(&'a Key, Role)) {
    match op {
        Op::Exec { steps, .. } => steps.iter().for_each(|(key, op)| visit_one(key, op, visit)),
        _one => visit_one(key, op, visit),
    }
}

fn visit_one<'a>(key: &'a Key, op: &'a Op, visit: &mut impl FnMut(&'a Key, Role)) {
    visit(key, if op.may_create() { Role::Created } else { Role::Known });
    match op {
        Op::Rename { to, .. } | Op::Login { to, .. } => visit(to, Role::Renamed),
        Op::Copy { to, .. } | Op::ListMove { to, .. } => visit(to, Role::Created),
        _alone => {}
    }
}

/// How many sessions these writes may create.
pub fn saves(writes: &[Command]) -> u64 {
    let mut count = 0;
    for Command { key, op, .. } in writes {
        for_each_session(key, op, &mut |_, role| count += u64::from(role == Role::Created));
    }
    count
}

/// Prepares a string for storage. Also returns its user and labels, if the namespace extracts them from values.
///
/// # Errors
/// The value is larger than the namespace allows.
pub fn string_value(
    server: &Server,
    namespace: &SelectedNamespace,
    value: &[u8],
) -> Result<(Box<[u8]>, Option<Box<Owner>>), Error> {
    let mut document = if namespace.json { json::read(value) } else { None };
    // What a client was told for merging its saves is never stored, whatever it writes the value with.
    let fields = document.as_mut().and_then(Value::as_object_mut);
    let has_note = fields.is_some_and(|fields| fields.remove(saves::NOTE).is_some());
    let without_note = if has_note { saves::without_note(value) } else { None };
    let value = without_note.as_deref().unwrap_or(value);
    let owner = document.as_ref().map(|document| json::owner(&namespace.policy, document));
    // What is not stored does not count.
    let kept = redaction::value(&namespace.policy, value).unwrap_or_else(|| value.into());
    let user = owner.as_ref().map_or(&[][..], |owner| &owner.user);
    check_size(server, (namespace, user), kept.len(), || match document.as_ref().and_then(|_| json::read(&kept)) {
        Some(document) => json::largest(&document),
        None => vec![(Box::default(), kept.len() as u64)],
    })?;
    let Some(mut owner) = owner else { return Ok((kept, namespace.json.then(Box::default))) };
    owner.revocation_epoch = server.epochs.get(namespace.id.0, &owner.user);
    Ok((kept, Some(Box::new(owner))))
}

/// Prepares the fields of a hash for storage: leaves out those that the namespace never stores.
pub fn hash_fields<'a>(
    server: &Server,
    namespace: &SelectedNamespace,
    pairs: impl Iterator<Item = (&'a [u8], &'a [u8])> + Clone,
) -> Result<Fields, Error> {
    let is_kept = |name: &[u8]| !namespace.policy.redact.iter().any(|redacted| redacted.as_bytes() == name);
    let pairs = pairs.filter(|(name, _)| is_kept(name));
    let bytes = pairs.clone().map(|(name, value)| name.len() + value.len()).sum();
    check_size(server, (namespace, &[]), bytes, || {
        json::top(pairs.clone().map(|(name, value)| (name.into(), (name.len() + value.len()) as u64)).collect())
    })?;
    Ok(Fields::from_slices(pairs.collect()))
}

/// Refuses values above the namespace's maximum size, and logs those above its warning and error sizes with their
/// largest fields. The log leaves some out, the counters do not.
fn check_size(
    server: &Server,
    (namespace, user): (&SelectedNamespace, &[u8]),
    bytes: usize,
    largest: impl Fn() -> Vec<(Box<[u8]>, u64)>,
) -> Result<(), Error> {
    let (bytes, policy) = (bytes as u64, &namespace.policy);
    if bytes <= policy.size_warn_bytes.min(policy.size_error_bytes).min(policy.size_bytes_max) {
        return Ok(());
    }
    if bytes > policy.size_bytes_max {
        server.stats.size_refusals.add(1);
        let largest = largest();
        note_refused(server, (namespace, user), bytes, &largest);
        return Err(error::too_large(bytes, policy.size_bytes_max, &largest));
    }
    let is_error = bytes > policy.size_error_bytes;
    let counter = if is_error { &server.stats.size_errors } else { &server.stats.size_warnings };
    counter.add(1);
    if server.stats.may_log_size() {
        let (namespace, largest) = (&namespace.name, if namespace.stays() { Vec::new() } else { largest() });
        let names: Vec<_> = largest.iter().map(|(name, bytes)| (String::from_utf8_lossy(name), bytes)).collect();
        match is_error {
            true => {
                tracing::error!(namespace, bytes, largest = ?names, "session exceeds size_error; storing it anyway")
            }
            false => tracing::warn!(namespace, bytes, largest = ?names, "session exceeds size_warn"),
        }
    }
    Ok(())
}

/// Notes a request with an argument of `bytes`, which is more than any namespace takes. `args` are there if they were kept.
pub fn note_overlong(server: &Server, namespace: &SelectedNamespace, bytes: usize, args: Option<Args<'_>>) {
    if !server.gate.symptoms().wants_refused_save() {
        return;
    }
    let value = args.and_then(|args| args.iter().find(|argument| argument.len() == bytes));
    let document = value.and_then(json::read).unwrap_or_default();
    let user = json::owner(&namespace.policy, &document).user;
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

/// The sessions that writes may add although the namespace is full; none if it has room. A full namespace allows
/// writes to existing sessions only.
pub fn excess(server: &Server, namespace: &SelectedNamespace, writes: &[Command]) -> BTreeSet<Key> {
    let mut created = BTreeSet::new();
    if writes.is_empty() || server.quota.check_full(&server.backend, namespace.id, &namespace.policy).is_none() {
        return created;
    }
    for command in writes {
        for_each_session(&command.key, &command.op, &mut |key, role| {
            if role == Role::Created {
                created.insert(key.clone());
            }
        });
    }
    created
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
