//! Calls as commands and queries of one shard that has all slots. No call is ever repeated here, so none needs its request id.

use crate::clock::millis;
use parking_lot::{Mutex, MutexGuard};
use sojourn_core::{
    Answer, Command, Key, Kind, Op, Outcome, Owner, Projection, Query, Refusal, RegionId, Request, Rules, Slot, Stamp,
    State, Token,
    command::MintedIds,
    logins::{EndCause, sort_newest_first},
    minted_ids::{MintKey, Minted, Provenance, stated},
    policy::Policy,
    query::{Cursor, Filter, Line, PAGE_COUNT_MAX, RevocationsOf},
    region::DEFAULT_NAMESPACE as NAMESPACE,
    state::{Revocation, UserRevocation},
};
use sojourn_proto::{
    sessions::{
        Failure,
        answers::{
            Change, Cleared, Destroyed, Got, Moved, Named, Page, Patched, Renamed, Revoked, Total, UserEpoch, Watched,
            Written,
        },
        calls::{
            Changes, Create, Get, List, MoveSession, Nothing, One, OwnerGiven, Patch, Put, Rename, Revoke, Update, User,
        },
        users::{EndUserSessions, GetEndCause, ListUserSessions, user_session},
        v1,
    },
    wire::{decode_all, encode},
};
use std::{
    sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    time::UNIX_EPOCH,
};
use tokio::sync::broadcast;

/// What the one node is called in errors.
pub(crate) const ADDRESS: &str = "memory";

/// How many changes a watcher may be behind.
const CHANGES_KEPT: usize = 1_024;

/// What all clients of a store share.
pub(crate) struct Store {
    state: Mutex<State>,
    mint_key: MintKey,
    pub changes: broadcast::Sender<Change>,
    pub skipped_ms: AtomicU64,
    pub is_down: AtomicBool,
}

impl Default for Store {
    fn default() -> Self {
        Self {
            state: Mutex::new(State::new(RegionId::default(), 1)),
            mint_key: MintKey::new(rand::random()),
            changes: broadcast::Sender::new(CHANGES_KEPT),
            skipped_ms: AtomicU64::new(0),
            is_down: AtomicBool::new(false),
        }
    }
}

impl Store {
    pub fn now_ms(&self) -> u64 {
        millis(UNIX_EPOCH.elapsed().unwrap_or_default()).saturating_add(self.skipped_ms.load(Relaxed))
    }

    pub fn topology(&self) -> v1::TopologyResponse {
        let nodes = vec![v1::Node { id: 1, address: ADDRESS.to_owned(), ..Default::default() }];
        v1::TopologyResponse { region: ADDRESS.to_owned(), node: 1, now_ms: self.now_ms(), nodes, ..Default::default() }
    }
}

/// The sessions, for one call.
pub(super) struct Shard<'a> {
    store: &'a Store,
    state: MutexGuard<'a, State>,
    now: Stamp,
}

impl<'a> Shard<'a> {
    /// Ends the sessions that are due, as a leader would have by now.
    pub fn of(store: &'a Store) -> Self {
        let mut shard = Self { state: store.state.lock(), now: store.now_ms(), store };
        for (key, record) in shard.state.due(shard.now, usize::MAX) {
            let _ended = shard.apply(&key, Op::Expire { version: record.version, deadline: shard.now });
        }
        shard
    }

    pub fn create(&mut self, call: Create) -> Result<Named, Failure> {
        let Create { id, fields, expiry, owner, slot, .. } = call;
        let key = self.new_key(id, slot.unwrap_or_default(), None)?;
        let kind = if fields.len() == 1 && fields.get(b"").is_some() { Kind::String } else { Kind::Hash };
        let (absolute_deadline, owner) = (stated(key.id()).map(|id| id.absolute_deadline), self.owner(owner));
        let written = self.write(&key, Op::Create { kind, fields, expiry, absolute_deadline, owner })?;
        Ok(Named { id: key.id().into(), written })
    }

    pub fn get(&self, Get { id, projection, token, .. }: Get) -> Result<Got, Failure> {
        let token = token.and_then(|token| token.parse().ok());
        let Answer::Seen { view, token, age_ms } =
            self.query(&Query::GetSince { key: self.key(&id)?, projection, token })
        else {
            return Err(Failure::Loading);
        };
        Ok(Got { id, view, token, age_ms, watched: Watched::Everywhere })
    }

    /// Every session is at home in the one region, whatever tests call it.
    pub fn move_session(&self, MoveSession { id, .. }: MoveSession) -> Result<Moved, Failure> {
        self.seen(&self.key(&id)?).map(|_lives| Moved(None)).ok_or(Refusal::Gone.into())
    }

    pub fn put(&mut self, Put { update, fields }: Put) -> Result<Written, Failure> {
        let Update { id, if_version, expiry, owner, .. } = update;
        self.write(&self.key(&id)?, Op::Put { fields, if_version, expiry, owner: self.owner(owner) })
    }

