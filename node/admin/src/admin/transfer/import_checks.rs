//! Checks sessions that come from a file against the namespace that they go to: what one by one can be said of them.

use crate::api::{PortableSession, Rejected, Unreadable};
use sojourn_cluster::backend::{
    Backend,
    admit::{
        ids::{BadId, check_id},
        redaction,
    },
    formats,
};
use sojourn_core::{
    Fields, Incarnation, Key, KeyError, Kind, Owner, RegionId, Stamp, Version, View,
    control::ControlState,
    logins,
    minted_ids::Provenance,
    policy::{Namespace, Policy},
    region::RegionState,
};

/// What sessions are checked against.
pub struct Destination<'a> {
    pub region: &'a RegionState,
    pub namespace: &'a Namespace,
    /// The control group's state; `None` in a world of one region.
    pub world: Option<&'a ControlState>,
    pub now: Stamp,
    /// Opens values if they may come as they were stored.
    pub keys: Option<&'a dyn Backend>,
}

/// A session that may be written.
#[derive(Debug)]
pub struct Arrival {
    /// Its position in the request.
    pub at: usize,
    pub key: Key,
    pub view: Box<View>,
    /// The revocation epoch that its login read, if this world has counted it.
    pub epoch: Option<u64>,
    /// The user by the present `user_path`, if the session was saved under another one.
    pub new_user: Option<Box<[u8]>>,
}

/// Why a session is not imported.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("the session has expired")]
    Ended,
    #[error(transparent)]
    Id(#[from] KeyError),
    #[error(
        "the id was minted by another cluster or for another namespace; another cluster's ids are accepted only if its \
         secret is configured here as `world.secret` or `world.secret_before`"
    )]
    Forged,
    #[error("the namespace does not accept client-supplied ids (`foreign_ids`)")]
    Foreign,
    #[error("the id was minted by region {0}, which is not in this cluster")]
    UnknownRegion(u16),
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    #[error("session too large: {bytes} bytes exceeds the namespace limit of {bytes_max} (`size_max`)")]
    TooLarge { bytes: u64, bytes_max: u64 },
    #[error("the namespace has reached its quota (`max_sessions`, `max_bytes`)")]
    Full,
    #[error("a node is low on memory")]
    MemoryFull,
    #[error("the user's sessions were revoked, and the session has no `revocation_epoch` that shows a later login")]
    Revoked,
    #[error("the id was deleted or has expired in this cluster")]
    Destroyed,
    #[error("a session with this id is pinned to another area; use --leave-area to replace it there")]
    Abroad,
    #[error("{0}")]
    Refused(String),
}

impl Reason {
    /// The answer about the session at this position of the request.
    pub fn at(&self, at: usize) -> Rejected {
        Rejected { at, reason: self.to_string(), is_over: matches!(self, Self::Revoked | Self::Destroyed) }
    }
}

impl Destination<'_> {
    /// Checks a session.
    ///
    /// # Errors
    /// Why it cannot be imported.
    pub fn check(&self, at: usize, session: &PortableSession) -> Result<Arrival, Reason> {
        let policy = &self.namespace.policy;
        let key = self.key(&session.id.0)?;
        let (kind, fields) = session.contents()?;
        let fields = match self.keys {
            Some(keys) => keys.opened(&key, kind, fields).map_err(|error| Reason::Refused(error.to_string()))?,
            None => fields,
        };
        let stated = (session.user.is_some() || !session.labels.is_empty()).then(|| {
            let mut owner = Box::new(Owner { user: session.user.clone().unwrap_or_default().0, ..Owner::default() });
            session.labels.0.iter().for_each(|(name, value)| owner.add_stored_label(&name.0, &value.0));
            owner
        });
        let (fields, found) = prepared(policy, &key, kind, fields);
        let (bytes, bytes_max) = (fields.bytes(), policy.size_bytes_max);
        if bytes > bytes_max {
            return Err(Reason::TooLarge { bytes, bytes_max });
        }
        let times = session.times(self.now, policy);
        if times.deadline() <= self.now {
            return Err(Reason::Ended);
        }
        let is_minted = matches!(self.region.provenance(key.namespace(), key.id()), Provenance::Minted(_));
        let named = found.as_ref().map(|found| found.user.clone()).filter(|user| !user.is_empty() && !is_minted);
        let is_ours = session.world.as_ref().is_none_or(|world| *world == format!("{:x}", self.region.world));
        let view = View {
            kind,
            incarnation: Incarnation::default(),
            version: Version::default(),
            home: self.region.region,
            written: self.now,
            idle_timeout_ms: times.idle_timeout_ms,
            idle_deadline: times.idle_deadline,
            absolute_deadline: times.absolute_deadline,
            owner: match (stated, found) {
                // A backup from before `user_path` was set may have labels alone, and a revoked user must still be recognized.
                (Some(stated), Some(found)) if stated.user.is_empty() => {
                    let unreadable = logins::Unreadable::of(&found);
                    let mut owner = Owner { user: found.user, ..*stated };
                    logins::Unreadable::set(unreadable, &mut owner);
                    Some(Box::new(owner))
                }
                (stated, found) => stated.or(found),
            },
            field_count: fields.len() as u64,
            bytes,
            fields,
        };
        let new_user = named.filter(|user| view.owner.as_ref().is_some_and(|owner| owner.user != *user));
        Ok(Arrival { at, key, new_user, view: Box::new(view), epoch: session.revocation_epoch.filter(|_| is_ours) })
    }

    fn key(&self, id: &[u8]) -> Result<Key, Reason> {
        let key = Key::new(self.namespace.id, id)?;
        match check_id(self.region, &key, true) {
            Err(BadId::Forged) => Err(Reason::Forged),
            Err(BadId::Foreign) => Err(Reason::Foreign),
            Ok(Some(minted)) if !self.has_region(minted.region) => Err(Reason::UnknownRegion(minted.region.0)),
            Ok(_) => Ok(key),
        }
    }

    /// Whether somebody may write for a region. One region alone writes for all.
    fn has_region(&self, region: RegionId) -> bool {
        region == self.region.region || self.world.is_none_or(|world| world.regions.contains_key(&region))
    }
}

