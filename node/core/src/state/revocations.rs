//! Revocations of users, as every shard knows them.
//!
//! A user's revocation epoch is a sum of counts, one for each region, and a region advances only its own. So regions
//! that do not hear each other revoke the same user without asking anybody: a shard that learns of a revocation it did
//! not know gets a higher epoch than any login has read there before, and shards that know the same have the same
//! epoch. A session lives only while the epoch that its login read is not below the user's. No clock decides.
//!
//! Every shard knows the revocations of all users, so a read needs its own shard alone. They are divided into parts
//! with a digest each, by which shards and regions find out what they lack of each other.
//!
//! A revocation is forgotten in two steps, each of which needs that all shards of all regions know the same: first it
//! is marked as settled, then it is dropped. So whoever lacks a settled revocation has forgotten it, and whoever lacks
//! another one has never heard of it. What is left of the forgotten ones is their highest epoch
//! ([`State::login_epoch`]): logins read at least that from then on, so one that began before is refused, and the next
//! revocation of the user covers the sessions that live by then.

use super::{
    Cutoff, Edition, State,
    apply_context::ApplyContext,
    bulk::{bounded, count},
    streams::told_as,
    user_erasure::ERASURE_MS,
};
use crate::{
    Bug,
    clock::CLOCKS_APART_MS_MAX,
    command::{Outcome, Refusal, Rules},
    digest,
    ids::{Key, NEVER, NamespaceId, RegionId, Stamp},
    logins::{EndCause, Login, Origin, user_of},
    query::{RevocationPage, RevocationsOf},
    residency::is_pseudonym,
    session::{Life, Owner, Record, Version},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The shortest time for which a revocation is remembered, in ms. Longer than a region needs to settle what it wrote
/// before it could hear of the revocation.
pub const REVOCATION_MS_MIN: u64 = 24 * 60 * 60_000;

/// For how long a revocation is remembered that does not say it, because the first release has logged it, in ms: the
/// default lifetime of a session.
const UNDATED_MS: u64 = 30 * REVOCATION_MS_MIN;

/// For how long a cutoff is remembered at least, in ms.
const CUTOFF_MS: u64 = UNDATED_MS;

/// How often a user was revoked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Revocation {
    /// What the counts are added to: the epoch that the first release has counted, or the highest one that was
    /// forgotten.
    pub base: u64,
    /// How often each region has revoked the user.
    pub counts: BTreeMap<RegionId, u64>,
    /// Not forgotten before this stamp; 0 if that is not decided yet.
    pub until: Stamp,
    /// Whether all shards of all regions have known these counts.
    pub is_settled: bool,
    /// When the user was last erased; 0 if never. No contents of their revoked sessions may be kept then.
    pub erased_at: Stamp,
    /// The logins that "log out the other devices" has ended in format 14.
    pub cutoff: Cutoff,
    /// Those that it has ended since, by the region that was asked.
    pub logouts: BTreeMap<RegionId, Cutoff>,
}

/// The revocation of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRevocation {
    /// The user's namespace.
    pub namespace: NamespaceId,
    /// The user. Nobody stands for the highest epoch that was forgotten in the namespace.
    pub user: Box<[u8]>,
    /// How often the user was revoked.
    pub revocation: Revocation,
}

/// Revocations by namespace and user.
pub type UserRevocations = BTreeMap<NamespaceId, BTreeMap<Box<[u8]>, Revocation>>;

/// Revocations that the engine has not stored yet; `None` for those that were forgotten.
pub type RevocationChanges = BTreeMap<(NamespaceId, Box<[u8]>), Option<Revocation>>;

/// Stands for the highest forgotten epoch of a namespace, in place of a user.
const NOBODY: &[u8] = b"";

impl Revocation {
    /// The user's revocation epoch.
    pub fn epoch(&self) -> u64 {
        self.counts.values().fold(self.base, |sum, count| sum.saturating_add(*count))
    }

    /// The same after one more revocation by a region, which is remembered until `until` at least.
    #[must_use]
    pub fn revoked_by(mut self, region: RegionId, until: Stamp) -> Self {
        let count = self.counts.entry(region).or_default();
        *count = count.saturating_add(1);
        Self { until: self.until.max(until), is_settled: false, ..self }
    }

