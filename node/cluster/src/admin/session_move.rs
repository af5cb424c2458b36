//! Moves a session to another home region because an operator asked for it.
//!
//! The session's primary freezes it (`Op::Release`) and commits the move, and the new one takes it in from the change
//! stream. All of that is logged, so whoever asks again finds the session where it is. Nothing is remembered here, and
//! nothing has to be undone.

use super::Operator;
use crate::{
    backend::{Backend, Unavailable, moving::pins_homes, only},
    routing::ForwardScope,
};
use sojourn_core::{Answer, Command, Key, Op, Outcome, Projection, Query, Refusal, RegionId};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long a session may take to leave and to arrive, together.
const MOVE_TIMEOUT: Duration = Duration::from_secs(8);

/// The pause between two attempts.
const TRY_PAUSE: Duration = Duration::from_millis(50);

/// The result of moving a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Moved {
    /// The new region orders it.
    Arrived,
    /// It was at home there already.
    AtHome,
}

/// Why a session did not move, as far as is known.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum NotMoved {
    /// No such session lives.
    #[error("no session with this id exists: it was deleted, has expired, or never existed")]
    Gone,
    /// A write may still be repeated, and only its present home region remembers the answer.
    #[error(
        "the session was not moved: a recent write may still be retried, and only the current home \
         region can deduplicate it; try again later"
    )]
    Busy,
    /// Other areas may still have replicas of it.
    #[error(
        "the session was not moved: other areas are still evicting their replicas after a change of residency; try again \
         when `sojourn namespace where` no longer shows `sorting`"
    )]
    ResidencyChanging,
    /// Its home region says which old store has it.
    #[error("the session was not moved: its namespace is being migrated from several stores; try again afterwards")]
    Migrating,
    /// It has left, and the new region has not said that it orders it.
    #[error("the session has left its old home region, but region {} has not confirmed the move yet", .0.0)]
    OnItsWay(RegionId),
    /// The state machine refused.
    #[error(transparent)]
    Refused(Refusal),
    /// A region that is needed does not answer.
    #[error(transparent)]
    Unavailable(#[from] Unavailable),
}

impl Operator {
    /// Moves a session to another home region, and waits until that orders its writes. One that stays in its area leaves that
    /// only with `leaves_area`.
    ///
    /// # Errors
    /// See [`NotMoved`]; whatever it is, asking again is safe.
    pub async fn move_session(&self, key: Key, to: RegionId, leaves_area: bool) -> Result<Moved, NotMoved> {
        if self.store.region().namespaces.get(&key.namespace()).is_some_and(pins_homes) {
            return Err(NotMoved::Migrating);
        }
        let deadline = Instant::now() + MOVE_TIMEOUT;
        loop {
            let release = Command::internal(key.clone(), Op::Release { to, leaves_area });
            let why_not = match only(self.store.write_within(ForwardScope::World, vec![release]).await) {
                Ok(Outcome::Written { .. }) => break,
                Ok(Outcome::Nothing) => return Ok(Moved::AtHome),
                Ok(Outcome::Refused(Refusal::Gone | Refusal::Missing)) => return Err(NotMoved::Gone),
                Ok(Outcome::Refused(Refusal::Busy)) => NotMoved::Busy,
                Ok(Outcome::Refused(Refusal::Elsewhere { home } | Refusal::Fenced { home, .. })) => {
                    NotMoved::OnItsWay(home)
                }
                Ok(Outcome::Refused(refusal)) => return Err(NotMoved::Refused(refusal)),
                // Only a node of another version answers that.
                Ok(_) => NotMoved::Unavailable(Unavailable::Loading),
                Err(_) if self.is_being_pinned(&key) => NotMoved::ResidencyChanging,
                Err(error) => NotMoved::Unavailable(error),
            };
            if Instant::now() >= deadline {
                return Err(why_not);
            }
            sleep(TRY_PAUSE).await;
        }
        while !self.is_ordered_by(to, &key).await {
            if Instant::now() >= deadline {
                return Err(NotMoved::OnItsWay(to));
            }
            sleep(TRY_PAUSE).await;
        }
        Ok(Moved::Arrived)
    }

    fn is_being_pinned(&self, key: &Key) -> bool {
        let Some(world) = self.host.world() else { return false };
        world.members().any(|home| world.move_blocker(home.id, key.namespace()).is_some())
    }

    async fn is_ordered_by(&self, region: RegionId, key: &Key) -> bool {
        let here = self.host.here();
        let answer = match self.host.router.get() {
            Some(router) if region != here => {
                router.regions.read(region, key.clone(), Projection::Summary, router.new_deadline()).await
            }
            Some(_) | None => {
                let query = Query::GetAtHome { key: key.clone(), projection: Projection::Summary };
                self.store.read_one(None, query).await
            }
        };
        // A session that has ended since has arrived, too.
        matches!(answer, Ok(Answer::Seen { token: Some(_), .. } | Answer::Withheld(_)))
    }
}