/// The fields without those that the namespace never stores, and the owner if it finds that in values.
fn prepared(policy: &Policy, key: &Key, kind: Kind, fields: Fields) -> (Fields, Option<Box<Owner>>) {
    let owner = formats::owner_of(policy, key.id(), kind, &fields).filter(|owner| *owner != Owner::default());
    (redaction::session(policy, kind, fields), owner.map(Box::new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_core::policy::FieldsFormat;
    use sojourn_core::{
        Slot,
        minted_ids::{MintKey, Minted},
        region::DEFAULT_NAMESPACE,
    };

    const NOW: Stamp = 1_800_000_000_000;

    fn region() -> RegionState {
        RegionState { world: 7, mint_key: MintKey::new([1; 32]), ..RegionState::default() }
    }

    fn check(policy: Policy, world: Option<&ControlState>, json: &str) -> Result<Arrival, Reason> {
        let mut region = region();
        let namespace = Namespace { policy, ..region.namespaces[&DEFAULT_NAMESPACE].clone() };
        region.namespaces.insert(namespace.id, namespace.clone());
        let session: PortableSession = serde_json::from_str(json).expect("a session");
        Destination { region: &region, namespace: &namespace, world, now: NOW, keys: None }.check(3, &session)
    }

    fn minted(key: u8, region: u16) -> String {
        let minted = Minted { region: RegionId(region), absolute_deadline: NOW + 1_000 };
        let id = MintKey::new([key; 32]).mint(DEFAULT_NAMESPACE, minted, 5, Slot::default());
        format!(r#"{{"id":"{}","value":"v"}}"#, String::from_utf8(id.into_vec()).expect("text"))
    }

    #[test]
    fn ids_have_to_be_usable_here() {
        let policy = Policy::default();
        assert!(check(policy.clone(), None, &minted(1, 4)).is_ok());
        assert_eq!(check(policy.clone(), None, &minted(2, 0)).err(), Some(Reason::Forged));
        let world = ControlState::default();
        assert_eq!(check(policy.clone(), Some(&world), &minted(1, 4)).err(), Some(Reason::UnknownRegion(4)));
        let minted_only = Policy { foreign_ids: false, ..policy.clone() };
        assert_eq!(check(minted_only, None, r#"{"id":"a","value":"v"}"#).err(), Some(Reason::Foreign));
        assert_eq!(check(policy, None, r#"{"id":"","value":"v"}"#).err(), Some(Reason::Id(KeyError::Empty)));
    }

    #[test]
    fn what_is_too_large_or_over_stays_out() {
        let small = Policy { size_bytes_max: 5, ..Policy::default() };
        let refused = check(small, None, r#"{"id":"a","value":"longer"}"#).err();
        assert!(matches!(refused, Some(Reason::TooLarge { bytes_max: 5, .. })), "{refused:?}");
        let over = check(Policy::default(), None, r#"{"id":"a","value":"v","ends_at":1700000000}"#).err();
        assert_eq!(over, Some(Reason::Ended));
    }

    #[test]
    fn epochs_of_other_worlds_say_nothing() {
        let epoch = |world: &str| {
            let json = format!(r#"{{"id":"a","value":"v","user":"7","revocation_epoch":2{world}}}"#);
            check(Policy::default(), None, &json).expect("accepted").epoch
        };
        assert_eq!((epoch(""), epoch(r#","world":"7""#), epoch(r#","world":"8""#)), (Some(2), Some(2), None));
    }

    #[test]
    fn values_are_read_as_if_they_were_set() {
        let policy = Policy {
            fields: FieldsFormat::Json,
            user_path: "user".to_owned(),
            redact: vec!["card".to_owned()],
            ..Policy::default()
        };
        let line = r#"{"id":"a","value":"{\"user\":7,\"card\":1}"}"#;
        let view = check(policy.clone(), None, line).expect("accepted").view;
        assert_eq!(view.fields.get(b""), Some(br#"{"user":7}"#.as_slice()));
        assert_eq!(view.owner.map(|owner| owner.user), Some(b"7".as_slice().into()));
        let view = check(policy, None, r#"{"id":"a","fields":{"card":"1","b":"2"}}"#).expect("accepted").view;
        assert_eq!(view.fields.iter().collect::<Vec<_>>(), [(b"b".as_slice(), b"2".as_slice())]);
    }
}