    /// The next "log out the other devices" of a region, for shards to join with what they know. Its epoch is no lower than the time,
    /// so that it exceeds those which sessions still have of a revocation that was forgotten.
    #[must_use]
    pub fn next_logout(&self, region: RegionId, now: Stamp, spared: &[Box<[u8]>]) -> Self {
        let epoch = self.logouts.get(&region).map_or(0, |last| last.before).saturating_add(1).max(now);
        Self { logouts: [(region, Cutoff::sparing(epoch, spared))].into(), ..Self::default() }
    }

    /// For how long a namespace with these rules remembers a revocation, in ms: for as long as its sessions live.
    pub fn remembered_ms(rules: &Rules) -> u64 {
        rules.absolute_ms.max(REVOCATION_MS_MIN)
    }

    /// How long before `now` the latest revocation began. [`Revocation::until`] was counted from then, so this is not known of
    /// one that was made while sessions lived longer than by these rules.
    pub fn age_ms(&self, rules: &Rules, now: Stamp) -> Option<u64> {
        let began = self.until.checked_sub(Self::remembered_ms(rules))?;
        // The node that began it may have a clock that is a little ahead.
        (began <= now.saturating_add(CLOCKS_APART_MS_MAX)).then(|| now.saturating_sub(began))
    }

    /// The same with at least this epoch.
    #[must_use]
    pub fn raised_to(mut self, epoch: u64) -> Self {
        let missing = epoch.saturating_sub(self.epoch());
        self.base = self.base.saturating_add(missing);
        self.is_settled &= missing == 0;
        self
    }

    /// Whether this includes all revocations that `other` counts.
    pub fn includes(&self, other: &Self) -> bool {
        let has = |(region, count): (&RegionId, &u64)| self.counts.get(region).is_some_and(|own| own >= count);
        self.base >= other.base && other.counts.iter().all(has)
    }

    /// What two shards know together.
    #[must_use]
    pub fn joined(mut self, other: &Self) -> Self {
        let cutoff = self.cutoff.joined(&other.cutoff);
        let mut logouts = self.logouts.clone();
        for (region, theirs) in &other.logouts {
            let own = logouts.entry(*region).or_default();
            *own = own.joined(theirs);
        }
        let settles = |one: &Self, rest: &Self| {
            one.is_settled && one.includes(rest) && one.cutoff == cutoff && one.logouts == logouts
        };
        self.is_settled = settles(&self, other) || settles(other, &self);
        (self.cutoff, self.logouts) = (cutoff, logouts);
        self.base = self.base.max(other.base);
        for (region, count) in &other.counts {
            let own = self.counts.entry(*region).or_default();
            *own = (*own).max(*count);
        }
        self.until = self.until.max(other.until);
        self.erased_at = self.erased_at.max(other.erased_at);
        self
    }

    /// Whether `other` says something that is not known here. How long it is remembered is no news.
    fn lacks(&self, other: &Self) -> bool {
        let joined = self.clone().joined(other);
        (joined.base, joined.is_settled, joined.erased_at) != (self.base, self.is_settled, self.erased_at)
            || joined.counts != self.counts
            || joined.cutoff != self.cutoff
            || joined.logouts != self.logouts
    }

    fn digest(&self, namespace: NamespaceId, user: &[u8]) -> u64 {
        let counts = self.counts.iter();
        let counts = counts
            .fold(self.cutoff.digest(), |sum, (region, count)| digest::mixed([sum, u64::from(region.0), *count, 1]));
        let logouts = self.logouts.iter();
        let counts =
            logouts.fold(counts, |sum, (region, it)| digest::mixed([sum, u64::from(region.0), it.digest(), 2]));
        let settled = u64::from(self.is_settled);
        digest::mixed([position(namespace, user), self.base, counts, settled]) ^ self.erasure_digest(namespace, user)
    }

    fn erasure_digest(&self, namespace: NamespaceId, user: &[u8]) -> u64 {
        if self.erased_at == 0 { 0 } else { digest::mixed([position(namespace, user), self.erased_at, 0, 0]) }
    }

    fn logs_out(&self, key: &Key, record: &Record) -> bool {
        self.cutoff.ends_by_time(key, record)
            || self.logouts.iter().any(|(region, cutoff)| cutoff.ends_by_epoch(*region, key, record))
    }

    /// About when the user's other devices were last logged out; 0 if never.
    fn last_logout(&self) -> Stamp {
        self.logouts.values().fold(self.cutoff.before, |last, cutoff| last.max(cutoff.before))
    }

