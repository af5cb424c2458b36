//! Decides whether a result may be returned to clients. With leases, it may only while no other region can have taken
//! over.
//!
//! A node holds one lease per home region, for all shards that it leads: the right to write belongs to the region as
//! a whole, and one request per third of a lease is enough. Each shard checks its own log for the epoch under which
//! it acts for a session's home region. So a lease for another epoch does not count, and a shard that has promised to
//! stop acting returns nothing, whatever leases are valid.
//!
//! Reads without a valid lease are refused like writes, because callers take the answer for the latest state.

use super::{Sessions, WriteError, entry::WriteBatch};
use parking_lot::RwLock;
use smallvec::SmallVec;
use sojourn_core::{Key, NamespaceId, Outcome, Refusal, RegionId, State, control::FailoverMode, lease::Lease};
use sojourn_storage::env::{Clock, millis};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

/// The leases of this node, one per home region.
pub struct Leases {
    clock: Arc<dyn Clock>,
    held: RwLock<BTreeMap<RegionId, Lease>>,
    /// Used without leases: until this time the node answers nothing, because it does not know yet whether its region
    /// still acts.
    doubt_until_ms: AtomicU64,
    /// The namespaces that are served without a lease, because the region is isolated.
    waived: RwLock<BTreeSet<NamespaceId>>,
}

impl Leases {
    /// No leases yet.
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, held: RwLock::default(), doubt_until_ms: AtomicU64::new(0), waived: RwLock::default() }
    }

    /// Lets clients use these namespaces without a lease, and no others.
    pub fn waive(&self, namespaces: BTreeSet<NamespaceId>) {
        *self.waived.write() = namespaces;
    }

    /// Whether any namespace is served without a lease.
    pub fn has_waiver(&self) -> bool {
        !self.waived.read().is_empty()
    }

    /// Whether that of this key is.
    pub fn is_waived(&self, key: &Key) -> bool {
        self.waived.read().contains(&key.namespace())
    }

    /// This machine's `CLOCK_BOOTTIME` in milliseconds. Must be read before a lease is requested.
    pub fn now_ms(&self) -> u64 {
        self.clock.boot_ms()
    }

    /// Records that a lease of `lease_ms`, requested at `sent_ms`, was granted.
    pub fn renewed(&self, home: RegionId, epoch: u32, sent_ms: u64, lease_ms: u64) {
        let mut held = self.held.write();
        let lease = held.entry(home).or_default();
        *lease = lease.renewed(epoch, sent_ms, lease_ms);
    }

    /// Makes the node answer nothing until it knows whether its region still acts, for at most `patience`. Used after a
    /// start, because another region may have taken over in the meantime. When the time is up the node answers anyway:
    /// without leases, a region that is cut off stays available.
    pub fn doubt(&self, patience: Duration) {
        let patience_ms = millis(patience);
        self.doubt_until_ms.store(self.now_ms().saturating_add(patience_ms), Ordering::Relaxed);
    }

    /// Ends the doubt: the control group has confirmed that this region acts.
    pub fn trust(&self) {
        self.doubt_until_ms.store(0, Ordering::Relaxed);
    }

    /// Whether the node still waits for that confirmation.
    pub fn is_in_doubt(&self) -> bool {
        let until_ms = self.doubt_until_ms.load(Ordering::Relaxed);
        until_ms > 0 && self.now_ms() < until_ms
    }

    /// Whether the node has just started, and waits for its first lease or to hear that it needs none.
    pub fn is_first_awaited(&self) -> bool {
        self.is_in_doubt() && self.held.read().is_empty()
    }

    /// For how long writes for `home` may be acknowledged if its lease is not renewed, in ms.
    pub fn remaining_ms(&self, home: RegionId) -> u64 {
        self.held.read().get(&home).map_or(0, |lease| lease.until_ms().saturating_sub(self.now_ms()))
    }

    /// Whether writes for `home` under `epoch` may be acknowledged now.
    pub fn is_valid(&self, home: RegionId, epoch: u32) -> bool {
        self.held.read().get(&home).is_some_and(|lease| lease.is_valid(epoch, self.now_ms()))
    }
}