    pub fn patch(&mut self, Patch { update, set, remove }: Patch) -> Result<Patched, Failure> {
        let Update { id, if_version, expiry, owner, .. } = update;
        let op = Op::Patch { set, remove, if_version, expiry, owner: self.owner(owner) };
        Ok(Patched { written: self.write(&self.key(&id)?, op)?, stored_as_sent: true })
    }

    pub fn touch(&mut self, One { id, .. }: One) -> Result<Written, Failure> {
        self.write(&self.key(&id)?, Op::Touch)
    }

    pub fn rename(&mut self, Rename { id, new_id, changes, .. }: Rename) -> Result<Renamed, Failure> {
        let key = self.key(&id)?;
        let to = self.new_key(new_id, key.slot(), stated(&id))?;
        if to.slot() != key.slot() {
            return Err(Refusal::CrossSlot.into());
        }
        let (id, changed) = (Box::from(to.id()), changes.is_some());
        let written = match changes {
            Some(Changes { set, remove, if_version, expiry, owner }) => {
                self.write(&key, Op::Login { to, set, remove, if_version, expiry, owner: self.owner(owner) })?
            }
            None if self.apply(&key, Op::Rename { to: to.clone(), replace: false })? == Outcome::Count(0) => {
                return Err(Refusal::Exists.into());
            }
            None => self.seen(&to).ok_or(Refusal::Gone)?,
        };
        Ok(Renamed { named: Named { id, written }, changed })
    }

    pub fn destroy(&mut self, One { id, .. }: One) -> Result<Destroyed, Failure> {
        let key = self.key(&id)?;
        let token = self.seen(&key).map(|seen| seen.token.ended());
        Ok(Destroyed { destroyed: count(&self.apply(&key, Op::Destroy)?) > 0, token })
    }

    pub fn read_user(&self, User { user }: &User) -> UserEpoch {
        let known = self.revocation(user);
        let revoked_ms_ago = known.age_ms(&Policy::default().rules(true), self.now);
        UserEpoch { revocation_epoch: known.epoch(), revoked_ms_ago, country: String::new() }
    }

    pub fn revoke(&mut self, Revoke { user, .. }: Revoke) -> Result<Revoked, Failure> {
        let until = self.now + Revocation::remembered_ms(&Policy::default().rules(true));
        let revocation = self.revocation(&user).revoked_by(RegionId::default(), until);
        let revocation_epoch = revocation.epoch();
        let known = vec![UserRevocation { namespace: NAMESPACE, user, revocation }];
        let destroyed = self.end_all(&Op::LearnRevocations { known, count_max: u64::MAX })?;
        let acknowledged = vec![ADDRESS.to_owned()];
        Ok(Revoked { revocation_epoch, destroyed, shards: 1, acknowledged, pending: Vec::new(), bound_ms: Some(0) })
    }

    pub fn list_user_sessions(&self, call: &ListUserSessions) -> Result<v1::ListUserSessionsResponse, Failure> {
        let lines = self.sessions_of(&call.user)?;
        let sessions = lines.iter().map(|line| user_session(line, &call.current_id, ADDRESS.to_owned())).collect();
        Ok(v1::ListUserSessionsResponse { sessions })
    }

    pub fn end_user_sessions(&mut self, call: &EndUserSessions) -> Result<v1::EndUserSessionsResponse, Failure> {
        let (mut ended, mut rules) = (0, rules());
        rules.logins.end_cause = Some(EndCause::Logout);
        for line in self.sessions_of(&call.user)?.iter().filter(|line| call.selection.includes(line)) {
            ended += count(&self.apply_by(rules, &self.key(&line.id)?, Op::Destroy)?);
        }
        Ok(v1::EndUserSessionsResponse { ended })
    }

    pub fn get_end_cause(&self, call: &GetEndCause) -> Result<v1::GetEndCauseResponse, Failure> {
        let record = self.state.record(&self.key(&call.id)?);
        Ok(record.and_then(|it| EndCause::of(it.life.get(), it.idle_deadline, it.owner.as_deref())).into())
    }

    fn sessions_of(&self, user: &[u8]) -> Result<Vec<Line>, Failure> {
        let filter = Filter { user: Some(user.into()), shows_last_use: true, ..Filter::default() };
        let pages = self.list(List {
            filter: Box::new(|_| filter),
            page_size: PAGE_COUNT_MAX,
            page_token: Default::default(),
        })?;
        let mut lines = Vec::from_iter(pages.into_iter().flat_map(|page| page.lines));
        sort_newest_first(&mut lines);
        Ok(lines)
    }

    pub fn clear(&mut self, _: Nothing) -> Result<Cleared, Failure> {
        let destroyed = self.end_all(&Op::Clear {
            namespace: NAMESPACE,
            before: Stamp::MAX,
            count_max: u64::MAX,
            homes: Vec::new(),
        })?;
        Ok(Cleared { destroyed })
    }