    fn kept_until(&self) -> Stamp {
        let after = |time: Stamp, ms: u64| if time == 0 { 0 } else { time.saturating_add(ms) };
        self.until.max(after(self.erased_at, ERASURE_MS)).max(after(self.last_logout(), CUTOFF_MS))
    }
}

/// What is lacking in `known` out of `theirs`. Both have all revocations of some parts. A settled one that is unknown
/// was known and is forgotten.
pub fn lacking(known: &[UserRevocation], theirs: &[UserRevocation]) -> Vec<UserRevocation> {
    let known: BTreeMap<_, _> = known.iter().map(|one| ((one.namespace, &one.user), &one.revocation)).collect();
    let news = theirs.iter().filter(|one| match known.get(&(one.namespace, &one.user)) {
        Some(known) => known.lacks(&one.revocation),
        None => !one.revocation.is_settled,
    });
    news.cloned().collect()
}

fn position(namespace: NamespaceId, user: &[u8]) -> u64 {
    digest::mixed([u64::from(namespace.0), digest::bytes(user), 0, 0])
}

fn part_of(namespace: NamespaceId, user: &[u8]) -> u8 {
    position(namespace, user).to_le_bytes()[0]
}

/// The revocations that a shard knows.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    /// By part and namespace, then by user.
    known: BTreeMap<(u8, NamespaceId), BTreeMap<Box<[u8]>, Revocation>>,
    /// The sum over the revocations of each part that has any.
    digests: BTreeMap<u8, u64>,
    /// One number for all erasures; 0 if there are none.
    pub(super) erasure_digest: u64,
    /// The users by the stamp until which their revocation is remembered at least.
    ends: BTreeSet<(Stamp, NamespaceId, Box<[u8]>)>,
    unsaved: RevocationChanges,
    /// Changes that are being written; the engine has them only when it confirms that.
    saving: Arc<RevocationChanges>,
}

impl Revocations {
    /// These revocations, which the engine has.
    pub(super) fn of(known: UserRevocations) -> Self {
        let mut revocations = Self::default();
        for (namespace, users) in known {
            users.into_iter().for_each(|(user, revocation)| revocations.put(namespace, &user, Some(revocation)));
        }
        Self { unsaved: RevocationChanges::new(), ..revocations }
    }

    pub(super) fn all(&self) -> UserRevocations {
        let mut all = UserRevocations::new();
        for ((_, namespace), users) in &self.known {
            let users = users.iter().map(|(user, revocation)| (user.clone(), revocation.clone()));
            all.entry(*namespace).or_default().extend(users);
        }
        all
    }

    fn users(&self) -> impl Iterator<Item = (NamespaceId, &[u8])> {
        self.known.iter().flat_map(|((_, namespace), users)| users.keys().map(move |user| (*namespace, &**user)))
    }

    pub(super) fn erased_users(&self) -> impl Iterator<Item = (NamespaceId, &[u8])> {
        self.known.iter().flat_map(|((_, namespace), users)| {
            users.iter().filter(|(_, revocation)| revocation.erased_at > 0).map(move |(user, _)| (*namespace, &**user))
        })
    }

    pub(super) fn get(&self, namespace: NamespaceId, user: &[u8]) -> Option<&Revocation> {
        if self.known.is_empty() {
            return None;
        }
        self.known.get(&(part_of(namespace, user), namespace))?.get(user)
    }

    fn put(&mut self, namespace: NamespaceId, user: &[u8], revocation: Option<Revocation>) {
        let part = part_of(namespace, user);
        let users = self.known.entry((part, namespace)).or_default();
        let before = match &revocation {
            Some(revocation) => users.insert(user.into(), revocation.clone()),
            None => users.remove(user),
        };
        if users.is_empty() {
            self.known.remove(&(part, namespace));
        }
        let digest = self.digests.entry(part).or_default();
        if let Some(before) = before {
            *digest = digest.wrapping_sub(before.digest(namespace, user));
            self.erasure_digest ^= before.erasure_digest(namespace, user);
            self.ends.remove(&(before.kept_until(), namespace, user.into()));
        }
        if let Some(revocation) = &revocation {
            *digest = digest.wrapping_add(revocation.digest(namespace, user));
            self.erasure_digest ^= revocation.erasure_digest(namespace, user);
            self.ends.insert((revocation.kept_until(), namespace, user.into()));
        }
        if *digest == 0 {
            self.digests.remove(&part);
        }
        self.unsaved.insert((namespace, user.into()), revocation);
    }

