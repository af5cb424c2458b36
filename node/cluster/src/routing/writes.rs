//! Executes the planner's steps for writes.

use super::{
    Deadline, LeaderView, SessionRouter, colocation::Moved, forwarding::forward, local_writes, lookups::look_up,
};
use crate::shards::Shard;
use sojourn_consensus::shard::{WriteBatch, WriteError};
use sojourn_core::{
    Command, Key, Op, Outcome, Refusal, RegionId,
    request_routing::{Findings, Location, Primaries, ShardView, WriteStep, ordered_prefix, plan_write},
};
use std::{collections::BTreeSet, sync::Arc, time::Duration};
use tokio::time::{Instant, sleep};

/// The pause before a write that was turned away is planned again, so that replicas can catch up.
const REDIRECT_PAUSE: Duration = Duration::from_millis(100);

/// What it may take to bring keys from two other regions together, with the recall of their leases.
const MOVE_ROUND_TRIPS: u32 = 3;

/// The outcome of a program whose reply this region has inherited.
pub(crate) const HAS_RUN: Outcome = Outcome::Refused(Refusal::Exists);

/// Commands on their way to their primaries. Those that share a key take effect in their order.
pub(crate) struct Writes<'a> {
    router: &'a Arc<SessionRouter>,
    held: &'a Arc<Shard>,
    began: Instant,
    deadline: Deadline,
    commands: Vec<Command>,
    /// The latest outcome of each command.
    outcomes: Vec<Option<Outcome>>,
    /// The position of the first command that has not ended.
    next: usize,
    findings: Findings,
}

impl<'a> Writes<'a> {
    pub fn new(
        router: &'a Arc<SessionRouter>,
        held: &'a Arc<Shard>,
        deadline: Deadline,
        commands: Vec<Command>,
    ) -> Self {
        let (outcomes, findings) = (vec![None; commands.len()], Findings::default());
        Self { router, held, began: Instant::now(), deadline, commands, outcomes, next: 0, findings }
    }

    /// Continues after a first attempt with these outcomes.
    pub fn after(self, outcomes: Vec<Outcome>) -> Self {
        Self { outcomes: outcomes.into_iter().map(Some).collect(), ..self }
    }

    pub async fn run(mut self) -> Result<Vec<Outcome>, WriteError> {
        while let Some(outcome) = self.outcomes.get_mut(self.next) {
            let stepped = match outcome.take_if(|outcome| is_redirect(outcome)) {
                Some(Outcome::Refused(refusal)) => self.follow(refusal).await,
                _ if outcome.is_none() => self.step().await,
                _ => {
                    self.next += 1;
                    continue;
                }
            };
            match stepped {
                Err(Failure::Unwritten(WriteError::NotActing(home)))
                    if self.router.pause_for_failback(home, self.began).await => {}
                Err(Failure::Unwritten(error) | Failure::InDoubt(error)) => return Err(error),
                Ok(()) => {}
            }
        }
        Ok(self.outcomes.into_iter().flatten().collect())
    }

    async fn step(&mut self) -> Result<(), Failure> {
        let (view, command) = (LeaderView::new(self.router, self.held, self.deadline)?, &self.commands[self.next]);
        let (step, began) = (plan_write(&view, command, &self.findings), Instant::now());
        if step != WriteStep::Serve {
            self.router.reconcile_keys(self.held, &command.keys()).await?;
        }
        match step {
            WriteStep::Serve => self.write(&view, WriteStep::Serve, view.here()).await?,
            step @ (WriteStep::Forward(region) | WriteStep::WriteIfEffective(region)) => {
                self.write(&view, step, region).await?
            }
            WriteStep::LookUp(_) => {
                // A leader without a quorum would take leases that it cannot give up.
                self.router.still_answers(self.held, &[]).await?;
                let found = look_up(&view, &self.commands[self.next..], &self.findings).await?;
                self.findings.locations.extend(found);
                self.note_held(began, 1);
            }
            WriteStep::Bury(key, region) => self.bury(&view, key, region).await?,
            WriteStep::Move(primaries) => {
                Box::pin(self.colocate(primaries)).await?;
                self.note_held(began, MOVE_ROUND_TRIPS);
            }
            WriteStep::Reclaim(from) => Box::pin(self.reclaim(from)).await?,
            WriteStep::AwaitArrival(key, home) => {
                let region = self.router.wait_for_arrival(self.held, home, &key, self.deadline).await?;
                self.findings.locations.insert(key, Location::At(region));
            }
            WriteStep::AwaitPrimary(home) => return Err(WriteError::NotActing(home).into()),
            WriteStep::Redirect => return Err(WriteError::NotLeader.into()),
            // The program has run at an earlier primary, so its sender must not run it again.
            WriteStep::Refuse(Refusal::Deferred) if view.state(|state| state.applied_by(command.request)).is_some() => {
                self.end(HAS_RUN)
            }
            WriteStep::Refuse(refusal) => self.end(Outcome::Refused(refusal)),
        }
        Ok(())
    }