    pub fn count(&self, call: List) -> Total {
        match self.query(&Query::Count { namespace: NAMESPACE, filter: (call.filter)(self.now) }) {
            Answer::Total { sessions, bytes, .. } => Total { sessions, bytes },
            _never => Total::default(),
        }
    }

    /// All pages from the one that is asked for.
    pub fn list(&self, List { filter, page_size, page_token }: List) -> Result<Vec<Page>, Failure> {
        let (filter, mut pages) = (filter(self.now), Vec::new());
        let first = if page_token.is_empty() { Ok(Cursor::default()) } else { decode_all(&page_token) };
        let mut from = Some(first.map_err(|_| Failure::BadToken("page"))?);
        while from.is_some() {
            let query =
                Query::Scan { namespace: NAMESPACE, filter: filter.clone(), from, count: page_size, until: None };
            let Answer::Page { lines, next } = self.query(&query) else { break };
            pages.push(Page { lines, next: next.map(|next| encode(&next)).unwrap_or_default().into() });
            from = next;
        }
        Ok(pages)
    }

    fn key(&self, id: &[u8]) -> Result<Key, Failure> {
        match self.store.mint_key.provenance(NAMESPACE, id) {
            Provenance::Forged => Err(Failure::ForgedId),
            Provenance::Minted(_) | Provenance::Foreign => Ok(Key::new(NAMESPACE, id)?),
        }
    }

    /// The id that the application has chosen, or else a minted one, which states what the one `before` it did.
    fn new_key(&self, chosen: Option<Box<[u8]>>, slot: Slot, before: Option<Minted>) -> Result<Key, Failure> {
        let absolute_deadline = self.now + Policy::default().absolute_ms;
        let minted = before.unwrap_or(Minted { region: RegionId::default(), absolute_deadline });
        match chosen {
            Some(id) if stated(&id).is_some() => self.key(&id).and(Err(Failure::ForeignId)),
            Some(id) => self.key(&id),
            None => self.key(&self.store.mint_key.mint(NAMESPACE, minted, rand::random(), slot)),
        }
    }

    fn owner(&self, given: Option<OwnerGiven>) -> Option<Box<Owner>> {
        let given = given?;
        let epoch = given.revocation_epoch.unwrap_or_else(|| self.state.login_epoch(NAMESPACE, &given.user));
        Some(Box::new(given.at_epoch(epoch)))
    }

    fn revocation(&self, user: &[u8]) -> Revocation {
        match self.query(&Query::Revocations { of: RevocationsOf::User { namespace: NAMESPACE, user: user.into() } }) {
            Answer::Revocations(mut page) => page.known.pop().map(|known| known.revocation).unwrap_or_default(),
            _never => Revocation::default(),
        }
    }

    /// The state of a session, if it lives.
    fn seen(&self, key: &Key) -> Option<Written> {
        let Answer::Record(Some(view)) = self.query(&Query::Get { key: key.clone(), projection: Projection::Summary })
        else {
            return None;
        };
        Some(Written { token: Token::of(&view), deadline: view.idle_deadline.min(view.absolute_deadline) })
    }

    /// Repeats what ends only so many sessions at a time.
    fn end_all(&mut self, op: &Op) -> Result<u64, Failure> {
        let (any, mut all) = (self.key(ADDRESS.as_bytes())?, 0);
        while let ended @ 1.. = count(&self.apply(&any, op.clone())?) {
            all += ended;
        }
        Ok(all)
    }

    fn write(&mut self, key: &Key, op: Op) -> Result<Written, Failure> {
        let Outcome::Written { incarnation, version, deadline } = self.apply(key, op)? else {
            return Err(Failure::Loading);
        };
        Ok(Written { token: Token { incarnation, version, ended: false }, deadline })
    }

    fn apply(&mut self, key: &Key, op: Op) -> Result<Outcome, Failure> {
        self.apply_by(rules(), key, op)
    }

    fn apply_by(&mut self, rules: Rules, key: &Key, op: Op) -> Result<Outcome, Failure> {
        let command =
            Command { request: Request::default(), key: key.clone(), rules, touched: None, based_on: Vec::new(), op };
        let mut effects = Vec::new();
        let outcome = self.state.apply(self.now, command, &mut effects);
        for effect in effects {
            let _nobody_watches = self.store.changes.send(Change::of(&effect.key, effect.event, &effect.record));
        }
        match outcome {
            Outcome::Refused(Refusal::Conflict { current }) => Err(Failure::Conflict { id: key.id().into(), current }),
            Outcome::Refused(refusal) => Err(refusal.into()),
            outcome => Ok(outcome),
        }
    }

    fn query(&self, query: &Query) -> Answer {
        self.state.query(self.now, &|_, _| None, query).0
    }
}

/// Each minted id that a session is to get here was minted for it.
fn rules() -> Rules {
    Rules { minted_ids: MintedIds::New, ..Policy::default().rules(false) }
}

fn count(outcome: &Outcome) -> u64 {
    if let Outcome::Count(count) = outcome { count.unsigned_abs() } else { 0 }
}
