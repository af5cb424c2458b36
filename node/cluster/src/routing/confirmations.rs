//! What other regions have to log before a reply leaves: logouts in `strong` and `local` namespaces, and with `ack = geo` whatever
//! is written or shown.

use super::{LeaderView, waits::WaitReason};
use crate::backend::user_sessions::{UNREADABLE_SINCE, is_indexed};
use crate::shards::{
    Shard,
    geo_acks::{RequiredAcks, WAIT_MAX, while_leading},
    pending_logouts::{self, PendingLogout},
};
use sojourn_consensus::{
    shard::WriteError,
    trace::{Reason, waiting},
};
use sojourn_core::{
    Command, Key, Op, Outcome, Record, Request,
    request_routing::{Confirmation, may_log_out},
};
use sojourn_storage::env::millis;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// For how long reads wait for a write that cannot be confirmed. Without a limit, one refused write would lock its user out until
/// another region returns.
const HIDDEN_MS_MAX: u64 = 60_000;

/// Log entries, each with the regions that have to have it.
pub(super) type Awaited = Vec<(RequiredAcks, u64)>;

pub(super) async fn wait(held: &Shard, awaited: &Awaited) -> Result<(), WriteError> {
    for (wanted, index) in awaited {
        let confirmed = while_leading(|| held.leads(), held.geo_acks.wait(wanted.clone(), *index));
        let either = async {
            let Some(logout) = &wanted.logout else { return confirmed.await };
            tokio::select! {
                biased;
                () = logout.until_logged(wanted.count(), |region| wanted.counts(region)) => Ok(()),
                confirmed = confirmed => confirmed,
            }
        };
        waiting(Reason::Copies, Box::pin(either)).await?;
    }
    Ok(())
}

/// Another key whose session an operation may replace.
fn replaced_by(op: &Op) -> Option<&Key> {
    if let Op::Rename { to, .. } | Op::Login { to, .. } | Op::Copy { to, .. } = op { Some(to) } else { None }
}

/// Visits each step of a command with each key whose session it may end.
pub(super) fn each_affected<'a>(command: &'a Command, visit: &mut impl FnMut(&'a Key, &'a Op)) {
    command.op.each_step(&command.key, &mut |key, op| {
        [key].into_iter().chain(replaced_by(op)).for_each(|key| visit(key, op))
    });
}

