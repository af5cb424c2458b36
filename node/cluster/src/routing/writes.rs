//! Writes of sessions that another region may order.

use super::{
    ARRIVE_TIMEOUT, OrderedBy, SessionRouter,
    areas::{Target, is_partial},
    colocation::Primaries,
    lookups::Lookups,
    not_proposed,
    waits::WaitReason,
};
use crate::{rpc::request_age::RequestAge, shards::Shard};
use futures::future::{BoxFuture, ready};
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{Bug, Command, Key, Op, Outcome, Refusal, RegionId};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// How often a write follows a session that moves to another home region meanwhile.
const HOPS_MAX: u32 = 3;

/// How long a write waits for a key that may just be moving, before it is tried again.
const HOP_PAUSE: Duration = Duration::from_millis(100);

impl SessionRouter {
    /// Writes commands, in order, at the regions that order their sessions.
    pub(crate) async fn write(
        &self,
        held: &Arc<Shard>,
        mut commands: Vec<Command>,
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, WriteError> {
        let targets = self.targets(held, &mut commands).await?;
        let mut outcomes = Vec::with_capacity(commands.len());
        let mut left = commands.into_iter();
        for run in targets.chunk_by(|one, next| one == next) {
            let run_commands: Vec<Command> = left.by_ref().take(run.len()).collect();
            let written = match &run[0] {
                Target::At(home) => self.write_at(held, *home, &run_commands, age).await?,
                Target::IfEffective(home) => self.write_if_effective(held, *home, &run_commands, age).await?,
                Target::Answered(outcome) => vec![outcome.clone(); run.len()],
                Target::Refused(refusal) => {
                    outcomes.extend(vec![Outcome::Refused(refusal.clone()); run.len()]);
                    continue;
                }
                Target::Scattered(_) => return Err(WriteError::NotLeader),
            };
            for (written, command) in written.into_iter().zip(run_commands) {
                outcomes.push(match written {
                    Outcome::Refused(refusal) => self.follow_up(held, refusal, command, age).await?,
                    outcome => outcome,
                });
            }
        }
        Ok(outcomes)
    }

    /// Where each command is written. Keys that have to move do so before anything is written, since a write holds its key in place.
    async fn targets(&self, held: &Arc<Shard>, commands: &mut [Command]) -> Result<Vec<Target>, WriteError> {
        let find = || async {
            if commands.iter().any(|command| is_partial(held, &command.key)) {
                return self.targets_in_areas(held, commands).await;
            }
            let mut lookups = Lookups::new(self, held, commands);
            let mut targets = Vec::with_capacity(commands.len());
            for command in &*commands {
                targets.push(self.target_of(held, command, &mut lookups).await?);
            }
            Ok(targets)
        };
        let found = self.patiently(Instant::now(), find).await?;
        let (mut targets, mut written) = (Vec::with_capacity(found.len()), BTreeSet::new());
        for (target, command) in found.into_iter().zip(commands) {
            let target = match self.answered_here(held, command, &target).map_or(target, Target::Answered) {
                Target::Scattered(primaries) => Box::pin(self.target_once_moved(held, command, primaries)).await?,
                Target::Refused(Refusal::Abroad { region }) => {
                    Box::pin(self.reuse_from_abroad(held, command, region)).await?
                }
                target @ Target::Answered(_) => target,
                // The replica would not show what an earlier command does to the session.
                target if written.contains(&command.key) => target,
                target => self.extend_in_background(held, command).map_or(target, Target::Answered),
            };
            let mut keys = Vec::new();
            command.push_keys(&mut keys);
            written.extend(keys.into_iter().cloned());
            targets.push(target);
        }
        Ok(targets)
    }

    /// The outcome of an earlier attempt of a migration's write that is about to be sent on. It may have found no session, which
    /// another region has created since, and that region knows nothing of the request.
    fn answered_here(&self, held: &Shard, command: &Command, target: &Target) -> Option<Outcome> {
        if command.rules.migration_home.is_none() || *target == Target::At(self.here) {
            return None;
        }
        let is_redirect =
            |outcome: &Outcome| matches!(outcome, Outcome::Refused(Refusal::Elsewhere { .. } | Refusal::Fenced { .. }));
        held.group.machine().audit(|state| state.remembered(command.request)).filter(|outcome| !is_redirect(outcome))
    }

    /// Moves the keys of a command to one region, and returns where it is written then.
    async fn target_once_moved(
        &self,
        held: &Shard,
        command: &mut Command,
        primaries: Primaries,
    ) -> Result<Target, WriteError> {
        match self.colocate(held, command, primaries).await? {
            Ok(region) if is_partial(held, &command.key) => self.target_in_area(held, command, Some(region)).await,
            Ok(region) => Ok(Target::At(region)),
            Err(refusal) => Ok(Target::Refused(refusal)),
        }
    }

    /// Repeats a command that was refused because another region orders its session, in that region.
    pub(crate) async fn follow_up(
        &self,
        held: &Shard,
        mut refusal: Refusal,
        mut command: Command,
        age: &RequestAge,
    ) -> Result<Outcome, WriteError> {
        let (began, mut hops) = (Instant::now(), 0);
        loop {
            let (home, region) = match refusal {
                Refusal::Elsewhere { home } if command.op.may_span_keys() && self.moves_keys(&command.key) => {
                    self.wait_for_reused_id(held, home, &command.key).await;
                    let primaries = self.patiently(began, || self.primaries(held, &command)).await?;
                    match Box::pin(self.target_once_moved(held, &mut command, primaries)).await? {
                        Target::At(region) | Target::IfEffective(region) => (home, region),
                        Target::Refused(refusal) => return Ok(Outcome::Refused(refusal)),
                        Target::Scattered(_) | Target::Answered(_) => return Err(WriteError::HomeAway(home)),
                    }
                }
                Refusal::Elsewhere { home } => {
                    self.wait_for_reused_id(held, home, &command.key).await;
                    // The session may still be moving there, and that region does not know it before it arrives.
                    let arrival = || self.wait_for_arrival(held, home, &command.key, Instant::now() + ARRIVE_TIMEOUT);
                    (home, self.patiently(began, arrival).await?)
                }
                Refusal::Fenced { home, .. } => {
                    (home, self.patiently(began, || ready(self.target(held, home, &command.key))).await?)
                }
                Refusal::InUse { region } if hops < HOPS_MAX => {
                    sleep(HOP_PAUSE).await;
                    (region, region)
                }
                refusal => return Ok(Outcome::Refused(refusal)),
            };
            match self.write_at(held, region, std::slice::from_ref(&command), age).await?.pop() {
                Some(Outcome::Refused(other)) => refusal = other,
                Some(outcome) => return Ok(outcome),
                None => return Err(WriteError::Stopped),
            }
            hops += 1;
            let is_astray = matches!(refusal, Refusal::Elsewhere { .. } | Refusal::Fenced { .. });
            if is_astray && hops >= HOPS_MAX && !self.pause_for_failback(home, began).await {
                return Err(WriteError::HomeAway(home));
            }
            // Such a command goes by local replicas, which may be behind.
            if is_astray && command.op.may_span_keys() {
                sleep(HOP_PAUSE).await;
            }
        }
    }

    /// Waits briefly for a tombstone that was moved here for a write: the refusal may have overtaken it.
    async fn wait_for_reused_id(&self, held: &Shard, home: RegionId, key: &Key) {
        if home == self.here {
            self.wait_locally(held, key, HOP_PAUSE).await;
        }
    }

    /// Where a command is written, in a namespace that is not pinned.
    pub(super) async fn target_of<'a>(
        &self,
        held: &Shard,
        command: &'a Command,
        lookups: &mut Lookups<'a>,
    ) -> Result<Target, WriteError> {
        if matches!(command.op, Op::Revoke { .. } | Op::Clear { .. }) {
            return Ok(Target::At(self.here));
        }
        let mut keys = Vec::new();
        command.push_keys(&mut keys);
        let (mut primaries, mut away, has_several) = (Primaries::new(), None, keys.len() > 1);
        for key in keys {
            let region = match self.place(held, key) {
                OrderedBy::Here => self.here,
                OrderedBy::Astray(_) => return Err(WriteError::NotLeader),
                OrderedBy::Away(region) => self.once_arrived(held, key, region).await?,
                OrderedBy::Nobody(home) => return Err(WriteError::NotActing(home)),
                // The primary has to reserve the key anyway, which finds it.
                OrderedBy::Unknown if away.is_some() && self.reserves(key) => continue,
                OrderedBy::Unknown => match lookups.primary_of(command, key).await? {
                    Some(region) => region,
                    None => continue,
                },
            };
            away = away.or((region != self.here).then_some(region));
            // A new minted id is created wherever the command goes.
            if has_several && (held.group.machine().record(key).is_some() || self.minted_in(key).is_none()) {
                primaries.insert(key.clone(), region);
            }
        }
        if self.is_scattered(command, &primaries) {
            return Ok(Target::Scattered(primaries));
        }
        away.map_or_else(|| self.target(held, self.here, &command.key), Ok).map(Target::At)
    }