    /// Adds what another shard knows of a user.
    pub(super) fn learn(&mut self, namespace: NamespaceId, user: &[u8], theirs: &Revocation) {
        let known = self.get(namespace, user);
        let joined = known.cloned().unwrap_or_default().joined(theirs);
        if known != Some(&joined) {
            self.put(namespace, user, Some(joined));
        }
    }

    /// One number for everything that is known.
    fn digest(&self) -> u64 {
        self.digests.iter().fold(0, |sum, (part, digest)| digest::mixed([sum, u64::from(*part), *digest, 0]))
    }

    /// The users whose revocations need not be remembered any longer at `now`.
    fn due(&self, now: Stamp) -> impl Iterator<Item = (NamespaceId, &[u8])> {
        let due = self.ends.iter().take_while(move |(until, ..)| *until <= now);
        due.map(|(_, namespace, user)| (*namespace, &**user))
    }

    /// Confirms that the engine has stored the changes taken last.
    pub(super) fn saved(&mut self) {
        self.saving = Arc::default();
    }

    /// The engine has not stored the changes taken last, so they count as unsaved again.
    pub(super) fn not_saved(&mut self) {
        for (user, earlier) in std::mem::take(&mut self.saving).iter() {
            self.unsaved.entry(user.clone()).or_insert_with(|| earlier.clone());
        }
    }
}

impl State {
    /// A user's revocation epoch, 0 at first. Sessions whose login read a lower one are over.
    pub fn revocation_epoch(&self, namespace: NamespaceId, user: &[u8]) -> u64 {
        self.revocation(namespace, user).map_or(0, Revocation::epoch)
    }

    pub(super) fn revocation(&self, namespace: NamespaceId, user: &[u8]) -> Option<&Revocation> {
        if self.revocations.known.is_empty() {
            return None;
        }
        self.revocations.get(namespace, &self.residency.revoked_as(namespace, user))
    }

    /// Replaces the names of revoked users by pseudonyms, in namespaces that have these from now on.
    pub(super) fn hide_revoked_users(&mut self) {
        let is_named = |(namespace, user): &(NamespaceId, &[u8])| {
            self.residency.pseudonymous.contains(namespace) && *user != NOBODY && !is_pseudonym(user)
        };
        let named = self.revocations.users().filter(is_named);
        for (namespace, user) in Vec::from_iter(named.map(|(namespace, user)| (namespace, Box::<[u8]>::from(user)))) {
            let known = self.revocations.get(namespace, &user).cloned().unwrap_or_default();
            let pseudonym = self.residency.revoked_as(namespace, &user);
            self.revocations.put(namespace, &user, None);
            self.revocations.learn(namespace, &pseudonym, &known);
            if self.leftovers.remove(&(namespace, user.clone())) {
                self.leftovers.insert((namespace, pseudonym.into()));
            }
        }
    }

    /// The epoch that a login of the user reads now: the user's, or the highest that was forgotten in the namespace
    /// if that is higher.
    pub fn login_epoch(&self, namespace: NamespaceId, user: &[u8]) -> u64 {
        self.revocation_epoch(namespace, user).max(self.revocation_epoch(namespace, NOBODY))
    }

    /// Users with revoked sessions that still have to be destroyed, with their revocation epochs.
    pub fn leftovers(&self) -> impl Iterator<Item = (NamespaceId, &[u8], u64)> {
        self.leftovers.iter().map(|(namespace, user)| (*namespace, &**user, self.revocation_epoch(*namespace, user)))
    }

    /// The answer to [`crate::Query::Revocations`] at `now`.
    pub(super) fn revocation_page(&self, now: Stamp, of: &RevocationsOf) -> RevocationPage {
        let one = |namespace: NamespaceId, user: &[u8], revocation: Revocation| UserRevocation {
            namespace,
            user: user.into(),
            revocation,
        };
        match of {
            RevocationsOf::Digests => RevocationPage {
                digest: self.revocations.digest(),
                digests: self.revocations.digests.clone(),
                is_due: self.revocations.due(now).next().is_some(),
                ..RevocationPage::default()
            },
            RevocationsOf::Erasures { with_remains } => {
                RevocationPage { erasures: self.erasures(*with_remains), ..RevocationPage::default() }
            }
            RevocationsOf::Recipients => RevocationPage { recipients: self.recipients(), ..RevocationPage::default() },
            RevocationsOf::Parts(parts) => {
                let of_part =
                    |part: &u8| self.revocations.known.range((*part, NamespaceId(0))..=(*part, NamespaceId(u32::MAX)));
                let known = parts.iter().flat_map(of_part).flat_map(|((_, namespace), users)| {
                    users.iter().map(move |(user, revocation)| one(*namespace, user, revocation.clone()))
                });
                RevocationPage { known: known.collect(), ..RevocationPage::default() }
            }
            RevocationsOf::User { namespace, user } => {
                let user = &*self.residency.revoked_as(*namespace, user);
                let known = self.revocations.get(*namespace, user).cloned().unwrap_or_default();
                let known = known.raised_to(self.login_epoch(*namespace, user));
                RevocationPage { known: vec![one(*namespace, user, known)], ..RevocationPage::default() }
            }
        }
    }

