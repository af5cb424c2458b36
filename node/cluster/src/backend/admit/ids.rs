//! Which session ids a namespace accepts.

use sojourn_core::{
    Command, Key, Op,
    minted_ids::{Minted, Provenance},
    region::RegionState,
};

/// Why an id is not accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BadId {
    /// It looks minted, but was not minted for this namespace.
    Forged,
    /// A client chose it for a new session, and the namespace accepts only minted ids.
    Foreign,
}

/// Checks an id, which `is_new` if a session may get it. Returns its content if it was minted.
///
/// # Errors
/// See [`BadId`].
pub fn check_id(region: &RegionState, key: &Key, is_new: bool) -> Result<Option<Minted>, BadId> {
    let is_refused = || is_new && region.namespaces.get(&key.namespace()).is_some_and(|it| !it.policy.foreign_ids);
    match region.provenance(key.namespace(), key.id()) {
        Provenance::Minted(minted) => Ok(Some(minted)),
        Provenance::Forged => Err(BadId::Forged),
        Provenance::Foreign if is_refused() => Err(BadId::Foreign),
        Provenance::Foreign => Ok(None),
    }
}

/// Checks the ids of all sessions that a write to `key` names.
///
/// # Errors
/// See [`BadId`].
pub fn check_ids(region: &RegionState, key: &Key, op: &Op) -> Result<(), BadId> {
    let mut bad = None;
    for_each_session(key, op, &mut |key, role| bad = check_id(region, key, role != Role::Known).err().or(bad));
    bad.map_or(Ok(()), Err)
}

/// Visits the keys under which writes may create a session.
pub fn for_each_created<'a>(writes: &'a [Command], mut visit: impl FnMut(&'a Key)) {
    for Command { key, op, .. } in writes {
        for_each_session(key, op, &mut |key, role| {
            if role == Role::Created {
                visit(key);
            }
        });
    }
}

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