    /// Notes what a step has taken beyond the `round_trips` that it needs, since nobody else can tell that saves have waited for it.
    fn note_held(&mut self, began: Instant, round_trips: u32) {
        self.deadline = self.deadline.held_for(began.elapsed().saturating_sub(round_trips * self.router.round_trip()));
    }

    /// Writes the next command, and with it the following ones that have the same step.
    async fn write(&mut self, view: &LeaderView<'_>, step: WriteStep, region: RegionId) -> Result<(), Failure> {
        let first = &self.commands[self.next];
        if let Some(outcome) = answer_without_writing(view, first, &step, region).await? {
            self.end(outcome);
            return Ok(());
        }
        let is_program = |command: &Command| matches!(command.op, Op::Run { .. });
        let joins = |(command, outcome): &(&Command, &Option<Outcome>)| {
            let may_join = !matches!(step, WriteStep::WriteIfEffective(_)) && is_program(command) == is_program(first);
            may_join
                && outcome.as_ref().is_none_or(is_redirect)
                && answered_here(view, command, region).is_none()
                && (region == view.here() || self.router.interrupted_write(self.held, command).is_none())
                && plan_write(view, command, &self.findings) == step
        };
        let later = self.commands.iter().zip(&self.outcomes).skip(self.next + 1).take_while(joins);
        let count = ordered_prefix(std::iter::once(first).chain(later.map(|(command, _)| command)));
        let commands = &self.commands[self.next..][..count];
        let outcomes = self.write_at(view, region, commands).await.map_err(Failure::InDoubt)?;
        for key in commands.iter().flat_map(Command::keys) {
            self.findings.locations.remove(key);
        }
        self.outcomes[self.next..].iter_mut().zip(outcomes).for_each(|(latest, outcome)| *latest = Some(outcome));
        Ok(())
    }

    async fn write_at(
        &self,
        view: &LeaderView<'_>,
        region: RegionId,
        commands: &[Command],
    ) -> Result<Vec<Outcome>, WriteError> {
        if region != view.here() {
            return forward(view, region, commands).await;
        }
        let batch = WriteBatch::sharing(commands.into());
        self.router.until_in_time(self.held, &batch).await;
        self.router.check_migration_phase(&batch)?;
        local_writes::write(self.router, self.held, batch, None, self.deadline).await
    }

    /// Learns from a region that has turned the next command away.
    async fn follow(&mut self, refusal: Refusal) -> Result<(), Failure> {
        let (router, held, deadline) = (self.router, self.held, self.deadline);
        let (view, command) = (LeaderView::new(router, held, deadline)?, &self.commands[self.next]);
        let (key, policy) = (&command.key, view.policy(&command.key));
        let is_repeated = std::mem::replace(&mut self.findings.was_redirected, true);
        if is_repeated {
            sleep(REDIRECT_PAUSE).await;
        }
        let region = match refusal {
            Refusal::Elsewhere { home } | Refusal::Fenced { home, .. } if router.has_passed(deadline) => {
                return Err(WriteError::HomeAway(home).into());
            }
            // It does not say which key it means.
            Refusal::Elsewhere { home } if policy.moves_keys && command.keys().len() > 1 => {
                if home == router.here {
                    router.wait_locally(held, key, REDIRECT_PAUSE).await;
                }
                return Ok(());
            }
            Refusal::Elsewhere { home } => {
                if home == router.here {
                    // The refusal may have overtaken a tombstone that was moved here for this write.
                    router.wait_locally(held, key, REDIRECT_PAUSE).await;
                }
                // A region that the key has not reached yet might create it again, unless it has to look it up first.
                let looks_up =
                    policy.reserves_keys && !policy.is_partial && !command.replaces() && view.minted_in(key).is_none();
                if looks_up && !is_repeated && home != router.here && view.frozen_home(key).is_none() {
                    router.target(held, home, key)?
                } else {
                    router.wait_for_arrival(held, home, key, deadline).await?
                }
            }
            Refusal::Fenced { home, .. } => router.target(held, home, key)?,
            Refusal::InUse { region } if !router.has_passed(deadline) => region,
            refusal => {
                self.end(Outcome::Refused(refusal));
                return Ok(());
            }
        };
        self.found_all_at(region);
        Ok(())
    }

