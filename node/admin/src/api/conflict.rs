//! The journal of conflicts in JSON.

use super::{
    Place,
    session::{field_name, kind_name, life_name, shown, version_name},
};
use serde::{Deserialize, Serialize};
use sojourn_core::{Kind, state};
use sojourn_gateway::notation::escape;
use std::collections::{BTreeMap, BTreeSet};

/// Filter and page of the conflict log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ListConflicts {
    /// Only this namespace.
    pub namespace: Option<String>,
    /// Only sessions that belonged to this user on either side.
    pub user: Option<String>,
    /// Entries per page, at most 1000. Default: 100.
    pub limit: Option<u64>,
    /// `next` of the previous page.
    pub from: Option<Place>,
    /// Return session ids instead of keyed hashes.
    pub show_ids: bool,
    /// Include the fields of both sides.
    pub values: bool,
}

/// A page of the conflict log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Conflicts {
    /// Oldest first within each shard.
    pub conflicts: Vec<Conflict>,
    /// The answering node's clock.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub now: u64,
    /// Null on the last page.
    pub next: Option<Place>,
}

/// A session that two regions wrote concurrently.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Conflict {
    /// When the conflict was detected.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub at: u64,
    /// Namespace name, or its id if it was dropped.
    pub namespace: String,
    /// Session id, or `#` and its keyed hash.
    pub session: String,
    /// The region that was unreachable. If two regions created the same id, the one that lost.
    pub home: String,
    /// The first epoch allocated after that region last served; 0 if two regions created the same id.
    pub epoch: u32,
    /// The side that won; `both` if two residency areas each keep their own session.
    #[cfg_attr(test, schemars(with = "crate::openapi::ConflictKept"))]
    pub kept: String,
    /// What differs: `session`, `kind`, `life`, `user`, `labels`, or field names (`value` for a string, `members` for a set).
    pub differs: Vec<String>,
    /// The session in the region `home`.
    pub mine: Side,
    /// The session in the other regions, if they had it.
    pub theirs: Option<Side>,
}

/// One version of a conflicting session.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "ConflictSide"))]
pub struct Side {
    /// Its home region.
    pub home: String,
    /// `live`, `destroyed` or `expired`.
    #[cfg_attr(test, schemars(with = "crate::openapi::ConflictSideLife"))]
    pub life: String,
    /// `string`, `hash`, `set`, `sorted_set` or `list`.
    #[cfg_attr(test, schemars(with = "crate::openapi::Kind"))]
    pub kind: String,
    /// When it was created or last renamed.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub created_at: u64,
    /// When it was last written.
    #[cfg_attr(test, schemars(with = "crate::openapi::UnixMs"))]
    pub written_at: u64,
    /// `epoch.home_epoch.sequence`.
    pub version: String,
    /// Its user.
    pub user: Option<String>,
    /// Its labels.
    pub labels: BTreeMap<String, String>,
    /// Only with `values`. Absent if the session itself still has these fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(with = "BTreeMap<String, String>"))]
    pub fields: Option<BTreeMap<String, String>>,
}

impl Conflict {
    /// Converts an entry. `namespace` and `session` are the names to show, and `region` returns a region's name.
    pub fn of(
        conflict: &state::Conflict,
        (namespace, session): (String, String),
        with_fields: bool,
        region: impl Fn(sojourn_core::RegionId) -> String,
    ) -> Self {
        let state::Conflict { key: _, home, epoch, at, mine, theirs } = conflict;
        let side = |side: &state::Side| Side::of(side, region(side.home), with_fields);
        let winner = if conflict.is_mine_kept() { "mine" } else { "theirs" };
        let kept = if conflict.is_duplicate() { "both" } else { winner };
        let compared = theirs.as_ref().filter(|_| !conflict.is_duplicate());
        Self {
            at: *at,
            namespace,
            session,
            home: region(*home),
            epoch: *epoch,
            kept: kept.to_owned(),
            differs: compared.map_or_else(|| vec!["session".to_owned()], |theirs| differs(mine, theirs)),
            mine: side(mine),
            theirs: theirs.as_ref().map(side),
        }
    }
}

impl Side {
    fn of(side: &state::Side, home: String, with_fields: bool) -> Self {
        let state::Side { incarnation, version, home: _, kind, life, written, owner, fields } = side;
        let owner = owner.as_deref();
        let labels = owner.iter().flat_map(|owner| &owner.labels);
        Self {
            home,
            life: life_name(*life).to_owned(),
            kind: kind_name(*kind).to_owned(),
            created_at: incarnation.stamp,
            written_at: *written,
            version: version_name(*version),
            user: owner.filter(|owner| !owner.user.is_empty()).map(|owner| escape(&owner.user)),
            labels: labels.map(|(name, value)| (escape(name), escape(value))).collect(),
            fields: fields.as_ref().filter(|_| with_fields).map(|fields| shown(*kind, fields)),
        }
    }
}

