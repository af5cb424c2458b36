//! Calls that write one session.

use super::{Api, NamespaceScope};
use crate::backend::{
    LOGIN_SINCE,
    admit::quota::{Full, check_full},
};
use sojourn_core::{
    Command, Expiry, Fields, Key, Kind, Op, Outcome, Owner, Projection, Refusal, Request, Rules, Slot, Stamp, Token,
    Version,
    command::MintedIds,
    ids::SLOTS,
    minted_ids::{MintKey, Minted},
    policy::Stay,
    routing::{Decision, Homeless},
    state::ANSWER_MS_MAX,
};
use sojourn_proto::sessions::{
    Failure,
    answers::{Destroyed, Named, Patched, Renamed, Written},
    calls::{Changes, Create, One, Patch, Put, Rename, Update},
};

/// How far the time that a caller states may differ from the node's. This is as long as the answer to a retried
/// request is remembered.
const APART_MS_MAX: u64 = ANSWER_MS_MAX;

impl Api {
    /// Creates a session under an id that the application chose, or under a minted one.
    ///
    /// # Errors
    /// The id is invalid, the state machine refuses the write, or the region does not answer.
    pub async fn create(&self, scope: &NamespaceScope<'_>, call: Create) -> Result<Named, Failure> {
        let Create { request, id, fields, expiry, owner, made_at, slot } = call;
        let (key, minted) = match id {
            Some(id) => (scope.foreign_key(&id)?, None),
            None => {
                let (key, minted) = self.mint(scope, request, made_at, slot)?;
                (key, Some(minted))
            }
        };
        match check_full(&self.backend, scope.id(), scope.policy()) {
            Some(Full::Namespace) => return Err(Failure::NamespaceFull { namespace: scope.name().to_owned() }),
            Some(Full::Memory) => return Err(Failure::MemoryFull),
            None => {}
        }
        let fields = self.admit(scope, fields);
        let owner = self.owner(scope, owner).await?;
        let kind = if is_plain(&fields) { Kind::String } else { Kind::Hash };
        let absolute_deadline = minted.map(|minted| minted.absolute_deadline);
        let op = Op::Create { kind, fields, expiry, absolute_deadline, owner };
        let rules = rules_for_new_id(scope);
        let written = written(self.write(scope, (request, made_at), &key, rules, op).await?)?;
        Ok(Named { id: key.id().into(), written })
    }

    /// Replaces all fields.
    ///
    /// # Errors
    /// As [`Api::create`].
    pub async fn put(&self, scope: &NamespaceScope<'_>, call: Put) -> Result<Written, Failure> {
        let Put { update, fields } = call;
        let fields = self.admit(scope, fields);
        self.update(scope, update, |if_version, expiry, owner| Op::Put { fields, if_version, expiry, owner }).await
    }

    /// Sets and removes fields.
    ///
    /// # Errors
    /// As [`Api::create`].
    pub async fn patch(&self, scope: &NamespaceScope<'_>, call: Patch) -> Result<Patched, Failure> {
        let Patch { update, set, remove } = call;
        let set = self.admit(scope, set);
        let op = |if_version, expiry, owner| Op::Patch { set, remove, if_version, expiry, owner };
        let written = self.update(scope, update, op).await?;
        Ok(Patched { written, stored_as_sent: scope.policy().redact.is_empty() })
    }

    async fn update(
        &self,
        scope: &NamespaceScope<'_>,
        update: Update,
        op: impl FnOnce(Option<Version>, Expiry, Option<Box<Owner>>) -> Op,
    ) -> Result<Written, Failure> {
        let Update { request, id, if_version, expiry, owner } = update;
        let key = scope.key(&id)?.0;
        let owner = self.owner_of_update(scope, &key, owner).await?;
        match self.write(scope, (request, None), &key, scope.rules(false), op(if_version, expiry, owner)).await {
            Err(Failure::Refused(Refusal::Conflict { current })) => Err(Failure::Conflict { id, current }),
            outcome => written(outcome?),
        }
    }

    /// Extends the idle deadline.
    ///
    /// # Errors
    /// As [`Api::create`].
    pub async fn touch(&self, scope: &NamespaceScope<'_>, call: One) -> Result<Written, Failure> {
        let One { request, id } = call;
        let key = scope.key(&id)?.0;
        written(self.write(scope, (request, None), &key, scope.rules(false), Op::Touch).await?)
    }