/// The leases that a result depends on. It is determined before the result ([`Sessions::claim`]) and checked before
/// the result is returned ([`Sessions::uphold`]).
#[derive(Clone, Debug)]
pub enum Claim {
    /// No lease is needed.
    Free,
    /// No lease is needed, but the node does not know yet whether its region still acts for this home region.
    Doubtful(RegionId),
    /// The leases for these home regions under these epochs.
    Leased {
        /// The home regions of the sessions for which the shard acted, with their epochs.
        acting: SmallVec<(RegionId, u32), 2>,
        /// A home region for which the shard did not act, and the roles that it had.
        other: Option<(RegionId, Roles)>,
    },
}

/// The home regions of some sessions. Mostly there is one.
type Homes = SmallVec<Option<RegionId>, 1>;

/// The home regions for which a shard acts, and the highest epoch that it has promised.
type Roles = (BTreeMap<RegionId, u32>, Option<u32>);

fn roles(state: &State) -> Roles {
    (state.acts(), state.rights().values().map(|right| right.epoch).max())
}

impl Claim {
    /// A home region for which nothing may be returned now, if there is one.
    fn lapsed(&self, leases: &Leases) -> Option<RegionId> {
        match self {
            Self::Free => None,
            Self::Doubtful(home) => leases.is_in_doubt().then_some(*home),
            Self::Leased { acting, .. } => {
                acting.iter().find(|(home, epoch)| !leases.is_valid(*home, *epoch)).map(|(home, _)| *home)
            }
        }
    }
}

impl Sessions {
    /// The claim for the outcomes of a batch.
    pub fn claim_of(&self, leases: &Leases, batch: &WriteBatch) -> Claim {
        match batch.settles() {
            // The shard that acts for this home region answers, even if one of the sessions has moved to another home
            // region since.
            Some(home) => self.claim_on(leases, |_| Homes::from([Some(home)])),
            None if batch.clears() => self.claim_on(leases, |state| homes_of(state, batch.keys())),
            None => self.claim(leases, batch.keys()),
        }
    }

    /// The claim for a result about these sessions.
    pub fn claim(&self, leases: &Leases, keys: &[Key]) -> Claim {
        if !keys.is_empty() && keys.iter().all(|key| leases.is_waived(key)) {
            return Claim::Leased { acting: SmallVec::new(), other: None };
        }
        self.claim_on(leases, |state| homes_of(state, keys))
    }

    /// The claim for a result about sessions of these home regions. `None` stands for an unknown session, which may
    /// belong to any home region.
    fn claim_on(&self, leases: &Leases, homes: impl FnOnce(&State) -> Homes) -> Claim {
        let is_leased = self.leased.load(Ordering::SeqCst);
        if !is_leased && !leases.is_in_doubt() {
            return Claim::Free;
        }
        let state = self.state.read();
        let (mut acting, mut other) = (SmallVec::<_, 2>::new(), None);
        for home in homes(&state) {
            match home {
                Some(home) => match state.acts_for(home) {
                    Some(epoch) => acting.push((home, epoch)),
                    None => other = Some(home),
                },
                None => acting.extend(state.acts()),
            }
        }
        acting.sort_unstable();
        acting.dedup();
        match acting.first() {
            _any if is_leased => Claim::Leased { acting, other: other.map(|other| (other, roles(&state))) },
            Some((home, _)) => Claim::Doubtful(*home),
            None => Claim::Free,
        }
    }

    /// Whether this node holds a lease for every home region that the shard acts for, whether it needs them yet or not.
    pub fn holds_leases(&self, leases: &Leases) -> bool {
        self.audit(State::acts).into_iter().all(|(home, epoch)| leases.is_valid(home, epoch))
    }

    /// Whether no other region can have written for any home region that this shard acts for.
    pub fn vouches(&self, leases: &Leases) -> bool {
        self.uphold(leases, &self.claim_on(leases, |_| Homes::from([None]))).is_ok()
    }