/// What differs between two sides. Fields are compared only if the entry has those of both sides.
fn differs(mine: &state::Side, theirs: &state::Side) -> Vec<String> {
    let user = |side: &state::Side| side.owner.as_ref().map(|owner| owner.user.clone()).unwrap_or_default();
    let labels = |side: &state::Side| side.owner.as_ref().map(|owner| owner.labels.clone()).unwrap_or_default();
    let known = [
        ("session", mine.incarnation != theirs.incarnation),
        ("kind", mine.kind != theirs.kind),
        ("life", life_name(mine.life) != life_name(theirs.life)),
        ("user", user(mine) != user(theirs)),
        ("labels", labels(mine) != labels(theirs)),
    ];
    let named = known.iter().filter(|(_, differs)| *differs).map(|(name, _)| (*name).to_owned());
    named.chain(fields_that_differ(mine, theirs)).collect()
}

fn fields_that_differ(mine: &state::Side, theirs: &state::Side) -> Vec<String> {
    let (kind, is_set) =
        (mine.kind, [mine, theirs].iter().any(|side| matches!(side.kind, Kind::Set | Kind::SortedSet)));
    let (Some(mine), Some(theirs)) = (&mine.fields, &theirs.fields) else { return Vec::new() };
    // Members are contents, and in an index they are other users' session ids.
    if is_set {
        return Vec::from_iter((mine != theirs).then(|| "members".to_owned()));
    }
    let names: BTreeSet<&[u8]> = mine.iter().chain(theirs.iter()).map(|(name, _)| name).collect();
    let differing = names.into_iter().filter(|name| mine.get(name) != theirs.get(name));
    differing.map(|name| if name.is_empty() { "value".to_owned() } else { field_name(kind, name, 1) }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::{Fields, Incarnation, Key, Kind, Life, NamespaceId, Owner, RegionId, Version};

    fn side(sequence: u64, fields: &[(&str, &str)]) -> state::Side {
        let pairs = fields.iter().map(|(name, value)| (name.as_bytes().into(), value.as_bytes().into()));
        state::Side {
            incarnation: Incarnation { stamp: 5, region: RegionId(0) },
            version: Version { epoch: 1, home_epoch: 0, sequence },
            home: RegionId(0),
            kind: Kind::Hash,
            life: Life::Live,
            written: 9,
            owner: None,
            fields: Some(Fields::from_pairs(pairs)),
        }
    }

    fn of(mine: state::Side, theirs: Option<state::Side>) -> Conflict {
        let key = Key::new(NamespaceId(0), b"s").expect("a key");
        let conflict = state::Conflict { key, home: RegionId(0), epoch: 4, at: 20, mine, theirs };
        Conflict::of(&conflict, ("default".to_owned(), "#1".to_owned()), true, |region| format!("r{}", region.0))
    }

    #[test]
    fn an_entry_says_which_value_was_kept_and_what_differs() {
        let mine = side(7, &[("cart", "1"), ("same", "x"), ("mine", "y")]);
        let theirs = state::Side { home: RegionId(2), ..side(8, &[("cart", "2"), ("same", "x")]) };
        let told = of(mine.clone(), Some(theirs.clone()));
        assert_eq!((told.kept.as_str(), told.home.as_str(), told.epoch), ("theirs", "r0", 4));
        assert_eq!(told.differs, ["cart", "mine"]);
        let set = |side: &state::Side| state::Side { kind: Kind::Set, ..side.clone() };
        assert_eq!(of(set(&mine), Some(set(&theirs))).differs, ["members"]);
        assert_eq!(told.mine.fields.as_ref().expect("asked for")["cart"], "1");
        assert_eq!(told.theirs.expect("there is one").home, "r2");
        assert_eq!(of(theirs, Some(mine)).kept, "mine");
    }

    #[test]
    fn ends_owners_and_strings_differ_too_and_nobody_is_somebody() {
        let owner = Owner { user: b"7".as_slice().into(), revocation_epoch: 0, ..Owner::default() };
        let mine = state::Side { owner: Some(Box::new(owner)), kind: Kind::String, ..side(7, &[("", "1")]) };
        let dead = Life::Dead { at: 1, collect_at: 2, expired: false };
        let theirs = state::Side { life: dead, kind: Kind::String, ..side(8, &[]) };
        let told = of(mine.clone(), Some(theirs));
        assert_eq!(
            (told.kept.as_str(), told.theirs.as_ref().expect("there is one").life.as_str()),
            ("theirs", "destroyed")
        );
        assert_eq!(told.differs, ["life", "user", "value"]);
        let alone = of(mine, None);
        assert_eq!((alone.kept.as_str(), alone.differs), ("theirs", vec!["session".to_owned()]));
    }
}