    /// Ends a session.
    ///
    /// # Errors
    /// As [`Api::create`].
    pub async fn destroy(&self, scope: &NamespaceScope<'_>, call: One) -> Result<Destroyed, Failure> {
        let One { request, id } = call;
        let key = scope.key(&id)?.0;
        // Read the session first: the token that is returned names the version that was destroyed.
        let before = (key.clone(), Op::Read { projection: Projection::Summary });
        let steps = vec![before, (key.clone(), Op::Destroy)];
        let op = Op::Exec { watched: Vec::new(), steps };
        ended(self.write(scope, (request, None), &key, scope.rules(false), op).await?)
    }

    /// Gives a session another id in the same slot, and changes it, in one step. The answer says whether it was changed: a
    /// region that still writes an earlier format only renames.
    ///
    /// # Errors
    /// As [`Api::create`]. A new id in another slot is refused.
    pub async fn rename(&self, scope: &NamespaceScope<'_>, call: Rename) -> Result<Renamed, Failure> {
        let Rename { request, id, new_id, made_at, changes } = call;
        let (key, minted) = scope.key(&id)?;
        let to = match new_id {
            Some(new_id) => scope.foreign_key(&new_id)?,
            None => self.mint_beside(scope, request, made_at, &key, minted)?,
        };
        if to.slot() != key.slot() {
            return Err(Refusal::CrossSlot.into());
        }
        let op = match changes.filter(|_| self.may_use(scope, LOGIN_SINCE)) {
            Some(Changes { set, remove, if_version, expiry, owner }) => {
                let set = self.admit(scope, set);
                let owner = self.owner_of_update(scope, &key, owner).await?;
                Op::Login { to: to.clone(), set, remove, if_version, expiry, owner }
            }
            None => {
                let rename = (key.clone(), Op::Rename { to: to.clone(), replace: false });
                let steps = vec![rename, (to.clone(), Op::Read { projection: Projection::Summary })];
                Op::Exec { watched: Vec::new(), steps }
            }
        };
        let outcome = match self.write(scope, (request, made_at), &key, rules_for_new_id(scope), op).await {
            Err(Failure::Refused(Refusal::Conflict { current })) => return Err(Failure::Conflict { id, current }),
            outcome => outcome?,
        };
        // A retry is answered as the first try was, whatever format the region writes by now.
        let changed = matches!(outcome, Outcome::Written { .. });
        let written = if changed { written(outcome)? } else { renamed(outcome)? };
        Ok(Renamed { named: Named { id: to.id().into(), written }, changed })
    }

    /// The shard refuses a session that is too large, unless the write shrinks it.
    fn admit(&self, scope: &NamespaceScope<'_>, fields: Fields) -> Fields {
        self.backend.admission().contents(scope.name(), scope.policy(), fields).0
    }

    async fn write(
        &self,
        scope: &NamespaceScope<'_>,
        (request, made_at): (Option<Request>, Option<Stamp>),
        key: &Key,
        rules: Rules,
        op: Op,
    ) -> Result<Outcome, Failure> {
        let made_at = made_at.unwrap_or_else(|| self.backend.now_ms());
        let request = request.map_or_else(Request::default, |request| scope.scoped(request, made_at));
        let command = Command { request, key: key.clone(), rules, touched: None, based_on: Vec::new(), op };
        match self.backend.write_one(command).await? {
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(outcome),
        }
    }

    /// Mints an id. A retry of the same request that states the same `made_at` gets the same id on every node.
    fn mint(
        &self,
        scope: &NamespaceScope<'_>,
        request: Option<Request>,
        made_at: Option<Stamp>,
        slot: Option<Slot>,
    ) -> Result<(Key, Minted), Failure> {
        let made_at = self.made_at(made_at)?;
        let signer = scope.signer_at(made_at);
        let random = self.randomness((scope, signer), request, made_at);
        let slot = slot.or_else(|| Slot::new((random % u128::from(SLOTS)) as u16)).unwrap_or_default();
        let world = (scope.policy().stay == Stay::Area).then(|| self.backend.world()).flatten();
        // If no region takes new sessions, the usual one is tried all the same.
        let home = match self.home_chooser.home(scope.address(), world.as_ref().map(|world| &world.residency)) {
            Ok(Decision { region, .. }) | Err(Homeless::Area(region)) => region,
            Err(Homeless::AllClosed) => scope.here(),
        };
        let absolute_deadline = made_at.saturating_add(scope.policy().absolute_ms);
        scope.mint(signer, Minted { region: home, absolute_deadline }, random, slot)
    }