    async fn bury(&mut self, view: &LeaderView<'_>, key: Key, region: RegionId) -> Result<(), WriteError> {
        let bury = [Command::new(key.clone(), self.commands[self.next].rules, Op::Bury)];
        // It reserves the key like a creation. Otherwise it would end a session that a reachable region is creating, unreported.
        let region = match self.write_at(view, region, &bury).await?[..] {
            [Outcome::Done] => region,
            [Outcome::Refused(Refusal::Elsewhere { home })] => {
                self.router.wait_for_arrival(self.held, home, &key, self.deadline).await?
            }
            [Outcome::Refused(Refusal::SlotMoved { .. })] => return Err(WriteError::NotLeader),
            _ => return Err(WriteError::NotActing(region)),
        };
        self.findings.locations.insert(key, Location::At(region));
        Ok(())
    }

    async fn colocate(&mut self, primaries: Primaries) -> Result<(), WriteError> {
        let keys = BTreeSet::from_iter(primaries.keys().cloned());
        let command = &mut self.commands[self.next];
        match self.router.colocate(self.held, command, primaries, self.deadline).await? {
            Ok(region) => self.findings.locations.extend(keys.into_iter().map(|key| (key, Location::At(region)))),
            // A program may use fewer keys than it names.
            Err(Refusal::Stays) if matches!(command.op, Op::Run { .. }) => {
                self.end(Outcome::Refused(Refusal::Deferred))
            }
            Err(refusal) => self.end(Outcome::Refused(refusal)),
        }
        Ok(())
    }

    async fn reclaim(&mut self, region: RegionId) -> Result<(), WriteError> {
        let (router, key) = (self.router, &self.commands[self.next].key);
        match router.begin_move(key, region, Op::MoveTombstone { to: router.here }, self.deadline).await? {
            Outcome::Refused(Refusal::Busy) => self.end(Outcome::Refused(Refusal::InUse { region })),
            Outcome::Refused(_) => self.end(Outcome::Refused(Refusal::Abroad { region })),
            _moved => match router.arrive(self.held, key, router.here, None, self.deadline).await? {
                Moved::To(arrived, _) if arrived == router.here => self.found_all_at(arrived),
                _taken_again => self.end(Outcome::Refused(Refusal::Abroad { region })),
            },
        }
        Ok(())
    }

    fn found_all_at(&mut self, region: RegionId) {
        let keys = self.commands[self.next].keys();
        self.findings.locations.extend(keys.into_iter().map(|key| (key.clone(), Location::At(region))));
    }

    fn end(&mut self, outcome: Outcome) {
        // Later programs must not overtake one that their sender has yet to run.
        let last = if outcome == Outcome::Refused(Refusal::Deferred) { self.outcomes.len() } else { self.next + 1 };
        self.outcomes[self.next..last].fill(Some(outcome));
        self.next = last;
    }
}

enum Failure {
    Unwritten(WriteError),
    /// The command may have been applied, which the next primary would not know.
    InDoubt(WriteError),
}

impl From<WriteError> for Failure {
    fn from(error: WriteError) -> Self {
        Self::Unwritten(error)
    }
}

/// Whether an outcome says that the command has to be sent again.
pub(crate) fn is_redirect(outcome: &Outcome) -> bool {
    matches!(outcome, Outcome::Refused(Refusal::Elsewhere { .. } | Refusal::Fenced { .. } | Refusal::InUse { .. }))
}

async fn answer_without_writing(
    view: &LeaderView<'_>,
    command: &Command,
    step: &WriteStep,
    region: RegionId,
) -> Result<Option<Outcome>, WriteError> {
    if let Some(outcome) = answered_here(view, command, region) {
        return Ok(Some(outcome));
    }
    let LeaderView { router, held, .. } = view;
    if let Some(outcome) = router.interrupted_write(held, command).filter(|_| region != view.here()) {
        let has_survived = Box::pin(router.complete_write(held, command, view.deadline)).await?;
        return if has_survived { Ok(Some(outcome)) } else { Err(WriteError::NotActing(view.here())) };
    }
    if !matches!(step, WriteStep::WriteIfEffective(_)) {
        return Ok(super::extensions::extend_in_background(view, command));
    }
    // A miss is answered like a read.
    view.router.still_answers(view.held, &[]).await?;
    if !view.held.group.machine().vouches(&router.leases) && !router.leases.is_waived(&command.key) {
        return Err(WriteError::NotActing(view.here()));
    }
    // An earlier command may have created the session in this region's primary.
    let copies = view.held.updated_staleness();
    let may_exist =
        copies.is_some_and(|copies| command.keys().into_iter().any(|key| copies.found(key) == Some(region)));
    Ok(view.state(|state| state.outcome_of_miss(command)).filter(|_| !may_exist))
}

/// The outcome of an earlier attempt of a migration's write that is about to be forwarded. It may have found no session, which
/// another region has created since, and that region knows nothing of the request.
fn answered_here(view: &LeaderView<'_>, command: &Command, target: RegionId) -> Option<Outcome> {
    command.rules.migration_home.filter(|_| target != view.here())?;
    view.state(|state| state.remembered(command.request)).filter(|outcome| !is_redirect(outcome))
}