    /// Checks whether the result of a read may be returned.
    ///
    /// # Errors
    /// Another region may have written in the meantime.
    pub fn uphold(&self, leases: &Leases, claim: &Claim) -> Result<(), WriteError> {
        self.upheld(leases, claim, claim.lapsed(leases))
    }

    /// Checks whether the outcomes of a write may be returned.
    pub(super) fn acknowledge(
        &self,
        leases: &Leases,
        claim: &Claim,
        outcomes: Vec<Outcome>,
    ) -> Result<Vec<Outcome>, WriteError> {
        if !are_elsewhere(&outcomes) {
            self.upheld(leases, claim, self.unclaimed(leases, claim).or_else(|| claim.lapsed(leases)))?;
        }
        Ok(outcomes)
    }

    /// A home region for which the shard may have started to act since a write's claim. If its roles are unchanged, then a key has only
    /// moved meanwhile, and whatever was written is covered by the leases for those roles.
    fn unclaimed(&self, leases: &Leases, claim: &Claim) -> Option<RegionId> {
        let Claim::Leased { other: Some((other, before)), .. } = claim else { return None };
        let is_covered = !before.0.is_empty() && self.audit(roles) == *before && self.holds_leases(leases);
        (!is_covered).then_some(*other)
    }

    fn upheld(&self, leases: &Leases, claim: &Claim, lapsed: Option<RegionId>) -> Result<(), WriteError> {
        // The shard may have started to require leases in the meantime. It does so only once it has them, so the result
        // counts unless they have ended since, for example because the node was paused.
        let begun = || !matches!(claim, Claim::Leased { .. }) && self.leased.load(Ordering::SeqCst);
        let acts = || self.acts_for(self.audit(State::region)) && self.holds_leases(leases);
        match lapsed.or_else(|| (begun() && !acts()).then(|| self.audit(State::region))) {
            Some(home) => Err(WriteError::NotActing(home)),
            None => Ok(()),
        }
    }
}

fn homes_of(state: &State, keys: &[Key]) -> Homes {
    keys.iter().map(|key| state.home(key)).collect()
}

/// Whether the shard has logged that it answers only with a valid lease.
pub(super) fn is_leased(state: &State) -> bool {
    state.adopted().is_some_and(|version| FailoverMode::of_version(version) == FailoverMode::Automatic)
}

/// Whether all outcomes only refer the caller to another region, which needs no lease.
fn are_elsewhere(outcomes: &[Outcome]) -> bool {
    outcomes
        .iter()
        .all(|outcome| matches!(outcome, Outcome::Refused(Refusal::Elsewhere { .. } | Refusal::Fenced { .. })))
}

#[cfg(test)]
mod tests {
    use super::*;
    use sojourn_storage::env::simulated::ManualClock;

    #[test]
    fn a_lease_counts_from_when_it_was_asked_for_and_for_its_epoch_only() {
        let hands = Arc::new(ManualClock::default());
        let (leases, na) = (Leases::new(hands.clone()), RegionId(0));
        assert!(!leases.is_valid(na, 3));
        let sent_ms = leases.now_ms();
        hands.set_boot_ms(900);
        leases.renewed(na, 3, sent_ms, 1_000);
        assert!(leases.is_valid(na, 3) && !leases.is_valid(na, 2) && !leases.is_valid(na, 4));
        assert!(!leases.is_valid(RegionId(1), 3));
        hands.set_boot_ms(1_000);
        assert!(!leases.is_valid(na, 3), "whenever the answer came");
        leases.renewed(na, 4, 950, 1_000);
        assert!(leases.is_valid(na, 4) && !leases.is_valid(na, 3));
    }

    #[test]
    fn a_doubt_ends_with_an_answer_or_by_itself() {
        let hands = Arc::new(ManualClock::default());
        let leases = Leases::new(hands.clone());
        assert!(!leases.is_in_doubt());
        leases.doubt(Duration::from_secs(3));
        assert!(leases.is_in_doubt());
        leases.trust();
        assert!(!leases.is_in_doubt());
        leases.doubt(Duration::from_secs(3));
        hands.set_boot_ms(3_000);
        assert!(!leases.is_in_doubt(), "nobody can be asked");
    }
}