    /// Mints an id in the slot of an old one. It takes over the old session with its absolute deadline.
    fn mint_beside(
        &self,
        scope: &NamespaceScope<'_>,
        request: Option<Request>,
        made_at: Option<Stamp>,
        old: &Key,
        minted: Option<Minted>,
    ) -> Result<Key, Failure> {
        // The absolute deadline of a foreign id moves with every write, and the last write was not later than now.
        let (signer, made_at, absolute_deadline) = match minted {
            Some(minted) => (scope.signer_of(old), 0, minted.absolute_deadline),
            None => {
                let made_at = self.made_at(made_at)?;
                (scope.signer_at(made_at), made_at, made_at.saturating_add(scope.policy().foreign_absolute_ms))
            }
        };
        let random = self.randomness((scope, signer), request, made_at);
        let region = minted.map_or(scope.here(), |minted| minted.region);
        Ok(scope.mint(signer, Minted { region, absolute_deadline }, random, old.slot())?.0)
    }

    fn made_at(&self, stated: Option<Stamp>) -> Result<Stamp, Failure> {
        let now = self.backend.now_ms();
        let made_at = stated.unwrap_or(now);
        let apart_ms = made_at.abs_diff(now);
        if apart_ms > APART_MS_MAX { Err(Failure::ClocksApart { apart_ms, now }) } else { Ok(made_at) }
    }

    /// The randomness of an id. For a request it depends only on that and on `made_at`, so a retry that states the same time gets the
    /// same id.
    fn randomness(
        &self,
        (scope, signer): (&NamespaceScope<'_>, &MintKey),
        request: Option<Request>,
        made_at: Stamp,
    ) -> u128 {
        match request {
            Some(request) => signer.randomness(scope.id(), request, made_at),
            None => u128::from(self.backend.random_u64()) << 64 | u128::from(self.backend.random_u64()),
        }
    }
}

/// The rules for a request for which an id is minted.
fn rules_for_new_id(scope: &NamespaceScope<'_>) -> Rules {
    Rules { minted_ids: MintedIds::New, ..scope.rules(false) }
}

fn is_plain(fields: &Fields) -> bool {
    fields.len() == 1 && fields.get(b"").is_some()
}

fn written(outcome: Outcome) -> Result<Written, Failure> {
    match outcome {
        Outcome::Written { incarnation, version, deadline } => {
            Ok(Written { token: Token { incarnation, version, ended: false }, deadline })
        }
        _other => Err(Failure::RequestReused),
    }
}

/// The result of reading and destroying a session in one step.
fn ended(outcome: Outcome) -> Result<Destroyed, Failure> {
    let Outcome::Many(outcomes) = outcome else { return Err(Failure::RequestReused) };
    match <[Outcome; 2]>::try_from(outcomes) {
        Ok([Outcome::Record(view), Outcome::Count(count)]) => {
            let token = view.map(|view| Token::of(&view).ended());
            Ok(Destroyed { destroyed: count > 0, token })
        }
        Ok([_, Outcome::Refused(refusal)]) => Err(refusal.into()),
        _other => Err(Failure::RequestReused),
    }
}

/// The session under its new id.
fn renamed(outcome: Outcome) -> Result<Written, Failure> {
    let Outcome::Many(outcomes) = outcome else { return Err(Failure::RequestReused) };
    match <[Outcome; 2]>::try_from(outcomes) {
        Ok([Outcome::Count(1), Outcome::Record(Some(view))]) => {
            Ok(Written { token: Token::of(&view), deadline: view.deadline() })
        }
        Ok([Outcome::Count(_), _]) => Err(Refusal::Exists.into()),
        Ok([Outcome::Refused(refusal), _]) => Err(refusal.into()),
        _other => Err(Failure::RequestReused),
    }
}