    /// Writes commands whose sessions were not found, except those that would change nothing.
    async fn write_if_effective(
        &self,
        held: &Shard,
        home: RegionId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, WriteError> {
        // These are answered like reads.
        self.still_answers(held, &[]).await?;
        let sessions = held.group.machine();
        if !sessions.vouches(&self.leases) {
            return Err(WriteError::NotActing(self.here));
        }
        let copies = held.updated_staleness();
        let (mut misses, mut effective, mut written) = (Vec::new(), Vec::new(), BTreeSet::new());
        for command in commands {
            let mut keys = Vec::new();
            command.push_keys(&mut keys);
            // An earlier command may create the session, here or in the region that is this one's primary.
            let is_forwarded = |key| copies.as_ref().is_some_and(|copies| copies.found(key) == Some(home));
            let may_exist = keys.iter().any(|key| written.contains(key) || is_forwarded(*key));
            let miss = if may_exist { None } else { sessions.audit(|state| state.outcome_of_miss(command)) };
            if miss.is_none() {
                written.extend(keys);
                effective.push(command.clone());
            }
            misses.push(miss);
        }
        let outcomes =
            if effective.is_empty() { Vec::new() } else { self.write_at(held, home, &effective, age).await? };
        let mut outcomes = outcomes.into_iter();
        misses.into_iter().map(|miss| miss.or_else(|| outcomes.next()).ok_or(WriteError::Stopped)).collect()
    }

    async fn write_at(
        &self,
        held: &Shard,
        home: RegionId,
        commands: &[Command],
        age: &RequestAge,
    ) -> Result<Vec<Outcome>, WriteError> {
        if home == self.here {
            let batch = WriteBatch::new(commands);
            self.until_in_time(held, &batch).await;
            self.check_migration_phase(&batch)?;
            if self.is_coordinated(&batch) {
                let attempt = self.attempt_write(held, &batch)?;
                return Box::pin(self.complete_write(held, (batch, attempt), None)).await;
            }
            return held.write(&self.agreed.machine().now(), batch).await;
        }
        // If this region stood still for longer than its lease, the clients of these requests gave up long ago, and
        // have asked other regions since. So the requests must not be sent on.
        let began = Instant::now();
        // Its own lease rules that out, also while it waits for the lease of a region that it has just taken over.
        let own_epoch = || held.group.machine().audit(|state| state.acts_for(self.here));
        let has_own_lease = || own_epoch().is_some_and(|epoch| self.leases.is_valid(self.here, epoch));
        while !held.group.machine().vouches(&self.leases) && !has_own_lease() {
            if !self.is_failing_back() || !self.pause_for_failback(self.here, began).await {
                return Err(WriteError::NotActing(self.here));
            }
        }
        if !age.may_be_sent() {
            return Err(WriteError::NotLeader);
        }
        self.waits.count(WaitReason::RemoteWrite);
        let mut keys = Vec::new();
        commands.iter().for_each(|command| command.push_keys(&mut keys));
        let copies = held.updated_staleness();
        let is_found = |key: &&Key| copies.as_ref().is_some_and(|copies| copies.found_lately(key) == Some(home));
        let were_found = Vec::from_iter(keys.iter().map(is_found));
        let probes = self.logout_probes(home, commands);
        let written = self.regions.write(home, [commands, &probes].concat()).await;
        self.release_leases(held, keys.iter().copied());
        if let Some(copies) = held.updated_staleness().filter(|_| !self.plants.has(Bug::ForwardedWritesForgotten)) {
            // Whatever the answers are: the writes may have been applied, so the local copies must not answer before
            // they include them.
            keys.into_iter()
                .zip(were_found)
                .for_each(|(key, was_found)| copies.note_remote_write(key, home, was_found));
        }
        let written = written.into_iter().map(|outcome| outcome.map_err(|error| not_proposed(home, &error)));
        let mut outcomes = written.collect::<Result<Vec<_>, _>>()?;
        if !probes.is_empty() {
            let versions = outcomes.split_off(commands.len().min(outcomes.len()));
            Box::pin(self.confirm_logouts(held, (commands, &outcomes), (&probes, versions))).await?;
        }
        Ok(outcomes)
    }

    /// Writes a batch that is [coordinated](Self::is_coordinated). It is queued before this returns, unless it has to reserve keys.
    pub(crate) fn write_coordinated(
        self: &Arc<Self>,
        held: &Arc<Shard>,
        batch: WriteBatch,
        caller: Option<RegionId>,
    ) -> BoxFuture<'static, Result<Vec<Outcome>, WriteError>> {
        let (attempt, router, held) = (self.attempt_write(held, &batch), self.clone(), held.clone());
        Box::pin(async move { router.complete_write(&held, (batch, attempt?), caller).await })
    }
}