impl LeaderView<'_> {
    /// Predicts whether a local write will have to be confirmed as a logout.
    pub(super) fn expects_logout(&self, command: &Command) -> bool {
        let mut expects = false;
        each_affected(command, &mut |key, op| {
            expects |= self.record(key).is_some_and(|record| {
                (replaced_by(op) == Some(key) && record.is_live(self.now)
                    || may_log_out(op, &command.rules, &record, self.now))
                    && !self.router.logouts(self.held, self.now).is_lock(self.router.here, (key, op), &record)
                    && self.successors(key, &record).is_some()
            });
        });
        expects
    }

    /// The logouts among commands that were just applied, in entry `index`, to the live records `before`. A sender that has added a
    /// probe confirms its key by itself, and gets the version in that probe's outcome.
    pub(super) fn logouts_of(
        &self,
        commands: &[Command],
        (before, retries): (&BTreeMap<Key, Arc<Record>>, &BTreeSet<Request>),
        (index, outcomes): (Option<u64>, &mut [Outcome]),
    ) -> Awaited {
        let (mut logouts, mut found) = (self.router.logouts(self.held, self.now), BTreeMap::new());
        for command in commands.iter().filter(|command| !command.op.concerns_no_session()) {
            each_affected(command, &mut |key, op| {
                let after = self.state(|state| state.record(key).filter(|record| state.orders(key, record)));
                let Some(after) = after.filter(|_| *op != Op::LogoutVersion) else { return };
                let records = (before.get(key).map(|record| &**record), &*after);
                let is_anonymous = *op == Op::Destroy
                    && self.confirms_only_users(key)
                    && records.0.is_some_and(|before| logouts.ends_no_login(key, before, &after));
                let wanted = match is_anonymous {
                    true => logouts.earlier_logout(key),
                    false => logouts.classify(self.router.here, (key, op, &command.rules), records, index),
                };
                let of_retry =
                    || logouts.classify_retry(key, op, self.now).filter(|_| retries.contains(&command.request));
                let wanted = wanted.or_else(of_retry);
                found.extend(wanted.map(|wanted| (key, (wanted, after, command))));
            });
        }
        drop(logouts);
        let mut by_sender = BTreeSet::new();
        for (probe, outcome) in commands.iter().zip(outcomes).filter(|(command, _)| command.op == Op::LogoutVersion) {
            by_sender.insert(&probe.key);
            *outcome = found.get(&probe.key).map_or(Outcome::Nothing, |(_, record, _)| Outcome::Written {
                incarnation: record.incarnation,
                version: record.version,
                deadline: record.deadline(),
            });
        }
        let awaited = Vec::from_iter(found.into_iter().filter_map(|(key, (wanted, record, command))| {
            let mut successors = self.successors(key, &record)?;
            let confirmed = self.held.geo_acks.confirmed(&successors);
            let is_inherited =
                self.state(|state| state.applied_by(command.request)).is_some_and(|by| by != self.router.here);
            let index = match wanted {
                _ if is_inherited => index?,
                Confirmation::Entry(index) => index,
                Confirmation::LastChange => {
                    self.held.group.machine().last_change(key, confirmed, (0, record.written))?
                }
            };
            successors.logout = self.offer_to_streams(key, command, index);
            (index > confirmed && (successors.count() > 1 || !by_sender.contains(key))).then_some((successors, index))
        }));
        if !awaited.is_empty() {
            self.router.waits.count(WaitReason::Logout);
        }
        awaited
    }

    /// Lets a logout overtake a backlog. The other keys of its command go with it, so that a rename is not torn apart.
    fn offer_to_streams(&self, key: &Key, command: &Command, index: u64) -> Option<Arc<PendingLogout>> {
        let keys = Some(BTreeSet::from_iter(command.keys().into_iter().chain([key])));
        let keys = keys.filter(|keys| keys.len() <= pending_logouts::KEYS_MAX)?;
        let (acts, records) = self.state(|state| {
            let records = Vec::from_iter(keys.into_iter().filter_map(|key| Some((key.clone(), state.record(key)?))));
            let are_ordered = records.iter().all(|(key, record)| state.orders(key, record));
            (are_ordered && records.iter().any(|(other, _)| other == key)).then(|| (state.acts(), records))
        })?;
        self.held.geo_acks.logouts.add(index, acts, records)
    }

    /// The latest writes of these keys that `ack` requires to be confirmed, and that are not yet.
    pub(crate) fn unconfirmed(&self, keys: &[&Key]) -> Awaited {
        let unconfirmed = |key: &&Key| {
            let wanted = self.held.required_acks(&self.region, std::slice::from_ref(key))?;
            let record = self.state(|state| state.record(key).filter(|record| state.orders(key, record)))?;
            let hidden_ms = if self.is_leased() { HIDDEN_MS_MAX } else { millis(WAIT_MAX) };
            let oldest = Some(self.now.saturating_sub(hidden_ms)).filter(|oldest| *oldest <= record.written)?;
            let confirmed = self.held.geo_acks.confirmed(&wanted);
            Some((wanted, self.held.group.machine().last_change(key, confirmed, (oldest, record.written))?))
        };
        keys.iter().filter_map(unconfirmed).collect()
    }

    /// Whether what was just read of a key may be shown to a client at once.
    pub(crate) fn is_visible(&self, key: &Key) -> bool {
        self.router.outdated_leases(self.held, &[key], None).is_ok_and(|recalls| recalls.is_empty())
            && self.unconfirmed(&[key]).is_empty()
    }

    /// Waits until what was just read of these keys may be shown to a client, or to the region `caller`.
    pub(crate) async fn until_visible(
        &self,
        keys: &[&Key],
        caller: Option<sojourn_core::RegionId>,
    ) -> Result<(), WriteError> {
        let unconfirmed = self.unconfirmed(keys);
        self.router.recall_outdated(self.held, keys, caller).await?;
        // Twice as long as the write itself, so that a brief partition fails no read.
        match wait(self.held, &unconfirmed).await {
            Err(WriteError::NotCopied { .. }) if self.is_leased() => wait(self.held, &unconfirmed).await,
            Err(WriteError::NotCopied { .. }) => Ok(()),
            waited => waited,
        }
    }

    pub(super) fn confirms_logouts(&self, key: &Key) -> bool {
        self.region.namespaces.get(&key.namespace()).is_some_and(|namespace| namespace.policy.confirms_logouts())
    }

    /// Until its sessions are indexed by its settings, one without a user may just not have been read.
    fn confirms_only_users(&self, key: &Key) -> bool {
        self.region.namespaces.get(&key.namespace()).is_some_and(|it| it.policy.confirms_only_users(key.id()))
            && is_indexed(&self.region, UNREADABLE_SINCE, key.namespace())
    }

    /// Without automatic failover, a region has to keep serving while it is partitioned.
    fn is_leased(&self) -> bool {
        self.router.world.borrow().as_ref().is_some_and(|world| world.is_leased(self.router.here))
    }

    /// Enough of the regions that could take a session over; `None` if its logout is not confirmed.
    fn successors(&self, key: &Key, record: &Record) -> Option<RequiredAcks> {
        (self.confirms_logouts(key) && self.is_leased()).then_some(())?;
        let world = self.router.world.borrow().clone()?;
        let regions = world.logout_witnesses(self.router.here, record.home, key.namespace());
        let count = world.logout_quorum(regions.len());
        let is_isolated =
            self.router.leases.is_waived(key) && regions.iter().filter(|it| self.router.is_up(**it)).count() < count;
        (count > 0 && !is_isolated).then(|| RequiredAcks::some_of(count, regions, [key.slot()].into()))
    }
}