    /// Adds the revocations that the first release stored together with the rest of the shard. The engine stores them
    /// by themselves from now on.
    pub fn inherit_revocations(&mut self, known: UserRevocations) {
        for (namespace, users) in known {
            users.iter().for_each(|(user, revocation)| self.revocations.learn(namespace, user, revocation));
        }
        self.leftovers = self.find_leftovers();
    }

    /// Begins to apply entries by other rules. The first release stored only the epoch of each revoked user. So a replica
    /// that was started meanwhile knows no more, and after its last entry all replicas go on from that.
    pub fn follow(&mut self, edition: Edition) {
        if self.edition < Edition::Format4 && edition >= Edition::Format4 {
            for (namespace, users) in self.revocations.all() {
                for (user, revocation) in users {
                    let known = Revocation { base: revocation.epoch(), ..Revocation::default() };
                    self.revocations.put(namespace, &user, Some(known));
                }
            }
        }
        self.edition = edition;
    }

    /// Takes the revocations that the engine has not stored yet, together with [`State::take_unsaved`].
    pub fn take_unsaved_revocations(&mut self) -> Arc<RevocationChanges> {
        self.revocations.saving = Arc::new(std::mem::take(&mut self.revocations.unsaved));
        self.revocations.saving.clone()
    }

    /// The logout epochs that a login of `user` under `key` sees now: see [`Cutoff`].
    pub(super) fn logout_epochs(
        &self,
        key: &Key,
        user: Option<&[u8]>,
    ) -> impl Iterator<Item = (RegionId, u64)> + use<'_> {
        let known = user.and_then(|user| self.revocation(key.namespace(), user));
        known.into_iter().flat_map(|known| &known.logouts).map(|(region, cutoff)| (*region, cutoff.before))
    }

    /// Whether a revocation has ended a session, although its record is live.
    pub fn is_revoked(&self, key: &Key, record: &Record) -> bool {
        self.revoked_by(key, record).is_some()
    }

    /// Whether that is possible for a session with this user and login.
    pub(super) fn may_be_revoked(&self, key: &Key, user: &[u8], login: &Login) -> bool {
        let is_known = |name: &[u8]| self.revocation(key.namespace(), name).is_some();
        self.plants.has(Bug::RevokesByWallClock)
            || !user.is_empty() && is_known(user)
            || login.origin.is_some_and(|origin| is_known(&origin.name()))
    }

    /// Which kind of revocation has ended a session.
    pub fn revoked_by(&self, key: &Key, record: &Record) -> Option<EndCause> {
        let owner = record.owner.as_deref()?;
        if self.plants.has(Bug::RevokesByWallClock) {
            let revoked_at = self.planted_revocations.get(&(key.namespace(), owner.user.clone()));
            return revoked_at.filter(|at| record.incarnation.stamp < **at).map(|_| EndCause::Revoked);
        }
        match user_of(Some(owner)).and_then(|user| self.revocation(key.namespace(), user)) {
            Some(known) if owner.revocation_epoch < known.epoch() => Some(EndCause::Revoked),
            Some(known) if known.logs_out(key, record) => Some(EndCause::Logout),
            _ => self.is_origin_revoked(key, record).then_some(EndCause::Deleted),
        }
    }

    /// Whether a logout that could not find the session has ended it.
    pub(super) fn is_logged_out(&self, key: &Key, record: &Record) -> bool {
        let known = user_of(record.owner.as_deref()).and_then(|user| self.revocation(key.namespace(), user));
        known.is_some_and(|known| known.logs_out(key, record)) || self.is_origin_revoked(key, record)
    }

    fn is_origin_revoked(&self, key: &Key, record: &Record) -> bool {
        record.login().origin.is_some_and(|origin| self.revocation(key.namespace(), &origin.name()).is_some())
    }

    /// The user's sessions that are revoked but not ended, whichever region orders them.
    pub(super) fn hidden(&self, namespace: NamespaceId, user: &[u8]) -> impl Iterator<Item = (&Key, Arc<Record>)> {
        let theirs = self.index.user(namespace, self.residency.user_hash(user), Key::lowest(0));
        let theirs = theirs.filter_map(|key| self.records.get(key).map(|record| (key, record)));
        theirs.filter(|(key, record)| record.life == Life::Live && self.is_revoked(key, record))
    }

    /// Those of them that this shard has to destroy.
    fn revoked(&self, namespace: NamespaceId, user: &[u8]) -> impl Iterator<Item = &Key> {
        self.hidden(namespace, user).filter(|(key, record)| self.orders(key, record)).map(|(key, _)| key)
    }

    /// The result of [`State::leftovers`], computed from the records.
    pub(super) fn find_leftovers(&self) -> BTreeSet<(NamespaceId, Box<[u8]>)> {
        let left = self.revocations.users().filter(|(namespace, user)| self.revoked(*namespace, user).next().is_some());
        left.map(|(namespace, user)| (namespace, user.into())).collect()
    }
}

