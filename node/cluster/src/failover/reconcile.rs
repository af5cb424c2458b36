//! Settles what this region wrote while others acted for it, and what it wrote for a home region that it acted for
//! when it was lost. Writes that cannot be merged go to the conflict log (`journal`).
//!
//! These writes do not change meanwhile: this region orders no writes of that home region, and what other regions'
//! records replace is kept in the outbox. So the next leader of the system group finds the same writes and sends the
//! same requests. Each group of writes has its own request, identified by their sessions and versions, so it is counted once.

use super::{driver::Driver, unsettled_pages::group_page};
use crate::control::undone::Undone;
use sojourn_core::{
    Bug, Command, Op, Outcome, RegionId, ShardId,
    change_stream::Span,
    control::{ControlCommand, ControlState, Region, Step},
    duties::{Believed, CopiedUpTo, ShardReport, received_up_to},
    reconciliation::Tally,
    residency::Residency,
    tombstones::{CLOCK_SLACK_MS, Return},
};
use std::collections::{BTreeMap, BTreeSet};

/// How often in a row a refused session is sent again: the acting region may have to load the fields of its own
/// record from disk first. If no region acts yet, the whole duty is repeated later.
const ATTEMPTS_MAX: usize = 8;

impl Driver {
    /// Lets `acting` settle what this region wrote for a home region and others had not received when the right to
    /// act changed hands, then reports that. The results are copied back only afterwards, so that a new leader of the
    /// system group finds the same sessions until then.
    pub(crate) async fn settle(
        &self,
        (world, home): (&ControlState, &Region),
        acting: RegionId,
        how: Return,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        let here = self.host.here();
        let router = self.host.router.get().ok_or(Undone::NotYet(here))?;
        let is_outlasted = router.is_outlasted(world, home, self.host.now_ms());
        if is_outlasted && how == Return::Merge && home.id == here {
            // The others may have dropped tombstones that this region lacks, so it returns by copy.
            let (region, at) = (here, self.host.now_ms());
            self.propose(ControlCommand::Outrun { region, tombstones: 0, at }).await?;
            return Err(Undone::Overtaken);
        }
        let how = if is_outlasted { Return::Copy } else { how };
        let mut orphans = Tally::default();
        // The planted bug: the writes are dropped without being settled.
        let drops = self.host.env().planted_bugs.has(Bug::DropsOrphans);
        for (shard, standing) in shards.iter().filter(|_| !drops) {
            let told = received_up_to(home, here, (*shard, standing));
            self.settle_shard(home, (acting, how), (*shard, told), &world.residency, &mut orphans).await?;
        }
        tracing::info!(home = home.id.0, ?orphans, "reconciled this region's unreplicated writes");
        self.step(home.id, home.epoch, Step::Settled { by: here, orphans }).await
    }

    /// Copies from `acting` what has become of the sessions of this region, then reports that. Its shards log that they
    /// have everything, so whatever they wrote before may be replaced from then on.
    pub(crate) async fn reconcile(
        &self,
        own: &Region,
        acting: RegionId,
        shards: &BTreeMap<ShardId, ShardReport>,
    ) -> Result<(), Undone> {
        for (shard, standing) in shards {
            // The acting region stamps its writes by its own clock.
            let since = received_up_to(own, own.id, (*shard, standing)).stamp.saturating_sub(CLOCK_SLACK_MS);
            self.pull((own.id, own.epoch), acting, (*shard, standing), since, &Believed::default()).await?;
            self.write(*shard, Op::CaughtUp { home: own.id, epoch: own.epoch }, 1).await?;
        }
        self.step(own.id, own.epoch, Step::Reconciled).await
    }

    async fn settle_shard(
        &self,
        home: &Region,
        (acting, how): (RegionId, Return),
        (shard, told): (ShardId, CopiedUpTo),
        residency: &Residency,
        orphans: &mut Tally,
    ) -> Result<(), Undone> {
        let router = self.host.router.get().ok_or(Undone::NotYet(self.host.here()))?;
        let (mut span, mut linked) = (Span::all_after(None), BTreeSet::new());
        loop {
            let (mut groups, until) =
                group_page(&self.store, (shard, acting), ((home.id, home.epoch), (told, span))).await?;
            groups.retain(|group| {
                group.transactions.is_empty() || linked.insert(group.records.first().map(|(key, _)| key.clone()))
            });
            let command = |group| router.settle_command(acting, (home, residency), how, group);
            let mut left = Vec::from_iter(groups.into_iter().filter_map(command));
            for _attempt in 0..ATTEMPTS_MAX {
                if !left.is_empty() {
                    left = self.settle_page(acting, left, orphans).await?;
                }
            }
            if !left.is_empty() {
                return Err(Undone::NotYet(acting));
            }
            let Some(until) = until else { return Ok(()) };
            span = Span::all_after(Some(until));
        }
    }

    /// Sends some sessions to be settled. Returns those that were refused.
    async fn settle_page(
        &self,
        acting: RegionId,
        commands: Vec<Command>,
        orphans: &mut Tally,
    ) -> Result<Vec<Command>, Undone> {
        let mut left = Vec::new();
        for (orphan, outcome) in commands.clone().into_iter().zip(
            self.host.remote()?.write(acting, commands, crate::routing::Deadline::of_attempt(&self.host.env)).await,
        ) {
            match outcome? {
                Outcome::Settled(tally) => add(orphans, tally),
                Outcome::Refused(_) => left.push(orphan),
                strange => return Err(Undone::Refused(strange)),
            }
        }
        Ok(left)
    }
}

fn add(sum: &mut Tally, more: Tally) {
    let Tally { already_applied, merged, fast_forwarded, journaled } = more;
    sum.already_applied += already_applied;
    sum.merged += merged;
    sum.fast_forwarded += fast_forwarded;
    sum.journaled += journaled;
}