impl ApplyContext<'_> {
    /// Raises a user's epoch to the given one, whoever counts it.
    pub(super) fn revoke(&mut self, namespace: NamespaceId, user: &[u8], epoch: u64, count_max: u64) -> Outcome {
        if user.is_empty() {
            return Outcome::Count(0);
        }
        let user = &*self.state.residency.revoked_as(namespace, user);
        if epoch > self.state.revocation_epoch(namespace, user) {
            let known = self.state.revocations.get(namespace, user).cloned().unwrap_or_default();
            self.state.revocations.put(namespace, user, Some(Revocation { until: 0, ..known.raised_to(epoch) }));
        }
        self.plant_revocation(namespace, user);
        // Always search, even if no leftovers are recorded: they do not include sessions of home regions that this
        // shard has taken over since.
        count(self.end_revoked(namespace, user, bounded(count_max)))
    }

    /// Adds what another shard knows of these users, and ends the sessions that this revokes.
    pub(super) fn learn_revocations(&mut self, known: &[UserRevocation], count_max: u64) -> Result<Outcome, Refusal> {
        let hides = |namespace| self.state.residency.pseudonymous.contains(namespace);
        if known.iter().any(|one| is_pseudonym(&one.user) && !hides(&one.namespace)) {
            // It could not tell whose sessions to end before it has logged the key.
            return Err(Refusal::Unprepared);
        }
        let (mut ended, bound) = (0, bounded(count_max));
        for UserRevocation { namespace, user, revocation } in known {
            let user = &*self.state.residency.revoked_as(*namespace, user);
            let before = self.state.revocation_epoch(*namespace, user);
            self.state.revocations.learn(*namespace, user, revocation);
            if user.is_empty() {
                continue;
            }
            if self.state.revocation_epoch(*namespace, user) > before {
                self.plant_revocation(*namespace, user);
            }
            ended += self.end_revoked(*namespace, user, bound - ended);
        }
        if known.iter().any(|one| one.revocation.erased_at > 0) {
            self.state.erase_from_outbox();
        }
        Ok(count(ended))
    }

    /// Ends a renamed session under whatever id it has. Other shards learn of that as of any revocation that they have missed.
    pub(super) fn revoke_origin(&mut self, namespace: NamespaceId, origin: Origin) {
        let name = origin.name();
        let name = &*self.state.residency.revoked_as(namespace, &name);
        let revocation = Revocation { base: 1, until: self.stamp.saturating_add(CUTOFF_MS), ..Revocation::default() };
        self.state.revocations.learn(namespace, name, &revocation);
        // This entry may be reconciling that session too, so its deletion is left to a later one.
        self.end_revoked(namespace, name, 0);
    }

    fn plant_revocation(&mut self, namespace: NamespaceId, user: &[u8]) {
        if self.state.plants.has(Bug::RevokesByWallClock) {
            self.state.planted_revocations.insert((namespace, user.into()), self.stamp);
        }
    }

    /// Ends at most so many revoked sessions of a user; returns how many.
    fn end_revoked(&mut self, namespace: NamespaceId, user: &[u8], count_max: usize) -> usize {
        let mut theirs: Vec<Key> = self.state.revoked(namespace, user).take(count_max + 1).cloned().collect();
        let more = theirs.len() > count_max;
        theirs.truncate(count_max);
        theirs.iter().for_each(|key| self.end(key, false));
        if more {
            self.state.leftovers.insert((namespace, user.into()));
        } else {
            self.state.leftovers.remove(&(namespace, user.into()));
        }
        theirs.len()
    }

    /// Marks revocations that are old enough as settled, and drops those that were marked before. Does nothing if the
    /// shard knows something else than when all regions were found to know the same.
    pub(super) fn forget_revocations(&mut self, digest: u64, count_max: u64) -> Outcome {
        // What is kept aside while a slot moves cannot be searched for revoked sessions.
        if self.state.revocations.digest() != digest || self.state.is_parted() {
            return Outcome::Count(0);
        }
        let due = self.state.revocations.due(self.stamp).take(bounded(count_max));
        let due: Vec<(NamespaceId, Box<[u8]>)> = due.map(|(namespace, user)| (namespace, user.into())).collect();
        for (namespace, user) in &due {
            let Some(known) = self.state.revocations.get(*namespace, user).cloned() else { continue };
            let kept = if known.until == 0 && known.last_logout() == 0 {
                Some(Revocation { until: self.stamp.saturating_add(UNDATED_MS), ..known })
            } else if !known.is_settled {
                Some(Revocation { is_settled: true, ..known })
            } else if self.state.hidden(*namespace, user).next().is_some() {
                // The region that orders such a session has not told of its end yet.
                Some(Revocation { until: self.stamp.saturating_add(REVOCATION_MS_MIN), is_settled: false, ..known })
            } else {
                let highest = Revocation { base: known.epoch(), until: NEVER, ..Revocation::default() };
                self.state.revocations.learn(*namespace, NOBODY, &highest);
                None
            };
            self.state.revocations.put(*namespace, user, kept);
        }
        count(due.len())
    }

    pub(super) fn set_owner(&mut self, key: &Key, seen: Version, owner: Box<Owner>) -> Result<Outcome, Refusal> {
        let Some(record) = self.live(key).filter(|record| record.version == seen) else { return Ok(count(0)) };
        // Other regions are sent the whole record.
        Self::fields(&record)?;
        let version = self.next_version(key, record.home, record.version);
        let owned = Record { version, written: self.stamp, owner: Some(owner), ..Record::clone(&record) };
        // The user is not new to the session, only to the index.
        let mut owned = self.with_login(key, Some(&owned), owned.clone());
        if user_of(owned.owner.as_deref()) != user_of(record.owner.as_deref()) {
            // Its login saw no logout epochs, so only clocks can tell whether it came later.
            let epochs = self.state.logout_epochs(key, user_of(owned.owner.as_deref()));
            let epochs = epochs.map(|(region, epoch)| (region, epoch.min(record.incarnation.stamp))).collect();
            owned.owner.get_or_insert_default().login.logout_epochs = epochs;
        }
        if self.state.is_revoked(key, &owned) {
            self.end_logged_out(key);
        } else {
            self.place(key, owned, told_as(&record));
        }
        Ok(count(1))
    }

    /// Refuses a session whose owner was revoked since the login began.
    pub fn check_owner(&self, key: &Key, owner: Option<&Owner>) -> Result<(), Refusal> {
        self.check_epoch(owner, |user| self.state.revocation_epoch(key.namespace(), user))
    }

    /// The same for a new session. Also refuses a login that began so long ago that a revocation of its user may have
    /// been forgotten since.
    pub fn check_login(&self, key: &Key, owner: Option<&Owner>) -> Result<(), Refusal> {
        self.check_epoch(owner, |user| self.state.login_epoch(key.namespace(), user))
    }

    fn check_epoch(&self, owner: Option<&Owner>, needed: impl FnOnce(&[u8]) -> u64) -> Result<(), Refusal> {
        let Some(owner) = owner.filter(|owner| !owner.user.is_empty()) else { return Ok(()) };
        if self.state.plants.has(Bug::RevokesByWallClock) {
            // This planted bug compares clocks and ignores epochs.
            return Ok(());
        }
        let epoch = needed(&owner.user);
        if owner.revocation_epoch < epoch { Err(Refusal::Revoked { epoch }) } else { Ok(()) }
    }
}
